/* See generations.h. */
#include "client/index/generations.h"

#include "client/client_private.h"
#include "client/core_private.h"
#include "client/file_access.h"
#include "client/index/barrier.h"
#include "client/index/generation_ask.h"
#include "client/index/indexes.h"
#include "query/generation_list.h"

bool cairn_generation_has_publishers(const struct cairn *cairn)
{
    return !file_access_is_standby(cairn);
}

void cairn_generation_cluster(const struct cairn *cairn, char out[CAIRN_GENERATION_CLUSTER_BYTES])
{
    file_access_cluster(cairn, out);
}

uint32_t cairn_generation_changes(const struct cairn *cairn)
{
    return cairn->core->heard_changes;
}

/* --- Lookups */

static void on_answer(void *arg, int status, const struct frame *frame)
{
    struct cairn_generation_lookup *lookup = *(struct cairn_generation_lookup **)arg;
    lookup->is_done = true;
    lookup->status = status != 0 ? status : generation_read_answer(frame, &lookup->generation);
}

static void ask(struct cairn_generation_lookup *lookup, const struct generation_question *question,
                uint64_t now_us)
{
    lookup->status =
        generation_ask(lookup->cairn->core, question, on_answer, lookup, now_us, &lookup->id);
    lookup->is_done = lookup->status != 0;
}

static void on_topology(void *arg, int status, const struct frame *frame)
{
    struct cairn_generation_lookup *lookup = arg;
    const struct core *core = lookup->cairn->core;
    if (status == 0) {
        ask(lookup, &(struct generation_question){ .key = span_of_string(lookup->key) },
            core->now_us);
    } else {
        lookup->status = status;
        lookup->is_done = true;
    }
}

void cairn_generation_begin(struct cairn *cairn, const char *key,
                            struct cairn_generation_lookup *lookup)
{
    *lookup = (struct cairn_generation_lookup){ .cairn = cairn, .key = key };
    sockets_touch(cairn->sockets);
    lookup->status =
        core_want_topology(cairn->core, on_topology, lookup, 0, sockets_now_us(), &lookup->id);
    lookup->is_done = lookup->status != 0;
}

void cairn_generation_abandon(struct cairn_generation_lookup *lookup)
{
    if (lookup->cairn && !lookup->is_done) {
        core_abandon(lookup->cairn->core, lookup->id);
    }
    *lookup = (struct cairn_generation_lookup){ 0 };
}

int cairn_generation_end(struct cairn_generation_lookup *lookup, struct cairn_generation *out)
{
    int status = 0;
    while (status == 0 && !lookup->is_done) {
        status = client_turn(lookup->cairn, &lookup->is_done);
    }
    status = status != 0 ? status : lookup->status;
    *out = lookup->generation;
    cairn_generation_abandon(lookup);
    return status;
}

int cairn_generation_read(struct cairn *cairn, const struct cairn_request *get,
                          struct cairn_result *result, struct cairn_generation *out)
{
    struct cairn_generation_lookup lookup = { .cairn = cairn };
    struct generation_question question = { .key = span_of(get->key, get->key_size),
                                            .timeout_ms = get->timeout_ms };
    *out = (struct cairn_generation){ 0 };
    *result = (struct cairn_result){ 0 };
    int status = client_wait_for_topology(cairn, get->timeout_ms);
    if (status != 0) {
        return status;
    }
    sockets_touch(cairn->sockets);
    ask(&lookup, &question, sockets_now_us());
    result->status = cairn_call(cairn, get, result);
    if (result->status == ERR_CANCELLED && !lookup.is_done) {
        cairn_generation_abandon(&lookup);
        return ERR_CANCELLED;
    }
    return cairn_generation_end(&lookup, out);
}

/* --- Publishing and committing */

size_t cairn_generation_declare(const char *key, const char *prefix, uint64_t number, uint32_t hash,
                                void *out)
{
    struct generation_entry entry = { number, hash, span_of_string(key), span_of_string(prefix) };
    if (out) {
        generation_pack(&entry, out);
    }
    return generation_size(&entry);
}

/* The newest comes first, so it hides earlier ones for the same key. */
static void note_publication(struct buf *publications, const char *key, uint32_t hash)
{
    size_t size = cairn_generation_declare(key, "", 0, hash, NULL), old_size = publications->size;
    buf_extend(publications, size);
    memmove(publications->data + size, publications->data, old_size);
    cairn_generation_declare(key, "", 0, hash, publications->data);
}

int cairn_generation_raise(struct cairn *cairn, const char *key, const char *prefix, uint32_t hash)
{
    struct cairn_generation_lookup lookup = { .cairn = cairn };
    struct generation_question question = {
        .key = span_of_string(key), .prefix = span_of_string(prefix), .raises = true, .hash = hash
    };
    struct cairn_generation raised;
    uint8_t room[BARRIER_GENERATION_BYTES];
    sockets_touch(cairn->sockets);
    ask(&lookup, &question, sockets_now_us());
    int status = cairn_generation_end(&lookup, &raised);
    if (status == 0) {
        status = indexes_barrier(cairn, barrier_declare_generation(raised.number, room));
    }
    note_publication(&cairn->core->publications, key, status == 0 ? hash : 0);
    return status;
}

int cairn_generation_create(struct cairn *cairn, const char *key, const char *prefix, uint32_t hash)
{
    struct cairn_generation_lookup lookup = { .cairn = cairn };
    struct generation_question question = { .key = span_of_string(key),
                                            .prefix = span_of_string(prefix),
                                            .raises = true,
                                            .is_unlocked = true,
                                            .hash = hash };
    struct cairn_generation created;
    sockets_touch(cairn->sockets);
    ask(&lookup, &question, sockets_now_us());
    return cairn_generation_end(&lookup, &created);
}

void cairn_generation_release(struct cairn *cairn)
{
    cairn->core->publications.size = 0;
}
