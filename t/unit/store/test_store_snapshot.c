/* Tests read snapshots against full copies of the data, while keys change, flushes run, and
 * snapshots are opened and closed in random order. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/snapshot/store_snapshot.h"

#include "store_fixture.h"

enum { KEYS = 60, MOMENTS = 6, STEPS = 6000, LARGE = 3000 };

/* The expected state of a key. Its value is `size` copies of the version's lowest byte. */
struct known {
    uint64_t version; /* 0: absent */
    size_t size;
};

struct opened {
    struct store_snapshot *moment; /* NULL: none */
    struct known known[KEYS];
};

static char *name_of(int key)
{
    static char name[8];
    snprintf(name, sizeof name, "k%02d", key);
    return name;
}

static struct store_snapshot *open_now(struct fixture *fixture)
{
    struct store_snapshot *moment = store_snapshot_open(&fixture->replica, 1);
    assert_true(store_snapshot_begin(moment, NULL, 0));
    return moment;
}

static void expect(const struct known *known, int rc, const struct record *record)
{
    assert_int_equal(rc, known->version ? 0 : ERR_NOT_FOUND);
    if (rc == 0) {
        assert_int_equal(record->version, known->version);
        assert_int_equal(record->value.size, known->size);
        assert_true(known->size == 0 ||
                    record->value.data[known->size - 1] == (uint8_t)known->version);
    }
}

static void expect_walk(struct fixture *fixture, const struct opened *opened, bool reverse)
{
    struct store_cursor *cursor;
    struct record record;
    struct span key, from = span_of("k10", 3), to = span_of("k50", 3);
    assert_int_equal(
        store_snapshot_cursor(opened->moment, fixture->replica, from, to, reverse, &cursor, NULL),
        0);
    for (int i = 10; i < 50; i++) {
        int at = reverse ? 59 - i : i;
        if (opened->known[at].version) {
            assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 1);
            assert_true(span_equal(key, span_of_string(name_of(at))));
            expect(&opened->known[at], 0, &record);
        }
    }
    assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 0);
    assert_int_equal(store_cursor_next(cursor, &key, &record, NULL), 0);
    store_cursor_close(cursor);
}

static void expect_all(struct fixture *fixture, const struct opened *opened)
{
    struct record record;
    for (int i = 0; i < KEYS; i++) {
        int rc = store_snapshot_get(opened->moment, fixture->replica, span_of_string(name_of(i)),
                                    &record, NULL);
        expect(&opened->known[i], rc, &record);
    }
    expect_walk(fixture, opened, false);
    expect_walk(fixture, opened, true);
    store_turn_end(fixture->store);
}

static void change(struct fixture *fixture, struct known *known)
{
    static char value[LARGE];
    int key = rand() % KEYS;
    uint64_t index = store_replica_applied(fixture->replica) + 1;
    if (rand() % 4 == 0) {
        fixture_delete(fixture, name_of(key));
        known[key] = (struct known){ 0 };
        return;
    }
    known[key] = (struct known){ index, rand() % 5 ? (size_t)rand() % 40 : (size_t)rand() % LARGE };
    memset(value, (int)(index & 255), sizeof value);
    fixture_apply(fixture, (struct command){ .type = COMMAND_PUT,
                                             .key = span_of_string(name_of(key)),
                                             .value = span_of(value, known[key].size) });
}

static void keep_what_was(void **state)
{
    struct fixture fixture;
    struct opened opened[MOMENTS] = { 0 };
    struct known known[KEYS] = { 0 };
    (void)state;
    fixture_init(&fixture);
    fixture_open(&fixture);
    srand(7);
    for (int step = 0; step < STEPS; step++) {
        struct opened *any = &opened[rand() % MOMENTS];
        int what = rand() % 100;
        if (what < 80) {
            change(&fixture, known);
        } else if (what < 83) {
            fixture_flush(&fixture);
        } else if (what < 90) {
            fake_env_settle(&fixture.env); /* runs the cleanup */
        } else if (any->moment) {
            expect_all(&fixture, any);
            store_snapshot_close(any->moment);
            any->moment = NULL;
        } else {
            any->moment = open_now(&fixture);
            memcpy(any->known, known, sizeof known);
        }
        store_turn_end(fixture.store);
    }
    for (int i = 0; i < MOMENTS; i++) {
        if (opened[i].moment) {
            expect_all(&fixture, &opened[i]);
        }
        store_snapshot_close(opened[i].moment);
    }
    assert_int_equal(store_stats(fixture.store)->moments_lost, 0);
    fixture_fini(&fixture);
}

/* A snapshot that did not begin before the next change has no effect on the others. */
static void begin_before_a_change(void **state)
{
    struct fixture fixture;
    struct record record;
    (void)state;
    fixture_init(&fixture);
    fixture_open(&fixture);
    fixture_put(&fixture, "a", "1");
    struct store_snapshot *old = open_now(&fixture);
    fixture_put(&fixture, "a", "2");
    struct store_snapshot *late = store_snapshot_open(&fixture.replica, 1);
    fixture_put(&fixture, "b", "2");
    assert_false(store_snapshot_begin(late, NULL, 0));
    assert_int_equal(store_snapshot_get(old, fixture.replica, span_of_string("b"), &record, NULL),
                     ERR_NOT_FOUND);
    store_snapshot_close(late);
    store_snapshot_close(old);
    fixture_fini(&fixture);
}

/* The oldest snapshot is dropped, and reads from it report that. */
static void are_lost_without_room(void **state)
{
    struct fixture fixture;
    struct record record;
    (void)state;
    fixture_init(&fixture);
    fixture.config.moment_bytes_max = 64 << 10;
    fixture_open(&fixture);
    struct store_snapshot *first = open_now(&fixture);
    fixture_put(&fixture, "a", "1");
    struct store_snapshot *second = open_now(&fixture);
    fixture_put(&fixture, "a", "2");
    for (int i = 0; i < 1000; i++) {
        fixture_put(&fixture, name_of(i % KEYS), "x");
        char key[16];
        snprintf(key, sizeof key, "long%d", i);
        if (i < 60) {
            fixture_put(&fixture, key, "x");
        }
    }
    struct span a = span_of_string("a");
    assert_int_equal(store_snapshot_get(second, fixture.replica, a, &record, NULL), 0);
    assert_true(span_equal(record.value, span_of_string("1")));
    for (int i = 0; i < 1000; i++) {
        char key[16];
        snprintf(key, sizeof key, "more%d", i);
        fixture_put(&fixture, key, "x");
    }
    assert_int_equal(store_snapshot_get(first, fixture.replica, a, &record, NULL),
                     ERR_SNAPSHOT_LOST);
    store_turn_end(fixture.store);
    store_snapshot_close(first);
    fake_env_settle(&fixture.env);
    store_snapshot_close(second);
    fixture_fini(&fixture);
}

static struct store_replica *open_other(struct fixture *fixture, uint64_t id)
{
    struct store_replica *replica;
    assert_int_equal(store_replica_open(fixture->store, 2, id, 0xabc, 0, 0, &replica, NULL), 0);
    return replica;
}

/* Writes so many keys that copying their old records takes several steps. */
static void put_many(struct fixture *fixture, const char *value)
{
    for (int i = 0; i < 1500; i++) {
        char key[16];
        snprintf(key, sizeof key, "many%04d", i);
        fixture_put(fixture, key, value);
    }
    store_turn_end(fixture->store);
}

static void expect_many(struct fixture *fixture, struct store_snapshot *moment, const char *value)
{
    struct store_cursor *cursor;
    struct record record;
    struct span key, all = { 0 };
    int count = 0;
    assert_int_equal(
        store_snapshot_cursor(moment, fixture->replica, all, all, false, &cursor, NULL), 0);
    while (store_cursor_next(cursor, &key, &record, NULL) == 1) {
        assert_true(span_equal(record.value, span_of_string(value)));
        count++;
    }
    store_cursor_close(cursor);
    store_turn_end(fixture->store);
    assert_int_equal(count, 1500);
}

/* The snapshot stays readable for the other replicas, even if a newer snapshot's old records were
 * just being copied into it. */
static void a_replica_that_ends_takes_only_its_part(void **state)
{
    struct fixture fixture;
    struct record record;
    (void)state;
    fixture_init(&fixture);
    fixture_open(&fixture);
    struct store_replica *both[] = { open_other(&fixture, 5), fixture.replica };
    struct fixture other = fixture; /* the same store */
    other.replica = both[0];
    put_many(&fixture, "old");
    put_many(&other, "other");
    struct store_snapshot *older = store_snapshot_open(both, 2),
                          *newer = store_snapshot_open(both, 2);
    assert_false(store_snapshot_is_settled(older, both[0]));
    assert_true(store_snapshot_begin(older, NULL, 0));
    assert_true(store_snapshot_begin(newer, NULL, 0));
    assert_true(store_snapshot_is_settled(older, both[0]));
    put_many(&other, "changed");
    put_many(&fixture, "new");
    store_snapshot_close(newer);
    fake_env_pass(&fixture.env, 2000); /* copies some of the first replica's keys */
    assert_true(store_replica_drop(both[0]));
    both[0] = open_other(&fixture, 6);
    assert_false(store_snapshot_is_settled(older, both[0]));
    assert_int_equal(store_snapshot_get(older, both[0], span_of_string("many0001"), &record, NULL),
                     ERR_SNAPSHOT_LOST);
    for (int i = 0; i < 5; i++) {
        fake_env_pass(&fixture.env, 2000);
    }
    expect_many(&fixture, older, "old");
    store_snapshot_close(older);
    fixture_fini(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keep_what_was),
        cmocka_unit_test(begin_before_a_change),
        cmocka_unit_test(are_lost_without_room),
        cmocka_unit_test(a_replica_that_ends_takes_only_its_part),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
