/* The connections to the other nodes of the cluster, one *link* per node. This module dials,
 * accepts, exchanges greetings (hellos), dispatches frames by type and detects a lost connection.
 * The content of the frames is handled by its *owner*, the node, through struct peer_link_events.
 *
 * Of two nodes, the one whose name sorts first dials. The other one also dials if it has not been
 * called for 1.5 s, because the first may not know its current address. Both send a hello, and
 * repeat it on the open connection when its content has changed.
 *
 * A node is one process. If a second process greets while the first is connected and still sending,
 * the second is refused permanently, because it must be running on a copy of the data directory. A
 * process that has exited sends nothing, so its successor is accepted.
 *
 * Life cycle: peer_links_add, peer_link_dial, the event `greeted`, peer_link_open (by the owner),
 * frames, the event `lost`, dialing again, and finally peer_link_end and peer_links_remove.
 *
 * Each link has a slot number, which other modules use to index their own arrays. When a link is
 * removed, the last link takes its slot. Those modules must make the same move just before
 * (read_index_remove, requests_remove_peer).
 *
 * The node embeds struct peer_links, which owns the links. A hello or frame passed to an event is
 * valid only during that call. A failed, refused or lost connection is not an error for the owner:
 * the link dials again until it is ended or the node stops. */
#ifndef PEER_PEER_LINK_H
#define PEER_PEER_LINK_H

#include "base/hlc.h"
#include "peer/peer_frame.h"
#include "peer/round_trip.h"
#include "proto/client.pb-c.h"

struct peer_links;

struct peer_link {
    struct peer_links *links;
    size_t slot;
    char *name, *address;
    char *listed;     /* a second address, tried in turn with the first; NULL: none */
    char *relayed;    /* a third one, at which another node has seen the peer; NULL: none */
    char *advertised; /* the address that the peer advertises; NULL: none */
    uint64_t node_id; /* 0: not known yet */
    uint64_t boot_id; /* of the process that greeted last */
    uint32_t level;   /* highest feature level that it supports (base/level.h) */
    /* Set by the owner: when the peer was last heard from, the topology epoch that it reported, and
     * the newest epoch sent to it. */
    uint64_t heard_us, epoch, sent_epoch;
    uint64_t asked_us; /* when the first request since heard_us was forwarded to it */
    struct round_trip round_trip; /* of requests that are forwarded to it */
    /* The versions of the settings that it has reported, and those that were sent to it. */
    uint64_t setting_versions[LIMIT_SETTINGS], sent_settings[LIMIT_SETTINGS];
    struct buf needs; /* nodes that its groups have as members, as of needs_epoch */
    uint64_t needs_epoch;
    uint32_t reading;       /* from its hello: whether read snapshots are in use there */
    uint32_t compaction;    /* from its hello: see node/compaction.h */
    uint64_t told_us;       /* when that hello arrived */
    struct buf sizes;       /* from its hello: sizes of the partitions that it leads */
    char *zone, *host;      /* NULL: not reported */
    uint32_t weight_option; /* from its hello */
    uint64_t away_us;       /* set by the owner: since when it is away; 0: it is not */
    struct peer peer;       /* peer.conn is set only while the link is open */
    struct conn *conn;      /* set from dialing or accepting on, before the greeting */
    /* When conn was dialed or accepted. No Raft frame on it was sent before that. */
    uint64_t connected_us;
    bool dials;         /* this node is the one that dials */
    bool is_seed;       /* only the address is known; the first hello names the link */
    bool is_joining;    /* the peer is joining and needs the topology */
    bool knows_us;      /* it has exchanged greetings with this process */
    bool is_introduced; /* its hello has arrived on this connection */
    bool is_refused;    /* the connection is closing because one side refused the other */
    bool is_closing;    /* this side is closing the connection, for the reason in `failure` */
    bool is_replaced;   /* during lost(): the peer is alive, and has made a new connection */
    struct env_timer retry;
    uint64_t greet_us;       /* how long the next attempt waits for a greeting; 0: the minimum */
    unsigned attempts;       /* connection attempts since the last greeting */
    uint64_t nudged_us;      /* when it was last probed */
    uint64_t probed_us;      /* when it was first probed after it was last heard from */
    struct buf cannot_reach; /* from its last hello: node ids, u64 each */
    char failure[160];       /* why the last connection or attempt ended; "": none has */
    /* Set by the owner: since when the link does not work (0: it does), and whether that is in the
     * log. */
    uint64_t broken_us;
    bool is_logged_broken;
    /* Set by the owner (node/monitor/cut_link.h): since when the link may be cut; 0: it works. */
    uint64_t doubted_us;
    struct peer_notice {
        uint64_t hash, told_us;
    } notice; /* the last logged refusal, to avoid repeating it */
    /* A second process that claims to be this peer, and when it first and last greeted. */
    uint64_t rival_boot_id, rival_first_us, rival_last_us;
};

struct peer_link_events {
    /* Packs this node's hello. For a refusal, `link` is NULL and `refusal` is the reason. Returns
     * false if memory is short. */
    bool (*greet)(void *ctx, struct peer_link *link, const char *refusal, struct buf *message);
    /* Checks that the certificate on a link's connection may send this hello. Returns 0 or an
     * error. It is called before the other events. The caller of peer_links_accept must make this
     * check itself. May be NULL. */
    int (*admit)(void *ctx, const struct conn *conn, const Cairn__V1__Hello *hello,
                 struct err *err);
    /* Judges the peer's hello. `refusal` is the status that the peer sent: 0, or its reason for
     * refusing this node. Returning 0 accepts the peer, and greeted() follows. */
    int (*judge)(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello, int refusal,
                 struct err *err);
    void (*greeted)(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello);
    /* Handles a join request. Sets `err` to a temporary or a permanent refusal. */
    void (*join)(void *ctx, const Cairn__V1__Hello *hello, struct err *err);
    /* Reports the hello of a node that has no link and will be refused. May be NULL. */
    void (*stranger)(void *ctx, const Cairn__V1__Hello *hello);
    /* time() receives the sender's hybrid logical time from every frame. raft() and request() are
     * called only on an open link, response() on any link. */
    void (*time)(void *ctx, uint64_t time);
    void (*raft)(void *ctx, struct peer_link *link, const struct frame *frame);
    void (*request)(void *ctx, struct peer_link *link, const struct frame *frame);
    void (*response)(void *ctx, struct peer_link *link, const struct frame *frame);
    /* The connection has closed. `was_open` says whether the link had been open. */
    void (*lost)(void *ctx, struct peer_link *link, bool was_open);
};

struct peer_links {
    struct env *env;
    struct logger *logger;
    const struct hlc *hlc; /* the node's hybrid logical clock */
    uint64_t silence_us;   /* a running peer is never silent for this long */
    uint32_t distance_us;  /* set by the owner: the median round trip of the links; 0: not known */
    const struct peer_link_events *events;
    void *ctx;
    size_t count;
    struct peer_link *items[LIMIT_NODES];
    struct peer_notice stranger; /* the last logged refusal of an unknown node */
    uint64_t next_question;      /* numbers this node's requests on all links */
    /* Set by the owner: peers may have an outdated address for this node, so it dials all of
     * them. */
    bool has_moved;
    bool is_stopped; /* the node is stopping: do not dial or accept */
};

/* Adds a link. The order of `own_name` and `name` decides which side dials. */
struct peer_link *peer_links_add(struct peer_links *links, const char *own_name, const char *name,
                                 const char *address);
/* Sets the peer's address. The previous address is still tried in turn. */
void peer_link_move(struct peer_link *link, const char *address);
/* Notes that another node has seen the peer at `address`. It is tried in turn with the link's own
 * addresses until the peer has greeted. */
void peer_link_relay(struct peer_link *link, const char *address);
/* Adds a link for which only the address is known. */
struct peer_link *peer_links_add_seed(struct peer_links *links, const char *address);
/* Starts dialing, unless the link has a connection. */
void peer_link_dial(struct peer_link *link);
/* Whether each peer has greeted, or an attempt to reach it has ended. It dials the others at once,
 * also those that normally call this node. */
bool peer_links_try_all(struct peer_links *links);
/* Changes the peer's name, which may change which side dials. */
void peer_link_rename(struct peer_link *link, const char *own_name, const char *name);
/* Ends the link to a node that has left the cluster. The connection closes, the owner gets lost(),
 * and the link is not dialed again. Do not call this from an event of the same link. */
void peer_link_end(struct peer_link *link);
/* Frees a link after peer_link_end. */
void peer_links_remove(struct peer_links *links, struct peer_link *link);
/* Closes all connections without calling the owner. */
void peer_links_abandon(struct peer_links *links);
void peer_links_fini(struct peer_links *links);
/* Handles a node's FRAME_HELLO on an accepted connection. Returns true if a link has taken over the
 * connection. Returns false if the node was refused or the connection is to be closed. */
bool peer_links_accept(struct peer_links *links, struct conn *conn, const struct frame *frame);
/* Returns NULL if no link has that node id. */
struct peer_link *peer_links_find(const struct peer_links *links, uint64_t node_id);

/* Sends another hello, because its content has changed. */
void peer_link_greet(struct peer_link *link);
/* Probes open links that have been silent for 3 s. Call it periodically. Nodes without a common
 * group send each other nothing, and would otherwise not notice that the other machine has lost
 * power. */
void peer_links_nudge(struct peer_links *links);
/* Asks all connected nodes for a hello, at most once a second. Each of them then probes the nodes
 * that this one cannot reach. */
void peer_links_probe(struct peer_links *links);
/* False if the link is not open, or if the node has not answered a probe for a second. */
bool peer_link_works(const struct peer_link *link);
/* Writes why a link does not work, for the log. */
void peer_link_explain(const struct peer_link *link, char *out, size_t size);
/* Whether the other node said, in its last hello, that it reaches the node `node_id`. */
bool peer_link_reaches(const struct peer_link *link, uint64_t node_id);
/* Writes the ids of the nodes whose links do not work, u64 each. Returns the number of bytes. */
size_t peer_links_list_broken(const struct peer_links *links, uint8_t out[8 * LIMIT_NODES]);
/* Returns how long to wait for answers from all connected nodes; see round_trip_patience_us. */
uint64_t peer_links_patience_us(const struct peer_links *links);
/* Opens the link for Raft messages and requests. */
void peer_link_open(struct peer_link *link);

#endif
