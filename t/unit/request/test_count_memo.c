/* Tests the cache of key counts. A count is reused only for the same query, replica and replica
 * state. */
#include "request/scan/count_memo.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static const struct count_tally five = { 5, 50 };
static const struct store_view view = { .replica = 7, .applied = 100, .generation = 1 };

static struct count_question question_from(const char *from)
{
    return (struct count_question){ span_of_string(from), span_of_string("z"), span_of_string("i"),
                                    2 };
}

static struct count_memo *take(struct count_memos *memos, struct count_question question)
{
    struct count_memo *memo = count_memos_take(memos, NULL, &question, 3);
    assert_non_null(memo);
    return memo;
}

static bool knows(const struct count_memo *memo, size_t replica, struct store_view asked)
{
    struct count_tally tally = { 0 };
    bool is_known = count_memo_find(memo, replica, &asked, &tally);
    assert_int_equal(tally.keys, is_known ? five.keys : 0);
    assert_int_equal(tally.bytes, is_known ? five.bytes : 0);
    return is_known;
}

static void test_answers(void **state)
{
    (void)state;
    struct count_memos *memos = count_memos_new();
    struct count_memo *memo = take(memos, question_from("a"));
    assert_false(knows(memo, 1, view));
    count_memo_set(memo, 1, &view, &five);
    assert_ptr_equal(take(memos, question_from("a")), memo);
    assert_true(knows(memo, 1, view));
    assert_false(knows(memo, 2, view));
    assert_false(knows(memo, 1, (struct store_view){ 7, 101, 1 })); /* more was applied */
    assert_false(knows(memo, 1, (struct store_view){ 8, 100, 1 })); /* another replica */
    assert_false(knows(memo, 1, (struct store_view){ 7, 100, 2 })); /* a snapshot was installed */
    struct store_view nameless = { 7, 0, 1 };
    count_memo_set(memo, 2, &nameless, &five);
    assert_false(knows(memo, 2, nameless));
    count_memos_free(memos);
}

static void test_questions(void **state)
{
    (void)state;
    struct count_memos *memos = count_memos_new();
    count_memo_set(take(memos, question_from("a")), 0, &view, &five);
    struct count_question others[] = { question_from("b"), question_from("a"), question_from("a"),
                                       question_from("a") };
    others[1].to = span_of_string("y");
    others[2].shape = span_of_string("l");
    others[3].shape_from = 3;
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        assert_false(knows(take(memos, others[i]), 0, view));
    }
    assert_true(knows(take(memos, question_from("a")), 0, view));
    for (int i = 0; i < 1000; i++) { /* evicts the oldest entries */
        char from[8];
        snprintf(from, sizeof from, "%d", i);
        take(memos, question_from(from));
    }
    assert_false(knows(take(memos, question_from("a")), 0, view));
    count_memos_free(memos);
}

static void test_bound(void **state)
{
    (void)state;
    struct count_memos *memos = count_memos_new();
    struct count_memo *memo = take(memos, question_from("a"));
    assert_int_equal(count_memo_bound(memo).size, 0);
    count_memo_set(memo, 0, &view, &five);
    count_memo_move_bound(memo, span_of_string("m"));
    assert_true(span_equal(count_memo_bound(memo), span_of_string("m")));
    assert_false(knows(memo, 0, view)); /* that count was for the range without a bound */
    count_memos_free(memos);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_answers),
        cmocka_unit_test(test_questions),
        cmocka_unit_test(test_bound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
