/* A few simulated nodes without faults; see small_cluster.h. */
#include "sim/scenarios/small_cluster.h"

#include <ftw.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "server/server.h"

enum { REPLICAS = 3, SECOND_US = 1000 * 1000 };

static void quiet(void *ctx, enum logger_level level, const char *text)
{
}

static void on_stopped(void *ctx, int status, const char *text)
{
    ((struct test_node *)ctx)->has_stopped = true;
    if (status != 0) {
        printf("# a node stopped: %s\n", text);
    }
}

static void make_node(struct small_cluster *cluster, uint32_t number)
{
    struct test_node *node = &cluster->nodes[number];
    node->data = mem_printf("%s/%s", cluster->directory, node->name);
    node->disk = disk_new(number + 1, 1ull << 40);
    disk_prepare(node->disk, node->data);
    CHECK(mkdir(node->data, 0700) == 0);
    node->env =
        env_sim_new(&cluster->schedule, &cluster->network, node->disk, number, node->host, 7);
    node->env->env.gates = &node->gates;
    node->env->is_real_too = true;
    if (cluster->cold_seed != 0) {
        env_sim_make_cold(node->env, 4, random_stream(cluster->cold_seed, number));
    }
    node->logger = (struct logger){ .level = LOGGER_ERROR, .write = quiet };
}

void small_cluster_boot(struct small_cluster *cluster, uint32_t number)
{
    struct test_node *node = &cluster->nodes[number];
    env_sim_boot(node->env);
    struct node_config config = {
        .name = node->name,
        .data = node->data,
        .listen = node->address,
        .bootstrap = cluster->bootstrap,
        .insecure = true,
        .cluster_name = cluster->name,
        .partitions = cluster->partitions ? cluster->partitions : 16,
        .replicas = cluster->replicas ? cluster->replicas : REPLICAS,
        .keep_replaced_ms = cluster->keep_replaced_ms,
        .flush_bytes = 64 << 10,
        .overlay_bytes = 64 << 20,
        .flush_idle_ms = 200,
        .log_bytes = 1 << 20,
        .log_segment_bytes = 512 << 10,
        .log_cache_bytes = 64 << 10,
        .map_bytes = 256 << 20,
        .scrub_interval_ms = 60000,
        .image_chunk_bytes = 4 << 10,
        .image_bytes_per_second = 64 << 20,
        .store_no_sync = true,
        .on_stopped = on_stopped,
        .ctx = node,
    };
    struct err err = { 0 };
    int status = server_start(&node->env->env, &node->logger, &config, &node->server, &err);
    CHECK(status == 0);
}

void small_cluster_run(struct small_cluster *cluster, uint64_t us)
{
    uint64_t until_us = cluster->schedule.now_us + us;
    struct schedule_event *event;
    while ((event = schedule_next(&cluster->schedule, until_us)) != NULL) {
        env_sim_step(&cluster->schedule, event);
    }
}

void small_cluster_begin(struct small_cluster *cluster, const char *name)
{
    char *endpoints = cluster->endpoints, *bootstrap = cluster->bootstrap;
    cluster->name = name;
    cluster->node_count = cluster->node_count ? cluster->node_count : SMALL_CLUSTER_NODES;
    CHECK(cluster->node_count <= SMALL_CLUSTER_NODES_MAX);
    snprintf(cluster->directory, sizeof cluster->directory, "%s/cairn-%s-%d",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp", name, (int)getpid());
    CHECK(mkdir(cluster->directory, 0700) == 0);
    schedule_init(&cluster->schedule, SECOND_US);
    network_init(&cluster->network, &cluster->schedule, 7);
    cluster->network.cut_percent = 20;
    cluster->network.window_bytes = 256 << 10;
    cluster->random = random_stream(7, 1);
    for (uint32_t i = 0; i < NETWORK_MACHINES_MAX; i++) {
        for (uint32_t j = 0; j < NETWORK_MACHINES_MAX; j++) {
            cluster->network.latency_us[i][j] = 100;
        }
    }
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        struct test_node *node = &cluster->nodes[i];
        snprintf(node->name, sizeof node->name, "n%u", i + 1);
        snprintf(node->host, sizeof node->host, "127.0.0.%u", i + 1);
        snprintf(node->address, sizeof node->address, "127.0.0.%u:7400", i + 1);
        size_t used = strlen(bootstrap);
        snprintf(bootstrap + used, sizeof cluster->bootstrap - used, "%s%s=%s", i ? "," : "",
                 node->name, node->address);
        used = strlen(endpoints);
        snprintf(endpoints + used, sizeof cluster->endpoints - used, "%s%s", i ? "," : "",
                 node->address);
    }
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        make_node(cluster, i);
        small_cluster_boot(cluster, i);
    }
}

static int remove_one(const char *path, const struct stat *stat, int type, struct FTW *ftw)
{
    return remove(path);
}

void small_cluster_end(struct small_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        struct test_node *node = &cluster->nodes[i];
        env_sim_kill(node->env, ENV_SIM_CRASH);
        server_abandon(node->server);
        env_sim_reap(node->env);
    }
    network_fini(&cluster->network);
    for (uint32_t i = 0; i < cluster->node_count; i++) {
        env_sim_free(cluster->nodes[i].env);
        disk_free(cluster->nodes[i].disk);
        mem_free(cluster->nodes[i].data);
    }
    nftw(cluster->directory, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}
