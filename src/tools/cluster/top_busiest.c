/* See top_busiest.h. */
#include "tools/cluster/top_busiest.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/err.h"
#include "base/limits.h"
#include "base/mem.h"
#include "tools/cluster/ctl_cluster.h"

enum {
    NAME_BYTES = 4 * LIMIT_KEY_BYTES + 2, /* escaped, with a star */
    PADDED_COLUMNS_MAX = 40,              /* one long name does not widen all lines */
    KEY_COLUMNS_MIN = 24,
    BESIDE_KEY_COLUMNS = 56, /* the figures, and a client with short names */
};

static bool parse_number(const struct ctl *ctl, const char *option, uint32_t most, uint32_t *out)
{
    const char *text = ctl_option(ctl, option + strlen("--"));
    uint64_t number = *out;
    if (text && !ctl_parse_u64(option, text, &number)) {
        return false;
    }
    if (text && (number == 0 || number > most)) {
        ctl_usage("%s must be a number from 1 to %u", option, most);
        return false;
    }
    *out = (uint32_t)number;
    return true;
}

int busiest_parse(const struct ctl *ctl, struct busiest *out)
{
    *out = (struct busiest){
        .has_clients = ctl_flag(ctl, "clients"),
        .has_keys = ctl_flag(ctl, "keys"),
        .options = { .limit = TOP_LIMIT_DEFAULT, .timeout_ms = ctl->timeout_ms },
    };
    if (ctl_option(ctl, "depth") && !out->has_keys) {
        return ctl_usage("--depth needs --keys");
    }
    if (ctl_option(ctl, "limit") && !out->has_keys && !out->has_clients) {
        return ctl_usage("--limit needs --clients or --keys");
    }
    bool is_valid = parse_number(ctl, "--depth", TOP_DEPTH_MAX, &out->options.depth) &&
                    parse_number(ctl, "--limit", TOP_LIMIT_MAX, &out->options.limit);
    return is_valid ? 0 : CTL_USAGE_EXIT;
}

/* --- Cells */

static const char *name_of(const json_t *line, const char *member, char out[NAME_BYTES])
{
    size_t size = 0;
    char *bytes = ctl_json_take(line, member, &size);
    ctl_escape(bytes, size, out, NAME_BYTES - 1);
    free(bytes);
    const char *kind = cluster_text(line, "kind");
    if (strcmp(kind, "prefix") == 0) {
        memcpy(out + strlen(out), "*", sizeof "*");
    }
    return out[0]                        ? out
           : strcmp(kind, "chunks") == 0 ? "(chunks of unknown files)"
           : strcmp(kind, "other") == 0  ? "(other keys)"
                                         : "-";
}

static bool begins_character(char byte)
{
    return ((uint8_t)byte & 0xc0) != 0x80;
}

static int count_characters(const char *text)
{
    int count = 0;
    for (; *text; text++) {
        count += begins_character(*text);
    }
    return count;
}

static int column_width(const json_t *lines, const char *member)
{
    char name[NAME_BYTES];
    int width = (int)strlen(member);
    for (size_t i = 0; i < json_array_size(lines); i++) {
        int own = count_characters(name_of(json_array_get(lines, i), member, name));
        width = own > width ? own : width;
    }
    return width < PADDED_COLUMNS_MAX ? width : PADDED_COLUMNS_MAX;
}

/* Of a text that is longer than `most`, only the end is written. */
static void write_cell(struct buf *out, const char *text, int width, int most)
{
    int count = count_characters(text);
    if (count > most) {
        buf_printf(out, "…");
        for (count++; count > most;) {
            count -= begins_character(*++text);
        }
    }
    buf_printf(out, "%s%*s", text, width > count ? width - count : 0, "");
}

static double mebibytes(const json_t *line, const char *member)
{
    return (double)cluster_number(line, member) / (1 << 20);
}

/* --- Tables */

static void write_clients(struct buf *out, const json_t *lines)
{
    int user = column_width(lines, "user"), host = column_width(lines, "host");
    char name[NAME_BYTES];
    buf_printf(out, "%7s %10s %11s  %-*s  %-*s %7s  PROGRAM\n", "REQS/s", "READ MiB/s",
               "WRITE MiB/s", user, "USER", host, "HOST", "PID");
    for (size_t i = 0; i < json_array_size(lines); i++) {
        const json_t *line = json_array_get(lines, i);
        buf_printf(out, "%7lld %10.1f %11.1f  ", cluster_number(line, "requests_per_s"),
                   mebibytes(line, "read_bytes_per_s"), mebibytes(line, "written_bytes_per_s"));
        write_cell(out, name_of(line, "user", name), user, NAME_BYTES);
        buf_printf(out, "  ");
        write_cell(out, name_of(line, "host", name), host, NAME_BYTES);
        snprintf(name, sizeof name, "%lld", cluster_number(line, "pid"));
        buf_printf(out, " %7s  ", cluster_number(line, "pid") != 0 ? name : "-");
        buf_printf(out, "%s\n", name_of(line, "program", name));
    }
}

static void write_main_client(struct buf *out, const json_t *client)
{
    char name[NAME_BYTES];
    buf_printf(out, "  %s", name_of(client, "program", name));
    if (cluster_number(client, "pid") != 0) {
        buf_printf(out, "[%lld]", cluster_number(client, "pid"));
    }
    buf_printf(out, " on %s (%lld%%)", name_of(client, "host", name),
               cluster_number(client, "percent"));
}

static void write_keys(struct buf *out, const json_t *lines, int key_columns)
{
    int width = column_width(lines, "key");
    char name[NAME_BYTES];
    width = width < key_columns ? width : key_columns;
    buf_printf(out, "%7s %8s %6s  %-*s  BUSIEST CLIENT\n", "READS/s", "WRITES/s", "MiB/s", width,
               "KEY");
    for (size_t i = 0; i < json_array_size(lines); i++) {
        const json_t *line = json_array_get(lines, i), *client = json_object_get(line, "client");
        buf_printf(out, "%7lld %8lld %6.1f  ", cluster_number(line, "reads_per_s"),
                   cluster_number(line, "writes_per_s"),
                   mebibytes(line, "read_bytes_per_s") + mebibytes(line, "written_bytes_per_s"));
        write_cell(out, name_of(line, "key", name), client ? width : 0, key_columns);
        if (client) {
            write_main_client(out, client);
        }
        buf_printf(out, "\n");
    }
}

static void write_tables(struct buf *out, const json_t *top, int key_columns)
{
    const json_t *clients = json_object_get(top, "clients"), *keys = json_object_get(top, "keys");
    if (clients) {
        write_clients(out, clients);
    }
    if (keys) {
        buf_printf(out, "%s", clients ? "\n" : "");
        write_keys(out, keys, key_columns);
    }
}

/* Writes a line for each node whose load is missing or incomplete. */
static void write_warnings(struct buf *out, const json_t *top, const char *lead)
{
    const json_t *node;
    size_t i;
    json_array_foreach(json_object_get(top, "nodes"), i, node)
    {
        if (json_object_get(node, "error")) {
            buf_printf(out, "%sthe load on %s is not shown: %s\n", lead, cluster_text(node, "name"),
                       cluster_text(node, "reason"));
        } else if (json_is_true(json_object_get(node, "truncated"))) {
            buf_printf(out, "%s%s had no room to record all of its load\n", lead,
                       cluster_text(node, "name"));
        }
    }
}

/* --- Measuring */

static int measure(struct ctl *ctl, const struct busiest *view, json_t **out)
{
    char *text;
    int status = top_measure(ctl_open(ctl), &view->options, &text);
    if (status != 0) {
        return status;
    }
    *out = json_loads(text, 0, NULL);
    free(text);
    if (!view->has_clients) {
        json_object_del(*out, "clients");
    }
    if (!view->has_keys) {
        json_object_del(*out, "keys");
    }
    return 0;
}

/* Returns 0 if any node has answered. */
static int judge_nodes(const json_t *top)
{
    const json_t *node;
    size_t i;
    json_array_foreach(json_object_get(top, "nodes"), i, node)
    {
        if (!json_object_get(node, "error")) {
            return 0;
        }
    }
    return ERR_UNAVAILABLE;
}

int busiest_print_once(struct ctl *ctl, const struct busiest *view)
{
    struct buf text = { 0 };
    json_t *top;
    int status = measure(ctl, view, &top);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    write_warnings(&text, top, "cairn: warning: ");
    buf_append(&text, "", 1);
    fputs((const char *)text.data, stderr);
    buf_clear(&text);
    status = judge_nodes(top);
    if (status == 0 && ctl_is_json(ctl)) { /* as ASCII, because terminals obey C1 controls */
        size_t layout = ctl->output == CTL_JSON ? JSON_INDENT(2) : JSON_COMPACT;
        json_dumpf(top, stdout, layout | JSON_ENSURE_ASCII);
        putchar('\n');
    } else if (status == 0) {
        write_tables(&text, top, NAME_BYTES);
        ctl_write(text.data, text.size);
    }
    buf_fini(&text);
    json_decref(top);
    return status == 0 ? 0 : ctl_fail(status, "no node has measured its load");
}

void busiest_render(struct ctl *ctl, const struct busiest *view, int columns, int rows,
                    struct buf *out)
{
    enum { TABLE_FRAME_ROWS = 3 }; /* its heading, the other keys or a gap, and a warning */
    int room = rows / (view->has_clients && view->has_keys ? 2 : 1) - TABLE_FRAME_ROWS;
    struct busiest fitted = *view;
    json_t *top;
    if (room < (int)view->options.limit) {
        fitted.options.limit = room > 1 ? (uint32_t)room : 1;
    }
    if (measure(ctl, &fitted, &top) != 0) {
        buf_printf(out, "%s\n", cairn_last_error(ctl_open(ctl)));
        return;
    }
    int key_columns = columns - BESIDE_KEY_COLUMNS;
    write_warnings(out, top, "");
    write_tables(out, top, key_columns > KEY_COLUMNS_MIN ? key_columns : KEY_COLUMNS_MIN);
    json_decref(top);
}
