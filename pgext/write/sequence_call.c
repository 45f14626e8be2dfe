/* sequence_call.c: redirects setval, currval and nextval of pg_get_serial_sequence(t, c).
 *
 * An owned table's serial column has no local sequence, so these calls would return NULL and do
 * nothing. The planner's hook replaces them:
 *
 *   setval(pg_get_serial_sequence(t, c), ...)   cairn_serial_setval(t, c, ...)
 *   currval(pg_get_serial_sequence(t, c))       currval(cairn_serial_sequence(t, c))
 *   nextval(pg_get_serial_sequence(t, c))       nextval(cairn_serial_sequence(t, c))
 *
 * Those functions resolve the names when they run, because the names can be computed, and a plan can
 * be older than the table. For any other column they do what PostgreSQL does. A bare call of
 * pg_get_serial_sequence still returns NULL, because ORMs inspect tables with it.
 *
 * That NULL can reach setval through a variable, and does not say which column was meant. So any
 * other setval whose sequence may be NULL becomes cairn_checked_setval, which fails for NULL.
 *
 * Nothing is replaced in a database that has no server with the option `owns`. PostgreSQL discards
 * all plans when a server is created or altered. */
#include "pgext/write/sequence_call.h"
#include "pgext/table/extension.h"
#include "pgext/table/owned.h"
#include "pgext/write/sequence.h"

#include "access/htup_details.h"
#include "catalog/dependency.h"
#include "catalog/namespace.h"
#include "catalog/pg_proc.h"
#include "catalog/pg_type.h"
#include "commands/extension.h"
#include "nodes/makefuncs.h"
#include "nodes/nodeFuncs.h"
#include "utils/builtins.h"
#include "utils/catcache.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"
#include "utils/syscache.h"
#include "utils/varlena.h"

PG_FUNCTION_INFO_V1(cairn_fdw_checked_setval);
PG_FUNCTION_INFO_V1(cairn_fdw_serial_lookup);
PG_FUNCTION_INFO_V1(cairn_fdw_serial_sequence);
PG_FUNCTION_INFO_V1(cairn_fdw_serial_setval);

/* --- Execution */

/* Returns the table if the first two arguments name a serial column of an owned one, or else
 * InvalidOid. */
static Oid find_owned(FunctionCallInfo fcinfo)
{
    Oid relid = DatumGetObjectId(DirectFunctionCall1(text_regclass, PG_GETARG_DATUM(0)));

    return sequence_is_serial(relid, text_to_cstring(PG_GETARG_TEXT_PP(1))) ? relid : InvalidOid;
}

Datum cairn_fdw_serial_sequence(PG_FUNCTION_ARGS)
{
    Oid relid = find_owned(fcinfo);

    if (OidIsValid(relid)) {
        ereport(ERROR,
                (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                 errmsg("cannot call currval or nextval for column \"%s\" of owned table \"%s\"",
                        text_to_cstring(PG_GETARG_TEXT_PP(1)), get_rel_name(relid)),
                 errdetail("Its sequence is in the cluster, not in this database."),
                 errhint("Let INSERT choose the number, and get it with RETURNING.")));
    }
    return pg_get_serial_sequence(fcinfo);
}

Datum cairn_fdw_serial_setval(PG_FUNCTION_ARGS)
{
    Oid relid = find_owned(fcinfo);
    Datum name;

    if (OidIsValid(relid)) {
        return DirectFunctionCall4(cairn_fdw_advance, ObjectIdGetDatum(relid), PG_GETARG_DATUM(1),
                                   PG_GETARG_DATUM(2), PG_GETARG_DATUM(3));
    }
    name = pg_get_serial_sequence(fcinfo);
    if (fcinfo->isnull) {
        PG_RETURN_NULL();
    }
    return DirectFunctionCall3(setval3_oid, DirectFunctionCall1(text_regclass, name),
                               PG_GETARG_DATUM(2), PG_GETARG_DATUM(3));
}

Datum cairn_fdw_checked_setval(PG_FUNCTION_ARGS)
{
    if (PG_ARGISNULL(1) || PG_ARGISNULL(2)) {
        PG_RETURN_NULL();
    }
    if (PG_ARGISNULL(0)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("setval cannot set a sequence whose name is NULL"),
                        errdetail("pg_get_serial_sequence returns NULL for a serial column of an "
                                  "owned table, whose sequence is in the cluster."),
                        errhint("Call setval(pg_get_serial_sequence(...), ...) in one expression, "
                                "or cairn_advance(). If the sequence only has to follow the "
                                "inserted ids, skip NULL names.")));
    }
    return setval3_oid(fcinfo);
}

/* No plan calls it, but the script of version 1.7 needs the symbol, and dumps can have privileges
 * on the function. */
Datum cairn_fdw_serial_lookup(PG_FUNCTION_ARGS)
{
    return pg_get_serial_sequence(fcinfo);
}

/* --- Planning */

/* Returns the extension's function, or InvalidOid. Any role can have another one of that name. */
static Oid find_function(const char *name)
{
    Oid extension = get_extension_oid("cairn_fdw", true), found = InvalidOid;
    CatCList *list = SearchSysCacheList1(PROCNAMEARGSNSP, CStringGetDatum(name));

    for (int i = 0; i < list->n_members && OidIsValid(extension); i++) {
        Oid function = ((Form_pg_proc)GETSTRUCT(&list->members[i]->tuple))->oid;

        found = getExtensionOfObject(ProcedureRelationId, function) == extension ? function : found;
    }
    ReleaseSysCacheList(list);
    return found;
}

/* A REVOKE of the extension's functions must not break the calls for native tables. */
static bool is_usable(Oid function)
{
    return OidIsValid(function) &&
           DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(function),
                                            CStringGetTextDatum("EXECUTE")));
}

/* Unlike a cast to regclass, it raises no error, because the call may never be executed. */
static Oid find_relation(char *name)
{
    List *parts;

    if (name == NULL || !SplitIdentifierString(name, '.', &parts) || parts == NIL) {
        return InvalidOid;
    }
    return list_length(parts) == 1
               ? RelnameGetRelid(linitial(parts))
               : get_relname_relid(
                     llast(parts),
                     get_namespace_oid(list_nth(parts, list_length(parts) - 2), true));
}

static void *is_called_of(const FuncExpr *setval)
{
    return list_length(setval->args) > 2 ? lthird(setval->args) : makeBoolConst(true, false);
}

/* Returns false, and leaves the call alone, unless the role may execute both functions. */
static bool replace(FuncExpr *call, const char *name)
{
    Oid function = find_function(name);

    if (!is_usable(function) || !is_usable(call->funcid)) {
        return false;
    }
    call->funcid = function;
    return true;
}

/* A role that may not execute cairn_serial_setval gets cairn_advance, if the names are literals. */
static void redirect_setval(FuncExpr *call, void *table, void *column)
{
    if (!replace(call, "cairn_serial_setval")) {
        const char *name = sequence_literal(column);
        Oid function = find_function("cairn_advance");

        if (!OidIsValid(function) || name == NULL ||
            !sequence_is_serial(find_relation(sequence_literal(table)), name)) {
            return;
        }
        table = makeConst(REGCLASSOID, -1, InvalidOid, sizeof(Oid),
                          DirectFunctionCall1(text_regclass, castNode(Const, table)->constvalue),
                          false, true);
        call->funcid = function;
    }
    call->args = list_make4(table, column, lsecond(call->args), is_called_of(call));
}

static bool is_call(const void *node, Oid function)
{
    return IsA(node, FuncExpr) && ((const FuncExpr *)node)->funcid == function;
}

static void redirect(FuncExpr *call)
{
    const FuncExpr *cast = linitial(call->args);
    FuncExpr *inner = is_call(cast, F_REGCLASS) ? linitial(cast->args) : NULL;
    bool is_direct = inner != NULL && is_call(inner, F_PG_GET_SERIAL_SEQUENCE);
    bool is_setval = call->funcid != F_CURRVAL && call->funcid != F_NEXTVAL;
    bool may_be_null = !IsA(cast, Const) || ((const Const *)cast)->constisnull;

    if (!(is_direct || (is_setval && may_be_null)) || !owned_has_any_server()) {
        return;
    }
    extension_check_version();
    if (!is_setval) {
        (void)replace(inner, "cairn_serial_sequence");
    } else if (is_direct) {
        redirect_setval(call, linitial(inner->args), lsecond(inner->args));
    } else if (replace(call, "cairn_checked_setval")) {
        call->args = list_make3(linitial(call->args), lsecond(call->args), is_called_of(call));
    }
}

bool sequence_call_redirect(Node *node, void *arg)
{
    if (node == NULL) {
        return false;
    }
    if (is_call(node, F_SETVAL_REGCLASS_INT8) || is_call(node, F_SETVAL_REGCLASS_INT8_BOOL) ||
        is_call(node, F_CURRVAL) || is_call(node, F_NEXTVAL)) {
        redirect((FuncExpr *)node);
    }
    return IsA(node, Query) ? query_tree_walker((Query *)node, sequence_call_redirect, arg, 0)
                            : expression_tree_walker(node, sequence_call_redirect, arg);
}
