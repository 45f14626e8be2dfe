/* copy_freeze.c: accepts COPY … FREEZE into a Cairn table, as `pgbench -i` sends it.
 *
 * FREEZE saves a later VACUUM of a local table. PostgreSQL refuses it for foreign tables, before it
 * calls the wrapper. A Cairn table has nothing to freeze, so this hook removes the option. The
 * TRUNCATE that FREEZE requires earlier in the transaction has loaded the library by then. */
#include "pgext/cairn_fdw.h"
#include "pgext/write/fdw_modify.h"

#include "catalog/namespace.h"
#include "catalog/pg_class.h"
#include "tcop/utility.h"
#include "utils/lsyscache.h"

static ProcessUtility_hook_type next_utility;

/* Returns the position of FREEZE among the options of a COPY into a Cairn table, or else -1. */
static int find_freeze(const Node *statement)
{
    const CopyStmt *copy = (const CopyStmt *)statement;
    ListCell *cell;

    if (!IsA(statement, CopyStmt) || !copy->is_from || copy->relation == NULL) {
        return -1;
    }
    foreach (cell, copy->options) {
        if (strcmp(lfirst_node(DefElem, cell)->defname, "freeze") == 0) {
            /* COPY takes the same lock. */
            Oid relid = RangeVarGetRelid(copy->relation, RowExclusiveLock, true);

            return get_rel_relkind(relid) == RELKIND_FOREIGN_TABLE && modify_is_ours(relid)
                       ? foreach_current_index(cell)
                       : -1;
        }
    }
    return -1;
}

static void process_utility(PlannedStmt *plan, const char *text, bool is_read_only_tree,
                            ProcessUtilityContext context, ParamListInfo params,
                            QueryEnvironment *environment, DestReceiver *destination,
                            QueryCompletion *completion)
{
    int freeze = find_freeze(plan->utilityStmt);

    if (freeze >= 0) {
        CopyStmt *copy;

        plan = copyObjectImpl(plan);
        is_read_only_tree = false;
        copy = castNode(CopyStmt, plan->utilityStmt);
        copy->options = list_delete_nth_cell(copy->options, freeze);
    }
    (next_utility != NULL ? next_utility : standard_ProcessUtility)(
        plan, text, is_read_only_tree, context, params, environment, destination, completion);
}

void copy_freeze_init(void)
{
    next_utility = ProcessUtility_hook;
    ProcessUtility_hook = process_utility;
}
