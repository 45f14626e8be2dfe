/* Tests the entries of history that have reverse patches.
 *
 * The property test writes the same random versions to two replicas. `whole` gets them as puts of
 * level 14, so it keeps whole copies as 0.3.0 does. `patched` rises to level 15 on the way, gets
 * patches, runs out of memory, restarts and is copied. Each value that it returns must be the
 * model's copy, and whenever both have swept, it must answer exactly like `whole`. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/level_stored.h"
#include "store/history/history_patch.h"

#include "history_fixture.h"

enum { STEPS = 400, KEYS = 3, RULES = 2, SNAPSHOTS_MAX = 3, VALUE_BYTES = 100 << 10 };

static const char *const key_names[KEYS] = { ".cairn-links/1", "a/db", "a/wal" };
static const char *const prefixes[RULES] = { "", "a/" };

struct version {
    uint64_t time;
    bool exists;
    struct buf value;
};

struct key {
    struct span name;
    struct version versions[STEPS + 1]; /* [0]: absent since time 0 */
    size_t count;
};

struct model {
    struct fixture whole, patched;
    struct mem_gates gates;
    uint64_t random, generation, number;
    uint16_t level; /* of the writes to `patched` */
    struct key keys[KEYS];
    struct history_rule rules[RULES]; /* keep_us is 0 if there is none */
    struct history_snapshot snapshots[SNAPSHOTS_MAX];
    size_t snapshot_count;
    uint64_t bytes_saved;
};

static uint64_t any(struct model *model, uint64_t below)
{
    return hash_u64(++model->random) % below;
}

static struct version *present(struct key *key)
{
    return &key->versions[key->count - 1];
}

static struct version *version_at(struct key *key, uint64_t time)
{
    struct version *version = present(key);
    while (version->time > time) {
        version--;
    }
    return version;
}

static uint64_t next_time(const struct fixture *fixture)
{
    return fixture->time + 4 + hlc_is_dated(fixture->time + 4);
}

/* --- Applying */

static struct store_result apply_both(struct model *model, struct command to_whole,
                                      struct command to_patched)
{
    struct fixture *patched = &model->patched;
    patched->time = to_whole.time = to_patched.time = next_time(&model->whole);
    struct store_result expected = fixture_apply(&model->whole, to_whole), result;
    struct blob *blob = command_pack(&to_patched);
    struct mem_gate *gate = env_gate(&patched->env.env, MEM_STORE);
    uint64_t index = store_replica_applied(patched->replica) + 1;
    int rc = ERR_NO_MEMORY;
    for (uint64_t attempt = any(model, 3) == 0; rc == ERR_NO_MEMORY; attempt++) {
        struct err err;
        gate->refuse_in = attempt;
        rc = store_apply(patched->replica, index, blob, &result, &err);
    }
    gate->refuse_in = 0;
    blob_unref(blob);
    assert_int_equal(rc, 0);
    assert_int_equal(result.status, 0);
    assert_int_equal(expected.status, 0);
    return result;
}

static struct store_result apply_history(struct model *model, struct command command)
{
    command.feature_level = model->level;
    return apply_both(model, command, command);
}

static struct store_result apply_step(struct model *model, struct history_step step)
{
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    return apply_history(model, history_step_command(step, room));
}

/* `patch` is empty, or has the same effect as the command. */
static void apply_write(struct model *model, struct command command, struct span patch)
{
    struct command to_patched = command;
    command.feature_level = LEVEL_0_3;
    to_patched.feature_level = model->level;
    if (patch.size > 0) {
        struct record record;
        assert_int_equal(store_get(model->whole.replica, command.key, &record, NULL), 0);
        to_patched.condition = CONDITION_PATCH;
        to_patched.condition_version = record.version;
        to_patched.value = patch;
    }
    apply_both(model, command, to_patched);
}

static void add_version(struct model *model, struct key *key, const struct buf *value)
{
    struct version *version = &key->versions[key->count++];
    *version = (struct version){ .time = model->whole.time, .exists = value != NULL };
    if (value) {
        buf_append_span(&version->value, buf_span(value));
    }
}

/* --- Writes */

/* Overwrites a few ranges, at times with the bytes that are there, and may change the size. */
static void make_patch(struct model *model, struct span old, struct buf *patch)
{
    static uint8_t bytes[VALUE_BYTES];
    uint64_t choice = any(model, 16);
    size_t size = old.size == 0 || choice == 0 ? any(model, VALUE_BYTES)
                  : choice < 4                 ? old.size + any(model, 3000)
                  : choice < 7                 ? old.size - any(model, old.size / 8 + 1)
                                               : old.size;
    size = size < VALUE_BYTES ? size : VALUE_BYTES;
    patch_pack_head(buf_extend(patch, PATCH_HEAD_BYTES), size);
    size_t at = size > old.size && any(model, 2) ? old.size : 0;
    for (uint64_t count = any(model, 5); count > 0 && at < size; count--) {
        at += any(model, 3) ? any(model, size - at) : 0;
        size_t most = old.size == 0 || any(model, 12) == 0 ? size : 1500;
        size_t length = 1 + any(model, most < size - at ? most : size - at);
        uint8_t first = (uint8_t)any(model, 256);
        bool is_same = any(model, 8) == 0;
        for (size_t i = 0; i < length; i++) {
            bytes[i] = is_same && at + i < old.size ? old.data[at + i] : (uint8_t)(first + i / 7);
        }
        patch_pack_range(buf_extend(patch, PATCH_RANGE_HEAD_BYTES + length), at,
                         span_of(bytes, length));
        at += length;
    }
}

static void edit(struct model *model, struct key *key)
{
    struct span old = buf_span(&present(key)->value);
    struct buf patch = { 0 }, value = { 0 };
    make_patch(model, old, &patch);
    buf_append_span(&value, old);
    buf_extend(&value, VALUE_BYTES);
    patch_apply(buf_span(&patch), value.data, old.size);
    value.size = patch_new_size(buf_span(&patch));
    bool sends_patch = present(key)->exists && model->level >= LEVEL_0_4 && any(model, 3) != 0 &&
                       value.size <= old.size + patch.size; /* the store refuses more growth */
    apply_write(
        model, (struct command){ .type = COMMAND_PUT, .key = key->name, .value = buf_span(&value) },
        sends_patch ? buf_span(&patch) : span_of(NULL, 0));
    add_version(model, key, &value);
    buf_fini(&patch);
    buf_fini(&value);
}

static void set_mode(struct model *model, struct key *key)
{
    apply_write(model,
                (struct command){ .type = COMMAND_SETATTR,
                                  .key = key->name,
                                  .attributes = { .mask = ATTRIBUTE_MODE, .mode = 0600 } },
                span_of(NULL, 0));
    add_version(model, key, &present(key)->value);
}

/* Renames a key, or deletes it if both are the same. */
static void rename_key(struct model *model, struct key *from, struct key *to)
{
    struct buf part = { 0 };
    history_begin_part(&part, TXN_ALONE, 0);
    history_add_item(&part, (struct batch_item){ .kind = BATCH_DELETE, .key = from->name });
    if (from != to) {
        history_add_item(&part, (struct batch_item){ .kind = BATCH_PUT,
                                                     .key = to->name,
                                                     .value = buf_span(&present(from)->value) });
    }
    apply_write(model, history_part_command(&part, ++model->number), span_of(NULL, 0));
    if (from != to) {
        add_version(model, to, &present(from)->value);
    }
    add_version(model, from, NULL);
    buf_fini(&part);
}

/* --- The policy, and removing */

static void push_policy(struct model *model)
{
    struct history_rule rules[RULES];
    struct history_snapshot snapshots[SNAPSHOTS_MAX];
    struct history_policy policy = { .generation = ++model->generation,
                                     .rules = rules,
                                     .snapshots = snapshots,
                                     .snapshot_count = model->snapshot_count };
    for (size_t i = 0; i < RULES; i++) {
        if (model->rules[i].keep_us != 0) {
            rules[policy.rule_count++] = model->rules[i];
        }
    }
    memcpy(snapshots, model->snapshots, sizeof snapshots);
    struct buf room = { 0 };
    apply_history(model, history_policy_command(policy, &room));
    buf_fini(&room);
}

static void change_rule(struct model *model)
{
    size_t at = any(model, RULES);
    model->rules[at] = (struct history_rule){
        .prefix = span_of_string(prefixes[at]),
        .keep_us = any(model, 4) != 0,
        .max_versions = any(model, 3) ? 0 : 1 + (uint32_t)any(model, 6),
        .exclusions = any(model, 5) ? span_of(NULL, 0) : span_of("wal", sizeof "wal"),
    };
    push_policy(model);
}

static void change_snapshot(struct model *model)
{
    size_t at = any(model, SNAPSHOTS_MAX);
    if (at >= model->snapshot_count) {
        model->snapshots[model->snapshot_count++] =
            (struct history_snapshot){ .prefix = span_of_string(prefixes[any(model, RULES)]),
                                       .id = model->generation };
        push_policy(model);
        at = any(model, 4) ? model->snapshot_count - 1 : SNAPSHOTS_MAX; /* else it stays pending */
    }
    if (at < model->snapshot_count && model->snapshots[at].time == 0) {
        model->snapshots[at].time = model->whole.time;
    } else if (at < model->snapshot_count) {
        model->snapshots[at] = model->snapshots[--model->snapshot_count];
    }
    push_policy(model);
}

static bool needs_sweep(const struct fixture *fixture)
{
    return store_history_has_garbage(fixture->replica) ||
           store_history_awaits_sweep(fixture->replica);
}

static void sweep(struct model *model)
{
    while (needs_sweep(&model->whole) || needs_sweep(&model->patched)) {
        apply_step(model, (struct history_step){ .action = HISTORY_SWEEP });
    }
}

static uint64_t any_time(struct model *model)
{
    struct key *key = &model->keys[any(model, KEYS)];
    size_t back = any(model, any(model, 2) && key->count > 12 ? 12 : key->count);
    return model->snapshot_count > 0 && any(model, 4) == 0
               ? model->snapshots[any(model, model->snapshot_count)].time
               : present(key)[-(ptrdiff_t)back].time;
}

static void erase(struct model *model, struct key *key)
{
    uint8_t room[HISTORY_STEP_BYTES_MAX], scopes = (uint8_t)any(model, 4);
    struct history_step step = { .action = HISTORY_PURGE,
                                 .time = any_time(model),
                                 .bytes = key->name };
    if (key == model->keys && any(model, 2)) {
        apply_step(model, (struct history_step){ .action = HISTORY_SHED, .time = step.time });
        return;
    }
    if (key == model->keys && any(model, 2)) {
        struct history_release release = { key->name, span_of(&scopes, 1), any(model, 2) };
        step.action = HISTORY_RELEASE;
        step.generation = model->generation;
        step.bytes = history_release_pack(&release, room);
    }
    do {
        step.number = apply_step(model, step).time;
    } while (step.number != 0);
}

/* --- Checks */

static int get(struct fixture *fixture, struct span key, uint64_t time, struct record *out)
{
    struct err err;
    return store_history_get(fixture->replica, key, time, true, out, &err);
}

static bool is_swept(const struct model *model)
{
    return !needs_sweep(&model->whole) && !needs_sweep(&model->patched);
}

static void check_get(struct model *model, struct key *key, uint64_t time)
{
    struct record record, expected;
    int rc = get(&model->patched, key->name, time, &record);
    int expected_rc = get(&model->whole, key->name, time, &expected);
    if (is_swept(model) || (rc != ERR_PURGED && expected_rc != ERR_PURGED)) {
        assert_int_equal(rc, expected_rc);
    }
    if (rc == 0) {
        assert_true(version_at(key, time)->exists);
        assert_true(span_equal(record.value, buf_span(&version_at(key, time)->value)));
    }
}

static void check_scan(struct model *model, uint64_t time)
{
    struct store_cursor *cursor;
    struct record record;
    struct span name;
    struct err err;
    int rc = store_history_cursor(model->patched.replica, time, span_of_string("a/"),
                                  span_of_string("a0"), any(model, 2), &cursor, &err);
    if (rc == ERR_NO_HISTORY) {
        return;
    }
    assert_int_equal(rc, 0);
    while ((rc = store_cursor_next(cursor, &name, &record, &err)) == 1) {
        struct key *key = &model->keys[span_equal(name, model->keys[1].name) ? 1 : 2];
        assert_true(span_equal(record.value, buf_span(&version_at(key, time)->value)));
    }
    assert_true(rc == 0 || rc == ERR_PURGED);
    store_cursor_close(cursor);
}

static bool sum_change(void *ctx, const struct history_change *change)
{
    uint64_t *sum = ctx;
    *sum = hash_key(*sum + change->old_size + change->old_version, change->position);
    *sum += change->is_purged;
    return true;
}

static uint64_t journal_sum(struct fixture *fixture)
{
    struct journal_query query = { .until = UINT64_MAX, .examine_max = SIZE_MAX };
    uint64_t sum = 0;
    assert_int_equal(
        store_journal_walk(fixture->replica, &query, sum_change, &sum, &query.after, NULL), 0);
    return sum;
}

struct sums {
    uint64_t all, ruled;
};

static void sum_usage(void *ctx, const struct history_usage *usage)
{
    struct sums *sums = ctx;
    sums->all += usage->bytes;
    sums->ruled += usage->is_ruled ? usage->bytes : 0;
}

/* The counters that `history list` shows must equal the sums of the entries, which `du` shows. */
static void check_bytes(struct model *model)
{
    struct store_replica *replica = model->patched.replica;
    struct sums sums = { 0 };
    uint64_t after = 0;
    assert_int_equal(
        store_history_survey_changes(replica, span_of(NULL, 0), &after, sum_usage, &sums, NULL), 0);
    assert_int_equal(sums.all, store_history_bytes(replica));
    if (store_history_rule(replica, 0) && !store_history_rule(replica, 1)) {
        assert_int_equal(sums.ruled, store_history_rule(replica, 0)->bytes);
    }
    if (sums.all < store_history_bytes(model->whole.replica)) {
        model->bytes_saved += store_history_bytes(model->whole.replica) - sums.all;
    }
}

static void check(struct model *model)
{
    for (size_t i = 0; i < KEYS; i++) {
        check_get(model, &model->keys[i], any_time(model));
    }
    check_scan(model, any_time(model));
    check_bytes(model);
    if (is_swept(model)) {
        assert_int_equal(journal_sum(&model->patched), journal_sum(&model->whole));
    }
    assert_false(store_replica_is_damaged(model->patched.replica));
}

/* --- The run */

static void shake(struct model *model)
{
    struct fixture *patched = &model->patched;
    fixture_flush(patched);
    if (any(model, 2)) {
        assert_int_equal(fixture_scrub(patched, 1 << 20), 0);
        fixture_reopen(patched);
    } else if (any(model, 4) == 0) {
        struct fixture copy;
        history_open(&copy);
        history_copy_replica(patched, &copy);
        history_copy_replica(&copy, patched);
        fixture_fini(&copy);
    }
}

static void change(struct model *model)
{
    struct key *key = &model->keys[any(model, KEYS)];
    uint64_t choice = any(model, 100);
    if (choice < 62 || !present(key)->exists) {
        edit(model, key);
    } else if (choice < 65) {
        set_mode(model, key);
    } else if (choice < 68) {
        rename_key(model, key, &model->keys[any(model, KEYS)]);
    } else if (choice < 71) {
        change_rule(model);
    } else if (choice < 81) {
        change_snapshot(model);
    } else if (choice < 83) {
        apply_step(model,
                   (struct history_step){ .action = HISTORY_TRIM,
                                          .time = any_time(model),
                                          .bytes = span_of_string(prefixes[any(model, RULES)]) });
    } else if (choice < 87) {
        erase(model, key);
    } else if (choice < 97) {
        sweep(model);
    } else {
        shake(model);
    }
}

static uint64_t run(uint64_t seed)
{
    struct model *model = calloc(1, sizeof *model);
    model->random = hash_u64(seed);
    for (size_t i = 0; i < KEYS; i++) {
        model->keys[i].name = span_of_string(key_names[i]);
        model->keys[i].count = 1;
    }
    history_open(&model->whole);
    history_open(&model->patched);
    model->patched.env.env.gates = &model->gates;
    model->rules[1] = (struct history_rule){ .prefix = span_of_string(prefixes[1]), .keep_us = 1 };
    model->level = LEVEL_0_3;
    push_policy(model);
    for (size_t i = 0; i < STEPS; i++) {
        model->level = i < STEPS / 10 ? LEVEL_0_3 : LEVEL_0_4;
        change(model);
        check(model);
        assert_true(model->level == LEVEL_0_4 ||
                    store_replica_sessions_digest(model->whole.replica) ==
                        store_replica_sessions_digest(model->patched.replica));
        store_turn_end(model->whole.store);
        store_turn_end(model->patched.store);
    }
    memset(model->rules, 0, sizeof model->rules);
    model->snapshot_count = 0;
    push_policy(model);
    sweep(model);
    assert_int_equal(store_history_bytes(model->patched.replica), 0);
    fixture_fini(&model->whole);
    fixture_fini(&model->patched);
    for (struct key *key = model->keys; key < model->keys + KEYS; key++) {
        for (size_t i = 0; i < key->count; i++) {
            buf_fini(&key->versions[i].value);
        }
    }
    uint64_t saved = model->bytes_saved;
    free(model);
    return saved;
}

static void patches_read_like_whole_copies(void **state)
{
    (void)state;
    const char *count = getenv("HISTORY_SEEDS");
    uint64_t saved = 0;
    for (uint64_t seed = 1; seed <= (count ? strtoull(count, NULL, 10) : 16); seed++) {
        printf("# seed %llu\n", (unsigned long long)seed);
        saved += run(seed);
    }
    assert_true(saved > 0);
}

/* --- A write-ahead log of SQLite */

enum { WAL_BYTES = 4 << 20, FRAME_BYTES = 24 + 4096, COMMITS = 700 };

static void set_policy(struct fixture *fixture, struct history_snapshot *snapshot)
{
    struct history_rule rule = { .keep_us = 1 };
    struct history_policy policy = { .generation = store_history_generation(fixture->replica) + 1,
                                     .rules = &rule,
                                     .rule_count = 1,
                                     .snapshots = snapshot,
                                     .snapshot_count = snapshot != NULL };
    struct buf room = { 0 };
    uint8_t step[HISTORY_STEP_BYTES_MAX];
    fixture_apply(fixture, history_policy_command(policy, &room));
    buf_fini(&room);
    while (needs_sweep(fixture)) {
        fixture_apply(fixture,
                      history_step_command((struct history_step){ .action = HISTORY_SWEEP }, step));
    }
}

/* With `snapshot_every`, it does what a continuous backup does. */
static void write_log(size_t snapshot_every)
{
    struct fixture fixture;
    uint8_t *wal = calloc(1, WAL_BYTES), frame[FRAME_BYTES];
    uint8_t patch[PATCH_HEAD_BYTES + PATCH_RANGE_HEAD_BYTES + FRAME_BYTES];
    struct command put = { .type = COMMAND_PUT,
                           .feature_level = LEVEL_0_4,
                           .key = span_of_string("wal"),
                           .value = span_of(wal, WAL_BYTES) };
    history_open(&fixture);
    set_policy(&fixture, NULL);
    put.condition_version = fixture_apply(&fixture, put).version;
    put.condition = CONDITION_PATCH;
    put.value = span_of(patch, sizeof patch);
    uint64_t first_time = fixture.time, copies = 0;
    struct record record = { 0 };
    for (size_t i = 0; i < COMMITS; i++) {
        if (snapshot_every != 0 && i % snapshot_every == 0) {
            struct history_snapshot snapshot = { .id = i + 1 };
            set_policy(&fixture, &snapshot);
            snapshot.time = fixture.time;
            set_policy(&fixture, &snapshot);
        }
        memset(frame, 1 + (int)(i % 255), sizeof frame);
        patch_pack_range(patch_pack_head(patch, WAL_BYTES), 32 + i * FRAME_BYTES,
                         span_of(frame, sizeof frame));
        put.condition_version = fixture_apply(&fixture, put).version;
        const uint8_t *before = record.value.data;
        assert_int_equal(store_get(fixture.replica, put.key, &record, NULL), 0);
        copies += record.value.data != before;
        store_turn_end(fixture.store);
    }
    assert_in_range(copies, 1, 2);
    uint64_t last_time = fixture.time;
    set_policy(&fixture, NULL);
    uint64_t each = store_history_bytes(fixture.replica) / COMMITS;
    printf("# %llu bytes for each commit\n", (unsigned long long)each);
    assert_in_range(each, FRAME_BYTES, 2 * (FRAME_BYTES + 300) + HISTORY_LINK_BYTES);

    uint64_t searches = store_stats(fixture.store)->state_reads;
    assert_int_equal(get(&fixture, put.key, first_time, &record), 0);
    assert_true(span_equal(record.value, span_of(wal, WAL_BYTES)));
    assert_in_range(store_stats(fixture.store)->state_reads - searches, 1,
                    2 * WAL_BYTES / HISTORY_LINK_BYTES);
    store_limit_reads(fixture.store, WAL_BYTES / 2);
    assert_int_equal(get(&fixture, put.key, last_time - 1, &record), ERR_VALUE_TOO_LARGE);
    fixture_fini(&fixture);
    free(wal);
}

static void a_commit_costs_about_its_bytes(void **state)
{
    (void)state;
    write_log(0);
}

static void also_after_snapshots_have_needed_whole_values(void **state)
{
    (void)state;
    write_log(50);
}

/* --- Single cases */

static const char linked_key[] = ".cairn-links/1";

/* Writes a value that differs from the others in its first byte, and returns the commit time. */
static uint64_t put_version(struct fixture *fixture, uint16_t level, uint8_t first)
{
    static uint8_t value[VALUE_BYTES];
    value[0] = first;
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .feature_level = level,
                                             .key = span_of_string(linked_key),
                                             .value = span_of(value, sizeof value) });
    return fixture->time;
}

static void only_level_15_writes_patches(void **state)
{
    (void)state;
    struct fixture fixture;
    history_open(&fixture);
    set_policy(&fixture, NULL);
    put_version(&fixture, LEVEL_0_3, 1);
    put_version(&fixture, LEVEL_0_3, 2);
    uint64_t bytes = store_history_bytes(fixture.replica);
    assert_true(bytes > VALUE_BYTES);
    put_version(&fixture, LEVEL_0_4, 3);
    assert_in_range(store_history_bytes(fixture.replica) - bytes, 1, 1000);
    fixture_fini(&fixture);
}

/* The value after a snapshot's is erased: by a purge before the snapshot's removal, or by shedding
 * that has already passed the snapshot's value. */
static void erase_after_snapshot(bool sheds)
{
    struct fixture fixture;
    struct history_snapshot snapshot = { .id = 1 };
    struct record record;
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    history_open(&fixture);
    set_policy(&fixture, &snapshot);
    snapshot.time = put_version(&fixture, LEVEL_0_4, 1);
    set_policy(&fixture, &snapshot);
    uint64_t second = put_version(&fixture, LEVEL_0_4, 2);
    uint64_t third = put_version(&fixture, LEVEL_0_4, 3);
    struct span key = span_of_string(linked_key);
    struct history_step shed = { .action = HISTORY_SHED, .time = second };
    struct history_step purge = {
        .action = HISTORY_PURGE, .number = second, .time = third, .bytes = key
    };
    fixture_apply(&fixture, history_step_command(sheds ? shed : purge, room));
    set_policy(&fixture, NULL);
    shed.time = third;
    fixture_apply(&fixture, history_step_command(sheds ? shed : purge, room));
    assert_int_equal(get(&fixture, key, second, &record), ERR_PURGED);
    assert_int_equal(get(&fixture, key, snapshot.time, &record), 0);
    assert_int_equal(record.value.data[0], 1);
    fixture_fini(&fixture);
}

static void a_value_does_not_shrink_to_depend_on_an_erased_one(void **state)
{
    (void)state;
    erase_after_snapshot(false);
    erase_after_snapshot(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patches_read_like_whole_copies),
        cmocka_unit_test(a_commit_costs_about_its_bytes),
        cmocka_unit_test(also_after_snapshots_have_needed_whole_values),
        cmocka_unit_test(only_level_15_writes_patches),
        cmocka_unit_test(a_value_does_not_shrink_to_depend_on_an_erased_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
