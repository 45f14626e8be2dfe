/* One-round reads: shows from the responses alone that the scans of a tentative snapshot returned
 * the state of the cluster at the instant T at which it was opened. No validation is needed then.
 *
 * Each response has a *mark*: the end of the node's ring of changes. The handle keeps the latest
 * mark of each node, and sends it with its next scan. The node says whether anything that the page
 * has read has changed since (request/scan/scan_origins.h). It reads its primaries unconfirmed, and
 * the client counts their majorities (client/read_quorum.h).
 *
 * Invariants
 *   O1  Only marks that arrived before T are sent, so they are copied when the snapshot is opened.
 *   O2  Every read of the snapshot is a page that its node has found unchanged.
 *   O3  Every partition that was read unconfirmed has a majority in these responses, or its node
 *       has confirmed it for one of these pages.
 *
 * tentative.c calls all of this. Lack of memory only makes a validation necessary.
 *
 * SQL uses one-round reads for scans. cairn_snapshot_validate does not, because it promises an
 * instant during its own call. If the responses prove too little, the same results are validated,
 * so a failed attempt costs no request.
 *
 * The result is exact for this reason. The mark arrived before T, so every entry that the replica
 * had applied by then was committed before T. The read began after T, on a primary that a majority
 * confirmed after T. So it includes every entry that anyone could have seen before T. No entry
 * between the mark and the read has changed the range. The page therefore has all writes from
 * before T, and none that was committed later. These cases need a closer look:
 *
 *   - A deposed primary's ring lacks its successor's writes, but no majority reports its term.
 *   - A new primary reads only after it has applied an entry of its term. Its ring has had the
 *     changes since it was a follower.
 *   - A transaction that was committed before T was prepared everywhere before T. The scan waits
 *     for it, and its writes are then changes after the mark. One that commits after T has no write
 *     before a mark.
 *   - The scan waits for the removal of expired keys, and a removal is a change.
 *   - Several pages or scans all use the marks from before T. A node whose terms change between two
 *     pages causes a validation.
 *   - A get, such as that of a linked inode, reports no terms, and a forwarded partition no mark.
 *     Both cause a validation.
 *   - After a restart, a move of a replica, a replica snapshot or a raise of the versions, the ring
 *     has a new id, and older marks do not match. A recovered cluster has new processes, so it does
 *     not matter that it reuses log indexes.
 *
 * A scan is validated in these cases too:
 *
 *   - It is the client's first, or its range has been written since the previous one. For a query,
 *     only the keys count that can be within its reach (docs/internals/safety.md#queries).
 *   - The ring no longer reaches back to the mark, or the node would have to compare over 1,024
 *     changes.
 *   - Several nodes have primaries, but they are not a majority of some partition's replicas.
 *
 * If one node leads all partitions, the client asks it to confirm the first page, which takes a
 * second round trip. That page shows the instant at which it was built
 * (request/scan/scan_instant.h). So the result is also exact, whatever has changed, if this holds:
 *
 *   O4  Such a page is the snapshot's only read. */
#ifndef CLIENT_ONE_ROUND_H
#define CLIENT_ONE_ROUND_H

#include "client/read_quorum.h"

struct ring_mark {
    uint64_t node_id, ring_id, offset;
};

struct ring_marks {
    size_t count;
    struct ring_mark items[LIMIT_NODES];
};

struct one_round {
    bool wants_instant;                        /* the owner sets it if it will use O4 */
    bool has_instant;                          /* the first read was a page with is_instant */
    bool needs_validation;                     /* O2 does not hold */
    size_t count;                              /* of pages and gets */
    struct ring_marks marks;                   /* O1 */
    struct quorum_round round;                 /* one answer for each node */
    struct group_set *to_confirm[LIMIT_NODES]; /* by position in round.answers */
};

/* `reads` must be zeroed. */
void one_round_begin(const struct core *core, struct one_round *reads);
/* Adds the node's mark and the request for its terms. The request must have its groups. */
void one_round_ask(const struct core *core, const struct one_round *reads, uint64_t node_id,
                   Cairn__V1__ScanRequest *request);
/* Records a page, and keeps its mark for later snapshots. `arena` must live as long as `reads`. */
void one_round_note_page(struct core *core, struct one_round *reads, struct arena *arena,
                         const Cairn__V1__ScanResponse *response);
void one_round_note_get(struct one_round *reads);
/* Judges the reads so far. */
enum core_exactness one_round_judge(struct core *core, struct one_round *reads);

#endif
