/* Tests varints: the encoding of Protocol Buffers, each length's edges, and malformed input. */
#include "base/varint.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

static void encoding_is_that_of_protocol_buffers(void **state)
{
    uint8_t bytes[VARINT_BYTES_MAX];
    assert_ptr_equal(put_varint(bytes, 300), bytes + 2);
    assert_memory_equal(bytes, "\xac\x02", 2);
}

static void assert_round_trip(uint64_t value)
{
    uint8_t bytes[VARINT_BYTES_MAX + 1] = { 0 };
    size_t size = (size_t)(put_varint(bytes, value) - bytes);
    assert_int_equal(varint_size(value), size);
    struct reader whole = reader_of(span_of(bytes, size + 1));
    assert_int_equal(reader_varint(&whole), value);
    assert_false(whole.bad);
    assert_int_equal(whole.left, 1);
    struct reader truncated = reader_of(span_of(bytes, size - 1));
    assert_int_equal(reader_varint(&truncated), 0);
    assert_true(truncated.bad);
}

static void every_length_is_read_back_unless_truncated(void **state)
{
    for (unsigned bit = 0; bit < 64; bit++) {
        assert_round_trip(((uint64_t)1 << bit) - 1);
        assert_round_trip((uint64_t)1 << bit);
    }
    assert_round_trip(UINT64_MAX);
}

static void eleven_bytes_are_refused_and_the_reader_stays_bad(void **state)
{
    struct reader reader =
        reader_of(span_of_string("\x81\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01"));
    assert_int_equal(reader_varint(&reader), 0);
    assert_int_equal(reader_varint(&reader), 0);
    assert_true(reader.bad);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(encoding_is_that_of_protocol_buffers),
        cmocka_unit_test(every_length_is_read_back_unless_truncated),
        cmocka_unit_test(eleven_bytes_are_refused_and_the_reader_stays_bad),
    };
    return cmocka_run_group_tests_name("varint", tests, NULL, NULL);
}
