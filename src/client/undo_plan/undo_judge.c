/* Decides what an undo writes to each record, and which records have conflicts.
 *
 *   facts                                              write
 *   no selected change, or the user may not read it    none
 *   it is a lock now; the past has no locks            none
 *   a sequence that has advanced (undo_compare.c)      none
 *   absent or expired then, and present now            delete
 *   absent now, or with another value                  put
 *   only its attributes differ                         setattr; a put where that cannot set them
 *   an inode that was or is absent                     none, until undo_complete.c counts its links
 *
 * A key is restored to its state before its first selected change. It has a conflict if another
 * change follows that one. Records that must stay consistent form a *group*: both keys of a rename,
 * and a file with its changed inode or attribute list. A conflict of one member is a conflict of
 * the group, so skipping never loses or duplicates a renamed file. A group that needs no write has
 * no conflict. If conflicts are skipped, a key whose old value was purged counts as a conflict.
 * Otherwise it makes the undo fail.
 *
 * An expiry is nobody's change. A change of a marker's attributes conflicts only if the undo would
 * change the marker's mode or owner, because every mount that adds a file sets its directory's
 * time. For the same reason, an undo with `by` or `commit` restores those times only in its first
 * attempt. */
#include "client/undo_plan/undo_plan.h"

/* Every mount that saves a file sets the time of its directory. That time is not worth a conflict,
 * or another attempt beside an author whose changes stay. */
static bool restores_time(const struct undo_plan *plan, const struct undo_record *record)
{
    return !undo_is_marker(record) || !(record->is_touched || record->is_busy ||
                                        (plan->is_retry && undo_is_selective(plan->options)));
}

/* Returns the write that undoes the record's selected changes. The existence of an inode follows
 * from its links alone. */
static enum undo_write choose_write(const struct undo_plan *plan, const struct undo_record *record)
{
    if (!record->is_selected || record->is_lock || record->is_ahead || record->is_hidden) {
        return UNDO_NOTHING;
    }
    bool has_old = record->has_old && !record->is_as_needed;
    if (record->role == UNDO_INODE && (!has_old || !record->has_current)) {
        return UNDO_NOTHING;
    }
    if (record->role == UNDO_XATTRS) {
        if (!has_old || record->old.size == 0) {
            return undo_is_gone(record) ? UNDO_NOTHING : UNDO_DELETE;
        }
        return record->is_same_value || undo_is_gone(record) ? UNDO_NOTHING : UNDO_PUT;
    }
    if (!has_old) {
        return record->has_current ? UNDO_DELETE : UNDO_NOTHING;
    }
    if (!record->is_same_value) {
        return UNDO_PUT;
    }
    if (!undo_attributes_differ(record, restores_time(plan, record))) {
        return UNDO_NOTHING;
    }
    return undo_is_link(&record->old) || undo_removes_rights(record) ? UNDO_PUT : UNDO_SETATTR;
}

static void judge_directories(const struct undo_plan *plan, struct undo_record *record)
{
    if (record->role != UNDO_KEY || record->write != UNDO_PUT || record->has_current) {
        return;
    }
    for (struct span key = undo_parent(record->key); key.size > 0 && !record->has_conflict;
         key = undo_parent(key)) {
        const struct undo_record *marker = undo_plan_find(plan, key);
        if (marker && marker->moved.commit.time > record->time) {
            record->has_conflict = true;
            record->cause = CAIRN_CAUSE_DIRECTORY_MOVED;
            record->other = marker->moved;
        }
    }
}

static void judge_busy(struct undo_plan *plan, struct undo_record *record)
{
    plan->has_busy_record = true;
    if (record->is_touched && record->write == UNDO_DELETE) {
        record->write = UNDO_NOTHING; /* others are using the directory */
    } else {
        record->has_conflict = true;
        record->cause = CAIRN_CAUSE_BUSY;
    }
}

static void judge_record(struct undo_plan *plan, struct undo_record *record)
{
    if (record->is_touched && record->write != UNDO_NOTHING && record->has_current &&
        record->has_old && !record->is_as_needed && !record->is_left_again) {
        record->has_conflict = true; /* its mode or owner may be another author's */
    }
    if (record->is_busy && record->write != UNDO_NOTHING && !record->has_conflict) {
        judge_busy(plan, record);
    }
    if (record->is_busy && record->write == UNDO_SETATTR && record->role == UNDO_KEY) {
        record->write = UNDO_PUT; /* it may have another value by the time it is overwritten */
    }
    if (!record->has_conflict && undo_loses_only_copy(plan, record)) {
        record->has_conflict = true;
        record->cause = CAIRN_CAUSE_ONLY_COPY;
        record->other = (struct undo_change){ .user = "", .claim = "" };
    }
    judge_directories(plan, record);
    /* What happened to the internal records of a deleted file does not keep it from returning. */
    if (record->role != UNDO_KEY && undo_is_gone(record)) {
        record->has_conflict = false;
    }
    if (plan->options->on_conflict == CAIRN_CONFLICT_SKIP && record->is_purged &&
        record->write == UNDO_PUT && !record->is_as_needed) {
        record->has_conflict =
            true; /* one purged value must not keep all other keys from returning */
    }
    if (record->current_target && record->current_target->is_selected) {
        undo_join(record, record->current_target);
    }
    if (record->old_target && record->old_target->is_selected && record->write != UNDO_NOTHING) {
        undo_join(record, record->old_target);
    }
}

void undo_judge(struct undo_plan *plan)
{
    undo_sort_by_key(plan);
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        record->has_conflict &= !record->is_left_again;
        record->write = choose_write(plan, record);
    }
    undo_keep_outside(plan);
    undo_avoid_reused(plan);
    for (size_t i = 0; i < plan->count; i++) {
        judge_record(plan, plan->records[i]);
        plan->records[i]->chosen = plan->records[i]->write;
    }
}

void undo_apply_conflicts(struct undo_plan *plan)
{
    plan->has_new_conflicts = false;
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i], *root = undo_root(record);
        record->write = record->chosen;
        record->has_keys = false;
        root->is_wanted |= record->write != UNDO_NOTHING;
        if (record->has_conflict &&
            (!root->blocker || record->other.commit.time > root->blocker->other.commit.time)) {
            root->blocker = record;
        }
    }
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i], *root = undo_root(record);
        if (!root->blocker || !root->is_wanted) {
            continue;
        }
        if (plan->options->on_conflict != CAIRN_CONFLICT_OVERWRITE) {
            record->is_kept = false; /* its whole group stays */
        }
        record->is_conflict =
            record->write != UNDO_NOTHING || (record->has_conflict && !record->is_kept);
        if (!record->has_conflict) {
            record->other = root->blocker->other;
            record->cause = root->blocker->cause;
        }
        if (plan->options->on_conflict != CAIRN_CONFLICT_OVERWRITE) {
            record->write = UNDO_NOTHING;
        }
    }
}

/* --- Markers */

/* Notes that the directories above the key will not be empty. */
static void occupy_ancestors(const struct undo_plan *plan, struct span key, bool is_restored)
{
    for (size_t size = key.size - 1; size > 0; size--) {
        struct undo_record *marker =
            key.data[size - 1] == '/' ? undo_plan_find(plan, span_of(key.data, size)) : NULL;
        if (!marker || marker->role != UNDO_KEY) {
            continue;
        }
        marker->has_keys = true;
        if (is_restored && marker->has_old && !marker->has_current &&
            marker->write == UNDO_NOTHING) {
            marker->write = UNDO_PUT;
            marker->is_conflict = false;
        }
    }
}

/* An undo of everything below a marker leaves the keys that were there before the marker. */
bool undo_may_hold_others(const struct undo_plan *plan, const struct undo_record *marker)
{
    return undo_is_marker(marker) && marker->write == UNDO_DELETE &&
           (undo_is_selective(plan->options) || marker->is_outside || plan->options->key_size > 0 ||
            plan->has_busy_record || plan->may_skip_keys);
}

void undo_restore_markers(const struct undo_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        if (record->role == UNDO_KEY && record->write == UNDO_PUT) {
            occupy_ancestors(plan, record->key, !record->has_current);
        }
    }
}

void undo_keep_marker(const struct undo_plan *plan, struct undo_record *marker)
{
    CHECK(undo_may_hold_others(plan, marker));
    marker->has_keys = true;
    marker->write = UNDO_NOTHING;
    occupy_ancestors(plan, marker->key, false);
}

/* --- Conflicts that depend on the chosen writes */

static bool is_below_rival(const struct undo_plan *plan, struct span key)
{
    for (; key.size > 0; key = undo_parent(key)) {
        const struct undo_record *marker = undo_plan_find(plan, key);
        if (marker && marker->has_rival_file) {
            return true;
        }
    }
    return false;
}

void undo_judge_obstacles(struct undo_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        if (undo_returns(record) && record->chosen == UNDO_PUT && !record->has_conflict &&
            (record->is_obstructed || is_below_rival(plan, record->key))) {
            record->has_conflict = true;
            record->cause = CAIRN_CAUSE_OBSTRUCTED;
            record->other = (struct undo_change){ .user = "", .claim = "" };
            plan->has_new_conflicts = true;
        }
    }
}
