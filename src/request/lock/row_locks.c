/* Grants row locks and checks them for transactions. row_locks.h has the invariants. */
#include "request/lock/row_locks_private.h"
#include "request/lock/unique_guard.h"

#include "base/check.h"
#include "store/txn/command_txn.h"

enum { TOKEN_TERM_SHIFT = 40 }; /* a token is the term, followed by a count of its grants */

struct row_locks *row_locks_new(struct requests *requests)
{
    struct row_locks *locks = MEM_NEW(struct row_locks);
    locks->requests = requests;
    list_init(&locks->orphans);
    list_init(&locks->revocable);
    list_init(&locks->vouchers);
    list_init(&locks->detector.reports);
    return locks;
}

void row_locks_free(struct row_locks *locks)
{
    struct lock_group *group;
    size_t position = 0;
    uint64_t number;
    if (!locks) {
        return;
    }
    while ((group = hashtab_next(&locks->groups, &position, &number))) {
        LIST_FOR_SAFE(link, &group->locks)
        {
            row_locks_remove(locks, container_of(link, struct row_lock, group_link));
        }
        mem_free(group);
    }
    while (list_take_first(&locks->vouchers)) { /* their connections may close later */
    }
    hashtab_fini(&locks->groups);
    lock_queue_fini(&locks->table);
    deadlock_expire(&locks->detector, UINT64_MAX);
    mem_free(locks);
}

struct lock_group *row_locks_group(struct row_locks *locks, uint32_t number)
{
    struct lock_group *group = hashtab_find(&locks->groups, number);
    if (!group) {
        group = MEM_NEW(struct lock_group);
        list_init(&group->locks);
        list_init(&group->uses);
        hashtab_put(&locks->groups, number, group);
    }
    return group;
}

/* --- Granting and releasing */

int row_locks_add(struct row_locks *locks, uint32_t group, uint64_t term,
                  const Cairn__V1__RowLock *message, struct row_lock **out)
{
    struct span key = span_of(message->key.data, message->key.len);
    if (key.size == 0 || key.size > LIMIT_KEY_BYTES || message->strength > LOCK_STRENGTH_MAX) {
        return ERR_BAD_REQUEST;
    }
    int status = lock_queue_add(&locks->table, env_gate(locks->requests->host.env, MEM_REQUEST),
                                key, message->owner, message->number, out);
    if (status != 0) {
        return status;
    }
    struct row_lock *lock = *out;
    if (!list_is_linked(&lock->group_link)) {
        list_append(&row_locks_group(locks, group)->locks, &lock->group_link);
        lock->group = group;
        lock->strength = message->strength;
    }
    if (lock->term != term) { /* R2: a grant of another term does not count */
        lock->term = term;
        lock->token = lock->index = 0;
    }
    return 0;
}

void row_locks_make_room(struct row_locks *locks, const struct account *account)
{
    struct err err;
    if (list_is_empty(&locks->revocable) ||
        accounts_judge(locks->requests, account, SHARE_ROW_LOCKS, locks->table.count, &err) == 0) {
        return;
    }
    LIST_FOR_SAFE(link, &locks->revocable)
    {
        row_locks_remove(locks, container_of(link, struct row_lock, origin_link));
    }
}

void row_locks_remove(struct row_locks *locks, struct row_lock *lock)
{
    if (lock->request) {
        lock->request->row_lock = NULL;
    }
    account_release(lock->account, SHARE_ROW_LOCKS);
    lock_queue_remove(&locks->table, lock);
}

bool row_locks_release(struct row_locks *locks, struct lock_owner *owner, uint32_t first,
                       uint32_t last)
{
    bool was_shared = false;
    struct list *link = owner->locks.prev;  /* a bulk write releases only recent locks */
    for (bool is_last = false; !is_last;) { /* the owner is freed with its last lock */
        struct row_lock *lock = container_of(link, struct row_lock, owner_link);
        link = link->prev;
        is_last = link == &owner->locks || lock->number_max < first;
        if (lock->number >= first && lock->number <= last) {
            was_shared = was_shared || lock->row_link.next != lock->row_link.prev;
            row_locks_remove(locks, lock);
        }
    }
    return was_shared;
}

bool row_locks_open(struct row_locks *locks, struct replica *replica)
{
    struct lock_group *group = row_locks_group(locks, replica_group(replica));
    const struct raft *raft = replica_raft(replica);
    if (!replica_is_primary(replica) || group->term != raft->term ||
        !replica_is_readable(replica)) {
        return false;
    }
    if (replica_applied(replica) < raft->noop_index) {
        return false; /* R4: parts of earlier terms may still be applied */
    }
    if (lock_handover_is_awaited(locks, replica)) {
        return false;
    }
    group->adopt_until_us = 0;
    return true;
}

void row_locks_grant(struct row_locks *locks, struct row_lock *lock)
{
    struct lock_group *group = row_locks_group(locks, lock->group);
    CHECK(lock->term == group->term && lock->token == 0);
    LIST_FOR_SAFE(link, &lock->row->locks)
    {
        struct row_lock *other = container_of(link, struct row_lock, row_link);
        if (other->is_revocable && lock_queue_conflict(lock, other)) {
            row_locks_remove(locks, other); /* R1 */
        }
    }
    lock->token = (group->term << TOKEN_TERM_SHIFT) + ++group->grants;
    lock->sequence = locks->sequence;
}

static bool names_key(void *ctx, const struct batch_item *item)
{
    const struct lock_row *row = ctx;
    return span_equal(item->key, row->key);
}

bool row_locks_is_settled(struct row_locks *locks, struct replica *replica, struct row_lock *lock)
{
    const struct lock_group *group = row_locks_group(locks, lock->group);
    struct store_replica *store = replica_store(replica);
    uint64_t applied = replica_applied(replica);
    LIST_FOR(link, &group->uses)
    {
        const struct row_lock_use *use = container_of(link, struct row_lock_use, link);
        if (use->sequence <= lock->sequence &&
            store_txn_find_item(store, &use->command, names_key, lock->row)) {
            return false;
        }
    }
    if (lock->index == 0) {
        lock->index = applied > group->used_index ? applied : group->used_index;
    }
    return applied >= lock->index && !store_is_locked(store, lock->row->key, true, lock->index);
}

/* --- Conditions of transactions */

static bool is_lock_condition(void *ctx, const struct batch_item *item)
{
    return item->condition == BATCH_IF_LOCKED;
}

static bool has_conditions(struct replica *replica, const struct command *command)
{
    return command->type == COMMAND_TXN &&
           store_txn_find_item(replica_store(replica), command, is_lock_condition, NULL);
}

bool row_locks_delay(struct row_locks *locks, struct replica *replica,
                     const struct command *command)
{
    return has_conditions(replica, command) && !row_locks_open(locks, replica);
}

struct checking {
    const struct lock_queues *table;
    uint64_t term;
    struct lock_owner *owner; /* of the part's tokens; NULL if it has none */
};

/* The extension of 0.7.0 sends this token under `row_locks 'local'`. Only its declaration is
 * checked (query/generation_list.h). */
static bool ignores_locks(void *ctx, const struct batch_item *item)
{
    return item->condition == BATCH_IF_LOCKED && item->version == UINT64_MAX;
}

static bool lacks_lock(void *ctx, const struct batch_item *item)
{
    struct checking *checking = ctx;
    if (item->condition != BATCH_IF_LOCKED || item->version == 0 || ignores_locks(ctx, item)) {
        return false;
    }
    const struct lock_row *row = lock_queue_find_row(checking->table, item->key);
    if (!row) {
        return true;
    }
    LIST_FOR(link, &row->locks)
    {
        const struct row_lock *lock = container_of(link, struct row_lock, row_link);
        if (lock->term == checking->term && lock->token == item->version) {
            checking->owner = lock->owner;
            return false;
        }
    }
    return true;
}

/* R5. A revocable lock counts, because its owner can commit until a grant removes it. */
static bool meets_lock(void *ctx, const struct batch_item *item)
{
    const struct checking *checking = ctx;
    bool is_write =
        batch_writes(item) || (item->condition == BATCH_IF_LOCKED && item->version == 0);
    const struct lock_row *row = is_write ? lock_queue_find_row(checking->table, item->key) : NULL;
    if (!row) {
        return false;
    }
    struct row_lock write = { .owner = checking->owner,
                              .term = checking->term,
                              .strength = LOCK_STRENGTH_MAX - (item->kind != BATCH_DELETE) };
    LIST_FOR(link, &row->locks)
    {
        const struct row_lock *lock = container_of(link, struct row_lock, row_link);
        if (lock->token != 0 && lock_queue_conflict(&write, lock)) {
            return true;
        }
    }
    return false;
}

/* Returns why the part's lock conditions fail, or UNNAMED if they hold. A held lock comes last,
 * because its remedy costs the writer most. */
static Cairn__V1__Refusal find_refusal(const struct row_locks *locks, struct store_replica *store,
                                       uint64_t term, const struct command *command)
{
    struct checking checking = { .table = &locks->table, .term = term };
    if (store_txn_find_item(store, command, lacks_lock, &checking)) {
        return CAIRN__V1__REFUSAL__LOCK_LOST;
    }
    struct generation_list generations = request_generations(locks->requests);
    struct span declaration = unique_guard_declaration(store, command);
    if (!generation_list_admits(&generations, declaration)) {
        return CAIRN__V1__REFUSAL__DEFINITION_CHANGED;
    }
    if (unique_guard_refuses(locks->requests->indexes, declaration, store, command)) {
        return CAIRN__V1__REFUSAL__INDEX_CHANGED;
    }
    if (store_txn_find_item(store, command, meets_lock, &checking) &&
        !store_txn_find_item(store, command, ignores_locks, NULL)) {
        return CAIRN__V1__REFUSAL__LOCK_HELD;
    }
    return CAIRN__V1__REFUSAL__UNNAMED;
}

static struct blob *pack_as_held(struct command command, struct mem_gate *gate)
{
    struct buf value = { 0 };
    if (!buf_try_reserve(&value, gate, command.value.size)) {
        return NULL;
    }
    buf_append_span(&value, command.value);
    put_u32(value.data, get_u32(value.data) | TXN_LOCKS_HELD);
    command.value = buf_span(&value);
    struct blob *packed = command_try_pack(&command, gate);
    buf_fini(&value);
    return packed;
}

struct blob *row_locks_begin_use(struct row_locks *locks, struct replica *replica,
                                 struct blob *packed, struct row_lock_use *use)
{
    struct err err;
    int status = command_unpack_blob(packed, &use->command, &err);
    CHECK(status == 0 && !list_is_linked(&use->link));
    if (!has_conditions(replica, &use->command)) {
        return blob_ref(packed);
    }
    struct lock_group *group = row_locks_group(locks, replica_group(replica));
    use->refusal = find_refusal(locks, replica_store(replica), group->term, &use->command);
    if (use->refusal != CAIRN__V1__REFUSAL__UNNAMED) {
        return blob_ref(packed); /* R3 */
    }
    struct blob *held =
        pack_as_held(use->command, env_gate(locks->requests->host.env, MEM_REQUEST));
    if (held) {
        use->sequence = ++locks->sequence;
        list_append(&group->uses, &use->link);
    }
    return held;
}

void row_locks_end_use(struct row_locks *locks, uint32_t group, struct row_lock_use *use,
                       uint64_t index)
{
    if (list_is_linked(&use->link)) {
        struct lock_group *used = row_locks_group(locks, group);
        list_remove(&use->link);
        used->used_index = index > used->used_index ? index : used->used_index;
        locks->requests->freed++;
    }
}
