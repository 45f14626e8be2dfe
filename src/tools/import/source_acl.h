/* Decides what becomes of a file's access control list, which Cairn cannot store.
 *
 * With an ACL, the group bits of the mode are its mask, and not the group's permissions. A copy of
 * the mode alone would give the group what only a named user had. An ACL can also deny a named user
 * what all others may do. So the mode is narrowed until nobody gains access. Pure functions. */
#ifndef TOOLS_SOURCE_ACL_H
#define TOOLS_SOURCE_ACL_H

#include "base/bytes.h"

/* Whether the extended attribute with this name holds an ACL. */
bool source_acl_is_named(const char *name);
/* Returns false if the attribute's value says no more than the mode. Otherwise it clears the bits
 * of *mode that would give someone more access. For an ACL that it cannot parse, those are all bits
 * of the group and of others. */
bool source_acl_narrow(const char *name, struct span value, uint32_t *mode);

#endif
