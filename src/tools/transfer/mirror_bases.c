/* See mirror_bases.h. */
#include "tools/transfer/mirror_bases.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/hash.h"
#include "tools/transfer/local_file.h"

#define DIRECTORY ".cairn-sync-chunks%+"

enum { NAME_BYTES = 17, STAMP_BYTES = 32 };

/* Returns -1 if the directory is missing. A file keeps its record when it moves to "PATH/%V". */
static int open_directory(int root, const char *path, char name[NAME_BYTES])
{
    size_t size = strlen(path);
    size -= size > 3 && strcmp(path + size - 3, "/%V") == 0 ? 3 : 0;
    snprintf(name, NAME_BYTES, "%016" PRIx64, hash_key(0, span_of(path, size)));
    return openat(root, DIRECTORY, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
}

static int open_record(int root, const char *path, int flags)
{
    char name[NAME_BYTES];
    int directory = open_directory(root, path, name);
    if (directory < 0) {
        return -1;
    }
    int fd = openat(directory, name, flags | O_NOFOLLOW | O_CLOEXEC, 0600);
    close(directory);
    return fd;
}

static struct span pack_stamp(const struct stat *file, uint8_t out[STAMP_BYTES])
{
    put_u64(out, file->st_ino);
    put_u64(out + 8, (uint64_t)file->st_size);
    put_u64(out + 16, (uint64_t)file->st_mtim.tv_sec);
    put_u64(out + 24, (uint64_t)file->st_mtim.tv_nsec);
    return span_of(out, STAMP_BYTES);
}

struct span mirror_bases_find(int root, const char *path, const struct stat *file,
                              struct buf *memory)
{
    uint8_t stamp[STAMP_BYTES];
    int fd = open_record(root, path, O_RDONLY);
    if (fd < 0) {
        return span_of(NULL, 0);
    }
    bool is_valid =
        local_file_read(fd, memory) && span_has_prefix(buf_span(memory), pack_stamp(file, stamp));
    close(fd);
    return is_valid ? span_of(memory->data + STAMP_BYTES, memory->size - STAMP_BYTES)
                    : span_of(NULL, 0);
}

/* A record that is cut short has no valid reference. */
void mirror_bases_store(int root, const char *path, const struct stat *file, struct span reference)
{
    uint8_t stamp[STAMP_BYTES];
    mirror_bases_forget(root, path);
    (void)mkdirat(root, DIRECTORY, 0700);
    int fd = open_record(root, path, O_WRONLY | O_CREAT | O_EXCL);
    if (fd >= 0) {
        (void)(local_file_write(fd, pack_stamp(file, stamp)) && local_file_write(fd, reference));
        close(fd);
    }
}

void mirror_bases_forget(int root, const char *path)
{
    char name[NAME_BYTES];
    int directory = open_directory(root, path, name);
    if (directory >= 0) {
        unlinkat(directory, name, 0);
        close(directory);
    }
}
