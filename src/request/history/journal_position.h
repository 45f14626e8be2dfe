/* Hides a position in the journal from a client. A position contains the key of the last change
 * that a page examined, and the user may not be allowed to list that key.
 *
 * A position is padded to a fixed size and encrypted with the secret that signs tickets, so any node
 * can open it. */
#ifndef REQUEST_JOURNAL_POSITION_H
#define REQUEST_JOURNAL_POSITION_H

#include "cluster/rights.h"
#include "store/history/store_history.h"

enum {
    JOURNAL_POSITION_TAG_BYTES = 16,
    /* Longer than any plain position, which tells the two apart. */
    JOURNAL_POSITION_SEALED_BYTES = JOURNAL_POSITION_TAG_BYTES + 2 + HISTORY_POSITION_BYTES_MAX,
};

void journal_position_seal(const uint8_t secret[RIGHTS_SECRET_BYTES], struct span position,
                           uint8_t out[JOURNAL_POSITION_SEALED_BYTES]);
/* Decrypts in place, and points *position into `sealed`. Returns false if it was not sealed with
 * this secret. */
bool journal_position_open(const uint8_t secret[RIGHTS_SECRET_BYTES],
                           uint8_t sealed[JOURNAL_POSITION_SEALED_BYTES], struct span *position);

#endif
