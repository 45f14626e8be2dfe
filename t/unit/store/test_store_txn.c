/* Tests transactions as a replica applies them: atomicity, locks and the requests that they block,
 * and outcomes that never change. All of it must survive flushes, restarts and replica
 * snapshots. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/batch.h"
#include "base/level_stored.h"
#include "store/txn/command_txn.h"
#include "store/snapshot/store_snapshot.h"
#include "store/txn/txn_table.h"

#include "store_fixture.h"

enum { HOME = 9, OTHER = 4 };

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture->config.level = LEVEL_TXN;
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

/* Adds an item: "+key=value" puts, "-key" deletes, "!key" requires absence, and "?key=value"
 * requires that value. */
static void add(struct buf *out, const char *word)
{
    const char *equals = strchr(word, '=');
    size_t key_size = equals ? (size_t)(equals - word - 1) : strlen(word) - 1;
    struct span value = span_of_string(equals ? equals + 1 : "");
    struct batch_item item = { .key = span_of(word + 1, key_size) };
    item.kind = word[0] == '+' ? BATCH_PUT : word[0] == '-' ? BATCH_DELETE : BATCH_CHECK;
    item.condition = word[0] == '!'   ? BATCH_IF_ABSENT
                     : word[0] == '?' ? BATCH_IF_VALUE
                                      : BATCH_ALWAYS;
    *(word[0] == '?' ? &item.expected : &item.value) = value;
    batch_item_pack(buf_extend(out, batch_item_size(&item)), &item);
}

static struct store_result apply(struct fixture *fixture, uint64_t number, enum txn_stage stage,
                                 const char *const *words)
{
    struct buf value = { 0 };
    uint32_t group = stage == TXN_PREPARE ? HOME : OTHER;
    txn_part_begin(buf_extend(&value, TXN_PART_HEAD_BYTES), stage, stage != TXN_ALONE);
    if (stage != TXN_ALONE) {
        buf_append(&value, &group, sizeof group);
    }
    for (; *words; words++) {
        add(&value, *words);
    }
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_TXN,
                                   .feature_level = LEVEL_TXN,
                                   .session = { 1, 2 },
                                   .number = number,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = buf_span(&value) });
    buf_fini(&value);
    return result;
}
#define WORDS(...)                                                                                 \
    (const char *const[])                                                                          \
    {                                                                                              \
        __VA_ARGS__, NULL                                                                          \
    }

static void settle(struct fixture *fixture, uint64_t number, enum txn_verdict verdict)
{
    uint8_t packed[TXN_SETTLED_BYTES];
    txn_settled_pack(&(struct txn_id){ { 1, 2 }, number }, verdict, packed);
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_SETTLE,
                                   .feature_level = LEVEL_TXN,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = span_of(packed, sizeof packed) });
    assert_int_equal(result.status, 0);
}

static int ask(struct fixture *fixture, uint64_t number)
{
    return fixture_apply(fixture, (struct command){ .type = COMMAND_ABORT,
                                                    .feature_level = LEVEL_TXN,
                                                    .session = { 1, 2 },
                                                    .number = number })
        .status;
}

/* A `value` of NULL expects the key to be absent. */
static void expect(struct fixture *fixture, const char *key, const char *value)
{
    struct record record;
    int rc = store_get(fixture->replica, span_of_string(key), &record, NULL);
    assert_int_equal(rc, value ? 0 : ERR_NOT_FOUND);
    assert_true(!value || span_equal(record.value, span_of_string(value)));
    store_turn_end(fixture->store);
}

static int delete_with_list(struct fixture *fixture, uint64_t number, uint32_t list)
{
    struct batch_item item = { .kind = BATCH_DELETE,
                               .condition = BATCH_IF_PRESENT,
                               .attributes = { .mask = ATTRIBUTE_FLAGS, .flags = list },
                               .key = span_of_string("a") };
    struct buf value = { 0 };
    txn_part_begin(buf_extend(&value, TXN_PART_HEAD_BYTES), TXN_ALONE, 0);
    batch_item_pack(buf_extend(&value, batch_item_size(&item)), &item);
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_TXN,
                                   .feature_level = LEVEL_TXN,
                                   .session = { 1, 2 },
                                   .number = number,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = buf_span(&value) });
    buf_fini(&value);
    return result.status;
}

static void a_delete_can_depend_on_the_attribute_list(void **state)
{
    enum { LIST = 0x100, OTHER_LIST = 0x200 };
    struct fixture *fixture = *state;
    fixture_put(fixture, "a", "1");
    assert_int_equal(delete_with_list(fixture, 1, LIST), ERR_CONDITION_FAILED);
    fixture_apply(fixture,
                  (struct command){ .type = COMMAND_SETATTR,
                                    .key = span_of_string("a"),
                                    .attributes = { .mask = ATTRIBUTE_FLAGS, .flags = LIST } });
    assert_int_equal(delete_with_list(fixture, 2, OTHER_LIST), ERR_CONDITION_FAILED);
    fixture_flush(fixture);
    assert_int_equal(delete_with_list(fixture, 3, OTHER_LIST), ERR_CONDITION_FAILED);
    expect(fixture, "a", "1");
    assert_int_equal(delete_with_list(fixture, 4, LIST), 0);
    expect(fixture, "a", NULL);
}

static void one_entry_changes_all_or_none(void **state)
{
    struct fixture *fixture = *state;
    fixture_put(fixture, "a", "1");
    struct store_result result = apply(fixture, 1, TXN_ALONE, WORDS("!b", "+b=2", "-a", "+c=3"));
    assert_int_equal(result.status, 0);
    assert_int_equal(result.version, 2);
    expect(fixture, "a", NULL);
    expect(fixture, "b", "2");
    expect(fixture, "c", "3");
    result = apply(fixture, 2, TXN_ALONE, WORDS("+a=9", "?b=2", "!c", "-b"));
    assert_int_equal(result.status, ERR_EXISTS);
    assert_int_equal(result.version, 2); /* the third item */
    expect(fixture, "a", NULL);
    expect(fixture, "b", "2");
    assert_int_equal(apply(fixture, 3, TXN_ALONE, WORDS("?b=x")).status, ERR_CONDITION_FAILED);
    assert_int_equal(apply(fixture, 3, TXN_ALONE, WORDS("+b=x")).status, ERR_CONDITION_FAILED);
    assert_int_equal(store_replica_keys(fixture->replica), 2);
    fixture_flush(fixture);
    assert_int_equal(store_replica_keys(fixture->replica), 2);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void large_values_are_copied(void **state)
{
    struct fixture *fixture = *state;
    enum { BYTES = 4000, KEYS = 200 };
    static char words[KEYS][BYTES];
    const char *list[KEYS + 1] = { 0 };
    for (int i = 0; i < KEYS; i++) {
        memset(words[i], 'a' + i % 26, BYTES - 1);
        memcpy(words[i], "+k00=", 5);
        words[i][2] = (char)('0' + i / 20);
        words[i][3] = (char)('A' + i % 20);
        list[i] = words[i];
    }
    assert_int_equal(apply(fixture, 1, TXN_ALONE, list).status, 0);
    assert_true(store_active_bytes(fixture->store) < 2ull * KEYS * BYTES);
    expect(fixture, "k7C", words[142] + 5);
    fixture_flush(fixture);
    expect(fixture, "k7C", words[142] + 5);
}

static void locks_are_met_by_all(void **state)
{
    struct fixture *fixture = *state;
    struct span a = span_of_string("a"), b = span_of_string("b"), none = { 0 };
    fixture_put(fixture, "b", "1");
    assert_int_equal(apply(fixture, 1, TXN_PREPARE, WORDS("+a=1", "?b=1")).status, 0);
    expect(fixture, "a", NULL);
    assert_true(store_is_locked(fixture->replica, a, false, 2));
    assert_false(store_is_locked(fixture->replica, a, false, 1)); /* locked after the read began */
    assert_false(store_is_locked(fixture->replica, b, false, 2)); /* only a shared lock */
    assert_true(store_is_locked(fixture->replica, b, true, 2));
    assert_true(store_range_is_locked(fixture->replica, none, b, 2));
    assert_false(store_range_is_locked(fixture->replica, b, none, 2));
    assert_int_equal(fixture_put(fixture, "a", "x").status, ERR_LOCKED);
    assert_int_equal(fixture_delete(fixture, "b").status, ERR_LOCKED);
    assert_int_equal(apply(fixture, 2, TXN_ALONE, WORDS("+b=2")).status, ERR_LOCKED);
    assert_int_equal(apply(fixture, 3, TXN_PREPARE, WORDS("+a=2")).status, ERR_ABORTED);
    assert_int_equal(apply(fixture, 4, TXN_PREPARE, WORDS("?b=1", "+d=1")).status, 0);
    settle(fixture, 4, TXN_ABORTED);
    settle(fixture, 1, TXN_COMMITTED);
    expect(fixture, "a", "1");
    expect(fixture, "d", NULL);
    assert_false(store_is_locked(fixture->replica, a, true, UINT64_MAX));
    assert_int_equal(apply(fixture, 2, TXN_ALONE, WORDS("+b=2")).status, 0); /* a retry */
    assert_int_equal(apply(fixture, 3, TXN_PREPARE, WORDS("+a=2")).status, ERR_ABORTED); /* final */
    assert_false(store_has_txns(fixture->replica));
}

static void what_comes_late_changes_nothing(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(ask(fixture, 1), ERR_ABORTED);
    assert_int_equal(apply(fixture, 1, TXN_DECIDE, WORDS("+a=1")).status, ERR_ABORTED);
    expect(fixture, "a", NULL);
    assert_int_equal(apply(fixture, 2, TXN_DECIDE, WORDS("+a=2")).status, 0);
    assert_int_equal(ask(fixture, 2), 0);
    assert_int_equal(apply(fixture, 3, TXN_PREPARE, WORDS("+b=3")).status, 0);
    settle(fixture, 3, TXN_COMMITTED);
    fixture_put(fixture, "b", "4");
    assert_int_equal(apply(fixture, 3, TXN_PREPARE, WORDS("+b=3")).status, 0); /* a duplicate */
    settle(fixture, 3, TXN_COMMITTED);
    expect(fixture, "b", "4");
}

static void outcomes_outlive_sessions(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(apply(fixture, 1, TXN_DECIDE, WORDS("+a=1")).status, 0);
    fixture->time += hlc_from_us(11ull * 60 * 1000 * 1000); /* the session expires */
    fixture_put(fixture, "b", "1");
    assert_int_equal(ask(fixture, 1), 0);
    settle(fixture, 1, TXN_FORGOTTEN);
    assert_false(store_has_txns(fixture->replica));
}

static void all_is_there_after_a_restart(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(apply(fixture, 1, TXN_PREPARE, WORDS("+a=1", "!b")).status, 0);
    assert_int_equal(apply(fixture, 2, TXN_DECIDE, WORDS("+c=1")).status, 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    const struct txn_table *txns = store_replica_txns(fixture->replica);
    const struct txn_prepared *prepared = txn_table_find(txns, &(struct txn_id){ { 1, 2 }, 1 });
    const struct txn_decision *decision =
        txn_table_find_decision(txns, &(struct txn_id){ { 1, 2 }, 2 });
    assert_true(prepared && prepared->home == HOME && prepared->index == 1);
    assert_true(decision && decision->group_count == 1 && decision->groups[0] == OTHER);
    assert_int_equal(fixture_put(fixture, "b", "x").status, ERR_LOCKED);
    settle(fixture, 1, TXN_COMMITTED);
    settle(fixture, 2, TXN_FORGOTTEN);
    expect(fixture, "a", "1");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_false(store_has_txns(fixture->replica));
    expect(fixture, "a", "1");
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void a_decision_keeps_its_commit_over_a_restart(void **state)
{
    struct fixture *fixture = *state;
    uint8_t part[TXN_PART_HEAD_BYTES + 4];
    put_u32(txn_part_begin(part, TXN_DECIDE, 1), OTHER);
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_TXN,
                                   .feature_level = LEVEL_0_2,
                                   .session = { 1, 2 },
                                   .number = 1,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .author.user = span_of_string("ann"),
                                   .value = span_of(part, sizeof part) });
    fixture_flush(fixture);
    fixture_reopen(fixture);
    const struct txn_decision *decision = txn_table_find_decision(
        store_replica_txns(fixture->replica), &(struct txn_id){ { 1, 2 }, 1 });
    struct txn_commit commit = { 0 };
    assert_true(decision && decision->group_count == 1 &&
                txn_commit_unpack(decision->commit, &commit));
    assert_int_equal(commit.time, result.time);
    assert_int_equal(commit.date_us, 5);
    assert_true(span_equal(commit.author.user, span_of_string("ann")));
}

static void stage_at(struct fixture *fixture, uint16_t level, uint64_t number, uint32_t piece,
                     const char *word)
{
    struct buf value = { 0 };
    txn_id_pack(&(struct txn_id){ { 1, 2 }, number }, buf_extend(&value, TXN_ID_BYTES));
    put_u32(buf_extend(&value, 4), piece);
    add(&value, word);
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_STAGE,
                                   .feature_level = level,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = buf_span(&value) });
    assert_int_equal(result.status, 0);
    buf_fini(&value);
}

static void stage(struct fixture *fixture, uint64_t number, uint32_t piece, const char *word)
{
    stage_at(fixture, LEVEL_TXN, number, piece, word);
}

static int apply_staged(struct fixture *fixture, uint64_t number, enum txn_stage stage,
                        uint32_t home, uint64_t staged, uint32_t pieces)
{
    uint8_t value[TXN_PART_HEAD_BYTES + 4 + TXN_STAGED_BYTES];
    uint8_t *at = txn_part_begin(value, (enum txn_stage)((int)stage | (int)TXN_STAGED), 1);
    put_u32(at, home);
    put_u64(at + 4, staged);
    put_u32(at + 12, pieces);
    return fixture_apply(fixture,
                         (struct command){ .type = COMMAND_TXN,
                                           .feature_level = LEVEL_TXN,
                                           .session = { 1, 2 },
                                           .number = number,
                                           .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                           .value = span_of(value, sizeof value) })
        .status;
}

static void large_ones_are_stored_before(void **state)
{
    struct fixture *fixture = *state;
    enum { OWN = 1 }; /* the fixture's group */
    stage(fixture, 7, 0, "+a=1");
    stage(fixture, 7, 1, "+b=2");
    stage(fixture, 7, 1, "+b=2");
    assert_int_equal(apply_staged(fixture, 1, TXN_PREPARE, HOME, 7, 3),
                     ERR_ABORTED); /* a piece is missing */
    assert_int_equal(apply_staged(fixture, 2, TXN_DECIDE, OWN, 7, 0), ERR_ABORTED);
    assert_int_equal(apply_staged(fixture, 3, TXN_PREPARE, OWN, 7, 2), 0);
    assert_int_equal(apply_staged(fixture, 3, TXN_PREPARE, OWN, 7, 2), 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_int_equal(fixture_put(fixture, "b", "x").status, ERR_LOCKED);
    expect(fixture, "b", NULL);
    assert_int_equal(apply_staged(fixture, 3, TXN_DECIDE, OWN, 7, 0), 0);
    settle(fixture, 7, TXN_UNSTAGED); /* ignored: the pieces are in use */
    settle(fixture, 3, TXN_COMMITTED);
    expect(fixture, "a", "1");
    expect(fixture, "b", "2");
    settle(fixture, 3, TXN_FORGOTTEN);
    assert_false(store_has_txns(fixture->replica));
    stage(fixture, 8, 5, "+c=1");
    settle(fixture, 8, TXN_UNSTAGED);
    assert_false(store_has_txns(fixture->replica));
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_false(store_has_txns(fixture->replica));
}

/* The next attempt may prepare before the previous one is settled here, because conditions take
 * shared locks. */
static void pieces_stay_while_an_attempt_needs_them(void **state)
{
    struct fixture *fixture = *state;
    stage(fixture, 7, 0, "!a");
    assert_int_equal(apply_staged(fixture, 1, TXN_PREPARE, HOME, 7, 1), 0);
    assert_int_equal(apply_staged(fixture, 2, TXN_PREPARE, HOME, 7, 1), 0);
    settle(fixture, 2, TXN_COMMITTED);
    settle(fixture, 7, TXN_UNSTAGED);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_int_equal(fixture_put(fixture, "a", "x").status, ERR_LOCKED);
    settle(fixture, 1, TXN_ABORTED);
    settle(fixture, 7, TXN_UNSTAGED);
    assert_false(store_has_txns(fixture->replica));
    assert_int_equal(fixture_put(fixture, "a", "x").status, 0);
}

static void a_restart_loads_the_prepared_items(void **state)
{
    struct fixture *fixture = *state;
    stage_at(fixture, LEVEL_0_4, 7, 0, "+a=1");
    assert_int_equal(apply_staged(fixture, 1, TXN_PREPARE, HOME, 7, 1), 0);
    stage_at(fixture, LEVEL_0_4, 7, 0, "+a=2");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    settle(fixture, 1, TXN_COMMITTED);
    expect(fixture, "a", "1");
}

/* A read snapshot includes the transactions that home had decided when it was taken, even if they
 * are applied here later. It includes none that were decided later. */
static void a_moment_has_whole_transactions(void **state)
{
    struct fixture *fixture = *state;
    struct record record;
    struct span a = span_of_string("a"), b = span_of_string("b");
    fixture_put(fixture, "a", "1");
    fixture_put(fixture, "b", "1");
    assert_int_equal(apply(fixture, 1, TXN_PREPARE, WORDS("+a=2")).status, 0);
    assert_int_equal(apply(fixture, 2, TXN_PREPARE, WORDS("+b=2")).status, 0);
    struct store_snapshot *old = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(old, NULL, 0));
    struct store_snapshot *moment = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(moment, &(struct txn_id){ { 1, 2 }, 1 }, 1));
    assert_true(store_snapshot_is_locked(moment, fixture->replica, a, b));
    assert_false(store_snapshot_is_locked(moment, fixture->replica, b, span_of(NULL, 0)));
    assert_false(
        store_snapshot_is_locked(old, fixture->replica, span_of(NULL, 0), span_of(NULL, 0)));
    struct store_snapshot *late = store_snapshot_open(&fixture->replica, 1);
    settle(fixture, 1, TXN_COMMITTED);
    settle(fixture, 2, TXN_COMMITTED);
    /* too late, and must not affect the others */
    assert_false(store_snapshot_begin(late, NULL, 0));
    store_snapshot_close(late);
    assert_false(store_snapshot_is_locked(moment, fixture->replica, a, b));
    fixture_put(fixture, "a", "3");
    fixture_put(fixture, "b", "3");
    assert_int_equal(store_snapshot_get(moment, fixture->replica, a, &record, NULL), 0);
    assert_true(span_equal(record.value, span_of_string("2")));
    assert_int_equal(store_snapshot_get(moment, fixture->replica, b, &record, NULL), 0);
    assert_true(span_equal(record.value, span_of_string("1")));
    store_snapshot_close(moment);
    fake_env_settle(&fixture->env);
    assert_int_equal(store_snapshot_get(old, fixture->replica, a, &record, NULL), 0);
    assert_true(span_equal(record.value, span_of_string("1")));
    store_turn_end(fixture->store);
    store_snapshot_close(old);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(one_entry_changes_all_or_none, setup, teardown),
        cmocka_unit_test_setup_teardown(a_delete_can_depend_on_the_attribute_list, setup, teardown),
        cmocka_unit_test_setup_teardown(large_values_are_copied, setup, teardown),
        cmocka_unit_test_setup_teardown(locks_are_met_by_all, setup, teardown),
        cmocka_unit_test_setup_teardown(what_comes_late_changes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(outcomes_outlive_sessions, setup, teardown),
        cmocka_unit_test_setup_teardown(large_ones_are_stored_before, setup, teardown),
        cmocka_unit_test_setup_teardown(pieces_stay_while_an_attempt_needs_them, setup, teardown),
        cmocka_unit_test_setup_teardown(a_restart_loads_the_prepared_items, setup, teardown),
        cmocka_unit_test_setup_teardown(all_is_there_after_a_restart, setup, teardown),
        cmocka_unit_test_setup_teardown(a_decision_keeps_its_commit_over_a_restart, setup, teardown),
        cmocka_unit_test_setup_teardown(a_moment_has_whole_transactions, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
