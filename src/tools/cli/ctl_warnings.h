/* Warnings about arguments that are valid but match nothing, probably by mistake. They go to
 * standard error and change neither the output nor the exit code.
 *
 * Commands need not ask for the check of their prefixes. It finds them in the command's row of the
 * table: every argument and option value that help shows as PREFIX, unless the row has
 * has_literal_prefix. cairn_selection_warning decides what is a mistake. */
#ifndef TOOLS_CTL_WARNINGS_H
#define TOOLS_CTL_WARNINGS_H

#include "tools/cli/ctl.h"

/* Checks PREFIX, KEY|PREFIX, --key and --by. Call it before the command runs, because the command
 * may delete the keys, or never end. */
void warnings_check_arguments(struct ctl *ctl);
/* Checks one key, for a command that succeeds although the key does not exist. `prefix_usage`
 * tells the user how the command takes a prefix instead. */
void warnings_check_key(struct ctl *ctl, const char *key, const char *prefix_usage);
/* Checks the range and the filter of a scan that has found nothing. `where` may be NULL. */
void warnings_check_empty_scan(struct ctl *ctl, const struct cairn_scan_options *options,
                               const char *where);
/* Warns, once, if the age of a stale read is unknown. */
void warnings_check_staleness(uint64_t staleness_ms);

#endif
