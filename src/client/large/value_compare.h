/* Compares two values of equal size, each inline or large (base/reference.h), in bounded memory.
 * Diff, undo and the value conditions of transactions use it.
 *
 * Two large values with the same chunk size are first compared by their lists of chunks. Only what
 * those leave open is read. */
#ifndef CLIENT_VALUE_COMPARE_H
#define CLIENT_VALUE_COMPARE_H

#include "client/core_private.h"

struct value_compare;

enum value_proof {
    VALUE_BY_BYTES,     /* for decisions about writes */
    VALUE_BY_CHECKSUMS, /* whole chunks with equal CRC32C count as equal, and are not read */
};

/* Both are results of a get with the form CAIRN_LARGE. Returns 1 if they differ, 0 if not, or an
 * error. Returns ERR_BUSY if chunks must be read: *state then holds the comparison, `moved` will be
 * called, and the caller repeats the call with the same arguments. *state is NULL otherwise, and at
 * first. */
int value_compare(struct core *core, const struct cairn_result *left,
                  const struct cairn_result *right, enum value_proof proof,
                  struct value_compare **state, void (*moved)(void *arg), void *arg);
/* Accepts NULL. */
void value_compare_free(struct value_compare *state);

#endif
