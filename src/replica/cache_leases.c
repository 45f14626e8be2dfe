/* The holders of cache leases, and the index of their leases by directory. cache_leases.h defines
 * the terms and the invariants. */
#include "replica/cache_leases.h"

#include "base/check.h"
#include "base/err.h"

static struct mem_gate *gate_of(const struct cache_leases *cache_leases)
{
    return env_gate(cache_leases->env, MEM_REQUEST);
}

void cache_leases_init(struct cache_leases *cache_leases, struct env *env,
                       void (*opened)(void *ctx, struct lease_gate *gate), void *ctx)
{
    *cache_leases = (struct cache_leases){ .env = env, .opened = opened, .ctx = ctx };
    list_init(&cache_leases->news);
    list_init(&cache_leases->barred);
}

void cache_leases_fini(struct cache_leases *cache_leases)
{
    struct holder *holder;
    uint64_t id;
    for (size_t at = 0; (holder = hashtab_next(&cache_leases->holders, &at, &id));) {
        holder->refused_until_us = 0;
        holder->share = NULL; /* the accounts are freed first */
        holder_end(cache_leases, holder);
    }
    CHECK(cache_leases->directories.count == 0 && cache_leases->recall_count == 0);
    hashtab_fini(&cache_leases->holders);
    hashtab_fini(&cache_leases->directories);
}

/* --- Leases and suppressions */

static void forget_quiet(struct cache_leases *cache_leases)
{
    cache_leases->quiet_salt = hash_u64(cache_leases->quiet_salt);
}

static struct leased_directory *add_directory(struct cache_leases *cache_leases, uint64_t hash,
                                              struct span path)
{
    struct mem_gate *gate = gate_of(cache_leases);
    struct leased_directory *directory = hashtab_try_reserve(&cache_leases->directories, gate)
                                             ? mem_try_zalloc(gate, sizeof *directory + path.size)
                                             : NULL;
    if (directory) {
        list_init(&directory->leases[CACHE_LEASE_DIRECTORY]);
        list_init(&directory->leases[CACHE_LEASE_TREE]);
        list_init(&directory->names);
        directory->size = (uint16_t)path.size;
        memcpy(directory->path, path.data, path.size);
        hashtab_put(&cache_leases->directories, hash, directory);
        cache_leases->count_by_size[path.size]++;
    }
    return directory;
}

static bool has_room(const struct leased_directory *directory, uint8_t kind)
{
    if (kind & CACHE_LEASE_UNLESS_SHARED &&
        directory->count + directory->name_count >= CACHE_LEASE_SHARED) {
        return false;
    }
    return cache_lease_kind_of(kind) == CACHE_LEASE_NAME
               ? directory->name_count < CACHE_LEASES_NAMES_MAX
               : directory->count < CACHE_LEASES_SHARERS_MAX;
}

static uint64_t hash_name_of(struct cache_lease_item item)
{
    return cache_lease_name_hash(span_of(item.path.data, item.path.size - 1));
}

static int add_lease(struct cache_leases *cache_leases, struct holder *holder,
                     struct cache_lease_item item, bool is_partial)
{
    struct mem_gate *gate = gate_of(cache_leases);
    uint8_t kind = cache_lease_kind_of(item.kind);
    struct span path = cache_lease_directory_of(item);
    uint64_t hash = cache_lease_directory_hash(path);
    uint64_t key = cache_lease_directory_hash(item.path) + kind;
    struct leased_directory *directory = hashtab_find(&cache_leases->directories, hash);
    if (directory && !span_equal(span_of(directory->path, directory->size), path)) {
        return ERR_LIMIT; /* a collision */
    }
    if (hashtab_find(&holder->leases, key)) {
        return 0;
    }
    if (holder->leases.count >= CACHE_LEASES_DIRECTORIES_MAX ||
        (directory && !has_room(directory, item.kind))) {
        return ERR_LIMIT;
    }
    struct granted_lease *lease =
        hashtab_try_reserve(&holder->leases, gate) ? MEM_TRY_NEW(gate, struct granted_lease) : NULL;
    if (lease && !directory) {
        directory = add_directory(cache_leases, hash, path);
    }
    if (!lease || !directory) {
        mem_free(lease);
        return ERR_NO_MEMORY;
    }
    *lease = (struct granted_lease){ .directory = directory,
                                     .holder = holder,
                                     .is_partial = is_partial };
    if (kind == CACHE_LEASE_NAME) {
        lease->name_hash = hash_name_of(item);
        list_append(&directory->names, &lease->link);
        directory->name_count++;
    } else {
        list_append(&directory->leases[kind], &lease->link);
        directory->count++;
        forget_quiet(cache_leases);
    }
    hashtab_put(&holder->leases, key, lease);
    cache_leases->granted++;
    return 0;
}

static void free_lease(struct cache_leases *cache_leases, struct granted_lease *lease)
{
    struct leased_directory *directory = lease->directory;
    --*(lease->name_hash != 0 ? &directory->name_count : &directory->count);
    list_remove(&lease->link);
    mem_free(lease);
    if (directory->count + directory->name_count == 0) {
        uint64_t hash = cache_lease_directory_hash(span_of(directory->path, directory->size));
        cache_leases->count_by_size[directory->size]--;
        mem_free(hashtab_take(&cache_leases->directories, hash));
    }
}

/* If this fails, the holder only gets needless recalls. */
static void holder_suppress(struct cache_leases *cache_leases, struct holder *holder,
                            uint64_t suppression)
{
    if (holder->suppressed.count < 2ul * CACHE_LEASES_DIRECTORIES_MAX &&
        hashtab_try_reserve(&holder->suppressed, gate_of(cache_leases))) {
        hashtab_put(&holder->suppressed, suppression, holder);
    }
}

int holder_change(struct cache_leases *cache_leases, struct holder *holder,
                  struct cache_lease_item item, bool is_partial)
{
    bool is_return = item.kind & CACHE_LEASE_RETURN;
    uint8_t kind = cache_lease_kind_of(item.kind);
    CHECK(kind < CACHE_LEASE_KINDS && cache_lease_is_directory(item.path));
    CHECK(kind != CACHE_LEASE_NAME || item.path.size > 0);
    if (!cache_lease_is_suppression(kind) && !is_return) {
        return add_lease(cache_leases, holder, item, is_partial);
    }
    if (!cache_lease_is_suppression(kind)) {
        struct granted_lease *lease =
            hashtab_take(&holder->leases, cache_lease_directory_hash(item.path) + kind);
        if (lease) {
            free_lease(cache_leases, lease);
        }
    } else if (item.path.size > 0) {
        uint64_t suppression = cache_leases_suppression(
            hash_name_of(item),
            kind == CACHE_LEASE_SUPPRESS_ADDS ? CACHE_LEASE_ADDS : CACHE_LEASE_REMOVES);
        if (is_return) {
            hashtab_take(&holder->suppressed, suppression);
            forget_quiet(cache_leases);
        } else {
            holder_suppress(cache_leases, holder, suppression);
        }
    }
    return 0;
}

/* --- Holders */

static void set_overdue(struct cache_leases *cache_leases, struct holder *holder, bool is_overdue)
{
    cache_leases->overdue_count += is_overdue;
    cache_leases->overdue_count -= holder->is_overdue;
    holder->is_overdue = is_overdue;
    holder->has_delayed &= is_overdue;
}

void holder_hand_back(struct cache_leases *cache_leases, struct holder *holder)
{
    holder->is_ending = true;
    holder_note_news(cache_leases, holder);
}

void cache_leases_hand_back(struct cache_leases *cache_leases)
{
    struct holder *holder;
    uint64_t id;
    cache_leases->is_handing_back = true;
    for (size_t at = 0; (holder = hashtab_next(&cache_leases->holders, &at, &id));) {
        holder_hand_back(cache_leases, holder);
    }
}

void holder_end(struct cache_leases *cache_leases, struct holder *holder)
{
    struct granted_lease *lease;
    uint64_t key;
    if (holder->question) {
        holder->question->holder = NULL;
        holder->question = NULL;
    }
    for (size_t at = 0; (lease = hashtab_next(&holder->leases, &at, &key));) {
        free_lease(cache_leases, lease);
    }
    hashtab_fini(&holder->leases);
    hashtab_fini(&holder->suppressed);
    buf_fini(&holder->readable);
    holder->leases = holder->suppressed = (struct hashtab){ 0 };
    holder->readable = (struct buf){ 0 };
    cache_leases->live_count -= holder->until_us != 0;
    holder->until_us = 0;
    if (holder->share) {
        --*holder->share;
        holder->share = NULL;
    }
    set_overdue(cache_leases, holder, false);
    holder_dropped(cache_leases, holder, UINT64_MAX);
    holder_settled(cache_leases, holder, true);
    list_remove(&holder->in_news);
    if (env_now_us(cache_leases->env) >= holder->refused_until_us) {
        mem_free(hashtab_take(&cache_leases->holders, holder->id));
    }
}

static void tick_holder(struct cache_leases *cache_leases, struct holder *holder, uint64_t now_us)
{
    uint64_t owed_us = holder_owed_us(cache_leases, holder);
    if (now_us < holder->until_us) {
        bool is_silent = !holder->question && now_us - holder->seen_us > CACHE_LEASES_OVERDUE_US;
        set_overdue(cache_leases, holder,
                    holder->leases.count > 0 && (is_silent || owed_us > CACHE_LEASES_OVERDUE_US));
        return;
    }
    if (owed_us > 0 || holder->has_delayed) {
        cache_leases->lapsed++;
        holder->refused_until_us = now_us + CACHE_LEASE_PAUSE_US;
    }
    if (holder->until_us != 0 || now_us >= holder->refused_until_us) {
        holder_end(cache_leases, holder);
    }
}

void cache_leases_tick(struct cache_leases *cache_leases)
{
    uint64_t now_us = env_now_us(cache_leases->env), id;
    struct holder *holder;
    for (size_t at = 0; (holder = hashtab_next(&cache_leases->holders, &at, &id));) {
        tick_holder(cache_leases, holder, now_us);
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

struct holder *cache_leases_find(struct cache_leases *cache_leases, uint64_t id)
{
    struct holder *holder = hashtab_find(&cache_leases->holders, id);
    return holder && env_now_us(cache_leases->env) < holder->until_us ? holder : NULL;
}

static int begin(struct cache_leases *cache_leases, uint64_t id, uint64_t rights,
                 struct holder **out)
{
    struct mem_gate *gate = gate_of(cache_leases);
    if (hashtab_find(&cache_leases->holders, id) || cache_leases->is_handing_back) {
        return ERR_BUSY;
    }
    struct holder *holder =
        hashtab_try_reserve(&cache_leases->holders, gate) ? MEM_TRY_NEW(gate, struct holder) : NULL;
    if (!holder) {
        return ERR_NO_MEMORY;
    }
    holder->id = id;
    holder->incarnation = env_random_u64(cache_leases->env) | 1;
    holder->rights = rights;
    list_init(&holder->open);
    list_init(&holder->dropped);
    hashtab_put(&cache_leases->holders, id, holder);
    cache_leases->live_count++;
    *out = holder;
    return 0;
}

int cache_leases_renew(struct cache_leases *cache_leases, uint64_t id, uint64_t incarnation,
                       uint64_t rights, struct holder **out)
{
    uint64_t now_us = env_now_us(cache_leases->env);
    struct holder *holder = hashtab_find(&cache_leases->holders, id);
    if (holder && now_us >= holder->until_us) {
        tick_holder(cache_leases, holder, now_us);
        holder = NULL;
    } else if (holder && holder->incarnation != incarnation) { /* H6 */
        holder_end(cache_leases, holder);
        holder = NULL;
    }
    int status = holder ? 0 : begin(cache_leases, id, rights, &holder);
    if (status != 0) {
        return status;
    }
    if (holder_owed_us(cache_leases, holder) > CACHE_LEASE_SLOW_US) {
        holder->refused_until_us = now_us + CACHE_LEASE_PAUSE_US;
    }
    if (holder->rights != rights || now_us < holder->refused_until_us) {
        holder_hand_back(cache_leases, holder);
    }
    if (!holder->is_ending) {
        holder->until_us = now_us + CACHE_LEASE_US;
        cache_leases->renewed++;
    }
    holder->seen_us = now_us;
    set_overdue(cache_leases, holder,
                holder_owed_us(cache_leases, holder) > CACHE_LEASES_OVERDUE_US);
    *out = holder;
    return 0;
}
