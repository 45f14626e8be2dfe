/* What a mount holds in the cluster while its processes use a file as shared memory. ownership.c
 * has the rules; database.c and region.c say which files those are. */
#ifndef FUSE_OWNERSHIP_H
#define FUSE_OWNERSHIP_H

#include <fcntl.h>

#include "fuse/file/holder.h"
#include "fuse/file/lock_place.h"

enum ownership_stage {
    STAGE_NEW,       /* it has no lock yet */
    STAGE_READING,   /* only a database: other mounts may read it too */
    STAGE_CLAIMING,  /* only a database: it waits for those readers to leave */
    STAGE_OWNING,    /* no other mount uses the files */
    STAGE_BORROWING, /* only a database without an index: it relies on a process's lock */
};

/* Times are monotonic. */
struct ownership {
    struct list link; /* in mount->ownerships, while it has members */
    struct mount *mount;
    unsigned references;
    struct list members;
    uint64_t owner; /* of its locks */
    enum ownership_stage stage;
    bool has_page_writes;        /* region.c: mapped pages were written back in this stage */
    bool is_confirmed;    /* see ownership_confirm */
    bool is_data_file;           /* region.c: of LMDB or Berkeley DB; it need not be mapped */
    bool has_locked_log;         /* database.c: D7 is done, or cannot be */
    bool is_lost;                /* final */
    bool is_counted;             /* in the `ownerships` of its files */
    bool is_busy;                /* a call is moving it to another stage */
    bool is_counted_as_database; /* also in their `databases` */
    struct op_queue waiters;
    struct data *memory;         /* the mapped file; in STAGE_BORROWING, the log */
    struct data *database, *log; /* NULL for a region; the log can be a journal */
    struct locker *on_memory, *on_database, *on_log;
    uint64_t due_us; /* when `on_due` is called; 0: never */
    void (*on_due)(struct ownership *self);
    /* database.c: the last claim of another mount, and from when until when it was in the way. */
    struct lock rival;
    uint64_t rival_first_us, rival_last_us;
    uint64_t verified_us; /* database.c: when the last verification began; or 0 */
};

/* A description of the mapped file. */
struct member {
    struct list link;
    struct ownership *ownership; /* a reference */
    struct description *description;
    struct tenure *tenure; /* from STAGE_OWNING on */
    bool has_read;         /* it has asked for a read mark, so it has seen a valid index */
};

#define MEMBER(link_) container_of(link_, struct member, link)

/* The ownership in which the data is one of the files, or NULL. */
struct ownership *ownership_find(const struct data *data);
/* Give it a member at once. `database` and `log` may both be NULL. */
struct ownership *ownership_new(struct data *memory, struct data *database, struct data *log);
struct ownership *ownership_ref(struct ownership *self);
void ownership_unref(struct ownership *self);

void ownership_join(struct ownership *self, struct description *description);
/* Harmless if the description is no member. With `is_closing`, the files are stored. */
void ownership_leave(struct description *description, bool is_closing);
void ownership_enter(struct ownership *self, enum ownership_stage stage);
/* The region is known to be shared memory. Until then, a crash only ends the ownership, as if the
 * mount had found no changes (region.c, R2). From then on, the members lose a lock by it. */
void ownership_confirm(struct ownership *self);

static inline bool ownership_is_confirmed(const struct ownership *self)
{
    return self->is_confirmed || self->database != NULL;
}
static inline bool ownership_has_lost_file(const struct data *file)
{
    return !data_is_local(file) &&
           (file->is_overwritten || file->inode->is_detached || file->inode->is_displaced);
}

/* Another client has changed or removed `file`. The ownership is lost (M5). */
void ownership_break(struct ownership *self, const struct data *file);
void ownership_wake_at(struct ownership *self, uint64_t due_us,
                       void (*on_due)(struct ownership *self));
void ownership_tick(struct mount *mount, uint64_t now_us);

/* --- Requests of the kernel that must wait for an ownership */

struct shm_call;
typedef void (*shm_handler)(fuse_req_t request, struct shm_call *call);

/* The arguments of a request. */
struct shm_call {
    shm_handler handle;
    struct fuse_file_info file;
    size_t size; /* READ */
    off_t offset;
    struct flock flock; /* SETLK and GETLK */
    bool waits, is_test;
    void *change; /* of a file's bytes or size, or NULL; `handle` or `on_refused` frees it */
    void (*on_refused)(void *change);
    bool holds_pages; /* the kernel may block invalidations of pages until the reply */
};

struct held_call {
    struct placing placing; /* begins with the operation */
    struct shm_call call;
    struct ownership *ownership; /* a reference; or NULL */
    op_step serialized;
    bool is_serialized;
    uint64_t until_us; /* monotonic: it tries again until then */
    struct lock_request request;
};

#define HELD(op_) container_of(op_, struct held_call, placing.op)

/* `ownership` may be NULL. The place is that of its mapped file. */
struct held_call *held_call_start(fuse_req_t request, const struct shm_call *call,
                                  struct ownership *ownership);
/* Waits until no other call is changing the ownership. Others wait until the operation ends. */
void held_call_serialize(struct op *op, op_step step);
/* Takes the lock for the call's ownership. It does not wait for holders. The step gets an error of
 * struct lock_request; after EAGAIN, request.obstacle is set. */
void held_call_lock(struct op *op, struct locker *locker, const struct lock_place *place,
                    struct lock lock, op_step step);
/* Ends the operation, and passes the request to its handler. */
void held_call_resume(struct op *op);
/* The same for another function. */
void held_call_pass(struct op *op, shm_handler next);

#endif
