/* Requests on a node. A request lives from the arrival of its frame until its last answer. Requests
 * come from client connections (server/) and from other nodes, which forward them. A "verb" is the
 * type of a request. A "parked" request cannot proceed now and is retried by requests_sweep. A
 * "turn" is one iteration of the node's event loop.
 *
 * The node embeds a struct requests, passes its host to requests_init, and then calls
 * requests_sweep regularly. The handlers of the verbs (struct request_verb in request_private.h)
 * are in a table that is generated from tbl/verbs.def.
 *
 * server/rpc.c passes each client request to request_start, and node/node.c passes those of other
 * nodes to request_from_peer. This module owns a request and frees it after its last answer; the
 * owner of the connection must call request_origin_gone before it frees the origin. Failures,
 * including a passed deadline, are reported to the sender as an answer with an error status. */
#ifndef REQUEST_REQUEST_H
#define REQUEST_REQUEST_H

#include "base/counters.h"
#include "base/gateway_client.h"
#include "base/hlc.h"
#include "base/latency.h"
#include "peer/peer_link.h"
#include "peer/read_index.h"
#include "proto/client.pb-c.h"
#include "replica/groups.h"
#include "request/access.h"
#include "request/settings.h"
#include "request/share/accounts.h"
#include "request/share/bulk_share.h"
#include "request/share/certificate_watch.h"
#include "request/txn/abandoned.h"
#include "request/txn/reservations.h"

/* The sender of requests. The owner of a connection embeds one. */
/* An open connection vouches that its owner of row locks is alive (lock/lock_handover.c). */
struct row_lock_voucher {
    struct list link; /* in row_locks->vouchers while it has an owner */
    uint64_t owner;
};

/* What `cairn clients` shows of a client's connection. The owner of the connection embeds it. */
struct request_client {
    struct list link; /* in requests->clients */
    struct request_origin *origin;
    uint64_t number, since_us;
    uint64_t holder; /* the id with which it holds cache leases, or 0 */
    bool has_stored_list; /* it has put extended attributes (node/sweep_view.h) */
    uint64_t audited_backup; /* a hash of the backup that is in the audit trail, or 0 */
    /* Set by the owner. */
    char program[LIMIT_NAME_BYTES + 1], version[24];
    char host[LIMIT_NAME_BYTES + 2]; /* as the client says, like its pid; empty if it does not */
    uint32_t pid;
    uint64_t expiry_s; /* of its certificate, since 1970; 0 if it has none, or a node's */
};

/* What an origin has caused since the last measurement began (share/verb_top.c). */
struct request_traffic {
    uint64_t requests;
    uint64_t written_bytes, read_bytes; /* the payloads of its requests, and its answers */
};

struct request_origin {
    bool is_node;   /* another node of the cluster */
    bool is_restorer; /* clients only: see request_standby.c */
    struct principal *principal; /* clients only: its credentials; may be NULL */
    struct request_client *client; /* clients only, from requests_add_client on */
    struct account *account;       /* clients only: that of its user, or NULL */
    uint64_t account_seen;         /* the value of access.changes for which that is valid */
    struct list requests;
    struct list row_locks; /* those that end with this connection (lock/row_locks.h) */
    struct row_lock_voucher voucher;
    size_t count, bytes; /* unanswered requests, and the memory that they took on arrival */
    size_t waiting;      /* those of them that may wait for long: see request_set_waiting */
    struct request_traffic traffic;
    struct outflow_origin outflow;
    struct bulk_origin bulk;
    /* Sends an answer. The payload pieces are as for conn_send_pieces, and valid only during the
     * call. */
    void (*respond)(struct request_origin *origin, const struct frame *frame,
                    const struct conn_piece *pieces, size_t count);
    /* Reserves space in a frame that several answers share; see conn_extend. If this is NULL, gets
     * that arrived together are answered one by one. */
    uint8_t *(*extend)(struct request_origin *origin, const struct frame *head, size_t size);
    /* Returns how many bytes of values an answer may have now. This bounds the memory used by a
     * client that does not read its answers. */
    size_t (*room)(struct request_origin *origin);
    /* Closes the connection. Called when there is no memory to answer a request that may have
     * changed something, so that the sender treats the outcome as unknown. */
    void (*abandon)(struct request_origin *origin);
};

void request_origin_init(struct request_origin *origin,
                         void (*respond)(struct request_origin *origin, const struct frame *frame,
                                         const struct conn_piece *pieces, size_t count),
                         size_t (*room)(struct request_origin *origin),
                         void (*abandon)(struct request_origin *origin));

/* Counts the topology changes that this node has proposed: those that have finished, and those
 * among them that may not have been committed. */
struct publications {
    uint64_t ended, failed;
};

/* The parts of the node that verbs may read and change. */
struct request_host {
    struct env *env;
    struct logger *logger;
    struct groups *groups;
    struct store *store; /* NULL until the cluster is formed */
    struct peer_links *links;
    struct read_index *reads;
    struct counters *counters;
    struct latencies *latencies;
    struct hlc *hlc;       /* the node's hybrid logical clock, which stamps log entries */
    uint64_t node_id, started_us;
    uint64_t boot_id; /* random; another one after each start */
    const char *name;
    uint64_t value_bytes_max; /* size limit of a large value */
    uint64_t replaced_ms;     /* how long chunks are kept after their last reference is gone */
    uint64_t upload_ms;       /* how long an upload may be idle */
    struct share_limits shares;
    bool has_host_accounts; /* see node_config */
    struct gateway_clients gateway;
    /* Collects all counters and gauges, including those kept outside `counters`. */
    void (*count)(void *ctx, struct counters *out);
    /* Executes the admin request of VERB_NODE. Returns 0 and appends a description of what will
     * happen to *text, or returns an error. Unless the request only asks for a plan, success means
     * that a new topology has been proposed and that no other proposal is pending. */
    int (*change_node)(void *ctx, const Cairn__V1__NodeRequest *order, struct buf *text,
                       struct err *err);
    const struct publications *publications;
    /* Executes the action of VERB_COMPACT, and fills in the response. */
    void (*compact)(void *ctx, Cairn__V1__CompactRequest__Action action,
                    Cairn__V1__CompactResponse *out);
    struct cache_leases *cache_leases; /* the leases granted to clients */
    /* call before granting one; returns 0, or why none can be granted */
    int (*record_lease)(void *ctx);
    void *ctx;
};

/* Returns the timestamp to put in an answer. It advances even when nothing is proposed. Otherwise
 * the client of an idle cluster would hold an old timestamp, and its next write would look like a
 * retry that comes too late. */
uint64_t request_time(const struct request_host *host);

/* Whether a majority of the group's replicas is on reachable nodes, counting this one. Otherwise
 * nothing can be committed. */
bool request_has_majority(const struct request_host *host, uint32_t group);

struct request_verb;

enum { DECLINED_INDEXES = 64 };

struct requests {
    struct request_host host;
    /* indexed by verb; from tbl/verbs.def unless the owner sets another table */
    const struct request_verb *const *verbs;
    size_t verb_count;
    struct list all;    /* every unanswered struct request */
    struct list parked; /* requests to retry later, such as those without a primary */
    struct list free;
    size_t free_count;
    /* steps of patient transactions that are being proposed here (verb_txn_step.c) */
    struct list patient;
    struct list waiting; /* steps that wait for locks here, oldest first */
    uint64_t proposed_cost; /* of the large steps that are being proposed here */
    /* counts the steps that have left either list or proposed_cost, which may unblock others */
    uint64_t freed;
    size_t delayed_count; /* requests whose writes wait in verb_kv_fetch.c */
    uint32_t freeing;    /* rounds of freeing chunks that are in progress (verb_large.c) */
    struct list watching; /* watch requests that wait for a change (verb_watch.c) */
    struct watch_index *watch_index; /* of those; NULL until there is one */
    uint64_t watched_users;          /* the value of access.changes that they have seen */
    size_t watch_count;              /* of all watch requests */
    struct list clients;             /* struct request_client, oldest first */
    uint64_t client_count, last_client;
    struct certificate_watch certificates;
    struct accounts accounts;
    struct pacing pacing;
    struct outflow outflow;
    struct bulk bulk;
    struct sampler *sampler; /* sampler.h; NULL unless somebody measures */
    /* Requests from and to each other node, indexed by the slot of its link. */
    struct request_peer *peers[LIMIT_NODES];
    /* Slow client requests since the last log line about them. */
    struct {
        uint64_t count, logged_us;
        uint64_t longest_us; /* duration of the slowest one */
        uint16_t verb;       /* its verb */
        uint32_t group;      /* its partition; 0 for none or several */
        char user[LIMIT_NAME_BYTES + 1], address[64], program[LIMIT_NAME_BYTES + 1];
        char key[ACCESS_TEXT_BYTES]; /* its first, escaped */
    } slow;
    struct row_locks *row_locks;     /* lock/row_locks.h */
    struct snapshots *snapshots;     /* snapshot.h */
    struct history_admin *history;   /* verb_history_private.h */
    struct chunk_holds *chunk_holds; /* large/chunk_holds.h */
    struct mounts *mounts;           /* mounts/verb_mounts.h */
    struct count_memos *count_memos; /* count_memo.h */
    struct {                         /* query_page.c */
        uint64_t operations;         /* the node's gets and writes, as of the last page */
        uint64_t short_until_us;     /* until then, pages are short */
    } query_pace;
    struct declined_index {          /* index_page.c: lookups that found too many keys */
        uint64_t hash, until_us;
    } declined_indexes[DECLINED_INDEXES];
    struct access access;            /* set by the owner with access_take */
    /* Set by the owner (node/node_settings.c), and freed by requests_fini. */
    struct setting settings[SETTING_KINDS];
    struct index_list *indexes; /* query/index_definition.h; NULL if none were ever defined */
    struct quota_list *quotas;  /* usage/quota_list.h; NULL if there are none */
    struct meter *meter;        /* usage/meter.h; NULL unless this node measures them */
    /* Set by the owner: less than one of QUOTA_SPARE_PARTS is left on the disk, or
     * history_view.is_full holds. */
    bool is_disk_short;
    /* 0, or the error with which new requests are refused, and its message. The error is
     * ERR_SHUTDOWN or ERR_UNAVAILABLE; with the latter, VERB_STATUS is still answered. */
    int refusal;
    const char *refusal_text;
    struct reservations reservations;
    struct txn_setbacks setbacks;
    struct { /* held_payloads.h */
        struct list all;
        size_t count, bytes;
    } held;
};

/* Copies `host`. Requests are refused until requests_admit is called. */
void requests_init(struct requests *requests, const struct request_host *host);
/* Call these when a link to a node is added or removed. On removal the last link takes over the
 * slot. */
void requests_add_peer(struct requests *requests, struct peer_link *link);
void requests_remove_peer(struct requests *requests, const struct peer_link *link);
/* Frees all requests without answering them. */
void requests_fini(struct requests *requests);
/* From now on accepts new requests (status 0) or refuses them with `status`. `text` is a string
 * constant or NULL. */
void requests_admit(struct requests *requests, int status, const char *text);
/* Answers the open reads of clients with ERR_BUSY. Call when a standby begins to load. */
void requests_refuse_readers(struct requests *requests);
/* Retries parked requests. With `is_expiry`, also ends the requests whose deadline has passed. */
void requests_sweep(struct requests *requests, bool is_expiry);
/* Settles abandoned transactions in the partitions whose primary is here (verb_txn_settle.c). Call
 * periodically. */
void requests_settle(struct requests *requests);
/* Measures the time that the primaries here have served (files/session_judge.h). Call every
 * SERVICE_CLOCK_SAMPLE_US. */
void requests_count_service(struct requests *requests);
/* Adds the secret that signs tickets to a list of users stored by release 0.1.0, if this node is
 * the primary of the control group. Call periodically. */
void requests_add_ticket_secret(struct requests *requests);
/* Proposes the removal of expired keys in the partitions whose primary is here. Call when
 * store_has_due returns true. */
void requests_expire(struct requests *requests, uint64_t now_us);
/* Frees the chunks of large values that are no longer referenced (verb_large.c). Call
 * periodically. */
void requests_free_large(struct requests *requests);
/* What the administration of history needs to know about its node. */
struct history_view {
    /* Bounds on the date, as offsets from the monotonic clock (node/monitor/clock_health.h).
     * earliest_us is 0 if it is unknown. */
    int64_t earliest_us, latest_us;
    bool has_witnesses; /* the bounds rest on other nodes' clocks too */
    bool is_split;      /* the clocks differ, and no majority of them agrees */
    bool is_full;       /* the disk or the store is full, or nearly so */
    uint64_t flushes;   /* counts the completed flushes */
    uint64_t used_bytes; /* of the store */
};
/* Trims history, and on the coordinator continues unfinished changes of rules and named snapshots.
 * Call a few times per second. Returns whether it may have read the store. */
bool requests_tend_history(struct requests *requests, const struct history_view *view);
/* Starts or stops measuring the usage under quotas (usage/meter.c). Call periodically. */
void requests_tend_quotas(struct requests *requests);
enum { QUOTA_SPARE_PARTS = 5 }; /* space is *short* once less than one of these is left */
/* Pins the replicas for a read snapshot that is being taken. Call in each turn, after the replicas
 * have applied what they can. */
void requests_pin(struct requests *requests);
/* Sends watchers the changes since the last call. Call at the end of a turn that applied
 * entries. */
void requests_notify_watchers(struct requests *requests);
/* Sends waiting watchers their new positions, which stay valid across a restart. Call when a flush
 * begins. */
void requests_advance_watchers(struct requests *requests);
/* Sends pending recalls to the holders of cache leases (verb_cache_lease.c). Call before outgoing
 * frames are sent, because writers wait for the holders' replies. */
void requests_notify_holders(struct requests *requests);
/* Passes row locks on to the next primary, or expects them from the last one. Call when a replica's
 * role has changed. */
void requests_follow_role(struct requests *requests, struct replica *replica);
/* Frees the request structs that are kept for reuse. */
void requests_trim(struct requests *requests);

/* CHECKs the invariants of requests at the end of a turn. */
void request_check(const struct requests *requests);

/* Starts the request in a FRAME_REQUEST. The answer goes to origin->respond, either later or during
 * this call (for errors that are found at once). */
void request_start(struct requests *requests, struct request_origin *origin,
                   const struct frame *frame);
/* Whether the admin request only asks, and proposes no topology. */
bool request_is_admin_query(const Cairn__V1__NodeRequest *asked);
/* Admits a client that has said who it is. Returns 0, or an error of share_judge. */
int requests_add_client(struct requests *requests, struct request_origin *origin,
                        struct request_client *client, struct err *err);
/* Call before a client's origin is freed, whether it was admitted or not. */
void requests_remove_client(struct requests *requests, struct request_origin *origin);
/* Call when a sender is gone. Its requests are no longer answered, but writes that have begun
 * continue. */
void request_origin_gone(struct request_origin *origin);

/* Events on the link to another node: it sent a request; it answered a forwarded request; the link
 * was lost (`was_open` says whether it had been established). */
void request_from_peer(struct requests *requests, struct peer_link *link,
                       const struct frame *frame);
void request_forward_answered(struct requests *requests, struct peer_link *link,
                              const struct frame *frame);
void request_peer_lost(struct requests *requests, struct peer_link *link, bool was_open);

#endif
