/* Tests the queues of share/pacing.h and the table of base/share/share.h, with a verb that stands
 * for a write and one that stands for a page of a scan. The test plays two clients, another node
 * and the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level.h"
#include "proto/control.pb-c.h"
#include "request/request_private.h"

enum { MS = 1000, SHARE = 4, MOST = 6000, PAGE_US = 2 * MS };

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
    } alice, bob, peer;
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
    struct env_timer *timer = &fixture->requests.pacing.timer;
    for (uint64_t end_us = fixture->now_us + ms * MS; fixture->now_us < end_us;) {
        fixture->now_us += MS;
        if (timer->due_us != 0 && timer->due_us <= fixture->now_us) {
            timer->due_us = 0;
            timer->fire(timer);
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
static const struct request_verb getting = { .start = start_get };
static const struct request_verb *const table[] = {
    [VERB_GET] = &getting, [VERB_PUT] = &writing, [VERB_SCAN] = &paging
};

/* --- The senders */

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
}

static void init_sender(struct sender *sender, const char *user)
{
    request_origin_init(&sender->origin, on_answer, NULL, NULL);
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
    fixture->topology.feature_level = LEVEL_0_3;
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
        TEST(the_share_the_total_and_the_reserve),
    };
    cmocka_set_message_output(CM_OUTPUT_TAP);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
