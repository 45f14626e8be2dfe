/* The service Transactions: commits a transaction, and reports the outcome of one. See api.h.
 *
 * A transaction's id is a key of the client's choice. That key holds the *receipt*: one line with
 * the outcome, which expires by a TTL. Because the receipt is an ordinary key, every node can read
 * it, it survives what the data survives, and the user's grants protect it.
 *
 *   cairn-transaction STATUS FAILED DIGEST
 *
 * STATUS is 0 or the error, FAILED the index of the failed item, and DIGEST the SHA-256 of the
 * request, or "-" if Outcome wrote the receipt.
 *
 * I1  A receipt is written only if its key is absent, so an id has one outcome.
 * I2  A transaction writes its receipt together with its other writes.
 * I3  "Not committed" is reported only after a receipt says so. An earlier request with the same id
 *     may still be on its way, and I1 then keeps it from committing.
 *
 * Any other error, such as a timeout, describes only the present request and leaves the id open.
 *
 * The client library's own transaction ids cannot serve HTTP clients. They exist only once a
 * request was sent, so a lost response loses the id too. A session for each client-chosen id would
 * exhaust the 65,536 sessions of a partition at about 110 transactions a second. A reserved prefix
 * for the outcomes would need a right that every user has, which Cairn's grants do not provide. The
 * cost of an id is one more key in the transaction, and usually one more partition. */
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "door/api/api.h"
#include "door/door_private.h"

enum {
    RECEIPT_TTL_DEFAULT_MS = 60 * 60 * 1000,
    RECEIPT_TTL_MIN_MS = 60 * 1000, /* it must outlast the requests that are on their way */
    RECEIPT_BYTES = 128,
    DIGEST_BYTES = 2 * SHA256_DIGEST_LENGTH + 1,
};

static const char receipt_mark[] = "cairn-transaction ";
static const char no_digest[] = "-";

struct receipt {
    int status;
    uint32_t failed; /* counts conditions and then writes */
    char digest[DIGEST_BYTES];
};

struct deciding {
    struct api_call *call;
    ProtobufCBinaryData id; /* empty if the transaction has none */
    uint32_t id_ttl_ms;
    struct receipt receipt; /* this request's outcome, until an earlier receipt replaces it */
    bool is_replayed;
    char digest[DIGEST_BYTES];                 /* of this request */
    void (*report)(struct deciding *deciding); /* answers once `receipt` is final */
    struct cairn_transaction transaction;
    Cairn__V1__Record **else_reads; /* NULL unless a condition has failed */
};

/* --- Receipts */

static struct cairn_request receipt_put(struct deciding *deciding, const struct receipt *receipt)
{
    char *text = api_alloc(deciding->call, RECEIPT_BYTES, 1);

    snprintf(text, RECEIPT_BYTES, "%s%d %u %s\n", receipt_mark, receipt->status, receipt->failed,
             receipt->digest);
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = deciding->id.data,
        .key_size = deciding->id.len,
        .value = text,
        .value_size = strlen(text),
        .condition = CAIRN_IF_ABSENT,
        .attributes = { .mask = CAIRN_ATTR_TTL, .expires_at_us = deciding->id_ttl_ms * 1000ull },
        .timeout_ms = deciding->call->timeout_ms,
    };
}

/* Returns whether the status is a verdict on the transaction's conditions or its fence. */
static bool is_refusal(long status)
{
    return status == ERR_EXISTS || status == ERR_NOT_FOUND || status == ERR_CONDITION_FAILED ||
           status == ERR_FENCED;
}

/* Returns false if the value is not a receipt. */
static bool receipt_parse(struct span value, struct receipt *out)
{
    char text[RECEIPT_BYTES], *at;

    if (value.size >= sizeof text || !span_has_prefix(value, span_of_string(receipt_mark))) {
        return false;
    }
    memcpy(text, value.data, value.size);
    text[value.size] = '\0';
    long status = strtol(text + strlen(receipt_mark), &at, 10);
    unsigned long failed = strtoul(at, &at, 10);
    if ((status != 0 && status != ERR_ABORTED && !is_refusal(status)) || failed > API_ITEMS_MAX ||
        *at != ' ') {
        return false;
    }
    *out = (struct receipt){ .status = (int)status, .failed = (uint32_t)failed };
    snprintf(out->digest, sizeof out->digest, "%.*s", (int)strcspn(at + 1, "\n"), at + 1);
    return true;
}

/* Ends a call that could neither write nor read the receipt. */
static void fail_undecided(struct api_call *call, int status)
{
    if (cairn_error(status)->is_retryable || status == ERR_NOT_FOUND) {
        api_refuse(call, ERR_UNKNOWN_OUTCOME,
                   "cannot determine the outcome for this id (%s); repeat the request",
                   cairn_error(status)->name);
    } else {
        api_fail(call, status);
    }
}

static void receipt_read(void *arg, struct cairn_result *result)
{
    struct deciding *deciding = arg;

    if (result->status) {
        fail_undecided(deciding->call, result->status);
    } else if (!receipt_parse(span_of(result->value, result->value_size), &deciding->receipt)) {
        api_refuse(deciding->call, ERR_USAGE,
                   "the id names a key that holds other data; an id must be an unused key");
    } else {
        deciding->is_replayed = true;
        deciding->report(deciding);
    }
}

static void receipt_written(void *arg, struct cairn_result *result)
{
    struct deciding *deciding = arg;
    struct api_call *call = deciding->call;

    if (result->status == 0) {
        deciding->report(deciding);
    } else if (result->status != ERR_EXISTS) {
        fail_undecided(call, result->status);
    } else if (!api_stops(call, 0)) {
        /* The form keeps the library from fetching a large value that is not a receipt. */
        struct cairn_request get = { .verb = CAIRN_GET,
                                     .key = deciding->id.data,
                                     .key_size = deciding->id.len,
                                     .attributes.form = CAIRN_LARGE,
                                     .timeout_ms = call->timeout_ms };
        api_submitted(call, door_submit(call->exchange, &get, receipt_read, deciding));
    }
}

/* Stores deciding->receipt, or replaces it with the one that is stored. Then reports (I3). */
static void settle(struct deciding *deciding)
{
    struct api_call *call = deciding->call;
    struct cairn_request put = receipt_put(deciding, &deciding->receipt);

    CHECK(put.condition == CAIRN_IF_ABSENT); /* I1 */
    CHECK(deciding->receipt.status != 0); /* I2 */
    api_submitted(call, door_submit(call->exchange, &put, receipt_written, deciding));
}

/* --- Outcome */

static void outcome_report(struct deciding *deciding)
{
    Cairn__V1__TransactionOutcome response = CAIRN__V1__TRANSACTION_OUTCOME__INIT;

    response.committed = deciding->receipt.status == 0;
    api_answer(deciding->call, &response.base);
}

static void outcome_run(struct api_call *call)
{
    const Cairn__V1__TransactionId *request = call->request;
    struct deciding *deciding = api_alloc(call, 1, sizeof *deciding);

    *deciding = (struct deciding){ .call = call,
                                   .id = request->id,
                                   .id_ttl_ms = RECEIPT_TTL_DEFAULT_MS,
                                   .receipt.status = ERR_ABORTED,
                                   .report = outcome_report };
    memcpy(deciding->receipt.digest, no_digest, sizeof no_digest);
    settle(deciding);
}

/* --- Commit: running the transaction */

static void commit_report(struct deciding *deciding)
{
    struct api_call *call = deciding->call;
    const Cairn__V1__Transaction *request = call->request;
    const struct receipt *receipt = &deciding->receipt;
    Cairn__V1__TransactionResult response = CAIRN__V1__TRANSACTION_RESULT__INIT;

    if (strcmp(receipt->digest, deciding->digest) != 0 && strcmp(receipt->digest, no_digest) != 0) {
        api_refuse(call, ERR_EXISTS,
                   "the id was used for a different transaction; this one was not applied. Give "
                   "each transaction a new id");
        return;
    }
    if (receipt->status == ERR_FENCED) {
        api_fail(call, ERR_FENCED);
        return;
    }
    response.committed = receipt->status == 0;
    response.replayed = deciding->is_replayed;
    if (is_refusal(receipt->status) && receipt->failed < request->n_conditions) {
        response.failure_case = CAIRN__V1__TRANSACTION_RESULT__FAILURE_FAILED_CONDITION;
        response.failed_condition = receipt->failed;
    } else if (is_refusal(receipt->status) &&
               receipt->failed < request->n_conditions + request->n_writes) {
        response.failure_case = CAIRN__V1__TRANSACTION_RESULT__FAILURE_FAILED_WRITE;
        response.failed_write = receipt->failed - (uint32_t)request->n_conditions;
    }
    if (!response.committed && deciding->else_reads) {
        response.n_else_reads = request->n_else_reads;
        response.else_reads = deciding->else_reads;
    }
    api_answer(call, &response.base);
}

/* Copies the results of the reads, which the library only lends. Returns false after ending the
 * call. */
static bool keep_else_reads(struct deciding *deciding, const struct cairn_result *results)
{
    struct api_call *call = deciding->call;
    const Cairn__V1__Transaction *request = call->request;

    if (!api_check_reads(call, results, request->n_else_reads, true)) {
        return false;
    }
    deciding->else_reads =
        api_records_of(call, request->else_reads, results, request->n_else_reads);
    for (size_t i = 0; i < request->n_else_reads; i++) {
        ProtobufCBinaryData *value = &deciding->else_reads[i]->value;
        if (value->len > 0) {
            value->data = memcpy(api_alloc(call, value->len, 1), value->data, value->len);
        }
    }
    return true;
}

static void commit_done(void *arg, struct cairn_outcome *outcome)
{
    struct deciding *deciding = arg;
    struct api_call *call = deciding->call;
    bool has_id = deciding->id.len > 0;

    if (api_stops(call, is_refusal(outcome->status) ? 0 : outcome->status) ||
        (outcome->reads && !keep_else_reads(deciding, outcome->reads))) {
        return;
    }
    deciding->receipt.status = outcome->status;
    deciding->receipt.failed = (uint32_t)outcome->failed;
    if (has_id && outcome->status != 0) {
        settle(deciding);
    } else {
        commit_report(deciding);
    }
}

static void commit_submit(struct deciding *deciding)
{
    struct api_call *call = deciding->call;

    api_submitted(call, door_submit_transaction(call->exchange, &deciding->transaction, commit_done,
                                                deciding));
}

/* The library would fetch values of any size for else_reads, so their sizes are checked first. */
static void else_sizes_read(void *arg, struct cairn_result *results, size_t count)
{
    struct deciding *deciding = arg;
    struct api_call *call = deciding->call;

    if (!api_stops(call, 0) && api_check_reads(call, results, count, true) &&
        api_reserve_values(call, api_value_bytes(results, count))) {
        commit_submit(deciding);
    }
}

static void commit_start(struct deciding *deciding)
{
    struct api_call *call = deciding->call;
    const Cairn__V1__Transaction *request = call->request;
    size_t count = request->n_else_reads;

    if (count == 0) {
        commit_submit(deciding);
        return;
    }
    struct cairn_request *reads = api_reads_of(call, request->else_reads, count);
    int status = cairn_submit_many(call->cairn, reads, count, else_sizes_read, deciding, NULL);
    for (size_t i = 0; i < count; i++) {
        reads[i].verb = CAIRN_GET;
    }
    deciding->transaction.reads = reads;
    deciding->transaction.read_count = count;
    api_submitted(call, status);
}

/* --- Commit: checking the request. These functions return false after ending the call. */

static bool check_limits(struct api_call *call, const Cairn__V1__Transaction *request)
{
    size_t items = request->n_conditions + request->n_writes;

    if (items == 0) {
        api_refuse(call, ERR_USAGE, "the transaction has no conditions and no writes");
    } else if (items > API_ITEMS_MAX) {
        api_refuse(call, ERR_LIMIT,
                   "the transaction has %zu conditions and writes; the limit is %d", items,
                   API_ITEMS_MAX);
    } else if (request->n_else_reads > API_RECORDS_MAX) {
        api_refuse(call, ERR_LIMIT, "else_reads has %zu keys; the limit is %d",
                   request->n_else_reads, API_RECORDS_MAX);
    } else if (request->optional_id_case && request->id.len == 0) {
        api_refuse(call, ERR_USAGE, "the id is empty; it must be an unused key");
    } else if (request->id_ttl_ms &&
               (!request->optional_id_case || request->id_ttl_ms < RECEIPT_TTL_MIN_MS)) {
        api_refuse(call, ERR_USAGE, "id_ttl_ms requires an id and must be at least %d",
                   RECEIPT_TTL_MIN_MS);
    } else {
        return true;
    }
    return false;
}

static bool take_condition(struct api_call *call, const Cairn__V1__Comparison *from,
                           struct cairn_check *to)
{
    *to = (struct cairn_check){ .key = from->key.data, .key_size = from->key.len };
    switch (from->test_case) {
    case CAIRN__V1__COMPARISON__TEST_VERSION:
        to->condition = from->version ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
        to->version = from->version;
        return true;
    case CAIRN__V1__COMPARISON__TEST_EXISTS:
        to->condition = from->exists ? CAIRN_IF_PRESENT : CAIRN_IF_ABSENT;
        return true;
    case CAIRN__V1__COMPARISON__TEST_VALUE:
        to->condition = CAIRN_IF_VALUE;
        to->value = from->value.data;
        to->value_size = from->value.len;
        return true;
    default:
        api_refuse(call, ERR_USAGE, "a condition must have one of version, exists and value");
        return false;
    }
}

static bool take_write(struct api_call *call, const Cairn__V1__Write *from,
                       struct cairn_request *to)
{
    const Cairn__V1__Transaction *request = call->request;

    *to = (struct cairn_request){ .verb = CAIRN_SETATTR,
                                  .key = from->key.data,
                                  .key_size = from->key.len,
                                  .fence = request->fence };
    if (from->action_case == CAIRN__V1__WRITE__ACTION_VALUE) {
        to->verb = CAIRN_PUT;
        to->value = from->value.data;
        to->value_size = from->value.len;
    } else if (from->action_case == CAIRN__V1__WRITE__ACTION_DELETE) {
        if (!from->delete_) {
            api_refuse(call, ERR_USAGE, "delete must be true or absent");
            return false;
        }
        to->verb = CAIRN_DELETE;
    }
    return api_take_attributes(call, from->attributes, to);
}

static int compare_keys(const void *a, const void *b)
{
    return span_compare(*(const struct span *)a, *(const struct span *)b);
}

static bool check_distinct(struct api_call *call, const struct cairn_request *writes, size_t count)
{
    struct span *keys = api_alloc(call, count, sizeof *keys);

    for (size_t i = 0; i < count; i++) {
        keys[i] = span_of(writes[i].key, writes[i].key_size);
    }
    qsort(keys, count, sizeof *keys, compare_keys);
    for (size_t i = 1; i < count; i++) {
        if (span_equal(keys[i - 1], keys[i])) {
            call->item_array = "writes"; /* the id comes last, so it is never the first of two */
            call->item_index = 0;
            while (!span_equal(keys[i], span_of(writes[call->item_index].key,
                                                writes[call->item_index].key_size))) {
                call->item_index++;
            }
            api_refuse(call, ERR_USAGE,
                       "the key is written twice; each write, and the id, needs a key of its own");
            return false;
        }
    }
    return true;
}

/* Packing is deterministic here, so the digest is the same for JSON and gRPC. */
static void compute_digest(const Cairn__V1__Transaction *request, char out[DIGEST_BYTES])
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    uint8_t *packed = mem_alloc(cairn__v1__transaction__get_packed_size(request));

    SHA256(packed, cairn__v1__transaction__pack(request, packed), hash);
    mem_free(packed);
    for (size_t i = 0; i < sizeof hash; i++) {
        snprintf(out + 2 * i, 3, "%02x", hash[i]);
    }
}

static bool take_transaction(struct deciding *deciding)
{
    struct api_call *call = deciding->call;
    const Cairn__V1__Transaction *request = call->request;
    struct cairn_check *checks = api_alloc(call, request->n_conditions, sizeof *checks);
    struct cairn_request *writes = api_alloc(call, request->n_writes + 1, sizeof *writes);
    size_t write_count = request->n_writes;

    call->item_array = "conditions";
    for (size_t i = 0; i < request->n_conditions; i++) {
        call->item_index = i;
        if (!api_check_key(call, request->conditions[i]->key) ||
            !take_condition(call, request->conditions[i], &checks[i])) {
            return false;
        }
    }
    call->item_array = "writes";
    for (size_t i = 0; i < request->n_writes; i++) {
        call->item_index = i;
        if (!api_check_key(call, request->writes[i]->key) ||
            !take_write(call, request->writes[i], &writes[i])) {
            return false;
        }
    }
    call->item_array = NULL;
    if (!api_check_keys(call, "else_reads", request->else_reads, request->n_else_reads)) {
        return false;
    }
    if (request->optional_id_case) {
        deciding->id = request->id;
        deciding->id_ttl_ms = request->id_ttl_ms ? request->id_ttl_ms : RECEIPT_TTL_DEFAULT_MS;
        compute_digest(request, deciding->digest);
        memcpy(deciding->receipt.digest, deciding->digest, DIGEST_BYTES);
        writes[write_count++] = receipt_put(deciding, &deciding->receipt);
    }
    deciding->transaction = (struct cairn_transaction){ .checks = checks,
                                                        .check_count = request->n_conditions,
                                                        .writes = writes,
                                                        .write_count = write_count,
                                                        .timeout_ms = call->timeout_ms };
    return check_distinct(call, writes, write_count);
}

static void commit_run(struct api_call *call)
{
    struct deciding *deciding = api_alloc(call, 1, sizeof *deciding);

    deciding->call = call;
    deciding->report = commit_report;
    if (check_limits(call, call->request) && take_transaction(deciding)) {
        commit_start(deciding);
    }
}

const struct api_operation api_commit = {
    &cairn__v1__transaction__descriptor, commit_run,
    "the user must be allowed to read the keys of conditions and else_reads, and to write the keys "
    "of writes; an id is a key too, and needs both rights"
};
const struct api_operation api_outcome = {
    &cairn__v1__transaction_id__descriptor, outcome_run,
    "a transaction's id is a key, and the user must be allowed to read and to write it"
};
