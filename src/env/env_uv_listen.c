/* Listening sockets: one for each address of a host name, and the limit on accepted connections
 * (invariant I2 of env_uv.c).
 *
 * Connections compete with the node's own files for descriptors. Without a free one the node cannot
 * start a log segment and stops, so one client too many could bring it down. The highest
 * descriptors are therefore reserved for files. The kernel always returns the lowest free
 * descriptor, so a high number shows that nearly all are in use, and no counter is needed.
 *
 * Callers reach env_uv_listen through env_listen (env.h). A connection that gets a reserved
 * descriptor is closed at once and counted in env->refused. Listening fails with ERR_USAGE for a
 * malformed address. It fails with ERR_IO if the name does not resolve or any address cannot be
 * bound, except that addresses which this machine lacks are skipped as long as one works.
 * env_uv_listener_close frees a listener once libuv has closed all its sockets. */
#include "env/env_uv_private.h"

#include <dirent.h>
#include <netinet/in.h>
#include <stdio.h>
#include <sys/resource.h>
#include <uv.h>

#include "base/check.h"
#include "base/mem.h"

enum { ENV_BACKLOG = 1024, RESERVED_SHARE = 8, RESERVED_MAX = 256 };

/* Returns the first descriptor number that connections may not use. An eighth of RLIMIT_NOFILE is
 * reserved, but at most 256. */
static int descriptors_for_conns(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) < 0 || limit.rlim_cur > INT32_MAX) {
        return INT32_MAX;
    }
    rlim_t reserved = limit.rlim_cur / RESERVED_SHARE;
    return (int)(limit.rlim_cur - (reserved < RESERVED_MAX ? reserved : RESERVED_MAX));
}

static void listener_ready(uv_stream_t *stream, int status)
{
    struct env_listener *listener = stream->data;
    struct env_uv *env = listener->env;
    int descriptor;

    if (status < 0) { /* libuv has dropped the connection; the peer sees it closed */
        return;
    }
    struct env_conn *conn = env_uv_conn_new(env);
    if (uv_accept(stream, (uv_stream_t *)&conn->tcp) < 0) {
        env_uv_conn_begin_close(conn, ERR_CLOSED);
        return;
    }
    if (uv_fileno((uv_handle_t *)&conn->tcp, &descriptor) == 0 && descriptor >= env->conn_fd_max) {
        env->refused++;
        env_uv_conn_begin_close(conn, ERR_BUSY);
        return;
    }
    conn->state = CONN_OPEN;
    env_uv_conn_tune(conn, listener->stall_ms);
    listener->on_accept(listener->ctx, conn);
    if (!conn->events) {
        env_uv_conn_begin_close(conn, 0);
    }
}

static void socket_closed(uv_handle_t *handle)
{
    struct env_listener *listener = handle->data;

    if (--listener->count == 0) {
        mem_free(listener);
    }
}

void env_uv_listener_close(struct env_listener *listener)
{
    size_t count = listener->count;

    list_remove(&listener->link);
    if (count == 0) {
        mem_free(listener);
    }
    for (size_t i = 0; i < count; i++) {
        uv_close((uv_handle_t *)&listener->sockets[i], socket_closed);
    }
}

/* Listens on one more address. Returns a libuv status. */
static int listen_at(struct env_listener *listener, struct sockaddr_storage *address)
{
    int size = sizeof *address;
    uv_tcp_t *tcp = &listener->sockets[listener->count];
    int status = uv_tcp_init(&listener->env->loop, tcp);

    CHECK(status == 0); /* creates no socket yet, so it cannot fail */
    tcp->data = listener;
    listener->count++;
    /* uv_tcp_bind sets SO_REUSEADDR. It leaves EADDRINUSE for uv_listen to report. */
    status = uv_tcp_bind(tcp, (struct sockaddr *)address, 0);
    if (!status) {
        status = uv_listen((uv_stream_t *)tcp, ENV_BACKLOG, listener_ready);
    }
    return status ? status : uv_tcp_getsockname(tcp, (struct sockaddr *)address, &size);
}

/* Whether the host could be a name at all, unlike "db 1", "10.0.0.256" or "[::g]". */
static bool is_host_name(const char *host)
{
    static const char allowed[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.";

    return host[strspn(host, allowed)] == '\0' && host[strspn(host, "0123456789.")] != '\0' &&
           host[0] != '.' && !strstr(host, "..");
}

/* Resolves a host name to its addresses, without duplicates. It blocks, which is acceptable because
 * a node starts listening only once, at startup. */
static int resolve(const char *address, struct sockaddr_storage *out, size_t *count,
                   struct err *err)
{
    char host[ENV_HOST_BYTES];
    const char *port;
    struct addrinfo hints = { .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE | AI_NUMERICSERV };
    struct addrinfo *found;
    int status = env_uv_address_cut(address, host, &port, err);

    memset(out, 0, ENV_LISTEN_ADDRESSES * sizeof *out);
    *count = 1;
    if (status || env_uv_address_parse(host, port, out)) {
        return status;
    }
    status = getaddrinfo(host, port, &hints, &found);
    if (status && !is_host_name(host)) {
        return err_set(err, ERR_USAGE, "address %s: the host is neither a name nor an IP address",
                       address);
    }
    if (status) { /* not ERR_USAGE: at boot, the name may resolve a moment later */
        return err_set(err, ERR_IO, "cannot listen on %s: cannot resolve the host name: %s",
                       address, gai_strerror(status));
    }
    *count = 0;
    for (struct addrinfo *at = found; at && *count < ENV_LISTEN_ADDRESSES; at = at->ai_next) {
        size_t i = 0;
        memcpy(&out[*count], at->ai_addr, at->ai_addrlen);
        while (memcmp(&out[i], &out[*count], sizeof *out) != 0) {
            i++; /* stops at the new entry at the latest */
        }
        if (i == *count) {
            ++*count;
        } else {
            memset(&out[*count], 0, sizeof *out);
        }
    }
    freeaddrinfo(found);
    return 0;
}

/* Copies the port, which is at the same offset for IPv4 and IPv6. */
static void set_port(struct sockaddr_storage *address, const struct sockaddr_storage *from)
{
    ((struct sockaddr_in *)address)->sin_port = ((const struct sockaddr_in *)from)->sin_port;
}

/* /etc/hosts lists ::1 even on machines without IPv6, so these errors are tolerated. */
static bool is_family_missing(int status)
{
    return status == UV_EAFNOSUPPORT || status == UV_EADDRNOTAVAIL;
}

static int listen_failed(const char *address, int status, struct err *err)
{
    return err_set(err, ERR_IO, "cannot listen on %s: %s", address,
                   status == UV_EADDRINUSE      ? "the port is in use by another process"
                   : status == UV_EADDRNOTAVAIL ? "no interface of this machine has that address"
                                                : uv_strerror(status));
}

int env_uv_listen(struct env *base, const char *address,
                  void (*on_accept)(void *ctx, struct env_conn *conn), void *ctx,
                  struct env_listener **out, struct err *err)
{
    struct env_uv *env = env_uv_of(base);
    struct sockaddr_storage addresses[ENV_LISTEN_ADDRESSES];
    const struct sockaddr_storage *first = NULL;
    size_t count;
    int status = resolve(address, addresses, &count, err);

    if (status) {
        return status;
    }
    env->conn_fd_max = descriptors_for_conns();
    struct env_listener *listener = MEM_NEW(struct env_listener);
    listener->env = env;
    listener->on_accept = on_accept;
    listener->ctx = ctx;
    listener->stall_ms = ENV_STALL_MS;
    list_append(&env->listeners, &listener->link);
    for (size_t i = 0; i < count; i++) {
        if (first) { /* if port 0 was requested, reuse the port that the first socket got */
            set_port(&addresses[i], first);
        }
        int now = listen_at(listener, &addresses[i]);
        if (now == 0) {
            first = first ? first : &addresses[i];
        } else if (status == 0 || !is_family_missing(now)) {
            status = now;
        }
    }
    if (!first || (status && !is_family_missing(status))) {
        env_uv_listener_close(listener);
        return listen_failed(address, status, err);
    }
    env_uv_address_format(first, listener->address);
    *out = listener;
    return 0;
}

void env_uv_listener_allow_stall(struct env_listener *listener, uint32_t stall_ms)
{
    listener->stall_ms = stall_ms;
}

const char *env_uv_listener_address(struct env_listener *listener)
{
    return listener->address;
}

uint64_t env_uv_refused(struct env *base)
{
    return env_uv_of(base)->refused;
}

void env_uv_descriptors(struct env *base, struct env_descriptors *out)
{
    struct rlimit limit;
    DIR *dir = opendir("/proc/self/fd");

    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) {
        out->max = limit.rlim_cur;
    }
    out->refused = env_uv_of(base)->refused;
    if (dir) {
        for (const struct dirent *entry; (entry = readdir(dir));) {
            out->used += entry->d_name[0] != '.';
        }
        closedir(dir);
        out->used--; /* the descriptor of `dir` */
    }
}
