/* Offline recovery after the permanent loss of majorities (`cairnd recover`); see salvage.h.
 *
 * Each group is handled in one of three ways:
 * - If a majority of its members survives, it continues and removes the lost members as usual.
 * - If only a minority survives, the replica with the newest log becomes the only member. The other
 *   replicas follow it, and the placement plan creates new ones.
 * - If no replica survives, the partition restarts empty under a new group number.
 *
 * This file reads the survivors and makes the new topology. salvage_rank.c chooses among them,
 * salvage_report.c and salvage_write.c print and store the plan, and salvage_start.c carries it out.
 *
 * Why this is safe
 *
 * V1 The newest log has every entry that any surviving replica knows to be committed, because the
 *    leader of its last term had them (Raft, 5.4). A learner's log counts too.
 * V2 The survivors of such a group are not a majority of its old members. So they cannot elect a
 *    leader without the chosen replica, although their logs still name the old members. A survivor
 *    that already is an only member, as after an earlier recovery, could. It is therefore chosen,
 *    or the recovery is refused if another survivor has more.
 * V3 The recovered cluster has a new id, so lost nodes cannot return to it and the survivors do not
 *    talk to them. Logs and stores keep their old id (Genesis.data_id). A lost node that starts and
 *    learns of the recovery exits, so that several of them do not continue as the old cluster
 *    (Genesis.replaced, membership/greeting.c).
 * V4 A node switches to the new cluster by replacing one file, `identity`. The topology and members
 *    that its next start needs are written first, to the file `salvage`, which is ignored until the
 *    switch.
 * V5 The recovery's choice of members only replaces members of an earlier epoch, never a later
 *    decision of the group. The file `salvage` is removed once the choice is durable in the log.
 * V6 No version is issued twice, although clients may hold the versions of lost writes. The first
 *    write of each partition raises its versions above those.
 * V7 Lost writes never look like an absence of changes. Before it raises its versions, each
 *    partition marks the time since its last surviving entry as a gap in its history.
 * V8 Records that refer to other partitions are not trusted. The new topology asks for a check of
 *    all references (client/repair/references.h), which the started cluster runs.
 * V9 No partition waits for a damaged log entry that only the lost nodes had. The log of an only
 *    member ends before its first damaged entry that is not applied, and replicas with a newer log
 *    than that are replaced. The recovery refuses a majority that lacks an entry, and a sole
 *    survivor whose log has lost whole records (survivor.c).
 * V10 A damaged chunk would keep an only member from ever being copied. So that replica
 *    drops such chunks before it raises its versions, and the check of V8 names their keys.
 *    Nothing may read them before: requests for chunks wait until the versions are raised, and
 *    scrubs and replica snapshots until the drop is flushed.
 *    For the same reason, a damaged replica counts towards a majority only if an intact one can
 *    catch up from its log. That needs a surviving majority of the members that this log names.
 * V11 A log that ended before its store's applied index restarts there with an unknown term, so V1
 *    cannot rank it. That replica is chosen if the newest log may lack what it has applied. It then
 *    makes up the term, and all other replicas are replaced, because they may know the true one.
 *    If another replica becomes the only member, this one is replaced, as it would stay suspect.
 *    The time of its last applied entry shows whether another log has that entry.
 *    A log that a crash left behind an installed replica snapshot can be ranked. But as an only
 *    member it makes up the term too, so the others are replaced as well.
 * V12 An only member continues in a term far above those of the replaced replicas. Otherwise it
 *    could be a deposed leader, which must not allow them to leave.
 * V13 A recovery can be repeated at any point. It takes nodes of which only some have switched, and
 *    it chooses again wherever the earlier choice has not reached the log.
 * V14 A lost node counts as removed, so its certificates do not work for a later node of its name
 *    (membership/revocations.h). That needs LEVEL_0_8: a node of 0.7.0 does not learn of the recovery
 *    (V3) from a node that refuses its certificate.
 *
 * After a partition was lost, group numbers no longer ascend in the topology. A prepared part of a
 * transaction whose home was lost is discarded. The other parts may have been committed, but
 * discarding deletes nothing that has survived. */
#include "node/repair/salvage.h"

#include "base/check.h"
#include "cluster/plan.h"
#include "node/repair/salvage_private.h"
#include "store/large/chunk_check.h"

enum { DAMAGED_CHUNKS_MAX = 1024 }; /* of a partition; a further recovery drops as many again */
#define LOST_VERSIONS_MAX (1ull << 40)

struct salvage *salvage_new(void)
{
    return MEM_NEW(struct salvage);
}

void salvage_free(struct salvage *salvage)
{
    if (salvage) {
        topology_unref(salvage->topology);
        buf_fini(&salvage->packed);
        for (size_t i = 0; salvage->inventories && i < salvage->newest->partition_count; i++) {
            buf_fini(&salvage->inventories[i].damaged_chunks);
            mem_free(salvage->inventories[i].facts);
        }
        mem_free(salvage->inventories);
        mem_free(salvage);
    }
}

bool salvage_replaces(const Cairn__Control__Genesis *genesis, const uint8_t cluster_id[16])
{
    for (size_t at = 0; at + 16 <= genesis->replaced.len; at += 16) {
        if (memcmp(genesis->replaced.data + at, cluster_id, 16) == 0) {
            return true;
        }
    }
    return false;
}

/* V13. Whether a recovery of both nodes has switched only `ahead` to the new cluster. */
static bool is_left_behind(const struct node *node, const struct node *ahead)
{
    return salvage_replaces(ahead->genesis, node->genesis->cluster_id.data) &&
           topology_find_node(ahead->groups.topology, node->id);
}

int salvage_add(struct salvage *salvage, struct node *node, struct err *err)
{
    CHECK(salvage->count < LIMIT_NODES && node->log);
    for (size_t i = 0; i < salvage->count; i++) {
        const struct node *other = salvage->nodes[i];
        if (memcmp(other->genesis->cluster_id.data, node->genesis->cluster_id.data, 16) != 0 &&
            !is_left_behind(node, other) && !is_left_behind(other, node)) {
            return err_set(err, ERR_CLUSTER_MISMATCH, "%s belongs to a different cluster than %s",
                           node->config.data, other->config.data);
        }
        if (other->id == node->id) {
            return err_set(err, ERR_USAGE,
                           "%s and %s are data directories of the same node, %s: pass only one",
                           node->config.data, other->config.data, node->config.name);
        }
    }
    salvage->nodes[salvage->count++] = node;
    if (!salvage->newest || node->groups.topology->epoch > salvage->newest->epoch) {
        salvage->newest = node->groups.topology;
        salvage->genesis = node->genesis;
    }
    return 0;
}

/* --- The surviving replicas */

/* Returns the first log entry from `from` on whose payload is lost, or 0. This asks the log, because
 * the Raft core learns of holes only when the node runs. */
static uint64_t find_hole(const struct copy *copy, uint64_t from)
{
    return log_first_hole(copy->node->log, replica_group(copy->replica), from);
}

/* judge_damage deals with the holes that a usable replica has not applied. */
static uint64_t find_readable_from(const struct copy *copy)
{
    uint64_t from = replica_raft(copy->replica)->log_start;
    uint64_t last = replica_is_damaged(copy->replica) ? UINT64_MAX : replica_applied(copy->replica);
    for (uint64_t hole; (hole = find_hole(copy, from)) != 0 && hole <= last;) {
        from = hole + 1;
    }
    return from;
}

static bool has_damaged_chunks(const struct copy *copy)
{
    struct buf keys = { 0 };
    chunk_check_replica(replica_store(copy->replica), 1, &keys);
    bool has_some = keys.size > 0;
    buf_fini(&keys);
    return has_some;
}

/* Returns the replica's log as it was found on the disk. A replica that only this opening has
 * created has none, and will not exist at the next start. */
static const struct log_group_start *find_on_disk(const struct copy *copy)
{
    for (size_t i = 0; i < log_group_count(copy->node->log); i++) {
        const struct log_group_start *start = log_group_at(copy->node->log, i);
        if (start->group == replica_group(copy->replica) &&
            start->replica == replica_raft(copy->replica)->config.self) {
            return start;
        }
    }
    return NULL;
}

static struct salvage_facts read_facts(const struct copy *copy)
{
    const struct raft *raft = replica_raft(copy->replica);
    uint64_t applied = replica_applied(copy->replica), hole = find_hole(copy, applied + 1);
    uint64_t intact = hole != 0 ? hole - 1 : raft->last_index;
    const struct log_group_start *found = find_on_disk(copy);
    /* The control group cannot restart under a new number, so even an empty learner continues. */
    bool is_blank = raft->last_index == 0 && raft_members_newest(raft)->count == 0 &&
                    replica_group(copy->replica) != 0;
    return (struct salvage_facts){
        .id = raft->config.self,
        .applied = applied,
        .applied_term_max = raft->term,
        .last = { raft->last_index, raft_term_at(raft, raft->last_index) },
        .intact = { intact, raft_term_at(raft, intact) },
        .readable_from = find_readable_from(copy),
        .members = *raft_members_newest(raft),
        .has_holes = find_hole(copy, 0) != 0,
        .has_damaged_chunks = !replica_is_damaged(copy->replica) && has_damaged_chunks(copy),
        .is_suspect = raft->is_suspect,
        .is_log_short = found && found->raft.last_index < applied,
        .is_usable = !replica_is_damaged(copy->replica) && !raft->needs_image && !is_blank,
    };
}

uint64_t salvage_read_time(const struct copy *copy, uint64_t index, uint64_t *date_us)
{
    struct blob *payload = NULL;
    struct command command;
    uint32_t count;
    int status = log_read_now(copy->node->log, replica_group(copy->replica), index, 1,
                              LIMIT_RAFT_APPEND_BYTES, &payload, &count, NULL);
    bool is_command = status == 0 && payload && command_unpack_blob(payload, &command, NULL) == 0;
    *date_us = is_command ? command_date_us(&command) : 0;
    blob_unref(payload);
    return is_command ? command.time : 0;
}

/* V11. Looks for the last command that a replica has applied in the logs of the others. */
static void narrow_applied_term(const struct inventory *inventory, int of)
{
    struct salvage_facts *facts = &inventory->facts[of];
    uint64_t applied_time = store_replica_time(replica_store(inventory->copies[of].replica));
    for (int i = 0; i < inventory->count; i++) {
        const struct raft *raft = replica_raft(inventory->copies[i].replica);
        uint64_t time = 0, date_us;
        if (facts->applied > inventory->facts[i].intact.index || !inventory->facts[i].is_usable) {
            continue;
        }
        for (uint64_t at = facts->applied; time == 0 && at > inventory->facts[i].applied; at--) {
            time = salvage_read_time(&inventory->copies[i], at, &date_us);
        }
        time = time != 0 ? time : store_replica_time(replica_store(inventory->copies[i].replica));
        if (time == applied_time && raft_term_at(raft, facts->applied) != 0) {
            facts->applied_term_max = raft_term_at(raft, facts->applied);
        }
    }
}

static void take_inventory(const struct salvage *salvage, uint32_t group, struct inventory *out)
{
    *out = (struct inventory){ .facts = mem_zalloc(salvage->count * sizeof *out->facts) };
    for (size_t i = 0; i < salvage->count; i++) {
        struct copy copy = { salvage->nodes[i], groups_find(&salvage->nodes[i]->groups, group) };
        if (copy.replica && find_on_disk(&copy)) {
            out->facts[out->count] = read_facts(&copy);
            out->copies[out->count++] = copy;
        }
    }
    for (int i = 0; i < out->count; i++) {
        if (out->facts[i].last.term == 0) {
            narrow_applied_term(out, i);
        }
    }
    out->choice = salvage_rank(out->facts, out->count);
    if (out->choice.best != SALVAGE_NONE) {
        out->best = out->copies[out->choice.best];
    }
}

/* V2. */
static int refuse_rival(const struct inventory *inventory, struct err *err)
{
    const struct node *rival = inventory->copies[inventory->choice.rival].node;
    return err_set(err, ERR_CORRUPT,
                   "cannot recover: %s is the only member of partition %u, but %s has more of its "
                   "data intact; recover without %s, or restore a backup",
                   rival->config.name, replica_group(inventory->best.replica),
                   inventory->best.node->config.name, rival->config.data);
}

/* Whether a usable replica has an intact copy of the best one's entry. */
static bool is_entry_left(const struct inventory *inventory, uint64_t index)
{
    uint64_t term = raft_term_at(replica_raft(inventory->best.replica), index);
    for (int i = 0; i < inventory->count; i++) {
        const struct copy *copy = &inventory->copies[i];
        const struct raft *raft = replica_raft(copy->replica);
        if (inventory->choice.is_kept[i] && index >= raft->log_start &&
            raft_term_at(raft, index) == term && find_hole(copy, index) != index) {
            return true;
        }
    }
    return false;
}

/* V9. A majority can fill holes, and needs only the entries that are not applied yet. */
static int judge_damage(struct inventory *inventory, struct err *err)
{
    const struct copy *best = &inventory->best;
    if (!best->replica) {
        return 0;
    }
    if (inventory->choice.rival != SALVAGE_NONE) {
        return refuse_rival(inventory, err);
    }
    if (inventory->choice.is_alone) {
        if (inventory->facts[inventory->choice.best].has_damaged_chunks) { /* V10 */
            chunk_check_replica(replica_store(best->replica), DAMAGED_CHUNKS_MAX,
                                &inventory->damaged_chunks);
        }
        return 0;
    }
    uint64_t hole = find_hole(best, replica_applied(best->replica) + 1);
    while (hole != 0 && is_entry_left(inventory, hole)) {
        hole = find_hole(best, hole + 1);
    }
    if (hole == 0) {
        return 0;
    }
    return err_set(
        err, ERR_CORRUPT,
        "cannot recover: log entry %lu of partition %u is damaged on %s, and nothing was "
        "changed: add another node's data directory, leave out this one, or restore a "
        "backup",
        hole, replica_group(best->replica), best->node->config.name);
}

/* --- The new topology */

static uint64_t find_epoch(const struct salvage *salvage)
{
    uint64_t epoch = salvage->newest->epoch;
    for (size_t i = 0; i < salvage->count; i++) {
        const struct groups *groups = &salvage->nodes[i]->groups;
        for (size_t j = 0; j < groups->count; j++) {
            const struct raft *raft =
                groups->replicas[j] ? replica_raft(groups->replicas[j]) : NULL;
            uint64_t of = raft ? raft_members_newest(raft)->epoch : 0;
            epoch = of > epoch ? of : epoch;
        }
    }
    return epoch + 1;
}

/* Returns the lower bound for new versions (V6). It is the time in µs, as for a restore
 * (tools/restore/ctl_restore.c). In case the clock is wrong, it is also far above every version that
 * the survivors know. */
static uint64_t find_versions_above(const struct salvage *salvage)
{
    uint64_t above = env_wall_us(salvage->nodes[0]->env);
    for (size_t i = 0; i < salvage->newest->partition_count; i++) {
        struct replica *best = salvage->inventories[i].best.replica;
        uint64_t known = best ? store_replica_partition(replica_store(best))->version_base +
                                    replica_raft(best)->last_index
                              : 0;
        /* A lost node may have raised its versions for an earlier recovery. */
        known = known > salvage->newest->versions_above ? known : salvage->newest->versions_above;
        above = known + LOST_VERSIONS_MAX > above ? known + LOST_VERSIONS_MAX : above;
    }
    return above;
}

static void take_nodes(const struct salvage *salvage, struct topology *out)
{
    for (size_t i = 0; i < salvage->count; i++) {
        struct node *node = salvage->nodes[i];
        const struct topology_node *known = topology_find_node(salvage->newest, node->id);
        known = known ? known : topology_find_node(node->groups.topology, node->id);
        struct topology_node *to = &out->nodes[out->node_count++];
        *to = known ? *known
                    : (struct topology_node){ .id = node->id,
                                              .name = (char *)node->config.name,
                                              .address = (char *)node->config.advertise,
                                              .host = "",
                                              .zone = "" };
        to->weight = to->weight ? to->weight : 1; /* a drained node is needed again */
        to->is_leaving = to->is_replaced = false;
    }
}

/* Lists the usable replicas in `partition`, the best one first. A partition without any gets an
 * empty list and a new group number. */
static void take_copies(const struct inventory *inventory, struct topology *out,
                        struct topology_partition *partition, uint32_t *next_group)
{
    partition->replica_count = 0;
    partition->since = out->epoch;
    for (int i = 0; i < inventory->count; i++) {
        uint64_t id = inventory->facts[i].id;
        out->next_replica_id = id >= out->next_replica_id ? id + 1 : out->next_replica_id;
    }
    if (!inventory->best.replica) {
        partition->group = partition->group == 0 ? 0 : (*next_group)++;
        return;
    }
    for (int i = 0; i < inventory->count && partition->replica_count < LIMIT_REPLICAS; i++) {
        const struct copy *copy = &inventory->copies[i];
        uint64_t id = replica_raft(copy->replica)->config.self;
        if (!inventory->choice.is_kept[i]) {
            continue; /* its log may be newer than the best one's, so it is replaced */
        }
        int at = copy->replica == inventory->best.replica ? 0 : partition->replica_count;
        partition->replicas[partition->replica_count++] = partition->replicas[at];
        partition->replicas[at] = (struct topology_replica){ id, copy->node->id };
    }
}

static int make_topology(struct salvage *salvage, struct err *err)
{
    const struct topology *old = salvage->newest;
    struct topology changed = *old;
    changed.epoch = find_epoch(salvage);
    changed.is_paused = false;
    changed.held_below = 0;
    changed.versions_above = find_versions_above(salvage);
    changed.check_stage = CHECK_COUNTS;          /* V8 */
    if (old->standby_role == STANDBY_READABLE) { /* it no longer holds a whole layer */
        changed.standby_role = STANDBY_LOADING;
        changed.standby_turn++;
    }
    env_random(salvage->nodes[0]->env, changed.cluster_id, sizeof changed.cluster_id);
    changed.nodes = mem_zalloc(salvage->count * sizeof *changed.nodes);
    changed.node_count = 0;
    take_nodes(salvage, &changed);
    changed.revoked = mem_zalloc(TOPOLOGY_REVOKED_MAX * sizeof *changed.revoked);
    revocations_recover(old, &changed, env_wall_us(salvage->nodes[0]->env)); /* V14 */
    changed.partitions = mem_dup(old->partitions, old->partition_count * sizeof *old->partitions);
    uint32_t next_group = 0;
    for (size_t i = 0; i < salvage->count; i++) {
        uint32_t count = (uint32_t)salvage->nodes[i]->groups.count;
        next_group = count > next_group ? count : next_group;
    }
    for (size_t i = 0; i < old->partition_count; i++) {
        take_copies(&salvage->inventories[i], &changed, &changed.partitions[i], &next_group);
    }
    plan_make(&changed, NULL, 0);
    for (size_t i = 0; i < old->partition_count; i++) {
        if (!salvage->inventories[i].best.replica) {
            changed.partitions[i].since = 0; /* these are the group's initial members */
        }
    }
    topology_pack(&changed, &salvage->packed);
    mem_free(changed.nodes);
    mem_free(changed.revoked);
    mem_free(changed.partitions);
    return topology_unpack(buf_span(&salvage->packed), &salvage->topology, err);
}

int salvage_plan(struct salvage *salvage, struct err *err)
{
    const struct topology *old = salvage->newest;
    CHECK(salvage->count > 0 && !salvage->inventories);
    salvage->inventories = mem_zalloc(old->partition_count * sizeof *salvage->inventories);
    for (size_t i = 0; i < old->partition_count; i++) {
        take_inventory(salvage, old->partitions[i].group, &salvage->inventories[i]);
        int status = judge_damage(&salvage->inventories[i], err);
        if (status != 0) {
            return status;
        }
    }
    if (salvage->inventories[0].count > 0 && !salvage->inventories[0].best.replica) {
        return err_set(err, ERR_CORRUPT,
                       "the control group's only remaining replicas are damaged: add another "
                       "node's data directory, or restore a backup");
    }
    return make_topology(salvage, err);
}
