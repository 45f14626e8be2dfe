/* index_ddl.c: takes CREATE INDEX and DROP INDEX from PostgreSQL; see index_ddl.h.
 *
 * The utility hook calls index_ddl_take. If the library is not loaded yet, there is no hook, and an
 * event trigger does so instead.
 *
 * I1: A name that PostgreSQL knows is never taken, and costs no request.
 * I2: DROP INDEX removes nothing before it has found all names and checked all privileges. */
#include "pgext/index/index_ddl.h"
#include "pgext/hooks.h"
#include "pgext/index/index_cache.h"
#include "pgext/index/index_create.h"
#include "pgext/index/index_tables.h"
#include "pgext/schema/catalog.h"

#include "access/table.h"
#include "access/xact.h"
#include "catalog/namespace.h"
#include "commands/event_trigger.h"
#include "commands/tablecmds.h"
#include "miscadmin.h"
#include "parser/parse_utilcmd.h"
#include "tcop/utility.h"
#include "utils/inval.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(cairn_fdw_ddl_start);

static void check_changeable(const struct connection *connection, const char *command)
{
    PreventCommandIfReadOnly(command);
    PreventCommandIfParallelMode(command);
    if (!connection->options.updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("server \"%s\" is not updatable", connection->server_name)));
    }
}

static void note_change(Oid relid, const char *command)
{
    CacheInvalidateRelcacheByRelid(relid);
    CommandCounterIncrement();
    if (IsTransactionBlock()) {
        ereport(NOTICE, (errmsg("%s on a Cairn table takes effect at once", command),
                         errdetail("A rollback of this transaction will not undo it.")));
    }
}

/* --- CREATE INDEX */

static bool take_create(const IndexStmt *statement, const char *text)
{
    Oid relid = RangeVarGetRelid(statement->relation, NoLock, true);
    const struct table *table;
    Relation relation;

    if (!OidIsValid(relid) || !catalog_is_cairn_table(relid) || statement->isconstraint) {
        return false;
    }
    /* This lock admits readers and writers, but no ALTER TABLE. */
    relid = RangeVarGetRelidExtended(statement->relation, ShareUpdateExclusiveLock, 0,
                                     RangeVarCallbackOwnsRelation, NULL);
    if (!catalog_is_cairn_table(relid)) {
        return false;
    }
    relation = table_open(relid, NoLock);
    table = table_describe(relation);
    table_close(relation, NoLock);
    check_changeable(connection_get(table->server_id, GetUserId()), "CREATE INDEX");
    if (index_create(table, transformIndexStmt(relid, copyObjectImpl(statement), text))) {
        note_change(relid, "CREATE INDEX");
    }
    return true;
}

/* Migration tools write UNIQUE in this form too. PostgreSQL's own error names no remedy. */
static void refuse_unique_constraint(const AlterTableStmt *statement)
{
    ListCell *cell;

    foreach (cell, statement->cmds) {
        const AlterTableCmd *command = lfirst_node(AlterTableCmd, cell);

        if (command->subtype == AT_AddConstraint && IsA(command->def, Constraint) &&
            ((const Constraint *)command->def)->contype == CONSTR_UNIQUE &&
            catalog_is_cairn_table(RangeVarGetRelid(statement->relation, NoLock, true))) {
            ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                            errmsg("unique constraints are not supported on foreign tables"),
                            errhint("Use CREATE UNIQUE INDEX, which Cairn tables support.")));
        }
    }
}

/* --- DROP INDEX */

struct target {
    const struct table_place *table; /* NULL if no index was found */
    uint64 id;
};

struct search {
    List *tables;  /* struct table_place * */
    List *servers; /* Oid: those whose list has been read */
};

/* A cluster that is down must not make DROP INDEX IF EXISTS of a local index fail. */
static const struct cairn_index_list *list_of(struct search *search, Oid server_id)
{
    struct connection *connection = connection_get(server_id, GetUserId());

    if (!list_member_oid(search->servers, server_id)) {
        int status = index_cache_refresh(connection);

        search->servers = lappend_oid(search->servers, server_id);
        if (status != 0) {
            ereport(WARNING, (errmsg("could not list the indexes of server \"%s\": %s",
                                     connection->server_name, cairn_error(status)->text)));
        }
    }
    return index_cache_peek(connection);
}

/* Of several tables with the index's prefix, prefers one that the user owns. */
static struct target find_in_schema(struct search *search, Oid namespace_id, const char *name)
{
    struct target found = { 0 };
    ListCell *cell;

    foreach (cell, search->tables) {
        const struct table_place *table = lfirst(cell);
        const struct cairn_index *index =
            table->namespace_id == namespace_id
                ? index_tables_find(table, list_of(search, table->server_id), name)
                : NULL;

        if (index != NULL && found.table != NULL && index->id != found.id) {
            ereport(
                ERROR,
                (errcode(ERRCODE_AMBIGUOUS_ALIAS), errmsg("index name \"%s\" is ambiguous", name),
                 errdetail("Foreign tables \"%s\" and \"%s\" both have such an index.",
                           get_rel_name(found.table->relid), get_rel_name(table->relid)),
                 errhint("Remove it with \"cairn index remove\", which takes the prefix too.")));
        }
        if (index != NULL &&
            (found.table == NULL || compat_owns_table(table->relid, GetUserId()))) {
            found = (struct target){ table, index->id };
        }
    }
    return found;
}

static struct target find_index(struct search *search, const RangeVar *name)
{
    List *schemas = name->schemaname != NULL
                        ? list_make1_oid(LookupExplicitNamespace(name->schemaname, true))
                        : fetch_search_path(false);
    struct target found = { 0 };
    ListCell *cell;

    search->tables = search->tables != NIL ? search->tables : index_tables_list();
    foreach (cell, schemas) {
        found =
            found.table != NULL ? found : find_in_schema(search, lfirst_oid(cell), name->relname);
    }
    return found;
}

static void remove_index(const struct target *target)
{
    struct connection *connection = connection_get(target->table->server_id, GetUserId());
    int status = connection_index_remove(connection, target->id, 0);

    index_cache_invalidate(InvalidOid);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    (void)index_cache_refresh(connection); /* a node's copy may still have the index */
    note_change(target->table->relid, "DROP INDEX");
}

static Node *take_drop(DropStmt *statement)
{
    struct search search = { 0 };
    List *targets = NIL, *others = NIL;
    const char *missing = NULL;
    ListCell *cell;

    foreach (cell, statement->objects) {
        RangeVar *name = makeRangeVarFromNameList(lfirst(cell));
        bool is_local = OidIsValid(RangeVarGetRelid(name, NoLock, true));
        struct target *target = palloc0(sizeof *target);

        *target = is_local ? *target : find_index(&search, name);
        if (target->table == NULL) {
            others = lappend(others, lfirst(cell));
            missing = is_local || missing != NULL ? missing : name->relname;
            continue;
        }
        if (!compat_owns_table(target->table->relid, GetUserId())) {
            aclcheck_error(ACLCHECK_NOT_OWNER, OBJECT_INDEX, name->relname);
        }
        check_changeable(connection_get(target->table->server_id, GetUserId()), "DROP INDEX");
        targets = lappend(targets, target);
    }
    if (targets == NIL) {
        return (Node *)statement;
    }
    if (missing != NULL && !statement->missing_ok) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        errmsg("index \"%s\" does not exist", missing)));
    }
    foreach (cell, targets) {
        remove_index(lfirst(cell));
    }
    statement = copyObject(statement);
    statement->objects = copyObject(others);
    return others != NIL ? (Node *)statement : NULL;
}

Node *index_ddl_take(Node *statement, const char *text)
{
    if (IsA(statement, AlterTableStmt)) {
        refuse_unique_constraint((AlterTableStmt *)statement);
    }
    if (IsA(statement, IndexStmt)) {
        return take_create((IndexStmt *)statement, text) ? NULL : statement;
    }
    return IsA(statement, DropStmt) && ((DropStmt *)statement)->removeType == OBJECT_INDEX
               ? take_drop((DropStmt *)statement)
               : statement;
}

/* An event trigger cannot tell PostgreSQL to skip the statement. But PostgreSQL looks at the parse
 * tree only afterwards, and owns a copy of it. So this replaces the tree by what is left to do,
 * which is at least a DROP INDEX without names. */
Datum cairn_fdw_ddl_start(PG_FUNCTION_ARGS)
{
    Node *statement, *rest;

    StaticAssertStmt(sizeof(DropStmt) <= sizeof(IndexStmt), "DROP INDEX must fit in its place");
    if (!CALLED_AS_EVENT_TRIGGER(fcinfo)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cairn_fdw_ddl_start() can only be called as an event trigger")));
    }
    statement = ((EventTriggerData *)fcinfo->context)->parsetree;
    if (!hooks_are_in_utility() && !IsBinaryUpgrade) {
        MemoryContext old = MemoryContextSwitchTo(GetMemoryChunkContext(statement));

        rest = index_ddl_take(statement, NULL);
        MemoryContextSwitchTo(old);
        if (rest != statement) {
            *(DropStmt *)statement =
                rest != NULL ? *(DropStmt *)rest
                             : (DropStmt){ .type = T_DropStmt, .removeType = OBJECT_INDEX };
        }
    }
    PG_RETURN_VOID();
}
