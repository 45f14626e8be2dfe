/* The store's identity record: the cluster and node that own the store, and its format number. The
 * number is checked before anything else is read, so an older build stops there if it does not know
 * the format.
 *
 * The number must therefore rise no later than the data. A background job rewrites the record as
 * soon as the cluster's feature level rises. If data of the new format is written before that job
 * runs, the same LMDB transaction updates the record. Without the job, a node that receives no
 * writes would keep the old number, and an older build could start on it.
 *
 * store_open.c calls store_identify, which writes the record if the store is new. The store does
 * not open if the record is damaged or missing (ERR_CORRUPT), names another cluster or node
 * (ERR_CLUSTER_MISMATCH), or has an unknown format. store_raise_level starts the background job,
 * which works on its own copy of the record. If the job fails, the next flush writes the record. */
#include "store/store_private.h"

#include "base/hash.h"
#include "base/level_stored.h"
#include "base/logger.h"
#include "store/store_dry.h"

#define STORE_MAGIC "CAIRNSTO"

static uint32_t identity_sum(struct span identity)
{
    return format_sum((struct span){ 0 }, identity, 12, FORMAT_STORE_FIRST);
}

static uint32_t format_at(uint32_t level)
{
    if (level >= LEVEL_0_8) {
        return level_format(level, FORMAT_STORE_FIRST, FORMAT_IDENTITY_STAMPS);
    }
    if (level >= LEVEL_0_7) {
        return level_format(level, FORMAT_STORE_FIRST, FORMAT_IDENTITY_SUMS);
    }
    return level_format(level, FORMAT_STORE_FIRST,
                        level < LEVEL_0_4 ? FORMAT_STORE : FORMAT_IDENTITY);
}

static void pack_identity(const struct store_config *config, uint8_t *out)
{
    memcpy(out, STORE_MAGIC, 8);
    put_u32(out + 8, format_at(config->level));
    memcpy(out + 16, config->cluster_id, 16);
    put_u64(out + 32, config->node_id);
    put_u32(out + 12, identity_sum(span_of(out, STORE_IDENTITY_BYTES)));
}

static int check_identity(const struct store_config *config, struct span stored, struct err *err)
{
    if (stored.size < 16 || memcmp(stored.data, STORE_MAGIC, 8) != 0) {
        return err_set(err, ERR_CORRUPT, "%s: not a Cairn store", config->directory);
    }
    if (get_u32(stored.data + 12) != identity_sum(stored)) {
        return err_set(err, ERR_CORRUPT, "%s: the store's identity record is damaged",
                       config->directory);
    }
    uint32_t format = get_u32(stored.data + 8);
    if (format < FORMAT_STORE_FIRST || format > FORMAT_IDENTITY_READ) {
        return format_refuse(err, config->directory, format, FORMAT_IDENTITY_READ);
    }
    if (stored.size != STORE_IDENTITY_BYTES) {
        return err_set(err, ERR_CORRUPT, "%s: the store's identity record is damaged",
                       config->directory);
    }
    if (memcmp(stored.data + 16, config->cluster_id, 16) != 0) {
        return err_set(err, ERR_CLUSTER_MISMATCH, "%s: the store belongs to another cluster",
                       config->directory);
    }
    if (get_u64(stored.data + 32) != config->node_id) {
        return err_set(err, ERR_CLUSTER_MISMATCH, "%s: the store belongs to node %llu",
                       config->directory, (unsigned long long)get_u64(stored.data + 32));
    }
    return 0;
}

int store_identity_write(const struct store_identity *identity, MDB_txn *txn, MDB_dbi meta)
{
    MDB_val key = val_of(span_of_string(STORE_IDENTITY_KEY)),
            value = val_of(span_of(identity->bytes, sizeof identity->bytes));
    return identity->is_due ? mdb_put(txn, meta, &key, &value, 0) : 0;
}

/* --- Opening */

static int write_now(struct store *store, MDB_txn *txn, struct err *err)
{
    struct store_identity identity = { .is_due = !env_is_dry(store->config.env) };
    pack_identity(&store->config, identity.bytes);
    int rc = store_identity_write(&identity, txn, store->meta);
    return rc == 0 ? 0 : store_lmdb_error(err, rc, "writing the store's identity record");
}

/* Checks the stored identity, and upgrades it if its format is too old for the feature level. A
 * newer format proves that the level has risen, even if this node's topology does not say so
 * yet. */
static int compare(struct store *store, struct span stored, MDB_txn *txn, struct err *err)
{
    int rc = check_identity(&store->config, stored, err);
    if (rc != 0) {
        return rc;
    }
    uint32_t format = get_u32(stored.data + 8);
    while (format_at(store->config.level) < format) {
        store->config.level++;
    }
    return format < format_at(store->config.level) ? write_now(store, txn, err) : 0;
}

int store_identify(struct store *store, MDB_txn *txn, struct err *err)
{
    MDB_val key = val_of(span_of_string(STORE_IDENTITY_KEY)), value;
    int rc = mdb_get(txn, store->meta, &key, &value);
    if (rc == 0) {
        return compare(store, span_of_val(value), txn, err);
    }
    if (rc != MDB_NOTFOUND) {
        return store_lmdb_error(err, rc, "reading the store's identity record");
    }
    MDB_stat stat;
    mdb_stat(txn, store->meta, &stat);
    if (stat.ms_entries != 0 && store->meta != STORE_DRY_MISSING) {
        return err_set(err, ERR_CORRUPT, "%s: the store's identity record is missing",
                       store->config.directory);
    }
    return write_now(store, txn, err);
}

/* --- Raising the feature level */

struct renewal {
    struct store_job job;
    MDB_env *lmdb;
    MDB_dbi meta;
    struct store_identity identity;
    int status; /* an LMDB return code */
};

static void free_job(struct store_job *job)
{
    mem_free(container_of(job, struct renewal, job));
}

/* Runs on the flush thread. */
static void renew_work(struct store_job *job)
{
    struct renewal *renewal = container_of(job, struct renewal, job);
    MDB_txn *txn;
    renewal->status = mdb_txn_begin(renewal->lmdb, NULL, 0, &txn);
    if (renewal->status != 0) {
        return;
    }
    renewal->status = store_identity_write(&renewal->identity, txn, renewal->meta);
    if (renewal->status == 0) {
        renewal->status = mdb_txn_commit(txn);
    } else {
        mdb_txn_abort(txn);
    }
}

/* After a failure, the next write to LMDB tries again and reports any error. */
static void renew_done(struct store_job *job)
{
    struct renewal *renewal = container_of(job, struct renewal, job);
    struct store_identity *identity = &job->store->identity;
    bool is_newest = memcmp(renewal->identity.bytes, identity->bytes, sizeof identity->bytes) == 0;
    identity->is_due = renewal->status != 0 || !is_newest;
    free_job(job);
}

void store_raise_level(struct store *store, uint32_t level)
{
    if (level <= store->config.level) {
        return;
    }
    store->config.level = level;
    pack_identity(&store->config, store->identity.bytes);
    store->identity.is_due = true;
    struct renewal *renewal = MEM_TRY_NEW(env_gate(store->config.env, MEM_STORE), struct renewal);
    if (renewal) { /* otherwise the next flush writes the identity */
        store_job_init(&renewal->job, store);
        renewal->job.work = renew_work;
        renewal->job.done = renew_done;
        renewal->job.free = free_job;
        renewal->lmdb = store->env;
        renewal->meta = store->meta;
        renewal->identity = store->identity;
        store_job_start(&renewal->job, ENV_JOB_FLUSH);
    }
}
