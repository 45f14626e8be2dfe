/* The number of nodes that a cache lease can do without, as a node reports it while its group has
 * other members than the topology plans. Also tests the refusal of a malformed renewal. */
#include "primary_fixture.h"

enum { NO_ANSWER = 1000 };

static uint32_t reported;
static int answered_status;

static int record_lease(void *ctx)
{
    return 0;
}

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    answered_status = frame->status;
    if (frame->status != 0) {
        return;
    }
    Cairn__V1__PromiseResponse *response =
        cairn__v1__promise_response__unpack(NULL, frame->message.size, frame->message.data);
    assert_non_null(response);
    reported = response->spare;
    cairn__v1__promise_response__free_unpacked(response, NULL);
}

/* The node has a replica of the first partition. `is_missing` plans one of the second here too. */
static void renew(int members, int planned, bool is_missing, uint64_t sequence)
{
    struct primary primary;
    primary_init_members(&primary, members);
    cache_leases_init(&primary.world.cache_leases, &primary.env, NULL, NULL);
    primary.requests.host.record_lease = record_lease;
    primary.partitions[1].replica_count = primary.partitions[2].replica_count = planned;
    primary.partitions[2].replicas[0].node_id = is_missing ? NODE : 0;

    Cairn__V1__PromiseRequest asked = CAIRN__V1__PROMISE_REQUEST__INIT;
    uint8_t packed[64];
    asked.holder = 1;
    asked.sequence = sequence;
    asked.at_once = true;
    struct frame frame = {
        .type = FRAME_REQUEST,
        .verb = VERB_PROMISE,
        .request_id = 1,
        .deadline_ms = CALL_MS,
        .message = span_of(packed, cairn__v1__promise_request__pack(&asked, packed)),
    };
    struct request_origin origin;
    request_origin_init(&origin, on_answer, call_on_room, call_on_abandon);
    origin.is_node = true;
    reported = NO_ANSWER;
    request_start(&primary.requests, &origin, &frame);

    cache_leases_fini(&primary.world.cache_leases);
    primary_fini(&primary);
}

static uint32_t spare_of(int members, int planned, bool is_missing)
{
    renew(members, planned, is_missing, 1);
    assert_int_equal(answered_status, 0);
    return reported;
}

static void test_planned_size(void **state)
{
    assert_int_equal(spare_of(3, 3, false), 1);
    assert_int_equal(spare_of(5, 5, false), 2);
}

/* Two of the three members can commit a write. */
static void test_growing_group(void **state)
{
    assert_int_equal(spare_of(3, 5, false), 1);
}

/* The four may drop an absent member, and two of the other three can then commit. */
static void test_group_that_may_shrink(void **state)
{
    assert_int_equal(spare_of(4, 5, false), 1);
}

static void test_unopened_replica(void **state)
{
    assert_int_equal(spare_of(5, 5, true), 0);
}

/* The node could not tell such a renewal from one that an earlier connection has sent. */
static void test_renewal_without_sequence(void **state)
{
    renew(3, 3, false, 0);
    assert_int_equal(answered_status, ERR_BAD_REQUEST);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_planned_size),
        cmocka_unit_test(test_growing_group),
        cmocka_unit_test(test_group_that_may_shrink),
        cmocka_unit_test(test_unopened_replica),
        cmocka_unit_test(test_renewal_without_sequence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
