/* See store_compact.h. store_copy.c writes the copy, in steps on the flush thread that alternate
 * with flushes. This file paces the steps and swaps the files.
 *
 *   COPYING ──▶ FOLLOWING ──a short round──▶ HOLDING ──swap──▶ ENDING
 *                   ▲                           │                ▲
 *                   └─── the store stays busy ──┘          any failure
 *
 * Invariants
 *   C1  The copy becomes the store by one rename, and only if it is durable and equals the store's
 *       newest state. Until then nothing reads it, and a start removes it.
 *   C2  At the swap nothing refers to the old environment but the store itself: there is no job,
 *       flush, stage, removal, image or scrub, and nothing is borrowed.
 *   C3  The directory is synced before the next flush runs, so the log is never cut on the strength
 *       of a file that a power failure would take back.
 *   C4  Removals wait meanwhile, because they close handles. The compaction gives way to them, to
 *       stages, and to writes that need the pages that it pins (I9).
 *   C5  A flush that writes depend on is delayed for at most URGENT_US.
 *
 * The copy is store/compact.mdb. It needs free disk space for the used bytes and an eighth more,
 * plus four log segments unless the disk is nearly full already. Each step checks that half of
 * those are left. The first round proceeds in synced steps of 8 MiB, and rests for as long as it
 * works.
 *
 * When a round was short, or after six rounds, the node delays new flushes. It closes the scrub,
 * which starts that replica again later. A last round follows, while writes go to memory and to the
 * log as always. While the node is sending a replica snapshot, the rounds go on.
 *
 * The last round copies all that was flushed during the previous one, which can be several times
 * what the log holds. So a flush begins anyway before the log or the overlay is full (C5), and
 * another round must follow it. If the writes stay faster than the copy, the compaction gives way
 * to them. Finishing it at any price would stop the writes for as long as the last round takes.
 *
 * The copy is removed if the disk has too little room, a write fails, a page or replica is damaged,
 * the data directory is lost, or the node stops. The compaction also fails if a flush finds no
 * space. */
#include "store/compact/store_compact.h"

#include "base/check.h"
#include "store/compact/store_copy.h"
#include "store/large/chunk_files.h"

/* In the store's directory. LMDB derives the second name from the first. */
#define COPY_FILE "compact.mdb"
#define COPY_LOCK "compact.mdb-lock"

enum {
    STEP_PART = 4,         /* a step is this part of a flush's transaction: 8 MiB */
    SHORT_STEPS = 4,       /* a round of at most so many steps is short */
    FOLLOW_ROUNDS = 6,     /* after so many, flushes are held even if no round was short */
    HOLD_ROUNDS = 4,       /* urgent flushes and other jobs may cause so many in one hold */
    LOST_HOLDS_MAX = 4,    /* after so many holds that used up their rounds, it gives way */
    HOLD_US = 1000 * 1000, /* how long flushes are held while other work keeps the store busy */
    REST_US = 500 * 1000,  /* before the next attempt */
    /* C5. It lets a short round end even under a load that keeps the log nearly full. */
    URGENT_US = 200 * 1000,
    ROOM_BYTES_MIN = 1 << 20,
};

struct compaction {
    struct store_job job;
    enum store_compaction_phase phase;
    void (*done)(void *ctx, const struct err *err);
    void *ctx;
    struct err cause; /* why it is to end; code 0: it goes on */
    unsigned rounds;  /* begun in this phase */
    unsigned lost_holds;
    uint64_t rest_until_us, waiting_since_us;
    uint64_t urgent_until_us;         /* when the urgent flush may begin; 0: none is waiting */
    uint64_t pinned_from, done_bytes; /* as of the last step */

    /* The job's, while it runs. */
    char *directory, *path, *lock_path;
    struct store_config config;
    struct store_limits limits;
    MDB_dbi meta;
    uint64_t spare_bytes, source_bytes;
    struct store_copy copy;
    MDB_env *replaced; /* after the swap: the old environment */
    bool is_holding;   /* a finished round measures the copy: */
    MDB_txn *measurer;
    struct store_map map;
    struct store_gaps *gaps;
    uint64_t used_bytes;
    bool is_released;
    struct err err; /* of the job */
    uint64_t took_us;
};

static uint64_t step_bytes(const struct compaction *compaction)
{
    return compaction->config.flush_transaction_bytes / STEP_PART + 1;
}

/* --- Files */

static int remove_file(struct env *env, const char *path, struct err *err)
{
    struct err why;
    int status = env_file_remove(env, path, &why);
    return status == 0 || status == ERR_NOT_FOUND ? 0 : err_set(err, status, "%s", why.text);
}

static void find_leftover(void *ctx, const char *name)
{
    *(bool *)ctx |= strcmp(name, COPY_FILE) == 0 || strcmp(name, COPY_LOCK) == 0;
}

static int remove_copy(struct env *env, const char *directory, struct err *err)
{
    char *path = mem_printf("%s/" COPY_FILE, directory);
    char *lock_path = mem_printf("%s/" COPY_LOCK, directory);
    int status = remove_file(env, path, err);
    status = status == 0 ? remove_file(env, lock_path, err) : status;
    mem_free(path);
    mem_free(lock_path);
    return status;
}

int store_compaction_recover(const struct store_config *config, struct err *err)
{
    bool has_leftover = false;
    int status = env_dir_list(config->env, config->directory, find_leftover, &has_leftover, err);
    return status == 0 && has_leftover ? remove_copy(config->env, config->directory, err) : status;
}

/* Closes the environment that the store does not use, which frees its space on the disk. */
static int release(struct compaction *compaction, struct err *err)
{
    struct env *env = compaction->config.env;
    int status = compaction->replaced ? env_dir_sync(env, compaction->directory, err) : 0; /* C3 */
    store_copy_fini(&compaction->copy);
    mdb_txn_abort(compaction->measurer);
    mdb_env_close(compaction->replaced ? compaction->replaced : compaction->copy.target);
    compaction->is_released = true;
    struct err ignored; /* the next start or compaction tries again */
    (void)remove_copy(env, compaction->directory, &ignored);
    return status;
}

/* --- Steps, on the flush thread */

static int check_room(struct compaction *compaction, uint64_t needed)
{
    uint64_t room;
    int status =
        env_dir_room(compaction->config.env, compaction->directory, &room, &compaction->err);
    if (status == 0 && room < needed) {
        return err_set(&compaction->err, ERR_DISK_FULL,
                       "the copy of the store needs %llu MiB more on the disk, which has %llu MiB "
                       "free",
                       (unsigned long long)((needed - room) >> 20) + 1,
                       (unsigned long long)room >> 20);
    }
    return status;
}

uint64_t store_compaction_room(uint64_t used_bytes, uint64_t spare_bytes)
{
    return used_bytes + used_bytes / 8 + spare_bytes + ROOM_BYTES_MIN;
}

static int open_target(struct compaction *compaction)
{
    const struct store_config *config = &compaction->config;
    uint64_t needed = store_compaction_room(compaction->source_bytes, compaction->spare_bytes);
    MDB_envinfo info;
    mdb_env_info(compaction->copy.source.env, &info);
    int status = remove_copy(config->env, compaction->directory, &compaction->err);
    status = status == 0 ? check_room(compaction, needed) : status;
    return status == 0 ? store_open_lmdb(config, compaction->path, MDB_NOSUBDIR, info.me_mapsize,
                                         &compaction->copy.target, &compaction->err)
                       : status;
}

/* Does all that the swap needs and that can fail or take long. */
static int measure_target(struct compaction *compaction)
{
    MDB_env *target = compaction->copy.target;
    uint64_t pinned_bytes;
    int rc = compaction->measurer ? mdb_txn_renew(compaction->measurer)
                                  : mdb_txn_begin(target, NULL, MDB_RDONLY, &compaction->measurer);
    if (rc == 0) {
        rc = store_map_find(&compaction->map, target, compaction->measurer, compaction->meta,
                            val_of(span_of_string(STORE_IDENTITY_KEY)));
        mdb_txn_reset(compaction->measurer);
    }
    rc = rc == 0 ? store_measure_used(compaction->measurer, UINT64_MAX, &compaction->used_bytes,
                                      &pinned_bytes)
                 : rc;
    if (rc != 0) {
        return store_lmdb_error(&compaction->err, rc, "measuring the copy");
    }
    mem_free(compaction->gaps);
    compaction->gaps = store_measure_gaps(compaction->measurer, &compaction->limits);
    return 0;
}

static void step_work(struct store_job *job)
{
    struct compaction *compaction = container_of(job, struct compaction, job);
    uint64_t begin_us = env_now_us(job->env);
    int status = compaction->copy.target
                     ? check_room(compaction, compaction->spare_bytes / 2 + ROOM_BYTES_MIN / 2)
                     : open_target(compaction);
    status = status == 0
                 ? store_copy_step(&compaction->copy, step_bytes(compaction), &compaction->err)
                 : status;
    if (status == 0 && compaction->is_holding && !compaction->copy.is_in_round) {
        (void)measure_target(compaction);
    }
    compaction->took_us = env_now_us(job->env) - begin_us;
}

static void step_done(struct store_job *job)
{
    struct compaction *compaction = container_of(job, struct compaction, job);
    const struct store_copy *copy = &compaction->copy;
    uint64_t now_us = env_now_us(job->env);
    if (compaction->err.code != 0) {
        store_compaction_cancel(job->store, compaction->err.code, compaction->err.text);
    } else {
        compaction->pinned_from = mdb_txn_id(copy->before ? copy->before : copy->now);
        compaction->done_bytes = copy->done_bytes;
    }
    /* The first round leaves the disk to the log for half of the time. */
    bool is_gentle = compaction->phase == STORE_COMPACTION_COPYING;
    compaction->rest_until_us = is_gentle ? now_us + compaction->took_us : 0;
    compaction->waiting_since_us = now_us;
    store_compaction_continue(job->store);
}

static void start_step(struct compaction *compaction)
{
    compaction->rounds += !compaction->copy.is_in_round;
    compaction->is_holding = compaction->phase == STORE_COMPACTION_HOLDING;
    compaction->job.work = step_work;
    compaction->job.done = step_done;
    store_job_start(&compaction->job, ENV_JOB_FLUSH);
}

/* --- The end */

static void free_job(struct store_job *job)
{
    struct compaction *compaction = container_of(job, struct compaction, job);
    mem_free(compaction->directory);
    mem_free(compaction->path);
    mem_free(compaction->lock_path);
    mem_free(compaction->gaps);
    mem_free(compaction);
}

static void end_work(struct store_job *job)
{
    struct compaction *compaction = container_of(job, struct compaction, job);
    compaction->err.code = release(compaction, &compaction->err);
}

static void end_done(struct store_job *job)
{
    struct compaction *compaction = container_of(job, struct compaction, job);
    struct store *store = job->store;
    store->compaction = NULL;
    store_unpinned(store);
    if (compaction->err.code != 0) { /* C3 */
        LOG_ERROR(store->logger, "store: %s", compaction->err.text);
        store->config.on_failure(store->config.ctx, &compaction->err);
    } else {
        compaction->done(compaction->ctx, &compaction->cause);
    }
    free_job(job);
}

static void start_end(struct compaction *compaction)
{
    compaction->phase = STORE_COMPACTION_ENDING;
    compaction->job.work = end_work;
    compaction->job.done = end_done;
    store_job_start(&compaction->job, ENV_JOB_FLUSH);
}

void store_compaction_close(struct store *store)
{
    struct compaction *compaction = store->compaction;
    struct err ignored; /* store_open syncs the directory */
    if (compaction && !compaction->is_released) {
        (void)release(compaction, &ignored);
    }
    if (compaction && compaction->job.store) { /* else its job frees it */
        free_job(&compaction->job);
    }
    store->compaction = NULL;
}

/* --- The swap */

static void take_target(struct store *store, struct compaction *compaction)
{
    store_copy_fini(&compaction->copy);
    store_reader_reset(store);
    mdb_txn_abort(store->reader);
    mdb_txn_abort(store->measurer);
    mem_free(store->gaps);
    compaction->replaced = store->env;
    store->env = compaction->copy.target;
    store->reader = NULL;
    store->measurer = compaction->measurer;
    store->map = compaction->map;
    store->gaps = compaction->gaps;
    store->stats.used_bytes = compaction->used_bytes;
    store->stats.pinned_bytes = 0;
    store->stats.compactions++;
    compaction->measurer = NULL;
    compaction->gaps = NULL;
    compaction->pinned_from = UINT64_MAX;
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        struct store_name name = store_replica_name(replica);
        replica->bytes = store_measure_database(store->measurer, replica->dbi) +
                         chunk_files_measure(store->measurer, store->meta, &name);
    }
}

/* The lock file follows, so that other programs that open the store see this process's locks. It
 * holds nothing that outlasts a process, so a crash between the renames does no harm. */
static void swap(struct store *store, struct compaction *compaction)
{
    struct env *env = store->config.env;
    char *path = mem_printf("%s/data.mdb", compaction->directory);
    char *lock_path = mem_printf("%s/lock.mdb", compaction->directory);
    struct err err;
    if (env_file_rename(env, compaction->path, path, &compaction->cause) == 0) { /* C1 */
        take_target(store, compaction);
        if (env_file_rename(env, compaction->lock_path, lock_path, &err) != 0) {
            LOG_WARN(store->logger, "store: %s; open it with no other program until a restart",
                     err.text);
        }
    }
    mem_free(path);
    mem_free(lock_path);
    start_end(compaction);
}

/* --- Deciding what comes next */

int store_compaction_check_flush(const struct store *store, struct err *err)
{
    if (store->full == 0) {
        return 0;
    }
    return err_set(err, store->full, "a flush found no space; %s first",
                   store->full == ERR_DISK_FULL ? "free some on the disk" : "raise --map-bytes");
}

static void look_for_obstacle(struct store *store)
{
    struct err err;
    if (!store_can_compact(store)) { /* C4 */
        store_compaction_cancel(store, ERR_BUSY, "a replica was moved or repaired on this node");
    } else if (store_compaction_check_flush(store, &err) != 0) {
        store_compaction_cancel(store, err.code, err.text);
    } else if (store_pinned(store) != STORE_PINNED_LITTLE || store->wants_larger_map) {
        store_compaction_cancel(store, ERR_BUSY, "writes needed the pages that it kept in use");
    }
    LIST_FOR(link, &store->replicas)
    {
        if (container_of(link, struct store_replica, link)->is_stopped) {
            store_compaction_cancel(store, ERR_CORRUPT, "a replica on this node is damaged");
        }
    }
}

static void enter(struct compaction *compaction, enum store_compaction_phase phase)
{
    compaction->phase = phase;
    compaction->rounds = 0;
    compaction->urgent_until_us = 0;
    compaction->waiting_since_us = env_now_us(compaction->config.env);
}

/* After a round. Replica snapshots that are being sent can take long, so flushes go on beside
 * them. */
static void follow(struct store *store, struct compaction *compaction, uint64_t now_us)
{
    bool is_short = compaction->copy.round_bytes <= SHORT_STEPS * step_bytes(compaction);
    if ((is_short || compaction->rounds >= FOLLOW_ROUNDS) && list_is_empty(&store->images)) {
        enter(compaction, STORE_COMPACTION_HOLDING);
    } else if (!is_short || now_us - compaction->waiting_since_us >= REST_US) {
        start_step(compaction);
    }
}

static void hold(struct store *store, struct compaction *compaction, uint64_t now_us)
{
    if (store_is_flushing(store)) {
        compaction->waiting_since_us = now_us;
        return;
    }
    bool is_current = compaction->rounds > 0 && store_copy_is_current(&compaction->copy); /* C1 */
    bool is_quiet = list_is_empty(&store->jobs) && !store->scrub && list_is_empty(&store->images);
    bool is_lost = !is_current && compaction->rounds >= HOLD_ROUNDS;
    compaction->lost_holds += is_lost;
    if (is_current && is_quiet && !store->has_lent && store->cursors == 0) { /* C2 */
        swap(store, compaction);
    } else if (compaction->lost_holds >= LOST_HOLDS_MAX) {
        store_compaction_cancel(store, ERR_BUSY,
                                "clients wrote faster than the copy could follow; try again under "
                                "a lighter load");
        start_end(compaction);
    } else if (is_lost || !list_is_empty(&store->images) ||
               now_us - compaction->waiting_since_us > HOLD_US) {
        enter(compaction, STORE_COMPACTION_FOLLOWING);
        compaction->rest_until_us = now_us + REST_US;
    } else if (!is_current) {
        start_step(compaction);
    }
}

void store_compaction_continue(struct store *store)
{
    struct compaction *compaction = store->compaction;
    if (!compaction || store_job_is_started(&compaction->job)) {
        return;
    }
    uint64_t now_us = env_now_us(store->config.env);
    look_for_obstacle(store);
    if (compaction->cause.code != 0) {
        start_end(compaction);
    } else if (now_us < compaction->rest_until_us) {
        return;
    } else if (compaction->copy.is_in_round || !compaction->copy.now) {
        start_step(compaction);
    } else if (compaction->phase == STORE_COMPACTION_COPYING) {
        enter(compaction, STORE_COMPACTION_FOLLOWING);
        start_step(compaction);
    } else if (compaction->phase == STORE_COMPACTION_FOLLOWING) {
        follow(store, compaction, now_us);
    } else {
        hold(store, compaction, now_us);
    }
}

bool store_can_compact(const struct store *store)
{
    return list_is_empty(&store->stages) && list_is_empty(&store->removals);
}

void store_compact(struct store *store, uint64_t spare_bytes,
                   void (*done)(void *ctx, const struct err *err), void *ctx)
{
    CHECK(!store->compaction && store_can_compact(store));
    struct compaction *compaction = store->compaction = MEM_NEW(struct compaction);
    MDB_envinfo info;
    mdb_env_info(store->env, &info);
    store_job_init(&compaction->job, store);
    compaction->job.free = free_job;
    compaction->phase = STORE_COMPACTION_COPYING;
    compaction->done = done;
    compaction->ctx = ctx;
    compaction->pinned_from = info.me_last_txnid;
    compaction->directory = mem_strdup(store->config.directory);
    compaction->path = mem_printf("%s/" COPY_FILE, compaction->directory);
    compaction->lock_path = mem_printf("%s/" COPY_LOCK, compaction->directory);
    compaction->config = store->config;
    compaction->limits = store_limits(store);
    compaction->meta = store->meta;
    compaction->spare_bytes = spare_bytes;
    compaction->source_bytes = store->stats.used_bytes;
    compaction->copy.source = store->map;
    store_compaction_continue(store);
}

bool store_compaction_delays_flush(struct store *store, bool is_urgent)
{
    struct compaction *compaction = store->compaction;
    if (!compaction || compaction->phase != STORE_COMPACTION_HOLDING) {
        return false;
    }
    uint64_t now_us = env_now_us(store->config.env);
    if (is_urgent && compaction->urgent_until_us == 0) {
        compaction->urgent_until_us = now_us + URGENT_US;
    }
    if (!is_urgent || now_us < compaction->urgent_until_us) {
        return true;
    }
    compaction->urgent_until_us = 0;
    return false; /* C5 */
}

void store_compaction_cancel(struct store *store, int code, const char *text)
{
    struct compaction *compaction = store->compaction;
    if (compaction && compaction->cause.code == 0 && compaction->phase != STORE_COMPACTION_ENDING) {
        err_set(&compaction->cause, code, "%s", text);
    }
}

enum store_compaction_phase store_compaction_phase(const struct store *store)
{
    return store->compaction ? store->compaction->phase : STORE_COMPACTION_NONE;
}

uint64_t store_compaction_bytes(const struct store *store)
{
    return store->compaction ? store->compaction->done_bytes : 0;
}

uint64_t store_compaction_pinned_from(const struct store *store)
{
    return store->compaction ? store->compaction->pinned_from : UINT64_MAX;
}
