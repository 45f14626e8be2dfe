/* Applies changes to the expiries and fences of keys, and finds the keys that have expired.
 * expiry_table.h defines the terms, and store.h describes the effect on requests.
 *
 * For a write, store.c calls store_expiry_plan and store_expiry_reserve, which allocate and may
 * fail, and then store_expiry_install, which cannot fail and hands the new entry to the replica's
 * table. So a log entry that runs out of memory changes nothing and is applied again later. An
 * expired key is removed only through the log: the primary (request/expiry/expire.c) collects due keys
 * with store_take_due and proposes COMMAND_EXPIRE, which every replica applies with
 * store_expiry_apply.
 *
 * Each such key has an entry in the replica's state (store_state.c). The entry's key is the kind
 * byte and a hash of the key. Its value is:
 *   offset size field
 *        0    8 index of the log entry that set the expiry
 *        8    8 the expiry in µs since 1970; 0 if there is none
 *       16    8 greatest fence
 *       24    1 1 if the key was deleted and only its fence is kept, until the expiry
 *       25    … key
 *
 * Records also carry the expiry, for readers, but this entry is authoritative.
 *
 * The fence of a deleted key is kept for FENCE_US. A stale writer that was paused for less than
 * that is refused whether or not the key exists. The time limit bounds the memory used when many
 * fenced keys are deleted. A fence is in the state because it must outlive its key. Tombstones
 * among the records would slow every scan.
 *
 * Invariants
 *   E1  The replica's state and replica->expiries have the same entries.
 *   E2  The effect of applying an entry depends only on replicated data. due_us is used only to
 *       propose removals and to serve reads. */
#include "store/store_private.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/hlc.h"
#include "base/level_stored.h"
#include "query/key_numbers.h"

enum {
    HEAD_BYTES = 25,
    STATE_KEY_BYTES = 17,
    /* store->date_us lags the value reported to store_tell_date by up to LAG_MAX_US, and is never
     * ahead of it. Each update rebuilds the heaps, so it leaves LAG_US of room for jitter. */
    LAG_US = 2 * 1000,
    LAG_MAX_US = 20 * 1000,
    ASK_US = 1000 * 1000,  /* a removal not applied by then is proposed again */
    TAKE_BYTES = 64 << 10, /* approximate size limit of one COMMAND_EXPIRE */
};
static const uint64_t FENCE_US = 24ull * 60 * 60 * 1000 * 1000;

struct state_key {
    uint8_t bytes[STATE_KEY_BYTES];
};

static struct span make_key(struct span key, struct state_key *room)
{
    room->bytes[0] = STORE_EXPIRY_KIND;
    put_u64(room->bytes + 1, hash_key(1, key));
    put_u64(room->bytes + 9, hash_key(2, key));
    return span_of(room->bytes, sizeof room->bytes);
}

static void pack(const struct expiry *expiry, uint8_t *at)
{
    put_u64(at, expiry->index);
    put_u64(at + 8, expiry->expires_at_us);
    put_u64(at + 16, expiry->fence);
    at[24] = expiry->is_gone;
    memcpy(at + HEAD_BYTES, expiry->key, expiry->key_size);
}

int store_expiry_load(struct expiry_table *table, struct span value)
{
    if (value.size <= HEAD_BYTES || value.size > HEAD_BYTES + LIMIT_KEY_BYTES ||
        value.data[24] > 1) {
        return ERR_CORRUPT;
    }
    struct expiry *expiry =
        expiry_new(NULL, span_of(value.data + HEAD_BYTES, value.size - HEAD_BYTES));
    if (!expiry || !expiry_table_reserve(table, NULL, 1)) {
        mem_free(expiry);
        return ERR_NO_MEMORY;
    }
    expiry->index = get_u64(value.data);
    expiry->expires_at_us = get_u64(value.data + 8);
    expiry->fence = get_u64(value.data + 16);
    expiry->is_gone = value.data[24];
    expiry->is_dated = expiry->expires_at_us != 0;
    expiry->due_us = expiry->is_dated ? expiry->expires_at_us : EXPIRY_NEVER;
    expiry_table_put(table, expiry);
    return 0;
}

void store_expiry_begin(struct store_replica *replica)
{
    expiry_table_date(replica->expiries, replica->store->date_us);
    replica->store->next_due_us = 0;
}

/* --- Applying */

static bool sets_expiry(const struct command *command)
{
    return command->feature_level >= LEVEL_EXPIRY && command->attributes.mask & ATTRIBUTE_EXPIRES &&
           command->attributes.expires_at_us != 0 &&
           command->attributes.expires_at_us != ATTRIBUTE_END_KEPT;
}

bool store_expiry_concerns(const struct store_replica *replica, const struct command *command)
{
    return command->fence != 0 || sets_expiry(command) ||
           expiry_table_find(replica->expiries, command->key) != NULL;
}

int store_expiry_judge(const struct store_replica *replica, const struct command *command)
{
    const struct expiry *old =
        command->fence != 0 ? expiry_table_find(replica->expiries, command->key) : NULL;
    return old && command->fence < old->fence ? ERR_FENCED : 0;
}

/* Whether the command leaves the key's expiry unchanged. That is so for a setattr that does not set
 * it, and for a write that gives ATTRIBUTE_END_KEPT or the key's current date. The due time is then
 * not measured again, whatever the clocks show. */
static bool keeps_expiry(const struct expiry *old, const struct command *command)
{
    if (!(command->attributes.mask & ATTRIBUTE_EXPIRES)) {
        return command->type == COMMAND_SETATTR;
    }
    return command->attributes.ttl == 0 && !old->is_gone && old->expires_at_us != 0 &&
           (command->attributes.expires_at_us == old->expires_at_us ||
            command->attributes.expires_at_us == ATTRIBUTE_END_KEPT);
}

/* Computes the key's expiry and fence after the command. */
static void find_next(const struct expiry *old, uint64_t index, const struct command *command,
                      struct expiry *out)
{
    uint64_t fence = old && old->fence > command->fence ? old->fence : command->fence;
    *out = (struct expiry){ .due_us = EXPIRY_NEVER, .latest_us = EXPIRY_NEVER, .fence = fence };
    if (command->type == COMMAND_DELETE && old && old->is_gone && old->fence == fence) {
        *out = *old;
    } else if (command->type == COMMAND_DELETE && fence != 0) {
        out->is_gone = true;
        out->index = index;
        out->expires_at_us = hlc_to_us(command->time) + FENCE_US;
    } else if (command->type != COMMAND_DELETE && old && keeps_expiry(old, command)) {
        out->index = old->index;
        out->expires_at_us = old->expires_at_us;
        out->due_us = old->due_us;
        out->is_dated = old->is_dated;
        out->is_exact = old->is_exact;
        out->latest_us = old->latest_us;
    } else if (command->type != COMMAND_DELETE && sets_expiry(command)) {
        out->index = index;
        out->expires_at_us = command->attributes.expires_at_us;
    }
}

/* Computes the local due time of an expiry that the command has just set. */
static void measure(const struct store_replica *replica, const struct command *command,
                    struct expiry *expiry)
{
    uint64_t life_us = expiry->is_gone ? FENCE_US : attributes_ttl_us(command->attributes.ttl);
    uint64_t latest_us = env_now_us(replica->store->config.env) + life_us;
    expiry->is_exact = life_us == 0;
    expiry->is_dated = life_us == 0 || replica->is_late;
    expiry->latest_us = life_us == 0 ? EXPIRY_NEVER : latest_us;
    expiry->due_us = expiry->is_dated ? expiry_due_us(expiry, replica->store->date_us) : latest_us;
}

bool store_expiry_plan(struct store_replica *replica, uint64_t index, struct store_planned *planned)
{
    const struct command *command = &planned->command;
    const struct expiry *old = expiry_table_find(replica->expiries, command->key);
    struct expiry next;
    find_next(old, index, command, &next);
    bool is_some = next.fence != 0 || next.expires_at_us != 0;
    bool is_same = old ? is_some && next.index == old->index && next.fence == old->fence &&
                             next.is_gone == old->is_gone
                       : !is_some;
    if (is_same) {
        return true;
    }
    planned->is_expiry_change = true;
    if (!is_some) {
        return true;
    }
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct expiry *expiry = planned->expiry = expiry_new(gate, command->key);
    planned->expiry_state = blob_try_new(gate, HEAD_BYTES + command->key.size);
    if (!expiry || !planned->expiry_state) {
        return false;
    }
    expiry->index = next.index;
    expiry->expires_at_us = next.expires_at_us;
    expiry->fence = next.fence;
    expiry->is_gone = next.is_gone;
    expiry->due_us = next.due_us;
    expiry->is_dated = next.is_dated;
    expiry->is_exact = next.is_exact;
    expiry->latest_us = next.latest_us;
    if (next.expires_at_us != 0 && next.index == index) {
        measure(replica, command, expiry);
    }
    pack(expiry, planned->expiry_state->data);
    return true;
}

bool store_expiry_reserve(struct store_replica *replica, const struct store_planned *planned,
                          size_t count, size_t *state_count)
{
    size_t changes = 0;
    for (size_t i = 0; i < count; i++) {
        changes += planned[i].is_expiry_change;
    }
    *state_count += changes;
    return changes == 0 ||
           expiry_table_reserve(replica->expiries, env_gate(replica->store->config.env, MEM_STORE),
                                changes);
}

void store_expiry_install(struct store_replica *replica, struct store_planned *planned)
{
    struct store *store = replica->store;
    if (!planned->is_expiry_change) {
        return;
    }
    CHECK((planned->expiry != NULL) == (planned->expiry_state != NULL)); /* E1 */
    struct expiry *old = expiry_table_find(replica->expiries, planned->command.key);
    uint8_t packed[HEAD_BYTES + LIMIT_KEY_BYTES];
    struct span before = span_of(packed, old ? HEAD_BYTES + old->key_size : 0);
    struct state_key room;
    if (old) {
        pack(old, packed);
    }
    store_state_replace(replica, make_key(planned->command.key, &room), old ? &before : NULL,
                        planned->expiry_state);
    if (planned->expiry) {
        store->next_due_us = planned->expiry->due_us < store->next_due_us ? planned->expiry->due_us
                                                                          : store->next_due_us;
        expiry_table_put(replica->expiries, planned->expiry);
    } else if (old) {
        expiry_table_remove(replica->expiries, old);
    }
    planned->expiry = NULL;
    planned->expiry_state = NULL;
}

/* Plans the removal of an expired key, or of the fence of a deleted key. It skips a key whose
 * expiry has changed since the proposal. It also skips a key that a transaction has locked; that
 * removal is proposed again later. */
static int plan_expiry(struct store_replica *replica, uint64_t index, const struct command *whole,
                       uint64_t set_index, struct span key, struct store_planned *out,
                       struct err *err)
{
    const struct expiry *expiry = expiry_table_find(replica->expiries, key);
    struct command command = { .type = COMMAND_DELETE,
                               .feature_level = whole->feature_level,
                               .time = whole->time,
                               .key = key };
    *out = (struct store_planned){ .command = command };
    if (!expiry || expiry->index != set_index || expiry->expires_at_us == 0 ||
        store_is_locked(replica, key, true, UINT64_MAX)) {
        return 0;
    }
    if (expiry->is_gone) {
        out->is_expiry_change = true;
        return 0;
    }
    int rc = store_plan(replica, index, &command, true, out, err);
    out->command.type = COMMAND_EXPIRE; /* so that watchers see the reason */
    return rc;
}

int store_expiry_apply(struct store_replica *replica, uint64_t index, const struct command *command,
                       struct err *err)
{
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_STORE);
    struct span rest = command->value, key;
    uint64_t set_index;
    size_t count = 0, planned_count = 0;
    while (expiry_next(&rest, &set_index, &key)) {
        count++;
    }
    if (rest.size > 0) {
        return err_set(err, ERR_CORRUPT, "entry %llu: malformed expiry command",
                       (unsigned long long)index);
    }
    struct store_planned *planned = mem_try_zalloc(gate, (count + 1) * sizeof *planned);
    int rc = 0;
    if (!planned) {
        return err_set(err, ERR_NO_MEMORY, "no memory to apply an expiry");
    }
    for (rest = command->value; rc == 0 && expiry_next(&rest, &set_index, &key);) {
        rc = plan_expiry(replica, index, command, set_index, key, &planned[planned_count++], err);
    }
    struct store_commit commit = { .command = command, .home = replica->group };
    rc = rc == 0 ? store_plan_effects(replica, &commit, planned, planned_count, err) : rc;
    if (rc == 0 && !store_plan_reserve(replica, planned, count, 0, 0)) {
        rc = err_set(err, ERR_NO_MEMORY, "no memory to apply an expiry");
    }
    for (size_t i = 0; i < planned_count; i++) {
        if (rc == 0) {
            store_plan_install(replica, &planned[i]);
        }
        store_plan_fini(&planned[i]);
    }
    mem_free(planned);
    if (rc == 0) {
        replica->expiries->asked_us = 0;
        replica->store->settled++;
    }
    return rc;
}

/* --- Listing */

bool store_list_fences(const struct store_replica *replica, uint64_t *cursor, struct buf *page)
{
    enum { PAGE_BYTES = 256 << 10, PAGE_BUCKETS = 1 << 15, ENTRY_HEAD_BYTES = 10 };
    struct mem_gate *gate = env_gate(replica->store->config.env, MEM_SCAN);
    size_t buckets = 0;
    do {
        const struct hashchain_node *node = hashchain_step(&replica->expiries->by_key, cursor);
        for (; node; node = node->next) {
            const struct expiry *expiry = container_of(node, struct expiry, node);
            if (expiry->fence == 0) {
                continue;
            }
            if (!buf_try_reserve(page, gate, ENTRY_HEAD_BYTES + expiry->key_size)) {
                return false;
            }
            uint8_t *head = buf_extend(page, ENTRY_HEAD_BYTES);
            put_u64(head, expiry->fence);
            put_u16(head + 8, (uint16_t)expiry->key_size);
            buf_append_span(page, expiry_key(expiry));
        }
    } while (*cursor != 0 && page->size < PAGE_BYTES && ++buckets < PAGE_BUCKETS);
    return true;
}

/* --- Time */

void store_replica_is_late(struct store_replica *replica, bool is_late)
{
    replica->is_late = is_late;
}

void store_tell_date(struct store *store, uint64_t wall_us, uint64_t now_us)
{
    int64_t reported_us = (int64_t)(wall_us - now_us);
    if (reported_us >= store->date_us && reported_us <= store->date_us + LAG_MAX_US) {
        return;
    }
    int64_t date_us = reported_us - LAG_US;
    store->date_us = date_us;
    store->next_due_us = 0;
    LIST_FOR(link, &store->replicas)
    {
        expiry_table_date(container_of(link, struct store_replica, link)->expiries, date_us);
    }
}

void store_withhold_expiry(struct store *store, bool is_withheld)
{
    store->is_expiry_withheld = is_withheld;
}

bool store_has_due(struct store *store, uint64_t now_us)
{
    if (now_us < store->next_due_us || store->is_expiry_withheld) {
        return false;
    }
    store->next_due_us = EXPIRY_NEVER;
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        uint64_t next_us = expiry_table_next_us(replica->expiries);
        store->next_due_us = next_us < store->next_due_us ? next_us : store->next_due_us;
    }
    return now_us >= store->next_due_us;
}

bool store_is_due(const struct store_replica *replica, struct span key, uint64_t by_us)
{
    if (expiry_table_next_us(replica->expiries) > by_us || replica->store->is_expiry_withheld) {
        return false; /* nearly always */
    }
    const struct expiry *expiry = expiry_table_find(replica->expiries, key);
    return expiry && !expiry->is_gone && expiry->due_us <= by_us;
}

struct range {
    struct span from, to;
    const struct key_numbers *numbers;
    bool has_met;
};

static bool check_range(void *ctx, const struct expiry *expiry)
{
    struct range *range = ctx;
    struct span key = expiry_key(expiry);
    range->has_met = !expiry->is_gone && span_compare(key, range->from) >= 0 &&
                     (range->to.size == 0 || span_compare(key, range->to) < 0) &&
                     key_numbers_have(range->numbers, key);
    return !range->has_met;
}

bool store_range_is_due(const struct store_replica *replica, struct span from, struct span to,
                        uint64_t by_us)
{
    return store_numbers_are_due(replica, from, to, &(struct key_numbers){ 0 }, by_us);
}

bool store_numbers_are_due(const struct store_replica *replica, struct span from, struct span to,
                           const struct key_numbers *numbers, uint64_t by_us)
{
    struct range range = { from, to, numbers, false };
    if (!replica->store->is_expiry_withheld) {
        expiry_table_visit(replica->expiries, by_us, check_range, &range);
    }
    return range.has_met;
}

struct removable {
    const struct store_replica *replica;
    bool is_found;
};

static bool find_removable(void *ctx, const struct expiry *expiry)
{
    struct removable *search = ctx;
    search->is_found =
        !expiry->is_gone && !store_is_locked(search->replica, expiry_key(expiry), true, UINT64_MAX);
    return !search->is_found;
}

bool store_txn_is_due(const struct store_replica *replica, struct span value, uint64_t by_us)
{
    struct txn_part part;
    struct batch_item item;
    if (expiry_table_next_us(replica->expiries) > by_us || replica->store->is_expiry_withheld ||
        !txn_part_unpack(value, &part)) {
        return false;
    }
    if (part.is_staged) {
        /* The items are in the replica's state. Instead of reading them, wait for any expired
         * key that can be removed. A locked one cannot, and the lock may be this transaction's. */
        struct removable search = { replica, false };
        expiry_table_visit(replica->expiries, by_us, find_removable, &search);
        return search.is_found;
    }
    for (struct span rest = part.items; batch_next(&rest, &item);) {
        if (batch_has_record(&item) && store_is_due(replica, item.key, by_us) &&
            !store_is_locked(replica, item.key, true, UINT64_MAX)) {
            return true;
        }
    }
    return false;
}

struct taking {
    const struct store_replica *replica;
    struct buf *out;
};

static bool take_due(void *ctx, const struct expiry *expiry)
{
    struct taking *taking = ctx;
    if (!store_is_locked(taking->replica, expiry_key(expiry), true, UINT64_MAX)) {
        expiry_pack(taking->out, expiry);
    }
    return taking->out->size < limit_scaled(TAKE_BYTES, store_partition_count(taking->replica));
}

bool store_take_due(struct store_replica *replica, uint64_t now_us, struct buf *out)
{
    struct expiry_table *expiries = replica->expiries;
    struct taking taking = { replica, out };
    if (expiries->asked_us != 0 && now_us - expiries->asked_us < ASK_US) {
        return false;
    }
    expiry_table_visit(expiries, now_us, take_due, &taking);
    expiries->asked_us = out->size > 0 ? now_us : 0;
    return out->size > 0;
}
