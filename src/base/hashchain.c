/* The intrusive hash table; see hashchain.h. A node's bucket is the low bits of its hash. The table
 * grows when it has as many nodes as buckets, and never shrinks. */
#include "base/hashchain.h"

#include "base/check.h"
#include "base/mem.h"

enum { BUCKETS_MIN = 16, GROWTH = 4 };

static struct hashchain_node **head_of(struct hashchain *table, uint64_t hash)
{
    return table->buckets ? &table->buckets[hash & (table->bucket_count - 1)] : &table->only;
}

static size_t count_chains(const struct hashchain *table)
{
    return table->buckets ? table->bucket_count : 1;
}

static void link_node(struct hashchain *table, struct hashchain_node *node)
{
    struct hashchain_node **head = head_of(table, node->hash);
    node->next = *head;
    *head = node;
}

static void grow(struct hashchain *table, struct mem_gate *gate)
{
    struct hashchain grown = {
        .bucket_count = table->buckets ? table->bucket_count * GROWTH : BUCKETS_MIN,
        .count = table->count,
    };
    grown.buckets = mem_try_zalloc(gate, grown.bucket_count * sizeof *grown.buckets);
    if (!grown.buckets) {
        return;
    }
    for (size_t i = 0; i < count_chains(table); i++) {
        for (struct hashchain_node *node = hashchain_bucket(table, i), *next; node; node = next) {
            next = node->next;
            link_node(&grown, node);
        }
    }
    mem_free(table->buckets);
    *table = grown;
}

void hashchain_add(struct hashchain *table, struct mem_gate *gate, struct hashchain_node *node,
                   uint64_t hash)
{
    if (table->count >= table->bucket_count) {
        grow(table, gate);
    }
    node->hash = hash;
    link_node(table, node);
    table->count++;
}

void hashchain_remove(struct hashchain *table, const struct hashchain_node *node)
{
    struct hashchain_node **at = head_of(table, node->hash);
    while (*at != node) {
        CHECK(*at != NULL);
        at = &(*at)->next;
    }
    *at = node->next;
    table->count--;
}

void hashchain_fini(struct hashchain *table, void (*release)(struct hashchain_node *node))
{
    for (size_t i = 0; release && i < count_chains(table); i++) {
        for (struct hashchain_node *node = hashchain_bucket(table, i), *next; node; node = next) {
            next = node->next;
            release(node);
        }
    }
    mem_free(table->buckets);
    *table = (struct hashchain){ 0 };
}

/* The cursor counts with its bits reversed, as in Redis's SCAN. The buckets into which one bucket
 * splits when the table grows are then adjacent, so none is skipped. */
struct hashchain_node *hashchain_step(const struct hashchain *table, uint64_t *cursor)
{
    if (table->count == 0) {
        *cursor = 0;
        return NULL;
    }
    struct hashchain_node *first = hashchain_bucket(table, *cursor);
    uint64_t bit = count_chains(table) / 2;
    *cursor &= count_chains(table) - 1;
    for (; *cursor & bit; bit /= 2) {
        *cursor ^= bit;
    }
    *cursor |= bit;
    return first;
}
