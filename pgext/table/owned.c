/* owned.c: see owned.h. */
#include "pgext/table/owned.h"
#include "pgext/table/catalog.h"
#include "pgext/table/extension.h"
#include "pgext/table/join_record.h"

#include "access/xlog.h"
#include "commands/defrem.h"
#include "common/string.h"
#include "miscadmin.h"
#include "nodes/makefuncs.h"
#include "utils/builtins.h"

/* This leaves room for the keys of definitions, sequences and rows. */
enum { DIRECTORY_BYTES_MAX = 255 };

/* Returns "" if the option is not set. */
static const char *value_of(const List *options, const char *name)
{
    DefElem *option = catalog_find_option(options, name);

    return option != NULL ? defGetString(option) : "";
}

const char *owned_directory(Oid server_id)
{
    const char *directory = value_of(GetForeignServer(server_id)->options, "owns");

    return directory[0] != '\0' && catalog_is_cairn_server(server_id) ? directory : NULL;
}

bool owned_has_any_server(void)
{
    ListCell *cell;

    foreach(cell, catalog_list_servers())
    {
        if (owned_directory(lfirst_oid(cell)) != NULL) {
            return true;
        }
    }
    return false;
}

bool owned_is_table(Oid relid)
{
    return catalog_is_cairn_table(relid) &&
           owned_directory(GetForeignTable(relid)->serverid) != NULL;
}

static DefElem *make_option(char *name, char *value)
{
    return makeDefElem(name, (Node *)makeString(value), -1);
}

List *owned_fixed_options(const char *directory, const char *name)
{
    return list_make5(make_option("prefix", psprintf("%s%s/", directory, name)),
                      make_option("format", "json"), make_option("keep_fields", "true"),
                      make_option("on_invalid", "error"), make_option("owned", "true"));
}

bool owned_is_local_option(const char *name)
{
    return strcmp(name, "as_of") == 0 || strcmp(name, "fetch_size") == 0 ||
           strcmp(name, "rows") == 0 || strcmp(name, "updatable") == 0;
}

void owned_check_table(const ForeignTable *foreign, const char *name, const char *directory)
{
    bool fits = catalog_find_option(foreign->options, "published") != NULL;
    ListCell *cell;

    if (directory == NULL) {
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("foreign table \"%s\" is an owned table, but its server owns no directory",
                        name),
                 errhint("Drop the table, which deletes no rows. Then create a server with \"cairn "
                         "sql setup --owns\".")));
    }
    foreach (cell, owned_fixed_options(directory, name)) {
        DefElem *fixed = lfirst(cell);

        fits &= strcmp(value_of(foreign->options, fixed->defname), defGetString(fixed)) == 0;
    }
    if (!fits) {
        extension_check_version();
        ereport(
            ERROR,
            (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
             errmsg("foreign table \"%s\" lacks the options of an owned table", name),
             errdetail("It was created or altered without the event triggers of cairn_fdw."),
             errhint("Enable the extension's event triggers. Then drop the table, which deletes no "
                     "rows, and create it again or run %s.",
                     owned_join_sql(foreign->serverid))));
    }
}

void owned_validate_server(const List *options)
{
    const char *directory = value_of(options, "owns");
    const char *path = psprintf("/%s", directory);

    if (catalog_find_option(options, "owns") == NULL) {
        return;
    }
    if (!pg_str_endswith(directory, "/") || strstr(path, "//") != NULL ||
        strstr(path, "/.") != NULL || strlen(directory) > DIRECTORY_BYTES_MAX) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("invalid value for option \"owns\": \"%s\"", directory),
                 errhint("Specify a directory such as 'shop/', of at most %d bytes. It must "
                         "end with a slash, and no name in it may be empty or begin with a dot.",
                         DIRECTORY_BYTES_MAX)));
    }
}

char *owned_membership(Oid server_id, const char *cluster)
{
    const char *directory = owned_directory(server_id);

    CHECK(directory != NULL);
    return psprintf(UINT64_FORMAT " %u %s %s", GetSystemIdentifier(), MyDatabaseId, directory,
                    cluster);
}

static const char *claim_of(Oid server_id)
{
    return value_of(GetForeignServer(server_id)->options, "joined");
}

bool owned_claims_membership(Oid server_id, const char *cluster)
{
    const char *own = owned_membership(server_id, cluster);

    return strncmp(claim_of(server_id), own, strlen(own)) == 0;
}

bool owned_has_joined(Oid server_id, const char *cluster)
{
    return owned_claims_membership(server_id, cluster) && join_record_has(claim_of(server_id));
}

void owned_record_membership(Oid server_id)
{
    List *memberships = NIL;
    ListCell *cell;

    CHECK(owned_claims_membership(server_id, ""));
    foreach (cell, catalog_list_servers()) {
        Oid each = lfirst_oid(cell);

        if (each == server_id || (owned_directory(each) != NULL && owned_has_joined(each, ""))) {
            memberships = lappend(memberships, pstrdup(claim_of(each)));
        }
    }
    join_record_write(memberships);
}

void owned_refuse_unjoined(Oid server_id)
{
    const ForeignServer *server = GetForeignServer(server_id);
    const char *reason =
        "A database joins by itself only when it creates the first table in an empty directory.";

    if (owned_has_joined(server_id, "")) {
        reason = "The server's endpoints lead to another cluster than the one that it has joined.";
    } else if (catalog_find_option(server->options, "joined") != NULL) {
        reason = "The database was copied, restored or upgraded, or the directory has changed.";
    }
    ereport(
        ERROR,
        (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
         errmsg("this database has not joined directory \"%s\" of server \"%s\"",
                owned_directory(server_id), server->servername),
         errdetail("%s", reason),
         errhint("Joining shares the live rows: this database would read and change them. To do "
                 "that, run %s. For tests or staging, first point the server at a cluster of "
                 "their own, such as one from \"cairn dev up\".",
                 owned_join_sql(server_id))));
}

char *owned_join_sql(Oid server_id)
{
    return psprintf("SELECT cairn_join(%s)",
                    quote_literal_cstr(GetForeignServer(server_id)->servername));
}
