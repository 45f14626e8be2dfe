/* Mapped files that processes use as shared memory, such as LMDB's lock.mdb and Berkeley DB's
 * __db.001: one mount has each at a time. region.c has the rules. */
#ifndef FUSE_REGION_H
#define FUSE_REGION_H

#include "ownership.h"

/* These pass the request to its handler, once the mount owns the file if it has to. The first is
 * for a READ of pages, and the second for any other READ and for FSYNC. */
void region_admit_page(fuse_req_t request, struct shm_call *call);
void region_admit_data(fuse_req_t request, struct shm_call *call);

/* A new description joins the region that this mount has of its file, if any (R4). */
void region_note_open(struct description *description);
/* The kernel writes mapped pages back through the description (R2). */
void region_note_page_write(const struct description *description);
/* The description unlocks or syncs its file (R3). */
void region_note_sync(struct description *description);
/* The description asks for a lock, or unlocks (R8). */
void region_note_lock_call(const struct description *description);

#endif
