/* A lock object has all that this mount knows about the locks of one file: the locks that it has
 * granted (grants.h), the queue of requests (queue.c), and the table that is stored in the cluster.
 * It lasts while any of them has something of this mount. An inode reaches it through its lockers.
 * Two inodes share an object if their locks have the same place.
 *
 * No request writes the table. object_reconcile compares the mount's stored lines with those that
 * it wants, and writes the difference. It wants the granted locks, the claim of the current request,
 * and any spare lines (spare.c). So a request that fails or is cancelled only has to leave the queue.
 *
 *              the lines differ                      any failure
 *     CURRENT <================> WRITING --------------------------------> STALE
 *       ^ |        written                                                 |  ^
 *       | +---- a request needs a newer table ----> READING <--- a pause --+  |
 *       +------------------- read ------------------+     +---- any failure --+
 *
 * A waiter whose writes keep failing passes from STALE through KNOCKING to READING (waiters.c).
 *
 * A new object is CURRENT with no record. That is a guess, which the condition of the first write
 * checks. So an uncontended lock costs one write and no read, and so does its release.
 *
 * Reads and writes have no deadline. The client library repeats a write until the nodes tell its
 * outcome, so none can be applied after it was answered. Conditions alone would not ensure that,
 * because a table can become absent again, or get the same text again.
 *
 * A user who may only read the file replaces the table by a transaction that names the old table
 * and the sessions that have ended, so that a node can check the change
 * (request/files/lock_change.h).
 *
 * Invariants, which object_check asserts after each step:
 * L1. Every granted lock is stored under the present session. So is a claim that is being prepared.
 *     At a local place, none is.
 * L2. The write in flight has those locks too. There is at most one read or write in flight.
 * L3. At most one request is past REQUEST_POLLING, and it is `current`. */
#include "object.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/lock_line.h"
#include "base/mem.h"
#include "fuse/sys/host.h"

enum {
    PAUSE_FIRST_US = 1000, /* both pauses double each time */
    POLL_PAUSE_BUSY_US = 4000,
    POLL_PAUSE_LAST_US = 100 * 1000,
    RETRY_PAUSE_LAST_US = 1000 * 1000,
    ENDED_MAX = 64, /* sessions whose lines one write removes */
};

/* The sessions whose lines a write removes. */
struct ended {
    uint64_t sessions[ENDED_MAX];
    size_t count;
};

static void report_change(struct lock_object *object, struct locker *locker)
{
    object->locks->hooks.changed(object->locks->arg, locker);
}

struct lock_object *object_get(struct locks *locks, const struct lock_place *place)
{
    uint64_t hash = hash_bytes(place->table, strlen(place->table));
    HASHCHAIN_FOR(node, &locks->by_place, hash)
    {
        struct lock_object *object = container_of(node, struct lock_object, by_place);
        if (strcmp(object->place.table, place->table) == 0) {
            return object;
        }
    }
    struct lock_object *object = mem_alloc(sizeof *object);
    *object = (struct lock_object){ .locks = locks,
                                    .place = *place,
                                    .grants = { .object = object, .changed = report_change } };
    list_init(&object->queue);
    list_prepend(&locks->objects, &object->link);
    hashchain_add(&locks->by_place, NULL, &object->by_place, hash);
    return object;
}

void object_free(struct lock_object *object)
{
    hashchain_remove(&object->locks->by_place, &object->by_place);
    list_remove(&object->link);
    list_remove(&object->in_active);
    list_remove(&object->in_runnable);
    grants_fini(&object->grants);
    lock_table_fini(&object->stored.lines);
    lock_table_fini(&object->sent.lines);
    free(object->stored.text);
    free(object->sent.text);
    free(object);
}

/* --- Comparing */

static bool is_own_line(const struct lock_object *object, const struct lock *line)
{
    return session_has_begun(&object->locks->session) && line->session == object->locks->session.id;
}

bool object_is_rival_line(const struct lock_object *object, const struct lock *line)
{
    return line->session != LOCK_WAITER_SESSION && !is_own_line(object, line) &&
           rivals_verdict(&object->locks->rivals, line->session) != RIVAL_GONE;
}

/* The granted locks, plus the current request's claim if it has reached `least`. A claim adds to
 * what its owner has, but takes nothing away. A local place stores none, so its table is never read
 * or written. Spare lines count like a claim in REQUEST_CLAIMING, because nobody relies on them. The
 * result is valid until the next call. */
static const struct lock_table *own_locks(const struct lock_object *object,
                                          enum request_state least)
{
    const struct lock_table *granted = &object->grants.table;
    const struct lock_request *claim = object->current;
    struct lock_table *own = &object->locks->own;
    if (object->place.is_local) {
        own->count = 0;
        return own;
    }
    lock_table_copy(own, granted);
    if (least == REQUEST_CLAIMING && object_has_spare(object) &&
        is_own_line(object, &object->spare.owner)) {
        spare_add_lines(object, own);
    }
    if (claim != NULL && claim->verb == LOCK_TAKE && claim->state >= least &&
        claim->state != REQUEST_PUBLISHING && is_own_line(object, &claim->lock)) {
        lock_table_set(own, &claim->lock, false);
        for (size_t i = 0; i < granted->count && !claim->lock.is_write; i++) {
            const struct lock *lock = &granted->locks[i];
            if (lock->is_write && lock_is_of_owner(lock, &claim->lock) &&
                lock_overlaps(lock, &claim->lock)) {
                lock_table_set(own, lock, false);
            }
        }
    }
    lock_table_normalize(own);
    return own;
}

/* The result is valid until the next call. */
static const struct lock_table *own_lines(const struct lock_object *object,
                                          const struct stored_table *table)
{
    struct lock_table *own = &object->locks->stored_own;
    own->count = 0;
    for (size_t i = 0; i < table->lines.count; i++) {
        if (is_own_line(object, &table->lines.locks[i])) {
            lock_table_add(own, &table->lines.locks[i]);
        }
    }
    lock_table_normalize(own);
    return own;
}

bool object_is_matched(const struct lock_object *object)
{
    const struct lock_table *wanted = own_locks(object, REQUEST_CLAIMING);
    const struct lock_table *stored = own_lines(object, &object->stored);
    return lock_table_covers(stored, wanted) && lock_table_covers(wanted, stored);
}

static bool has_promised_locks(const struct lock_object *object, const struct stored_table *table)
{
    return lock_table_covers(own_lines(object, table), own_locks(object, REQUEST_PREPARING));
}

void object_check(const struct lock_object *object)
{
    CHECK(object->grants.table.count == 0 || session_has_begun(&object->locks->session)); /* L1 */
    CHECK(has_promised_locks(object, &object->stored));                                   /* L1 */
    CHECK(object->state != OBJECT_WRITING || has_promised_locks(object, &object->sent));  /* L2 */
    LIST_FOR(link, &object->queue)
    {
        CHECK((REQUEST(link)->state > REQUEST_POLLING) == (REQUEST(link) == object->current));
    }
}

/* --- Answers */

static uint64_t next_pause_us(uint64_t pause_us, uint64_t last_us)
{
    return pause_us == 0 ? PAUSE_FIRST_US : pause_us < last_us / 2 ? pause_us * 2 : last_us;
}

static void become_current(struct lock_object *object)
{
    object->state = OBJECT_CURRENT;
    object->seen = object->exchanges;
    object->poll_pause_us = next_pause_us(object->poll_pause_us, POLL_PAUSE_LAST_US);
    object->poll_us = clock_now_us() + object->poll_pause_us;
}

static void become_stale(struct lock_object *object, bool pauses)
{
    object->state = OBJECT_STALE;
    object->retry_pause_us =
        pauses ? next_pause_us(object->retry_pause_us, RETRY_PAUSE_LAST_US) : 0;
    object->retry_us = clock_now_us() + object->retry_pause_us;
}

/* Goes back to the guess of a new object. */
static void forget_table(struct lock_object *object)
{
    free(object->stored.text);
    object->stored = (struct stored_table){ .lines = object->stored.lines };
    object->stored.lines.count = 0;
    object->state = OBJECT_CURRENT;
    object->seen = 0;
}

/* The user has lost access to the table. The mount's lines in it can end only with its session. */
static void abandon_table(struct lock_object *object)
{
    object->locks->has_stranded_lines |= own_lines(object, &object->stored)->count > 0;
    forget_table(object);
}

static bool has_nothing_to_keep(const struct lock_object *object)
{
    return own_locks(object, REQUEST_PREPARING)->count == 0;
}

/* Returns 0 or an errno. */
static int take_table(struct lock_object *object, struct cairn_result *result)
{
    uint64_t version = object->stored.text != NULL ? object->version : 0;
    forget_table(object);
    /* A table that changes is polled more often, because a lock is idle until its next holder
     * looks. */
    if (version != (result->status == 0 ? result->meta.version : 0) &&
        object->poll_pause_us > POLL_PAUSE_BUSY_US) {
        object->poll_pause_us = POLL_PAUSE_BUSY_US;
    }
    if (result->status == 0) {
        object->version = result->meta.version;
        object->stored.size = result->value_size;
        object->stored.text = cairn_result_take_value(result);
    }
    if (!lock_table_parse(&object->stored.lines, object->stored.text, object->stored.size)) {
        host_log(LOG_ERR,
                 "not a table of locks key=%s advice=\"the key does not hold a valid lock table; "
                 "delete it\"",
                 object->place.table);
        forget_table(object);
        return ENOLCK;
    }
    if (result->status == 0) {
        waiters_note_knock(object, &result->meta);
    }
    become_current(object);
    return 0;
}

static void table_read(void *arg, struct cairn_result *result)
{
    struct lock_object *object = arg;
    struct locks *locks = object->locks;
    int error = 0;
    CHECK(object->state == OBJECT_READING && !locks->is_running);
    locks->is_running = true;
    if (result->status == 0 || result->status == CAIRN_NOT_FOUND) {
        /* A read between two failed writes is no progress. */
        object->progress_us = object->retry_pause_us == 0 ? clock_now_us() : object->progress_us;
        error = take_table(object, result);
        queue_reconsider(object);
        /* Others remove the lines only of a session that they have found dead. */
        if (!has_promised_locks(object, &object->stored)) {
            locks_give_up(locks);
        }
    } else {
        become_stale(object, true);
        error = lock_record_may_retry(result->status) ? 0 : lock_record_errno(result->status);
        if (result->status == CAIRN_DENIED && has_nothing_to_keep(object)) {
            abandon_table(object);
        }
    }
    if (error != 0) {
        queue_refuse_all(object, error);
    }
    locks->is_running = false;
    locks_wake(object);
    locks_run(locks);
}

static void note_refusal(struct lock_object *object, int status)
{
    bool was_claim = queue_refuse_write(object, lock_record_errno(status));
    become_stale(object, !was_claim);
    if (status == CAIRN_DENIED && !was_claim && has_nothing_to_keep(object)) {
        abandon_table(object);
    }
}

static void note_write(struct lock_object *object, int status, uint64_t version)
{
    struct locks *locks = object->locks;
    bool is_answer = !lock_record_may_retry(status);
    CHECK(object->state == OBJECT_WRITING && !locks->is_running);
    locks->is_running = true;
    object->progress_us = is_answer ? clock_now_us() : object->progress_us;
    if (status == 0) {
        struct stored_table old = object->stored;
        object->stored = object->sent;
        object->sent = old;
        object->version = version;
        object->retry_pause_us = object->poll_pause_us = object->losing_us = 0;
        become_current(object);
    } else if (status == CAIRN_EXISTS || status == CAIRN_CONDITION_FAILED ||
               status == CAIRN_NOT_FOUND) {
        object->losing_us = object->losing_us != 0 ? object->losing_us : clock_now_us();
        become_stale(object, false);
    } else if (status == CAIRN_DENIED && !object->is_reader) {
        object->is_reader = true;
        become_stale(object, false);
    } else if (is_answer) {
        note_refusal(object, status);
    } else {
        become_stale(object, true);
    }
    locks->is_running = false;
    locks_wake(object);
    locks_run(locks);
}

static void table_written(void *object, struct cairn_result *result)
{
    note_write(object, result->status, result->meta.version);
}

static void table_transacted(void *object, struct cairn_outcome *outcome)
{
    note_write(object, outcome->status, outcome->version);
}

/* --- Reading and writing */

static void begin_exchange(struct lock_object *object, enum object_state state)
{
    CHECK(state == OBJECT_READING
              ? object->state != OBJECT_READING && object->state != OBJECT_WRITING
          : state == OBJECT_WRITING ? object->state == OBJECT_CURRENT
                                    : object->state == OBJECT_STALE); /* L2 */
    object->state = state;
    object->exchanges++;
}

static void submit(struct lock_object *object, struct cairn_request request, cairn_done done)
{
    request = lock_record_request(object->place.table, request);
    request.timeout_ms = UINT32_MAX;
    int status = cairn_submit(object->locks->session.cairn, &request, done, object, NULL);
    CHECK(status == 0); /* keys and values are well below their limits */
}

static void read_table(struct lock_object *object)
{
    begin_exchange(object, OBJECT_READING);
    submit(object, (struct cairn_request){ .verb = CAIRN_GET }, table_read);
}

static void knocked(void *arg, struct cairn_outcome *outcome)
{
    struct lock_object *object = arg;
    CHECK(object->state == OBJECT_KNOCKING);
    /* If the table was absent just then, the next failed write brings another knock. */
    object->losing_us = outcome->status == 0 ? 0 : object->losing_us;
    if (outcome->status == CAIRN_CANCELLED) {
        become_stale(object, true);
    } else {
        read_table(object);
    }
}

/* A single SETATTR cannot name the lock place, by which the nodes judge the user's rights. */
static void knock(struct lock_object *object, struct cairn_request write)
{
    write = lock_record_request(object->place.table, write);
    struct cairn_transaction transaction = { .writes = &write,
                                             .write_count = 1,
                                             .timeout_ms = UINT32_MAX };
    begin_exchange(object, OBJECT_KNOCKING);
    int status =
        cairn_submit_transaction(object->locks->session.cairn, &transaction, knocked, object);
    CHECK(status == 0);
}

static void transact(struct lock_object *object, struct cairn_request write,
                     const struct ended *ended)
{
    char keys[ENDED_MAX][INTERNAL_KEY_BYTES];
    write = lock_record_request(object->place.table, write);
    struct cairn_check checks[2 + ENDED_MAX] = { {
        .key = write.key,
        .key_size = write.key_size,
        .condition = object->stored.text != NULL ? CAIRN_IF_VALUE : CAIRN_IF_ABSENT,
        .value = object->stored.text,
        .value_size = object->stored.size,
    } };
    for (size_t i = 0; i < ended->count; i++) {
        session_key(ended->sessions[i], keys[i]);
        checks[1 + i] = (struct cairn_check){ .key = keys[i],
                                              .key_size = strlen(keys[i]),
                                              .condition = CAIRN_IF_ABSENT };
    }
    size_t count = 1 + ended->count;
    if (object->stored.text != NULL) { /* to notice a knock */
        checks[count++] = (struct cairn_check){ .key = write.key,
                                                .key_size = write.key_size,
                                                .condition = CAIRN_IF_VERSION,
                                                .version = object->version };
    }
    struct cairn_transaction transaction = { .checks = checks,
                                             .check_count = count,
                                             .writes = &write,
                                             .write_count = 1,
                                             .timeout_ms = UINT32_MAX };
    int status = cairn_submit_transaction(object->locks->session.cairn, &transaction,
                                          table_transacted, object);
    CHECK(status == 0);
}

/* Returns false if there is no room. The session's lines then stay until a later write. */
static bool add_ended(struct ended *ended, uint64_t session)
{
    size_t at = 0;
    while (at < ended->count && ended->sessions[at] != session) {
        at++;
    }
    if (at == ended->count && at < ENDED_MAX) {
        ended->sessions[ended->count++] = session;
    }
    return at < ENDED_MAX;
}

/* Fills sent.lines. Returns whether this mount's part differs from the stored one. */
static bool compose(struct lock_object *object, uint64_t now_us, struct ended *ended)
{
    struct lock_table *lines = &object->sent.lines;
    lock_table_copy(lines, own_locks(object, REQUEST_CLAIMING));
    for (size_t i = 0; i < object->stored.lines.count; i++) {
        const struct lock *line = &object->stored.lines.locks[i];
        if (line->session != LOCK_WAITER_SESSION && !is_own_line(object, line) &&
            (object_is_rival_line(object, line) || !add_ended(ended, line->session))) {
            lock_table_add(lines, line);
        }
    }
    return waiters_collect(object, now_us, lines) || !object_is_matched(object);
}

static void write_table(struct lock_object *object, const struct ended *ended)
{
    struct stored_table *sent = &object->sent;
    struct cairn_request write = { .verb = sent->lines.count > 0 ? CAIRN_PUT : CAIRN_DELETE };
    free(sent->text);
    sent->size = 0;
    sent->text = sent->lines.count > 0 ? lock_table_print(&sent->lines, &sent->size) : NULL;
    write.value = sent->text;
    write.value_size = sent->size;
    begin_exchange(object, OBJECT_WRITING);
    if (object->is_reader) {
        transact(object, write, ended);
    } else {
        write.condition = object->stored.text != NULL ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
        write.version = object->stored.text != NULL ? object->version : 0;
        submit(object, write, table_written);
    }
    waiters_watch(object);
}

/* All waiters share one read. Those that wait for the current request need none yet. */
static uint64_t read_due_us(const struct lock_object *object)
{
    uint64_t due_us = UINT64_MAX;
    LIST_FOR(link, &object->queue)
    {
        if (REQUEST(link)->state == REQUEST_READING) {
            due_us = 0;
        } else if (REQUEST(link)->state == REQUEST_POLLING && object->poll_us < due_us) {
            due_us = object->poll_us;
        }
    }
    return object->current == NULL ? due_us : UINT64_MAX;
}

uint64_t object_reconcile(struct lock_object *object, uint64_t now_us)
{
    struct ended ended = { .count = 0 };
    struct cairn_request setattr;
    if (object_is_busy(object)) {
        return UINT64_MAX;
    }
    if (object->state == OBJECT_STALE && object->retry_pause_us == 0 &&
        waiters_knock(object, now_us, &setattr)) {
        knock(object, setattr);
        return UINT64_MAX;
    }
    if (object->state == OBJECT_CURRENT) {
        const char *key = object->place.table;
        object->is_reader |= !cairn_may_write(object->locks->session.cairn, key, strlen(key));
        if (compose(object, now_us, &ended)) {
            write_table(object, &ended);
            return UINT64_MAX;
        }
        object->retry_pause_us = object->losing_us = 0;
    }
    uint64_t due_us = object->state == OBJECT_STALE ? object->retry_us : read_due_us(object);
    if (now_us < due_us) {
        return due_us;
    }
    read_table(object);
    return UINT64_MAX;
}
