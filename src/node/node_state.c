/* What others may ask about the node: who it is, its time, whether it is ready; and its state as a tree. */
#include "node/node_private.h"

const uint8_t *node_cluster_id(const struct node *node)
{
    return node->groups.topology ? node->groups.topology->cluster_id : NULL;
}

struct requests *node_requests(struct node *node)
{
    return &node->requests;
}

bool node_accept_peer(struct node *node, struct conn *conn, const struct frame *frame)
{
    return peer_links_accept(&node->links, conn, frame);
}

uint64_t node_id(const struct node *node)
{
    return node->id;
}

uint64_t node_whole_bytes(const struct node *node)
{
    return node->config.whole_bytes;
}

uint64_t node_value_bytes(const struct node *node)
{
    return node->config.value_bytes;
}

uint64_t node_boot_id(const struct node *node)
{
    return node->boot_id;
}

const char *node_name(const struct node *node)
{
    return node->config.name;
}

uint64_t node_epoch(const struct node *node)
{
    return node->groups.topology ? node->groups.topology->epoch : 0;
}

size_t node_cluster_size(const struct node *node)
{
    return node->groups.topology ? node->groups.topology->node_count : 0;
}

void node_hear_time(struct node *node, uint64_t time)
{
    /* However far ahead of the clock here: nodes whose logs' times differed would refuse the writes of each other's clients as late, or
     * keep their sessions for a day. */
    hlc_hear(&node->hlc, time, env_now_us(node->env));
}

uint64_t node_time(const struct node *node)
{
    return request_time(&node->requests.host);
}

void node_count_client(struct node *node, int change)
{
    node->counters.connections += (uint64_t)(int64_t)change;
}

void node_count_refused(struct node *node)
{
    node->counters.frames_refused++;
}

bool node_is_ready(const struct node *node)
{
    if (!node->log || lease_grace_is_active(&node->lease_grace)) {
        return false;
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        const struct replica *replica = node->groups.replicas[i];
        if (replica && replica_is_wanted(replica) && replica_leader_node(replica) == 0) {
            return false;
        }
    }
    return true;
}

static void dump_partition(struct replica *replica, struct buf *out)
{
    const struct raft *raft = replica_raft(replica);
    buf_printf(out,
               "  group %u: %s term=%lu leader=%lu log=%lu..%lu durable=%lu commit=%lu applied=%lu "
               "flushed=%lu cut=%lu "
               "reads=%lu/%lu sessions=%016lx records=%016lx\n",
               replica_group(replica), raft_role_name(raft->role), raft->term, raft->leader,
               raft->log_start, raft->last_index, raft->durable_index, raft->commit,
               replica_applied(replica), raft->flushed, raft->cut, raft->read_confirmed,
               raft->read_sequence, store_replica_sessions_digest(replica_store(replica)),
               store_replica_digest(replica_store(replica)));
    for (int i = 0; raft->role == RAFT_LEADER && i < raft->config.replica_count; i++) {
        const struct raft_progress *progress = &raft->progress[i];
        buf_printf(out, "    replica %lu: match=%lu next=%lu state=%d inflight=%u/%u flushed=%lu\n",
                   progress->id, progress->match, progress->next, (int)progress->state,
                   progress->inflight_messages, progress->inflight_bytes, progress->flushed);
    }
}

void node_dump(const struct node *node, struct buf *out)
{
    buf_printf(out, "node %s id=%lu hlc=%lu epoch=%lu stopping=%d\n", node->config.name, node->id,
               node->hlc.time, node_epoch(node), node->is_stopping);
    for (size_t i = 0; i < node->links.count; i++) {
        const struct peer_link *link = node->links.items[i];
        buf_printf(out, "  peer %s id=%lu up=%d out=%zu round=%lu/%lu\n", link->name, link->node_id,
                   link->peer.conn != NULL, link->conn ? conn_out_bytes(link->conn) : 0,
                   link->peer.round_done, link->peer.round_sent);
    }
    if (node->store) {
        const struct store_stats *stats = store_stats(node->store);
        buf_printf(out, "  store overlay=%lu used=%lu keys=%lu flushes=%lu\n", stats->overlay_bytes,
                   store_stored_bytes(node->store), stats->keys, stats->flushes);
        buf_printf(out, "  log live=%lu batches=%lu\n", log_live_bytes(node->log),
                   log_stats(node->log)->batches);
    }
    for (size_t i = 0; i < node->groups.count; i++) {
        if (node->groups.replicas[i]) {
            dump_partition(node->groups.replicas[i], out);
        }
    }
}
