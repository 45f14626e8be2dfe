/* An intrusive hash table with chaining. An entry embeds a node; the caller owns the entry, hashes
 * its key and compares keys. Several entries may have the same key. A zeroed struct is empty.
 *
 *     HASHCHAIN_FOR(node, &table, hash)
 *     {
 *         struct entry *entry = container_of(node, struct entry, node);
 *         if (span_equal(entry->key, key)) …
 *     }
 *
 * To map integers to pointers, use hashtab.h. Use this table where adding must not fail, or where
 * an iteration must survive changes. Open addressing can offer neither. */
#ifndef BASE_HASHCHAIN_H
#define BASE_HASHCHAIN_H

#include <stddef.h>
#include <stdint.h>

struct mem_gate; /* base/mem.h */

struct hashchain_node {
    struct hashchain_node *next; /* in its bucket */
    uint64_t hash;
};

struct hashchain {
    struct hashchain_node **buckets;
    size_t bucket_count;         /* a power of two, or 0 */
    size_t count;                /* of nodes */
    struct hashchain_node *only; /* the only bucket while bucket_count is 0 */
};

/* Adds a node. If the table cannot grow for lack of memory, its chains get longer. `gate` may be
 * NULL. */
void hashchain_add(struct hashchain *table, struct mem_gate *gate, struct hashchain_node *node,
                   uint64_t hash);
/* The node must be in the table. */
void hashchain_remove(struct hashchain *table, const struct hashchain_node *node);
/* Empties the table. It passes each remaining node to `release`, unless that is NULL. */
void hashchain_fini(struct hashchain *table, void (*release)(struct hashchain_node *node));

static inline struct hashchain_node *hashchain_bucket(const struct hashchain *table, uint64_t hash)
{
    return table->buckets ? table->buckets[hash & (table->bucket_count - 1)] : table->only;
}

/* Returns the first node with this hash in the chain that begins at `node`, or NULL. */
static inline struct hashchain_node *hashchain_match(struct hashchain_node *node, uint64_t hash)
{
    while (node && node->hash != hash) {
        node = node->next;
    }
    return node;
}

static inline struct hashchain_node *hashchain_find(const struct hashchain *table, uint64_t hash)
{
    return hashchain_match(hashchain_bucket(table, hash), hash);
}

/* Loops over the nodes with one hash, in no particular order. The table must not change
 * meanwhile. */
#define HASHCHAIN_FOR(node, table, wanted) \
    for (struct hashchain_node *(node) = hashchain_find(table, wanted); (node); \
         (node) = hashchain_match((node)->next, (node)->hash))

/* Iterates in steps, between which the table may change. Returns the nodes of one bucket (linked by
 * `next`) and advances *cursor, which is 0 at the start and after the last bucket. A node that
 * exists throughout is returned at least once, even if the iteration continues on a table of
 * another size. Backups carry cursors between nodes, so their meaning must not change. */
struct hashchain_node *hashchain_step(const struct hashchain *table, uint64_t *cursor);

#endif
