/* Tests the directory index against a plain list of keys, for several table sizes. It has no false
 * negatives and few false positives, and it never excludes a group that it has not indexed. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/hash.h"
#include "store/files/directory_index.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_it_never_denies_what_is_there),
        cmocka_unit_test(test_it_denies_what_is_not_there),
        cmocka_unit_test(test_groups_that_are_not_known),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
