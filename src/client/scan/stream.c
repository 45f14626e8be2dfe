/* Scans: an ordered walk over all partitions, merged as it streams in.
 *
 * A scan has sources; each stands for some groups and the range that is still to be read of them,
 * and asks one node for pages, the node that is believed to lead those groups (any node would
 * answer, by forwarding). The merge takes the least key (the greatest in reverse) over all sources
 * and so needs an entry, or the end, of every source. A source asks for its next page when the
 * present one is half used, and once pages have grown to their full size (so that the caller
 * seems to want all) as soon as it has the present one: the nodes work while he does. When a page fails, the source's groups are dealt out anew by the
 * primaries known by then: each part goes on where the source stood.
 *
 * A scan with a query (scan_query.h) may be unordered. A node then reads a source's groups one after
 * another, and entries are taken from any source that has some. A node that cannot do that answers
 * with a merged page, and the source asks for merged pages from then on.
 *
 * A folded scan (wire/scan_page.h) returns each subdirectory once. Every source may have a key of
 * it, so the merge drops the repetitions. A source whose page ends in a subdirectory continues
 * after it.
 *
 * The client confirms the first pages of a linearizable scan itself (read_quorum.h): they are one
 * round. A source whose page is not confirmed starts again. That page and all later ones are
 * confirmed by the nodes, because the other nodes are not asked at the same time.
 *
 * A source asks on the ordinary link at first, because most scans are small. It changes to the bulk
 * link (transport/bulk.c) after a large page. The caller may leave the pages that are read ahead in
 * the socket for any time, so a link that has carried row locks is never asked for values.
 *
 * Invariants
 *   M1  Every group belongs to one source, and a source's entries lie in [from, to) of its last
 *       request, in strict order: so the merged keys are in strict order too. Servers that break
 *       this are refused.
 *   M2  At most two pages a source are held; pages get smaller when there are many sources
 *       (STREAM_BYTES). A page may lie in a buffer of up to twice its size.
 *   M3  An entry that was handed out stays until the next call on the scan: its page is only
 *       retired.
 *   M4  Every page without entries moves the source's range: a scan ends.
 *   M5  No entry is handed out while the round is open. */
#include <stdio.h>
#include <stdlib.h>

#include "base/hlc.h"
#include "base/level.h"
#include "base/merge.h"
#include "base/reference.h"
#include "base/snapshot_holder.h"
#include "client/core_private.h"
#include "client/files/ticket_cache.h"
#include "client/cursor.h"
#include "client/read_quorum.h"
#include "client/scan/scan_query.h"
#include "client/scan/stream.h"
#include "client/snapshot/tentative.h"
#include "wire/key_shape.h"
#include "wire/scan_page.h"

enum {
    STREAM_BYTES = 16 << 20, /* of pages held by one scan, about */
    STREAM_PAGE_BYTES_MIN = 64 << 10,
    STREAM_PAGE_ENTRIES_FIRST = 256,
    SILENCES_MAX = 10,
    PARTIALS_BYTES = 1 << 20, /* with more that are not merged yet, no page is requested */
};

struct page {
    struct list node;            /* in scan->retired */
    uint8_t *memory;             /* holds the entries */
    struct span rest;            /* behind the head */
    struct scan_page_entry head; /* the next entry, unless it is used up */
    size_t bytes;                /* of all entries */
    size_t at, count;            /* number of the next entry, of all */
};

/* A source's part in the scan's round. */
enum round_state { ROUND_NONE, ROUND_ASKING, ROUND_ANSWERED };

struct source {
    struct list node; /* in scan->sources */
    struct core_scan *scan;
    struct question question;
    struct timer timer; /* while a page is missing: retry_us or the deadline */
    uint32_t *groups;
    size_t group_count;
    struct buf from, to; /* what was not asked for yet; empty: open */
    bool is_done;        /* nothing is left to ask for */
    bool is_paused;
    uint32_t retries, page_entries;
    uint8_t renewals;  /* attempts at this page whose progress has postponed its deadline */
    bool is_renewed;   /* the present attempt is one */
    uint32_t silences; /* nodes that were left in this page because they were silent */
    uint64_t asked; /* the node that got the last request */
    uint64_t avoid, retry_us, deadline_us; /* deadline_us 0: no page is being asked for */
    struct page *current, *next;
    enum round_state round_state;
    struct quorum_answer answer; /* both if ROUND_ANSWERED */
    struct group_set to_confirm;
    bool is_unordered;     /* it asks for its first `window` groups, one after another */
    size_t window;         /* may exceed group_count */
    struct buf first_from; /* where the first group then continues; empty: at `from` */
};

struct core_scan {
    struct cursor cursor; /* in core->streams */
    struct buf from, to;
    struct span last; /* the key that was handed out last: in a page that is still there, or in */
    struct buf last_kept;
    bool is_reverse, keys_only, meta_only, is_built, has_last;
    enum cairn_consistency consistency;
    uint64_t max_staleness_ms /* or the snapshot's id */, staleness_ms;
    const char *shape; /* of keys that are counted, NULL: none is */
    uint32_t shape_from;
    uint64_t limit, handed_out, counted;
    uint64_t counted_bytes;
    uint64_t timeout_us;
    uint32_t page_entries;
    uint32_t page_bytes_max; /* see core_scan_limit_pages; 0: none */
    uint64_t signature; /* of the partitions that the sources were built for */
    uint32_t sample;    /* partitions wanted, 0: all */
    bool (*wants)(void *arg, size_t partition); /* NULL: all */
    void *wants_arg;
    struct timer timer; /* waiting for a topology */
    bool is_round_open;
    struct quorum_round round;
    struct list sources, retired;
    size_t source_count;
    bool is_merging;        /* every source is in the merge, with its head, or has ended */
    bool wants_page;        /* the source that gave an entry last would ask for its next page */
    struct merge merge;     /* of */
    struct source **merged; /* all sources */
    void *merge_room;
    size_t merge_capacity;
    bool is_folded;
    bool has_jumped; /* a source has continued after a subdirectory */
    bool must_step;  /* sources continue after their last key instead */
    size_t fold_from;
    struct scan_query *query; /* NULL without a query */
    size_t query_number;      /* see tentative_note_page */
    bool is_unordered;
    struct key_numbers numbers; /* the keys of the range that it reads */
    uint8_t numbers_prefix[LIMIT_KEY_BYTES];
};

static void source_timer_fired(struct core *core, struct timer *timer);
static void source_send(struct core *core, struct question *question, uint64_t request_id);
static int source_answered(struct core *core, struct question *question, const struct frame *frame);
static void source_failed(struct core *core, struct source *source, int status);

/* --- Pages */

/* Has the caller got all that he wants? */
static bool scan_is_full(const struct core_scan *scan)
{
    return scan->limit && scan->handed_out + scan->counted >= scan->limit;
}

static void page_free(struct page *page)
{
    if (page) {
        mem_free(page->memory);
        mem_free(page);
    }
}

static void page_retire(struct core_scan *scan, struct page *page)
{
    if (page) {
        list_append(&scan->retired, &page->node);
    }
}

static bool page_is_used_up(const struct page *page)
{
    return page->at == page->count;
}

/* Moves on to the next entry; the page was checked when it came. */
static void page_advance(struct page *page)
{
    page->at++;
    bool has_next = scan_page_next(&page->rest, &page->head);
    CHECK(has_next == (page->at < page->count));
}

static struct span page_key(const struct page *page)
{
    return page->head.key;
}

/* --- Key ranges */

static void range_set(struct buf *buf, struct span key)
{
    buf_clear(buf);
    buf_append_span(buf, key);
}

/* Makes *key the least string above all that begin with it; false: there is none. */
static bool range_after_prefix(struct buf *key)
{
    while (key->size && key->data[key->size - 1] == 0xff) {
        key->size--;
    }
    if (key->size == 0) {
        return false;
    }
    key->data[key->size - 1]++;
    return true;
}

/* Makes *key the least possible key above it; false: there is none. */
static bool range_after_key(struct buf *key)
{
    if (key->size < LIMIT_KEY_BYTES) {
        buf_append(key, "", 1);
        return true;
    }
    return range_after_prefix(key); /* no longer keys exist, so nothing begins with this one */
}

static bool range_is_empty(const struct buf *from, const struct buf *to)
{
    return to->size && span_compare(buf_span(from), buf_span(to)) >= 0;
}

/* Returns the key's subdirectory in a folded scan, or else an empty span. */
static struct span subdirectory_of(const struct core_scan *scan, struct span key)
{
    return scan->is_folded ? scan_page_subdirectory(key, scan->fold_from) : span_of(NULL, 0);
}

/* The source goes on behind this key, or behind its subdirectory. */
static void source_continue(struct source *source, struct span key)
{
    struct span subdirectory = subdirectory_of(source->scan, key);
    bool jumps = subdirectory.size > 0 && !source->scan->must_step;
    source->scan->has_jumped = source->scan->has_jumped || jumps;
    key = jumps ? subdirectory : key;
    if (source->scan->is_reverse) {
        range_set(&source->to, key);
        source->is_done = source->is_done || range_is_empty(&source->from, &source->to);
        return;
    }
    range_set(&source->from, key);
    bool has_more = jumps ? range_after_prefix(&source->from) : range_after_key(&source->from);
    if (!has_more || range_is_empty(&source->from, &source->to)) {
        source->is_done = true;
    }
}

/* --- Sources */

/* Room for any bound that range_set and range_after_… make of it. */
static bool range_reserve(struct core *core, struct buf *buf)
{
    return buf_try_reserve(buf, core->gate, LIMIT_KEY_BYTES + 2);
}

/* NULL: there is no memory. */
static struct source *source_new(struct core_scan *scan, struct span from, struct span to)
{
    struct core *core = scan->cursor.core;
    struct source *source = MEM_TRY_NEW(core->gate, struct source);
    if (!source) {
        return NULL;
    }
    source->groups =
        mem_try_alloc(core->gate, core->topology->partition_count * sizeof *source->groups);
    if (!source->groups || !range_reserve(core, &source->from) ||
        !range_reserve(core, &source->to) ||
        (scan->is_unordered && !range_reserve(core, &source->first_from)) ||
        !timers_reserve(core, 1)) {
        buf_fini(&source->first_from);
        buf_fini(&source->from);
        buf_fini(&source->to);
        mem_free(source->groups);
        mem_free(source);
        return NULL;
    }
    source->scan = scan;
    source->question.send = source_send;
    source->question.answered = source_answered;
    source->question.size = QUESTION_MAY_BE_BULK;
    source->timer.fire = source_timer_fired;
    source->page_entries = scan->page_entries;
    source->is_unordered = scan->is_unordered;
    source->window = SIZE_MAX;
    range_set(&source->from, from);
    range_set(&source->to, to);
    list_append(&scan->sources, &source->node);
    scan->source_count++;
    scan->is_merging = false;
    scan->cursor.core->streams_dirty = true;
    return source;
}

static void source_free(struct core_scan *scan, struct source *source)
{
    question_withdraw(&source->question);
    timer_clear(scan->cursor.core, &source->timer);
    timers_release(scan->cursor.core, 1);
    page_retire(scan, source->current);
    page_free(source->next);
    buf_fini(&source->first_from);
    buf_fini(&source->from);
    buf_fini(&source->to);
    list_remove(&source->node);
    scan->source_count--;
    scan->is_merging = false;
    mem_free(source->groups);
    mem_free(source);
}

static enum cairn_consistency scan_consistency(const struct core_scan *scan)
{
    bool is_weakened = scan->cursor.core->reads_stale && scan->consistency == CAIRN_LINEARIZABLE;
    return is_weakened ? CAIRN_STALE : scan->consistency;
}

/* The node to ask for a group: the one that leads it, or for stale scans the handle's replica. */
static size_t scan_home(const struct core_scan *scan, uint32_t group)
{
    size_t partition = route_find_group(scan->cursor.core, group);
    return scan_consistency(scan) == CAIRN_STALE
               ? route_preferred_replica(scan->cursor.core, partition)
               : route_preferred(scan->cursor.core, partition);
}

static void scan_fail(struct core_scan *scan, int status)
{
    if (!scan->cursor.status) {
        scan->cursor.status = status;
        scan->cursor.core->streams_dirty = true;
        core_set_error(scan->cursor.core, status, core_trouble(scan->cursor.core));
    }
}

static void scan_starve(struct core_scan *scan)
{
    snprintf(scan->cursor.core->trouble, sizeof scan->cursor.core->trouble,
             "out of memory for a scan");
    scan_fail(scan, ERR_NO_MEMORY);
}

/* Deals groups out to one new source a node, all with this range. Without memory the scan fails. */
static void sources_deal(struct core_scan *scan, const uint32_t *groups, size_t count,
                         struct span from, struct span to)
{
    struct core *core = scan->cursor.core;
    struct source **by_node =
        mem_try_zalloc(core->gate, core->topology->node_count * sizeof *by_node);
    if (!by_node) {
        scan_starve(scan);
        return;
    }
    for (size_t i = 0; i < count; i++) {
        size_t node = scan_home(scan, groups[i]);
        if (!by_node[node]) {
            by_node[node] = source_new(scan, from, to);
        }
        if (!by_node[node]) {
            scan_starve(scan);
            break;
        }
        by_node[node]->groups[by_node[node]->group_count++] = groups[i];
    }
    mem_free(by_node);
}

static uint64_t topology_signature(const struct topology *topology)
{
    uint64_t signature = topology->partition_count;
    for (size_t i = 1; i < topology->partition_count; i++) {
        signature = signature * 0x100000001b3u ^ topology->partitions[i].group;
    }
    return signature;
}

/* Moves as many groups as are wanted to the front, at random. */
static size_t scan_draw(const struct core_scan *scan, uint32_t *groups, size_t count)
{
    if (scan->sample == 0 || scan->sample >= count) {
        return count;
    }
    for (size_t i = 0; i < scan->sample; i++) {
        size_t drawn = i + core_random(scan->cursor.core) % (count - i);
        uint32_t group = groups[drawn];
        groups[drawn] = groups[i];
        groups[i] = group;
    }
    return scan->sample;
}

/* --- The round of the first pages */

/* A sample does not ask enough nodes, and neither does a scan of gathered primaries. Pages of counts
 * and queries cannot be taken back. */
static void round_begin(struct core_scan *scan)
{
    scan->is_round_open = scan_consistency(scan) == CAIRN_LINEARIZABLE && !scan->has_last &&
                          !scan->sample && !scan->shape && !scan->query &&
                          !scan->cursor.core->topology->is_gathered &&
                          quorum_is_usable(scan->cursor.core);
    scan->round.count = 0;
    LIST_FOR(at, &scan->sources)
    {
        container_of(at, struct source, node)->round_state =
            scan->is_round_open ? ROUND_ASKING : ROUND_NONE;
    }
}

/* The source has got its first page. Returns 0 or ERR_PROTOCOL. */
static int round_add(struct source *source, const Cairn__V1__ScanResponse *response)
{
    if (source->round_state != ROUND_ASKING || !response->terms) {
        source->round_state = ROUND_NONE;
        bool is_tentative = (int)source->scan->consistency == CORE_TENTATIVE; /* one_round.h */
        return response->n_to_confirm == 0 || is_tentative ? 0 : ERR_PROTOCOL;
    }
    for (size_t i = 0; i < response->n_to_confirm; i++) {
        if (!group_set_add(&source->to_confirm, response->to_confirm[i])) {
            return ERR_PROTOCOL;
        }
    }
    source->answer = quorum_add(source->scan->cursor.core, &source->scan->round, response->terms);
    source->round_state = ROUND_ANSWERED;
    return 0;
}

/* Drops the source's first page. The deadline of that page stays. */
static void source_rewind(struct source *source)
{
    page_free(source->current);
    source->current = NULL;
    source->is_done = false;
    range_set(&source->from, buf_span(&source->scan->from));
    range_set(&source->to, buf_span(&source->scan->to));
    source->scan->cursor.core->stats.retries++;
}

/* Closes the round once every source has answered or left it. */
static void round_settle(struct core *core, struct core_scan *scan)
{
    bool is_confirmed = true;
    LIST_FOR(at, &scan->sources)
    {
        if (container_of(at, struct source, node)->round_state == ROUND_ASKING) {
            return;
        }
    }
    quorum_count(core, &scan->round);
    quorum_update_routes(core, &scan->round);
    LIST_FOR(at, &scan->sources)
    {
        struct source *source = container_of(at, struct source, node);
        if (source->round_state != ROUND_ANSWERED) {
            continue;
        }
        source->round_state = ROUND_NONE;
        if (quorum_confirm(core, &scan->round, source->answer, &source->to_confirm)) {
            source->deadline_us = 0;
        } else {
            source_rewind(source);
            is_confirmed = false;
        }
    }
    quorum_end(core, is_confirmed);
    scan->is_round_open = false;
}

/* --- Building */

/* Begins, or begins again behind the last key after the partitions changed. */
static void scan_build(struct core_scan *scan)
{
    struct core *core = scan->cursor.core;
    while (!list_is_empty(&scan->sources)) {
        source_free(scan, container_of(scan->sources.next, struct source, node));
    }
    timer_clear(core, &scan->timer);
    if (scan->counted > 0 || (scan->query && scan->is_built)) { /* no key says how far it got */
        snprintf(core->trouble, sizeof core->trouble,
                 "the partitions changed while keys were being counted or queried");
        scan_fail(scan, ERR_UNAVAILABLE);
        return;
    }
    scan->is_built = true;
    scan->has_jumped = false;
    scan->signature = topology_signature(core->topology);
    struct buf from = { 0 };
    size_t count = core->topology->partition_count - 1;
    uint32_t *groups = mem_try_alloc(core->gate, count * sizeof *groups);
    if (!groups || !range_reserve(core, &from)) {
        mem_free(groups);
        scan_starve(scan);
        return;
    }
    range_set(&from, buf_span(&scan->from));
    struct span to = buf_span(&scan->to);
    bool is_over = range_is_empty(&scan->from, &scan->to);
    if (scan->query) {
        scan->query->partitions = count;
    }
    if (scan->has_last && scan->is_reverse) {
        to = scan->last;
    } else if (scan->has_last) {
        range_set(&from, scan->last);
        is_over = is_over || !range_after_key(&from);
    }
    if (!is_over) {
        size_t wanted = 0;
        for (size_t i = 0; i < count; i++) {
            groups[wanted] = core->topology->partitions[i + 1].group;
            wanted += !scan->wants || scan->wants(scan->wants_arg, i);
        }
        sources_deal(scan, groups, scan_draw(scan, groups, wanted), buf_span(&from), to);
    }
    round_begin(scan);
    mem_free(groups);
    buf_fini(&from);
}

/* --- Asking for a page */

static size_t scan_partials_size(const struct core_scan *scan)
{
    return scan->query ? scan->query->partials.size : 0;
}

static bool source_wants_page(const struct source *source)
{
    if (source->is_done || source->next || source->question.link || source->is_paused ||
        source->round_state == ROUND_ANSWERED ||
        scan_partials_size(source->scan) > PARTIALS_BYTES) {
        return false;
    }
    const struct page *page = source->current;
    return !page || page->at * 2 >= page->count || source->page_entries == LIMIT_SCAN_PAGE_ENTRIES;
}

static struct link *source_choose(struct core *core, const struct source *source, uint64_t avoid)
{
    size_t partition = route_find_group(core, source->groups[0]);
    const struct core_scan *scan = source->scan;
    bool is_stale = scan_consistency(scan) == CAIRN_STALE;
    if (source->question.size != QUESTION_BULK) {
        struct link *link = (is_stale ? route_choose_replica : route_choose)(core, partition, avoid);
        if (!link || link->voucher_number == 0 || scan->keys_only || scan->meta_only) {
            return link;
        }
    }
    return route_choose_bulk(core, partition, avoid, is_stale);
}

/* The link is looked at every now and then until retry_us, or the deadline. */
static void source_watch(struct core *core, struct source *source)
{
    uint64_t due_us = core->now_us + CORE_HEDGE_US;
    due_us = due_us < source->retry_us ? due_us : source->retry_us;
    timer_set(core, &source->timer, due_us < source->deadline_us ? due_us : source->deadline_us);
}

/* Whether the page is to be asked of another node: soon if the link doesn't come up or has fallen silent, as with single operations (call.c), and others are
 * heard: they know who leads meanwhile. Not if it merely takes long, for it would be begun anew each time; nor ever more often, for all may be slow. */
static bool source_must_leave(struct core *core, const struct source *source)
{
    const struct link *link = source->question.link;
    bool is_ready = link->state == LINK_READY;
    uint64_t patience_us = (uint64_t)CORE_HEDGE_US << source->silences;
    if (core->now_us >= source->retry_us) {
        return true;
    }
    if ((is_ready && link_silence_us(core, link) < patience_us) || bulk_is_congested(core)) {
        return false;
    }
    const struct link *other = source_choose(core, source, link->node_id);
    return other && other != link && !link_is_doubtful(core, other);
}

/* A new attempt withdraws the last one, so a node needs the time to report that a snapshot is lost. */
static uint64_t source_resend_us(const struct source *source)
{
    bool is_of_snapshot = scan_consistency(source->scan) == CAIRN_SNAPSHOT;
    uint64_t least_us = CORE_HEDGE_US + (is_of_snapshot ? SNAPSHOT_HOLDER_AWAITED_US : 0);
    uint64_t third = source->scan->timeout_us / 3;
    return third > least_us ? third : least_us;
}

/* Restarts the timeout while the page, or what is before it on its link, arrives slowly. */
static void source_note_progress(struct source *source)
{
    uint64_t moved_us = source->question.flight ? flight_moved_us(source->question.flight) : 0;
    if (moved_us == 0 || moved_us + source_resend_us(source) <= source->retry_us ||
        source->renewals == CORE_RENEWALS_MAX) {
        return;
    }
    source->is_renewed = true;
    source->retry_us = moved_us + source_resend_us(source);
    source->deadline_us = moved_us + source->scan->timeout_us;
}

static void source_ask(struct core *core, struct source *source)
{
    source->renewals += source->is_renewed;
    source->is_renewed = false;
    if (!source->deadline_us) {
        source->deadline_us = core->now_us + source->scan->timeout_us;
        source->retries = source->silences = source->renewals = 0;
    }
    struct link *link = source_choose(core, source, source->avoid);
    source->avoid = 0;
    if (!link) {
        source_failed(core, source, core->was_reached ? ERR_UNAVAILABLE : ERR_CONNECT);
        return;
    }
    source->asked = link->node_id;
    source->retry_us = core->now_us + source_resend_us(source);
    source_watch(core, source);
    question_ask(core, &source->question, link);
}

static uint32_t source_page_entries(const struct source *source)
{
    const struct core_scan *scan = source->scan;
    uint64_t left = scan->limit ? scan->limit - scan->handed_out - scan->counted : UINT64_MAX;
    uint32_t most = scan->shape ? LIMIT_SCAN_COUNTED : source->page_entries;
    return left < most ? (uint32_t)(left ? left : 1) : most;
}

static size_t source_asked_groups(const struct source *source)
{
    return source->is_unordered && source->window < source->group_count ? source->window
                                                                        : source->group_count;
}

static ProtobufCBinaryData bytes_of(struct span span)
{
    return (ProtobufCBinaryData){ span.size, (uint8_t *)(uintptr_t)span.data };
}

static void source_send(struct core *core, struct question *question, uint64_t request_id)
{
    struct source *source = container_of(question, struct source, question);
    const struct core_scan *scan = source->scan;
    size_t page_bytes = STREAM_BYTES / 2 / scan->source_count;
    page_bytes = page_bytes < STREAM_PAGE_BYTES_MIN   ? STREAM_PAGE_BYTES_MIN
                 : page_bytes > LIMIT_SCAN_PAGE_BYTES ? LIMIT_SCAN_PAGE_BYTES
                                                      : page_bytes;
    if (scan->is_unordered && question->size != QUESTION_BULK && !question->link->ordinary) {
        page_bytes = CORE_BULK_BYTES; /* the caller may lock a row before this page has come */
    }
    Cairn__V1__ScanRequest request = CAIRN__V1__SCAN_REQUEST__INIT;
    request.from = (ProtobufCBinaryData){ source->from.size, source->from.data };
    request.to = (ProtobufCBinaryData){ source->to.size, source->to.data };
    request.reverse = scan->is_reverse;
    request.limit = source_page_entries(source);
    request.page_bytes = scan->page_bytes_max ? scan->page_bytes_max : (uint32_t)page_bytes;
    if (core->topology->feature_level >= LEVEL_0_8) { /* 0.7.0 would not merge such pages */
        request.value_bytes_max = scan->page_bytes_max;
    }
    request.keys_only = scan->keys_only;
    request.meta_only = scan->meta_only;
    request.wants_ids = !scan->keys_only;
    request.wants_stamps = request.wants_ids && core->shows_stamps && core_has_stamps(core);
    request.consistency = (Cairn__V1__Consistency)scan_consistency(scan);
    request.max_staleness_ms = scan->max_staleness_ms;
    if (scan->shape) {
        request.shape = (char *)(uintptr_t)scan->shape;
        request.shape_from = scan->shape_from;
    }
    if (scan->is_folded) {
        request.folds = true;
        request.fold_from = (uint32_t)scan->fold_from;
    }
    if (source->round_state == ROUND_ASKING) {
        request.client_confirms = true;
        request.known_terms = quorum_known_version(core, question->link->node_id);
    }
    Cairn__V1__KeyNumbers numbers = tentative_numbers_message(&scan->numbers);
    request.numbers = numbers.count > 0 ? &numbers : NULL;
    request.groups = source->groups;
    request.n_groups = source_asked_groups(source);
    if ((int)scan->consistency == CORE_TENTATIVE) {
        tentative_ask_page(core, scan->max_staleness_ms, question->link->node_id, &request);
    }
    if (scan->query) {
        request.query = bytes_of(scan->query->packed);
        request.top_bound = bytes_of(query_top_bound(&scan->query->run.top));
        request.unordered = source->is_unordered;
        request.first_from = bytes_of(buf_span(&source->first_from));
    }
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_SCAN,
                           .request_id = request_id,
                           .deadline_ms = core_left_ms(core->now_us, source->deadline_us) };
    link_send_frame(core, question->link, &frame, &request.base, NULL, 0);
}

/* --- Reading a page */

/* In strict order and within the bounds, and each entry with what was asked for. *count: entries;
 * *last: the last one's key. */
static int page_check(const struct source *source, struct span page, bool is_ordered, size_t *count,
                      struct span *last)
{
    const struct core_scan *scan = source->scan;
    uint8_t wanted = scan->keys_only   ? 0
                     : scan->meta_only ? SCAN_PAGE_META
                                       : SCAN_PAGE_META | SCAN_PAGE_VALUE;
    struct scan_page_entry entry;
    struct span first = { 0 };
    *count = 0;
    for (; scan_page_next(&page, &entry); ++*count) {
        int order = *count ? span_compare(*last, entry.key) : 0;
        if (!scan_page_has_wanted(&entry, wanted, scan->page_bytes_max) ||
            (is_ordered && *count && (scan->is_reverse ? order <= 0 : order >= 0))) {
            return ERR_PROTOCOL;
        }
        first = *count ? first : entry.key;
        *last = entry.key;
    }
    struct span low = scan->is_reverse ? *last : first, high = scan->is_reverse ? first : *last;
    bool is_within = span_compare(low, buf_span(&source->from)) >= 0 &&
                     (!source->to.size || span_compare(high, buf_span(&source->to)) < 0);
    return page.size == 0 && (*count == 0 || is_within) ? 0 : ERR_PROTOCOL;
}

/* An empty page with more to come: the range begins at `resume`. */
static int source_resume(struct source *source, struct span resume)
{
    bool is_reverse = source->scan->is_reverse;
    bool moves = is_reverse ? resume.size && (!source->to.size ||
                                              span_compare(resume, buf_span(&source->to)) < 0)
                            : span_compare(resume, buf_span(&source->from)) > 0;
    if (!moves || resume.size > LIMIT_KEY_BYTES + 1) {
        return ERR_PROTOCOL;
    }
    range_set(is_reverse ? &source->to : &source->from, resume);
    source->is_done = range_is_empty(&source->from, &source->to);
    return 0;
}

/* Like core_take_payload, but drops the values above the scan's limit. The nodes send those below
 * feature level 19. */
static uint8_t *take_entries(const struct core_scan *scan, struct span bytes, struct span *out)
{
    struct core *core = scan->cursor.core;
    if (scan->page_bytes_max == 0 || bytes.size <= scan->page_bytes_max) {
        return core_take_payload(core, bytes, out);
    }
    struct buf kept = { 0 };
    for (struct scan_page_entry entry; scan_page_next(&bytes, &entry);) {
        scan_page_limit_value(&entry, scan->page_bytes_max);
        if (!buf_try_reserve(&kept, core->gate, scan_page_entry_size(&entry))) {
            buf_fini(&kept);
            return NULL;
        }
        scan_page_add(&kept, &entry);
    }
    *out = buf_span(&kept);
    return kept.data;
}

/* NULL: there is no memory. */
static struct page *page_new(const struct core_scan *scan, struct span bytes, size_t count)
{
    struct page *page = MEM_TRY_NEW(scan->cursor.core->gate, struct page);
    uint8_t *memory = page ? take_entries(scan, bytes, &page->rest) : NULL;
    if (!memory) {
        mem_free(page);
        return NULL;
    }
    page->memory = memory;
    page->bytes = page->rest.size;
    page->count = count;
    bool has_entry = scan_page_next(&page->rest, &page->head);
    CHECK(has_entry);
    return page;
}

static void note_counted(struct core_scan *scan, const Cairn__V1__ScanResponse *response)
{
    scan->counted += response->counted;
    if (response->counted_bytes > 0) {
        scan->counted_bytes += response->counted_bytes - 1; /* the field is the sum plus 1 */
    }
}

/* Whether the response fits the request, as far as a query is concerned. */
static bool source_expects(const struct source *source, const Cairn__V1__ScanResponse *response)
{
    struct span resume = span_of(response->resume.data, response->resume.len);
    size_t asked = source_asked_groups(source);
    if (!response->is_unordered) {
        return source->scan->query || (!response->is_queried && response->partials.len == 0);
    }
    return source->is_unordered && resume.size <= LIMIT_KEY_BYTES + 1 &&
           response->groups_done <= asked - (resume.size > 0) &&
           (response->groups_done > 0 || span_compare(resume, buf_span(&source->first_from)) > 0);
}

/* The node has answered an unordered request with a merged page. Returns false if the page is of no
 * use, because it lacks some groups or repeats a part of the first. */
static bool source_turn_ordered(struct source *source)
{
    struct core_scan *scan = source->scan;
    bool is_usable =
        source->first_from.size == 0 && source_asked_groups(source) == source->group_count;
    if (source->first_from.size > 0) {
        sources_deal(scan, source->groups + 1, source->group_count - 1, buf_span(&source->from),
                     buf_span(&source->to));
        source->group_count = 1;
        range_set(&source->from, buf_span(&source->first_from));
        buf_clear(&source->first_from);
    }
    source->is_unordered = false;
    return is_usable;
}

/* After an unordered page. The next request names only about as many groups as a page completes,
 * because the node does some work for each. */
static void source_pass_groups(struct source *source, const Cairn__V1__ScanResponse *response)
{
    size_t done = response->groups_done;
    source->group_count -= done;
    memmove(source->groups, source->groups + done, source->group_count * sizeof *source->groups);
    range_set(&source->first_from, span_of(response->resume.data, response->resume.len));
    source->window = 2 * done + 2;
    source->is_done = source->group_count == 0;
    source->scan->query->partitions_done += done;
}

static void note_queried(struct scan_query *query, const Cairn__V1__ScanResponse *response,
                         size_t count)
{
    query->counts.examined += response->is_queried ? response->examined : count;
    query->counts.sent += count;
    query->possible_fields |= ~response->absent_fields;
    query->index = response->index != 0 ? response->index : query->index;
    if (response->partials.len > 0) {
        buf_append(&query->partials, response->partials.data, response->partials.len);
    }
}

/* Records the part of the range that the source has read so far. A scan that stops early is thus
 * not affected by changes beyond its last page. */
static void note_tentative(const struct source *source, const Cairn__V1__ScanResponse *response,
                           struct span entries, size_t group_count)
{
    struct core_scan *scan = source->scan;
    bool is_partial = !source->is_done && !scan->is_unordered;
    const struct buf *from = is_partial && scan->is_reverse ? &source->to : &scan->from;
    const struct buf *to = is_partial && !scan->is_reverse ? &source->from : &scan->to;
    struct tentative_page page = { .response = response,
                                   .entries = entries,
                                   .group_count = group_count,
                                   .from = buf_span(from),
                                   .to = buf_span(to),
                                   .numbers = &scan->numbers,
                                   .query_number = scan->query_number };
    if (scan->query) {
        page.program = scan->query->program;
        page.packed = scan->query->packed;
    }
    scan->query_number = tentative_note_page(scan->cursor.core, scan->max_staleness_ms, &page);
}

static int source_take_page(struct core *core, struct source *source, const struct frame *frame)
{
    struct arena arena = { .gate = core->gate };
    ProtobufCAllocator allocator = { core->allocator.alloc, core->allocator.free, &arena };
    Cairn__V1__ScanResponse *response =
        message_unpack(&cairn__v1__scan_response__descriptor, &allocator, frame->message);
    size_t count = 0;
    struct span last = { 0 };
    int status = response && source_expects(source, response)
                     ? page_check(source, frame->payload, !response->is_unordered, &count, &last)
                     : ERR_PROTOCOL;
    if (status == 0 && source->is_unordered && !response->is_unordered &&
        !source_turn_ordered(source)) {
        arena_fini(&arena);
        return 0;
    }
    bool has_more = frame->flags & FRAME_MORE;
    size_t group_count = source_asked_groups(source);
    if (status == 0 && response->counted > 0 && !source->scan->shape) {
        status = ERR_PROTOCOL;
    }
    struct page *page = status == 0 && count ? page_new(source->scan, frame->payload, count) : NULL;
    if ((!response && arena.has_refused) || (status == 0 && count && !page) ||
        (status == 0 && response->partials.len > 0 &&
         !buf_try_reserve(&source->scan->query->partials, core->gate, response->partials.len))) {
        status = ERR_NO_MEMORY; /* nothing was taken: the page is asked for again */
    }
    status = status ? status : round_add(source, response);
    if (status == 0) {
        for (size_t i = 0; i < response->n_hints; i++) {
            route_learn(core, response->hints[i]);
        }
        if (response->staleness_ms > source->scan->staleness_ms) {
            source->scan->staleness_ms = response->staleness_ms;
        }
        /* A page that completes a grant names the next one. A step would stay in the subdirectory,
         * of which a folded page has only one key. */
        bool passes_grant = source->scan->must_step && response->resume.len > 0;
        if (response->is_unordered) {
            source_pass_groups(source, response);
        } else if (has_more &&
                   (!count || response->counted > 0 || response->is_queried || passes_grant)) {
            status = source_resume(source, span_of(response->resume.data, response->resume.len));
        } else if (count) {
            source_continue(source, last);
        }
        source->is_done = source->is_done || (!has_more && !response->is_unordered);
    }
    if (status == 0) {
        note_counted(source->scan, response);
    }
    if (status == 0 && (int)source->scan->consistency == CORE_TENTATIVE) {
        note_tentative(source, response, frame->payload, group_count);
    }
    if (status == 0 && source->scan->query) {
        note_queried(source->scan->query, response, count);
    }
    if (status == 0 && page) {
        *(source->current ? &source->next : &source->current) = page;
    } else {
        page_free(page);
    }
    arena_fini(&arena);
    return status;
}

static int source_answered(struct core *core, struct question *question, const struct frame *frame)
{
    struct source *source = container_of(question, struct source, question);
    if (!frame) {
        source_failed(core, source, ERR_CLOSED);
        return 0;
    }
    core->streams_dirty = true;
    if (frame->status == ERR_DENIED && source->scan->has_jumped) {
        /* The jump may have passed the user's last grant in the range. Without jumps, the scan
         * either ends or is denied again. */
        timer_clear(core, &source->timer);
        source->scan->must_step = true;
        source->scan->is_built = false;
        return 0;
    }
    if (frame->status) {
        exchange_error_info(core, NULL, frame);
        if (exchange_is_retryable(frame->status)) {
            source->avoid = frame->status == ERR_NOT_PRIMARY ? source->asked : 0;
            source_failed(core, source, frame->status);
        } else {
            timer_clear(core, &source->timer);
            scan_fail(source->scan, frame->status);
        }
        return 0;
    }
    int status = source_take_page(core, source, frame);
    if (status) {
        return status;
    }
    timer_clear(core, &source->timer);
    if (frame->payload.size > CORE_BULK_BYTES / 2) {
        question->size = QUESTION_BULK; /* the next page may be twice as large */
    }
    if (source->round_state != ROUND_ANSWERED) {
        source->deadline_us = 0;
    }
    uint32_t grown = source->page_entries * 2;
    source->page_entries = grown < LIMIT_SCAN_PAGE_ENTRIES ? grown : LIMIT_SCAN_PAGE_ENTRIES;
    return 0;
}

/* --- Failures */

/* Groups whose primary is elsewhere by now get sources of their own; the first group's node keeps
 * this one. */
static void source_split(struct core *core, struct source *source)
{
    size_t home = scan_home(source->scan, source->groups[0]);
    uint32_t *others = mem_try_alloc(core->gate, source->group_count * sizeof *others);
    if (!others) {
        return; /* asked in the old way, or the next time */
    }
    size_t other_count = 0, kept = 0;
    for (size_t i = 0; i < source->group_count; i++) {
        if (scan_home(source->scan, source->groups[i]) == home) {
            source->groups[kept++] = source->groups[i];
        } else {
            others[other_count++] = source->groups[i];
        }
    }
    source->group_count = kept;
    if (other_count) {
        sources_deal(source->scan, others, other_count, buf_span(&source->from),
                     buf_span(&source->to));
    }
    mem_free(others);
}

static void source_failed(struct core *core, struct source *source, int status)
{
    source->round_state = ROUND_NONE;
    if (core->now_us >= source->deadline_us) {
        bool was_reached = core->was_reached;
        /* never ERR_BUSY: that says that a page is missing */
        scan_fail(source->scan, !was_reached         ? ERR_CONNECT
                                : status == ERR_BUSY ? ERR_TIMEOUT
                                                     : ERR_UNAVAILABLE);
        return;
    }
    core->stats.retries++;
    source_split(core, source);
    source->is_paused = true;
    source->retry_us = core->now_us + 1 +
                       core_backoff(core, source->retries, CORE_RETRY_MIN_US, CORE_RETRY_MAX_US);
    source->retries++;
    timer_set(core, &source->timer,
              source->retry_us < source->deadline_us ? source->retry_us : source->deadline_us);
    route_want_topology(core, NULL);
}

static void source_timer_fired(struct core *core, struct timer *timer)
{
    struct source *source = container_of(timer, struct source, timer);
    core->streams_dirty = true;
    source_note_progress(source);
    if (core->now_us >= source->deadline_us) {
        bool was_asked = source->question.link;
        question_withdraw(&source->question);
        scan_fail(source->scan, !core->was_reached ? ERR_CONNECT
                                : was_asked        ? ERR_TIMEOUT
                                                   : ERR_UNAVAILABLE);
        return;
    }
    source->is_paused = false;
    if (source->question.link && !source_must_leave(core, source)) {
        source_watch(core, source);
    } else if (source->question.link) {
        source->silences += source->silences < SILENCES_MAX;
        route_want_topology(core, NULL); /* others may know new primaries */
        source->avoid = source->question.link->node_id;
        source->round_state = ROUND_NONE;
        question_withdraw(&source->question);
        core->stats.retries++;
    }
}

static void scan_timer_fired(struct core *core, struct timer *timer)
{
    struct core_scan *scan = container_of(timer, struct core_scan, timer);
    scan_fail(scan, core->was_reached ? ERR_UNAVAILABLE : ERR_CONNECT);
}

/* --- Driving */

void stream_topology_came(struct core *core)
{
    core->streams_dirty = true;
    watches_mark_all(core);
}

void stream_refused(struct core *core, int status)
{
    LIST_FOR(at, &core->streams)
    {
        struct core_scan *scan = container_of(at, struct core_scan, cursor.node);
        if (!scan->is_built) {
            timer_clear(core, &scan->timer);
            scan_fail(scan, status);
        }
    }
}

void stream_fail_all(struct core *core, int status)
{
    LIST_FOR(at, &core->streams)
    {
        struct core_scan *scan = container_of(at, struct core_scan, cursor.node);
        timer_clear(core, &scan->timer);
        scan_fail(scan, status);
    }
}

static void source_excuse(struct core *core, struct source *source, uint64_t away_us)
{
    uint64_t timeout_us = source->scan->timeout_us;
    if (source->deadline_us == 0) {
        return;
    }
    uint64_t since_us = source->deadline_us - timeout_us;
    uint64_t later_us = core_excuse(core, since_us, away_us) - since_us;
    source->deadline_us += later_us;
    source->retry_us += later_us;
}

void stream_excuse_all(struct core *core, uint64_t away_us)
{
    LIST_FOR(at, &core->streams)
    {
        struct core_scan *scan = container_of(at, struct core_scan, cursor.node);
        if (scan->timer.slot) { /* it waits for the topology */
            uint64_t since_us = scan->timer.due_us - scan->timeout_us;
            timer_set(core, &scan->timer, core_excuse(core, since_us, away_us) + scan->timeout_us);
        }
        LIST_FOR(each, &scan->sources)
        {
            source_excuse(core, container_of(each, struct source, node), away_us);
        }
    }
}

static void scan_drive(struct core *core, struct core_scan *scan)
{
    if (scan->cursor.status || scan_is_full(scan)) {
        return;
    }
    if (!core->topology) {
        core->topology_wanted = true;
        if (!scan->timer.slot) {
            timer_set(core, &scan->timer, core->now_us + scan->timeout_us);
        }
        return;
    }
    if (!scan->is_built || scan->signature != topology_signature(core->topology)) {
        scan_build(scan);
    }
    if (scan->cursor.status) {
        return;
    }
    if (scan->is_round_open) {
        round_settle(core, scan);
    }
    LIST_FOR(at, &scan->sources)
    { /* sources that failing makes are appended, and asked in the same walk */
        struct source *source = container_of(at, struct source, node);
        if (source_wants_page(source)) {
            source_ask(core, source);
        }
    }
}

/* Whether core_scan_try has something to say. */
static bool scan_is_ready(const struct core_scan *scan)
{
    if (scan->cursor.status || scan_is_full(scan)) {
        return true;
    }
    if (!scan->is_built || scan->is_round_open) {
        return false;
    }
    bool has_any = false, lacks_any = false;
    LIST_FOR(at, &scan->sources)
    {
        const struct source *source = container_of(at, struct source, node);
        bool has_entry = (source->current && !page_is_used_up(source->current)) || source->next;
        has_any = has_any || has_entry;
        lacks_any = lacks_any || (!has_entry && !source->is_done);
    }
    return !lacks_any || (has_any && scan->is_unordered);
}

/* Whether core_scan_try has something to say, or to do. */
static bool scan_has_news(const struct cursor *cursor)
{
    const struct core_scan *scan = container_of(cursor, struct core_scan, cursor);
    return scan_partials_size(scan) > 0 || scan_is_ready(scan);
}

void stream_drive(struct core *core)
{
    if (!core->streams_dirty) {
        return;
    }
    core->streams_dirty = false;
    LIST_FOR(at, &core->streams)
    {
        struct core_scan *scan = container_of(at, struct core_scan, cursor.node);
        scan_drive(core, scan);
        if (cursor_is_due(&scan->cursor)) { /* the next step calls back */
            core->streams_dirty = true;
        }
    }
}

int stream_callbacks(struct core *core)
{
    return cursor_notify_all(&core->streams);
}

static int scan_wake(struct cursor *cursor)
{
    cursor->core->streams_dirty = true;
    return 0;
}

static const struct cursor_kind scan_kind = { .wake = scan_wake, .has_news = scan_has_news };

/* --- The caller's side */

static int scan_set_range(struct core_scan *scan, const struct cairn_scan_options *options)
{
    struct span from = span_of(options->from, options->from_size);
    struct span to = span_of(options->to, options->to_size);
    struct span prefix = span_of(options->prefix, options->prefix_size);
    if (from.size > LIMIT_KEY_BYTES + 1 || to.size > LIMIT_KEY_BYTES + 1 ||
        prefix.size > LIMIT_KEY_BYTES) {
        return ERR_KEY_TOO_LONG;
    }
    range_set(&scan->from, span_compare(from, prefix) > 0 ? from : prefix);
    range_set(&scan->to, to);
    uint8_t room[LIMIT_KEY_BYTES];
    struct buf end = { room, 0, sizeof room }; /* on the stack: it only shrinks */
    buf_append_span(&end, prefix);
    if (range_after_prefix(&end) && (to.size == 0 || span_compare(buf_span(&end), to) < 0)) {
        range_set(&scan->to, buf_span(&end));
    }
    return 0;
}

int core_scan_open(struct core *core, const struct cairn_scan_options *options, uint64_t now_us,
                   struct core_scan **out)
{
    if ((unsigned)options->consistency > CAIRN_SNAPSHOT ||
        (options->max_staleness_ms && options->consistency < CAIRN_STALE) ||
        (options->consistency == CAIRN_SNAPSHOT && !options->snapshot) ||
        (options->from_size && !options->from) || (options->to_size && !options->to) ||
        (options->prefix_size && !options->prefix) ||
        (options->shape && (!options->meta_only || options->keys_only || options->reverse ||
                            !key_shape_is_valid(options->shape)))) {
        return ERR_USAGE;
    }
    struct core_scan *scan = MEM_TRY_NEW(core->gate, struct core_scan);
    bool has_memory = scan && range_reserve(core, &scan->from) && range_reserve(core, &scan->to) &&
                      range_reserve(core, &scan->last_kept);
    int status = has_memory ? scan_set_range(scan, options) : ERR_NO_MEMORY;
    if (status == 0 && !timers_reserve(core, 1)) {
        status = ERR_NO_MEMORY;
    }
    if (status) {
        if (scan) {
            buf_fini(&scan->from);
            buf_fini(&scan->to);
            buf_fini(&scan->last_kept);
        }
        mem_free(scan);
        return status;
    }
    cursor_init(&scan->cursor, core, &scan_kind, now_us);
    scan->is_reverse = options->reverse;
    scan->keys_only = options->keys_only;
    scan->meta_only = options->meta_only;
    scan->consistency = consistency_of_caller(options->consistency, options->snapshot);
    scan->max_staleness_ms =
        options->consistency == CAIRN_SNAPSHOT ? options->snapshot->id : options->max_staleness_ms;
    scan->limit = options->limit;
    scan->sample = options->partitions;
    scan->shape = options->shape;
    scan->shape_from = options->shape_from;
    scan->timeout_us =
        core_timeout_us(options->timeout_ms ? options->timeout_ms : core->timeout_ms);
    scan->page_entries = options->page_entries ? options->page_entries : STREAM_PAGE_ENTRIES_FIRST;
    if (scan->page_entries > LIMIT_SCAN_PAGE_ENTRIES) {
        scan->page_entries = LIMIT_SCAN_PAGE_ENTRIES;
    }
    scan->timer.fire = scan_timer_fired;
    list_init(&scan->sources);
    list_init(&scan->retired);
    list_append(&core->streams, &scan->cursor.node);
    core->streams_dirty = true;
    core->stats.requests++;
    *out = scan;
    return 0;
}

int core_scan_set_query(struct core_scan *scan, struct span packed, enum cairn_query_order order)
{
    CHECK(!scan->query && !scan->is_built && !scan->limit && !scan->keys_only && !scan->meta_only);
    scan->is_unordered = order != CAIRN_IN_ORDER && !scan->is_reverse;
    return scan_query_new(packed, scan->is_unordered && order == CAIRN_GATHERED,
                          scan->cursor.core->gate, &scan->query);
}

void core_scan_only(struct core_scan *scan, bool (*wants)(void *arg, size_t partition), void *arg)
{
    CHECK(!scan->is_built && !scan->query);
    scan->wants = wants;
    scan->wants_arg = arg;
}

void stream_only_numbers(struct core_scan *scan, const struct key_numbers *numbers)
{
    CHECK(!scan->is_built && !scan->shape && !scan->is_folded);
    CHECK(numbers->count > 0 && key_numbers_are_valid(numbers));
    struct buf prefix = { scan->numbers_prefix, 0, sizeof scan->numbers_prefix };
    buf_append_span(&prefix, numbers->prefix);
    scan->numbers = (struct key_numbers){ buf_span(&prefix), numbers->first, numbers->count };
    scan->is_unordered = false; /* a node lists the keys of all its partitions in one pass */
    if (scan->query) {
        scan->query->is_gathering = false;
    }
}

void core_scan_fold(struct core_scan *scan, size_t prefix_size)
{
    CHECK(!scan->is_built && !scan->query && !scan->shape && (scan->keys_only || scan->meta_only));
    scan->is_folded = true;
    scan->fold_from = prefix_size;
}

void core_scan_limit_pages(struct core_scan *scan, uint32_t bytes)
{
    CHECK(!scan->query && (bytes > 0 || scan->page_bytes_max == 0));
    scan->page_bytes_max = bytes;
}

size_t core_scan_held_bytes(const struct core_scan *scan)
{
    size_t bytes = 0;
    LIST_FOR(at, &scan->sources)
    {
        const struct source *source = container_of(at, struct source, node);
        size_t page_bytes = source->current ? source->current->bytes : 0;
        bytes += page_bytes + (source->next      ? source->next->bytes
                               : source->is_done ? 0
                                                 : page_bytes);
    }
    return bytes;
}

struct scan_query *core_scan_query(const struct core_scan *scan)
{
    return scan->query;
}

static void scan_free_retired(struct core_scan *scan)
{
    if (!list_is_empty(&scan->retired) && scan->last.data != scan->last_kept.data) {
        range_set(&scan->last_kept, scan->last);
        scan->last = buf_span(&scan->last_kept);
    }
    struct list *node;
    while ((node = list_take_first(&scan->retired))) {
        page_free(container_of(node, struct page, node));
    }
}

/* Whether the source has an entry; what is used up makes place for the next page. */
static bool source_has_entry(struct core_scan *scan, struct source *source)
{
    if (source->current && page_is_used_up(source->current)) {
        page_retire(scan, source->current);
        source->current = source->next;
        source->next = NULL;
    }
    return source->current;
}

/* Room for the merge of as many sources as there are now. */
static bool merge_reserve(struct core_scan *scan)
{
    struct mem_gate *gate = scan->cursor.core->gate;
    size_t count = scan->source_count + 1;
    if (count <= scan->merge_capacity) {
        return true;
    }
    struct source **merged = mem_try_realloc(gate, scan->merged, count * sizeof *merged);
    scan->merged = merged ? merged : scan->merged;
    void *room = merged ? mem_try_alloc(gate, merge_room(count)) : NULL;
    if (!room) {
        return false;
    }
    mem_free(scan->merge_room);
    scan->merge_room = room;
    scan->merge_capacity = count;
    return true;
}

/* Every source has an entry or has ended. False: there is no memory. */
static bool merge_sources(struct core_scan *scan)
{
    if (!merge_reserve(scan)) {
        return false;
    }
    uint32_t count = 0;
    merge_init(&scan->merge, scan->merge_room, scan->source_count + 1, scan->is_reverse);
    LIST_FOR(at, &scan->sources)
    {
        struct source *source = container_of(at, struct source, node);
        if (source_has_entry(scan, source)) {
            merge_enter(&scan->merge, count, page_key(source->current));
            scan->merged[count++] = source;
        }
    }
    merge_begin(&scan->merge);
    scan->is_merging = true;
    return true;
}

/* Its entry was handed out. */
static void merge_move_on(struct core_scan *scan, struct source *source)
{
    if (source_has_entry(scan, source)) {
        merge_next(&scan->merge, page_key(source->current));
    } else if (source->is_done) {
        merge_end(&scan->merge);
    } else {
        scan->is_merging = false;
    }
}

static void entry_meta(const struct scan_page_entry *from, bool shows_stamp, struct cairn_meta *to)
{
    to->version = from->version;
    to->time_us = hlc_to_us(from->time);
    to->size = from->size;
    if (from->flags & SCAN_PAGE_ATTRIBUTES) {
        to->attributes = attributes_for_caller(&from->attributes, shows_stamp);
        to->id = from->attributes.id;
        to->ctime_us = from->attributes.ctime_us;
        meta_note_name(to);
    }
}

static void entry_for_caller(struct core_scan *scan, const struct scan_page_entry *from,
                             struct cairn_entry *entry)
{
    memset(entry, 0, sizeof *entry);
    entry->key = from->key.data;
    entry->key_size = from->key.size;
    entry_meta(from, scan->cursor.core->shows_stamps, &entry->meta);
    tickets_note_record(scan->cursor.core, from->key, &entry->meta.attributes,
                        (uint8_t)scan->consistency == CORE_PAST ? scan->max_staleness_ms : 0);
    if (from->flags & SCAN_PAGE_VALUE) {
        entry->value = from->value.data;
        entry->value_size = from->value.size;
        entry->meta.size =
            from->attributes.form == FORM_INLINE ? from->size : reference_size(from->value);
    }
}

/* Finds the source whose entry is next. Returns 1, 0 at the end, or an error such as ERR_BUSY. */
static inline int scan_find_source(struct core_scan *scan, struct source **out)
{
    scan_free_retired(scan);
    if (!scan->is_merging && !scan_is_ready(scan)) {
        scan->cursor.core->streams_dirty = true;
        return ERR_BUSY;
    }
    if (scan->is_unordered) {
        LIST_FOR(at, &scan->sources)
        {
            *out = container_of(at, struct source, node);
            if (source_has_entry(scan, *out)) {
                return 1;
            }
        }
        return 0;
    }
    if (!scan->is_merging && !merge_sources(scan)) {
        scan_starve(scan);
        return scan->cursor.status;
    }
    uint32_t first = merge_first(&scan->merge);
    if (first == MERGE_NONE) {
        return 0;
    }
    *out = scan->merged[first];
    return 1;
}

/* The head of the source was taken. */
static inline void scan_move_on(struct core_scan *scan, struct source *source)
{
    scan->last = page_key(source->current);
    scan->has_last = true;
    page_advance(source->current);
    if (scan->is_unordered) {
        source_has_entry(scan, source);
    } else {
        merge_move_on(scan, source);
    }
    scan->wants_page = source_wants_page(source);
    scan->cursor.core->streams_dirty = scan->cursor.core->streams_dirty || scan->wants_page;
}

static int scan_next_for_query(void *arg, struct scan_page_entry *entry)
{
    struct source *source = NULL;
    int status = scan_find_source(arg, &source);
    if (status == 1) {
        *entry = source->current->head;
        source->scan->handed_out++;
        scan_move_on(arg, source);
    }
    return status;
}

static int scan_try_query(struct core_scan *scan, struct cairn_entry *entry)
{
    struct scan_page_entry next;
    int status = scan_query_next(scan->query, scan_next_for_query, scan, &next);
    if (status == SCAN_QUERY_RESTART) {
        while (!list_is_empty(&scan->sources)) {
            source_free(scan, container_of(scan->sources.next, struct source, node));
        }
        scan->is_unordered = scan->is_built = scan->has_last = false;
        scan->cursor.core->streams_dirty = true;
        return ERR_BUSY;
    }
    if (status == SCAN_QUERY_ENTRY) {
        entry_for_caller(scan, &next, entry);
    } else if (status == SCAN_QUERY_GROUP) {
        *entry = (struct cairn_entry){ 0 };
    } else if (status < 0 && status != ERR_BUSY) {
        scan_fail(scan, status);
    } else if (status == 0 && (int)scan->consistency == CORE_TENTATIVE) {
        tentative_note_bound(scan->cursor.core, scan->max_staleness_ms, scan->query_number,
                             query_top_bound(&scan->query->run.top));
    }
    return status > 0 ? 1 : status;
}

static int scan_try_folded(struct core_scan *scan, struct cairn_entry *entry)
{
    struct source *source = NULL;
    int status;
    while ((status = scan_find_source(scan, &source)) == 1) {
        const struct scan_page_entry *head = &source->current->head;
        struct span subdirectory = subdirectory_of(scan, head->key);
        if (subdirectory.size > 0 && scan->has_last && span_has_prefix(scan->last, subdirectory)) {
            scan_move_on(scan, source);
            continue;
        }
        if (subdirectory.size == 0 || (subdirectory.size == head->key.size && !scan->is_reverse)) {
            entry_for_caller(scan, head, entry);
        } else {
            *entry = (struct cairn_entry){ .key = subdirectory.data, .key_size = subdirectory.size };
        }
        scan->handed_out++;
        scan_move_on(scan, source);
        break;
    }
    return status;
}

int core_scan_try(struct core_scan *scan, struct cairn_entry *entry)
{
    struct source *source = NULL;
    if (scan->cursor.status) {
        return scan->cursor.status;
    }
    if (scan_is_full(scan)) {
        return 0;
    }
    if (scan->query) {
        return scan_try_query(scan, entry);
    }
    if (scan->is_folded) {
        return scan_try_folded(scan, entry);
    }
    int status = scan_find_source(scan, &source);
    if (status == 1) {
        entry_for_caller(scan, &source->current->head, entry);
        scan->handed_out++;
        scan_move_on(scan, source);
    }
    return status;
}

void stream_discount_entry(struct core_scan *scan)
{
    CHECK(scan->handed_out > 0);
    scan->handed_out--;
}

bool core_scan_wants_page(const struct core_scan *scan)
{
    return scan->wants_page;
}

struct cursor *core_scan_cursor(struct core_scan *scan)
{
    return &scan->cursor;
}

uint64_t core_scan_staleness_ms(const struct core_scan *scan)
{
    return scan->staleness_ms;
}

uint64_t core_scan_counted(const struct core_scan *scan)
{
    return scan->counted;
}

uint64_t core_scan_counted_bytes(const struct core_scan *scan)
{
    return scan->counted_bytes;
}

uint32_t core_scan_partitions(const struct core_scan *scan, uint32_t *all)
{
    const struct topology *topology = scan->cursor.core->topology;
    uint32_t count = topology ? (uint32_t)topology->partition_count - 1 : 0;
    if (all) {
        *all = count;
    }
    return scan->sample && scan->sample < count ? scan->sample : count;
}

void core_scan_fail_with(struct core_scan *scan, int status, const char *detail)
{
    core_set_error(scan->cursor.core, status, detail);
    cursor_fail(&scan->cursor, status);
}

void core_scan_close(struct core_scan *scan)
{
    while (!list_is_empty(&scan->sources)) {
        source_free(scan, container_of(scan->sources.next, struct source, node));
    }
    scan_free_retired(scan);
    timer_clear(scan->cursor.core, &scan->timer);
    timers_release(scan->cursor.core, 1);
    buf_fini(&scan->from);
    buf_fini(&scan->to);
    buf_fini(&scan->last_kept);
    cursor_fini(&scan->cursor);
    scan_query_free(scan->query);
    mem_free(scan->merged);
    mem_free(scan->merge_room);
    mem_free(scan);
}
