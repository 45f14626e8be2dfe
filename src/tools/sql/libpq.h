/* Loads PostgreSQL's client library at run time. libpq depends on a dozen other libraries, so only
 * the commands that connect to PostgreSQL load it, and all other commands work on machines without
 * it. Only the functions listed here are available; call them as pq->PQexec(…).
 *
 * sql_setup.c and dev/dev_pg.c call libpq_load with a struct that they own. If it fails, the struct
 * is incomplete and none of its functions may be called. */
#ifndef TOOLS_LIBPQ_H
#define TOOLS_LIBPQ_H

#include <libpq-fe.h>

#include "base/err.h"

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
