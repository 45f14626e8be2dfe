/* Runs the merges that are due (backup_tiers.h) in a thread, so that a long one delays no cycle of
 * `cairn backup --follow`. The thread also removes the layers that have been replaced. It prints
 * nothing and does not use the cluster. A crash during a pass loses nothing (backup_merge.h). */
#ifndef TOOLS_BACKUP_MERGER_H
#define TOOLS_BACKUP_MERGER_H

#include <stdatomic.h>

#include "tools/backup/backup_tiers.h"

/* The numbers of the newest layers whose merge failed, and whose replaced layers could not be
 * removed; 0: none. */
struct merger_failed {
    uint32_t merge, removal;
};

struct merger_result {
    struct err err; /* the first error, after which the pass went on with the other layers */
    /* The number of the newest layer that is damaged or depends on a damaged one; 0: none. */
    uint32_t damaged;
    struct merger_failed failed; /* includes what the pass has skipped */
};

/* One pass, in the caller's thread. The caller must hold the directory's lock. Layers are removed
 * if their replacement was written before `before_us`. It skips the merges and the removals that
 * involve a layer up to their number in `skipped`. */
void merger_pass(const char *directory, const struct tiers *tiers, int64_t before_us,
                 struct merger_failed skipped, const atomic_bool *is_stopped,
                 struct merger_result *result);

struct merger;

/* Starts a pass in a thread, and copies the arguments. Returns NULL if there is no thread. */
struct merger *merger_start(const char *directory, const struct tiers *tiers, int64_t before_us,
                            struct merger_failed skipped);
/* If the pass has ended, returns true with its result, and frees the merger. */
bool merger_take_result(struct merger *merger, struct merger_result *result);
/* Interrupts the pass, waits for it, and frees the merger. Accepts NULL. */
void merger_stop(struct merger *merger);

#endif
