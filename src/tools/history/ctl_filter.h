/* A rule's filter on the command line: the options --exclude, --unexclude and --versions, their
 * display, and the notice that a read of the past has skipped keys. */
#ifndef TOOLS_CTL_FILTER_H
#define TOOLS_CTL_FILTER_H

#include "base/bytes.h"
#include "client/history/rule_edit.h"
#include "tools/cli/ctl.h"

/* Reads these options into an edit that has its prefix. Returns 0 or an exit code. Call filter_fini
 * in both cases. */
int filter_read(struct ctl *ctl, struct cairn_rule_edit *edit);
void filter_fini(struct cairn_rule_edit *edit);

/* Returns the patterns, separated by spaces. Free the text with mem_free. */
char *filter_list_exclusions(const struct cairn_rule_filter *filter);
/* Returns a text such as "5 versions of each key, without *.o build/", or "" for an empty filter.
 * Free it with mem_free. */
char *filter_describe(const struct cairn_rule_filter *filter);
/* Adds the members "exclude" and "max_versions". */
void filter_add_json(const struct cairn_rule_filter *filter, json_t *object);

/* For a command that has read the past or the log of a prefix: says on standard error which keys
 * the rules exclude there. It says nothing if the command's points were all named snapshots. */
void filter_note_skipped(struct ctl *ctl, struct span prefix);

#endif
