/* Shows that only the primary of the first partition takes snapshots: a node that loses this role
 * routes the waiting requests again and begins no further round. The first partition is a real
 * replica. Nobody leads the second one, so every round ends without a snapshot. */
#include "../replica/replica_fixture.h"

#include "base/level.h"
#include "request/request_private.h"
#include "request/snapshot_private.h"

enum { UNLED_GROUP = 2, UNANSWERED = 1 };

static uint64_t fixed_now_us(struct env *env)
{
    return SECOND_US;
}

static void fixed_random(struct env *env, void *out, size_t size)
{
    memset(out, UINT8_MAX, size);
}

static void ignore_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_us)
{
}

static void ignore_timer_stop(struct env *env, struct env_timer *timer)
{
}

/* The test fires the coordinator's timer itself. */
static const struct env_ops ops = { .now_us = fixed_now_us,
                                    .wall_us = fixed_now_us,
                                    .random = fixed_random,
                                    .timer_start = ignore_timer_start,
                                    .timer_stop = ignore_timer_stop };

struct client {
    struct request_origin origin;
    int status;
};

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    container_of(origin, struct client, origin)->status = frame->status;
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void on_abandon(struct request_origin *origin)
{
    fail();
}

static void a_former_coordinator_routes_its_requests_again(void **state)
{
    struct topology_partition partitions[] = {
        { .group = 0 },
        { .group = GROUP, .replica_count = 1, .replicas = { { REPLICA, NODE } } },
        { .group = UNLED_GROUP },
    };
    struct world world;
    world_init(&world, 1, &partitions[1]);
    world_pass(&world, SECOND_US);
    assert_true(replica_is_primary(world.replica));

    struct topology topology = { .feature_level = LEVEL_KNOWN,
                                 .partitions = partitions,
                                 .partition_count = sizeof partitions / sizeof *partitions };
    struct replica *replicas[GROUP + 1] = { [GROUP] = world.replica };
    uint64_t leaders[GROUP + 1] = { 0 };
    struct groups groups = {
        .topology = &topology, .replicas = replicas, .leaders = leaders, .count = GROUP + 1
    };
    struct env env = { .ops = &ops };
    struct peer_links links = { 0 };
    struct counters counters = { 0 };
    struct latencies latencies = { 0 };
    struct requests requests;
    requests_init(&requests, &(struct request_host){ .env = &env,
                                                     .logger = &world.logger,
                                                     .groups = &groups,
                                                     .links = &links,
                                                     .counters = &counters,
                                                     .latencies = &latencies,
                                                     .hlc = &world.hlc,
                                                     .node_id = NODE });
    requests_admit(&requests, 0, NULL);
    struct snapshots *snapshots = requests.snapshots;
    struct client client = { .status = UNANSWERED };
    request_origin_init(&client.origin, on_answer, on_room, on_abandon);
    client.origin.is_node = true;
    request_start(&requests, &client.origin,
                  &(struct frame){ .type = FRAME_REQUEST,
                                   .verb = VERB_SNAPSHOT,
                                   .flags = FRAME_NO_FORWARD,
                                   .request_id = 1,
                                   .deadline_ms = 1000 });
    assert_non_null(snapshots->round);

    /* The primary tries again after a pause. */
    snapshots->timer.fire(&snapshots->timer);
    assert_null(snapshots->round);
    snapshots->timer.fire(&snapshots->timer);
    assert_non_null(snapshots->round);
    snapshots->timer.fire(&snapshots->timer);
    assert_int_equal(client.status, UNANSWERED);

    /* During the next pause the partition moves to another node. */
    replicas[GROUP] = NULL;
    snapshots->timer.fire(&snapshots->timer);
    assert_null(snapshots->round);
    requests_sweep(&requests, false);
    assert_int_equal(client.status, ERR_NOT_PRIMARY);
    assert_int_equal(counters.snapshots_void, 2);

    requests_fini(&requests);
    world_fini(&world);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_former_coordinator_routes_its_requests_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
