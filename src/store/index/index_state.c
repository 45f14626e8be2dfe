/* The state of a stored index:
 *
 *   offset size field
 *        0    4 CRC32C of the key and of all that follows
 *        4    4 format (2), which also covers the items
 *        8    4 group, 12: 8 replica, 20: 4 generation
 *       24    8 fingerprint of the definition
 *       32    8 applied: the log index of the records to which it corresponds
 *       40    8 entries, 48: 8 their bytes
 *       56    1 1 if it is complete
 *       57    … the last key that the build has passed
 *
 * A chain (X7) is stored like a state, with its `since` in place of the fingerprint. Its key is one
 * byte longer. */
#include "store/index/index_private.h"

#include <stdlib.h>

#include "base/hash.h"

enum { FORMAT = 2, KIND = 'i', KEY_BYTES = 1 + INDEX_NUMBER_BYTES, HEAD_BYTES = 57 };

static MDB_val state_key(uint8_t *room, uint32_t number)
{
    room[0] = KIND;
    put_u32(room + 1, __builtin_bswap32(number));
    return (MDB_val){ KEY_BYTES, room };
}

static MDB_val chain_key(uint8_t *room, uint32_t group)
{
    room[0] = KIND;
    room[1] = 'c';
    put_u32(room + 2, group);
    return (MDB_val){ KEY_BYTES + 1, room };
}

static uint32_t checksum(MDB_val key, const uint8_t *value, size_t size)
{
    return hash_crc32c(hash_crc32c(0, key.mv_data, key.mv_size), value + 4, size - 4);
}

static bool unpack(MDB_val key, MDB_val value, struct index_state *out)
{
    const uint8_t *at = value.mv_data;
    if (value.mv_size < HEAD_BYTES || value.mv_size > HEAD_BYTES + LIMIT_KEY_BYTES ||
        get_u32(at) != checksum(key, at, value.mv_size) || get_u32(at + 4) != FORMAT) {
        return false;
    }
    out->name = (struct store_name){ get_u32(at + 8), get_u64(at + 12), get_u32(at + 20) };
    out->fingerprint = get_u64(at + 24);
    out->applied = get_u64(at + 32);
    out->size = (struct index_size){ get_u64(at + 40), get_u64(at + 48) };
    out->is_complete = at[56];
    out->position_size = value.mv_size - HEAD_BYTES;
    memcpy(out->position, at + HEAD_BYTES, out->position_size);
    return true;
}

static int read_record(MDB_txn *txn, MDB_dbi meta, MDB_val key, struct index_state *out)
{
    MDB_val value;
    int rc = mdb_get(txn, meta, &key, &value);
    return rc == 0 && !unpack(key, value, out) ? MDB_INVALID : rc;
}

int index_chain_read(MDB_txn *txn, MDB_dbi meta, uint32_t group, struct index_chain *out)
{
    uint8_t room[KEY_BYTES + 1];
    struct index_state record;
    int rc = read_record(txn, meta, chain_key(room, group), &record);
    if (rc == 0) {
        *out = (struct index_chain){ record.name, record.fingerprint, record.applied };
    }
    return rc;
}

static void follow_chain(MDB_txn *txn, MDB_dbi meta, struct index_state *state)
{
    struct index_chain chain;
    if (index_chain_read(txn, meta, state->name.group, &chain) == 0 &&
        store_name_equal(&chain.name, &state->name) && chain.since <= state->applied &&
        state->applied < chain.applied) {
        state->applied = chain.applied;
    }
}

int index_state_read(MDB_txn *txn, MDB_dbi meta, uint32_t number, struct index_state *out)
{
    uint8_t room[KEY_BYTES];
    int rc = read_record(txn, meta, state_key(room, number), out);
    if (rc == 0) {
        follow_chain(txn, meta, out);
    }
    return rc;
}

bool index_state_is_cold(struct store_replica *replica, uint32_t number)
{
    uint8_t room[KEY_BYTES + 1];
    if (!store_probes(replica->store, STORE_SEARCH_STEPS)) {
        return false;
    }
    int state = store_probe_get(replica, STORE_METAS, span_of_val(state_key(room, number)), NULL);
    int chain =
        store_probe_get(replica, STORE_METAS, span_of_val(chain_key(room, replica->group)), NULL);
    return state != 0 || chain != 0;
}

static int write_record(MDB_txn *txn, MDB_dbi meta, MDB_val key, const struct index_state *state)
{
    uint8_t at[HEAD_BYTES + LIMIT_KEY_BYTES];
    MDB_val value = { 0, at };
    if (state) {
        value.mv_size = HEAD_BYTES + state->position_size;
        put_u32(at + 4, FORMAT);
        put_u32(at + 8, state->name.group);
        put_u64(at + 12, state->name.replica);
        put_u32(at + 20, state->name.generation);
        put_u64(at + 24, state->fingerprint);
        put_u64(at + 32, state->applied);
        put_u64(at + 40, state->size.entries);
        put_u64(at + 48, state->size.bytes);
        at[56] = state->is_complete;
        memcpy(at + HEAD_BYTES, state->position, state->position_size);
        put_u32(at, checksum(key, at, value.mv_size));
    }
    return mdb_put(txn, meta, &key, &value, 0);
}

int index_state_write(MDB_txn *txn, MDB_dbi meta, uint32_t number, const struct index_state *state)
{
    uint8_t room[KEY_BYTES];
    return write_record(txn, meta, state_key(room, number), state);
}

int index_chain_write(MDB_txn *txn, MDB_dbi meta, const struct index_chain *chain)
{
    uint8_t room[KEY_BYTES + 1];
    struct index_state record = { .name = chain->name,
                                  .fingerprint = chain->since,
                                  .applied = chain->applied };
    return write_record(txn, meta, chain_key(room, chain->name.group), &record);
}

int index_state_delete(MDB_txn *txn, MDB_dbi meta, uint32_t number)
{
    uint8_t room[KEY_BYTES];
    MDB_val key = state_key(room, number);
    int rc = mdb_del(txn, meta, &key, NULL);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* An invalid state is found too. It names the control group, whose replica claims nothing. */
static void add_found(struct store_indexes *indexes, MDB_cursor *cursor, MDB_val key, MDB_val value,
                      size_t *capacity)
{
    struct index_state state = { 0 };
    if (unpack(key, value, &state)) {
        follow_chain(mdb_cursor_txn(cursor), mdb_cursor_dbi(cursor), &state);
    }
    if (indexes->found_count == *capacity) {
        *capacity = 2 * *capacity + 16;
        indexes->found = mem_realloc(indexes->found, *capacity * sizeof *indexes->found);
    }
    indexes->last_number = __builtin_bswap32(get_u32((const uint8_t *)key.mv_data + 1));
    indexes->found[indexes->found_count++] = (struct index_found){
        .number = indexes->last_number,
        .is_complete = state.is_complete,
        .name = state.name,
        .fingerprint = state.fingerprint,
        .applied = state.applied,
        .size = state.size,
    };
}

int index_found_compare(const void *left, const void *right)
{
    const struct index_found *a = left, *b = right;
    return a->fingerprint != b->fingerprint
               ? (a->fingerprint > b->fingerprint) - (a->fingerprint < b->fingerprint)
               : (a->name.group > b->name.group) - (a->name.group < b->name.group);
}

/* The newest of equals comes first. */
static int compare_for_claims(const void *left, const void *right)
{
    const struct index_found *a = left, *b = right;
    int order = index_found_compare(a, b);
    return order != 0 ? order : (a->number < b->number) - (a->number > b->number);
}

int index_states_load(MDB_txn *txn, MDB_dbi meta, struct store_indexes *indexes)
{
    uint8_t room[KEY_BYTES];
    MDB_val key = state_key(room, 0), value;
    MDB_cursor *cursor;
    size_t capacity = 0;
    int rc = mdb_cursor_open(txn, meta, &cursor);
    if (rc != 0) {
        return rc;
    }
    for (rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
         rc == 0 && *(const uint8_t *)key.mv_data == KIND;
         rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        if (key.mv_size == KEY_BYTES) { /* the identity's key has the same first letter */
            add_found(indexes, cursor, key, value, &capacity);
        }
    }
    mdb_cursor_close(cursor);
    if (indexes->found_count > 1) {
        qsort(indexes->found, indexes->found_count, sizeof *indexes->found, compare_for_claims);
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

bool index_state_reaches(const struct index_state *state, struct span key)
{
    return state->is_complete ||
           span_compare(key, span_of(state->position, state->position_size)) <= 0;
}
