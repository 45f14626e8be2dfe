/* A replica's "state": replicated data that is neither a record nor a session, such as prepared
 * transactions, expiries and chunks. Each entry has a key, whose first byte is its kind, and a
 * value. Like records, entries are changed in the overlay (the in-memory changes that are not in
 * LMDB yet, overlay.h), are written to LMDB by a flush, and belong to one generation of the
 * replica's data (I2, I3 and I7 in store_private.h).
 *
 * In LMDB each value is preceded by a 4-byte CRC32C of the entry's key and value.
 *
 * store_txn.c, store_expiry.c and store_large.c keep their data here, mainly through
 * store_state_get, store_state_set and store_state_replace. A value that is read is borrowed from
 * the store. Each change also updates replica->states, the count and digest against which opening
 * and scrubbing verify the entries. A change that returns ERR_NO_MEMORY has no effect. A wrong
 * checksum returns ERR_CORRUPT and marks the replica as damaged. */
#include "store/store_private.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/level.h"

enum { STATE_HEAD_BYTES = 4 };

/* An entry's key in LMDB: the replica's prefix, then the key. */
struct state_key {
    uint8_t bytes[SESSION_KEY_PREFIX_BYTES + STORE_STATE_KEY_BYTES];
};

static MDB_val pack_key(const struct store_name *name, struct span key, struct state_key *out)
{
    store_name_sessions(name, out->bytes);
    memcpy(out->bytes + SESSION_KEY_PREFIX_BYTES, key.data, key.size);
    return val_of(span_of(out->bytes, SESSION_KEY_PREFIX_BYTES + key.size));
}

static uint64_t digest_of(struct span key, uint32_t checksum)
{
    return hash_key(hash_u64(checksum), key);
}

int store_state_check(struct span key, struct span stored, struct span *value, struct err *err)
{
    struct span rest = stored.size < STATE_HEAD_BYTES ? (struct span){ 0 }
                                                      : span_of(stored.data + STATE_HEAD_BYTES,
                                                                stored.size - STATE_HEAD_BYTES);
    mem_will_read(stored);
    if (stored.size < STATE_HEAD_BYTES ||
        get_u32(stored.data) != record_content_checksum(key, rest)) {
        return err_set(err, ERR_CORRUPT, "state of a replica: checksum does not match");
    }
    *value = rest;
    return 0;
}

/* --- Reading and changing */

struct found {
    struct span value;
    uint32_t checksum;
};

/* Finds an entry, like store_state_get. With `is_read` false, only out->checksum is reliable and
 * the value is not verified, which is enough to replace or remove the entry. */
static int find(struct store_replica *replica, struct span key, bool is_read, struct found *out,
                struct err *err)
{
    struct store *store = replica->store;
    const struct overlay_node *node = overlay_find(replica->state, key);
    node = node ? node : overlay_find(replica->frozen_state, key);
    if (node) {
        const struct overlay_entry *entry = overlay_entry(node);
        *out = (struct found){ entry->value, entry->checksum };
        return entry->is_deleted ? ERR_NOT_FOUND : 0;
    }
    int rc = store_refuse_stopped(replica, err);
    rc = rc == 0 ? store_reader_begin(store, err) : rc;
    if (rc != 0) {
        return rc;
    }
    struct store_name name = store_replica_name(replica);
    struct state_key packed;
    MDB_val key_val = pack_key(&name, key, &packed), value;
    rc = mdb_get(store->reader, store->state, &key_val, &value);
    if (rc == MDB_NOTFOUND) {
        return ERR_NOT_FOUND;
    }
    rc = rc == 0 ? store_map_check(&store->map, value, err)
                 : store_lmdb_error(err, rc, "reading a replica's state");
    if (rc == 0 && (is_read || value.mv_size < STATE_HEAD_BYTES)) {
        rc = store_state_check(key, span_of_val(value), &out->value, err);
    }
    if (rc != 0) {
        /* A damaged chunk does not stop the replica from applying entries. */
        return store_read_failed(replica, rc, key.data[0] != STORE_STATE_CHUNK, err);
    }
    out->checksum = get_u32(value.mv_data);
    return 0;
}

int store_state_get(struct store_replica *replica, struct span key, struct span *value,
                    struct err *err)
{
    CHECK(key.size > 0 && key.size <= STORE_STATE_KEY_BYTES);
    struct found found;
    int rc = find(replica, key, true, &found, err);
    if (rc == 0) {
        replica->store->has_lent = true;
        *value = found.value;
    }
    return rc;
}

/* Builds the overlay entry, except for its checksum, and reserves room for it. If `holder` is not
 * NULL, it is the blob that contains the value, and gets another reference. Otherwise the value is
 * copied, into the overlay node if it fits. Returns false if out of memory. */
static bool make_entry(struct store_replica *replica, const struct overlay_place *place,
                       struct span key, const struct span *value, struct blob *holder,
                       struct overlay_entry *out)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    *out = (struct overlay_entry){ .is_deleted = !value };
    if (!value) {
        return overlay_reserve(replica->state, place, key, 0);
    }
    out->value = *value;
    if (holder) {
        out->blob = blob_ref(holder);
    } else if (value->size > (place->node ? overlay_room(place->node) : OVERLAY_VALUE_MAX)) {
        out->blob = blob_try_new(gate, value->size);
        if (!out->blob) {
            return false;
        }
        memcpy(out->blob->data, value->data, value->size);
        out->value = blob_span(out->blob);
    }
    if (!overlay_reserve(replica->state, place, key, value->size)) {
        blob_unref(out->blob);
        return false;
    }
    return true;
}

static int set(struct store_replica *replica, struct span key, const struct span *value,
               uint32_t checksum, struct blob *holder, struct err *err)
{
    CHECK(key.size > 0 && key.size <= STORE_STATE_KEY_BYTES);
    CHECK(!value || value->size <= LIMIT_PART_BYTES);
    struct found old = { 0 };
    int rc = find(replica, key, false, &old, err);
    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return rc;
    }
    replica->state = replica->state ? replica->state : overlay_new(replica->store->active);
    struct overlay_place place = { 0 };
    struct overlay_entry entry;
    if (replica->state) {
        overlay_seek(replica->state, key, &place);
    }
    if (!replica->state || !make_entry(replica, &place, key, value, holder, &entry)) {
        return err_set(err, ERR_NO_MEMORY, "no memory for a replica's state");
    }
    if (rc == 0) {
        replica->states.count--;
        replica->states.digest -= digest_of(key, old.checksum);
    }
    if (value) {
        entry.checksum = checksum;
        replica->states.count++;
        replica->states.digest += digest_of(key, entry.checksum);
    }
    struct overlay_node *node =
        place.node ? place.node : overlay_insert(replica->state, &place, key, entry.value.size);
    blob_unref(overlay_set(replica->state, node, &entry, &(struct attributes){ 0 }));
    store_raise_level(replica->store, LEVEL_STATE);
    return 0;
}

int store_state_set(struct store_replica *replica, struct span key, const struct span *value,
                    struct err *err)
{
    return set(replica, key, value, value ? record_content_checksum(key, *value) : 0, NULL, err);
}

int store_state_hold(struct store_replica *replica, struct span key, struct span value,
                     uint32_t checksum, struct blob *holder, struct err *err)
{
    return set(replica, key, &value, checksum, holder, err);
}

int store_state_has(struct store_replica *replica, struct span key, struct err *err)
{
    struct found found;
    return find(replica, key, false, &found, err);
}

void store_state_replace(struct store_replica *replica, struct span key, const struct span *old,
                         struct blob *value)
{
    struct overlay_place place;
    struct overlay_entry entry = { .is_deleted = !value, .blob = value };
    if (old) {
        replica->states.count--;
        replica->states.digest -= digest_of(key, record_content_checksum(key, *old));
    }
    if (value) {
        entry.value = blob_span(value);
        entry.checksum = record_content_checksum(key, entry.value);
        replica->states.count++;
        replica->states.digest += digest_of(key, entry.checksum);
    }
    overlay_seek(replica->state, key, &place);
    struct overlay_node *node =
        place.node ? place.node : overlay_insert(replica->state, &place, key, 0);
    blob_unref(overlay_set(replica->state, node, &entry, &(struct attributes){ 0 }));
    store_raise_level(replica->store, LEVEL_STATE);
}

/* Removes an entry. The caller has reserved the memory. */
static void remove_one(struct store_replica *replica, struct span key, uint32_t checksum)
{
    struct overlay_place place;
    overlay_seek(replica->state, key, &place);
    struct overlay_node *node =
        place.node ? place.node : overlay_insert(replica->state, &place, key, 0);
    blob_unref(overlay_set(replica->state, node, &(struct overlay_entry){ .is_deleted = true },
                           &(struct attributes){ 0 }));
    replica->states.count--;
    replica->states.digest -= digest_of(key, checksum);
}

/* Adds an entry with an empty value, unless the same key was just added. The caller has reserved
 * the memory. */
static void add_one(struct store_replica *replica, struct span key)
{
    struct span nothing = { 0 };
    struct overlay_entry entry = { .checksum = record_content_checksum(key, nothing) };
    struct overlay_place place;
    overlay_seek(replica->state, key, &place);
    if (place.node && !overlay_entry(place.node)->is_deleted) {
        return;
    }
    struct overlay_node *node =
        place.node ? place.node : overlay_insert(replica->state, &place, key, 0);
    blob_unref(overlay_set(replica->state, node, &entry, &(struct attributes){ 0 }));
    replica->states.count++;
    replica->states.digest += digest_of(key, entry.checksum);
}

int store_state_exchange(struct store_replica *replica, const struct span *gone, size_t gone_count,
                         const struct span *added, size_t added_count, struct err *err)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    size_t count = gone_count + added_count, pieces = 0, bytes = 0;
    struct found *found = mem_try_zalloc(gate, (count + 1) * sizeof *found);
    bool *is_there = mem_try_zalloc(gate, added_count + 1);
    int rc = 0;
    replica->state = replica->state ? replica->state : overlay_new(replica->store->active);
    for (size_t i = 0; i < count && found && is_there && rc == 0; i++) {
        struct span key = i < gone_count ? gone[i] : added[i - gone_count];
        rc = find(replica, key, false, &found[i], err);
        if (i >= gone_count) {
            is_there[i - gone_count] = rc == 0;
            rc = rc == ERR_NOT_FOUND ? 0 : rc;
        }
        bytes += key.size;
    }
    bool has_room =
        rc != 0 ||
        (found && is_there && replica->state &&
         generation_reserve(replica->store->active,
                            overlay_room_for_many(replica->state, count, bytes, &pieces), pieces));
    for (size_t i = 0; i < gone_count && has_room && rc == 0; i++) {
        remove_one(replica, gone[i], found[i].checksum);
    }
    for (size_t i = 0; i < added_count && has_room && rc == 0; i++) {
        if (!is_there[i]) {
            add_one(replica, added[i]);
        }
    }
    mem_free(is_there);
    mem_free(found);
    return has_room ? rc : err_set(err, ERR_NO_MEMORY, "no memory for a replica's state");
}

int store_state_remove(struct store_replica *replica, const struct span *keys, size_t count,
                       struct err *err)
{
    return store_state_exchange(replica, keys, count, NULL, 0, err);
}

/* --- In LMDB */

int store_state_write(MDB_txn *txn, MDB_dbi dbi, const struct store_name *name,
                      const struct overlay *overlay)
{
    int rc = 0;
    for (const struct overlay_node *node = overlay_first(overlay); node && rc == 0;
         node = overlay_next(node)) {
        const struct overlay_entry *entry = overlay_entry(node);
        struct state_key packed;
        MDB_val key = pack_key(name, overlay_key(node), &packed),
                value = { STATE_HEAD_BYTES + entry->value.size, NULL };
        if (entry->is_deleted) {
            rc = mdb_del(txn, dbi, &key, NULL);
            rc = rc == MDB_NOTFOUND ? 0 : rc; /* created and deleted since the last flush */
            continue;
        }
        rc = mdb_put(txn, dbi, &key, &value, MDB_RESERVE);
        if (rc == 0) {
            put_u32(value.mv_data, entry->checksum);
        }
        if (rc == 0 && entry->value.size > 0) {
            memcpy((uint8_t *)value.mv_data + STATE_HEAD_BYTES, entry->value.data,
                   entry->value.size);
        }
    }
    return rc;
}

/* Verifies one entry. Returns the number of bytes read, or ERR_CORRUPT. */
static int64_t walk_entry(struct store_state_walk *walk, struct span key, MDB_val value,
                          struct err *err)
{
    struct span rest =
        span_of(key.data + SESSION_KEY_PREFIX_BYTES, key.size - SESSION_KEY_PREFIX_BYTES);
    struct span ignored;
    bool is_read = walk->reads_chunks || rest.size == 0 || rest.data[0] != STORE_STATE_CHUNK ||
                   value.mv_size < STATE_HEAD_BYTES;
    int code = is_read ? store_state_check(rest, span_of_val(value), &ignored, err) : 0;
    if (code == 0 && key.size > sizeof walk->last) {
        code = err_set(err, ERR_CORRUPT, "state of a replica: invalid key size of %zu bytes",
                       key.size);
    }
    if (code != 0) {
        return code;
    }
    walk->found.count++;
    walk->found.digest += digest_of(rest, get_u32(value.mv_data));
    walk->last_size = key.size;
    memcpy(walk->last, key.data, key.size);
    return is_read ? (int64_t)value.mv_size : 0;
}

int store_state_walk_step(struct store_state_walk *walk, MDB_txn *txn,
                          const struct store_name *name, const struct store_states *expected,
                          size_t bytes_max, struct err *err)
{
    uint8_t packed[SESSION_KEY_PREFIX_BYTES];
    store_name_sessions(name, packed);
    struct span prefix = span_of(packed, sizeof packed);
    struct span last = span_of(walk->last, walk->last_size);
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, walk->dbi, &cursor);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "reading a replica's state");
    }
    MDB_val key = val_of(last.size > 0 ? last : prefix), value;
    size_t bytes = 0;
    int64_t read = 0;
    rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    if (rc == 0 && last.size > 0 && span_equal(span_of_val(key), last)) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    while (rc == 0 && bytes < bytes_max && span_has_prefix(span_of_val(key), prefix)) {
        read = walk_entry(walk, span_of_val(key), value, err);
        if (read < 0) {
            break;
        }
        bytes += (size_t)read;
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    bool has_more = rc == 0 && span_has_prefix(span_of_val(key), prefix);
    mdb_cursor_close(cursor);
    if (read < 0) {
        return (int)read;
    }
    if (rc != 0 && rc != MDB_NOTFOUND) {
        return store_lmdb_error(err, rc, "reading a replica's state");
    }
    if (has_more) {
        return 1;
    }
    const struct store_states *found = &walk->found;
    return found->count == expected->count && found->digest == expected->digest
               ? 0
               : err_set(err, ERR_CORRUPT,
                         "state of a replica: count or digest does not match (found %llu entries, "
                         "expected %llu)",
                         (unsigned long long)found->count, (unsigned long long)expected->count);
}

int store_state_verify(MDB_txn *txn, MDB_dbi dbi, const struct store_name *name,
                       const struct store_states *expected, bool reads_chunks, struct err *err)
{
    struct store_state_walk walk = { .dbi = dbi, .reads_chunks = reads_chunks };
    return store_state_walk_step(&walk, txn, name, expected, SIZE_MAX, err);
}
