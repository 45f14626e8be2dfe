/* The labels that a write of the mount carries when it stores the changes of several writers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fuse/op/claim.h"
#include "fuse/state.h"

#define SEP "\x1f"

static const struct mount mount = { .runs.host = "h" };

static void writers_are_listed_once(void **state)
{
    struct claim claim;
    struct labels labels = { 0 };
    labels_add(&labels, &(struct label){ "" });
    assert_string_equal(claim_make_shared(&claim, &mount, 7, &labels), "uid:7");
    labels_add(&labels, &(struct label){ "ab" });
    labels_add(&labels, &(struct label){ "a" });
    labels_add(&labels, &(struct label){ "ab" });
    labels_add(&labels, &(struct label){ "a" });
    assert_string_equal(claim_make_shared(&claim, &mount, 7, &labels),
                        "uid:7" SEP "ab,a,-" SEP "h");
}

static void a_label_that_does_not_fit_counts_as_others(void **state)
{
    struct claim claim;
    struct labels labels = { 0 };
    struct label label = { "" };
    for (int letter = 'a'; letter <= 'b'; letter++) {
        memset(label.text, letter, AUTHOR_LABEL_BYTES_MAX);
        labels_add(&labels, &label);
    }
    struct span text = span_of_string(claim_make_shared(&claim, &mount, UINT32_MAX, &labels));
    assert_true(author_text_is_valid(text));
    struct span list = author_split(text).labels;
    assert_int_equal(list.size, AUTHOR_LABEL_BYTES_MAX + 2);
    assert_memory_equal(list.data + AUTHOR_LABEL_BYTES_MAX - 1, "a,-", 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(writers_are_listed_once),
        cmocka_unit_test(a_label_that_does_not_fit_counts_as_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
