/* conflict.c: executes INSERT … ON CONFLICT (key). upsert.c has the planner's part.
 *
 * PostgreSQL builds the SET and WHERE expressions. This file finds the existing row with the same
 * key, first among the transaction's own writes and then in the cluster. COMMIT verifies that the
 * result of the lookup still holds. If no RETURNING clause or trigger needs the rows one by one,
 * they come in batches and their keys are looked up together.
 *
 * fdw_modify.c calls conflict_find for each inserted row, and conflict_change if the key exists. It
 * also installs conflict_insert_batch as the callback for batches; modify_state.h declares all
 * three. A failed lookup raises an error, and so does a DO UPDATE of a row that the same statement
 * has written (21000). The results of a batch's lookups are freed at the next batch or with the
 * statement. */
#include "modify_state.h"
#include "connection.h"
#include "key_filter.h"
#include "read_set.h"
#include "row.h"
#include "segment.h"
#include "write_buffer.h"

#include "executor/executor.h"
#include "executor/nodeModifyTable.h"
#include "utils/memutils.h"

/* The number of rows whose keys are looked up together. */
enum { BATCH_ROWS = 256 };

/* Copies the result's value into the current memory context and frees the result. */
static char *take_value(struct cairn_result *result)
{
    char *copy = MemoryContextAllocExtended(CurrentMemoryContext, result->value_size + 1,
                                            MCXT_ALLOC_NO_OOM | MCXT_ALLOC_HUGE);

    if (copy != NULL && result->value_size > 0) {
        memcpy(copy, result->value, result->value_size);
    }
    cairn_result_free(result);
    if (copy == NULL) {
        ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
    }
    return copy;
}

static struct cairn_request lookup_request(const struct modify_state *state, const char *key,
                                           int size)
{
    bool needs_value = state->upsert->resultRelInfo->ri_onConflict != NULL;

    return (struct cairn_request){ .verb = needs_value ? CAIRN_GET : CAIRN_GET_META,
                                   .key = key,
                                   .key_size = size };
}

bool conflict_find(struct modify_state *state, const StringInfo key, struct read_row *row,
                   struct cairn_meta *meta)
{
    bool needs_value = state->upsert->resultRelInfo->ri_onConflict != NULL;
    struct write_key *own = write_buffer_find(state->connection->buffer, key->data, key->len);
    const struct write *newest = own != NULL ? own->newest : NULL;
    struct cairn_request request = lookup_request(state, key->data, key->len);
    struct cairn_result result;

    *row = (struct read_row){ .key = key->data, .key_size = key->len };
    if (newest != NULL) {
        if (newest->kind == WRITE_PUT && newest->cid >= state->cid && needs_value) {
            ereport(ERROR, (errcode(ERRCODE_CARDINALITY_VIOLATION),
                            errmsg("ON CONFLICT DO UPDATE command cannot affect row a second time"),
                            errdetail("Key %s.", key_quote(key->data, key->len))));
        }
        row->value = write_value(state->connection, newest);
        row->value_size = newest->value_size;
        row->expires_at_us = newest->expires_at_us;
        return newest->kind == WRITE_PUT;
    }
    if (state->existing != NULL) {
        result = *state->existing;
        *state->existing = (struct cairn_result){ .status = CAIRN_NOT_FOUND };
    } else {
        connection_call(state->connection, &request, &result);
    }
    if (result.status != 0) {
        return false;
    }
    *meta = result.meta;
    row->version = meta->version;
    row->expires_at_us =
        meta->attributes.mask & CAIRN_ATTR_EXPIRES ? meta->attributes.expires_at_us : 0;
    if (needs_value) {
        row->value_size = (int)result.value_size;
        row->value = take_value(&result);
    }
    return true;
}

TupleTableSlot *conflict_change(EState *estate, ResultRelInfo *target, TupleTableSlot *excluded,
                                struct read_row *row, const struct cairn_meta *meta)
{
    struct modify_state *state = target->ri_FdwState;
    OnConflictSetState *action = target->ri_onConflict;
    ExprContext *context = state->upsert->ps.ps_ExprContext;
    const TupleConstr *constraints = target->ri_RelationDesc->rd_att->constr;
    struct stored_row stored = { .key = row->key,
                                 .key_size = row->key_size,
                                 .value = row->value,
                                 .value_size = row->value_size,
                                 .meta = row->version != 0 ? meta : NULL,
                                 .size = row->value_size,
                                 .expires_at_us = row->expires_at_us };
    struct key_filter filter = { 0 };
    struct oddities oddities = { .context = CurrentMemoryContext };
    bool *wanted;

    if (action == NULL) {
        return NULL; /* DO NOTHING */
    }
    wanted = palloc(sizeof *wanted * (state->table->column_count + 1));
    memset(wanted, true, sizeof *wanted * (state->table->column_count + 1));
    if (!row_store(state->table, &stored, wanted, &filter, action->oc_Existing, &oddities)) {
        modify_raise_duplicate(state, row->key,
                               row->key_size); /* the table hides the existing row */
    }
    row->refused = oddities.refused;
    action->oc_Existing->tts_tableOid = state->table->relid;
    /* A row that a security_barrier view hides must not reach WHERE or SET. */
    ExecWithCheckOptions(COMPAT_CONFLICT_CHECK, target, action->oc_Existing, estate);
    context->ecxt_scantuple = action->oc_Existing;
    context->ecxt_innertuple = excluded;
    context->ecxt_outertuple = NULL;
    if (!ExecQual(action->oc_WhereClause, context)) {
        return NULL;
    }
    ExecProject(action->oc_ProjInfo);
    if (constraints != NULL && constraints->has_generated_stored) {
        ExecComputeStoredGenerated(target, estate, action->oc_ProjSlot, CMD_UPDATE);
    }
    modify_check_constraints(estate, target, action->oc_ProjSlot, true);
    modify_write_change(estate, target, row, action->oc_Existing, action->oc_ProjSlot);
    return action->oc_ProjSlot;
}

/* --- Batches */

int conflict_batch_size(ResultRelInfo *target)
{
    const struct modify_state *state = target->ri_FdwState;
    const TriggerDesc *triggers = target->ri_TrigDesc;

    /* Without ON CONFLICT a row costs no round trip, so a batch gains nothing. PostgreSQL does not
     * pass a batch's rows to RETURNING. */
    return state != NULL && state->upsert != NULL && target->ri_projectReturning == NULL &&
                   target->ri_WithCheckOptions == NIL &&
                   (triggers == NULL ||
                    (!triggers->trig_insert_before_row && !triggers->trig_insert_after_row))
               ? BATCH_ROWS
               : 1;
}

struct existing {
    struct cairn_result *results;
    int count;
    MemoryContextCallback callback;
};

static void free_existing(void *arg)
{
    struct existing *existing = arg;

    for (int i = 0; i < existing->count; i++) {
        cairn_result_free(&existing->results[i]);
    }
}

/* Looks up the keys of a batch. The results are freed when the current memory context is reset for
 * the next batch. */
static struct existing *look_up(EState *estate, ResultRelInfo *target, TupleTableSlot **slots,
                                int count)
{
    struct modify_state *state = target->ri_FdwState;
    struct cairn_request *requests = palloc(sizeof *requests * count);
    struct existing *existing = palloc0(sizeof *existing);

    for (int i = 0; i < count; i++) {
        StringInfoData key;

        modify_check_constraints(estate, target, slots[i],
                                 false); /* report errors in row order */
        initStringInfo(&key);
        row_key(state->table, slots[i], &key);
        requests[i] = lookup_request(state, key.data, key.len);
    }
    existing->results = palloc0(sizeof *existing->results * count);
    existing->count = count;
    existing->callback = (MemoryContextCallback){ .func = free_existing, .arg = existing };
    MemoryContextRegisterResetCallback(CurrentMemoryContext, &existing->callback);
    connection_call_many(state->connection, requests, count, existing->results, false);
    for (int i = 0; i < count; i++) {
        if (existing->results[i].status != 0 && existing->results[i].status != CAIRN_NOT_FOUND) {
            connection_raise(state->connection, existing->results[i].status, NULL);
        }
    }
    return existing;
}

TupleTableSlot **conflict_insert_batch(EState *estate, ResultRelInfo *target,
                                       TupleTableSlot **slots, TupleTableSlot **plan_slots,
                                       int *count)
{
    struct modify_state *state = target->ri_FdwState;
    int inserted = 0;
    MemoryContext old;
    struct existing *existing;

    if (state->existing_context == NULL) {
        state->existing_context = AllocSetContextCreate(
            estate->es_query_cxt, "cairn_fdw rows in conflict", ALLOCSET_DEFAULT_SIZES);
        state->inserted =
            MemoryContextAlloc(estate->es_query_cxt, sizeof *state->inserted * BATCH_ROWS);
    }
    MemoryContextReset(state->existing_context);
    old = MemoryContextSwitchTo(state->existing_context);
    existing = look_up(estate, target, slots, *count);
    MemoryContextSwitchTo(old);
    for (int i = 0; i < *count; i++) {
        state->existing = &existing->results[i];
        state->inserted[inserted] = modify_insert(estate, target, slots[i], plan_slots[i]);
        inserted += state->inserted[inserted] != NULL;
    }
    state->existing = NULL;
    *count = inserted;
    return state->inserted;
}
