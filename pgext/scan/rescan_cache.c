/* rescan_cache.c: caches the rows of a scan that is run repeatedly.
 *
 * In `SELECT (SELECT max(x) FROM t WHERE t.a = o.a) FROM o` the inner scan runs for each row of o.
 * Unless `a` is a key column, it reads all of t each time. That is cheap for a local table, but
 * here every run would use the network. So from the second run on, the rows are stored: in memory
 * up to work_mem, then in a file. A run that stops early leaves the scan open, and a later run that
 * needs more rows continues it. The cache does not change results, because all runs in a statement
 * would read the same read snapshot (reading.c).
 *
 * fdw_scan.c calls rescan_cache_rewind at each rescan, rescan_cache_next before it reads a row, and rescan_cache_note
 * afterwards (scan_state.h). The cache is allocated in the statement's memory, and rescan_cache_end frees
 * it. Only the tuplestore can fail here, for example on a full disk, and it then raises an
 * error.
 *
 * I1: The cache is used only if every run reads the same rows: no key and no filter of the scan
 *     depends on the rest of the plan. */
#include "pgext/scan/scan_state.h"

#include "miscadmin.h"
#include "utils/tuplestore.h"

struct rescan_cache {
    Tuplestorestate *rows;       /* the rows read so far */
    TupleTableSlot *stored_slot; /* holds the current row from `rows` */
    bool is_over;                /* `rows` is complete */
};

static void begin(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;
    MemoryContext old = MemoryContextSwitchTo(node->ss.ps.state->es_query_cxt);

    state->rescan_cache = palloc0(sizeof *state->rescan_cache);
    state->rescan_cache->stored_slot = ExecInitExtraTupleSlot(
        node->ss.ps.state, state->row_slot->tts_tupleDescriptor, &TTSOpsMinimalTuple);
    state->rescan_cache->rows = tuplestore_begin_heap(false, false, work_mem);
    MemoryContextSwitchTo(old);
}

bool rescan_cache_rewind(ForeignScanState *node)
{
    struct scan_state *state = node->fdw_state;

    if (state->rescan_cache != NULL) {
        tuplestore_rescan(state->rescan_cache->rows);
        return true;
    }
    if (state->is_repeatable && state->runs > 0) {
        CHECK(!state->key_filter.depends); /* I1 */
        begin(node);
    }
    return false;
}

void rescan_cache_note(struct scan_state *state, TupleTableSlot *slot)
{
    if (state->rescan_cache == NULL) {
        return;
    }
    if (TupIsNull(slot)) {
        state->rescan_cache->is_over = true;
    } else {
        tuplestore_puttupleslot(state->rescan_cache->rows, slot);
    }
}

bool rescan_cache_next(struct scan_state *state, TupleTableSlot *slot)
{
    struct rescan_cache *cache = state->rescan_cache;
    int count = slot->tts_tupleDescriptor->natts;
    MemoryContext old;
    bool is_there;

    if (cache == NULL) {
        return false;
    }
    ExecClearTuple(slot);
    /* A row read from the file belongs to the slot, and must stay allocated until the slot frees
     * it. */
    old = MemoryContextSwitchTo(state->estate->es_query_cxt);
    is_there = tuplestore_gettupleslot(cache->rows, true, false, cache->stored_slot);
    MemoryContextSwitchTo(old);
    if (!is_there) {
        return cache->is_over;
    }
    slot_getallattrs(cache->stored_slot);
    memcpy(slot->tts_values, cache->stored_slot->tts_values, sizeof *slot->tts_values * count);
    memcpy(slot->tts_isnull, cache->stored_slot->tts_isnull, sizeof *slot->tts_isnull * count);
    ExecStoreVirtualTuple(slot);
    return true;
}

void rescan_cache_end(struct scan_state *state)
{
    if (state->rescan_cache != NULL) {
        tuplestore_end(state->rescan_cache->rows);
        state->rescan_cache = NULL;
    }
}
