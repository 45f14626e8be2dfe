/* Path lookups (cairn_look): finds out in one round trip whether a key exists, whether its
 * directory marker (the key plus '/') exists, and whether any keys lie below it.
 *
 * The client sends VERB_LOOK to all nodes in parallel. Each node answers for the partitions of
 * which it is the primary. The client confirms those primaries from the same responses
 * (read_quorum.h). The nodes do it instead if the client's last attempt failed.
 *
 * As soon as the confirmed responses cover all partitions that matter, the result is certain, so a
 * slow node without primaries delays nothing. If they never do, the lookup fails, and the caller
 * falls back to a get and a scan, which wait, for example for an election. After repeated failures,
 * lookups are suspended for a growing time.
 *
 * client_lookup.c starts a lookup with core_lookup, which copies the key, and cancels it with
 * core_lookup_forget. An uncertain result is reported as ERR_UNAVAILABLE, never as "not found".
 * core_step runs the callbacks (look_callbacks) and frees each lookup afterwards, so the result is
 * valid only during the callback. */
#include "client/core_private.h"
#include "client/files/ticket_cache.h"
#include "client/read_quorum.h"

enum {
    PAUSE_MIN_US = 1000,
    PAUSE_MAX_US = 100 * 1000,
    PATIENCE_US = 250 * 1000, /* timeout, after which the caller falls back */
};

/* The request to one node, and its response. */
struct lookup_part {
    struct question question;
    struct core_lookup *lookup;
    bool is_unconfirmed;
    struct quorum_answer answer; /* if is_unconfirmed */
    struct group_set groups;     /* that the response covers */
    struct cairn_look found;
    uint32_t more_group; /* if is_unconfirmed and found.has_more */
};

struct core_lookup {
    struct list node; /* in core->looks, or in core->looks_done once finished */
    struct core *core;
    cairn_looked done; /* NULL once cancelled */
    void *arg;
    struct timer timer;
    bool is_finished;
    int status;
    struct cairn_look result;
    struct group_set groups; /* that `result` covers */
    bool client_confirms;
    struct quorum_round round;
    size_t key_size;
    uint8_t key[LIMIT_KEY_BYTES]; /* with a slash behind it, which makes the marker's key */
    size_t part_count, waiting;
    struct lookup_part parts[];
};

static void finish(struct core_lookup *lookup, int status)
{
    struct core *core = lookup->core;
    CHECK(!lookup->is_finished);
    lookup->is_finished = true;
    lookup->status = status;
    timer_clear(core, &lookup->timer);
    for (size_t i = 0; i < lookup->part_count; i++) {
        question_withdraw(&lookup->parts[i].question);
    }
    if (status == 0) {
        core->look_pause_us = 0;
    } else if (status != ERR_CANCELLED) {
        core->look_pause_us = core->look_pause_us ? core->look_pause_us * 2 : PAUSE_MIN_US;
        core->look_pause_us =
            core->look_pause_us < PAUSE_MAX_US ? core->look_pause_us : PAUSE_MAX_US;
        core->look_again_us = core->now_us + core->look_pause_us;
    }
    list_remove(&lookup->node);
    list_append(&core->looks_done, &lookup->node);
}

static uint32_t group_of_key(const struct core_lookup *lookup, size_t size)
{
    const struct topology *topology = lookup->core->topology;
    return topology->partitions[topology_locate(topology, span_of(lookup->key, size))].group;
}

static bool is_covered(const struct core_lookup *lookup, size_t partition)
{
    return group_set_has(&lookup->groups, lookup->core->topology->partitions[partition].group);
}

/* The result is certain if the responses cover the partitions of the key and of its marker, and
 * either show a key below it or cover all partitions. */
static bool is_certain(const struct core_lookup *lookup)
{
    const struct topology *topology = lookup->core->topology;
    struct span marker = span_of(lookup->key, lookup->key_size + 1);
    if (!is_covered(lookup, topology_locate(topology, span_of(lookup->key, lookup->key_size))) ||
        !is_covered(lookup, topology_locate(topology, marker))) {
        return false;
    }
    size_t at = 1;
    while (at < topology->partition_count && !lookup->result.has_more && is_covered(lookup, at)) {
        at++;
    }
    return lookup->result.has_more || at == topology->partition_count;
}

/* Adds to the result what a response says about the groups in `valid`. */
static void merge_part(struct core_lookup *lookup, const struct lookup_part *part,
                       const struct group_set *valid)
{
    struct cairn_look *result = &lookup->result;
    const struct cairn_look *found = &part->found;
    for (size_t i = 0; i < GROUP_SET_WORDS; i++) {
        lookup->groups.words[i] |= part->groups.words[i] & valid->words[i];
    }
    result->has_more = result->has_more || found->has_more;
    if (found->has_key && group_set_has(valid, group_of_key(lookup, lookup->key_size))) {
        result->has_key = true;
        result->key = found->key;
    }
    if (found->has_marker && group_set_has(valid, group_of_key(lookup, lookup->key_size + 1))) {
        result->has_marker = true;
        result->marker = found->marker;
    }
}

/* Adds to the result what the responses so far confirm. Returns whether that is all they say. */
static bool merge_confirmed(struct core_lookup *lookup)
{
    bool is_all = true;
    quorum_count(lookup->core, &lookup->round);
    for (size_t i = 0; i < lookup->part_count; i++) {
        struct lookup_part *part = &lookup->parts[i];
        if (!part->is_unconfirmed) {
            continue;
        }
        struct group_set valid = part->groups;
        if (part->found.has_more) {
            group_set_add(&valid, part->more_group);
        }
        part->is_unconfirmed = !quorum_confirm(lookup->core, &lookup->round, part->answer, &valid);
        is_all = is_all && !part->is_unconfirmed;
        /* A node stops searching at the first key below. If that key proves nothing, the response
         * says nothing about the other groups either. */
        if (!part->found.has_more || group_set_has(&valid, part->more_group)) {
            merge_part(lookup, part, &valid);
        }
    }
    return is_all;
}

/* Finishes the lookup if its result is certain, or if no further response is awaited. */
static void conclude(struct core_lookup *lookup, bool is_last)
{
    bool is_all_confirmed = merge_confirmed(lookup), has_result = is_certain(lookup);
    if (!has_result && !is_last) {
        return;
    }
    if (lookup->client_confirms && (has_result || !is_all_confirmed)) {
        quorum_end(lookup->core, has_result);
    }
    finish(lookup, has_result ? 0 : ERR_UNAVAILABLE);
}

static void lookup_timer_fired(struct core *core, struct timer *timer)
{
    (void)core;
    conclude(container_of(timer, struct core_lookup, timer), true);
}

static void settle(struct core_lookup *lookup)
{
    conclude(lookup, --lookup->waiting == 0);
}

static void take(struct lookup_part *part, const Cairn__V1__LookResponse *response)
{
    struct core_lookup *lookup = part->lookup;
    struct cairn_look *found = &part->found;
    for (size_t i = 0; i < response->groups.len && i / 8 < GROUP_SET_WORDS; i++) {
        part->groups.words[i / 8] |= (uint64_t)response->groups.data[i] << i % 8 * 8;
    }
    found->has_more = response->has_more;
    if (response->key) {
        found->has_key = true;
        exchange_take_meta(response->key, lookup->core->shows_stamps, &found->key);
        tickets_note_meta(lookup->core, span_of(lookup->key, lookup->key_size), response->key, 0);
    }
    if (response->marker) {
        found->has_marker = true;
        exchange_take_meta(response->marker, false, &found->marker);
        struct span marker = span_of(lookup->key, lookup->key_size + 1);
        tickets_note_meta(lookup->core, marker, response->marker, 0);
    }
    if (response->terms) {
        part->is_unconfirmed = true;
        part->more_group = response->more_group;
        part->answer = quorum_add(lookup->core, &lookup->round, response->terms);
    } else {
        merge_part(lookup, part, &part->groups);
    }
}

static int part_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct lookup_part *part = container_of(question, struct lookup_part, question);
    if (frame && frame->status == 0) {
        Cairn__V1__LookResponse *response =
            message_unpack(&cairn__v1__look_response__descriptor, &core->allocator, frame->message);
        if (!response) {
            return ERR_PROTOCOL;
        }
        take(part, response);
    }
    settle(part->lookup);
    return 0;
}

static void part_send(struct core *core, struct question *question, uint64_t request_id)
{
    const struct core_lookup *lookup = container_of(question, struct lookup_part, question)->lookup;
    Cairn__V1__LookRequest request = CAIRN__V1__LOOK_REQUEST__INIT;
    request.key = (ProtobufCBinaryData){ lookup->key_size, (uint8_t *)(uintptr_t)lookup->key };
    if (lookup->client_confirms) {
        request.client_confirms = true;
        request.known_terms = quorum_known_version(core, question->link->node_id);
    }
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_LOOK,
                           .request_id = request_id,
                           .flags = FRAME_NO_FORWARD,
                           .deadline_ms = PATIENCE_US / 1000 };
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
}

/* Unreachable nodes are skipped: such a node is no primary, or will soon stop being one. */
static bool may_ask(const struct core *core, const struct link *link)
{
    return link_is_usable(link) && !link_is_doubtful(core, link);
}

int core_lookup(struct core *core, struct span key, cairn_looked done, void *arg, uint64_t now_us,
                struct core_lookup **out)
{
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    if (key.size == 0 || key.size >= LIMIT_KEY_BYTES) {
        return key.size == 0 ? ERR_KEY_EMPTY : ERR_KEY_TOO_LONG;
    }
    if (!core->topology || core->now_us < core->look_again_us || core->reads_stale) {
        return ERR_UNAVAILABLE;
    }
    size_t count = 0;
    for (size_t i = 0; i < core->topology->node_count; i++) {
        link_probe(core, core->node_links[i]);
        count += may_ask(core, core->node_links[i]);
    }
    if (count == 0) {
        return ERR_UNAVAILABLE;
    }
    struct core_lookup *lookup =
        mem_try_zalloc(core->gate, sizeof *lookup + count * sizeof *lookup->parts);
    if (!lookup || !timers_reserve(core, 1)) {
        mem_free(lookup);
        return ERR_NO_MEMORY;
    }
    lookup->core = core;
    lookup->done = done;
    lookup->arg = arg;
    lookup->timer.fire = lookup_timer_fired;
    lookup->client_confirms = quorum_is_usable(core);
    lookup->key_size = key.size;
    memcpy(lookup->key, key.data, key.size);
    lookup->key[key.size] = '/';
    list_append(&core->looks, &lookup->node);
    timer_set(core, &lookup->timer, core->now_us + PATIENCE_US);
    lookup->waiting = count + 1; /* one extra, because question_ask may report a failure at once */
    for (size_t i = 0; i < core->topology->node_count && lookup->part_count < count; i++) {
        struct lookup_part *part = &lookup->parts[lookup->part_count];
        if (may_ask(core, core->node_links[i])) {
            part->lookup = lookup;
            part->question.send = part_send;
            part->question.answered = part_answered;
            question_ask(core, &part->question, core->node_links[i]);
            lookup->part_count++;
        }
    }
    lookup->waiting -= count - lookup->part_count;
    settle(lookup);
    *out = lookup;
    return 0;
}

void core_lookup_forget(struct core_lookup *lookup)
{
    lookup->done = NULL;
    if (!lookup->is_finished) {
        finish(lookup, ERR_CANCELLED);
    }
}

int look_callbacks(struct core *core)
{
    int calls = 0;
    struct list *node;
    while ((node = list_take_first(&core->looks_done))) {
        struct core_lookup *lookup = container_of(node, struct core_lookup, node);
        if (lookup->done) {
            lookup->done(lookup->arg, lookup->status, &lookup->result);
            calls++;
        }
        timers_release(core, 1);
        mem_free(lookup);
    }
    return calls;
}

void look_fini(struct core *core)
{
    while (!list_is_empty(&core->looks)) {
        finish(container_of(core->looks.next, struct core_lookup, node), ERR_CANCELLED);
    }
    look_callbacks(core);
}
