/* The listing of one open directory: a stream of names made from an ordered scan, in bounded
 * memory. */
#ifndef FUSE_DIR_H
#define FUSE_DIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/cairn.h"
#include "fsformat/mapping.h"

struct cache;
struct dir;

enum { DIR_DOTS = 2 }; /* "." and "..", which come before the entries in the kernel's offsets */

struct dir_entry {
    char *name;
    bool is_directory;
    bool has_meta; /* a file's record, or a directory's marker */
    struct cairn_meta meta;
};

/* Opens a listing of a directory's path (copied); nothing is asked yet. `snapshot` is NULL for the
 * present, or must outlive the listing. Returns NULL if no key can have the path. */
struct dir *dir_open(struct cairn *cairn, const struct mapping *mapping, const char *path,
                     size_t path_size, const struct cairn_snapshot *snapshot);
/* At any time; a callback under way doesn't come any more. */
void dir_close(struct dir *dir);

/* The same, but answered from the cache where possible, and filling it otherwise. With
 * `may_prefetch`, a listing that belongs to a tree walk reads further directories. */
struct dir *dir_open_path(struct cache *cache, const char *path, size_t path_size, bool may_prefetch);

/* Names that the cluster does not know yet (files being created here) are shown first. Change them
 * only before a dir_seek to 0. */
void dir_clear_locals(struct dir *dir);
void dir_add_local(struct dir *dir, const char *name);

/* Discards the entries from `offset` on. The next dir_seek reads the remaining names again. */
void dir_discard(struct dir *dir, uint64_t offset);
/* The hashes of the names at the offsets so far, borrowed until the next dir_seek. The first *from
 * of them were the same at the last call. */
const uint64_t *dir_take_hashes(struct dir *dir, size_t *from, size_t *count);
/* Makes it go on like a listing that has given the names with these hashes (copied). */
void dir_resume(struct dir *dir, const uint64_t *hashes, size_t count);
/* If the path is not the directory's yet, adopts it, calls dir_discard and returns true. */
bool dir_move(struct dir *dir, const char *path, size_t path_size, uint64_t offset);

/* Entries have offsets from 0, which they keep until the next dir_seek to 0. Makes the entry at `offset` available: calls back (perhaps before it
 * returns) when dir_peek can answer, or with an errno. Offset 0 always begins anew, so that
 * rewinddir shows what is new. */
void dir_seek(struct dir *dir, uint64_t offset, void (*done)(void *arg, int error), void *arg);
/* The entry at *offset, which is at or behind the one sought: 1 and *entry (borrowed until the next
 * dir_seek), 0 at the end, -EAGAIN: not read yet, seek first. Where that name is gone it is the next
 * one, and *offset becomes its offset. */
int dir_peek(const struct dir *dir, uint64_t *offset, const struct dir_entry **entry);
/* Ends waiting: the callback comes at once, with EINTR. */
void dir_cancel(struct dir *dir);

#endif
