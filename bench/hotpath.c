/* Drives the hot paths for bench/hotpath, which counts their instructions under callgrind: production code from `server` down and the
 * client library's core, three nodes and CLIENTS callers in one thread over the simulator's env (t/sim/README.md), so that a build
 * always counts the same. No faults, a quick network, one request in flight a client unless a phase says otherwise.
 *
 * Each phase collects only while chosen processes run, and is dumped under its own name with what it did: "put 4000 …". What the
 * simulator itself takes (disk, network, time) is in the dump; bench/hotpath leaves it out by where its functions stand.
 *
 * Not counted: the kernel, env_uv*.c and the client's sockets, which the simulator replaces, and LMDB's waiting for the disk.
 *
 * --train: the same, then what is not counted but is to be quick as well (more scans, medium and large values pipelined, deletes). `make release`
 * learns from it where the time goes: one thread and virtual time, so the same sources give the same profile.
 *
 * --indexes: only puts of JSON records and their flushes, without and with indexes.
 *
 * --gets, --sampled-gets: only seconds with gets, without or with a measurement for `cairn top`.
 * They are two runs, so that the nodes' periodic work falls into the same seconds. */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>


/* The release build needs only --train, and must work without valgrind. */
#if __has_include(<valgrind/callgrind.h>)
#include <valgrind/callgrind.h>
#define CAN_COUNT true
#else
#define CAN_COUNT false
#define CALLGRIND_TOGGLE_COLLECT (void)0
#define CALLGRIND_START_INSTRUMENTATION (void)0
#define CALLGRIND_STOP_INSTRUMENTATION (void)0
#define CALLGRIND_DUMP_STATS_AT(text) (void)(text)
#endif

#include "base/check.h"
#include "base/mem.h"
#include "client/core.h"
#include "node/node_private.h"
#include "proto/client.pb-c.h"
#include "proto/control.pb-c.h"
#include "query/index_definition.h"
#include "server/server.h"
#include "sim/env/caller.h"
#include "sim/env/env_sim.h"
#include "wire/frame.h"

enum {
    NODES = 3,
    CLIENTS = NETWORK_MACHINES_MAX - NODES - 1,
    PIPELINE_MAX = 16,
    KEYS = 20000,
    DELETED_MAX = 500,
    SECOND_US = 1000 * 1000,
    FORM_MAX_US = 30 * SECOND_US,
    PHASE_MAX_US = 120 * SECOND_US,
    VALUE_BYTES_MAX = 10240,
    DISK_BYTES = 1 << 30,
    SEGMENT_BYTES = 4 << 20,
    MAP_BYTES = 512 << 20,
    LATENCY_US = 30,
    GRAIN_US = 100, /* what arrives within it shares a turn of a loop, as on a busy machine */
    FLUSH_IDLE_MS = 1000,
    SEED = 1,
};

/* Samples the checks of invariants, as a release build does (base/check.h). */
const bool check_turns = false;

enum { ALL = -1, NONE = -2 }; /* machines to collect; else the index of the only one */

struct client;

/* One request in flight. */
struct slot {
    struct client *client;
    uint64_t id;
};

struct phase {
    const char *name;
    enum cairn_verb verb;
    enum cairn_consistency consistency;
    uint32_t operations, pipeline, value_bytes;
    int only_primary; /* of that node's partitions only; -1: of all */
    int collect;
};

struct cluster {
    struct schedule schedule;
    struct network network;
    struct cluster_node {
        struct cluster *cluster;
        char name[8], address[32], data[96];
        struct disk *disk;
        struct env_sim *env;
        struct server *server;
        struct schedule_event start;
    } nodes[NODES];
    struct client {
        struct cluster *cluster;
        struct caller caller;
        struct schedule_event begin; /* of a phase */
        struct slot slots[PIPELINE_MAX];
    } clients[CLIENTS];
    char scratch[64], bootstrap[128], endpoints[128];
    struct logger logger;
    struct random random;
    const struct phase *phase;
    uint32_t begun, ended;
    struct core_scan *scan;
    uint64_t scanned;
    struct schedule_event scan_event, rule_event;
    const char *rule_prefix;
    bool has_rule;
    bool is_paced;     /* an answer does not start the next request */
    uint32_t measured; /* the nodes that have answered VERB_TOP */
    bool writes_json, changes_email;
    uint32_t partitions; /* 0: the default */
    int collect;
    uint8_t value[VALUE_BYTES_MAX];
};

static void fail(const char *text)
{
    fprintf(stderr, "hotpath: %s\n", text);
    exit(1);
}

/* --- The cluster */

static void write_line(void *ctx, enum logger_level level, const char *line)
{
    fprintf(stderr, "%s\n", line);
}

static void on_stopped(void *ctx, int status, const char *text)
{
    fail(text);
}

static void run_start(struct schedule_event *event)
{
    struct cluster_node *node = container_of(event, struct cluster_node, start);
    struct cluster *cluster = node->cluster;
    struct node_config config = {
        .name = node->name,
        .data = node->data,
        .listen = node->address,
        .bootstrap = cluster->bootstrap,
        .cluster_name = "hotpath",
        .partitions = cluster->partitions,
        .flush_idle_ms = FLUSH_IDLE_MS,
        .log_segment_bytes = SEGMENT_BYTES,
        .map_bytes = MAP_BYTES,
        .reserve_bytes = SEGMENT_BYTES,
        .store_no_sync = true,
        .on_stopped = on_stopped,
    };
    struct err err = { 0 };
    if (server_start(&node->env->env, &cluster->logger, &config, &node->server, &err) != 0) {
        fail(err.text);
    }
}

static void init_node(struct cluster *cluster, uint32_t i)
{
    struct cluster_node *node = &cluster->nodes[i];
    char host[16];
    node->cluster = cluster;
    snprintf(host, sizeof host, "127.0.0.%u", i + 1);
    snprintf(node->name, sizeof node->name, "n%u", i + 1);
    snprintf(node->address, sizeof node->address, "%s:7400", host);
    snprintf(node->data, sizeof node->data, "%s/%s", cluster->scratch, node->name);
    CHECK(mkdir(node->data, 0700) == 0);
    node->disk = disk_new(SEED, DISK_BYTES);
    disk_prepare(node->disk, node->data);
    node->env = env_sim_new(&cluster->schedule, &cluster->network, node->disk, i, host, SEED);
    node->env->is_real_too = true;
    node->env->grain_us = GRAIN_US;
    env_sim_make_cold(node->env, 0, random_stream(SEED, 0)); /* everything is cached */
    env_sim_boot(node->env);
    node->start = (struct schedule_event){ .run = run_start, .owner = node->env };
    schedule_add(&cluster->schedule, &node->start, cluster->schedule.now_us);
}

static void run_begin(struct schedule_event *event);

static void init_client(struct cluster *cluster, uint32_t i)
{
    struct client *client = &cluster->clients[i];
    client->cluster = cluster;
    struct caller_config config = {
        .schedule = &cluster->schedule,
        .network = &cluster->network,
        .random = &cluster->random,
        .machine = NODES + i,
        .grain_us = GRAIN_US,
        .seed = SEED,
        .endpoints = cluster->endpoints,
        .timeout_ms = 10000,
    };
    caller_init(&client->caller, &config);
    client->begin = (struct schedule_event){ .run = run_begin, .owner = client->caller.env };
    for (int j = 0; j < PIPELINE_MAX; j++) {
        client->slots[j].client = client;
    }
}

static void init_cluster(struct cluster *cluster)
{
    cluster->logger = (struct logger){ .level = LOGGER_ERROR, .write = write_line };
    cluster->random = random_stream(SEED, 1);
    cluster->collect = NONE;
    schedule_init(&cluster->schedule, SECOND_US);
    struct network *network = &cluster->network;
    network_init(network, &cluster->schedule, SEED);
    network->window_bytes = 1 << 20;
    network->patience_us = 10 * SECOND_US;
    for (int i = 0; i < NETWORK_MACHINES_MAX * NETWORK_MACHINES_MAX; i++) {
        network->latency_us[i / NETWORK_MACHINES_MAX][i % NETWORK_MACHINES_MAX] = LATENCY_US;
    }
    snprintf(cluster->bootstrap, sizeof cluster->bootstrap,
             "n1=127.0.0.1:7400,n2=127.0.0.2:7400,n3=127.0.0.3:7400");
    snprintf(cluster->endpoints, sizeof cluster->endpoints,
             "127.0.0.1:7400,127.0.0.2:7400,127.0.0.3:7400");
    for (uint32_t i = 0; i < NODES; i++) {
        init_node(cluster, i);
    }
    for (uint32_t i = 0; i < CLIENTS; i++) {
        init_client(cluster, i);
    }
    for (size_t i = 0; i < sizeof cluster->value; i++) {
        cluster->value[i] = (uint8_t)random_u64(&cluster->random);
    }
}

static int remove_one(const char *path, const struct stat *stat_of, int flag, struct FTW *ftw)
{
    return remove(path);
}

static void fini_cluster(struct cluster *cluster)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        caller_kill(&cluster->clients[i].caller);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        struct cluster_node *node = &cluster->nodes[i];
        env_sim_kill(node->env, ENV_SIM_CRASH);
        server_abandon(node->server);
        env_sim_reap(node->env);
    }
    network_fini(&cluster->network);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        caller_fini(&cluster->clients[i].caller);
    }
    for (uint32_t i = 0; i < NODES; i++) {
        env_sim_free(cluster->nodes[i].env);
        disk_free(cluster->nodes[i].disk);
    }
    schedule_fini(&cluster->schedule);
    nftw(cluster->scratch, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

/* --- Time passes */

static bool is_collected(const struct cluster *cluster, const struct env_sim *owner)
{
    return owner && (cluster->collect == ALL || cluster->collect == (int)owner->machine);
}

static bool is_formed(struct cluster *cluster)
{
    for (uint32_t i = 0; i < NODES; i++) {
        if (!cluster->nodes[i].server || !node_is_ready(server_node(cluster->nodes[i].server))) {
            return false;
        }
    }
    return true;
}

static bool is_phase_over(struct cluster *cluster)
{
    return cluster->ended == cluster->phase->operations;
}

/* Until it is done (NULL: until the time has come); false: it is not. */
static bool run_until(struct cluster *cluster, uint64_t for_us,
                      bool (*is_done)(struct cluster *cluster))
{
    struct schedule_event *event;
    uint64_t until_us = cluster->schedule.now_us + for_us;
    while ((event = schedule_next(&cluster->schedule, until_us)) != NULL) {
        bool collects = is_collected(cluster, event->owner);
        if (collects) {
            CALLGRIND_TOGGLE_COLLECT;
        }
        env_sim_step(&cluster->schedule, event);
        if (collects) {
            CALLGRIND_TOGGLE_COLLECT;
        }
        if (is_done && is_done(cluster)) {
            return true;
        }
    }
    return !is_done;
}

/* --- Load */

static bool is_wanted(struct cluster *cluster, const char *key, size_t size)
{
    if (cluster->phase->only_primary < 0) {
        return true;
    }
    struct core *core = cluster->clients[0].caller.core;
    const struct topology *topology = core_topology(core);
    size_t partition = topology_locate(topology, span_of(key, size));
    return core_primary(core, partition) ==
           node_id(server_node(cluster->nodes[cluster->phase->only_primary].server));
}

static void on_done(void *arg, struct cairn_result *result);

/* Makes the value a record of six members, with one of them in the indexes. */
static void write_json(struct cluster *cluster, uint64_t number, uint32_t size)
{
    uint64_t user = cluster->changes_email ? random_below(&cluster->random, 1000000) : number;
    int used = snprintf((char *)cluster->value, size,
                        "{\"name\":\"Ada Lovelace\",\"email\":\"user%06lu@example.com\","
                        "\"status\":\"open\",\"age\":36,\"created\":\"2026-11-20T22:44:41Z\","
                        "\"note\":\"",
                        user);
    memset(cluster->value + used, 'x', size - (size_t)used);
    memcpy(cluster->value + size - 2, "\"}", 2);
}

static void submit(struct slot *slot)
{
    struct caller *caller = &slot->client->caller;
    struct cluster *cluster = slot->client->cluster;
    const struct phase *phase = cluster->phase;
    char key[32];
    int size;
    uint64_t number;
    do {
        number = phase->verb == CAIRN_PUT && phase->operations == KEYS
                     ? cluster->begun
                     : random_below(&cluster->random, KEYS);
        size = snprintf(key, sizeof key, "bench/%012lu", number);
    } while (!is_wanted(cluster, key, (size_t)size));
    cluster->begun++;
    struct cairn_request request = {
        .verb = phase->verb, .key = key, .key_size = (size_t)size, .consistency = phase->consistency
    };
    if (cluster->writes_json) {
        write_json(cluster, number, phase->value_bytes);
    }
    if (phase->verb == CAIRN_PUT) {
        request.value = cluster->value;
        request.value_size = phase->value_bytes;
    }
    CHECK(core_submit(caller->core, &request, on_done, slot, caller_now_us(caller), &slot->id) ==
          0);
    caller_wake(caller);
}

static void on_done(void *arg, struct cairn_result *result)
{
    struct slot *slot = arg;
    struct cluster *cluster = slot->client->cluster;
    if (result->status == CAIRN_CANCELLED) {
        return; /* at the end */
    }
    bool is_deleted =
        result->status == CAIRN_NOT_FOUND && cluster->phase->verb == CAIRN_DELETE; /* twice */
    if (result->status != 0 && !is_deleted) {
        fail(err_info(result->status)->name);
    }
    cluster->ended++;
    if (cluster->begun < cluster->phase->operations && !cluster->is_paced) {
        submit(slot);
    }
}

static void run_begin(struct schedule_event *event)
{
    struct client *client = container_of(event, struct client, begin);
    for (uint32_t i = 0; i < client->cluster->phase->pipeline; i++) {
        submit(&client->slots[i]);
    }
}

static void run_phase(struct cluster *cluster, const struct phase *phase)
{
    cluster->phase = phase;
    cluster->begun = cluster->ended = 0;
    cluster->collect = phase->collect;
    for (uint32_t i = 0; i < CLIENTS; i++) {
        schedule_add(&cluster->schedule, &cluster->clients[i].begin, cluster->schedule.now_us);
    }
    if (!run_until(cluster, PHASE_MAX_US, is_phase_over)) {
        fail("a phase did not finish");
    }
    cluster->collect = NONE;
    run_until(cluster, SECOND_US / 10, NULL); /* followers catch up, and are not counted */
}

static void dump(const char *name, uint32_t operations)
{
    char text[64];
    snprintf(text, sizeof text, "%s %u", name, operations);
    CALLGRIND_DUMP_STATS_AT(text);
}

/* --- A scan of all keys by the first client */

static void scan_on(struct client *client);

static void on_page(void *arg, int status)
{
    if (status != 0) {
        fail(err_info(status)->name);
    }
    scan_on(arg);
}

/* Takes what is there and asks for more; the scan is closed at its end. */
static void scan_on(struct client *client)
{
    struct cluster *cluster = client->cluster;
    struct caller *caller = &client->caller;
    struct cairn_entry entry;
    int status;
    while ((status = core_scan_try(cluster->scan, &entry)) == 1) {
        cluster->scanned++;
    }
    if (status == 0) {
        core_scan_close(cluster->scan);
        cluster->scan = NULL;
        return;
    }
    if (status != ERR_BUSY || cursor_fetch(core_scan_cursor(cluster->scan), on_page, client,
                                           caller_now_us(caller)) != 0) {
        fail("a scan failed");
    }
    caller_wake(caller);
}

static bool is_scan_over(struct cluster *cluster)
{
    return !cluster->scan;
}

static void begin_scan(struct schedule_event *event)
{
    scan_on(&container_of(event, struct cluster, scan_event)->clients[0]);
}

/* Outside an event of its own, the client would send nothing until its next timer. */
static void run_scan(struct cluster *cluster, bool keys_only)
{
    struct caller *caller = &cluster->clients[0].caller;
    struct cairn_scan_options options = { .keys_only = keys_only };
    cluster->scanned = 0;
    CHECK(core_scan_open(caller->core, &options, caller_now_us(caller), &cluster->scan) == 0);
    cluster->scan_event = (struct schedule_event){ .run = begin_scan, .owner = caller->env };
    schedule_add(&cluster->schedule, &cluster->scan_event, cluster->schedule.now_us);
    if (!run_until(cluster, PHASE_MAX_US, is_scan_over) || cluster->scanned < KEYS - DELETED_MAX) {
        fail("a scan did not finish or missed keys");
    }
}

/* The nodes alone, for some virtual time: flushing what was written, or at rest. */
static void run_nodes(struct cluster *cluster, const char *name, uint64_t for_us,
                      uint32_t operations)
{
    cluster->collect = ALL;
    run_until(cluster, for_us, NULL);
    cluster->collect = NONE;
    dump(name, operations);
}

/* Makes all clients one user without administrator rights. */
static void add_user(struct cluster *cluster)
{
    Cairn__Control__User user = CAIRN__CONTROL__USER__INIT, *item = &user;
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    ProtobufCBinaryData prefix = { 6, (uint8_t *)"bench/" };
    uint8_t packed[64];
    user.name = "anonymous";
    user.reads = user.writes = &prefix;
    user.n_reads = user.n_writes = 1;
    users.users = &item;
    users.n_users = 1;
    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    hello.level = LEVEL_KNOWN;
    hello.users = (ProtobufCBinaryData){ cairn__control__users__pack(&users, packed), packed };
    hello.users_version = 1;
    hello.tells_users = true;
    struct peer_link link = { 0 };
    for (uint32_t i = 0; i < NODES; i++) {
        node_hear_settings(server_node(cluster->nodes[i].server), &link, &hello);
    }
}

static void run_preload(struct cluster *cluster, bool has_user)
{
    static const struct phase preload = {
        "preload", CAIRN_PUT, 0, KEYS, PIPELINE_MAX, 256, -1, NONE
    };
    static const struct phase warm = { "warm", CAIRN_PUT, 0, 500, 1, 256, -1, NONE };
    if (!run_until(cluster, FORM_MAX_US, is_formed)) {
        fail("the cluster did not become ready");
    }
    run_phase(cluster, &preload);
    run_until(cluster, 5 * SECOND_US, NULL); /* flushed; each node leads what it is to lead */
    if (has_user) {
        add_user(cluster);
    }
    CALLGRIND_START_INSTRUMENTATION;
    run_phase(cluster, &warm);
}

static void run_all(struct cluster *cluster)
{
    static const struct phase phases[] = {
        { "put", CAIRN_PUT, 0, 1000, 1, 256, -1, ALL },
        { "put-pipelined", CAIRN_PUT, 0, 2000, PIPELINE_MAX, 256, -1, ALL },
        { "get", CAIRN_GET, CAIRN_LINEARIZABLE, 1500, 1, 0, -1, ALL },
        { "get-pipelined", CAIRN_GET, CAIRN_LINEARIZABLE, 3000, PIPELINE_MAX, 0, -1, ALL },
        { "get-lease", CAIRN_GET, CAIRN_LEASE, 1500, 1, 0, -1, ALL },
        { "follow", CAIRN_PUT, 0, 1000, 1, 256, 0, 1 },
    };
    for (size_t i = 0; i < sizeof phases / sizeof *phases; i++) {
        if (phases[i].consistency == CAIRN_LEASE) { /* the primaries first need their leases */
            run_phase(cluster,
                      &(struct phase){ "leases", CAIRN_GET, CAIRN_LEASE, 1500, 1, 0, -1, NONE });
        }
        run_phase(cluster, &phases[i]);
        dump(phases[i].name, phases[i].operations);
    }
    run_until(cluster, 2 * SECOND_US, NULL); /* what the phases wrote is flushed */
    run_phase(cluster,
              &(struct phase){ "unflushed", CAIRN_PUT, 0, 2000, PIPELINE_MAX, 256, -1, NONE });
    run_nodes(cluster, "flush", 3 * SECOND_US, 2000);
    run_nodes(cluster, "idle", SECOND_US, 1);
    run_phase(cluster,
              &(struct phase){ "put-10k", CAIRN_PUT, 0, 200, 1, VALUE_BYTES_MAX, -1, ALL });
    dump("put-10k", 200);
}

/* --- History */

static void on_rule(void *arg, int status, struct cairn_history_report *report)
{
    if (status != 0) {
        fail(err_info(status)->name);
    }
    free(report);
    ((struct cluster *)arg)->has_rule = true;
}

static bool has_rule(struct cluster *cluster)
{
    return cluster->has_rule;
}

static void submit_rule(struct schedule_event *event)
{
    struct cluster *cluster = container_of(event, struct cluster, rule_event);
    struct caller *caller = &cluster->clients[0].caller;
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_KEEP,
                                             .prefix = cluster->rule_prefix,
                                             .prefix_size = strlen(cluster->rule_prefix),
                                             .keep_us = 3600ULL * SECOND_US };
    int status =
        core_history_submit(caller->core, &request, on_rule, cluster, caller_now_us(caller), NULL);
    CHECK(status == 0);
    caller_wake(caller);
}

/* Adds a rule, and counts puts and their flush. */
static void run_with_rule(struct cluster *cluster, const char *prefix, const char *put,
                          const char *flush)
{
    cluster->has_rule = false;
    cluster->rule_prefix = prefix;
    cluster->rule_event =
        (struct schedule_event){ .run = submit_rule, .owner = cluster->clients[0].caller.env };
    schedule_add(&cluster->schedule, &cluster->rule_event, cluster->schedule.now_us);
    if (!run_until(cluster, PHASE_MAX_US, has_rule)) {
        fail("a rule was not created");
    }
    run_until(cluster, 3 * SECOND_US, NULL); /* all is flushed */
    run_phase(cluster, &(struct phase){ put, CAIRN_PUT, 0, 2000, PIPELINE_MAX, 256, -1, ALL });
    dump(put, 2000);
    run_nodes(cluster, flush, 3 * SECOND_US, 2000);
}

/* --- Indexes */

static void on_index(void *arg, int status, const struct frame *frame)
{
    if (status != 0) {
        fail(err_info(status)->name);
    }
}

static void submit_index(struct schedule_event *event)
{
    struct cluster *cluster = container_of(event, struct cluster, rule_event);
    struct caller *caller = &cluster->clients[0].caller;
    struct index_definition index = {
        .name = "email",
        .prefix = span_of_string(cluster->rule_prefix),
        .field_count = 1,
        .fields = { { .type = QUERY_TYPE_TEXT, .path = span_of_string("email") } },
    };
    struct buf packed = { 0 };
    uint8_t message[256];
    uint64_t id;
    CHECK(index_definition_pack(&index, &packed) == 0);
    Cairn__V1__IndexesRequest request = CAIRN__V1__INDEXES_REQUEST__INIT;
    request.action = CAIRN__V1__INDEXES_REQUEST__ACTION__CREATE;
    request.definition = (ProtobufCBinaryData){ packed.size, packed.data };
    struct ask_control asked = {
        .verb = VERB_INDEXES,
        .message = span_of(message, cairn__v1__indexes_request__pack(&request, message)),
        .done = on_index,
        .state = span_of(&id, sizeof id),
    };
    CHECK(ask_control(caller->core, &asked, caller_now_us(caller), &id) == 0);
    caller_wake(caller);
    buf_fini(&packed);
}

/* Adds an index unless `prefix` is NULL, and counts puts and their flush. */
static void run_with_index(struct cluster *cluster, const char *prefix, const char *name)
{
    enum { PUTS = 2000 };
    char flush[48];
    if (prefix) {
        cluster->rule_prefix = prefix;
        cluster->rule_event =
            (struct schedule_event){ .run = submit_index, .owner = cluster->clients[0].caller.env };
        schedule_add(&cluster->schedule, &cluster->rule_event, cluster->schedule.now_us);
    }
    run_until(cluster, 2ULL * SECOND_US, NULL); /* all is flushed and built */
    run_phase(cluster, &(struct phase){ name, CAIRN_PUT, 0, PUTS, 1, 256, -1, ALL });
    dump(name, PUTS);
    snprintf(flush, sizeof flush, "flush-%s", name);
    run_nodes(cluster, flush, 3 * SECOND_US, PUTS);
}

static void run_indexes(struct cluster *cluster)
{
    run_with_index(cluster, NULL, "warm"); /* the first flush after the preload costs more */
    run_with_index(cluster, NULL, "json");
    run_with_index(cluster, "backup/", "elsewhere");
    run_with_index(cluster, "bench/", "same-entry");
    cluster->changes_email = true;
    run_with_index(cluster, NULL, "new-entry");
}

/* --- Gets while somebody samples */

static void on_measured(void *arg, int status, const struct frame *frame)
{
    if (status != 0 || frame->payload.size == 0) {
        fail("a node has measured nothing");
    }
    ((struct cluster *)arg)->measured++;
}

/* The last client is the viewer, and sends no gets. */
static void submit_top(struct schedule_event *event)
{
    struct cluster *cluster = container_of(event, struct cluster, rule_event);
    struct caller *caller = &cluster->clients[CLIENTS - 1].caller;
    core_set_now(caller->core, caller_now_us(caller));
    for (uint32_t i = 0; i < NODES; i++) {
        CHECK(ask_patiently(caller->core, cluster->nodes[i].name, VERB_TOP, on_measured, cluster,
                            0) == 0);
    }
    caller_wake(caller);
}

/* Counts all that the nodes do in a second, over which the gets are spread in equal rounds. */
static void run_second(struct cluster *cluster, const struct phase *phase, uint32_t clients,
                       bool is_sampled)
{
    enum { MARGIN_US = 2000 };
    uint32_t rounds = phase->operations / clients / phase->pipeline;
    char name[48];
    cluster->phase = phase;
    cluster->begun = cluster->ended = cluster->measured = 0;
    cluster->collect = phase->collect;
    if (is_sampled) {
        cluster->rule_event = (struct schedule_event){
            .run = submit_top, .owner = cluster->clients[CLIENTS - 1].caller.env
        };
        schedule_add(&cluster->schedule, &cluster->rule_event, cluster->schedule.now_us);
    }
    run_until(cluster, MARGIN_US, NULL);
    for (uint32_t round = 0; round < rounds; round++) {
        for (uint32_t i = 0; i < clients; i++) {
            schedule_add(&cluster->schedule, &cluster->clients[i].begin, cluster->schedule.now_us);
        }
        run_until(cluster, SECOND_US / rounds, NULL);
    }
    cluster->collect = NONE;
    CHECK(is_phase_over(cluster) && cluster->measured == (is_sampled ? NODES : 0));
    snprintf(name, sizeof name, "%s%s", phase->name, is_sampled ? "-sampled" : "");
    dump(name, phase->operations);
}

static void run_seconds(struct cluster *cluster, bool is_sampled)
{
    static const struct {
        struct phase phase;
        uint32_t clients;
    } loads[] = {
        { { "warm", CAIRN_GET, CAIRN_LINEARIZABLE, 1280, PIPELINE_MAX, 0, -1, NONE }, 16 },
        { { "rare", CAIRN_GET, CAIRN_LINEARIZABLE, 20, 1, 0, -1, ALL }, 1 },
        { { "slow", CAIRN_GET, CAIRN_LINEARIZABLE, 400, 1, 0, -1, ALL }, 4 },
        { { "slow-batched", CAIRN_GET, CAIRN_LINEARIZABLE, 1280, PIPELINE_MAX, 0, -1, ALL }, 4 },
        { { "batched", CAIRN_GET, CAIRN_LINEARIZABLE, 25600, PIPELINE_MAX, 0, -1, ALL }, 16 },
        { { "single", CAIRN_GET, CAIRN_LINEARIZABLE, 8000, 1, 0, -1, ALL }, 16 },
    };
    run_until(cluster, 2ULL * SECOND_US, NULL); /* all is flushed */
    cluster->is_paced = true;
    for (size_t i = 0; i < sizeof loads / sizeof *loads; i++) {
        run_second(cluster, &loads[i].phase, loads[i].clients, is_sampled);
    }
}

/* Less of each than of what is counted, so that puts and gets keep their weight. */
static void run_more(struct cluster *cluster)
{
    static const struct phase phases[] = {
        { "get-meta", CAIRN_GET_META, CAIRN_LEASE, 500, PIPELINE_MAX, 0, -1, NONE },
        { "get-stale", CAIRN_GET, CAIRN_STALE, 500, 1, 0, -1, NONE },
        { "put-1k", CAIRN_PUT, 0, 500, PIPELINE_MAX, 1024, -1, NONE },
        { "put-10k-pipelined", CAIRN_PUT, 0, 500, PIPELINE_MAX, VALUE_BYTES_MAX, -1, NONE },
        { "get-10k-pipelined", CAIRN_GET, CAIRN_LINEARIZABLE, 1000, PIPELINE_MAX, 0, -1, NONE },
        { "delete", CAIRN_DELETE, 0, DELETED_MAX, PIPELINE_MAX, 0, -1, NONE },
    };
    run_scan(cluster, true);
    run_scan(cluster, false);
    for (size_t i = 0; i < sizeof phases / sizeof *phases; i++) {
        run_phase(cluster, &phases[i]);
    }
    run_scan(cluster, false); /* over what is not flushed yet */
    run_until(cluster, 3 * SECOND_US, NULL);
}

int main(int argc, char **argv)
{
    bool trains = argc == 2 && strcmp(argv[1], "--train") == 0;
    bool has_user = argc == 2 && strcmp(argv[1], "--user") == 0;
    bool has_indexes = argc == 2 && strcmp(argv[1], "--indexes") == 0;
    bool samples = argc == 2 && strcmp(argv[1], "--sampled-gets") == 0;
    bool only_gets = samples || (argc == 2 && strcmp(argv[1], "--gets") == 0);
    if (argc > 1 && !trains && !has_indexes && !has_user && !only_gets) {
        fail("usage: hotpath [--train | --indexes | --user | --gets | --sampled-gets]");
    }
    if (!trains && !CAN_COUNT) {
        fail("cannot count instructions: install valgrind, run make clean, and build again");
    }
    struct cluster *cluster = MEM_NEW(struct cluster);
    const char *base = access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
    snprintf(cluster->scratch, sizeof cluster->scratch, "%s/cairn-hotpath-XXXXXX", base);
    if (!mkdtemp(cluster->scratch)) {
        fail("cannot create a directory for the stores");
    }
    /* With more partitions, so few puts would mostly count the fixed cost of flushing a replica. */
    cluster->partitions = has_indexes ? LIMIT_PARTITIONS_BASE : 0;
    init_cluster(cluster);
    cluster->writes_json = has_indexes;
    run_preload(cluster, has_user);
    if (has_indexes) {
        run_indexes(cluster);
    } else if (only_gets) {
        run_seconds(cluster, samples);
    } else {
        run_all(cluster);
    }
    if (trains) {
        run_more(cluster);
    } else if (!has_indexes && !has_user && !only_gets) { /* only administrators may add rules */
        run_with_rule(cluster, "backup/", "put-unkept", "flush-unkept");
        run_with_rule(cluster, "bench/", "put-kept", "flush-kept");
        cluster->collect = ALL;
        run_scan(cluster, false);
        dump("scan", KEYS);
    }
    CALLGRIND_STOP_INSTRUMENTATION;
    fini_cluster(cluster);
    mem_free(cluster);
    return 0;
}
