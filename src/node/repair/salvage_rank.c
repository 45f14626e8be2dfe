/* See salvage_rank.h. */
#include "node/repair/salvage_rank.h"

#include "base/check.h"

static bool is_newer(struct salvage_position one, struct salvage_position other)
{
    return one.term != other.term ? one.term > other.term : one.index > other.index;
}

static bool is_term_unknown(const struct salvage_facts *replica)
{
    return replica->last.index > 0 && replica->last.term == 0;
}

static int weigh_damage(const struct salvage_facts *replica)
{
    return replica->has_holes + 2 * replica->has_damaged_chunks;
}

/* V1. Of two equally new logs, the less damaged one is better. */
static bool is_better(const struct salvage_facts *one, const struct salvage_facts *other)
{
    return is_newer(one->last, other->last) ||
           (!is_newer(other->last, one->last) && weigh_damage(one) < weigh_damage(other));
}

/* Prefers the replicas that know their members, because only those can show a majority. */
static int find_newest(const struct salvage_facts *facts, int count)
{
    int best[2] = { SALVAGE_NONE, SALVAGE_NONE };
    for (int i = 0; i < count; i++) {
        int *of_kind = &best[facts[i].members.count > 0];
        if (facts[i].is_usable &&
            (*of_kind == SALVAGE_NONE || is_better(&facts[i], &facts[*of_kind]))) {
            *of_kind = i;
        }
    }
    return best[true] != SALVAGE_NONE ? best[true] : best[false];
}

static bool is_voter(const struct salvage_facts *replica, const struct raft_members *members)
{
    return !replica->is_suspect && raft_members_find(members, replica->id);
}

/* Whether the survivors could elect the replica, and one of them could take over from it. It counts
 * votes by the members that it knows itself. If it knows none, it starts no election. */
static bool is_electable(const struct salvage_facts *facts, int count,
                         const struct salvage_facts *replica)
{
    int voters = 0;
    bool has_successor = false;
    for (int i = 0; i < count; i++) {
        if (is_voter(&facts[i], &replica->members)) {
            voters++;
            has_successor |= facts[i].is_usable;
        }
    }
    return has_successor && voters * 2 > replica->members.count;
}

/* Whether `one` could serve, and get the vote of `other` without a replica snapshot from it. To
 * pass its log on, `other` must be elected first. */
static bool can_lead(const struct salvage_facts *one, const struct salvage_facts *other,
                     bool is_other_electable)
{
    uint64_t shared = one->last.term == other->last.term ? one->intact.index : one->applied;
    bool can_catch_up = is_other_electable && shared + 1 >= other->readable_from;
    return one->is_usable && !one->has_damaged_chunks && one->members.count > 0 &&
           (!is_newer(other->last, one->intact) || can_catch_up);
}

/* V10. A voter counts if it can lead, or if another that can lead could catch up with it. */
static bool has_majority(const struct salvage_facts *facts, int count,
                         const struct raft_members *members)
{
    int voters = 0;
    for (int i = 0; i < count; i++) {
        bool has_leader = false, may_be_elected = is_electable(facts, count, &facts[i]);
        for (int j = 0; j < count; j++) {
            has_leader |=
                is_voter(&facts[j], members) && can_lead(&facts[j], &facts[i], may_be_elected);
        }
        voters += is_voter(&facts[i], members) && (has_leader || members->count == 1);
    }
    return voters * 2 > members->count;
}

/* V9. */
static int find_most_intact(const struct salvage_facts *facts, int count, int best)
{
    for (int i = 0; i < count; i++) {
        if (facts[i].is_usable && is_newer(facts[i].intact, facts[best].intact)) {
            best = i;
        }
    }
    return best;
}

/* Returns the usable replica that has applied the most, if possible one with a known term. */
static int find_most_applied(const struct salvage_facts *facts, int count, int most)
{
    for (int i = 0; i < count; i++) {
        if (facts[i].is_usable &&
            (facts[i].applied > facts[most].applied ||
             (facts[i].applied == facts[most].applied && !is_term_unknown(&facts[i])))) {
            most = i;
        }
    }
    return most;
}

/* Whether the intact log of `one` may lack an entry that `other` has applied. A log that is long
 * enough but ends in an earlier term may consist of entries that were never committed. */
static bool may_lack_applied(const struct salvage_facts *one, const struct salvage_facts *other)
{
    return one->applied < other->applied &&
           (one->intact.index < other->applied || one->intact.term < other->applied_term_max);
}

/* Returns a replica besides the best one that can elect itself. */
static int find_rival(const struct salvage_facts *facts, int count, int best)
{
    for (int i = 0; i < count; i++) {
        const struct raft_members *members = &facts[i].members;
        if (i != best && members->count == 1 && raft_members_find(members, facts[i].id)) {
            return i;
        }
    }
    return SALVAGE_NONE;
}

static void choose_only_member(const struct salvage_facts *facts, int count,
                               struct salvage_choice *choice)
{
    int best = find_most_intact(facts, count, choice->best);
    int most = find_most_applied(facts, count, best);
    if (is_term_unknown(&facts[most]) && may_lack_applied(&facts[best], &facts[most])) {
        best = most; /* V11 */
    }
    choice->has_majority &= best == choice->best; /* another log may name more members */
    int rival = find_rival(facts, count, best);
    if (rival != SALVAGE_NONE && facts[rival].is_usable &&
        facts[rival].intact.index >= facts[best].applied &&
        !is_newer(facts[best].intact, facts[rival].intact)) {
        best = rival; /* V2 */
    }
    choice->best = best;
    choice->rival = find_rival(facts, count, best);
}

static bool cannot_follow(const struct salvage_facts *replica, const struct salvage_facts *best,
                          bool is_alone)
{
    if (is_alone) {
        return best->is_log_short || is_term_unknown(best) || is_term_unknown(replica); /* V11 */
    }
    /* A suspect waits for a lost member's report, and that member stays until the learner is ready. */
    return replica->is_suspect && !raft_members_find(&best->members, replica->id);
}

struct salvage_choice salvage_rank(const struct salvage_facts *facts, int count)
{
    CHECK(count <= LIMIT_NODES);
    struct salvage_choice choice = { .best = find_newest(facts, count), .rival = SALVAGE_NONE };
    if (choice.best == SALVAGE_NONE) {
        return choice;
    }
    choice.has_majority = has_majority(facts, count, &facts[choice.best].members);
    choice.is_alone = !choice.has_majority || facts[choice.best].members.count == 1;
    if (choice.is_alone) {
        choose_only_member(facts, count, &choice);
    }
    const struct salvage_facts *best = &facts[choice.best];
    struct salvage_position end = choice.is_alone ? best->intact : best->last;
    CHECK(end.index >= best->applied);
    choice.end = end.index;
    for (int i = 0; i < count; i++) {
        bool is_replaced = !facts[i].is_usable || is_newer(facts[i].last, end) ||
                           cannot_follow(&facts[i], best, choice.is_alone);
        choice.is_kept[i] = i == choice.best || !is_replaced;
        choice.loses_entries[i] = facts[i].is_usable && choice.is_alone &&
                                  facts[i].intact.index < facts[i].last.index &&
                                  is_newer(facts[i].last, end);
    }
    return choice;
}
