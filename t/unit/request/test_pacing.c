/* Tests the queues of share/pacing.h, share/outflow.h and share/bulk_share.h, and the table of
 * base/share/share.h, with verbs that stand for a write, a page of a scan and a large answer. The
 * test plays the clients, another node and the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/level.h"
#include "proto/control.pb-c.h"
#include "request/request_private.h"

enum { MS = 1000, SHARE = 4, MOST = 6000, PAGE_US = 2 * MS, MIB = 1 << 20, CROWD = 80 };

static struct fixture {
    struct env env;
    struct logger logger;
    struct topology topology;
    struct groups groups;
    struct peer_links links;
    struct counters counters;
    struct latencies latencies;
    struct hlc hlc;
    struct requests requests;
    struct sender {
        struct request_origin origin;
        struct principal principal;
        size_t unsent, answers; /* of large answers */
        bool is_deaf, is_closed;
    } alice, bob, peer, crowd[CROWD];
    uint64_t now_us, next_id;
    struct request *begun[MOST]; /* the writes, in the order in which they began */
    size_t begun_count, ended_count, pages, expired;
} * fixture;

static uint64_t fake_now_us(struct env *env)
{
    return fixture->now_us;
}

static void fake_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_us)
{
    timer->due_us = fixture->now_us + delay_us;
}

static void fake_timer_stop(struct env *env, struct env_timer *timer)
{
    timer->due_us = 0;
}

static const struct env_ops ops = { .now_us = fake_now_us,
                                    .wall_us = fake_now_us,
                                    .timer_start = fake_timer_start,
                                    .timer_stop = fake_timer_stop };

static void pass_ms(uint64_t ms)
{
    struct env_timer *timers[] = { &fixture->requests.pacing.timer,
                                   &fixture->requests.outflow.timer,
                                   &fixture->requests.bulk.timer };
    for (uint64_t end_us = fixture->now_us + ms * MS; fixture->now_us < end_us;) {
        fixture->now_us += MS;
        for (size_t i = 0; i < sizeof timers / sizeof *timers; i++) {
            if (timers[i]->due_us != 0 && timers[i]->due_us <= fixture->now_us) {
                timers[i]->due_us = 0;
                timers[i]->fire(timers[i]);
            }
        }
    }
}

/* --- Verbs */

static void try_write(struct request *request)
{
    if (pacing_may_write(request)) {
        request->single.weight = pacing_begin_write(request, 1, 100);
        fixture->begun[fixture->begun_count++] = request;
    }
}

static void start_write(struct request *request, const struct frame *frame)
{
    try_write(request);
}

static void end_writes(void)
{
    while (fixture->ended_count < fixture->begun_count) {
        struct request *request = fixture->begun[fixture->ended_count++];
        assert_int_equal(request->id, fixture->ended_count); /* P1 */
        pacing_end_write(request->account, request->single.weight);
        request_answer(request, 0, 0, NULL, NULL, 0);
    }
}

static void try_page(struct request *request)
{
    struct pacing_work work;
    if (pacing_may_scan(request, &work)) {
        fixture->now_us += PAGE_US;
        fixture->pages++;
        request_answer(request, 0, 0, NULL, NULL, 0);
        pacing_end_scan(&work);
    }
}

static void start_page(struct request *request, const struct frame *frame)
{
    try_page(request);
}

static void try_full_page(struct request *request)
{
    struct bulk_work work;
    if (bulk_begin(request, &work)) {
        fixture->now_us += PAGE_US;
        fixture->pages++;
        bulk_note_page(request, true);
        request_answer(request, 0, 0, NULL, NULL, 0);
        bulk_end(&work);
    }
}

static void start_full_page(struct request *request, const struct frame *frame)
{
    try_full_page(request);
}

static void try_large(struct request *request)
{
    if (outflow_may_send_page(request)) {
        request_answer(request, 0, 0, NULL, &(struct conn_piece){ { NULL, MIB }, NULL }, 1);
    }
}

static void start_large(struct request *request, const struct frame *frame)
{
    try_large(request);
}

/* It keeps a MiB from another node until its deadline. */
static void start_fetch(struct request *request, const struct frame *frame)
{
    if (!outflow_keep_fetched(request, MIB)) {
        request_fail(request, ERR_BUSY, NULL);
    }
}

static void start_get(struct request *request, const struct frame *frame)
{
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void expire(struct request *request)
{
    fixture->expired++;
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

static const struct request_verb writing = { start_write, try_write, .expire = expire };
static const struct request_verb paging = { start_page, try_page, .expire = expire };
static const struct request_verb streaming = { start_full_page, try_full_page, .expire = expire };
static const struct request_verb getting = { .start = start_get };
static const struct request_verb large = { start_large, try_large, .expire = expire };
static const struct request_verb fetching = { .start = start_fetch, .expire = expire };
static const struct request_verb *const table[] = {
    [VERB_MULTI] = &large, [VERB_LOOK] = &fetching, [VERB_LOG] = &streaming,
    [VERB_GET] = &getting, [VERB_PUT] = &writing,   [VERB_SCAN] = &paging
};

/* --- The senders */

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    struct sender *sender = container_of(origin, struct sender, origin);
    sender->answers += count;
    sender->unsent += sender->is_deaf ? count * MIB : 0;
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_CONN_OUT_BYTES - container_of(origin, struct sender, origin)->unsent;
}

static void on_abandon(struct request_origin *origin)
{
    container_of(origin, struct sender, origin)->is_closed = true;
}

static void init_sender(struct sender *sender, const char *user)
{
    request_origin_init(&sender->origin, on_answer, on_room, on_abandon);
    sender->origin.outflow.is_paced = true;
    sender->principal.from = "test";
    sender->origin.is_node = !user;
    sender->origin.principal = user ? &sender->principal : NULL;
    if (user) {
        memcpy(sender->principal.certificate, user, strlen(user) + 1);
    }
}

/* Installs the first `count` of bob and alice. */
static void set_users(size_t count)
{
    Cairn__Control__User alice = CAIRN__CONTROL__USER__INIT, bob = CAIRN__CONTROL__USER__INIT;
    Cairn__Control__User *both[] = { &bob, &alice };
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    uint8_t packed[64];
    struct rights *rights;
    alice.name = "alice";
    bob.name = "bob";
    users.users = both;
    users.n_users = count;
    struct span bytes = span_of(packed, cairn__control__users__pack(&users, packed));
    assert_int_equal(rights_unpack(bytes, 1, &rights, &(struct err){ 0 }), 0);
    access_take(&fixture->requests.access, rights, true);
}

static int setup(void **state)
{
    fixture = MEM_NEW(struct fixture);
    fixture->now_us = 1000ULL * MS;
    fixture->env.ops = &ops;
    fixture->logger.level = LOGGER_ERROR;
    fixture->topology.feature_level = LEVEL_KNOWN;
    fixture->groups.topology = &fixture->topology;
    struct request_host host = { .env = &fixture->env,
                                 .logger = &fixture->logger,
                                 .groups = &fixture->groups,
                                 .links = &fixture->links,
                                 .counters = &fixture->counters,
                                 .latencies = &fixture->latencies,
                                 .hlc = &fixture->hlc,
                                 .shares.each = { [SHARE_WRITES] = SHARE, [SHARE_SCAN_MS] = 250 } };
    requests_init(&fixture->requests, &host);
    fixture->requests.verbs = table;
    fixture->requests.verb_count = sizeof table / sizeof *table;
    requests_admit(&fixture->requests, 0, NULL);
    set_users(2);
    init_sender(&fixture->alice, "alice");
    init_sender(&fixture->bob, "bob");
    init_sender(&fixture->peer, NULL);
    return 0;
}

static int teardown(void **state)
{
    requests_fini(&fixture->requests);
    mem_free(fixture);
    return 0;
}

static void send_tagged(struct sender *sender, uint16_t verb, size_t count, uint64_t tag)
{
    for (size_t i = 0; i < count; i++) {
        struct frame frame = { .type = FRAME_REQUEST,
                               .verb = verb,
                               .request_id = verb == VERB_PUT ? ++fixture->next_id : 0,
                               .trace_id = tag };
        request_start(&fixture->requests, &sender->origin, &frame);
    }
}

static void send_many(struct sender *sender, uint16_t verb, size_t count)
{
    send_tagged(sender, verb, count, 0);
}

/* --- Tests */

static void a_lone_user_never_waits(void **state)
{
    send_many(&fixture->alice, VERB_PUT, 100);
    send_many(&fixture->alice, VERB_SCAN, 100);
    assert_int_equal(fixture->begun_count, 100);
    assert_int_equal(fixture->pages, 100);
}

static void writes_begin_in_order_and_do_not_pause_the_connection(void **state)
{
    const struct request_origin *origin = &fixture->alice.origin;
    send_many(&fixture->bob, VERB_GET, 1);
    send_many(&fixture->alice, VERB_PUT, LIMIT_CONN_REQUESTS + 100);
    assert_int_equal(fixture->begun_count, SHARE);
    assert_int_equal(origin->count - origin->waiting, SHARE); /* P3 */
    end_writes();
    send_many(&fixture->alice, VERB_PUT, 1); /* it finds room, but must not pass the queue */
    assert_int_equal(fixture->begun_count, SHARE);
    pass_ms(1);
    assert_int_equal(fixture->begun_count, 2 * SHARE);
    pass_ms(PACING_CONTENDED_US / MS); /* bob is no longer active */
    end_writes();
    assert_int_equal(fixture->ended_count, LIMIT_CONN_REQUESTS + 101);
    assert_int_equal(origin->count + origin->waiting + origin->bytes, 0);
}

static void stalled_writes_stop_counting(void **state)
{
    send_many(&fixture->bob, VERB_GET, 1);
    send_many(&fixture->alice, VERB_PUT, 100);
    pass_ms(9);
    assert_int_equal(fixture->begun_count, SHARE);
    pass_ms(21);
    assert_int_equal(fixture->begun_count, 4 * SHARE); /* P2 */
}

static void scans_get_their_share_of_the_time(void **state)
{
    send_many(&fixture->bob, VERB_GET, 1);
    send_many(&fixture->alice, VERB_SCAN, 500);
    pass_ms(800);
    assert_in_range(fixture->pages * PAGE_US, 190 * MS, 210 * MS);
}

static void a_queued_request_has_its_deadline(void **state)
{
    send_many(&fixture->bob, VERB_GET, 1);
    send_many(&fixture->alice, VERB_SCAN, 10);
    fixture->now_us += 60000ULL * MS;
    requests_sweep(&fixture->requests, true);
    pass_ms(10);
    assert_int_equal(fixture->pages + fixture->expired, 10);
    assert_true(fixture->expired > 0 && list_is_empty(&fixture->requests.pacing.waiting));
}

static void only_a_node_can_name_the_user(void **state)
{
    send_many(&fixture->alice, VERB_GET, 1);
    const struct account *alice = fixture->alice.origin.account;
    send_tagged(&fixture->bob, VERB_PUT, 1, alice->tag);
    send_tagged(&fixture->peer, VERB_PUT, 100, alice->tag);
    assert_string_equal(fixture->begun[0]->account->load.user, "bob");
    assert_ptr_equal(fixture->begun[1]->account, alice);
    assert_int_equal(fixture->begun_count, 1 + SHARE);
}

static void a_removed_user_is_forgotten_after_its_requests(void **state)
{
    struct share_load loads[SHARE_USERS_REPORTED];
    send_many(&fixture->alice, VERB_PUT, 1);
    set_users(1);
    request_origin_gone(&fixture->alice.origin);
    requests_remove_client(&fixture->requests, &fixture->alice.origin);
    for (size_t left = 2; left-- > 0; end_writes()) {
        pass_ms(1000);
        accounts_tend(&fixture->requests, fixture->now_us);
        assert_int_equal(accounts_report(&fixture->requests, loads), left);
    }
}

/* --- Large answers */

static void a_turn_sends_few_bytes_and_connections_take_turns(void **state)
{
    enum { TURN = OUTFLOW_TURN_BYTES / MIB };
    init_sender(&fixture->crowd[0], "alice");
    send_many(&fixture->alice, VERB_MULTI, 100);
    send_many(&fixture->crowd[0], VERB_MULTI, 1);
    assert_int_equal(fixture->alice.answers + fixture->crowd[0].answers, TURN); /* O1 */
    pass_ms(1);
    assert_int_equal(fixture->alice.answers, 2 * TURN - 1);
    assert_int_equal(fixture->crowd[0].answers, 1);
    pass_ms(100 / TURN);
    assert_int_equal(fixture->alice.answers, 100);
    assert_int_equal(fixture->alice.origin.account->load.counts.bytes, 101 * MIB);
}

static void a_contended_user_gets_its_share_of_bytes(void **state)
{
    send_many(&fixture->bob, VERB_GET, 1);
    send_many(&fixture->alice, VERB_MULTI, 500);
    send_tagged(&fixture->peer, VERB_MULTI, 500, fixture->alice.origin.account->tag);
    pass_ms(100);
    size_t before = fixture->peer.answers;
    send_tagged(&fixture->peer, VERB_MULTI, 1, fixture->bob.origin.account->tag);
    pass_ms(1);
    assert_true(fixture->peer.answers > before); /* he passes her on the link */
    pass_ms(399);
    assert_in_range(fixture->alice.answers + fixture->peer.answers, SHARE_EACH_READ_MIB / 2,
                    SHARE_EACH_READ_MIB / 2 + 6); /* O4 */
    assert_true(fixture->alice.answers > 10 && fixture->peer.answers > 10);
}

/* Returns how many MiB these clients of the user leave unread. */
static size_t go_deaf(size_t from, size_t count, const char *user)
{
    size_t unsent = 0;
    for (struct sender *one = fixture->crowd + from; one < fixture->crowd + from + count; one++) {
        init_sender(one, user);
        one->is_deaf = true;
        send_many(one, VERB_MULTI, 20);
        pass_ms(3);
        unsent += one->unsent;
    }
    return unsent / MIB;
}

static void a_client_that_does_not_read_delays_only_itself(void **state)
{
    assert_int_equal(go_deaf(0, 1, "alice"), OUTFLOW_CLIENT_BYTES / MIB); /* O2 */
    send_many(&fixture->alice, VERB_MULTI, 100);
    pass_ms(5000);
    assert_int_equal(fixture->alice.answers, 100);
    assert_false(fixture->crowd[0].is_closed);
    request_origin_gone(&fixture->crowd[0].origin);
    requests_sweep(&fixture->requests, false);
    assert_true(list_is_empty(&fixture->requests.all));
}

static void unsent_answers_are_bounded_for_a_user(void **state)
{
    enum { FIT = OUTFLOW_USER_BYTES / OUTFLOW_CLIENT_BYTES };
    pass_ms(5000);
    assert_int_equal(go_deaf(0, FIT + 1, "alice"), OUTFLOW_USER_BYTES / MIB); /* O3 */
    send_many(&fixture->bob, VERB_MULTI, 10);
    send_many(&fixture->alice, VERB_MULTI, 1);
    pass_ms(500);
    assert_int_equal(fixture->bob.answers, 10);
    assert_int_equal(fixture->alice.answers, 0);
    pass_ms(OUTFLOW_STALLED_US / MS);
    size_t closed = 0;
    for (struct sender *one = fixture->crowd; one < fixture->crowd + FIT; one++) {
        if (one->is_closed) {
            request_origin_gone(&one->origin);
            closed++;
        }
    }
    assert_int_equal(closed, 1); /* O5 */
    pass_ms(100);
    assert_int_equal(fixture->alice.answers, 1);
}

static void unsent_answers_are_bounded_without_users(void **state)
{
    access_take(&fixture->requests.access, NULL, false);
    assert_int_equal(go_deaf(0, CROWD, "alice"), OUTFLOW_NODE_BYTES / MIB); /* O3 */
}

static void fetched_values_are_bounded(void **state)
{
    enum { FIT = OUTFLOW_FETCHED_BYTES / MIB };
    for (size_t i = 0; i < 3; i++) {
        init_sender(&fixture->crowd[i], "alice");
        send_many(&fixture->crowd[i], VERB_LOOK, 100);
        assert_int_equal(fixture->crowd[i].origin.count, i < 2 ? FIT : 0); /* O6 */
    }
    send_many(&fixture->bob, VERB_LOOK, 1);
    assert_int_equal(fixture->bob.origin.count, 1);
}

static int judge(const char *user, bool is_privileged, uint64_t held, uint64_t used)
{
    struct share_claim claim = { SHARE_READ_SNAPSHOTS, user, is_privileged, held, used };
    return share_judge(&(struct share_limits){ 0 }, &claim, NULL);
}

static void the_share_the_total_and_the_reserve(void **state)
{
    assert_int_equal(judge("alice", false, 255, 255), 0);
    assert_int_equal(judge("alice", false, 256, 256), ERR_SHARE);
    assert_int_equal(judge("bob", false, 0, 991), 0);
    assert_int_equal(judge("bob", false, 0, 992), ERR_BUSY);
    assert_int_equal(judge("root", true, 1000, 1023), 0);
    assert_int_equal(judge("root", true, 0, 1024), ERR_BUSY);
    assert_int_equal(judge(NULL, false, 0, 255), 0);
    assert_int_equal(judge(NULL, false, 0, 256), ERR_BUSY);
}

/* Alice keeps so many pages in flight for a second, while `other` gets a key every millisecond.
 * Returns the percentage of the time that her pages took. */
static size_t stream_beside(struct sender *other, size_t in_flight)
{
    uint64_t began_us = fixture->now_us;
    fixture->pages = 0;
    while (fixture->now_us < began_us + 1000ULL * MS) {
        send_many(other, VERB_GET, 1);
        send_many(&fixture->alice, VERB_LOG, in_flight - fixture->alice.origin.count);
        pass_ms(1);
    }
    uint64_t passed_us = fixture->now_us - began_us;
    CHECK(passed_us > 0);
    return 100 * fixture->pages * PAGE_US / passed_us;
}

static void a_stream_gives_way_only_to_other_connections(void **state)
{
    assert_in_range(stream_beside(&fixture->alice, 1), 60, 100);
    assert_int_equal(fixture->counters.bulk_waits, 0);
    assert_in_range(stream_beside(&fixture->bob, 1), 9, 11); /* B2 */
    assert_in_range(stream_beside(&fixture->alice, 1), 60, 100);
}

static void a_stream_does_not_give_way_to_its_own_process(void **state)
{
    fixture->alice.origin.bulk.process = fixture->bob.origin.bulk.process = 1;
    assert_in_range(stream_beside(&fixture->bob, 1), 60, 100);
    assert_int_equal(fixture->counters.bulk_waits, 0);
    fixture->bob.origin.bulk.process = 2;
    assert_in_range(stream_beside(&fixture->bob, 1), 9, 11);
}

static void a_stream_ignores_earlier_requests(void **state)
{
    send_many(&fixture->bob, VERB_GET, 1);
    pass_ms(1);
    stream_beside(&fixture->alice, 1);
    assert_int_equal(fixture->counters.bulk_waits, 0);
}

static void a_short_scan_passes_the_streams(void **state)
{
    stream_beside(&fixture->bob, 4);
    assert_true(fixture->alice.origin.count > 0);
    send_many(&fixture->peer, VERB_LOG, 3);
    assert_int_equal(fixture->peer.origin.count, 0);
}

static void many_streams_exceed_their_share(void **state)
{
    stream_beside(&fixture->bob, 1);
    assert_in_range(stream_beside(&fixture->bob, 50), 25, 100); /* B3 */
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_lone_user_never_waits),
        TEST(writes_begin_in_order_and_do_not_pause_the_connection),
        TEST(stalled_writes_stop_counting),
        TEST(scans_get_their_share_of_the_time),
        TEST(a_queued_request_has_its_deadline),
        TEST(only_a_node_can_name_the_user),
        TEST(a_removed_user_is_forgotten_after_its_requests),
        TEST(a_turn_sends_few_bytes_and_connections_take_turns),
        TEST(a_contended_user_gets_its_share_of_bytes),
        TEST(a_client_that_does_not_read_delays_only_itself),
        TEST(unsent_answers_are_bounded_for_a_user),
        TEST(unsent_answers_are_bounded_without_users),
        TEST(fetched_values_are_bounded),
        TEST(a_stream_gives_way_only_to_other_connections),
        TEST(a_stream_does_not_give_way_to_its_own_process),
        TEST(a_stream_ignores_earlier_requests),
        TEST(a_short_scan_passes_the_streams),
        TEST(many_streams_exceed_their_share),
        TEST(the_share_the_total_and_the_reserve),
    };
    cmocka_set_message_output(CM_OUTPUT_TAP);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
