/* Translates a path on a Cairn mount to a key. Nothing here prints, or connects to a cluster. */
#ifndef TOOLS_MOUNT_PATH_H
#define TOOLS_MOUNT_PATH_H

#include <stdbool.h>
#include <stdio.h>
#include <sys/types.h>

#include "fsformat/mount_source.h"
#include "client/cairn.h"
#include "host/mountinfo.h"

enum mount_path_kind {
    MOUNT_PATH_FILE,      /* anything but a directory */
    MOUNT_PATH_DIRECTORY, /* also an absent one, if the path ends in "/", "." or ".." */
    MOUNT_PATH_ABSENT,    /* only history can tell whether it was a file or a directory */
};

struct mount_path {
    const struct mountinfo_entry *mount; /* borrowed from the table */
    /* The mount's endpoints. They are the word of mount->owner: send no credentials there unless
     * that is root or the caller. */
    char endpoints[MOUNT_SOURCE_BYTES_MAX];
    enum mount_path_kind kind;
    /* The key. For a directory it is the prefix of its keys, which is empty for the whole cluster.
     * A NUL follows it, but it can also contain one. There is room to append a slash. */
    char key[CAIRN_KEY_BYTES_MAX + 2];
    size_t key_size;
};

enum mount_path_status {
    MOUNT_PATH_OK,
    MOUNT_PATH_ELSEWHERE, /* the path is not on a Cairn mount */
    /* In these cases it is on one, and only `mount` and `endpoints` are set: */
    MOUNT_PATH_UNREADABLE,     /* a directory on the way cannot be read; errno says why */
    MOUNT_PATH_UNKNOWN_PREFIX, /* it does not answer, and the mount table hides its source */
    MOUNT_PATH_IN_PAST,        /* it is inside .cairn-snap or .cairn-history */
    MOUNT_PATH_NO_KEY,         /* no key has this path; it may be too long */
};

/* Translates an absolute path, or one relative to the working directory. Neither has to exist.
 * Symbolic links are followed, except for a last component on a Cairn mount, which is a key itself.
 * Blocks while a file system on the way does not answer. */
enum mount_path_status mount_path_find(const struct mountinfo *table, const char *path,
                                       struct mount_path *out);

/* Whether the working directory is on a mount with `is_cairn`. Touches no mount. */
bool mount_path_has_working_directory(const struct mountinfo *table);
/* The same for the text of an absolute path, or else for the working directory. */
bool mount_path_begins_on_mount(const struct mountinfo *table, const char *path);

/* Whether the text begins with "HOST:PORT", as a SOURCE does and a name from `-o fsname` does not. */
bool mount_path_is_source(const char *text);
/* Whether the mount's line has ":/PREFIX", and so does not show the endpoints. */
bool mount_path_hides_endpoints(const struct mountinfo_entry *mount);

/* Asks a mount for its cluster's id, in hexadecimal. Returns false if it does not answer. */
bool mount_path_cluster(const struct mountinfo_entry *mount, char *out, size_t room);

/* The reason for a status other than MOUNT_PATH_OK, for messages. Call it before errno changes. */
const char *mount_path_status_text(enum mount_path_status status);

#endif
