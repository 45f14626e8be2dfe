/* Every row of the table of merges (fuse/file/merge_step.c), with its exceptions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "fuse/file/merge_step.h"

struct row {
    struct merge_facts facts;
    enum merge_step steps[3]; /* for the same file, another one, and none */
};

/* A new file has no third column. */
static void check_rows(const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct merge_facts facts = rows[i].facts;
        enum merge_found last = facts.creation == CREATION_DONE ? FOUND_NOTHING : FOUND_OTHER_FILE;
        for (facts.found = FOUND_SAME_FILE; facts.found <= last; facts.found++) {
            enum merge_step step = merge_next_step(&facts);
            if (step != rows[i].steps[facts.found]) {
                fail_msg("row %zu, column %d: step %d", i, facts.found, step);
            }
        }
    }
}

static void test_each_kind_of_change(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_CLEAN }, { MERGE_SEND, MERGE_SET_IN_MEMORY, MERGE_SET_IN_MEMORY } },
        { { .kind = DATA_APPENDED, .has_appends = true },
          { MERGE_REBASE, MERGE_FOLLOW, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED }, { MERGE_REBASE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED }, { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .has_appends = true },
          { MERGE_REBASE, MERGE_FOLLOW, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED }, { MERGE_SEND, MERGE_FOLLOW, MERGE_CREATE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_a_version_with_the_same_bytes(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_APPENDED, .has_appends = true, .bytes = BYTES_EQUAL },
          { MERGE_SEND, MERGE_FOLLOW, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .has_chunks = true, .bytes = BYTES_EQUAL },
          { MERGE_REBASE, MERGE_FOLLOW, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .bytes = BYTES_EQUAL },
          { MERGE_SEND, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .bytes = BYTES_EQUAL },
          { MERGE_SEND, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .bytes = BYTES_UNKNOWN },
          { MERGE_COMPARE, MERGE_REFUSE, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_replacements(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_empty_replacement = true },
          { MERGE_SEND, MERGE_DROP_EMPTY, MERGE_DROP_EMPTY } },
        { { .kind = DATA_REPLACED,
            .is_empty_replacement = true,
            .is_dropping = true,
            .is_overdue = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .has_origin = true },
          { MERGE_TAKE_APPENDS, MERGE_FOLLOW, MERGE_CREATE } },
        { { .kind = DATA_REPLACED, .has_left_name = true },
          { MERGE_SEND, MERGE_FOLLOW, MERGE_KEEP_LOCAL } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_overdue_changes(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_overdue = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .is_overdue = true, .is_seen_version = true },
          { MERGE_SEND, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .is_overdue = true },
          { MERGE_REBASE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .is_overdue = true, .has_appender = true },
          { MERGE_REBASE, MERGE_FOLLOW, MERGE_REFUSE } },
        { { .kind = DATA_CLEAN, .is_overdue = true },
          { MERGE_SEND, MERGE_SET_IN_MEMORY, MERGE_SET_IN_MEMORY } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_changes_in_doubt_or_given_up(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_in_doubt = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .is_in_doubt = true, .is_seen_version = true },
          { MERGE_SEND, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .has_appender = true, .is_in_doubt = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .is_in_doubt = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .has_lost_lock = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .is_dropping = true },
          { MERGE_REFUSE, MERGE_REFUSE, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_files_that_may_not_be_opened(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_special = true },
          { MERGE_SEND, MERGE_REFUSE, MERGE_CREATE } },
        { { .kind = DATA_REPLACED, .denies_opener = true },
          { MERGE_SEND, MERGE_REFUSE, MERGE_CREATE } },
        { { .kind = DATA_REPLACED, .denies_creator = true },
          { MERGE_SEND, MERGE_FOLLOW, MERGE_CREATE } },
        { { .kind = DATA_REPLACED, .denies_creator = true, .has_joined = true },
          { MERGE_SEND, MERGE_DENY, MERGE_CREATE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_new_files(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_CLEAN, .creation = CREATION_EXCLUSIVE, .is_blank = true },
          { MERGE_FAIL_EXISTS, MERGE_FAIL_EXISTS } },
        { { .kind = DATA_EDITED, .creation = CREATION_TMPFILE },
          { MERGE_FAIL_EXISTS, MERGE_FAIL_EXISTS } },
        { { .kind = DATA_REPLACED, .creation = CREATION_PROMISED },
          { MERGE_RECOGNIZE, MERGE_LOSE_NAME } },
        { { .kind = DATA_CLEAN, .creation = CREATION_SHARED, .is_blank = true },
          { MERGE_YIELD, MERGE_YIELD } },
        { { .kind = DATA_CLEAN,
            .creation = CREATION_SHARED,
            .is_blank = true,
            .denies_creator = true },
          { MERGE_DENY, MERGE_DENY } },
        { { .kind = DATA_CLEAN, .creation = CREATION_SHARED, .is_blank = true, .is_special = true },
          { MERGE_RECOGNIZE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED },
          { MERGE_RECOGNIZE, MERGE_FOLLOW } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED, .denies_creator = true },
          { MERGE_RECOGNIZE, MERGE_DENY } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED, .is_overdue = true },
          { MERGE_RECOGNIZE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED,
            .creation = CREATION_SHARED,
            .has_appends = true,
            .is_overdue = true },
          { MERGE_RECOGNIZE, MERGE_FOLLOW } },
        { { .kind = DATA_EDITED, .creation = CREATION_SHARED }, { MERGE_RECOGNIZE, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_kind_of_change),
        cmocka_unit_test(test_a_version_with_the_same_bytes),
        cmocka_unit_test(test_replacements),
        cmocka_unit_test(test_overdue_changes),
        cmocka_unit_test(test_changes_in_doubt_or_given_up),
        cmocka_unit_test(test_files_that_may_not_be_opened),
        cmocka_unit_test(test_new_files),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
