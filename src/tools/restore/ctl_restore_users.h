/* Keeps a restored cluster or a standby as closed as the cluster that was backed up, the *source*.
 *
 * The source's users are written before any key, and all nodes must have them by then. In a cluster
 * that had no users, they would lock out the command. So the same write adds an administrator for
 * the command itself, cairn-restore, whose token outlasts a crash (restore_token.h). The end of the
 * restore or the promotion removes that user. While a standby has it, the standby's other users are
 * a copy of the source's.
 *
 *   restore_users_resume    first: act as cairn-restore if an earlier command has left that user
 *   restore_users_prepare   before the first write: take a token if the cluster has no users
 *   restore_users_add       before the keys of a restore, or
 *   restore_users_follow    before each layer of a standby
 *   restore_users_finish    last, because the command may have no access afterwards
 *
 * The first two may replace the command's handle, so nothing may be open on it. All return 0, or an
 * error with its text in *err, and are safe to repeat. `saved` is the backup's list, a packed Users
 * of control.proto. The cluster's list is replaced in one conditional write, which is tried again
 * after a concurrent change. */
#ifndef TOOLS_CTL_RESTORE_USERS_H
#define TOOLS_CTL_RESTORE_USERS_H

#include "base/bytes.h"
#include "cluster/rights.h"
#include "tools/cli/ctl.h"
#include "tools/security/restore_token.h"

/* It begins zeroed, except for `ctl`. */
struct restore_users {
    struct ctl *ctl;
    struct restore_token token; /* if it has a text, the command presents it */
    bool is_token_listed;       /* the cluster may have the user of that token */
    bool has_new_handle;        /* set when ctl->cairn is replaced; the caller may clear it */
    uint64_t enforced_version;  /* all nodes are known to have this version of the list */
    bool is_closing;            /* it will close the cluster, and has not listed `clients` yet */
    struct buf clients;         /* those that may lose access (user_first.h) */
};

/* Reads the cluster's list. The caller frees *out. */
int restore_users_read(struct ctl *ctl, struct rights **out, struct err *err);

int restore_users_resume(struct restore_users *users, struct err *err);
int restore_users_prepare(struct restore_users *users, struct span saved, struct err *err);
/* If the command will close the cluster, lists the clients, to name them then. Call it after
 * restore_users_prepare, once the new handle may connect. Do so before raising the versions, which
 * ends watches, so that their programs may disconnect. */
void restore_users_note_clients(struct restore_users *users);
/* Adds the saved users that the cluster lacks, and lists them on stderr. A cluster that already has
 * users is changed only if is_asked. Existing entries are never changed or removed. It also adds
 * the saved record of removed users. */
int restore_users_add(struct restore_users *users, struct span saved, bool is_asked,
                      struct err *err);
/* Gives the saved users, and no others, to a standby without users of its own. Any other standby
 * keeps its users, but loses an `anonymous` that may do more than the source's. */
int restore_users_follow(struct restore_users *users, struct span saved, struct err *err);
/* Removes the user cairn-restore, if the cluster has it. */
int restore_users_finish(struct restore_users *users, struct err *err);
void restore_users_fini(struct restore_users *users);

#endif
