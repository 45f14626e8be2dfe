/* A mirror is a local directory that holds keys as files, with the names that a mount shows
 * (src/fsformat/mapping.h). Files are replaced by rename, so readers and inotify see either the old or the
 * new content. Files from other programs are left alone: a journal in the directory lists the files
 * that the mirror owns.
 *
 * A key cannot escape the directory, because symbolic links in a path are never followed.
 *
 * ctl_sync.c opens the mirror, and mirror_feed.c passes each change of the watch to mirror_put or
 * mirror_delete, which only borrow the change. The journal is locked until mirror_close frees the
 * mirror, so only one process can use a directory. After a failure or a crash, a full pass from
 * mirror_begin to mirror_end brings the directory up to date again. */
#ifndef TOOLS_MIRROR_H
#define TOOLS_MIRROR_H

#include <sys/types.h>

#include "client/cairn.h"
#include "tools/transfer/large_copy.h"

struct mirror;

struct mirror_options {
    bool takes_over; /* replace conflicting files from other programs */
    bool has_reload; /* the caller runs a command after changes, the *reload* */
};

/* Opens a mirror, and creates the directory if necessary. `prefix` is stripped from all keys; it is
 * "" or ends in '/'. On failure, returns NULL and writes a message to error_text (256 bytes). */
struct mirror *mirror_open(const char *directory, const char *prefix, struct mirror_options options,
                           char *error_text);
void mirror_close(struct mirror *mirror);

/* These functions and mirror_end return 1 if the directory changed, 0 if it did not, and -1 on
 * failure. Failures and skipped files are reported on stderr, except an error in large->status.
 * The value is in the change if `large` is NULL. */
int mirror_put(struct mirror *mirror, const struct cairn_change *change, struct large_copy *large);
int mirror_delete(struct mirror *mirror, const void *key, size_t key_size);
/* Pass every existing key to mirror_put between these two calls. mirror_end then removes the owned
 * files of all other keys. If the disk has no room for a key, the pass goes on, and mirror_end fails.
 * It reports nothing if its removals may have made room, and mirror_needs_pass is then true. */
void mirror_begin(struct mirror *mirror);
int mirror_end(struct mirror *mirror);
/* Whether the last pass has left out a key for that reason. */
bool mirror_has_lacked_room(const struct mirror *mirror);

/* Whether the directory exists in which the key's file belongs. For a marker, that is its own. */
bool mirror_has_directory(struct mirror *mirror, struct span key);
/* Sets the closed bits (privacy.h) that result from the directories above the prefix. */
void mirror_set_above(struct mirror *mirror, mode_t closed);
/* Whether files need other modes, because the original of a directory that the mirror does not own
 * has been opened or closed (mirror_modes.h). The next full pass sets them. See also mirror_end. */
bool mirror_needs_pass(const struct mirror *mirror);

/* Whether this or an earlier process has changed the directory since the last mirror_note_reload. */
bool mirror_owes_reload(const struct mirror *mirror);
void mirror_note_reload(struct mirror *mirror);

/* Whether the mirror has files, and is known to have them from another cluster than the one with
 * this id (file_access_cluster). */
bool mirror_is_from_other(const struct mirror *mirror, const char *cluster);
/* Records where the files come from. Returns 0, or prints an error and returns -1. */
int mirror_set_cluster(struct mirror *mirror, const char *cluster);

#endif
