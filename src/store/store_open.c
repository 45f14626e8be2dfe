/* Opening: LMDB's environment, the store's identity, replicas and their sessions. The formats stand
 * at the head of store_private.h. */
#include "store/store_private.h"

#include <errno.h>
#include <stdio.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"
#include "base/limits.h"
#include "env/memory_fit.h"
#include "store/large/chunk_files.h"
#include "store/store_dry.h"
#include "store/store_format.h"
#include "store/store_layout.h"

#define MAP_BYTES_DEFAULT (64ull << 30)
#define OVERLAY_BYTES_DEFAULT (768ull << 20)
#define MOMENT_BYTES_DEFAULT (256ull << 20)
/* A transaction of a flush ends behind the replica with which it has dirtied so many bytes, about. LMDB
 * holds them all in memory, and never gives single pages back. The next transaction but one can
 * take the pages that this one replaced, while they are still warm in the page cache: so the
 * file stays small, too. Less would cost: with 8 MiB flushing took 28 % more instructions. */
#define FLUSH_TRANSACTION_BYTES_DEFAULT (32ull << 20)
#define CHANGES_BYTES_DEFAULT (32ull << 20)

int store_lmdb_error(struct err *err, int rc, const char *what)
{
    int code = ERR_IO;
    switch (rc) {
    case MDB_MAP_FULL:
    case MDB_TXN_FULL:
    case MDB_DBS_FULL:
        code = ERR_STORE_FULL;
        break;
    case ENOSPC:
    case EDQUOT:
        code = ERR_DISK_FULL;
        break;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_INVALID:
    case MDB_CURSOR_FULL: /* the tree is deeper than any can be */
    case MDB_PAGE_FULL:
    case MDB_INCOMPATIBLE: /* a database's flags have changed */
        code = ERR_CORRUPT;
        break;
    case MDB_VERSION_MISMATCH: /* of the lock file; store_format.c has checked the data file */
        code = ERR_FORMAT;
        break;
    case ENOMEM:
        code = ERR_NO_MEMORY;
        break;
    default:
        break;
    }
    return err_set(err, code, "%s: %s", what, mdb_strerror(rc));
}

/* --- Opening */

static int open_databases(struct store *store, struct err *err)
{
    MDB_txn *txn;
    int rc = store_begin_opening(store, &txn);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "opening the store");
    }
    rc = store_open_database(store, txn, "meta", &store->meta);
    rc = rc == 0 ? store_open_database(store, txn, "sessions", &store->sessions) : rc;
    rc = rc == 0 ? store_open_database(store, txn, "state", &store->state) : rc;
    rc = rc == 0 ? store_indexes_open(store, txn) : rc;
    if (rc != 0) {
        mdb_txn_abort(txn);
        return store_lmdb_error(err, rc, "opening the store's databases");
    }
    rc = store_identify(store, txn, err);
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    rc = mdb_txn_commit(txn);
    return rc == 0 ? 0 : store_lmdb_error(err, rc, "opening the store");
}

/* The identity was found, so its page is what it should be. */
int store_find_map(struct store *store, struct err *err)
{
    MDB_txn *txn;
    int rc = mdb_txn_begin(store->env, NULL, MDB_RDONLY, &txn);
    if (rc == 0) {
        rc = store_map_find(&store->map, store->env, txn, store->meta,
                            val_of(span_of_string(STORE_IDENTITY_KEY)));
        mdb_txn_abort(txn);
    }
    if (rc == MDB_NOTFOUND && env_is_dry(store->config.env)) { /* a new store got no identity */
        MDB_stat stat;
        rc = mdb_env_stat(store->env, &stat);
        store->map = (struct store_map){ .env = store->env, .page_bytes = stat.ms_psize };
    }
    return rc == 0 ? 0 : store_lmdb_error(err, rc, "opening the store");
}

int store_open_lmdb(const struct store_config *config, const char *path, unsigned flags,
                    uint64_t map_bytes, MDB_env **out, struct err *err)
{
    int rc = mdb_env_create(out);
    CHECK(rc == 0);
    rc = mdb_env_set_mapsize(*out, map_bytes);
    rc = rc == 0 ? mdb_env_set_maxdbs(*out, config->databases_max) : rc;
    flags |= MDB_NOTLS | MDB_NORDAHEAD | (config->no_sync ? MDB_NOSYNC : 0);
    rc = rc == 0 ? mdb_env_open(*out, path, flags, 0600) : rc;
    if ((rc == ENOMEM || rc == EINVAL) && !env_can_map(config->env, map_bytes)) {
        return err_set(err, ERR_NO_MEMORY,
                       "%s: cannot reserve %llu MiB of address space for the store; lower "
                       "--map-bytes, or raise the limit (ulimit -v)",
                       path, (unsigned long long)map_bytes >> 20);
    }
    return rc == 0 ? 0 : store_lmdb_error(err, rc, path);
}

static int open_environment(struct store *store, struct err *err)
{
    const struct store_config *config = &store->config;
    if (env_is_dry(config->env)) {
        return store_dry_open(store, err);
    }
    int rc = store_format_check(config->env, config->directory, err);
    rc = rc == 0 ? store_compaction_recover(config, err) : rc;
    rc = rc == 0 ? store_open_lmdb(config, config->directory, 0,
                                   config->map_bytes + config->spare_bytes, &store->env, err)
                 : rc;
    return rc == 0 ? env_dir_sync(config->env, config->directory, err) : rc;
}

void store_pass_transaction(MDB_env *env, MDB_dbi meta)
{
    MDB_txn *txn;
    MDB_val key = val_of(span_of_string(STORE_IDENTITY_KEY)), value;
    uint8_t
        identity[STORE_IDENTITY_BYTES]; /* a copy, for what LMDB lends goes with the first put */
    if (mdb_txn_begin(env, NULL, 0, &txn) != 0) {
        return;
    }
    int rc = mdb_get(txn, meta, &key, &value);
    if (rc == 0 && value.mv_size == sizeof identity) {
        memcpy(identity, value.mv_data, value.mv_size);
        value.mv_data = identity;
        rc = mdb_put(txn, meta, &key, &value, 0);
    }
    if (rc == 0) {
        (void)mdb_txn_commit(txn);
    } else {
        mdb_txn_abort(txn);
    }
}

uint64_t store_measure_database(MDB_txn *measurer, MDB_dbi dbi)
{
    MDB_stat stat;
    if (mdb_txn_renew(measurer) != 0) {
        return 0;
    }
    int rc = mdb_stat(measurer, dbi, &stat);
    mdb_txn_reset(measurer);
    return rc != 0 ? 0 : store_stat_bytes(&stat);
}

static void set_defaults(struct store_config *config)
{
    config->map_bytes = config->map_bytes ? config->map_bytes : MAP_BYTES_DEFAULT;
    config->quota_bytes = config->quota_bytes ? config->quota_bytes : config->map_bytes / 10 * 9;
    config->overlay_bytes_max =
        config->overlay_bytes_max ? config->overlay_bytes_max : OVERLAY_BYTES_DEFAULT;
    config->moment_bytes_max = config->moment_bytes_max
                                   ? config->moment_bytes_max
                                   : memory_fit(config->env, MOMENT_BYTES_DEFAULT);
    config->flush_transaction_bytes = config->flush_transaction_bytes
                                          ? config->flush_transaction_bytes
                                          : FLUSH_TRANSACTION_BYTES_DEFAULT;
    config->changes_bytes = config->changes_bytes ? config->changes_bytes : CHANGES_BYTES_DEFAULT;
    config->databases_max = config->databases_max ? config->databases_max
                                                  : LIMIT_PARTITIONS_MAX + LIMIT_STORE_STAGES + 16;
}

int store_open(const struct store_config *config, struct store **out, struct err *err)
{
    struct store *store = MEM_NEW(struct store);
    store->config = *config;
    set_defaults(&store->config);
    store->config.directory = mem_strdup(config->directory);
    store->logger = config->logger;
    struct list *lists[] = { &store->replicas, &store->jobs,       &store->images,
                             &store->stages,   &store->installs,   &store->removals,
                             &store->moments,  &store->old_moments };
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++) {
        list_init(lists[i]);
    }
    store->active = generation_new(NULL);
    CHECK(store->active);
    store->active->arena.gate = env_gate(config->env, MEM_STORE);
    store->changes = changes_new(store->config.changes_bytes);
    store->blind_seen = store->blind_new = 1;
    store_damage_init(store);
    store_fetch_open(store);
    store->release_timer.fire = store_release_more;
    store->retry_timer.fire = store_flush_again;
    store->remove_timer.fire = store_remove_again;
    store->moment_timer.fire = store_snapshots_tidy;
    store->stats.quota_bytes = store->config.quota_bytes;
    if (!store_knows_page_layout()) {
        LOG_WARN(store->logger,
                 "event=lmdb_unknown version=\"%s\" fetching in the background is off, so a read "
                 "from disk delays all requests; damaged pages may be found later or not at all, "
                 "and compaction is slower; use a 0.9 release of LMDB",
                 mdb_version(NULL, NULL, NULL));
    }
    int rc = env_dir_make(config->env, config->directory, err);
    rc = rc == 0 ? store_check_condemned(config, err) : rc;
    rc = rc == 0 ? open_environment(store, err) : rc;
    rc = rc == 0 ? open_databases(store, err) : rc;
    rc = rc == 0 ? store_find_map(store, err) : rc;
    if (rc == 0) {
        store->active->page_bytes = store->map.page_bytes;
        rc = mdb_txn_begin(store->env, NULL, MDB_RDONLY, &store->measurer);
        if (rc == 0) {
            mdb_txn_reset(store->measurer);
            rc = store_measure_used(store->measurer, UINT64_MAX, &store->stats.used_bytes,
                                    &store->stats.pinned_bytes);
        }
        rc = rc == 0 ? 0 : store_lmdb_error(err, rc, "measuring the store");
    }
    rc = rc == 0 ? chunk_files_open(store, err) : rc;
    if (rc == 0) {
        struct store_limits limits = store_limits(store);
        store->gaps = store_measure_gaps(store->measurer, &limits);
    }
    if (rc == 0 && store_file_bytes(store) > store->config.map_bytes + store->config.spare_bytes) {
        rc = store_grow_map(store, err); /* it had grown before (I11) */
    }
    if (rc != 0) {
        store_close(store);
        return rc;
    }
    *out = store;
    return 0;
}

/* --- Opening a replica */

static int load_meta(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    struct store_meta meta = { .partition = replica->partition };
    int rc = store_meta_read(txn, replica->store->meta, replica->group, replica->id, &meta, err);
    rc = rc == ERR_NOT_FOUND ? 0 : rc;
    rc = rc == 0 ? store_partition_compare(&meta.partition, &replica->partition, err) : rc;
    if (rc != 0) {
        return rc;
    }
    replica->applied = replica->flushed = meta.applied;
    replica->time = meta.time;
    replica->keys = (int64_t)meta.keys;
    replica->sessions_packed = meta.sessions;
    replica->digest = meta.digest;
    replica->image_index = meta.image_index;
    replica->image_term = meta.image_term;
    replica->has_attributes = meta.has_attributes;
    replica->partition = meta.partition;
    replica->states = meta.states;
    replica->generation = replica->generation_last = meta.generation;
    return 0;
}

/* LMDB makes a database, and its handle, only in a write transaction. */
static int open_data(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    char text[STORE_NAME_BYTES];
    struct store_name name = store_replica_name(replica);
    store_name_database(&name, text);
    int rc = store_open_database(replica->store, txn, text, &replica->dbi);
    MDB_stat stat = { 0 };
    if (rc == 0 && replica->dbi != STORE_DRY_MISSING) {
        rc = mdb_stat(txn, replica->dbi, &stat);
    }
    if (rc != 0) {
        return store_lmdb_error(err, rc, "opening a replica's database");
    }
    replica->bytes = store_stat_bytes(&stat) + chunk_files_count(txn, replica->store->meta, &name);
    if ((int64_t)stat.ms_entries != replica->keys) { /* I3 */
        return err_set(err, ERR_CORRUPT, "replica holds %llu keys, and should hold %lld",
                       (unsigned long long)stat.ms_entries, (long long)replica->keys);
    }
    return 0;
}

int store_load_sessions(MDB_txn *txn, MDB_dbi sessions, const struct store_name *name,
                        struct session_table *table, struct err *err)
{
    uint8_t packed[SESSION_KEY_PREFIX_BYTES];
    store_name_sessions(name, packed);
    struct span prefix = span_of(packed, sizeof packed);
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, sessions, &cursor);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "reading sessions");
    }
    MDB_val key = val_of(prefix), value;
    int loaded = 0;
    for (rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
         rc == 0 && loaded == 0 && span_has_prefix(span_of_val(key), prefix);
         rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        struct span id = span_of((uint8_t *)key.mv_data + prefix.size, key.mv_size - prefix.size);
        loaded = session_table_load(table, id, span_of_val(value), err);
    }
    mdb_cursor_close(cursor);
    if (rc != 0 && rc != MDB_NOTFOUND) {
        return store_lmdb_error(err, rc, "reading sessions");
    }
    session_table_load_end(table);
    return loaded;
}

static int load_sessions(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    struct store_name name = store_replica_name(replica);
    int rc = store_load_sessions(txn, replica->store->sessions, &name, replica->sessions, err);
    if (rc == 0 && replica->sessions->count != replica->sessions_packed) {
        return err_set(err, ERR_CORRUPT, "replica holds %zu sessions, and should hold %llu",
                       replica->sessions->count, (unsigned long long)replica->sessions_packed);
    }
    return rc;
}

/* Queues a generation for removal unless it is the replica's own. */
static void found_generation(struct store_replica *replica, uint32_t generation)
{
    struct store_name name = store_replica_name(replica);
    name.generation = generation;
    if (generation != replica->generation && !replica->is_damaged) {
        store_remove(replica->store, &name, 0);
    }
    if (generation > replica->generation_last) {
        replica->generation_last = generation;
    }
}

/* Other generations' databases: their names stand in LMDB's main database. */
static int find_leftover_data(struct store_replica *replica, MDB_txn *txn)
{
    struct store_name name = store_replica_name(replica);
    char text[STORE_NAME_BYTES];
    int size =
        snprintf(text, sizeof text, "r%u.%016llx.", name.group, (unsigned long long)name.replica);
    MDB_dbi main_dbi;
    MDB_cursor *cursor;
    int rc = mdb_dbi_open(txn, NULL, 0, &main_dbi);
    rc = rc == 0 ? mdb_cursor_open(txn, main_dbi, &cursor) : rc;
    if (rc != 0) {
        return rc;
    }
    MDB_val key = { (size_t)size, text }, value;
    uint32_t generation;
    for (rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
         rc == 0 && store_name_parse(span_of_val(key), &name, &generation);
         rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        found_generation(replica, generation);
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Other generations' sessions or state, of which no data may be left. */
static int find_leftover_sessions(struct store_replica *replica, MDB_txn *txn, MDB_dbi dbi)
{
    struct store_name name = store_replica_name(replica);
    uint8_t own[SESSION_KEY_PREFIX_BYTES], at[SESSION_KEY_PREFIX_BYTES];
    store_name_sessions(&name, own);
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, dbi, &cursor);
    if (rc != 0) {
        return rc;
    }
    /* From generation to generation. */
    for (uint64_t generation = 0; generation <= UINT32_MAX; generation++) {
        name.generation = (uint32_t)generation;
        store_name_sessions(&name, at);
        MDB_val key = val_of(span_of(at, sizeof at)), value;
        rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
        if (rc != 0 || key.mv_size < SESSION_KEY_PREFIX_BYTES ||
            memcmp(key.mv_data, own, SESSION_KEY_PREFIX_BYTES - 4) != 0) {
            break;
        }
        generation =
            __builtin_bswap32(get_u32((uint8_t *)key.mv_data + SESSION_KEY_PREFIX_BYTES - 4));
        found_generation(replica, (uint32_t)generation);
    }
    mdb_cursor_close(cursor);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int load_state(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    struct store_name name = store_replica_name(replica);
    int rc = store_state_verify(txn, replica->store->state, &name, &replica->states, false, err);
    rc = rc == 0 ? store_state_load(txn, replica->store->state, &name, replica->txns,
                                    replica->expiries, err)
                 : rc;
    rc = rc == 0 ? store_history_load(txn, replica->store->state, &name, &replica->states,
                                      &replica->history, err)
                 : rc;
    replica->has_locks = replica->txns->lock_count > 0;
    return rc;
}

static int find_leftovers(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    int rc = find_leftover_data(replica, txn);
    rc = rc == 0 ? find_leftover_sessions(replica, txn, replica->store->sessions) : rc;
    rc = rc == 0 ? find_leftover_sessions(replica, txn, replica->store->state) : rc;
    return rc == 0 ? 0 : store_lmdb_error(err, rc, "searching for leftover replica data");
}

/* LMDB's transaction, and what is done within. */
static int in_transaction(struct store_replica *replica, struct err *err,
                          int (*load)(struct store_replica *replica, MDB_txn *txn, struct err *err))
{
    MDB_txn *txn;
    int rc = store_begin_opening(replica->store, &txn);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "opening a replica");
    }
    rc = load(replica, txn, err);
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    rc = mdb_txn_commit(txn);
    return rc == 0 ? 0 : store_lmdb_error(err, rc, "opening a replica");
}

static int load(struct store_replica *replica, MDB_txn *txn, struct err *err)
{
    int rc = load_meta(replica, txn, err);
    rc = rc == 0 ? open_data(replica, txn, err) : rc;
    rc = rc == 0 ? load_sessions(replica, txn, err) : rc;
    rc = rc == 0 ? load_state(replica, txn, err) : rc;
    return rc == 0 ? find_leftovers(replica, txn, err) : rc;
}

/* A replica that can't be loaded is there all the same, stopped: it has no database (its own may be
 * what is damaged; LMDB isn't asked for it again), and waits for an image. What is found of other
 * generations only says which numbers not to use: if the meta record is unreadable, nobody knows
 * which one was the replica's own, and somebody may want to look. It is removed when the replica
 * is opened after an image was installed. */
static int load_replica(struct store_replica *replica, struct err *err)
{
    struct err why = { 0 };
    int rc = in_transaction(replica, &why, load);
    if (rc == 0) {
        return 0;
    }
    if (rc != ERR_CORRUPT) {
        return err_set(err, rc, "%s", why.text);
    }
    replica->dbi = 0;
    store_damage(replica, true, why.text);
    rc = in_transaction(replica, &why, find_leftovers);
    return rc == ERR_CORRUPT ? 0 : rc;
}

void store_replica_free(struct store_replica *replica)
{
    store_directories_forget(replica);
    store_snapshots_forget(replica);
    store_indexes_detach(replica);
    list_remove(&replica->link);
    session_table_fini(replica->sessions);
    mem_free(replica->sessions);
    txn_table_fini(replica->txns);
    mem_free(replica->txns);
    expiry_table_fini(replica->expiries);
    mem_free(replica->expiries);
    mem_free(replica->history);
    buf_fini(&replica->frozen_sessions);
    mem_free(replica);
}

uint64_t store_partition_count(const struct store_replica *replica)
{
    uint32_t bits = replica->partition.bits;
    return replica->group == 0 || bits >= 64 ? LIMIT_PARTITIONS_MAX : 1ull << bits;
}

int store_replica_open(struct store *store, uint32_t group, uint64_t id, uint64_t hash_seed,
                       uint64_t prefix, uint32_t bits, struct store_replica **out, struct err *err)
{
    CHECK(bits <= 64);
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *other = container_of(link, struct store_replica, link);
        CHECK(other->group != group || other->id != id);
    }
    struct store_replica *replica = MEM_NEW(struct store_replica);
    replica->store = store;
    replica->group = group;
    replica->id = id;
    replica->hash_seed = hash_seed;
    replica->partition.prefix = prefix;
    replica->partition.bits = bits;
    list_init(&replica->moments);
    replica->sessions = MEM_NEW(struct session_table);
    session_table_init(replica->sessions);
    replica->sessions->count_max = limit_scaled(LIMIT_SESSIONS, store_partition_count(replica));
    replica->txns = MEM_NEW(struct txn_table);
    txn_table_init(replica->txns);
    txn_table_join(replica->txns, &store->txn_count);
    replica->expiries = MEM_NEW(struct expiry_table);
    int rc = load_replica(replica, err);
    if (rc != 0) {
        store_replica_free(replica);
        return err_prefix(err, "group %u replica %llx", group, (unsigned long long)id), rc;
    }
    replica->sessions->gate = env_gate(store->config.env, MEM_STORE);
    store_reader_reset(store); /* an older read transaction does not know the new database */
    store_directories_forget(replica);
    list_append(&store->replicas, &replica->link);
    changes_begin(store->changes, group, replica->applied);
    store_expiry_begin(replica);
    store_indexes_attach(replica);
    store_remove_next(store);
    *out = replica;
    return 0;
}

void store_replica_begin(struct store_replica *replica, uint64_t version_base,
                         const struct store_member *members, size_t count)
{
    struct store_partition *partition = &replica->partition;
    CHECK(count <= LIMIT_REPLICAS);
    CHECK(version_base == 0 || replica->store->config.level >= LEVEL_STATE);
    if (replica->applied == 0) {
        partition->version_base = version_base;
    }
    if (partition->member_count == 0) {
        partition->member_count = (uint32_t)count;
        memcpy(partition->members, members, count * sizeof *members);
    }
}
