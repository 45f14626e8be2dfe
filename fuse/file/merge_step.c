/* See merge_step.h.
 *
 *   changes     the file has another version   it was removed or replaced
 *   attributes  set them                       set them in memory
 *   appended    append to that version         ESTALE
 *   patched     copy the written ranges        ESTALE
 *   edited      ESTALE if the bytes differ     ESTALE
 *   replaced    see truncation.c               ESTALE, unless it was only emptied
 *
 * Edits that overwrite all of the other version replace it (description.c, O5), unless that
 * version was only appended to.
 *
 * Changes that get ESTALE are saved (data_abandon). The appends among such edits go on alone. If a
 * truncation gives way, what other descriptions have written since counts as edits or appends.
 *
 * An *overdue* replacement (data.h) gets ESTALE: whatever is there may have been written after its
 * close. So do changes *in doubt*, because any other version may or may not contain them.
 *
 * If another client was first to store a new file, a blank file gives way. Appends and replacements
 * join that file, and the first column then applies. Both need permission to open it (opener.c). */
#include "merge_step.h"

#include "base/check.h"

static enum merge_step meet_after_truncation(const struct merge_facts *facts)
{
    switch (facts->since_truncation) {
    case META_SAME:
        return MERGE_SEND;
    case META_APPENDED:
        /* Another description's edits rest on the empty file, and conflict with the appends. */
        return facts->is_only_emptied && facts->has_edits ? MERGE_FAIL_TRUNCATION
                                                          : MERGE_TAKE_APPENDS;
    case META_EDITED:
        return facts->is_only_emptied || facts->has_appends ? MERGE_FAIL_TRUNCATION : MERGE_REFUSE;
    case META_REWRITTEN:
        break;
    }
    return facts->is_only_emptied ? MERGE_GIVE_WAY : MERGE_REPLACE;
}

static enum merge_step meet_same_file(const struct merge_facts *facts)
{
    bool is_pinned = facts->is_in_doubt || (facts->kind == DATA_REPLACED && facts->is_overdue);
    if (facts->is_dropping || facts->has_lost_lock || (is_pinned && !facts->is_seen_version)) {
        return MERGE_REFUSE;
    }
    if (facts->kind == DATA_REPLACED) {
        return meet_after_truncation(facts);
    }
    if (facts->is_overwritten && facts->bytes != BYTES_EQUAL && !facts->is_overdue) {
        return MERGE_REPLACE;
    }
    if (facts->bytes == BYTES_UNKNOWN) {
        return MERGE_COMPARE;
    }
    bool lacks_base = facts->bytes == BYTES_DIFFER && facts->kind != DATA_CLEAN;
    if (lacks_base && facts->kind == DATA_EDITED && !facts->has_appends) {
        return MERGE_REFUSE;
    }
    return lacks_base || (facts->kind == DATA_APPENDED && facts->has_chunks) ? MERGE_REBASE
                                                                             : MERGE_SEND;
}

static enum merge_step meet_nothing(const struct merge_facts *facts)
{
    if (facts->is_only_emptied && !facts->is_dropping) {
        return MERGE_GIVE_WAY;
    }
    return facts->kind == DATA_CLEAN ? MERGE_SET_IN_MEMORY : MERGE_REFUSE;
}

static enum merge_step meet_first_creator(const struct merge_facts *facts)
{
    if (facts->creation == CREATION_EXCLUSIVE || facts->creation == CREATION_TMPFILE) {
        return MERGE_FAIL_EXISTS;
    }
    if (facts->creation == CREATION_PROMISED && facts->found == FOUND_OTHER_FILE) {
        return MERGE_LOSE_NAME;
    }
    if (facts->is_blank && !facts->is_special) {
        return facts->denies_creator ? MERGE_DENY : MERGE_YIELD;
    }
    if (facts->found == FOUND_SAME_FILE) {
        return MERGE_RECOGNIZE;
    }
    /* Appends overwrite nothing, so they may come late. */
    bool is_in_time = !facts->is_in_doubt && (facts->kind == DATA_APPENDED || !facts->is_overdue);
    bool needs_no_base =
        facts->has_appends || facts->kind == DATA_REPLACED || facts->is_overwritten;
    if (!is_in_time || !needs_no_base || facts->is_special) {
        return MERGE_REFUSE;
    }
    return facts->denies_creator ? MERGE_DENY : MERGE_JOIN;
}

enum merge_step merge_next_step(const struct merge_facts *facts)
{
    if (facts->creation != CREATION_DONE) {
        CHECK(facts->found != FOUND_NOTHING); /* a free name is no conflict */
        return meet_first_creator(facts);
    }
    CHECK(facts->found != FOUND_OTHER_FILE); /* description.c, O3 */
    return facts->found == FOUND_SAME_FILE ? meet_same_file(facts) : meet_nothing(facts);
}
