/* publish.c: stores a table's definition, and finds the stored ones for IMPORT. The definition goes
 * through the write buffer, so it commits or rolls back with the ALTER TABLE before it. */
#include "pgext/publish/publish.h"
#include "pgext/cluster/function.h"
#include "pgext/publish/published.h"
#include "pgext/publish/table_copy.h"
#include "pgext/row/segment.h"
#include "pgext/table/catalog.h"
#include "pgext/publish/definition.h"
#include "pgext/txn/write_buffer.h"
#include "pgext/table/owned.h"

#include "access/relation.h"
#include "access/xact.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "utils/array.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/json.h"
#include "utils/lsyscache.h"

/* What this transaction sees at a definition's key. */
struct stored {
    int status;
    const char *value; /* NULL unless it is committed */
    uint32 hash;
    uint64 version; /* 0 for its own write */
    struct cairn_generation generation;
};

static struct stored read_stored(struct connection *connection, const char *key)
{
    struct cairn_request get = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    struct write_key *own = connection->buffer != NULL
                                ? write_buffer_find(connection->buffer, key, (int)strlen(key))
                                : NULL;
    struct stored stored = { 0 };
    struct cairn_result result;

    stored.status = connection_generation_read(connection, &get, &result, &stored.generation);
    stored.status = stored.status != 0 ? stored.status : result.status;
    if (stored.status == 0) {
        stored.hash = published_hash(result.value, result.value_size);
        stored.value = result.value_size > 0 ? pnstrdup(result.value, result.value_size) : "";
        stored.version = result.meta.version;
    }
    cairn_result_free(&result);
    connection_rethrow(connection, NULL);
    if (own != NULL && own->newest != NULL) {
        const struct write *write = own->newest;
        bool exists = write->kind != WRITE_DELETE;

        stored.status = exists ? 0 : CAIRN_NOT_FOUND;
        stored.value = exists ? pnstrdup(write_value(connection, write), write->value_size) : NULL;
        stored.hash =
            exists ? published_hash(write_value(connection, write), write->value_size) : 0;
        stored.version = 0;
    }
    return stored;
}

static bool is_based_on(const struct table *table, const char *key, const struct stored *stored)
{
    const char *name = published_name(table);

    return stored->status == 0 && table->published != NULL &&
           strcmp(key, published_key(table->prefix, name)) == 0 &&
           strcmp(published_altered_stamp(table->published),
                  published_altered_stamp(published_stamp(name, stored->hash))) == 0;
}

static void refuse_fence(struct connection *connection, const char *key, int status)
{
    connection_raise(connection, status,
                     psprintf("Could not hold back the writers of the table published at key %s.",
                              key_quote(key, (int)strlen(key))));
}

static bool means_may_not_publish(int status)
{
    return status == CAIRN_DENIED || status == CAIRN_UNAUTHENTICATED || status == CAIRN_READ_ONLY;
}

struct fence {
    struct connection *connection;
    const char *key, *prefix;
    uint32 hash;
    int status;
};

static void run_fence(void *arg)
{
    struct fence *fence = arg;

    fence->status = published_fence(fence->connection, fence->key, fence->prefix, fence->hash);
}

/* Like published_fence, but it also returns the status if the lock is denied. */
static int try_fence(struct connection *connection, const char *key, const char *prefix,
                     uint32 hash)
{
    static const int denied[] = { ERRCODE_INSUFFICIENT_PRIVILEGE, 0 };
    struct fence fence = { connection, key, prefix, hash, 0 };

    return catalog_attempt(run_fence, &fence, denied) != NULL ? CAIRN_DENIED : fence.status;
}

const char *publish_lock(Oid relid)
{
    ForeignTable *foreign = GetForeignTable(relid);
    const char *prefix = definition_option(foreign->options, "prefix");
    struct table table = { .published = definition_option(foreign->options, "published") };
    struct connection *connection;
    struct stored stored;
    const char *key;
    int status;

    if (table.published == NULL || prefix == NULL) {
        return NULL;
    }
    table.prefix = published_to_cluster(prefix);
    table.prefix_size = (int)strlen(table.prefix);
    connection = connection_get(foreign->serverid, GetUserId());
    if (!connection->options.updatable || !published_is_possible(&table, published_name(&table))) {
        return published_altered_stamp(table.published);
    }
    key = published_key(table.prefix, published_name(&table));
    stored = read_stored(connection, key);
    status = stored.status == CAIRN_NOT_FOUND ? 0 : stored.status;
    /* An outdated copy is only catching up. It gives up its hash, or it would count as current when
     * a later migration returns to that definition. */
    if (stored.status == 0 && !is_based_on(&table, key, &stored)) {
        return published_stamp(published_name(&table), PG_UINT32_MAX);
    }
    if (stored.status == 0 &&
        !(published_is_locked(connection, key) && stored.generation.hash == 0)) {
        status = try_fence(connection, key, table.prefix, 0);
    }
    if (status != 0 && !means_may_not_publish(status)) {
        refuse_fence(connection, key, status);
    }
    return published_altered_stamp(table.published);
}

/* --- Publishing */

static struct definition *load(const char *value)
{
    return definition_load(definition_parse(published_from_cluster(value, strlen(value))));
}

static struct stored read_or_raise(struct connection *connection, const char *key)
{
    struct stored stored = read_stored(connection, key);

    if (stored.status != 0 && stored.status != CAIRN_NOT_FOUND) {
        connection_raise(connection, stored.status,
                         psprintf("Could not read key %s.", key_quote(key, (int)strlen(key))));
    }
    return stored;
}

static const struct definition *try_parse(const char *value);

/* Returns the committed definition that it has replaced, or NULL. */
static const char *store(const struct table *table, const char *key, const char *value,
                         bool is_forced)
{
    struct connection *connection =
        function_connect(GetForeignServer(table->server_id)->servername);
    struct stored stored = read_or_raise(connection, key);
    struct write_request put = { .kind = WRITE_PUT,
                                 .key = key,
                                 .key_size = (int)strlen(key),
                                 .value = value,
                                 .value_size = (int)strlen(value),
                                 .cid = GetCurrentCommandId(true),
                                 .is_upsert = true,
                                 .condition =
                                     stored.status == 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT,
                                 .version = stored.version,
                                 .relid = table->relid };
    uint32 hash = published_hash(value, put.value_size);
    bool is_same = stored.status == 0 && stored.hash == hash;
    const struct definition *old =
        is_forced && stored.value != NULL ? try_parse(stored.value) : NULL;
    int status = 0;

    if (old != NULL) {
        published_check_kind(old, table->is_owned);
    }
    if (!is_same && !connection->options.updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("server \"%s\" is not updatable", connection->server_name)));
    }
    if (!is_same && stored.status == 0 && !is_forced && !is_based_on(table, key, &stored)) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" is not based on the definition at key %s",
                               table->name, key_quote(key, put.key_size)),
                        errhint("Update the table with cairn_refresh() and repeat your change, or "
                                "pass force => true to replace that definition.")));
    }
    /* An equal definition needs this too if it was restored, or was published by 0.3.0. */
    if (connection->options.updatable && (!is_same || stored.generation.hash != hash)) {
        status = try_fence(connection, key, table->prefix, hash);
    }
    if (status != 0 && !(is_same && means_may_not_publish(status))) {
        refuse_fence(connection, key, status);
    }
    if (!is_same) {
        write_buffer_add(connection, &put);
    }
    return is_same ? NULL : stored.value;
}

/* Returns NULL if the value is no definition, which force may replace too. */
static const struct definition *try_parse(const char *value)
{
    MemoryContext context = CurrentMemoryContext;
    const struct definition *volatile definition = NULL;

    PG_TRY();
    {
        definition = load(value);
    }
    PG_CATCH();
    {
        if (ERRCODE_TO_CATEGORY(geterrcode()) != ERRCODE_DATA_EXCEPTION &&
            geterrcode() != ERRCODE_INVALID_TABLE_DEFINITION) {
            PG_RE_THROW();
        }
        MemoryContextSwitchTo(context);
        FlushErrorState();
    }
    PG_END_TRY();
    return definition;
}

static bool has_text(const List *texts, const char *text)
{
    ListCell *cell;

    foreach (cell, texts) {
        if (strcmp(lfirst(cell), text) == 0) {
            return true;
        }
    }
    return false;
}

/* The rows still have the members of a definition that is replaced by force. The table records
 * those that it lacks as dropped, so that no new column shows their values. */
static void inherit_members(const struct table *table, const struct definition *own,
                            const char *key)
{
    struct stored stored =
        read_stored(function_connect(GetForeignServer(table->server_id)->servername), key);
    const struct definition *replaced = stored.value != NULL ? try_parse(stored.value) : NULL;
    List *dropped = option_dropped_fields(own->options), *members;
    int count = list_length(dropped);
    ArrayBuildState *items = NULL;
    ListCell *cell;

    if (replaced == NULL || strcmp(replaced->prefix, own->prefix) != 0) {
        return;
    }
    members = option_dropped_fields(replaced->options);
    foreach (cell, replaced->columns) {
        const char *member = ((const struct definition_column *)lfirst(cell))->member;

        members = member != NULL ? lappend(members, pstrdup(member)) : members;
    }
    foreach (cell, members) {
        const char *member = lfirst(cell);

        if (definition_find_source(own, psprintf("field %s", member)) == NULL &&
            !has_text(dropped, member)) {
            dropped = lappend(dropped, lfirst(cell));
        }
    }
    foreach (cell, dropped) {
        items = accumArrayResult(items, CStringGetTextDatum(lfirst(cell)), false, TEXTOID,
                                 CurrentMemoryContext);
    }
    if (list_length(dropped) > count) {
        catalog_set_option(
            table->relid, NULL, "dropped_fields",
            OidOutputFunctionCall(F_ARRAY_OUT, makeArrayResult(items, CurrentMemoryContext)));
    }
}

static bool has_prefix_of(const struct definition *definition, const struct table *table)
{
    return strcmp(published_to_cluster(definition->prefix), table->prefix) == 0;
}

/* Marks the definition under a renamed table's old name, because the other copies follow that key
 * and would miss all later migrations. Returns the value that it has replaced, or NULL. */
static const char *retire_old_name(struct connection *connection, const struct table *table,
                                   bool is_new_name_published, bool is_forced)
{
    const char *name = published_name(table), *key = published_key(table->prefix, name);
    const char *value =
        strcmp(name, table->name) != 0 ? read_or_raise(connection, key).value : NULL;
    const struct definition *old = value != NULL ? try_parse(value) : NULL;
    StringInfo marked = makeStringInfo();

    if (old == NULL || !has_prefix_of(old, table) ||
        (old->renamed_to != NULL && (is_new_name_published || is_forced))) {
        return NULL;
    }
    appendStringInfoString(marked, "{\"renamed_to\": ");
    escape_json(marked, published_to_cluster(table->name));
    appendStringInfo(marked, ", %s", strchr(value, '{') + 1);
    store(table, key, marked->data, is_forced);
    ereport(WARNING,
            (errmsg("foreign table \"%s\" was published as \"%s\" before", table->name, name),
             errdetail("Key %s now leads its copies to the new name. Keep it until all of them "
                       "are refreshed.",
                       key_quote(key, (int)strlen(key))),
             errhint("Update the table with cairn_refresh() on the other servers.")));
    return value;
}

/* Like store, but the table may have a new name. A retired name is free, except for the outdated
 * copies of the table that has left it. */
static const char *store_under_name(const struct table *table, const char *key, const char *value,
                                    bool is_forced)
{
    struct connection *connection =
        function_connect(GetForeignServer(table->server_id)->servername);
    const char *present = read_or_raise(connection, key).value;
    const struct definition *holder = present != NULL ? try_parse(present) : NULL;
    const char *retired = retire_old_name(connection, table, present != NULL, is_forced);
    bool is_free = holder != NULL && holder->renamed_to != NULL &&
                   (retired != NULL || !has_prefix_of(holder, table));
    const char *replaced = store(table, key, value, is_forced || is_free);

    return retired != NULL || is_free ? retired : replaced;
}

struct publication publish_table(Oid relid, bool is_forced)
{
    Relation relation = function_open_table(relid);
    const struct table *table = table_describe(relation);
    const char *key = published_key(table->prefix, table->name);
    const struct definition *own;
    const char *value, *replaced;

    PreventCommandIfReadOnly("cairn_publish()");
    if (!published_is_possible(table, table->name)) {
        ereport(ERROR, (errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
                        errmsg("cannot publish foreign table \"%s\"", table->name),
                        errhint("Give it a prefix of its own, such as 'shop/orders/', and a name "
                                "without a slash.")));
    }
    if (relation->trigdesc != NULL) {
        ereport(NOTICE,
                (errmsg("the triggers of foreign table \"%s\" are not published", table->name),
                 errhint("Create them on each server.")));
    }
    own = definition_of(relation);
    relation_close(relation, NoLock);
    if (is_forced && definition_keeps_fields(own)) {
        inherit_members(table, own, key);
    }
    relation = relation_open(table->relid, NoLock);
    value = published_to_cluster(definition_write(relation));
    relation_close(relation, NoLock);
    catalog_set_option(table->relid, NULL, "published",
                       published_stamp(table->name, published_hash(value, strlen(value))));
    replaced = store_under_name(table, key, value, is_forced);
    return (struct publication){ key, replaced != NULL && !is_forced ? load(replaced) : NULL, own };
}

/* A copy that was renamed, is read-only or shows the past speaks only for itself. */
static bool may_speak_for_copies(const struct connection *connection, const struct table *table)
{
    const char *updatable = definition_option(GetForeignTable(table->relid)->options, "updatable");
    bool is_updatable = true;

    if (updatable != NULL) {
        (void)parse_bool(updatable, &is_updatable);
    }
    return is_updatable && connection->options.updatable &&
           (table->as_of == NULL || table->as_of[0] == '\0') &&
           strcmp(published_name(table), table->name) == 0 &&
           published_is_possible(table, table->name);
}

struct publication publish_altered(Oid relid, bool *is_needed)
{
    Relation relation = relation_open(relid, AccessShareLock);
    const struct table *table = table_describe(relation);
    struct connection *connection = connection_get(table->server_id, GetUserId());
    struct publication publication = { 0 };
    struct published *published;
    const char *value;
    bool is_whole;
    uint32 hash;

    if (!may_speak_for_copies(connection, table)) {
        relation_close(relation, NoLock);
        return publication;
    }
    published = published_get(connection, table);
    published_read(published, PUBLISHED_FOR_READING);
    *is_needed = table_copy_must_publish(published, table);
    value = published_to_cluster(definition_write_shared(relation, &is_whole));
    hash = published_hash(value, strlen(value));
    relation_close(relation, NoLock);
    if (*is_needed) {
        const char *key = pstrdup(published->key);
        const char *replaced = store(table, key, value, false);

        publication =
            (struct publication){ key, replaced != NULL ? load(replaced) : NULL, load(value) };
    }
    if (*is_needed || (hash == published->hash && !published_has_stamp(published))) {
        const char *stamp = published_stamp(table->name, hash);

        catalog_set_option(relid, NULL, "published",
                           is_whole ? stamp : published_altered_stamp(stamp));
    }
    return publication;
}

/* --- Owned tables */

enum publish_state publish_state_of(const struct table *table)
{
    const char *key = published_key(table->prefix, table->name);
    struct stored stored = read_or_raise(connection_get(table->server_id, GetUserId()), key);

    if (stored.status != 0) {
        return PUBLISH_ABSENT;
    }
    return is_based_on(table, key, &stored) ? PUBLISH_CURRENT : PUBLISH_OUTDATED;
}

void publish_hold_writers(const struct table *table)
{
    struct connection *connection =
        function_connect(GetForeignServer(table->server_id)->servername);
    const char *key = published_key(table->prefix, table->name);
    int status = published_fence(connection, key, table->prefix, 0);

    if (status != 0) {
        refuse_fence(connection, key, status);
    }
}

const char *publish_owned(Oid relid)
{
    Relation relation = relation_open(relid, AccessShareLock);
    const struct table *table = table_describe(relation);
    const char *value = published_to_cluster(definition_write(relation));

    relation_close(relation, NoLock);
    store(table, published_key(table->prefix, table->name), value, false);
    return published_stamp(table->name, published_hash(value, strlen(value)));
}

/* --- Importing */

struct search {
    ImportForeignSchemaStmt *statement;
    const char *directory;
    const char *prefix; /* the only one that is wanted, or NULL for all */
    bool is_owned;      /* the server owns the directory */
    List *found;
};

static void name_key(void *key)
{
    errcontext("published definition at key %s", (const char *)key);
}

/* Returns false for a file that is plainly no definition, such as a README or an editor's swap
 * file. A damaged definition must be an error, or IMPORT would guess its table. */
static bool may_be_definition(const struct cairn_entry *entry)
{
    const char *value = entry->value;

    return memchr(value, '\0', entry->value_size) == NULL &&
           memchr(value, '{', entry->value_size) != NULL;
}

static void add_definition(struct search *search, const struct cairn_entry *entry)
{
    ErrorContextCallback context = { .previous = error_context_stack,
                                     .callback = name_key,
                                     .arg = key_quote(entry->key, (int)entry->key_size) };
    struct publish_entry *table = palloc0(sizeof *table);
    struct definition *definition;

    error_context_stack = &context;
    definition = definition_parse(published_from_cluster(entry->value, entry->value_size));
    table->name = definition->name;
    table->prefix = published_to_cluster(definition->prefix);
    /* A definition must not lead the importer to keys outside its own directory. */
    if (strcmp(published_key(table->prefix, table->name), pnstrdup(entry->key, entry->key_size)) !=
        0) {
        ereport(WARNING,
                (errmsg("ignoring a definition whose name or prefix does not match its key")));
    } else if (definition->renamed_to == NULL &&
               (search->prefix == NULL || strcmp(search->prefix, table->prefix) == 0)) {
        if (IsImportableForeignTable(table->name, search->statement) &&
            (definition->is_owned || !search->is_owned)) {
            published_check_kind(definition, search->is_owned);
            table->command = definition_command(
                definition_load(definition), search->statement->server_name,
                published_stamp(table->name, published_hash(entry->value, entry->value_size)));
        }
        search->found = lappend(search->found, table);
    }
    error_context_stack = context.previous;
}

static void search_directory(struct connection *connection, struct search *search)
{
    struct cairn_scan_options options = { .prefix = search->directory,
                                          .prefix_size = strlen(search->directory) };
    struct cairn_scan *volatile scan;
    struct cairn_entry entry;
    volatile int status = 0;

    if (options.prefix_size >= CAIRN_KEY_BYTES_MAX) {
        return;
    }
    scan = connection_scan_open(connection, &options);
    connection->scans++;
    PG_TRY();
    {
        while ((status = connection_scan_next_quiet(connection, scan, &entry)) == 1) {
            if (entry.value_size == 0) { /* a directory's marker */
                continue;
            }
            if (may_be_definition(&entry)) {
                add_definition(search, &entry);
            } else {
                ereport(WARNING, (errmsg("ignoring key %s, which is not a table definition",
                                         key_quote(entry.key, (int)entry.key_size))));
            }
        }
    }
    PG_FINALLY();
    {
        connection->scans--;
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
    if (status == CAIRN_DENIED && !search->is_owned) { /* the rights may cover only the rows */
        ereport(NOTICE,
                (errmsg("cannot read published definitions in %s: permission denied",
                        key_quote(search->directory, (int)options.prefix_size)),
                 errdetail("A guessed table can lack columns, and has no defaults or constraints."),
                 errhint("If tables are published there, grant the Cairn user read access to that "
                         "directory, and import them again.")));
    } else if (status != 0) {
        connection_raise(connection, status, NULL);
    }
}

List *publish_list(struct connection *connection, const char *prefix,
                   ImportForeignSchemaStmt *statement)
{
    struct search search = { .statement = statement,
                             .directory = psprintf("%s" PUBLISHED_DIRECTORY, prefix),
                             .is_owned = owned_directory(connection->server_id) != NULL };

    search_directory(connection, &search);
    if (prefix[0] != '\0' && !search.is_owned) {
        search.directory = published_key(prefix, "");
        search.prefix = prefix;
        search_directory(connection, &search);
    }
    return search.found;
}
