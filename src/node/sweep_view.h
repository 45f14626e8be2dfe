/* What a node knows that decides whether it runs the sweep (client/repair/sweep.h).
 *
 * The node that leads the control group runs the passes, and logs event=swept with the fields
 * `freed`, `waiting` and `held`. It runs no pass if the last one left nothing to do and the digests
 * of its own partitions have not changed since. So an idle cluster sends no request. The node
 * counts passes in memory and measures days by its monotonic clock. A restart therefore delays the
 * sweep, and a wrong date has no effect on it.
 *
 * Once an hour, each node looks at its connections. It writes the key .cairn-locks/sweep-hold/,
 * with a TTL of three days, if a program other than a mount has stored a list over one of them.
 * While that key exists, passes log `held=yes` and free nothing, and their count starts again.
 *
 * Such a *hold* depends on a connection. It ends if the program is connected to no node for three
 * days, or if it connects again and stores no further list for that long. Two days later, the sweep
 * frees the lists that still have no file. */
#ifndef NODE_SWEEP_VIEW_H
#define NODE_SWEEP_VIEW_H

#include "node/node.h"

struct sweep_view {
    /* A connected client may need a list of extended attributes that has no file yet, and does not
     * rewrite it: a program other than a mount that has stored such a list. */
    bool needs_hold;
    /* The node leads the control group of a cluster that is no standby. */
    bool is_turn;
    /* Changes soon after each write to the node's partitions. It is 0 if the node has none. */
    uint64_t digest;
};

struct sweep_view node_view_sweep(struct node *node);

#endif
