/* Admin requests: draining, refilling or removing a node, setting weights, moving a replica by
 * hand, pausing moves, and raising the number of replicas.
 *
 * The topology is the cluster's map of nodes and replicas, and the control group is the Raft group
 * that stores it. On that group's primary, request/verb_admin.c calls admin_handle, which edits a
 * copy of the topology and proposes it as the next one. verb_admin.c owns the text of the answer,
 * and sends it when that topology is committed.
 *
 * A request that would leave partitions with fewer replicas or without a majority is refused,
 * unless it is forced. The answer to a forced request says what is lost.
 *
 * A request that fails proposes nothing. Other nodes than the primary return ERR_NOT_PRIMARY, and
 * the primary returns ERR_BUSY while another change is in progress. */
#include <stdio.h>
#include <stdlib.h>

#include "base/units.h"
#include "cluster/plan.h"
#include "cluster/primaries.h"
#include "node/node_private.h"

struct admin {
    struct node *node;
    const Cairn__V1__NodeRequest *request;
    struct topology changed; /* the next topology; has its own arrays */
    struct buf *text;
    struct err *err;
};

static struct topology_node *find_named(struct admin *admin, const char *name)
{
    const struct topology_node *found = topology_find_name(&admin->changed, name);
    if (!found) {
        err_set(admin->err, ERR_USAGE,
                "the cluster has no node named '%.80s' (`cairn status` lists the nodes)", name);
    }
    return (struct topology_node *)(uintptr_t)found;
}

/* --- Safety checks */

/* A group can remove a member only if a majority of the other members is reachable. Otherwise the
 * group could no longer be read or written, and its members could not be changed again. */
int admin_check_leave(const struct node *node, uint64_t id, struct err *err)
{
    const struct topology *topology = node->groups.topology;
    for (size_t i = 0; i < topology->partition_count; i++) {
        const struct topology_partition *group = &topology->partitions[i];
        int others = 0, alive = 0;
        uint64_t missing = id;
        for (int j = 0; j < group->replica_count; j++) {
            uint64_t of = group->replicas[j].node_id;
            others += of != id;
            alive += of != id && node_is_connected(node, of);
            missing = of == id || node_is_connected(node, of) ? missing : of;
        }
        bool has_it = others < group->replica_count, is_up = node_is_connected(node, id);
        if (has_it &&
            ((others > 0 && alive * 2 <= others) || (alive + is_up) * 2 <= group->replica_count)) {
            return err_set(
                err, ERR_FAILED,
                "partition %u has no majority without %s: %s is unreachable. Bring it back or "
                "remove it first; if a majority is permanently lost, see `cairnd recover`",
                group->group, topology_find_node(topology, id)->name,
                topology_find_node(topology, missing)->name);
        }
    }
    return 0;
}

/* Refuses the request with the error that is already set. If the request is forced, adds the error
 * to the answer as a warning and returns 0. */
static int refuse_unless_forced(struct admin *admin)
{
    struct err why = *admin->err;
    if (!admin->request->is_forced) {
        return err_set(admin->err, why.code, "%s (--force overrides this check)", why.text);
    }
    if (!admin->request->wants_json) {
        buf_printf(admin->text, "forced, although %s\n", why.text);
    }
    return 0;
}

static size_t count_weighted(const struct topology *topology)
{
    size_t count = 0;
    for (size_t i = 0; i < topology->node_count; i++) {
        count += topology->nodes[i].weight > 0;
    }
    return count;
}

/* Checks the nodes whose weight drops to 0. The warning about fewer replicas is skipped for an
 * unreachable node, whose replicas are lost anyway, and for `topology plan`, which changes
 * nothing. */
static int check_drained(struct admin *admin)
{
    const struct topology *now = admin->node->groups.topology, *changed = &admin->changed;
    size_t weighted = count_weighted(changed);
    bool loses_replicas = false;
    if (weighted == 0) {
        return err_set(admin->err, ERR_USAGE,
                       "no node would be left to hold the partitions: at least one node must keep "
                       "a weight above 0");
    }
    for (size_t i = 0; i < now->node_count; i++) {
        if (now->nodes[i].weight == 0 || changed->nodes[i].weight > 0) {
            continue;
        }
        loses_replicas |= node_is_connected(admin->node, now->nodes[i].id);
        if (admin_check_leave(admin->node, now->nodes[i].id, admin->err) != 0 &&
            refuse_unless_forced(admin) != 0) {
            return admin->err->code;
        }
    }
    if (!loses_replicas || weighted >= now->replicas || weighted >= count_weighted(now) ||
        admin->request->change == CAIRN__V1__NODE_CHANGE__TOPOLOGY_PLAN) {
        return 0;
    }
    err_set(admin->err, ERR_FAILED,
            "no other node can take the replicas: each partition would have %zu of %u, and %s. Add "
            "a node first",
            weighted, now->replicas,
            weighted == 1   ? "one lost disk loses everything"
            : weighted == 2 ? "the next failure stops all writes"
                            : "it survives fewer failures");
    return refuse_unless_forced(admin);
}

/* --- Nodes */

static int pause_moves(struct admin *admin, bool is_paused)
{
    admin->changed.is_paused = is_paused;
    admin->changed.held_below = is_paused ? admin->changed.next_replica_id : 0;
    buf_printf(admin->text, "%s",
               is_paused ? "partition moves are paused; replicas that are planned and missing are "
                           "still created"
                         : "partition moves are resumed");
    return 0;
}

static int gather_primaries(struct admin *admin, bool is_gathered)
{
    primaries_set_gathered(&admin->changed, is_gathered);
    buf_printf(admin->text, "the primaries are being %s", is_gathered ? "gathered" : "spread");
    return 0;
}

static void set_weight(struct topology_node *of, uint32_t weight)
{
    of->former_weight = weight > 0 ? 0 : of->weight > 0 ? of->weight : of->former_weight;
    of->weight = weight;
}

static int fill(struct admin *admin)
{
    struct topology_node *of = find_named(admin, admin->request->node);
    if (!of) {
        return ERR_USAGE;
    }
    set_weight(of, of->weight ? of->weight : of->former_weight ? of->former_weight : 1);
    of->is_leaving = false;
    plan_note_nodes(admin->node->groups.topology, &admin->changed);
    buf_printf(admin->text, "%s will hold its share of the partitions", of->name);
    return 0;
}

static int drain(struct admin *admin, bool leaves)
{
    struct topology_node *of = find_named(admin, admin->request->node);
    if (!of) {
        return ERR_USAGE;
    }
    set_weight(of, 0);
    if (leaves && !of->is_leaving) {
        of->leaving_us = revocations_removal_us(admin->node, topology_first_name(of));
        of->is_leaving = true;
    }
    plan_note_nodes(admin->node->groups.topology, &admin->changed);
    int status = check_drained(admin);
    buf_printf(admin->text, "%s will be drained%s", of->name,
               of->is_leaving ? " and then removed from the cluster" : "");
    return status;
}

/* --- Plans */

/* Parses and applies one "NODE=WEIGHT". */
static int take_weight(struct admin *admin, char *item)
{
    char *equals = strchr(item, '=');
    uint64_t weight;
    if (!equals || !units_parse_number(equals + 1, &weight) || weight > 100) {
        return err_set(admin->err, ERR_USAGE,
                       "'%.80s' is not NODE=WEIGHT with an integer from 0 to 100", item);
    }
    *equals = '\0';
    struct topology_node *of = find_named(admin, item);
    if (!of) {
        return ERR_USAGE;
    }
    if (weight > 0 && of->is_leaving) {
        return err_set(admin->err, ERR_USAGE,
                       "cannot set the weight of %s: it is being removed from the cluster",
                       of->name);
    }
    set_weight(of, (uint32_t)weight);
    return 0;
}

/* Parses and applies "NODE=WEIGHT,…", then plans the moves. */
static int take_weights(struct admin *admin, const uint64_t *sizes)
{
    char *text = mem_strdup(admin->request->node), *rest = text, *item;
    int status = 0;
    while (status == 0 && (item = strsep(&rest, ","))) {
        status = *item ? take_weight(admin, item) : 0;
    }
    mem_free(text);
    status = status == 0 ? check_drained(admin) : status;
    if (status == 0) {
        admin->changed.held_below = 0;
        plan_make(&admin->changed, sizes, balance_away(admin->node, &admin->changed));
    }
    return status;
}

/* Parses and applies "PARTITION FROM TO". */
static int take_move(struct admin *admin)
{
    struct topology *changed = &admin->changed;
    /* One byte more than a name can have, so that a longer word matches no node. */
    char from[LIMIT_NAME_BYTES + 2], to[LIMIT_NAME_BYTES + 2];
    _Static_assert(LIMIT_NAME_BYTES + 1 == 64, "the format below names this width");
    unsigned long long number;
    if (sscanf(admin->request->node, "%llu %64s %64s", &number, from, to) != 3) {
        return err_set(admin->err, ERR_USAGE, "'%.80s' is not PARTITION FROM TO",
                       admin->request->node);
    }
    unsigned group = (unsigned)number;
    const struct topology_partition *of = topology_find_group(changed, group);
    const struct topology_node *one = find_named(admin, from);
    const struct topology_node *other = one ? find_named(admin, to) : NULL;
    if (!other) {
        return ERR_USAGE;
    }
    if (!of || group != number) {
        return err_set(admin->err, ERR_USAGE, "there is no partition %llu", number);
    }
    if (other->weight == 0 || !node_is_connected(admin->node, other->id)) {
        return err_set(admin->err, ERR_USAGE, "%s %s", to,
                       other->weight == 0 ? "has weight 0 and takes no replicas (set a weight "
                                            "with: cairn topology apply NODE=WEIGHT)"
                                          : "is unreachable, so no replica can move to it");
    }
    switch (plan_move(changed, (size_t)(of - changed->partitions), (size_t)(one - changed->nodes),
                      (size_t)(other - changed->nodes))) {
    case PLAN_HAS_NONE:
        return err_set(admin->err, ERR_USAGE, "partition %u has no replica on %s", group, from);
    case PLAN_HAS_ONE:
        return err_set(admin->err, ERR_USAGE, "partition %u already has a replica on %s", group,
                       to);
    case PLAN_IS_CROWDED:
        return err_set(admin->err, ERR_USAGE,
                       "partition %u already has a replica in the zone or on the host of %s", group,
                       to);
    case PLAN_MOVED:
        break;
    }
    return 0;
}

static int plan(struct admin *admin, bool is_by_hand)
{
    uint64_t *sizes = balance_sizes(admin->node);
    int status = is_by_hand ? take_move(admin) : take_weights(admin, sizes);
    if (status == 0) {
        admin_report_plan(admin->node, &admin->changed, sizes,
                          admin->request->wants_json ? PLAN_REPORT_JSON : PLAN_REPORT_MOVES,
                          admin->text);
    }
    mem_free(sizes);
    return status;
}

/* --- The number of replicas */

/* Parses "N", and checks what no --force overrides. */
static int take_replicas(struct admin *admin)
{
    struct topology *changed = &admin->changed;
    uint64_t replicas;
    size_t usable = 0;
    if (!units_parse_number(admin->request->node, &replicas) || replicas < 1 ||
        replicas > LIMIT_REPLICAS) {
        return err_set(admin->err, ERR_USAGE, "'%.80s' is not a number of replicas from 1 to %d",
                       admin->request->node, LIMIT_REPLICAS);
    }
    if (replicas < changed->replicas) {
        return err_set(admin->err, ERR_USAGE,
                       "cannot lower the number of replicas from %u to %lu: restore a backup into "
                       "a new cluster instead",
                       changed->replicas, replicas);
    }
    for (size_t i = 0; i < changed->node_count; i++) {
        usable += changed->nodes[i].weight > 0 && !changed->nodes[i].is_replaced;
    }
    if (usable < replicas) {
        return err_set(admin->err, ERR_FAILED,
                       "%lu replicas need %lu nodes that can hold data, but the cluster has %zu: "
                       "first add a node, bring one back, or end a drain",
                       replicas, replicas, usable);
    }
    changed->replicas = (uint32_t)replicas;
    return 0;
}

/* A raise cannot be undone, so it must not leave the cluster worse off. More replicas can survive
 * less: in the zones a, b, c, c, c, five need zone c for their majority, and three do not. */
static int check_raised(struct admin *admin)
{
    const struct topology *changed = &admin->changed;
    struct tolerance before = plan_tolerance(admin->node->groups.topology);
    struct tolerance after = plan_tolerance(changed);
    int status = 0;
    for (size_t i = 0; i < changed->node_count && status == 0; i++) {
        const struct topology_node *of = &changed->nodes[i];
        if (of->weight > 0 && !of->is_replaced && !node_is_connected(admin->node, of->id)) {
            err_set(admin->err, ERR_FAILED,
                    "%s is unreachable, so no replica can be created there. Bring it back or "
                    "remove it first",
                    of->name);
            status = refuse_unless_forced(admin);
        }
    }
    if (status == 0 && changed->replicas % 2 == 0) {
        err_set(admin->err, ERR_FAILED,
                "%u replicas keep a majority through no more failures than %u, and the number "
                "cannot be lowered again. Choose an odd number",
                changed->replicas, changed->replicas - 1);
        status = refuse_unless_forced(admin);
    }
    if (status == 0 && ((before.zone && !after.zone) || (before.host && !after.host))) {
        const char *place = before.zone && !after.zone ? "zone" : "host";
        err_set(admin->err, ERR_FAILED,
                "the cluster would no longer survive the loss of any one %s, because one would "
                "hold more than %u of a partition's %u replicas. Add nodes to other %ss first",
                place, (changed->replicas - 1) / 2, changed->replicas, place);
        status = refuse_unless_forced(admin);
    }
    return status;
}

/* A request for the present number succeeds, so that it is safe to repeat. */
static int raise_replicas(struct admin *admin)
{
    struct topology *changed = &admin->changed;
    int status = take_replicas(admin);
    if (status != 0) {
        return status;
    }
    uint64_t *sizes = balance_sizes(admin->node);
    if (changed->partitions[1].replica_count < (int)changed->replicas) {
        plan_maintain(changed, sizes, balance_away(admin->node, changed));
    }
    if (changed->replicas > admin->node->groups.topology->replicas) {
        status = check_raised(admin);
    }
    if (status == 0) {
        admin_report_plan(admin->node, changed, sizes,
                          admin->request->wants_json ? PLAN_REPORT_JSON : PLAN_REPORT_TOTALS,
                          admin->text);
    }
    mem_free(sizes);
    return status;
}

/* --- Dispatch */

/* Several checks may run at once, so a report never raises the stage. */
static int take_check_report(struct admin *admin)
{
    struct topology *changed = &admin->changed;
    char *end;
    uint64_t stage = strtoull(admin->request->node, &end, 10), broken = strtoull(end, &end, 10);
    if (stage > CHECK_KEYS || *end != '\0') {
        return err_set(admin->err, ERR_BAD_REQUEST, "malformed report of a check");
    }
    changed->check_stage = stage < changed->check_stage ? stage : changed->check_stage;
    changed->broken_keys = stage == CHECK_DONE ? broken : changed->broken_keys;
    return 0;
}

static int change(struct admin *admin)
{
    switch (admin->request->change) {
    case CAIRN__V1__NODE_CHANGE__NODE_DRAIN:
        return drain(admin, false);
    case CAIRN__V1__NODE_CHANGE__NODE_REMOVE:
        return drain(admin, true);
    case CAIRN__V1__NODE_CHANGE__NODE_FILL:
        return fill(admin);
    case CAIRN__V1__NODE_CHANGE__BALANCE_PAUSE:
        return pause_moves(admin, true);
    case CAIRN__V1__NODE_CHANGE__BALANCE_RESUME:
        return pause_moves(admin, false);
    case CAIRN__V1__NODE_CHANGE__PRIMARIES_GATHER:
        return gather_primaries(admin, true);
    case CAIRN__V1__NODE_CHANGE__PRIMARIES_SPREAD:
        return gather_primaries(admin, false);
    case CAIRN__V1__NODE_CHANGE__TOPOLOGY_PLAN:
    case CAIRN__V1__NODE_CHANGE__TOPOLOGY_APPLY:
        return plan(admin, false);
    case CAIRN__V1__NODE_CHANGE__PARTITION_MOVE:
        return plan(admin, true);
    case CAIRN__V1__NODE_CHANGE__REPLICAS_PLAN:
    case CAIRN__V1__NODE_CHANGE__REPLICAS_RAISE:
        return raise_replicas(admin);
    case CAIRN__V1__NODE_CHANGE__STANDBY_ROLE:
        return node_change_role(&admin->changed, admin->request->node, admin->text, admin->err);
    case CAIRN__V1__NODE_CHANGE__CHECK_REPORT:
        return take_check_report(admin);
    case CAIRN__V1__NODE_CHANGE__CERT_REVOKE:
    case CAIRN__V1__NODE_CHANGE__CERT_UNREVOKE:
    case CAIRN__V1__NODE_CHANGE__CERT_LIST:
        return revocations_serve(admin->node, admin->request, &admin->changed, admin->text,
                                 admin->err);
    default:
        return err_set(
            admin->err, ERR_UNSUPPORTED,
            "this node's version of Cairn does not support this admin request: upgrade the node");
    }
}

/* The moves that a request causes are part of the same topology. Otherwise `cairn health` would
 * judge the old placement after the request has succeeded. */
static int propose(struct admin *admin)
{
    if (admin->changed.needs_balance) {
        node_plan_moves(admin->node, &admin->changed);
    }
    return node_propose_topology(admin->node, &admin->changed)
               ? 0
               : err_set(admin->err, ERR_BUSY, "another topology change is in progress: try again");
}

int admin_handle(void *ctx, const Cairn__V1__NodeRequest *request, struct buf *text,
                 struct err *err)
{
    struct node *node = ctx;
    const struct topology *topology = node->groups.topology;
    struct replica *control = groups_find(&node->groups, 0);
    if (!control || !replica_is_primary(control)) {
        return err_set(err, ERR_NOT_PRIMARY, "%s",
                       groups_leader(&node->groups, 0)
                           ? "this node is not the primary of the control group"
                           : "the control group has no primary: a majority of its nodes may be "
                             "unreachable (see `cairn health`)");
    }
    struct admin admin = { node, request, *topology, text, err };
    admin.changed.epoch++;
    admin.changed.nodes = mem_dup(topology->nodes, topology->node_count * sizeof *topology->nodes);
    admin.changed.partitions =
        mem_dup(topology->partitions, topology->partition_count * sizeof *topology->partitions);
    int status = change(&admin);
    if (status == 0 && !request_is_admin_query(request)) {
        status = propose(&admin);
    }
    mem_free(admin.changed.nodes);
    mem_free(admin.changed.partitions);
    return status;
}
