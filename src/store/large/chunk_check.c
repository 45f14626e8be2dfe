/* See chunk_check.h. */
#include "store/large/chunk_check.h"

#include "store/large/chunk_files.h"

static bool is_damaged(const struct store *store, const struct store_name *owner, struct span key,
                       struct span stored)
{
    struct chunk_file file;
    struct env_file_id id;
    struct span value;
    struct err err;
    if (!chunk_file_unpack(key, stored, &file)) {
        return store_state_check(key, stored, &value, &err) != 0;
    }
    struct chunk_file_name name = { .owner = *owner, .index = file.index };
    memcpy(name.key, key.data + 1, sizeof name.key);
    char *path = chunk_file_path(store->chunk_files, &name);
    uint8_t *bytes = mem_alloc(file.size + 1);
    bool is_wrong =
        env_file_identify(store->config.env, path, &id, &err) == 0 &&
        chunk_file_read(store->chunk_files, owner, key, &file, bytes, &err) == ERR_CORRUPT;
    mem_free(bytes);
    mem_free(path);
    return is_wrong;
}

void chunk_check_replica(struct store_replica *replica, size_t most, struct buf *keys)
{
    struct store *store = replica->store;
    struct store_name owner = store_replica_name(replica);
    uint8_t first[SESSION_KEY_PREFIX_BYTES + 1];
    struct span prefix = span_of(first, sizeof first);
    MDB_val at = val_of(prefix);
    MDB_val stored;
    MDB_cursor *cursor;
    struct err err;
    store_name_sessions(&owner, first);
    first[SESSION_KEY_PREFIX_BYTES] = STORE_STATE_CHUNK;
    if (store_reader_begin(store, &err) != 0 ||
        mdb_cursor_open(store->reader, store->state, &cursor) != 0) {
        return;
    }
    for (int rc = mdb_cursor_get(cursor, &at, &stored, MDB_SET_RANGE);
         rc == 0 && most > 0 && span_has_prefix(span_of_val(at), prefix);
         rc = mdb_cursor_get(cursor, &at, &stored, MDB_NEXT)) {
        struct span key = span_of((const uint8_t *)at.mv_data + SESSION_KEY_PREFIX_BYTES,
                                  at.mv_size - SESSION_KEY_PREFIX_BYTES);
        if (state_key_is_chunk(key) && store_map_check(&store->map, stored, &err) == 0 &&
            is_damaged(store, &owner, key, span_of_val(stored))) {
            buf_append(keys, key.data + 1, CHUNK_KEY_BYTES);
            most--;
        }
    }
    mdb_cursor_close(cursor);
}
