/* file_estimate.c: the size of a file table's files, for the planner, and ANALYZE.
 *
 * The size comes from a stale listing of the first files. If there are more, it is scaled by the
 * estimated number of keys. ANALYZE reads all lines, because they can only be found from the start
 * of a file. The planner then takes the length of a line from relpages and reltuples. Without
 * ANALYZE, the planner assumes that a file whose name ends in .gz holds eight times its size in
 * text. */
#include "pgext/files/file_table.h"
#include "pgext/plan/estimate.h"
#include "pgext/table/file_option.h"
#include "pgext/files/file_rows.h"

#include <math.h>

#include "access/htup_details.h"
#include "miscadmin.h"
#include "utils/sampling.h"

enum { LISTED_KEYS_MAX = 2048, LISTING_TIMEOUT_MS = 500 };
/* Typical of logs and CSV. The true ratio is at the end of each file, which would cost a request. */
enum { GZIP_RATIO = 8 };

/* Returns the smallest range that contains the set, which must not be empty. */
static struct key_range range_around(const struct key_set *set)
{
    struct key_range range = { .is_sparse = false };
    const struct key_item *last;

    if (set->range_count > 0) {
        range.from = set->ranges[0].from;
        range.to = set->ranges[set->range_count - 1].to;
        return range;
    }
    last = &set->keys[set->key_count - 1];
    initStringInfo(&range.from);
    appendBinaryStringInfo(&range.from, set->keys[0].bytes, set->keys[0].size);
    initStringInfo(&range.to);
    appendBinaryStringInfo(&range.to, last->bytes, last->size);
    appendStringInfoChar(&range.to, '\0');
    return range;
}

static bool set_contains(const struct key_set *set, const char *key, int size)
{
    for (int i = 0; i < set->range_count; i++) {
        if (key_range_contains(&set->ranges[i], key, size)) {
            return true;
        }
    }
    return key_set_find(set, key, size) >= 0;
}

double file_estimate_bytes(const struct table *table, Oid user_id, const struct key_set *set)
{
    struct connection *connection = connection_get(table->server_id, user_id);
    struct cairn_scan_options options;
    struct cairn_scan *scan;
    struct cairn_entry entry;
    struct key_range range;
    volatile double bytes = 0;
    volatile int status = 0, listed = 0, found = 0, links = 0;
    double keys;

    if (set->range_count == 0 && set->key_count == 0) {
        return 0;
    }
    range = range_around(set);
    options = file_listing_options(&range);
    options.limit = LISTED_KEYS_MAX;
    options.consistency = CAIRN_STALE;
    options.timeout_ms = LISTING_TIMEOUT_MS;
    scan = connection_scan_open(connection, &options);
    connection->scans++;
    PG_TRY();
    {
        while ((status = connection_scan_next_quiet(connection, scan, &entry)) == 1) {
            listed++;
            if (set_contains(set, entry.key, (int)entry.key_size) &&
                file_is_in_table(table, entry.key, (int)entry.key_size, 0)) {
                bool is_link = entry.meta.attributes.form == CAIRN_NAME;
                int ratio = file_name_is_gzip(entry.key, (int)entry.key_size) ? GZIP_RATIO : 1;

                bytes += is_link ? 0 : (double)entry.meta.size * ratio;
                links += is_link;
                found++;
            }
        }
    }
    PG_FINALLY();
    {
        connection->scans--;
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
    connection_rethrow(connection, NULL);
    /* A hard link's own record has no size, so it counts as a file of average size. */
    if (links > 0 && bytes == 0) {
        return -1;
    }
    if (links > 0) {
        bytes = bytes / (found - links) * found;
    }
    if (status == 0 && listed < LISTED_KEYS_MAX) {
        return bytes;
    }
    if (found > 0 && set->range_count == 0) {
        return bytes / found * set->key_count;
    }
    return found > 0 && estimate_keys(table->server_id, user_id, &range, 0, &keys)
               ? bytes * Max(keys / listed, 1)
               : -1;
}

/* Reservoir sampling. Returns the index at which row number `seen` is kept, or -1. */
static int choose_place(ReservoirState reservoir, double seen, int wanted)
{
    double place =
        seen < wanted ? seen : floor((seen + 1) * sampler_random_fract(&reservoir->randstate));

    return place < wanted ? (int)place : -1;
}

static int acquire_rows(Relation relation, int elevel, HeapTuple *sample, int wanted,
                        double *total_rows, double *total_dead_rows)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw sample", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    const struct table *table = table_describe(relation);
    TupleTableSlot *slot = MakeSingleTupleTableSlot(RelationGetDescr(relation), &TTSOpsVirtual);
    struct file_source *source =
        file_source_new(table, connection_get(table->server_id, GetUserId()));
    struct file_pass pass = { .set = file_key_set(table, NULL, 0), .curcid = FirstCommandId };
    ReservoirStateData reservoir;
    struct file_rows *rows;
    List *columns = NIL;
    int64 seen = 0;

    for (int attnum = 1; attnum <= table->column_count; attnum++) {
        columns = lappend_int(columns, attnum);
    }
    rows = file_rows_new(table, source, RelationGetDescr(relation), columns);
    MemoryContextSwitchTo(old);
    reservoir_init_selection_state(&reservoir, wanted);
    file_rows_start(rows, &pass);
    for (; file_rows_next(rows, slot); seen++) {
        int place = choose_place(&reservoir, (double)seen, wanted);

        if (place >= 0 && seen >= wanted) {
            heap_freetuple(sample[place]);
        }
        if (place >= 0) {
            sample[place] = ExecCopySlotHeapTuple(slot);
        }
    }
    file_rows_warn(rows);
    ereport(elevel,
            (errmsg("\"%s\": read " INT64_FORMAT " rows from " UINT64_FORMAT
                    " files; %d rows in sample",
                    table->name, seen, file_source_counts(source)->files, (int)Min(seen, wanted))));
    ExecDropSingleTupleTableSlot(slot);
    MemoryContextDelete(context);
    *total_rows = (double)seen;
    *total_dead_rows = 0;
    return (int)Min(seen, wanted);
}

bool file_analyze(Relation relation, AcquireSampleRowsFunc *func, BlockNumber *total_pages)
{
    const struct table *table = table_describe(relation);
    struct key_set set = file_key_set(table, NULL, 0);
    double pages = rint(file_estimate_bytes(table, relation->rd_rel->relowner, &set) / BLCKSZ);

    *total_pages = (BlockNumber)Max(Min(pages, MaxBlockNumber), 1);
    *func = acquire_rows;
    return true;
}
