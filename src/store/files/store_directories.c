/* Maintains the store's directory index (directory_index.h). The index is created at the first
 * lookup, filled by an incremental walk over all keys, and updated as entries are applied.
 *
 * The walk takes one replica at a time: its active overlay, its frozen overlay, and then LMDB. Keys
 * move only in that direction, so none is missed. The overlays are in memory and are walked on the
 * loop. LMDB is walked by jobs on the walk thread, each with a read transaction of its own, so the
 * loop never waits for the disk and no old state stays pinned.
 *
 * A replica becomes "known" when the walk has covered all its keys. Keys applied during the walk
 * are added too, whether or not the walk has passed them. A replica becomes unknown again when its
 * content is replaced, by a replica snapshot or by another replica of the same group.
 *
 * Deleting keys clears no bits. The index is therefore rebuilt after many false positives. When it
 * is crowded, it is rebuilt with a larger table, up to INDEX_BYTES_MAX.
 *
 * request/files/verb_lookup.c calls store_directories_want and store_find_directory, and reports false
 * positives with store_had_none_below. The node's timer calls store_directories_step to advance the
 * walk. The store owns the index. If memory is short or a replica cannot be read, the replica stays
 * unknown and lookups still search it. */
#include "store/store_private.h"

#include "base/check.h"

enum {
    INDEX_BYTES_FIRST = 1 << 20,
    INDEX_BYTES_MAX = 64 << 20,
    CROWDED_PART = 4,       /* crowded means that more than 1/4 of the rows are used */
    TICK_BYTES = 256 << 10, /* of keys and of values in leaves, walked in one tick */
    KEY_COST_BYTES = 64,    /* counted for each key besides its size */
    JOB_COST_BYTES = 4 << 10,
    NAMES_BYTES = 32 << 10,
    FALSE_POSITIVES_MAX = 100 * 1000, /* since the index was last rebuilt */
};

/* One step of the walk through LMDB. */
struct directory_job {
    struct store_job job;
    struct store_name name;
    MDB_txn *txn;
    MDB_dbi dbi;
    const struct store_map *map;
    struct directory_place place; /* the job advances it */
    int status;                   /* 1: more keys follow; 0: no more; or an error */
    struct err err;
    size_t names_size;
    uint8_t names[NAMES_BYTES]; /* the directories found, each after its size as a u16 */
};

static void begin(struct store *store, size_t bytes)
{
    struct store_directories *directories = &store->folders;
    directory_index_fini(&directories->index);
    directories->walked = NULL;
    directories->vain = 0;
    directories->bytes = bytes;
    directories->has_unknown = directory_index_init(
        &directories->index, env_gate(store->config.env, MEM_STORE), directories->groups, bytes);
}

void store_directories_want(struct store_replica *replica, uint32_t groups)
{
    struct store *store = replica->store;
    struct store_directories *directories = &store->folders;
    if (groups > directories->groups || !directories->index.rows) {
        directories->groups = groups;
        begin(store, directories->bytes ? directories->bytes : INDEX_BYTES_FIRST);
    }
}

void store_directories_forget(struct store_replica *replica)
{
    struct store_directories *directories = &replica->store->folders;
    directory_index_set_known(&directories->index, replica->group, false);
    directories->has_unknown = directories->index.rows != NULL;
    directories->walked = directories->walked == replica ? NULL : directories->walked;
}

static struct store_replica *find_unknown(const struct store *store)
{
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        if (replica->group != 0 && !replica->is_stopped && !replica->is_damaged &&
            !directory_index_is_known(&store->folders.index, replica->group)) {
            return replica;
        }
    }
    return NULL;
}

static struct span key_of(const struct directory_place *place)
{
    return span_of(place->key, place->key_size);
}

static void move_to(struct directory_place *place, struct span key, size_t value_bytes)
{
    size_t cost = KEY_COST_BYTES + key.size + value_bytes;
    memcpy(place->key, key.data, key.size);
    place->key_size = key.size;
    place->bytes_left -= cost < place->bytes_left ? cost : place->bytes_left;
}

/* Returns the key up to its last '/'. */
static struct span directory_of(struct span key)
{
    while (key.size > 0 && key.data[key.size - 1] != '/') {
        key.size--;
    }
    return key;
}

static void walk_overlay(struct store_directories *directories, const struct overlay *overlay)
{
    struct directory_place *place = &directories->place;
    const struct overlay_node *node =
        place->key_size > 0 ? overlay_at_or_after(overlay, key_of(place)) : overlay_first(overlay);
    for (; node && place->bytes_left > 0; node = overlay_next(node)) {
        if (!overlay_entry(node)->is_deleted) {
            directory_index_note(&directories->index, directories->walked->group,
                                 overlay_key(node));
        }
        move_to(place, overlay_key(node), 0);
    }
    if (!node) {
        directories->layer++;
        place->key_size = 0;
    }
}

/* On the walk thread. Returns the job's status. */
static int collect_names(struct directory_job *step, MDB_cursor *cursor)
{
    struct directory_place *place = &step->place;
    MDB_val key = val_of(key_of(place)), value;
    int rc = mdb_cursor_get(cursor, &key, &value, place->key_size > 0 ? MDB_SET_RANGE : MDB_FIRST);
    if (rc == 0 && span_equal(span_of_val(key), key_of(place))) {
        rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    for (; rc == 0; rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) {
        if (store_map_check(step->map, key, &step->err) != 0 || key.mv_size > LIMIT_KEY_BYTES ||
            span_compare(key_of(place), span_of_val(key)) >= 0) {
            return err_set(&step->err, ERR_CORRUPT, "an LMDB page is damaged");
        }
        struct span name = directory_of(span_of_val(key));
        if (place->bytes_left == 0 || step->names_size + 2 + name.size > NAMES_BYTES) {
            return 1;
        }
        if (!span_equal(name, directory_of(key_of(place)))) {
            put_u16(step->names + step->names_size, (uint16_t)name.size);
            memcpy(step->names + step->names_size + 2, name.data, name.size);
            step->names_size += 2 + name.size;
        }
        bool is_in_leaf = value.mv_size < step->map->page_bytes / 2;
        move_to(place, span_of_val(key), is_in_leaf ? value.mv_size : 0);
    }
    return rc == MDB_NOTFOUND ? 0 : store_lmdb_error(&step->err, rc, "indexing directories");
}

static void step_work(struct store_job *job)
{
    struct directory_job *step = container_of(job, struct directory_job, job);
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(step->txn, step->dbi, &cursor);
    if (rc != 0) {
        step->status = store_lmdb_error(&step->err, rc, "indexing directories");
        return;
    }
    step->status = collect_names(step, cursor);
    mdb_cursor_close(cursor);
}

static void step_free(struct store_job *job)
{
    mem_free(container_of(job, struct directory_job, job));
}

static void finish_replica(struct store_directories *directories)
{
    directory_index_set_known(&directories->index, directories->walked->group, true);
    directories->walked = NULL;
}

static void take_names(struct store_directories *directories, const struct directory_job *step)
{
    for (size_t at = 0; at < step->names_size;) {
        struct span name = span_of(step->names + at + 2, get_u16(step->names + at));
        directory_index_note(&directories->index, directories->walked->group, name);
        at += 2 + name.size;
    }
    directories->place = step->place;
    if (step->status == 0) {
        finish_replica(directories);
    }
}

static void walk(struct store *store);

static void step_done(struct store_job *job)
{
    struct directory_job *step = container_of(job, struct directory_job, job);
    struct store *store = job->store;
    struct store_directories *directories = &store->folders;
    mdb_txn_abort(step->txn);
    directories->step = NULL;
    if (directories->walked && step->status >= 0) {
        take_names(directories, step);
    } else if (directories->walked) {
        store_judge(directories->walked, step->status, false, step->err.text);
        directories->walked = NULL;
        directories->place.bytes_left = 0;
    }
    mem_free(step);
    store_remove_next(store); /* it may have waited for this step */
    walk(store);
}

/* Starts a job on the walked replica. If that is not possible now, the walk rests for this tick. */
static void step_start(struct store *store)
{
    struct store_directories *directories = &store->folders;
    struct store_replica *replica = directories->walked;
    struct store_meta meta;
    struct err err;
    MDB_txn *txn;
    int status = store_snapshot(replica, &txn, &meta, &err);
    directories->place.bytes_left -= JOB_COST_BYTES;
    if (status == ERR_NOT_FOUND) { /* it has never been flushed */
        finish_replica(directories);
        return;
    }
    struct directory_job *step =
        status == 0 ? MEM_TRY_NEW(env_gate(store->config.env, MEM_STORE), struct directory_job)
                    : NULL;
    if (!step) {
        if (status == 0) {
            mdb_txn_abort(txn);
        }
        directories->walked = NULL;
        directories->place.bytes_left = 0;
        return;
    }
    store_job_init(&step->job, store);
    step->job.work = step_work;
    step->job.done = step_done;
    step->job.free = step_free;
    step->name = store_replica_name(replica);
    step->txn = txn;
    step->dbi = replica->dbi;
    step->map = &store->map;
    step->place = directories->place;
    directories->step = step;
    store_job_start(&step->job, ENV_JOB_WALK);
}

/* Walks until a job has started, this tick's bytes are used up, or all replicas are known. */
static void walk(struct store *store)
{
    struct store_directories *directories = &store->folders;
    while (directories->has_unknown && !directories->step &&
           directories->place.bytes_left > JOB_COST_BYTES) {
        if (!directories->walked) {
            directories->walked = find_unknown(store);
            directories->has_unknown = directories->walked != NULL;
            directories->layer = DIRECTORY_LAYER_ACTIVE;
            directories->place.key_size = 0;
        } else if (directories->layer == DIRECTORY_LAYER_ACTIVE) {
            walk_overlay(directories, directories->walked->active);
        } else if (directories->layer == DIRECTORY_LAYER_FROZEN) {
            walk_overlay(directories, directories->walked->frozen);
        } else {
            step_start(store);
        }
    }
}

void store_directories_step(struct store *store)
{
    struct store_directories *directories = &store->folders;
    if (!directories->index.rows) {
        return;
    }
    bool is_crowded = directories->index.used > directories->index.row_count / CROWDED_PART &&
                      directories->bytes < INDEX_BYTES_MAX;
    if (is_crowded || directories->vain > FALSE_POSITIVES_MAX) {
        begin(store, is_crowded ? directories->bytes * 4 : directories->bytes);
    }
    directories->place.bytes_left = TICK_BYTES;
    walk(store);
}

bool store_directories_use(const struct store *store, const struct store_name *name)
{
    return store->folders.step && store_name_equal(&store->folders.step->name, name);
}

void store_directories_close(struct store *store)
{
    struct store_directories *directories = &store->folders;
    if (directories->step) { /* the job frees itself */
        mdb_txn_abort(directories->step->txn);
        directories->step = NULL;
    }
    directory_index_fini(&directories->index);
}

void store_find_directory(const struct store_replica *replica, struct span directory,
                          uint64_t *groups, size_t words)
{
    directory_index_find(&replica->store->folders.index, directory, groups, words);
}

void store_had_none_below(struct store_replica *replica)
{
    struct store_directories *directories = &replica->store->folders;
    directories->vain += directory_index_is_known(&directories->index, replica->group);
}
