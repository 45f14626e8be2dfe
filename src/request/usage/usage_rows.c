/* See usage_rows.h. */
#include "request/usage/usage_rows.h"

#include "base/hash.h"
#include "base/quota.h"
#include "request/usage/key_walk.h"
#include "store/history/store_history.h"
#include "store/index/store_index.h"
#include "store/txn/txn_table.h"
#include "wire/usage_page.h"

#define PHASE(name) CAIRN__V1__USAGE_REQUEST__PHASE__##name

/* A page of keys ends at this size. The other phases cannot end everywhere, so at twice this size
 * they add further names to the prefix's own row. */
enum { PAGE_BYTES = 1 << 20 };

struct rows {
    struct key_walk walk;
    const struct request_host *host;
    const Cairn__V1__UsageRequest *asked;
    const struct rights_user *user;
    struct span prefix;
    struct mem_gate *gate;
    struct buf *page;
    struct hashtab ends; /* hash of kind and name → offset of the end of that row's head */
    size_t last_ends[USAGE_KINDS]; /* the same for the rows that were used last; 0: none */
    bool is_starved;
};

static struct span name_of(const struct rows *rows, struct span key)
{
    size_t size = rows->prefix.size;
    for (uint32_t level = 0; level < rows->asked->depth; level++) {
        const uint8_t *slash = memchr(key.data + size, '/', key.size - size);
        if (!slash) {
            return rows->asked->lists_keys ? key : span_of(key.data, size);
        }
        size = (size_t)(slash - key.data) + 1;
    }
    return span_of(key.data, size);
}

static bool is_row(const struct rows *rows, size_t end, const struct usage_row *row)
{
    const uint8_t *name = end != 0 ? rows->page->data + end : NULL;
    return name && name[-USAGE_ROW_HEAD_BYTES] == row->kind &&
           span_equal(span_of(name, get_u16(name - 2)), row->name);
}

/* Adds to the page's row of that kind and name. Returns false if out of memory. */
static bool add(struct rows *rows, const struct usage_row *row)
{
    size_t *last_end = &rows->last_ends[row->kind];
    if (!is_row(rows, *last_end, row)) {
        uint64_t hash = hash_key(row->kind, row->name);
        *last_end = (uintptr_t)hashtab_find(&rows->ends, hash);
        if (!is_row(rows, *last_end, row)) {
            size_t end = rows->page->size + USAGE_ROW_HEAD_BYTES;
            if (!hashtab_try_reserve(&rows->ends, rows->gate) ||
                !usage_page_add(rows->page, rows->gate, row)) {
                return false;
            }
            *last_end = end;
            hashtab_put(&rows->ends, hash, (void *)end); /* NOLINT(performance-no-int-to-ptr) */
            return true;
        }
    }
    uint8_t *head = rows->page->data + *last_end - USAGE_ROW_HEAD_BYTES;
    put_u64(head + USAGE_ROW_COUNT_AT, get_u64(head + USAGE_ROW_COUNT_AT) + row->count);
    put_u64(head + USAGE_ROW_BYTES_AT, get_u64(head + USAGE_ROW_BYTES_AT) + row->bytes);
    return true;
}

/* --- Keys */

static bool visit_key(struct key_walk *walk, struct span key, const struct record *record)
{
    struct rows *rows = container_of(walk, struct rows, walk);
    if (key.data[0] == INTERNAL_PREFIX[0] && span_has_prefix(key, span_of_string(INTERNAL_LINKS))) {
        return true; /* a linked inode counts under one of its names */
    }
    struct usage_row row = { USAGE_KEYS, 1, record_size(record), name_of(rows, key) };
    if (rows->page->size >= PAGE_BYTES) {
        walk->cost = KEY_WALK_PAGE_COST;
    }
    struct usage_row more = { USAGE_NAMES, 1, key_walk_overhead(key, record), row.name };
    if (span_has_prefix(key, span_of_string(INTERNAL_XATTRS))) {
        more = (struct usage_row){ USAGE_ELSEWHERE, 1, row.bytes, row.name };
    }
    bool is_link = attributes_are_name(&record->attributes);
    struct internal_id side =
        (is_link ? internal_content_of : internal_xattrs_of)(&record->attributes);
    struct usage_row named = { is_link ? USAGE_LINK : USAGE_XATTRS, side.number, row.name.size,
                               key };
    bool is_named = is_link || side.kind != INTERNAL_NONE;
    return add(rows, &row) && add(rows, &more) &&
           (!is_named || usage_page_add(rows->page, rows->gate, &named));
}

/* Returns as key_walk_range does. */
static int add_keys(struct rows *rows, struct err *err)
{
    uint8_t room[LIMIT_KEY_BYTES];
    struct span end = key_walk_end(rows->prefix, room);
    struct span from = span_of(rows->asked->from.data, rows->asked->from.len), next = { 0 };
    from = span_compare(from, rows->prefix) > 0 ? from : rows->prefix;
    int status = 0;
    do {
        struct span to = end;
        if (!span_has_prefix(from, rows->prefix) ||
            (rows->user && !rights_narrow(rows->user, false, &from, &to, &next))) {
            break;
        }
        status = key_walk_range(&rows->walk, from, to, err);
        from = next;
    } while (status == 0 && from.size > 0);
    return status;
}

/* --- History and replaced values */

static void add_old(struct rows *rows, enum usage_kind kind, struct span key, uint64_t bytes)
{
    bool is_listed = !rows->user || (key.size > 0 && rights_list(rows->user, key));
    if (is_listed && span_has_prefix(key, rows->prefix)) {
        bool has_name = key.size > 0 && rows->page->size < 2 * (size_t)PAGE_BYTES;
        struct usage_row row = { kind, 1, bytes, has_name ? name_of(rows, key) : rows->prefix };
        rows->is_starved = rows->is_starved || !add(rows, &row);
    }
}

static void visit_change(void *ctx, const struct history_usage *usage)
{
    add_old(ctx, USAGE_HISTORY, usage->key, usage->bytes);
    if (!usage->is_ruled) {
        add_old(ctx, USAGE_SNAPSHOTS, usage->key, usage->bytes);
    }
}

static int add_replaced(struct rows *rows, const struct list *items, struct err *err)
{
    LIST_FOR(link, items)
    {
        struct span key;
        uint64_t bytes;
        int status = store_large_usage(
            rows->walk.store, container_of(link, struct large_item, link), &key, &bytes, err);
        if (status == 0) {
            add_old(rows, USAGE_REPLACED, quota_charged_key(key), bytes);
        } else if (status != ERR_NOT_FOUND) { /* L4 in store_large.c */
            return status;
        }
    }
    return 0;
}

/* --- Indexes and the store */

static void add_indexes(struct rows *rows)
{
    for (size_t i = 0; i < store_indexes_count(rows->host->store); i++) {
        struct span prefix;
        uint64_t bytes = store_index_bytes(rows->walk.store, i, &prefix);
        if (bytes > 0) {
            add_old(rows, USAGE_INDEXES, prefix, bytes);
        }
    }
}

/* The replicas of a node share its pages, so each partition stands for an equal part of them. */
static void add_store(struct rows *rows)
{
    const struct request_host *host = rows->host;
    uint64_t bytes = store_stored_bytes(host->store) + store_unflushed_bytes(host->store), count = 0;
    for (size_t i = 1; i < host->groups->count; i++) {
        count += host->groups->replicas[i] != NULL;
    }
    CHECK(count > 0);
    add_old(rows, USAGE_STORE, span_of(NULL, 0), bytes / count);
}

/* --- Pages */

/* Returns 1 if the page is full, 0 if the phase has ended, or an error. */
static int run_phase(struct rows *rows, Cairn__V1__UsageResponse *next, struct err *err)
{
    struct store_replica *store = rows->walk.store;
    if (next->phase == PHASE(KEYS)) {
        int status = add_keys(rows, err);
        next->from = (ProtobufCBinaryData){ rows->walk.next.size,
                                            (uint8_t *)(uintptr_t)rows->walk.next.data };
        return status;
    }
    if (next->phase == PHASE(HISTORY)) {
        return store_history_survey_changes(store, rows->prefix, &next->after, visit_change, rows,
                                            err);
    }
    add_indexes(rows);
    add_store(rows);
    int status = add_replaced(rows, &store_replica_txns(store)->notes, err);
    return status ? status : add_replaced(rows, &store_replica_txns(store)->uploads, err);
}

int usage_rows_make(const struct request *request, const Cairn__V1__UsageRequest *asked,
                    const struct rights_user *user, struct store_replica *store, struct buf *page,
                    Cairn__V1__UsageResponse *next, struct err *err)
{
    struct rows rows = {
        .walk = { .store = store, .now_us = env_now_us(request->host->env), .visit = visit_key },
        .host = request->host,
        .asked = asked,
        .user = user,
        .prefix = span_of(asked->prefix.data, asked->prefix.len),
        .gate = env_gate(request->host->env, MEM_SCAN),
        .page = page,
    };
    int status = 0;
    next->phase = asked->phase;
    next->after = asked->after;
    next->has_all = true;
    while (next->phase < PHASE(DONE) && (status = run_phase(&rows, next, err)) == 0) {
        next->phase++;
    }
    hashtab_fini(&rows.ends);
    if (rows.is_starved) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a page of usage");
    }
    return status < 0 ? status : 0;
}
