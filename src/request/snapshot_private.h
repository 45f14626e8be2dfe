/* What verb_pin.c and verb_snapshot.c share; for nobody else. */
#ifndef REQUEST_SNAPSHOT_PRIVATE_H
#define REQUEST_SNAPSHOT_PRIVATE_H

#include "proto/peer.pb-c.h"
#include "request/request_private.h"
#include "store/store_snapshot.h"
#include "store/txn_table.h"

/* A group that is led here. */
struct snapshot_held {
    uint32_t group;
    uint64_t term;
    struct request *request; /* that waits for the word of a majority */
    struct replica *replica; /* NULL: has it */
    struct replica_read read;
};

/* What is held here at present. */
struct snapshot_hold {
    uint64_t id;             /* 0: nothing */
    struct request *request; /* is answered when all is pinned; NULL: it was */
    struct env_timer timer;
    struct store_snapshot *store_snapshot;
    struct snapshot_held *held;
    size_t count;
};

struct snapshots {
    struct requests *requests;
    struct list known; /* struct snapshot, oldest first */
    size_t count;
    uint64_t read_us; /* when any was read last, or kept */
    struct snapshot_hold hold;
    /* Taking them. */
    struct request_origin self; /* this node, as it asks itself */
    uint64_t asked, awaited;    /* its last question, by number; the last one of a round */
    struct list openings;       /* who wait for the next one */
    struct request *round;      /* that takes one now; NULL: none does */
    struct env_timer timer;     /* the round is given up; or the next may begin */
    bool is_pausing;
    uint32_t hold_us;
};

static inline struct snapshots *snapshots_of(const struct request *request)
{
    return request_owner(request)->snapshots;
}

/* --- verb_pin.c */

void snapshot_hold_init(struct snapshots *snapshots);
/* Lets all go on, and forgets what was pinned. */
void snapshot_hold_end(struct snapshots *snapshots);
void snapshots_forget_all(struct snapshots *snapshots);

#endif
