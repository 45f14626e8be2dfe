/* `cairn history purge`: erases a key's old values, and says where copies may remain.
 *
 * Editors save a file under a temporary name and rename it, so a secret is usually also in the
 * history of a key that nobody knows. The command follows the renames in the log to name those. */
#include <inttypes.h>
#include <stdlib.h>

#include "tools/cli/printed_command.h"
#include "tools/history/ctl_past.h"

enum { NAMES_MAX = 200 };

/* Where a purged value may survive, besides the places that the command can name. */
static const struct {
    const char *name, *text;
} remains[] = {
    { "other_keys", "other keys to which the value was copied; purge those too" },
    { "backups", "backups and exports" },
    { "disk", "the nodes' write-ahead logs and free disk pages, until they are overwritten" },
    { "absent_nodes", "nodes that are down, until they have caught up, and removed nodes" },
};
enum { REMAINS_COUNT = sizeof remains / sizeof *remains };

struct purge {
    struct cairn_history_report *report;
    bool exists;
    struct buf names[NAMES_MAX]; /* the key, and then the keys that renames connect with it */
    size_t name_count;
    bool has_more_names; /* there was no room for some, or a log could not be read */
};

static void add_name(struct purge *purge, struct span name)
{
    for (size_t i = 0; i < purge->name_count; i++) {
        if (span_equal(buf_span(&purge->names[i]), name)) {
            return;
        }
    }
    if (purge->name_count == NAMES_MAX) {
        purge->has_more_names = true;
        return;
    }
    buf_append(&purge->names[purge->name_count++], name.data, name.size);
}

static void follow_renames(struct ctl *ctl, struct purge *purge, struct span key)
{
    struct cairn_log_options options = { .key = key.data,
                                         .key_size = key.size,
                                         .newest_first = true };
    struct cairn_log *log;
    struct cairn_log_entry entry;
    int status = cairn_log_open(ctl->cairn, &options, &log);
    if (status == 0) {
        while ((status = cairn_log_next(log, &entry)) == 1) {
            if (entry.other_key_size > 0) {
                add_name(purge, span_of(entry.other_key, entry.other_key_size));
            }
        }
        cairn_log_close(log);
    }
    purge->has_more_names = purge->has_more_names || (status != 0 && status != CAIRN_NO_HISTORY);
}

static void print_json(const struct ctl *ctl, const struct purge *purge)
{
    const struct cairn_history_report *report = purge->report;
    json_t *object = json_object(), *snapshots = json_array(), *places = json_array();
    json_t *renamed = json_array();
    for (size_t i = 0; i < report->snapshot_count; i++) {
        json_array_append_new(snapshots, json_string(report->snapshots[i].name));
    }
    for (size_t i = 1; i < purge->name_count; i++) {
        json_t *name = json_object();
        ctl_json_bytes(name, "key", purge->names[i].data, purge->names[i].size);
        json_array_append_new(renamed, name);
    }
    for (size_t i = 0; i < REMAINS_COUNT; i++) {
        json_array_append_new(places, json_string(remains[i].name));
    }
    ctl_json_bytes(object, "key", ctl->argv[0], strlen(ctl->argv[0]));
    json_object_set_new(object, "purged", json_integer((json_int_t)report->purged));
    json_object_set_new(object, "has_current_value", json_boolean(purge->exists));
    json_object_set_new(object, "snapshots", snapshots);
    json_object_set_new(object, "other_names", renamed);
    json_object_set_new(object, "has_more_names", json_boolean(purge->has_more_names));
    json_object_set_new(object, "may_remain_in", places);
    ctl_print_json(object, ctl->output == CTL_JSON);
}

static void print_text(const struct ctl *ctl, const struct purge *purge)
{
    const struct cairn_history_report *report = purge->report;
    printf("purged %" PRIu64 " old version%s of ", report->purged, past_plural(report->purged));
    ctl_print_escaped(purge->names[0].data, purge->names[0].size);
    puts("\n\nCopies may remain in:");
    if (purge->exists) {
        puts("  - the current value; if it is still the secret, replace it and purge again");
    }
    for (size_t i = 0; i < report->snapshot_count; i++) {
        const char *name = report->snapshots[i].name;
        printf("  - the snapshot %s, until it ends or you run `%s %s`; purge again "
               "afterwards to be sure\n",
               name, printed_command(ctl, "snapshot remove").text, name);
    }
    for (size_t i = 1; i < purge->name_count; i++) {
        fputs("  - the key ", stdout);
        ctl_print_escaped(purge->names[i].data, purge->names[i].size);
        puts(", which the file was renamed from or to; purge it too");
    }
    if (purge->has_more_names) {
        puts("  - further names of the file; `cairn log KEY` shows its renames");
    }
    for (size_t i = 0; i < REMAINS_COUNT; i++) {
        printf("  - %s\n", remains[i].text);
    }
    puts("\nIf the value was a secret, treat it as disclosed and change it.");
}

int ctl_history_purge(struct ctl *ctl)
{
    struct span key = span_of_string(ctl->argv[0]);
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_PURGE,
                                             .prefix = key.data,
                                             .prefix_size = key.size };
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = key.data, .key_size = key.size };
    struct cairn_result current;
    struct purge purge = { 0 };
    int status = cairn_history_call(ctl_open(ctl), &request, &purge.report);
    if (status != 0) {
        return ctl_fail_last(ctl, status);
    }
    /* If the read fails, it is safer to report that the key may exist. */
    purge.exists = cairn_call(ctl->cairn, &get, &current) != CAIRN_NOT_FOUND;
    cairn_result_free(&current);
    add_name(&purge, key);
    for (size_t i = 0; i < purge.name_count && !purge.has_more_names; i++) {
        follow_renames(ctl, &purge, buf_span(&purge.names[i]));
    }
    if (ctl_is_json(ctl)) {
        print_json(ctl, &purge);
    } else {
        print_text(ctl, &purge);
    }
    fflush(stdout);
    if (key.data[key.size - 1] == '/') {
        fputs("cairn: purge takes one key; the keys below this directory were NOT purged\n",
              stderr);
    } else if (purge.report->purged == 0 && purge.report->snapshot_count == 0) {
        fputs("cairn: this key has no old value; check its name, which is not a prefix\n", stderr);
    }
    for (size_t i = 0; i < purge.name_count; i++) {
        buf_fini(&purge.names[i]);
    }
    free(purge.report);
    return 0;
}
