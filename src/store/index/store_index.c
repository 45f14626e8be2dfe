/* The definitions, each replica's builds, and the overlays; see index_private.h.
 *
 * Applying a write removes no entry, so a put still need not read the old record. The writes of
 * every interface, and those of undo, expiry and restore, all pass through this one place. A write
 * finds the indexes of its key by a binary search of the prefixes. So do a scan, and the check of a
 * commit's declaration. */
#include "store/index/index_private.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/hash.h"
#include "store/index/index_heads.h"
#include "store/store_dry.h"

/* Passing over so many entries takes about as long as the rest of a lookup. */
enum { STALE_ENTRIES_MAX = 1024 };

/* --- Definitions */

static uint64_t fingerprint(const struct index_definition *definition)
{
    uint64_t hash = hash_key(hash_u64(definition->id) + INDEX_ENTRY_FORMAT, definition->prefix);
    for (uint32_t i = 0; i < definition->field_count; i++) {
        const struct query_field *field = &definition->fields[i];
        const uint32_t numbers[] = { field->source, field->type, field->segment, field->size,
                                     field->scale };
        hash = hash_key(hash_key(hash, span_of(numbers, sizeof numbers)), field->path);
    }
    return definition->is_unique ? hash_u64(hash) : hash; /* a state of 0.3.0 has no mirror */
}

static struct span copy_span(struct buf *room, struct span span)
{
    buf_append_span(room, span);
    return span_of(room->data + room->size - span.size, span.size);
}

static struct store_index *store_index_new(const struct index_definition *definition)
{
    size_t size = definition->prefix.size;
    for (uint32_t i = 0; i < definition->field_count; i++) {
        size += definition->fields[i].path.size;
    }
    struct store_index *index = mem_zalloc(sizeof *index + size);
    struct buf room = { index->bytes, 0, size };
    index->refs = 1;
    index->fingerprint = fingerprint(definition);
    index->definition = *definition;
    index->definition.prefix = copy_span(&room, definition->prefix);
    for (uint32_t i = 0; i < definition->field_count; i++) {
        index->definition.fields[i].path = copy_span(&room, definition->fields[i].path);
    }
    index_encoder_init(&index->loop_encoder, &index->definition);
    index_encoder_init(&index->flush_encoder, &index->definition);
    return index;
}

struct store_index *store_index_ref(struct store_index *index)
{
    index->refs++;
    return index;
}

void store_index_unref(struct store_index *index)
{
    if (index && --index->refs == 0) {
        index_encoder_fini(&index->loop_encoder);
        index_encoder_fini(&index->flush_encoder);
        mem_free(index);
    }
}

/* Whether the overlay, which may be NULL, has a key with the index's prefix. */
static bool store_index_meets(const struct store_index *index, const struct overlay *records)
{
    struct span prefix = index->definition.prefix;
    const struct overlay_node *first =
        prefix.size > 0 ? overlay_at_or_after(records, prefix) : overlay_first(records);
    return first && span_has_prefix(overlay_key(first), prefix);
}

/* --- Builds */

static void give_up(struct store_indexes *indexes, uint32_t number)
{
    if (indexes->garbage_count == indexes->garbage_capacity) {
        indexes->garbage_capacity = 2 * indexes->garbage_capacity + 16;
        indexes->garbage =
            mem_realloc(indexes->garbage, indexes->garbage_capacity * sizeof *indexes->garbage);
    }
    indexes->garbage[indexes->garbage_count++] = number;
}

static struct replica_index begin_build(struct store_replica *replica,
                                        const struct store_index *index)
{
    struct store_indexes *indexes = replica->store->indexes;
    struct replica_index build = { .number = ++indexes->last_number };
    /* X2. A flush that is under way does not know the build, even if it has no key for it. */
    build.covered_after =
        store_index_meets(index, replica->active) ? replica->applied : replica->frozen_applied;
    indexes->has_builds = true;
    return build;
}

/* X1 */
static struct replica_index claim_build(struct store_replica *replica,
                                        const struct store_index *index)
{
    struct store_indexes *indexes = replica->store->indexes;
    struct store_name name = store_replica_name(replica);
    struct index_found wanted = { .name = name, .fingerprint = index->fingerprint };
    size_t i = 0;
    for (size_t end = indexes->found_count; i < end;) {
        size_t middle = (i + end) / 2;
        bool is_before = index_found_compare(&indexes->found[middle], &wanted) < 0;
        i = is_before ? middle + 1 : i;
        end = is_before ? end : middle;
    }
    for (; i < indexes->found_count && index_found_compare(&indexes->found[i], &wanted) == 0; i++) {
        struct index_found *found = &indexes->found[i];
        if (!found->is_claimed && store_name_equal(&found->name, &name) &&
            found->applied == replica->flushed) {
            found->is_claimed = true;
            indexes->has_builds |= !found->is_complete;
            return (struct replica_index){ .number = found->number,
                                           .is_ready = found->is_complete,
                                           .size = found->size };
        }
    }
    return begin_build(replica, index);
}

void store_indexes_drop_unclaimed(struct store_indexes *indexes)
{
    for (size_t i = 0; i < indexes->found_count; i++) {
        if (!indexes->found[i].is_claimed) {
            give_up(indexes, indexes->found[i].number);
        }
    }
    mem_free(indexes->found);
    indexes->found = NULL;
    indexes->found_count = 0;
}

void store_indexes_attach(struct store_replica *replica)
{
    const struct store_indexes *indexes = replica->store->indexes;
    CHECK(!replica->indexes && !replica->active && !replica->frozen);
    if (replica->group == 0 || indexes->count == 0) {
        return;
    }
    replica->indexes = mem_alloc(indexes->count * sizeof *replica->indexes);
    for (size_t i = 0; i < indexes->count; i++) {
        replica->indexes[i] = claim_build(replica, indexes->slots[i].index);
    }
}

void store_indexes_detach(struct store_replica *replica)
{
    struct store_indexes *indexes = replica->store->indexes;
    for (size_t i = 0; replica->indexes && i < indexes->count; i++) {
        give_up(indexes, replica->indexes[i].number);
    }
    mem_free(replica->indexes);
    replica->indexes = NULL;
}

size_t store_index_find_build(const struct store_replica *replica, uint32_t number)
{
    for (size_t i = 0; replica->indexes && i < replica->store->indexes->count; i++) {
        if (replica->indexes[i].number == number) {
            return i;
        }
    }
    return SIZE_MAX;
}

void store_index_rebuild(struct store_replica *replica, size_t position, const char *damage)
{
    struct store_indexes *indexes = replica->store->indexes;
    const struct store_index *index = indexes->slots[position].index;
    if (damage) {
        indexes->damages++;
        LOG_WARN(replica->store->logger,
                 "event=index_damaged part=%u index=%" PRIu64 " %s; the node rebuilds the index",
                 replica->group, index->definition.id, damage);
    }
    give_up(indexes, replica->indexes[position].number);
    replica->indexes[position] = begin_build(replica, index);
}

void store_indexes_rebuild_all(struct store_replica *replica, size_t position, const char *damage)
{
    struct store *store = replica->store;
    store->indexes->damages++;
    LOG_WARN(store->logger,
             "event=index_damaged part=%u index=%" PRIu64 " %s; the node rebuilds all its indexes",
             replica->group, store->indexes->slots[position].index->definition.id, damage);
    store_indexes_drop_unclaimed(store->indexes);
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *each = container_of(link, struct store_replica, link);
        for (size_t i = 0; each->indexes && i < store->indexes->count; i++) {
            store_index_rebuild(each, i, NULL);
        }
    }
    give_up(store->indexes, INDEX_SWEEP);
}

/* --- Changing the definitions. `origins` has the old position of each new slot, or SIZE_MAX. */

static void redefine_replica(struct store_replica *replica, const struct index_slot *slots,
                             const size_t *origins, size_t count)
{
    struct store_indexes *indexes = replica->store->indexes;
    struct replica_index *builds = count > 0 ? mem_alloc(count * sizeof *builds) : NULL;
    for (size_t i = 0; i < count; i++) {
        if (origins[i] == SIZE_MAX) {
            builds[i] = begin_build(replica, slots[i].index);
        } else {
            builds[i] = replica->indexes[origins[i]];
            replica->indexes[origins[i]].number = 0;
        }
    }
    for (size_t i = 0; i < indexes->count; i++) {
        if (replica->indexes[i].number != 0) {
            give_up(indexes, replica->indexes[i].number);
        }
    }
    mem_free(replica->indexes);
    replica->indexes = builds;
}

/* Both lists ascend by id, so a search continues at *from, where the last one has ended. */
static size_t find_slot(const struct store_indexes *indexes, const struct index_definition *wanted,
                        size_t *from)
{
    while (*from < indexes->count && indexes->slots[*from].index->definition.id < wanted->id) {
        ++*from;
    }
    return *from < indexes->count && indexes->slots[*from].index->fingerprint == fingerprint(wanted)
               ? *from
               : SIZE_MAX;
}

static void free_slots(struct store_indexes *indexes)
{
    for (size_t i = 0; i < indexes->count; i++) {
        store_index_unref(indexes->slots[i].index);
    }
    mem_free(indexes->slots);
    index_list_unref(indexes->list);
}

void store_indexes_define(struct store *store, struct index_list *list)
{
    struct store_indexes *indexes = store->indexes;
    size_t count = list ? list->count : 0;
    struct index_slot *slots = mem_alloc((count + 1) * sizeof *slots);
    size_t *origins = mem_alloc((count + 1) * sizeof *origins);
    for (size_t i = 0, from = 0; i < count; i++) {
        origins[i] = find_slot(indexes, &list->items[i], &from);
        if (origins[i] == SIZE_MAX) {
            slots[i] = (struct index_slot){ .index = store_index_new(&list->items[i]) };
        } else {
            slots[i] = indexes->slots[origins[i]];
            store_index_ref(slots[i].index);
        }
    }
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        if (replica->group != 0) {
            redefine_replica(replica, slots, origins, count);
        }
    }
    mem_free(origins);
    list = list ? index_list_ref(list) : NULL;
    free_slots(indexes);
    indexes->list = list;
    indexes->slots = slots;
    indexes->count = count;
}

/* --- Opening and closing */

int store_indexes_open(struct store *store, MDB_txn *txn)
{
    store->indexes = MEM_NEW(struct store_indexes);
    int rc = store_open_database(store, txn, "index", &store->indexes->dbi);
    rc = rc == 0 ? store_open_database(store, txn, "mirror", &store->indexes->mirror) : rc;
    if (rc != 0 || store->meta == STORE_DRY_MISSING) {
        return rc;
    }
    return index_states_load(txn, store->meta, store->indexes);
}

void store_indexes_close(struct store *store)
{
    struct store_indexes *indexes = store->indexes;
    if (!indexes) {
        return;
    }
    free_slots(indexes);
    generation_free(indexes->active);
    generation_free(indexes->frozen);
    mem_free(indexes->found);
    mem_free(indexes->garbage);
    index_heads_free(indexes->heads);
    mem_free(indexes);
}

/* --- The overlays. A node's `version` is the size of its entry, and its `index` that of the log
 * entry which wrote the record. Its value is one byte for index_flush.c, which is 0 at first. */

struct index_item index_node_split(const struct overlay_node *node)
{
    struct span bytes = overlay_key(node);
    size_t size = overlay_entry(node)->version;
    return (struct index_item){ bytes, span_of(bytes.data, size),
                                span_of(bytes.data + size + 1, bytes.size - size - 1) };
}

bool index_node_is_current(const struct overlay_node *node, const struct overlay *records)
{
    const struct overlay_node *record = overlay_find(records, index_node_split(node).key);
    CHECK(record);
    return overlay_entry(record)->index == overlay_entry(node)->index;
}

/* Returns false if out of memory. */
static bool add_node(struct store_indexes *indexes, struct replica_index *build, struct span key,
                     const struct overlay_entry *entry)
{
    static const struct attributes none;
    struct overlay_place place;
    build->active = build->active ? build->active : overlay_new(indexes->active);
    if (!build->active) {
        return false;
    }
    overlay_seek(build->active, key, &place);
    if (!place.node && !overlay_reserve(build->active, &place, key, 1)) {
        return false;
    }
    overlay_set(build->active,
                place.node ? place.node : overlay_insert(build->active, &place, key, 1), entry,
                &none);
    return true;
}

/* The overlays have their own arena, because applying has reserved the room in that of the records.
 * Their size counts toward flushes and admission all the same. Not inlined, so that a write outside
 * all prefixes does not set up its frame. */
__attribute__((noinline)) static void add_record(struct store_replica *replica, size_t position,
                                                 const struct overlay_node *node)
{
    struct store *store = replica->store;
    struct store_indexes *indexes = store->indexes;
    struct store_index *index = indexes->slots[position].index;
    struct span key = overlay_key(node);
    struct record record;
    uint8_t bytes[INDEX_NODE_BYTES];
    if (overlay_entry(node)->is_deleted) {
        return;
    }
    overlay_record(node, &record);
    struct index_item item = index_item_of(&index->loop_encoder, key, &record, bytes);
    struct overlay_entry entry = { .value = span_of("", 1),
                                   .version = item.entry.size,
                                   .index = overlay_entry(node)->index };
    if (!indexes->active) {
        indexes->active = generation_new(env_gate(store->config.env, MEM_STORE));
    }
    uint64_t before = indexes->active ? indexes->active->bytes : 0;
    if (!indexes->active || !add_node(indexes, &replica->indexes[position], item.bytes, &entry)) {
        store_index_rebuild(replica, position, NULL);
        replica->indexes[position].covered_after = entry.index; /* `applied` is not that far yet */
        return;
    }
    store->active->bytes += indexes->active->bytes - before;
}

void store_indexes_note(struct store_replica *replica, struct span key,
                        const struct overlay_node *node)
{
    const struct index_list *list = replica->store->indexes->list;
    for (size_t i = index_list_first(list, key); i != INDEX_NONE; i = list->enclosing[i]) {
        replica->indexes[i].has_active_keys = true;
        replica->store->indexes->slots[i].has_active_keys = true;
        add_record(replica, i, node);
    }
}

static void pass_build(struct replica_index *build, bool is_freezing)
{
    build->frozen = is_freezing ? build->active : NULL;
    build->active = is_freezing ? NULL : build->active;
    build->has_frozen_keys = is_freezing && build->has_active_keys;
    build->has_active_keys &= !is_freezing;
}

/* Makes the active overlays the frozen ones, or else drops the frozen ones. */
static void pass_overlays(struct store *store, bool is_freezing)
{
    for (size_t i = 0; i < store->indexes->count; i++) {
        struct index_slot *slot = &store->indexes->slots[i];
        if (!(is_freezing ? slot->has_active_keys : slot->has_frozen_keys)) {
            continue;
        }
        slot->has_frozen_keys = is_freezing;
        slot->has_active_keys &= !is_freezing;
        LIST_FOR(link, &store->replicas)
        {
            struct store_replica *replica = container_of(link, struct store_replica, link);
            if (replica->indexes) {
                pass_build(&replica->indexes[i], is_freezing);
            }
        }
    }
}

void store_indexes_freeze(struct store *store)
{
    struct store_indexes *indexes = store->indexes;
    CHECK(!indexes->frozen);
    pass_overlays(store, true);
    indexes->frozen = indexes->active;
    indexes->active = NULL;
}

void store_indexes_drop_frozen(struct store *store)
{
    struct store_indexes *indexes = store->indexes;
    pass_overlays(store, false);
    generation_free(indexes->frozen);
    indexes->frozen = NULL;
    indexes->wants_flush = false;
}

void store_indexes_note_stale(struct store *store, size_t count)
{
    store->indexes->wants_flush |= count > STALE_ENTRIES_MAX;
}

bool store_indexes_want_flush(const struct store *store)
{
    return store->indexes->wants_flush;
}

/* --- Reports */

size_t store_indexes_count(const struct store *store)
{
    return store->indexes->count;
}

struct index_progress store_index_progress(const struct store *store, size_t position)
{
    CHECK(position < store->indexes->count);
    struct index_progress progress = { .id = store->indexes->slots[position].index->definition.id };
    LIST_FOR(link, &store->replicas)
    {
        const struct store_replica *replica = container_of(link, struct store_replica, link);
        if (replica->indexes) {
            const struct replica_index *build = &replica->indexes[position];
            progress.replicas++;
            progress.ready += build->is_ready;
            progress.entries += build->size.entries;
            progress.bytes += build->size.bytes;
        }
    }
    return progress;
}

uint64_t store_index_bytes(const struct store_replica *replica, size_t position,
                           struct span *prefix)
{
    CHECK(position < replica->store->indexes->count);
    *prefix = replica->store->indexes->slots[position].index->definition.prefix;
    return replica->indexes ? replica->indexes[position].size.bytes : 0;
}

void store_indexes_limit(struct store *store, bool (*is_refused)(void *ctx, struct span prefix),
                         void *ctx)
{
    store->indexes->is_refused = is_refused;
    store->indexes->refusal_ctx = ctx;
}

int store_indexes_trouble(const struct store *store)
{
    return store->indexes->trouble;
}

uint64_t store_indexes_damages(const struct store *store)
{
    return store->indexes->damages;
}
