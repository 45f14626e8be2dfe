/* extension.c: see extension.h. */
#include "pgext/table/extension.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_extension.h"
#include "commands/dbcommands.h"
#include "commands/extension.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/fmgroids.h"
#include "utils/lsyscache.h"

/* The previous release's version is 1.MINOR_MIN. Raise it with each release. */
enum { MINOR_MIN = 8 };

/* Returns NULL if the database lacks the extension. */
static char *installed_version(void)
{
    Relation catalog = table_open(ExtensionRelationId, AccessShareLock);
    char *version = NULL;
    ScanKeyData name;
    SysScanDesc scan;
    HeapTuple tuple;

    ScanKeyInit(&name, Anum_pg_extension_extname, BTEqualStrategyNumber, F_NAMEEQ,
                CStringGetDatum("cairn_fdw"));
    scan = systable_beginscan(catalog, ExtensionNameIndexId, true, NULL, 1, &name);
    tuple = systable_getnext(scan);
    if (tuple != NULL) {
        bool is_null;
        Datum value =
            heap_getattr(tuple, Anum_pg_extension_extversion, RelationGetDescr(catalog), &is_null);

        CHECK(!is_null);
        version = TextDatumGetCString(value);
    }
    systable_endscan(scan);
    table_close(catalog, AccessShareLock);
    return version;
}

void extension_check_version(void)
{
    /* An update passes through the versions in between, and its scripts may alter tables. */
    const char *version = creating_extension ? NULL : installed_version();

    if (version != NULL && strncmp(version, "1.", 2) == 0 &&
        strtol(version + 2, NULL, 10) < MINOR_MIN) {
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("extension \"cairn_fdw\" must be updated in database \"%s\"",
                        get_database_name(MyDatabaseId)),
                 errdetail("Its version is %s, and the installed library needs 1.%d or later.",
                           version, MINOR_MIN),
                 errhint("Run ALTER EXTENSION cairn_fdw UPDATE as a superuser.")));
    }
}
