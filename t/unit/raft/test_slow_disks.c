/* Shows that a group elects a leader although each sync takes longer than the election timeout
 * allows. An election needs two syncs in a row: the candidate's, and then the voters'. */
#include "raft/raft_private.h"
#include "raft_script.h"

enum { STEP_MS = 5, PATIENCE_MS = 300 * WORLD_T_MS };

/* A disk that is busy with other groups: a sync covers what was written before it began. */
struct disk {
    uint64_t ends_ms;
    int op_count;
};

static void run_disk(struct world *w, int id, struct disk *disk, uint64_t sync_ms)
{
    struct world_node *node = &w->nodes[id];
    if (node->now_ms < disk->ends_ms) {
        return;
    }
    for (int i = 0; i < disk->op_count; i++) {
        world_sync_one(node);
    }
    world_turn(w, id);
    *disk = (struct disk){ node->now_ms + sync_ms, node->op_count };
}

/* Returns a leader that has committed an entry of its term, or 0 if there is none in time. */
static int elect(struct world *w, uint64_t sync_ms)
{
    struct disk disks[LIMIT_REPLICAS + 1] = { 0 };
    for (uint64_t ms = 0; ms < PATIENCE_MS; ms += STEP_MS) {
        for (int id = 1; id <= w->count; id++) {
            const struct raft *raft = world_raft(w, id);
            w->nodes[id].manual_disk = true;
            world_tick(w, id, STEP_MS);
            run_disk(w, id, &disks[id], sync_ms);
            world_settle(w);
            if (raft->role == RAFT_LEADER && raft->commit >= raft->noop_index) {
                return id;
            }
        }
    }
    return 0;
}

static void slow_disks_elect_a_leader(void **state)
{
    for (int count = 3; count <= 5; count++) {
        for (uint64_t sync_ms = WORLD_T_MS / 4; sync_ms <= 2ULL * WORLD_T_MS; sync_ms += 25) {
            struct world *w = world_new(count);
            if (elect(w, sync_ms) == 0) {
                fail_msg("%d replicas with syncs of %lu ms elect nobody", count, sync_ms);
            }
            world_free(w);
        }
    }
}

static void the_next_election_has_the_usual_timeout(void **state)
{
    struct world *w = world_new(3);
    int leader = elect(w, 2ULL * WORLD_T_MS);
    assert_int_not_equal(leader, 0);
    for (int id = 1; id <= 3; id++) {
        w->nodes[id].manual_disk = false;
        world_sync(w, id);
    }
    world_run(w, WORLD_T_MS);

    /* Each replica now times out, and draws its next timeout without a leader. */
    for (int id = 1; id <= 3; id++) {
        world_isolate(w, id, true);
    }
    world_run(w, 4ULL * WORLD_T_MS);
    for (int id = 1; id <= 3; id++) {
        assert_int_equal(world_raft(w, id)->leader, 0);
        assert_in_range(world_raft(w, id)->private->election_wait_ms, WORLD_T_MS, 2 * WORLD_T_MS);
    }
    world_free(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(slow_disks_elect_a_leader),
        cmocka_unit_test(the_next_election_has_the_usual_timeout),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
