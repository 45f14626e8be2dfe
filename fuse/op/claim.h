/* The claim that each write of the mount carries (cairn.h, "History"): the local user whose process
 * caused it. */
#ifndef FUSE_CLAIM_H
#define FUSE_CLAIM_H

#include <stdio.h>
#include <sys/types.h>

struct claim {
    char text[sizeof "uid:4294967295"];
};

static inline struct claim claim_of(uid_t uid)
{
    struct claim claim;
    snprintf(claim.text, sizeof claim.text, "uid:%u", (unsigned)uid);
    return claim;
}

#endif
