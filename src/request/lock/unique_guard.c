/* See unique_guard.h. */
#include "request/lock/unique_guard.h"

#include "base/batch.h"
#include "base/check.h"
#include "query/index_definition.h"
#include "request/request_private.h"

struct guard {
    const struct index_list *list;
    bool is_behind;
    size_t count;
    struct span prefixes[LIMIT_INDEXES]; /* of the unique indexes that the part does not name */
};

static bool names(struct span declaration, uint64_t id)
{
    for (size_t at = 8; at < declaration.size; at += 8) {
        if (get_u64(declaration.data + at) == id) {
            return true;
        }
    }
    return false;
}

static bool read_declaration(void *ctx, const struct batch_item *item)
{
    struct guard *guard = ctx;
    const struct index_list *list = guard->list;
    if (item->condition != BATCH_IF_LOCKED || item->expected.size == 0) {
        return false;
    }
    guard->is_behind = get_u64(item->expected.data) > (list ? list->version : 0);
    for (size_t i = 0; list && list->newest_unique != 0 && i < list->count; i++) {
        if (list->items[i].is_unique && !names(item->expected, list->items[i].id)) {
            CHECK(guard->count < LIMIT_INDEXES);
            guard->prefixes[guard->count++] = list->items[i].prefix;
        }
    }
    return true;
}

static bool is_unchecked_put(void *ctx, const struct batch_item *item)
{
    const struct guard *guard = ctx;
    for (size_t i = 0; item->kind == BATCH_PUT && i < guard->count; i++) {
        if (span_has_prefix(item->key, guard->prefixes[i])) {
            return true;
        }
    }
    return false;
}

bool unique_guard_refuses(const struct index_list *list, struct store_replica *store,
                          const struct command *command)
{
    struct guard guard;
    guard.list = list;
    guard.is_behind = false;
    guard.count = 0;
    store_txn_find_item(store, command, read_declaration, &guard);
    return guard.is_behind ||
           (guard.count > 0 && store_txn_find_item(store, command, is_unchecked_put, &guard));
}
