/* Whether this node may have promised something to holders (replica/cache_leases.h) in the life before this one. If so it *rests* after its start for as long as a
 * promise lasts: it takes part in nothing and answers nobody, since it doesn't know any more whom it would have to ask.
 *
 * The file "vows" in the data folder says so. It is there before the first promise is given, and goes when nobody has held anything for a while. A node that
 * has just joined rests, too: holders who can't reach it are to hear of it first. */
#ifndef NODE_LEASE_GRACE_H
#define NODE_LEASE_GRACE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct node;

struct lease_grace {
    bool is_written;
    uint64_t rests_until_us; /* 0: it doesn't rest */
    uint64_t held_us;        /* when somebody was seen to hold something */
};

/* The cluster's data are open. */
void lease_grace_begin(struct node *node, bool has_joined);
static inline bool lease_grace_rest(const struct lease_grace *lease_grace)
{
    return lease_grace->rests_until_us != 0;
}
/* Before a promise is given; ctx: the node. 0, or why none can be. */
int lease_grace_write(void *ctx);
void lease_grace_tick(struct node *node);

#endif
