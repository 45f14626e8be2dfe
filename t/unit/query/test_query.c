/* Filters give the documented verdicts, bad filters and programs are refused, and nesting is
 * limited. t/sql/queries/661_random_pushdown.t compares typed programs with PostgreSQL. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "query/query_run.h"
#include "query/query_where.h"

static enum query_verdict judge(const char *filter, struct span value)
{
    struct arena arena = { 0 };
    struct query_where_error error;
    struct query_program *program;
    struct query_row row;
    struct span packed;
    assert_int_equal(query_where_compile(span_of_string(filter), &arena, &packed, &error), 0);
    assert_int_equal(query_program_unpack(packed, &arena, &program, NULL), 0);
    query_row_init(&row, program, NULL);
    enum query_verdict verdict = query_row_judge(&row, span_of_string("key"), value);
    query_row_fini(&row);
    arena_fini(&arena);
    return verdict;
}

static void filters_match_exactly(void **state)
{
    static const struct {
        const char *filter, *value;
        bool matches;
    } cases[] = {
        { "a = 1", "{\"a\":1.000}", true },
        { "a = 1", "{\"a\":10e-1}", true },
        { "a = 1", "{\"a\":\"1\"}", false },
        { "a != 1", "{\"a\":\"1\"}", true },
        { "a != 1", "{\"a\":[1]}", true },
        { "a != 1", "{}", false },
        { "not a < 1", "{\"a\":\"1\"}", false },
        { "a = 2", "{\"a\":1,\"\\u0061\":2}", true },
        { "a > 123456789012345678901234567890", "{\"a\":123456789012345678901234567890.1}", true },
        { "a < -1e400", "{\"a\":-2E+400}", true },
        { "a > 0 and a < 0.001", "{\"a\":1e-99999}", true },
        { "a = 0", "{\"a\":-0.0e7}", true },
        { "a = -9223372036854775808", "{\"a\":-9223372036854775808}", true },
        { "a = 'it''s é'", "{\"a\":\"it's \\u00e9\"}", true },
        { "a > \"B\"", "{\"a\":\"a\"}", true },
        { "a IN (3, 'x', true, 1e0)", "{\"a\":1}", true },
        { "a not in (1, 2)", "{\"a\":null}", false },
        { "a is null and b is null", "\xef\xbb\xbf {\"a\":null}\n", true },
        { "a.b = 1", "{\"a\":{\"b\":1}}", true },
        { "a.b = 1", "{\"a\":{\"b\":1},\"a.b\":2}", false },
        { "a.b is null", "{\"a\":[{\"b\":1}]}", true },
        { "\"a b\" = false", "{\"a b\":false}", true },
        { "a = 1 or a = 2 and b = 3", "{\"a\":1}", true },
        { "(a = 1 or a = 2) and b = 3", "{\"a\":1}", false },
        { "notes = 1", "{\"notes\":1}", true },
        { "a is null", "[]", false },
        { "a = 1", "{\"a\":1,}", false },
        { "a = 1", "{\"a\":1,\"b\":\"\xc0\x80\"}", false },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        if (judge(cases[i].filter, span_of_string(cases[i].value)) !=
            (cases[i].matches ? QUERY_YES : QUERY_NO)) {
            fail_msg("%s on %s", cases[i].filter, cases[i].value);
        }
    }
}

static void assert_refused(struct span filter, size_t offset, const char *message)
{
    struct arena arena = { 0 };
    struct query_where_error error;
    struct span packed;
    assert_int_equal(query_where_compile(filter, &arena, &packed, &error), ERR_USAGE);
    assert_int_equal(error.offset, offset);
    assert_non_null(strstr(error.message, message));
    arena_fini(&arena);
}

static void errors_point_at_the_place(void **state)
{
    assert_refused(span_of_string(""), 0, "name of a member");
    assert_refused(span_of_string("a = paid"), 4, "'quoted'");
    assert_refused(span_of_string("a = null"), 4, "IS NULL");
    assert_refused(span_of_string("a = 'x"), 4, "closing quote");
    assert_refused(span_of_string("a = 01"), 4, "number");
    assert_refused(span_of_string("a ~ 1"), 2, "expected =");
    assert_refused(span_of_string("a = 1 && b = 2"), 6, "AND");
    assert_refused(span_of_string("(a in (1 2)"), 9, "expected ,");
    assert_refused(span_of("a = 1\0", 6), 5, "the end");
}

static void repeat(struct buf *text, const char *part, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        buf_append_span(text, span_of_string(part));
    }
}

static void nesting_is_limited(void **state)
{
    struct buf text = { 0 };
    repeat(&text, "(", 10000);
    assert_refused(buf_span(&text), LIMIT_QUERY_WHERE_DEPTH, "nested");
    for (size_t arrays = LIMIT_QUERY_JSON_DEPTH - 1; arrays <= LIMIT_QUERY_JSON_DEPTH; arrays++) {
        buf_clear(&text);
        repeat(&text, "{\"a\":", 1);
        repeat(&text, "[", arrays);
        repeat(&text, "]", arrays);
        repeat(&text, "}", 1);
        assert_int_equal(judge("a is not null", buf_span(&text)),
                         arrays < LIMIT_QUERY_JSON_DEPTH ? QUERY_YES : QUERY_UNDECIDED);
    }
    buf_fini(&text);
}

static int pack_and_unpack(struct query_program program)
{
    struct arena arena = { 0 };
    struct query_program *unpacked;
    struct span packed;
    assert_int_equal(query_program_pack(&program, &arena, &packed), 0);
    for (size_t size = 0; size < packed.size; size++) {
        assert_int_equal(query_program_unpack(span_of(packed.data, size), &arena, &unpacked, NULL),
                         ERR_BAD_REQUEST);
    }
    int status = query_program_unpack(packed, &arena, &unpacked, NULL);
    arena_fini(&arena);
    return status;
}

static void bad_programs_are_refused(void **state)
{
    const struct query_program good = {
        .field_count = 1,
        .fields = { { .type = QUERY_TYPE_TEXT } },
        .step_count = 1,
        .steps = { { .op = QUERY_IS_NULL } },
    };
    struct query_program bad[8];
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        bad[i] = good;
    }
    bad[0].steps[0].field = 1;
    bad[1].steps[0].op = QUERY_AND;
    bad[2].steps[0].op = QUERY_EQ; /* without a constant */
    bad[3].steps[bad[3].step_count++] = good.steps[0];
    bad[4].aggregates[bad[4].aggregate_count++].function = QUERY_SUM;
    bad[5].top = 1;
    bad[6].fields[0].source = QUERY_FROM_KEY;
    bad[7].fields[0].type = QUERY_TYPE_INTEGER; /* of 0 bits */
    assert_int_equal(pack_and_unpack(good), 0);
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_int_equal(pack_and_unpack(bad[i]), ERR_BAD_REQUEST);
    }
}

static void a_maximum_outlives_its_source(void **state)
{
    const struct query_program program = {
        .field_count = 1,
        .fields = { { .type = QUERY_TYPE_TEXT } },
        .aggregate_count = 1,
        .aggregates = { { .function = QUERY_MAX } },
    };
    static const char *const texts[] = { "", "z", "a" };
    struct query_groups groups;
    uint8_t reused[2];
    query_groups_init(&groups, &program, NULL);
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        memcpy(reused, texts[i], strlen(texts[i]) + 1);
        struct query_value value = { .kind = QUERY_TEXT,
                                     .text = span_of(reused, strlen(texts[i])) };
        assert_true(query_groups_add_row(&groups, &value));
    }
    assert_true(span_equal(groups.first->cells[0].value.text, span_of_string("z")));
    query_groups_fini(&groups);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(filters_match_exactly),
        cmocka_unit_test(errors_point_at_the_place),
        cmocka_unit_test(nesting_is_limited),
        cmocka_unit_test(bad_programs_are_refused),
        cmocka_unit_test(a_maximum_outlives_its_source),
    };
    return cmocka_run_group_tests_name("query", tests, NULL, NULL);
}
