/* Renews the holds on the chunks of a handle's open contents. request/large/chunk_holds.h describes
 * the protocol and the nodes' side.
 *
 * A *round* collects the chunks from the cells, so the other files need not report their changes.
 * It sends them to every node, or only their version to a node that has them. The first round comes
 * FIRST_US after an open, so most contents cost no request. The last one sends no ranges, which
 * releases the hold.
 *
 * No failure is reported. A hold outlasts several rounds, and a read fails if its chunk is gone. */
#include "client/large/content_hold.h"

#include <stdlib.h>

#include "base/chunk_range.h"
#include "base/hash.h"
#include "client/large/content_private.h"

enum {
    FIRST_US = 2000 * 1000,
    RETRY_US = 250 * 1000, /* after a round that no node has answered; it doubles */
    RETRY_DOUBLINGS = 3,
    RELAYERS = 2, /* nodes that are asked to relay in one round */
};

struct hold_node {
    struct question question;
    uint64_t id;
    uint64_t sent_version,
        version;        /* of the ranges; the latter if the node is known to have them */
    uint64_t period_us; /* 0: it has not said */
    bool is_missed;     /* this round may not reach it directly */
    bool relays;
};

struct hold_rounds {
    struct buf ranges;
    uint64_t version; /* counts the changes of the ranges */
    uint64_t count, begun_us;
    uint32_t unanswered;                 /* rounds since the last answer */
    struct hold_node nodes[LIMIT_NODES]; /* parallel to topology->nodes, as of the last round */
};

/* Returns the shortest period that a node wants. */
static uint64_t period_of(const struct core *core)
{
    uint64_t least_us = UINT64_MAX;
    for (size_t i = 0; core->holds.rounds && i < LIMIT_NODES; i++) {
        uint64_t us = core->holds.rounds->nodes[i].period_us;
        least_us = us != 0 && us < least_us ? us : least_us;
    }
    return least_us == UINT64_MAX ? FIRST_US : least_us;
}

static bool is_idle(const struct core *core)
{
    return list_is_empty(&core->holds.contents) &&
           (!core->holds.rounds || core->holds.rounds->ranges.size == 0);
}

/* Plans the next round for `us` after from_us, or for one period after it if that is sooner. */
static void plan_round(struct core *core, uint64_t from_us, uint64_t us)
{
    if (is_idle(core)) {
        timer_clear(core, &core->holds.timer);
        return;
    }
    uint64_t period_us = period_of(core);
    timer_set(core, &core->holds.timer, from_us + (us < period_us ? us : period_us));
}

/* --- Collecting the ranges */

/* Adds a range, or extends the last one by it. There must be room. `range` may be further on in the
 * same buffer. */
static void add_range(struct buf *ranges, const uint8_t *range)
{
    uint8_t *last = ranges->size > 0 ? ranges->data + ranges->size - CHUNK_RANGE_BYTES : NULL;
    if (!last || memcmp(last, range, REFERENCE_UPLOAD_BYTES) != 0 ||
        chunk_range_first(range) < chunk_range_first(last) ||
        chunk_range_first(range) > chunk_range_end(last)) {
        memmove(buf_extend(ranges, CHUNK_RANGE_BYTES), range, CHUNK_RANGE_BYTES);
    } else if (chunk_range_end(range) > chunk_range_end(last)) {
        put_u32(last + CHUNK_KEY_BYTES,
                (uint32_t)(chunk_range_end(range) - chunk_range_first(last)));
    }
}

static int compare_starts(const void *a, const void *b)
{
    int order = memcmp(a, b, REFERENCE_UPLOAD_BYTES);
    uint32_t left = chunk_range_first(a), right = chunk_range_first(b);
    return order != 0 ? order : (left > right) - (left < right);
}

static void sort_and_merge(struct buf *ranges)
{
    size_t count = ranges->size / CHUNK_RANGE_BYTES;
    if (count > 0) {
        qsort(ranges->data, count, CHUNK_RANGE_BYTES, compare_starts);
    }
    ranges->size = 0;
    for (size_t i = 0; i < count; i++) {
        add_range(ranges, ranges->data + i * CHUNK_RANGE_BYTES);
    }
}

/* Adds as many of the content's chunks as the limit allows. Returns false if out of memory. */
static bool add_content(struct buf *ranges, const struct core_content *content)
{
    uint8_t range[CHUNK_RANGE_BYTES];
    put_u32(range + CHUNK_KEY_BYTES, 1);
    for (uint32_t i = 0; i < content->count && ranges->size / sizeof range < CHUNK_RANGES_HELD_MAX;
         i++) {
        const struct cell *cell = &content->cells[i];
        if (cell->stored == 0 || cell->is_staged) {
            continue;
        }
        if (!buf_try_reserve(ranges, content->core->gate, sizeof range)) {
            return false;
        }
        memcpy(range, cell->key, CHUNK_KEY_BYTES);
        add_range(ranges, range);
    }
    return true;
}

/* Without memory, the earlier ranges stay.
 *
 * A content that was stored since the last round needs no hold yet, because any note of its chunks
 * is younger than that. So a busy database does not send its thousands of ranges in every round. */
static void collect(struct core *core, struct hold_rounds *rounds)
{
    struct buf ranges = { 0 };
    bool is_punctual =
        rounds->count > 0 && core->now_us - rounds->begun_us < period_of(core) / 4 * 5;
    bool has_memory = true;
    LIST_FOR(link, &core->holds.contents)
    {
        struct core_content *content = container_of(link, struct core_content, hold.link);
        if (!is_punctual || content->hold.base_sum == content->publisher.base_sum) {
            has_memory = has_memory && add_content(&ranges, content);
        }
        content->hold.base_sum = content->publisher.base_sum;
    }
    sort_and_merge(&ranges);
    if (!has_memory || span_equal(buf_span(&ranges), buf_span(&rounds->ranges))) {
        buf_fini(&ranges);
        return;
    }
    buf_fini(&rounds->ranges);
    rounds->ranges = ranges;
    rounds->version++;
}

/* --- Rounds */

static void send_renewal(struct core *core, struct question *question, uint64_t request_id)
{
    const struct hold_rounds *rounds = core->holds.rounds;
    struct hold_node *node = container_of(question, struct hold_node, question);
    Cairn__V1__ChunkHoldRequest request = CAIRN__V1__CHUNK_HOLD_REQUEST__INIT;
    uint8_t ids[8 * LIMIT_NODES], packed[sizeof ids + 64];
    request.holder = hash_bytes(core->upload_seed, sizeof core->upload_seed); /* new after a fork */
    request.version = node->sent_version = rounds->version;
    request.omits_ranges = node->version == rounds->version;
    request.relay_to.data = ids;
    for (size_t i = 0; node->relays && i < LIMIT_NODES; i++) {
        if (rounds->nodes[i].is_missed) {
            put_u64(ids + request.relay_to.len, rounds->nodes[i].id);
            request.relay_to.len += 8;
        }
    }
    struct frame frame = {
        .type = FRAME_REQUEST,
        .verb = VERB_CHUNK_HOLD,
        .request_id = request_id,
        .message = span_of(packed, message_pack(&request.base, packed)),
        .payload = request.omits_ranges ? span_of(NULL, 0) : buf_span(&rounds->ranges),
    };
    link_send_packed(core, question->link, &frame);
}

static void ask_node(struct core *core, struct hold_node *node)
{
    const struct topology_node *member = topology_find_node(core->topology, node->id);
    struct link *link =
        member ? route_node_link(core, (size_t)(member - core->topology->nodes)) : NULL;
    if (link && link_is_usable(link) && !node->question.link) {
        question_ask(core, &node->question, link);
    }
}

static int renewal_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct hold_rounds *rounds = core->holds.rounds;
    struct hold_node *node = container_of(question, struct hold_node, question);
    bool has_omitted = node->version == node->sent_version;
    node->version = 0;
    if (!frame || (frame->status != 0 && frame->status != ERR_LIMIT)) {
        return 0;
    }
    if (frame->status == 0) {
        const Cairn__V1__ChunkHoldResponse *response = message_unpack(
            &cairn__v1__chunk_hold_response__descriptor, &core->allocator, frame->message);
        if (!response || (response->needs_ranges && !has_omitted)) {
            return ERR_PROTOCOL;
        }
        node->period_us = (uint64_t)response->period_ms * 1000;
        if (response->needs_ranges) {
            ask_node(core, node);
            return 0;
        }
        node->version = node->sent_version;
    }
    rounds->unanswered = 0;
    plan_round(core, rounds->begun_us, UINT64_MAX);
    return 0;
}

/* Follows the topology, and marks the nodes that need a relay. Returns how many do not. */
static size_t survey_nodes(struct core *core, struct hold_rounds *rounds)
{
    size_t reached = 0;
    for (size_t i = 0; i < LIMIT_NODES; i++) {
        struct hold_node *node = &rounds->nodes[i];
        uint64_t id = i < core->topology->node_count ? core->topology->nodes[i].id : 0;
        if (node->id != id) {
            question_withdraw(&node->question);
            *node = (struct hold_node){
                .id = id, .question = { .send = send_renewal, .answered = renewal_answered }
            };
        }
        if (id != 0) {
            node->is_missed = node->version == 0 || node->question.link ||
                              route_node_link(core, i)->state != LINK_READY;
            reached += !node->is_missed;
        }
    }
    return reached;
}

/* The relayers take turns, because one may lack a link too. If none is known to work, all relay. */
static void ask_all(struct core *core, struct hold_rounds *rounds)
{
    size_t count = core->topology->node_count, reached = survey_nodes(core, rounds), relayers = 0;
    rounds->count++;
    for (size_t i = 0; i < count; i++) {
        struct hold_node *node = &rounds->nodes[(rounds->count + i) % count];
        node->relays = reached == 0 || (!node->is_missed && relayers++ < RELAYERS);
        ask_node(core, node);
    }
}

static void plan_retry(struct core *core, struct hold_rounds *rounds)
{
    uint32_t doublings =
        rounds->unanswered < RETRY_DOUBLINGS ? rounds->unanswered : RETRY_DOUBLINGS;
    rounds->unanswered++;
    plan_round(core, core->now_us, (uint64_t)RETRY_US << doublings);
}

static void begin_round(struct core *core, struct timer *timer)
{
    if (!core->holds.rounds) {
        core->holds.rounds = MEM_TRY_NEW(core->gate, struct hold_rounds);
    }
    struct hold_rounds *rounds = core->holds.rounds;
    if (!rounds) {
        plan_round(core, core->now_us, RETRY_US);
        return;
    }
    if (!core->topology) { /* another handle has read the reference */
        route_want_topology(core, NULL);
        plan_retry(core, rounds);
        return;
    }
    uint64_t version = rounds->version;
    collect(core, rounds);
    rounds->begun_us = core->now_us;
    if (rounds->ranges.size > 0 || rounds->version != version) {
        ask_all(core, rounds);
        plan_retry(core, rounds);
    } else {
        rounds->unanswered = 0;
        plan_round(core, core->now_us, UINT64_MAX);
    }
}

/* --- The interface */

void content_holds_init(struct core *core)
{
    list_init(&core->holds.contents);
    core->holds.timer.fire = begin_round;
}

void content_holds_fini(struct core *core)
{
    struct hold_rounds *rounds = core->holds.rounds;
    timer_clear(core, &core->holds.timer);
    while (list_take_first(&core->holds.contents)) {
    }
    if (rounds) {
        for (size_t i = 0; i < LIMIT_NODES; i++) {
            question_withdraw(&rounds->nodes[i].question);
        }
        buf_fini(&rounds->ranges);
        mem_free(rounds);
        core->holds.rounds = NULL;
    }
}

void content_hold(struct core_content *content)
{
    struct core *core = content->core;
    if (!list_is_linked(&content->hold.link)) {
        content->hold.base_sum = content->publisher.base_sum;
        list_append(&core->holds.contents, &content->hold.link);
    }
    if (core->holds.timer.slot == 0) {
        plan_round(core, core->now_us, FIRST_US);
    }
}

void content_release(struct core_content *content)
{
    if (list_is_linked(&content->hold.link)) {
        list_remove(&content->hold.link);
        if (is_idle(content->core)) {
            timer_clear(content->core, &content->core->holds.timer);
        }
    }
}

bool content_holds_take_turn(struct core *core, uint64_t now_us)
{
    if (now_us < core->holds.turn_us || content_holds_are_renewed(core, now_us)) {
        return false;
    }
    core->holds.turn_us = now_us + period_of(core);
    return true;
}

bool content_holds_are_renewed(const struct core *core, uint64_t now_us)
{
    const struct hold_rounds *rounds = core->holds.rounds;
    return core->holds.timer.slot == 0 ||
           (now_us < core->holds.timer.due_us && (!rounds || rounds->unanswered == 0));
}
