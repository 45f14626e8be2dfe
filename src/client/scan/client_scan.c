/* The scan and watch functions of cairn.h. They wrap scan/stream.c and watch/watcher.c,
 * which return records as they are stored. This file resolves two kinds of record before the caller
 * sees them: it fetches the chunks of a large value, and reads the linked inode of a hard link.
 *
 * cairn_scan_try and cairn_watch_try do the work and return ERR_BUSY while they wait for a node.
 * Event-driven programs (the mount, the HTTP gateway) then call the …_fetch function, and the
 * blocking …_next functions do the same in a loop. The scan or watch owns every key and value that
 * it returns, and they are valid until the next call on it. An error ends a scan. A large value
 * whose chunks are already gone does not end a watch: the change is returned without its value. */
#include <stdio.h>
#include <string.h>

#include "base/name.h"
#include "client/client_private.h"
#include "client/scan/client_query.h"
#include "client/large/content.h"
#include "client/scan/scan_query.h"

/* The fetch of a large value for which a scan or a watch returned only the reference. */
struct fetching {
    struct core_content *content; /* NULL if no fetch is in progress */
    uint8_t *value;
    size_t size, filled;
    void (*done)(void *arg, int status);
    void *done_arg;
};

/* The read of the linked inode for a hard link that a scan or watch found (files/names.c). */
struct asking {
    enum { ASKING_NOT, ASKING, ASKING_DONE, ASKING_RETURNED } state;
    uint64_t request;
    struct cairn_result result;
    void (*done)(void *arg, int status);
    void *done_arg;
};

struct cairn_scan {
    struct cairn *cairn;
    struct core_scan *scan, *rest; /* rest: the second scan (see shared_begin), or NULL */
    uint64_t limit, given, counted, counted_bytes; /* totals of both scans; limit 0 means none */
    void (*fetched)(void *arg, int status);
    void *fetched_arg;
    /* is_second: `scan` is now the second scan. may_be_denied: the first one was denied. */
    bool is_second, may_be_denied;
    struct cairn_request question; /* the request that reads through a hard link */
    struct cairn_snapshot snapshot;
    bool wants_references;
    struct cairn_entry entry; /* the entry whose value is being fetched */
    struct fetching fetching;
    struct asking asking;
    /* With a query. The limit applies after a filter, which needs the values even if the caller does
     * not. */
    struct cairn_query_counts first_counts; /* of the first scan, once it has ended */
    uint64_t query_limit, query_given;
    bool has_query, has_filter, hides_values, hides_meta;
};

struct cairn_watch {
    struct cairn *cairn;
    struct core_watch *watch;
    struct cairn_change change; /* the change whose value is being fetched */
    bool is_pending;            /* `change` was taken from the core but not returned yet */
    int status;                 /* the error that kept `change` from being returned */
    struct fetching fetching;
    bool meta_only;
    struct asking asking;
};

/* --- Hard links */

static void answered(void *arg, struct cairn_result *result)
{
    struct asking *asking = arg;
    void (*done)(void *arg, int status) = asking->done;
    asking->state = ASKING_DONE;
    asking->result = *result;
    result->value = NULL; /* `asking` owns the value now */
    asking->done = NULL;
    if (done) {
        done(asking->done_arg, 0);
    }
}

static void end_asking(struct cairn *cairn, struct asking *asking)
{
    if (asking->state == ASKING) {
        core_abandon(cairn->core, asking->request);
    }
    cairn_result_free(&asking->result);
    *asking = (struct asking){ 0 };
}

/* Submits the read. Returns ERR_BUSY if it was submitted, or another error if not. */
static int begin_asking(struct cairn *cairn, struct asking *asking,
                        const struct cairn_request *question)
{
    asking->state = ASKING;
    int status = cairn_submit(cairn, question, answered, asking, &asking->request);
    if (status != 0) {
        asking->state = ASKING_NOT;
    }
    return status != 0 ? status : ERR_BUSY;
}

/* --- Scans */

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

static int open_both(struct cairn_scan *scan, const struct cairn_scan_options *options)
{
    struct core *core = scan->cairn->core;
    char shared_end[SHARED_BYTES];
    struct cairn_scan_options before = *options, behind = *options;
    memcpy(shared_end, shared_begin, SHARED_BYTES);
    shared_end[SHARED_BYTES - 1]++; /* the first key after the directory */
    before.to = shared_begin;
    behind.from = shared_end;
    before.to_size = behind.from_size = SHARED_BYTES;
    int status =
        core_scan_open(core, options->reverse ? &behind : &before, sockets_now_us(), &scan->scan);
    if (status == 0) {
        status = core_scan_open(core, options->reverse ? &before : &behind, sockets_now_us(),
                                &scan->rest);
    }
    if (status != 0 && scan->scan) {
        core_scan_close(scan->scan);
    }
    return status;
}

int cairn_scan_open(struct cairn *cairn, const struct cairn_scan_options *options,
                    struct cairn_scan **out)
{
    struct cairn_scan *scan = MEM_TRY_NEW(NULL, struct cairn_scan);
    if (!scan) {
        return ERR_NO_MEMORY;
    }
    scan->cairn = cairn;
    int status = has_shared(options)
                     ? open_both(scan, options)
                     : core_scan_open(cairn->core, options, sockets_now_us(), &scan->scan);
    if (status) {
        mem_free(scan);
        return status;
    }
    *out = scan;
    (*out)->limit = scan->rest ? options->limit : 0;
    (*out)->wants_references = options->references;
    (*out)->question =
        (struct cairn_request){ .verb = options->meta_only ? CAIRN_GET_META : CAIRN_GET,
                                .consistency = options->consistency,
                                .timeout_ms = options->timeout_ms };
    if (options->consistency == CAIRN_SNAPSHOT) {
        (*out)->snapshot = *options->snapshot;
        (*out)->question.snapshot = &(*out)->snapshot;
    } else {
        (*out)->question.max_staleness_ms = options->max_staleness_ms;
    }
    return 0;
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

/* Continues the fetch. Returns 1 when the value is complete, ERR_BUSY, or another error. */
static int go_on_fetching(struct fetching *fetching)
{
    int64_t got = 1;
    while (got > 0) {
        got = core_content_read(fetching->content, fetching->filled,
                                fetching->value + fetching->filled,
                                fetching->size - fetching->filled);
        fetching->filled += got > 0 ? (size_t)got : 0;
    }
    if (got != ERR_BUSY) {
        core_content_close(fetching->content);
        fetching->content = NULL;
    }
    return got == 0 ? 1 : (int)got;
}

static void end_fetching(struct fetching *fetching)
{
    core_content_close(fetching->content);
    mem_free(fetching->value);
    *fetching = (struct fetching){ 0 };
}

/* Starts the fetch. Returns the same as go_on_fetching. */
static int begin_fetching(struct cairn *cairn, struct fetching *fetching, const void *reference,
                          size_t size)
{
    int status = core_content_open(cairn->core, span_of(NULL, 0), span_of(reference, size), true,
                                   &fetching->content);
    if (status) {
        return status;
    }
    fetching->size = (size_t)core_content_size(fetching->content);
    fetching->value = mem_try_alloc(NULL, fetching->size + 1);
    return fetching->value ? go_on_fetching(fetching) : ERR_NO_MEMORY;
}

static void value_moved(void *arg)
{
    struct fetching *fetching = arg;
    fetching->done(fetching->done_arg, 0);
}

static void wait_for_value(struct fetching *fetching, void (*done)(void *arg, int status),
                           void *arg)
{
    fetching->done = done;
    fetching->done_arg = arg;
    core_content_fetch(fetching->content, value_moved, fetching);
}

/* Completes the entry of a hard link with the value and metadata of its inode. Returns 1 on
 * success, 0 if the file has been deleted meanwhile, ERR_BUSY, or another error. */
static int take_named(struct cairn_scan *scan, struct cairn_entry *entry)
{
    struct asking *asking = &scan->asking;
    const struct cairn_result *result = &asking->result;
    if (asking->state == ASKING) {
        return ERR_BUSY;
    }
    if (result->status != 0) {
        int status = result->status == ERR_NOT_FOUND ? 0 : result->status;
        end_asking(scan->cairn, asking);
        return status;
    }
    asking->state = ASKING_RETURNED;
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

/* Returns the next entry. For a hard link, first reads the linked inode. */
static int next_entry(struct cairn_scan *scan, struct cairn_entry *entry)
{
    for (;;) {
        if (scan->asking.state == ASKING || scan->asking.state == ASKING_DONE) {
            int status = take_named(scan, entry);
            if (status != 0) {
                return status;
            }
        }
        end_asking(scan->cairn, &scan->asking);
        int status = next_of_both(scan, entry);
        if (status != 1 || entry->meta.attributes.form != CAIRN_NAME || scan->wants_references) {
            return status;
        }
        scan->entry = *entry;
        scan->question.key = entry->key;
        scan->question.key_size = entry->key_size;
        status = begin_asking(scan->cairn, &scan->asking, &scan->question);
        if (status != ERR_BUSY) {
            return status;
        }
    }
}

/* Returns the next entry with its whole value. */
static int next_resolved(struct cairn_scan *scan, struct cairn_entry *entry)
{
    struct fetching *fetching = &scan->fetching;
    int status;
    sockets_touch(scan->cairn->sockets); /* the scan may need to request a page now */
    if (fetching->content) {
        status = go_on_fetching(fetching);
    } else {
        end_fetching(fetching);
        status = next_entry(scan, entry);
        if (status < 0 && status != ERR_BUSY) {
            core_scan_fail(scan->scan, status);
        }
        if (status != 1 || !entry->value || entry->meta.attributes.form != CAIRN_LARGE ||
            scan->wants_references || scan->asking.state == ASKING_RETURNED) {
            return status;
        }
        scan->entry = *entry;
        status = begin_fetching(scan->cairn, fetching, entry->value, entry->value_size);
    }
    if (status < 0 && status != ERR_BUSY) {
        core_scan_fail(scan->scan, status);
    }
    *entry = scan->entry;
    entry->value = fetching->value;
    entry->value_size = fetching->size;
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
    const struct fetching *fetching = &scan->fetching;
    return scan->has_filter && fetching->content &&
           !json_may_be_object(span_of(fetching->value, fetching->filled));
}

static int next_of_query(struct cairn_scan *scan, struct cairn_entry *entry)
{
    int status = 0;
    while (status == 0 && (scan->query_limit == 0 || scan->query_given < scan->query_limit)) {
        status = next_resolved(scan, entry);
        if (status == ERR_BUSY && is_fetch_useless(scan)) {
            end_fetching(&scan->fetching);
            status = 0;
        } else if (status != 1) {
            return status;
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

int cairn_scan_try(struct cairn_scan *scan, struct cairn_entry *entry)
{
    return scan->has_query ? next_of_query(scan, entry) : next_resolved(scan, entry);
}

/* If only one of the two scans is denied, that is not an error: cairn_scan_try continues. */
static void part_fetched(void *arg, int status)
{
    struct cairn_scan *scan = arg;
    bool goes_on =
        status == ERR_DENIED && (scan->rest != NULL || (scan->is_second && !scan->may_be_denied));
    scan->fetched(scan->fetched_arg, goes_on ? 0 : status);
}

int cairn_scan_fetch(struct cairn_scan *scan, void (*done)(void *arg, int status), void *arg)
{
    sockets_touch(scan->cairn->sockets);
    if (scan->fetching.content) {
        wait_for_value(&scan->fetching, done, arg);
        return 0;
    }
    if (scan->asking.state == ASKING) {
        scan->asking.done = done;
        scan->asking.done_arg = arg;
        return 0;
    }
    int status = core_scan_fetch(scan->scan, part_fetched, scan, sockets_now_us());
    if (status == 0) { /* the callback comes from a later step */
        scan->fetched = done;
        scan->fetched_arg = arg;
    }
    return status;
}

static void scan_fetched(void *arg, int status)
{
    *(bool *)arg = true;
}

int cairn_scan_next(struct cairn_scan *scan, struct cairn_entry *entry)
{
    struct cairn *cairn = scan->cairn;
    for (;;) {
        int status = cairn_scan_try(scan, entry);
        if (status == 1 && core_scan_wants_page(scan->scan)) {
            cairn_step(cairn); /* request the next page now, while the caller works on this one */
        }
        if (status != CAIRN_BUSY) {
            return status;
        }
        bool is_done = false;
        status = cairn_scan_fetch(scan, scan_fetched, &is_done);
        if (status) {
            return status; /* a cairn_scan_fetch is pending; the two styles cannot be mixed */
        }
        while (!is_done) {
            status = client_turn(cairn, &is_done);
            if (status) {
                end_fetching(&scan->fetching);
                end_asking(cairn, &scan->asking);
                core_scan_fail(scan->scan, status);
                return status;
            }
        }
    }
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

void cairn_scan_close(struct cairn_scan *scan)
{
    end_fetching(&scan->fetching);
    end_asking(scan->cairn, &scan->asking);
    core_scan_close(scan->scan);
    if (scan->rest) {
        core_scan_close(scan->rest);
    }
    mem_free(scan);
}

/* --- Watches */

int cairn_watch_open(struct cairn *cairn, const struct cairn_watch_options *options,
                     struct cairn_watch **out)
{
    struct core_watch *watch;
    sockets_touch(cairn->sockets);
    int status = core_watch_open(cairn->core, options, sockets_now_us(), &watch);
    if (status) {
        return status;
    }
    *out = MEM_TRY_NEW(NULL, struct cairn_watch);
    if (!*out) {
        core_watch_close(watch);
        return ERR_NO_MEMORY;
    }
    (*out)->cairn = cairn;
    (*out)->watch = watch;
    (*out)->meta_only = options->meta_only;
    return 0;
}

static int ask_for_change(struct cairn_watch *watch)
{
    struct cairn_request question = { .verb = watch->meta_only ? CAIRN_GET_META : CAIRN_GET,
                                      .key = watch->change.key,
                                      .key_size = watch->change.key_size };
    return begin_asking(watch->cairn, &watch->asking, &question);
}

/* Returns the next change. A hard link is reported with the current state of its inode. */
static int next_change(struct cairn_watch *watch, struct cairn_change *change)
{
    struct asking *asking = &watch->asking;
    if (asking->state == ASKING) {
        return ERR_BUSY;
    }
    if (asking->state != ASKING_DONE) {
        end_asking(watch->cairn, asking);
        int status = core_watch_try(watch->watch, change);
        if (status != 1 || change->meta.attributes.form != CAIRN_NAME) {
            return status;
        }
        watch->change = *change;
        watch->is_pending = true;
        return ask_for_change(watch);
    }
    if (cairn_error(asking->result.status)->is_retryable) { /* a watch outlives outages */
        asking->state = ASKING_NOT;
        return ask_for_change(watch);
    }
    const struct cairn_result *result = &asking->result;
    asking->state = ASKING_RETURNED;
    *change = watch->change;
    change->meta.version &= ~NAME_VERSION;
    if (result->status == 0) { /* otherwise the file is gone, and its deletion follows */
        change->meta.version = result->meta.version;
        change->meta.attributes = result->meta.attributes;
        change->meta.size = result->meta.size;
        if (change->kind == CAIRN_CHANGE_PRESENT) { /* no change, so it has the file's time */
            change->meta.time_us = result->meta.time_us;
        }
    }
    change->value = result->value;
    change->value_size = result->value_size;
    return 1;
}

/* Returns the next change with its whole value. */
static int next_with_value(struct cairn_watch *watch, struct cairn_change *change)
{
    struct fetching *fetching = &watch->fetching;
    int status;
    if (fetching->content) {
        status = go_on_fetching(fetching);
        if (status < 0 && status != ERR_BUSY && status != ERR_SNAPSHOT_LOST &&
            cairn_error(status)->is_retryable) { /* a watch outlives outages */
            end_fetching(fetching);
            status = begin_fetching(watch->cairn, fetching, watch->change.value,
                                    watch->change.value_size);
        }
    } else {
        end_fetching(fetching);
        status = next_change(watch, change);
        if (status != 1 || !change->value || change->meta.attributes.form != CAIRN_LARGE ||
            watch->asking.state == ASKING_RETURNED) {
            return status;
        }
        watch->change = *change;
        watch->is_pending = true;
        status = begin_fetching(watch->cairn, fetching, change->value, change->value_size);
    }
    /* The value was replaced so long ago that its chunks are gone. That change follows. */
    bool is_gone = status == ERR_SNAPSHOT_LOST;
    *change = watch->change;
    change->value = is_gone ? NULL : fetching->value;
    change->value_size = is_gone ? 0 : fetching->size;
    return is_gone ? 1 : status;
}

int cairn_watch_try(struct cairn_watch *watch, struct cairn_change *change)
{
    if (watch->status != 0) {
        return watch->status;
    }
    sockets_touch(watch->cairn->sockets); /* the watch may send its next request now */
    int status = next_with_value(watch, change);
    if (status == 1) {
        watch->is_pending = false;
    } else if (status != ERR_BUSY && watch->is_pending) {
        watch->status = status; /* going on would skip the change */
    }
    return status;
}

int cairn_watch_fetch(struct cairn_watch *watch, void (*done)(void *arg, int status), void *arg)
{
    sockets_touch(watch->cairn->sockets);
    if (watch->fetching.content) {
        wait_for_value(&watch->fetching, done, arg);
        return 0;
    }
    if (watch->asking.state == ASKING) {
        watch->asking.done = done;
        watch->asking.done_arg = arg;
        return 0;
    }
    return core_watch_fetch(watch->watch, done, arg, sockets_now_us());
}

int cairn_watch_next(struct cairn_watch *watch, struct cairn_change *change, int timeout_ms)
{
    struct cairn *cairn = watch->cairn;
    uint64_t until_us = sockets_now_us() + (uint64_t)(timeout_ms > 0 ? timeout_ms : 0) * 1000;
    for (;;) {
        int status = cairn_watch_try(watch, change);
        if (status != CAIRN_BUSY) {
            return status;
        }
        bool is_done = false;
        status = cairn_watch_fetch(watch, scan_fetched, &is_done);
        if (status) {
            return status; /* a cairn_watch_fetch is pending; the two styles cannot be mixed */
        }
        while (!is_done) {
            uint64_t now_us = sockets_now_us();
            int left_ms = timeout_ms < 0      ? -1
                          : until_us > now_us ? (int)((until_us - now_us + 999) / 1000)
                                              : 0;
            status = client_turn_for(cairn, &is_done, left_ms);
            if (status || (!is_done && left_ms == 0)) {
                if (watch->fetching.content) {
                    core_content_fetch(watch->fetching.content, NULL, NULL);
                } else if (watch->asking.state == ASKING) {
                    watch->asking.done = NULL;
                } else {
                    core_watch_unfetch(watch->watch);
                }
                return status;
            }
        }
    }
}

const char *cairn_watch_token(struct cairn_watch *watch)
{
    /* The core's position is already past a pending change. */
    return watch->is_pending ? core_watch_last_token(watch->watch) : core_watch_token(watch->watch);
}

int cairn_watch_has_reached(struct cairn_watch *watch, const char *token)
{
    int has = core_watch_has_reached(watch->watch, token);
    return has == 1 && watch->is_pending ? 0 : has;
}

uint64_t cairn_watch_silence_ms(const struct cairn_watch *watch)
{
    return core_watch_silence_ms(watch->watch, sockets_now_us());
}

void cairn_watch_close(struct cairn_watch *watch)
{
    end_fetching(&watch->fetching);
    end_asking(watch->cairn, &watch->asking);
    core_watch_close(watch->watch);
    mem_free(watch);
}
