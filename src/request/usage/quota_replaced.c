/* See quota_replaced.h. */
#include "request/usage/quota_replaced.h"

#include "store/txn/txn_table.h"

/* Few notes are summed for each upload. The sums of more are used for a while, so that summing
 * takes a few percent of one core. */
enum { FEW_NOTES = 256, REUSE_US_PER_NOTE = 20, REUSE_US_MAX = 10 * 1000 * 1000 };

/* Returns the number of notes. One that cannot be read counts as empty. */
static uint64_t add_notes(struct quota_list *list, struct store_replica *store)
{
    uint64_t count = 0;
    LIST_FOR(link, &store_replica_txns(store)->notes)
    {
        const struct large_item *note = container_of(link, struct large_item, link);
        struct span key;
        uint64_t bytes;
        struct err err;
        count++;
        if (store_large_usage(store, note, &key, &bytes, &err) != 0 || key.size == 0) {
            continue;
        }
        for (const struct quota_item *at = quota_list_find(list, key); at; at = at->parent) {
            list->items[at - list->items].replaced_bytes += bytes;
        }
    }
    return count;
}

static void update_sums(struct requests *requests)
{
    struct quota_list *list = requests->quotas;
    const struct groups *groups = requests->host.groups;
    uint64_t now_us = env_now_us(requests->host.env), count = 0;
    if (now_us < list->replaced_until_us) {
        return;
    }
    for (size_t i = 0; i < list->count; i++) {
        list->items[i].replaced_bytes = 0;
    }
    for (size_t i = 1; i < groups->count; i++) {
        count += groups->replicas[i] ? add_notes(list, replica_store(groups->replicas[i])) : 0;
    }
    uint64_t reuse_us = count > FEW_NOTES ? count * REUSE_US_PER_NOTE : 0;
    list->replaced_until_us = now_us + (reuse_us < REUSE_US_MAX ? reuse_us : REUSE_US_MAX);
}

const struct quota_item *quota_replaced_find_excess(struct requests *requests, struct span key)
{
    const struct quota_item *item = quota_list_find(requests->quotas, key);
    if (item) {
        update_sums(requests);
    }
    while (item && item->replaced_bytes / 2 <= item->quota.max_bytes) {
        item = item->parent;
    }
    return item;
}
