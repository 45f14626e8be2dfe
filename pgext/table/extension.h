/* extension.h: requires that the database's SQL objects are recent enough for this library.
 *
 * The library works with the catalogs of this release and the previous one. With an earlier
 * catalog, whatever needs the cluster fails until ALTER EXTENSION cairn_fdw UPDATE has run. That
 * update, DROP and pg_dump always work. */
#ifndef PGEXT_EXTENSION_H
#define PGEXT_EXTENSION_H

#include "pgext/cairn_fdw.h"

/* Raises object_not_in_prerequisite_state (55000) if the extension needs its update. It scans the
 * catalog, so do not call it for each statement. */
extern void extension_check_version(void);

#endif
