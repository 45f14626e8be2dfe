/* Keeps a grant from covering the siblings of a directory by accident.
 *
 * The cluster stores a grant as a prefix of keys, so the grant "team1" also covers team10/. The
 * nodes rely on that: they take a grant on a prefix for a grant on all longer keys. So there is no
 * grant for exactly one key, and the command line decides which prefix to store. */
#ifndef TOOLS_USER_GRANTS_H
#define TOOLS_USER_GRANTS_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"

/* Whether the prefix ends in a name, which longer names can continue. The empty prefix does not,
 * nor does one that ends with a separator, such as team1/ or user:. */
bool user_grants_ends_in_name(struct span prefix);

/* For the value `name` of --read or --write (`option`) that ends in a name. Returns 0 if it is a
 * directory and nothing else. Otherwise prints the possible spellings, and returns an exit code. */
int user_grants_check_directory(struct ctl *ctl, const char *option, const char *name);

/* Looks for a key that begins with `name`, but is neither that key nor in that directory. Returns 1
 * and appends the key to *out, 0 if there is none, or an error. `name` must end in a name. */
int user_grants_find_sibling(struct ctl *ctl, struct span name, struct buf *out);

#endif
