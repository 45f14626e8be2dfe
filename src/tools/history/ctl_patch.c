/* See ctl_patch.h. The lines are compared by diff(1), which reads the values from memory files. */
#include "tools/history/ctl_patch.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tools/history/ctl_past.h"

enum { TEXT_BYTES_MAX = 8 << 20 };

/* Leaves *result empty if the key is absent, or if it sets patch->omitted. */
static int fetch_side(struct ctl *ctl, struct patch *patch, const struct patch_side *side,
                      struct cairn_result *result)
{
    struct cairn_snapshot *snapshot = NULL;
    if (side->key.size == 0) {
        return 0;
    }
    int status = side->time ? cairn_snapshot_at(ctl_open(ctl), side->time, &snapshot) : 0;
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = side->key.data,
                                 .key_size = side->key.size,
                                 .consistency = snapshot ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
                                 .snapshot = snapshot };
    status = status ? status : cairn_call(ctl_open(ctl), &get, result);
    if (status == 0 && result->meta.size > TEXT_BYTES_MAX) {
        patch->omitted = "above 8 MiB";
    } else if (status == 0) {
        cairn_result_free(result);
        get.verb = CAIRN_GET;
        status = cairn_call(ctl_open(ctl), &get, result);
    }
    cairn_snapshot_close(snapshot);
    if (status == CAIRN_PURGED) {
        patch->omitted = "purged";
    } else if (status == CAIRN_NO_HISTORY && patch->allows_gaps) {
        patch->omitted = "not kept";
    } else if (status != 0 && status != CAIRN_NOT_FOUND) {
        return ctl_fail_key(ctl, status, side->key.data, side->key.size);
    }
    return 0;
}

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
                        "cannot run diff(1), which showing changed lines needs; install diffutils");
    }
    return 0;
}

static int compare_lines(const struct span values[2], struct buf *hunks)
{
    int fds[2] = { memfd_create("from", 0), memfd_create("to", 0) };
    int exit_code = 0;
    for (int side = 0; side < 2 && exit_code == 0; side++) {
        struct span value = values[side];
        if (fds[side] < 0 ||
            (value.size > 0 && write(fds[side], value.data, value.size) != (ssize_t)value.size)) {
            exit_code = ctl_fail(CAIRN_FAILED, "cannot buffer a value: %s", strerror(errno));
        }
    }
    exit_code = exit_code ? exit_code : run_diff(fds, hunks);
    for (int side = 0; side < 2; side++) {
        if (fds[side] >= 0) {
            close(fds[side]);
        }
    }
    return exit_code;
}

static bool is_binary(struct span value)
{
    return value.size > 0 && memchr(value.data, 0, value.size);
}

int patch_compare(struct ctl *ctl, struct patch *patch)
{
    struct cairn_result results[2] = { 0 };
    struct span values[2] = { 0 };
    int exit_code = 0;
    for (int side = 0; side < 2 && exit_code == 0 && !patch->omitted; side++) {
        exit_code = fetch_side(ctl, patch, &patch->sides[side], &results[side]);
        values[side] = span_of(results[side].value, results[side].value_size);
    }
    patch->is_different = exit_code == 0 && !patch->omitted && !span_equal(values[0], values[1]);
    if (patch->is_different && patch->wants_lines) {
        if (is_binary(values[0]) || is_binary(values[1])) {
            patch->omitted = "binary";
        } else {
            exit_code = compare_lines(values, &patch->hunks);
        }
    }
    cairn_result_free(&results[0]);
    cairn_result_free(&results[1]);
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

void patch_print(const struct patch *patch)
{
    static const char *const marks[] = { "---", "+++" }, *const trees[] = { "a/", "b/" };
    if (patch->hunks.size == 0) {
        return;
    }
    for (int side = 0; side < 2; side++) {
        struct span key = patch->sides[side].key;
        char shown[PAST_KEY_TEXT_BYTES];
        printf("%s %s%s\n", marks[side], key.size > 0 ? trees[side] : "/dev/null",
               ctl_escape(key.data, key.size, shown, sizeof shown));
    }
    print_hunks(buf_span(&patch->hunks));
}

void patch_add_json(const struct patch *patch, json_t *object)
{
    if (patch->hunks.size > 0) {
        ctl_json_bytes(object, "diff", patch->hunks.data, patch->hunks.size);
    }
    if (patch->omitted) {
        json_object_set_new(object, "diff_omitted", json_string(patch->omitted));
    }
}

void patch_fini(struct patch *patch)
{
    buf_fini(&patch->hunks);
}
