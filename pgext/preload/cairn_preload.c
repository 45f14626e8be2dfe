/* cairn_preload.c: a library that loads cairn_fdw if it can, and otherwise only logs why not.
 *
 * INSERT … ON CONFLICT needs cairn_fdw before the statement is planned (upsert.c), so sessions must
 * preload it. But PostgreSQL refuses every session if a preloaded library is missing or cannot be
 * linked. `cairn sql setup` therefore puts this library into session_preload_libraries instead. It
 * depends on nothing except the server, and the Debian package leaves it behind when it is removed.
 *
 * The removed package also leaves cairn_fdw.so as a symbolic link to this library, for settings
 * that name cairn_fdw itself. Loading cairn_fdw then calls _PG_init a second time.
 *
 * The package installs this library as a copy that dpkg does not own, because a removal script
 * cannot reset the setting in a stopped PostgreSQL server or its standby. If both files are gone, a
 * superuser can still run `cairn sql setup --undo-preload`, which connects with the setting
 * overridden. */
#include "postgres.h"

#include "fmgr.h"

PG_MODULE_MAGIC;

extern PGDLLEXPORT void _PG_init(void);

static void log_failure(const char *reason)
{
    ereport(LOG, (errmsg("could not preload cairn_fdw: %s", reason),
                  errhint("Install the extension, or stop preloading it with \"cairn sql setup "
                          "--undo-preload\".")));
}

void _PG_init(void)
{
    static bool has_started;
    MemoryContext context = CurrentMemoryContext;

    if (has_started) {
        log_failure("its package was removed");
        return;
    }
    has_started = true;
    /* A failure to find or link a library holds no resources, so it needs no subtransaction. */
    PG_TRY();
    {
        load_file("$libdir/cairn_fdw", false);
    }
    PG_CATCH();
    {
        ErrorData *error;

        MemoryContextSwitchTo(context);
        error = CopyErrorData();
        FlushErrorState();
        log_failure(error->message);
        FreeErrorData(error);
    }
    PG_END_TRY();
}

PG_FUNCTION_INFO_V1(cairn_fdw_ddl_end);

/* After the package is removed, cairn_fdw.so is a link to this library. The extension's event
 * trigger then calls this function, so that ALTER TABLE still works on local tables. */
Datum cairn_fdw_ddl_end(PG_FUNCTION_ARGS)
{
    PG_RETURN_VOID();
}

PG_FUNCTION_INFO_V1(cairn_fdw_ddl_start);

/* The same for CREATE INDEX and DROP INDEX. */
Datum cairn_fdw_ddl_start(PG_FUNCTION_ARGS)
{
    PG_RETURN_VOID();
}

PG_FUNCTION_INFO_V1(cairn_fdw_alter_start);

/* The same for the start of ALTER TABLE, and for other wrappers' tables and servers. */
Datum cairn_fdw_alter_start(PG_FUNCTION_ARGS)
{
    PG_RETURN_VOID();
}
