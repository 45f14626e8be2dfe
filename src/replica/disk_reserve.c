/* The reserve: see disk_reserve.h.
 *
 *            made, or no room for it yet
 *   READY ───────── log or store short ─────────▶ SPENT: the file is removed
 *     ▲                                             │
 *     └── nobody short, room for file and segment ──┘ the file is made
 *
 * Invariants
 *
 * I1  One job at a time; it alone touches the file. What it is to do is fixed when it starts.
 *
 * I2  Ordinary writes are refused while SPENT, and while the room beside a log segment is less than
 * twice what is in memory plus what was admitted since the disk was looked at. Twice, because a
 * value just above half a page takes a whole one, and because pages are copied. Admitted bytes
 * count once more for the log, until the next look shows what they took: recycled segments take
 * none.
 *
 * I3  Going from SPENT to READY takes room for as much as was given back, beside a segment: so it
 * normally can't be spent again before much was freed. That room may lie inside the store's file,
 * which never shrinks. The new reserve then takes what the file system has left, and writes may
 * pause again whenever the log has to wait for a freed segment.
 *
 * I4  New replicas leave a margin above the limit of I2: a segment, which the log may take at any
 * time, and half a segment for users' writes and for the snapshot pieces that are on their way.
 *
 * Room is what the file system says, and what the store's file holds beyond what is in use: deletes
 * make that, so they bring writes back on a disk where nothing else changes. The reserve's own
 * blocks don't count.
 *
 * Does not work where allocated blocks are no promise (copy-on-write and compressing file systems):
 * then a full disk still refuses cleanly, but deletes may be refused too.
 *
 * Thread: the loop; reserve_work in a job. */
#include "replica/disk_reserve.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

enum {
    LOOK_US = 1000 * 1000,     /* the disk is looked at that often, */
    LOOK_SOON_US = 100 * 1000, /* and so often at most */
    SMALL_PART = 20, /* the reserve takes at most that part of what is free when it is made, */
    SMALLEST = 4,    /* but at least that part of what was asked for */
    REFUSED_US = 60 * 1000 * 1000,
    NOTABLE_PART = 4, /* less than this part of a segment is too little to count as more room */
};

enum reserve_task { RESERVE_LOOK, RESERVE_MAKE, RESERVE_REMOVE };

/* Outlives its reserve if need be. */
struct reserve_job {
    struct env_job job;
    struct disk_reserve *reserve; /* NULL: closed meanwhile */
    struct env *env;
    char *directory, *path, *store_path;
    enum reserve_task what;
    uint64_t bytes;                  /* MAKE */
    uint64_t room, file, store_file; /* found: free, the reserve's size, the store's */
    int status;
    struct err err;
};

struct disk_reserve {
    struct disk_reserve_config config;
    struct reserve_job *job;
    bool is_busy, is_spent;
    uint64_t file;            /* bytes of the reserve, as last seen */
    uint64_t given_back;      /* bytes of it when it was spent */
    uint64_t room;            /* free on the disk, as last seen */
    uint64_t store_file;      /* likewise */
    uint64_t unflushed, used; /* as of the last tick */
    uint64_t looked_us, look_at_us;
    uint64_t admitted;         /* since the tick */
    uint64_t admitted_looked;  /* since the last look began */
    uint64_t admitted_looking; /* of those, before the look under way */
    uint64_t refused_until_us; /* the last refused write counts until then */
    uint64_t refused_usable;   /* the least room since that write */
};

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* --- The job */

static uint64_t file_bytes(struct env *env, const char *path)
{
    struct env_file *file;
    uint64_t size = 0;
    if (env_file_open(env, path, ENV_FILE_READ, &file, NULL) == 0) {
        if (env_file_size(env, file, &size, NULL) != 0) {
            size = 0;
        }
        env_file_close(env, file);
    }
    return size;
}

static int make_file(struct reserve_job *job)
{
    struct env_file *file;
    int status =
        env_file_open(job->env, job->path, ENV_FILE_WRITE | ENV_FILE_CREATE, &file, &job->err);
    if (status != 0) {
        return status;
    }
    status = env_file_resize(job->env, file, job->bytes, &job->err);
    if (status == 0) {
        status = env_file_sync(job->env, file, &job->err);
    }
    env_file_close(job->env, file);
    return status;
}

static void reserve_do(struct reserve_job *job)
{
    job->status = 0;
    if (job->what == RESERVE_REMOVE) {
        job->status = env_file_remove(job->env, job->path, &job->err);
    } else if (job->what == RESERVE_MAKE) {
        job->status = make_file(job);
    }
    job->file = file_bytes(job->env, job->path);
    job->store_file = file_bytes(job->env, job->store_path);
    if (env_dir_room(job->env, job->directory, &job->room, NULL) != 0) {
        job->room = UINT64_MAX;
    }
}

static void reserve_work(struct env_job *job)
{
    reserve_do(container_of(job, struct reserve_job, job));
}

static void job_free(struct reserve_job *job)
{
    mem_free(job->directory);
    mem_free(job->path);
    mem_free(job->store_path);
    mem_free(job);
}

/* --- What it found */

static void found(struct disk_reserve *reserve, const struct reserve_job *job)
{
    reserve->file = job->file;
    reserve->room = job->room;
    reserve->store_file = job->store_file;
    reserve->looked_us = env_now_us(reserve->config.env);
    reserve->look_at_us = reserve->looked_us + LOOK_US;
    reserve->admitted_looked -= reserve->admitted_looking;
    reserve->admitted_looking = 0;
}

static void reserve_done(struct env_job *at)
{
    struct reserve_job *job = container_of(at, struct reserve_job, job);
    struct disk_reserve *reserve = job->reserve;
    if (!reserve) {
        job_free(job);
        return;
    }
    reserve->is_busy = false;
    found(reserve, job);
    if (job->status != 0 && job->what == RESERVE_MAKE && job->status != ERR_DISK_FULL) {
        LOG_WARN(reserve->config.logger, "event=reserve_not_made text=\"%s\"", job->err.text);
    } else if (job->status == 0 && job->what == RESERVE_MAKE && reserve->is_spent) {
        reserve->is_spent = false;
        LOG_INFO(reserve->config.logger,
                 "event=reserve_made bytes=%lu room=%lu writes are admitted again", reserve->file,
                 reserve->room);
    } else if (job->what == RESERVE_REMOVE) {
        LOG_WARN(
            reserve->config.logger,
            "event=reserve_spent room=%lu the disk is full: this node stores no new data until "
            "space is freed; reads and deletes still work",
            reserve->room);
    }
}

static void start(struct disk_reserve *reserve, enum reserve_task what, uint64_t bytes)
{
    CHECK(!reserve->is_busy); /* I1 */
    reserve->is_busy = true;
    reserve->admitted_looking = reserve->admitted_looked;
    reserve->job->what = what;
    reserve->job->bytes = bytes;
    reserve->job->err = (struct err){ 0 };
    reserve->job->job.work = reserve_work;
    reserve->job->job.done = reserve_done;
    env_job_start(reserve->config.env, ENV_JOB_READ, &reserve->job->job);
}

/* --- Open and close */

struct disk_reserve *disk_reserve_open(const struct disk_reserve_config *config)
{
    struct disk_reserve *reserve = MEM_NEW(struct disk_reserve);
    struct reserve_job *job = MEM_NEW(struct reserve_job);
    reserve->config = *config;
    reserve->job = job;
    job->reserve = reserve;
    job->env = config->env;
    job->directory = mem_strdup(config->directory);
    job->path = mem_printf("%s/reserve", config->directory);
    job->store_path = mem_printf("%s/store/data.mdb", config->directory);
    job->what = RESERVE_LOOK;
    reserve_do(job);
    /* Opening may write what was not proven durable into a fresh segment, and makes spare ones. */
    if (job->file > 0 && job->room < 2 * config->segment_bytes) {
        job->what = RESERVE_REMOVE;
        reserve->given_back = job->file;
        reserve_do(job);
        reserve->is_spent = true;
        LOG_WARN(config->logger, "event=reserve_spent room=%lu the disk is nearly full", job->room);
    }
    found(reserve, job);
    reserve->look_at_us = 0; /* it is made with the first tick */
    return reserve;
}

void disk_reserve_close(struct disk_reserve *reserve)
{
    if (reserve->is_busy) {
        reserve->job->reserve = NULL;
    } else {
        job_free(reserve->job);
    }
    mem_free(reserve);
}

/* --- Asking */

/* The room on the disk and inside the store's file, without `stranded` bytes of the latter. */
static uint64_t usable_room(const struct disk_reserve *reserve, uint64_t stranded)
{
    uint64_t inside = reserve->store_file - min_u64(reserve->store_file, reserve->used + stranded);
    uint64_t room = reserve->room;
    if (room > UINT64_MAX / 2) {
        return room;
    }
    return room + inside - inside / 8; /* some pages come back only two transactions later */
}

/* Room for ordinary writes, which leave a segment to the log. */
static uint64_t free_room(const struct disk_reserve *reserve, uint64_t stranded)
{
    uint64_t room = usable_room(reserve, stranded);
    return room > reserve->config.segment_bytes ? room - reserve->config.segment_bytes : 0;
}

bool disk_reserve_refuses(const struct disk_reserve *reserve, uint64_t bytes)
{
    return disk_reserve_refuses_stranded(reserve, bytes, 0);
}

bool disk_reserve_refuses_stranded(const struct disk_reserve *reserve, uint64_t bytes,
                                   uint64_t stranded)
{
    uint64_t in_memory = reserve->unflushed + reserve->admitted + bytes;
    return reserve->is_spent ||
           free_room(reserve, stranded) < 2 * in_memory + reserve->admitted_looked + bytes; /* I2 */
}

int disk_reserve_admit(struct disk_reserve *reserve, uint64_t bytes)
{
    if (disk_reserve_refuses(reserve, bytes)) {
        if (reserve->look_at_us > reserve->looked_us + LOOK_SOON_US) {
            reserve->look_at_us = reserve->looked_us + LOOK_SOON_US;
        }
        return ERR_DISK_FULL;
    }
    disk_reserve_count(reserve, bytes);
    return 0;
}

void disk_reserve_count(struct disk_reserve *reserve, uint64_t bytes)
{
    reserve->admitted += bytes;
    reserve->admitted_looked += bytes;
}

void disk_reserve_note_refusal(struct disk_reserve *reserve)
{
    reserve->refused_until_us = env_now_us(reserve->config.env) + REFUSED_US;
    reserve->refused_usable = usable_room(reserve, 0);
}

/* A disk with room to spare is not full: a burst has outrun a flush, or the store is fragmented. */
bool disk_reserve_has_refused(const struct disk_reserve *reserve)
{
    uint64_t room = usable_room(reserve, 0), freed = room - min_u64(room, reserve->refused_usable);
    return env_now_us(reserve->config.env) < reserve->refused_until_us &&
           freed < reserve->config.segment_bytes / NOTABLE_PART && disk_reserve_spare(reserve) == 0;
}

uint64_t disk_reserve_usable(const struct disk_reserve *reserve)
{
    return usable_room(reserve, 0);
}

static uint64_t margin(const struct disk_reserve *reserve)
{
    return reserve->config.segment_bytes + reserve->config.segment_bytes / 2; /* I4 */
}

uint64_t disk_reserve_spare(const struct disk_reserve *reserve)
{
    return disk_reserve_spare_stranded(reserve, 0);
}

uint64_t disk_reserve_spare_stranded(const struct disk_reserve *reserve, uint64_t stranded)
{
    uint64_t room = reserve->is_spent ? 0 : free_room(reserve, stranded);
    /* Since the last look, the store's file may have grown by more than was admitted. */
    uint64_t file = reserve->used + stranded, grown = file - min_u64(file, reserve->store_file);
    uint64_t unseen = grown > reserve->admitted_looked ? grown : reserve->admitted_looked;
    uint64_t due = 2 * (reserve->unflushed + reserve->admitted) + unseen; /* I2 */
    return room - min_u64(room, due + margin(reserve));
}

bool disk_reserve_lets_log_grow(const struct disk_reserve *reserve)
{
    return reserve->room >= margin(reserve) && free_room(reserve, 0) >= margin(reserve);
}

bool disk_reserve_wants_flush(const struct disk_reserve *reserve)
{
    uint64_t in_memory = reserve->unflushed + reserve->admitted;
    if (in_memory > reserve->config.segment_bytes / NOTABLE_PART &&
        (disk_reserve_spare(reserve) == 0 || reserve->room < in_memory + margin(reserve))) {
        return true;
    }
    return in_memory > 0 && (reserve->is_spent || free_room(reserve, 0) < 4 * in_memory);
}

uint64_t disk_reserve_room(const struct disk_reserve *reserve)
{
    return reserve->room;
}

bool disk_reserve_is_spent(const struct disk_reserve *reserve)
{
    return reserve->is_spent;
}

bool disk_reserve_is_tight(const struct disk_reserve *reserve)
{
    return reserve->is_spent || reserve->room < reserve->file + 2 * reserve->config.segment_bytes;
}

/* --- Time */

/* What the reserve should hold with so much free: all that is wanted, less on a small disk. */
static uint64_t target(const struct disk_reserve *reserve)
{
    uint64_t bytes = reserve->config.bytes,
             free = reserve->room + min_u64(reserve->file, UINT64_MAX / 2);
    uint64_t part = reserve->room > UINT64_MAX / 2 ? bytes : free / SMALL_PART;
    uint64_t scaled = min_u64(bytes, part);
    if (reserve->is_spent && reserve->given_back > 0) {
        return reserve->given_back;
    }
    return scaled > bytes / SMALLEST ? scaled : bytes / SMALLEST;
}

static bool is_room_for(const struct disk_reserve *reserve, uint64_t bytes)
{
    uint64_t more = bytes - min_u64(bytes, reserve->file);
    return reserve->room > UINT64_MAX / 2 ||
           reserve->room >= more + reserve->config.segment_bytes ||
           (reserve->is_spent && free_room(reserve, 0) >= more); /* I3 */
}

void disk_reserve_tick(struct disk_reserve *reserve, uint64_t unflushed, uint64_t store_used,
                       bool is_short)
{
    reserve->unflushed = unflushed;
    reserve->used = store_used;
    reserve->admitted = 0;
    reserve->refused_usable = min_u64(reserve->refused_usable, usable_room(reserve, 0));
    if (reserve->is_busy) {
        return;
    }
    uint64_t wanted = target(reserve);
    bool is_due = env_now_us(reserve->config.env) >= reserve->look_at_us;
    if (is_short && (!reserve->is_spent || reserve->file > 0)) {
        reserve->given_back = reserve->is_spent ? reserve->given_back : reserve->file;
        reserve->is_spent = true;
        start(reserve, RESERVE_REMOVE, 0);
    } else if (is_due && !is_short && is_room_for(reserve, wanted) &&
               (reserve->is_spent || reserve->file < wanted - wanted / 4)) {
        uint64_t possible = reserve->file + min_u64(wanted, reserve->room);
        start(reserve, RESERVE_MAKE, min_u64(wanted, possible));
    } else if (is_due) {
        start(reserve, RESERVE_LOOK, 0);
    }
}

void disk_reserve_flushed(struct disk_reserve *reserve)
{
    /* What was in memory is on the disk now, and not seen there yet. */
    reserve->room -=
        min_u64(reserve->room > UINT64_MAX / 2 ? 0 : reserve->room, reserve->unflushed);
    reserve->look_at_us = reserve->looked_us + LOOK_SOON_US;
}
