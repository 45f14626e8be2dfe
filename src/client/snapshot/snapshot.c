/* Opens and closes read snapshots. The nodes hold a snapshot's state; the client has only its
 * id.
 *
 * A read snapshot is a view of all partitions at one instant (request/snapshot/snapshot.h). client_txn.c
 * calls both functions. core_snapshot_open passes the id to its callback in result->meta.version,
 * or an error in result->status. core_snapshot_close does not wait and ignores failures, because
 * the nodes drop a snapshot after LIMIT_SNAPSHOT_MS anyway. */
#include "client/core_private.h"

/* Requests are routed by key. Any key will do, because every node knows which node takes
 * snapshots. */
static const uint8_t any_key[] = { 0 };

static int ask(struct core *core, uint64_t snapshot, uint32_t timeout_ms, cairn_done done,
               void *arg, uint64_t now_us, uint64_t *id)
{
    Cairn__V1__SnapshotRequest message = CAIRN__V1__SNAPSHOT_REQUEST__INIT;
    uint8_t packed[16];
    message.id = snapshot;
    CHECK(message_size(&message.base) <= sizeof packed);
    struct core_question question = { .verb = CORE_SNAPSHOT,
                                      .key = span_of(any_key, sizeof any_key),
                                      .value = span_of(packed, message_pack(&message.base, packed)),
                                      .timeout_ms = timeout_ms };
    core->now_us = now_us > core->now_us ? now_us : core->now_us;
    return call_submit_question(core, &question, done, arg, id);
}

int core_snapshot_open(struct core *core, uint32_t timeout_ms, cairn_done done, void *arg,
                       uint64_t now_us, uint64_t *id)
{
    return ask(core, 0, timeout_ms, done, arg, now_us, id);
}

void core_snapshot_close(struct core *core, uint64_t snapshot, uint64_t now_us)
{
    ask(core, snapshot, 0, NULL, NULL, now_us, NULL);
}
