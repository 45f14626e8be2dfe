/* Tests hard links (base/name.h) as a replica applies them. A write changes a link only if it
 * addresses the link itself, both alone and in a transaction over several partitions. A large value
 * keeps its chunks if one transaction moves it and puts another value under its old key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/batch.h"
#include "base/level_stored.h"
#include "base/name.h"
#include "base/reference.h"
#include "store/txn/command_txn.h"
#include "store/txn/txn_table.h"

#include "store_fixture.h"

enum { HOME = 9 };

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture->config.level = LEVEL_NAMES;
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

static struct store_result apply(struct fixture *fixture, uint8_t type, const char *key,
                                 uint8_t condition, uint64_t version, uint32_t mode)
{
    struct command command = { .type = type,
                               .feature_level = LEVEL_NAMES,
                               .condition = condition,
                               .condition_version = version,
                               .key = span_of_string(key) };
    if (mode != 0) {
        command.attributes = (struct attributes){ .mask = ATTRIBUTE_MODE, .mode = mode };
    }
    return fixture_apply(fixture, command);
}

static uint64_t make_name(struct fixture *fixture, const char *key)
{
    struct store_result result = apply(fixture, COMMAND_PUT, key, CONDITION_ABSENT, 0, NAME_MODE);
    assert_int_equal(result.status, 0);
    return result.version;
}

static int mode_of(struct fixture *fixture, const char *key)
{
    struct record record;
    int rc = store_get(fixture->replica, span_of_string(key), &record, NULL);
    store_turn_end(fixture->store);
    return rc != 0 ? rc : (int)record.attributes.mode;
}

static void a_name_is_written_by_who_means_it(void **state)
{
    struct fixture *fixture = *state;
    uint64_t version = make_name(fixture, "n");
    for (int is_flushed = 0; is_flushed < 2; is_flushed++) {
        assert_int_equal(apply(fixture, COMMAND_PUT, "n", 0, 0, 0644).status, ERR_LINKED);
        assert_int_equal(apply(fixture, COMMAND_PUT, "n", CONDITION_PRESENT, 0, 0644).status,
                         ERR_LINKED);
        assert_int_equal(apply(fixture, COMMAND_PUT, "n", CONDITION_VERSION, version, 0644).status,
                         ERR_LINKED); /* that version could be the inode's */
        assert_int_equal(apply(fixture, COMMAND_SETATTR, "n", 0, 0, 0644).status, ERR_LINKED);
        assert_int_equal(apply(fixture, COMMAND_DELETE, "n", 0, 0, 0).status, ERR_LINKED);
        assert_int_equal(apply(fixture, COMMAND_PUT, "n", CONDITION_ABSENT, 0, 0644).status,
                         ERR_EXISTS);
        assert_int_equal(
            apply(fixture, COMMAND_DELETE, "n", CONDITION_VERSION, (version + 1) | NAME_VERSION, 0)
                .status,
            ERR_CONDITION_FAILED);
        assert_int_equal(mode_of(fixture, "n"), NAME_MODE);
        fixture_flush(fixture);
    }
    assert_int_equal(
        apply(fixture, COMMAND_PUT, "n", CONDITION_VERSION, version | NAME_VERSION, 0600).status,
        0);
    assert_int_equal(mode_of(fixture, "n"), 0600);
    assert_int_equal(apply(fixture, COMMAND_DELETE, "n", 0, 0, 0).status, 0);
}

/* --- In transactions */

static struct store_result transact(struct fixture *fixture, uint64_t number, enum txn_stage stage,
                                    const struct batch_item *items, size_t count)
{
    struct buf value = { 0 };
    uint32_t group = HOME;
    txn_part_begin(buf_extend(&value, TXN_PART_HEAD_BYTES), stage, stage != TXN_ALONE);
    if (stage != TXN_ALONE) {
        buf_append(&value, &group, sizeof group);
    }
    for (size_t i = 0; i < count; i++) {
        batch_item_pack(buf_extend(&value, batch_item_size(&items[i])), &items[i]);
    }
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_TXN,
                                   .feature_level = LEVEL_NAMES,
                                   .session = { 1, 2 },
                                   .number = number,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = buf_span(&value) });
    buf_fini(&value);
    return result;
}

static void commit(struct fixture *fixture, uint64_t number)
{
    uint8_t packed[TXN_SETTLED_BYTES];
    txn_settled_pack(&(struct txn_id){ { 1, 2 }, number }, TXN_COMMITTED, packed);
    struct store_result result = fixture_apply(
        fixture, (struct command){ .type = COMMAND_SETTLE,
                                   .feature_level = LEVEL_NAMES,
                                   .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                                   .value = span_of(packed, sizeof packed) });
    assert_int_equal(result.status, 0);
}

static void what_was_prepared_for_a_name_is_done(void **state)
{
    struct fixture *fixture = *state;
    uint64_t version = make_name(fixture, "gone") | NAME_VERSION;
    struct batch_item go = { .kind = BATCH_DELETE, .key = span_of_string("gone") };
    assert_int_equal(transact(fixture, 1, TXN_PREPARE, &go, 1).status, ERR_LINKED);
    go.condition = BATCH_IF_VERSION;
    go.version = version;
    assert_int_equal(transact(fixture, 2, TXN_PREPARE, &go, 1).status, 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    commit(fixture, 2);
    assert_int_equal(mode_of(fixture, "gone"), ERR_NOT_FOUND);
}

/* --- Moving large values */

static struct buf make_large(struct fixture *fixture, const char *key, char name)
{
    uint8_t id[REFERENCE_UPLOAD_BYTES], upload[UPLOAD_BYTES] = { 0 };
    struct buf out = { 0 };
    memset(id, name, sizeof id);
    memcpy(upload, id, sizeof id);
    put_u32(upload + UPLOAD_BYTES - 4, 1);
    struct reference reference = {
        .chunk_bytes = 10, .size = 10, .upload = id, .used = 1, .count = 1
    };
    struct reference_piece piece = { .size = 10 };
    memcpy(piece.key, id, sizeof id);
    reference_pack_head(buf_extend(&out, REFERENCE_HEAD_BYTES), &reference);
    reference_pack_piece(buf_extend(&out, REFERENCE_PIECE_BYTES), &piece);
    struct command command = { .type = COMMAND_UPLOAD,
                               .feature_level = LEVEL_NAMES,
                               .key = span_of_string(key),
                               .value = span_of(upload, sizeof upload) };
    assert_int_equal(fixture_apply(fixture, command).status, 0);
    command.type = COMMAND_PUT;
    command.attributes = (struct attributes){ .mask = ATTRIBUTE_FLAGS, .form = FORM_REFERENCE };
    command.value = buf_span(&out);
    assert_int_equal(fixture_apply(fixture, command).status, 0);
    return out;
}

static void values_that_change_places_keep_their_chunks(void **state)
{
    struct fixture *fixture = *state;
    struct buf a = make_large(fixture, "a", 'a'), b = make_large(fixture, "b", 'b');
    struct attributes moved = { .mask = ATTRIBUTE_FLAGS, .form = FORM_MOVED };
    struct batch_item items[] = { { .kind = BATCH_PUT,
                                    .condition = BATCH_IF_VALUE,
                                    .key = span_of_string("b"),
                                    .attributes = moved,
                                    .value = buf_span(&a),
                                    .expected = buf_span(&b) },
                                  { .kind = BATCH_PUT,
                                    .condition = BATCH_IF_VALUE,
                                    .key = span_of_string("a"),
                                    .attributes = moved,
                                    .value = buf_span(&b),
                                    .expected = buf_span(&a) } };
    const struct list *notes = &store_replica_txns(fixture->replica)->notes;
    struct record record;
    assert_int_equal(transact(fixture, 1, TXN_ALONE, items, 2).status, 0);
    assert_true(list_is_empty(notes));
    assert_int_equal(store_get(fixture->replica, span_of_string("a"), &record, NULL), 0);
    assert_true(span_equal(record.value, buf_span(&b)));
    store_turn_end(fixture->store);
    assert_int_equal(transact(fixture, 2, TXN_ALONE, items, 2).status, ERR_CONDITION_FAILED);
    fixture_put(fixture, "a", "small");
    assert_false(list_is_empty(notes));
    buf_fini(&a);
    buf_fini(&b);
}

static void no_chunks_come_for_a_name(void **state)
{
    struct fixture *fixture = *state;
    uint8_t upload[UPLOAD_BYTES] = { 1 };
    put_u32(upload + UPLOAD_BYTES - 4, 1);
    make_name(fixture, "n");
    struct command command = { .type = COMMAND_UPLOAD,
                               .feature_level = LEVEL_NAMES,
                               .key = span_of_string("n"),
                               .value = span_of(upload, sizeof upload) };
    assert_int_equal(fixture_apply(fixture, command).status, ERR_LINKED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_name_is_written_by_who_means_it, setup, teardown),
        cmocka_unit_test_setup_teardown(what_was_prepared_for_a_name_is_done, setup, teardown),
        cmocka_unit_test_setup_teardown(values_that_change_places_keep_their_chunks, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(no_chunks_come_for_a_name, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
