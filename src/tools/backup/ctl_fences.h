/* Reads and raises the fences of a cluster, for `cairn backup` and `cairn restore`.
 *
 * A key's fence is the greatest lock number under which it has been written, and writes with a
 * lower number are refused. Backup calls fences_read_cluster; restore calls fences_raise before and
 * after it writes the keys. Temporary errors of a raise are retried for up to 60 seconds. A failed
 * raise may have done part of the work, and is safe to repeat. The caller owns the set
 * (backup_fences.h). */
#ifndef TOOLS_CTL_FENCES_H
#define TOOLS_CTL_FENCES_H

#include "tools/backup/backup_fences.h"
#include "tools/cli/ctl.h"

/* Adds the cluster's fences to the set, and sorts it. The fence of a file with hard links is added
 * under each of its names, because a restore gives the file a new inode. The names are read from
 * ctl->snapshot if that is open. Returns 0 or a status. */
int fences_read_cluster(struct ctl *ctl, struct fences *fences);
/* The same, but such a fence stays under the key of its linked inode, which needs no scan. */
int fences_list_cluster(struct ctl *ctl, struct fences *fences);

enum fences_scope {
    FENCES_ABSENT_KEYS, /* the key keeps such a fence when it is created later */
    FENCES_ALL_KEYS,    /* a key that exists gets a new version */
};

/* Raises the fences that are not is_in_cluster, and marks them. It never lowers a fence or changes
 * a value. Returns 0, or prints an error and returns the exit code. */
int fences_raise(struct ctl *ctl, struct fences *fences, enum fences_scope scope);

#endif
