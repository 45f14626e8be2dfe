/* The workload for indexes. Sessions change the table of checkers/index_model.h in every way,
 * create and remove its indexes, and compare queries with plain scans of the same state.
 *
 * A *comparison* scans the table, and then runs some queries. It reads a read snapshot, which its
 * own writes may have outdated, or a tentative one, which counts only if it is validated. At the
 * end it reads the present, and counts only if a second scan shows that nothing has changed.
 *
 * Some comparisons read only numbered keys. With a tentative snapshot the scan does so too, so that
 * only those keys are validated. Before some queries the client is misled about the primaries, so
 * that nodes forward them.
 *
 *   X1  A query has the result that its caller computes from the scan.
 *
 * world/world_indexes.c checks the stored indexes themselves. */
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level.h"
#include "client/scan/scan_query.h"
#include "client/scan/stream.h"
#include "sim/checkers/index_model.h"
#include "sim/workloads/workload_indexes.h"
#include "wire/frame.h"

enum { BATCH_MAX = 24, QUERIES = 3, FINAL_COMPARISONS = 2, DEFINING_SESSIONS = 2 };

struct indexes_part {
    uint32_t ids, odd_percent;
    uint32_t defined; /* a bit for each index of the model, as last read */
};

enum reading { READ_SNAPSHOT, READ_TENTATIVE, READ_PRESENT };

struct indexes_session {
    enum reading reading;
    uint32_t finals;
    /* Of the comparison under way. */
    bool is_comparing;
    struct arena arena;
    struct span packed[QUERIES];
    struct key_numbers numbers;
    struct model_result expected[QUERIES], found[QUERIES];
    uint32_t at, indexed; /* the next query; those that used an index */
    uint32_t united;      /* those that must have used a union */
    uint64_t digests[2];  /* of the scan before the queries, and after them */
};

/* --- Writes */

static void hear_nothing(struct session *session, const struct cairn_result *results, size_t count)
{
}

static void hear_outcome(struct session *session, const struct cairn_outcome *outcome)
{
}

static struct cairn_request draw_write(struct session *session, struct span key, struct buf *value)
{
    const struct indexes_part *part = session->part->own;
    struct random *random = &session->part->random;
    struct cairn_request request = { .verb = CAIRN_PUT, .key = key.data, .key_size = key.size };
    if (random_percent(random, 15)) {
        request.verb = CAIRN_DELETE;
        return request;
    }
    if (random_percent(random, 5)) {
        request.verb = CAIRN_SETATTR;
        request.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 };
        return request;
    }
    if (random_percent(random, 5)) {
        request.attributes.mask = CAIRN_ATTR_TTL;
        request.attributes.expires_at_us = random_between(random, 1000, 1000000);
    }
    model_draw_row(random, part->odd_percent, value);
    request.value = value->data;
    request.value_size = value->size;
    return request;
}

/* Writes consecutive rows. Without `heard`, they are a transaction. */
static void ask_writes(struct session *session, size_t count,
                       void (*heard)(struct session *session, const struct cairn_result *results,
                                     size_t count))
{
    const struct indexes_part *part = session->part->own;
    uint32_t first = (uint32_t)random_below(&session->part->random, part->ids);
    struct cairn_request requests[BATCH_MAX];
    struct buf values[BATCH_MAX] = { 0 };
    char names[BATCH_MAX][MODEL_KEY_BYTES];
    for (uint32_t i = 0; i < count; i++) {
        requests[i] = draw_write(session, model_key((first + i) % part->ids, names[i]), &values[i]);
    }
    if (heard) {
        session_call(session, requests, count, heard);
    } else {
        struct cairn_transaction transaction = { .writes = requests, .write_count = count };
        session_transact(session, &transaction, hear_outcome);
    }
    for (size_t i = 0; i < count; i++) {
        buf_fini(&values[i]);
    }
}

/* --- Definitions */

void indexes_send(struct session *session, const Cairn__V1__IndexesRequest *request,
                  core_asked done, uint64_t now_us)
{
    struct buf packed = { 0 };
    size_t size = cairn__v1__indexes_request__get_packed_size(request);
    cairn__v1__indexes_request__pack(request, buf_extend(&packed, size + 1));
    struct ask_control asked = { .verb = VERB_INDEXES,
                                 .message = span_of(packed.data, size),
                                 .done = done,
                                 .state = span_of(&session, sizeof(void *)) };
    uint64_t id;
    CHECK(ask_control(session->caller->core, &asked, now_us, &id) == 0);
    session_submitted(session);
    buf_fini(&packed);
}

/* What becomes of a change does not matter here. */
void indexes_hear_changed(void *arg, int status, const struct frame *frame)
{
    struct session *session = *(struct session **)arg;
    if (session->caller->core) {
        session_end(session, "a change of the indexes", 0);
    }
}

static void hear_list(void *arg, int status, const struct frame *frame)
{
    struct session *session = *(struct session **)arg;
    struct indexes_part *part = session->part->own;
    struct index_list *list;
    if (!session->caller->core || (status != 0 && status != ERR_NOT_FOUND)) {
        indexes_hear_changed(arg, status, frame);
        return;
    }
    CHECK(index_list_unpack(status == 0 ? frame->payload : span_of(NULL, 0), &list, NULL) == 0);
    struct index_definition index;
    part->defined = 0;
    for (uint32_t i = 0; i < MODEL_INDEXES; i++) {
        model_index(i, &index);
        part->defined |= (uint32_t)(index_list_find_name(list, index.prefix, index.name) != NULL)
                         << i;
    }
    uint32_t number = (uint32_t)random_below(&session->part->random, MODEL_INDEXES);
    model_index(number, &index);
    const struct index_definition *old = index_list_find_name(list, index.prefix, index.name);
    struct buf packed = { 0 };
    Cairn__V1__IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.list_version = list->version;
    if (old) {
        request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__REMOVE;
        request.id = old->id;
    } else {
        CHECK(index_definition_pack(&index, &packed) == 0);
        request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__CREATE;
        request.definition = (ProtobufCBinaryData){ packed.size, packed.data };
    }
    part->defined ^= 1U << number;
    indexes_send(session, &request, indexes_hear_changed, caller_now_us(session->caller));
    buf_fini(&packed);
    index_list_unref(list);
}

/* --- Comparisons */

static void end_comparison(struct session *session)
{
    struct indexes_session *own = session->own;
    for (size_t i = 0; own->is_comparing && i < QUERIES; i++) {
        model_result_fini(&own->expected[i]);
        model_result_fini(&own->found[i]);
    }
    arena_fini(&own->arena);
    own->is_comparing = false;
}

static void judge_comparison(struct session *session, int status)
{
    struct indexes_session *own = session->own;
    struct workload_stats *stats = &session->part->workload->stats;
    for (size_t i = 0; status == 0 && i < QUERIES; i++) {
        struct buf expected = { 0 }, found = { 0 };
        model_result_print(&own->expected[i], &expected);
        model_result_print(&own->found[i], &found);
        if (!span_equal(buf_span(&expected), buf_span(&found))) { /* X1 */
            LOG_INFO(session->part->workload->logger, "client=%u: the scan has the %.*s",
                     session->writer, (int)expected.size, (const char *)expected.data);
            part_fail(session->part, "client=%u: query %zu differs from a scan, with the %.*s",
                      session->writer, i, (int)found.size, (const char *)found.data);
        }
        buf_fini(&expected);
        buf_fini(&found);
    }
    stats->queries += status == 0 ? QUERIES : 0;
    stats->indexed_queries += status == 0 ? own->indexed : 0;
    stats->united_queries += status == 0 ? own->united : 0;
    session_close_snapshot(session);
    end_comparison(session);
}

static void add_entry(struct model_result *result, const struct cairn_entry *entry)
{
    model_result_add(result, span_of(entry->key, entry->key_size), entry->meta.version,
                     span_of(entry->value, entry->value_size),
                     entry->meta.attributes.form != CAIRN_LARGE);
}

/* It prints the numbers instead of parsing the key, as the product does. */
static bool is_numbered(const struct key_numbers *numbers, const struct cairn_entry *entry)
{
    char text[MODEL_KEY_BYTES];
    snprintf(text, sizeof text, "%.*s", (int)entry->key_size, (const char *)entry->key);
    long number = strtol(text + sizeof MODEL_PREFIX - 1, NULL, 10);
    snprintf(text, sizeof text, MODEL_PREFIX "%ld", number);
    return number >= numbers->first && number < numbers->first + numbers->count &&
           span_equal(span_of_string(text), span_of(entry->key, entry->key_size));
}

static void on_scanned(struct session *session, const struct cairn_entry *entry)
{
    struct indexes_session *own = session->own;
    own->digests[own->at > 0] +=
        hash_key(entry->meta.version, span_of(entry->key, entry->key_size));
    bool is_read = own->numbers.count == 0 || is_numbered(&own->numbers, entry);
    for (size_t i = 0; own->at == 0 && is_read && i < QUERIES; i++) {
        add_entry(&own->expected[i], entry);
    }
}

static void on_found(struct session *session, const struct cairn_entry *entry)
{
    struct indexes_session *own = session->own;
    struct model_result *found = &own->found[own->at - 1];
    if (entry->key) {
        add_entry(found, entry);
        return;
    }
    for (uint32_t i = 0; i < found->program->aggregate_count; i++) {
        const struct cairn_datum *datum = &core_scan_query(session->scan)->group.values[i];
        struct query_value value = { (enum query_kind)datum->kind, datum->scale, datum->number,
                                     span_of(datum->text, datum->text_size) };
        model_result_add_extreme(found, &value);
    }
}

static struct cairn_scan_options scan_options(struct session *session)
{
    const struct indexes_session *own = session->own;
    return (struct cairn_scan_options){
        .prefix = MODEL_PREFIX,
        .prefix_size = sizeof MODEL_PREFIX - 1,
        .consistency = own->reading == READ_PRESENT ? CAIRN_LINEARIZABLE : CAIRN_SNAPSHOT,
        .snapshot = own->reading == READ_PRESENT ? NULL : &session->snapshot,
    };
}

static void on_scanned_again(struct session *session, int status)
{
    const struct indexes_session *own = session->own;
    judge_comparison(session, own->digests[0] == own->digests[1] ? status : ERR_ABORTED);
}

/* Makes the client believe that one node has the primaries of about half of the partitions. */
static void mislead(struct session *session)
{
    const struct topology *topology = core_topology(session->caller->core);
    struct random *random = &session->part->random;
    uint64_t node_id = topology->nodes[random_below(random, topology->node_count)].id;
    for (size_t i = 1; i < topology->partition_count; i++) {
        if (random_percent(random, 50)) {
            caller_believe_primary(session->caller, topology->partitions[i].group, node_id);
        }
    }
}

/* The scan or a query has ended. */
static void go_on(struct session *session, int status)
{
    struct indexes_session *own = session->own;
    struct random *random = &session->part->random;
    struct cairn_scan_options options = scan_options(session);
    if (own->at > 0 && session->scan_index != 0) {
        own->indexed++;
        own->united += model_needs_union(own->found[own->at - 1].program);
    }
    if (status == 0 && own->at < QUERIES) {
        options.reverse = random_percent(random, 15);
        options.page_entries =
            random_percent(random, 40) ? (uint32_t)random_between(random, 1, 4) : 0;
        if (random_percent(random, 25) && core_topology(session->caller->core)) {
            mislead(session);
        }
        struct span packed = own->packed[own->at++];
        if (own->numbers.count > 0 && random_percent(random, 25)) {
            session_scan(session, &options, on_found, go_on);
        } else {
            session_query(session, &options, packed,
                          (enum cairn_query_order)random_below(random, CAIRN_GATHERED + 1),
                          on_found, go_on);
        }
        if (own->numbers.count > 0) {
            stream_only_numbers(session->scan, &own->numbers);
        }
    } else if (status != 0 || own->reading == READ_SNAPSHOT ||
               (own->reading == READ_TENTATIVE && session_close_if_exact(session))) {
        judge_comparison(session, status);
    } else if (own->reading == READ_TENTATIVE) {
        session_validate(session, judge_comparison);
    } else {
        session_scan(session, &options, on_scanned, on_scanned_again);
    }
}

static void compare(struct session *session)
{
    const struct indexes_part *part = session->part->own;
    struct indexes_session *own = session->own;
    struct random *random = &session->part->random;
    for (size_t i = 0; i < QUERIES; i++) {
        uint32_t index = (uint32_t)random_below(random, MODEL_INDEXES);
        while (part->defined != 0 && !(part->defined >> index & 1)) {
            index = (uint32_t)random_below(random, MODEL_INDEXES);
        }
        own->packed[i] = model_draw_query(random, index, part->defined, part->ids, &own->arena);
        model_result_init(&own->expected[i], own->packed[i]);
        model_result_init(&own->found[i], own->packed[i]);
    }
    own->is_comparing = true;
    own->at = own->indexed = own->united = 0;
    own->digests[0] = own->digests[1] = 0;
    const struct topology *topology = core_topology(session->caller->core);
    own->numbers = (struct key_numbers){ span_of_string(MODEL_PREFIX), 0, 0 };
    if (random_percent(random, own->reading == READ_TENTATIVE ? 50 : 20) && topology) {
        own->numbers.first = (int64_t)random_below(random, part->ids) - 20;
        own->numbers.count = (uint32_t)random_between(random, 1, part->ids);
    }
    struct cairn_scan_options options = scan_options(session);
    session_scan(session, &options, on_scanned, go_on);
    if (own->numbers.count > 0 && own->reading == READ_TENTATIVE) {
        stream_only_numbers(session->scan, &own->numbers);
    }
}

static void hear_outdated(struct session *session, const struct cairn_result *results, size_t count)
{
    compare(session);
}

static void hear_snapshot(struct session *session, int status)
{
    if (status == 0 && random_percent(&session->part->random, 40)) {
        ask_writes(session, BATCH_MAX / 2, hear_outdated);
    } else if (status == 0) {
        compare(session);
    }
}

/* --- The module */

static void indexes_ask(struct session *session)
{
    const struct indexes_part *part = session->part->own;
    struct indexes_session *own = session->own;
    struct random *random = &session->part->random;
    uint64_t choice = random_below(random, 100);
    if (session->number < DEFINING_SESSIONS &&
        random_percent(random, __builtin_popcount(part->defined) < 3 ? 90 : 10)) {
        Cairn__V1__IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
        indexes_send(session, &request, hear_list, session_begin(session));
    } else if (choice < 45) {
        ask_writes(session, random_between(random, 2, BATCH_MAX), hear_nothing);
    } else if (choice < 55) {
        ask_writes(session, 1, hear_nothing); /* may be a large value */
    } else if (choice < 65) {
        ask_writes(session, random_between(random, 2, 4), NULL);
    } else if (choice < 72 && session_open_tentative(session)) {
        own->reading = READ_TENTATIVE;
        compare(session);
    } else {
        own->reading = READ_SNAPSHOT;
        session_open_snapshot(session, hear_snapshot);
    }
}

static bool indexes_ask_final(struct session *session)
{
    struct indexes_session *own = session->own;
    if (session->number >= DEFINING_SESSIONS || own->finals++ == FINAL_COMPARISONS) {
        return false;
    }
    own->reading = READ_PRESENT;
    compare(session);
    return true;
}

static void indexes_begin(struct part *part)
{
    struct indexes_part *own = part->own;
    own->ids = (uint32_t)random_between(&part->random, 50, 300);
    own->odd_percent = random_percent(&part->random, 30) ? 0 : 15;
    part->cost = 1000;
}

static void indexes_judge(struct part *part)
{
}

static void indexes_fini(struct part *part)
{
    for (uint32_t i = 0; i < part->workload->config.sessions; i++) {
        if (part->workload->sessions[i].part == part) {
            end_comparison(&part->workload->sessions[i]);
        }
    }
}

const struct workload_module workload_indexes = { .name = "indexes",
                                                  .part_bytes = sizeof(struct indexes_part),
                                                  .session_bytes = sizeof(struct indexes_session),
                                                  .pace = 16,
                                                  .begin = indexes_begin,
                                                  .ask = indexes_ask,
                                                  .ask_final = indexes_ask_final,
                                                  .judge = indexes_judge,
                                                  .fini = indexes_fini };
