/* Permission checks for a process that creates a file and then finds that it already exists. */
#ifndef FUSE_CREATOR_H
#define FUSE_CREATOR_H

#include <stdbool.h>
#include <sys/stat.h>
#include <sys/types.h>

/* The process that called open(2) with O_CREAT, and what it asked for. */
struct creator {
    pid_t thread;
    uid_t uid;
    gid_t gid;
    int flags;   /* of open(2) */
    mode_t mode; /* for the new file */
};

/* Whether the owner, group and mode of the existing file let the creator open it. */
bool creator_may_open(const struct creator *creator, const struct stat *file);
/* Whether the creator's descriptor may continue on a file that another host stored first. As
 * creator_may_open, but data written to a private file never goes to another user's file. */
bool creator_may_adopt(const struct creator *creator, const struct stat *file);

#endif
