/* See quota_replaced.h. */
#include "request/usage/quota_replaced.h"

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
    void (*charge)(struct survey *survey, struct span key, uint64_t bytes);
    uint64_t now_ms;
    uint64_t count; /* of the items that were read */
};

static void survey_item(struct survey *survey, const struct large_item *item, uint64_t divisor)
{
    struct span key;
    uint64_t bytes;
    struct err err;
    survey->count++;
    if (store_large_usage(survey->walk.store, item, &key, &bytes, &err) == 0 && key.size > 0) {
        survey->charge(survey, quota_charged_key(key), bytes / divisor);
    }
}

static bool visit_temporary_key(struct key_walk *walk, struct span key, const struct record *record)
{
    struct survey *survey = container_of(walk, struct survey, walk);
    survey->count++;
    if (record->attributes.form != FORM_INLINE) {
        survey->charge(survey, quota_charged_key(key), record_size(record));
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
        survey_item(survey, container_of(link, struct large_item, link), 1);
    }
    LIST_FOR(link, &store_replica_txns(store)->uploads)
    {
        const struct large_item *upload = container_of(link, struct large_item, link);
        if (upload->seen_ms != 0 && survey->now_ms >= upload->seen_ms + STALLED_MS) {
            survey_item(survey, upload, 2);
        }
    }
    (void)key_walk_range(&survey->walk, prefix, key_walk_end(prefix, room), &err);
}

/* --- This node's sums */

struct summing {
    struct survey survey;
    struct quota_list *list;
};

static void charge_here(struct survey *survey, struct span key, uint64_t bytes)
{
    struct quota_list *list = container_of(survey, struct summing, survey)->list;
    for (const struct quota_item *at = quota_list_find(list, key); at; at = at->parent) {
        list->items[at - list->items].replaced_here_bytes += bytes;
    }
}

static void update_sums(struct requests *requests)
{
    struct quota_list *list = requests->quotas;
    const struct groups *groups = requests->host.groups;
    uint64_t now_us = env_now_us(requests->host.env);
    struct summing summing = { { .charge = charge_here, .now_ms = now_us / 1000 }, list };
    if (now_us < list->replaced_until_us) {
        return;
    }
    for (size_t i = 0; i < list->count; i++) {
        list->items[i].replaced_here_bytes = 0;
    }
    for (size_t i = 1; i < groups->count; i++) {
        if (groups->replicas[i]) {
            survey_replica(&summing.survey, replica_store(groups->replicas[i]));
        }
    }
    uint64_t count = summing.survey.count;
    uint64_t reuse_us = count > FEW_ITEMS ? count * REUSE_US_PER_ITEM : 0;
    list->replaced_until_us = now_us + (reuse_us < REUSE_US_MAX ? reuse_us : REUSE_US_MAX);
}

bool quota_replaced_is_exceeded(struct requests *requests, const struct quota_item *item)
{
    if (item->quota.max_bytes == QUOTA_NONE || (item->state & QUOTA_REPLACED_EXCEEDED)) {
        return item->state & QUOTA_REPLACED_EXCEEDED;
    }
    update_sums(requests);
    return quota_has_too_many_replaced(item->replaced_here_bytes, item->quota.max_bytes);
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

static bool add_charge(struct reporting *reporting, struct quota_charge charge)
{
    if (!buf_try_reserve(reporting->out, reporting->gate, QUOTA_CHARGE_BYTES)) {
        reporting->is_starved = true;
        return false;
    }
    uint8_t *packed = buf_extend(reporting->out, QUOTA_CHARGE_BYTES);
    put_u32(packed, charge.quota);
    put_u64(packed + 4, charge.inode);
    put_u64(packed + 12, charge.bytes);
    return true;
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

static void charge_in_report(struct survey *survey, struct span key, uint64_t bytes)
{
    struct reporting *reporting = container_of(survey, struct reporting, survey);
    const struct quota_list *list = reporting->list;
    struct internal_id id = internal_key_parse(key);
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
