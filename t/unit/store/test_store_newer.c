/* Tests data that a newer version has stored: an identity, a replica's state, a session, or a
 * record with an unknown kind, format or field. None of this counts as damage. The store or the
 * replica refuses to open, or the node is told to stop, and nothing is repaired or written. With a
 * wrong checksum, the same bytes do count as damage. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <lmdb.h>

#include "base/format.h"
#include "base/hash.h"

#include "store_fixture.h"

static const char text[] = "newer version of Cairn";

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture_open(fixture);
    fixture_put(fixture, "key", "value");
    fixture_put(fixture, "other", "value");
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .key = span_of_string("third"),
                                             .session = { 1, 2 },
                                             .number = 1,
                                             .lowest = 1 });
    fixture_flush(fixture);
    fixture_close(fixture);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    fake_remove_directory((char *)fixture->config.directory);
    free(fixture);
    return 0;
}

/* Replaces a value in LMDB. `change` edits a copy and returns its new size. The key "" selects the
 * first entry. */
static void edit(struct fixture *fixture, const char *database, const char *key_text,
                 size_t (*change)(struct span key, uint8_t *value, size_t size))
{
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_cursor *cursor;
    uint8_t copy[400];
    MDB_val key = { strlen(key_text), (void *)key_text }, value;
    assert_int_equal(mdb_env_create(&env), 0);
    assert_int_equal(mdb_env_set_maxdbs(env, 8), 0);
    assert_int_equal(mdb_env_open(env, fixture->config.directory, 0, 0600), 0);
    assert_int_equal(mdb_txn_begin(env, NULL, 0, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, database, 0, &dbi), 0);
    assert_int_equal(mdb_cursor_open(txn, dbi, &cursor), 0);
    assert_int_equal(mdb_cursor_get(cursor, &key, &value, *key_text ? MDB_SET_RANGE : MDB_FIRST),
                     0);
    assert_true(value.mv_size <= sizeof copy - 100);
    memcpy(copy, value.mv_data, value.mv_size);
    value = (MDB_val){ change(span_of(key.mv_data, key.mv_size), copy, value.mv_size), copy };
    assert_int_equal(mdb_cursor_put(cursor, &key, &value, MDB_CURRENT), 0);
    mdb_cursor_close(cursor);
    assert_int_equal(mdb_txn_commit(txn), 0);
    mdb_env_close(env);
}

static uint64_t sum_data(const struct fixture *fixture)
{
    char path[128];
    snprintf(path, sizeof path, "%s/data.mdb", fixture->config.directory);
    int fd = open(path, O_RDONLY);
    off_t size = lseek(fd, 0, SEEK_END);
    void *data = malloc((size_t)size);
    assert_int_equal(pread(fd, data, (size_t)size, 0), size);
    uint64_t sum = hash_key(0, span_of(data, (size_t)size));
    free(data);
    close(fd);
    return sum;
}

/* Asserts that opening fails with `expected` and writes nothing. */
static void expect_refusal(struct fixture *fixture, int expected)
{
    struct err err = { 0 };
    uint64_t sum = sum_data(fixture);
    int rc = store_open(&fixture->config, &fixture->store, &err);
    if (rc == 0) {
        rc = store_replica_open(fixture->store, 1, 0xabc, 0, 0, 0, &fixture->replica, &err);
        fixture_close(fixture);
    }
    assert_int_equal(rc, expected);
    assert_true(expected != ERR_FORMAT || strstr(err.text, text));
    assert_true(sum_data(fixture) == sum);
}

static size_t newer_identity(struct span key, uint8_t *value, size_t size)
{
    put_u32(value + 8, FORMAT_IDENTITY_READ + 1);
    memset(value + size, 5, 20); /* a newer format may be longer */
    put_u32(value + 12,
            format_sum((struct span){ 0 }, span_of(value, size + 20), 12, FORMAT_STORE_FIRST));
    return size + 20;
}

static size_t newer_value(struct span key, uint8_t *value, size_t size, uint32_t format,
                          uint32_t first)
{
    put_u32(value, format);
    put_u32(value + 4, format_sum(key, span_of(value, size), 4, first));
    return size;
}

static size_t newer_meta(struct span key, uint8_t *value, size_t size)
{
    return newer_value(key, value, size, FORMAT_STORE_READ + 1, FORMAT_STORE_FIRST);
}

/* A session's checksum covers its id, not its whole key. */
static size_t newer_session(struct span key, uint8_t *value, size_t size)
{
    return newer_value(span_of(key.data + 16, key.size - 16), value, size, FORMAT_SESSION_READ + 1,
                       1);
}

static size_t only_the_number(struct span key, uint8_t *value, size_t size)
{
    put_u32(value + (size == 40 ? 8 : 0), 3); /* the identity has 40 bytes */
    return size;
}

static void a_newer_store_is_not_opened(void **state)
{
    edit(*state, "meta", "identity", newer_identity);
    expect_refusal(*state, ERR_FORMAT);
}

static void a_wrong_number_is_damage(void **state)
{
    edit(*state, "meta", "identity", only_the_number);
    expect_refusal(*state, ERR_CORRUPT);
}

static void a_newer_state_is_not_opened(void **state)
{
    edit(*state, "meta", "r", newer_meta);
    expect_refusal(*state, ERR_FORMAT);
}

static void a_newer_session_is_not_opened(void **state)
{
    edit(*state, "sessions", "", newer_session);
    expect_refusal(*state, ERR_FORMAT);
}

/* --- Records */

/* Sets the checksum as record_pack does, but for a header of any size. */
static size_t finish_record(struct span key, uint8_t *value, size_t head, size_t size)
{
    uint32_t crc = record_content_checksum(key, span_of(value + head, size - head));
    crc = hash_crc32c(hash_crc32c(crc, value, 4), value + 8, head - 8);
    put_u32(value + 4, crc);
    return size;
}

static size_t newer_kind(struct span key, uint8_t *value, size_t size)
{
    value[0] = FORMAT_RECORD_LINK;
    return finish_record(key, value, 24, size);
}

static size_t newer_format(struct span key, uint8_t *value, size_t size)
{
    value[1] = FORMAT_RECORD_READ + 1;
    return finish_record(key, value, 24, size);
}

static size_t newer_fields(struct span key, uint8_t *value, size_t size)
{
    memmove(value + 24 + 8 + 4 + 30, value + 24, size - 24);
    value[2] = FORMAT_RECORD_HAS_FENCE | FORMAT_RECORD_HAS_MORE;
    put_u64(value + 24, 77);
    put_u32(value + 32, 30);
    memset(value + 36, 9, 30);
    return finish_record(key, value, 66, size + 42);
}

static size_t damaged_kind(struct span key, uint8_t *value, size_t size)
{
    value[0] = FORMAT_RECORD_LINK;
    return size;
}

static size_t (*const changes[])(struct span key, uint8_t *value,
                                 size_t size) = { newer_kind, newer_format, newer_fields,
                                                  damaged_kind };

/* --- Each code path that reads records */

static int by_get(struct fixture *fixture)
{
    struct record record;
    return store_get(fixture->replica, span_of_string("key"), &record, NULL);
}

static int by_cursor(struct fixture *fixture, bool keys_only)
{
    struct store_cursor *cursor;
    struct span key, open = { 0 };
    struct record record;
    int rc = store_cursor_open(fixture->replica, open, open, false, &cursor, NULL);
    assert_int_equal(rc, 0);
    if (keys_only) {
        store_cursor_keys_only(cursor);
    }
    while ((rc = store_cursor_next(cursor, &key, &record, NULL)) > 0) {
    }
    store_cursor_close(cursor);
    return rc;
}

static int by_scan(struct fixture *fixture)
{
    return by_cursor(fixture, false);
}

static int by_list(struct fixture *fixture)
{
    return by_cursor(fixture, true);
}

static int by_scrub(struct fixture *fixture)
{
    return fixture_scrub(fixture, 1 << 20);
}

static int by_image(struct fixture *fixture)
{
    struct store_image *image;
    struct buf chunk = { 0 };
    assert_int_equal(store_image_open(fixture->replica, &image, NULL), 0);
    int rc = store_image_read(image, (struct span){ 0 }, 1 << 20, &chunk, NULL);
    store_image_close(image);
    buf_fini(&chunk);
    return rc;
}

static int by_apply(struct fixture *fixture)
{
    struct command command = { .type = COMMAND_SETATTR,
                               .key = span_of_string("key"),
                               .time = fixture->time + 1,
                               .attributes = { .mask = ATTRIBUTE_MODE, .mode = 0600 } };
    struct blob *blob = command_pack(&command);
    struct store_result result;
    struct err err;
    int rc = store_apply(fixture->replica, store_replica_applied(fixture->replica) + 1, blob,
                         &result, &err);
    blob_unref(blob);
    return rc;
}

static int (*const readers[])(struct fixture *fixture) = { by_get,   by_scan,  by_list,
                                                           by_scrub, by_image, by_apply };

static void whoever_meets_a_newer_record_stops_the_node(void **state)
{
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        bool is_damage = changes[i] == damaged_kind;
        for (size_t k = 0; k < sizeof readers / sizeof readers[0]; k++) {
            struct fixture *fixture;
            setup((void **)&fixture);
            edit(fixture, "r1.0000000000000abc.0", "key", changes[i]);
            uint64_t sum = sum_data(fixture);
            fixture_open(fixture);
            assert_int_equal(readers[k](fixture), is_damage ? ERR_CORRUPT : ERR_FORMAT);
            fake_env_settle(&fixture->env);
            fake_env_turn(&fixture->env);
            assert_int_equal(store_replica_is_damaged(fixture->replica), is_damage);
            assert_int_equal(fixture->failed, !is_damage);
            assert_true(is_damage || fixture->failure == ERR_FORMAT);
            fixture_close(fixture);
            assert_true(sum_data(fixture) == sum);
            teardown((void **)&fixture);
        }
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_newer_store_is_not_opened),
        TEST(a_wrong_number_is_damage),
        TEST(a_newer_state_is_not_opened),
        TEST(a_newer_session_is_not_opened),
        cmocka_unit_test(whoever_meets_a_newer_record_stops_the_node),
    };
    return cmocka_run_group_tests_name("store_newer", tests, NULL, NULL);
}
