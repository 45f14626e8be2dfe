/* Tests that json_line_dump writes the same bytes as jansson, and in few pieces. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/bytes.h"
#include "tools/cli/json_line.h"

struct output {
    struct buf text;
    size_t pieces;
};

static int append(const char *text, size_t size, void *arg)
{
    struct output *output = arg;
    buf_append(&output->text, text, size);
    output->pieces++;
    return 0;
}

/* Takes over the value. Returns the number of pieces. */
static size_t assert_same(json_t *value)
{
    struct output output = { 0 };
    assert_non_null(value);
    char *expected = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);
    json_line_dump(value, append, &output);
    assert_int_equal(output.text.size, strlen(expected));
    assert_memory_equal(output.text.data, expected, output.text.size);
    buf_fini(&output.text);
    free(expected);
    json_decref(value);
    return output.pieces;
}

static void test_kinds_of_values(void **state)
{
    static const char *const texts[] = {
        "{}",
        "[]",
        "null",
        "-7",
        "\"\"",
        "[1,\"\\n\",{\"a\":2}]",
        "{\"z\":1.5,\"a\":true,\"\":\"\",\"q\\\"\\u0001\":{\"b\":[null]},\"e\":{}}",
        "{\"k\":\"\\u00e4\\u2028\\ud83d\\ude00/\"}",
    };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_same(json_loads(texts[i], JSON_DECODE_ANY, NULL));
    }
}

static void test_every_ascii_byte(void **state)
{
    for (int byte = 0; byte < 128; byte++) {
        const char text[] = { 'a', (char)byte, 'b' };
        assert_same(json_pack("{s:s%}", "value", text, sizeof text));
    }
}

/* An escape, and the closing quote, at each place around the end of a block. */
static void test_block_ends(void **state)
{
    char text[4200];
    memset(text, 'x', sizeof text);
    for (size_t size = 4080; size < 4110; size++) {
        assert_same(json_stringn(text, size));
        text[size - 1] = '\0';
        assert_same(json_stringn(text, size));
        text[size - 1] = 'x';
    }
}

static void test_zeroes_take_few_pieces(void **state)
{
    static const char zeroes[100000];
    assert_in_range(assert_same(json_pack("{s:s%}", "value", zeroes, sizeof zeroes)), 1, 200);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_kinds_of_values),
        cmocka_unit_test(test_every_ascii_byte),
        cmocka_unit_test(test_block_ends),
        cmocka_unit_test(test_zeroes_take_few_pieces),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
