/* Requests on keys when nothing is open any more: what may be read is read, who read alone is judged, then all is answered at once
 * (verb_kv.c). */
#include "base/slice.h"
#include "request/history/past_read.h"
#include "request/files/tickets.h"
#include "request/sampler.h"
#include "request/verb_kv_private.h"
#include "store/history/store_history.h"
#include "store/large/store_freeing.h"

/* --- Reading */

/* The record here is damaged, and others have it: the replica is given up in this turn (store.h,
 * on_damaged). */
static bool is_elsewhere(const struct operation *operation, const struct replica *replica)
{
    return (operation->status == ERR_CORRUPT || operation->status == ERR_FORMAT) &&
           replica_topology(replica)->replica_count > 1;
}

/* What leave was given for is in the store, still: an image that repairs it may be older. */
static bool is_fresh(const struct operation *operation, struct replica *replica)
{
    return operation->is_alone ||
           operation->read.index <= store_replica_applied(replica_store(replica));
}

/* A recovered partition drops its damaged chunks before it raises its versions. Reading one earlier
 * would mark the only member as damaged (V10 in node/repair/salvage.c). */
static bool awaits_drops(const struct operation *operation, struct replica *replica)
{
    const struct topology *topology = operation->request->host->groups->topology;
    return operation->space == CAIRN__V1__SPACE__CHUNKS &&
           store_replica_partition(replica_store(replica))->version_base +
                   replica_applied(replica) <
               topology->versions_above;
}

static int read_notes(struct operation *operation, struct store_replica *store, struct err *err)
{
    size_t size;
    int rc = store_list_freeing(store, NULL, &size, err);
    if (rc != 0 || size > LIMIT_VALUE_BYTES) {
        return rc ? rc : err_set(err, ERR_BUSY, "too many chunks are waiting to be freed");
    }
    uint8_t *ranges = request_try_alloc(operation->request, size + 1);
    operation->record = (struct record){ .value = span_of(ranges, size) };
    return ranges ? store_list_freeing(store, ranges, &size, err)
                  : err_set(err, ERR_NO_MEMORY, "no memory to list the chunks to free");
}

static int read_store(struct operation *operation, struct replica *replica, struct err *err)
{
    struct store_replica *store = replica_store(replica);
    if (kv_is_notes_read(operation)) {
        return read_notes(operation, store, err);
    }
    if (kv_is_slice_read(operation)) {
        return store_chunk_get_slice(store, operation->key, operation->slice_offset,
                                     operation->slice_size, &operation->record, err);
    }
    if (operation->space == CAIRN__V1__SPACE__CHUNKS) {
        return store_chunk_get(store, operation->key, &operation->record, err);
    }
    if (kv_is_follow(operation)) {
        return kv_follow_read(operation, store, err);
    }
    if (kv_is_past_read(operation)) {
        bool wants_value = operation->kind == CAIRN__V1__OPERATION__KIND__GET;
        return store_history_get(store, operation->key, operation->max_staleness_ms, wants_value,
                                 &operation->record, err);
    }
    if (kv_is_stale_read(operation) &&
        store_is_due(store, operation->key, operation->request->started_us)) {
        return err_set(err, ERR_NOT_FOUND, "no such key");
    }
    if (!kv_is_snapshot_read(operation) && !operation->is_control &&
        operation->kind == CAIRN__V1__OPERATION__KIND__GET_META) {
        return store_get_head(store, operation->key, &operation->record, err);
    }
    if (!kv_is_snapshot_read(operation)) {
        return store_get(store, operation->key, &operation->record, err);
    }
    struct store_snapshot *moment = snapshot_local(operation->request, operation->max_staleness_ms);
    return moment ? store_snapshot_get(moment, store, operation->key, &operation->record, err)
                  : ERR_SNAPSHOT_LOST;
}

/* Reads what may be read now. A value of more than `room` bytes may give ERR_VALUE_TOO_LARGE. */
static void read_record(struct operation *operation, size_t room)
{
    const struct request_host *host = operation->request->host;
    struct replica *replica = kv_is_snapshot_read(operation)
                                  ? groups_find_snapshot_replica(host->groups, operation->group)
                                  : groups_find(host->groups, operation->group);
    struct err err;
    if (!replica) { /* the group is gone since leave was given */
        operation->status =
            kv_is_snapshot_read(operation) ? ERR_SNAPSHOT_LOST : ERR_WRONG_PARTITION;
        operation->state = OPERATION_DONE;
        operation->is_alone = false;
        return;
    }
    if (!is_fresh(operation, replica) || awaits_drops(operation, replica)) {
        operation->is_alone = false;
        operation->request->unfinished++;
        kv_ask_again(operation);
        return;
    }
    store_limit_reads(host->store, room);
    operation->status = read_store(operation, replica, &err);
    store_limit_reads(host->store, SIZE_MAX);
    if (operation->status == ERR_IO && operation->space == CAIRN__V1__SPACE__CHUNKS &&
        !replica_is_primary(replica)) {
        /* The chunk files went with the data directory. Such a node hands its primaries over. */
        operation->is_alone = false;
        operation->is_led_only = true;
        operation->request->unfinished++;
        kv_ask_again(operation);
        return;
    }
    operation->has_record = operation->status == 0;
    operation->was_read_here = true;
    operation->state = OPERATION_DONE;
    if (operation->status == ERR_COLD) {
        return; /* see read_cached */
    }
    if (operation->is_tentative) {
        operation->staleness_ms = store_replica_applied(replica_store(replica)) + 1;
    }
    if (operation->status != 0 && operation->status != ERR_NOT_FOUND &&
        operation->status != ERR_VALUE_TOO_LARGE && operation->status != ERR_SNAPSHOT_LOST &&
        !past_is_refusal(operation->status)) {
        LOG_ERROR(host->logger, "part=%u read failed: %s (%s)", operation->group, err.text,
                  err_info(operation->status)->name);
    }
    if (is_elsewhere(operation, replica) && kv_is_snapshot_read(operation)) {
        operation->status = ERR_SNAPSHOT_LOST;     /* nobody else has that moment */
    } else if (is_elsewhere(operation, replica)) { /* another one is asked */
        operation->is_alone = operation->was_read_here = false;
        operation->request->unfinished++;
        kv_ask_again(operation);
    }
}

/* What the store has lent does not outlive the turn. */
static void forget_reads(struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        if (operation->was_read_here) {
            operation->has_record = operation->was_read_here = false;
            operation->state = OPERATION_READABLE;
        }
    }
}

/* Reads values of up to `room` bytes together, and returns their size. A value that does not fit
 * fails with `refusal`. If that is 0, it ends the reading instead, and the result is SIZE_MAX. */
static size_t read_records(struct request *request, size_t room, int refusal)
{
    size_t bytes = 0;
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        bool counts = operation->kind == CAIRN__V1__OPERATION__KIND__GET && !operation->is_control;
        if (operation->state == OPERATION_READABLE) {
            read_record(operation, counts ? room - bytes : SIZE_MAX);
        }
        size_t size = operation->has_record ? operation->record.value.size : 0;
        if (operation->is_control && size > request_room(request)) {
            operation->has_record = false; /* settings never wait, but the asker does not read */
            operation->status = ERR_BUSY;
        }
        if (!counts) {
            continue;
        }
        if (size <= room - bytes &&
            !(operation->was_read_here && operation->status == ERR_VALUE_TOO_LARGE)) {
            bytes += size;
        } else if (refusal == 0) {
            return SIZE_MAX;
        } else {
            operation->has_record = false;
            operation->status = refusal;
        }
    }
    return bytes;
}

/* Returns false if the request waits for its turn to send a large answer (share/outflow.h). Values
 * that do not fit in one frame get ERR_LIMIT, and the asker then reads them one by one. */
static bool read_in_turn(struct request *request, struct bulk_work *work)
{
    size_t bytes = read_records(request, OUTFLOW_SMALL_BYTES, 0);
    if (bytes <= OUTFLOW_TINY_BYTES || outflow_is_small(request, bytes)) {
        return true;
    }
    bool is_admitted = outflow_admits(request);
    if (is_admitted && bytes != SIZE_MAX) {
        return true;
    }
    forget_reads(request);
    if (is_admitted) {
        if (!bulk_begin(request, work)) {
            return false;
        }
        bulk_note_values(request, read_records(request, LIMIT_VALUE_BYTES, ERR_LIMIT));
    } else if (outflow_wait(request)) {
        return false;
    } else {
        read_records(request, OUTFLOW_TINY_BYTES, ERR_BUSY);
    }
    return true;
}

static void give_up_cold(struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        if (operation->status == ERR_COLD) {
            operation->status = ERR_UNAVAILABLE;
            operation->text = request_cold_text;
        }
    }
}

/* As read_in_turn, but the request may also wait for the disk. All its keys are then read again, so
 * that they are still read and judged at one instant. */
static bool read_cached(struct request *request, struct bulk_work *work)
{
    struct env *env = request->host->env;
    if (store_is_awaited(&request->fetching) && env_now_us(env) < request->deadline_us) {
        return false;
    }
    request_fetch_begin(request);
    bool is_read = read_in_turn(request, work);
    if (!request_fetch_end(request) || !is_read) {
        return is_read;
    }
    if (env_now_us(env) < request->deadline_us) {
        forget_reads(request);
        return false;
    }
    give_up_cold(request);
    return true;
}

/* After the read: who read alone must have had the right to. False: some had not and are asked
 * anew; all others are read once more with them. */
static bool judge_alone(struct request *request)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        struct replica *replica = groups_find(request->host->groups, operation->group);
        if (operation->is_alone && !kv_may_read_alone(operation, replica)) {
            kv_bar_weak_way(operation);
            operation->has_record = operation->was_read_here = false;
            operation->state = OPERATION_NEW;
            request->unfinished++;
        }
    }
    if (request->unfinished == 0) {
        return true;
    }
    forget_reads(request);
    request_park(request);
    return false;
}

/* --- Answering */

Cairn__V1__Meta *request_make_meta(struct request *request, struct span key,
                                   const struct record *record, uint64_t past_time,
                                   struct request_meta *room)
{
    Cairn__V1__Meta *meta = &room->meta;
    cairn__v1__meta__init(meta);
    meta->version = record->version;
    meta->time = record->time;
    meta->size = record_size(record);
    if (record->attributes.mask != 0) {
        attributes_message_pack(&record->attributes, &room->attributes);
        meta->attributes = &room->attributes;
        meta->ticket = tickets_issue(request, key, record, past_time, room->ticket);
    }
    return meta;
}

/* The log's time may be far ahead of the clock here, when another node's leapt. Whoever asked must
 * hear it, or its writes would go on to be refused as late. */
static void note_time(struct request *request, const struct operation *operation)
{
    if (operation->result.time > request->newest_time) {
        request->newest_time = operation->result.time;
    }
}

static void count_operation(struct counters *counters, const struct operation *operation)
{
    if (kv_is_read(operation)) {
        counters->gets++;
    } else if (operation->kind == CAIRN__V1__OPERATION__KIND__DELETE) {
        counters->deletes++;
    } else {
        counters->puts++;
    }
}

/* What is known beyond the status, if that is of the kind that it explains. */
static const char *text_of(const struct operation *operation)
{
    bool fits = operation->status == ERR_UNAVAILABLE || operation->status == ERR_UNKNOWN_OUTCOME ||
                (operation->status == ERR_NOT_PRIMARY && operation->request->is_given_up) ||
                operation->status == ERR_VALUE_TOO_LARGE || operation->status == ERR_UNSUPPORTED ||
                operation->status == ERR_USAGE || operation->status == ERR_IO ||
                operation->status == ERR_DENIED || operation->status == ERR_QUOTA ||
                operation->status == ERR_BAD_REQUEST;
    return fits ? operation->text : NULL;
}

/* A get that found a record without attributes, as most are. */
static void answer_get(struct request *request)
{
    struct operation *operation = &request->operations[0];
    uint64_t leader = groups_leader(request->host->groups, operation->group);
    struct get_answer answer = { .version = operation->record.version,
                                 .time = operation->record.time,
                                 .size = operation->record.value.size,
                                 .has_hint = leader != request->host->node_id,
                                 .group = operation->group,
                                 .node_id = leader,
                                 .staleness_ms = operation->staleness_ms };
    bool has_value = operation->kind == CAIRN__V1__OPERATION__KIND__GET;
    request_answer_get(request, &answer, operation->record.value, has_value);
}

static void answer_single(struct request *request)
{
    struct operation *operation = &request->operations[0];
    if (request->verb == VERB_GENERATION) {
        generation_answer(request, operation->status);
        return;
    }
    if (request->verb == VERB_INDEXES) {
        indexes_finish(request, operation);
    }
    int status = operation->status;
    if (request->verb == VERB_USERS && operation->has_record) {
        operation->record.value = users_without_secret(operation->record.value);
    }
    if (status == 0 && kv_is_read(operation) && operation->record.attributes.mask == 0) {
        answer_get(request);
        return;
    }
    Cairn__V1__Hint hint;
    request_make_hint(request, operation->group, &hint);
    bool is_condition = status == ERR_EXISTS || status == ERR_CONDITION_FAILED;
    if (is_condition && request->verb == VERB_USAGE) { /* see usage/quota_admin.c */
        request_fail(request, ERR_BUSY, NULL);
        return;
    }
    if (status != 0 && !is_condition) {
        Cairn__V1__ErrorInfo info = CAIRN__V1__ERROR_INFO__INIT;
        info.hint = &hint;
        info.staleness_ms = operation->staleness_ms;
        if (text_of(operation)) {
            info.text = (char *)text_of(operation);
        }
        request_answer(request, status, 0, &info.base, NULL, 0);
        return;
    }
    if (kv_is_read(operation)) {
        Cairn__V1__GetResponse response = CAIRN__V1__GET_RESPONSE__INIT;
        struct request_meta meta;
        response.meta = request_make_meta(request, operation->key, &operation->record,
                                          kv_past_time(operation), &meta);
        response.hint = &hint;
        response.staleness_ms = operation->staleness_ms;
        struct conn_piece piece = { operation->record.value, NULL };
        bool has_value = operation->kind == CAIRN__V1__OPERATION__KIND__GET;
        request_answer(request, 0, 0, &response.base, &piece, has_value ? 1 : 0);
        return;
    }
    if (request->verb == VERB_DELETE) {
        Cairn__V1__DeleteResponse response = CAIRN__V1__DELETE_RESPONSE__INIT;
        response.version = operation->result.version;
        response.existed = operation->result.existed;
        response.time = status == ERR_CONDITION_FAILED ? operation->result.time : 0;
        response.hint = &hint;
        request_answer(request, status, 0, &response.base, NULL, 0);
        return;
    }
    Cairn__V1__PutResponse response = CAIRN__V1__PUT_RESPONSE__INIT;
    response.version = operation->result.version;
    response.time = operation->result.time;
    uint8_t ticket[TICKET_BYTES];
    if (status == 0) {
        response.ticket = tickets_issue_created(request, ticket);
    }
    response.hint = &hint;
    request_answer(request, status, 0, &response.base, NULL, 0);
}

/* What an operation of a multi is answered with. */
struct multi_result {
    OperationResult result;
    struct request_meta meta;
    Cairn__V1__Hint hint;
};

static OperationResult *make_result(const struct operation *operation, struct multi_result *room,
                                    struct conn_piece *piece)
{
    OperationResult *out = &room->result;
    cairn__v1__operation_result__init(out);
    out->status = operation->status;
    out->version = operation->result.version;
    out->time = operation->result.time;
    out->existed = operation->result.existed;
    out->staleness_ms = operation->staleness_ms;
    if (text_of(operation)) {
        out->text = (char *)text_of(operation);
    }
    *piece = (struct conn_piece){ { NULL, 0 }, NULL };
    if (operation->has_record) {
        out->meta = request_make_meta(operation->request, operation->key, &operation->record,
                                      kv_past_time(operation), &room->meta);
        out->version = operation->record.version;
        out->time = operation->record.time;
        if (operation->kind == CAIRN__V1__OPERATION__KIND__GET) {
            out->value_size = (uint32_t)operation->record.value.size;
            piece->bytes = operation->record.value;
        }
    }
    return out;
}

/* Hints for groups that are led elsewhere, so that the asker learns; a group may be named twice. */
static void make_hints(struct request *request, struct multi_result *rooms,
                       Cairn__V1__MultiResponse *response)
{
    for (size_t i = 0; i < request->operation_count; i++) {
        uint32_t group = request->operations[i].group;
        uint64_t leader = group ? groups_leader(request->host->groups, group) : 0;
        if (leader != 0 && leader != request->host->node_id) {
            request_make_hint(request, group, &rooms[i].hint);
            response->hints[response->n_hints++] = &rooms[i].hint;
        }
    }
}

static void answer_multi(struct request *request)
{
    Cairn__V1__MultiResponse response = CAIRN__V1__MULTI_RESPONSE__INIT;
    struct multi_result *rooms;
    struct conn_piece *pieces;
    size_t count = request->operation_count;
    if (!request_reserve(request,
                         count * (sizeof *response.results + sizeof *response.hints +
                                  sizeof *rooms + sizeof *pieces),
                         4)) {
        request_starve(request);
        return;
    }
    response.results = request_take(request, count * sizeof *response.results);
    response.hints = request_take(request, count * sizeof *response.hints);
    rooms = request_take(request, count * sizeof *rooms);
    pieces = request_take(request, count * sizeof *pieces);
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        response.results[response.n_results++] = make_result(operation, &rooms[i], &pieces[i]);
    }
    make_hints(request, rooms, &response);
    request_answer(request, 0, 0, &response.base, pieces, count);
}

/* Locks last for as long as their transaction needs; the primary sees their end first. False: one is waited for. */
static bool pass_locks(struct request *request)
{
    bool is_free = true;
    for (size_t i = 0; i < request->operation_count; i++) {
        struct operation *operation = &request->operations[i];
        if (operation->state != OPERATION_READABLE || !kv_waits_for_lock(operation)) {
            continue;
        }
        struct replica *replica = groups_find(request->host->groups, operation->group);
        if (kv_is_past_read(operation) && replica_is_primary(replica) &&
            past_advance(request, replica, operation->max_staleness_ms) != 0) {
            operation->status = ERR_USAGE;
            operation->text = past_future_text;
            operation->state = OPERATION_DONE;
            continue;
        }
        is_free = false;
        if (!kv_is_snapshot_read(operation) &&
            (operation->is_alone || !replica_is_primary(replica))) {
            if (operation->is_alone) {
                kv_bar_weak_way(operation);
            }
            operation->text = NULL;
            operation->is_led_only = true;
            operation->state = OPERATION_NEW;
            request->unfinished++;
        }
    }
    if (!is_free) {
        request_park(request);
    }
    return is_free;
}

/* Who may write a key but not read it hears whether there is one, by his conditions, but not which version others have made. */
static void hide_version(struct request *request, struct operation *operation)
{
    bool is_of_others =
        operation->status != 0 || operation->kind == CAIRN__V1__OPERATION__KIND__DELETE;
    const char *text;
    if (request_is_judged(request) && is_of_others && !kv_is_read(operation) &&
        (request_judge_asker(request, &text) != 0 || !tickets_may_read(request, operation->key))) {
        operation->result.version = 0;
    }
}

/* If the store has read the whole chunk, replaces it by the slice that was asked for. Reading and
 * verifying the chunk is most of the work, so all of it counts toward the limits on reads. So it
 * does if another node has read the slice, because its answer does not say how. */
static void cut_slice(struct request *request, struct operation *operation)
{
    struct span chunk = operation->record.value;
    size_t size = (size_t)operation->slice_size + SLICE_PROOF_BYTES;
    if (!operation->was_read_here) { /* the other node has cut it, if it can */
        if (chunk.size == size && size < CHUNK_BYTES) {
            outflow_count_skipped(request, CHUNK_BYTES - size);
        }
        return;
    }
    uint8_t *slice = slice_is_useful(chunk.size, operation->slice_offset, operation->slice_size)
                         ? arena_try_alloc(&request->arena, size)
                         : NULL;
    if (slice) {
        slice_pack(chunk, operation->slice_offset, operation->slice_size, slice);
        operation->record.value = span_of(slice, size);
        outflow_count_skipped(request, chunk.size - size);
    }
}

static void settle(struct request *request, struct bulk_work *work)
{
    if (request->unfinished > 0 || !pass_locks(request)) {
        return;
    }
    if (!read_cached(request, work) || !judge_alone(request)) {
        return;
    }
    for (size_t i = 0; i < request->operation_count; i++) {
        count_operation(request->host->counters, &request->operations[i]);
        note_time(request, &request->operations[i]);
        hide_version(request, &request->operations[i]);
        if (kv_is_follow(&request->operations[i]) && request->operations[i].has_record) {
            kv_follow_hide(request, &request->operations[i]);
        }
        if (kv_is_slice_read(&request->operations[i]) && request->operations[i].has_record) {
            cut_slice(request, &request->operations[i]);
        }
        sampler_note_read(request_owner(request)->sampler, &request->operations[i]);
    }
    request_set_kind(request, MEM_ANSWER);
    if (kv_is_multi(request)) {
        answer_multi(request);
    } else {
        answer_single(request);
    }
}

void kv_settle(struct request *request)
{
    struct bulk_work work = { 0 };
    settle(request, &work);
    if (work.gives_way) {
        bulk_end(&work);
    }
}
