/* The table of holds: what a range covers, versions, malformed ranges, and the limits on memory. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/chunk_range.h"
#include "base/err.h"
#include "base/mem.h"
#include "request/large/hold_table.h"

#include <cmocka.h>

static struct hold_table table;
static struct mem_gate gate;
static uint64_t now_ms;
static uint8_t ranges[CHUNK_RANGES_HELD_MAX + 1][CHUNK_RANGE_BYTES];

static void pack(uint8_t *range, uint8_t upload, uint32_t first, uint32_t count)
{
    memset(range, upload, REFERENCE_UPLOAD_BYTES);
    put_u32(range + REFERENCE_UPLOAD_BYTES, first);
    put_u32(range + CHUNK_KEY_BYTES, count);
}

/* The ranges are the chunks 10 to 14, 20 to 24 and so on, of upload 1. */
static int begin(void **state)
{
    hold_table_init(&table, 7);
    now_ms = 1000;
    for (uint32_t i = 0; i <= CHUNK_RANGES_HELD_MAX; i++) {
        pack(ranges[i], 1, 10 * (i + 1), 5);
    }
    return 0;
}

static int end(void **state)
{
    hold_table_fini(&table);
    return 0;
}

enum { OMITTED = -1 };

static int renew(const char *user, uint64_t id, uint64_t version, int count)
{
    struct span sent = span_of(ranges, count > 0 ? (size_t)count * CHUNK_RANGE_BYTES : 0);
    struct hold_renewal renewal = { user, id, version, now_ms, count == OMITTED, sent };
    struct chunk_holder *holder;
    return hold_table_renew(&table, &gate, &renewal, &holder);
}

static bool is_held(uint8_t upload, uint32_t first, uint32_t count)
{
    uint8_t range[CHUNK_RANGE_BYTES];
    pack(range, upload, first, count);
    return hold_table_search(&table, span_of(range, sizeof range), now_ms) != 0;
}

static void test_overlaps(void **state)
{
    pack(ranges[3], 2, UINT32_MAX, UINT32_MAX);
    assert_int_equal(renew("", 1, 1, 4), 0);
    for (uint32_t i = 0; i < 50; i++) {
        assert_int_equal(is_held(1, i, 1), i >= 10 && i < 35 && i % 10 < 5);
    }
    assert_true(is_held(1, 15, 6) && is_held(1, 0, 100) && is_held(2, UINT32_MAX, 1));
    assert_false(is_held(1, 15, 5) || is_held(2, 0, 100) || is_held(3, 10, 1));
}

static void test_versions_and_age(void **state)
{
    assert_int_equal(renew("", 1, 1, OMITTED), ERR_NOT_FOUND);
    assert_int_equal(renew("", 1, 1, 1), 0);
    now_ms++;
    assert_false(is_held(1, 10, 1));
    assert_int_equal(renew("", 1, 1, OMITTED), 0);
    hold_table_expire(&table, now_ms);
    assert_true(is_held(1, 10, 1));
    assert_int_equal(renew("", 1, 2, 0), 0);
    assert_int_equal(renew("", 1, 1, 1), 0); /* a late relay */
    assert_false(is_held(1, 10, 1));
    hold_table_expire(&table, now_ms + 1);
    assert_int_equal(table.bytes, 0);
}

static void test_malformed_ranges(void **state)
{
    struct hold_renewal cut = { .user = "", .ranges = span_of(ranges, CHUNK_RANGE_BYTES - 1) };
    struct chunk_holder *holder;
    assert_int_equal(hold_table_renew(&table, NULL, &cut, &holder), ERR_BAD_REQUEST);
    assert_int_equal(renew("", 1, 1, CHUNK_RANGES_HELD_MAX + 1), ERR_BAD_REQUEST);
    static const uint8_t wrong[][3] = { { 1, 14, 1 }, { 1, 0, 1 }, { 0, 20, 1 }, { 1, 20, 0 } };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        pack(ranges[1], wrong[i][0], wrong[i][1], wrong[i][2]);
        assert_int_equal(renew("", 1, 1, 2), ERR_BAD_REQUEST);
    }
    assert_int_equal(table.bytes, 0);
}

static void test_another_user_releases_nothing(void **state)
{
    assert_int_equal(renew("alice", 1, 1, 1), 0);
    assert_int_equal(renew("bob", 1, 2, 0), 0);
    assert_true(is_held(1, 10, 1));
}

static void flood(const char *user, int count)
{
    int status = 0;
    for (uint64_t id = 1; status == 0 && id < 100000; id++) {
        status = renew(user, id, 1, count);
    }
    assert_int_equal(status, ERR_LIMIT);
}

static void test_floods(void **state)
{
    flood("bob", 0);
    assert_int_equal(table.bytes, HOLD_USER_BYTES);
    for (char user[] = "a"; user[0] < 'k'; user[0]++) {
        flood(user, 1000);
    }
    assert_int_equal(renew("alice", 1, 1, 1000), 0);
    assert_int_equal(renew("bob", 0, 1, 0), ERR_LIMIT);
    now_ms += HOLD_SILENCE_MS;
    assert_int_equal(renew("bob", 0, 1, 0), 0); /* in place of his own silent holders */
    assert_int_equal(renew("alice", 1, 1, OMITTED), 0);
    for (int i = 0; i < 200; i++) {
        char user[16];
        snprintf(user, sizeof user, "u%d", i);
        flood(user, 1000);
    }
    assert_in_range(table.bytes, HOLD_TABLE_BYTES - (1 << 20), HOLD_TABLE_BYTES);
}

static void test_no_memory(void **state)
{
    for (uint64_t n = 1; n <= 2; n++) {
        gate.refuse_in = n;
        assert_int_equal(renew("", 1, 1, 1), ERR_NO_MEMORY);
    }
    assert_int_equal(renew("", 1, 1, 1), 0);
    now_ms++;
    gate.refuse_in = 1;
    assert_int_equal(renew("", 1, 2, 2), ERR_NO_MEMORY);
    assert_true(is_held(1, 10, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_overlaps, begin, end),
        cmocka_unit_test_setup_teardown(test_versions_and_age, begin, end),
        cmocka_unit_test_setup_teardown(test_malformed_ranges, begin, end),
        cmocka_unit_test_setup_teardown(test_another_user_releases_nothing, begin, end),
        cmocka_unit_test_setup_teardown(test_floods, begin, end),
        cmocka_unit_test_setup_teardown(test_no_memory, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
