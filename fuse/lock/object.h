/* The lock object of a file, and what the files of this directory share. */
#ifndef FUSE_LOCK_OBJECT_H
#define FUSE_LOCK_OBJECT_H

#include "base/hashchain.h"
#include "grants.h"
#include "locks.h"
#include "rivals.h"

struct locks {
    struct locks_hooks hooks;
    void *arg;
    struct session session;
    struct rivals rivals;
    struct list objects;
    struct hashchain by_place; /* the same objects */
    struct list active;        /* those with a request, or with a table that is not settled */
    struct list runnable;      /* those that may be able to take a step */
    bool is_running;
    bool has_stranded_lines;           /* of released locks, which the user may not remove */
    uint64_t used_us;                  /* when an object last ended; monotonic */
    uint64_t suspended_us;             /* when the log said so; else 0 */
    struct lock_table own, stored_own; /* object.c: room for comparisons */
};

/* object.c has the diagram. */
enum object_state { OBJECT_CURRENT, OBJECT_READING, OBJECT_WRITING, OBJECT_STALE, OBJECT_KNOCKING };

/* Lines that are stored beyond the granted locks (spare.c). */
struct spare {
    struct lock owner; /* its range does not count */
    uint64_t until_us; /* monotonic; 0: there are none; UINT64_MAX: a call is being served */
};

/* Times are monotonic. */
struct lock_object {
    struct locks *locks;
    struct list link, in_active, in_runnable;
    struct hashchain_node by_place;
    struct lock_place place;
    struct grants grants;
    struct spare spare;
    struct list queue;            /* the oldest request first */
    struct lock_request *current; /* the one in REQUEST_CLAIMING or a later state; or NULL */
    uint64_t due_us;              /* of its next step */

    enum object_state state;
    struct stored_table {
        struct lock_table lines;
        char *text; /* NULL: there is no record */
        size_t size;
    } stored, sent;     /* what the last exchange has shown, and what is being written */
    uint64_t version;   /* of `stored` */
    uint64_t exchanges; /* counts the reads and writes that were sent */
    uint64_t seen;      /* the one that has shown `stored` */
    uint64_t progress_us;
    uint64_t poll_us, poll_pause_us;   /* the next read for requests in REQUEST_POLLING */
    uint64_t retry_us, retry_pause_us; /* with OBJECT_STALE; the pause is 0 unless one has failed */
    uint64_t losing_us; /* since when other mounts have been ahead of each write; or 0 */
    bool is_reader;     /* the user may not write the file */
};

#define REQUEST(link_) container_of(link_, struct lock_request, link)

/* Whether a request to the cluster is in flight. */
static inline bool object_is_busy(const struct lock_object *object)
{
    return object->state != OBJECT_CURRENT && object->state != OBJECT_STALE;
}

static inline bool object_has_spare(const struct lock_object *object)
{
    return object->spare.until_us != 0;
}

static inline bool request_is_release(const struct lock_request *request)
{
    return request->verb == LOCK_RELEASE || request->verb == LOCK_CLOSE;
}

/* --- locks.c */

/* The object takes its next steps in locks_run. */
void locks_wake(struct lock_object *object);
/* Ends the session, and with it all locks. */
void locks_give_up(struct locks *locks);

/* --- object.c */

/* The object of the place, which is made if necessary. */
struct lock_object *object_get(struct locks *locks, const struct lock_place *place);
void object_free(struct lock_object *object);
/* Starts the read or write that is needed, if any. Returns when it should be called again. */
uint64_t object_reconcile(struct lock_object *object, uint64_t now_us);
void object_check(const struct lock_object *object);

/* Whether the stored table has exactly the locks that the mount wants to have. */
bool object_is_matched(const struct lock_object *object);
/* Whether the line is a lock of another session that is not known to have ended. */
bool object_is_rival_line(const struct lock_object *object, const struct lock *line);

/* --- queue.c */

/* Moves the requests on as far as they can go. Returns when it should be called again. */
uint64_t queue_serve(struct lock_object *object, uint64_t now_us);
/* The table or the session has changed, so a claim that is not stored yet is decided again. */
void queue_reconsider(struct lock_object *object);
/* The nodes have refused the object's last write. Returns true if it was for a claim. */
bool queue_refuse_write(struct lock_object *object, int error);
/* Fails all requests that need the cluster. */
void queue_refuse_all(struct lock_object *object, int error);

/* --- waiters.c */

/* Appends the waiters' lines that the next write should have. Returns whether this mount's own
 * differ from the stored ones. */
bool waiters_collect(const struct lock_object *object, uint64_t now_us, struct lock_table *out);
/* Asks whether the other waiters are alive, so that a later write can drop the dead ones. */
void waiters_watch(struct lock_object *object);
/* Whether another mount has waited longer for a conflicting lock, which it could have now. */
bool waiters_precede(const struct lock_object *object, const struct lock_request *request);
bool waiters_include(const struct lock_object *object, const struct lock_request *request);
/* Returns true, and fills in the request, if a mount that cannot add its line should knock. */
bool waiters_knock(const struct lock_object *object, uint64_t now_us, struct cairn_request *out);
/* Takes in the attributes of the table that was just read. */
void waiters_note_knock(struct lock_object *object, const struct cairn_meta *meta);

/* --- spare.c */

/* A lock or release is about to be served. That begins, keeps or ends the spare lines. */
void spare_note_start(const struct lock_request *request);
/* Ends them if they may not stay. Returns when it should be called again. */
uint64_t spare_review(struct lock_object *object, uint64_t now_us);
/* Adds them to the mount's locks. The object must have some. */
void spare_add_lines(const struct lock_object *object, struct lock_table *own);

/* --- cycles.c */

/* Whether the owner of the local lock waits, perhaps through others, for the request's owner. */
bool cycles_would_close(const struct lock_request *request, const struct lock *obstacle);

#endif
