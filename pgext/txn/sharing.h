/* sharing.h: tells whether a statement may be running under the snapshot of its function's caller.
 *
 * That is so in a STABLE function. PostgreSQL does not pass this fact to the executor. */
#ifndef PGEXT_SHARING_H
#define PGEXT_SHARING_H

#include "pgext/cairn_fdw.h"

extern void sharing_init(void);
/* Call during ExecutorStart, for a statement that only reads. Returns false only if it is certain
 * that the statement has a PostgreSQL snapshot of its own. */
extern bool sharing_is_possible(const QueryDesc *query);

#endif
