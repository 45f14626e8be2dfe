/* Serializes the members of a Raft group; members.h describes the format. */
#include "raft/members.h"

#include <stddef.h>

#include "base/check.h"
#include "base/err.h"

enum { FORMAT = 1, HEAD_BYTES = 32, MEMBER_BYTES = 16 };

size_t raft_members_pack(const struct raft_members *members, uint8_t out[RAFT_MEMBERS_BYTES_MAX])
{
    CHECK(members->count > 0 && members->count <= LIMIT_REPLICAS);
    put_u32(out, FORMAT);
    put_u32(out + 4, (uint32_t)members->count);
    put_u64(out + 8, 0);
    put_u64(out + 16, members->index);
    put_u64(out + 24, members->epoch);
    uint8_t *at = out + HEAD_BYTES;
    for (int i = 0; i < members->count; i++, at += MEMBER_BYTES) {
        put_u64(at, members->items[i].id);
        put_u64(at + 8, members->items[i].node);
    }
    return (size_t)(at - out);
}

int raft_members_unpack(struct span packed, struct raft_members *out)
{
    const uint8_t *at = packed.data;
    if (packed.size < HEAD_BYTES) {
        return ERR_CORRUPT;
    }
    if (get_u32(at) > FORMAT || get_u64(at + 8) != 0) {
        return ERR_FORMAT;
    }
    uint32_t count = get_u32(at + 4);
    if (get_u32(at) != FORMAT || count == 0 || count > LIMIT_REPLICAS ||
        packed.size != HEAD_BYTES + count * MEMBER_BYTES) {
        return ERR_CORRUPT;
    }
    struct raft_members members = { .index = get_u64(at + 16),
                                    .epoch = get_u64(at + 24),
                                    .count = (int)count };
    at += HEAD_BYTES;
    for (uint32_t i = 0; i < count; i++, at += MEMBER_BYTES) {
        members.items[i] = (struct raft_member){ get_u64(at), get_u64(at + 8) };
        if (members.items[i].id == 0) {
            return ERR_CORRUPT;
        }
    }
    *out = members;
    return 0;
}

const struct raft_member *raft_members_find(const struct raft_members *members, uint64_t id)
{
    for (int i = 0; i < members->count; i++) {
        if (members->items[i].id == id) {
            return &members->items[i];
        }
    }
    return NULL;
}
