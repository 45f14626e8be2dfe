/* The author text that each write of the mount carries (base/author.h). Its claim is the local user
 * whose process caused the write. Its labels are those of all writers whose changes it stores.
 *
 * The claim is "uid:N". A deferred store has the uid of the last process that changed the file, and
 * a directory's time that of the last one that changed its entries. Lock records have no claim,
 * because they are never kept.
 *
 * A description keeps the label of its opener. Each change of an open file adds its label to the
 * file's unstored changes, and the put has all of them. A directory's time has a label only if all
 * who moved it had the same one. */
#ifndef FUSE_CLAIM_H
#define FUSE_CLAIM_H

#include <sys/types.h>

#include "base/author.h"

struct mount;

/* The label of one writer; "" if it has none. */
struct label {
    char text[AUTHOR_LABEL_BYTES_MAX + 1];
};

enum { LABELS_BYTES_MAX = 148 };

/* The labels of several writers. Zeroed, it is empty. */
struct labels {
    char list[LABELS_BYTES_MAX + 1]; /* with commas */
    bool has_others;                 /* a writer has no label, or its label did not fit */
};

void labels_add(struct labels *labels, const struct label *label);

static inline bool labels_are_empty(const struct labels *labels)
{
    return labels->list[0] == '\0' && !labels->has_others;
}

struct claim {
    char text[AUTHOR_TEXT_BYTES_MAX + 1];
};

/* These return claim->text. */
const char *claim_make(struct claim *claim, const struct mount *mount, uid_t uid,
                       const struct label *label);
const char *claim_make_shared(struct claim *claim, const struct mount *mount, uid_t uid,
                              const struct labels *labels);

#endif
