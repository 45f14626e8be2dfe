/* Links: one connection a node, opened when first needed and kept. A link may have a second one
 * beside it for bulk data, which is closed when idle (bulk.c).
 *
 *   IDLE ──link_connect──▶ CONNECTING ──link_on_connected──▶ HELLO ──hello_answered──▶ READY
 *     ▲                        │                               │                        │
 *     └──link_timer_fired── BACKOFF ◀────────── link_fail ─────┴────────────────────────┘
 *
 * What waits for a link stands in its queue (operations) or among its questions until READY; then
 * the end of the step packs it into frames, all of which leave in one transport call. link_fail
 * tells every waiter and every sender: they go elsewhere.
 *
 * Invariants
 *   I1  Every flight stands in exactly one link's table and list; it leaves both before its
 *       owner is told.
 *   I2  A link that is not READY has no flights and nothing in `out`. */
#include <stdio.h>

#include "base/level.h"
#include "base/version.h"
#include "client/core_private.h"
#include "client/transport/bulk.h"
#include "client/transport/receive.h"
#include "wire/bulk_mark.h"
#include "wire/gets_page.h"

enum { LINK_BUF_KEEP_BYTES = 256 << 10 };

static void flight_free(struct core *core, struct flight *flight);
static void link_flush(struct core *core, struct link *link);
static void link_close(struct core *core, struct link *link, const char *reason);
static void link_retire(struct core *core, struct link *link);

/* Iterates over the ordinary links, each followed by its bulk link. NULL starts and ends it. */
static struct link *link_next(const struct core *core, const struct link *link)
{
    if (link && link->bulk) {
        return link->bulk;
    }
    const struct link *ordinary = link && link->ordinary ? link->ordinary : link;
    const struct list *at = ordinary ? &ordinary->node : &core->links;
    return at->next == &core->links ? NULL : container_of(at->next, struct link, node);
}

/* --- A sign of life */

/* Returns how long a link may take for what normally takes at most `us`. */
static uint64_t patience_us(const struct core *core, uint64_t us)
{
    return bulk_is_congested(core) ? us * BULK_PATIENCE_FACTOR : us;
}

/* What every node answers at once, and shortly to who has its topology. */
static void pulse_send(struct core *core, struct question *question, uint64_t request_id)
{
    Cairn__V1__TopologyRequest request = CAIRN__V1__TOPOLOGY_REQUEST__INIT;
    request.epoch = core->topology ? core->topology->epoch : 0;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_TOPOLOGY,
                           .request_id = request_id,
                           .deadline_ms = CORE_SILENCE_US / 1000 };
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
}

static int pulse_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct link *link = container_of(question, struct link, pulse);
    link->is_cut_off = false;
    if (!frame || frame->status) {
        return 0; /* heard, or lost: that is all */
    }
    Cairn__V1__TopologyResponse *response = message_unpack(
        &cairn__v1__topology_response__descriptor, &core->allocator, frame->message);
    for (size_t i = 0; response && i < response->n_hints; i++) {
        link->is_cut_off = link->is_cut_off || response->hints[i]->node_id == 0;
    }
    return response ? 0 : ERR_PROTOCOL;
}

void link_ask_pulse(struct core *core, struct link *link)
{
    if (!link->pulse.link) {
        link->pulse_us = core->now_us;
        question_ask(core, &link->pulse, link);
    }
}

/* Closes a bulk link that owes no answers, once it has been idle for long enough. */
static void link_rest(struct core *core, struct link *link)
{
    bool has_work = !list_is_empty(&link->queue) || !list_is_empty(&link->questions);
    if (has_work || core->now_us < link->alive_us + BULK_IDLE_US) {
        timer_set(core, &link->timer, (has_work ? core->now_us : link->alive_us) + BULK_IDLE_US);
        return;
    }
    bulk_note_idle(core);
    link_retire(core, link);
}

/* A READY link that owes answers is asked after CORE_PULSE_US of silence: half of what makes it a silent one. */
static void link_feel_pulse(struct core *core, struct link *link)
{
    if (list_is_empty(&link->sent)) {
        if (link->ordinary) {
            link_rest(core, link);
        }
        return;
    }
    bulk_measure(core, link);
    if (bulk_divert(core, link)) {
        link_retire(core, link);
        return;
    }
    uint64_t since_us = link->alive_us > link->pulse_us ? link->alive_us : link->pulse_us;
    if (link->pulse.link &&
        core->now_us - since_us >= patience_us(core, CORE_SILENCE_US) - CORE_PULSE_US) {
        link_fail(core, link, "no answer");
        return;
    }
    bool is_quiet = core->now_us - link->alive_us >= CORE_PULSE_US;
    if (is_quiet) {
        link_ask_pulse(core, link);
    }
    timer_set(core, &link->timer, (is_quiet ? core->now_us : link->alive_us) + CORE_PULSE_US);
}

/* What a link that is coming up waits for. */
static const char *link_stage(const struct link *link)
{
    return link->state == LINK_HELLO ? "no answer to the protocol handshake"
           : link->waits_for         ? link->waits_for
                                     : "timed out while connecting";
}

void core_waits_for(struct core *core, uint64_t number, const char *what)
{
    struct link *link = link_find_number(core, number);
    if (link) {
        link->waits_for = what;
    }
}

static void link_timer_fired(struct core *core, struct timer *timer)
{
    struct link *link = container_of(timer, struct link, timer);
    if (link->state == LINK_READY) {
        link_feel_pulse(core, link);
        return;
    }
    if (link->state == LINK_BACKOFF) {
        link->state = LINK_IDLE;
        if (!list_is_empty(&link->queue) || !list_is_empty(&link->questions)) {
            link_connect(core, link);
        }
        return;
    }
    CHECK(link->state == LINK_CONNECTING || link->state == LINK_HELLO);
    if (core->now_us < link->opened_us + patience_us(core, CORE_HELLO_TIMEOUT_US)) {
        timer_set(core, timer, core->now_us + CORE_PULSE_US);
        return;
    }
    link_fail(core, link, link_stage(link));
}

const char *core_trouble(struct core *core)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        if (!core->trouble[0] && (link->state == LINK_CONNECTING || link->state == LINK_HELLO)) {
            snprintf(core->trouble, sizeof core->trouble, "%s: %s", link->address,
                     link_stage(link));
        }
    }
    return core->trouble;
}

static struct link *link_new(struct core *core, const char *address)
{
    size_t size = strlen(address) + 1;
    struct link *link = MEM_TRY_NEW(core->gate, struct link);
    char *copy = mem_try_alloc(core->gate, size);
    if (!link || !copy || !timers_reserve(core, 1)) {
        mem_free(link);
        mem_free(copy);
        return NULL;
    }
    memcpy(copy, address, size);
    link->address = copy;
    if (core->only_address && strcmp(address, core->only_address) != 0) {
        link->state = LINK_BACKOFF; /* for ever, because no timer is set */
    }
    link->timer.fire = link_timer_fired;
    link->pulse.send = pulse_send;
    link->pulse.answered = pulse_answered;
    list_init(&link->sent);
    list_init(&link->patient);
    list_init(&link->queue);
    list_init(&link->questions);
    return link;
}

struct link *link_get(struct core *core, const char *address)
{
    LIST_FOR(at, &core->links)
    {
        struct link *link = container_of(at, struct link, node);
        if (strcmp(link->address, address) == 0) {
            return link;
        }
    }
    struct link *link = link_new(core, address);
    if (link) {
        list_append(&core->links, &link->node);
    }
    return link;
}

struct link *link_add_bulk(struct core *core, struct link *ordinary)
{
    CHECK(!ordinary->bulk && !ordinary->ordinary);
    ordinary->bulk = link_new(core, ordinary->address);
    if (ordinary->bulk) {
        ordinary->bulk->ordinary = ordinary;
    }
    return ordinary->bulk;
}

struct link *link_find_number(struct core *core, uint64_t number)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        if (link->number == number && number) {
            return link;
        }
    }
    return NULL;
}

static void link_free_one(struct core *core, struct link *link)
{
    if (link->state != LINK_IDLE && link->state != LINK_BACKOFF) {
        link_close(core, link, "closing");
    }
    CHECK(list_is_empty(&link->queue) && list_is_empty(&link->questions) &&
          list_is_empty(&link->sent) && list_is_empty(&link->patient));
    timer_clear(core, &link->timer);
    timers_release(core, 1);
    list_remove(&link->node);
    slots_fini(&link->flights);
    buf_fini(&link->in);
    buf_fini(&link->out);
    mem_free(link->parts);
    mem_free(link->address);
    mem_free(link);
}

void link_free(struct core *core, struct link *link)
{
    if (link->bulk) {
        link_free_one(core, link->bulk);
        link->bulk = NULL;
    }
    link_free_one(core, link);
}

bool link_is_usable(const struct link *link)
{
    return link->state != LINK_BACKOFF;
}

bool link_is_late(const struct core *core, const struct link *link)
{
    return (link->state == LINK_CONNECTING || link->state == LINK_HELLO) &&
           core->now_us >= link->opened_us + CORE_HEDGE_US;
}

static bool link_is_doubtful_itself(const struct core *core, const struct link *link)
{
    if (link->state != LINK_READY) {
        return link->failures > 0 || link_is_late(core, link);
    }
    return !list_is_empty(&link->sent) && core->now_us >= link->heard_us + CORE_HEDGE_US;
}

bool link_is_doubtful(const struct core *core, const struct link *link)
{
    return link_is_doubtful_itself(core, link) ||
           (link->ordinary && link_is_doubtful_itself(core, link->ordinary));
}

uint64_t link_silence_us(const struct core *core, const struct link *link)
{
    bool is_owing = link->state == LINK_READY && !list_is_empty(&link->sent);
    return is_owing ? core->now_us - (link->is_cut_off ? link->heard_us : link->alive_us) : 0;
}

void link_excuse_all(struct core *core, uint64_t away_us)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        LIST_FOR(at, &link->sent)
        {
            struct flight *flight = container_of(at, struct flight, node);
            if (flight->moved_us != 0) {
                flight->moved_us = core_excuse(core, flight->moved_us, away_us);
            }
        }
        if (!list_is_empty(&link->sent)) {
            struct link_progress *progress = &link->progress;
            progress->run_us = core_excuse(core, progress->run_us, away_us);
            if (progress->read_us != 0) {
                progress->read_us = core_excuse(core, progress->read_us, away_us);
            }
            link->heard_us = core_excuse(core, link->heard_us, away_us);
            link->alive_us = core_excuse(core, link->alive_us, away_us);
            link->pulse_us = core_excuse(core, link->pulse_us, away_us);
        }
        if (link->state == LINK_CONNECTING || link->state == LINK_HELLO) {
            link->opened_us = core_excuse(core, link->opened_us, away_us);
            timer_set(core, &link->timer, link->opened_us + CORE_HELLO_TIMEOUT_US);
        }
    }
}

void link_probe(struct core *core, struct link *link)
{
    if (link->failures > 0) {
        link_connect(core, link);
    }
    if (link->ordinary && link->ordinary->failures > 0) {
        link_connect(core, link->ordinary);
    }
}

/* --- Coming up */

void link_connect(struct core *core, struct link *link)
{
    if (link->state != LINK_IDLE) {
        return;
    }
    link->state = LINK_CONNECTING;
    link->number = core->next_link++;
    link->opened_us = core->now_us;
    timer_set(core, &link->timer, core->now_us + CORE_HELLO_TIMEOUT_US);
    core->transport->connect(core->transport_ctx, link->number, link->address);
}

bool link_is_in_other_cluster(const struct link *link, const struct topology *topology)
{
    static const uint8_t none[sizeof link->cluster_id];
    return memcmp(link->cluster_id, none, sizeof none) != 0 &&
           memcmp(link->cluster_id, topology->cluster_id, sizeof none) != 0;
}

static bool link_close_if_revoked(struct core *core, struct link *link)
{
    bool is_revoked = core->topology && topology_revokes(core->topology, &link->certificate);
    if (is_revoked) {
        link->failures += 4; /* it will have the same certificate for a while */
        link_fail(core, link, LINK_REVOKED_TEXT);
    }
    return is_revoked;
}

void link_close_untrusted(struct core *core)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        if (link->state == LINK_READY && link_is_in_other_cluster(link, core->topology)) {
            link_fail(core, link, "belongs to another cluster");
        } else if (link->state == LINK_READY || link->state == LINK_HELLO) {
            link_close_if_revoked(core, link);
        }
    }
}

void core_describe_process(struct core *core, const char *host, uint32_t pid)
{
    snprintf(core->process_host, sizeof core->process_host, "%s", host);
    core->pid = pid;
}

void link_on_connected(struct core *core, struct link *link)
{
    if (link_close_if_revoked(core, link)) {
        return;
    }
    link->state = LINK_HELLO;
    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    hello.protocol_min = PROTOCOL_MIN;
    hello.protocol_max = PROTOCOL_MAX;
    Cairn__V1__Issuance issuance = CAIRN__V1__ISSUANCE__INIT;
    issuance.time_us = core->user_issuance.time_us;
    issuance.is_exact = core->user_issuance.is_exact;
    char name[LIMIT_NAME_BYTES + 1];
    snprintf(name, sizeof name, "%.*s" BULK_SUFFIX, (int)(sizeof name - sizeof BULK_SUFFIX),
             core->program);
    hello.name = link->ordinary ? name : core->program;
    link->alive_us = core->now_us;
    link->lacks_credentials = link->witness == WITNESS_ASKED && (core->token || core->user);
    if (link->witness != WITNESS_ASKED) {
        hello.token = core->token ? core->token : hello.token;
        hello.user = core->user ? core->user : hello.user;
        hello.user_issuance = core->is_user_certified ? &issuance : NULL;
    } else if (fingerprints_are_known(&core->offer.certificate)) {
        hello.certificate = (ProtobufCBinaryData){ sizeof core->offer.certificate,
                                                   (uint8_t *)&core->offer.certificate };
    }
    hello.version = CAIRN_VERSION;
    hello.host = core->process_host;
    hello.pid = core->pid;
    hello.is_restorer = core->is_restorer;
    hello.epoch = core->topology ? core->topology->epoch : 0;
    hello.time = core->time;
    hello.level = LEVEL_KNOWN;
    if (core->has_cluster) {
        hello.cluster_id = (ProtobufCBinaryData){ sizeof core->cluster_id, core->cluster_id };
    }
    struct frame frame = { .type = FRAME_HELLO, .request_id = link->number };
    link_send_frame(core, link, &frame, &hello.base, NULL, 0);
    link_flush(core, link);
}

/* 0, or why this link is of no use. */
static int hello_judge(struct core *core, struct link *link, const struct frame *frame,
                       struct err *err)
{
    if (frame->type == FRAME_HELLO_OK && frame->status) {
        const Cairn__V1__ErrorInfo *info =
            message_unpack(&cairn__v1__error_info__descriptor, &core->allocator, frame->message);
        return err_set(err, frame->status == ERR_CLUSTER_MISMATCH ? frame->status : ERR_CONNECT,
                       "refused: %s",
                       info && info->text[0] ? info->text : err_info(frame->status)->text);
    }
    Cairn__V1__Hello *hello =
        message_unpack(&cairn__v1__hello__descriptor, &core->allocator, frame->message);
    if (frame->type != FRAME_HELLO_OK || !hello) {
        return err_set(err, ERR_PROTOCOL, "malformed answer to the protocol handshake");
    }
    if (hello->cluster_id.len && hello->cluster_id.len != sizeof core->cluster_id) {
        return err_set(err, ERR_PROTOCOL, "malformed cluster id");
    }
    if (hello->protocol_min > PROTOCOL_MAX ||
        (hello->protocol_max && hello->protocol_max < PROTOCOL_MIN)) {
        return err_set(err, ERR_PROTOCOL_VERSION, "no common protocol version");
    }
    if (core->has_cluster && hello->cluster_id.len &&
        memcmp(core->cluster_id, hello->cluster_id.data, sizeof core->cluster_id) != 0) {
        return err_set(err, ERR_CLUSTER_MISMATCH, "belongs to another cluster");
    }
    link->node_id = hello->node_id;
    if (hello->cluster_id.len) {
        memcpy(link->cluster_id, hello->cluster_id.data, sizeof link->cluster_id);
    }
    if (link->witness == WITNESS_ASKED) {
        witnesses_hear(core, link, hello);
    }
    if (hello->value_bytes > core->value_bytes) {
        core->value_bytes = hello->value_bytes;
    }
    core->held.value_bytes_max = hello->whole_bytes;
    if (hello->time > core->time) {
        core->time = hello->time;
    }
    return 0;
}

static void hello_answered(struct core *core, struct link *link, const struct frame *frame)
{
    struct err err;
    int status = hello_judge(core, link, frame, &err);
    if (status) {
        link->failures += 4; /* it will say the same again soon */
        link_close(core, link, err.text);
        bulk_note_failure(core, link, frame->status == ERR_BUSY);
        if (!link->ordinary) {
            mismatch_note_failure(core, link, status == ERR_CLUSTER_MISMATCH);
        }
        return;
    }
    link->refused_us = core->replaced_us = 0;
    link->is_foreign = false;
    link->state = LINK_READY;
    link->is_cut_off = false;
    link->failures = 0;
    timer_clear(core, &link->timer);
    if (link->ordinary) {
        link_rest(core, link);
    } else if (link->lacks_credentials) {
        link_retire(core, link);
    }
    core->was_reached = true;
}

/* --- Going down */

static void flight_lost(struct core *core, struct flight *flight)
{
    struct question *question = flight->question;
    if (question) {
        question->flight = NULL;
        question->link = NULL;
        question->answered(core, question, NULL);
    } else if (flight->count) {
        exchange_lost(core, flight);
    }
    flight_free(core, flight);
}

static void link_forget_bytes(struct link *link)
{
    buf_clear(&link->out);
    link->part_count = 0;
    link->is_starved = false;
    buf_fini(&link->in);
    memset(&link->in, 0, sizeof link->in);
}

static void link_lose_flights(struct core *core, struct link *link)
{
    struct list *node;
    while ((node = list_take_first(&link->sent)) || (node = list_take_first(&link->patient))) {
        struct flight *flight = container_of(node, struct flight, node);
        slots_take(&link->flights, flight->id);
        flight_lost(core, flight);
    }
    link->progress = (struct link_progress){ 0 };
}

/* Closes a link that has not failed. It may be connected again at once. */
static void link_retire(struct core *core, struct link *link)
{
    CHECK(link->state == LINK_READY);
    core->transport->close(core->transport_ctx, link->number);
    link->number = 0;
    link->state = LINK_IDLE;
    link_forget_bytes(link);
    timer_clear(core, &link->timer);
    link_lose_flights(core, link);
    if (!list_is_empty(&link->queue) || !list_is_empty(&link->questions)) {
        link_connect(core, link);
    }
}

static void link_close(struct core *core, struct link *link, const char *reason)
{
    CHECK(link->state != LINK_BACKOFF);
    if (core->told_us == 0 || core->now_us - core->told_us > CORE_TOLD_US) {
        snprintf(core->trouble, sizeof core->trouble, "%s: %s", link->address, reason);
        core->told_us = 0;
    }
    if (link->number) {
        core->transport->close(core->transport_ctx, link->number);
        link->number = 0;
    }
    bool was_ready = link->state == LINK_READY;
    int status = link->is_starved    ? ERR_NO_MEMORY
                 : core->was_reached ? ERR_UNAVAILABLE
                                     : ERR_CONNECT;
    link->state = LINK_BACKOFF;
    memset(link->cluster_id, 0, sizeof link->cluster_id);
    link_forget_bytes(link);
    timer_set(core, &link->timer,
              core->now_us + core_backoff(core, link->failures, CORE_LINK_BACKOFF_MIN_US,
                                          CORE_LINK_BACKOFF_MAX_US));
    link->failures++;
    route_link_failed(core, link);
    if (was_ready) {
        core->stats.reconnects++;
        route_want_topology(core, NULL); /* whoever is reached next knows the new primaries */
    }
    link_lose_flights(core, link);
    struct list *node;
    while ((node = list_take_first(&link->questions))) {
        struct question *question = container_of(node, struct question, node);
        question->link = NULL;
        question->answered(core, question, NULL);
    }
    while (!list_is_empty(&link->queue)) {
        struct operation *operation = container_of(link->queue.next, struct operation, node);
        operation->avoid = link->node_id;
        operation_retry(core, operation, status, true);
    }
}

void link_fail(struct core *core, struct link *link, const char *reason)
{
    bool was_ready = link->state == LINK_READY;
    link_close(core, link, reason);
    if (!was_ready && link->ordinary) {
        bulk_note_failure(core, link, false);
    } else if (!was_ready) {
        mismatch_note_failure(core, link, false);
    }
}

/* --- Frames in */

static int flight_answered(struct core *core, struct flight *flight, const struct frame *frame)
{
    struct question *question = flight->question;
    if (question) {
        question->flight = NULL;
        question->link = NULL;
        int status = question->answered(core, question, frame);
        if (status) {
            question->answered(core, question, NULL);
        }
        return status;
    }
    if (!flight->count) {
        return 0; /* a withdrawn question */
    }
    int status = exchange_answered(core, flight, frame);
    if (status) {
        exchange_lost(core, flight);
    }
    return status;
}

/* Answers that came together. The page is read to its end before anything of it is used. */
static int link_on_gets(struct core *core, struct link *link, const struct frame *frame)
{
    struct gets_page_answer answer;
    struct span page = frame->payload;
    if (frame->status) { /* the whole frame of gets was refused, which no flight stands for */
        return frame->status;
    }
    while (gets_page_next_answer(&page, &answer)) {
    }
    int status = page.size || frame->message.size ? ERR_PROTOCOL : 0;
    for (page = frame->payload; status == 0 && gets_page_next_answer(&page, &answer);) {
        struct flight *flight = slots_take(&link->flights, answer.request_id);
        if (!flight) {
            return ERR_PROTOCOL;
        }
        list_remove(&flight->node);
        status = exchange_got(core, flight, &answer);
        if (status) {
            flight_lost(core, flight);
        } else {
            flight_free(core, flight);
        }
    }
    return status;
}

/* 0, or the link can't go on. */
static int link_on_frame(struct core *core, struct link *link, const struct frame *frame)
{
    if (frame->time) {
        core->time = frame->time > core->time ? frame->time : core->time;
        core->time_us = core->now_us;
    }
    if (link->state == LINK_HELLO) {
        link->heard_us = core->now_us;
        hello_answered(core, link, frame);
        return 0;
    }
    if (frame->type != FRAME_RESPONSE) {
        return ERR_PROTOCOL;
    }
    if (frame->deadline_ms > core->heard_changes) {
        core->heard_changes = frame->deadline_ms;
    }
    if (core->topology && frame->epoch > core->topology->epoch) {
        core->heard_epoch = frame->epoch;
        route_want_topology(core, link);
    }
    if (frame->verb == VERB_GETS) {
        link->heard_us = core->now_us;
        return link_on_gets(core, link, frame);
    }
    if (frame->verb == VERB_ROW_LOCK && frame->request_id == 0) {
        return ERR_CLOSED; /* a release was refused; closing the connection has the same effect */
    }
    struct flight *flight = slots_take(&link->flights, frame->request_id);
    if (!flight) {
        return ERR_PROTOCOL; /* no request of ours: a flight stays until its answer, also when
                                nobody waits for it */
    }
    link->heard_us = flight->question == &link->pulse ? link->heard_us : core->now_us;
    list_remove(&flight->node);
    if (frame->status == 0 && (link->ordinary || core->now_us < link->shared_until_us)) {
        bulk_note_answer(core, flight);
    }
    if (frame->status == 0 && (frame->verb == VERB_SCAN || frame->verb == VERB_STAGE)) {
        core->served_us = core->now_us; /* operation_finish does not see these */
    }
    int status = flight_answered(core, flight, frame);
    flight_free(core, flight);
    return status;
}

/* Handles the whole frames at the beginning of bytes; returns how many bytes they were, or -1 when
 * the link failed. */
static ssize_t link_take_frames(struct core *core, struct link *link, struct span bytes,
                                size_t *need)
{
    size_t done = 0;
    uint64_t number = link->number;
    for (;;) {
        struct frame frame;
        struct err err = { 0 };
        int64_t size =
            frame_parse(span_of(bytes.data + done, bytes.size - done), &frame, need, &err);
        if (size == 0) {
            return (ssize_t)done;
        }
        int status = size < 0 ? (int)size : link_on_frame(core, link, &frame);
        status = status && core->arena.has_refused ? ERR_NO_MEMORY : status;
        arena_reset(&core->arena);
        if (status && link->number == number) {
            link_fail(core, link, size < 0 ? err.text : err_info(status)->text);
        }
        if (link->number != number) {
            return -1;
        }
        done += (size_t)size;
    }
}

/* A large frame gets no spare room, because core_take_payload may hand its buffer to a cache. */
static bool reserve_frame(struct core *core, struct buf *in, size_t more)
{
    size_t size = in->size + more;
    if (size <= LINK_BUF_KEEP_BYTES || size <= in->capacity) {
        return buf_try_reserve(in, core->gate, more);
    }
    uint8_t *data = mem_try_realloc(core->gate, in->data, size);
    if (data) {
        in->data = data;
        in->capacity = size;
    }
    return data != NULL;
}

/* Room for what arrives; without memory the link fails. */
static bool link_in_reserve(struct core *core, struct link *link, size_t more)
{
    if (!reserve_frame(core, &link->in, more)) {
        link_fail(core, link, "out of memory for a response");
        return false;
    }
    return true;
}

uint8_t *core_take_payload(struct core *core, struct span payload, struct span *out)
{
    struct buf *whole = core->whole;
    if (whole && whole->data && payload.data >= whole->data &&
        payload.data + payload.size == whole->data + whole->size) {
        uint8_t *memory = whole->data;
        *whole = (struct buf){ 0 };
        *out = payload;
        return memory;
    }
    uint8_t *copy = mem_try_alloc(core->gate, payload.size);
    if (copy) {
        memcpy(copy, payload.data, payload.size);
        *out = span_of(copy, payload.size);
    }
    return copy;
}

uint8_t *core_receive_room(struct core *core, uint64_t number, size_t *size)
{
    struct link *link = link_find_number(core, number);
    struct frame probe;
    size_t need;
    if (!link || link->in.size == 0 || frame_parse(buf_span(&link->in), &probe, &need, NULL) != 0 ||
        need > link->in.capacity || need - link->in.size <= *size) {
        return NULL;
    }
    *size = need - link->in.size;
    return link->in.data + link->in.size;
}

/* Frames are read where they arrived; only the beginning of one that isn't complete is kept, in
 * link->in. */
void link_on_bytes(struct core *core, struct link *link, struct span bytes)
{
    size_t need = FRAME_HEADER_BYTES;
    if (link->state == LINK_HELLO) {
        link->round_trip_us = core->now_us - link->alive_us;
    }
    bulk_note_received(core, link);
    link->alive_us = core->now_us; /* also where a large answer takes its time to come */
    while (link->in.size && bytes.size) { /* at most twice: the header's end, then the frame's */
        struct frame probe;
        int64_t known = frame_parse(buf_span(&link->in), &probe, &need, NULL);
        size_t missing = known == 0 && need > link->in.size ? need - link->in.size : 1;
        size_t more = missing < bytes.size ? missing : bytes.size;
        if (need <= link->in.capacity && bytes.data == link->in.data + link->in.size) {
            CHECK(more == bytes.size); /* they are in the core_receive_room */
            buf_commit(&link->in, more);
        } else if (link_in_reserve(core, link, missing)) {
            buf_append(&link->in, bytes.data, more);
        } else {
            return;
        }
        bytes = span_of(bytes.data + more, bytes.size - more);
        struct buf whole = link->in; /* link_fail clears link->in: the frame must outlive that */
        memset(&link->in, 0, sizeof link->in);
        core->whole = &whole;
        ssize_t taken = link_take_frames(core, link, buf_span(&whole), &need);
        core->whole = NULL;
        if (taken < 0) {
            buf_fini(&whole);
            return;
        }
        if (whole.data) { /* else its only frame's payload was taken */
            buf_consume(&whole, (size_t)taken);
        }
        if (whole.size == 0 && whole.capacity > LINK_BUF_KEEP_BYTES) {
            buf_fini(&whole);
            memset(&whole, 0, sizeof whole);
        }
        buf_fini(&link->in);
        link->in = whole;
    }
    if (!bytes.size) {
        return;
    }
    ssize_t taken = link_take_frames(core, link, bytes, &need);
    if (taken >= 0 && (size_t)taken < bytes.size && link_in_reserve(core, link, need)) {
        buf_append(&link->in, bytes.data + taken, bytes.size - (size_t)taken);
    }
}

/* --- Frames out */

/* Room for a frame. Without memory the link is starved: nothing more is packed, and its flush fails
 * it. */
static bool link_out_reserve(struct core *core, struct link *link, size_t bytes)
{
    enum { PARTS = 2 };
    size_t capacity = link->is_starved
                          ? 0
                          : mem_try_grow(core->gate, &link->parts, link->part_capacity,
                                         link->part_count + PARTS, sizeof *link->parts);
    link->part_capacity = capacity ? capacity : link->part_capacity;
    if (!capacity || !buf_try_reserve(&link->out, core->gate, bytes)) {
        link->is_starved = true;
    }
    return !link->is_starved;
}

static void link_add_part(struct link *link, const void *bytes, size_t offset, size_t size)
{
    CHECK(link->part_count < link->part_capacity);
    link->parts[link->part_count++] = (struct link_part){ bytes, offset, size };
}

/* link->out grew from `before`: extends the last part when that is where it ended. */
static void link_note_out(struct link *link, size_t before)
{
    struct link_part *last = link->part_count ? &link->parts[link->part_count - 1] : NULL;
    if (last && !last->bytes) {
        last->size += link->out.size - before;
    } else {
        link_add_part(link, NULL, before, link->out.size - before);
    }
}

static void link_send_whole(struct core *core, struct link *link, struct frame *frame,
                            bool is_copied)
{
    size_t before = link->out.size;
    if (!link_out_reserve(core, link,
                          FRAME_HEADER_BYTES + frame->message.size +
                              (is_copied ? frame->payload.size : 0))) {
        return;
    }
    frame->epoch = core->topology ? core->topology->epoch : 0;
    frame->time = core->time;
    frame_pack_head(frame, &link->out);
    if (is_copied) {
        buf_append_span(&link->out, frame->payload);
    }
    link_note_out(link, before);
    if (!is_copied) {
        link_add_part(link, frame->payload.data, 0, frame->payload.size);
    }
    core->stats.frames_sent++;
}

void link_send_frame(struct core *core, struct link *link, const struct frame *frame,
                     const ProtobufCMessage *message, const struct span *payloads,
                     size_t payload_count)
{
    buf_clear(&core->scratch);
    size_t packed_size = message_size(message);
    size_t payload_size = 0;
    for (size_t i = 0; i < payload_count; i++) {
        payload_size += payloads[i].size;
    }
    bool is_copied = payload_count > 1 || payload_size <= CORE_COPY_BYTES;
    CHECK(packed_size <= LIMIT_MESSAGE_BYTES && packed_size + payload_size <= LIMIT_FRAME_BYTES);
    size_t scratch_size = packed_size + (payload_count > 1 ? payload_size : 0);
    if (!buf_try_reserve(&core->scratch, core->gate, scratch_size)) {
        link->is_starved = true;
        return;
    }
    message_pack(message, buf_extend(&core->scratch, packed_size));
    struct frame whole = *frame;
    whole.message = span_of(NULL, packed_size);
    whole.payload = payload_count == 1 ? payloads[0] : span_of(NULL, 0);
    if (payload_count > 1) {
        for (size_t i = 0; i < payload_count; i++) {
            buf_append_span(&core->scratch, payloads[i]);
        }
        whole.payload = span_of(core->scratch.data + packed_size, payload_size);
    }
    whole.message.data = core->scratch.data;
    link_send_whole(core, link, &whole, is_copied);
}

void link_send_bounded(struct core *core, struct link *link, const struct frame *frame,
                       const ProtobufCMessage *message, size_t size_max, struct span payload)
{
    buf_clear(&core->scratch);
    if (!buf_try_reserve(&core->scratch, core->gate, size_max)) {
        link->is_starved = true;
        return;
    }
    struct frame whole = *frame;
    whole.message = span_of(core->scratch.data, message_pack(message, core->scratch.data));
    whole.payload = payload;
    CHECK(whole.message.size <= size_max && size_max + payload.size <= LIMIT_FRAME_BYTES);
    link_send_whole(core, link, &whole, payload.size <= CORE_COPY_BYTES);
}

void link_send_packed(struct core *core, struct link *link, const struct frame *frame)
{
    struct frame whole = *frame;
    link_send_whole(core, link, &whole, true);
}

static struct flight *flight_new(struct core *core, uint32_t count)
{
    struct list *kept = count <= 1 ? list_take_first(&core->free_flights) : NULL;
    size_t size = sizeof(struct flight) + (count > 0 ? count : 1) * sizeof(struct operation *);
    struct flight *flight =
        kept ? container_of(kept, struct flight, node) : mem_try_alloc(core->gate, size);
    core->free_flight_count -= kept != NULL;
    return flight ? memset(flight, 0, size) : NULL;
}

static void flight_free(struct core *core, struct flight *flight)
{
    if (flight->count <= 1 && core->free_flight_count < CORE_KEPT_MAX) {
        list_prepend(&core->free_flights, &flight->node);
        core->free_flight_count++;
    } else {
        mem_free(flight);
    }
}

void link_fini(struct core *core)
{
    struct list *node;
    while ((node = list_take_first(&core->free_flights))) {
        mem_free(container_of(node, struct flight, node));
    }
}

struct flight *link_add_flight(struct core *core, struct link *link, uint16_t verb, uint32_t count)
{
    CHECK(link->state == LINK_READY);
    bool has_room = !link->is_starved && slots_try_reserve(&link->flights, core->gate);
    struct flight *flight = has_room ? flight_new(core, count) : NULL;
    if (!flight) {
        link->is_starved = true;
        return NULL;
    }
    flight->link = link;
    flight->id = slots_put(&link->flights, flight);
    flight->verb = verb;
    flight->count = count;
    if (list_is_empty(&link->sent)) {
        link->heard_us = link->alive_us = core->now_us;
    }
    list_append(&link->sent, &flight->node);
    if (!link->timer.slot || link->timer.due_us > core->now_us + CORE_PULSE_US) {
        timer_set(core, &link->timer, core->now_us + CORE_PULSE_US);
    }
    return flight;
}

static void link_send_questions(struct core *core, struct link *link)
{
    struct list *node;
    while ((node = list_take_first(&link->questions))) {
        struct question *question = container_of(node, struct question, node);
        struct flight *flight = link_add_flight(core, link, 0, 0);
        if (!flight) {
            list_prepend(&link->questions, node);
            return;
        }
        flight->question = question;
        question->flight = flight;
        if (question->is_patient) {
            list_remove(&flight->node);
            list_append(&link->patient, &flight->node);
        }
        question->send(core, question, flight->id);
    }
}

/* Hands everything that was packed to the transport, in one call. */
static void link_flush(struct core *core, struct link *link)
{
    if (!link->part_count && !link->is_starved) {
        return;
    }
    struct span *spans = arena_try_alloc(&core->arena, link->part_count * sizeof *spans);
    if (!spans || link->is_starved) {
        link->is_starved = true;
        link_fail(core, link, "out of memory for a request");
        return;
    }
    for (size_t i = 0; i < link->part_count; i++) {
        const struct link_part *part = &link->parts[i];
        spans[i] = span_of(part->bytes ? part->bytes : link->out.data + part->offset, part->size);
        core->stats.bytes_sent += part->size;
        link->progress.sent += part->size;
    }
    for (struct list *at = link->sent.prev; at != &link->sent; at = at->prev) {
        struct flight *flight = container_of(at, struct flight, node);
        if (flight->end != 0) {
            break;
        }
        flight->end = link->progress.sent;
    }
    core->transport->send(core->transport_ctx, link->number, spans, link->part_count);
    link->part_count = 0;
    if (link->out.capacity > LINK_BUF_KEEP_BYTES) {
        buf_fini(&link->out);
        memset(&link->out, 0, sizeof link->out);
    }
    buf_clear(&link->out);
}

void link_flush_all(struct core *core)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        if (link->state != LINK_READY) {
            continue;
        }
        link_send_questions(core, link);
        exchange_send_queue(core, link);
        link_flush(core, link);
        arena_reset(&core->arena);
    }
}

bool link_any_has_work(const struct core *core)
{
    for (struct link *link = NULL; (link = link_next(core, link));) {
        if (link->state == LINK_READY &&
            (!list_is_empty(&link->queue) || !list_is_empty(&link->questions))) {
            return true;
        }
    }
    return false;
}

/* --- Questions */

void question_ask(struct core *core, struct question *question, struct link *link)
{
    CHECK(!question->link && !question->flight && link_is_usable(link));
    question->link = link;
    list_append(&link->questions, &question->node);
    link_connect(core, link);
}

void question_withdraw(struct question *question)
{
    if (question->flight) {
        question->flight->question = NULL;
        question->flight = NULL;
    } else if (question->link) {
        list_remove(&question->node);
    }
    question->link = NULL;
}
