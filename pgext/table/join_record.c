/* join_record.c: see join_record.h. The label has each membership as an SQL literal. */
#include "pgext/table/join_record.h"

#include "access/xact.h"
#include "catalog/pg_namespace.h"
#include "commands/seclabel.h"
#include "storage/lmgr.h"
#include "utils/builtins.h"

static const char EXTENSION[] = "cairn_fdw";
static const ObjectAddress LABELED = { .classId = NamespaceRelationId,
                                       .objectId = PG_CATALOG_NAMESPACE };

bool join_record_has(const char *membership)
{
    const char *label = GetSecurityLabel(&LABELED, EXTENSION);

    return label != NULL && strstr(label, quote_literal_cstr(membership)) != NULL;
}

void join_record_lock(void)
{
    LockDatabaseObject(LABELED.classId, LABELED.objectId, 0, ShareUpdateExclusiveLock);
}

void join_record_write(const List *memberships)
{
    StringInfoData label;
    ListCell *cell;

    initStringInfo(&label);
    foreach (cell, memberships) {
        appendStringInfo(&label, "%s%s", label.len > 0 ? ", " : "",
                         quote_literal_cstr(lfirst(cell)));
    }
    SetSecurityLabel(&LABELED, EXTENSION, label.data);
    CommandCounterIncrement();
}
