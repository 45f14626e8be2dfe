/* Applies the commands of transactions to a replica. command_txn.h defines the commands and terms.
 * All keys of an entry are checked and planned before the first one changes, so an entry is applied
 * completely or, if memory runs out, not at all.
 *
 * store.c calls store_txn_apply for each committed transaction command. A transaction that is
 * refused, for example by a condition or a lock, still counts as applied: the function returns 0
 * and puts the reason in result->status. An error return means that the entry was not applied;
 * after ERR_NO_MEMORY the replica tries it again. The request layer calls store_is_locked and its
 * variants to find requests that must wait for a prepared transaction. replica->txns (txn_table.h)
 * owns the prepared parts and decisions in memory.
 *
 * Entries in the replica's state (store_state.c), keyed by the kind byte and the transaction id:
 *   'P'  prepared part  the log index (8 bytes), then the command's value
 *   'D'  decision       the groups that must learn the outcome (4 bytes each); from LEVEL_0_2 on
 *                       followed by DECISION_COMMIT_MARK (4 bytes) and the commit
 *   'S'  staged piece   its items; the key ends with the piece's number (4 bytes)
 *
 * When a replica is opened, this file also loads the entries of store_expiry.c and store_large.c.
 *
 * Invariants
 *   T1  The replica's state and replica->txns have the same transactions.
 *   T2  A key is locked by one transaction for writing, or by any number for conditions on
 *       the key or on ranges that contain it.
 *   T3  A decision is kept until all its groups have settled it, so a group that still holds a lock
 *       will find it. A missing decision therefore was never made, and after an abort the session
 *       table ensures that it never will be.
 *   T4  A part is settled with the commit of its decision: all keys of a transaction get one time,
 *       date and author. That time is later than the prepare's and earlier than the settle's
 *       (verb_txn_step.c).
 *   T5  From LEVEL_0_4, a staged piece never changes. A restart builds a prepared part from its
 *       pieces again, and must get the items that were checked. */
#include "store/store_private.h"

#include "base/batch_note.h"
#include "base/check.h"
#include "base/hlc.h"
#include "base/internal_key.h"
#include "base/level_stored.h"
#include "base/name.h"
#include "base/reference.h"
#include "query/key_numbers.h"
#include "store/files/store_notes.h"
#include "store/txn/store_range.h"
#include "store/txn/store_txn_result.h"
#include "store/txn/txn_cost.h"

enum {
    KIND_PREPARED = 'P',
    KIND_DECISION = 'D',
    KIND_STAGED = 'S',
    STATE_KEY_BYTES = 1 + TXN_ID_BYTES,
    PIECE_KEY_BYTES = STATE_KEY_BYTES + 4,
    INDEX_BYTES = 8
};
#define DECISION_COMMIT_MARK UINT32_MAX /* no group has this number */

struct txn_key {
    uint8_t bytes[PIECE_KEY_BYTES];
};

static struct span make_key(uint8_t kind, const struct txn_id *id, struct txn_key *room)
{
    room->bytes[0] = kind;
    txn_id_pack(id, room->bytes + 1);
    return span_of(room->bytes, STATE_KEY_BYTES);
}

static struct span make_piece_key(const struct txn_id *id, uint32_t piece, struct txn_key *room)
{
    make_key(KIND_STAGED, id, room);
    put_u32(room->bytes + STATE_KEY_BYTES, piece);
    return span_of(room->bytes, PIECE_KEY_BYTES);
}

/* Returns the id under which the pieces of a part are stored. */
static struct txn_id staged_id(const struct txn_id *id, const struct txn_part *part)
{
    return (struct txn_id){ id->session, part->staged };
}

static struct txn_id id_of(const struct command *command)
{
    return (struct txn_id){ command->session, command->number };
}

static int refuse_starved(struct err *err)
{
    return err_set(err, ERR_NO_MEMORY, "no memory to apply a transaction");
}

/* --- Plans */

struct plan {
    struct store_planned *items;
    size_t count;
    struct span part; /* the packed items, if there are forwarding notes among them */
    struct note_plan notes;
};

static void plan_free(struct plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        store_plan_fini(&plan->items[i]);
    }
    mem_free(plan->items);
    store_notes_fini(&plan->notes);
}

/* Fills in an item's times from the transaction's date. The date becomes the mtime of an item that
 * asks for "now" (0), and of a put without an mtime if hlc_is_dated says that the log's time cannot
 * be shown as a date. A TTL counts from the same date. */
static void date(const struct command *whole, struct command *out)
{
    uint64_t date_us = whole->attributes.mtime_us;
    out->has_date = true;
    out->date_us = date_us;
    bool is_open = !(out->attributes.mask & ATTRIBUTE_MTIME);
    if (is_open && out->type == COMMAND_PUT && hlc_is_dated(whole->time)) {
        out->attributes.mask |= ATTRIBUTE_MTIME;
        out->attributes.mtime_us = date_us;
    } else if (!is_open && out->attributes.mtime_us == 0) {
        out->attributes.mtime_us = date_us;
    }
    if (out->attributes.ttl != 0) {
        out->attributes.expires_at_us = date_us + attributes_ttl_us(out->attributes.ttl);
    }
}

/* Converts an item to a single-key command. A pure condition becomes a delete that is never
 * installed. */
static struct command command_of(const struct command *whole, const struct batch_item *item,
                                 bool has_condition)
{
    static const uint8_t types[] = { [BATCH_CHECK] = COMMAND_DELETE,
                                     [BATCH_PUT] = COMMAND_PUT,
                                     [BATCH_DELETE] = COMMAND_DELETE,
                                     [BATCH_SETATTR] = COMMAND_SETATTR };
    struct command command = { .type = types[item->kind],
                               .time = whole->time,
                               .feature_level = whole->feature_level,
                               .key = item->key,
                               .value = item->value,
                               .checksum = item->checksum,
                               .fence = item->fence,
                               .attributes = item->attributes };
    if (item->kind == BATCH_DELETE) {
        command.attributes = (struct attributes){ 0 }; /* they are a condition: see judge */
    }
    /* A version with NAME_VERSION addresses a hard link itself instead of its inode (base/name.h).
     * That flag is needed even when settling, where conditions are otherwise skipped. */
    if (has_condition || batch_addresses_link(item)) {
        command.condition = item->condition != BATCH_IF_VALUE ? item->condition
                            : item->version != 0              ? CONDITION_VERSION
                                                              : CONDITION_PRESENT;
        command.condition_version = item->version;
    }
    date(whole, &command);
    return command;
}

/* Returns whether the item's value condition has met a large value, of which the record holds only
 * the reference. A write that expects that reference is a move, and is meant to match. */
static bool meets_large_value(const struct store_planned *planned, const struct batch_item *item)
{
    return planned->status == 0 && item->condition == BATCH_IF_VALUE && planned->was_reference &&
           planned->command.feature_level >= LEVEL_0_2 &&
           !(batch_writes(item) && span_equal(planned->value, item->expected));
}

/* Returns whether the item gives up a reference that its key does not own. Any writer can store the
 * same bytes as an ordinary value. */
static bool gives_imitation(const struct store_planned *planned, const struct batch_item *item)
{
    struct reference reference;
    return !planned->was_reference && planned->command.feature_level >= LEVEL_0_4 &&
           batch_writes(item) && reference_unpack(item->expected, &reference);
}

static int judge(const struct store_planned *planned, const struct batch_item *item)
{
    bool is_other =
        planned->status == 0 && item->condition == BATCH_IF_VALUE &&
        (meets_large_value(planned, item) || gives_imitation(planned, item) ||
         !span_equal(planned->value, item->expected));
    if (planned->status == 0 && item->kind == BATCH_DELETE && item->attributes.mask != 0) {
        is_other = is_other || planned->xattr_list != internal_xattrs_of(&item->attributes).number;
    }
    return is_other ? ERR_CONDITION_FAILED : planned->status;
}

/* Checks the range conditions and the notes of directories among the items, both of which lock
 * ranges. Reports a failure like make_plan. */
static int check_ranges(struct store_replica *replica, struct span items,
                        struct store_result *result, struct err *err)
{
    struct range_cost cost = { 0 };
    struct batch_item item;
    for (size_t at = 0, notes = 0; batch_next(&items, &item); at++) {
        if (item.kind == BATCH_DIRECTORY_NOTE) {
            /* Only a client that ignores the limit exceeds it. */
            result->status = ++notes > BATCH_DIRECTORY_NOTES_MAX  ? ERR_CONDITION_FAILED
                             : store_notes_conflict(replica, &item) ? ERR_LOCKED
                                                                    : 0;
            if (result->status != 0) {
                result->version = at;
                return 0;
            }
        }
        if (item.kind != BATCH_RANGE) {
            continue;
        }
        struct batch_range range = batch_range_unpack(&item);
        int rc = store_range_check(replica, &range, &cost, &result->status, err);
        if (rc != 0 || result->status != 0) {
            result->version = at;
            return rc;
        }
    }
    return 0;
}

/* Plans all items. If one fails, result->status is its error and result->version its position, and
 * the plan must not be installed. `settles` means that the conditions were checked and the keys
 * locked by an earlier prepare. `writes` means that the plan may be installed. Returns 0, or an
 * error that prevents applying the entry. */
static int make_plan(struct store_replica *replica, uint64_t index, const struct command *whole,
                     struct span items, bool settles, bool writes, struct plan *plan,
                     struct store_result *result, struct err *err)
{
    struct batch_item item;
    size_t count = 0, at = 0;
    bool has_ranges = false, has_notes = false;
    for (struct span rest = items; batch_next(&rest, &item);) {
        if (item.condition == BATCH_IF_LOCKED && !settles &&
            !(get_u32(whole->value.data) & TXN_LOCKS_HELD)) {
            *plan = (struct plan){ 0 };
            result->status = ERR_CONDITION_FAILED;
            result->version = count;
            return 0;
        }
        count++;
        has_ranges = has_ranges || batch_names_group(&item);
        has_notes = has_notes || batch_is_note(&item);
    }
    if (has_ranges && !settles) {
        int rc = check_ranges(replica, items, result, err);
        if (rc != 0 || result->status != 0) {
            *plan = (struct plan){ 0 };
            return rc;
        }
    }
    *plan = (struct plan){ .items = mem_try_zalloc(env_gate(replica->store->config.env, MEM_STORE),
                                                   (count + 1) * sizeof *plan->items) };
    if (!plan->items) {
        return refuse_starved(err);
    }
    plan->part = has_notes ? items : span_of(NULL, 0);
    for (struct span rest = items; batch_next(&rest, &item); at++) {
        if (!batch_has_record(&item)) {
            continue;
        }
        struct store_planned *planned = &plan->items[plan->count];
        bool is_uncompared = false;
        result->status =
            !store_owns_key(replica, item.key) ? ERR_WRONG_PARTITION
            : !settles && store_is_locked(replica, item.key, batch_writes(&item), UINT64_MAX)
                ? ERR_LOCKED
                : 0;
        if (result->status == 0 && !settles && item.ancestors.size > 0) {
            int rc = store_notes_judge(replica, item.key, item.ancestors, &result->status, err);
            if (rc != 0) {
                plan_free(plan);
                return rc;
            }
        }
        if (result->status == 0 && item.condition != BATCH_IF_LOCKED &&
            !(settles && !batch_writes(&item))) {
            struct command command = command_of(whole, &item, !settles);
            int rc =
                store_plan(replica, index, &command, writes && batch_writes(&item), planned, err);
            if (rc != 0) {
                plan_free(plan);
                return rc;
            }
            planned->is_moved = (item.kind == BATCH_DELETE || item.kind == BATCH_PUT) &&
                                item.condition == BATCH_IF_VALUE;
            plan->count++;
            /* The keys were locked since the prepare, so the conditions still hold when
             * settling. */
            result->status = settles ? 0 : judge(planned, &item);
            is_uncompared = result->status != 0 && meets_large_value(planned, &item) &&
                            reference_size(planned->value) == item.expected.size;
        }
        if (result->status != 0) {
            result->version = at | (is_uncompared ? STORE_TXN_UNCOMPARED : 0);
            return 0;
        }
    }
    int rc =
        has_notes && writes ? store_notes_plan(replica, items, whole->time, &plan->notes, err) : 0;
    if (rc != 0) {
        plan_free(plan);
    }
    return rc;
}

static void install(struct store_replica *replica, struct plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        store_plan_install(replica, &plan->items[i]);
    }
    store_notes_install(replica, &plan->notes);
}

/* --- Pieces */

/* Reads one staged piece. Returns 0, ERR_NOT_FOUND or another error. */
typedef int piece_reader(void *ctx, struct span key, struct span *value, struct err *err);

/* Joins the staged pieces into the value that an unstaged prepare would have. On failure returns
 * NULL and sets *rc to ERR_NOT_FOUND (a piece is missing), ERR_NO_MEMORY or the reader's error. */
static struct blob *assemble(const struct txn_id *id, const struct txn_part *part,
                             struct mem_gate *gate, piece_reader *read, void *ctx, int *rc,
                             struct err *err)
{
    struct txn_id staged = staged_id(id, part);
    struct txn_key key;
    struct span piece;
    size_t size = TXN_PART_HEAD_BYTES + 4;
    *rc = 0;
    for (uint32_t i = 0; i < part->pieces && *rc == 0; i++) {
        *rc = read(ctx, make_piece_key(&staged, i, &key), &piece, err);
        size += *rc == 0 ? piece.size : 0;
    }
    struct blob *whole = *rc == 0 && size <= UINT32_MAX ? blob_try_new(gate, size) : NULL;
    if (!whole) {
        *rc = *rc == 0 ? refuse_starved(err) : *rc;
        return NULL;
    }
    uint8_t *at = txn_part_begin(whole->data, TXN_PREPARE, 1);
    memcpy(at, part->groups, 4);
    at += 4;
    for (uint32_t i = 0; i < part->pieces && *rc == 0; i++) {
        *rc = read(ctx, make_piece_key(&staged, i, &key), &piece, err);
        if (*rc == 0) {
            memcpy(at, piece.data, piece.size);
            at += piece.size;
        }
    }
    CHECK(*rc != 0 || at == whole->data + size);
    if (*rc != 0) {
        blob_unref(whole);
        return NULL;
    }
    return whole;
}

static int read_piece(void *ctx, struct span key, struct span *value, struct err *err)
{
    return store_state_get(ctx, key, value, err);
}

/* Atomically removes the staged pieces and, unless `prepared` is NULL, that prepared part. */
static int remove_staged(struct store_replica *replica, const struct txn_id *staged,
                         const struct txn_id *prepared, struct err *err)
{
    const struct txn_staged *known = txn_table_find_staged(replica->txns, staged);
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    size_t most = (known ? known->pieces : 0) + 1, count = 0;
    struct txn_key *rooms = mem_try_alloc(gate, most * sizeof *rooms);
    struct span *keys = mem_try_alloc(gate, most * sizeof *keys), value;
    if (!rooms || !keys) {
        mem_free(rooms);
        mem_free(keys);
        return refuse_starved(err);
    }
    int rc = 0;
    for (uint32_t i = 0; i + 1 < most && rc == 0; i++) {
        keys[count] = make_piece_key(staged, i, &rooms[count]);
        rc = store_state_get(replica, keys[count], &value, err);
        count += rc == 0;
        rc = rc == ERR_NOT_FOUND ? 0 : rc; /* that piece never arrived */
    }
    if (prepared) {
        keys[count] = make_key(KIND_PREPARED, prepared, &rooms[count]);
        count++;
    }
    rc = rc == 0 && count > 0 ? store_state_remove(replica, keys, count, err) : rc;
    mem_free(rooms);
    mem_free(keys);
    return rc;
}

static int stage(struct store_replica *replica, const struct command *command, uint64_t index,
                 struct err *err)
{
    struct span value = command->value;
    if (value.size <= TXN_PIECE_HEAD_BYTES ||
        get_u32(value.data + TXN_ID_BYTES) >= TXN_PIECES_MAX) {
        return err_set(err, ERR_CORRUPT, "entry %llu: a malformed piece of a transaction",
                       (unsigned long long)index);
    }
    struct txn_id id = txn_id_unpack(value.data);
    uint32_t piece = get_u32(value.data + TXN_ID_BYTES);
    struct txn_key key;
    struct span items =
        span_of(value.data + TXN_PIECE_HEAD_BYTES, value.size - TXN_PIECE_HEAD_BYTES);
    struct span name = make_piece_key(&id, piece, &key);
    if (store_fetch_is_wary(replica->store) && store_state_has(replica, name, err) == ERR_COLD) {
        return ERR_COLD;
    }
    store_fetch_commit(replica->store); /* another attempt would add the piece's cost again */
    /* Update the table first: that is safe to repeat if the second step fails. */
    if (!txn_table_stage(replica->txns, &id, piece, items.size, txn_cost_of_items(items))) {
        return refuse_starved(err);
    }
    int rc = command->feature_level >= LEVEL_0_4 ? store_state_has(replica, name, err) /* T5 */
                                                 : ERR_NOT_FOUND;
    return rc == ERR_NOT_FOUND ? store_state_set(replica, name, &items, err) : rc;
}

/* --- Commands */

static int set_state(struct store_replica *replica, uint8_t kind, const struct txn_id *id,
                     const struct span *value, struct err *err)
{
    struct txn_key key;
    return store_state_set(replica, make_key(kind, id, &key), value, err);
}

/* Stores a prepared part and locks its keys. `part` is from the command. `whole` is the part with
 * all its items, and lies in `bytes`. */
static int prepare(struct store_replica *replica, uint64_t index, const struct command *command,
                   const struct txn_part *part, struct blob *bytes, struct span whole,
                   struct err *err)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct txn_id id = id_of(command);
    struct buf value = { 0 };
    struct txn_prepared *prepared = txn_prepared_new(gate, &id, index, bytes, whole);
    if (!prepared || !buf_try_reserve(&value, gate, INDEX_BYTES + command->value.size)) {
        txn_prepared_free(prepared);
        return refuse_starved(err);
    }
    put_u64(buf_extend(&value, INDEX_BYTES), index);
    buf_append_span(&value, command->value);
    struct span packed = buf_span(&value);
    int rc = set_state(replica, KIND_PREPARED, &id, &packed, err);
    buf_fini(&value);
    if (rc != 0) {
        txn_prepared_free(prepared);
        return rc;
    }
    prepared->time = command->time;
    prepared->part.is_staged = part->is_staged;
    prepared->part.staged = part->staged;
    prepared->part.pieces = part->pieces;
    struct txn_id pieces = staged_id(&id, part);
    struct txn_staged *staged =
        part->is_staged ? txn_table_find_staged(replica->txns, &pieces) : NULL;
    if (staged) {
        staged->prepared_count++;
    }
    for (size_t i = 0; i < prepared->lock_count; i++) {
        const struct txn_lock *lock = &prepared->locks[i];
        CHECK(!txn_table_is_locked(replica->txns, lock->key, lock->is_write, UINT64_MAX)); /* T2 */
    }
    txn_table_add(replica->txns, prepared);
    replica->has_locks = true;
    return 0;
}

static size_t decision_bytes_max(const struct txn_part *part)
{
    return part->stage == TXN_DECIDE ? 4 * ((size_t)part->group_count + 1) + TXN_COMMIT_BYTES_MAX
                                     : 0;
}

/* Stores a decision, in room that the caller has reserved. */
static int store_decision(struct store_replica *replica, const struct command *command,
                          const struct txn_part *part, struct err *err)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct txn_id id = id_of(command);
    uint8_t room[TXN_COMMIT_BYTES_MAX];
    struct span commit =
        span_of(room, command->feature_level >= LEVEL_0_2 ? txn_commit_pack(command, room) : 0);
    struct txn_decision *decision =
        txn_decision_new(gate, &id, part->groups, part->group_count, commit);
    struct buf value = { 0 };
    if (!decision || !buf_try_reserve(&value, gate, decision_bytes_max(part))) {
        mem_free(decision);
        return refuse_starved(err);
    }
    buf_append(&value, part->groups, 4 * (size_t)part->group_count);
    if (commit.size > 0) {
        put_u32(buf_extend(&value, 4), DECISION_COMMIT_MARK);
        buf_append_span(&value, commit);
    }
    struct span packed = buf_span(&value);
    int rc = set_state(replica, KIND_DECISION, &id, &packed, err);
    buf_fini(&value);
    if (rc != 0) {
        mem_free(decision);
        return rc;
    }
    txn_table_add_decision(replica->txns, decision);
    return 0;
}

/* Installs the planned writes. For TXN_DECIDE it also stores the decision. */
static int decide(struct store_replica *replica, const struct command *command,
                  const struct txn_part *part, struct plan *plan, struct err *err)
{
    struct store_commit commit = { command, replica->group, plan->part };
    int code = store_plan_effects(replica, &commit, plan->items, plan->count, err);
    if (code != 0) {
        return code;
    }
    if (!store_plan_reserve(replica, plan->items, plan->count, 1 + plan->notes.count,
                            decision_bytes_max(part))) {
        return refuse_starved(err);
    }
    code = part->stage == TXN_DECIDE ? store_decision(replica, command, part, err) : 0;
    if (code != 0) {
        return code;
    }
    install(replica, plan);
    return 0;
}

static bool has_range(struct span items)
{
    struct batch_item item;
    while (batch_next(&items, &item)) {
        if (item.kind == BATCH_RANGE) {
            return true;
        }
    }
    return false;
}

/* The limit of client/txn/stage.c, which a node cannot leave to its clients. A cluster with so few
 * partitions has always had LEVEL_0_4, so all its replicas decide alike. */
static bool has_too_many_items(const struct store_replica *replica, struct span items)
{
    enum { FEW_ITEMS_MAX = 400 * 1000 };
    struct batch_item item;
    size_t count = 0;
    if (items.size <= FEW_ITEMS_MAX || store_partition_count(replica) >= LIMIT_PARTITIONS_BASE) {
        return false;
    }
    while (count <= FEW_ITEMS_MAX && batch_next(&items, &item)) {
        count++;
    }
    return count > FEW_ITEMS_MAX;
}

static int apply_part(struct store_replica *replica, uint64_t index, const struct command *command,
                      struct blob *payload, struct store_result *result, struct err *err)
{
    struct txn_part part;
    struct plan plan;
    if (!txn_part_unpack(command->value, &part)) {
        return err_set(err, ERR_CORRUPT, "entry %llu: a malformed transaction",
                       (unsigned long long)index);
    }
    struct txn_id id = id_of(command);
    bool is_prepared = txn_table_find(replica->txns, &id) != NULL;
    bool is_home = part.stage == TXN_PREPARE && txn_group(&part, 0) == replica->group;
    /* At home, the session must remember the decision's result for this number, not the
     * prepare's. */
    result->is_open = is_home;
    if (is_home && is_prepared) {
        return 0;
    }
    if (part.is_staged && part.stage == TXN_DECIDE && !is_prepared) {
        result->status = ERR_ABORTED;
        return 0;
    }
    struct blob *whole = NULL;
    struct span value = command->value;
    int rc = 0;
    if (part.is_staged && part.stage == TXN_PREPARE) {
        whole = assemble(&id, &part, env_gate(replica->store->config.env, MEM_STORE), read_piece,
                         replica, &rc, err);
        if (rc == ERR_NOT_FOUND) { /* the pieces were unused for too long and removed */
            result->status = ERR_ABORTED;
            result->is_open = false;
            return 0;
        }
        if (!whole) {
            return rc;
        }
        value = blob_span(whole);
    }
    struct span items =
        whole ? span_of(value.data + TXN_PART_HEAD_BYTES + 4, value.size - TXN_PART_HEAD_BYTES - 4)
              : part.items;
    if (has_too_many_items(replica, items)) {
        result->status = ERR_LIMIT; /* home stays open, for the abort that follows */
        blob_unref(whole);
        return 0;
    }
    uint64_t version = result->version;
    rc = make_plan(replica, index, command, items, false, part.stage != TXN_PREPARE, &plan, result,
                   err);
    if (rc != 0) {
        blob_unref(whole);
        return rc;
    }
    /* A prepare with ranges may be proposed again, so that it need not queue a second time. */
    if (result->status == ERR_LOCKED && part.stage != TXN_ALONE &&
        !(part.stage == TXN_PREPARE && has_range(items))) {
        result->status = ERR_ABORTED; /* remembered, so that repetitions of this attempt fail too */
    }
    if (result->status == 0) {
        result->version = version;
        rc = part.stage == TXN_PREPARE
                 ? prepare(replica, index, command, &part, whole ? whole : payload, value, err)
                 : decide(replica, command, &part, &plan, err);
    }
    result->is_open = result->is_open && result->status == 0;
    plan_free(&plan);
    blob_unref(whole);
    return rc;
}

static int settle(struct store_replica *replica, uint64_t index, const struct command *command,
                  const struct txn_id *id, enum txn_verdict verdict, struct err *err)
{
    struct txn_prepared *prepared = txn_table_find(replica->txns, id);
    struct store_result ignored = { 0 };
    struct plan plan = { 0 };
    int rc = 0;
    if (!prepared) {
        return 0; /* already settled, or never prepared */
    }
    CHECK(replica->txns->lock_count >= prepared->lock_count + prepared->range_count); /* T1 */
    if (verdict == TXN_COMMITTED) {
        rc = make_plan(replica, index, command, prepared->part.items, true, true, &plan, &ignored,
                       err);
        CHECK(rc != 0 || ignored.status == 0);
    }
    if (rc != 0) {
        return rc;
    }
    /* Staged pieces can be prepared again by a retry after an abort. If they hold only conditions,
     * that can happen before the aborted attempt is settled. */
    struct txn_id pieces = staged_id(id, &prepared->part);
    struct txn_staged *staged =
        prepared->part.is_staged ? txn_table_find_staged(replica->txns, &pieces) : NULL;
    bool ends_staged = staged && staged->prepared_count == 1 && verdict == TXN_COMMITTED;
    size_t state_count = 1 + plan.notes.count;
    if (ends_staged) { /* gcc 14.2 miscompiles this as a conditional expression */
        state_count += staged->pieces;
    }
    struct store_commit commit = { command, prepared->home, plan.part };
    rc = store_plan_effects(replica, &commit, plan.items, plan.count, err);
    if (rc != 0) {
        plan_free(&plan);
        return rc;
    }
    rc = store_plan_reserve(replica, plan.items, plan.count, state_count, 0) ? 0
                                                                             : refuse_starved(err);
    rc = rc != 0       ? rc
         : ends_staged ? remove_staged(replica, &pieces, id, err)
                       : set_state(replica, KIND_PREPARED, id, NULL, err);
    if (rc == 0) {
        replica->settling = id;
        install(replica, &plan);
        replica->settling = NULL;
        if (ends_staged) {
            txn_table_remove_staged(replica->txns, staged);
        } else if (staged) {
            staged->prepared_count--;
            staged->seen_ms = 0;
        }
        txn_table_remove(replica->txns, prepared);
        replica->has_locks = replica->txns->lock_count > 0;
        replica->store->settled++;
    }
    plan_free(&plan);
    return rc;
}

struct forgotten {
    struct txn_decision *decision;
    struct txn_key key;
};

/* Removes the listed decisions, ignoring those that do not exist. */
static int forget(struct store_replica *replica, struct span settled, struct err *err)
{
    size_t most = settled.size / TXN_SETTLED_BYTES, count = 0;
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct forgotten *forgotten = mem_try_alloc(gate, most * sizeof *forgotten);
    struct span *keys = mem_try_alloc(gate, most * sizeof *keys);
    struct txn_id id;
    enum txn_verdict verdict;
    if (!forgotten || !keys) {
        mem_free(forgotten);
        mem_free(keys);
        return refuse_starved(err);
    }
    while (txn_settled_next(&settled, &id, &verdict)) {
        struct txn_decision *decision = txn_table_find_decision(replica->txns, &id);
        if (decision) {
            forgotten[count].decision = decision;
            keys[count] = make_key(KIND_DECISION, &id, &forgotten[count].key);
            count++;
        }
    }
    int rc = count > 0 ? store_state_remove(replica, keys, count, err) : 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        txn_table_remove_decision(replica->txns, forgotten[i].decision);
    }
    mem_free(forgotten);
    mem_free(keys);
    return rc;
}

static int unstage(struct store_replica *replica, const struct txn_id *id, struct err *err)
{
    struct txn_staged *staged = txn_table_find_staged(replica->txns, id);
    if (!staged || staged->prepared_count > 0) {
        return 0;
    }
    int rc = remove_staged(replica, id, NULL, err);
    if (rc == 0) {
        txn_table_remove_staged(replica->txns, staged);
    }
    return rc;
}

static int apply_settle(struct store_replica *replica, uint64_t index,
                        const struct command *command, struct err *err)
{
    struct txn_id id;
    enum txn_verdict verdict;
    struct span rest = command->value;
    struct txn_commit commit = { .time = command->time, .date_us = command_date_us(command) };
    if (!txn_settled_next(&rest, &id, &verdict) ||
        (verdict != TXN_FORGOTTEN && rest.size > 0 &&
         (verdict != TXN_COMMITTED || !txn_commit_unpack(rest, &commit)))) {
        return err_set(err, ERR_CORRUPT, "entry %llu: malformed command to settle a transaction",
                       (unsigned long long)index);
    }
    struct command decided = *command; /* T4 */
    decided.time = commit.time;
    decided.attributes.mtime_us = commit.date_us;
    decided.author = commit.author;
    return verdict == TXN_FORGOTTEN  ? forget(replica, command->value, err)
           : verdict == TXN_UNSTAGED ? unstage(replica, &id, err)
                                     : settle(replica, index, &decided, &id, verdict, err);
}

int store_txn_apply(struct store_replica *replica, uint64_t index, const struct command *command,
                    struct blob *payload, struct store_result *result, struct err *err)
{
    switch (command->type) {
    case COMMAND_TXN:
        return apply_part(replica, index, command, payload, result, err);
    case COMMAND_SETTLE:
        return apply_settle(replica, index, command, err);
    case COMMAND_STAGE:
        return stage(replica, command, index, err);
    default:
        CHECK(command->type == COMMAND_ABORT);
        result->status = ERR_ABORTED;
        return 0;
    }
}

bool store_txn_is_decided(const struct store_replica *replica, const struct command *command)
{
    struct txn_id id = id_of(command);
    return txn_table_find_decision(replica->txns, &id) != NULL;
}

/* --- Queries */

struct txn_table *store_replica_txns(struct store_replica *replica)
{
    return replica->txns;
}

bool store_is_locked(const struct store_replica *replica, struct span key, bool is_write,
                     uint64_t index)
{
    return replica->has_locks && txn_table_is_locked(replica->txns, key, is_write, index);
}

bool store_range_is_locked(const struct store_replica *replica, struct span from, struct span to,
                           uint64_t index)
{
    return store_numbers_are_locked(replica, from, to, &(struct key_numbers){ 0 }, index);
}

bool store_numbers_are_locked(const struct store_replica *replica, struct span from, struct span to,
                              const struct key_numbers *numbers, uint64_t index)
{
    if (!replica->has_locks) {
        return false;
    }
    LIST_FOR(link, &replica->txns->prepared)
    {
        const struct txn_prepared *prepared = container_of(link, struct txn_prepared, link);
        if (prepared->index <= index && txn_prepared_writes_numbers(prepared, from, to, numbers)) {
            return true;
        }
    }
    return false;
}

static bool find_in(struct span items, bool (*matches)(void *ctx, const struct batch_item *item),
                    void *ctx)
{
    struct batch_item item;
    while (batch_next(&items, &item)) {
        if (matches(ctx, &item)) {
            return true;
        }
    }
    return false;
}

bool store_txn_find_item(struct store_replica *replica, const struct command *command,
                         bool (*matches)(void *ctx, const struct batch_item *item), void *ctx)
{
    struct txn_part part;
    if (!txn_part_unpack(command->value, &part)) {
        return false;
    }
    if (!part.is_staged) {
        return find_in(part.items, matches, ctx);
    }
    struct txn_id staged = { command->session, part.staged };
    for (uint32_t i = 0; i < part.pieces; i++) {
        struct txn_key key;
        struct span items;
        struct err err;
        int rc = store_state_get(replica, make_piece_key(&staged, i, &key), &items, &err);
        if (rc == ERR_COLD) {
            continue; /* so that one fetch serves all pieces */
        }
        if (rc != 0) {
            return false; /* applying the command reports it */
        }
        if (find_in(items, matches, ctx)) {
            return true;
        }
    }
    return false;
}

static bool meets_lock(void *ctx, const struct batch_item *item)
{
    struct store_replica *replica = ctx;
    if (item->kind == BATCH_RANGE) {
        struct batch_range range = batch_range_unpack(item);
        return store_range_conflicts(replica, &range);
    }
    if (batch_is_note(item)) {
        return item->kind == BATCH_DIRECTORY_NOTE && store_notes_conflict(replica, item);
    }
    bool is_locked = store_is_locked(replica, item->key, batch_writes(item), UINT64_MAX);
    if (is_locked && batch_writes(item)) {
        store_range_note_writer(replica, item->key);
    }
    return is_locked;
}

bool store_txn_is_locked(struct store_replica *replica, const struct command *command)
{
    return replica->has_locks && store_txn_find_item(replica, command, meets_lock, replica);
}

bool store_has_txns(const struct store_replica *replica)
{
    return replica->store->txn_count > 0;
}

uint64_t store_settled(const struct store *store)
{
    return store->settled;
}

/* --- Opening */

struct loading {
    MDB_txn *txn;
    MDB_dbi state;
    const struct store_name *name;
    struct txn_table *table;
    struct expiry_table *expiries;
};

static int load_piece(void *ctx, struct span key, struct span *value, struct err *err)
{
    const struct loading *loading = ctx;
    uint8_t packed[SESSION_KEY_PREFIX_BYTES + PIECE_KEY_BYTES];
    store_name_sessions(loading->name, packed);
    memcpy(packed + SESSION_KEY_PREFIX_BYTES, key.data, key.size);
    MDB_val at = val_of(span_of(packed, SESSION_KEY_PREFIX_BYTES + key.size)), stored;
    int rc = mdb_get(loading->txn, loading->state, &at, &stored);
    return rc == 0 ? store_state_check(key, span_of_val(stored), value, err) : ERR_CORRUPT;
}

static int load_prepared(struct loading *loading, const struct txn_id *id, struct span value)
{
    struct txn_table *table = loading->table;
    struct txn_part part;
    if (value.size < INDEX_BYTES ||
        !txn_part_unpack(span_of(value.data + INDEX_BYTES, value.size - INDEX_BYTES), &part) ||
        part.stage != TXN_PREPARE) {
        return ERR_CORRUPT;
    }
    int rc = 0;
    struct blob *bytes = part.is_staged ? assemble(id, &part, NULL, load_piece, loading, &rc, NULL)
                                        : blob_try_new(NULL, value.size - INDEX_BYTES);
    if (!bytes) {
        return rc ? rc : ERR_NO_MEMORY;
    }
    if (!part.is_staged) {
        memcpy(bytes->data, value.data + INDEX_BYTES, bytes->size);
    }
    struct txn_prepared *prepared =
        txn_prepared_new(NULL, id, get_u64(value.data), bytes, blob_span(bytes));
    blob_unref(bytes);
    if (prepared) {
        prepared->part.is_staged = part.is_staged;
        prepared->part.staged = part.staged;
        prepared->part.pieces = part.pieces;
        txn_table_add(table, prepared);
    }
    return prepared ? 0 : ERR_NO_MEMORY;
}

static int load_decision(struct txn_table *table, const struct txn_id *id, struct span value)
{
    size_t at = 0;
    while (at + 4 <= value.size && get_u32(value.data + at) != DECISION_COMMIT_MARK) {
        at += 4;
    }
    struct span commit = { 0 };
    struct txn_commit unpacked;
    if (at + 4 <= value.size) {
        commit = span_of(value.data + at + 4, value.size - at - 4);
        if (!txn_commit_unpack(commit, &unpacked)) {
            return ERR_CORRUPT;
        }
    }
    struct txn_decision *decision =
        txn_decision_new(NULL, id, value.data, (uint32_t)(at / 4), commit);
    if (decision) {
        txn_table_add_decision(table, decision);
    }
    return decision ? 0 : ERR_NO_MEMORY;
}

static int load_one(struct loading *loading, struct span key, struct span value, struct err *err)
{
    struct txn_table *table = loading->table;
    if (key.data[0] == STORE_EXPIRY_KIND) {
        int status = store_expiry_load(loading->expiries, value);
        return status == 0
                   ? 0
                   : err_set(err, status, "loading a key's expiry: %s", err_info(status)->text);
    }
    if (!store_large_load(table, key, value)) {
        return refuse_starved(err);
    }
    if (key.size < STATE_KEY_BYTES) {
        return 0;
    }
    struct txn_id id = txn_id_unpack(key.data + 1);
    if (key.data[0] == KIND_STAGED && key.size == PIECE_KEY_BYTES) {
        return txn_table_stage(table, &id, get_u32(key.data + STATE_KEY_BYTES), value.size,
                               txn_cost_of_items(value))
                   ? 0
                   : refuse_starved(err);
    }
    int rc = key.data[0] == KIND_PREPARED   ? load_prepared(loading, &id, value)
             : key.data[0] == KIND_DECISION ? load_decision(table, &id, value)
                                            : 0;
    return rc == 0 ? 0 : err_set(err, rc, "loading a stored transaction: %s", err_info(rc)->text);
}

int store_state_load(MDB_txn *txn, MDB_dbi state, const struct store_name *name,
                     struct txn_table *table, struct expiry_table *expiries, struct err *err)
{
    uint8_t packed[SESSION_KEY_PREFIX_BYTES];
    store_name_sessions(name, packed);
    struct span prefix = span_of(packed, sizeof packed), value;
    struct loading loading = { txn, state, name, table, expiries };
    MDB_cursor *cursor;
    int rc = mdb_cursor_open(txn, state, &cursor), code = 0;
    if (rc != 0) {
        return store_lmdb_error(err, rc, "reading transactions");
    }
    MDB_val at = val_of(prefix), stored;
    for (rc = mdb_cursor_get(cursor, &at, &stored, MDB_SET_RANGE);
         rc == 0 && code == 0 && span_has_prefix(span_of_val(at), prefix);
         rc = mdb_cursor_get(cursor, &at, &stored, MDB_NEXT)) {
        struct span key = span_of((uint8_t *)at.mv_data + prefix.size, at.mv_size - prefix.size);
        if (key.size > 0 && key.data[0] >= STORE_STATE_BULK) {
            break; /* the rest is history and large values */
        }
        code = store_state_check(key, span_of_val(stored), &value, err);
        code = code == 0 ? load_one(&loading, key, value, err) : code;
    }
    mdb_cursor_close(cursor);
    LIST_FOR(link, &table->prepared)
    {
        const struct txn_prepared *prepared = container_of(link, struct txn_prepared, link);
        struct txn_id pieces = staged_id(&prepared->id, &prepared->part);
        struct txn_staged *staged =
            prepared->part.is_staged ? txn_table_find_staged(table, &pieces) : NULL;
        if (staged) {
            staged->prepared_count++;
        }
    }
    return code != 0                       ? code
           : rc == 0 || rc == MDB_NOTFOUND ? 0
                                           : store_lmdb_error(err, rc, "reading transactions");
}
