/* What the log says, once each, when something goes wrong and when it is well again: a majority out of reach, primaries that come and go,
 * no room. And whom a node waits for that has no cluster yet. Looked at some times a second; nothing depends on it. */
#ifndef NODE_ALARMS_H
#define NODE_ALARMS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct node;

/* Something that is wrong, or not: told when it has lasted, so that what comes and goes is one story. */
struct alarm {
    bool is_on;
    uint64_t since_us;   /* when it last began to look otherwise than is_on says; 0: it doesn't */
    uint64_t changed_us; /* when is_on changed; 0: never */
};

/* Whether is_on has changed: what is_bad says has held for on_us, or off_us. */
bool alarm_update(struct alarm *alarm, bool is_bad, uint64_t now_us, uint64_t on_us, uint64_t off_us);

struct alarms {
    uint64_t looked_us;
    struct alarm majority, store, disk;
    size_t primaries;           /* as told last */
    uint64_t first_us, last_us; /* changes since; 0: none */
    /* While there is no cluster. */
    char missing[256];
    uint64_t told_us;
};

void alarms_tick(struct node *node);
/* Partitions with a replica here and no majority now; 0 unless there have been any for a while. */
size_t alarms_without_majority(const struct node *node);
/* This node leads a partition from now on, or no longer. */
void alarms_primary(struct node *node);
/* The node stops: what is still to be said. */
void alarms_end(struct node *node);

#endif
