/* Tests the token of `cairn invite`, and the addresses that go into it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tools/setup/invitation.h"
#include "tools/setup/setup_address.h"

static const struct invitation sample = { .name = "db2",
                                          .address = "db2:7400",
                                          .endpoints = "db1:7400,[::1]:7401",
                                          .cluster = "00ff",
                                          .ca = "ca\n",
                                          .cert = "cert\n",
                                          .key = "key\n",
                                          .from_s = 1,
                                          .until_s = 5000000000 };

static int unpack(struct span text)
{
    struct invitation read;
    struct err err;
    int status = invitation_unpack(text, &read, &err);
    if (status == 0) {
        assert_string_equal(read.address, sample.address);
        assert_string_equal(read.key, sample.key);
        assert_int_equal(read.until_s, sample.until_s);
        invitation_fini(&read);
    }
    return status;
}

static void test_every_cut_and_change_is_refused(void **state)
{
    struct buf token = { 0 };
    assert_true(invitation_pack(&sample, &token));
    assert_int_equal(unpack(buf_span(&token)), 0);
    for (size_t i = 0; i < token.size; i++) {
        assert_int_equal(unpack(span_of(token.data, i)),
                         i < strlen(INVITATION_PREFIX) ? ERR_NOT_FOUND : ERR_CLOSED);
        uint8_t right = token.data[i];
        for (int wrong = 0; wrong < 256; wrong++) {
            /* base64 has two spellings of these digits. */
            bool is_same =
                wrong == right || (right == '-' && wrong == '+') || (right == '_' && wrong == '/');
            token.data[i] = (uint8_t)wrong;
            assert_true(is_same || unpack(buf_span(&token)) != 0);
        }
        token.data[i] = right;
    }
    buf_fini(&token);
}

static void test_unsafe_fields_are_refused(void **state)
{
    struct invitation bad[] = { sample, sample, sample };
    bad[0].name = "../etc";
    bad[1].address = "db2\ninsecure = yes\n:7400";
    bad[2].endpoints = "db1:7400,";
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        struct buf token = { 0 };
        assert_true(invitation_pack(&bad[i], &token));
        assert_int_equal(unpack(buf_span(&token)), ERR_USAGE);
        buf_fini(&token);
    }
}

static void test_addresses(void **state)
{
    static const char *const good[][2] = { { "db1", "db1:7400" },
                                           { "10.0.0.1:1", "10.0.0.1:1" },
                                           { "fd00::1", "[fd00::1]:7400" },
                                           { "[fd00::1]", "[fd00::1]:7400" },
                                           { "[::1]:65535", "[::1]:65535" } };
    static const char *const bad[] = { "",    ":7400", "a:",  "a:0",     "a:65536", "a:1k", "a b",
                                       "a,b", "a:1:2", "[a]", "0.0.0.0", "::",      "*",    "-a" };
    char address[ADDRESS_BYTES];
    for (size_t i = 0; i < sizeof good / sizeof *good; i++) {
        assert_true(setup_address_complete(good[i][0], address));
        assert_string_equal(address, good[i][1]);
    }
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(setup_address_complete(bad[i], address));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_every_cut_and_change_is_refused),
        cmocka_unit_test(test_unsafe_fields_are_refused),
        cmocka_unit_test(test_addresses),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
