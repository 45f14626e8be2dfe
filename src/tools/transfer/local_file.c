/* See local_file.h. */
#include "tools/transfer/local_file.h"

#include <fcntl.h>
#include <libgen.h>
#include <unistd.h>

#include "base/mem.h"

/* EINVAL means that the file system has no way to sync the file. */
static int sync_path(const char *path, int (*sync_fd)(int), struct err *err)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool is_synced = fd >= 0 && (sync_fd(fd) == 0 || errno == EINVAL);
    int code = is_synced ? 0 : local_file_fail(err, path, "syncing");
    if (fd >= 0) {
        close(fd);
    }
    return code;
}

int local_file_sync_directory(const char *directory, struct err *err)
{
    return sync_path(directory, fsync, err);
}

int local_file_sync_parent(const char *path, struct err *err)
{
    char *copy = mem_strdup(path);
    const char *parent = dirname(copy);
    /* A user may be allowed to add files to a directory, but not to open it. */
    bool is_denied = access(parent, R_OK) != 0 && errno == EACCES;
    int code = is_denied ? sync_path(path, syncfs, err) : sync_path(parent, fsync, err);
    mem_free(copy);
    return code;
}

mode_t local_file_inherit(int fd, const struct stat *old)
{
    mode_t mode = old->st_mode & 0777;
    if (fchown(fd, old->st_uid, old->st_gid) != 0 && fchown(fd, (uid_t)-1, old->st_gid) != 0) {
        return (mode & 0707) | (mode & 0007) << 3;
    }
    return mode;
}

bool local_file_write(int fd, struct span bytes)
{
    for (size_t done = 0; done < bytes.size;) {
        ssize_t written = write(fd, bytes.data + done, bytes.size - done);
        if (written == 0 || (written < 0 && errno != EINTR)) {
            return false;
        }
        done += written > 0 ? (size_t)written : 0;
    }
    return true;
}

bool local_file_read(int fd, struct buf *out)
{
    enum { STEP_BYTES = 64 << 10 };
    ssize_t got;
    do {
        got = read(fd, buf_reserve(out, STEP_BYTES), STEP_BYTES);
        buf_commit(out, got > 0 ? (size_t)got : 0);
    } while (got > 0 || (got < 0 && errno == EINTR));
    return got == 0;
}
