/* Undo on the client's core. "Undo" in cairn.h documents the behaviour, and undo.c the steps. */
#ifndef CLIENT_UNDO_H
#define CLIENT_UNDO_H

#include "base/bytes.h"
#include "client/core.h"

struct undo;

/* As cairn_undo_submit. `out` may be NULL; otherwise *out is valid until the callback. */
int core_undo(struct core *core, const struct cairn_undo_options *options, cairn_undo_done done,
              void *arg, uint64_t now_us, struct undo **out);
/* Ends the undo at once, and calls its callback with this error. If a transaction was being
 * committed, it may still take effect. */
void core_undo_cancel(struct undo *undo, int status);
/* Cancels all undos, for core_close. */
void undos_cancel_all(struct core *core);

/* The temporary keys of an undo end in this text and 16 hexadecimal digits. They are its receipts
 * (undo_receipt.c) and, in 0.2.0, its copies of large values. */
#define UNDO_COPY_MARK ".cairn-undo-"
enum { UNDO_COPY_SUFFIX_BYTES = sizeof UNDO_COPY_MARK - 1 + 16 };

static inline bool undo_key_is_copy(struct span key)
{
    return key.size >= UNDO_COPY_SUFFIX_BYTES &&
           memcmp(key.data + key.size - UNDO_COPY_SUFFIX_BYTES, UNDO_COPY_MARK,
                  sizeof UNDO_COPY_MARK - 1) == 0;
}

#endif
