/* Turns log entries into recalls of cache leases, and holds the entries back until the recalls are
 * acknowledged. cache_leases.h defines the terms and the invariants.
 *
 * A key costs one hash lookup for each of its directories. Only the holders that are found there
 * are visited. On a node without leases, an entry costs one comparison.
 *
 * A transaction over several partitions recalls its keys when it is prepared, and reads then wait
 * for its outcome. The entry of a staged transaction does not list its keys. Each replica
 * summarizes the staged pieces as up to eight directories, and recalls those. If it has missed a
 * piece, for example before a restart, it recalls everything. The removal of an expired key recalls
 * it like any delete. */
#include "base/check.h"
#include "replica/cache_leases.h"
#include "replica/staged_prefixes.h"
#include "store/expiry/expiry_table.h"

enum { RESPONSE_BYTES = 64 << 10 }; /* soft limit of the recalls in one response */

/* What one holder must drop because of the entries from `first` to `last` of one replica. */
struct recall {
    struct list in_holder;
    struct list in_gate;     /* unlinked when the entries are replaced */
    struct list in_blocking; /* unlinked when they need not wait for it any more */
    struct lease_gate *gate; /* valid while in_gate is linked */
    uint64_t number, first, last, issued_us;
    uint8_t kind;
    uint16_t size;
    uint8_t path[];
};

/* The search for the holders that one entry affects. */
struct search {
    struct cache_leases *cache_leases;
    struct lease_gate *gate; /* NULL: only find out whether there is a holder */
    uint64_t index;          /* 0: only find out whether one is overdue */
    bool has_holder, has_overdue;
    bool is_setattr; /* the entry changes only the attributes of one key */
    struct session_id session;
    uint64_t number; /* of the write in that session; 0: it is exempt for nobody */
};

static struct span path_of(const struct recall *recall)
{
    return span_of(recall->path, recall->size);
}

/* --- The gate */

void lease_gate_init(struct lease_gate *gate, const struct raft *raft)
{
    *gate = (struct lease_gate){ .raft = raft };
    list_init(&gate->recalls);
    list_init(&gate->blocking);
    list_init(&gate->stagings);
}

void lease_gate_fini(struct lease_gate *gate, struct cache_leases *cache_leases)
{
    lease_gate_truncate(gate, 0);
    staged_prefixes_fini(&gate->stagings);
}

void lease_gate_truncate(struct lease_gate *gate, uint64_t first)
{
    if (first > gate->last_index) {
        return;
    }
    LIST_FOR_SAFE(at, &gate->recalls)
    {
        struct recall *recall = container_of(at, struct recall, in_gate);
        if (recall->first >= first) {
            list_remove(&recall->in_gate);
            list_remove(&recall->in_blocking);
        } else if (recall->last >= first) {
            recall->last = first - 1;
        }
    }
    if (gate->barred_from >= first) {
        gate->barred_from = 0;
        list_remove(&gate->link);
    }
    gate->last_index = first > 0 ? first - 1 : 0;
}

static bool is_settled(const struct recall *recall)
{
    return !list_is_linked(&recall->in_gate) || recall->last <= recall->gate->raft->commit;
}

uint64_t lease_gate_first(struct lease_gate *gate)
{
    uint64_t first = gate->barred_from ? gate->barred_from : UINT64_MAX;
    LIST_FOR_SAFE(at, &gate->blocking)
    {
        const struct recall *recall = container_of(at, struct recall, in_blocking);
        if (!is_settled(recall)) {
            return recall->first < first ? recall->first : first;
        }
        list_remove(at);
    }
    return first;
}

/* --- Issuing recalls */

static void bar_entry(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index,
                      uint64_t until_us)
{
    gate->last_index = index;
    if (gate->barred_from == 0) {
        gate->barred_from = index;
        gate->barred_until_us = 0;
        list_append(&cache_leases->barred, &gate->link);
    }
    if (gate->barred_until_us < until_us) {
        gate->barred_until_us = until_us;
    }
}

void lease_gate_hold_members(struct lease_gate *gate, struct cache_leases *cache_leases,
                             uint64_t index, const struct blob *payload)
{
    if (payload && payload->size > 0 && payload->data[0] == COMMAND_MEMBERS &&
        env_now_us(cache_leases->env) < gate->members_fixed_until_us) {
        bar_entry(gate, cache_leases, index, gate->members_fixed_until_us);
    }
}

/* Handles a recall that cannot be recorded (H4). */
static void bar(const struct search *search, struct holder *holder)
{
    struct cache_leases *cache_leases = search->cache_leases;
    holder->refused_until_us = env_now_us(cache_leases->env) + CACHE_LEASE_PAUSE_US;
    holder_hand_back(cache_leases, holder);
    bar_entry(search->gate, cache_leases, search->index, holder->until_us);
}

/* Lets the latest unsent recall of this gate stand for the item too, if it is the same or the
 * holder has many. Returns false if a new recall is needed. */
static bool merge_recall(const struct search *search, struct holder *holder,
                         struct cache_lease_item item)
{
    bool is_crowded = holder->recall_count >= CACHE_LEASES_EXACT_MAX;
    for (struct list *at = holder->open.prev; at != &holder->open; at = at->prev) {
        struct recall *recall = container_of(at, struct recall, in_holder);
        if (recall->number <= holder->ever_sent) {
            return false;
        }
        if (!list_is_linked(&recall->in_blocking) || recall->gate != search->gate) {
            continue;
        }
        if (recall->kind != item.kind || !span_equal(path_of(recall), item.path)) {
            if (!is_crowded) {
                return false;
            }
            recall->kind = CACHE_LEASE_PREFIX | CACHE_LEASE_CHANGES;
            recall->size = (uint16_t)cache_lease_common(path_of(recall), item.path).size;
        }
        recall->last = search->index;
        return true;
    }
    return false;
}

static void add_recall(const struct search *search, struct holder *holder,
                       struct cache_lease_item item)
{
    struct cache_leases *cache_leases = search->cache_leases;
    struct lease_gate *gate = search->gate;
    gate->last_index = search->index;
    if (merge_recall(search, holder, item)) {
        return;
    }
    struct mem_gate *memory = env_gate(cache_leases->env, MEM_LOG);
    struct recall *recall = cache_leases->recall_count < CACHE_LEASES_RECALLS_MAX
                                ? mem_try_alloc(memory, sizeof *recall + item.path.size)
                                : NULL;
    if (!recall) {
        bar(search, holder);
        return;
    }
    *recall = (struct recall){ .gate = gate,
                               .number = ++holder->last,
                               .first = search->index,
                               .last = search->index,
                               .issued_us = env_now_us(cache_leases->env),
                               .kind = item.kind,
                               .size = (uint16_t)item.path.size };
    memcpy(recall->path, item.path.data, item.path.size);
    list_append(&holder->open, &recall->in_holder);
    list_append(&gate->recalls, &recall->in_gate);
    list_append(&gate->blocking, &recall->in_blocking);
    holder_note_news(cache_leases, holder);
    holder->recall_count++;
    cache_leases->recall_count++;
    cache_leases->asked++;
}

/* --- Finding the holders */

static bool may_read(const struct holder *holder, struct cache_lease_item change)
{
    struct span rest = buf_span(&holder->readable);
    struct cache_lease_item from, end;
    while (cache_lease_next_item(&rest, &from) && cache_lease_next_item(&rest, &end)) {
        if ((span_compare(from.path, change.path) <= 0 &&
             (end.path.size == 0 || span_compare(change.path, end.path) < 0)) ||
            (change.kind & CACHE_LEASE_PREFIX && span_has_prefix(from.path, change.path))) {
            return true;
        }
    }
    return false;
}

/* Sends `recalled` for `change` to the lease's holder, unless it has it already or H5 applies. */
static void reach(struct search *search, const struct granted_lease *lease,
                  struct cache_lease_item change, struct cache_lease_item recalled)
{
    struct holder *holder = lease->holder;
    bool is_own = holder->exempt_from != 0 && search->number >= holder->exempt_from &&
                  search->session.low == holder->session.low &&
                  search->session.high == holder->session.high;
    if (holder->visit == search->cache_leases->visits || is_own ||
        (lease->is_partial && !may_read(holder, change))) {
        return;
    }
    holder->visit = search->cache_leases->visits;
    search->has_holder = true;
    if (search->index != 0) {
        recalled.kind |= search->is_setattr ? CACHE_LEASE_ATTRIBUTES : 0;
        add_recall(search, holder, recalled);
    } else if (search->gate && holder->is_overdue) {
        search->has_overdue = holder->has_delayed = true;
    }
}

static void reach_all(struct search *search, const struct list *leases,
                      struct cache_lease_item change)
{
    LIST_FOR(at, leases)
    {
        reach(search, container_of(at, struct granted_lease, link), change, change);
    }
}

static void reach_name(struct search *search, const struct leased_directory *directory,
                       struct span name, struct cache_lease_item change)
{
    uint64_t hash = directory->name_count > 0 ? cache_lease_name_hash(name) : 0;
    LIST_FOR(at, &directory->names)
    {
        const struct granted_lease *lease = container_of(at, struct granted_lease, link);
        if (lease->name_hash == hash) {
            reach(search, lease, change, change);
        }
    }
}

/* Reaches the directory leases for which the key lies below one of their names. Usually all their
 * holders have suppressed that name, and `quiet` says so without visiting them. */
static void reach_above(struct search *search, const struct list *leases, struct span name,
                        struct cache_lease_item change)
{
    struct cache_leases *cache_leases = search->cache_leases;
    uint64_t suppression = cache_leases_suppression(cache_lease_name_hash(name), change.kind);
    uint64_t *quiet = &cache_leases->quiet[suppression % CACHE_LEASES_QUIET_SLOTS];
    if (*quiet == (suppression ^ cache_leases->quiet_salt)) {
        return;
    }
    struct cache_lease_item below = { change.kind | CACHE_LEASE_BELOW,
                                      span_of(name.data, name.size + 1) };
    bool is_quiet = true;
    LIST_FOR(at, leases)
    {
        const struct granted_lease *lease = container_of(at, struct granted_lease, link);
        if (!hashtab_find(&lease->holder->suppressed, suppression)) {
            is_quiet = false;
            reach(search, lease, change, below);
        }
    }
    *quiet = is_quiet ? suppression ^ cache_leases->quiet_salt : *quiet;
}

/* A holder gets one recall for the key: the one for its deepest lease, which implies the others. */
static void search_key(struct search *search, struct span key, bool is_removal)
{
    struct {
        const struct leased_directory *directory;
        uint16_t name_size;
        bool is_below;
    } found[LIMIT_KEY_BYTES + 1];
    struct cache_lease_item change = { is_removal ? CACHE_LEASE_REMOVES : CACHE_LEASE_ADDS, key };
    struct span path, name;
    size_t count = 0;
    bool is_below;
    search->cache_leases->visits++;
    for (size_t at = 0;
         key.size <= LIMIT_KEY_BYTES && cache_lease_next_name(key, &at, &path, &name, &is_below);) {
        const struct leased_directory *directory =
            search->cache_leases->count_by_size[path.size] > 0
                ? hashtab_find(&search->cache_leases->directories, cache_lease_directory_hash(path))
                : NULL;
        if (directory) {
            reach_all(search, &directory->leases[CACHE_LEASE_TREE], change);
            found[count].directory = directory;
            found[count].name_size = (uint16_t)name.size;
            found[count++].is_below = is_below;
        }
    }
    while (count-- > 0) {
        const struct list *leases = &found[count].directory->leases[CACHE_LEASE_DIRECTORY];
        name = span_of(key.data, found[count].name_size);
        if (found[count].is_below) {
            reach_above(search, leases, name, change);
        } else {
            reach_all(search, leases, change);
            reach_name(search, found[count].directory, name, change);
        }
    }
}

/* Reaches all leases at, above or below the prefix. It visits every leased directory. */
static void search_prefix(struct search *search, struct span prefix)
{
    struct cache_lease_item change = { CACHE_LEASE_PREFIX | CACHE_LEASE_CHANGES, prefix };
    const struct leased_directory *directory;
    uint64_t hash;
    search->cache_leases->visits++;
    for (size_t at = 0;
         (directory = hashtab_next(&search->cache_leases->directories, &at, &hash));) {
        struct span path = span_of(directory->path, directory->size);
        if (span_has_prefix(path, prefix) || span_has_prefix(prefix, path)) {
            reach_all(search, &directory->leases[CACHE_LEASE_TREE], change);
            reach_all(search, &directory->leases[CACHE_LEASE_DIRECTORY], change);
        }
        if (span_has_prefix(path, prefix)) {
            reach_all(search, &directory->names, change);
        } else if (span_has_prefix(prefix, path)) { /* its marker is among the keys */
            reach_name(search, directory, span_of(prefix.data, prefix.size - 1), change);
        }
    }
}

/* A transaction's writes become visible only when it is settled. But its keys cannot be read from
 * the prepare on (store/txn/store_txn.c), so they are recalled at the prepare. */
static bool search_part(struct search *search, struct span value)
{
    struct txn_part part;
    struct batch_item item;
    if (!txn_part_unpack(value, &part)) {
        return false;
    }
    if (part.is_staged) {
        struct txn_id id = { search->session, part.staged };
        const struct staged_prefixes *summary =
            staged_prefixes_find(&search->gate->stagings, &id, part.pieces);
        search->number = 0; /* the client does not mark the keys of such a write */
        for (size_t i = 0; summary && i < summary->count; i++) {
            search_prefix(search, span_of(summary->of[i].path, summary->of[i].size));
        }
        return summary != NULL;
    }
    while (batch_next(&part.items, &item)) {
        if (batch_writes(&item)) {
            search_key(search, item.key, item.kind == BATCH_DELETE);
        }
    }
    return part.items.size == 0;
}

static bool search_expired(struct search *search, struct span value)
{
    uint64_t index;
    struct span key;
    while (expiry_next(&value, &index, &key)) {
        search_key(search, key, true);
    }
    return value.size == 0;
}

/* Returns false if the keys that the command writes are unknown. */
static bool search_command(struct search *search, const struct command *command)
{
    search->session = command->session;
    search->number = command->number;
    switch (command->type) {
    case COMMAND_PUT:
    case COMMAND_DELETE:
    case COMMAND_SETATTR:
        search->is_setattr = command->type == COMMAND_SETATTR;
        search_key(search, command->key, command->type == COMMAND_DELETE);
        return true;
    case COMMAND_TXN:
        return search_part(search, command->value);
    case COMMAND_EXPIRE:
        return search_expired(search, command->value);
    case COMMAND_STAGE:
        if (search->index != 0) {
            staged_prefixes_note(&search->gate->stagings,
                                 env_gate(search->cache_leases->env, MEM_LOG), command->value);
        }
        return true;
    case COMMAND_FENCE:
    case COMMAND_MARK:
    case COMMAND_ABORT:
    case COMMAND_SETTLE:
    case COMMAND_MEMBERS:
    case COMMAND_RAISE:
    case COMMAND_CHUNK:
    case COMMAND_UPLOAD:
    case COMMAND_DROP:
    case COMMAND_FREED:
    case COMMAND_HISTORY:
        return true;
    default:
        return false; /* a command of a newer version */
    }
}

static void search_entry(struct search *search, const struct blob *payload)
{
    struct command command;
    if (!payload || payload->size == 0) {
        return; /* the no-op of a new leader */
    }
    /* Most writes reach nobody. For a single key, that is found out without unpacking the entry. */
    struct search probe = { .cache_leases = search->cache_leases };
    struct span key;
    if (payload->data[0] <= COMMAND_SETATTR && command_peek(payload, &probe.session, &key)) {
        search_key(&probe, key, payload->data[0] == COMMAND_DELETE);
        if (!probe.has_holder) {
            return;
        }
    }
    if (command_unpack_blob(payload, &command, NULL) != 0 || !search_command(search, &command)) {
        search->number = 0;
        search_prefix(search, span_of_string(""));
    }
}

void lease_gate_recall(struct lease_gate *gate, struct cache_leases *cache_leases, uint64_t index,
                       const struct blob *payload)
{
    search_entry(&(struct search){ .cache_leases = cache_leases, .gate = gate, .index = index },
                 payload);
}

bool lease_gate_would_stall(struct lease_gate *gate, struct cache_leases *cache_leases,
                            const struct blob *payload)
{
    struct search search = { .cache_leases = cache_leases, .gate = gate };
    search_entry(&search, payload);
    return search.has_overdue;
}

/* --- A holder's recalls */

bool holder_take_recalls(struct cache_leases *cache_leases, struct holder *holder, struct buf *out)
{
    LIST_FOR(at, &holder->open)
    {
        const struct recall *recall = container_of(at, struct recall, in_holder);
        if (recall->number <= holder->sent) {
            continue;
        }
        if (out->size >= RESPONSE_BYTES ||
            !buf_try_reserve(out, env_gate(cache_leases->env, MEM_REQUEST),
                             CACHE_LEASE_ITEM_BYTES)) {
            return out->size > 0;
        }
        cache_lease_append_item(out, (struct cache_lease_item){ recall->kind, path_of(recall) });
        holder->sent = recall->number;
        holder->ever_sent = holder->sent > holder->ever_sent ? holder->sent : holder->ever_sent;
    }
    return true;
}

uint64_t holder_owed_us(const struct cache_leases *cache_leases, const struct holder *holder)
{
    if (list_is_empty(&holder->open)) {
        return 0;
    }
    const struct recall *oldest = container_of(holder->open.next, struct recall, in_holder);
    return env_now_us(cache_leases->env) - oldest->issued_us + 1;
}

void holder_dropped(struct cache_leases *cache_leases, struct holder *holder, uint64_t number)
{
    while (!list_is_empty(&holder->open)) {
        struct recall *recall = container_of(holder->open.next, struct recall, in_holder);
        if (recall->number > number) {
            break;
        }
        list_remove(&recall->in_holder);
        list_append(&holder->dropped, &recall->in_holder);
        holder->sent = holder->sent > recall->number ? holder->sent : recall->number;
        if (list_is_linked(&recall->in_blocking)) {
            list_remove(&recall->in_blocking);
            cache_leases->opened(cache_leases->ctx, recall->gate);
        }
    }
}

uint64_t holder_settled(struct cache_leases *cache_leases, struct holder *holder, bool is_ended)
{
    while (!list_is_empty(&holder->dropped)) {
        struct recall *recall = container_of(holder->dropped.next, struct recall, in_holder);
        if (!is_ended && !is_settled(recall)) {
            break;
        }
        CHECK(!list_is_linked(&recall->in_blocking)); /* H3 */
        holder->settled = recall->number;
        list_remove(&recall->in_gate);
        list_remove(&recall->in_holder);
        holder->recall_count--;
        cache_leases->recall_count--;
        mem_free(recall);
    }
    return holder->settled;
}
