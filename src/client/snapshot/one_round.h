/* One-round reads: shows from the responses alone that the scans of a tentative snapshot returned
 * the state of the cluster at the instant T at which it was opened. No validation is needed then.
 * docs/internals/validated-reads.md has the proof.
 *
 * Each response has a *mark*: the end of the node's ring of changes. The handle keeps the latest
 * mark of each node, and sends it with its next scan. The node says whether anything that the page
 * has read has changed since (request/scan/scan_origins.h). It reads its primaries unconfirmed, and
 * the client counts their majorities (client/read_quorum.h).
 *
 * Invariants
 *   O1  Only marks that arrived before T are sent, so they are copied when the snapshot is opened.
 *   O2  Every read of the snapshot is a page that its node has found unchanged.
 *   O3  Every partition that was read unconfirmed has a majority in these responses.
 *
 * tentative.c calls all of this. Lack of memory only makes a validation necessary. */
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
    bool needs_validation;                     /* O2 does not hold; the owner sets it for a get */
    struct ring_marks marks;                   /* O1 */
    struct quorum_round round;                 /* one answer for each node */
    struct group_set *to_confirm[LIMIT_NODES]; /* by position in round.answers */
};

/* `reads` must be zeroed. */
void one_round_begin(const struct core *core, struct one_round *reads);
/* Adds the node's mark and the request for its terms. */
void one_round_ask(const struct core *core, const struct one_round *reads, uint64_t node_id,
                   Cairn__V1__ScanRequest *request);
/* Records a page, and keeps its mark for later snapshots. `arena` must live as long as `reads`. */
void one_round_note_page(struct core *core, struct one_round *reads, struct arena *arena,
                         const Cairn__V1__ScanResponse *response);
/* Whether O2 and O3 hold for the pages so far. */
bool one_round_is_exact(struct core *core, struct one_round *reads);

#endif
