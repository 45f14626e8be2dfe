/* Membership changes during faults. New topologies move replicas between nodes, and one extra node,
 * the *guest*, repeatedly joins and leaves. Each time it is a new node with the same name.
 *
 *   AWAY     The guest is not running. It starts with an empty data directory, and joins.
 *   IN       It gets replicas. Its process dies now and then, and may change its address.
 *   LEAVING  A topology marks it as leaving, as an operator's command would. It may already be
 *            lost for good. When no group needs it, the cluster removes it, and its process must
 *            exit as soon as it learns that. It is then AWAY again.
 *
 * Two faults are targeted, because random timing rarely hits them. In one, the guest is lost for
 * good while one of its groups replaces an absent member. In the other, a node loses power between
 * an upgrade and the log record that names its groups' members.
 *
 * After all other checks, each group loses or changes one more member. Then new groups may replace
 * all groups that hold keys, with the guest among their nodes. */
#include <stdio.h>
#include <sys/stat.h>

#include "node/node_private.h"
#include "server/server.h"
#include "sim/checkers/checker.h"
#include "sim/world/world_private.h"

enum {
    LOOK_US = SECOND_US / 10,
    STAY_MIN_US = SECOND_US,
    STAY_MAX_US = 15 * SECOND_US,
    CRASH_PERCENT = 2, /* per LOOK_US */
    MOVE_PERCENT = 10,
    DIE_PERCENT = 30,      /* of the visits end with a loss for good */
    MID_MOVE_PERCENT = 50, /* per LOOK_US, while its group replaces an absent member */
};

/* Returns the running node with the newest topology, not counting the guest, or NULL. */
static struct node *find_newest(struct world *world)
{
    struct node *newest = NULL;
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        struct node *node = server ? server_node(server) : NULL;
        if (node && node->groups.topology && (!newest || node_epoch(node) > node_epoch(newest))) {
            newest = node;
        }
    }
    return newest;
}

static bool is_listed(const struct node *node, uint64_t id)
{
    return id != 0 && topology_find_node(node->groups.topology, id) != NULL;
}

/* Checks the epoch too, because the running nodes may not have seen the guest join yet. */
static bool is_taken_out(const struct world_guest *guest, const struct node *newest)
{
    return newest && node_epoch(newest) > guest->epoch && !is_listed(newest, guest->id);
}

/* --- Moving replicas */

static bool holds(const struct topology_partition *partition, uint64_t node_id)
{
    for (int i = 0; i < partition->replica_count; i++) {
        if (partition->replicas[i].node_id == node_id) {
            return true;
        }
    }
    return false;
}

/* Returns a random node other than `but` that has no replica of the partition, or 0. */
static uint64_t find_free(struct world *world, const struct topology *topology,
                          const struct topology_partition *partition, uint64_t but)
{
    size_t from = random_below(&world->nemesis, topology->node_count);
    for (size_t i = 0; i < topology->node_count; i++) {
        uint64_t id = topology->nodes[(from + i) % topology->node_count].id;
        if (id != but && !holds(partition, id)) {
            return id;
        }
    }
    return 0;
}

/* Moves a replica to the node `to`, or removes it if `to` is 0. */
static void move_replica(struct topology *changed, struct topology_partition *partition, int at,
                         uint64_t to)
{
    partition->since = partition->since ? partition->since : changed->epoch;
    if (to != 0) {
        partition->replicas[at] = (struct topology_replica){ changed->next_replica_id++, to };
    } else {
        partition->replicas[at] = partition->replicas[--partition->replica_count];
    }
}

/* Copies the topology into *changed for editing, and returns the control group's primary. Returns
 * NULL if no node can propose a change. The caller frees changed->partitions. */
static struct node *begin_change(struct world *world, struct topology *changed)
{
    struct world_node *leader = world_find_leader(world, 0);
    struct node *node = leader ? server_node(leader->server) : NULL;
    if (!node) {
        return NULL;
    }
    const struct topology *old = node->groups.topology;
    *changed = *old;
    changed->epoch++;
    changed->partitions = mem_dup(old->partitions, old->partition_count * sizeof *old->partitions);
    return node;
}

static bool is_absent(const struct world *world, const struct topology *topology, uint64_t node_id)
{
    const struct topology_node *listed = topology_find_node(topology, node_id);
    for (uint32_t i = 0; listed && i < world->node_count; i++) {
        if (strcmp(world->nodes[i].name, listed->name) == 0) {
            return world->nodes[i].is_absent;
        }
    }
    return false;
}

/* Moves one replica of a random group, preferring one on an absent node. */
static void move_one(struct world *world)
{
    struct topology changed;
    struct node *node = begin_change(world, &changed);
    if (!node) {
        return;
    }
    struct topology_partition *partition =
        &changed.partitions[random_below(&world->nemesis, changed.partition_count)];
    int at = (int)random_below(&world->nemesis, (uint64_t)partition->replica_count);
    for (int i = 0; i < partition->replica_count; i++) {
        at = is_absent(world, &changed, partition->replicas[i].node_id) ? i : at;
    }
    uint64_t to =
        find_free(world, &changed, partition, world->guest.state == GUEST_IN ? 0 : world->guest.id);
    if (to != 0) {
        move_replica(&changed, partition, at, to);
        if (node_propose_topology(node, &changed)) {
            LOG_INFO(&world->logger, "world: group %u is to leave a node", partition->group);
        }
    }
    mem_free(changed.partitions);
}

/* --- The guest */

static void propose_leave(struct world *world)
{
    struct topology changed;
    struct node *node = begin_change(world, &changed);
    if (!node) {
        return;
    }
    changed.nodes = mem_dup(changed.nodes, changed.node_count * sizeof *changed.nodes);
    bool is_changed = false;
    for (size_t i = 0; i < changed.node_count; i++) {
        struct topology_node *of = &changed.nodes[i];
        if (of->id == world->guest.id && !of->is_leaving) {
            of->is_leaving = is_changed = true;
            of->weight = 0;
        }
    }
    if (is_changed && node_propose_topology(node, &changed)) {
        LOG_INFO(&world->logger, "world: %s is to leave", world->guest.node->name);
    }
    mem_free(changed.nodes);
    mem_free(changed.partitions);
}

/* Starts the guest with an empty data directory and the other nodes' addresses. */
static void enter(struct world *world)
{
    struct world_guest *guest = &world->guest;
    struct world_node *node = guest->node;
    mem_free(node->data);
    node->data = mem_printf("%s/%s.%u", world->options->scratch, node->name, guest->visits++);
    char *outside = mem_printf("%s/store/data.mdb", node->data);
    disk_prepare(node->disk, node->data);
    disk_count_outside(node->disk, outside);
    mem_free(outside);
    mkdir(node->data, 0700);
    guest->state = GUEST_IN;
    guest->id = 0;
    guest->until_us =
        world->schedule.now_us + random_between(&world->nemesis, STAY_MIN_US, STAY_MAX_US);
    world_boot_later(node, 0);
}

static bool may_disks_forget(const struct world *world)
{
    const bool *may = world->may_strike;
    return may[FAULT_FLIP_LOG] || may[FAULT_FLIP_RECORD] || may[FAULT_MISDIRECTED] ||
           may[FAULT_OLD_IMAGE];
}

/* If a disk may lose data, the groups cannot afford to lose the guest too. */
static bool may_die(const struct world *world)
{
    return world->node_count >= 3 && !may_disks_forget(world);
}

/* The guarantee for an old disk requires that all other nodes keep running until it is repaired,
 * because the guest may be the only one that remembers what that node acknowledged. The exception
 * is a strike in which all nodes crash. The disk then lacks a start that the others have stored. */
static bool may_crash(const struct world *world)
{
    return !world->old.is_healing || world->old.is_with_all;
}

/* Returns whether a node is absent while one of the guest's groups is in the middle of a move. */
static bool is_guest_mid_move(struct world *world, const struct topology *topology)
{
    bool is_one_absent = false;
    for (uint32_t i = 0; i < world->node_count; i++) {
        is_one_absent |= world->nodes[i].is_absent;
    }
    for (size_t i = 0; is_one_absent && i < topology->partition_count; i++) {
        const struct topology_partition *wanted = &topology->partitions[i];
        struct world_node *leader = world_find_leader(world, wanted->group);
        const struct topology_partition *members =
            leader ? replica_topology(node_find_replica(server_node(leader->server), wanted->group))
                   : NULL;
        if (members && members->replica_count != wanted->replica_count &&
            holds(members, world->guest.id)) {
            return true;
        }
    }
    return false;
}

static void lose_guest(struct world *world)
{
    struct world_node *node = world->guest.node;
    LOG_INFO(&world->logger, "world: %s is lost for good", node->name);
    world->guest.state = GUEST_LEAVING;
    world->guest.is_dead = true;
    if (!node->env->is_dead) {
        world_end_process(node, ENV_SIM_POWER_LOSS);
    }
    schedule_remove(&world->schedule, &node->boot);
    schedule_remove(&world->schedule, &node->start);
}

static void look(struct world *world, const struct node *newest)
{
    struct world_guest *guest = &world->guest;
    struct world_node *node = guest->node;
    const struct topology_node *listed =
        newest ? topology_find_name(newest->groups.topology, node->name) : NULL;
    guest->epoch = listed && node_epoch(newest) > guest->epoch ? node_epoch(newest) : guest->epoch;
    switch (guest->state) {
    case GUEST_AWAY:
        if (newest && !listed && !guest->is_over) {
            enter(world);
        }
        break;
    case GUEST_IN:
        guest->id = listed ? listed->id : guest->id;
        if (world->schedule.now_us >= guest->until_us && !guest->is_over && guest->id != 0) {
            guest->state = GUEST_LEAVING;
            if (may_die(world) && random_percent(&world->nemesis, DIE_PERCENT)) {
                lose_guest(world);
            }
        } else if (!guest->is_over && listed && may_die(world) &&
                   is_guest_mid_move(world, newest->groups.topology) &&
                   random_percent(&world->nemesis, MID_MOVE_PERCENT)) {
            lose_guest(world);
        } else if (!guest->is_over && random_percent(&world->nemesis, CRASH_PERCENT) &&
                   may_crash(world)) {
            world_strike_end(node, random_percent(&world->nemesis, 50) ? ENV_SIM_CRASH
                                                                       : ENV_SIM_POWER_LOSS);
        }
        break;
    case GUEST_LEAVING: /* world_dismiss_guest handles its exit */
        guest->id = listed ? listed->id : guest->id; /* the last topology may have been old */
        propose_leave(world);
        if (is_taken_out(guest, newest) && (guest->has_left || guest->is_dead)) {
            guest->state = GUEST_AWAY;
            guest->has_left = guest->is_dead = false;
            guest->id = 0;
        }
        break;
    }
}

/* --- A node that misses the guest's return */

/* A removal needs a report from every node, so the crash must come just after the first node has
 * applied it. The crashed node stays down until the guest has joined again. It then greets the new
 * guest as the earlier one, and reports what it remembers of that one. */
void world_watch_removal(struct world *world, struct world_node *node)
{
    struct world_guest *guest = &world->guest;
    const struct node *first = server_node(node->server);
    if (guest->state != GUEST_LEAVING || guest->is_over || guest->uninformed ||
        !first->groups.topology || !is_taken_out(guest, first)) {
        return;
    }
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct world_node *other = &world->nodes[i];
        const struct node *running = other->server ? server_node(other->server) : NULL;
        if (running && running->groups.topology && is_listed(running, guest->id)) {
            LOG_INFO(&world->logger, "world: %s misses the removal of the guest", other->name);
            guest->uninformed = other;
            world_end_process(other, ENV_SIM_CRASH);
            return;
        }
    }
}

static void restart_uninformed(struct world *world)
{
    struct world_guest *guest = &world->guest;
    struct server *server = guest->node->server;
    if (guest->is_over || (guest->state == GUEST_IN && server && server_node(server)->log)) {
        if (guest->uninformed->env->is_dead && !schedule_is_waiting(&guest->uninformed->boot)) {
            world_boot_later(guest->uninformed, 0);
        }
        guest->uninformed = NULL;
    }
}

/* --- Checks */

static void violate(struct world *world, const struct node *node, uint32_t group, const char *what)
{
    char text[200];
    snprintf(text, sizeof text, "group %u on %s %s", group, node->config.name, what);
    world_note_violation(world, text);
}

/* Returns whether the topology is new enough to know the member, but no longer has its node. */
static bool is_on_removed_node(const struct topology *topology,
                               const struct topology_replica *member)
{
    return member->id < topology->next_replica_id && !topology_find_node(topology, member->node_id);
}

static void judge_members(struct world *world, const struct node *node,
                          const struct replica *replica)
{
    const struct topology_partition *members = replica_topology(replica);
    bool is_founder = replica_raft(replica)->config.self < world->guest.founders_below;
    if (is_founder && members->replica_count == 0 && !may_disks_forget(world)) {
        violate(world, node, members->group, "has forgotten its members");
    }
    for (int i = 0; raft_may_change_members(replica_raft(replica)) && i < members->replica_count;
         i++) {
        if (is_on_removed_node(node->groups.topology, &members->replicas[i])) {
            violate(world, node, members->group, "has a member on a node that was removed");
        }
    }
}

static void judge_all_members(struct world *world)
{
    for (uint32_t i = 0; i < world->machine_count; i++) {
        struct server *server = world->nodes[i].server;
        const struct node *node = server ? server_node(server) : NULL;
        for (size_t j = 0; node && j < node->groups.count; j++) {
            if (node->groups.replicas[j]) {
                judge_members(world, node, node->groups.replicas[j]);
            }
        }
    }
}

/* Without a guest, no node joins, leaves or is replaced, so no replica may have moved. */
static void judge_placement(struct world *world)
{
    const struct node *newest = find_newest(world);
    for (size_t i = 0; newest && i < newest->groups.topology->partition_count; i++) {
        const struct topology_partition *group = &newest->groups.topology->partitions[i];
        if (group->since != 0) {
            violate(world, newest, group->group, "was moved although no node came or went");
        }
    }
}

/* --- The timer, and the calls from the rest of the simulator */

static void run_look(struct schedule_event *event)
{
    struct world *world = container_of(event, struct world, guest.next);
    judge_all_members(world);
    look(world, find_newest(world));
    if (world->guest.uninformed) {
        restart_uninformed(world);
    }
    if (!world->guest.is_over && random_percent(&world->nemesis, MOVE_PERCENT)) {
        move_one(world);
    }
    schedule_add(&world->schedule, event, world->schedule.now_us + LOOK_US);
}

void world_init_guest(struct world *world)
{
    struct world_guest *guest = &world->guest;
    guest->node = &world->nodes[world->node_count];
    world_init_node(world, world->node_count);
    schedule_remove(&world->schedule, &guest->node->boot);
    guest->next.run = run_look;
}

void world_begin_guest(struct world *world)
{
    const struct node *newest = find_newest(world);
    if (world->guest.node && newest) {
        world->guest.founders_below = newest->groups.topology->next_replica_id;
        schedule_add(&world->schedule, &world->guest.next, world->schedule.now_us + LOOK_US);
    }
}

void world_end_guest(struct world *world)
{
    world->guest.is_over = true;
    if (!world->guest.node && world->bias != BIAS_REPLICAS) {
        judge_placement(world);
    }
}

bool world_dismiss_guest(struct world_node *node)
{
    struct world_guest *guest = &node->world->guest;
    bool is_dismissed = node == guest->node && guest->state == GUEST_LEAVING &&
                        node->stop_status == ERR_CLUSTER_MISMATCH;
    guest->has_left |= is_dismissed;
    /* A network fault kept the cluster from reaching the guest. Restart it, as an operator
     * would. */
    bool is_unreached = node == guest->node && node->stop_status == ERR_CONNECT;
    if (is_unreached) {
        world_boot_later(node, world_draw_restart(node->world));
    }
    return is_dismissed || is_unreached;
}

/* Returns whether the node's link to the guest is open while it is a member, and absent
 * otherwise. */
static bool is_followed(const struct world *world, struct node *node)
{
    const struct world_guest *guest = &world->guest;
    const struct peer_link *link = peer_links_find(&node->links, guest->id);
    return guest->state == GUEST_IN ? link && link->peer.conn : !link;
}

bool world_is_guest_settled(struct world *world)
{
    const struct world_guest *guest = &world->guest;
    struct node *newest = find_newest(world);
    if (!guest->node) {
        return true;
    }
    if (guest->state == GUEST_LEAVING || !newest ||
        (guest->state == GUEST_IN && !is_listed(newest, guest->id))) {
        return false;
    }
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        if (!server || node_epoch(server_node(server)) != node_epoch(newest) ||
            !is_followed(world, server_node(server))) {
            return false;
        }
    }
    struct server *own = guest->node->server;
    return guest->state == GUEST_AWAY ? !own
                                      : own && node_epoch(server_node(own)) == node_epoch(newest) &&
                                            server_node(own)->links.count == world->node_count;
}

/* --- The final changes to all groups */

/* Places the replicas of the n-th partition on consecutive nodes. */
static void place(const struct topology *topology, size_t n, struct topology_partition *out,
                  uint64_t *next_replica_id)
{
    for (int i = 0; i < out->replica_count; i++) {
        const struct topology_node *node = &topology->nodes[(n + (size_t)i) % topology->node_count];
        out->replicas[i] = (struct topology_replica){ (*next_replica_id)++, node->id };
    }
}

/* Gives every partition a new group number and new nodes. */
static void replace_groups(struct topology *changed)
{
    uint32_t groups = (uint32_t)changed->partition_count;
    for (uint32_t i = 1; i < groups; i++) {
        changed->partitions[i].group = groups - 1 + i;
        changed->partitions[i].since = 0; /* these are the group's first members */
        place(changed, i, &changed->partitions[i], &changed->next_replica_id);
    }
}

/* Replaces one member of each group. If every node has a replica, removes one instead. */
static void change_members(struct topology *changed)
{
    for (size_t i = 0; i < changed->partition_count; i++) {
        struct topology_partition *partition = &changed->partitions[i];
        uint64_t to = 0;
        for (size_t n = 0; n < changed->node_count; n++) {
            uint64_t id = changed->nodes[(i + n) % changed->node_count].id;
            to = holds(partition, id) ? to : id;
        }
        if (to != 0 || partition->replica_count > 1) {
            move_replica(changed, partition, (int)(i % (size_t)partition->replica_count), to);
        }
    }
}

static bool propose_groups(struct world *world, void (*change)(struct topology *changed))
{
    struct world_node *leader = world_find_leader(world, 0);
    struct node *node = leader ? server_node(leader->server) : NULL;
    if (!node) {
        return false;
    }
    const struct topology *old = node->groups.topology;
    struct topology changed = *old;
    changed.epoch++;
    changed.partitions = mem_dup(old->partitions, old->partition_count * sizeof *old->partitions);
    change(&changed);
    bool is_proposed = node_propose_topology(node, &changed);
    mem_free(changed.partitions);
    return is_proposed;
}

uint64_t world_newest_epoch(const struct world *world)
{
    uint64_t newest = 0;
    for (uint32_t i = 0; i < world->node_count; i++) {
        const struct server *server = world->nodes[i].server;
        const struct topology *topology =
            server ? server_node((struct server *)server)->groups.topology : NULL;
        newest = topology && topology->epoch > newest ? topology->epoch : newest;
    }
    return newest;
}

bool world_replace_groups(struct world *world)
{
    return propose_groups(world, replace_groups);
}

bool world_change_members(struct world *world)
{
    return propose_groups(world, change_members);
}

static bool has_only_wanted(const struct node *node)
{
    for (size_t i = 0; i < node->groups.count; i++) {
        const struct replica *replica = node->groups.replicas[i];
        const struct topology_partition *group =
            replica ? topology_find_group(node->followed, (uint32_t)i) : NULL;
        if (replica && !(group && holds(group, node_id(node)))) {
            return false;
        }
    }
    return node->retired_count == 0 && node->groups.former_count == 0 && !node->lacks_replicas;
}

bool world_are_members_there(struct world *world)
{
    const struct node *newest = find_newest(world);
    if (!newest || !newest->log) {
        return false;
    }
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        const struct node *node = server ? server_node(server) : NULL;
        if (!node || !node->followed || node->followed->epoch != node_epoch(newest) ||
            !has_only_wanted(node)) {
            return false;
        }
    }
    const struct topology *topology = newest->groups.topology;
    for (size_t i = 0; i < topology->partition_count; i++) {
        uint32_t group = topology->partitions[i].group;
        struct world_node *leader = world_find_leader(world, group);
        struct replica *replica =
            leader ? node_find_replica(server_node(leader->server), group) : NULL;
        if (!replica ||
            !topology_has_same_nodes(replica_topology(replica), &topology->partitions[i]) ||
            !raft_may_change_members(replica_raft(replica))) {
            return false;
        }
    }
    return true;
}

/* Returns whether the node runs the new groups, and has removed the replicas and stored data of the
 * old ones. Only the log's record that they are empty may remain. */
static bool has_new_groups(struct node *node, uint32_t first)
{
    if (!node->followed || node->followed->partitions[1].group != first ||
        node->retired_count > 0 || store_is_removing(node->store)) {
        return false;
    }
    for (uint32_t i = 1; i < first; i++) {
        if (node->groups.replicas[i]) {
            return false;
        }
    }
    return node_is_ready(node);
}

bool world_are_groups_replaced(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        struct server *server = world->nodes[i].server;
        if (!server || !server_node(server)->log ||
            !has_new_groups(server_node(server), world->partitions + 1)) {
            return false;
        }
    }
    return true;
}
