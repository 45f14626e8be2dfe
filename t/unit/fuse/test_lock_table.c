/* Locks of one file: ranges that are cut and joined as fcntl(2) wants it, against a model of single bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fuse/lock/lock_table.h"

enum { OWNERS = 3, BYTES = 24, STEPS = 20000 };

static struct lock lock_of(uint64_t owner, uint64_t first, uint64_t last, bool is_write)
{
    return (struct lock){
        .session = 1 + owner % 2, .owner = owner, .first = first, .last = last, .is_write = is_write
    };
}

static void test_ranges_are_those_of_single_bytes(void **state)
{
    char model[OWNERS][BYTES] = { 0 }; /* 0, 'r' or 'w' */
    struct lock_table table = { 0 };
    srand(7);
    for (int step = 0; step < STEPS; step++) {
        uint64_t owner = (uint64_t)rand() % OWNERS, first = (uint64_t)rand() % BYTES;
        uint64_t last = first + (uint64_t)rand() % (BYTES - first);
        bool is_write = rand() % 2, is_unlock = rand() % 3 == 0, is_free = true;
        struct lock lock = lock_of(owner + 1, first, last, is_write);
        char kind = is_unlock ? 0 : is_write ? 'w' : 'r';
        for (uint64_t i = first; i <= last; i++) {
            for (uint64_t other = 0; other < OWNERS; other++) {
                char his = model[other][i];
                is_free = is_free && (other == owner || his == 0 || (his == 'r' && !is_write));
            }
        }
        assert_int_equal(lock_table_find(&table, &lock) == NULL, is_free);
        if (is_free || is_unlock) {
            lock_table_set(&table, &lock, is_unlock);
            memset(&model[owner][first], kind, last - first + 1);
        }
        size_t runs = 0;
        for (int other = 0; other < OWNERS; other++) {
            for (int i = 0; i < BYTES; i++) {
                runs += model[other][i] != 0 && (i == 0 || model[other][i] != model[other][i - 1]);
            }
        }
        assert_int_equal(table.count, runs);
    }
    lock_table_fini(&table);
}

static void test_families_are_apart(void **state)
{
    struct lock_table table = { 0 };
    struct lock one = lock_of(1, 0, UINT64_MAX, true), other = lock_of(2, 0, UINT64_MAX, true);
    lock_table_set(&table, &one, false);
    assert_non_null(lock_table_find(&table, &other));
    other.is_flock = true;
    assert_null(lock_table_find(&table, &other));
    lock_table_fini(&table);
}

static void test_text_comes_back(void **state)
{
    struct lock_table table = { 0 }, read = { 0 };
    struct lock lock = lock_of(UINT64_MAX, 5, UINT64_MAX, true);
    size_t size;
    lock.pid = 4711;
    lock_table_set(&table, &lock, false);
    lock = lock_of(7, 0, 4, false);
    lock_table_set(&table, &lock, false);
    char *text = lock_table_print(&table, &size);
    assert_true(lock_table_parse(&read, text, size));
    assert_int_equal(read.count, 2);
    char *again = lock_table_print(&read, &size);
    assert_string_equal(again, text);
    free(again);
    assert_false(lock_table_parse(&read, text, size - 1));
    assert_false(lock_table_parse(&read, "fcntl write 5 4 1 1 1\n", 22));
    assert_false(lock_table_parse(&read, "\n", 1));
    assert_int_equal(read.count, 0);
    free(text);
    lock_table_fini(&table);
    lock_table_fini(&read);
}

/* Locks a few random ranges through two lockers. The model has 1 for a read and 2 for a write lock. */
static void fill(struct lock_table *table, char model[OWNERS][BYTES], int count)
{
    for (int i = 0; i < count; i++) {
        uint64_t owner = (uint64_t)rand() % OWNERS, first = (uint64_t)rand() % BYTES;
        struct lock lock =
            lock_of(owner, first, first + (uint64_t)rand() % (BYTES - first), rand() % 2);
        lock.session = 1;
        lock.via = model[rand() % 2];
        lock_table_set(table, &lock, false);
        memset(&model[owner][first], 1 + lock.is_write, lock.last - first + 1);
    }
    lock_table_normalize(table);
}

static void test_covering_is_that_of_single_bytes(void **state)
{
    int covered = 0;
    srand(11);
    for (int step = 0; step < STEPS; step++) {
        char whole_model[OWNERS][BYTES] = { 0 }, part_model[OWNERS][BYTES] = { 0 };
        struct lock_table whole = { 0 }, part = { 0 };
        bool covers = true;
        size_t runs = 0;
        fill(&whole, whole_model, rand() % 12);
        fill(&part, part_model, rand() % 3);
        for (int owner = 0; owner < OWNERS; owner++) {
            const char *bytes = whole_model[owner];
            for (int i = 0; i < BYTES; i++) {
                covers = covers && bytes[i] >= part_model[owner][i];
                runs += bytes[i] != 0 && (i == 0 || bytes[i] != bytes[i - 1]);
            }
        }
        assert_int_equal(whole.count, runs);
        assert_int_equal(lock_table_covers(&whole, &part), covers);
        covered += covers && part.count > 0;
        lock_table_fini(&whole);
        lock_table_fini(&part);
    }
    assert_true(covered > STEPS / 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ranges_are_those_of_single_bytes),
        cmocka_unit_test(test_families_are_apart),
        cmocka_unit_test(test_text_comes_back),
        cmocka_unit_test(test_covering_is_that_of_single_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
