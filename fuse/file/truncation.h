/* Truncations that are stored later than their call returns. truncation.c has the rules. */
#ifndef FUSE_TRUNCATION_H
#define FUSE_TRUNCATION_H

#include <stdbool.h>
#include <stdint.h>

#include "client/cairn.h"

struct data;

/* A part of struct data. It means nothing unless the changes are DATA_REPLACED. */
struct truncation {
    bool is_pending;          /* what other clients have written since must be merged with it */
    bool is_filled;           /* a description that has truncated has also written */
    bool has_record;          /* false: the file was new */
    struct cairn_meta record; /* the one that was emptied */
    uint64_t settled_size;    /* the stored bytes before this offset are removed, or taken in */
};

/* The data was just emptied, and no commit is to follow within the call. */
void truncation_begin(struct data *data);
/* The buffer has all of data->meta's bytes that are to stay. So it has after this mount's own put,
 * because a truncation that is still pending then came after that put was sent. */
void truncation_note_record(struct data *data);

bool truncation_is_pending(const struct data *data);
/* Whether a stored file was only emptied. Local programs see that, so a refresh must find out
 * whether it still comes last. */
bool truncation_is_idle(const struct data *data);
/* Whether it is idle, and the inode's record shows a later write. Accepts NULL. */
bool truncation_is_behind(const struct data *data);
/* Where other hosts' appends would go: before those of this host, unless there are edits too. */
uint64_t truncation_find_appends(const struct data *data);

#endif
