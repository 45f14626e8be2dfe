/* Paths on a mount in place of prefixes and keys (docs/reference/values.md#paths-on-a-mount).
 *
 * Commands need not ask for this. Before the command runs, a path is replaced by its key in every
 * argument and option value that help shows as PATH, PREFIX or NEW. Where help does not show PATH,
 * the user must confirm that, so a new command is safe by default. A script needs --path. */
#ifndef TOOLS_CTL_PATH_H
#define TOOLS_CTL_PATH_H

#include "tools/cli/ctl.h"
#include "tools/cli/mount_path.h"

/* Whether the command has an argument that may be a path. */
bool path_is_accepted(const struct ctl_command *command);
/* Whether a script may pass that path without --path. */
bool path_is_taken_in_scripts(const struct ctl_command *command);
/* Whether it has a prefix that may be a path only with the user's confirmation. */
bool path_needs_confirmation(const struct ctl_command *command);

/* Reads all prefixes, and may set the endpoints. Call it before the handle is opened. `is_declared`
 * says that the user passed --path. Returns 0, or prints an error and returns the exit code. */
int path_translate(struct ctl *ctl, bool is_declared);
/* For a command that is to protect a prefix by a rule or a snapshot. Warns if that argument looks
 * like a path or a mount's source, but has stayed a prefix and matches no key. Nothing else would
 * show that mistake before an undo fails. It refuses "." and "..", and returns like path_translate. */
int path_check_protected(struct ctl *ctl);
/* Frees the keys that have replaced paths. */
void path_free(struct ctl *ctl);

/* Two steps of that, for the working directory. The first takes its mount's endpoints unless others
 * are configured. The second fails if the mount shows another cluster; a node must have answered
 * before. Both return like path_translate. */
int path_use_endpoints(struct ctl *ctl, const struct mount_path *directory);
int path_check_cluster(struct ctl *ctl, const struct mount_path *directory);
/* Whether two lists of endpoints have one in common. */
bool path_share_endpoint(const char *left, const char *right);

#endif
