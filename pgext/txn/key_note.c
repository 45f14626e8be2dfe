/* key_note.c: see key_note.h.
 *
 * I1: Every transaction that takes a row from its key has a note that covers that key. */
#include "pgext/txn/key_note.h"
#include "pgext/cluster/connection.h"
#include "pgext/cluster/lookups.h"
#include "pgext/row/segment.h"

#include "utils/memutils.h"
#include "utils/timestamp.h"

#include "client/txn/key_notes.h"

enum { BATCH_KEYS = 1024 };

/* A partition's newest range note. */
struct open_range {
    struct cairn_move *note;
    Oid relid;
};

/* --- Writing */

static struct cairn_move *note_new(uint64 id, const struct write_key *from,
                                   const struct write_key *to)
{
    struct cairn_move *note = palloc(sizeof *note);

    *note = (struct cairn_move){
        .id = id, .from = from->bytes, .from_size = from->size, .to = to->bytes, .to_size = to->size
    };
    return note;
}

static int compare_origins(const ListCell *a, const ListCell *b)
{
    const struct write_key *left = ((const struct write *)lfirst(a))->origin;
    const struct write_key *right = ((const struct write *)lfirst(b))->origin;

    return key_compare(left->bytes, left->size, right->bytes, right->size);
}

/* Returns a note for each table in each partition. */
static List *note_ranges(struct connection *connection, List *arrivals)
{
    struct open_range *ranges;
    List *notes = NIL;
    ListCell *cell;
    size_t count;

    cairn_row_partition(connection->handle, "/", 1, &count);
    ranges = palloc0(sizeof *ranges * count);
    list_sort(arrivals, compare_origins);
    foreach (cell, arrivals) {
        const struct write *arrival = lfirst(cell);
        const struct write_key *origin = arrival->origin;
        struct open_range *range =
            &ranges[cairn_row_partition(connection->handle, origin->bytes, origin->size, &count)];

        if (range->note == NULL || range->relid != arrival->relid) {
            range->note = note_new(CAIRN_RANGE_NOTE, origin, origin);
            range->relid = arrival->relid;
            notes = lappend(notes, range->note);
        }
        range->note->to = origin->bytes;
        range->note->to_size = origin->size;
    }
    return notes;
}

static List *note_moves(struct connection *connection)
{
    List *arrivals = NIL, *notes = NIL;
    ListCell *cell;

    for (struct write_key *key = write_buffer_first(connection->buffer); key != NULL;
         key = key->next[0]) {
        if (key->newest != NULL && write_is_moved(key->newest)) {
            arrivals = lappend(arrivals, key->newest);
        }
    }
    if (list_length(arrivals) > KEY_NOTES_MAX) {
        return note_ranges(connection, arrivals);
    }
    foreach (cell, arrivals) {
        const struct write *arrival = lfirst(cell);

        notes = lappend(notes, note_new(CAIRN_KEY_NOTE, arrival->origin, arrival->key));
    }
    return notes;
}

void key_note_list(struct connection *connection, struct cairn_transaction *transaction,
                   MemoryContext context)
{
    struct cairn_move *moves;
    MemoryContext old;
    ListCell *cell;
    List *notes;

    if (!write_buffer_has_moves(connection->buffer)) {
        return;
    }
    old = MemoryContextSwitchTo(context);
    notes = note_moves(connection);
    moves = palloc(sizeof *moves * (transaction->move_count + list_length(notes)));
    for (size_t i = 0; i < transaction->move_count; i++) {
        moves[i] = transaction->moves[i];
    }
    foreach (cell, notes) {
        moves[transaction->move_count++] = *(struct cairn_move *)lfirst(cell);
    }
    transaction->moves = moves;
    MemoryContextSwitchTo(old);
}

/* --- Reading */

/* A result is CAIRN_DENIED if the user may not read the new key. */
static const struct cairn_result *ask(struct connection *connection,
                                      const struct cairn_snapshot *snapshot,
                                      const struct key_trace *traces, int count)
{
    struct lookups *notes = lookups_new(count);

    for (int i = 0; i < count; i++) {
        notes->requests[notes->count++] = (struct cairn_request){
            .verb = CAIRN_FOLLOW,
            .key = traces[i].key.bytes,
            .key_size = traces[i].key.size,
            .id = CAIRN_KEY_NOTE,
            .ancestors = (const uint64_t *)&traces[i].time,
            .ancestor_count = 1,
            .consistency = snapshot != NULL ? CAIRN_SNAPSHOT : CAIRN_LINEARIZABLE,
            .snapshot = snapshot,
        };
    }
    connection_call_many(connection, notes->requests, count, notes->results, true);
    connection_rethrow(connection, NULL);
    for (int i = 0; i < count; i++) {
        int status = notes->results[i].status;

        if (status != 0 && status != CAIRN_NOT_FOUND && status != CAIRN_DENIED) {
            connection_raise(connection, status, NULL);
        }
    }
    return notes->results;
}

static uint64 time_of(const struct cairn_result *note)
{
    uint64 time = 0;

    if (note->status == 0 && note->meta.version == 1) {
        memcpy(&time, (const char *)note->value + note->value_size, sizeof time);
    }
    return time;
}

void key_note_follow(struct connection *connection, struct key_trace *traces, int count)
{
    const struct cairn_result *notes = ask(connection, NULL, traces, count);

    for (int i = 0; i < count; i++) {
        if (notes[i].status == 0 && notes[i].meta.id == CAIRN_KEY_NOTE) {
            traces[i].key = (struct key_item){ (char *)notes[i].value, (int)notes[i].value_size };
            traces[i].time = time_of(&notes[i]);
            traces[i].fate = KEY_MOVED;
        } else {
            traces[i].fate = notes[i].status == CAIRN_NOT_FOUND ? KEY_STAYED : KEY_UNKNOWN;
        }
    }
}

/* Most keys have never had a note. They need one round trip, and no snapshot. */
void key_note_find(struct connection *connection, const struct cairn_snapshot *snapshot,
                   TimestampTz began_at, struct key_trace *traces, int count)
{
    uint64 began = cairn_key_note_time(began_at - time_t_to_timestamptz(0));
    const struct cairn_result *results;
    bool has_notes = false;

    for (int i = 0; i < count; i++) {
        traces[i].time = snapshot != NULL ? 0 : began;
        traces[i].fate = KEY_STAYED;
    }
    if (snapshot != NULL) {
        results = ask(connection, NULL, traces, count);
        for (int i = 0; i < count; i++) {
            has_notes |= results[i].status != CAIRN_NOT_FOUND;
        }
        if (!has_notes) {
            return;
        }
        results = ask(connection, snapshot, traces, count);
        for (int i = 0; i < count; i++) {
            traces[i].time = time_of(&results[i]);
        }
    }
    key_note_follow(connection, traces, count);
}

bool key_note_any(struct connection *connection, const struct cairn_snapshot *snapshot,
                  TimestampTz began_at, const List *keys)
{
    MemoryContext context =
        AllocSetContextCreate(CurrentMemoryContext, "cairn_fdw key notes", ALLOCSET_DEFAULT_SIZES);
    MemoryContext old = MemoryContextSwitchTo(context);
    int total = list_length(keys);
    bool has_moved = false;

    for (int first = 0; first < total && !has_moved; first += BATCH_KEYS) {
        int count = Min(total - first, BATCH_KEYS);
        struct key_trace *traces = palloc(sizeof *traces * count);

        for (int i = 0; i < count; i++) {
            const struct write_key *key = list_nth(keys, first + i);

            traces[i].key = (struct key_item){ key->bytes, key->size };
        }
        key_note_find(connection, snapshot, began_at, traces, count);
        for (int i = 0; i < count; i++) {
            has_moved |= traces[i].fate != KEY_STAYED;
        }
        MemoryContextReset(context);
    }
    MemoryContextSwitchTo(old);
    MemoryContextDelete(context);
    return has_moved;
}
