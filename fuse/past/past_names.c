#include "past_names.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/hash.h"
#include "fuse/op/errors.h"
#include "fuse/ops/handlers.h"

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
    series_clear(&self->series);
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
    self->loaded(&self->base.op, error == 0 && self->names.count == 0 ? self->refusal : error);
}

/* Concludes and returns true if the library's status is an error, or if enough is known. A range
 * that is not kept or not granted is no error yet, because a part of it may be. */
static bool has_concluded(struct past_loading *self, int status)
{
    if (status == CAIRN_NO_HISTORY || status == CAIRN_DENIED) {
        self->refusal = self->refusal != 0 ? self->refusal : data_errno(status);
        status = 0;
    }
    bool is_over = status != 0 || (self->wants_any && self->names.count > 0);
    if (is_over) {
        conclude(self, data_errno(status));
    }
    return is_over;
}

/* The prefix of the keys in the directory, or in the subdirectory whose versions are listed. */
static struct span prefix_of(const struct past_loading *self, struct mapping_target *room)
{
    past_inode_key(self->base.op.mount, self->directory, room);
    bool is_versions = self->directory->kind == PAST_VERSIONS;
    return span_of(room->key, is_versions ? mapping_directory_prefix(room) : room->key_size);
}

static void list_catalog(struct past_loading *self, op_step step)
{
    past_op_history(&self->base, (struct cairn_history_request){ .verb = CAIRN_HISTORY_LIST },
                    step);
}

/* --- Reading a log */

static void cancel_fetch(struct op *op)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    cairn_log_close(self->log);
    self->log = NULL;
    op_wake(op, CAIRN_CANCELLED);
}

/* `status` is the library's. */
static void continue_log(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    struct cairn_log_entry entry;
    while (status >= 0 && (status = cairn_log_try(self->log, &entry)) == 1) {
        if (self->names.count == NAMES_MAX) {
            conclude(self, EOVERFLOW);
            return;
        }
        self->has_entries = true;
        if (!self->take(self, &entry)) {
            status = 0;
            break;
        }
    }
    if (status == CAIRN_BUSY) {
        op_wait(op, continue_log, OP_UNTIL_KILLED, cancel_fetch, NULL);
        status = cairn_log_fetch(self->log, op_wake, op);
        if (status == 0) {
            return;
        }
        op_end_wait(op);
    }
    if (status != 0 && self->has_entries) { /* trimming has overtaken it, so names are missing */
        conclude(self, data_errno(status));
    } else {
        self->log_read(op, status);
    }
}

static void read_log(struct past_loading *self, struct cairn_log_options options,
                     bool (*take)(struct past_loading *self, const struct cairn_log_entry *entry),
                     op_step step)
{
    struct op *op = &self->base.op;
    if (self->log != NULL) {
        cairn_log_close(self->log);
        self->log = NULL;
    }
    self->take = take;
    self->log_read = step;
    self->has_entries = false;
    continue_log(op, cairn_log_open(op->mount->cairn, &options, &self->log));
}

/* Whether the entry removes a file from the keys with this prefix. */
static bool is_removal(const struct cairn_log_entry *entry, struct span prefix)
{
    return entry->kind == CAIRN_LOG_DELETE &&
           (entry->other_key_size == 0 ||
            !span_has_prefix(span_of(entry->other_key, entry->other_key_size), prefix));
}

/* --- .cairn-snap */

static void snapshots_listed(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    const struct cairn_history_report *report = self->base.report;
    struct mapping_target room;
    struct span prefix = prefix_of(self, &room);
    for (size_t i = 0; status == 0 && i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        if (span_has_prefix(prefix, span_of(snapshot->prefix, snapshot->prefix_size))) {
            add(self, snapshot->name);
        }
    }
    conclude(self, data_errno(status));
}

/* --- .cairn-history/NAME */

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

static void add_dated(struct past_loading *self, uint64_t time_us, const char *first,
                      const char *second)
{
    char date[PAST_DATE_SIZE + 1], name[MAPPING_NAME_MAX];
    format_date(time_us, date);
    snprintf(name, sizeof name, "%s_%s%s", date, first, second);
    add(self, name);
}

static void own_snapshots_listed(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    const struct cairn_history_report *report = self->base.report;
    struct mapping_target room;
    struct span prefix = prefix_of(self, &room);
    for (size_t i = 0; status == 0 && i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        if (span_equal(prefix, span_of(snapshot->prefix, snapshot->prefix_size))) {
            add_dated(self, snapshot->created_us, PAST_SNAPSHOT, snapshot->name);
        }
    }
    conclude(self, data_errno(status));
}

static void end_series(struct past_loading *self)
{
    if (self->series.count > 0) {
        char id[CAIRN_COMMIT_ID_BYTES];
        cairn_commit_format(self->series.oldest, id);
        add_dated(self, self->series.oldest_us, PAST_BEFORE, id);
    }
    series_clear(&self->series);
}

static uint64_t hash_author(const struct past_loading *self, const struct cairn_log_entry *entry)
{
    uint64_t hash = hash_key(self->base.op.mount->past->seed, span_of_string(entry->user));
    hash = hash_key(hash, span_of_string(entry->claim));
    return hash_key(hash, span_of_string(cairn_log_label(self->log)));
}

/* The entries come newest first. */
static bool take_deletion(struct past_loading *self, const struct cairn_log_entry *entry)
{
    struct mapping_target room;
    bool is_deletion = is_removal(entry, prefix_of(self, &room));
    if (series_ends_at(&self->series, entry, is_deletion)) {
        end_series(self);
    }
    if (is_deletion) {
        series_add(&self->series, entry);
        self->series_author = hash_author(self, entry);
    } else if (series_is_write(entry)) {
        series_note_write(&self->series, entry, hash_author(self, entry) == self->series_author);
    }
    return !self->wants_any || self->series.count == 0;
}

static void deletions_read(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    end_series(self);
    if (!has_concluded(self, status)) {
        list_catalog(self, own_snapshots_listed);
    }
}

/* The name may have been a directory's at another time. */
static void file_versions_read(struct past_loading *self, int status)
{
    struct mapping_target room;
    struct span prefix = prefix_of(self, &room);
    if (has_concluded(self, status)) {
        return;
    }
    if (room.kind != MAPPING_PLAIN || prefix.size > CAIRN_KEY_BYTES_MAX) {
        conclude(self, 0);
    } else {
        struct cairn_log_options below = { .prefix = prefix.data,
                                           .prefix_size = prefix.size,
                                           .newest_first = true };
        read_log(self, below, take_deletion, deletions_read);
    }
}

/* The point is "now" if the commit is 0. */
static void add_version(struct past_loading *self, uint64_t time_us, struct cairn_commit commit,
                        bool is_before)
{
    char point[CAIRN_COMMIT_ID_BYTES] = "now";
    if (commit.time != 0) {
        cairn_commit_format(commit, point);
    }
    add_dated(self, time_us, point, is_before ? "~" : "");
}

static bool take_version(struct past_loading *self, const struct cairn_log_entry *entry)
{
    if (self->first.time == 0) {
        self->first = entry->commit;
        self->was_created = entry->kind == CAIRN_LOG_CREATE && entry->internal_key_size == 0;
    }
    if (entry->kind != CAIRN_LOG_DELETE && entry->kind != CAIRN_LOG_EXPIRE) {
        add_version(self, entry->time_us, entry->commit, false);
    }
    return true;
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
    file_versions_read(self, is_gone ? 0 : status);
}

/* Reads the version that the file had when its history began. */
static void read_oldest(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    struct mapping_target target;
    past_inode_key(op->mount, self->directory, &target);
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = target.key,
                                 .key_size = target.key_size };
    if (status == 0 && !self->was_created && self->first.time != 0) {
        status = cairn_snapshot_at(op->mount->cairn, cairn_log_since(self->log), &self->before);
    }
    if (status != 0 || self->was_created) {
        file_versions_read(self, status);
    } else {
        past_op_read(&self->base, self->before, &get, 1, oldest_read);
    }
}

/* --- .cairn-history */

/* Finds the name under which a key appears in the directory. */
static bool find_name(const struct past_loading *self, struct span key, struct mapping_entry *out)
{
    const struct mount *mount = self->base.op.mount;
    const struct past_inode *directory = self->directory;
    return mapping_entry_of(&mount->mapping, directory->path, directory->path_size, key.data,
                            key.size, out) &&
           !out->is_piece &&
           (directory->path_size > 0 || !mount_hides(mount, mount->inodes.root, out->name));
}

/* The same for a prefix that stands for a subdirectory. One with an empty name has no versions. */
static bool find_subdirectory(const struct past_loading *self, struct span prefix,
                              struct mapping_entry *out)
{
    return find_name(self, prefix, out) && out->is_directory && out->covered + 1 == prefix.size &&
           strcmp(out->name, "%E") != 0;
}

/* The entries come newest first. Returns false after the last one that may be shown. A user who
 * creates a directory must not learn the names in an earlier one that had the same path. */
static bool take_name(struct past_loading *self, const struct cairn_log_entry *entry)
{
    struct span key = span_of(entry->key, entry->key_size);
    struct mapping_entry name;
    if (entry->commit.time < self->created_time) {
        return false;
    }
    if (!find_name(self, key, &name)) {
        return true;
    }
    if (name.is_directory) {
        if (is_removal(entry, span_of(key.data, name.covered + 1)) &&
            strcmp(name.name, "%E") != 0) {
            add(self, name.name);
        }
    } else if (key.data[key.size - 1] != '/') {
        add(self, name.name);
    } else if (entry->kind == CAIRN_LOG_CREATE && entry->internal_key_size == 0 &&
               fuse_req_ctx(self->base.op.request)->uid != 0) {
        self->created_time = entry->commit.time;
    }
    return true;
}

/* The log of a subdirectory can add only one name. */
static bool take_one_name(struct past_loading *self, const struct cairn_log_entry *entry)
{
    size_t count = self->names.count;
    return take_name(self, entry) && self->names.count == count;
}

/* If no rule covers the directory, those of its subdirectories still show what was deleted. */
static void read_next_rule(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    const struct cairn_history_report *report = self->base.report;
    struct mapping_entry name;
    if (has_concluded(self, status)) {
        return;
    }
    while (self->refusal != 0 && self->next_rule < report->rule_count) {
        const struct cairn_history_rule *rule = &report->rules[self->next_rule++];
        if (find_subdirectory(self, span_of(rule->prefix, rule->prefix_size), &name)) {
            struct cairn_log_options below = { .prefix = rule->prefix,
                                               .prefix_size = rule->prefix_size,
                                               .newest_first = true };
            read_log(self, below, take_one_name, read_next_rule);
            return;
        }
    }
    conclude(self, 0);
}

static void catalog_listed(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    const struct cairn_history_report *report = self->base.report;
    struct mapping_entry name;
    if (status != 0) {
        conclude(self, data_errno(status));
        return;
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const struct cairn_named_snapshot *snapshot = &report->snapshots[i];
        if (snapshot->time >= self->created_time &&
            find_subdirectory(self, span_of(snapshot->prefix, snapshot->prefix_size), &name)) {
            add(self, name.name);
        }
    }
    read_next_rule(op, 0);
}

static void names_read(struct op *op, int status)
{
    struct past_loading *self = PAST_STATE(struct past_loading, op);
    if (!has_concluded(self, status)) {
        list_catalog(self, catalog_listed);
    }
}

void past_names_load(struct past_loading *self, const struct past_inode *directory, bool wants_any,
                     op_step step)
{
    struct mapping_target target;
    self->directory = directory;
    self->loaded = step;
    self->wants_any = wants_any;
    past_inode_key(self->base.op.mount, directory, &target);
    if (directory->kind == PAST_SNAPSHOTS) {
        list_catalog(self, snapshots_listed);
    } else if (directory->kind == PAST_VERSIONS) {
        struct cairn_log_options versions = { .key = target.key,
                                              .key_size = target.key_size,
                                              .folds = true,
                                              .limit = wants_any ? ANY_ENTRIES : 0 };
        read_log(self, versions, take_version, read_oldest);
    } else {
        struct cairn_log_options files = { .prefix = target.key,
                                           .prefix_size = target.key_size,
                                           .newest_first = true };
        read_log(self, files, take_name, names_read);
    }
}
