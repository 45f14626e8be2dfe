/* A watch over HTTP or gRPC. rest_watch.c and grpc_watch.c encode its events. See api.h.
 *
 * A watch ends only with an error: the library's watch has failed, the client has disconnected, the
 * node is stopping, or the node is cut off.
 *
 * The client library waits out any outage, because it can try every node. An HTTP or gRPC client
 * talks to only one node. It needs an error, so that it can resume at another one. It gets
 * ERR_UNAVAILABLE after more than 5 seconds without news of the watched keys, plus three ticks.
 * Neither an election nor a slow reader may end a watch.
 *
 * A quiet watch sends heartbeats. They keep proxies from closing it, and their tokens stay young
 * enough to resume from, however many other keys change.
 *
 * The memory of a watch does not depend on the size of the values. All watches divide one budget for
 * the changes that the library buffers. The nodes omit a value that exceeds a watch's part, which
 * then comes from event_values.h. An event's value is encoded in pieces, as the client reads them.
 * Nothing else can be sent in the middle of a value: no heartbeat, and no error. So if the value
 * was evicted there and is gone by now, the response is cut. The client resumes from its last token.
 *
 * Each watch also has a *base* that cannot shrink. A new watch is refused once the bases take a
 * quarter of the node's memory. */
#include "base/check.h"
#include "base/watch_filter.h"
#include "client/watch/client_watch.h"
#include "door/api/api.h"
#include "door/api/event_values.h"
#include "door/door_private.h"
#include "door/node_report.h"
#include "env/memory_fit.h"

enum {
    PIECE_BYTES_MAX = 64 << 10,
    PAGES_BYTES_MIN = 8 << 10, /* a watch's part of the budget */
    PAGES_BYTES_MAX = 1 << 20,
    PIECE_BYTES_MIN = 4 << 10,
    LEFT_PARTS = 32, /* a watch takes at most one of so many parts of what the others leave */
    /* The base, as measured: a connection with the smallest pages and pieces, and for each
     * partition the places in the library and in the node's request. */
    BASE_BYTES = 40 << 10,
    BASE_PARTITION_BYTES = 320,
    FEW_REQUESTS = 16,
    TICK_US = 1000 * 1000,
    HEARTBEAT_TICKS = 15,
    SILENCE_MS = 5000, /* longer than an election, so a failover ends no watch */
    /* A slow reader also causes silence, because the library polls a node again only after that
     * node's last changes were consumed. Once the reader has caught up, every node replies within
     * this many ticks. */
    SILENT_TICKS = 3,
};

static const char outage_text[] =
    "this node has received no updates for some of the watched keys for over 5 seconds, probably "
    "because it cannot reach a majority; resume from the last token, at another node if possible";

struct watching {
    struct api_call *call;
    const struct api_watch_format *format;
    struct api_reader reader;
    struct env_timer timer;
    bool is_ready; /* set at CAIRN_CHANGE_READY; until then, the library's timeout applies */
    bool shows_internal, meta_only;
    unsigned silent_ticks, quiet_ticks;
    size_t base_bytes, pages_bytes; /* its parts of the sums in struct door */
    /* The event in progress. Its change stays valid, because no other is taken meanwhile. */
    struct api_event event;
    struct event_hold hold;
    bool is_shared;    /* its value comes from `hold` */
    bool is_in_value;  /* its head has been written */
    size_t sent_bytes; /* of its value */
    struct buf tail;
};

/* --- Memory */

static size_t clamp(size_t bytes, size_t least, size_t most)
{
    return bytes < least ? least : bytes > most ? most : bytes;
}

/* With users, the last eighth is reserved for those who have few requests in progress. */
static bool has_room_for_watch(const struct exchange *exchange)
{
    const struct door *door = exchange->door;
    uint64_t bytes_max = door->env->memory_bytes / 4;

    if (node_report_has_users(door->config.report) &&
        exchange->principal->in_flight > FEW_REQUESTS) {
        bytes_max -= bytes_max / 8;
    }
    return door->env->memory_bytes == 0 || door->watch_base_bytes < bytes_max;
}

static void count_memory(struct watching *watching, size_t base_bytes, size_t pages_bytes)
{
    struct door *door = watching->call->exchange->door;

    door->watch_base_bytes += base_bytes - watching->base_bytes;
    door->watch_pages_bytes += pages_bytes - watching->pages_bytes;
    watching->base_bytes = base_bytes;
    watching->pages_bytes = pages_bytes;
}

/* Gives the watch its present part of the budget. An equal part would be too much, because a watch
 * whose client does not read keeps the pages that it has got while there were fewer watches. */
static void fit_memory(struct watching *watching)
{
    const struct door *door = watching->call->exchange->door;
    struct cairn_watch *watch = watching->call->cursor.watch;
    size_t budget = memory_fit(door->env, LIMIT_HTTP_EVENT_BYTES);
    size_t taken = door->watch_pages_bytes - watching->pages_bytes;
    size_t bytes = taken < budget ? (budget - taken) / LEFT_PARTS : 0;

    bytes = bytes < budget / door->watch_count ? bytes : budget / door->watch_count;
    /* The initial listing holds pages all the time, so its part only grows. */
    bytes = clamp(bytes, watching->is_ready ? 0 : watching->pages_bytes, PAGES_BYTES_MAX);
    bytes = bytes < PAGES_BYTES_MIN ? PAGES_BYTES_MIN : bytes;
    count_memory(watching, BASE_BYTES + BASE_PARTITION_BYTES * client_watch_partitions(watch),
                 bytes);
    watching->reader.piece_bytes = clamp(bytes / 8, PIECE_BYTES_MIN, PIECE_BYTES_MAX);
    client_watch_limit_pages(watch, bytes);
    client_watch_limit_values(watch, bytes);
}

/* Frees what a watch that waits for changes no longer needs. Any other still has its pages. */
static void refit_memory(struct watching *watching)
{
    struct api_call *call = watching->call;

    if (call->cursor.is_fetching) {
        fit_memory(watching);
    }
    if (call->exchange->built.size == 0) {
        buf_fini(&call->exchange->built);
        call->exchange->built = (struct buf){ 0 };
    }
}

/* --- Events */

static void begin_event(struct watching *watching)
{
    struct api_call *call = watching->call;
    struct api_event *event = &watching->event;

    event->token = cairn_watch_token(call->cursor.watch);
    buf_clear(&watching->tail);
    watching->format->begin_event(call, event, &watching->tail);
    watching->sent_bytes = 0;
    watching->is_in_value = true;
}

static void hold_value(struct watching *watching)
{
    struct api_call *call = watching->call;
    const struct cairn_change *change = &watching->event.change;

    watching->is_shared = true;
    event_hold_take(&watching->hold, call->exchange->door->event_values, call->cairn, change,
                    change->kind == CAIRN_CHANGE_PRESENT ||
                        client_watch_is_at_link(call->cursor.watch));
}

static bool watching_take(struct api_call *call, const union api_item *item)
{
    struct watching *watching = call->state;
    const struct cairn_change *change = &item->change;
    struct api_event *event = &watching->event;
    bool has_value = change->kind != CAIRN_CHANGE_DELETE && change->kind != CAIRN_CHANGE_READY &&
                     !watching->meta_only;

    watching->is_ready |= change->kind == CAIRN_CHANGE_READY;
    if (!watching->shows_internal && watch_hides_key(span_of(change->key, change->key_size))) {
        return true;
    }
    *event = (struct api_event){ .change = *change };
    call->cursor.is_in_item = true;
    if (has_value && change->meta.size > watching->format->value_bytes_max) {
        event->is_value_omitted = true;
    } else if (has_value && (change->value || change->meta.size == 0)) {
        event->value = span_of(change->value ? change->value : "", change->value_size);
        event->is_text = span_is_utf8(event->value);
    } else if (has_value) {
        hold_value(watching);
        return true;
    }
    begin_event(watching);
    return true;
}

static bool watching_continue(struct api_call *call)
{
    struct watching *watching = call->state;
    struct api_event *event = &watching->event;

    if (watching->hold.is_evicted) {
        hold_value(watching);
    }
    if (event_hold_is_waiting(&watching->hold)) {
        return false;
    }
    if (watching->is_shared) {
        event->value = event_hold_peek(&watching->hold, &event->is_text);
        event->is_value_omitted = !event->value.data;
    }
    if (!watching->is_in_value) {
        begin_event(watching);
    } else if (watching->is_shared && event->is_value_omitted) {
        exchange_cut(call->exchange);
        return false;
    }
    /* JSON can take six bytes for one, and base64 needs a multiple of 3. */
    size_t step = watching->reader.piece_bytes / 24 * 3;
    size_t size = clamp(event->value.size - watching->sent_bytes, 0, step);
    if (size > 0) {
        watching->format->add_value(call, event,
                                    span_of(event->value.data + watching->sent_bytes, size));
        watching->sent_bytes += size;
    }
    if (watching->sent_bytes == event->value.size) {
        buf_append_span(&call->exchange->built, buf_span(&watching->tail));
        event_hold_release(&watching->hold);
        watching->is_shared = watching->is_in_value = call->cursor.is_in_item = false;
    }
    return true;
}

static void value_settled(struct env_task *task)
{
    api_cursor_resume(container_of(task, struct watching, hold.settled)->call);
}

/* Sends what was added, unless the client has yet to read the previous piece. */
static void watching_flush(struct api_call *call)
{
    struct watching *watching = call->state;

    if (!call->cursor.is_paused && call->exchange->built.size > 0) {
        call->cursor.is_paused = true;
        watching->quiet_ticks = 0;
        watching->format->send(call);
    }
}

static void watching_end(struct api_call *call, int status)
{
    if (status == ERR_TOO_OLD) {
        api_refuse(call, status,
                   "the nodes no longer have the changes after the token, or the user's grants of "
                   "the watched keys have changed; start again with initial and without a token");
    } else {
        api_fail(call, status);
    }
}

/* --- Time */

static void add_heartbeat(struct watching *watching)
{
    struct api_call *call = watching->call;

    CHECK(!watching->is_in_value);
    if (call->exchange->is_answered) {
        /* While an event waits for its value, the library's position is already past it. */
        watching->format->add_heartbeat(call, call->cursor.is_in_item
                                                  ? client_watch_last_token(call->cursor.watch)
                                                  : cairn_watch_token(call->cursor.watch));
    }
}

static void watching_tick(struct env_timer *timer)
{
    struct watching *watching = container_of(timer, struct watching, timer);
    struct api_call *call = watching->call;
    struct door *door = call->exchange->door;

    env_timer_start(door->env, timer, TICK_US);
    refit_memory(watching);
    if (!watching->is_ready || cairn_watch_silence_ms(call->cursor.watch) <= SILENCE_MS) {
        watching->silent_ticks = 0;
    } else if (call->cursor.is_fetching) {
        watching->silent_ticks++;
    }
    if (watching->is_in_value) {
        return;
    }
    if (door->is_stopping) {
        add_heartbeat(watching);
        api_fail(call, ERR_SHUTDOWN);
    } else if (watching->silent_ticks >= SILENT_TICKS) {
        add_heartbeat(watching);
        api_refuse(call, ERR_UNAVAILABLE, "%s", outage_text);
    } else if (!call->cursor.is_paused && ++watching->quiet_ticks >= HEARTBEAT_TICKS) {
        add_heartbeat(watching);
        watching_flush(call);
    }
}

/* --- Starting and ending */

static void watching_fini(struct api_call *call)
{
    struct watching *watching = call->state;

    env_timer_stop(call->exchange->door->env, &watching->timer);
    event_hold_release(&watching->hold);
    count_memory(watching, 0, 0);
    call->exchange->door->watch_count--;
    buf_fini(&watching->tail);
    mem_free(watching);
}

void api_watch(struct api_call *call, const struct cairn_watch_options *options,
               const struct api_watch_format *format)
{
    if (!has_room_for_watch(call->exchange)) {
        api_refuse(call, ERR_BUSY,
                   "this node serves %zu watches over HTTP and gRPC, and has no memory for more; "
                   "use another node, or give this one more memory",
                   call->exchange->door->watch_count);
        return;
    }
    struct watching *watching = MEM_NEW(struct watching); /* the arena would take 4 KiB */

    *watching = (struct watching){ .call = call,
                                   .format = format,
                                   .reader = { .kind = API_WATCH,
                                               .take = watching_take,
                                               .continue_item = watching_continue,
                                               .end = watching_end,
                                               .flush = watching_flush },
                                   .timer.fire = watching_tick,
                                   .meta_only = options->meta_only,
                                   .hold.settled.run = value_settled };
    watching->shows_internal =
        watch_shows_internal(span_of(options->prefix, options->prefix_size)) ||
        watch_shows_internal(span_of(options->key, options->key_size));
    callers_note_watch(call->exchange);
    call->exchange->door->watch_count++;
    call->state = watching;
    call->on_end = watching_fini;
    env_timer_start(call->exchange->door->env, &watching->timer, TICK_US);
    int status = cairn_watch_open(call->cairn, options, &call->cursor.watch);
    if (status == 0) {
        fit_memory(watching);
    }
    api_cursor_start(call, &watching->reader, status);
}
