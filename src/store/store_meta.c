/* A replica's meta record: what LMDB holds of it; and the names that follow from it.
 *
 *   offset size field
 *        0    4 format (2, 3)
 *        4    4 CRC32C of the key and all that follows (format_sum)
 *        8    8 applied: index of the last entry that is in LMDB
 *       16    8 time (HLC) of it
 *       24    8 keys
 *       32    8 sessions
 *       40    8 digest
 *       48    8 index, 56: 8 term of the image that was installed last; 0: none
 *       64    4 generation of data and sessions
 *       68    4 zero
 *       72    8 flags (1: has had attributes)
 *       80      the partition, from format 3 on
 *
 * A partition:
 *
 *        0    8 prefix, 8: 4 bits of the hashes of its keys
 *       12    4 number of members
 *       16    8 index from which these hold
 *       24    8 version base
 *       32    8 entries of its state, 40: 8 their digest
 *       48      each member: 8 replica, 8 node
 *        …   16 only if the replica has history: the count and digest of the state's kinds below
 *               STORE_STATE_BULK
 *
 * The digest is a sum, so that it doesn't depend on the order, and a flush can keep it: it takes
 * away what it overwrites and adds what it writes. */
#include "store/store_private.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"

enum {
    META_HAS_ATTRIBUTES = 1,
    RECORD_CHECKSUM_AT = 4, /* in a packed record: record.c */
    RECORD_VERSION_AT = 8,
    PARTITION_HEAD_BYTES = 48,
    PARTITION_MEMBER_BYTES = 16,
    PARTITION_FRONT_BYTES = 16,
};

struct store_name store_replica_name(const struct store_replica *replica)
{
    return (struct store_name){ .group = replica->group,
                                .replica = replica->id,
                                .generation = replica->generation };
}

void store_name_database(const struct store_name *name, char *out)
{
    snprintf(out, STORE_NAME_BYTES, "r%u.%016llx.%u", name->group,
             (unsigned long long)name->replica, name->generation);
}

bool store_name_parse(struct span text, const struct store_name *of, uint32_t *generation)
{
    char prefix[STORE_NAME_BYTES], number[16];
    int size =
        snprintf(prefix, sizeof prefix, "r%u.%016llx.", of->group, (unsigned long long)of->replica);
    if (!span_has_prefix(text, span_of(prefix, (size_t)size)) ||
        text.size - (size_t)size >= sizeof number || text.size == (size_t)size) {
        return false;
    }
    memcpy(number, text.data + size, text.size - (size_t)size);
    number[text.size - (size_t)size] = 0;
    char *end;
    *generation = (uint32_t)strtoul(number, &end, 10);
    return *end == 0;
}

static void put_u32_sorted(uint8_t *at, uint32_t value)
{
    put_u32(at, __builtin_bswap32(value));
}

static void put_u64_sorted(uint8_t *at, uint64_t value)
{
    put_u64(at, __builtin_bswap64(value));
}

void store_name_sessions(const struct store_name *name, uint8_t *out)
{
    put_u32_sorted(out, name->group);
    put_u64_sorted(out + 4, name->replica);
    put_u32_sorted(out + 12, name->generation);
}

static void pack_key(uint32_t group, uint64_t replica, uint8_t *out)
{
    out[0] = 'r';
    put_u32_sorted(out + 1, group);
    put_u64_sorted(out + 5, replica);
}

static uint32_t checksum(const uint8_t *key, const uint8_t *value, size_t size)
{
    return format_sum(span_of(key, META_KEY_BYTES), span_of(value, size), 4, FORMAT_STORE_FIRST);
}

size_t store_partition_pack(const struct store_meta *meta, uint8_t *out)
{
    const struct store_partition *partition = &meta->partition;
    put_u64(out, partition->prefix);
    put_u32(out + 8, partition->bits);
    put_u32(out + 12, partition->member_count);
    put_u64(out + 16, partition->members_from);
    put_u64(out + 24, partition->version_base);
    put_u64(out + 32, meta->states.count);
    put_u64(out + 40, meta->states.digest);
    uint8_t *at = out + PARTITION_HEAD_BYTES;
    for (uint32_t i = 0; i < partition->member_count; i++, at += PARTITION_MEMBER_BYTES) {
        put_u64(at, partition->members[i].replica);
        put_u64(at + 8, partition->members[i].node);
    }
    if (meta->states.has_history) {
        put_u64(at, meta->states.front_count);
        put_u64(at + 8, meta->states.front_digest);
        at += PARTITION_FRONT_BYTES;
    }
    return (size_t)(at - out);
}

int store_partition_unpack(struct span packed, struct store_meta *meta, struct err *err)
{
    struct store_partition *out = &meta->partition;
    const uint8_t *at = packed.data;
    uint32_t count = packed.size >= PARTITION_HEAD_BYTES ? get_u32(at + 12) : UINT32_MAX;
    size_t size = PARTITION_HEAD_BYTES + (size_t)count * PARTITION_MEMBER_BYTES;
    bool has_history = packed.size == size + PARTITION_FRONT_BYTES;
    if (count > LIMIT_REPLICAS || (packed.size != size && !has_history)) {
        return err_set(err, ERR_CORRUPT, "the replica's partition record is malformed");
    }
    out->prefix = get_u64(at);
    out->bits = get_u32(at + 8);
    out->member_count = count;
    out->members_from = get_u64(at + 16);
    out->version_base = get_u64(at + 24);
    meta->states = (struct store_states){ .count = get_u64(at + 32),
                                          .digest = get_u64(at + 40),
                                          .front_count = has_history ? get_u64(at + size) : 0,
                                          .front_digest = has_history ? get_u64(at + size + 8) : 0,
                                          .has_history = has_history };
    at += PARTITION_HEAD_BYTES;
    for (uint32_t i = 0; i < count; i++, at += PARTITION_MEMBER_BYTES) {
        out->members[i] = (struct store_member){ get_u64(at), get_u64(at + 8) };
    }
    return 0;
}

int store_partition_compare(const struct store_partition *found,
                            const struct store_partition *expected, struct err *err)
{
    return found->prefix == expected->prefix && found->bits == expected->bits
               ? 0
               : err_set(err, ERR_CLUSTER_MISMATCH,
                         "the replica holds keys of the range %016llx/%u, and should hold "
                         "%016llx/%u",
                         (unsigned long long)found->prefix, found->bits,
                         (unsigned long long)expected->prefix, expected->bits);
}

int store_meta_read(MDB_txn *txn, MDB_dbi dbi, uint32_t group, uint64_t replica,
                    struct store_meta *out, struct err *err)
{
    uint8_t packed[META_KEY_BYTES];
    pack_key(group, replica, packed);
    MDB_val key = val_of(span_of(packed, sizeof packed)), value;
    int rc = mdb_get(txn, dbi, &key, &value);
    if (rc != 0) {
        return rc == MDB_NOTFOUND ? ERR_NOT_FOUND
                                  : store_lmdb_error(err, rc, "reading a replica's state");
    }
    const uint8_t *at = value.mv_data;
    if (value.mv_size < 8 || get_u32(at + 4) != checksum(packed, at, value.mv_size)) {
        return err_set(err, ERR_CORRUPT, "replica's state: checksum does not match");
    }
    if (get_u32(at) < FORMAT_STORE_FIRST || get_u32(at) > FORMAT_STORE_READ) {
        return format_refuse(err, "a replica's state", get_u32(at), FORMAT_STORE_READ);
    }
    if (value.mv_size < META_VALUE_BYTES) {
        return err_set(err, ERR_CORRUPT, "replica's state: too short");
    }
    struct store_meta meta = { .applied = get_u64(at + 8),
                               .time = get_u64(at + 16),
                               .keys = get_u64(at + 24),
                               .sessions = get_u64(at + 32),
                               .digest = get_u64(at + 40),
                               .image_index = get_u64(at + 48),
                               .image_term = get_u64(at + 56),
                               .generation = get_u32(at + 64),
                               .has_attributes = get_u64(at + 72) & META_HAS_ATTRIBUTES,
                               .partition = out->partition,
                               .level =
                                   level_of_format(get_u32(at), FORMAT_STORE_FIRST, FORMAT_STORE) };
    struct span partition = span_of(at + META_VALUE_BYTES, value.mv_size - META_VALUE_BYTES);
    int code =
        get_u32(at) == FORMAT_STORE_FIRST ? 0 : store_partition_unpack(partition, &meta, err);
    if (code != 0) {
        return code;
    }
    *out = meta;
    return 0;
}

int store_meta_write(MDB_txn *txn, MDB_dbi dbi, uint32_t group, uint64_t replica,
                     const struct store_meta *meta)
{
    uint8_t packed[META_KEY_BYTES], at[META_VALUE_BYTES + PARTITION_BYTES_MAX] = { 0 };
    uint32_t format = level_format(meta->level, FORMAT_STORE_FIRST, FORMAT_STORE);
    size_t size = META_VALUE_BYTES;
    pack_key(group, replica, packed);
    put_u32(at, format);
    put_u64(at + 8, meta->applied);
    put_u64(at + 16, meta->time);
    put_u64(at + 24, meta->keys);
    put_u64(at + 32, meta->sessions);
    put_u64(at + 40, meta->digest);
    put_u64(at + 48, meta->image_index);
    put_u64(at + 56, meta->image_term);
    put_u32(at + 64, meta->generation);
    put_u64(at + 72, meta->has_attributes ? META_HAS_ATTRIBUTES : 0);
    if (format > FORMAT_STORE_FIRST) {
        size += store_partition_pack(meta, at + size);
    }
    put_u32(at + 4, checksum(packed, at, size));
    MDB_val key = val_of(span_of(packed, sizeof packed)), value = val_of(span_of(at, size));
    return mdb_put(txn, dbi, &key, &value, 0);
}

bool store_meta_next(MDB_txn *txn, MDB_dbi dbi, struct store_name *name)
{
    uint8_t packed[META_KEY_BYTES];
    pack_key(name->group, name->replica + 1, packed);
    MDB_val key = val_of(span_of(packed, sizeof packed)), value;
    MDB_cursor *cursor;
    if (name->replica == UINT64_MAX || mdb_cursor_open(txn, dbi, &cursor) != 0) {
        return false;
    }
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    mdb_cursor_close(cursor);
    const uint8_t *found = key.mv_data;
    if (rc != 0 || key.mv_size != META_KEY_BYTES || found[0] != packed[0] ||
        memcmp(found, packed, sizeof packed) < 0) { /* a damaged page may be out of order */
        return false;
    }
    name->group = __builtin_bswap32(get_u32(found + 1));
    name->replica = __builtin_bswap64(get_u64(found + 5));
    return true;
}

int store_meta_delete(MDB_txn *txn, MDB_dbi dbi, uint32_t group, uint64_t replica)
{
    uint8_t packed[META_KEY_BYTES];
    pack_key(group, replica, packed);
    MDB_val key = val_of(span_of(packed, sizeof packed));
    int rc = mdb_del(txn, dbi, &key, NULL);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

uint64_t store_record_digest(struct span key, struct span packed)
{
    CHECK(packed.size >= RECORD_BYTES_MIN);
    uint64_t version = get_u64(packed.data + RECORD_VERSION_AT);
    return hash_key(hash_u64(version) ^ get_u32(packed.data + RECORD_CHECKSUM_AT), key);
}

uint64_t store_entry_digest(const struct overlay_node *node)
{
    const struct overlay_entry *entry = overlay_entry(node);
    if (entry->is_deleted) {
        return 0;
    }
    struct record record;
    overlay_record(node, &record);
    record.value = (struct span){ 0 }; /* entry->checksum covers it */
    uint8_t head[RECORD_HEAD_BYTES_MAX];
    record_pack(&record, entry->checksum, head);
    return store_record_digest(overlay_key(node), span_of(head, record_packed_size(&record)));
}
