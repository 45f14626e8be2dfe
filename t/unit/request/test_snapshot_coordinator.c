/* Tests that only the primary of the first partition takes read snapshots. A node that loses this
 * role routes the waiting requests again and begins no further round. The second partition has no
 * primary, so every round ends without a snapshot. */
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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_former_coordinator_routes_its_requests_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
