/* Shows what followers do when the connection to their leader closes (I28 of raft.c): who campaigns,
 * in which order the news and the pre-votes may arrive, and which promises still bind them. */
#include "raft_script.h"

/* Replica 1 leads, and no promise is left from the time when it asked for leases. */
static struct world *led_world(int count)
{
    struct world *w = world_new(count);
    world_elect(w, 1);
    world_raft(w, 1)->lease.wanted_until_ms = 0;
    world_run(w, 2ULL * WORLD_T_MS);
    return w;
}

static void lose_leader(struct world *w, int id)
{
    raft_leader_lost(world_raft(w, id));
    world_tick(w, id, 0);
}

static int lease_of_first(struct world *w)
{
    return raft_lease(world_raft(w, 1), w->nodes[1].now_ms);
}

static void want_lease(struct world *w)
{
    assert_true(raft_want_lease(world_raft(w, 1), w->nodes[1].now_ms));
    world_turn(w, 1);
    world_settle(w);
    assert_int_equal(lease_of_first(w), 0);
}

static void a_lease_exists_only_on_demand(void **state)
{
    struct world *w = led_world(3);
    assert_int_equal(lease_of_first(w), ERR_UNAVAILABLE);
    assert_true(raft_seems_current(world_raft(w, 1), w->nodes[1].now_ms));
    want_lease(w);
    assert_false(raft_want_lease(world_raft(w, 1), w->nodes[1].now_ms));
    world_run(w, (uint64_t)LEASE_ASK_TIMEOUTS * WORLD_T_MS);
    assert_int_equal(lease_of_first(w), 0);
    world_run(w, WORLD_T_MS);
    assert_int_equal(lease_of_first(w), ERR_UNAVAILABLE);
    world_free(w);
}

static void one_closed_link_deposes_nobody(void **state)
{
    struct world *w = led_world(3);
    uint64_t term = world_raft(w, 1)->term;
    lose_leader(w, 2);
    assert_int_equal(world_raft(w, 2)->role, RAFT_PRE_CANDIDATE);
    world_settle(w);
    world_run(w, WORLD_T_MS);
    assert_int_equal(world_raft(w, 2)->leader, 1);
    assert_int_equal(world_raft(w, 2)->term, term);
    world_free(w);
}

static void a_pre_vote_that_overtakes_the_close_is_answered(void **state)
{
    struct world *w = led_world(3);
    world_isolate(w, 1, true);
    lose_leader(w, 2);
    world_settle(w);
    assert_int_equal(world_raft(w, 2)->role, RAFT_PRE_CANDIDATE);
    lose_leader(w, 3);
    world_settle(w);
    assert_int_equal(world_raft(w, 2)->role, RAFT_LEADER);
    assert_true(world_raft(w, 2)->is_hurried);
    world_free(w);
}

static void a_longer_log_does_not_wait_for_its_rank(void **state)
{
    struct world *w = led_world(3);
    world_propose(w, 1, 1);
    world_drop(w, 1, 2, 0);
    world_settle(w);
    world_isolate(w, 1, true);
    lose_leader(w, 3);
    lose_leader(w, 2);
    world_settle(w);
    assert_int_equal(world_raft(w, 3)->role, RAFT_LEADER);
    world_free(w);
}

static void crossing_pre_votes_do_not_split_the_vote(void **state)
{
    struct world *w = led_world(3);
    world_isolate(w, 1, true);
    lose_leader(w, 2);
    lose_leader(w, 3);
    world_tick(w, 3, WORLD_HEARTBEAT_MS);
    assert_int_equal(world_raft(w, 3)->role, RAFT_PRE_CANDIDATE);
    world_settle(w);
    assert_int_equal(world_raft(w, 2)->role, RAFT_LEADER);
    world_free(w);
}

/* Both have the last entry, but neither may claim it before its disk has it (I6). */
static void a_candidate_asks_again_when_its_log_is_durable(void **state)
{
    struct world *w = led_world(3);
    w->nodes[2].manual_disk = w->nodes[3].manual_disk = true;
    world_propose(w, 1, 1);
    world_settle(w);
    world_isolate(w, 1, true);
    lose_leader(w, 2);
    lose_leader(w, 3);
    world_settle(w);
    w->nodes[2].manual_disk = w->nodes[3].manual_disk = false;
    world_sync(w, 3);
    world_sync(w, 2);
    world_settle(w);
    assert_int_equal(world_raft(w, 2)->role, RAFT_LEADER);
    world_free(w);
}

static void assert_nobody_hurries(struct world *w)
{
    uint64_t term = world_raft(w, 1)->term;
    world_isolate(w, 1, true);
    lose_leader(w, 2);
    lose_leader(w, 3);
    world_run(w, WORLD_T_MS / 2);
    assert_int_equal(world_raft(w, 2)->term, term);
    assert_int_equal(world_raft(w, 3)->term, term);
    world_run(w, 3ULL * WORLD_T_MS);
    assert_true(world_raft(w, 2)->term > term);
}

static void a_promise_outlives_the_connection(void **state)
{
    struct world *w = led_world(3);
    want_lease(w);
    assert_nobody_hurries(w);
    world_free(w);
}

/* It cannot know whether it promised just before it stopped, whatever later appends ask for. */
static void a_restarted_follower_keeps_a_promise_that_it_may_have_made(void **state)
{
    struct world *w = led_world(3);
    world_restart(w, 3);
    raft_peer_reset(world_raft(w, 1), 3);
    world_turn(w, 1);
    world_settle(w);
    assert_int_equal(world_raft(w, 3)->leader, 1);
    assert_nobody_hurries(w);
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lease_exists_only_on_demand),
        cmocka_unit_test(one_closed_link_deposes_nobody),
        cmocka_unit_test(a_pre_vote_that_overtakes_the_close_is_answered),
        cmocka_unit_test(a_longer_log_does_not_wait_for_its_rank),
        cmocka_unit_test(crossing_pre_votes_do_not_split_the_vote),
        cmocka_unit_test(a_candidate_asks_again_when_its_log_is_durable),
        cmocka_unit_test(a_promise_outlives_the_connection),
        cmocka_unit_test(a_restarted_follower_keeps_a_promise_that_it_may_have_made),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
