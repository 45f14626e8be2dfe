/* Many keys at once: what gathers them, del and mget. (mput: ctl_mput.c) */
#include "tools/cli/ctl_batch.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/err.h"
#include "fsformat/xattr_list.h"
#include "tools/cli/ctl_warnings.h"

enum {
    BATCH_OPERATIONS = 4096, /* of mput, mget and del --prefix, sent at once */
    BATCH_BYTES = 16 << 20,  /* of values, likewise */
    MGET_KEYS = 64,          /* read at once; few, because the values may be large */
};

void batch_init(struct batch *batch)
{
    *batch = (struct batch){ .requests = calloc(BATCH_OPERATIONS, sizeof *batch->requests),
                             .results = calloc(BATCH_OPERATIONS, sizeof *batch->results),
                             .capacity = BATCH_OPERATIONS };
    if (!batch->requests || !batch->results) {
        exit(ctl_fail(-3, "out of memory"));
    }
}

void batch_clear(struct batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        free((void *)(uintptr_t)batch->requests[i].key);
        free((void *)(uintptr_t)batch->requests[i].value);
        cairn_result_free(&batch->results[i]);
    }
    batch->count = batch->bytes = 0;
}

void batch_fini(struct batch *batch)
{
    batch_clear(batch);
    free(batch->requests);
    free(batch->results);
}

void *batch_copy(const void *data, size_t size)
{
    void *copy = malloc(size + 1);
    if (!copy) {
        exit(ctl_fail(-3, "out of memory"));
    }
    return memcpy(copy, data, size);
}

bool batch_is_full(const struct batch *batch)
{
    return !batch->is_whole && (batch->count == BATCH_OPERATIONS || batch->bytes >= BATCH_BYTES);
}

static void grow(struct batch *batch)
{
    size_t capacity = batch->capacity ? 2 * batch->capacity : BATCH_OPERATIONS;
    batch->requests = realloc(batch->requests, capacity * sizeof *batch->requests);
    batch->results = realloc(batch->results, capacity * sizeof *batch->results);
    if (!batch->requests || !batch->results) {
        exit(ctl_fail(-3, "out of memory"));
    }
    memset(batch->results + batch->capacity, 0, batch->capacity * sizeof *batch->results);
    batch->capacity = capacity;
}

void batch_add(struct batch *batch, enum cairn_verb verb, const void *key, size_t key_size,
               const void *value, size_t value_size)
{
    if (batch->count == batch->capacity) {
        grow(batch);
    }
    batch->requests[batch->count++] =
        (struct cairn_request){ .verb = verb,
                                .key = batch_copy(key, key_size),
                                .key_size = key_size,
                                .value = value_size ? batch_copy(value, value_size) : NULL,
                                .value_size = value_size };
    batch->bytes += key_size + value_size;
}

int batch_send(struct ctl *ctl, struct batch *batch, uint64_t *done)
{
    int exit_code = 0;
    for (size_t i = 0; i < batch->count; i++) {
        ctl_apply_consistency(ctl, &batch->requests[i]);
    }
    int status = batch->count
                     ? cairn_call_many(ctl_open(ctl), batch->requests, batch->count, batch->results)
                     : 0;
    if (status && batch->results[0].status == 0 && batch->count == 1) {
        return ctl_fail_last(ctl, status); /* the call as a whole was refused */
    }
    for (size_t i = 0; i < batch->count; i++) {
        const struct cairn_result *result = &batch->results[i];
        warnings_check_staleness(result->staleness_ms);
        bool is_absent = batch->requests[i].verb == CAIRN_GET && result->status == CAIRN_NOT_FOUND;
        if (result->status == 0) {
            *done += batch->requests[i].verb != CAIRN_DELETE || result->existed;
        } else if (exit_code == 0 && !is_absent) {
            exit_code = ctl_fail_key(ctl, result->status, batch->requests[i].key,
                                     batch->requests[i].key_size);
        }
    }
    return exit_code ? exit_code : status ? ctl_fail_last(ctl, status) : 0;
}

static int compare_keys(const void *left, const void *right)
{
    const struct cairn_request *a = *(const struct cairn_request *const *)left;
    const struct cairn_request *b = *(const struct cairn_request *const *)right;
    return span_compare(span_of(a->key, a->key_size), span_of(b->key, b->key_size));
}

int batch_check_once(const struct cairn_request *writes, size_t count)
{
    const struct cairn_request **sorted = calloc(count + 1, sizeof *sorted);
    int exit_code = 0;
    if (!sorted) {
        return ctl_fail(CAIRN_NO_MEMORY, "out of memory");
    }
    for (size_t i = 0; i < count; i++) {
        sorted[i] = &writes[i];
    }
    qsort(sorted, count, sizeof *sorted, compare_keys);
    for (size_t i = 1; i < count && exit_code == 0; i++) {
        char text[600];
        if (compare_keys(&sorted[i - 1], &sorted[i]) == 0) {
            exit_code =
                ctl_fail(ERR_BAD_REQUEST, "%s: a transaction can write a key only once",
                         ctl_escape(sorted[i]->key, sorted[i]->key_size, text, sizeof text));
        }
    }
    free(sorted);
    return exit_code;
}

static int compare_keys_and_places(const void *left, const void *right)
{
    const struct cairn_request *a = *(const struct cairn_request *const *)left;
    const struct cairn_request *b = *(const struct cairn_request *const *)right;
    int order = compare_keys(left, right);
    return order != 0 ? order : (a > b) - (a < b);
}

size_t batch_move_replaced_first(struct batch *batch, size_t count)
{
    struct cairn_request *given = batch_copy(batch->requests, count * sizeof *given);
    const struct cairn_request **sorted = calloc(count + 1, sizeof *sorted);
    bool *is_replaced = calloc(count + 1, sizeof *is_replaced);
    size_t replaced = 0;
    if (!sorted || !is_replaced) {
        exit(ctl_fail(CAIRN_NO_MEMORY, "out of memory"));
    }
    for (size_t i = 0; i < count; i++) {
        sorted[i] = &given[i];
    }
    qsort(sorted, count, sizeof *sorted, compare_keys_and_places);
    for (size_t i = 1; i < count; i++) {
        if (compare_keys(&sorted[i - 1], &sorted[i]) == 0) {
            is_replaced[sorted[i - 1] - given] = true;
            replaced++;
        }
    }
    for (size_t i = 0, front = 0, back = replaced; i < count; i++) {
        batch->requests[is_replaced[i] ? front++ : back++] = given[i];
    }
    free(given);
    free(sorted);
    free(is_replaced);
    return replaced;
}

int batch_send_puts(struct ctl *ctl, struct batch *batch, uint64_t *done)
{
    size_t count = batch_move_replaced_first(batch, batch->count);
    struct batch replaced = { batch->requests, batch->results, .count = count };
    struct batch last = { batch->requests + count, batch->results + count,
                          .count = batch->count - count };
    int exit_code = batch_send(ctl, &replaced, done);
    return exit_code != 0 ? exit_code : batch_send(ctl, &last, done);
}

int batch_send_whole(struct ctl *ctl, const struct batch *batch, uint64_t *done)
{
    struct cairn_transaction transaction = { .writes = batch->requests,
                                             .write_count = batch->count };
    struct cairn_outcome outcome;
    int exit_code = batch_check_once(batch->requests, batch->count);
    if (exit_code) {
        return exit_code;
    }
    int status = batch->count ? ctl_transact(ctl, &transaction, &outcome) : 0;
    *done = status == 0 ? batch->count : 0;
    return status ? ctl_fail_last(ctl, status) : 0;
}

static int check_key(const void *key, size_t size)
{
    int code = size == 0 ? CAIRN_KEY_EMPTY : size > CAIRN_KEY_BYTES_MAX ? CAIRN_KEY_TOO_LONG : 0;
    return code ? ctl_fail(code, "%s", cairn_error(code)->text) : 0;
}

/* --- del */

static bool is_numbered(const struct cairn_entry *entry, size_t prefix_size, size_t digits)
{
    const char *key = entry->key;
    size_t at = prefix_size;
    while (at < entry->key_size && key[at] >= '0' && key[at] <= '9') {
        at++;
    }
    return at == entry->key_size && at == prefix_size + digits;
}

static int send_deletes(struct ctl *ctl, struct batch *batch, uint64_t *count)
{
    int exit_code = batch_send(ctl, batch, count);
    batch_clear(batch);
    return exit_code;
}

int batch_delete_prefix(struct ctl *ctl, const char *prefix, size_t digits, uint64_t *count)
{
    struct cairn_scan_options options = {
        .prefix = prefix, .prefix_size = strlen(prefix), .meta_only = true, .page_entries = 1024
    };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    struct batch batch;
    int exit_code = 0;
    int status = cairn_scan_open(ctl_open(ctl), &options, &scan);
    if (status) {
        return ctl_fail(status, "%s", cairn_error(status)->text);
    }
    batch_init(&batch);
    while (exit_code == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        if (digits && !is_numbered(&entry, options.prefix_size, digits)) {
            continue;
        }
        batch_add(&batch, CAIRN_DELETE, entry.key, entry.key_size, NULL, 0);
        if (xattr_id(&entry.meta) != 0) { /* saves the attempt that a node would refuse */
            batch.requests[batch.count - 1].attributes.form = CAIRN_NAME;
        }
        if (batch_is_full(&batch)) {
            exit_code = send_deletes(ctl, &batch, count);
        }
    }
    if (exit_code == 0) {
        exit_code =
            status < 0 ? ctl_fail_scan(ctl, status, prefix) : send_deletes(ctl, &batch, count);
    }
    batch_fini(&batch);
    cairn_scan_close(scan);
    return exit_code;
}

int ctl_del(struct ctl *ctl)
{
    const char *prefix = ctl_option(ctl, "prefix");
    if (prefix) {
        if (ctl->argc || ctl_option(ctl, "if-version") || ctl_option(ctl, "fence")) {
            return ctl_usage("--prefix cannot be combined with keys, --if-version or --fence");
        }
        if (!prefix[0] && !ctl_flag(ctl, "yes")) {
            return ctl_usage("an empty prefix deletes every key in the cluster; pass --yes to "
                             "confirm");
        }
        uint64_t deleted = 0;
        int exit_code = batch_delete_prefix(ctl, prefix, 0, &deleted);
        int status = exit_code ? 0 : cairn_check_listing(ctl_open(ctl), prefix, strlen(prefix));
        exit_code = status ? ctl_fail_last(ctl, status) : exit_code;
        return ctl_print_count(ctl, "deleted", deleted, exit_code);
    }
    if (ctl->argc == 0) {
        return ctl_usage("del needs at least one key, or --prefix");
    }
    struct batch batch;
    batch_init(&batch);
    uint64_t count = 0;
    int exit_code = 0;
    for (int i = 0; i < ctl->argc && exit_code == 0; i++) {
        exit_code = check_key(ctl->argv[i], strlen(ctl->argv[i]));
    }
    for (int i = 0; i < ctl->argc && exit_code == 0; i++) {
        batch_add(&batch, CAIRN_DELETE, ctl->argv[i], strlen(ctl->argv[i]), NULL, 0);
        exit_code = ctl_apply_condition(ctl, false, &batch.requests[batch.count - 1]);
        exit_code = exit_code ? exit_code : ctl_apply_fence(ctl, &batch.requests[batch.count - 1]);
        if (exit_code == 0 && (batch_is_full(&batch) || i + 1 == ctl->argc)) {
            exit_code = send_deletes(ctl, &batch, &count);
        }
    }
    batch_fini(&batch);
    if (exit_code == 0 && count == 0) {
        warnings_check_key(ctl, ctl->argv[0], "pass a prefix with --prefix");
    }
    return exit_code ? exit_code : ctl_print_count(ctl, "deleted", count, 0);
}

/* --- mget */

static void print_found(const struct ctl *ctl, const struct cairn_request *request,
                        const struct cairn_result *result, json_t *list)
{
    if (ctl->output != CTL_JSON && ctl->output != CTL_JSONL) {
        if (result->status == 0) {
            ctl_print_escaped(request->key, request->key_size);
            putchar('\t');
            ctl_print_escaped(result->value, result->value_size);
            putchar('\n');
        }
        return;
    }
    json_t *object = json_object();
    ctl_json_bytes(object, "key", request->key, request->key_size);
    if (result->status == 0) {
        ctl_json_bytes(object, "value", result->value, result->value_size);
        ctl_json_meta(object, &result->meta);
    } else {
        json_object_set_new(object, "error", json_string(cairn_error(result->status)->name));
    }
    if (list) {
        json_array_append_new(list, object);
    } else {
        ctl_print_json(object, false);
    }
}

/* With --snapshot, first reads a few keys without a read snapshot, which would pause all commits.
 * Returns whether the batch now has valid results for all keys; otherwise it is empty. */
static bool read_validated(struct ctl *ctl, struct batch *batch)
{
    struct cairn_snapshot *tentative;
    if (!ctl_flag(ctl, "snapshot") || ctl_option(ctl, "at") || ctl->argc > MGET_KEYS ||
        ctl->consistency != CAIRN_LINEARIZABLE) {
        return false;
    }
    int status = cairn_snapshot_tentative(ctl_open(ctl), &tentative);
    if (status != 0) {
        exit(ctl_fail_last(ctl, status));
    }
    for (int i = 0; i < ctl->argc; i++) {
        batch_add(batch, CAIRN_GET, ctl->argv[i], strlen(ctl->argv[i]), NULL, 0);
        batch->requests[i].consistency = CAIRN_SNAPSHOT;
        batch->requests[i].snapshot = tentative;
    }
    status = cairn_call_many(ctl_open(ctl), batch->requests, batch->count, batch->results);
    if (cairn_error(status)->is_retryable) { /* a read snapshot would need these partitions too */
        exit(ctl_fail_last(ctl, status));
    }
    bool is_valid = status == 0 || status == CAIRN_NOT_FOUND;
    for (size_t i = 0; i < batch->count; i++) {
        status = batch->results[i].status;
        is_valid = is_valid && (status == 0 || status == CAIRN_NOT_FOUND);
    }
    is_valid = is_valid && cairn_snapshot_validate(tentative) == 0;
    cairn_snapshot_close(tentative);
    if (!is_valid) {
        batch_clear(batch);
    }
    return is_valid;
}

int ctl_mget(struct ctl *ctl)
{
    struct batch batch;
    batch_init(&batch);
    json_t *list = ctl->output == CTL_JSON ? json_array() : NULL;
    uint64_t found = 0;
    int exit_code = 0;
    for (int i = 0; i < ctl->argc && exit_code == 0; i++) {
        exit_code = check_key(ctl->argv[i], strlen(ctl->argv[i]));
    }
    bool is_read = exit_code == 0 && read_validated(ctl, &batch);
    for (size_t i = 0; i < batch.count; i++) {
        print_found(ctl, &batch.requests[i], &batch.results[i], list);
        found += batch.results[i].status == 0;
    }
    exit_code = exit_code || is_read ? exit_code : ctl_open_snapshot(ctl);
    for (int i = 0; i < ctl->argc && exit_code == 0 && !is_read; i++) {
        batch_add(&batch, CAIRN_GET, ctl->argv[i], strlen(ctl->argv[i]), NULL, 0);
        if (batch.count == MGET_KEYS || i + 1 == ctl->argc) {
            exit_code = batch_send(ctl, &batch, &found);
            for (size_t j = 0; j < batch.count; j++) {
                const struct cairn_result *result = &batch.results[j];
                if (result->status || result->meta.version) { /* else the call was refused */
                    print_found(ctl, &batch.requests[j], result, list);
                }
            }
            batch_clear(&batch);
        }
    }
    if (list) {
        ctl_print_json(list, true);
    }
    batch_fini(&batch);
    return exit_code                      ? exit_code
           : found == (uint64_t)ctl->argc ? 0
                                          : cairn_error(CAIRN_NOT_FOUND)->exit_code;
}
