/* See deletion_series.h. */
#include "fsformat/deletion_series.h"

#include "base/file_family.h"
#include "base/file_id.h"
#include "base/hlc.h"

enum {
    BUSY_PAUSE_S = 1,
    CLEAR_S = 1,
    NOTED_PAUSE_S = 5,
    CLEANUP_S = 15,
    PAUSE_S = 60,
    DIRECTORY_PAUSE_S = 3600
};

void series_clear(struct deletion_series *series)
{
    hashtab_fini(&series->deleted);
    *series = (struct deletion_series){ 0 };
}

/* A mount that deletes a file also sets the times of its directory and its linked inode. It creates the marker of a
 * directory that has none, before it deletes the last key there. */
bool series_is_write(const struct cairn_log_entry *entry)
{
    bool is_marker = key_is_directory(span_of(entry->key, entry->key_size));
    switch (entry->kind) {
    case CAIRN_LOG_ATTRIBUTES:
        return !is_marker && entry->internal_key_size == 0;
    case CAIRN_LOG_CREATE:
        return !is_marker || entry->other_key_size > 0;
    default:
        return entry->kind != CAIRN_LOG_EXPIRE;
    }
}

static bool has_directory_of(const struct deletion_series *series, struct span key)
{
    return series->directory_size > 0 &&
           span_has_prefix(key, span_of(series->directory, series->directory_size));
}

static bool is_at(const struct deletion_series *series, struct cairn_commit commit)
{
    return series->oldest.time == commit.time && series->oldest.partition == commit.partition;
}

/* A journal comes back by itself. The series must go on to the write that shows it to be cleanup. */
static bool was_restored(const struct deletion_series *series, const struct cairn_log_entry *entry)
{
    const void *time = hashtab_find(&series->deleted, hash_bytes(entry->key, entry->key_size));
    return (uintptr_t)time > entry->commit.time &&
           !series_may_be_cleanup(span_of(entry->key, entry->key_size));
}

static uint64_t allowed_pause_us(const struct deletion_series *series, bool is_in_directory)
{
    uint64_t pause_s = series->follows_other_write ? BUSY_PAUSE_S
                       : is_in_directory           ? DIRECTORY_PAUSE_S
                                                   : PAUSE_S;
    return pause_s * 1000000;
}

bool series_may_reach(const struct deletion_series *series, uint64_t time)
{
    return series->count > 0 && !series->follows_own_write &&
           hlc_to_us(time) + allowed_pause_us(series, series->directory_size > 0) >=
               hlc_to_us(series->oldest.time);
}

bool series_begins_near(const struct deletion_series *series, uint64_t time)
{
    return hlc_to_us(time) + PAUSE_S * UINT64_C(1000000) >= hlc_to_us(series->oldest.time);
}

bool series_ends_at(const struct deletion_series *series, const struct cairn_log_entry *entry,
                    bool is_deletion)
{
    bool is_in_directory = is_deletion
                               ? has_directory_of(series, span_of(entry->key, entry->key_size))
                               : series->directory_size > 0;
    return series->count > 0 && !is_at(series, entry->commit) &&
           (series->follows_own_write || (is_deletion && was_restored(series, entry)) ||
            entry->time_us + allowed_pause_us(series, is_in_directory) < series->oldest_us);
}

/* The list is closed, because each name is a guess that can be wrong for another program. */
bool series_may_be_cleanup(struct span key)
{
    const size_t suffix_size = strlen(".lock");
    return sqlite_file_of(key) != SQLITE_DATABASE || sqlite_is_super_journal(key) ||
           (memmem(key.data, key.size, ".git/", strlen(".git/")) &&
            memcmp(key.data + key.size - suffix_size, ".lock", suffix_size) == 0);
}

static bool are_apart(uint64_t earlier_us, uint64_t later_us)
{
    return earlier_us + CLEAR_S * UINT64_C(1000000) <= later_us;
}

static bool is_log_of_deleted_database(const struct deletion_series *series, struct span key)
{
    size_t suffix_size =
        sqlite_is_super_journal(key) ? strlen("-mj123456789") : sqlite_suffix_size(key);
    return suffix_size > 0 && !sqlite_has_suffix(key, SQLITE_SHM) &&
           hashtab_find(&series->deleted, hash_bytes(key.data, key.size - suffix_size));
}

/* Keeps the oldest log that no pause separates from the other deletions, or else the newest. */
static void note_cleanup(struct deletion_series *series, const struct cairn_log_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    struct series_log *log = &series->log;
    if (sqlite_has_suffix(key, SQLITE_WAL)) {
        series->after_cleanup.database_hash =
            hash_bytes(key.data, key.size - sqlite_suffix_size(key));
    }
    if ((log->key_size == 0 || !series->has_cleanup_pause) && key.size <= sizeof log->key &&
        is_log_of_deleted_database(series, key)) {
        log->commit = entry->commit;
        log->time_us = entry->time_us;
        log->precedes_pause = series->has_cleanup_pause;
        log->key_size = key.size;
        memcpy(log->key, key.data, key.size);
    }
}

void series_add(struct deletion_series *series, const struct cairn_log_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    if (!is_at(series, entry->commit)) {
        if (series->pause.length_us == 0 &&
            entry->time_us + NOTED_PAUSE_S * UINT64_C(1000000) < series->oldest_us) {
            series->pause = (struct series_pause){ series->oldest_us - entry->time_us,
                                                   series->count, series->oldest };
        }
        if (series->count > 0 && series->outside_time == 0 && !has_directory_of(series, key)) {
            series->outside_time = entry->commit.time;
        }
        series->transactions++;
        series->follows_other_write = false;
    }
    hashtab_put(&series->deleted, hash_bytes(key.data, key.size),
                (void *)(uintptr_t)entry->commit.time);
    series->count++;
    series->has_cleanup_pause |= are_apart(entry->time_us, series->oldest_us);
    series->oldest = entry->commit;
    series->oldest_us = entry->time_us;
    if (series->count == 1 || !series_may_be_cleanup(key)) {
        series->after_cleanup = (struct series_start){ series->count, series->transactions,
                                                       series->oldest, series->oldest_us, 0 };
        series->log.key_size = 0;
        series->has_cleanup_pause = false;
    } else if (entry->old_size > 0) {
        note_cleanup(series, entry);
    }
    if (key_is_directory(key) && entry->other_key_size == 0 &&
        key.size <= sizeof series->directory && !has_directory_of(series, key)) {
        memcpy(series->directory, key.data, key.size);
        series->directory_size = key.size;
    }
}

/* A -wal file has the only copy of some commits, unless the write was its checkpoint. A commit
 * writes the database last, so a log that was written last belongs to no finished one. */
static void drop_cleanup(struct deletion_series *series, const struct cairn_log_entry *write)
{
    const struct series_start *start = &series->after_cleanup;
    const struct series_log *log = &series->log;
    bool is_doubtful =
        log->key_size > 0 && (!log->precedes_pause || are_apart(write->time_us, log->time_us));
    if (is_doubtful &&
        span_equal(span_of(write->key, write->key_size), span_of(log->key, log->key_size))) {
        return;
    }
    if (write->time_us + CLEANUP_S * UINT64_C(1000000) >= series->oldest_us &&
        (start->database_hash == 0 ||
         start->database_hash == hash_bytes(write->key, write->key_size))) {
        series->may_lack_log = is_doubtful && log->commit.time < start->oldest.time;
        series->count = start->count;
        series->transactions = start->transactions;
        series->oldest = start->oldest;
        series->oldest_us = start->oldest_us;
        if (series->pause.later_count >= series->count) {
            series->pause = (struct series_pause){ 0 };
        }
    }
}

void series_note_write(struct deletion_series *series, const struct cairn_log_entry *entry,
                       bool is_own)
{
    if (is_own && !series->follows_own_write) {
        drop_cleanup(series, entry);
    }
    series->follows_own_write |= series->count > 0 && is_own;
    series->follows_other_write |= series->count > 0 && !is_own;
}
