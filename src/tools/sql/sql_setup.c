/* `cairn sql setup URL`: the extension, the server and the table kv in one database, in one
 * transaction. What exists is kept; only the server's endpoints and certificates are brought up to date.
 * With --owns, the server is app and there is no kv. The command never joins a directory. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "tools/cli/ctl.h"
#include "tools/sql/libpq.h"
#include "tools/sql/sql_preload.h"

struct session {
    struct libpq pq;
    PGconn *connection;
    const char *server; /* the foreign server's name */
};

static int fail_sql(struct session *session, const char *what)
{
    const char *text = session->pq.PQerrorMessage(session->connection);
    const char *hint = strstr(text, "\nHINT:  ");
    hint = hint ? hint + strlen("\nHINT:  ") : "";
    return ctl_fail(CAIRN_FAILED, "%s: %.*s%s%.*s", what, (int)strcspn(text, "\n"), text,
                    hint[0] ? ". " : "", (int)strcspn(hint, "\n"), hint);
}

static int run_sql(struct session *session, const char *statement)
{
    PGresult *result = session->pq.PQexec(session->connection, statement);
    bool is_good = session->pq.PQresultStatus(result) == PGRES_COMMAND_OK;
    session->pq.PQclear(result);
    return is_good ? 0 : fail_sql(session, "PostgreSQL");
}

/* Number of rows of a query that only asks whether something exists; -1 after a message. */
static int count_rows(struct session *session, const char *query)
{
    PGresult *result = session->pq.PQexec(session->connection, query);
    int rows =
        session->pq.PQresultStatus(result) == PGRES_TUPLES_OK ? session->pq.PQntuples(result) : -1;
    session->pq.PQclear(result);
    if (rows < 0) {
        fail_sql(session, "PostgreSQL");
    }
    return rows;
}

static int setup_extension(struct session *session)
{
    int rows = count_rows(session, "SELECT 1 FROM pg_extension WHERE extname = 'cairn_fdw'");
    if (rows < 0) {
        return 1;
    }
    if (rows) {
        int outdated = count_rows(session, "SELECT 1 FROM pg_available_extensions WHERE name = "
                                           "'cairn_fdw' AND installed_version <> default_version");
        printf("extension cairn_fdw: already exists%s\n",
               outdated > 0 ? ", in an older version; run ALTER EXTENSION cairn_fdw UPDATE" : "");
        return outdated < 0;
    }
    int exit_code = run_sql(session, "CREATE EXTENSION IF NOT EXISTS cairn_fdw");
    if (exit_code == 0) {
        printf("extension cairn_fdw: created\n");
    }
    return exit_code;
}

/* How the server is to be spoken to. An option without a value must not be there. */
struct server_option {
    const char *name, *value;
};
enum { SERVER_OPTIONS = 5 };

/* "ADD name 'value', SET …, DROP …" of a server that exists, "name 'value', …" of a new one; false after a message. */
static bool write_options(struct session *session, const struct server_option *options, bool exists,
                          struct buf *out)
{
    for (size_t i = 0; i < SERVER_OPTIONS && options[i].name; i++) {
        char query[200];
        snprintf(query, sizeof query,
                 "SELECT 1 FROM pg_foreign_server, pg_options_to_table(srvoptions) "
                 "WHERE srvname = '%s' AND option_name = '%s'",
                 session->server, options[i].name);
        int rows = count_rows(session, query);
        const char *value = options[i].value;
        if (rows < 0) {
            return false;
        }
        if (!value && !rows) {
            continue;
        }
        char *literal =
            value ? session->pq.PQescapeLiteral(session->connection, value, strlen(value)) : NULL;
        if (value && !literal) {
            fail_sql(session, "PostgreSQL");
            return false;
        }
        buf_printf(out, "%s%s %s %s", out->size ? ", " : "",
                   !value   ? "DROP"
                   : rows   ? "SET"
                   : exists ? "ADD"
                            : "",
                   options[i].name, literal ? literal : "");
        session->pq.PQfreemem(literal);
    }
    return true;
}

/* Warns of the other Cairn servers that have an endpoint which this one is about to lose. In a copy
 * of a database, they still reach the live cluster. Returns false after a message. */
static bool warn_of_other_servers(struct session *session, const char *endpoints)
{
    char *literal = session->pq.PQescapeLiteral(session->connection, endpoints, strlen(endpoints));
    if (!literal) {
        fail_sql(session, "PostgreSQL");
        return false;
    }
    char *query = mem_printf(
        "WITH used AS (SELECT srvname, srvfdw, option_value, endpoint "
        "FROM pg_foreign_server, pg_options_to_table(srvoptions), "
        "regexp_split_to_table(option_value, '[, ]+') endpoint WHERE option_name = 'endpoints') "
        "SELECT DISTINCT quote_ident(other.srvname), other.option_value "
        "FROM used own JOIN used other USING (srvfdw, endpoint) "
        "WHERE own.srvname = '%s' AND other.srvname <> own.srvname "
        "AND endpoint <> ALL (regexp_split_to_array(%s, '[, ]+')) ORDER BY 1",
        session->server, literal);
    PGresult *result = session->pq.PQexec(session->connection, query);
    bool is_good = session->pq.PQresultStatus(result) == PGRES_TUPLES_OK;
    if (!is_good) {
        fail_sql(session, "PostgreSQL");
    }
    for (int i = 0; i < session->pq.PQntuples(result); i++) {
        const char *name = session->pq.PQgetvalue(result, i, 0);
        ctl_warn("the tables of server %s still read and write %s (change that with: ALTER SERVER "
                 "%s OPTIONS (SET endpoints %s))",
                 name, session->pq.PQgetvalue(result, i, 1), name, literal);
    }
    session->pq.PQclear(result);
    session->pq.PQfreemem(literal);
    mem_free(query);
    return is_good;
}

static int setup_server(struct session *session, const struct ctl *ctl)
{
    const char *owns = ctl_option(ctl, "owns");
    const struct server_option options[SERVER_OPTIONS] = {
        { "endpoints", ctl->endpoints }, { "tls_ca", ctl->tls.ca },
        { "tls_cert", ctl->tls.cert },   { "tls_key", ctl->tls.key },
        { owns ? "owns" : NULL, owns },
    };
    char query[100];
    snprintf(query, sizeof query, "SELECT 1 FROM pg_foreign_server WHERE srvname = '%s'",
             session->server);
    int rows = count_rows(session, query);
    struct buf text = { 0 };
    if (rows < 0 || !write_options(session, options, rows > 0, &text) ||
        !warn_of_other_servers(session, ctl->endpoints)) {
        buf_fini(&text);
        return 1;
    }
    char *statement =
        mem_printf(rows ? "ALTER SERVER %s OPTIONS (%.*s)"
                        : "CREATE SERVER %s FOREIGN DATA WRAPPER cairn_fdw OPTIONS (%.*s)",
                   session->server, (int)text.size, (const char *)text.data);
    int exit_code = run_sql(session, statement);
    if (exit_code == 0) {
        printf("server %s: %s, endpoints %s%s\n", session->server, rows ? "updated" : "created",
               ctl->endpoints, ctl->tls.ca ? ", TLS" : "");
    }
    mem_free(statement);
    buf_fini(&text);
    return exit_code;
}

static int setup_table(struct session *session)
{
    int rows = count_rows(session, "SELECT 1 FROM pg_class WHERE oid = to_regclass('kv')");
    if (rows < 0) {
        return 1;
    }
    if (rows) {
        printf("table kv: already exists, not changed\n");
        return 0;
    }
    int exit_code = run_sql(
        session,
        "CREATE FOREIGN TABLE kv (key text COLLATE \"C\" NOT NULL, value text, version bigint, "
        "modified_at timestamptz, expires_at timestamptz) SERVER cairn");
    if (exit_code == 0) {
        printf("table kv: created\n");
    }
    return exit_code;
}

/* The server opens the key itself. A key from the client file was not chosen with that in mind, and
 * is usually in a private directory. Only a superuser may test it. */
static int check_key(struct session *session, const struct ctl *ctl)
{
    if (!(ctl->from_client_file & 1u << SETTING_TLS_KEY) ||
        count_rows(session, "SELECT 1 WHERE current_setting('is_superuser') = 'on'") != 1) {
        return 0;
    }
    char *path =
        session->pq.PQescapeLiteral(session->connection, ctl->tls.key, strlen(ctl->tls.key));
    if (!path) {
        return fail_sql(session, "PostgreSQL");
    }
    char *query = mem_printf("SELECT pg_read_binary_file(%s, 0, 0)", path);
    PGresult *result = session->pq.PQexec(session->connection, query);
    bool is_readable = session->pq.PQresultStatus(result) == PGRES_TUPLES_OK;
    session->pq.PQclear(result);
    session->pq.PQfreemem(path);
    mem_free(query);
    return is_readable ? 0
                       : ctl_fail(CAIRN_FAILED,
                                  "the PostgreSQL server cannot read %s; run `cairn join` with a "
                                  "token from `cairn invite --client USER`, and then this command, "
                                  "on the server's machine as the user postgres",
                                  ctl->tls.key);
}

static int check_has_owned_tables(struct session *session)
{
    int rows = count_rows(session, "SELECT 1 FROM pg_proc WHERE prosrc = 'cairn_fdw_join'");
    if (rows == 0) {
        return ctl_fail(CAIRN_FAILED, "--owns needs version 1.6 of the extension; install it, and "
                                      "run ALTER EXTENSION cairn_fdw UPDATE in this database");
    }
    return rows < 0;
}

static void print_advice(const char *owns)
{
    if (owns) {
        printf("server app owns %s: create the first table with CREATE FOREIGN TABLE ... SERVER "
               "app\nIf it has tables already, SELECT cairn_join('app') shares their live rows.\n",
               owns);
    } else {
        printf("note: kv shows all keys to every role that is granted it, also by GRANT ... ON ALL "
               "TABLES; for an application's tables, use --owns DIRECTORY\n");
    }
}

static int setup_all(struct session *session, const struct ctl *ctl)
{
    const char *owns = ctl_option(ctl, "owns");
    session->server = owns ? "app" : "cairn";
    int exit_code =
        ctl->client_file_error ? ctl_usage("%s", ctl->client_file_error) : check_key(session, ctl);
    if (exit_code == 0) {
        exit_code = setup_extension(session);
    }
    if (exit_code == 0 && owns) {
        exit_code = check_has_owned_tables(session);
    }
    if (exit_code == 0) {
        exit_code = setup_server(session, ctl);
    }
    if (exit_code == 0 && !owns) {
        exit_code = setup_table(session);
    }
    if (exit_code == 0 && !ctl_flag(ctl, "no-preload")) {
        exit_code = sql_preload_add(&session->pq, session->connection);
    }
    if (exit_code == 0) {
        print_advice(owns);
    }
    return exit_code;
}

/* Connects without the database's preloaded libraries, which only a superuser may do. This reaches
 * a database that refuses sessions because one of them is missing. If it fails too, the session
 * keeps the first connection's error. */
static void connect_without_preload(struct session *session, const char *url)
{
    const char *const names[] = { "dbname", "options", NULL };
    const char *const values[] = { url, "-c session_preload_libraries=", NULL };
    PGconn *connection = session->pq.PQconnectdbParams(names, values, 1);

    if (session->pq.PQstatus(connection) == CONNECTION_OK) {
        session->pq.PQfinish(session->connection);
        session->connection = connection;
    } else {
        session->pq.PQfinish(connection);
    }
}

int ctl_sql_setup(struct ctl *ctl)
{
    bool is_undo = ctl_flag(ctl, "undo-preload");
    struct session session;
    struct err err;
    int status = libpq_load(&session.pq, &err);
    if (status) {
        return ctl_fail(status, "%s", err.text);
    }
    session.connection = session.pq.PQconnectdb(ctl->argv[0]);
    if (is_undo && session.pq.PQstatus(session.connection) != CONNECTION_OK) {
        connect_without_preload(&session, ctl->argv[0]);
    }
    if (session.pq.PQstatus(session.connection) != CONNECTION_OK) {
        int exit_code = fail_sql(&session, "cannot connect to PostgreSQL");
        session.pq.PQfinish(session.connection);
        return exit_code;
    }
    int exit_code = run_sql(&session, "BEGIN");
    if (exit_code == 0) {
        exit_code = is_undo ? sql_preload_remove(&session.pq, session.connection)
                            : setup_all(&session, ctl);
    }
    if (exit_code == 0) {
        exit_code = run_sql(&session, "COMMIT");
    }
    session.pq.PQfinish(session.connection);
    return exit_code;
}
