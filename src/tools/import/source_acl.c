/* See source_acl.h. The formats:
 *
 *   system.posix_acl_access   little-endian: version 2 (4 bytes), then for each entry its tag (2),
 *   system.posix_acl_default  permissions (2) and id (4); see linux/posix_acl_xattr.h
 *   system.nfs4_acl           big-endian: the count (4), then for each entry its type (4), flags
 *                             (4), mask (4) and a name, as size (4) and bytes padded to a multiple
 *                             of 4; see RFC 7530, section 6.2.1
 *
 * An NFSv4 client shows such an ACL for every file, so the usual one must not be reported. */
#include "tools/import/source_acl.h"

#include <endian.h>

#define POSIX_ACCESS "system.posix_acl_access"
#define POSIX_DEFAULT "system.posix_acl_default"
#define NFS4 "system.nfs4_acl"

enum { ALL = 7, GROUP_SHIFT = 3 };
enum { POSIX_VERSION = 2, TAG_USER = 0x02, TAG_OWN_GROUP = 0x04, TAG_GROUP = 0x08 };
enum { TYPE_ALLOW = 0, TYPE_DENY = 1 };
enum { FLAGS_INHERIT = 0x3, FLAG_INHERIT_ONLY = 0x8 };
enum { MAY_READ = 0x1, MAY_WRITE = 0x2, MAY_EXECUTE = 0x20 };

/* The most that the mode may allow, as three bits each. */
struct ceiling {
    uint32_t group, others;
    bool is_extended; /* the ACL says more than a mode can */
};

static bool read_posix(struct span value, uint32_t mode, struct ceiling *out)
{
    struct reader reader = reader_of(value);
    uint32_t mask = mode >> GROUP_SHIFT & ALL;
    bool is_known = reader_u32(&reader) == POSIX_VERSION;
    while (reader.left > 0 && !reader.bad) {
        uint16_t tag = reader_u16(&reader);
        uint32_t allowed = reader_u16(&reader) & mask;
        reader_u32(&reader);
        /* A named user may be a member of the file's group. */
        out->group &= tag == TAG_OWN_GROUP || tag == TAG_USER ? allowed : ALL;
        out->others &= tag == TAG_GROUP || tag == TAG_USER ? allowed : ALL;
        out->is_extended |= tag == TAG_GROUP || tag == TAG_USER;
    }
    out->is_extended |= out->group != mask;
    return is_known && !reader.bad;
}

static uint32_t nfs4_bits(uint32_t mask)
{
    return (mask & MAY_READ ? 4 : 0) | (mask & MAY_WRITE ? 2 : 0) | (mask & MAY_EXECUTE ? 1 : 0);
}

/* The first entry that mentions a permission decides it. */
static bool read_nfs4(struct span value, struct ceiling *out)
{
    struct reader reader = reader_of(value);
    uint32_t group_allowed = 0, others_allowed = 0, group_denied = 0, others_denied = 0;
    for (uint32_t count = be32toh(reader_u32(&reader)); count > 0 && !reader.bad; count--) {
        uint32_t type = be32toh(reader_u32(&reader)), flags = be32toh(reader_u32(&reader));
        uint32_t bits = nfs4_bits(be32toh(reader_u32(&reader)));
        struct span who = reader_span(&reader, be32toh(reader_u32(&reader)));
        reader_span(&reader, -who.size & 3);
        bool is_owner = span_equal(who, span_of_string("OWNER@"));
        bool is_group = span_equal(who, span_of_string("GROUP@"));
        bool is_everyone = span_equal(who, span_of_string("EVERYONE@"));
        out->is_extended |= !(is_owner || is_group || is_everyone) || (flags & FLAGS_INHERIT);
        if (is_owner || (flags & FLAG_INHERIT_ONLY)) {
            continue;
        }
        if (type == TYPE_DENY) {
            group_denied |= bits;
            others_denied |= is_group ? 0 : bits;
        } else if (type == TYPE_ALLOW) {
            group_allowed |= is_group || is_everyone ? bits & ~group_denied : 0;
            others_allowed |= is_everyone ? bits & ~others_denied : 0;
        }
    }
    out->group = group_allowed;
    out->others = others_allowed;
    return !reader.bad;
}

bool source_acl_is_named(const char *name)
{
    return strcmp(name, POSIX_ACCESS) == 0 || strcmp(name, POSIX_DEFAULT) == 0 ||
           strcmp(name, NFS4) == 0;
}

bool source_acl_narrow(const char *name, struct span value, uint32_t *mode)
{
    struct ceiling ceiling = { .group = ALL, .others = ALL };
    if (value.size == 0) {
        return false;
    }
    if (strcmp(name, POSIX_DEFAULT) == 0) { /* it applies only to files that are created later */
        return true;
    }
    if (!(strcmp(name, NFS4) == 0 ? read_nfs4(value, &ceiling)
                                  : read_posix(value, *mode, &ceiling))) {
        ceiling = (struct ceiling){ .is_extended = true };
    }
    if (ceiling.is_extended) {
        *mode &= ~(uint32_t)077 | ceiling.group << GROUP_SHIFT | ceiling.others;
    }
    return ceiling.is_extended;
}
