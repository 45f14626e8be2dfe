/* See convert.h. A conversion has three phases:
 *
 *   list     scan the keys
 *   measure  read each key's metadata, and the reference of a large file for its tail
 *   convert  rewrite the chosen files
 *
 * A node reads and verifies a whole record to return its metadata. In a scan it would do that for
 * many files at once, and stop answering if they are not in its page cache.
 *
 * It chooses the files that free the most bytes, so as few as possible change. It spares the newest
 * ones, which are the most likely to be open, because a converted file is slower to write in place.
 * */
#include "convert.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/reference.h"
#include "client/file_access.h"
#include "client/large/content_local.h"
#include "fuse/inode/meta.h"
#include "fuse/op/errors.h"

enum {
    JOBS_MAX = 16,
    JOBS_BYTES = 16 << 20, /* no further job starts while the running ones have read so much */
    GAIN_BYTES_MIN = 128,
};

/* A key. Its other fields are 0 until it is measured. */
struct candidate {
    uint64_t time_us;
    uint64_t bytes; /* of its record's value */
    uint64_t gain;  /* by how much a conversion shortens that */
    bool is_spared;
    size_t key_size;
    uint8_t key[];
};

/* The work on one file. */
struct job {
    struct conversion *conversion;
    struct candidate *file; /* NULL: the job is free */
    uint64_t read_id;       /* 0 unless the read is in flight */
    struct cairn_meta meta;
    struct cairn_content *content;
};

struct conversion {
    struct op *op;
    size_t keys_max;
    uint64_t bytes, bytes_max; /* of all keys and records, as far as they are measured */
    struct cairn_scan *scan;
    struct candidate **files;
    size_t count, capacity;
    bool is_measured;
    size_t next, end; /* the files that this phase has still to start */
    struct job jobs[JOBS_MAX];
    size_t running;
    uint64_t running_bytes;
    bool is_advancing;
    int error;
};

static void advance(struct conversion *self);

/* --- One file */

static void end_job(struct job *job, int status)
{
    struct conversion *self = job->conversion;
    bool has_changed = status == CAIRN_NOT_FOUND || status == CAIRN_CONDITION_FAILED ||
                       status == CAIRN_LINKED || status == CAIRN_ABORTED ||
                       status == CAIRN_SNAPSHOT_LOST;
    self->error = self->error != 0 || has_changed ? self->error : data_errno(status);
    self->running--;
    self->running_bytes -= self->is_measured ? job->file->bytes : 0;
    cairn_content_close(job->content);
    *job = (struct job){ .conversion = self };
    advance(self);
}

static void stored(void *arg, struct cairn_result *result)
{
    end_job(arg, result->status);
}

/* A put keeps the mode, the owner and the flags that it does not set. */
static int submit_put(struct job *job)
{
    struct op *op = job->conversion->op;
    const struct cairn_attributes *old = &job->meta.attributes;
    struct claim claim;
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .condition = CAIRN_IF_VERSION,
        .version = job->meta.version,
        .id = cairn_file_id(job->file->key, job->file->key_size, &job->meta),
        .attributes = { .mask = CAIRN_ATTR_MTIME | (old->mask & CAIRN_ATTR_EXPIRES),
                        .mtime_us = meta_mtime_us(&job->meta),
                        .expires_at_us = old->expires_at_us },
        .ctime_us = meta_ctime_us(&job->meta),
        .claim = claim_make(&claim, op->mount, op->uid, op_label(op)),
        .timeout_ms = op->mount->timeout_ms,
    };
    meta_describe_change(op->mount->cairn, &put.attributes, &job->meta, META_SAME,
                         meta_is_unfinished(&job->meta));
    write_guard_use(op->mount->cairn, &op->guard);
    int status = cairn_content_submit(job->content, &put, stored, job);
    write_guard_use(op->mount->cairn, NULL);
    return status;
}

static void store(void *arg)
{
    struct job *job = arg;
    int status = content_local_convert(job->content);
    if (status == CAIRN_BUSY) {
        cairn_content_fetch(job->content, store, job);
        return;
    }
    status = status != 0 ? status : submit_put(job);
    if (status != 0) {
        end_job(job, status);
    }
}

/* Returns by how much a conversion would shorten the record. Mounts read the value of a symbolic
 * link or a device only from its record. */
static uint64_t gain_of(const struct cairn_meta *meta, uint64_t record_bytes)
{
    uint64_t pieces = (meta->size + CHUNK_BYTES - 1) / CHUNK_BYTES;
    uint64_t converted = REFERENCE_HEAD_BYTES + pieces * REFERENCE_PIECE_BYTES;
    bool is_regular = !meta_is_name(meta) && meta_type(meta) == 0 && !key_is_marker(meta);
    return is_regular && record_bytes >= converted + GAIN_BYTES_MIN ? record_bytes - converted : 0;
}

static void start_read(struct job *job, enum cairn_verb verb);

static void measure(struct job *job, const struct cairn_result *result)
{
    struct candidate *file = job->file;
    const struct cairn_meta *meta = &result->meta;
    bool is_large = meta->attributes.form == CAIRN_LARGE;
    if (is_large && result->value_size == 0) {
        start_read(job, CAIRN_GET);
        return;
    }
    file->time_us = meta->time_us;
    file->bytes = is_large ? result->value_size : meta_is_name(meta) ? 0 : meta->size;
    file->gain = gain_of(meta, file->bytes);
    job->conversion->bytes += file->bytes;
    end_job(job, 0);
}

static void file_read(void *arg, struct cairn_result *result)
{
    struct job *job = arg;
    struct conversion *self = job->conversion;
    int status = result->status;
    job->read_id = 0;
    if (status == 0 && self->error == 0 && !self->is_measured) {
        measure(job, result);
        return;
    }
    if (status == 0 && self->error == 0 && gain_of(&result->meta, result->value_size) > 0) {
        job->meta = result->meta;
        status = cairn_content_open(self->op->mount->cairn, job->file->key, job->file->key_size,
                                    result, &job->content);
    }
    if (job->content != NULL) {
        store(job);
    } else {
        end_job(job, status);
    }
}

static void start_read(struct job *job, enum cairn_verb verb)
{
    struct mount *mount = job->conversion->op->mount;
    struct cairn_request get = { .verb = verb,
                                 .key = job->file->key,
                                 .key_size = job->file->key_size,
                                 .attributes.form = CAIRN_NAME,
                                 .timeout_ms = mount->timeout_ms };
    int status = cairn_submit(mount->cairn, &get, file_read, job, &job->read_id);
    if (status != 0) {
        end_job(job, status);
    } else {
        file_access_note_size(mount->cairn, job->read_id, job->file->bytes);
    }
}

static void start_job(struct conversion *self, struct candidate *file)
{
    struct job *job = self->jobs;
    while (job->file != NULL) {
        job++;
    }
    *job = (struct job){ .conversion = self, .file = file };
    self->running++;
    self->running_bytes += file->bytes;
    start_read(job, self->is_measured ? CAIRN_GET : CAIRN_GET_META);
}

/* --- Choosing the files */

static int compare_newest_first(const void *left, const void *right)
{
    const struct candidate *a = *(struct candidate *const *)left;
    const struct candidate *b = *(struct candidate *const *)right;
    return (a->time_us < b->time_us) - (a->time_us > b->time_us);
}

static int compare_for_converting(const void *left, const void *right)
{
    const struct candidate *a = *(struct candidate *const *)left;
    const struct candidate *b = *(struct candidate *const *)right;
    int order = (int)a->is_spared - (int)b->is_spared;
    order = order != 0 ? order : (a->gain < b->gain) - (a->gain > b->gain);
    return order != 0 ? order : compare_newest_first(right, left);
}

/* Puts the files to convert first, and sets `end` after them. Returns 0 or EFBIG. */
static int choose(struct conversion *self)
{
    uint64_t spared = 0, bytes = self->bytes, quarter = self->bytes_max / 4;
    if (self->count > 0) {
        qsort(self->files, self->count, sizeof(struct candidate *), compare_newest_first);
        for (size_t i = 0; i < self->count; i++) {
            spared += self->files[i]->gain;
            self->files[i]->is_spared = spared <= quarter;
        }
        qsort(self->files, self->count, sizeof(struct candidate *), compare_for_converting);
    }
    self->next = self->end = 0;
    for (; self->end < self->count && bytes > 3 * quarter; self->end++) {
        bytes -= self->files[self->end]->gain;
    }
    return bytes > self->bytes_max ? EFBIG : 0;
}

/* --- The phases */

static void finish(struct conversion *self)
{
    struct op *op = self->op;
    int error = self->error;
    CHECK(self->running == 0 && self->scan == NULL);
    for (size_t i = 0; i < self->count; i++) {
        free(self->files[i]);
    }
    free(self->files);
    free(self);
    op_wake(op, error);
}

/* After an error: reads still call back, but a closed content does not. */
static void stop_jobs(struct conversion *self)
{
    for (struct job *job = self->jobs; job < self->jobs + JOBS_MAX; job++) {
        if (job->content != NULL) {
            end_job(job, 0);
        } else if (job->read_id != 0) {
            cairn_cancel(self->op->mount->cairn, job->read_id);
        }
    }
}

static void start_jobs(struct conversion *self)
{
    while (self->error == 0 && self->next < self->end && self->running < JOBS_MAX &&
           self->running_bytes < JOBS_BYTES) {
        struct candidate *file = self->files[self->next++];
        if (!self->is_measured || file->gain > 0) {
            start_job(self, file);
        }
    }
}

/* May free the conversion. A job that ends within this call only leaves its result. */
static void advance(struct conversion *self)
{
    if (self->is_advancing) {
        return;
    }
    self->is_advancing = true;
    start_jobs(self);
    if (self->running == 0 && self->error == 0 && !self->is_measured) {
        self->is_measured = true;
        self->error = choose(self);
        start_jobs(self);
    }
    if (self->error != 0) {
        stop_jobs(self);
    }
    self->is_advancing = false;
    if (self->running == 0) {
        finish(self);
    }
}

static int add_listed(struct conversion *self, const struct cairn_entry *entry)
{
    struct candidate file = { .key_size = entry->key_size };
    if (self->count == self->keys_max) {
        return EFBIG;
    }
    self->bytes += entry->key_size;
    size_t capacity =
        mem_try_grow(NULL, &self->files, self->capacity, self->count + 1, sizeof(void *));
    struct candidate *copy = capacity > 0 ? malloc(sizeof file + entry->key_size) : NULL;
    if (copy == NULL) {
        return ENOMEM;
    }
    *copy = file;
    memcpy(copy->key, entry->key, entry->key_size);
    self->capacity = capacity;
    self->files[self->count++] = copy;
    self->end = self->count;
    return 0;
}

/* Ends the listing. With an error, it also ends any later phase. */
static void end_listing(struct conversion *self, int error)
{
    if (self->scan != NULL) {
        cairn_scan_close(self->scan);
        self->scan = NULL;
    }
    self->error = self->error != 0 ? self->error : error;
    advance(self);
}

static void listed(void *arg, int status)
{
    struct conversion *self = arg;
    struct cairn_entry entry;
    int error = data_errno(status);
    while (error == 0 && (status = cairn_scan_try(self->scan, &entry)) > 0) {
        error = add_listed(self, &entry);
    }
    if (error == 0 && status == CAIRN_BUSY) {
        status = cairn_scan_fetch(self->scan, listed, self);
        if (status == 0) {
            return;
        }
    }
    end_listing(self, error != 0 ? error : data_errno(status));
}

static void cancel(struct op *op)
{
    end_listing(op->awaited, EINTR);
}

void op_convert(struct op *op, struct span prefix, size_t keys_max, uint64_t bytes_max,
                op_step step)
{
    struct cairn_scan_options options = {
        .prefix = prefix.data, .prefix_size = prefix.size, .keys_only = true, .references = true
    };
    struct conversion *self = mem_zalloc(sizeof *self);
    self->op = op;
    self->keys_max = keys_max;
    self->bytes_max = bytes_max;
    op_wait(op, step, OP_UNTIL_KILLED, cancel, self);
    listed(self, cairn_scan_open(op->mount->cairn, &options, &self->scan));
}
