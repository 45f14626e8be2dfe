/* The heart's frame: opening and closing, the step, timers, errors for people. See
 * core.h for the contract and core_private.h for the files.
 *
 * One step: fire timers → call back → route what is ready → drive topology and scans → send, one
 * transport call a link. Callbacks may submit; what they submit leaves at the end of the same step.
 *
 * Invariants
 *   I1  Nothing calls back outside core_step and core_close.
 *   I2  After a step every operation that isn't done has its timer armed, so that it ends by its
 *       deadline whatever the servers do. Until then a new one stands among the ready.
 *   I3  A write keeps its session number and client time while it may have been applied
 *       (write_outcome.h), and the `lowest` of its session is not above that number.
 */
#include "client/core.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/heap.h"
#include "base/level.h"
#include "base/reference.h"
#include "base/units.h"
#include "client/core_private.h"
#include "client/snapshot/tentative.h"
#include "client/cache/cache.h"
#include "client/files/ticket_cache.h"
#include "client/large/content_hold.h"
#include "client/read_quorum.h"
#include "client/write_session.h"
#include "client/write_outcome.h"
#include "client/undo/undo.h"

static void *core_arena_alloc(void *arena, size_t size)
{
    return arena_try_alloc(arena, size);
}

static void core_arena_free(void *arena, void *memory)
{
}

/* --- Open and close */

static int parse_endpoint(const char *text, size_t size, struct err *err)
{
    const char *colon = memrchr(text, ':', size);
    if (!colon || colon == text) {
        return err_set(err, ERR_USAGE, "endpoint \"%.*s\" is not HOST:PORT", (int)size, text);
    }
    for (size_t i = 0; i < size; i++) { /* no resolver need be asked for these */
        if (text[i] == '/' || isspace((unsigned char)text[i])) {
            return err_set(err, ERR_USAGE,
                           "endpoint \"%.*s\" is not HOST:PORT; separate endpoints with commas",
                           (int)size, text);
        }
    }
    uint32_t port = 0;
    size_t digits = size - (size_t)(colon + 1 - text);
    for (size_t i = 0; i < digits && i < 6; i++) {
        if (colon[1 + i] < '0' || colon[1 + i] > '9') {
            return err_set(err, ERR_USAGE, "endpoint \"%.*s\" has a malformed port", (int)size,
                           text);
        }
        port = port * 10 + (uint32_t)(colon[1 + i] - '0');
    }
    if (digits == 0 || digits > 5 || port == 0 || port > 65535) {
        return err_set(err, ERR_USAGE, "endpoint \"%.*s\" has no port from 1 to 65535", (int)size,
                       text);
    }
    return 0;
}

int core_parse_endpoints(const char *text, char ***list, size_t *count, struct err *err)
{
    size_t pieces = 1;
    for (const char *at = text; *at; at++) {
        pieces += *at == ',';
    }
    if (pieces > CORE_SEEDS_MAX) {
        return err_set(err, ERR_USAGE, "more than %d endpoints", CORE_SEEDS_MAX);
    }
    char **made = mem_try_alloc(NULL, pieces * sizeof *made + strlen(text) + 1);
    if (!made) {
        return err_set(err, ERR_NO_MEMORY, "out of memory");
    }
    char *copy = (char *)(made + pieces);
    strcpy(copy, text);
    size_t found = 0;
    for (char *at = copy, *next; at; at = next) {
        next = strchr(at, ',');
        if (next) {
            *next++ = '\0';
        }
        at += strspn(at, " \t\r\n");
        size_t size = strlen(at);
        while (size > 0 && isspace((unsigned char)at[size - 1])) {
            at[--size] = '\0';
        }
        int status = parse_endpoint(at, size, err);
        if (status) {
            mem_free(made);
            return status;
        }
        made[found++] = at;
    }
    *list = made;
    *count = found;
    return 0;
}

static int replace_text(struct core *core, char **text, const char *with)
{
    size_t size = with ? strlen(with) + 1 : 0;
    char *copy = with ? mem_try_alloc(core->gate, size) : NULL;
    if (with && !copy) {
        return ERR_NO_MEMORY;
    }
    mem_free(*text);
    *text = with ? memcpy(copy, with, size) : NULL;
    return 0;
}

int core_identify(struct core *core, const char *token, const char *user)
{
    int status = replace_text(core, &core->token, token);
    return status ? status : replace_text(core, &core->user, user);
}

_Static_assert((int)CAIRN_CLAIM_BYTES_MAX == (int)AUTHOR_CLAIM_BYTES_MAX, "nodes accept any claim");

bool core_check_claim(struct core *core, const char *claim)
{
    bool is_valid = !claim || author_text_is_valid(span_of_string(claim));
    if (!is_valid) {
        core_set_error(core, ERR_USAGE, AUTHOR_CLAIM_TEXT);
    }
    return is_valid;
}

void core_copy_claim(const struct core *core, const char *given,
                     char out[AUTHOR_TEXT_BYTES_MAX + 1])
{
    const char *claim = given ? given : core->claim;
    size_t size = strlen(claim);
    CHECK(size <= AUTHOR_TEXT_BYTES_MAX);
    memcpy(out, claim, size + 1);
    if (core->label[0] && !strchr(claim, AUTHOR_SEPARATOR)) {
        author_add_labels(out, core->label, core->host);
    }
}

int core_claim(struct core *core, const char *claim)
{
    claim = claim ? claim : "";
    if (!author_claim_is_valid(span_of_string(claim))) {
        core_set_error(core, ERR_USAGE, AUTHOR_CLAIM_TEXT);
        return ERR_USAGE;
    }
    memcpy(core->claim, claim, strlen(claim) + 1);
    return 0;
}

_Static_assert((int)CAIRN_LABEL_BYTES_MAX == (int)AUTHOR_LABEL_BYTES_MAX, "nodes accept any label");

int core_label(struct core *core, const char *label, const char *host)
{
    if (label[0] && !author_label_is_valid(span_of_string(label))) {
        core_set_error(core, ERR_USAGE, AUTHOR_LABEL_TEXT);
        return ERR_USAGE;
    }
    snprintf(core->label, sizeof core->label, "%s", label);
    snprintf(core->host, sizeof core->host, "%s", host);
    return 0;
}

static void take_seed(struct core *core, const uint64_t seed[4])
{
    core->random = seed[2] ^ seed[3];
    core->replica_bias = core_random(core);
    core->upload_seed[0] = hash_u64(seed[2]) ^ seed[1];
    core->upload_seed[1] = hash_u64(seed[3]) ^ seed[0];
}

int core_open(const struct core_options *options, const struct core_transport *transport, void *ctx,
              uint64_t now_us, struct core **out, struct err *err)
{
    char **seeds;
    size_t seed_count;
    int status = core_parse_endpoints(options->endpoints, &seeds, &seed_count, err);
    if (status) {
        return status;
    }
    size_t program_size = strlen(options->program) + 1;
    struct core *core = MEM_TRY_NEW(options->gate, struct core);
    char *program = mem_try_alloc(options->gate, program_size);
    if (!core || !program) {
        mem_free(core);
        mem_free(program);
        mem_free(seeds);
        return err_set(err, ERR_NO_MEMORY, "out of memory");
    }
    memcpy(program, options->program, program_size);
    core->gate = core->arena.gate = options->gate;
    core->transport = transport;
    core->transport_ctx = ctx;
    core->now_us = core->driven_us = now_us;
    take_seed(core, options->seed);
    core->whole_bytes = LIMIT_VALUE_BYTES;
    core->chunk_bytes = CHUNK_BYTES;
    core->program = program;
    core->timeout_ms = options->timeout_ms;
    session_init(&core->session, options->seed[0], options->seed[1]);
    core->next_link = 1;
    core->frame_bytes = CORE_TXN_BYTES;
    core->piece_bytes = CORE_PIECE_BYTES;
    core->next_ask = CORE_FIRST_ASK;
    core->allocator = (ProtobufCAllocator){ core_arena_alloc, core_arena_free, &core->arena };
    list_init(&core->beside);
    if (options->beside) {
        list_append(&options->beside->beside, &core->beside);
    }
    list_init(&core->links);
    list_init(&core->ready);
    list_init(&core->homeless);
    list_init(&core->window);
    list_init(&core->guarded);
    list_init(&core->guarded_tasks);
    list_init(&core->doubts);
    list_init(&core->finished);
    list_init(&core->free_calls);
    list_init(&core->free_flights);
    list_init(&core->asks);
    list_init(&core->asks_done);
    list_init(&core->tentatives);
    list_init(&core->looks);
    list_init(&core->looks_done);
    list_init(&core->streams);
    list_init(&core->watches);
    list_init(&core->dirty_watches);
    list_init(&core->locks);
    list_init(&core->undos);
    content_holds_init(core);
    slice_pool_init(&core->slices);
    bool has_memory = timers_reserve(core, 3); /* for the topology, the session and the holds */
    for (size_t i = 0; i < seed_count && has_memory; i++) {
        struct link *link = link_get(core, seeds[i]);
        has_memory = link != NULL;
        if (link) {
            link->is_seed = true;
        }
    }
    mem_free(seeds);
    if (!has_memory) {
        core_close(core);
        return err_set(err, ERR_NO_MEMORY, "out of memory");
    }
    *out = core;
    return 0;
}

void core_close(struct core *core)
{
    undos_cancel_all(core);
    locks_drop(core);
    core_cache_close(core->keep);
    CHECK(list_is_empty(&core->streams) && core->watch_count == 0);
    call_cancel_all(core);
    ask_fini(core);
    look_fini(core);
    tentative_fini(core);
    while (!list_is_empty(&core->finished) || core->calls.count) {
        call_callbacks(core);
        call_cancel_all(core); /* what a callback submitted just now */
        ask_fini(core);
    }
    content_holds_fini(core);
    slice_pool_clear(&core->slices);
    write_doubts_fini(core);
    own_rights_fini(core);
    tickets_fini(core);
    quorum_fini(core);
    question_withdraw(&core->topology_question);
    topology_unref(witnesses_end(core));
    while (!list_is_empty(&core->links)) {
        link_free(core, container_of(core->links.next, struct link, node));
    }
    list_remove(&core->beside);
    route_fini(core);
    call_fini(core);
    link_fini(core);
    slots_fini(&core->calls);
    arena_fini(&core->arena);
    buf_fini(&core->scratch);
    buf_fini(&core->quota_marks);
    buf_fini(&core->publications);
    buf_fini(&core->doubtful_definitions);
    mem_free(core->timers);
    mem_free(core->program);
    mem_free(core->reference_keys);
    mem_free(core->token);
    mem_free(core->user);
    mem_free(core);
}

/* --- The step */

/* A timeout measures how long the cluster takes, so it must not run while the program is away: while
 * it is blocked on a pipe, idle between two rows, or stopped. Nothing is sent then, and the answers
 * wait unread in the sockets. An overdue timer shows such an absence. Its first CORE_AWAY_US still
 * count, so that requests also end for a program that is always late.
 *
 * Locks and leases are not excused, because they expire in real time on the nodes. */
void core_set_now(struct core *core, uint64_t now_us)
{
    if (now_us > core->now_us) {
        core->now_us = now_us;
    }
    uint64_t gap_us = core->now_us - core->driven_us;
    core->driven_us = core->now_us;
    if (gap_us < CORE_AWAY_US) {
        return;
    }
    call_excuse_new(core);
    if (core->timer_count && core->timers[0]->due_us <= core->now_us - CORE_AWAY_US) {
        uint64_t away_us = gap_us - CORE_AWAY_US;
        link_excuse_all(core, away_us);
        call_excuse_all(core, away_us);
        ask_excuse_all(core, away_us);
        stream_excuse_all(core, away_us);
        watches_excuse_all(core, away_us);
    }
}

static void timers_fire(struct core *core)
{
    while (core->timer_count && core->timers[0]->due_us <= core->now_us) {
        struct timer *timer = core->timers[0];
        timer_clear(core, timer);
        timer->fire(core, timer);
    }
}

int core_step(struct core *core, uint64_t now_us)
{
    core_set_now(core, now_us);
    core->steps++;
    timers_fire(core);
    int calls = core->wants_review ? write_review_guards(core) : 0;
    calls += call_callbacks(core);
    calls += ask_callbacks(core);
    calls += look_callbacks(core);
    calls += stream_callbacks(core);
    calls += watch_callbacks(core);
    call_route(core);
    watch_drive(core); /* before the scans, of which it may begin one */
    stream_drive(core);
    route_drive(core); /* after those that may find that they want a topology */
    link_flush_all(core);
    return calls;
}

uint64_t core_due_us(const struct core *core)
{
    if (!list_is_empty(&core->ready) || !list_is_empty(&core->finished) ||
        !list_is_empty(&core->asks_done) || !list_is_empty(&core->looks_done) ||
        core->wants_review || core->streams_dirty ||
        !list_is_empty(&core->dirty_watches) || link_any_has_work(core)) {
        return 0;
    }
    return core->timer_count ? core->timers[0]->due_us : UINT64_MAX;
}

/* --- Events (the rest of their work is link.c's) */

void core_identified(struct core *core, uint64_t number, const struct fingerprints *certificate)
{
    struct link *link = link_find_number(core, number);
    if (link) {
        link->certificate = *certificate;
    }
}

void core_connected(struct core *core, uint64_t number, uint64_t now_us)
{
    core_set_now(core, now_us);
    struct link *link = link_find_number(core, number);
    if (link && link->state == LINK_CONNECTING) {
        link_on_connected(core, link);
    }
}

void core_bytes(struct core *core, uint64_t number, struct span bytes, uint64_t now_us)
{
    core_set_now(core, now_us);
    struct link *link = link_find_number(core, number);
    if (link) {
        core->stats.bytes_received += bytes.size;
        link_on_bytes(core, link, bytes);
    }
}

void core_closed(struct core *core, uint64_t number, const char *reason, uint64_t now_us)
{
    core_set_now(core, now_us);
    struct link *link = link_find_number(core, number);
    if (link) {
        link->number = 0; /* nothing left to close */
        link_fail(core, link, reason);
    }
}

void core_forked(struct core *core, const uint64_t seed[4], uint64_t now_us)
{
    core_set_now(core, now_us);
    take_seed(core, seed);
    session_retire(core, seed[1]);
    locks_disown(core);
    if (core->keep) {
        core_cache_disown(core->keep);
    }
}

/* --- Timers */

static bool timer_is_before(const void *ctx, const void *left, const void *right)
{
    const struct timer *a = *(struct timer *const *)left, *b = *(struct timer *const *)right;
    return a->due_us < b->due_us;
}

static void timer_moved(const void *item, size_t index)
{
    (*(struct timer *const *)item)->slot = index + 1;
}

static const struct heap_type timer_heap = {
    .item_bytes = sizeof(struct timer *),
    .is_before = timer_is_before,
    .moved = timer_moved,
};

bool timers_reserve(struct core *core, size_t count)
{
    size_t needed = core->timer_owners + count;
    size_t capacity = mem_try_grow(core->gate, &core->timers, core->timer_capacity, needed + 1,
                                   sizeof(struct timer *));
    if (!capacity) {
        return false;
    }
    core->timer_capacity = capacity;
    core->timer_owners = needed;
    return true;
}

void timers_release(struct core *core, size_t count)
{
    CHECK(count <= core->timer_owners);
    core->timer_owners -= count;
}

void timer_set(struct core *core, struct timer *timer, uint64_t due_us)
{
    timer->due_us = due_us;
    if (!timer->slot) {
        CHECK(core->timer_count < core->timer_owners);
        heap_push(&timer_heap, core->timers, &core->timer_count, &timer);
    } else {
        heap_replace(&timer_heap, core->timers, core->timer_count, timer->slot - 1, &timer);
    }
}

void timer_clear(struct core *core, struct timer *timer)
{
    if (!timer->slot) {
        return;
    }
    size_t at = timer->slot - 1;
    CHECK(core->timers[at] == timer);
    timer->slot = 0;
    heap_remove(&timer_heap, core->timers, &core->timer_count, at);
}

/* --- Randomness (splitmix64) */

uint64_t core_random(struct core *core)
{
    uint64_t z = core->random += 0x9e3779b97f4a7c15u;
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
}

uint64_t core_jitter(struct core *core, uint64_t us)
{
    return us / 2 + core_random(core) % (us / 2 + 1);
}

uint64_t core_backoff(struct core *core, uint32_t failures, uint64_t min_us, uint64_t max_us)
{
    uint64_t us = failures < 20 ? min_us << failures : max_us;
    return core_jitter(core, us < max_us ? us : max_us);
}

/* --- For people */

/* Whether it is the error's own text, behind a node's address perhaps. */
static bool is_repetition(const char *detail, const char *text)
{
    size_t size = strlen(detail), own = strlen(text);
    const char *at = size >= own ? detail + size - own : detail;
    return strcmp(at, text) == 0 &&
           (at == detail || (at >= detail + 2 && at[-1] == ' ' && at[-2] == ':'));
}

void core_set_error(struct core *core, int status, const char *detail)
{
    const struct err_info *info = err_info(status);
    char size[UNITS_TEXT_BYTES];
    if (detail && detail[0] && !is_repetition(detail, info->text)) {
        snprintf(core->last_error, sizeof core->last_error, "%s: %s", info->text, detail);
    } else if (status == ERR_VALUE_TOO_LARGE && core->value_bytes > 0) {
        /* The library itself has refused the value, so no node has named the limit. */
        snprintf(core->last_error, sizeof core->last_error, "%s: %s (the nodes' --value-bytes)",
                 info->text, units_format_bytes(core->value_bytes, size));
    } else {
        snprintf(core->last_error, sizeof core->last_error, "%s", info->text);
    }
}

const char *core_last_error(const struct core *core)
{
    return core->last_error;
}

void core_stats(const struct core *core, struct cairn_stats *out)
{
    *out = core->stats;
}

void core_show_stamps(struct core *core)
{
    core->shows_stamps = true;
}

bool core_has_stamps(const struct core *core)
{
    return core->topology && core->topology->feature_level >= LEVEL_0_8;
}

uint32_t core_new_stamp(struct core *core)
{
    return stamp_from_number(core_random(core));
}

void core_separate_links(struct core *core)
{
    core->separates_links = true;
}

bool core_separates_links(const struct core *core)
{
    return core->separates_links;
}

void core_read_stale(struct core *core, bool is_on)
{
    if (core->keep && core->reads_stale) {
        core_cache_note_stale(core->keep);
    }
    core->reads_stale = is_on;
}

uint64_t core_value_bytes_max(const struct core *core)
{
    return core->value_bytes;
}

const struct topology *core_topology(const struct core *core)
{
    return core->topology;
}

uint64_t core_primary(const struct core *core, size_t partition)
{
    CHECK(core->topology && partition < core->topology->partition_count);
    int32_t node = core->primaries[partition];
    return node < 0 ? 0 : core->topology->nodes[node].id;
}
