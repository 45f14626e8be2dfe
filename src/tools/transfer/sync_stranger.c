/* See sync_stranger.h. */
#include "tools/transfer/sync_stranger.h"

#include <stdlib.h>
#include <string.h>

#include "base/internal_key.h"
#include "health/cluster_view.h"
#include "tools/watch/ctl_follow.h"

enum { POLL_MS = 2000 };

enum state { READY, EMPTY, RESTORING, UNDECIDED };

/* Returns READY, EMPTY or an error. Directories and Cairn's own keys do not count, because a mount
 * creates them by itself. */
static int check_keys(struct cairn *cairn, const char *prefix)
{
    struct cairn_scan_options options = { .prefix = prefix,
                                          .prefix_size = strlen(prefix),
                                          .meta_only = true };
    struct cairn_scan *scan;
    struct cairn_entry entry;
    int status = cairn_scan_open(cairn, &options, &scan);
    if (status != 0) {
        return status;
    }
    do {
        status = cairn_scan_next(scan, &entry);
    } while (status == 1 && (strcmp(cairn_type(&entry.meta), "directory") == 0 ||
                             span_has_prefix(span_of(entry.key, entry.key_size),
                                             span_of_string(INTERNAL_PREFIX))));
    cairn_scan_close(scan);
    return status < 0 ? status : status == 1 ? READY : EMPTY;
}

/* Returns a state or an error. Only administrators may list the records of restores, but every user
 * may read their number from the primary of the control group. */
static int check_restores(struct cairn *cairn)
{
    char *text;
    int status = cairn_status_json(cairn, NULL, &text);
    if (status != 0) {
        return status;
    }
    json_t *cluster = json_loads(text, 0, NULL);
    free(text);
    cluster_settle(cluster);
    const json_t *control = json_array_get(json_object_get(cluster, "partitions"), 0);
    const json_t *primary = cluster_node(cluster, cluster_text(control, "primary"));
    const json_t *count =
        json_object_get(json_object_get(primary, "counters"), "restores_unfinished");
    status = json_integer_value(count) > 0 ? RESTORING : count ? READY : UNDECIDED;
    json_decref(cluster);
    return status;
}

/* The keys come first, because a restore is recorded before it writes any. */
static int find_state(struct cairn *cairn, const char *prefix)
{
    int state = check_keys(cairn, prefix);
    return state == READY ? check_restores(cairn) : state;
}

static void explain(enum state state, const char *prefix, const char *directory)
{
    char shown[200];
    fprintf(stderr, "cairn: %s is not updated: its files come from another cluster, and ",
            directory);
    if (state == EMPTY) {
        fprintf(stderr,
                "this one has no keys below \"%s\" (restore them, or delete the files and "
                ".cairn-sync%%+ to start afresh)\n",
                ctl_escape(prefix, strlen(prefix), shown, sizeof shown));
    } else {
        fprintf(stderr, "%s (see `cairn health`)\n",
                state == RESTORING ? "a restore has not finished in this one"
                                   : "this one cannot tell whether it is being restored");
    }
}

int stranger_wait(struct ctl *ctl, const char *prefix, const char *directory, bool is_once)
{
    for (int explained = READY; !follow_is_over(); follow_sleep(POLL_MS)) {
        int state = find_state(ctl->cairn, prefix);
        if (state == READY) {
            fprintf(stderr, "cairn: %s now follows another cluster than before\n", directory);
            break;
        }
        if (state < 0 && (is_once || !cairn_error(state)->is_retryable)) {
            return ctl_fail_last(ctl, state);
        }
        state = state < 0 ? UNDECIDED : state;
        if (state != explained) {
            explain(state, prefix, directory);
            explained = state;
        }
        if (is_once) {
            return cairn_error(CAIRN_CLUSTER_MISMATCH)->exit_code;
        }
    }
    return 0;
}
