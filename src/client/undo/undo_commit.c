/* The steps of an undo that write. The old values are read in batches and streamed into a load, so
 * memory does not grow with their size. An undo in parts uses one load for each part, and never
 * splits a group.
 *
 * A large value that a rename has taken to another key is neither read nor copied. If the undo
 * deletes that key, the *donor*, and the bytes are unchanged, its reference moves back.
 *
 * A small load is sent in one frame. That saves round trips, and is the only way in which a user
 * without administrator rights may refer to a new internal record. */
#include <stdlib.h>

#include "base/reference.h"
#include "client/files/names.h"
#include "client/files/record_move.h"
#include "client/files/record_stamp.h"
#include "client/undo/undo_private.h"

enum {
    WRITES_MAX = 100000,
    VALUE_BYTES_MAX = 256 << 20,
    PART_WRITES = 20000,
    PART_BYTES = 64 << 20,
    /* With at most WRITES_MAX writes, these stay within the limit of a transaction. */
    ITEM_BYTES = 100,
    RECEIPT_BYTES = 6 * LIMIT_KEY_BYTES + 3 * ITEM_BYTES, /* with its note */
    TOTAL_BYTES_MAX = 316 << 20,
};
enum { OPEN, ASK, ADD, REMOVE };
/* The items of one record, in this order. */
enum { ITEM_WRITE, ITEM_RELEASE, ITEM_MOVE, ITEM_RECEIPT, ITEM_RECEIPT_NOTE, ITEM_KINDS };

static bool needs_value(const struct undo_record *record)
{
    return record->plan->write == UNDO_PUT && record->role != UNDO_COUNT &&
           record->plan->restored->meta.size > 0;
}

/* Returns an upper bound. The reference of a copy is sent twice, in the put and in the delete. */
static uint64_t value_bytes(const struct undo *undo, const struct undo_record *record)
{
    uint64_t size = needs_value(record) ? record->plan->restored->meta.size : 0;
    if (!undo_is_copied(undo, record)) {
        return record->commit.donor ? 2 * record->commit.donor->value.reference_size : size;
    }
    uint64_t pieces = size / undo->core->chunk_bytes + 1, tail = size % undo->core->chunk_bytes;
    return 2 * (REFERENCE_HEAD_BYTES + pieces * REFERENCE_PIECE_BYTES +
                (tail <= REFERENCE_TAIL_MAX ? tail : 0));
}

static uint64_t guard_bytes(const struct undo_guard *guard)
{
    uint64_t bytes = 0;
    for (; guard; guard = guard->next) {
        for (size_t i = 0; i < guard->count; i++) {
            bytes += guard->checks[i].key_size + ITEM_BYTES;
        }
    }
    return bytes;
}

static uint64_t work_of(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *to = undo_destination(record);
    return record->key.size + ITEM_BYTES + value_bytes(undo, record) +
           (undo_is_copied(undo, record) ? LIMIT_KEY_BYTES + ITEM_BYTES : 0) +
           (to ? 2 * (record->key.size + to->key.size) + ITEM_BYTES : 0) +
           guard_bytes(record->commit.guard) +
           (undo_needs_receipt(undo, record) ? RECEIPT_BYTES : 0);
}

/* Orders the written records first, and those of a group next to each other. */
static int compare_for_writing(const void *left, const void *right)
{
    const struct undo_record *a = *(const struct undo_record *const *)left;
    const struct undo_record *b = *(const struct undo_record *const *)right;
    int order = (a->plan->write == UNDO_NOTHING) - (b->plan->write == UNDO_NOTHING);
    order = order ? order : span_compare(undo_root(a)->key, undo_root(b)->key);
    return order ? order : span_compare(a->key, b->key);
}

static void find_donors(struct undo *undo)
{
    for (size_t i = 0; i < undo->plan.count; i++) {
        struct undo_record *record = undo_at(undo, i), *origin = undo_edit(record->rename.origin);
        if (record->value.is_from_origin && record->value.reference_size > 0 &&
            !record->others.is_busy && record->plan->write == UNDO_DELETE && needs_value(origin) &&
            undo_root(record) == undo_root(origin)) {
            origin->commit.donor = record;
        }
    }
}

static bool is_donor(const struct undo_record *record)
{
    return record->rename.origin && record->rename.origin->commit.donor == record;
}

int undo_measure(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    uint64_t values = 0, bytes = 0, copied = 0;
    undo->write_count = 0;
    find_donors(undo);
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        /* A dry run does not read the value, but must fail like the real one. */
        if (undo->options.is_dry_run && needs_value(record) && record->log.is_purged &&
            !record->source.is_as_needed) {
            return undo_fail(undo, ERR_PURGED, record->key);
        }
        if (record->plan->write != UNDO_NOTHING) {
            undo->write_count++;
            values += value_bytes(undo, record);
            bytes += work_of(undo, record);
            copied += undo_is_copied(undo, record) ? record->plan->restored->meta.size : 0;
        }
    }
    undo->is_split =
        undo->write_count > WRITES_MAX || values > VALUE_BYTES_MAX || bytes > TOTAL_BYTES_MAX;
    if (undo->is_split && !undo->options.in_parts) {
        core_set_error(undo->core, ERR_LIMIT,
                       "one transaction can undo 100,000 keys and 256 MiB of small values; undo "
                       "in parts, which is not atomic");
        return ERR_LIMIT;
    }
    undo->item_bytes = bytes;
    undo->is_split |= undo->has_small_parts;
    undo->done_bytes = 0;
    undo->total_bytes = bytes + copied;
    undo->part_begin = undo->part_end = 0;
    if (plan->count > 0) {
        qsort(plan->records, plan->count, sizeof(struct undo_record *), compare_for_writing);
    }
    return 0;
}

int undo_check_source(struct undo *undo, const struct undo_record *record,
                      const struct cairn_result *result)
{
    if (!err_is_answer(result->status)) {
        return undo_fail(undo, result->status,
                         record->commit.donor ? record->commit.donor->key : record->source.key);
    }
    /* Only a source in the present can change. */
    uint64_t version = record->commit.donor ? record->commit.donor->current.meta.version
                                            : record->plan->restored->meta.version;
    return result->status == 0 && result->meta.version == version ? 0 : UNDO_STALE;
}

/* --- The writes */

/* A put that sets flags removes the file id, which makes the key another file for a mount. So a
 * file that is restored in place keeps its id. No id is ever taken from the past. */
static uint64_t id_to_keep(const struct undo_record *record)
{
    /* A first lock stores the id that was derived until then. */
    uint64_t old_id = record->plan->keeps_number
                          ? meta_file_id(record->key, &record->plan->restored->meta)
                          : record->plan->restored->meta.id;
    bool is_same_file = record->current.exists && !undo_is_link(&record->current.meta) &&
                        !undo_is_link(&record->plan->restored->meta) &&
                        record->role != UNDO_XATTRS &&
                        (old_id == record->current.meta.id || undo_is_marker(record));
    return is_same_file ? record->current.meta.id : 0;
}

static struct cairn_request write_of(const struct undo_record *record,
                                     const struct cairn_result *source)
{
    struct cairn_request write = {
        .verb = CAIRN_DELETE,
        .key = record->key.data,
        .key_size = record->key.size,
        .condition = record->current.exists ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
        .version = record->current.meta.version,
    };
    /* An attribute list is emptied, because a ticket does not allow deleting it. */
    if (record->plan->write == UNDO_DELETE && record->role != UNDO_XATTRS) {
        return write;
    }
    write.verb = record->plan->write == UNDO_SETATTR ? CAIRN_SETATTR : CAIRN_PUT;
    write.attributes = undo_attributes(record, &record->plan->restored->meta);
    write.id = id_to_keep(record);
    if (write.verb == CAIRN_PUT) {
        record_stamp_keep_mark(&write.attributes); /* half a file stays unfinished */
    }
    if (record->plan->write == UNDO_SETATTR && !(write.attributes.mask & CAIRN_ATTR_EXPIRES) &&
        (record->current.meta.attributes.mask & CAIRN_ATTR_EXPIRES)) {
        write.attributes.mask |= CAIRN_ATTR_EXPIRES; /* 0 removes the expiry */
        write.attributes.expires_at_us = 0;
    }
    if (source) {
        write.value = source->value;
        write.value_size = source->value_size;
        write.attributes.form = record->commit.donor ? CAIRN_LARGE : 0;
    } else if (record->commit.copy) {
        struct span reference = upload_reference(record->commit.copy->upload);
        write.value = reference.data;
        write.value_size = reference.size;
        write.attributes.form = CAIRN_LARGE;
    }
    return write;
}

/* Whether the record is written whatever it is by then. No condition on a busy key would hold. The
 * nodes still refuse the write if the key has become a hard link. */
static bool is_forced(const struct undo *undo, const struct undo_record *record)
{
    return record->others.is_busy && undo->options.on_conflict == CAIRN_CONFLICT_OVERWRITE &&
           record->role == UNDO_KEY && !record->log.is_outside && !record->current.target &&
           !undo_destination(record);
}

/* Splits the undo, or returns ERR_LIMIT, if it does not fit in one frame. */
static int limit_to_frames(struct undo *undo)
{
    if (undo->item_bytes <= LIMIT_VALUE_BYTES) {
        return 0;
    }
    if (!undo->options.in_parts) {
        core_set_error(
            undo->core, ERR_LIMIT,
            "only an administrator can restore these files together with more than "
            "8 MiB of small values in one transaction; undo in parts, which is not atomic");
        return ERR_LIMIT;
    }
    undo->is_split = undo->has_small_parts = true;
    return 0;
}

/* The nodes have refused a staged load, perhaps because the user is not an administrator. */
static int judge_limit(struct undo *undo, int status)
{
    bool needs_frame =
        (status == ERR_LIMIT && undo->copies) || (status == ERR_DENIED && undo->has_new_numbers);
    if (!needs_frame || undo->has_small_parts) {
        return status;
    }
    int limited = limit_to_frames(undo);
    return limited ? limited : undo->has_small_parts ? UNDO_STALE : status;
}

static int judge_added(struct undo *undo, int status)
{
    undo->awaits_load = status == CORE_LOAD_WAITS;
    return undo->awaits_load ? UNDO_WAITS : status < 0 ? judge_limit(undo, status) : 0;
}

static int add(struct undo *undo, const struct cairn_request *write)
{
    return judge_added(undo, core_load_add(undo->txn, write, NULL, undo->core->now_us));
}

static int add_move(struct undo *undo, const struct undo_record *from, const struct undo_record *to)
{
    struct cairn_entry record = { .key = from->key.data,
                                  .key_size = from->key.size,
                                  .meta = from->current.meta };
    struct cairn_move move = record_move_note(&record, to->key.data, to->key.size);
    return judge_added(undo, core_load_move(undo->txn, &move));
}

/* The inode's own delete is a separate write, so that it has a condition too. */
static int add_count(struct undo *undo, const struct undo_record *counter)
{
    struct cairn_meta link = { 0 };
    undo_set_inode(&link, name_read_number(counter->internal.referrer->key));
    struct cairn_link_writes count;
    cairn_link_writes(&link, counter->plan->links, counter->current.meta.version, &count);
    return add(undo, &count.writes[0]);
}

/* A reference moves by a put that is directly followed by the delete of the copy or the donor. */
static int add_release(struct undo *undo, const struct undo_record *taker,
                       const struct cairn_request *put)
{
    struct span key =
        taker->commit.donor ? taker->commit.donor->key : upload_key(taker->commit.copy->upload);
    struct cairn_entry record = { .key = key.data,
                                  .key_size = key.size,
                                  .value = put->value,
                                  .value_size = put->value_size,
                                  .meta.version = taker->commit.donor
                                                      ? taker->commit.donor->current.meta.version
                                                      : 0,
                                  .meta.attributes.form = put->attributes.form };
    struct cairn_request release = record_move_delete(&record);
    return add(undo, &release);
}

static int add_write(struct undo *undo, const struct undo_record *record,
                     const struct cairn_request *write)
{
    bool replaces =
        undo_removes_rights(record, &record->plan->restored->meta) || is_forced(undo, record);
    return write->verb == CAIRN_PUT && replaces
               ? judge_added(undo, core_load_replace(undo->txn, write, undo->core->now_us))
               : add(undo, write);
}

static int add_receipt_item(struct undo *undo)
{
    struct undo_receipt_items items;
    if (undo->receipt_base == 0) {
        undo->receipt_base = core_random(undo->core) | 1;
    }
    undo_make_receipt(undo, undo->at, &items);
    return undo->items_added == ITEM_RECEIPT
               ? add(undo, &items.put)
               : judge_added(undo, core_load_move(undo->txn, &items.move));
}

static int add_record(struct undo *undo, const struct undo_record *record,
                      const struct cairn_result *source)
{
    if (record->role == UNDO_COUNT) {
        return add_count(undo, record);
    }
    struct cairn_request write = write_of(record, source);
    CHECK(write.condition != CAIRN_ALWAYS);     /* U1 */
    CHECK(record->plan->write != UNDO_NOTHING); /* U4 */
    if (is_forced(undo, record)) {
        write.condition = CAIRN_ALWAYS;
        write.id = 0;
    }
    const struct undo_record *to = undo_destination(record);
    for (; undo->items_added < ITEM_KINDS; undo->items_added++) {
        int status = 0;
        if (undo->items_added == ITEM_WRITE && !is_donor(record)) {
            status = add_write(undo, record, &write);
        } else if (undo->items_added == ITEM_RELEASE &&
                   (record->commit.copy || record->commit.donor)) {
            status = add_release(undo, record, &write);
        } else if (undo->items_added == ITEM_MOVE && to) {
            status = add_move(undo, record, to);
        } else if (undo->items_added >= ITEM_RECEIPT && undo_needs_receipt(undo, record)) {
            status = add_receipt_item(undo);
        }
        if (status != 0) {
            return status;
        }
    }
    undo->items_added = 0;
    return 0;
}

static int add_guard(struct undo *undo, struct undo_guard *guard)
{
    for (; guard->sent < guard->count; guard->sent++) {
        const struct cairn_check *check = &guard->checks[guard->sent];
        const struct undo_record *file = undo_find(undo, span_of(check->key, check->key_size));
        int status =
            file && file->plan->write != UNDO_NOTHING
                ? 0
                : judge_added(undo, core_load_add(undo->txn, NULL, check, undo->core->now_us));
        if (status != 0) {
            return status;
        }
    }
    return 0;
}

/* undo->batch_at is the index of the next result. */
static int add_batch(struct undo *undo)
{
    for (; undo->at < undo->batch_end; undo->at++) {
        const struct undo_record *record = undo->plan.records[undo->at];
        const struct cairn_result *source =
            needs_value(record) && !record->commit.copy ? &undo->results[undo->batch_at] : NULL;
        int status = source ? undo_check_source(undo, record, source) : 0;
        for (struct undo_guard *guard = record->commit.guard; guard && status == 0;
             guard = guard->next) {
            status = add_guard(undo, guard);
        }
        status = status ? status : add_record(undo, record, source);
        if (status != 0) {
            return status;
        }
        undo->batch_at += source != NULL;
        undo_advance(undo, work_of(undo, record));
    }
    return 0;
}

static int ask_values(struct undo *undo)
{
    struct {
        struct cairn_request requests[UNDO_BATCH_RECORDS];
        struct cairn_snapshot snapshots[UNDO_BATCH_RECORDS];
    } *room = mem_try_alloc(undo->core->gate, sizeof *room);
    if (!room) {
        return ERR_NO_MEMORY;
    }
    size_t count = 0, at = undo->at;
    for (uint64_t bytes = 0;
         at < undo->part_end && count < UNDO_BATCH_RECORDS && bytes < UNDO_BATCH_BYTES; at++) {
        const struct undo_record *record = undo->plan.records[at];
        if (needs_value(record) && !record->commit.copy) {
            const struct undo_record *donor = record->commit.donor;
            room->requests[count] =
                undo_get(undo, CAIRN_GET, donor ? donor->key : record->source.key,
                         donor ? 0 : record->source.time, &room->snapshots[count]);
            if (record->plan->restored->meta.attributes.form == CAIRN_LARGE && !donor) {
                room->requests[count].attributes.form = 0; /* its bytes, not its reference */
            }
            count++;
            bytes += value_bytes(undo, record);
        }
    }
    undo->batch_end = at;
    undo->batch_at = 0;
    undo->phase = ADD;
    int status = count > 0 ? undo_ask(undo, room->requests, count) : 0;
    mem_free(room);
    return status;
}

/* --- Transactions */

/* Sets part_end to the end of the groups that fit, but at least one. Returns whether the part is
 * sent in one frame. */
static bool choose_part(struct undo *undo)
{
    const struct undo_record *const *records = undo->plan.records;
    uint64_t most = undo->has_small_parts ? LIMIT_VALUE_BYTES : PART_BYTES;
    uint64_t bytes = 0, part_bytes = 0;
    bool needs_frame = false, part_needs_frame = false;
    undo->part_end = undo->part_begin;
    for (size_t end = undo->part_begin + 1; end <= undo->write_count; end++) {
        bytes += work_of(undo, records[end - 1]);
        needs_frame |=
            undo_is_copied(undo, records[end - 1]) || records[end - 1]->plan->is_renumbered;
        if (undo->is_split && undo->part_end > undo->part_begin &&
            (bytes > most || end - undo->part_begin > PART_WRITES)) {
            break;
        }
        if (end == undo->write_count || undo_root(records[end]) != undo_root(records[end - 1])) {
            undo->part_end = end;
            part_bytes = bytes;
            part_needs_frame = needs_frame;
        }
    }
    CHECK(undo->part_end == undo->write_count ||
          undo_root(records[undo->part_end]) != undo_root(records[undo->part_end - 1])); /* U3 */
    return part_bytes <= (part_needs_frame ? LIMIT_VALUE_BYTES : undo->core->frame_bytes);
}

static void on_load_moved(void *arg)
{
    struct undo *undo = arg;
    if (undo->awaits_load) {
        undo->awaits_load = false;
        undo_resume(undo);
    }
}

static int open_part(struct undo *undo)
{
    struct core *core = undo->core;
    size_t capacity = mem_try_grow(core->gate, &undo->commits, undo->commit_capacity,
                                   undo->commit_count + 1, sizeof *undo->commits);
    if (capacity == 0) {
        return ERR_NO_MEMORY;
    }
    undo->commit_capacity = capacity;
    undo->at = undo->part_begin;
    bool is_one_frame = choose_part(undo);
    undo->awaits_load = false;
    undo->items_added = 0;
    undo->receipt_base = 0;
    undo->phase = ASK;
    int status = core_load_open(core, on_load_moved, undo, core->now_us, &undo->txn);
    if (status != 0) {
        return status;
    }
    core_load_claim(undo->txn, undo->options.claim);
    core_load_keep_xattrs(undo->txn);
    if (is_one_frame) {
        core_load_unstage(undo->txn);
    }
    return 0;
}

static void on_committed(void *arg, struct cairn_outcome *outcome)
{
    struct undo *undo = arg;
    int status = outcome->status;
    bool is_stale = status == ERR_EXISTS || status == ERR_NOT_FOUND || status == ERR_LINKED ||
                    status == ERR_CONDITION_FAILED || status == ERR_ABORTED;
    undo->txn = NULL;
    undo->at = undo->part_begin;
    undo->error = is_stale ? UNDO_STALE : judge_limit(undo, status);
    if (status == 0) {
        undo->commits[undo->commit_count++] = outcome->commit;
    }
    for (; status == 0 && undo->part_begin < undo->part_end; undo->part_begin++) {
        struct undo_record *record = undo_at(undo, undo->part_begin);
        undo_edit(undo_root(record))->commit.is_done = true;
        if (record->commit.copy) {
            upload_mark_moved(record->commit.copy->upload);
        }
    }
    undo->phase = REMOVE;
    undo_resume(undo);
}

int undo_commit(struct undo *undo)
{
    int status = 0;
    while (status == 0 && (undo->part_begin < undo->write_count || undo->phase == REMOVE)) {
        if (undo->phase == REMOVE) {
            if (undo_remove_receipts(undo)) {
                return UNDO_WAITS;
            }
            undo->phase = OPEN;
        } else if (undo->phase == OPEN) {
            status = open_part(undo);
        } else if (undo->phase == ADD) {
            status = add_batch(undo);
            undo->phase = status == 0 ? ASK : ADD;
        } else if (undo->at < undo->part_end) {
            status = ask_values(undo);
        } else {
            undo_free_results(undo);
            status = core_load_commit(undo->txn, undo->options.timeout_ms, on_committed, undo,
                                      undo->core->now_us);
            return status ? status : UNDO_WAITS;
        }
    }
    return status;
}
