/* PostgreSQL's client library, loaded by the commands that talk to PostgreSQL. All others do without it, and so do machines that have none: it
 * brings a dozen libraries along. Only what is listed here can be called, as pq->PQexec(…). */
#ifndef TOOLS_LIBPQ_H
#define TOOLS_LIBPQ_H

#include <libpq-fe.h>

#include "base/err.h"

#define LIBPQ_FUNCTIONS(FUNCTION)                                                                  \
    FUNCTION(PQclear)                                                                              \
    FUNCTION(PQconnectdb)                                                                          \
    FUNCTION(PQerrorMessage)                                                                       \
    FUNCTION(PQescapeLiteral)                                                                      \
    FUNCTION(PQexec)                                                                               \
    FUNCTION(PQfinish)                                                                             \
    FUNCTION(PQfreemem)                                                                            \
    FUNCTION(PQntuples)                                                                            \
    FUNCTION(PQping)                                                                               \
    FUNCTION(PQresultStatus)                                                                       \
    FUNCTION(PQstatus)

struct libpq {
#define LIBPQ_FIELD(name) __typeof__(&(name)) name;
    LIBPQ_FUNCTIONS(LIBPQ_FIELD)
#undef LIBPQ_FIELD
};

/* 0, or ERR_UNSUPPORTED with a text that says what to install. It stays loaded until the process ends. */
int libpq_load(struct libpq *pq, struct err *err);

#endif
