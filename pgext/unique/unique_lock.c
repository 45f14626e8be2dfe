/* unique_lock.c: see unique_lock.h.
 *
 * The whole index's key is its prefix, a zero byte and its id. A value's key also has the value's
 * lock_hash. Only a user who may read the whole prefix can lock them, which a writer must be able
 * to do: a lookup would silently skip the other keys.
 *
 * I1: The transaction waits for the exclusive lock only while it has no lock on the index. Otherwise
 *     two transactions with many values would deadlock.
 *
 * A widened column compares more digits than the index has. The lock is still named by the value as
 * the index rounds it, so that tables with and without the column take the same one. */
#include "pgext/unique/unique_lock.h"
#include "pgext/lock/cluster_lock.h"

enum {
    VALUES_BEFORE_WHOLE = 1000, /* beyond this, the whole index is locked if that is free */
    VALUES_BEFORE_WAIT = 65536, /* beyond this, it is waited for */
    LOCAL_VALUES = 64,          /* so many also get PostgreSQL's lock, which pg_locks shows */
    SUFFIX_BYTES = 1 + 2 * sizeof(uint64),
};

/* `value` is NULL for the whole index. */
static struct key_lock lock_of(const struct unique_locks *locks, const struct unique_value *value)
{
    const struct table *table = &locks->index->table;
    char *key = palloc0(table->prefix_size + SUFFIX_BYTES);
    int size = table->prefix_size + 1;

    memcpy(key, table->prefix, table->prefix_size);
    memcpy(key + size, &locks->index->definition.id, sizeof(uint64));
    size += sizeof(uint64);
    if (value != NULL) {
        memcpy(key + size, &value->lock_hash, sizeof(uint64));
        size += sizeof(uint64);
    }
    return (struct key_lock){ .connection = locks->connection,
                              .table = table,
                              .key = key,
                              .key_size = size,
                              .strength = value != NULL ? LCS_FORUPDATE : LCS_FORKEYSHARE };
}

bool unique_lock_owns(const struct unique_locks *locks, const char *key, size_t size)
{
    struct key_lock whole = lock_of(locks, NULL);

    return size >= (size_t)whole.key_size && memcmp(key, whole.key, whole.key_size) == 0;
}

static LockClauseStrength whole_strength(const struct unique_locks *locks)
{
    struct key_lock whole = lock_of(locks, NULL);

    return cluster_lock_strength(&whole);
}

void unique_lock_expect(struct unique_locks *locks, int64 more)
{
    int64 total = locks->count + more;
    struct key_lock whole = lock_of(locks, NULL);
    LockClauseStrength held = cluster_lock_strength(&whole);

    /* After a refusal, single rows ask again only once in a while. */
    if (held != LCS_FORUPDATE &&
        (total - 1) / VALUES_BEFORE_WHOLE > (Max(locks->count, 1) - 1) / VALUES_BEFORE_WHOLE) {
        whole.strength = LCS_FORUPDATE;
        key_lock_acquire(&whole, held == LCS_NONE && total > VALUES_BEFORE_WAIT ? LockWaitBlock
                                                                                : LockWaitSkip);
    }
}

static bool acquire(struct key_lock lock, bool is_local, enum key_lock_timing timing)
{
    LockWaitPolicy policy = timing == KEY_LOCK_AT_ONCE ? LockWaitBlock : LockWaitSkip;

    lock.timing = timing;
    return (is_local ? key_lock_acquire(&lock, policy) : cluster_lock_acquire(&lock, policy)) !=
           KEY_LOCK_BUSY;
}

/* Requests the locks in one round trip. Returns how many precede the first busy one, and gives up
 * the others. The first `local` are taken in PostgreSQL too. */
static int try_all(const struct key_lock *wanted, int count, int64 local)
{
    int asked = 0, granted = 0;

    while (asked < count && acquire(wanted[asked], asked < local, KEY_LOCK_PIPELINED)) {
        asked++;
    }
    for (int i = 0; i < asked; i++) {
        if (granted == i && cluster_lock_finish(&wanted[i])) {
            granted++;
        } else {
            key_lock_release(&wanted[i]);
        }
    }
    return granted;
}

int unique_lock_values(struct unique_locks *locks, const struct unique_value *const *values,
                       int count, bool waits)
{
    LockClauseStrength held = whole_strength(locks);
    int first = held == LCS_NONE, total = first + count, done = 0;
    int64 local = first + Max(LOCAL_VALUES - locks->count, 0);
    struct key_lock *wanted;

    if (held == LCS_FORUPDATE) {
        return count;
    }
    wanted = palloc(sizeof *wanted * total);
    for (int i = 0; i < total; i++) {
        wanted[i] = lock_of(locks, i < first ? NULL : values[i - first]);
    }
    while (done < total) {
        done += try_all(wanted + done, total - done, local - done);
        if (done == total || !waits) {
            break;
        }
        acquire(wanted[done], done < local, KEY_LOCK_AT_ONCE);
        done++;
    }
    done = Max(done - first, 0);
    locks->count += done;
    return done;
}

void unique_lock_release(struct unique_locks *locks, const struct unique_value *value)
{
    struct key_lock lock = lock_of(locks, value);

    if (whole_strength(locks) != LCS_FORUPDATE) {
        key_lock_release(&lock);
        locks->count -= locks->count > 0;
    }
}
