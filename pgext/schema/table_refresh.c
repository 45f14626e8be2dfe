/* table_refresh.c: cairn_refresh, which alters a copy until it equals the published definition.
 *
 * The table stays the same object, and so do its columns where ALTER TABLE can express their
 * change. That keeps grants, triggers and views. The publisher has already checked and filled the
 * rows, so alter.c is suspended and no row is read. Expressions that cannot be published stay as
 * they are. */
#include "pgext/cluster/function.h"
#include "pgext/publish/published.h"
#include "pgext/publish/table_copy.h"
#include "pgext/row/segment.h"
#include "pgext/schema/alter.h"
#include "pgext/table/catalog.h"
#include "pgext/publish/definition.h"

#include "access/relation.h"
#include "commands/defrem.h"
#include "commands/tablecmds.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "storage/lmgr.h"
#include "tcop/utility.h"
#include "utils/acl.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"

PG_FUNCTION_INFO_V1(cairn_fdw_refresh);

enum { RENAMES_MAX = 100 }; /* definitions that were edited may form a cycle */

/* `own` is the copy, and `new` is the published definition. */
struct refresh {
    const struct definition *own, *new;
    struct definition_scope scope;
    bool is_stamped;
    List *kept;         /* for each column of `new`: the copy's that becomes it, or NULL */
    bool keeps_columns; /* none is dropped or changes its type */
    List *commands;     /* char *: what follows ALTER FOREIGN TABLE and the name */
};

#define add_command(refresh, ...)                                                                  \
    ((refresh)->commands = lappend((refresh)->commands, psprintf(__VA_ARGS__)))

static bool are_equal(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

static bool are_same(const struct refresh *refresh, JsonbContainer *own, JsonbContainer *new)
{
    return are_equal(definition_canonical(refresh->own, own, NULL),
                     definition_canonical(refresh->new, new, NULL));
}

static bool have_same_type(const struct definition_column *own, const struct definition_column *new)
{
    return are_equal(own->type, new->type) && are_equal(own->collation, new->collation);
}

/* --- Which columns stay */

static struct definition_column *find_candidate(const struct refresh *refresh,
                                                const struct definition_column *new)
{
    struct definition_column *own = definition_find_source(refresh->own, new->source);

    if (own != NULL) {
        return own;
    }
    own = definition_find_name(refresh->own, new->name);
    return own != NULL && definition_find_source(refresh->new, own->source) == NULL ? own : NULL;
}

static int position_of(const List *list, const void *item)
{
    int position = 0;

    while (position < list_length(list) && list_nth(list, position) != item) {
        position++;
    }
    return position;
}

/* PostgreSQL can only append a column. So from the first one that is new or out of place, all are
 * added again, as they were by the publisher. A table that was made by hand keeps its own order. */
static void match_columns(struct refresh *refresh)
{
    int next = 0;
    ListCell *cell;

    foreach (cell, refresh->new->columns) {
        const struct definition_column *new = lfirst(cell);
        struct definition_column *own = find_candidate(refresh, new);
        int position = position_of(refresh->own->columns, own);

        if (own == NULL || list_member_ptr(refresh->kept, own) ||
            (refresh->is_stamped && position < next) ||
            (new->generated != NULL && !are_same(refresh, own->generated, new->generated))) {
            own = NULL;
        }
        next = own != NULL ? position + 1 : INT_MAX;
        refresh->kept = lappend(refresh->kept, own);
        refresh->keeps_columns &= own == NULL || have_same_type(own, new);
    }
}

static bool is_dropped(const struct refresh *refresh, const struct definition_column *own)
{
    return !list_member_ptr(refresh->kept, own) &&
           (!definition_is_local(own->generated) ||
            definition_find_name(refresh->new, own->name) != NULL);
}

/* --- The commands, in their order */

static bool has_check(const struct refresh *refresh, const struct definition_check *wanted,
                      bool is_own)
{
    ListCell *cell;

    foreach (cell, is_own ? refresh->new->checks : refresh->own->checks) {
        const struct definition_check *other = lfirst(cell);

        if (are_equal(other->name, wanted->name) && other->is_no_inherit == wanted->is_no_inherit &&
            are_same(refresh, is_own ? wanted->condition : other->condition,
                     is_own ? other->condition : wanted->condition)) {
            return refresh->keeps_columns;
        }
    }
    return false;
}

static void drop_checks(struct refresh *refresh)
{
    ListCell *cell, *other;

    foreach (cell, refresh->own->checks) {
        const struct definition_check *check = lfirst(cell);
        bool stays = definition_is_local(check->condition);

        foreach (other, refresh->new->checks) {
            stays &=
                !are_equal(((const struct definition_check *)lfirst(other))->name, check->name);
        }
        if (!stays && !has_check(refresh, check, true)) {
            add_command(refresh, "DROP CONSTRAINT %s", quote_identifier(check->name));
        }
    }
}

/* Generated columns go first, because they depend on the others. */
static void drop_columns(struct refresh *refresh, bool are_generated)
{
    for (int i = 0; i < list_length(refresh->own->columns); i++) {
        const struct definition_column *own = list_nth(refresh->own->columns, i);
        int position = position_of(refresh->kept, own);

        if ((own->generated != NULL) != are_generated) {
            continue;
        }
        if (is_dropped(refresh, own)) {
            add_command(refresh, "DROP %s", quote_identifier(own->name));
        } else if (are_generated && !definition_is_local(own->generated) &&
                   ((struct definition_column *)list_nth(refresh->new->columns, position))
                           ->generated == NULL) {
            add_command(refresh, "ALTER %s DROP EXPRESSION", quote_identifier(own->name));
        }
    }
}

/* It takes two passes, because columns may have exchanged their names. */
static void rename_columns(struct refresh *refresh, bool is_final)
{
    for (int i = 0; i < list_length(refresh->kept); i++) {
        const struct definition_column *own = list_nth(refresh->kept, i);
        const struct definition_column *new = list_nth(refresh->new->columns, i);
        const char *interim = psprintf("\"cairn_refresh %d\"", i);

        if (own != NULL && !are_equal(own->name, new->name)) {
            add_command(refresh, "RENAME %s TO %s",
                        is_final ? interim : quote_identifier(own->name),
                        is_final ? quote_identifier(new->name) : interim);
        }
    }
}

/* `target` is empty for the table. */
static void change_options(struct refresh *refresh, const char *target, const List *own,
                           const List *new)
{
    StringInfo changes = makeStringInfo();
    ListCell *cell;

    foreach (cell, own) {
        const char *name = lfirst_node(DefElem, cell)->defname;

        if (definition_option(new, name) == NULL) {
            appendStringInfo(changes, ", DROP %s", quote_identifier(name));
        }
    }
    foreach (cell, new) {
        const char *name = lfirst_node(DefElem, cell)->defname;
        const char *old = definition_option(own, name), *value = defGetString(lfirst(cell));

        if (!are_equal(old, value)) {
            appendStringInfo(changes, ", %s %s %s", old != NULL ? "SET" : "ADD",
                             quote_identifier(name), quote_literal_cstr(value));
        }
    }
    if (changes->len > 0) {
        add_command(refresh, "%s OPTIONS (%s)", target, changes->data + strlen(", "));
    }
}

static void change_column(struct refresh *refresh, const struct definition_column *own,
                          const struct definition_column *new)
{
    const char *target = psprintf("ALTER %s", quote_identifier(new->name));
    bool keeps_default = have_same_type(own, new) &&
                         (are_same(refresh, own->default_value, new->default_value) ||
                          (definition_is_local(own->default_value) && new->default_value == NULL));

    if (!keeps_default && own->default_value != NULL) {
        add_command(refresh, "%s DROP DEFAULT", target);
    }
    if (!have_same_type(own, new)) {
        add_command(refresh, "%s TYPE %s%s%s", target, definition_type_sql(new->type),
                    new->collation != NULL ? " COLLATE " : "",
                    new->collation != NULL ? new->collation : "");
    }
    if (!keeps_default && new->default_value != NULL) {
        add_command(refresh, "%s SET DEFAULT (%s)", target,
                    definition_expression_sql(&refresh->scope, new->default_value));
    }
    if (own->is_not_null != new->is_not_null) {
        add_command(refresh, "%s %s NOT NULL", target, new->is_not_null ? "SET" : "DROP");
    }
    change_options(refresh, target, own->options, new->options);
}

static void change_columns(struct refresh *refresh)
{
    for (int i = 0; i < list_length(refresh->kept); i++) {
        if (list_nth(refresh->kept, i) != NULL) {
            change_column(refresh, list_nth(refresh->kept, i), list_nth(refresh->new->columns, i));
        }
    }
    for (int i = 0; i < list_length(refresh->kept); i++) {
        if (list_nth(refresh->kept, i) == NULL) {
            add_command(refresh, "ADD %s",
                        definition_column_sql(&refresh->scope, list_nth(refresh->new->columns, i)));
        }
    }
}

static List *add_option(List *options, const char *name, const char *value)
{
    return value != NULL && definition_option(options, name) == NULL
               ? lappend(options,
                         makeDefElem(pstrdup(name), (Node *)makeString(pstrdup(value)), -1))
               : options;
}

static void plan_commands(struct refresh *refresh, const char *own_stamp, const char *stamp)
{
    /* A server may have set these for itself. */
    static const char *const local_options[] = { "as_of", "fetch_size", "rows", "updatable",
                                                 "unrecorded_drops" };
    List *options = list_copy(refresh->new->options);
    ListCell *cell;

    match_columns(refresh);
    foreach (cell, refresh->own->columns) {
        refresh->keeps_columns &= !is_dropped(refresh, lfirst(cell));
    }
    drop_checks(refresh);
    drop_columns(refresh, true);
    drop_columns(refresh, false);
    rename_columns(refresh, false);
    rename_columns(refresh, true);
    change_columns(refresh);
    foreach (cell, refresh->new->checks) {
        if (!has_check(refresh, lfirst(cell), false)) {
            add_command(refresh, "ADD %s", definition_check_sql(&refresh->scope, lfirst(cell)));
        }
    }
    for (size_t i = 0; i < lengthof(local_options); i++) {
        options = add_option(options, local_options[i],
                             definition_option(refresh->own->options, local_options[i]));
    }
    options = list_delete_ptr(options, catalog_find_option(options, "published"));
    change_options(refresh, "",
                   add_option(list_copy(refresh->own->options), "published", own_stamp),
                   add_option(options, "published", stamp));
}

static void run_commands(Oid relid, const List *commands)
{
    for (int i = 0; i < list_length(commands); i++) {
        alter_run_locally(psprintf("ALTER FOREIGN TABLE %s %s", catalog_table_name(relid),
                                   (const char *)list_nth(commands, i)));
    }
}

/* Points the table's struct published at the definition with this name. Returns that, or NULL. */
static const struct definition *find_definition(struct connection *connection,
                                                const struct table *table, const char *name)
{
    struct table copy = *table;
    struct published *published;

    if (!published_is_possible(table, name)) {
        return NULL;
    }
    if (strcmp(name, published_name(table)) != 0) {
        copy.published = published_stamp(name, PG_UINT32_MAX);
    }
    published = published_get(connection, &copy);
    published_read(published, PUBLISHED_FOR_CERTAIN);
    return published_parse(published);
}

/* Like IMPORT, it refuses a definition that would lead to keys outside its own directory. One that
 * the stamp does not name must have the table's prefix. */
static const struct definition *get_definition(struct published *published,
                                               const struct table *table)
{
    struct connection *connection = published->id.connection;
    const struct definition *definition = find_definition(connection, table, published_name(table));

    if (definition == NULL) { /* in data of 0.4.0, a rename may have left no old key */
        definition = find_definition(connection, table, table->name);
    }
    for (int i = 0; i < RENAMES_MAX && definition != NULL && definition->renamed_to != NULL; i++) {
        definition = find_definition(connection, table, definition->renamed_to);
    }
    if (definition == NULL || definition->renamed_to != NULL ||
        strcmp(published_key(published_to_cluster(definition->prefix), definition->name),
               published->key) != 0 ||
        ((table->published == NULL || strcmp(definition->name, published_name(table)) != 0) &&
         strcmp(published_to_cluster(definition->prefix), table->prefix) != 0)) {
        ereport(ERROR, (errcode(ERRCODE_UNDEFINED_OBJECT),
                        errmsg("foreign table \"%s\" has no published definition", table->name),
                        errdetail("Key %s does not exist, or defines another table.",
                                  key_quote(published->key, (int)strlen(published->key)))));
    }
    return definition;
}

Datum cairn_fdw_refresh(PG_FUNCTION_ARGS)
{
    Oid relid = PG_GETARG_OID(0);
    struct refresh refresh = { .keeps_columns = true };
    struct connection *connection;
    struct published *published;
    const struct table *table;
    Relation relation;

    PreventCommandIfReadOnly("cairn_refresh()");
    RangeVarCallbackOwnsRelation(makeRangeVar(NULL, get_rel_name(relid), -1), relid, InvalidOid,
                                 NULL);
    LockRelationOid(relid, AccessExclusiveLock);
    relation = function_open_table(relid);
    table = table_describe(relation);
    refresh.scope.server = GetForeignServer(table->server_id)->servername;
    connection = function_connect(refresh.scope.server);
    published = published_get(connection, table);
    refresh.new = refresh.scope.definition = get_definition(published, table);
    definition_check_types(refresh.new);
    table_copy_check_commit(connection, NULL); /* earlier writes were made with the old columns */
    refresh.own = definition_of(relation);
    refresh.is_stamped = table->published != NULL;
    relation_close(relation, NoLock);
    plan_commands(&refresh, table->published, published_stamp(refresh.new->name, published->hash));
    /* A copy with a name of its own keeps it. */
    if (are_equal(table->name, published_name(table)) &&
        !are_equal(table->name, refresh.new->name)) {
        add_command(&refresh, "RENAME TO %s", quote_identifier(refresh.new->name));
    }
    run_commands(relid, refresh.commands);
    PG_RETURN_BOOL(refresh.commands != NIL);
}
