/* The connections to the other nodes: see peer_link.h. */
#include "peer/peer_link.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level.h"
#include "wire/message.h"

enum {
    RETRY_US = 100 * 1000,
    /* A refusal usually lasts until an operator acts, so retry less often. */
    REFUSED_RETRY_US = 1000 * 1000,
    /* The node that normally accepts waits this long for a call, and this long between its own
     * calls. */
    UNCALLED_US = 1500 * 1000,
    /* Time allowed from dialing to the peer's greeting. It doubles with each failed attempt. It
     * starts short because a machine without power does not answer at all, and after it restarts it
     * waits only one election timeout for what its peers remember of it
     * (docs/reference/clients.md). */
    GREET_MIN_US = 200 * 1000,
    GREET_MAX_US = 2 * 1000 * 1000,
    UNRESOLVED_ATTEMPTS = 3,       /* before a host name without an address is logged */
    NOTICE_US = 600 * 1000 * 1000, /* before the same refusal is logged again */
    /* A second process that keeps greeting for this long, while the first is still sending, is
     * taken for a copy. */
    RIVAL_US = 1000 * 1000,
    RIVAL_GONE_US = 5 * 1000 * 1000,
    QUIET_US = 3 * 1000 * 1000, /* a link that is silent for this long is probed */
    PROBE_US = 1000 * 1000,     /* between probes, and the time allowed for an answer */
    PROBE_REQUEST_ID = 1,       /* other hellos between nodes have 0 */
};

static const char unresolved_text[] =
    "name resolution fails; the host name is unknown, or no name server answers";

struct peer_link *peer_links_find(const struct peer_links *links, uint64_t node_id)
{
    for (size_t i = 0; i < links->count; i++) {
        if (links->items[i]->node_id == node_id) {
            return links->items[i];
        }
    }
    return NULL;
}

static struct peer_link *find_by_name(const struct peer_links *links, const char *name)
{
    for (size_t i = 0; i < links->count; i++) {
        if (strcmp(links->items[i]->name, name) == 0) {
            return links->items[i];
        }
    }
    return NULL;
}

/* Names a seed link after the node that answered at its address. Returns false if another link
 * already leads to that node. */
static bool take_name(struct peer_link *link, const Cairn__V1__Hello *hello)
{
    if (hello->node_id == 0 || peer_links_find(link->links, hello->node_id) ||
        find_by_name(link->links, hello->name)) {
        return false;
    }
    mem_free(link->name);
    link->name = mem_strdup(hello->name);
    link->node_id = hello->node_id;
    link->is_seed = false;
    return true;
}

/* Finds the link for a greeting. Once the cluster is formed the node id decides, because names may
 * change. */
static struct peer_link *find_caller(const struct peer_links *links, const Cairn__V1__Hello *hello)
{
    struct peer_link *link = hello->node_id ? peer_links_find(links, hello->node_id) : NULL;
    return link ? link : find_by_name(links, hello->name);
}

/* --- Greeting */

/* Sends a hello. `link` is the receiver's link, or NULL if the receiver is being refused. */
static void send_hello(struct peer_links *links, struct peer_link *link, struct conn *conn,
                       uint8_t type, const struct err *refusal, uint64_t request_id)
{
    struct buf message = { 0 };
    if (links->events->greet(links->ctx, link, refusal ? refusal->text : NULL, &message)) {
        struct frame frame = { .type = type,
                               .status = refusal ? refusal->code : 0,
                               .request_id = request_id,
                               .message = buf_span(&message),
                               .time = links->hlc->time };
        conn_send(conn, &frame, NULL);
    } else {
        conn_close(conn); /* the link is dialed again */
    }
    buf_fini(&message);
}

void peer_link_greet(struct peer_link *link)
{
    send_hello(link->links, link, link->conn, FRAME_HELLO, NULL, 0);
}

/* A probe is a hello that asks for one in return. */
static void probe(struct peer_link *link, uint64_t now_us)
{
    link->nudged_us = now_us;
    link->probed_us = link->probed_us > link->heard_us ? link->probed_us : now_us;
    send_hello(link->links, link, link->conn, FRAME_HELLO, NULL, PROBE_REQUEST_ID);
}

void peer_links_nudge(struct peer_links *links)
{
    uint64_t now_us = env_now_us(links->env);
    for (size_t i = 0; i < links->count; i++) {
        struct peer_link *link = links->items[i];
        if (link->peer.conn && now_us - link->heard_us >= QUIET_US &&
            now_us - link->nudged_us >= QUIET_US) {
            probe(link, now_us);
        }
    }
}

static void probe_if_due(struct peer_link *link)
{
    uint64_t now_us = env_now_us(link->links->env);
    if (link->peer.conn && now_us - link->nudged_us >= PROBE_US) {
        probe(link, now_us);
    }
}

void peer_links_probe(struct peer_links *links)
{
    for (size_t i = 0; i < links->count; i++) {
        probe_if_due(links->items[i]);
    }
}

/* Probes the nodes that this peer cannot reach, so that later hellos tell it whether they run. */
static void probe_for(const struct peer_link *asker)
{
    for (size_t at = 0; at + 8 <= asker->cannot_reach.size; at += 8) {
        uint64_t node_id = get_u64(asker->cannot_reach.data + at);
        struct peer_link *link = peer_links_find(asker->links, node_id);
        if (link) {
            probe_if_due(link);
        }
    }
}

bool peer_link_works(const struct peer_link *link)
{
    bool is_answer_owed = link->probed_us > link->heard_us;
    return link->peer.conn &&
           !(is_answer_owed && env_now_us(link->links->env) - link->probed_us >= PROBE_US);
}

static uint64_t silent_ms(const struct peer_link *link)
{
    return (env_now_us(link->links->env) - link->heard_us) / 1000;
}

void peer_link_explain(const struct peer_link *link, char *out, size_t size)
{
    if (link->peer.conn) {
        snprintf(out, size,
                 "no answer for %lu ms on an open connection; the process is paused or hangs, its "
                 "machine is down, or the network drops packets",
                 silent_ms(link));
    } else {
        snprintf(out, size, "%s", link->failure[0] ? link->failure : "not connected yet");
    }
}

bool peer_link_reaches(const struct peer_link *link, uint64_t node_id)
{
    for (size_t at = 0; at + 8 <= link->cannot_reach.size; at += 8) {
        if (get_u64(link->cannot_reach.data + at) == node_id) {
            return false;
        }
    }
    return link->level != 0; /* a peer that has never greeted has reported nothing */
}

size_t peer_links_list_broken(const struct peer_links *links, uint8_t out[8 * LIMIT_NODES])
{
    size_t size = 0;
    for (size_t i = 0; i < links->count; i++) {
        if (!peer_link_works(links->items[i])) {
            put_u64(out + size, links->items[i]->node_id);
            size += 8;
        }
    }
    return size;
}

uint64_t peer_links_patience_us(const struct peer_links *links)
{
    uint64_t now_us = env_now_us(links->env), longest_us = 0;
    for (size_t i = 0; i < links->count; i++) {
        const struct peer_link *link = links->items[i];
        uint64_t us = link->peer.conn ? round_trip_patience_us(&link->round_trip, now_us) : 0;
        longest_us = us > longest_us ? us : longest_us;
    }
    return longest_us;
}

void peer_link_open(struct peer_link *link)
{
    round_trip_cancel(&link->round_trip);
    link->peer.distance.stamp = 0; /* it may be from an earlier process */
    peer_up(&link->peer, link->conn);
    link->peer.owes_clock = true;
    link->notice.hash = 0;
    link->failure[0] = '\0';
    LOG_INFO(link->links->logger, "peer=%s up", link->name);
}

static void settle_hello(struct peer_link *link, const Cairn__V1__Hello *hello)
{
    struct peer_links *links = link->links;
    link->is_introduced = link->knows_us = true;
    link->greet_us = link->rival_boot_id = 0;
    link->attempts = 0;
    link->boot_id = hello->boot_id;
    link->level = hello->level;
    link->heard_us = env_now_us(links->env);
    link->cannot_reach.size = 0;
    if (hello->cannot_reach.len > 0 && hello->cannot_reach.len <= (size_t)8 * LIMIT_NODES) {
        buf_append(&link->cannot_reach, hello->cannot_reach.data, hello->cannot_reach.len);
    }
    if (hello->address[0] && (!link->advertised || strcmp(link->advertised, hello->address) != 0)) {
        mem_free(link->advertised);
        link->advertised = mem_strdup(hello->address);
        peer_link_move(link, hello->address);
    }
    mem_free(link->relayed);
    link->relayed = NULL;
    env_timer_stop(links->env, &link->retry);
    links->events->greeted(links->ctx, link, hello);
}

/* Whether this error should be logged: it differs from the last one, or NOTICE_US has passed. */
static bool is_news(struct peer_notice *notice, const struct err *err, uint64_t now_us)
{
    uint64_t hash = hash_bytes(err->text, strlen(err->text));
    if (hash == notice->hash && now_us - notice->told_us < NOTICE_US) {
        return false;
    }
    *notice = (struct peer_notice){ hash, now_us };
    return true;
}

/* Closes the connection, and keeps the reason for on_close. */
static void close_for(struct peer_link *link, const char *reason)
{
    snprintf(link->failure, sizeof link->failure, "%.159s", reason);
    link->is_closing = true;
    conn_close(link->conn);
}

static void refuse(struct peer_link *link, const struct err *err)
{
    struct peer_links *links = link->links;
    bool should_log = err->code != ERR_BUSY && !links->is_stopped;
    if (should_log && is_news(&link->notice, err, env_now_us(links->env))) {
        LOG_WARN(links->logger, "peer=%s refused: %s (%s)", link->name, err->text,
                 err_info(err->code)->name);
    }
    link->is_refused = err->code != ERR_BUSY && err->code != ERR_NO_MEMORY;
    close_for(link, err->text);
}

/* Unpacks a hello into the arena. Returns NULL if it is malformed or memory is short. */
static Cairn__V1__Hello *unpack_hello(struct peer_links *links, const struct frame *frame,
                                      struct arena *arena)
{
    *arena = (struct arena){ .gate = env_gate(links->env, MEM_CONN) };
    ProtobufCAllocator allocator = message_allocator(arena);
    return message_unpack(&cairn__v1__hello__descriptor, &allocator, frame->message);
}

static void on_hello(struct peer_link *link, const struct frame *frame)
{
    struct peer_links *links = link->links;
    struct arena arena;
    Cairn__V1__Hello *hello = unpack_hello(links, frame, &arena);
    struct err err;
    if (arena.has_refused) {
        err_set(&err, ERR_NO_MEMORY, "no memory for its greeting");
        refuse(link, &err);
    } else if (hello && links->events->admit &&
               links->events->admit(links->ctx, link->conn, hello, &err) != 0) {
        refuse(link, &err);
    } else if (hello && link->is_seed && !take_name(link, hello)) {
        err_set(&err, ERR_BUSY, "%s already has a link to this node", hello->name);
        refuse(link, &err);
    } else if (!hello || find_caller(links, hello) != link) {
        err_set(&err, ERR_PROTOCOL, "the node at %s is not %s", link->address, link->name);
        refuse(link, &err);
    } else if (links->events->judge(links->ctx, link, hello, frame->status, &err) != 0) {
        refuse(link, &err);
    } else {
        settle_hello(link, hello);
        if (frame->type == FRAME_HELLO && frame->request_id == PROBE_REQUEST_ID &&
            link->peer.conn) {
            send_hello(links, link, link->conn, FRAME_HELLO_OK, NULL, frame->request_id);
            probe_for(link);
        }
    }
    arena_fini(&arena);
}

/* --- The connection */

static void on_open(void *ctx, struct conn *conn)
{
    struct peer_link *link = ctx;
    send_hello(link->links, link, conn, FRAME_HELLO, NULL, 0);
}

static void on_frame(void *ctx, struct conn *conn, const struct frame *frame)
{
    struct peer_link *link = ctx;
    struct peer_links *links = link->links;
    links->events->time(links->ctx, frame->time);
    switch (frame->type) {
    case FRAME_HELLO:
    case FRAME_HELLO_OK:
        on_hello(link, frame);
        break;
    case FRAME_RAFT:
        if (link->peer.conn) {
            links->events->raft(links->ctx, link, frame);
        }
        break;
    case FRAME_REQUEST:
        if (link->peer.conn) {
            links->events->request(links->ctx, link, frame);
        }
        break;
    case FRAME_RESPONSE:
        links->events->response(links->ctx, link, frame);
        break;
    default:
        conn_close(conn);
    }
}

static bool is_caller(const struct peer_link *link)
{
    return link->dials || (link->links->has_moved && !link->knows_us);
}

/* Returns the delay before the next connection attempt. */
static uint64_t pause_us(const struct peer_link *link)
{
    return !is_caller(link) ? UNCALLED_US : link->is_refused ? REFUSED_RETRY_US : RETRY_US;
}

/* Whether the connection is still without an IP address. */
static bool is_unresolved(const struct conn *conn)
{
    return conn_peer(conn)[0] == '\0';
}

static void note_failure(struct peer_link *link, int status, const char *reason)
{
    if (link->peer.conn && !peer_link_works(link) && status == ERR_CLOSED) {
        /* The kernel gives up on a silent peer with the same status as for a reset. */
        snprintf(link->failure, sizeof link->failure, "%s after %lu ms without an answer", reason,
                 silent_ms(link));
    } else if (status == ERR_CONNECT && is_unresolved(link->conn)) {
        snprintf(link->failure, sizeof link->failure, "%s", unresolved_text);
    } else {
        snprintf(link->failure, sizeof link->failure, "%s",
                 status == ERR_CONNECT
                     ? "cannot connect; cairnd is not running there, or the address is unreachable"
                     : reason);
    }
}

static void on_close(void *ctx, struct conn *conn, int status, const char *reason)
{
    struct peer_link *link = ctx;
    struct peer_links *links = link->links;
    if (link->conn != conn) {
        return; /* replaced by a newer one */
    }
    bool was_open = link->peer.conn != NULL;
    if (!link->is_closing) {
        note_failure(link, status, reason ? reason : err_info(status)->text);
    }
    struct err err;
    if (link->attempts >= UNRESOLVED_ATTEMPTS && is_unresolved(conn)) {
        err_set(&err, ERR_CONNECT, "%s", unresolved_text);
        if (is_news(&link->notice, &err, env_now_us(links->env))) {
            LOG_WARN(links->logger, "peer=%s address=%s cannot connect: %s", link->name,
                     link->address, err.text);
        }
    }
    link->conn = NULL;
    link->is_introduced = link->is_closing = false;
    if (was_open) {
        LOG_INFO(links->logger, "peer=%s connection lost: %s", link->name, link->failure);
        peer_down(&link->peer);
    }
    links->events->lost(links->ctx, link, was_open);
    if (!links->is_stopped) {
        env_timer_start(links->env, &link->retry, pause_us(link));
    }
    link->is_refused = false;
}

static const struct conn_events link_events = { on_open, on_frame, on_close, NULL };

/* Returns the address for the next connection attempt. The known addresses take turns. */
static const char *next_address(struct peer_link *link)
{
    const char *known[3] = { link->address };
    size_t count = 1;
    if (link->listed) {
        known[count++] = link->listed;
    }
    if (link->relayed) {
        known[count++] = link->relayed;
    }
    return known[link->attempts++ % count];
}

static void dial(struct env_timer *timer)
{
    struct peer_link *link = container_of(timer, struct peer_link, retry);
    struct peer_links *links = link->links;
    struct err err;
    if (link->conn) {
        /* No greeting arrived within greet_us. The kernel would wait minutes for a machine without
         * power or a route that drops packets, so a new attempt succeeds sooner. */
        if (is_unresolved(link->conn)) {
            close_for(link, unresolved_text);
        } else if (!link->is_introduced) {
            close_for(link, "no answer to a connection attempt; the process is paused or hangs, "
                            "its machine is down, or the network drops packets");
        }
        return;
    }
    uint64_t greet_us = link->greet_us ? link->greet_us : GREET_MIN_US;
    link->greet_us = greet_us < GREET_MAX_US / 2 ? 2 * greet_us : GREET_MAX_US;
    link->connected_us = env_now_us(links->env);
    int status =
        conn_connect(links->env, next_address(link), &link_events, link, &link->conn, &err);
    if (status != 0) {
        LOG_WARN(links->logger, "peer=%s cannot connect: %s", link->name, err.text);
        snprintf(link->failure, sizeof link->failure, "%.159s", err.text);
    }
    env_timer_start(links->env, &link->retry, status == 0 ? greet_us : pause_us(link));
}

static void refuse_caller(struct peer_links *links, struct peer_link *link, struct conn *conn,
                          const struct frame *frame, const struct err *err)
{
    struct peer_notice *notice = link ? &link->notice : &links->stranger;
    if (err->code != ERR_BUSY && is_news(notice, err, env_now_us(links->env))) {
        LOG_WARN(links->logger, "refused a node's greeting from %s: %s (%s)", conn_peer(conn),
                 err->text, err_info(err->code)->name);
    }
    send_hello(links, NULL, conn, FRAME_HELLO_OK, err, frame->request_id);
}

/* Judges a process that greets while another one is connected under the same node id. It is either
 * a restart, and the old connection's end was not noticed yet, or it runs on a copy of the data
 * directory. Returns 0, ERR_BUSY while that is undecided, or ERR_ALREADY_RUNS for a copy. */
static int check_rival(struct peer_link *link, const Cairn__V1__Hello *hello, struct err *err)
{
    struct peer_links *links = link->links;
    uint64_t now_us = env_now_us(links->env);
    if (!link->peer.conn || hello->boot_id == link->boot_id ||
        now_us - link->heard_us >= links->silence_us) {
        return 0;
    }
    if (link->rival_boot_id != hello->boot_id || now_us - link->rival_last_us > RIVAL_GONE_US) {
        link->rival_boot_id = hello->boot_id;
        link->rival_first_us = now_us;
    }
    link->rival_last_us = now_us;
    if (now_us - link->rival_first_us < RIVAL_US) {
        return err_set(err, ERR_BUSY, "an earlier process of %s is still connected", link->name);
    }
    return err_set(
        err, ERR_ALREADY_RUNS,
        "%s already runs at %s: this process was started on a copy of its data directory",
        link->name, link->advertised ? link->advertised : link->address);
}

bool peer_links_accept(struct peer_links *links, struct conn *conn, const struct frame *frame)
{
    struct arena arena;
    Cairn__V1__Hello *hello = unpack_hello(links, frame, &arena);
    struct peer_link *link = hello ? find_caller(links, hello) : NULL;
    struct err err;
    bool is_accepted = false;
    if (links->is_stopped) {
        goto out;
    }
    if (arena.has_refused) {
        conn_close(conn); /* the peer dials again */
    } else if (hello && hello->joins && !peer_links_find(links, hello->node_id)) {
        links->events->join(links->ctx, hello, &err);
        refuse_caller(links, NULL, conn, frame, &err);
    } else if (!link) {
        if (hello && links->events->stranger) {
            links->events->stranger(links->ctx, hello);
        }
        err_set(&err, ERR_CLUSTER_MISMATCH, "the cluster has no node named '%s'",
                hello ? hello->name : "?");
        refuse_caller(links, link, conn, frame, &err);
    } else if (links->events->judge(links->ctx, link, hello, 0, &err) != 0 ||
               check_rival(link, hello, &err) != 0) {
        refuse_caller(links, link, conn, frame, &err);
    } else {
        if (link->conn) { /* the peer restarted, or noticed the loss first */
            struct conn *old = link->conn;
            conn_close(old);
            link->is_replaced = true;
            on_close(link, old, ERR_CLOSED, "replaced by a new connection");
            link->is_replaced = false;
        }
        link->conn = conn;
        link->connected_us = env_now_us(links->env);
        link->is_joining = hello->joins;
        conn_attach(conn, &link_events, link);
        send_hello(links, link, conn, FRAME_HELLO_OK, NULL, frame->request_id);
        settle_hello(link, hello);
        is_accepted = true;
    }
out:
    arena_fini(&arena);
    return is_accepted;
}

/* --- Creating and removing links */

struct peer_link *peer_links_add(struct peer_links *links, const char *own_name, const char *name,
                                 const char *address)
{
    CHECK(links->count < LIMIT_NODES);
    struct peer_link *link = MEM_NEW(struct peer_link);
    link->links = links;
    link->slot = links->count;
    link->name = mem_strdup(name);
    link->address = mem_strdup(address);
    link->dials = strcmp(own_name, name) < 0;
    link->peer.gate = env_gate(links->env, MEM_RAFT);
    link->retry.fire = dial;
    links->items[links->count++] = link;
    return link;
}

struct peer_link *peer_links_add_seed(struct peer_links *links, const char *address)
{
    struct peer_link *link = peer_links_add(links, "", address, address);
    link->dials = link->is_seed = true;
    return link;
}

void peer_link_move(struct peer_link *link, const char *address)
{
    if (strcmp(link->address, address) != 0) {
        mem_free(link->listed);
        link->listed = link->address;
        link->address = mem_strdup(address);
    }
}

void peer_link_relay(struct peer_link *link, const char *address)
{
    mem_free(link->relayed);
    link->relayed = strcmp(link->address, address) != 0 ? mem_strdup(address) : NULL;
}

void peer_link_rename(struct peer_link *link, const char *own_name, const char *name)
{
    char *copy = mem_strdup(name);
    mem_free(link->name);
    link->name = copy;
    link->dials = strcmp(own_name, name) < 0;
}

void peer_link_dial(struct peer_link *link)
{
    if (!link->conn) {
        env_timer_start(link->links->env, &link->retry, is_caller(link) ? 0 : UNCALLED_US);
    }
}

bool peer_links_try_all(struct peer_links *links)
{
    bool are_tried = true;
    for (size_t i = 0; i < links->count; i++) {
        struct peer_link *link = links->items[i];
        if (link->knows_us || link->failure[0]) {
            continue;
        }
        are_tried = false;
        if (!link->conn && !links->is_stopped) {
            env_timer_start(links->env, &link->retry, 0);
        }
    }
    return are_tried;
}

static void no_frame(void *ctx, struct conn *conn, const struct frame *frame)
{
}

static void no_close(void *ctx, struct conn *conn, int status, const char *reason)
{
}

static const struct conn_events no_events = { NULL, no_frame, no_close, NULL };

void peer_link_end(struct peer_link *link)
{
    struct conn *conn = link->conn;
    if (conn) {
        conn_attach(conn, &no_events, NULL);
        on_close(link, conn, ERR_CLOSED, "the node is not in the cluster any more");
        conn_close(conn);
    }
    env_timer_stop(link->links->env, &link->retry);
}

void peer_links_abandon(struct peer_links *links)
{
    links->is_stopped = true;
    for (size_t i = 0; i < links->count; i++) {
        struct peer_link *link = links->items[i];
        if (link->conn) {
            conn_attach(link->conn, &no_events, NULL);
            conn_close(link->conn);
        }
        link->conn = NULL;
        peer_down(&link->peer);
    }
}

static void free_link(struct peer_link *link)
{
    env_timer_stop(link->links->env, &link->retry);
    peer_fini(&link->peer);
    buf_fini(&link->needs);
    buf_fini(&link->cannot_reach);
    buf_fini(&link->sizes);
    mem_free(link->zone);
    mem_free(link->host);
    mem_free(link->name);
    mem_free(link->address);
    mem_free(link->listed);
    mem_free(link->relayed);
    mem_free(link->advertised);
    mem_free(link);
}

void peer_links_remove(struct peer_links *links, struct peer_link *link)
{
    CHECK(!link->conn && links->items[link->slot] == link);
    struct peer_link *last = links->items[--links->count];
    last->slot = link->slot;
    links->items[last->slot] = last;
    free_link(link);
}

void peer_links_fini(struct peer_links *links)
{
    while (links->count > 0) {
        free_link(links->items[--links->count]);
    }
}
