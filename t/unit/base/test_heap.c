/* Tests the heap: it sorts, and it keeps its order and the items' indexes under random changes. */
#include "base/heap.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/hash.h"

enum { ITEMS = 100 };

struct item {
    uint64_t key;
    size_t *place; /* holds the item's index plus 1 */
};

/* `ctx` is a mask of the bits to invert. */
static bool is_before(const void *ctx, const void *left, const void *right)
{
    const struct item *a = left, *b = right;
    uint64_t mask = ctx ? *(const uint64_t *)ctx : 0;
    return (a->key ^ mask) < (b->key ^ mask);
}

static void moved(const void *item, size_t index)
{
    *((const struct item *)item)->place = index + 1;
}

static void items_leave_in_the_callers_order(void **state)
{
    const uint64_t reverse = UINT64_MAX;
    const struct heap_type type = { sizeof(struct item), is_before, NULL, &reverse };
    struct item items[ITEMS] = { 0 };
    size_t count = 0;
    for (uint64_t i = 0; i < ITEMS; i++) {
        heap_push(&type, items, &count, &(struct item){ .key = i * 37 % ITEMS });
    }
    for (uint64_t i = ITEMS; i-- > 0;) {
        assert_int_equal(items[0].key, i);
        heap_remove(&type, items, &count, 0);
    }
    assert_int_equal(count, 0);
}

static void random_changes_keep_order_and_indexes(void **state)
{
    const struct heap_type type = { sizeof(struct item), is_before, moved, NULL };
    struct item items[ITEMS] = { 0 };
    size_t places[ITEMS] = { 0 }, count = 0;
    for (uint64_t step = 0; step < 5000; step++) {
        uint64_t random = hash_u64(step);
        struct item item = { random >> 58, &places[random % ITEMS] };
        if (*item.place == 0) {
            heap_push(&type, items, &count, &item);
        } else if (step % 2 == 0) {
            heap_replace(&type, items, count, *item.place - 1, &item);
        } else {
            heap_remove(&type, items, &count, *item.place - 1);
            *item.place = 0;
        }
        assert_true(*item.place == 0 || items[*item.place - 1].key == item.key);
        for (size_t i = 0; i < count; i++) {
            assert_int_equal(*items[i].place, i + 1);
            assert_true(i == 0 || items[(i - 1) / 2].key <= items[i].key);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(items_leave_in_the_callers_order),
        cmocka_unit_test(random_changes_keep_order_and_indexes),
    };
    return cmocka_run_group_tests_name("heap", tests, NULL, NULL);
}
