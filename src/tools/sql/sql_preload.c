/* Edits a database's session_preload_libraries. INSERT … ON CONFLICT needs the wrapper before the
 * session's first statement is planned.
 *
 * I1: The setting never names a library that cannot be loaded, because PostgreSQL would refuse all
 *     sessions. It names cairn_preload (pgext/preload), and only after LOAD has succeeded.
 * I2: Other libraries stay. A database's setting hides the server's, so a new one starts as a copy
 *     of the server's. */
#include "tools/sql/sql_preload.h"

#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "tools/cli/ctl.h"

#define SETTING "session_preload_libraries"
#define LOADER "cairn_preload"
/* Matches the wrapper or its loader in a list of libraries, with the comma before it. */
#define ENTRY "$re$(^|,)\\s*\"?([^,]*/)?cairn_(fdw|preload)(\\.so)?\"?\\s*(?=,|$)$re$"

/* The columns of state_query. */
enum {
    STATE_DATABASE,  /* its name, quoted */
    STATE_SERVER,    /* the libraries that the database has without a setting of its own */
    STATE_CURRENT,   /* its own setting, or else the server's */
    STATE_OTHERS,    /* the same without the wrapper */
    STATE_HAS_OWN,   /* the database has a setting of its own that names the wrapper */
    STATE_IS_GLOBAL, /* the server's configuration loads the wrapper into this database */
    STATE_ROLES,     /* roles whose own setting hides the database's and lacks the wrapper */
};

static const char state_query[] =
    "WITH stored AS ("
    "  SELECT setrole, setdatabase, substr(item, strpos(item, '=') + 1) AS list"
    "  FROM pg_db_role_setting, unnest(setconfig) AS item"
    "  WHERE starts_with(item, '" SETTING "=') AND setdatabase IN"
    "    (0, (SELECT oid FROM pg_database WHERE datname = current_database()))"
    "), lists AS ("
    "  SELECT (SELECT list FROM stored WHERE setrole = 0 AND setdatabase <> 0) AS own, coalesce("
    "    (SELECT list FROM stored WHERE setrole = 0 AND setdatabase = 0),"
    "    (SELECT setting FROM pg_settings WHERE name = '" SETTING "' AND source = 'command line'),"
    "    (SELECT setting FROM pg_file_settings WHERE lower(name) = '" SETTING "'"
    "      ORDER BY seqno DESC LIMIT 1), '') AS server"
    ") SELECT quote_ident(current_database()), server, coalesce(own, server),"
    "  btrim(regexp_replace(coalesce(own, server), " ENTRY ", '', 'g'), ', '),"
    "  coalesce(own ~ " ENTRY ", false),"
    "  current_setting('shared_preload_libraries') ~ " ENTRY
    "    OR (own IS NULL AND server ~ " ENTRY "),"
    "  (SELECT string_agg(DISTINCT setrole::regrole::text, ', ') FROM stored"
    "    WHERE setrole <> 0 AND list !~ " ENTRY ") "
    "FROM lists";

struct preload {
    const struct libpq *pq;
    PGconn *connection;
    PGresult *state; /* the row of state_query */
};

static const char *state_text(const struct preload *preload, int column)
{
    return preload->pq->PQgetvalue(preload->state, 0, column);
}

static bool state_flag(const struct preload *preload, int column)
{
    return state_text(preload, column)[0] == 't';
}

static bool state_read(struct preload *preload)
{
    preload->state = preload->pq->PQexec(preload->connection, state_query);
    return preload->pq->PQresultStatus(preload->state) == PGRES_TUPLES_OK;
}

static bool run(const struct preload *preload, const char *statements)
{
    PGresult *result = preload->pq->PQexec(preload->connection, statements);
    bool is_done = preload->pq->PQresultStatus(result) == PGRES_COMMAND_OK;

    preload->pq->PQclear(result);
    return is_done;
}

/* Stores the list as the database's setting, or resets the setting if the server's is the same. */
static bool store(const struct preload *preload, const char *list)
{
    const char *database = state_text(preload, STATE_DATABASE);
    char *literal = preload->pq->PQescapeLiteral(preload->connection, list, strlen(list));
    if (!literal) {
        return false;
    }
    /* SET … = 'a, b' would quote the list as the name of one library. FROM CURRENT does not. */
    char *statements = strcmp(list, state_text(preload, STATE_SERVER)) == 0
                           ? mem_printf("ALTER DATABASE %s RESET " SETTING, database)
                           : mem_printf("SELECT set_config('" SETTING "', %s, true);"
                                        "ALTER DATABASE %s SET " SETTING " FROM CURRENT",
                                        literal, database);
    bool is_done = run(preload, statements);

    mem_free(statements);
    preload->pq->PQfreemem(literal);
    return is_done;
}

static void warn_of_roles(const struct preload *preload)
{
    const char *roles = state_text(preload, STATE_ROLES);

    if (roles[0]) {
        fprintf(stderr,
                "cairn: warning: these roles have their own " SETTING ", so add " LOADER
                " to it with ALTER ROLE: %s\n",
                roles);
    }
}

static bool add(struct preload *preload)
{
    if (!state_read(preload)) {
        return false;
    }
    if (state_flag(preload, STATE_IS_GLOBAL)) {
        printf(SETTING ": not changed, the server's configuration loads the wrapper\n");
        return true;
    }
    const char *others = state_text(preload, STATE_OTHERS);
    char *list = mem_printf("%s%s" LOADER, others, others[0] ? ", " : "");
    bool is_set = strcmp(list, state_text(preload, STATE_CURRENT)) == 0;
    bool is_done = is_set || (run(preload, "LOAD '" LOADER "'") && store(preload, list));

    if (is_set) {
        printf(SETTING ": already '%s'\n", list);
    } else if (is_done) {
        printf(SETTING ": set to '%s' in database %s, for INSERT … ON CONFLICT\n"
                       "  open sessions and connection pools must reconnect; to undo it, run this "
                       "command with --undo-preload\n",
               list, state_text(preload, STATE_DATABASE));
    }
    if (is_done) {
        warn_of_roles(preload);
    }
    mem_free(list);
    return is_done;
}

static int fail(const struct preload *preload)
{
    const char *text = preload->pq->PQerrorMessage(preload->connection);

    return ctl_fail(CAIRN_FAILED, "cannot change " SETTING ": %.*s", (int)strcspn(text, "\n"),
                    text);
}

int sql_preload_add(const struct libpq *pq, PGconn *connection)
{
    struct preload preload = { .pq = pq, .connection = connection };
    bool is_usable = run(&preload, "SAVEPOINT preload");

    if (is_usable && !add(&preload)) {
        const char *text = pq->PQerrorMessage(connection);

        fprintf(stderr,
                "cairn: warning: cannot set " SETTING ": %.*s\n"
                "  INSERT … ON CONFLICT (key) fails until the session has used a Cairn table. Run "
                "this command as a superuser.\n",
                (int)strcspn(text, "\n"), text);
        is_usable = run(&preload, "ROLLBACK TO preload");
    }
    pq->PQclear(preload.state);
    return is_usable ? 0 : fail(&preload);
}

int sql_preload_remove(const struct libpq *pq, PGconn *connection)
{
    struct preload preload = { .pq = pq, .connection = connection };
    int exit_code = 0;

    if (!state_read(&preload) || (state_flag(&preload, STATE_HAS_OWN) &&
                                  !store(&preload, state_text(&preload, STATE_OTHERS)))) {
        exit_code = fail(&preload);
    } else if (state_flag(&preload, STATE_HAS_OWN)) {
        printf(SETTING ": removed the wrapper in database %s\n",
               state_text(&preload, STATE_DATABASE));
    } else {
        printf(SETTING ": not changed, %s\n",
               state_flag(&preload, STATE_IS_GLOBAL)
                   ? "the wrapper is named in the server's configuration; remove it there"
                   : "the database's setting does not name the wrapper");
    }
    pq->PQclear(preload.state);
    return exit_code;
}
