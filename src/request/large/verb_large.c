/* Garbage collection of large values. Each node frees the unreferenced chunks of the partitions of
 * which it is the primary. A "note" is a stored list of chunks to free; store/large/store_large.c
 * explains how notes and uploads are created.
 *
 *   an old note        its chunks are dropped, in whichever partitions they are; then it is removed
 *                      (with history they are offered first, and those that it adopts stay)
 *   an idle upload     its client is gone: the upload is aborted, which leaves a note of all chunks
 *                      that it may have written
 *   an ended upload    was remembered in order to refuse late chunks; is forgotten after a day
 *
 * Each node measures age by its own clock from when it first saw the item, whether or not it was
 * the primary then. A note may therefore wait longer than necessary, but never less: a client that
 * is reading a value while it is replaced has replaced_ms to finish, or to hold its chunks
 * (chunk_holds.h). There are two exceptions, unless a read snapshot needs the note. While room is
 * short, it waits for a shorter time. Beyond a quota's allowance (request/usage/quota_replaced.h),
 * it is freed at once, even if it is held.
 *
 * An *upload* is the set of chunks that a client writes for one new value. node/node.c calls
 * requests_free_large periodically. The work runs as background requests (txn_begin_own), which
 * free themselves; notes and uploads belong to the store. A note is removed only after all its
 * chunks were dropped, so work that fails is simply repeated by a later call or by the next
 * primary. */
#include <stdlib.h>

#include "base/check.h"
#include "request/large/chunk_holds.h"
#include "request/snapshot/snapshot.h"
#include "request/txn/verb_txn_private.h"
#include "request/usage/quota_replaced.h"
#include "store/history/command_history.h"
#include "store/snapshot/store_snapshot.h"

enum {
    TRY_MS = 10 * 1000,
    HELD_MS = 1000, /* between two checks whether a read snapshot still needs a note */
    /* How long late chunks are refused. A client that stalls for longer leaks a chunk. */
    ENDED_MS = 24 * 3600 * 1000,
    ROUND_CHUNKS = 512, /* chunks of one note that are dropped per round */
    ROUNDS_MAX = 4,     /* concurrent rounds per node, to leave room for clients */
    PASSED_MAX = 32,    /* busy or young notes to skip before a search stops */
    CHECKED_MAX = 256,  /* notes that one search looks up in the holds */
};

static struct blob *pack(const struct request *request, struct command *command)
{
    command->feature_level = (uint16_t)request->host->groups->topology->feature_level;
    return command_try_pack(command, env_gate(request->host->env, MEM_REQUEST));
}

/* Sends one command to one group, and ignores the result. */
static void send_command(struct requests *requests, uint32_t group, struct command *command)
{
    struct request *request = txn_begin_own(requests, TRY_MS, 1);
    if (request) {
        request->txn->steps[0].group = group;
        txn_step_begin(request, &request->txn->steps[0], pack(request, command));
        txn_go_on(request);
    }
}

/* Removes a finished item from the group's replicated state. */
static void forget(struct requests *requests, struct replica *replica, struct large_item *item)
{
    struct command command = { .type = COMMAND_FREED,
                               .value = span_of(item->key, sizeof item->key) };
    item->seen_ms += TRY_MS; /* try again then if the item still exists */
    item->recheck_ms = env_now_us(requests->host.env) / 1000 + TRY_MS;
    item->early_ms = item->early_ms ? item->recheck_ms : 0;
    send_command(requests, replica_group(replica), &command);
}

/* --- Notes */

static struct large_item *find_note(const struct request *request)
{
    /* txn->id holds the note's key, and the last step names the group that has the note. */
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

/* A *round* handles the next `count` chunks of a note, in one request or in two if it begins
 * with an offer. The request has one step more than it sends; see find_note. */
static struct request *begin_round(struct requests *requests, uint32_t group,
                                   struct large_item *note, uint32_t count, uint32_t sent_count,
                                   void (*next)(struct request *request))
{
    struct request *request = txn_begin_own(requests, TRY_MS, sent_count + 1);
    if (!request) {
        return NULL;
    }
    struct txn *txn = request->txn;
    txn->id = (struct txn_id){ { get_u64(note->key + 1), get_u64(note->key + 9) }, note->key[0] };
    txn->next = txn->expired = next;
    txn->is_staged = true; /* limits the number of concurrent steps */
    txn->steps[sent_count].group = group;
    txn->round_first = note->done;
    txn->round_count = count;
    note->is_busy = true;
    requests->freeing++;
    return request;
}

/* Frees the request. Returns the note if it still exists and all steps have succeeded, and then sets
 * *replica. After a failure the next tick retries. */
static struct large_item *end_round(struct request *request, struct replica **replica)
{
    const struct txn *txn = request->txn;
    struct large_item *note = find_note(request);
    *replica = groups_find(request->host->groups, txn->steps[txn->step_count - 1].group);
    bool is_certain = true;
    for (uint32_t i = 0; i + 1 < txn->step_count; i++) {
        is_certain = is_certain && txn->steps[i].is_applied && txn->steps[i].result.status == 0;
    }
    /* The replica may have been reopened meanwhile, and the note may be in another round. */
    is_certain = is_certain && note && note->is_busy && note->done == txn->round_first;
    if (note) {
        note->is_busy = false;
    }
    request_owner(request)->freeing--;
    txn_end_own(request);
    return is_certain ? note : NULL;
}

/* Continues at once, because clients can delete values faster than one per tick. */
static void finish_round(struct requests *requests, struct replica *replica,
                         struct large_item *note, uint32_t count)
{
    note->done += count;
    check_notes(requests, replica, env_now_us(requests->host.env) / 1000, false);
}

static void dropped(struct request *request)
{
    struct requests *requests = request_owner(request);
    uint32_t count = request->txn->round_count;
    struct replica *replica;
    struct large_item *note = end_round(request, &replica);
    if (note) {
        finish_round(requests, replica, note, count);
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

/* Returns the command that drops `count` chunks of one group, or NULL if out of memory. */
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

/* Drops `count` of the round's chunks. */
static void drop_chunks(struct requests *requests, uint32_t group, struct large_item *note,
                        uint32_t round_count, const uint8_t *keys, uint32_t count)
{
    const struct topology *topology = requests->host.groups->topology;
    struct placed chunks[ROUND_CHUNKS];
    uint32_t step_count = 0, step = 0;
    for (uint32_t i = 0; i < count; i++) {
        const uint8_t *key = keys + (size_t)i * CHUNK_KEY_BYTES;
        size_t partition = topology_locate(topology, span_of(key, CHUNK_KEY_BYTES));
        chunks[i] = (struct placed){ topology->partitions[partition].group, key };
    }
    qsort(chunks, count, sizeof chunks[0], compare_placed);
    for (uint32_t i = 0; i < count; i++) {
        step_count += i == 0 || chunks[i].group != chunks[i - 1].group;
    }
    struct request *request = begin_round(requests, group, note, round_count, step_count, dropped);
    if (!request) {
        return;
    }
    struct txn *txn = request->txn;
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

/* Drops the chunks that no partition has adopted. */
static void offered(struct request *request)
{
    struct requests *requests = request_owner(request);
    uint32_t count = request->txn->round_count, free_count = 0;
    uint64_t adopted = 0;
    for (uint32_t i = 0; i + 1 < request->txn->step_count; i++) {
        adopted |= request->txn->steps[i].result.version;
    }
    struct replica *replica;
    struct large_item *note = end_round(request, &replica);
    uint8_t keys[HISTORY_OFFER_CHUNKS][CHUNK_KEY_BYTES];
    struct err err;
    if (!note || store_note_chunks(replica_store(replica), note, note->done, (uint8_t *)keys, count,
                                   &err) != (int)count) {
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (!(adopted >> i & 1)) {
            memmove(keys[free_count++], keys[i], CHUNK_KEY_BYTES);
        }
    }
    if (free_count > 0) {
        drop_chunks(requests, replica_group(replica), note, count, (uint8_t *)keys, free_count);
    } else {
        finish_round(requests, replica, note, count);
    }
}

/* Offers chunks to the partitions whose history may name them
 * (store/history/store_history_chunks.c). */
static void offer_chunks(struct requests *requests, uint32_t group, struct large_item *note,
                         const uint8_t *keys, uint32_t count)
{
    const struct topology *topology = requests->host.groups->topology;
    bool is_wide = store_note_is_wide(note);
    uint32_t step_count = is_wide ? (uint32_t)topology->partition_count - 1 : 1;
    struct request *request = begin_round(requests, group, note, count, step_count, offered);
    if (!request) {
        return;
    }
    uint8_t room[HISTORY_STEP_BYTES_MAX];
    struct history_step offer = { .action = HISTORY_OFFER,
                                  .number = is_wide,
                                  .bytes = span_of(keys, (size_t)count * CHUNK_KEY_BYTES) };
    struct command command = { .type = COMMAND_HISTORY, .value = history_step_pack(&offer, room) };
    for (uint32_t i = 0; i < step_count; i++) {
        struct txn_step *step = &request->txn->steps[i];
        step->group = is_wide ? topology->partitions[i + 1].group : group; /* 0 is the control group */
        txn_step_begin(request, step, pack(request, &command));
    }
    txn_go_on(request);
}

/* A note that cannot be read now is retried later. */
static void process_note(struct requests *requests, struct replica *replica,
                         struct large_item *note)
{
    struct store_replica *store = replica_store(replica);
    uint8_t keys[ROUND_CHUNKS * CHUNK_KEY_BYTES];
    struct err err;
    int found = store_note_chunks(store, note, note->done, keys, ROUND_CHUNKS, &err);
    if (found == 0) {
        forget(requests, replica, note);
    }
    if (found <= 0) {
        return;
    }
    uint32_t count = (uint32_t)found;
    int needs_offer =
        store_note_needs_offer(store, note, span_of(keys, (size_t)count * CHUNK_KEY_BYTES), &err);
    if (needs_offer == 0) {
        drop_chunks(requests, replica_group(replica), note, count, keys, count);
    } else if (needs_offer == 1) {
        offer_chunks(requests, replica_group(replica), note, keys,
                     count < HISTORY_OFFER_CHUNKS ? count : HISTORY_OFFER_CHUNKS);
    }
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

/* --- Finding work */

static bool is_due(struct large_item *item, uint64_t now_ms, bool is_primary, uint64_t old_ms)
{
    item->seen_ms = item->seen_ms ? item->seen_ms : now_ms;
    return is_primary && !item->is_busy && now_ms >= item->seen_ms + old_ms;
}

/* Only the holder of a snapshot knows which chunks it shows, so a later primary keeps them all. */
static void check_snapshots(const struct requests *requests, struct replica *primary,
                            struct large_item *note)
{
    note->is_held = store_note_is_in_snapshot(replica_store(primary), note);
    note->is_held |= snapshots_are_held_elsewhere(requests->snapshots, replica_group(primary));
}

static bool is_due_early(const struct requests *requests, struct replica *primary,
                         struct large_item *note, uint64_t now_ms)
{
    if (note->early_ms == 0 || now_ms < note->early_ms || note->is_busy) {
        return false;
    }
    check_snapshots(requests, primary, note);
    note->early_ms = note->is_held ? now_ms + HELD_MS : note->early_ms;
    return !note->is_held;
}

/* One pass over the notes of a replica. */
struct search {
    struct requests *requests;
    struct replica *replica;
    struct hold_terms terms;
    uint64_t now_ms;
    uint32_t checked;
    bool is_primary;
};

/* Whether the note's grace is over, and nothing keeps it. A follower frees nothing, but looks for
 * holders too, so that it can report them. */
static bool is_unwanted(struct search *search, struct large_item *note, bool is_old)
{
    /* An aborted upload has no reader. A writer's retries would take all room that is freed. */
    bool is_urgent = note->is_aborted && search->terms.stays_short;
    if (!is_urgent && search->now_ms < note->seen_ms + search->terms.grace_ms) {
        note->holder = 0;
        note->is_held = false;
        return false;
    }
    if (note->is_busy || search->now_ms < note->recheck_ms ||
        (search->terms.awaits_renewals && !is_urgent) || ++search->checked > CHECKED_MAX) {
        return false;
    }
    note->holder = chunk_holds_search(search->requests->chunk_holds, search->replica, note);
    note->is_held = note->holder != 0;
    if (search->is_primary && !note->is_held && !is_old) {
        check_snapshots(search->requests, search->replica, note);
    }
    if (note->is_held || !search->is_primary) {
        note->recheck_ms = search->now_ms + search->terms.period_ms;
        return false;
    }
    return true;
}

static bool may_free(struct search *search, struct large_item *note)
{
    const struct requests *requests = search->requests;
    bool is_old = is_due(note, search->now_ms, search->is_primary, requests->host.replaced_ms);
    if (requests->freeing >= ROUNDS_MAX) {
        return false;
    }
    if (note->early_ms == 0) {
        return is_unwanted(search, note, is_old);
    }
    return is_old ||
           (search->is_primary && is_due_early(requests, search->replica, note, search->now_ms));
}

/* Processes the notes that are due. With `is_first`, it visits all notes, so that each gets its
 * seen_ms. Otherwise it stops after the oldest few, because there may be a million. */
static void check_notes(struct requests *requests, struct replica *replica, uint64_t now_ms,
                        bool is_first)
{
    struct search search = { .requests = requests,
                             .replica = replica,
                             .terms = chunk_holds_terms(requests->chunk_holds),
                             .now_ms = now_ms,
                             .is_primary = replica_is_primary(replica) };
    uint32_t passed = 0;
    LIST_FOR_SAFE(link, &store_replica_txns(replica_store(replica))->notes)
    {
        struct large_item *note = container_of(link, struct large_item, link);
        if (may_free(&search, note)) {
            process_note(requests, replica, note);
        } else if (!is_first && !note->is_held && ++passed > PASSED_MAX) {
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

static bool has_notes(const struct groups *groups)
{
    for (size_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        if (replica && !list_is_empty(&store_replica_txns(replica_store(replica))->notes)) {
            return true;
        }
    }
    return false;
}

void requests_free_large(struct requests *requests)
{
    const struct groups *groups = requests->host.groups;
    uint64_t now_ms = env_now_us(requests->host.env) / 1000;
    chunk_holds_tend(requests->chunk_holds);
    if (requests->quotas && has_notes(groups)) {
        quota_replaced_update(requests);
    }
    for (size_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        if (replica && !store_has_txns(replica_store(replica))) {
            return; /* no replica of this node has any */
        }
        if (replica && store_replica_txns(replica_store(replica))->entries.count > 0) {
            check_replica(requests, replica, now_ms);
        }
    }
}
