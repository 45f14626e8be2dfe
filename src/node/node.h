/* The node: one running member of a cluster. Owns the log, the store, the groups and the connections; everything hangs off
 * struct node, so that one process can host many. All work happens on its env's loop thread.
 *
 *   node_start → (forms or finds its cluster, elects, serves) → node_stop → on_stopped
 *   node_abandon at any time: frees everything at once as if the process had died; nothing more is written.
 *
 * A node does not listen: server/server.h opens the door and starts the node behind it. That is what daemon and simulator use. */
#ifndef NODE_NODE_H
#define NODE_NODE_H

#include "base/err.h"
#include "base/gateway_client.h"
#include "base/logger.h"
#include "base/share/share.h"
#include "env/env.h"

enum { NODE_LOG_SEGMENTS_LEAST = 10 }; /* the log's budget is at least this, whatever log_bytes is */

struct node;
struct tls_env;
struct tls_trust;

/* All strings are borrowed until node_start returns, then copied. Zero and NULL mean the default named in tbl/params.def. */
struct node_config {
    const char *name;          /* n1; required unless standalone */
    const char *data;          /* folder; required */
    const char *listen;        /* 127.0.0.1:7400 */
    const char *advertise;     /* what others connect to; listen's address by default */
    const char *bootstrap;     /* "n1=HOST:PORT,n2=…": the first nodes */
    const char *join;          /* "HOST:PORT,…": nodes of a cluster that takes this one in, if its folder is empty; NULL: none */
    uint32_t weight;           /* its share of the partitions; 0: one */
    bool has_weight;           /* --weight was given, so a change of it applies to a member too */
    bool joins_empty;          /* it takes none before it is given a weight */
    const char *zone, *host;   /* where it is; NULL: keep what the cluster knows; "-": clear that */
    bool standalone;           /* a cluster of one */
    bool is_exposed;           /* its address is not loopback, so other machines may call it */
    bool insecure;             /* may listen elsewhere than on loopback */
    const char *cluster_name;
    uint32_t partitions, replicas;
    uint32_t election_timeout_ms, heartbeat_ms;
    uint64_t replace_after_ms; /* a node that is away for so long is replaced; 0: never */
    uint64_t flush_bytes;      /* overlay bytes that start a flush */
    uint64_t flush_transaction_bytes; /* see store.h; 0: its default; smaller for tests and the simulator */
    uint64_t flush_idle_ms;    /* flush what is there when nothing was written for so long */
    uint64_t log_bytes;        /* live log bytes that start a flush */
    uint64_t log_segment_bytes; /* 0: LIMIT_LOG_SEGMENT_BYTES; smaller for tests and the simulator */
    uint64_t overlay_bytes;    /* admission ends here */
    uint64_t map_bytes;        /* LMDB's map */
    uint64_t image_bytes_per_second; /* read for replicas that need an image, over all of them */
    uint64_t move_bytes_per_second;  /* the same, with entries, for moves while clients keep the node busy */
    uint64_t reserve_bytes;    /* kept on the disk for when it is full, see disk_reserve.h */
    uint64_t log_cache_bytes;        /* payloads that the log keeps in memory; 0: log.h's default; smaller for tests and the simulator */
    uint64_t watch_bytes;      /* memory for what changed last, from which watchers are told */
    struct share_limits shares;
    struct gateway_clients gateway; /* zeroed if the node has no HTTP gateway */
    uint64_t value_bytes;      /* largest value that clients may store */
    uint64_t whole_bytes;      /* largest value that clients read into memory; 0: any */
    uint64_t keep_replaced_ms; /* how long the bytes of large values stay when they were replaced or deleted */
    uint64_t upload_ms;        /* how long a client may leave an upload alone; 0: an hour; shorter for tests and the simulator */
    uint32_t chunk_file_bytes; /* chunks of this size and more get files; 0: 256 KiB; smaller for the simulator */
    uint32_t image_chunk_bytes;      /* a piece of an image; 0: 512 KiB; smaller for tests and the simulator */
    uint64_t scrub_interval_ms;      /* in which the stores of all replicas here are read and checked once */
    uint64_t compact_after_ms; /* see compaction.h; 0: only on request */
    uint64_t compact_bytes;    /* the least free space worth a compaction; 0: none is */
    bool has_host_accounts;    /* the simulator only: each client's host is paced like a user */
    bool store_no_sync;        /* the simulator only */
    bool is_offline;           /* opens its folder and calls nobody: salvage.h */
    bool is_sole_survivor;     /* with is_offline: fails on lost log records, as a node without peers does */
    const char *local_token;   /* who shows it is an administrator here, whatever the users say; NULL: none */
    struct tls_env *tls;       /* the TLS layer of the node's env; outlives the node; NULL: no TLS */
    const char *join_names;    /* --tls-join-names; NULL: any certificate may join */
    uint32_t feature_level_max; /* the highest level that it announces and accepts; 0: LEVEL_KNOWN */
    /* Every applied entry, for the simulator's checkers; NULL in production. */
    void (*observe)(void *ctx, uint32_t group, uint64_t index, uint64_t term, struct span payload);
    /* With observe: an image took the place of all entries up to index. */
    void (*observe_image)(void *ctx, uint32_t group, uint64_t index, uint64_t term);
    /* With observe: a replica takes its turn, as it does after everything that happened to its core. */
    void (*observe_turn)(void *ctx, uint32_t group);
    /* With TLS: members or revocations have changed. `trust` is borrowed for the call. NULL allowed. */
    void (*on_trust)(void *ctx, const struct tls_trust *trust);
    /* For the metric log_lines_dropped. NULL allowed. */
    uint64_t (*count_dropped_lines)(void);
    /* The node stopped: after node_stop (status 0), or by itself because it can't go on (a failed disk, another cluster's data): the
     * process ends with a failure. The node is still to be freed with node_abandon, not inside this call. */
    void (*on_stopped)(void *ctx, int status, const char *text);
    void *ctx;
};

int node_start(struct env *env, struct logger *logger, const struct node_config *config, struct node **out, struct err *err);
/* Hands its primaries over, makes the log durable, stops. on_stopped follows within a few seconds. */
void node_stop(struct node *node);
void node_abandon(struct node *node);
/* A FRAME_HELLO with a node id arrived on a connection that the server accepted. True: the connection is the node's now; false: it
 * was answered with a refusal, or is to be closed. */
struct conn;
struct frame;
bool node_accept_peer(struct node *node, struct conn *conn, const struct frame *frame);
/* Replaces node_config.join_names. */
void node_set_join_names(struct node *node, const char *patterns);
/* What serves the requests of clients. */
struct requests;
struct requests *node_requests(struct node *node);
/* What a client's hello is answered with: cluster id (16 bytes, NULL until the cluster is formed), node id, boot id, time. */
const uint8_t *node_cluster_id(const struct node *node);
uint64_t node_id(const struct node *node);
uint64_t node_boot_id(const struct node *node);
uint64_t node_value_bytes(const struct node *node); /* the most that it takes */
uint64_t node_whole_bytes(const struct node *node);
const char *node_name(const struct node *node);
uint64_t node_epoch(const struct node *node);
size_t node_cluster_size(const struct node *node); /* 0 until the cluster is formed */
uint64_t node_time(const struct node *node);
/* The server tells how many clients are connected, and of frames that it refused. */
void node_count_client(struct node *node, int change);
void node_count_refused(struct node *node);
/* State as an object tree, for SIGUSR1 and tests. */
void node_dump(const struct node *node, struct buf *out);
/* All counters and gauges, and how long things took since the start. */
struct counters;
struct latencies;
void node_measure(struct node *node, struct counters *counters, struct latencies *latencies);
/* Copies the load of its busiest users, and returns their number. */
size_t node_measure_users(const struct node *node, struct share_load out[SHARE_USERS_REPORTED]);
/* Packs the quotas that need attention into QUOTA_ALARMS_BYTES (base/quota.h). Returns the size. */
size_t node_list_quota_alarms(const struct node *node, uint8_t *out);
/* Whether it knows its cluster and every group it holds has a leader: for sd_notify and tests. */
bool node_is_ready(const struct node *node);
/* For load balancers: like node_is_ready, but also true for groups whose primary is behind a cut
 * link, because clients reach it through another node (node/monitor/reach.h). */
bool node_serves(const struct node *node);
/* The same for a node that has served until now. It bridges elections, handovers and the opening of
 * new replicas. These happen on all nodes at once, and requests only wait for them. */
bool node_still_serves(const struct node *node);
/* Writes the names of the nodes that this one cannot reach, such as "n2, n3", or "". */
void node_list_unreachable(const struct node *node, char *out, size_t size);
/* Whether the check of references after a recovery remains to be done. If so, *is_turn says whether
 * this node is to run it now. */
bool node_awaits_check(const struct node *node, bool *is_turn);
/* Whether the cluster has users, so that clients are judged by their rights. */
bool node_has_users(const struct node *node);

#endif
