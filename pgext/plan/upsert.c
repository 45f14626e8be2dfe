/* upsert.c: lets INSERT … ON CONFLICT (key) pass the planner.
 *
 * The planner requires a unique index on the ON CONFLICT columns, and foreign tables have none
 * (error 42P10). If those columns are the table's key columns, the cluster itself enforces
 * uniqueness. So this file removes them from the query before planning, and fdw_modify.c and
 * conflict.c execute the clause.
 *
 * The library must be loaded before such a statement is planned. Any earlier use of a Cairn table
 * loads it, and so does session_preload_libraries. */
#include "pgext/cairn_fdw.h"
#include "pgext/plan/upsert.h"
#include "pgext/write/fdw_modify.h"
#include "pgext/option.h"

#include "access/relation.h"
#include "access/table.h"
#include "catalog/pg_class.h"
#include "parser/parsetree.h"

/* Returns true if the conflict target is exactly the key columns, with no expression, collation,
 * operator class or WHERE clause. */
static bool names_key(const OnConflictExpr *conflict, const struct table *table)
{
    Bitmapset *named = NULL, *keys = NULL;
    ListCell *cell;
    bool is_same;

    foreach (cell, conflict->arbiterElems) {
        const InferenceElem *element = lfirst_node(InferenceElem, cell);

        if (!IsA(element->expr, Var) || OidIsValid(element->infercollid) ||
            OidIsValid(element->inferopclass) || ((Var *)element->expr)->varattno <= 0) {
            return false;
        }
        named = bms_add_member(named, ((Var *)element->expr)->varattno);
    }
    for (int i = 0; i < table->key_count; i++) {
        keys = bms_add_member(keys, table->key_attnums[i]);
    }
    is_same = bms_equal(named, keys);
    bms_free(named);
    bms_free(keys);
    return is_same && conflict->arbiterWhere == NULL;
}

void upsert_accept_key_target(Query *query)
{
    OnConflictExpr *conflict = query->onConflict;
    RangeTblEntry *target;
    ListCell *cell;

    foreach (cell, query->cteList) {
        Node *inner = lfirst_node(CommonTableExpr, cell)->ctequery;

        if (IsA(inner, Query)) {
            upsert_accept_key_target((Query *)inner);
        }
    }
    if (conflict == NULL || conflict->arbiterElems == NIL) {
        return;
    }
    target = rt_fetch(query->resultRelation, query->rtable);
    if (target->relkind == RELKIND_FOREIGN_TABLE && modify_is_ours(target->relid)) {
        Relation relation = table_open(target->relid, NoLock); /* locked by the parser */

        if (names_key(conflict, table_describe(relation))) {
            conflict->arbiterElems = NIL;
        }
        table_close(relation, NoLock);
    }
}
