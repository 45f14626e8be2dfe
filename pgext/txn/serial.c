/* serial.c: the reads of a SERIALIZABLE transaction, which its COMMIT checks.
 *
 * A key is recorded with its version. A range is recorded by its bounds alone, because the
 * transaction's snapshot still shows its contents at COMMIT. So a scan costs nothing extra unless
 * the transaction writes.
 *
 * I1: The conditions cover at least what was read. They may cover more, which can only cause a
 *     needless conflict: bounds that are too long are widened, and so are too many ranges.
 * I2: Everything is in one memory context, a child of TopTransactionContext. Its callback frees the
 *     objects of the client library.
 *
 * COMMIT reads each range's metadata twice: for the condition, and to find hard links. Ranges
 * beyond the cluster's limit of 256 are merged with their closest neighbors. */
#include "pgext/cairn_fdw.h"
#include "pgext/txn/serial.h"
#include "pgext/row/segment.h"
#include "pgext/txn/write_buffer.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"

enum { RANGES_MAX = 256 }; /* of one transaction; see cairn.h */

struct serial_reads {
    MemoryContext context;
    MemoryContextCallback callback;
    HTAB *keys;   /* struct serial_key */
    List *ranges; /* struct serial_range * */
    struct range_conditions conditions;
};

struct serial_key {
    struct key_item key; /* hash key, must be first */
    uint64 version;      /* 0 if the key was absent */
};

struct serial_range {
    struct key_item from, to; /* to.size is 0 if there is no upper bound */
    struct key_item last;     /* the last key that the scan has seen; size 0 if none */
    int last_capacity;
    bool is_reverse, is_finished;
};

/* The transaction's commands before this one have at most locked rows. */
static CommandId first_writing_command = FirstCommandId;

/* --- Telling writers from readers */

void serial_statement_start(const QueryDesc *query)
{
    if (query->operation == CMD_SELECT && !query->plannedstmt->hasModifyingCTE &&
        query->plannedstmt->rowMarks != NIL &&
        query->estate->es_output_cid == first_writing_command) {
        first_writing_command++;
    }
}

void serial_transaction_end(void)
{
    first_writing_command = FirstCommandId;
}

/* Every statement that writes uses up a command id, also for the tables of other wrappers. So does
 * a SELECT with a locking clause. This does not count the current command. */
static bool has_written(void)
{
    return GetCurrentCommandId(false) > first_writing_command;
}

/* --- Recording */

static uint32 hash_item(const void *key, Size size)
{
    const struct key_item *item = key;

    return hash_bytes((const unsigned char *)item->bytes, item->size);
}

static int compare_items(const void *a, const void *b, Size size)
{
    const struct key_item *left = a, *right = b;

    return key_compare(left->bytes, left->size, right->bytes, right->size);
}

static void free_conditions(void *arg)
{
    struct range_conditions *conditions = arg;

    for (size_t i = 0; i < conditions->count; i++) {
        cairn_range_free(conditions->items[i]);
    }
}

/* A function can make the transaction READ ONLY in a subtransaction, or after it has written. */
static bool is_recorded(void)
{
    return IsolationIsSerializable() && (!XactReadOnly || IsSubTransaction() || has_written());
}

static struct serial_reads *reads_of(struct connection *connection)
{
    struct serial_reads *reads = connection->reads;

    if (reads == NULL) {
        MemoryContext context =
            AllocSetContextCreate(TopTransactionContext, "cairn_fdw reads", ALLOCSET_DEFAULT_SIZES);
        HASHCTL control = { .keysize = sizeof(struct key_item),
                            .entrysize = sizeof(struct serial_key),
                            .hash = hash_item,
                            .match = compare_items,
                            .hcxt = context };

        reads = MemoryContextAllocZero(context, sizeof *reads);
        reads->context = context;
        reads->keys = hash_create("cairn_fdw keys read", 16, &control,
                                  HASH_ELEM | HASH_FUNCTION | HASH_COMPARE | HASH_CONTEXT);
        reads->callback =
            (MemoryContextCallback){ .func = free_conditions, .arg = &reads->conditions };
        MemoryContextRegisterResetCallback(context, &reads->callback);
        connection->reads = reads;
    }
    return reads;
}

static struct key_item copy_item(MemoryContext context, const char *bytes, int size)
{
    struct key_item item = { .bytes = MemoryContextAlloc(context, size + 1), .size = size };

    if (size > 0) {
        memcpy(item.bytes, bytes, size);
    }
    return item;
}

void serial_note_key(struct connection *connection, const struct cairn_request *request,
                     const struct cairn_result *result)
{
    struct key_item key = { .bytes = (char *)request->key, .size = (int)request->key_size };
    struct serial_reads *reads;
    struct serial_key *entry;

    if (!is_recorded() || (result->status != 0 && result->status != CAIRN_NOT_FOUND)) {
        return;
    }
    reads = reads_of(connection);
    if (hash_search(reads->keys, &key, HASH_FIND, NULL) == NULL) {
        key = copy_item(reads->context, key.bytes, key.size);
        entry = hash_search(reads->keys, &key, HASH_ENTER, NULL);
        entry->version = result->status == 0 ? result->meta.version : 0;
    }
}

struct serial_range *serial_note_range(struct connection *connection, const struct key_range *range,
                                       bool is_reverse)
{
    struct serial_reads *reads;
    struct serial_range *noted;
    MemoryContext old;

    if (!is_recorded()) {
        return NULL;
    }
    reads = reads_of(connection);
    old = MemoryContextSwitchTo(reads->context);
    noted = palloc0(sizeof *noted);
    noted->from = copy_item(reads->context, range->from.data, range->from.len);
    noted->to = copy_item(reads->context, range->to.data, range->to.len);
    noted->last = copy_item(reads->context, NULL, 0);
    noted->is_reverse = is_reverse;
    reads->ranges = lappend(reads->ranges, noted);
    MemoryContextSwitchTo(old);
    return noted;
}

void serial_range_reach(struct serial_range *range, const struct cairn_entry *entry)
{
    int size = (int)entry->key_size;

    if (range == NULL) {
        return;
    }
    if (size > range->last_capacity) {
        range->last.bytes = repalloc(range->last.bytes, (Size)size * 2 + 1);
        range->last_capacity = size * 2;
    }
    memcpy(range->last.bytes, entry->key, size);
    range->last.size = size;
}

void serial_range_finish(struct serial_range *range)
{
    if (range != NULL) {
        range->is_finished = true;
    }
}

bool serial_has_read(const struct connection *connection, const char *key, int size)
{
    struct key_item item = { .bytes = (char *)key, .size = size };
    ListCell *cell;

    if (connection->reads == NULL) {
        return false;
    }
    foreach (cell, connection->reads->ranges) {
        const struct serial_range *range = lfirst(cell);

        if (compare_items(&range->from, &item, 0) <= 0 &&
            (range->to.size == 0 || compare_items(&item, &range->to, 0) < 0)) {
            return true;
        }
    }
    return hash_search(connection->reads->keys, &item, HASH_FIND, NULL) != NULL;
}

/* --- Choosing the ranges to check */

/* Narrows the range to what its scan has covered. Returns false if that is nothing. */
static bool narrow(struct serial_range *range)
{
    if (!range->is_finished && range->last.size == 0) {
        return false;
    }
    if (!range->is_finished && range->is_reverse) {
        range->from = range->last;
    } else if (!range->is_finished) {
        range->to = range->last;
        range->to.bytes[range->to.size++] = '\0';
    }
    range->from.size = Min(range->from.size, CAIRN_KEY_BYTES_MAX);
    if (range->to.size > CAIRN_KEY_BYTES_MAX) {
        range->to.size = prefix_successor(range->to.bytes, CAIRN_KEY_BYTES_MAX);
    }
    return range->to.size == 0 || compare_items(&range->from, &range->to, 0) < 0;
}

static int compare_starts(const ListCell *a, const ListCell *b)
{
    const struct serial_range *left = lfirst(a), *right = lfirst(b);

    return compare_items(&left->from, &right->from, 0);
}

/* Returns the length of the prefix that all keys between two sorted ranges share, which is large
 * if the gap is small. Returns INT_MAX if there is no gap. */
static int closeness(const struct serial_range *before, const struct serial_range *after)
{
    int length = 0;

    if (before->to.size == 0 || compare_items(&before->to, &after->from, 0) >= 0) {
        return INT_MAX;
    }
    while (length < Min(before->to.size, after->from.size) &&
           before->to.bytes[length] == after->from.bytes[length]) {
        length++;
    }
    return length;
}

/* Unites sorted neighbors that are at least this close, until only `wanted` ranges are left.
 * Returns a new list. */
static List *unite(List *ranges, int closeness_min, int wanted)
{
    int count = list_length(ranges);
    List *united = NIL;
    ListCell *cell;

    foreach (cell, ranges) {
        struct serial_range *range = lfirst(cell), *before = united != NIL ? llast(united) : NULL;

        if (before == NULL || count <= wanted || closeness(before, range) < closeness_min) {
            united = lappend(united, range);
            continue;
        }
        CHECK(compare_items(&before->from, &range->from, 0) <= 0); /* I1: it covers both */
        count--;
        if (before->to.size != 0 &&
            (range->to.size == 0 || compare_items(&before->to, &range->to, 0) < 0)) {
            before->to = range->to;
        }
    }
    list_free(ranges);
    return united;
}

/* Returns sorted, disjoint ranges that cover what was read, at most RANGES_MAX. */
static List *choose_ranges(List *noted)
{
    List *ranges = NIL;
    ListCell *cell;

    foreach (cell, noted) {
        if (narrow(lfirst(cell))) {
            ranges = lappend(ranges, lfirst(cell));
        }
    }
    list_sort(ranges, compare_starts);
    ranges = unite(ranges, INT_MAX, 1);
    while (list_length(ranges) > RANGES_MAX) {
        int closest = 0;

        for (int i = 1; i < list_length(ranges); i++) {
            closest = Max(closest, closeness(list_nth(ranges, i - 1), list_nth(ranges, i)));
        }
        ranges = unite(ranges, closest, RANGES_MAX);
    }
    return ranges;
}

/* --- The commit */

bool serial_must_check(const struct connection *connection)
{
    if (connection->reads == NULL) {
        return false;
    }
    CommandCounterIncrement();
    return has_written() || TransactionIdIsValid(GetTopTransactionIdIfAny());
}

void serial_refuse_ranges(struct connection *connection, int status)
{
    if (connection->pending != NULL || status != CAIRN_LIMIT) {
        connection_raise(connection, status, NULL);
    }
    ereport(ERROR,
            (errcode(ERRCODE_PROGRAM_LIMIT_EXCEEDED),
             errmsg("cannot commit a SERIALIZABLE transaction that has scanned server \"%s\"",
                    connection->server_name),
             errdetail("The transaction is too large to be checked: %s. Nothing was applied.",
                       cairn_last_error(connection->handle)),
             errhint("Select the rows by key, scan fewer rows, or use REPEATABLE READ.")));
}

/* A range condition covers a hard link, but not the inode that holds its value. A condition on the
 * link's key does. */
static void lock_link(struct connection *connection, const struct cairn_entry *entry)
{
    struct cairn_request request = { .verb = CAIRN_GET_META,
                                     .key = entry->key,
                                     .key_size = entry->key_size,
                                     .consistency = CAIRN_SNAPSHOT,
                                     .snapshot = connection->snapshot };
    struct cairn_result result;
    int status = connection_call(connection, &request, &result);
    uint64 version = status == 0 ? result.meta.version : 0;

    cairn_result_free(&result);
    write_buffer_lock(connection, entry->key, (int)entry->key_size, version);
}

static void lock_links(struct connection *connection, const struct cairn_scan_options *options)
{
    struct cairn_scan *scan = connection_scan_open(connection, options);
    struct cairn_entry entry;

    PG_TRY();
    {
        while (connection_scan_next(connection, scan, &entry) == 1) {
            if (entry.meta.attributes.form == CAIRN_NAME) {
                lock_link(connection, &entry);
            }
        }
    }
    PG_FINALLY();
    {
        connection_scan_close(connection, scan);
    }
    PG_END_TRY();
}

static void add_condition(struct connection *connection, const struct serial_range *range)
{
    struct range_conditions *conditions = &connection->reads->conditions;
    struct cairn_scan_options options = { .from = range->from.bytes,
                                          .from_size = range->from.size,
                                          .to = range->to.bytes,
                                          .to_size = range->to.size,
                                          .meta_only = true,
                                          .references = true,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = connection->snapshot };
    int status = connection_range_read(connection, &options, &conditions->items[conditions->count]);

    if (status != 0) {
        serial_refuse_ranges(connection, status);
    }
    conditions->count++;
    lock_links(connection, &options);
}

void serial_collect(struct connection *connection, void *arg)
{
    struct serial_reads *reads = connection->reads;
    struct serial_key *entry;
    HASH_SEQ_STATUS walk;
    MemoryContext old;
    ListCell *cell;
    List *ranges;

    if (!serial_must_check(connection)) {
        return;
    }
    write_buffer_get(connection);
    hash_seq_init(&walk, reads->keys);
    while ((entry = hash_seq_search(&walk)) != NULL) {
        write_buffer_lock(connection, entry->key.bytes, entry->key.size, entry->version);
    }
    old = MemoryContextSwitchTo(reads->context);
    ranges = choose_ranges(reads->ranges);
    reads->conditions.items = palloc(sizeof(struct cairn_range *) * list_length(ranges));
    MemoryContextSwitchTo(old);
    foreach (cell, ranges) {
        add_condition(connection, lfirst(cell));
    }
}

struct range_conditions serial_ranges(const struct connection *connection)
{
    return connection->reads != NULL ? connection->reads->conditions
                                     : (struct range_conditions){ 0 };
}

void serial_forget(struct connection *connection, void *arg)
{
    if (connection->reads != NULL) {
        MemoryContextDelete(connection->reads->context);
        connection->reads = NULL;
    }
}
