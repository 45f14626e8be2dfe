/* Writes the payloads of chunks to files of their own, which the store later hard-links. A chunk is
 * thus written to the disk once (store/large/chunk_files.h).
 *
 *   log_append -> held -> a writer: create, write, sync, sync the directory -> pending -> a batch
 *
 * The file is GROUP-REPLICA-INDEX-TERM.chunk in the log's directory, and begins with the payload.
 * The entry's record has FORMAT_LOG_HAS_FILE, the payload's size and checksum, and no bytes.
 *
 * Invariants
 *   F1  A file and its name are durable before its record enters a batch.
 *   F2  A group's entries reach the segments in order. So entries behind a held one are held too.
 *       Other groups do not wait, nor do records that are not entries (I6 in log.c).
 *   F3  A file is removed only when the log on disk no longer names it, and after the reads that
 *       began before that. Removals and reads share one thread.
 *   F4  A file is never rewritten, because the store may share it. If a file cannot be created, for
 *       whatever reason, the payload goes into the segment. So does a payload that fills a hole.
 *
 * Zeroes pad the file to a multiple of 4 KiB. There are four writers, and up to four files that
 * wait share the sync of the directory. Files are written past the page cache, which takes less
 * than half of the CPU time. The first read of a chunk after its flush therefore goes to the disk.
 * A start reads the log's files, as it reads the segments, and removes those that no record names.
 * A start, or a read for another replica, finds a damaged file. Its entry is then a hole.
 *
 * No file is created if at most 256 inodes are free, or if less than two log segments would stay
 * free. The store follows the same rule, but lack of space does not keep it from linking a file
 * that the log has. chunk_files_refused counts the refusals of both. If the disk fails a write or a
 * sync, the node stops, as for any other file.
 *
 * Thread: the loop, except for write_work and remove_work. */
#include "log/log_private.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/level_stored.h"
#include "env/whole_file.h"

#define SUFFIX ".chunk"

enum { REMOVE_FILES = 16 }; /* in one job, so that reads wait little */

struct dead_file {
    struct list link;
    struct log_file_name name;
    uint64_t until;
};

void log_file_path(char out[LOG_PATH_BYTES], const char *directory,
                   const struct log_file_name *name)
{
    int size = snprintf(out, LOG_PATH_BYTES, "%s/%u-%" PRIu64 "-%" PRIu64 "-%" PRIu64 SUFFIX,
                        directory, name->group, name->replica, name->index, name->term);
    CHECK(size > 0 && size < LOG_PATH_BYTES);
}

static struct log_pending *held_at(const struct log *log, size_t i)
{
    return &log->held.items[log->held.first + i];
}

/* --- Dead files (F3) */

static void add_dead(struct log *log, const struct log_file_name *name, uint64_t until)
{
    struct dead_file *file = MEM_NEW(struct dead_file);
    file->name = *name;
    file->until = until;
    list_append(&log->files.dead, &file->link);
}

void log_files_drop(struct log *log, const struct log_group *group, uint64_t index, uint64_t term,
                    uint64_t until)
{
    add_dead(log, &(struct log_file_name){ group->number, group->replica, index, term }, until);
}

static bool is_superseded(const struct log *log, const struct list *link)
{
    const struct dead_file *file = container_of(link, struct dead_file, link);
    const struct log_group *group = log_group_find(log, file->name.group);
    return group->durable_index >= file->until || group->replica != file->name.replica;
}

bool log_files_await_batch(const struct log *log)
{
    LIST_FOR(link, &log->files.dead)
    {
        if (is_superseded(log, link)) {
            return true;
        }
    }
    return false;
}

void log_files_doom(struct log *log)
{
    if (log->pending.others > 0) {
        return; /* a cut may still wait */
    }
    LIST_FOR_SAFE(link, &log->files.dead)
    {
        if (is_superseded(log, link)) {
            list_remove(link);
            list_append(&log->files.doomed, link);
        }
    }
}

static void move_files(struct list *to, struct list *from, size_t count)
{
    for (; count > 0 && !list_is_empty(from); count--) {
        list_append(to, list_take_first(from));
    }
}

static void free_files(struct list *files)
{
    while (!list_is_empty(files)) {
        mem_free(container_of(list_take_first(files), struct dead_file, link));
    }
}

void log_files_settle(struct log *log)
{
    move_files(&log->files.removable, &log->files.doomed, SIZE_MAX);
}

/* A file that stays, or comes back after a power loss, is an orphan at the next start. */
static void remove_work(struct env_job *job)
{
    struct log *log = container_of(job, struct log, files.remover);
    LIST_FOR(link, &log->files.removing)
    {
        char path[LOG_PATH_BYTES];
        log_file_path(path, log->directory, &container_of(link, struct dead_file, link)->name);
        (void)env_file_remove(log->config.env, path, NULL);
    }
}

static void remove_done(struct env_job *job)
{
    struct log *log = container_of(job, struct log, files.remover);
    free_files(&log->files.removing);
    log_files_step(log);
    log_close_step(log);
}

/* --- Writing */

static bool wants_file(const struct log *log, const struct blob *payload)
{
    const struct log_config *config = &log->config;
    return config->level >= LEVEL_0_4 && config->wants_file &&
           config->wants_file(config->ctx, payload);
}

void log_files_queue(struct log *log, struct log_pending *record)
{
    if (wants_file(log, record->payload)) {
        record->filing = LOG_FILING_WANTED;
        record->group->is_held = true;
        env_defer(log->config.env, &log->task); /* also while a batch is in flight */
    }
    log_pending_add(record->group->is_held ? &log->held : &log->pending, record); /* F2 */
}

void log_files_release(struct log *log)
{
    for (size_t i = 0; i < log->held.count; i++) {
        held_at(log, i)->group->is_held = false;
    }
    for (size_t left = log->held.count; left > 0; left--) {
        struct log_pending record = log_pending_take(&log->held);
        record.filing =
            log->is_closing && !log_files_are_busy(log) ? LOG_FILING_NONE : record.filing;
        record.group->is_held |= record.filing != LOG_FILING_NONE; /* F1, F2 */
        log_pending_add(record.group->is_held ? &log->held : &log->pending, &record);
        blob_unref(record.payload);
    }
}

/* The margin leaves room for the segments in which deletes are logged. */
static int write_one(const struct log *log, struct log_write *write, struct err *err)
{
    struct env *env = log->config.env;
    const struct blob *payload = write->payload;
    char path[LOG_PATH_BYTES];
    write->crc = payload->is_summed ? payload->crc : hash_crc32c(0, payload->data, payload->size);
    log_file_path(path, log->directory, &write->name);
    return whole_file_has_room(env, log->directory,
                               payload->size + LOG_SPARES * log->config.segment_bytes)
               ? whole_file_write(env, path, blob_span(payload), err)
               : ERR_DISK_FULL;
}

static void write_work(struct env_job *job)
{
    struct log_writer *writer = container_of(job, struct log_writer, job);
    const struct log *log = writer->log;
    bool has_written = false;
    for (size_t i = 0; i < writer->count; i++) {
        struct err err;
        writer->writes[i].status = write_one(log, &writer->writes[i], &err);
        has_written |= writer->writes[i].status == 0;
        if (writer->writes[i].status == ERR_IO) {
            writer->err = err;
            return;
        }
    }
    int status = has_written ? env_dir_sync(log->config.env, log->directory, &writer->err) : 0;
    for (size_t i = 0; i < writer->count && status != 0; i++) { /* F1 */
        writer->writes[i].status = status;
    }
}

/* The record is missing if its group's log was reset meanwhile. */
static void finish_write(struct log *log, const struct log_write *write)
{
    bool is_written = write->status == 0;
    log->stats.files += is_written;
    log->stats.files_refused += !is_written;
    log->stats.bytes += is_written ? write->payload->size : 0;
    for (size_t i = 0; i < log->held.count; i++) {
        struct log_pending *record = held_at(log, i);
        if (record->old_at != write->serial) {
            continue;
        }
        record->filing = LOG_FILING_NONE; /* F4, unless it is written */
        if (is_written) {
            record->is_filed = true;
            record->size = write->payload->size;
            record->crc = write->crc;
            log->held.bytes -= record->size;
            blob_unref(record->payload);
            record->payload = NULL;
        }
        return;
    }
    if (is_written) {
        add_dead(log, &write->name, 0);
    }
}

static void writer_clear(struct log_writer *writer)
{
    while (writer->count > 0) {
        blob_unref(writer->writes[--writer->count].payload);
    }
}

static void write_done(struct env_job *job)
{
    struct log_writer *writer = container_of(job, struct log_writer, job);
    struct log *log = writer->log;
    log->is_telling = true;
    for (size_t i = 0; i < writer->count; i++) {
        if (writer->writes[i].status == ERR_IO) {
            log_fail(log, &writer->err);
        }
        finish_write(log, &writer->writes[i]);
    }
    writer_clear(writer);
    log_files_release(log);
    log_files_step(log);
    log_schedule(log);
    log->is_telling = false;
    log_close_step(log);
}

/* Gives the writer the oldest `count` records that want a file. */
static void writer_start(struct log *log, size_t thread, size_t count)
{
    struct log_writer *writer = &log->files.writers[thread];
    for (size_t i = 0; writer->count < count; i++) {
        CHECK(i < log->held.count);
        struct log_pending *record = held_at(log, i);
        if (record->filing == LOG_FILING_WANTED) {
            record->filing = LOG_FILING_STARTED;
            writer->writes[writer->count++] = (struct log_write){
                .name = { record->group->number, record->group->replica, record->index,
                          record->term },
                .payload = blob_ref(record->payload),
                .serial = record->old_at,
                .status = ERR_IO,
            };
        }
    }
    writer->begun_us = env_now_us(log->config.env);
    env_job_start(log->config.env, (enum env_job_class)(ENV_JOB_FILE + thread), &writer->job);
}

void log_files_step(struct log *log)
{
    struct log_files *files = &log->files;
    if (log->is_failed || log->is_closing || log->is_suspended) {
        return;
    }
    size_t wanted = 0;
    for (size_t i = 0; i < log->held.count; i++) {
        wanted += held_at(log, i)->filing == LOG_FILING_WANTED;
    }
    size_t share = (wanted + ENV_FILE_THREADS - 1) / ENV_FILE_THREADS;
    share = share < LOG_WRITER_FILES ? share : LOG_WRITER_FILES;
    for (size_t i = 0; i < ENV_FILE_THREADS && wanted > 0; i++) {
        if (files->writers[i].count == 0) {
            writer_start(log, i, share < wanted ? share : wanted);
            wanted -= files->writers[i].count;
        }
    }
    if (list_is_empty(&files->removing) && !list_is_empty(&files->removable)) {
        move_files(&files->removing, &files->removable, REMOVE_FILES);
        env_job_start(log->config.env, ENV_JOB_READ, &files->remover); /* F3 */
    }
}

bool log_files_are_busy(const struct log *log)
{
    bool is_busy = !list_is_empty(&log->files.removing);
    for (size_t i = 0; i < ENV_FILE_THREADS; i++) {
        is_busy |= log->files.writers[i].count > 0;
    }
    return is_busy;
}

bool log_files_hold_replacement(const struct log *log)
{
    bool is_found = false;
    for (size_t i = 0; i < log->held.count; i++) {
        is_found |= held_at(log, i)->replaces;
    }
    return is_found;
}

uint64_t log_files_age_us(const struct log *log)
{
    uint64_t oldest_us = 0;
    for (size_t i = 0; i < ENV_FILE_THREADS; i++) {
        const struct log_writer *writer = &log->files.writers[i];
        uint64_t age_us = writer->count > 0 ? env_now_us(log->config.env) - writer->begun_us : 0;
        oldest_us = age_us > oldest_us ? age_us : oldest_us;
    }
    return oldest_us;
}

/* --- Reading */

int log_file_read(const struct log *log, const struct log_file_name *name,
                  const struct log_place *place, uint8_t *out, struct err *err)
{
    char path[LOG_PATH_BYTES];
    log_file_path(path, log->directory, name);
    int status = whole_file_read(log->config.env, path, 0, out, place->size, err);
    if (status == 0 && hash_crc32c(0, out, place->size) != place->crc) {
        return err_set(err, ERR_CORRUPT, "%s fails its checksum", path);
    }
    return status;
}

/* Returns the slot of a durable entry that has a file, and sets its path. Otherwise NULL. */
static const struct log_slot *find_file(const struct log *log, uint32_t group_number,
                                        uint64_t index, char path[LOG_PATH_BYTES])
{
    const struct log_group *group = log_group_find(log, group_number);
    if (!group || !log_index_has(&group->index, index) ||
        !log_index_at(&group->index, index)->is_filed) {
        return NULL;
    }
    struct log_file_name name = { group_number, group->replica, index,
                                  log_index_term(&group->index, index) };
    log_file_path(path, log->directory, &name);
    return log_index_at(&group->index, index);
}

char *log_find_file(const struct log *log, uint32_t group, uint64_t index,
                    const struct blob *payload)
{
    char path[LOG_PATH_BYTES];
    const struct log_slot *slot = find_file(log, group, index, path);
    bool is_same = slot && !slot->is_hole && slot->size == payload->size &&
                   (!payload->is_summed || slot->crc == payload->crc);
    return is_same ? mem_strdup(path) : NULL;
}

/* --- Start and end */

static void remove_if_orphan(void *ctx, const char *name)
{
    const struct log *log = ctx;
    const char *suffix = strrchr(name, '.');
    const char *replica = strchr(name, '-');
    const char *index = replica ? strchr(replica + 1, '-') : NULL;
    if (!index || !suffix || strcmp(suffix, SUFFIX) != 0) {
        return;
    }
    char live[LOG_PATH_BYTES];
    char *path = mem_printf("%s/%s", log->directory, name);
    if (!find_file(log, (uint32_t)strtoul(name, NULL, 10), strtoull(index + 1, NULL, 10), live) ||
        strcmp(live, path) != 0) {
        (void)env_file_remove(log->config.env, path, NULL);
    }
    mem_free(path);
}

int log_files_remove_orphans(struct log *log, struct err *err)
{
    return env_dir_list(log->config.env, log->directory, remove_if_orphan, log, err);
}

void log_files_init(struct log *log)
{
    struct log_files *files = &log->files;
    for (size_t i = 0; i < ENV_FILE_THREADS; i++) {
        files->writers[i] =
            (struct log_writer){ .job = { .work = write_work, .done = write_done }, .log = log };
    }
    files->remover = (struct env_job){ .work = remove_work, .done = remove_done };
    list_init(&files->dead);
    list_init(&files->doomed);
    list_init(&files->removable);
    list_init(&files->removing);
}

void log_files_fini(struct log *log)
{
    struct log_files *files = &log->files;
    for (size_t i = 0; i < ENV_FILE_THREADS; i++) {
        writer_clear(&files->writers[i]);
    }
    free_files(&files->dead);
    free_files(&files->doomed);
    free_files(&files->removable);
    free_files(&files->removing);
}
