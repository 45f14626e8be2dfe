/* Builds indexes and removes those that were given up, in steps on the flush thread.
 *
 * A step is one LMDB transaction of bounded size, which may serve several small replicas. Steps and
 * flushes take turns on their thread, and both read the build's position from the stored state. So
 * a build pins no pages, holds nothing in memory between steps, and continues after a restart.
 *
 * Removals go first, because they make room.
 *
 * X1 in index_private.h causes a build for a new index, after a replica snapshot or a move, and
 * after the node has run a release without indexes. The node first flushes the writes that are
 * older than the index. A step takes at most 8,192 records or 8 MiB. A build waits while the store
 * refuses writes for lack of space, and `cairn health` then says `cannot build indexes`. A removed
 * or invalid index is deleted in steps of the same size. */
#include "store/index/index_private.h"

#include "base/check.h"

enum {
    STEP_TASKS = 256,
    /* Each entry may dirty a page, so a step is about as large as a transaction of a flush. */
    STEP_BYTES_PER_ENTRY = 4096,
    STEP_READ_BYTES = 8 << 20,
    TROUBLE_RETRY_US = 10 * 1000 * 1000,
};

struct task {
    uint32_t number;
    struct store_index *index; /* NULL for a removal */
    struct store_name name;
    MDB_dbi records;
    enum { TASK_OPEN, TASK_DONE, TASK_BROKEN, TASK_RECORDS_DAMAGED, TASK_ENTRIES_DAMAGED } outcome;
    struct index_size size;
};

struct index_job {
    struct store_job job;
    MDB_env *lmdb;
    MDB_txn *measurer;
    MDB_dbi meta, dbi, mirror;
    struct store_map map;
    int64_t entries_left, bytes_left;
    int status;
    struct err err;
    uint64_t used_bytes; /* 0: not measured */
    bool is_removal;
    size_t count;
    struct task tasks[STEP_TASKS];
};

static bool has_budget(const struct index_job *job)
{
    return job->entries_left > 0 && job->bytes_left > 0;
}

/* Moves the cursor to a build's first entry, or for a sweep to any. Returns LMDB's code. */
static int find_first_entry(MDB_cursor *cursor, uint32_t number)
{
    struct index_key room;
    MDB_val key = index_key_of(&room, number, span_of(NULL, 0)), value;
    if (number == INDEX_SWEEP) {
        return mdb_cursor_get(cursor, &key, &value, MDB_FIRST);
    }
    int rc = mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE);
    return rc == 0 && !index_key_is_of(key, number) ? MDB_NOTFOUND : rc;
}

/* --- On the flush thread. These functions return LMDB's codes. */

/* Returns MDB_NOTFOUND once none is left, and 0 if the budget ends first. */
static int remove_entries(struct index_job *job, uint32_t number, MDB_cursor *entries)
{
    int rc = 0;
    while (rc == 0 && has_budget(job)) {
        rc = find_first_entry(entries, number);
        rc = rc == 0 ? mdb_cursor_del(entries, 0) : rc;
        job->entries_left -= rc == 0;
    }
    return rc;
}

/* The state goes last, so that a restart finds the rest. It is made invalid at once. A sweep has
 * no state, and follows the removal of all others. */
static int remove_some(struct index_job *job, struct task *task, const struct index_writer *writer)
{
    MDB_txn *txn = mdb_cursor_txn(writer->entries);
    int rc = remove_entries(job, task->number, writer->entries);
    rc = rc == MDB_NOTFOUND ? remove_entries(job, task->number, writer->mirror) : rc;
    if (rc == MDB_NOTFOUND) {
        task->outcome = TASK_DONE;
        return index_state_delete(txn, job->meta, task->number);
    }
    return rc == 0 && task->number != INDEX_SWEEP
               ? index_state_write(txn, job->meta, task->number, NULL)
               : rc;
}

/* Reads the state, or makes the first one. Returns false if the build cannot go on. */
static bool load_state(struct index_job *job, const struct task *task,
                       const struct index_writer *writer, struct index_state *state)
{
    MDB_txn *txn = mdb_cursor_txn(writer->entries);
    struct store_meta meta = { 0 };
    struct err err;
    int code = store_meta_read(txn, job->meta, task->name.group, task->name.replica, &meta, &err);
    if ((code != 0 && code != ERR_NOT_FOUND) || meta.generation != task->name.generation) {
        return false;
    }
    int rc = index_state_read(txn, job->meta, task->number, state);
    if (rc != MDB_NOTFOUND) {
        return rc == 0 && state->applied == meta.applied; /* X1 */
    }
    *state = (struct index_state){ .name = task->name,
                                   .fingerprint = task->index->fingerprint,
                                   .applied = meta.applied };
    return find_first_entry(writer->entries, task->number) == MDB_NOTFOUND &&
           find_first_entry(writer->mirror, task->number) == MDB_NOTFOUND;
}

static int seek_position(MDB_cursor *records, struct span prefix, const struct index_state *state,
                         MDB_val *key, MDB_val *value)
{
    struct span position = span_of(state->position, state->position_size);
    *key = val_of(position.size > 0 ? position : prefix);
    int rc = mdb_cursor_get(records, key, value, key->mv_size > 0 ? MDB_SET_RANGE : MDB_FIRST);
    return rc == 0 && span_equal(span_of_val(*key), position)
               ? mdb_cursor_get(records, key, value, MDB_NEXT)
               : rc;
}

static int add_records(struct index_job *job, struct task *task, MDB_cursor *records,
                       const struct index_writer *writer, struct index_state *state)
{
    struct span prefix = task->index->definition.prefix;
    struct store_leaf leaf = { 0 };
    MDB_val key, value;
    int rc = seek_position(records, prefix, state, &key, &value);
    while (rc == 0 && span_has_prefix(span_of_val(key), prefix) && has_budget(job)) {
        uint8_t bytes[INDEX_NODE_BYTES];
        struct record record;
        struct err err;
        if (store_leaf_check(&leaf, &job->map, key, value, &err) != 0 ||
            record_unpack_checked(span_of_val(key), span_of_val(value), &record, NULL, &err) != 0 ||
            key.mv_size > LIMIT_KEY_BYTES) {
            task->outcome = TASK_RECORDS_DAMAGED;
            return 0;
        }
        struct index_item item =
            index_item_of(&task->index->flush_encoder, span_of_val(key), &record, bytes);
        state->position_size = key.mv_size;
        memcpy(state->position, key.mv_data, key.mv_size);
        job->entries_left -= 1 + task->index->definition.is_unique;
        job->bytes_left -= (int64_t)value.mv_size;
        rc = index_writer_change(writer, task->index, task->number, &item, true, &state->size);
        if (rc == INDEX_DAMAGED) {
            task->outcome = TASK_ENTRIES_DAMAGED;
            return 0;
        }
        rc = rc == 0 ? mdb_cursor_get(records, &key, &value, MDB_NEXT) : rc;
    }
    state->is_complete =
        rc == MDB_NOTFOUND || (rc == 0 && !span_has_prefix(span_of_val(key), prefix));
    task->outcome = state->is_complete ? TASK_DONE : TASK_OPEN;
    return rc == MDB_NOTFOUND ? 0 : rc;
}

static int build_some(struct index_job *job, struct task *task, const struct index_writer *writer)
{
    MDB_txn *txn = mdb_cursor_txn(writer->entries);
    struct index_state state;
    MDB_cursor *records;
    if (!load_state(job, task, writer, &state)) {
        task->outcome = TASK_BROKEN;
        return 0;
    }
    int rc = mdb_cursor_open(txn, task->records, &records);
    if (rc == 0) {
        rc = add_records(job, task, records, writer, &state);
        mdb_cursor_close(records);
    }
    task->size = state.size;
    return rc == 0 ? index_state_write(txn, job->meta, task->number,
                                       task->outcome != TASK_ENTRIES_DAMAGED ? &state : NULL)
                   : rc;
}

static int write_step(struct index_job *job)
{
    MDB_txn *txn;
    struct index_writer writer;
    int rc = mdb_txn_begin(job->lmdb, NULL, 0, &txn);
    if (rc != 0) {
        return rc;
    }
    rc = index_writer_open(&writer, txn, job->dbi, job->mirror);
    for (size_t i = 0; i < job->count && rc == 0 && has_budget(job); i++) {
        rc = (job->is_removal ? remove_some : build_some)(job, &job->tasks[i], &writer);
    }
    if (rc != 0) {
        mdb_txn_abort(txn);
        return rc;
    }
    return mdb_txn_commit(txn);
}

static void step_work(struct store_job *store_job)
{
    struct index_job *job = container_of(store_job, struct index_job, job);
    uint64_t pinned_bytes;
    int rc = write_step(job);
    if (rc != 0) {
        job->status = store_lmdb_error(&job->err, rc, "writing an index");
        return;
    }
    if (job->is_removal) {
        store_pass_transaction(job->lmdb, job->meta);
    }
    if (store_measure_used(job->measurer, UINT64_MAX, &job->used_bytes, &pinned_bytes) != 0) {
        job->used_bytes = 0; /* the next flush measures again, and reports the error */
    }
}

/* --- On the loop */

static void step_free(struct store_job *store_job)
{
    struct index_job *job = container_of(store_job, struct index_job, job);
    for (size_t i = 0; i < job->count; i++) {
        store_index_unref(job->tasks[i].index);
    }
    mem_free(job);
}

/* The job's tasks are the first of the garbage. What damage keeps from being removed stays until
 * the next start. So does the rest: a sweep must not take the entries of a valid state. */
static void settle_removals(struct store_indexes *indexes, const struct index_job *job)
{
    size_t done = job->status == ERR_CORRUPT ? indexes->garbage_count : 0;
    while (job->status == 0 && done < job->count && job->tasks[done].outcome == TASK_DONE) {
        done++;
    }
    indexes->has_lost_garbage |= job->status == ERR_CORRUPT;
    indexes->garbage_count -= done;
    memmove(indexes->garbage, indexes->garbage + done,
            indexes->garbage_count * sizeof *indexes->garbage);
}

static void settle_build(struct store *store, const struct task *task)
{
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        size_t position = replica->group == task->name.group
                              ? store_index_find_build(replica, task->number)
                              : SIZE_MAX;
        if (position == SIZE_MAX) {
            continue;
        }
        replica->indexes[position].size = task->size;
        replica->indexes[position].is_ready = task->outcome == TASK_DONE;
        if (task->outcome == TASK_BROKEN) {
            store_index_rebuild(replica, position, NULL);
            store->indexes->retry_us = env_now_us(store->config.env) + STORE_RETRY_US;
        } else if (task->outcome == TASK_ENTRIES_DAMAGED) {
            store_indexes_rebuild_all(replica, position, "a build met a damaged entry");
            store->indexes->retry_us = env_now_us(store->config.env) + STORE_RETRY_US;
        } else if (task->outcome == TASK_RECORDS_DAMAGED) {
            store_judge(replica, ERR_CORRUPT, false, "building an index met a damaged record");
        }
    }
}

static void note_trouble(struct store *store, int code, const char *text)
{
    struct store_indexes *indexes = store->indexes;
    bool is_full = code == ERR_STORE_FULL || code == ERR_DISK_FULL;
    if (indexes->trouble != code) {
        LOG_WARN(store->logger, "event=index_stalled %s; queries scan until the index is built",
                 text);
    }
    indexes->trouble = code;
    indexes->retry_us =
        env_now_us(store->config.env) + (is_full ? STORE_RETRY_US : TROUBLE_RETRY_US);
}

static void step_done(struct store_job *store_job)
{
    struct index_job *job = container_of(store_job, struct index_job, job);
    struct store *store = store_job->store;
    store->indexes->job = NULL;
    store->stats.used_bytes = job->used_bytes ? job->used_bytes : store->stats.used_bytes;
    store->indexes->is_reader_old = true;
    if (!store->has_lent) {
        store_reader_reset(store);
    }
    if (job->is_removal) {
        settle_removals(store->indexes, job);
    }
    for (size_t i = 0; !job->is_removal && job->status == 0 && i < job->count; i++) {
        settle_build(store, &job->tasks[i]);
    }
    if (job->status != 0) {
        note_trouble(store, job->status, job->err.text);
    } else {
        store->indexes->trouble = 0;
    }
    step_free(store_job);
    store_indexes_step(store);
}

/* Fills the job with builds that can go on, and notes what the others wait for. */
static void choose_builds(struct store *store, struct index_job *job)
{
    struct store_indexes *indexes = store->indexes;
    bool has_refused = false;
    indexes->has_builds = false;
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        for (size_t i = 0; replica->indexes && i < indexes->count; i++) {
            const struct replica_index *build = &replica->indexes[i];
            indexes->has_builds |= !build->is_ready;
            if (build->is_ready || replica->is_damaged) {
                continue;
            }
            if (build->covered_after > replica->flushed) { /* X2 */
                indexes->wants_flush |= build->covered_after > replica->frozen_applied;
            } else if (indexes->is_refused &&
                       indexes->is_refused(indexes->refusal_ctx,
                                           indexes->slots[i].index->definition.prefix)) {
                has_refused = true;
            } else if (job->count < STEP_TASKS) {
                job->tasks[job->count++] =
                    (struct task){ .number = build->number,
                                   .index = store_index_ref(indexes->slots[i].index),
                                   .name = store_replica_name(replica),
                                   .records = replica->dbi,
                                   .size = build->size };
            }
        }
    }
    if (has_refused && job->count == 0 && !indexes->wants_flush) {
        note_trouble(store, ERR_STORE_FULL,
                     "space is short, and an index's prefix is over its quota");
    }
}

/* A build keeps to the quota, as users' writes do. */
static bool has_room(struct store *store)
{
    int code = store_admit(store, 1);
    if (code == ERR_STORE_FULL || code == ERR_DISK_FULL) {
        note_trouble(store, code, "there is no space for an index");
    }
    return code == 0;
}

void store_indexes_step(struct store *store)
{
    struct store_indexes *indexes = store->indexes;
    store_indexes_drop_unclaimed(indexes);
    indexes->is_reader_old &= store->is_reading;
    if (indexes->job || (!indexes->has_builds && indexes->garbage_count == 0) ||
        env_now_us(store->config.env) < indexes->retry_us || store->wants_larger_map) {
        return;
    }
    struct index_job *job = MEM_TRY_NEW(env_gate(store->config.env, MEM_STORE), struct index_job);
    if (!job) {
        return;
    }
    job->is_removal = indexes->garbage_count > 0;
    for (; job->count < indexes->garbage_count && job->count < STEP_TASKS; job->count++) {
        job->tasks[job->count].number = indexes->garbage[job->count];
    }
    if (!job->is_removal) {
        choose_builds(store, job);
    }
    if (job->count == 0 || (!job->is_removal && !has_room(store))) {
        step_free(&job->job);
        return;
    }
    store_job_init(&job->job, store);
    job->job.work = step_work;
    job->job.done = step_done;
    job->job.free = step_free;
    job->lmdb = store->env;
    job->measurer = store->measurer;
    job->meta = store->meta;
    job->dbi = indexes->dbi;
    job->mirror = indexes->mirror;
    job->map = store->map;
    job->entries_left = (int64_t)(store->config.flush_transaction_bytes / STEP_BYTES_PER_ENTRY) + 1;
    job->bytes_left = STEP_READ_BYTES;
    indexes->job = job;
    store_job_start(&job->job, ENV_JOB_FLUSH);
}

bool store_indexes_are_writing(const struct store *store)
{
    return store->indexes->job != NULL || store->indexes->is_reader_old;
}
