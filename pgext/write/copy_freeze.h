/* copy_freeze.h: accepts COPY … FREEZE into a Cairn table. */
#ifndef PGEXT_COPY_FREEZE_H
#define PGEXT_COPY_FREEZE_H

#include "pgext/cairn_fdw.h"

/* Returns a copy of such a statement without FREEZE, and any other utility statement itself. */
extern PlannedStmt *copy_freeze_remove(PlannedStmt *plan);

#endif
