/* invariant.h: CHECK, an assertion that is compiled into every build. PostgreSQL's Assert is not:
 * packaged servers turn it off.
 *
 * A failed CHECK raises internal_error (XX000), which aborts the transaction and so discards its
 * writes. It does not end the process, because PostgreSQL would then restart every session. Use it
 * only for bugs of the wrapper, and not while a transaction is being aborted. */
#ifndef PGEXT_INVARIANT_H
#define PGEXT_INVARIANT_H

#include "postgres.h"

#define CHECK(condition)                                                                           \
    do {                                                                                           \
        if (unlikely(!(condition))) {                                                              \
            elog(ERROR, "cairn_fdw: check failed in %s: %s", __func__, #condition);                \
        }                                                                                          \
    } while (0)

#endif
