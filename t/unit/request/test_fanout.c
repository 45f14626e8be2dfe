/* Tests the fan-out on one node, with the steps of a read snapshot: a HOLD is answered later, and a
 * VOID at once. The simulator covers answers from other nodes. */
#include "primary_fixture.h"

#include "proto/peer.pb-c.h"
#include "request/fanout.h"

struct sender {
    struct primary primary;
    struct request *request;
    struct fanout fanout;
    int heard_count, status;
};

static int start_sender(void **state)
{
    static const struct request_verb verb = { .answered = fanout_answered, .lost = fanout_lost };
    struct sender *sender = *state = MEM_NEW(struct sender);
    primary_init(&sender->primary);
    sender->request = request_begin_own(&sender->primary.requests, &verb, CALL_MS);
    return 0;
}

static int free_sender(void **state)
{
    struct sender *sender = *state;
    fanout_stop(&sender->fanout);
    primary_fini(&sender->primary);
    mem_free(sender);
    return 0;
}

static void heard(struct fanout *fanout, const struct frame *frame)
{
    struct sender *sender = container_of(fanout, struct sender, fanout);
    sender->heard_count++;
    sender->status = frame ? frame->status : UNANSWERED;
}

static void send_step(struct sender *sender, Cairn__V1__PinRequest__Step step, uint64_t node_id)
{
    Cairn__V1__PinRequest message = CAIRN__V1__PIN_REQUEST__INIT;
    message.step = step;
    message.id = 1;
    struct fanout_plan plan = { .verb = VERB_PIN,
                                .message = &message.base,
                                .deadline_ms = CALL_MS,
                                .nodes = &node_id,
                                .node_count = 1,
                                .heard = heard };
    fanout_send(&sender->fanout, sender->request, &plan);
}

static void a_later_answer_is_heard(void **state)
{
    struct sender *sender = *state;
    send_step(sender, CAIRN__V1__PIN_REQUEST__STEP__HOLD, NODE);
    assert_int_equal(sender->fanout.awaited_count, 1);
    requests_pin(&sender->primary.requests);
    assert_int_equal(sender->fanout.awaited_count, 0);
    assert_int_equal(sender->heard_count, 1);
    assert_int_equal(sender->status, 0);
}

/* The VOID makes the node answer the HOLD with ERR_CANCELLED. */
static void the_answer_to_an_earlier_message_is_not_heard(void **state)
{
    struct sender *sender = *state;
    send_step(sender, CAIRN__V1__PIN_REQUEST__STEP__HOLD, NODE);
    send_step(sender, CAIRN__V1__PIN_REQUEST__STEP__VOID, NODE);
    assert_int_equal(sender->heard_count, 1);
    assert_int_equal(sender->status, 0);
}

static void it_ends_even_if_no_node_is_asked(void **state)
{
    struct sender *sender = *state;
    send_step(sender, CAIRN__V1__PIN_REQUEST__STEP__VOID, NODE + 1);
    assert_int_equal(sender->fanout.awaited_count, 0);
    assert_int_equal(sender->status, UNANSWERED);
}

static void each_partition_is_covered_once(void **state)
{
    struct sender *sender = *state;
    struct coverage coverage;
    assert_true(coverage_init(&coverage, sender->request, 0));
    assert_true(coverage_add(&coverage, (uint32_t[]){ UNLED_GROUP }, 1));
    assert_false(coverage_add(&coverage, (uint32_t[]){ UNLED_GROUP, 0, UINT32_MAX }, 3));
    assert_int_equal(coverage.missing_count, 1);
    assert_int_equal(coverage_find_missing(&coverage), GROUP);

    assert_true(coverage_init(&coverage, sender->request, GROUP));
    assert_true(coverage_add(&coverage, (uint32_t[]){ GROUP }, 1));
    assert_int_equal(coverage.missing_count, 0);
    assert_int_equal(coverage_find_missing(&coverage), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, start_sender, free_sender)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_later_answer_is_heard),
        TEST(the_answer_to_an_earlier_message_is_not_heard),
        TEST(it_ends_even_if_no_node_is_asked),
        TEST(each_partition_is_covered_once),
    };
    return cmocka_run_group_tests_name("fanout", tests, NULL, NULL);
}
