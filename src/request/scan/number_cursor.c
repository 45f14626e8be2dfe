/* Reads the numbered keys of a scan; see number_cursor.h.
 *
 * I1: It returns the records that the scan's store cursors would return for these keys. */
#include "request/scan/number_cursor.h"

#include "store/history/store_history.h"
#include "store/snapshot/store_snapshot.h"

struct number_cursor {
    struct request *request;
    const Cairn__V1__ScanRequest *asked;
    struct store_snapshot *snapshot;
    struct key_number_walk walk;
    struct store_replica *replicas[]; /* by partition; NULL if it is not read here */
};

struct number_cursor *number_cursor_new(struct request *request,
                                        const Cairn__V1__ScanRequest *asked,
                                        const struct key_numbers *numbers,
                                        struct store_snapshot *snapshot)
{
    size_t count = request->host->groups->topology->partition_count;
    struct number_cursor *cursor =
        request_try_alloc(request, sizeof *cursor + count * sizeof(struct store_replica *));
    if (cursor) {
        cursor->request = request;
        cursor->asked = asked;
        cursor->snapshot = snapshot;
        key_number_walk_init(&cursor->walk, numbers, span_of(asked->from.data, asked->from.len),
                             span_of(asked->to.data, asked->to.len), asked->reverse);
    }
    return cursor;
}

void number_cursor_add(struct number_cursor *cursor, uint32_t group, struct store_replica *replica)
{
    const struct topology *topology = cursor->request->host->groups->topology;
    cursor->replicas[topology_find_group(topology, group) - topology->partitions] = replica;
}

/* I1. Returns as store_get does. */
static int look_up(const struct number_cursor *cursor, struct store_replica *replica,
                   struct span key, struct record *record, struct err *err)
{
    const Cairn__V1__ScanRequest *asked = cursor->asked;
    if (cursor->snapshot) {
        return store_snapshot_get(cursor->snapshot, replica, key, record, err);
    }
    if (asked->consistency == CAIRN__V1__CONSISTENCY__PAST) {
        uint64_t time = asked->max_staleness_ms;
        bool wants_value = !asked->keys_only && !asked->meta_only;
        return store_history_excludes(replica, key, time)
                   ? ERR_NOT_FOUND
                   : store_history_get(replica, key, time, wants_value, record, err);
    }
    bool is_hidden = asked->consistency == CAIRN__V1__CONSISTENCY__STALE &&
                     store_is_due(replica, key, cursor->request->started_us);
    return is_hidden ? ERR_NOT_FOUND : store_get(replica, key, record, err);
}

/* A key has missed. Notes what the following ones will miss. */
static void fetch_ahead(struct number_cursor *cursor, const struct topology *topology)
{
    enum { AHEAD_KEYS = 512 };
    struct span next;
    for (size_t i = 0; i < AHEAD_KEYS && key_number_walk_next(&cursor->walk, &next); i++) {
        struct store_replica *replica = cursor->replicas[topology_locate(topology, next)];
        if (replica) {
            store_fetch_key(replica, next);
        }
    }
}

int number_cursor_next(struct number_cursor *cursor, struct span *key, struct record *record,
                       struct err *err)
{
    const struct topology *topology = cursor->request->host->groups->topology;
    struct span next;
    while (key_number_walk_next(&cursor->walk, &next)) {
        struct store_replica *replica = cursor->replicas[topology_locate(topology, next)];
        int status = replica ? look_up(cursor, replica, next, record, err) : ERR_NOT_FOUND;
        if (status == ERR_NOT_FOUND) {
            continue;
        }
        if (status == ERR_COLD) {
            fetch_ahead(cursor, topology);
        }
        if (status != 0) {
            return status;
        }
        uint8_t *copy = arena_try_alloc(&cursor->request->arena, next.size);
        if (!copy) {
            return err_set(err, ERR_NO_MEMORY, "no memory for a scan");
        }
        *key = span_of(memcpy(copy, next.data, next.size), next.size);
        return 1;
    }
    return 0;
}
