/* published.c: see published.h.
 *
 * I1: A publisher holds the row lock on the definition's key from before it raises the generation
 *     until its transaction has ended.
 * I2: A session adopts a generation only with the definition that this generation names by its
 *     hash, or with one that it has read under that lock.
 * I3: In the second case, it has learned of the generation before that read. Other writers of the
 *     key take no lock, and raise the generation after their write.
 *
 * Nothing has to be undone if the publisher rolls back or dies. Its lock ends, and the entry in the
 * list of generations stays. A publisher that has lost its lock in a failover cannot commit.
 *
 * A writer that the nodes have refused reads the entry and the definition in one round trip. If the
 * hashes are equal, it adopts the generation. Otherwise a publisher is at work, or has given up.
 * The writer then waits for a shared lock on the key, reads both again, and releases the lock. Any
 * later publisher raises the generation again, so the pair stays valid until the next refusal. The
 * writer then compares the columns that its transaction has used with the definition, and checks
 * its buffered rows against constraints that it lacks. If they fit, it sends the commit again.
 *
 * A waiting writer may hold a row that the migration needs. An autocommit statement therefore
 * releases its locks and runs again, and then waits before it takes any. Any other transaction
 * becomes the victim of the deadlock, because a migration waits four times deadlock_timeout before
 * it can be one. */
#include "pgext/publish/published.h"
#include "pgext/lock/cluster_lock.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"
#include "pgext/publish/definition.h"
#include "pgext/txn/write_buffer.h"

#include "access/xact.h"
#include "port/pg_crc32c.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/timestamp.h"

enum { READ_INTERVAL_MS = 10 * 1000, SHORT_TIMEOUT_MS = 500 };

/* --- Names */

const char *published_to_cluster(const char *text)
{
    int size;

    text = text_to_cluster(text, (int)strlen(text), &size);
    return pnstrdup(text, size);
}

char *published_from_cluster(const char *bytes, size_t size)
{
    const char *problem;
    int text_size;
    const char *text = text_from_cluster(bytes, (int)size, &text_size, &problem);

    if (text == NULL) {
        ereport(ERROR, (errcode(ERRCODE_CHARACTER_NOT_IN_REPERTOIRE),
                        errmsg("cannot read a published definition: %s", problem)));
    }
    return pnstrdup(text, text_size);
}

char *published_key(const char *prefix, const char *name)
{
    return psprintf("%s%s", definition_directory(prefix, PUBLISHED_DIRECTORY),
                    published_to_cluster(name));
}

const char *published_name(const struct table *table)
{
    return table->published != NULL ? pnstrdup(table->published, strcspn(table->published, "/"))
                                    : table->name;
}

bool published_is_possible(const struct table *table, const char *name)
{
    const char *key = published_key(table->prefix, name);

    return strncmp(key, table->prefix, table->prefix_size) != 0 && strchr(name, '/') == NULL &&
           strlen(key) <= CAIRN_KEY_BYTES_MAX;
}

uint32 published_hash(const void *value, size_t size)
{
    pg_crc32c crc;

    INIT_CRC32C(crc);
    COMP_CRC32C(crc, value, size);
    FIN_CRC32C(crc);
    return crc;
}

char *published_stamp(const char *name, uint32 hash)
{
    return psprintf("%s/%08x", name, hash);
}

static bool is_altered(const char *stamp)
{
    return stamp[0] != '\0' && stamp[strlen(stamp) - 1] == '+';
}

const char *published_altered_stamp(const char *stamp)
{
    return is_altered(stamp) ? stamp : psprintf("%s+", stamp);
}

static uint32 hash_in(const char *stamp)
{
    const char *slash = strchr(stamp, '/');

    return slash != NULL ? (uint32)strtoul(slash + 1, NULL, 16) : 0;
}

/* --- The session's knowledge */

/* `text` may be NULL. */
static void replace(char **place, const char *text, size_t size)
{
    char *old = *place, *copy = NULL;

    if (text != NULL) {
        copy = MemoryContextAllocZero(TopMemoryContext, size + 1);
        memcpy(copy, text, size);
    }
    *place = copy;
    if (old != NULL) {
        pfree(old);
    }
}

struct published *published_get(struct connection *connection, const struct table *table)
{
    static HTAB *tables;
    struct published_id id = { connection, table->relid };
    const char *key = published_key(table->prefix, published_name(table));
    const char *stamp = table->published != NULL ? table->published : "";
    struct published *published;
    bool is_found;

    if (tables == NULL) {
        HASHCTL control = { .keysize = sizeof id, .entrysize = sizeof *published };

        tables = hash_create("cairn_fdw published tables", 16, &control, HASH_ELEM | HASH_BLOBS);
    }
    published = hash_search(tables, &id, HASH_ENTER, &is_found);
    if (!is_found) {
        *published = (struct published){ .id = id };
    }
    if (published->stamp == NULL || strcmp(published->key, key) != 0 ||
        strcmp(published->stamp, stamp) != 0) {
        cairn_generation_abandon(&published->lookup);
        replace(&published->value, NULL, 0);
        replace(&published->key, key, strlen(key));
        replace(&published->stamp, stamp, strlen(stamp));
        *published = (struct published){ .id = id,
                                         .key = published->key,
                                         .stamp = published->stamp,
                                         .hash = hash_in(stamp),
                                         .is_settled = true };
    }
    published->is_owned = table->is_owned;
    return published;
}

bool published_may_have_changed(const struct published *published)
{
    return cairn_generation_changes(published->id.connection->handle) != published->changes;
}

bool published_is_due(const struct published *published)
{
    return TimestampDifferenceExceeds(published->read_at, GetCurrentStatementStartTimestamp(),
                                      READ_INTERVAL_MS);
}

bool published_has_stamp(const struct published *published)
{
    return published->stamp[0] != '\0' && hash_in(published->stamp) == published->hash;
}

bool published_is_altered(const struct published *published)
{
    return is_altered(published->stamp);
}

static void name_key(void *key)
{
    errcontext("published definition at key %s", key_quote(key, (int)strlen(key)));
}

void published_check_kind(const struct definition *definition, bool is_owned)
{
    if (definition->is_owned != is_owned) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_TABLE_DEFINITION),
                 errmsg("the published table \"%s\" is %s, according to its \"format\"",
                        definition->name, is_owned ? "not an owned table" : "an owned table"),
                 is_owned ? errhint("Import it from a server without the option \"owns\".")
                          : errhint("Create a server with \"cairn sql setup --owns\", and "
                                    "call cairn_join(). That shares the live rows.")));
    }
}

void published_refuse_absent(const char *name, const char *key)
{
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("owned table \"%s\" has no definition in the cluster", name),
                    errdetail("Key %s does not exist.", key_quote(key, (int)strlen(key))),
                    errhint(PUBLISHED_HINT_IF_ABSENT)));
}

struct definition *published_parse(struct published *published)
{
    ErrorContextCallback context = { .previous = error_context_stack,
                                     .callback = name_key,
                                     .arg = published->key };
    TimestampTz read_at = published->read_at;
    struct definition *definition;

    if (published->value == NULL) {
        return NULL;
    }
    /* A statement that fails here sends no request, so it would not hear of a repair. */
    published->read_at = 0;
    error_context_stack = &context;
    definition = definition_load(
        definition_parse(published_from_cluster(published->value, strlen(published->value))));
    published_check_kind(definition, published->is_owned);
    error_context_stack = context.previous;
    published->read_at = read_at;
    return definition;
}

/* --- Reading */

struct answer {
    int status;     /* of the request for the generation */
    int get_status; /* 0 also if the key does not exist */
    struct cairn_generation generation;
};

static struct key_lock lock_on(struct connection *connection, const char *key,
                               LockClauseStrength strength)
{
    return (struct key_lock){ .connection = connection,
                              .key = key,
                              .key_size = (int)strlen(key),
                              .strength = strength,
                              .is_definition = true };
}

static void set_value(struct published *published, const char *value, size_t size)
{
    replace(&published->value, value, size);
    published->hash = value != NULL ? published_hash(value, size) : 0;
}

/* Returns this transaction's own write to the key, or NULL. */
static const struct write *find_own_write(const struct published *published)
{
    struct write_buffer *buffer = published->id.connection->buffer;
    const struct write_key *own =
        buffer != NULL ? write_buffer_find(buffer, published->key, (int)strlen(published->key))
                       : NULL;

    return own != NULL ? own->newest : NULL;
}

static struct answer ask(struct published *published, uint32 timeout_ms)
{
    struct connection *connection = published->id.connection;
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = published->key,
                                 .key_size = strlen(published->key),
                                 .attributes.form = CAIRN_NAME,
                                 .timeout_ms = timeout_ms };
    const struct write *own = find_own_write(published);
    struct cairn_result result;
    struct answer answer;

    answer.status = connection_generation_read(connection, &get, &result, &answer.generation);
    published->is_linked =
        answer.status == 0 && result.status == 0 && result.meta.attributes.form == CAIRN_NAME;
    if (answer.status == 0 && result.status == 0 && result.meta.attributes.form != 0) {
        cairn_result_free(&result); /* it is only the reference to the value */
        connection_rethrow(connection, NULL);
        get.attributes.form = 0;
        answer.status = connection_generation_read(connection, &get, &result, &answer.generation);
    }
    answer.get_status = answer.status != 0                 ? answer.status
                        : result.status == CAIRN_NOT_FOUND ? 0
                                                           : result.status;
    if (answer.get_status == 0) {
        set_value(published,
                  result.status != 0      ? NULL
                  : result.value_size > 0 ? result.value
                                          : "",
                  result.value_size);
    }
    cairn_result_free(&result);
    connection_rethrow(connection, NULL);
    if (own != NULL) {
        set_value(published, own->kind == WRITE_PUT ? write_value(connection, own) : NULL,
                  own->value_size);
    }
    return answer;
}

static void refuse(const struct published *published, int status)
{
    connection_raise(published->id.connection, status,
                     psprintf("Could not read the published definition at key %s.",
                              key_quote(published->key, (int)strlen(published->key))));
}

static struct answer ask_or_raise(struct published *published)
{
    struct answer answer = ask(published, 0);

    if (answer.get_status != 0) {
        refuse(published, answer.get_status);
    }
    return answer;
}

/* I2 */
static bool fits(const struct published *published, const struct cairn_generation *generation)
{
    return generation->number == 0 || generation->number == published->generation ||
           (generation->hash != 0 && generation->hash == published->hash);
}

/* Reads the definition under its lock. Returns false if a publisher has that. */
static bool ask_after_publisher(struct published *published, bool waits, struct answer *answer)
{
    struct key_lock lock = lock_on(published->id.connection, published->key, LCS_FORSHARE);
    bool locks = cairn_generation_has_publishers(lock.connection->handle);
    uint64 earlier;

    if (locks &&
        cluster_lock_acquire(&lock, waits ? LockWaitBlock : LockWaitSkip) == KEY_LOCK_BUSY) {
        return false;
    }
    do { /* I3 */
        earlier = answer->generation.number;
        *answer = ask_or_raise(published);
    } while (answer->generation.number != earlier && !fits(published, &answer->generation));
    if (locks) {
        cluster_lock_release(&lock);
    }
    return true;
}

void published_read(struct published *published, enum published_need need)
{
    struct connection *connection = published->id.connection;
    bool is_news = published_may_have_changed(published) || !published->is_settled;
    bool must_know =
        need == PUBLISHED_FOR_CERTAIN || (published->is_owned && published->value == NULL);
    struct answer answer = must_know ? ask_or_raise(published) : ask(published, SHORT_TIMEOUT_MS);

    if (answer.status != 0 && is_news) {
        answer = ask(published, 0);
    }
    if (answer.status == CAIRN_DENIED && published->stamp[0] == '\0') {
        /* The user has no grant on the definition's rows, so they are not this table's. */
        answer.generation =
            (struct cairn_generation){ .changes = cairn_generation_changes(connection->handle) };
        answer.status = 0;
    } else if (answer.status != 0 && is_news) {
        refuse(published, answer.status);
    } else if (answer.status == 0 && answer.get_status != 0 &&
               !fits(published, &answer.generation)) {
        answer = ask_or_raise(published);
    }
    if (answer.status == 0) {
        published->is_settled =
            fits(published, &answer.generation) ||
            ask_after_publisher(published, need != PUBLISHED_FOR_READING, &answer);
        published->generation =
            published->is_settled ? answer.generation.number : published->generation;
        published->changes = answer.generation.changes;
    }
    /* What this transaction is publishing itself may still be committed or rolled back. And a write
     * through another hard link raises no generation. */
    published->read_at = published->is_linked || find_own_write(published) != NULL ||
                                 published_is_locked(connection, published->key)
                             ? 0
                             : GetCurrentStatementStartTimestamp();
}

void published_begin_search(struct published *published)
{
    /* A new handle has not heard of any change yet. */
    if (published->lookup.cairn == NULL &&
        (published->changes == 0 || published_may_have_changed(published))) {
        cairn_generation_begin(published->id.connection->handle, published->key,
                               &published->lookup);
    }
}

/* It asks only for the generation, because a get would be logged if it is denied. */
void published_end_search(struct published *published)
{
    while (published_may_have_changed(published)) {
        struct cairn_generation generation;

        if (connection_generation_end(published->id.connection, &published->lookup, published->key,
                                      &generation) != 0 ||
            generation.number != 0) {
            published_read(published, PUBLISHED_FOR_READING);
            return;
        }
        published->changes = generation.changes;
    }
}

/* --- Publishing */

void published_list(struct published *published, const char *prefix)
{
    struct connection *connection = published->id.connection;

    if (published->generation == 0 && !published->has_listed && published->value != NULL &&
        published->is_settled && published_has_stamp(published) &&
        !published_is_altered(published)) {
        published->has_listed = true;
        connection_generation_create(connection, published->key, prefix, published->hash);
    }
}

bool published_is_locked(struct connection *connection, const char *key)
{
    struct key_lock lock = lock_on(connection, key, LCS_FORUPDATE);

    return cluster_lock_strength(&lock) == LCS_FORUPDATE;
}

static void release_generations(void *arg)
{
    const struct connection *connection = arg;

    if (connection->handle != NULL) {
        cairn_generation_release(connection->handle);
    }
}

int published_fence(struct connection *connection, const char *key, const char *prefix, uint32 hash)
{
    struct key_lock lock = lock_on(connection, key, LCS_FORUPDATE);
    MemoryContextCallback *at_end;
    int status;

    at_end = MemoryContextAlloc(TopTransactionContext, sizeof *at_end);
    *at_end = (MemoryContextCallback){ .func = release_generations, .arg = connection };
    MemoryContextRegisterResetCallback(TopTransactionContext, at_end);
    cluster_lock_acquire(&lock, LockWaitBlock); /* I1 */
    status = connection_generation_raise(connection, key, prefix, hash);
    connection_rethrow(connection, NULL);
    if (status != 0) {
        cluster_lock_release(&lock);
    }
    return status;
}
