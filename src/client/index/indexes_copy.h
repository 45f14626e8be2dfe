/* Lists the indexes without waiting for the control group. It is for the PostgreSQL wrapper, which
 * can include only the types of cairn.h. Not part of the public interface. */
#ifndef CLIENT_INDEXES_COPY_H
#define CLIENT_INDEXES_COPY_H

#include "client/cairn.h"

/* Like cairn_index_list, but one node answers from its own copy, which may lack the newest changes.
 * `known` is the version that the caller already has, or 0. Only a node whose copy is older than
 * that asks the control group. */
int indexes_copy_list(struct cairn *cairn, uint64_t known, struct cairn_index_list **out);

#endif
