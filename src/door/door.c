/* Starts and stops the HTTP gateway (see door.h), and runs its timer and its client library.
 *
 * The client library runs once per iteration of the event loop, after all input has been processed.
 * Requests that arrive together on many connections therefore go to the node in one frame. */
#include "door/door.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/value_limits.h"
#include "door/api/event_values.h"
#include "door/door_private.h"
#include "door/grpc/grpc.h"
#include "door/http/http_text.h"
#include "env/env_uv.h"

enum {
    TICK_US = 1000 * 1000,
    STOP_US = 3 * 1000 * 1000, /* how long door_stop waits for requests in progress */
};

/* --- Running the client library */

void door_wake(struct door *door)
{
    env_defer(door->env, &door->step);
}

static void step(struct env_task *task)
{
    struct door *door = container_of(task, struct door, step);

    cairn_step(door->cairn);
    if (cairn_timeout_ms(door->cairn) == 0) { /* the callbacks submitted more requests */
        door_wake(door);
    }
}

static void library_ready(void *ctx)
{
    door_wake(ctx);
}

/* --- Time */

const char *door_date(struct door *door)
{
    uint64_t now_s = env_wall_us(door->env) / 1000000;

    if (now_s != door->date_s || !door->date[0]) {
        door->date_s = now_s;
        http_text_date(now_s, door->date);
    }
    return door->date;
}

static void tick(struct env_timer *timer)
{
    struct door *door = container_of(timer, struct door, tick);

    door->now_us = env_now_us(door->env);
    LIST_FOR_SAFE(link, &door->conns)
    {
        door_conn_tick(container_of(link, struct door_conn, link));
    }
    grpc_node_tick(door);
    event_values_tick(door->event_values);
    principals_tick(door);
    env_timer_start(door->env, timer, TICK_US);
    door_consider_end(door);
}

/* --- Starting and stopping */

static void on_accept(void *ctx, struct env_conn *raw)
{
    door_conn_accept(ctx, raw);
}

static int open_library(struct door *door, struct err *err)
{
    door->anonymous = principal_new_anonymous(door, err);
    if (!door->anonymous) {
        return err_prefix(err, "http");
    }
    door->cairn = door->anonymous->cairn;
    door->config.tls = NULL;
    int status = env_uv_watch(door->config.loop, cairn_fd(door->cairn), library_ready, door, err);
    if (status) {
        principals_close(door);
    }
    return status;
}

static char *copy(const char *text)
{
    return text ? mem_strdup(text) : NULL;
}

int door_open(struct env *env, struct logger *logger, const struct door_config *config,
              struct door **out, struct err *err)
{
    struct door *door = MEM_NEW(struct door);

    door->env = env;
    door->logger = logger;
    door->config = *config;
    door->config.loop = config->loop ? config->loop : env;
    door->config.listen = copy(config->listen);
    door->config.value_bytes = config->value_bytes ? config->value_bytes : VALUE_LARGEST_BYTES;
    door->config.names = copy(config->names);
    door->config.advertise = copy(config->advertise);
    door->config.endpoints = copy(config->endpoints);
    door->step.run = step;
    door->tick.fire = tick;
    list_init(&door->conns);
    list_init(&door->watchers);
    list_init(&door->principals);
    door->callers = callers_new();
    int status = env_listen(env, config->listen, on_accept, door, &door->listener, err);
    if (status) {
        err_prefix(err, "http");
    } else if ((status = open_library(door, err))) {
        env_listener_close(env, door->listener);
    }
    if (status) {
        door_free(door);
        return status;
    }
    env_uv_listener_allow_stall(door->listener, DOOR_READER_MS);
    door->event_values = event_values_new(door);
    door->now_us = env_now_us(env);
    env_timer_start(env, &door->tick, TICK_US);
    LOG_INFO(logger, "http listen=%s", env_uv_listener_address(door->listener));
    *out = door;
    return 0;
}

void door_list_clients(struct door *door, gateway_client_visitor visit, void *arg)
{
    callers_list(door->callers, visit, arg);
}

void door_close_client(struct door *door, uint64_t id)
{
    LIST_FOR_SAFE(link, &door->conns)
    {
        struct door_conn *conn = container_of(link, struct door_conn, link);
        if (conn->id == id) {
            door_conn_close(conn);
        }
    }
}

void door_consider_end(struct door *door)
{
    bool is_over =
        (!door->in_flight && list_is_empty(&door->conns)) || env_now_us(door->env) >= door->stop_us;

    if (door->is_stopping && !door->is_stopped && is_over) {
        door->is_stopped = true;
        door->config.on_stopped(door->config.ctx);
    }
}

void door_stop(struct door *door)
{
    if (door->is_stopping) {
        return;
    }
    door->is_stopping = true;
    door->stop_us = env_now_us(door->env) + STOP_US;
    env_listener_close(door->env, door->listener);
    door->listener = NULL;
    LIST_FOR_SAFE(link, &door->conns)
    {
        struct door_conn *conn = container_of(link, struct door_conn, link);
        if (conn->protocol) {
            conn->protocol->on_stop(conn);
        } else {
            door_conn_close(conn);
        }
    }
    door_consider_end(door);
}

void door_close(struct door *door)
{
    door->is_stopping = door->is_stopped = true;
    if (door->listener) {
        env_listener_close(door->env, door->listener);
    }
    env_timer_stop(door->env, &door->tick);
    LIST_FOR_SAFE(link, &door->conns)
    {
        door_conn_end(container_of(link, struct door_conn, link));
    }
    event_values_free(door->event_values);
    env_uv_unwatch(door->config.loop);
    principals_close(door); /* completes pending requests; their responses are discarded */
}

void door_free(struct door *door)
{
    CHECK(list_is_empty(&door->conns));
    grpc_reflection_fini(door);
    callers_free(door->callers);
    mem_free((char *)(uintptr_t)door->config.listen);
    mem_free((char *)(uintptr_t)door->config.names);
    mem_free((char *)(uintptr_t)door->config.advertise);
    mem_free((char *)(uintptr_t)door->config.endpoints);
    mem_free(door);
}
