/* Tests authentication: which user a client is, given its credentials, the user it asks to act as,
 * and the node's list of users. */
#include "request/access.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/mem.h"
#include "proto/control.pb-c.h"

enum { HASH = RIGHTS_HASH_BYTES };

/* Returns the users root and ada, whose token hashes are all ones and all twos, and optionally the
 * user anonymous. */
static struct rights *make(bool has_anonymous)
{
    uint8_t ones[HASH], twos[HASH];
    Cairn__Control__User items[3], *pointers[] = { &items[0], &items[1], &items[2] };
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    static const char *const names[] = { "root", "ada", "anonymous" };
    struct rights *rights = NULL;
    struct err err;
    memset(ones, 1, HASH);
    memset(twos, 2, HASH);
    for (int i = 0; i < 3; i++) {
        cairn__control__user__init(&items[i]);
        items[i].name = (char *)(uintptr_t)names[i];
    }
    items[0].is_admin = true;
    items[0].token_hash = (ProtobufCBinaryData){ HASH, ones };
    items[1].token_hash = (ProtobufCBinaryData){ HASH, twos };
    users.users = pointers;
    users.n_users = has_anonymous ? 3 : 2;
    struct buf packed = { 0 };
    cairn__control__users__pack(
        &users, buf_extend(&packed, cairn__control__users__get_packed_size(&users)));
    assert_int_equal(rights_unpack(buf_span(&packed), 1, &rights, &err), 0);
    buf_fini(&packed);
    return rights;
}

struct row {
    int token; /* the byte that fills the token's hash; 0: no token */
    const char *certificate, *wanted;
    bool is_node;
    int status;
    const char *name; /* the expected user */
};

static void expect(const struct access *access, const struct row *row)
{
    struct principal principal = { .has_token = row->token != 0, .is_node = row->is_node };
    const char *text;
    memset(principal.token, row->token, HASH);
    snprintf(principal.certificate, sizeof principal.certificate, "%s",
             row->certificate ? row->certificate : "");
    snprintf(principal.wanted, sizeof principal.wanted, "%s", row->wanted ? row->wanted : "");
    for (int i = 0; i < 2; i++) { /* the second result is cached */
        assert_int_equal(access_identify(access, &principal, &text), row->status);
        assert_string_equal(principal.user ? principal.user->name : "", row->name ? row->name : "");
    }
}

static void what_is_shown(void **state)
{
    static const struct row rows[] = {
        { .token = 1, .name = "root" },
        { .token = 2, .name = "ada" },
        { .token = 2, .certificate = "root", .name = "ada" },
        { .token = 3, .status = ERR_UNAUTHENTICATED },
        { .token = 3, .certificate = "ada", .status = ERR_UNAUTHENTICATED },
        { .token = 9, .name = "(local)" },
        { .certificate = "ada", .name = "ada" },
        { .certificate = "eve", .status = ERR_UNAUTHENTICATED },
        { .status = ERR_UNAUTHENTICATED },
        { .certificate = "n1", .is_node = true, .name = "(node)" },
        /* Acting as another user. */
        { .token = 2, .wanted = "ada", .name = "ada" },
        { .token = 2, .wanted = "root", .status = ERR_DENIED },
        { .token = 1, .wanted = "ada", .name = "ada" },
        { .token = 1, .wanted = "eve", .status = ERR_UNAUTHENTICATED },
        { .wanted = "root", .status = ERR_UNAUTHENTICATED },
        { .certificate = "ada", .wanted = "root", .status = ERR_DENIED },
        { .is_node = true, .wanted = "ada", .name = "ada" },
        { .is_node = true, .wanted = "anonymous", .status = ERR_UNAUTHENTICATED },
        { .is_node = true, .token = 2, .name = "ada" },
    };
    struct access access = { .has_local_token = true };
    memset(access.local_token, 9, HASH);
    access_take(&access, make(false), true);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        expect(&access, &rows[i]);
    }
    access_fini(&access);
}

static void who_shows_nothing(void **state)
{
    static const struct row rows[] = {
        { .name = "anonymous" },
        { .certificate = "eve", .name = "anonymous" },
        { .token = 3, .status = ERR_UNAUTHENTICATED },
        { .wanted = "root", .status = ERR_DENIED },
        { .is_node = true, .wanted = "eve", .name = "anonymous" },
    };
    struct access access = { 0 };
    access_take(&access, make(true), true);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        expect(&access, &rows[i]);
    }
    access_fini(&access);
}

/* A node that has just started does not have the list of users yet. */
static void users_that_are_not_known_yet(void **state)
{
    static const struct row rows[] = {
        { .status = ERR_UNAVAILABLE },
        { .token = 1, .status = ERR_UNAVAILABLE },
        { .certificate = "root", .status = ERR_UNAVAILABLE },
        { .is_node = true, .wanted = "ada", .status = ERR_UNAVAILABLE },
        { .token = 9, .name = "(local)" },
    };
    struct access access = { .has_local_token = true };
    memset(access.local_token, 9, HASH);
    access_take(&access, NULL, true);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        expect(&access, &rows[i]);
    }
    access_fini(&access);
}

static void changes_are_seen(void **state)
{
    struct access access = { 0 };
    struct principal principal = { 0 };
    const char *text;
    access_take(&access, make(true), true);
    assert_int_equal(access_identify(&access, &principal, &text), 0);
    access_take(&access, make(false), true);
    assert_int_equal(access_identify(&access, &principal, &text), ERR_UNAUTHENTICATED);
    access_take(&access, make(true), true);
    assert_int_equal(access_identify(&access, &principal, &text), 0);
    access_fini(&access);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_shown),
        cmocka_unit_test(who_shows_nothing),
        cmocka_unit_test(users_that_are_not_known_yet),
        cmocka_unit_test(changes_are_seen),
    };
    return cmocka_run_group_tests_name("access", tests, NULL, NULL);
}
