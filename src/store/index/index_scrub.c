/* Compares a replica's complete indexes with its records, as the last phase of a scrub.
 *
 * For each index, it computes the entries of the records and sums their hashes. Then it walks the
 * stored entries, and subtracts theirs. Anything but zero makes the node rebuild the index. The
 * replica itself is not damaged by that. A mirror is compared in the same way.
 *
 * Flushes and lookups find damage too. A damaged state, or an entry that is missing between intact
 * ones, costs that index of the replica. A damaged entry, or a lookup's difference from the mirror,
 * costs all indexes of the node (X6). In each case the node logs `event=index_damaged`, scans, and
 * rebuilds from its own records. Until a missing entry is found, lookups on that replica miss its
 * record. They never return a wrong one. */
#include "store/index/index_private.h"

#include "base/hash.h"

struct scrub_part {
    struct store_index *index;
    uint32_t number;
    bool is_damaged;
    bool has_damaged_item; /* X6 */
};

struct index_scrub {
    MDB_dbi meta, records, entries, mirror;
    const struct store *store;
    struct store_name name;
    const struct store_map *map;
    size_t count, at;
    /* Of parts[at]. */
    enum { PHASE_BEGIN, PHASE_RECORDS, PHASE_ENTRIES, PHASE_MIRROR } phase;
    MDB_cursor *cursor;
    MDB_val key, value;
    int rc; /* of the cursor's last move */
    uint64_t sum, records_sum;
    struct index_encoder encoder; /* initialized unless the phase is PHASE_BEGIN */
    struct scrub_part parts[];
};

struct index_scrub *index_scrub_new(struct store_replica *replica)
{
    const struct store_indexes *indexes = replica->store->indexes;
    if (!replica->indexes) {
        return NULL;
    }
    struct index_scrub *scrub = mem_zalloc(sizeof *scrub + indexes->count * sizeof *scrub->parts);
    scrub->meta = replica->store->meta;
    scrub->records = replica->dbi;
    scrub->entries = indexes->dbi;
    scrub->mirror = indexes->mirror;
    scrub->store = replica->store;
    scrub->name = store_replica_name(replica);
    scrub->map = &replica->store->map;
    for (size_t i = 0; i < indexes->count; i++) {
        if (replica->indexes[i].is_ready) {
            scrub->parts[scrub->count++] =
                (struct scrub_part){ .index = store_index_ref(indexes->slots[i].index),
                                     .number = replica->indexes[i].number };
        }
    }
    return scrub;
}

static void close_cursor(struct index_scrub *scrub)
{
    if (scrub->cursor) {
        mdb_cursor_close(scrub->cursor);
        scrub->cursor = NULL;
    }
}

static void end_part(struct index_scrub *scrub)
{
    close_cursor(scrub);
    if (scrub->phase != PHASE_BEGIN) {
        index_encoder_fini(&scrub->encoder);
    }
    scrub->phase = PHASE_BEGIN;
}

void index_scrub_free(struct index_scrub *scrub)
{
    if (!scrub) {
        return;
    }
    end_part(scrub);
    for (size_t i = 0; i < scrub->count; i++) {
        store_index_unref(scrub->parts[i].index);
    }
    mem_free(scrub);
}

/* --- On the walk thread */

static uint64_t entry_hash(struct span entry, struct span key)
{
    return hash_key(hash_key(0, entry), key);
}

static void open_cursor(struct index_scrub *scrub, MDB_txn *txn, MDB_dbi dbi, MDB_val from)
{
    close_cursor(scrub);
    scrub->key = from;
    scrub->rc = mdb_cursor_open(txn, dbi, &scrub->cursor);
    if (scrub->rc == 0) {
        scrub->rc = mdb_cursor_get(scrub->cursor, &scrub->key, &scrub->value,
                                   from.mv_size > 0 ? MDB_SET_RANGE : MDB_FIRST);
    }
}

static void begin_part(struct index_scrub *scrub, struct scrub_part *part, MDB_txn *txn,
                       uint64_t applied)
{
    struct index_state state;
    part->is_damaged = index_state_read(txn, scrub->meta, part->number, &state) != 0 ||
                       !state.is_complete || state.applied != applied;
    index_encoder_init(&scrub->encoder, &part->index->definition);
    scrub->phase = PHASE_RECORDS;
    scrub->sum = 0;
    open_cursor(scrub, txn, scrub->records, val_of(part->index->definition.prefix));
}

/* Both add the cursor's pair to the sum, and return false if it is beyond the index. */

static bool add_record(struct index_scrub *scrub, struct scrub_part *part)
{
    struct span key = span_of_val(scrub->key);
    uint8_t entry[INDEX_ENTRY_BYTES];
    struct record record;
    struct err err;
    if (!span_has_prefix(key, part->index->definition.prefix) ||
        record_unpack(key, span_of_val(scrub->value), &record, &err) != 0) {
        return false;
    }
    size_t size = index_encode(&scrub->encoder, key, record.value, &record.attributes, entry);
    scrub->sum += entry_hash(span_of(entry, size), key);
    return true;
}

static bool subtract_entry(struct index_scrub *scrub, struct scrub_part *part)
{
    struct index_item item;
    struct err err;
    part->has_damaged_item = store_map_check(scrub->map, scrub->key, &err) != 0 ||
                             store_map_check(scrub->map, scrub->value, &err) != 0 ||
                             !index_pair_is_intact(scrub->key, scrub->value);
    part->is_damaged |= part->has_damaged_item;
    if (part->is_damaged || !index_key_is_of(scrub->key, part->number)) {
        return false;
    }
    part->is_damaged = !index_pair_split(scrub->key, scrub->value, &item);
    scrub->sum -= part->is_damaged ? 0 : entry_hash(item.entry, item.key);
    return true;
}

static void end_phase(struct index_scrub *scrub, struct scrub_part *part, MDB_txn *txn)
{
    part->is_damaged |= scrub->rc != 0 && scrub->rc != MDB_NOTFOUND;
    bool is_first = scrub->phase == PHASE_RECORDS;
    part->is_damaged |= !is_first && scrub->sum != 0;
    if (is_first || (scrub->phase == PHASE_ENTRIES && part->index->definition.is_unique)) {
        struct index_key room;
        scrub->phase = is_first ? PHASE_ENTRIES : PHASE_MIRROR;
        scrub->sum = scrub->records_sum = is_first ? scrub->sum : scrub->records_sum;
        open_cursor(scrub, txn, is_first ? scrub->entries : scrub->mirror,
                    index_key_of(&room, part->number, span_of(NULL, 0)));
        return;
    }
    end_part(scrub);
    scrub->at++;
}

/* Only a phase that outlasts a step is worth it. */
static void read_ahead(const struct index_scrub *scrub, MDB_txn *txn, size_t bytes)
{
    static const enum store_database databases[] = { [PHASE_RECORDS] = STORE_RECORDS,
                                                     [PHASE_ENTRIES] = STORE_INDEXES,
                                                     [PHASE_MIRROR] = STORE_MIRRORS };
    struct err err;
    if (scrub->cursor && scrub->rc == 0 && store_map_check(scrub->map, scrub->key, &err) == 0) {
        store_read_ahead(scrub->store, txn, &scrub->name, databases[scrub->phase],
                         span_of_val(scrub->key), bytes);
    }
}

bool index_scrub_step(struct index_scrub *scrub, MDB_txn *txn, uint64_t applied, size_t bytes_max)
{
    read_ahead(scrub, txn, bytes_max);
    for (size_t bytes = 0; scrub->at < scrub->count && bytes < bytes_max;) {
        struct scrub_part *part = &scrub->parts[scrub->at];
        if (scrub->phase == PHASE_BEGIN) {
            begin_part(scrub, part, txn, applied);
        }
        if (scrub->rc == 0 &&
            (scrub->phase == PHASE_RECORDS ? add_record : subtract_entry)(scrub, part)) {
            bytes += scrub->key.mv_size + scrub->value.mv_size;
            scrub->rc = mdb_cursor_get(scrub->cursor, &scrub->key, &scrub->value, MDB_NEXT);
        } else {
            end_phase(scrub, part, txn);
        }
    }
    return scrub->at < scrub->count;
}

/* --- On the loop */

void index_scrub_settle(const struct index_scrub *scrub, struct store_replica *replica)
{
    for (size_t i = 0; scrub && i < scrub->at; i++) {
        size_t position = store_index_find_build(replica, scrub->parts[i].number);
        if (scrub->parts[i].has_damaged_item && position != SIZE_MAX) {
            store_indexes_rebuild_all(replica, position, "a scrub met a damaged entry");
        } else if (scrub->parts[i].is_damaged && position != SIZE_MAX) {
            store_index_rebuild(replica, position,
                                "a scrub found that it differs from the records");
        }
    }
}
