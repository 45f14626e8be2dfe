/* Counts the changes and conflicts of a restore, and prints them. */
#include "tools/restore/restore_private.h"

#include <inttypes.h>

#include "tools/backup/saved_indexes.h"

static void list(struct restore *restore, const char *action, struct span key, const char *remark)
{
    if (restore->changes) {
        json_t *object = json_pack("{s:s}", "action", action);
        ctl_json_bytes(object, "key", key.data, key.size);
        json_array_append_new(restore->changes, object);
    } else {
        progress_end(&restore->progress);
        printf("%-10s  ", action);
        ctl_print_escaped(key.data, key.size);
        printf("%s%s\n", remark[0] ? "  " : "", remark);
    }
}

/* The way back is printed first, because the command may be killed. */
void restore_report_write(struct restore *restore)
{
    if (!restore->has_written) {
        progress_end(&restore->progress);
        way_back_print(&restore->way_back, stderr, true);
    }
    restore->has_written = true;
}

void restore_report_change(struct restore *restore, const char *action, struct span key,
                           const char *remark)
{
    restore->changed++;
    if (restore->is_dry_run) {
        list(restore, action, key, remark);
    } else {
        restore_report_write(restore);
    }
}

void restore_report_conflict(struct restore *restore, struct span key, const char *remark)
{
    char text[PAST_KEY_TEXT_BYTES + 8];
    restore->conflicts++;
    if (restore->is_dry_run) {
        list(restore, "conflict", key, remark);
    } else {
        progress_end(&restore->progress);
        (void)fprintf(stderr, "cairn: conflict: %s: %s\n",
                      ctl_escape(key.data, key.size, text, sizeof text), remark);
    }
}

void restore_report_unreadable(struct restore *restore, struct span key)
{
    char text[PAST_KEY_TEXT_BYTES + 8];
    progress_end(&restore->progress);
    (void)fprintf(stderr,
                  "cairn: unreadable: %s: its value is damaged, so the backup's replaces it\n",
                  ctl_escape(key.data, key.size, text, sizeof text));
}

void restore_report_merge(const struct restore *restore)
{
    uint64_t left = restore->is_exact || restore->is_missing_only ? 0 : restore->surplus;
    char rest[128] = "";
    if (left > 0) {
        (void)snprintf(rest, sizeof rest,
                       ", and %s %" PRIu64 " that %s not in the backup (--exact deletes such keys)",
                       restore->is_dry_run ? "leave" : "left", left, left == 1 ? "is" : "are");
    } else if (restore->deleted > 0) {
        (void)snprintf(rest, sizeof rest, ", of which %" PRIu64 " %s deleted", restore->deleted,
                       restore->deleted == 1 ? "was" : "were");
    }
    if (!restore->is_dry_run || left > 0) { /* a dry run has its count on standard output */
        (void)fprintf(stderr, "cairn: %s %" PRIu64 " key%s%s\n",
                      restore->is_dry_run ? "would change" : "changed", restore->changed,
                      past_plural(restore->changed), rest);
    }
    if (restore->changed == 0 && restore->conflicts == 0) {
        (void)fprintf(stderr,
                      "cairn: if backup %u was taken after the mistake, choose an earlier one with "
                      "--at; --list shows them\n",
                      restore->backup->number);
    }
    if (restore->into.size == 0 && !restore->is_dry_run) {
        saved_indexes_name_missing(ctl_open(restore->ctl), buf_span(&restore->walk.settings),
                                   restore->prefix);
    }
}
