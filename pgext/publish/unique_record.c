/* unique_record.c: see unique_record.h.
 *
 * The option is a list of entries, and an entry is a list of members and key parts. Both are
 * separated by commas, and quoted like identifiers. An entry has no name of a column or an index,
 * so renaming does not change it. It applies only while the definition has all its columns. */
#include "pgext/publish/unique_record.h"
#include "pgext/index/index_cache.h"
#include "pgext/publish/definition.h"
#include "pgext/table/catalog.h"
#include "pgext/table/owned.h"

#include "foreign/foreign.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/varlena.h"

#define OPTION "unique_fields"
#define EQUAL_NULLS " NULLS NOT DISTINCT" /* the last item of such an index's entry */

/* Returns a list of String nodes. */
static List *split(const char *text)
{
    List *items = NIL;
    ListCell *cell;

    if (text != NULL && !SplitGUCList(pstrdup(text), ',', &items)) {
        ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                        errmsg("invalid list in option \"%s\": %s", OPTION, text)));
    }
    foreach (cell, items) {
        lfirst(cell) = makeString(lfirst(cell));
    }
    return items;
}

static char *append(const char *list, const char *item)
{
    return psprintf("%s%s%s", list, list[0] != '\0' ? ", " : "", quote_identifier(item));
}

static char *join(const List *items)
{
    char *text = pstrdup("");
    ListCell *cell;

    foreach (cell, items) {
        text = append(text, strVal(lfirst(cell)));
    }
    return text;
}

char *unique_record_entry(const struct cairn_index *index)
{
    char *entry = pstrdup("");

    if (index == NULL || !index->is_unique) {
        return NULL;
    }
    for (size_t i = 0; i < index->field_count; i++) {
        const struct cairn_field *field = &index->fields[i];

        entry = append(entry, field->source == CAIRN_FROM_KEY
                                  ? psprintf("key %u", field->segment + 1)
                                  : published_from_cluster(field->path, strlen(field->path)));
    }
    return index->are_nulls_equal ? append(entry, EQUAL_NULLS) : entry;
}

/* Quotes the entries as this session would, which depends on PostgreSQL's version and settings. */
static List *recorded_entries(const List *options)
{
    List *entries = split(definition_option(options, OPTION));
    ListCell *cell;

    foreach (cell, entries) {
        lfirst(cell) = makeString(join(split(strVal(lfirst(cell)))));
    }
    return entries;
}

/* Returns the entries of the table's cached indexes. */
static List *existing_entries(const struct connection *connection, Oid relid, bool must_be_valid)
{
    const char *prefix =
        published_to_cluster(definition_option(GetForeignTable(relid)->options, "prefix"));
    const struct cairn_index_list *list = index_cache_peek(connection);
    List *entries = NIL;

    for (size_t i = 0; i < list->count; i++) {
        const struct cairn_index *index = &list->items[i];

        if (index->is_unique && (index->is_valid || !must_be_valid) &&
            index->prefix_size == strlen(prefix) &&
            memcmp(index->prefix, prefix, index->prefix_size) == 0) {
            entries = lappend(entries, makeString(unique_record_entry(index)));
        }
    }
    return entries;
}

void unique_record_update(struct connection *connection, Oid relid, const char *dropped)
{
    List *entries;

    if (!owned_is_table(relid)) {
        return;
    }
    entries = recorded_entries(GetForeignTable(relid)->options);
    if (dropped != NULL) {
        entries = list_delete(entries, makeString(pstrdup(dropped)));
    }
    entries = list_union(entries, existing_entries(connection, relid, true));
    catalog_set_option(relid, NULL, OPTION, join(entries));
}

/* Returns the end of the entry's CREATE INDEX, or NULL if the definition lacks a column of it. */
static const char *entry_sql(const struct definition *definition, const char *entry)
{
    const char *columns = "";
    ListCell *cell;

    foreach (cell, split(entry)) {
        const char *item = strVal(lfirst(cell));
        const struct definition_column *column =
            definition_find_source(definition, psprintf("field %s", item));

        if (strcmp(item, EQUAL_NULLS) == 0) {
            return psprintf("(%s)" EQUAL_NULLS, columns);
        }
        if (column == NULL && strncmp(item, "key ", 4) == 0) {
            column = definition_find_source(definition, item);
        }
        if (column == NULL) {
            return NULL;
        }
        columns = append(columns, column->name);
    }
    return psprintf("(%s)", columns);
}

/* Returns entry_sql of a required index that the cached list lacks, or NULL. */
static const char *find_missing(struct published *published, Oid relid)
{
    const struct definition *definition = published_parse(published);
    List *existing = existing_entries(published->id.connection, relid, false);
    ListCell *required;

    if (definition == NULL) {
        return NULL;
    }
    foreach (required, recorded_entries(definition->options)) {
        const char *sql = entry_sql(definition, strVal(lfirst(required)));

        if (sql != NULL && !list_member(existing, lfirst(required))) {
            return sql;
        }
    }
    return NULL;
}

/* The same, with the newest list of indexes. */
static const char *find_missing_afresh(struct published *published, Oid relid)
{
    struct connection *connection = published->id.connection;
    int status = index_cache_refresh_used(connection) == 0 ? 0 : index_cache_ask_node(connection);

    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return find_missing(published, relid);
}

void unique_record_check(struct published *published)
{
    struct connection *connection = published->id.connection;
    Oid relid = (Oid)published->id.relid;
    bool is_same = published->indexed.hash == published->hash &&
                   published->indexed.generation == published->generation;
    const char *missing;

    if (!published->is_owned || published->value == NULL || get_rel_name(relid) == NULL ||
        (is_same && published->indexed.version == index_cache_stored(connection)->version)) {
        return;
    }
    /* After a change of the definition, the cached list may still have a dropped index. */
    missing = is_same || published->indexed.hash == 0 ? find_missing(published, relid)
                                                      : find_missing_afresh(published, relid);
    if (missing != NULL) {
        published_read(published, PUBLISHED_FOR_READING);
        missing = find_missing_afresh(published, relid);
    }
    if (missing != NULL) {
        ereport(
            ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("cannot write to owned table \"%s\": its unique index on %s is missing",
                    get_rel_name(relid), missing),
             errdetail("An undo or a restore can bring back a table without its indexes."),
             errhint("Delete any duplicates, and run: %s; CREATE UNIQUE INDEX ON %s %s;",
                     owned_join_sql(connection->server_id), catalog_table_name(relid), missing)));
    }
    published->indexed.hash = published->hash;
    published->indexed.generation = published->generation;
    published->indexed.version = index_cache_stored(connection)->version;
}
