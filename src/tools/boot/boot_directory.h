/* A mount point: its path, its unit, what is mounted on it, and its protection. Nothing here
 * prints. Texts live in the arena of `files`. */
#ifndef TOOLS_BOOT_DIRECTORY_H
#define TOOLS_BOOT_DIRECTORY_H

#include <stdbool.h>

#include "tools/setup/setup_files.h"

/* Like realpath(3), but the path need not exist, and a mount on it may be dead or hung. Returns
 * NULL and sets errno after a failure. The other functions take such a path. */
const char *boot_directory_resolve(struct setup_files *files, const char *path);
/* Whether `path` is the directory, or lies below it. */
bool boot_directory_contains(const char *directory, const char *path);
/* The name that `systemd-escape --path --suffix` gives. */
const char *boot_directory_unit(struct setup_files *files, const char *path, const char *suffix);

struct boot_mounts {
    unsigned count;            /* of the mounts on the path itself, without an automount */
    const char *type, *source; /* of the last of them; else "" */
    const char *outer;         /* the mount point of a Cairn mount above the path; or NULL */
    bool has_automount;
};

/* Touches no mount. */
struct boot_mounts boot_directory_mounts(struct setup_files *files, const char *path);

/* Sets or clears the flag of `chattr +i`. Returns 0, EALREADY if it was so, or another errno. */
int boot_directory_protect(const char *path, bool is_protected);

#endif
