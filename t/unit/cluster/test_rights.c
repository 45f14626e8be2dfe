/* Tests permissions: prefix ranges against a naive check of every key, the restriction of scans in
 * both directions, and invalid user lists. */
#include "cluster/rights.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/mem.h"
#include "proto/control.pb-c.h"

enum { PREFIXES_MAX = 6, KEY_MAX = 4, ROUNDS = 20000 };

static uint64_t draw(uint64_t *random, uint64_t below)
{
    uint64_t z = *random += 0x9e3779b97f4a7c15u;
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return (z ^ (z >> 31)) % below;
}

/* Draws a key from few bytes, including 0x00 and 0xff, so that prefixes are adjacent, nested or
 * without an upper bound. */
static size_t draw_key(uint64_t *random, uint8_t *out, size_t least)
{
    static const uint8_t letters[] = { 0x00, 'a', 'b', 0xfe, 0xff };
    size_t size = least + draw(random, KEY_MAX + 1 - least);
    for (size_t i = 0; i < size; i++) {
        out[i] = letters[draw(random, sizeof letters)];
    }
    return size;
}

static struct buf pack(const Cairn__Control__Users *users)
{
    struct buf packed = { 0 };
    cairn__control__users__pack(users,
                                buf_extend(&packed, cairn__control__users__get_packed_size(users)));
    return packed;
}

/* Returns a list with an administrator, and a user who may read these prefixes. */
static struct rights *make(ProtobufCBinaryData *reads, size_t count)
{
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    Cairn__Control__User items[2], *pointers[] = { &items[0], &items[1] };
    struct rights *rights = NULL;
    struct err err;
    cairn__control__user__init(&items[0]);
    cairn__control__user__init(&items[1]);
    items[0].name = "root";
    items[0].is_admin = true;
    items[1].name = "ada";
    items[1].reads = reads;
    items[1].n_reads = count;
    users.users = pointers;
    users.n_users = 2;
    struct buf packed = pack(&users);
    assert_int_equal(rights_unpack(buf_span(&packed), 7, &rights, &err), 0);
    buf_fini(&packed);
    return rights;
}

static bool is_within(struct span key, struct span from, struct span to)
{
    return span_compare(key, from) >= 0 && (to.size == 0 || span_compare(key, to) < 0);
}

/* Follows the pages of a scan, and sets *is_found if one covers `key`. Returns false if a page lies
 * outside the requested range, or if two pages cover the key. */
static bool walk(const struct rights_user *user, bool is_reverse, struct span from, struct span to,
                 struct span key, bool *is_found)
{
    *is_found = false;
    for (int page = 0; page <= PREFIXES_MAX; page++) {
        struct span low = from, high = to, next;
        if (!rights_narrow(user, is_reverse, &low, &high, &next)) {
            return page == 0; /* a later page was announced, so it must exist */
        }
        if (span_compare(low, from) < 0 ||
            (to.size && (!high.size || span_compare(high, to) > 0)) ||
            (*is_found && is_within(key, low, high))) {
            return false;
        }
        *is_found = *is_found || is_within(key, low, high);
        if (next.size == 0) {
            return true;
        }
        *(is_reverse ? &to : &from) = next;
    }
    return false; /* the scan does not end */
}

static void ranges_are_prefixes(void **state)
{
    uint64_t random = 1;
    size_t found = 0, missing = 0;
    for (int round = 0; round < ROUNDS; round++) {
        uint8_t bytes[PREFIXES_MAX][KEY_MAX], key_bytes[KEY_MAX], low[KEY_MAX], high[KEY_MAX];
        ProtobufCBinaryData prefixes[PREFIXES_MAX];
        size_t count = draw(&random, PREFIXES_MAX + 1);
        struct span key = span_of(key_bytes, draw_key(&random, key_bytes, 1));
        struct span from = span_of(low, draw_key(&random, low, 0));
        struct span to = span_of(high, draw_key(&random, high, 0));
        bool is_allowed = false, is_found;
        for (size_t i = 0; i < count; i++) {
            prefixes[i] = (ProtobufCBinaryData){ draw_key(&random, bytes[i], 0), bytes[i] };
            is_allowed = is_allowed || span_has_prefix(key, span_of(bytes[i], prefixes[i].len));
        }
        if (to.size && span_compare(from, to) >= 0) {
            to.size = 0;
        }
        struct rights *rights = make(prefixes, count);
        const struct rights_user *ada = rights_find_name(rights, "ada");
        assert_int_equal(rights_allow(ada, RIGHTS_READ, key), is_allowed);
        assert_false(rights_allow(ada, RIGHTS_WRITE, key));
        assert_true(rights_allow(rights_find_name(rights, "root"), RIGHTS_WRITE, key));
        for (int is_reverse = 0; is_reverse < 2; is_reverse++) {
            assert_true(walk(ada, is_reverse, from, to, key, &is_found));
            assert_int_equal(is_found, is_allowed && is_within(key, from, to));
        }
        *(is_found ? &found : &missing) += 1;
        rights_free(rights);
    }
    assert_true(found > ROUNDS / 20 && missing > ROUNDS / 20);
}

static void an_administrator_scans_all(void **state)
{
    struct rights *rights = make(NULL, 0);
    struct span from = span_of_string("a"), to = span_of_string("b"), next;
    assert_true(rights_narrow(rights_find_name(rights, "root"), false, &from, &to, &next));
    assert_true(span_equal(from, span_of_string("a")) && span_equal(to, span_of_string("b")));
    assert_int_equal(next.size, 0);
    assert_false(rights_narrow(rights_find_name(rights, "ada"), false, &from, &to, &next));
    rights_free(rights);
}

static int judge(const char *first, const char *second, bool has_admin, size_t hash_size)
{
    Cairn__Control__Users users = CAIRN__CONTROL__USERS__INIT;
    Cairn__Control__User items[2], *pointers[] = { &items[0], &items[1] };
    uint8_t hash[RIGHTS_HASH_BYTES] = { 1, 2, 3 };
    struct rights *rights = NULL;
    struct err err = { 0 };
    cairn__control__user__init(&items[0]);
    cairn__control__user__init(&items[1]);
    items[0].name = (char *)(uintptr_t)first;
    items[0].is_admin = has_admin;
    items[0].token_hash = (ProtobufCBinaryData){ hash_size, hash };
    items[1].name = (char *)(uintptr_t)second;
    users.users = pointers;
    users.n_users = 2;
    struct buf packed = pack(&users);
    int status = rights_unpack(buf_span(&packed), 1, &rights, &err);
    buf_fini(&packed);
    if (status == 0) {
        assert_int_equal(rights_have_admin(rights), has_admin);
        assert_ptr_equal(rights_find_token(rights, hash), hash_size ? &rights->users[0] : NULL);
        rights_free(rights);
    } else {
        assert_true(err.text[0]);
    }
    return status;
}

static void lists_are_judged(void **state)
{
    struct rights *rights;
    struct err err;
    assert_int_equal(judge("a", "b", true, RIGHTS_HASH_BYTES), 0);
    assert_int_equal(judge("a", "b", true, 0), 0);
    assert_int_equal(judge("a", "b", false, 0), 0);
    assert_int_equal(judge("a", "a", true, 0), ERR_BAD_REQUEST);
    assert_int_equal(judge("a", "", true, 0), ERR_BAD_REQUEST);
    assert_int_equal(judge("a", "b\n", true, 0), ERR_BAD_REQUEST);
    assert_int_equal(judge("a", "-b", true, 0), ERR_BAD_REQUEST);
    assert_int_equal(judge("a", "b", true, 5), ERR_BAD_REQUEST);
    assert_int_equal(rights_unpack(span_of("\xff\xff", 2), 1, &rights, &err), ERR_BAD_REQUEST);
    assert_int_equal(rights_unpack(span_of(NULL, 0), 1, &rights, &err), 0);
    assert_int_equal(rights->count, 0);
    rights_free(rights);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ranges_are_prefixes),
        cmocka_unit_test(an_administrator_scans_all),
        cmocka_unit_test(lists_are_judged),
    };
    return cmocka_run_group_tests_name("rights", tests, NULL, NULL);
}
