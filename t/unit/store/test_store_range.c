/* Tests range conditions as a replica applies them: which changes they notice, what their locks
 * block, their limits, and that the locks survive a restart. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "store/txn/store_range.h"
#include "store/snapshot/store_snapshot.h"
#include "store/txn/txn_table.h"

#include "store_fixture.h"

enum { GROUP = 1, HOME = 9, UNNAMED = 100 };

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture->config.level = LEVEL_0_2;
    fixture_open(fixture);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    fixture_fini(*state);
    free(*state);
    return 0;
}

/* Summarizes [from, to) as a client does: in the snapshot, or in the present if that is NULL. */
static struct batch_range read_in(struct fixture *fixture, struct store_snapshot *snapshot,
                                  const char *from, const char *to)
{
    struct batch_range range = { GROUP, span_of_string(from), span_of_string(to), { 0 } };
    struct store_cursor *cursor;
    struct span key;
    struct record record;
    int rc = snapshot
                 ? store_snapshot_cursor(snapshot, fixture->replica, range.from, range.to, false,
                                         &cursor, NULL)
                 : store_cursor_open(fixture->replica, range.from, range.to, false, &cursor, NULL);
    assert_int_equal(rc, 0);
    while (store_cursor_next(cursor, &key, &record, NULL) == 1) {
        range_summary_add(&range.summary, key, record.version, record.value.size);
    }
    store_cursor_close(cursor);
    store_turn_end(fixture->store);
    return range;
}

static struct batch_range read_range(struct fixture *fixture, const char *from, const char *to)
{
    return read_in(fixture, NULL, from, to);
}

/* Returns the command for a part with `count` copies of the range, after a put of `written` unless
 * that is NULL. The command's value lies in *value. */
static struct command make_part(struct buf *value, uint64_t number, enum txn_stage stage,
                                const struct batch_range *range, size_t count, const char *written)
{
    uint8_t room[BATCH_RANGE_ROOM];
    txn_part_begin(buf_extend(value, TXN_PART_HEAD_BYTES), stage, stage != TXN_ALONE);
    if (stage != TXN_ALONE) {
        put_u32(buf_extend(value, sizeof(uint32_t)), HOME);
    }
    if (written) {
        struct batch_item put = { .kind = BATCH_PUT, .key = span_of_string(written) };
        batch_item_pack(buf_extend(value, batch_item_size(&put)), &put);
    }
    for (size_t i = 0; i < count; i++) {
        struct batch_item item = batch_range_pack(range, room);
        batch_item_pack(buf_extend(value, batch_item_size(&item)), &item);
    }
    return (struct command){ .type = COMMAND_TXN,
                             .feature_level = LEVEL_0_2,
                             .session = { 1, 2 },
                             .number = number,
                             .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                             .value = buf_span(value) };
}

/* With `number` 0, the transaction gets a number that no other has. */
static struct store_result apply(struct fixture *fixture, uint64_t number, enum txn_stage stage,
                                 const struct batch_range *range, size_t count, const char *written)
{
    struct buf value = { 0 };
    number = number ? number : UNNAMED + store_replica_applied(fixture->replica);
    struct store_result result =
        fixture_apply(fixture, make_part(&value, number, stage, range, count, written));
    buf_fini(&value);
    store_turn_end(fixture->store);
    return result;
}

static int check(struct fixture *fixture, struct batch_range range)
{
    return apply(fixture, 0, TXN_ALONE, &range, 1, NULL).status;
}

static int prepare(struct fixture *fixture, uint64_t number, struct batch_range range,
                   const char *written)
{
    return apply(fixture, number, TXN_PREPARE, &range, 1, written).status;
}

static void settle(struct fixture *fixture, uint64_t number, enum txn_verdict verdict)
{
    uint8_t packed[TXN_SETTLED_BYTES];
    txn_settled_pack(&(struct txn_id){ { 1, 2 }, number }, verdict, packed);
    fixture_apply(fixture,
                  (struct command){ .type = COMMAND_SETTLE,
                                    .feature_level = LEVEL_0_2,
                                    .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                    .value = span_of(packed, sizeof packed) });
}

static enum store_range_delay delay(struct fixture *fixture, enum txn_stage stage,
                                    struct batch_range range, uint64_t now_us)
{
    struct buf value = { 0 };
    struct command command = make_part(&value, 99, stage, &range, 1, NULL);
    enum store_range_delay found = store_range_delay(fixture->replica, &command, false, now_us);
    buf_fini(&value);
    return found;
}

/* Applies "+k" (put), "-k" (delete) and "~k" (setattr) for keys of one character. */
static void change(struct fixture *fixture, const char *changes)
{
    for (; *changes; changes += 2) {
        struct command command = { .type = changes[0] == '+'   ? COMMAND_PUT
                                           : changes[0] == '-' ? COMMAND_DELETE
                                                               : COMMAND_SETATTR,
                                   .key = span_of(changes + 1, 1) };
        command.attributes.mask = command.type == COMMAND_SETATTR ? ATTRIBUTE_MODE : 0;
        assert_int_equal(fixture_apply(fixture, command).status, 0);
    }
}

static void only_changes_in_the_range_count(void **state)
{
    static const struct {
        const char *changes;
        bool holds;
    } cases[] = {
        { "", true },    { "+a+f", true },  { "+d-d", true },  { "-d", true },
        { "+b", false }, { "+d", false },   { "+c", false },   { "~c", false },
        { "-c", false }, { "-c-e", false }, { "-c+d", false }, { "-c+c", false },
    };
    struct fixture *fixture = *state;
    for (size_t i = 0; i < 3 * (sizeof cases / sizeof cases[0]); i++) {
        change(fixture, "-b+c-d+e");
        if (i % 3 > 0) {
            fixture_flush(fixture);
        }
        struct batch_range range = read_range(fixture, "b", "f");
        change(fixture, cases[i / 3].changes);
        if (i % 3 > 1) {
            fixture_flush(fixture);
        }
        assert_int_equal(check(fixture, range), cases[i / 3].holds ? 0 : ERR_CONDITION_FAILED);
    }
}

static void a_failed_range_is_named_and_nothing_is_written(void **state)
{
    struct fixture *fixture = *state;
    struct batch_range all = read_range(fixture, "", "");
    struct record record;
    change(fixture, "+z");
    struct store_result result = apply(fixture, 1, TXN_DECIDE, &all, 1, "a");
    assert_int_equal(result.status, ERR_CONDITION_FAILED);
    assert_int_equal(result.version, 1); /* the second item */
    assert_int_equal(store_get(fixture->replica, span_of_string("a"), &record, NULL),
                     ERR_NOT_FOUND);
    all = read_range(fixture, "", "");
    all.group = GROUP + 1;
    assert_int_equal(check(fixture, all), ERR_WRONG_PARTITION);
}

/* The snapshot contains the highest version of the range, and the count stays the same. */
static void a_change_below_the_highest_version_counts(void **state)
{
    struct fixture *fixture = *state;
    change(fixture, "+a+b");
    assert_int_equal(apply(fixture, 1, TXN_PREPARE, NULL, 0, "a").status, 0);
    struct store_snapshot *snapshot = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(snapshot, &(struct txn_id){ { 1, 2 }, 1 }, 1));
    change(fixture, "+b");
    settle(fixture, 1, TXN_COMMITTED);
    assert_int_equal(check(fixture, read_in(fixture, snapshot, "a", "c")), ERR_CONDITION_FAILED);
    assert_int_equal(check(fixture, read_in(fixture, snapshot, "a", "b")), 0);
    store_snapshot_close(snapshot);
}

static void the_lock_is_shared_and_survives_a_restart(void **state)
{
    struct fixture *fixture = *state;
    change(fixture, "+c");
    struct batch_range range = read_range(fixture, "b", "f");
    assert_int_equal(prepare(fixture, 1, range, NULL), 0);
    assert_int_equal(prepare(fixture, 2, range, "x"), 0);
    assert_int_equal(prepare(fixture, 3, range, "d"), ERR_LOCKED);
    settle(fixture, 2, TXN_COMMITTED);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_false(store_is_locked(fixture->replica, span_of_string("c"), false, UINT64_MAX));
    assert_int_equal(fixture_put(fixture, "b", "1").status, ERR_LOCKED);
    assert_int_equal(fixture_delete(fixture, "c").status, ERR_LOCKED);
    assert_int_equal(apply(fixture, 4, TXN_ALONE, NULL, 0, "e").status, ERR_LOCKED);
    change(fixture, "+a+f");
    settle(fixture, 1, TXN_ABORTED);
    assert_false(store_has_txns(fixture->replica));
    change(fixture, "+b");
}

static void a_prepared_write_conflicts_with_other_ranges(void **state)
{
    struct fixture *fixture = *state;
    struct batch_range range = read_range(fixture, "b", "f");
    assert_int_equal(prepare(fixture, 1, range, "d"), 0); /* into its own range */
    assert_int_equal(check(fixture, range), ERR_LOCKED);
    assert_int_equal(prepare(fixture, 2, range, NULL), ERR_LOCKED);
    assert_int_equal(check(fixture, read_range(fixture, "d", "")), ERR_LOCKED);
    assert_int_equal(check(fixture, read_range(fixture, "", "d")), 0);
    assert_int_equal(check(fixture, read_range(fixture, "e", "")), 0);
    settle(fixture, 1, TXN_COMMITTED);
    assert_int_equal(check(fixture, range), ERR_CONDITION_FAILED);
}

static void the_cost_is_bounded(void **state)
{
    struct fixture *fixture = *state;
    char key[16];
    for (int i = 0; i < BATCH_RANGE_KEYS_MAX; i++) {
        snprintf(key, sizeof key, "k%d", i);
        fixture_put(fixture, key, "");
    }
    struct batch_range full = read_range(fixture, "k", "l"), empty = read_range(fixture, "a", "b");
    assert_int_equal(check(fixture, full), 0);
    size_t all = LIMIT_PARTITIONS_BASE; /* the fixture is the only partition of its cluster */
    assert_int_equal(apply(fixture, 0, TXN_ALONE, &full, all, NULL).status, 0);
    assert_int_equal(apply(fixture, 0, TXN_ALONE, &full, all + 1, NULL).status,
                     ERR_CONDITION_FAILED);
    assert_int_equal(apply(fixture, 0, TXN_ALONE, &empty, BATCH_RANGES_MAX + 1, NULL).status,
                     ERR_CONDITION_FAILED);
    uint64_t number = 1;
    for (; number <= STORE_RANGE_LOCKS_MAX / BATCH_RANGES_MAX; number++) {
        assert_int_equal(apply(fixture, number, TXN_PREPARE, &empty, BATCH_RANGES_MAX, NULL).status,
                         0);
    }
    assert_int_equal(prepare(fixture, number, empty, NULL), ERR_LOCKED);
    settle(fixture, 1, TXN_COMMITTED);
    assert_int_equal(prepare(fixture, number, empty, NULL), 0); /* the refusal was not remembered */
}

static void damage_stops_the_replica(void **state)
{
    struct fixture *fixture = *state;
    fixture_put(fixture, "a", "a value to damage");
    fixture_put(fixture, "0", "first");
    struct batch_range range = read_range(fixture, "", ""), none = { .group = GROUP };
    fixture_flush(fixture);
    assert_true(fixture_damage(fixture, "a value to damage") > 0);
    /* This check ends at the first key too many, before it reaches the damage. */
    assert_int_equal(check(fixture, none), ERR_CONDITION_FAILED);
    struct range_cost cost = { 0 };
    struct err err;
    int status;
    assert_int_equal(store_range_check(fixture->replica, &range, &cost, &status, &err),
                     ERR_CORRUPT);
    assert_true(store_replica_is_stopped(fixture->replica));
    store_turn_end(fixture->store);
}

static void a_waiting_write_delays_new_locks(void **state)
{
    struct fixture *fixture = *state;
    struct batch_range range = read_range(fixture, "b", "f");
    assert_int_equal(prepare(fixture, 1, range, NULL), 0);
    store_range_note_writer(fixture->replica, span_of_string("f"));
    assert_int_equal(delay(fixture, TXN_PREPARE, range, 0), STORE_RANGE_READY);
    store_range_note_writer(fixture->replica, span_of_string("c"));
    assert_int_equal(delay(fixture, TXN_PREPARE, range, 0), STORE_RANGE_CONTENDED);
    assert_int_equal(delay(fixture, TXN_DECIDE, range, 0), STORE_RANGE_READY); /* takes no lock */
    assert_int_equal(delay(fixture, TXN_PREPARE, read_range(fixture, "f", ""), 0),
                     STORE_RANGE_READY);
    settle(fixture, 1, TXN_COMMITTED);
    assert_int_equal(delay(fixture, TXN_PREPARE, range, 0), STORE_RANGE_READY);
}

static void a_patient_prepare_shares_no_range(void **state)
{
    struct fixture *fixture = *state;
    struct batch_range range = read_range(fixture, "b", "f");
    struct buf value = { 0 };
    struct command command = make_part(&value, 2, TXN_PREPARE, &range, 1, NULL);
    assert_int_equal(prepare(fixture, 1, range, NULL), 0);
    assert_int_equal(store_range_delay(fixture->replica, &command, true, 0), STORE_RANGE_CONTENDED);
    assert_int_equal(delay(fixture, TXN_PREPARE, range, 0), STORE_RANGE_CONTENDED);
    settle(fixture, 1, TXN_COMMITTED);
    assert_int_equal(store_range_delay(fixture->replica, &command, true, 0), STORE_RANGE_READY);
    buf_fini(&value);
}

static void an_expired_key_is_removed_first(void **state)
{
    const uint64_t later_us = UINT64_MAX / 2;
    struct fixture *fixture = *state;
    struct buf due = { 0 };
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .feature_level = LEVEL_0_2,
                                             .key = span_of_string("c"),
                                             .attributes = { .mask = ATTRIBUTE_EXPIRES,
                                                             .expires_at_us = 1000 } });
    struct batch_range range = read_range(fixture, "b", "f");
    assert_int_equal(delay(fixture, TXN_PREPARE, range, 0), STORE_RANGE_READY);
    assert_int_equal(delay(fixture, TXN_PREPARE, range, later_us), STORE_RANGE_EXPIRING);
    assert_int_equal(delay(fixture, TXN_PREPARE, read_range(fixture, "d", ""), later_us),
                     STORE_RANGE_READY);
    assert_true(store_take_due(fixture->replica, later_us, &due));
    struct command expire = { .type = COMMAND_EXPIRE,
                              .feature_level = LEVEL_0_2,
                              .value = buf_span(&due) };

    /* A prepare that precedes the removal in the log keeps the key until it is settled. */
    assert_int_equal(prepare(fixture, 1, range, NULL), 0);
    fixture_apply(fixture, expire);
    assert_int_equal(check(fixture, range), 0);
    assert_int_equal(delay(fixture, TXN_PREPARE, range, later_us), STORE_RANGE_CONTENDED);
    settle(fixture, 1, TXN_COMMITTED);
    fixture_apply(fixture, expire);
    assert_int_equal(check(fixture, range), ERR_CONDITION_FAILED);
    buf_fini(&due);
}

static void malformed_items_are_refused(void **state)
{
    uint8_t room[BATCH_RANGE_ROOM] = { 0 }, packed[2 * BATCH_RANGE_ROOM];
    struct batch_range range = { GROUP, span_of_string("ab"), { 0 }, { 0 } };
    struct batch_item sound = batch_range_pack(&range, room), unpacked;
    struct batch_item items[] = { sound, sound, sound, sound, sound, sound };
    items[1].key.size--;
    items[2].value.size--; /* ends inside `from` */
    items[3].value.size = BATCH_RANGE_HEAD_BYTES - 1;
    items[4].value.size += BATCH_RANGE_BOUND_BYTES + 1; /* `to` is too long */
    items[5].condition = BATCH_IF_PRESENT;
    for (size_t i = 0; i < sizeof items / sizeof items[0]; i++) {
        struct span rest = span_of(packed, (size_t)(batch_item_pack(packed, &items[i]) - packed));
        assert_int_equal(batch_next(&rest, &unpacked), i == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(only_changes_in_the_range_count, setup, teardown),
        cmocka_unit_test_setup_teardown(a_failed_range_is_named_and_nothing_is_written, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_change_below_the_highest_version_counts, setup, teardown),
        cmocka_unit_test_setup_teardown(the_lock_is_shared_and_survives_a_restart, setup, teardown),
        cmocka_unit_test_setup_teardown(a_prepared_write_conflicts_with_other_ranges, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_cost_is_bounded, setup, teardown),
        cmocka_unit_test_setup_teardown(damage_stops_the_replica, setup, teardown),
        cmocka_unit_test_setup_teardown(a_waiting_write_delays_new_locks, setup, teardown),
        cmocka_unit_test_setup_teardown(a_patient_prepare_shares_no_range, setup, teardown),
        cmocka_unit_test_setup_teardown(an_expired_key_is_removed_first, setup, teardown),
        cmocka_unit_test(malformed_items_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
