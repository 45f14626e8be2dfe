/* One TCP connection of the HTTP gateway: detects its protocol and enforces its timeouts.
 *
 * An HTTP/2 connection starts with a preface whose first three letters, "PRI", start no HTTP/1
 * request (RFC 9113, 3.4).
 *
 * door.c calls door_conn_accept for each new connection and door_conn_tick once a second. The
 * connection is closed without a response if it times out, the gateway has too many, or memory runs
 * out. door_conn_close only starts the closing. The struct stays valid until the env calls
 * on_close, which frees it and the protocol's state. */
#include "base/check.h"
#include "base/limits.h"
#include "door/door_private.h"
#include "door/node_report.h"

enum {
    S = 1000 * 1000,
    IDLE_US = 300 * S,   /* between requests */
    REQUEST_US = 30 * S, /* for a whole header, or for the next bytes of a body */
    READER_US = DOOR_READER_MS * 1000,
    LINGER_US = 2 * S, /* for the client to close after the last response */
};

static const char http2_first[] = "PRI";

void door_conn_wait(struct door_conn *conn, enum door_wait wait)
{
    conn->wait = wait;
    conn->since_us = conn->door->now_us;
}

void door_conn_close(struct door_conn *conn)
{
    if (!conn->is_closed) {
        conn->is_closed = true;
        env_conn_close(conn->door->env, conn->raw);
    }
}

static void protocol_end(struct door_conn *conn)
{
    const struct door_protocol *protocol = conn->protocol;

    conn->protocol = NULL;
    if (protocol) {
        protocol->on_close(conn);
    }
}

void door_conn_end(struct door_conn *conn)
{
    door_conn_close(conn);
    protocol_end(conn);
}

bool door_wait_is_over(const struct door *door, enum door_wait wait, uint64_t since_us)
{
    static const uint64_t most[] = {
        [DOOR_WAITS_FOR_REQUEST] = IDLE_US,   [DOOR_WAITS_FOR_BYTES] = REQUEST_US,
        [DOOR_WAITS_FOR_ANSWER] = UINT64_MAX, [DOOR_WAITS_FOR_READER] = READER_US,
        [DOOR_WAITS_FOR_END] = LINGER_US,
    };

    return door->now_us - since_us > most[wait];
}

void door_conn_tick(struct door_conn *conn)
{
    if (door_wait_is_over(conn->door, conn->wait, conn->since_us) ||
        (conn->is_refused && list_is_empty(&conn->callers))) {
        door_conn_close(conn);
    } else if (!conn->is_closed && conn->protocol && conn->protocol->on_tick) {
        conn->protocol->on_tick(conn);
    }
}

/* Picks HTTP/1 or HTTP/2 from the first bytes. Returns false if more bytes are needed or memory has
 * run out. */
static bool choose_protocol(struct door_conn *conn, struct span data)
{
    for (size_t i = 0; i < data.size && conn->first_size < sizeof http2_first - 1; i++) {
        conn->first[conn->first_size++] = data.data[i];
    }
    bool may_be_http2 = memcmp(conn->first, http2_first, conn->first_size) == 0;
    if (may_be_http2 && conn->first_size < sizeof http2_first - 1) {
        return false;
    }
    if (!(may_be_http2 ? http2_begin : http1_begin)(conn)) {
        door_conn_close(conn);
    }
    return conn->protocol != NULL;
}

static void on_data(void *ctx, struct env_conn *raw, struct span data)
{
    struct door_conn *conn = ctx;

    if (!conn->protocol) {
        size_t before = conn->first_size;
        if (!choose_protocol(conn, data)) {
            return;
        }
        if (before) { /* replay the bytes of earlier reads */
            conn->protocol->on_data(conn, span_of(conn->first, before));
        }
    }
    if (!conn->is_closed) {
        conn->protocol->on_data(conn, data);
    }
}

static void on_written(void *ctx, struct env_conn *raw)
{
    struct door_conn *conn = ctx;

    conn->protocol->on_written(conn);
}

static void on_close(void *ctx, struct env_conn *raw, int status)
{
    struct door_conn *conn = ctx;
    struct door *door = conn->door;

    conn->is_closed = true;
    protocol_end(conn);
    callers_forget_conn(conn);
    list_remove(&conn->link);
    door->conn_count--;
    mem_free(conn);
    door_consider_end(door);
}

static const struct env_conn_events events = { NULL, on_data, on_written, on_close };

void door_conn_accept(struct door *door, struct env_conn *raw)
{
    uint64_t capacity =
        share_capacity(SHARE_HTTP_CONNECTIONS, node_report_has_users(door->config.report));
    struct door_conn *conn = door->is_stopping || door->conn_count >= capacity
                                 ? NULL
                                 : MEM_TRY_NEW(NULL, struct door_conn);

    if (!conn) {
        door->counters.connections_refused++;
        env_conn_close(door->env, raw);
        return;
    }
    conn->door = door;
    conn->raw = raw;
    door_conn_wait(conn, DOOR_WAITS_FOR_REQUEST);
    list_append(&door->conns, &conn->link);
    door->conn_count++;
    conn->id = ++door->counters.connections;
    conn->opened_us = env_now_us(door->env);
    list_init(&conn->callers);
    env_conn_attach(door->env, raw, &events, conn);
}
