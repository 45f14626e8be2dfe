/* Tracks the peers of a Raft group (I23 to I26 of raft.c): the voters, which the log names, and the
 * leader's learners, which receive entries but do not vote.
 *
 * The core keeps per-peer state in arrays, indexed by the peer's *place*. The voters come first, in
 * the order of the newest membership entry. The learners follow, and this replica comes last if it
 * is neither. Code that counts a majority therefore uses the first replica_count places, and code
 * that sends messages uses all peer_count places. When the members change, fit() moves each peer's
 * state to its new place.
 *
 * The rest of the core calls raft_members_push, raft_members_truncate and raft_members_install as
 * its log changes. replica/replica_members.c calls raft_learn and raft_change_members on the
 * leader. A change adds or removes one voter; it is refused with ERR_BUSY until the previous change
 * is committed. The core copies the member sets that it is given, and a set that it returns is
 * valid only until the members next change. */
#include "raft/raft_private.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

/* All state that is kept for one peer. */
struct place {
    struct raft_progress progress;
    struct raft_memory memory;
    struct lease_peer lease;
    uint64_t told_term;
    bool has_voted, has_told;
};

const struct raft_members *raft_members_newest(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    return &p->members[p->member_count - 1];
}

static int find_place(const struct raft *raft, uint64_t id)
{
    for (int i = 0; i < raft->peer_count; i++) {
        if (raft->progress[i].id == id) {
            return i;
        }
    }
    return -1;
}

/* Whether the peer was removed by an entry that is not known to be committed. Such a peer must not
 * receive that entry yet. With it, the peer would neither campaign nor vote for a member that lacks
 * the entry, and that member may still need its vote (I27). */
static bool is_removal_pending(const struct raft *raft, uint64_t id)
{
    const struct raft_private *p = raft->private;
    const struct raft_members *newest = raft_members_newest(raft);
    return p->member_count > 1 && newest->index > raft->commit && !raft_members_find(newest, id) &&
           raft_members_find(newest - 1, id); /* older sets are committed (I25) */
}

/* Writes the ids of all peers in the order of their places. Returns their number. */
static int list_peers(const struct raft *raft, uint64_t *ids)
{
    const struct raft_private *p = raft->private;
    const struct raft_members *members = raft_members_newest(raft);
    bool has_self = raft_members_find(members, raft->config.self) != NULL;
    int count = 0;
    for (int i = 0; i < members->count; i++) {
        ids[count++] = members->items[i].id;
    }
    for (int i = 0; i < p->learner_count && count + !has_self < LIMIT_RAFT_PEERS; i++) {
        uint64_t id = p->learners[i];
        if (id != raft->config.self && !raft_members_find(members, id) &&
            !is_removal_pending(raft, id)) {
            ids[count++] = id;
        }
    }
    if (!has_self) {
        ids[count++] = raft->config.self;
    }
    CHECK(count <= LIMIT_RAFT_PEERS);
    return count;
}

static void take_place(const struct raft *raft, int at, struct place *out)
{
    const struct raft_private *p = raft->private;
    *out = (struct place){ .progress = raft->progress[at],
                           .memory = p->memory[at],
                           .lease = raft->lease.peers[at],
                           .told_term = p->told_term[at],
                           .has_voted = raft->votes >> at & 1,
                           .has_told = p->heard >> at & 1 };
}

static void put_place(struct raft *raft, int at, const struct place *from)
{
    struct raft_private *p = raft->private;
    raft->progress[at] = from->progress;
    p->memory[at] = from->memory;
    raft->lease.peers[at] = from->lease;
    p->told_term[at] = from->told_term;
    raft->votes |= (uint32_t)from->has_voted << at;
    p->heard |= (uint32_t)from->has_told << at;
}

/* Rearranges the per-peer arrays for the newest members and the learners. */
static void fit(struct raft *raft)
{
    struct raft_private *p = raft->private;
    const struct raft_members *members = raft_members_newest(raft);
    uint64_t ids[LIMIT_RAFT_PEERS];
    struct place places[LIMIT_RAFT_PEERS];
    int count = list_peers(raft, ids);
    CHECK(raft->out.beats == 0); /* the driver sends beats as soon as they are due */
    raft->out.members_changed = true;
    if (raft->config.changes) {
        ++*raft->config.changes; /* an earlier majority may no longer be one */
    }
    for (int i = 0; i < count; i++) {
        int at = find_place(raft, ids[i]);
        if (at >= 0) {
            take_place(raft, at, &places[i]);
        } else {
            places[i] = (struct place){ .progress = { .id = ids[i] } };
        }
    }
    uint32_t is_new = 0;
    for (int i = 0; i < count; i++) {
        is_new |= (uint32_t)(find_place(raft, ids[i]) < 0) << i;
    }
    raft->votes = p->heard = 0;
    raft->peer_count = count;
    raft->config.replica_count = members->count;
    for (int i = 0; i < count; i++) {
        put_place(raft, i, &places[i]);
        p->self = ids[i] == raft->config.self ? i : p->self;
        if (i < members->count) {
            raft->config.replicas[i] = ids[i];
        }
    }
    for (int i = 0; raft->role == RAFT_LEADER && i < count; i++) {
        if (is_new >> i & 1) {
            raft_begin_progress(raft, &raft->progress[i]);
        }
    }
    bool is_campaigning = raft->role == RAFT_PRE_CANDIDATE || raft->role == RAFT_CANDIDATE;
    if (is_campaigning && !raft_is_member(raft)) {
        raft_become_follower(raft, raft->term, 0);
    }
}

/* Drops the member sets before the newest committed one, which can never be undone (I24). */
static void forget_older(struct raft_private *p, uint64_t commit)
{
    size_t gone = 0;
    while (gone + 1 < p->member_count && p->members[gone + 1].index <= commit) {
        gone++;
    }
    p->member_count -= gone;
    memmove(p->members, p->members + gone, p->member_count * sizeof *p->members);
}

static void push(struct raft_private *p, const struct raft_members *members)
{
    if (p->member_count == p->member_capacity) {
        p->member_capacity = p->member_capacity ? 2 * p->member_capacity : 1;
        p->members = mem_realloc(p->members, p->member_capacity * sizeof *p->members);
    }
    p->members[p->member_count++] = *members;
}

void raft_members_init(struct raft *raft, const struct raft_start *start)
{
    struct raft_private *p = raft->private;
    struct raft_members first = { .count = raft->config.replica_count };
    for (int i = 0; i < first.count; i++) {
        CHECK(raft->config.replicas[i] != 0);
        first.items[i].id = raft->config.replicas[i];
    }
    if (start->member_count == 0) {
        push(p, &first);
    }
    for (size_t i = 0; i < start->member_count; i++) {
        CHECK(i == 0 || start->members[i].index > start->members[i - 1].index);
        push(p, &start->members[i]);
    }
    fit(raft);
}

void raft_members_push(struct raft *raft, uint64_t index, const struct raft_members *members)
{
    struct raft_private *p = raft->private;
    forget_older(p, raft->commit);
    if (index <= raft_members_newest(raft)->index) {
        /* The entry was lost here, but is already known from a replica snapshot or the start of the
         * log. */
        return;
    }
    push(p, members);
    p->members[p->member_count - 1].index = index;
    fit(raft);
}

void raft_members_truncate(struct raft *raft, uint64_t first)
{
    struct raft_private *p = raft->private;
    size_t count = p->member_count;
    while (p->member_count > 1 && p->members[p->member_count - 1].index >= first) {
        p->member_count--;
    }
    if (p->member_count != count) {
        fit(raft);
    }
}

void raft_members_install(struct raft *raft, uint64_t index, const struct raft_members *members)
{
    struct raft_private *p = raft->private;
    struct raft_members first = *members;
    uint64_t until = members->index > index ? members->index : index; /* they may be newer */
    if (p->members[0].index > until && p->members[0].count > 0) {
        return; /* I24: an earlier snapshot, or the start of the log, has named later ones */
    }
    size_t kept = 0;
    for (size_t i = 0; i < p->member_count; i++) {
        if (p->members[i].index > until) {
            p->members[kept++] = p->members[i];
        } else if (p->members[i].index == members->index && p->members[i].count > 0) {
            first = p->members[i]; /* the log also has their epoch */
        }
    }
    p->member_count = kept;
    push(p, &first);
    memmove(p->members + 1, p->members, kept * sizeof *p->members);
    p->members[0] = first;
    fit(raft);
}

void raft_members_filled(struct raft *raft, uint64_t index, const struct raft_members *members)
{
    struct raft_private *p = raft->private;
    for (size_t i = 0; i < p->member_count; i++) {
        if (p->members[i].index == index && p->members[i].count == 0) {
            p->members[i] = *members;
            p->members[i].index = index;
            fit(raft);
        }
    }
}

const struct raft_members *raft_members_committed(const struct raft *raft)
{
    const struct raft_private *p = raft->private;
    size_t at = p->member_count - 1;
    while (at > 0 && p->members[at].index > raft->commit) {
        at--;
    }
    return &p->members[at];
}

void raft_learn(struct raft *raft, const uint64_t *ids, int count)
{
    struct raft_private *p = raft->private;
    int kept = count < LIMIT_RAFT_PEERS ? count : LIMIT_RAFT_PEERS;
    uint64_t peers[LIMIT_RAFT_PEERS];
    memmove(p->learners, ids, (size_t)kept * sizeof *ids);
    p->learner_count = kept;
    bool is_same = list_peers(raft, peers) == raft->peer_count;
    for (int i = 0; i < raft->peer_count && is_same; i++) {
        is_same = raft->progress[i].id == peers[i];
    }
    if (!is_same) {
        fit(raft);
    }
}

/* Whether `next` adds or removes exactly one voter, and keeps this replica (I25). An only voter may
 * also repeat itself, which changes no majority. */
static bool is_one_step(const struct raft *raft, const struct raft_members *next)
{
    const struct raft_members *now = raft_members_newest(raft);
    int added = 0, removed = 0;
    for (int i = 0; i < next->count; i++) {
        added += !raft_members_find(now, next->items[i].id);
        for (int j = 0; j < i; j++) {
            if (next->items[i].id == next->items[j].id) {
                return false;
            }
        }
    }
    for (int i = 0; i < now->count; i++) {
        removed += !raft_members_find(next, now->items[i].id);
    }
    bool is_repeated = now->count == 1 && added + removed == 0;
    return (added + removed == 1 || is_repeated) && raft_members_find(next, raft->config.self);
}

bool raft_may_change_members(const struct raft *raft)
{
    return raft->role == RAFT_LEADER && !raft->transfer_to && raft->commit >= raft->noop_index &&
           raft->commit >= raft_members_newest(raft)->index; /* I25 */
}

int raft_change_members(struct raft *raft, const struct raft_members *next, uint64_t *index)
{
    if (raft->role != RAFT_LEADER || raft->transfer_to) {
        return ERR_NOT_PRIMARY;
    }
    if (!raft_may_change_members(raft)) {
        return ERR_BUSY;
    }
    if (next->epoch < raft_members_newest(raft)->epoch || !is_one_step(raft, next)) {
        return ERR_BAD_REQUEST;
    }
    raft_runs_push(raft, raft->term);
    *index = raft->last_index;
    raft_effect_append(raft, *index, 1, 0);
    raft_members_push(raft, *index, next);
    raft_leader_advance_commit(raft); /* the majority may be smaller now */
    raft_read_count(raft);
    return 0;
}
