/* Tests pages of changes: they survive a round trip, and truncated or invalid pages are refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "wire/change_page.h"

static void changes_come_back(void **state)
{
    struct change_page_entry changes[] = {
        { .kind = CHANGE_PAGE_PUT,
          .group = 7,
          .seen = 1,
          .entry = { .flags = SCAN_PAGE_META | SCAN_PAGE_VALUE | SCAN_PAGE_ATTRIBUTES,
                     .key = span_of_string("a"),
                     .version = 9,
                     .time = 10,
                     .size = 5,
                     .attributes = { .mask = ATTRIBUTE_MODE, .mode = 0600 },
                     .value = span_of_string("value") } },
        { .kind = CHANGE_PAGE_DELETE,
          .group = 7,
          .seen = 2,
          .entry = { .flags = SCAN_PAGE_META, .key = span_of_string("b"), .version = 9 } },
    };
    struct buf page = { 0 };
    struct change_page_entry found;
    size_t size = 0;
    for (size_t i = 0; i < 2; i++) {
        change_page_add(&page, &changes[i]);
        size += change_page_entry_size(&changes[i]);
    }
    assert_int_equal(page.size, size);
    struct span rest = buf_span(&page);
    for (size_t i = 0; i < 2; i++) {
        assert_true(change_page_next(&rest, &found));
        assert_int_equal(found.kind, changes[i].kind);
        assert_int_equal(found.group, 7);
        assert_int_equal(found.seen, i + 1);
        assert_int_equal(found.entry.version, 9);
        assert_true(span_equal(found.entry.key, changes[i].entry.key));
        assert_true(span_equal(found.entry.value, changes[i].entry.value));
    }
    assert_int_equal(rest.size, 0);
    assert_false(change_page_next(&rest, &found));

    for (size_t cut = 1; cut < change_page_entry_size(&changes[0]); cut++) {
        rest = span_of(page.data, cut);
        assert_false(change_page_next(&rest, &found));
        assert_int_equal(rest.size, cut);
    }
    page.data[0] = CHANGE_PAGE_EXPIRE + 1;
    rest = buf_span(&page);
    assert_false(change_page_next(&rest, &found));
    buf_fini(&page);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(changes_come_back) };
    return cmocka_run_group_tests_name("change page", tests, NULL, NULL);
}
