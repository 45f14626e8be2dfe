/* An in-memory implementation of client/cairn.h: a test double for the unit tests of fuse/ and
 * pgext/.
 *
 * Keys stand in one sorted array; versions come from one counter, which is stricter than the real
 * thing (they are comparable over keys) but never weaker. Several handles may share one store
 * (fake_cairn_share). Every operation is atomic and linearizable. The event-driven face queues a
 * copy of the request and applies it in cairn_step, in the order of submission, once its delay has
 * passed; an eventfd is readable while something is due at once. Expired keys are absent.
 *
 * It is meant for one thread and small numbers of keys: inserting is O(n).
 */
#include "fake_cairn.h"

#include "base/file_id.h"
#include "base/internal_key.h"
#include "base/lock_line.h"
#include "base/patch.h"
#include "client/large/content_expect.h"
#include "client/file_access.h"
#include "client/files/record_stamp.h"
#include "client/lock/lock_name.h"
#include "client/mounts/reporter.h"
#include "client/capacity.h"
#include "client/on_behalf.h"
#include "client/scan/scan_memory.h"
#include "client/trouble.h"
#include "client/watch/client_watch.h"
#include "client/write_guard.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

enum { PAGE_ENTRIES = 64 };

struct item {
    unsigned char *key, *value;
    size_t key_size, value_size;
    struct cairn_meta meta;
};

/* A forwarding note. They never expire here. */
struct note {
    struct note *next;
    uint64_t id;
    size_t from_size, to_size;
    unsigned char from[CAIRN_KEY_BYTES_MAX], to[CAIRN_KEY_BYTES_MAX];
};

/* A range condition: the number of keys with the prefix, and the sum of their derived ids. */
struct cairn_range {
    uint64_t keys, digest;
    size_t prefix_size;
    unsigned char prefix[CAIRN_KEY_BYTES_MAX];
};

struct store {
    struct note *notes;
    struct item *items;
    size_t count, capacity;
    uint64_t version;
    uint64_t resumed_us; /* see fake_cairn_end_outage */
    unsigned references;
};

enum { SNAPSHOT_ID = 1 };

/* Something to call back later: a request, many, or a page of a scan. */
struct pending {
    struct pending *next;
    uint64_t id, due_us;
    bool is_cancelled, is_timed_out, is_snapshot;
    struct cairn_request *requests;
    size_t count;
    cairn_done done;
    cairn_done_many done_many;
    struct cairn_scan *scan;
    void (*scan_done)(void *arg, int status);
    /* A transaction: its checks stand before its writes, as requests without a verb of their own. */
    cairn_done_transaction done_transaction;
    size_t check_count;
    struct cairn_range *ranges;
    size_t range_count;
    struct note *moves;
    void (*checked)(void *arg, int status); /* of cairn_check_ids */
    struct write_guard *guard;
    bool is_guarded, is_refused; /* it waits for the guard; the guard has refused it */
    uint64_t timeout_us;         /* when it stops waiting */
    void *arg;
};

struct cairn {
    struct store *store;
    struct pending *first, **last;
    uint64_t next_id;
    int event_fd;
    uint32_t timeout_ms;
    unsigned delay_ms;
    uint64_t blocked_offset;
    unsigned fail_skip, fail_count;
    int fail_code;
    bool fail_applied;
    void (*hook)(void *ctx, const struct cairn_request *request);
    void *hook_ctx;
    struct fake_cairn_counts counts;
    struct write_guard *guard;
    char last_error[128];
};

struct cairn_scan {
    struct cairn *cairn;
    struct cairn_scan_options options;
    unsigned char *from, *to, *prefix;
    struct item *page;
    size_t page_count, page_at;
    uint64_t given;
    unsigned char *resume; /* the last key given or fetched */
    size_t resume_size;
    bool has_resume, is_end, is_folded;
    int status;
    struct pending *fetch;
};

/* --- Errors */

static const struct {
    int code;
    struct cairn_error_info info;
} error_table[] = {
#define ANSWER false
#define NEVER false
#define SAFE true
#define UNKNOWN false
#define ERROR(name, number, retry, http, errno_, sqlstate, exit_, text_)                           \
    { -(number), { #name, text_, sqlstate, errno_, exit_, retry } },
#include "tbl/errors.def"
#undef ERROR
};

const struct cairn_error_info *cairn_error(int code)
{
    for (size_t i = 0; i < sizeof error_table / sizeof *error_table; i++) {
        if (error_table[i].code == code) {
            return &error_table[i].info;
        }
    }
    return cairn_error(-2);
}

/* --- Memory and order */

static void *must(void *memory)
{
    if (memory == NULL) {
        abort();
    }
    return memory;
}

/* A copy that is never NULL, so that empty values are told from absent ones. */
static void *copy(const void *data, size_t size)
{
    unsigned char *to = must(malloc(size + 1));
    if (size > 0) {
        memcpy(to, data, size);
    }
    to[size] = 0;
    return to;
}

static int compare(const void *a, size_t a_size, const void *b, size_t b_size)
{
    size_t shorter = a_size < b_size ? a_size : b_size;
    int order = shorter > 0 ? memcmp(a, b, shorter) : 0;
    return order != 0 ? order : (a_size > b_size) - (a_size < b_size);
}

static uint64_t now_us(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Index of the first item whose key is not below key. */
static size_t lower_bound(const struct store *store, const void *key, size_t size)
{
    size_t low = 0, high = store->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (compare(store->items[middle].key, store->items[middle].key_size, key, size) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static bool is_expired(const struct item *item)
{
    const struct cairn_attributes *a = &item->meta.attributes;
    return (a->mask & CAIRN_ATTR_EXPIRES) && a->expires_at_us != 0 &&
           a->expires_at_us <= now_us(CLOCK_REALTIME);
}

static void item_fini(struct item *item)
{
    free(item->key);
    free(item->value);
}

static void store_remove(struct store *store, size_t index)
{
    item_fini(&store->items[index]);
    memmove(&store->items[index], &store->items[index + 1],
            (store->count - index - 1) * sizeof *store->items);
    store->count--;
}

static struct item *store_find(struct store *store, const void *key, size_t size)
{
    size_t at = lower_bound(store, key, size);
    if (at == store->count ||
        compare(store->items[at].key, store->items[at].key_size, key, size) != 0) {
        return NULL;
    }
    if (is_expired(&store->items[at])) {
        store_remove(store, at);
        return NULL;
    }
    return &store->items[at];
}

static struct item *store_insert(struct store *store, const void *key, size_t size)
{
    size_t at = lower_bound(store, key, size);
    if (store->count == store->capacity) {
        store->capacity = store->capacity * 2 + 16;
        store->items = must(realloc(store->items, store->capacity * sizeof *store->items));
    }
    memmove(&store->items[at + 1], &store->items[at], (store->count - at) * sizeof *store->items);
    store->count++;
    store->items[at] =
        (struct item){ .key = copy(key, size), .key_size = size, .value = copy("", 0) };
    return &store->items[at];
}

static void notes_free(struct note *note)
{
    while (note != NULL) {
        struct note *next = note->next;
        free(note);
        note = next;
    }
}

static void store_unref(struct store *store)
{
    if (--store->references > 0) {
        return;
    }
    while (store->count > 0) {
        store_remove(store, store->count - 1);
    }
    notes_free(store->notes);
    free(store->items);
    free(store);
}

/* --- File identity */

uint64_t cairn_file_id(const void *key, size_t key_size, const struct cairn_meta *meta)
{
    return meta->id != 0 ? meta->id : file_id_derive(span_of(key, key_size), meta->version);
}

/* Call it before anything else of the item changes. */
static void set_identity(struct item *item, const struct cairn_request *request)
{
    enum { OF_A_FILE = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS };
    bool is_put = request->verb == CAIRN_PUT;
    if (request->id != 0 || (is_put && (request->attributes.mask & CAIRN_ATTR_FLAGS))) {
        item->meta.id = request->id;
    } else if (!is_put || (item->meta.attributes.mask & OF_A_FILE)) {
        item->meta.id = cairn_file_id(item->key, item->key_size, &item->meta);
    }
    item->meta.ctime_us = request->ctime_us;
}

/* Returns the link to the note, or to the end of the list. */
static struct note **note_link(struct store *store, const void *key, size_t size, uint64_t id)
{
    struct note **link = &store->notes;
    while (*link != NULL &&
           ((*link)->id != id || compare((*link)->from, (*link)->from_size, key, size) != 0)) {
        link = &(*link)->next;
    }
    return link;
}

static void note_remove(struct store *store, const void *key, size_t size, uint64_t id)
{
    struct note **link = note_link(store, key, size, id), *note = *link;
    if (note != NULL) {
        *link = note->next;
        free(note);
    }
}

/* Returns the note of the innermost ancestor that has one, or NULL. */
static const struct note *note_of_ancestor(struct store *store, const struct cairn_request *request)
{
    const unsigned char *key = request->key;
    const struct note *found = NULL;
    for (size_t i = 0, slash = 0; i < request->key_size && slash < request->ancestor_count; i++) {
        if (key[i] == '/') {
            const struct note *note = *note_link(store, key, i + 1, request->ancestors[slash++]);
            found = note != NULL ? note : found;
        }
    }
    return found;
}

static void apply_follow(struct store *store, const struct cairn_request *request,
                         struct cairn_result *result)
{
    const struct note *note = *note_link(store, request->key, request->key_size, request->id);
    note = note != NULL ? note : note_of_ancestor(store, request);
    size_t rest = note != NULL ? request->key_size - note->from_size : 0;
    if (note == NULL || note->to_size + rest > CAIRN_KEY_BYTES_MAX) {
        result->status = note == NULL ? CAIRN_NOT_FOUND : CAIRN_KEY_TOO_LONG;
        const struct item *item = store_find(store, request->key, request->key_size);
        result->existed = note == NULL && item != NULL &&
                          cairn_file_id(item->key, item->key_size, &item->meta) == request->id;
        return;
    }
    unsigned char key[CAIRN_KEY_BYTES_MAX];
    memcpy(key, note->to, note->to_size);
    memcpy(key + note->to_size, (const char *)request->key + note->from_size, rest);
    result->value_size = note->to_size + rest;
    result->value = copy(key, result->value_size);
    result->meta = (struct cairn_meta){ .id = note->id, .size = note->from_size };
}

int cairn_range_open(struct cairn *cairn, const void *prefix, size_t prefix_size,
                     struct cairn_range **out)
{
    if (prefix_size > CAIRN_KEY_BYTES_MAX) {
        return CAIRN_KEY_TOO_LONG;
    }
    *out = must(calloc(1, sizeof **out));
    (*out)->prefix_size = prefix_size;
    memcpy((*out)->prefix, prefix_size > 0 ? prefix : "", prefix_size);
    return 0;
}

int cairn_range_add(struct cairn *cairn, struct cairn_range *range, const struct cairn_entry *entry)
{
    range->keys++;
    range->digest += file_id_derive(span_of(entry->key, entry->key_size), entry->meta.version);
    return 0;
}

void cairn_range_free(struct cairn_range *range)
{
    free(range);
}

static bool range_holds(const struct store *store, const struct cairn_range *range)
{
    uint64_t keys = 0, digest = 0;
    for (size_t i = 0; i < store->count; i++) {
        const struct item *item = &store->items[i];
        struct span key = span_of(item->key, item->key_size);
        if (span_has_prefix(key, span_of(range->prefix, range->prefix_size)) && !is_expired(item)) {
            keys++;
            digest += file_id_derive(key, item->meta.version);
        }
    }
    return keys == range->keys && digest == range->digest;
}

static int check_move(const struct cairn_transaction *transaction, const struct cairn_move *move)
{
    struct span from = span_of(move->from, move->from_size), to = span_of(move->to, move->to_size);
    if (from.size > CAIRN_KEY_BYTES_MAX || to.size > CAIRN_KEY_BYTES_MAX) {
        return CAIRN_KEY_TOO_LONG;
    }
    bool is_covered = !key_is_directory(from);
    for (size_t i = 0; i < transaction->range_count; i++) {
        const struct cairn_range *range = transaction->ranges[i];
        is_covered =
            is_covered || span_has_prefix(from, span_of(range->prefix, range->prefix_size));
    }
    return is_covered && move->id != 0 && from.size > 0 && to.size > 0 && !span_equal(from, to) &&
                   key_is_directory(from) == key_is_directory(to)
               ? 0
               : CAIRN_USAGE;
}

static void copy_ranges_and_moves(struct pending *pending,
                                  const struct cairn_transaction *transaction)
{
    pending->range_count = transaction->range_count;
    pending->ranges = must(calloc(pending->range_count + 1, sizeof *pending->ranges));
    for (size_t i = 0; i < pending->range_count; i++) {
        pending->ranges[i] = *transaction->ranges[i];
    }
    for (size_t i = 0; i < transaction->move_count; i++) {
        const struct cairn_move *move = &transaction->moves[i];
        struct note *note = must(malloc(sizeof *note));
        *note = (struct note){ pending->moves, move->id, move->from_size, move->to_size, "", "" };
        memcpy(note->from, move->from, move->from_size);
        memcpy(note->to, move->to, move->to_size);
        pending->moves = note;
    }
}

/* Turns the moves of a committed transaction into notes. */
static void leave_notes(struct store *store, struct pending *pending)
{
    while (pending->moves != NULL) {
        struct note *note = pending->moves;
        struct span to = span_of(note->to, note->to_size);
        pending->moves = note->next;
        note_remove(store, note->from, note->from_size, note->id);
        note_remove(store, note->to, note->to_size, note->id);
        for (size_t i = pending->check_count; i < pending->count && key_is_directory(to); i++) {
            const struct cairn_request *write = &pending->requests[i];
            struct span key = span_of(write->key, write->key_size);
            if (write->verb == CAIRN_PUT && key_is_directory(key) && span_has_prefix(key, to)) {
                note_remove(store, key.data, key.size, write->id);
            }
        }
        note->next = store->notes;
        store->notes = note;
    }
}

/* --- Applying */

static int check_request(const struct cairn_request *request)
{
    if (request->key_size == 0) {
        return CAIRN_KEY_EMPTY;
    }
    if (request->key_size > CAIRN_KEY_BYTES_MAX) {
        return CAIRN_KEY_TOO_LONG;
    }
    if (request->value_size > CAIRN_VALUE_BYTES_MAX) {
        return CAIRN_VALUE_TOO_LARGE;
    }
    if (request->consistency != CAIRN_LINEARIZABLE && request->consistency != CAIRN_SNAPSHOT) {
        return CAIRN_UNSUPPORTED;
    }
    if (request->condition == FILE_ACCESS_PATCH &&
        patch_find_fault(span_of(request->value, request->value_size)) != NULL) {
        return CAIRN_USAGE;
    }
    bool has_ancestors = request->verb == CAIRN_PUT || request->verb == CAIRN_FOLLOW;
    return (request->condition == CAIRN_IF_ID && request->id == 0) ||
                   (request->ancestor_count > 0 && !has_ancestors)
               ? CAIRN_USAGE
               : 0;
}

/* True when this operation is to fail; counts down. */
static bool take_failure(struct cairn *cairn)
{
    if (cairn->fail_count == 0) {
        return false;
    }
    if (cairn->fail_skip > 0) {
        cairn->fail_skip--;
        return false;
    }
    cairn->fail_count--;
    return true;
}

static void set_attributes(struct cairn_attributes *to, const struct cairn_attributes *from)
{
    to->mask |= from->mask & ~(CAIRN_ATTR_UNFINISHED | RECORD_STAMP_STATED);
    if (from->mask & CAIRN_ATTR_MODE) {
        to->mode = from->mode;
    }
    if (from->mask & CAIRN_ATTR_UID) {
        to->uid = from->uid;
    }
    if (from->mask & CAIRN_ATTR_GID) {
        to->gid = from->gid;
    }
    if (from->mask & CAIRN_ATTR_MTIME) {
        to->mtime_us = from->mtime_us;
    }
    if (from->mask & CAIRN_ATTR_FLAGS) {
        to->flags = from->flags;
    }
    if (from->mask & CAIRN_ATTR_EXPIRES) {
        to->expires_at_us = from->expires_at_us;
    }
}

static bool is_unnumbered(const struct item *item, uint64_t id)
{
    if (item == NULL || cairn_file_id(item->key, item->key_size, &item->meta) != id) {
        return false;
    }
    const struct attributes flags = { .mask = item->meta.attributes.mask,
                                      .flags = item->meta.attributes.flags };
    return internal_xattrs_of(&flags).kind == INTERNAL_NONE;
}

/* As request/files/session_judge.h has it. */
static bool ends_living_session(const struct store *store, const struct cairn_request *request,
                                const struct item *item)
{
    uint64_t dead_since_us = now_us(CLOCK_REALTIME) - LOCK_SESSION_DEAD_US;
    return request->verb == CAIRN_DELETE && request->condition == CAIRN_IF_VERSION &&
           item != NULL &&
           internal_key_parse(span_of(item->key, item->key_size)).kind == INTERNAL_SESSION &&
           (item->meta.time_us > dead_since_us || store->resumed_us > dead_since_us);
}

void fake_cairn_end_outage(struct cairn *cairn)
{
    cairn->store->resumed_us = now_us(CLOCK_REALTIME);
}

static int check_condition(struct store *store, const struct cairn_request *request,
                           const struct item *item, struct cairn_result *result)
{
    if (note_of_ancestor(store, request) != NULL) {
        return CAIRN_MOVED;
    }
    result->meta.version = item != NULL ? item->meta.version : 0;
    if (request->condition == FILE_ACCESS_IF_UNNUMBERED) {
        return is_unnumbered(item, request->id) ? 0 : CAIRN_CONDITION_FAILED;
    }
    if (ends_living_session(store, request, item)) {
        result->meta.time_us = now_us(CLOCK_REALTIME);
        return CAIRN_CONDITION_FAILED;
    }
    switch (request->condition == FILE_ACCESS_PATCH ? CAIRN_IF_VERSION : request->condition) {
    case CAIRN_ALWAYS:
        return 0;
    case CAIRN_IF_ABSENT:
        return item == NULL ? 0 : CAIRN_EXISTS;
    case CAIRN_IF_VERSION:
        return item != NULL && item->meta.version == request->version ? 0 : CAIRN_CONDITION_FAILED;
    case CAIRN_IF_PRESENT:
        return item != NULL ? 0 : CAIRN_NOT_FOUND;
    case CAIRN_IF_ID:
        return item != NULL && cairn_file_id(item->key, item->key_size, &item->meta) == request->id
                   ? 0
                   : CAIRN_CONDITION_FAILED;
    case CAIRN_IF_LOCKED:
    case CAIRN_IF_VALUE: /* in transactions only */
        break;
    }
    return CAIRN_USAGE;
}

static void touch(struct store *store, struct item *item, struct cairn_result *result)
{
    item->meta.version = ++store->version;
    item->meta.time_us = now_us(CLOCK_REALTIME);
    item->meta.size = item->value_size;
    result->meta.version = item->meta.version;
    result->meta.time_us = item->meta.time_us;
}

static void apply_put(struct store *store, struct item *item, const struct cairn_request *request,
                      struct cairn_result *result)
{
    const struct cairn_meta old = item != NULL ? item->meta : (struct cairn_meta){ 0 };
    if (item == NULL) {
        item = store_insert(store, request->key, request->key_size);
    }
    set_identity(item, request);
    if (request->condition == FILE_ACCESS_PATCH) {
        struct span patch = span_of(request->value, request->value_size);
        item->value = must(realloc(item->value, patch_new_size(patch) + 1));
        patch_apply(patch, (uint8_t *)item->value, item->value_size);
        item->value_size = patch_new_size(patch);
    } else {
        free(item->value);
        item->value = copy(request->value, request->value_size);
        item->value_size = request->value_size;
    }
    /* As src/store/record.c has it: a time that was set is of the old value, and so is its end. */
    item->meta.attributes.mask &=
        CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID | CAIRN_ATTR_FLAGS;
    set_attributes(&item->meta.attributes, &request->attributes);
    record_stamp_predict(request, &old, &item->meta);
    touch(store, item, result);
}

static void apply_verb(struct cairn *cairn, const struct cairn_request *request,
                       struct cairn_result *result)
{
    struct store *store = cairn->store;
    struct item *item = store_find(store, request->key, request->key_size);
    bool is_read = request->verb == CAIRN_GET || request->verb == CAIRN_GET_META ||
                   request->verb == CAIRN_FOLLOW;
    if (!is_read && (result->status = check_condition(store, request, item, result)) != 0) {
        return;
    }
    switch (request->verb) {
    case CAIRN_GET:
    case CAIRN_GET_META:
        if (item == NULL) {
            result->status = CAIRN_NOT_FOUND;
            return;
        }
        result->meta = item->meta;
        if (request->verb == CAIRN_GET) {
            result->value = copy(item->value, item->value_size);
            result->value_size = item->value_size;
        }
        return;
    case CAIRN_PUT:
        apply_put(store, item, request, result);
        return;
    case CAIRN_DELETE:
        result->existed = item != NULL;
        if (item != NULL) {
            store->version++;
            store_remove(store, (size_t)(item - store->items));
        }
        return;
    case CAIRN_SETATTR:
        if (item == NULL) {
            result->status = CAIRN_NOT_FOUND;
            return;
        }
        const struct cairn_meta old = item->meta;
        set_identity(item, request);
        if (!(item->meta.attributes.mask & CAIRN_ATTR_MTIME)) {
            item->meta.attributes.mask |= CAIRN_ATTR_MTIME;
            item->meta.attributes.mtime_us = item->meta.time_us;
        }
        set_attributes(&item->meta.attributes, &request->attributes);
        record_stamp_predict(request, &old, &item->meta);
        touch(store, item, result);
        return;
    case CAIRN_FOLLOW:
        apply_follow(store, request, result);
        return;
    }
    result->status = CAIRN_USAGE;
}

static void count_verb(struct cairn *cairn, enum cairn_verb verb)
{
    uint64_t *counters[] = {
        [CAIRN_GET] = &cairn->counts.gets,         [CAIRN_GET_META] = &cairn->counts.get_metas,
        [CAIRN_PUT] = &cairn->counts.puts,         [CAIRN_DELETE] = &cairn->counts.deletes,
        [CAIRN_SETATTR] = &cairn->counts.setattrs, [CAIRN_FOLLOW] = &cairn->counts.follows,
    };
    ++*counters[verb];
}

static void apply(struct cairn *cairn, const struct cairn_request *request,
                  struct cairn_result *result)
{
    *result = (struct cairn_result){ 0 };
    result->status = check_request(request);
    if (result->status != 0) {
        return;
    }
    count_verb(cairn, request->verb);
    if (cairn->hook != NULL) {
        cairn->hook(cairn->hook_ctx, request);
    }
    bool fails = take_failure(cairn);
    if (!fails || cairn->fail_applied) {
        apply_verb(cairn, request, result);
    }
    if (fails) {
        cairn_result_free(result);
        result->status = cairn->fail_code;
    }
    if (result->status != 0) {
        snprintf(cairn->last_error, sizeof cairn->last_error, "%s",
                 cairn_error(result->status)->text);
    }
}

/* --- Handles */

int cairn_open(const struct cairn_options *options, struct cairn **out, char *error_text)
{
    if (options->endpoints != NULL && strchr(options->endpoints, ':') == NULL) {
        if (error_text != NULL) {
            snprintf(error_text, 256, "endpoint without a port: %s", options->endpoints);
        }
        return CAIRN_USAGE;
    }
    struct cairn *cairn = must(calloc(1, sizeof *cairn));
    cairn->store = must(calloc(1, sizeof *cairn->store));
    cairn->store->references = 1;
    cairn->last = &cairn->first;
    cairn->event_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    cairn->timeout_ms = options->timeout_ms != 0 ? options->timeout_ms : 5000;
    *out = cairn;
    return 0;
}

int cairn_use_tls(struct cairn *cairn, const struct cairn_tls *tls, char *error_text)
{
    return 0;
}

int cairn_identify(struct cairn *cairn, const struct cairn_identity *identity, char *error_text)
{
    return 0;
}

void on_behalf_of_certificate(struct cairn *cairn, struct issuance issuance)
{
}

bool cairn_may_write(struct cairn *cairn, const void *key, size_t key_size)
{
    return true;
}

/* Without users there are no tickets to keep. */
void file_access_note_lock_place(struct cairn *cairn, const void *place, size_t place_size)
{
}

void file_access_keep(struct cairn *cairn, const void *key, size_t key_size)
{
}

/* Users are for real clusters: t/security/153_users.t. */
int cairn_check(struct cairn *cairn, void (*done)(void *arg, int status), void *arg)
{
    return CAIRN_UNSUPPORTED;
}

const char *cairn_user(const struct cairn *cairn, bool *is_admin)
{
    *is_admin = false;
    return "";
}

struct cairn *fake_cairn_share(struct cairn *cairn)
{
    struct cairn *other = NULL;
    cairn_open(&(struct cairn_options){ .timeout_ms = cairn->timeout_ms }, &other, NULL);
    store_unref(other->store);
    other->store = cairn->store;
    other->store->references++;
    return other;
}

static void pending_free(struct pending *pending)
{
    for (size_t i = 0; i < pending->count; i++) {
        free((void *)pending->requests[i].key);
        free((void *)pending->requests[i].value);
        free((void *)pending->requests[i].ancestors);
    }
    notes_free(pending->moves);
    free(pending->ranges);
    free(pending->requests);
    free(pending);
}

static struct pending *pending_take_first(struct cairn *cairn)
{
    struct pending *pending = cairn->first;
    cairn->first = pending->next;
    if (cairn->first == NULL) {
        cairn->last = &cairn->first;
    }
    return pending;
}

static void pending_finish(struct cairn *cairn, struct pending *pending);

void cairn_close(struct cairn *cairn)
{
    if (cairn == NULL) {
        return;
    }
    while (cairn->first != NULL) {
        struct pending *pending = pending_take_first(cairn);
        pending->is_cancelled = true;
        pending_finish(cairn, pending);
    }
    store_unref(cairn->store);
    close(cairn->event_fd);
    free(cairn);
}

const char *cairn_last_error(const struct cairn *cairn)
{
    return cairn->last_error;
}

void file_access_note_append(struct cairn *cairn, uint64_t request, size_t appended)
{
    (void)cairn; /* it has the whole value */
}

void file_access_note_size(struct cairn *cairn, uint64_t request, uint64_t value_size)
{
    (void)cairn; /* it has no connections */
}

uint64_t file_access_idle_us(const struct cairn *cairn)
{
    return UINT64_MAX; /* its values arrive whole */
}

void file_access_separate_links(struct cairn *cairn)
{
    (void)cairn; /* all its keys share one counter of versions */
}

static void ignore_result(void *arg, struct cairn_result *result)
{
}

void file_access_show_stamps(struct cairn *cairn)
{
}

bool file_access_has_stamps(const struct cairn *cairn)
{
    return true;
}

uint32_t file_access_new_stamp(struct cairn *cairn)
{
    return stamp_from_number(cairn->store->version + (uintptr_t)cairn);
}

void file_access_remove(struct cairn *cairn, const struct cairn_meta *file, const char *claim)
{
    char key[INTERNAL_KEY_BYTES];
    struct attributes given = { .mask = file->attributes.mask, .flags = file->attributes.flags };
    struct internal_id list = internal_xattrs_of(&given);
    if (list.kind != INTERNAL_NONE) {
        internal_key_format(list, key);
        struct cairn_request request = {
            .verb = CAIRN_DELETE, .key = key, .key_size = strlen(key), .claim = claim
        };
        cairn_submit(cairn, &request, ignore_result, NULL, NULL);
    }
}

void client_read_stale(struct cairn *cairn, bool is_on)
{
    /* there is only one copy */
}

size_t client_partition_count(struct cairn *cairn)
{
    return 0; /* so none is ever taken for lost, and the next two are never called */
}

size_t client_partition_of(struct cairn *cairn, const void *key, size_t key_size)
{
    abort();
}

void client_scan_only(struct cairn_scan *scan, bool (*wants)(void *arg, size_t partition),
                      void *arg)
{
    abort();
}

int client_capacity_fetch(struct cairn *cairn, uint32_t timeout_ms, client_capacity_done done,
                          void *arg)
{
    return CAIRN_UNSUPPORTED;
}

/* There are no nodes to report to, and a mount without a reporter calls neither of the others. */
struct reporter *reporter_open(struct cairn *cairn, uint64_t id)
{
    return NULL;
}

void reporter_send(struct reporter *reporter, const struct reporter_facts *facts)
{
    abort();
}

void reporter_close(struct reporter *reporter, const struct reporter_facts *facts, uint32_t wait_ms)
{
    abort();
}

unsigned file_access_exceeded_quotas(const struct cairn *cairn, const void *key, size_t key_size)
{
    return 0; /* there are no quotas */
}

const char *client_trouble(struct cairn *cairn)
{
    return ""; /* there are no connections */
}

/* --- Blocking face */

static bool would_time_out(const struct cairn *cairn, uint32_t timeout_ms)
{
    return cairn->delay_ms > (timeout_ms != 0 ? timeout_ms : cairn->timeout_ms);
}

int cairn_call(struct cairn *cairn, const struct cairn_request *request,
               struct cairn_result *result)
{
    if (would_time_out(cairn, request->timeout_ms)) {
        *result = (struct cairn_result){ .status = CAIRN_TIMEOUT };
        return CAIRN_TIMEOUT;
    }
    apply(cairn, request, result);
    return result->status;
}

static bool is_answer(int status)
{
    return status == 0 || status == CAIRN_NOT_FOUND || status == CAIRN_EXISTS ||
           status == CAIRN_CONDITION_FAILED || status == CAIRN_MOVED;
}

int cairn_call_many(struct cairn *cairn, const struct cairn_request *requests, size_t count,
                    struct cairn_result *results)
{
    int status = 0;
    for (size_t i = 0; i < count; i++) {
        int one = cairn_call(cairn, &requests[i], &results[i]);
        if (status == 0 && !is_answer(one)) {
            status = one;
        }
    }
    return status;
}

void cairn_result_free(struct cairn_result *result)
{
    free((void *)result->value);
    *result = (struct cairn_result){ 0 };
}

void *cairn_result_take_value(struct cairn_result *result)
{
    void *value = (void *)result->value;
    result->value = NULL;
    result->value_size = 0;
    return value;
}

/* --- Event-driven face */

static void ring(struct cairn *cairn)
{
    uint64_t one = 1;
    if (write(cairn->event_fd, &one, sizeof one) < 0 && errno != EAGAIN) {
        abort();
    }
}

static struct pending *enqueue(struct cairn *cairn, uint32_t timeout_ms, void *arg)
{
    struct pending *pending = must(calloc(1, sizeof *pending));
    uint32_t limit_ms = timeout_ms != 0 ? timeout_ms : cairn->timeout_ms;
    pending->is_timed_out = cairn->delay_ms > limit_ms;
    uint64_t wait_ms = pending->is_timed_out ? limit_ms : cairn->delay_ms;
    pending->due_us = now_us(CLOCK_MONOTONIC) + wait_ms * 1000;
    pending->timeout_us = now_us(CLOCK_MONOTONIC) + (uint64_t)limit_ms * 1000;
    pending->guard = cairn->guard;
    pending->id = ++cairn->next_id;
    pending->arg = arg;
    *cairn->last = pending;
    cairn->last = &pending->next;
    if (wait_ms == 0) {
        ring(cairn);
    }
    return pending;
}

static void pending_copy(struct pending *pending, const struct cairn_request *requests,
                         size_t count)
{
    pending->requests = must(calloc(count + 1, sizeof *requests));
    pending->count = count;
    for (size_t i = 0; i < count; i++) {
        pending->requests[i] = requests[i];
        pending->requests[i].key = copy(requests[i].key, requests[i].key_size);
        pending->requests[i].value = copy(requests[i].value, requests[i].value_size);
        pending->requests[i].ancestors =
            copy(requests[i].ancestors, requests[i].ancestor_count * sizeof(uint64_t));
    }
}

int cairn_check_ids(struct cairn *cairn, void (*done)(void *arg, int status), void *arg)
{
    enqueue(cairn, 0, arg)->checked = done;
    return 0;
}

int cairn_submit(struct cairn *cairn, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id)
{
    int wrong = check_request(request);
    if (wrong != 0) {
        return wrong;
    }
    struct pending *pending = enqueue(cairn, request->timeout_ms, arg);
    pending_copy(pending, request, 1);
    pending->done = done;
    if (id != NULL) {
        *id = pending->id;
    }
    return 0;
}

/* As where not all nodes know it: the caller asks by gets and scans. */
int cairn_look(struct cairn *cairn, const void *key, size_t key_size, cairn_looked done, void *arg,
               struct cairn_looking **out)
{
    return CAIRN_UNAVAILABLE;
}

void cairn_look_cancel(struct cairn *cairn, struct cairn_looking *looking)
{
}

int cairn_submit_many(struct cairn *cairn, const struct cairn_request *requests, size_t count,
                      cairn_done_many done, void *arg, uint64_t *id)
{
    for (size_t i = 0; i < count; i++) {
        int wrong = check_request(&requests[i]);
        if (wrong != 0) {
            return wrong;
        }
    }
    struct pending *pending = enqueue(cairn, count > 0 ? requests[0].timeout_ms : 0, arg);
    pending_copy(pending, requests, count);
    pending->done_many = done;
    if (id != NULL) {
        *id = pending->id;
    }
    return 0;
}

void cairn_cancel(struct cairn *cairn, uint64_t id)
{
    for (struct pending *pending = cairn->first; pending != NULL; pending = pending->next) {
        if (pending->id == id) {
            pending->is_cancelled = true;
            pending->due_us = 0;
            ring(cairn);
        }
    }
}

int cairn_fd(const struct cairn *cairn)
{
    return cairn->event_fd;
}

int cairn_timeout_ms(struct cairn *cairn)
{
    uint64_t now = now_us(CLOCK_MONOTONIC), soonest = UINT64_MAX;
    for (struct pending *pending = cairn->first; pending != NULL; pending = pending->next) {
        soonest = pending->due_us < soonest ? pending->due_us : soonest;
    }
    if (soonest == UINT64_MAX) {
        return -1;
    }
    return soonest <= now ? 0 : (int)((soonest - now + 999) / 1000);
}

/* Checks, writes, ranges and moves: what is read instead, and conditions on values, no test has needed yet. */
int cairn_submit_transaction(struct cairn *cairn, const struct cairn_transaction *transaction,
                             cairn_done_transaction done, void *arg)
{
    size_t checks = transaction->check_count, count = checks + transaction->write_count;
    struct cairn_request *requests = must(calloc(count + 1, sizeof *requests));
    int wrong = count > 0 && transaction->read_count == 0 ? 0 : CAIRN_USAGE;
    for (size_t i = 0; i < checks; i++) {
        const struct cairn_check *check = &transaction->checks[i];
        requests[i] = (struct cairn_request){ .key = check->key,
                                              .key_size = check->key_size,
                                              .condition = check->condition,
                                              .version = check->version,
                                              .id = check->id };
    }
    for (size_t i = 0; i < transaction->write_count; i++) {
        requests[checks + i] = transaction->writes[i];
    }
    for (size_t i = 0; i < count; i++) {
        wrong = wrong != 0 ? wrong : check_request(&requests[i]);
    }
    for (size_t i = 0; i < transaction->move_count; i++) {
        wrong = wrong != 0 ? wrong : check_move(transaction, &transaction->moves[i]);
    }
    if (wrong == 0) {
        struct pending *pending = enqueue(cairn, transaction->timeout_ms, arg);
        pending_copy(pending, requests, count);
        copy_ranges_and_moves(pending, transaction);
        pending->check_count = checks;
        pending->done_transaction = done;
    }
    free(requests);
    return wrong;
}

void cairn_outcome_free(struct cairn_outcome *outcome)
{
}

static void pending_finish_transaction(struct cairn *cairn, struct pending *pending)
{
    struct cairn_outcome outcome = { 0 };
    struct cairn_result result = { 0 };
    for (size_t i = 0; i < pending->count && cairn->hook != NULL; i++) {
        cairn->hook(cairn->hook_ctx, &pending->requests[i]);
    }
    bool fails = take_failure(cairn);
    cairn->counts.transactions++;
    outcome.status = pending->is_cancelled           ? CAIRN_CANCELLED
                     : pending->is_timed_out         ? CAIRN_TIMEOUT
                     : pending->is_refused           ? WRITE_GUARD_REFUSED
                     : fails && !cairn->fail_applied ? cairn->fail_code
                                                     : 0;
    for (size_t i = 0; i < pending->count && outcome.status == 0; i++) {
        const struct cairn_request *request = &pending->requests[i];
        outcome.failed = i;
        outcome.status =
            check_condition(cairn->store, request,
                            store_find(cairn->store, request->key, request->key_size), &result);
    }
    for (size_t i = 0; i < pending->range_count && outcome.status == 0; i++) {
        outcome.failed = pending->count + i;
        outcome.status =
            range_holds(cairn->store, &pending->ranges[i]) ? 0 : CAIRN_CONDITION_FAILED;
    }
    for (size_t i = pending->check_count; i < pending->count && outcome.status == 0; i++) {
        result = (struct cairn_result){ 0 };
        apply_verb(cairn, &pending->requests[i], &result);
    }
    if (outcome.status == 0) {
        leave_notes(cairn->store, pending);
    }
    outcome.status = fails && outcome.status == 0 ? cairn->fail_code : outcome.status;
    pending->done_transaction(pending->arg, &outcome);
}

static void scan_fill(struct cairn_scan *scan);

static void pending_finish_requests(struct cairn *cairn, struct pending *pending)
{
    struct cairn_result *results = must(calloc(pending->count + 1, sizeof *results));
    for (size_t i = 0; i < pending->count; i++) {
        if (pending->is_cancelled || pending->is_timed_out) {
            results[i].status = pending->is_cancelled ? CAIRN_CANCELLED : CAIRN_TIMEOUT;
        } else if (pending->is_refused) {
            results[i].status = WRITE_GUARD_REFUSED;
        } else {
            apply(cairn, &pending->requests[i], &results[i]);
        }
    }
    if (pending->done_many != NULL) {
        pending->done_many(pending->arg, results, pending->count);
    } else {
        pending->done(pending->arg, &results[0]);
    }
    for (size_t i = 0; i < pending->count; i++) {
        cairn_result_free(&results[i]);
    }
    free(results);
}

/* Asks the guard of a write that is due. Returns whether the write waits. */
static bool pending_is_guarded(struct pending *pending, uint64_t now)
{
    bool writes = false;
    for (size_t i = pending->check_count; i < pending->count; i++) {
        writes |= pending->requests[i].verb >= CAIRN_PUT &&
                  pending->requests[i].verb <= CAIRN_SETATTR;
    }
    if (!writes || pending->guard == NULL || pending->is_cancelled || pending->is_timed_out) {
        return false;
    }
    uint64_t deadline_us = 0;
    enum write_verdict verdict = pending->guard->ask(pending->guard, &deadline_us);
    pending->is_refused = verdict == WRITE_REFUSE;
    pending->is_timed_out =
        verdict == WRITE_GIVE_UP || (verdict == WRITE_WAIT && now >= pending->timeout_us);
    pending->is_guarded = verdict == WRITE_WAIT && !pending->is_timed_out;
    pending->due_us = pending->timeout_us;
    return pending->is_guarded;
}

void write_guard_use(struct cairn *cairn, struct write_guard *guard)
{
    cairn->guard = guard;
}

void write_guard_review(struct cairn *cairn)
{
    for (struct pending *pending = cairn->first; pending != NULL; pending = pending->next) {
        pending->due_us = pending->is_guarded ? 0 : pending->due_us;
    }
}

uint64_t write_guard_doubts(const struct cairn *cairn)
{
    return 0; /* a write that has ended is never applied later */
}

bool write_guard_is_settled(const struct cairn *cairn, uint64_t count)
{
    return true;
}

static void pending_finish(struct cairn *cairn, struct pending *pending)
{
    if (pending->scan_done != NULL && pending->scan != NULL) {
        struct cairn_scan *scan = pending->scan;
        scan->fetch = NULL;
        if (pending->is_cancelled || pending->is_timed_out) {
            scan->status = pending->is_cancelled ? CAIRN_CANCELLED : CAIRN_TIMEOUT;
        } else {
            scan_fill(scan);
        }
        pending->scan_done(pending->arg, scan->status);
    } else if (pending->done_transaction != NULL) {
        pending_finish_transaction(cairn, pending);
    } else if (pending->checked != NULL) {
        pending->checked(pending->arg, pending->is_cancelled ? CAIRN_CANCELLED : 0);
    } else if (pending->is_snapshot) {
        struct cairn_result result = { .status = pending->is_cancelled ? CAIRN_CANCELLED : 0,
                                       .meta.version = SNAPSHOT_ID };
        pending->done(pending->arg, &result);
    } else if (pending->scan_done == NULL) {
        pending_finish_requests(cairn, pending);
    }
    pending_free(pending);
}

/* What is due goes first into a list of its own, so that what callbacks submit waits for the next
 * step. */
int cairn_step(struct cairn *cairn)
{
    uint64_t drained, now = now_us(CLOCK_MONOTONIC);
    if (read(cairn->event_fd, &drained, sizeof drained) < 0 && errno != EAGAIN) {
        abort();
    }
    struct pending *due = NULL, **due_last = &due;
    for (struct pending **at = &cairn->first; *at != NULL;) {
        struct pending *pending = *at;
        if (pending->due_us > now || pending_is_guarded(pending, now)) {
            at = &pending->next;
            continue;
        }
        *at = pending->next;
        pending->next = NULL;
        *due_last = pending;
        due_last = &pending->next;
    }
    cairn->last = &cairn->first;
    while (*cairn->last != NULL) {
        cairn->last = &(*cairn->last)->next;
    }
    int count = 0;
    while (due != NULL) {
        struct pending *pending = due;
        due = pending->next;
        pending_finish(cairn, pending);
        count++;
    }
    return count;
}

/* --- Scans */

int cairn_scan_open(struct cairn *cairn, const struct cairn_scan_options *options,
                    struct cairn_scan **out)
{
    if (options->consistency != CAIRN_LINEARIZABLE && options->consistency != CAIRN_SNAPSHOT) {
        return CAIRN_UNSUPPORTED;
    }
    struct cairn_scan *scan = must(calloc(1, sizeof *scan));
    scan->cairn = cairn;
    scan->options = *options;
    scan->from = copy(options->from, options->from_size);
    scan->to = copy(options->to, options->to_size);
    scan->prefix = copy(options->prefix, options->prefix_size);
    *out = scan;
    return 0;
}

int cairn_scan_directory(struct cairn *cairn, const struct cairn_scan_options *options,
                         struct cairn_scan **out)
{
    int status = cairn_scan_open(cairn, options, out);
    if (status == 0) {
        (*out)->is_folded = true;
    }
    return status;
}

/* Returns the size of the key's subdirectory in a folded scan, or else 0. */
static size_t subdirectory_size(const struct cairn_scan *scan, const struct item *item)
{
    size_t from = scan->options.prefix_size;
    const unsigned char *slash =
        scan->is_folded ? memchr(item->key + from, '/', item->key_size - from) : NULL;
    return slash != NULL ? (size_t)(slash - item->key) + 1 : 0;
}

/* Queries are tested against real nodes. */
int cairn_scan_query(struct cairn *cairn, const struct cairn_scan_options *options,
                     const struct cairn_query *query, struct cairn_scan **out)
{
    return CAIRN_UNSUPPORTED;
}

static bool scan_wants(const struct cairn_scan *scan, const struct item *item)
{
    const struct cairn_scan_options *o = &scan->options;
    if (item->key_size < o->prefix_size || memcmp(item->key, scan->prefix, o->prefix_size) != 0) {
        return false;
    }
    if (compare(item->key, item->key_size, scan->from, o->from_size) < 0) {
        return false;
    }
    if (o->to_size > 0 && compare(item->key, item->key_size, scan->to, o->to_size) >= 0) {
        return false;
    }
    if (scan->has_resume) {
        size_t size = subdirectory_size(scan, item);
        if (size > 0 && size <= scan->resume_size && memcmp(item->key, scan->resume, size) == 0) {
            return false;
        }
        int order = compare(item->key, item->key_size, scan->resume, scan->resume_size);
        return o->reverse ? order < 0 : order > 0;
    }
    return true;
}

static void scan_drop_page(struct cairn_scan *scan)
{
    for (size_t i = 0; i < scan->page_count; i++) {
        item_fini(&scan->page[i]);
    }
    free(scan->page);
    scan->page = NULL;
    scan->page_count = scan->page_at = 0;
}

static void scan_take(struct cairn_scan *scan, const struct item *item)
{
    struct item *to = &scan->page[scan->page_count++];
    *to = *item;
    to->key = copy(item->key, item->key_size);
    to->value = copy(item->value, item->value_size);
    free(scan->resume);
    scan->resume = copy(item->key, item->key_size);
    scan->resume_size = item->key_size;
    scan->has_resume = true;
    scan->cairn->counts.scan_entries++;
}

/* Reads the next page. A page that isn't full is the last one. */
static void scan_fill(struct cairn_scan *scan)
{
    const struct store *store = scan->cairn->store;
    if (scan->page_at < scan->page_count || scan->is_end) {
        return;
    }
    scan_drop_page(scan);
    scan->cairn->counts.scan_pages++;
    if (take_failure(scan->cairn)) {
        scan->status = scan->cairn->fail_code;
        return;
    }
    size_t size = scan->options.page_entries != 0 ? scan->options.page_entries : PAGE_ENTRIES;
    scan->page = must(calloc(size, sizeof *scan->page));
    for (size_t i = 0; i < store->count && scan->page_count < size; i++) {
        const struct item *item = &store->items[scan->options.reverse ? store->count - 1 - i : i];
        if (scan_wants(scan, item) && !is_expired(item)) {
            scan_take(scan, item);
        }
    }
    scan->is_end = scan->page_count < size;
}

int cairn_scan_try(struct cairn_scan *scan, struct cairn_entry *entry)
{
    const struct cairn_scan_options *o = &scan->options;
    if (scan->status != 0) {
        return scan->status;
    }
    if (o->limit != 0 && scan->given == o->limit) {
        return 0;
    }
    if (scan->page_at == scan->page_count) {
        return scan->is_end ? 0 : CAIRN_BUSY;
    }
    const struct item *item = &scan->page[scan->page_at++];
    scan->given++;
    size_t size = subdirectory_size(scan, item);
    *entry = (struct cairn_entry){ .key = item->key, .key_size = size > 0 ? size : item->key_size };
    if (!o->keys_only && (size == 0 || (size == item->key_size && !o->reverse))) {
        entry->meta = item->meta;
    }
    if (!o->keys_only && !o->meta_only) {
        entry->value = item->value;
        entry->value_size = item->value_size;
    }
    return 1;
}

int cairn_scan_next(struct cairn_scan *scan, struct cairn_entry *entry)
{
    int status;
    while ((status = cairn_scan_try(scan, entry)) == CAIRN_BUSY) {
        if (would_time_out(scan->cairn, scan->options.timeout_ms)) {
            scan->status = CAIRN_TIMEOUT;
        } else {
            scan_fill(scan);
        }
    }
    return status;
}

int cairn_scan_fetch(struct cairn_scan *scan, void (*done)(void *arg, int status), void *arg)
{
    if (scan->fetch != NULL) {
        return CAIRN_USAGE;
    }
    scan->fetch = enqueue(scan->cairn, scan->options.timeout_ms, arg);
    scan->fetch->scan = scan;
    scan->fetch->scan_done = done;
    return 0;
}

void cairn_scan_close(struct cairn_scan *scan)
{
    if (scan->fetch != NULL) {
        scan->fetch->scan = NULL;
    }
    scan_drop_page(scan);
    free(scan->resume);
    free(scan->from);
    free(scan->to);
    free(scan->prefix);
    free(scan);
}

uint64_t cairn_scan_staleness_ms(const struct cairn_scan *scan)
{
    return 0;
}

/* --- Cluster */

int cairn_status_json(struct cairn *cairn, const char *node, char **out)
{
    (void)node;
    *out = must(malloc(64));
    snprintf(*out, 64, "{\"fake\":true,\"keys\":%zu}", cairn->store->count);
    return 0;
}

int cairn_status_fetch(struct cairn *cairn, uint32_t timeout_ms, cairn_status_done done, void *arg)
{
    return CAIRN_UNSUPPORTED; /* there is no cluster to be asked */
}

void cairn_stats(const struct cairn *cairn, struct cairn_stats *out)
{
    const struct fake_cairn_counts *c = &cairn->counts;
    *out = (struct cairn_stats){ .requests = c->gets + c->get_metas + c->puts + c->deletes +
                                             c->setattrs + c->scan_pages };
}

const char *cairn_locate(struct cairn *cairn, const void *key, size_t key_size)
{
    (void)cairn;
    (void)key;
    (void)key_size;
    return "fake";
}

/* --- Knobs */

void fake_cairn_fail(struct cairn *cairn, unsigned skip, unsigned count, int code, bool applied)
{
    cairn->fail_skip = skip;
    cairn->fail_count = count;
    cairn->fail_code = code;
    cairn->fail_applied = applied;
}

void fake_cairn_delay_ms(struct cairn *cairn, unsigned delay_ms)
{
    cairn->delay_ms = delay_ms;
}

void fake_cairn_block_writes(struct cairn *cairn, uint64_t offset)
{
    cairn->blocked_offset = offset;
}

void fake_cairn_hook(struct cairn *cairn,
                     void (*hook)(void *ctx, const struct cairn_request *request), void *ctx)
{
    cairn->hook = hook;
    cairn->hook_ctx = ctx;
}

void fake_cairn_counts(const struct cairn *cairn, struct fake_cairn_counts *out)
{
    *out = cairn->counts;
}

size_t fake_cairn_keys(const struct cairn *cairn)
{
    return cairn->store->count;
}

size_t fake_cairn_pending(const struct cairn *cairn)
{
    size_t count = 0;
    for (const struct pending *pending = cairn->first; pending != NULL; pending = pending->next) {
        count++;
    }
    return count;
}

/* --- Snapshots give no isolation here: reads from them see the present keys. */

struct cairn_snapshot {
    uint64_t id;
};

int cairn_snapshot_begin(struct cairn *cairn, uint32_t timeout_ms, cairn_done done, void *arg)
{
    struct pending *pending = enqueue(cairn, timeout_ms, arg);
    pending->is_snapshot = true;
    pending->done = done;
    return 0;
}

void cairn_snapshot_release(struct cairn *cairn, uint64_t id)
{
}

int cairn_snapshot_attach(struct cairn *cairn, uint64_t id, struct cairn_snapshot **out)
{
    *out = copy(&(struct cairn_snapshot){ id }, sizeof **out);
    return 0;
}

void cairn_snapshot_detach(struct cairn_snapshot *snapshot)
{
    free(snapshot);
}

/* --- Locks are not supported, so the functions that take a lock are never called. */

int cairn_lock_begin(struct cairn *cairn, const struct cairn_lock_options *options,
                     cairn_lock_told told, void *arg, struct cairn_lock **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_lock_renew(struct cairn *cairn, const struct cairn_lock_options *options,
                     const struct cairn_lock_holder *holder, cairn_lock_told done, void *arg)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_lock_release(struct cairn *cairn, const struct cairn_lock_options *options,
                       const struct cairn_lock_holder *holder, cairn_lock_told done, void *arg)
{
    return CAIRN_UNSUPPORTED;
}

void cairn_lock_end(struct cairn_lock *lock, cairn_lock_told done, void *arg)
{
    abort();
}

void lock_set_name(struct cairn_lock *lock, uint64_t name)
{
    abort();
}

void cairn_lock_detach(struct cairn_lock *lock, struct cairn_lock_holder *out)
{
    abort();
}

uint64_t cairn_lock_fence(const struct cairn_lock *lock)
{
    abort();
}

uint32_t cairn_lock_left_ms(const struct cairn_lock *lock)
{
    abort();
}

size_t scan_memory_bytes(const struct cairn_scan *scan)
{
    return 0;
}

/* --- Watches: there are none here */

int cairn_watch_open(struct cairn *cairn, const struct cairn_watch_options *options,
                     struct cairn_watch **out)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_watch_next(struct cairn_watch *watch, struct cairn_change *change, int timeout_ms)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_watch_has_reached(struct cairn_watch *watch, const char *token)
{
    return 0;
}

int cairn_watch_try(struct cairn_watch *watch, struct cairn_change *change)
{
    return CAIRN_UNSUPPORTED;
}

int cairn_watch_fetch(struct cairn_watch *watch, void (*done)(void *arg, int status), void *arg)
{
    return CAIRN_UNSUPPORTED;
}

const char *cairn_watch_token(struct cairn_watch *watch)
{
    return "";
}

uint64_t cairn_watch_silence_ms(const struct cairn_watch *watch)
{
    return 0;
}

void cairn_watch_close(struct cairn_watch *watch)
{
}

void client_watch_limit_values(struct cairn_watch *watch, size_t bytes_max)
{
}

void client_watch_limit_pages(struct cairn_watch *watch, size_t bytes)
{
}

size_t client_watch_partitions(const struct cairn_watch *watch)
{
    return 1;
}

void client_watch_begin_at(struct cairn_watch *watch, uint64_t version)
{
}

const char *client_watch_last_token(const struct cairn_watch *watch)
{
    return "";
}

bool client_watch_is_at_link(const struct cairn_watch *watch)
{
    return false;
}

/* --- Large values: this cluster knows none. A content is what is in memory, and storing more than CAIRN_VALUE_BYTES_MAX is refused. */

struct cairn_content {
    struct cairn *cairn;
    uint8_t *bytes;
    size_t size;
    size_t key_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
};

int cairn_content_open(struct cairn *cairn, const void *key, size_t key_size,
                       const struct cairn_result *from, struct cairn_content **out)
{
    struct cairn_content *content = calloc(1, sizeof *content);
    if (content == NULL) {
        return CAIRN_NO_MEMORY;
    }
    content->cairn = cairn;
    content->key_size = key_size;
    memcpy(content->key, key, key_size);
    if (from != NULL && from->value_size > 0) {
        cairn_content_try_write(content, 0, from->value, from->value_size);
    }
    *out = content;
    return 0;
}

void cairn_content_close(struct cairn_content *content)
{
    if (content != NULL) {
        free(content->bytes);
        free(content);
    }
}

int cairn_label(struct cairn *cairn, const char *label)
{
    return 0;
}

bool cairn_records_labels(const struct cairn *cairn)
{
    return true;
}

uint64_t cairn_value_bytes_max(const struct cairn *cairn)
{
    return 0;
}

uint64_t cairn_content_size(const struct cairn_content *content)
{
    return content->size;
}

int cairn_content_compare(const struct cairn_content *content, const struct cairn_result *found)
{
    return CAIRN_CONTENT_OTHER;
}

int cairn_content_rename(struct cairn_content *content, const void *key, size_t key_size)
{
    content->key_size = key_size;
    memcpy(content->key, key, key_size);
    return 0;
}

int cairn_content_try_resize(struct cairn_content *content, uint64_t size)
{
    if (size > 4 * (uint64_t)CAIRN_VALUE_BYTES_MAX) {
        return CAIRN_VALUE_TOO_LARGE;
    }
    uint8_t *bytes = realloc(content->bytes, size + 1);
    if (bytes == NULL) {
        return CAIRN_NO_MEMORY;
    }
    if (size > content->size) {
        memset(bytes + content->size, 0, size - content->size);
    }
    content->bytes = bytes;
    content->size = size;
    return 0;
}

int64_t cairn_content_try_write(struct cairn_content *content, uint64_t offset, const void *data,
                                size_t size)
{
    uint64_t blocked = content->cairn->blocked_offset;
    if (blocked != 0 && offset >= blocked) {
        return CAIRN_BUSY;
    }
    size = blocked != 0 && offset + size > blocked ? (size_t)(blocked - offset) : size;
    int status =
        offset + size > content->size ? cairn_content_try_resize(content, offset + size) : 0;
    if (status != 0) {
        return status;
    }
    memcpy(content->bytes + offset, data, size);
    return (int64_t)size;
}

/* All bytes are in memory, so there is nothing to read ahead. */
void content_expect(struct cairn_content *content, uint64_t start, uint64_t end)
{
}

void content_expect_large(struct cairn_content *content, bool is_lean)
{
}

int64_t cairn_content_try_read(struct cairn_content *content, uint64_t offset, void *out,
                               size_t size)
{
    size_t left = offset < content->size ? content->size - (size_t)offset : 0;
    size = size < left ? size : left;
    memcpy(out, content->bytes + offset, size);
    return (int64_t)size;
}

int cairn_content_submit(struct cairn_content *content, const struct cairn_request *put,
                         cairn_done done, void *arg)
{
    struct cairn_request request = *put;
    request.key = content->key;
    request.key_size = content->key_size;
    request.value = content->bytes;
    request.value_size = content->size;
    return cairn_submit(content->cairn, &request, done, arg, NULL);
}

/* Nothing else here is ever waited for. */
void cairn_content_fetch(struct cairn_content *content, void (*moved)(void *arg), void *arg)
{
    if (content->cairn->blocked_offset == 0) {
        abort();
    }
}

/* --- Files with several names: this cluster is of before them. */

int cairn_submit_link(struct cairn *cairn, const struct cairn_linking *linking, cairn_done done,
                      void *arg)
{
    return CAIRN_UNSUPPORTED;
}

void cairn_content_key(const struct cairn_meta *name, char *key)
{
    abort();
}

void cairn_names_key(const struct cairn_meta *name, char *key)
{
    abort();
}

uint64_t cairn_link_count(const struct cairn_result *result)
{
    abort();
}

void cairn_link_writes(const struct cairn_meta *name, uint64_t count, uint64_t count_version,
                       struct cairn_link_writes *out)
{
    abort();
}

/* --- There are no leases. The cache cannot be opened, so the other functions are never called. */

int cairn_keep_open_with(struct cairn *cairn, const struct cairn_keep_options *options,
                         struct cairn_keep **out)
{
    return CAIRN_UNSUPPORTED;
}

void file_access_report_names(struct cairn_keep *keep,
                              void (*changed)(void *arg, const void *name, size_t size))
{
}

void file_access_keep_names(struct cairn_keep *keep,
                            void (*outdated)(void *arg, struct cairn_kept *kept, bool is_own))
{
}

void file_access_note_hits(struct cairn_keep *keep, const void *name, size_t name_size,
                           uint32_t count)
{
}

void cairn_keep_end(struct cairn_keep *keep)
{
}

int cairn_keep_acquire(struct cairn_keep *keep, const void *folder, size_t folder_size,
                       enum cairn_keep_scope scope, void (*done)(void *arg), void *arg)
{
    abort();
}

int file_access_acquire_name(struct cairn_keep *keep, const void *name, size_t name_size,
                             bool is_directory, void (*done)(void *arg), void *arg)
{
    abort();
}

bool file_access_acquire_key(struct cairn_keep *keep, const void *key, size_t key_size)
{
    abort();
}

void file_access_acquire_ahead(struct cairn_keep *keep, const void *directory, size_t size)
{
    abort();
}

uint64_t cairn_keep_turn(struct cairn_keep *keep)
{
    abort();
}

bool cairn_keep_fill(struct cairn_keep *keep, struct cairn_kept *kept, const void *name,
                     size_t name_size, uint64_t turn, unsigned flags)
{
    abort();
}

bool cairn_keep_complete(struct cairn_keep *keep, const void *folder, size_t folder_size,
                         uint64_t turn)
{
    abort();
}

bool cairn_keep_is_absent(struct cairn_keep *keep, const void *name, size_t name_size)
{
    abort();
}

struct cairn_kept *cairn_keep_find(struct cairn_keep *keep, const void *name, size_t name_size)
{
    abort();
}

bool cairn_keep_names(struct cairn_keep *keep, const void *folder, size_t folder_size,
                      cairn_keep_visit visit, void *arg)
{
    abort();
}

uint64_t cairn_keep_left_us(const struct cairn_keep *keep, const struct cairn_kept *kept)
{
    return 0;
}

void cairn_keep_forget(struct cairn_keep *keep, struct cairn_kept *kept)
{
}

void cairn_keep_dropped(struct cairn_keep *keep, uint64_t ticket)
{
}
