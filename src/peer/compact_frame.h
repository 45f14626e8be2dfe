/* The compact form of a Raft frame's payload (peer_frame.h), for frames that have beats and no
 * entries. Those are nearly all that idle nodes send.
 *
 * Each record is stored as its difference from the one before it, so a beat takes one or two bytes
 * instead of 24. The receiver gets the same payload back, byte for byte. No frame depends on an
 * earlier one, so a frame that is lost, doubled or late affects no other.
 *
 * All numbers are varints (base/varint.h). A *difference* is taken modulo the size of its field,
 * and stored as 2d if it is positive or 0, and as -2d - 1 otherwise.
 *
 *   the size of the plain payload
 *   the head, as a block
 *   each beat: the difference of its group times 8, plus 1 if the kind differs, 2 if the term does
 *       and 4 if the echo does; then the differences of those fields
 *   the rest, as blocks of PEER_MESSAGE_BYTES, of which the last may be shorter
 *
 * A *block* is read as words of 4 bytes. It is stored as a number with a bit for each word that
 * differs, and then the differences of those words. The head, the first beat and the first block of
 * the rest are compared with zeroes. */
#ifndef PEER_COMPACT_FRAME_H
#define PEER_COMPACT_FRAME_H

#include "base/bytes.h"

enum { COMPACT_PLAIN_BYTES_MAX = 1 << 20 }; /* a larger payload has no compact form */

/* Appends the compact form of a well-formed payload without entries. Returns false if the payload
 * is too large, or if there is no memory. */
bool compact_frame_pack(struct span plain, struct mem_gate *gate, struct buf *out);
/* Appends the plain payload, which the caller must still check. Returns 0, ERR_PROTOCOL or
 * ERR_NO_MEMORY. */
int compact_frame_expand(struct span compact, struct mem_gate *gate, struct buf *out);

#endif
