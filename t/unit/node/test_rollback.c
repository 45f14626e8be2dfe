/* Shows how long a starting node waits for its peers to report what they remember of it, before it
 * takes part in elections. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "../log/fake_env.h"

#include "node/node_private.h"

enum { ELECTION_MS = 500, RUNNING_PEER_MS = 2000, PEERS = 2, FIRST_ID = 2, SECOND_ID = 3 };

/* Node 1 of three, without replicas. */
struct fixture {
    struct fake_env *fake;
    struct logger logger;
    struct node node;
    struct peer_link links[PEERS];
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
        f->links[i] = (struct peer_link){ .slot = i, .node_id = FIRST_ID + i };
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

#define TEST(name) cmocka_unit_test_setup_teardown(name, start_node, free_node)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(without_a_majority_it_waits_for_one_election_timeout),
        TEST(a_majority_does_not_wait_for_a_peer_that_is_down),
        TEST(it_waits_for_a_running_peer_until_that_peer_reports),
        TEST(the_wait_for_a_running_peer_is_bounded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
