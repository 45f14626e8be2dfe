/* load.c: streams the writes of a bulk load to the cluster while the statement is still producing
 * rows. They form one Cairn transaction that is built item by item (cairn_load_open). COMMIT then
 * waits only for the remainder, and the writes are never copied as a whole.
 *
 *   few writes ──LOAD_BYTES──▶ streaming: each new write is sent ──COMMIT──▶ committed
 *                                 │ a key is written twice, a write is rolled back,
 *                                 │ or the nodes refuse an item
 *                                 └──▶ abandoned ──COMMIT──▶ rebuilt from the buffer, committed
 *
 * I1: While streaming, the load holds exactly the buffer's writes, and each key once. It holds no
 *     large value, because only cairn_transact uploads those. It holds no row
 *     whose key was changed, because that row's attributes are known only at commit (move.c).
 * I2: The write buffer still keeps every write. Later statements read from it, and an abandoned
 *     load is rebuilt from it. */
#include "pgext/txn/load.h"
#include "pgext/txn/commit_request.h"
#include "pgext/cluster/connection.h"
#include "pgext/table/advice.h"
#include "pgext/txn/key_note.h"
#include "pgext/txn/move.h"
#include "pgext/txn/write_buffer.h"

#include "client/txn/key_notes.h"

#include "pgext/invariant.h"
#include "utils/memutils.h"

enum { LOAD_BYTES = 8 << 20 };

struct load {
    struct cairn_load *handle; /* NULL if the load was abandoned */
    uint32 count;
    bool is_spoiled; /* one of its writes was rolled back */
    bool is_forced;  /* by load_send_ahead: it is used even if the buffer is not large */
    bool has_links;  /* it has met a hard link, which only a single request can write */
    int status;      /* why the nodes refused it; 0 if abandoned for another reason */
};

static bool is_large(const struct write_buffer *buffer)
{
    return write_buffer_bytes(buffer) >= LOAD_BYTES;
}

bool load_is_used(struct write_buffer *buffer)
{
    const struct load *load = *write_buffer_load(buffer);

    if (load != NULL && load->has_links) {
        return false;
    }
    return (is_large(buffer) || (load != NULL && load->is_forced)) &&
           !commit_has_large_value(buffer);
}

void load_abandon(struct connection *connection, struct load **load)
{
    if (*load != NULL && (*load)->handle != NULL) {
        connection_load_abandon(connection, (*load)->handle);
        (*load)->handle = NULL;
    }
    *load = NULL;
}

static void abandon_stream(struct connection *connection, struct load *load, int status)
{
    load->status = status;
    if (load->handle != NULL) {
        connection_load_abandon(connection, load->handle);
        load->handle = NULL;
    }
    connection_rethrow(connection, NULL); /* raises a pending cancel */
}

/* Sends one write. Returns false if that failed and the load was abandoned. */
static bool send_write(struct connection *connection, struct load *load, struct write *write,
                       const struct cairn_request *request)
{
    int status;

    CHECK(write == write->key->newest && !write_is_large(write)); /* I1 */
    status = connection_load_add(connection, load->handle, request, NULL);
    write->number = load->count++;
    if (status != 0) {
        abandon_stream(connection, load, status);
    }
    return status == 0;
}

static struct load *begin(struct connection *connection)
{
    struct load *load = MemoryContextAllocZero(TopTransactionContext, sizeof *load);

    load->status = connection_load_open(connection, &load->handle);
    if (load->status != 0) {
        load->handle = NULL;
    }
    *write_buffer_load(connection->buffer) = load;
    return load;
}

/* Starts streaming: sends the writes that are already in the buffer, newest first. */
static void catch_up(struct connection *connection, struct load *load)
{
    struct write *write = write_buffer_top(connection->buffer);

    for (struct write *each = write; each != NULL; each = each->below) {
        if (each->older != NULL || write_is_large(each) || write_is_moved(each)) { /* I1 */
            abandon_stream(connection, load, 0);
            return;
        }
    }
    while (write != NULL && load->handle != NULL) {
        struct cairn_request request = commit_request(connection, write->key);

        if (!send_write(connection, load, write, &request)) {
            return;
        }
        write = write->below;
    }
}

static void follow(struct connection *connection, struct write *write, const char *value)
{
    struct load *load = *write_buffer_load(connection->buffer);
    struct cairn_request request;

    if (load == NULL) {
        if (is_large(connection->buffer) && !write_is_large(write)) {
            catch_up(connection, begin(connection));
        }
        return;
    }
    if (load->handle == NULL) {
        return;
    }
    if (write->older != NULL || load->is_spoiled || write_is_large(write) ||
        write_is_moved(write)) {
        abandon_stream(connection, load, 0);
        return;
    }
    request = commit_request_of(connection, write->key, value);
    send_write(connection, load, write, &request);
}

void load_follow(struct connection *connection, struct write *write, const char *value)
{
    struct load *load;

    follow(connection, write, value);
    load = *write_buffer_load(connection->buffer);
    if (load != NULL && load->status == CAIRN_LIMIT) {
        load->status = 0; /* after a rollback to a savepoint, the remaining writes may fit */
        load_refuse_size(connection);
    }
}

void load_refuse_size(const struct connection *connection)
{
    ereport(ERROR,
            (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
             errmsg("transaction is too large for server \"%s\"", connection->server_name),
             errdetail("Nothing was applied. A commit has at most 320 MiB. With fewer than 16 "
                       "partitions, it must write or lock fewer than 400,000 rows in each."),
             errhint(ADVICE_WRITE_IN_PARTS)));
}

void load_spoil(struct load *load)
{
    if (load != NULL) {
        load->is_spoiled = true;
    }
}

/* --- The commit */

/* Only load_rehearse meets such a key. The value's chunks are not part of the transaction. */
static bool involves_large_value(const struct write_key *key)
{
    return write_is_large(key->newest) || write_is_carried(key->newest) ||
           move_is_left_by_large(key);
}

/* Sends the final write of every key, in key order. Returns false if the nodes refuse one. */
static bool rebuild(struct connection *connection, struct load *load)
{
    MemoryContext row = AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw written value",
                                              ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(row);

    for (struct write_key *key = write_buffer_first(connection->buffer);
         key != NULL && load->handle != NULL; key = key->next[0]) {
        if (commit_sends(key) && !involves_large_value(key)) {
            struct cairn_request request = commit_request(connection, key);

            send_write(connection, load, key->newest, &request);
            MemoryContextReset(row);
        }
    }
    MemoryContextSwitchTo(old);
    MemoryContextDelete(row);
    return load->handle != NULL;
}

void load_send_ahead(struct connection *connection)
{
    struct load **place = write_buffer_load(connection->buffer), *load = *place;

    if ((load != NULL && load->has_links) || commit_has_large_value(connection->buffer)) {
        return;
    }
    load_abandon(connection, place);
    load = begin(connection);
    load->is_forced = true;
    if (rebuild(connection, load)) {
        int status = connection_load_flush(connection, load->handle);

        if (status != 0) {
            abandon_stream(connection, load, status);
        }
    }
}

int load_rehearse(struct connection *connection, const struct cairn_check *checks,
                  size_t check_count)
{
    struct load **place = write_buffer_load(connection->buffer), *load;
    int status;

    load_abandon(connection, place);
    load = begin(connection);
    status = rebuild(connection, load) ? 0 : load->status;
    for (size_t i = 0; i < check_count && status == 0; i++) {
        status = connection_load_add(connection, load->handle, NULL, &checks[i]);
    }
    abandon_stream(connection, load, 0);
    return status;
}

static int commit(struct connection *connection, struct load *load,
                  const struct cairn_check *checks, size_t check_count,
                  const struct range_conditions *ranges, int timeout_ms,
                  struct cairn_outcome *outcome)
{
    struct cairn_load *handle = load->handle;
    struct cairn_transaction notes = { 0 };

    for (size_t i = 0; i < check_count + ranges->count; i++) {
        int status = i < check_count ? connection_load_add(connection, handle, NULL, &checks[i])
                                     : connection_load_range(connection, handle,
                                                             ranges->items[i - check_count]);

        if (status != 0) {
            abandon_stream(connection, load, status);
            return status;
        }
    }
    key_note_list(connection, &notes, CurrentMemoryContext);
    for (size_t i = 0; i < notes.move_count; i++) {
        int status = cairn_load_move(handle, &notes.moves[i]);

        if (status != 0) {
            abandon_stream(connection, load, status);
            return status;
        }
    }
    load->handle = NULL; /* the commit frees the handle, whatever its result */
    return connection_load_commit(connection, handle, timeout_ms, outcome);
}

int load_commit(struct connection *connection, const struct cairn_check *checks, size_t check_count,
                const struct range_conditions *ranges, int timeout_ms,
                struct cairn_outcome *outcome)
{
    struct load **place = write_buffer_load(connection->buffer), *load = *place;
    bool is_forced = load != NULL && load->is_forced;
    int status = CAIRN_ABORTED;

    *outcome = (struct cairn_outcome){ 0 };
    if (load != NULL && load->status == CAIRN_LIMIT) {
        return load->status;
    }
    if (load != NULL && load->handle != NULL && !load->is_spoiled) {
        status = commit(connection, load, checks, check_count, ranges, timeout_ms, outcome);
    }
    /* No commit was attempted: there was no usable load, or the nodes have discarded its first
     * items. Rebuild it. */
    if (status == CAIRN_ABORTED && outcome->id[0] == '\0') {
        load_abandon(connection, place);
        load = begin(connection);
        load->is_forced = is_forced;
        status = rebuild(connection, load)
                     ? commit(connection, load, checks, check_count, ranges, timeout_ms, outcome)
                     : load->status;
    }
    if (status == CAIRN_LINKED) {
        load->has_links = true;
    }
    return status;
}

size_t load_size(struct write_buffer *buffer)
{
    return (*write_buffer_load(buffer))->count;
}

struct write_key *load_find(struct write_buffer *buffer, size_t number)
{
    struct write_key *key = write_buffer_first(buffer);

    while (key != NULL && !(commit_sends(key) && key->newest->number == number)) {
        key = key->next[0];
    }
    return key;
}
