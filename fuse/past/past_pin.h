/* Lets the thread that lists a directory of the past stat its entries without a request each.
 *
 * `ls -l .cairn-snap/WHEN` walks through WHEN several times per file, and no lease covers the names
 * of snapshots. So an open directory *pins* its point: the thread that reads it gets the
 * directory's commit time for WHEN, and with it the attributes that the listing has returned.
 *
 * N1  A snapshot's name is pinned for one second from a request that resolved it to that time. A
 *     mkdir or rmdir of a snapshot on this mount ends that second.
 * N2  Any other point is pinned for one second from each page, because "10m" never resolves to the
 *     same time twice.
 * N3  Before a thread that has used a pin opens anything, or looks up a name that is not known, the
 *     point is resolved again (past_op_confirm_point). */
#ifndef FUSE_PAST_PIN_H
#define FUSE_PAST_PIN_H

#include "past_inode.h"

/* A part of a directory's file handle. Zero it before past_pin_open. */
struct past_pin {
    struct list link;
    uint64_t salt, time;           /* the directory's; the salt stands for the point's name */
    pid_t thread;                  /* that read the last page; 0: none, or not visible */
    uint64_t read_us, resolved_us; /* N2 and N1; monotonic, 0: never */
    char used_name[MAPPING_NAME_MAX + 1]; /* N3: the point; empty unless it must be confirmed */
};

void past_pin_open(struct past *past, struct past_pin *pin, const struct past_inode *directory);
/* Accepts a pin that was never opened. */
void past_pin_close(struct past_pin *pin);
void past_pin_note_page(struct past_pin *pin, pid_t thread);

/* Returns the commit time to which the caller has pinned the point, or 0. */
uint64_t past_pin_use(const struct op *op, uint64_t salt, const char *name);
/* Returns the name of the inode's point if the caller must confirm it, or NULL. The name is
 * borrowed until the operation waits. */
const char *past_pin_unconfirmed(const struct op *op, const struct past_inode *inode);
/* Takes in what the operation has resolved the point to. `time` is 0 after an error. */
void past_pin_note_resolved(const struct op *op, uint64_t salt, uint64_t time);

#endif
