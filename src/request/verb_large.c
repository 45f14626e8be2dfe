/* Bytes of large values that nothing refers to any more: each node looks after the notes and uploads of the groups that it leads (store_large.c says
 * how they come about).
 *
 *   a note, and old              the chunks that it names are dropped, in whatever groups they lie; then the note goes
 *   an upload, left alone        its client is gone: given up, which leaves a note of all that it may have brought
 *   an upload that is over       was remembered for late chunks; after a day it is forgotten
 *
 * Old means: by this node's clock, since it saw the note first, as primary or not. So a note may wait longer than it has to, and never less: who reads a
 * value that is replaced meanwhile has the time that replaced_ms promises. */
#include <stdlib.h>

#include "base/check.h"
#include "request/verb_txn_private.h"

enum {
    TRY_MS = 10 * 1000,
    /* How long late chunks are refused. A client that stood still for longer leaves one that nobody finds. */
    ENDED_MS = 24 * 3600 * 1000,
    ROUND_CHUNKS = 512, /* dropped at a time, of one note */
    ROUNDS_MAX = 4,     /* at a time, of this node: users come first */
    PASSED_MAX = 32,    /* notes that wait for their end, and a few more */
};

static struct blob *pack(const struct request *request, struct command *command)
{
    command->feature_level = (uint16_t)request->host->groups->topology->feature_level;
    return command_try_pack(command, env_gate(request->host->env, MEM_REQUEST));
}

/* One command for one group. */
static void send_command(struct requests *requests, uint32_t group, struct command *command)
{
    struct request *request = txn_begin_own(requests, TRY_MS, 1);
    if (request) {
        request->txn->steps[0].group = group;
        txn_step_begin(request, &request->txn->steps[0], pack(request, command));
        txn_go_on(request);
    }
}

/* What stood in the state of the group under this key has been seen to. */
static void forget(struct requests *requests, struct replica *replica, struct large_item *item)
{
    struct command command = { .type = COMMAND_FREED,
                               .value = span_of(item->key, sizeof item->key) };
    item->seen_ms += TRY_MS; /* unless it is gone by then */
    send_command(requests, replica_group(replica), &command);
}

/* --- Notes */

static struct large_item *find_note(const struct request *request)
{
    /* The id has room for a note's key; the last step is for the group that has the note. */
    const struct txn *txn = request->txn;
    struct replica *replica =
        groups_find(request->host->groups, txn->steps[txn->step_count - 1].group);
    uint8_t key[LARGE_ITEM_KEY_BYTES];
    key[0] = (uint8_t)txn->id.number;
    put_u64(key + 1, txn->id.session.high);
    put_u64(key + 9, txn->id.session.low);
    return replica ? txn_table_find_item(store_replica_txns(replica_store(replica)),
                                         span_of(key, sizeof key))
                   : NULL;
}

static void check_notes(struct requests *requests, struct replica *replica, uint64_t now_ms,
                        bool is_first);

static void dropped(struct request *request)
{
    const struct txn *txn = request->txn;
    struct requests *requests = request_owner(request);
    struct large_item *note = find_note(request);
    struct replica *replica =
        groups_find(request->host->groups, txn->steps[txn->step_count - 1].group);
    bool is_certain = true;
    for (uint32_t i = 0; i + 1 < txn->step_count; i++) {
        is_certain = is_certain && txn->steps[i].is_applied && txn->steps[i].result.status == 0;
    }
    if (note) {
        note->is_busy = false;
        note->done += is_certain ? ROUND_CHUNKS : 0;
    }
    requests->freeing--;
    txn_end_own(request);
    if (note &&
        is_certain) { /* else with the next tick: many small values are deleted faster than ticks come */
        check_notes(requests, replica, env_now_us(requests->host.env) / 1000, false);
    }
}

struct placed {
    uint32_t group;
    const uint8_t *key;
};

static int compare_placed(const void *a, const void *b)
{
    const struct placed *left = a, *right = b;
    return (left->group > right->group) - (left->group < right->group);
}

/* The command that drops the chunks [0, count) of one group. */
static struct blob *make_drop(const struct request *request, const struct placed *chunks,
                              size_t count)
{
    struct buf value = { 0 };
    struct blob *packed = NULL;
    if (buf_try_reserve(&value, env_gate(request->host->env, MEM_REQUEST),
                        count * CHUNK_KEY_BYTES)) {
        for (size_t i = 0; i < count; i++) {
            buf_append(&value, chunks[i].key, CHUNK_KEY_BYTES);
        }
        struct command command = { .type = COMMAND_DROP, .value = buf_span(&value) };
        packed = pack(request, &command);
    }
    buf_fini(&value);
    return packed;
}

static void drop_chunks(struct requests *requests, uint32_t group, struct large_item *note,
                        const uint8_t *keys, uint32_t count)
{
    const struct topology *topology = requests->host.groups->topology;
    struct placed chunks[ROUND_CHUNKS];
    uint32_t step_count = 1, step = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *key = keys + (size_t)i * CHUNK_KEY_BYTES;
        size_t partition = topology_locate(topology, span_of(key, CHUNK_KEY_BYTES));
        chunks[i] = (struct placed){ topology->partitions[partition].group, key };
    }
    qsort(chunks, count, sizeof chunks[0], compare_placed);
    for (uint32_t i = 0; i < count; i++) {
        step_count += i == 0 || chunks[i].group != chunks[i - 1].group;
    }
    struct request *request = txn_begin_own(requests, TRY_MS, step_count);
    if (!request) {
        return;
    }
    struct txn *txn = request->txn;
    txn->id = (struct txn_id){ { get_u64(note->key + 1), get_u64(note->key + 9) }, note->key[0] };
    txn->next = txn->expired = dropped;
    txn->is_staged = true; /* a few at a time */
    txn->steps[step_count - 1].group = group;
    note->is_busy = true;
    requests->freeing++;
    for (uint32_t i = 0, first = 0; i < count; i++) {
        if (i + 1 == count || chunks[i + 1].group != chunks[i].group) {
            txn->steps[step].group = chunks[i].group;
            txn_step_begin(request, &txn->steps[step++],
                           make_drop(request, chunks + first, i + 1 - first));
            first = i + 1;
        }
    }
    txn_go_on(request);
}

static void process_note(struct requests *requests, struct replica *replica,
                         struct large_item *note)
{
    uint8_t keys[ROUND_CHUNKS * CHUNK_KEY_BYTES];
    struct err err;
    int count =
        store_note_chunks(replica_store(replica), note, note->done, keys, ROUND_CHUNKS, &err);
    if (count != 0) {
        if (count > 0) {
            drop_chunks(requests, replica_group(replica), note, keys, (uint32_t)count);
        }
        return; /* what can't be read now is looked at again */
    }
    forget(requests, replica, note);
}

/* --- Uploads */

static void abort_upload(struct requests *requests, struct replica *replica,
                         struct large_item *upload)
{
    uint8_t value[UPLOAD_BYTES] = { 0 };
    struct command command = { .type = COMMAND_UPLOAD, .value = span_of(value, sizeof value) };
    struct err err;
    memcpy(value, upload->key + 1, REFERENCE_UPLOAD_BYTES);
    if (store_upload_key(replica_store(replica), upload, &command.key, &err) == 0) {
        send_command(requests, replica_group(replica), &command);
    }
}

/* --- Looking */

static bool is_due(struct large_item *item, uint64_t now_ms, bool is_primary, uint64_t old_ms)
{
    item->seen_ms = item->seen_ms ? item->seen_ms : now_ms;
    return is_primary && !item->is_busy && now_ms >= item->seen_ms + old_ms;
}

/* is_first: all are looked at, so that each has been seen. Else enough is found among the first, as they came; there may be a million behind them. */
static void check_notes(struct requests *requests, struct replica *replica, uint64_t now_ms,
                        bool is_first)
{
    bool is_primary = replica_is_primary(replica);
    uint32_t passed = 0;
    LIST_FOR_SAFE(link, &store_replica_txns(replica_store(replica))->notes)
    {
        struct large_item *note = container_of(link, struct large_item, link);
        if (is_due(note, now_ms, is_primary, requests->host.replaced_ms) &&
            requests->freeing < ROUNDS_MAX) {
            process_note(requests, replica, note);
        } else if (!is_first && ++passed > PASSED_MAX) {
            return;
        }
    }
}

static void check_replica(struct requests *requests, struct replica *replica, uint64_t now_ms)
{
    bool is_primary = replica_is_primary(replica);
    check_notes(requests, replica, now_ms, true);
    LIST_FOR_SAFE(link, &store_replica_txns(replica_store(replica))->uploads)
    {
        struct large_item *upload = container_of(link, struct large_item, link);
        if (is_due(upload, now_ms, is_primary, requests->host.upload_ms)) {
            upload->seen_ms += TRY_MS;
            abort_upload(requests, replica, upload);
        }
    }
    LIST_FOR_SAFE(link, &store_replica_txns(replica_store(replica))->ended)
    {
        struct large_item *ended = container_of(link, struct large_item, link);
        if (is_due(ended, now_ms, is_primary, ENDED_MS)) {
            forget(requests, replica, ended);
        }
    }
}

void requests_free_large(struct requests *requests)
{
    const struct groups *groups = requests->host.groups;
    uint64_t now_ms = env_now_us(requests->host.env) / 1000;
    for (size_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        if (replica && !store_has_txns(replica_store(replica))) {
            return; /* no replica of this node has any */
        }
        if (replica && store_replica_txns(replica_store(replica))->count > 0) {
            check_replica(requests, replica, now_ms);
        }
    }
}
