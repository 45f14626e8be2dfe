/* A caller: see caller.h. What sockets.c is in production. */
#include "sim/env/caller.h"

#include <stdio.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/core_private.h"

enum { BROKEN_SOON_US = 100 };

struct caller_link {
    struct list link;
    struct caller *caller;
    uint64_t number;
    struct env_conn *conn;
    struct buf waiting, sending; /* `sending` is the env's until on_written */
    bool is_open, is_sending;
    struct env_timer broken; /* the connection could not even be begun */
};

uint64_t caller_now_us(struct caller *caller)
{
    return env_now_us(&caller->env->env);
}

void caller_wake(struct caller *caller)
{
    env_defer(&caller->env->env, &caller->step);
}

static struct caller_link *find_link(const struct caller *caller, uint64_t number)
{
    LIST_FOR(at, &caller->links)
    {
        struct caller_link *link = container_of(at, struct caller_link, link);
        if (link->number == number) {
            return link;
        }
    }
    return NULL;
}

static void free_link(struct caller_link *link)
{
    list_remove(&link->link);
    env_timer_stop(&link->caller->env->env, &link->broken);
    buf_fini(&link->waiting);
    buf_fini(&link->sending);
    mem_free(link);
}

static void send_waiting(struct caller_link *link)
{
    if (!link->is_open || link->is_sending || link->waiting.size == 0) {
        return;
    }
    struct buf empty = link->sending;
    buf_clear(&empty);
    link->sending = link->waiting;
    link->waiting = empty;
    struct span part = buf_span(&link->sending);
    link->is_sending = env_conn_write(&link->caller->env->env, link->conn, &part, 1) == 0;
}

static void on_open(void *ctx, struct env_conn *conn)
{
    struct caller_link *link = ctx;
    link->is_open = true;
    core_connected(link->caller->core, link->number, caller_now_us(link->caller));
    caller_wake(link->caller);
}

static void on_data(void *ctx, struct env_conn *conn, struct span data)
{
    struct caller_link *link = ctx;
    core_bytes(link->caller->core, link->number, data, caller_now_us(link->caller));
    caller_wake(link->caller);
}

static void on_written(void *ctx, struct env_conn *conn)
{
    struct caller_link *link = ctx;
    link->is_sending = false;
    send_waiting(link);
}

static void on_close(void *ctx, struct env_conn *conn, int status)
{
    struct caller_link *link = ctx;
    struct caller *caller = link->caller;
    if (link->number != 0 && caller->core) {
        core_closed(caller->core, link->number, err_info(status ? status : ERR_CLOSED)->text,
                    caller_now_us(caller));
        caller_wake(caller);
    }
    free_link(link);
}

static const struct env_conn_events link_events = { on_open, on_data, on_written, on_close };

static void on_broken(struct env_timer *timer)
{
    on_close(container_of(timer, struct caller_link, broken), NULL, ERR_CONNECT);
}

static void transport_connect(void *ctx, uint64_t number, const char *address)
{
    struct caller *caller = ctx;
    struct caller_link *link = MEM_NEW(struct caller_link);
    link->caller = caller;
    link->number = number;
    link->broken.fire = on_broken;
    list_append(&caller->links, &link->link);
    struct err err;
    if ((caller->only_address[0] && strcmp(address, caller->only_address) != 0) ||
        env_connect(&caller->env->env, address, &link_events, link, &link->conn, &err) != 0) {
        env_timer_start(&caller->env->env, &link->broken, BROKEN_SOON_US);
    }
}

static void transport_send(void *ctx, uint64_t number, const struct span *parts, size_t count)
{
    struct caller_link *link = find_link(ctx, number);
    if (!link) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        buf_append_span(&link->waiting, parts[i]);
    }
    send_waiting(link);
}

static void transport_close(void *ctx, uint64_t number)
{
    struct caller_link *link = find_link(ctx, number);
    if (!link) {
        return;
    }
    link->number = 0;
    if (link->conn) {
        env_conn_close(&link->caller->env->env, link->conn); /* on_close frees it */
    } else {
        free_link(link);
    }
}

uint64_t caller_backlog(void *ctx, uint64_t number)
{
    const struct caller_link *link = find_link(ctx, number);
    return link && link->conn ? link->waiting.size + network_backlog(link->conn) : 0;
}

const struct core_transport caller_transport = { transport_connect, transport_send,
                                                 transport_close };

static void caller_step(struct env_task *task)
{
    struct caller *caller = container_of(task, struct caller, step);
    uint64_t now = caller_now_us(caller);
    caller->stepped_us = now;
    core_step(caller->core, now);
    uint64_t due = core_due_us(caller->core);
    if (due == UINT64_MAX) {
        env_timer_stop(&caller->env->env, &caller->due);
    } else {
        env_timer_start(&caller->env->env, &caller->due, due > now ? due - now : 0);
    }
}

static void caller_due(struct env_timer *timer)
{
    caller_wake(container_of(timer, struct caller, due));
}

void caller_rouse(struct caller *caller)
{
    env_timer_start(&caller->env->env, &caller->due, 0);
}

/* --- Life */

void caller_init_process(struct caller *caller, const struct caller_config *config)
{
    char host[32];
    snprintf(host, sizeof host, "127.0.1.%u", config->machine);
    *caller = (struct caller){ 0 };
    caller->env =
        env_sim_new(config->schedule, config->network, NULL, config->machine, host, config->seed);
    caller->env->drift_ppm = (int64_t)random_below(config->random, 401) - 200;
    caller->env->grain_us = config->grain_us;
    env_sim_boot(caller->env);
    list_init(&caller->links);
    caller->step.run = caller_step;
    caller->due.fire = caller_due;
}

static void open_core(struct caller *caller, const struct caller_config *config)
{
    struct core_options options = { .endpoints = config->endpoints,
                                    .program = "sim",
                                    .timeout_ms = config->timeout_ms,
                                    .gate = config->gate };
    for (int i = 0; i < 4; i++) {
        options.seed[i] = random_u64(config->random);
    }
    struct err err;
    int status =
        core_open(&options, &caller_transport, caller, caller_now_us(caller), &caller->core, &err);
    CHECK(status == 0);
    core_use_backlog(caller->core, caller_backlog);
    if (config->chunk_bytes > 0) {
        caller->core->chunk_bytes = caller->core->whole_bytes = config->chunk_bytes;
    }
    if ((config->seed + config->machine) % 3 == 0) { /* its transactions go as if they were large */
        caller->core->frame_bytes = 0;
        caller->core->piece_bytes = 200;
    }
}

size_t caller_open_requests(const struct caller *caller)
{
    size_t count = 0;
    LIST_FOR(at, &caller->core->links)
    {
        for (const struct link *link = container_of(at, struct link, node); link; link = link->bulk) {
            const struct caller_link *below = find_link(caller, link->number);
            bool is_alive = below && below->conn && network_is_alive(below->conn);
            count += is_alive ? link->flights.count : 0;
        }
    }
    return count;
}

void caller_tell_open(const struct caller *caller, struct logger *logger)
{
    LIST_FOR(at, &caller->core->links)
    {
        const struct link *link = container_of(at, struct link, node);
        LIST_FOR(sent, &link->sent)
        {
            const struct flight *flight = container_of(sent, struct flight, node);
            LOG_INFO(logger, "caller=%s asked %s and waits: request=%lu verb=%u operations=%u",
                     caller->env->host, link->address, flight->id, flight->verb, flight->count);
        }
    }
}

size_t caller_swap_frame_bytes(struct caller *caller, size_t bytes)
{
    size_t before = caller->core->frame_bytes;
    caller->core->frame_bytes = bytes;
    return before;
}

void caller_set_log_page(struct caller *caller, uint32_t bytes)
{
    caller->core->log_page_bytes = bytes;
}

bool caller_is_connected(const struct caller *caller)
{
    bool is_connected = false;
    LIST_FOR(at, &caller->core->links)
    {
        is_connected |= container_of(at, struct link, node)->state == LINK_READY;
    }
    return is_connected;
}

void caller_break_links(struct caller *caller)
{
    LIST_FOR_SAFE(at, &caller->links)
    {
        struct caller_link *link = container_of(at, struct caller_link, link);
        if (link->is_open && link->number != 0) {
            core_closed(caller->core, link->number, "broken on purpose", caller_now_us(caller));
            link->number = 0;
            env_conn_close(&caller->env->env, link->conn); /* on_close frees it */
        }
    }
    caller_wake(caller);
}

void caller_init(struct caller *caller, const struct caller_config *config)
{
    caller_init_process(caller, config);
    open_core(caller, config);
}

void caller_init_beside(struct caller *caller, const struct caller *first,
                        const struct caller_config *config)
{
    *caller = (struct caller){ .env = first->env, .step.run = caller_step, .due.fire = caller_due };
    list_init(&caller->links);
    open_core(caller, config);
}

void caller_close(struct caller *caller)
{
    struct core *core = caller->core;
    caller->core = NULL;
    core_close(core);
    env_timer_stop(&caller->env->env, &caller->due);
}

void caller_kill(struct caller *caller)
{
    struct core *core = caller->core;
    caller->core = NULL; /* callbacks see that it ends */
    core_close(core);
    caller_end_process(caller, ENV_SIM_CRASH);
}

void caller_end_process(struct caller *caller, enum env_sim_end end)
{
    caller->core = NULL;
    env_sim_kill(caller->env, end);
    while (!list_is_empty(&caller->links)) {
        free_link(container_of(caller->links.next, struct caller_link, link));
    }
    env_sim_reap(caller->env);
}

void caller_fini(struct caller *caller)
{
    env_sim_free(caller->env);
}

void caller_believe_primary(struct caller *caller, uint32_t group, uint64_t node_id)
{
    route_learn_primary(caller->core, group, node_id);
}
