/* The step of an undo that refuses to move a lock that is held.
 *
 * A file that is restored in place keeps the number that names its lock (undo_record.c), with two
 * exceptions:
 *
 * - If nothing proves that the number has meant the same file all the time, its old extended
 *   attributes return under a new number (undo_reuse.c).
 * - If the undo reverses a rename or a first hard link, the file returns to another record, with
 *   the number that it had then, or with none. It cannot take the present one along, because only
 *   the file id connects the two records, and a writer can choose that.
 *
 * Another host could then lock the file a second time, so the undo fails while the number has a
 * lock table. */
#include <stdio.h>

#include "base/internal_key.h"
#include "client/history/undo_private.h"

static bool loses_number(const struct undo_record *record)
{
    const struct undo_record *list = record->current_target;
    return list && list->role == UNDO_XATTRS && !record->keeps_number &&
           undo_final_target(record) != list;
}

/* Sets moves_lock where a record loses its number, and its file returns without it. */
static int find_moved_files(struct undo *undo)
{
    struct undo_record *const *records = undo->plan.records;
    struct hashtab by_id = { 0 };
    for (size_t i = 0; i < undo->write_count; i++) {
        if (!loses_number(records[i])) {
            continue;
        }
        if (!hashtab_try_reserve(&by_id, undo->core->gate)) {
            hashtab_fini(&by_id);
            return ERR_NO_MEMORY;
        }
        hashtab_put(&by_id, meta_file_id(records[i]->key, &records[i]->current), records[i]);
    }
    for (size_t i = 0; i < undo->write_count && by_id.count > 0; i++) {
        const struct undo_record *to = records[i];
        bool returns = to->write != UNDO_DELETE && to->has_old && !undo_is_link(&to->old) &&
                       (to->role == UNDO_KEY || to->role == UNDO_INODE);
        struct undo_record *from =
            returns ? hashtab_find(&by_id, meta_file_id(to->source, &to->old)) : NULL;
        if (from && to->old_target != from->current_target) {
            from->moves_lock = true;
        }
    }
    hashtab_fini(&by_id);
    return 0;
}

static int ask_for_table(struct undo *undo, const struct undo_record *record)
{
    char room[INTERNAL_KEY_BYTES];
    struct span place = record->current_target->key, table = internal_key_of_place(place, room);
    struct cairn_request get = { .verb = CAIRN_GET_META,
                                 .key = table.data,
                                 .key_size = table.size,
                                 .timeout_ms = undo->options.timeout_ms };
    core_note_lock_place(undo->core, place, undo->core->now_us);
    return undo_ask(undo, &get, 1);
}

static int refuse(struct undo *undo, const struct undo_record *record)
{
    char name[KEY_TEXT_BYTES], text[2 * KEY_TEXT_BYTES];
    struct span key =
        record->role != UNDO_KEY && record->referrer ? record->referrer->key : record->key;
    snprintf(text, sizeof text,
             "%s is locked, and undoing its rename, link or extended attributes would end its "
             "lock; release the lock and try again",
             undo_key_text(key, name));
    core_set_error(undo->core, ERR_NO_HISTORY, text);
    return ERR_NO_HISTORY;
}

/* undo->phase is 1 while undo->results has the answer for the record at undo->at. */
int undo_check_locks(struct undo *undo)
{
    if (undo->at == 0 && undo->phase == 0 && find_moved_files(undo) != 0) {
        return ERR_NO_MEMORY;
    }
    for (; undo->at < undo->write_count; undo->at++, undo->phase = 0) {
        const struct undo_record *record = undo->plan.records[undo->at];
        if (!record->moves_lock) {
            continue;
        }
        if (undo->phase++ == 0) {
            return ask_for_table(undo, record);
        }
        int status = undo->results[0].status;
        if (status == 0) {
            return refuse(undo, record);
        }
        if (status != ERR_NOT_FOUND && status != ERR_DENIED) {
            return undo_fail(undo, status, record->key);
        }
    }
    return 0;
}
