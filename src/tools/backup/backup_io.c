/* See backup_io.h. */
#include "tools/backup/backup_io.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <pwd.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/transfer/local_file.h"

/* --- Files */

/* Whether root is about to create a file among the backups of another user. That is the directory's
 * owner, or in a directory that root shares with a group, the owner of the lock file. */
static bool is_for_other_user(const char *path, int flags, struct stat *owned)
{
    if (!(flags & O_CREAT) || geteuid() != 0) {
        return false;
    }
    char *copy = mem_strdup(path);
    const char *directory = dirname(copy);
    char *lock = mem_printf("%s/lock", directory);
    bool is_known = stat(directory, owned) == 0;
    if (is_known && owned->st_uid == 0 && !(owned->st_mode & S_IWOTH)) {
        is_known = lstat(lock, owned) == 0;
    }
    mem_free(lock);
    mem_free(copy);
    return is_known && owned->st_uid != 0;
}

int backup_io_open(const char *path, int flags)
{
    struct stat owned;
    if (!is_for_other_user(path, flags, &owned)) {
        return open(path, flags | O_CLOEXEC, 0600);
    }
    /* Only a new file is given away: that user could have linked the name to any file. */
    int fd = open(path, flags | O_CLOEXEC | O_EXCL, 0600);
    if (fd < 0) {
        return errno == EEXIST ? open(path, flags | O_CLOEXEC | O_NOFOLLOW, 0600) : -1;
    }
    /* Other errors mean that root cannot choose owners here, as on NFS with root_squash. */
    if (fchown(fd, owned.st_uid, owned.st_gid) != 0 && errno == EDQUOT) {
        close(fd);
        unlink(path);
        errno = EDQUOT;
        return -1;
    }
    return fd;
}

int backup_io_close(int fd)
{
    return close(fd);
}

ssize_t backup_io_pread(int fd, void *out, size_t size, uint64_t offset)
{
    return pread(fd, out, size, (off_t)offset);
}

ssize_t backup_io_write(int fd, const void *bytes, size_t size)
{
    return write(fd, bytes, size);
}

int backup_io_fsync(int fd)
{
    if (fsync(fd) != 0) {
        return -1;
    }
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    return 0;
}

int backup_io_fallocate(int fd, uint64_t size)
{
    return fallocate(fd, 0, 0, (off_t)size);
}

int backup_io_fstat(int fd, struct stat *out)
{
    return fstat(fd, out);
}

int backup_io_flock(int fd, int operation)
{
    return flock(fd, operation);
}

/* --- Names */

int backup_io_stat(const char *path, struct stat *out)
{
    return stat(path, out);
}

int backup_io_rename(const char *from, const char *to)
{
    return rename(from, to);
}

int backup_io_unlink(const char *path)
{
    return unlink(path);
}

int backup_io_mkdir(const char *path)
{
    if (mkdir(path, 0700) != 0) {
        return -1;
    }
    /* Any other user's directory is no reason to let that user read all keys. */
    const struct passwd *service = geteuid() == 0 ? getpwnam(BACKUP_SERVICE_USER) : NULL;
    int fd = service ? open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC) : -1;
    if (fd < 0) {
        return 0;
    }
    struct stat parent;
    bool is_its = fstatat(fd, "..", &parent, 0) == 0 && parent.st_uid == service->pw_uid;
    bool has_failed = is_its && fchown(fd, service->pw_uid, service->pw_gid) != 0 && errno != EPERM;
    close(fd);
    return has_failed ? -1 : 0;
}

uint64_t backup_io_free_bytes(const char *directory)
{
    struct statvfs disk;
    return statvfs(directory, &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : 0;
}

char **backup_io_list(const char *directory)
{
    DIR *listing = opendir(directory);
    if (!listing) {
        return NULL;
    }
    char **names = NULL;
    size_t count = 0, capacity = 0;
    int error = 0;
    for (bool is_done = false; !is_done; count++) {
        if (count == capacity) {
            capacity = 2 * capacity + 16;
            names = (char **)mem_realloc((void *)names, capacity * sizeof *names);
        }
        errno = 0;
        const struct dirent *entry = readdir(listing);
        error = errno;
        is_done = entry == NULL;
        names[count] = entry ? mem_strdup(entry->d_name) : NULL;
    }
    closedir(listing);
    if (error != 0) {
        backup_io_list_free(names);
        errno = error;
        return NULL;
    }
    return names;
}

void backup_io_list_free(char **names)
{
    for (char **name = names; name && *name; name++) {
        mem_free(*name);
    }
    mem_free((void *)names);
}

int backup_io_sync_directory(const char *directory, struct err *err)
{
    return local_file_sync_directory(directory, err);
}

int backup_io_sync_parent(const char *path, struct err *err)
{
    return local_file_sync_parent(path, err);
}

/* --- Time */

static uint64_t read_clock_us(clockid_t clock)
{
    struct timespec time;
    clock_gettime(clock, &time);
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
}

uint64_t backup_io_wall_us(void)
{
    return read_clock_us(CLOCK_REALTIME);
}

uint64_t backup_io_monotonic_us(void)
{
    return read_clock_us(CLOCK_MONOTONIC);
}

void backup_io_sleep_us(uint64_t us)
{
    struct timespec time = { (time_t)(us / 1000000), (long)(us % 1000000 * 1000) };
    nanosleep(&time, NULL);
}
