/* `cairn locks` lists the flock(2) and fcntl(2) locks that mounts hold on a file, and their waiters.
 *
 * It finds the file's lock table as a mount does (fuse/file/lock_place.c), and reads the session
 * record of each mount that has a line in it. It writes nothing, so it ends no session. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/err.h"
#include "base/internal_key.h"
#include "base/lock_line.h"
#include "client/file_access.h"
#include "fsformat/xattr_list.h"
#include "tools/cli/ctl.h"

enum { HOST_BYTES = 256, FIELD_BYTES = 48 };

static int get(struct ctl *ctl, const char *key, struct cairn_result *result)
{
    struct cairn_request request = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    return cairn_call(ctl_open(ctl), &request, result);
}

/* Returns 0 or a status. */
static int find_table(struct ctl *ctl, const char *key, char table[INTERNAL_KEY_BYTES])
{
    char content[CAIRN_CONTENT_KEY_BYTES], list[XATTR_KEY_BYTES];
    struct cairn_request request = {
        .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key), .attributes.form = CAIRN_NAME
    };
    struct cairn_result result;
    int status = cairn_call(ctl_open(ctl), &request, &result);
    if (status == 0 && result.meta.attributes.form == CAIRN_NAME) { /* a hard link */
        cairn_content_key(&result.meta, content);
        cairn_result_free(&result);
        key = content;
        request.attributes.form = 0;
        status = cairn_call(ctl_open(ctl), &request, &result);
    }
    if (status == 0 && xattr_id(&result.meta) != 0) {
        xattr_key(xattr_id(&result.meta), list);
        key = list;
    }
    cairn_result_free(&result);
    file_access_note_lock_place(ctl_open(ctl), key, strlen(key));
    internal_key_of_place(span_of_string(key), table);
    return status;
}

/* The value of a session record is "HOSTNAME PID\n". */
static json_t *describe_mount(const struct cairn_result *session)
{
    char text[HOST_BYTES];
    struct timespec now;
    snprintf(text, sizeof text, "%.*s", (int)session->value_size, (const char *)session->value);
    char *space = strrchr(text, ' ');
    clock_gettime(CLOCK_REALTIME, &now);
    int64_t age_us = now.tv_sec * 1000000 + now.tv_nsec / 1000 - (int64_t)session->meta.time_us;
    json_t *mount = json_object();
    ctl_json_bytes(mount, "host", text, space ? (size_t)(space - text) : strlen(text));
    if (space) {
        json_object_set_new(mount, "mount_pid", json_integer(strtol(space, NULL, 10)));
    }
    json_object_set_new(mount, "heartbeat_age_ms", json_integer(age_us > 0 ? age_us / 1000 : 0));
    return mount;
}

/* `mounts` caches the descriptions by session. *out is JSON's null if the session has ended. */
static int find_mount(struct ctl *ctl, json_t *mounts, uint64_t session, json_t **out)
{
    char key[INTERNAL_KEY_BYTES];
    internal_key_format((struct internal_id){ INTERNAL_SESSION, session }, key);
    if ((*out = json_object_get(mounts, key))) {
        return 0;
    }
    struct cairn_result result;
    int status = get(ctl, key, &result);
    *out = status == 0 ? describe_mount(&result) : json_null();
    json_object_set_new(mounts, key, *out);
    cairn_result_free(&result);
    return status == CAIRN_NOT_FOUND ? 0 : status;
}

static json_t *row_of(const struct lock_line *line, json_t *mount)
{
    json_t *row = json_pack("{s:s, s:s, s:s, s:I}", "state",
                            line->session == LOCK_WAITER_SESSION ? "waiting" : "held", "kind",
                            line->is_flock ? "flock" : "fcntl", "mode",
                            line->is_write ? "write" : "read", "first", (json_int_t)line->first);
    if (line->last < INT64_MAX) {
        json_object_set_new(row, "last", json_integer((json_int_t)line->last));
    }
    if (line->pid > 0) {
        json_object_set_new(row, "pid", json_integer(line->pid));
    }
    json_object_update(row, mount);
    return row;
}

/* Appends the holders, and then the waiters in their order. Returns 0 or an exit code. */
static int collect_rows(struct ctl *ctl, const char *table, struct span text, json_t *rows)
{
    json_t *mounts = json_object(), *waiters = json_array(), *mount;
    int exit_code = 0;
    while (exit_code == 0 && text.size > 0) {
        struct lock_line line;
        if (!lock_line_take(&text, &line)) {
            exit_code = ctl_fail(ERR_CORRUPT, "%s is not a valid lock table; delete it", table);
            break;
        }
        bool is_waiter = line.session == LOCK_WAITER_SESSION;
        int status = find_mount(ctl, mounts, is_waiter ? line.owner : line.session, &mount);
        if (status != 0) {
            exit_code = ctl_fail_last(ctl, status);
        } else if (!json_is_null(mount)) {
            json_array_append_new(is_waiter ? waiters : rows, row_of(&line, mount));
        }
    }
    json_array_extend(rows, waiters);
    json_decref(waiters);
    json_decref(mounts);
    return exit_code;
}

/* --- Output */

static long long number_of(const json_t *row, const char *name)
{
    return json_integer_value(json_object_get(row, name));
}

static const char *text_of(const json_t *row, const char *name)
{
    return json_string_value(json_object_get(row, name));
}

static int format_range(const json_t *row, char out[FIELD_BYTES])
{
    return json_object_get(row, "last")
               ? snprintf(out, FIELD_BYTES, "%lld-%lld", number_of(row, "first"),
                          number_of(row, "last"))
               : snprintf(out, FIELD_BYTES, "%lld-end", number_of(row, "first"));
}

static void print_table(const json_t *rows)
{
    char range[FIELD_BYTES], pid[FIELD_BYTES];
    const json_t *row;
    size_t i, size = 0;
    int width = (int)strlen("BYTES");
    json_array_foreach(rows, i, row)
    {
        int length = format_range(row, range);
        width = length > width ? length : width;
    }
    printf("STATE    KIND   MODE   %-*s      PID  HEARTBEAT  HOST\n", width, "BYTES");
    json_array_foreach(rows, i, row)
    {
        format_range(row, range);
        snprintf(pid, sizeof pid, "%lld", number_of(row, "pid"));
        printf("%-7s  %-5s  %-5s  %-*s  %7s  %8.1fs  ", text_of(row, "state"), text_of(row, "kind"),
               text_of(row, "mode"), width, range, number_of(row, "pid") > 0 ? pid : "-",
               (double)number_of(row, "heartbeat_age_ms") / 1000);
        char *host = ctl_json_take(row, "host", &size);
        ctl_print_escaped(host && size ? host : "-", host && size ? size : 1);
        putchar('\n');
        free(host);
    }
}

static void print_rows(const struct ctl *ctl, json_t *rows)
{
    json_t *row;
    size_t i;
    if (ctl->output == CTL_JSON) {
        ctl_print_json(json_incref(rows), true);
    } else if (ctl->output == CTL_JSONL) {
        json_array_foreach(rows, i, row)
        {
            ctl_print_json(json_incref(row), false);
        }
    } else {
        print_table(rows);
    }
}

int ctl_locks(struct ctl *ctl)
{
    const char *key = ctl->argv[0];
    char table[INTERNAL_KEY_BYTES];
    int status = find_table(ctl, key, table);
    if (status != 0) {
        return ctl_fail_key(ctl, status, key, strlen(key));
    }
    struct cairn_result result;
    json_t *rows = json_array();
    status = get(ctl, table, &result);
    int exit_code = status == 0
                        ? collect_rows(ctl, table, span_of(result.value, result.value_size), rows)
                    : status == CAIRN_NOT_FOUND ? 0
                                                : ctl_fail_last(ctl, status);
    if (exit_code == 0) {
        print_rows(ctl, rows);
    }
    json_decref(rows);
    cairn_result_free(&result);
    return exit_code;
}
