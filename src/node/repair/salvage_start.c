/* Applies a recovery at a node's next start, from the file `salvage`, and then raises the versions.
 * The rules that the comments cite are at the head of salvage.c. */
#include "node/node_private.h"
#include "store/history/store_history.h"

enum { LOST_TERMS_MAX = 1 << 20 }; /* elections that a replica may have missed or forgotten */

/* The content of the file `salvage`, which the node still has to apply after its start. */
struct recovered {
    uint64_t epoch;
    Cairn__Control__Salvage *message;
    uint64_t *dropped_by; /* for each of its replicas: an entry after the drop of V10, or 0 */
};

static int take_salvage(struct node *node, struct span packed, struct err *err)
{
    Cairn__Control__Salvage *message =
        cairn__control__salvage__unpack(NULL, packed.size, packed.data);
    struct topology *topology = NULL;
    if (!message) {
        return err_set(err, ERR_CORRUPT, "%s/salvage: malformed", node->config.data);
    }
    struct span of = span_of(message->topology.data, message->topology.len);
    int status = topology_unpack(of, &topology, err);
    bool is_ours = status == 0 &&
                   memcmp(topology->cluster_id, node->genesis->cluster_id.data, 16) == 0; /* V4 */
    /* V13. An offline node records nothing, so it must not pass for an only member. */
    for (size_t i = 0; node->config.is_offline && i < message->n_replicas; i++) {
        message->replicas[i]->is_sole = message->replicas[i]->has_holes = false;
    }
    if (is_ours) {
        node->recovered = MEM_NEW(struct recovered);
        *node->recovered = (struct recovered){ .epoch = topology->epoch, .message = message };
        node->recovered->dropped_by = mem_zalloc((message->n_replicas + 1) * sizeof(uint64_t));
        if (!node->groups.topology) {
            status = node_take_topology(node, of, err);
            status = status == 0 ? identity_keep_topology(node, of, err) : status;
        }
    } else {
        cairn__control__salvage__free_unpacked(message, NULL);
    }
    topology_unref(topology);
    return status;
}

int salvage_load(struct node *node, struct err *err)
{
    struct buf content = { 0 };
    int status = files_load(node->env, node->config.data, "salvage", MAGIC_SALVAGE, &content, err);
    if (status == 0) {
        status = take_salvage(node, buf_span(&content), err);
    }
    buf_fini(&content);
    return status == ERR_NOT_FOUND ? 0 : status;
}

static const Cairn__Control__Salvaged *find_salvaged(const struct node *node, uint32_t group,
                                                     uint64_t replica)
{
    for (size_t i = 0; node->recovered && i < node->recovered->message->n_replicas; i++) {
        const Cairn__Control__Salvaged *of = node->recovered->message->replicas[i];
        if (of->group == group && of->replica == replica) {
            return of;
        }
    }
    return NULL;
}

bool salvage_drops_holes(void *ctx, uint32_t group, uint64_t replica, uint64_t *applied)
{
    const struct node *node = ctx;
    const Cairn__Control__Salvaged *found = find_salvaged(node, group, replica);
    *applied = found ? found->applied : 0;
    return found ? found->has_holes : !topology_find_group(node->groups.topology, group);
}

/* V12. The upper half is the recovery's epoch, which outranks the terms of all earlier recoveries.
 * The lower half skips the lost terms, because the tokens of row locks contain only low bits. */
static uint64_t find_own_term(const struct raft_start *raft, uint64_t epoch)
{
    uint64_t known = raft->start_term > raft->term ? raft->start_term : raft->term;
    uint64_t in_epoch = epoch << 32 | (uint32_t)known;
    return (in_epoch > known ? in_epoch : known) + LOST_TERMS_MAX;
}

/* V11 and V12. The recovery has not written to the log, which may still end before `applied`. */
static void begin_own_term(struct log *log, struct log_group_start *start, uint64_t applied,
                           uint64_t epoch)
{
    struct raft_start *raft = &start->raft;
    if (applied > raft->last_index) {
        log_rebase(log, start->group, applied + 1);
        *raft = (struct raft_start){
            .term = raft->term, .log_start = applied + 1, .last_index = applied, .is_suspect = true
        };
    }
    raft->term = find_own_term(raft, epoch);
    raft->vote = 0;
    if (raft->log_start > 1 && raft->start_term == 0 && raft->run_count == 0) {
        raft->start_term = raft->term;
        log_set_start_term(log, start->group, raft->start_term);
    }
    if (raft->is_suspect) { /* no remaining replica could repair it */
        log_append_healed(log, start->group, raft->term, raft->vote);
        raft->is_suspect = false;
    } else {
        log_append_state(log, start->group, raft->term, raft->vote);
    }
}

/* V5. A restart can meet the log's old damage again, and suspect an only member once more. */
static bool is_pending(const struct node *node, const Cairn__Control__Salvaged *found,
                       const struct log_group_start *start)
{
    struct raft_members known;
    if (raft_members_unpack(start->members, &known) != 0 || known.count == 0) {
        return true;
    }
    bool is_still_alone = known.count == 1 && raft_members_find(&known, start->replica) &&
                          log_next_members(node->log, start->group, known.index + 1) == 0;
    return found->is_sole &&
           (known.epoch < node->recovered->epoch || (is_still_alone && start->raft.is_suspect));
}

void salvage_fit(const struct node *node, struct log_group_start *start, uint8_t *members)
{
    const Cairn__Control__Salvaged *found = find_salvaged(node, start->group, start->replica);
    bool is_over;
    if (log_group_replica(node->log, start->group, &is_over) != start->replica || is_over) {
        return; /* `start` describes a replica that has been moved away */
    }
    /* A damaged log suspects even the replicas that the recovery creates, and a new group could not
     * repair them. One that has never entered a term has promised nothing. */
    if (start->raft.is_suspect && start->raft.term == 0 && start->raft.last_index == 0) {
        log_append_healed(node->log, start->group, 0, 0);
        start->raft.is_suspect = false;
    }
    if (!found || !is_pending(node, found, start)) {
        return;
    }
    if (found->is_sole) {
        begin_own_term(node->log, start, found->applied, node->recovered->epoch);
        struct raft_members known = { .index = start->raft.last_index,
                                      .epoch = node->recovered->epoch,
                                      .count = 1,
                                      .items = { { found->replica, node->id } } };
        start->members = span_of(members, raft_members_pack(&known, members));
        LOG_DEBUG(node->logger, "event=recovered part=%u index=%lu members=1", start->group,
                  start->raft.last_index);
    } else if (found->members.len > 0 && found->members.len <= RAFT_MEMBERS_BYTES_MAX) {
        memcpy(members, found->members.data, found->members.len);
        start->members = span_of(members, found->members.len);
    }
}

void salvage_fini(struct node *node)
{
    if (node->recovered) {
        cairn__control__salvage__free_unpacked(node->recovered->message, NULL);
        mem_free(node->recovered->dropped_by);
        mem_free(node->recovered);
        node->recovered = NULL;
    }
}

bool node_awaits_check(const struct node *node, bool *is_turn)
{
    const struct topology *topology = node->groups.topology;
    const struct replica *control = topology ? groups_find(&node->groups, 0) : NULL;
    *is_turn = control && replica_is_primary(control) && topology_needs_check(topology);
    return !topology || topology->check_stage != CHECK_DONE;
}

/* --- Versions */

struct lift {
    struct replica_write write;
    struct node *node;
};

static void lift_done(struct replica_write *write, int status, const struct store_result *result)
{
    struct lift *lift = container_of(write, struct lift, write);
    lift->node->lifting--;
    mem_free(lift);
}

static void lift_propose(struct node *node, struct replica *replica, uint8_t type,
                         struct span value)
{
    struct command command = { .type = type,
                               .feature_level = (uint16_t)node->groups.topology->feature_level,
                               .value = value };
    struct lift *lift = MEM_NEW(struct lift);
    lift->node = node;
    lift->write.done = lift_done;
    lift->write.payload = command_pack(&command);
    node->lifting++;
    replica_write(replica, &lift->write);
}

static bool is_lifted(const struct node *node, struct replica *replica)
{
    uint64_t version =
        store_replica_partition(replica_store(replica))->version_base + replica_applied(replica);
    return version >= node->groups.topology->versions_above;
}

void salvage_lift(struct node *node, struct replica *replica)
{
    const struct topology *topology = node->groups.topology;
    if (is_lifted(node, replica) || replica_group(replica) == 0 || !replica_is_primary(replica)) {
        return;
    }
    const Cairn__Control__Salvaged *found =
        find_salvaged(node, replica_group(replica), replica_raft(replica)->config.self);
    if (found && found->damaged_chunks.len > 0) { /* V10 */
        lift_propose(node, replica, COMMAND_DROP,
                     span_of(found->damaged_chunks.data, found->damaged_chunks.len));
    }
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    struct history_step gap = { .action = HISTORY_GAP, .number = topology->versions_above };
    lift_propose(node, replica, COMMAND_HISTORY, history_step_pack(&gap, room)); /* V7 */
    uint8_t value[COMMAND_RAISE_BYTES];
    put_u64(value, topology->versions_above);
    lift_propose(node, replica, COMMAND_RAISE, span_of(value, sizeof value));
}

/* Retries the version raises (V6) that were refused. */
static void lift_all(struct node *node)
{
    bool is_due = node->groups.topology->versions_above != 0 && node->lifting == 0;
    for (size_t i = 0; is_due && i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            salvage_lift(node, node->groups.replicas[i]);
        }
    }
}

bool salvage_awaits_drops(struct node *node)
{
    for (size_t i = 0; node->recovered && i < node->recovered->message->n_replicas; i++) {
        const Cairn__Control__Salvaged *salvaged = node->recovered->message->replicas[i];
        struct replica *replica = groups_find(&node->groups, salvaged->group);
        uint64_t *index = &node->recovered->dropped_by[i];
        if (salvaged->damaged_chunks.len == 0 || !replica ||
            store_replica_is_stopped(replica_store(replica))) {
            continue;
        }
        if (!is_lifted(node, replica)) {
            return true;
        }
        *index = *index != 0 ? *index : replica_applied(replica);
        /* A no-op alone causes no flush. */
        bool is_dirty = store_active_operations(node->store) > 0 || store_is_flushing(node->store);
        if (is_dirty && store_replica_flushed(replica_store(replica)) < *index) {
            node->flush_is_wanted = true;
            return true;
        }
    }
    return false;
}

void salvage_tick(struct node *node)
{
    struct err err;
    lift_all(node);
    if (!node->recovered || salvage_awaits_drops(node) || log_is_busy(node->log)) {
        return;
    }
    LOG_WARN(node->logger,
             "event=recovery_applied nodes=%zu this node now belongs to the new cluster that "
             "`cairnd recover` formed",
             node->groups.topology->node_count);
    char *path = mem_printf("%s/salvage", node->config.data);
    if (env_file_remove(node->env, path, &err) != 0) {
        LOG_WARN(node->logger, "cannot remove the file salvage after the recovery: %s", err.text);
    }
    mem_free(path);
    salvage_fini(node);
}
