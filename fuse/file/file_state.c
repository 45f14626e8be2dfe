/* The only file that changes the states of file_state.h, which t/source/001_lint.t checks.
 *
 * An open file has several states, because its name, its version and its changes move
 * independently: a new file can be written to while its put and its removal are both under way.
 * Each table below has all moves of one state, and one event can move several states.
 *
 * Invariants, which hold after every event:
 * S1. An old version is local, has no changed bytes, and is no new file.
 * S2. Only the working copy stands for the file's name: it alone is unlinked, or claims the name.
 * S3. Changed bytes that may be stored are loaded.
 * S4. Changes wait to be dropped only while a task uses them.
 * S5. A commit has failed exactly if there is an error to report and a count for the next pause.
 * S6. A file that -o writeback covers is not stored at its open. No other has a promised name.
 * S7. A description that appends or cannot read bypasses the pages.
 * S8. A description that can write has the working copy.
 */
#include "file_state.h"

#include "base/check.h"
#include "description.h"
#include "unstored.h"

/* The first row that fits applies. Without one, the state stays. */
struct move {
    int event, from, to;
};

enum { ANY = -1 };

static int next_state(const struct move *moves, size_t count, int event, int state)
{
    for (size_t i = 0; i < count; i++) {
        if (moves[i].event == event && (moves[i].from == ANY || moves[i].from == state)) {
            return moves[i].to;
        }
    }
    return state;
}

#define NEXT(moves, event, state) next_state(moves, sizeof(moves) / sizeof *(moves), event, state)

/* --- Open files */

static const struct move naming_moves[] = {
    { ON_LINKED, ANY, NAMING_LINKED },
    { ON_UNLINK_SENT, NAMING_LINKED, NAMING_UNLINKING },
    { ON_UNLINK_FAILED, NAMING_UNLINKING, NAMING_LINKED },
    { ON_UNLINKED, NAMING_UNLINKING, NAMING_NONE },
    { ON_UNLINKED, NAMING_LINKED, NAMING_NONE },
    { ON_MADE_LOCAL, NAMING_LINKED, NAMING_NONE },
    { ON_CREATED_NAMELESS, ANY, NAMING_NONE },
};

static const struct move creation_moves[] = {
    { ON_CREATED, ANY, CREATION_SHARED },
    { ON_CREATED_EXCLUSIVE, ANY, CREATION_EXCLUSIVE },
    { ON_CREATED_NAMELESS, CREATION_EXCLUSIVE, CREATION_TMPFILE },
    { ON_COVERED, CREATION_EXCLUSIVE, CREATION_PROMISED },
    { ON_CREATION_PROMISED, CREATION_SHARED, CREATION_PROMISED },
    { ON_RECORD_EXISTS, ANY, CREATION_DONE },
    { ON_VERSION_REPLACED, ANY, CREATION_DONE },
    { ON_STORED, ANY, CREATION_DONE },
};

static const struct move provenance_moves[] = {
    { ON_CREATED, ANY, PROVENANCE_CREATED },
    { ON_CREATED_EXCLUSIVE, ANY, PROVENANCE_CREATED },
    { ON_FILE_JOINED, ANY, PROVENANCE_JOINED },
    { ON_VERSION_REPLACED, PROVENANCE_CREATED, PROVENANCE_FOUND },
    { ON_STORED, PROVENANCE_JOINED, PROVENANCE_FOUND },
};

static const struct move freshness_moves[] = {
    { ON_UNLOADED, ANY, FRESHNESS_UNLOADED },
    { ON_LOADED, ANY, FRESHNESS_LOADED },
    { ON_TRUNCATED, ANY, FRESHNESS_LOADED },
    { ON_CONFIRMED, FRESHNESS_OUTDATED, FRESHNESS_LOADED },
    { ON_OUTDATED, FRESHNESS_LOADED, FRESHNESS_OUTDATED },
    { ON_DISCARDED, FRESHNESS_LOADED, FRESHNESS_OUTDATED },
};

static const struct move mtime_moves[] = {
    { ON_CHANGED, ANY, MTIME_FROM_WRITE },
    { ON_TIME_SHOWN, MTIME_FROM_WRITE, MTIME_SHOWN },
    { ON_DISCARDED, ANY, MTIME_FROM_RECORD },
    { ON_UNLOADED, ANY, MTIME_FROM_RECORD },
};

/* The moves that depend on other fields, and those of the booleans. */
static void move_data(struct data *data, enum data_event event)
{
    switch (event) {
    case ON_XATTRS_ORPHANED:
    case ON_XATTRS_LINKED:
        data->owns_xattrs = event == ON_XATTRS_ORPHANED;
        break;
    case ON_COVERED:
        data->is_covered = true;
        break;
    case ON_OVERWRITTEN:
    case ON_OWNED:
        data->is_overwritten = event == ON_OVERWRITTEN;
        break;
    case ON_BACKGROUND_STARTED:
    case ON_BACKGROUND_ENDED:
        CHECK(data->is_in_background == (event == ON_BACKGROUND_ENDED));
        data->is_in_background = event == ON_BACKGROUND_STARTED;
        break;
    case ON_COMMIT_STALLED:
        data->store_health = data->store_error != 0 ? STORE_FAILING : STORE_STALLED;
        break;
    case ON_COMMIT_ENDED:
        data->store_health = data->store_error != 0 ? STORE_FAILING : STORE_HEALTHY;
        break;
    case ON_OUTCOME_FORGOTTEN:
        data->is_in_doubt = true;
        break;
    case ON_STORED:
        data->is_in_doubt = false;
        data->mtime_source =
            data->changes.kind == DATA_CLEAN ? MTIME_FROM_RECORD : data->mtime_source;
        break;
    case ON_DISCARDED:
    case ON_FILE_JOINED:
        data->is_in_doubt = false;
        break;
    case ON_TRUNCATED:
        data->is_in_doubt = false;
        data->disposal = DISPOSAL_KEEP;
        break;
    case ON_DROPPED:
        data->disposal = data->task == NULL || !data_is_dirty(data) ? DISPOSAL_KEEP
                         : data->drop_reason == NULL                ? DISPOSAL_DISCARD
                                                                    : DISPOSAL_SAVE;
        break;
    default:
        break;
    }
}

static void check_data(const struct data *data)
{
    if (data->role == DATA_OLD_VERSION) { /* S1, S2 */
        CHECK(data->naming == NAMING_NONE && data->changes.kind == DATA_CLEAN);
        CHECK(!data_is_unstored(data) && !data_is_new(data) && !data->is_covered);
    }
    CHECK(data->changes.kind == DATA_CLEAN || data_is_loaded(data) || data_is_local(data)); /* S3 */
    CHECK(data->disposal == DISPOSAL_KEEP || data->task != NULL);                           /* S4 */
    CHECK((data->store_health == STORE_FAILING) == (data->store_error != 0));               /* S5 */
    CHECK((data->store_health == STORE_FAILING) == (data->failures > 0));
    CHECK(data->is_covered ? !data_is_exclusive(data) : !data_is_promised(data)); /* S6 */
}

void data_handle(struct data *data, enum data_event event)
{
    data->naming = NEXT(naming_moves, event, data->naming);
    data->creation = NEXT(creation_moves, event, data->creation);
    data->provenance = NEXT(provenance_moves, event, data->provenance);
    data->freshness = NEXT(freshness_moves, event, data->freshness);
    data->mtime_source = NEXT(mtime_moves, event, data->mtime_source);
    move_data(data, event);
    check_data(data);
    unstored_touch(data->mount, data->inode);
}

/* --- Descriptions */

static const struct move writing_moves[] = {
    { FD_TRUNCATED, ANY, WRITING_REPLACEMENT },
    { FD_TRUNCATION_POSTPONED, WRITING_REPLACEMENT, WRITING_POSTPONED },
    { FD_CHANGE_BEGUN, WRITING_POSTPONED, WRITING_IN_PLACE },
    { FD_CHANGE_BEGUN, WRITING_NOTHING, WRITING_IN_PLACE },
};

static const struct move pending_moves[] = {
    { FD_APPENDED, PENDING_NOTHING, PENDING_APPENDS },
    { FD_APPENDED, PENDING_EDITS, PENDING_MIXED },
    { FD_EDITED, PENDING_NOTHING, PENDING_EDITS },
    { FD_EDITED, PENDING_APPENDS, PENDING_MIXED },
    { FD_EDITS_STORED, PENDING_EDITS, PENDING_NOTHING },
    { FD_EDITS_STORED, PENDING_MIXED, PENDING_APPENDS },
    { FD_APPENDS_STORED, PENDING_APPENDS, PENDING_NOTHING },
    { FD_APPENDS_STORED, PENDING_MIXED, PENDING_EDITS },
    { FD_ALL_STORED, ANY, PENDING_NOTHING },
    { FD_TRUNCATION_POSTPONED, PENDING_EDITS, PENDING_NOTHING },
    { FD_TRUNCATION_POSTPONED, PENDING_MIXED, PENDING_APPENDS },
};

static const struct move custody_moves[] = {
    { FD_WRITTEN_BY_OPENER, CUSTODY_IDLE, CUSTODY_OPENER },
    { FD_WRITTEN_BY_OTHER, CUSTODY_IDLE, CUSTODY_SHARED },
    { FD_WRITTEN_BY_OTHER, CUSTODY_OPENER, CUSTODY_SHARED },
    { FD_KEPT_AS_STREAM, ANY, CUSTODY_STREAM },
    { FD_KEPT_OTHERWISE, ANY, CUSTODY_SHARED },
    { FD_GIVEN_UP, ANY, CUSTODY_NONE },
};

static const struct move memory_moves[] = {
    { FD_FAULTED, MEMORY_UNTOUCHED, MEMORY_FAULTED },
    { FD_FOUND_UNCHANGED, MEMORY_FAULTED, MEMORY_UNCHANGED },
    { FD_PAGE_WRITTEN, MEMORY_UNCHANGED, MEMORY_CHANGED_LATE },
    { FD_EXEMPTED, MEMORY_FAULTED, MEMORY_EXEMPT },
    { FD_EXEMPTED, MEMORY_UNCHANGED, MEMORY_EXEMPT },
    { FD_EXEMPTED, MEMORY_CHANGED_LATE, MEMORY_EXEMPT },
    { FD_MADE_LOCAL, ANY, MEMORY_LOCAL },
};

/* The moves of the booleans. */
static void move_description(struct description *self, enum description_event event)
{
    switch (event) {
    case FD_CREATED:
    case FD_FINISHED:
        self->is_maker = event == FD_CREATED;
        break;
    case FD_TRUNCATED:
        self->is_replacing = self->is_maker = self->is_untouched = true;
        self->is_stale = self->is_overtaken = self->is_flushed = false;
        break;
    case FD_CHANGE_BEGUN:
        self->is_untouched = false;
        break;
    case FD_TRUNCATION_POSTPONED:
    case FD_REPLACEMENT_ENDED:
        self->is_replacing = false;
        break;
    case FD_CHANGES_DROPPED:
    case FD_RESTARTED:
        self->is_stale = event == FD_CHANGES_DROPPED;
        self->is_overtaken = false;
        break;
    case FD_OVERTAKEN:
        self->is_overtaken = true;
        break;
    case FD_WRITTEN_BY_OPENER:
    case FD_WRITTEN_BY_OTHER:
    case FD_FLUSHED:
        self->is_flushed = event == FD_FLUSHED;
        break;
    default:
        break;
    }
    /* These last until the description is closed. */
    self->has_locked |= event == FD_LOCKED;
    self->is_expelled |= event == FD_EXPELLED;
}

static void check_description(const struct description *self)
{
    bool may_use_pages = description_can_read(self) && !self->is_append;
    CHECK(may_use_pages || self->caching == CACHING_DIRECT);                      /* S7 */
    CHECK(!description_can_write(self) || self->data->role == DATA_WORKING_COPY); /* S8 */
}

void description_handle(struct description *self, enum description_event event)
{
    move_description(self, event);
    self->writing = NEXT(writing_moves, event, self->writing);
    self->pending = NEXT(pending_moves, event, self->pending);
    self->custody = NEXT(custody_moves, event, self->custody);
    self->memory_use = NEXT(memory_moves, event, self->memory_use);
    check_description(self);
    if (description_can_write(self) || self->has_locked || self->is_expelled) {
        unstored_touch_description(self); /* no event changes the record of a plain reader */
    }
}
