/* Tests which handshakes a node accepts, and which peers it dials. The cases are a restarted peer,
 * a duplicate of a live one, an unexpected one, one with a new address, and a silent one. The test
 * replaces wire/conn.c and the clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "peer/peer_link.h"

enum { SILENCE_US = 300000, TICK_US = 50000, SECOND_US = 1000000 };

/* --- Connections */

struct conn {
    const struct conn_events *events;
    void *ctx;
    bool is_closed;
    int32_t told; /* status of the last handshake message */
    unsigned greetings;
    char address[32];
};

static struct conn conns[64];
static size_t conn_count;

static struct conn *make_conn(const char *address)
{
    assert_true(conn_count < sizeof conns / sizeof *conns);
    struct conn *conn = &conns[conn_count++];
    *conn = (struct conn){ .told = INT32_MAX };
    strncpy(conn->address, address, sizeof conn->address - 1);
    return conn;
}

int conn_connect(struct env *env, const char *address, const struct conn_events *events, void *ctx, struct conn **out, struct err *err)
{
    *out = make_conn(address);
    conn_attach(*out, events, ctx);
    return 0;
}

void conn_attach(struct conn *conn, const struct conn_events *events, void *ctx)
{
    conn->events = events;
    conn->ctx = ctx;
}

void conn_send(struct conn *conn, const struct frame *frame, struct blob *payload_blob)
{
    conn->told = frame->status;
    conn->greetings++;
}

void conn_send_pieces(struct conn *conn, const struct frame *frame, const struct conn_piece *pieces, size_t count)
{
    fail();
}

bool conn_try_send_pieces(struct conn *conn, const struct frame *frame, const struct conn_piece *pieces, size_t count)
{
    fail();
    return false;
}

size_t conn_out_bytes(const struct conn *conn)
{
    return 0;
}

const char *conn_peer(const struct conn *conn)
{
    return conn->address;
}

void conn_close(struct conn *conn)
{
    conn->is_closed = true;
}

/* --- Time */

static uint64_t now_us;
static struct env_timer *timers[8];

static uint64_t fake_now_us(struct env *env)
{
    return now_us;
}

static void fake_timer_stop(struct env *env, struct env_timer *timer)
{
    for (size_t i = 0; i < sizeof timers / sizeof *timers; i++) {
        timers[i] = timers[i] == timer ? NULL : timers[i];
    }
    timer->due_us = 0;
}

static void fake_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_us)
{
    size_t at = 0;
    fake_timer_stop(env, timer);
    while (timers[at]) {
        at++;
    }
    timer->due_us = now_us + delay_us;
    timers[at] = timer;
}

static const struct env_ops ops = { .now_us = fake_now_us, .timer_start = fake_timer_start, .timer_stop = fake_timer_stop };
static struct env env = { .ops = &ops };

static void pass(uint64_t us)
{
    for (uint64_t end_us = now_us + us; now_us < end_us;) {
        now_us += TICK_US;
        for (size_t i = 0; i < sizeof timers / sizeof *timers; i++) {
            struct env_timer *timer = timers[i];
            if (timer && timer->due_us <= now_us) {
                fake_timer_stop(&env, timer);
                timer->fire(timer);
            }
        }
    }
}

/* --- The node, which accepts every peer */

static bool on_greet(void *ctx, struct peer_link *link, const char *refusal, struct buf *message)
{
    return true;
}

static int on_judge(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello, int refusal, struct err *err)
{
    return refusal ? err_set(err, refusal, "refused") : 0;
}

static void on_greeted(void *ctx, struct peer_link *link, const Cairn__V1__Hello *hello)
{
    if (!link->peer.conn) {
        peer_link_open(link);
    }
}

static void on_lost(void *ctx, struct peer_link *link, bool was_open)
{
}

static void on_time(void *ctx, uint64_t time)
{
}

static void on_line(void *ctx, enum logger_level level, const char *line)
{
}

static const struct peer_link_events events = {
    .greet = on_greet, .judge = on_judge, .greeted = on_greeted, .time = on_time, .lost = on_lost
};
static struct logger logger = { .level = LOGGER_ERROR, .write = on_line };
static const struct hlc hlc = { .time = 1 };

/* Sets up node m with two peers: a dials m, and m dials z. */
static int setup(void **state)
{
    struct peer_links *links = MEM_NEW(struct peer_links);
    *links = (struct peer_links){ .env = &env, .logger = &logger, .hlc = &hlc, .silence_us = SILENCE_US, .events = &events };
    now_us = SECOND_US;
    conn_count = 0;
    memset(timers, 0, sizeof timers);
    peer_links_add(links, "m", "a", "a:1");
    peer_links_add(links, "m", "z", "z:1");
    *state = links;
    return 0;
}

static int teardown(void **state)
{
    peer_links_fini(*state);
    mem_free(*state);
    return 0;
}

/* Sends a handshake from a process of node a. Returns the status of the response. */
static int greet_from(struct peer_links *links, uint64_t boot_id, const char *address)
{
    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    uint8_t packed[128];
    hello.name = "a";
    hello.node_id = 5;
    hello.boot_id = boot_id;
    hello.address = (char *)address;
    assert_true(cairn__v1__hello__get_packed_size(&hello) <= sizeof packed);
    struct frame frame = { .type = FRAME_HELLO, .message = span_of(packed, cairn__v1__hello__pack(&hello, packed)) };
    struct conn *conn = make_conn("caller");
    bool is_accepted = peer_links_accept(links, conn, &frame);
    assert_int_equal(is_accepted, conn->told == 0);
    assert_int_equal(links->items[0]->conn == conn, is_accepted);
    return conn->told;
}

/* --- Tests */

static void a_process_follows_a_dead_one(void **state)
{
    struct peer_links *links = *state;
    assert_int_equal(greet_from(links, 1, ""), 0);
    pass(SILENCE_US);
    assert_int_equal(greet_from(links, 2, ""), 0);
    assert_true(conns[0].is_closed);
}

/* The first process died unnoticed, and was heard from only a moment ago. */
static void at_once_it_waits_until_the_dead_one_is_silent(void **state)
{
    struct peer_links *links = *state;
    assert_int_equal(greet_from(links, 1, ""), 0);
    unsigned attempts = 0;
    for (int status = ERR_BUSY; status != 0; attempts++) {
        pass(2 * TICK_US);
        status = greet_from(links, 2, "");
        assert_true(status == 0 || status == ERR_BUSY);
    }
    assert_int_equal(attempts, SILENCE_US / (2 * TICK_US));
}

static void a_copy_of_one_that_lives_is_refused(void **state)
{
    struct peer_links *links = *state;
    assert_int_equal(greet_from(links, 1, ""), 0);
    int status = ERR_BUSY;
    for (uint64_t begin_us = now_us; status == ERR_BUSY; status = greet_from(links, 2, "")) {
        assert_true(now_us - begin_us <= 2 * SECOND_US);
        pass(2 * TICK_US);
        links->items[0]->heard_us = now_us;
    }
    assert_int_equal(status, ERR_ALREADY_RUNS);
    assert_ptr_equal(links->items[0]->conn, &conns[0]);
    assert_false(conns[0].is_closed);
}

static void the_same_process_may_call_again(void **state)
{
    struct peer_links *links = *state;
    assert_int_equal(greet_from(links, 1, ""), 0);
    assert_int_equal(greet_from(links, 1, ""), 0);
}

static void who_is_to_call_is_called_when_it_does_not(void **state)
{
    struct peer_links *links = *state;
    for (size_t i = 0; i < links->count; i++) {
        peer_link_dial(links->items[i]);
    }
    pass(SECOND_US);
    for (size_t i = 0; i < conn_count; i++) {
        assert_string_equal(conns[i].address, "z:1");
    }
    pass(SECOND_US);
    bool is_called = false;
    for (size_t i = 0; i < conn_count; i++) {
        is_called |= strcmp(conns[i].address, "a:1") == 0;
    }
    assert_true(is_called);
}

/* Its peers still dial the old address, and it must get their record of its votes before it can
 * vote. */
static void who_has_moved_calls_all_at_once(void **state)
{
    struct peer_links *links = *state;
    links->has_moved = true;
    for (size_t i = 0; i < links->count; i++) {
        peer_link_dial(links->items[i]);
    }
    pass(TICK_US);
    bool is_called = false;
    for (size_t i = 0; i < conn_count; i++) {
        is_called |= strcmp(conns[i].address, "a:1") == 0;
    }
    assert_true(is_called);
}

/* The address that the peer announced is tried first, and its old address second. */
static void one_that_moved_is_called_where_it_is(void **state)
{
    struct peer_links *links = *state;
    struct peer_link *link = links->items[0];
    assert_int_equal(greet_from(links, 1, "a:2"), 0);
    assert_string_equal(link->address, "a:2");
    assert_string_equal(link->listed, "a:1");
    size_t before = conn_count;
    conns[0].events->on_close(conns[0].ctx, &conns[0], ERR_CLOSED, NULL);
    for (int i = 0; i < 2; i++) {
        pass(2 * SECOND_US);
        assert_true(conn_count == before + (size_t)i + 1);
        struct conn *conn = &conns[conn_count - 1];
        assert_string_equal(conn->address, i == 0 ? "a:2" : "a:1");
        conn->events->on_close(conn->ctx, conn, ERR_CONNECT, NULL);
    }
}

/* The last link takes the slot of the removed one. */
static void one_that_is_gone_is_called_no_more(void **state)
{
    struct peer_links *links = *state;
    struct peer_link *last = links->items[1];
    assert_int_equal(greet_from(links, 1, ""), 0);
    peer_link_end(links->items[0]);
    assert_true(conns[0].is_closed);
    peer_links_remove(links, links->items[0]);
    assert_int_equal(links->count, 1);
    assert_ptr_equal(links->items[0], last);
    assert_int_equal(last->slot, 0);
    size_t before = conn_count;
    pass(5 * SECOND_US);
    assert_int_equal(conn_count, before);
}

/* Otherwise a peer that lost power would go unnoticed on an idle connection. */
static void a_quiet_one_is_greeted_now_and_then(void **state)
{
    struct peer_links *links = *state;
    unsigned heard_ms = 0;
    assert_int_equal(greet_from(links, 1, ""), 0);
    assert_int_equal(conns[0].greetings, 1);
    for (; heard_ms < 10000; heard_ms += TICK_US / 1000) { /* an active peer needs no probe */
        pass(TICK_US);
        links->items[0]->heard_us = now_us;
        peer_links_nudge(links);
    }
    assert_int_equal(conns[0].greetings, 1);
    for (int i = 0; i < 10 * SECOND_US / TICK_US; i++) {
        pass(TICK_US);
        peer_links_nudge(links);
    }
    assert_int_equal(conns[0].greetings, 1 + 3);
    conns[0].events->on_close(conns[0].ctx, &conns[0], ERR_CLOSED, NULL);
    pass(4 * SECOND_US);
    peer_links_nudge(links); /* a disconnected peer is dialed, not probed */
    assert_int_equal(conns[0].greetings, 1 + 3);
}

/* Otherwise this node would claim for four seconds that it reaches a machine without power. */
static void a_node_that_a_peer_misses_is_probed(void **state)
{
    struct peer_links *links = *state;
    struct peer_link *missed = links->items[1];
    uint8_t packed[128], id[8];
    assert_int_equal(greet_from(links, 1, ""), 0);
    missed->node_id = 9;
    missed->conn = make_conn("z:1");
    peer_link_open(missed);

    Cairn__V1__Hello hello = CAIRN__V1__HELLO__INIT;
    hello.name = "a";
    put_u64(id, missed->node_id);
    hello.cannot_reach = (ProtobufCBinaryData){ sizeof id, id };
    struct frame probe = { .type = FRAME_HELLO, .request_id = 1 };
    probe.message = span_of(packed, cairn__v1__hello__pack(&hello, packed));
    for (int i = 0; i < 2; i++) {
        conns[0].events->on_frame(conns[0].ctx, &conns[0], &probe);
        assert_int_equal(missed->conn->greetings, 1);
    }
    pass(SECOND_US);
    assert_false(peer_link_works(missed));
}

static void assert_explained(const struct peer_link *link, const char *start)
{
    char text[sizeof link->failure];
    assert_false(peer_link_works(link));
    peer_link_explain(link, text, strlen(start) + 1);
    assert_string_equal(text, start);
}

/* A machine loses power, the kernel gives up on the connection, and the machine boots again. */
static void a_broken_link_is_explained(void **state)
{
    struct peer_links *links = *state;
    struct peer_link *link = links->items[0];
    assert_explained(link, "not connected yet");
    assert_int_equal(greet_from(links, 1, ""), 0);
    pass(3 * SECOND_US);
    peer_links_nudge(links);
    pass(SECOND_US);
    assert_explained(link, "no answer for 4000 ms on an open connection");
    pass(16 * SECOND_US);
    conns[0].events->on_close(link, &conns[0], ERR_CLOSED, "the connection was closed");
    assert_explained(link, "the connection was closed after 20000 ms without an answer");
    pass(2 * SECOND_US);
    assert_true(conns[1].is_closed);
    conns[1].events->on_close(link, &conns[1], 0, "closed by this side");
    assert_explained(link, "no answer to a connection attempt");
    pass(3 * SECOND_US / 2);
    conns[2].events->on_close(link, &conns[2], ERR_CONNECT, "no node could be reached");
    assert_explained(link, "cannot connect");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_process_follows_a_dead_one, setup, teardown),
        cmocka_unit_test_setup_teardown(at_once_it_waits_until_the_dead_one_is_silent, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_copy_of_one_that_lives_is_refused, setup, teardown),
        cmocka_unit_test_setup_teardown(the_same_process_may_call_again, setup, teardown),
        cmocka_unit_test_setup_teardown(who_is_to_call_is_called_when_it_does_not, setup, teardown),
        cmocka_unit_test_setup_teardown(who_has_moved_calls_all_at_once, setup, teardown),
        cmocka_unit_test_setup_teardown(one_that_moved_is_called_where_it_is, setup, teardown),
        cmocka_unit_test_setup_teardown(one_that_is_gone_is_called_no_more, setup, teardown),
        cmocka_unit_test_setup_teardown(a_node_that_a_peer_misses_is_probed, setup, teardown),
        cmocka_unit_test_setup_teardown(a_quiet_one_is_greeted_now_and_then, setup, teardown),
        cmocka_unit_test_setup_teardown(a_broken_link_is_explained, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
