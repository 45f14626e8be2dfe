/* The public face: cairn.h over the heart (core.h) and the sockets. The blocking calls are the
 * event-driven ones and a loop: step, done?, wait. Callbacks of other requests on the same handle
 * may come meanwhile. This file opens handles and makes calls; the other client_*.c have a part of
 * cairn.h each. */
#include "client/cairn.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/author.h"
#include "base/check.h"
#include "base/mem.h"
#include "client/client_private.h"
#include "client/core.h"
#include "client/transport/sockets.h"
#include "client/transport/empty_credential.h"
#include "client/transport/token_file.h"
#include "client/trouble.h"

enum { TIMEOUT_DEFAULT_MS = 5000 };

_Static_assert((int)CAIRN_KEY_BYTES_MAX == (int)LIMIT_KEY_BYTES &&
                   (int)CAIRN_VALUE_BYTES_MAX == (int)LIMIT_VALUE_BYTES,
               "the header tells the limits");
_Static_assert((int)CAIRN_NOT_FOUND == (int)ERR_NOT_FOUND &&
                   (int)CAIRN_UNKNOWN_OUTCOME == (int)ERR_UNKNOWN_OUTCOME &&
                   (int)CAIRN_CONNECT == (int)ERR_CONNECT && (int)CAIRN_SHARE == (int)ERR_SHARE &&
                   (int)CAIRN_STORE_FULL == (int)ERR_STORE_FULL &&
                   (int)CAIRN_QUOTA == (int)ERR_QUOTA && (int)CAIRN_LIMIT == (int)ERR_LIMIT &&
                   (int)CAIRN_ABORTED == (int)ERR_ABORTED &&
                   (int)CAIRN_SNAPSHOT_LOST == (int)ERR_SNAPSHOT_LOST &&
                   (int)CAIRN_FENCED == (int)ERR_FENCED && (int)CAIRN_MOVED == (int)ERR_MOVED &&
                   (int)CAIRN_LOCK_LOST == (int)ERR_LOCK_LOST &&
                   (int)CAIRN_LINKED == (int)ERR_LINKED && (int)CAIRN_TOO_OLD == (int)ERR_TOO_OLD &&
                   (int)CAIRN_UNAUTHENTICATED == (int)ERR_UNAUTHENTICATED &&
                   (int)CAIRN_DENIED == (int)ERR_DENIED &&
                   (int)CAIRN_READ_ONLY == (int)ERR_READ_ONLY &&
                   (int)CAIRN_CANCELLED == (int)ERR_CANCELLED,
               "the header's codes are the table's");

const struct cairn_error_info *cairn_error(int code)
{
#define ERROR(name, number, retry, http, errno_, sqlstate, exit, text)                             \
    static const struct cairn_error_info info_##name = {                                           \
        #name, text, sqlstate, errno_, exit, ERR_RETRY_##retry == ERR_RETRY_SAFE                   \
    };
#include "tbl/errors.def"
#undef ERROR
    static const struct cairn_error_info info_none = { "OK", "done", "00000", 0, 0, false };
    switch (code) {
    case 0:
        return &info_none;
#define ERROR(name, number, retry, http, errno_, sqlstate, exit, text)                             \
    case name:                                                                                     \
        return &info_##name;
#include "tbl/errors.def"
#undef ERROR
    default:
        return &info_ERR_INTERNAL;
    }
}

/* --- Handles */

static int open_parts(struct cairn *cairn, const struct cairn_options *options, struct err *err)
{
    struct core_options core_options = {
        .endpoints = options && options->endpoints && options->endpoints[0] ? options->endpoints
                                                                            : "127.0.0.1:7400",
        .program = options && options->program ? options->program : "client",
        .timeout_ms = cairn->timeout_ms,
        .beside = options && options->beside ? options->beside->core : NULL,
    };
    const char *label = sockets_default_label();
    if (label && label[0] && !author_label_is_valid(span_of_string(label))) {
        return err_set(err, ERR_USAGE, "CAIRN_LABEL: %s", AUTHOR_LABEL_TEXT);
    }
    int status = sockets_random(core_options.seed, sizeof core_options.seed, err);
    if (status == 0) {
        struct cairn *beside = options ? options->beside : NULL;
        status = sockets_open(beside ? beside->sockets : NULL, &cairn->sockets, err);
    }
    if (status == 0) {
        status = core_open(&core_options, &sockets_transport, cairn->sockets, sockets_now_us(),
                           &cairn->core, err);
    }
    if (status == 0) {
        sockets_attach(cairn->sockets, cairn->core);
        status = cairn_label(cairn, label);
        CHECK(status == 0);
    }
    return status;
}

int cairn_open(const struct cairn_options *options, struct cairn **out, char *error_text)
{
    struct err err = { 0 };
    struct cairn *cairn = MEM_TRY_NEW(NULL, struct cairn);
    if (!cairn) {
        if (error_text) {
            snprintf(error_text, sizeof err.text, "out of memory");
        }
        return ERR_NO_MEMORY;
    }
    cairn->timeout_ms = options && options->timeout_ms ? options->timeout_ms : TIMEOUT_DEFAULT_MS;
    cairn->zone = cairn_local_zone;
    cairn->wait = options ? options->wait : NULL;
    cairn->wait_ctx = options ? options->wait_ctx : NULL;
    int status = open_parts(cairn, options, &err);
    if (status) {
        if (error_text) {
            snprintf(error_text, sizeof err.text, "%s", err.text);
        }
        if (cairn->sockets) {
            sockets_close(cairn->sockets);
        }
        mem_free(cairn);
        return status;
    }
    *out = cairn;
    return 0;
}

void cairn_delay_hook(struct cairn *cairn, uint32_t delay_ms)
{
    cairn->hook_delay_ms = delay_ms;
}

int cairn_use_tls(struct cairn *cairn, const struct cairn_tls *tls, char *error_text)
{
    struct err err = { 0 };
    int status = sockets_use_tls(cairn->sockets, tls, &err);
    if (status && error_text) {
        snprintf(error_text, sizeof err.text, "%s", err.text);
    }
    return status;
}

int cairn_identify(struct cairn *cairn, const struct cairn_identity *identity, char *error_text)
{
    struct err err = { 0 };
    struct buf file = { 0 };
    const char *token = identity->token;
    int status = 0;
    if (empty_credential_refuse("token", token, &err) ||
        empty_credential_refuse("token-file", identity->token_file, &err) ||
        empty_credential_refuse("user", identity->user, &err)) {
        status = err.code;
    } else if (identity->token_file) {
        status = token_file_read(identity->token_file, &file, &err);
        token = (const char *)file.data;
    } else if (token) {
        status = token_judge(token, &err);
    }
    if (!status) {
        status = core_identify(cairn->core, token, identity->user);
    }
    if (!status && token) {
        sockets_keep_secret(cairn->sockets);
    }
    buf_fini(&file);
    if (status && error_text) {
        snprintf(error_text, sizeof err.text, "%s", err.code ? err.text : err_info(status)->text);
    }
    return status;
}

static int open_cluster(const struct cairn_cluster *cluster, struct cairn_options options,
                        struct cairn **out, char *error_text)
{
    options.endpoints = cluster->endpoints;
    int status = cairn_open(&options, out, error_text);
    if (status) {
        return status;
    }
    if (cluster->tls.ca && !options.beside) {
        status = cairn_use_tls(*out, &cluster->tls, error_text);
    }
    status = status ? status : cairn_identify(*out, &cluster->identity, error_text);
    if (status) {
        cairn_close(*out);
        *out = NULL;
    }
    return status;
}

int cairn_open_cluster(const struct cairn_cluster *cluster, const struct cairn_options *options,
                       struct cairn **out, char *error_text)
{
    struct cairn_options own = options ? *options : (struct cairn_options){ 0 };
    if (cluster) {
        return open_cluster(cluster, own, out, error_text);
    }
    struct cairn_cluster given = { .endpoints = own.endpoints }, found;
    int status = cairn_cluster_find(&given, &found, error_text);
    status = status ? status : open_cluster(&found, own, out, error_text);
    cairn_cluster_free(&found);
    return status;
}

void cairn_close(struct cairn *cairn)
{
    core_close(cairn->core);
    sockets_close(cairn->sockets);
    mem_free(cairn);
}

const char *cairn_last_error(const struct cairn *cairn)
{
    return core_last_error(cairn->core);
}

void client_read_stale(struct cairn *cairn, bool is_on)
{
    core_read_stale(cairn->core, is_on);
}

size_t client_partition_count(struct cairn *cairn)
{
    const struct topology *topology = core_topology(cairn->core);
    return topology ? topology->partition_count - 1 : 0;
}

size_t client_partition_of(struct cairn *cairn, const void *key, size_t key_size)
{
    return topology_locate(core_topology(cairn->core), span_of(key, key_size)) - 1;
}

const char *client_trouble(struct cairn *cairn)
{
    return core_trouble(cairn->core);
}

void cairn_stats(const struct cairn *cairn, struct cairn_stats *out)
{
    core_stats(cairn->core, out);
}

/* --- Event-driven */

static int guard_submitted(struct cairn *cairn, int status, uint64_t call, uint64_t *id)
{
    if (status == 0 && cairn->guard) {
        core_guard(cairn->core, call, cairn->guard);
    }
    if (status == 0 && id) {
        *id = call;
    }
    return status;
}

int cairn_submit(struct cairn *cairn, const struct cairn_request *request, cairn_done done,
                 void *arg, uint64_t *id)
{
    sockets_touch(cairn->sockets);
    uint64_t call = 0;
    int status = core_submit(cairn->core, request, done, arg, sockets_now_us(), &call);
    return guard_submitted(cairn, status, call, id);
}

int cairn_submit_many(struct cairn *cairn, const struct cairn_request *requests, size_t count,
                      cairn_done_many done, void *arg, uint64_t *id)
{
    sockets_touch(cairn->sockets);
    uint64_t call = 0;
    int status = core_submit_many(cairn->core, requests, count, done, arg, sockets_now_us(), &call);
    return guard_submitted(cairn, status, call, id);
}

int cairn_submit_link(struct cairn *cairn, const struct cairn_linking *linking, cairn_done done,
                      void *arg)
{
    sockets_touch(cairn->sockets);
    return core_link(cairn->core, linking, cairn->guard, done, arg, sockets_now_us());
}

void cairn_cancel(struct cairn *cairn, uint64_t id)
{
    sockets_touch(cairn->sockets);
    core_cancel(cairn->core, id);
}

int cairn_fd(const struct cairn *cairn)
{
    return sockets_fd(cairn->sockets);
}

/* How long may be waited at most; -1: no limit. */
static int64_t timeout_us(struct cairn *cairn)
{
    uint64_t due = sockets_due_us(cairn->sockets);
    if (due == UINT64_MAX) {
        return -1;
    }
    uint64_t now = due ? sockets_now_us() : 0;
    return due > now ? (int64_t)(due - now) : 0;
}

int cairn_timeout_ms(struct cairn *cairn)
{
    int64_t us = timeout_us(cairn);
    int64_t ms = us < 0 ? -1 : (us + 999) / 1000;
    return ms < INT32_MAX ? (int)ms : INT32_MAX;
}

int cairn_step(struct cairn *cairn)
{
    sockets_poll(cairn->sockets, 0);
    sockets_touch(cairn->sockets);
    return sockets_step(cairn->sockets);
}

/* What was submitted goes out before the wait. */
int cairn_run(struct cairn *cairn, uint64_t wait_us)
{
    int calls = timeout_us(cairn) == 0 ? sockets_step(cairn->sockets) : 0;
    int64_t most = timeout_us(cairn);
    int64_t wait = calls ? 0 : most < 0 || wait_us < (uint64_t)most ? (int64_t)wait_us : most;
    sockets_poll(cairn->sockets, wait);
    return calls + sockets_step(cairn->sockets);
}

/* --- Blocking */

int client_turn_for(struct cairn *cairn, const bool *is_done, int most_ms)
{
    sockets_touch(cairn->sockets);
    sockets_step(cairn->sockets);
    if (*is_done) {
        return 0;
    }
    int timeout_ms = cairn_timeout_ms(cairn);
    if (most_ms >= 0 && (timeout_ms < 0 || most_ms < timeout_ms)) {
        timeout_ms = most_ms;
    }
    if (!cairn->wait) {
        sockets_poll(cairn->sockets, timeout_ms < 0 ? -1 : (int64_t)timeout_ms * 1000);
        return 0;
    }
    int status =
        timeout_ms == 0 ? 0 : cairn->wait(cairn->wait_ctx, sockets_fd(cairn->sockets), timeout_ms);
    if (status == 0) {
        sockets_poll(cairn->sockets, 0);
    }
    return status < 0 ? status : 0;
}

int client_turn(struct cairn *cairn, const bool *is_done)
{
    return client_turn_for(cairn, is_done, -1);
}

int client_wait_for(struct cairn *cairn, const bool *is_done, uint64_t id)
{
    while (!*is_done) {
        int status = client_turn(cairn, is_done);
        if (status) {
            core_abandon(cairn->core, id);
            return status;
        }
    }
    return 0;
}

void client_done(void *arg, struct cairn_result *results, size_t count)
{
    struct client_waiting *waiting = arg;
    waiting->is_done = true;
    memcpy(waiting->results, results, count * sizeof *results);
    memset(results, 0, count * sizeof *results); /* the values are ours now */
}

void client_done_one(void *arg, struct cairn_result *result)
{
    client_done(arg, result, 1);
}

int cairn_call(struct cairn *cairn, const struct cairn_request *request,
               struct cairn_result *result)
{
    struct client_waiting waiting = { .results = result };
    uint64_t id;
    memset(result, 0, sizeof *result);
    int status = cairn_submit(cairn, request, client_done_one, &waiting, &id);
    if (status == 0 && cairn->hook_delay_ms > 0) {
        cairn_run(cairn, cairn->hook_delay_ms * 1000ull);
    }
    if (status == 0) {
        status = client_wait_for(cairn, &waiting.is_done, id);
    }
    if (status) {
        result->status = status;
    }
    return result->status;
}

int cairn_call_many(struct cairn *cairn, const struct cairn_request *requests, size_t count,
                    struct cairn_result *results)
{
    struct client_waiting waiting = { .results = results };
    uint64_t id;
    memset(results, 0, count * sizeof *results);
    int status = cairn_submit_many(cairn, requests, count, client_done, &waiting, &id);
    if (status == 0) {
        status = client_wait_for(cairn, &waiting.is_done, id);
    }
    for (size_t i = 0; i < count; i++) {
        if (status && !waiting.is_done) {
            results[i].status = status;
        } else if (status == 0 && !err_is_answer(results[i].status)) {
            status = results[i].status;
        }
    }
    return status;
}

void cairn_result_free(struct cairn_result *result)
{
    free((void *)(uintptr_t)result->value);
    memset(result, 0, sizeof *result);
}

void *cairn_result_take_value(struct cairn_result *result)
{
    void *value = (void *)(uintptr_t)result->value;
    result->value = NULL;
    result->value_size = 0;
    return value;
}
