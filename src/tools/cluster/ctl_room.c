/* Checks that the nodes have room for a plan's new replicas, before a command applies the plan.
 *
 * The control group's primary does not know how much space the other nodes have, so the command
 * compares the plan with their status. The sizes are estimates. If the replicas do not fit after
 * all, the nodes stop the moves themselves (replica/replica_room.c). */
#include "base/units.h"
#include "tools/cluster/ctl_cluster.h"

/* Returns how many more bytes the node can store, or -1 if it has not reported that. */
static long long find_room(const json_t *status, const char *name)
{
    const json_t *counters = json_object_get(cluster_node(status, name), "counters");
    return counters ? cluster_number(counters, "replica_room_bytes") : -1;
}

/* Checks one element of the plan's "nodes". Returns an exit code. */
static int check_node(const json_t *status, const json_t *planned)
{
    const char *name = cluster_text(planned, "name");
    long long more = cluster_number(planned, "bytes_then") - cluster_number(planned, "bytes");
    long long room = find_room(status, name);
    char sizes[2][UNITS_TEXT_BYTES];
    if (cluster_number(planned, "partitions_then") <= cluster_number(planned, "partitions")) {
        return 0;
    }
    if (room < 0) {
        return ctl_fail(CAIRN_FAILED,
                        "cannot check the free space of %s, which does not answer: try again when "
                        "it does (--force overrides this check)",
                        name);
    }
    if (more < room) {
        return 0;
    }
    return ctl_fail(CAIRN_FAILED,
                    "%s would get %s more, but has room for %s. Give it more disk space or a "
                    "larger --map-bytes. Or add a node if needed, and raise the other nodes' "
                    "weights with `cairn topology apply` (--force overrides this check)",
                    name, units_format_bytes((uint64_t)(more > 0 ? more : 0), sizes[0]),
                    units_format_bytes((uint64_t)room, sizes[1]));
}

int cluster_check_room(struct ctl *ctl, const char *plan_text, const char *drained)
{
    json_t *status = NULL, *plan = plan_text ? json_loads(plan_text, 0, NULL) : NULL;
    const json_t *nodes = json_object_get(plan, "nodes");
    int exit_code = cluster_load(ctl, &status);
    if (exit_code == 0 && !nodes) {
        exit_code = ctl_fail(CAIRN_FAILED, "cannot parse the cluster's plan; nothing was changed");
    }
    for (size_t i = 0; exit_code == 0 && i < json_array_size(nodes); i++) {
        const json_t *planned = json_array_get(nodes, i);
        if (!drained || (cluster_node(status, drained) &&
                         find_room(status, cluster_text(planned, "name")) >= 0)) {
            exit_code = check_node(status, planned);
        }
    }
    json_decref(plan);
    json_decref(status);
    return exit_code;
}
