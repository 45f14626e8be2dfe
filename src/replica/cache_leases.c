/* The node's side of cache leases. cache_leases.h defines the terms and the invariants H1 to H4. */
#include "replica/cache_leases.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "store/command_txn.h"
#include "store/expiry_table.h"

/* A recall: the names that one holder must drop because of one log entry. */
struct recall {
    struct list in_holder, in_gate; /* in the gate until it is settled */
    struct lease_gate *gate;        /* valid while in_gate is linked */
    uint64_t number, index, issued_us;
    bool is_dropped;
    uint32_t name_count;
    uint64_t names[];
};

/* The names that an entry changes in the directories of one holder. */
struct names {
    uint64_t items[CACHE_LEASE_NAMES_MAX];
    size_t count;
    bool are_all;
};

static struct mem_gate *gate_of(const struct cache_leases *cache_leases)
{
    return env_gate(cache_leases->env, MEM_LOG);
}

/* --- Recalls */

static void free_recall(struct cache_leases *cache_leases, struct recall *recall)
{
    list_remove(&recall->in_gate);
    list_remove(&recall->in_holder);
    cache_leases->recall_count--;
    mem_free(recall);
}

/* The recall must be in a gate. */
static bool is_settled(const struct recall *recall)
{
    return recall->index <= recall->gate->raft->commit;
}

void lease_gate_init(struct lease_gate *gate, const struct raft *raft)
{
    *gate = (struct lease_gate){ .raft = raft };
    list_init(&gate->recalls);
}

void lease_gate_fini(struct lease_gate *gate, struct cache_leases *cache_leases)
{
    lease_gate_cut(gate, 0);
    list_remove(&gate->link);
}

void lease_gate_cut(struct lease_gate *gate, uint64_t first)
{
    while (!list_is_empty(&gate->recalls)) {
        struct recall *last = container_of(gate->recalls.prev, struct recall, in_gate);
        if (last->index < first) {
            break;
        }
        list_remove(&last->in_gate);
    }
    if (gate->barred_from >= first) {
        gate->barred_from = 0;
        list_remove(&gate->link);
    }
}

uint64_t lease_gate_first(struct lease_gate *gate)
{
    uint64_t first = gate->barred_from ? gate->barred_from : UINT64_MAX;
    LIST_FOR_SAFE(at, &gate->recalls)
    {
        struct recall *recall = container_of(at, struct recall, in_gate);
        if (!recall->is_dropped && !is_settled(recall)) {
            return recall->index < first ? recall->index : first;
        }
        if (is_settled(recall)) {
            list_remove(&recall->in_gate);
        }
    }
    return first;
}

/* Handles a recall that cannot be sent (H4). Stops renewing the holder's lease, and blocks the
 * entries from `index` on until the lease has expired. */
static void bar(struct cache_leases *cache_leases, struct lease_gate *gate, struct holder *holder,
                uint64_t index)
{
    holder->refused_until_us = env_now_us(cache_leases->env) + CACHE_LEASE_PAUSE_US;
    if (gate->barred_from == 0) {
        gate->barred_from = index;
        gate->barred_until_us = 0;
        list_append(&cache_leases->barred, &gate->link);
    }
    if (gate->barred_until_us < holder->until_us) {
        gate->barred_until_us = holder->until_us;
    }
}

static void add_recall(struct cache_leases *cache_leases, struct lease_gate *gate,
                       struct holder *holder, uint64_t index, const struct names *names)
{
    size_t count = names->are_all ? 1 : names->count;
    struct recall *recall =
        cache_leases->recall_count < CACHE_LEASES_RECALLS_MAX
            ? mem_try_alloc(gate_of(cache_leases), sizeof *recall + count * sizeof *recall->names)
            : NULL;
    if (!recall) {
        bar(cache_leases, gate, holder, index);
        return;
    }
    *recall = (struct recall){ .gate = gate,
                               .number = ++holder->last,
                               .index = index,
                               .issued_us = env_now_us(cache_leases->env),
                               .name_count = (uint32_t)count };
    memcpy(recall->names, names->items, count * sizeof *recall->names);
    if (names->are_all) {
        recall->names[0] = CACHE_LEASE_ALL;
    }
    list_append(&holder->recalls, &recall->in_holder);
    list_append(&gate->recalls, &recall->in_gate);
    cache_leases->recall_count++;
    cache_leases->asked++;
}

/* --- What an entry writes */

typedef void (*visit_key)(void *ctx, struct span key);

/* Visits every key that the items write. Returns false if they cannot be parsed. */
static bool visit_items(struct span items, visit_key visit, void *ctx)
{
    struct batch_item item;
    while (batch_next(&items, &item)) {
        if (batch_writes(&item)) {
            visit(ctx, item.key);
        }
    }
    return items.size == 0;
}

static bool visit_expired(struct span value, visit_key visit, void *ctx)
{
    uint64_t index;
    struct span key;
    while (expiry_next(&value, &index, &key)) {
        visit(ctx, key);
    }
    return value.size == 0;
}

/* Visits every key that an entry writes. Returns false if the keys are unknown.
 *
 * A transaction's writes become visible only when it is settled. But its keys cannot be read from
 * the prepare on (store/store_txn.c), so they are recalled at the prepare. */
static bool visit_written(struct span payload, visit_key visit, void *ctx)
{
    struct command command;
    struct txn_part part;
    if (payload.size == 0) {
        return true; /* the no-op of a new leader */
    }
    if (command_unpack(payload, &command, NULL) != 0) {
        return false;
    }
    switch (command.type) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
    case COMMAND_SETATTR:
        visit(ctx, command.key);
        return true;
    case COMMAND_TXN:
        return txn_part_unpack(command.value, &part) && !part.is_staged &&
               visit_items(part.items, visit, ctx);
    case COMMAND_EXPIRE:
        return visit_expired(command.value, visit, ctx);
    case COMMAND_FENCE:
    case COMMAND_MARK:
    case COMMAND_ABORT:
    case COMMAND_SETTLE:
    case COMMAND_STAGE:
    case COMMAND_MEMBERS:
    case COMMAND_RAISE:
    case COMMAND_CHUNK:
    case COMMAND_UPLOAD:
    case COMMAND_DROP:
    case COMMAND_FREED:
        return true;
    default:
        return false; /* a command of a newer version */
    }
}

struct key_scan {
    struct cache_leases *cache_leases;
    struct holder *holder; /* NULL: only check whether any holder leases the directory */
    struct names *names;
    bool is_held;
};

static void scan_key(void *ctx, struct span key)
{
    struct key_scan *key_scan = ctx;
    const struct holder *holder = key_scan->holder;
    struct names *names = key_scan->names;
    const struct hashtab *directories =
        holder ? &holder->directories : &key_scan->cache_leases->directories;
    struct span directory, name;
    bool is_below;
    for (size_t at = 0; cache_lease_next_name(key, &at, &directory, &name, &is_below);) {
        if (!hashtab_find(directories, cache_lease_directory_hash(directory))) {
            continue;
        }
        uint64_t hash = cache_lease_name_hash(name);
        key_scan->is_held = true;
        if (holder && !(is_below && hashtab_find(&holder->muted, hash))) {
            names->are_all = names->are_all || names->count == CACHE_LEASE_NAMES_MAX;
            if (!names->are_all) {
                names->items[names->count++] = is_below ? hash | CACHE_LEASE_BELOW : hash;
            }
        }
    }
}

void lease_gate_recall(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index,
                       struct span payload)
{
    struct key_scan key_scan = { .cache_leases = cache_leases };
    if (cache_leases->directories.count == 0) {
        return;
    }
    bool is_known = visit_written(payload, scan_key, &key_scan);
    if (is_known && !key_scan.is_held) {
        return;
    }
    struct names *names = mem_try_alloc(gate_of(cache_leases), sizeof *names);
    LIST_FOR(at, &cache_leases->holders)
    {
        struct holder *holder = container_of(at, struct holder, link);
        if (holder->directories.count == 0) {
            continue;
        }
        if (!names) { /* H4 */
            bar(cache_leases, gate, holder, index);
            continue;
        }
        key_scan.holder = holder;
        key_scan.names = names;
        names->count = 0;
        names->are_all = !is_known;
        visit_written(payload, scan_key, &key_scan);
        if (names->count > 0 || names->are_all) {
            add_recall(cache_leases, gate, holder, index, names);
        }
    }
    mem_free(names);
}

/* --- Holders */

void cache_leases_init(struct cache_leases *cache_leases, struct env *env,
                       void (*opened)(void *ctx, struct lease_gate *gate), void *ctx)
{
    *cache_leases = (struct cache_leases){ .env = env, .opened = opened, .ctx = ctx };
    list_init(&cache_leases->holders);
    list_init(&cache_leases->barred);
}

static bool is_over(const struct cache_leases *cache_leases, const struct holder *holder)
{
    return env_now_us(cache_leases->env) >= holder->until_us;
}

static void count_directory(struct cache_leases *cache_leases, uint64_t directory, intptr_t by)
{
    uintptr_t count =
        (uintptr_t)hashtab_take(&cache_leases->directories, directory) + (uintptr_t)by;
    if (count > 0) { /* hashtab_take or holder_hold has made room */
        hashtab_put(&cache_leases->directories, directory, (void *)count);
    }
}

/* Marks the holder's recalls up to this number as dropped, so that no entry waits for them. */
static void release(struct cache_leases *cache_leases, struct holder *holder, uint64_t number)
{
    LIST_FOR(at, &holder->recalls)
    {
        struct recall *recall = container_of(at, struct recall, in_holder);
        if (recall->number > number) {
            break;
        }
        bool is_news = !recall->is_dropped && list_is_linked(&recall->in_gate);
        recall->is_dropped = true;
        if (is_news) {
            cache_leases->opened(cache_leases->ctx, recall->gate);
        }
    }
}

static void forget_recalls(struct cache_leases *cache_leases, struct holder *holder)
{
    release(cache_leases, holder, UINT64_MAX);
    while (!list_is_empty(&holder->recalls)) {
        free_recall(cache_leases, container_of(holder->recalls.next, struct recall, in_holder));
    }
}

void holder_end(struct cache_leases *cache_leases, struct holder *holder)
{
    uint64_t directory;
    if (holder->question) {
        holder->question->holder = NULL;
        holder->question = NULL;
    }
    for (size_t at = 0; hashtab_next(&holder->directories, &at, &directory);) {
        count_directory(cache_leases, directory, -1);
    }
    hashtab_fini(&holder->directories);
    hashtab_fini(&holder->muted);
    holder->directories = holder->muted = (struct hashtab){ 0 };
    holder->until_us = 0;
    forget_recalls(cache_leases, holder);
    if (env_now_us(cache_leases->env) >= holder->refused_until_us) {
        list_remove(&holder->link);
        cache_leases->holder_count--;
        mem_free(holder);
    } /* else the record stays, to remember the refusal */
}

void cache_leases_fini(struct cache_leases *cache_leases)
{
    while (!list_is_empty(&cache_leases->holders)) {
        struct holder *holder = container_of(cache_leases->holders.next, struct holder, link);
        holder->refused_until_us = 0;
        holder_end(cache_leases, holder);
    }
    hashtab_fini(&cache_leases->directories);
}

static bool has_undropped(const struct holder *holder)
{
    return !list_is_empty(&holder->recalls) &&
           !container_of(holder->recalls.prev, struct recall, in_holder)->is_dropped;
}

void cache_leases_tick(struct cache_leases *cache_leases)
{
    uint64_t now_us = env_now_us(cache_leases->env);
    LIST_FOR_SAFE(at, &cache_leases->holders)
    {
        struct holder *holder = container_of(at, struct holder, link);
        bool is_live = now_us < holder->until_us;
        if (is_live || (holder->until_us == 0 && now_us < holder->refused_until_us)) {
            continue;
        }
        if (has_undropped(holder)) {
            cache_leases->lapsed++;
            holder->refused_until_us = now_us + CACHE_LEASE_PAUSE_US;
        }
        holder_end(cache_leases, holder);
    }
    LIST_FOR_SAFE(at, &cache_leases->barred)
    {
        struct lease_gate *gate = container_of(at, struct lease_gate, link);
        if (now_us >= gate->barred_until_us) {
            gate->barred_from = 0;
            list_remove(&gate->link);
            cache_leases->opened(cache_leases->ctx, gate);
        }
    }
}

static struct holder *find(const struct cache_leases *cache_leases, uint64_t id)
{
    LIST_FOR(at, &cache_leases->holders)
    {
        struct holder *holder = container_of(at, struct holder, link);
        if (holder->id == id) {
            return holder;
        }
    }
    return NULL;
}

struct holder *cache_leases_find(struct cache_leases *cache_leases, uint64_t id)
{
    struct holder *holder = find(cache_leases, id);
    return holder && !is_over(cache_leases, holder) ? holder : NULL;
}

/* Whether the holder has left a recall unanswered for longer than CACHE_LEASE_SLOW_US. */
static bool is_slow(const struct cache_leases *cache_leases, const struct holder *holder)
{
    LIST_FOR(at, &holder->recalls)
    {
        const struct recall *recall = container_of(at, struct recall, in_holder);
        if (!recall->is_dropped) {
            return env_now_us(cache_leases->env) - recall->issued_us > CACHE_LEASE_SLOW_US;
        }
    }
    return false;
}

static int begin(struct cache_leases *cache_leases, uint64_t id, uint64_t rights,
                 struct holder **out)
{
    struct holder *holder =
        cache_leases->holder_count < CACHE_LEASES_HOLDERS_MAX
            ? MEM_TRY_NEW(env_gate(cache_leases->env, MEM_REQUEST), struct holder)
            : NULL;
    if (!holder) {
        return cache_leases->holder_count < CACHE_LEASES_HOLDERS_MAX ? ERR_NO_MEMORY : ERR_BUSY;
    }
    holder->id = id;
    holder->reign = env_random_u64(cache_leases->env) | 1;
    holder->rights = rights;
    list_init(&holder->recalls);
    list_append(&cache_leases->holders, &holder->link);
    cache_leases->holder_count++;
    *out = holder;
    return 0;
}

int cache_leases_renew(struct cache_leases *cache_leases, uint64_t id, uint64_t reign,
                       uint64_t rights, struct holder **out)
{
    uint64_t now_us = env_now_us(cache_leases->env);
    struct holder *holder = find(cache_leases, id);
    if (holder && is_slow(cache_leases, holder)) {
        holder->refused_until_us = now_us + CACHE_LEASE_PAUSE_US;
    }
    if (holder && now_us < holder->refused_until_us) {
        return ERR_BUSY; /* its current lease lasts until it expires */
    }
    if (holder &&
        (now_us >= holder->until_us || holder->reign != reign || holder->rights != rights)) {
        holder->refused_until_us = 0;
        holder_end(cache_leases, holder);
        holder = NULL;
    }
    int status = holder ? 0 : begin(cache_leases, id, rights, &holder);
    if (status == 0) {
        holder->until_us = now_us + CACHE_LEASE_US;
        *out = holder;
    }
    return status;
}

void holder_dropped(struct cache_leases *cache_leases, struct holder *holder, uint64_t number)
{
    if (is_slow(cache_leases, holder)) {
        holder->refused_until_us = env_now_us(cache_leases->env) + CACHE_LEASE_PAUSE_US;
    }
    release(cache_leases, holder, number);
}

void holder_mute(struct cache_leases *cache_leases, struct holder *holder, uint64_t name)
{
    if (holder->muted.count < CACHE_LEASES_DIRECTORIES_MAX &&
        hashtab_try_reserve(&holder->muted, env_gate(cache_leases->env, MEM_REQUEST))) {
        hashtab_put(&holder->muted, name & ~CACHE_LEASE_BELOW, holder);
    } /* else the holder only gets needless recalls */
}

int holder_hold(struct cache_leases *cache_leases, struct holder *holder, struct span directory)
{
    struct mem_gate *gate = env_gate(cache_leases->env, MEM_REQUEST);
    uint64_t hash = cache_lease_directory_hash(directory);
    if (hashtab_find(&holder->directories, hash)) {
        return 0;
    }
    if (holder->directories.count >= CACHE_LEASES_DIRECTORIES_MAX) {
        return ERR_LIMIT;
    }
    if (!hashtab_try_reserve(&holder->directories, gate) ||
        !hashtab_try_reserve(&cache_leases->directories, gate)) {
        return ERR_NO_MEMORY;
    }
    hashtab_put(&holder->directories, hash, holder);
    count_directory(cache_leases, hash, 1);
    return 0;
}

void holder_leave(struct cache_leases *cache_leases, struct holder *holder, struct span directory)
{
    uint64_t hash = cache_lease_directory_hash(directory);
    if (hashtab_take(&holder->directories, hash)) {
        count_directory(cache_leases, hash, -1);
    }
}

size_t holder_take_recalls(struct holder *holder, uint8_t *names, size_t max)
{
    size_t count = 0;
    LIST_FOR(at, &holder->recalls)
    {
        const struct recall *recall = container_of(at, struct recall, in_holder);
        if (recall->number <= holder->sent) {
            continue;
        }
        if (count > 0 && count + recall->name_count > max) {
            break;
        }
        for (uint32_t i = 0; i < recall->name_count; i++) {
            put_u64(names + 8 * count++, recall->names[i]);
        }
        holder->sent = recall->number;
    }
    return count;
}

uint64_t holder_settled(struct cache_leases *cache_leases, struct holder *holder)
{
    while (!list_is_empty(&holder->recalls)) {
        struct recall *recall = container_of(holder->recalls.next, struct recall, in_holder);
        if (!recall->is_dropped || (list_is_linked(&recall->in_gate) && !is_settled(recall))) {
            break;
        }
        holder->settled = recall->number;
        free_recall(cache_leases, recall);
    }
    return holder->settled;
}
