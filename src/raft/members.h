/* The members of a Raft group: the replicas that vote, and their nodes. A membership entry in the
 * group's log sets them (raft.c, I23). The format below is used in such entries, at the start of a
 * log, and beside the store's content.
 *
 * The replica layer and the offline recovery pack member sets; the log and the store also unpack
 * them. A packed set has 1 to LIMIT_REPLICAS members, and no replica id is 0. The functions use
 * only the caller's memory, and a failed unpack leaves *out unchanged.
 *
 *   offset size field
 *        0    4 format (1)
 *        4    4 number of members
 *        8    4 size of a second member set: 0, reserved for joint consensus
 *       12    4 zero
 *       16    8 index of the entry that set them; 0 in that entry and for the initial members
 *       24    8 epoch of the topology for which the change was made
 *       32      each member: 8 bytes replica id, 8 bytes node id */
#ifndef RAFT_MEMBERS_H
#define RAFT_MEMBERS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"

struct raft_member {
    uint64_t id, node; /* only the driver (replica/) uses `node` */
};

struct raft_members {
    uint64_t index, epoch;
    int count; /* 0: not known */
    struct raft_member items[LIMIT_REPLICAS];
};

enum { RAFT_MEMBERS_BYTES_MAX = 32 + 16 * LIMIT_REPLICAS };

/* Returns how many bytes were written. */
size_t raft_members_pack(const struct raft_members *members, uint8_t out[RAFT_MEMBERS_BYTES_MAX]);
/* Returns 0, ERR_FORMAT if a newer version wrote the data, or ERR_CORRUPT. */
int raft_members_unpack(struct span packed, struct raft_members *out);
/* Returns the member with this replica id, or NULL. */
const struct raft_member *raft_members_find(const struct raft_members *members, uint64_t id);

#endif
