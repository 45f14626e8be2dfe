/* Makes a directory's records small enough for a rename, which moves them in one transaction.
 *
 * To *convert* a file is to store the same bytes in chunks, so that its record holds only a
 * reference without a tail (base/reference.h). That is an ordinary put on the condition of the
 * version that was read. It keeps the file's id, times, attributes and expiry. So a conversion
 * can be stopped at any point, and the next one continues with the files that are left.
 *
 * Another mount with unstored edits must not take a conversion for a conflict. It compares the
 * bytes of a small file, and recognizes a converted tail by the upload id, which has a hash of the
 * replaced reference. */
#ifndef FUSE_CONVERT_H
#define FUSE_CONVERT_H

#include "base/bytes.h"
#include "fuse/op/op.h"

/* Converts files with this prefix until its keys and records take at most three quarters of
 * `bytes_max`, or no file is left. The rest is a margin for writers, and a file that changes
 * meanwhile is skipped. Only each request has a deadline.
 *
 * The error is EFBIG, with nothing converted, if there are more than `keys_max` keys or the records
 * would still exceed `bytes_max`. */
void op_convert(struct op *op, struct span prefix, size_t keys_max, uint64_t bytes_max,
                op_step step);

#endif
