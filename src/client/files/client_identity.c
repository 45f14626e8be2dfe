/* The functions of cairn.h under "File identity". The ids themselves travel with ordinary requests,
 * and txn/txn.c turns a transaction's moves into forwarding notes. */
#include "base/file_id.h"
#include "client/client_private.h"
#include "client/core_private.h"

uint64_t cairn_file_id(const void *key, size_t key_size, const struct cairn_meta *meta)
{
    return meta_file_id(span_of(key, key_size), meta);
}

struct id_check {
    void (*done)(void *arg, int status);
    void *arg;
};

static void on_topology(void *arg, int status, const struct frame *frame)
{
    struct id_check check = *(struct id_check *)arg;
    mem_free(arg);
    check.done(check.arg, status);
}

int cairn_check_ids(struct cairn *cairn, void (*done)(void *arg, int status), void *arg)
{
    struct core *core = cairn->core;
    struct id_check *check = MEM_TRY_NEW(core->gate, struct id_check);
    if (!check) {
        return ERR_NO_MEMORY;
    }
    *check = (struct id_check){ done, arg };
    sockets_touch(cairn->sockets);
    int status =
        core_want_topology(core, on_topology, check, core->timeout_ms, sockets_now_us(), NULL);
    if (status != 0) {
        mem_free(check);
    }
    return status;
}
