/* Every row of the table of merges (fuse/file/merge_step.c), with its exceptions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "fuse/file/merge_step.h"

struct row {
    struct merge_facts facts;
    enum merge_step steps[2]; /* for the same file, and for none or, if it is new, another */
};

static void check_rows(const struct row *rows, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct merge_facts facts = rows[i].facts;
        enum merge_found other = facts.creation == CREATION_DONE ? FOUND_NOTHING : FOUND_OTHER_FILE;
        for (int column = 0; column < 2; column++) {
            facts.found = column == 0 ? FOUND_SAME_FILE : other;
            enum merge_step step = merge_next_step(&facts);
            if (step != rows[i].steps[column]) {
                fail_msg("row %zu, column %d: step %d", i, column, step);
            }
        }
    }
}

static void test_each_kind_of_change(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_CLEAN }, { MERGE_SEND, MERGE_SET_IN_MEMORY } },
        { { .kind = DATA_APPENDED, .has_appends = true }, { MERGE_REBASE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED }, { MERGE_REBASE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED }, { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .has_appends = true }, { MERGE_REBASE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .is_overwritten = true }, { MERGE_REPLACE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED }, { MERGE_SEND, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_a_version_with_the_same_bytes(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_APPENDED, .has_appends = true, .bytes = BYTES_EQUAL },
          { MERGE_SEND, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .has_chunks = true, .bytes = BYTES_EQUAL },
          { MERGE_REBASE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .bytes = BYTES_EQUAL }, { MERGE_SEND, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .bytes = BYTES_EQUAL }, { MERGE_SEND, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .bytes = BYTES_UNKNOWN }, { MERGE_COMPARE, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_truncations(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_only_emptied = true }, { MERGE_SEND, MERGE_GIVE_WAY } },
        { { .kind = DATA_REPLACED, .is_only_emptied = true, .since_truncation = META_APPENDED },
          { MERGE_TAKE_APPENDS, MERGE_GIVE_WAY } },
        { { .kind = DATA_REPLACED,
            .is_only_emptied = true,
            .has_edits = true,
            .since_truncation = META_APPENDED },
          { MERGE_FAIL_TRUNCATION, MERGE_GIVE_WAY } },
        { { .kind = DATA_REPLACED, .is_only_emptied = true, .since_truncation = META_EDITED },
          { MERGE_FAIL_TRUNCATION, MERGE_GIVE_WAY } },
        { { .kind = DATA_REPLACED, .is_only_emptied = true, .since_truncation = META_REWRITTEN },
          { MERGE_GIVE_WAY, MERGE_GIVE_WAY } },
        { { .kind = DATA_REPLACED, .has_edits = true, .since_truncation = META_APPENDED },
          { MERGE_TAKE_APPENDS, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .since_truncation = META_EDITED },
          { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .has_appends = true, .since_truncation = META_EDITED },
          { MERGE_FAIL_TRUNCATION, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .since_truncation = META_REWRITTEN },
          { MERGE_REPLACE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED,
            .is_only_emptied = true,
            .is_dropping = true,
            .is_overdue = true },
          { MERGE_REFUSE, MERGE_REFUSE } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_overdue_changes(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_overdue = true }, { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .is_overdue = true, .is_seen_version = true },
          { MERGE_SEND, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .is_overwritten = true, .is_overdue = true },
          { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .is_overdue = true },
          { MERGE_REBASE, MERGE_REFUSE } },
        { { .kind = DATA_CLEAN, .is_overdue = true }, { MERGE_SEND, MERGE_SET_IN_MEMORY } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

static void test_changes_in_doubt_or_given_up(void **state)
{
    static const struct row rows[] = {
        { { .kind = DATA_REPLACED, .is_in_doubt = true }, { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .is_in_doubt = true, .is_seen_version = true },
          { MERGE_SEND, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED, .has_appends = true, .is_in_doubt = true },
          { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .is_in_doubt = true }, { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .has_lost_lock = true }, { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .is_overwritten = true, .has_lost_lock = true },
          { MERGE_REFUSE, MERGE_REFUSE } },
        { { .kind = DATA_PATCHED, .is_dropping = true }, { MERGE_REFUSE, MERGE_REFUSE } },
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
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED }, { MERGE_RECOGNIZE, MERGE_JOIN } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED, .is_special = true },
          { MERGE_RECOGNIZE, MERGE_REFUSE } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED, .denies_creator = true },
          { MERGE_RECOGNIZE, MERGE_DENY } },
        { { .kind = DATA_REPLACED, .creation = CREATION_SHARED, .is_overdue = true },
          { MERGE_RECOGNIZE, MERGE_REFUSE } },
        { { .kind = DATA_APPENDED,
            .creation = CREATION_SHARED,
            .has_appends = true,
            .is_overdue = true },
          { MERGE_RECOGNIZE, MERGE_JOIN } },
        { { .kind = DATA_EDITED, .creation = CREATION_SHARED }, { MERGE_RECOGNIZE, MERGE_REFUSE } },
        { { .kind = DATA_EDITED, .creation = CREATION_SHARED, .is_overwritten = true },
          { MERGE_RECOGNIZE, MERGE_JOIN } },
    };
    check_rows(rows, sizeof rows / sizeof rows[0]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_kind_of_change),
        cmocka_unit_test(test_a_version_with_the_same_bytes),
        cmocka_unit_test(test_truncations),
        cmocka_unit_test(test_overdue_changes),
        cmocka_unit_test(test_changes_in_doubt_or_given_up),
        cmocka_unit_test(test_new_files),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
