/* Keeps an undo from putting a file back under the old name of a directory that others have renamed.
 *
 * Their rename does not touch a key that was absent by then, so that key's own log shows no
 * conflict. The undo therefore reads the log of each directory above a returning key, unless its
 * marker has kept its file id, or the selected changes have removed it.
 *
 * An undo of the rename creates the marker with a new id. As in undo_compare.c, a creation with the
 * undo's own claim counts as that.
 *
 * The step runs only with `by` or `commit`. To notice a rename during the undo, the commit has a
 * condition on the id of each such marker. For up to 32 directories without one, it requires that
 * one of their keys still exists. */
#include "client/history/journal_merge.h"
#include "client/history/undo_private.h"

static bool is_doubtful(const struct undo_record *marker)
{
    if (!undo_is_marker(marker) || !marker->source.is_needed || marker->is_hidden ||
        (marker->log.is_selected && marker->log.is_deleted && !marker->others.has_changed)) {
        return false;
    }
    return !marker->old.exists || !marker->current.exists ||
           meta_file_id(marker->key, &marker->old.meta) !=
               meta_file_id(marker->key, &marker->current.meta);
}

/* The entry is of the marker at undo->at. */
static int note_move(struct undo *undo, const struct cairn_log_entry *entry)
{
    struct undo_record *marker = undo_at(undo, undo->at);
    bool is_renamed = entry->other_key_size > 0 || core_log_hides_other_key(undo->log);
    if (entry->kind == CAIRN_LOG_CREATE && strcmp(entry->claim, undo->options.claim) == 0 &&
        !is_renamed) {
        marker->tree.moved = (struct undo_change){ 0 };
    }
    /* A mount replaces a marker when it exchanges two directories. */
    bool has_left = entry->kind == CAIRN_LOG_UPDATE ? undo_is_by_mount(entry)
                                                    : entry->kind == CAIRN_LOG_DELETE && is_renamed;
    if (!has_left || undo_selects(undo, entry)) {
        return 0;
    }
    struct arena *arena = &undo->plan.arena;
    marker->tree.moved =
        (struct undo_change){ entry->commit, undo_dup(arena, span_of_string(entry->user)),
                              undo_dup(arena, span_of_string(entry->claim)) };
    return marker->tree.moved.user && marker->tree.moved.claim ? 0 : ERR_NO_MEMORY;
}

int undo_trace_directories(struct undo *undo)
{
    for (; undo_is_selective(&undo->options) && undo->at < undo->plan.count; undo->at++) {
        const struct undo_record *marker = undo->plan.records[undo->at];
        struct cairn_log_options options = { .key = marker->key.data,
                                             .key_size = marker->key.size,
                                             .since = undo_start(&undo->options),
                                             .allows_gaps = true };
        int status = is_doubtful(marker) ? undo_read_raw_journal(undo, options, note_move) : 0;
        if (status != 0 && status != ERR_NO_HISTORY && status != ERR_DENIED) {
            return status;
        }
    }
    return 0;
}

/* Makes the record's write depend on a key that a rename of the directory would move. */
static int add_guard(struct undo *undo, struct undo_record *record,
                     const struct undo_record *marker)
{
    struct span key = marker->current.exists ? marker->key : marker->tree.witness;
    uint64_t id = marker->current.exists ? marker->current.meta.id : 0;
    if (key.size == 0 || undo_is_link(&marker->current.meta)) {
        return 0;
    }
    struct undo_guard *guard = arena_try_alloc(&undo->plan.arena, sizeof *guard);
    if (!guard) {
        return ERR_NO_MEMORY;
    }
    *guard = (struct undo_guard){ .count = 1, .next = record->commit.guard };
    guard->checks[0] = (struct cairn_check){ .key = key.data,
                                             .key_size = key.size,
                                             .condition = id ? CAIRN_IF_ID : CAIRN_IF_PRESENT,
                                             .id = id };
    record->commit.guard = guard;
    return 0;
}

/* A rename after the read snapshot then causes a new plan. The keys of a busy queue would never stay
 * long enough, so an impatient undo relies only on markers. */
int undo_guard_directories(struct undo *undo)
{
    int status = 0;
    if (!undo_is_selective(&undo->options) ||
        undo->options.on_conflict == CAIRN_CONFLICT_OVERWRITE) {
        return 0;
    }
    for (size_t i = 0; i < undo->plan.count; i++) {
        struct undo_record *record = undo_at(undo, i);
        for (struct span key = undo_parent(record->key);
             undo_returns(record) && key.size > 0 && status == 0; key = undo_parent(key)) {
            struct undo_record *marker = undo_find(undo, key);
            if (!marker || marker->commit.is_guarded) {
                break;
            }
            marker->commit.is_guarded = true;
            status =
                marker->current.exists || !undo->is_impatient ? add_guard(undo, record, marker) : 0;
        }
    }
    return status;
}
