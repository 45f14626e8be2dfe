/* Finds a query's candidates; see store_index.h.
 *
 * Each range is walked in each layer by itself, because only the union of their keys matters. A
 * read snapshot adds the keys whose old records it has saved, and their entries are ignored.
 *
 * A lookup that reduces reads and judges the records as it goes. One table of the first N serves
 * all layers and replicas. A record behind its bound lets the walk skip the entries that sort after
 * it, so most partitions cost one record.
 *
 *   the program has                           the lookup reads
 *   =, IN or IS NULL on leading fields        those entries; many equal ones come page by page
 *   a range on the next field                 that range
 *   an order by the next fields, a count N    each range in order, until a record is behind the Nth
 *   only minima or maxima of the next field   the first matching record of each range
 *
 * Records that tie in the fields that the index orders are all read, unless these fields are the
 * whole order. A lookup does not read the records outside its ranges, so it cannot report their
 * invalid members.
 *
 * Beside its own range, a lookup must read the classes that it cannot judge, such as undecided
 * values. They are usually empty. So each replica remembers which classes of the first field were
 * empty, and that the index's state was valid. A lookup of one value then costs one seek in LMDB
 * per partition.
 *
 * A queue's claimed rows leave outdated entries at the front of `status = 'open'` until the next
 * flush. A page that passes over more than 1,024 of them therefore makes the node flush. */
#include "store/index/index_private.h"

#include <stdlib.h>

#include "base/check.h"
#include "query/query_top.h"

enum {
    STEPS_PER_KEY = 8,    /* of keys_max: seeks, stale entries and long values */
    BYTES_PER_STEP = 256, /* of JSON */
};

/* What a walk can leave out after a record. */
struct skip {
    enum { SKIP_NOTHING, SKIP_KEYS, SKIP_CLASS, SKIP_RANGE } kind;
    size_t size; /* for SKIP_CLASS: the bytes of the entry up to the class, including it */
};

struct run {
    size_t count;
    struct span last;
};

struct search {
    struct index_lookup *lookup;
    struct mem_gate *gate;
    struct err *err;
    bool reduces, is_reverse;
    bool is_damaged;     /* the index is, and not a record */
    size_t keys, read;   /* considered; records read */
    struct span horizon; /* the last key of this lookup; empty: there is no such limit */
    struct query_row row;
    struct query_top top;
    /* Of the replica. */
    struct store_replica *replica;
    struct index_memo *memo;
    const struct overlay *saved[STORE_SNAPSHOTS_MAX];
    unsigned saved_count;
};

int index_lookup_read(const struct index_lookup *lookup, const struct index_candidate *candidate,
                      struct record *out, struct err *err)
{
    struct store_replica *replica = candidate->replica;
    if (lookup->hidden_us != 0 && store_is_due(replica, candidate->key, lookup->hidden_us)) {
        return ERR_NOT_FOUND;
    }
    return lookup->snapshot
               ? store_snapshot_get(lookup->snapshot, replica, candidate->key, out, err)
               : store_get(replica, candidate->key, out, err);
}

void index_lookup_fini(struct index_lookup *lookup)
{
    mem_free(lookup->candidates);
    lookup->candidates = NULL;
}

/* --- Single keys */

/* Counts a step, and `keys` more keys. */
static int spend(struct search *search, size_t keys)
{
    struct index_lookup *lookup = search->lookup;
    search->keys += keys;
    lookup->steps++;
    return search->keys > lookup->keys_max || lookup->steps > STEPS_PER_KEY * lookup->keys_max
               ? ERR_LIMIT
               : 0;
}

static int add_candidate(struct search *search, struct span key, size_t value_size)
{
    struct index_lookup *lookup = search->lookup;
    if (lookup->count == lookup->capacity) {
        size_t capacity = mem_try_grow(search->gate, &lookup->candidates, lookup->capacity,
                                       lookup->count + 1, sizeof *lookup->candidates);
        if (capacity == 0) {
            return err_set(search->err, ERR_NO_MEMORY, "no memory for a scan");
        }
        lookup->capacity = capacity;
    }
    lookup->candidates[lookup->count++] =
        (struct index_candidate){ key, search->replica, value_size };
    return 0;
}

/* `column` of the order has put the record behind the bound. That says something about other
 * records only if the entry has the exact values of the columns up to that one. */
static struct skip skip_behind(const struct index_lookup *lookup, struct span entry,
                               uint32_t column)
{
    const struct index_match *match = lookup->match;
    bool is_by_key = column == lookup->program->order_count && column == match->order_count;
    struct span part = { 0 };
    if (column >= match->order_count && !is_by_key) {
        return (struct skip){ .kind = SKIP_NOTHING };
    }
    for (uint32_t i = 0; i <= column && i < match->order_count; i++) {
        part = index_part_find(entry, match->order_fields[i]);
        if (!index_part_is_exact(part)) {
            return (struct skip){ .kind = SKIP_NOTHING };
        }
    }
    if (is_by_key || match->order_fields[column] < match->bound_count) {
        return (struct skip){ .kind = is_by_key ? SKIP_KEYS : SKIP_RANGE };
    }
    return (struct skip){ SKIP_CLASS, (size_t)(part.data - entry.data) + 1 };
}

/* Returns whether a record that the program has converted stays a candidate. */
static bool rank(struct search *search, struct span key, struct span entry, bool is_match,
                 struct skip *skip)
{
    struct index_lookup *lookup = search->lookup;
    uint32_t displaced;
    if (lookup->program->top == 0) { /* the first match is the minimum or the maximum */
        if (is_match && index_part_is_exact(index_part_find(entry, lookup->match->bound_count))) {
            skip->kind = SKIP_RANGE;
        }
        return is_match;
    }
    uint32_t column = query_top_excluding_column(&search->top, key, search->row.values);
    if (column != UINT32_MAX) {
        *skip = skip_behind(lookup, entry, column);
        return false;
    }
    if (!is_match || !query_top_offer(&search->top, key, search->row.values,
                                      (uint32_t)lookup->count, &displaced)) {
        return false;
    }
    if (displaced != QUERY_NO_TAG) {
        lookup->candidates[displaced].replica = NULL;
    }
    return true;
}

/* `entry` is empty unless the key comes from an ordered range. */
static int consider(struct search *search, struct span key, struct span entry, struct skip *skip)
{
    struct index_lookup *lookup = search->lookup;
    struct record record;
    int status = spend(search, 1);
    if (status != 0 || !search->reduces) {
        return status != 0 ? status : add_candidate(search, key, 0);
    }
    status = index_lookup_read(lookup, &(struct index_candidate){ key, search->replica, 0 },
                               &record, search->err);
    if (status != 0) {
        return status == ERR_NOT_FOUND ? 0 : status;
    }
    enum query_verdict verdict = query_can_read(&record.attributes)
                                     ? query_row_judge(&search->row, key, record.value)
                                     : QUERY_UNDECIDED;
    search->read++;
    lookup->steps += 1 + record.value.size / BYTES_PER_STEP;
    if (verdict != QUERY_UNDECIDED && !rank(search, key, entry, verdict == QUERY_YES, skip)) {
        return 0;
    }
    bool is_sent = verdict == QUERY_UNDECIDED || lookup->program->top > 0;
    return add_candidate(search, key, is_sent ? record.value.size : 0);
}

static bool is_beyond(const struct search *search, struct span key)
{
    return (search->lookup->to.size > 0 && span_compare(key, search->lookup->to) >= 0) ||
           (search->horizon.size > 0 && span_compare(key, search->horizon) > 0);
}

/* Considers the next of some ascending keys. Too many of them end the lookup's range. */
static int extend_run(struct search *search, struct run *run, struct span key, struct span entry,
                      struct skip *skip)
{
    if (run->count > 0 && run->count == search->lookup->run_max) {
        search->horizon = run->last;
        return 0;
    }
    run->count++;
    run->last = key;
    return consider(search, key, entry, skip);
}

/* Whether one of the read snapshot's first `count` layers has the key. */
static bool is_saved(const struct search *search, struct span key, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        if (overlay_find(search->saved[i], key)) {
            return true;
        }
    }
    return false;
}

/* --- Walks */

static int walk_saved(struct search *search, unsigned layer)
{
    struct span from = search->lookup->from;
    const struct overlay_node *node = from.size > 0
                                          ? overlay_at_or_after(search->saved[layer], from)
                                          : overlay_first(search->saved[layer]);
    struct run run = { 0 };
    int status = 0;
    for (; node && status == 0 && !is_beyond(search, overlay_key(node));
         node = overlay_next(node)) {
        struct skip skip;
        if (overlay_entry(node)->is_deleted || is_saved(search, overlay_key(node), layer)) {
            status = spend(search, 0);
        } else {
            status = extend_run(search, &run, overlay_key(node), span_of(NULL, 0), &skip);
        }
    }
    return status;
}

/* Passes on a cursor's result. */
static int moved(struct search *search, int status)
{
    search->is_damaged |= status < 0 && status != ERR_COLD;
    return status;
}

/* Considers the keys of the cursor's run. Returns 0 or an error. */
static int walk_keys(struct search *search, struct index_cursor *cursor, bool is_ordered,
                     struct skip *skip)
{
    struct span entry = is_ordered ? cursor->entry : span_of(NULL, 0);
    struct run run = { 0 };
    int status = moved(search, index_cursor_seek_key(cursor, search->lookup->from));
    if (status == 0 || (status == 1 && is_beyond(search, cursor->key))) {
        return spend(search, 1); /* so all pages of a scan agree on whether the index is of use */
    }
    while (status == 1 && !is_beyond(search, cursor->key)) {
        bool is_current = index_cursor_is_current(cursor);
        search->lookup->stale += !is_current;
        if (!is_current || is_saved(search, cursor->key, search->saved_count)) {
            status = spend(search, 0);
        } else {
            status = extend_run(search, &run, cursor->key, entry, skip);
        }
        if (status == 0 && skip->kind == SKIP_NOTHING) {
            status = moved(search, index_cursor_next_key(cursor));
        }
    }
    return status < 0 ? status : 0;
}

/* Moves on to the next run that the skip leaves. Returns as the cursor does. */
static int leave_run(struct index_cursor *cursor, const struct index_range *range, struct skip skip,
                     bool is_reverse)
{
    uint8_t bytes[INDEX_ENTRY_BYTES];
    if (skip.kind != SKIP_CLASS) {
        return skip.kind == SKIP_RANGE ? 0 : index_cursor_next_run(cursor, is_reverse);
    }
    struct span at = span_of(memcpy(bytes, cursor->entry.data, skip.size), skip.size);
    bytes[skip.size - 1] += !is_reverse;
    bool is_left =
        is_reverse ? span_compare(at, range->low) > 0 : span_compare(at, range->high) < 0;
    return is_left ? index_cursor_seek(cursor, at, is_reverse) : 0;
}

/* Returns the set of the first field's classes of which a range consists, or else 0. */
static uint64_t classes_of(const struct index_range *range)
{
    if (range->is_ordered || range->low.size != 1 || range->high.size != 1) {
        return 0;
    }
    CHECK(range->high.data[0] <= INDEX_CLASS_END);
    return (1ULL << range->high.data[0]) - (1ULL << range->low.data[0]);
}

/* Moves to where the walk of a range begins. Returns as the cursor does. Most ranges are classes
 * of values that the program cannot convert, and most indexes have no such entries (X9). */
static int enter_range(struct search *search, struct index_cursor *cursor,
                       const struct index_range *range, bool is_reverse)
{
    uint64_t classes = cursor->layer == INDEX_LAYER_LMDB ? classes_of(range) : 0;
    if (classes != 0 && (classes & ~search->memo->empty_classes) == 0) {
        return 0;
    }
    int status = index_cursor_seek(cursor, is_reverse ? range->high : range->low, is_reverse);
    search->lookup->seeks += cursor->layer == INDEX_LAYER_LMDB;
    if (classes != 0 &&
        (status == 0 || (status == 1 && span_compare(cursor->entry, range->high) >= 0))) {
        search->memo->empty_classes |= classes;
    }
    return moved(search, status);
}

static int walk_range(struct search *search, struct index_cursor *cursor,
                      const struct index_range *range)
{
    bool is_reverse = search->is_reverse && range->is_ordered;
    int status = enter_range(search, cursor, range, is_reverse);
    while (status == 1 && (is_reverse ? span_compare(cursor->entry, range->low) >= 0
                                      : span_compare(cursor->entry, range->high) < 0)) {
        struct skip skip = { .kind = SKIP_NOTHING };
        status = walk_keys(search, cursor, range->is_ordered, &skip);
        status = status != 0 ? status : moved(search, leave_run(cursor, range, skip, is_reverse));
    }
    return status < 0 ? status : spend(search, 0);
}

static int walk_layer(struct search *search, struct index_cursor *cursor)
{
    const struct index_match *match = search->lookup->match;
    const struct index_ranges *ranges = search->lookup->ranges;
    int status = 0;
    for (size_t i = 0; i < ranges->count && status == 0; i++) {
        search->is_reverse = match->serves_max || (match->order_count > 0 && match->is_descending);
        status = walk_range(search, cursor, &ranges->items[i]);
        if (status == 0 && match->serves_min && match->serves_max && ranges->items[i].is_ordered) {
            search->is_reverse = false;
            status = walk_range(search, cursor, &ranges->items[i]);
        }
    }
    return status;
}

/* X1, for the state that the reader sees. The frozen generation hides whether its flush is in
 * it. A damaged state starts a rebuild. */
static bool check_state(struct store_replica *replica, size_t position)
{
    const struct store *store = replica->store;
    struct replica_index *build = &replica->indexes[position];
    if (build->memo.view != store->views) { /* X9 */
        struct index_state state;
        int rc = index_state_read(store->reader, store->meta, build->number, &state);
        if (rc == MDB_INVALID) {
            store_index_rebuild(replica, position, "a lookup could not read its state");
        }
        if (rc != 0 || !state.is_complete) {
            return false;
        }
        build->memo = (struct index_memo){ .view = store->views, .applied = state.applied };
    }
    return build->memo.applied == replica->flushed ||
           build->memo.applied == replica->frozen_applied;
}

static int walk_replica(struct search *search, struct store_replica *replica, size_t position,
                        MDB_cursor *lmdb, MDB_cursor *mirrored)
{
    const struct replica_index *build = &replica->indexes[position];
    if (build->memo.view != replica->store->views && index_state_is_cold(replica, build->number)) {
        return ERR_COLD;
    }
    int status = check_state(replica, position) ? 0 : ERR_NOT_FOUND;
    struct index_cursor mirror = {
        .replica = replica, .build = build, .layer = INDEX_LAYER_LMDB, .lmdb = mirrored
    };
    search->replica = replica;
    search->memo = &replica->indexes[position].memo;
    if (status == 0 && search->lookup->snapshot) {
        status = store_snapshot_layers(search->lookup->snapshot, replica, search->saved,
                                       &search->saved_count, search->err);
    }
    for (enum index_layer layer = 0; layer < INDEX_LAYERS && status == 0; layer++) {
        struct index_cursor cursor = { .replica = replica,
                                       .build = build,
                                       .layer = layer,
                                       .lmdb = lmdb,
                                       .mirror = mirrored ? &mirror : NULL };
        if (layer == INDEX_LAYER_LMDB ||
            (layer == INDEX_LAYER_ACTIVE ? build->active : build->frozen)) {
            status = walk_layer(search, &cursor);
        }
    }
    for (unsigned i = 0; i < search->saved_count && status == 0; i++) {
        status = walk_saved(search, i);
    }
    if (search->is_damaged) {
        store_indexes_rebuild_all(replica, position, "a lookup met a damaged entry");
        return ERR_NOT_FOUND;
    }
    return status;
}

/* --- The result */

static int compare_candidates(const void *a, const void *b)
{
    return span_compare(((const struct index_candidate *)a)->key,
                        ((const struct index_candidate *)b)->key);
}

/* Sorts the candidates. It drops displaced ones, repeated ones and those beyond the horizon. */
static void arrange(struct search *search)
{
    struct index_lookup *lookup = search->lookup;
    size_t kept = 0;
    if (lookup->count > 1) {
        qsort(lookup->candidates, lookup->count, sizeof *lookup->candidates, compare_candidates);
    }
    for (size_t i = 0; i < lookup->count; i++) {
        struct index_candidate *candidate = &lookup->candidates[i];
        if (candidate->replica && !is_beyond(search, candidate->key) &&
            (kept == 0 || compare_candidates(&lookup->candidates[kept - 1], candidate) != 0)) {
            lookup->bytes += candidate->key.size + candidate->value_size;
            lookup->candidates[kept++] = *candidate;
        }
    }
    lookup->count = kept;
    lookup->has_more = search->horizon.size > 0;
    lookup->dropped = search->reduces ? search->read - kept : 0;
    CHECK(!lookup->has_more || span_equal(lookup->candidates[kept - 1].key, search->horizon));
}

/* Returns the position of the index if all replicas have it, and otherwise SIZE_MAX. */
static size_t find_ready(uint64_t id, struct store_replica *const *replicas, size_t count)
{
    const struct store_indexes *indexes = replicas[0]->store->indexes;
    size_t position = 0;
    while (position < indexes->count && indexes->slots[position].index->definition.id != id) {
        position++;
    }
    for (size_t i = 0; i < count; i++) {
        if (position == indexes->count || !replicas[i]->indexes || replicas[i]->is_damaged ||
            !replicas[i]->indexes[position].is_ready) {
            return SIZE_MAX;
        }
    }
    return position;
}

static void search_init(struct search *search, struct index_lookup *lookup, struct store *store,
                        struct err *err)
{
    search->lookup = lookup;
    search->gate = env_gate(store->config.env, MEM_SCAN);
    search->err = err;
    search->reduces = index_match_reduces(lookup->match);
    search->is_damaged = false;
    search->keys = search->read = search->saved_count = 0;
    search->horizon = span_of(NULL, 0);
    CHECK(!search->reduces || lookup->run_max == 0);
    if (search->reduces) { /* no other lookup judges records */
        query_row_init(&search->row, lookup->program, search->gate);
        query_top_init(&search->top, lookup->program, lookup->top_bound, search->gate);
    }
}

int index_lookup_run(struct index_lookup *lookup, struct store_replica *const *replicas,
                     size_t count, struct err *err)
{
    struct store *store = replicas[0]->store;
    size_t position = find_ready(lookup->id, replicas, count);
    struct search search; /* too large to clear for each partition */
    MDB_cursor *lmdb, *mirror = NULL;
    int status = position == SIZE_MAX ? ERR_NOT_FOUND : store_reader_begin(store, err);
    if (status != 0 || mdb_cursor_open(store->reader, store->indexes->dbi, &lmdb) != 0) {
        return status != 0 ? status : ERR_NOT_FOUND;
    }
    if (store->indexes->slots[position].index->definition.is_unique &&
        mdb_cursor_open(store->reader, store->indexes->mirror, &mirror) != 0) {
        mdb_cursor_close(lmdb);
        return ERR_NOT_FOUND;
    }
    store->has_lent = true;
    search_init(&search, lookup, store, err);
    bool is_cold = false;
    for (size_t i = 0; i < count && (status == 0 || status == ERR_COLD); i++) {
        status = walk_replica(&search, replicas[i], position, lmdb, mirror);
        is_cold |= status == ERR_COLD; /* go on, so that one fetch serves all replicas */
    }
    status = is_cold ? ERR_COLD : status;
    lookup->dropped = search.read;
    if (status == 0) {
        arrange(&search);
    }
    if (search.reduces) {
        query_row_fini(&search.row);
        query_top_fini(&search.top);
    }
    mdb_cursor_close(lmdb);
    if (mirror) {
        mdb_cursor_close(mirror);
    }
    return status;
}
