/* Tests base64: known texts in both alphabets, all bytes and lengths, and malformed input. */
#include "base/base64.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

/* Compares the buffer and empties it. */
static void assert_taken(struct buf *buf, struct span expected)
{
    assert_true(span_equal(buf_span(buf), expected));
    buf_fini(buf);
}

static void known_texts_match(void **state)
{
    static const char *const cases[][3] = {
        { "", "", "" },
        { "f", "Zg==", "Zg" },
        { "fo", "Zm8=", "Zm8" },
        { "foobar", "Zm9vYmFy", "Zm9vYmFy" },
        { "\xfb\xff\xbf", "+/+/", "-_-_" },
    };
    struct buf out = { 0 };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct span bytes = span_of_string(cases[i][0]);
        base64_encode(bytes, &out);
        assert_taken(&out, span_of_string(cases[i][1]));
        base64_encode_url(bytes, &out);
        assert_taken(&out, span_of_string(cases[i][2]));
        for (size_t form = 1; form <= 2; form++) {
            assert_true(base64_decode(span_of_string(cases[i][form]), &out));
            assert_taken(&out, bytes);
        }
    }
}

static void all_bytes_and_lengths_are_read_back(void **state)
{
    uint8_t all[256];
    for (size_t i = 0; i < sizeof all; i++) {
        all[i] = (uint8_t)i;
    }
    for (size_t size = 0; size <= sizeof all; size++) {
        struct span bytes = span_of(all + sizeof all - size, size);
        struct buf text = { 0 }, out = { 0 };
        base64_encode(bytes, &text);
        assert_int_equal(text.size, base64_size(size));
        assert_true(base64_decode(buf_span(&text), &out));
        assert_taken(&out, bytes);
        buf_fini(&text);
    }
}

static void malformed_text_appends_nothing(void **state)
{
    static const char *const bad[] = { "a", "A", "aGVsb=8=", "aG Vs", "====", "Zg=" };
    struct buf out = { 0 };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(base64_decode(span_of_string(bad[i]), &out));
    }
    assert_false(base64_decode_lenient(span_of_string("aG Vs"), &out));
    assert_taken(&out, span_of_string(""));
}

static void only_the_lenient_decoder_ignores_a_wrong_end(void **state)
{
    static const char *const texts[] = { "aGVsbG9=", "aGVsbG8=\n", "aGVsbG8==" };
    struct buf out = { 0 };
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        assert_false(base64_decode(span_of_string(texts[i]), &out));
        assert_true(base64_decode_lenient(span_of_string(texts[i]), &out));
        assert_taken(&out, span_of_string("hello"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(known_texts_match),
        cmocka_unit_test(all_bytes_and_lengths_are_read_back),
        cmocka_unit_test(malformed_text_appends_nothing),
        cmocka_unit_test(only_the_lenient_decoder_ignores_a_wrong_end),
    };
    return cmocka_run_group_tests_name("base64", tests, NULL, NULL);
}
