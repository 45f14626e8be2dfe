/* See fake_env.h. Written data is copied only when the write is reported as complete, so a
 * sanitizer detects a buffer that was freed too early. */
#include "fake_env.h"

#include <string.h>

#include "base/check.h"
#include "env/env_uv.h"

enum { PARTS_MAX = 16 };

struct env_conn {
    struct list link;
    struct fake_env *fake;
    const struct env_conn_events *events;
    void *ctx;
    struct env_task written, closed;
    struct span parts[PARTS_MAX];
    size_t part_count;
    struct buf received, kept;
    bool is_deaf, is_writing, is_paused, is_closing, is_closed;
};

static struct fake_env *fake_of(struct env *env)
{
    return container_of(env, struct fake_env, env);
}

static uint64_t now_us(struct env *env)
{
    return fake_of(env)->now_us;
}

static void random_bytes(struct env *env, void *out, size_t size)
{
    memset(out, 7, size);
}

static void defer(struct env *env, struct env_task *task)
{
    if (!list_is_linked(&task->link)) {
        list_append(&fake_of(env)->tasks, &task->link);
    }
}

/* A timer's `impl` field holds its list links. */
static void timer_stop(struct env *env, struct env_timer *timer)
{
    list_remove((struct list *)timer->impl);
}

static void timer_start(struct env *env, struct env_timer *timer, uint64_t delay_us)
{
    timer_stop(env, timer);
    timer->due_us = fake_of(env)->now_us + delay_us;
    list_append(&fake_of(env)->timers, (struct list *)timer->impl);
}

static int listen_on(struct env *env, const char *address,
                     void (*on_accept)(void *ctx, struct env_conn *conn), void *ctx,
                     struct env_listener **out, struct err *err)
{
    fake_of(env)->on_accept = on_accept;
    fake_of(env)->ctx = ctx;
    *out = (struct env_listener *)env; /* never dereferenced */
    return 0;
}

static void listener_close(struct env_listener *listener)
{
}

/* --- Connections */

static void conn_attach(struct env_conn *conn, const struct env_conn_events *events, void *ctx)
{
    conn->events = events;
    conn->ctx = ctx;
}

static void tell_written(struct env_task *task)
{
    struct env_conn *conn = container_of(task, struct env_conn, written);

    for (size_t i = 0; i < conn->part_count; i++) {
        buf_append_span(&conn->received, conn->parts[i]);
    }
    conn->is_writing = false;
    conn->events->on_written(conn->ctx, conn);
}

static int conn_write(struct env_conn *conn, const struct span *parts, size_t count)
{
    if (conn->is_closing) {
        return ERR_CLOSED;
    }
    CHECK(!conn->is_writing && count <= PARTS_MAX);
    conn->is_writing = true;
    memcpy(conn->parts, parts, count * sizeof *parts);
    conn->part_count = count;
    if (!conn->is_deaf) {
        defer(&conn->fake->env, &conn->written);
    }
    return 0;
}

static void give_kept(struct env_conn *conn)
{
    while (conn->kept.size && !conn->is_paused && !conn->is_closing) {
        struct buf bytes = conn->kept;
        conn->kept = (struct buf){ 0 };
        conn->events->on_data(conn->ctx, conn, buf_span(&bytes));
        buf_fini(&bytes);
    }
}

static void conn_pause(struct env_conn *conn, bool paused)
{
    conn->is_paused = paused;
}

static const char *conn_peer(struct env_conn *conn)
{
    return "fake:1";
}

static void tell_closed(struct env_task *task)
{
    struct env_conn *conn = container_of(task, struct env_conn, closed);

    conn->is_closed = true;
    if (conn->events) {
        conn->events->on_close(conn->ctx, conn, 0);
    }
}

static void conn_close(struct env_conn *conn)
{
    if (!conn->is_closing) {
        conn->is_closing = true;
        list_remove(&conn->written.link);
        defer(&conn->fake->env, &conn->closed);
    }
}

struct env_conn *fake_conn_open(struct fake_env *fake)
{
    struct env_conn *conn = MEM_NEW(struct env_conn);

    conn->fake = fake;
    conn->written.run = tell_written;
    conn->closed.run = tell_closed;
    list_append(&fake->conns, &conn->link);
    fake->on_accept(fake->ctx, conn);
    return conn;
}

void fake_conn_send(struct env_conn *conn, struct span bytes)
{
    uint8_t *copy = mem_dup(bytes.data, bytes.size);

    if (!conn->is_closing && bytes.size) {
        if (conn->is_paused || conn->kept.size) {
            buf_append_span(&conn->kept, bytes);
        } else {
            conn->events->on_data(conn->ctx, conn, span_of(copy, bytes.size));
        }
    }
    mem_free(copy);
}

void fake_conn_stop_reading(struct env_conn *conn)
{
    conn->is_deaf = true;
}

struct span fake_conn_received(const struct env_conn *conn)
{
    return buf_span(&conn->received);
}

bool fake_conn_is_closed(const struct env_conn *conn)
{
    return conn->is_closed;
}

void fake_conn_hang_up(struct env_conn *conn)
{
    conn_close(conn);
}

/* --- The loop */

void fake_env_run(struct fake_env *fake)
{
    struct list *link;

    do {
        while ((link = list_take_first(&fake->tasks))) {
            struct env_task *task = container_of(link, struct env_task, link);
            task->run(task);
        }
        LIST_FOR(node, &fake->conns)
        {
            give_kept(container_of(node, struct env_conn, link));
        }
    } while (!list_is_empty(&fake->tasks));
}

void fake_env_pass(struct fake_env *fake, uint64_t us)
{
    fake->now_us += us;
    LIST_FOR_SAFE(link, &fake->timers)
    {
        struct env_timer *timer =
            (struct env_timer *)((char *)link - offsetof(struct env_timer, impl));
        if (timer->due_us <= fake->now_us) {
            list_remove(link);
            timer->fire(timer);
        }
    }
    fake_env_run(fake);
}

void fake_env_init(struct fake_env *fake)
{
    static const struct env_ops ops = {
        .now_us = now_us,
        .wall_us = now_us,
        .random = random_bytes,
        .defer = defer,
        .timer_start = timer_start,
        .timer_stop = timer_stop,
        .listen = listen_on,
        .listener_close = listener_close,
        .conn_attach = conn_attach,
        .conn_write = conn_write,
        .conn_pause = conn_pause,
        .conn_peer = conn_peer,
        .conn_close = conn_close,
    };

    *fake = (struct fake_env){ .env.ops = &ops, .now_us = 1000000 };
    list_init(&fake->tasks);
    list_init(&fake->conns);
    list_init(&fake->timers);
}

void fake_env_fini(struct fake_env *fake)
{
    struct list *link;

    LIST_FOR(node, &fake->conns)
    {
        conn_close(container_of(node, struct env_conn, link));
    }
    fake_env_run(fake);
    while ((link = list_take_first(&fake->conns))) {
        struct env_conn *conn = container_of(link, struct env_conn, link);
        buf_fini(&conn->received);
        buf_fini(&conn->kept);
        mem_free(conn);
    }
}

/* --- Stubs for the functions of env_uv.h that the gateway calls. The fake client library has no
 * descriptor to watch. */

int env_uv_watch(struct env *env, int descriptor, void (*on_readable)(void *ctx), void *ctx,
                 struct err *err)
{
    return 0;
}

void env_uv_unwatch(struct env *env)
{
}

void env_uv_listener_allow_stall(struct env_listener *listener, uint32_t stall_ms)
{
    fake_of((struct env *)listener)->stall_ms = stall_ms;
}

const char *env_uv_listener_address(struct env_listener *listener)
{
    return "fake:0";
}
