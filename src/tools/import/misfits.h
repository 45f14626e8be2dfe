/* Reports the *misfits* of an import: the keys, files and attributes that Cairn cannot store as the
 * source has them. An import stores all the rest, and fails if there was a misfit of a kind that
 * --accept does not name.
 *
 * Each misfit is printed when it is found, so the memory does not grow with their number. With
 * --check they are the command's output, on stdout. Otherwise they go to stderr. */
#ifndef TOOLS_MISFITS_H
#define TOOLS_MISFITS_H

#include "base/bytes.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_progress.h"

enum misfit_kind {
    MISFIT_LONG_PATH,
    MISFIT_RESERVED,
    MISFIT_TOO_LARGE,
    MISFIT_ACL,
    MISFIT_ATTRIBUTE,
    MISFIT_UNREADABLE,
    MISFIT_CHANGED,
    MISFIT_CONFLICT,
    MISFIT_LEASE,
    MISFIT_DUPLICATE,
    MISFIT_GARBLED,
    MISFIT_KEYS_ONLY,
    MISFIT_OUTSIDE,
    MISFIT_DENIED,
    MISFIT_SPACE,
    MISFIT_KINDS,
};

struct misfits {
    struct ctl *ctl;
    struct progress *progress; /* its line is erased before a misfit is printed */
    bool is_check;
    bool is_accepted[MISFIT_KINDS];
    uint64_t counts[MISFIT_KINDS];
    uint64_t printed;
};

/* Reads --check and --accept. Returns 0, or prints an error and returns the exit code. */
int misfits_init(struct misfits *misfits, struct ctl *ctl, struct progress *progress);
/* `name` is the key or path in the source, and the text says what is wrong with it. */
void misfits_add(struct misfits *misfits, enum misfit_kind kind, struct span name,
                 const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Ends the output of --check with the totals of what fits. */
void misfits_print_totals(const struct misfits *misfits, uint64_t keys, uint64_t bytes,
                          bool is_complete);
/* Prints the count and the advice for each kind. Returns the exit code. */
int misfits_judge(const struct misfits *misfits);

#endif
