/* Tests single properties of history: what it costs, how the policy changes, and what happens after
 * damage. test_store_history_model.c tests that reads are right. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "history_fixture.h"

enum { HOME = 9 };
static const struct span open_end;

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    history_open(fixture);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    fixture_fini(*state);
    free(*state);
    return 0;
}

static struct store_result set_policy(struct fixture *fixture, struct history_policy policy)
{
    struct buf room = { 0 };
    if (policy.generation == 0) {
        policy.generation = store_history_generation(fixture->replica) + 1;
    }
    struct store_result result = fixture_apply(fixture, history_policy_command(policy, &room));
    buf_fini(&room);
    return result;
}

static void keep(struct fixture *fixture, const char *prefix)
{
    struct history_rule rule = { .prefix = span_of_string(prefix), .keep_us = 1 };
    set_policy(fixture, (struct history_policy){ .rules = &rule, .rule_count = 1 });
}

/* Adds, changes or removes one snapshot, and removes all rules. */
static void set_snapshot(struct fixture *fixture, uint64_t id, uint64_t time)
{
    struct history_snapshot snapshot = { .id = id, .time = time };
    set_policy(fixture, (struct history_policy){ .base = store_history_generation(fixture->replica),
                                                 .snapshots = &snapshot,
                                                 .snapshot_count = 1 });
}

static uint64_t take_snapshot(struct fixture *fixture, uint64_t id)
{
    set_snapshot(fixture, id, 0);
    uint64_t time = fixture->time;
    set_snapshot(fixture, id, time);
    return time;
}

static struct store_result step(struct fixture *fixture, struct history_step asked)
{
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    return fixture_apply(fixture, history_step_command(asked, room));
}

static int get(struct fixture *fixture, const char *key, uint64_t time, struct record *record)
{
    struct err err;
    return store_history_get(fixture->replica, span_of_string(key), time, true, record, &err);
}

static void expect(struct fixture *fixture, const char *key, uint64_t time, const char *value)
{
    struct record record;
    assert_int_equal(get(fixture, key, time, &record), 0);
    assert_true(span_equal(record.value, span_of_string(value)));
}

static void expect_status(struct fixture *fixture, const char *key, uint64_t time, int status)
{
    struct record record;
    assert_int_equal(get(fixture, key, time, &record), status);
}

static uint64_t searches(struct fixture *fixture)
{
    return store_stats(fixture->store)->state_reads;
}

static struct store_result put_reference(struct fixture *fixture, const char *key,
                                         const uint32_t *chunks, uint32_t count, uint32_t uploaded,
                                         struct span tail)
{
    uint8_t room[UPLOAD_BYTES];
    struct buf value = { 0 };
    if (uploaded != 0) {
        fixture_apply(fixture, history_upload_command(span_of_string(key), uploaded, room));
    }
    history_reference(chunks, count, uploaded, tail, &value);
    struct store_result result = fixture_apply(
        fixture,
        (struct command){ .type = COMMAND_PUT,
                          .feature_level = LEVEL_0_2,
                          .attributes = { .mask = ATTRIBUTE_FLAGS, .form = FORM_REFERENCE },
                          .key = span_of_string(key),
                          .value = buf_span(&value) });
    assert_int_equal(result.status, 0);
    buf_fini(&value);
    return result;
}

static void appends_take_linear_space_and_few_searches(void **state)
{
    enum { APPENDS = 10000, LINE = 6, ENTRY_BYTES_MAX = 300 };
    struct fixture *fixture = *state;
    static uint8_t text[APPENDS * LINE];
    static uint64_t times[APPENDS];
    static const uint32_t chunk = 1;
    keep(fixture, "");
    for (size_t i = 0; i < APPENDS; i++) {
        memset(text + i * LINE, 'a' + (int)(i % 26), LINE);
        struct span value = span_of(text, (i + 1) * LINE);
        fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                                 .key = span_of_string("small"),
                                                 .value = value });
        put_reference(fixture, "large", &chunk, 1, i == 0 ? chunk : 0, value);
        times[i] = fixture->time;
        store_turn_end(fixture->store);
    }
    fixture_put(fixture, "small", "rotated");
    fixture_flush(fixture);
    assert_in_range(store_history_bytes(fixture->replica), 1, 2 * APPENDS * ENTRY_BYTES_MAX);
    assert_in_range(store_used_bytes(fixture->store), 1, 4 * APPENDS * ENTRY_BYTES_MAX);
    for (size_t i = 0; i < APPENDS; i += 97) {
        struct span value = span_of(text, (i + 1) * LINE);
        struct record record;
        struct reference reference;
        uint64_t before = searches(fixture);
        assert_int_equal(get(fixture, "small", times[i], &record), 0);
        assert_true(span_equal(record.value, value));
        assert_in_range(searches(fixture) - before, 1, 4);
        assert_int_equal(get(fixture, "large", times[i], &record), 0);
        assert_true(reference_unpack(record.value, &reference));
        assert_true(span_equal(reference.tail, value));
    }
}

static void a_scan_does_not_visit_other_versions(void **state)
{
    struct fixture *fixture = *state;
    keep(fixture, "");
    uint64_t time = 0;
    for (int i = 0; i < 1000; i++) {
        fixture_put(fixture, "a", i % 2 ? "odd" : "even");
        fixture_put(fixture, "b", "there");
        time = i == 500 ? fixture->time : time;
        fixture_delete(fixture, "b");
    }
    uint64_t before = searches(fixture);
    struct store_cursor *cursor;
    struct span key;
    struct record record;
    assert_int_equal(
        store_history_cursor(fixture->replica, time, open_end, open_end, false, &cursor, NULL), 0);
    assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 1);
    assert_true(span_equal(record.value, span_of_string("even")));
    assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 1);
    assert_true(span_equal(record.value, span_of_string("there")));
    assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 0);
    store_cursor_close(cursor);
    assert_in_range(searches(fixture) - before, 1, 10);
}

static void a_range_must_lie_within_a_prefix(void **state)
{
    static const struct {
        const char *prefix, *from, *to;
        bool is_covered;
    } cases[] = {
        { "a/", "a/", "a0", true },
        { "a/", "a/x", "a/y", true },
        { "a/", "a", "a0", false },
        { "a/", "a/", "a1", false },
        { "a/", "a/", "", false },
        { "a/", "", "a0", false },
        { "a\xff", "a\xff", "b", true },
        { "a\xff", "a\xff", "b0", false },
        { "\xff", "\xff", "", true },
        { "a/", ".cairn-links/", ".cairn-links0", true },
        { "a/", ".cairn-", ".cairn.", false },
    };
    struct fixture *fixture = *state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        keep(fixture, cases[i].prefix);
        assert_int_equal(store_history_covers(fixture->replica, span_of_string(cases[i].from),
                                              span_of_string(cases[i].to), fixture->time),
                         cases[i].is_covered);
    }
}

static void old_and_malformed_policies_change_nothing(void **state)
{
    struct fixture *fixture = *state;
    struct history_rule rules[] = { { .prefix = span_of_string("a"), .keep_us = 1 },
                                    { .prefix = span_of_string("a"), .keep_us = 2 } };
    struct history_policy policy = { .generation = 5, .rules = rules, .rule_count = 1 };
    assert_int_equal(set_policy(fixture, policy).version, 5);
    uint64_t digest = store_replica_sessions_digest(fixture->replica);
    assert_int_equal(set_policy(fixture, (struct history_policy){ .generation = 5 }).version, 5);
    assert_int_equal(set_policy(fixture, (struct history_policy){ .base = 4 }).version, 5);
    policy = (struct history_policy){ .generation = 6, .rules = rules, .rule_count = 2 };
    assert_int_equal(set_policy(fixture, policy).status, ERR_BAD_REQUEST);

    struct buf room = { 0 };
    policy.rule_count = 1;
    struct command command = history_policy_command(policy, &room);
    while (--command.value.size > 0) {
        assert_int_equal(fixture_apply(fixture, command).status, ERR_BAD_REQUEST);
    }
    buf_fini(&room);
    assert_int_equal(step(fixture, (struct history_step){ .action = 99 }).status, ERR_BAD_REQUEST);
    assert_int_equal(step(fixture, (struct history_step){ .action = HISTORY_PURGE }).status,
                     ERR_BAD_REQUEST);
    assert_int_equal(store_replica_sessions_digest(fixture->replica), digest);
}

static void a_snapshot_that_comes_after_its_time_is_incomplete(void **state)
{
    struct fixture *fixture = *state;
    uint64_t time = fixture_put(fixture, "k", "old").time;
    fixture_put(fixture, "k", "new");
    set_snapshot(fixture, 1, time);
    assert_false(store_history_snapshot(fixture->replica, 0)->is_complete);
    expect_status(fixture, "k", time, ERR_NO_HISTORY);
}

static void times_in_a_gap_cannot_be_read(void **state)
{
    struct fixture *fixture = *state;
    uint64_t early = (fixture_put(fixture, "k", "old"), take_snapshot(fixture, 1));
    set_snapshot(fixture, 2, 0);
    uint64_t lost = fixture->time + 50;
    fixture->time += 100;
    step(fixture, (struct history_step){ .action = HISTORY_GAP, .number = 1 }); /* a repetition */
    expect(fixture, "k", lost, "old");
    step(fixture, (struct history_step){ .action = HISTORY_GAP, .time = lost - 10 });
    set_snapshot(fixture, 2, lost);
    fixture_put(fixture, "k", "new");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    expect(fixture, "k", early, "old");
    expect_status(fixture, "k", lost, ERR_NO_HISTORY);
    assert_true(store_history_snapshot(fixture->replica, 0)->is_complete);
    assert_false(store_history_snapshot(fixture->replica, 1)->is_complete);
    assert_true(store_history_gap_end(fixture->replica, early, lost) > lost);
    assert_int_equal(store_history_gap_end(fixture->replica, 0, early), 0);
}

static void a_snapshot_records_only_first_changes(void **state)
{
    struct fixture *fixture = *state;
    fixture_put(fixture, "k", "held");
    uint64_t time = take_snapshot(fixture, 1);
    assert_false(store_history_has_garbage(fixture->replica));
    fixture_put(fixture, "k", "later");
    fixture_put(fixture, "new", "later");
    uint64_t bytes = store_history_bytes(fixture->replica);
    assert_in_range(store_history_snapshot(fixture->replica, 0)->bytes, 1, bytes - 1);
    for (int i = 0; i < 10; i++) {
        fixture_delete(fixture, "k");
        fixture_put(fixture, "k", "again");
        fixture_delete(fixture, "new");
        fixture_put(fixture, "new", "again");
    }
    assert_int_equal(store_history_bytes(fixture->replica), bytes);
    expect(fixture, "k", time, "held");
    assert_int_equal(store_history_snapshot_has_value(fixture->replica, 0, span_of_string("k"),
                                                      span_of(NULL, 0), NULL),
                     1);
    assert_int_equal(store_history_snapshot_has_value(fixture->replica, 0, span_of_string("new"),
                                                      span_of(NULL, 0), NULL),
                     0);
}

static void each_of_many_snapshots_keeps_its_version(void **state)
{
    enum { SNAPSHOTS = 1000 };
    struct fixture *fixture = *state;
    static uint64_t times[SNAPSHOTS];
    char value[16];
    for (int i = 0; i < SNAPSHOTS; i++) {
        snprintf(value, sizeof value, "v%d", i);
        fixture_put(fixture, "k", value);
        times[i] = take_snapshot(fixture, 1 + (uint64_t)i);
        fixture_put(fixture, "k", "between");
    }
    fixture_flush(fixture);
    fixture_reopen(fixture);
    for (int i = 0; i < SNAPSHOTS; i++) {
        snprintf(value, sizeof value, "v%d", i);
        expect(fixture, "k", times[i], value);
    }
}

static void trimming_and_purging_take_bounded_steps(void **state)
{
    enum { VERSIONS = 1200 * LIMIT_PARTITIONS_BASE }; /* the fixture is the only partition */
    struct fixture *fixture = *state;
    struct span key = span_of_string("k");
    keep(fixture, "k");
    uint64_t first = fixture_put(fixture, "k", "secret").time, oldest, date_us;
    for (int i = 0; i < VERSIONS; i++) {
        fixture_put(fixture, "k", i % 2 ? "odd" : "even");
    }
    struct history_step purge = { .action = HISTORY_PURGE, .time = fixture->time, .bytes = key };
    uint64_t purged = 0, steps = 0;
    do {
        struct store_result result = step(fixture, purge);
        purged += result.version;
        purge.number = result.time;
        steps++;
    } while (purge.number != 0);
    assert_int_equal(purged, VERSIONS);
    assert_int_equal(steps, 3);
    expect_status(fixture, "k", first, ERR_PURGED);
    fixture_flush(fixture);
    assert_int_equal(fixture_damage(fixture, "secret"), 0);

    const struct history_rule_state *rule = store_history_rule(fixture->replica, 0);
    struct history_step trim = { HISTORY_TRIM, .time = UINT64_MAX, .number = 1000, .bytes = key };
    uint64_t bytes = rule->bytes;
    trim.generation = store_history_generation(fixture->replica) + 1; /* not the one in effect */
    assert_int_equal(step(fixture, trim).version, 0);
    assert_int_equal(rule->bytes, bytes);
    trim.generation--;
    uint64_t freed = step(fixture, trim).version;
    assert_in_range(freed, 1000, 1300);
    assert_int_equal(rule->bytes, bytes - freed);
    expect_status(fixture, "k", first, ERR_NO_HISTORY);
    for (trim.number = steps = 0; rule->bytes > 0; steps++) {
        assert_int_equal(store_history_oldest(fixture->replica, 0, &oldest, &date_us, NULL), 0);
        assert_in_range(oldest, rule->since + 1, fixture->time);
        step(fixture, trim);
    }
    assert_int_equal(steps, 3);
    assert_int_equal(store_history_bytes(fixture->replica), 0);
    assert_int_equal(store_history_oldest(fixture->replica, 0, &oldest, &date_us, NULL), 0);
    assert_int_equal(oldest, UINT64_MAX);
}

/* The start would notice the damage if it read the entry. */
static void a_start_skips_history_and_a_scrub_reads_it(void **state)
{
    struct fixture *fixture = *state;
    keep(fixture, "");
    uint64_t time = fixture_put(fixture, "k", "an old version").time;
    fixture_put(fixture, "k", "new");
    fixture_flush(fixture);
    fixture_close(fixture);
    assert_int_equal(fixture_damage(fixture, "an old version"), 1);
    fixture_open(fixture);
    assert_false(store_replica_is_damaged(fixture->replica));
    assert_int_equal(fixture_scrub(fixture, 1000), ERR_CORRUPT);

    fixture_reopen(fixture);
    expect_status(fixture, "k", time, ERR_CORRUPT);
    assert_true(store_replica_is_damaged(fixture->replica));
    assert_false(store_replica_is_stopped(fixture->replica));
}

static void a_damaged_record_does_not_become_history(void **state)
{
    struct fixture *fixture = *state;
    keep(fixture, "");
    fixture_put(fixture, "k", "the present version");
    fixture_flush(fixture);
    assert_int_equal(fixture_damage(fixture, "the present version"), 1);
    struct blob *put = command_pack(&(struct command){
        .type = COMMAND_PUT, .time = ++fixture->time, .key = span_of_string("k") });
    struct store_result result;
    struct err err;
    assert_int_equal(store_apply(fixture->replica, store_replica_applied(fixture->replica) + 1, put,
                                 &result, &err),
                     ERR_CORRUPT);
    blob_unref(put);
}

static void deletes_wait_for_a_flush_before_they_exhaust_memory(void **state)
{
    enum { VALUES = 8, VALUE_BYTES = 1 << 20 };
    struct fixture *fixture = *state;
    static uint8_t value[VALUE_BYTES];
    fixture->config.overlay_bytes_max = 2 << 20;
    fixture_reopen(fixture);
    for (uint8_t key = 0; key < (uint8_t)VALUES; key++) {
        fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                                 .key = span_of(&key, 1),
                                                 .value = span_of(value, sizeof value) });
    }
    keep(fixture, "");
    fixture_flush(fixture);
    unsigned waits = 0;
    for (uint8_t key = 0; key < (uint8_t)VALUES; key++) {
        struct blob *delete = command_pack(&(struct command){
            .type = COMMAND_DELETE, .time = ++fixture->time, .key = span_of(&key, 1) });
        uint64_t index = store_replica_applied(fixture->replica) + 1;
        struct store_result result;
        struct err err;
        if (store_apply(fixture->replica, index, delete, &result, &err) == ERR_NO_MEMORY) {
            assert_int_equal(store_admit(fixture->store, 1), ERR_BUSY);
            waits++;
            fixture_flush(fixture);
            assert_int_equal(store_apply(fixture->replica, index, delete, &result, &err), 0);
        }
        blob_unref(delete);
    }
    assert_int_equal(waits, 2);
}

static void deletes_of_kept_keys_leave_the_spare_space_to_flushes(void **state)
{
    struct fixture *fixture = *state;
    static uint8_t value[2 << 20];
    fixture->config.spare_bytes = fixture->config.map_bytes;
    fixture->config.map_bytes = 1 << 20;
    fixture_reopen(fixture);
    keep(fixture, "kept/");
    struct command command = { .type = COMMAND_DELETE,
                               .number = 1,
                               .key = span_of_string("kept/k") };
    struct blob *kept = command_pack(&command);
    command.key = span_of_string("other");
    struct blob *other = command_pack(&command);
    assert_int_equal(store_history_admit_delete(fixture->replica, kept), 0);
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .key = command.key,
                                             .value = span_of(value, sizeof value) });
    fixture_flush(fixture);
    assert_int_equal(store_history_admit_delete(fixture->replica, kept), ERR_STORE_FULL);
    assert_int_equal(store_history_admit_delete(fixture->replica, other), 0);
    blob_unref(kept);
    blob_unref(other);
}

static bool describe(void *ctx, const struct history_change *change)
{
    buf_printf(ctx, "%d %.*s %.*s;", change->kind, (int)change->key.size,
               (const char *)change->key.data, (int)change->other_key.size,
               (const char *)change->other_key.data);
    assert_int_equal(change->origin.home, HOME);
    return true;
}

static void add_note(struct buf *part, struct batch_note note)
{
    static const uint8_t group[BATCH_GROUP_BYTES] = { 1 };
    uint8_t room[64];
    struct batch_item item = batch_note_pack(&note, room);
    item.key = item.kind == BATCH_DIRECTORY_NOTE ? span_of(group, sizeof group) : item.key;
    history_add_item(part, item);
}

static void stage_and_commit(struct fixture *fixture, struct span items)
{
    struct buf value = { 0 };
    uint8_t room[HISTORY_SETTLE_BYTES];
    txn_id_pack(&(struct txn_id){ { 1, 2 }, 7 }, buf_extend(&value, TXN_ID_BYTES));
    put_u32(buf_extend(&value, 4), 0);
    buf_append_span(&value, items);
    struct command command = history_part_command(&value, 0);
    command.type = COMMAND_STAGE;
    fixture_apply(fixture, command);
    buf_clear(&value);
    history_begin_part(&value, TXN_PREPARE, HOME);
    put_u32(value.data, TXN_PREPARE | TXN_STAGED);
    put_u64(buf_extend(&value, 8), 7);
    put_u32(buf_extend(&value, 4), 1);
    assert_int_equal(fixture_apply(fixture, history_part_command(&value, 8)).status, 0);
    fixture_apply(fixture, history_settle_command(8, ++fixture->time, room));
    buf_fini(&value);
}

static void the_journal_names_the_other_key_of_a_rename(void **state)
{
    struct fixture *fixture = *state;
    fixture_put(fixture, "d/1", "v");
    fixture_put(fixture, "left", "v");
    keep(fixture, "");
    struct buf items = { 0 }, text = { 0 };
    const char *const keys[] = { "d/1", "left", "e/2", "came", "plain" };
    for (size_t i = 0; i < 5; i++) {
        history_add_item(&items, (struct batch_item){ .kind = i < 2 ? BATCH_DELETE : BATCH_PUT,
                                                      .key = span_of_string(keys[i]) });
    }
    add_note(&items, (struct batch_note){ 1, span_of_string("d/"), .to = span_of_string("e/") });
    add_note(&items, (struct batch_note){ 2, span_of_string("left"), .to = span_of_string("x") });
    add_note(&items,
             (struct batch_note){ 3, span_of_string("came"), .source = span_of_string("y") });
    stage_and_commit(fixture, buf_span(&items));
    struct journal_query query = { .until = UINT64_MAX, .examine_max = 10 };
    assert_int_equal(store_journal_walk(fixture->replica, &query, describe, &text, NULL, NULL), 0);
    buf_append(&text, "", 1);
    assert_string_equal((const char *)text.data, "1 came y;4 d/1 e/1;1 e/2 d/2;4 left x;1 plain ;");
    buf_fini(&items);
    buf_fini(&text);
}

static struct large_item *last_note(struct fixture *fixture)
{
    struct list *notes = &store_replica_txns(fixture->replica)->notes;
    return list_is_empty(notes) ? NULL : container_of(notes->prev, struct large_item, link);
}

/* The value moves to another partition, which deletes it and offers its chunk here. */
static void a_value_that_moved_away_is_adopted_and_freed_later(void **state)
{
    struct fixture *fixture = *state;
    static const uint32_t chunk = 1;
    uint8_t key[CHUNK_KEY_BYTES], noted[CHUNK_KEY_BYTES], room[HISTORY_SETTLE_BYTES];
    struct buf part = { 0 }, reference = { 0 };
    history_chunk_key(chunk, key);
    history_reference(&chunk, 1, chunk, open_end, &reference);
    put_reference(fixture, "k", &chunk, 1, chunk, open_end);
    take_snapshot(fixture, 1);
    history_begin_part(&part, TXN_PREPARE, HOME);
    history_add_item(&part, (struct batch_item){ .kind = BATCH_DELETE,
                                                 .key = span_of_string("k"),
                                                 .condition = BATCH_IF_VALUE,
                                                 .expected = buf_span(&reference) });
    assert_int_equal(fixture_apply(fixture, history_part_command(&part, 1)).status, 0);
    uint64_t commit_time = ++fixture->time;

    struct history_step offer = { HISTORY_OFFER, .number = 1, .bytes = span_of(key, sizeof key) };
    assert_int_equal(step(fixture, offer).status, ERR_BUSY);
    fixture_apply(fixture, history_settle_command(1, commit_time, room));
    assert_int_equal(step(fixture, offer).version, 1);
    assert_null(last_note(fixture));
    assert_in_range(store_history_snapshot(fixture->replica, 0)->bytes, HISTORY_CHUNK_BYTES,
                    2 * HISTORY_CHUNK_BYTES);

    set_snapshot(fixture, 1, HISTORY_SNAPSHOT_REMOVED);
    step(fixture, (struct history_step){ .action = HISTORY_SWEEP });
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_true(store_note_is_wide(last_note(fixture)));
    assert_int_equal(store_note_chunks(fixture->replica, last_note(fixture), 0, noted, 2, NULL), 1);
    assert_memory_equal(noted, key, sizeof key);
    buf_fini(&part);
    buf_fini(&reference);
}

static void only_values_that_arrived_by_a_move_are_offered_elsewhere(void **state)
{
    struct fixture *fixture = *state;
    static const uint32_t chunks[] = { 1, 2 };
    struct buf part = { 0 }, reference = { 0 };
    keep(fixture, "kept/");
    history_reference(chunks, 1, 0, open_end, &reference);
    history_begin_part(&part, TXN_ALONE, 0);
    history_add_item(&part, (struct batch_item){
                                .kind = BATCH_PUT,
                                .key = span_of_string("k"),
                                .value = buf_span(&reference),
                                .attributes = { .mask = ATTRIBUTE_FLAGS, .form = FORM_MOVED } });
    assert_int_equal(fixture_apply(fixture, history_part_command(&part, 1)).status, 0);
    put_reference(fixture, "k", chunks, 2, 2, open_end);
    fixture_delete(fixture, "k");
    assert_int_equal(store_note_needs_offer(fixture->replica, last_note(fixture), open_end, NULL),
                     1);

    uint8_t key[CHUNK_KEY_BYTES];
    history_chunk_key(3, key);
    put_reference(fixture, "k", &(uint32_t){ 3 }, 1, 3, open_end);
    fixture_delete(fixture, "k");
    assert_int_equal(store_note_needs_offer(fixture->replica, last_note(fixture),
                                            span_of(key, sizeof key), NULL),
                     0);
    buf_fini(&part);
    buf_fini(&reference);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(appends_take_linear_space_and_few_searches),
        TEST(a_scan_does_not_visit_other_versions),
        TEST(a_range_must_lie_within_a_prefix),
        TEST(old_and_malformed_policies_change_nothing),
        TEST(a_snapshot_that_comes_after_its_time_is_incomplete),
        TEST(times_in_a_gap_cannot_be_read),
        TEST(a_snapshot_records_only_first_changes),
        TEST(each_of_many_snapshots_keeps_its_version),
        TEST(trimming_and_purging_take_bounded_steps),
        TEST(a_start_skips_history_and_a_scrub_reads_it),
        TEST(a_damaged_record_does_not_become_history),
        TEST(deletes_wait_for_a_flush_before_they_exhaust_memory),
        TEST(deletes_of_kept_keys_leave_the_spare_space_to_flushes),
        TEST(the_journal_names_the_other_key_of_a_rename),
        TEST(a_value_that_moved_away_is_adopted_and_freed_later),
        TEST(only_values_that_arrived_by_a_move_are_offered_elsewhere),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
