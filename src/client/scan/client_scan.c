/* The scan functions of cairn.h: a cursor (client_cursor.h) over stream.c. This file hides
 * the directory of linked inodes, resolves hard links and large values, and applies a query's
 * filter to the resolved values. Any error ends a scan. */
#include <stdio.h>
#include <string.h>

#include "base/reference.h"
#include "client/client_cursor.h"
#include "client/core_private.h"
#include "client/cursor.h"
#include "client/large/whole_values.h"
#include "client/scan/client_query.h"
#include "client/scan/scan_members.h"
#include "client/scan/scan_memory.h"
#include "client/scan/scan_numbers.h"
#include "client/scan/scan_query.h"
#include "client/scan/stream.h"
#include "client/trouble.h"
#include "wire/scan_page.h"

struct cairn_scan {
    struct client_cursor base;
    struct core_scan *scan, *rest; /* rest: the second scan (see shared_begin), or NULL */
    uint64_t limit, given, counted, counted_bytes; /* totals of both scans; limit 0 means none */
    /* is_second: `scan` is now the second scan. may_be_denied: the first one was denied. */
    bool is_second, may_be_denied;
    struct cairn_request get; /* the request that reads through a hard link */
    struct cairn_snapshot snapshot;
    bool wants_references;
    bool is_folded;
    size_t prefix_size;
    struct cairn_entry entry; /* the entry whose value is being fetched */
    /* With a query. The limit applies after a filter, which needs the values even if the caller does
     * not. */
    struct cairn_query_counts first_counts; /* of the first scan, once it has ended */
    uint64_t query_limit, query_given;
    bool has_query, has_filter, hides_values, hides_meta;
};

/* The directory of linked inodes (files/names.c) is internal. A program that scans all keys to
 * change or delete them should see each file once per hard link, and nothing else. So a scan that
 * does not start inside that directory skips it, by running as two scans: one over the keys before
 * it and one over the keys after it. */
static const char shared_begin[] = CAIRN_NAMES_FOLDER;
enum { SHARED_BYTES = sizeof shared_begin - 1 };

static bool has_shared(const struct cairn_scan_options *options)
{
    struct span begin = span_of(shared_begin, SHARED_BYTES),
                prefix = span_of(options->prefix, options->prefix_size),
                from = span_of(options->from, options->from_size),
                to = span_of(options->to, options->to_size);
    return !options->references && prefix.size < begin.size && span_has_prefix(begin, prefix) &&
           span_compare(from, begin) < 0 &&
           (to.size == 0 || (span_compare(to, begin) > 0 && !span_has_prefix(to, begin)));
}

static int open_both(struct cairn_scan *scan, const struct cairn_scan_options *options,
                     uint64_t now_us)
{
    struct core *core = scan->base.cairn->core;
    char shared_end[SHARED_BYTES];
    struct cairn_scan_options before = *options, behind = *options;
    memcpy(shared_end, shared_begin, SHARED_BYTES);
    shared_end[SHARED_BYTES - 1]++; /* the first key after the directory */
    before.to = shared_begin;
    behind.from = shared_end;
    before.to_size = behind.from_size = SHARED_BYTES;
    int status = core_scan_open(core, options->reverse ? &behind : &before, now_us, &scan->scan);
    if (status == 0) {
        status = core_scan_open(core, options->reverse ? &before : &behind, now_us, &scan->rest);
    }
    if (status != 0 && scan->scan) {
        core_scan_close(scan->scan);
    }
    return status;
}

static int scan_open(struct client_cursor *base, const void *given, uint64_t now_us)
{
    struct cairn_scan *scan = container_of(base, struct cairn_scan, base);
    const struct cairn_scan_options *options = given;
    int status = has_shared(options)
                     ? open_both(scan, options, now_us)
                     : core_scan_open(base->cairn->core, options, now_us, &scan->scan);
    if (status) {
        return status;
    }
    base->inner = core_scan_cursor(scan->scan);
    scan->limit = scan->rest ? options->limit : 0;
    scan->wants_references = options->references;
    scan->get = (struct cairn_request){ .verb = options->meta_only ? CAIRN_GET_META : CAIRN_GET,
                                        .consistency = options->consistency,
                                        .timeout_ms = options->timeout_ms };
    if (options->consistency == CAIRN_SNAPSHOT) {
        scan->snapshot = *options->snapshot;
        scan->get.snapshot = &scan->snapshot;
    } else {
        scan->get.max_staleness_ms = options->max_staleness_ms;
    }
    return 0;
}

void client_scan_only(struct cairn_scan *scan, bool (*wants)(void *arg, size_t partition),
                      void *arg)
{
    core_scan_only(scan->scan, wants, arg);
    if (scan->rest) {
        core_scan_only(scan->rest, wants, arg);
    }
}

_Static_assert((int)CAIRN_NUMBERS_MAX == (int)LIMIT_SCAN_NUMBERS &&
                   CAIRN_NUMBERS_PREFIX_BYTES_MAX + KEY_NUMBER_BYTES_MAX == LIMIT_KEY_BYTES,
               "scan_numbers.h states the limits");

void cairn_scan_only_numbers(struct cairn_scan *scan, const struct cairn_numbers *numbers)
{
    struct key_numbers keys = { span_of(numbers->prefix, numbers->prefix_size), numbers->first,
                                numbers->count };
    stream_only_numbers(scan->scan, &keys);
    if (scan->rest) {
        stream_only_numbers(scan->rest, &keys);
    }
}

static void name_purged_key(const struct cairn_scan *scan)
{
    char text[160] = "";
    const uint8_t *key = scan->entry.key;
    for (size_t i = 0; i < scan->entry.key_size && i + 1 < sizeof text; i++) {
        text[i] = (char)(key[i] >= ' ' && key[i] < 0x7f ? key[i] : '?');
    }
    core_set_error(scan->base.inner->core, ERR_PURGED, text);
}

/* Completes the entry of a hard link with the value and metadata of its inode. Returns 1 on
 * success, 0 if the file has been deleted meanwhile, ERR_BUSY, or another error. */
static int take_named(struct cairn_scan *scan, struct cairn_entry *entry)
{
    struct inode_read *inode = &scan->base.inode;
    const struct cairn_result *result = &inode->result;
    if (inode->state == INODE_READING) {
        return ERR_BUSY;
    }
    if (result->status != 0) {
        int status = result->status == ERR_NOT_FOUND ? 0 : result->status;
        if (status == ERR_PURGED) { /* the caller does not know the key yet */
            name_purged_key(scan);
        }
        if (status == 0) { /* a scan that ends below its limit must have reached the range's end */
            scan->given--;
            stream_discount_entry(scan->scan);
        }
        client_cursor_end_inode(&scan->base);
        return status;
    }
    inode->state = INODE_RETURNED;
    *entry = scan->entry;
    entry->meta = result->meta;
    entry->value = result->value;
    entry->value_size = result->value_size;
    return 1;
}

/* Returns the next entry of the first scan or, once that has ended, of the second. */
static int next_of_both(struct cairn_scan *scan, struct cairn_entry *entry)
{
    if (scan->limit != 0 && scan->given == scan->limit) {
        return 0;
    }
    int status = core_scan_try(scan->scan, entry);
    if ((status == 0 || status == ERR_DENIED) && scan->rest) {
        scan->may_be_denied = status == ERR_DENIED;
        scan->first_counts = cairn_scan_query_counts(scan);
        scan->counted += core_scan_counted(scan->scan);
        scan->counted_bytes += core_scan_counted_bytes(scan->scan);
        core_scan_close(scan->scan);
        scan->scan = scan->rest;
        scan->base.inner = core_scan_cursor(scan->scan);
        scan->rest = NULL;
        scan->is_second = true;
        status = core_scan_try(scan->scan, entry);
    }
    if (status == ERR_DENIED && scan->is_second && !scan->may_be_denied) {
        status = 0; /* only this part was denied, so the scan as a whole ends normally */
    }
    scan->given += status == 1;
    return status;
}

/* Whether the entry is a subdirectory, which exists even if its marker is a link that has gone. */
static bool is_subdirectory(const struct cairn_scan *scan, const struct cairn_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    return scan->is_folded && scan_page_subdirectory(key, scan->prefix_size).size > 0;
}

/* Returns the next entry. For a hard link, first reads the linked inode. */
static int next_entry(struct cairn_scan *scan, struct cairn_entry *entry)
{
    for (;;) {
        if (scan->base.inode.state == INODE_READING || scan->base.inode.state == INODE_READ) {
            int status = take_named(scan, entry);
            if (status != 0) {
                return status;
            }
        }
        client_cursor_end_inode(&scan->base);
        int status = next_of_both(scan, entry);
        if (status != 1 || entry->meta.attributes.form != CAIRN_NAME || scan->wants_references ||
            is_subdirectory(scan, entry)) {
            return status;
        }
        scan->entry = *entry;
        scan->get.key = entry->key;
        scan->get.key_size = entry->key_size;
        status = client_cursor_begin_inode(&scan->base, &scan->get);
        if (status != ERR_BUSY) {
            return status;
        }
    }
}

/* A filter reads only the start of a value that is too large to be read whole. */
static int begin_value(struct cairn_scan *scan)
{
    enum { PEEK_BYTES = 4096 };
    const struct cairn_entry *entry = &scan->entry;
    struct span reference = span_of(entry->value, entry->value_size);
    uint64_t size = reference_size(reference);
    bool peeks =
        scan->has_filter && size > PEEK_BYTES && !whole_values_allow(scan->base.cairn->core, size);
    return client_cursor_begin_value(&scan->base, span_of(entry->key, entry->key_size), reference,
                                     peeks ? PEEK_BYTES : size);
}

/* Returns the next entry with its whole value; but see judge_start. */
static int next_resolved(struct cairn_scan *scan, struct cairn_entry *entry)
{
    struct value_read *large = &scan->base.large;
    int status;
    if (large->content) {
        status = client_cursor_read_value(&scan->base);
    } else {
        client_cursor_end_value(&scan->base);
        status = next_entry(scan, entry);
        if (status < 0 && status != ERR_BUSY) {
            cursor_fail(scan->base.inner, status);
        }
        if (status != 1 || !entry->value || entry->meta.attributes.form != CAIRN_LARGE ||
            scan->wants_references || scan->base.inode.state == INODE_RETURNED) {
            return status;
        }
        scan->entry = *entry;
        status = begin_value(scan);
    }
    if (status < 0 && status != ERR_BUSY) {
        cursor_fail(scan->base.inner, status);
    }
    *entry = scan->entry;
    entry->value = large->value;
    entry->value_size = large->size;
    return status;
}

/* Returns 1 if the entry passes the scan's filter, 0 if not, or an error. */
static int apply_filter(struct cairn_scan *scan, const struct cairn_entry *entry)
{
    struct query_row *row = &core_scan_query(scan->scan)->run.row;
    enum query_verdict verdict = query_row_judge(row, span_of(entry->key, entry->key_size),
                                                 span_of(entry->value, entry->value_size));
    if (verdict != QUERY_UNDECIDED) {
        return verdict == QUERY_YES;
    }
    int status = row->is_too_deep ? ERR_LIMIT : ERR_NO_MEMORY;
    char detail[LIMIT_KEY_BYTES + 80];
    snprintf(detail, sizeof detail, "the JSON of key %.*s is nested more than %d deep",
             (int)entry->key_size, (const char *)entry->key, LIMIT_QUERY_JSON_DEPTH);
    core_scan_fail_with(scan->scan, status, row->is_too_deep ? detail : NULL);
    return status;
}

/* A filter need not wait for the rest of a large value that begins like no JSON object. */
static bool is_fetch_useless(const struct cairn_scan *scan)
{
    const struct value_read *large = &scan->base.large;
    return scan->has_filter && large->content &&
           !json_may_be_object(span_of(large->value, large->filled));
}

/* The entry has only the start of its value. Returns 0 if no filter can match it, or an error. */
static int judge_start(struct cairn_scan *scan, const struct cairn_entry *entry)
{
    if (!json_may_be_object(span_of(entry->value, entry->value_size))) {
        return 0;
    }
    int status = whole_values_refuse(scan->base.cairn->core, span_of(entry->key, entry->key_size),
                                     entry->meta.size);
    cursor_fail(scan->base.inner, status);
    return status;
}

static int next_of_query(struct cairn_scan *scan, struct cairn_entry *entry)
{
    int status = 0;
    while (status == 0 && (scan->query_limit == 0 || scan->query_given < scan->query_limit)) {
        status = next_resolved(scan, entry);
        if (status == ERR_BUSY && is_fetch_useless(scan)) {
            client_cursor_end_value(&scan->base);
            status = 0;
        } else if (status != 1) {
            return status;
        } else if (scan->base.large.value && entry->value_size < entry->meta.size) {
            status = judge_start(scan, entry);
        } else if (scan->has_filter) {
            status = apply_filter(scan, entry);
        }
    }
    if (status == 1 && scan->hides_values) {
        entry->value = NULL;
        entry->value_size = 0;
        entry->meta = scan->hides_meta ? (struct cairn_meta){ 0 } : entry->meta;
    }
    scan->query_given += status == 1;
    return status;
}

static int scan_try(struct client_cursor *base, void *entry)
{
    struct cairn_scan *scan = container_of(base, struct cairn_scan, base);
    return scan->has_query ? next_of_query(scan, entry) : next_resolved(scan, entry);
}

/* If only one of the two scans is denied, that is not an error. */
static bool scan_tolerates(const struct client_cursor *base, int status)
{
    const struct cairn_scan *scan = container_of(base, struct cairn_scan, base);
    return status == ERR_DENIED &&
           (scan->rest != NULL || (scan->is_second && !scan->may_be_denied));
}

static void scan_close(struct client_cursor *base)
{
    struct cairn_scan *scan = container_of(base, struct cairn_scan, base);
    core_scan_close(scan->scan);
    if (scan->rest) {
        core_scan_close(scan->rest);
    }
}

static const struct client_cursor_kind scan_kind = {
    .size = sizeof(struct cairn_scan),
    .open = scan_open,
    .try_next = scan_try,
    .close = scan_close,
    .tolerates = scan_tolerates,
};

int cairn_scan_open(struct cairn *cairn, const struct cairn_scan_options *options,
                    struct cairn_scan **out)
{
    int status;
    struct cairn_scan *scan = client_cursor_open(cairn, &scan_kind, options, &status);
    if (status == 0) {
        *out = scan;
    }
    return status;
}

int cairn_scan_directory(struct cairn *cairn, const struct cairn_scan_options *options,
                         struct cairn_scan **out)
{
    if (options->shape || !(options->keys_only || options->meta_only)) {
        return ERR_USAGE;
    }
    int status = cairn_scan_open(cairn, options, out);
    if (status != 0) {
        return status;
    }
    struct cairn_scan *scan = *out;
    scan->is_folded = true;
    scan->prefix_size = options->prefix_size;
    core_scan_fold(scan->scan, options->prefix_size);
    if (scan->rest) {
        core_scan_fold(scan->rest, options->prefix_size);
    }
    return 0;
}

int cairn_scan_try(struct cairn_scan *scan, struct cairn_entry *entry)
{
    return client_cursor_try(&scan->base, entry);
}

int cairn_scan_fetch(struct cairn_scan *scan, void (*done)(void *arg, int status), void *arg)
{
    return client_cursor_fetch(&scan->base, done, arg);
}

int cairn_scan_next(struct cairn_scan *scan, struct cairn_entry *entry)
{
    int status = client_cursor_next(&scan->base, entry, -1);
    if (status == 1 && core_scan_wants_page(scan->scan)) {
        cairn_step(scan->base.cairn); /* request the next page while the caller works on this one */
    }
    return status;
}

void cairn_scan_close(struct cairn_scan *scan)
{
    client_cursor_close(&scan->base);
}

int cairn_scan_query(struct cairn *cairn, const struct cairn_scan_options *options,
                     const struct cairn_query *query, struct cairn_scan **out)
{
    bool hides_values = options->keys_only || options->meta_only;
    if (options->shape || options->references || (hides_values && !query->where) ||
        (unsigned)query->order > CAIRN_GATHERED) {
        return ERR_USAGE;
    }
    struct cairn_scan_options whole = *options;
    whole.keys_only = whole.meta_only = false;
    whole.limit = 0;
    struct arena arena = { 0 };
    struct span packed;
    struct cairn_scan *scan = NULL;
    int status = client_query_pack(query, &arena, &packed);
    status = status ? status : cairn_scan_open(cairn, &whole, &scan);
    status = status ? status : core_scan_set_query(scan->scan, packed, query->order);
    if (status == 0 && scan->rest) {
        status = core_scan_set_query(scan->rest, packed, query->order);
    }
    arena_fini(&arena);
    if (status == 0) {
        scan->query_limit = options->limit;
        scan->has_query = true;
        scan->has_filter = query->where != NULL;
        scan->hides_values = hides_values;
        scan->hides_meta = options->keys_only;
        *out = scan;
    } else if (scan) {
        cairn_scan_close(scan);
    }
    return status;
}

const struct cairn_partial *cairn_scan_partial(const struct cairn_scan *scan)
{
    return scan->has_query ? &core_scan_query(scan->scan)->group : NULL;
}

struct cairn_query_counts cairn_scan_query_counts(const struct cairn_scan *scan)
{
    struct cairn_query_counts counts = scan->first_counts;
    if (scan->has_query) {
        const struct cairn_query_counts *more = &core_scan_query(scan->scan)->counts;
        counts.examined += more->examined;
        counts.sent += more->sent;
        counts.groups += more->groups;
    }
    return counts;
}

uint64_t cairn_scan_possible_fields(const struct cairn_scan *scan)
{
    if (!scan->has_query) {
        return 0;
    }
    /* An index passes over records, and a scan that was continued has lost its first part. */
    if (cairn_scan_index(scan) != 0 || scan->first_counts.examined > 0) {
        return UINT64_MAX;
    }
    return core_scan_query(scan->scan)->possible_fields;
}

uint64_t cairn_scan_index(const struct cairn_scan *scan)
{
    return scan->has_query ? core_scan_query(scan->scan)->index : 0;
}

uint64_t cairn_scan_staleness_ms(const struct cairn_scan *scan)
{
    return core_scan_staleness_ms(scan->scan);
}

uint32_t cairn_scan_partitions(const struct cairn_scan *scan, uint32_t *all)
{
    return core_scan_partitions(scan->scan, all);
}

uint64_t cairn_scan_counted(const struct cairn_scan *scan)
{
    return scan->counted + core_scan_counted(scan->scan);
}

uint64_t cairn_scan_counted_bytes(const struct cairn_scan *scan)
{
    return scan->counted_bytes + core_scan_counted_bytes(scan->scan);
}

size_t scan_memory_bytes(const struct cairn_scan *scan)
{
    return core_scan_held_bytes(scan->scan);
}
