/* The modification times of folders, which move when names in them come and go. */
#ifndef FUSE_FOLDER_TIME_H
#define FUSE_FOLDER_TIME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct cairn_meta;
struct inode;
struct mount;
struct folder_time;

enum { FOLDER_BUCKETS = 256 };

/* Zeroed: empty. */
struct folder_times {
    struct folder_time *buckets[FOLDER_BUCKETS];
    size_t count;
    unsigned request_count;
};

/* A name in this folder came or went just now. Returns at once; the cluster hears of it within a
 * second. */
void folder_time_move(struct mount *mount, const char *path, size_t path_size);
/* What is to be shown for a folder whose record (NULL: none) says record_us. */
uint64_t folder_time_shown(const struct mount *mount, const char *path, size_t path_size,
                           const struct cairn_meta *record, uint64_t record_us);
/* When it was changed last, in whatever way: ctime. */
uint64_t folder_changed_us(const struct inode *inode, const struct cairn_meta *record);
/* The clock by which folders were dated was so much behind. */
void folder_time_shift(struct mount *mount, int64_t by_us);
/* Its time was set, or the folder is gone: what was to be written isn't any more. */
void folder_time_forget(struct mount *mount, const char *path, size_t path_size);

/* The folder has another name, and so has what is below it. */
void folder_time_rename(struct mount *mount, const char *from, size_t from_size, const char *to,
                        size_t to_size);

/* Writes what is due; returns when the next one is (monotonic, UINT64_MAX: none). */
uint64_t folder_time_tick(struct mount *mount, uint64_t now_us);
/* Writes all; true while something is under way. */
bool folder_time_finish(struct mount *mount);

#endif
