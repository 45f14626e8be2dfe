/* Tests expiry and fences as a replica applies them. Only a log entry removes a key, a TTL is
 * measured by the monotonic clock where possible, and all of it survives flushes and restarts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/level_stored.h"
#include "store/expiry/expiry_table.h"
#include "store/snapshot/store_snapshot.h"

#include "store_fixture.h"

enum { SECOND = 1000 * 1000 };
static const uint64_t date_us = 1700000000000000;

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    fixture_init(fixture);
    fixture->config.level = LEVEL_EXPIRY;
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

static struct store_result write_key(struct fixture *fixture, enum command_type type,
                                     const char *key, uint32_t ttl_ms, uint64_t fence)
{
    struct command command = { .type = (uint8_t)type,
                               .feature_level = LEVEL_EXPIRY,
                               .key = span_of_string(key),
                               .fence = fence };
    if (ttl_ms != 0) {
        command.attributes.mask = ATTRIBUTE_EXPIRES;
        command.attributes.ttl = ttl_ms;
        command.attributes.expires_at_us =
            date_us + fixture->env.now_us + attributes_ttl_us(ttl_ms);
    }
    return fixture_apply(fixture, command);
}

static bool is_due(const struct fixture *fixture, const char *key)
{
    return store_is_due(fixture->replica, span_of_string(key), fixture->env.now_us);
}

static bool exists(const struct fixture *fixture, const char *key)
{
    struct record record;
    struct err err;
    int rc = store_get(fixture->replica, span_of_string(key), &record, &err);
    store_turn_end(fixture->store);
    return rc == 0;
}

/* Removes the keys that are due, as the primary would. Returns the size of the command's key
 * list. */
static size_t expire(struct fixture *fixture)
{
    struct buf keys = { 0 };
    size_t size = 0;
    if (store_take_due(fixture->replica, fixture->env.now_us, &keys)) {
        size = keys.size;
        fixture_apply(fixture, (struct command){ .type = COMMAND_EXPIRE,
                                                 .feature_level = LEVEL_EXPIRY,
                                                 .value = buf_span(&keys) });
    }
    buf_fini(&keys);
    return size;
}

static void a_key_goes_when_an_entry_says_so(void **state)
{
    struct fixture *fixture = *state;
    write_key(fixture, COMMAND_PUT, "a", 2000, 0);
    write_key(fixture, COMMAND_PUT, "b", 3000, 0);
    fixture->env.now_us += 2 * SECOND - 1000;
    assert_false(is_due(fixture, "a"));
    assert_int_equal(expire(fixture), 0);
    fixture->env.now_us += 1000;
    assert_true(is_due(fixture, "a"));
    assert_true(store_range_is_due(fixture->replica, span_of(NULL, 0), span_of_string("b"),
                                   fixture->env.now_us));
    assert_false(store_range_is_due(fixture->replica, span_of_string("b"), span_of(NULL, 0),
                                    fixture->env.now_us));
    assert_true(exists(fixture, "a"));
    assert_true(expire(fixture) > 0);
    assert_false(exists(fixture, "a"));
    assert_false(is_due(fixture, "a"));
    assert_true(exists(fixture, "b"));
    assert_int_equal(store_replica_keys(fixture->replica), 1);
    fixture_flush(fixture);
    assert_int_equal(store_replica_keys(fixture->replica), 1);
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void one_partition_removes_as_much_as_sixteen(void **state)
{
    struct fixture *fixture = *state;
    char key[501];
    for (int i = 0; i < 3000; i++) {
        snprintf(key, sizeof key, "%0500d", i);
        write_key(fixture, COMMAND_PUT, key, 2000, 0);
    }
    fixture->env.now_us += 2ull * SECOND;
    assert_in_range(expire(fixture), 1 << 20, (1 << 20) + 2 * sizeof key);
}

static void a_later_write_decides(void **state)
{
    struct fixture *fixture = *state;
    struct buf keys = { 0 };
    write_key(fixture, COMMAND_PUT, "stays", 1000, 0);
    write_key(fixture, COMMAND_PUT, "cleared", 1000, 0);
    write_key(fixture, COMMAND_PUT, "longer", 1000, 0);
    write_key(fixture, COMMAND_PUT, "touched", 1000, 0);
    fixture->env.now_us += SECOND;
    assert_true(store_take_due(fixture->replica, fixture->env.now_us, &keys));
    /* These writes are applied after the removal was proposed, but before it is applied. */
    fixture_put(fixture, "stays", "x");
    fixture_apply(fixture, (struct command){ .type = COMMAND_SETATTR,
                                             .feature_level = LEVEL_EXPIRY,
                                             .key = span_of_string("cleared"),
                                             .attributes = { .mask = ATTRIBUTE_EXPIRES } });
    write_key(fixture, COMMAND_SETATTR, "longer", 1000, 0);
    fixture_apply(fixture, (struct command){ .type = COMMAND_SETATTR,
                                             .feature_level = LEVEL_EXPIRY,
                                             .key = span_of_string("touched"),
                                             .attributes = { .mask = ATTRIBUTE_MODE } });
    fixture_apply(fixture, (struct command){ .type = COMMAND_EXPIRE,
                                             .feature_level = LEVEL_EXPIRY,
                                             .value = buf_span(&keys) });
    buf_fini(&keys);
    assert_true(exists(fixture, "stays") && exists(fixture, "cleared") &&
                exists(fixture, "longer"));
    assert_false(exists(fixture, "touched"));
    fixture->env.now_us += SECOND;
    expire(fixture);
    assert_true(exists(fixture, "stays") && exists(fixture, "cleared"));
    assert_false(exists(fixture, "longer"));
}

static void no_wall_clock_changes_a_life(void **state)
{
    struct fixture *fixture = *state;
    const uint64_t day_us = 86400ull * SECOND;
    write_key(fixture, COMMAND_PUT, "a", 10000, 0);
    store_tell_date(fixture->store, date_us + day_us, fixture->env.now_us);
    fixture->env.now_us += 5 * SECOND;
    assert_false(is_due(fixture, "a"));
    store_tell_date(fixture->store, date_us - day_us, fixture->env.now_us);
    fixture->env.now_us += 5 * SECOND;
    assert_true(is_due(fixture, "a"));
    assert_true(expire(fixture) > 0);
}

/* A client that rewrites a value passes on the expiry that it has read. That must not restart the
 * timer. */
static void the_same_date_keeps_a_life(void **state)
{
    struct fixture *fixture = *state;
    const uint64_t day_us = 86400ull * SECOND;
    struct record record;
    struct err err;
    write_key(fixture, COMMAND_PUT, "a", 10000, 0);
    assert_int_equal(store_get(fixture->replica, span_of_string("a"), &record, &err), 0);
    struct command again = { .type = COMMAND_PUT,
                             .feature_level = LEVEL_EXPIRY,
                             .key = span_of_string("a"),
                             .attributes = record.attributes };
    store_turn_end(fixture->store);
    store_tell_date(fixture->store, date_us + day_us, fixture->env.now_us);
    fixture->env.now_us += 5 * SECOND;
    fixture_apply(fixture, again);
    assert_false(is_due(fixture, "a"));
    fixture->env.now_us += 5 * SECOND;
    assert_true(is_due(fixture, "a"));
    again.attributes.expires_at_us = ATTRIBUTE_END_KEPT;
    fixture_apply(fixture, again);
    assert_true(is_due(fixture, "a"));
    assert_int_equal(store_get(fixture->replica, span_of_string("a"), &record, &err), 0);
    again.attributes.expires_at_us = record.attributes.expires_at_us + 1; /* a different expiry */
    store_turn_end(fixture->store);
    fixture_apply(fixture, again);
    assert_true(is_due(fixture, "a"));
    store_tell_date(fixture->store, date_us - day_us, fixture->env.now_us);
    assert_false(is_due(fixture, "a"));
}

/* After a restart only the expiry date is known. It applies with a margin for clock differences. */
static void after_a_restart_the_date_counts(void **state)
{
    struct fixture *fixture = *state;
    write_key(fixture, COMMAND_PUT, "a", 60000, 0);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_false(is_due(fixture, "a")); /* the store does not know the date yet */
    store_tell_date(fixture->store, date_us + fixture->env.now_us, fixture->env.now_us);
    assert_false(is_due(fixture, "a"));
    store_tell_date(fixture->store, date_us + fixture->env.now_us + 3600ull * SECOND,
                    fixture->env.now_us);
    assert_true(is_due(fixture, "a"));
    store_tell_date(fixture->store, date_us + fixture->env.now_us, fixture->env.now_us);
    assert_false(is_due(fixture, "a"));
    fixture->env.now_us += 60 * SECOND + EXPIRY_MARGIN_US - 1;
    assert_false(is_due(fixture, "a"));
    fixture->env.now_us += SECOND / 50;
    assert_true(is_due(fixture, "a"));
    assert_true(expire(fixture) > 0);
    assert_false(exists(fixture, "a"));
    fixture_flush(fixture);
    fixture_reopen(fixture);
    assert_false(exists(fixture, "a"));
    assert_int_equal(fixture_scrub(fixture, 1 << 20), 0);
}

static void a_fence_outlives_its_key(void **state)
{
    struct fixture *fixture = *state;
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 7).status, 0);
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 7).status, 0);
    struct store_result refusal = write_key(fixture, COMMAND_PUT, "a", 0, 6);
    assert_int_equal(refusal.status, ERR_FENCED);
    fixture_flush(fixture); /* replicas flush at different times, but must remember one answer */
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 6).version, refusal.version);
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 9).status, 0);
    assert_int_equal(fixture_delete(fixture, "a").status, 0);
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 8).status, ERR_FENCED);
    fixture_flush(fixture);
    fixture_reopen(fixture);
    store_tell_date(fixture->store, date_us + fixture->env.now_us, fixture->env.now_us);
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 8).status, ERR_FENCED);
    assert_false(exists(fixture, "a"));
    /* a write without a fence succeeds */
    assert_int_equal(fixture_put(fixture, "a", "x").status, 0);
    assert_int_equal(write_key(fixture, COMMAND_DELETE, "a", 0, 8).status, ERR_FENCED);
    assert_int_equal(write_key(fixture, COMMAND_DELETE, "a", 0, 9).status, 0);
    fixture->env.now_us += 23ull * 3600 * SECOND;
    assert_int_equal(expire(fixture), 0);
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 8).status, ERR_FENCED);
    fixture->env.now_us += 2ull * 3600 * SECOND;
    assert_false(is_due(fixture, "a")); /* only the fence is due, so reads need not wait */
    assert_true(expire(fixture) > 0);
    /* the fence has expired */
    assert_int_equal(write_key(fixture, COMMAND_PUT, "a", 0, 8).status, 0);
}

static void a_moment_lacks_what_had_ended(void **state)
{
    struct fixture *fixture = *state;
    struct record record;
    struct err err;
    struct store_cursor *cursor;
    struct span key, none = { 0 };
    write_key(fixture, COMMAND_PUT, "a", 1000, 0);
    write_key(fixture, COMMAND_PUT, "b", 2000, 0);
    fixture->env.now_us += SECOND;
    struct store_snapshot *moment = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(moment, NULL, 0));
    fixture->env.now_us += SECOND;
    expire(fixture);
    assert_int_equal(
        store_snapshot_get(moment, fixture->replica, span_of_string("a"), &record, &err),
        ERR_NOT_FOUND);
    assert_int_equal(
        store_snapshot_get(moment, fixture->replica, span_of_string("b"), &record, &err), 0);
    assert_int_equal(
        store_snapshot_cursor(moment, fixture->replica, none, none, false, &cursor, &err), 0);
    assert_int_equal(store_cursor_next(cursor, &key, &record, &err), 1);
    assert_true(span_equal(key, span_of_string("b")));
    assert_int_equal(store_cursor_next(cursor, &key, &record, &err), 0);
    store_cursor_close(cursor);
    store_turn_end(fixture->store);
    store_snapshot_close(moment);
    for (int i = 0; i < 5; i++) {
        fake_env_pass(&fixture->env, 2000); /* frees it; `make valgrind` sees what is left */
    }
}

/* --- The expiry table, compared with a plain array */

enum { KEYS = 50, STEPS = 20000 };

struct model {
    const struct expiry_table *table;
    const uint64_t *due;
    uint64_t by_us;
    size_t met;
};

static bool meet(void *ctx, const struct expiry *expiry)
{
    struct model *model = ctx;
    assert_true(model->due[expiry->key[0]] <= model->by_us);
    model->met++;
    return true;
}

static void the_next_is_first(void **state)
{
    struct expiry_table table;
    uint64_t due[KEYS], random = 1;
    (void)state;
    expiry_table_init(&table);
    for (size_t i = 0; i < KEYS; i++) {
        due[i] = EXPIRY_NEVER;
    }
    for (size_t step = 0; step < STEPS; step++) {
        random = random * 6364136223846793005u + 1442695040888963407u;
        uint8_t key = (uint8_t)((random >> 33) % KEYS);
        struct expiry *old = expiry_table_find(&table, span_of(&key, 1));
        assert_true(old != NULL || due[key] == EXPIRY_NEVER);
        if (random >> 62 == 0 && old) {
            expiry_table_remove(&table, old);
            due[key] = EXPIRY_NEVER;
        } else {
            struct expiry *expiry = expiry_new(NULL, span_of(&key, 1));
            due[key] = expiry->due_us = (random >> 40) % 1000;
            assert_true(expiry_table_reserve(&table, NULL, 1));
            expiry_table_put(&table, expiry);
        }
        uint64_t next = EXPIRY_NEVER;
        size_t count = 0;
        struct model model = { &table, due, (random >> 20) % 1000, 0 };
        for (size_t i = 0; i < KEYS; i++) {
            next = due[i] < next ? due[i] : next;
            count += due[i] <= model.by_us;
        }
        assert_int_equal(expiry_table_next_us(&table), next);
        expiry_table_visit(&table, model.by_us, meet, &model);
        assert_int_equal(model.met, count);
    }
    expiry_table_fini(&table);
}

/* Fails the n-th allocation of a put with a TTL, and asserts that nothing changed. Returns false if
 * the put needs fewer allocations. */
static bool starve_put(struct fixture *fixture, uint64_t n)
{
    struct mem_gates gates = { 0 };
    struct command command = {
        .type = COMMAND_PUT,
        .feature_level = LEVEL_EXPIRY,
        .time = ++fixture->time,
        .attributes = { .mask = ATTRIBUTE_EXPIRES, .ttl = 1000, .expires_at_us = date_us + SECOND },
        .key = span_of_string("key")
    };
    struct blob *blob = command_pack(&command);
    struct store_result result;
    struct err err;
    gates.of[MEM_STORE].refuse_in = n;
    fixture->env.env.gates = &gates;
    uint64_t index = store_replica_applied(fixture->replica) + 1;
    int rc = store_apply(fixture->replica, index, blob, &result, &err);
    fixture->env.env.gates = NULL;
    assert_true(rc == 0 || rc == ERR_NO_MEMORY);
    assert_int_equal(exists(fixture, "key"), rc == 0);
    blob_unref(blob);
    return rc != 0;
}

static void who_finds_no_memory_has_changed_nothing(void **state)
{
    uint64_t n = 1;
    for (bool is_starved = true; is_starved; n++) {
        void *own;
        setup(&own);
        is_starved = starve_put(own, n);
        teardown(&own);
    }
    assert_true(n > 4);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_key_goes_when_an_entry_says_so), TEST(a_later_write_decides),
        TEST(no_wall_clock_changes_a_life),     TEST(after_a_restart_the_date_counts),
        TEST(the_same_date_keeps_a_life),       TEST(a_fence_outlives_its_key),
        TEST(a_moment_lacks_what_had_ended),    TEST(who_finds_no_memory_has_changed_nothing),
        cmocka_unit_test(the_next_is_first),    TEST(one_partition_removes_as_much_as_sixteen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
