/* Keeps an undo from removing the only copy of a file that is older than the undone changes.
 *
 * An undo deletes or overwrites what the selected changes have put at a key. If they brought the
 * file in from an outside key, it normally returns there. It cannot in five cases, and the inside
 * key then has a conflict:
 *
 * - Another file is at the outside key now.
 * - The user may not read the outside key.
 * - Several files came through that key. Only the first one returns. The log does not say where the
 *   others were before, so their modification time must tell whether they are new. A file that came
 *   by a later rename of that key is a conflict if it was last modified before the undo's time, and
 *   is not restored elsewhere.
 * - The file was renamed again, and both inside keys exist. A named snapshot alone does not say which
 *   of them has it now.
 * - The file came as a hard link, and its other names have been removed since.
 *
 * The log of the inode settles the last case. The file is from outside if the inode is older than
 * the undone changes, or if a first link created it from a key that is not inside. That log is read
 * only for inodes that the main log and the old records do not explain. */
#include "base/hlc.h"
#include "client/undo_plan/undo_plan.h"

static bool loses_last_link(const struct undo_record *record)
{
    const struct undo_record *inode = record->current.target;
    return inode && inode->internal.is_foreign && !inode->plan->references.has_lasting &&
           inode->internal.counter->internal.links <= inode->plan->references.leaving;
}

static uint64_t old_mtime_us(const struct undo_record *record)
{
    return undo_mtime_us(undo_is_link(&record->plan->restored->meta) && record->old.target
                             ? &record->old.target->plan->restored->meta
                             : &record->plan->restored->meta);
}

static uint64_t current_mtime_us(const struct undo_record *record)
{
    const struct undo_record *inode = record->current.target;
    return undo_mtime_us(undo_is_link(&record->current.meta) && inode ? &inode->current.meta
                                                                      : &record->current.meta);
}

static bool gets_old_value(const struct undo_record *record)
{
    return record->plan->write == UNDO_PUT || record->value.is_old;
}

static bool loses_arrival(const struct undo_plan *plan, const struct undo_record *record)
{
    const struct undo_record *from = record->rename.arrival.from, *origin = record->rename.origin;
    if (!from) {
        return record->rename.arrival.time != 0;
    }
    if (from->rename.may_be_temporary && !from->old.exists) {
        return false;
    }
    if (record->rename.arrival.time == from->rename.first_time) {
        bool returns_other = from->source.time == 0 && from->rename.moved_on_to == record &&
                             !span_equal(from->source.key, record->key);
        return from->old.exists && (returns_other || !gets_old_value(from));
    }
    uint64_t mtime_us = current_mtime_us(record);
    return mtime_us < hlc_to_us(undo_start(plan->options)) &&
           !(origin->old.exists && gets_old_value(origin) && old_mtime_us(origin) == mtime_us);
}

bool undo_loses_only_copy(const struct undo_plan *plan, const struct undo_record *record)
{
    if (record->role != UNDO_KEY || record->log.is_outside || !record->current.exists ||
        undo_is_marker(record) ||
        (record->plan->write != UNDO_DELETE && record->plan->write != UNDO_PUT)) {
        return false;
    }
    return loses_last_link(record) || (!record->value.is_old && loses_arrival(plan, record));
}
