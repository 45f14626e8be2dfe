/* Completes the plan of an undo. It derives the writes of inodes, link counts and attribute lists
 * from those of the keys that refer to them, and says for each key what the report shows.
 *
 *   hard link        its own record is restored
 *   link count       the current count, plus the links that the undo adds, minus those it removes
 *   linked inode     restored if a restored link needs it; deleted when the count reaches 0
 *   attribute list   restored with its file; emptied, not deleted, when its file is removed
 *
 * Link counts are computed and never restored, so links outside the prefix stay valid. */
#include "base/internal_key.h"
#include "client/core_private.h"
#include "client/files/names.h"
#include "client/undo_plan/undo_plan.h"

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
static void renumber(struct undo_plan *plan, const struct undo_record *old,
                     struct undo_record *copy)
{
    copy->source = old->source;
    copy->time = old->time;
    copy->old = old->old;
    copy->has_old = old->has_old;
    copy->old_target = old->old_target;
    copy->is_renumbered = plan->has_new_numbers = true;
}

static int add_new_inode(struct undo_plan *plan, const struct undo_numbers *numbers,
                         struct undo_record *link, struct undo_record *old)
{
    uint64_t number = numbers->choose_inode(numbers->arg, link->key);
    int status =
        undo_plan_add(plan, span_of_string(name_key_of(number, "").text), &old->replacement);
    if (status != 0) {
        return status;
    }
    renumber(plan, old, old->replacement);
    old->replacement->referrer = link;
    return undo_plan_add(plan, span_of_string(name_key_of(number, NAME_COUNT).text),
                         &old->replacement->counter);
}

/* A link that returns to a detached inode gets a copy of it instead, which its other restored links
 * share. */
static int replace_detached_inode(struct undo_plan *plan, const struct undo_numbers *numbers,
                                  struct undo_record *link)
{
    struct undo_record *old = link->old_target;
    if (link->write != UNDO_PUT || !old || old->role != UNDO_INODE || !old->is_detached) {
        return 0;
    }
    int status = old->replacement ? 0 : add_new_inode(plan, numbers, link, old);
    if (status == 0) {
        undo_set_inode(&link->old, name_read_number(old->replacement->key));
        link->old_target = old->replacement;
    }
    return status;
}

static int plan_inode(struct undo_plan *plan, struct undo_record *inode)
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
    if (inode->write == UNDO_PUT && !inode->has_old) {
        plan->lost_inode = inode->key;
        return ERR_NO_HISTORY;
    }
    return 0;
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
static int add_new_list(struct undo_plan *plan, const struct undo_numbers *numbers,
                        struct undo_record *record)
{
    struct undo_record *old = record->old_target, *list;
    uint32_t *flags = &record->old.attributes.flags;
    char key[INTERNAL_KEY_BYTES];
    struct span new_key;
    uint32_t number;
    do {
        number = (uint32_t)numbers->random(numbers->arg) << 2;
        new_key = internal_key_format((struct internal_id){ INTERNAL_XATTR_LIST, number }, key);
    } while (number == 0 || undo_plan_find(plan, new_key));
    int status = undo_plan_add(plan, new_key, &list);
    if (status != 0) {
        return status;
    }
    renumber(plan, old, list);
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

static void plan_xattrs(const struct undo_plan *plan, struct undo_record *list)
{
    bool is_skipped =
        undo_root(list)->blocker && plan->options->on_conflict != CAIRN_CONFLICT_OVERWRITE;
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

int undo_complete(struct undo_plan *plan, const struct undo_numbers *numbers)
{
    int status = 0;
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        struct undo_record *record = plan->records[i];
        /* The write of a detached record has served to find conflicts. Its copy takes it over. */
        record->write = record->is_detached ? UNDO_NOTHING : record->write;
        status = replace_detached_inode(plan, numbers, record);
    }
    if (status != 0) {
        return status;
    }
    count_references(plan, UNDO_KEY);
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        status = plan->records[i]->role == UNDO_INODE ? plan_inode(plan, plan->records[i]) : 0;
    }
    if (status != 0) {
        return status;
    }
    count_references(plan, UNDO_INODE);
    for (size_t i = 0; i < plan->count && status == 0; i++) {
        status =
            needs_new_list(plan->records[i]) ? add_new_list(plan, numbers, plan->records[i]) : 0;
    }
    if (status != 0) {
        return status;
    }
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        if (record->role == UNDO_XATTRS) {
            plan_xattrs(plan, record);
        }
        record->action = action_of(record, record->write);
        if (record->is_conflict && record->action == 0) {
            /* A conflicting key of a rename may itself be as it was. */
            record->action = record->chosen    ? action_of(record, record->chosen)
                             : record->has_old ? CAIRN_LOG_UPDATE
                                               : CAIRN_LOG_DELETE;
        }
    }
    for (size_t i = 0; i < plan->count; i++) {
        struct undo_record *record = plan->records[i];
        record->keeps_number = can_keep_number(record);
        if (record->role == UNDO_KEY) {
            report_through(record);
        }
        plan->has_conflicts |= record->is_conflict;
    }
    return 0;
}

static bool loses_number(const struct undo_record *record)
{
    const struct undo_record *list = record->current_target;
    return list && list->role == UNDO_XATTRS && !record->keeps_number &&
           undo_final_target(record) != list;
}

int undo_find_moved_locks(struct undo_plan *plan)
{
    struct undo_record *const *records = plan->records;
    struct hashtab by_id = { 0 };
    for (size_t i = 0; i < plan->count; i++) {
        if (!loses_number(records[i])) {
            continue;
        }
        if (!hashtab_try_reserve(&by_id, plan->arena.gate)) {
            hashtab_fini(&by_id);
            return ERR_NO_MEMORY;
        }
        hashtab_put(&by_id, meta_file_id(records[i]->key, &records[i]->current), records[i]);
    }
    for (size_t i = 0; i < plan->count && by_id.count > 0; i++) {
        const struct undo_record *to = records[i];
        bool returns = (to->write == UNDO_PUT || to->write == UNDO_SETATTR) && to->has_old &&
                       !undo_is_link(&to->old) && (to->role == UNDO_KEY || to->role == UNDO_INODE);
        struct undo_record *from =
            returns ? hashtab_find(&by_id, meta_file_id(to->source, &to->old)) : NULL;
        if (from && to->old_target != from->current_target) {
            from->moves_lock = true;
        }
    }
    hashtab_fini(&by_id);
    return 0;
}
