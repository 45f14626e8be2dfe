/* Repeats a change of the working copy in the file's unfinished drafts (description.c, O2).
 *
 * An operation calls carry_begin, changes the working copy, and calls carry_finish. Both can wait,
 * and are then called again from the step. Whatever ends the operation calls carry_end. */
#ifndef FUSE_CARRY_H
#define FUSE_CARRY_H

#include "data.h"

/* Zeroed at first. All fields are private. */
struct carry {
    struct data *working; /* a reference while it counts in its `carries` */
    struct data *draft;   /* a reference to the one that is awaited or being changed */
    uint64_t serial;      /* the drafts from this one on have the change, or came after it */
};

/* Makes the change in a draft. `is_again`: the last call for this draft has returned EAGAIN. */
typedef int (*carry_change)(struct op *op, struct data *draft, bool is_again);

/* Whether the data is a working copy with unfinished drafts. */
bool carry_has_drafts(const struct data *data);
/* Keeps the data's drafts from being stored. Returns EAGAIN, and waits, if one is being stored. */
int carry_begin(struct carry *carry, struct op *op, struct data *data, op_step step);
/* Changes the drafts, if carry_begin has found any. Returns EAGAIN if it waits, or else the result
 * of the first change that fails. */
int carry_finish(struct carry *carry, struct op *op, const struct label *label, carry_change change,
                 op_step step);
void carry_end(struct carry *carry);

#endif
