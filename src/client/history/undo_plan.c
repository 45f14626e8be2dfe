/* The steps of an undo that decide what to write, in this order:
 *
 * 1. undo_judge compares each record's old and current state, and finds the conflicts.
 * 2. undo_apply_conflicts applies on_conflict to groups. Steps 2 and 3 run again if undo_obstacle.c
 *    finds more conflicts.
 * 3. undo_keep_markers keeps or restores the markers of directories that will have keys.
 * 4. undo_complete_plan derives the writes of inodes, link counts and attribute lists from those of
 *    the keys that refer to them, and says for each key what the report shows.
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
 * attempt.
 *
 * Some kinds of record have rules of their own:
 *
 *   hard link        its own record is restored
 *   link count       the current count, plus the links that the undo adds, minus those it removes
 *   linked inode     restored if a restored link needs it; deleted when the count reaches 0
 *   attribute list   restored with its file; emptied, not deleted, when its file is removed
 *   sequence         not set back, unless it is the only key of the undo or was renamed
 *   lock             never written; the past has no locks, and a present lock is left alone
 *   expired key      counts as absent
 *
 * Link counts are computed and never restored, so links outside the prefix stay valid. */
#include "base/internal_key.h"
#include "client/files/names.h"
#include "client/history/undo_private.h"

/* Every mount that saves a file sets the time of its directory. That time is not worth a conflict,
 * or another attempt beside an author whose changes stay. */
static bool restores_time(const struct undo *undo, const struct undo_record *record)
{
    return !undo_is_marker(record) || !(record->is_touched || record->is_busy ||
                                        (undo->attempts > 0 && undo_is_selective(undo)));
}

/* Returns the write that undoes the record's selected changes. The existence of an inode follows
 * from its links alone. */
static enum undo_write choose_write(const struct undo *undo, const struct undo_record *record)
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
    if (!undo_attributes_differ(record, restores_time(undo, record))) {
        return UNDO_NOTHING;
    }
    return undo_is_link(&record->old) || undo_removes_rights(record) ? UNDO_PUT : UNDO_SETATTR;
}

static enum cairn_log_kind action_of(const struct undo_record *record, enum undo_write write)
{
    if (write == UNDO_NOTHING) {
        return 0;
    }
    if (record->role == UNDO_XATTRS || write == UNDO_SETATTR ||
        (write == UNDO_PUT && record->is_same_value && !undo_is_link(&record->old))) {
        return CAIRN_LOG_ATTRIBUTES;
    }
    return write == UNDO_DELETE  ? CAIRN_LOG_DELETE
           : record->has_current ? CAIRN_LOG_UPDATE
                                 : CAIRN_LOG_CREATE;
}

static void judge_busy(struct undo *undo, struct undo_record *record)
{
    undo->plan.has_busy_record = true;
    if (record->is_touched && record->write == UNDO_DELETE) {
        record->write = UNDO_NOTHING; /* others are using the directory */
    } else {
        record->has_conflict = true;
        record->cause = CAIRN_CAUSE_BUSY;
    }
}

static void judge_record(struct undo *undo, struct undo_record *record)
{
    if (record->is_touched && record->write != UNDO_NOTHING && record->has_current &&
        record->has_old && !record->is_as_needed && !record->is_left_again) {
        record->has_conflict = true; /* its mode or owner may be another author's */
    }
    if (record->is_busy && record->write != UNDO_NOTHING && !record->has_conflict) {
        judge_busy(undo, record);
    }
    if (record->is_busy && record->write == UNDO_SETATTR && record->role == UNDO_KEY) {
        record->write = UNDO_PUT; /* it may have another value by the time it is overwritten */
    }
    if (!record->has_conflict && undo_loses_only_copy(undo, record)) {
        record->has_conflict = true;
        record->cause = CAIRN_CAUSE_ONLY_COPY;
        record->other = (struct undo_change){ .user = "", .claim = "" };
    }
    undo_judge_directories(undo, record);
    /* What happened to the internal records of a deleted file does not keep it from returning. */
    if (record->role != UNDO_KEY && undo_is_gone(record)) {
        record->has_conflict = false;
    }
    if (undo->options.on_conflict == CAIRN_CONFLICT_SKIP && record->is_purged &&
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

/* Whether the log shows a key that the read snapshot lacks. The condition that the key is absent
 * would hold again if another user deleted it, and that conflict would go unnoticed. */
static bool is_behind_journal(const struct undo *undo, const struct undo_record *record)
{
    return undo->options.by && record->role == UNDO_KEY && record->is_selected &&
           !record->is_outside && !record->has_conflict && !record->is_hidden &&
           record->own_version != 0 && !record->has_current;
}

int undo_judge(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    undo_sort_by_key(plan);
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        if (is_behind_journal(undo, record)) {
            if (!undo->is_impatient) {
                return UNDO_STALE;
            }
            record->is_busy = true;
        }
        record->has_conflict &= !record->is_left_again;
        record->write = choose_write(undo, record);
    }
    undo_keep_outside(undo);
    undo_avoid_reused(undo);
    for (size_t i = 0; i < plan->count; i++) {
        judge_record(undo, plan->records[i]);
        plan->records[i]->chosen = plan->records[i]->write;
    }
    return 0;
}

int undo_apply_conflicts(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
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
        if (undo->options.on_conflict != CAIRN_CONFLICT_OVERWRITE) {
            record->is_kept = false; /* its whole group stays */
        }
        record->is_conflict =
            record->write != UNDO_NOTHING || (record->has_conflict && !record->is_kept);
        if (!record->has_conflict) {
            record->other = root->blocker->other;
            record->cause = root->blocker->cause;
        }
        if (undo->options.on_conflict != CAIRN_CONFLICT_OVERWRITE) {
            record->write = UNDO_NOTHING;
        }
    }
    return 0;
}

/* --- Markers */

/* Notes that the directories above the key will not be empty. */
static void occupy_ancestors(struct undo *undo, struct span key, bool is_restored)
{
    for (size_t size = key.size - 1; size > 0; size--) {
        struct undo_record *marker =
            key.data[size - 1] == '/' ? undo_find(undo, span_of(key.data, size)) : NULL;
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
static bool may_hold_others(const struct undo *undo, const struct undo_record *marker)
{
    return undo_is_marker(marker) && marker->write == UNDO_DELETE &&
           (undo_is_selective(undo) || marker->is_outside || undo->options.key_size > 0 ||
            undo->plan.has_busy_record || undo->plan.may_skip_keys);
}

/* The log does not show excluded keys, so only the rules tell that a new directory may have some. */
static int find_exclusions(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    bool deletes_marker = false;
    for (size_t i = 0; i < plan->count; i++) {
        deletes_marker |=
            undo_is_marker(plan->records[i]) && plan->records[i]->write == UNDO_DELETE;
    }
    if (!deletes_marker || undo_is_selective(undo)) {
        return 0;
    }
    int status = undo_fetch_rules(undo);
    struct span prefix = span_of(undo->options.prefix, undo->options.prefix_size);
    for (size_t i = 0; status == 0 && i < undo->rules->rule_count; i++) {
        const struct cairn_history_rule *rule = &undo->rules->rules[i];
        const struct cairn_rule_details *details = cairn_rule_details(undo->rules, i);
        struct span own = span_of(rule->prefix, rule->prefix_size);
        plan->may_skip_keys |= (details->filter.exclusion_count > 0 || details->lifted_us != 0) &&
                               (span_has_prefix(prefix, own) || span_has_prefix(own, prefix));
    }
    return status;
}

int undo_keep_markers(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    int status = undo->phase == 0 ? find_exclusions(undo) : 0;
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; undo->phase == 0 && i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        if (record->role == UNDO_KEY && record->write == UNDO_PUT) {
            occupy_ancestors(undo, record->key, !record->has_current);
        }
    }
    undo->phase = 1;
    /* In descending order, a directory is decided before the one that contains it. */
    for (; undo->at < plan->count; undo->at++) {
        struct undo_record *marker = plan->records[plan->count - 1 - undo->at];
        if (!may_hold_others(undo, marker)) {
            continue;
        }
        status =
            marker->has_keys ? 0 : undo_find_key(undo, marker->key, 0, true, &marker->has_keys);
        if (status != 0) {
            return status;
        }
        if (marker->has_keys) {
            marker->write = UNDO_NOTHING;
            occupy_ancestors(undo, marker->key, false);
        }
    }
    return 0;
}

/* --- Internal records */

/* Counts the references that the writes of this role remove and add. The records are joined, so
 * that an undo in parts commits them together. */
static void count_references(struct undo_plan *plan, enum undo_role role)
{
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i], *target = undo_final_target(record);
        if (record->role != role) {
            continue;
        }
        if (target) {
            target->references++;
        }
        if (record->write == UNDO_NOTHING) {
            continue;
        }
        if (record->current_target) {
            record->current_target->reference_change--;
            undo_join(record, record->current_target);
        }
        if (target) {
            target->reference_change++;
            undo_join(record, target);
        }
    }
}

/* Makes `copy`, which has a new number, stand for the old state of an internal record. */
static void renumber(struct undo *undo, const struct undo_record *old, struct undo_record *copy)
{
    copy->source = old->source;
    copy->time = old->time;
    copy->old = old->old;
    copy->has_old = old->has_old;
    copy->old_target = old->old_target;
    copy->is_renumbered = undo->has_new_numbers = true;
}

static int add_new_inode(struct undo *undo, struct undo_record *link, struct undo_record *old)
{
    uint64_t number = name_choose_number(undo->core, link->key);
    int status = undo_add(undo, span_of_string(name_key_of(number, "").text), &old->replacement);
    if (status != 0) {
        return status;
    }
    renumber(undo, old, old->replacement);
    old->replacement->referrer = link;
    return undo_add(undo, span_of_string(name_key_of(number, NAME_COUNT).text),
                    &old->replacement->counter);
}

/* A link that returns to a detached inode gets a copy of it instead, which its other restored links
 * share. */
static int replace_detached_inode(struct undo *undo, struct undo_record *link)
{
    struct undo_record *old = link->old_target;
    if (link->write != UNDO_PUT || !old || old->role != UNDO_INODE || !old->is_detached) {
        return 0;
    }
    int status = old->replacement ? 0 : add_new_inode(undo, link, old);
    if (status == 0) {
        undo_set_inode(&link->old, name_read_number(old->replacement->key));
        link->old_target = old->replacement;
    }
    return status;
}

static int plan_inode(struct undo *undo, struct undo_record *inode)
{
    struct undo_record *counter = inode->counter;
    if (inode->reference_change == 0) {
        return 0;
    }
    int64_t links = (int64_t)counter->links + inode->reference_change;
    counter->links = links > 0 ? (uint64_t)links : 0;
    counter->write = links > 0 ? UNDO_PUT : UNDO_DELETE;
    counter->referrer = inode;
    undo_join(counter, inode);
    if (links <= 0) {
        inode->write = inode->has_current ? UNDO_DELETE : UNDO_NOTHING;
    } else if (!inode->has_current) {
        inode->write = UNDO_PUT;
    }
    return inode->write == UNDO_PUT && !inode->has_old ? undo_fail(undo, ERR_NO_HISTORY, inode->key)
                                                       : 0;
}

/* An attribute list has one owner. Another file may own it now, or a mount may be about to delete
 * it, unless it is empty or the undo takes it from its owner. */
static bool needs_new_list(const struct undo_record *record)
{
    const struct undo_record *list = undo_final_target(record);
    if (!list || list->role != UNDO_XATTRS || record->write == UNDO_NOTHING) {
        return false;
    }
    return list->is_detached || (list != record->current_target &&
                                 (list->may_be_reused || list->references > 1 ||
                                  (!undo_is_gone(list) && list->reference_change > 0)));
}

/* Gives the record a copy of its old list under a new number. If that is taken, the put fails. */
static int add_new_list(struct undo *undo, struct undo_record *record)
{
    struct undo_record *old = record->old_target, *list;
    uint32_t *flags = &record->old.attributes.flags;
    char key[INTERNAL_KEY_BYTES];
    struct span new_key;
    uint32_t number;
    do {
        number = (uint32_t)core_random(undo->core) << 2;
        new_key = internal_key_format((struct internal_id){ INTERNAL_XATTR_LIST, number }, key);
    } while (number == 0 || undo_find(undo, new_key));
    int status = undo_add(undo, new_key, &list);
    if (status != 0) {
        return status;
    }
    renumber(undo, old, list);
    list->write = UNDO_PUT;
    list->references = 1;
    undo_join(list, record);
    *flags = (*flags & CAIRN_FLAG_DIRECTORY) | number;
    record->moves_lock = old == record->current_target;
    record->old_target = list;
    old->reference_change--;
    old->is_reported = true;
    old->write = --old->references > 0 ? old->write : UNDO_NOTHING;
    return 0;
}

static void plan_xattrs(const struct undo *undo, struct undo_record *list)
{
    bool is_skipped =
        undo_root(list)->blocker && undo->options.on_conflict != CAIRN_CONFLICT_OVERWRITE;
    bool is_restored =
        list->reference_change > 0 || (list->is_selected && !list->is_as_needed && !is_skipped);
    if (list->reference_change < 0 && list->references == 0) {
        list->write = undo_is_gone(list) ? UNDO_NOTHING : UNDO_DELETE;
    } else if (undo_is_gone(list) && (list->references > 0 || !list->is_target) && is_restored &&
               list->old.size > 0 && !list->is_detached) {
        list->write = UNDO_PUT;
    }
}

/* Whether a file that is restored in place can keep its number: no other record takes that, and the
 * list will be empty. */
static bool can_keep_number(const struct undo_record *record)
{
    const struct undo_record *list = record->current_target;
    if ((record->write != UNDO_PUT && record->write != UNDO_SETATTR) || record->old_target ||
        !list || list->role != UNDO_XATTRS || list->references > 0) {
        return false;
    }
    return list->write == UNDO_DELETE ||
           (list->write == UNDO_NOTHING && undo_has_bare_number(record));
}

/* A change of an inode or an attribute list is reported under the keys that refer to it. */
static void report_through(struct undo_record *record)
{
    struct undo_record *target = undo_final_target(record);
    for (; target; target = undo_final_target(target)) {
        target->is_reported = true;
        if (record->is_kept) {
            continue;
        }
        if (target->is_conflict && !record->is_conflict) {
            record->is_conflict = true;
            record->other = target->other;
            record->cause = target->cause;
        }
        if (record->action == 0 ||
            (record->action == CAIRN_LOG_ATTRIBUTES && target->action == CAIRN_LOG_UPDATE)) {
            record->action = target->action;
        }
    }
    for (target = record->current_target; target; target = target->current_target) {
        target->is_reported = true;
    }
}

int undo_complete_plan(struct undo *undo)
{
    struct undo_plan *plan = &undo->plan;
    int status = 0;
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        struct undo_record *record = plan->records[i];
        /* The write of a detached record has served to find conflicts. Its copy takes it over. */
        record->write = record->is_detached ? UNDO_NOTHING : record->write;
        status = replace_detached_inode(undo, record);
    }
    if (status != 0) {
        return status;
    }
    count_references(plan, UNDO_KEY);
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        status = plan->records[i]->role == UNDO_INODE ? plan_inode(undo, plan->records[i]) : 0;
    }
    if (status != 0) {
        return status;
    }
    count_references(plan, UNDO_INODE);
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        status = needs_new_list(plan->records[i]) ? add_new_list(undo, plan->records[i]) : 0;
    }
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        if (record->role == UNDO_XATTRS) {
            plan_xattrs(undo, record);
        }
        record->action = action_of(record, record->write);
        if (record->is_conflict && record->action == 0) {
            /* A conflicting key of a rename may itself be as it was. */
            record->action = record->chosen    ? action_of(record, record->chosen)
                             : record->has_old ? CAIRN_LOG_UPDATE
                                               : CAIRN_LOG_DELETE;
        }
    }
    bool has_conflicts = false;
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        record->keeps_number = can_keep_number(record);
        if (record->role == UNDO_KEY) {
            report_through(record);
        }
        has_conflicts |= record->is_conflict;
    }
    undo->is_planned = true;
    if (has_conflicts && undo->options.on_conflict == CAIRN_CONFLICT_FAIL) {
        core_set_error(undo->core, ERR_CONDITION_FAILED, "others have changed some keys since");
        return ERR_CONDITION_FAILED;
    }
    return 0;
}
