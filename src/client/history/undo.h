/* Undo on the client's core. "Undo" in cairn.h documents the behaviour, and undo.c the steps. */
#ifndef CLIENT_UNDO_H
#define CLIENT_UNDO_H

#include "base/undo_key.h"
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

#endif
