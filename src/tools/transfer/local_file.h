/* Reads, writes and syncs files on the machine where the command runs, and reports their errors.
 *
 * The backup modules and `cairn export` call local_file_fail directly after a failed system call,
 * while errno is still set. It writes the text into the caller's `err` and prints nothing. */
#ifndef TOOLS_LOCAL_FILE_H
#define TOOLS_LOCAL_FILE_H

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/err.h"

#define LOCAL_FILE_FULL "the local disk is full, not the cluster's: "

static inline bool local_file_lacks_room(int error)
{
    return error == ENOSPC || error == EDQUOT;
}

/* Describes errno as "DOING PATH: REASON" and returns ERR_IO. A full disk is ERR_IO too:
 * ERR_DISK_FULL and its exit code 5 tell a script that the cluster is unavailable. */
static inline int local_file_fail(struct err *err, const char *path, const char *doing)
{
    if (local_file_lacks_room(errno)) {
        return err_set(err, ERR_IO, LOCAL_FILE_FULL "%s %s: %s", doing, path, strerror(errno));
    }
    return err_set(err, ERR_IO, "%s %s: %s", doing, path, strerror(errno));
}

/* Whether local_file_fail has described a lack of space. */
static inline bool local_file_is_full(const struct err *err)
{
    return err->code == ERR_IO && strstr(err->text, LOCAL_FILE_FULL) != NULL;
}

/* These make the names in a directory durable: in the given one, or in the one that contains
 * `path`. They return 0 or ERR_IO. */
int local_file_sync_directory(const char *directory, struct err *err);
int local_file_sync_parent(const char *path, struct err *err);

/* Gives a new file the owner and group of the one that it replaces, as far as the user and the file
 * system allow, and returns the mode that it should get. That is the old one, but if the group
 * could not be kept, the new group gets only the rights of others. */
mode_t local_file_inherit(int fd, const struct stat *old);

/* Writes all bytes. Returns false with errno. */
bool local_file_write(int fd, struct span bytes);
/* Appends the rest of the file to `out`. Returns false with errno. */
bool local_file_read(int fd, struct buf *out);

#endif
