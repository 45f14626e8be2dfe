/* Builds one page of a scan from the parts that are read here and the pages that other nodes have
 * sent. verb_scan.c calls merged_page_make once every part is readable or fetched. No cursor stays
 * open after that call.
 *
 * A fetched page that ends before its partitions do also ends the merged page: nothing behind its
 * last key is known.
 *
 * A client that wants a count sends the shape of the keys. If all parts are here, the node counts
 * them (count_page.h). Otherwise it returns an ordinary page, and the client counts.
 *
 * A record has one checksum for its key and its value, so even a page of metadata reads the values
 * that the store does not remember as verified (store/scan/intact_heads.h). A page therefore ends
 * after PAGE_VERIFIED_MAX. The merge also depends on the first key of every part, because a damaged
 * key could sort behind the page. If verifying those takes more than that limit, it is spread over
 * several turns.
 *
 * A folded scan (scan_page.h) moves each cursor past a subdirectory once the page has a key of it.
 * Its cost therefore depends on the number of subdirectories, and not on what they contain.
 *
 * A query (query_page.h) runs on the merged entries, or on those that an index supplies
 * (index_page.h). If the client needs no order and all parts are here, they are read one after
 * another instead. But an index that finds the first N or an extreme is read in all parts at once,
 * if one page can hold the result.
 *
 * If some parts are elsewhere, a query runs twice. First each node, this one included, makes a page
 * *for the merge* from its own parts and indexes. Then the query runs on the merged pages. It ends
 * where the first of them ends, and the rest of the others is read again for the next page. So a
 * page for the merge has no partial aggregates. It leaves out a record because of better ones only
 * if all pages read the same state: otherwise the next page might no longer find those.
 *
 * A page that meets cold data (request_fetch.h) ends there, unless it is still empty. Then it fails
 * with ERR_COLD, but first opens its other parts, so that one fetch serves all of them.
 *
 * A scan of numbered keys has one source for all parts here, which looks the keys up
 * (number_cursor.h). It uses no index, and waits only for transactions that write those keys. */
#include "base/check.h"
#include "base/merge.h"
#include "request/scan/count_page.h"
#include "request/scan/index_page.h"
#include "request/scan/number_cursor.h"
#include "request/scan/query_page.h"
#include "request/scan/verb_scan_private.h"
#include "store/history/store_history.h"
#include "store/scan/intact_heads.h"
#include "wire/key_shape.h"

enum { PAGE_BYTES_FIRST = 4000 }; /* it grows */
enum { PAGE_ABSENT_MAX = 8192 };  /* keys that a page of the past passes over */
enum { PAGE_SKIPS_MAX = 16384 };  /* a folded page ends after moving cursors this often */
enum { COLD_COUNTED_MAX = 4096 }; /* a count cannot end early, so it is short if it has missed */
enum { QUERY_CUT = 2 };           /* see query_head */

/* --- Sources */

bool scan_source_end(const struct scan *scan, struct scan_source *source, bool has_more)
{
    struct span resume = span_of(source->response->resume.data, source->response->resume.len);
    bool is_forward = !scan->asked->reverse;
    source->page_has_more = has_more;
    if (!has_more || !source->response->is_queried) {
        return !has_more || source->page.size > 0;
    }
    if (resume.size <= is_forward || resume.size - is_forward > LIMIT_KEY_BYTES ||
        (is_forward && resume.data[resume.size - 1] != 0)) {
        return false;
    }
    source->page_end = span_of(resume.data, resume.size - is_forward);
    return true;
}

/* Whether the head is `record`, and not `entry`. */
static bool has_record(const struct scan_source *source)
{
    return source->cursor || source->numbers;
}

/* Sets the head to what comes next. 1, 0 at the end, or an error. */
static int advance(struct scan_source *source, struct err *err)
{
    if (source->numbers) {
        return number_cursor_next(source->numbers, &source->key, &source->record, err);
    }
    if (source->cursor) {
        return store_cursor_next(source->cursor, &source->key,
                                 source->keys_only ? NULL : &source->record, err);
    }
    if (!scan_page_next(&source->rest, &source->entry)) {
        if (source->page_end.size == 0 || span_equal(source->key, source->page_end)) {
            return 0;
        }
        source->entry = (struct scan_page_entry){ .key = source->page_end }; /* see is_absent */
    }
    source->key = source->entry.key;
    return 1;
}

/* Completes the head if only its key is set. Returns 1 or an error. */
static int read_head(struct scan_source *source, struct err *err)
{
    if (!source->is_peeked) {
        return 1;
    }
    struct span peeked = source->key;
    source->is_peeked = false;
    int status = advance(source, err);
    CHECK(status < 0 || (status == 1 && span_equal(source->key, peeked)));
    return status;
}

static uint64_t verified_bytes(const struct request *request)
{
    return request->host->store ? store_verified_bytes(request->host->store) : 0;
}

static void renew_verify_limit(struct request *request)
{
    request->scan->verified_end = verified_bytes(request) + PAGE_VERIFIED_MAX;
}

static bool has_verified_enough(const struct request *request)
{
    return verified_bytes(request) >= request->scan->verified_end;
}

/* The sources, and the order among them. */
struct merging {
    struct scan_source **sources;
    size_t count;
    void *room; /* the merge's */
    struct merge merge;
};

/* NULL: there is no memory. */
static struct merging *merging_new(struct request *request)
{
    size_t most = request->scan->part_count + request->scan->page_count + 1;
    struct merging *merging = request_try_alloc(request, sizeof *merging);
    void *room = merging ? request_try_alloc(request, merge_room(most)) : NULL;
    struct scan_source **sources = room ? request_try_alloc(request, most * sizeof *sources) : NULL;
    if (!sources) {
        return NULL;
    }
    merging->sources = sources;
    merging->room = room;
    return merging;
}

/* 1 (it is one of them then), 0: it has no entry, or an error. */
static int add_source(struct merging *merging, struct scan_source *source, struct err *err)
{
    int status = advance(source, err);
    if (status == 1) {
        merging->sources[merging->count++] = source;
    }
    return status;
}

/* Gives the source a cursor on [begin, end) of its replica. */
static int open_range(struct request *request, struct scan_source *source, struct span begin,
                      struct span end, struct err *err)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    struct store_replica *from = source->replica;
    struct store_snapshot *moment =
        is_of_snapshot(request->scan) ? snapshot_local(request, asked->max_staleness_ms) : NULL;
    bool is_past = is_of_past(request->scan);
    int status = is_past  ? store_history_cursor(from, asked->max_staleness_ms, begin, end,
                                                 asked->reverse, &source->cursor, err)
                 : moment ? store_snapshot_cursor(moment, from, begin, end, asked->reverse,
                                                  &source->cursor, err)
                 : is_of_snapshot(request->scan)
                     ? err_set(err, ERR_SNAPSHOT_LOST, "%s", err_info(ERR_SNAPSHOT_LOST)->text)
                     : store_cursor_open(from, begin, end, asked->reverse, &source->cursor, err);
    if (status < 0) {
        return status;
    }
    if (asked->consistency == CAIRN__V1__CONSISTENCY__STALE) {
        store_cursor_hide_due(source->cursor, request->started_us);
    }
    if (is_past) {
        store_history_cursor_show_absent(source->cursor);
    }
    source->keys_only = asked->keys_only && !is_past;
    if (asked->keys_only || (is_past && asked->meta_only)) { /* purged values are no error then */
        store_cursor_keys_only(source->cursor);
    } else if (asked->meta_only) {
        store_cursor_heads_only(source->cursor);
    }
    return 0;
}

/* Gives the source a cursor on the part, and its first key from `begin` on. Returns as `advance`
 * does. The caller closes the cursor in any case. */
static int peek_part(struct request *request, size_t part, struct span begin, bool verifies,
                     struct scan_source *source, struct err *err)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    source->replica = replica_store(find_here(request, request->scan->parts[part].group));
    source->is_peeked = true;
    int status = open_range(request, source, begin, span_of(asked->to.data, asked->to.len), err);
    return status < 0 ? status : store_cursor_peek(source->cursor, verifies, &source->key, err);
}

static int open_cursor(struct request *request, struct merging *merging, size_t part,
                       struct span begin, bool verifies, struct err *err)
{
    struct scan_source *source = request_try_alloc(request, sizeof *source);
    if (!source) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    int status = peek_part(request, part, begin, verifies, source, err);
    if (status == 1) {
        merging->sources[merging->count++] = source;
    } else {
        store_cursor_close(source->cursor);
    }
    return status < 0 ? status : 0;
}

/* Abandons the page. A later turn goes on to verify the first keys, beginning with `part`. */
static int pause_at(struct request *request, size_t part, struct err *err)
{
    request->scan->verified_parts = part;
    request->scan->is_verifying = true;
    request->host->counters->scan_pauses++;
    return err_set(err, ERR_BUSY, "the scan continues in a later turn");
}

/* Continues after pause_at. Returns 0 once all first keys are verified, or an error. */
static int verify_first_keys(struct request *request, struct err *err)
{
    struct scan *scan = request->scan;
    struct span from = span_of(scan->asked->from.data, scan->asked->from.len);
    int status = 0;
    scan->is_verifying = false;
    for (; status >= 0 && scan->verified_parts < scan->part_count; scan->verified_parts++) {
        if (has_verified_enough(request)) {
            return pause_at(request, scan->verified_parts, err);
        }
        if (scan->parts[scan->verified_parts].state == PART_READABLE) {
            struct scan_source source = { 0 };
            status = peek_part(request, scan->verified_parts, from, true, &source, err);
            store_cursor_close(source.cursor);
        }
    }
    scan->verified_parts -= status == ERR_COLD; /* that one is not verified yet */
    return status < 0 ? status : 0;
}

/* Moves a source whose head is in the subdirectory to its first key outside. Returns as `advance`
 * does. */
static int skip_subdirectory(struct request *request, struct scan_source *source,
                             struct span subdirectory, struct err *err)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    struct span from = span_of(asked->from.data, asked->from.len);
    struct span to = span_of(asked->to.data, asked->to.len);
    uint8_t after[LIMIT_KEY_BYTES];
    int status;
    do { /* a step is cheaper than a seek, and is enough for a small subdirectory */
        status = advance(source, err);
        if (status != 1 || !span_has_prefix(source->key, subdirectory)) {
            return status;
        }
    } while (!source->cursor);
    if (asked->reverse) {
        to = subdirectory;
    } else {
        memcpy(after, subdirectory.data, subdirectory.size);
        after[subdirectory.size - 1] = '/' + 1;
        from = span_of(after, subdirectory.size);
    }
    if (to.size > 0 && span_compare(from, to) >= 0) {
        return 0;
    }
    store_cursor_close(source->cursor);
    source->cursor = NULL;
    status = open_range(request, source, from, to, err);
    return status < 0 ? status : advance(source, err);
}

static int open_numbers(struct request *request, struct merging *merging, struct err *err)
{
    struct scan *scan = request->scan;
    struct store_snapshot *snapshot =
        is_of_snapshot(scan) ? snapshot_local(request, scan->asked->max_staleness_ms) : NULL;
    struct scan_source *source = request_try_alloc(request, sizeof *source);
    struct number_cursor *numbers =
        source ? number_cursor_new(request, scan->asked, &scan->numbers, snapshot) : NULL;
    if (!numbers) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    for (size_t i = 0; i < scan->part_count; i++) {
        const struct scan_part *part = &scan->parts[i];
        if (part->state != PART_READABLE) {
            continue;
        }
        if (is_of_snapshot(scan) && !snapshot) {
            return err_set(err, ERR_SNAPSHOT_LOST, "%s", err_info(ERR_SNAPSHOT_LOST)->text);
        }
        number_cursor_add(numbers, part->group, replica_store(find_here(request, part->group)));
    }
    source->numbers = numbers;
    int status = add_source(merging, source, err);
    return status < 0 ? status : 0;
}

/* Adds the sources of the parts that are read here. */
static int open_parts(struct request *request, struct merging *merging, struct err *err)
{
    struct scan *scan = request->scan;
    if (scan->numbers.count > 0) {
        return open_numbers(request, merging, err);
    }
    bool is_cold = false;
    for (size_t i = 0; i < scan->part_count && !(is_cold && has_verified_enough(request)); i++) {
        if (scan->parts[i].state == PART_READABLE) {
            struct span begin = span_of(scan->asked->from.data, scan->asked->from.len);
            bool verifies = i >= scan->verified_parts;
            int status = verifies && has_verified_enough(request)
                             ? pause_at(request, i, err)
                             : open_cursor(request, merging, i, begin, verifies, err);
            if (status < 0 && status != ERR_COLD) {
                return status;
            }
            is_cold |= status == ERR_COLD;
        }
    }
    return is_cold ? ERR_COLD : 0;
}

static void add_pages(const struct scan *scan, struct merging *merging)
{
    for (size_t i = 0; i < scan->page_count; i++) {
        add_source(merging, scan->pages[i], NULL);
    }
}

static void begin_merge(struct request *request, struct merging *merging)
{
    const struct scan *scan = request->scan;
    renew_verify_limit(request); /* so that the page gets at least one entry */
    size_t count = merging->count > 0 ? merging->count : 1;
    merge_init(&merging->merge, merging->room, count, scan->asked->reverse);
    for (size_t i = 0; i < merging->count; i++) {
        merge_enter(&merging->merge, (uint32_t)i, merging->sources[i]->key);
    }
    merge_begin(&merging->merge);
}

/* Lets a page that is not empty end at cold data, and returns whether it does. Numbered keys are
 * fetched together instead. */
static bool cut_if_cold(const struct request *request, int status)
{
    if (status != ERR_COLD || request->scan->numbers.count > 0) {
        return false;
    }
    store_fetch_forgo(request->host->store);
    return true;
}

/* --- Plain pages */

/* With more than the key; the attributes are set if the flags say so. */
static void make_entry(const struct scan_source *source, uint8_t wanted,
                       struct scan_page_entry *entry)
{
    if (!has_record(source)) {
        *entry = source->entry;
        return;
    }
    const struct record *record = &source->record;
    entry->flags = wanted;
    entry->attributes.mask = 0;
    entry->key = source->key;
    entry->version = record->version;
    entry->time = record->time;
    entry->size = wanted & SCAN_PAGE_VALUE ? record->value.size : record_size(record);
    entry->value = record->value;
    if (record->attributes.mask != 0) {
        entry->flags |= SCAN_PAGE_ATTRIBUTES;
        entry->attributes = record->attributes;
    }
}

/* A page that is being filled. */
struct filling {
    struct buf *page;
    struct mem_gate *gate;
    size_t begin, bytes_max; /* bytes before the first entry; where the page should end */
    size_t count, limit;     /* entries: now, at most */
    uint8_t wanted;
    size_t value_bytes_max; /* 0: any */
    bool wants_ids, wants_stamps;
    bool folds;
    size_t fold_from, skips;
    size_t subdirectory_size; /* that of the last entry; 0: none */
    uint8_t subdirectory[LIMIT_KEY_BYTES];
};

static void filling_init(struct filling *filling, struct request *request, struct buf *page)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    *filling = (struct filling){
        .page = page,
        .gate = env_gate(request->host->env, MEM_SCAN),
        .begin = page->size,
        .limit = scan_entries_max(request->scan, LIMIT_SCAN_PAGE_ENTRIES),
        .bytes_max = page->size + scan_bytes_max(request->scan),
        .wanted = wanted_flags(asked),
        .value_bytes_max = asked->value_bytes_max,
        .wants_ids = asked->wants_ids,
        .wants_stamps = asked->wants_stamps,
        .folds = asked->folds,
        .fold_from = asked->fold_from,
    };
}

/* Room for an entry and, by what those before it took, for all that may follow: so a page is moved
 * once as it grows, not at each doubling. */
static bool filling_reserve(struct filling *filling, size_t size)
{
    struct buf *page = filling->page;
    if (page->capacity - page->size >= size) {
        return true;
    }
    size_t follow = filling->count > 0 ? (page->size - filling->begin) / filling->count *
                                             (filling->limit - filling->count)
                                       : 0;
    size_t left = filling->bytes_max > page->size ? filling->bytes_max - page->size : 0;
    follow = follow < left ? follow : left;
    return buf_try_reserve(page, filling->gate, follow > size ? follow : size);
}

/* Adds the head of the source. 1; 0: the page is full; ERR_NO_MEMORY. */
static int filling_add(struct filling *filling, const struct scan_source *source, struct err *err)
{
    struct scan_page_entry entry;
    bool is_bare = filling->wanted == 0;
    size_t subdirectory_size =
        filling->folds ? scan_page_subdirectory(source->key, filling->fold_from).size : 0;
    if (!is_bare) {
        make_entry(source, filling->wanted, &entry);
        if (filling->wants_ids && (entry.flags & SCAN_PAGE_ATTRIBUTES) &&
            (entry.attributes.mask & ATTRIBUTE_IDENTITY)) {
            entry.flags |= SCAN_PAGE_IDENTITY;
        }
        if (filling->wants_stamps && (entry.attributes.mask & ATTRIBUTE_STAMP)) {
            entry.flags |= SCAN_PAGE_STAMP;
        }
        if (subdirectory_size > 0 && subdirectory_size < source->key.size) {
            entry.flags &= (uint8_t)~SCAN_PAGE_OPTIONAL;
        }
        scan_page_limit_value(&entry, filling->value_bytes_max);
    }
    size_t size = is_bare ? scan_page_key_size(source->key) : scan_page_entry_size(&entry);
    if (filling->count == filling->limit ||
        (filling->count > 0 && filling->page->size + size > filling->bytes_max)) {
        return 0;
    }
    if (!filling_reserve(filling, size)) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a page of scan results");
    }
    if (is_bare) {
        scan_page_add_key(filling->page, source->key);
    } else {
        scan_page_add(filling->page, &entry);
    }
    filling->count++;
    filling->subdirectory_size = subdirectory_size;
    if (subdirectory_size > 0) {
        memcpy(filling->subdirectory, source->key.data, subdirectory_size);
    }
    return 1;
}

/* Whether the head is a key without a record. */
static bool is_absent(const struct scan *scan, const struct scan_source *source)
{
    return (is_of_past(scan) || scan->program) &&
           (has_record(source) ? source->record.version : source->entry.version) == 0;
}

/* Adds to the page from the merge. 1: more is left; 0: all; or an error. */
static int fill_page(struct request *request, struct merging *merging, struct buf *page,
                     struct err *err)
{
    struct filling filling;
    uint32_t at;
    struct scan *scan = request->scan;
    bool is_for_node = request->origin && request->origin->is_node;
    size_t absent_count = 0;
    filling_init(&filling, request, page);
    while ((at = merge_first(&merging->merge)) != MERGE_NONE) {
        struct scan_source *first = merging->sources[at];
        struct span listed = span_of(filling.subdirectory, filling.subdirectory_size);
        bool is_listed = listed.size > 0 && span_has_prefix(first->key, listed);
        if (has_verified_enough(request)) {
            return 1;
        }
        int status = read_head(first, err);
        if (status < 0) {
            return status;
        }
        if (is_listed) {
            filling.skips++;
        } else if (filling.skips >= PAGE_SKIPS_MAX) {
            status = 0;
        } else if (is_absent(scan, first) && !is_for_node) {
            scan->last_absent = first->key;
            status = ++absent_count < PAGE_ABSENT_MAX;
        } else {
            status = filling_add(&filling, first, err);
            if (filling.folds && is_absent(scan, first)) {
                filling.subdirectory_size = 0; /* an absent key proves no subdirectory */
            }
        }
        if (status != 1) {
            return status == 0 ? 1 : status;
        }
        status = is_listed ? skip_subdirectory(request, first, listed, err) : advance(first, err);
        if (status < 0) {
            return status;
        }
        if (status == 1) {
            merge_next(&merging->merge, first->key);
        } else if (first->page_has_more) {
            return 1;
        } else {
            merge_end(&merging->merge);
        }
    }
    return 0;
}

static void close_sources(struct merging *merging)
{
    for (size_t i = 0; i < merging->count; i++) {
        store_cursor_close(merging->sources[i]->cursor);
    }
}

static bool is_countable(const struct request *request)
{
    const struct scan *scan = request->scan;
    const Cairn__V1__ScanRequest *asked = scan->asked;
    return asked->shape[0] && key_shape_is_valid(asked->shape) && asked->meta_only &&
           !asked->keys_only && !asked->reverse && scan->page_count == 0 && !is_of_past(scan) &&
           (!is_of_snapshot(scan) || snapshot_local(request, asked->max_staleness_ms));
}

/* The page with all that was asked for. 1: more is left; 0: all; or an error. */
static int merge_page(struct request *request, struct buf *page, struct err *err)
{
    struct merging *merging = merging_new(request);
    if (!merging) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    int status = open_parts(request, merging, err);
    if (status == 0) {
        add_pages(request->scan, merging);
        begin_merge(request, merging);
        size_t empty_size = page->size;
        status = fill_page(request, merging, page, err);
        status = page->size > empty_size && cut_if_cold(request, status) ? 1 : status;
    }
    close_sources(merging);
    return status;
}

/* The page with the keys that were not counted. As merge_page, or ERR_LIMIT: they are too many. */
static int count_parts(struct request *request, struct buf *page, Cairn__V1__ScanResponse *response,
                       struct err *err)
{
    struct scan *scan = request->scan;
    const Cairn__V1__ScanRequest *asked = scan->asked;
    struct store_replica **replicas =
        request_try_alloc(request, (scan->part_count + 1) * sizeof *replicas);
    if (!replicas) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    for (size_t i = 0; i < scan->part_count; i++) {
        struct replica *replica = find_here(request, scan->parts[i].group);
        replicas[i] = replica_store(replica);
    }
    struct count_page count = {
        .from = span_of(asked->from.data, asked->from.len),
        .to = span_of(asked->to.data, asked->to.len),
        .shape = asked->shape,
        .shape_from = asked->shape_from,
        .store_snapshot =
            is_of_snapshot(scan) ? snapshot_local(request, asked->max_staleness_ms) : NULL,
        .hidden_us = asked->consistency == CAIRN__V1__CONSISTENCY__STALE ? request->started_us : 0,
        .limit = scan_entries_max(scan, request->fetching.tries > 0 ? COLD_COUNTED_MAX
                                                                    : LIMIT_SCAN_COUNTED),
    };
    int status = count_page_make(request, &count, replicas, scan->part_count, page, err);
    response->counted = status < 0 ? 0 : count.counted;
    response->counted_bytes = count.counted_bytes + 1;
    response->resume = (ProtobufCBinaryData){ status == 1 ? count.resume.size : 0,
                                              (uint8_t *)(uintptr_t)count.resume.data };
    return status;
}

/* --- Queries */

static bool is_query_full(const struct request *request, const struct query_page *query)
{
    return query_page_is_full(query) || has_verified_enough(request);
}

/* Examines the source's head and moves on. Returns as `advance` does, or QUERY_CUT if the next key is
 * cold. The functions below pass that on to query_parts. */
static int query_head(const struct scan *scan, struct query_page *query, struct scan_source *source,
                      struct err *err)
{
    struct scan_page_entry entry;
    int status = read_head(source, err);
    if (status < 0) {
        return status;
    }
    if (is_absent(scan, source)) {
        query_page_skip(query, source->key);
    } else {
        make_entry(source, SCAN_PAGE_META | SCAN_PAGE_VALUE, &entry);
        status = query_page_add(query, &entry, err);
    }
    status = status < 0 ? status : advance(source, err);
    return status == ERR_COLD ? QUERY_CUT : status;
}

/* Lists the replicas of those among `count` parts that are read here, and returns their number.
 * That is 0 if the page has no index, or if there is no memory. */
static size_t list_indexed(struct request *request, size_t first, size_t count,
                           struct store_replica ***out)
{
    struct scan *scan = request->scan;
    struct store_replica **replicas =
        scan->index && count > 0 ? request_try_alloc(request, count * sizeof *replicas) : NULL;
    size_t here = 0;
    for (size_t i = first; replicas && i < first + count; i++) {
        if (scan->parts[i].state == PART_READABLE) {
            replicas[here++] = replica_store(find_here(request, scan->parts[i].group));
        }
    }
    *out = replicas;
    return here;
}

/* Examines the candidates of `count` parts, if an index has them. Returns as index_page_feed does. */
static int query_indexed(struct request *request, size_t first, size_t count, struct span from,
                         struct err *err)
{
    struct store_replica **replicas;
    size_t here = list_indexed(request, first, count, &replicas);
    return here > 0 ? index_page_feed(request->scan->index, replicas, here, from, err)
                    : ERR_NOT_FOUND;
}

/* Examines all parts with one lookup, if that suits. Returns as index_page_feed_all does. */
static int query_all_indexed(struct request *request, struct span from, struct err *err)
{
    const struct scan *scan = request->scan;
    struct store_replica **replicas = NULL;
    size_t here =
        index_page_merges(scan->index) ? list_indexed(request, 0, scan->part_count, &replicas) : 0;
    return here > 1 ? index_page_feed_all(scan->index, replicas, here, from, err) : ERR_NOT_FOUND;
}

/* Examines the merged entries of the sources. Returns 1 if more are left, 0 if not, or an error. */
static int query_sources(struct request *request, struct merging *merging, struct query_page *query,
                         struct err *err)
{
    int status = 0;
    uint32_t at;
    begin_merge(request, merging);
    while (status == 0 && (at = merge_first(&merging->merge)) != MERGE_NONE) {
        struct scan_source *first = merging->sources[at];
        status = query_head(request->scan, query, first, err);
        if (status == 1) {
            merge_next(&merging->merge, first->key);
            status = is_query_full(request, query);
        } else if (status == 0) {
            merge_end(&merging->merge);
            status = first->page_has_more ||
                     (is_query_full(request, query) && merge_first(&merging->merge) != MERGE_NONE);
        }
    }
    return status;
}

/* Examines the parts here in key order. Returns as query_sources does. */
static int query_merged(struct request *request, struct merging *merging, struct query_page *query,
                        struct err *err)
{
    const struct scan *scan = request->scan;
    struct span from = span_of(scan->asked->from.data, scan->asked->from.len);
    int status = query_indexed(request, 0, scan->part_count, from, err);
    if (status != ERR_NOT_FOUND) {
        return status;
    }
    status = open_parts(request, merging, err);
    return status < 0 ? status : query_sources(request, merging, query, err);
}

/* Examines one part from `begin` on. Returns 1 if it stopped within it, 0 if not, or an error. */
static int query_part(struct request *request, struct merging *merging, struct query_page *query,
                      size_t part, struct span begin, struct err *err)
{
    struct scan *scan = request->scan;
    size_t at = merging->count;
    int status = query_indexed(request, part, 1, begin, err);
    if (status != ERR_NOT_FOUND) {
        return status;
    }
    status = open_cursor(request, merging, part, begin, false, err);
    query_page_note_cursor(query);
    if (status == 0 && merging->count > at) {
        do {
            status = query_head(scan, query, merging->sources[at], err);
        } while (status == 1 && !is_query_full(request, query));
    }
    return status;
}

/* A part has missed. Notes what the following ones will miss first. */
static void fetch_parts(struct request *request, struct merging *merging, struct query_page *query,
                        size_t first, struct span from)
{
    struct err err;
    int status = 0;
    store_fetch_forecast(request->host->store, &(struct store_forecast){ 0 });
    for (size_t i = first; i < request->scan->part_count && (status >= 0 || status == ERR_COLD) &&
                           !is_query_full(request, query);
         i++) {
        status = query_part(request, merging, query, i, from, &err);
    }
}

/* Examines one part after another, and counts the complete ones in *done. Returns 1 if it stopped
 * within a part, 0 if not, or an error. */
static int query_unordered(struct request *request, struct merging *merging,
                           struct query_page *query, uint32_t *done, struct err *err)
{
    struct scan *scan = request->scan;
    struct span from = span_of(scan->asked->from.data, scan->asked->from.len);
    struct span first = span_of(scan->asked->first_from.data, scan->asked->first_from.len);
    /* `from` is within the user's rights, so no part may begin before it. */
    struct span begin = span_compare(first, from) > 0 ? first : from;
    int status = first.size == 0 ? query_all_indexed(request, from, err) : ERR_NOT_FOUND;
    if (status != ERR_NOT_FOUND) {
        *done = (uint32_t)scan->part_count;
        return status;
    }
    /* A page must get somewhere, even if that lookup has used up its work. */
    for (; *done < scan->part_count && (*done == 0 || !is_query_full(request, query));
         ++*done, begin = from) {
        status = query_part(request, merging, query, *done, begin, err);
        if (status == ERR_COLD && (scan->index || first.size == 0)) { /* else the parts are long */
            fetch_parts(request, merging, query, *done + 1, from);
        }
        if (status != 0) {
            return status;
        }
    }
    return 0;
}

static struct index_page *begin_index(struct request *request, const struct query_program *program,
                                      struct query_page *query)
{
    const struct scan *scan = request->scan;
    struct store_snapshot *snapshot =
        is_of_snapshot(scan) ? snapshot_local(request, scan->asked->max_staleness_ms) : NULL;
    return scan->numbers.count > 0 || is_of_past(scan) || (is_of_snapshot(scan) && !snapshot)
               ? NULL
               : index_page_begin(request, scan->asked, program, snapshot, query);
}

static bool reads_one_state(const struct scan *scan)
{
    return is_of_snapshot(scan) || is_of_past(scan) ||
           scan->asked->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE;
}

/* Returns the program that makes a page for the merge, or NULL if there is no memory. */
static const struct query_program *program_for_merge(struct request *request)
{
    const struct scan *scan = request->scan;
    if (!query_program_aggregates(scan->program) &&
        (scan->program->top == 0 || reads_one_state(scan))) {
        return scan->program;
    }
    struct query_program *filter = arena_try_alloc(&request->arena, sizeof *filter);
    if (filter) {
        *filter = *scan->program;
        filter->group_count = filter->aggregate_count = filter->order_count = filter->top = 0;
        filter->projects = false;
    }
    return filter;
}

/* Without memory the page has no bound, and only depends on more keys. */
static void keep_top_bound(struct request *request, const struct query_page *query)
{
    struct span bound = query_page_top_bound(query);
    uint8_t *copy = request->scan->asked->client_confirms && bound.size > 0
                        ? arena_try_alloc(&request->arena, bound.size)
                        : NULL;
    request->scan->top_bound =
        copy ? span_of(memcpy(copy, bound.data, bound.size), bound.size) : span_of(NULL, 0);
}

/* The page of a query on the parts here. Returns as merge_page does. */
static int query_parts(struct request *request, struct buf *page, Cairn__V1__ScanResponse *response,
                       struct err *err)
{
    struct scan *scan = request->scan;
    bool is_for_merge = scan->asked->for_merge || scan->page_count > 0;
    bool is_numbered = scan->numbers.count > 0;
    bool is_unordered =
        scan->asked->unordered && !is_for_merge && !is_numbered && scan->next.size == 0;
    size_t cursor_count = 0;
    for (size_t i = 0; !is_unordered && !is_numbered && i < scan->part_count; i++) {
        cursor_count += scan->parts[i].state == PART_READABLE;
    }
    const struct query_program *program = is_for_merge ? program_for_merge(request) : scan->program;
    struct merging *merging = program ? merging_new(request) : NULL;
    struct query_page *query =
        merging ? query_page_begin(request, scan->asked, program, cursor_count, page) : NULL;
    if (!query) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    query_page_note_lookup(query, 0, 0, is_numbered);
    scan->index = begin_index(request, reads_one_state(scan) ? scan->program : program, query);
    int status = is_unordered
                     ? query_unordered(request, merging, query, &response->groups_done, err)
                     : query_merged(request, merging, query, err);
    if (status == QUERY_CUT) {
        status = cut_if_cold(request, ERR_COLD) ? 1 : ERR_COLD;
    }
    index_page_end(status == ERR_COLD ? NULL : scan->index, response);
    keep_top_bound(request, query);
    status = query_page_end(query, status, response, err);
    close_sources(merging);
    response->is_unordered = is_unordered;
    return is_unordered && status == 1 ? 0 : status;
}

/* Runs the query on the fetched pages and on `own`. Returns as merge_page does. */
static int query_pages(struct request *request, struct scan_source *own, struct buf *page,
                       Cairn__V1__ScanResponse *response, struct err *err)
{
    const struct scan *scan = request->scan;
    const struct query_program *program =
        scan->asked->for_merge ? program_for_merge(request) : scan->program;
    struct merging *merging = program ? merging_new(request) : NULL;
    struct query_page *query =
        merging ? query_page_begin(request, scan->asked, program, 0, page) : NULL;
    if (!query) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    query_page_unbound_work(query);
    add_source(merging, own, err);
    add_pages(scan, merging);
    int status = query_page_end(query, query_sources(request, merging, query, err), response, err);
    response->examined = 0;
    for (size_t i = 0; i <= scan->page_count; i++) {
        const Cairn__V1__ScanResponse *part = (i > 0 ? scan->pages[i - 1] : own)->response;
        response->examined += part->examined;
        response->absent_fields &= part->absent_fields;
        response->index = part->index != 0 ? part->index : response->index;
    }
    return status;
}

/* The page of a query of which some parts were fetched. Returns as merge_page does. */
static int query_forwarded(struct request *request, struct buf *page,
                           Cairn__V1__ScanResponse *response, struct err *err)
{
    Cairn__V1__ScanResponse own_response = CAIRN__V1__SCAN_RESPONSE__INIT;
    struct buf own_page = { 0 };
    int status = query_parts(request, &own_page, &own_response, err);
    if (status >= 0) {
        struct scan_source own = { .response = &own_response, .rest = buf_span(&own_page) };
        CHECK(scan_source_end(request->scan, &own, status == 1));
        status = query_pages(request, &own, page, response, err);
    }
    buf_fini(&own_page);
    return status;
}

/* --- Choosing the kind of page */

/* A page of the past that has no entry says where the next one starts. Returns 1 or an error. */
static int resume_behind_absent(struct request *request, Cairn__V1__ScanResponse *response,
                                struct err *err)
{
    struct span key = request->scan->last_absent;
    uint8_t *resume = request_try_alloc(request, key.size + 1);
    if (!resume) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
    }
    memcpy(resume, key.data, key.size);
    response->resume = (ProtobufCBinaryData){ key.size + !request->scan->asked->reverse, resume };
    return 1;
}

static int make_page(struct request *request, struct buf *page, Cairn__V1__ScanResponse *response,
                     struct err *err)
{
    if (!buf_begin_blob(page, env_gate(request->host->env, MEM_SCAN), PAGE_BYTES_FIRST)) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a page of scan results");
    }
    if (request->scan->program) {
        return request->scan->page_count > 0 ? query_forwarded(request, page, response, err)
                                             : query_parts(request, page, response, err);
    }
    int status = is_countable(request) ? count_parts(request, page, response, err) : ERR_LIMIT;
    if (status != ERR_LIMIT) {
        return status;
    }
    size_t empty_size = page->size;
    status = merge_page(request, page, err);
    return status == 1 && page->size == empty_size && is_of_past(request->scan)
               ? resume_behind_absent(request, response, err)
               : status;
}

int merged_page_make(struct request *request, struct buf *page, Cairn__V1__ScanResponse *response,
                     struct err *err)
{
    renew_verify_limit(request);
    int status = request->scan->is_verifying ? verify_first_keys(request, err) : 0;
    return status < 0 ? status : make_page(request, page, response, err);
}
