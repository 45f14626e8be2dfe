/* Maintains the store's directory index (directory_index.h). The index is created at the first
 * lookup, filled by an incremental walk over all keys, and updated as entries are applied.
 *
 * A replica becomes "known" when the walk has covered all its keys. Keys applied during the walk
 * are added too, whether or not the walk has passed them. A replica becomes unknown again when its
 * content is replaced, by a replica snapshot or by another replica of the same group.
 *
 * Deleting keys clears no bits. The index is therefore rebuilt after many false positives. When it
 * is crowded, it is rebuilt with a larger table, up to INDEX_BYTES_MAX.
 *
 * request/files/verb_lookup.c calls store_directories_want and store_find_directory, and reports false
 * positives with store_had_none_below. The node's timer calls store_directories_step to advance the
 * walk. The store owns the index. If memory is short or a replica cannot be read, the replica stays
 * unknown and lookups still search it. */
#include "store/store_private.h"

#include "base/check.h"

enum {
    INDEX_BYTES_FIRST = 1 << 20,
    INDEX_BYTES_MAX = 64 << 20,
    CROWDED_PART = 4, /* crowded means that more than 1/4 of the rows are used */
    STEP_KEYS = 2048,
    FALSE_POSITIVES_MAX = 100 * 1000, /* since the index was last rebuilt */
};

static void begin(struct store *store, size_t bytes)
{
    struct store_directories *directories = &store->folders;
    directory_index_fini(&directories->index);
    directories->walked = NULL;
    directories->vain = 0;
    directories->bytes = bytes;
    directories->has_unknown = directory_index_init(
        &directories->index, env_gate(store->config.env, MEM_STORE), directories->groups, bytes);
}

void store_directories_want(struct store_replica *replica, uint32_t groups)
{
    struct store *store = replica->store;
    struct store_directories *directories = &store->folders;
    if (groups > directories->groups || !directories->index.rows) {
        directories->groups = groups;
        begin(store, directories->bytes ? directories->bytes : INDEX_BYTES_FIRST);
    }
}

void store_directories_forget(struct store_replica *replica)
{
    struct store_directories *directories = &replica->store->folders;
    directory_index_set_known(&directories->index, replica->group, false);
    directories->has_unknown = directories->index.rows != NULL;
    directories->walked = directories->walked == replica ? NULL : directories->walked;
}

static struct store_replica *find_unknown(const struct store *store)
{
    LIST_FOR(link, &store->replicas)
    {
        struct store_replica *replica = container_of(link, struct store_replica, link);
        if (replica->group != 0 && !replica->is_stopped &&
            !directory_index_is_known(&store->folders.index, replica->group)) {
            return replica;
        }
    }
    return NULL;
}

/* Continues the walk of one replica for up to *left keys. Returns false if it cannot be read
 * now. */
static bool walk(struct store *store, struct store_replica *replica, size_t *left)
{
    struct store_directories *directories = &store->folders;
    struct store_cursor *cursor;
    struct err err;
    struct span key, from = span_of(directories->from, directories->from_size);
    if (store_cursor_open(replica, from, span_of(NULL, 0), false, &cursor, &err) != 0) {
        return false;
    }
    store_cursor_keys_only(cursor);
    int status;
    while ((status = store_cursor_next(cursor, &key, NULL, &err)) == 1) {
        if (*left == 0) { /* the next step resumes at this key */
            memcpy(directories->from, key.data, key.size);
            directories->from_size = key.size;
            break;
        }
        --*left;
        directory_index_note(&directories->index, replica->group, key);
    }
    store_cursor_close(cursor);
    if (status == 0) {
        directory_index_set_known(&directories->index, replica->group, true);
        directories->walked = NULL;
    }
    return status >= 0;
}

bool store_directories_step(struct store *store)
{
    struct store_directories *directories = &store->folders;
    size_t left = STEP_KEYS;
    if (!directories->index.rows) {
        return false;
    }
    bool is_crowded = directories->index.used > directories->index.row_count / CROWDED_PART &&
                      directories->bytes < INDEX_BYTES_MAX;
    if (is_crowded || directories->vain > FALSE_POSITIVES_MAX) {
        begin(store, is_crowded ? directories->bytes * 4 : directories->bytes);
    }
    if (!directories->has_unknown) {
        return false;
    }
    while (left > 0) {
        if (!directories->walked) {
            directories->walked = find_unknown(store);
            directories->from_size = 0;
        }
        if (!directories->walked) {
            directories->has_unknown = false;
            break;
        }
        if (!walk(store, directories->walked, &left)) {
            directories->walked = NULL;
            break;
        }
    }
    return true;
}

void store_find_directory(const struct store_replica *replica, struct span directory,
                          uint64_t *groups, size_t words)
{
    directory_index_find(&replica->store->folders.index, directory, groups, words);
}

void store_had_none_below(struct store_replica *replica)
{
    replica->store->folders.vain++;
}
