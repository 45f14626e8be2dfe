/* Decides which surviving replicas of one group continue after a recovery. This is a pure function
 * of what salvage.c has read from them. The rules V1 to V12 are at the head of that file. */
#ifndef NODE_SALVAGE_RANK_H
#define NODE_SALVAGE_RANK_H

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"
#include "raft/members.h"

enum { SALVAGE_NONE = -1 };

struct salvage_position {
    uint64_t index;
    uint64_t term; /* 0 with an index: unknown (V11) */
};

struct salvage_facts {
    uint64_t id;
    uint64_t applied;               /* the last entry that its store has */
    uint64_t applied_term_max;      /* that entry has no later term than this */
    struct salvage_position last;   /* of its log */
    struct salvage_position intact; /* the last entry that it can apply without help */
    uint64_t readable_from;         /* the first entry from which another can catch up */
    struct raft_members members;    /* the newest that it knows; a count of 0: unknown */
    bool has_holes;                 /* some payload is damaged, possibly an applied one */
    bool has_damaged_chunks;        /* so it cannot send a replica snapshot (V10) */
    bool is_suspect;                /* its log may have lost whole entries */
    bool is_log_short;              /* on the disk, its log ends before `applied` (V11) */
    bool is_usable;                 /* its store is intact, and it is more than an empty learner */
};

/* Replicas are named by their place among the facts. */
struct salvage_choice {
    int best;                  /* SALVAGE_NONE: no replica is usable */
    int rival;                 /* the recovery must be refused, unless this is SALVAGE_NONE (V2) */
    bool has_majority;         /* a majority of the best replica's members survives */
    bool is_alone;             /* the best replica is or becomes the only member */
    uint64_t end;              /* its last entry that stays (V9) */
    bool is_kept[LIMIT_NODES]; /* the others are replaced */
    bool loses_entries[LIMIT_NODES]; /* after a damaged one, its log has entries that are dropped */
};

/* Of equally good replicas, it chooses the first. `count` is at most LIMIT_NODES. */
struct salvage_choice salvage_rank(const struct salvage_facts *facts, int count);

#endif
