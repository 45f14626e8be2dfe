#include "pgext/index_ddl/index_tables.h"
#include "pgext/row/text.h"
#include "pgext/table/catalog.h"

#include "access/genam.h"
#include "access/htup_details.h"
#include "access/table.h"
#include "catalog/pg_foreign_table.h"
#include "commands/defrem.h"
#include "foreign/foreign.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

static const char *to_cluster(const char *text)
{
    int size;

    text = text_to_cluster(text, (int)strlen(text), &size);
    return pnstrdup(text, size);
}

struct table_place *index_tables_place(Oid relid)
{
    const ForeignTable *foreign = GetForeignTable(relid);
    DefElem *prefix = catalog_find_option(foreign->options, "prefix");
    struct table_place *table = palloc(sizeof *table);

    *table =
        (struct table_place){ .relid = relid,
                              .server_id = foreign->serverid,
                              .namespace_id = get_rel_namespace(relid),
                              .prefix = prefix != NULL ? to_cluster(defGetString(prefix)) : "" };
    return table;
}

bool index_tables_is_visible(Oid relid)
{
    return compat_owns_table(relid, GetUserId()) ||
           pg_class_aclcheck(relid, GetUserId(), ACL_SELECT) == ACLCHECK_OK;
}

List *index_tables_list(bool wants_all)
{
    Relation catalog = table_open(ForeignTableRelationId, AccessShareLock);
    SysScanDesc scan = systable_beginscan(catalog, InvalidOid, false, NULL, 0, NULL);
    List *tables = NIL;
    HeapTuple tuple;

    while ((tuple = systable_getnext(scan)) != NULL) {
        Oid relid = ((Form_pg_foreign_table)GETSTRUCT(tuple))->ftrelid;

        if (catalog_is_cairn_table(relid) && (wants_all || index_tables_is_visible(relid))) {
            tables = lappend(tables, index_tables_place(relid));
        }
    }
    systable_endscan(scan);
    table_close(catalog, AccessShareLock);
    return tables;
}

bool index_tables_match(const struct table_place *table, const struct cairn_index *index)
{
    return index->prefix_size == strlen(table->prefix) &&
           memcmp(index->prefix, table->prefix, index->prefix_size) == 0;
}

const struct cairn_index *index_tables_find(const struct table_place *table,
                                            const struct cairn_index_list *list, const char *name)
{
    name = to_cluster(name);
    for (size_t i = 0; i < list->count; i++) {
        if (index_tables_match(table, &list->items[i]) && strcmp(list->items[i].name, name) == 0) {
            return &list->items[i];
        }
    }
    return NULL;
}
