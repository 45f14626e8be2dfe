/* The files of the rescue directory. Private to rescuer.c, whose thread waits for the disk here. */
#ifndef FUSE_RESCUE_DIRECTORY_H
#define FUSE_RESCUE_DIRECTORY_H

#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/list.h"

struct rescue_range {
    uint64_t offset, size;
    void *bytes;             /* or NULL */
    struct spill_slot *slot; /* or NULL; without both, the range is zeroes */
};

struct rescue {
    struct list link;
    char *path; /* as it is */
    char *text; /* the path with control characters and backslashes as \0ooo */
    char *reason;
    uid_t user; /* who wrote it */
    uint64_t size;
    uint64_t time_us; /* wall clock */
    struct rescue_range *ranges;
    size_t range_count, range_capacity;
    uint64_t data_bytes; /* in the ranges that are not zeroes */
    bool has_failed;
    struct rescue_receipt *receipt; /* a reference; or NULL */
};

struct rescue_directory {
    char *path; /* absolute, and without symbolic links when it was chosen */
    uint64_t bytes_max;
    dev_t mount_device; /* 0: unknown */
    bool is_default;    /* then it must not be in any FUSE mount, which may share the outage */
};

/* The error of a version that would exceed bytes_max. */
extern const char rescue_directory_full[];

/* Resolves the part of `path` that exists. Returns a string to free, or NULL with errno. */
char *rescue_directory_resolve(const char *path);
/* Returns why the directory cannot be used, or NULL. It need not exist. */
const char *rescue_directory_check(const struct rescue_directory *directory);
/* Returns the number of saved versions. */
unsigned rescue_directory_count(const struct rescue_directory *directory);
/* Makes the directory if necessary, and saves the version durably under `name`. Returns NULL, or why
 * nothing was saved. */
const char *rescue_directory_save(const struct rescue_directory *directory,
                                  const struct rescue *rescue, char name[NAME_MAX + 1]);

#endif
