/* Names: records that stand for another key's value, so that a file can have several names (hard links). docs/internals/architecture.md, "A file with several
 * names", says how it all fits; client/features/names.c keeps it so.
 *
 *   a name     mode: NAME_MODE, below it the file type of what it names (S_IFMT >> NAME_TYPE_SHIFT). uid and gid: the content's number, high and low
 *              half. No value. So whoever lists names knows what they name
 *   .cairn-links/NUMBER          the content: value and attributes of the file. The number in hexadecimal digits, 16
 *   .cairn-links/NUMBER.names    how many names it has, as text
 *
 * Whoever writes to a name means the content, but for conditions on the name's own version: those have NAME_VERSION added to it. Nodes refuse all other
 * writes to a name with ERR_LINKED, so that a client which doesn't know names, or hadn't heard of this one, destroys nothing. */
#ifndef BASE_NAME_H
#define BASE_NAME_H

#include "base/attributes.h"

#define NAME_VERSION (1ull << 63)

enum {
    NAME_MODE = 0150000, /* no type that stat(2) knows */
    NAME_MODE_MASK = 0170000,
    NAME_TYPE_SHIFT = 12,
};

static inline bool attributes_are_name(const struct attributes *attributes)
{
    return (attributes->mode & NAME_MODE_MASK) == NAME_MODE && (attributes->mask & ATTRIBUTE_MODE);
}

#endif
