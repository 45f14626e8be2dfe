/* The course of a run with the bias `room`, which checks moves and repairs on small disks. A run
 * has one of three stories:
 *
 *   short      Some disks are nearly full. A node is removed, lost, replaced or added.
 *   once full  All disks were filled, and over half of the keys were deleted, so the stores' files
 *              keep their size. A node is replaced or added.
 *   busy       A node returns to a partition whose writes outrun a throttled replica snapshot.
 *
 * Meanwhile a client overwrites keys, a node may crash, and an operator follows `cairn health`.
 *
 *   R1  A move never stops users' writes: no write is refused for space.
 *   R2  A cluster whose data fits returns to full redundancy. The operator enlarges a disk only if
 *       the story has made it small, and `health` says that new replicas lack room on it.
 *   R3  Advice never makes it worse: R1 and R2 hold while the operator follows it, and a compaction
 *       that `health` advises has room.
 *   R4  In the end, each key has its last acknowledged value.
 *
 * `--skip advice` omits the compactions. LMDB's file counts against its disk, but its writes never
 * fail here; t/faults has the tests on real file systems. */
#include <stdio.h>

#include "base/check.h"
#include "health/cluster_view.h"
#include "sim/env/caller.h"
#include "sim/world/world_health.h"

enum {
    SEGMENT_BYTES = 512 << 10,
    VALUE_BYTES = 12000,
    KEYS_MAX = 2000,
    SHORT_KEYS = 700,
    BUSY_KEYS = 100,
    HOT_KEYS = 24, /* the first keys, which are overwritten during the moves */
    FILLED_SEGMENTS = 20,
    REFUSALS = 3, /* in a row: then the disks count as filled */
    TIMEOUT_MS = 10000,
    STEP_US = 1000,
    LOOK_US = 3 * SECOND_US,
    REST_US = 7 * SECOND_US,
    PATIENCE_US = 90 * SECOND_US, /* until the operator has a larger disk; logs grow meanwhile */
    REDUNDANT_MAX_US = 180 * SECOND_US,
    PENDING = 1,
};

enum story { STORY_SHORT, STORY_ONCE_FULL, STORY_BUSY };
enum change { CHANGE_ADD, CHANGE_REPLACE, CHANGE_REMOVE, CHANGE_LOSE };

struct world_room {
    struct world *world;
    enum story story;
    enum change change;
    uint32_t hot_bytes, write_gap_us;
    struct caller client;
    int status;     /* of the client's call */
    uint64_t found; /* the stamp that it has read */
    uint64_t writes;
    uint64_t stamps[KEYS_MAX]; /* the number of each key's last write; 0: the key is absent */
    uint32_t key_count;
    size_t members; /* how many nodes the cluster is to have */
    bool is_small[NODES_MAX], is_compacted[NODES_MAX];
};

void world_bend_room(struct world *world, struct random *draw)
{
    static const enum story stories[] = { STORY_SHORT, STORY_SHORT, STORY_ONCE_FULL,
                                          STORY_ONCE_FULL, STORY_BUSY };
    struct world_room *room = world->room = MEM_NEW(struct world_room);
    room->world = world;
    room->story = stories[random_below(draw, sizeof stories / sizeof *stories)];
    room->change = (enum change)random_below(draw, room->story == STORY_SHORT ? 4 : 2);
    bool is_busy = room->story == STORY_BUSY;
    room->hot_bytes = is_busy ? VALUE_BYTES : (uint32_t)random_between(draw, 8, 4000);
    room->write_gap_us = (uint32_t)random_between(draw, 10000, 30000) * (is_busy ? 1 : 5);
    room->members = world->node_count = room->change >= CHANGE_REMOVE ? 4 : 3;
    world->replicas = 3;
    world->partitions = is_busy ? 1 : 4U << random_below(draw, 3);
    world->mix = 1U << WORKLOAD_REGISTER; /* it never begins */
    world->segment_bytes = is_busy ? SEGMENT_BYTES / 4 : SEGMENT_BYTES;
    /* As with the defaults, the log's budget exceeds the room on a nearly full disk. */
    world->log_bytes = (is_busy ? 8 : 16) * world->segment_bytes;
    world->flush_bytes = world->log_bytes / 2;
    world->flush_idle_ms = 2000;
    world->scrub_interval_ms = 3600 * 1000;
    world->map_bytes = DISK_BYTES;
    world->has_small_map = false;
    world->image_chunk_bytes = SEGMENT_BYTES / 32;
    world->image_bytes_per_second = is_busy ? 64 << 10 : 1U << random_between(draw, 20, 24);
}

void world_fini_room(struct world *world)
{
    if (world->room) {
        caller_fini(&world->room->client);
        mem_free(world->room);
    }
}

static bool is_running(const struct world_room *room)
{
    return room->world->report->violations == 0;
}

static void pass(struct world_room *room, uint64_t us)
{
    world_run_until(room->world, room->world->schedule.now_us + us, NULL);
}

static void expect(struct world_room *room, bool is_true, const char *rule, const char *detail)
{
    static const char *const stories[] = { "short", "once full", "busy" };
    if (!is_true && is_running(room)) {
        char text[400];
        snprintf(text, sizeof text, "%s (%s): %s", rule, stories[room->story], detail);
        world_note_violation(room->world, text);
        world_tell_replicas(room->world);
    }
}

/* --- The client */

static void on_result(void *arg, struct cairn_result *result)
{
    struct world_room *room = arg;
    room->status = result->status;
    room->found = result->status == 0 && result->value ? get_u64(result->value) : 0;
}

static int call(struct world_room *room, enum cairn_verb verb, uint32_t key, size_t bytes)
{
    static uint8_t value[VALUE_BYTES];
    char name[16];
    struct cairn_request request = { .verb = verb, .key = name, .value_size = bytes };
    if (!is_running(room)) {
        return ERR_CANCELLED;
    }
    request.key_size = (size_t)snprintf(name, sizeof name, "%u", key);
    request.value = bytes > 0 ? value : NULL;
    put_u64(value, ++room->writes);
    room->status = PENDING;
    int status = core_submit(room->client.core, &request, on_result, room,
                             caller_now_us(&room->client), NULL);
    CHECK(status == 0);
    caller_rouse(&room->client);
    while (room->status == PENDING && is_running(room)) {
        pass(room, STEP_US);
    }
    if (room->status == 0 && verb != CAIRN_GET) {
        room->stamps[key] = verb == CAIRN_PUT ? room->writes : 0;
    }
    return room->status == PENDING ? ERR_CANCELLED : room->status;
}

/* Adds keys until there are `count`, or the disks are full. */
static void load(struct world_room *room, uint32_t count)
{
    for (int refusals = 0; room->key_count < count && refusals < REFUSALS;) {
        int status = call(room, CAIRN_PUT, room->key_count, VALUE_BYTES);
        room->key_count += status == 0;
        refusals = status == 0 ? 0 : refusals + 1;
        pass(room, status == 0 ? 0 : SECOND_US);
    }
}

/* R1. */
static void write_for(struct world_room *room, uint64_t us)
{
    struct world *world = room->world;
    uint64_t end_us = world->schedule.now_us + us;
    while (is_running(room) && world->schedule.now_us < end_us) {
        uint32_t key = (uint32_t)random_below(&world->nemesis, HOT_KEYS);
        int status = call(room, CAIRN_PUT, key, room->hot_bytes);
        expect(room, status == 0, "R1: a write fails", status ? err_info(status)->name : "");
        pass(room, room->write_gap_us);
    }
}

/* R4. */
static void read_all(struct world_room *room)
{
    for (uint32_t key = 0; key < room->key_count; key++) {
        int status = call(room, CAIRN_GET, key, 0);
        expect(room, (status == 0 || status == ERR_NOT_FOUND) && room->found == room->stamps[key],
               "R4: a key lacks its last value", status ? err_info(status)->name : "");
    }
}

/* --- The stories */

static void shrink_disk(struct world_room *room, struct world_node *node, uint64_t least_segments,
                        uint64_t most_segments)
{
    uint64_t free_bytes = random_between(&room->world->nemesis, least_segments * SEGMENT_BYTES,
                                         most_segments * SEGMENT_BYTES);
    LOG_INFO(&room->world->logger, "world: %s has %lu bytes free", node->name, free_bytes);
    disk_set_capacity(node->disk, disk_used(node->disk) + free_bytes);
    room->is_small[node->number] = true;
}

static void begin_short(struct world_room *room)
{
    struct world *world = room->world;
    load(room, SHORT_KEYS);
    pass(room, REST_US);
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (random_percent(&world->nemesis, 80)) {
            shrink_disk(room, &world->nodes[i], 3, 6);
        }
    }
    shrink_disk(room, world->guest.node, 10, 30);
    pass(room, LOOK_US);
}

static void begin_once_full(struct world_room *room)
{
    struct world *world = room->world;
    uint32_t percent = (uint32_t)random_between(&world->nemesis, 55, 99);
    for (uint32_t i = 0; i < world->machine_count; i++) {
        disk_set_capacity(world->nodes[i].disk, (uint64_t)FILLED_SEGMENTS * SEGMENT_BYTES);
    }
    pass(room, LOOK_US);
    load(room, KEYS_MAX);
    expect(room, room->key_count < KEYS_MAX, "the disks do not fill", "");
    for (uint32_t key = 0; key < room->key_count; key++) {
        if (random_percent(&world->nemesis, percent)) {
            expect(room, call(room, CAIRN_DELETE, key, 0) == 0, "a delete fails", "");
        }
    }
    pass(room, REST_US);
}

static void begin_busy(struct world_room *room)
{
    struct world_node *node = world_draw_node(room->world);
    load(room, BUSY_KEYS);
    world_end_process(node, ENV_SIM_CRASH);
    write_for(room, REST_US);
    world_boot_later(node, 0);
}

/* Like `cairn node remove --force`, which does not check the room. */
static void remove_node(struct world_room *room, struct world_node *node)
{
    Cairn__V1__NodeRequest request = CAIRN__V1__NODE_REQUEST__INIT;
    struct buf text = { 0 };
    struct err err = { 0 };
    int status = ERR_BUSY;
    request.node = node->name;
    request.change = CAIRN__V1__NODE_CHANGE__NODE_REMOVE;
    request.is_forced = true;
    node->is_removed = true;
    room->members--;
    for (int tries = 0; status != 0 && tries < 10; tries++) {
        write_for(room, LOOK_US);
        struct world_node *leader = world_find_leader(room->world, 0);
        status = leader ? admin_handle(server_node(leader->server), &request, &text, &err) : status;
    }
    LOG_INFO(&room->world->logger, "world: %s is to leave", node->name);
    expect(room, status == 0, "a removal is refused", err.text);
    buf_fini(&text);
}

static void change_nodes(struct world_room *room)
{
    struct world *world = room->world;
    struct world_node *node = world_draw_node(world);
    bool is_lost = room->change == CHANGE_REPLACE || room->change == CHANGE_LOSE;
    if (is_lost) {
        LOG_INFO(&world->logger, "world: %s is lost for good", node->name);
        world_end_process(node, ENV_SIM_CRASH);
    }
    if (room->change <= CHANGE_REPLACE) {
        world_boot_later(world->guest.node, 0);
        room->members++;
    }
    if (room->change != CHANGE_ADD) {
        remove_node(room, node);
    }
    if (!is_lost && random_percent(&world->nemesis, 30)) {
        write_for(room, random_between(&world->nemesis, SECOND_US, LOOK_US));
        world_strike_end(world_draw_node(world), ENV_SIM_CRASH);
    }
}

/* --- The operator */

static void follow(struct world_room *room, struct world_node *node, const json_t *trouble,
                   bool has_disks)
{
    struct world *world = room->world;
    if (strstr(cluster_text(trouble, "do"), "`cairn compact`") &&
        !room->is_compacted[node->number] && !world_skips(world, "advice")) {
        room->is_compacted[node->number] = true;
        compaction_request(server_node(node->server));
    }
    if (strstr(cluster_text(trouble, "trouble"), "no room for") && has_disks &&
        room->is_small[node->number]) {
        LOG_INFO(&world->logger, "world: %s gets a larger disk", node->name);
        room->is_small[node->number] = false;
        disk_set_capacity(node->disk, DISK_BYTES);
        world->report->disks_enlarged++;
    }
}

static bool is_redundant(const struct world_room *room, const struct diagnosis *diagnosis)
{
    struct server *added = room->world->guest.node->server;
    return json_array_size(json_object_get(diagnosis->cluster, "members")) == room->members &&
           (!added || node_has_replicas(server_node(added))) &&
           cluster_count_moving(diagnosis->cluster) == 0 &&
           cluster_is_settled(diagnosis->cluster) && diagnosis->has_survival &&
           diagnosis->survival.nodes == 1;
}

/* R3. Returns whether the cluster has full redundancy. */
static bool operate(struct world_room *room, bool has_disks)
{
    struct world *world = room->world;
    struct diagnosis diagnosis;
    probe_diagnose(world, &diagnosis);
    for (uint32_t i = 0; i < world->machine_count; i++) {
        struct world_node *node = &world->nodes[i];
        if (!node->server) {
            continue;
        }
        struct counters counters;
        node_count(server_node(node->server), &counters);
        LOG_INFO(&world->logger, "world: %s has free=%lu file=%lu used=%lu log=%lu", node->name,
                 counters.disk_free_bytes, counters.store_file_bytes, counters.store_used_bytes,
                 counters.log_live_bytes);
        const struct err *result = &server_node(node->server)->compaction.result;
        expect(room, result->code != ERR_DISK_FULL, "R3: an advised compaction fails",
               result->text);
        for (size_t j = 0; j < json_array_size(diagnosis.troubles); j++) {
            const json_t *trouble = json_array_get(diagnosis.troubles, j);
            if (strcmp(cluster_text(trouble, "node"), node->name) == 0) {
                LOG_INFO(&world->logger, "health: %s: %s", node->name,
                         cluster_text(trouble, "trouble"));
                follow(room, node, trouble, has_disks);
            }
        }
    }
    bool is_done = is_redundant(room, &diagnosis);
    diagnosis_fini(&diagnosis);
    return is_done;
}

/* R2. One look is not enough, because a replica that is outrun seems well between two transfers. */
static void await_redundancy(struct world_room *room)
{
    const struct schedule *schedule = &room->world->schedule;
    uint64_t began_us = schedule->now_us;
    for (int good_looks = 0; good_looks < 2 && is_running(room);) {
        write_for(room, LOOK_US);
        uint64_t waited_us = schedule->now_us - began_us;
        good_looks = operate(room, waited_us > PATIENCE_US) ? good_looks + 1 : 0;
        expect(room, waited_us < REDUNDANT_MAX_US, "R2: redundancy does not return",
               "replicas are missing or behind");
    }
}

void world_live_room(struct world *world)
{
    struct world_room *room = world->room;
    caller_init(&room->client, &(struct caller_config){ .schedule = &world->schedule,
                                                        .network = &world->network,
                                                        .random = &world->nemesis,
                                                        .machine = GATEWAY_MACHINES,
                                                        .seed = world->options->seed,
                                                        .endpoints = world->endpoints,
                                                        .timeout_ms = TIMEOUT_MS });
    expect(room, world_run_until(world, REDUNDANT_MAX_US, world_is_formed),
           "the cluster does not form", "");
    for (uint32_t i = 0; i < world->machine_count; i++) {
        disk_show_outside(world->nodes[i].disk);
    }
    if (room->story == STORY_BUSY) {
        begin_busy(room);
    } else {
        (room->story == STORY_SHORT ? begin_short : begin_once_full)(room);
        change_nodes(room);
    }
    await_redundancy(room);
    read_all(room);
    world->report->rooms[room->story]++;
    caller_kill(&room->client);
}
