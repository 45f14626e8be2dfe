/* More about tentative snapshots (cairn.h). Not part of the public interface. */
#ifndef CLIENT_CLIENT_TENTATIVE_H
#define CLIENT_CLIENT_TENTATIVE_H

#include "client/cairn.h"

/* Returns true if the responses show that all results so far were the state of the cluster when the
 * tentative snapshot was opened (one_round.h). It sends nothing. If it returns false, call
 * cairn_snapshot_validate, which promises an instant during its own call instead. */
bool tentative_snapshot_is_exact(const struct cairn_snapshot *snapshot);

#endif
