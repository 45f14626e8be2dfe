/* Ties the commands that `cairn` prints to the cluster that they are about.
 *
 * A user pastes such a command into a shell that may be set up for another cluster. There, a
 * transaction id is a valid time, and a snapshot, a user or a node may have the same name. So every
 * printed command that changes something begins with printed_command, which adds --cluster ID. The
 * pasted command compares that id with its cluster's before it sends a request.
 *
 * Endpoints could not replace the id: a loopback address means another cluster on each host. */
#ifndef TOOLS_PRINTED_COMMAND_H
#define TOOLS_PRINTED_COMMAND_H

#include "base/err.h"
#include "tools/cli/ctl.h"

struct printed_command {
    char text[2048];
};

/* Returns "cairn NAME --cluster ID", where `name` is like "snapshot remove". A node must have
 * answered on ctl->cairn.
 *
 * The options that have chosen the cluster and the user follow, so that the command works in the
 * shell that ran this one. They name only files, and never a token. */
struct printed_command printed_command(const struct ctl *ctl, const char *name);
/* The same for a caller that has the cluster's id, in hexadecimal, from elsewhere. It adds no
 * further options. */
struct printed_command printed_command_for(const char *cluster_id, const char *name);

/* Whether the text is a valid value of --cluster. */
bool printed_command_is_id(const char *text);
/* Returns 0 if the new handle reaches the cluster that --cluster names, or if that is not given. */
int printed_command_check(const struct ctl *ctl, struct cairn *cairn, struct err *err);

#endif
