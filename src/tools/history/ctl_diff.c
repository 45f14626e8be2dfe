/* `cairn diff`: lists the keys that differ between two points, and with --unified also the lines.
 * The lines are compared by diff(1), which reads the two values from memory files. */
#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/history/undo.h"
#include "tools/history/ctl_past.h"

enum { TEXT_BYTES_MAX = 8 << 20 };

struct comparison {
    struct ctl *ctl;
    struct cairn_snapshot *sides[2]; /* NULL stands for the present */
    uint64_t count;
};

/* Copies the key's value on one side to a memory file. An absent key gives an empty file. If the value
 * cannot be shown, sets *omitted to the reason. Returns 0 or an exit code. */
static int fetch_side(struct comparison *comparison, const struct cairn_diff_entry *entry, int side,
                      int fd, const char **omitted)
{
    const struct cairn_snapshot *snapshot = comparison->sides[side];
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = entry->key,
                                 .key_size = entry->key_size,
                                 .consistency = snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
                                 .snapshot = snapshot };
    struct cairn_result result;
    int exit_code = 0, status = cairn_call(comparison->ctl->cairn, &get, &result);
    if (status == CAIRN_PURGED) {
        *omitted = "purged";
    } else if (status != 0 && status != CAIRN_NOT_FOUND) {
        exit_code = ctl_fail_key(comparison->ctl, status, entry->key, entry->key_size);
    } else if (status == 0 && memchr(result.value, 0, result.value_size)) {
        *omitted = "binary";
    } else if (status == 0 &&
               write(fd, result.value, result.value_size) != (ssize_t)result.value_size) {
        exit_code = ctl_fail(CAIRN_FAILED, "cannot buffer a value: %s", strerror(errno));
    }
    cairn_result_free(&result);
    return exit_code;
}

/* Appends the output of diff(1), without its two lines of file names. */
static int run_diff(const int fds[2], struct buf *hunks)
{
    char command[80], *line = NULL;
    size_t room = 0;
    snprintf(command, sizeof command, "LC_ALL=C diff -u /dev/fd/%d /dev/fd/%d", fds[0], fds[1]);
    FILE *output = popen(command, "r"); /* NOLINT(cert-env33-c): the command has only numbers */
    ssize_t size;
    for (int number = 0; output && (size = getline(&line, &room, output)) > 0; number++) {
        if (number >= 2) {
            buf_append(hunks, line, (size_t)size);
        }
    }
    free(line);
    int status = output ? pclose(output) : -1;
    if (status < 0 || !WIFEXITED(status) || WEXITSTATUS(status) > 1) {
        return ctl_fail(CAIRN_FAILED,
                        "cannot run diff(1), which --unified needs; install diffutils");
    }
    return 0;
}

static int compare_lines(struct comparison *comparison, const struct cairn_diff_entry *entry,
                         struct buf *hunks, const char **omitted)
{
    if (entry->from.size > TEXT_BYTES_MAX || entry->to.size > TEXT_BYTES_MAX) {
        *omitted = "above 8 MiB";
        return 0;
    }
    int fds[2] = { memfd_create("from", 0), memfd_create("to", 0) };
    int exit_code = fds[0] < 0 || fds[1] < 0
                        ? ctl_fail(CAIRN_FAILED, "cannot buffer a value: %s", strerror(errno))
                        : 0;
    for (int side = 0; side < 2 && exit_code == 0 && !*omitted; side++) {
        exit_code = fetch_side(comparison, entry, side, fds[side], omitted);
    }
    if (exit_code == 0 && !*omitted) {
        exit_code = run_diff(fds, hunks);
    }
    for (int side = 0; side < 2; side++) {
        if (fds[side] >= 0) {
            close(fds[side]);
        }
    }
    return exit_code;
}

/* A terminal gets control characters escaped. Other output stays exact, for patch(1). */
static void print_hunks(struct span hunks)
{
    if (!isatty(STDOUT_FILENO)) {
        ctl_write(hunks.data, hunks.size);
        return;
    }
    for (size_t at = 0, begin = 0; at < hunks.size; at++) {
        if (strchr("\t\n\\", hunks.data[at])) {
            ctl_print_escaped(hunks.data + begin, at - begin);
            putchar(hunks.data[at]);
            begin = at + 1;
        }
    }
}

static void print_text(const struct cairn_diff_entry *entry, struct span hunks, const char *omitted)
{
    char key[PAST_KEY_TEXT_BYTES];
    ctl_escape(entry->key, entry->key_size, key, sizeof key);
    printf("%-10s  %s", cairn_log_kind_name(entry->kind), key);
    if (omitted) {
        printf("  (%s)", omitted);
    }
    putchar('\n');
    if (hunks.size > 0) {
        bool is_new = entry->kind == CAIRN_LOG_CREATE, is_gone = entry->kind == CAIRN_LOG_DELETE;
        printf("--- %s%s\n", is_new ? "/dev/null" : "a/", is_new ? "" : key);
        printf("+++ %s%s\n", is_gone ? "/dev/null" : "b/", is_gone ? "" : key);
        print_hunks(hunks);
    }
}

static json_t *side_json(const struct cairn_meta *meta)
{
    if (meta->version == 0) {
        return json_null();
    }
    json_t *object = json_object();
    ctl_json_meta(object, meta);
    return object;
}

static int show(struct comparison *comparison, const struct cairn_diff_entry *entry)
{
    struct ctl *ctl = comparison->ctl;
    struct buf hunks = { 0 };
    const char *omitted = NULL;
    bool has_lines = ctl_flag(ctl, "unified") && entry->kind != CAIRN_LOG_ATTRIBUTES &&
                     (entry->from.size > 0 || entry->to.size > 0);
    int exit_code = has_lines ? compare_lines(comparison, entry, &hunks, &omitted) : 0;
    if (exit_code == 0 && ctl_is_json(ctl)) {
        json_t *object = json_pack("{s:s}", "kind", cairn_log_kind_name(entry->kind));
        ctl_json_bytes(object, "key", entry->key, entry->key_size);
        json_object_set_new(object, "from", side_json(&entry->from));
        json_object_set_new(object, "to", side_json(&entry->to));
        if (hunks.size > 0) {
            ctl_json_bytes(object, "diff", hunks.data, hunks.size);
        }
        if (omitted) {
            json_object_set_new(object, "diff_omitted", json_string(omitted));
        }
        past_json_add(ctl, object, &comparison->count);
    } else if (exit_code == 0) {
        print_text(entry, buf_span(&hunks), omitted);
    }
    buf_fini(&hunks);
    return exit_code;
}

static int compare(struct comparison *comparison, const struct past_scope *scope,
                   const uint64_t times[2])
{
    struct ctl *ctl = comparison->ctl;
    struct cairn_diff_options options = { .prefix = scope->prefix.data,
                                          .prefix_size = scope->prefix.size,
                                          .key = scope->key.data,
                                          .key_size = scope->key.size,
                                          .from = times[0],
                                          .to = times[1] };
    struct cairn_diff *diff;
    struct cairn_diff_entry entry;
    int exit_code = 0, status = cairn_diff_open(ctl->cairn, &options, &diff);
    if (status != 0) {
        return past_fail(ctl, status, scope);
    }
    while (exit_code == 0 && (status = cairn_diff_next(diff, &entry)) == 1) {
        if (!undo_key_is_copy(span_of(entry.key, entry.key_size))) {
            exit_code = show(comparison, &entry);
        }
    }
    cairn_diff_close(diff);
    if (status == 0 || comparison->count > 0) {
        past_json_end(ctl, comparison->count);
    }
    return status < 0 ? past_fail(ctl, status, scope) : exit_code;
}

int ctl_diff(struct ctl *ctl)
{
    struct comparison comparison = { .ctl = ctl };
    struct past_scope scope = past_scope_of(ctl, ctl->argv[0]);
    /* The present needs no history, so a second point "now" is not resolved. */
    int points = ctl->argc == 3 && strcmp(ctl->argv[2], "now") != 0 ? 2 : 1;
    uint64_t times[2] = { 0 };
    int exit_code = 0;
    for (int side = 0; side < points && exit_code == 0; side++) {
        struct past_point point;
        exit_code = past_resolve(ctl, ctl->argv[1 + side], &point);
        times[side] = point.time;
        int status =
            exit_code ? 0 : cairn_snapshot_at(ctl->cairn, point.time, &comparison.sides[side]);
        exit_code = status ? ctl_fail_last(ctl, status) : exit_code;
    }
    exit_code = exit_code ? exit_code : compare(&comparison, &scope, times);
    cairn_snapshot_close(comparison.sides[0]);
    cairn_snapshot_close(comparison.sides[1]);
    return exit_code;
}
