/* An operation's requests to the cluster. They pass through the cache, which learns from them. */
#ifndef FUSE_REQUEST_H
#define FUSE_REQUEST_H

#include "dir.h"
#include "fuse/op/op.h"

void op_request(struct op *op, const struct cairn_request *request, op_answer answer);
/* The same for a step that is shared by several operations: it finds `state` in op->awaited. */
void op_request_for(struct op *op, void *state, const struct cairn_request *request,
                    op_answer answer);
/* Cannot be cancelled: a transaction ends by its own timeout. */
void op_transact(struct op *op, const struct cairn_transaction *transaction, op_outcome outcome);
/* dir_seek as a wait of an operation. */
void op_seek(struct op *op, struct dir *dir, uint64_t offset, op_step step);

#endif
