/* Tests the record of removed users (U1 to U3 of removed_users.h), and which certificates a user
 * owns. */
#include "cluster/removed_users.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#include "proto/control.pb-c.h"

static struct rights *take_packed(struct buf *packed)
{
    struct rights *rights = NULL;
    struct err err;
    assert_int_equal(rights_unpack(buf_span(packed), 1, &rights, &err), 0);
    buf_fini(packed);
    return rights;
}

static void store(struct rights **stored, struct rights *sent, uint64_t now_us)
{
    struct buf packed = { 0 };
    removed_users_pack(*stored, sent, now_us, &packed);
    rights_free(sent);
    rights_free(*stored);
    *stored = take_packed(&packed);
}

/* Stores a list without any record, whose only user is `name`. NULL means no user. */
static void keep_only(struct rights **stored, const char *name, uint64_t now_us)
{
    Cairn__Control__User user = CAIRN__CONTROL__USER__INIT, *item = &user;
    Cairn__Control__Users list = CAIRN__CONTROL__USERS__INIT;
    struct buf packed = { 0 };
    if (name) {
        user.name = (char *)(uintptr_t)name;
        list.users = &item;
        list.n_users = 1;
        size_t size = cairn__control__users__get_packed_size(&list);
        cairn__control__users__pack(&list, buf_extend(&packed, size));
    }
    store(stored, take_packed(&packed), now_us);
}

static bool owns(const struct rights *rights, uint64_t time_us, bool is_exact)
{
    return rights_own_certificate(&rights->users[0], (struct issuance){ time_us, is_exact });
}

static void a_removal_separates_certificates(void **state)
{
    struct rights *stored = NULL;
    keep_only(&stored, "carol", 100);
    assert_false(removed_users_are_recorded(stored));
    assert_true(owns(stored, 0, true) && owns(stored, 50, false));
    assert_false(owns(stored, 200, true)); /* a later carol's, after a restore of this list */

    keep_only(&stored, NULL, 200);
    keep_only(&stored, "carol", 300);
    keep_only(&stored, "carol", 400); /* a client that drops the record */
    assert_true(owns(stored, 200, true) && owns(stored, 250, false));
    assert_false(owns(stored, 0, true) || owns(stored, 199, false));

    keep_only(&stored, NULL, 10); /* the clock was set back */
    keep_only(&stored, "carol", 20);
    assert_true(owns(stored, 201, true));
    assert_false(owns(stored, 200, true));
    rights_free(stored);
}

static void anonymous_is_not_recorded(void **state)
{
    struct rights *stored = NULL;
    keep_only(&stored, rights_anonymous, 100);
    keep_only(&stored, NULL, 200);
    assert_false(removed_users_are_recorded(stored));
    rights_free(stored);
}

static void the_oldest_removals_count_for_all_names(void **state)
{
    struct rights *stored = NULL;
    for (unsigned i = 0; i <= REMOVED_USERS_MAX + 2; i++) {
        char name[16];
        snprintf(name, sizeof name, "u%u", i);
        keep_only(&stored, name, 1000 + i); /* removes the previous one */
    }
    assert_int_equal(((Cairn__Control__Users *)stored->message)->n_removed, REMOVED_USERS_MAX);
    assert_int_equal(removed_users_last_us(stored, "u0"), 1002);
    assert_int_equal(removed_users_last_us(stored, "u2"), 1003);
    assert_int_equal(removed_users_last_us(stored, "unknown"), 1002);
    rights_free(stored);
}

static void a_merge_spares_present_users(void **state)
{
    struct rights *saved = NULL, *present = NULL;
    struct buf packed = { 0 };
    keep_only(&saved, "carol", 100);
    keep_only(&saved, "admin", 200);
    keep_only(&saved, "dave", 300);
    keep_only(&saved, "carol", 400);
    keep_only(&present, "admin", 500);

    assert_true(removed_users_merge(present, saved, &packed));
    store(&present, take_packed(&packed), 600);
    assert_int_equal(removed_users_last_us(present, "admin"), 0);
    assert_int_equal(removed_users_last_us(present, "carol"), 200);
    assert_int_equal(removed_users_last_us(present, "dave"), 400);
    assert_false(removed_users_merge(present, saved, &packed));
    rights_free(saved);
    rights_free(present);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_removal_separates_certificates),
        cmocka_unit_test(anonymous_is_not_recorded),
        cmocka_unit_test(the_oldest_removals_count_for_all_names),
        cmocka_unit_test(a_merge_spares_present_users),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
