/* commit_check.c: checks the conditions of writes and row locks by looking their keys up.
 *
 * A commit to several servers is one transaction for each. All conditions are checked first, so
 * that conflicts and duplicates are found before anything is written. A concurrent change after
 * that check, or a cluster failure, can still leave the commit partly applied. That is reported as
 * SQLSTATE 40003.
 *
 * The lookups are sent in chunks, which are batches of up to 8,192 requests. A chunk has its own
 * memory context, which also frees the client library's results when an error is raised. */
#include "pgext/commit/commit.h"
#include "pgext/cluster/connection.h"
#include "pgext/txn/load.h"
#include "pgext/publish/table_copy.h"
#include "pgext/unique/unique_check.h"
#include "pgext/txn/write_buffer.h"

#include "utils/memutils.h"

enum { CHUNK_WRITES = 8192 };

/* A batch of requests in progress. Its results hold memory of the client library, which the memory
 * context's callback frees. */
struct chunk {
    struct cairn_request *requests;
    struct cairn_result *results;
    struct write_key **keys;
    size_t count;
    MemoryContextCallback callback;
};

static void chunk_clear(void *arg)
{
    struct chunk *chunk = arg;

    for (size_t i = 0; i < chunk->count; i++) {
        cairn_result_free(&chunk->results[i]);
    }
    chunk->count = 0;
}

/* Allocates a chunk in a new memory context, with room for no more than `writes` requests. Most
 * commits write one key, and zeroing a full-size chunk would cost more than that write. */
static struct chunk *chunk_new(size_t writes, MemoryContext *context)
{
    size_t capacity = Min(writes, CHUNK_WRITES);
    struct chunk *chunk;
    MemoryContext old;

    *context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw commit", ALLOCSET_DEFAULT_SIZES);
    old = MemoryContextSwitchTo(*context);
    chunk = palloc0(sizeof *chunk);
    chunk->requests = palloc0(sizeof *chunk->requests * capacity);
    chunk->results = palloc0(sizeof *chunk->results * capacity);
    chunk->keys = palloc0(sizeof *chunk->keys * capacity);
    chunk->callback = (MemoryContextCallback){ .func = chunk_clear, .arg = chunk };
    MemoryContextRegisterResetCallback(*context, &chunk->callback);
    MemoryContextSwitchTo(old);
    return chunk;
}

static void add_lookup(const struct connection *connection, struct chunk *chunk,
                       struct write_key *key)
{
    chunk->keys[chunk->count] = key;
    chunk->requests[chunk->count++] =
        (struct cairn_request){ .verb = CAIRN_GET_META,
                                .key = key->bytes,
                                .key_size = key->size,
                                .timeout_ms = connection->options.commit_timeout_ms };
}

static void check_chunk(struct connection *connection, struct chunk *chunk, struct commit *commit)
{
    connection_call_many(connection, chunk->requests, chunk->count, chunk->results, false);
    for (size_t i = 0; i < chunk->count && commit_is_ready(commit); i++) {
        const struct write *oldest = write_oldest(chunk->keys[i]);
        const struct cairn_result *result = &chunk->results[i];
        uint64 actual = result->status == 0 ? result->meta.version : 0;

        if (oldest->condition != CAIRN_ALWAYS && oldest->condition != CAIRN_IF_PRESENT &&
            actual != oldest->version) {
            commit->result = commit_write_refused(chunk->keys[i], actual);
        }
    }
    chunk_clear(chunk);
}

static void check_locks(struct connection *connection, size_t count, struct commit *commit)
{
    MemoryContext context;
    struct chunk *chunk = chunk_new(count, &context);
    struct row_lock *next = write_buffer_locks(connection->buffer);

    while (next != NULL && commit_is_ready(commit)) {
        struct row_lock *first = next;
        size_t at = 0;

        for (; next != NULL && chunk->count < Min(count, CHUNK_WRITES); next = next->below) {
            chunk->requests[chunk->count++] =
                (struct cairn_request){ .verb = CAIRN_GET_META,
                                        .key = next->key,
                                        .key_size = next->size,
                                        .timeout_ms = connection->options.commit_timeout_ms };
        }
        connection_call_many(connection, chunk->requests, chunk->count, chunk->results, false);
        for (struct row_lock *lock = first; lock != next && commit_is_ready(commit);
             lock = lock->below) {
            const struct cairn_result *result = &chunk->results[at++];
            uint64 actual = result->status == 0 ? result->meta.version : 0;

            if (lock->version == VERSION_ANY ? actual == 0 : actual != lock->version) {
                commit->result = commit_row_changed(lock->key, lock->size, lock->version, actual);
            }
        }
        chunk_clear(chunk);
    }
    MemoryContextDelete(context);
}

void check_conditions(struct commit *commit)
{
    struct connection *connection = commit->connection;
    MemoryContext context;
    struct chunk *chunk;

    /* A node would refuse the writes too, but perhaps only after another server has committed. */
    table_copy_follow(connection, false, true);
    unique_follow_definitions(connection, &commit->result.detail);
    if (commit->result.detail != NULL) {
        commit->result.outcome = COMMIT_UPSERT_OUTDATED;
        return;
    }
    /* So would a row lock. A bulk load may have more new keys than a node has room for
     * locks. Only another INSERT can hold one of them, and one of the two gets a duplicate. */
    commit_lock_writes(connection, !load_is_used(connection->buffer), commit);
    chunk = chunk_new(commit->total, &context);
    for (struct write_key *key = write_buffer_first(connection->buffer);
         key != NULL && commit_is_ready(commit); key = key->next[0]) {
        if (commit_sends(key) && write_oldest(key)->condition != CAIRN_ALWAYS) {
            add_lookup(connection, chunk, key);
            if (chunk->count == CHUNK_WRITES) {
                check_chunk(connection, chunk, commit);
            }
        }
    }
    if (chunk->count > 0 && commit_is_ready(commit)) {
        check_chunk(connection, chunk, commit);
    }
    MemoryContextDelete(context);
    if (commit_is_ready(commit)) {
        commit_check_locks(commit, 0);
    }
    if (commit->locks > 0 && commit_is_ready(commit)) {
        check_locks(connection, commit->locks, commit);
    }
}

void check_vanished_inserts(struct connection *connection, void *arg)
{
    struct commit *commit = arg;
    struct write_buffer *buffer = connection->buffer;
    MemoryContext context;
    struct chunk *chunk;

    if (buffer == NULL || !write_buffer_has_vanished_inserts(buffer) || !commit_is_ready(commit)) {
        return;
    }
    commit->connection = connection;
    chunk = chunk_new(write_buffer_count(buffer), &context);
    for (struct write_key *key = write_buffer_first(buffer); key != NULL; key = key->next[0]) {
        if (key->newest != NULL && !commit_sends(key) && write_oldest(key)->is_unchecked) {
            add_lookup(connection, chunk, key);
        }
        if (chunk->count == CHUNK_WRITES || (chunk->count > 0 && key->next[0] == NULL)) {
            check_chunk(connection, chunk, commit);
        }
    }
    MemoryContextDelete(context);
}
