/* Decides when a large file that is written in place gets smaller chunks. */
#ifndef FUSE_RECHUNK_H
#define FUSE_RECHUNK_H

#include "data.h"

/* data->changes have been stored. Call this before data->base is updated. */
void rechunk_note_put(struct data *data);
/* A write of this kind follows. If the file is due, that write waits until it is copied. */
void rechunk_before_write(struct data *data, enum data_change kind);

#endif
