/* Fuzz target: the JSON scanner against Jansson. Both must agree on whether the bytes are an object,
 * and on the value of a member. Projecting the record must not change that value. */
#include <jansson.h>
#include <stdlib.h>

#include "base/check.h"
#include "query/query_row.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct query_program program = {
    .is_exact = true,
    .field_count = 2,
    .fields = { { .type = QUERY_TYPE_ANY, .path = { (const uint8_t *)"a", 1 }, .is_used = true },
                { .type = QUERY_TYPE_ANY,
                  .path = { (const uint8_t *)"o.a", 3 },
                  .is_used = true } },
};

static void check_value(const struct query_value *value, const json_t *expected)
{
    if (json_is_string(expected)) {
        CHECK(value->kind == QUERY_TEXT &&
              span_equal(value->text,
                         span_of(json_string_value(expected), json_string_length(expected))));
    } else if (json_is_integer(expected)) {
        struct query_value number = { QUERY_NUMBER, .number = json_integer_value(expected) };
        CHECK(query_value_compare(value, &number) == 0);
    } else if (json_is_real(expected)) {
        struct query_value zero = { .kind = QUERY_NUMBER };
        double real = json_real_value(expected);
        CHECK(real == 0 || (real > 0) == (query_value_compare(value, &zero) > 0));
    } else if (json_is_boolean(expected)) {
        CHECK(value->kind == QUERY_BOOLEAN && value->number == json_is_true(expected));
    } else {
        CHECK(value->kind == (!expected || json_is_null(expected) ? QUERY_NULL : QUERY_OPAQUE));
    }
}

static void check_values(const struct query_row *row, const json_t *object)
{
    const json_t *dotted = json_object_get(object, "o.a");
    check_value(&row->values[0], json_object_get(object, "a"));
    check_value(&row->values[1],
                dotted ? dotted : json_object_get(json_object_get(object, "o"), "a"));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct span key = span_of_string("key"), text = span_of(data, size);
    size_t mark = span_has_prefix(text, span_of_string("\xef\xbb\xbf")) ? 3 : 0;
    struct query_row row;
    json_error_t error;
    json_t *parsed = json_loadb((const char *)data + mark, size - mark, JSON_ALLOW_NUL, &error);
    bool is_exotic = false;
    query_row_init(&row, &program, NULL);
    json_scan(text, &row.wanted, row.members, &is_exotic);
    enum query_verdict verdict = query_row_judge(&row, key, text);
    if (verdict == QUERY_YES && parsed) {
        uint8_t *projected = malloc(size);
        CHECK(json_may_be_object(span_of(data, size / 2)));
        check_values(&row, parsed);
        text = span_of(projected, query_row_project(&row, projected));
        CHECK(query_row_judge(&row, key, text) == QUERY_YES);
        check_values(&row, parsed);
        free(projected);
    } else if (verdict == QUERY_YES) {
        CHECK(is_exotic || json_error_code(&error) == json_error_numeric_overflow);
    } else if (verdict == QUERY_NO) {
        /* Jansson overlooks a zero byte after a number or a word. */
        CHECK(!json_is_object(parsed) || memchr(data, 0, size));
    }
    json_decref(parsed);
    query_row_fini(&row);
    return 0;
}
