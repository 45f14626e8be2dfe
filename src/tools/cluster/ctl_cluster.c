/* Loads the status of the cluster; see ctl_cluster.h. */
#include "tools/cluster/ctl_cluster.h"

#include <stdlib.h>
#include <unistd.h>

#include "tools/cli/printed_command.h"

enum { LOADS_MAX = 10, AGAIN_US = 50 * 1000 };

void cluster_describe_pause(const json_t *status, struct buf *text)
{
    buf_printf(text,
               "rebalancing is paused, even for nodes that are being drained or removed; resume it "
               "with `%s --undo`\n",
               printed_command_for(cluster_text(status, "cluster_id"), "topology pause").text);
}

static int load_once(struct ctl *ctl, json_t **out)
{
    char *text;
    int status = cairn_status_json(ctl_open(ctl), NULL, &text);
    if (status) {
        return ctl_fail_last(ctl, status);
    }
    *out = json_loads(text, 0, NULL);
    free(text);
    if (!*out) {
        return ctl_fail(-2, "cannot parse the cluster's status: it is not valid JSON");
    }
    cluster_settle(*out);
    return 0;
}

/* Whether the status is based on the newest topology that any node reports. */
static bool is_newest(const json_t *status)
{
    size_t i;
    json_t *node;
    json_array_foreach(json_object_get(status, "nodes"), i, node)
    {
        if (cluster_number(node, "epoch") > cluster_number(status, "epoch")) {
            return false;
        }
    }
    return true;
}

int cluster_load(struct ctl *ctl, json_t **out)
{
    int exit_code = load_once(ctl, out);
    /* The node that supplied the topology may learn of a change slightly later than the others, so
     * retry. */
    for (int i = 1; exit_code == 0 && i < LOADS_MAX && !is_newest(*out); i++) {
        json_decref(*out);
        usleep(AGAIN_US);
        exit_code = load_once(ctl, out);
    }
    return exit_code;
}

bool cluster_is_gathered(const json_t *cluster)
{
    return json_is_true(json_object_get(cluster, "primaries_gathered"));
}

bool cluster_is_paused(const json_t *cluster)
{
    return json_is_true(json_object_get(cluster, "moves_paused"));
}
