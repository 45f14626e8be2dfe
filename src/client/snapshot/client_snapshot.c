/* The functions of cairn.h that refer to a read snapshot by its id.
 *
 * The HTTP gateway uses them, because one node may open a snapshot, a second read from it and a
 * third release it. Unlike cairn_snapshot_close they never step the handle, so callbacks may call
 * them. */
#include "client/client_private.h"

int cairn_snapshot_begin(struct cairn *cairn, uint32_t timeout_ms, cairn_done done, void *arg)
{
    sockets_touch(cairn->sockets);
    return core_snapshot_open(cairn->core, timeout_ms, done, arg, sockets_now_us(), NULL);
}

void cairn_snapshot_release(struct cairn *cairn, uint64_t id)
{
    if (id != 0) { /* the request with id 0 would take a snapshot */
        sockets_touch(cairn->sockets);
        core_snapshot_close(cairn->core, id, sockets_now_us());
    }
}

int cairn_snapshot_attach(struct cairn *cairn, uint64_t id, struct cairn_snapshot **out)
{
    if (id == 0) {
        return ERR_USAGE;
    }
    struct cairn_snapshot *snapshot = MEM_TRY_NEW(NULL, struct cairn_snapshot);
    if (!snapshot) {
        return ERR_NO_MEMORY;
    }
    *snapshot = (struct cairn_snapshot){ .cairn = cairn, .id = id };
    *out = snapshot;
    return 0;
}

void cairn_snapshot_detach(struct cairn_snapshot *snapshot)
{
    mem_free(snapshot);
}
