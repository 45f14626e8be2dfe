/* See quota_replaced.h. */
#include "request/usage/quota_replaced.h"

#include <stdlib.h>

#include "request/large/chunk_holds.h"
#include "request/usage/key_walk.h"
#include "store/changes.h"
#include "store/txn/txn_table.h"

enum {
    /* Few items are summed for each upload. The sums of more are used for a while, so that summing
     * takes a few percent of one core. */
    FEW_ITEMS = 256,
    REUSE_US_PER_ITEM = 20,
    REUSE_US_MAX = 10 * 1000 * 1000,
    /* Most uploads end sooner, and have written far less than they have reserved. */
    STALLED_MS = 5000,
    /* Beyond this size, a report leaves out further inodes, and beyond twice this size, names. */
    REPORT_BYTES = 1 << 20,
};

/* --- The replaced values of one replica */

struct survey {
    struct key_walk walk;
    /* `note` is NULL for an upload or a temporary key. */
    void (*charge)(struct survey *survey, struct large_item *note, struct span key, uint64_t bytes);
    uint64_t now_ms;
    uint64_t count; /* of the items that were read */
};

static void survey_item(struct survey *survey, struct large_item *item, bool is_note)
{
    struct span key;
    uint64_t bytes;
    struct err err;
    survey->count++;
    if (store_large_usage(survey->walk.store, item, &key, &bytes, &err) == 0 && key.size > 0) {
        survey->charge(survey, is_note ? item : NULL, quota_charged_key(key),
                       is_note ? bytes : bytes / 2);
    }
}

static bool visit_temporary_key(struct key_walk *walk, struct span key, const struct record *record)
{
    struct survey *survey = container_of(walk, struct survey, walk);
    survey->count++;
    if (record->attributes.form != FORM_INLINE) {
        survey->charge(survey, NULL, quota_charged_key(key), record_size(record));
    }
    return true;
}

/* What cannot be read counts as empty, and so do temporary keys beyond one page of a walk. */
static void survey_replica(struct survey *survey, struct store_replica *store)
{
    struct span prefix = span_of_string(INTERNAL_UPLOAD);
    uint8_t room[LIMIT_KEY_BYTES];
    struct err err;
    survey->walk = (struct key_walk){ .store = store, .visit = visit_temporary_key };
    LIST_FOR(link, &store_replica_txns(store)->notes)
    {
        survey_item(survey, container_of(link, struct large_item, link), true);
    }
    LIST_FOR(link, &store_replica_txns(store)->uploads)
    {
        struct large_item *upload = container_of(link, struct large_item, link);
        if (upload->seen_ms != 0 && survey->now_ms >= upload->seen_ms + STALLED_MS) {
            survey_item(survey, upload, false);
        }
    }
    (void)key_walk_range(&survey->walk, prefix, key_walk_end(prefix, room), &err);
}

/* --- This node's sums */

struct candidate {
    struct large_item *note;
    struct replica *replica;
    size_t order; /* among notes that were seen at the same time */
    bool has_holder, is_marked;
};

struct summing {
    struct survey survey;
    struct quota_list *list;
    struct mem_gate *gate;
    const struct chunk_holds *holds;
    struct replica *replica; /* that is being read */
    size_t primary_count, partition_count;
    struct candidate *candidates; /* the unmarked notes under any quota, as far as memory allows */
    size_t candidate_count, candidate_capacity;
    bool has_work;
};

static struct quota_sums *sums_of(const struct summing *summing, const struct quota_item *item)
{
    return &summing->list->items[item - summing->list->items].here;
}

static bool counts_replica(const struct quota_item *item, const struct replica *replica)
{
    return !quota_replaced_has_excess(&item->quota) || replica_is_primary(replica);
}

static bool is_over_allowance(const struct summing *summing, const struct quota_item *item)
{
    uint64_t allowance = quota_replaced_allowance(item->quota.max_bytes);
    if (quota_replaced_has_excess(&item->quota)) {
        allowance = allowance / summing->partition_count * summing->primary_count;
    }
    return item->here.counted_bytes > allowance;
}

static void add_candidate(struct summing *summing, struct large_item *note)
{
    size_t count = summing->candidate_count;
    size_t capacity = mem_try_grow(summing->gate, &summing->candidates, summing->candidate_capacity,
                                   count + 1, sizeof *summing->candidates);
    note->seen_ms = note->seen_ms ? note->seen_ms : summing->survey.now_ms;
    if (capacity > 0) {
        summing->candidate_capacity = capacity;
        summing->candidates[summing->candidate_count++] =
            (struct candidate){ .note = note, .replica = summing->replica, .order = count };
    }
}

static void charge_here(struct survey *survey, struct large_item *note, struct span key,
                        uint64_t bytes)
{
    struct summing *summing = container_of(survey, struct summing, survey);
    const struct quota_item *first = quota_list_next(summing->list, key, NULL);
    bool is_marked = note && note->early_ms != 0;
    bool is_freeing = is_marked && !note->is_held && note->done < note->chunks &&
                      replica_is_primary(summing->replica);
    for (const struct quota_item *at = first; at; at = quota_list_next(summing->list, key, at)) {
        struct quota_sums *sums = sums_of(summing, at);
        sums->unfinished_bytes += note ? 0 : bytes;
        sums->counted_bytes += !is_marked && counts_replica(at, summing->replica) ? bytes : 0;
        sums->freeing_bytes += is_freeing ? bytes : 0;
    }
    summing->has_work |= is_freeing;
    if (first && note && !is_marked) {
        add_candidate(summing, note);
    }
}

static int compare_age(const void *a, const void *b)
{
    const struct candidate *left = a, *right = b;
    if (left->has_holder != right->has_holder) {
        return left->has_holder ? 1 : -1; /* a value that is open counts as the youngest */
    }
    uint64_t left_ms = left->note->seen_ms, right_ms = right->note->seen_ms;
    return left_ms != right_ms ? (left_ms > right_ms) - (left_ms < right_ms)
                               : (left->order > right->order) - (left->order < right->order);
}

/* Marks the note if that helps one of its quotas. */
static void consider(struct summing *summing, struct candidate *candidate)
{
    const struct quota_list *list = summing->list;
    const struct quota_item *at = NULL;
    struct span key;
    uint64_t bytes;
    struct err err;
    if (store_large_usage(replica_store(candidate->replica), candidate->note, &key, &bytes, &err) !=
        0) {
        return;
    }
    key = quota_charged_key(key);
    while (!candidate->is_marked && (at = quota_list_next(list, key, at))) {
        candidate->is_marked =
            counts_replica(at, candidate->replica) && is_over_allowance(summing, at);
    }
    for (at = NULL; candidate->is_marked && (at = quota_list_next(list, key, at));) {
        sums_of(summing, at)->counted_bytes -= counts_replica(at, candidate->replica) ? bytes : 0;
    }
}

static void mark_excess(struct summing *summing)
{
    bool has_excess = false;
    for (size_t i = 0; i < summing->list->count; i++) {
        has_excess |= is_over_allowance(summing, &summing->list->items[i]);
    }
    if (!has_excess || !summing->candidates) {
        return;
    }
    for (size_t i = 0; i < summing->candidate_count; i++) {
        struct candidate *candidate = &summing->candidates[i];
        candidate->has_holder =
            chunk_holds_search(summing->holds, candidate->replica, candidate->note) != 0;
    }
    qsort(summing->candidates, summing->candidate_count, sizeof *summing->candidates, compare_age);
    for (size_t i = 0; i < summing->candidate_count; i++) {
        consider(summing, &summing->candidates[i]);
    }
    /* Most searches for notes that are due look only at the start of a list. */
    for (size_t i = summing->candidate_count; i-- > 0;) {
        const struct candidate *candidate = &summing->candidates[i];
        if (candidate->is_marked) {
            candidate->note->early_ms = summing->survey.now_ms > 0 ? summing->survey.now_ms : 1;
            list_remove(&candidate->note->link);
            list_prepend(&store_replica_txns(replica_store(candidate->replica))->notes,
                         &candidate->note->link);
            summing->has_work = true;
        }
    }
}

bool quota_replaced_update(struct requests *requests)
{
    struct quota_list *list = requests->quotas;
    const struct groups *groups = requests->host.groups;
    uint64_t now_us = env_now_us(requests->host.env);
    struct summing summing = { .survey = { .charge = charge_here, .now_ms = now_us / 1000 },
                               .list = list,
                               .gate = env_gate(requests->host.env, MEM_SCAN),
                               .holds = requests->chunk_holds,
                               .partition_count = groups->topology->partition_count - 1 };
    if (now_us < list->replaced_until_us) {
        return false;
    }
    for (size_t i = 0; i < list->count; i++) {
        list->items[i].here = (struct quota_sums){ 0 };
    }
    for (size_t i = 1; i < groups->count; i++) {
        summing.replica = groups->replicas[i];
        if (summing.replica) {
            summing.primary_count += replica_is_primary(summing.replica);
            survey_replica(&summing.survey, replica_store(summing.replica));
        }
    }
    mark_excess(&summing);
    mem_free(summing.candidates);
    uint64_t count = summing.survey.count;
    uint64_t reuse_us = count > FEW_ITEMS ? count * REUSE_US_PER_ITEM : 0;
    list->replaced_until_us = now_us + (reuse_us < REUSE_US_MAX ? reuse_us : REUSE_US_MAX);
    return summing.has_work;
}

/* --- Reports for the meter */

struct reporting {
    struct survey survey;
    const struct quota_list *list;
    struct mem_gate *gate;
    struct buf *out;
    uint64_t *sums;      /* by quota */
    struct hashtab ends; /* an inode's number → the offset of the end of its charge */
    bool is_starved;
};

bool quota_charge_pack(struct quota_charge charge, struct mem_gate *gate, struct buf *out)
{
    if (!buf_try_reserve(out, gate, QUOTA_CHARGE_BYTES)) {
        return false;
    }
    uint8_t *packed = buf_extend(out, QUOTA_CHARGE_BYTES);
    put_u32(packed, charge.quota);
    put_u64(packed + 4, charge.inode);
    put_u64(packed + 12, charge.bytes);
    return true;
}

static bool add_charge(struct reporting *reporting, struct quota_charge charge)
{
    bool is_added = quota_charge_pack(charge, reporting->gate, reporting->out);
    reporting->is_starved |= !is_added;
    return is_added;
}

bool quota_charge_next(struct span *charges, struct quota_charge *out)
{
    if (charges->size < QUOTA_CHARGE_BYTES) {
        return false;
    }
    const uint8_t *packed = charges->data;
    *out = (struct quota_charge){ get_u32(packed), get_u64(packed + 4), get_u64(packed + 12) };
    *charges = span_of(packed + QUOTA_CHARGE_BYTES, charges->size - QUOTA_CHARGE_BYTES);
    return true;
}

static void charge_inode(struct reporting *reporting, uint64_t number, uint64_t bytes)
{
    struct buf *out = reporting->out;
    size_t end = (uintptr_t)hashtab_find(&reporting->ends, number);
    if (end != 0) {
        put_u64(out->data + end - 8, get_u64(out->data + end - 8) + bytes);
    } else if (!hashtab_try_reserve(&reporting->ends, reporting->gate)) {
        reporting->is_starved = true;
    } else if (out->size < REPORT_BYTES &&
               add_charge(reporting, (struct quota_charge){ QUOTA_CHARGE_INODE, number, bytes })) {
        /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
        hashtab_put(&reporting->ends, number, (void *)out->size);
    }
}

static void charge_in_report(struct survey *survey, struct large_item *note, struct span key,
                             uint64_t bytes)
{
    struct reporting *reporting = container_of(survey, struct reporting, survey);
    const struct quota_list *list = reporting->list;
    struct internal_id id = internal_key_parse(key);
    if (note && note->early_ms != 0) {
        return;
    }
    if (id.kind == INTERNAL_CONTENT) {
        charge_inode(reporting, id.number, bytes);
    }
    for (const struct quota_item *at = quota_list_find(list, key); at; at = at->parent) {
        reporting->sums[at - list->items] += bytes;
    }
}

/* A link can come and go between two rounds of the meter. */
static void report_name(void *ctx, struct span key, const struct attributes *attributes)
{
    struct reporting *reporting = ctx;
    const struct quota_list *list = reporting->list;
    struct internal_id id = internal_content_of(attributes);
    if (id.kind != INTERNAL_CONTENT || reporting->out->size >= 2 * (size_t)REPORT_BYTES) {
        return;
    }
    for (const struct quota_item *at = quota_list_find(list, key); at; at = at->parent) {
        add_charge(reporting, (struct quota_charge){ (uint32_t)(at - list->items), id.number, 0 });
    }
}

int quota_replaced_report(const struct request *request, struct store_replica *store,
                          uint32_t group, uint64_t since, struct buf *out)
{
    const struct quota_list *list = request_owner(request)->quotas;
    struct mem_gate *gate = env_gate(request->host->env, MEM_SCAN);
    CHECK(out->size == 0);
    if (since == store_replica_applied(store) &&
        list_is_empty(&store_replica_txns(store)->uploads)) {
        return 0;
    }
    /* The meter must not see an excess that this node is about to mark. */
    const struct list *notes = &store_replica_txns(store)->notes;
    if (!list_is_empty(notes) && container_of(notes->prev, struct large_item, link)->seen_ms == 0) {
        quota_replaced_update(request_owner(request));
    }
    struct reporting reporting = {
        .survey = { .charge = charge_in_report, .now_ms = env_now_us(request->host->env) / 1000 },
        .list = list,
        .gate = gate,
        .out = out,
        .sums = mem_try_zalloc(gate, list->count * sizeof(uint64_t)),
    };
    if (!reporting.sums || !buf_try_reserve(out, gate, 8)) {
        mem_free(reporting.sums);
        return ERR_NO_MEMORY;
    }
    buf_extend(out, 8);
    survey_replica(&reporting.survey, store);
    put_u64(out->data, reporting.survey.count);
    for (uint32_t i = 0; i < list->count; i++) {
        if (reporting.sums[i] > 0) {
            add_charge(&reporting, (struct quota_charge){ i, 0, reporting.sums[i] });
        }
    }
    changes_visit_attributes(store_replica_changes(store), group, since, report_name, &reporting);
    hashtab_fini(&reporting.ends);
    mem_free(reporting.sums);
    return reporting.is_starved ? ERR_NO_MEMORY : 0;
}
