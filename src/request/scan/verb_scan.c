/* The verb scan: one page of keys in order, merged from all asked partitions. Partitions that are
 * led here are read here; the others' pages are asked of the nodes that lead them, all at once, and
 * merged in. This file decides where and when a part is read, and merged_page.c builds the page.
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
 * A scan of the past takes the linearizable way, but waits only as past_read.h says. Its cursors and
 * forwarded pages also have the keys that were absent at its time, with version 0. They count toward
 * the end of a page, so that many newer keys do not hold up the loop, and the client never gets
 * them. */
#include "base/check.h"
#include "request/history/past_read.h"
#include "request/scan/query_page.h"
#include "request/scan/scan_instant.h"
#include "request/scan/scan_origins.h"
#include "request/scan/verb_scan_private.h"
#include "request/replica_terms.h"
#include "request/request_private.h"
#include "request/sampler.h"
#include "wire/scan_page.h"

static void scan_dispatch(struct request *request);
static void scan_settle(struct request *request);
static void scan_forward_lost(struct forward *forward);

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

/* A program of a later release is ignored. That is safe, because the client runs it too. */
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
    if (asked->consistency == CAIRN__V1__CONSISTENCY__PAST && asked->max_staleness_ms == 0) {
        request_fail(request, ERR_BAD_REQUEST, "a scan of the past needs a commit time");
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
    request->subject = sampler_prefix_of_range(span_of(asked->from.data, asked->from.len),
                                               span_of(asked->to.data, asked->to.len));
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
    message.client_confirms = message.wants_instant = false;
    message.known_terms = 0;
    if (message.query.len > 0) {
        message.for_merge = scan->program != NULL;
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
        if (!scan_page_has_wanted(&entry, wanted, request->scan->asked->value_bytes_max)) {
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
    return scan_source_end(request->scan, source, frame->flags & FRAME_MORE);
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
    scan_instant_drop(request);
    request->scan = NULL;
}

/* --- Answering */

/* The merge may have to be made once more. */
static void rewind_pages(struct scan *scan)
{
    for (size_t i = 0; i < scan->page_count; i++) {
        scan->pages[i]->rest = scan->pages[i]->page;
        scan->pages[i]->key = span_of(NULL, 0);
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
        scan_origins_add_mark(request, response);
    }
}

static struct store_forecast make_forecast(const struct scan *scan)
{
    const Cairn__V1__ScanRequest *asked = scan->asked;
    struct store_forecast forecast = { .records = scan_entries_max(scan, LIMIT_SCAN_PAGE_ENTRIES),
                                       .is_bulk = scan->bulk.is_stream };
    for (size_t i = 0; i < scan->part_count; i++) {
        forecast.cursors += scan->parts[i].state == PART_READABLE;
    }
    if (asked->folds) {
        forecast.cursors = 0; /* what follows a key is likely to be skipped */
    } else if (scan->program) {
        forecast.cursors = asked->unordered && scan->page_count == 0 ? 1 : forecast.cursors;
        forecast.records = LIMIT_SCAN_PAGE_ENTRIES;
        forecast.value_bytes = LIMIT_QUERY_PAGE_WORK;
    } else if (!asked->keys_only && !asked->shape[0]) {
        forecast.value_bytes = asked->meta_only ? PAGE_VERIFIED_MAX : scan_bytes_max(scan);
    }
    return forecast;
}

/* Whether the page is one of a long scan. Clients begin each scan with a low limit. */
static bool is_full(const struct scan *scan, const Cairn__V1__ScanResponse *response, bool has_more)
{
    enum { LOW_LIMIT = 256 };
    if (response->is_unordered) { /* the client may ask for a few parts at a time */
        has_more = response->groups_done < scan->part_count || scan->asked->first_from.len > 0;
    }
    return has_more && (scan->asked->limit == 0 || scan->asked->limit > LOW_LIMIT);
}

/* All parts are there: merges and answers. Frees the request then. */
static void scan_settle(struct request *request)
{
    struct scan *scan = request->scan;
    if (scan->unfinished > 0 || store_is_awaited(&request->fetching)) {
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
    if (!pacing_may_scan(request, &work) || !bulk_begin(request, &scan->bulk)) {
        return;
    }
    Cairn__V1__ScanResponse response = CAIRN__V1__SCAN_RESPONSE__INIT;
    struct buf payload = { 0 };
    struct err err;
    struct store_forecast forecast = make_forecast(scan);
    struct arena_mark mark = request_fetch_begin_page(request, &forecast);
    int status = merged_page_make(request, &payload, &response, &err);
    pacing_end_scan(&work);
    bulk_end(&scan->bulk);
    if (request_fetch_end_page(request, &mark, status)) {
        buf_fini(&payload);
        rewind_pages(scan);
        return;
    }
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
        bulk_note_page(request, is_full(scan, &response, status == 1));
        struct blob *page = buf_take_blob(&payload);
        struct conn_piece piece = { blob_span(page), page };
        uint16_t flags = status == 1 ? FRAME_MORE : 0;
        if (!scan_instant_hold(request, flags, &response, page)) {
            request_answer(request, 0, flags, &response.base, &piece, 1);
        }
        blob_unref(page);
    }
    buf_fini(&payload);
}

/* --- */

static void scan_expire(struct request *request)
{
    const struct scan *scan = request->scan;
    const char *text = "the deadline passed before every partition had answered";
    if (store_is_awaited(&request->fetching)) { /* a snapshot is not lost for that */
        request_fail(request, ERR_UNAVAILABLE, request_cold_text);
        return;
    }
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
