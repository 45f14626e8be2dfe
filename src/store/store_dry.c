/* See store_dry.h. */
#include "store/store_dry.h"

#include "base/check.h"
#include "store/store_format.h"
#include "store/store_private.h"

enum { EMPTY_MAP_BYTES = 1 << 20, READ_ONLY = MDB_RDONLY | MDB_NOLOCK };

/* LMDB cannot open an empty file for reading, so a first opening writes its head. */
static int open_scratch(struct store *store, const char *path, struct err *err)
{
    const struct store_config *config = &store->config;
    MDB_env *writer;
    int status =
        store_open_lmdb(config, path, MDB_NOSUBDIR | MDB_NOLOCK, EMPTY_MAP_BYTES, &writer, err);
    mdb_env_close(writer);
    if (status != 0) {
        return status;
    }
    return store_open_lmdb(config, path, MDB_NOSUBDIR | READ_ONLY, EMPTY_MAP_BYTES, &store->env,
                           err);
}

static int open_in_memory(struct store *store, struct err *err)
{
    char *path = NULL;
    int status = env_dry_make_scratch(store->config.env, &path, err);
    if (status == 0) {
        status = open_scratch(store, path, err);
    }
    if (status != 0) {
        err_prefix(err, "%s: cannot open an empty store in its place", store->config.directory);
    }
    mem_free(path);
    return status;
}

/* Asks the env, which knows if the store was set aside. A missing file has 0 bytes. */
static int measure_file(const struct store_config *config, uint64_t *bytes, struct err *err)
{
    struct env_file *file;
    struct err why;
    char *path = mem_printf("%s/data.mdb", config->directory);
    int status = env_file_open(config->env, path, ENV_FILE_READ, &file, &why);
    mem_free(path);
    *bytes = 0;
    if (status != 0) {
        return status == ERR_NOT_FOUND ? 0 : err_set(err, status, "%s", why.text);
    }
    status = env_file_size(config->env, file, bytes, err);
    env_file_close(config->env, file);
    return status;
}

int store_dry_open(struct store *store, struct err *err)
{
    const struct store_config *config = &store->config;
    uint64_t bytes;
    int status = measure_file(config, &bytes, err);
    if (status != 0) {
        return status;
    }
    if (bytes == 0) {
        return open_in_memory(store, err);
    }
    status = store_format_check(config->env, config->directory, err);
    if (status != 0) {
        return status;
    }
    return store_open_lmdb(config, config->directory, READ_ONLY,
                           config->map_bytes + config->spare_bytes, &store->env, err);
}

int store_begin_opening(const struct store *store, MDB_txn **out)
{
    return mdb_txn_begin(store->env, NULL, env_is_dry(store->config.env) ? MDB_RDONLY : 0, out);
}

int store_open_database(const struct store *store, MDB_txn *txn, const char *name, MDB_dbi *out)
{
    if (!env_is_dry(store->config.env)) {
        return mdb_dbi_open(txn, name, MDB_CREATE, out);
    }
    int rc = mdb_dbi_open(txn, name, 0, out);
    if (rc == MDB_NOTFOUND) {
        rc = mdb_dbi_open(txn, NULL, 0, out);
        CHECK(rc != 0 || *out == STORE_DRY_MISSING);
    }
    return rc;
}
