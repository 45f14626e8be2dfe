/* Measures the space in LMDB's file, and keeps fragmentation from stopping flushes.
 *
 * A value that is larger than a page needs a run of adjacent pages; a chunk of a large value needs
 * 257. Free pages that lie in shorter runs are *stranded* for that value, so LMDB appends it to the
 * file. Two rules deal with that (I11 in store_private.h):
 *
 * - Admission counts the pages that are stranded for a write as used. A write that could only go
 *   beyond --map-bytes is refused, and smaller ones continue.
 * - If a flush or a stage finds the map full all the same, the map grows by the free pages of the
 *   file. Admission cannot prevent that case: a follower's file may be more fragmented than its
 *   primary's, and an old log can have such writes.
 *
 * Thread: the store_measure functions run on the flush thread once the store is open; all others
 * run on the loop. */
#include "store/store_private.h"

#include "base/check.h"
#include "store/store_layout.h"

enum {
    /* The longest run that is measured: the largest log entry in the smallest pages. */
    RUN_PAGES_MAX = LIMIT_ENTRY_BYTES / 4096 + 2,
    /* Runs are not measured while the file can grow by this many full overlays. */
    AMPLE_OVERLAYS = 4,
};

struct store_gaps {
    uint64_t file_bytes, free_pages;
    /* By length n: how many values of n pages fit into the free runs. */
    uint64_t values[RUN_PAGES_MAX + 1];
};

static uint64_t less(uint64_t bytes, uint64_t by)
{
    return bytes > by ? bytes - by : 0;
}

static uint64_t file_pages(MDB_env *env)
{
    MDB_envinfo info;
    mdb_env_info(env, &info);
    return info.me_last_pgno + 1;
}

static uint64_t page_bytes_of(MDB_env *env)
{
    MDB_stat stat;
    mdb_env_stat(env, &stat);
    return stat.ms_psize;
}

uint64_t store_file_bytes(const struct store *store)
{
    return file_pages(store->env) * store->map.page_bytes;
}

/* --- Measuring */

struct free_walk {
    uint64_t pinned_from; /* LMDB reuses only what was freed before the oldest open state */
    uint64_t *bitmap;     /* if set, gets a bit for each free page below `pages` */
    uint64_t pages;
    uint64_t free_pages, pinned_pages;
};

static void note_free_record(struct free_walk *walk, MDB_val key, MDB_val value)
{
    const uint8_t *numbers = value.mv_data;
    uint64_t slots = value.mv_size / PAGE_NUMBER_BYTES;
    if (slots == 0 || key.mv_size != sizeof(uint64_t)) {
        return; /* damaged: its pages count as used */
    }
    uint64_t count = get_u64(numbers) < slots ? get_u64(numbers) : slots - 1;
    walk->free_pages += count;
    walk->pinned_pages += get_u64(key.mv_data) >= walk->pinned_from ? count : 0;
    for (uint64_t i = 1; walk->bitmap && i <= count; i++) {
        uint64_t page = get_u64(numbers + i * PAGE_NUMBER_BYTES);
        if (page < walk->pages) {
            walk->bitmap[page / 64] |= 1ULL << page % 64;
        }
    }
}

/* Returns LMDB's code. */
static int walk_free_list(MDB_txn *measurer, struct free_walk *walk)
{
    MDB_cursor *cursor;
    int rc = mdb_txn_renew(measurer);
    if (rc != 0) {
        return rc;
    }
    rc = mdb_cursor_open(measurer, FREE_LIST, &cursor);
    if (rc == 0) {
        MDB_val key, value;
        while ((rc = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)) == 0) {
            note_free_record(walk, key, value);
        }
        mdb_cursor_close(cursor);
    }
    mdb_txn_reset(measurer);
    return rc == MDB_NOTFOUND ? 0 : rc;
}

int store_measure_used(MDB_txn *measurer, uint64_t pinned_from, uint64_t *used_bytes,
                       uint64_t *pinned_bytes)
{
    MDB_env *env = mdb_txn_env(measurer);
    struct free_walk walk = { .pinned_from = pinned_from, .pages = file_pages(env) };
    int rc = walk_free_list(measurer, &walk);
    if (rc == 0) {
        *used_bytes = less(walk.pages, walk.free_pages) * page_bytes_of(env);
        *pinned_bytes = walk.pinned_pages * page_bytes_of(env);
    }
    return rc;
}

static void note_run(struct store_gaps *gaps, uint64_t pages)
{
    gaps->free_pages += pages;
    for (uint64_t length = 1; length <= pages && length <= RUN_PAGES_MAX; length++) {
        gaps->values[length] += pages / length;
    }
}

static void count_runs(const struct free_walk *walk, struct store_gaps *gaps)
{
    uint64_t run = 0;
    for (uint64_t page = 0; page < walk->pages; page++) {
        uint64_t rest = walk->bitmap[page / 64] >> page % 64;
        if (rest & 1) {
            run++;
            continue;
        }
        note_run(gaps, run);
        run = 0;
        page |= rest == 0 ? 63 : 0; /* the rest of this word has no free page */
    }
    note_run(gaps, run);
}

static bool can_file_grow_amply(MDB_env *lmdb, const struct store_limits *limits)
{
    uint64_t ample = AMPLE_OVERLAYS * limits->overlay_bytes, disk_room;
    return less(limits->map_bytes, file_pages(lmdb) * page_bytes_of(lmdb)) >= ample &&
           env_dir_room(limits->env, limits->directory, &disk_room, NULL) == 0 &&
           disk_room >= ample;
}

struct store_limits store_limits(const struct store *store)
{
    const struct store_config *config = &store->config;
    return (struct store_limits){
        .env = config->env,
        .directory = config->directory,
        .map_bytes =
            config->map_bytes > config->quota_bytes ? config->map_bytes : config->quota_bytes,
        .overlay_bytes = config->overlay_bytes_max,
    };
}

struct store_gaps *store_measure_gaps(MDB_txn *measurer, const struct store_limits *limits)
{
    MDB_env *lmdb = mdb_txn_env(measurer);
    if (can_file_grow_amply(lmdb, limits)) {
        return NULL;
    }
    struct free_walk walk = { .pinned_from = UINT64_MAX, .pages = file_pages(lmdb) };
    struct store_gaps *gaps = MEM_TRY_NEW(NULL, struct store_gaps);
    walk.bitmap = mem_try_zalloc(NULL, (walk.pages / 64 + 1) * sizeof *walk.bitmap);
    if (gaps && walk.bitmap && walk_free_list(measurer, &walk) == 0) {
        gaps->file_bytes = walk.pages * page_bytes_of(lmdb);
        count_runs(&walk, gaps);
    } else {
        mem_free(gaps);
        gaps = NULL;
    }
    mem_free(walk.bitmap);
    return gaps;
}

/* --- Admission */

uint64_t store_stranded_bytes(const struct store *store, size_t bytes)
{
    const struct store_gaps *gaps = store->gaps;
    uint64_t page_bytes = store->map.page_bytes;
    if (!gaps || PAGE_HEADER_BYTES + bytes <= page_bytes) {
        return 0;
    }
    uint64_t length = layout_value_pages(bytes, page_bytes);
    length = length < RUN_PAGES_MAX ? length : RUN_PAGES_MAX;
    CHECK(gaps->values[length] * length <= gaps->free_pages);
    uint64_t stranded = (gaps->free_pages - gaps->values[length] * length) * page_bytes;
    /* Other jobs may have filled free pages since they were measured. */
    uint64_t free_bytes = less(gaps->file_bytes, store->stats.used_bytes);
    return stranded < free_bytes ? stranded : free_bytes;
}

int store_admit_adjacent(const struct store *store, size_t bytes)
{
    uint64_t stranded = store_stranded_bytes(store, bytes);
    if (stranded == 0) {
        return 0;
    }
    uint64_t limit = store_limits(store).map_bytes;
    limit = store->gaps->file_bytes > limit ? store->gaps->file_bytes : limit;
    uint64_t total = less(store_total_bytes(store), store->due_bytes + store->staged_bytes);
    return total + stranded + bytes > limit ? ERR_STORE_FULL : 0;
}

/* --- Growing the map */

/* LMDB may move its map only while no transaction of this process is active. */
static bool is_map_idle(const struct store *store)
{
    return list_is_empty(&store->jobs) && list_is_empty(&store->images) && !store->scrub &&
           !store->compaction && !store->has_lent && store->cursors == 0;
}

int store_grow_map(struct store *store, struct err *err)
{
    MDB_envinfo info;
    CHECK(is_map_idle(store));
    mdb_env_info(store->env, &info);
    uint64_t free_bytes = less(store_file_bytes(store), store->stats.used_bytes);
    uint64_t wanted = store->config.map_bytes + store->config.spare_bytes + free_bytes;
    /* A failed resize leaves LMDB without a map, so the address space is tested first. */
    if (wanted <= info.me_mapsize || !env_can_map(store->config.env, wanted - info.me_mapsize)) {
        return 0;
    }
    store_reader_reset(store);
    int rc = mdb_env_set_mapsize(store->env, wanted);
    if (rc != 0) {
        return store_lmdb_error(err, rc, "enlarging the store's map");
    }
    LOG_INFO(store->logger,
             "event=store_map_grown map_bytes=%llu free_bytes=%llu the store's file may exceed "
             "--map-bytes by its free space",
             (unsigned long long)wanted, (unsigned long long)free_bytes);
    return store_find_map(store, err);
}

bool store_grow_map_if_wanted(struct store *store)
{
    struct err err;
    if (!store->wants_larger_map || !is_map_idle(store)) {
        return true;
    }
    store->wants_larger_map = false;
    if (store_grow_map(store, &err) != 0) {
        LOG_ERROR(store->logger, "store: %s", err.text);
        store->config.on_failure(store->config.ctx, &err);
        return false;
    }
    return true;
}
