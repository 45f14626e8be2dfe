/* The framed protocol's door: listens, greets clients, passes their requests to the node and the
 * node's answers back; hands connections of other nodes over to the node.
 *
 * A client's connection: CONNECTED → (HELLO) → GREETED → requests. Reading pauses while too many
 * requests, or too many of their bytes, are unanswered, or too many bytes wait to be sent; and
 * large answers to earlier requests wait until the client reads (request/share/outflow.h). So a
 * client that only asks costs bounded memory.
 *
 * A client may open a second connection for bulk data (wire/bulk_mark.h), and can do without it. So
 * at a limit on connections, such a one is closed to admit another client. */
#include <stdio.h>

#include "base/check.h"
#include "base/level.h"
#include "base/limits.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/version.h"
#include "env/memory_fit.h"
#include "node/membership/trust.h"
#include "request/lock/row_locks.h"
#include "request/request.h"
#include "proto/client.pb-c.h"
#include "server/server.h"
#include "wire/bulk_mark.h"
#include "wire/conn.h"
#include "wire/message.h"
#include "wire/secret.h"
#include "wire/tls_trust.h"

enum { PAUSED_OUT_BYTES = LIMIT_CONN_OUT_BYTES / 4 };
enum { REFUSAL_LOG_US = 10 * 1000 * 1000 };

#define VERSION_CHARACTERS "0123456789.-+abcdefghijklmnopqrstuvwxyz"

struct server {
    struct env *env;
    struct logger *logger;
    struct node *node;
    struct env_listener *listener;
    struct list clients;
    struct list bulk_clients; /* those that are for bulk data, oldest first */
    size_t client_count;
    /* Until then, clients that are refused for each of these reasons are not logged. */
    uint64_t next_revoked_log_us, next_share_log_us, next_hello_log_us;
};

struct client {
    struct list link, bulk_link;
    struct server *server;
    struct conn *conn;
    struct request_origin origin;
    struct principal principal;
    struct request_client listed;
    bool is_greeted, is_paused, is_probed;
    bool may_become_node; /* its certificate is for a host at which no member is known yet */
};

/* One request never fills a connection, because it may be waiting for the next one. */
static bool has_too_many_bytes(const struct client *client)
{
    return client->origin.bytes > LIMIT_CONN_REQUEST_BYTES / 4 &&
           client->origin.bytes > memory_fit(client->server->env, LIMIT_CONN_REQUEST_BYTES);
}

static void consider_pause(struct client *client)
{
    bool is_full = client->origin.count - client->origin.waiting >= LIMIT_CONN_REQUESTS ||
                   has_too_many_bytes(client) || conn_out_bytes(client->conn) > PAUSED_OUT_BYTES;
    if (is_full != client->is_paused) {
        client->is_paused = is_full;
        conn_pause(client->conn, is_full);
    }
}

static void client_respond(struct request_origin *origin, const struct frame *frame,
                           const struct conn_piece *pieces, size_t count)
{
    struct client *client = container_of(origin, struct client, origin);
    conn_send_pieces(client->conn, frame, pieces, count);
    if (client->is_paused) {
        consider_pause(client);
    }
}

static uint8_t *client_extend(struct request_origin *origin, const struct frame *head, size_t size)
{
    struct client *client = container_of(origin, struct client, origin);
    uint8_t *room = conn_extend(client->conn, head, size);
    if (client->is_paused) {
        consider_pause(client);
    }
    return room;
}

static size_t client_room(struct request_origin *origin)
{
    return conn_room(container_of(origin, struct client, origin)->conn);
}

static void client_abandon(struct request_origin *origin)
{
    conn_close(container_of(origin, struct client, origin)->conn);
}

static void client_free(struct client *client)
{
    row_locks_disconnect(node_requests(client->server->node)->row_locks, &client->origin);
    request_origin_gone(&client->origin);
    requests_remove_client(node_requests(client->server->node), &client->origin);
    list_remove(&client->link);
    list_remove(&client->bulk_link);
    client->server->client_count--;
    mem_free(client);
}

static void send_error(struct client *client, const struct frame *asked, uint8_t type, int status,
                       const char *text)
{
    Cairn__V1__ErrorInfo info = CAIRN__V1__ERROR_INFO__INIT;
    info.text = (char *)text;
    uint8_t packed[512];
    CHECK(cairn__v1__error_info__get_packed_size(&info) <= sizeof packed);
    struct frame frame = {
        .type = type,
        .verb = asked->verb,
        .status = status,
        .request_id = asked->request_id,
        .message = span_of(packed, cairn__v1__error_info__pack(&info, packed)),
    };
    conn_send(client->conn, &frame, NULL);
}

static void refuse(struct client *client, const struct frame *frame, int status, const char *text)
{
    LOG_WARN(client->server->logger, "client=%s refused: %s (%s)", conn_peer(client->conn), text,
             err_info(status)->name);
    node_count_refused(client->server->node);
    send_error(client, frame, FRAME_RESPONSE, status, text);
}

/* `revoked` has the fingerprints of the certificate that the client has asked about, if that is
 * revoked. */
static void answer_hello(struct client *client, const struct frame *frame, struct span revoked)
{
    struct node *node = client->server->node;
    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    hello.protocol_min = PROTOCOL_MIN;
    hello.protocol_max = PROTOCOL_MAX;
    hello.node_id = node_id(node);
    hello.boot_id = node_boot_id(node);
    hello.name = (char *)node_name(node);
    hello.epoch = node_epoch(node);
    hello.time = node_time(node);
    hello.value_bytes = node_value_bytes(node);
    hello.whole_bytes = node_whole_bytes(node);
    hello.certificate = (ProtobufCBinaryData){ revoked.size, (uint8_t *)revoked.data };
    if (node_cluster_id(node)) {
        hello.cluster_id = (ProtobufCBinaryData){ 16, (uint8_t *)node_cluster_id(node) };
    }
    struct buf packed = { 0 };
    size_t size = cairn__v1__hello__get_packed_size(&hello);
    if (!buf_try_reserve(&packed, env_gate(client->server->env, MEM_CONN), size)) {
        conn_close(client->conn);
        return;
    }
    cairn__v1__hello__pack(&hello, buf_extend(&packed, size));
    struct frame answer = {
        .type = FRAME_HELLO_OK,
        .request_id = frame->request_id,
        .epoch = node_epoch(node),
        .time = node_time(node),
        .message = buf_span(&packed),
    };
    conn_send(client->conn, &answer, NULL);
    buf_fini(&packed);
}

/* A node checks another's address with a hello that names neither a program nor a level
 * (node/membership/join_probe.c). It gets an answer, but may send no request. */
static bool is_address_probe(const Cairn__V1__Hello *hello)
{
    return hello->level == 0 && hello->name[0] == '\0';
}

/* Returns 0, or why this hello is refused. It sets *text if there is more to say than the code. */
static int judge_hello(struct client *client, const Cairn__V1__Hello *hello, const char **text)
{
    const uint8_t *cluster_id = node_cluster_id(client->server->node);
    if (hello->protocol_min > PROTOCOL_MAX || hello->protocol_max < PROTOCOL_MIN) {
        return ERR_PROTOCOL_VERSION;
    }
    if (hello->level < LEVEL_FLOOR && !is_address_probe(hello)) {
        *text = "this client is older than Cairn " LEVEL_FLOOR_RELEASE
                ": upgrade it to " CAIRN_VERSION;
        return ERR_PROTOCOL_VERSION;
    }
    struct env_identity identity;
    if (conn_identity(client->conn, &identity) && identity.is_revoked) {
        return ERR_TLS;
    }
    if (hello->cluster_id.len != 0 && !cluster_id) {
        return ERR_UNAVAILABLE; /* this node has no cluster yet, and may be joining the client's */
    }
    if (hello->cluster_id.len != 0 &&
        (hello->cluster_id.len != 16 || memcmp(hello->cluster_id.data, cluster_id, 16) != 0)) {
        return ERR_CLUSTER_MISMATCH;
    }
    return 0;
}

/* What the other side shows of itself; who it is depends on the users (request/access.h). */
static void take_principal(struct client *client, const Cairn__V1__Hello *hello)
{
    struct principal *principal = &client->principal;
    struct env_identity identity;
    *principal =
        (struct principal){ .from = conn_peer(client->conn), .has_token = hello->token[0] != 0 };
    if (conn_identity(client->conn, &identity)) {
        memcpy(principal->certificate, identity.name, sizeof principal->certificate);
        principal->issuance = identity.issuance;
        principal->is_node = identity.is_node;
        client->may_become_node = identity.is_server && !identity.is_node;
        principal->is_joining = client->may_become_node && !principal->has_token &&
                                strcmp(hello->name, TLS_TRUST_SETUP_PROGRAM) == 0;
        client->listed.expiry_s = identity.is_node ? 0 : identity.expiry_s;
    }
    if (principal->has_token) {
        secret_hash(span_of_string(hello->token), principal->token);
    }
    /* One that is too long is cut to what no user is called. */
    snprintf(principal->wanted, sizeof principal->wanted, "%s", hello->user);
    if (hello->user_issuance) {
        principal->is_wanted_certified = true;
        principal->wanted_issuance =
            (struct issuance){ hello->user_issuance->time_us, hello->user_issuance->is_exact };
    }
}

/* The HTTP interface of a new member may connect before this node has heard of that member. The
 * opposite change needs nothing here: the TLS layer closes the connection. */
static void promote_if_member(struct client *client)
{
    struct env_identity identity;
    if (conn_identity(client->conn, &identity) && identity.is_node) {
        client->may_become_node = false;
        client->principal.is_node = true;
        client->principal.seen = client->origin.account_seen = 0;
    }
}

/* A refused client reconnects for as long as it runs. So each kind of refusal is logged at most
 * once in REFUSAL_LOG_US. */
static bool may_log_refusal(const struct server *server, uint64_t *next_us)
{
    uint64_t now_us = env_now_us(server->env);
    if (now_us < *next_us) {
        return false;
    }
    *next_us = now_us + REFUSAL_LOG_US;
    return true;
}

static void log_revoked(const struct client *client, const char *reason)
{
    struct server *server = client->server;
    struct env_identity identity;
    if (conn_identity(client->conn, &identity) &&
        may_log_refusal(server, &server->next_revoked_log_us)) {
        LOG_WARN(server->logger, "client=%s refused: %s (name \"%s\") (ERR_TLS)",
                 conn_peer(client->conn), reason, identity.name);
    }
}

static void log_refused_hello(const struct client *client, int status, const char *text)
{
    struct server *server = client->server;
    if (may_log_refusal(server, &server->next_hello_log_us)) {
        LOG_WARN(server->logger, "client=%s refused: %s (program \"%s\"): %s",
                 conn_peer(client->conn), err_info(status)->name, client->listed.program, text);
    }
}

/* Closes the oldest connection for bulk data of this account, or of any if it is NULL. Returns
 * false if there is none. */
static bool make_room(struct server *server, const struct account *account)
{
    LIST_FOR(at, &server->bulk_clients)
    {
        struct client *bulk = container_of(at, struct client, bulk_link);
        if (!account || bulk->origin.account == account) {
            list_remove(&bulk->bulk_link);
            requests_remove_client(node_requests(server->node), &bulk->origin);
            conn_close(bulk->conn);
            return true;
        }
    }
    return false;
}

/* A client beyond its user's share is closed, because it would still hold a descriptor. */
static bool admit(struct client *client, const struct frame *frame, bool is_bulk)
{
    struct server *server = client->server;
    struct requests *requests = node_requests(server->node);
    struct err err;
    list_remove(&client->bulk_link); /* it may repeat its hello */
    int status = requests_add_client(requests, &client->origin, &client->listed, &err);
    if (status != 0 && !is_bulk &&
        make_room(server, status == ERR_SHARE ? client->origin.account : NULL)) {
        status = requests_add_client(requests, &client->origin, &client->listed, &err);
    }
    if (status == 0) {
        if (is_bulk) {
            list_append(&server->bulk_clients, &client->bulk_link);
        }
        return true;
    }
    if (may_log_refusal(client->server, &client->server->next_share_log_us)) {
        LOG_WARN(client->server->logger, "client=%s refused: %s (%s)", conn_peer(client->conn),
                 err.text, err_info(err.code)->name);
    }
    send_error(client, frame, FRAME_HELLO_OK, ERR_BUSY, err.text);
    conn_close(client->conn);
    return false;
}

/* See request/share/bulk_share.h. The HTTP gateway is one process, but it asks for many clients. */
static uint64_t process_of(const Cairn__V1__Hello *hello)
{
    bool is_gateway =
        strcmp(hello->name, "http") == 0 || strcmp(hello->name, "http" BULK_SUFFIX) == 0;
    return hello->pid == 0 || is_gateway ? 0 : hash_key(hello->pid, span_of_string(hello->host));
}

static void on_hello(struct client *client, const struct frame *frame)
{
    struct arena arena = { .gate = env_gate(client->server->env, MEM_CONN) };
    ProtobufCAllocator allocator = message_allocator(&arena);
    Cairn__V1__Hello *hello =
        message_unpack(&cairn__v1__hello__descriptor, &allocator, frame->message);
    bool is_node = hello && hello->node_id != 0, has_memory = !arena.has_refused;
    const char *text = NULL;
    int status = !hello ? ERR_PROTOCOL : is_node ? 0 : judge_hello(client, hello, &text);
    bool is_probe = hello && is_address_probe(hello);
    uint8_t asked[sizeof(struct fingerprints)];
    size_t revoked_size = 0;
    if (hello && !is_node) {
        take_principal(client, hello);
        client->origin.is_restorer = hello->is_restorer;
        snprintf(client->listed.program, sizeof client->listed.program, "%s", hello->name);
        snprintf(client->listed.host, sizeof client->listed.host, "%s", hello->host);
        client->listed.pid = hello->pid;
        client->origin.bulk.process = process_of(hello);
        snprintf(client->listed.version, sizeof client->listed.version, "%.*s",
                 (int)strspn(hello->version, VERSION_CHARACTERS), hello->version);
        if (node_revokes(client->server->node,
                         span_of(hello->certificate.data, hello->certificate.len))) {
            revoked_size = sizeof asked;
            memcpy(asked, hello->certificate.data, revoked_size);
        }
    }
    bool is_bulk = hello && bulk_is_marked(hello->name);
    bool is_admitted =
        is_node && node_admit_peer(client->server->node, client->conn, hello, frame->request_id);
    arena_fini(&arena);
    if (!has_memory) {
        conn_close(client->conn);
        return;
    }
    if (status == ERR_PROTOCOL) {
        refuse(client, frame, ERR_PROTOCOL, "malformed hello");
        conn_close(client->conn);
        return;
    }
    if (is_node && !is_admitted) {
        conn_close(client->conn);
    } else if (status == ERR_TLS) {
        static const char revoked[] = "the certificate is revoked";
        log_revoked(client, revoked);
        send_error(client, frame, FRAME_HELLO_OK, status, revoked);
        conn_close(client->conn);
    } else if (is_node) {
        /* The node takes the connection over, or has answered why not. */
        if (node_accept_peer(client->server->node, client->conn, frame)) {
            client_free(client);
        } else {
            client->is_greeted = false;
        }
    } else if (status != 0) {
        text = text ? text : err_info(status)->text;
        log_refused_hello(client, status, text);
        send_error(client, frame, FRAME_HELLO_OK, status, text);
    } else if (is_probe) {
        answer_hello(client, frame, (struct span){ 0 });
    } else if (admit(client, frame, is_bulk)) {
        if (!client->is_greeted) {
            node_count_client(client->server->node, 1);
        }
        client->is_greeted = true;
        answer_hello(client, frame, span_of(asked, revoked_size));
    }
}

static void client_on_frame(void *ctx, struct conn *conn, const struct frame *frame)
{
    struct client *client = ctx;
    if (frame->type == FRAME_HELLO) {
        on_hello(client, frame);
    } else if (frame->type != FRAME_REQUEST || !client->is_greeted) {
        refuse(client, frame, ERR_PROTOCOL,
               client->is_greeted ? "unexpected frame" : "hello must come first");
        if (frame->type != FRAME_REQUEST) {
            conn_close(conn);
        }
    } else {
        if (client->may_become_node) {
            promote_if_member(client);
        }
        if (frame->verb == VERB_ROW_LOCK && !client->is_probed) {
            client->is_probed = true;
            conn_probe(conn); /* an idle holder of row locks sends nothing */
        }
        request_start(node_requests(client->server->node), &client->origin, frame);
        consider_pause(client);
    }
}

static void client_on_close(void *ctx, struct conn *conn, int status, const char *reason)
{
    struct client *client = ctx;
    struct server *server = client->server;
    if (status != 0 && status != ERR_CLOSED) {
        LOG_WARN(server->logger, "client=%s closed: %s (%s)", conn_peer(conn), reason ? reason : "",
                 err_info(status)->name);
        node_count_refused(server->node);
    }
    if (client->is_greeted) {
        node_count_client(server->node, -1);
    }
    client_free(client);
}

static void client_on_written(void *ctx, struct conn *conn)
{
    struct client *client = ctx;
    if (client->is_paused) {
        consider_pause(client);
    }
}

static const struct conn_events client_events = { NULL, client_on_frame, client_on_close,
                                                  client_on_written };

static void on_accept(void *ctx, struct env_conn *raw)
{
    struct server *server = ctx;
    size_t capacity = share_capacity(SHARE_CONNECTIONS, node_has_users(server->node));
    if (server->client_count >= capacity && !make_room(server, NULL)) {
        LOG_WARN(server->logger, "refused a connection: too many connections (the limit is %zu)",
                 capacity);
        env_conn_close(server->env, raw);
        return;
    }
    struct client *client = MEM_TRY_NEW(env_gate(server->env, MEM_CONN), struct client);
    struct conn *conn = client ? conn_accept(server->env, raw, &client_events, client) : NULL;
    if (!conn) {
        LOG_WARN(server->logger, "no memory for a connection");
        mem_free(client);
        env_conn_close(server->env, raw);
        return;
    }
    client->server = server;
    request_origin_init(&client->origin, client_respond, client_room, client_abandon);
    client->origin.extend = client_extend;
    client->origin.outflow.is_paced = true;
    client->origin.principal = &client->principal;
    list_append(&server->clients, &client->link);
    server->client_count++;
    client->conn = conn;
}

int server_start(struct env *env, struct logger *logger, const struct node_config *config,
                 struct server **out, struct err *err)
{
    struct server *server = MEM_NEW(struct server);
    server->env = env;
    server->logger = logger;
    list_init(&server->clients);
    list_init(&server->bulk_clients);
    /* First: a port that is taken is noticed before any data is made. Connections come later, from the loop. */
    int status = env_listen(env, config->listen ? config->listen : "127.0.0.1:7400", on_accept,
                            server, &server->listener, err);
    if (status == 0) {
        status = node_start(env, logger, config, &server->node, err);
        if (status != 0) {
            env_listener_close(env, server->listener);
        }
    }
    if (status != 0) {
        mem_free(server);
        return status;
    }
    *out = server;
    return 0;
}

void server_stop(struct server *server)
{
    node_stop(server->node);
}

static void no_frame(void *ctx, struct conn *conn, const struct frame *frame)
{
}

static void no_close(void *ctx, struct conn *conn, int status, const char *reason)
{
}

static const struct conn_events no_events = { NULL, no_frame, no_close, NULL };

void server_abandon(struct server *server)
{
    env_listener_close(server->env, server->listener);
    LIST_FOR_SAFE(link, &server->clients)
    {
        struct client *client = container_of(link, struct client, link);
        conn_attach(client->conn, &no_events, NULL);
        conn_close(client->conn);
        client_free(client);
    }
    node_abandon(server->node);
    mem_free(server);
}

struct node *server_node(struct server *server)
{
    return server->node;
}
