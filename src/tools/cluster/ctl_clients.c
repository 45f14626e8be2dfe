/* `cairn clients` lists the connections of all nodes, or closes one.
 *
 * Each node lists its own connections. Read snapshots come as entries of their own from their
 * coordinator (request/share/verb_clients.c), and are added here to the line of their client. A
 * node that does not answer gives a warning, and the others are still listed. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/err.h"
#include "base/limits.h"
#include "base/mem.h"
#include "client/clients.h"
#include "proto/client.pb-c.h"
#include "tools/cluster/ctl_cluster.h"
#include "tools/cluster/ctl_mounts.h"
#include "wire/gateway_mark.h"

typedef Cairn__V1__ClientEntry Entry;

/* The counts of a line, in the order of the columns. */
static const char *const counts[] = { "requests", "watches", "leases", "read_snapshots",
                                      "row_locks" };

static json_t *line_of(const Entry *entry)
{
    const char *colon = strrchr(entry->id, ':');
    size_t node_size = colon ? (size_t)(colon - entry->id) : 0;
    json_t *line =
        json_pack("{s:s, s:s%, s:s, s:s, s:s, s:I, s:I, s:I, s:I, s:I, s:I}", "id", entry->id,
                  "node", entry->id, node_size, "user", entry->user, "address", entry->address,
                  "protocol", entry->protocol, "age_ms", (json_int_t)entry->age_ms, counts[0],
                  (json_int_t)entry->requests, counts[1], (json_int_t)entry->watches, counts[2],
                  (json_int_t)entry->leases, counts[3], (json_int_t)entry->read_snapshots,
                  counts[4], (json_int_t)entry->row_locks);
    if (line) {
        ctl_json_bytes(line, "program", entry->program.len ? entry->program.data : (uint8_t *)"",
                       entry->program.len);
    }
    if (line && entry->version[0]) {
        json_object_set_new(line, "version", json_string(entry->version));
    }
    if (line && entry->certificate_expiry_s != 0) {
        json_object_set_new(line, "certificate_expiry_time_seconds",
                            json_integer((json_int_t)entry->certificate_expiry_s));
    }
    return line;
}

/* `lines` is an object by client and user. */
static void add_entry(json_t *lines, const Entry *entry)
{
    char key[2 * (LIMIT_NAME_BYTES + 16)];
    snprintf(key, sizeof key, "%s %s", entry->id, entry->user);
    json_t *line = json_object_get(lines, key);
    if (line) {
        json_int_t sum = cluster_number(line, "read_snapshots") + (json_int_t)entry->read_snapshots;
        json_object_set_new(line, "read_snapshots", json_integer(sum));
    } else {
        json_object_set_new(lines, key, line_of(entry));
    }
}

/* The gateway's connections for a user outlast that user's clients. With them, the list of a user
 * who has gone would never become empty. */
static void drop_idle_gateways(json_t *lines)
{
    const char *key;
    json_t *line;
    void *next;
    json_object_foreach_safe(lines, next, key, line)
    {
        json_int_t held = 0;
        for (size_t i = 0; i < sizeof counts / sizeof *counts; i++) {
            held += cluster_number(line, counts[i]);
        }
        if (held == 0 && gateway_mark_is_set(span_of_string(cluster_text(line, "program")))) {
            json_object_del(lines, key);
        }
    }
}

/* Connections first, so that a read snapshot finds its line. Returns 0 or an exit code. */
static int collect_lines(struct span packed, const char *user, json_t *lines)
{
    Cairn__V1__ClientList *list = cairn__v1__client_list__unpack(NULL, packed.size, packed.data);
    if (!list) {
        return ctl_fail(ERR_PROTOCOL, "a node's list of clients is malformed");
    }
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < list->n_entries; i++) {
            const Entry *entry = list->entries[i];
            if ((entry->address[0] == '\0') == pass && (!user || strcmp(user, entry->user) == 0)) {
                add_entry(lines, entry);
            }
        }
    }
    if (user) {
        drop_idle_gateways(lines);
    }
    cairn__v1__client_list__free_unpacked(list, NULL);
    return 0;
}

/* Returns 0 if at least one node has answered, or else an exit code. */
static int ask_nodes(struct ctl *ctl, const json_t *cluster, struct buf *packed)
{
    const json_t *member;
    size_t i, answered = 0;
    int failure = CAIRN_UNAVAILABLE;
    json_array_foreach(json_object_get(cluster, "members"), i, member)
    {
        const char *name = cluster_text(member, "name");
        bool is_cut = false, is_up = cluster_node(cluster, name);
        int status = is_up ? clients_list(ctl_open(ctl), name, packed, &is_cut) : CAIRN_UNAVAILABLE;
        if (status != 0) {
            ctl_warn("the clients of %s are not listed: %s", name,
                     is_up ? cairn_last_error(ctl_open(ctl))
                           : "it does not answer, or refuses this user");
            failure = status;
        } else if (is_cut) {
            ctl_warn("%s has too many clients to list them all", name);
        }
        answered += status == 0;
    }
    return answered > 0 ? 0 : ctl_fail(failure, "no node has listed its clients");
}

/* --- Output */

struct ranked {
    json_t *line;
    json_int_t held;
    size_t position;
};

static int compare_ranked(const void *left, const void *right)
{
    const struct ranked *a = left, *b = right;
    int order = (a->held < b->held) - (a->held > b->held);
    return order ? order : (a->position > b->position) - (a->position < b->position);
}

/* Returns the lines as an array, with those that hold most first. */
static json_t *sort_lines(json_t *lines)
{
    struct ranked *ranked = mem_zalloc((json_object_size(lines) + 1) * sizeof *ranked);
    json_t *line, *sorted = json_array();
    const char *key;
    size_t count = 0;
    json_object_foreach(lines, key, line)
    {
        ranked[count] = (struct ranked){ .line = line, .position = count };
        for (size_t i = 0; i < sizeof counts / sizeof *counts; i++) {
            ranked[count].held += cluster_number(line, counts[i]);
        }
        count++;
    }
    qsort(ranked, count, sizeof *ranked, compare_ranked);
    for (size_t i = 0; i < count; i++) {
        json_array_append(sorted, ranked[i].line);
    }
    mem_free(ranked);
    return sorted;
}

static int column_width(const json_t *lines, const char *name, size_t least)
{
    const json_t *line;
    size_t i;
    json_array_foreach(lines, i, line)
    {
        size_t size = strlen(cluster_text(line, name));
        least = size > least ? size : least;
    }
    return (int)least;
}

static const char *text_or(const json_t *line, const char *name, const char *otherwise)
{
    const char *text = cluster_text(line, name);
    return text[0] ? text : otherwise;
}

/* Writes the date, or "-" for a client without a certificate. */
static const char *format_expiry(const json_t *line, char *out, size_t size)
{
    time_t expiry = cluster_number(line, "certificate_expiry_time_seconds");
    struct tm date;
    return expiry != 0 && gmtime_r(&expiry, &date) && strftime(out, size, "%F", &date) ? out : "-";
}

static void print_lines(const json_t *lines, bool is_wide)
{
    int id = column_width(lines, "id", 2), user = column_width(lines, "user", 4);
    int address = column_width(lines, "address", 8);
    const json_t *line;
    size_t i, size;
    printf("%-*s  %-*s  %-*s  %-5s %5s %7s %6s %5s %8s  %sPROGRAM\n", id, "ID", user, "USER",
           address, "ADDRESS", "VIA", "OPEN", "WATCHES", "LEASES", "SNAPS", "ROWLOCKS",
           is_wide ? "VERSION  EXPIRES     " : "");
    json_array_foreach(lines, i, line)
    {
        printf("%-*s  %-*s  %-*s  %-5s %5lld %7lld %6lld %5lld %8lld  ", id,
               text_or(line, "id", "-"), user, text_or(line, "user", "-"), address,
               text_or(line, "address", "(closed)"), text_or(line, "protocol", "-"),
               cluster_number(line, counts[0]), cluster_number(line, counts[1]),
               cluster_number(line, counts[2]), cluster_number(line, counts[3]),
               cluster_number(line, counts[4]));
        if (is_wide) {
            char date[sizeof "2027-01-31"];
            printf("%-7s  %-10s  ", text_or(line, "version", "-"),
                   format_expiry(line, date, sizeof date));
        }
        char *program = ctl_json_take(line, "program", &size);
        ctl_print_escaped(program && size ? program : "-", program && size ? size : 1);
        putchar('\n');
        free(program);
    }
}

static void print_clients(const struct ctl *ctl, json_t *lines)
{
    json_t *line;
    size_t i;
    if (ctl->output == CTL_JSON) {
        ctl_print_json(json_incref(lines), true);
    } else if (ctl->output == CTL_JSONL) {
        json_array_foreach(lines, i, line)
        {
            ctl_print_json(json_incref(line), false);
        }
    } else {
        print_lines(lines, ctl_flag(ctl, "wide"));
    }
}

static int list_clients(struct ctl *ctl)
{
    json_t *cluster;
    int exit_code = cluster_load(ctl, &cluster);
    if (exit_code != 0) {
        return exit_code;
    }
    struct buf packed = { 0 };
    json_t *lines = json_object();
    exit_code = ask_nodes(ctl, cluster, &packed);
    if (exit_code == 0) {
        exit_code = collect_lines(buf_span(&packed), ctl_option(ctl, "of"), lines);
    }
    if (exit_code == 0) {
        json_t *sorted = sort_lines(lines);
        print_clients(ctl, sorted);
        json_decref(sorted);
    }
    json_decref(lines);
    json_decref(cluster);
    buf_fini(&packed);
    return exit_code;
}

static int close_client(struct ctl *ctl, const char *id)
{
    const char *colon = strchr(id, ':');
    char node[LIMIT_NAME_BYTES + 1], shown[100];
    if (!colon || colon == id || colon[1] == '\0' || colon - id > LIMIT_NAME_BYTES) {
        return ctl_usage(
            "\"%s\" is not the id of a client, such as n1:42; `cairn clients` lists them",
            ctl_escape(id, strlen(id), shown, sizeof shown));
    }
    snprintf(node, sizeof node, "%.*s", (int)(colon - id), id);
    int status = clients_close(ctl_open(ctl), node, colon + 1);
    if (status == CAIRN_NOT_FOUND) {
        return ctl_fail(status, "there is no client %s; `cairn clients` lists them",
                        ctl_escape(id, strlen(id), shown, sizeof shown));
    }
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:s}", "closed", id), false);
    } else {
        printf("closed the connection %s; its program may connect again\n", id);
    }
    return 0;
}

int ctl_clients(struct ctl *ctl)
{
    const char *id = ctl_option(ctl, "close");
    if (ctl_flag(ctl, "mounts")) {
        return id ? ctl_usage("--close and --mounts exclude each other") : ctl_mounts(ctl);
    }
    if (ctl_option(ctl, "forget")) {
        return ctl_usage("--forget needs --mounts");
    }
    if (id && ctl_option(ctl, "of")) {
        return ctl_usage("--close and --of exclude each other");
    }
    return id ? close_client(ctl, id) : list_clients(ctl);
}
