/* Tests write guards, writes without a deadline, and the session's window, against the fake
 * cluster. What needs the nodes' session tables is in t/sim/scenarios/guard_test.c and
 * endless_test.c. */
#include "client/files/ticket_cache.h"
#include "client/write_guard.h"
#include "client/write_outcome.h"
#include "fake_cluster.h"

enum { DEADLINE_US = 4711 };

struct guard {
    struct write_guard base;
    enum write_verdict verdict, next; /* `next` replaces `verdict` after each question */
    int asked;
};

static const bool never = false;
/* Of the last put that a node has received. */
static uint64_t sent_deadline_us;
static uint32_t sent_node_ms;

static enum write_verdict ask(struct write_guard *base, uint64_t *deadline_us)
{
    struct guard *guard = (struct guard *)base;
    enum write_verdict verdict = guard->verdict;
    guard->verdict = guard->next;
    guard->asked++;
    *deadline_us = DEADLINE_US;
    return verdict;
}

static struct guard guard_of(enum write_verdict verdict)
{
    return (struct guard){ .base.ask = ask, .verdict = verdict, .next = verdict };
}

/* Answers puts with fake->rule_state, unless that is 0. */
static int note_puts(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb != VERB_PUT) {
        return FAKE_SERVE;
    }
    Cairn__V1__PutRequest *put =
        cairn__v1__put_request__unpack(NULL, frame->message.size, frame->message.data);
    sent_deadline_us = put->session->not_after_us;
    sent_node_ms = frame->deadline_ms;
    cairn__v1__put_request__free_unpacked(put, NULL);
    return fake->rule_state;
}

static struct fake *begin(uint32_t timeout_ms)
{
    struct fake *fake = fake_new_with("10.0.0.1:7400", timeout_ms, NULL);
    fake->rule = note_puts;
    return fake;
}

static void put(struct fake *fake, const char *key, struct guard *guard, struct fake_call *call)
{
    struct cairn_request request = fake_request(CAIRN_PUT, key, "v");
    fake_submit(fake, &request, call);
    core_guard(fake->core, call->id, guard ? &guard->base : NULL);
}

static int await(struct fake *fake, struct fake_call *call)
{
    fake_run(fake, &call->is_done, 60000);
    assert_true(call->is_done);
    return call->result.status;
}

static void the_deadline_is_sent(void **state)
{
    struct fake *fake = begin(5000);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    put(fake, "a", &guard, &call);
    assert_int_equal(await(fake, &call), 0);
    assert_int_equal(sent_deadline_us, DEADLINE_US);
    fake_free(fake);
}

static void a_waiting_write_goes_after_a_review(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct guard guard = guard_of(WRITE_WAIT);
    struct fake_call call;
    put(fake, "a", &guard, &call);
    fake_run(fake, &never, 3600 * 1000);
    assert_int_equal(guard.asked, 1);
    assert_int_equal(fake_put(fake, "b", "unguarded"), 0);
    assert_int_equal(fake->applied, 1);
    guard.verdict = guard.next = WRITE_GO;
    core_review_guards(fake->core);
    assert_int_equal(await(fake, &call), 0);
    assert_int_equal(fake->applied, 2);
    fake_free(fake);
}

static void a_waiting_write_ends_at_its_timeout(void **state)
{
    struct fake *fake = begin(5000);
    struct guard guard = guard_of(WRITE_WAIT);
    struct fake_call call;
    put(fake, "a", &guard, &call);
    assert_int_equal(await(fake, &call), CAIRN_TIMEOUT);
    core_review_guards(fake->core);
    fake_run(fake, &never, 100);
    assert_int_equal(guard.asked, 1);
    assert_int_equal(fake->write_count, 0);
    fake_free(fake);
}

static void reads_are_not_guarded(void **state)
{
    struct fake *fake = begin(5000);
    struct guard guard = guard_of(WRITE_REFUSE);
    struct cairn_request get = fake_request(CAIRN_GET, "a", NULL);
    struct fake_call call;
    fake_submit(fake, &get, &call);
    core_guard(fake->core, call.id, &guard.base);
    assert_int_equal(await(fake, &call), CAIRN_NOT_FOUND);
    assert_int_equal(guard.asked, 0);
    fake_free(fake);
}

/* The write has passed its guard, and waits for its connection. */
static void the_guard_is_asked_when_the_write_leaves(void **state)
{
    struct fake *fake = begin(5000);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    guard.next = WRITE_REFUSE;
    put(fake, "a", &guard, &call);
    assert_int_equal(await(fake, &call), WRITE_GUARD_REFUSED);
    assert_int_equal(fake->frames[VERB_PUT], 0);
    fake_free(fake);
}

static void an_overdue_write_asks_its_guard_again(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    fake->rule_state = ERR_OVERDUE;
    put(fake, "a", &guard, &call);
    fake_run(fake, &never, 10000);
    assert_in_range(fake->frames[VERB_PUT], 10, 110); /* it backs off */
    guard.next = WRITE_REFUSE;
    assert_int_equal(await(fake, &call), WRITE_GUARD_REFUSED);
    fake_free(fake);
}

static void a_write_without_a_deadline_outlasts_50_days(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct guard guard = guard_of(WRITE_WAIT);
    struct fake_call call;
    put(fake, "a", &guard, &call);
    fake_run(fake, &never, 60ull * 24 * 3600 * 1000);
    guard.verdict = guard.next = WRITE_GO;
    core_review_guards(fake->core);
    assert_int_equal(await(fake, &call), 0);
    assert_in_range(sent_node_ms, 1000, 60000); /* a node does not keep it for ever */
    fake_free(fake);
}

static void a_full_disk_ends_a_write_without_a_deadline(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct fake_call call;
    fake->rule_state = ERR_DISK_FULL;
    put(fake, "a", NULL, &call);
    assert_int_equal(await(fake, &call), CAIRN_DISK_FULL);
    fake_free(fake);
}

/* The first put may have been applied, the others meet a quota, and an inquiry aborts. */
static int lose_and_refuse(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb == VERB_PUT) {
        return fake->rule_state++ == 0 ? ERR_UNKNOWN_OUTCOME : ERR_QUOTA;
    }
    return frame->verb == VERB_OUTCOME ? ERR_ABORTED : FAKE_SERVE;
}

static void a_refusal_after_a_lost_attempt_is_definite_without_a_deadline(void **state)
{
    for (int is_endless = 0; is_endless <= 1; is_endless++) {
        struct fake *fake = begin(is_endless ? UINT32_MAX : 5000);
        struct fake_call call;
        fake->rule = lose_and_refuse;
        put(fake, "a", NULL, &call);
        assert_int_equal(await(fake, &call), is_endless ? CAIRN_QUOTA : CAIRN_UNKNOWN_OUTCOME);
        assert_int_equal(fake->frames[VERB_OUTCOME], is_endless);
        fake_free(fake);
    }
}

/* The first put may have been applied. The second is slow, and the third meets a quota before the
 * second is refused for a passing reason. */
static int lose_and_overlap(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb != VERB_PUT) {
        return FAKE_SERVE;
    }
    static const int answers[] = { ERR_UNKNOWN_OUTCOME, ERR_UNAVAILABLE, ERR_QUOTA };
    int turn = fake->rule_state++;
    fake->answer_after_us = turn == 1 ? 5 * 1000 * 1000 : 0;
    return turn < 3 ? answers[turn] : FAKE_SERVE;
}

static void a_refusal_stops_repetitions_only_while_another_attempt_is_open(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct fake_call call;
    fake->forwards = true;
    fake->rule = lose_and_overlap;
    put(fake, "a", NULL, &call);
    assert_int_equal(await(fake, &call), 0);
    assert_int_equal(fake->frames[VERB_PUT], 4);
    fake_free(fake);
}

/* The first put may have been applied, and the second is denied, so the client fetches a ticket. */
static int lose_and_deny(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb == VERB_PUT) {
        return fake->rule_state++ == 0 ? ERR_UNKNOWN_OUTCOME : ERR_DENIED;
    }
    return frame->verb == VERB_OUTCOME ? ERR_ABORTED : FAKE_SERVE;
}

static void a_guard_may_refuse_while_a_ticket_is_fetched(void **state)
{
    static const char inode[] = INTERNAL_LINKS "0000000000000001";
    struct fake *fake = begin(5000);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    fake->rule = lose_and_deny;
    tickets_note_source(fake->core, internal_key_parse(span_of_string(inode)), span_of_string("a"),
                        0);
    put(fake, inode, &guard, &call);
    while (fake->rule_state < 2) {
        fake_run(fake, &never, 1);
    }
    guard.verdict = guard.next = WRITE_REFUSE;
    assert_int_equal(await(fake, &call), WRITE_GUARD_REFUSED);
    assert_int_equal(fake->frames[VERB_GET], 1);
    assert_int_equal(fake->frames[VERB_OUTCOME], 1);
    fake_free(fake);
}

/* The batch is overdue, and then the delete. The node that says so is cut off afterwards. */
static int refuse_late_delete(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb == VERB_MULTI) {
        return ERR_OVERDUE;
    }
    if (frame->verb == VERB_DELETE && fake->rule_state == 0) {
        fake->rule_state = node + 1;
        return ERR_OVERDUE;
    }
    return frame->verb == VERB_DELETE && node + 1 == fake->rule_state ? ERR_SHUTDOWN : FAKE_SERVE;
}

static void on_batch(void *arg, struct cairn_result *results, size_t count)
{
    fake_done(arg, &results[count - 1]);
}

static void a_delete_in_a_large_batch_stays_with_no_node(void **state)
{
    static const uint8_t value[100 << 10];
    struct fake *fake = begin(UINT32_MAX);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call = { 0 };
    struct cairn_request batch[] = { fake_request(CAIRN_PUT, "a", NULL),
                                     fake_request(CAIRN_DELETE, "b", NULL) };
    batch[0].value = value;
    batch[0].value_size = sizeof value;
    fake->forwards = true;
    fake->rule = refuse_late_delete;
    assert_int_equal(
        core_submit_many(fake->core, batch, 2, on_batch, &call, fake->now_us, &call.id), 0);
    core_guard(fake->core, call.id, &guard.base);
    assert_int_equal(await(fake, &call), 0);
    fake_free(fake);
}

/* --- Giving up */

static void on_outcome(void *arg, struct cairn_outcome *outcome)
{
    fake_done(arg, &(struct cairn_result){ .status = outcome->status });
}

static int drop_requests(struct fake *fake, int node, const struct frame *frame)
{
    return frame->type == FRAME_REQUEST && frame->verb != VERB_TOPOLOGY ? FAKE_DROP : FAKE_SERVE;
}

static void give_up(struct fake *fake, struct guard *guard, struct fake_call *call, int status)
{
    fake_run(fake, &never, 100);
    core_review_guards(fake->core);
    fake_run(fake, &never, 100);
    assert_false(call->is_done);
    guard->verdict = guard->next = WRITE_GIVE_UP;
    core_review_guards(fake->core);
    assert_int_equal(fake_run(fake, &call->is_done, 1000), 0);
    assert_int_equal(call->result.status, status);
    int asked = guard->asked;
    core_review_guards(fake->core);
    fake_run(fake, &never, 20000);
    assert_int_equal(call->calls, 1);
    assert_int_equal(guard->asked, asked);
    fake_free(fake);
}

static struct fake *begin_silent(void)
{
    struct fake *fake = begin(UINT32_MAX);
    fake->rule = drop_requests;
    return fake;
}

static void a_put_gives_up_in_flight(void **state)
{
    struct fake *fake = begin_silent();
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    put(fake, "a", &guard, &call);
    give_up(fake, &guard, &call, CAIRN_UNKNOWN_OUTCOME);
}

static void a_transaction_gives_up_in_flight_and_while_it_is_staged(void **state)
{
    static const uint8_t value[5 << 20];
    for (int is_staged = 0; is_staged <= 1; is_staged++) {
        struct fake *fake = begin_silent();
        struct guard guard = guard_of(WRITE_GO);
        struct fake_call call = { 0 };
        struct cairn_request write = fake_request(CAIRN_PUT, "a", NULL);
        write.value = value;
        write.value_size = is_staged ? sizeof value : 1;
        struct cairn_transaction transaction = { .writes = &write, .write_count = 1 };
        struct core_txn *txn;
        assert_int_equal(
            core_transact(fake->core, &transaction, on_outcome, &call, fake->now_us, &txn), 0);
        core_txn_guard(txn, &guard.base);
        give_up(fake, &guard, &call, is_staged ? CAIRN_TIMEOUT : CAIRN_UNKNOWN_OUTCOME);
    }
}

static void a_link_gives_up_while_it_reads(void **state)
{
    struct fake *fake = begin_silent();
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call = { 0 };
    struct cairn_linking linking = { .key = "a", .key_size = 1, .name = "b", .name_size = 1 };
    assert_int_equal(core_link(fake->core, &linking, &guard.base, fake_done, &call, fake->now_us),
                     0);
    give_up(fake, &guard, &call, CAIRN_TIMEOUT);
}

static void a_write_that_times_out_is_in_doubt_until_it_is_barred(void **state)
{
    struct fake *fake = begin(1000);
    struct guard guard = guard_of(WRITE_GO);
    struct fake_call call;
    fake->rule = drop_requests;
    put(fake, "a", &guard, &call);
    assert_int_equal(await(fake, &call), CAIRN_UNKNOWN_OUTCOME);
    assert_false(write_doubts_have_ended(fake->core, 1));
    fake->rule = lose_and_refuse;
    fake_run(fake, &never, 8000); /* an unanswered doubt lasts 12 s */
    assert_true(fake->frames[VERB_OUTCOME] > 0);
    assert_true(write_doubts_have_ended(fake->core, 1));
    fake_free(fake);
}

static void ignore_room(void *arg)
{
}

/* A move has two items. With every item in its own piece, and with or without a put before the
 * moves, the last free place goes to a first item in one of the rounds. */
static void a_load_waits_only_between_moves(void **state)
{
    for (int puts = 0; puts < 2; puts++) {
        struct fake *fake = begin_silent();
        struct cairn_request write = fake_request(CAIRN_PUT, "a", "v");
        struct cairn_move move = { .id = 1, .from = "a", .from_size = 1, .to = "b", .to_size = 1 };
        struct core_txn *txn;
        char id[CAIRN_TXN_ID_BYTES];
        fake->core->piece_bytes = 1;
        assert_int_equal(core_load_open(fake->core, ignore_room, NULL, fake->now_us, &txn), 0);
        fake_run(fake, &never, 100);
        int status = puts ? core_load_add(txn, &write, NULL, fake->now_us) : 0;
        for (; status == 0; move.id++) {
            status = core_load_move(txn, &move);
        }
        assert_int_equal(status, CORE_LOAD_WAITS);
        assert_true(move.id > 10);
        core_txn_abandon(fake->core, txn, id);
        fake_free(fake);
    }
}

/* --- The window */

static int stall_marked_keys(struct fake *fake, struct span key)
{
    return key.data[0] == '!' && !fake->rule_later ? ERR_UNKNOWN_OUTCOME : 0;
}

static void a_stuck_write_stays_in_its_session_and_blocks_no_other(void **state)
{
    struct fake *fake = begin(UINT32_MAX);
    struct fake_call stuck;
    fake->operation_rule = stall_marked_keys;
    put(fake, "!", NULL, &stuck);
    for (int i = 0; i < 3 * LIMIT_SESSION_RESULTS; i++) {
        assert_int_equal(fake_put(fake, "a", "v"), 0);
    }
    fake->rule_later = 1;
    assert_int_equal(await(fake, &stuck), 0);
    const struct fake_write *first = NULL;
    int sessions = 1;
    uint64_t session = fake->writes[0].session;
    for (size_t i = 0; i < fake->write_count; i++) {
        const struct fake_write *write = &fake->writes[i];
        if (write->key[0] == '!') {
            first = first ? first : write;
            assert_true(write->session == first->session && write->number == first->number);
            assert_true(write->client_time == first->client_time);
        } else {
            sessions += write->session != session;
            session = write->session;
        }
    }
    assert_int_equal(sessions, 2);
    fake_free(fake);
}

static void a_window_of_stuck_writes_stays_closed(void **state)
{
    enum { COUNT = LIMIT_SESSION_RESULTS + 1 };
    static struct fake_call calls[COUNT];
    struct fake *fake = begin(UINT32_MAX);
    fake->operation_rule = stall_marked_keys;
    for (int i = 0; i < COUNT; i++) {
        put(fake, "!", NULL, &calls[i]);
    }
    fake_run(fake, &never, 1200);
    for (size_t i = 0; i < fake->write_count; i++) {
        assert_true(fake->writes[i].number < COUNT);
    }
    fake->rule_later = 1;
    assert_int_equal(await(fake, &calls[COUNT - 1]), 0);
    fake_free(fake);
}

/* The writes that the window admits next are refused, and so make no room for those behind them. */
static void refused_writes_leave_the_window_to_others(void **state)
{
    enum { COUNT = 2 * LIMIT_SESSION_RESULTS + 1 };
    static struct fake_call calls[COUNT];
    struct fake *fake = begin(UINT32_MAX);
    struct guard guard = guard_of(WRITE_GO);
    assert_int_equal(fake_put(fake, "a", "v"), 0);
    for (int i = 0; i < COUNT; i++) {
        put(fake, "a", i >= LIMIT_SESSION_RESULTS && i < COUNT - 1 ? &guard : NULL, &calls[i]);
    }
    core_step(fake->core, fake->now_us);
    guard.verdict = guard.next = WRITE_REFUSE;
    assert_int_equal(await(fake, &calls[COUNT - 1]), 0);
    assert_int_equal(calls[COUNT - 2].result.status, WRITE_GUARD_REFUSED);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_deadline_is_sent),
        cmocka_unit_test(a_waiting_write_goes_after_a_review),
        cmocka_unit_test(a_waiting_write_ends_at_its_timeout),
        cmocka_unit_test(reads_are_not_guarded),
        cmocka_unit_test(the_guard_is_asked_when_the_write_leaves),
        cmocka_unit_test(an_overdue_write_asks_its_guard_again),
        cmocka_unit_test(a_write_without_a_deadline_outlasts_50_days),
        cmocka_unit_test(a_full_disk_ends_a_write_without_a_deadline),
        cmocka_unit_test(a_refusal_after_a_lost_attempt_is_definite_without_a_deadline),
        cmocka_unit_test(a_refusal_stops_repetitions_only_while_another_attempt_is_open),
        cmocka_unit_test(a_guard_may_refuse_while_a_ticket_is_fetched),
        cmocka_unit_test(a_delete_in_a_large_batch_stays_with_no_node),
        cmocka_unit_test(a_put_gives_up_in_flight),
        cmocka_unit_test(a_transaction_gives_up_in_flight_and_while_it_is_staged),
        cmocka_unit_test(a_link_gives_up_while_it_reads),
        cmocka_unit_test(a_write_that_times_out_is_in_doubt_until_it_is_barred),
        cmocka_unit_test(a_load_waits_only_between_moves),
        cmocka_unit_test(a_stuck_write_stays_in_its_session_and_blocks_no_other),
        cmocka_unit_test(a_window_of_stuck_writes_stays_closed),
        cmocka_unit_test(refused_writes_leave_the_window_to_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
