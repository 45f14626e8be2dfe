/* The request: one frame's question, from its arrival to its answer, or answers. Clients' connections (server/) and other nodes (forwarded
 * requests) enter here.
 *
 * The node embeds a struct requests, fills in its host, and from then on sweeps it. What a verb does with a request stands in the table
 * that tbl/verbs.def makes (request_private.h, struct request_verb). */
#ifndef REQUEST_REQUEST_H
#define REQUEST_REQUEST_H

#include "base/counters.h"
#include "base/hlc.h"
#include "base/latency.h"
#include "peer/peer_link.h"
#include "peer/read_index.h"
#include "proto/client.pb-c.h"
#include "replica/groups.h"
#include "request/access.h"

/* Who asks. Embedded by the owner of a connection. */
struct request_origin {
    bool is_node; /* another node of the cluster */
    uint32_t level; /* of a client: the highest feature level that it knows, 0: none beyond the first */
    struct principal *principal; /* of a client: what it showed; NULL: nothing */
    struct list requests;
    size_t count, bytes; /* unanswered, and their values */
    /* The answer; payload pieces as conn_send_pieces takes them, valid during the call. */
    void (*respond)(struct request_origin *origin, const struct frame *frame, const struct conn_piece *pieces, size_t count);
    /* Room in an answer that others share, see conn_extend. NULL: gets that came together are answered one by one. */
    uint8_t *(*extend)(struct request_origin *origin, const struct frame *head, size_t size);
    /* How many bytes of values an answer may have now, so that who does not read costs bounded memory. */
    size_t (*room)(struct request_origin *origin);
    /* There is no memory for the answer of a request that may have changed something: closes the connection, so that the asker
     * knows that it knows nothing. */
    void (*abandon)(struct request_origin *origin);
};

void request_origin_init(struct request_origin *origin,
                         void (*respond)(struct request_origin *origin, const struct frame *frame,
                                         const struct conn_piece *pieces, size_t count),
                         size_t (*room)(struct request_origin *origin),
                         void (*abandon)(struct request_origin *origin));

/* Of the topologies that this node has proposed: how many have ended, and how many of them may not have been committed. */
struct publications {
    uint64_t ended, failed;
};

/* What requests see of their node: all that a verb may know and change. */
struct request_host {
    struct env *env;
    struct logger *logger;
    struct groups *groups;
    struct peer_links *links;
    struct read_index *reads;
    struct counters *counters;
    struct latencies *latencies;
    const struct hlc *hlc; /* the log's time as the node knows it */
    uint64_t node_id, started_us;
    const char *name;
    uint64_t value_bytes_max; /* what large values may have */
    uint64_t replaced_ms;     /* how long their bytes stay when nothing refers to them any more */
    uint64_t upload_ms;       /* how long an upload may be left alone */
    /* All counters and gauges, those included that are kept elsewhere. */
    void (*count)(void *ctx, struct counters *out);
    /* What VERB_NODE asks for: 0, and appends to *text what will happen; or an error. But for a plan, a topology has been proposed then, and no other
     * one is on its way. */
    int (*change_node)(void *ctx, const Cairn__V1__NodeRequest *order, struct buf *text, struct err *err);
    const struct publications *publications;
    struct cache_leases *cache_leases; /* to holders */
    int (*record_lease)(void *ctx);     /* before one is given: 0, or why none can be */
    void *ctx;
};

/* The time that an answer tells: not only what was proposed. A client of a cluster at rest would hold an old time, and its next write
 * would look like a retry that comes too late. */
uint64_t request_time(const struct request_host *host);

/* Whether a majority of the group's replicas lies on nodes that are connected, this one included. Where not, nothing can be committed. */
bool request_has_majority(const struct request_host *host, uint32_t group);

struct request_verb;

struct requests {
    struct request_host host;
    const struct request_verb *const *verbs; /* by number; the table of tbl/verbs.def, if the owner sets no other */
    size_t verb_count;
    struct list all;    /* all unanswered, struct request */
    struct list parked; /* those that find no primary now */
    struct list free;
    size_t free_count;
    struct list patient; /* steps of patient transactions that are proposed here (verb_txn_step.c) */
    struct list waiting; /* steps that wait for locks here, oldest first */
    uint64_t freed;      /* counts the steps that have left either list: others may go on */
    uint32_t freeing;     /* rounds of freeing large values that are under way (verb_large.c) */
    struct list watching; /* those that wait for a change (verb_watch.c), */
    uint64_t watched;     /* who have seen all up to here, as changes_end says */
    /* Other nodes, by the slot of their links: what they ask here, and what they are asked. */
    struct request_peer *peers[LIMIT_NODES];
    /* Clients' requests that took long, since that was logged last. */
    struct {
        uint64_t count, logged_us;
        uint64_t longest_us; /* the slowest of them, */
        uint16_t verb;       /* what it was, */
        uint32_t group;      /* and of which partition; 0: of none, or of several */
    } slow;
    struct snapshots *snapshots; /* snapshot.h */
    struct count_memos *count_memos; /* count_memo.h */
    struct access access; /* the owner's to set, by access_take */
    /* 0, or why none is taken on: ERR_SHUTDOWN, ERR_UNAVAILABLE (VERB_STATUS is answered then), and what people are told. */
    int refusal;
    const char *refusal_text;
};

/* host is copied; nothing is taken on before requests_admit. */
void requests_init(struct requests *requests, const struct request_host *host);
/* A link was added; one has ended, and the last takes its slot. */
void requests_add_peer(struct requests *requests, struct peer_link *link);
void requests_remove_peer(struct requests *requests, const struct peer_link *link);
/* Frees all requests without an answer. */
void requests_fini(struct requests *requests);
/* From now on requests are taken on (status 0), or refused; text: a constant, or NULL. */
void requests_admit(struct requests *requests, int status, const char *text);
/* Looks again at those that are parked; is_expiry: ends those whose deadline has passed, too. */
void requests_sweep(struct requests *requests, bool is_expiry);
/* Settles transactions that others left behind in groups that are led here (verb_txn_settle.c). To be called now and then. */
void requests_settle(struct requests *requests);
/* Adds the secret that signs tickets to a list of users that release 0.1.0 has stored, if the
 * control group is led here. To be called now and then. */
void requests_add_ticket_secret(struct requests *requests);
/* Proposes the removal of keys whose end has come, in groups that are led here. To be called when store_has_due says so. */
void requests_expire(struct requests *requests, uint64_t now_us);
/* The same for the bytes of large values that nothing refers to any more (verb_large.c). */
void requests_free_large(struct requests *requests);
/* In each turn, when replicas have applied what they can: pins them for a snapshot that is being taken. */
void requests_pin(struct requests *requests);
/* Tells watchers what has changed since the last call. To be called when entries were applied, at the turn's end. */
void requests_tell_watchers(struct requests *requests);
/* A flush begins: sends waiting watchers their new places, which stay valid across a restart. */
void requests_advance_watchers(struct requests *requests);
/* The same for those who keep what they read: what they are to drop (verb_promise.c). Before frames leave, since others wait for their answers. */
void requests_tell_holders(struct requests *requests);
/* Gives back the memory of requests that are kept for reuse. */
void requests_trim(struct requests *requests);

/* CHECKs the invariants of requests at the end of a turn. */
void request_check(const struct requests *requests);

/* Takes on a FRAME_REQUEST. Its answer comes by origin->respond, later or within the call (errors that are found at once). */
void request_start(struct requests *requests, struct request_origin *origin, const struct frame *frame);
/* The asker is gone: nothing of its requests is answered any more. Writes that were begun go on. */
void request_origin_gone(struct request_origin *origin);

/* Another node asks here; it has answered what was forwarded to it; its link was lost, which was open or not. */
void request_from_peer(struct requests *requests, struct peer_link *link, const struct frame *frame);
void request_forward_answered(struct requests *requests, struct peer_link *link, const struct frame *frame);
void request_peer_lost(struct requests *requests, struct peer_link *link, bool was_open);

#endif
