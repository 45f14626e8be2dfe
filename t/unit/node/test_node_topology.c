/* Tests that the control group's primary proposes planned moves again if its proposal has failed,
 * and that it does not plan while a proposal is in flight or the topology is at rest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Only the file under test calls the fakes. The rest of the node links to the real functions. */
#define balance_replace fake_replace
#define balance_sizes fake_sizes
#define join_has_requests fake_has_requests
#define node_has_users fake_has_users
#define replica_is_primary fake_is_primary
#define replica_store fake_store
#define replica_write(replica, write) fake_write(replica, write)
#define revocations_update fake_revocations_update
#define store_get fake_get
#include "node/node_topology.c" /* NOLINT(bugprone-suspicious-include) */

#include "cluster/placement.h"

enum { NODES = 4 };

static struct fixture {
    struct node node;
    struct topology topology;
    struct topology_node nodes[NODES];
    Cairn__Control__Genesis genesis;
    struct replica *control;
    struct replica_write *proposal;
    int plans;
} fixture;

bool fake_replace(struct node *node, struct topology *changed)
{
    return false;
}

uint64_t *fake_sizes(const struct node *node)
{
    fixture.plans++;
    return NULL;
}

bool fake_has_requests(const struct join *join)
{
    return false;
}

bool fake_has_users(const struct node *node)
{
    return false;
}

bool fake_is_primary(const struct replica *replica)
{
    return true;
}

struct store_replica *fake_store(struct replica *replica)
{
    return NULL;
}

void fake_write(struct replica *replica, struct replica_write *write)
{
    blob_unref(write->payload);
    fixture.proposal = write;
}

bool fake_revocations_update(struct node *node, struct topology *changed)
{
    return false;
}

int fake_get(struct store_replica *replica, struct span key, struct record *out, struct err *err)
{
    *out = (struct record){ .value = buf_span(&fixture.node.groups.packed), .version = 1 };
    return 0;
}

static int set_up(void **state)
{
    static char *const names[NODES] = { "n1", "n2", "n3", "n4" };
    memset(&fixture, 0, sizeof fixture);
    for (size_t i = 0; i < NODES; i++) {
        fixture.nodes[i] = (struct topology_node){ .id = i + 1,
                                                   .name = names[i],
                                                   .address = "127.0.0.1:1",
                                                   .host = "",
                                                   .zone = "",
                                                   .weight = 1,
                                                   .weight_option = WEIGHT_OPTION_ABSENT };
    }
    fixture.topology = (struct topology){ .epoch = 1,
                                          .cluster_name = "test",
                                          .replicas = 3,
                                          .feature_level = LEVEL_KNOWN,
                                          .nodes = fixture.nodes,
                                          .node_count = NODES };
    assert_int_equal(placement_make(&fixture.topology, 4, NULL), 0);
    fixture.control = (struct replica *)&fixture; /* never dereferenced */

    struct node *node = &fixture.node;
    node->id = 1;
    node->config.advertise = fixture.nodes[0].address;
    node->genesis = &fixture.genesis;
    node->groups.topology = &fixture.topology;
    node->groups.replicas = &fixture.control;
    node->groups.count = 1;
    topology_pack(&fixture.topology, &node->groups.packed);
    return 0;
}

static int tear_down(void **state)
{
    buf_fini(&fixture.node.groups.packed);
    mem_free(fixture.topology.partitions);
    return 0;
}

static void a_failed_plan_is_proposed_again(void **state)
{
    fixture.nodes[NODES - 1].weight = 0;
    for (int attempt = 1; attempt <= 2; attempt++) {
        node_update_topology(&fixture.node);
        assert_true(fixture.node.is_publishing);
        node_update_topology(&fixture.node);
        assert_int_equal(fixture.plans, attempt);
        fixture.proposal->done(fixture.proposal, ERR_NOT_PRIMARY, NULL);
    }
}

static void a_topology_at_rest_is_planned_once(void **state)
{
    node_update_topology(&fixture.node);
    node_update_topology(&fixture.node);
    assert_null(fixture.proposal);
    assert_int_equal(fixture.plans, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_failed_plan_is_proposed_again, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_topology_at_rest_is_planned_once, set_up, tear_down),
    };
    return cmocka_run_group_tests_name("node_topology", tests, NULL, NULL);
}
