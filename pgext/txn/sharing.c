/* sharing.c: tells whether a statement may be running under the snapshot of its function's caller.
 *
 * The statement's receiver shows whether a function runs it. The function's volatility is known
 * only for PL/pgSQL, which keeps its state in the error context stack and tells a plugin how to
 * recognize that entry. Functions in other languages are assumed to be STABLE. */
#include "pgext/cairn_fdw.h"
#include "pgext/txn/sharing.h"

#include "plpgsql.h"

static PLpgSQL_plugin **plugin;

void sharing_init(void)
{
    static PLpgSQL_plugin without_hooks;

    /* Any plugin serves, so another extension may keep its own or replace ours. */
    plugin = (PLpgSQL_plugin **)find_rendezvous_variable("PLpgSQL_plugin");
    if (*plugin == NULL) {
        *plugin = &without_hooks;
    }
}

/* The innermost context is that of SPI, and the next is that of the function that called SPI. */
static bool is_in_volatile_plpgsql(void)
{
    const ErrorContextCallback *function =
        error_context_stack != NULL ? error_context_stack->previous : NULL;

    return function != NULL && *plugin != NULL && function->callback == (*plugin)->error_callback &&
           !((const PLpgSQL_execstate *)function->arg)->readonly_func;
}

bool sharing_is_possible(const QueryDesc *query)
{
    CommandDest dest = query->dest != NULL ? query->dest->mydest : DestNone;

    return dest == DestSQLFunction ||
           ((dest == DestSPI || dest == DestTuplestore) && !is_in_volatile_plpgsql());
}
