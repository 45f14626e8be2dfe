/* wait_graph.c: see wait_graph.h.
 *
 * A backend that waits in PostgreSQL's lock manager runs none of our code, so the backend at the end
 * of its chain reports for it. Owner ids are therefore computed from shared memory. They include the
 * transaction, so that an outdated edge does not lead to the backend's next one. */
#include "pgext/lock/wait_graph.h"

#include "access/xlog.h"
#include "common/hashfn.h"
#include "miscadmin.h"
#include "storage/proc.h"
#include "utils/array.h"
#include "utils/fmgrprotos.h"
#include "utils/timestamp.h"

struct waiter {
    int pid;
    uint64 owner;
    ArrayType *blockers; /* pids */
};

static uint64 owner_of(const PGPROC *process)
{
    /* Copies of one data directory share the system identifier, but not the start time. */
    uint64 parts[] = { GetSystemIdentifier(), (uint64)PgStartTime, (uint64)process->pid,
                       compat_local_xid(process) };

    return hash_bytes_extended((const unsigned char *)parts, sizeof parts, 0);
}

uint64 wait_graph_owner(void)
{
    return owner_of(MyProc);
}

/* Reads without a lock. The members of a deadlock do not change, so they are seen correctly. */
static List *list_waiters(void)
{
    List *waiters = NIL;

    for (uint32 i = 0; i < ProcGlobal->allProcCount; i++) {
        const PGPROC *process = &ProcGlobal->allProcs[i];

        if (process->pid != 0 && process->waitLock != NULL) {
            struct waiter *waiter = palloc(sizeof *waiter);

            waiter->pid = process->pid;
            waiter->owner = owner_of(process);
            waiter->blockers = DatumGetArrayTypeP(
                DirectFunctionCall1(pg_blocking_pids, Int32GetDatum(waiter->pid)));
            waiters = lappend(waiters, waiter);
        }
    }
    return waiters;
}

static bool waits_for(const struct waiter *waiter, int pid)
{
    const int32 *pids = (const int32 *)ARR_DATA_PTR(waiter->blockers);
    int count = ArrayGetNItems(ARR_NDIM(waiter->blockers), ARR_DIMS(waiter->blockers));

    for (int i = 0; i < count; i++) {
        if (pids[i] == pid) {
            return true;
        }
    }
    return false;
}

uint64 *wait_graph_edges(const uint64 *blockers, size_t blocker_count, size_t *count)
{
    struct waiter self = { .pid = MyProcPid, .owner = wait_graph_owner() };
    List *waiters = list_waiters(), *reached = list_make1(&self);
    uint64 *edges = palloc(2 * sizeof *edges * (blocker_count + list_length(waiters)));
    uint64 *end = edges;

    for (size_t i = 0; i < blocker_count; i++) {
        *end++ = self.owner;
        *end++ = blockers[i];
    }
    for (int i = 0; i < list_length(reached); i++) {
        const struct waiter *blocker = list_nth(reached, i);
        ListCell *cell;

        foreach (cell, waiters) {
            struct waiter *waiter = lfirst(cell);

            if (waits_for(waiter, blocker->pid)) {
                *end++ = waiter->owner;
                *end++ = blocker->owner;
                reached = lappend(reached, waiter);
                waiters = foreach_delete_current(waiters, cell);
            }
        }
    }
    *count = (size_t)(end - edges) / 2;
    return edges;
}
