/* Tests the directory index against a plain list of keys, for several table sizes. It has no false
 * negatives and few false positives, and it never excludes a group that it has not indexed.
 *
 * Also tests how the store fills the index: only jobs read LMDB, and no key is missed when a flush
 * moves it during the walk. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/hash.h"
#include "store/files/directory_index.h"

#include "store_fixture.h"

enum { GROUPS = 130, WORDS = 3, KEYS = 3000 };

static void set_all(uint64_t *groups)
{
    memset(groups, 0xff, WORDS * sizeof *groups);
}

static bool may_have(const struct directory_index *index, uint32_t group, const char *folder)
{
    uint64_t groups[WORDS];
    set_all(groups);
    directory_index_find(index, span_of_string(folder), groups, WORDS);
    return groups[group / 64] >> group % 64 & 1;
}

/* Writes the name of key number n, and returns its group. */
static uint32_t name_key(uint32_t n, char *key)
{
    sprintf(key, "top%u/sub%u/file%u", n % 7, n % 91, n);
    return 1 + (uint32_t)(hash_u64(n) % (GROUPS - 1));
}

static void test_it_never_denies_what_is_there(void **state)
{
    static const size_t sizes[] = { 1, 20000, 4 << 20 };
    for (size_t size = 0; size < 3; size++) {
        struct directory_index index;
        char key[64];
        assert_true(directory_index_init(&index, NULL, GROUPS, sizes[size]));
        for (uint32_t group = 0; group < GROUPS; group++) {
            directory_index_set_known(&index, group, true);
        }
        for (uint32_t n = 0; n < KEYS; n++) {
            uint32_t group = name_key(n, key);
            directory_index_note(&index, group, span_of_string(key));
        }
        for (uint32_t n = 0; n < KEYS; n++) {
            uint32_t group = name_key(n, key);
            *(strrchr(key, '/') + 1) = 0;
            assert_true(may_have(&index, group, key));
            *(strchr(key, '/') + 1) = 0;
            assert_true(may_have(&index, group, key));
        }
        directory_index_fini(&index);
    }
}

static void test_it_denies_what_is_not_there(void **state)
{
    struct directory_index index;
    char key[64];
    unsigned wrong = 0;
    assert_true(directory_index_init(&index, NULL, GROUPS, 4 << 20));
    for (uint32_t n = 0; n < KEYS; n++) {
        uint32_t group = name_key(n, key);
        directory_index_note(&index, group, span_of_string(key));
        directory_index_set_known(&index, group, true);
    }
    for (uint32_t n = 0; n < KEYS; n++) {
        uint32_t group = name_key(n, key);
        strcat(key, "/");
        wrong += may_have(&index, group, key);
    }
    assert_in_range(wrong, 0, KEYS / 50);
    directory_index_fini(&index);
}

static void test_groups_that_are_not_known(void **state)
{
    struct directory_index index = { 0 };
    assert_true(may_have(&index, 5, "a/")); /* the index has no table yet */
    directory_index_set_known(&index, 5, true);
    assert_false(directory_index_is_known(&index, 5));
    assert_true(directory_index_init(&index, NULL, 64, 1 << 16));
    assert_true(may_have(&index, 5, "a/"));
    directory_index_set_known(&index, 5, true);
    assert_false(may_have(&index, 5, "a/"));
    assert_true(may_have(&index, 6, "a/"));
    directory_index_set_known(&index, 100, true); /* beyond the index's 64 groups */
    directory_index_note(&index, 100, span_of_string("a/b"));
    assert_true(may_have(&index, 100, "a/"));
    directory_index_set_known(&index, 5, false);
    assert_true(may_have(&index, 5, "a/"));
    directory_index_fini(&index);
}

/* --- The store's walk */

enum { STORE_KEYS = 12000 }; /* several ticks' worth */

static bool store_may_have(const struct fixture *fixture, const char *directory)
{
    uint64_t groups = UINT64_MAX;
    store_find_directory(fixture->replica, span_of_string(directory), &groups, 1);
    return groups >> 1 & 1;
}

/* Whether the index excludes anything. A single name could be a false positive. */
static bool is_known(const struct fixture *fixture)
{
    return !store_may_have(fixture, "a/") || !store_may_have(fixture, "b/") ||
           !store_may_have(fixture, "c/");
}

static void begin_walk(struct fixture *fixture)
{
    fixture_init(fixture);
    fixture_open(fixture);
    for (int i = 0; i < STORE_KEYS; i++) {
        char key[32];
        snprintf(key, sizeof key, "top/%05d/file", i);
        fixture_put(fixture, key, "value");
    }
    store_directories_want(fixture->replica, 2);
}

/* Completes the walk and checks the index. */
static void end_walk(struct fixture *fixture)
{
    for (int tick = 0; tick < 100 && !is_known(fixture); tick++) {
        store_directories_step(fixture->store);
        fake_env_settle(&fixture->env);
    }
    assert_true(is_known(fixture));
    assert_true(store_may_have(fixture, "top/"));
    for (int i = 0; i < STORE_KEYS; i++) {
        char directory[32];
        snprintf(directory, sizeof directory, "top/%05d/", i);
        assert_true(store_may_have(fixture, directory));
    }
    fixture_fini(fixture);
}

static void test_only_jobs_read_lmdb(void **state)
{
    struct fixture fixture;
    begin_walk(&fixture);
    fixture_flush(&fixture);
    for (int tick = 0; tick < 100; tick++) {
        store_directories_step(fixture.store);
    }
    assert_false(is_known(&fixture));
    assert_false(store_has_lent(fixture.store));
    assert_false(store_replica_drop(fixture.replica)); /* a job reads it */
    end_walk(&fixture);
}

static void test_keys_that_were_never_flushed(void **state)
{
    struct fixture fixture;
    begin_walk(&fixture);
    end_walk(&fixture);
}

static void test_a_freeze_during_the_walk(void **state)
{
    struct fixture fixture;
    begin_walk(&fixture);
    store_directories_step(fixture.store);
    assert_false(is_known(&fixture));
    assert_true(store_freeze(fixture.store));
    end_walk(&fixture);
}

static void test_a_flush_during_the_walk(void **state)
{
    struct fixture fixture;
    begin_walk(&fixture);
    store_directories_step(fixture.store);
    assert_false(is_known(&fixture));
    fixture_flush(&fixture);
    end_walk(&fixture);
}

static void test_closing_with_a_job(void **state)
{
    for (int has_worked = 0; has_worked < 2; has_worked++) {
        struct fixture fixture;
        begin_walk(&fixture);
        fixture_flush(&fixture);
        store_directories_step(fixture.store);
        assert_true(!has_worked || fake_env_work(&fixture.env));
        fixture_reopen(&fixture);
        store_directories_want(fixture.replica, 2);
        end_walk(&fixture);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_it_never_denies_what_is_there),
        cmocka_unit_test(test_it_denies_what_is_not_there),
        cmocka_unit_test(test_groups_that_are_not_known),
        cmocka_unit_test(test_only_jobs_read_lmdb),
        cmocka_unit_test(test_keys_that_were_never_flushed),
        cmocka_unit_test(test_a_freeze_during_the_walk),
        cmocka_unit_test(test_a_flush_during_the_walk),
        cmocka_unit_test(test_closing_with_a_job),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
