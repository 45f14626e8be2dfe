/* See hold_table.h. A holder is one allocation: the struct, an entry for each range, and the ranges.
 * Only the first entry of each upload is linked, so a chain has at most one entry of each holder. */
#include "request/large/hold_table.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/chunk_range.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"

enum {
    MODEST_BYTES = 256 << 10, /* T2 */
    /* What a holder and a range are charged, with their buckets. */
    HOLDER_BYTES = 1024,
    RANGE_BYTES = 64,
};

struct hold_user {
    struct hashchain_node node;
    struct list holders; /* least recently renewed first; never empty */
    size_t bytes;
};

struct entry {
    struct hashchain_node node;
    struct chunk_holder *holder; /* NULL: not linked */
};

_Static_assert(sizeof(struct chunk_holder) + sizeof(struct hold_user) < HOLDER_BYTES &&
                   sizeof(struct entry) + CHUNK_RANGE_BYTES < RANGE_BYTES,
               "the charges cover the memory");

static size_t count_of(struct span ranges)
{
    return ranges.size / CHUNK_RANGE_BYTES;
}

static size_t charge_of(struct span ranges)
{
    return HOLDER_BYTES + count_of(ranges) * RANGE_BYTES;
}

static struct entry *entries_of(struct chunk_holder *holder)
{
    return (struct entry *)(holder + 1);
}

static uint64_t hash_upload(const struct hold_table *table, const uint8_t *range)
{
    return hash_key(table->seed, span_of(range, REFERENCE_UPLOAD_BYTES));
}

static struct hold_user *find_user(const struct hold_table *table, uint64_t user_hash)
{
    struct hashchain_node *node = hashchain_find(&table->users, user_hash);
    return node ? container_of(node, struct hold_user, node) : NULL;
}

struct chunk_holder *hold_table_find(const struct hold_table *table, uint64_t key)
{
    struct hashchain_node *node = hashchain_find(&table->holders, key);
    return node ? container_of(node, struct chunk_holder, node) : NULL;
}

void hold_table_init(struct hold_table *table, uint64_t seed)
{
    *table = (struct hold_table){ .seed = seed };
    list_init(&table->by_age);
}

void hold_table_fini(struct hold_table *table)
{
    hold_table_expire(table, UINT64_MAX);
    CHECK(table->bytes == 0 && table->users.count == 0 && table->uploads.count == 0);
    hashchain_fini(&table->users, NULL);
    hashchain_fini(&table->holders, NULL);
    hashchain_fini(&table->uploads, NULL);
}

static void remove_holder(struct hold_table *table, struct chunk_holder *holder)
{
    struct hold_user *user = holder->user;
    for (size_t i = 0; i < count_of(holder->ranges); i++) {
        if (entries_of(holder)[i].holder) {
            hashchain_remove(&table->uploads, &entries_of(holder)[i].node);
        }
    }
    hashchain_remove(&table->holders, &holder->node);
    list_remove(&holder->link);
    list_remove(&holder->user_link);
    table->bytes -= charge_of(holder->ranges);
    user->bytes -= charge_of(holder->ranges);
    mem_free(holder);
    if (list_is_empty(&user->holders)) {
        CHECK(user->bytes == 0);
        hashchain_remove(&table->users, &user->node);
        mem_free(user);
    }
}

void hold_table_expire(struct hold_table *table, uint64_t before_ms)
{
    LIST_FOR_SAFE(link, &table->by_age)
    {
        struct chunk_holder *holder = container_of(link, struct chunk_holder, link);
        if (holder->renewed_ms >= before_ms) {
            return;
        }
        remove_holder(table, holder);
    }
}

static void touch(struct hold_table *table, struct chunk_holder *holder, uint64_t now_ms)
{
    holder->renewed_ms = now_ms;
    list_remove(&holder->link);
    list_append(&table->by_age, &holder->link);
    list_remove(&holder->user_link);
    list_append(&holder->user->holders, &holder->user_link);
}

static bool ranges_are_sound(struct span ranges)
{
    bool is_sound =
        ranges.size % CHUNK_RANGE_BYTES == 0 && count_of(ranges) <= CHUNK_RANGES_HELD_MAX;
    for (size_t at = 0; is_sound && at < ranges.size; at += CHUNK_RANGE_BYTES) {
        const uint8_t *range = ranges.data + at;
        is_sound = chunk_range_end(range) > chunk_range_first(range) &&
                   (at == 0 || chunk_range_compare(range - CHUNK_RANGE_BYTES, range) < 0);
    }
    return is_sound;
}

/* T2. The user's own silent holders give way: most of them are programs that have exited. */
static bool make_room(struct hold_table *table, uint64_t user_hash, size_t bytes, uint64_t now_ms)
{
    for (;;) {
        const struct hold_user *user = find_user(table, user_hash);
        size_t own = bytes + (user ? user->bytes : 0);
        size_t most = own <= MODEST_BYTES ? HOLD_TABLE_BYTES : HOLD_TABLE_BYTES / 4 * 3;
        if (own <= HOLD_USER_BYTES && table->bytes + bytes <= most) {
            return true;
        }
        struct chunk_holder *oldest =
            user ? container_of(user->holders.next, struct chunk_holder, user_link) : NULL;
        if (!oldest || now_ms < oldest->renewed_ms + HOLD_SILENCE_MS) {
            return false;
        }
        remove_holder(table, oldest);
    }
}

/* Returns a holder that has its user and its ranges, or NULL if out of memory. */
static struct chunk_holder *add_holder(struct hold_table *table, struct mem_gate *gate,
                                       uint64_t user_hash, struct span ranges)
{
    size_t count = count_of(ranges);
    struct chunk_holder *holder =
        mem_try_zalloc(gate, sizeof *holder + count * sizeof(struct entry) + ranges.size);
    struct hold_user *user = find_user(table, user_hash);
    if (holder && !user && (user = MEM_TRY_NEW(gate, struct hold_user))) {
        list_init(&user->holders);
        hashchain_add(&table->users, gate, &user->node, user_hash);
    }
    if (!holder || !user) {
        mem_free(holder);
        return NULL;
    }
    struct entry *entries = entries_of(holder);
    uint8_t *range = (uint8_t *)(entries + count);
    holder->user = user;
    holder->ranges = span_of(range, ranges.size);
    for (size_t i = 0; i < count; i++, range += CHUNK_RANGE_BYTES) {
        memcpy(range, ranges.data + i * CHUNK_RANGE_BYTES, CHUNK_RANGE_BYTES);
        if (i == 0 || memcmp(range - CHUNK_RANGE_BYTES, range, REFERENCE_UPLOAD_BYTES) != 0) {
            entries[i].holder = holder;
            hashchain_add(&table->uploads, gate, &entries[i].node, hash_upload(table, range));
        }
    }
    user->bytes += charge_of(ranges);
    table->bytes += charge_of(ranges);
    return holder;
}

int hold_table_renew(struct hold_table *table, struct mem_gate *gate,
                     const struct hold_renewal *renewal, struct chunk_holder **out)
{
    uint64_t user_hash = hash_key(table->seed, span_of_string(renewal->user));
    uint64_t key = hash_u64(user_hash ^ renewal->id) | 1ull << 63; /* T1 */
    struct chunk_holder *old = hold_table_find(table, key);
    if (old) {
        touch(table, old, renewal->now_ms); /* so make_room spares it */
    }
    if (old && old->version >= renewal->version) { /* T3 */
        *out = old;
        return 0;
    }
    if (renewal->omits_ranges) {
        return ERR_NOT_FOUND;
    }
    if (!ranges_are_sound(renewal->ranges)) {
        return ERR_BAD_REQUEST;
    }
    size_t before = old ? charge_of(old->ranges) : 0, after = charge_of(renewal->ranges);
    if (after > before && !make_room(table, user_hash, after - before, renewal->now_ms)) {
        return ERR_LIMIT;
    }
    struct chunk_holder *holder = add_holder(table, gate, user_hash, renewal->ranges);
    if (!holder) {
        return ERR_NO_MEMORY;
    }
    holder->id = renewal->id;
    holder->version = renewal->version;
    snprintf(holder->user_name, sizeof holder->user_name, "%s", renewal->user);
    hashchain_add(&table->holders, gate, &holder->node, key);
    touch(table, holder, renewal->now_ms);
    if (old) {
        remove_holder(table, old);
    }
    CHECK(table->bytes <= HOLD_TABLE_BYTES); /* T2 */
    *out = holder;
    return 0;
}

uint64_t hold_table_search(const struct hold_table *table, struct span ranges, uint64_t since_ms)
{
    for (size_t at = 0; at + CHUNK_RANGE_BYTES <= ranges.size; at += CHUNK_RANGE_BYTES) {
        HASHCHAIN_FOR(node, &table->uploads, hash_upload(table, ranges.data + at))
        {
            const struct chunk_holder *holder = container_of(node, struct entry, node)->holder;
            if (holder->renewed_ms >= since_ms &&
                bsearch(ranges.data + at, holder->ranges.data, count_of(holder->ranges),
                        CHUNK_RANGE_BYTES, chunk_range_compare)) {
                return holder->node.hash;
            }
        }
    }
    return 0;
}
