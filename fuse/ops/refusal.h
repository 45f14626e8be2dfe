/* Refuses requests with ESTALE, which makes the kernel look the path up again and repeat the system
 * call once, and makes sure that this retry is not refused (inode/knode.c, N2 and N4). */
#ifndef FUSE_REFUSAL_H
#define FUSE_REFUSAL_H

#include <errno.h>

#include "fuse/op/op.h"

/* Whether a refresh or a load has found that the file is not under its name. */
static inline bool error_is_missing(int error)
{
    return error == ENOENT || error == ESTALE;
}

/* Whether the request may have come by a cached name that the knode had lost before the call. */
bool refusal_is_due(const struct mount *mount, const struct knode *knode, bool is_missing);
/* Whether a change by name must be refused, so that it reaches the file that has the name now. */
bool refusal_is_due_for_change(const struct mount *mount, const struct knode *knode,
                               bool is_missing);
/* Replies with ESTALE, and ends the operation. */
void op_refuse(struct op *op, struct knode *knode);
/* The same for a request that can also be served. Returns false instead if the knode is protected,
 * or if the caller is back without a lookup, as it is through /proc/self/fd or a bind mount. */
bool op_refuse_once(struct op *op, struct knode *knode);
/* For a GETATTR whose file is no longer under its name. Returns false unless the caller is back in
 * that way. Otherwise it ends the operation without a reply, gives the knode to the file that has
 * the name now, if there is one, and starts the request again. */
bool refusal_follow_name(struct op *op, struct knode *knode);
/* A rename or removal of this name is about to get ESTALE. */
void refusal_note_change(struct mount *mount, const char *name);
/* This mount is about to give the knode another name. */
void refusal_note_rename(struct knode *knode);
/* A path walk is about to follow this symbolic link. */
void refusal_note_symlink(struct mount *mount, const struct knode *link, const char *target);

enum refusal_retry {
    REFUSAL_NO_RETRY,
    REFUSAL_OF_CHANGE, /* the lookup must give no timeout */
    REFUSAL_OF_USE,    /* it must also return a protected knode */
};
/* What kind of call may be looking this name up again. */
enum refusal_retry refusal_retry_of(const struct mount *mount, const char *name);
/* Keeps the data loaded, and the knode from being refused, while a retry may be using it. */
void refusal_protect(struct knode *knode, struct data *data);
void refusal_tick(struct mount *mount, uint64_t now_us);

#endif
