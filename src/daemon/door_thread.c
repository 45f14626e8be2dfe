/* See door_thread.h. */
#include "daemon/door_thread.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "client/large/whole_values.h"
#include "door/door.h"
#include "door/node_report.h"
#include "env/env_uv.h"
#include "env/memory_fit.h"
#include "wire/tls_env.h"
#include "wire/tls_trust.h"

struct door_thread {
    struct env *env;
    struct tls_env *tls; /* wraps env; NULL for plain HTTP */
    struct logger logger;
    struct door *door;
    struct whole_values_pool whole_values;
    struct node_report *report;
    pthread_t thread;
    enum logger_level new_level; /* set before take_level is posted */
    void (*on_stopped)(void *ctx);
    void *ctx;
};

static void *thread_main(void *arg)
{
    struct door_thread *thread = arg;

    pthread_setname_np(pthread_self(), "cairn-http");
    env_uv_run(thread->env);
    door_close(thread->door);
    return NULL;
}

/* gRPC and /v0 hold a large value whole before the gateway's buffer counts it. */
static void limit_handle(void *ctx, struct cairn *cairn)
{
    struct door_thread *thread = ctx;

    whole_values_limit(cairn, &thread->whole_values);
}

static void door_stopped(void *ctx)
{
    struct door_thread *thread = ctx;

    thread->on_stopped(thread->ctx);
}

static int open_door(struct door_thread *thread, const struct config *config, struct err *err)
{
    thread->env->memory_bytes = config->memory_bytes;
    thread->whole_values.bytes_max = memory_fit(thread->env, LIMIT_HTTP_HELD_BYTES);
    char *endpoint = config_own_endpoint(config);
    struct cairn_tls tls = { config->tls_ca, config->tls_cert, config->tls_key };
    struct tls_paths files = { config->tls_ca, config->tls_cert, config->tls_key,
                               config->advertise ? config->advertise : config->listen };
    int status =
        config->http_tls ? tls_env_new(thread->env, &thread->logger, &files, &thread->tls, err) : 0;
    struct door_config door_config = {
        .loop = thread->env,
        .listen = config->http,
        .names = config->http_names,
        .advertise = config->advertise,
        .endpoints = endpoint,
        .tls = tls.cert ? &tls : NULL,
        .requires_certificate = config->http_tls,
        .accepts_tokens = config->http_tokens,
        .value_bytes = config->value_bytes,
        .report = thread->report,
        .on_handle = limit_handle,
        .on_stopped = door_stopped,
        .ctx = thread,
    };
    CHECK(share_parse(config->shares, &door_config.shares, NULL) == 0); /* see config_check */
    if (!status && thread->tls) {
        tls_env_make_certificate_optional(thread->tls); /* the gateway checks each request */
    }
    if (!status) {
        struct env *env = thread->tls ? tls_env_base(thread->tls) : thread->env;
        status = door_open(env, &thread->logger, &door_config, &thread->door, err);
    }

    mem_free(endpoint);
    return status;
}

static void free_envs(struct door_thread *thread)
{
    if (thread->tls) {
        tls_env_stop(thread->tls);
    }
    env_uv_free(thread->env);
    if (thread->tls) {
        tls_env_free(thread->tls);
    }
}

int door_thread_start(const struct config *config, const struct logger *logger,
                      struct door_thread **out, struct err *err)
{
    struct door_thread *thread = MEM_NEW(struct door_thread);
    int status = env_uv_new(&thread->env, err);

    thread->logger = *logger;
    thread->report = node_report_new();
    if (!status && (status = open_door(thread, config, err))) {
        free_envs(thread);
    }
    if (status) {
        node_report_free(thread->report);
        mem_free(thread);
        return status;
    }
    sigset_t all, old;
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_BLOCK, &all, &old) == 0);
    int error = pthread_create(&thread->thread, NULL, thread_main, thread);
    CHECK(pthread_sigmask(SIG_SETMASK, &old, NULL) == 0);
    CHECK(error == 0);
    *out = thread;
    return 0;
}

static void stop(void *ctx)
{
    struct door_thread *thread = ctx;

    door_stop(thread->door);
}

void door_thread_stop(struct door_thread *thread, void (*on_stopped)(void *ctx), void *ctx)
{
    thread->on_stopped = on_stopped;
    thread->ctx = ctx;
    env_uv_post(thread->env, stop, thread);
}

void door_thread_update(struct door_thread *thread, const struct node_facts *facts)
{
    node_report_update(thread->report, facts);
}

static void take_level(void *ctx)
{
    struct door_thread *thread = ctx;

    thread->logger.level = __atomic_load_n(&thread->new_level, __ATOMIC_RELAXED);
}

void door_thread_set_level(struct door_thread *thread, enum logger_level level)
{
    __atomic_store_n(&thread->new_level, level, __ATOMIC_RELAXED);
    env_uv_post(thread->env, take_level, thread);
}

static void reload_tls(void *ctx)
{
    struct door_thread *thread = ctx;

    if (thread->tls) {
        tls_env_reload(thread->tls);
    }
}

void door_thread_reload_tls(struct door_thread *thread)
{
    env_uv_post(thread->env, reload_tls, thread);
}

struct trust_change {
    struct tls_env *tls;
    struct tls_trust trust;
};

static void take_trust(void *ctx)
{
    struct trust_change *change = ctx;

    tls_env_set_trust(change->tls, &change->trust);
    tls_trust_fini(&change->trust);
    mem_free(change);
}

void door_thread_set_trust(struct door_thread *thread, const struct tls_trust *trust)
{
    if (thread->tls) {
        struct trust_change *change = MEM_NEW(struct trust_change);
        change->tls = thread->tls;
        tls_trust_copy(trust, &change->trust);
        env_uv_post(thread->env, take_trust, change);
    }
}

static void list_clients(void *ctx, gateway_client_visitor visit, void *arg)
{
    const struct door_thread *thread = ctx;

    door_list_clients(thread->door, visit, arg);
}

struct closing {
    struct door *door;
    uint64_t id;
};

static void take_closing(void *ctx)
{
    struct closing *closing = ctx;

    door_close_client(closing->door, closing->id);
    mem_free(closing);
}

static void close_client(void *ctx, uint64_t id)
{
    struct door_thread *thread = ctx;
    struct closing *closing = MEM_NEW(struct closing);

    *closing = (struct closing){ thread->door, id };
    env_uv_post(thread->env, take_closing, closing);
}

struct gateway_clients door_thread_clients(struct door_thread *thread)
{
    return (struct gateway_clients){ list_clients, close_client, thread };
}

static void end_loop(void *ctx)
{
    struct door_thread *thread = ctx;

    env_uv_stop(thread->env);
}

void door_thread_free(struct door_thread *thread)
{
    env_uv_post(thread->env, end_loop, thread);
    CHECK(pthread_join(thread->thread, NULL) == 0);
    free_envs(thread);
    door_free(thread->door);
    node_report_free(thread->report);
    mem_free(thread);
}
