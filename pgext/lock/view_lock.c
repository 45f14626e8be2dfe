/* view_lock.c: see view_lock.h. */
#include "pgext/lock/view_lock.h"
#include "pgext/table/catalog.h"

#include "access/relation.h"
#include "catalog/namespace.h"
#include "nodes/nodeFuncs.h"
#include "rewrite/rewriteHandler.h"
#include "utils/lsyscache.h"

struct search {
    const char *locked; /* the relation that the statement names */
    List *views;        /* Oid: those that were visited */
};

static void check_relation(struct search *search, Oid relid);

static bool check_query(Node *node, void *search)
{
    if (node == NULL) {
        return false;
    }
    if (IsA(node, RangeTblEntry)) {
        if (((const RangeTblEntry *)node)->rtekind == RTE_RELATION) {
            check_relation(search, ((const RangeTblEntry *)node)->relid);
        }
        return false;
    }
    return IsA(node, Query)
               ? query_tree_walker((Query *)node, check_query, search, QTW_EXAMINE_RTES_BEFORE)
               : expression_tree_walker(node, check_query, search);
}

static void check_relation(struct search *search, Oid relid)
{
    if (catalog_is_cairn_table(relid)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cannot lock view \"%s\"", search->locked),
                        errdetail("It uses foreign table \"%s\", which cannot be locked.",
                                  get_rel_name(relid)),
                        errhint("Lock rows with SELECT ... FOR UPDATE.")));
    }
    if (get_rel_relkind(relid) == RELKIND_VIEW && !list_member_oid(search->views, relid)) {
        Relation view = relation_open(relid, NoLock); /* the statement has locked it */

        search->views = lappend_oid(search->views, relid);
        (void)check_query((Node *)get_view_query(view), search);
        relation_close(view, NoLock);
    }
}

void view_lock_check(const Node *statement)
{
    const LockStmt *lock = IsA(statement, LockStmt) ? (const LockStmt *)statement : NULL;
    ListCell *cell;

    foreach (cell, lock != NULL && lock->mode >= ShareLock ? lock->relations : NIL) {
        const RangeVar *name = lfirst(cell);

        check_relation(&(struct search){ .locked = name->relname },
                       RangeVarGetRelid(name, NoLock, false));
    }
}
