/* Run-time checks of the log's invariants, which log.c lists and numbers (I1, I2, ...).
 *
 * log_batch.c calls log_check at the end of a turn (one iteration of the event loop), after it has
 * started to write a batch of records. replica_check.c calls log_check_group, which compares one
 * group's part of the log with that group's Raft state. The simulator checks what the disk holds
 * (t/sim/checkers/checker_state.h).
 *
 * The checks change nothing. A violation aborts the process. Release builds sample them (CHECK_TURN
 * in base/check.h). */
#include "base/check.h"
#include "log/log_private.h"

/* Checks the batch that is being written (I1, I2, I4). */
static void check_batch(const struct log *log)
{
    const struct log_batch *batch = &log->batch;
    const struct log_record_head *head = &batch->head;
    CHECK(batch->segment == log_current(log) && head->sector == batch->segment->used);     /* I1 */
    CHECK(head->sequence == log->sequence + 1);                                            /* I1 */
    CHECK(head->durable_segment != head->segment || head->durable_sector == head->sector); /* I1 */
    CHECK(head->first_segment >= log->first_segment);                                      /* I4 */
    CHECK(log->pending.others == 0 || head->first_segment == log->first_segment);          /* I4 */
    CHECK(log->replaced_from == 0 || head->first_segment <= log->replaced_from);           /* I4 */
    for (size_t i = 0; i < batch->count; i++) {
        const struct log_pending *record = &batch->records[i];
        const struct log_slot *slot =
            record->kind == LOG_RECORD_ENTRY ? log_record_slot(record) : NULL;
        CHECK(!slot || slot->segment != 0 || slot->blob); /* I2 */
    }
}

void log_check(const struct log *log)
{
    const struct log_pendings *pending = &log->pending;
    CHECK(pending->others <= pending->count &&
          pending->first + pending->count <= pending->capacity);
    for (size_t i = 1; i < log->chain_count && i < 3; i++) {
        /* I5: removed from the front only */
        CHECK(log->chain[i - 1]->number < log->chain[i]->number);
    }
    if (log->is_in_flight && !log->is_failed) {
        check_batch(log);
    }
}

void log_check_group(const struct log *log, const struct raft *raft, uint64_t last_term)
{
    const struct log_group *group = log_group_find(log, raft->config.group);
    const struct log_index *index = &group->index;
    CHECK(group->term == raft->term && group->vote == raft->vote);
    CHECK(index->log_start == raft->log_start && index->last_index == raft->last_index);
    CHECK(index->start_term == raft->start_term);
    CHECK(log_index_term(index, index->last_index) == last_term);
    /* I3: the Raft core considers an entry durable only after the log or the store has reported
     *     so. */
    CHECK(raft->durable_index <= group->durable_index || raft->durable_index <= raft->flushed);
}
