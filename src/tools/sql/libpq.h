/* Loads PostgreSQL's client library at run time. libpq depends on a dozen other libraries, so only
 * the commands that connect to PostgreSQL load it, and all other commands work on machines without
 * it. Only the functions listed here are available; call them as pq->PQexec(…).
 *
 * sql_setup.c and dev/dev_pg.c call libpq_load with a struct that they own. If it fails, the struct
 * is incomplete and none of its functions may be called. */
#ifndef TOOLS_LIBPQ_H
#define TOOLS_LIBPQ_H

#include <stddef.h>

#include "base/err.h"

#if __has_include(<libpq-fe.h>)
#include <libpq-fe.h>
#else
/* The part of libpq.so.5's interface that is used, so that `cairn` builds without PostgreSQL and
 * can still set up a server on another machine. */
typedef struct pg_conn PGconn;
typedef struct pg_result PGresult;
typedef enum { CONNECTION_OK = 0 } ConnStatusType;
typedef enum { PGRES_COMMAND_OK = 1, PGRES_TUPLES_OK = 2 } ExecStatusType;
typedef enum { PQPING_OK = 0 } PGPing;

void PQclear(PGresult *result);
PGconn *PQconnectdb(const char *settings);
PGconn *PQconnectdbParams(const char *const *names, const char *const *values, int expands);
char *PQerrorMessage(const PGconn *connection);
char *PQescapeLiteral(PGconn *connection, const char *text, size_t size);
PGresult *PQexec(PGconn *connection, const char *statements);
void PQfinish(PGconn *connection);
void PQfreemem(void *memory);
char *PQgetvalue(const PGresult *result, int row, int column);
int PQntuples(const PGresult *result);
PGPing PQping(const char *settings);
ExecStatusType PQresultStatus(const PGresult *result);
ConnStatusType PQstatus(const PGconn *connection);
#endif

#define LIBPQ_FUNCTIONS(FUNCTION)                                                                  \
    FUNCTION(PQclear)                                                                              \
    FUNCTION(PQconnectdb)                                                                          \
    FUNCTION(PQconnectdbParams)                                                                    \
    FUNCTION(PQerrorMessage)                                                                       \
    FUNCTION(PQescapeLiteral)                                                                      \
    FUNCTION(PQexec)                                                                               \
    FUNCTION(PQfinish)                                                                             \
    FUNCTION(PQfreemem)                                                                            \
    FUNCTION(PQgetvalue)                                                                           \
    FUNCTION(PQntuples)                                                                            \
    FUNCTION(PQping)                                                                               \
    FUNCTION(PQresultStatus)                                                                       \
    FUNCTION(PQstatus)

struct libpq {
#define LIBPQ_FIELD(name) __typeof__(&(name)) name;
    LIBPQ_FUNCTIONS(LIBPQ_FIELD)
#undef LIBPQ_FIELD
};

/* Returns 0, or ERR_UNSUPPORTED with a message that says what to install. The library stays loaded
 * until the process exits. */
int libpq_load(struct libpq *pq, struct err *err);

#endif
