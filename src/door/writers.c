/* Spreads a principal's writes over several client library handles when one handle is blocked.
 *
 * A handle numbers its writes so that a retry is never applied twice. The cluster remembers only a
 * bounded window of these numbers, so only a limited number of writes can start after one that is
 * still unanswered. An ordinary client waits at that point. But HTTP clients share handles, so one
 * partition without a majority would block the writes of all of them.
 *
 * Therefore a handle whose window is nearly full "rests" until its oldest write completes, and the
 * next handle takes over. In a healthy cluster all writes use the first handle and share frames.
 *
 * A principal is the identity behind a request (principal.c). The REST and gRPC handlers call
 * door_submit for each request on one key. If it returns an error, nothing was submitted and the
 * callback is not called. The extra handles belong to the principal and stay open until
 * writers_close. */
#include "base/limits.h"
#include "base/mem.h"
#include "door/door_private.h"

enum { WINDOW_USED_MAX = LIMIT_SESSION_RESULTS * 3 / 4 };

struct write {
    struct list link; /* in writer->unanswered, ordered by number */
    uint64_t number;
    union {
        cairn_done done;
        cairn_done_transaction transaction_done;
    };
    void *arg;
};

static bool is_resting(const struct writer *writer)
{
    return !list_is_empty(&writer->unanswered) &&
           writer->count - container_of(writer->unanswered.next, struct write, link)->number >=
               WINDOW_USED_MAX;
}

/* Returns the first writer that is not resting, and opens its handle if necessary. If all are
 * resting, returns the first one, and the write waits inside the library. */
static struct writer *choose_writer(struct door_principal *principal)
{
    for (size_t i = 0; i < DOOR_WRITERS; i++) {
        struct writer *writer = &principal->writers[i];
        if (!writer->cairn) {
            if (i == 0) {
                writer->cairn = principal->cairn;
            } else if (principal_open_handle(principal, &writer->cairn, NULL)) {
                break;
            }
            list_init(&writer->unanswered);
        }
        if (!is_resting(writer)) {
            return writer;
        }
    }
    return &principal->writers[0];
}

/* Tracks a write that was submitted with this status, or frees it. Returns the status. */
static int track(struct writer *writer, struct write *write, void *arg, int status)
{
    if (status) {
        mem_free(write);
        return status;
    }
    write->number = writer->count++;
    write->arg = arg;
    list_append(&writer->unanswered, &write->link);
    return 0;
}

static void write_done(void *arg, struct cairn_result *result)
{
    struct write *write = arg;
    cairn_done done = write->done;
    void *done_arg = write->arg;

    list_remove(&write->link);
    mem_free(write);
    done(done_arg, result);
}

int door_submit(struct exchange *exchange, const struct cairn_request *request, cairn_done done,
                void *arg)
{
    struct door_principal *principal = exchange->principal;

    door_wake(exchange->door);
    if (request->verb == CAIRN_GET || request->verb == CAIRN_GET_META) {
        return cairn_submit(principal->cairn, request, done, arg, NULL);
    }
    struct writer *writer = choose_writer(principal);
    struct write *write = MEM_TRY_NEW(NULL, struct write);
    if (!write) {
        return ERR_NO_MEMORY;
    }
    struct cairn_request labelled = *request;
    labelled.claim = exchange->claim;
    write->done = done;
    return track(writer, write, arg,
                 cairn_submit(writer->cairn, &labelled, write_done, write, NULL));
}

static void transaction_done(void *arg, struct cairn_outcome *outcome)
{
    struct write *write = arg;
    cairn_done_transaction done = write->transaction_done;
    void *done_arg = write->arg;

    list_remove(&write->link);
    mem_free(write);
    done(done_arg, outcome);
}

int door_submit_transaction(struct exchange *exchange, const struct cairn_transaction *transaction,
                            cairn_done_transaction done, void *arg)
{
    struct writer *writer = choose_writer(exchange->principal);
    struct write *write = MEM_TRY_NEW(NULL, struct write);

    if (!write) {
        return ERR_NO_MEMORY;
    }
    door_wake(exchange->door);
    struct cairn_transaction labelled = *transaction;
    labelled.claim = exchange->claim;
    write->transaction_done = done;
    return track(writer, write, arg,
                 cairn_submit_transaction(writer->cairn, &labelled, transaction_done, write));
}

void writers_close(struct door_principal *principal)
{
    for (size_t i = 1; i < DOOR_WRITERS; i++) {
        if (principal->writers[i].cairn) {
            cairn_close(principal->writers[i].cairn);
        }
    }
}
