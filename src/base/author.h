/* The author of a write, as history records it (docs/internals/history-reads.md).
 *
 * The *user* is the principal that a node authenticated. The *claim* is text of the form
 * "KIND:NAME" that the client supplies and nobody verifies. Either may be empty. */
#ifndef BASE_AUTHOR_H
#define BASE_AUTHOR_H

#include "base/bytes.h"
#include "base/limits.h"

enum { AUTHOR_CLAIM_BYTES_MAX = 96, AUTHOR_USER_BYTES_MAX = LIMIT_NAME_BYTES };

/* Both spans are borrowed. */
struct author {
    struct span user, claim;
};

static inline bool author_is_empty(const struct author *author)
{
    return author->user.size == 0 && author->claim.size == 0;
}

/* Whether the claim is empty, or is "KIND:NAME" within the limit and without control characters. */
static inline bool author_claim_is_valid(struct span claim)
{
    bool has_kind = false;
    for (size_t i = 0; i < claim.size; i++) {
        if (i >= AUTHOR_CLAIM_BYTES_MAX || claim.data[i] < ' ' || claim.data[i] == 0x7f) {
            return false;
        }
        has_kind = has_kind || (claim.data[i] == ':' && claim.data[0] != ':');
    }
    return claim.size == 0 || has_kind;
}

#define AUTHOR_CLAIM_TEXT "a claim must have the form KIND:NAME, with at most 96 printable bytes"

#endif
