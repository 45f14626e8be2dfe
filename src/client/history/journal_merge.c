/* Merges the journals of partitions; see journal_merge.h.
 *
 * Invariant: a stream that has not ended is in exactly one place. It is not started yet, waits for a
 * page, is in the heap, or is `current`. An entry is returned only while all are in the heap. */
#include "client/history/journal_merge.h"

#include "base/hash.h"
#include "base/heap.h"
#include "client/files/ticket_cache.h"

enum {
    PAGES_BYTES = 4 << 20, /* packed, of all streams together, unless PAGE_BYTES_MIN is more */
    PAGE_BYTES_MIN = 1 << 10,
    ENTRY_BYTES = 128,  /* what an entry typically counts in a page */
    REQUESTS_MAX = 256, /* in flight */
};

struct stream {
    struct journal_merge *merge;
    uint32_t group, number;
    Cairn__V1__JournalRequest__Scope scope;
    const void *tag;
    bool is_optional;
    uint64_t request; /* in flight; 0: none */
    struct arena arena;
    Cairn__V1__JournalResponse *page; /* in `arena`; NULL before the first */
    size_t at;                        /* index of the head in the page */
    size_t key_size;
    uint8_t key[];
};

struct journal_merge {
    struct core *core;
    struct journal_merge_options options;
    struct stream **streams, **heap;
    size_t count, capacity, heap_count, heap_capacity;
    size_t started, pending;
    struct stream *current; /* its head was returned last */
    uint64_t since;
    uint64_t returned_time; /* of the entry that was returned last; 0: none yet */
    struct hashtab lapsed;  /* hashes of the prefixes in JournalResponse.lapsed */
    int status;
};

struct journal_merge *journal_merge_new(struct core *core,
                                        const struct journal_merge_options *options)
{
    CHECK(core->topology);
    struct journal_merge *merge = MEM_TRY_NEW(core->gate, struct journal_merge);
    if (merge) {
        merge->core = core;
        merge->options = *options;
        merge->since = options->request.since;
    }
    return merge;
}

static void abandon_requests(struct journal_merge *merge)
{
    for (size_t i = 0; i < merge->count; i++) {
        if (merge->streams[i]->request != 0) {
            core_abandon(merge->core, merge->streams[i]->request);
            merge->streams[i]->request = 0;
        }
    }
}

void journal_merge_free(struct journal_merge *merge)
{
    if (!merge) {
        return;
    }
    abandon_requests(merge);
    for (size_t i = 0; i < merge->count; i++) {
        arena_fini(&merge->streams[i]->arena);
        mem_free(merge->streams[i]);
    }
    hashtab_fini(&merge->lapsed);
    mem_free(merge->streams);
    mem_free(merge->heap);
    mem_free(merge);
}

static bool reserve_stream(struct journal_merge *merge)
{
    struct mem_gate *gate = merge->core->gate;
    size_t capacity = mem_try_grow(gate, &merge->streams, merge->capacity, merge->count + 1,
                                   sizeof *merge->streams);
    merge->capacity = capacity ? capacity : merge->capacity;
    size_t heap_capacity = mem_try_grow(gate, &merge->heap, merge->heap_capacity, merge->count + 1,
                                        sizeof *merge->heap);
    merge->heap_capacity = heap_capacity ? heap_capacity : merge->heap_capacity;
    return capacity != 0 && heap_capacity != 0;
}

int journal_merge_add(struct journal_merge *merge, Cairn__V1__JournalRequest__Scope scope,
                      struct span key, const void *tag, bool is_optional)
{
    CHECK(merge->started == 0);
    const struct topology *topology = merge->core->topology;
    size_t first = 1, end = topology->partition_count;
    if (scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY) {
        first = topology_locate(topology, key);
        end = first + 1;
    }
    for (size_t i = first; i < end; i++) {
        struct stream *stream = reserve_stream(merge)
                                    ? mem_try_zalloc(merge->core->gate, sizeof *stream + key.size)
                                    : NULL;
        if (!stream) {
            return ERR_NO_MEMORY;
        }
        stream->merge = merge;
        stream->group = topology->partitions[i].group;
        stream->number = (uint32_t)merge->count;
        stream->scope = scope;
        stream->tag = tag;
        stream->is_optional = is_optional;
        stream->arena.gate = merge->core->gate;
        stream->key_size = key.size;
        if (key.size > 0) {
            memcpy(stream->key, key.data, key.size);
        }
        merge->streams[merge->count++] = stream;
    }
    return 0;
}

/* --- The heap */

static bool is_before(const void *ctx, const void *left_item, const void *right_item)
{
    const struct stream *left = *(struct stream *const *)left_item;
    const struct stream *right = *(struct stream *const *)right_item;
    const Cairn__V1__JournalEntry *a = left->page->entries[left->at];
    const Cairn__V1__JournalEntry *b = right->page->entries[right->at];
    int order = (a->time > b->time) - (a->time < b->time);
    order = order ? order : (a->home > b->home) - (a->home < b->home);
    order = order
                ? order
                : span_compare(span_of(a->key.data, a->key.len), span_of(b->key.data, b->key.len));
    order = order ? order : (left->number > right->number) - (left->number < right->number);
    return left->merge->options.request.newest_first ? order > 0 : order < 0;
}

static const struct heap_type stream_heap = {
    .item_bytes = sizeof(struct stream *),
    .is_before = is_before,
};

/* --- Pages */

static void on_page(void *arg, struct cairn_result *result);

static int ask(struct stream *stream)
{
    struct journal_merge *merge = stream->merge;
    struct core *core = merge->core;
    size_t share = PAGES_BYTES / merge->count;
    if (merge->options.limit != 0 && merge->options.limit < share / ENTRY_BYTES) {
        share = merge->options.limit * ENTRY_BYTES;
    }
    Cairn__V1__JournalRequest request = merge->options.request;
    request.group = stream->group;
    request.scope = stream->scope;
    request.key = (ProtobufCBinaryData){ stream->key_size, stream->key };
    request.after = stream->page ? stream->page->resume : request.after;
    request.page_bytes = core->log_page_bytes != 0 ? core->log_page_bytes
                         : share > PAGE_BYTES_MIN  ? (uint32_t)share
                                                   : PAGE_BYTES_MIN;
    size_t size = message_size(&request.base);
    uint8_t *packed = mem_try_alloc(core->gate, size);
    if (!packed) {
        core_set_error(core, ERR_NO_MEMORY, NULL);
        return ERR_NO_MEMORY;
    }
    message_pack(&request.base, packed);
    bool is_key = stream->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__KEY;
    struct core_question question = { .verb = CORE_LOG,
                                      .group = stream->group,
                                      .key = span_of(stream->key, is_key ? stream->key_size : 0),
                                      .value = span_of(packed, size),
                                      .timeout_ms = merge->options.timeout_ms };
    int status = call_submit_question(core, &question, on_page, stream, &stream->request);
    mem_free(packed);
    merge->pending += status == 0;
    return status;
}

/* Puts a stream whose head has changed in its place. */
static int place(struct stream *stream)
{
    if (stream->at < stream->page->n_entries) {
        heap_push(&stream_heap, stream->merge->heap, &stream->merge->heap_count, &stream);
        return 0;
    }
    if (stream->page->resume.len > 0) {
        return ask(stream);
    }
    arena_fini(&stream->arena);
    stream->page = NULL;
    return 0;
}

static int take_page(struct stream *stream, struct span packed)
{
    struct journal_merge *merge = stream->merge;
    bool is_bare = stream->scope == CAIRN__V1__JOURNAL_REQUEST__SCOPE__INTERNAL;
    arena_reset(&stream->arena);
    ProtobufCAllocator allocator = message_allocator(&stream->arena);
    stream->page = message_unpack(&cairn__v1__journal_response__descriptor, &allocator, packed);
    stream->at = 0;
    int status = stream->page ? 0 : stream->arena.has_refused ? ERR_NO_MEMORY : ERR_PROTOCOL;
    for (size_t i = 0; status == 0 && i < stream->page->n_entries; i++) {
        const Cairn__V1__JournalEntry *entry = stream->page->entries[i];
        if (entry->key.len == 0 || entry->key.len > LIMIT_KEY_BYTES ||
            entry->rule_bytes > entry->key.len + 1 ||
            (!is_bare && (entry->kind < CAIRN_LOG_CREATE || entry->kind > CAIRN_LOG_EXPIRE))) {
            status = ERR_PROTOCOL;
        }
    }
    for (size_t i = 0; status == 0 && i < stream->page->n_lapsed; i++) {
        ProtobufCBinaryData prefix = stream->page->lapsed[i]->prefix;
        if (hashtab_try_reserve(&merge->lapsed, merge->core->gate)) {
            hashtab_put(&merge->lapsed, hash_bytes(prefix.data, prefix.len), merge);
        } else {
            status = ERR_NO_MEMORY;
        }
    }
    if (status != 0) {
        core_set_error(merge->core, status, "cannot read a page of the log of changes");
        return status;
    }
    route_learn(merge->core, stream->page->hint);
    /* With `since` 0, trimming may overtake the reader. That must not leave a hole in the log. */
    if (merge->returned_time != 0 && stream->page->since >= merge->returned_time) {
        core_set_error(merge->core, ERR_NO_HISTORY, "the history was trimmed while it was read");
        return ERR_NO_HISTORY;
    }
    merge->since = stream->page->since > merge->since ? stream->page->since : merge->since;
    return place(stream);
}

static int start_streams(struct journal_merge *merge)
{
    int status = 0;
    while (status == 0 && merge->started < merge->count && merge->pending < REQUESTS_MAX) {
        status = ask(merge->streams[merge->started++]);
    }
    return status;
}

static void fail(struct journal_merge *merge, int status)
{
    merge->status = journal_final_status(status);
    abandon_requests(merge);
}

static void on_page(void *arg, struct cairn_result *result)
{
    struct stream *stream = arg;
    struct journal_merge *merge = stream->merge;
    stream->request = 0;
    merge->pending--;
    int status = result->status == 0 ? take_page(stream, span_of(result->value, result->value_size))
                 : result->status == ERR_DENIED && stream->is_optional ? 0
                                                                       : result->status;
    status = status ? status : start_streams(merge);
    if (status != 0) {
        fail(merge, status);
    }
    if (status != 0 || merge->pending == 0) {
        merge->options.moved(merge->options.arg);
    }
}

/* The entry's old record may be the only one left that refers to an internal record. */
static void note_ticket(struct core *core, const Cairn__V1__JournalEntry *entry)
{
    Cairn__V1__Meta meta = CAIRN__V1__META__INIT;
    meta.attributes = entry->old_attributes;
    meta.ticket = entry->ticket;
    tickets_note_meta(core, span_of(entry->key.data, entry->key.len), &meta, entry->time - 1);
}

int journal_merge_try(struct journal_merge *merge, const Cairn__V1__JournalEntry **entry,
                      const void **tag)
{
    while (merge->status == 0) {
        struct stream *current = merge->current;
        merge->current = NULL;
        if (current) {
            current->at++;
        }
        int status = current ? place(current) : start_streams(merge);
        if (status != 0) {
            fail(merge, status);
            break;
        }
        if (merge->pending > 0 || merge->heap_count == 0) {
            return merge->pending > 0 ? ERR_BUSY : 0;
        }
        current = merge->current = merge->heap[0];
        heap_remove(&stream_heap, merge->heap, &merge->heap_count, 0);
        *entry = current->page->entries[current->at];
        *tag = current->tag;
        if ((*entry)->time <= merge->since) {
            continue; /* another partition's history begins later */
        }
        if ((*entry)->rule_bytes > 0 &&
            hashtab_find(&merge->lapsed,
                         hash_bytes((*entry)->key.data, (*entry)->rule_bytes - 1))) {
            core_set_error(merge->core, ERR_NO_HISTORY, "only a part of the transaction is kept");
            fail(merge, ERR_NO_HISTORY);
            break;
        }
        if ((*entry)->ticket.len > 0) {
            note_ticket(merge->core, *entry);
        }
        merge->returned_time = (*entry)->time;
        return 1;
    }
    return merge->status;
}

bool journal_merge_has_lapsed_rule(const struct journal_merge *merge)
{
    return merge->lapsed.count > 0;
}

uint64_t journal_merge_since(const struct journal_merge *merge)
{
    return merge->since;
}
