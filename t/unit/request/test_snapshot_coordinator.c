/* Tests that only the primary of the first partition takes read snapshots. A node that loses this
 * role routes the waiting requests again and begins no further round. The second partition has no
 * primary, so every round ends without a snapshot.
 *
 * Without that partition, it tests that a client that leaves during a round keeps no snapshot, and
 * that other nodes find the coordinator by a snapshot's id. */
#include "primary_fixture.h"

#include "request/snapshot/snapshot_private.h"

static void a_former_coordinator_routes_its_requests_again(void **state)
{
    struct primary primary;
    struct call call;
    primary_init(&primary);
    struct snapshots *snapshots = primary.requests.snapshots;
    primary_call(&primary, &call, VERB_SNAPSHOT, (struct span){ 0 }, (struct span){ 0 });
    assert_non_null(snapshots->round);

    /* The primary tries again after a pause. */
    snapshots->timer.fire(&snapshots->timer);
    assert_null(snapshots->round);
    snapshots->timer.fire(&snapshots->timer);
    assert_non_null(snapshots->round);
    snapshots->timer.fire(&snapshots->timer);
    assert_int_equal(call.status, UNANSWERED);

    /* During the next pause the partition moves to another node. */
    primary.replicas[GROUP] = NULL;
    snapshots->timer.fire(&snapshots->timer);
    assert_null(snapshots->round);
    requests_sweep(&primary.requests, false);
    assert_int_equal(call.status, ERR_NOT_PRIMARY);
    assert_int_equal(primary.counters.snapshots_void, 2);
    primary_fini(&primary);
}

/* Lets two clients share a round. The first leaves after KEEP has counted it. */
static void leave_during_keep(bool is_timeout)
{
    struct primary primary;
    struct call leaver;
    struct call stayer;
    primary_init(&primary);
    primary.topology.partition_count = 2;
    struct snapshots *snapshots = primary.requests.snapshots;
    primary_call(&primary, &leaver, VERB_SNAPSHOT, (struct span){ 0 }, (struct span){ 0 });
    primary_call(&primary, &stayer, VERB_SNAPSHOT, (struct span){ 0 }, (struct span){ 0 });
    Cairn__V1__SnapshotRequest release = CAIRN__V1__SNAPSHOT_REQUEST__INIT;
    release.id = snapshots->hold.id | (is_timeout ? 0 : 1ULL << SNAPSHOT_NODE_BITS);
    requests_pin(&primary.requests);
    assert_int_equal(snapshots->count, 1);
    assert_int_equal(leaver.status, UNANSWERED);

    if (is_timeout) {
        container_of(leaver.origin.requests.next, struct request, origin_link)->deadline_us = 0;
        requests_sweep(&primary.requests, true);
        assert_int_equal(leaver.status, ERR_BUSY);
    } else {
        request_origin_gone(&leaver.origin);
    }
    world_pass(&primary.world, SECOND_US);
    assert_int_equal(stayer.status, 0);
    assert_int_equal(snapshots->count, 1);

    uint8_t packed[16];
    primary_call(&primary, &stayer, VERB_SNAPSHOT,
                 span_of(packed, message_pack(&release.base, packed)), (struct span){ 0 });
    assert_int_equal(snapshots->count, 0);
    primary_fini(&primary);
}

static void a_client_that_times_out_keeps_no_snapshot(void **state)
{
    leave_during_keep(true);
}

static void a_client_that_disconnects_keeps_no_snapshot(void **state)
{
    leave_during_keep(false);
}

static void a_forwarded_answer_without_a_client_is_released(void **state)
{
    struct primary primary;
    struct call call;
    primary_init(&primary);
    primary.topology.partition_count = 2;
    struct snapshots *snapshots = primary.requests.snapshots;
    primary_call(&primary, &call, VERB_SNAPSHOT, (struct span){ 0 }, (struct span){ 0 });
    Cairn__V1__SnapshotResponse response = CAIRN__V1__SNAPSHOT_RESPONSE__INIT;
    response.id = snapshots->hold.id;
    requests_pin(&primary.requests);
    world_pass(&primary.world, SECOND_US);
    uint8_t packed[16];
    struct frame answer = { .verb = VERB_SNAPSHOT,
                            .request_id = 1,
                            .message = span_of(packed, message_pack(&response.base, packed)) };
    assert_int_equal(snapshots->count, 1);

    /* Another node answers with that snapshot, after the request has been routed elsewhere. */
    struct peer_link link = { 0 };
    requests_add_peer(&primary.requests, &link);
    request_forward_answered(&primary.requests, &link, &answer);
    assert_int_equal(snapshots->count, 0);
    primary_fini(&primary);
}

static void other_nodes_find_the_coordinator_among_similar_ids(void **state)
{
    for (uint64_t i = 1; i <= 8; i++) {
        struct topology_node nodes[] = { { .id = NODE | i << SNAPSHOT_NODE_BITS },
                                         { .id = NODE },
                                         { .id = NODE | i << 60 },
                                         { .id = NODE + 1 } };
        struct primary primary;
        struct call call;
        primary_init(&primary);
        primary.topology.partition_count = 2;
        primary.topology.nodes = nodes;
        primary.topology.node_count = 4;
        primary_call(&primary, &call, VERB_SNAPSHOT, (struct span){ 0 }, (struct span){ 0 });
        uint64_t readers_id = primary.requests.snapshots->hold.id | i << SNAPSHOT_NODE_BITS;

        /* The snapshot is not listed before KEEP, as on a node that leads nothing. */
        struct request read = { .host = &primary.requests.host };
        for (size_t at = 0; at < 4; at++) {
            primary.requests.host.node_id = nodes[at].id;
            assert_true(nodes[at].id == NODE || snapshot_holder(&read, readers_id, GROUP) == NODE);
        }
        primary.requests.host.node_id = NODE;
        primary_fini(&primary);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_former_coordinator_routes_its_requests_again),
        cmocka_unit_test(a_client_that_times_out_keeps_no_snapshot),
        cmocka_unit_test(a_client_that_disconnects_keeps_no_snapshot),
        cmocka_unit_test(a_forwarded_answer_without_a_client_is_released),
        cmocka_unit_test(other_nodes_find_the_coordinator_among_similar_ids),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
