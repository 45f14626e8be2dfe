/* Starts: see boot_history.h. Invariant: of the two slots, only the older one is ever overwritten. */
#include "node/repair/boot_history.h"

#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

enum {
    MAGIC_STARTS = 0x53524e43, /* "CNRS" */
    HEAD_BYTES = 24,
    OWN_BYTES = 16,
    PEER_BYTES = 24,
};

_Static_assert(HEAD_BYTES + STARTS_KEPT * OWN_BYTES + LIMIT_NODES * PEER_BYTES <= STARTS_SLOT_BYTES,
               "all marks fit a slot");

static size_t used_bytes(uint32_t own_count, uint32_t peer_count)
{
    return HEAD_BYTES + own_count * OWN_BYTES + peer_count * PEER_BYTES;
}

static struct boot_history_mark get_mark(const uint8_t *at)
{
    return (struct boot_history_mark){ get_u64(at), get_u64(at + 8) };
}

static void put_mark(uint8_t *at, struct boot_history_mark mark)
{
    put_u64(at, mark.number);
    put_u64(at + 8, mark.boot_id);
}

static bool is_slot_sound(const uint8_t *slot)
{
    uint32_t own_count = get_u32(slot + 16), peer_count = get_u32(slot + 20);
    return get_u32(slot) == MAGIC_STARTS && own_count <= STARTS_KEPT && peer_count <= LIMIT_NODES &&
           get_u32(slot + 4) == hash_crc32c(0, slot + 8, used_bytes(own_count, peer_count) - 8);
}

static void unpack_slot(struct boot_history *starts, const uint8_t *slot)
{
    starts->sequence = get_u64(slot + 8);
    starts->own_count = get_u32(slot + 16);
    starts->peer_count = get_u32(slot + 20);
    const uint8_t *at = slot + HEAD_BYTES;
    for (uint32_t i = 0; i < starts->own_count; i++, at += OWN_BYTES) {
        starts->own[i] = get_mark(at);
    }
    for (uint32_t i = 0; i < starts->peer_count; i++, at += PEER_BYTES) {
        starts->peers[i] = (struct boot_history_peer){ get_u64(at), get_mark(at + 8) };
    }
}

static void pack_slot(const struct boot_history *starts, uint8_t *slot)
{
    put_u32(slot, MAGIC_STARTS);
    put_u64(slot + 8, starts->sequence);
    put_u32(slot + 16, starts->own_count);
    put_u32(slot + 20, starts->peer_count);
    uint8_t *at = slot + HEAD_BYTES;
    for (uint32_t i = 0; i < starts->own_count; i++, at += OWN_BYTES) {
        put_mark(at, starts->own[i]);
    }
    for (uint32_t i = 0; i < starts->peer_count; i++, at += PEER_BYTES) {
        put_u64(at, starts->peers[i].node_id);
        put_mark(at + 8, starts->peers[i].mark);
    }
    put_u32(slot + 4, hash_crc32c(0, slot + 8, (size_t)(at - slot) - 8));
}

int boot_history_open(struct boot_history *starts, struct env *env, const char *directory,
                      struct err *err)
{
    *starts = (struct boot_history){ .env = env };
    starts->directory = mem_strdup(directory);
    starts->path = mem_printf("%s/starts", directory);
    struct env_file *file;
    int status = env_file_open(env, starts->path, ENV_FILE_READ, &file, err);
    if (status != 0) {
        return status == ERR_NOT_FOUND ? 0 : status;
    }
    uint8_t *slots = mem_zalloc(2 * STARTS_SLOT_BYTES);
    size_t got;
    status = env_file_read(env, file, 0, slots, 2 * STARTS_SLOT_BYTES, &got, err);
    for (size_t i = 0; status == 0 && i < 2; i++) {
        const uint8_t *slot = slots + i * STARTS_SLOT_BYTES;
        if (is_slot_sound(slot) && get_u64(slot + 8) > starts->sequence) {
            unpack_slot(starts, slot);
        }
    }
    env_file_close(env, file);
    mem_free(slots);
    return status;
}

void boot_history_fini(struct boot_history *starts)
{
    mem_free(starts->path);
    mem_free(starts->directory);
    *starts = (struct boot_history){ 0 };
}

/* The file, with room for both slots. */
static int open_file(struct boot_history *starts, struct env_file **out, struct err *err)
{
    int status = env_file_open(starts->env, starts->path, ENV_FILE_READ | ENV_FILE_WRITE, out, err);
    if (status != ERR_NOT_FOUND) {
        return status;
    }
    status = env_file_open(starts->env, starts->path,
                           ENV_FILE_READ | ENV_FILE_WRITE | ENV_FILE_CREATE, out, err);
    if (status != 0) {
        return status;
    }
    status = env_file_resize(starts->env, *out, 2 * STARTS_SLOT_BYTES, err);
    if (status == 0) {
        status = env_dir_sync(starts->env, starts->directory, err);
    }
    if (status != 0) {
        env_file_close(starts->env, *out);
    }
    return status;
}

int boot_history_save(struct boot_history *starts, struct err *err)
{
    struct env_file *file;
    int status = open_file(starts, &file, err);
    if (status != 0) {
        return status;
    }
    uint8_t *slot = mem_zalloc(STARTS_SLOT_BYTES);
    starts->sequence++;
    pack_slot(starts, slot);
    status = env_file_write(starts->env, file, starts->sequence % 2 * STARTS_SLOT_BYTES, slot,
                            STARTS_SLOT_BYTES, err);
    if (status == 0) {
        status = env_file_sync(starts->env, file, err);
    }
    mem_free(slot);
    env_file_close(starts->env, file);
    return status;
}

static bool is_same(struct boot_history_mark a, struct boot_history_mark b)
{
    return a.number == b.number && a.boot_id == b.boot_id;
}

bool boot_history_has(const struct boot_history_mark *own, size_t count,
                      struct boot_history_mark mark)
{
    for (size_t i = 0; i < count; i++) {
        if (is_same(own[i], mark)) {
            return true;
        }
    }
    return false;
}

void boot_history_insert(struct boot_history_mark *own, uint32_t *count,
                         struct boot_history_mark mark)
{
    if (*count == STARTS_KEPT) {
        if (mark.number < own[0].number) {
            return;
        }
        memmove(own, own + 1, (STARTS_KEPT - 1) * sizeof *own);
        --*count;
    }
    uint32_t at = (*count)++;
    for (; at > 0 && own[at - 1].number > mark.number; at--) {
        own[at] = own[at - 1];
    }
    own[at] = mark;
}

void boot_history_begin(struct boot_history *starts, uint64_t boot_id)
{
    uint64_t number = boot_history_newest(starts).number + 1;
    boot_history_insert(starts->own, &starts->own_count,
                        (struct boot_history_mark){ number, boot_id });
}

void boot_history_adopt(struct boot_history *starts, const struct boot_history_mark *lost,
                        size_t count, uint64_t boot_id)
{
    for (size_t i = 0; i < count; i++) {
        /* What this disk called by the same number stays: others may know that. */
        boot_history_insert(starts->own, &starts->own_count, lost[i]);
    }
    boot_history_begin(starts, boot_id);
}

struct boot_history_mark boot_history_newest(const struct boot_history *starts)
{
    return starts->own_count > 0 ? starts->own[starts->own_count - 1]
                                 : (struct boot_history_mark){ 0 };
}

struct boot_history_mark boot_history_of(const struct boot_history *starts, uint64_t node_id)
{
    struct boot_history_mark all[STARTS_KEPT] = { 0 };
    boot_history_all_of(starts, node_id, all);
    return all[0];
}

size_t boot_history_all_of(const struct boot_history *starts, uint64_t node_id,
                           struct boot_history_mark *out)
{
    size_t count = 0;
    for (uint32_t i = 0; i < starts->peer_count && count < STARTS_KEPT; i++) {
        if (starts->peers[i].node_id == node_id) {
            out[count++] = starts->peers[i].mark;
        }
    }
    return count;
}

/* How many starts of each node have room if this one is among them; 0: there are too many nodes. */
static size_t share_with(const struct boot_history *starts, uint64_t node_id)
{
    size_t nodes = 1;
    for (uint32_t i = 0; i < starts->peer_count; i++) {
        uint32_t first = 0;
        while (starts->peers[first].node_id != starts->peers[i].node_id) {
            first++;
        }
        nodes += first == i && starts->peers[i].node_id != node_id;
    }
    size_t share = LIMIT_NODES / nodes;
    return share < STARTS_KEPT ? share : STARTS_KEPT;
}

/* Leaves each node its newest ones. */
static void trim(struct boot_history *starts, size_t share)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < starts->peer_count; i++) {
        size_t newer = 0;
        for (uint32_t j = 0; j < kept; j++) {
            newer += starts->peers[j].node_id == starts->peers[i].node_id;
        }
        if (newer < share) {
            starts->peers[kept++] = starts->peers[i];
        }
    }
    starts->peer_count = kept;
}

bool boot_history_learn(struct boot_history *starts, uint64_t node_id,
                        const struct boot_history_mark *own, size_t count)
{
    struct boot_history_mark known[STARTS_KEPT];
    size_t known_count = boot_history_all_of(starts, node_id, known);
    size_t share = share_with(starts, node_id);
    if (share == 0) {
        return false; /* no cluster has that many */
    }
    size_t kept = count < share ? count : share, same = 0;
    while (same < kept && same < known_count && is_same(known[same], own[count - 1 - same])) {
        same++;
    }
    if (same == kept && kept == known_count) {
        return false;
    }
    boot_history_forget(starts, node_id);
    trim(starts, share);
    for (size_t i = 0; i < kept; i++) {
        starts->peers[starts->peer_count++] =
            (struct boot_history_peer){ node_id, own[count - 1 - i] };
    }
    return true;
}

void boot_history_forget(struct boot_history *starts, uint64_t node_id)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < starts->peer_count; i++) {
        if (starts->peers[i].node_id != node_id) {
            starts->peers[kept++] = starts->peers[i];
        }
    }
    starts->peer_count = kept;
}

bool boot_history_are_older(const struct boot_history_mark *own, size_t count,
                            struct boot_history_mark known)
{
    if (known.number == 0) {
        return false;
    }
    if (count == 0 || own[count - 1].number < known.number) {
        return true;
    }
    return !boot_history_has(own, count, known) &&
           known.number >= own[0].number; /* else it may be one that is not kept any more */
}
