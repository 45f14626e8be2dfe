/* The records behind hard links. A hard link (a "name" in identifiers) is a record that refers to a
 * linked inode (a "content"), which holds the file's data. client/features/names.c maintains these
 * records, and docs/internals/architecture.md describes the design.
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
 * one, cannot destroy it. */
#ifndef BASE_NAME_H
#define BASE_NAME_H

#include "base/attributes.h"

#define NAME_VERSION (1ull << 63)

enum {
    NAME_MODE = 0150000, /* a file type that stat(2) does not use */
    NAME_MODE_MASK = 0170000,
    NAME_TYPE_SHIFT = 12,
};

static inline bool attributes_are_name(const struct attributes *attributes)
{
    return (attributes->mode & NAME_MODE_MASK) == NAME_MODE && (attributes->mask & ATTRIBUTE_MODE);
}

#endif
