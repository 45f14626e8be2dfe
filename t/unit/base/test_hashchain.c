/* Tests the intrusive hash table with equal hashes, growth and refused memory. test_expiry_table.c
 * tests iterations that continue on a table of another size. */
#include "base/hashchain.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/mem.h"

enum { NODES = 600, HASHES = NODES / 3 };

static size_t count_matches(const struct hashchain *table, uint64_t hash)
{
    size_t count = 0;
    HASHCHAIN_FOR(node, table, hash)
    {
        assert_int_equal(node->hash, hash);
        count++;
    }
    return count;
}

static size_t count_by_steps(const struct hashchain *table)
{
    size_t count = 0;
    uint64_t cursor = 0;
    do {
        for (struct hashchain_node *node = hashchain_step(table, &cursor); node;
             node = node->next) {
            count++;
        }
    } while (cursor != 0);
    return count;
}

static void wipe(struct hashchain_node *node)
{
    *node = (struct hashchain_node){ 0 };
}

/* Adds three nodes for each hash and removes one of them. Returns the number of buckets. */
static size_t exercise(struct mem_gate *gate)
{
    struct hashchain table = { 0 };
    struct hashchain_node nodes[NODES];
    assert_null(hashchain_find(&table, 1));
    assert_int_equal(count_by_steps(&table), 0);
    for (size_t i = 0; i < NODES; i++) {
        hashchain_add(&table, gate, &nodes[i], hash_u64(i % HASHES));
    }
    for (size_t i = 0; i < HASHES; i++) {
        assert_int_equal(count_matches(&table, hash_u64(i)), 3);
        hashchain_remove(&table, &nodes[i]);
        assert_int_equal(count_matches(&table, hash_u64(i)), 2);
        assert_null(hashchain_find(&table, hash_u64(HASHES + i)));
    }
    assert_int_equal(table.count, NODES - HASHES);
    assert_int_equal(count_by_steps(&table), NODES - HASHES);
    size_t bucket_count = table.bucket_count;
    hashchain_fini(&table, wipe);
    for (size_t i = 0; i < NODES; i++) {
        assert_int_equal(nodes[i].hash == 0, i >= HASHES);
    }
    return bucket_count;
}

static void the_table_grows(void **state)
{
    assert_true(exercise(NULL) >= NODES);
}

static void it_works_without_any_memory(void **state)
{
    assert_int_equal(exercise(&(struct mem_gate){ .refuse_in = 1, .refuse_more = NODES }), 0);
}

static void it_catches_up_when_memory_returns(void **state)
{
    assert_true(exercise(&(struct mem_gate){ .refuse_in = 1, .refuse_more = NODES / 2 }) >= NODES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_table_grows),
        cmocka_unit_test(it_works_without_any_memory),
        cmocka_unit_test(it_catches_up_when_memory_returns),
    };
    return cmocka_run_group_tests_name("hashchain", tests, NULL, NULL);
}
