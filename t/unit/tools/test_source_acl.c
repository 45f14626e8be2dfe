/* Tests that the mode which replaces an access control list gives nobody more access. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <endian.h>

#include "tools/import/source_acl.h"

enum { OWNER = 0x01, USER = 0x02, OWN_GROUP = 0x04, GROUP = 0x08, MASK = 0x10, OTHERS = 0x20 };
enum { ALLOW, DENY };
enum { READ = 0x1, WRITE = 0x6, INHERITED_BY_FILES = 0x9 };
enum { PLAIN = -1 };

/* Returns the new mode or PLAIN, and frees the value. */
static int narrow(const char *name, struct buf *value, uint32_t mode)
{
    uint32_t narrowed = mode;
    bool is_extended = source_acl_narrow(name, buf_span(value), &narrowed);
    assert_true(is_extended || narrowed == mode);
    buf_fini(value);
    return is_extended ? (int)narrowed : PLAIN;
}

static void add_posix(struct buf *value, uint16_t tag, uint16_t allowed)
{
    if (value->size == 0) {
        put_u32(buf_extend(value, 4), 2);
    }
    put_u16(buf_extend(value, 2), tag);
    put_u16(buf_extend(value, 2), allowed);
    put_u32(buf_extend(value, 4), 1000);
}

/* Tries every ACL with one named user and one named group, against the rules of acl(5). */
static void no_posix_acl_gains_access(void **state)
{
    (void)state;
    for (unsigned bits = 0; bits < 0100000; bits++) {
        unsigned user = bits & 7, own = bits >> 3 & 7, group = bits >> 6 & 7, mask = bits >> 9 & 7,
                 others = bits >> 12;
        struct buf value = { 0 };
        add_posix(&value, OWNER, 6);
        add_posix(&value, USER, user);
        add_posix(&value, OWN_GROUP, own);
        add_posix(&value, GROUP, group);
        add_posix(&value, MASK, mask);
        add_posix(&value, OTHERS, others);
        unsigned for_group = own & user & mask, for_others = others & user & group & mask;
        assert_int_equal(narrow("system.posix_acl_access", &value, 02600 | mask << 3 | others),
                         02600 | for_group << 3 | for_others);
    }
}

static void other_posix_acls(void **state)
{
    (void)state;
    struct buf value = { 0 };
    add_posix(&value, OWNER, 6);
    add_posix(&value, OWN_GROUP, 4);
    add_posix(&value, OTHERS, 4);
    assert_int_equal(narrow("system.posix_acl_access", &value, 0644), PLAIN);
    add_posix(&value, OWN_GROUP, 0);
    add_posix(&value, MASK, 6);
    assert_int_equal(narrow("system.posix_acl_access", &value, 0660), 0600);
    add_posix(&value, USER, 0);
    assert_int_equal(narrow("system.posix_acl_default", &value, 0755), 0755);
    add_posix(&value, OWNER, 6);
    value.size--;
    assert_int_equal(narrow("system.posix_acl_access", &value, 0644), 0600);
}

static void add_nfs4(struct buf *value, uint32_t type, uint32_t flags, uint32_t mask,
                     const char *who)
{
    uint32_t size = (uint32_t)strlen(who);
    uint32_t head[] = { htobe32(type), htobe32(flags), htobe32(mask), htobe32(size) };
    if (value->size == 0) {
        put_u32(buf_extend(value, 4), 0);
    }
    put_u32(value->data, htobe32(be32toh(get_u32(value->data)) + 1));
    buf_append(value, head, sizeof head);
    buf_append(value, who, size);
    buf_append(value, "\0\0\0", -size & 3);
}

static int narrow_nfs4(struct buf *value, uint32_t group, uint32_t everyone, uint32_t mode)
{
    add_nfs4(value, ALLOW, 0, READ | WRITE, "OWNER@");
    add_nfs4(value, ALLOW, 0x40, group, "GROUP@");
    add_nfs4(value, ALLOW, 0, everyone, "EVERYONE@");
    return narrow("system.nfs4_acl", value, mode);
}

static void nfs4_acls(void **state)
{
    (void)state;
    struct buf value = { 0 };
    assert_int_equal(narrow_nfs4(&value, READ, READ, 0644), PLAIN);
    add_nfs4(&value, ALLOW, 0, READ | WRITE, "ada@example.org");
    assert_int_equal(narrow_nfs4(&value, READ, 0, 0660), 0640);
    add_nfs4(&value, DENY, 0, READ, "1000");
    assert_int_equal(narrow_nfs4(&value, READ, READ, 0644), 0600);
    add_nfs4(&value, DENY, INHERITED_BY_FILES, READ, "GROUP@");
    assert_int_equal(narrow_nfs4(&value, READ, READ, 0644), 0644);
    add_nfs4(&value, ALLOW, 0, READ, "EVERYONE@");
    value.size -= 4;
    assert_int_equal(narrow("system.nfs4_acl", &value, 0644), 0600);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_posix_acl_gains_access),
        cmocka_unit_test(other_posix_acls),
        cmocka_unit_test(nfs4_acls),
    };
    return cmocka_run_group_tests_name("source_acl", tests, NULL, NULL);
}
