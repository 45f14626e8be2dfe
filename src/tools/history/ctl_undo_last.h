/* Finds the transaction for `cairn undo --last`. */
#ifndef TOOLS_CTL_UNDO_LAST_H
#define TOOLS_CTL_UNDO_LAST_H

#include "tools/history/ctl_past.h"

struct undo_last {
    struct cairn_commit commit;
    uint64_t date_us;
    char author[PAST_AUTHOR_BYTES];
};

/* Finds the newest transaction that has changed a key in the scope. `by` selects an author, and may
 * be NULL. Returns 0, or prints an error and returns the exit code. */
int undo_last_find(struct ctl *ctl, const struct past_scope *scope, const char *by,
                   struct undo_last *out);

#endif
