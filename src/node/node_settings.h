/* Distributes the settings (request/settings.h) to every node.
 *
 * A node with a replica of the control group sees a new value when it applies it. Each node passes
 * a new value on, in a greeting, to the peers that have not reported it. A value is replaced only by
 * a newer version. One that cannot be unpacked is logged and ignored.
 *
 *   S1  A node sends a new value on each link before any further Raft message.
 *   S2  A node writes a *saved* setting to its data directory before it handles the next frame.
 *
 * So once a primary that has a saved value has committed an entry, all later primaries of its
 * partition have that value too: one of their voters had it. Unique indexes rely on that. */
#ifndef NODE_NODE_SETTINGS_H
#define NODE_NODE_SETTINGS_H

#include "proto/client.pb-c.h"
#include "request/settings.h"

struct node;
struct peer_link;

struct node_settings {
    uint64_t saved_versions[SETTING_KINDS]; /* of the files in the data directory */
};

/* Memory for the settings of one greeting. */
struct settings_greeting {
    Cairn__V1__Setting items[SETTING_KINDS], *pointers[SETTING_KINDS];
};

/* Takes the saved settings from the data directory. Call it before the store is opened. */
void node_load_settings(struct node *node);
/* Takes newer values from the control group, and passes them on. Call it at the start, when that
 * group has applied something, and periodically. */
void node_check_settings(struct node *node);
/* Greets the peers that lack a value. */
void node_spread_settings(struct node *node);

/* Adds the versions to a greeting, and the values that the peer lacks. `link` may be NULL. The
 * greeting borrows from `room` and from the node. */
void node_tell_settings(const struct node *node, struct peer_link *link,
                        struct settings_greeting *room, Cairn__V1__Hello *hello);
/* Takes the newer values of a greeting. Call node_spread_settings once the link is up. */
void node_hear_settings(struct node *node, struct peer_link *link, const Cairn__V1__Hello *hello);

#endif
