/* effects.h: classifies what the functions that a statement calls may do.
 *
 * The answer decides whether rows may be processed in batches, and whether a statement needs a
 * subtransaction in order to be retried. It trusts each function's declared volatility. */
#ifndef PGEXT_EFFECTS_H
#define PGEXT_EFFECTS_H

#include "pgext/cairn_fdw.h"

/* Each value includes those before it. */
enum effects {
    EFFECTS_NONE,
    /* They may change something other than the statement's rows, as pg_notify does. */
    EFFECTS_LOCAL,
    /* They may see how far the statement has got, by a query of its rows or as currval does. */
    EFFECTS_QUERIES,
};

/* Returns the effects of the whole statement that is being planned, without its triggers. */
extern enum effects effects_of_statement(PlannerInfo *root);
/* Returns the effects of a statement that writes to the table. The table's CHECK constraints and
 * trigger conditions are evaluated for each row, and may observe the statement's own effects. */
extern enum effects effects_with_table(enum effects statement, Relation table);
/* Returns true if the expression gives the same result for the same row whenever the transaction
 * evaluates it, and runs no code that a user has defined. */
extern bool effects_is_fixed(Node *expression);
/* Returns true if the expression only copies the row's columns, adds them or subtracts them. Their
 * values then cannot cause an error other than an overflow, or any other effect. */
extern bool effects_only_adds(Node *expression);

#endif
