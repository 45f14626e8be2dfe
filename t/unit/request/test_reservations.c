/* Tests when the rename of a directory delays other writers, and that the delay is bounded. */
#include "request/txn/reservations.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "base/batch_note.h"

enum { MOVER = 1, RIVAL, WRITER };

static struct reservations table;
static uint64_t now_us, number;

static int reset(void **state)
{
    table.count = 0;
    return 0;
}

static struct txn_id attempt(uint64_t session, const char *from, int times)
{
    struct batch_note note = { .from = span_of_string(from), .to = span_of_string("new/") };
    struct txn_id id = { .session.low = session };
    for (int i = 0; i < times; i++) {
        id.number = ++number;
        reservations_note_attempt(&table, &id, &note, now_us);
        reservations_note_attempt(&table, &id, &note, now_us); /* in a second partition */
    }
    return id;
}

static bool waits(uint64_t session, const char *key)
{
    return reservations_delay(&table, (struct session_id){ .low = session }, span_of_string(key),
                              now_us);
}

static bool settle(struct txn_id id, enum txn_verdict verdict)
{
    uint8_t value[TXN_SETTLED_BYTES];
    txn_settled_pack(&id, verdict, value);
    struct command command = { .type = COMMAND_SETTLE, .value = span_of(value, sizeof value) };
    return reservations_note_applied(&table, &command);
}

static void test_writers_wait_until_the_commit(void **state)
{
    attempt(MOVER, "d/", RESERVATION_ATTEMPTS - 1);
    assert_false(waits(WRITER, "d/f"));
    assert_false(settle(attempt(MOVER, "d/", 1), TXN_ABORTED));
    assert_true(waits(WRITER, "d/f") && waits(WRITER, "new/f"));
    assert_false(waits(WRITER, "dd/f") || waits(MOVER, "d/f"));

    struct txn_id rival = attempt(RIVAL, "d/", 1);
    assert_false(waits(RIVAL, "d/f"));
    assert_true(settle(rival, TXN_COMMITTED));
    assert_int_equal(table.count, 0);
}

static void test_nobody_extends_a_reservation(void **state)
{
    attempt(MOVER, "d/", RESERVATION_ATTEMPTS);
    now_us += RESERVATION_US - 1;
    attempt(MOVER, "d/", 1);
    assert_true(waits(WRITER, "d/e/f"));
    now_us++;
    for (int i = 1; i <= 2 * RESERVATIONS_MAX; i++) {
        attempt(WRITER + i, "d/e/", RESERVATION_ATTEMPTS);
    }
    assert_int_equal(table.count, RESERVATIONS_MAX);
    assert_false(waits(WRITER, "d/e/f"));

    now_us += RESERVATION_PAUSE_US;
    attempt(MOVER, "d/", 1);
    assert_true(waits(WRITER, "d/e/f"));
    now_us += RESERVATION_FORGET_US;
    assert_false(waits(WRITER, "d/e/f"));
    assert_int_equal(table.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_writers_wait_until_the_commit, reset),
        cmocka_unit_test_setup(test_nobody_extends_a_reservation, reset),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
