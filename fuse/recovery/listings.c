/* Open directories.
 *
 * The kernel continues a listing at an offset, which counts names in an order that only the dead
 * worker knew. So the ledger has the hash of the name at each offset, and the next worker lists the
 * directory again without the names before the kernel's offset. It does that at the first READDIR,
 * and a directory that was never read costs nothing. */
#include "recovery_private.h"

#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "fuse/names/dir.h"

enum { PIECE_NAMES = 128 };

/* LEDGER_LISTING. The pieces of one handle are numbered without gaps. */
struct piece {
    uint64_t count;
    uint64_t hashes[PIECE_NAMES];
};

struct listing {
    struct dir *dir;
    uint64_t resumed_at; /* it has no entries before this offset */
};

static uint64_t key_of(uint64_t handle, size_t first_name)
{
    return hash_u64(handle) + first_name / PIECE_NAMES;
}

void listings_note(struct mount *mount, uint64_t handle)
{
    uint64_t first = ledger_first_number(mount->ledger);
    const struct listing *old =
        handle < first ? hashtab_find(&mount->recovery->listings, handle) : NULL;
    struct dir *dir = old != NULL ? old->dir : (struct dir *)(uintptr_t)(handle - first);
    size_t from, count;
    const uint64_t *hashes = dir_take_hashes(dir, &from, &count);
    for (size_t at = from - from % PIECE_NAMES; from < count && at < count; at += PIECE_NAMES) {
        struct piece piece;
        piece.count = count - at < PIECE_NAMES ? count - at : PIECE_NAMES;
        memcpy(piece.hashes, hashes + at, piece.count * sizeof *hashes);
        ledger_put(mount->ledger, LEDGER_LISTING, key_of(handle, at), &piece,
                   offsetof(struct piece, hashes) + piece.count * sizeof *hashes);
    }
}

static void resume(struct mount *mount, uint64_t handle, struct dir *dir, uint64_t name_count)
{
    struct buf hashes = { 0 };
    size_t count = 0;
    const struct piece *piece;
    while (count < name_count && count % PIECE_NAMES == 0 &&
           (piece = ledger_find(mount->ledger, LEDGER_LISTING, key_of(handle, count))) != NULL) {
        buf_append(&hashes, piece->hashes, piece->count * sizeof *piece->hashes);
        count += piece->count;
    }
    dir_resume(dir, (const uint64_t *)hashes.data, count < name_count ? count : name_count);
    buf_fini(&hashes);
}

struct dir *listings_reopen(struct mount *mount, uint64_t handle, uint64_t knode,
                            const uint64_t *offset)
{
    struct listing *listing = hashtab_find(&mount->recovery->listings, handle);
    if (listing == NULL) {
        const struct knode *found = knode_find(mount, knode);
        struct dir *dir = found != NULL ? dir_open_path(mount->cache, found->inode->path,
                                                        found->inode->path_size, true)
                                        : NULL;
        if (dir == NULL) {
            return NULL;
        }
        listing = mem_dup(&(struct listing){ dir, UINT64_MAX }, sizeof *listing);
        hashtab_put(&mount->recovery->listings, handle, listing);
    }
    if (offset != NULL && *offset < listing->resumed_at) {
        listing->resumed_at = *offset;
        resume(mount, handle, listing->dir, *offset > DIR_DOTS ? *offset - DIR_DOTS : 0);
    }
    return listing->dir;
}

void listings_release(struct mount *mount, uint64_t handle)
{
    size_t count = 0;
    while (ledger_find(mount->ledger, LEDGER_LISTING, key_of(handle, count)) != NULL) {
        count += PIECE_NAMES;
    }
    for (; count > 0; count -= PIECE_NAMES) {
        ledger_drop(mount->ledger, LEDGER_LISTING, key_of(handle, count - PIECE_NAMES));
    }
    struct listing *listing = hashtab_take(&mount->recovery->listings, handle);
    if (listing != NULL) {
        dir_close(listing->dir);
        mem_free(listing);
    }
}
