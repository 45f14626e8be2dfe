/* Records and validates the reads of tentative snapshots; see tentative.h.
 *
 * Invariants
 *   T1  Unless the snapshot is void, every answered read is covered by a key or a range, and by an
 *       index of each of its partitions that is no higher than the one at which it was read.
 *   T2  Partitions are numbered as in the topology of `epoch`. Another epoch voids the snapshot. */
#include "client/snapshot/tentative.h"

#include <stdlib.h>

#include "client/files/ticket_cache.h"
#include "client/snapshot/one_round.h"
#include "wire/scan_page.h"

enum {
    /* A validation takes two or three round trips. After this long a read snapshot is the better
     * way, because it waits for elections. */
    VALIDATE_MS = 2000,
    QUERIES_MAX = 4, /* further ones count as reads of their whole ranges */
};

_Static_assert((int)CAIRN_TENTATIVE_KEYS_MAX == (int)LIMIT_VALIDATE_KEYS,
               "cairn.h states the limit");

struct tentative_key {
    struct tentative_key *next;
    size_t partition;
    struct span key;
};

struct tentative_range {
    struct span from, to;       /* an empty `to` is open */
    struct key_numbers numbers; /* which of its keys were read */
};

struct tentative_query {
    struct tentative_range range;
    struct span packed, bound;
    struct tentative_key *rows; /* that have arrived */
    bool is_whole;              /* it has been moved to the snapshot's ranges */
};

struct tentative {
    struct list node; /* in core->tentatives */
    struct core *core;
    uint64_t id, epoch;
    bool is_void;
    struct arena arena;
    uint64_t *positions; /* by partition: the lowest log index plus 1; 0 if it was not read */
    struct tentative_key *keys;
    size_t key_count;
    struct tentative_range ranges[LIMIT_VALIDATE_RANGES];
    size_t range_count;
    struct tentative_query queries[QUERIES_MAX];
    size_t query_count, row_count;
    struct one_round one_round;
    /* The pending validation. It has a call for each node that is asked. */
    void (*done)(void *arg, int status);
    void *arg;
    struct tentative_call {
        struct tentative *tentative;
        uint64_t id;
        bool is_pending;
    } * calls;
    size_t call_count, pending_count;
};

static struct tentative *find(const struct core *core, uint64_t id)
{
    LIST_FOR(at, &core->tentatives)
    {
        struct tentative *tentative = container_of(at, struct tentative, node);
        if (tentative->id == id) {
            return tentative;
        }
    }
    return NULL;
}

/* Returns NULL if the snapshot is closed or void. */
static struct tentative *find_sound(const struct core *core, uint64_t id)
{
    struct tentative *tentative = find(core, id);
    if (tentative && (!core->topology || core->topology->epoch != tentative->epoch)) {
        tentative->is_void = true; /* T2 */
    }
    return tentative && !tentative->is_void ? tentative : NULL;
}

/* Returns zeroed memory. If there is none, returns NULL and voids the snapshot. */
static void *try_alloc(struct tentative *tentative, size_t size)
{
    void *memory = arena_try_alloc(&tentative->arena, size + 1);
    tentative->is_void = tentative->is_void || !memory;
    return memory ? memset(memory, 0, size) : NULL;
}

/* --- Opening and closing */

int core_tentative_open(struct core *core, struct cairn_snapshot *out)
{
    if (!core->topology) {
        core_set_error(core, ERR_UNAVAILABLE, "the cluster has not answered yet");
        return ERR_UNAVAILABLE;
    }
    struct tentative *tentative = MEM_TRY_NEW(core->gate, struct tentative);
    if (!tentative) {
        return ERR_NO_MEMORY;
    }
    tentative->core = core;
    tentative->id = ++core->last_tentative;
    tentative->epoch = core->topology->epoch;
    tentative->arena.gate = core->gate;
    tentative->positions =
        try_alloc(tentative, core->topology->partition_count * sizeof *tentative->positions);
    one_round_begin(core, &tentative->one_round);
    list_append(&core->tentatives, &tentative->node);
    *out = (struct cairn_snapshot){ .id = tentative->id, .is_tentative = true };
    return 0;
}

void core_tentative_seek_exact(struct core *core, uint64_t snapshot)
{
    struct tentative *tentative = find(core, snapshot);
    CHECK(tentative && tentative->one_round.count == 0);
    tentative->one_round.wants_instant = true;
}

static void abandon(struct tentative *tentative)
{
    for (size_t i = 0; i < tentative->call_count; i++) {
        if (tentative->calls[i].is_pending) {
            core_abandon(tentative->core, tentative->calls[i].id);
        }
    }
    tentative->call_count = tentative->pending_count = 0;
}

static void tentative_free(struct tentative *tentative)
{
    abandon(tentative);
    list_remove(&tentative->node);
    arena_fini(&tentative->arena);
    mem_free(tentative);
}

void core_tentative_abandon(struct core *core, uint64_t snapshot)
{
    struct tentative *tentative = find(core, snapshot);
    if (tentative) {
        abandon(tentative);
    }
}

void core_tentative_close(struct core *core, uint64_t snapshot)
{
    struct tentative *tentative = find(core, snapshot);
    if (tentative) {
        tentative_free(tentative);
    }
}

void tentative_fini(struct core *core)
{
    LIST_FOR_SAFE(at, &core->tentatives)
    {
        tentative_free(container_of(at, struct tentative, node));
    }
    mem_free(core->ring_marks);
    core->ring_marks = NULL;
}

/* --- Recording */

static struct span copy(struct tentative *tentative, struct span bytes)
{
    void *memory = bytes.size > 0 ? try_alloc(tentative, bytes.size) : NULL;
    return memory ? span_of(memcpy(memory, bytes.data, bytes.size), bytes.size) : span_of(NULL, 0);
}

static void note_position(struct tentative *tentative, size_t partition, uint64_t position)
{
    uint64_t *lowest = &tentative->positions[partition];
    if (partition == 0 || position == 0) {
        tentative->is_void = true;
    } else if (*lowest == 0 || position < *lowest) {
        *lowest = position;
    }
}

void tentative_ask_page(const struct core *core, uint64_t snapshot, uint64_t node_id,
                        Cairn__V1__ScanRequest *request)
{
    const struct tentative *tentative = find_sound(core, snapshot);
    if (tentative) {
        one_round_ask(core, &tentative->one_round, node_id, request);
    }
}

void tentative_note_get(struct core *core, const struct operation *operation, uint64_t position)
{
    struct tentative *tentative = find_sound(core, operation->max_staleness_ms);
    struct tentative_key *read = tentative ? try_alloc(tentative, sizeof *read) : NULL;
    if (!read) {
        return;
    }
    *read = (struct tentative_key){ .next = tentative->keys,
                                    .partition = operation_partition(core, operation),
                                    .key = copy(tentative, operation->key) };
    tentative->keys = read;
    one_round_note_get(&tentative->one_round);
    note_position(tentative, read->partition, position);
    if (++tentative->key_count > LIMIT_VALIDATE_KEYS) {
        tentative->is_void = true;
    }
}

static bool ends_before(struct span to, struct span key)
{
    return to.size > 0 && span_compare(to, key) < 0;
}

static struct tentative_range copy_range(struct tentative *tentative, struct span from,
                                         struct span to, const struct key_numbers *numbers)
{
    return (struct tentative_range){
        .from = copy(tentative, from),
        .to = copy(tentative, to),
        .numbers = { copy(tentative, numbers->prefix), numbers->first, numbers->count },
    };
}

static void extend_range(struct tentative *tentative, struct tentative_range *range,
                         struct span from, struct span to)
{
    if (span_compare(from, range->from) < 0) {
        range->from = copy(tentative, from);
    }
    if (to.size == 0 || ends_before(range->to, to)) {
        range->to = copy(tentative, to);
    }
}

/* The pages of one scan overlap, so they make one range. */
static void note_range(struct tentative *tentative, struct span from, struct span to,
                       const struct key_numbers *numbers)
{
    for (size_t i = 0; i < tentative->range_count; i++) {
        struct tentative_range *range = &tentative->ranges[i];
        if (ends_before(range->to, from) || ends_before(to, range->from) ||
            !key_numbers_equal(&range->numbers, numbers)) {
            continue;
        }
        extend_range(tentative, range, from, to);
        return;
    }
    if (tentative->range_count == LIMIT_VALIDATE_RANGES) {
        tentative->is_void = true;
        return;
    }
    tentative->ranges[tentative->range_count++] = copy_range(tentative, from, to, numbers);
}

/* From now on the query counts as a read of its whole range. */
static void make_whole(struct tentative *tentative, struct tentative_query *query)
{
    query->is_whole = true;
    query->rows = NULL;
    note_range(tentative, query->range.from, query->range.to, &query->range.numbers);
}

/* Q5. A page for the first N that has stopped early may lack the rows that displaced others. */
static bool has_all_it_relied_on(const struct tentative_page *page)
{
    return !query_program_aggregates(page->program) &&
           (page->program->top == 0 || page->response->resume.len == 0);
}

/* Q1. Returns false if the rows are too many. */
static bool note_rows(struct tentative *tentative, struct tentative_query *query,
                      struct span entries)
{
    struct scan_page_entry entry;
    while (scan_page_next(&entries, &entry)) {
        struct tentative_key *row =
            tentative->row_count < LIMIT_VALIDATE_KEYS ? try_alloc(tentative, sizeof *row) : NULL;
        if (!row) {
            return false;
        }
        *row = (struct tentative_key){
            .next = query->rows,
            .partition = topology_locate(tentative->core->topology, entry.key),
            .key = copy(tentative, entry.key),
        };
        query->rows = row;
        tentative->row_count++;
    }
    return true;
}

/* Returns NULL if the query has no record, or counts as a read of its whole range. */
static struct tentative_query *find_query(struct tentative *tentative, size_t number)
{
    return number > 0 && !tentative->queries[number - 1].is_whole ? &tentative->queries[number - 1]
                                                                  : NULL;
}

/* Returns the query's number. */
static size_t note_rows_or_range(struct tentative *tentative, const struct tentative_page *page)
{
    size_t number = page->query_number;
    if (number == 0 && tentative->query_count < QUERIES_MAX) {
        tentative->queries[tentative->query_count] = (struct tentative_query){
            .range = copy_range(tentative, page->from, page->to, page->numbers),
            .packed = copy(tentative, page->packed),
        };
        number = ++tentative->query_count;
    }
    struct tentative_query *query = find_query(tentative, number);
    if (!query) {
        note_range(tentative, page->from, page->to, page->numbers);
        return number;
    }
    extend_range(tentative, &query->range, page->from, page->to);
    if (!has_all_it_relied_on(page) || !note_rows(tentative, query, page->entries)) {
        make_whole(tentative, query);
    }
    return number;
}

size_t tentative_note_page(struct core *core, uint64_t snapshot, const struct tentative_page *page)
{
    const Cairn__V1__ScanResponse *response = page->response;
    struct tentative *tentative = find_sound(core, snapshot);
    if (!tentative) {
        return 0;
    }
    one_round_note_page(core, &tentative->one_round, &tentative->arena, response);
    if (response->n_read_at != 2 * page->group_count) {
        tentative->is_void = true;
        return 0;
    }
    for (size_t i = 0; i < response->n_read_at; i += 2) {
        note_position(tentative, route_find_group(core, (uint32_t)response->read_at[i]),
                      response->read_at[i + 1] + 1);
    }
    if (page->program) {
        return note_rows_or_range(tentative, page);
    }
    note_range(tentative, page->from, page->to, page->numbers);
    return 0;
}

void tentative_note_bound(struct core *core, uint64_t snapshot, size_t query_number,
                          struct span bound)
{
    struct tentative *tentative = find_sound(core, snapshot);
    struct tentative_query *query = tentative ? find_query(tentative, query_number) : NULL;
    if (query && query->bound.size == 0) {
        query->bound = copy(tentative, bound); /* Q4 */
    }
}

/* --- Validating */

enum core_exactness core_tentative_judge(struct core *core, uint64_t snapshot)
{
    struct tentative *tentative = find_sound(core, snapshot);
    return tentative ? one_round_judge(core, &tentative->one_round) : CORE_INEXACT;
}

int tentative_read_answer(struct core *core, const struct frame *frame)
{
    const Cairn__V1__ValidateResponse *response =
        message_unpack(&cairn__v1__validate_response__descriptor, &core->allocator, frame->message);
    for (size_t i = 0; response && i < response->n_hints; i++) {
        route_learn(core, response->hints[i]);
    }
    return response ? 0 : ERR_PROTOCOL;
}

static void on_answer(void *arg, struct cairn_result *result)
{
    struct tentative_call *call = arg;
    struct tentative *tentative = call->tentative;
    CHECK(call->is_pending && tentative->pending_count > 0);
    call->is_pending = false;
    if (--tentative->pending_count == 0 || result->status != 0) {
        abandon(tentative);
        tentative->done(tentative->arg, result->status == 0 ? 0 : ERR_ABORTED);
    }
}

static ProtobufCBinaryData bytes_of(struct span span)
{
    return (ProtobufCBinaryData){ span.size, (uint8_t *)span.data };
}

Cairn__V1__KeyNumbers tentative_numbers_message(const struct key_numbers *numbers)
{
    Cairn__V1__KeyNumbers message = CAIRN__V1__KEY_NUMBERS__INIT;
    message.prefix = bytes_of(numbers->prefix);
    message.first = numbers->first;
    message.count = numbers->count;
    return message;
}

static int compare_groups(const void *left, const void *right)
{
    uint64_t first = *(const uint64_t *)left;
    uint64_t second = *(const uint64_t *)right;
    return (first > second) - (first < second);
}

static void add_keys(const struct core *core, const struct tentative_key *keys, size_t node,
                     Cairn__V1__ValidateRequest *request)
{
    for (const struct tentative_key *read = keys; read; read = read->next) {
        if (route_preferred(core, read->partition) == node) {
            request->keys[request->n_keys++] = bytes_of(read->key);
        }
    }
}

/* Fills in the partitions and the keys whose primary is believed to be on this node. */
static void fill_request(const struct tentative *tentative, size_t node,
                         Cairn__V1__ValidateRequest *request)
{
    const struct core *core = tentative->core;
    request->n_read_at = request->n_keys = 0;
    for (size_t i = 1; i < core->topology->partition_count; i++) {
        if (tentative->positions[i] != 0 && route_preferred(core, i) == node) {
            request->read_at[request->n_read_at++] = core->topology->partitions[i].group;
            request->read_at[request->n_read_at++] = tentative->positions[i] - 1;
        }
    }
    qsort(request->read_at, request->n_read_at / 2, 2 * sizeof(uint64_t), compare_groups);
    add_keys(core, tentative->keys, node, request);
    for (size_t i = 0; i < tentative->query_count; i++) {
        add_keys(core, tentative->queries[i].rows, node, request);
    }
}

/* Returns false if out of memory. */
static bool ask(struct tentative *tentative, Cairn__V1__ValidateRequest *request)
{
    static const uint8_t any_key[] = { 0 }; /* the group routes it */
    struct core *core = tentative->core;
    request->tickets = tickets_show_reads(core, request->keys, request->n_keys);
    uint8_t *packed = try_alloc(tentative, message_size(&request->base));
    if (!packed) {
        return false;
    }
    struct core_question question = {
        .verb = CORE_VALIDATE,
        .key = span_of(any_key, sizeof any_key),
        .value = span_of(packed, message_pack(&request->base, packed)),
        .group = (uint32_t)request->read_at[0],
        .timeout_ms = core->timeout_ms < VALIDATE_MS ? core->timeout_ms : VALIDATE_MS,
    };
    struct tentative_call *call = &tentative->calls[tentative->call_count++];
    call->tentative = tentative;
    call->is_pending = call_submit_question(core, &question, on_answer, call, &call->id) == 0;
    tentative->pending_count += call->is_pending;
    return call->is_pending;
}

/* The parts of a request that all nodes get. */
struct range_messages {
    ProtobufCBinaryData bounds[2 * LIMIT_VALIDATE_RANGES];
    Cairn__V1__KeyNumbers numbers[LIMIT_VALIDATE_RANGES], *number_list[LIMIT_VALIDATE_RANGES];
    Cairn__V1__QueryReach reaches[QUERIES_MAX], *reach_list[QUERIES_MAX];
};

static void add_range(const struct tentative_range *range, struct range_messages *room,
                      Cairn__V1__ValidateRequest *request)
{
    size_t at = request->n_bounds / 2;
    room->bounds[request->n_bounds++] = bytes_of(range->from);
    room->bounds[request->n_bounds++] = bytes_of(range->to);
    room->numbers[at] = tentative_numbers_message(&range->numbers);
    room->number_list[at] = &room->numbers[at];
    request->n_numbers = request->n_numbers > 0 || range->numbers.count > 0 ? at + 1 : 0;
}

/* The ranges of queries come first. */
static void add_ranges(const struct tentative *tentative, struct range_messages *room,
                       Cairn__V1__ValidateRequest *request)
{
    request->bounds = room->bounds;
    request->numbers = room->number_list;
    request->reaches = room->reach_list;
    for (size_t i = 0; i < tentative->query_count; i++) {
        const struct tentative_query *query = &tentative->queries[i];
        if (query->is_whole) {
            continue;
        }
        Cairn__V1__QueryReach *reach = &room->reaches[request->n_reaches];
        cairn__v1__query_reach__init(reach);
        reach->query = bytes_of(query->packed);
        reach->top_bound = bytes_of(query->bound);
        room->reach_list[request->n_reaches++] = reach;
        add_range(&query->range, room, request);
    }
    for (size_t i = 0; i < tentative->range_count; i++) {
        add_range(&tentative->ranges[i], room, request);
    }
}

/* Gives up the reaches of the queries if a request cannot hold them. */
static void fit_request(struct tentative *tentative)
{
    if (tentative->key_count + tentative->row_count <= LIMIT_VALIDATE_KEYS &&
        tentative->range_count + tentative->query_count <= LIMIT_VALIDATE_RANGES) {
        return;
    }
    for (size_t i = 0; i < tentative->query_count; i++) {
        make_whole(tentative, &tentative->queries[i]);
    }
}

static bool ask_all(struct tentative *tentative)
{
    const struct topology *topology = tentative->core->topology;
    struct range_messages room;
    Cairn__V1__ValidateRequest request = CAIRN__V1__VALIDATE_REQUEST__INIT;
    fit_request(tentative);
    request.read_at = try_alloc(tentative, 2 * topology->partition_count * sizeof(uint64_t));
    request.keys =
        try_alloc(tentative, (tentative->key_count + tentative->row_count) * sizeof *request.keys);
    tentative->calls = try_alloc(tentative, topology->node_count * sizeof *tentative->calls);
    if (tentative->is_void) {
        return false;
    }
    add_ranges(tentative, &room, &request);
    for (size_t node = 0; node < topology->node_count; node++) {
        fill_request(tentative, node, &request);
        if (request.n_read_at > 0 && !ask(tentative, &request)) {
            return false;
        }
    }
    return true;
}

int core_tentative_validate(struct core *core, uint64_t snapshot,
                            void (*done)(void *arg, int status), void *arg, uint64_t now_us)
{
    struct tentative *tentative = find_sound(core, snapshot);
    if (!tentative) {
        return ERR_ABORTED;
    }
    CHECK(tentative->pending_count == 0);
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    tentative->done = done;
    tentative->arg = arg;
    if (!ask_all(tentative)) {
        abandon(tentative);
        return ERR_ABORTED;
    }
    return tentative->pending_count > 0 ? 0 : CORE_VALIDATED;
}
