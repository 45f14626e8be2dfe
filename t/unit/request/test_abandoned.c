/* Tests that a slow transaction keeps its locks while it makes progress, and a dead one does not. */
#include "request/txn/abandoned.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "base/batch.h"

enum { PARTITIONS = 16, ELSEWHERE = 3, SWEEP_MS = 50, SECOND_MS = 1000 };
enum { SESSION = 7, SLOW = 1, OTHER, PIECES };
enum { TWO_SECONDS_BYTES = 128 * 1000 };

static struct txn_table replicas[PARTITIONS];
static struct txn_setbacks setbacks;
static uint64_t session, now_ms;

static struct txn_table *table_at(const void *ctx, size_t partition)
{
    return partition == ELSEWHERE ? NULL : &replicas[partition];
}

static struct txn_tables tables = { .at = table_at,
                                    .partition_count = PARTITIONS,
                                    .setbacks = &setbacks };

static int set_up(void **state)
{
    for (size_t i = 0; i < PARTITIONS; i++) {
        txn_table_init(&replicas[i]);
    }
    setbacks = (struct txn_setbacks){ 0 };
    session = SESSION;
    now_ms = SECOND_MS;
    return 0;
}

static int tear_down(void **state)
{
    for (size_t i = 0; i < PARTITIONS; i++) {
        txn_table_fini(&replicas[i]);
    }
    return 0;
}

static struct txn_prepared *prepare(size_t partition, uint64_t number, size_t value_size)
{
    static const uint8_t zeroes[TWO_SECONDS_BYTES];
    uint8_t key = (uint8_t)('a' + number);
    struct batch_item item = { .kind = BATCH_PUT,
                               .key = span_of(&key, 1),
                               .value = span_of(zeroes, value_size) };
    struct blob *bytes = blob_new(TXN_PART_HEAD_BYTES + sizeof(uint32_t) + batch_item_size(&item));
    uint8_t *home = txn_part_begin(bytes->data, TXN_PREPARE, 1);
    put_u32(home, 1);
    batch_item_pack(home + sizeof(uint32_t), &item);
    struct txn_id id = { .session.low = session, .number = number };
    struct txn_prepared *prepared = txn_prepared_new(NULL, &id, number, bytes, blob_span(bytes));
    blob_unref(bytes);
    assert_non_null(prepared);
    txn_table_add(&replicas[partition], prepared);
    return prepared;
}

/* Sweeps for `ms`, and returns how many parts are abandoned at the end. */
static size_t pass(uint64_t ms)
{
    size_t count = 0;
    for (uint64_t end_ms = now_ms + ms; now_ms < end_ms; now_ms += SWEEP_MS) {
        count = 0;
        for (size_t i = 0; i < PARTITIONS; i++) {
            LIST_FOR(link, &replicas[i].prepared)
            {
                count += txn_is_abandoned(&tables, container_of(link, struct txn_prepared, link),
                                          now_ms);
            }
        }
    }
    return count;
}

static void each_new_part_renews_the_others(void **state)
{
    for (size_t i = PARTITIONS - 1; i > ELSEWHERE; i--) {
        prepare(i, SLOW, 1);
        assert_int_equal(pass(SECOND_MS - SWEEP_MS), 0);
    }
    assert_int_equal(pass(SECOND_MS / 4), PARTITIONS - 1 - ELSEWHERE);
}

static void another_transaction_renews_nothing(void **state)
{
    const struct txn_prepared *dead = prepare(1, SLOW, 1);
    assert_int_equal(pass(SECOND_MS / 2), 0);
    prepare(2, OTHER, TWO_SECONDS_BYTES);
    assert_int_equal(pass(SECOND_MS), 1);
    assert_true(dead->is_abandoned);
}

static void a_small_part_lasts_as_long_as_a_large_one(void **state)
{
    prepare(1, SLOW, 1);
    prepare(2, SLOW, TWO_SECONDS_BYTES);
    assert_int_equal(pass((uint64_t)3 * SECOND_MS), 0);
    assert_int_equal(pass(SECOND_MS / 4), 2);
}

static void a_small_part_waits_for_a_large_staged_one(void **state)
{
    struct txn_id pieces = { .session.low = SESSION, .number = PIECES };
    assert_true(txn_table_stage(&replicas[1], &pieces, 0, TWO_SECONDS_BYTES, 1));
    struct txn_prepared *small = prepare(2, SLOW, 1);
    small->part.is_staged = true;
    small->part.staged = PIECES;
    assert_int_equal(pass((uint64_t)3 * SECOND_MS), 0);
    assert_int_equal(pass(SECOND_MS / 4), 1);
}

/* Prepares two parts, and checks after how many seconds they are abandoned. */
static void expect_wait(uint64_t number, uint64_t seconds)
{
    const struct txn_prepared *first = prepare(1, number, 1), *second = prepare(2, number, 1);
    pass(seconds * SECOND_MS);
    assert_false(first->is_abandoned || second->is_abandoned);
    pass(SECOND_MS / 4);
    assert_true(first->is_abandoned && second->is_abandoned);
}

static void attempts_that_keep_being_abandoned_get_more_time(void **state)
{
    static const uint64_t seconds[] = { 1, 1, 2, 3, 3 };
    uint64_t number = 0;
    for (size_t i = 0; i < sizeof seconds / sizeof *seconds; i++) {
        expect_wait(++number, seconds[i]);
    }
    pass((uint64_t)10 * SECOND_MS);
    expect_wait(++number, 1);
}

/* A coordinator that dies leaves all transactions that a session had sent to it. */
static void concurrent_transactions_are_no_row(void **state)
{
    enum { CONCURRENT = 4 };
    for (uint64_t number = 1; number <= CONCURRENT; number++) {
        prepare(1, number, 1);
        pass(SWEEP_MS);
    }
    assert_int_equal(pass(SECOND_MS), CONCURRENT);
}

static void retries_of_concurrent_transactions_get_more_time(void **state)
{
    static const uint64_t seconds[] = { 1, 1, 2, 3 };
    for (uint64_t round = 0; round < sizeof seconds / sizeof *seconds; round++) {
        prepare(ELSEWHERE + 1, 2 * round + 1, 1);
        prepare(ELSEWHERE + 1, 2 * round + 2, 1);
        assert_int_equal(pass(seconds[round] * SECOND_MS), 2 * round);
        assert_true(pass(SECOND_MS / 4) > 2 * round);
        assert_int_equal(pass(SECOND_MS), 2 * round + 2);
    }
}

static void another_session_gets_no_more_time(void **state)
{
    expect_wait(1, 1);
    expect_wait(2, 1);
    session += TXN_SETBACK_SLOTS;
    expect_wait(3, 1);
}

static void an_election_ends_the_longer_wait(void **state)
{
    expect_wait(1, 1);
    expect_wait(2, 1);
    const struct txn_prepared *part = prepare(1, 3, 1);
    pass(SECOND_MS * 3 / 2);
    assert_false(part->is_abandoned);
    tables.changes++;
    pass(SWEEP_MS);
    assert_true(part->is_abandoned);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_new_part_renews_the_others, set_up, tear_down),
        cmocka_unit_test_setup_teardown(another_transaction_renews_nothing, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_small_part_lasts_as_long_as_a_large_one, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_small_part_waits_for_a_large_staged_one, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(attempts_that_keep_being_abandoned_get_more_time, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(concurrent_transactions_are_no_row, set_up, tear_down),
        cmocka_unit_test_setup_teardown(retries_of_concurrent_transactions_get_more_time, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(another_session_gets_no_more_time, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_election_ends_the_longer_wait, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
