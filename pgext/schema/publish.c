/* publish.c: cairn_publish, and the readers of what it stores. The definition goes through the
 * write buffer, so it commits or rolls back with the ALTER TABLE before it. */
#include "pgext/schema/publish.h"
#include "pgext/function.h"
#include "pgext/row/segment.h"
#include "pgext/row/text.h"
#include "pgext/schema/catalog.h"
#include "pgext/schema/definition.h"
#include "pgext/write/write_buffer.h"

#include "access/relation.h"
#include "access/xact.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "port/pg_crc32c.h"
#include "utils/builtins.h"
#include "utils/hsearch.h"
#include "utils/timestamp.h"

PG_FUNCTION_INFO_V1(cairn_fdw_publish);

#define DIRECTORY ".sql-tables/"

enum { CHECK_INTERVAL_MS = 10 * 1000, CHECK_TIMEOUT_MS = 500 };

static const char *to_cluster(const char *text)
{
    int size;

    text = text_to_cluster(text, (int)strlen(text), &size);
    return pnstrdup(text, size);
}

static char *from_cluster(const char *bytes, size_t size)
{
    const char *problem;
    int text_size;
    const char *text = text_from_cluster(bytes, (int)size, &text_size, &problem);

    if (text == NULL) {
        ereport(ERROR, (errcode(ERRCODE_CHARACTER_NOT_IN_REPERTOIRE),
                        errmsg("cannot read a published definition: %s", problem)));
    }
    return pnstrdup(text, text_size);
}

static char *key_of(const char *prefix, const char *name)
{
    return psprintf("%s%s", definition_directory(prefix, DIRECTORY), to_cluster(name));
}

static uint32 hash_of(const void *value, size_t size)
{
    pg_crc32c crc;

    INIT_CRC32C(crc);
    COMP_CRC32C(crc, value, size);
    FIN_CRC32C(crc);
    return crc;
}

static char *stamp_of(const char *name, uint32 hash)
{
    return psprintf("%s/%08x", name, hash);
}

/* Reads a definition as this transaction sees it, and returns the status. */
static int read_hash(struct connection *connection, const char *key, uint32 timeout_ms,
                     uint32 *hash, uint64_t *version)
{
    struct cairn_request request = {
        .verb = CAIRN_GET, .key = key, .key_size = strlen(key), .timeout_ms = timeout_ms
    };
    struct write_key *own = connection->buffer != NULL
                                ? write_buffer_find(connection->buffer, key, (int)strlen(key))
                                : NULL;
    struct cairn_result result = { 0 };
    int status;

    if (own != NULL && own->newest != NULL) {
        if (own->newest->kind == WRITE_DELETE) {
            return CAIRN_NOT_FOUND;
        }
        *hash = hash_of(write_value(connection, own->newest), own->newest->value_size);
        return 0;
    }
    status = connection_call_many(connection, &request, 1, &result, true);
    status = result.status != 0 ? result.status : status;
    if (status == 0) {
        *hash = hash_of(result.value, result.value_size);
        *version = result.meta.version;
    }
    cairn_result_free(&result);
    connection_rethrow(connection, NULL);
    return status;
}

/* --- Publishing */

static void store(const struct table *table, const char *key, const char *value, bool is_forced)
{
    struct connection *connection =
        function_connect(GetForeignServer(table->server_id)->servername);
    struct write_request put = { .kind = WRITE_PUT,
                                 .key = key,
                                 .key_size = (int)strlen(key),
                                 .value = value,
                                 .value_size = (int)strlen(value),
                                 .cid = GetCurrentCommandId(true),
                                 .is_upsert = true,
                                 .relid = table->relid };
    uint32 hash = 0;
    int status = read_hash(connection, key, 0, &hash, &put.version);

    if (status != 0 && status != CAIRN_NOT_FOUND) {
        connection_raise(connection, status,
                         psprintf("Could not read key %s.", key_quote(key, put.key_size)));
    }
    if (status == 0 && hash == hash_of(value, put.value_size)) {
        return;
    }
    if (!connection->options.updatable) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("server \"%s\" is not updatable", connection->server_name)));
    }
    if (status == 0 && !is_forced &&
        (table->published == NULL || strcmp(table->published, stamp_of(table->name, hash)) != 0)) {
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("foreign table \"%s\" is not based on the definition at key %s",
                               table->name, key_quote(key, put.key_size)),
                        errhint("Import the table again and repeat your change, or pass force => "
                                "true to replace that definition.")));
    }
    put.condition = status == 0 ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
    write_buffer_add(connection, &put);
}

/* Returns the name under which the table was last published or imported. */
static const char *published_name(const struct table *table)
{
    return pnstrdup(table->published, strcspn(table->published, "/"));
}

/* The old definition is not deleted, because the caller may have renamed only its own copy. */
static void warn_of_old_name(const struct table *table)
{
    const char *key;

    if (table->published == NULL || strcmp(published_name(table), table->name) == 0) {
        return;
    }
    key = key_of(table->prefix, published_name(table));
    ereport(WARNING,
            (errmsg("foreign table \"%s\" was published as \"%s\" before", table->name,
                    published_name(table)),
             errdetail("That definition stays at key %s, and its copies are not reported as "
                       "outdated.",
                       key_quote(key, (int)strlen(key))),
             errhint("Delete that key, and rename the table on the other servers.")));
}

Datum cairn_fdw_publish(PG_FUNCTION_ARGS)
{
    Relation relation = function_open_table(PG_GETARG_OID(0));
    const struct table *table = table_describe(relation);
    const char *key = key_of(table->prefix, table->name);
    const char *value = to_cluster(definition_write(relation));

    PreventCommandIfReadOnly("cairn_publish()");
    if (strncmp(key, table->prefix, table->prefix_size) == 0 || strchr(table->name, '/') != NULL) {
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
    warn_of_old_name(table);
    relation_close(relation, NoLock);
    catalog_set_option(table->relid, NULL, "published",
                       stamp_of(table->name, hash_of(value, strlen(value))));
    store(table, key, value, PG_GETARG_BOOL(1));
    PG_RETURN_TEXT_P(cstring_to_text(from_cluster(key, strlen(key))));
}

/* --- Importing */

struct search {
    ImportForeignSchemaStmt *statement;
    const char *directory;
    const char *prefix; /* the only one that is wanted, or NULL for all */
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
    struct published *table = palloc0(sizeof *table);
    struct definition definition;

    error_context_stack = &context;
    definition = definition_parse(from_cluster(entry->value, entry->value_size));
    table->name = definition.name;
    table->prefix = to_cluster(definition.prefix);
    /* A definition must not lead the importer to keys outside its own directory. */
    if (strcmp(key_of(table->prefix, table->name), pnstrdup(entry->key, entry->key_size)) != 0) {
        ereport(WARNING,
                (errmsg("ignoring a definition whose name or prefix does not match its key")));
    } else if (search->prefix == NULL || strcmp(search->prefix, table->prefix) == 0) {
        if (IsImportableForeignTable(table->name, search->statement)) {
            table->command =
                definition_command(&definition, search->statement->server_name,
                                   stamp_of(table->name, hash_of(entry->value, entry->value_size)));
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
    if (status == CAIRN_DENIED) { /* a user may have rights only on the rows */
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
                             .directory = psprintf("%s" DIRECTORY, prefix) };

    search_directory(connection, &search);
    if (prefix[0] != '\0') {
        search.directory = key_of(prefix, "");
        search.prefix = prefix;
        search_directory(connection, &search);
    }
    return search.found;
}

/* --- Outdated copies */

struct last_check {
    Oid relid; /* hash key, must be first */
    TimestampTz time;
    uint32 reported_hash;
};

static struct last_check *get_last_check(Oid relid)
{
    static HTAB *checks;
    struct last_check *last;
    bool is_found;

    if (checks == NULL) {
        HASHCTL control = { .keysize = sizeof relid, .entrysize = sizeof *last };

        checks = hash_create("cairn_fdw published tables", 16, &control, HASH_ELEM | HASH_BLOBS);
    }
    last = hash_search(checks, &relid, HASH_ENTER, &is_found);
    if (!is_found) {
        *last = (struct last_check){ .relid = relid };
    }
    return last;
}

void publish_check(struct connection *connection, const struct table *table)
{
    struct last_check *last = table->published != NULL ? get_last_check(table->relid) : NULL;
    TimestampTz now = GetCurrentStatementStartTimestamp();
    const char *name, *key;
    uint64_t version;
    uint32 hash = 0;

    if (last == NULL || !TimestampDifferenceExceeds(last->time, now, CHECK_INTERVAL_MS)) {
        return;
    }
    last->time = now;
    name = published_name(table);
    key = key_of(table->prefix, name);
    if (read_hash(connection, key, CHECK_TIMEOUT_MS, &hash, &version) == 0 &&
        hash != last->reported_hash && strcmp(stamp_of(name, hash), table->published) != 0) {
        last->reported_hash = hash;
        ereport(
            WARNING,
            (errmsg("the definition of foreign table \"%s\" is outdated", table->name),
             errdetail("A different one has been published at key %s.",
                       key_quote(key, (int)strlen(key))),
             errhint(
                 "Drop the foreign table and import it again. That does not change its rows.")));
    }
}
