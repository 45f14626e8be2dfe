/* migrate_types.c: finds changes of enums, domains and composite types that affect stored values.
 *
 * A local table stores an enum's value by its id and an attribute by its position. JSON has the
 * names of both. PostgreSQL also checks a domain's new constraint only in local tables. */
#include "pgext/schema/migration.h"
#include "pgext/table/catalog.h"

#include "access/htup_details.h"
#include "catalog/pg_constraint.h"
#include "catalog/pg_enum.h"
#include "catalog/pg_type.h"
#include "miscadmin.h"
#include "utils/lsyscache.h"

/* Returns the versions of catalog rows that only the first snapshot shows. */
static List *rows_only_in(Oid catalog, Oid index, Oid key, Snapshot first, Snapshot second)
{
    List *rows = catalog_rows(catalog, index, key, first);
    ListCell *cell, *other;

    foreach (other, catalog_rows(catalog, index, key, second)) {
        foreach (cell, rows) {
            if (ItemPointerEquals(&((HeapTuple)lfirst(cell))->t_self,
                                  &((HeapTuple)lfirst(other))->t_self)) {
                rows = foreach_delete_current(rows, cell);
                break;
            }
        }
    }
    return rows;
}

static bool has_new_constraint(Oid domain, Snapshot before, Snapshot after)
{
    ListCell *cell;

    foreach (cell,
             rows_only_in(ConstraintRelationId, ConstraintTypidIndexId, domain, after, before)) {
        if (((Form_pg_constraint)GETSTRUCT((HeapTuple)lfirst(cell)))->convalidated) {
            return true;
        }
    }
    return false;
}

/* Returns true if one of the composite's own attributes is new, changed or dropped. */
static bool compare_attributes(Oid relid, Snapshot before, Snapshot after, bool counts_drops,
                               struct type_change *change)
{
    List *old = catalog_rows(AttributeRelationId, AttributeRelidNumIndexId, relid, before);
    List *new = catalog_rows(AttributeRelationId, AttributeRelidNumIndexId, relid, after);
    bool is_reshaped = list_length(old) < list_length(new);

    CHECK(list_length(old) <= list_length(new)); /* a dropped attribute keeps its row */
    change->adds_attribute |= is_reshaped;
    for (int i = 0; i < list_length(old); i++) {
        Form_pg_attribute was = (Form_pg_attribute)GETSTRUCT((HeapTuple)list_nth(old, i));
        Form_pg_attribute is = (Form_pg_attribute)GETSTRUCT((HeapTuple)list_nth(new, i));
        bool keeps_type = was->atttypid == is->atttypid && was->atttypmod == is->atttypmod;

        if (was->attisdropped) {
            continue;
        }
        if (strcmp(NameStr(was->attname), NameStr(is->attname)) == 0 && keeps_type) {
            migrate_compare_type(is->atttypid, before, after, counts_drops, change);
            continue;
        }
        change->drops_attribute |= is->attisdropped;
        change->retypes_attribute |= !is->attisdropped && !keeps_type;
        is_reshaped = true;
        if (!is->attisdropped || counts_drops) {
            change->lost_names = lappend(change->lost_names, NameStr(was->attname));
        }
    }
    return is_reshaped;
}

static Form_pg_type read_type(Oid type, Snapshot snapshot)
{
    List *rows = catalog_rows(TypeRelationId, TypeOidIndexId, type, snapshot);

    CHECK(list_length(rows) == 1); /* a column uses it in both snapshots */
    return (Form_pg_type)GETSTRUCT((HeapTuple)linitial(rows));
}

void migrate_compare_type(Oid type, Snapshot before, Snapshot after, bool counts_drops,
                          struct type_change *change)
{
    int known = list_length(change->reshaped);
    bool is_reshaped = false;
    Form_pg_type new;
    Oid inner;

    if (type < FirstNormalObjectId) {
        return;
    }
    check_stack_depth();
    new = read_type(type, after);
    inner = new->typelem;
    if (new->typtype == TYPTYPE_ENUM) { /* a new value removes no row */
        change->is_changed |=
            rows_only_in(EnumRelationId, EnumTypIdLabelIndexId, type, before, after) != NIL;
    } else if (new->typtype == TYPTYPE_DOMAIN) {
        change->is_changed |= (new->typnotnull && !read_type(type, before)->typnotnull) ||
                              has_new_constraint(type, before, after);
        inner = new->typbasetype;
    } else if (new->typtype == TYPTYPE_COMPOSITE) {
        is_reshaped = compare_attributes(new->typrelid, before, after, counts_drops, change);
    } else if (new->typtype == TYPTYPE_RANGE) {
        inner = get_range_subtype(type);
    } else if (new->typtype == TYPTYPE_MULTIRANGE) {
        inner = get_multirange_range(type);
    }
    migrate_compare_type(inner, before, after, counts_drops, change);
    if (is_reshaped || list_length(change->reshaped) > known) {
        change->reshaped = lappend_oid(change->reshaped, type);
        change->is_changed = true;
    }
}

bool migrate_breaks_text(const struct type_change *change, const char *literal,
                         void (*parse)(void *), void *arg)
{
    static const int invalid[] = { ERRCODE_DATA_EXCEPTION, 0 };

    if (!(change->adds_attribute || change->drops_attribute) || strchr(literal, '(') == NULL) {
        return false;
    }
    /* Text that the new type reads is from a server that has made the change already, unless the
     * number of attributes may have stayed the same. */
    return (change->adds_attribute && change->drops_attribute) ||
           catalog_attempt(parse, arg, invalid) != NULL;
}
