/* Finds the transaction for `cairn undo --last`. */
#ifndef TOOLS_CTL_UNDO_LAST_H
#define TOOLS_CTL_UNDO_LAST_H

#include "tools/history/ctl_series.h"
#include "tools/history/earlier_deletions.h"

struct undo_last {
    struct cairn_commit commit;
    uint64_t date_us; /* of `first` */
    char author[PAST_AUTHOR_BYTES];
    char by[SERIES_BY_BYTES];
    char prefix[CAIRN_KEY_BYTES_MAX + 1]; /* under which it was found */
    bool is_deletion, is_first_write;     /* the latter: it has filled an empty file */
    uint64_t size, old_size;              /* of the changed key */
    struct deletion_series series;  /* the one under that prefix that ends with the transaction */
    struct deletion_series removal; /* the same within the directory that it has removed */
    struct earlier_deletions earlier;
    bool restores_journal; /* of an SQLite database, and nothing else */
    /* If it has completed the removal of a directory or the creation of a file, the author's changes
     * of `key` are to be undone from `first` on. Otherwise key_size is 0, and `first` is `commit`. */
    struct cairn_commit first;
    size_t key_size;
    char key[CAIRN_KEY_BYTES_MAX + 1];
};

/* Finds the newest transaction that has changed a key in the scope. `by` selects an author, and may
 * be NULL. Returns 0, or prints an error and returns the exit code. Call undo_last_fini in any case. */
int undo_last_find(struct ctl *ctl, const struct past_scope *scope, const char *by,
                   struct undo_last *out);
/* After the undo or its dry run, says if the user may have meant more deletions, or fewer. This
 * function and the next accept a zeroed struct. */
void undo_last_explain(const struct ctl *ctl, const struct undo_last *last);
void undo_last_fini(struct undo_last *last);

#endif
