/* read_set.c: remembers the rows that a statement has read in order to change them.
 *
 * UPDATE and DELETE identify a row by a handle in its ctid column. The handle is an index into the
 * statement's read set, which holds the key, the version and, for UPDATE, the stored value. The
 * version that is checked at commit is therefore that of exactly the row that the plan processed,
 * whatever the shape of the plan. */
#include "cairn_fdw.h"
#include "read_set.h"
#include "row.h"

#include "lib/ilist.h"
#include "utils/memutils.h"

struct read_set {
    dlist_node node;
    EState *estate;
    MemoryContext context;
    MemoryContextCallback callback;
    struct read_row *rows;
    int64 count, capacity;
};

/* The read sets of running statements. There are few, and each is freed with its statement's
 * memory. */
static dlist_head read_sets = DLIST_STATIC_INIT(read_sets);

enum { HANDLES_PER_BLOCK = 60000 };

static void read_set_unlink(void *arg)
{
    dlist_delete(&((struct read_set *)arg)->node);
}

static struct read_set *read_set_of(EState *estate, bool make)
{
    dlist_iter walk;
    struct read_set *set;

    dlist_foreach(walk, &read_sets)
    {
        set = dlist_container(struct read_set, node, walk.cur);
        if (set->estate == estate) {
            return set;
        }
    }
    if (!make) {
        elog(ERROR, "row to be modified was not read by any scan of this statement");
    }
    set = MemoryContextAllocZero(estate->es_query_cxt, sizeof *set);
    set->estate = estate;
    set->context =
        AllocSetContextCreate(estate->es_query_cxt, "cairn_fdw rows read", ALLOCSET_DEFAULT_SIZES);
    set->callback = (MemoryContextCallback){ .func = read_set_unlink, .arg = set };
    dlist_push_head(&read_sets, &set->node);
    MemoryContextRegisterResetCallback(estate->es_query_cxt, &set->callback);
    return set;
}

void read_set_add(EState *estate, const struct stored_row *row, bool keep_value,
                  const Bitmapset *refused, ItemPointer handle)
{
    struct read_set *set = read_set_of(estate, true);
    struct read_row *read;
    MemoryContext old = MemoryContextSwitchTo(set->context);

    if (set->count == set->capacity) {
        set->capacity = Max(set->capacity * 2, 64);
        set->rows = set->rows == NULL
                        ? MemoryContextAllocHuge(set->context, sizeof *set->rows * set->capacity)
                        : repalloc_huge(set->rows, sizeof *set->rows * set->capacity);
    }
    ItemPointerSet(handle, (BlockNumber)(set->count / HANDLES_PER_BLOCK),
                   (OffsetNumber)(set->count % HANDLES_PER_BLOCK + 1));
    read = &set->rows[set->count++];
    *read = (struct read_row){ .key_size = row->key_size,
                               .version = row->meta != NULL ? row->meta->version : 0,
                               .expires_at_us = row_stored_end(row) };
    read->refused = bms_copy(refused);
    read->key = palloc(row->key_size + 1);
    memcpy(read->key, row->key, row->key_size);
    if (keep_value && row->value != NULL) {
        read->value = MemoryContextAllocHuge(set->context, row->value_size + 1);
        memcpy(read->value, row->value, row->value_size);
        read->value_size = row->value_size;
    }
    MemoryContextSwitchTo(old);
}

struct read_row *read_set_get(EState *estate, ItemPointer handle)
{
    struct read_set *set = read_set_of(estate, false);
    int64 at = (int64)ItemPointerGetBlockNumberNoCheck(handle) * HANDLES_PER_BLOCK +
               ItemPointerGetOffsetNumberNoCheck(handle) - 1;

    if (at < 0 || at >= set->count) {
        elog(ERROR, "row to be modified was not read by this statement");
    }
    return &set->rows[at];
}
