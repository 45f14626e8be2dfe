/* Writes at a replica: admission, proposing them to Raft, and answering the caller. See I2, I3, I7
 * and I8 in replica.c.
 *
 * The request layer and the node call replica_write, which queues the write; replica_turn then
 * proposes the queued writes together. The replica takes over the payload, and the caller keeps its
 * struct replica_write until done() is called. A write that fails before it is proposed, for
 * example with ERR_NOT_PRIMARY or ERR_STORE_FULL, has no effect. One that is proposed and then
 * cannot be followed to its end fails with ERR_UNKNOWN_OUTCOME, and may still be applied. */
#include "replica/replica_private.h"

#include <stddef.h>

#include "base/hlc.h"
#include "store/history/store_history.h"

enum { PROPOSE_ENTRIES_MAX = 1024 }; /* per turn; the rest waits for the next */
enum { DATE_SLACK_US = 50 * 1000 };  /* see ttl_start_us; well below EXPIRY_MARGIN_US */

bool replica_cannot_serve(const struct replica *replica)
{
    return replica_is_alone(replica) && store_replica_is_stopped(replica->store);
}

void replica_finish_write(struct replica *replica, struct replica_write *write, int status)
{
    list_remove(&write->link);
    write->status = status;
    list_append(&replica->done_writes, &write->link);
    replica_wake(replica);
}

void replica_finish_all_writes(struct replica *replica, struct list *list, int status)
{
    LIST_FOR_SAFE(node, list)
    {
        replica_finish_write(replica, container_of(node, struct replica_write, link), status);
    }
}

void replica_tell_done(struct replica *replica)
{
    struct list *node;
    while ((node = list_take_first(&replica->done_writes))) {
        struct replica_write *write = container_of(node, struct replica_write, link);
        replica_drop_payload(write);
        write->done(write, write->status, NULL);
    }
    while ((node = list_take_first(&replica->done_reads))) {
        struct replica_read *read = container_of(node, struct replica_read, link);
        read->done(read, read->status);
    }
}

/* Whether the command abandons the upload of a large value, which frees its chunks. */
static bool gives_up_upload(const struct blob *payload)
{
    return payload->data[0] == COMMAND_UPLOAD && get_u32(payload->data + payload->size - 4) == 0;
}

/* Whether a write is admitted even when the store, the disk or the log is too full for ordinary
 * writes. Deletes and trimming free space, and settling a transaction releases its locks. The
 * control group's entries and version raises are rare and necessary, and reads of the past wait for
 * a fence. */
static bool is_essential(const struct replica *replica, const struct replica_write *write)
{
    uint8_t type = write->payload->data[0];
    return type == COMMAND_DELETE || type == COMMAND_ABORT || type == COMMAND_SETTLE ||
           type == COMMAND_EXPIRE || type == COMMAND_DROP || type == COMMAND_FREED ||
           type == COMMAND_RAISE || type == COMMAND_HISTORY || gives_up_upload(write->payload) ||
           type == COMMAND_FENCE || replica->group.group == 0;
}

static int admit_essential(struct replica *replica, size_t bytes)
{
    int status = store_admit(replica->host->store, 0);
    return status ? status : log_admit_vital(replica->host->log, bytes);
}

int replica_admit_adjacent(const struct replica_host *host, size_t bytes)
{
    uint64_t stranded = store_stranded_bytes(host->store, bytes);
    if (stranded == 0) {
        return 0;
    }
    return disk_reserve_refuses_stranded(host->reserve, bytes, stranded)
               ? ERR_DISK_FULL
               : store_admit_adjacent(host->store, bytes);
}

static int admit_ordinary(struct replica *replica, size_t bytes)
{
    int status = store_admit(replica->host->store, bytes);
    status = status ? status : replica_admit_adjacent(replica->host, bytes);
    status = status ? status : log_admit(replica->host->log, bytes);
    return status ? status : disk_reserve_admit(replica->host->reserve, bytes);
}

static int admit(struct replica *replica, const struct replica_write *write)
{
    size_t bytes = write->payload->size;
    bool essential = is_essential(replica, write);
    uint8_t type = write->payload->data[0];
    /* Transactions in progress may still end, because their locks would block readers. */
    if (replica->host->is_data_lost && type != COMMAND_SETTLE && type != COMMAND_ABORT) {
        return ERR_IO;
    }
    if (type == COMMAND_CHUNK && *replica->host->are_chunks_awaited) {
        return ERR_BUSY;
    }
    int status = replica_cannot_serve(replica) ? ERR_CORRUPT
                                               : log_budget_admit(replica->host->budget, essential);
    if (status == 0 && type == COMMAND_DELETE) {
        status = store_history_admit_delete(replica->store, write->payload);
    }
    return status != 0 ? status
           : essential ? admit_essential(replica, bytes)
                       : admit_ordinary(replica, bytes);
}

void replica_write(struct replica *replica, struct replica_write *write)
{
    list_append(&replica->queued, &write->link);
    int status = admit(replica, write);
    if (status == ERR_DISK_FULL) {
        disk_reserve_note_refusal(replica->host->reserve);
    }
    bool is_full = status == ERR_DISK_FULL || status == ERR_STORE_FULL;
    if (is_full) {
        replica->host->no_room(replica->host->ctx, write->payload->size);
    }
    if ((is_full || status == ERR_IO) && replica_will_hand_over(replica)) {
        status = ERR_NOT_PRIMARY; /* the next primary can store it, so the caller waits */
    }
    if (status != 0) {
        replica_finish_write(replica, write, status);
    }
    replica_wake(replica);
}

void replica_write_forget(struct replica *replica, struct replica_write *write)
{
    list_remove(&write->link);
    replica_drop_payload(write);
}

void replica_count_unapplied(struct replica *replica, uint64_t added, uint64_t applied)
{
    applied = applied < replica->unapplied ? applied : replica->unapplied;
    replica->unapplied += added - applied;
    replica->host->budget->unapplied += added - applied;
}

/* Adds the wall clock time to a write, for use when the hybrid logical clock is far ahead of it
 * (base/hlc.h). The control group needs none, because users never see its records. Returns false if
 * memory is short. */
static bool date(const struct replica *replica, struct replica_write *write)
{
    if (replica->group.group == 0) {
        return true;
    }
    struct blob *dated = command_try_date(write->payload, env_gate(replica->host->env, MEM_LOG));
    if (dated) {
        blob_unref(write->payload);
        write->payload = dated;
    }
    return dated != NULL;
}

/* Returns the time at which a write's TTL starts. A replica that restarts knows only this time, so
 * it must not be too early. It is the entry's time, `entry_us`, unless a wrong clock has moved that
 * away from `latest_us`, the latest that the current time can be. */
static uint64_t ttl_start_us(uint64_t entry_us, uint64_t latest_us)
{
    bool is_right = entry_us + DATE_SLACK_US >= latest_us && entry_us <= latest_us + HLC_DATED_US;
    return is_right ? entry_us : latest_us;
}

void replica_propose_queued(struct replica *replica)
{
    struct raft *raft = &replica->raft;
    replica->is_held = false;
    if (raft->role != RAFT_LEADER) {
        replica_finish_all_writes(replica, &replica->queued, ERR_NOT_PRIMARY);
        return;
    }
    if (raft->transfer_to != 0 || replica->applied < raft->noop_index || replica->is_paused ||
        list_is_empty(&replica->queued)) {
        return; /* I3: the writes stay queued */
    }
    uint64_t latest_us = replica->host->latest_date_us(replica->host->ctx);
    uint64_t wall_us = hlc_wall(replica->host->hlc, env_wall_us(replica->host->env));
    uint64_t now_us = env_now_us(replica->host->env);
    hlc_hear(replica->host->hlc, store_replica_time(replica->store), now_us); /* I3 */
    bool is_dated = hlc_is_ahead(replica->host->hlc, wall_us, now_us);
    uint32_t count = 0, sizes[PROPOSE_ENTRIES_MAX];
    uint32_t count_max = replica_fetch_queued(replica, PROPOSE_ENTRIES_MAX);
    LIST_FOR_SAFE(node, &replica->queued)
    {
        if (count == count_max) {
            break;
        }
        struct replica_write *write = container_of(node, struct replica_write, link);
        if (write->not_after_us != 0 && replica_deadline_clock_us(replica) > write->not_after_us) {
            replica_finish_write(replica, write, ERR_OVERDUE);
            continue;
        }
        if (is_dated && !date(replica, write)) {
            replica_finish_write(replica, write, ERR_NO_MEMORY);
            continue;
        }
        if (!log_budget_propose(replica->host->budget, write->payload->size,
                                is_essential(replica, write))) {
            replica->is_held = true;
            break;
        }
        sizes[count] = write->payload->size;
        replica->host->scratch->blobs[count] = write->payload;
        replica->host->scratch->terms[count] = raft->term;
        count++;
    }
    uint64_t first;
    if (count == 0) {
        return;
    }
    if (log_reserve(replica->host->log, replica->group.group, count, 1) != 0) {
        replica_finish_all_writes(replica, &replica->queued, ERR_NO_MEMORY);
        return;
    }
    int status = raft_propose(raft, sizes, count, &first);
    if (status != 0) {
        replica_finish_all_writes(replica, &replica->queued, ERR_NOT_PRIMARY);
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct replica_write *write =
            container_of(list_take_first(&replica->queued), struct replica_write, link);
        uint64_t time = hlc_next(replica->host->hlc, wall_us, now_us, is_dated);
        command_set_time(write->payload, time,
                         ttl_start_us(is_dated ? wall_us : hlc_to_us(time), latest_us));
        write->index = first + i;
        write->term = raft->term;
        if (write->not_after_us != 0) {
            replica_note_deadline(replica, write);
        }
        replica_count_unapplied(replica, sizes[i] + BUDGET_ENTRY_BYTES, 0);
        list_append(&replica->inflight, &write->link);
    }
    log_append(replica->host->log, replica->group.group, first, replica->host->scratch->terms,
               replica->host->scratch->blobs, count);
    replica_ask_holders(replica, first, replica->host->scratch->blobs, count);
    raft_effects_clear_log(raft);
    replica->stats.proposals += count;
    if (!list_is_empty(&replica->queued) && !replica->is_held) {
        replica_wake(replica);
    }
}

uint64_t replica_version(const struct replica *replica)
{
    return store_replica_partition(replica->store)->version_base + replica->applied;
}

void replica_count_service(struct replica *replica, uint64_t now_us, bool is_reachable)
{
    const struct raft *raft = &replica->raft;
    struct service_sample sample = {
        .now_us = now_us,
        .term = raft->term,
        .is_serving = is_reachable && replica->applied >= raft->noop_index &&
                      raft->transfer_to == 0 && !replica->is_held && !replica->is_paused &&
                      replica_is_readable(replica) && !replica_fetch_is_stuck(replica, now_us),
        .last_index = raft->last_index,
        .applied = replica->applied,
        .version = replica_version(replica),
    };
    service_clock_sample(&replica->service, &sample);
}

void replica_reset_service(struct replica *replica)
{
    service_clock_reset(&replica->service);
}

bool replica_has_served_since(const struct replica *replica, uint64_t version)
{
    return service_clock_is_old(&replica->service, replica->raft.term, version);
}

void replica_hear_time(const struct replica *replica, uint64_t time)
{
    hlc_hear(replica->host->hlc, time, env_now_us(replica->host->env));
}

bool replica_pause(struct replica *replica)
{
    if (replica->raft.role != RAFT_LEADER || replica->applied < replica->raft.noop_index) {
        return false;
    }
    replica_hear_time(replica, store_replica_time(replica->store)); /* I3 */
    replica->is_paused = true;
    return true;
}

bool replica_resume(struct replica *replica, uint64_t time)
{
    bool was_paused = replica->is_paused;
    replica_hear_time(replica, time);
    replica->is_paused = false;
    if (!list_is_empty(&replica->queued)) {
        replica_wake(replica);
    }
    return was_paused;
}

void replica_stamp(struct replica *replica, struct blob *payload)
{
    uint64_t wall_us = hlc_wall(replica->host->hlc, env_wall_us(replica->host->env));
    uint64_t now_us = env_now_us(replica->host->env);
    hlc_hear(replica->host->hlc, store_replica_time(replica->store), now_us); /* I3 */
    bool is_dated = hlc_is_ahead(replica->host->hlc, wall_us, now_us);
    uint64_t time = hlc_next(replica->host->hlc, wall_us, now_us, is_dated);
    command_set_time(payload, time, is_dated ? wall_us : hlc_to_us(time));
}

void replica_settle_acks(struct replica *replica)
{
    if (replica->raft.role != RAFT_LEADER) {
        replica_finish_all_writes(replica, &replica->acking, ERR_UNKNOWN_OUTCOME);
    }
    while (!list_is_empty(&replica->acking)) {
        struct replica_write *write =
            container_of(replica->acking.next, struct replica_write, link);
        if (!raft_is_everywhere(&replica->raft, write->index)) {
            return;
        }
        list_remove(&write->link);
        write->done(write, 0, &write->result);
    }
}

static void mark_done(struct replica_write *write, int status, const struct store_result *result)
{
    write->index = status == 0 ? write->index : 0; /* failed: nothing to wait for */
}

void replica_mark(struct replica *replica)
{
    struct raft *raft = &replica->raft;
    struct replica_write *mark = &replica->mark;
    uint64_t since = replica->mark_since;
    replica->mark_since = raft->commit;
    if (!raft_wants_mark(raft, since, mark->index) || list_is_linked(&mark->link)) {
        return;
    }
    struct command command = { .type = COMMAND_MARK,
                               .feature_level = (uint16_t)replica->host->feature_level };
    *mark = (struct replica_write){ .payload = command_pack(&command), .done = mark_done };
    replica_write(replica, mark);
}
