/* Tests the text formats used in HTTP: valid input, invalid input and the edge cases. */
#include "door/http/http_text.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "door/guard.h"

static void assert_bytes(const struct buf *buf, const char *expected, size_t size)
{
    assert_int_equal(buf->size, size);
    assert_memory_equal(buf->data, expected, size);
}

static void test_percent_encoding(void **state)
{
    struct buf out = { 0 };

    assert_true(http_text_decode(span_of_string("a%2Fb%00/../%ff+%25"), &out));
    assert_bytes(&out, "a/b\0/../\xff+%", 11);
    buf_clear(&out);
    assert_true(http_text_decode(span_of_string("%41"), &out));
    assert_bytes(&out, "A", 1);
    buf_clear(&out);
    assert_true(http_text_decode_query(span_of_string("a+b%2Bc%20"), &out));
    assert_true(span_equal(buf_span(&out), span_of_string("a b+c ")));
    assert_false(http_text_decode(span_of_string("100%"), &out));
    assert_false(http_text_decode(span_of_string("%4"), &out));
    assert_false(http_text_decode(span_of_string("%4g"), &out));
    buf_clear(&out);
    http_text_encode(span_of("a b/\xc3\xa4?&=\0", 10), &out);
    assert_bytes(&out, "a%20b/%C3%A4%3F%26%3D%00", 24);
    buf_fini(&out);
}

/* Every byte value survives encoding and decoding. */
static void test_all_bytes(void **state)
{
    uint8_t bytes[256];
    struct buf text = { 0 }, out = { 0 };

    for (size_t i = 0; i < sizeof bytes; i++) {
        bytes[i] = (uint8_t)i;
    }
    for (size_t size = 0; size <= sizeof bytes; size++) {
        buf_clear(&text);
        buf_clear(&out);
        http_text_encode(span_of(bytes, size), &text);
        assert_true(http_text_decode(buf_span(&text), &out));
        assert_bytes(&out, (const char *)bytes, size);
    }
    buf_fini(&text);
    buf_fini(&out);
}

static void test_parameters(void **state)
{
    struct span query = span_of_string("prefix=a%26b&limit=10&empty=&flag&limit=20");
    uint64_t number;

    assert_true(span_equal(http_text_parameter(query, "prefix"), span_of_string("a%26b")));
    assert_true(http_text_number(http_text_parameter(query, "limit"), &number));
    assert_int_equal(number, 10);
    assert_non_null(http_text_parameter(query, "empty").data);
    assert_non_null(http_text_parameter(query, "flag").data);
    assert_null(http_text_parameter(query, "lim").data);
    assert_null(http_text_parameter((struct span){ 0 }, "limit").data);
    assert_true(http_text_number(span_of_string("18446744073709551615"), &number));
    assert_true(number == UINT64_MAX);
    assert_false(http_text_number(span_of_string("18446744073709551616"), &number));
    assert_false(http_text_number(span_of_string("1x"), &number));
    assert_false(http_text_number(span_of_string(""), &number));
}

static void test_tags(void **state)
{
    struct http_tags tags;

    assert_true(http_text_tags(span_of_string(" * "), &tags));
    assert_true(tags.is_any);
    assert_true(http_text_tags(span_of_string("\"42\""), &tags));
    assert_true(!tags.is_any && tags.count == 1 && tags.version == 42);
    assert_true(http_text_tags(span_of_string("W/\"7\", \"abc\" , \"8\""), &tags));
    assert_true(tags.has_weak && tags.count == 3 && tags.version == 8);
    assert_false(http_text_tags(span_of_string("42"), &tags));
    assert_false(http_text_tags(span_of_string("\"42"), &tags));
    assert_false(http_text_tags(span_of_string("\"42\" \"43\""), &tags));
    assert_false(http_text_tags(span_of_string(""), &tags));
    assert_true(http_text_tags_have(span_of_string("W/\"7\", \"8\""), 7, HTTP_WEAK));
    assert_false(http_text_tags_have(span_of_string("W/\"7\", \"8\""), 7, HTTP_STRONG));
    assert_true(http_text_tags_have(span_of_string("\"7\", \"8\""), 8, HTTP_STRONG));
    assert_false(http_text_tags_have(span_of_string("\"7\", \"8\""), 9, HTTP_WEAK));
}

static void test_ranges(void **state)
{
    static const struct {
        const char *text;
        uint64_t whole;
        int status;
        uint64_t from, size;
    } cases[] = {
        { "bytes=0-0", 10, 206, 0, 1 },   { "bytes=2-", 10, 206, 2, 8 },
        { "bytes=-3", 10, 206, 7, 3 },    { "bytes=-30", 10, 206, 0, 10 },
        { "bytes=9-99", 10, 206, 9, 1 },  { "bytes=10-", 10, 416, 0, 0 },
        { "bytes=-0", 10, 416, 0, 0 },    { "bytes=0-", 0, 416, 0, 0 },
        { "bytes=-1", 0, 416, 0, 0 },     { "bytes=3-2", 10, 0, 0, 0 },
        { "bytes=0-1,3-4", 10, 0, 0, 0 }, { "lines=0-1", 10, 0, 0, 0 },
        { "bytes=-", 10, 0, 0, 0 },       { "bytes=a-b", 10, 0, 0, 0 },
        { "bytes=", 10, 0, 0, 0 },
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        uint64_t from = 0, size = 0;
        assert_int_equal(
            http_text_range(span_of_string(cases[i].text), cases[i].whole, &from, &size),
            cases[i].status);
        assert_int_equal(from, cases[i].from);
        assert_int_equal(size, cases[i].size);
    }
}

static void test_date(void **state)
{
    char date[HTTP_DATE_BYTES];

    http_text_date(784111777, date);
    assert_string_equal(date, "Sun, 06 Nov 1994 08:49:37 GMT");
    http_text_date(UINT64_MAX, date); /* must not overflow the buffer */
}

/* Tests which host names a client may use to address the gateway. */
static void test_hosts(void **state)
{
    static const char *const own[] = { "localhost",  "LOCALHOST:7480", "127.0.0.1:7480",
                                       "127.3.2.1",  "[::1]:7480",     "a.localhost:1",
                                       "kv.example", "KV.example:80",  "other.example" };
    static const char *const foreign[] = { "evil.example",
                                           "localhost.evil.example",
                                           "127.0.0.1.evil.example",
                                           "10.0.0.1",
                                           "",
                                           "127.evil",
                                           "kv.example.evil",
                                           "[::2]" };
    const char *names = "kv.example, other.example";

    for (size_t i = 0; i < sizeof own / sizeof own[0]; i++) {
        assert_true(guard_knows_host(span_of_string(own[i]), "127.0.0.1:7480", names));
    }
    for (size_t i = 0; i < sizeof foreign / sizeof foreign[0]; i++) {
        assert_false(guard_knows_host(span_of_string(foreign[i]), "127.0.0.1:7480", names));
    }
    assert_true(guard_knows_host(span_of_string("10.0.0.1:7480"), "10.0.0.1:7480", NULL));
    assert_true(guard_knows_host(span_of_string("10.0.0.1:7480"), "0.0.0.0:7480", NULL));
    assert_true(guard_knows_host(span_of_string("node.example:1"), "node.example:7480", NULL));
    assert_false(guard_knows_host(span_of_string("evil.example"), "0.0.0.0:7480", NULL));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_percent_encoding),
        cmocka_unit_test(test_all_bytes),
        cmocka_unit_test(test_parameters),
        cmocka_unit_test(test_tags),
        cmocka_unit_test(test_ranges),
        cmocka_unit_test(test_date),
        cmocka_unit_test(test_hosts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
