/* Holds keep the chunks of a replaced value for as long as a client has it open.
 *
 * A client sends every node the ranges of its open contents (client/large/content_hold.c), and
 * renews them once in each *period*. A node remembers them for --keep-replaced, and verb_large.c
 * skips a note that names a held chunk. Holds name chunks and not keys, because a rename moves the
 * later note to another partition. An upload's id is the permission to read its chunks, and cannot
 * be guessed. So a user can hold exactly what that user can read.
 *
 * Nothing is stored or logged. Whichever node becomes a note's primary has its holds in time:
 *
 *   K1  Followers get the renewals too.
 *   K2  A restarted node or a new replica counts a note's age from zero.
 *   K3  Other nodes relay renewals to a node that the client cannot reach.
 *   K4  A node that was cut off or has stalled waits for three periods before it frees anything.
 *
 * Room is *short* while any node is full. That node tells all others, because it hands its
 * primaries over, and has chunks of every partition's notes. Notes and holds then last only for
 * HOLD_SILENCE_MS, and the full node waits for that room before it trims history. */
#ifndef REQUEST_CHUNK_HOLDS_H
#define REQUEST_CHUNK_HOLDS_H

#include "request/request_private.h"

struct large_item;

/* The terms on which notes are freed now. */
struct hold_terms {
    uint64_t period_ms;
    uint64_t grace_ms;    /* of a note, and of a hold that is not renewed */
    bool awaits_renewals; /* K4 */
    bool stays_short;     /* room has been short for HOLD_SILENCE_MS */
};

struct chunk_holds *chunk_holds_new(struct requests *requests);
void chunk_holds_free(struct chunk_holds *holds); /* accepts NULL */

/* Expires holds, and notices the end of an absence. Call it with every sweep. */
void chunk_holds_tend(struct chunk_holds *holds);
struct hold_terms chunk_holds_terms(const struct chunk_holds *holds);
/* Returns the key of a holder of one of the note's chunks, or 0. It may read the store. */
uint64_t chunk_holds_search(const struct chunk_holds *holds, struct replica *replica,
                            const struct large_item *note);

/* Call this a few times per second while the node is full. */
void chunk_holds_note_full(struct chunk_holds *holds);
/* Whether replaced values will soon make room on this full node. That ends after a minute. */
bool chunk_holds_expect_room(struct chunk_holds *holds, uint64_t used_bytes);

/* Adds the largest holders that the request's user may see. Returns false if out of memory. The
 * response borrows from the holds, so send it in this turn. */
bool chunk_holds_report(struct request *request, Cairn__V1__StatusResponse *response);

#endif
