/* The blocking calls of cairn.h, "Row locks": wrappers of row_call.c. */

#include "client/client_private.h"
#include "client/lock/row_call.h"

int cairn_row_locks_probe(struct cairn *cairn, uint32_t timeout_ms)
{
    return client_wait_for_topology(cairn, timeout_ms);
}

size_t cairn_row_partition(const struct cairn *cairn, const void *key, size_t key_size,
                           size_t *limit)
{
    const struct topology *topology = core_topology(cairn->core);
    *limit = topology->partition_count;
    return topology_locate(topology, span_of(key, key_size));
}

int cairn_row_call_start(struct cairn *cairn, const struct cairn_row_request *request,
                         struct cairn_row_call **out)
{
    sockets_touch(cairn->sockets);
    return row_call_start(cairn->core, request, NULL, NULL, sockets_now_us(), out);
}

int cairn_row_call_wait(struct cairn *cairn, struct cairn_row_call *call,
                        struct cairn_row_answer *answer)
{
    const struct row_result *result = row_call_result(call);
    while (!result->is_done) {
        int status = client_turn(cairn, &result->is_done);
        if (status != 0) {
            return status;
        }
    }
    *answer = result->answer;
    return result->status;
}

static void flush(struct cairn *cairn)
{
    sockets_touch(cairn->sockets);
    sockets_step(cairn->sockets);
}

int cairn_row_vouch(struct cairn *cairn, uint64_t owner)
{
    enum {
        TURN_MS = 50, /* no timer fires when a connection becomes late */
        WAIT_US_MAX = 1000 * 1000,
    };
    const bool is_done = false;
    uint64_t end_us = sockets_now_us() + WAIT_US_MAX;
    sockets_poll(cairn->sockets, 0); /* notices connections that have closed */
    flush(cairn);
    while (!row_call_vouch(cairn->core, owner) && sockets_now_us() < end_us) {
        int status = client_turn_for(cairn, &is_done, TURN_MS);
        if (status != 0) {
            return status;
        }
        flush(cairn);
    }
    flush(cairn);
    return 0;
}

void cairn_row_release(struct cairn *cairn, uint64_t owner, uint32_t first, uint32_t last)
{
    sockets_poll(cairn->sockets, 0); /* notices connections that closed while the program idled */
    row_call_release(cairn->core, owner, first, last, first == 0);
    flush(cairn);
}

void cairn_row_withdraw(struct cairn *cairn, uint64_t owner)
{
    row_call_withdraw(cairn->core, owner);
    flush(cairn);
}
