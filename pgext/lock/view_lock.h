/* view_lock.h: refuses LOCK on a view of a Cairn table. PostgreSQL skips the foreign tables of a view,
 * so the statement would succeed and exclude nobody. */
#ifndef PGEXT_VIEW_LOCK_H
#define PGEXT_VIEW_LOCK_H

#include "pgext/cairn_fdw.h"

/* Call after a utility statement has run. Raises feature_not_supported (0A000) for such a LOCK, if
 * its mode conflicts with writes. */
extern void view_lock_check(const Node *statement);

#endif
