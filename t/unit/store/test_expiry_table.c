/* Tests the stepwise iteration of the expiry table, which backups use to list fences. It misses no
 * entry, even if the table grows or the iteration continues on a smaller table, as on another
 * replica. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/expiry/expiry_table.h"

enum { LASTING = 50, ALL = 3000 };

static void fill(struct expiry_table *table, uint32_t count)
{
    expiry_table_init(table);
    for (uint32_t i = 0; i < count; i++) {
        assert_true(expiry_table_reserve(table, NULL, 1));
        expiry_table_put(table, expiry_new(NULL, span_of(&i, sizeof i)));
    }
}

/* Takes the first steps on one table and the rest on another. Counts how often each key came. */
static void iterate(const struct expiry_table *first, size_t steps,
                    const struct expiry_table *second, unsigned seen[ALL])
{
    uint64_t cursor = 0;
    size_t step = 0;
    memset(seen, 0, ALL * sizeof *seen);
    do {
        const struct expiry_table *table = step++ < steps ? first : second;
        const struct hashchain_node *node = hashchain_step(&table->by_key, &cursor);
        for (; node; node = node->next) {
            seen[get_u32(container_of(node, struct expiry, node)->key)]++;
        }
    } while (cursor != 0);
}

static void no_entry_is_missed(void **state)
{
    struct expiry_table small, large;
    unsigned seen[ALL];
    (void)state;
    fill(&small, LASTING);
    fill(&large, ALL);
    assert_true(small.by_key.bucket_count < large.by_key.bucket_count);
    iterate(&large, 0, &large, seen);
    for (size_t i = 0; i < ALL; i++) {
        assert_int_equal(seen[i], 1);
    }
    for (size_t steps = 0; steps < small.by_key.bucket_count; steps++) {
        iterate(&small, steps, &large, seen);
        for (size_t i = 0; i < LASTING; i++) {
            assert_int_equal(seen[i], 1);
        }
        iterate(&large, steps * 61, &small, seen);
        for (size_t i = 0; i < LASTING; i++) {
            assert_in_range(seen[i], 1, 2);
        }
    }
    expiry_table_fini(&small);
    expiry_table_fini(&large);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(no_entry_is_missed) };
    return cmocka_run_group_tests_name("expiry_table", tests, NULL, NULL);
}
