/* `cairn export`: writes keys to a text file.
 *
 * It writes FILE.part, and renames that to FILE when it is complete. An interrupted run leaves
 * FILE.part, and --resume continues after its last row. The rows do not show which format and
 * prefix were requested, so these are kept in a second file, FILE.part.of (the "note"), until the
 * export is complete. A lock on the note keeps other exports out until the part has been renamed.
 *
 * If FILE is a symbolic link, its target is replaced. Devices and FIFOs are written directly.
 *
 * main calls ctl_export through the command table and exits with its result. The rows are written
 * in key order (table.h has the formats) from a read snapshot, which shows all keys as of one point
 * in time. If the snapshot is lost, the export fails. Only --resume takes the remaining keys from a
 * new one, and a message says so. After a failure an existing FILE is unchanged, unless it was
 * being written directly. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/internal_key.h"
#include "base/mem.h"
#include "client/files/names.h"
#include "client/repair/references.h"
#include "cluster/standby.h"
#include "tools/cli/ctl.h"
#include "tools/cli/ctl_broken.h"
#include "tools/history/ctl_filter.h"
#include "tools/watch/ctl_follow.h"
#include "tools/cli/ctl_outage.h"
#include "tools/history/ctl_past.h"
#include "tools/cli/ctl_progress.h"
#include "tools/transfer/ctl_load.h"
#include "tools/transfer/local_file.h"
#include "tools/transfer/privacy.h"
#include "tools/transfer/table.h"
#include "tools/transfer/xattrs.h"

enum { WRITE_BYTES = 1 << 20, SETTINGS_BYTES = 112 };

struct export
{
    struct ctl *ctl;
    const char *path;
    char *part;  /* NULL for stdout and other non-regular files */
    char *place; /* final path of the file */
    char *note;  /* path of the note, which holds `settings`, a line feed and the prefix */
    char settings[SETTINGS_BYTES]; /* the format's name, and the options that --resume repeats */
    uint64_t time;                 /* the commit time of --at; 0 for the present */
    const char *prefix;
    FILE *file;
    int lock;     /* descriptor of the note; -1 if it is not open */
    bool is_torn; /* a write has failed, so the file has fewer rows than `rows` */
    struct table_writer writer;
    struct buf text, last; /* output not yet written; the last key exported */
    uint64_t rows;
    mode_t closed;   /* by the modes of those rows; see privacy.h */
    uint64_t broken; /* keys that a recovery has broken, and that were named */
    struct progress progress;
};

static int fail_file(const struct export *export, const char *doing)
{
    struct err err;
    const char *path = strcmp(export->path, "-") == 0 ? "stdout" : export->path;
    int code = local_file_fail(&err, export->part ? export->part : path, doing);
    return ctl_fail(code, "%s", err.text);
}

/* Writes the buffered text, which always consists of complete rows. */
static int write_text(struct export *export)
{
    size_t size = export->text.size;
    bool is_well = (size == 0 || fwrite(export->text.data, 1, size, export->file) == size) &&
                   fflush(export->file) == 0;
    buf_clear(&export->text);
    export->is_torn |= !is_well;
    return is_well ? 0 : fail_file(export, "writing");
}

/* An age such as 10m is another point when the export is resumed, so the note has the time. */
static void describe_settings(struct export *export)
{
    char point[CAIRN_COMMIT_ID_BYTES] = "";
    if (export->time != 0) {
        cairn_commit_format((struct cairn_commit){ .time = export->time }, point);
    }
    /* Up to 0.7.0, plain "csv" meant a part without the column "escaped", which cannot be
     * resumed. A private directory adds a column too. */
    bool is_csv = export->writer.format == TABLE_CSV;
    snprintf(export->settings, sizeof export->settings, "%s%s%s%s",
             is_csv ? "csv --escape-formulas" : "jsonl", point[0] ? " --at " : "", point,
             is_csv && export->writer.closed_above ? " below a private directory" : "");
}

static int write_note(const struct export *export)
{
    int fd = ftruncate(export->lock, 0) == 0 ? fcntl(export->lock, F_DUPFD_CLOEXEC, 0) : -1;
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
    bool is_written = file && fprintf(file, "%s\n%s", export->settings, export->prefix) > 0 &&
                      fflush(file) == 0 && fsync(fileno(file)) == 0;
    bool is_closed = file && fclose(file) == 0;
    return is_written && is_closed ? 0 : fail_file(export, "writing the resume information for");
}

/* Checks that the part was started with the same format and prefix. Otherwise the finished file
 * would look complete but hold the wrong keys. Returns 0 or an exit code. */
static int check_note(const struct export *export)
{
    char text[SETTINGS_BYTES + 1 + CAIRN_KEY_BYTES_MAX] = "", shown[100];
    if (pread(export->lock, text, sizeof text - 1, 0) < 0) {
        return fail_file(export, "reading the resume information for");
    }
    char *prefix = strchr(text, '\n');
    if (!prefix) {
        return 0; /* The part has no note; find_last still checks the keys. */
    }
    *prefix++ = '\0';
    if (strcmp(text, export->settings) == 0 && strcmp(prefix, export->prefix) == 0) {
        return 0;
    }
    return ctl_usage("%s was started as %s with the prefix \"%s\"; use the same with --resume, or "
                     "omit --resume to start again",
                     export->part, text, ctl_escape(prefix, strlen(prefix), shown, sizeof shown));
}

/* Sets `rows` and `last` from the complete rows of a part. Returns the offset after them. */
static uint64_t read_rows(struct export *export, FILE *file)
{
    struct table_reader reader = { 0 };
    struct table_row row;
    struct err err;
    uint64_t good = 0;
    export->rows = 0;
    int code = table_open(&reader, file, export->writer.format, &err);
    good = table_position(&reader);
    while (code == 0 && table_next(&reader, &row, &err) == 1) {
        uint64_t position = table_position(&reader);
        const char *at = reader.input.bytes + reader.input.at;
        bool is_whole = reader.input.at > 0 && at[-1] == '\n';
        if (is_whole) {
            good = position;
            buf_clear(&export->last);
            buf_append(&export->last, row.key, row.put.key_size);
            export->rows++;
            export->closed |= privacy_of_key(&row.put.attributes);
        }
        table_row_fini(&row);
    }
    table_fini(&reader);
    return good;
}

/* Finds the last complete row, and truncates the file after it. Returns 0 or an exit code. */
static int find_last(struct export *export)
{
    uint64_t good = read_rows(export, export->file);
    if (export->rows == 0) {
        good = 0;
    } else if (!span_has_prefix(buf_span(&export->last), span_of_string(export->prefix))) {
        return ctl_usage("%s has keys of another prefix; omit --resume to start again",
                         export->part);
    }
    if (ftruncate(fileno(export->file), (off_t)good) != 0 ||
        fseeko(export->file, (off_t)good, SEEK_SET) != 0) {
        return fail_file(export, "truncating");
    }
    return 0;
}

/* Returns whether another export has locked the file, or has renamed or removed it since it was
 * opened. A file system without locks gives no protection. */
static bool is_taken(const char *path, int fd)
{
    struct stat opened, named;
    if (flock(fd, LOCK_EX | LOCK_NB) != 0) {
        return errno == EWOULDBLOCK;
    }
    return stat(path, &named) != 0 ? errno == ENOENT
                                   : fstat(fd, &opened) == 0 && opened.st_ino != named.st_ino;
}

/* Opens the part and the note, and locks each until it is closed. Returns 0 or an exit code. */
static int open_part(struct export *export, bool is_resumed)
{
    int flags = O_CLOEXEC | (is_resumed ? O_RDWR : O_WRONLY | O_CREAT);
    /* Any row may be private; see set_permissions. */
    int fd = open(export->part, flags, 0600);
    export->file = fd < 0 ? NULL : fdopen(fd, is_resumed ? "r+" : "w");
    if (!export->file) {
        return is_resumed && errno == ENOENT
                   ? ctl_fail(CAIRN_NOT_FOUND, "cannot resume: %s does not exist", export->part)
                   : fail_file(export, "opening");
    }
    export->lock = open(export->note, flags | O_CREAT, 0666);
    if (export->lock < 0) {
        return fail_file(export, "opening the resume information for");
    }
    if (is_taken(export->note, export->lock) || is_taken(export->part, fd)) {
        return ctl_fail(CAIRN_BUSY, "another export into %s is in progress", export->place);
    }
    (void)fchmod(fd, 0600); /* the part may have existed */
    return is_resumed || ftruncate(fd, 0) == 0 ? 0 : fail_file(export, "truncating");
}

/* /dev/stdout resolves to the file that the shell has opened, perhaps to append to it. Replacing
 * that would lose its contents. */
static bool is_stdout(const char *path)
{
    struct stat named, out;
    if (strcmp(path, "-") == 0) {
        return true;
    }
    return stat(path, &named) == 0 && fstat(STDOUT_FILENO, &out) == 0 && S_ISREG(out.st_mode) &&
           named.st_dev == out.st_dev && named.st_ino == out.st_ino;
}

static int open_file(struct export *export)
{
    bool is_resumed = ctl_flag(export->ctl, "resume");
    if (is_stdout(export->path)) {
        export->file = stdout;
        return is_resumed ? ctl_usage("--resume needs a file") : 0;
    }
    struct stat there;
    if (stat(export->path, &there) == 0 && !S_ISREG(there.st_mode)) {
        export->file = is_resumed ? NULL : fopen(export->path, "w");
        return is_resumed      ? ctl_usage("--resume needs a file")
               : !export->file ? fail_file(export, "opening")
                               : 0;
    }
    char *target = realpath(export->path, NULL);
    export->place = mem_printf("%s", target ? target : export->path);
    export->part = mem_printf("%s.part", export->place);
    export->note = mem_printf("%s.part.of", export->place);
    free(target);
    int exit_code = open_part(export, is_resumed);
    if (exit_code != 0 || !is_resumed) {
        return exit_code ? exit_code : write_note(export);
    }
    exit_code = check_note(export);
    return exit_code ? exit_code : find_last(export);
}

/* Fetches the value of a large value or a hard link, for which the scan returned only a reference.
 * Sets *link to the inode's number if the file has several links, and to 0 otherwise. */
static int read_whole(struct export *export, struct cairn_entry *entry, struct cairn_result *found,
                      uint64_t *link)
{
    char names[CAIRN_CONTENT_KEY_BYTES];
    bool is_name = entry->meta.attributes.form == CAIRN_NAME;
    struct cairn_request asks[] = { { .verb = CAIRN_GET,
                                      .key = entry->key,
                                      .key_size = entry->key_size,
                                      .consistency = CAIRN_SNAPSHOT,
                                      .snapshot = export->ctl->snapshot },
                                    { .verb = CAIRN_GET,
                                      .key = names,
                                      .consistency = CAIRN_SNAPSHOT,
                                      .snapshot = export->ctl->snapshot } };
    cairn_names_key(&entry->meta, names);
    asks[1].key_size = strlen(names);
    int status = cairn_call_many(ctl_open(export->ctl), asks, is_name ? 2 : 1, found);
    status = status ? status : found[0].status;
    *link = is_name && cairn_link_count(&found[1]) > 1 ? name_number(&entry->meta) : 0;
    entry->meta = found[0].meta;
    entry->value = found[0].value;
    entry->value_size = found[0].value_size;
    return status;
}

/* Names the key if a recovery has broken it. Returns 1 if it cannot be read, 0, or an error. */
static int note_broken(struct export *export, const struct cairn_entry *entry)
{
    struct cairn *cairn = ctl_open(export->ctl);
    struct span key = span_of(entry->key, entry->key_size);
    enum reference_fault fault;
    if (!references_are_suspect(cairn)) {
        return 0;
    }
    int status = references_probe_record(cairn, key, &entry->meta, export->ctl->snapshot, &fault);
    if (status == 0 && fault != FAULT_NONE) {
        progress_end(&export->progress);
        broken_name_key(key, fault);
        export->broken++;
    }
    return status ? status : fault_is_unreadable(fault);
}

/* The row includes the key's extended attributes, whose records get no rows of their own. */
static int add_row(struct export *export, struct cairn_entry *entry)
{
    struct cairn_result found[2] = { 0 };
    json_t *xattrs = NULL;
    uint64_t link = 0;
    int status = note_broken(export, entry);
    if (status != 0) {
        return status == 1 ? 0 : status;
    }
    status = entry->meta.attributes.form ? read_whole(export, entry, found, &link) : 0;
    status =
        status ? status : xattrs_read(export->ctl, &entry->meta, export->ctl->snapshot, &xattrs);
    if (status == 0) {
        table_write(&export->writer, &export->text, entry, xattrs, link);
    }
    cairn_result_free(&found[0]);
    cairn_result_free(&found[1]);
    json_decref(xattrs);
    if (status != 0) {
        return status;
    }
    buf_clear(&export->last);
    buf_append(&export->last, entry->key, entry->key_size);
    export->closed |= privacy_of_key(&entry->meta.attributes);
    progress_update(&export->progress, ++export->rows);
    return 0;
}

/* Adds the closed bits of the directories above the prefix to *closed, as they are in the snapshot,
 * or now if that is NULL. Returns 0 or a status. */
static int add_parents(const struct export *export, struct cairn_snapshot *snapshot, mode_t *closed)
{
    size_t denied_size = 0;
    mode_t found = 0;
    int status = privacy_read_above(ctl_open(export->ctl), snapshot, span_of_string(export->prefix),
                                    0, &denied_size, &found);
    *closed |= found;
    return status;
}

/* Sets writer.closed_above. Returns 0 or a status. */
static int read_parents(struct export *export)
{
    struct ctl *ctl = export->ctl;
    int status = add_parents(export, NULL, &export->writer.closed_above);
    if (status != 0 || export->time == 0) {
        return status;
    }
    /* A directory may have been opened or removed since. */
    status = past_open_time(ctl, export->time);
    if (status == 0) {
        status = add_parents(export, ctl->snapshot, &export->writer.closed_above);
    }
    cairn_snapshot_close(ctl->snapshot);
    ctl->snapshot = NULL;
    return status;
}

/* Returns 0 or an error of the cluster. An error of the output file is returned in *exit_code. */
static int write_rows(struct export *export, int *exit_code)
{
    const char *prefix = export->prefix;
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .from = export->last.data,
                                          .from_size = export->last.size,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .references = true };
    struct cairn *cairn = ctl_open(export->ctl);
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = export->time ? past_open_time(export->ctl, export->time)
                              : cairn_snapshot_open(cairn, 0, &export->ctl->snapshot);
    options.snapshot = export->ctl->snapshot;
    status = status ? status : cairn_scan_open(cairn, &options, &scan);
    if (status) {
        cairn_snapshot_close(export->ctl->snapshot);
        export->ctl->snapshot = NULL;
        return status;
    }
    while (*exit_code == 0 && (status = cairn_scan_next(scan, &entry)) == 1) {
        struct span key = span_of(entry.key, entry.key_size);
        bool is_content = span_has_prefix(key, span_of_string(CAIRN_NAMES_FOLDER));
        bool is_attributes = xattrs_is_record(entry.key, entry.key_size) &&
                             !xattrs_is_record(prefix, strlen(prefix));
        if (span_equal(key, buf_span(&export->last)) || is_content || is_attributes) {
            continue; /* the key already exported, a linked inode, or extended attributes */
        }
        if (span_has_prefix(key, span_of_string(INTERNAL_UPLOAD))) {
            continue; /* its transaction has not committed */
        }
        if (load_is_mount_lock(key)) {
            continue; /* it describes running programs */
        }
        if (span_equal(key, span_of_string(STANDBY_MARK_KEY)) ||
            span_equal(key, span_of_string(REFERENCES_BROKEN_KEY))) {
            continue; /* it describes this cluster, and not its data */
        }
        status = add_row(export, &entry);
        if (status == CAIRN_PURGED) {
            *exit_code = ctl_fail_key(export->ctl, status, entry.key, entry.key_size);
        }
        if (status != 0) {
            break;
        }
        if (export->text.size >= WRITE_BYTES) {
            *exit_code = write_text(export);
        }
        if (follow_is_over()) {
            status = CAIRN_CANCELLED;
            break;
        }
    }
    cairn_scan_close(scan);
    cairn_snapshot_close(export->ctl->snapshot);
    export->ctl->snapshot = NULL;
    return *exit_code ? 0 : status;
}

/* Closes standard output, a device or a FIFO. Returns 0 or an exit code. */
static int close_stream(struct export *export)
{
    FILE *file = export->file;
    export->file = NULL;
    /* Closing a copy reports the same errors, and leaves standard output usable. */
    bool is_closed = file == stdout ? close(dup(STDOUT_FILENO)) == 0 : fclose(file) == 0;
    return is_closed ? 0 : fail_file(export, "closing");
}

/* Syncs and closes the part, because some file systems report a failed write only at the close.
 * After a failure any of its rows may be lost, so it is removed. Returns 0 or an exit code. */
static int store_part(struct export *export)
{
    int exit_code = fsync(fileno(export->file)) == 0 ? 0 : fail_file(export, "syncing");
    if (fclose(export->file) != 0 && exit_code == 0) {
        exit_code = fail_file(export, "closing");
    }
    export->file = NULL;
    if (exit_code != 0) {
        unlink(export->part);
        unlink(export->note);
    }
    return exit_code;
}

static int rename_part(const struct export *export)
{
    struct err err;
    if (rename(export->part, export->place) != 0) {
        return fail_file(export, "renaming");
    }
    int code = local_file_sync_parent(export->place, &err);
    return code ? ctl_fail(code, "%s", err.text) : 0;
}

/* Says how far a failed export has come. */
static void print_resume_advice(struct export *export)
{
    FILE *file = export->is_torn ? fopen(export->part, "re") : NULL;
    if (file) {
        read_rows(export, file);
        fclose(file);
    } else if (export->is_torn) {
        fprintf(stderr, "cairn: to continue, repeat the command with --resume\n");
        return;
    }
    fprintf(stderr, "cairn: %s has %llu keys; to continue, repeat the command with --resume\n",
            export->part, (unsigned long long)export->rows);
}

/* A new file follows the umask, and keeps out all whom an exported key keeps out. The group of an
 * existing file may have been chosen to read such keys, so that file is closed only to others. */
static void set_permissions(const struct export *export)
{
    struct stat old;
    int fd = fileno(export->file);
    mode_t mode = stat(export->place, &old) == 0
                      ? local_file_inherit(fd, &old) & ~(export->closed & S_IRWXO)
                      : 0666 & ~privacy_umask() & ~export->closed;
    (void)fchmod(fd, mode);
}

/* An export without keys may be due to a mistyped prefix. The prefix may also have become empty, so
 * a script only gets a warning. */
static bool may_replace_file(const struct export *export)
{
    struct stat old;
    char answer[8], prefix[PAST_KEY_TEXT_BYTES];
    if (export->rows > 0 || stat(export->place, &old) != 0 || old.st_size <= ftello(export->file)) {
        return true;
    }
    ctl_warn("found no key with the prefix \"%s\", so the export empties %s",
             ctl_escape(export->prefix, strlen(export->prefix), prefix, sizeof prefix),
             export->path);
    if (!isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        return true;
    }
    fputs("Replace the file? [y/N] ", stderr);
    return fgets(answer, sizeof answer, stdin) && (answer[0] == 'y' || answer[0] == 'Y');
}

/* Stores the part, and renames it if `exit_code` is 0. Returns the command's exit code. */
static int finish_part(struct export *export, int exit_code)
{
    if (exit_code == 0 && !may_replace_file(export)) {
        unlink(export->part);
        unlink(export->note);
        return ctl_fail(CAIRN_CANCELLED, "%s is unchanged", export->path);
    }
    if (exit_code == 0) {
        export->closed |= export->writer.closed_above;
        if (add_parents(export, NULL, &export->closed) != 0) { /* one may have been closed since */
            export->closed = PRIVACY_ALL_CLOSED;
        }
        set_permissions(export);
    }
    int store_code = store_part(export);
    if (exit_code != 0 && store_code == 0) {
        print_resume_advice(export);
    }
    exit_code = exit_code ? exit_code : store_code;
    return exit_code ? exit_code : rename_part(export);
}

static int fail_read(const struct export *export, int status)
{
    if (status == CAIRN_SNAPSHOT_LOST && export->time == 0) {
        return ctl_fail(status,
                        "the export's read snapshot expired or was lost, so the remaining keys "
                        "would be from a later time; start again, or create a named snapshot and "
                        "export it with --at");
    }
    return status == CAIRN_CANCELLED ? ctl_fail(status, "interrupted")
                                     : outage_fail(export->ctl, status);
}

static int run(struct export *export)
{
    int status = read_parents(export);
    if (status != 0) {
        return fail_read(export, status);
    }
    describe_settings(export);
    int exit_code = open_file(export);
    if (exit_code) {
        return exit_code;
    }
    uint64_t resumed_rows = export->rows;
    if (resumed_rows == 0) {
        table_write_head(&export->writer, &export->text);
    } else if (export->time == 0) {
        fprintf(stderr, "cairn: the keys after the first %llu come from a later snapshot\n",
                (unsigned long long)resumed_rows);
    }
    progress_begin(&export->progress, "exporting", "keys", 0);
    do { /* a new snapshot can replace only one that has supplied no row */
        status = write_rows(export, &exit_code);
    } while (status == CAIRN_SNAPSHOT_LOST && export->time == 0 && export->rows == resumed_rows);
    progress_end(&export->progress);
    exit_code = exit_code ? exit_code : write_text(export);
    if (exit_code == 0 && status) {
        exit_code = fail_read(export, status);
    }
    if (export->part) {
        return finish_part(export, exit_code);
    }
    return exit_code ? exit_code : close_stream(export);
}

int ctl_export(struct ctl *ctl)
{
    struct export export = {
        .ctl = ctl, .path = ctl->argv[0], .lock = -1, .prefix = ctl->argc > 1 ? ctl->argv[1] : ""
    };
    if (!table_choose(ctl_option(ctl, "format"), export.path, &export.writer.format)) {
        return CTL_USAGE_EXIT;
    }
    export.writer.format = export.writer.format ? export.writer.format : TABLE_JSONL;
    if (ctl_flag(ctl, "escape-formulas") && export.writer.format != TABLE_CSV) {
        return ctl_usage("--escape-formulas needs CSV: add --format csv");
    }
    const char *when = ctl_option(ctl, "at");
    struct past_point point = { 0 };
    int exit_code = when ? past_resolve(ctl, when, &point) : 0;
    if (exit_code) {
        return exit_code;
    }
    export.time = point.time;
    follow_until_signal();
    exit_code = run(&export);
    if (exit_code == 0 && ctl->is_past_ruled) {
        filter_note_skipped(ctl, span_of_string(export.prefix));
    }
    if (export.file && export.file != stdout) {
        fclose(export.file);
    }
    if (export.part && exit_code == 0) {
        unlink(export.note);
        exit_code = ctl_print_count(ctl, "exported", export.rows, 0);
    }
    if (export.broken > 0 && exit_code == 0) {
        fprintf(stderr,
                "cairn: the export is finished, but lacks all or part of %llu broken key%s; see "
                "`cairn check`\n",
                (unsigned long long)export.broken, export.broken == 1 ? "" : "s");
        exit_code = 1;
    }
    if (export.lock >= 0) {
        close(export.lock); /* write_note has checked the close that stored the note */
    }
    mem_free(export.part);
    mem_free(export.place);
    mem_free(export.note);
    buf_fini(&export.text);
    buf_fini(&export.last);
    return exit_code;
}
