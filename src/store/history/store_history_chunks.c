/* Keeps the chunks of old large values. A *refcount* counts the entries of this partition's history
 * that name a chunk (H4), wherever that chunk is stored.
 *
 * A chunk that loses its reference gets a note as usual (store_large.c). Before the note's primary
 * drops the chunk, it *offers* it to the partitions that may need it (request/large/verb_large.c).
 * A partition with a refcount *adopts* the chunk, which is then not dropped. When an adopted chunk
 * loses its last refcount, that partition writes a new note, and the same begins again. So nothing
 * polls, and the last partition to need a chunk frees it.
 *
 * Only the key's own partition can have a refcount for a chunk, unless the reference was moved from
 * another key. HISTORY_ARRIVAL marks such keys, and their notes are *wide*: they are offered to all
 * partitions. No refcount appears after an offer, because a refcount is made from a present
 * reference. The exception is the old key of a move that is not settled yet, so such a partition
 * refuses offers. Without a policy nothing is marked or offered.
 *
 * A refcount's key is the kind and the chunk's key. Its value is the count in 4 bytes, and flags in
 * 1.
 *
 * When the tail of a large value reaches 64 KiB, the client rewrites the last chunk, and history
 * keeps the old one. Small appends to a large value therefore take about nine times their size. */
#include "store/history/store_history_private.h"

#include <stdlib.h>

#include "base/check.h"

enum { REFCOUNT_BYTES = 5, REFCOUNT_ADOPTED = 1, REFCOUNT_WIDE = 2 };

struct refcount {
    uint32_t count; /* 0: there is none */
    uint8_t flags;
};

struct refcount_change {
    uint8_t chunk[CHUNK_KEY_BYTES];
    struct refcount before, after;
};

static struct span refcount_key(const uint8_t *chunk, struct history_key *room)
{
    return history_key_plain(HISTORY_REFCOUNT, span_of(chunk, CHUNK_KEY_BYTES), room);
}

static struct span refcount_pack(struct refcount refcount, uint8_t room[REFCOUNT_BYTES])
{
    put_u32(room, refcount.count);
    room[4] = refcount.flags;
    return span_of(room, REFCOUNT_BYTES);
}

static int refcount_read(struct store_replica *replica, const uint8_t *chunk, struct refcount *out,
                         struct err *err)
{
    struct history_key room;
    struct span value;
    int rc = store_state_get(replica, refcount_key(chunk, &room), &value, err);
    CHECK(rc != 0 || value.size == REFCOUNT_BYTES);
    *out =
        rc == 0 ? (struct refcount){ get_u32(value.data), value.data[4] } : (struct refcount){ 0 };
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

static void refcount_write(struct store_replica *replica, const struct refcount_change *change)
{
    struct history_key room;
    uint8_t packed[REFCOUNT_BYTES];
    struct span key = refcount_key(change->chunk, &room);
    if (change->before.count > 0) {
        store_state_drop(replica, key,
                         record_content_checksum(key, refcount_pack(change->before, packed)));
    }
    if (change->after.count > 0) {
        store_state_add(replica, key, refcount_pack(change->after, packed), NULL);
    }
}

/* --- Counting */

int history_refcounts_add(struct store_replica *replica, struct refcount_plan *plan,
                          struct span packed, struct err *err)
{
    struct reference reference;
    if (!reference_unpack(packed, &reference)) {
        return err_set(err, ERR_CORRUPT, "a malformed reference to a large value");
    }
    size_t capacity = mem_try_grow(history_gate(replica), &plan->changes, plan->capacity,
                                   plan->count + reference.count + 1, sizeof *plan->changes);
    if (capacity == 0) {
        return history_refuse_starved(err);
    }
    plan->capacity = capacity;
    for (uint32_t i = 0; i < reference.count; i++) {
        struct reference_piece piece;
        reference_piece(&reference, i, &piece);
        if (!reference_piece_is_hole(&piece)) {
            memcpy(plan->changes[plan->count++].chunk, piece.key, CHUNK_KEY_BYTES);
        }
    }
    return 0;
}

/* By upload and number, so that a note has few ranges. */
static int compare_changes(const void *a, const void *b)
{
    const struct refcount_change *left = a, *right = b;
    int order = memcmp(left->chunk, right->chunk, REFERENCE_UPLOAD_BYTES);
    uint32_t left_number = get_u32(left->chunk + REFERENCE_UPLOAD_BYTES);
    uint32_t right_number = get_u32(right->chunk + REFERENCE_UPLOAD_BYTES);
    return order != 0 ? order : (left_number > right_number) - (left_number < right_number);
}

/* Merges the changes of the same chunk, and computes the new counts. */
static int merge_changes(struct store_replica *replica, struct refcount_plan *plan, int step,
                         struct err *err)
{
    size_t count = 0;
    qsort(plan->changes, plan->count, sizeof *plan->changes, compare_changes);
    for (size_t i = 0; i < plan->count; i++) {
        if (count == 0 || compare_changes(&plan->changes[count - 1], &plan->changes[i]) != 0) {
            struct refcount_change *first = &plan->changes[count++];
            memmove(first->chunk, plan->changes[i].chunk, CHUNK_KEY_BYTES);
            int rc = refcount_read(replica, first->chunk, &first->before, err);
            if (rc != 0) {
                return rc;
            }
            first->after = first->before;
        }
        struct refcount *refcount = &plan->changes[count - 1].after;
        if (step < 0 && refcount->count == 0) {
            err_set(err, ERR_CORRUPT, "history names a chunk that has no refcount");
            return store_read_failed(replica, ERR_CORRUPT, true, err);
        }
        refcount->count += (uint32_t)step;
    }
    plan->count = count;
    return 0;
}

int history_refcounts_plan(struct store_replica *replica, struct refcount_plan *plan, int step,
                           uint64_t index, struct err *err)
{
    int rc = plan->count > 0 ? merge_changes(replica, plan, step, err) : 0;
    if (rc != 0) {
        return rc;
    }
    struct chunk_ranges freed = { .gate = history_gate(replica) };
    for (size_t i = 0; i < plan->count; i++) {
        const struct refcount_change *change = &plan->changes[i];
        if (change->after.count == 0 && (change->after.flags & REFCOUNT_ADOPTED)) {
            store_large_add_range(&freed, change->chunk,
                                  get_u32(change->chunk + REFERENCE_UPLOAD_BYTES), 1);
            plan->is_note_wide = plan->is_note_wide || (change->after.flags & REFCOUNT_WIDE);
        }
    }
    struct note_name name = { .index = index, .is_wide = plan->is_note_wide };
    return store_large_plan_note(replica, &name, &freed, &plan->note, err);
}

void history_refcounts_install(struct store_replica *replica, struct refcount_plan *plan,
                               uint64_t index)
{
    for (size_t i = 0; i < plan->count; i++) {
        CHECK(plan->changes[i].after.count != plan->changes[i].before.count); /* H4 */
        refcount_write(replica, &plan->changes[i]);
    }
    struct note_name name = { .index = index, .is_wide = plan->is_note_wide };
    store_large_install_note(replica, &name, &plan->note);
}

void history_refcounts_fini(struct refcount_plan *plan)
{
    mem_free(plan->changes);
    blob_unref(plan->note);
}

/* --- Offers */

/* Whether a prepared transaction will move a large value away from one of this partition's keys. */
static bool has_unsettled_move(const struct store_replica *replica)
{
    LIST_FOR(link, &replica->txns->prepared)
    {
        struct span items = container_of(link, struct txn_prepared, link)->part.items;
        struct batch_item item;
        struct reference reference;
        while (batch_next(&items, &item)) {
            if (batch_writes(&item) && item.condition == BATCH_IF_VALUE &&
                reference_unpack(item.expected, &reference)) {
                return true;
            }
        }
    }
    return false;
}

int history_apply_offer(struct store_replica *replica, const struct history_step *step,
                        struct store_result *result, struct err *err)
{
    size_t count = step->bytes.size / CHUNK_KEY_BYTES;
    bool is_wide = step->number != 0;
    if (is_wide && has_unsettled_move(replica)) {
        result->status = ERR_BUSY;
        return 0;
    }
    for (size_t i = 0; i < count && store_fetch_is_wary(replica->store); i++) {
        struct refcount refcount; /* read while the entry can still wait for the disk */
        int rc = refcount_read(replica, step->bytes.data + i * CHUNK_KEY_BYTES, &refcount, err);
        if (rc != 0) {
            return rc;
        }
    }
    if (!store_state_reserve(replica, count)) {
        return history_refuse_starved(err);
    }
    for (size_t i = 0; i < count; i++) {
        struct refcount_change change;
        memcpy(change.chunk, step->bytes.data + i * CHUNK_KEY_BYTES, CHUNK_KEY_BYTES);
        int rc = refcount_read(replica, change.chunk, &change.before, err);
        if (rc != 0) {
            return rc; /* damage, which stops the replica */
        }
        if (change.before.count > 0) {
            change.after = change.before;
            change.after.flags |= REFCOUNT_ADOPTED | (is_wide ? REFCOUNT_WIDE : 0);
            refcount_write(replica, &change);
            result->version |= 1ull << i;
        }
    }
    return 0;
}

int store_note_needs_offer(struct store_replica *replica, const struct large_item *note,
                           struct span chunks, struct err *err)
{
    if (!store_history_is_on(replica)) {
        return 0;
    }
    if (store_note_is_wide(note)) {
        return 1;
    }
    for (size_t at = 0; at < chunks.size; at += CHUNK_KEY_BYTES) {
        struct refcount refcount;
        int rc = refcount_read(replica, chunks.data + at, &refcount, err);
        if (rc != 0 || refcount.count > 0) {
            return rc != 0 ? rc : 1;
        }
    }
    return 0;
}
