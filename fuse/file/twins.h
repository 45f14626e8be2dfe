/* Copies of the kernel's pages, which show what a process has changed through a mapping. */
#ifndef FUSE_TWINS_H
#define FUSE_TWINS_H

#include "data.h"

/* The twins of one knode. The functions accept NULL for it, except twins_write. */
struct twins;

struct twins *twins_new(void);
void twins_free(struct twins *self);

/* The kernel puts `bytes` into its pages at `start`, and zeros from there to `end`. With `may_add`,
 * the pages that this fills completely get a twin if they have none. */
void twins_note_bytes(struct twins *self, uint64_t start, uint64_t end, struct span bytes,
                      bool may_add);
/* The kernel zeroes this range in the pages that it has. */
void twins_note_zeros(struct twins *self, uint64_t start, uint64_t end);

/* Whether so many twins were added since the last drop began that another one is due. */
bool twins_are_many(const struct twins *self);
/* The kernel is asked to drop all pages. Once it has, pass the result to twins_end_drop. */
uint64_t twins_begin_drop(struct twins *self);
void twins_end_drop(struct twins *self, uint64_t drop);

/* Whether all pages of the range have a twin. */
bool twins_cover(const struct twins *self, uint64_t start, uint64_t end);
/* Like data_write, but skips the bytes that equal their twin's. The rest must be covered. */
int twins_write(const struct twins *self, struct data *data, struct data_write *write);

#endif
