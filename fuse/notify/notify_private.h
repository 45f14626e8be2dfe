/* What the files of this directory share. */
#ifndef FUSE_NOTIFY_PRIVATE_H
#define FUSE_NOTIFY_PRIVATE_H

#include "base/bytes.h"
#include "base/check.h"
#include "fuse/op/op.h"
#include "fuse/op/own_change.h"
#include "fuse/sys/notifier.h"
#include "notify.h"
#include "notify_tree.h"

enum {
    NOTIFY_QUEUED_MAX = 65536, /* then the watches are not read, and may fall behind */
    NOTIFY_PER_TICK = 256,     /* changes or names, before the kernel is served */
    NOTIFY_KNODES_MAX = 8,     /* of one file that get an event */
    NOTIFY_MOVES_MAX = 16,
    NOTIFY_OWN_SLOTS = 8192,
    NOTIFY_FOREIGN = 1, /* as a stamp: a change that is not only this mount's */
};

struct feed {
    struct cairn_watch *watch; /* NULL: to be opened at due_us */
    uint64_t due_us;           /* UINT64_MAX while a fetch is pending */
    int status;                /* CAIRN_BUSY at first, 0 when it is ready, else its last error */
    bool has_moved;            /* since its token was saved */
    /* After a crash. */
    char *since;    /* the dead worker's token, until the watch has resumed from it; or NULL */
    bool is_replay; /* it has resumed, and may report changes that the listing has shown */
    bool has_gap;   /* changes without events may be hidden in the listing */
};

/* One call of the child. */
struct step {
    enum notifier_event event;
    uint64_t knode; /* to return for the name; 0: the latest one, or else the stand-in */
    bool needs_stand_in;
    bool may_detach; /* a new directory is reported although the kernel has it already */
};

/* The events of one name. */
struct delivery {
    struct tree_name *name; /* NULL: none is in progress */
    enum delivery_phase { DELIVERY_TAKEN, DELIVERY_VERIFIED, DELIVERY_PLANNED } phase;
    bool is_waiting;  /* for the cluster or the child */
    bool is_calling;  /* for the child */
    bool is_outdated; /* the plan must be made again */
    bool is_directory;
    bool is_replaced; /* the name is reported as deleted and created, although it exists */
    bool has_id;      /* the verification has found a directory, with this id or 0 */
    uint64_t id;
    uint64_t taken_us, due_us;
    uint64_t written, changed; /* taken from the name */
    uint64_t stand_in;         /* the node id of an inode that only the child sees */
    uint64_t touched;          /* the knode of this call's SETATTR; or 0 */
    uint64_t visited;          /* a directory's knode that the next call waits for; or 0 */
    uint64_t held_us;          /* since when the next call has waited for moves; or 0 */
    struct step steps[NOTIFY_KNODES_MAX + 2];
    unsigned step_count, next_step, attempts;
    struct resolve resolve;
};

/* A lookup for which the kernel may be moving a directory's dentry. */
struct move {
    uint64_t knode, from; /* the directory and its old parent */
    uint64_t until_us;
    pid_t thread;
};

struct notify {
    struct mount *mount;
    struct ledger *ledger; /* or NULL */
    struct mapping_path directory;
    struct mapping_target prefix; /* of its keys */
    struct tree tree;
    struct feed names, links;
    uint32_t listing; /* counts the starts of `names` */
    char *listed; /* after a crash: the token of that listing's end, until the replay is there */
    struct delivery delivery;
    uint64_t own[NOTIFY_OWN_SLOTS];
    struct move moves[NOTIFY_MOVES_MAX];
    bool is_stopped;
};

/* --- notify_feed.c: from the cluster's changes to the tree */

void feed_tick(struct notify *notify, struct feed *feed);
/* When feed_tick has something to do; UINT64_MAX: never. */
uint64_t feed_due_us(const struct notify *notify, const struct feed *feed);
/* Saves the watch's position, unless changes are waiting for their events. */
void feed_save(struct notify *notify, struct feed *feed);
/* Whether the path is that of the watched directory, or below it. */
bool feed_covers(const struct notify *notify, const struct mapping_path *path);

/* --- notify_token.c: the ledger's record of a watch's position */

/* All of the watch's changes so far have had their events. Without a ledger, it does nothing. */
void token_save(const struct notify *notify, const struct feed *feed);
/* Returns the token that was saved last, as a string to free; or NULL. */
char *token_load(const struct notify *notify, const struct feed *feed);

/* --- notify_own.c: this mount's changes */

void own_note(struct mount *mount, const struct own_change *change);
/* Identifies one change of a key. It is neither 0 nor NOTIFY_FOREIGN. */
uint64_t own_stamp(struct span key, uint64_t version);
/* Whether the stamp is that of a change which the kernel has not reported. False for 0. */
bool own_is_news(const struct notify *notify, uint64_t stamp);
/* One stamp for two changes. */
uint64_t own_merge(const struct notify *notify, uint64_t a, uint64_t b);
/* Whether this mount may have removed the name lately. */
bool own_was_removed(const struct notify *notify, const struct mapping_path *path);

/* --- notify_move.c: directories that another host has moved to another parent */

/* The thread's lookup is to return the directory under a new parent. False: not yet. */
bool move_begin(struct mount *mount, const struct knode *directory, pid_t thread);
/* The thread has sent a GETATTR for the knode, so the kernel has finished its lookup. */
void move_end(struct notify *notify, uint64_t knode, pid_t thread);
/* Whether the delivery's next call must wait. */
bool move_holds_call(struct notify *notify);
/* The knode that the child gets for a directory, in place of `latest`. NULL: decline the request. */
struct knode *move_choose_knode(struct notify *notify, struct knode *latest, uint64_t parent,
                                const char *text);

/* --- notify_arrival.c: new directories that a local process has found before their event */

/* Whether processes must not enter this directory yet. False for a file. */
bool arrival_is_pending(struct mount *mount, const struct knode *knode);
/* Answers a GETATTR for it once they may. */
void arrival_await(fuse_req_t request, const struct knode *knode);

/* --- notify_deliver.c: from the tree's queue to calls of the child */

void deliver_tick(struct notify *notify);
/* Watchers have got IN_CREATE or IN_DELETE for the delivery's name. */
void deliver_note_told(struct notify *notify, enum notifier_event event);
/* The inode that the mount has for the name, or NULL. */
struct inode *deliver_inode(const struct notify *notify, const struct tree_name *name);
/* The knode that a lookup has returned last, or NULL. Accepts NULL. */
struct knode *deliver_latest_knode(const struct inode *inode);

#endif
