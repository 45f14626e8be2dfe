/* See ctl_mounts.h. Hosts and paths are what a client has claimed, so they are always escaped. */
#include "tools/cluster/ctl_mounts.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "base/mem.h"
#include "client/mounts/mount_list.h"
#include "tools/cli/shell_word.h"
#include "tools/cluster/ctl_cluster.h"
#include "wire/mount_record.h"

enum {
    SHOWN_BYTES = 4 * MOUNT_TEXT_BYTES_MAX + 8,
    AGE_BYTES = 24,
    COLUMN_MAX = 40, /* a longer name shifts only its own line */
    NOTES_MAX = 10,
    LOSS_NOTE_MS = 24 * 3600 * 1000,
};

static const char *show(const json_t *mount, const char *name, char out[SHOWN_BYTES])
{
    const char *text = cluster_text(mount, name);
    return text[0] ? ctl_escape(text, strlen(text), out, SHOWN_BYTES) : "-";
}

static const char *show_age(const json_t *mount, const char *name, char out[AGE_BYTES])
{
    long long s = cluster_number(mount, name) / 1000;
    if (s < 120) {
        snprintf(out, AGE_BYTES, "%llds", s);
    } else if (s < 7200) {
        snprintf(out, AGE_BYTES, "%lldm", s / 60);
    } else {
        snprintf(out, AGE_BYTES, "%lldh", s / 3600);
    }
    return out;
}

#define SHOW(mount, name) show(mount, name, (char[SHOWN_BYTES]){ 0 })
#define SHOW_AGE(mount, name) show_age(mount, name, (char[AGE_BYTES]){ 0 })

static bool has(const json_t *mount, const char *name, const char *text)
{
    return strcmp(cluster_text(mount, name), text) == 0;
}

/* Returns 0 or an error of the library. */
static int load(struct ctl *ctl, const struct mount_list_query *query, json_t **out)
{
    char *text = NULL;
    int status = mount_list_json(ctl_open(ctl), query, &text);
    *out = status == 0 ? json_loads(text, 0, NULL) : NULL;
    free(text);
    return status == 0 && !*out ? ERR_PROTOCOL : status;
}

/* --- Listing */

/* Applies --of, and names the nodes that have not answered. Returns 0 or an exit code. */
static int load_shown(struct ctl *ctl, json_t **out)
{
    int status = load(ctl, &(struct mount_list_query){ 0 }, out);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    const char *user = ctl_option(ctl, "of");
    json_t *mounts = json_object_get(*out, "mounts"), *node;
    size_t i;
    for (i = json_array_size(mounts); user && i-- > 0;) {
        if (!has(json_array_get(mounts, i), "user", user)) {
            json_array_remove(mounts, i);
        }
    }
    json_array_foreach(json_object_get(*out, "unanswered"), i, node)
    {
        ctl_warn("%s cannot list mounts: %s", SHOW(node, "node"), cluster_text(node, "reason"));
        status = (int)cluster_number(node, "code");
    }
    if (json_is_true(json_object_get(*out, "truncated"))) {
        ctl_warn("there are too many mounts to list them all");
    }
    return cluster_number(*out, "answered") > 0 ? 0 : ctl_fail(status, "no node can list mounts");
}

static int column_width(const json_t *mounts, const char *name)
{
    const json_t *mount;
    size_t i, width = strlen(name);
    json_array_foreach(mounts, i, mount)
    {
        size_t size = strlen(SHOW(mount, name));
        width = size > width && size <= COLUMN_MAX ? size : width;
    }
    return (int)width;
}

static bool is_stopped(const json_t *mount)
{
    return json_is_true(json_object_get(mount, "stopped")) && has(mount, "state", "mounted");
}

static void print_table(const json_t *mounts, bool is_wide)
{
    int user = column_width(mounts, "user"), host = column_width(mounts, "host");
    int point = is_wide ? column_width(mounts, "mount_point") : 0;
    const json_t *mount;
    size_t i;
    printf(
        "%-16s  %-*s  %-*s  STATE      HEARD  UNSTORED  OLDEST  RESCUED  CRASHES  LOST  %-*s%s\n",
        "ID", user, "USER", host, "HOST", point, "MOUNTPOINT", is_wide ? "  RESCUEDIR" : "");
    json_array_foreach(mounts, i, mount)
    {
        long long unstored = cluster_number(mount, "unstored_files");
        printf("%s  %-*s  %-*s  %-9s  %5s  %8lld  %6s  %7lld  %7lld  %4lld  %-*s%s%s\n",
               cluster_text(mount, "id"), user, SHOW(mount, "user"), host, SHOW(mount, "host"),
               is_stopped(mount) ? "stopped" : cluster_text(mount, "state"),
               SHOW_AGE(mount, "report_age_ms"), unstored,
               unstored ? SHOW_AGE(mount, "unstored_age_ms") : "-",
               cluster_number(mount, "rescued_files"), cluster_number(mount, "recoveries"),
               cluster_number(mount, "lost_files"), point, SHOW(mount, "mount_point"),
               is_wide ? "  " : "", is_wide ? SHOW(mount, "rescue_directory") : "");
    }
}

static void print_list(const struct ctl *ctl, json_t *list)
{
    json_t *mounts = json_object_get(list, "mounts"), *mount;
    size_t i;
    if (ctl->output == CTL_JSON) {
        ctl_print_json(json_incref(list), true);
    } else if (ctl->output == CTL_JSONL) {
        json_array_foreach(mounts, i, mount)
        {
            ctl_print_json(json_incref(mount), false);
        }
    } else {
        print_table(mounts, ctl_flag(ctl, "wide"));
    }
}

/* --- Forgetting */

static bool is_unanswered(void *list, const char *name)
{
    const json_t *node;
    size_t i;
    json_array_foreach(json_object_get(list, "unanswered"), i, node)
    {
        if (has(node, "node", name)) {
            return true;
        }
    }
    return false;
}

/* One node is enough, because it tells the others. Returns 0 or an exit code. */
static int send_ids(struct ctl *ctl, json_t *list, const json_t *chosen)
{
    for (size_t next = 0; next < json_array_size(chosen);) {
        uint64_t ids[MOUNT_FORGET_MAX];
        struct mount_list_query query = { .forget = ids, .is_down = is_unanswered, .ctx = list };
        while (next < json_array_size(chosen) && query.forget_count < MOUNT_FORGET_MAX) {
            const char *id = cluster_text(json_array_get(chosen, next++), "id");
            ids[query.forget_count++] = strtoull(id, NULL, 16);
        }
        json_t *rest;
        bool is_done = load(ctl, &query, &rest) == 0 && cluster_number(rest, "answered") > 0;
        json_decref(rest);
        if (!is_done) {
            return ctl_fail(ERR_UNAVAILABLE, "no node has confirmed the request; repeat it");
        }
    }
    return 0;
}

static void print_forgotten(const struct ctl *ctl, json_t *chosen)
{
    const json_t *mount;
    size_t i;
    if (ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:O}", "forgotten", chosen), ctl->output == CTL_JSON);
        return;
    }
    json_array_foreach(chosen, i, mount)
    {
        printf("forgot the mount %s on %s%s\n", SHOW(mount, "mount_point"), SHOW(mount, "host"),
               has(mount, "state", "mounted") ? "; if it still runs, it will report again" : "");
    }
    if (json_array_size(chosen) == 0) {
        printf("no mount is silent or unmounted\n");
    }
}

/* Appends the mounts that `id` names to `chosen`. Returns 0 or an exit code. */
static int choose(const json_t *list, const char *id, json_t *chosen)
{
    bool is_all = strcmp(id, "all") == 0;
    json_t *mount;
    char shown[100];
    size_t i, before = json_array_size(chosen);
    json_array_foreach(json_object_get(list, "mounts"), i, mount)
    {
        if (is_all ? !has(mount, "state", "mounted") : has(mount, "id", id)) {
            json_array_append(chosen, mount);
        }
    }
    if (is_all || json_array_size(chosen) > before) {
        return 0;
    }
    return ctl_fail(ERR_NOT_FOUND,
                    "no mount has the id \"%s\"; `cairn clients --mounts` lists them",
                    ctl_escape(id, strlen(id), shown, sizeof shown));
}

static int forget(struct ctl *ctl, json_t *list, const char *ids)
{
    json_t *chosen = json_array();
    char *copy = mem_strdup(ids);
    int exit_code = 0;
    for (char *rest = copy; rest && exit_code == 0;) {
        exit_code = choose(list, strsep(&rest, ","), chosen);
    }
    mem_free(copy);
    exit_code = exit_code ? exit_code : send_ids(ctl, list, chosen);
    if (exit_code == 0) {
        print_forgotten(ctl, chosen);
    }
    json_decref(chosen);
    return exit_code;
}

int ctl_mounts(struct ctl *ctl)
{
    const char *id = ctl_option(ctl, "forget");
    json_t *list;
    int exit_code = load_shown(ctl, &list);
    if (exit_code == 0 && id) {
        exit_code = forget(ctl, list, id);
    } else if (exit_code == 0) {
        print_list(ctl, list);
    }
    json_decref(list);
    return exit_code;
}

/* --- Notes of `cairn health` */

/* Takes `text`. */
static void add_note(json_t *notes, const json_t *mount, char *text, const char *remedy)
{
    json_object_set_new(notes, text,
                        has(mount, "state", "mounted")
                            ? json_string(remedy)
                            : json_sprintf("%s, and then mount again or run `cairn clients "
                                           "--mounts --forget %s`",
                                           remedy, cluster_text(mount, "id")));
    mem_free(text);
}

static void add_stop_note(json_t *notes, const json_t *mount)
{
    if (is_stopped(mount)) {
        char *remedy = mem_printf("read its log, and run `cairn mount --accept-losses %s` there",
                                  shell_word(cluster_text(mount, "mount_point")).text);
        add_note(notes, mount,
                 mem_printf("the mount %s on %s is stopped after a crash, and refuses all changes",
                            SHOW(mount, "mount_point"), SHOW(mount, "host")),
                 remedy);
        mem_free(remedy);
    }
}

static void add_notes(json_t *notes, const json_t *mount)
{
    const char *host = SHOW(mount, "host"), *point = SHOW(mount, "mount_point");
    long long unstored = cluster_number(mount, "unstored_files");
    long long rescued = cluster_number(mount, "rescued_files");
    long long lost = cluster_number(mount, "lost_files");
    long long fenced = cluster_number(mount, "fenced_holders");
    if (has(mount, "state", "silent")) {
        add_note(notes, mount,
                 mem_printf("the mount %s on %s has been silent for %s", point, host,
                            SHOW_AGE(mount, "report_age_ms")),
                 "check that host");
    }
    if (unstored > 0) {
        add_note(notes, mount,
                 mem_printf("the mount %s on %s has not stored %lld file%s", point, host, unstored,
                            unstored == 1 ? "" : "s"),
                 "read the cause in that mount's log");
    }
    if (fenced > 0 && has(mount, "state", "mounted")) {
        add_note(notes, mount,
                 mem_printf("the mount %s on %s refuses the former holders of %lld lock%s", point,
                            host, fenced, fenced == 1 ? "" : "s"),
                 "find them in that mount's log and restart them");
    }
    if (lost > 0 && cluster_number(mount, "lost_age_ms") < LOSS_NOTE_MS) {
        add_note(notes, mount,
                 mem_printf("the mount %s on %s has lost changes to %lld file%s in a crash", point,
                            host, lost, lost == 1 ? "" : "s"),
                 "find them in that mount's log and restart their writers");
    }
    if (rescued > 0) {
        add_note(notes, mount,
                 mem_printf("the host %s has %lld rescued file%s in %s", host, rescued,
                            rescued == 1 ? "" : "s", SHOW(mount, "rescue_directory")),
                 "put back what you need and empty that directory");
    }
}

/* Keeps the newest count, and collects the ids of the mounts that will not count again. */
static void add_to_directory(json_t *directory, const json_t *mount)
{
    enum { IDS_BYTES_MAX = 160 }; /* ten ids; the note names further ones once these are gone */
    const char *ids = cluster_text(directory, "id");
    if (cluster_number(mount, "report_age_ms") <= cluster_number(directory, "report_age_ms")) {
        json_object_set(directory, "report_age_ms", json_object_get(mount, "report_age_ms"));
        json_object_set(directory, "rescued_files", json_object_get(mount, "rescued_files"));
    }
    if (!has(mount, "state", "mounted") && strlen(ids) < IDS_BYTES_MAX) {
        json_t *more = json_sprintf("%s%s%s", ids, ids[0] ? "," : "", cluster_text(mount, "id"));
        json_object_set_new(directory, "id", more);
        json_object_set_new(directory, "state", json_string("unmounted"));
    }
}

/* Several mounts can report one rescue directory. Moves the counts of rescued files to one further
 * entry of `mounts` for each directory, so that it gets one note. */
static void group_rescued_files(json_t *mounts)
{
    json_t *directories = json_object();
    for (size_t i = 0, count = json_array_size(mounts); i < count; i++) {
        json_t *mount = json_array_get(mounts, i);
        if (cluster_number(mount, "rescued_files") == 0) {
            continue;
        }
        char *name = mem_printf("%s\n%s", SHOW(mount, "host"), SHOW(mount, "rescue_directory"));
        json_t *directory = json_object_get(directories, name);
        if (!directory) {
            directory = json_pack("{s:s, s:s, s:s, s:O, s:s}", "id", "", "host",
                                  cluster_text(mount, "host"), "rescue_directory",
                                  cluster_text(mount, "rescue_directory"), "report_age_ms",
                                  json_object_get(mount, "report_age_ms"), "state", "mounted");
            json_array_append(mounts, directory);
            json_object_set_new(directories, name, directory);
        }
        add_to_directory(directory, mount);
        json_object_del(mount, "rescued_files");
        mem_free(name);
    }
    json_decref(directories);
}

static bool is_down(void *cluster, const char *name)
{
    return !cluster_node(cluster, name);
}

void ctl_mounts_advise(struct ctl *ctl, json_t *cluster, json_t *advice)
{
    json_t *list, *item;
    if (load(ctl, &(struct mount_list_query){ .is_down = is_down, .ctx = cluster }, &list) != 0) {
        return;
    }
    json_t *notes = json_object(); /* the remedy for each text */
    const char *text;
    size_t i, count = 0;
    group_rescued_files(json_object_get(list, "mounts"));
    json_array_foreach(json_object_get(list, "mounts"), i, item)
    {
        add_stop_note(notes, item); /* first, because the list is cut */
    }
    json_array_foreach(json_object_get(list, "mounts"), i, item)
    {
        add_notes(notes, item);
    }
    json_object_foreach(notes, text, item)
    {
        if (count++ == NOTES_MAX) {
            troubles_add(advice, NULL, "more mounts need attention",
                         "`cairn clients --mounts` lists them");
            break;
        }
        troubles_add(advice, NULL, text, json_string_value(item));
    }
    json_decref(notes);
    json_decref(list);
}
