/* Protects the outside keys of renames. Users move files out of a directory to save them before
 * they undo it, and an outside key may have no history from which to get its value back.
 *
 * An outside key is therefore deleted or overwritten only if its file *returns*: the undo writes
 * the same value and attributes to the inside key where the file was at first (its origin), and an
 * undo of this undo could move it out again. Every other outside key that exists is *kept*, and so
 * are its inode and its extended attributes.
 *
 * The undo declares the return of a file as a rename, which is how its own undo finds the outside
 * key. It cannot do that for a directory marker, because that note needs a range condition. So the
 * rename of a marker is inferred from those of the files below it (undo_trace_markers). */
#include "client/history/undo_private.h"

static bool is_outside_key(const struct undo_record *record)
{
    return record->role == UNDO_KEY && record->is_outside && record->has_current;
}

/* --- Which files return */

/* A change of a linked inode is among the changes of a transaction, so its undo may write that. */
static bool has_changed_target(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *target = record->current_target;
    return target && (target->role != UNDO_INODE || undo->options.commit.time == 0) &&
           undo_would_change(target);
}

static bool is_restored_at_origin(const struct undo *undo, const struct undo_record *record)
{
    const struct undo_record *origin = record->origin;
    if (!record->has_origin_value || origin->write != UNDO_PUT || origin->is_returned_to) {
        return false;
    }
    struct undo_record pair = *origin;
    pair.has_current = true;
    pair.current = record->current;
    pair.current_target = record->current_target;
    return !undo_attributes_differ(&pair, !undo_is_marker(record)) &&
           !has_changed_target(undo, record);
}

/* Whether the record and its origin have swapped their files, and the inside one is unchanged. */
static bool is_exchanged(const struct undo_record *record)
{
    const struct undo_record *origin = record->origin;
    return origin->origin == record && origin->has_current &&
           span_equal(record->source, origin->key) &&
           record->old.version == origin->current.version;
}

static void note_return_below_ancestors(struct undo *undo, struct span key)
{
    for (key = undo_parent(key); key.size > 0; key = undo_parent(key)) {
        struct undo_record *marker = undo_find(undo, key);
        if (!marker || !marker->is_outside || marker->is_traceable) {
            return;
        }
        marker->is_traceable = true;
    }
}

/* Whether a returning file has entered or left a directory that has moved too. The inference of
 * that directory's rename would then pair the wrong markers. */
static bool is_stray(const struct undo *undo, const struct undo_record *file)
{
    const struct undo_record *outside = undo_find(undo, undo_parent(file->key));
    const struct undo_record *inside = undo_find(undo, undo_parent(file->origin->key));
    return outside && outside->origin ? outside->origin != inside : inside && !inside->has_current;
}

/* Whether an undo of this undo could bring the record back. */
static bool is_reversible(const struct undo *undo, struct undo_record *record)
{
    if (!record->lacks_history) {
        return true;
    }
    if (!undo_is_marker(record)) {
        return record->write == UNDO_DELETE || (record->write == UNDO_PUT && is_exchanged(record));
    }
    const struct undo_record *parent = undo_find(undo, undo_parent(record->key));
    record->is_traceable |= parent && parent->is_traceable && parent->write == UNDO_DELETE;
    return record->write == UNDO_DELETE && record->is_traceable && !record->origin->has_current &&
           !undo->plan.has_stray_file;
}

static void judge_outside(struct undo *undo, struct undo_record *record)
{
    if (record->write != UNDO_NOTHING && is_restored_at_origin(undo, record) &&
        is_reversible(undo, record)) {
        record->origin->is_returned_to = true;
        undo->plan.has_stray_file |= !undo_is_marker(record) && is_stray(undo, record);
        note_return_below_ancestors(undo, record->key);
        return;
    }
    bool preserves_target = has_changed_target(undo, record);
    record->is_kept = record->write != UNDO_NOTHING || preserves_target;
    record->write = UNDO_NOTHING;
    if (preserves_target) {
        undo_preserve(record->current_target);
    }
}

void undo_keep_outside(struct undo *undo)
{
    /* Files come first, because the markers above them depend on them. */
    for (int markers = 0; markers < 2; markers++) {
        for (size_t i = 0; i < undo->plan.count; i++) {
            struct undo_record *record = undo->plan.records[i];
            if (is_outside_key(record) && undo_is_marker(record) == (markers == 1)) {
                judge_outside(undo, record);
            }
        }
    }
}

/* --- The markers that an earlier undo has moved */

/* If the transaction at `time` created the marker `inside`, takes it to have come from `outside`.
 * That key is only created if it is absent, so a wrong guess cannot lose anything or conflict. */
static int trace_marker(struct undo *undo, struct span inside, struct span outside, uint64_t time)
{
    struct undo_record *marker = undo_find(undo, inside), *origin;
    if (!marker || marker->created_time != time || marker->origin || undo_find(undo, outside)) {
        return 0;
    }
    int status = undo_add(undo, outside, &origin);
    if (status == 0) {
        origin->is_needed = origin->is_as_needed = true;
        origin->time = origin->needed_time = time - 1;
        origin->moved_to = marker;
        origin->moved_time = time;
        marker->origin = origin;
    }
    return status;
}

static struct span suffix_of(struct span key, size_t from)
{
    return span_of(key.data + from, key.size - from);
}

/* Pairs the directories above both keys of a file's rename, up to the first with another name. */
static int trace_ancestors(struct undo *undo, const struct undo_record *file)
{
    struct span inside = undo_parent(file->moved_to->key), outside = undo_parent(file->key);
    while (inside.size > 0 && outside.size > 0) {
        int status = trace_marker(undo, inside, outside, file->moved_time);
        struct span above_inside = undo_parent(inside), above_outside = undo_parent(outside);
        if (status != 0 || !span_equal(suffix_of(inside, above_inside.size),
                                       suffix_of(outside, above_outside.size))) {
            return status;
        }
        inside = above_inside;
        outside = above_outside;
    }
    return 0;
}

/* A directory without files has moved together with the nearest traced one above it. */
static int trace_empty_directory(struct undo *undo, const struct undo_record *marker)
{
    for (struct span key = undo_parent(marker->key); key.size > 0; key = undo_parent(key)) {
        const struct undo_record *above = undo_find(undo, key);
        if (!above || !above->origin || !undo_is_traced(above->origin)) {
            continue;
        }
        struct span base = above->origin->key, rest = suffix_of(marker->key, key.size);
        uint8_t room[2 * LIMIT_KEY_BYTES];
        memcpy(room, base.data, base.size);
        memcpy(room + base.size, rest.data, rest.size);
        return base.size + rest.size > LIMIT_KEY_BYTES
                   ? 0
                   : trace_marker(undo, marker->key, span_of(room, base.size + rest.size),
                                  above->created_time);
    }
    return 0;
}

int undo_trace_markers(struct undo *undo)
{
    size_t count = undo->plan.count;
    int status = 0;
    for (size_t i = 0; i < count && status == 0; i++) {
        const struct undo_record *record = undo->plan.records[i];
        status = record->is_outside && record->moved_to ? trace_ancestors(undo, record) : 0;
    }
    bool has_traced = undo->plan.count > count;
    for (size_t i = 0; has_traced && i < count && status == 0; i++) {
        const struct undo_record *record = undo->plan.records[i];
        status =
            undo_is_marker(record) && !record->origin ? trace_empty_directory(undo, record) : 0;
    }
    return status;
}
