/* More about tentative snapshots (cairn.h). Not part of the public interface. */
#ifndef CLIENT_CLIENT_TENTATIVE_H
#define CLIENT_CLIENT_TENTATIVE_H

#include "client/cairn.h"

/* Declares, before the first read, that the caller will try cairn_snapshot_is_exact. A node that
 * leads all partitions then spends a round trip on making that true. */
void cairn_snapshot_seek_exact(const struct cairn_snapshot *snapshot);

/* Returns true if the responses show that all results so far were the state of the cluster at one
 * instant since the tentative snapshot was opened (one_round.h). It sends nothing. If it returns
 * false, call cairn_snapshot_validate, which promises an instant during its own call instead. */
bool cairn_snapshot_is_exact(const struct cairn_snapshot *snapshot);

/* Declares that the caller checks the result of every CAIRN_LEASE get on this handle later, as a
 * commit does with its conditions. Those gets are sent as tentative reads. They then need no read
 * lease, which would delay failovers, but may return outdated results just after an election. */
void cairn_check_lease_reads(struct cairn *cairn);

#endif
