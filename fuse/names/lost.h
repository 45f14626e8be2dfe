/* Which partitions have no majority, so that lookups can do without them. */
#ifndef FUSE_LOST_H
#define FUSE_LOST_H

#include "base/bytes.h"
#include "base/limits.h"
#include "base/list.h"
#include "client/cairn.h"

struct mount;

enum { LOST_WORDS = LIMIT_PARTITIONS_MAX / 64 };

/* A scan of all partitions that is under way. Embed it. */
struct lost_wait {
    struct list link; /* in lost->waits */
    uint64_t began_us;
    struct span prefix;                      /* of the scan; borrowed */
    void (*restart)(struct lost_wait *wait); /* the set of lost partitions has changed */
};

struct lost {
    struct mount *mount;
    size_t count;        /* of lost partitions; 0 also if all are */
    uint64_t generation; /* changes with `bits` */
    uint64_t bits[LOST_WORDS];
    struct list waits; /* oldest first */
    /* The survey. */
    uint64_t silent[LOST_WORDS];
    uint64_t survey_generation; /* when it began */
    size_t next, running;
    bool is_of_all;
    uint64_t all_due_us, again_due_us;
    size_t prefix_size;
    uint8_t prefix[CAIRN_KEY_BYTES_MAX + 1];
};

void lost_init(struct lost *lost, struct mount *mount);
/* Whether the key's partition is lost. */
bool lost_has_key(const struct lost *lost, struct span key);
/* Makes a scan that was just opened leave out the lost partitions. Its result is void if the
 * generation has changed by its end. */
void lost_skip(struct lost *lost, struct cairn_scan *scan);
/* `restart` may be called until the wait is removed from the list. It has been removed by then. */
void lost_watch(struct lost *lost, struct lost_wait *wait);
void lost_tick(struct lost *lost, uint64_t now_us);

#endif
