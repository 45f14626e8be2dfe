/* Opens a replica. It checks that the log and the store are consistent with each other, and repairs
 * what a crash or a damaged disk left behind (I5 in replica.c).
 *
 * node/membership/node_follow.c calls replica_open, at the node's start and when a replica is newly
 * placed here, and owns the result. A replica whose log has lost entries opens as *suspect*: it
 * cannot vote until a primary has repaired it. One whose store is damaged opens and waits for a
 * replica snapshot. If the group has no other replica, a gap between log and store fails with
 * ERR_CORRUPT. The caller retries after ERR_BUSY; any other error stops the node. */
#include "replica/replica_offline.h"
#include "replica/replica_private.h"

#include <stddef.h>

#include "base/check.h"

static uint32_t entries_in_memory(void *ctx, uint64_t first, uint32_t count_max, uint32_t bytes_max,
                                  uint32_t *bytes)
{
    struct replica *replica = ctx;
    return log_in_memory(replica->host->log, replica->group.group, first, count_max, bytes_max,
                         bytes);
}

const struct topology_replica *replica_member_of(const struct topology_partition *group,
                                                 uint64_t node_id)
{
    for (int i = 0; i < group->replica_count; i++) {
        if (group->replicas[i].node_id == node_id) {
            return &group->replicas[i];
        }
    }
    return NULL;
}

static void make_raft_config(const struct replica *replica, struct raft_config *config)
{
    *config = (struct raft_config){
        .group = replica->group.group,
        .self = replica->self,
        .election_timeout_ms = replica->host->election_timeout_ms,
        .heartbeat_ms = replica->host->heartbeat_ms,
        .seed = env_random_u64(replica->host->env),
        .inflight_bytes_max = LIMIT_RAFT_INFLIGHT_BYTES,
        .inflight_messages_max = LIMIT_RAFT_INFLIGHT_MESSAGES,
        .append_bytes_max = LIMIT_RAFT_APPEND_BYTES,
        .append_entries_max = LIMIT_RAFT_APPEND_ENTRIES,
        .gate = env_gate(replica->host->env, MEM_RAFT),
        .beats = true,
        .changes = replica->host->changes,
        .entries_in_memory = entries_in_memory,
        .ctx = (void *)replica,
    };
}

/* Completes the installation of a replica snapshot after a crash between the store's swap and the
 * log's reset. The log then ends before the snapshot's index, or has a different entry at that
 * index, and is reset now.
 *
 * No committed entry is lost. The snapshot contains everything up to its index. Entries that follow
 * a conflict with a committed entry cannot be committed, and were never acknowledged to a leader
 * that could count them. A log that ends before the index has no later entries. A log that has the
 * snapshot's last entry is left alone, because its later entries are valid. */
static void restore_reset(struct replica *replica, struct raft_start *start)
{
    uint64_t index = store_replica_image_index(replica->store);
    uint64_t term = store_replica_image_term(replica->store);
    if (index < start->log_start) {
        return; /* no snapshot was installed, or the log was reset or cut since */
    }
    uint64_t own_term = 0;
    for (size_t i = 0; index <= start->last_index && i < start->run_count; i++) {
        own_term = start->runs[i].first <= index ? start->runs[i].term : own_term;
    }
    if (own_term == term) {
        return;
    }
    LOG_INFO(
        replica->host->logger,
        "part=%u a replica snapshot at index=%lu term=%lu was installed; the log restarts after it",
        replica->group.group, index, term);
    log_reset(replica->host->log, replica->group.group, index + 1, term);
    *start = (struct raft_start){ .term = start->term,
                                  .vote = start->vote,
                                  .log_start = index + 1,
                                  .start_term = term,
                                  .last_index = index,
                                  .is_suspect = start->is_suspect };
}

/* A flush never runs ahead of the log. So a log that ends before the store's applied index has lost
 * durable entries. The replica becomes suspect, and its log restarts after that index. */
static void restore_lost(struct replica *replica, struct raft_start *start)
{
    uint64_t applied = store_replica_applied(replica->store);
    if (applied <= start->last_index || replica_is_alone(replica) ||
        store_replica_is_damaged(replica->store)) {
        return;
    }
    LOG_WARN(replica->host->logger,
             "part=%u the store has applied index %lu, but the log ends at %lu: entries were lost",
             replica->group.group, applied, start->last_index);
    log_rebase(replica->host->log, replica->group.group, applied + 1);
    *start = (struct raft_start){ .term = start->term,
                                  .vote = start->vote,
                                  .log_start = applied + 1,
                                  .last_index = applied,
                                  .is_suspect = true };
}

/* Gives the store the group's initial members, if the topology still names them. They are sorted by
 * id, because their order in the topology may change. The topology from the data directory may be
 * older than the replica, and then names none. */
static void begin_store_from_topology(struct replica *replica)
{
    struct store_member members[LIMIT_REPLICAS];
    bool is_first = replica->target.since == 0 && replica_is_wanted(replica);
    int count = is_first ? replica->target.replica_count : 0;
    for (int i = 0; i < count; i++) {
        const struct topology_replica *member = &replica->target.replicas[i];
        int at = i;
        for (; at > 0 && members[at - 1].replica > member->id; at--) {
            members[at] = members[at - 1];
        }
        members[at] = (struct store_member){ .replica = member->id, .node = member->node_id };
    }
    store_replica_begin(replica->store, 0, members, (size_t)count);
}

/* Gives the store the initial members from the log, in case the store has not flushed them yet. */
static void begin_store_from_log(struct replica *replica, const struct raft_members *first)
{
    struct store_member members[LIMIT_REPLICAS];
    for (int i = 0; i < first->count; i++) {
        members[i] = (struct store_member){ first->items[i].id, first->items[i].node };
    }
    if (first->index == 0) {
        store_replica_begin(replica->store, 0, members, (size_t)first->count);
    }
}

/* Collects the member sets for struct raft_start. The first is the newest committed set that the
 * log or the store names, and the log's later membership entries follow. *out is always set, and
 * the caller frees it.
 *
 * Returns 0 or ERR_NO_MEMORY. An entry that could not be read for lack of memory must not be
 * treated as lost, because nothing would fetch it again. */
static int find_members(const struct replica *replica, const struct log_group_start *start,
                        struct raft_members **out, size_t *count, struct err *err)
{
    struct log *log = replica->host->log;
    uint32_t group = replica->group.group;
    struct raft_members *members = MEM_NEW(struct raft_members), logged;
    replica_stored_members(replica, members);
    /* The store knows the members up to its index, where a suspect's log may be outdated (I15). */
    bool trusts_store = start && start->raft.is_suspect && members->count > 0 &&
                        !store_replica_is_damaged(replica->store);
    uint64_t known = trusts_store ? store_replica_applied(replica->store) : 0;
    if (start && raft_members_unpack(start->members, &logged) == 0) {
        members->epoch = logged.epoch; /* the store keeps none, and later members have no less */
        if (members->count == 0 || logged.index >= members->index) {
            *members = logged;
        }
    }
    *count = 1;
    known = members->index > known ? members->index : known;
    for (uint64_t index = start ? log_next_members(log, group, known + 1) : 0; index != 0;
         index = log_next_members(log, group, index + 1)) {
        struct blob *payload;
        uint32_t read;
        members = mem_realloc(members, (*count + 1) * sizeof *members);
        struct raft_members *next = &members[(*count)++];
        *next = (struct raft_members){ .index = index }; /* stays empty if the payload is lost */
        int status =
            log_read_now(log, group, index, 1, LIMIT_RAFT_APPEND_BYTES, &payload, &read, NULL);
        if (status == ERR_NO_MEMORY) {
            *out = members;
            return err_set(err, status, "part=%u: no memory to read its members from the log",
                           group);
        }
        if (status == 0) {
            replica_unpack_members(blob_span(payload), next);
            next->index = index;
            blob_unref(payload);
        }
    }
    *out = members;
    return 0;
}

/* Advances the node's clock to the newest time in the store and the log. After all nodes have
 * restarted, it may be a commit time that no clock has reached and that clients read at.
 * Returns 0 or ERR_NO_MEMORY. */
static int hear_newest_time(const struct replica *replica, const struct raft_start *start,
                            struct err *err)
{
    uint64_t stored = store_replica_time(replica->store), logged = 0;
    uint64_t applied = store_replica_applied(replica->store);
    for (uint64_t index = start->last_index;
         logged == 0 && index > applied && index >= start->log_start; index--) {
        struct blob *payload;
        struct command command;
        uint32_t read;
        int status = log_read_now(replica->host->log, replica->group.group, index, 1,
                                  LIMIT_RAFT_APPEND_BYTES, &payload, &read, NULL);
        if (status == ERR_NO_MEMORY) {
            return err_set(err, status, "part=%u: no memory to read the end of its log",
                           replica->group.group);
        }
        if (status == 0) { /* a no-op has no payload */
            bool is_command = payload && command_unpack_blob(payload, &command, NULL) == 0;
            logged = is_command ? command.time : 0;
            blob_unref(payload);
        }
    }
    replica_hear_time(replica, logged > stored ? logged : stored);
    return 0;
}

/* Checks the store's applied index against the log. An index beyond the log's end means that the
 * log is damaged. A store that is behind the log's start, for example after a damaged store was set
 * aside, needs a replica snapshot. That is an error if the group has no other replica. */
static int check_start(const struct replica *replica, const struct raft_start *start,
                       struct err *err)
{
    uint64_t applied = store_replica_applied(replica->store);
    if (store_replica_is_damaged(replica->store) && !replica_is_alone(replica)) {
        return 0; /* its applied index is meaningless */
    }
    if (applied > start->last_index) {
        return err_set(err, ERR_CORRUPT,
                       "part=%u: the store has applied index %lu, but the log ends at %lu",
                       replica->group.group, applied, start->last_index);
    }
    if (start->log_start > applied + 1 && !replica_is_alone(replica)) {
        store_replica_mark_damaged(replica->store,
                                   "it lacks entries that are no longer in the log");
    } else if (start->log_start > applied + 1) {
        return err_set(err, ERR_CORRUPT,
                       "part=%u: the log begins at %lu, but the store has applied only to %lu",
                       replica->group.group, start->log_start, applied);
    }
    return 0;
}

/* Requests a replica snapshot if the members were lost from the log before the store had
 * them. No later entry may ever name them again, but a snapshot does. */
static void check_members(const struct replica *replica, bool has_lost_records,
                          const struct raft_members *newest)
{
    if (has_lost_records && newest->count == 0 && newest->index == 0) {
        store_replica_mark_damaged(replica->store, "the record of the group's members was lost");
    }
}

/* Returns the id of this node's replica of the group. The log's id is used until that replica has
 * ended, and then the topology's. Returns 0 if neither names a replica, or if the log cannot start
 * a new one yet. */
static uint64_t find_self(const struct replica_host *host, const struct topology_partition *group,
                          uint64_t self_node_id, bool *is_new)
{
    const struct topology_replica *own = replica_member_of(group, self_node_id);
    bool is_over;
    uint64_t known = log_group_replica(host->log, group->group, &is_over);
    *is_new = known == 0 || is_over;
    if (!*is_new || !own) {
        return *is_new ? 0 : known;
    }
    if (known == 0) {
        log_group_add(host->log, group->group, own->id, 1, 0);
        return own->id;
    }
    /* Replica ids only grow. If this id or a later one has already ended, the topology is outdated
     * (the one from the data directory may be) and a newer one will arrive. A replica that was
     * reopened under that id would have forgotten its votes and acknowledgements (I11). */
    return own->id > known && log_group_renew(host->log, group->group, own->id) ? own->id : 0;
}

static void init_lists(struct replica *replica)
{
    struct list *lists[] = { &replica->queued,        &replica->inflight,
                             &replica->acking,        &replica->early,
                             &replica->reads,         &replica->follows.waiting,
                             &replica->follows.asked, &replica->follows.granted,
                             &replica->done_writes,   &replica->done_reads };
    for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
        list_init(lists[i]);
    }
}

/* Starts the Raft core, once the log and the store are known to be consistent. */
static void begin(struct replica *replica, struct raft_start *start,
                  const struct raft_members *members, size_t member_count)
{
    const struct replica_host *host = replica->host;
    replica->has_holes = log_first_hole(host->log, replica->group.group, 0) != 0;
    if (start->is_suspect) {
        LOG_DEBUG(
            host->logger,
            "part=%u the disk has lost data: this replica is suspect, because it may lack entries "
            "that it acknowledged. It cannot vote until a primary elected without it has repaired "
            "it; if a majority of the replicas is suspect, the partition is unavailable",
            replica->group.group);
    }
    replica->applied = replica->dropped = store_replica_applied(replica->store);
    bool is_damaged = store_replica_is_damaged(replica->store) && !replica_is_alone(replica);
    start->commit = is_damaged ? 0 : replica->applied;
    start->is_to_hear = true;
    /* The topology from the data directory may be older than the replica, and then does not name
     * it. */
    start->may_have_promised = replica->target.since != 0 || !replica_is_wanted(replica);
    start->members = members;
    start->member_count = member_count;
    struct raft_config config;
    make_raft_config(replica, &config);
    raft_init(&replica->raft, &config, start, env_now_us(host->env) / 1000);
    replica->raft.out.members_changed = false;
    replica_follow_members(replica);
    replica_use_level(replica);
    if (is_damaged) {
        replica_damaged(replica); /* the store reports it too */
    } else {
        raft_flushed(&replica->raft, replica->applied);
        raft_digest(&replica->raft, replica_told(store_replica_digest(replica->store)));
    }
    replica_wake(replica);
}

static int open_replica(const struct replica_host *host, const struct topology_partition *group,
                        uint64_t epoch, uint64_t self_node_id, const struct log_group_start *start,
                        bool is_offline, struct replica **out, struct err *err)
{
    bool is_new;
    uint64_t self = find_self(host, group, self_node_id, &is_new);
    if (self == 0) {
        return err_set(err, ERR_BUSY,
                       "part=%u: the previous replica on this node has not been removed yet",
                       group->group);
    }
    start = is_new ? NULL : start;
    struct replica *replica = MEM_NEW(struct replica);
    replica->host = host;
    replica->group = replica->target = *group;
    replica->target_epoch = epoch;
    replica->self_node_id = self_node_id;
    replica->self = self;
    init_lists(replica);
    lease_gate_init(&replica->gate, &replica->raft);
    int status = store_replica_open(host->store, group->group, self, host->hash_seed, group->prefix,
                                    group->bits, &replica->store, err);
    struct raft_start raft_start = { .log_start = 1 };
    struct raft_members *members = NULL;
    size_t member_count = 0;
    if (status == 0) {
        begin_store_from_topology(replica);
        status = find_members(replica, start, &members, &member_count, err);
    }
    if (status == 0) {
        begin_store_from_log(replica, &members[0]);
        replica_set_members(replica, &members[member_count - 1]);
        if (start) {
            raft_start = start->raft;
            restore_reset(replica, &raft_start);
            restore_lost(replica, &raft_start);
            mem_free(members); /* the log may have been shortened */
            status = find_members(replica, start, &members, &member_count, err);
        }
    }
    if (status == 0) {
        status = check_start(replica, &raft_start, err);
    }
    if (status == 0 && !is_offline) {
        check_members(replica, raft_start.is_suspect || (start && start->are_members_lost),
                      &members[member_count - 1]);
    }
    status = status == 0 ? hear_newest_time(replica, &raft_start, err) : status;
    if (status == 0) {
        begin(replica, &raft_start, members, member_count);
        *out = replica;
    } else {
        mem_free(replica);
    }
    mem_free(members);
    return status;
}

int replica_open(const struct replica_host *host, const struct topology_partition *group,
                 uint64_t epoch, uint64_t self_node_id, const struct log_group_start *start,
                 struct replica **out, struct err *err)
{
    return open_replica(host, group, epoch, self_node_id, start, false, out, err);
}

int replica_open_offline(const struct replica_host *host, const struct topology_partition *group,
                         uint64_t epoch, uint64_t self_node_id, const struct log_group_start *start,
                         struct replica **out, struct err *err)
{
    return open_replica(host, group, epoch, self_node_id, start, true, out, err);
}
