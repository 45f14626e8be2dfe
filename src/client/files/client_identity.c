/* The functions of cairn.h under "File identity". The ids themselves travel with ordinary requests,
 * and txn/txn.c turns a transaction's moves into forwarding notes. */
#include "base/file_id.h"
#include "base/level.h"
#include "client/client_private.h"
#include "client/core_private.h"

uint64_t cairn_file_id(const void *key, size_t key_size, const struct cairn_meta *meta)
{
    return meta_file_id(span_of(key, key_size), meta);
}

struct level_check {
    struct core *core;
    void (*done)(void *arg, int status);
    void *arg;
};

static void on_topology(void *arg, int status, const struct frame *frame)
{
    struct level_check check = *(struct level_check *)arg;
    mem_free(arg);
    if (status == 0 && check.core->topology->feature_level < LEVEL_0_2) {
        status = ERR_UNSUPPORTED;
        check.core->topology_wanted = true; /* so that a later test sees an upgrade */
        core_set_error(check.core, status, FILE_ID_LEVEL_TEXT);
    }
    check.done(check.arg, status);
}

int cairn_check_ids(struct cairn *cairn, void (*done)(void *arg, int status), void *arg)
{
    struct core *core = cairn->core;
    struct level_check *check = MEM_TRY_NEW(core->gate, struct level_check);
    if (!check) {
        return ERR_NO_MEMORY;
    }
    *check = (struct level_check){ core, done, arg };
    sockets_touch(cairn->sockets);
    int status =
        core_want_topology(core, on_topology, check, core->timeout_ms, sockets_now_us(), NULL);
    if (status != 0) {
        mem_free(check);
    }
    return status;
}
