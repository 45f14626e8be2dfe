/* Tests fetch/store_fetch.h with a page cache whose missing pages are unreadable. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "store/store_private.h"
#include "store/txn/command_txn.h"
#include "store/txn/txn_table.h"

#include "../history/history_fixture.h"
#include "cold_fixture.h"

enum { KEYS = 1500, KEY_BYTES = 200 };

static struct store_wait waiter;
static unsigned wakes;

/* --- The store */

static struct span key_of(unsigned number)
{
    static char key[KEY_BYTES + 1];
    snprintf(key, sizeof key, "%0*u", KEY_BYTES, number);
    return span_of_string(key);
}

static struct span value_of(unsigned number)
{
    static const char zeroes[40000];
    return span_of(zeroes, number % 100 == 0 ? sizeof zeroes : number % 300);
}

static void on_ready(struct store_wait *wait)
{
    wakes++;
}

/* The even numbers below 2 * KEYS are keys. */
static int setup(void **state)
{
    fixture_init(&fixture);
    fixture.config.level = LEVEL_0_4;
    fixture.env.env.page_cache = &cold_cache;
    fixture_open(&fixture);
    for (unsigned i = 0; i < 2 * KEYS; i += 2) {
        fixture_apply(&fixture, (struct command){
                                    .type = COMMAND_PUT, .key = key_of(i), .value = value_of(i) });
    }
    fixture_flush(&fixture);
    waiter = (struct store_wait){ .ready = on_ready };
    memset(is_missing, false, sizeof is_missing);
    loads_fail = false;
    wakes = releases = load_us = 0;
    return 0;
}

static int teardown(void **state)
{
    assert_int_equal(fixture.damaged + fixture.failed, 0);
    fixture_fini(&fixture);
    return 0;
}

static void expect_get(unsigned number)
{
    struct record record;
    int status;
    do {
        store_fetch_begin(fixture.store, &waiter);
        status = store_get(fixture.replica, key_of(number), &record, NULL);
    } while (must_repeat(status));
    assert_int_equal(status, number % 2 ? ERR_NOT_FOUND : 0);
    assert_true(status != 0 || span_equal(record.value, value_of(number)));
}

static int try_scan(unsigned at, bool reverse, unsigned count)
{
    struct span open = span_of(NULL, 0), key;
    struct store_cursor *cursor = NULL;
    struct record record;
    int status = store_cursor_open(fixture.replica, reverse ? open : key_of(at),
                                   reverse ? key_of(at) : open, reverse, &cursor, NULL);
    unsigned next = at + at % 2 - (reverse ? 2 : 0);
    for (; status >= 0 && count > 0; count--, next = reverse ? next - 2 : next + 2) {
        status = store_cursor_next(cursor, &key, &record, NULL);
        assert_true(status == ERR_COLD || (status == 1 && span_equal(key, key_of(next)) &&
                                           span_equal(record.value, value_of(next))));
    }
    store_cursor_close(cursor);
    return status;
}

static void expect_scan(unsigned at, bool reverse, unsigned count, struct store_forecast forecast)
{
    do {
        store_fetch_begin(fixture.store, &waiter);
        store_fetch_forecast(fixture.store, &forecast);
    } while (must_repeat(try_scan(at, reverse, count)));
}

static struct store_result apply(struct command command)
{
    command.time = ++fixture.time;
    struct blob *blob = command_pack(&command);
    uint64_t index = store_replica_applied(fixture.replica) + 1;
    struct store_result result;
    struct err err;
    do {
        store_fetch_begin(fixture.store, &waiter);
    } while (must_repeat(store_apply(fixture.replica, index, blob, &result, &err)));
    assert_int_equal(store_replica_applied(fixture.replica), index);
    blob_unref(blob);
    return result;
}

/* --- Tests */

static void reads_touch_no_missing_page(void **state)
{
    for (unsigned at = 100; at < 700; at++) {
        evict();
        expect_get(at);
        evict();
        expect_scan(at, false, 12, (struct store_forecast){ 0 });
        evict();
        expect_scan(at, true, 12, (struct store_forecast){ 0 });
    }
    assert_true(wakes >= 3 * 600);
}

static void a_forecast_saves_fetches(void **state)
{
    evict();
    expect_scan(0, false, KEYS, (struct store_forecast){ 0 });
    unsigned unforecast = wakes;
    wakes = 0;
    evict();
    expect_scan(0, false, KEYS,
                (struct store_forecast){ .cursors = 1, .records = KEYS, .value_bytes = 4 << 20 });
    assert_in_range(wakes, 1, unforecast / 2);
}

static void a_cached_scan_asks_about_blocks(void **state)
{
    struct store_forecast forecast = { .cursors = 1, .records = KEYS, .value_bytes = 4 << 20 };
    fixture.env.now_us += 1000000;
    questions = 0;
    expect_scan(0, false, KEYS, (struct store_forecast){ 0 });
    unsigned singly = questions;
    fixture.env.now_us += 1000000;
    questions = 0;
    expect_scan(0, false, KEYS, forecast);
    assert_in_range(questions, 1, singly / 2);
    assert_int_equal(wakes, 0);

    for (unsigned at = 2; at < 2 * KEYS; at += 100) { /* one leaf is missing in its block */
        struct record record;
        assert_int_equal(store_get(fixture.replica, key_of(at), &record, NULL), 0);
        size_t leaf = page_of(record.value.data);
        set_missing(leaf, leaf + 1, true);
        fixture.env.now_us += 60000000;
        store_turn_end(fixture.store);
        wakes = 0;
        expect_scan(0, false, KEYS, forecast);
        assert_int_equal(wakes, 1);
    }
}

static void a_scrub_reads_ahead(void **state)
{
    struct store_scrub *scrub;
    int status = store_scrub_open(fixture.replica, &scrub, NULL);
    while (status == 0 && !store_scrub_is_complete(scrub)) {
        evict();
        store_scrub_step(scrub, 64 << 10, fixture_on_scrubbed, &status);
        fake_env_settle(&fixture.env);
    }
    assert_int_equal(status, 0);
    store_scrub_close(scrub);
}

static void a_replica_snapshot_reads_ahead(void **state)
{
    struct store_image *image;
    struct buf chunk = { 0 };
    assert_int_equal(store_image_open(fixture.replica, &image, NULL), 0);
    evict();
    assert_int_equal(store_image_read(image, span_of("", 0), 512 << 10, &chunk, NULL), 0);
    assert_true(chunk.size >= 512 << 10);
    buf_fini(&chunk);
    store_image_close(image);
}

static void scan_often(bool is_bulk)
{
    struct store_forecast forecast = { 1, KEYS, 4 << 20, is_bulk };
    for (int i = 0; i < 3; i++) {
        evict();
        expect_scan(0, false, KEYS, forecast);
    }
}

/* The slow disk shrinks the window, so that these few pages fill several (J2, J3). */
static void only_bulk_reads_release_their_pages(void **state)
{
    load_us = 2000000;
    scan_often(true);
    assert_true(releases > 0);
    releases = 0;
    scan_often(false);
    assert_int_equal(releases, 0);
}

static void a_write_waits_for_its_old_record(void **state)
{
    evict();
    assert_true(apply((struct command){ .type = COMMAND_DELETE, .key = key_of(200) }).existed);
    assert_true(wakes > 0);
}

static void a_delayed_piece_counts_once(void **state)
{
    struct txn_id id = { { 1, 2 }, 7 };
    uint8_t value[TXN_PIECE_HEAD_BYTES + 10] = { 0 };
    struct command piece = { .type = COMMAND_STAGE,
                             .feature_level = LEVEL_0_4,
                             .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                             .value = span_of(value, sizeof value) };
    txn_id_pack(&id, value);
    fixture_apply(&fixture, piece);
    fixture_flush(&fixture);
    evict();
    put_u32(value + TXN_ID_BYTES, 1);
    apply(piece);
    assert_true(wakes > 0);
    assert_int_equal(txn_table_find_staged(fixture.replica->txns, &id)->bytes, 20);
}

static void write_all_keys(uint8_t kind, uint64_t number)
{
    struct buf part = { 0 };
    history_begin_part(&part, TXN_ALONE, 0);
    for (unsigned i = 0; i < 2 * KEYS; i += 2) {
        history_add_item(&part, (struct batch_item){ .kind = kind, .key = key_of(i) });
    }
    assert_int_equal(apply(history_part_command(&part, number)).status, 0);
    buf_fini(&part);
}

static void a_transaction_fetches_its_history_together(void **state)
{
    struct history_rule rule = { .keep_us = 1 };
    struct history_policy policy = { .generation = 1, .rules = &rule, .rule_count = 1 };
    struct buf room = { 0 };
    fixture_apply(&fixture, history_policy_command(policy, &room));
    buf_fini(&room);
    write_all_keys(BATCH_DELETE, 1);
    write_all_keys(BATCH_PUT, 2);
    fixture_flush(&fixture);
    evict();
    for (unsigned i = 0; i < 2 * KEYS; i += 2) { /* a replica fetches the records first */
        struct record record;
        do {
            store_fetch_begin(fixture.store, &waiter);
        } while (must_repeat(store_get(fixture.replica, key_of(i), &record, NULL)));
    }
    wakes = 0;
    write_all_keys(BATCH_DELETE, 3);
    assert_in_range(wakes, 1, STORE_FETCH_STALLS);
}

static void counting_keys_estimates(void **state)
{
    fixture_put(&fixture, "new", "1");
    evict();
    assert_in_range(store_replica_keys(fixture.replica), KEYS, KEYS + 1);
    assert_false(fake_env_work(&fixture.env));
}

static void a_read_blocks_if_fetching_does_not_help(void **state)
{
    loads_fail = true;
    expect_get(200);
    assert_int_equal(wakes, STORE_FETCH_STALLS);
}

static void reads_block_if_the_layout_is_unknown(void **state)
{
    loads_fail = true;
    fixture.store->map.begin = 0; /* as store_map_find leaves it */
    expect_get(200);
    expect_scan(0, false, KEYS, (struct store_forecast){ .cursors = 1, .records = KEYS });
    assert_int_equal(wakes, 0);
}

static void closing_wakes_nobody(void **state)
{
    evict();
    store_fetch_begin(fixture.store, &waiter);
    store_fetch_key(fixture.replica, key_of(2));
    assert_true(store_fetch_end(fixture.store));
    fixture_close(&fixture);
    assert_false(store_is_awaited(&waiter));
    assert_int_equal(wakes, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(reads_touch_no_missing_page),
        TEST(a_forecast_saves_fetches),
        TEST(a_cached_scan_asks_about_blocks),
        TEST(a_scrub_reads_ahead),
        TEST(a_replica_snapshot_reads_ahead),
        TEST(only_bulk_reads_release_their_pages),
        TEST(a_write_waits_for_its_old_record),
        TEST(a_delayed_piece_counts_once),
        TEST(a_transaction_fetches_its_history_together),
        TEST(counting_keys_estimates),
        TEST(a_read_blocks_if_fetching_does_not_help),
        TEST(reads_block_if_the_layout_is_unknown),
        TEST(closing_wakes_nobody),
    };
    cmocka_set_message_output(CM_OUTPUT_TAP);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
