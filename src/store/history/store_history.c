/* Records the changes of kept keys, and applies COMMAND_HISTORY. store_history_private.h lists the
 * other files and the invariants.
 *
 * A change of a kept key always takes the planned path of store.c. store_plan saves the old record
 * with store_history_set_old. store_history_plan then decides whether anything needs the change,
 * and builds its entry; that may fail and changes nothing. The old record is thus verified, and all
 * memory allocated, before anything changes. store_history_install cannot fail.
 *
 * The table (history_table.h) changes with every recorded change, so it is not written to the state
 * each time. store_history_freeze writes it once for each flush. Replicas flush at different
 * indexes, so the state's digest ignores that entry's value, and store_replica_sessions_digest
 * covers the table in memory instead.
 *
 * A write outside all prefixes costs one test of a bitmap of first bytes, and a binary search if
 * that matches. Every rule and snapshot also covers .cairn-links/ and .cairn-xattrs/, until the
 * coordinator releases what it does not need. Keys below .cairn-locks/ and distributed locks count
 * as absent. The store recognizes a lock by its expiry and by the form of its first line. */
#include "store/history/store_history_private.h"

#include <stdlib.h>

#include "base/batch_note.h"
#include "base/check.h"
#include "base/file_id.h"
#include "base/level_stored.h"
#include "store/changes.h"

enum {
    /* An entry that copies more than this many bytes of old values waits for the flush if the
     * overlay is far above its limit. Admission cannot know what a delete will copy. */
    COPIED_BYTES_MANY = 256 << 10,
};

static const uint8_t table_key[] = { STORE_STATE_HISTORY_TABLE };

/* What history does for one planned write. */
struct history_planned {
    struct history_cover cover;
    struct record old; /* version 0: absent, or a lock. The value is borrowed like planned->value */
    struct blob *packed; /* the journal entry; NULL: nothing needs the change */
    bool is_abbreviated;
    bool can_shrink;  /* the entry has a patch, and the whole value for a snapshot */
    unsigned missing; /* for history_deleted_add */
    uint64_t began, cost, snapshot_bytes;
    struct refcount_plan refcounts;
    struct history_position position;
};

/* --- The table */

uint64_t store_history_generation(const struct store_replica *replica)
{
    return replica->history ? replica->history->generation : 0;
}

bool store_history_is_on(const struct store_replica *replica)
{
    return replica->history && replica->history->scope_count > 0;
}

bool store_history_keeps(const struct store_replica *replica, struct span key)
{
    return replica->history && key.size > 0 && history_table_cover(replica->history, key).first;
}

/* Whether a change of the key would be recorded now, as far as the key alone decides that. */
static bool records(const struct store_replica *replica, struct span key)
{
    if (!store_history_keeps(replica, key)) {
        return false;
    }
    struct history_cover cover = history_table_cover(replica->history, key);
    return history_cover_has_snapshots(&cover) ||
           !history_table_excludes(replica->history, key, UINT64_MAX - 1);
}

const struct history_rule_state *store_history_rule(const struct store_replica *replica,
                                                    size_t index)
{
    const struct history_table *table = replica->history;
    return table && index < table->rule_count ? &table->rules[index].state : NULL;
}

const struct history_snapshot_state *store_history_snapshot(const struct store_replica *replica,
                                                            size_t index)
{
    const struct history_table *table = replica->history;
    return table && index < table->snapshot_count ? &table->snapshots[index].state : NULL;
}

uint64_t store_history_bytes(const struct store_replica *replica)
{
    return replica->history ? replica->history->bytes : 0;
}

/* Only a snapshot makes sure that a change is recorded, because a rule may exclude its key. */
bool store_history_is_unchanged(const struct store_replica *replica, uint64_t time)
{
    const struct history_snapshot_state *state;
    for (size_t i = 0; (state = store_history_snapshot(replica, i)); i++) {
        if (state->snapshot.time == time && state->snapshot.prefix.size == 0 &&
            state->is_complete) {
            return replica->history->newest <= time && replica->history->gap_before <= time;
        }
    }
    return false;
}

uint64_t store_history_churn(const struct store_replica *replica)
{
    return replica->history ? replica->history->churn : 0;
}

bool store_history_has_garbage(const struct store_replica *replica)
{
    return replica->history && replica->history->sweep.at.size > 0;
}

bool store_history_awaits_sweep(const struct store_replica *replica)
{
    return replica->history && replica->history->sweep.next_after != UINT64_MAX;
}

int store_history_admit_delete(const struct store_replica *replica, const struct blob *command)
{
    const struct store *store = replica->store;
    struct session_id session;
    struct span key;
    return store_stored_bytes(store) > store->config.map_bytes &&
                   command_peek(command, &session, &key) && records(replica, key)
               ? ERR_STORE_FULL
               : 0;
}

uint64_t store_history_digest(const struct store_replica *replica)
{
    return replica->history ? history_table_digest(replica->history) : 0;
}

bool store_history_freeze(struct store_replica *replica)
{
    struct history_table *table = replica->history;
    if (!table || !table->is_dirty) {
        return true;
    }
    struct blob *packed = history_table_pack(table, history_gate(replica));
    if (!packed || !store_state_reserve(replica, 1)) {
        blob_unref(packed);
        return false;
    }
    struct span key = span_of(table_key, sizeof table_key);
    store_state_drop(replica, key, 0);
    store_state_add(replica, key, blob_span(packed), packed);
    table->is_dirty = false;
    return true;
}

int store_history_load(MDB_txn *txn, MDB_dbi state, const struct store_name *name,
                       const struct store_states *states, struct history_table **out,
                       struct err *err)
{
    if (!states->has_history) {
        return 0;
    }
    uint8_t packed[SESSION_KEY_PREFIX_BYTES + sizeof table_key];
    store_name_sessions(name, packed);
    packed[SESSION_KEY_PREFIX_BYTES] = table_key[0];
    MDB_val at = val_of(span_of(packed, sizeof packed)), stored;
    struct span value;
    int rc = mdb_get(txn, state, &at, &stored) == 0 ? 0 : ERR_CORRUPT;
    rc = rc == 0 ? store_state_check(span_of(table_key, sizeof table_key), span_of_val(stored),
                                     &value, err)
                 : rc;
    rc = rc == 0 ? history_table_unpack(value, out) : rc;
    return rc == 0 ? 0 : err_set(err, rc, "loading the policy of history: %s", err_info(rc)->text);
}

/* Makes `table` the replica's. Frees it if out of memory. */
static int set_table(struct store_replica *replica, struct history_table *table, struct err *err)
{
    if (!replica->history) {
        if (!store_state_reserve(replica, 1)) {
            mem_free(table);
            return history_refuse_starved(err);
        }
        /* The entry counts from now on, and the next freeze gives it its value. */
        store_state_add_empty(replica, span_of(table_key, sizeof table_key));
        replica->states.has_history = true;
        store_raise_level(replica->store, LEVEL_STATE); /* older meta records cannot say so */
    }
    mem_free(replica->history);
    replica->history = table;
    table->is_dirty = true;
    return 0;
}

static int apply_policy(struct store_replica *replica, const struct command *command,
                        struct store_result *result, struct err *err)
{
    struct history_table *table;
    int rc = history_table_change(replica->history, command->value, command->time,
                                  history_gate(replica), &table);
    if (rc == ERR_NO_MEMORY) {
        return history_refuse_starved(err);
    }
    result->status = rc;
    rc = table ? set_table(replica, table, err) : 0;
    result->version = store_history_generation(replica);
    return rc;
}

static int apply_gap(struct store_replica *replica, uint64_t after, uint64_t time, struct err *err)
{
    if (!replica->history) {
        struct history_table *table = history_table_new(history_gate(replica));
        int rc = table ? set_table(replica, table, err) : history_refuse_starved(err);
        if (rc != 0) {
            return rc;
        }
    }
    CHECK(replica->history != NULL);
    history_table_add_gap(replica->history, after != 0 ? after : replica->time, time);
    replica->history->is_dirty = true;
    return 0;
}

int store_history_apply(struct store_replica *replica, uint64_t index,
                        const struct command *command, struct store_result *result, struct err *err)
{
    struct history_step step;
    result->version = 0;
    if (command->value.data[0] == HISTORY_POLICY ||
        command->value.data[0] == HISTORY_FILTERED_POLICY) {
        return apply_policy(replica, command, result, err);
    }
    if (!history_step_unpack(command->value, &step)) {
        result->status = ERR_BAD_REQUEST;
        return 0;
    }
    if (step.action == HISTORY_GAP) {
        bool is_repeated =
            step.number != 0 && replica->partition.version_base + index >= step.number;
        return is_repeated ? 0 : apply_gap(replica, step.time, command->time, err);
    }
    result->time =
        step.action == HISTORY_PURGE || step.action == HISTORY_RELEASE ? 0 : result->time;
    if (step.action == HISTORY_PURGE &&
        step.number == 0) { /* watches replay values without a rule */
        changes_drop_values(replica->store->changes, replica->group, step.bytes);
    }
    if (!replica->history ||
        (step.generation != 0 && step.generation != store_history_generation(replica))) {
        return 0;
    }
    switch (step.action) {
    case HISTORY_TRIM:
        return history_apply_trim(replica, index, &step,
                                  step.number != 0 && command->feature_level >= LEVEL_0_3, result,
                                  err);
    case HISTORY_SHED:
        return history_apply_shed(replica, index, &step, result, err);
    case HISTORY_SWEEP:
        return history_apply_sweep(replica, index, err);
    case HISTORY_PURGE:
    case HISTORY_RELEASE:
        return history_apply_purge(
            replica, index, &step,
            step.action == HISTORY_PURGE && command->feature_level >= LEVEL_0_4, result, err);
    default:
        CHECK(step.action == HISTORY_OFFER);
        return history_apply_offer(replica, &step, result, err);
    }
}

/* --- Renames */

/* The forwarding notes of a transaction's part, those of files first and sorted by key. */
struct renames {
    struct batch_note *notes;
    size_t file_count, count;
};

static int compare_notes(const void *a, const void *b)
{
    const struct batch_note *left = a, *right = b;
    int order = (int)key_is_directory(left->from) - (int)key_is_directory(right->from);
    order = order != 0 ? order : span_compare(left->from, right->from);
    order = order != 0 ? order : span_compare(left->to, right->to);
    return order != 0 ? order : span_compare(left->source, right->source);
}

/* Returns false if out of memory. */
static bool renames_init(struct renames *renames, struct span items, struct mem_gate *gate)
{
    struct batch_item item;
    size_t capacity = 0;
    while (batch_next(&items, &item)) {
        if (!batch_is_note(&item) || batch_is_key_note(&item)) {
            continue;
        }
        capacity = mem_try_grow(gate, &renames->notes, capacity, renames->count + 1,
                                sizeof *renames->notes);
        if (capacity == 0) {
            return false;
        }
        bool is_sound = batch_note_unpack(&item, &renames->notes[renames->count++]);
        CHECK(is_sound); /* the coordinator has checked it */
        renames->file_count += item.kind == BATCH_FILE_NOTE;
    }
    if (renames->count > 1) {
        qsort(renames->notes, renames->count, sizeof *renames->notes, compare_notes);
    }
    return true;
}

/* Returns the key to which a deleted key went, or from which a written one came. It is empty if the
 * write is no rename, and may point into `room`. */
static struct span find_other_key(const struct renames *renames, struct span key, bool is_delete,
                                  uint8_t room[LIMIT_KEY_BYTES])
{
    size_t low = 0, high = renames->file_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (span_compare(renames->notes[middle].from, key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    for (; low < renames->file_count && span_equal(renames->notes[low].from, key); low++) {
        struct span other = is_delete ? renames->notes[low].to : renames->notes[low].source;
        if (other.size > 0) {
            return other;
        }
    }
    for (size_t i = renames->file_count; i < renames->count; i++) {
        const struct batch_note *note = &renames->notes[i];
        struct span own = is_delete ? note->from : note->to;
        struct span other = is_delete ? note->to : note->from;
        if (span_has_prefix(key, own) && other.size + key.size - own.size <= LIMIT_KEY_BYTES) {
            memcpy(room, other.data, other.size);
            memcpy(room + other.size, key.data + own.size, key.size - own.size);
            return span_of(room, other.size + key.size - own.size);
        }
    }
    return span_of(NULL, 0);
}

/* --- Recording */

bool store_history_begin(struct store_replica *replica, struct store_planned *planned)
{
    struct history_cover cover = history_table_cover(replica->history, planned->command.key);
    if (!cover.first) {
        return true;
    }
    struct history_planned *history = mem_try_alloc(history_gate(replica), sizeof *history);
    if (!history) {
        return false;
    }
    memset(history, 0, offsetof(struct history_planned, position));
    history->cover = cover;
    planned->history = history;
    return true;
}

void store_history_set_old(struct history_planned *history, const struct record *old)
{
    if (old->version != 0 && !history_is_lock(&old->attributes, old->value)) {
        history->old = *old;
    }
}

void store_history_fini(struct history_planned *history)
{
    blob_unref(history->packed);
    history_refcounts_fini(&history->refcounts);
    mem_free(history);
}

/* Finds the time of the key's last whole entry before the planned one, and the weight of its chain.
 * Both are 0 if there is none. `chain_weight` may be NULL. */
static int find_last(struct store_replica *replica, const struct history_planned *history,
                     uint64_t *time, uint32_t *chain_weight, struct err *err)
{
    struct state_seeker seeker;
    struct history_position last;
    int rc = store_state_seeker_open(replica, true, &seeker, err);
    if (rc != 0) {
        return rc;
    }
    rc = history_index_find(&seeker, HISTORY_WHOLE, history_position_span(&history->position), true,
                            &last, err);
    if (chain_weight) {
        struct history_found found;
        rc = rc == 0 ? history_journal_get(&seeker, history_position_span(&last), &found, err) : rc;
        *chain_weight = rc == 0 ? found.entry.chain_weight : 0;
    }
    store_state_seeker_close(&seeker);
    *time = rc == 0 ? history_position_time(history_position_span(&last)) : 0;
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* Whether the reference `new` begins with the old one. Only what follows the head is compared, and
 * `new` must have all of the old pieces, so that it keeps their chunks. */
static bool extends(struct span old, struct span new)
{
    enum { SKIPPED = REFERENCE_HEAD_BYTES };
    struct reference before, after;
    return old.size > SKIPPED &&
           old.size <=
                   new.size &&memcmp(old.data + SKIPPED, new.data + SKIPPED, old.size - SKIPPED) ==
               0 &&
           reference_unpack(old, &before) && reference_unpack(new, &after) &&
           before.count <= after.count;
}

static enum history_kind kind_of(const struct store_planned *planned, const struct record *new)
{
    uint8_t type = planned->command.type;
    return planned->history->old.version == 0 ? HISTORY_CREATE
           : type == COMMAND_EXPIRE           ? HISTORY_EXPIRE
           : new->version == 0                ? HISTORY_DELETE
           : type == COMMAND_SETATTR          ? HISTORY_ATTRIBUTES
                                              : HISTORY_UPDATE;
}

/* What the writes of one log entry share. */
struct recording {
    struct store_replica *replica;
    struct history_origin origin;
    struct renames renames;
    uint64_t copied_bytes;
    bool has_patches; /* the feature level allows them */
};

/* Gives the entry a reverse patch of `size` bytes, unless the key's chain is too heavy for it. The
 * caller frees *room. */
static int add_patch(struct store_replica *replica, const struct store_planned *planned,
                     const struct history_write *write, size_t size, struct history_entry *entry,
                     uint8_t **room, struct err *err)
{
    uint64_t time;
    uint32_t weight = 0;
    int rc = find_last(replica, planned->history, &time, &weight, err);
    weight += (uint32_t)size + HISTORY_LINK_BYTES;
    if (rc != 0 || weight > write->old.size) {
        return rc;
    }
    *room = mem_try_alloc(history_gate(replica), size);
    if (!*room) {
        return history_refuse_starved(err);
    }
    entry->patch = span_of(*room, history_patch_make(write, size, *room));
    CHECK(entry->patch.size == size);
    entry->flags = ENTRY_HAS_PATCH;
    entry->chain_weight = weight;
    entry->value_checksum = planned->checksum;
    return 0;
}

/* Leaves out what the new value has of the old one (H2, H5). A snapshot needs the whole value, but
 * the patch can take its place later. The caller frees *room. */
static int shorten(const struct recording *recording, const struct store_planned *planned,
                   const struct record *new, struct history_entry *entry, uint8_t **room,
                   struct err *err)
{
    const struct history_planned *history = planned->history;
    const struct record *old = &history->old;
    if (new->version == 0 || old->value.size == 0 || old->attributes.form != new->attributes.form ||
        !history_rules_need(&history->cover, entry->change.position)) {
        return 0;
    }
    bool is_in_snapshot =
        history_snapshots_need(&history->cover, history->began, recording->origin.time);
    if (old->attributes.form != FORM_INLINE) {
        if (!is_in_snapshot && extends(old->value, new->value)) {
            entry->flags = ENTRY_ABBREVIATED;
            entry->old.value.size = REFERENCE_HEAD_BYTES;
        }
        return 0;
    }
    struct history_write write = { .old = old->value, .new = new->value, .patch = planned->patch };
    bool may_patch = recording->has_patches && old->value.size / 2 >= HISTORY_LINK_BYTES;
    size_t size = history_patch_make(&write, may_patch ? old->value.size / 2 : 0, NULL);
    int rc = 0;
    if (size == PATCH_HEAD_BYTES && !is_in_snapshot) {
        entry->flags = ENTRY_ABBREVIATED;
    } else if (size > 0 && may_patch) {
        rc = add_patch(recording->replica, planned, &write, size, entry, room, err);
    }
    if (entry->flags != 0 && !is_in_snapshot) {
        entry->old.value.size = 0;
    }
    return rc;
}

static int plan_entry(struct recording *recording, struct store_planned *planned,
                      const struct record *new, struct err *err)
{
    struct store_replica *replica = recording->replica;
    struct history_planned *history = planned->history;
    const struct record *old = &history->old;
    uint8_t room[LIMIT_KEY_BYTES];
    struct history_entry entry = {
        .change = { .kind = kind_of(planned, new),
                    .position = history_position_span(&history->position),
                    .key = planned->command.key,
                    .other_key = find_other_key(&recording->renames, planned->command.key,
                                                planned->entry.is_deleted, room),
                    .origin = recording->origin,
                    .version = new->version,
                    .size = record_size(new),
                    .old_size = record_size(old) },
        .began = history->began,
        .value_size = (uint32_t)old->value.size,
        .old = *old,
    };
    uint8_t *patch = NULL;
    int rc = shorten(recording, planned, new, &entry, &patch, err);
    if (rc == 0 && history_entry_has_chunks(&entry)) {
        /* A value that moves to a kept key is charged when it leaves that key. */
        bool stays_kept = planned->is_moved && records(replica, entry.change.other_key);
        entry.chunk_bytes = stays_kept ? 0 : store_large_replaced_bytes(old, new);
        rc = history_refcounts_add(replica, &history->refcounts, old->value, err);
        rc = rc == 0 ? history_refcounts_plan(replica, &history->refcounts, 1, planned->entry.index,
                                              err)
                     : rc;
    }
    history->packed =
        rc == 0 ? blob_try_new(history_gate(replica), history_entry_size(&entry)) : NULL;
    if (!history->packed) {
        mem_free(patch);
        return rc != 0 ? rc : history_refuse_starved(err);
    }
    history_entry_pack(&entry, history->packed->data);
    mem_free(patch);
    history->is_abbreviated = entry.flags & ENTRY_ABBREVIATED;
    history->can_shrink = history_entry_can_shrink(&entry);
    history->cost = history_entry_cost(&entry);
    history->snapshot_bytes = old->version == 0 ? 0
                              : old->attributes.form == FORM_INLINE
                                  ? history->cost
                                  : history->cost - entry.chunk_bytes + entry.change.old_size;
    recording->copied_bytes += entry.old.value.size + entry.patch.size;
    return 0;
}

static int plan_change(struct recording *recording, struct store_planned *planned, struct err *err)
{
    struct store_replica *replica = recording->replica;
    struct history_planned *history = planned->history;
    const struct history_origin *origin = &recording->origin;
    struct record new = { 0 };
    if (!planned->entry.is_deleted &&
        !history_is_lock(&planned->attributes, planned->entry.value)) {
        new = (struct record){ .version = planned->entry.version,
                               .attributes = planned->attributes,
                               .value = planned->entry.value };
    }
    if (history->old.version == 0 && new.version == 0) {
        return 0;
    }
    history_position_make(origin->time, origin->home, planned->command.key, &history->position);
    history->began = history->old.time;
    int rc = 0;
    if (history->old.version == 0 && history_cover_has_snapshots(&history->cover)) {
        /* The time of the deletion may not be recorded. The last recorded change serves as well,
         * because the deletion would have been recorded for a snapshot between the two. */
        rc = find_last(replica, history, &history->began, NULL, err);
    }
    bool has_entries =
        history_snapshots_need(&history->cover, history->began, origin->time) ||
        history_rules_need(&history->cover, history_position_span(&history->position));
    if (rc == 0 && has_entries) {
        rc = plan_entry(recording, planned, &new, err);
    } else if (rc == 0 && new.version == 0) {
        uint64_t last_time = 0;
        rc = find_last(replica, history, &last_time, NULL, err);
        has_entries = last_time != 0;
    }
    return rc == 0 && new.version == 0 && has_entries
               ? history_deleted_plan(replica, planned->command.key, &history->missing,
                                      err) /* H3 */
               : rc;
}

static bool must_wait_for_flush(const struct recording *recording)
{
    const struct store *store = recording->replica->store;
    return recording->copied_bytes > COPIED_BYTES_MANY &&
           store_unflushed_bytes(store) > store->config.overlay_bytes_max / 2 * 3;
}

int store_history_plan(struct store_replica *replica, const struct store_commit *commit,
                       struct store_planned *planned, size_t count, struct err *err)
{
    const struct command *command = commit->command;
    struct recording recording = { .replica = replica,
                                   .origin = { .time = command->time,
                                               .wall_us = command_date_us(command),
                                               .home = commit->home,
                                               .user = command->author.user,
                                               .claim = command->author.claim },
                                   .has_patches = command->feature_level >= LEVEL_0_4 };
    bool has_renames = false, is_cold = false;
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++) {
        if (!planned[i].history || !planned[i].is_change) {
            continue;
        }
        if (!has_renames && commit->items.size > 0) {
            has_renames = renames_init(&recording.renames, commit->items, history_gate(replica));
            rc = has_renames ? 0 : history_refuse_starved(err);
        }
        rc = rc == 0 ? plan_change(&recording, &planned[i], err) : rc;
        rc = rc == 0 && must_wait_for_flush(&recording) ? history_refuse_starved(err) : rc;
        if (rc == ERR_COLD && store_fetch_is_wary(replica->store)) {
            is_cold = true;
            rc = 0; /* go on, so that one fetch serves all keys */
        }
    }
    mem_free(recording.renames.notes);
    return rc == 0 && is_cold ? ERR_COLD : rc;
}

size_t store_history_changes(const struct history_planned *history, size_t *value_bytes)
{
    const struct blob *packed = history->packed;
    *value_bytes += packed && packed->size <= OVERLAY_VALUE_MAX ? packed->size : 0;
    return (packed ? 2 : 0) + (history->missing ? HISTORY_DELETED_CHANGES : 0) +
           history->refcounts.count;
}

void store_history_install(struct store_replica *replica, struct store_planned *planned)
{
    struct history_planned *history = planned->history;
    struct history_table *table = replica->history;
    history_deleted_add(replica, planned->command.key, history->missing);
    if (!history->packed) {
        return;
    }
    struct history_key room;
    struct span position = history_position_span(&history->position);
    struct span packed = blob_span(history->packed);
    uint64_t time = history_position_time(position);
    store_state_add(replica, history_key_plain(HISTORY_JOURNAL, position, &room), packed,
                    packed.size > OVERLAY_VALUE_MAX ? blob_ref(history->packed) : NULL);
    store_state_add_empty(
        replica, history_key_index(history->is_abbreviated ? HISTORY_ABBREVIATED : HISTORY_WHOLE,
                                   position, &room));
    history_refcounts_install(replica, &history->refcounts, planned->entry.index);
    history_rules_charge(&history->cover, position, (int64_t)history->cost);
    if (history->snapshot_bytes > 0) {
        CHECK(!history->is_abbreviated ||
              !history_snapshots_need(&history->cover, history->began, time)); /* H2 */
        history_snapshots_charge(&history->cover, history->began, time, history->snapshot_bytes);
    }
    table->bytes += history->cost;
    table->churn += history->cover.last ? history->cost : 0;
    table->newest = time > table->newest ? time : table->newest;
    if (history->can_shrink && time > table->held_until) {
        table->held_until = time;
    }
    if (table->has_filters && !history->is_abbreviated && history->old.value.size > 0 &&
        (history_cover_versions_max(&history->cover) > 0 ||
         history_rules_versions(&history->cover, position) == 0)) {
        history_table_request_sweep(table, time - 1); /* a filter may leave out some value now */
    }
    table->is_dirty = true;
}
