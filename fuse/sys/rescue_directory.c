/* See rescue_directory.h. A version is two files: NAME has the bytes, and NAME.info says what they
 * are. Several mounts may share the directory, and exclude each other by flock.
 *
 * Invariants:
 * R1. No symbolic link is followed, and no existing file is changed or removed.
 * R2. The directory belongs to this user, and nobody else may write to it.
 * R3. NAME appears only after both files are complete and durable.
 */
#include "rescue_directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "host.h"
#include "spill.h"

enum {
    STAMP_BYTES = sizeof "20260101T000000Z-01234567-" - 1,
    PATH_BYTES_MAX = 160, /* of a name; some file systems allow less than NAME_MAX */
    BLOCK_BYTES = 4096,
};

const char rescue_directory_full[] = "the directory would exceed rescue_max";

/* --- The directory */

char *rescue_directory_resolve(const char *path)
{
    char *resolved = realpath(path, NULL);
    if (resolved != NULL || errno != ENOENT || path[0] == 0 || strcmp(path, ".") == 0) {
        return resolved;
    }
    const char *slash = strrchr(path, '/'), *name = slash != NULL ? slash + 1 : path;
    if (strcmp(name, "..") == 0) {
        return NULL;
    }
    char *above = slash == NULL ? mem_strdup(".")
                                : mem_printf("%.*s", slash == path ? 1 : (int)(slash - path), path);
    char *parent = rescue_directory_resolve(above);
    mem_free(above);
    if (parent == NULL || name[0] == 0 || strcmp(name, ".") == 0) {
        return parent;
    }
    resolved = mem_printf("%s/%s", parent[1] != 0 ? parent : "", name);
    free(parent);
    return resolved;
}

/* Makes the entries of a directory durable. `fd` may be opened with O_PATH. */
static bool flush_directory(int fd)
{
    int readable = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_flushed = readable >= 0 && fsync(readable) == 0;
    if (readable >= 0) {
        close(readable);
    }
    return is_flushed;
}

/* Closes `parent`. Returns -1 with errno if that fails. */
static int descend(int parent, const char *name, bool creates)
{
    int flags = O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC; /* R1 */
    int fd = openat(parent, name, flags);
    if (fd < 0 && errno == ENOENT && creates &&
        (mkdirat(parent, name, 0700) == 0 || errno == EEXIST)) {
        flush_directory(parent); /* fails if it is not readable */
        fd = openat(parent, name, flags);
    }
    int error = errno;
    close(parent);
    errno = error;
    return fd;
}

static bool is_in_mount(const struct rescue_directory *directory, int fd)
{
    struct stat found;
    struct statfs system;
    return (fstat(fd, &found) == 0 && found.st_dev == directory->mount_device) ||
           (directory->is_default && fstatfs(fd, &system) == 0 &&
            system.f_type == FUSE_SUPER_MAGIC);
}

static const char *refuse_owner(int fd)
{
    struct stat found;
    if (fstat(fd, &found) != 0) {
        return strerror(errno);
    }
    return found.st_uid != geteuid()             ? "the directory belongs to another user"
           : found.st_mode & (S_IWGRP | S_IWOTH) ? "other users may write to the directory"
                                                 : NULL;
}

/* Returns NULL or an error's text. *out is then NULL if the directory is missing and not created. */
static const char *open_directory(const struct rescue_directory *directory, bool creates, DIR **out)
{
    char *names = mem_strdup(directory->path), *rest = NULL;
    const char *error = NULL;
    int fd = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    *out = NULL;
    for (const char *name = strtok_r(names, "/", &rest); name != NULL && fd >= 0 && error == NULL;
         name = strtok_r(NULL, "/", &rest)) {
        fd = descend(fd, name, creates);
        error = fd >= 0 && is_in_mount(directory, fd) ? "the directory is inside a mount" : NULL;
    }
    int failure = errno;
    mem_free(names);
    if (fd < 0) {
        return failure == ENOENT && !creates ? NULL : strerror(failure);
    }
    error = error != NULL ? error : refuse_owner(fd); /* R2 */
    int readable = error == NULL ? openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    *out = readable >= 0 ? fdopendir(readable) : NULL;
    error = error == NULL && *out == NULL ? strerror(errno) : error;
    if (readable >= 0 && *out == NULL) {
        close(readable);
    }
    close(fd);
    return error;
}

const char *rescue_directory_check(const struct rescue_directory *directory)
{
    DIR *listing;
    const char *error = open_directory(directory, false, &listing);
    if (listing != NULL) {
        closedir(listing);
    }
    return error;
}

static bool is_saved_name(const char *name)
{
    return strlen(name) >= STAMP_BYTES && strspn(name, "0123456789") == 8 && name[8] == 'T' &&
           name[15] == 'Z' && name[STAMP_BYTES - 1] == '-';
}

/* Returns the disk space of the saved files. Sets *count to the number of versions. */
static uint64_t measure(DIR *listing, unsigned *count)
{
    uint64_t bytes = 0;
    unsigned files = 0;
    for (const struct dirent *entry; (entry = readdir(listing)) != NULL;) {
        struct stat file;
        if (is_saved_name(entry->d_name) &&
            fstatat(dirfd(listing), entry->d_name, &file, AT_SYMLINK_NOFOLLOW) == 0) {
            bytes += (uint64_t)file.st_blocks * 512;
            files++;
        }
    }
    *count = (files + 1) / 2;
    return bytes;
}

unsigned rescue_directory_count(const struct rescue_directory *directory)
{
    DIR *listing;
    unsigned count = 0;
    if (open_directory(directory, false, &listing) == NULL && listing != NULL) {
        measure(listing, &count);
        closedir(listing);
    }
    return count;
}

/* --- One version */

static bool is_whole(const struct rescue *rescue)
{
    uint64_t known = 0;
    for (size_t i = 0; i < rescue->range_count; i++) {
        known += rescue->ranges[i].size;
    }
    return known == rescue->size;
}

/* The name ends with the end of the path, so that it keeps the extension. Bytes that a terminal or
 * a shell would act on become underscores. */
static void make_name(const struct rescue *rescue, char name[NAME_MAX + 1])
{
    time_t seconds = (time_t)(rescue->time_us / 1000000);
    struct tm utc;
    size_t used = strftime(name, NAME_MAX, "%Y%m%dT%H%M%SZ", gmtime_r(&seconds, &utc));
    used +=
        (size_t)snprintf(name + used, NAME_MAX - used, "-%08" PRIx32 "-", (uint32_t)host_random());
    size_t size = strlen(rescue->path);
    for (size_t at = size > PATH_BYTES_MAX ? size - PATH_BYTES_MAX : 0; at < size;) {
        const uint8_t *next = (const uint8_t *)rescue->path + at;
        size_t count = span_utf8_size(span_of(next, size - at));
        bool is_plain = count == 1 ? (*next >= '0' && *next <= '9') ||
                                         ((*next | 0x20) >= 'a' && (*next | 0x20) <= 'z') ||
                                         strchr("+,-.@%", *next) != NULL
                                   : count > 1 && !(next[0] == 0xc2 && next[1] <= 0xa0);
        memcpy(name + used, is_plain ? next : (const uint8_t *)"_", is_plain ? count : 1);
        used += is_plain ? count : 1;
        at += count > 0 ? count : 1;
    }
    snprintf(name + used, NAME_MAX + 1 - used, "%s", is_whole(rescue) ? "" : ".partial");
}

static bool write_all(int fd, const uint8_t *bytes, size_t size, uint64_t offset)
{
    for (size_t done = 0; done < size;) {
        ssize_t count = pwrite(fd, bytes + done, size - done, (off_t)(offset + done));
        if (count < 0 && errno != EINTR) {
            return false;
        }
        done += count > 0 ? (size_t)count : 0;
    }
    return true;
}

static bool write_bytes(int fd, const struct rescue *rescue)
{
    uint8_t *copy = mem_alloc(SPILL_SLOT_BYTES);
    bool is_written = true;
    for (size_t i = 0; is_written && i < rescue->range_count; i++) {
        const struct rescue_range *range = &rescue->ranges[i];
        if (range->slot != NULL) {
            errno = EIO; /* for a short read */
            is_written = spill_get(range->slot, copy, range->size) &&
                         write_all(fd, copy, range->size, range->offset);
        } else if (range->bytes != NULL) {
            is_written = write_all(fd, range->bytes, range->size, range->offset);
        }
    }
    mem_free(copy);
    return is_written && ftruncate(fd, (off_t)rescue->size) == 0;
}

static bool write_info(int fd, const struct rescue *rescue)
{
    bool is_written = dprintf(fd, "path %s\nreason %s\nsize %" PRIu64 "\n", rescue->text,
                              rescue->reason, rescue->size) > 0;
    for (size_t i = 0; is_written && i < rescue->range_count;) {
        uint64_t start = rescue->ranges[i].offset, end = start;
        for (; i < rescue->range_count && rescue->ranges[i].offset == end; i++) {
            end += rescue->ranges[i].size;
        }
        is_written = dprintf(fd, "range %" PRIu64 " %" PRIu64 "\n", start, end - start) > 0;
    }
    return is_written;
}

/* Returns 0, or an errno and leaves no file. */
static int write_file(int directory, const char *name, const struct rescue *rescue,
                      bool (*fill)(int fd, const struct rescue *rescue))
{
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600); /* R1 */
    if (fd < 0) {
        return errno;
    }
    int error = fchmod(fd, 0600) == 0 && fill(fd, rescue) && fsync(fd) == 0 ? 0 : errno;
    error = close(fd) != 0 && error == 0 ? errno : error;
    if (error != 0) {
        unlinkat(directory, name, 0);
    }
    return error;
}

/* Creating NAME.info reserves the name. */
static int write_version(int directory, const char *name, const struct rescue *rescue)
{
    char *info = mem_printf("%s.info", name);
    char *unfinished = mem_printf("%s.unfinished", name);
    int error = write_file(directory, info, rescue, write_info);
    if (error == 0) {
        error = write_file(directory, unfinished, rescue, write_bytes);
        if (error == 0 && (renameat(directory, unfinished, directory, name) != 0 || /* R3 */
                           fsync(directory) != 0)) {
            error = errno;
            unlinkat(directory, unfinished, 0);
            unlinkat(directory, name, 0);
        }
        if (error != 0) {
            unlinkat(directory, info, 0);
        }
    }
    mem_free(info);
    mem_free(unfinished);
    return error;
}

/* Other users who may read the directory could hold its lock for ever, so the mount then does not
 * wait. Without the lock, two mounts can only overshoot the bound. */
static void lock_directory(int directory)
{
    struct stat found;
    bool is_private = fstat(directory, &found) == 0 && !(found.st_mode & (S_IRGRP | S_IROTH));
    flock(directory, is_private ? LOCK_EX : LOCK_EX | LOCK_NB);
}

const char *rescue_directory_save(const struct rescue_directory *directory,
                                  const struct rescue *rescue, char name[NAME_MAX + 1])
{
    DIR *listing;
    unsigned count;
    const char *error = open_directory(directory, true, &listing);
    if (error != NULL || listing == NULL) {
        return error != NULL ? error : strerror(ENOENT);
    }
    lock_directory(dirfd(listing));
    uint64_t needed = rescue->data_bytes + 2 * (uint64_t)BLOCK_BYTES;
    /* The first version may have any size, because nobody could make room for it. */
    if (measure(listing, &count) + needed > directory->bytes_max && count > 0) {
        error = rescue_directory_full;
    } else {
        make_name(rescue, name);
        int failure = write_version(dirfd(listing), name, rescue);
        error = failure != 0 ? strerror(failure) : NULL;
    }
    closedir(listing);
    return error;
}
