/* See ctl_undo_last.h.
 *
 * The newest entry of a log is often nothing that a user did. A mount stores the time of a directory
 * after a file was added or removed, and a file's ctime after a change of its extended attributes.
 * It also stores a number for a file's first lock. The search passes over such entries, and over
 * expiries.
 *
 * The newest transaction of `rm -r` removes an empty directory, which is not what the user wants
 * back. So the search goes on to the beginning of that series of deletions. Likewise, `cp` can create
 * an empty file in one transaction and fill it in the next.
 *
 * SQLite cleans up after a commit: it removes a checkpointed WAL and the shared memory, or cuts
 * unused pages off the database. Undoing that would change no row, so it is refused. */
#include "tools/history/ctl_undo_last.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/file_family.h"
#include "base/file_id.h"
#include "base/internal_key.h"
#include "fsformat/xattr_list.h"

enum { FIRST_LIMIT = 16, LIMIT_GROWTH = 8, FILL_US = 5 * 1000 * 1000 };

static int read_meta(struct ctl *ctl, struct span key, uint64_t time, struct cairn_meta *out)
{
    struct cairn_snapshot *snapshot;
    int status = cairn_snapshot_at(ctl_open(ctl), time, &snapshot);
    if (status != 0) {
        return status;
    }
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = key.data,
                                 .key_size = key.size,
                                 .consistency = CAIRN_SNAPSHOT,
                                 .snapshot = snapshot };
    struct cairn_result result;
    status = cairn_call(ctl_open(ctl), &get, &result);
    *out = result.meta;
    cairn_result_free(&result);
    cairn_snapshot_close(snapshot);
    return status;
}

static uint64_t mtime_of(const struct cairn_meta *meta)
{
    return meta->attributes.mask & CAIRN_ATTR_MTIME ? meta->attributes.mtime_us : meta->time_us;
}

/* Whether a change has given the file a number, but no extended attributes. */
static bool is_first_lock(struct ctl *ctl, const struct cairn_meta *before,
                          const struct cairn_meta *after, uint64_t time)
{
    char key[XATTR_KEY_BYTES];
    struct cairn_meta list;
    if (xattr_id(before) != 0 || xattr_id(after) == 0) {
        return false;
    }
    xattr_key(xattr_id(after), key);
    return read_meta(ctl, span_of_string(key), time, &list) == 0 && list.size == 0;
}

/* Returns 1 if the entry is a user's change, 0 if it is not, or an error. */
static int judge_entry(struct ctl *ctl, const struct cairn_log_entry *entry)
{
    if (entry->kind != CAIRN_LOG_ATTRIBUTES || entry->internal_key_size > 0) {
        return entry->kind != CAIRN_LOG_EXPIRE;
    }
    struct span key = span_of(entry->key, entry->key_size);
    struct cairn_meta before, after;
    int status = read_meta(ctl, key, entry->commit.time - 1, &before);
    status = status ? status : read_meta(ctl, key, entry->commit.time, &after);
    if (status != 0) {
        return status;
    }
    const struct cairn_attributes *a = &before.attributes, *b = &after.attributes;
    return ((a->mask ^ b->mask) & (CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID)) ||
           a->mode != b->mode || a->uid != b->uid || a->gid != b->gid ||
           (a->flags != b->flags && !is_first_lock(ctl, &before, &after, entry->commit.time)) ||
           a->expires_at_us != b->expires_at_us ||
           (!key_is_directory(key) && mtime_of(&before) != mtime_of(&after));
}

/* Reads up to options->limit entries, and moves options->until to the last one. Returns 1 if older
 * entries must be read, 0, or an error. */
static int search_page(struct ctl *ctl, struct cairn_log_options *options, struct undo_last *best)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    uint64_t count = 0;
    int status = cairn_log_open(ctl_open(ctl), options, &log);
    if (status != 0) {
        return status;
    }
    while ((status = cairn_log_next(log, &entry)) == 1 && entry.commit.time > best->commit.time) {
        status = judge_entry(ctl, &entry);
        if (status == 1) {
            best->commit = entry.commit;
            best->date_us = entry.time_us;
            past_author(entry.user, entry.claim, best->author);
            series_author(&entry, cairn_log_label(log), best->by);
            best->is_deletion = series_is_deletion(&entry) && options->key_size == 0;
            best->is_first_write = entry.kind == CAIRN_LOG_UPDATE && entry.old_size == 0;
            best->size = entry.size;
            best->old_size = entry.old_size;
            snprintf(best->prefix, sizeof best->prefix, "%.*s", (int)options->prefix_size,
                     options->prefix_size > 0 ? (const char *)options->prefix : "");
        }
        if (status != 0) {
            break;
        }
        options->until = entry.commit.time;
        count++;
    }
    cairn_log_close(log);
    return status < 0 ? status : count == options->limit;
}

static int search(struct ctl *ctl, struct span prefix, struct span key, const char *by,
                  struct undo_last *best)
{
    struct cairn_log_options options = { .prefix = prefix.data,
                                         .prefix_size = prefix.size,
                                         .key = key.data,
                                         .key_size = key.size,
                                         .by = by,
                                         .newest_first = true,
                                         .limit = FIRST_LIMIT };
    int status;
    while ((status = search_page(ctl, &options, best)) == 1) {
        options.limit *= LIMIT_GROWTH;
    }
    return status;
}

/* No one rule covers the prefix, so each rule below it is searched. */
static int search_rules(struct ctl *ctl, struct span prefix, const char *by, struct undo_last *best)
{
    struct cairn_history_report *catalog = past_catalog(ctl);
    size_t searched = 0;
    int status = 0;
    for (size_t i = 0; catalog && i < catalog->rule_count && status == 0; i++) {
        struct span kept = span_of(catalog->rules[i].prefix, catalog->rules[i].prefix_size);
        if (span_has_prefix(kept, prefix)) {
            status = search(ctl, kept, span_of(NULL, 0), by, best);
            searched++;
        }
    }
    free(catalog);
    /* Without any rule, the log itself gives the error. */
    return searched > 0 ? status : search(ctl, prefix, span_of(NULL, 0), by, best);
}

/* Sets last->key if the transaction has changed only one key. */
static int find_only_key(struct ctl *ctl, struct undo_last *last)
{
    struct cairn_log *log;
    struct cairn_log_entry entry;
    struct cairn_log_options options = { .commit = last->commit };
    int status = cairn_log_open(ctl_open(ctl), &options, &log);
    if (status != 0) {
        return status;
    }
    for (size_t count = 0; count < 2 && (status = cairn_log_next(log, &entry)) == 1;) {
        struct span key = span_of(entry.key, entry.key_size);
        if (!internal_key_is_inside(key)) {
            last->key_size = ++count == 1 ? key.size : 0;
            memcpy(last->key, key.data, last->key_size);
        }
    }
    cairn_log_close(log);
    return status < 0 ? status : 0;
}

static struct past_scope directory_of(const struct undo_last *last)
{
    return (struct past_scope){ .prefix = span_of(last->key, last->key_size), .text = last->key };
}

static int find_series(struct ctl *ctl, struct undo_last *last)
{
    struct past_scope all = { .prefix = span_of_string(last->prefix) };
    struct past_scope directory = directory_of(last);
    int status = key_is_directory(directory.prefix)
                     ? series_extend(ctl, &directory, last->by, last->commit.time, &last->removal)
                     : 0;
    if (last->removal.transactions > 1) {
        last->first = last->removal.oldest;
        last->date_us = last->removal.oldest_us;
    }
    return status ? status : series_extend(ctl, &all, last->by, last->commit.time, &last->series);
}

/* `cairn log` shows these two transactions as one, too. */
static int find_creation(struct ctl *ctl, struct undo_last *last)
{
    struct cairn_log_options options = { .key = last->key,
                                         .key_size = last->key_size,
                                         .until = last->commit.time - 1,
                                         .newest_first = true,
                                         .limit = 1 };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    char by[SERIES_BY_BYTES];
    if (last->key_size == 0 || key_is_directory(span_of(last->key, last->key_size))) {
        return 0;
    }
    int status = cairn_log_open(ctl_open(ctl), &options, &log);
    if (status != 0) {
        return status;
    }
    if ((status = cairn_log_next(log, &entry)) == 1) {
        series_author(&entry, cairn_log_label(log), by);
        if (entry.kind == CAIRN_LOG_CREATE && entry.size == 0 && entry.other_key_size == 0 &&
            entry.time_us + FILL_US >= last->date_us && strcmp(by, last->by) == 0) {
            last->first = entry.commit;
            last->date_us = entry.time_us;
        }
    }
    cairn_log_close(log);
    return status < 0 ? status : 0;
}

/* Reads the metadata and the SQLite header that a key had at `time`. Returns false if it was no
 * database, or cannot be read. */
static bool read_database(struct ctl *ctl, struct span key, uint64_t time, struct cairn_meta *meta,
                          uint8_t head[SQLITE_SIZED_HEAD_BYTES])
{
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = key.data,
                                 .key_size = key.size,
                                 .attributes.form = CAIRN_LARGE,
                                 .consistency = CAIRN_SNAPSHOT };
    struct cairn_snapshot *snapshot;
    struct cairn_content *content = NULL;
    struct cairn_result value;
    if (cairn_snapshot_at(ctl_open(ctl), time, &snapshot) != 0) {
        return false;
    }
    get.snapshot = snapshot;
    bool is_read =
        cairn_call(ctl_open(ctl), &get, &value) == 0 &&
        cairn_content_open(ctl_open(ctl), NULL, 0, &value, &content) == 0 &&
        cairn_content_read(content, 0, head, SQLITE_SIZED_HEAD_BYTES) == SQLITE_SIZED_HEAD_BYTES;
    *meta = value.meta;
    cairn_content_close(content);
    cairn_result_free(&value);
    cairn_snapshot_close(snapshot);
    return is_read && sqlite_is_database(span_of(head, SQLITE_SIZED_HEAD_BYTES));
}

static bool is_sqlite_cleanup(struct ctl *ctl, const struct undo_last *last)
{
    struct span key = span_of(last->key, last->key_size);
    struct span name = span_of(key.data, key.size - sqlite_suffix_size(key));
    uint64_t before = last->commit.time - 1;
    uint8_t head[SQLITE_SIZED_HEAD_BYTES];
    struct cairn_meta database, wal;
    switch (sqlite_file_of(key)) {
    case SQLITE_DATABASE:
        return sqlite_is_database_size(last->size) && last->size < last->old_size &&
               read_database(ctl, name, before, &database, head) &&
               sqlite_used_size(head) == last->size;
    case SQLITE_WAL: /* one that is newer than its database has not been checkpointed */
        return last->size == 0 && read_database(ctl, name, before, &database, head) &&
               (last->old_size == 0 ||
                (read_meta(ctl, key, before, &wal) == 0 && mtime_of(&wal) <= mtime_of(&database)));
    case SQLITE_SHM:
        return read_database(ctl, name, before, &database, head);
    default:
        return false; /* a restored journal rolls its commit back */
    }
}

static bool is_end_of_journal(struct ctl *ctl, const struct undo_last *last)
{
    struct span key = span_of(last->key, last->key_size);
    uint8_t head[SQLITE_SIZED_HEAD_BYTES];
    struct cairn_meta database;
    return sqlite_file_of(key) == SQLITE_JOURNAL && last->size == 0 && last->old_size > 0 &&
           read_database(ctl, span_of(key.data, key.size - sqlite_suffix_size(key)),
                         last->commit.time - 1, &database, head);
}

static int find_first(struct ctl *ctl, struct undo_last *last)
{
    int status = 0;
    last->first = last->commit;
    if (last->is_deletion || last->is_first_write) {
        status = (last->is_deletion ? find_series : find_creation)(ctl, last);
    }
    return status;
}

static int find_earlier(struct ctl *ctl, struct undo_last *last)
{
    if (last->removal.count > 0) {
        return earlier_deletions_find(ctl, last->key, last->first, last->date_us, &last->earlier);
    }
    if (last->key_size > 0 && !key_is_directory(span_of(last->key, last->key_size))) {
        return earlier_deletions_find_replaced(ctl, last->key, last->commit, last->date_us,
                                               &last->earlier);
    }
    return 0;
}

/* Half a directory must not look like a success. */
static int refuse_trimmed(struct ctl *ctl, const struct undo_last *last)
{
    struct past_scope directory = directory_of(last);
    char name[PAST_KEY_TEXT_BYTES];
    int exit_code =
        ctl_fail(CAIRN_NO_HISTORY,
                 "nothing was undone, because the removal of %s may have begun in history that was "
                 "trimmed; restore the directory from a snapshot or a backup",
                 past_prefix(last->key, last->key_size, name));
    fprintf(stderr, "to undo it partially (its last %" PRIu64 " deletion%s): ", last->removal.count,
            past_plural(last->removal.count));
    series_print_undo(ctl, stderr, &directory, last->by, last->removal.oldest);
    ctl->lacks_history = true;
    return exit_code;
}

int undo_last_find(struct ctl *ctl, const struct past_scope *scope, const char *by,
                   struct undo_last *out)
{
    *out = (struct undo_last){ 0 };
    int status = scope->key.size > 0 || past_is_kept(ctl, scope->prefix)
                     ? search(ctl, scope->prefix, scope->key, by, out)
                     : search_rules(ctl, scope->prefix, by, out);
    if (status == 0 && out->commit.time != 0) {
        status = find_only_key(ctl, out);
    }
    if (status == 0 && out->key_size > 0 && is_sqlite_cleanup(ctl, out)) {
        char name[PAST_KEY_TEXT_BYTES];
        return ctl_fail(
            CAIRN_CONDITION_FAILED,
            "nothing was undone, because the last change of %s is only SQLite's cleanup; "
            "to reverse a statement, undo the database's directory with --to WHEN",
            past_prefix(out->key, out->key_size, name));
    }
    status = status ? status : find_first(ctl, out);
    status = status ? status : find_earlier(ctl, out);
    if (status != 0) {
        return past_fail(ctl, status, scope);
    }
    if (out->commit.time == 0) {
        return ctl_fail(CAIRN_NOT_FOUND,
                        "the history has no change%s to undo%s; `cairn history list` shows how far "
                        "it has been trimmed, and an older change needs a snapshot or a backup",
                        by ? " by this author" : "",
                        scope->key.size > 0 ? " (for a directory, end it with /)" : "");
    }
    if (out->removal.is_trimmed) {
        return refuse_trimmed(ctl, out);
    }
    out->restores_journal = is_end_of_journal(ctl, out);
    out->key_size = out->first.time == out->commit.time ? 0 : out->key_size;
    return 0;
}

/* After `rm a b`, --last restores only b. */
static void print_series(const struct ctl *ctl, const struct undo_last *last)
{
    struct past_scope scope = { .prefix = span_of_string(last->prefix), .text = last->prefix };
    if (last->series.is_trimmed) {
        puts(SERIES_TRIMMED_TEXT);
    }
    uint64_t start = last->series.oldest.time;
    if (last->series.count > 0 &&
        (start < last->first.time || start <= last->series.outside_time)) {
        printf("that is only the end of a series of %" PRIu64 " deletions; to undo %s: ",
               last->series.count, last->series.is_trimmed ? "it partially" : "all of them");
        series_print_undo(ctl, stdout, &scope, last->by, last->series.oldest);
    }
}

/* The command names no author, because it must also take back a part of this undo. */
static void warn_of_pause(const struct ctl *ctl, const struct undo_last *last)
{
    const struct series_pause *pause = &last->removal.pause;
    struct past_scope directory = directory_of(last);
    uint64_t earlier = last->removal.count - pause->later_count;
    fflush(stdout);
    ctl_warn("the removal paused for %" PRIu64 " seconds, so the undo includes %" PRIu64
             " deletion%s that an earlier command may have made",
             pause->length_us / 1000000, earlier, past_plural(earlier));
    fputs("to return the whole directory to the end of that pause: ", stderr);
    series_print_undo(ctl, stderr, &directory, "", pause->end);
}

/* The log may also be outside the last directory, or there may be no directory. */
static void warn_of_cleanup(const struct ctl *ctl, const struct undo_last *last)
{
    struct past_scope all = { .prefix = span_of_string(last->prefix), .text = last->prefix };
    struct past_scope directory = directory_of(last);
    bool is_inside = last->removal.may_lack_log;
    const struct series_log *log = is_inside ? &last->removal.log : &last->series.log;
    char name[PAST_KEY_TEXT_BYTES];
    fflush(stdout);
    ctl_warn(SERIES_CLEANUP_FORMAT, past_prefix(log->key, log->key_size, name));
    fputs(SERIES_CRASH_TEXT, stderr);
    series_print_undo(ctl, stderr, is_inside ? &directory : &all, last->by, log->commit);
}

void undo_last_explain(const struct ctl *ctl, const struct undo_last *last)
{
    if (last->removal.pause.length_us != 0) {
        warn_of_pause(ctl, last);
    }
    if (last->removal.follows_trim) {
        fflush(stdout);
        ctl_warn("history from the hour before this removal was trimmed; if the removal paused for "
                 "over a minute, the undo may lack its first files");
    }
    if (!ctl_is_json(ctl)) {
        print_series(ctl, last);
    }
    if (last->removal.may_lack_log || last->series.may_lack_log) {
        warn_of_cleanup(ctl, last);
    }
    if (last->restores_journal) {
        fflush(stdout);
        ctl_warn("with this journal, SQLite rolls back the database's last transaction when it "
                 "next opens it; from then on, only the command with --to reverses the undo");
    }
    earlier_deletions_warn(ctl, &last->earlier);
}

void undo_last_fini(struct undo_last *last)
{
    series_clear(&last->series);
    series_clear(&last->removal);
}
