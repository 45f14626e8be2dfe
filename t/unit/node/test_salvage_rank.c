/* Shows which survivors a recovery keeps (V1, V2, V9 to V11 in src/node/repair/salvage.c). Each case
 * runs in both orders, because the operator may name the directories in any. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/repair/salvage_rank.h"

enum { A = 1, B = 2 }; /* replica ids, and bits of a set */

struct outcome {
    uint64_t best, rival, end;
    unsigned kept, losing;
    bool has_majority;
};

/* Returns an intact member of a group of five, which has applied nothing. */
static struct salvage_facts replica(uint64_t id, uint64_t index, uint64_t term)
{
    struct salvage_facts facts = { .id = id, .applied_term_max = term, .is_usable = true };
    facts.last = facts.intact = (struct salvage_position){ index, term };
    facts.members.count = 5;
    for (int i = 0; i < facts.members.count; i++) {
        facts.members.items[i].id = (uint64_t)i + 1;
    }
    return facts;
}

static struct salvage_facts with_members(struct salvage_facts facts, int count)
{
    facts.members.count = count;
    facts.members.items[0].id = count == 1 ? facts.id : A;
    return facts;
}

static struct salvage_facts with_hole(struct salvage_facts facts, uint64_t index)
{
    facts.has_holes = true;
    facts.intact.index = index - 1;
    return facts;
}

/* Returns a replica whose log has restarted after its store's last entry. */
static struct salvage_facts short_log(uint64_t id, uint64_t applied, uint64_t term_max)
{
    struct salvage_facts facts = replica(id, applied, 0);
    facts.applied = applied;
    facts.applied_term_max = term_max;
    facts.is_suspect = true;
    return facts;
}

static void expect(struct salvage_facts one, struct salvage_facts other, struct outcome outcome)
{
    const struct salvage_facts orders[2][2] = { { one, other }, { other, one } };
    for (int order = 0; order < 2; order++) {
        const struct salvage_facts *facts = orders[order];
        struct salvage_choice choice = salvage_rank(facts, 2);
        assert_int_equal(choice.best == SALVAGE_NONE ? 0 : facts[choice.best].id, outcome.best);
        assert_int_equal(choice.rival == SALVAGE_NONE ? 0 : facts[choice.rival].id, outcome.rival);
        for (int i = 0; i < 2 && outcome.rival == 0; i++) {
            assert_int_equal(choice.end, outcome.end);
            assert_int_equal(choice.has_majority, outcome.has_majority);
            assert_int_equal(choice.is_kept[i], (outcome.kept & facts[i].id) != 0);
            assert_int_equal(choice.loses_entries[i], (outcome.losing & facts[i].id) != 0);
        }
    }
}

#define EXPECT(one, other, ...) expect(one, other, (struct outcome){ __VA_ARGS__ })

static void the_newest_log_is_chosen(void **state)
{
    EXPECT(replica(A, 9, 2), replica(B, 8, 2), .best = A, .end = 9, .kept = A | B);
    EXPECT(replica(A, 9, 2), replica(B, 5, 3), .best = B, .end = 5, .kept = A | B);
}

static void unusable_replicas_are_replaced(void **state)
{
    struct salvage_facts a = replica(A, 9, 2), b = replica(B, 5, 2);
    a.is_usable = false;
    EXPECT(a, b, .best = B, .end = 5, .kept = B);
    b.is_usable = false;
    EXPECT(a, b, .best = 0);
    assert_int_equal(salvage_rank(NULL, 0).best, SALVAGE_NONE);
}

static void a_majority_continues_unless_it_needs_a_suspect(void **state)
{
    struct salvage_facts a = with_members(replica(A, 9, 2), 3);
    struct salvage_facts b = with_members(replica(B, 5, 2), 3);
    EXPECT(with_hole(a, 3), b, .best = A, .end = 9, .kept = A | B, .has_majority = true);
    EXPECT(with_members(a, 4), b, .best = A, .end = 9, .kept = A | B);
    b.is_suspect = true;
    EXPECT(a, b, .best = A, .end = 9, .kept = A | B);
}

static void a_learner_counts_without_knowing_its_members(void **state)
{
    struct salvage_facts learner = with_members(replica(B, 9, 2), 0);
    EXPECT(replica(A, 5, 2), learner, .best = B, .end = 9, .kept = A | B);
    assert_true(salvage_rank(&learner, 1).is_alone);
}

static void a_member_that_has_lost_its_members_votes_but_cannot_lead(void **state)
{
    struct salvage_facts a = with_members(replica(A, 7, 2), 3);
    EXPECT(a, with_members(replica(B, 9, 2), 0), .best = B, .end = 9, .kept = A | B);
    EXPECT(a, with_members(replica(B, 5, 2), 0), .best = A, .end = 7, .kept = A | B,
           .has_majority = true);
}

static void a_majority_replaces_its_suspect_learner(void **state)
{
    struct salvage_facts facts[] = { with_members(replica(A, 9, 2), 3),
                                     with_members(replica(B, 9, 2), 3), replica(7, 5, 2) };
    assert_true(salvage_rank(facts, 3).is_kept[2]);
    facts[2].is_suspect = true;
    assert_false(salvage_rank(facts, 3).is_kept[2]);
}

static void every_log_that_loses_entries_is_named(void **state)
{
    struct salvage_facts a = with_hole(replica(A, 9, 2), 5);
    EXPECT(a, replica(B, 3, 2), .best = A, .end = 4, .kept = A | B, .losing = A);
    EXPECT(a, replica(B, 6, 2), .best = B, .end = 6, .kept = B, .losing = A);
    EXPECT(a, with_hole(replica(B, 8, 2), 7), .best = B, .end = 6, .kept = B, .losing = A | B);
    EXPECT(a, replica(B, 9, 2), .best = B, .end = 9, .kept = A | B);
}

static void damaged_chunks_are_repaired_only_by_a_replica_that_can_catch_up(void **state)
{
    struct salvage_facts a = replica(A, 9, 2), b = with_members(replica(B, 5, 2), 3);
    a.has_damaged_chunks = true;
    EXPECT(a, replica(B, 9, 2), .best = B, .end = 9, .kept = A | B);
    a.readable_from = 6;
    EXPECT(with_members(a, 3), b, .best = A, .end = 9, .kept = A | B, .has_majority = true);
    EXPECT(with_members(a, 3), with_hole(b, 5), .best = A, .end = 9, .kept = A | B);
    a.readable_from = 7;
    EXPECT(with_members(a, 3), b, .best = A, .end = 9, .kept = A | B);
}

/* The damaged replica has to be elected, by the members that its own log names. */
static void a_damaged_replica_passes_its_log_on_only_if_it_can_be_elected(void **state)
{
    struct salvage_facts a = with_members(replica(A, 9, 2), 3);
    struct salvage_facts b = with_members(replica(B, 5, 2), 3);
    a.is_usable = false;
    EXPECT(a, b, .best = B, .end = 5, .kept = B, .has_majority = true);
    EXPECT(with_members(a, 4), b, .best = B, .end = 5, .kept = B);
    a.members.items[1].id = 4; /* B was replaced */
    EXPECT(a, b, .best = B, .end = 5, .kept = B);
}

static void a_short_log_is_ranked_by_its_store(void **state)
{
    EXPECT(short_log(A, 7, 3), replica(B, 6, 3), .best = A, .end = 7, .kept = A);
    EXPECT(short_log(A, 7, 3), replica(B, 9, 2), .best = A, .end = 7, .kept = A);
    EXPECT(short_log(A, 7, 3), replica(B, 7, 3), .best = B, .end = 7, .kept = B);
    EXPECT(short_log(A, 7, 3), short_log(B, 8, 3), .best = B, .end = 8, .kept = B);
}

static void a_log_behind_its_replica_snapshot_keeps_no_followers(void **state)
{
    struct salvage_facts a = replica(A, 7, 3), b = replica(B, 6, 3);
    a.applied = 7;
    EXPECT(a, b, .best = A, .end = 7, .kept = A | B);
    a.is_log_short = true;
    EXPECT(a, b, .best = A, .end = 7, .kept = A);
    EXPECT(a, replica(B, 9, 3), .best = B, .end = 9, .kept = A | B);
}

static void an_only_member_is_chosen_or_refused(void **state)
{
    struct salvage_facts only = with_members(replica(A, 9, 2), 1);
    const struct salvage_facts equal[] = { replica(B, 9, 2), only };
    assert_int_equal(salvage_rank(equal, 2).best, 1);
    assert_true(salvage_rank(&only, 1).is_alone);
    EXPECT(only, replica(B, 8, 2), .best = A, .end = 9, .kept = A | B, .has_majority = true);
    EXPECT(with_hole(only, 5), replica(B, 8, 2), .best = B, .rival = A);
    EXPECT(only, with_members(replica(B, 8, 2), 1), .best = A, .rival = B);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_newest_log_is_chosen),
        cmocka_unit_test(unusable_replicas_are_replaced),
        cmocka_unit_test(a_majority_continues_unless_it_needs_a_suspect),
        cmocka_unit_test(a_learner_counts_without_knowing_its_members),
        cmocka_unit_test(a_member_that_has_lost_its_members_votes_but_cannot_lead),
        cmocka_unit_test(a_majority_replaces_its_suspect_learner),
        cmocka_unit_test(every_log_that_loses_entries_is_named),
        cmocka_unit_test(damaged_chunks_are_repaired_only_by_a_replica_that_can_catch_up),
        cmocka_unit_test(a_damaged_replica_passes_its_log_on_only_if_it_can_be_elected),
        cmocka_unit_test(a_short_log_is_ranked_by_its_store),
        cmocka_unit_test(a_log_behind_its_replica_snapshot_keeps_no_followers),
        cmocka_unit_test(an_only_member_is_chosen_or_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
