/* Feeds a page from an index; see index_page.h.
 *
 * A node has no statistics. If several indexes suit a query, it first gives each a small budget,
 * and takes one that finishes within it. An index that exceeds even the full budget is not tried
 * again for that query for a while, so that the pages of the ensuing scan do not each pay for it.
 * The small budget is about 256 keys. The full one is 8,192: per partition in an unordered page,
 * and per node in a merged one. An index that exceeds it rests for a second.
 *
 * I1: A lookup that reduces omits a record because of better ones. Unless all pages read the same
 *     state, the page must have those too: a later page might no longer find them. */
#include "request/scan/index_page.h"

#include "base/hash.h"
#include "store/index/store_index.h"

enum {
    PLANS_MAX = 4,
    TRIAL_KEYS = 256,
    /* A merged page's lookup reads about N * ln(partitions) records to find the first N. */
    KEYS_PER_TOP = 8,
    RUN_KEYS = 1024,
    /* A page examines a record for so many steps of its lookup, which the next page may repeat. */
    STEPS_PER_RECORD = 4,
    SENT_HEAD_BYTES = 64,
    DECLINED_US = 1000 * 1000,
};

struct plan {
    uint64_t id;
    struct index_match match;
    struct index_ranges ranges; /* without items until they are needed */
};

struct index_page {
    struct request *request;
    const Cairn__V1__ScanRequest *asked;
    const struct query_program *program;
    struct store_snapshot *snapshot;
    struct query_page *query;
    struct plan plans[PLANS_MAX]; /* the most promising first */
    size_t plan_count;
    uint64_t hash; /* of the query */
    uint64_t used; /* the id of the last index that served */
    size_t stale;
};

/* --- Choosing */

static struct declined_index *declined_slot(const struct index_page *page, uint64_t id,
                                            uint64_t *hash)
{
    *hash = hash_u64(page->hash + id);
    return &request_owner(page->request)->declined_indexes[*hash % DECLINED_INDEXES];
}

static bool is_declined(const struct index_page *page, uint64_t id)
{
    uint64_t hash;
    const struct declined_index *slot = declined_slot(page, id, &hash);
    return slot->hash == hash && page->request->started_us < slot->until_us;
}

static void decline(const struct index_page *page, uint64_t id)
{
    uint64_t hash;
    struct declined_index *slot = declined_slot(page, id, &hash);
    *slot = (struct declined_index){ hash, page->request->started_us + DECLINED_US };
    page->request->host->counters->index_fallbacks++;
}

static void add_plan(struct index_page *page, uint64_t id, const struct index_match *match)
{
    size_t at = page->plan_count;
    for (; at > 0; at--) {
        uint32_t score = index_match_score(match),
                 other = index_match_score(&page->plans[at - 1].match);
        if (other > score || (other == score && page->plans[at - 1].id < id)) {
            break;
        }
    }
    if (at < PLANS_MAX) {
        page->plan_count += page->plan_count < PLANS_MAX;
        memmove(&page->plans[at + 1], &page->plans[at],
                (page->plan_count - 1 - at) * sizeof *page->plans);
        page->plans[at] = (struct plan){ .id = id, .match = *match };
    }
}

struct index_page *index_page_begin(struct request *request, const Cairn__V1__ScanRequest *asked,
                                    const struct query_program *program,
                                    struct store_snapshot *snapshot, struct query_page *query)
{
    const struct index_list *list = request_owner(request)->indexes;
    struct span from = span_of(asked->from.data, asked->from.len);
    struct span to = span_of(asked->to.data, asked->to.len);
    struct index_page *page = NULL;
    for (size_t i = index_list_first(list, from); i != INDEX_NONE; i = list->enclosing[i]) {
        struct index_match match;
        if (!index_covers(&list->items[i], from, to) ||
            !index_match(&list->items[i], program, &match)) {
            continue;
        }
        page = page ? page : request_try_alloc(request, sizeof *page);
        if (!page) {
            return NULL;
        }
        add_plan(page, list->items[i].id, &match);
    }
    if (page) {
        page->request = request;
        page->asked = asked;
        page->program = program;
        page->snapshot = snapshot;
        page->query = query;
        /* A forward scan keeps its end from page to page, and a reverse one its beginning. */
        page->hash = hash_key(hash_key(asked->unordered, asked->reverse ? from : to),
                              span_of(asked->query.data, asked->query.len));
    }
    return page;
}

/* --- Lookups */

/* I1. Returns whether one page can hold the candidates. */
static bool fits_page(const struct index_lookup *lookup)
{
    return lookup->bytes + lookup->count * SENT_HEAD_BYTES <= LIMIT_SCAN_PAGE_BYTES;
}

static bool reads_one_state(const struct index_page *page)
{
    return page->snapshot || page->asked->consistency == CAIRN__V1__CONSISTENCY__TENTATIVE;
}

static void lookup_init(struct index_lookup *lookup, const struct index_page *page,
                        const struct plan *plan, size_t replica_count, bool is_trial)
{
    const Cairn__V1__ScanRequest *asked = page->asked;
    size_t wanted = asked->limit > 0 && asked->limit < RUN_KEYS ? asked->limit : RUN_KEYS;
    bool may_stop = !is_trial && !asked->reverse && !index_match_reduces(&plan->match);
    size_t keys = is_trial ? TRIAL_KEYS + 4 * replica_count : LIMIT_INDEX_CANDIDATES;
    *lookup = (struct index_lookup){
        .id = plan->id,
        .program = page->program,
        .match = &plan->match,
        .ranges = &plan->ranges,
        .to = span_of(asked->to.data, asked->to.len),
        .top_bound = query_page_top_bound(page->query),
        .snapshot = page->snapshot,
        .hidden_us =
            asked->consistency == CAIRN__V1__CONSISTENCY__STALE ? page->request->started_us : 0,
        .keys_max = keys + (plan->match.order_count > 0 ? KEYS_PER_TOP * page->program->top : 0),
        .run_max = may_stop ? 2 * wanted / replica_count + 1 : 0,
    };
}

/* Returns as index_lookup_run does. */
static int run_plan(struct index_page *page, struct plan *plan, struct index_lookup *lookup,
                    struct store_replica *const *replicas, size_t count, struct err *err)
{
    if (!plan->ranges.items && index_ranges_build(page->program, &plan->match,
                                                  &page->request->arena, &plan->ranges) != 0) {
        return ERR_NOT_FOUND;
    }
    int status = index_lookup_run(lookup, replicas, count, err);
    page->stale += lookup->stale;
    query_page_note_lookup(page->query, lookup->steps, lookup->dropped, status == 0);
    return status == 0 && !fits_page(lookup) && !reads_one_state(page) &&
                   index_match_reduces(&plan->match)
               ? ERR_LIMIT
               : status;
}

/* The plan that has served goes first for the page's next partition. */
static void prefer(struct index_page *page, size_t at)
{
    page->used = page->plans[at].id;
    if (at > 0) {
        struct plan plan = page->plans[at];
        memmove(&page->plans[1], &page->plans[0], at * sizeof plan);
        page->plans[0] = plan;
    }
}

/* --- Feeding */

static struct scan_page_entry entry_of(struct span key, const struct record *record)
{
    return (struct scan_page_entry){
        .flags = SCAN_PAGE_META | SCAN_PAGE_VALUE |
                 (record->attributes.mask != 0 ? SCAN_PAGE_ATTRIBUTES : 0),
        .key = key,
        .version = record->version,
        .time = record->time,
        .size = record->value.size,
        .value = record->value,
        .attributes = record->attributes,
    };
}

/* Notes what the candidates from number `first` on will miss. */
static void fetch_candidates(const struct index_page *page, const struct index_lookup *lookup,
                             size_t first)
{
    size_t limit = page->asked->limit;
    size_t end = first + (limit > 0 && limit < RUN_KEYS ? limit : RUN_KEYS);
    for (size_t i = first; i < lookup->count && i < end; i++) {
        size_t at = page->asked->reverse ? lookup->count - 1 - i : i;
        store_fetch_key(lookup->candidates[at].replica, lookup->candidates[at].key);
    }
}

static int feed(struct index_page *page, const struct index_lookup *lookup, struct err *err)
{
    bool must_finish = index_match_reduces(lookup->match) && fits_page(lookup); /* I1 */
    const struct store *store = page->request->host->store;
    uint64_t verified_end = store_verified_bytes(store) + PAGE_VERIFIED_MAX;
    for (size_t i = 0; i < lookup->count; i++) {
        const struct index_candidate *candidate =
            &lookup->candidates[page->asked->reverse ? lookup->count - 1 - i : i];
        struct record record;
        if (i > 0 && !must_finish &&
            (i * STEPS_PER_RECORD < lookup->steps ? !query_page_has_room(page->query)
                                                  : query_page_is_full(page->query))) {
            return 1;
        }
        if (!must_finish && store_verified_bytes(store) >= verified_end) {
            return 1;
        }
        int status = index_lookup_read(lookup, candidate, &record, err);
        if (status == 0) {
            struct scan_page_entry entry = entry_of(candidate->key, &record);
            status = query_page_add(page->query, &entry, err);
        } else if (status == ERR_NOT_FOUND) {
            query_page_skip(page->query, candidate->key);
            status = 0;
        } else if (status == ERR_COLD) {
            fetch_candidates(page, lookup, i + 1);
        }
        if (status != 0) {
            return status;
        }
    }
    return lookup->has_more;
}

int index_page_feed(struct index_page *page, struct store_replica *const *replicas, size_t count,
                    struct span from, struct err *err)
{
    size_t trials = page->plan_count > 1 ? page->plan_count : 0;
    for (size_t i = 0; i < trials + page->plan_count; i++) {
        size_t at = i % page->plan_count;
        struct plan *plan = &page->plans[at];
        struct index_lookup lookup;
        if (is_declined(page, plan->id)) {
            continue;
        }
        lookup_init(&lookup, page, plan, count, i < trials);
        lookup.from = from;
        int status = run_plan(page, plan, &lookup, replicas, count, err);
        bool has_served = status == 0;
        status = has_served ? feed(page, &lookup, err) : status;
        index_lookup_fini(&lookup);
        if (has_served) {
            prefer(page, at);
        }
        if (status == ERR_LIMIT && i >= trials) {
            decline(page, plan->id);
        }
        if (status != ERR_LIMIT && status != ERR_NOT_FOUND) {
            return status;
        }
    }
    return ERR_NOT_FOUND;
}

void index_page_end(struct index_page *page, Cairn__V1__ScanResponse *response)
{
    if (page) {
        response->index = page->used;
        page->request->host->counters->index_scans += page->used != 0;
        store_indexes_note_stale(page->request->host->store, page->stale);
    }
}
