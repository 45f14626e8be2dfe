/* Extended attributes as bytes: set, replaced, removed; and lists that are none. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fsformat/xattr_list.h"

struct list {
    uint8_t *bytes;
    size_t size;
};

static void set(struct list *list, const char *name, const void *value, size_t value_size)
{
    size_t size;
    uint8_t *bytes = xattr_list_set(list->bytes, list->size, name, value, value_size, &size);
    free(list->bytes);
    *list = (struct list){ bytes, size };
    assert_true(xattr_list_is_sound(bytes, size));
}

static void assert_value(const struct list *list, const char *name, const char *expected)
{
    const uint8_t *value = NULL;
    size_t size;
    bool is_there = xattr_list_find(list->bytes, list->size, name, &value, &size);
    assert_int_equal(is_there, expected != NULL);
    if (expected != NULL) {
        assert_int_equal(size, strlen(expected));
        assert_memory_equal(value, expected, size);
    }
}

static void test_values_are_set_replaced_and_removed(void **state)
{
    struct list list = { calloc(1, 1), 0 };
    size_t names_size;
    set(&list, "user.a", "one", 3);
    set(&list, "user.ab", "", 0);
    set(&list, "user.a", "another", 7);
    assert_value(&list, "user.a", "another");
    assert_value(&list, "user.ab", "");
    assert_value(&list, "user", NULL);
    char *names = xattr_list_names(list.bytes, list.size, &names_size);
    assert_int_equal(names_size, sizeof "user.ab\0user.a");
    assert_memory_equal(names, "user.ab\0user.a", names_size);
    free(names);
    set(&list, "user.ab", NULL, 0);
    assert_value(&list, "user.ab", NULL);
    set(&list, "user.a", NULL, 0);
    assert_int_equal(list.size, 0);
    free(list.bytes);
}

static void test_damage_is_seen(void **state)
{
    struct list list = { calloc(1, 1), 0 };
    assert_true(xattr_list_is_sound(list.bytes, 0));
    set(&list, "user.a", "one", 3);
    for (size_t size = 1; size < list.size; size++) {
        assert_false(xattr_list_is_sound(list.bytes, size));
    }
    list.bytes[0] = 0; /* no name */
    assert_false(xattr_list_is_sound(list.bytes, list.size));
    list.bytes[0] = 6;
    list.bytes[5] = 0xff; /* a value of 4 GiB */
    assert_false(xattr_list_is_sound(list.bytes, list.size));
    free(list.bytes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_values_are_set_replaced_and_removed),
        cmocka_unit_test(test_damage_is_seen),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
