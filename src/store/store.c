/* The state machines of a node: applying, reading single keys, admission, turns. How the store
 * works as a whole, with its invariants, stands at the head of store_private.h. */
#include "store/store.h"

#include "base/check.h"
#include "base/file_id.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "base/internal_key.h"
#include "base/level_stored.h"
#include "base/limits.h"
#include "base/name.h"
#include "base/stamp.h"
#include "raft/members.h"
#include "store/compact/store_compact.h"
#include "store/history/store_history.h"
#include "store/files/store_notes.h"
#include "store/store_private.h"
#include "store/large/chunk_files.h"

/* With more operations unflushed, the number of keys is estimated rather than looked up. */
enum { COUNT_OPERATIONS_MAX = 4096 };

uint64_t store_replica_applied(const struct store_replica *replica)
{
    return replica->applied;
}

uint64_t store_replica_sessions_digest(const struct store_replica *replica)
{
    return session_table_digest(replica->sessions) + replica->states.digest +
           store_history_digest(replica);
}

uint64_t store_replica_flushed(const struct store_replica *replica)
{
    return replica->flushed;
}

uint64_t store_replica_time(const struct store_replica *replica)
{
    return replica->time;
}

uint64_t store_replica_digest(const struct store_replica *replica)
{
    return replica->digest;
}

uint64_t store_replica_mark(const struct store_replica *replica, uint64_t *digest)
{
    *digest = replica->mark_digest;
    return replica->mark_index;
}

uint64_t store_replica_image_index(const struct store_replica *replica)
{
    return replica->image_index;
}

uint64_t store_replica_image_term(const struct store_replica *replica)
{
    return replica->image_term;
}

uint64_t store_replica_frozen(const struct store_replica *replica)
{
    return replica->frozen_applied;
}

const struct store_partition *store_replica_partition(const struct store_replica *replica)
{
    return &replica->partition;
}

/* --- Reading LMDB */

void store_reader_reset(struct store *store)
{
    CHECK(store->cursors == 0);
    if (store->is_reading) {
        mdb_txn_reset(store->reader);
        store->is_reading = false;
    }
}

int store_reader_begin(struct store *store, struct err *err)
{
    if (store->is_reading) {
        return 0;
    }
    int rc = store->reader ? mdb_txn_renew(store->reader)
                           : mdb_txn_begin(store->env, NULL, MDB_RDONLY, &store->reader);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "starting a read transaction");
    }
    store->is_reading = true;
    store->views++;
    return 0;
}

/* The packed record as flushed: 0, ERR_NOT_FOUND (without text), ERR_IO, ERR_CORRUPT. */
int store_find_flushed(struct store_replica *replica, struct span key, struct span *bytes,
                       struct err *err)
{
    struct store *store = replica->store;
    struct err own;
    err = err ? err : &own;
    int rc = store_refuse_stopped(replica, err);
    rc = rc == 0 ? store_reader_begin(store, err) : rc;
    if (rc != 0) {
        return rc;
    }
    bool probes = store_probes(store, STORE_SEARCH_STEPS);
    if (probes && store_probe_get(replica, STORE_RECORDS, key, err) != 0) {
        return ERR_COLD;
    }
    MDB_val key_val = val_of(key), value;
    rc = mdb_get(store->reader, replica->dbi, &key_val, &value);
    if (rc == MDB_NOTFOUND) {
        return ERR_NOT_FOUND;
    }
    if (rc != 0) {
        return store_read_failed(replica, store_lmdb_error(err, rc, "reading a key"), true, err);
    }
    if (probes) {
        size_t wanted = store_judge_size(store, value.mv_size, NULL) == 0 ? value.mv_size : 1;
        if (store_probe_value(store, value.mv_data, wanted, err) != 0) {
            return ERR_COLD;
        }
    }
    rc = store_map_check(&store->map, value, err);
    if (rc != 0) {
        return store_read_failed(replica, rc, true, err);
    }
    *bytes = span_of_val(value);
    rc = store_judge_size(store, bytes->size, err);
    if (rc == 0) {
        mem_will_read(*bytes);
    }
    return rc;
}

void store_limit_reads(struct store *store, size_t bytes)
{
    store->read_bytes_max = bytes < LIMIT_VALUE_BYTES ? bytes + STORE_READ_MARGIN_BYTES : 0;
}

uint64_t store_verified_bytes(const struct store *store)
{
    return store->verified_bytes;
}

int store_read_failed(struct store_replica *replica, int rc, bool is_stopped, struct err *err)
{
    replica->store->stats.checksum_failures += rc == ERR_CORRUPT;
    store_judge(replica, rc, is_stopped, err ? err->text : err_info(rc)->text);
    return rc;
}

static inline int get_record(struct store_replica *replica, struct span key, bool heads_only,
                             struct record *out, struct err *err)
{
    struct store *store = replica->store;
    store->stats.gets++;
    if (key.size == 0 || key.size > LIMIT_KEY_BYTES) {
        int code = key.size == 0 ? ERR_KEY_EMPTY : ERR_KEY_TOO_LONG;
        return err_set(err, code, "%s", err_info(code)->text);
    }
    int rc = store_refuse_stopped(replica, err);
    if (rc != 0) {
        return rc;
    }
    const struct overlay_node *node = overlay_find(replica->active, key);
    node = node ? node : overlay_find(replica->frozen, key);
    if (node) {
        if (overlay_entry(node)->is_deleted) {
            return err_set(err, ERR_NOT_FOUND, "no such key");
        }
        store->has_lent = true;
        store_lend_record(replica, node, out);
        return 0;
    }
    struct span bytes;
    rc = store_find_flushed(replica, key, &bytes, err);
    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? err_set(err, rc, "no such key") : rc;
    }
    store->has_lent = true;
    if (heads_only) {
        rc = store_unpack_head(store, key, bytes, out, err);
    } else {
        store->verified_bytes += bytes.size;
        rc = record_unpack_checked(key, bytes, out, NULL, err);
    }
    return rc == 0 ? 0 : store_read_failed(replica, rc, false, err);
}

int store_get_undated(struct store_replica *replica, struct span key, struct record *out,
                      struct err *err)
{
    return get_record(replica, key, false, out, err);
}

int store_get_head(struct store_replica *replica, struct span key, struct record *out,
                   struct err *err)
{
    int rc = get_record(replica, key, true, out, err);
    if (rc == 0) {
        record_show(out);
    }
    return rc;
}

int store_get(struct store_replica *replica, struct span key, struct record *out, struct err *err)
{
    int rc = store_get_undated(replica, key, out, err);
    if (rc == 0) {
        record_show(out);
    }
    return rc;
}

int store_get_to_apply(struct store_replica *replica, struct span key, struct record *out,
                       struct err *err)
{
    int rc = store_get(replica, key, out, err);
    if (rc == ERR_CORRUPT && !replica->is_stopped) {
        store_judge(replica, rc, true, err->text);
    }
    return rc;
}

/* How many of the active generation's blind entries are new keys. Nothing is frozen. */
static int count_new(struct store_replica *replica, int64_t *count)
{
    *count = 0;
    for (const struct overlay_node *node = overlay_first(replica->active); node;
         node = overlay_next(node)) {
        struct span bytes;
        int rc = overlay_entry(node)->is_blind
                     ? store_find_flushed(replica, overlay_key(node), &bytes, NULL)
                     : 0;
        if (rc != 0 && rc != ERR_NOT_FOUND) {
            return rc;
        }
        *count += rc == ERR_NOT_FOUND;
    }
    return 0;
}

uint64_t store_replica_bytes(const struct store_replica *replica)
{
    return replica->bytes;
}

uint64_t store_replica_keys(const struct store_replica *replica)
{
    struct store *store = replica->store;
    uint64_t blind = replica->blind + replica->frozen_blind;
    int64_t count = 0;
    bool is_counted = blind == 0;
    if (!is_counted && !store->frozen && store->active->operations <= COUNT_OPERATIONS_MAX) {
        struct store_wait nobody = { 0 };
        store_fetch_begin(store, &nobody);
        is_counted = count_new((struct store_replica *)replica, &count) ==
                     0; /* begins to read, changes nothing */
        store_fetch_forgo(store); /* an estimate is better than a wait for the disk */
        store_fetch_end(store);
    }
    if (!is_counted) {
        count = (int64_t)(blind * store->blind_new / store->blind_seen);
    }
    return replica->keys + count > 0 ? (uint64_t)(replica->keys + count) : 0;
}

/* --- Applying */

/* What is there before a command. */
struct present {
    bool exists;
    bool
        is_blind; /* nobody looked into LMDB: `exists` is unknown, and nothing below matters (I5) */
    uint64_t version, time; /* 0 when absent */
    struct attributes attributes;
    const struct overlay_entry *entry; /* when it stands in an overlay */
    struct span value;
    uint32_t
        checksum; /* of key and value; only when `entry`, or when the command needs the value */
};

static void present_from_node(const struct overlay_node *node, struct present *out)
{
    const struct overlay_entry *entry = overlay_entry(node);
    if (entry->is_deleted) {
        return;
    }
    *out = (struct present){ .exists = true,
                             .version = entry->version,
                             .time = entry->time,
                             .entry = entry,
                             .value = entry->value,
                             .checksum = entry->checksum };
    if (entry->attributes) {
        out->attributes = *entry->attributes;
    }
}

/* A plain put over a record without attributes takes nothing from it, unless history keeps the key:
 * its checksum is left alone. All else is verified, because what is taken from a damaged record would make this replica differ
 * from the others. */
static int present_from_lmdb(struct store_replica *replica, const struct command *command,
                             bool is_kept, struct present *out, struct err *err)
{
    struct span bytes;
    int rc = store_find_flushed(replica, command->key, &bytes, err);
    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? 0 : rc;
    }
    struct record record;
    rc = record_unpack(command->key, bytes, &record, err);
    if (rc == 0 && (command->type != COMMAND_PUT || command->condition != CONDITION_NONE ||
                    record.attributes.mask != 0 || is_kept)) {
        rc = record_unpack_checked(command->key, bytes, &record, &out->checksum, err);
    }
    if (rc != 0) {
        return store_read_failed(replica, rc, true, err);
    }
    out->exists = true;
    out->version = record.version;
    out->time = record.time;
    out->attributes = record.attributes;
    out->value = record.value;
    return 0;
}

static int find_present(struct store_replica *replica, const struct command *command, bool is_kept,
                        struct overlay_place *place, struct present *out, struct err *err)
{
    *out = (struct present){ 0 };
    overlay_seek(replica->active, command->key, place);
    const struct overlay_node *node =
        place->node ? place->node : overlay_find(replica->frozen, command->key);
    if (node) {
        present_from_node(node, out);
        return 0;
    }
    /* A fence counts as a condition, because its refusal reports the key's version. */
    if (command->type == COMMAND_PUT && command->condition == CONDITION_NONE && !command->fence &&
        !replica->has_attributes && !is_kept) {
        out->is_blind = true;
        return 0;
    }
    return present_from_lmdb(replica, command, is_kept, out, err);
}

static uint64_t present_id(const struct present *present, struct span key)
{
    return present->attributes.id != 0 ? present->attributes.id
                                       : file_id_derive(key, present->version);
}

/* Returns the file id that a put or setattr stores, or 0 (base/file_id.h). */
static uint64_t written_id(const struct command *command, const struct present *present)
{
    enum { OF_A_FILE = ATTRIBUTE_MODE | ATTRIBUTE_UID | ATTRIBUTE_GID | ATTRIBUTE_FLAGS };
    const struct attributes *given = &command->attributes, *old = &present->attributes;
    bool is_put = command->type == COMMAND_PUT;
    if (given->id != 0 || !present->exists) {
        return given->id;
    }
    /* Another file takes the key: an old log renames in this way, or a hard link is replaced. */
    if (is_put && ((given->mask & ATTRIBUTE_FLAGS) || attributes_are_name(old))) {
        return 0;
    }
    bool stores_derived = command->feature_level >= LEVEL_0_2 && !attributes_are_name(old) &&
                          (!is_put || (old->mask & OF_A_FILE));
    return stores_derived ? present_id(present, command->key) : old->id;
}

/* Returns the stamp that a put or setattr stores beside the attributes `written`, or 0
 * (base/stamp.h). A primary may lag in its level, so a stamp that exists proves LEVEL_0_8 too. */
static uint32_t written_stamp(const struct command *command, const struct present *present,
                              const struct attributes *written)
{
    const struct attributes *old = &present->attributes;
    uint32_t stated = command->attributes.stamp;
    if ((command->feature_level < LEVEL_0_8 && stated == 0 && old->stamp == 0) ||
        (written->flags & RECORD_DIRECTORY) || attributes_are_name(written)) {
        return 0;
    }
    struct stamped before = {
        .stamp = old->stamp,
        .size = record_size(&(struct record){ .attributes = *old, .value = present->value }),
        .mtime_us = old->mtime_us != 0 ? old->mtime_us : hlc_to_us(present->time),
    };
    if (command->type == COMMAND_SETATTR) {
        return stamp_after_setattr(before, stated, written->mtime_us);
    }
    /* A record without attributes must not count, because another replica may not read it (I5). */
    bool keeps_id = old->mask != 0 && written->id == present_id(present, command->key);
    if (keeps_id && stated == 0 && command->condition == CONDITION_APPEND) {
        return stamp_of(before) | STAMP_APPENDED;
    }
    return stamp_after_put(keeps_id ? before : (struct stamped){ 0 }, stated, keeps_id);
}

/* Computes the attributes that a put or setattr leaves. */
static void written_attributes(const struct command *command, const struct present *present,
                               struct attributes *out)
{
    if (command->type == COMMAND_PUT) {
        /* The owner of a hard link is its inode's number, which a file must not inherit. */
        bool replaces_link = attributes_are_name(&present->attributes) &&
                             (command->attributes.mask & ATTRIBUTE_MODE) &&
                             !attributes_are_name(&command->attributes) &&
                             command->feature_level >= LEVEL_0_2;
        attributes_for_put(present->exists && !replaces_link ? &present->attributes : NULL,
                           &command->attributes, out);
    } else {
        attributes_for_setattr(&present->attributes, present->time, &command->attributes, out);
    }
    /* A setattr keeps the mtime, so a dated one needs the change time to show when it happened. */
    bool stores_date = command->type == COMMAND_SETATTR && hlc_is_dated(command->time) &&
                       command->attributes.ctime_us == 0 && command->feature_level >= LEVEL_0_2;
    attributes_set_identity(out, written_id(command, present),
                            stores_date ? command_date_us(command) : command->attributes.ctime_us);
    attributes_set_stamp(out, written_stamp(command, present, out));
}

static int check_condition(const struct command *command, const struct present *present)
{
    if (present->exists && attributes_are_name(&present->attributes) &&
        command->condition != CONDITION_ABSENT) {
        return command->condition != CONDITION_VERSION ||
                       !(command->condition_version & NAME_VERSION)
                   ? ERR_LINKED
               : command->condition_version == (present->version | NAME_VERSION)
                   ? 0
                   : ERR_CONDITION_FAILED;
    }
    switch (command->condition) {
    case CONDITION_ABSENT:
        return present->exists ? ERR_EXISTS : 0;
    case CONDITION_PRESENT:
        return present->exists ? 0 : ERR_NOT_FOUND;
    case CONDITION_VERSION:
    case CONDITION_APPEND:
    case CONDITION_PATCH:
        return present->exists && present->version == command->condition_version
                   ? 0
                   : ERR_CONDITION_FAILED;
    case CONDITION_ID:
        return present->exists && present_id(present, command->key) == command->condition_version
                   ? 0
                   : ERR_CONDITION_FAILED;
    case CONDITION_UNNUMBERED:
        return present->exists && present_id(present, command->key) == command->condition_version &&
                       !(present->attributes.flags & RECORD_DIRECTORY) &&
                       internal_xattrs_of(&present->attributes).kind == INTERNAL_NONE
                   ? 0
                   : ERR_CONDITION_FAILED;
    default:
        return 0;
    }
}

void store_retire(struct store *store, struct blob *blob)
{
    if (!blob || !store->has_lent) {
        blob_unref(blob);
        return;
    }
    CHECK(store->retired_count < store->retired_capacity);
    store->retired[store->retired_count++] = blob;
}

bool store_retire_reserve(struct store *store, size_t count)
{
    size_t capacity =
        mem_try_grow(env_gate(store->config.env, MEM_STORE), &store->retired,
                     store->retired_capacity, store->retired_count + count, sizeof store->retired[0]);
    store->retired_capacity = capacity ? capacity : store->retired_capacity;
    return capacity != 0;
}

uint8_t *store_lend(struct store *store, size_t size)
{
    struct blob *blob = store_retire_reserve(store, 1)
                            ? blob_try_new(env_gate(store->config.env, MEM_SCAN), size)
                            : NULL;
    store->has_lent = true;
    store_retire(store, blob);
    return blob ? blob->data : NULL;
}

/* The node's entry is about to be replaced. True: the key was changed before the generation's mark (see struct store_mark). */
static bool leave_mark(struct store_replica *replica, const struct overlay_node *node)
{
    const struct overlay_entry *entry = overlay_entry(node);
    if (replica->mark.index == 0 || entry->index > replica->mark.index) {
        return entry->is_past_mark;
    }
    replica->mark.replaced += store_entry_digest(node);
    return true;
}

/* May the overlay hold a value of this size itself, at this place? Not in place of one that somebody may have borrowed (I4). */
static bool is_held_there(const struct store *store, const struct overlay_place *place, size_t size)
{
    if (!place->node || size == 0) {
        return size <= OVERLAY_VALUE_MAX;
    }
    return size <= overlay_room(place->node) && !store->has_lent;
}

/* Room for all that set_entry adds. False: there is no memory; nothing has changed. */
static bool reserve_entry(struct store_replica *replica, const struct overlay_place *place,
                          struct span key, size_t value_size)
{
    return store_retire_reserve(replica->store, 1) &&
           overlay_reserve(replica->active, place, key, value_size);
}

_Static_assert((int)CHANGE_PUT == (int)COMMAND_PUT && (int)CHANGE_DELETE == (int)COMMAND_DELETE &&
                   (int)CHANGE_SETATTR == (int)COMMAND_SETATTR,
               "a change is called as what made it");

static void set_entry(struct store_replica *replica, const struct overlay_place *place,
                      const struct command *command, const struct overlay_entry *entry,
                      const struct attributes *attributes)
{
    if (!list_is_empty(&replica->moments)) {
        store_fetch_commit(replica->store);
        store_snapshot_keep(replica, place->node, command->key);
    }
    struct overlay_node *node =
        place->node ? place->node
                    : overlay_insert(replica->active, place, command->key, entry->value.size);
    struct overlay_entry set = *entry;
    if (replica->group != 0) {
        enum change_kind kind =
            command->type == COMMAND_EXPIRE ? CHANGE_EXPIRE : (enum change_kind)command->type;
        changes_note(replica->store->changes, replica->group, kind, command->key, entry,
                     attributes->mask != 0 ? attributes : NULL);
    }
    if (replica->store->folders.index.rows && !entry->is_deleted) {
        directory_index_note(&replica->store->folders.index, replica->group, command->key);
    }
    set.is_blind |= overlay_entry(node)->is_blind; /* of the first put */
    set.is_past_mark = place->node && leave_mark(replica, node);
    struct blob *old = overlay_set(replica->active, node, &set, attributes);
    if (old == set.blob) {
        blob_unref(old); /* if it were retired, the turn's next patch would have to copy it */
    } else {
        store_retire(replica->store, old);
    }
    replica->has_attributes |= attributes->mask != 0;
    if (replica->indexes) {
        store_indexes_note(replica, command->key, node);
    }
}

static void apply_put(struct store_replica *replica, uint64_t index, const struct command *command,
                      struct blob *payload, const struct overlay_place *place,
                      const struct present *present)
{
    struct attributes attributes = { 0 };
    if (command->attributes.mask != 0 || present->attributes.mask != 0) {
        written_attributes(command, present, &attributes);
    }
    bool is_held = is_held_there(replica->store, place, command->value.size);
    struct overlay_entry entry = { .blob = is_held ? NULL : blob_ref(payload),
                                   .value = command->value,
                                   .version = replica->partition.version_base + index,
                                   .index = index,
                                   .time = command->time,
                                   .checksum = command->checksum,
                                   .is_blind = present->is_blind };
    set_entry(replica, place, command, &entry, &attributes);
    replica->keys += !present->exists && !present->is_blind;
    replica->blind += present->is_blind;
}

/* False: there is no memory for the value. */
static bool apply_setattr(struct store_replica *replica, uint64_t index,
                          const struct command *command, const struct overlay_place *place,
                          const struct present *present)
{
    struct overlay_entry entry = { .value = present->value,
                                   .version = replica->partition.version_base + index,
                                   .index = index,
                                   .time = command->time,
                                   .checksum = present->checksum };
    bool stays = place->node && present->entry == overlay_entry(place->node);
    if (present->entry && present->entry->blob) {
        entry.blob = blob_ref(present->entry->blob);
    } else if (!stays && !is_held_there(replica->store, place, present->value.size)) {
        entry.blob =
            blob_try_new(env_gate(replica->store->config.env, MEM_STORE), present->value.size);
        if (!entry.blob) {
            return false;
        }
        memcpy(entry.blob->data, present->value.data, present->value.size);
        entry.value = blob_span(entry.blob);
    }
    struct attributes attributes;
    written_attributes(command, present, &attributes);
    set_entry(replica, place, command, &entry, &attributes);
    return true;
}

static void apply_delete(struct store_replica *replica, uint64_t index,
                         const struct command *command, const struct overlay_place *place)
{
    struct overlay_entry entry = { .index = index, .time = command->time, .is_deleted = true };
    struct attributes none = { 0 };
    set_entry(replica, place, command, &entry, &none);
    replica->keys--;
}

bool store_owns_key(const struct store_replica *replica, struct span key)
{
    const struct store_partition *partition = &replica->partition;
    return partition->bits == 0 ||
           (hash_key(replica->hash_seed, key) ^ partition->prefix) >> (64 - partition->bits) == 0;
}

static int refuse_starved(struct err *err)
{
    return err_set(err, ERR_NO_MEMORY, "no memory to apply an entry");
}

/* --- Many keys in one entry */

/* A value that the key's node will hold, or a copy: the entry's payload may be far larger, and would count, and live, for each of its values.
 * False: there is no memory. */
static bool plan_value(const struct store *store, const struct overlay_place *place,
                       struct span value, struct overlay_entry *entry)
{
    entry->value = value;
    if (is_held_there(store, place, value.size)) {
        return true;
    }
    entry->blob = blob_try_new(env_gate(store->config.env, MEM_STORE), value.size);
    if (entry->blob && value.size > 0) {
        memcpy(entry->blob->data, value.data, value.size);
    }
    entry->value = entry->blob ? blob_span(entry->blob) : value;
    return entry->blob != NULL;
}

/* False: there is no memory. */
static bool plan_write(struct store_replica *replica, uint64_t index,
                       const struct overlay_place *place, const struct present *present,
                       struct store_planned *out)
{
    const struct command *command = &out->command;
    bool is_put = command->type == COMMAND_PUT;
    out->is_change = is_put || present->exists;
    out->entry = (struct overlay_entry){ .index = index, .time = command->time };
    if (command->type == COMMAND_DELETE) {
        out->entry.is_deleted = true;
        return true;
    }
    out->entry.version = replica->partition.version_base + index;
    out->entry.checksum = is_put ? command->checksum : present->checksum;
    out->entry.is_blind = out->is_blind = present->is_blind;
    written_attributes(command, present, &out->attributes);
    if (command->condition == CONDITION_PATCH) {
        return store_patch_plan(replica, place->node, out);
    }
    if (!is_put && present->entry && present->entry->blob) {
        out->entry.blob = blob_ref(present->entry->blob);
        out->entry.value = present->value;
        return true;
    }
    return plan_value(replica->store, place, is_put ? command->value : present->value, &out->entry);
}

int store_plan(struct store_replica *replica, uint64_t index, const struct command *command,
               bool is_write, struct store_planned *out, struct err *err)
{
    struct overlay_place place;
    struct present present;
    *out = (struct store_planned){ .command = *command };
    replica->active = replica->active ? replica->active : overlay_new(replica->store->active);
    if (!replica->active || (replica->history && is_write && !store_history_begin(replica, out))) {
        return refuse_starved(err);
    }
    int rc = find_present(replica, command, out->history != NULL, &place, &present, err);
    if (rc != 0) {
        store_plan_fini(out);
        *out = (struct store_planned){ 0 };
        return rc;
    }
    if (out->history) {
        store_history_set_old(out->history, &(struct record){ .version = present.version,
                                                              .time = present.time,
                                                              .attributes = present.attributes,
                                                              .value = present.value });
    }
    out->exists = present.exists;
    out->version = present.version;
    out->value = present.value;
    out->checksum = present.checksum;
    out->was_reference = present.attributes.form != FORM_INLINE;
    out->xattr_list = (uint32_t)internal_xattrs_of(&present.attributes).number;
    out->status = check_condition(command, &present);
    if (out->status == 0 && command->type == COMMAND_SETATTR && !present.exists) {
        out->status = ERR_NOT_FOUND;
    }
    out->status = out->status == 0 ? store_expiry_judge(replica, command) : out->status;
    if (out->status == 0 && command->condition == CONDITION_PATCH) {
        out->status = store_patch_judge(out);
    }
    bool is_planned = out->status != 0 || !is_write ||
                      (plan_write(replica, index, &place, &present, out) &&
                       store_expiry_plan(replica, index, out));
    if (!is_planned) {
        store_plan_fini(out);
        *out = (struct store_planned){ 0 };
        return refuse_starved(err);
    }
    return 0;
}

int store_plan_effects(struct store_replica *replica, const struct store_commit *commit,
                       struct store_planned *planned, size_t count, struct err *err)
{
    int rc = store_large_plan(replica, planned, count, err);
    return rc == 0 && replica->history ? store_history_plan(replica, commit, planned, count, err)
                                       : rc;
}

bool store_plan_reserve(struct store_replica *replica, const struct store_planned *planned,
                        size_t count, size_t state_count, size_t state_bytes)
{
    struct store *store = replica->store;
    size_t pieces = 0, bytes = 0;
    if (!store_expiry_reserve(replica, planned, count, &state_count)) {
        return false;
    }
    replica->active = replica->active ? replica->active : overlay_new(store->active);
    replica->state = replica->state ? replica->state : overlay_new(store->active);
    if (!replica->active || !replica->state || !store_retire_reserve(store, count + 1)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        state_count += (planned[i].note != NULL) + (planned[i].upload.size > 0) +
                       (planned[i].had_arrival != planned[i].has_arrival);
        if (planned[i].history) {
            state_count += store_history_changes(planned[i].history, &state_bytes);
        }
        /* A new node gets room for a small value, even if a blob holds that value now. */
        size_t value_size = planned[i].entry.value.size;
        bytes += planned[i].command.key.size + (value_size <= OVERLAY_VALUE_MAX ? value_size : 0);
    }
    bytes = overlay_room_for_many(replica->active, count, bytes, &pieces);
    state_bytes += state_count * (STORE_STATE_KEY_BYTES + STATE_SMALL_VALUE_BYTES);
    bytes += overlay_room_for_many(replica->state, state_count, state_bytes, &pieces);
    return generation_reserve(store->active, bytes, pieces);
}

void store_plan_install(struct store_replica *replica, struct store_planned *planned)
{
    struct overlay_place place;
    overlay_seek(replica->active, planned->command.key, &place);
    if (place.node && overlay_entry(place.node)->index == planned->entry.index) {
        return; /* a key that stands twice in a transaction is written once */
    }
    store_expiry_install(replica, planned);
    store_large_install(replica, planned);
    if (!planned->is_change) {
        return;
    }
    if (planned->history) {
        store_history_install(replica, planned);
    }
    if (planned->is_in_place) {
        store_patch_install(planned);
    }
    set_entry(replica, &place, &planned->command, &planned->entry, &planned->attributes);
    planned->entry.blob = NULL;
    if (planned->entry.is_deleted) {
        replica->keys--;
    } else {
        replica->keys += !planned->exists && !planned->is_blind;
        replica->blind += planned->is_blind;
    }
}

void store_plan_fini(struct store_planned *planned)
{
    blob_unref(planned->entry.blob);
    blob_unref(planned->expiry_state);
    blob_unref(planned->note);
    mem_free(planned->expiry);
    if (planned->history) {
        store_history_fini(planned->history);
    }
}

/* --- One key */

/* Versions that were told before are below those to come, whatever they belong to. A place in the changes (changes.h) is told as a version, so places
 * from before mean nothing any more: watchers begin anew. */
static void apply_raise(struct store_replica *replica, uint64_t index,
                        const struct command *command, struct store_result *result)
{
    uint64_t above = get_u64(command->value.data);
    if (above > replica->partition.version_base + index) {
        replica->partition.version_base = above - index;
        changes_begin(replica->store->changes, replica->group, index);
        store_raise_level(replica->store, LEVEL_STATE); /* older meta records have no base */
    }
    result->version = replica->partition.version_base + index;
}

/* Flushes and images say from now on who they are. */
static int apply_members(struct store_replica *replica, uint64_t index,
                         const struct command *command, struct err *err)
{
    struct store_partition *partition = &replica->partition;
    struct raft_members members;
    int rc = raft_members_unpack(command->value, &members);
    if (rc != 0) {
        return err_set(err, rc, "entry %llu: cannot read the list of the group's members",
                       (unsigned long long)index);
    }
    store_raise_level(replica->store, LEVEL_STATE); /* older meta records have no members */
    partition->members_from = index;
    partition->member_count = (uint32_t)members.count;
    for (int i = 0; i < members.count; i++) {
        partition->members[i] = (struct store_member){ members.items[i].id, members.items[i].node };
    }
    return 0;
}

/* The way of a key that ends, has seen a fence, has a large value or history, or is patched: records and state change together, or nothing does. */
static int apply_planned(struct store_replica *replica, uint64_t index,
                         const struct command *command, struct store_result *result,
                         struct err *err)
{
    struct store_planned planned;
    int rc = store_plan(replica, index, command, true, &planned, err);
    if (rc != 0) {
        return rc;
    }
    struct store_commit commit = { .command = command, .home = replica->group };
    rc = store_plan_effects(replica, &commit, &planned, 1, err);
    bool is_write = rc == 0 && planned.status == 0;
    if (is_write && !store_plan_reserve(replica, &planned, 1, 0, 0)) {
        rc = refuse_starved(err);
    }
    if (rc == 0) {
        result->existed = command->type == COMMAND_DELETE && planned.exists;
        result->status = planned.status;
        result->version =
            is_write && command->type != COMMAND_DELETE ? result->version : planned.version;
    }
    if (rc == 0 && is_write) {
        store_plan_install(replica, &planned);
    }
    store_plan_fini(&planned);
    return rc;
}

static int apply_command(struct store_replica *replica, uint64_t index,
                         const struct command *command, struct blob *payload,
                         struct store_result *result, struct err *err);

/* Turns a put that appends into the put of the whole value, and applies that. So records, history
 * and watches never see a difference. */
static int apply_append(struct store_replica *replica, uint64_t index,
                        const struct command *command, struct store_result *result, struct err *err)
{
    struct overlay_place place;
    struct present present;
    replica->active = replica->active ? replica->active : overlay_new(replica->store->active);
    int rc = replica->active ? find_present(replica, command, false, &place, &present, err)
                             : refuse_starved(err);
    if (rc != 0) {
        return rc;
    }
    size_t size = present.value.size + command->value.size;
    int status = check_condition(command, &present);
    if (status != 0 || size > LIMIT_VALUE_BYTES) {
        result->status = status != 0 ? status : ERR_VALUE_TOO_LARGE;
        result->version = present.version;
        return 0;
    }
    struct blob *value = blob_try_new(env_gate(replica->store->config.env, MEM_STORE), size);
    if (!value) {
        return refuse_starved(err);
    }
    struct command whole = *command;
    bool fits = true;
    if (present.attributes.form != FORM_INLINE) {
        fits = reference_append(present.value, command->value, value->data);
        attributes_carry_reference(&whole.attributes);
    } else {
        if (present.value.size > 0) {
            memcpy(value->data, present.value.data, present.value.size);
        }
        memcpy(value->data + present.value.size, command->value.data, command->value.size);
    }
    if (fits) {
        whole.condition = CONDITION_VERSION;
        whole.value = blob_span(value);
        whole.checksum =
            hash_crc32c(hash_crc32c(0, whole.key.data, whole.key.size), value->data, size);
        rc = apply_command(replica, index, &whole, value, result, err);
    } else {
        result->status = ERR_VALUE_TOO_LARGE;
        result->version = present.version;
    }
    blob_unref(value);
    return rc;
}

/* The command itself, without its session. Changes nothing unless it returns 0 with result->status 0. */
static int apply_command(struct store_replica *replica, uint64_t index,
                         const struct command *command, struct blob *payload,
                         struct store_result *result, struct err *err)
{
    if (command->type == COMMAND_FENCE) {
        replica->store->settled++; /* reads of the past wait for it */
        return 0;
    }
    if (command->type == COMMAND_MARK) {
        replica->mark.index = replica->mark.index ? replica->mark.index : index;
        replica->store->active->marks++;
        return 0;
    }
    if (command->type == COMMAND_RAISE) {
        apply_raise(replica, index, command, result);
        return 0;
    }
    if (command->type == COMMAND_MEMBERS) {
        return apply_members(replica, index, command, err);
    }
    if (command->type == COMMAND_EXPIRE) {
        return store_expiry_apply(replica, index, command, err);
    }
    if (command->type >= COMMAND_CHUNK) {
        return command->type == COMMAND_HISTORY
                   ? store_history_apply(replica, index, command, result, err)
                   : store_large_apply(replica, index, command, payload, result, err);
    }
    if (command->type >= COMMAND_TXN) {
        return store_txn_apply(replica, index, command, payload, result, err);
    }
    if (!store_owns_key(replica, command->key)) {
        result->status = ERR_WRONG_PARTITION;
        result->version = 0;
        return 0;
    }
    if (store_is_locked(replica, command->key, true, UINT64_MAX)) {
        result->status = ERR_LOCKED;
        result->version = 0;
        return 0;
    }
    if (command->ancestors.size > 0) {
        int rc = store_notes_judge(replica, command->key, command->ancestors, &result->status, err);
        if (rc != 0 || result->status != 0) {
            result->version = 0;
            return rc;
        }
    }
    if (command->condition == CONDITION_APPEND) {
        return apply_append(replica, index, command, result, err);
    }
    if (command->condition == CONDITION_PATCH || store_expiry_concerns(replica, command) ||
        (replica->history && store_history_keeps(replica, command->key))) {
        return apply_planned(replica, index, command, result, err);
    }
    if (!replica->active) {
        replica->active = overlay_new(replica->store->active);
    }
    if (!replica->active) {
        return refuse_starved(err);
    }
    struct overlay_place place;
    struct present present;
    int rc = find_present(replica, command, false, &place, &present, err);
    if (rc != 0) {
        return rc;
    }
    size_t value_size = command->type == COMMAND_SETATTR ? present.value.size : command->value.size;
    if (!reserve_entry(replica, &place, command->key, value_size)) {
        return refuse_starved(err);
    }
    result->existed = command->type == COMMAND_DELETE &&
                      present.exists; /* else it would depend on the flushes: I5 */
    result->status = check_condition(command, &present);
    if (result->status == 0 && command->type == COMMAND_SETATTR && !present.exists) {
        result->status = ERR_NOT_FOUND;
    }
    if (result->status != 0) {
        result->version = present.version;
        return 0;
    }
    if (present.attributes.form != FORM_INLINE || command->attributes.form != FORM_INLINE) {
        return apply_planned(replica, index, command, result, err);
    }
    switch (command->type) {
    case COMMAND_PUT:
        apply_put(replica, index, command, payload, &place, &present);
        break;
    case COMMAND_SETATTR:
        return apply_setattr(replica, index, command, &place, &present) ? 0 : refuse_starved(err);
    default:
        result->version = present.version;
        if (present.exists) {
            apply_delete(replica, index, command, &place);
        }
        break;
    }
    return 0;
}

static void take_known(const struct session_result *known, struct store_result *out)
{
    *out = (struct store_result){ .status = known->status,
                                  .version = known->version,
                                  .time = known->time,
                                  .existed = known->existed,
                                  .repeated = true };
}

bool store_recall(struct store_replica *replica, struct session_id id, uint64_t number,
                  struct store_result *out)
{
    struct session_result known;
    bool is_known = session_recall(replica->sessions, id, number, &known);
    if (is_known) {
        take_known(&known, out);
    }
    return is_known;
}

uint64_t store_client_time_bound(struct store_replica *replica, struct session_id id)
{
    uint64_t last_use = session_last_use(replica->sessions, id);
    return last_use > replica->time ? last_use : replica->time;
}

/* Has the command's session anything to say? True: *result is the answer, nothing is to be
 * applied. */
static bool answer_from_session(struct store_replica *replica, const struct command *command,
                                struct store_result *result)
{
    struct session_result known;
    int verdict = session_admit(replica->sessions, command, &known);
    if (verdict == 0) {
        return false;
    }
    if (verdict < 0) {
        *result = (struct store_result){ .status = verdict, .time = command->time };
        return true;
    }
    take_known(&known, result);
    return true;
}

/* A command that reached the wrong partition is not remembered: the client sends the same number to
 * the right one. Nor is one that met a lock: it is proposed again. */
static void remember(struct store_replica *replica, const struct command *command,
                     const struct store_result *result)
{
    if (command->number == 0 || result->is_open || result->status == ERR_WRONG_PARTITION ||
        result->status == ERR_LOCKED) {
        return;
    }
    struct session_result session_result = { .number = command->number,
                                             .version = result->version,
                                             .time = result->time,
                                             .status = result->status,
                                             .existed = result->existed };
    session_record(replica->sessions, command, &session_result);
}

/* The time that readers will see of what a dated entry has written. */
static uint64_t shown_time(const struct store_replica *replica, const struct command *command,
                           uint64_t time)
{
    const struct overlay_node *node = overlay_find(replica->active, command->key);
    struct record record = { .time = time, .attributes = command->attributes };
    if (node && !overlay_entry(node)->is_deleted) {
        overlay_record(node, &record);
    }
    record_show(&record);
    return record.time;
}

int store_apply(struct store_replica *replica, uint64_t index, struct blob *payload,
                struct store_result *result, struct err *err)
{
    CHECK(index > replica->applied && (replica->applied == 0 || index == replica->applied + 1));
    struct store_result answer = { .version = replica->partition.version_base + index,
                                   .time = replica->time };
    if (replica->is_stopped) {
        return store_refuse_stopped(replica, err);
    }
    if (!payload || payload->size == 0) {
        replica->applied = index;
        *result = answer;
        return 0;
    }
    struct command command;
    int rc = command_unpack_blob(payload, &command, err);
    if (rc != 0) {
        return rc;
    }
    if (command.time <= replica->time) {
        return err_set(err, ERR_CORRUPT,
                       "entry %llu: its timestamp is not later than that of the previous entry",
                       (unsigned long long)index);
    }
    answer.time = command.time;
    if (!session_table_expire(replica->sessions, command.time) ||
        (command.number != 0 && !session_reserve(replica->sessions, &command))) {
        return refuse_starved(err);
    }
    bool is_decided = command.type == COMMAND_ABORT && store_txn_is_decided(replica, &command);
    if (!is_decided && (command.number == 0 || !answer_from_session(replica, &command, &answer))) {
        rc = apply_command(replica, index, &command, payload, &answer, err);
        if (rc != 0) {
            return rc;
        }
        remember(replica, &command, &answer);
    }
    if (answer.status == 0 && hlc_is_dated(answer.time) && command.type != COMMAND_DELETE &&
        command.key.size > 0) {
        answer.time =
            shown_time(replica, &command, answer.time); /* the session keeps the entry's */
    }
    replica->applied = index;
    replica->time = command.time;
    replica->store->active->operations++;
    replica->store->stats.applied++;
    *result = answer;
    return 0;
}

static uint64_t overlay_bytes(const struct store *store)
{
    return store->active->bytes + (store->frozen ? store->frozen->bytes : 0);
}

bool store_overlay_exceeds(const struct store *store, unsigned percent)
{
    return store->full == 0 &&
           overlay_bytes(store) > store->config.overlay_bytes_max * percent / 100;
}

int store_admit(const struct store *store, size_t bytes)
{
    uint64_t overlay = overlay_bytes(store), overlay_max = store->config.overlay_bytes_max;
    if (bytes == 0) {
        return overlay > overlay_max + overlay_max / 8 ? ERR_BUSY : 0;
    }
    if (store->full != 0) {
        return store->full;
    }
    struct store_lines lines = store_lines(store);
    uint64_t total = store_total_bytes(store) + bytes + overlay_padding(store->active, bytes);
    uint64_t not_users = store->due_bytes + store->staged_bytes;
    if (total - (not_users < total ? not_users : total) > lines.quota) {
        return ERR_STORE_FULL;
    }
    return total > lines.brim || overlay + bytes > overlay_max ? ERR_BUSY : 0;
}

struct store_lines store_lines(const struct store *store)
{
    uint64_t quota = store->config.quota_bytes, map = store->config.map_bytes;
    uint64_t beyond = map > quota ? map - quota : 0;
    return (struct store_lines){ .quota = quota,
                                 .stages = quota + beyond / 4,
                                 .brim = quota + beyond / 2 };
}

uint64_t store_total_bytes(const struct store *store)
{
    uint64_t padding = store->active->padding + (store->frozen ? store->frozen->padding : 0);
    return store_stored_bytes(store) + store->due_bytes + overlay_bytes(store) + padding;
}

/* --- Turns, numbers, the end */

/* Whether LMDB may hear of a commit before the next turn's end. */
static bool may_commit(const struct store *store)
{
    return store->flush || store->is_installing || !list_is_empty(&store->stages) ||
           !list_is_empty(&store->removals) || store_indexes_are_writing(store);
}

/* While nothing is to be written the read transaction may stay: it pins nothing as long as nobody
 * commits, and a renewed one has to find every replica's root again (0.2 µs each). */
void store_turn_end(struct store *store)
{
    CHECK(store->cursors == 0);
    if (may_commit(store)) {
        store_reader_reset(store);
    }
    store->has_lent = false;
    store->turn++;
    store->steps_to_look = 0;
    for (size_t i = 0; i < store->retired_count; i++) {
        blob_unref(store->retired[i]);
    }
    store->retired_count = 0;
    if (store->is_committed) {
        store_flush_drop(store);
    }
    if (store->is_swapped) {
        store_install_end(store);
    }
    store_grow_map_if_wanted(store);
    if (store->compaction) {
        store_compaction_continue(store);
    }
    CHECK_TURN(store, store_check(store));
}

bool store_has_lent(const struct store *store)
{
    return store->has_lent;
}

struct changes *store_replica_changes(const struct store_replica *replica)
{
    return replica->store->changes;
}

uint64_t store_active_bytes(const struct store *store)
{
    return store->active->bytes;
}

uint64_t store_active_chunk_bytes(const struct store *store)
{
    return store->active->chunk_bytes;
}

uint64_t store_active_operations(const struct store *store)
{
    return store->active->operations;
}

uint64_t store_active_marks(const struct store *store)
{
    return store->active->marks;
}

bool store_is_flushing(const struct store *store)
{
    return store->frozen != NULL || store->is_installing; /* I8 */
}

uint64_t store_unflushed_bytes(const struct store *store)
{
    return overlay_bytes(store);
}

uint64_t store_pinned_from(const struct store *store)
{
    uint64_t images = store_image_pinned_from(store), scrub = store_scrub_pinned_from(store);
    uint64_t compaction = store_compaction_pinned_from(store);
    uint64_t oldest = images < scrub ? images : scrub;
    return compaction < oldest ? compaction : oldest;
}

/* What others pin is known from the next flush on. */
void store_unpinned(struct store *store)
{
    store->stats.pinned_bytes = 0;
    store_remove_next(store);
    chunk_shards_move(&store->chunk_files->due, &store->chunk_files->deferred);
    chunk_sweep_next(store);
}

enum store_pinned store_pinned(const struct store *store)
{
    uint64_t used = store_stored_bytes(store), map = store->config.map_bytes;
    uint64_t left = map > used ? map - used : 0;
    return store->is_pinned_full                  ? STORE_PINNED_ALL
           : store->stats.pinned_bytes > left / 2 ? STORE_PINNED_MUCH
                                                  : STORE_PINNED_LITTLE;
}

uint64_t store_used_bytes(const struct store *store)
{
    return store->stats.used_bytes;
}

uint64_t store_stored_bytes(const struct store *store)
{
    return store->stats.used_bytes + store_chunk_file_bytes(store);
}

const struct store_stats *store_stats(struct store *store)
{
    store->stats.keys = store->stats.sessions = 0;
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        store->stats.keys += store_replica_keys(replica);
        store->stats.sessions += replica->sessions->count;
    }
    store->stats.overlay_bytes = overlay_bytes(store);
    return &store->stats;
}

const struct store_stats *store_counters(const struct store *store)
{
    return &store->stats;
}

void store_close(struct store *store)
{
    if (!store) {
        return;
    }
    CHECK(store->cursors == 0);
    env_timer_stop(store->config.env, &store->retry_timer);
    env_timer_stop(store->config.env, &store->release_timer);
    env_timer_stop(store->config.env, &store->remove_timer);
    list_remove(&store->damage_task.link);
    store_fetch_close(store);
    store_jobs_detach(store);
    store_compaction_close(store);
    store_images_detach(store);
    store_scrub_detach(store);
    store_directories_close(store);
    store_stages_free(store);
    store_removals_free(store);
    store_flush_close(store);
    chunk_files_close(store);
    if (store->reader) {
        mdb_txn_abort(store->reader);
    }
    if (store->measurer) {
        mdb_txn_abort(store->measurer);
    }
    for (size_t i = 0; i < store->retired_count; i++) {
        blob_unref(store->retired[i]);
    }
    mem_free(store->retired);
    mem_free(store->gaps);
    while (!list_is_empty(&store->replicas)) {
        store_replica_free(container_of(store->replicas.next, struct store_replica, link));
    }
    store_indexes_close(store);
    store_snapshots_fini(store);
    changes_free(store->changes);
    generation_free(store->active);
    generation_free(store->frozen);
    generation_free(store->released);
    if (store->env) {
        mdb_env_close(store->env);
    }
    mem_free((void *)store->config.directory);
    mem_free(store);
}
