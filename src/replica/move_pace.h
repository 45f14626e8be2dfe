/* The pace of moves: how much a node sends to replicas that are only to take the place of living ones.
 *
 * Nothing is at risk while such a copy is made, so where clients keep the node busy it goes gently: as quick as it can be, it would take the
 * processors and the disks that they wait for. Its images and what is read of the log for it share one token bucket. On a node with little to do
 * that fills at the rate of all images. For groups that lack a member there is no pace.
 *
 * A slow move must still end. The log is kept for it, so it hurries when that becomes long: soon it would be cut, and all begin anew.
 *
 * Looked at with every tick. Arithmetic only: no clock, no disk. */
#ifndef REPLICA_MOVE_PACE_H
#define REPLICA_MOVE_PACE_H

#include <stdbool.h>
#include <stdint.h>

/* Zeroed: no image is admitted before the first look. */
struct move_pace {
    uint64_t held_below;    /* as in the topology */
    int64_t tokens;         /* bytes that may be sent; below zero: owed */
    uint64_t looked_us;     /* when the bucket was filled last */
    uint64_t counted_us;    /* since when operations are counted, */
    uint64_t counted;       /* and how many there had been by then */
    uint64_t busy_until_us; /* clients count as waiting until then */
};

/* What the node sees. */
struct move_pace_view {
    uint64_t now_us;
    uint64_t operations; /* of clients, since the node began */
    uint64_t gentle_bytes_per_second, bytes_per_second;
    uint64_t log_bytes, log_budget;
    uint64_t held_below;
};

enum move_part { MOVE_IMAGE, MOVE_ENTRIES };

void move_pace_look(struct move_pace *pace, const struct move_pace_view *view);
/* Whether the move to this replica waits for the end of `topology pause`: no image is opened, no entry read for it. */
bool move_pace_holds(const struct move_pace *pace, uint64_t replica);
/* May a piece be read now? Entries go first: they end a move whose image has arrived, and the log is kept until then. */
bool move_pace_admits(const struct move_pace *pace, enum move_part part);
/* Counts a piece that was admitted: the most that it may have when its read begins, so that many groups don't begin at once; what it had less, below
 * zero, when it has ended. */
void move_pace_spend(struct move_pace *pace, int64_t bytes);

#endif
