/* Writes go through several handles of the client library, when one doesn't do.
 *
 * A handle's writes are numbered, so that a retry never applies twice, and the cluster remembers a bounded window of numbers: behind a
 * write that isn't answered only some more may begin. One client's handle waits there. But here all clients share handles, and a single
 * partition without a majority would hold up everybody's writes. So a handle whose window is nearly used up rests until its oldest write has
 * ended, and the next one takes over. In a cluster that is well all writes stay with the first, and share frames. */
#include "base/limits.h"
#include "base/mem.h"
#include "door/door_private.h"

enum { WINDOW_USED_MAX = LIMIT_SESSION_RESULTS * 3 / 4 };

struct write {
    struct list link; /* writer->unanswered, in the order of their numbers */
    uint64_t number;
    cairn_done done;
    void *arg;
};

static bool is_resting(const struct writer *writer)
{
    return !list_is_empty(&writer->unanswered) &&
           writer->count - container_of(writer->unanswered.next, struct write, link)->number >=
               WINDOW_USED_MAX;
}

/* The first that doesn't rest, opened if need be. When all do, they wait within the library. */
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
    int status =
        write ? cairn_submit(writer->cairn, request, write_done, write, NULL) : ERR_NO_MEMORY;
    if (status) {
        mem_free(write);
        return status;
    }
    write->number = writer->count++;
    write->done = done;
    write->arg = arg;
    list_append(&writer->unanswered, &write->link);
    return 0;
}

void writers_close(struct door_principal *principal)
{
    for (size_t i = 1; i < DOOR_WRITERS; i++) {
        if (principal->writers[i].cairn) {
            cairn_close(principal->writers[i].cairn);
        }
    }
}
