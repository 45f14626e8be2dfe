/* Undo on the client's core. "Undo" in cairn.h documents the behaviour, and undo.c the steps.
 *
 * An undo has these limits:
 *
 *   - One transaction takes 100,000 writes and 256 MiB of values that are not large. With
 *     `in_parts`, a part takes about 20,000 writes or 64 MiB.
 *   - If a user without administrator rights needs new numbers for internal records, the limit is
 *     8 MiB, because a node checks them only within one frame.
 *   - A plan has at most 2,097,152 records, at about 600 bytes each with the report. The values in
 *     memory are one batch of about 8 MiB, and the buffers of a load.
 *   - The undo of a transaction covers only its keys that have history, or that a rename or a
 *     receipt names.
 *   - A mount changes an extended attribute in one transaction, and the file's ctime in the next.
 *     The undo of the second writes nothing. The command line then names the first.
 *   - The report of a transaction's undo has internal keys if no name changed. The command line
 *     replaces them by file names in its text output (ctl_undo_files.c).
 *   - If the history has a rename without a forwarding note, as 0.1.0 wrote them, each of its keys
 *     is restored on its own.
 *   - A user needs a grant on the internal keys to undo, by its id, a transaction that changed only
 *     a linked inode or an attribute list. An undo of the file's key to just before it needs none.
 */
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
