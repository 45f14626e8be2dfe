/* The modification times of directories, which change when entries are added or removed. */
#ifndef FUSE_DIR_TIME_H
#define FUSE_DIR_TIME_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

struct label;
struct inode;
struct mount;

/* An entry was added or removed just now. The cluster learns of it within a second. */
void dir_time_touch(struct mount *mount, struct inode *directory, uid_t writer,
                    const struct label *label);
/* The directory was created just now, so its next write is due only in a second. */
void dir_time_created(struct mount *mount, struct inode *directory);
/* Starts the writes that are due, and returns when the next one is (monotonic) or UINT64_MAX. */
uint64_t dir_time_tick(struct mount *mount, uint64_t now_us);
/* Starts the writes for the changes made before a monotonic time, or for all with UINT64_MAX.
 * Returns whether any is under way. If so, wait in mount->dir_time_waiters and call it again. */
bool dir_time_flush(struct mount *mount, uint64_t before_us);

#endif
