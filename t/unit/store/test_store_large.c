/* Tests large values as a replica applies them: which chunks a record may refer to, which chunks
 * are noted for release when a record changes, and that uploads and these notes survive flushes and
 * restarts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "base/reference.h"
#include "store/txn/txn_table.h"

#include "store_fixture.h"

enum { CHUNK = 10 };
static const uint64_t date_us = 1700000000000000;

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture->config.level = LEVEL_LARGE;
    fixture_open(fixture);
    store_tell_date(fixture->store, date_us + fixture->env.now_us, fixture->env.now_us);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    fixture_fini(*state);
    free(*state);
    return 0;
}

static void make_id(uint8_t *out, char upload)
{
    memset(out, upload, REFERENCE_UPLOAD_BYTES);
}

static int upload(struct fixture *fixture, const char *key, char name, uint32_t known,
                  uint32_t wanted)
{
    uint8_t value[UPLOAD_BYTES] = { 0 };
    make_id(value, name);
    put_u32(value + REFERENCE_UPLOAD_BYTES, known);
    put_u32(value + UPLOAD_BYTES - 4, wanted);
    return fixture_apply(fixture, (struct command){ .type = COMMAND_UPLOAD,
                                                    .feature_level = LEVEL_LARGE,
                                                    .key = span_of_string(key),
                                                    .value = span_of(value, sizeof value) })
        .status;
}

/* Builds a reference from text such as "a0 a1 b3". Each word is an upload and a chunk number, and
 * "--" is a hole. The reference completes the upload `by`, which used `used` chunk numbers. */
static struct buf make_reference(const char *chunks, char by, uint32_t used)
{
    struct buf out = { 0 };
    uint8_t id[REFERENCE_UPLOAD_BYTES];
    uint32_t count = (uint32_t)(strlen(chunks) + 1) / 3;
    make_id(id, by);
    struct reference reference = { .chunk_bytes = CHUNK,
                                   .size = (uint64_t)count * CHUNK,
                                   .upload = used ? id : NULL,
                                   .used = used,
                                   .count = count };
    reference_pack_head(buf_extend(&out, REFERENCE_HEAD_BYTES), &reference);
    for (const char *at = chunks; count > 0; count--, at += 3) {
        struct reference_piece piece = { .size = CHUNK };
        if (*at != '-') {
            make_id(piece.key, *at);
            put_u32(piece.key + REFERENCE_UPLOAD_BYTES, (uint32_t)(at[1] - '0'));
        }
        reference_pack_piece(buf_extend(&out, REFERENCE_PIECE_BYTES), &piece);
    }
    return out;
}

/* `ttl_ms` and `fence` may be 0 for none. */
static struct store_result put_guarded(struct fixture *fixture, const char *key, const char *chunks,
                                       char by, uint32_t used, uint32_t ttl_ms, uint64_t fence)
{
    struct buf value = make_reference(chunks, by, used);
    struct command command = { .type = COMMAND_PUT,
                               .feature_level = LEVEL_LARGE,
                               .attributes = { .mask = ATTRIBUTE_FLAGS, .form = FORM_REFERENCE },
                               .key = span_of_string(key),
                               .fence = fence,
                               .value = buf_span(&value) };
    if (ttl_ms != 0) {
        command.attributes.mask |= ATTRIBUTE_EXPIRES;
        command.attributes.ttl = ttl_ms;
        command.attributes.expires_at_us =
            date_us + fixture->env.now_us + attributes_ttl_us(ttl_ms);
    }
    struct store_result result = fixture_apply(fixture, command);
    buf_fini(&value);
    return result;
}

static int put(struct fixture *fixture, const char *key, const char *chunks, char by, uint32_t used)
{
    return put_guarded(fixture, key, chunks, by, used, 0, 0).status;
}

/* Asserts which chunks are noted for release, oldest note first. */
static void expect_freed(struct fixture *fixture, const char *expected)
{
    struct txn_table *table = store_replica_txns(fixture->replica);
    struct err err;
    char text[256] = "";
    size_t at = 0;
    LIST_FOR(link, &table->notes)
    {
        uint8_t keys[16 * CHUNK_KEY_BYTES];
        int count = store_note_chunks(fixture->replica, container_of(link, struct large_item, link),
                                      0, keys, 16, &err);
        assert_true(count > 0);
        for (int i = 0; i < count; i++) {
            const uint8_t *key = keys + (size_t)i * CHUNK_KEY_BYTES;
            at += (size_t)snprintf(text + at, sizeof text - at, "%s%c%u", at ? " " : "", key[0],
                                   get_u32(key + REFERENCE_UPLOAD_BYTES));
        }
    }
    store_turn_end(fixture->store);
    assert_string_equal(text, expected);
}

static void a_value_owns_what_its_upload_brought(void **state)
{
    struct fixture *fixture = *state;
    struct record record;
    assert_int_equal(put(fixture, "k", "a0 a1", 'a', 2), ERR_ABORTED); /* no such upload */
    assert_int_equal(upload(fixture, "k", 'a', 0, 4), 0);
    /* another key's upload */
    assert_int_equal(put(fixture, "other", "a0 a1", 'a', 2), ERR_ABORTED);
    assert_int_equal(put(fixture, "k", "a0 a0", 'a', 2), ERR_ABORTED);     /* duplicate chunk */
    assert_int_equal(put(fixture, "k", "a0 a5", 'a', 6), ERR_ABORTED);     /* beyond the upload */
    assert_int_equal(put(fixture, "k", "a0 a2", 'a', 3), 0);
    expect_freed(fixture, "a1"); /* uploaded, but not in the reference */
    assert_int_equal(store_get(fixture->replica, span_of_string("k"), &record, NULL), 0);
    assert_int_equal(record_size(&record), 2 * CHUNK);
    store_turn_end(fixture->store);
    assert_int_equal(put(fixture, "thief", "a0 a2", 0, 0), ERR_ABORTED);
    assert_int_equal(put(fixture, "k", "a0 a2", 'a', 3), ERR_ABORTED); /* its upload has ended */
}

static void what_is_replaced_is_freed(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    assert_int_equal(put(fixture, "k", "a0 a1 a2", 'a', 3), 0);
    expect_freed(fixture, "");
    upload(fixture, "k", 'b', 0, 9);
    assert_int_equal(put(fixture, "k", "a0 b0 a2 b1", 'b', 2), 0); /* shares a0 and a2 */
    expect_freed(fixture, "a1");
    assert_int_equal(put(fixture, "k", "a0 --", 0, 0), 0);
    expect_freed(fixture, "a1 b0 a2 b1");
    fixture_put(fixture, "k", "small");
    expect_freed(fixture, "a1 b0 a2 b1 a0");
}

static void deletes_free_and_attributes_do_not(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    put(fixture, "k", "a0 a1", 'a', 2);
    struct command command = { .type = COMMAND_SETATTR,
                               .feature_level = LEVEL_LARGE,
                               .attributes = { .mask = ATTRIBUTE_MODE, .mode = 0600 },
                               .key = span_of_string("k") };
    assert_int_equal(fixture_apply(fixture, command).status, 0);
    expect_freed(fixture, "");
    command = (struct command){ .type = COMMAND_DELETE, .key = span_of_string("k") };
    struct store_result result = fixture_apply(fixture, command);
    assert_true(result.status == 0 && result.existed);
    expect_freed(fixture, "a0 a1");
}

static void an_upload_that_was_given_up_is_over(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(upload(fixture, "k", 'a', 0, 2), 0);
    assert_int_equal(upload(fixture, "k", 'a', 2, 4), 0);
    assert_int_equal(upload(fixture, "k", 'a', 0, 0), 0);
    expect_freed(fixture, "a0 a1 a2 a3");
    assert_int_equal(upload(fixture, "k", 'a', 4, 8), ERR_ABORTED);
    assert_int_equal(put(fixture, "k", "a0", 'a', 1), ERR_ABORTED);
    assert_int_equal(upload(fixture, "k", 'a', 0, 0), 0); /* for the second time */
    expect_freed(fixture, "a0 a1 a2 a3");
}

/* Writes a chunk, or drops it if `value` is NULL. Returns the status. */
static int chunk_status(struct fixture *fixture, char name, uint32_t number, const char *value)
{
    uint8_t key[CHUNK_KEY_BYTES];
    make_id(key, name);
    put_u32(key + REFERENCE_UPLOAD_BYTES, number);
    struct store_result result =
        fixture_apply(fixture, (struct command){ .type = value ? COMMAND_CHUNK : COMMAND_DROP,
                                                 .feature_level = LEVEL_LARGE,
                                                 .key = span_of(key, value ? sizeof key : 0),
                                                 .value = value ? span_of_string(value)
                                                                : span_of(key, sizeof key) });
    return result.status;
}

static void chunk(struct fixture *fixture, char name, uint32_t number, const char *value)
{
    assert_int_equal(chunk_status(fixture, name, number, value), 0);
}

static void expect_chunk(struct fixture *fixture, char name, uint32_t number, const char *expected)
{
    uint8_t key[CHUNK_KEY_BYTES];
    struct record record;
    make_id(key, name);
    put_u32(key + REFERENCE_UPLOAD_BYTES, number);
    int rc = store_chunk_get(fixture->replica, span_of(key, sizeof key), &record, NULL);
    assert_int_equal(rc, expected ? 0 : ERR_NOT_FOUND);
    assert_true(!expected || span_equal(record.value, span_of_string(expected)));
    store_turn_end(fixture->store);
}

static void all_of_it_outlives_a_restart(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    upload(fixture, "k", 'b', 0, 9);
    chunk(fixture, 'a', 0, "0123456789");
    chunk(fixture, 'a', 1, "abcdefghij");
    assert_int_equal(put(fixture, "k", "a0", 'a', 2), 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    expect_freed(fixture, "a1");
    expect_chunk(fixture, 'a', 0, "0123456789");
    assert_int_equal(fixture_scrub(fixture, 1), 0); /* in the smallest steps */
    assert_int_equal(put(fixture, "k", "a0 b0", 'b', 1), 0);
    chunk(fixture, 'a', 1, NULL);
    chunk(fixture, 'a', 1, NULL);
    expect_chunk(fixture, 'a', 1, NULL);
    const struct large_item *note =
        container_of(store_replica_txns(fixture->replica)->notes.next, struct large_item, link);
    uint8_t key[LARGE_ITEM_KEY_BYTES];
    memcpy(key, note->key, sizeof key);
    fixture_apply(fixture, (struct command){ .type = COMMAND_FREED,
                                             .feature_level = LEVEL_LARGE,
                                             .value = span_of(key, sizeof key) });
    expect_freed(fixture, "");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    expect_freed(fixture, "");
    expect_chunk(fixture, 'a', 1, NULL);
    expect_chunk(fixture, 'a', 0, "0123456789");
}

/* The client or the network stalled, and the upload's chunks were dropped in the meantime. */
static void a_chunk_that_comes_too_late_is_refused(void **state)
{
    struct fixture *fixture = *state;
    struct txn_table *table = store_replica_txns(fixture->replica);
    upload(fixture, "k", 'a', 0, 4);
    chunk(fixture, 'a', 0, "0123456789");
    assert_int_equal(upload(fixture, "k", 'a', 0, 0), 0);
    chunk(fixture, 'a', 0, NULL);
    assert_true(list_is_empty(&table->ended)); /* the dropped chunk had arrived */
    chunk(fixture, 'a', 1, NULL);
    chunk(fixture, 'a', 2, NULL); /* the upload is already marked as ended */
    for (int i = 0; i < 2; i++) {
        assert_int_equal(chunk_status(fixture, 'a', 1, "abcdefghij"), ERR_ABORTED);
        assert_int_equal(chunk_status(fixture, 'a', 3, "abcdefghij"), ERR_ABORTED);
        expect_chunk(fixture, 'a', 1, NULL);
        chunk(fixture, 'b', 1, "another one's");
        fixture_flush(fixture);
        fixture_reopen(fixture);
        assert_int_equal(fixture_scrub(fixture, 1), 0);
    }
    table = store_replica_txns(fixture->replica);
    const struct large_item *ended = container_of(table->ended.next, struct large_item, link);
    uint8_t key[LARGE_ITEM_KEY_BYTES];
    memcpy(key, ended->key, sizeof key);
    fixture_apply(fixture, (struct command){ .type = COMMAND_FREED,
                                             .feature_level = LEVEL_LARGE,
                                             .value = span_of(key, sizeof key) });
    assert_true(list_is_empty(&table->ended));
    chunk(fixture, 'a', 1, "abcdefghij");
}

/* Fails the n-th allocation of a command, flushes, and applies the command again. Returns false if
 * it needs fewer allocations. */
static bool starve(struct fixture *fixture, uint64_t n, struct command command)
{
    struct mem_gates gates = { 0 };
    command.feature_level = LEVEL_LARGE;
    command.time = ++fixture->time;
    struct blob *blob = command_pack(&command);
    struct store_result result;
    struct err err;
    gates.of[MEM_STORE].refuse_in = n;
    fixture->env.env.gates = &gates;
    uint64_t index = store_replica_applied(fixture->replica) + 1;
    int rc = store_apply(fixture->replica, index, blob, &result, &err);
    fixture->env.env.gates = NULL;
    if (rc != 0) {
        assert_int_equal(rc, ERR_NO_MEMORY);
        fixture_flush(fixture);
        assert_int_equal(store_apply(fixture->replica, index, blob, &result, &err), 0);
    }
    assert_int_equal(result.status, 0);
    blob_unref(blob);
    return rc != 0;
}

static bool starve_put(struct fixture *fixture, uint64_t n)
{
    struct buf value = make_reference("b0", 'b', 2);
    struct command put = { .type = COMMAND_PUT,
                           .attributes = { .mask = ATTRIBUTE_FLAGS, .form = FORM_REFERENCE },
                           .key = span_of_string("k"),
                           .value = buf_span(&value) };
    bool is_starved = starve(fixture, n, put);
    buf_fini(&value);
    return is_starved;
}

/* Drops two chunks, of which only one has arrived. */
static bool starve_drop(struct fixture *fixture, uint64_t n)
{
    uint8_t keys[2 * CHUNK_KEY_BYTES];
    for (uint32_t i = 0; i < 2; i++) {
        make_id(keys + (size_t)i * CHUNK_KEY_BYTES, 'c');
        put_u32(keys + (size_t)i * CHUNK_KEY_BYTES + REFERENCE_UPLOAD_BYTES, i);
    }
    return starve(fixture, n,
                  (struct command){ .type = COMMAND_DROP, .value = span_of(keys, sizeof keys) });
}

static void who_finds_no_memory_has_changed_nothing(void **state)
{
    bool is_starved = true;
    uint64_t n = 1;
    for (; is_starved; n++) {
        void *own;
        setup(&own);
        struct fixture *fixture = own;
        upload(fixture, "k", 'a', 0, 9);
        put(fixture, "k", "a0 a1", 'a', 2);
        upload(fixture, "k", 'b', 0, 9);
        fixture_flush(fixture);
        is_starved = starve_put(fixture, n);
        fixture_flush(fixture);
        fixture_reopen(fixture);
        assert_false(store_replica_is_damaged(fixture->replica));
        assert_int_equal(store_replica_txns(fixture->replica)->entries.count, 1);
        expect_freed(fixture, "a0 a1 b1");
        teardown(&own);
    }
    assert_true(n > 4);
}

static void a_drop_without_memory_is_whole_in_the_end(void **state)
{
    bool is_starved = true;
    uint64_t n = 1;
    for (; is_starved; n++) {
        void *own;
        setup(&own);
        struct fixture *fixture = own;
        chunk(fixture, 'c', 0, "0123456789");
        fixture_flush(fixture);
        is_starved = starve_drop(fixture, n);
        fixture_flush(fixture);
        fixture_reopen(fixture);
        assert_int_equal(fixture_scrub(fixture, 1), 0);
        expect_chunk(fixture, 'c', 0, NULL);
        assert_int_equal(chunk_status(fixture, 'c', 1, "too late"), ERR_ABORTED);
        teardown(&own);
    }
    assert_true(n > 4);
}

/* --- Large values with a TTL or a fence */

static bool exists(struct fixture *fixture, const char *key)
{
    struct record record;
    int rc = store_get(fixture->replica, span_of_string(key), &record, NULL);
    store_turn_end(fixture->store);
    return rc == 0;
}

/* Removes the keys that are due, as the primary would. */
static void expire(struct fixture *fixture)
{
    struct buf keys = { 0 };
    assert_true(store_take_due(fixture->replica, fixture->env.now_us, &keys));
    fixture_apply(fixture, (struct command){ .type = COMMAND_EXPIRE,
                                             .feature_level = LEVEL_EXPIRY,
                                             .value = buf_span(&keys) });
    buf_fini(&keys);
}

static void a_value_that_ends_is_freed(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    upload(fixture, "l", 'b', 0, 9);
    assert_int_equal(put_guarded(fixture, "k", "a0 a1", 'a', 2, 1000, 0).status, 0);
    assert_int_equal(put_guarded(fixture, "l", "b0", 'b', 1, 1000, 0).status, 0);
    fixture_put(fixture, "small", "value");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    store_tell_date(fixture->store, date_us + fixture->env.now_us, fixture->env.now_us);
    expect_freed(fixture, "");
    fixture->env.now_us += 5 * 1000 * 1000;
    expire(fixture);
    assert_false(exists(fixture, "k") || exists(fixture, "l"));
    assert_true(exists(fixture, "small"));
    expect_freed(fixture, "a0 a1 b0"); /* one entry, a note for each key */
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_int_equal(store_replica_txns(fixture->replica)->entries.count, 2);
}

static void what_gets_another_end_keeps_its_chunks(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    assert_int_equal(put_guarded(fixture, "k", "a0 a1", 'a', 2, 1000, 0).status, 0);
    upload(fixture, "k", 'b', 0, 9);
    assert_int_equal(put_guarded(fixture, "k", "a0 b0", 'b', 1, 60000, 0).status, 0);
    expect_freed(fixture, "a1");
    struct command command = { .type = COMMAND_SETATTR,
                               .feature_level = LEVEL_LARGE,
                               .attributes = { .mask = ATTRIBUTE_EXPIRES }, /* removes the TTL */
                               .key = span_of_string("k") };
    assert_int_equal(fixture_apply(fixture, command).status, 0);
    expect_freed(fixture, "a1");
    struct record record;
    assert_int_equal(store_get(fixture->replica, span_of_string("k"), &record, NULL), 0);
    assert_int_equal(record_size(&record), 2 * CHUNK);
    assert_int_equal(record.attributes.expires_at_us, 0);
    store_turn_end(fixture->store);
}

static void who_is_fenced_frees_nothing(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    upload(fixture, "k", 'b', 0, 9);
    assert_int_equal(put_guarded(fixture, "k", "a0 a1", 'a', 2, 0, 7).status, 0);
    assert_int_equal(put_guarded(fixture, "k", "b0", 'b', 1, 0, 6).status, ERR_FENCED);
    expect_freed(fixture, "");
    /* The fenced writer's upload is unchanged, and can still be abandoned. */
    assert_int_equal(upload(fixture, "k", 'b', 0, 0), 0);
    expect_freed(fixture, "b0 b1 b2 b3 b4 b5 b6 b7 b8");
    struct command command = {
        .type = COMMAND_DELETE, .feature_level = LEVEL_LARGE, .fence = 8, .key = span_of_string("k")
    };
    struct store_result result = fixture_apply(fixture, command);
    assert_true(result.status == 0 && result.existed);
    expect_freed(fixture, "b0 b1 b2 b3 b4 b5 b6 b7 b8 a0 a1");
}

static void versions_are_lifted_over_large_values(void **state)
{
    struct fixture *fixture = *state;
    uint8_t above[COMMAND_RAISE_BYTES];
    put_u64(above, 1000000);
    fixture_apply(fixture, (struct command){ .type = COMMAND_RAISE,
                                             .feature_level = LEVEL_RAISE,
                                             .value = span_of(above, sizeof above) });
    upload(fixture, "k", 'a', 0, 9);
    struct store_result result = put_guarded(fixture, "k", "a0", 'a', 1, 0, 0);
    assert_true(result.status == 0 && result.version > 1000000);
    struct record record;
    assert_int_equal(store_get(fixture->replica, span_of_string("k"), &record, NULL), 0);
    assert_int_equal(record.version, result.version);
    store_turn_end(fixture->store);
}

static struct store_result append(struct fixture *fixture, const char *key, uint64_t version,
                                  struct span bytes)
{
    return fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                                    .feature_level = LEVEL_0_3,
                                                    .condition = CONDITION_APPEND,
                                                    .condition_version = version,
                                                    .key = span_of_string(key),
                                                    .value = bytes });
}

static void an_append_continues_its_version(void **state)
{
    struct fixture *fixture = *state;
    struct span more = span_of_string("more"), too_much = { calloc(1, LIMIT_VALUE_BYTES), 0 };
    too_much.size = LIMIT_VALUE_BYTES;
    assert_int_equal(append(fixture, "k", 0, more).status, ERR_CONDITION_FAILED);
    uint64_t first = fixture_put(fixture, "k", "some ").version;
    uint64_t second = append(fixture, "k", first, more).version;
    struct store_result late = append(fixture, "k", first, more);
    assert_true(late.status == ERR_CONDITION_FAILED && late.version == second);
    assert_int_equal(append(fixture, "k", second, too_much).status, ERR_VALUE_TOO_LARGE);
    free((void *)too_much.data);
    fixture_flush(fixture);
    assert_int_equal(append(fixture, "k", second, span_of_string(".")).status, 0);
    fixture_flush(fixture);
    struct record record;
    assert_int_equal(store_get(fixture->replica, span_of_string("k"), &record, NULL), 0);
    assert_true(span_equal(record.value, span_of_string("some more.")));
    store_turn_end(fixture->store);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void an_append_to_a_reference_fills_its_tail(void **state)
{
    struct fixture *fixture = *state;
    upload(fixture, "k", 'a', 0, 9);
    uint64_t version = put_guarded(fixture, "k", "a0 a1", 'a', 2, 0, 0).version;
    version = append(fixture, "k", version, span_of_string("12345")).version;
    version = append(fixture, "k", version, span_of_string("678")).version;
    assert_int_equal(append(fixture, "k", version, span_of_string("9ab")).status,
                     ERR_VALUE_TOO_LARGE); /* beyond the chunk */
    struct record record;
    struct reference reference;
    assert_int_equal(store_get(fixture->replica, span_of_string("k"), &record, NULL), 0);
    assert_true(record.attributes.form == FORM_REFERENCE && record.version == version);
    assert_true(reference_unpack(record.value, &reference));
    assert_true(reference.size == 2 * CHUNK + 8 && reference.count == 2 && reference.used == 0);
    assert_true(span_equal(reference.tail, span_of_string("12345678")));
    store_turn_end(fixture->store);
    expect_freed(fixture, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_value_owns_what_its_upload_brought, setup, teardown),
        cmocka_unit_test_setup_teardown(what_is_replaced_is_freed, setup, teardown),
        cmocka_unit_test_setup_teardown(deletes_free_and_attributes_do_not, setup, teardown),
        cmocka_unit_test_setup_teardown(an_upload_that_was_given_up_is_over, setup, teardown),
        cmocka_unit_test_setup_teardown(all_of_it_outlives_a_restart, setup, teardown),
        cmocka_unit_test_setup_teardown(a_chunk_that_comes_too_late_is_refused, setup, teardown),
        cmocka_unit_test(who_finds_no_memory_has_changed_nothing),
        cmocka_unit_test(a_drop_without_memory_is_whole_in_the_end),
        cmocka_unit_test_setup_teardown(a_value_that_ends_is_freed, setup, teardown),
        cmocka_unit_test_setup_teardown(what_gets_another_end_keeps_its_chunks, setup, teardown),
        cmocka_unit_test_setup_teardown(who_is_fenced_frees_nothing, setup, teardown),
        cmocka_unit_test_setup_teardown(versions_are_lifted_over_large_values, setup, teardown),
        cmocka_unit_test_setup_teardown(an_append_continues_its_version, setup, teardown),
        cmocka_unit_test_setup_teardown(an_append_to_a_reference_fills_its_tail, setup, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
