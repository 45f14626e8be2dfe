/* The world's part in runs with the workload `indexes`. It damages stored indexes, and checks that:
 *
 *   X2  a node finds no index damaged unless something was;
 *   X3  at the end, every replica has every index, with exactly the entries of its records, and
 *       nothing is left of other indexes;
 *   X4  the scrub finds an entry that is missing or wrong, and the index is rebuilt.
 *
 * Until that scrub, a lookup may miss the entry's record. So entries are damaged only after the
 * clients have ended. Before that, damage strikes the states of indexes, and records. */
#include "sim/world/world_private.h"

#include "base/check.h"
#include "store/index/index_private.h"

enum { BUILT_MAX_US = 20 * SECOND_US, SCRUBBED_PERCENT = 30, STATES_DAMAGED_PERCENT = 5 };

static struct store *store_of(const struct world_node *node)
{
    return node->server ? server_node(node->server)->store : NULL;
}

/* Returns a complete build that has entries, or NULL. */
static const struct replica_index *draw_build(struct world *world, struct store *store,
                                              uint32_t *group)
{
    const struct replica_index *drawn = NULL;
    uint64_t seen = 0;
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        for (size_t i = 0; replica->indexes && i < store->indexes->count; i++) {
            const struct replica_index *build = &replica->indexes[i];
            if (build->is_ready && build->size.entries > 0 && !replica->is_damaged &&
                random_one_in(&world->nemesis, ++seen)) {
                drawn = build;
                *group = replica->group;
            }
        }
    }
    return drawn;
}

void world_strike_index(struct world *world)
{
    struct store *store = store_of(&world->nodes[world->victim]);
    uint32_t group;
    MDB_txn *txn;
    const struct replica_index *build =
        store && random_percent(&world->nemesis, STATES_DAMAGED_PERCENT)
            ? draw_build(world, store, &group)
            : NULL;
    if (build && mdb_txn_begin(store->env, NULL, 0, &txn) == 0) {
        LOG_INFO(&world->logger, "world: the state of an index of group %u is damaged", group);
        (void)index_state_write(txn, store->meta, build->number, NULL); /* the map may be full */
        (void)mdb_txn_commit(txn);
        world->is_index_damaged = true;
    }
}

void world_watch_indexes(struct world *world, struct world_node *node)
{
    const struct store *store = store_of(node);
    bool may_be_damaged =
        node->number == world->victim && (world->is_index_damaged || world->workload.is_rotten);
    if (store && store_indexes_damages(store) > 0 && !may_be_damaged) { /* X2 */
        checker_fail(&world->checker, "indexes: %s has found damage where there is none",
                     node->name);
    }
}

/* --- The end */

/* Returns how many records have the prefix, or SIZE_MAX if one of them lacks its entry. */
static size_t count_indexed(MDB_txn *txn, const struct store_replica *replica, size_t position)
{
    struct store_index *index = replica->store->indexes->slots[position].index;
    MDB_cursor *records, *entries;
    MDB_val key, value;
    size_t count = 0;
    CHECK(mdb_cursor_open(txn, replica->dbi, &records) == 0 &&
          mdb_cursor_open(txn, replica->store->indexes->dbi, &entries) == 0);
    while (count != SIZE_MAX && mdb_cursor_get(records, &key, &value, MDB_NEXT) == 0) {
        uint8_t bytes[INDEX_NODE_BYTES];
        struct record record;
        if (!span_has_prefix(span_of_val(key), index->definition.prefix)) {
            continue;
        }
        count++;
        if (record_unpack_checked(span_of_val(key), span_of_val(value), &record, NULL, NULL) != 0) {
            continue; /* it has rotted since it was indexed */
        }
        struct index_item item =
            index_item_of(&index->loop_encoder, span_of_val(key), &record, bytes);
        count = index_item_find(entries, replica->indexes[position].number, &item) == 0 ? count
                                                                                        : SIZE_MAX;
    }
    mdb_cursor_close(records);
    mdb_cursor_close(entries);
    return count;
}

static bool is_exact(const struct store *store)
{
    MDB_txn *txn;
    MDB_stat stat;
    size_t total = 0;
    bool is_complete = true;
    CHECK(mdb_txn_begin(store->env, NULL, MDB_RDONLY, &txn) == 0);
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        for (size_t i = 0; replica->indexes && i < store->indexes->count; i++) {
            size_t count = count_indexed(txn, replica, i);
            is_complete = is_complete && count != SIZE_MAX;
            total += count;
        }
    }
    CHECK(mdb_stat(txn, store->indexes->dbi, &stat) == 0);
    mdb_txn_abort(txn);
    return is_complete && stat.ms_entries == total;
}

static bool is_built(const struct node *node)
{
    const struct store *store = node->store;
    size_t count = node->requests.indexes ? node->requests.indexes->count : 0;
    bool is_idle = store_indexes_count(store) == count && !store->indexes->job &&
                   store->indexes->garbage_count == 0 && !store_is_flushing(store);
    for (size_t i = 0; is_idle && i < count; i++) {
        struct index_progress progress = store_index_progress(store, i);
        is_idle = progress.ready == progress.replicas;
    }
    return is_idle;
}

/* Whether the scrub has yet to notice a state that was damaged. */
static bool has_invalid_state(const struct store *store)
{
    MDB_txn *txn;
    bool is_found = false;
    CHECK(mdb_txn_begin(store->env, NULL, MDB_RDONLY, &txn) == 0);
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        for (size_t i = 0; replica->indexes && i < store->indexes->count; i++) {
            struct index_state state;
            is_found |= index_state_read(txn, store->meta, replica->indexes[i].number, &state) != 0;
        }
    }
    mdb_txn_abort(txn);
    return is_found;
}

static bool are_built(struct world *world)
{
    for (uint32_t i = 0; i < world->node_count; i++) {
        if (!store_of(&world->nodes[i]) || !is_built(server_node(world->nodes[i].server))) {
            return false;
        }
    }
    return !world->is_index_damaged || !has_invalid_state(store_of(&world->nodes[world->victim]));
}

static void expect_exact(struct world *world, const char *when)
{
    uint64_t bound_us =
        BUILT_MAX_US + world_images_max_us(world) + 2000ULL * world->scrub_interval_ms;
    if (!world_run_until(world, world->schedule.now_us + bound_us, are_built)) {
        checker_fail(&world->checker, "indexes: they are not built %s", when);
    }
    for (uint32_t i = 0; i < world->node_count && world->report->violations == 0; i++) {
        if (!is_exact(store_of(&world->nodes[i]))) {
            checker_fail(&world->checker, "indexes: those of %s differ from the records %s",
                         world->nodes[i].name, when);
        }
    }
}

/* Removes a build's first item, and may put it back with another entry. */
static void damage_entry(struct world *world, struct store *store, uint32_t number)
{
    struct index_key room, wrong;
    uint8_t copy[2 * LIMIT_KEY_BYTES];
    MDB_val key = index_key_of(&room, number, span_of(NULL, 0)), value;
    MDB_txn *txn;
    MDB_cursor *cursor;
    CHECK(mdb_txn_begin(store->env, NULL, 0, &txn) == 0 &&
          mdb_cursor_open(txn, store->indexes->dbi, &cursor) == 0 &&
          mdb_cursor_get(cursor, &key, &value, MDB_SET_RANGE) == 0);
    key.mv_data = memcpy(wrong.bytes, key.mv_data, key.mv_size);
    value.mv_data = memcpy(copy, value.mv_data, value.mv_size);
    wrong.bytes[INDEX_NUMBER_BYTES] ^= 0x10;
    CHECK(mdb_cursor_del(cursor, 0) == 0);
    if (random_percent(&world->nemesis, 50)) {
        CHECK(mdb_cursor_put(cursor, &key, &value, 0) == 0);
    }
    CHECK(mdb_txn_commit(txn) == 0);
}

static bool is_damage_found(struct world *world)
{
    return is_exact(store_of(&world->nodes[world->victim]));
}

void world_judge_indexes(struct world *world)
{
    struct world_node *victim = &world->nodes[world->victim];
    uint32_t group;
    expect_exact(world, "at the end"); /* X3 */
    const struct replica_index *build =
        world->report->violations == 0 && random_percent(&world->nemesis, SCRUBBED_PERCENT)
            ? draw_build(world, store_of(victim), &group)
            : NULL;
    if (!build) {
        return;
    }
    LOG_INFO(&world->logger, "world: an entry of an index of group %u is damaged", group);
    damage_entry(world, store_of(victim), build->number);
    world->is_index_damaged = true;
    uint64_t end_us = world->schedule.now_us + BUILT_MAX_US + 2000ULL * world->scrub_interval_ms;
    while (world->report->violations == 0 && world->schedule.now_us < end_us &&
           !is_damage_found(world)) {
        scrub_hurry(server_node(victim->server)->scrub, group);
        world_run_until(world, world->schedule.now_us + SECOND_US, NULL);
    }
    expect_exact(world, "after an entry was damaged"); /* X4 */
}
