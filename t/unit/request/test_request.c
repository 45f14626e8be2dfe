/* Tests the life cycle of a request, with a table of test verbs. A verb may respond several times,
 * is polled while it is parked, ends at its deadline, and is dropped exactly once. The test also
 * plays the client. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "request/request_private.h"
#include "request/verb_kv_private.h"
#include "wire/message.h"

enum {
    VERB_COUNTING = 1,
    VERB_SILENT = 2,
    VERB_WATCHING = 3,
    VERB_LED_ELSEWHERE = 4,
    VERB_GREEDY = 5,
    VERBS = 6,
    GREEDY_BYTES = 1 << 20,
    EXEMPT_BYTES = 4096,
    GROUP = 3,
    LEADER = 77,
    LAST = 3,
    DEADLINE_MS = 100,
    DEADLINE_US = DEADLINE_MS * 1000
};

/* --- The node */

static uint64_t now_us;

static uint64_t fake_now_us(struct env *env)
{
    return now_us;
}

static void fake_timer_stop(struct env *env, struct env_timer *timer)
{
}

static const struct env_ops ops = { .now_us = fake_now_us,
                                    .wall_us = fake_now_us,
                                    .timer_stop = fake_timer_stop };

/* --- Verbs */

static struct {
    unsigned looks, drops, expiries;
} seen;

static void text_of(unsigned number, Cairn__V1__ErrorInfo *info, char *room, size_t size)
{
    cairn__v1__error_info__init(info);
    snprintf(room, size, "answer %u", number);
    info->text = room;
}

static void park(struct request *request, const struct frame *frame)
{
    request_park(request);
}

/* Sends "answer 1", "answer 2" and so on, one per call. The last one ends the request. */
static void tell_next(struct request *request)
{
    Cairn__V1__ErrorInfo info;
    char room[32];
    text_of(++seen.looks, &info, room, sizeof room);
    if (seen.looks == LAST) {
        request_answer(request, 0, 0, &info.base, NULL, 0);
    } else {
        assert_true(request_tell(request, &info.base, NULL, 0));
        request_park(request);
    }
}

/* Sends one response and leaves the request open. */
static void tell_once(struct request *request, const struct frame *frame)
{
    Cairn__V1__ErrorInfo info;
    char room[32];
    text_of(1, &info, room, sizeof room);
    assert_true(request_tell(request, &info.base, NULL, 0));
}

static void count_drop(struct request *request)
{
    seen.drops++;
}

static void expire(struct request *request)
{
    seen.expiries++;
    request_fail(request, ERR_TIMEOUT, "nothing happened");
}

static const struct request_verb counting = {
    .start = park, .look_again = tell_next, .expire = expire, .drop = count_drop
};
static void ask_later(struct forward *forward, const struct frame *frame)
{
    assert_int_equal(frame->status, ERR_NOT_PRIMARY);
}

static const struct request_verb silent = { .start = park,
                                            .look_again = request_park,
                                            .answered = ask_later,
                                            .expire = expire,
                                            .drop = count_drop };
static const struct request_verb watching = { .start = tell_once,
                                              .expire = expire,
                                              .drop = count_drop };
static void send_elsewhere(struct request *request, const struct frame *frame)
{
    request_fail_elsewhere(request, ERR_NOT_PRIMARY, GROUP);
}

static const struct request_verb led_elsewhere = { .start = send_elsewhere, .drop = count_drop };

static void take_memory(struct request *request, const struct frame *frame)
{
    assert_non_null(request_try_alloc(request, GREEDY_BYTES));
    request->exempt_bytes = EXEMPT_BYTES;
}

static const struct request_verb greedy = { .start = take_memory, .expire = expire };
static const struct request_verb *const table[VERBS] = { [VERB_COUNTING] = &counting,
                                                         [VERB_SILENT] = &silent,
                                                         [VERB_GREEDY] = &greedy,
                                                         [VERB_WATCHING] = &watching,
                                                         [VERB_LED_ELSEWHERE] = &led_elsewhere };

/* --- The client */

struct fixture {
    struct env env;
    struct logger logger;
    struct groups groups;
    struct peer_links links;
    struct counters counters;
    struct latencies latencies;
    struct hlc hlc;
    struct requests requests;
    struct request_origin origin;
    struct answer {
        struct frame frame;
        char text[64];
        uint8_t message[64];
    } answers[8];
    size_t count;
};

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    struct fixture *fixture = container_of(origin, struct fixture, origin);
    assert_true(fixture->count < sizeof fixture->answers / sizeof *fixture->answers);
    struct answer *answer = &fixture->answers[fixture->count++];
    answer->frame = *frame;
    struct arena arena = { 0 };
    ProtobufCAllocator allocator = message_allocator(&arena);
    Cairn__V1__ErrorInfo *info =
        message_unpack(&cairn__v1__error_info__descriptor, &allocator, frame->message);
    assert_non_null(info);
    snprintf(answer->text, sizeof answer->text, "%s", info->text);
    assert_true(frame->message.size <= sizeof answer->message);
    memcpy(answer->message, frame->message.data, frame->message.size);
    answer->frame.message.data = answer->message;
    arena_fini(&arena);
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void on_abandon(struct request_origin *origin)
{
    fail();
}

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    now_us = 1000000;
    memset(&seen, 0, sizeof seen);
    fixture->env.ops = &ops;
    struct request_host host = { .env = &fixture->env,
                                 .logger = &fixture->logger,
                                 .groups = &fixture->groups,
                                 .links = &fixture->links,
                                 .counters = &fixture->counters,
                                 .latencies = &fixture->latencies,
                                 .hlc = &fixture->hlc };
    requests_init(&fixture->requests, &host);
    fixture->requests.verbs = table;
    fixture->requests.verb_count = VERBS;
    requests_admit(&fixture->requests, 0, NULL);
    request_origin_init(&fixture->origin, on_answer, on_room, on_abandon);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    requests_fini(&fixture->requests);
    mem_free(fixture);
    return 0;
}

static void ask(struct fixture *fixture, uint16_t verb, uint64_t id)
{
    struct frame frame = {
        .type = FRAME_REQUEST, .verb = verb, .request_id = id, .deadline_ms = DEADLINE_MS
    };
    request_start(&fixture->requests, &fixture->origin, &frame);
}

/* --- Tests */

static void a_request_may_have_several_answers(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_COUNTING, 7);
    assert_int_equal(fixture->count, 0);
    for (unsigned i = 1; i <= LAST; i++) {
        requests_sweep(&fixture->requests, true);
        char text[32];
        snprintf(text, sizeof text, "answer %u", i);
        assert_int_equal(fixture->count, i);
        assert_string_equal(fixture->answers[i - 1].text, text);
        assert_int_equal(fixture->answers[i - 1].frame.request_id, 7);
        assert_int_equal(fixture->answers[i - 1].frame.verb, VERB_COUNTING);
        assert_int_equal(fixture->answers[i - 1].frame.flags, i < LAST ? FRAME_FOLLOWED : 0);
        assert_int_equal(fixture->origin.count,
                         i < LAST); /* unanswered until the last response */
    }
    assert_int_equal(seen.drops, 1);
    requests_sweep(&fixture->requests, true);
    assert_int_equal(fixture->count, LAST);
}

static void one_that_was_told_something_ends_at_its_deadline(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_WATCHING, 7);
    requests_sweep(&fixture->requests, true);
    assert_int_equal(fixture->count, 1);
    assert_int_equal(fixture->answers[0].frame.flags, FRAME_FOLLOWED);
    now_us += DEADLINE_US;
    requests_sweep(&fixture->requests, true);
    assert_int_equal(fixture->count, 2);
    assert_int_equal(fixture->answers[1].frame.status, ERR_TIMEOUT);
    assert_int_equal(fixture->answers[1].frame.flags, 0);
    assert_int_equal(seen.expiries, 1);
    assert_int_equal(seen.drops, 1);
}

static void deadlines_are_looked_at_when_asked_to(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_SILENT, 1);
    now_us += DEADLINE_US;
    requests_sweep(&fixture->requests, false);
    assert_int_equal(fixture->count, 0);
    requests_sweep(&fixture->requests, true);
    assert_int_equal(fixture->count, 1);
    assert_int_equal(fixture->counters.requests_failed, 1);
}

static void nothing_is_said_to_who_is_gone(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_COUNTING, 7);
    request_origin_gone(&fixture->origin);
    for (unsigned i = 1; i <= LAST; i++) {
        requests_sweep(&fixture->requests, true);
    }
    assert_int_equal(fixture->count, 0);
    assert_int_equal(seen.drops, 1);
}

static void verbs_that_are_not_in_the_table_are_refused(void **state)
{
    struct fixture *fixture = *state;
    static const uint16_t unknown[] = { 0, VERBS, 100, UINT16_MAX };
    for (size_t i = 0; i < sizeof unknown / sizeof *unknown; i++) {
        ask(fixture, unknown[i], i);
        assert_int_equal(fixture->count, i + 1);
        assert_int_equal(fixture->answers[i].frame.status, ERR_UNKNOWN_VERB);
    }
    assert_int_equal(seen.drops, 0);
}

static void what_is_not_admitted_hears_why(void **state)
{
    struct fixture *fixture = *state;
    requests_admit(&fixture->requests, ERR_UNAVAILABLE, "not yet");
    ask(fixture, VERB_SILENT, 1);
    requests_admit(&fixture->requests, ERR_SHUTDOWN, NULL);
    ask(fixture, VERB_SILENT, 2);
    assert_int_equal(fixture->count, 2);
    assert_int_equal(fixture->answers[0].frame.status, ERR_UNAVAILABLE);
    assert_string_equal(fixture->answers[0].text, "not yet");
    assert_int_equal(fixture->answers[1].frame.status, ERR_SHUTDOWN);
    assert_int_equal(seen.drops, 0);
}

/* A node without a replica of a group sends its request to the presumed primary. If that node is
 * not the primary and may not forward the request, it names the primary for the next attempt. */
static void who_does_not_lead_says_who_does(void **state)
{
    struct fixture *fixture = *state;
    struct replica *replicas[GROUP + 1] = { NULL };
    uint64_t leaders[GROUP + 1] = { [GROUP] = LEADER };
    fixture->groups =
        (struct groups){ .count = GROUP + 1, .replicas = replicas, .leaders = leaders };
    ask(fixture, VERB_LED_ELSEWHERE, 1);
    assert_int_equal(fixture->count, 1);

    struct peer_link link = { .slot = 0 };
    requests_add_peer(&fixture->requests, &link);
    leaders[GROUP] = LEADER + 1;
    ask(fixture, VERB_SILENT, 2);
    struct forward *forward = MEM_NEW(struct forward);
    forward->id = fixture->answers[0].frame.request_id;
    forward->request = container_of(fixture->requests.all.next, struct request, link);
    list_append(&forward->request->forwards, &forward->link_in_request);
    hashtab_put(&fixture->requests.peers[0]->forwards, forward->id, forward);
    request_forward_answered(&fixture->requests, &link, &fixture->answers[0].frame);
    assert_int_equal(groups_leader(&fixture->groups, GROUP), LEADER);
}

/* A primary can become silent between the choice of its link and the forward. Here the second choice
 * finds no link at all. The forward itself gets no memory, because the link has no connection. */
static void a_forward_has_the_operation_that_chose_its_link(void **state)
{
    struct fixture *fixture = *state;
    struct topology topology = { 0 };
    struct peer_link link = { .slot = 0 };
    struct mem_gates gates = { 0 };
    fixture->groups.topology = &topology;
    requests_add_peer(&fixture->requests, &link);
    ask(fixture, VERB_SILENT, 1);
    struct request *request = container_of(fixture->requests.all.next, struct request, link);
    struct operation get = { .request = request, .group = GROUP, .state = OPERATION_NEW };
    request->operations = &get;
    request->operation_count = 1;
    gates.of[MEM_REQUEST] = (struct mem_gate){ .refuse_in = 1 };
    fixture->env.gates = &gates;

    assert_false(kv_forward_to(request, &link, 0));
    assert_int_equal(gates.of[MEM_REQUEST].refused, 1);
    fixture->env.gates = NULL;
    fixture->groups.topology = NULL;
    request->operation_count = 0;
}

static void those_left_at_the_end_are_dropped(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_SILENT, 1);
    ask(fixture, VERB_COUNTING, 2);
    requests_fini(&fixture->requests);
    assert_int_equal(seen.drops, 2);
    assert_int_equal(fixture->count, 0);
}

static void a_pending_request_counts_with_its_memory(void **state)
{
    struct fixture *fixture = *state;
    ask(fixture, VERB_GREEDY, 1);
    assert_int_equal(fixture->origin.bytes, GREEDY_BYTES - EXEMPT_BYTES);
    ask(fixture, VERBS, 2); /* refused at once */
    assert_int_equal(fixture->origin.bytes, GREEDY_BYTES - EXEMPT_BYTES);
    now_us += DEADLINE_US;
    requests_sweep(&fixture->requests, true);
    assert_int_equal(fixture->origin.bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_request_may_have_several_answers, setup, teardown),
        cmocka_unit_test_setup_teardown(one_that_was_told_something_ends_at_its_deadline, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(deadlines_are_looked_at_when_asked_to, setup, teardown),
        cmocka_unit_test_setup_teardown(nothing_is_said_to_who_is_gone, setup, teardown),
        cmocka_unit_test_setup_teardown(verbs_that_are_not_in_the_table_are_refused, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_not_admitted_hears_why, setup, teardown),
        cmocka_unit_test_setup_teardown(who_does_not_lead_says_who_does, setup, teardown),
        cmocka_unit_test_setup_teardown(a_pending_request_counts_with_its_memory, setup, teardown),
        cmocka_unit_test_setup_teardown(a_forward_has_the_operation_that_chose_its_link, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(those_left_at_the_end_are_dropped, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
