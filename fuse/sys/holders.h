/* Who else has a file open: the kernel tells of every closed descriptor, not of the last one. */
#ifndef FUSE_HOLDERS_H
#define FUSE_HOLDERS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* The file that is looked for. */
struct held_file {
    dev_t device;          /* of the mount; 0: unknown, any will do */
    uint64_t shown_number; /* st_ino */
    /* Other files may be open on the same node. */
    bool is_append;
    uint64_t position;
};

/* The device number of what is mounted on an absolute path, 0 when there is nothing. For the process
 * that serves the mount: it can't ask the mount itself. */
dev_t holders_find_device(const char *mountpoint);

/* What is noted when a file is opened. */
struct holders {
    pid_t opener;      /* a thread; 0: another pid namespace's */
    uint32_t last_pid; /* the youngest process on the machine then; 0: unknown */
    long descriptors;  /* that the opener had, with the new one; 0: unknown, look */
};

void holders_note(struct holders *holders, pid_t opener);

/* Whether /proc shows this thread's descriptors. It does not across PID namespaces, or without the
 * right to trace the thread. */
bool holders_are_visible(pid_t thread);

/* True when another descriptor that can write refers to the file: in the process that is closing
 * one, in the one that opened it, or in one that was forked since. What we may not look into counts
 * as none. Takes a few µs when nothing was forked since the file was opened. */
bool holders_remain(const struct holders *holders, pid_t closing, const struct held_file *file);

/* True when the process that asks is the one that opened a file, or descends from it. */
bool holders_are_family(pid_t opener, pid_t asking);

#endif
