/* index_txn.c: see index_txn.h.
 *
 * An id is the time of the index's creation in microseconds, so it also identifies the cluster. Two
 * connections to one cluster therefore see each other's changes.
 *
 * I1: Levels never decrease towards the end of the list. */
#include "pgext/index/index_txn.h"

#include "query/index_name.h"

#include "access/xact.h"
#include "common/pg_prng.h"

static List *changes; /* in TopTransactionContext */
static uint64 generation = 1;
static bool has_met_foreign;

void index_txn_add(struct index_change change)
{
    MemoryContext old = MemoryContextSwitchTo(TopTransactionContext);
    struct index_change *copy = palloc(sizeof *copy);

    *copy = change;
    copy->name = change.name != NULL ? pstrdup(change.name) : NULL;
    copy->level = GetCurrentTransactionNestLevel();
    CHECK(changes == NIL || ((struct index_change *)llast(changes))->level <= copy->level); /* I1 */
    changes = lappend(changes, copy);
    change.connection->scans++;
    generation++;
    MemoryContextSwitchTo(old);
}

const List *index_txn_changes(void)
{
    return changes;
}

const struct index_change *index_txn_find(uint64 id)
{
    for (int i = list_length(changes) - 1; i >= 0; i--) {
        const struct index_change *change = list_nth(changes, i);

        if (change->id == id) {
            return change;
        }
    }
    return NULL;
}

void index_txn_pass_up(void)
{
    int parent = GetCurrentTransactionNestLevel() - 1;
    ListCell *cell;

    foreach (cell, changes) {
        struct index_change *change = lfirst(cell);

        change->level = Min(change->level, parent);
    }
}

void index_txn_forget(int level)
{
    while (changes != NIL && ((struct index_change *)llast(changes))->level >= level) { /* I1 */
        ((struct index_change *)llast(changes))->connection->scans--;
        changes = list_delete_last(changes);
        generation++;
    }
}

/* --- Provisional names */

char *index_txn_provisional_name(const char *name)
{
    char *result =
        psprintf(INDEX_NAME_UNCOMMITTED "%08x) %s", pg_prng_uint32(&pg_global_prng_state), name);

    result[pg_mbcliplen(result, (int)strlen(result), NAMEDATALEN - 1)] = '\0';
    return result;
}

bool index_txn_is_foreign(const struct cairn_index *index)
{
    return index_name_is_uncommitted(index->name) && index_txn_find(index->id) == NULL;
}

/* --- The view */

const struct cairn_index_list *index_txn_view(struct index_txn_view *view,
                                              const struct cairn_index_list *stored)
{
    struct cairn_index *items;

    if (view->generation == generation) {
        return &view->list;
    }
    items = MemoryContextAlloc(TopMemoryContext, sizeof *items * (stored->count + 1));
    if (view->list.items != NULL) {
        pfree((void *)view->list.items);
    }
    *view = (struct index_txn_view){ { .version = stored->version, .items = items }, generation };
    for (size_t i = 0; i < stored->count; i++) {
        struct cairn_index index = stored->items[i];
        const struct index_change *change = index_txn_find(index.id);

        if (index_txn_is_foreign(&index)) {
            const char *end = strstr(index.name, ") ");

            index.name = end != NULL ? end + 2 : index.name;
            index.is_valid = false;
            has_met_foreign = true;
        } else if (change != NULL) {
            index.name = change->name;
        }
        if (index.name != NULL) {
            items[view->list.count++] = index;
        }
    }
    return &view->list;
}

bool index_txn_has_met_foreign(void)
{
    bool result = has_met_foreign;

    has_met_foreign = false;
    return result;
}
