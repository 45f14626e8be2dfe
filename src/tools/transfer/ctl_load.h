/* The bulk loader of `cairn restore` and `cairn import`. It sends puts in batches, and retries them
 * while nodes are unavailable. At all times a key holds either its old or its new state, whatever
 * kind of file it was before.
 *
 * The caller owns the struct. It calls load_begin, sets `over`, queues keys with load_put and
 * load_name, and ends with load_flush and load_fini. Only load_flush guarantees that the queued
 * keys are stored, and load_fini discards the rest. A permanent error, or 60 seconds of temporary
 * ones, makes a function print the error and return the exit code. The keys that were stored before
 * then remain. */
#ifndef TOOLS_CTL_LOAD_H
#define TOOLS_CTL_LOAD_H

#include <time.h>

#include "base/bytes.h"
#include "tools/cli/ctl_batch.h"

struct load {
    struct ctl *ctl;
    struct batch batch;
    struct batch contents; /* the linked inodes of the hard links in the batch */
    bool has_names;        /* the batch contains hard links */
    uint64_t numbers;      /* XORed into inode numbers, so that each run creates its own */
    uint64_t stored;       /* keys that the cluster has accepted */
    /* Set by the caller: how to treat keys that already exist. */
    enum {
        LOAD_INTO_NOTHING, /* no key exists yet */
        LOAD_AS_TYPE,      /* symbolic links and hard links are replaced by separate files */
        LOAD_AS_WAS,       /* the same, and a mode or owner that the put lacks is reset */
    } over;
    bool removes_rights;    /* and those are removed instead */
    bool spares_existing;   /* the next puts leave a key alone if it exists when they arrive */
    bool rewinds_sequences; /* see client/history/sequence_key.h */
    time_t awaits_quota_until; /* see load_expect_room */
};

void load_begin(struct load *load, struct ctl *ctl);
/* The caller has just deleted keys, so the loader retries ERR_QUOTA for some seconds. */
void load_expect_room(struct load *load);
/* Whether the key holds a mount's file locks or its session. An old copy of such a record would
 * take a lock from its present holder, or bring back one that nobody will release. */
bool load_is_mount_lock(struct span key);
/* Queues a put, and copies its key and value. It skips the locks of mounts. Returns 0, or prints an
 * error and returns the exit code. */
int load_put(struct load *load, const struct cairn_request *put);
/* Supplies a byte range of a value. Returns 0, or prints an error and returns the exit code. */
struct load_reader {
    int (*read)(void *arg, uint64_t offset, void *out, size_t size);
    void *arg;
    int exit_code; /* of the read that failed */
};

/* Like load_put for more than CHUNK_BYTES, which it stores in chunks. The put->value_size bytes come
 * from the reader, a part at a time. */
int load_put_large(struct load *load, const struct cairn_request *put, struct load_reader *reader);
/* Makes the key a hard link.
 *
 *   number   identifies the file: equal for all its links, different for other files
 *   mode     as in stat(2); only the file type is used
 *   content  the put that creates the inode (its key is ignored); NULL after the first link */
int load_name(struct load *load, struct span key, uint64_t number, uint32_t mode,
              const struct cairn_request *content);
/* Returns the `number` with which load_name links to an inode that the cluster has already. */
static inline uint64_t load_existing_inode(const struct load *load, uint64_t number)
{
    return number ^ load->numbers;
}
/* Like load_name for the first link of a large file, whose bytes come from the reader. */
int load_name_large(struct load *load, struct span key, uint64_t number, uint32_t mode,
                    const struct cairn_request *content, struct load_reader *reader);
/* Sends the queued puts. */
int load_flush(struct load *load);
void load_fini(struct load *load);

#endif
