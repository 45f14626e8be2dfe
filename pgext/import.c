/* import.c: IMPORT FOREIGN SCHEMA. It samples the keys and values below a directory and derives
 * table definitions from them.
 *
 *   IMPORT FOREIGN SCHEMA "shop" FROM SERVER cairn INTO public;
 *
 *   shop/orders/17, shop/customers/ann   one table per subdirectory: orders, customers
 *   shop/17, shop/ann                    one table: shop
 *   shop/2026-01-02/17                   one table with two key columns, because subdirectories
 *                                        named by numbers, dates or UUIDs count as key values
 *
 * The option `tables` ('one' or 'each') overrides this guess. The schema "/" is the whole cluster.
 *
 * Each column gets the narrowest type that fits the table's first rows. If most values are not JSON
 * objects, the table is a raw table. If a guess is wrong, the user can alter the table or define it
 * by hand.
 *
 * import_init installs import_schema, which PostgreSQL calls for the statement. It only reads from
 * the cluster, and returns palloc'd CREATE FOREIGN TABLE commands that PostgreSQL then runs. It
 * raises an error if a scan fails, an option is invalid, or the directory has no keys. */
#include "cairn_fdw.h"
#include "connection.h"
#include "document.h"
#include "member.h"
#include "option.h"
#include "segment.h"
#include "text.h"

#include "catalog/pg_type.h"
#include "commands/defrem.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "utils/builtins.h"

enum { DIRECTORIES_MAX = 100, ROWS_SAMPLED = 300, BYTES_SAMPLED = 4 << 20, KEY_COLUMNS_MAX = 8 };

/* Candidate types for a string, narrowest first. The last one accepts anything. */
static const struct text_type {
    Oid type;
    const char *name;
} text_types[] = {
    { INT8OID, "bigint" }, { UUIDOID, "uuid" },
    { DATEOID, "date" },   { TIMESTAMPTZOID, "timestamp with time zone" },
    { TEXTOID, "text" },
};

struct member_guess {
    char *name;       /* in the database's encoding */
    const char *type; /* NULL if only nulls were seen */
};

/* What the sample below one prefix has shown so far. */
struct guess {
    const char *prefix;
    int rows, objects;
    bool has_bytes; /* some value is not valid text */
    int parts;      /* segments in the first key; keys with another count are ignored */
    size_t part_types[KEY_COLUMNS_MAX]; /* index into text_types */
    List *members;                      /* struct member_guess * */
};

/* --- Types */

/* Returns true if the text is a valid key segment for a column of this type. */
static bool text_has_type(const char *text, int size, Oid type)
{
    struct column column = { .role = ROLE_KEY, .name = "", .type = type, .declared = type };
    AttrNumber attnum = 1;
    struct table table = { .prefix = "",
                           .format = FORMAT_JSON,
                           .column_count = 1,
                           .columns = &column,
                           .key_count = 1,
                           .key_attnums = &attnum };
    const char *problem;
    Datum value;

    return key_decode(&table, text, size, &value, &problem);
}

/* Returns the index of the narrowest type that accepts the text, starting at index `from`. */
static size_t type_of_text(const char *text, int size, size_t from)
{
    while (from < lengthof(text_types) - 1 && !text_has_type(text, size, text_types[from].type)) {
        from++;
    }
    return from;
}

/* Returns the column type that reads this JSON value and writes it back unchanged, or NULL for
 * null. */
static const char *type_of_member(const char *json, int size)
{
    const char *text;

    switch (json[0]) {
    case 'n':
        return NULL;
    case 't':
    case 'f':
        return "boolean";
    case '"':
        text = text_types[type_of_text(json + 1, size - 2, 1)].name;
        return size > 2 && text[0] != 't' ? text : "text"; /* timestamp formats vary in JSON */
    case '[':
    case '{':
        return "jsonb";
    default:
        return text_has_type(json, size, INT8OID) ? "bigint" : "numeric";
    }
}

static const char *join_types(const char *a, const char *b)
{
    bool is_number = a != NULL && b != NULL && (a[0] == 'b' || a[0] == 'n') &&
                     (b[0] == 'b' || b[0] == 'n') && strcmp(a, "boolean") != 0 &&
                     strcmp(b, "boolean") != 0;
    bool is_text =
        a != NULL && b != NULL && strchr("udt", a[0]) != NULL && strchr("udt", b[0]) != NULL;

    return a == NULL || (b != NULL && strcmp(a, b) == 0) ? b
           : b == NULL                                   ? a
           : is_number                                   ? "numeric"
           : is_text                                     ? "text"
                                                         : "jsonb";
}

/* --- Sampling */

static void visit_member(void *arg, const char *name, int name_size, const char *value, int size)
{
    struct guess *guess = arg;
    const char *problem, *type = type_of_member(value, size);
    const char *text = memchr(name, '\\', name_size) != NULL
                           ? json_unescape(name, name_size, &name_size, &problem)
                           : name;
    struct member_guess *member;
    ListCell *cell;

    text = text != NULL ? text_from_cluster(text, name_size, &name_size, &problem) : NULL;
    if (text == NULL || name_size == 0) {
        return;
    }
    foreach (cell, guess->members) {
        member = lfirst(cell);
        if (strlen(member->name) == (size_t)name_size &&
            memcmp(member->name, text, name_size) == 0) {
            member->type = join_types(member->type, type);
            return;
        }
    }
    member = palloc(sizeof *member);
    *member = (struct member_guess){ pnstrdup(text, name_size), type };
    guess->members = lappend(guess->members, member);
}

static int count_parts(const char *key, int size)
{
    int parts = 1;

    for (int i = 0; i < size; i++) {
        parts += key[i] == '/';
    }
    return parts;
}

static void visit_row(struct guess *guess, const struct cairn_entry *entry)
{
    const char *at = (const char *)entry->key + strlen(guess->prefix), *problem;
    const char *end = (const char *)entry->key + entry->key_size;
    int parts = count_parts(at, end - at), size;

    if ((entry->meta.attributes.flags & CAIRN_FLAG_DIRECTORY) != 0 || at == end) {
        return;
    }
    guess->parts = guess->rows == 0 ? Min(parts, KEY_COLUMNS_MAX) : guess->parts;
    if (parts != guess->parts) {
        return;
    }
    guess->rows++;
    for (int i = 0; i < parts; i++) {
        const char *slash = memchr(at, '/', end - at);

        size = (slash != NULL ? slash : end) - at;
        guess->part_types[i] = type_of_text(at, size, guess->part_types[i]);
        at += size + 1;
    }
    guess->objects +=
        document_each(entry->value, entry->value_size, visit_member, guess) == NULL ? 1 : 0;
    guess->has_bytes |= text_from_cluster(entry->value, entry->value_size, &size, &problem) == NULL;
}

/* Runs a scan and calls the callback for each entry, until it returns false. */
static void scan_entries(struct connection *connection, struct cairn_scan_options options,
                         bool (*visit)(void *arg, const struct cairn_entry *entry), void *arg)
{
    struct cairn_scan *volatile scan = connection_scan_open(connection, &options);
    struct cairn_entry entry;

    connection->scans++;
    PG_TRY();
    {
        while (connection_scan_next(connection, scan, &entry) == 1 && visit(arg, &entry)) {
            CHECK_FOR_INTERRUPTS();
        }
    }
    PG_FINALLY();
    {
        connection->scans--;
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
}

struct sampling {
    struct guess *guess;
    uint64 seen, bytes;
};

static bool visit_sampled(void *arg, const struct cairn_entry *entry)
{
    struct sampling *sampling = arg;

    visit_row(sampling->guess, entry);
    sampling->bytes += entry->value_size;
    return ++sampling->seen < ROWS_SAMPLED && sampling->bytes < BYTES_SAMPLED;
}

static bool visit_first(void *arg, const struct cairn_entry *entry)
{
    appendBinaryStringInfo(arg, entry->key, entry->key_size);
    return false;
}

/* Returns the names of the subdirectories of the prefix. Returns NIL if the prefix should be one
 * table: a row lies directly in it, a subdirectory's name looks like a key value (unless any_name),
 * or there are too many subdirectories. */
static List *find_directories(struct connection *connection, const char *prefix, bool any_name)
{
    int prefix_size = strlen(prefix), size;
    List *directories = NIL;
    StringInfoData from;
    const char *problem;

    initStringInfo(&from);
    while (list_length(directories) < DIRECTORIES_MAX) {
        struct cairn_scan_options options = { .prefix = prefix,
                                              .prefix_size = prefix_size,
                                              .from = from.data,
                                              .from_size = from.len,
                                              .limit = 1,
                                              .meta_only = true };
        StringInfoData key;
        const char *name, *slash;

        initStringInfo(&key);
        scan_entries(connection, options, visit_first, &key);
        if (key.len == 0) {
            return directories;
        }
        resetStringInfo(&from);
        if (key.len == prefix_size) { /* the directory's own marker */
            appendBinaryStringInfo(&from, key.data, key.len);
            appendStringInfoChar(&from, '\0');
            continue;
        }
        name = key.data + prefix_size;
        slash = memchr(name, '/', key.len - prefix_size);
        if (slash == NULL) {
            return NIL;
        }
        size = slash - name;
        if (!any_name && text_types[type_of_text(name, size, 0)].type != TEXTOID) {
            return NIL;
        }
        appendBinaryStringInfo(&from, key.data, slash - key.data);
        appendStringInfoChar(&from, '/' + 1);
        name = text_from_cluster(name, size, &size, &problem);
        if (name != NULL && size > 0) {
            directories = lappend(directories, pnstrdup(name, size));
        }
    }
    return NIL;
}

/* --- Table definitions */

static bool name_is_taken(const List *names, const char *name)
{
    ListCell *cell;

    foreach (cell, names) {
        if (strncmp(lfirst(cell), name, NAMEDATALEN - 1) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the quoted name, with a numeric suffix if it is already taken, and adds it to *names. */
static const char *unique_name(List **names, const char *name)
{
    char *found = pstrdup(name);

    found[pg_mbcliplen(found, strlen(found), NAMEDATALEN - 8)] = '\0';
    name = found;
    for (int i = 2; name_is_taken(*names, found); i++) {
        found = psprintf("%s_%d", name, i);
    }
    *names = lappend(*names, found);
    return quote_identifier(found);
}

static void append_keys(StringInfo out, const struct guess *guess, List **names)
{
    for (int i = 0; i < guess->parts; i++) {
        Oid type = text_types[guess->part_types[i]].type;
        const char *name = guess->parts > 1  ? psprintf("key%d", i + 1)
                           : type == TEXTOID ? "key"
                                             : "id";

        appendStringInfo(out, "%s\n    %s %s OPTIONS (key '%d')%s NOT NULL", i > 0 ? "," : "",
                         unique_name(names, name), text_types[guess->part_types[i]].name, i + 1,
                         type == TEXTOID ? " COLLATE \"C\"" : "");
    }
}

/* Appends the columns of a json table. Members are named first, so only key columns get a suffix
 * when the two collide. */
static void append_json(StringInfo out, const struct guess *guess)
{
    StringInfoData members;
    List *names = NIL;
    ListCell *cell;

    initStringInfo(&members);
    foreach (cell, guess->members) {
        const struct member_guess *member = lfirst(cell);

        appendStringInfo(
            &members, ",\n    %s %s OPTIONS (field %s)", unique_name(&names, member->name),
            member->type != NULL ? member->type : "text", quote_literal_cstr(member->name));
    }
    append_keys(out, guess, &names);
    appendStringInfoString(out, members.data);
}

static char *define_table(struct connection *connection, const char *server, const char *prefix,
                          const char *name)
{
    struct guess guess = { .prefix = prefix };
    struct sampling sampling = { .guess = &guess };
    struct cairn_scan_options options = { .prefix = prefix, .prefix_size = strlen(prefix) };
    const char *problem;
    StringInfoData out;
    bool is_json;
    int size;

    scan_entries(connection, options, visit_sampled, &sampling);
    if (guess.rows == 0) {
        return NULL;
    }
    is_json = guess.objects * 2 > guess.rows;
    initStringInfo(&out);
    appendStringInfo(&out, "CREATE FOREIGN TABLE %s (", quote_identifier(name));
    if (is_json) {
        append_json(&out, &guess);
    } else {
        appendStringInfo(
            &out,
            "\n    key text COLLATE \"C\" NOT NULL,\n    value %s,\n    version bigint,"
            "\n    modified_at timestamp with time zone",
            guess.has_bytes ? "bytea" : "text");
    }
    prefix = text_from_cluster(prefix, strlen(prefix), &size, &problem);
    appendStringInfo(&out, "\n) SERVER %s OPTIONS (prefix %s%s)", quote_identifier(server),
                     quote_literal_cstr(pnstrdup(prefix, size)), is_json ? ", format 'json'" : "");
    return out.data;
}

/* Returns the option `tables`: 'o' for one, 'e' for each, or 0 if it is not set. */
static char read_options(List *options)
{
    char tables = 0;
    ListCell *cell;

    foreach (cell, options) {
        DefElem *option = lfirst_node(DefElem, cell);
        const char *value = defGetString(option);

        if (strcmp(option->defname, "tables") != 0) {
            ereport(ERROR, (errcode(ERRCODE_FDW_INVALID_OPTION_NAME),
                            errmsg("invalid option \"%s\"", option->defname),
                            errhint("Valid options in this context are: tables")));
        }
        if (strcmp(value, "one") != 0 && strcmp(value, "each") != 0) {
            ereport(ERROR, (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                            errmsg("invalid value for option \"tables\": \"%s\"", value),
                            errhint("Valid values are \"one\" (a single table) and \"each\" (a "
                                    "table per subdirectory).")));
        }
        tables = value[0];
    }
    return tables;
}

static List *import_schema(ImportForeignSchemaStmt *statement, Oid server_id)
{
    struct connection *connection = connection_get(server_id, GetUserId());
    char tables = read_options(statement->options);
    char *directory = pstrdup(statement->remote_schema), *command, *name;
    List *directories = NIL, *commands = NIL;
    const char *prefix;
    ListCell *cell;
    int size = strlen(directory);

    while (size > 0 && directory[size - 1] == '/') {
        directory[--size] = '\0';
    }
    prefix = size > 0 ? psprintf("%s/", directory) : "";
    prefix = text_to_cluster(prefix, strlen(prefix), &size);
    if (tables != 'o') {
        directories = find_directories(connection, prefix, tables == 'e');
    }
    foreach (cell, directories) {
        name = lfirst(cell);
        if (!IsImportableForeignTable(name, statement)) {
            continue;
        }
        command = define_table(
            connection, statement->server_name,
            psprintf("%s%s/", prefix, text_to_cluster(name, strlen(name), &size)), name);
        commands = command != NULL ? lappend(commands, command) : commands;
    }
    if (directories == NIL) {
        name = strrchr(directory, '/') != NULL ? strrchr(directory, '/') + 1 : directory;
        command = define_table(connection, statement->server_name, prefix, name[0] ? name : "kv");
        commands = command != NULL ? lappend(commands, command) : commands;
    }
    if (commands == NIL && directories == NIL) {
        ereport(ERROR, (errcode(ERRCODE_FDW_SCHEMA_NOT_FOUND),
                        errmsg("server \"%s\" has no keys below %s", statement->server_name,
                               key_quote(prefix, strlen(prefix)))));
    }
    return commands;
}

void import_init(FdwRoutine *routine)
{
    routine->ImportForeignSchema = import_schema;
}
