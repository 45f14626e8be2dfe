/* Bulk links and progress (client/transport/bulk.c), on a fake cluster behind a slow network. The
 * connections share its bandwidth equally, and each delivers its bytes in order. */
#include "fake_cluster.h"

#include "client/core_private.h"
#include "client/transport/bulk.h"
#include "wire/bulk_mark.h"

enum { LINKS = 512, TICK_US = 10 * 1000, MIB = 1 << 20, FIVE_MBIT = 625 * 1000, UP = 0, DOWN = 1 };

static struct network {
    struct fake *fake;
    size_t bytes_per_second; /* in each direction */
    size_t proxy_bytes;      /* that a proxy acknowledges before it has passed them on */
    struct {
        struct buf bytes;
        size_t at;
    } queues[2][LINKS];
    int bulk_hellos, puts;
} network;

static size_t queued(int direction, uint64_t link)
{
    return network.fake->links[link].is_open
               ? network.queues[direction][link].bytes.size - network.queues[direction][link].at
               : 0;
}

static void slow_send(void *ctx, uint64_t link, const struct span *parts, size_t count)
{
    assert_true(link < LINKS);
    for (size_t i = 0; i < count; i++) {
        buf_append_span(&network.queues[UP][link].bytes, parts[i]);
    }
}

static uint64_t slow_backlog(void *ctx, uint64_t link)
{
    size_t held = network.proxy_bytes, step = held / 3; /* its window opens in large steps */
    size_t left = queued(UP, link) > held ? queued(UP, link) - held : 0;
    return step == 0 ? left : (left + step - 1) / step * step;
}

static void carry(int direction)
{
    size_t busy = 0;
    for (uint64_t link = 0; link < LINKS; link++) {
        busy += queued(direction, link) > 0;
    }
    for (uint64_t link = 0; link < LINKS && busy > 0; link++) {
        size_t share = network.bytes_per_second / (1000 * 1000 / TICK_US) / busy;
        size_t size = queued(direction, link) < share ? queued(direction, link) : share;
        if (size == 0) {
            continue;
        }
        struct span bytes = span_of(
            network.queues[direction][link].bytes.data + network.queues[direction][link].at, size);
        network.queues[direction][link].at += size;
        if (direction == UP) {
            fake_send(network.fake, link, &bytes, 1);
        } else {
            core_bytes(network.fake->core, link, bytes, network.fake->now_us);
        }
    }
}

/* Runs until *flag is set, or for at most this long. Returns the milliseconds that it took. */
static uint64_t run(const bool *flag, uint64_t most_ms)
{
    struct fake *fake = network.fake;
    uint64_t begin_us = fake->now_us;
    while (!(flag && *flag) && fake->now_us - begin_us < most_ms * 1000) {
        fake->now_us += TICK_US;
        carry(UP);
        for (size_t at; (at = fake_next_event(fake)) != SIZE_MAX;) {
            struct fake_event *event = &fake->events[at];
            if (event->kind != 2) {
                fake_deliver(fake, at);
                continue;
            }
            buf_append_span(&network.queues[DOWN][event->link].bytes, buf_span(&event->bytes));
            buf_fini(&event->bytes);
            *event = fake->events[--fake->event_count];
        }
        carry(DOWN);
        core_step(fake->core, fake->now_us);
    }
    return (fake->now_us - begin_us) / 1000;
}

static bool is_bulk_hello(const struct frame *frame)
{
    return frame->type == FRAME_HELLO &&
           memmem(frame->message.data, frame->message.size, BULK_SUFFIX, strlen(BULK_SUFFIX));
}

static int count_frames(struct fake *fake, int node, const struct frame *frame)
{
    network.bulk_hellos += is_bulk_hello(frame);
    network.puts += frame->verb == VERB_PUT;
    return FAKE_SERVE;
}

static int open_links(void)
{
    int count = 0;
    for (uint64_t link = 0; link < LINKS; link++) {
        count += network.fake->links[link].is_open;
    }
    return count;
}

static char *big;

static void submit(enum cairn_verb verb, const char *key, size_t size, struct fake_call *call)
{
    struct cairn_request request = fake_request(verb, key, NULL);
    request.value = size > 0 ? big : NULL;
    request.value_size = size;
    fake_submit(network.fake, &request, call);
}

static int finish(struct fake_call *call)
{
    run(&call->is_done, 200 * 1000);
    assert_true(call->is_done);
    int status = call->result.status;
    cairn_result_free(&call->result);
    return status;
}

static void assert_small_put_is_prompt(void)
{
    struct fake_call small;
    submit(CAIRN_PUT, "small", 1, &small);
    assert_in_range(run(&small.is_done, 10 * 1000), 0, 100);
    assert_int_equal(finish(&small), 0);
}

/* Node 0 leads all partitions, and the handle is connected to it. "big" has 7 MiB. */
static int set_up(void **state)
{
    static const struct core_transport slow = { fake_connect, slow_send, fake_close };
    struct fake *fake = fake_new();
    network = (struct network){ .fake = fake, .bytes_per_second = FIVE_MBIT };
    big = mem_zalloc(7UL * MIB);
    fake->core->transport = &slow;
    core_use_backlog(fake->core, slow_backlog);
    memset(fake->leaders, 0, sizeof fake->leaders);
    fake_store(fake, span_of_string("big"), span_of(big, 7UL * MIB));
    struct fake_call first;
    submit(CAIRN_PUT, "small", 1, &first);
    int status = finish(&first);
    fake->rule = count_frames;
    return status;
}

static int tear_down(void **state)
{
    fake_free(network.fake);
    for (size_t link = 0; link < LINKS; link++) {
        buf_fini(&network.queues[UP][link].bytes);
        buf_fini(&network.queues[DOWN][link].bytes);
    }
    mem_free(big);
    return 0;
}

static void a_slow_upload_is_sent_once_and_delays_nothing(void **state)
{
    struct fake_call put;
    submit(CAIRN_PUT, "big", 7UL * MIB, &put);
    run(NULL, 8000);
    assert_false(put.is_done);
    assert_in_range(core_bulk_idle_us(network.fake->core, network.fake->now_us), 0, 200 * 1000);
    assert_small_put_is_prompt();
    assert_int_equal(finish(&put), 0);
    assert_int_equal(network.puts, 2);
    assert_int_equal(network.fake->core->stats.retries, 0);
}

static void an_upload_through_a_proxy_is_sent_once(void **state)
{
    struct fake_call put;
    network.proxy_bytes = 4UL * FIVE_MBIT; /* between the link's patience and the timeout */
    submit(CAIRN_PUT, "big", 7UL * MIB, &put);
    assert_int_equal(finish(&put), 0);
    assert_int_equal(network.puts, 1);
    assert_int_equal(network.fake->core->stats.retries, 0);
}

static void a_request_behind_a_slow_upload_waits_for_it(void **state)
{
    struct fake_call first, second;
    submit(CAIRN_PUT, "big", 7UL * MIB, &first);
    run(NULL, 1000);
    submit(CAIRN_PUT, "big", MIB, &second);
    assert_int_equal(finish(&second), 0);
    assert_int_equal(finish(&first), 0);
    assert_int_equal(network.puts, 2);
}

static void a_download_of_known_size_is_read_once(void **state)
{
    struct fake_call get;
    submit(CAIRN_GET, "big", 0, &get);
    core_note_size(network.fake->core, get.id, 7UL * MIB);
    run(NULL, 100);
    assert_small_put_is_prompt();
    assert_int_equal(finish(&get), 0);
    assert_int_equal(network.fake->frames[VERB_GET], 1);
}

static void a_download_that_turns_out_large_changes_its_link(void **state)
{
    struct fake_call get;
    submit(CAIRN_GET, "big", 0, &get);
    run(NULL, 1000);
    assert_small_put_is_prompt();
    assert_int_equal(finish(&get), 0);
    assert_in_range(network.fake->core->stats.bytes_received, 7 * MIB, 8 * MIB);
}

static void a_link_with_row_locks_is_not_closed_for_a_download(void **state)
{
    struct link *link = route_node_link(network.fake->core, 0);
    uint64_t number = link->row_locks_number = link->number;
    struct fake_call get;
    submit(CAIRN_GET, "big", 0, &get);
    assert_int_equal(finish(&get), 0);
    assert_int_equal(link->number, number);
}

static void a_transfer_that_stops_times_out(void **state)
{
    for (int i = 0; i < 2; i++) {
        struct fake_call call;
        network.bytes_per_second = FIVE_MBIT;
        run(NULL, 10 * 1000);
        submit(i == 0 ? CAIRN_GET : CAIRN_PUT, "big", i == 0 ? 0 : 7UL * MIB, &call);
        run(NULL, 8000);
        network.bytes_per_second = 0;
        assert_in_range(run(&call.is_done, 60 * 1000), 4000, 5500);
        assert_int_not_equal(finish(&call), 0);
    }
}

static int refuse_puts(struct fake *fake, int node, const struct frame *frame)
{
    network.puts += frame->verb == VERB_PUT;
    return frame->verb == VERB_PUT ? ERR_BUSY : FAKE_SERVE;
}

static void an_upload_that_is_always_refused_ends(void **state)
{
    struct fake_call put;
    network.fake->rule = refuse_puts;
    submit(CAIRN_PUT, "big", 4UL * MIB, &put);
    assert_int_equal(finish(&put), ERR_BUSY);
    assert_int_equal(network.puts, CORE_RENEWALS_MAX + 1);
}

static void an_idle_bulk_link_is_closed(void **state)
{
    struct fake_call put;
    int before = open_links();
    for (int i = 1; i <= 2; i++) {
        submit(CAIRN_PUT, "small", MIB, &put);
        assert_int_equal(finish(&put), 0);
        assert_int_equal(network.bulk_hellos, i);
        assert_int_equal(open_links(), before + 1);
        run(NULL, BULK_IDLE_US / 1000 + 200);
        assert_int_equal(open_links(), before);
    }
    assert_int_equal(network.fake->core->stats.reconnects, 0);
}

static int drop_bulk_hellos(struct fake *fake, int node, const struct frame *frame)
{
    return is_bulk_hello(frame) ? FAKE_DROP : FAKE_SERVE;
}

static void bulk_data_gets_through_where_only_one_connection_does(void **state)
{
    struct fake_call put;
    network.fake->rule = drop_bulk_hellos;
    submit(CAIRN_PUT, "small", MIB, &put);
    assert_int_equal(finish(&put), 0);
}

static void on_page(void *arg, int status)
{
    *(bool *)arg = true;
}

static void scan_one_entry(const char *prefix)
{
    struct fake *fake = network.fake;
    struct cairn_scan_options options = { .prefix = prefix, .prefix_size = strlen(prefix) };
    struct core_scan *scan;
    struct cairn_entry entry;
    assert_int_equal(core_scan_open(fake->core, &options, fake->now_us, &scan), 0);
    bool is_fetched = false;
    assert_int_equal(cursor_fetch(core_scan_cursor(scan), on_page, &is_fetched, fake->now_us), 0);
    run(&is_fetched, 60 * 1000);
    assert_int_equal(core_scan_try(scan, &entry), 1);
    core_scan_close(scan);
}

static void a_slow_page_of_a_scan_arrives(void **state)
{
    scan_one_entry("big");
    assert_in_range(network.fake->core->stats.bytes_received, 7 * MIB, 8 * MIB);
}

static void a_small_scan_uses_a_bulk_link_only_beside_row_locks(void **state)
{
    scan_one_entry("small");
    assert_int_equal(network.bulk_hellos, 0);
    struct link *link = route_node_link(network.fake->core, 0);
    link->voucher_number = link->row_locks_number = link->number;
    scan_one_entry("small");
    assert_int_equal(network.bulk_hellos, 1);
}

static void put_chunk(void)
{
    struct fake_call call = { 0 };
    struct core_question put = { .verb = CAIRN_PUT,
                                 .space = CAIRN__V1__SPACE__CHUNKS,
                                 .key = span_of_string("small"),
                                 .value = span_of(big, MIB) };
    assert_int_equal(call_submit_question(network.fake->core, &put, fake_done, &call, NULL), 0);
    assert_int_equal(finish(&call), 0);
}

static void the_window_follows_the_bandwidth(void **state)
{
    put_chunk();
    assert_int_equal(bulk_window(network.fake->core), 1);
    network.bytes_per_second = 100UL * MIB;
    for (int i = 0; i < 3; i++) {
        put_chunk();
    }
    assert_int_equal(bulk_window(network.fake->core), 8);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_slow_upload_is_sent_once_and_delays_nothing),
        TEST(an_upload_through_a_proxy_is_sent_once),
        TEST(a_request_behind_a_slow_upload_waits_for_it),
        TEST(a_download_of_known_size_is_read_once),
        TEST(a_download_that_turns_out_large_changes_its_link),
        TEST(a_link_with_row_locks_is_not_closed_for_a_download),
        TEST(a_transfer_that_stops_times_out),
        TEST(an_upload_that_is_always_refused_ends),
        TEST(an_idle_bulk_link_is_closed),
        TEST(bulk_data_gets_through_where_only_one_connection_does),
        TEST(a_slow_page_of_a_scan_arrives),
        TEST(a_small_scan_uses_a_bulk_link_only_beside_row_locks),
        TEST(the_window_follows_the_bandwidth),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
