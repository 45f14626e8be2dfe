/* Tests membership changes (I23 to I27 in raft.c): when a membership entry takes effect and stops
 * counting, what a leader must have committed first, and that a restart finds the members in the
 * log. test_raft_model.c covers random schedules. */
#include "raft_script.h"

/* Five replicas, of which 1, 2 and 3 are members. */
static struct world *three_of_five(void)
{
    struct raft_config config = { .seed = 1, .replica_count = 3 };
    return world_new_with(5, &config);
}

static const uint64_t everybody[] = { 1, 2, 3, 4, 5 };

/* Adds or removes a member at leader `id`, which appends the entry to its log. */
static int change(struct world *w, int id, int member)
{
    struct raft *raft = world_raft(w, id);
    uint64_t index;
    uint32_t set = world_set_of(raft_members_newest(raft)) ^ 1u << member;
    struct raft_members next = world_members_of((struct world_members){ .set = set });
    int status = raft_change_members(raft, &next, &index);
    world_log_effects(&w->nodes[id], NULL);
    world_turn(w, id);
    return status;
}

static uint32_t members_at(struct world *w, int id)
{
    return world_set_of(raft_members_newest(world_raft(w, id)));
}

static bool has_peer(const struct raft *raft, uint64_t id)
{
    for (int i = 0; i < raft->peer_count; i++) {
        if (raft->progress[i].id == id) {
            return true;
        }
    }
    return false;
}

static void one_change_at_a_time(void **state)
{
    struct world *w = three_of_five();
    world_elect(w, 1);
    world_settle(w);
    raft_learn(world_raft(w, 1), everybody, 5);
    assert_int_equal(change(w, 1, 4), 0);
    assert_int_equal(members_at(w, 1), 0x1e); /* takes effect before the commit */
    assert_int_equal(change(w, 1, 5), ERR_BUSY);
    assert_int_equal(members_at(w, 2), 0xe);
    world_settle(w);
    assert_int_equal(members_at(w, 2), 0x1e);
    assert_int_equal(change(w, 1, 1), ERR_BAD_REQUEST); /* a leader cannot remove itself */
    assert_int_equal(change(w, 1, 5), 0);
    world_settle(w);
    assert_int_equal(members_at(w, 5), 0x3e);
    world_free(w);
}

/* Without this rule, two leaders could have disjoint majorities. */
static void not_before_an_entry_of_the_own_term(void **state)
{
    struct world *w = three_of_five();
    world_time_out(w, 1);
    world_pass(w, 1, 2, RAFT_PRE_VOTE);
    world_pass(w, 2, 1, RAFT_PRE_VOTE_REPLY);
    world_pass(w, 1, 2, RAFT_VOTE);
    world_pass(w, 2, 1, RAFT_VOTE_REPLY);
    assert_int_equal(world_raft(w, 1)->role, RAFT_LEADER);
    assert_int_equal(change(w, 1, 4), ERR_BUSY);
    world_settle(w);
    assert_int_equal(change(w, 1, 4), 0);
    world_free(w);
}

static void members_that_are_replaced_count_no_more(void **state)
{
    struct world *w = three_of_five();
    world_elect(w, 1);
    world_settle(w);
    world_isolate(w, 1, true);
    assert_int_equal(change(w, 1, 4), 0);
    world_restart(w, 1); /* must not assume that its last entry is committed */
    assert_int_equal(members_at(w, 1), 0x1e);
    world_elect(w, 2);
    world_propose(w, 2, 3);
    world_isolate(w, 1, false);
    world_run(w, 4 * WORLD_T_MS);
    assert_int_equal(members_at(w, 1), 0xe);
    world_free(w);
}

/* No further answer may come: all members that remain may have answered or need not be asked. */
static void a_removal_confirms_reads_that_now_have_a_majority(void **state)
{
    struct world *w = three_of_five();
    world_elect(w, 1);
    world_settle(w);
    raft_learn(world_raft(w, 1), everybody, 5);
    assert_int_equal(change(w, 1, 4), 0);
    world_settle(w);

    struct raft *leader = world_raft(w, 1);
    uint64_t sequence, index;
    assert_int_equal(raft_read(leader, &sequence, &index), 0);
    assert_true(raft_read_send(leader, 2));
    world_turn(w, 1);
    world_pass(w, 1, 2, RAFT_READ);
    world_pass(w, 2, 1, RAFT_READ_REPLY);
    assert_true(leader->read_confirmed < sequence); /* two of four */
    assert_int_equal(change(w, 1, 3), 0);
    assert_int_equal(leader->read_confirmed, sequence);
    world_free(w);
}

static void a_restart_finds_them_in_the_log(void **state)
{
    struct world *w = three_of_five();
    world_elect(w, 1);
    world_settle(w);
    raft_learn(world_raft(w, 1), everybody, 5);
    for (int id = 4; id <= 5; id++) {
        assert_int_equal(change(w, 1, id), 0);
        world_settle(w);
    }
    world_restart(w, 1);
    assert_int_equal(members_at(w, 1), 0x3e);
    world_isolate(w, 2, true);
    world_isolate(w, 3, true);
    world_run(w, 10 * WORLD_T_MS); /* 1, 4 and 5 are a majority of five */
    int leaders = 0;
    for (int id = 1; id <= 5; id++) {
        leaders += id != 2 && id != 3 && world_raft(w, id)->role == RAFT_LEADER;
    }
    assert_int_equal(leaders, 1);
    world_free(w);
}

/* With that entry, the replica would neither campaign nor vote for a candidate that lacks it. */
static void who_is_removed_does_not_get_the_entry_before_it_is_committed(void **state)
{
    struct world *w = three_of_five();
    world_elect(w, 1);
    world_settle(w);
    raft_learn(world_raft(w, 1), everybody, 5);
    assert_int_equal(change(w, 1, 3), 0);
    assert_false(has_peer(world_raft(w, 1), 3));
    assert_true(has_peer(world_raft(w, 1), 4));
    world_settle(w);
    raft_learn(world_raft(w, 1), everybody, 5);
    assert_true(has_peer(world_raft(w, 1), 3));
    world_free(w);
}

/* The sender's store had applied entries after the snapshot's index. Of those, the snapshot carries
 * only the membership. */
static void an_image_may_name_members_of_later(void **state)
{
    struct world *w = three_of_five();
    struct raft *raft = world_raft(w, 4); /* an empty replica */
    const struct raft_members members = { .index = 9,
                                          .count = 3,
                                          .items = { { 1, 1 }, { 2, 2 }, { 4, 4 } } };
    for (uint64_t index = 5; index < 7; index++) {
        raft_image_installed(raft, index, 0, &members);
        raft_effects_clear_log(raft);
        assert_int_equal(raft_members_newest(raft)->index, 9);
        assert_int_equal(members_at(w, 4), 0x16);
        raft_check(raft);
    }
    world_free(w);
}

/* Two primaries in turn can send snapshots whose members are newer than their index. */
static void a_later_image_does_not_bring_back_older_members(void **state)
{
    struct world *w = three_of_five();
    struct raft *raft = world_raft(w, 4);
    const struct raft_members newer = { .index = 9, .count = 2, .items = { { 1, 1 }, { 2, 2 } } };
    const struct raft_members older = { .index = 8, .count = 1, .items = { { 1, 1 } } };
    raft_image_installed(raft, 5, 0, &newer);
    raft_effects_clear_log(raft);
    raft_image_installed(raft, 6, 0, &older);
    raft_effects_clear_log(raft);
    assert_int_equal(raft_members_committed(raft)->index, 9);
    raft_check(raft);
    world_free(w);
}

/* I29: only replica 2 is a member beside the leader, and it lags. The leader dies with entries that
 * are not durable, which may include the one that adds learner 3. */
static void check_that_a_learner_binds_no_leader(bool is_added)
{
    struct raft_config config = { .seed = 1, .replica_count = 2 };
    struct world *w = world_new_with(3, &config);
    world_elect(w, 1);
    raft_learn(world_raft(w, 1), everybody, 3);
    world_run(w, 2 * WORLD_HEARTBEAT_MS);
    world_isolate(w, 2, true);
    w->nodes[1].manual_disk = true;
    uint64_t first = world_propose(w, 1, 2);
    assert_int_equal(is_added ? change(w, 1, 3) : 0, 0);
    world_settle(w);
    assert_int_equal(world_raft(w, 3)->last_index, first - 1);
    world_sync(w, 1);
    world_settle(w);
    assert_int_equal(world_raft(w, 3)->last_index, first + 1 + is_added);

    world_propose(w, 1, 2);
    world_settle(w);
    world_restart(w, 1);
    w->nodes[1].manual_disk = false;
    struct raft_memory told;
    raft_recall(world_raft(w, 3), 1, &told);
    raft_remind(world_raft(w, 1), 3, &told);
    assert_int_equal(raft_is_short(world_raft(w, 1)), is_added); /* a member can lead instead */
    world_turn(w, 1);
    world_isolate(w, 2, false);
    world_run(w, 10 * WORLD_T_MS);
    assert_true(world_raft(w, 2)->commit > first);
    world_free(w);
}

static void a_learner_gets_only_what_its_leader_cannot_lose(void **state)
{
    check_that_a_learner_binds_no_leader(false);
    check_that_a_learner_binds_no_leader(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_change_at_a_time),
        cmocka_unit_test(not_before_an_entry_of_the_own_term),
        cmocka_unit_test(members_that_are_replaced_count_no_more),
        cmocka_unit_test(a_removal_confirms_reads_that_now_have_a_majority),
        cmocka_unit_test(a_restart_finds_them_in_the_log),
        cmocka_unit_test(an_image_may_name_members_of_later),
        cmocka_unit_test(a_later_image_does_not_bring_back_older_members),
        cmocka_unit_test(a_learner_gets_only_what_its_leader_cannot_lose),
        cmocka_unit_test(who_is_removed_does_not_get_the_entry_before_it_is_committed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
