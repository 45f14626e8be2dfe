/* History.ListChanges and History.Compare: one page of the log of changes, or of the differences
 * between two points. See api.h.
 *
 * Both resolve their two points, and then read from the library until the page is full. A later
 * page uses the same commit times, although a point such as "10m" has moved on. */
#include <inttypes.h>
#include <stdio.h>

#include "door/api/api.h"
#include "door/http/http_text.h"

enum { PAGE_DEFAULT = 1000, PAGE_TEXT_BYTES = 64 };

/* Returns the size of a page, or 0 after ending the call with an error. */
static size_t take_limit(struct api_call *call, uint32_t limit)
{
    if (limit > API_CHANGES_MAX) {
        api_refuse(call, ERR_LIMIT, "limit is %u; a page has at most %d entries", limit,
                   API_CHANGES_MAX);
        return 0;
    }
    return limit ? limit : PAGE_DEFAULT;
}

/* --- ListChanges
 *
 * A page token is "SINCE.UNTIL.SEEN" in decimal. The next page repeats the log up to the commit
 * time UNTIL, without the SEEN entries of that time that were already returned. */

struct listing {
    struct cairn_log_options options;
    Cairn__V1__ListChangesResponse page;
    size_t limit;
    uint64_t skipped;    /* SEEN of the request's token */
    uint64_t time, seen; /* the commit time of the last entry read, and how many had that time */
};

static Cairn__V1__LoggedChange *change_of(struct api_call *call, const struct cairn_log_entry *from)
{
    Cairn__V1__LoggedChange *to = api_alloc(call, 1, sizeof *to);

    cairn__v1__logged_change__init(to);
    to->kind = (char *)cairn_log_kind_name(from->kind);
    to->key = api_copy(call, span_of(from->key, from->key_size));
    if (from->other_key_size > 0) {
        to->optional_other_key_case = CAIRN__V1__LOGGED_CHANGE__OPTIONAL_OTHER_KEY_OTHER_KEY;
        to->other_key = api_copy(call, span_of(from->other_key, from->other_key_size));
    }
    to->transaction = api_commit_text(call, from->commit);
    to->changed_at_us = from->time_us;
    to->user = (char *)api_copy(call, span_of_string(from->user)).data;
    to->claim = api_copy(call, span_of_string(from->claim));
    to->label = (char *)api_copy(call, span_of_string(cairn_log_label(call->cursor.journal))).data;
    to->host = (char *)api_copy(call, span_of_string(cairn_log_host(call->cursor.journal))).data;
    to->version = from->version;
    to->size = from->size;
    to->old_size = from->old_size;
    to->old_value_purged = from->is_purged;
    return to;
}

/* Adds the entry to the page. Returns false if it belongs to the next page. */
static bool listing_take(struct api_call *call, const union api_item *item)
{
    const struct cairn_log_entry *entry = &item->logged;
    struct listing *listing = call->state;
    Cairn__V1__ListChangesResponse *page = &listing->page;

    if (entry->commit.time != listing->time) {
        listing->time = entry->commit.time;
        listing->seen = 0;
    }
    if (page->n_changes == listing->limit) {
        page->next_page = api_alloc(call, PAGE_TEXT_BYTES, 1);
        snprintf(page->next_page, PAGE_TEXT_BYTES, "%" PRIu64 ".%" PRIu64 ".%" PRIu64,
                 listing->options.since, listing->time, listing->seen);
        return false;
    }
    listing->seen++;
    if (listing->time != listing->options.until || listing->seen > listing->skipped) {
        page->changes[page->n_changes++] = change_of(call, entry);
    }
    return true;
}

static void listing_end(struct api_call *call, int status)
{
    struct listing *listing = call->state;

    if (status < 0) {
        api_fail_history(call, status);
    } else {
        api_answer(call, &listing->page.base);
    }
}

static const struct api_reader listing_reader = { .kind = API_JOURNAL,
                                                  .take = listing_take,
                                                  .end = listing_end };

static void listing_begin(struct api_call *call)
{
    struct listing *listing = call->state;
    struct cairn_log_options options = listing->options;

    if (options.commit.time) {
        options.until = 0;
    }
    cairn__v1__list_changes_response__init(&listing->page);
    listing->page.changes = api_alloc(call, listing->limit, sizeof(Cairn__V1__LoggedChange *));
    api_cursor_start(call, &listing_reader,
                     cairn_log_open(call->cairn, &options, &call->cursor.journal));
}

static void listing_resolve_until(struct api_call *call)
{
    const Cairn__V1__ListChangesRequest *request = call->request;
    struct listing *listing = call->state;

    /* "now" is the default. Resolved, it is the latest write's time, which can precede `since`. */
    api_resolve(call, strcmp(request->until, "now") == 0 ? "" : request->until,
                &listing->options.until, listing_begin);
}

static bool parse_page(const char *text, struct listing *listing)
{
    uint64_t *parts[] = { &listing->options.since, &listing->options.until, &listing->skipped };

    for (size_t i = 0; i < 3; i++) {
        size_t size = strcspn(text, ".");
        if (!http_text_number(span_of(text, size), parts[i]) || text[size] != (i < 2 ? '.' : 0)) {
            return false;
        }
        text += size + 1;
    }
    return listing->options.until != 0;
}

static void changes_run(struct api_call *call)
{
    const Cairn__V1__ListChangesRequest *request = call->request;
    struct listing *listing = call->state = api_alloc(call, 1, sizeof *listing);
    struct cairn_log_options *options = &listing->options;
    size_t limit = take_limit(call, request->limit);

    if (limit == 0) {
        return;
    }
    listing->limit = limit;
    *options = (struct cairn_log_options){ .by = request->by[0] ? request->by : NULL,
                                           .newest_first = true,
                                           .folds = true,
                                           .timeout_ms = call->timeout_ms };
    if (request->scope_case == CAIRN__V1__LIST_CHANGES_REQUEST__SCOPE_TRANSACTION) {
        if (request->since[0] || request->until[0]) {
            api_refuse(call, ERR_USAGE, "transaction cannot be combined with since or until");
            return;
        }
        if (!api_take_commit(call, request->transaction, &options->commit)) {
            return;
        }
        options->folds = false;
    } else if (request->scope_case == CAIRN__V1__LIST_CHANGES_REQUEST__SCOPE_KEY) {
        if (!api_check_key(call, request->key)) {
            return;
        }
        options->key = request->key.data;
        options->key_size = request->key.len;
    } else {
        options->prefix = request->prefix.data;
        options->prefix_size = request->prefix.len;
    }
    if (!request->page[0]) {
        api_resolve(call, request->since, &options->since, listing_resolve_until);
    } else if (parse_page(request->page, listing)) {
        listing_begin(call);
    } else {
        api_refuse(call, ERR_USAGE, "page must be the next_page of an earlier response");
    }
}

/* --- Compare */

struct comparing {
    struct cairn_diff_options options;
    Cairn__V1__CompareResponse page;
    size_t limit;
    bool is_to_now;
};

static void comparing_begin(struct api_call *call);

/* Adds the entry to the page. Returns false if it belongs to the next page. */
static bool comparing_take(struct api_call *call, const union api_item *item)
{
    const struct cairn_diff_entry *entry = &item->difference;
    const Cairn__V1__CompareRequest *request = call->request;
    struct comparing *comparing = call->state;
    Cairn__V1__CompareResponse *page = &comparing->page;
    struct span key = span_of(entry->key, entry->key_size);

    if (span_compare(key, api_span(request->start_after)) <= 0) {
        return true;
    }
    if (page->n_differences == comparing->limit) {
        page->more = true;
        return false;
    }
    Cairn__V1__Difference *to = api_alloc(call, 1, sizeof *to);
    cairn__v1__difference__init(to);
    to->kind = (char *)cairn_log_kind_name(entry->kind);
    to->key = api_copy(call, key);
    to->from_version = entry->from.version;
    to->from_size = entry->from.size;
    to->to_version = entry->to.version;
    to->to_size = entry->to.size;
    page->differences[page->n_differences++] = to;
    return true;
}

static void comparing_end(struct api_call *call, int status)
{
    struct comparing *comparing = call->state;

    if (status == ERR_NO_HISTORY && comparing->is_to_now && comparing->options.to != 0) {
        /* Without a rule, no history reaches the time that "now" resolved to. The present can still
         * be compared with a named snapshot, but each page then has its own present. */
        api_cursor_close(call);
        comparing->options.to = 0;
        comparing_begin(call);
    } else if (status < 0) {
        api_fail_history(call, status);
    } else {
        api_answer(call, &comparing->page.base);
    }
}

static const struct api_reader comparing_reader = { .kind = API_DIFF,
                                                    .take = comparing_take,
                                                    .end = comparing_end };

static void comparing_begin(struct api_call *call)
{
    struct comparing *comparing = call->state;
    Cairn__V1__CompareResponse *page = &comparing->page;

    cairn__v1__compare_response__init(page);
    page->differences = api_alloc(call, comparing->limit, sizeof(Cairn__V1__Difference *));
    page->from = api_commit_text(call, (struct cairn_commit){ .time = comparing->options.from });
    page->to = comparing->options.to == 0
                   ? "now"
                   : api_commit_text(call, (struct cairn_commit){ .time = comparing->options.to });
    api_cursor_start(call, &comparing_reader,
                     cairn_diff_open(call->cairn, &comparing->options, &call->cursor.diff));
}

static void comparing_resolve_to(struct api_call *call)
{
    const Cairn__V1__CompareRequest *request = call->request;
    struct comparing *comparing = call->state;

    comparing->is_to_now = !request->to[0] || strcmp(request->to, "now") == 0;
    api_resolve(call, comparing->is_to_now ? "now" : request->to, &comparing->options.to,
                comparing_begin);
}

static void compare_run(struct api_call *call)
{
    const Cairn__V1__CompareRequest *request = call->request;
    struct comparing *comparing = call->state = api_alloc(call, 1, sizeof *comparing);
    struct cairn_diff_options *options = &comparing->options;
    size_t limit = take_limit(call, request->limit);

    if (limit == 0) {
        return;
    }
    if (!request->from[0]) {
        api_refuse(call, ERR_USAGE, "from is missing: give a point in the past");
        return;
    }
    if (request->scope_case == CAIRN__V1__COMPARE_REQUEST__SCOPE_KEY) {
        if (!api_check_key(call, request->key)) {
            return;
        }
        options->key = request->key.data;
        options->key_size = request->key.len;
    } else {
        options->prefix = request->prefix.data;
        options->prefix_size = request->prefix.len;
    }
    options->timeout_ms = call->timeout_ms;
    comparing->limit = limit;
    api_resolve(call, request->from, &options->from, comparing_resolve_to);
}

static const char for_readers[] = "the user must be allowed to read some of these keys";

const struct api_operation api_changes = { &cairn__v1__list_changes_request__descriptor,
                                           changes_run, for_readers };
const struct api_operation api_compare = { &cairn__v1__compare_request__descriptor, compare_run,
                                           for_readers };
