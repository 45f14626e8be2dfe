/* The records behind hard links. A hard link (a "name" in identifiers) is a record that refers to a
 * linked inode (a "content"), which holds the file's data. client/files/names.c maintains these
 * records.
 *
 *   .cairn-links/NUMBER          the linked inode: the file's value and attributes
 *   .cairn-links/NUMBER.names    the link count, as decimal text
 *
 * NUMBER has 16 hexadecimal digits. A hard link has no value. Its uid and gid hold the high and low
 * half of NUMBER. Its mode is NAME_MODE plus the file type of the inode (S_IFMT >>
 * NAME_TYPE_SHIFT), so a directory listing knows the type without reading the inode.
 *
 * A write to a hard link is intended for the inode, unless it has a condition on the link's own
 * version, which is marked by adding NAME_VERSION. Nodes refuse all other writes to a hard link
 * with ERR_LINKED. So a client that does not support hard links, or does not know that this key is
 * one, cannot destroy it.
 *
 * A version is unique only within one record, and a key can show the versions of several: its own,
 * and those of each inode that it links to. The mount must not confuse them, so its handle adds an
 * offset to the version of an inode that it reaches through a link, and subtracts it from a condition
 * (client/file_access.h). Other handles show the stored version.
 *
 *   below 2^52     a stored version (docs/internals/decisions.md says why it stays there)
 *   below 2^62     an inode's version with the offset, which depends on NUMBER
 *   from 2^63      a link's own version
 *
 * With their offsets, versions of two inodes are equal with a probability of 2^-48.
 *
 * A scan skips .cairn-links/ unless it starts there, so a DELETE of many rows cannot remove an
 * inode that still has links.
 *
 * All links show the inode's version, and --if-version refers to it. It continues from the version
 * of the file that was first linked. A key that becomes a link to another file (`ln`, `mv`) shows
 * that file's version, which may be lower than its earlier one, or by chance the same. The history
 * log shows the link's own version for the creation of a link.
 *
 * A watch on a link reports when the link is created, removed or pointed at another inode. A write
 * to the inode is reported under the inode's key. Reporting it under every link would require a
 * list of links in each inode and a write to each link. */
#ifndef BASE_NAME_H
#define BASE_NAME_H

#include "base/attributes.h"
#include "base/hash.h"

#define NAME_VERSION (1ull << 63)
#define NAME_OFFSET_MIN (1ull << 52)
#define NAME_NO_VERSION (1ull << 62) /* no record has it */

enum {
    NAME_MODE = 0150000, /* a file type that stat(2) does not use */
    NAME_MODE_MASK = 0170000,
    NAME_TYPE_SHIFT = 12,
};

static inline bool attributes_are_name(const struct attributes *attributes)
{
    return (attributes->mode & NAME_MODE_MASK) == NAME_MODE && (attributes->mask & ATTRIBUTE_MODE);
}

static inline uint64_t name_offset(uint64_t number)
{
    return NAME_OFFSET_MIN + (hash_u64(number) >> 16);
}

/* Adds an offset, which may be 0, to an inode's stored version. 0 (absent) stays 0. */
static inline uint64_t name_version_at_link(uint64_t offset, uint64_t stored)
{
    return stored != 0 ? stored + offset : 0;
}

/* Returns whether the version has an offset. */
static inline bool name_is_version_at_link(uint64_t version)
{
    return version >= NAME_OFFSET_MIN && version < NAME_NO_VERSION;
}

/* The inverse of name_version_at_link. The version of another record gives one that the inode does
 * not have. */
static inline uint64_t name_version_at_inode(uint64_t offset, uint64_t shown)
{
    return shown == 0 || offset == 0                   ? shown
           : shown > offset && shown < NAME_NO_VERSION ? shown - offset
                                                       : NAME_NO_VERSION;
}

#endif
