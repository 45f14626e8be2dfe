/* The service Snapshots: opens and releases read snapshots, and reads or lists keys from one. See
 * api.h.
 *
 * A read and a listing go through the same steps:
 *
 *   find a snapshot or a past time → get the metadata (gets or a scan) → get the values → answer
 *
 * The metadata comes first because it gives the sizes. A value can have a GiB, so the gateway must
 * know what fits in a response before it fetches anything. A snapshot that a call takes for itself
 * is released when the call ends. */
#include <stdio.h>

#include "base/check.h"
#include "door/api/api.h"
#include "door/door_private.h"
#include "door/http/http_text.h"

enum { PAGE_VALUE_BYTES = 1 << 20 }; /* gRPC clients accept 4 MiB by default */

struct reading {
    struct api_call *call;
    void (*begin)(struct reading *reading); /* runs once there is a snapshot */
    struct cairn_snapshot *snapshot;
    uint64_t own_id;    /* the snapshot to release at the end, or 0 */
    uint64_t past_time; /* the commit time of `at`, or 0 */
    /* For a read: */
    struct cairn_request *gets;
    /* For a listing: */
    Cairn__V1__ListResponse page;
    size_t limit;
    uint64_t value_bytes;
};

/* --- Opening and releasing */

/* Ends a call that got no snapshot. */
static void fail_snapshot(struct api_call *call, int status)
{
    if (status == ERR_BUSY) {
        api_refuse(call, status,
                   "no snapshot could be taken in time: a partition has no majority, the nodes are "
                   "overloaded, or 256 snapshots are open; release each snapshot after use");
    } else {
        api_fail(call, status == ERR_UNKNOWN_VERB ? ERR_UNSUPPORTED : status);
    }
}

static void open_done(void *arg, struct cairn_result *result)
{
    struct api_call *call = arg;
    Cairn__V1__Snapshot response = CAIRN__V1__SNAPSHOT__INIT;
    uint64_t id = result->meta.version;

    if (result->status) {
        fail_snapshot(call, result->status);
        return;
    }
    if (api_is_gone(call)) {
        cairn_snapshot_release(call->cairn, id);
    }
    if (!api_stops(call, 0)) {
        response.snapshot = api_token_seal(call, span_of("", 0), &id, sizeof id);
        api_answer(call, &response.base);
    }
}

static void open_run(struct api_call *call)
{
    api_submitted(call, cairn_snapshot_begin(call->cairn, call->timeout_ms, open_done, call));
}

static void release_run(struct api_call *call)
{
    const Cairn__V1__Snapshot *request = call->request;
    Cairn__V1__Released response = CAIRN__V1__RELEASED__INIT;
    uint64_t id;

    if (api_token_open(call, span_of("", 0), request->snapshot, &id, sizeof id)) {
        cairn_snapshot_release(call->cairn, id);
        api_answer(call, &response.base);
    }
}

/* --- The snapshot of a read or a listing */

static void reading_fini(struct api_call *call)
{
    struct reading *reading = call->state;

    cairn_snapshot_detach(reading->snapshot);
    cairn_snapshot_release(call->cairn, reading->own_id);
}

static struct reading *reading_new(struct api_call *call, void (*begin)(struct reading *reading))
{
    struct reading *reading = api_alloc(call, 1, sizeof *reading);

    reading->call = call;
    reading->begin = begin;
    call->state = reading;
    call->on_end = reading_fini;
    return reading;
}

static void use_snapshot(struct reading *reading, uint64_t id)
{
    if (!api_stops(reading->call,
                   cairn_snapshot_attach(reading->call->cairn, id, &reading->snapshot))) {
        reading->begin(reading);
    }
}

static void own_snapshot_taken(void *arg, struct cairn_result *result)
{
    struct reading *reading = arg;

    if (result->status) {
        fail_snapshot(reading->call, result->status);
        return;
    }
    reading->own_id = result->meta.version;
    reading->call->has_own_snapshot = true;
    use_snapshot(reading, reading->own_id);
}

/* Continues with the snapshot that the token names, or with a new one if the token is NULL. */
static void find_snapshot(struct reading *reading, const char *token)
{
    struct api_call *call = reading->call;
    uint64_t id;

    if (!token) {
        api_submitted(
            call, cairn_snapshot_begin(call->cairn, call->timeout_ms, own_snapshot_taken, reading));
    } else if (api_token_open(call, span_of("", 0), token, &id, sizeof id)) {
        use_snapshot(reading, id);
    }
}

static void use_past(struct api_call *call)
{
    struct reading *reading = call->state;

    if (!api_stops(call, cairn_snapshot_at(call->cairn, reading->past_time, &reading->snapshot))) {
        reading->begin(reading);
    }
}

/* Continues with the state at a point in the past. */
static void find_past(struct reading *reading, const char *point)
{
    if (point[0]) {
        api_resolve(reading->call, point, &reading->past_time, use_past);
    } else {
        api_refuse(reading->call, ERR_USAGE, "at is empty; omit it to read the present");
    }
}

static char *past_text(const struct reading *reading)
{
    return api_commit_text(reading->call, (struct cairn_commit){ .time = reading->past_time });
}

static void submit_gets(struct reading *reading, enum cairn_verb verb, size_t count,
                        cairn_done_many done)
{
    struct api_call *call = reading->call;

    for (size_t i = 0; i < count; i++) {
        reading->gets[i].verb = verb;
        reading->gets[i].consistency = reading->snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE;
        reading->gets[i].snapshot = reading->snapshot;
    }
    api_submitted(call, cairn_submit_many(call->cairn, reading->gets, count, done, reading, NULL));
}

/* --- Read */

static void read_done(void *arg, struct cairn_result *results, size_t count)
{
    struct reading *reading = arg;
    struct api_call *call = reading->call;
    const Cairn__V1__ReadRequest *request = call->request;
    Cairn__V1__ReadResponse response = CAIRN__V1__READ_RESPONSE__INIT;

    if (api_stops(call, 0) || !api_check_reads(call, results, count, !request->meta_only)) {
        return;
    }
    if (!request->meta_only && reading->gets[0].verb == CAIRN_GET_META) {
        if (api_reserve_values(call, api_value_bytes(results, count))) {
            submit_gets(reading, CAIRN_GET, count, read_done);
        }
        return;
    }
    if (reading->past_time) {
        response.optional_at_case = CAIRN__V1__READ_RESPONSE__OPTIONAL_AT_AT;
        response.at = past_text(reading);
    }
    response.n_records = count;
    response.records = api_records_of(call, request->keys, results, count);
    api_answer(call, &response.base);
}

static void read_begin(struct reading *reading)
{
    const Cairn__V1__ReadRequest *request = reading->call->request;

    reading->gets = api_reads_of(reading->call, request->keys, request->n_keys);
    submit_gets(reading, CAIRN_GET_META, request->n_keys, read_done);
}

static void read_run(struct api_call *call)
{
    const Cairn__V1__ReadRequest *request = call->request;
    const char *token = request->optional_snapshot_case ? request->snapshot : NULL;

    if (!api_check_keys(call, "keys", request->keys, request->n_keys)) {
        return;
    }
    if (request->n_keys == 0) {
        api_refuse(call, ERR_USAGE, "keys must name at least one key");
    } else if (request->n_keys > API_RECORDS_MAX) {
        api_refuse(call, ERR_LIMIT, "the request has %zu keys; the limit is %d", request->n_keys,
                   API_RECORDS_MAX);
    } else if (request->optional_snapshot_case == CAIRN__V1__READ_REQUEST__OPTIONAL_SNAPSHOT_AT) {
        find_past(reading_new(call, read_begin), request->at);
    } else if (request->n_keys == 1 && !token) {
        read_begin(reading_new(call, NULL)); /* a linearizable read of one key is a snapshot */
    } else {
        find_snapshot(reading_new(call, read_begin), token);
    }
}

/* --- List */

static bool has_room_for_value(const Cairn__V1__Record *record)
{
    return record->size <= API_VALUE_BYTES_MAX;
}

static void list_values_done(void *arg, struct cairn_result *results, size_t count)
{
    struct reading *reading = arg;
    struct api_call *call = reading->call;
    Cairn__V1__Record **records = reading->page.records;
    size_t taken = 0;

    if (api_stops(call, 0) || !api_check_reads(call, results, count, true)) {
        return;
    }
    for (size_t i = 0; i < reading->page.n_records; i++) {
        if (has_room_for_value(records[i])) {
            records[i] = api_record_of(call, records[i]->key, &results[taken++]);
        }
    }
    CHECK(taken == count);
    api_answer(call, &reading->page.base);
}

static void refuse_large(struct api_call *call, const Cairn__V1__Record *record)
{
    struct buf key = { 0 };
    char shown[160];

    http_text_encode(api_span(record->key), &key);
    snprintf(shown, sizeof shown, "%.*s", (int)key.size, (const char *)key.data);
    buf_fini(&key);
    api_refuse(call, ERR_LIMIT,
               "the value of %s has %llu bytes; the limit is %d bytes for one request. List with "
               "meta_only; GET /v1/kv/KEY reads a value of any size",
               shown, (unsigned long long)record->size, API_VALUE_BYTES_MAX);
}

static void list_values(struct reading *reading)
{
    struct api_call *call = reading->call;
    const Cairn__V1__ListRequest *request = call->request;
    ProtobufCBinaryData *keys = api_alloc(call, reading->page.n_records, sizeof *keys);
    size_t count = 0;
    uint64_t bytes = 0;

    for (size_t i = 0; i < reading->page.n_records && !request->meta_only; i++) {
        const Cairn__V1__Record *record = reading->page.records[i];
        if (has_room_for_value(record)) {
            keys[count++] = record->key;
            bytes += record->size;
        } else if (call->front->needs_all_values) {
            refuse_large(call, record);
            return;
        }
    }
    if (count == 0) {
        api_answer(call, &reading->page.base);
    } else if (api_reserve_values(call, bytes)) {
        reading->gets = api_reads_of(call, keys, count);
        submit_gets(reading, CAIRN_GET, count, list_values_done);
    }
}

/* Adds the entry to the page. Returns false if it belongs to the next page. */
static bool list_take(struct api_call *call, const union api_item *item)
{
    const struct cairn_entry *entry = &item->entry;
    struct reading *reading = call->state;
    const Cairn__V1__ListRequest *request = call->request;
    Cairn__V1__ListResponse *page = &reading->page;

    if (span_equal(span_of(entry->key, entry->key_size), api_span(request->start_after))) {
        return true;
    }
    reading->value_bytes += request->meta_only ? 0 : entry->meta.size;
    if (page->n_records == reading->limit ||
        (page->n_records > 0 && reading->value_bytes > PAGE_VALUE_BYTES)) {
        return false;
    }
    ProtobufCBinaryData key = { entry->key_size, api_alloc(call, entry->key_size, 1) };
    memcpy(key.data, entry->key, key.len);
    page->records[page->n_records++] =
        api_record_of(call, key, &(struct cairn_result){ .meta = entry->meta });
    return true;
}

static void list_end(struct api_call *call, int status)
{
    struct reading *reading = call->state;

    if (status < 0) {
        api_fail_scan(call, status);
        return;
    }
    reading->page.more = status == 1;
    api_cursor_close(call);
    list_values(reading);
}

static const struct api_reader list_reader = { .kind = API_SCAN,
                                               .take = list_take,
                                               .end = list_end };

static void list_begin(struct reading *reading)
{
    struct api_call *call = reading->call;
    const Cairn__V1__ListRequest *request = call->request;
    /* A forward scan includes start_after itself, and one more key shows that a page follows. */
    size_t wanted = reading->limit + 2;
    struct cairn_scan_options options = {
        .prefix = request->prefix.data,
        .prefix_size = request->prefix.len,
        .reverse = request->reverse,
        .limit = wanted,
        .page_entries = (uint32_t)wanted,
        .meta_only = true,
        .consistency = CAIRN_SNAPSHOT,
        .snapshot = reading->snapshot,
        .timeout_ms = call->timeout_ms,
    };

    if (request->reverse) {
        options.to = request->start_after.data;
        options.to_size = request->start_after.len;
    } else {
        options.from = request->start_after.data;
        options.from_size = request->start_after.len;
    }
    cairn__v1__list_response__init(&reading->page);
    if (reading->past_time) {
        reading->page.optional_at_case = CAIRN__V1__LIST_RESPONSE__OPTIONAL_AT_AT;
        reading->page.at = past_text(reading);
    }
    reading->page.records = api_alloc(call, reading->limit, sizeof(Cairn__V1__Record *));
    api_cursor_start(call, &list_reader,
                     api_open_scan(call, &options, span_of_string(request->where)));
}

static void list_run(struct api_call *call)
{
    const Cairn__V1__ListRequest *request = call->request;

    if (request->limit > API_RECORDS_MAX) {
        api_refuse(call, ERR_LIMIT, "limit is %u; a page has at most %d records", request->limit,
                   API_RECORDS_MAX);
        return;
    }
    if (!api_check_filter(call, span_of_string(request->where))) {
        return;
    }
    struct reading *reading = reading_new(call, list_begin);
    reading->limit = request->limit ? request->limit : API_RECORDS_MAX;
    if (request->optional_snapshot_case == CAIRN__V1__LIST_REQUEST__OPTIONAL_SNAPSHOT_AT) {
        find_past(reading, request->at);
    } else {
        find_snapshot(reading, request->optional_snapshot_case ? request->snapshot : NULL);
    }
}

const struct api_operation api_open = { &cairn__v1__open_snapshot_request__descriptor, open_run,
                                        NULL };
const struct api_operation api_release = { &cairn__v1__snapshot__descriptor, release_run, NULL };
const struct api_operation api_read = { &cairn__v1__read_request__descriptor, read_run,
                                        "the user must be allowed to read all the keys" };
const struct api_operation api_list = {
    &cairn__v1__list_request__descriptor, list_run,
    "the user must be allowed to read some of the keys with this prefix"
};
