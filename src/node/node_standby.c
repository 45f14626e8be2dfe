/* A node's part in a standby cluster (cluster/standby.h): it changes the cluster's role on request,
 * acts on that role, and reports the lag.
 *
 * membership/admin.c calls node_change_role on the primary of the control group. Every node calls
 * node_follow_role when its store is open, and with each new topology. request/request_standby.c
 * has the refusals.
 *
 * Nodes keep each key's expiry, but treat no key as due while the cluster is a standby. Otherwise a
 * late layer would let a key expire that the source has renewed. */
#include <inttypes.h>
#include <stdlib.h>

#include "node/node_private.h"

int node_change_role(struct topology *changed, const char *wanted, struct buf *text,
                     struct err *err)
{
    if (wanted[0] != '\0') {
        char *end;
        uint64_t role = strtoull(wanted, &end, 10), turn = strtoull(end, &end, 10);
        if (role > STANDBY_PROMOTED || *end != '\0') {
            return err_set(err, ERR_BAD_REQUEST, "malformed request for a standby role");
        }
        if (standby_may_change(changed->standby_role, changed->standby_turn, role, turn)) {
            changed->standby_role = role;
            changed->standby_turn = turn;
        }
    }
    buf_printf(text, "%d %" PRIu64 " %" PRIu64, (int)changed->standby_role, changed->standby_turn,
               changed->epoch);
    return 0;
}

void node_follow_role(struct node *node)
{
    static const char *const names[] = { "none", "loading", "readable", "promoted" };
    enum standby_role role = node->groups.topology->standby_role;
    /* The topologies in between may have been skipped. */
    bool has_loaded = node->groups.topology->standby_turn > node->standby_turn + 1;
    if (role != node->standby_role) {
        LOG_INFO(node->logger, "event=standby role=%s", names[role]);
    }
    if (role == STANDBY_LOADING || (role == STANDBY_READABLE && has_loaded)) {
        requests_refuse_readers(&node->requests);
    }
    store_withhold_expiry(node->store, standby_is_active(role));
    node->standby_role = role;
    node->standby_turn = node->groups.topology->standby_turn;
}

void node_count_standby(struct node *node, struct counters *out)
{
    const struct topology *topology = node->groups.topology;
    if (!standby_is_active(topology->standby_role)) {
        return;
    }
    out->standby = 1;
    out->standby_loading = topology->standby_role == STANDBY_LOADING;

    struct span key = span_of_string(STANDBY_MARK_KEY);
    struct replica *replica =
        groups_find(&node->groups, topology->partitions[topology_locate(topology, key)].group);
    struct record record;
    struct standby_mark mark;
    struct err err;
    if (!replica || !replica_is_readable(replica) ||
        store_get(replica_store(replica), key, &record, &err) != 0 ||
        !standby_mark_unpack(record.value, &mark) || mark.layer_id == 0) {
        return;
    }
    uint64_t now_us = env_now_us(node->env) + (uint64_t)node_date(node).earliest_us;
    out->standby_data_time_seconds = mark.data_us / 1000000;
    out->standby_lag_seconds = now_us > mark.data_us ? (now_us - mark.data_us) / 1000000 : 0;
    out->standby_lag_limit_seconds = mark.lag_limit_s;
}
