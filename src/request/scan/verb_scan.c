/* The verb scan: one page of keys in order, merged from all asked partitions. Partitions that are
 * led here are read here; the others' pages are asked of the nodes that lead them, all at once, and
 * merged in.
 *
 *   each part (partition): NEW → READING → READABLE, or NEW → FORWARDED → FETCHED;
 *                          back to NEW and parked when no primary is known
 *   all parts settled → merge → answer
 *
 * Parts of a scan by lease or of a stale one are readable at once where the replica here may answer
 * alone; as with single keys, that is judged again after the read, and who had not the right is
 * read the linearizable way.
 *
 * So are the parts of a scan that the client confirms (request/replica_terms.h), where the primary is
 * here. The response names them, and the node confirms the other parts as usual.
 *
 * A fetched page that ends before its partitions do also ends the merged page: nothing behind its
 * last key is known.
 *
 * Who wants to know how many keys there are names their shape; if all parts are here, they are counted
 * (count_page.h). Else the page is a usual one: the asker counts for himself.
 *
 * A record has one checksum for its key and its value, so even a page of metadata reads the values.
 * A page therefore ends after PAGE_VERIFIED_MAX. The merge also depends on the first key of every
 * part, because a damaged key could sort behind the page. If verifying those takes more than that
 * limit, it is spread over several turns, and the store remembers them for the following pages.
 *
 * A folded scan (scan_page.h) moves each cursor past a subdirectory once the page has a key of it.
 * Its cost therefore depends on the number of subdirectories, and not on what they contain.
 *
 * A query (query_page.h) runs on the merged entries, or on those that an index supplies
 * (index_page.h). If the client needs no order and all parts are here, they are read one after
 * another instead.
 *
 * If some parts are elsewhere, a query runs twice. First each node, this one included, makes a page
 * *for the merge* from its own parts and indexes. Then the query runs on the merged pages. It ends
 * where the first of them ends, and the rest of the others is read again for the next page. So a page
 * for the merge has no partial aggregates. It leaves out a record because of better ones only if all
 * pages read the same state: otherwise the next page might no longer find those.
 *
 * A scan of numbered keys has one source for all parts here, which looks the keys up
 * (number_cursor.h). It uses no index, and waits only for transactions that write those keys.
 *
 * A scan of the past takes the linearizable way, but waits only as past_read.h says. Its cursors and
 * forwarded pages also have the keys that were absent at its time, with version 0. They count toward
 * the end of a page, so that many newer keys do not hold up the loop, and the client never gets
 * them. */
#include "base/check.h"
#include "base/level.h"
#include "base/merge.h"
#include "base/name.h"
#include "request/scan/count_page.h"
#include "request/history/past_read.h"
#include "request/scan/index_page.h"
#include "request/scan/number_cursor.h"
#include "request/scan/query_page.h"
#include "request/scan/scan_origins.h"
#include "request/replica_terms.h"
#include "request/request_private.h"
#include "store/history/store_history.h"
#include "wire/key_shape.h"
#include "wire/scan_page.h"

enum { PAGE_BYTES_FIRST = 4000 }; /* it grows */
enum { PAGE_ABSENT_MAX = 8192 };  /* keys that a page of the past passes over */
enum { PAGE_SKIPS_MAX = 16384 };  /* a folded page ends after moving cursors this often */

enum part_state { PART_NEW, PART_READING, PART_READABLE, PART_FORWARDED, PART_FETCHED };

struct scan_part {
    struct request *request;
    uint32_t group;
    enum part_state state;
    struct replica *replica;
    struct replica_read read;
    bool is_alone;        /* READABLE without leave of others: to be judged after the read */
    bool is_linearizable; /* the weaker way is barred, or was not asked for */
};

/* One stream of the merge: a cursor here, or a page from elsewhere. */
struct scan_source {
    struct store_cursor *cursor;
    struct number_cursor *numbers; /* instead of a cursor */
    struct store_replica *replica; /* a cursor's */
    bool keys_only;                /* a cursor: record is not filled in */
    const uint32_t *groups;        /* a page's partitions */
    size_t group_count;
    Cairn__V1__ScanResponse *response;
    struct span page, rest; /* all of it, and what is behind the head */
    bool page_has_more;
    struct span page_end; /* if a query has made it and it has more: the last key examined */
    /* The head: what comes next. */
    bool is_peeked; /* only its key is set; see read_head */
    struct span key;
    struct record record;         /* a cursor's */
    struct scan_page_entry entry; /* a page's */
};

struct scan {
    Cairn__V1__ScanRequest *asked;
    struct scan_part *parts;
    size_t part_count, unfinished;
    struct scan_source **pages; /* answers from elsewhere */
    size_t page_count;
    uint64_t staleness_ms; /* of the parts read here */
    struct span next;      /* where the next keys begin that the asker may read; size 0: nowhere */
    struct query_program *program; /* NULL without a query */
    struct index_page *index;      /* of the page that is being made; NULL: no index suits it */
    struct span last_absent;       /* the last key that this page of the past has passed over */
    struct key_numbers numbers;    /* the keys of the range that are read */
    uint64_t verified_end;         /* the limit for store_verified_bytes */
    size_t verified_parts;         /* the first keys of so many were verified in earlier turns */
    bool is_verifying;             /* the other first keys must be verified before the next page */
};

static void scan_dispatch(struct request *request);
static void scan_settle(struct request *request);
static void scan_forward_lost(struct forward *forward);

/* Its commit time is in max_staleness_ms. */
static bool is_of_past(const struct scan *scan)
{
    return scan->asked->consistency == CAIRN__V1__CONSISTENCY__PAST;
}

static bool is_confirmed_by_client(const struct scan *scan)
{
    return scan->asked->client_confirms &&
           (scan->asked->consistency == CAIRN__V1__CONSISTENCY__LINEARIZABLE ||
            scan->asked->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE);
}

/* --- Beginning */

static bool add_part(struct request *request, uint32_t group)
{
    struct scan *scan = request->scan;
    if (group == 0 || !topology_find_group(request->host->groups->topology, group)) {
        return false;
    }
    scan->parts[scan->part_count++] = (struct scan_part){
        .request = request,
        .group = group,
        .is_linearizable = (scan->asked->consistency == CAIRN__V1__CONSISTENCY__LINEARIZABLE &&
                            !is_confirmed_by_client(scan)) ||
                           is_of_past(scan),
    };
    return true;
}

/* 0, ERR_WRONG_PARTITION, ERR_NO_MEMORY. */
static int add_parts(struct request *request)
{
    struct scan *scan = request->scan;
    const struct topology *topology = request->host->groups->topology;
    size_t asked = scan->asked->n_groups;
    size_t room = asked ? asked : topology->partition_count;
    if (asked > LIMIT_PARTITIONS_MAX) {
        return ERR_WRONG_PARTITION;
    }
    scan->parts = request_try_alloc(request, room * sizeof *scan->parts);
    scan->pages = request_try_alloc(request, room * sizeof *scan->pages);
    if (!scan->parts || !scan->pages) {
        return ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < asked; i++) {
        if (!add_part(request, scan->asked->groups[i])) {
            return ERR_WRONG_PARTITION;
        }
    }
    for (size_t i = 1; asked == 0 && i < topology->partition_count; i++) {
        add_part(request, topology->partitions[i].group);
    }
    scan->unfinished = scan->part_count;
    return 0;
}

/* The page is of what one of the asker's prefixes has of the range; the next one, of the next. */
static int narrow(struct request *request)
{
    Cairn__V1__ScanRequest *asked = request->scan->asked;
    struct span from = span_of(asked->from.data, asked->from.len);
    struct span to = span_of(asked->to.data, asked->to.len);
    int status = request_narrow(request, asked->reverse, &from, &to, &request->scan->next);
    asked->from = (ProtobufCBinaryData){ from.size, (uint8_t *)(uintptr_t)from.data };
    asked->to = (ProtobufCBinaryData){ to.size, (uint8_t *)(uintptr_t)to.data };
    return status;
}

/* A program of a later release is ignored, as nodes without queries ignore all. */
static int take_query(struct request *request, struct err *err)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    if (asked->keys_only || asked->meta_only || (asked->unordered && asked->reverse) ||
        asked->first_from.len > LIMIT_KEY_BYTES + 1) {
        return err_set(err, ERR_BAD_REQUEST, "the scan's options cannot be used with a query");
    }
    int status = query_program_unpack(span_of(asked->query.data, asked->query.len), &request->arena,
                                      &request->scan->program, err);
    return status == ERR_UNSUPPORTED ? 0 : status;
}

static int take_numbers(struct scan *scan, struct err *err)
{
    const Cairn__V1__KeyNumbers *sent = scan->asked->numbers;
    scan->numbers = (struct key_numbers){ span_of(sent->prefix.data, sent->prefix.len), sent->first,
                                          sent->count };
    if (!key_numbers_are_valid(&scan->numbers)) {
        return err_set(err, ERR_BAD_REQUEST, "the scan's numbered keys are too many or too long");
    }
    return scan->asked->folds || scan->asked->shape[0]
               ? err_set(err, ERR_BAD_REQUEST, "a scan of numbered keys cannot fold or count them")
               : 0;
}

static void scan_start(struct request *request, const struct frame *frame)
{
    request_set_kind(request, MEM_SCAN);
    Cairn__V1__ScanRequest *asked =
        message_unpack(&cairn__v1__scan_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    if (asked->consistency > CAIRN__V1__CONSISTENCY__TENTATIVE) {
        request_fail(request, ERR_BAD_REQUEST, "unknown consistency level");
        return;
    }
    int refusal = asked->consistency == CAIRN__V1__CONSISTENCY__PAST
                      ? past_admit(request, asked->max_staleness_ms)
                      : 0;
    if (refusal != 0) {
        request_fail(request, refusal, refusal == ERR_UNSUPPORTED ? past_level_text : NULL);
        return;
    }
    if (asked->from.len > LIMIT_KEY_BYTES + 1 || asked->to.len > LIMIT_KEY_BYTES + 1) {
        request_fail(request, ERR_KEY_TOO_LONG, "the start or end key of the scan is too long");
        return;
    }
    if (asked->folds && (!(asked->keys_only || asked->meta_only) || asked->shape[0])) {
        request_fail(request, ERR_BAD_REQUEST, "a folded scan cannot return values or count keys");
        return;
    }
    request->scan = request_try_alloc(request, sizeof *request->scan);
    if (!request->scan) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    request->scan->asked = asked;
    request_name_key(request, span_of(asked->from.data, asked->from.len));
    struct err err;
    if ((asked->query.len > 0 && take_query(request, &err) != 0) ||
        (asked->numbers && take_numbers(request->scan, &err) != 0)) {
        request_fail(request, err.code, err.text);
        return;
    }
    int status = narrow(request);
    status = status ? status : add_parts(request);
    if (status != 0) {
        request_fail(request, status, status == ERR_WRONG_PARTITION ? "no such partition" : NULL);
        return;
    }
    request->host->counters->scans++;
    scan_dispatch(request);
}

/* --- Parts */

static void on_part_read(struct replica_read *read, int status)
{
    struct scan_part *part = container_of(read, struct scan_part, read);
    struct request *request = part->request;
    part->replica = NULL;
    if (status == ERR_NOT_PRIMARY) {
        part->state = PART_NEW;
        request_park(request);
        return;
    }
    if (status != 0) {
        part->state = PART_NEW;
        request_fail(request, status, NULL);
        return;
    }
    part->state = PART_READABLE;
    request->scan->unfinished--;
    scan_settle(request);
}

static bool is_stale_part(const struct scan_part *part)
{
    return !part->is_linearizable &&
           part->request->scan->asked->consistency == CAIRN__V1__CONSISTENCY__STALE;
}

/* Its id stands in max_staleness_ms. */
static bool is_of_snapshot(const struct scan *scan)
{
    return scan->asked->consistency == CAIRN__V1__CONSISTENCY__SNAPSHOT;
}

/* The replica here whose store has the part. */
static struct replica *find_here(const struct request *request, uint32_t group)
{
    const struct groups *groups = request->host->groups;
    return is_of_snapshot(request->scan) ? groups_find_snapshot_replica(groups, group)
                                         : groups_find(groups, group);
}

/* Whether the replica here may answer (or has just rightly answered) for the part by itself. */
static bool may_read_alone(const struct scan_part *part, struct replica *replica)
{
    struct scan *scan = part->request->scan;
    if (is_of_snapshot(scan)) {
        uint64_t holder =
            snapshot_holder(part->request, scan->asked->max_staleness_ms, part->group);
        return holder == part->request->host->node_id;
    }
    if (is_confirmed_by_client(scan)) {
        return replica_may_read_unconfirmed(replica);
    }
    if (!is_stale_part(part)) {
        return scan->asked->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE
                   ? replica_seems_current(replica)
                   : replica_use_lease(replica);
    }
    uint64_t staleness_ms = replica_staleness_ms(replica);
    uint64_t most_ms = scan->asked->max_staleness_ms;
    if (!replica_is_readable(replica) || (most_ms != 0 && staleness_ms > most_ms)) {
        return false;
    }
    scan->staleness_ms = staleness_ms > scan->staleness_ms ? staleness_ms : scan->staleness_ms;
    return true;
}

/* As request_link_to; a stale part goes to any replica. */
static struct peer_link *choose_link(const struct scan_part *part, int *status)
{
    if (is_of_snapshot(part->request->scan)) {
        return request_link_to_snapshot(part->request, part->request->scan->asked->max_staleness_ms,
                                        part->group, status);
    }
    struct peer_link *link =
        is_stale_part(part) ? request_link_to_replica(part->request, part->group) : NULL;
    *status = 0;
    return link ? link : request_link_to(part->request, part->group, status);
}

/* The parts that a forward asked for take another state. */
static void set_parts(struct request *request, const struct scan_source *source,
                      enum part_state state)
{
    for (size_t i = 0; i < source->group_count; i++) {
        for (size_t j = 0; j < request->scan->part_count; j++) {
            struct scan_part *part = &request->scan->parts[j];
            if (part->group == source->groups[i] && part->state == PART_FORWARDED) {
                part->is_linearizable =
                    part->is_linearizable || (state == PART_NEW && is_stale_part(part));
                part->state = state;
                request->scan->unfinished -= state == PART_FETCHED;
            }
        }
    }
}

/* Asks `link` for a page of all new parts that it should answer, beginning with part number
 * `first`, and as this is. False: there is no memory, they stay new. */
static bool forward_parts(struct request *request, struct peer_link *link, size_t first)
{
    struct scan *scan = request->scan;
    Cairn__V1__ScanRequest message = *scan->asked;
    message.shape = (char *)protobuf_c_empty_string; /* to be merged with others' pages */
    message.client_confirms = false;
    message.known_terms = 0;
    if (message.query.len > 0) {
        message.for_merge =
            scan->program && request->host->groups->topology->feature_level >= LEVEL_0_4;
        message.first_from.len = 0;
        message.unordered = false;
        message.page_bytes = LIMIT_QUERY_PAGE_WORK / 2; /* bounds the work of the merge */
    }
    if (!message.for_merge) {
        message.query.len = message.top_bound.len = 0;
    }
    message.groups = request_try_alloc(request, scan->part_count * sizeof *message.groups);
    message.n_groups = 0;
    struct scan_source *source = request_try_alloc(request, sizeof *source);
    if (!message.groups || !source) {
        return false;
    }
    bool is_linearizable = scan->parts[first].is_linearizable;
    if (is_of_past(scan)) { /* versions tell the absent keys */
        message.meta_only = message.meta_only || message.keys_only;
        message.keys_only = false;
    } else if (is_linearizable && message.consistency != CAIRN__V1__CONSISTENCY__TENTATIVE) {
        message.consistency = CAIRN__V1__CONSISTENCY__LINEARIZABLE;
    }
    for (size_t i = first; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        int status;
        /* The choice depends on the clock, so it could now differ even for the first. */
        if (part->state == PART_NEW && part->is_linearizable == is_linearizable &&
            (i == first || choose_link(part, &status) == link)) {
            message.groups[message.n_groups++] = part->group;
            part->state = PART_FORWARDED;
        }
    }
    source->groups = message.groups;
    source->group_count = message.n_groups;
    struct forward *forward =
        request_forward(request, link, source->groups[0], VERB_SCAN, &message.base, NULL, 0);
    if (forward) {
        forward->source = source;
    } else {
        set_parts(request, source, PART_NEW);
    }
    return forward != NULL;
}

/* Begins what the replicas here can do. */
static void dispatch_here(struct request *request)
{
    struct scan *scan = request->scan;
    for (size_t i = 0; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        struct replica *replica = find_here(request, part->group);
        if (part->state != PART_NEW || !replica) {
            continue;
        }
        if (!part->is_linearizable && may_read_alone(part, replica)) {
            part->is_alone = true;
            part->state = PART_READABLE;
            scan->unfinished--;
            continue;
        }
        if (is_of_snapshot(scan)) {
            continue;
        }
        part->is_linearizable = part->is_linearizable || is_stale_part(part);
        if (replica_is_primary(replica)) {
            part->state = PART_READING;
            part->replica = replica;
            part->read = (struct replica_read){ .done = on_part_read };
            replica_read(replica, &part->read);
        }
    }
}

static void scan_dispatch(struct request *request)
{
    struct scan *scan = request->scan;
    bool must_park = false;
    dispatch_here(request);
    for (size_t i = 0; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        if (part->state != PART_NEW) {
            continue;
        }
        int status;
        struct peer_link *link = choose_link(part, &status);
        if (status != 0) {
            request_fail_elsewhere(request, status, part->group);
            return;
        }
        must_park = must_park || !link;
        if (link && !forward_parts(request, link, i)) {
            must_park = true; /* what is still new gets another try */
            break;
        }
    }
    if (must_park) {
        request_park(request);
    }
    scan_settle(request);
}

/* What each entry of a page must have. */
static uint8_t wanted_flags(const Cairn__V1__ScanRequest *asked)
{
    return asked->keys_only   ? 0
           : asked->meta_only ? SCAN_PAGE_META
                              : SCAN_PAGE_META | SCAN_PAGE_VALUE;
}

/* Notes how far the source's page reaches. Returns false if the scan could not go on from there. */
static bool set_page_end(const struct scan *scan, struct scan_source *source, bool has_more)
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

/* False: malformed, or there is no memory for it (request->arena.has_refused). */
static bool take_page(struct request *request, struct scan_source *source,
                      const struct frame *frame)
{
    request_set_kind(request, MEM_SCAN);
    source->response =
        message_unpack(&cairn__v1__scan_response__descriptor, &request->allocator, frame->message);
    if (!source->response) {
        return false;
    }
    struct span rest = frame->payload;
    struct scan_page_entry entry;
    uint8_t wanted =
        wanted_flags(request->scan->asked) | (is_of_past(request->scan) ? SCAN_PAGE_META : 0);
    while (scan_page_next(&rest, &entry)) {
        if ((entry.flags & ~SCAN_PAGE_OPTIONAL) != wanted) {
            return false;
        }
        source->response->examined += !source->response->is_queried;
    }
    if (rest.size != 0 || source->response->partials.len > 0) {
        return false;
    }
    uint8_t *page = arena_try_alloc(&request->arena, frame->payload.size);
    if (!page) {
        return false;
    }
    if (frame->payload.size > 0) {
        memcpy(page, frame->payload.data, frame->payload.size);
    }
    source->page = source->rest = span_of(page, frame->payload.size);
    return set_page_end(request->scan, source, frame->flags & FRAME_MORE);
}

static void scan_forward_answered(struct forward *forward, const struct frame *frame)
{
    struct request *request = forward->request;
    struct scan_source *source = forward->source;
    if (request_is_elsewhere(frame->status)) {
        scan_forward_lost(forward);
    } else if (past_is_refusal(frame->status)) { /* its text names the purged key */
        const Cairn__V1__ErrorInfo *info =
            message_unpack(&cairn__v1__error_info__descriptor, &request->allocator, frame->message);
        request_fail(request, frame->status, info ? info->text : NULL);
    } else if (frame->status != 0) {
        request_fail(request, frame->status, frame->status == ERR_USAGE ? past_future_text : NULL);
    } else if (!outflow_keep_fetched(request, frame->payload.size)) {
        request_fail(request, ERR_BUSY, NULL);
    } else if (!take_page(request, source, frame)) {
        request_fail(request, request->arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL, NULL);
    } else {
        struct scan *scan = request->scan;
        uint64_t staleness_ms = source->response->staleness_ms;
        scan->staleness_ms = staleness_ms > scan->staleness_ms ? staleness_ms : scan->staleness_ms;
        scan->pages[scan->page_count++] = source;
        set_parts(request, source, PART_FETCHED);
        scan_settle(request);
    }
}

static void scan_forward_lost(struct forward *forward)
{
    struct request *request = forward->request;
    set_parts(request, forward->source, PART_NEW);
    request_park(request);
}

static void scan_drop(struct request *request)
{
    for (size_t i = 0; request->scan && i < request->scan->part_count; i++) {
        struct scan_part *part = &request->scan->parts[i];
        if (part->state == PART_READING) {
            replica_read_forget(part->replica, &part->read);
        }
    }
    request->scan = NULL;
}

/* --- The merge */

/* The merge may have to be made once more. */
static void rewind_pages(struct scan *scan)
{
    for (size_t i = 0; i < scan->page_count; i++) {
        scan->pages[i]->rest = scan->pages[i]->page;
        scan->pages[i]->key = span_of(NULL, 0);
    }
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
    for (size_t i = 0; i < scan->part_count; i++) {
        if (scan->parts[i].state == PART_READABLE) {
            struct span begin = span_of(scan->asked->from.data, scan->asked->from.len);
            bool verifies = i >= scan->verified_parts;
            int status = verifies && has_verified_enough(request)
                             ? pause_at(request, i, err)
                             : open_cursor(request, merging, i, begin, verifies, err);
            if (status < 0) {
                return status;
            }
        }
    }
    return 0;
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

/* With more than the key; the attributes are set if the flags say so. */
static void make_entry(const struct scan_source *source, uint8_t wanted, bool knows_large,
                       struct scan_page_entry *entry)
{
    if (!has_record(source)) {
        *entry = source->entry;
        entry->attributes.form = knows_large ? entry->attributes.form : FORM_INLINE;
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
        entry->attributes.form = knows_large ? record->attributes.form : FORM_INLINE;
    }
}

/* A page that is being filled. */
struct filling {
    struct buf *page;
    struct mem_gate *gate;
    size_t begin, bytes_max; /* bytes before the first entry; where the page should end */
    size_t count, limit;     /* entries: now, at most */
    uint8_t wanted;
    bool knows_large, knows_names; /* who asks */
    bool wants_ids;
    bool folds;
    size_t fold_from, skips;
    size_t subdirectory_size; /* that of the last entry; 0: none */
    uint8_t subdirectory[LIMIT_KEY_BYTES];
};

static void filling_init(struct filling *filling, struct request *request, struct buf *page)
{
    const Cairn__V1__ScanRequest *asked = request->scan->asked;
    size_t limit = asked->limit, bytes = asked->page_bytes;
    *filling = (struct filling){
        .page = page,
        .gate = env_gate(request->host->env, MEM_SCAN),
        .begin = page->size,
        .limit = limit && limit < LIMIT_SCAN_PAGE_ENTRIES ? limit : LIMIT_SCAN_PAGE_ENTRIES,
        .bytes_max =
            page->size + (bytes && bytes < LIMIT_SCAN_PAGE_BYTES ? bytes : LIMIT_SCAN_PAGE_BYTES),
        .wanted = wanted_flags(asked),
        .knows_large = request_knows_large(request),
        .knows_names = request_knows_names(request),
        .wants_ids = asked->wants_ids,
        .folds = asked->folds,
        .fold_from = asked->fold_from,
    };
}

static bool is_reference(const struct scan_source *source)
{
    const struct attributes *attributes =
        has_record(source) ? &source->record.attributes : &source->entry.attributes;
    return attributes->form != FORM_INLINE;
}

static bool is_name(const struct scan_source *source)
{
    return attributes_are_name(has_record(source) ? &source->record.attributes
                                                  : &source->entry.attributes);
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
    if (!filling->knows_large && filling->wanted & SCAN_PAGE_VALUE && is_reference(source)) {
        return err_set(err, ERR_VALUE_TOO_LARGE, "%s", request_large_text);
    }
    if (!filling->knows_names && filling->wanted & SCAN_PAGE_VALUE && is_name(source)) {
        return err_set(err, ERR_UNSUPPORTED, "%s", request_names_text);
    }
    if (!is_bare) {
        make_entry(source, filling->wanted, filling->knows_large, &entry);
        if (filling->wants_ids && (entry.flags & SCAN_PAGE_ATTRIBUTES) &&
            (entry.attributes.mask & ATTRIBUTE_IDENTITY)) {
            entry.flags |= SCAN_PAGE_IDENTITY;
        }
        if (subdirectory_size > 0 && subdirectory_size < source->key.size) {
            entry.flags &= (uint8_t)~SCAN_PAGE_OPTIONAL;
        }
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

/* After the read: see may_read_alone. False: some parts are read anew. */
static bool judge_alone(struct request *request)
{
    struct scan *scan = request->scan;
    for (size_t i = 0; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        if (part->is_alone && !is_of_snapshot(scan) &&
            !may_read_alone(part, find_here(request, part->group))) {
            part->is_alone = false;
            part->is_linearizable = true;
            part->state = PART_NEW;
            scan->unfinished++;
        }
    }
    return scan->unfinished == 0;
}

/* The merge met damage. True: others have what was met, so those parts are asked of them. The
 * replicas are given up in this turn (store.h, on_damaged). Nobody else has the moment of a
 * snapshot: that is lost. */
static bool give_up_damaged(struct request *request, int *status)
{
    struct scan *scan = request->scan;
    bool is_damage = *status == ERR_CORRUPT || *status == ERR_FORMAT;
    for (size_t i = 0; i < scan->part_count && is_damage; i++) {
        struct scan_part *part = &scan->parts[i];
        struct replica *replica = find_here(request, part->group);
        if (part->state == PART_READABLE && replica_topology(replica)->replica_count > 1 &&
            store_replica_is_damaged(replica_store(replica))) {
            if (is_of_snapshot(scan)) {
                *status = ERR_SNAPSHOT_LOST;
                return false;
            }
            part->is_alone = false;
            part->is_linearizable = true;
            part->state = PART_NEW;
            scan->unfinished++;
        }
    }
    return scan->unfinished > 0;
}

/* A group is gone since its part became readable. */
static bool is_one_gone(const struct request *request)
{
    const struct scan *scan = request->scan;
    for (size_t i = 0; i < scan->part_count; i++) {
        if (scan->parts[i].state == PART_READABLE && !find_here(request, scan->parts[i].group)) {
            return true;
        }
    }
    return false;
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
        status = fill_page(request, merging, page, err);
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
        .limit =
            asked->limit && asked->limit < LIMIT_SCAN_COUNTED ? asked->limit : LIMIT_SCAN_COUNTED,
    };
    int status = count_page_make(request, &count, replicas, scan->part_count, page, err);
    response->counted = status < 0 ? 0 : count.counted;
    response->counted_bytes = count.counted_bytes + 1;
    response->resume = (ProtobufCBinaryData){ status == 1 ? count.resume.size : 0,
                                              (uint8_t *)(uintptr_t)count.resume.data };
    return status;
}

static bool is_query_full(const struct request *request, const struct query_page *query)
{
    return query_page_is_full(query) || has_verified_enough(request);
}

/* Examines the source's head and moves on. Returns as `advance` does. */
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
        return advance(source, err);
    }
    make_entry(source, SCAN_PAGE_META | SCAN_PAGE_VALUE, true, &entry);
    status = query_page_add(query, &entry, err);
    return status < 0 ? status : advance(source, err);
}

/* Examines the candidates of `count` parts, if an index has them. Returns as index_page_feed does. */
static int query_indexed(struct request *request, size_t first, size_t count, struct span from,
                         struct err *err)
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
    return here > 0 ? index_page_feed(scan->index, replicas, here, from, err) : ERR_NOT_FOUND;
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
    for (; *done < scan->part_count && !is_query_full(request, query); ++*done, begin = from) {
        int status = query_part(request, merging, query, *done, begin, err);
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
    index_page_end(scan->index, response);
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
        CHECK(set_page_end(request->scan, &own, status == 1));
        status = query_pages(request, &own, page, response, err);
    }
    buf_fini(&own_page);
    return status;
}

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

/* Returns whether all parts of a scan of the past are final. If not, the request is parked or has
 * failed. */
static bool pass_past(struct request *request)
{
    struct scan *scan = request->scan;
    struct span from = span_of(scan->asked->from.data, scan->asked->from.len);
    struct span to = span_of(scan->asked->to.data, scan->asked->to.len);
    uint64_t time = scan->asked->max_staleness_ms;
    bool is_final = true;
    for (size_t i = 0; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        struct replica *replica = find_here(request, part->group);
        if (part->state != PART_READABLE || past_is_final(replica, time, from, to)) {
            continue;
        }
        is_final = false;
        if (!replica_is_primary(replica)) {
            part->state = PART_NEW;
            scan->unfinished++;
        } else if (past_advance(request, replica, time) != 0) {
            request_fail(request, ERR_USAGE, past_future_text);
            return false;
        }
    }
    if (!is_final) {
        request_park(request);
    }
    return is_final;
}

/* A transaction that was prepared before leave to read was asked for may be committed already: its keys are waited for, at the primary, and so are
 * keys whose end had come when the scan began. False: one is. */
static bool pass_locks(struct request *request)
{
    struct scan *scan = request->scan;
    struct span from = span_of(scan->asked->from.data, scan->asked->from.len);
    struct span to = span_of(scan->asked->to.data, scan->asked->to.len);
    const struct store_snapshot *moment =
        is_of_snapshot(scan) ? snapshot_local(request, scan->asked->max_staleness_ms) : NULL;
    bool is_free = true;
    for (size_t i = 0; i < scan->part_count; i++) {
        struct scan_part *part = &scan->parts[i];
        struct replica *replica = find_here(request, part->group);
        uint64_t index = part->is_alone ? UINT64_MAX : part->read.index;
        if (is_of_snapshot(scan)) {
            is_free =
                is_free && !(moment && part->state == PART_READABLE &&
                             store_snapshot_is_locked(moment, replica_store(replica), from, to));
            continue;
        }
        bool waits_for_ends = !(part->is_alone && is_stale_part(part));
        if (part->state != PART_READABLE ||
            (!store_numbers_are_locked(replica_store(replica), from, to, &scan->numbers, index) &&
             !(waits_for_ends && store_numbers_are_due(replica_store(replica), from, to,
                                                       &scan->numbers, request->started_us)))) {
            continue;
        }
        is_free = false;
        if (part->is_alone || !replica_is_primary(replica)) {
            part->is_alone = false;
            part->is_linearizable = true;
            part->state = PART_NEW;
            scan->unfinished++;
        }
    }
    if (!is_free) {
        request_park(request);
    }
    return is_free;
}

/* Tells the client what it must confirm. Returns false if out of memory. */
static bool report_terms(struct request *request, Cairn__V1__ScanResponse *response)
{
    const struct scan *scan = request->scan;
    response->terms = replica_terms_report(request, scan->asked->known_terms);
    response->to_confirm = request_try_alloc(request, scan->part_count * sizeof(uint32_t));
    if (!response->terms || !response->to_confirm) {
        return false;
    }
    for (size_t i = 0; i < scan->part_count; i++) {
        if (scan->parts[i].is_alone) {
            response->to_confirm[response->n_to_confirm++] = scan->parts[i].group;
        }
    }
    return true;
}

/* Whether a change of the key could change the page. `ctx` is the request. */
static bool page_covers(void *ctx, struct span key)
{
    const struct scan *scan = ((const struct request *)ctx)->scan;
    const Cairn__V1__ScanRequest *asked = scan->asked;
    return span_compare(key, span_of(asked->from.data, asked->from.len)) >= 0 &&
           (asked->to.len == 0 || span_compare(key, span_of(asked->to.data, asked->to.len)) < 0) &&
           key_numbers_have(&scan->numbers, key);
}

/* Reports where the parts were read. */
static void add_origins(struct request *request, Cairn__V1__ScanResponse *response)
{
    const struct scan *scan = request->scan;
    bool is_tentative = scan->asked->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE;
    if ((!is_tentative && scan->page_count == 0) ||
        !scan_origins_begin(request, scan->part_count, response)) {
        return;
    }
    for (size_t i = 0; i < scan->part_count; i++) {
        if (scan->parts[i].state == PART_FETCHED) {
            scan_origins_add_hint(request, scan->parts[i].group, response);
        } else if (is_tentative) {
            scan_origins_add_local(find_here(request, scan->parts[i].group), response);
        }
    }
    for (size_t i = 0; is_tentative && i < scan->page_count; i++) {
        scan_origins_add_fetched(scan->pages[i]->response, scan->pages[i]->group_count, response);
    }
    if (is_tentative && is_confirmed_by_client(scan) && scan->page_count == 0) {
        scan_origins_add_mark(request, scan->asked, page_covers, response);
    }
}

/* All parts are there: merges and answers. Frees the request then. */
static void scan_settle(struct request *request)
{
    struct scan *scan = request->scan;
    if (scan->unfinished > 0) {
        return;
    }
    if (is_one_gone(request)) {
        request_fail(request, is_of_snapshot(scan) ? ERR_SNAPSHOT_LOST : ERR_WRONG_PARTITION, NULL);
        return;
    }
    if (!(is_of_past(scan) ? pass_past(request) : pass_locks(request))) {
        return;
    }
    if (!outflow_may_send_page(request)) {
        return;
    }
    struct pacing_work work;
    if (!pacing_may_scan(request, &work)) {
        return;
    }
    Cairn__V1__ScanResponse response = CAIRN__V1__SCAN_RESPONSE__INIT;
    struct buf payload = { 0 };
    struct err err;
    renew_verify_limit(request);
    int status = scan->is_verifying ? verify_first_keys(request, &err) : 0;
    status = status < 0 ? status : make_page(request, &payload, &response, &err);
    pacing_end_scan(&work);
    bool is_paused = scan->is_verifying;
    if (status < 0 && !is_paused && status != ERR_SNAPSHOT_LOST && !past_is_refusal(status)) {
        LOG_ERROR(request->host->logger, "scan failed: %s (%s)", err.text, err_info(status)->name);
    }
    if (is_paused || (status < 0 ? give_up_damaged(request, &status) : !judge_alone(request))) {
        buf_fini(&payload);
        rewind_pages(scan);
        request_park(request);
        return;
    }
    if (status == 0 && scan->next.size > 0) {
        status = 1;
        response.resume =
            (ProtobufCBinaryData){ scan->next.size, (uint8_t *)(uintptr_t)scan->next.data };
    }
    response.staleness_ms = scan->staleness_ms;
    if (status >= 0 && is_confirmed_by_client(scan) && !report_terms(request, &response)) {
        status = err_set(&err, ERR_NO_MEMORY, "no memory for a scan");
    }
    if (status < 0) {
        request_fail(request, status, err.text);
    } else {
        add_origins(request, &response);
        struct blob *page = buf_take_blob(&payload);
        struct conn_piece piece = { blob_span(page), page };
        request_answer(request, 0, status == 1 ? FRAME_MORE : 0, &response.base, &piece, 1);
        blob_unref(page);
    }
    buf_fini(&payload);
}

/* --- */

static void scan_expire(struct request *request)
{
    const struct scan *scan = request->scan;
    const char *text = "the deadline passed before every partition had answered";
    for (size_t i = 0; i < scan->part_count; i++) {
        if (!request_has_majority(request->host, scan->parts[i].group)) {
            text = request_tell_reach(request, scan->parts[i].group);
            break;
        }
    }
    request_fail(request, is_of_snapshot(scan) ? ERR_SNAPSHOT_LOST : ERR_UNAVAILABLE, text);
}

/* Only one node can answer for a partition of a read snapshot, and it need not be the primary. */
static bool scan_is_stranded(const struct request *request)
{
    const struct scan *scan = request->scan;
    if (!scan || scan->unfinished == 0 || is_of_snapshot(scan)) {
        return false;
    }
    for (size_t i = 0; i < scan->part_count; i++) {
        const struct scan_part *part = &scan->parts[i];
        if (part->state != PART_READABLE && part->state != PART_FETCHED &&
            !request_is_stranded(request, part->group)) {
            return false;
        }
    }
    return true;
}

const struct request_verb verb_scan = {
    .is_stranded = scan_is_stranded,
    .start = scan_start,
    .look_again = scan_dispatch,
    .answered = scan_forward_answered,
    .lost = scan_forward_lost,
    .expire = scan_expire,
    .drop = scan_drop,
};
