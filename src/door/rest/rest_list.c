/* GET /v1/kv: lists keys in byte order, one page at a time.
 *
 * With delimiter=/, all keys that have another slash after the prefix are folded into one entry for
 * each directory. A directory with a million keys below it is thus listed by its direct children.
 *
 * With where=FILTER, only the keys whose values match are listed, or folded. The nodes cannot decide
 * every match, so only then does this file fold the keys, instead of cairn_scan_directory.
 *
 * A page ends at its limit or at the last key. If more entries follow, its `next` member is the
 * path of the next page.
 *
 * serve.c routes to rest_list. Each page is a separate scan, so the pages together are not a
 * snapshot. A page is sent only when it is complete, and a failed scan gives an error response
 * instead of a partial page. api_cursor.h runs the scan, and the call owns the struct listing. */
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/mem.h"
#include "door/api/api.h"
#include "door/http/http_text.h"
#include "door/rest/rest.h"

enum {
    LIMIT_DEFAULT = 1000,
    LIMIT_MOST = 1000,    /* an entry takes a few µs, during which all other requests wait */
    FOLD_STEPS_MAX = 512, /* matches in a directory to read before a new scan skips the rest */
};

struct listing {
    struct exchange *exchange;
    struct rest_reading reading;
    struct buf prefix, from; /* `from` is the first key that the next scan may return */
    struct buf last;         /* the page's last entry: a key or a directory */
    struct buf where;        /* empty if there is no filter */
    bool is_folded, last_is_directory;
    uint64_t limit;
    size_t skipped; /* consecutive keys skipped in the last directory */
    json_t *entries;
};

static void scan_begin(struct api_call *call);

static void listing_free(struct listing *listing)
{
    json_decref(listing->entries);
    buf_fini(&listing->prefix);
    buf_fini(&listing->from);
    buf_fini(&listing->last);
    buf_fini(&listing->where);
    mem_free(listing);
}

static void buf_set(struct buf *buf, struct span bytes)
{
    buf_clear(buf);
    buf_append_span(buf, bytes);
}

/* Sets *from to the first key that may follow the entry. For a directory, that is the first key
 * after all keys in it ('0' follows '/'). */
static void set_from(struct buf *from, struct span entry, bool is_directory)
{
    buf_set(from, entry);
    if (is_directory) {
        from->data[from->size - 1] = '/' + 1;
    } else {
        buf_append(from, "", 1);
    }
}

/* Returns the directory directly below the prefix that contains the key. Returns an empty span if
 * there is none or the listing has no delimiter. */
static struct span directory_of(const struct listing *listing, struct span key)
{
    size_t before = listing->prefix.size;
    const uint8_t *slash =
        listing->is_folded ? memchr(key.data + before, '/', key.size - before) : NULL;

    return span_of(key.data, slash ? (size_t)(slash - key.data) + 1 : 0);
}

/* Adds an entry to the page. Returns false if the page is full, so the entry starts the next
 * one, or if a new scan should skip the rest of a directory. */
static bool list_take(struct api_call *call, const union api_item *item)
{
    const struct cairn_entry *entry = &item->entry;
    struct listing *listing = call->state;
    struct span key = span_of(entry->key, entry->key_size), directory = directory_of(listing, key);

    if (listing->last_is_directory && span_has_prefix(key, buf_span(&listing->last))) {
        return ++listing->skipped <= FOLD_STEPS_MAX;
    }
    if (json_array_size(listing->entries) == listing->limit) {
        return false;
    }
    json_t *object = json_object();
    if (directory.size) {
        rest_json_bytes(object, "prefix", directory);
    } else {
        rest_json_bytes(object, "key", key);
        rest_json_meta(object, &entry->meta);
    }
    json_array_append_new(listing->entries, object);
    buf_set(&listing->last, directory.size ? directory : key);
    listing->last_is_directory = directory.size > 0;
    listing->skipped = 0;
    return true;
}

/* Returns the path of the next page as a new JSON string. */
static json_t *next_of(const struct listing *listing)
{
    struct buf text = { 0 };

    buf_printf(&text, "/v1/kv?limit=%llu%s&prefix=", (unsigned long long)listing->limit,
               listing->is_folded ? "&delimiter=/" : "");
    http_text_encode(buf_span(&listing->prefix), &text);
    buf_printf(&text, "&start_after=");
    http_text_encode(buf_span(&listing->last), &text);
    if (listing->where.size > 0) {
        buf_printf(&text, "&where=");
        http_text_encode(buf_span(&listing->where), &text);
    }
    if (listing->reading.consistency == CAIRN_SNAPSHOT) {
        char point[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format((struct cairn_commit){ .time = listing->exchange->past_time }, point);
        buf_printf(&text, "&at=%s", point);
    } else if (listing->reading.consistency != CAIRN_LINEARIZABLE) {
        buf_printf(&text, "&consistency=%s",
                   listing->reading.consistency == CAIRN_LEASE ? "lease" : "stale");
    }
    json_t *next = json_stringn((const char *)text.data, text.size);
    buf_fini(&text);
    return next;
}

static void answer_page(struct api_call *call, bool has_more)
{
    const struct listing *listing = call->state;
    struct exchange *exchange = call->exchange;
    json_t *page = json_object();

    json_object_set(page, "entries", listing->entries);
    json_object_set_new(page, "next", has_more ? next_of(listing) : json_null());
    rest_add_staleness(exchange, &listing->reading, cairn_scan_staleness_ms(call->cursor.scan));
    api_finish(call);
    rest_answer_json(exchange, 200, page);
}

static void list_end(struct api_call *call, int status)
{
    struct listing *listing = call->state;

    if (status < 0) {
        api_fail_scan(call, status);
    } else if (listing->skipped > FOLD_STEPS_MAX) {
        set_from(&listing->from, buf_span(&listing->last), true);
        api_cursor_close(call);
        scan_begin(call);
    } else {
        answer_page(call, status == 1);
    }
}

static const struct api_reader list_reader = { .kind = API_SCAN,
                                               .take = list_take,
                                               .end = list_end };

static void scan_begin(struct api_call *call)
{
    struct listing *listing = call->state;
    struct cairn_scan_options options = {
        .prefix = listing->prefix.data,
        .prefix_size = listing->prefix.size,
        .from = listing->from.data,
        .from_size = listing->from.size,
        .meta_only = true,
        .limit = listing->is_folded && listing->where.size > 0 ? 0 : listing->limit + 1,
        .page_entries = (uint32_t)listing->limit + 1,
        .consistency = listing->reading.consistency,
        .max_staleness_ms = listing->reading.max_staleness_ms,
    };

    listing->skipped = 0;
    int status = listing->is_folded && listing->where.size == 0
                     ? cairn_scan_directory(call->cairn, &options, &call->cursor.scan)
                     : api_open_scan(call, &options, buf_span(&listing->where));
    api_cursor_start(call, &list_reader, status);
}

static void list_fini(struct api_call *call)
{
    listing_free(call->state);
}

static void list_gone(struct exchange *exchange)
{
    api_finish(exchange->state);
    exchange_answer(exchange, 200); /* the metrics must not count a server error */
}

/* Returns false after sending an error. */
static bool take_filter(struct listing *listing)
{
    struct exchange *exchange = listing->exchange;
    const char *message;
    size_t offset;

    if (!http_text_parameter(exchange->query, "where").data) {
        return true;
    }
    if (!rest_parameter(exchange, "where", &listing->where)) {
        return false;
    }
    if (cairn_where_check((const char *)listing->where.data, listing->where.size, &message,
                          &offset) == CAIRN_USAGE) {
        exchange_refuse(exchange, 400, "invalid where at byte %zu: %s", offset + 1, message);
        return false;
    }
    return true;
}

/* Parses the query. Returns false after sending an error. */
static bool take_options(struct listing *listing)
{
    struct exchange *exchange = listing->exchange;
    struct span limit = http_text_parameter(exchange->query, "limit");
    struct span delimiter = http_text_parameter(exchange->query, "delimiter");
    struct buf after = { 0 };

    listing->limit = LIMIT_DEFAULT;
    if (limit.data && (!http_text_number(limit, &listing->limit) || !listing->limit)) {
        exchange_refuse(exchange, 400,
                        "limit must be a positive number; a page has at most %d "
                        "entries",
                        LIMIT_MOST);
        return false;
    }
    listing->limit = listing->limit < LIMIT_MOST ? listing->limit : LIMIT_MOST;
    listing->is_folded = delimiter.size > 0;
    if (delimiter.size && !http_text_equal(delimiter, "/") && !http_text_equal(delimiter, "%2f")) {
        exchange_refuse(exchange, 400, "the only supported delimiter is /");
        return false;
    }
    if (!rest_reading_of(exchange, &listing->reading) || !take_filter(listing) ||
        !rest_parameter(exchange, "prefix", &listing->prefix) ||
        !rest_parameter(exchange, "start_after", &after)) {
        buf_fini(&after);
        return false;
    }
    if (after.size) {
        bool is_directory = listing->is_folded && after.size > listing->prefix.size &&
                            after.data[after.size - 1] == '/';
        set_from(&listing->from, buf_span(&after), is_directory);
    }
    buf_fini(&after);
    return true;
}

static void list_run(struct exchange *exchange)
{
    struct listing *listing = MEM_NEW(struct listing);

    listing->exchange = exchange;
    listing->entries = json_array();
    if (!take_options(listing)) {
        listing_free(listing);
        return;
    }
    struct api_call *call = rest_api_call_new(exchange);
    call->state = listing;
    call->on_end = list_fini;
    scan_begin(call);
}

const struct exchange_handler rest_list = { .run = list_run, .on_gone = list_gone };
