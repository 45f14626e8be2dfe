/* The connections to the other nodes of the cluster, one link each: dials, accepts, greets, takes frames apart by type and notices a loss.
 * What is said and heard over them is the owner's, who is told by struct peer_link_events.
 *
 * Of two nodes the one whose name comes first dials. The other one dials, too, if it has not been called for a while: the first may not know
 * where it is now. Both say hello; a hello may be repeated on a standing connection when there is news.
 *
 * A node is one process. Where a second one greets while the first is connected and still heard, the second is refused for good, as a copy
 * of the first one's data. A process that has just ended is not heard any more, so the one that follows it is let in.
 *
 *   peer_links_add → peer_link_dial → greeted → (the owner opens it: peer_link_open) → frames → lost → dialled again → peer_link_end, …_remove
 *
 * A link has a slot, so that others may keep what belongs to it in arrays of their own. When one is removed the last takes its slot: who has
 * such an array does the same just before (read_index_remove, requests_remove_peer). */
#ifndef PEER_PEER_LINK_H
#define PEER_PEER_LINK_H

#include "base/hlc.h"
#include "peer/peer_frame.h"
#include "proto/client.pb-c.h"

struct peer_links;

struct peer_link {
    struct peer_links *links;
    size_t slot;
    char *name, *address;
    char *listed;       /* a second address, tried in turn with the first; NULL: none */
    char *told;         /* where the node says that it is reached; NULL: it didn't */
    uint64_t node_id;   /* 0: not known yet */
    uint64_t boot_id;   /* of the process that was greeted last */
    uint32_t level;     /* that its build knows (base/level.h) */
    /* The owner's to set: when it was heard last, of what comes often; the epoch that it said it holds, and the newest it was sent. */
    uint64_t heard_us, epoch, sent_epoch;
    uint64_t asked_us; /* when a request was first passed on to it since it was heard */
    uint64_t users_version, sent_users; /* the same of the users */
    struct buf needs;     /* the nodes that its groups have as members, as it said when it had needs_epoch */
    uint64_t needs_epoch;
    uint32_t reading;  /* the same of snapshots: as in its hello, */
    uint64_t told_us;  /* which came then */
    struct buf sizes; /* what the partitions take that it leads: as in its hello */
    char *zone, *host; /* NULL: it didn't say */
    uint32_t weight_option; /* as in its hello */
    uint64_t away_us;  /* the owner's to set: since when it is seen to be away, 0: it isn't */
    struct peer peer;   /* peer.conn is set only while the link is open */
    struct conn *conn;  /* from dialling or accepting on, greeting included */
    /* When conn was dialled or accepted. No Raft frame on it was sent before that. */
    uint64_t connected_us;
    bool dials;         /* we dial */
    bool is_seed;       /* only its address is known: whoever answers there gives it a name */
    bool is_joining;    /* the other node has no cluster yet, and is to hear who is in this one */
    bool knows_us;      /* it was greeted by this process */
    bool is_introduced; /* its hello was heard on this connection */
    bool is_refused;    /* so this connection ends: one side doesn't take the other */
    struct env_timer retry;
    uint64_t greet_us;  /* how long the next attempt waits for a greeting; 0: the least */
    unsigned attempts;  /* since it was greeted */
    uint64_t nudged_us; /* when it was last probed */
    uint64_t probed_us; /* when it was first probed after it was last heard */
    struct buf cannot_reach; /* from its last hello: node ids, u64 each */
    struct peer_notice {
        uint64_t hash, told_us;
    } notice; /* what was logged of it last, so that it is said once */
    /* Another process that says that it is this node. */
    uint64_t rival_boot_id, rival_first_us, rival_last_us;
};

struct peer_link_events {
    /* Packs what this node says of itself; link NULL: to somebody who is refused, and why. False: there is no memory. */
    bool (*greet)(void *ctx, struct peer_link *link, const char *refusal, struct buf *message);
    /* Whether the certificate on a link's connection may send this hello: 0 or an error. Asked before
     * anything else. Whoever calls peer_links_accept checks that itself. NULL allowed. */
    int (*admit)(void *ctx, const struct conn *conn, const Cairn__V1__Hello *hello, struct err *err);
    /* The other side has greeted; refusal: what it thinks of this node, 0 or an error. 0: welcome, and greeted() follows. */
    int (*judge)(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello, int refusal, struct err *err);
    void (*greeted)(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello);
    /* A node that isn't in the cluster wants to be. Says why it is refused for now, or for good. */
    void (*join)(void *ctx, const Cairn__V1__Hello *hello, struct err *err);
    /* A node greets that no link is for, and is refused. NULL allowed. */
    void (*stranger)(void *ctx, const Cairn__V1__Hello *hello);
    /* Every frame brings the time that its sender has reached; then, on an open link, what it is. Answers come on others, too. */
    void (*time)(void *ctx, uint64_t time);
    void (*raft)(void *ctx, struct peer_link *link, const struct frame *frame);
    void (*request)(void *ctx, struct peer_link *link, const struct frame *frame);
    void (*response)(void *ctx, struct peer_link *link, const struct frame *frame);
    /* The connection is gone; was_open: the link was. */
    void (*lost)(void *ctx, struct peer_link *link, bool was_open);
};

struct peer_links {
    struct env *env;
    struct logger *logger;
    const struct hlc *hlc; /* the log's time as the node knows it */
    uint64_t silence_us; /* a process that lives is heard more often */
    const struct peer_link_events *events;
    void *ctx;
    size_t count;
    struct peer_link *items[LIMIT_NODES];
    struct peer_notice stranger; /* what was logged of nodes that don't belong here */
    uint64_t next_question; /* what this node asks over them is numbered by one count */
    bool has_moved;         /* the owner's to set: others may call this node where it isn't any more, so it calls them all */
    bool is_stopped;        /* the node ends: nobody is dialled again, nor accepted */
};

/* Adds a node; own_name says who dials. */
struct peer_link *peer_links_add(struct peer_links *links, const char *own_name, const char *name, const char *address);
/* The node is at `address`, as its cluster knows; the one that it was added with is tried, too. */
void peer_link_move(struct peer_link *link, const char *address);
/* Adds one of which only the address is known. */
struct peer_link *peer_links_add_seed(struct peer_links *links, const char *address);
/* Begins to dial. */
void peer_link_dial(struct peer_link *link);
/* It is called `name` now. */
void peer_link_rename(struct peer_link *link, const char *own_name, const char *name);
/* The node is gone from the cluster: its connection closes, which the owner hears as a loss, and is never made again. Not from an event of
 * this link. */
void peer_link_end(struct peer_link *link);
/* Frees one that has ended. */
void peer_links_remove(struct peer_links *links, struct peer_link *link);
/* Closes all connections without a word to the owner. */
void peer_links_abandon(struct peer_links *links);
void peer_links_fini(struct peer_links *links);
/* A FRAME_HELLO of a node arrived on a connection that was accepted. True: the connection is a link's now; false: it was answered with a
 * refusal, or is to be closed. */
bool peer_links_accept(struct peer_links *links, struct conn *conn, const struct frame *frame);
/* NULL: none of that id. */
struct peer_link *peer_links_find(const struct peer_links *links, uint64_t node_id);

/* Says hello once more: there is news. */
void peer_link_greet(struct peer_link *link);
/* To be called now and then: says hello on open links on which nothing was heard for a while. Nodes without a group in common send each other
 * nothing, and would not notice that the other machine has lost its power. */
void peer_links_nudge(struct peer_links *links);
/* Asks all connected nodes for a hello, at most once a second. */
void peer_links_probe(struct peer_links *links);
/* False if the link is not open, or if the node has not answered a probe for a second. */
bool peer_link_works(const struct peer_link *link);
/* Whether the other node said, in its last hello, that it reaches the node `node_id`. */
bool peer_link_reaches(const struct peer_link *link, uint64_t node_id);
/* Writes the ids of the nodes whose links do not work, u64 each. Returns the number of bytes. */
size_t peer_links_list_broken(const struct peer_links *links, uint8_t out[8 * LIMIT_NODES]);
/* From now on the link carries Raft messages and requests. */
void peer_link_open(struct peer_link *link);

#endif
