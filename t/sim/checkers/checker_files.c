/* See checker_files.h. The checks read the simulated disk and LMDB, and change neither. */
#include "sim/checkers/checker_files.h"

#include "base/check.h"
#include "log/log_private.h"
#include "node/node_private.h"
#include "sim/env/env_sim.h"
#include "store/large/chunk_files.h"

/* The references that LMDB holds, of all generations. */
struct references {
    uint64_t count, bytes;
    char *not_durable; /* the path of one such file, or NULL */
};

bool checker_files_is_durable(const struct log *log, uint32_t group, uint64_t index)
{
    const struct log_group *of = log_group_find(log, group);
    struct log_file_name name = { group, of->replica, index, log_index_term(&of->index, index) };
    char path[LOG_PATH_BYTES];
    log_file_path(path, log->directory, &name);
    return disk_path_is_durable(env_sim_of(log->config.env)->disk, path,
                                log_index_at(&of->index, index)->size);
}

static void add_reference(const struct store *store, struct span key, struct span stored,
                          struct references *out)
{
    struct span rest =
        span_of(key.data + SESSION_KEY_PREFIX_BYTES, key.size - SESSION_KEY_PREFIX_BYTES);
    struct chunk_file file;
    if (!chunk_file_unpack(rest, stored, &file)) {
        return;
    }
    struct chunk_file_name name = { .owner = { __builtin_bswap32(get_u32(key.data)),
                                               __builtin_bswap64(get_u64(key.data + 4)),
                                               __builtin_bswap32(get_u32(key.data + 12)) },
                                    .index = file.index };
    memcpy(name.key, rest.data + 1, CHUNK_KEY_BYTES);
    char *path = chunk_file_path(store->chunk_files, &name);
    out->count++;
    out->bytes += file.size;
    if (!out->not_durable &&
        !disk_path_is_durable(env_sim_of(store->config.env)->disk, path, file.offset + file.size)) {
        out->not_durable = mem_strdup(path);
    }
    mem_free(path);
}

static struct references find_references(const struct store *store)
{
    struct references found = { 0 };
    MDB_txn *txn;
    MDB_cursor *cursor;
    MDB_val key;
    MDB_val value;
    CHECK(mdb_txn_begin(store->env, NULL, MDB_RDONLY, &txn) == 0);
    CHECK(mdb_cursor_open(txn, store->state, &cursor) == 0);
    while (mdb_cursor_get(cursor, &key, &value, MDB_NEXT) == 0) {
        add_reference(store, span_of_val(key), span_of_val(value), &found);
    }
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    return found;
}

void checker_files_step(struct checker *checker, uint32_t node)
{
    const struct node *of = checker->nodes[node];
    const struct store *store = of->store;
    const struct env_sim *env = env_sim_of(of->env);
    if (!env->has_chunk_files || !store || checker->is_damaged[node]) {
        return;
    }
    if (disk_stats(env->disk)->chunk_files_missed > 0) { /* C42 */
        checker_fail(checker, "n%u misses a chunk file, and its disk is sound", node + 1);
    }
    if (checker->flushes[node] == store->stats.flushes) {
        return;
    }
    checker->flushes[node] = store->stats.flushes;
    struct references found = find_references(store);
    if (found.not_durable) { /* C41 */
        checker_fail(checker, "n%u refers to a chunk file that is not durable: %s", node + 1,
                     strrchr(found.not_durable, '/') + 1);
    } else if (list_is_empty(&store->jobs) && found.bytes != store_chunk_file_bytes(store)) {
        checker_fail(checker, "n%u counts %lu bytes in chunk files, and has %lu", node + 1,
                     store_chunk_file_bytes(store), found.bytes);
    }
    mem_free(found.not_durable);
}

bool checker_files_have_orphans(const struct node *node)
{
    struct references found = find_references(node->store);
    mem_free(found.not_durable);
    for (size_t i = 0; i < node->log->group_count; i++) {
        const struct log_index *index = &node->log->groups[i]->index;
        for (uint64_t at = index->log_start; at <= index->last_index; at++) {
            found.count += log_index_at(index, at)->is_filed;
        }
    }
    return disk_count_chunk_files(env_sim_of(node->env)->disk) > found.count;
}
