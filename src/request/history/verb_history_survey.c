/* A node's part in the steps KEYS, LINKED and REFERENCES: one page of a survey of one partition
 * (store/history/store_history_survey.c), put into the step's answer.
 *
 * A page has at most about 2,048 entries, and any replica can continue where it ended. */
#include <stdlib.h>

#include "request/history/past_read.h"
#include "request/history/verb_history_private.h"

struct page {
    struct request *request;
    const StepRequest *asked;
    struct buf items; /* pointers to KeyUsage, or packed references */
    bool is_starved;
};

static uint8_t *extend(struct page *page, size_t size)
{
    struct mem_gate *gate = env_gate(page->request->host->env, MEM_REQUEST);
    page->is_starved = page->is_starved || !buf_try_reserve(&page->items, gate, size);
    return page->is_starved ? NULL : buf_extend(&page->items, size);
}

static void add_usage(void *ctx, const struct history_usage *usage)
{
    struct page *page = ctx;
    KeyUsage *item = request_try_alloc(page->request, sizeof *item + usage->key.size);
    uint8_t *place = item ? extend(page, sizeof(void *)) : NULL;
    if (!place) {
        page->is_starved = true;
        return;
    }
    cairn__v1__key_usage__init(item);
    item->key = (ProtobufCBinaryData){ usage->key.size,
                                       memcpy(item + 1, usage->key.data, usage->key.size) };
    item->bytes = usage->bytes;
    item->changes = usage->changes;
    item->prefix_size = (uint32_t)usage->prefix_size;
    memcpy(place, (void *)&item, sizeof(void *));
}

static bool add_reference(void *ctx, const struct history_reference *reference)
{
    struct page *page = ctx;
    uint8_t target[LINK_TARGET_BYTES];
    link_target_pack(reference->target, target);
    const uint8_t *found =
        bsearch(target, page->asked->targets.data, page->asked->targets.len / LINK_TARGET_BYTES,
                LINK_TARGET_BYTES, link_target_compare);
    uint8_t *packed = found ? extend(page, LINK_REFERENCE_BYTES) : NULL;
    if (packed) {
        bool is_inode = reference->inode.kind != INTERNAL_NONE;
        put_u16(packed, (uint16_t)((found - page->asked->targets.data) / LINK_TARGET_BYTES));
        packed[2] = is_inode;
        put_u64(packed + 3, is_inode ? reference->inode.number : reference->scope);
    }
    return packed != NULL;
}

/* Returns a copy in the request's memory, or NULL. */
static void *keep(struct request *request, struct span bytes)
{
    void *copy = request_try_alloc(request, bytes.size + 1);
    return copy && bytes.size > 0 ? memcpy(copy, bytes.data, bytes.size) : copy;
}

/* The indexes of scopes depend on the generation, and all names up to `until` must be settled. */
static bool may_search(const struct request *request, const StepRequest *asked,
                       struct replica *replica)
{
    if (!past_is_final(replica, asked->until, span_of(NULL, 0), span_of(NULL, 0))) {
        past_advance(request, replica, asked->until);
        return false;
    }
    return store_history_generation(replica_store(replica)) == asked->id &&
           asked->targets.len >= LINK_TARGET_BYTES;
}

bool history_survey(struct request *request, const StepRequest *asked, struct replica *replica,
                    StepResponse *out)
{
    struct store_replica *store = replica_store(replica);
    struct page page = { .request = request, .asked = asked };
    struct history_place place = { .size = asked->place.len };
    bool is_search = asked->step == HISTORY_STEP(REFERENCES);
    struct err err;
    if (place.size > sizeof place.bytes || (is_search && !may_search(request, asked, replica))) {
        return false;
    }
    if (place.size > 0) {
        memcpy(place.bytes, asked->place.data, place.size);
    }
    struct arena_mark mark = request_fetch_begin_page(request, &(struct store_forecast){ 0 });
    int status = is_search
                     ? store_history_survey_references(store, &place, add_reference, &page, &err)
                 : asked->step == HISTORY_STEP(KEYS)
                     ? store_history_survey_keys(store, &place, add_usage, &page, &err)
                     : store_history_survey_linked(store, &place, add_usage, &page, &err);
    if (request_fetch_end_page(request, &mark, status)) {
        buf_fini(&page.items);
        return false;
    }
    void *items = keep(request, buf_span(&page.items));
    out->place.data = keep(request, span_of(place.bytes, place.size));
    bool is_read = status >= 0 && !page.is_starved && items && out->place.data;
    if (is_read && is_search) {
        out->references = (ProtobufCBinaryData){ page.items.size, items };
    } else if (is_read) {
        out->usages = (KeyUsage **)items;
        out->n_usages = page.items.size / sizeof(void *);
    }
    out->place.len = is_read && status == 1 ? place.size : 0;
    buf_fini(&page.items);
    return is_read;
}
