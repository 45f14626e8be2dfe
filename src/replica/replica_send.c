/* Messages to other replicas, with the payloads of their entries: from the log's memory, or read for those who lag behind. */
#include "replica/replica_private.h"

#include <stddef.h>

#include "base/check.h"

/* Payloads of an append: just read from disk (fetched, beginning with index fetched_first), or in
 * the log's memory. */
static bool find_payloads(struct replica *replica, const struct raft_message *message,
                          struct blob **fetched, uint64_t fetched_first, uint32_t fetched_count)
{
    for (uint32_t i = 0; i < message->count; i++) {
        uint64_t index = message->index + 1 + i;
        replica->host->scratch->terms[i] = raft_term_at(&replica->raft, index);
        if (fetched && index >= fetched_first && index < fetched_first + fetched_count) {
            replica->host->scratch->blobs[i] = fetched[index - fetched_first];
        } else {
            replica->host->scratch->blobs[i] =
                log_peek(replica->host->log, replica->group.group, index);
        }
        if (!replica->host->scratch->blobs[i]) {
            return false;
        }
    }
    return true;
}

void replica_send_messages(struct replica *replica, struct blob **fetched, uint64_t fetched_first,
                           uint32_t fetched_count)
{
    struct raft *raft = &replica->raft;
    for (size_t i = 0; i < raft->out.message_count; i++) {
        struct raft_message *message = &raft->out.messages[i];
        uint64_t node_id = replica_node_of(replica, message->to);
        CHECK(message->count <= LIMIT_RAFT_APPEND_ENTRIES);
        if (node_id == 0) {
            continue; /* it was a member when this was said */
        }
        /* An append of a term that is over may name entries that were replaced since. */
        if (message->count > 0 &&
            (message->term != raft->term ||
             !find_payloads(replica, message, fetched, fetched_first, fetched_count))) {
            continue; /* Raft repeats */
        }
        message->to_learner = (message->type == RAFT_APPEND || message->type == RAFT_IMAGE) &&
                              !raft_members_find(raft_members_newest(raft), message->to);
        replica->host->send(replica->host->ctx, node_id, message, replica->host->scratch->terms,
                            replica->host->scratch->blobs);
    }
    raft->out.message_count = 0;
}

static void fetch_done(void *ctx, int status, uint64_t first, struct blob **payloads,
                       uint32_t count)
{
    struct replica_fetch *fetch = ctx;
    struct replica *replica = fetch->replica;
    uint32_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += payloads[i]->size;
    }
    fetch->is_active = false;
    if (fetch->is_paced) {
        move_pace_spend(replica->host->move_pace, (int64_t)bytes - LIMIT_RAFT_APPEND_BYTES);
    }
    if (status != 0) {
        LOG_WARN(replica->host->logger, "part=%u index=%lu cannot read the log for a replica: %s",
                 replica->group.group, first, err_info(status)->name);
        count = 0;
    }
    replica_tell_time(replica);
    raft_fetched(&replica->raft, fetch->to, first, count, bytes);
    replica_settle(replica);
    replica_send_messages(replica, payloads, first, count);
    for (uint32_t i = 0; i < count; i++) {
        blob_unref(payloads[i]);
    }
}

/* NULL: all are reading. */
static struct replica_fetch *free_fetch(struct replica *replica)
{
    for (int i = 0; i < LIMIT_RAFT_PEERS; i++) {
        if (!replica->fetches[i].is_active) {
            return &replica->fetches[i];
        }
    }
    return NULL;
}

static void fill_done(void *ctx, int status, uint64_t first, struct blob **payloads, uint32_t count)
{
    struct replica_fetch *fetch = ctx;
    struct replica *replica = fetch->replica;
    fetch->is_active = false;
    if (count > 0 && raft_fill_send(&replica->raft, fetch->to, first)) {
        replica_send_messages(replica, payloads, first, count);
    }
    for (uint32_t i = 0; i < count; i++) {
        blob_unref(payloads[i]);
    }
}

void replica_start_fills(struct replica *replica)
{
    struct raft_effects *out = &replica->raft.out;
    for (int i = 0; i < out->fill_count; i++) {
        uint64_t index = out->fills[i].index;
        struct replica_fetch *fetch = free_fetch(replica);
        if (!fetch) {
            break;
        }
        *fetch = (struct replica_fetch){ .replica = replica, .to = out->fills[i].to };
        fetch->is_active = log_read(replica->host->log, replica->group.group, index, 1,
                                    LIMIT_RAFT_APPEND_BYTES, fill_done, fetch) == 0;
    }
    out->fill_count = 0;
}

/* Whether the entries from `first` on are throttled for replica `to` (move_pace.h). */
static bool is_fetch_paced(struct replica *replica, uint64_t to, uint64_t first)
{
    for (int i = 0; i < replica->target.replica_count; i++) {
        if (replica->target.replicas[i].id == to) {
            return replica_is_moving_to(replica, to) &&
                   move_backlog_has(&replica->backlogs[i], to, first, replica->raft.last_index);
        }
    }
    return false;
}

void replica_start_fetches(struct replica *replica)
{
    struct raft_effects *out = &replica->raft.out;
    for (int i = 0; i < out->fetch_count; i++) {
        struct replica_fetch *fetch = free_fetch(replica);
        bool is_paced = is_fetch_paced(replica, out->fetches[i].to, out->fetches[i].first);
        if (!fetch || replica_holds_move_to(replica, out->fetches[i].to) ||
            (is_paced && !move_pace_admits(replica->host->move_pace, MOVE_ENTRIES))) {
            raft_fetched(&replica->raft, out->fetches[i].to, out->fetches[i].first, 0, 0);
            continue;
        }
        *fetch = (struct replica_fetch){ replica, out->fetches[i].to, .is_paced = is_paced };
        fetch->is_active =
            log_read(replica->host->log, replica->group.group, out->fetches[i].first,
                     LIMIT_RAFT_APPEND_ENTRIES, LIMIT_RAFT_APPEND_BYTES, fetch_done, fetch) == 0;
        if (!fetch->is_active) {
            raft_fetched(&replica->raft, out->fetches[i].to, out->fetches[i].first, 0, 0);
        } else if (is_paced) {
            move_pace_spend(replica->host->move_pace, LIMIT_RAFT_APPEND_BYTES);
        }
    }
    out->fetch_count = 0;
}
