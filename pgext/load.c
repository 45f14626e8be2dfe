/* load.c: the writes of a bulk load leave while its rows are still read, as a transaction of the cluster that is written item by item
 * (cairn_load_open). COMMIT then only has to wait for the rest, and no copy of everything is ever made.
 *
 *   few writes ──LOAD_BYTES──▶ followed: each new write is sent ──COMMIT──▶ committed
 *                                 │ a key is written again, a write is rolled back, the nodes don't take it
 *                                 └─────▶ given up ──COMMIT──▶ made anew from the buffer, committed
 *
 * I1: what is followed is what the buffer holds: each key once.
 *     A large value is no part of a transaction (fdw_commit.c), so nothing is followed that has one.
 *     Nor is anything that changes a key: what goes with that is only known at the commit (move.c).
 * I2: the buffer keeps everything: later statements read it there, and whatever is given up can be made again. */
#include "commit.h"

#include "utils/memutils.h"

enum { LOAD_BYTES = 8 << 20 };

struct load {
    struct cairn_load *handle; /* NULL: given up */
    uint32 count;
    bool is_spoiled; /* a write of it was rolled back */
    int status;      /* why the nodes didn't take it; 0: another reason */
};

bool load_is_large(const struct write_buffer *buffer)
{
    return write_buffer_bytes(buffer) >= LOAD_BYTES;
}

void load_abandon(struct connection *connection, struct load **load)
{
    if (*load != NULL && (*load)->handle != NULL) {
        connection_load_abandon(connection, (*load)->handle);
        (*load)->handle = NULL;
    }
    *load = NULL;
}

static void give_up(struct connection *connection, struct load *load, int status)
{
    load->status = status;
    if (load->handle != NULL) {
        connection_load_abandon(connection, load->handle);
        load->handle = NULL;
    }
    connection_rethrow(connection, NULL); /* a cancel */
}

/* False: it is given up. */
static bool give(struct connection *connection, struct load *load, struct write *write,
                 const struct cairn_request *request)
{
    int status = connection_load_add(connection, load->handle, request, NULL);

    write->number = load->count++;
    if (status != 0) {
        give_up(connection, load, status);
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

/* All that the buffer holds, newest first. */
static void catch_up(struct connection *connection, struct load *load)
{
    struct write *write = write_buffer_top(connection->buffer);

    for (struct write *each = write; each != NULL; each = each->below) {
        if (each->older != NULL || write_is_large(each) || write_is_moved(each)) { /* I1 */
            give_up(connection, load, 0);
            return;
        }
    }
    while (write != NULL && load->handle != NULL) {
        struct cairn_request request = commit_request(connection, write->key);

        if (!give(connection, load, write, &request)) {
            return;
        }
        write = write->below;
    }
}

void load_follow(struct connection *connection, struct write *write, const char *value)
{
    struct load *load = *write_buffer_load(connection->buffer);
    struct cairn_request request;

    if (load == NULL) {
        if (load_is_large(connection->buffer) && !write_is_large(write)) {
            catch_up(connection, begin(connection));
        }
        return;
    }
    if (load->handle == NULL) {
        return;
    }
    if (write->older != NULL || load->is_spoiled || write_is_large(write) ||
        write_is_moved(write)) {
        give_up(connection, load, 0);
        return;
    }
    request = commit_request_of(connection, write->key, value);
    give(connection, load, write, &request);
}

void load_spoil(struct load *load)
{
    if (load != NULL) {
        load->is_spoiled = true;
    }
}

/* --- The commit */

/* All that is to be sent, in key order. False: the nodes don't take it. */
static bool make_anew(struct connection *connection, struct load *load)
{
    MemoryContext row = AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw written value",
                                              ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(row);

    for (struct write_key *key = write_buffer_first(connection->buffer);
         key != NULL && load->handle != NULL; key = key->next[0]) {
        if (commit_sends(key)) {
            struct cairn_request request = commit_request(connection, key);

            give(connection, load, key->newest, &request);
            MemoryContextReset(row);
        }
    }
    MemoryContextSwitchTo(old);
    MemoryContextDelete(row);
    return load->handle != NULL;
}

static int commit(struct connection *connection, struct load *load,
                  const struct cairn_check *checks, size_t check_count, int timeout_ms,
                  struct cairn_outcome *outcome)
{
    struct cairn_load *handle = load->handle;

    for (size_t i = 0; i < check_count; i++) {
        int status = connection_load_add(connection, handle, NULL, &checks[i]);

        if (status != 0) {
            give_up(connection, load, status);
            return status;
        }
    }
    load->handle = NULL; /* it ends, come what may */
    return connection_load_commit(connection, handle, timeout_ms, outcome);
}

int load_commit(struct connection *connection, const struct cairn_check *checks, size_t check_count,
                int timeout_ms, struct cairn_outcome *outcome)
{
    struct load **place = write_buffer_load(connection->buffer), *load = *place;
    int status = CAIRN_ABORTED;

    *outcome = (struct cairn_outcome){ 0 };
    if (load != NULL && (load->status == CAIRN_LIMIT || load->status == CAIRN_UNSUPPORTED)) {
        return load->status;
    }
    if (load != NULL && load->handle != NULL && !load->is_spoiled) {
        status = commit(connection, load, checks, check_count, timeout_ms, outcome);
    }
    /* Never tried: there was none, or the nodes have forgotten its beginning. */
    if (status == CAIRN_ABORTED && outcome->id[0] == '\0') {
        load_abandon(connection, place);
        load = begin(connection);
        status = make_anew(connection, load)
                     ? commit(connection, load, checks, check_count, timeout_ms, outcome)
                     : load->status;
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
