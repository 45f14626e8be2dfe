/* Tests that the library refuses a credential which is named but empty. No node is contacted. */
#include "client/cairn.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static const struct cairn_cluster empty_ones[] = {
    { .identity = { .token = "" } },
    { .identity = { .token_file = "" } },
    { .identity = { .user = "" } },
    { .identity = { .token = "secret", .token_file = "" } },
    { .tls = { .ca = "" } },
    { .tls = { .ca = "ca.crt", .cert = "", .key = "a.key" } },
    { .tls = { .ca = "ca.crt", .cert = "a.crt", .key = "" } },
};

static void empty_fields_are_refused(void **state)
{
    assert_int_equal(setenv("CAIRN_CLIENT_FILE", "/dev/null", 1), 0);
    for (size_t i = 0; i < sizeof empty_ones / sizeof *empty_ones; i++) {
        struct cairn_cluster given = empty_ones[i], found;
        struct cairn *cairn;
        char text[256] = "";
        given.endpoints = "127.0.0.1:1";
        assert_int_equal(cairn_cluster_find(&given, &found, text), CAIRN_USAGE);
        assert_non_null(strstr(text, "is set but empty"));
        text[0] = '\0';
        assert_int_equal(cairn_open_cluster(&given, NULL, &cairn, text), CAIRN_USAGE);
        assert_non_null(strstr(text, "is set but empty"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(empty_fields_are_refused) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
