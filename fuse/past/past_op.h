/* What all operations on the past share: their requests, and the checks of local permissions. */
#ifndef FUSE_PAST_OP_H
#define FUSE_PAST_OP_H

#include "fuse/names/resolve.h"
#include "past_inode.h"

/* The first member of an operation's state. */
struct past_op {
    struct op op;
    struct past_inode *inode; /* that of the request; NULL for a directory of the present */
    struct resolve found;     /* past_op_resolve */
    struct cairn_history_report *report; /* past_op_history; NULL after an error */
    /* Private. */
    op_hook finish;
    op_step checked;
    mode_t wanted;
    void (*answers)(struct op *op, struct cairn_result *results, size_t count);
};

/* Like op_start. Returns NULL after replying with ESTALE if the inode is unknown. */
void *past_op_start(fuse_req_t request, fuse_ino_t number, size_t size, op_hook finish);
#define PAST_STATE(type, pointer) container_of(OP_STATE(struct past_op, pointer), type, base)

/* Resolves a path into self->found: at a snapshot, or with NULL in the present. */
void past_op_resolve(struct past_op *self, const char *path, size_t path_size,
                     const struct cairn_snapshot *snapshot, op_step step);
/* The step gets the library's status instead of an errno. */
void past_op_history(struct past_op *self, struct cairn_history_request request, op_step step);
/* Performs reads at a snapshot, or with NULL in the present. They bypass the cache. The results are
 * borrowed for the duration of `answers`. */
void past_op_read(struct past_op *self, const struct cairn_snapshot *snapshot,
                  struct cairn_request *reads, size_t count,
                  void (*answers)(struct op *op, struct cairn_result *results, size_t count));

/* The step gets ESTALE if the caller may have reached self->inode through a pin (past_pin.h), and
 * the point has another time by now. The kernel then walks the path again. */
void past_op_confirm_point(struct past_op *self, op_step step);

/* Whether the rights give the caller the access `wanted`: S_IROTH or S_IXOTH. */
bool past_op_may(const struct past_op *self, struct past_rights rights, mode_t wanted);
/* The step gets EACCES if the file that has self->inode's path now forbids the access. */
void past_op_check_present(struct past_op *self, mode_t wanted, op_step step);
struct past_rights past_rights_of(const struct mount *mount, const struct cairn_meta *meta,
                                  bool is_directory);

#endif
