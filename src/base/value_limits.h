/* The limits on the size of a large value (base/reference.h). */
#ifndef BASE_VALUE_LIMITS_H
#define BASE_VALUE_LIMITS_H

#include "base/limits.h"
#include "base/reference.h"

/* The default of --value-bytes, and its maximum. */
#define VALUE_LARGEST_BYTES ((uint64_t)256 << 30)

/* The largest value that a client reads whole, into memory (client/large/whole_values.h). Nodes on
 * which --value-bytes is set announce no such limit, because the operator has chosen one. */
#define VALUE_WHOLE_BYTES ((uint64_t)1 << 30)

_Static_assert(VALUE_LARGEST_BYTES / CHUNK_BYTES * REFERENCE_PIECE_BYTES <=
                   LIMIT_VALUE_BYTES - REFERENCE_HEAD_BYTES - REFERENCE_TAIL_MAX,
               "the reference of the largest value fits a record");

#endif
