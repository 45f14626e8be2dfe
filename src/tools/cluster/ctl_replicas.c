/* `cairn topology replicas`: raises the number of replicas, and waits until they exist.
 *
 * The primary of the control group checks the request (node/membership/admin.c), and ctl_room.c
 * checks the room. The cluster creates the replicas by itself, so interrupting the command does not
 * stop it. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/units.h"
#include "health/survival.h"
#include "tools/cluster/ctl_cluster.h"

enum { POLL_US = 500 * 1000 };

/* Returns 0 if every node has room for its new replicas, and otherwise an exit code. */
static int check_room(struct ctl *ctl)
{
    char *text = NULL;
    int exit_code =
        ctl_change_cluster(ctl, ctl->argv[0], CAIRN_REPLICAS_PLAN | CAIRN_CHANGE_JSON, &text);
    exit_code = exit_code ? exit_code : cluster_check_room(ctl, text, NULL);
    free(text);
    return exit_code;
}

static void print_result(const json_t *status)
{
    json_t *survival = survival_describe(status);
    long long replicas = cluster_number(status, "replicas");
    printf("each partition has %lld replica%s%s%s\n", replicas, replicas == 1 ? "" : "s",
           survival ? "; " : "", survival ? cluster_text(survival, "text") : "");
    json_decref(survival);
}

/* Waits until every partition has at least `wanted` members, and no group is changing. Returns an
 * exit code. */
static int wait_for_replicas(struct ctl *ctl, size_t wanted)
{
    struct buf blockers = { 0 };
    json_t *status = NULL;
    int exit_code;
    for (size_t before = 0; (exit_code = cluster_poll(ctl, &status)) == 0; usleep(POLL_US)) {
        const json_t *first = json_array_get(json_object_get(status, "partitions"), 1);
        size_t planned = json_array_size(json_object_get(first, "replicas"));
        size_t left = cluster_count_unfinished(status);
        /* The node that supplied the topology may not have heard of the change yet. */
        bool is_heard = (size_t)cluster_number(status, "replicas") >= wanted;
        if (is_heard && planned < wanted) {
            exit_code = ctl_fail(CAIRN_FAILED,
                                 "the number of replicas is raised, but only %zu nodes are left "
                                 "to hold them: add a node, or end a drain",
                                 planned);
        } else if (is_heard && left == 0 && !ctl_is_json(ctl)) {
            print_result(status);
        }
        if (exit_code || (is_heard && left == 0)) {
            json_decref(status);
            break;
        }
        cluster_report_blockers(status, "", &blockers);
        json_decref(status);
        if (left != before && left > 0) {
            fprintf(stderr, "%zu partition%s still being copied\n", left,
                    left == 1 ? " is" : "s are");
        }
        before = left;
    }
    buf_fini(&blockers);
    return exit_code;
}

int ctl_topology_replicas(struct ctl *ctl)
{
    bool is_forced = ctl_flag(ctl, "force"), is_dry = ctl_flag(ctl, "dry-run");
    bool waits = !is_dry && !ctl_flag(ctl, "no-wait");
    unsigned what = (is_dry ? CAIRN_REPLICAS_PLAN : CAIRN_REPLICAS_RAISE) |
                    (is_forced ? CAIRN_CHANGE_FORCED : 0) |
                    (ctl_is_json(ctl) ? CAIRN_CHANGE_JSON : 0);
    uint64_t wanted;
    char *text = NULL;
    if (!units_parse_number(ctl->argv[0], &wanted) || wanted < 1 || wanted > LIMIT_REPLICAS) {
        return ctl_usage("'%.80s' is not a number of replicas from 1 to %d", ctl->argv[0],
                         LIMIT_REPLICAS);
    }
    int exit_code = is_forced ? 0 : check_room(ctl);
    exit_code = exit_code ? exit_code : ctl_change_cluster(ctl, ctl->argv[0], what, &text);
    if (exit_code == 0 && !ctl_is_json(ctl)) {
        printf("%s\n", text ? text : "");
        fflush(stdout);
    }
    exit_code = exit_code == 0 && waits ? wait_for_replicas(ctl, wanted) : exit_code;
    if (exit_code == 0 && ctl_is_json(ctl)) {
        ctl_print_json(json_pack("{s:i, s:b, s:b, s:o?}", "replicas", (int)wanted, "dry_run",
                                 is_dry, "waited", waits, "plan",
                                 text ? json_loads(text, 0, NULL) : NULL),
                       ctl->output == CTL_JSON);
    }
    free(text);
    return exit_code;
}
