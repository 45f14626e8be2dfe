/* Keeps bulk data away from small requests, and measures its progress. For example, a file of 24
 * MiB takes 40 seconds at 5 Mbit/s. A mount with a timeout of 5 seconds still reads it, keeps its
 * locks, and stores small files meanwhile.
 *
 * A handle has up to two connections to a node. The *ordinary link* carries small requests, lease
 * renewals, watches and row locks. Its *bulk link* carries chunks, large values and the large pages
 * of scans. The bulk link is connected on demand, and closed when it has been idle for BULK_IDLE_US.
 * So nothing small waits behind megabytes in a socket, and a program that leaves answers unread
 * stalls only the bulk link, whose loss costs no row locks.
 *
 * A call is large beyond 64 KiB. So is a get for which the mount has announced such a size. Any
 * other large answer counts as arriving slowly after about half a second. A scan starts on the
 * ordinary connection, and changes after a page of more than 32 KiB. If that connection has carried
 * row locks, the scan reads all values over the bulk connection. An idle PostgreSQL backend leaves
 * the pages that were read ahead in its socket, and a node closes a connection that stays full.
 *
 * A node serves a bulk link like any other connection. Its program name ends with "(bulk)", which
 * `cairn clients` shows. It counts toward the user's share, because it takes a file descriptor. At
 * a limit, the node closes a bulk link to admit an ordinary one. The client also does without a
 * bulk link if two attempts to connect it fail while the node answers on the ordinary one.
 *
 * Two cases put bulk data on the ordinary link all the same:
 * - The size of a value is unknown until its answer begins. If a large one arrives slowly, the link
 *   is closed, and its reads are repeated on the bulk link. That is not done to a link that holds
 *   row locks.
 * - The node may admit only one connection, for example at the user's share. The ordinary link then
 *   carries everything for SHARED_US.
 *
 * Progress
 *   A transfer is *slow* if a link has been in the middle of a frame, or has not delivered its
 *   backlog, for CORE_PULSE_US. While its bytes keep moving, they restart the timeouts of the requests
 *   that they belong to or hold up (flight_moved_us). The network then counts as *congested*: all
 *   links probably share its queue, so a late answer says little about a node. A fast network has no
 *   slow transfers, and its timeouts and retries are not affected.
 *
 *   A proxy acknowledges the end of a slow upload long before the node has it. So the network stays
 *   congested until the node sends something on that link, or for DRAIN_US (12 seconds).
 *
 * The backlog comes from the kernel (SIOCOUTQ). During a slow transfer, its requests are not sent
 * to a second node, and a link to any node has four times as long to open or to answer. If an
 * attempt fails after such progress, the next one gets a whole timeout. That happens at most three
 * times, so a request that is always refused still ends. The timeout does run while a proxy's
 * buffer drains, so it must be longer than that takes.
 *
 * The window
 *   Both links pass through the same bottleneck, whose queue holds at most the bytes that are in
 *   flight. So the number of chunks in flight is adjusted until a chunk takes about QUEUE_US.
 *
 * The window starts with two chunks for each value, and grows to six for reading and eight for
 * writing. Below about 30 Mbit/s, one chunk is in flight. A slice never widens the window, because
 * it is quick even on a slow network.
 *
 * Invariants
 *   B1  A bulk link belongs to one ordinary link, has its address, and is in no list of links.
 *   B2  Bytes that the node's kernel merely acknowledges prove progress only if they were part of a
 *       backlog. A stopped node acknowledges pulses too. */
#include "client/transport/bulk.h"

enum {
    SHARED_US = 30 * 1000 * 1000,
    RECENT_US = 5 * 1000 * 1000, /* covers a link's backoff and its next attempt */
    BACKLOG_BYTES = 16 << 10,    /* more than small requests leave unacknowledged */
    CONGESTED_US = 2000 * 1000,  /* after the last progress of a slow transfer */
    DRAIN_US = BULK_PATIENCE_FACTOR * CORE_SILENCE_US,
    QUEUE_US = 500 * 1000,
    WINDOW_FIRST = 2,
    WINDOW_MAX = 8,
    /* An answer is diverted if it has been slow at this many measurements in a row, and this much of
     * it is still missing. One measurement could be a stall of either process. */
    DIVERT_MEASUREMENTS = 2,
    DIVERT_BYTES = 256 << 10,
    AT_REQUEST_ID = 24, /* in a frame's header; see wire/frame.h */
};

/* --- Choosing the link */

struct link *bulk_link(struct core *core, struct link *ordinary)
{
    CHECK(!ordinary->ordinary); /* B1 */
    if (core->now_us < ordinary->shared_until_us ||
        (!ordinary->bulk && !link_add_bulk(core, ordinary))) {
        return ordinary;
    }
    ordinary->bulk->node_id = ordinary->node_id;
    return ordinary->bulk;
}

void bulk_note_failure(struct core *core, struct link *link, bool is_full)
{
    struct link *ordinary = link_ordinary(link);
    /* The node answers, yet two attempts have failed: something limits the connections. */
    bool is_limited = link != ordinary && ordinary->state == LINK_READY && link->refused_us != 0 &&
                      core->now_us - link->refused_us < RECENT_US &&
                      ordinary->received_us > link->refused_us;
    if (is_full || is_limited) {
        ordinary->shared_until_us = core->now_us + SHARED_US;
    }
    if (link == ordinary) {
        return;
    }
    /* The ordinary link finds out whether the node is down, has moved or is in another cluster. */
    link->refused_us = core->now_us;
    if (ordinary->state == LINK_READY) {
        link_ask_pulse(core, ordinary);
    } else {
        link_connect(core, ordinary);
    }
}

static void mark_reads(const struct link *link)
{
    LIST_FOR(at, &link->sent)
    {
        const struct flight *flight = container_of(at, struct flight, node);
        if (flight->question && flight->question->size == QUESTION_MAY_BE_BULK) {
            flight->question->size = QUESTION_BULK;
        }
        for (uint32_t i = 0; i < flight->count; i++) {
            struct operation *operation = flight->operations[i];
            if (operation && (operation->verb == CAIRN_GET || operation->verb == CORE_LOG)) {
                operation->is_bulk = true;
            }
        }
    }
}

bool bulk_divert(struct core *core, struct link *link)
{
    if (link->ordinary || link->progress.slow_count < DIVERT_MEASUREMENTS ||
        link->row_locks_number != 0 || core->now_us < link->shared_until_us ||
        link->in.size < FRAME_HEADER_BYTES) {
        return false;
    }
    struct frame frame;
    size_t need = 0;
    if (frame_parse(buf_span(&link->in), &frame, &need, NULL) != 0 ||
        need - link->in.size < DIVERT_BYTES) {
        return false;
    }
    const struct flight *flight =
        slots_find(&link->flights, get_u64(link->in.data + AT_REQUEST_ID));
    if (!flight || (flight->question && flight->question->size == QUESTION_SMALL)) {
        return false; /* it would be asked on this link again */
    }
    mark_reads(link);
    return true;
}

/* --- Progress */

void core_use_backlog(struct core *core, core_backlog_fn *backlog)
{
    core->bulk.backlog = backlog;
}

static void note_slow(struct core *core, struct link *link)
{
    link->heard_us = link->alive_us = core->now_us;
    core->bulk.moved_us = core->now_us;
    core->bulk.congested_until_us = core->now_us + CONGESTED_US;
}

void bulk_note_received(struct core *core, struct link *link)
{
    struct link_progress *progress = &link->progress;
    link->received_us = core->now_us;
    if (progress->upload == UPLOAD_DRAINING &&
        core->bulk.congested_until_us > core->now_us + CONGESTED_US) {
        core->bulk.congested_until_us = core->now_us + CONGESTED_US;
    }
    progress->upload = UPLOAD_NONE;
    if (link->in.size == 0) {
        progress->run_us = core->now_us;
        progress->slow_count = 0;
    } else if (core->now_us - progress->run_us >= CORE_PULSE_US) {
        progress->read_us = core->now_us;
        note_slow(core, link);
    }
}

static void measure_sending(struct core *core, struct link *link)
{
    struct link_progress *progress = &link->progress;
    if (!core->bulk.backlog || progress->delivered == progress->sent) {
        return;
    }
    /* With TLS the backlog includes the records' overhead, so `delivered` is a lower bound. */
    uint64_t backlog = core->bulk.backlog(core->transport_ctx, link->number);
    uint64_t delivered = progress->sent > backlog ? progress->sent - backlog : 0;
    if (delivered > progress->delivered &&
        (delivered < progress->backlog_end || progress->upload == UPLOAD_SLOW)) { /* B2 */
        LIST_FOR(at, &link->sent)
        {
            struct flight *flight = container_of(at, struct flight, node);
            flight->moved_us = flight->end > progress->delivered ? core->now_us : flight->moved_us;
        }
        note_slow(core, link);
        progress->upload = backlog >= BACKLOG_BYTES ? UPLOAD_SLOW : UPLOAD_DRAINING;
        if (progress->upload == UPLOAD_DRAINING) {
            core->bulk.congested_until_us = core->now_us + DRAIN_US;
        }
    }
    progress->delivered = delivered > progress->delivered ? delivered : progress->delivered;
    progress->backlog_end = backlog >= BACKLOG_BYTES ? progress->sent : 0;
}

void bulk_measure(struct core *core, struct link *link)
{
    struct link_progress *progress = &link->progress;
    bool is_reading = link->in.size > 0 && progress->read_us > progress->measured_us;
    progress->slow_count = is_reading ? progress->slow_count + 1 : 0;
    progress->measured_us = core->now_us;
    measure_sending(core, link);
}

uint64_t flight_moved_us(const struct flight *flight)
{
    uint64_t read_us = flight->link->progress.read_us;
    return read_us > flight->moved_us ? read_us : flight->moved_us;
}

bool bulk_is_congested(const struct core *core)
{
    return core->now_us < core->bulk.congested_until_us;
}

uint64_t core_bulk_idle_us(const struct core *core, uint64_t now_us)
{
    uint64_t moved_us = core->bulk.moved_us;
    return moved_us == 0 ? UINT64_MAX : now_us > moved_us ? now_us - moved_us : 0;
}

void core_note_size(struct core *core, uint64_t id, uint64_t value_size)
{
    struct call *call = slots_find(&core->calls, id);
    if (call && call->count == 1 && value_size > CORE_BULK_BYTES) {
        call->operations[0].is_bulk = true;
    }
}

/* --- The window */

uint32_t bulk_window(const struct core *core)
{
    return core->bulk.window != 0 ? core->bulk.window : WINDOW_FIRST;
}

void bulk_note_answer(struct core *core, const struct flight *flight)
{
    const struct operation *operation = flight->count > 0 ? flight->operations[0] : NULL;
    if (operation ? !operation->is_bulk
                  : !flight->question || flight->question->size != QUESTION_BULK) {
        return;
    }
    core->bulk.moved_us = core->now_us;
    if (!operation || operation->space != CAIRN__V1__SPACE__CHUNKS) {
        return;
    }
    uint64_t took_us = core->now_us - operation->routed_us;
    uint64_t target_us = QUEUE_US + 2 * flight->link->round_trip_us;
    uint64_t window = bulk_window(core);
    if (took_us > target_us && bulk_is_congested(core)) {
        window = window * target_us / took_us;
    } else if (operation->slice_size == 0 &&
               (took_us < target_us / 2 || !bulk_is_congested(core))) {
        window *= 2;
    }
    core->bulk.window = window < 1 ? 1 : window > WINDOW_MAX ? WINDOW_MAX : (uint32_t)window;
}

void bulk_note_idle(struct core *core)
{
    if (core->now_us - core->bulk.moved_us >= BULK_IDLE_US) {
        core->bulk.window = 0; /* the network may have changed */
    }
}
