/* write_buffer.c: the writes of a transaction, before they are sent.
 *
 * A skip list of keys in byte order, because scans merge with it in both directions. Every key has
 * its writes, newest first. All writes also form one stack, newest on top, which a subtransaction's
 * rollback cuts.
 *
 * I1: a write is seen by snapshots whose command id is greater than its own: a command never sees
 * its own writes, later ones do. I2: levels on the stack never grow downwards, so a rollback to
 * level n is: pop while level >= n. I3: write_keys are never freed or moved before the transaction
 * ends (scans hold pointers to them); one whose writes were all rolled back stays, empty. I4: only
 * the oldest write of a key carries the condition on what is stored; the later ones build on it.
 *
 * Memory: a child of TopTransactionContext; it is gone with the transaction. Keys stay there. Of the values only the first VALUES_BYTES do; the
 * others go to a temporary file (I5: write_value reads them, nobody else looks). What a bulk load writes is sent while it goes on: load.c. */
#include "pgext/cairn_fdw.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/cluster/connection.h"
#include "pgext/table/key_set.h"
#include "pgext/table/advice.h"
#include "pgext/txn/load.h"
#include "pgext/row/segment.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "storage/buffile.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

enum { HEIGHT_MAX = 20, VALUES_BYTES = 16 << 20 };

struct write_buffer {
    MemoryContext context;
    struct write_key *head; /* no key: before the first */
    struct write_key *tail; /* NULL: empty */
    struct write *top;
    struct row_lock *locks;
    int height;
    size_t count; /* keys that have writes */
    uint64 bytes;
    uint32 seed;
    BufFile *file; /* of values; NULL: all are in memory */
    uint64 file_end;
    uint64 values_bytes; /* in memory */
    bool has_moves, has_vanished_inserts;
    struct load *load; /* load.c's; NULL: none */
    List *uniques;
    uint32 last_serial;
};

static struct write_key *key_new(struct write_buffer *buffer, int height, const char *bytes,
                                 int size)
{
    Size head = offsetof(struct write_key, next) + sizeof(struct write_key *) * height;
    struct write_key *key = MemoryContextAlloc(buffer->context, head + size);

    memset(key, 0, head);
    key->height = height;
    key->size = size;
    key->bytes = (char *)key + head;
    if (size > 0) {
        memcpy(key->bytes, bytes, size);
    }
    return key;
}

struct write_buffer *write_buffer_get(struct connection *connection)
{
    struct write_buffer *buffer = connection->buffer;
    MemoryContext context;

    if (buffer == NULL) {
        /* A load has millions of them: this kind wastes the least. */
        context = GenerationContextCreate(TopTransactionContext, "cairn_fdw writes", 0,
                                          ALLOCSET_DEFAULT_INITSIZE, ALLOCSET_DEFAULT_MAXSIZE);
        buffer = MemoryContextAllocZero(context, sizeof *buffer);
        buffer->context = context;
        buffer->head = key_new(buffer, HEIGHT_MAX, NULL, 0);
        buffer->height = 1;
        buffer->seed = 1;
        connection->buffer = buffer;
    }
    return buffer;
}

void write_buffer_forget(struct connection *connection, void *arg)
{
    struct write_buffer *buffer = connection->buffer;

    if (buffer != NULL) {
        connection->buffer = NULL;
        load_abandon(connection, &buffer->load);
        if (buffer->file != NULL) {
            BufFileClose(buffer->file);
        }
        MemoryContextDelete(buffer->context);
    }
}

/* The last key below `key` on every level. */
static void find_path(struct write_buffer *buffer, const char *key, int size,
                      struct write_key **path)
{
    struct write_key *at = buffer->head;

    for (int level = HEIGHT_MAX - 1; level >= 0; level--) {
        while (level < buffer->height && at->next[level] != NULL &&
               key_compare(at->next[level]->bytes, at->next[level]->size, key, size) < 0) {
            at = at->next[level];
        }
        path[level] = level < buffer->height ? at : buffer->head;
    }
}

struct write_key *write_buffer_first_at_least(struct write_buffer *buffer, const char *key,
                                              int size)
{
    struct write_key *path[HEIGHT_MAX];

    find_path(buffer, key, size, path);
    return path[0]->next[0];
}

struct write_key *write_buffer_last_below(struct write_buffer *buffer, const char *key, int size)
{
    struct write_key *path[HEIGHT_MAX];

    if (size == 0) {
        return buffer->tail;
    }
    find_path(buffer, key, size, path);
    return path[0] == buffer->head ? NULL : path[0];
}

struct write_key *write_buffer_first(struct write_buffer *buffer)
{
    return buffer->head->next[0];
}

struct write_key *write_buffer_find(struct write_buffer *buffer, const char *key, int size)
{
    struct write_key *found = write_buffer_first_at_least(buffer, key, size);

    return found != NULL && key_compare(found->bytes, found->size, key, size) == 0 ? found : NULL;
}

static struct write_key *insert_key(struct write_buffer *buffer, const char *bytes, int size)
{
    struct write_key *path[HEIGHT_MAX], *key;
    int height = 1;

    find_path(buffer, bytes, size, path);
    buffer->seed = murmurhash32(buffer->seed);
    for (uint32 bits = buffer->seed; (bits & 3) == 0 && height < HEIGHT_MAX; bits >>= 2) {
        height++;
    }
    buffer->height = Max(buffer->height, height);
    key = key_new(buffer, height, bytes, size);
    for (int level = 0; level < height; level++) {
        key->next[level] = path[level]->next[level];
        path[level]->next[level] = key;
    }
    key->previous = path[0] == buffer->head ? NULL : path[0];
    if (key->next[0] != NULL) {
        key->next[0]->previous = key;
    } else {
        buffer->tail = key;
    }
    return key;
}

size_t write_buffer_count(const struct write_buffer *buffer)
{
    return buffer->count;
}

uint64 write_buffer_bytes(const struct write_buffer *buffer)
{
    return buffer->bytes;
}

bool write_buffer_has_moves(const struct write_buffer *buffer)
{
    return buffer->has_moves;
}

bool write_buffer_has_vanished_inserts(const struct write_buffer *buffer)
{
    return buffer->has_vanished_inserts;
}

struct load **write_buffer_load(struct write_buffer *buffer)
{
    return &buffer->load;
}

List **write_buffer_uniques(struct write_buffer *buffer)
{
    return &buffer->uniques;
}

struct write *write_buffer_top(const struct write_buffer *buffer)
{
    return buffer->top;
}

/* --- Values */

enum { PLACE_BITS = 32 }; /* a place: file of the temporary file << 32 | offset in it */

static void seek(struct write_buffer *buffer, uint64 place)
{
    if (BufFileSeek(buffer->file, (int)(place >> PLACE_BITS), (off_t)(place & PG_UINT32_MAX),
                    SEEK_SET) != 0) {
        elog(ERROR, "could not seek in the temporary file of a transaction's writes");
    }
}

/* Appends the value; returns its place. */
static uint64 store_value(struct write_buffer *buffer, const char *value, int size)
{
    uint64 place = buffer->file_end;
    int number;
    off_t offset;

    if (buffer->file == NULL) {
        ResourceOwner owner = CurrentResourceOwner;
        MemoryContext old = MemoryContextSwitchTo(buffer->context);

        CurrentResourceOwner = TopTransactionResourceOwner;
        buffer->file = BufFileCreateTemp(false);
        CurrentResourceOwner = owner;
        MemoryContextSwitchTo(old);
    }
    seek(buffer, place);
    BufFileWrite(buffer->file, (void *)value, size);
    BufFileTell(buffer->file, &number, &offset);
    buffer->file_end = (uint64)number << PLACE_BITS | (uint64)offset;
    return place;
}

char *write_value(const struct connection *connection, const struct write *write)
{
    char *copy;

    if (write->value != NULL) {
        return write->value;
    }
    CHECK(write->place < connection->buffer->file_end); /* I5 */
    copy = MemoryContextAllocHuge(CurrentMemoryContext, write->value_size);
    seek(connection->buffer, write->place);
    if (BufFileRead(connection->buffer->file, copy, write->value_size) != write->value_size) {
        ereport(ERROR, (errcode_for_file_access(),
                        errmsg("could not read the temporary file of a transaction's writes: %m")));
    }
    return copy;
}

/* --- Writes */

/* What is sent of it, and what it takes beside its value. */
static size_t write_cost(const struct write *write)
{
    return sizeof *write + sizeof *write->key + write->key->size +
           (write->is_end || write_is_carried(write) ? 0 : write->value_size);
}

/* With its value, in one piece. */
static struct write *write_new(struct write_buffer *buffer, const struct write *draft,
                               const char *value)
{
    int size = draft->value_size;
    bool is_in_file = size > 0 && buffer->values_bytes + size > VALUES_BYTES;
    Size room = sizeof(struct write) + (is_in_file ? 0 : size + 1);
    uint64 place = is_in_file ? store_value(buffer, value, size) : 0;
    struct write *write = MemoryContextAllocHuge(buffer->context, room);

    *write = *draft;
    write->place = place;
    if (!is_in_file) {
        write->value = (char *)(write + 1);
        memcpy(write->value, size > 0 ? value : "", size);
        buffer->values_bytes += size;
    }
    return write;
}

/* Which stored row the write is about: that of the write before it, under this key or the row's old one. */
static void trace_origin(struct write *write, const struct write_request *request)
{
    const struct write *before = request->is_insert ? request->left : write->older;

    write->origin = before != NULL ? before->origin : request->is_insert ? NULL : write->key;
    write->is_intact = request->keeps_value && (before == NULL || before->is_intact);
}

static void check_room(const struct connection *connection, const struct write *write)
{
    if (connection->buffer->bytes + write_cost(write) >
        (uint64)connection->options.write_bytes_max) {
        ereport(ERROR, (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
                        errmsg("transaction exceeds the write size limit of server \"%s\"",
                               connection->server_name),
                        errdetail("The option write_bytes_max is " INT64_FORMAT " bytes.",
                                  connection->options.write_bytes_max),
                        errhint(ADVICE_WRITE_IN_PARTS)));
    }
}

/* The arguments of refuse_second_writer. */
struct writing {
    const struct connection *connection;
    const struct write_request *request;
};

/* Each connection commits separately, so the second write would conflict with the first. */
static void refuse_second_writer(struct connection *other, void *arg)
{
    const struct writing *writing = arg;
    const struct write_request *request = writing->request;
    const struct write_key *key;

    if (other == writing->connection || other->buffer == NULL ||
        (other->server_id != writing->connection->server_id &&
         other->endpoints_hash != writing->connection->endpoints_hash)) {
        return;
    }
    key = write_buffer_find(other->buffer, request->key, request->key_size);
    if (key == NULL || key->newest == NULL) {
        return;
    }
    if (other->server_id != writing->connection->server_id) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot write a key through both server \"%s\" and server \"%s\" in one "
                        "transaction",
                        other->server_name, writing->connection->server_name),
                 errdetail("Both have the same endpoints, and key %s is already written.",
                           key_quote(request->key, request->key_size)),
                 errhint("Use one of the servers, or two transactions.")));
    } else {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot write a key of server \"%s\" with two different credentials in one "
                        "transaction",
                        other->server_name),
                 errdetail("Key %s was written through another user mapping.",
                           key_quote(request->key, request->key_size)),
                 errhint("A view uses the user mapping of its owner. Give both roles the same "
                         "credentials, or use two transactions.")));
    }
}

void write_buffer_add(struct connection *connection, const struct write_request *request)
{
    struct write_buffer *buffer = write_buffer_get(connection);
    struct write_key *found = write_buffer_find(buffer, request->key, request->key_size);
    struct write_key *key =
        found != NULL ? found : insert_key(buffer, request->key, request->key_size);
    struct write draft = {
        .kind = request->kind,
        .is_insert = request->is_insert,
        .is_upsert = request->is_upsert,
        .is_unchecked = request->is_unchecked,
        .copy_line = request->copy_line,
        .cid = request->cid,
        .level = GetCurrentTransactionNestLevel(),
        .value_size = request->value_size,
        .relid = request->relid,
        .serial = ++buffer->last_serial,
        .unique_settled = request->unique_settled,
        .condition = request->condition,
        .version = request->version,
        .expires_at_us = request->expires_at_us,
        .is_end = request->is_end && (key->newest == NULL || key->newest->is_end),
        .key = key,
        .older = key->newest,
        .below = buffer->top,
    };
    struct write *write;

    CHECK(buffer->top == NULL || buffer->top->level <= draft.level); /* I2 */
    CHECK(draft.serial != 0);
    connection_claim(connection);
    connection_each(refuse_second_writer, &(struct writing){ connection, request });
    trace_origin(&draft, request);
    check_room(connection, &draft);
    write = write_new(buffer, &draft, request->value);
    buffer->has_moves = buffer->has_moves || write_is_moved(write);
    buffer->count += key->newest == NULL;
    key->newest = write;
    buffer->has_vanished_inserts |= write->kind == WRITE_DELETE && write_oldest(key)->is_unchecked;
    buffer->top = write;
    buffer->bytes += write_cost(write);
    load_follow(connection, write, request->value);
}

void write_buffer_lock(struct connection *connection, const char *key, int size, uint64_t version)
{
    struct write_buffer *buffer = write_buffer_get(connection);
    struct row_lock *lock =
        MemoryContextAlloc(buffer->context, offsetof(struct row_lock, key) + size);

    lock->below = buffer->locks;
    lock->level = GetCurrentTransactionNestLevel();
    lock->size = size;
    lock->version = version;
    memcpy(lock->key, key, size);
    CHECK(lock->below == NULL || lock->below->level <= lock->level); /* I2 */
    buffer->locks = lock;
}

struct row_lock *write_buffer_locks(const struct write_buffer *buffer)
{
    return buffer->locks;
}

struct write *write_visible(const struct write_key *key, CommandId curcid)
{
    struct write *write = key->newest;

    while (write != NULL && write->cid >= curcid) {
        write = write->older;
    }
    return write;
}

struct write *write_oldest(const struct write_key *key)
{
    struct write *write = key->newest;

    while (write != NULL && write->older != NULL) {
        write = write->older;
    }
    return write;
}

/* Removes the write that `link` points to in the stack. It must be its key's newest. */
static void remove_write(struct write_buffer *buffer, struct write **link)
{
    struct write *write = *link;

    buffer->bytes -= write_cost(write);
    buffer->values_bytes -= write->value != NULL ? write->value_size : 0;
    *link = write->below;
    write->key->newest = write->older;
    buffer->count -= write->older == NULL;
    load_spoil(buffer->load);
    pfree(write);
}

void write_buffer_withdraw(struct write_buffer *buffer, const List *keys)
{
    struct write **link = &buffer->top;
    ListCell *cell;

    foreach (cell, keys) { /* marks them, so that one walk of the stack finds all */
        struct write_key *key = lfirst(cell);

        CHECK(key->newest != NULL && key->newest->older == NULL); /* I4 */
        key->newest = NULL;
    }
    for (int left = list_length(keys); left > 0; left--) {
        while ((*link)->key->newest != NULL) {
            link = &(*link)->below;
        }
        remove_write(buffer, link);
    }
}

void write_buffer_subtransaction_abort(struct write_buffer *buffer, int level)
{
    while (buffer->locks != NULL && buffer->locks->level >= level) {
        struct row_lock *lock = buffer->locks;

        buffer->locks = lock->below;
        pfree(lock);
    }
    while (buffer->top != NULL && buffer->top->level >= level) {
        Assert(buffer->top->key->newest == buffer->top);
        remove_write(buffer, &buffer->top);
    }
}

void write_buffer_subtransaction_commit(struct write_buffer *buffer, int level)
{
    for (struct row_lock *lock = buffer->locks; lock != NULL && lock->level >= level;
         lock = lock->below) {
        lock->level = level - 1;
    }
    for (struct write *write = buffer->top; write != NULL && write->level >= level;
         write = write->below) {
        write->level = level - 1;
    }
}
