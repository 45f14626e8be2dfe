/* The topology: immutable picture of nodes, partitions, replicas and preferred primaries, with an epoch. Shared by nodes and
 * clients. No I/O, no clock. The packed form is control.proto Topology. */
#ifndef CLUSTER_TOPOLOGY_H
#define CLUSTER_TOPOLOGY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/fingerprint.h"
#include "base/limits.h"
#include "cluster/standby.h"

enum { TOPOLOGY_REVOKED_MAX = 2048 }; /* about 200 KiB; the topology travels in one message */

struct topology_revocation {
    struct fingerprint fingerprint;
    char name[LIMIT_NAME_BYTES + 1]; /* for people */
    bool is_removal;                 /* the certificate of a node that was removed */
    uint64_t removed_us; /* it also revokes the node certificates for `name` from before; 0: none */
};

/* A node's --weight option, as greetings and the topology carry it. */
enum {
    WEIGHT_OPTION_UNKNOWN = 0,
    WEIGHT_OPTION_ABSENT = 1,
    WEIGHT_OPTION_BASE = 2, /* plus the option's value */
};

struct topology_node {
    uint64_t id;
    char *name, *address, *host, *zone;
    char *former_name; /* its name before its successor took that; NULL: it has had no other */
    struct fingerprints certificate; /* see node/membership/revocations.h */
    uint32_t weight; /* 0: it is to hold nothing */
    uint32_t former_weight; /* before it was drained; 0: it wasn't */
    uint32_t weight_option; /* with which the node last started: WEIGHT_OPTION_… */
    bool is_leaving; /* removed as soon as no group has it as a member */
    uint64_t leaving_us; /* with is_leaving: when its removal was requested; 0: not recorded */
    bool is_replaced; /* it was away for long: others hold its share until it is back */
};

struct topology_replica {
    uint64_t id, node_id;
};

struct topology_partition {
    uint32_t group;
    uint64_t prefix; /* leading bits of the hash, left-aligned */
    uint32_t bits;
    /* Who is to hold it; the first one's node is preferred as primary. Its group changes towards that, and says itself who its members are. */
    struct topology_replica replicas[LIMIT_REPLICAS];
    int replica_count;
    uint64_t since; /* the epoch that first named others than the group began with; 0: none has, so these are they */
};

/* What remains of the check of references after a recovery (client/repair/references.h). Only
 * `cairnd recover` raises it. These numbers are stored. */
enum check_stage {
    CHECK_DONE,
    CHECK_KEYS,   /* the link counts are right, but the broken keys are not known yet */
    CHECK_COUNTS, /* link counts may be wrong, so no transaction may change one */
};

struct topology {
    uint32_t references;
    uint64_t epoch;
    uint8_t cluster_id[16];
    char *cluster_name;
    uint64_t hash_seed;
    uint32_t replicas;
    uint32_t feature_level;
    bool has_users; /* a node that has not heard yet who they are lets nobody in */
    bool is_paused; /* no partition moves for the sake of balance */
    bool is_gathered; /* partitions on the same nodes share a primary (primaries.h) */
    enum standby_role standby_role;
    uint64_t standby_turn;
    bool needs_balance;  /* nodes, weights or zones changed, and the load is not evened out yet */
    uint64_t held_below; /* moves to replicas with smaller ids, planned before the pause, wait */
    uint64_t versions_above; /* after a recovery: each primary lifts its partition's versions above that */
    enum check_stage check_stage;
    uint64_t broken_keys; /* how many the last check has found */
    uint64_t next_replica_id;
    struct topology_node *nodes;
    size_t node_count;
    struct topology_revocation *revoked;
    size_t revoked_count;
    struct topology_partition *partitions; /* [0] is the control group; the others by prefix, covering the hash space */
    size_t partition_count;
};

/* A standby is checked after its promotion. Until then its restorer repairs it. */
static inline bool topology_needs_check(const struct topology *topology)
{
    return topology->check_stage != CHECK_DONE && !standby_is_active(topology->standby_role);
}

/* Unpacks and validates (prefixes cover the space without overlap, replicas name known nodes, bounds). One reference. */
int topology_unpack(struct span packed, struct topology **out, struct err *err);
void topology_pack(const struct topology *topology, struct buf *out);
struct topology *topology_ref(struct topology *topology);
void topology_unref(struct topology *topology); /* NULL allowed */

/* The partition that a key belongs to: index into partitions (>= 1). Binary search over prefixes; exact table when all have equal bits. */
size_t topology_locate(const struct topology *topology, struct span key);
const struct topology_partition *topology_find_group(const struct topology *topology, uint32_t group);
/* Whether both name the same replicas, in any order; whether they name replicas on the same nodes. */
bool topology_has_same_replicas(const struct topology_partition *one, const struct topology_partition *other);
bool topology_has_same_nodes(const struct topology_partition *one, const struct topology_partition *other);
const struct topology_node *topology_find_node(const struct topology *topology, uint64_t node_id);
const struct topology_node *topology_find_name(const struct topology *topology, const char *name);
/* Whether the certificate or its key is revoked. */
bool topology_revokes(const struct topology *topology, const struct fingerprints *certificate);
/* Returns the name for which the node's certificates were issued. */
const char *topology_first_name(const struct topology_node *node);
/* Returns the time of the latest removal of a node with this name, finished or not, or 0. A new
 * certificate for that name carries it (base/issuance.h). */
uint64_t topology_last_removal_us(const struct topology *topology, const char *name);

#endif
