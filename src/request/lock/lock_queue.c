/* See lock_queue.h. */
#include "request/lock/lock_queue.h"

#include "base/check.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/share/share.h"

void lock_queue_fini(struct lock_queues *table)
{
    CHECK(table->count == 0 && table->rows.count == 0 && table->owners.count == 0);
    hashchain_fini(&table->rows, NULL);
    hashchain_fini(&table->owners, NULL);
}

struct lock_row *lock_queue_find_row(const struct lock_queues *table, struct span key)
{
    HASHCHAIN_FOR(node, &table->rows, hash_bytes(key.data, key.size))
    {
        struct lock_row *row = container_of(node, struct lock_row, node);
        if (span_equal(row->key, key)) {
            return row;
        }
    }
    return NULL;
}

struct lock_owner *lock_queue_find_owner(const struct lock_queues *table, uint64_t id)
{
    struct hashchain_node *node = hashchain_find(&table->owners, id);
    return node ? container_of(node, struct lock_owner, node) : NULL;
}

static struct row_lock *find_lock(const struct lock_row *row, const struct lock_owner *owner,
                                  uint32_t number)
{
    LIST_FOR(link, &row->locks)
    {
        struct row_lock *lock = container_of(link, struct row_lock, row_link);
        if (lock->owner == owner && lock->number == number) {
            return lock;
        }
    }
    return NULL;
}

int lock_queue_add(struct lock_queues *table, struct mem_gate *gate, struct span key,
                   uint64_t owner, uint32_t number, struct row_lock **out)
{
    struct lock_row *row = lock_queue_find_row(table, key);
    struct lock_owner *holder = lock_queue_find_owner(table, owner);
    *out = row ? find_lock(row, holder, number) : NULL;
    if (*out || table->count >= SHARE_TOTAL_ROW_LOCKS) {
        return *out ? 0 : ERR_LIMIT;
    }
    struct lock_row *new_row = row ? NULL : mem_try_zalloc(gate, sizeof *row + key.size);
    struct lock_owner *new_holder = holder ? NULL : MEM_TRY_NEW(gate, struct lock_owner);
    struct row_lock *lock =
        (row || new_row) && (holder || new_holder) ? MEM_TRY_NEW(gate, struct row_lock) : NULL;
    if (!lock) {
        mem_free(new_row);
        mem_free(new_holder);
        return ERR_NO_MEMORY;
    }
    if (!row) {
        row = new_row;
        row->key = span_of(memcpy(row + 1, key.data, key.size), key.size);
        list_init(&row->locks);
        hashchain_add(&table->rows, gate, &row->node, hash_bytes(key.data, key.size));
    }
    if (!holder) {
        holder = new_holder;
        list_init(&holder->locks);
        hashchain_add(&table->owners, gate, &holder->node, owner);
    }
    *lock =
        (struct row_lock){ .row = row, .owner = holder, .number = number, .number_max = number };
    if (!list_is_empty(&holder->locks)) {
        uint32_t before = container_of(holder->locks.prev, struct row_lock, owner_link)->number_max;
        lock->number_max = before > number ? before : number;
    }
    list_append(&row->locks, &lock->row_link);
    list_append(&holder->locks, &lock->owner_link);
    table->count++;
    *out = lock;
    return 0;
}

void lock_queue_remove(struct lock_queues *table, struct row_lock *lock)
{
    list_remove(&lock->row_link);
    list_remove(&lock->owner_link);
    list_remove(&lock->group_link);
    list_remove(&lock->origin_link);
    if (list_is_empty(&lock->row->locks)) {
        hashchain_remove(&table->rows, &lock->row->node);
        mem_free(lock->row);
    }
    if (list_is_empty(&lock->owner->locks)) {
        hashchain_remove(&table->owners, &lock->owner->node);
        mem_free(lock->owner);
    }
    table->count--;
    mem_free(lock);
}

/* PostgreSQL's table of conflicting row locks is a triangle, which the sum describes. */
bool lock_queue_conflict(const struct row_lock *a, const struct row_lock *b)
{
    return a->owner != b->owner && a->term == b->term &&
           a->strength + b->strength >= LOCK_STRENGTH_MAX;
}

static size_t list_holders(const struct row_lock *lock, uint64_t *owners, size_t capacity)
{
    size_t count = 0;
    LIST_FOR(link, &lock->row->locks)
    {
        const struct row_lock *other = container_of(link, struct row_lock, row_link);
        if (other->token != 0 && !other->is_revocable && lock_queue_conflict(lock, other)) {
            owners[count++] = other->owner->node.hash;
        }
        if (count == capacity) {
            break;
        }
    }
    return count;
}

/* As in PostgreSQL, a request that conflicts with no holder passes the waiters. It yields only to
 * an earlier one whose turn has come. */
size_t lock_queue_blockers(const struct row_lock *lock, uint64_t *owners, size_t capacity)
{
    CHECK(capacity > 0);
    size_t count = list_holders(lock, owners, capacity);
    for (const struct list *link = lock->row->locks.next; count == 0 && link != &lock->row_link;
         link = link->next) {
        const struct row_lock *other = container_of(link, struct row_lock, row_link);
        uint64_t holder;
        if (other->token == 0 && lock_queue_conflict(lock, other) &&
            list_holders(other, &holder, 1) == 0) {
            owners[count++] = other->owner->node.hash;
        }
    }
    return count;
}
