/* Opening a node and freeing it: its configuration, its cluster's store, log and partitions, in this order. */
#include "base/check.h"
#include "base/value_limits.h"
#include "node/membership/displaced.h"
#include "node/node_private.h"
#include "wire/secret.h"

/* --- The cluster is known */

/* The replicas that are to be here; is_alone: one of them has no other that could help it. */
static size_t list_expected(const struct node *node, struct log_expected *out, bool *is_alone)
{
    size_t count = 0;
    *is_alone = false;
    for (size_t i = 0; i < node->groups.topology->partition_count; i++) {
        const struct topology_partition *group = &node->groups.topology->partitions[i];
        for (int j = 0; j < group->replica_count; j++) {
            if (group->replicas[j].node_id == node->id) {
                out[count++] = (struct log_expected){ group->group, group->replicas[j].id };
                *is_alone = *is_alone || group->replica_count == 1;
            }
        }
    }
    /* The topology may name successors that do not exist yet. They would hide the replicas that the
     * votes file names, whose stores a recovery may need. */
    return node->recovered || node->config.is_offline ? 0 : count;
}

/* Only chunks stay as they are until they are dropped, so only they gain from a file. */
static bool wants_file(void *ctx, const struct blob *payload)
{
    const struct node *node = ctx;
    return payload->size >= node->config.chunk_file_bytes && payload->data[0] == COMMAND_CHUNK;
}

static int open_log(struct node *node, struct err *err)
{
    bool is_alone;
    struct log_expected *expected =
        mem_zalloc((node->groups.topology->partition_count + 1) * sizeof *expected);
    char *directory = mem_printf("%s/log", node->config.data);
    struct log_config config = {
        .env = node->env,
        .logger = node->logger,
        .directory = directory,
        .node_id = node->id,
        .level = node->format_level,
        .cache_bytes = node->config.log_cache_bytes,
        .segment_bytes = node->config.log_segment_bytes,
        .expected = expected,
        .expected_count = list_expected(node, expected, &is_alone),
        .is_alone = is_alone || node->config.is_sole_survivor,
        .keeps_holes = node->config.is_offline,
        .drops_holes = node->recovered ? salvage_drops_holes : NULL,
        .wants_file = wants_file,
    };
    node_hear_log(node, &config);
    memcpy(config.cluster_id, identity_data_id(node), 16);
    int status = log_open(&config, &node->log, err);
    mem_free(expected);
    mem_free(directory);
    return status;
}

static void note_segment(void *ctx, const char *name)
{
    size_t size = strlen(name);
    *(bool *)ctx |= size > 4 && strcmp(name + size - 4, ".log") == 0;
}

static bool has_log(struct node *node)
{
    bool has = false;
    struct err err;
    char *directory = mem_printf("%s/log", node->config.data);
    env_dir_list(node->env, directory, note_segment, &has, &err);
    mem_free(directory);
    return has;
}

/* LMDB is damaged as a whole. The log remembers what this node has promised, so it may go on with
 * an empty store: each replica comes back from its log, if that reaches down to the first entry,
 * else by an image from its peers. Not so a replica without peers: it refuses, and the node stays
 * down. */
static int begin_store_anew(struct node *node, const struct store_config *config, struct err *err)
{
    char *aside;
    LOG_ERROR(node->logger,
              "store: %s; starting with an empty store, which the other replicas will repair",
              err->text);
    int status = store_set_aside(node->env, config->directory, &aside, err);
    if (status == 0) {
        LOG_WARN(node->logger, "store: the damaged store was moved to %s", aside);
        mem_free(aside);
        status = store_open(config, &node->store, err);
    }
    return status;
}

/* LMDB zeroes some 50 bytes for each as a read transaction begins, 200 KB with the store's own limit. A group has
 * its replica's database, and for a while those that images have replaced. 0: the store's own. */
static uint32_t databases_max(const struct node *node)
{
    uint32_t count = 4 * (uint32_t)node->groups.topology->partition_count;
    return count < LIMIT_PARTITIONS_MAX ? count + LIMIT_STORE_STAGES + 16 : 0;
}

static char *find_entry_file(void *ctx, uint32_t group, uint64_t index, const struct blob *payload)
{
    const struct node *node = ctx;
    return log_find_file(node->log, group, index, payload);
}

static int open_store(struct node *node, struct err *err)
{
    char *directory = mem_printf("%s/store", node->config.data);
    struct store_config config = {
        .env = node->env,
        .logger = node->logger,
        .directory = directory,
        .node_id = node->id,
        .level = node->format_level,
        .map_bytes = node->config.map_bytes,
        .spare_bytes = node->config.overlay_bytes + node->config.log_bytes,
        .overlay_bytes_max = node->config.overlay_bytes,
        .flush_transaction_bytes = node->config.flush_transaction_bytes,
        .databases_max = databases_max(node),
        .changes_bytes = node->config.watch_bytes,
        .chunk_file_bytes = node->config.chunk_file_bytes,
        .chunk_file_margin_bytes = 2 * node_log_segment_bytes(node),
        .find_entry_file = find_entry_file,
        .no_sync = node->config.store_no_sync,
    };
    node_hear_store(node, &config);
    memcpy(config.cluster_id, identity_data_id(node), 16);
    int status = store_open(&config, &node->store, err);
    if (status == ERR_CORRUPT && has_log(node) &&
        node->groups.topology->partitions[0].replica_count > 1) {
        status = begin_store_anew(node, &config, err);
    }
    if (status == 0) {
        store_indexes_define(node->store, node->requests.indexes);
        node->requests.host.store = node->store;
    }
    mem_free(directory);
    return status;
}

static void make_host(struct node *node)
{
    node->host = (struct replica_host){
        .env = node->env,
        .logger = node->logger,
        .log = node->log,
        .store = node->store,
        .reserve = node->reserve,
        .budget = &node->budget,
        .move_pace = &node->move_pace,
        .cache_leases = &node->cache_leases,
        .scratch = node->scratch,
        .hash_seed = node->groups.topology->hash_seed,
        .feature_level = node->groups.topology->feature_level,
        .keeps_formats = node->format_level < LEVEL_FLOOR,
        .is_gathered = node->groups.topology->is_gathered,
        .election_timeout_ms = node->config.election_timeout_ms,
        .heartbeat_ms = node->config.heartbeat_ms,
        .hlc = &node->hlc,
        .changes = &node->changes,
        .behind = &node->behind,
        .staged_pace = &node->staged_pace,
        .now_ms = &node->now_ms,
        .cut_level = &node->cut_level,
        .is_tight = &node->is_tight,
        .are_chunks_awaited = &node->are_chunks_awaited,
    };
    node_hear_partitions(node, &node->host);
}

/* Replica ids only grow, and the log takes a group's next replica only after the last has ended. */
static bool has_replica_ended(void *log, uint32_t group, uint64_t replica)
{
    bool is_over;
    uint64_t newest = log_group_replica(log, group, &is_over);
    return replica < newest || (replica == newest && is_over);
}

/* Whether this node can commit entries before it has met another node. */
static bool commits_alone(const struct node *node)
{
    const struct topology *topology = node->groups.topology;
    for (size_t i = 0; !node->config.is_offline && i < topology->partition_count; i++) {
        const struct topology_partition *group = &topology->partitions[i];
        if (group->replica_count == 1 && group->replicas[0].node_id == node->id) {
            return true;
        }
    }
    return false;
}

int node_open_cluster(struct node *node, struct err *err)
{
    node->format_level =
        commits_alone(node) ? node->groups.topology->feature_level : node_stored_level(node);
    node->scratch = MEM_NEW(struct replica_scratch);
    node->images = images_new(node);
    node->scrub = scrub_new(node);
    struct disk_reserve_config reserve = {
        .env = node->env,
        .logger = node->logger,
        .directory = node->config.data,
        .bytes = node->config.reserve_bytes,
        .segment_bytes = node_log_segment_bytes(node),
    };
    node->reserve = disk_reserve_open(&reserve);
    node_load_settings(node);
    /* The store first: a wrong one is refused before the log is recovered, which writes. */
    int status = open_store(node, err);
    if (status == 0) {
        status = open_log(node, err);
    }
    if (status == 0) { /* their folders' names are durable before anything in them is promised */
        status = env_dir_sync(node->env, node->config.data, err);
    }
    if (status == 0) {
        node_look_at_budget(node);
        make_host(node);
        node->data_watch = data_watch_new(node);
        status = node_follow_topology(node, err);
    }
    if (status == 0) {
        store_sample_chunk_files(node->store);
        store_resume_drops(node->store, has_replica_ended, node->log);
    }
    rollback_sleep(node->recall);
    if (status == 0 && node_level_cap(node) != 0) {
        LOG_INFO(node->logger,
                 "event=feature_level_capped level=%u max=%u supported=%d: --feature-level-max "
                 "keeps the features of higher levels off",
                 node->groups.topology->feature_level, node_level_cap(node), LEVEL_KNOWN);
    }
    if (status == 0) {
        node_report_unconverted(node);
        node_check_settings(node); /* before the first client is heard */
        node_follow_role(node);
        requests_admit(&node->requests, 0, NULL);
        lease_grace_begin(node, node->has_joined);
        displaced_begin(node);
    }
    return status;
}

/* --- The process starts */

static void on_round_settled(void *ctx)
{
    node_wake(ctx);
}

static void on_gate_opened(void *ctx, struct lease_gate *gate)
{
    replica_opened(gate);
}

static void on_round_observed(void *ctx, uint32_t group)
{
    struct node *node = ctx;
    node->config.observe_turn(node->config.ctx, group);
}

/* What stands below the node: links to others, read rounds, requests. */
static void begin_parts(struct node *node)
{
    node->links = (struct peer_links){ .env = node->env,
                                       .logger = node->logger,
                                       .hlc = &node->hlc,
                                       .silence_us = 3000 * (uint64_t)node->config.heartbeat_ms,
                                       .events = &node->link_events,
                                       .ctx = node,
                                       .next_question = 1 };
    node_hear_links(&node->link_events);
    node_hear_greetings(&node->link_events);
    node->reads =
        (struct read_index){ .env = node->env,
                             .links = &node->links,
                             .groups = &node->groups,
                             .counters = &node->counters,
                             .changes = &node->changes,
                             .behind = &node->behind,
                             .wake = on_round_settled,
                             .observe = node->config.observe_turn ? on_round_observed : NULL,
                             .ctx = node };
    cache_leases_init(&node->cache_leases, node->env, on_gate_opened, node);
    struct request_host host = { .env = node->env,
                                 .logger = node->logger,
                                 .groups = &node->groups,
                                 .links = &node->links,
                                 .reads = &node->reads,
                                 .counters = &node->counters,
                                 .latencies = &node->latencies,
                                 .hlc = &node->hlc,
                                 .started_us = node->started_us,
                                 .boot_id = node->boot_id,
                                 .name = node->config.name,
                                 .value_bytes_max = node->config.value_bytes,
                                 .replaced_ms = node->config.keep_replaced_ms,
                                 .upload_ms = node->config.upload_ms,
                                 .shares = node->config.shares,
                                 .has_host_accounts = node->config.has_host_accounts,
                                 .gateway = node->config.gateway,
                                 .count = node_count,
                                 .change_node = admin_handle,
        .compact = compaction_serve,
                                 .publications = &node->publications,
                                 .cache_leases = &node->cache_leases,
                                 .record_lease = lease_grace_write,
                                 .ctx = node };
    requests_init(&node->requests, &host);
}

static void copy_config(struct node *node, const struct node_config *config)
{
    node->config = *config;
    struct node_config *own = &node->config;
    own->name = mem_strdup(config->name ? config->name : "n1");
    own->data = mem_strdup(config->data);
    own->listen = mem_strdup(config->listen ? config->listen : "127.0.0.1:7400");
    own->advertise = mem_strdup(config->advertise ? config->advertise : own->listen);
    own->cluster_name = mem_strdup(config->cluster_name ? config->cluster_name : "cairn");
    own->bootstrap = config->bootstrap ? mem_strdup(config->bootstrap)
                                       : mem_printf("%s=%s", own->name, own->advertise);
    own->join = config->join ? mem_strdup(config->join) : NULL;
    own->weight = config->weight ? config->weight : 1;
    own->zone = mem_strdup(config->zone ? config->zone : "");
    own->host = mem_strdup(config->host ? config->host : "");
    own->partitions = config->partitions ? config->partitions : 128;
    own->replicas = config->replicas ? config->replicas : 3;
    own->election_timeout_ms = config->election_timeout_ms ? config->election_timeout_ms : 600;
    own->heartbeat_ms = config->heartbeat_ms ? config->heartbeat_ms : 100;
    own->flush_bytes = config->flush_bytes ? config->flush_bytes : 256 << 20;
    own->flush_idle_ms = config->flush_idle_ms ? config->flush_idle_ms : 2000;
    own->image_chunk_bytes = config->image_chunk_bytes ? config->image_chunk_bytes : 512 << 10;
    own->chunk_file_bytes = config->chunk_file_bytes ? config->chunk_file_bytes : 256 << 10;
    own->value_bytes = config->value_bytes ? config->value_bytes : VALUE_LARGEST_BYTES;
    own->keep_replaced_ms = config->keep_replaced_ms ? config->keep_replaced_ms : 11 * 60 * 1000;
    own->upload_ms = config->upload_ms ? config->upload_ms : 3600 * 1000;
    own->scrub_interval_ms =
        config->scrub_interval_ms ? config->scrub_interval_ms : 24 * 3600 * 1000;
    own->image_bytes_per_second =
        config->image_bytes_per_second ? config->image_bytes_per_second : 64 << 20;
    own->move_bytes_per_second =
        config->move_bytes_per_second ? config->move_bytes_per_second : 4 << 20;
    own->log_bytes = config->log_bytes ? config->log_bytes : 512 << 20;
}

static void free_config(struct node *node)
{
    const char *strings[] = { node->config.name,      node->config.data,
                              node->config.listen,    node->config.advertise,
                              node->config.bootstrap, node->config.cluster_name,
                              node->config.join,      node->config.zone,
                              node->config.host };
    for (size_t i = 0; i < sizeof strings / sizeof *strings; i++) {
        mem_free((void *)strings[i]);
    }
}

static void take_local_token(struct node *node)
{
    struct access *access = &node->requests.access;
    access->has_local_token = node->config.local_token != NULL;
    if (access->has_local_token) {
        secret_hash(span_of_string(node->config.local_token), access->local_token);
        node->config.local_token = NULL; /* the caller's */
    }
}

int node_start(struct env *env, struct logger *logger, const struct node_config *config,
               struct node **out, struct err *err)
{
    CHECK(config->data);
    struct node *node = MEM_NEW(struct node);
    node->env = env;
    node->logger = logger;
    copy_config(node, config);
    node_arm(node);
    node->boot_id = env_random_u64(env);
    node->changes = (node->boot_id >> 2) + 1; /* no other process's */
    node->started_us = node->last_write_us = env_now_us(env);
    begin_parts(node);
    node->join = join_new(node);
    node->trust = trust_new(node);
    node->addresses = address_check_new(node);
    take_local_token(node);
    int status = env_dir_make(env, node->config.data, err);
    if (status == 0) {
        status = env_dir_lock(env, node->config.data, err);
    }
    if (status == 0) {
        status = genesis_start(node, err);
    }
    if (status != 0) {
        node->is_stopped = true;
        node_abandon(node);
        return status;
    }
    env_timer_start(env, &node->tick, NODE_TICK_US);
    *out = node;
    return 0;
}

void node_abandon(struct node *node)
{
    node->is_stopped = true;
    env_timer_stop(node->env, &node->tick);
    read_index_stop(&node->reads);
    peer_links_abandon(&node->links);
    requests_fini(&node->requests);
    data_watch_free(node->data_watch);
    if (node->log) {
        log_close(node->log);
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            replica_close(node->groups.replicas[i]);
        }
    }
    node_follow_fini(node);
    cache_leases_fini(&node->cache_leases);
    images_free(node->images);
    scrub_free(node->scrub);
    join_free(node->join);
    trust_free(node->trust);
    address_check_free(node->addresses);
    mem_free(node->next_revoked);
    salvage_fini(node);
    buf_fini(&node->told_sizes);
    if (node->store) {
        store_close(node->store);
    }
    if (node->reserve) {
        disk_reserve_close(node->reserve);
    }
    read_index_fini(&node->reads);
    peer_links_fini(&node->links);
    genesis_fini(node);
    rollback_free(node->recall);
    list_remove(&node->turn.link);
    topology_unref(node->groups.topology);
    buf_fini(&node->groups.packed);
    mem_free(node->groups.replicas);
    mem_free(node->quiet_until_ms);
    mem_free(node->leads);
    mem_free(node->awake);
    mem_free(node->groups.leaders);
    mem_free(node->scratch);
    free_config(node);
    mem_free(node);
}
