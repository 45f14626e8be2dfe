/* What the code for open files may ask about locks. None of these functions has an effect. */
#ifndef FUSE_LOCKED_H
#define FUSE_LOCKED_H

#include <stdbool.h>

struct data;
struct description;
struct inode;

/* Whether a process of this mount holds a lock on the inode, or waits for one. */
bool inode_has_locks(const struct inode *inode);

/* Whether a byte-range lock is held that was taken through the description. */
bool description_has_range_lock(const struct description *description);
/* Whether the mount has lost a lock that was taken through the description. */
bool description_lock_is_lost(const struct description *description);

/* Whether the data's bytes and locks stay on this host although the file may have a name. */
bool data_is_local_memory(const struct data *data);

/* Whether any description of the data may write it under a lock. */
bool description_has_locking_writer(const struct data *data);
/* Whether any has lost a lock, and has changes that are not stored. */
bool description_has_lost_lock(const struct data *data);

#endif
