/* State of read snapshots (snapshot.h) that is private to verb_snapshot_step.c and verb_snapshot.c. */
#ifndef REQUEST_SNAPSHOT_PRIVATE_H
#define REQUEST_SNAPSHOT_PRIVATE_H

#include "proto/peer.pb-c.h"
#include "request/request_private.h"
#include "store/snapshot/store_snapshot.h"
#include "store/txn/txn_table.h"

/* A held group, whose primary is on this node. */
struct snapshot_held {
    uint32_t group;
    uint64_t term;
    struct request *request; /* the KEEP that waits for a majority's confirmation */
    struct replica *replica; /* NULL once the confirmation has finished */
    struct replica_read read;
};

/* The hold that is in progress on this node. */
struct snapshot_hold {
    uint64_t id;             /* 0 if there is none */
    struct request *request; /* the HOLD to answer once all is pinned; NULL after that */
    struct env_timer timer;
    struct store_snapshot *store_snapshot;
    struct snapshot_held *held;
    size_t count;
};

struct snapshots {
    struct requests *requests;
    struct list known; /* struct snapshot, oldest first */
    size_t count;
    uint64_t read_us; /* when a snapshot was last read or created */
    struct snapshot_hold hold;
    /* State of the coordinator. */
    struct list openings;       /* clients that wait for the next snapshot */
    struct request *round;      /* the round that is taking a snapshot, or NULL */
    struct env_timer timer;     /* ends a round that takes too long, or the pause after one */
    bool is_pausing;
    uint32_t slack_us; /* by how much the next hold may exceed the time for the slowest link */
};

static inline struct snapshots *snapshots_of(const struct request *request)
{
    return request_owner(request)->snapshots;
}

/* --- verb_snapshot_step.c */

/* Returns the id of a new snapshot, by which other nodes can find this one. */
uint64_t snapshot_make_id(const struct request_host *host);
void snapshot_hold_init(struct snapshots *snapshots);
/* Resumes commits and discards the pins. */
void snapshot_hold_end(struct snapshots *snapshots);
void snapshots_forget_all(struct snapshots *snapshots);
/* On the coordinator: records who the reader in `id` is, and counts it toward its share. */
void snapshots_note_reader(struct snapshots *snapshots, uint64_t id, struct account *account,
                           const char *client);
/* Returns the id of a reader that this account has of an idle snapshot. If `account` is NULL,
 * returns the id of any idle snapshot. Returns 0 if there is none. */
uint64_t snapshots_find_idle(const struct snapshots *snapshots, const struct account *account,
                             uint64_t now_us);

#endif
