/* Protects the outside keys of renames. Users move files out of a directory to save them before
 * they undo it, and an outside key may have no history from which to get its value back.
 *
 * An outside key is therefore deleted or overwritten only if its file *returns*: the undo writes
 * the same value and attributes to the inside key where the file was at first (its origin), and an
 * undo of this undo could move it out again. The exception is a key that the undone transaction,
 * itself an undo, has created from a record in the history, and that is unchanged. It is
 * *discarded*. Every other outside key that exists is *kept*, and so are its inode and its extended
 * attributes.
 *
 * A file returns only if no other outside key returns to the same origin. The time of a directory
 * is not compared. An undo of the undo can bring back any key with history. Without history, it can
 * bring back a key that is deleted, and reverse an exchange of two unchanged files.
 *
 * A key is kept even when conflicts are overwritten. If the undo would change its inode or
 * attribute list, it detaches that record (undo_reuse.c), and the inside keys get a copy. The
 * exception is an inode that the undone transaction itself has changed.
 *
 * The undo declares the return of a file as a rename, which is how its own undo finds the outside
 * key. Where a rename says too little, it leaves a receipt (undo_receipt.c).
 *
 * The other key of a rename is *outside* if the undo's log has no entry for it: it is not under the
 * prefix, it has no history, or a rule excludes it. If it has no history:
 *
 *   - It counts as unchanged if its record has the rename's time, or is absent after the file left
 *     it.
 *   - If the file came from it, it gets the record that the new key had just after the rename. A
 *     named snapshot does not keep that. It then gets the new key's present record or, if there is
 *     none, that of the last key to which the log shows the file moving on.
 *
 * A later change of an outside key is a conflict even without `by`. If the key is merely gone, an
 * undo of everyone's changes restores the file. A change of an excluded key is never a conflict,
 * because editors write and delete their backup files all the time.
 *
 * Editors save a file by renaming a temporary file over it. An undo of everyone's changes therefore
 * leaves the outside key deleted if it replaced a file in its own directory, and is known to have
 * been absent at the undo's time. That is never known of an excluded key. Its modification time is
 * no proof, because an old file may have been edited just before the rename. */
#include "client/undo_plan/undo_plan.h"

static bool is_outside_key(const struct undo_record *record)
{
    return record->role == UNDO_KEY && record->log.is_outside && record->current.exists;
}

/* A change of a linked inode is among the changes of a transaction, so its undo may write that. */
static bool has_changed_target(const struct undo_plan *plan, const struct undo_record *record)
{
    const struct undo_record *target = record->current.target;
    return target && (target->role != UNDO_INODE || plan->options->commit.time == 0) &&
           undo_would_change(target);
}

static bool is_restored_at_origin(const struct undo_plan *plan, const struct undo_record *record)
{
    const struct undo_record *origin = record->rename.origin;
    if (!record->value.is_from_origin || origin->plan->write != UNDO_PUT ||
        origin->plan->is_returned_to) {
        return false;
    }
    struct undo_record pair = *origin;
    pair.current = record->current;
    return !undo_attributes_differ(&pair, &origin->old.meta, !undo_is_marker(record)) &&
           !has_changed_target(plan, record);
}

/* Whether the record and its origin have swapped their files, and the inside one is unchanged. */
static bool is_exchanged(const struct undo_record *record)
{
    const struct undo_record *origin = record->rename.origin;
    return origin->rename.origin == record && origin->current.exists &&
           span_equal(record->source.key, origin->key) &&
           record->old.meta.version == origin->current.meta.version;
}

/* Whether an undo of this undo could bring the record back. */
static bool is_reversible(const struct undo_record *record)
{
    if (!record->source.lacks_history) {
        return true;
    }
    if (undo_is_marker(record)) {
        return record->plan->write == UNDO_DELETE && undo_fits_receipt(record->key);
    }
    return record->plan->write == UNDO_DELETE ||
           (record->plan->write == UNDO_PUT && is_exchanged(record));
}

static bool may_discard(const struct undo_record *record)
{
    if (!record->receipt.exists || record->log.is_deleted || record->plan->write != UNDO_DELETE ||
        !undo_is_as_left(record)) {
        return false;
    }
    for (record = record->current.target; record; record = record->current.target) {
        if (record->plan->conflict.exists || undo_is_detached(record)) {
            return false;
        }
    }
    return true;
}

static void judge_outside(struct undo_plan *plan, const struct undo_record *record)
{
    if (record->plan->write != UNDO_NOTHING && is_restored_at_origin(plan, record) &&
        is_reversible(record)) {
        record->rename.origin->plan->is_returned_to = true;
        /* It is as the transaction left it, whatever has happened to it in between. */
        record->plan->conflict.exists &=
            plan->options->commit.time == 0 || !record->source.lacks_history;
        return;
    }
    if (may_discard(record)) {
        record->plan->is_discarded = true;
        return;
    }
    bool preserves_target = has_changed_target(plan, record);
    record->plan->is_kept = record->plan->write != UNDO_NOTHING || preserves_target;
    record->plan->write = UNDO_NOTHING;
    if (preserves_target) {
        undo_preserve(record->current.target);
    }
}

void undo_keep_outside(struct undo_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        if (is_outside_key(plan->records[i])) {
            judge_outside(plan, plan->records[i]);
        }
    }
}

/* The rename of a directory is not declared, because that note needs a range condition. */
const struct undo_record *undo_destination(const struct undo_record *record)
{
    const struct undo_record *to = record->rename.origin;
    if (!to || to == record || to->plan->write != UNDO_PUT || record->plan->write == UNDO_NOTHING ||
        record->log.is_outside == to->log.is_outside || record->plan->is_discarded ||
        key_is_directory(record->key) || key_is_directory(to->key)) {
        return NULL;
    }
    bool is_exchange = to->rename.origin == record && record->plan->write == UNDO_PUT &&
                       record->current.exists && to->current.exists;
    return record->plan->write == UNDO_DELETE || is_exchange ? to : NULL;
}
