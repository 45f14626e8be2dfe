/* The temporary keys of an undo. They are its receipts (client/undo/undo_receipt.c) and, in
 * the data of 0.2.0, its copies of large values. Logs omit them, and no rule excludes them. */
#ifndef BASE_UNDO_KEY_H
#define BASE_UNDO_KEY_H

#include "base/bytes.h"

/* Such a key ends in this text and 16 hexadecimal digits. */
#define UNDO_COPY_MARK ".cairn-undo-"
enum { UNDO_COPY_SUFFIX_BYTES = sizeof UNDO_COPY_MARK - 1 + 16 };

static inline bool undo_key_is_copy(struct span key)
{
    return key.size >= UNDO_COPY_SUFFIX_BYTES &&
           memcmp(key.data + key.size - UNDO_COPY_SUFFIX_BYTES, UNDO_COPY_MARK,
                  sizeof UNDO_COPY_MARK - 1) == 0;
}

#endif
