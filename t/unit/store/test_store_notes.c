/* Tests file ids and forwarding notes as a replica applies them: their formats, the rules that keep
 * or remove an id, and that notes are atomic with their transaction, durable and bounded.
 * t/lib/file_ids.c tests the same through the client library. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/batch_note.h"
#include "base/file_id.h"
#include "base/level_stored.h"
#include "store/txn/command_txn.h"
#include "store/files/store_notes.h"

#include "store_fixture.h"

enum { HOME = 9, KEY_BYTES = 32 };

static uint64_t session_number;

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

static struct command write_of(uint8_t type, const char *key, uint32_t mask, uint64_t id)
{
    struct command command = { .type = type,
                               .feature_level = LEVEL_0_2,
                               .key = span_of_string(key),
                               .attributes.mask = mask };
    attributes_set_identity(&command.attributes, id, 0);
    return command;
}

static struct record record_of(struct fixture *fixture, const char *key)
{
    struct record record;
    assert_int_equal(store_get(fixture->replica, span_of_string(key), &record, NULL), 0);
    store_turn_end(fixture->store);
    return record;
}

/* Applies the write and returns the id that is then stored. */
static uint64_t id_after(struct fixture *fixture, struct command command)
{
    assert_int_equal(fixture_apply(fixture, command).status, 0);
    return record_of(fixture, (const char *)command.key.data).attributes.id;
}

static void records_grow_only_by_what_they_store(void **state)
{
    static const struct {
        uint64_t id, ctime_us;
        size_t size;
    } cases[] = { { 0, 0, 24 }, { UINT64_MAX, 0, 36 }, { 0, 7, 44 }, { 5, 7, 44 } };
    struct span key = span_of_string("k");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct record record = { .version = 1 }, read;
        uint8_t packed[RECORD_HEAD_BYTES_MAX];
        attributes_set_identity(&record.attributes, cases[i].id, cases[i].ctime_us);
        assert_int_equal(record_packed_size(&record), cases[i].size);
        record_pack(&record, record_content_checksum(key, record.value), packed);
        assert_int_equal(
            record_unpack_checked(key, span_of(packed, cases[i].size), &read, NULL, NULL), 0);
        assert_int_equal(read.attributes.id, cases[i].id);
        assert_int_equal(read.attributes.ctime_us, cases[i].ctime_us);
        assert_int_equal(read.value.size, 0);
    }
}

/* The primary sets the time in the packed command, so it must find the attributes among the new
 * parts. The command has every optional part at its greatest size. */
static void commands_carry_ids_and_ancestors(void **state)
{
    uint64_t ancestors[ANCESTORS_MAX] = { 1, [ANCESTORS_MAX - 1] = 2 };
    uint8_t *bytes = calloc(1, LIMIT_VALUE_BYTES);
    struct command command = write_of(COMMAND_PUT, "", ATTRIBUTE_MTIME, 5), read;
    command.key = span_of(bytes, LIMIT_KEY_BYTES);
    command.value = span_of(bytes, LIMIT_VALUE_BYTES);
    command.number = command.fence = 3;
    command.condition = CONDITION_ID;
    command.condition_version = 4;
    command.ancestors = span_of(ancestors, sizeof ancestors);
    struct blob *packed = command_pack(&command);
    command_set_time(packed, 100, 200);
    assert_int_equal(command_unpack_blob(packed, &read, NULL), 0);
    assert_int_equal(read.attributes.mtime_us, 200);
    assert_int_equal(read.attributes.id, 5);
    assert_int_equal(read.condition_version, 4);
    assert_true(span_equal(read.ancestors, command.ancestors));
    struct session_id session;
    struct span key;
    assert_true(command_peek(packed, &session, &key));
    assert_ptr_equal(key.data, read.key.data);
    for (size_t size = 0; size < 200; size++) {
        assert_int_equal(command_unpack(span_of(packed->data, size), &read, NULL), ERR_CORRUPT);
    }
    command.ancestors.size--;
    assert_false(command_is_sound(&command));
    blob_unref(packed);
    free(bytes);
}

static void writes_keep_or_remove_the_id(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(id_after(fixture, write_of(COMMAND_PUT, "f", 0, 5)), 5);
    fixture_flush(fixture);
    fixture_reopen(fixture); /* a plain put must not skip reading the record */
    assert_int_equal(id_after(fixture, write_of(COMMAND_PUT, "f", 0, 0)), 5);
    assert_int_equal(id_after(fixture, write_of(COMMAND_SETATTR, "f", ATTRIBUTE_FLAGS, 0)), 5);
    assert_int_equal(id_after(fixture, write_of(COMMAND_PUT, "f", ATTRIBUTE_FLAGS, 6)), 6);
    assert_int_equal(id_after(fixture, write_of(COMMAND_PUT, "f", ATTRIBUTE_FLAGS, 0)), 0);

    for (int i = 0; i < 2; i++) {
        assert_int_equal(id_after(fixture, write_of(COMMAND_PUT, "plain", 0, 0)), 0);
    }
    assert_int_equal(record_of(fixture, "plain").attributes.mask, 0);

    /* A replica of 0.1.0 would store no id, so none is stored below its level. */
    struct command chmod = write_of(COMMAND_SETATTR, "plain", ATTRIBUTE_MODE, 0);
    chmod.feature_level = LEVEL_0_2 - 1;
    assert_int_equal(id_after(fixture, chmod), 0);
    uint64_t derived = file_id_derive(chmod.key, record_of(fixture, "plain").version);
    chmod.feature_level = LEVEL_0_2;
    assert_int_equal(id_after(fixture, chmod), derived);
}

/* --- Notes */

static void add_note(struct buf *items, uint64_t id, const char *from, const char *to)
{
    uint8_t room[BATCH_DIRECTORY_NOTE_HEAD_BYTES + 2 * KEY_BYTES];
    struct batch_note note = { .id = id, .from = span_of_string(from), .to = span_of_string(to) };
    note.is_key_note = id == BATCH_KEY_NOTE_ID || id == BATCH_RANGE_NOTE_ID;
    struct batch_item item = batch_note_pack(&note, room);
    uint32_t group = 1;
    item.key = item.kind == BATCH_DIRECTORY_NOTE ? span_of(&group, sizeof group) : item.key;
    batch_item_pack(buf_extend(items, batch_item_size(&item)), &item);
}

/* Frees the items. */
static int transact(struct fixture *fixture, enum txn_stage stage, struct buf *items)
{
    struct buf value = { 0 };
    uint32_t group = HOME;
    txn_part_begin(buf_extend(&value, TXN_PART_HEAD_BYTES), stage, stage != TXN_ALONE);
    buf_append(&value, &group, stage != TXN_ALONE ? sizeof group : 0);
    buf_append_span(&value, buf_span(items));
    session_number++;
    struct command command = { .type = COMMAND_TXN,
                               .feature_level = LEVEL_0_2,
                               .session = { 1, 2 },
                               .number = session_number,
                               .lowest = session_number,
                               .client_time = fixture->time,
                               .attributes = { .mask = ATTRIBUTE_MTIME, .mtime_us = 5 },
                               .value = buf_span(&value) };
    int status = fixture_apply(fixture, command).status;
    buf_fini(&value);
    buf_fini(items);
    *items = (struct buf){ 0 };
    return status;
}

static void settle(struct fixture *fixture, enum txn_verdict verdict)
{
    uint8_t packed[TXN_SETTLED_BYTES];
    txn_settled_pack(&(struct txn_id){ { 1, 2 }, session_number }, verdict, packed);
    fixture_apply(fixture, (struct command){ .type = COMMAND_SETTLE,
                                             .feature_level = LEVEL_0_2,
                                             .attributes.mask = ATTRIBUTE_MTIME,
                                             .value = span_of(packed, sizeof packed) });
}

static void leave_note(struct fixture *fixture, uint64_t id, const char *from, const char *to)
{
    struct buf items = { 0 };
    add_note(&items, id, from, to);
    assert_int_equal(transact(fixture, TXN_ALONE, &items), 0);
}

static bool has_note(struct fixture *fixture, uint64_t id, const char *from, const char *to)
{
    struct store_note note;
    int rc = store_notes_follow(fixture->replica, span_of_string(from), id, span_of(NULL, 0), &note,
                                NULL);
    assert_true(rc == ERR_NOT_FOUND || (rc == 0 && span_equal(note.to, span_of_string(to))));
    store_turn_end(fixture->store);
    return rc == 0;
}

static int create_below(struct fixture *fixture, const char *key, uint64_t parent)
{
    struct command command = write_of(COMMAND_PUT, key, 0, 0);
    command.ancestors = span_of(&parent, sizeof parent);
    return fixture_apply(fixture, command).status;
}

static void a_note_appears_when_its_transaction_commits(void **state)
{
    struct fixture *fixture = *state;
    struct buf items = { 0 };
    add_note(&items, 7, "a/", "b/");
    assert_int_equal(transact(fixture, TXN_PREPARE, &items), 0);
    settle(fixture, TXN_ABORTED);
    assert_int_equal(create_below(fixture, "a/f", 7), 0);

    add_note(&items, 7, "a/", "b/");
    assert_int_equal(transact(fixture, TXN_PREPARE, &items), 0);
    assert_false(has_note(fixture, 7, "a/", "b/"));
    fixture_flush(fixture);
    fixture_reopen(fixture);
    settle(fixture, TXN_COMMITTED);
    for (int is_flushed = 0; is_flushed < 2; is_flushed++) {
        assert_int_equal(create_below(fixture, "a/g", 7), ERR_MOVED);
        assert_int_equal(create_below(fixture, "a/h", 8), 0);
        assert_int_equal(create_below(fixture, "ab/h", 7), 0);
        fixture_flush(fixture);
        fixture_reopen(fixture);
    }
    assert_int_equal(
        store_get(fixture->replica, span_of_string("a/g"), &(struct record){ 0 }, NULL),
        ERR_NOT_FOUND);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void renames_of_one_directory_exclude_each_other(void **state)
{
    struct fixture *fixture = *state;
    static const struct {
        const char *from, *to;
        int status;
    } others[] = { { "d/b/", "c/", ERR_LOCKED },
                   { "c/", "a/", ERR_LOCKED },
                   { "d/", "c/", ERR_LOCKED },
                   { "d/b/x/", "c/", ERR_LOCKED },
                   { "d/bb/", "aa/", 0 } };
    struct buf items = { 0 };
    add_note(&items, 7, "a/", "d/b/");
    assert_int_equal(transact(fixture, TXN_PREPARE, &items), 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        add_note(&items, 8, others[i].from, others[i].to);
        assert_int_equal(transact(fixture, TXN_ALONE, &items), others[i].status);
    }
    assert_int_equal(create_below(fixture, "d/b/f", 9), ERR_LOCKED);
}

/* The fixture is the only partition of its cluster. */
enum { FILE_BUCKETS = NOTE_BUCKETS * LIMIT_PARTITIONS_BASE };

/* Returns the next id after `id` whose note at "f" shares the bucket of the id 1. */
static uint64_t next_neighbour(uint64_t id)
{
    struct span key = span_of_string("f");
    do {
        id++;
    } while (file_id_token(key, id) % FILE_BUCKETS != file_id_token(key, 1) % FILE_BUCKETS);
    return id;
}

static void a_bucket_drops_its_oldest_and_expired_notes(void **state)
{
    struct fixture *fixture = *state;
    uint64_t ids[NOTES_PER_BUCKET + 1] = { 1 };
    struct buf items = { 0 };
    leave_note(fixture, 1, "f", "g");
    for (int i = 1; i <= NOTES_PER_BUCKET;
         i++) { /* one transaction changes the bucket many times */
        ids[i] = next_neighbour(ids[i - 1]);
        add_note(&items, ids[i], "f", "g");
    }
    assert_int_equal(transact(fixture, TXN_ALONE, &items), 0);
    for (int i = 0; i <= NOTES_PER_BUCKET; i++) {
        assert_int_equal(has_note(fixture, ids[i], "f", "g"), i > 0);
    }
    fixture_flush(fixture);
    fixture->time += hlc_from_us(NOTE_LIFETIME_US - 1000);
    leave_note(fixture, ids[2], "f", "h");
    assert_true(has_note(fixture, ids[1], "f", "g"));
    fixture->time += hlc_from_us(2000);
    leave_note(fixture, 1, "f", "g");
    assert_false(has_note(fixture, ids[3], "f", "g"));
    assert_true(has_note(fixture, ids[2], "f", "h"));

    leave_note(fixture, 1, "f", "");
    leave_note(fixture, ids[2], "f", "");
    assert_false(has_note(fixture, ids[2], "f", "h"));
    fixture_flush(fixture);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0); /* the state's count and digest */
}

static void one_partition_keeps_the_notes_of_sixteen(void **state)
{
    struct fixture *fixture = *state;
    enum { RENAMES = 2 * NOTE_BUCKETS * NOTES_PER_BUCKET };
    struct buf items = { 0 };
    for (uint64_t id = 1; id <= RENAMES; id++) {
        add_note(&items, id, "f", "g");
    }
    assert_int_equal(transact(fixture, TXN_ALONE, &items), 0);
    for (uint64_t id = 1; id <= RENAMES; id++) {
        assert_true(has_note(fixture, id, "f", "g"));
    }
}

static void renames_of_files_evict_no_directory(void **state)
{
    struct fixture *fixture = *state;
    struct buf items = { 0 };
    leave_note(fixture, 7, "a/", "b/");
    /* Overfills every bucket of files that the directory's token could select. */
    uint64_t bucket = file_id_token(span_of_string("a/"), 7) % NOTE_BUCKETS;
    for (uint64_t id = 1; id <= 4 * NOTES_PER_BUCKET * (uint64_t)FILE_BUCKETS; id++) {
        if (file_id_token(span_of_string("f"), id) % NOTE_BUCKETS == bucket) {
            add_note(&items, id, "f", "g");
        }
    }
    assert_int_equal(transact(fixture, TXN_ALONE, &items), 0);
    assert_true(has_note(fixture, 7, "a/", "b/"));
}

/* `to` is "" for an unknown key, and NULL if no row has left. */
static void assert_departure(struct fixture *fixture, const char *key, uint64_t since,
                             const char *to)
{
    struct store_departure found;
    int rc = store_notes_find_departure(fixture->replica, span_of_string(key), since, &found, NULL);
    assert_int_equal(rc, to ? 0 : ERR_NOT_FOUND);
    assert_true(!to || span_equal(found.to, span_of_string(to)));
    store_turn_end(fixture->store);
}

static void key_notes_are_merged_and_never_dropped(void **state)
{
    struct fixture *fixture = *state;
    enum { COUNT = NOTES_PER_BUCKET + 2, MERGED = 3 };
    static const char *const keys[COUNT] = { "c", "e", "b", "k", "l", "m", "n", "o", "p", "q/" };
    uint64_t before[COUNT];
    for (int i = 0; i < COUNT; i++) {
        before[i] = store_replica_time(fixture->replica);
        leave_note(fixture, BATCH_KEY_NOTE_ID, "z/", keys[i]);
        leave_note(fixture, BATCH_RANGE_NOTE_ID, keys[i], keys[i]);
        fixture->time += hlc_from_us(2 * NOTE_LIFETIME_US);
    }
    fixture_flush(fixture);
    fixture_reopen(fixture);
    for (int i = 0; i < COUNT; i++) {
        assert_departure(fixture, "z/", before[i], i < MERGED ? "" : keys[i]);
        assert_departure(fixture, keys[i], before[i], "");
    }
    assert_departure(fixture, "a", 0, NULL);
    assert_departure(fixture, "f", 0, NULL);
    assert_departure(fixture, "c", before[MERGED], NULL);
    assert_departure(fixture, "z/", store_replica_time(fixture->replica), NULL);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void malformed_notes_are_refused(void **state)
{
    static const char *const keys[][2] = {
        { "f", "d/" }, { "d/", "f" }, { "d/", "" }, { "f", "f" }
    };
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        struct buf items = { 0 };
        add_note(&items, 1, keys[i][0], keys[i][1]);
        struct span rest = buf_span(&items);
        assert_false(batch_next(&rest, &(struct batch_item){ 0 }));
        buf_fini(&items);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(records_grow_only_by_what_they_store),
        cmocka_unit_test(commands_carry_ids_and_ancestors),
        cmocka_unit_test(malformed_notes_are_refused),
        cmocka_unit_test_setup_teardown(writes_keep_or_remove_the_id, setup, teardown),
        cmocka_unit_test_setup_teardown(a_note_appears_when_its_transaction_commits, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_bucket_drops_its_oldest_and_expired_notes, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(renames_of_one_directory_exclude_each_other, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(one_partition_keeps_the_notes_of_sixteen, setup, teardown),
        cmocka_unit_test_setup_teardown(renames_of_files_evict_no_directory, setup, teardown),
        cmocka_unit_test_setup_teardown(key_notes_are_merged_and_never_dropped, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
