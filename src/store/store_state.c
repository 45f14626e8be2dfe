/* A replica's "state": replicated data that is neither a record nor a session, such as prepared
 * transactions, expiries and chunks. Each entry has a key, whose first byte is its kind, and a
 * value. Like records, entries are changed in the overlay (the in-memory changes that are not in
 * LMDB yet, overlay.h), are written to LMDB by a flush, and belong to one generation of the
 * replica's data (I2, I3 and I7 in store_private.h).
 *
 * In LMDB each value is preceded by a 4-byte CRC32C of the entry's key and value. The
 * exception is a chunk that has a file of its own (large/chunk_files.c).
 *
 * store_txn.c, store_expiry.c and store_large.c keep their data here, mainly through
 * store_state_get, store_state_set and store_state_replace. A value that is read is borrowed from
 * the store. Each change also updates replica->states, the count and digest against which opening
 * and scrubbing verify the entries. A change that returns ERR_NO_MEMORY has no effect. A wrong
 * checksum returns ERR_CORRUPT and marks the replica as damaged. */
#include "store/store_private.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"
#include "base/slice.h"
#include "store/large/chunk_files.h"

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

/* Counts an entry in (`sign` 1) or out (-1). The value of the history table is left out, because it
 * is written at each replica's own flushes (store_history.c). */
static void tally(struct store_states *states, struct span key, uint32_t checksum, int sign)
{
    uint8_t kind = key.size > 0 ? key.data[0] : 0;
    bool is_table = kind == STORE_STATE_HISTORY_TABLE && key.size == 1;
    uint64_t digest = hash_key(hash_u64(is_table ? 0 : checksum), key) * (uint64_t)sign;
    states->count += (uint64_t)sign;
    states->digest += digest;
    if (kind < STORE_STATE_BULK) {
        states->front_count += (uint64_t)sign;
        states->front_digest += digest;
    }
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

/* `find_slice` for a chunk that is in a file. */
static int find_in_file(struct store_replica *replica, struct span key,
                        const struct chunk_file *file, bool is_read, struct chunk_range slice,
                        struct found *out, struct err *err)
{
    struct store *store = replica->store;
    struct store_name name = store_replica_name(replica);
    bool is_sliced = chunk_file_has_slice(file, slice);
    struct chunk_range range =
        is_sliced ? chunk_file_grains(file, slice) : (struct chunk_range){ 0, file->size };
    *out = (struct found){ .checksum = file->checksum };
    /* The size is exact here. Within the limit's margin, a slice would be read and then refused. */
    size_t size = is_sliced ? slice.size + SLICE_PROOF_BYTES : file->size;
    int rc = store_judge_size(store, size + STORE_READ_MARGIN_BYTES, err);
    if (rc != 0 || !is_read) {
        return rc;
    }
    if (store->may_miss && chunk_file_probe(store, &name, key, file, range, err) != 0) {
        return ERR_COLD;
    }
    uint8_t *bytes = store_lend(store, range.size + SLICE_PROOF_BYTES);
    if (!bytes) {
        return err_set(err, ERR_NO_MEMORY, "no memory to read a chunk of a large value");
    }
    store->stats.chunk_read_bytes += range.size;
    if (is_sliced) {
        out->value = span_of(bytes + (slice.offset - range.offset), size);
        rc = chunk_file_read_slice(store->chunk_files, &name, key, file, slice, bytes, err);
    } else {
        out->value = span_of(bytes, file->size);
        rc = chunk_file_read(store->chunk_files, &name, key, file, bytes, err);
    }
    if (rc == ERR_IO) {
        chunk_file_note_unreadable(store, &name, key, file);
    }
    return rc == 0 ? 0 : store_read_failed(replica, rc, false, err);
}

/* Finds an entry, like store_state_get_slice. With `is_read` false, only out->checksum is reliable
 * and the value is not verified, which is enough to replace or remove the entry. */
static int find_slice(struct store_replica *replica, struct span key, bool is_read,
                      struct chunk_range slice, struct found *out, struct err *err)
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
    bool probes = store_probes(store, STORE_SEARCH_STEPS);
    if (probes && store_probe_get(replica, STORE_STATES, span_of_val(key_val), err) != 0) {
        return ERR_COLD;
    }
    rc = mdb_get(store->reader, store->state, &key_val, &value);
    if (rc == MDB_NOTFOUND) {
        return ERR_NOT_FOUND;
    }
    if (rc == 0 && probes) {
        bool is_wanted = is_read && store_judge_size(store, value.mv_size, NULL) == 0;
        if (store_probe_value(store, value.mv_data, is_wanted ? value.mv_size : 1, err) != 0) {
            return ERR_COLD;
        }
    }
    rc = rc == 0 ? store_map_check(&store->map, value, err)
                 : store_lmdb_error(err, rc, "reading a replica's state");
    struct chunk_file file;
    if (rc == 0 && chunk_file_unpack(key, span_of_val(value), &file)) {
        return find_in_file(replica, key, &file, is_read, slice, out, err);
    }
    if (rc == 0 && store_judge_size(store, value.mv_size, err) != 0) {
        return ERR_VALUE_TOO_LARGE;
    }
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

static int find(struct store_replica *replica, struct span key, bool is_read, struct found *out,
                struct err *err)
{
    return find_slice(replica, key, is_read, (struct chunk_range){ 0 }, out, err);
}

int store_state_get(struct store_replica *replica, struct span key, struct span *value,
                    struct err *err)
{
    return store_state_get_slice(replica, key, (struct chunk_range){ 0 }, value, err);
}

int store_state_get_slice(struct store_replica *replica, struct span key, struct chunk_range slice,
                          struct span *value, struct err *err)
{
    CHECK(key.size > 0 && key.size <= STORE_STATE_KEY_BYTES);
    struct found found;
    int rc = find_slice(replica, key, true, slice, &found, err);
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
               uint32_t checksum, struct blob *holder, uint64_t index, struct err *err)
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
        tally(&replica->states, key, old.checksum, -1);
    }
    if (value) {
        entry.checksum = checksum;
        entry.index = index;
        tally(&replica->states, key, entry.checksum, 1);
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
    return set(replica, key, value, value ? record_content_checksum(key, *value) : 0, NULL, 0, err);
}

int store_state_hold(struct store_replica *replica, struct span key, struct span value,
                     uint32_t checksum, struct blob *holder, uint64_t index, struct err *err)
{
    return set(replica, key, &value, checksum, holder, index, err);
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
        tally(&replica->states, key, record_content_checksum(key, *old), -1);
    }
    if (value) {
        entry.value = blob_span(value);
        entry.checksum = record_content_checksum(key, entry.value);
        tally(&replica->states, key, entry.checksum, 1);
    }
    overlay_seek(replica->state, key, &place);
    struct overlay_node *node =
        place.node ? place.node : overlay_insert(replica->state, &place, key, 0);
    blob_unref(overlay_set(replica->state, node, &entry, &(struct attributes){ 0 }));
    store_raise_level(replica->store, LEVEL_STATE);
}

bool store_state_reserve(struct store_replica *replica, size_t count)
{
    struct store *store = replica->store;
    size_t pieces = 0;
    store_fetch_commit(store);
    replica->state = replica->state ? replica->state : overlay_new(store->active);
    if (!replica->state || !store_retire_reserve(store, count)) {
        return false;
    }
    size_t bytes = overlay_room_for_many(replica->state, count,
                                         count * (STORE_STATE_KEY_BYTES + STATE_SMALL_VALUE_BYTES), &pieces);
    return generation_reserve(store->active, bytes, pieces);
}

/* Returns the blob that the key had in the overlay, or NULL. */
static struct blob *write_entry(struct store_replica *replica, const struct overlay_place *place,
                                struct span key, const struct overlay_entry *entry)
{
    static const struct attributes none;
    size_t room = entry->blob || entry->value.size < STATE_SMALL_VALUE_BYTES ? STATE_SMALL_VALUE_BYTES
                                                                       : entry->value.size;
    struct overlay_node *node =
        place->node ? place->node : overlay_insert(replica->state, place, key, room);
    return overlay_set(replica->state, node, entry, &none);
}

static void add_at(struct store_replica *replica, const struct overlay_place *place,
                   struct span key, struct span value, struct blob *holder)
{
    struct overlay_entry entry = { .blob = holder,
                                   .value = value,
                                   .checksum = record_content_checksum(key, value) };
    CHECK(!place->node || overlay_entry(place->node)->is_deleted);
    write_entry(replica, place, key, &entry);
    tally(&replica->states, key, entry.checksum, 1);
}

void store_state_add(struct store_replica *replica, struct span key, struct span value,
                     struct blob *holder)
{
    struct overlay_place place;
    overlay_seek(replica->state, key, &place);
    add_at(replica, &place, key, value, holder);
}

void store_state_add_empty(struct store_replica *replica, struct span key)
{
    struct overlay_place place;
    overlay_seek(replica->state, key, &place);
    if (!place.node || overlay_entry(place.node)->is_deleted) {
        add_at(replica, &place, key, span_of(NULL, 0), NULL);
    }
}

/* Returns the blob that the entry had in the overlay, or NULL. */
static struct blob *remove_one(struct store_replica *replica, struct span key, uint32_t checksum)
{
    struct overlay_place place;
    overlay_seek(replica->state, key, &place);
    tally(&replica->states, key, checksum, -1);
    return write_entry(replica, &place, key, &(struct overlay_entry){ .is_deleted = true });
}

void store_state_drop(struct store_replica *replica, struct span key, uint32_t checksum)
{
    store_retire(replica->store, remove_one(replica, key, checksum));
}

void store_state_remove_empty(struct store_replica *replica, struct span key)
{
    store_state_drop(replica, key, record_content_checksum(key, span_of(NULL, 0)));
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
        bytes += key.size + STATE_SMALL_VALUE_BYTES;
    }
    bool has_room =
        rc != 0 ||
        (found && is_there && replica->state &&
         generation_reserve(replica->store->active,
                            overlay_room_for_many(replica->state, count, bytes, &pieces), pieces));
    for (size_t i = 0; i < gone_count && has_room && rc == 0; i++) {
        blob_unref(remove_one(replica, gone[i], found[i].checksum));
    }
    for (size_t i = 0; i < added_count && has_room && rc == 0; i++) {
        if (!is_there[i]) {
            store_state_add_empty(replica, added[i]);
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

/* --- Searching in order */

int store_state_seeker_open(struct store_replica *replica, bool is_applying,
                            struct state_seeker *out, struct err *err)
{
    struct store *store = replica->store;
    int rc = store_refuse_stopped(replica, err);
    rc = rc == 0 ? store_reader_begin(store, err) : rc;
    if (rc != 0) {
        return rc;
    }
    *out = (struct state_seeker){ .replica = replica, .is_applying = is_applying };
    rc = mdb_cursor_open(store->reader, store->state, &out->cursor);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "searching a replica's state");
    }
    store->cursors++;
    store->has_lent = true;
    return 0;
}

void store_state_seeker_close(struct state_seeker *seeker)
{
    CHECK(seeker->replica->store->cursors > 0);
    seeker->replica->store->cursors--;
    mdb_cursor_close(seeker->cursor);
}

int store_state_damaged(struct state_seeker *seeker, const char *what, struct err *err)
{
    err_set(err, ERR_CORRUPT, "state of a replica: %s", what);
    return store_read_failed(seeker->replica, ERR_CORRUPT, seeker->is_applying, err);
}

int store_state_verify_item(struct state_seeker *seeker, const struct state_item *item,
                            struct err *err)
{
    struct store *store = seeker->replica->store;
    if (item->is_flushed && store_probes(store, 1) &&
        store_probe_value(store, item->value.data - STATE_HEAD_BYTES,
                          STATE_HEAD_BYTES + item->value.size, err) != 0) {
        return ERR_COLD;
    }
    return !item->is_flushed || item->checksum == record_content_checksum(item->key, item->value)
               ? 0
               : store_state_damaged(seeker, "checksum does not match", err);
}

enum { OVERLAYS = 2 };

/* The next entry of each source: the active generation, the frozen one, and LMDB. */
struct search {
    struct state_seeker *seeker;
    struct span prefix;
    bool reverse;
    const struct overlay_node *nodes[OVERLAYS]; /* NULL: at the end */
    struct state_item flushed;                  /* an empty key: at the end */
    struct state_key packed;
};

static const struct overlay_node *seek_overlay(const struct overlay *overlay, struct span at,
                                               enum state_seek how)
{
    if (how == SEEK_BEFORE) {
        return overlay_before(overlay, at);
    }
    const struct overlay_node *node = overlay_at_or_after(overlay, at);
    return how == SEEK_AFTER && node && span_equal(overlay_key(node), at) ? overlay_next(node)
                                                                          : node;
}

static struct store_way way_of(const struct search *search, struct span at)
{
    return (struct store_way){ search->seeker->replica, STORE_STATES, at,
                               .reverse = search->reverse };
}

/* Takes what LMDB has answered as search->flushed. */
static int take_flushed(struct search *search, int rc, MDB_val key, MDB_val value, struct err *err)
{
    struct store_replica *replica = search->seeker->replica;
    search->flushed.key = span_of(NULL, 0);
    if (rc == MDB_NOTFOUND) {
        return 0;
    }
    rc = rc == 0 ? store_map_check(&replica->store->map, key, err)
                 : store_lmdb_error(err, rc, "searching a replica's state");
    if (rc != 0) {
        return store_read_failed(replica, rc, true, err);
    }
    struct span prefix = span_of(search->packed.bytes, SESSION_KEY_PREFIX_BYTES + search->prefix.size);
    if (!span_has_prefix(span_of_val(key), prefix)) {
        return 0;
    }
    if (store_probes(replica->store, 1) &&
        store_probe_value(replica->store, value.mv_data, 1, err) != 0) {
        struct store_way way = way_of(search, span_of_val(key));
        store_probe_ahead(&way);
        return ERR_COLD;
    }
    if (store_map_check(&replica->store->map, value, err) != 0 ||
        value.mv_size < STATE_HEAD_BYTES || key.mv_size > sizeof search->packed.bytes) {
        return store_state_damaged(search->seeker, "an LMDB page is damaged", err);
    }
    search->flushed = (struct state_item){
        .key = span_of((uint8_t *)key.mv_data + SESSION_KEY_PREFIX_BYTES,
                       key.mv_size - SESSION_KEY_PREFIX_BYTES),
        .value = span_of((uint8_t *)value.mv_data + STATE_HEAD_BYTES,
                         value.mv_size - STATE_HEAD_BYTES),
        .checksum = get_u32(value.mv_data),
        .is_flushed = true,
    };
    return 0;
}

static int seek_flushed(struct search *search, struct span at, enum state_seek how, struct err *err)
{
    MDB_cursor *cursor = search->seeker->cursor;
    struct store_name name = store_replica_name(search->seeker->replica);
    MDB_val wanted = pack_key(&name, at, &search->packed), key = wanted, value = { 0 };
    struct store_way way = way_of(search, span_of_val(wanted));
    if (store_probes(way.replica->store, STORE_SEARCH_STEPS) &&
        store_probe_seek(&way, search->reverse, err) != 0) {
        return ERR_COLD;
    }
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    if (how == SEEK_BEFORE && (rc == 0 || rc == MDB_NOTFOUND)) {
        rc = mdb_cursor_get(cursor, &key, &value, rc == 0 ? MDB_PREV : MDB_LAST);
    } else if (how == SEEK_AFTER && rc == 0 && span_equal(span_of_val(key), span_of_val(wanted))) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    return take_flushed(search, rc, key, value, err);
}

static bool is_nearer(const struct search *search, struct span key, struct span other)
{
    int order = span_compare(key, other);
    return search->reverse ? order > 0 : order < 0;
}

/* Returns the node that comes next, or NULL if LMDB's entry does or all sources have ended. */
static const struct overlay_node *nearest_node(const struct search *search)
{
    const struct overlay_node *nearest = NULL;
    for (int i = 0; i < OVERLAYS; i++) {
        const struct overlay_node *node = search->nodes[i];
        if (node && span_has_prefix(overlay_key(node), search->prefix) &&
            (!nearest || is_nearer(search, overlay_key(node), overlay_key(nearest)))) {
            nearest = node;
        }
    }
    struct span flushed = search->flushed.key;
    return nearest && flushed.size > 0 && is_nearer(search, flushed, overlay_key(nearest)) ? NULL
                                                                                           : nearest;
}

/* Moves all sources past a removed key. */
static int pass_key(struct search *search, struct span key, struct err *err)
{
    for (int i = 0; i < OVERLAYS; i++) {
        const struct overlay_node *node = search->nodes[i];
        if (node && span_equal(overlay_key(node), key)) {
            search->nodes[i] = search->reverse ? overlay_previous(node) : overlay_next(node);
        }
    }
    if (!span_equal(search->flushed.key, key)) {
        return 0;
    }
    struct store_way way =
        way_of(search, span_of(search->flushed.key.data - SESSION_KEY_PREFIX_BYTES,
                               SESSION_KEY_PREFIX_BYTES + key.size));
    if (store_probes(way.replica->store, 1) && store_probe_step(&way, err) != 0) {
        return ERR_COLD;
    }
    MDB_val next = { 0 }, value = { 0 };
    int rc =
        mdb_cursor_get(search->seeker->cursor, &next, &value, search->reverse ? MDB_PREV : MDB_NEXT);
    return take_flushed(search, rc, next, value, err);
}

int store_state_seek(struct state_seeker *seeker, struct span at, size_t prefix_size,
                     enum state_seek how, struct state_item *out, struct err *err)
{
    CHECK(prefix_size > 0 && prefix_size <= at.size && at.size <= STORE_STATE_KEY_BYTES);
    struct search search;
    search.seeker = seeker;
    search.prefix = span_of(at.data, prefix_size);
    search.reverse = how == SEEK_BEFORE;
    search.nodes[0] = seek_overlay(seeker->replica->state, at, how);
    search.nodes[1] = seek_overlay(seeker->replica->frozen_state, at, how);
    seeker->replica->store->stats.state_reads++;
    int rc = seek_flushed(&search, at, how, err);
    while (rc == 0) {
        const struct overlay_node *node = nearest_node(&search);
        if (!node) {
            *out = search.flushed;
            return search.flushed.key.size > 0 ? 0 : ERR_NOT_FOUND;
        }
        const struct overlay_entry *entry = overlay_entry(node);
        if (!entry->is_deleted) {
            *out = (struct state_item){ overlay_key(node), entry->value, entry->checksum, false };
            return 0;
        }
        rc = pass_key(&search, overlay_key(node), err);
    }
    return rc;
}

/* --- In LMDB */

int store_state_put(MDB_cursor *cursor, const struct store_name *name, struct span key,
                    const struct overlay_entry *entry, struct chunk_writer *chunks)
{
    struct state_key packed;
    MDB_val at = pack_key(name, key, &packed), value;
    bool is_chunk = state_key_is_chunk(key);
    int rc = entry->is_deleted || is_chunk ? mdb_cursor_get(cursor, &at, &value, MDB_SET)
                                           : MDB_NOTFOUND;
    if (rc == 0) {
        chunk_writer_drop(chunks, key, span_of_val(value));
    } else if (rc != MDB_NOTFOUND) {
        return rc;
    }
    if (entry->is_deleted) {
        /* It is not found if it was created and deleted since the last flush. */
        return rc == 0 ? mdb_cursor_del(cursor, 0) : 0;
    }
    uint8_t reference[CHUNK_FILE_SUMMED_BYTES];
    size_t reference_size = 0;
    rc = is_chunk ? chunk_writer_add(chunks, name, key, entry, reference, &reference_size) : 0;
    if (rc != 0 || reference_size > 0) {
        value = val_of(span_of(reference, reference_size));
        return rc != 0 ? rc : mdb_cursor_put(cursor, &at, &value, 0);
    }
    value = (MDB_val){ STATE_HEAD_BYTES + entry->value.size, NULL };
    rc = mdb_cursor_put(cursor, &at, &value, MDB_RESERVE);
    if (rc == 0) {
        put_u32(value.mv_data, entry->checksum);
    }
    if (rc == 0 && entry->value.size > 0) {
        memcpy((uint8_t *)value.mv_data + STATE_HEAD_BYTES, entry->value.data, entry->value.size);
    }
    return rc;
}

/* One cursor serves all keys, so that neighbours need no search from the root. */
int store_state_write(MDB_txn *txn, MDB_dbi dbi, const struct store_name *name,
                      const struct overlay *overlay, struct chunk_writer *chunks)
{
    const struct overlay_node *node = overlay_first(overlay);
    MDB_cursor *cursor = NULL;
    int rc = node ? mdb_cursor_open(txn, dbi, &cursor) : 0;
    for (; node && rc == 0; node = overlay_next(node)) {
        rc = store_state_put(cursor, name, overlay_key(node), overlay_entry(node), chunks);
    }
    mdb_cursor_close(cursor);
    return rc;
}

static int verify_file(const struct chunk_files *files, const struct store_name *name,
                       struct span key, const struct chunk_file *file, struct err *err)
{
    uint8_t *bytes = mem_try_alloc(NULL, file->size + 1);
    int code = bytes ? chunk_file_read(files, name, key, file, bytes, err)
                     : err_set(err, ERR_NO_MEMORY, "no memory to verify a chunk file");
    mem_free(bytes);
    return code;
}

/* Verifies one entry. Returns the number of bytes read, or an error. */
static int64_t walk_entry(struct store_state_walk *walk, const struct store_name *name,
                          struct span key, MDB_val value, struct err *err)
{
    struct span rest =
        span_of(key.data + SESSION_KEY_PREFIX_BYTES, key.size - SESSION_KEY_PREFIX_BYTES);
    struct span ignored;
    bool is_read = walk->reads_chunks || rest.size == 0 || rest.data[0] != STORE_STATE_CHUNK ||
                   value.mv_size < STATE_HEAD_BYTES;
    struct chunk_file file;
    bool has_file = chunk_file_unpack(rest, span_of_val(value), &file);
    is_read = has_file ? walk->files != NULL : is_read;
    int code = !is_read   ? 0
               : has_file ? verify_file(walk->files, name, rest, &file, err)
                          : store_state_check(rest, span_of_val(value), &ignored, err);
    if (code == 0 && key.size > sizeof walk->last) {
        code = err_set(err, ERR_CORRUPT, "state of a replica: invalid key size of %zu bytes",
                       key.size);
    }
    if (code != 0) {
        return code;
    }
    tally(&walk->found, rest, has_file ? file.checksum : get_u32(value.mv_data), 1);
    walk->last_size = key.size;
    memcpy(walk->last, key.data, key.size);
    return !is_read ? 0 : has_file ? file.size : (int64_t)value.mv_size;
}

static bool is_walked(MDB_val key, struct span prefix, bool skips_bulk)
{
    return span_has_prefix(span_of_val(key), prefix) &&
           !(skips_bulk && key.mv_size > prefix.size &&
             ((const uint8_t *)key.mv_data)[prefix.size] >= STORE_STATE_BULK);
}

static int compare_sums(const struct store_states *found, const struct store_states *expected,
                        bool skips_bulk, struct err *err)
{
    bool is_front_right = !expected->has_history || (found->front_count == expected->front_count &&
                                                     found->front_digest == expected->front_digest);
    if (is_front_right &&
        (skips_bulk || (found->count == expected->count && found->digest == expected->digest))) {
        return 0;
    }
    return err_set(err, ERR_CORRUPT,
                   "state of a replica: count or digest does not match (found %llu entries, "
                   "expected %llu)",
                   (unsigned long long)found->count,
                   (unsigned long long)(skips_bulk ? expected->front_count : expected->count));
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
    bool skips_bulk = !walk->reads_chunks && expected->has_history;
    rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    if (rc == 0 && last.size > 0 && span_equal(span_of_val(key), last)) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    while (rc == 0 && bytes < bytes_max && is_walked(key, prefix, skips_bulk)) {
        read = walk_entry(walk, name, span_of_val(key), value, err);
        if (read < 0) {
            break;
        }
        bytes += (size_t)read;
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    bool has_more = rc == 0 && is_walked(key, prefix, skips_bulk);
    mdb_cursor_close(cursor);
    if (read < 0) {
        return (int)read;
    }
    if (rc != 0 && rc != MDB_NOTFOUND) {
        return store_lmdb_error(err, rc, "reading a replica's state");
    }
    return has_more ? 1 : compare_sums(&walk->found, expected, skips_bulk, err);
}

int store_state_verify(MDB_txn *txn, MDB_dbi dbi, const struct store_name *name,
                       struct store_states *expected, bool reads_chunks, struct err *err)
{
    struct store_state_walk walk = { .dbi = dbi, .reads_chunks = reads_chunks };
    int rc = store_state_walk_step(&walk, txn, name, expected, SIZE_MAX, err);
    expected->front_count = walk.found.front_count;
    expected->front_digest = walk.found.front_digest;
    return rc;
}
