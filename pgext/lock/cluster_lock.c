/* cluster_lock.c: see cluster_lock.h.
 *
 * I1: A lock is listed before it is requested. So the rollback that follows any error releases it,
 *     or its place in the queue.
 * I2: Numbers grow towards the end of the list, and levels never decrease. The locks of a
 *     subtransaction are therefore one range of numbers.
 * I3: A granted lock is never requested again. A new token would hide that the old one was lost.
 *
 * A transaction block makes sure that a second node vouches for its locks
 * (request/lock/lock_handover.c), because the first may be restarted. That costs up to two messages
 * without a response. Any transaction that has held locks for a second repeats this once a second,
 * whenever it starts a statement or requests a lock. It then replaces the connections that have
 * closed. If all those nodes are restarted while the backend is idle, no node can tell it from a
 * dead one, whose locks must be free within 15 seconds. */
#include "pgext/lock/cluster_lock.h"
#include "pgext/lock/wait_graph.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "lib/ilist.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

enum {
    FIRST_WAIT_MS = 10,   /* after this, a wait shows in pg_stat_activity */
    PERIOD_MS_MAX = 1000, /* others need this transaction's edges, whatever its deadlock_timeout */
    BATCH_MIN = 16,       /* deferred locks that are requested together */
    BATCH_MAX = 1024,
    RENEW_MS = 1000,
    MIGRATION_PATIENCE = 4, /* times deadlock_timeout */
    NEW_KEYS_LIMIT = 1 << 20, /* half of the locks that a node can hold */
};

struct held_lock {
    dlist_node node;
    struct slot *slot;
    struct held_lock *older; /* in the same slot */
    struct connection *connection;
    LockClauseStrength strength;
    int level; /* subtransaction nesting level */
    uint32 number;
    struct cairn_row_call *call; /* the request in progress, or NULL */
    uint64 token;                /* 0 until it is granted */
    uint64 uses;                 /* acquisitions that have not been released */
    bool is_deferred;            /* left to cluster_lock_acquire_deferred */
    int key_size;
    char key[FLEXIBLE_ARRAY_MEMBER];
};

/* The locks whose keys have one hash. */
struct slot {
    uint64 hash;
    struct held_lock *newest;
};

static struct held_locks {
    HTAB *slots; /* NULL until the first lock; all memory is in TopTransactionContext */
    dlist_head locks;
    List *connections; /* those that have had locks; they are kept open */
    List *vouched;     /* those that have a second node to vouch for the owner */
    TimestampTz renew_at; /* for cluster_lock_renew */
    uint64 owner;
    uint32 last_number;
    const struct held_lock *granted; /* for cluster_lock_saw */
    uint64 granted_version;
    struct connection *reported; /* whose detector has this transaction's edges, or NULL */
    size_t count, deferred_count;
    struct held_lock *first_deferred; /* or an earlier lock; NULL for the head of the list */
    List *batch;                      /* the deferred locks that have been requested */
    bool is_limit_reported;
    bool is_migration; /* see key_lock.is_definition */
} held;

/* --- The list */

static uint64 hash_key(const char *key, int size)
{
    return hash_bytes_extended((const unsigned char *)key, size, 0);
}

/* Returns the newest lock on the key that is not deferred. It is the strongest that is granted. */
static struct held_lock *find(const struct connection *connection, const char *key, int size)
{
    uint64 hash = hash_key(key, size);
    struct slot *slot = held.slots != NULL ? hash_search(held.slots, &hash, HASH_FIND, NULL) : NULL;
    struct held_lock *own = slot != NULL ? slot->newest : NULL;

    while (own != NULL && (own->is_deferred || own->connection != connection ||
                           own->key_size != size || memcmp(own->key, key, size) != 0)) {
        own = own->older;
    }
    return own;
}

static void keep_open(struct connection *connection)
{
    if (!list_member_ptr(held.connections, connection)) {
        MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

        held.connections = lappend(held.connections, connection);
        connection->scans++;
        MemoryContextSwitchTo(old);
    }
}

static struct held_lock *add(const struct key_lock *lock)
{
    uint64 hash = hash_key(lock->key, lock->key_size);
    struct held_lock *own = MemoryContextAlloc(TopTransactionContext, sizeof *own + lock->key_size);
    struct slot *slot;
    bool is_found;

    if (held.slots == NULL) {
        HASHCTL control = { .keysize = sizeof hash,
                            .entrysize = sizeof *slot,
                            .hcxt = TopTransactionContext };

        held.slots =
            hash_create("cairn_fdw row locks", 8, &control, HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
        held.renew_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), RENEW_MS);
        if (held.owner != wait_graph_owner()) { /* else a statement is being repeated */
            held.owner = wait_graph_owner();
            held.last_number = 0;
        }
    }
    keep_open(lock->connection);
    slot = hash_search(held.slots, &hash, HASH_ENTER, &is_found);
    *own = (struct held_lock){ .slot = slot,
                               .older = is_found ? slot->newest : NULL,
                               .connection = lock->connection,
                               .strength = lock->strength,
                               .level = GetCurrentTransactionNestLevel(),
                               .number = ++held.last_number,
                               .uses = 1,
                               .key_size = lock->key_size };
    memcpy(own->key, lock->key, lock->key_size);
    slot->newest = own;
    dlist_push_tail(&held.locks, &own->node);
    held.count++;
    return own;
}

/* Like all that follows a rollback, this avoids a handle inside which the process is exiting. */
static void end_call(struct held_lock *own)
{
    if (own->call != NULL && own->connection->depth == 0) {
        own->connection->is_row_awaited = false;
        cairn_row_call_free(own->call);
    }
    own->call = NULL;
}

static void forget(struct held_lock *own)
{
    struct held_lock **place = &own->slot->newest;

    while (*place != own) {
        place = &(*place)->older;
    }
    *place = own->older;
    end_call(own);
    dlist_delete(&own->node);
    held.granted = NULL;
    held.count--;
    held.deferred_count -= own->is_deferred;
    held.first_deferred = held.first_deferred != own ? held.first_deferred : NULL;
    pfree(own);
}

/* --- Requests */

static void start_call(struct held_lock *own, const struct cairn_row_request *request)
{
    struct connection *connection = own->connection;
    int status;

    CHECK(own->call == NULL);
    status = cairn_row_call_start(connection->handle, request, &own->call);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
}

static void start_request(struct held_lock *own, int wait_ms)
{
    CHECK(own->token == 0); /* I3 */
    start_call(own, &(struct cairn_row_request){ .owner = held.owner,
                                                 .key = own->key,
                                                 .key_size = own->key_size,
                                                 .number = own->number,
                                                 .strength = own->strength - LCS_FORKEYSHARE,
                                                 .wait_ms = wait_ms });
}

/* Only a transaction block can become idle, and then cannot reconnect after a node's restart. */
static void vouch(struct connection *connection)
{
    if (IsTransactionBlock() && !list_member_ptr(held.vouched, connection)) {
        MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

        held.vouched = lappend(held.vouched, connection);
        MemoryContextSwitchTo(old);
        connection_row_vouch(connection, held.owner);
    }
}

void cluster_lock_renew(void)
{
    ListCell *cell;

    if (held.count == 0 || GetCurrentTimestamp() < held.renew_at) {
        return;
    }
    foreach (cell, held.connections) {
        connection_row_vouch(lfirst(cell), held.owner);
    }
    held.renew_at = TimestampTzPlusMilliseconds(GetCurrentTimestamp(), RENEW_MS);
}

static bool finish_request(struct held_lock *own, struct cairn_row_answer *answer)
{
    int status = connection_row_call_wait(own->connection, own->call, answer);

    end_call(own);
    if (status != 0) {
        connection_raise(own->connection, status,
                         status != CAIRN_UNAVAILABLE
                             ? NULL
                             : "The row's primary did not answer the request for its lock. This "
                               "server must reach every node.");
    }
    own->token = answer->token;
    held.granted = own->token != 0 ? own : NULL;
    held.granted_version = answer->version;
    vouch(own->connection);
    cluster_lock_renew();
    return own->token != 0;
}

static bool request(struct held_lock *own, int wait_ms, struct cairn_row_answer *answer)
{
    if (own->call == NULL) { /* else it shares the round trip of key_lock.beside_request */
        start_request(own, wait_ms);
        own->connection->round_trips++;
    }
    return finish_request(own, answer);
}

/* --- Waiting */

/* A detector that cannot be reached is asked again after the next period. */
static void check_deadlock(struct held_lock *own, const struct cairn_row_answer *blocked,
                           int period_ms, bool is_patient)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw waits", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    struct cairn_row_request report = { .owner = held.owner,
                                        .wait_ms = period_ms,
                                        .is_patient = is_patient };
    struct cairn_row_answer answer;
    int status;

    report.edges = wait_graph_edges(blocked->blockers, blocked->blocker_count, &report.edge_count);
    start_call(own, &report);
    MemoryContextSwitchTo(old);
    MemoryContextDelete(context);
    held.reported = own->connection;
    status = connection_row_call_wait(own->connection, own->call, &answer);
    end_call(own);
    if (status == 0 && answer.is_deadlock) {
        ereport(ERROR, (errcode(ERRCODE_T_R_DEADLOCK_DETECTED), errmsg("deadlock detected"),
                        errdetail("The transaction waits for a row of server \"%s\" whose holder, "
                                  "possibly on another PostgreSQL server, waits for it in turn.",
                                  own->connection->server_name)));
    }
}

static void withdraw_report(void)
{
    if (held.reported != NULL && held.reported->depth == 0) {
        cairn_row_withdraw(held.reported->handle, held.owner);
    }
    held.reported = NULL;
}

static void wait_for(struct held_lock *own)
{
    TimestampTz start = GetCurrentTimestamp();
    int period_ms = Min(DeadlockTimeout, PERIOD_MS_MAX), wait_ms = FIRST_WAIT_MS;
    int64 patience_ms = (int64)DeadlockTimeout * (held.is_migration ? MIGRATION_PATIENCE : 1);
    struct cairn_row_answer answer;

    while (!request(own, wait_ms, &answer)) {
        long waited_ms = TimestampDifferenceMilliseconds(start, GetCurrentTimestamp());

        if (LockTimeout > 0 && waited_ms >= LockTimeout) {
            ereport(ERROR, (errcode(ERRCODE_LOCK_NOT_AVAILABLE),
                            errmsg("canceling statement due to lock timeout")));
        }
        if (waited_ms >= period_ms) {
            check_deadlock(own, &answer, period_ms, waited_ms < patience_ms);
        }
        wait_ms = LockTimeout > 0 ? (int)Min(LockTimeout - waited_ms, period_ms) : period_ms;
        own->connection->is_row_awaited = true; /* until end_call */
    }
    withdraw_report();
}

/* --- Acquiring and releasing */

/* Releases are not acknowledged, so one may still be on its way when its COMMIT has returned. NOWAIT
 * therefore asks twice before it fails. */
static bool try_lock(struct held_lock *own, LockWaitPolicy policy)
{
    struct cairn_row_answer answer;

    return request(own, 0, &answer) || (policy == LockWaitError && request(own, 0, &answer));
}

/* Like find, and waits for the answer to a request in progress. */
static struct held_lock *find_answered(const struct key_lock *lock)
{
    struct held_lock *own = find(lock->connection, lock->key, lock->key_size);
    struct cairn_row_answer answer;

    held.granted = NULL;
    if (own != NULL && own->call != NULL) {
        finish_request(own, &answer);
    }
    return own;
}

static bool covers(const struct held_lock *own, const struct key_lock *lock)
{
    return own->token != 0 && own->strength >= lock->strength;
}

static void defer(const struct key_lock *lock)
{
    struct held_lock *own = add(lock);

    own->is_deferred = true;
    if (held.deferred_count++ == 0) {
        held.first_deferred = own;
    }
}

/* A bulk load may have more new keys than the nodes have room for locks. Leaving those to COMMIT
 * can change only which of two transactions that insert the same key fails. */
static bool is_over_limit(const struct key_lock *lock)
{
    if (!lock->is_new_key || held.count < NEW_KEYS_LIMIT) {
        return false;
    }
    if (!held.is_limit_reported) {
        held.is_limit_reported = true;
        ereport(NOTICE,
                (errmsg("transaction holds %d row locks, and does not lock further new keys",
                        NEW_KEYS_LIMIT),
                 errdetail("If another transaction inserts one of them first, COMMIT will fail.")));
    }
    return true;
}

enum key_lock_result cluster_lock_acquire(const struct key_lock *lock, LockWaitPolicy policy)
{
    struct connection *connection = lock->connection;
    struct held_lock *own = find_answered(lock);
    bool is_held = own != NULL && covers(own, lock);

    if (lock->timing == KEY_LOCK_DEFERRED && !is_held) {
        defer(lock);
    }
    if (lock->timing == KEY_LOCK_DEFERRED || lock->timing == KEY_LOCK_AT_COMMIT) {
        return KEY_LOCK_WAS_FREE;
    }
    if (is_held) {
        own->uses++;
        return KEY_LOCK_KEPT;
    }
    if (is_over_limit(lock)) {
        return KEY_LOCK_WAS_FREE;
    }
    connection_await_topology(connection, connection->options.timeout_ms);
    own = add(lock); /* I1 */
    if (lock->has_waited && lock->beside_request != NULL) {
        CHECK(lock->timing == KEY_LOCK_AT_ONCE && policy == LockWaitBlock);
        start_request(own, FIRST_WAIT_MS);
        lock->beside_request(lock->arg);
    }
    if (lock->timing == KEY_LOCK_PIPELINED) {
        start_request(own, 0);
    } else if (policy == LockWaitBlock) {
        wait_for(own);
    } else if (!try_lock(own, policy)) {
        forget(own);
        return KEY_LOCK_BUSY;
    }
    held.is_migration |= lock->is_definition && lock->strength == LCS_FORUPDATE;
    return KEY_LOCK_KEPT;
}

bool cluster_lock_finish(const struct key_lock *lock)
{
    const struct held_lock *own = find_answered(lock);

    return own == NULL || covers(own, lock);
}

bool cluster_lock_saw(const struct key_lock *lock, uint64 *version)
{
    *version = held.granted_version;
    return held.granted != NULL &&
           held.granted == find(lock->connection, lock->key, lock->key_size);
}

LockClauseStrength cluster_lock_strength(const struct key_lock *lock)
{
    const struct held_lock *own = find_answered(lock);

    return own != NULL && own->token != 0 ? own->strength : LCS_NONE;
}

void cluster_lock_release(const struct key_lock *lock)
{
    struct held_lock *own = find(lock->connection, lock->key, lock->key_size);

    if (own == NULL || own->strength != lock->strength ||
        own->level != GetCurrentTransactionNestLevel() || --own->uses > 0) {
        return;
    }
    if (own->token != 0 || own->call != NULL) {
        end_call(own);
        cairn_row_release(own->connection->handle, held.owner, own->number, own->number);
    }
    forget(own);
}

/* --- Deferred locks */

static struct held_lock *next_lock(struct held_lock *own)
{
    return dlist_has_next(&held.locks, &own->node)
               ? dlist_container(struct held_lock, node, own->node.next)
               : NULL;
}

/* Returns the first deferred lock. There must be one. */
static struct held_lock *find_deferred(void)
{
    struct held_lock *own = held.first_deferred != NULL
                                ? held.first_deferred
                                : dlist_head_element(struct held_lock, node, &held.locks);

    while (!own->is_deferred) {
        own = next_lock(own);
        CHECK(own != NULL);
    }
    return held.first_deferred = own;
}

static void end_deferral(struct held_lock *own)
{
    own->is_deferred = false;
    held.deferred_count--;
}

/* Gives up those locks of the batch that are still deferred. They are a range of numbers. */
static void end_batch(void)
{
    const struct held_lock *first = NULL;
    ListCell *cell;

    foreach (cell, held.batch) {
        struct held_lock *own = lfirst(cell);

        if (own->is_deferred) {
            end_call(own);
            own->token = 0;
            first = first != NULL ? first : own;
        }
    }
    if (first != NULL && first->connection->depth == 0) {
        cairn_row_release(first->connection->handle, held.owner, first->number,
                          ((const struct held_lock *)llast(held.batch))->number);
    }
    list_free(held.batch);
    held.batch = NIL;
}

static void add_to_batch(struct held_lock *own)
{
    MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);

    held.batch = lappend(held.batch, own);
    MemoryContextSwitchTo(old);
}

/* Requests up to `size` consecutive deferred locks at once, and returns the first that is busy, or
 * NULL. Those after it are given up, so that the rows are locked in the order of their writes. */
static struct held_lock *try_batch(struct held_lock *own, int size)
{
    struct connection *connection = own->connection;
    struct held_lock *busy = NULL;
    struct cairn_row_answer answer;
    ListCell *cell;

    for (; own != NULL && own->is_deferred && own->connection == connection && size-- > 0;
         own = next_lock(own)) {
        add_to_batch(own);
        start_request(own, 0);
    }
    connection->round_trips++;
    foreach (cell, held.batch) {
        own = lfirst(cell);
        if (!finish_request(own, &answer) && busy == NULL) {
            busy = own;
        } else if (busy == NULL) {
            end_deferral(own);
        }
    }
    end_batch();
    return busy;
}

bool cluster_lock_acquire_deferred(void)
{
    bool has_deferred = held.deferred_count > 0;
    int size = BATCH_MIN;

    while (held.deferred_count > 0) {
        struct held_lock *own = find_deferred();

        CHECK_FOR_INTERRUPTS();
        connection_await_topology(own->connection, own->connection->options.timeout_ms);
        own = try_batch(own, size);
        size = own == NULL ? Min(size * 2, BATCH_MAX) : BATCH_MIN;
        if (own != NULL) {
            add_to_batch(own); /* a rollback to a later savepoint must give up its place too */
            wait_for(own);
            end_deferral(own);
            end_batch();
        }
    }
    held.granted = NULL;
    return has_deferred;
}

/* --- Committing */

size_t cluster_lock_checks(struct connection *connection, struct cairn_check *checks)
{
    size_t count = 0;
    dlist_iter walk;

    dlist_foreach(walk, &held.locks)
    {
        const struct held_lock *own = dlist_container(struct held_lock, node, walk.cur);

        if (own->connection != connection || own->token == 0) {
            continue;
        }
        if (checks != NULL) {
            checks[count] = (struct cairn_check){ .key = own->key,
                                                  .key_size = own->key_size,
                                                  .condition = CAIRN_IF_LOCKED,
                                                  .version = own->token };
        }
        count++;
    }
    return count;
}

size_t cluster_lock_count(void)
{
    return held.count;
}

/* --- The end of a transaction */

static void release_from(uint32 first)
{
    ListCell *cell;

    withdraw_report();
    foreach (cell, held.connections) {
        struct connection *connection = lfirst(cell);

        if (connection->depth == 0) {
            cairn_row_release(connection->handle, held.owner, first, held.last_number);
        }
    }
}

void cluster_lock_subtransaction_end(bool is_commit)
{
    int level = GetCurrentTransactionNestLevel();
    dlist_node *node = dlist_is_empty(&held.locks) ? NULL : dlist_tail_node(&held.locks);
    uint32 first = 0;

    if (held.batch != NIL) {
        end_batch();
        withdraw_report();
    }
    while (node != NULL && dlist_container(struct held_lock, node, node)->level >= level) { /* I2 */
        struct held_lock *own = dlist_container(struct held_lock, node, node);

        node = dlist_has_prev(&held.locks, node) ? node->prev : NULL;
        if (is_commit) {
            own->level = level - 1;
        } else {
            first = own->number;
            forget(own);
        }
    }
    if (first != 0) {
        release_from(first);
    }
}

void cluster_lock_release_all(void)
{
    ListCell *cell;
    dlist_iter walk;

    dlist_foreach(walk, &held.locks)
    {
        end_call(dlist_container(struct held_lock, node, walk.cur));
    }
    release_from(0);
    foreach (cell, held.connections) {
        ((struct connection *)lfirst(cell))->scans--;
    }
    held = (struct held_locks){ .owner = held.owner, .last_number = held.last_number };
}
