/* Keeps an undo from restoring a file into an inode or attribute list that belongs to others: to
 * another user, or to hard links outside the undone keys.
 *
 * Any writer can create an internal record under a free number, and so get a ticket for it. An undo
 * therefore uses an old number only with a proof that it has meant the same file all the time:
 *
 * - the record has the version that it had then, or
 * - a record that refers to it has the version that it had then, or
 * - its complete log shows no creation since then, except with the undo's own user and claim. An
 *   earlier undo has then brought it back, and no other user has got a ticket that way; or
 * - it is the attribute list of a key that is again as the undone transaction left it. The writer
 *   that restored the key has then chosen that number, while the list was gone or that key's own.
 *
 * An equal file id is no proof. The creator chooses the id, and past links show the old one.
 *
 * An absent inode needs the proof from its log too, because a user can create and delete it, and
 * keep the ticket. With the last proof, the undo only moves the list with its file, and writes
 * nothing into it.
 *
 * Without a proof the record is *detached*, even for an administrator. So is one that the user
 * cannot reach (undo_search.c). The undo restores its old state under a new number, as a separate
 * file. Repeating such an undo writes those files again. With a named snapshot alone, a changed
 * file whose links in the plan have all changed too is therefore separated from its links outside
 * the prefix.
 *
 * The undo of a prefix or key also detaches a changed inode or attribute list to which only keys
 * outside the plan refer, now or after the undo. Those keys are outside the prefix, or a rule
 * excludes them. Restoring the record would change files that the report does not name. With `by`,
 * the exception is a file that another author has renamed within the prefix, or unlinked. The undo
 * also detaches a changed inode that has gained links by changes that it does not undo. */
#include "base/internal_key.h"
#include "client/undo_plan/undo_plan.h"

/* Such a list has no write yet. It gets one if a file refers to it (plan_xattrs). */
static bool is_refilled(const struct undo_record *record)
{
    return record->role == UNDO_XATTRS && record->log.is_selected && !record->source.is_as_needed &&
           undo_is_gone(record) && record->old.meta.size > 0;
}

/* Emptying the list of a file in the plan discloses nothing. */
static bool gets_old_state(const struct undo_record *record)
{
    if (record->plan->write != UNDO_NOTHING) {
        return record->plan->write != UNDO_DELETE || !record->internal.is_current_target;
    }
    return is_refilled(record);
}

static void detach(const struct undo_record *record)
{
    /* Such a present record has nothing to do with the undo, so it causes no conflict. */
    bool is_unrelated = record->source.is_needed && !record->internal.is_current_target;
    record->plan->tie = is_unrelated ? UNDO_UNRELATED : UNDO_DETACHED;
    record->plan->write = is_unrelated ? UNDO_NOTHING : record->plan->write;
    /* An inode that stays as it is keeps its extended attributes too. */
    const struct undo_record *list = record->current.target;
    if (list && list->plan->tie == UNDO_ATTACHED) {
        list->plan->tie = UNDO_DETACHED;
    }
}

/* Makes the undo write a record that it would leave as it is, so that it can get a new number. A
 * record without changes to undo stays as it is, unless it is an inode that is or will be detached.
 * The copy of such an inode is made from its old state. */
static void rewrite(const struct undo_record *record)
{
    bool gets_copy = undo_is_detached(record) || record->internal.may_be_reused;
    if ((!record->log.is_selected || record->source.is_as_needed) && !gets_copy) {
        record->plan->restored = &record->current;
    }
    record->plan->write = undo_is_link(&record->current.meta) ? UNDO_PUT : UNDO_SETATTR;
}

/* A suspect record that needs no change stays in use, so that a repeated undo writes nothing. */
static void avoid_role(struct undo_plan *plan, enum undo_role role)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i], *target = record->old.target;
        if (record->role == role && record->internal.may_be_reused && gets_old_state(record)) {
            detach(record);
        }
        if (target && target->role == role && target->internal.may_be_reused &&
            undo_is_restorable(record) && target != undo_current_target(record)) {
            detach(target);
        }
    }
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i], *target = record->old.target;
        if (target && target->role == role && undo_is_detached(target) &&
            target == undo_current_target(record) && record->plan->write == UNDO_NOTHING &&
            !record->value.is_lock && !record->log.is_outside) {
            rewrite(record);
        }
    }
}

static bool is_changed(const struct undo_record *record)
{
    return record && (record->plan->write != UNDO_NOTHING || is_refilled(record));
}

bool undo_would_change(const struct undo_record *record)
{
    return is_changed(record) || is_changed(record->old.target) ||
           is_changed(undo_current_target(record));
}

void undo_preserve(const struct undo_record *record)
{
    const struct undo_record *list = record->old.target;
    detach(record);
    if (list && list->plan->tie == UNDO_ATTACHED) {
        list->plan->tie = UNDO_DETACHED;
    }
}

static void count_links(struct undo_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        const struct undo_record *target = undo_final_target(record);
        if (target) {
            target->plan->references.has_lasting = true;
        }
        if (undo_current_target(record) && undo_current_target(record) != target) {
            undo_current_target(record)->plan->references.leaving++;
        }
    }
}

/* Whether the undo removes all links that the plan has to an inode, and other links remain. */
static bool is_left_to_others(const struct undo_record *record)
{
    return record->role == UNDO_INODE && record->internal.is_current_target &&
           !record->plan->references.has_lasting &&
           record->internal.counter->internal.links > record->plan->references.leaving;
}

/* Whether the undo is of a transaction, or of a key or prefix among the internal records. */
static bool selects_directly(const struct undo_plan *plan, const struct undo_record *record)
{
    return plan->options->commit.time != 0 ||
           (undo_is_in_scope(plan->options, record->key) &&
            plan->options->prefix_size + plan->options->key_size >= strlen(INTERNAL_PREFIX));
}

/* Whether only keys outside the plan refer to an inode or attribute list, now or after the undo, so
 * that it no longer belongs to the undone keys. A rule may exclude those keys, so they can have the
 * undo's prefix. With `by`, the plan lacks the keys to which others have renamed a file, and those
 * may be inside. A file that was saved by a new link outside counts too. */
static bool belongs_outside(const struct undo_plan *plan, const struct undo_record *record)
{
    const struct undo_record *name = record->internal.referrer;
    return (record->role == UNDO_INODE || record->role == UNDO_XATTRS) && !undo_is_gone(record) &&
           (!record->internal.is_current_target || is_left_to_others(record) ||
            record->internal.has_new_outside_link) &&
           !selects_directly(plan, record) &&
           (!plan->options->by || record->internal.has_new_outside_link ||
            (name && (name->log.is_selected || name->others.is_moved_out)));
}

/* An emptied list looks like that of a deleted file, but a file that has left may still own it. */
static bool has_list_outside(const struct undo_plan *plan, const struct undo_record *record)
{
    const struct undo_record *list = record->old.target;
    return record->rename.may_have_left && list && is_refilled(list) &&
           !list->internal.is_current_target && !selects_directly(plan, list);
}

void undo_avoid_reused(struct undo_plan *plan)
{
    count_links(plan);
    for (size_t i = 0; i < plan->count; i++) {
        const struct undo_record *record = plan->records[i];
        if (belongs_outside(plan, record) && undo_would_change(record)) {
            undo_preserve(record);
        } else if (has_list_outside(plan, record)) {
            undo_preserve(record->old.target);
        }
    }
    avoid_role(plan, UNDO_XATTRS); /* first, because an inode may need a new list */
    avoid_role(plan, UNDO_INODE);
}
