/* Tests that the reader of text input returns the same lines however the text was saved. Also tests
 * that escaped CSV contains no formula and reads back unchanged, for every short cell made of the
 * relevant bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/transfer/csv.h"
#include "tools/transfer/csv_formula.h"

#define TEXT(literal) span_of(literal, sizeof(literal) - 1)

static FILE *open_bytes(struct span bytes)
{
    FILE *file = fmemopen((void *)(uintptr_t)bytes.data, bytes.size, "r");
    assert_non_null(file);
    return file;
}

/* `expected` is each line as "NUMBER:TEXT|", or the beginning of an error. */
static void assert_reads(struct span bytes, const char *encoding, const char *expected)
{
    FILE *file = open_bytes(bytes);
    struct input input = { .file = file, .encoding = encoding, .line_bytes_max = 200000 };
    struct buf found = { 0 };
    struct err err = { 0 };
    char *line = NULL;
    size_t size = 0;
    int code = input_open(&input, &err);
    while (code == 0 && input_line(&input, &line, &size, &err) == 1) {
        code = input_check_text(&input, span_of(line, size), input.line, &err);
        buf_printf(&found, "%d:%.*s|", (int)input.line, (int)size, line);
    }
    buf_append(&found, "", 1);
    if (err.code != 0) {
        err.text[strnlen(expected, sizeof err.text - 1)] = '\0';
    }
    assert_string_equal(err.code ? err.text : (const char *)found.data, expected);
    buf_fini(&found);
    input_fini(&input);
    assert_int_equal(fclose(file), 0);
}

static void line_ends_and_blank_lines(void **state)
{
    (void)state;
    assert_reads(TEXT("a\nb"), NULL, "1:a|2:b|");
    assert_reads(TEXT("\xef\xbb\xbfx\r\n\r\n  \r\n\t\t\r\nb \r\n"), NULL, "1:x|5:b |");
    assert_reads(TEXT("a\r\rb\r"), NULL, "1:a|3:b|");
    assert_reads(TEXT("a\rb\n \t\n"), NULL, "1:a\rb|2: \t|");
    assert_reads(TEXT("\xef\xbb\xbf"), NULL, "");
}

static void encodings_are_never_guessed(void **state)
{
    (void)state;
    assert_reads(TEXT("a\n\x80 \xe9\n"), "windows-1252", "1:a|2:€ é|");
    assert_reads(TEXT("a\n\x80 \xe9\n"), NULL, "line 2 is not UTF-8; name the file's encoding");
    assert_reads(TEXT("a\n\x81\n"), "windows-1252", "line 2 is not valid windows-1252");
    assert_reads(TEXT("\xef\xbb\xbfé"), "windows-1252", "1:é|");
    assert_reads(TEXT("\xff\xfe\xe9\0\n\0"), NULL, "1:é|");
    assert_reads(TEXT("\0\0\xfe\xff\0\0\0\xe9"), NULL, "1:é|");
    assert_reads(TEXT("a\0\n\0"), NULL, "the input looks like UTF-16");
    assert_reads(TEXT("a\0\n\0"), "utf-16le", "1:a|");
    assert_reads(TEXT("\xff\xfex\0y"), NULL, "line 1 is not valid UTF-16LE");
    assert_reads(TEXT("a"), "klingon", "unknown encoding");
    assert_reads(TEXT("a"), "ascii//IGNORE", "unknown encoding");
}

/* Each byte becomes three, so the converter's buffer fills up repeatedly. */
static void long_lines_are_converted_whole(void **state)
{
    struct buf bytes = { 0 }, expected = { 0 };
    (void)state;
    for (int line = 1; line <= 3; line++) {
        buf_printf(&expected, "%d:", line);
        for (int i = 0; i < 60000; i++) {
            buf_append(&bytes, "\x80", 1);
            buf_append_span(&expected, TEXT("€"));
        }
        buf_append(&bytes, "\n", 1);
        buf_append(&expected, "|", line == 3 ? 2 : 1);
    }
    assert_reads(buf_span(&bytes), "windows-1252", (const char *)expected.data);
    memset(bytes.data, 0x80, bytes.size);
    assert_reads(buf_span(&bytes), "windows-1252", "line 1 is longer than the limit of 195 KiB");
    buf_fini(&bytes);
    buf_fini(&expected);
}

static void formulas_are_recognized(void **state)
{
    static const char *const formulas[] = { "=1+1", "+A1", "-2+3", "@SUM(A1)", " =1", "\t=1" };
    static const char *const harmless[] = { "", "-5", "+1.5", "-", "a=1", "'=1" };
    (void)state;
    for (size_t i = 0; i < sizeof formulas / sizeof *formulas; i++) {
        assert_true(csv_is_formula(span_of_string(formulas[i])));
        assert_false(csv_is_formula(span_of_string(harmless[i])));
    }
}

static const char alphabet[] = "'=-@1a \t\r\n\",";
enum { LETTERS = sizeof alphabet - 1, CELLS = 271453 /* all with up to five letters */ };

static void make_cell(unsigned number, struct buf *out)
{
    for (; number > 0; number = (number - 1) / LETTERS) {
        buf_append(out, &alphabet[(number - 1) % LETTERS], 1);
    }
}

static void escaped_cells_come_back(void **state)
{
    struct buf text = { 0 }, cell = { 0 };
    (void)state;
    buf_reserve(&cell, 16);
    for (unsigned i = 0; i < CELLS; i++) {
        buf_clear(&cell);
        buf_append(&cell, "'", 1);
        make_cell(i, &cell);
        struct span plain = span_of(cell.data + 1, cell.size - 1);
        buf_append(&text, "k,", 2);
        csv_write(&text, csv_needs_escape(plain) ? buf_span(&cell) : plain);
        buf_append(&text, "\r\n", 2);
    }
    FILE *file = open_bytes(buf_span(&text));
    struct input input = { .file = file };
    struct csv csv;
    assert_int_equal(input_open(&input, NULL), 0);
    csv_begin(&csv, &input);
    for (unsigned i = 0; i < CELLS; i++) {
        buf_clear(&cell);
        make_cell(i, &cell);
        assert_int_equal(csv_next(&csv, NULL), 1);
        assert_false(csv_is_formula(csv_cell(&csv, 1)));
        assert_true(span_equal(csv_unescape(csv_cell(&csv, 1)), buf_span(&cell)));
    }
    assert_int_equal(csv_next(&csv, NULL), 0);
    csv_fini(&csv);
    input_fini(&input);
    assert_int_equal(fclose(file), 0);
    buf_fini(&text);
    buf_fini(&cell);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(line_ends_and_blank_lines),
        cmocka_unit_test(encodings_are_never_guessed),
        cmocka_unit_test(long_lines_are_converted_whole),
        cmocka_unit_test(formulas_are_recognized),
        cmocka_unit_test(escaped_cells_come_back),
    };
    return cmocka_run_group_tests_name("text_input", tests, NULL, NULL);
}
