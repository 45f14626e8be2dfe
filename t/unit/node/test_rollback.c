/* Shows how long a starting node waits for its peers to report what they remember of it, before it
 * takes part in elections, and how long a node on an old disk waits before it adopts its lost
 * starts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../log/fake_env.h"

#include "node/node_private.h"
#include "replica/replica_private.h"

enum { ELECTION_MS = 500, RUNNING_PEER_MS = 2000, PEERS = 2, FIRST_ID = 2, SECOND_ID = 3 };
enum { OWN_ID = 1, EPOCH = 8, EARLIER_REPLICA = 12, LATER_REPLICA = 66 };

/* Node 1 of three, without replicas. It has already tried to call its peers. */
struct fixture {
    struct fake_env *fake;
    struct logger logger;
    struct node node;
    struct peer_link links[PEERS];
    /* For lose_a_start: a topology with one group, and this node's replica of it. */
    struct topology topology;
    struct topology_partition group;
    struct replica replica, *replicas[1];
};

static int start_node(void **state)
{
    struct fixture *f = *state = MEM_NEW(struct fixture);
    f->fake = fake_new(1);
    f->node.env = &f->fake->env;
    f->node.logger = &f->logger;
    f->node.config.election_timeout_ms = ELECTION_MS;
    f->node.ticks = 1; /* not a tick that looks at replicas */
    for (size_t i = 0; i < PEERS; i++) {
        f->links[i] = (struct peer_link){ .slot = i, .node_id = FIRST_ID + i, .failure = "down" };
        f->node.links.items[f->node.links.count++] = &f->links[i];
    }
    f->node.recall = rollback_new(&f->node);
    rollback_sleep(f->node.recall);
    return 0;
}

static int free_node(void **state)
{
    struct fixture *f = *state;
    rollback_free(f->node.recall);
    fake_free(f->fake);
    mem_free(f);
    return 0;
}

/* The peer `from` reports, and says that it is connected to `connected_to` (0: to no other node). */
static void report(struct fixture *f, uint64_t from, uint64_t connected_to)
{
    struct rollback_told told = { 0 };
    if (connected_to != 0) {
        put_u64(buf_extend(&told.hears, 8), connected_to);
    }
    assert_true(rollback_hear(f->node.recall, &f->links[from - FIRST_ID], &told, 1));
    rollback_told_fini(&told);
}

static bool waits_after(struct fixture *f, uint64_t ms)
{
    f->fake->now_us += ms * 1000;
    rollback_tick(f->node.recall);
    return rollback_is_asleep(f->node.recall);
}

static void without_a_majority_it_waits_for_one_election_timeout(void **state)
{
    assert_true(waits_after(*state, ELECTION_MS - 1));
    assert_false(waits_after(*state, 1));
}

static void a_majority_does_not_wait_for_a_peer_that_is_down(void **state)
{
    report(*state, FIRST_ID, 0);
    assert_false(waits_after(*state, 0));
}

static void note_dial(struct env_timer *timer)
{
    strcpy(container_of(timer, struct peer_link, retry)->failure, "down");
}

static void it_calls_a_peer_that_has_not_called(void **state)
{
    struct fixture *f = *state;
    struct peer_link *link = &f->links[SECOND_ID - FIRST_ID];
    f->node.links.env = f->node.env;
    link->failure[0] = '\0';
    link->retry.fire = note_dial;
    report(f, FIRST_ID, 0);
    assert_true(waits_after(f, 0));
    fake_fire_timers(f->fake);
    assert_false(waits_after(f, 0));
}

static void it_waits_for_a_running_peer_until_that_peer_reports(void **state)
{
    report(*state, FIRST_ID, SECOND_ID);
    assert_true(waits_after(*state, 1600)); /* the peer dials after 1.5 s without a call */
    report(*state, SECOND_ID, FIRST_ID);
    assert_false(waits_after(*state, 0));
}

static void the_wait_for_a_running_peer_is_bounded(void **state)
{
    report(*state, FIRST_ID, SECOND_ID);
    assert_true(waits_after(*state, ELECTION_MS + RUNNING_PEER_MS - 1));
    assert_false(waits_after(*state, 1));
}

static void discard_line(void *ctx, enum logger_level level, const char *line)
{
}

/* A peer reports a start that the disk lacks. The newest topology is saved and places LATER_REPLICA
 * here. The node has a suspect replica with the id `self`. */
static void lose_a_start(struct fixture *f, uint64_t self)
{
    struct node *node = &f->node;
    struct err err;
    node->id = OWN_ID;
    node->boot_id = 1;
    node->config.data = "data";
    assert_int_equal(env_dir_make(node->env, "data", &err), 0);
    assert_int_equal(rollback_begin(node->recall, &err), 0);
    f->logger.write = discard_line;
    struct rollback_told told = { .known_start = 5, .known_boot_id = 2 };
    assert_true(rollback_hear(node->recall, &f->links[0], &told, 1));

    f->group = (struct topology_partition){ .replicas = { { LATER_REPLICA, OWN_ID } },
                                            .replica_count = 1 };
    f->topology = (struct topology){ .epoch = EPOCH,
                                     .next_replica_id = LATER_REPLICA + 1,
                                     .partitions = &f->group,
                                     .partition_count = 1 };
    f->replica.raft.config.self = self;
    f->replica.raft.is_suspect = true;
    f->replicas[0] = &f->replica;
    node->groups.replicas = f->replicas;
    node->groups.count = 1;
    node->followed = node->groups.topology = &f->topology;
    node->saved_epoch = node->durable_epoch = EPOCH;
    node->log = (struct log *)f; /* only compared with NULL */
    node->ticks = NODE_TELL_TICKS;
}

static bool adopts(struct fixture *f)
{
    assert_true(rollback_has_lost_starts(f->node.recall));
    rollback_tick(f->node.recall);
    return !rollback_has_lost_starts(f->node.recall);
}

static void lost_starts_wait_until_the_topology_is_durable(void **state)
{
    struct fixture *f = *state;
    lose_a_start(f, LATER_REPLICA);
    f->node.durable_epoch = EPOCH - 1;
    assert_false(adopts(f));
    f->node.durable_epoch = EPOCH;
    assert_true(adopts(f));
}

static void lost_starts_wait_until_a_successor_is_open(void **state)
{
    struct fixture *f = *state;
    lose_a_start(f, EARLIER_REPLICA);
    assert_false(adopts(f));
    f->replica.raft.config.self = LATER_REPLICA;
    assert_true(adopts(f));
}

static void lost_starts_do_not_wait_for_the_successor_of_a_repaired_replica(void **state)
{
    struct fixture *f = *state;
    lose_a_start(f, EARLIER_REPLICA);
    assert_false(adopts(f));
    f->replica.raft.is_suspect = false;
    assert_true(adopts(f));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start_node, free_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(without_a_majority_it_waits_for_one_election_timeout),
        TEST(a_majority_does_not_wait_for_a_peer_that_is_down),
        TEST(it_calls_a_peer_that_has_not_called),
        TEST(it_waits_for_a_running_peer_until_that_peer_reports),
        TEST(the_wait_for_a_running_peer_is_bounded),
        TEST(lost_starts_wait_until_the_topology_is_durable),
        TEST(lost_starts_wait_until_a_successor_is_open),
        TEST(lost_starts_do_not_wait_for_the_successor_of_a_repaired_replica),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
