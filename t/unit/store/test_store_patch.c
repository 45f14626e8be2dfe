/* Tests patches against a plain byte array, while readers, read snapshots, the ring of changes and
 * flushes share the value. Also shows when a value is copied, and what is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/level_stored.h"
#include "base/patch.h"
#include "store/changes.h"
#include "store/snapshot/store_snapshot.h"

#include "store_fixture.h"

enum { KIB = 1024, LARGE = 100 * KIB, MODEL_BYTES = 256 * KIB, SEEDS = 6, STEPS = 1500 };

#define KEY span_of_string("k")

/* A value as it must be. */
struct model {
    uint64_t version;
    size_t size;
    uint8_t bytes[MODEL_BYTES];
};

static struct model now, before;
static uint64_t draws;

static size_t draw(size_t bound)
{
    return hash_u64(draws++) % bound;
}

static int setup(void **state)
{
    struct fixture *fixture = *state = malloc(sizeof *fixture);
    fixture_init(fixture);
    fixture_open(fixture);
    return 0;
}

static int teardown(void **state)
{
    fixture_fini(*state);
    free(*state);
    return 0;
}

static struct command put_of(struct span value)
{
    return (struct command){
        .type = COMMAND_PUT, .feature_level = LEVEL_0_4, .key = KEY, .value = value
    };
}

static struct command patch_of(struct span patch)
{
    struct command command = put_of(patch);
    command.condition = CONDITION_PATCH;
    command.condition_version = now.version;
    return command;
}

static void commit(struct fixture *fixture, struct command command)
{
    struct store_result result = fixture_apply(fixture, command);
    assert_int_equal(result.status, 0);
    now.version = result.version;
}

static void scribble(size_t from, size_t to)
{
    for (size_t first = draw(256); from < to; from++) {
        now.bytes[from] = (uint8_t)(first + from + from / 251);
    }
}

static void put_whole(struct fixture *fixture, size_t size)
{
    scribble(0, now.size = size);
    commit(fixture, put_of(span_of(now.bytes, size)));
}

/* Returns a patch with at most one range, of the model's bytes. It is valid until the next call. */
static struct span one_range(size_t new_size, size_t offset, size_t size)
{
    static uint8_t room[PATCH_HEAD_BYTES + PATCH_RANGE_HEAD_BYTES + MODEL_BYTES];
    uint8_t *end = patch_pack_head(room, new_size);
    end = size > 0 ? patch_pack_range(end, offset, span_of(now.bytes + offset, size)) : end;
    return span_of(room, (size_t)(end - room));
}

static void write_at(struct fixture *fixture, size_t offset, size_t size)
{
    scribble(offset, offset + size);
    now.size = offset + size > now.size ? offset + size : now.size;
    commit(fixture, patch_of(one_range(now.size, offset, size)));
}

static void expect_model(const struct model *model, const struct record *record)
{
    assert_int_equal(record->version, model->version);
    assert_true(span_equal(record->value, span_of(model->bytes, model->size)));
}

/* Checks the value, and returns where it lies. The turn goes on. */
static const uint8_t *borrow(struct fixture *fixture)
{
    struct record record;
    assert_int_equal(store_get(fixture->replica, KEY, &record, NULL), 0);
    expect_model(&now, &record);
    return record.value.data;
}

static const uint8_t *locate(struct fixture *fixture)
{
    const uint8_t *place = borrow(fixture);
    store_turn_end(fixture->store);
    return place;
}

static struct change change_of(struct fixture *fixture, uint64_t version)
{
    struct changes *changes = store_replica_changes(fixture->replica);
    struct change change = { 0 };
    uint64_t at;
    assert_true(changes_seek(changes, 1, version, 0, &at) && changes_next(changes, &at, &change));
    return change;
}

/* --- Against the model */

static void patch_at_random(struct fixture *fixture)
{
    size_t old_size = now.size, step = draw(8) == 0 ? 40 * KIB : 5 * KIB;
    size_t size = draw(3) == 0 ? old_size : old_size + draw(2 * step);
    size = size == old_size ? size : size < step ? 0 : size - step;
    now.size = size = size < MODEL_BYTES ? size : MODEL_BYTES / 2;
    if (size > old_size) {
        memset(now.bytes + old_size, 0, size - old_size);
    }
    struct buf patch = { 0 };
    patch_pack_head(buf_extend(&patch, PATCH_HEAD_BYTES), size);
    for (size_t at = 0; (at += draw(3) == 0 ? 0 : draw(size + 1)) < size;) {
        size_t length = 1 + draw(size - at < step ? size - at : step);
        scribble(at, at + length);
        patch_pack_range(buf_extend(&patch, PATCH_RANGE_HEAD_BYTES + length), at,
                         span_of(now.bytes + at, length));
        at += length;
    }
    if (size <= old_size + patch.size) {
        commit(fixture, patch_of(buf_span(&patch)));
    } else {
        assert_int_equal(fixture_apply(fixture, patch_of(buf_span(&patch))).status,
                         ERR_UNSUPPORTED);
        commit(fixture, put_of(span_of(now.bytes, size)));
    }
    buf_fini(&patch);
}

static void patch_under_a_reader(struct fixture *fixture)
{
    struct store_cursor *cursor;
    struct record record;
    struct span key, all = { 0 };
    before = now;
    if (draw(2) == 0) {
        assert_int_equal(store_get(fixture->replica, KEY, &record, NULL), 0);
    } else {
        assert_int_equal(store_cursor_open(fixture->replica, all, all, false, &cursor, NULL), 0);
        assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 1);
        store_cursor_close(cursor);
    }
    patch_at_random(fixture);
    patch_at_random(fixture);
    expect_model(&before, &record);
}

static void patch_under_a_snapshot(struct fixture *fixture)
{
    struct record record;
    struct store_snapshot *snapshot = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(snapshot, NULL, 0));
    before = now;
    patch_at_random(fixture);
    patch_at_random(fixture);
    assert_int_equal(store_snapshot_get(snapshot, fixture->replica, KEY, &record, NULL), 0);
    bool is_kept = span_equal(record.value, span_of(before.bytes, before.size));
    store_snapshot_close(snapshot); /* the teardown of a failed test needs it closed */
    assert_true(is_kept && record.version == before.version);
}

/* LMDB must get the frozen bytes with their checksum, which the scrub verifies. */
static void patch_under_a_flush(struct fixture *fixture)
{
    assert_true(store_freeze(fixture->store));
    for (size_t left = draw(3); left > 0; left--) {
        patch_at_random(fixture);
    }
    store_flush_start(fixture->store);
    fake_env_settle(&fixture->env);
    store_turn_end(fixture->store);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

/* The ring may lose a value, but never shows a later one in its place. */
static void patch_under_the_ring(struct fixture *fixture)
{
    before = now;
    patch_at_random(fixture);
    struct change change = change_of(fixture, before.version);
    assert_int_equal(change.value_size, before.size);
    assert_true((change.value.size == 0 && before.size >= CHANGES_RELEASE_BYTES_MIN) ||
                span_equal(change.value, span_of(before.bytes, before.size)));
}

static void patches_act_as_on_an_array(void **state)
{
    struct fixture *fixture = *state;
    const char *given = getenv("SEED");
    uint64_t first = given ? strtoull(given, NULL, 10) : 1;
    for (uint64_t seed = first; seed < first + SEEDS; seed++) {
        draws = seed << 32;
        put_whole(fixture, seed % 3 == 0 ? 0 : LARGE);
        for (int step = 0; step < STEPS; step++) {
            size_t kind = draw(40);
            if (kind == 0) {
                put_whole(fixture, draw(2) == 0 ? draw(2 * KIB) : draw(MODEL_BYTES));
            } else if (kind == 1) {
                commit(fixture, (struct command){ .type = COMMAND_SETATTR,
                                                  .key = KEY,
                                                  .attributes.mask = ATTRIBUTE_MODE });
            } else if (kind == 2) {
                patch_under_a_flush(fixture);
            } else if (kind < 5) {
                patch_under_a_snapshot(fixture);
            } else if (kind < 10) {
                patch_under_a_reader(fixture);
            } else {
                patch_under_the_ring(fixture);
            }
            locate(fixture);
        }
    }
    fixture_flush(fixture);
    locate(fixture);
    assert_int_equal(fixture->damaged, 0);
}

/* --- What is copied */

static void a_large_value_stays_in_place(void **state)
{
    struct fixture *fixture = *state;
    put_whole(fixture, LARGE);
    fixture_flush(fixture);
    write_at(fixture, LARGE, KIB); /* copied from LMDB, with room to grow */
    const uint8_t *place = locate(fixture);
    uint64_t bytes = store_active_bytes(fixture->store);
    for (size_t i = 0; i < 20; i++) {
        struct record other;
        fixture_put(fixture, "other", "read in the same turn");
        assert_int_equal(store_get(fixture->replica, span_of_string("other"), &other, NULL), 0);
        write_at(fixture, i * KIB, KIB);
        write_at(fixture, now.size, KIB);
        assert_ptr_equal(locate(fixture), place);
    }
    assert_in_range(store_active_bytes(fixture->store), bytes, bytes + (uint64_t)4 * KIB);
    commit(fixture, patch_of(one_range(now.size = 10, 0, 0)));
    assert_true(store_active_bytes(fixture->store) < (uint64_t)8 * KIB);
}

static void a_watcher_gets_every_value(void **state)
{
    struct fixture *fixture = *state;
    put_whole(fixture, LARGE);
    struct change change = change_of(fixture, now.version);
    changes_note_wanted(store_replica_changes(fixture->replica), &change);
    for (int i = 0; i < 10; i++) {
        before = now;
        write_at(fixture, 0, KIB);
        assert_true(span_equal(change_of(fixture, before.version).value,
                               span_of(before.bytes, before.size)));
    }
    for (int i = 0; i < 100; i++) { /* the watcher has left */
        write_at(fixture, 0, KIB);
    }
    const uint8_t *place = locate(fixture);
    write_at(fixture, 0, KIB);
    assert_ptr_equal(locate(fixture), place);
}

/* --- Conditions */

static void a_refused_patch_changes_nothing(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(fixture_apply(fixture, patch_of(one_range(1, 0, 1))).status,
                     ERR_CONDITION_FAILED);
    put_whole(fixture, LARGE);
    struct command command = patch_of(one_range(LARGE, 0, 0));
    command.fence = 9;
    commit(fixture, command);
    locate(fixture);
    uint8_t patch[PATCH_HEAD_BYTES + PATCH_RANGE_HEAD_BYTES + 5];
    patch_pack_range(patch_pack_head(patch, LARGE), 0, span_of_string("wrong"));
    command = patch_of(span_of(patch, sizeof patch));
    command.fence = 8;
    assert_int_equal(fixture_apply(fixture, command).status, ERR_FENCED);
    command.fence = 9;
    command.condition_version--;
    struct store_result late = fixture_apply(fixture, command);
    assert_true(late.status == ERR_CONDITION_FAILED && late.version == now.version);
    patch_pack_head(patch, LARGE + sizeof patch + 1);
    assert_int_equal(fixture_apply(fixture, patch_of(span_of(patch, sizeof patch))).status,
                     ERR_UNSUPPORTED);
    locate(fixture);
}

static void a_repeated_patch_is_applied_once(void **state)
{
    struct fixture *fixture = *state;
    put_whole(fixture, LARGE);
    scribble(0, KIB);
    struct command command = patch_of(one_range(LARGE, 0, KIB));
    command.session = (struct session_id){ 1, 2 };
    command.number = command.lowest = 1;
    command.client_time = fixture->time;
    commit(fixture, command);
    struct store_result again = fixture_apply(fixture, command);
    assert_true(again.status == 0 && again.repeated && again.version == now.version);
    locate(fixture);
}

static void expect_fault(struct span patch, const char *text)
{
    struct command command = patch_of(patch);
    const char *fault = patch_find_fault(patch);
    assert_int_equal(command_is_sound(&command), text == NULL);
    assert_true(text ? fault && strstr(fault, text) : !fault);
}

static void malformed_patches_are_named(void **state)
{
    expect_fault(span_of("abc", 3), "no size");
    expect_fault(one_range(LIMIT_VALUE_BYTES, 0, 0), NULL);
    expect_fault(one_range(LIMIT_VALUE_BYTES + 1, 0, 0), "8 MiB");
    expect_fault(one_range(10, 5, 6), "beyond");
    struct span whole = one_range(10, 5, 5);
    expect_fault(whole, NULL);
    for (size_t size = PATCH_HEAD_BYTES + 1; size < whole.size; size++) {
        expect_fault(span_of(whole.data, size), "cut off");
    }
    static uint8_t room[PATCH_HEAD_BYTES + (PATCH_RANGES_MAX + 1) * (PATCH_RANGE_HEAD_BYTES + 1)];
    uint8_t *first = patch_pack_head(room, LARGE), *end = first;
    struct span byte = span_of_string("x");
    for (size_t i = 0; i <= PATCH_RANGES_MAX; i++) {
        end = patch_pack_range(end, i, byte);
    }
    expect_fault(span_of(room, sizeof room - PATCH_RANGE_HEAD_BYTES - 1), NULL);
    expect_fault(span_of(room, sizeof room), "more than 4096");
    end = patch_pack_range(patch_pack_range(first, 7, byte), 7, byte);
    expect_fault(span_of(room, (size_t)(end - room)), "overlap");
    expect_fault(span_of(room, (size_t)(patch_pack_range(first, UINT32_MAX, byte) - room)),
                 "beyond");
    expect_fault(span_of(room, (size_t)(patch_pack_range(first, 0, span_of("", 0)) - room)),
                 "empty");
    struct command command = patch_of(one_range(1, 0, 1));
    command.feature_level = LEVEL_0_3;
    assert_false(command_is_sound(&command));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(patches_act_as_on_an_array, setup, teardown),
        cmocka_unit_test_setup_teardown(a_large_value_stays_in_place, setup, teardown),
        cmocka_unit_test_setup_teardown(a_watcher_gets_every_value, setup, teardown),
        cmocka_unit_test_setup_teardown(a_refused_patch_changes_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(a_repeated_patch_is_applied_once, setup, teardown),
        cmocka_unit_test(malformed_patches_are_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
