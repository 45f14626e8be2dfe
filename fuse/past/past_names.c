#include "past_names.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/hash.h"
#include "fuse/op/errors.h"

enum {
    NAMES_MAX = 1 << 20, /* about 100 MB for one open directory; beyond it: EOVERFLOW */
    /* The first changes of a file that may leave no version: its deletion, and its attributes'. */
    ANY_ENTRIES = 4,
};

void past_names_clear(struct past_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        free(names->items[i]);
    }
    free(names->items);
    *names = (struct past_names){ 0 };
}

void past_loading_fini(struct past_loading *self)
{
    if (self->log != NULL) {
        cairn_log_close(self->log);
    }
    cairn_snapshot_close(self->before);
    hashtab_fini(&self->seen);
    past_names_clear(&self->names);
}

/* Ignores a name that is there already. */
static void add(struct past_loading *self, const char *name)
{
    struct past_names *names = &self->names;
    uint64_t hash = hash_key(self->base.op.mount->past->seed, span_of_string(name));
    if (hashtab_put(&self->seen, hash, self) != NULL) {
        return;
    }
    if (names->count == names->capacity) {
        names->capacity = names->capacity * 2 + 16;
        names->items = realloc(names->items, names->capacity * sizeof *names->items);
        CHECK(names->items != NULL);
    }
    names->items[names->count] = strdup(name);
    CHECK(names->items[names->count] != NULL);
    names->count++;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

static void conclude(struct past_loading *self, int error)
{
    if (self->names.count > 0) {
        qsort(self->names.items, self->names.count, sizeof *self->names.items, compare_names);
    }
    self->loaded(&self->base.op, error);
}

/* --- .cairn-snap */

static void snapshots_listed(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    const struct cairn_history_report *report = self->base.report;
    struct mapping_target prefix;
    past_inode_key(op->mount, self->directory, &prefix);
    for (size_t i = 0; status == 0 && i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        if (span_has_prefix(span_of(prefix.key, prefix.key_size),
                            span_of(snapshot->prefix, snapshot->prefix_size))) {
            add(self, snapshot->name);
        }
    }
    conclude(self, data_errno(status));
}

/* --- .cairn-history/FILE */

static void format_date(uint64_t time_us, char out[PAST_DATE_SIZE + 1])
{
    time_t seconds = (time_t)(time_us / 1000000);
    struct tm date = { 0 };
    gmtime_r(&seconds, &date);
    size_t size = strftime(out, PAST_DATE_SIZE + 1, "%Y-%m-%dT%H:%M:%S", &date);
    snprintf(out + size, PAST_DATE_SIZE + 1 - size, ".%06uZ", (unsigned)(time_us % 1000000));
}

const char *past_version_point(const char *name)
{
    bool is_version = strlen(name) > PAST_DATE_SIZE + 1 && name[PAST_DATE_SIZE - 1] == 'Z' &&
                      name[PAST_DATE_SIZE] == '_';
    return is_version ? name + PAST_DATE_SIZE + 1 : NULL;
}

bool past_version_has_date(const char *name, uint64_t time_us)
{
    char date[PAST_DATE_SIZE + 1];
    format_date(time_us, date);
    return strncmp(name, date, PAST_DATE_SIZE) == 0;
}

/* The point is "now" if the commit is 0. */
static void add_version(struct past_loading *self, uint64_t time_us, struct cairn_commit commit,
                        bool is_before)
{
    char date[PAST_DATE_SIZE + 1], point[CAIRN_COMMIT_ID_BYTES] = "now", name[MAPPING_NAME_MAX];
    format_date(time_us, date);
    if (commit.time != 0) {
        cairn_commit_format(commit, point);
    }
    snprintf(name, sizeof name, "%s_%s%s", date, point, is_before ? "~" : "");
    add(self, name);
}

static void take_version(struct past_loading *self, const struct cairn_log_entry *entry)
{
    if (self->first.time == 0) {
        self->first = entry->commit;
        self->was_created = entry->kind == CAIRN_LOG_CREATE && entry->internal_key_size == 0;
    }
    if (entry->kind != CAIRN_LOG_DELETE && entry->kind != CAIRN_LOG_EXPIRE) {
        add_version(self, entry->time_us, entry->commit, false);
    }
}

static void oldest_read(struct op *op, struct cairn_result *results, size_t count)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    int status = results[0].status;
    if (status == 0) {
        add_version(self, results[0].meta.time_us, self->first, self->first.time != 0);
    }
    bool is_gone = status == CAIRN_NOT_FOUND || status == CAIRN_PURGED ||
                   status == CAIRN_NO_HISTORY; /* trimmed since the log was read */
    conclude(self, is_gone ? 0 : data_errno(status));
}

/* Reads the version that the file had when its history began. */
static void read_oldest(struct past_loading *self)
{
    struct mount *mount = self->base.op.mount;
    struct mapping_target target;
    past_inode_key(mount, self->directory, &target);
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = target.key,
                                 .key_size = target.key_size };
    int status = self->first.time == 0
                     ? 0
                     : cairn_snapshot_at(mount->cairn, cairn_log_since(self->log), &self->before);
    if (status != 0) {
        conclude(self, data_errno(status));
    } else {
        past_op_read(&self->base, self->before, &get, 1, oldest_read);
    }
}

/* --- .cairn-history */

/* The entries come newest first. Returns false after the last one that may be shown. A user who
 * creates a directory must not learn the names in an earlier one that had the same path. */
static bool take_file(struct past_loading *self, const struct cairn_log_entry *entry)
{
    const struct op *op = &self->base.op;
    const struct past_inode *directory = self->directory;
    struct mapping_entry name;
    if (entry->commit.time < self->created_time) {
        return false;
    }
    if (!mapping_entry_of(&op->mount->mapping, directory->path, directory->path_size, entry->key,
                          entry->key_size, &name) ||
        name.is_directory) {
        return true;
    }
    if (((const char *)entry->key)[entry->key_size - 1] != '/') {
        add(self, name.name);
    } else if (entry->kind == CAIRN_LOG_CREATE && entry->internal_key_size == 0 &&
               fuse_req_ctx(op->request)->uid != 0) {
        self->created_time = entry->commit.time;
    }
    return true;
}

/* --- The log */

static void cancel_fetch(struct op *op)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    cairn_log_close(self->log);
    self->log = NULL;
    op_wake(op, CAIRN_CANCELLED);
}

/* `status` is the library's. */
static void read_log(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    bool is_file = self->directory->kind == PAST_VERSIONS;
    struct cairn_log_entry entry;
    while (status >= 0 && (status = cairn_log_try(self->log, &entry)) == 1) {
        if (self->names.count == NAMES_MAX) {
            conclude(self, EOVERFLOW);
            return;
        }
        if (is_file) {
            take_version(self, &entry);
        } else if (!take_file(self, &entry)) {
            status = 0;
            break;
        }
    }
    if (status == CAIRN_BUSY) {
        op_wait(op, read_log, OP_UNTIL_KILLED, cancel_fetch, NULL);
        status = cairn_log_fetch(self->log, op_wake, op);
        if (status == 0) {
            return;
        }
        op_end_wait(op);
    }
    if (status == 0 && is_file && !self->was_created) {
        read_oldest(self);
    } else {
        conclude(self, data_errno(status));
    }
}

void past_names_load(struct past_loading *self, const struct past_inode *directory, bool wants_any,
                     op_step step)
{
    struct op *op = &self->base.op;
    struct mapping_target target;
    self->directory = directory;
    self->loaded = step;
    if (directory->kind == PAST_SNAPSHOTS) {
        past_op_history(&self->base, (struct cairn_history_request){ .verb = CAIRN_HISTORY_LIST },
                        snapshots_listed);
        return;
    }
    past_inode_key(op->mount, directory, &target);
    struct cairn_log_options versions = { .key = target.key,
                                          .key_size = target.key_size,
                                          .folds = true,
                                          .limit = wants_any ? ANY_ENTRIES : 0 };
    struct cairn_log_options files = { .prefix = target.key,
                                       .prefix_size = target.key_size,
                                       .newest_first = true };
    read_log(op, cairn_log_open(op->mount->cairn,
                                directory->kind == PAST_VERSIONS ? &versions : &files, &self->log));
}
