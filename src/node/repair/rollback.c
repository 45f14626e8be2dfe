/* Detects a disk that was rolled back to an earlier state; rollback.h describes the protocol.
 *
 * A *start* is one run of a node's process, recorded in its boot history. A *witness* is a peer
 * that reports what it remembers of this node: its starts, and the votes and acknowledgements of
 * its replicas. A *suspect* replica may have lost data, and cannot vote until it is repaired.
 *
 * The node owns one struct rollback. membership/greeting.c calls rollback_tell and rollback_hear
 * for each greeting (the handshake between nodes), and closes the connection if a report is
 * malformed. The node's timer calls rollback_tick, which ends the wait for reports after a start. A
 * failure to save the boot history stops the node, except that a full disk is only logged when a
 * new start is recorded.
 *
 * Invariants
 *
 * R1 A start of this node is durable before any peer learns of it. A start of a peer is durable
 *    here before any of its messages counts.
 * R2 Lost starts that peers report are added to the boot history only after every replica is
 *    durably marked suspect. Until then the peers keep their records, so each further start detects
 *    the rollback again.
 * R3 An old disk may lack a replica that the node had. What peers remember of that replica is kept
 *    until it is opened again. A replica that the newest topology places here and the disk lacks is
 *    opened as suspect, before the step of R2. That includes one that can be opened only after an
 *    earlier replica of its group has left this node.
 * R4 A replica that was replaced by a newer one on this node does not vote. Otherwise another
 *    outdated replica might be elected.
 * R5 Equal epochs do not prove that the topology is the newest, because peers that have restarted
 *    may have an old one too. But their logs name the members. So the step of R2 also waits while a
 *    report names a replica on this node that is newer than the topology. If a peer first reports
 *    after that step and names such a replica, the replica becomes suspect then.
 * R6 The step of R2 also waits until that topology is saved. The old disk's topology may name a
 *    lost replica that the newest one does not, and that is still a member of its group. A restart
 *    would open that replica empty, and nothing would mark it suspect.
 * R7 A peer forgets the votes and acknowledgements of a member when it removes that member. An old
 *    disk can bring the member back, and together with an outdated member it could form a majority
 *    of an earlier membership. So a peer whose group has no member on this node reports the group's
 *    last committed entry instead. A replica that the peer's topology no longer names treats that
 *    entry as acknowledged, and its vote in the entry's term as spent. That covers what it may have
 *    lost, because a primary commits in its own term before it removes a member. It is harmless on
 *    a sound disk: that term has had its primary, and every later primary needs the entry. */
#include "node/repair/rollback.h"

#include "base/check.h"
#include "node/node_private.h"
#include "node/repair/boot_history.h"

/* Extra time for a peer that is known to run. An old disk may have an outdated address for it, and
 * then the peer calls here only after 1.5 s (UNCALLED_US in peer/peer_link.c). */
enum { RUNNING_PEER_US = 2 * 1000 * 1000 };

/* Set in the group number of a record about removed replicas (R7). Such a record describes all of
 * the group's replicas on the receiving node, up to the id that it names. */
#define REMOVED_FLAG (UINT32_C(1) << 31)

/* What one peer has reported. */
struct witness {
    bool was_sent_report; /* this node has sent its own report on the current connection */
    uint64_t boot_id;   /* from its last greeting */
    bool has_restarted; /* since the last rollback_take_restart */
    /* Whether its report has arrived since this node started, and the nodes that it was connected
     * to. */
    bool has_reported;
    uint64_t hears[LIMIT_NODES];
    size_t hears_count;
    struct buf
        /* Records that could not be applied yet: the group had no replica here, or no known member
         * on the peer. */
        deferred;
};

struct rollback {
    struct node *node;
    struct witness witnesses[LIMIT_NODES]; /* indexed by link slot */
    bool has_begun;                        /* this start is in the boot history */
    struct boot_history starts;
    bool is_asleep;
    uint64_t wakes_us; /* when the wait for reports times out */
    /* Starts that the local disk has lost, in order. They are adopted once all suspect marks are
     * durable. */
    struct boot_history_mark lost[STARTS_KEPT];
    uint32_t lost_count;
    /* The topology's next replica id when lost starts were last adopted; 0: none were. Replicas
     * from this id on were not checked then (R5). */
    uint64_t first_unchecked_id;
    uint32_t suspicions;    /* suspect marks that are not durable yet */
    bool may_have_suspects; /* a replica here may be suspect */
};

struct rollback *rollback_new(struct node *node)
{
    struct rollback *rollback = MEM_NEW(struct rollback);
    rollback->node = node;
    rollback->may_have_suspects = true;
    return rollback;
}

int rollback_begin(struct rollback *rollback, struct err *err)
{
    struct node *node = rollback->node;
    if (node->links.count == 0 || rollback->has_begun) {
        return 0; /* no peers, or already recorded */
    }
    int status = boot_history_open(&rollback->starts, node->env, node->config.data, err);
    if (status != 0) {
        return status;
    }
    rollback->has_begun = true;
    boot_history_begin(&rollback->starts, node->boot_id);
    status = boot_history_save(&rollback->starts, err);
    if (status == ERR_DISK_FULL) {
        /* At worst the peers take the disk for an old one, and repair it. */
        LOG_WARN(node->logger, "cannot save the boot history (file starts): %s", err->text);
        status = 0;
    }
    return status;
}

void rollback_forget(struct rollback *rollback, const struct peer_link *link)
{
    struct witness *last = &rollback->witnesses[rollback->node->links.count - 1];
    boot_history_forget(&rollback->starts, link->node_id);
    buf_fini(&rollback->witnesses[link->slot].deferred);
    rollback->witnesses[link->slot] = *last;
    *last = (struct witness){ 0 };
}

void rollback_free(struct rollback *rollback)
{
    if (rollback) {
        for (size_t i = 0; i < LIMIT_NODES; i++) {
            buf_fini(&rollback->witnesses[i].deferred);
        }
        boot_history_fini(&rollback->starts);
        mem_free(rollback);
    }
}

/* --- Reporting to peers */

/* Packs one record. `member` is the replica that it describes. */
static void pack_memory(uint8_t *at, uint32_t group, uint64_t member,
                        const struct raft_memory *memory)
{
    const uint64_t fields[] = { memory->now,        memory->term,     memory->vote_term,
                                memory->voted_term, memory->ack_term, memory->index,
                                memory->log_term };
    put_u32(at, group);
    put_u32(at + 4, memory->has_led | (uint32_t)member << 1);
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        put_u64(at + 8 + 8 * i, fields[i]);
    }
}

static uint32_t unpack_memory(const uint8_t *at, struct raft_memory *memory)
{
    *memory = (struct raft_memory){
        .has_led = get_u32(at + 4) & 1,
        .now = get_u64(at + 8),
        .term = get_u64(at + 16),
        .vote_term = get_u64(at + 24),
        .voted_term = get_u64(at + 32),
        .ack_term = get_u64(at + 40),
        .index = get_u64(at + 48),
        .log_term = get_u64(at + 56),
    };
    return get_u32(at);
}

/* Whether the record describes this replica. */
static bool is_of(const uint8_t *record, const struct replica *replica)
{
    uint32_t member = get_u32(record + 4) >> 1;
    return member == (uint32_t)(replica_raft(replica)->config.self << 1) >> 1;
}

/* Whether the record describes a later replica on this node. The group has then replaced this one,
 * and the disk does not know that. */
static bool is_of_later(const uint8_t *record, const struct replica *replica)
{
    return get_u32(record + 4) >> 1 > (uint32_t)(replica_raft(replica)->config.self << 1) >> 1;
}

/* Whether the record names a replica with this id or a greater one. */
static bool is_of_id_from(const uint8_t *record, uint64_t id)
{
    uint32_t member = get_u32(record + 4) >> 1;
    return member != 0 && member >= (uint32_t)(id << 1) >> 1;
}

/* Finds the witness's record for the replica among those that could not be applied earlier. Returns
 * false if there is none. */
static bool find_deferred(const struct witness *witness, const struct replica *replica,
                          struct raft_memory *out)
{
    bool is_found = false;
    for (size_t at = 0; at < witness->deferred.size && !is_found; at += RECALL_BYTES) {
        struct raft_memory of;
        const uint8_t *record = witness->deferred.data + at;
        is_found = unpack_memory(record, &of) == replica_group(replica) && is_of(record, replica);
        *out = is_found ? of : *out;
    }
    return is_found;
}

static void pack_start(struct buf *out, struct boot_history_mark mark)
{
    uint8_t *at = buf_extend(out, 16);
    put_u64(at, mark.number);
    put_u64(at + 8, mark.boot_id);
}

static struct boot_history_mark unpack_start(const struct buf *starts, size_t number)
{
    const uint8_t *at = starts->data + 16 * number;
    return (struct boot_history_mark){ get_u64(at), get_u64(at + 8) };
}

static bool are_starts(const struct buf *starts)
{
    return starts->size % 16 == 0 && starts->size / 16 <= STARTS_KEPT;
}

static uint64_t id_on(const struct topology_partition *group, uint64_t node_id)
{
    for (int i = 0; i < group->replica_count; i++) {
        if (group->replicas[i].node_id == node_id) {
            return group->replicas[i].id;
        }
    }
    return 0;
}

static uint64_t replica_on(const struct replica *replica, uint64_t node_id)
{
    return id_on(replica_topology(replica), node_id);
}

/* Packs the record for a node on which the replica's group has no member (R7). */
static void pack_removed(const struct node *node, const struct replica *replica, uint64_t node_id,
                         struct buf *out)
{
    const struct topology *topology = node->groups.topology;
    const struct topology_partition *target = topology_find_group(topology, replica_group(replica));
    const struct raft *raft = replica_raft(replica);
    uint64_t term = raft_term_at(raft, raft->commit);
    if (!target || term == 0) {
        return;
    }
    uint64_t successor = id_on(target, node_id);
    struct raft_memory memory = { .now = term,
                                  .term = term,
                                  .voted_term = term,
                                  .ack_term = term,
                                  .index = raft->commit,
                                  .log_term = term };
    pack_memory(buf_extend(out, RECALL_BYTES), replica_group(replica) | REMOVED_FLAG,
                (successor != 0 ? successor : topology->next_replica_id) - 1, &memory);
}

static void pack_memories(const struct node *node, uint64_t node_id, struct buf *out)
{
    for (size_t i = 0; i < node->groups.count; i++) {
        const struct replica *replica = node->groups.replicas[i];
        uint64_t member = replica ? replica_on(replica, node_id) : 0;
        if (member != 0) {
            struct raft_memory memory;
            raft_recall(replica_raft(replica), member, &memory);
            pack_memory(buf_extend(out, RECALL_BYTES), replica_group(replica), member, &memory);
        } else if (replica) {
            pack_removed(node, replica, node_id, out);
        }
    }
}

void rollback_tell(struct rollback *rollback, const struct peer_link *link,
                   struct rollback_told *out)
{
    struct node *node = rollback->node;
    rollback->witnesses[link->slot].was_sent_report = true;
    *out = (struct rollback_told){ 0 };
    for (uint32_t i = 0; i < rollback->starts.own_count; i++) {
        pack_start(&out->starts, rollback->starts.own[i]);
    }
    struct boot_history_mark known[STARTS_KEPT] = { 0 };
    size_t known_count = boot_history_all_of(&rollback->starts, link->node_id, known);
    out->known_start = known[0].number;
    out->known_boot_id = known[0].boot_id;
    for (size_t i = 1; i < known_count; i++) {
        pack_start(&out->known_before, known[i]);
    }
    pack_memories(node, link->node_id, &out->memory);
    for (size_t i = 0; i < node->links.count; i++) {
        if (node->links.items[i]->peer.conn) {
            put_u64(buf_extend(&out->hears, 8), node->links.items[i]->node_id);
        }
    }
}

bool rollback_has_told(const struct rollback *rollback, const struct peer_link *link)
{
    return rollback->witnesses[link->slot].was_sent_report;
}

void rollback_link_lost(struct rollback *rollback, const struct peer_link *link)
{
    rollback->witnesses[link->slot].was_sent_report = false;
}

bool rollback_take_restart(struct rollback *rollback, const struct peer_link *link)
{
    struct witness *witness = &rollback->witnesses[link->slot];
    bool has_restarted = witness->has_restarted;
    witness->has_restarted = false;
    return has_restarted;
}

void rollback_told_fini(struct rollback_told *told)
{
    buf_fini(&told->starts);
    buf_fini(&told->known_before);
    buf_fini(&told->memory);
    buf_fini(&told->hears);
}

/* --- A disk that was rolled back */

static void adopt(struct rollback *rollback)
{
    struct node *node = rollback->node;
    struct err err;
    CHECK(rollback->suspicions == 0);               /* R2 */
    CHECK(!node->lacks_replicas);                   /* R3 */
    CHECK(node->durable_epoch >= node_epoch(node)); /* R6 */
    boot_history_adopt(&rollback->starts, rollback->lost, rollback->lost_count, node->boot_id);
    rollback->lost_count = 0;
    rollback->first_unchecked_id = node->followed->next_replica_id;
    if (boot_history_save(&rollback->starts, &err) != 0) {
        node_fail(node, &err);
        return;
    }
    node_greet_again(node);
}

static void note_lost(struct rollback *rollback, struct boot_history_mark known)
{
    if (!boot_history_has(rollback->starts.own, rollback->starts.own_count, known) &&
        !boot_history_has(rollback->lost, rollback->lost_count, known)) {
        boot_history_insert(rollback->lost, &rollback->lost_count, known);
    }
}

/* Notes the lost starts and marks all replicas suspect, except those without peers (R2). */
static void suspect_all(struct rollback *rollback, struct boot_history_mark known,
                        const struct buf *before)
{
    struct node *node = rollback->node;
    /* Every greeting repeats the lost start until it is adopted. The replicas are marked only
     * once. */
    bool is_repeated = boot_history_has(rollback->lost, rollback->lost_count, known);
    note_lost(rollback, known);
    for (size_t i = 0; i < before->size / 16; i++) {
        note_lost(rollback, unpack_start(before, i));
    }
    if (is_repeated) {
        return;
    }
    LOG_ERROR(node->logger,
              "this disk is older than the node's last start (other nodes know start %lu, the disk "
              "only %lu): its replicas cannot vote until the other nodes have repaired them; keep "
              "those nodes running",
              known.number, boot_history_newest(&rollback->starts).number);
    node->counters.disks_older++;
    rollback->may_have_suspects = true;
    for (size_t i = 0; i < node->groups.count; i++) {
        struct replica *replica = node->groups.replicas[i];
        if (replica && replica_topology(replica)->replica_count != 1) {
            rollback->suspicions++;
            replica_suspect(replica);
        }
    }
}

/* Whether a record from a first report shows that the replica may have been a member during the lost
 * starts, although the topology did not name it when they were adopted (R5). */
static bool was_missed(const struct rollback *rollback, const uint8_t *record,
                       const struct replica *replica)
{
    return rollback->first_unchecked_id != 0 && get_u32(record) == replica_group(replica) &&
           is_of(record, replica) && is_of_id_from(record, rollback->first_unchecked_id);
}

/* Applies the record if it says that the replica was removed (R7). A sound disk lacks the reported
 * entry too, so this is no sign of a rollback. */
static void remind_if_removed(struct replica *replica, const uint8_t *record)
{
    struct raft_memory told;
    if (unpack_memory(record, &told) == (replica_group(replica) | REMOVED_FLAG) &&
        is_of_id_from(record, replica_raft(replica)->config.self)) {
        replica_remind(replica, 0, &told);
    }
}

void rollback_opened(struct rollback *rollback, struct replica *replica)
{
    const struct node *node = rollback->node;
    bool may_have_lost = rollback->lost_count > 0;
    rollback->may_have_suspects = true;
    for (size_t i = 0; i < node->links.count; i++) {
        struct raft_memory told;
        const struct peer_link *link = node->links.items[i];
        const struct witness *witness = &rollback->witnesses[link->slot];
        if (find_deferred(witness, replica, &told)) {
            replica_remind(replica, replica_on(replica, link->node_id), &told);
        }
        for (size_t at = 0; at < witness->deferred.size; at += RECALL_BYTES) {
            may_have_lost |= was_missed(rollback, witness->deferred.data + at, replica);
            remind_if_removed(replica, witness->deferred.data + at);
        }
    }
    if (may_have_lost && replica_topology(replica)->replica_count != 1) {
        rollback->suspicions++;
        replica_suspect(replica);
    }
}

/* Whether a peer has reported a replica on this node that is newer than the topology (R5). */
static bool is_topology_outdated(const struct rollback *rollback)
{
    const struct node *node = rollback->node;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct buf *deferred = &rollback->witnesses[i].deferred;
        for (size_t at = 0; at < deferred->size; at += RECALL_BYTES) {
            if (is_of_id_from(deferred->data + at, node->followed->next_replica_id)) {
                return true;
            }
        }
    }
    return false;
}

/* Whether the topology places a replica here whose group still has a suspect earlier one on this
 * node (R3). The wait ends when the earlier one leaves, or when a primary repairs it. In the second
 * case the group has never removed it, so its successor was never opened. */
static bool is_successor_waiting(const struct node *node)
{
    for (size_t i = 0; i < node->followed->partition_count; i++) {
        const struct topology_partition *group = &node->followed->partitions[i];
        const struct replica *replica = node->groups.replicas[group->group];
        const struct raft *raft = replica ? replica_raft(replica) : NULL;
        if (raft && raft->is_suspect && id_on(group, node->id) > raft->config.self) {
            return true;
        }
    }
    return false;
}

/* Adopts the lost starts once all replicas are open and durably marked suspect, and the topology is
 * saved (R2, R3, R5, R6). */
static void adopt_when_done(struct rollback *rollback)
{
    const struct node *node = rollback->node;
    bool is_current = node->log && node->followed == node->groups.topology &&
                      node->durable_epoch >= node_epoch(node) && !node->lacks_replicas &&
                      node->retired_count == 0;
    for (size_t i = 0; i < node->links.count; i++) {
        is_current = is_current && node->links.items[i]->epoch <= node_epoch(node);
    }
    if (rollback->lost_count > 0 && rollback->suspicions == 0 && is_current &&
        !is_topology_outdated(rollback) && !is_successor_waiting(node)) {
        adopt(rollback);
    }
}

bool rollback_has_lost_starts(const struct rollback *rollback)
{
    return rollback->lost_count > 0;
}

void rollback_suspect_durable(struct rollback *rollback)
{
    rollback->suspicions -= rollback->suspicions > 0;
}

/* --- Processing reports */

/* Saves a peer's starts in the boot history (R1). */
static void learn_start(struct rollback *rollback, const struct peer_link *link,
                        const struct boot_history_mark *own, size_t count)
{
    struct err err;
    if (count == 0 ||
        boot_history_are_older(own, count, boot_history_of(&rollback->starts, link->node_id)) ||
        !boot_history_learn(&rollback->starts, link->node_id, own, count)) {
        return;
    }
    /* If it cannot be saved, it stays known while this process runs. */
    int status = rollback->node->host.is_data_lost ? 0 : boot_history_save(&rollback->starts, &err);
    if (status == ERR_DISK_FULL || status == ERR_NOT_FOUND) {
        LOG_WARN(rollback->node->logger, "cannot save the boot history (file starts): %s",
                 err.text);
    } else if (status != 0) {
        node_fail(rollback->node, &err);
    }
}

/* Handles a group that gained a member on the peer after the peer reported. The replica gets the
 * record that was set aside then, or an empty one if the peer remembered nothing relevant. */
static void apply_deferred(struct rollback *rollback, struct replica *replica,
                           const struct peer_link *link)
{
    const struct witness *witness = &rollback->witnesses[link->slot];
    uint64_t member = replica_on(replica, link->node_id);
    if (!witness->has_reported || member == 0 || raft_has_heard(replica_raft(replica), member)) {
        return;
    }
    struct raft_memory told = { 0 };
    find_deferred(witness, replica, &told);
    replica_remind(replica, member, &told);
}

static void check_suspects(struct rollback *rollback)
{
    struct node *node = rollback->node;
    bool has_one = false;
    for (size_t i = 0; rollback->may_have_suspects && i < node->groups.count; i++) {
        struct replica *replica = node->groups.replicas[i];
        if (!replica || !replica_raft(replica)->is_suspect) {
            continue;
        }
        has_one = true;
        for (size_t j = 0; j < node->links.count; j++) {
            apply_deferred(rollback, replica, node->links.items[j]);
        }
    }
    rollback->may_have_suspects = has_one;
}

static void apply_memories(struct node *node, const struct peer_link *link, struct span memory)
{
    struct witness *witness = &node->recall->witnesses[link->slot];
    uint64_t forgotten = 0;
    buf_clear(&witness->deferred);
    for (size_t at = 0; at < memory.size; at += RECALL_BYTES) {
        struct raft_memory told;
        uint32_t group = unpack_memory(memory.data + at, &told);
        struct replica *replica = node_find_replica(node, group & ~REMOVED_FLAG);
        if (replica && (group & REMOVED_FLAG)) {
            remind_if_removed(replica, memory.data + at);
            buf_append(&witness->deferred, memory.data + at, RECALL_BYTES); /* for a successor */
            continue;
        }
        uint64_t member = replica ? replica_on(replica, link->node_id) : 0;
        bool is_heard = replica && is_of(memory.data + at, replica);
        bool is_replaced = replica && is_of_later(memory.data + at, replica) &&
                           replica_raft(replica)->config.replica_count > 1;
        bool is_missed = replica && was_missed(node->recall, memory.data + at, replica) &&
                         replica_topology(replica)->replica_count != 1;
        if ((is_replaced || is_missed) && !replica_raft(replica)->is_suspect) {
            node->recall->may_have_suspects = true;
            node->recall->suspicions++;
            replica_suspect(replica); /* R4, R5 */
        }
        forgotten += is_heard && replica_remind(replica, member, &told);
        if (!is_heard || member == 0) {
            buf_append(&witness->deferred, memory.data + at, RECALL_BYTES);
        }
    }
    if (forgotten > 0) {
        LOG_ERROR(node->logger,
                  "peer=%s remembers votes or acknowledgements of %lu replicas on this node that "
                  "the disk has lost; the replicas honor them (check whether the disk was rolled "
                  "back or ignores syncs)",
                  link->name, forgotten);
        node->counters.promises_recalled += forgotten;
    }
}

bool rollback_hear(struct rollback *rollback, const struct peer_link *link,
                   const struct rollback_told *told, uint64_t boot_id)
{
    struct witness *witness = &rollback->witnesses[link->slot];
    struct boot_history_mark own[STARTS_KEPT];
    size_t count = told->starts.size / 16;
    if (!are_starts(&told->starts) || !are_starts(&told->known_before) ||
        told->memory.size % RECALL_BYTES != 0 || told->hears.size % 8 != 0 ||
        told->hears.size / 8 > LIMIT_NODES) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        own[i] = unpack_start(&told->starts, i);
    }
    struct boot_history_mark known = { told->known_start, told->known_boot_id };
    if (boot_history_are_older(rollback->starts.own, rollback->starts.own_count, known)) {
        suspect_all(rollback, known, &told->known_before);
    }
    if (!witness->has_reported) { /* only the first report is purely about earlier starts */
        apply_memories(rollback->node, link, buf_span(&told->memory));
    }
    learn_start(rollback, link, own, count);
    witness->has_restarted |= witness->boot_id != boot_id;
    witness->boot_id = boot_id;
    witness->has_reported = true;
    witness->hears_count = told->hears.size / 8;
    for (size_t i = 0; i < witness->hears_count; i++) {
        witness->hears[i] = get_u64(told->hears.data + 8 * i);
    }
    return true;
}

/* --- Waiting for reports after a start */

void rollback_sleep(struct rollback *rollback)
{
    struct node *node = rollback->node;
    rollback->is_asleep = node->links.count > 0;
    rollback->wakes_us = env_now_us(node->env) + (uint64_t)node->config.election_timeout_ms * 1000;
}

bool rollback_is_asleep(const struct rollback *rollback)
{
    return rollback->is_asleep;
}

/* Whether a peer that has reported is connected to that node. */
static bool is_heard_by_others(const struct rollback *rollback, uint64_t node_id)
{
    const struct node *node = rollback->node;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct witness *witness = &rollback->witnesses[i];
        for (size_t j = 0; witness->has_reported && j < witness->hears_count; j++) {
            if (witness->hears[j] == node_id) {
                return true;
            }
        }
    }
    return false;
}

/* The node waits for each peer that another node is connected to, because that peer may be the only
 * one that remembers. It waits for the other peers only while it has no majority: the nodes that
 * have answered may themselves be cut off, or removed without knowing it. */
static bool is_waiting(const struct rollback *rollback, uint64_t now_us)
{
    const struct node *node = rollback->node;
    size_t reported_count = 0;
    bool is_one_missing = false;
    for (size_t i = 0; i < node->links.count; i++) {
        const struct witness *witness = &rollback->witnesses[i];
        reported_count += witness->has_reported;
        is_one_missing |=
            !witness->has_reported && is_heard_by_others(rollback, node->links.items[i]->node_id);
    }
    bool has_majority = (reported_count + 1) * 2 > node->links.count + 1;
    return is_one_missing ? now_us < rollback->wakes_us + RUNNING_PEER_US
                          : !has_majority && now_us < rollback->wakes_us;
}

void rollback_tick(struct rollback *rollback)
{
    struct node *node = rollback->node;
    if (rollback->is_asleep && !lease_grace_is_active(&node->lease_grace) &&
        !is_waiting(rollback, env_now_us(node->env)) && peer_links_try_all(&node->links)) {
        rollback->is_asleep = false;
        LOG_DEBUG(node->logger, "rollback check finished: this node now takes part in Raft");
    }
    if (node->ticks % NODE_TELL_TICKS == 0) {
        check_suspects(rollback);
        adopt_when_done(rollback);
    }
}
