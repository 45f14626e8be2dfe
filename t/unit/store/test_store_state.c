/* Tests what store format 3 adds to format 2: a partition's range, members and version base, and
 * state that is neither a record nor a session. All of it survives flushes, restarts and replica
 * snapshots. A store of format 2 stays unchanged at feature level 1, and migrates at level 2. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <lmdb.h>

#include "base/level_stored.h"
#include "store/changes.h"

#include "store_fixture.h"

static const struct store_member members[] = { { 11, 1 }, { 12, 2 }, { 13, 3 } };
enum { BASE = 1000 };

struct pair {
    struct fixture from, to;
    int status;
};

static int setup(void **state)
{
    struct pair *pair = calloc(1, sizeof *pair);
    fixture_init(&pair->from);
    fixture_init(&pair->to);
    pair->from.config.level = LEVEL_STATE;
    fixture_open(&pair->from);
    fixture_open(&pair->to);
    *state = pair;
    return 0;
}

static int teardown(void **state)
{
    struct pair *pair = *state;
    fixture_fini(&pair->from);
    fixture_fini(&pair->to);
    free(pair);
    return 0;
}

static void on_done(void *ctx, int status, const struct err *err)
{
    ((struct pair *)ctx)->status = status;
}

/* Transfers a replica snapshot in the smallest possible pieces. */
static int send_image(struct pair *pair)
{
    struct store_image *image;
    struct store_stage *stage;
    assert_int_equal(store_image_open(pair->from.replica, &image, NULL), 0);
    assert_int_equal(store_stage_open(pair->to.replica, store_image_index(image), 5, &stage, NULL),
                     0);
    pair->status = 0;
    while (pair->status == 0 && !store_stage_is_complete(stage)) {
        struct buf buf = { 0 };
        assert_int_equal(store_image_read(image, store_stage_position(stage), 1, &buf, NULL), 0);
        struct blob *chunk = blob_new(buf.size);
        memcpy(chunk->data, buf.data, buf.size);
        buf_fini(&buf);
        store_stage_write(stage, chunk, on_done, pair);
        blob_unref(chunk);
        fake_env_settle(&pair->to.env);
    }
    store_image_close(image);
    if (pair->status != 0) {
        store_stage_abort(stage);
        return pair->status;
    }
    store_stage_install(stage, on_done, pair);
    fake_env_settle(&pair->to.env);
    store_turn_end(pair->to.store);
    fake_env_settle(&pair->to.env);
    return pair->status;
}

static void set(struct fixture *fixture, const char *key, const char *value)
{
    struct span span = span_of_string(value ? value : "");
    assert_int_equal(
        store_state_set(fixture->replica, span_of_string(key), value ? &span : NULL, NULL), 0);
}

/* A `value` of NULL expects the key to be absent. */
static void expect(struct fixture *fixture, const char *key, const char *value)
{
    struct span found;
    int rc = store_state_get(fixture->replica, span_of_string(key), &found, NULL);
    assert_int_equal(rc, value ? 0 : ERR_NOT_FOUND);
    assert_true(!value || span_equal(found, span_of_string(value)));
}

static uint32_t read_format(const struct fixture *fixture, struct span from, size_t at)
{
    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_cursor *cursor;
    MDB_val key = { from.size, (void *)from.data }, value;
    assert_int_equal(mdb_env_create(&env), 0);
    assert_int_equal(mdb_env_set_maxdbs(env, 8), 0);
    assert_int_equal(mdb_env_open(env, fixture->config.directory, MDB_RDONLY, 0600), 0);
    assert_int_equal(mdb_txn_begin(env, NULL, MDB_RDONLY, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, "meta", 0, &dbi), 0);
    assert_int_equal(mdb_cursor_open(txn, dbi, &cursor), 0);
    assert_int_equal(mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE), 0);
    uint32_t format = get_u32((uint8_t *)value.mv_data + at);
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    mdb_env_close(env);
    return format;
}

/* Closes the store, asserts the formats of its identity and of the replica's record, and reopens
 * it. */
static void expect_formats(struct fixture *fixture, uint32_t identity, uint32_t record)
{
    fixture_close(fixture);
    assert_int_equal(read_format(fixture, span_of_string("identity"), 8), identity);
    assert_int_equal(read_format(fixture, span_of_string("r"), 0), record);
    fixture_open(fixture);
}

/* --- Tests */

static void state_goes_through_flushes_and_restarts(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->from;
    uint64_t empty = store_replica_sessions_digest(fixture->replica);
    set(fixture, "Lock", "held by 7");
    set(fixture, "Lack", "");
    set(fixture, "Mad", "x");
    expect(fixture, "Lock", "held by 7");
    uint64_t digest = store_replica_sessions_digest(fixture->replica);
    assert_int_not_equal(digest, empty);
    fixture_put(fixture, "key", "value");
    store_turn_end(fixture->store);
    store_freeze(fixture->store);
    expect(fixture, "Lack", "");
    set(fixture, "Lock", NULL); /* hides what is being flushed */
    expect(fixture, "Lock", NULL);
    store_flush_start(fixture->store);
    fake_env_settle(&fixture->env);
    store_turn_end(fixture->store);
    expect(fixture, "Lock", NULL);
    expect(fixture, "Mad", "x");
    fixture_reopen(fixture); /* the last change was not flushed */
    assert_int_equal(store_replica_sessions_digest(fixture->replica), digest);
    expect(fixture, "Lock", "held by 7");
    set(fixture, "Lock", NULL);
    set(fixture, "Lack", NULL);
    set(fixture, "Mad", NULL);
    set(fixture, "None", NULL);
    assert_int_equal(store_replica_sessions_digest(fixture->replica), empty);
    fixture_put(fixture, "key", "value");
    fixture_flush(fixture);
    fixture_reopen(fixture);
    expect(fixture, "Lock", NULL);
    assert_int_equal(store_replica_sessions_digest(fixture->replica), empty);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void large_values_and_long_keys_fit(void **unused)
{
    struct pair *pair = *unused;
    static char key[STORE_STATE_KEY_BYTES + 1], value[100000];
    memset(key, 'k', sizeof key - 1);
    memset(value, 'v', sizeof value - 1);
    for (int i = 0; i < 3; i++) {
        set(&pair->from, key, i == 1 ? "short" : value);
        expect(&pair->from, key, i == 1 ? "short" : value);
    }
    fixture_put(&pair->from, "key", "value");
    fixture_flush(&pair->from);
    expect(&pair->from, key, value);
    assert_int_equal(send_image(pair), 0);
    expect(&pair->to, key, value);
}

static void damaged_state_is_found(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->from;
    set(fixture, "Lock", "to be damaged");
    fixture_put(fixture, "key", "value");
    fixture_flush(fixture);
    fixture_close(fixture);
    assert_true(fixture_damage(fixture, "to be damaged") > 0);
    fixture_open(fixture);
    assert_true(store_replica_is_stopped(fixture->replica));
    fake_env_settle(&fixture->env);
}

static void an_image_brings_all_and_the_level(void **unused)
{
    struct pair *pair = *unused;
    store_replica_begin(pair->from.replica, BASE, members, 3);
    set(&pair->from, "Lock", "held by 7");
    set(&pair->from, "Mad", "x");
    struct store_result result = fixture_put(&pair->from, "key", "value");
    assert_int_equal(result.version, BASE + 1);
    fixture_flush(&pair->from);
    set(&pair->to, "Old", "of the generation that is replaced");
    fixture_put(&pair->to, "old", "value");
    fixture_flush(&pair->to);
    assert_int_equal(send_image(pair), 0);
    for (int i = 0; i < 2; i++) {
        const struct store_partition *partition = store_replica_partition(pair->to.replica);
        struct record record;
        expect(&pair->to, "Lock", "held by 7");
        expect(&pair->to, "Mad", "x");
        expect(&pair->to, "Old", NULL);
        assert_int_equal(store_replica_sessions_digest(pair->to.replica),
                         store_replica_sessions_digest(pair->from.replica));
        assert_int_equal(store_replica_digest(pair->to.replica),
                         store_replica_digest(pair->from.replica));
        assert_int_equal(partition->version_base, BASE);
        assert_int_equal(partition->member_count, 3);
        assert_memory_equal(partition->members, members, sizeof members);
        assert_int_equal(store_get(pair->to.replica, span_of_string("key"), &record, NULL), 0);
        assert_int_equal(record.version, BASE + 1);
        store_turn_end(pair->to.store);
        expect_formats(&pair->to, FORMAT_STORE, FORMAT_STORE);
    }
}

/* The receiver has an outdated topology. It is at level 1 when a snapshot of level 2 arrives. */
static void a_newer_image_raises_the_level_first(void **unused)
{
    struct pair *pair = *unused;
    fixture_put(&pair->from, "key", "value");
    fixture_flush(&pair->from);
    fixture_put(&pair->to, "old", "value");
    fixture_flush(&pair->to);
    expect_formats(&pair->to, FORMAT_STORE_FIRST, FORMAT_STORE_FIRST);
    assert_int_equal(send_image(pair), 0);
    expect_formats(&pair->to, FORMAT_STORE, FORMAT_STORE);
}

/* The level has risen, but the sender's stored record is still of level 1. The sender adds the
 * missing fields from memory. */
static void an_image_of_an_older_record_is_whole(void **unused)
{
    struct pair *pair = *unused;
    fixture_fini(&pair->from);
    fixture_init(&pair->from);
    fixture_open(&pair->from);
    store_replica_begin(pair->from.replica, 0, members, 3);
    fixture_put(&pair->from, "key", "value");
    fixture_flush(&pair->from);
    store_raise_level(pair->from.store, LEVEL_STATE);
    fake_env_settle(&pair->from.env);
    assert_int_equal(send_image(pair), 0);
    assert_int_equal(store_replica_partition(pair->to.replica)->member_count, 3);
    expect_formats(&pair->to, FORMAT_STORE, FORMAT_STORE);
    expect_formats(&pair->from, FORMAT_STORE, FORMAT_STORE_FIRST);
}

/* The sender has an outdated topology and sends a snapshot of level 1. The receiver keeps its own
 * values of the newer fields. */
static void an_older_image_fits(void **unused)
{
    struct pair *pair = *unused;
    fixture_fini(&pair->from);
    fixture_init(&pair->from);
    fixture_open(&pair->from);
    fixture_put(&pair->from, "key", "value");
    fixture_flush(&pair->from);
    struct store_image *image;
    struct buf chunk = { 0 };
    assert_int_equal(store_image_open(pair->from.replica, &image, NULL), 0);
    assert_int_equal(store_image_read(image, (struct span){ 0 }, 1 << 20, &chunk, NULL), 0);
    assert_int_equal(get_u32(chunk.data + 8), FORMAT_IMAGE_FIRST);
    buf_fini(&chunk);
    store_image_close(image);

    store_raise_level(pair->to.store, LEVEL_STATE);
    store_replica_begin(pair->to.replica, 0, members, 3);
    assert_int_equal(send_image(pair), 0);
    expect_formats(&pair->to, FORMAT_STORE, FORMAT_STORE);
    assert_int_equal(store_replica_partition(pair->to.replica)->member_count, 3);
    assert_int_equal(store_replica_digest(pair->to.replica),
                     store_replica_digest(pair->from.replica));
}

static void a_replaced_generation_leaves_nothing(void **unused)
{
    struct pair *pair = *unused;
    set(&pair->to, "Old", "of the generation that is replaced");
    fixture_put(&pair->to, "old", "value");
    fixture_flush(&pair->to);
    fixture_put(&pair->from, "key", "value");
    fixture_flush(&pair->from);
    assert_int_equal(send_image(pair), 0);
    assert_false(store_is_removing(pair->to.store));
    assert_true(store_replica_drop(pair->to.replica));
    fake_env_settle(&pair->to.env);
    fixture_close(&pair->to);

    MDB_env *env;
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_stat stat;
    assert_int_equal(mdb_env_create(&env), 0);
    assert_int_equal(mdb_env_set_maxdbs(env, 8), 0);
    assert_int_equal(mdb_env_open(env, pair->to.config.directory, MDB_RDONLY, 0600), 0);
    assert_int_equal(mdb_txn_begin(env, NULL, MDB_RDONLY, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, "state", 0, &dbi), 0);
    assert_int_equal(mdb_stat(txn, dbi, &stat), 0);
    assert_int_equal(stat.ms_entries, 0);
    mdb_txn_abort(txn);
    mdb_env_close(env);
}

static void format_2_stays_until_the_level_rises(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->to;
    store_replica_begin(fixture->replica, 0, members, 3);
    fixture_put(fixture, "key", "value");
    fixture_flush(fixture);
    expect_formats(fixture, FORMAT_STORE_FIRST, FORMAT_STORE_FIRST);
    assert_int_equal(store_replica_partition(fixture->replica)->member_count, 0);
    store_raise_level(fixture->store, LEVEL_STATE);
    expect_formats(fixture, FORMAT_STORE_FIRST, FORMAT_STORE_FIRST); /* closed before the write */
    store_raise_level(fixture->store, LEVEL_STATE);
    fake_env_settle(&fixture->env);
    expect_formats(fixture, FORMAT_STORE, FORMAT_STORE_FIRST); /* the identity changes first */
    store_replica_begin(fixture->replica, BASE, members, 2);   /* too late to set a base */
    assert_int_equal(store_replica_partition(fixture->replica)->version_base, 0);
    fixture_put(fixture, "other", "value");
    fixture_flush(fixture);
    expect_formats(fixture, FORMAT_STORE, FORMAT_STORE);
    /* ignored: the record has the members now */
    store_replica_begin(fixture->replica, 0, members, 3);
    assert_int_equal(store_replica_partition(fixture->replica)->member_count, 2);
    fixture_put(fixture, "third", "value"); /* the configuration still says level 1 */
    fixture_flush(fixture);
    expect_formats(fixture, FORMAT_STORE, FORMAT_STORE);
}

/* A flush writes the replicas one after another. Here each gets its own LMDB transaction. */
static void a_death_between_two_formats_loses_nothing(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->to;
    fixture->config.flush_transaction_bytes = 1;
    fixture_reopen(fixture);
    struct store_replica *first = fixture->replica, *second;
    assert_int_equal(store_replica_open(fixture->store, 2, 0xabc, 0, 0, 0, &second, NULL), 0);
    for (int i = 0; i < 2; i++) {
        fixture->replica = first;
        fixture_put(fixture, "key", i == 0 ? "old" : "new");
        fixture->replica = second;
        fixture_put(fixture, "key", i == 0 ? "old" : "new");
        if (i == 0) {
            fixture_flush(fixture);
            store_raise_level(fixture->store, LEVEL_STATE);
        }
    }
    store_turn_end(fixture->store);
    assert_true(store_freeze(fixture->store) && store_flush_start(fixture->store));
    assert_true(fake_env_work(&fixture->env)); /* the identity */
    assert_true(fake_env_work(&fixture->env)); /* the first replica */
    fixture_close(fixture);
    struct span second_key = span_of("r\0\0\0\2", 5);
    assert_int_equal(read_format(fixture, span_of_string("identity"), 8), FORMAT_STORE);
    assert_int_equal(read_format(fixture, span_of_string("r"), 0), FORMAT_STORE);
    assert_int_equal(read_format(fixture, second_key, 0), FORMAT_STORE_FIRST);

    fixture_open(fixture);
    assert_int_equal(store_replica_open(fixture->store, 2, 0xabc, 0, 0, 0, &second, NULL), 0);
    assert_int_equal(store_replica_applied(fixture->replica), 2);
    assert_int_equal(store_replica_applied(second), 1);
    uint64_t digest = store_replica_digest(fixture->replica);
    uint64_t time = store_replica_time(fixture->replica);
    fixture->replica = second; /* replay the rest from its log */
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .key = span_of_string("key"),
                                             .value = span_of_string("new"),
                                             .time = time });
    fixture_flush(fixture);
    assert_int_equal(store_replica_digest(second), digest);
    fixture_close(fixture);
    assert_int_equal(read_format(fixture, second_key, 0), FORMAT_STORE);
    fixture_open(fixture);
}

static void versions_go_on_above_the_base(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->from;
    store_replica_begin(fixture->replica, BASE, members, 3);
    assert_int_equal(fixture_put(fixture, "key", "value").version, BASE + 1);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    struct command command = { .type = COMMAND_PUT,
                               .key = span_of_string("key"),
                               .condition = CONDITION_VERSION,
                               .condition_version = 1 };
    assert_int_equal(fixture_apply(fixture, command).status, ERR_CONDITION_FAILED);
    command.condition_version = BASE + 1;
    struct store_result result = fixture_apply(fixture, command);
    assert_int_equal(result.status, 0);
    assert_int_equal(result.version, BASE + 3);
    assert_int_equal(fixture_delete(fixture, "key").version, BASE + 3);
}

static void another_range_is_refused(void **unused)
{
    struct fixture *fixture = &((struct pair *)*unused)->from;
    fixture_put(fixture, "key", "value");
    fixture_flush(fixture);
    store_close(fixture->store);
    struct err err;
    assert_int_equal(store_open(&fixture->config, &fixture->store, NULL), 0);
    assert_int_equal(store_replica_open(fixture->store, 1, 0xabc, 0, 0, 4, &fixture->replica, &err),
                     ERR_CLUSTER_MISMATCH);
    assert_non_null(strstr(err.text, "/0, and should hold"));
}

static struct store_result raise_above(struct fixture *fixture, uint64_t above)
{
    uint8_t value[COMMAND_RAISE_BYTES];
    put_u64(value, above);
    return fixture_apply(
        fixture, (struct command){ .type = COMMAND_RAISE, .value = span_of(value, sizeof value) });
}

static void versions_are_lifted_below_the_level(void **state)
{
    /* the store with an outdated topology */
    struct fixture *fixture = &((struct pair *)*state)->to;
    fixture_put(fixture, "key", "value");
    assert_int_equal(raise_above(fixture, 5000).version, 5000);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_int_equal(fixture_put(fixture, "key", "value").version, 5001);
}

/* Versions are raised during a flush, which must not store the new base with the old index. The
 * base also survives a replica snapshot. */
static void versions_are_lifted(void **state)
{
    struct pair *pair = *state;
    struct fixture *fixture = &pair->from;
    struct record record;
    uint64_t at;
    store_replica_begin(fixture->replica, 0, members, 3);
    uint64_t before = fixture_put(fixture, "old", "value").version;
    const struct changes *changes = store_replica_changes(fixture->replica);
    store_turn_end(fixture->store);
    assert_true(store_freeze(fixture->store));
    assert_int_equal(raise_above(fixture, 5000).version, 5000);
    assert_true(store_flush_start(fixture->store));
    fake_env_settle(&fixture->env);
    store_turn_end(fixture->store);
    assert_false(changes_seek(changes, 1, before, 0, &at)); /* watchers must restart */
    fixture_reopen(fixture);
    assert_int_equal(store_replica_applied(fixture->replica), 1);
    assert_int_equal(store_replica_partition(fixture->replica)->version_base, 0);

    assert_int_equal(raise_above(fixture, 5000).version, 5000); /* replayed from the log */
    assert_int_equal(fixture_put(fixture, "new", "value").version, 5001);
    assert_int_equal(raise_above(fixture, 4000).version, 5002); /* the base never falls */
    assert_int_equal(fixture_put(fixture, "new", "value").version, 5003);
    assert_int_equal(store_get(fixture->replica, span_of_string("old"), &record, NULL), 0);
    assert_int_equal(record.version, before);
    fixture_flush(fixture);
    assert_int_equal(send_image(pair), 0);
    fixture_reopen(fixture);
    assert_int_equal(fixture_put(fixture, "new", "value").version, 5004);
    pair->to.time = fixture->time - 1;
    assert_int_equal(fixture_put(&pair->to, "new", "value").version, 5004);
    assert_int_equal(store_replica_digest(fixture->replica),
                     store_replica_digest(pair->to.replica));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(state_goes_through_flushes_and_restarts),
        TEST(large_values_and_long_keys_fit),
        TEST(damaged_state_is_found),
        TEST(an_image_brings_all_and_the_level),
        TEST(a_newer_image_raises_the_level_first),
        TEST(an_image_of_an_older_record_is_whole),
        TEST(an_older_image_fits),
        TEST(a_replaced_generation_leaves_nothing),
        TEST(format_2_stays_until_the_level_rises),
        TEST(a_death_between_two_formats_loses_nothing),
        TEST(versions_go_on_above_the_base),
        TEST(versions_are_lifted),
        TEST(versions_are_lifted_below_the_level),
        TEST(another_range_is_refused),
    };
    return cmocka_run_group_tests_name("store_state", tests, NULL, NULL);
}
