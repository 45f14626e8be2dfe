/* A few simulated nodes without faults, for the scripted scenarios of the self-test. */
#ifndef SIM_SMALL_CLUSTER_H
#define SIM_SMALL_CLUSTER_H

#include "base/logger.h"
#include "base/mem.h"
#include "sim/env/env_sim.h"

/* The nodes are the network's first machines. The others are free for clients. */
enum { SMALL_CLUSTER_NODES = 3, SMALL_CLUSTER_NODES_MAX = 20 };

struct small_cluster {
    struct schedule schedule;
    struct network network;
    struct random random;
    char directory[96], bootstrap[512], endpoints[512];
    const char *name;
    uint32_t node_count; /* may be set before small_cluster_begin; 0: SMALL_CLUSTER_NODES */
    uint32_t partitions; /* likewise; 0: 16 */
    uint32_t replicas;   /* likewise; 0: 3 */
    uint64_t cold_seed;  /* likewise; 0: no cold reads */
    uint32_t keep_replaced_ms; /* likewise; 0: the default */
    struct test_node {
        char name[16], host[32], address[48], *data;
        struct env_sim *env;
        struct disk *disk;
        struct server *server;
        struct logger logger;
        struct mem_gates gates;
        bool has_stopped;
    } nodes[SMALL_CLUSTER_NODES_MAX];
};

/* Starts the nodes of a zeroed cluster. They need some seconds to form it. */
void small_cluster_begin(struct small_cluster *cluster, const char *name);
/* Starts a node whose process has ended. */
void small_cluster_boot(struct small_cluster *cluster, uint32_t number);
void small_cluster_run(struct small_cluster *cluster, uint64_t us);
/* Kill the clients first. Afterwards free them, and then the schedule. */
void small_cluster_end(struct small_cluster *cluster);

#endif
