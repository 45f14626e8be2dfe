/* The one door to the outside world: clock, random, timers, threads, files, network.
 *
 * Two implementations: env_uv.c (production: libuv) and t/sim/env/env_sim.c (virtual time, faults by seed). All other code
 * under src/ but the client's sockets reaches the world only through this header.
 *
 * One env serves one node. All calls and callbacks happen on the env's loop thread, except the file calls, which block
 * and are made inside a job's `work` (or before the loop runs), and env_now_us.
 *
 * A loop turn: the env delivers events (timers, network, job results), then runs what was deferred, in order, until
 * nothing is deferred any more; then it waits again. Callbacks never run inside the call that asked for them.
 */
#ifndef ENV_ENV_H
#define ENV_ENV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "base/issuance.h"
#include "base/list.h"
#include "base/mem.h"

struct env;
struct env_conn;     /* a byte stream, opaque, the env's memory */
struct env_listener; /* opaque */
struct env_file;     /* opaque */

/* --- Deferred work: runs once at the end of the current loop turn. Embed it; zeroed is idle. */
struct env_task {
    struct list link;
    void (*run)(struct env_task *task);
};

/* --- Timers, one-shot. Embed it; zeroed is idle. */
struct env_timer {
    void (*fire)(struct env_timer *timer);
    uint64_t due_us; /* monotonic; 0 when idle */
    void *impl[6];   /* the env's */
};

/* --- Jobs: `work` on a helper thread, then `done` on the loop. A job sees only what was handed to it and nobody changes.
 * Jobs of one class run one after another, in order, on that class's own thread; classes run beside each other. */
enum { ENV_FILE_THREADS = 4, ENV_FETCH_THREADS = 16 };
enum env_job_class {
    ENV_JOB_LOG,
    ENV_JOB_FLUSH,
    ENV_JOB_READ,
    ENV_JOB_WALK, /* long reads of the store, which must not hold up those of the log */
    ENV_JOB_FILE, /* the first of ENV_FILE_THREADS classes that write the log's chunk files */
    ENV_JOB_FETCH = ENV_JOB_FILE + ENV_FILE_THREADS, /* the first of those that read cold data */
    ENV_JOB_CLASSES = ENV_JOB_FETCH + ENV_FETCH_THREADS,
};
struct env_job {
    struct list link; /* the env's until done */
    void (*work)(struct env_job *job);
    void (*done)(struct env_job *job);
    void *impl[2];
};

/* --- Files. */
enum env_file_flags {
    ENV_FILE_READ = 1,
    ENV_FILE_WRITE = 2, /* read and write */
    ENV_FILE_CREATE = 4,
    ENV_FILE_EXCLUSIVE = 8, /* with CREATE: fail with ERR_EXISTS */
    /* With WRITE: writes whose memory begins at a multiple of ENV_FILE_DIRECT_ALIGN, and whose offset and size are multiples of
     * ENV_FILE_DIRECT_SECTOR, go straight to the disk where the file system can do that. For what is written once, synced at once and
     * seldom read: it saves a copy and the page cache's work, and writes no sectors around. Promises nothing: durable after
     * env_file_sync, as ever. */
    ENV_FILE_DIRECT = 16,
};
enum {
    ENV_FILE_DIRECT_ALIGN = 4096,
    ENV_FILE_DIRECT_SECTOR = 4096, /* disks with such sectors refuse less */
    ENV_FILE_BLOCK = 4096,         /* see env_file_block */
};

/* Tells files apart: no two files that exist or are open at the same time have the same id. */
struct env_file_id {
    uint64_t device, inode;
};

/* --- Network. What a connection tells its owner; on_close comes exactly once and is the last. */
struct env_conn_events {
    /* An outgoing connection stands. */
    void (*on_open)(void *ctx, struct env_conn *conn);
    /* Bytes arrived; valid during the call. */
    void (*on_data)(void *ctx, struct env_conn *conn, struct span data);
    /* The last env_conn_write is done and its memory is the caller's again. */
    void (*on_written)(void *ctx, struct env_conn *conn);
    /* Closed by the peer, by an error or by env_conn_close; status is 0 or ERR_…; conn is gone after the call. */
    void (*on_close)(void *ctx, struct env_conn *conn, int status);
};

/* File descriptors of this process. */
struct env_descriptors {
    uint64_t used, max; /* max: UINT64_MAX without a limit */
    uint64_t refused;   /* connections that were turned away for want of them, since the start */
};

/* Who the other side is, by what it has proven. */
struct env_identity {
    char name[64]; /* of its certificate (common name); "" if that is empty or longer */
    /* See wire/tls_trust.h. These follow the cluster, so they can change on an open connection. */
    bool is_server;  /* the certificate could be a node's */
    bool is_node;    /* it is one: valid for the host of a member, and not revoked */
    bool is_revoked; /* only where the env lets such a connection open */
    uint64_t expiry_s; /* of the certificate, in seconds since 1970 */
    struct issuance issuance;
    struct x509_st *certificate; /* for wire/tls_certificate.h; lasts as long as the connection */
};

struct env_ops {
    uint64_t (*now_us)(struct env *env);
    uint64_t (*wall_us)(struct env *env);
    void (*random)(struct env *env, void *out, size_t size);
    void (*defer)(struct env *env, struct env_task *task);
    void (*timer_start)(struct env *env, struct env_timer *timer, uint64_t delay_us);
    void (*timer_stop)(struct env *env, struct env_timer *timer);
    void (*job_start)(struct env *env, enum env_job_class class, struct env_job *job);
    void (*memory_trim)(struct env *env); /* NULL: there is nothing to give back */
    bool (*can_map)(uint64_t bytes);      /* NULL: without limits */

    int (*file_open)(struct env *env, const char *path, int flags, struct env_file **out, struct err *err);
    int (*file_read)(struct env_file *file, uint64_t offset, void *out, size_t size, size_t *got, struct err *err);
    int (*file_write)(struct env_file *file, uint64_t offset, const void *data, size_t size, struct err *err);
    int (*file_sync)(struct env_file *file, struct err *err);
    int (*file_size)(struct env_file *file, uint64_t *out, struct err *err);
    int (*file_resize)(struct env_file *file, uint64_t size, struct err *err);
    void (*file_close)(struct env_file *file);
    int (*file_rename)(struct env *env, const char *from, const char *to, struct err *err);
    int (*file_link)(struct env *env, const char *from, const char *to, struct err *err); /* NULL: no hard links */
    int (*file_remove)(struct env *env, const char *path, struct err *err);
    int (*file_identify)(struct env *env, const char *path, struct env_file_id *out, struct err *err);
    int (*dir_make)(struct env *env, const char *path, struct err *err);
    int (*dir_sync)(struct env *env, const char *path, struct err *err);
    int (*dir_list)(struct env *env, const char *path, void (*each)(void *ctx, const char *name), void *ctx,
                    struct err *err);
    int (*dir_lock)(struct env *env, const char *path, struct err *err);
    int (*dir_room)(struct env *env, const char *path, uint64_t *out, struct err *err); /* NULL: without limits */
    int (*dir_inodes)(struct env *env, const char *path, uint64_t *out, struct err *err); /* the same */

    int (*listen)(struct env *env, const char *address, void (*on_accept)(void *ctx, struct env_conn *conn), void *ctx,
                  struct env_listener **out, struct err *err);
    void (*listener_close)(struct env_listener *listener);
    int (*connect)(struct env *env, const char *address, const struct env_conn_events *events, void *ctx,
                   struct env_conn **out, struct err *err);
    void (*conn_attach)(struct env_conn *conn, const struct env_conn_events *events, void *ctx);
    int (*conn_write)(struct env_conn *conn, const struct span *parts, size_t count);
    void (*conn_pause)(struct env_conn *conn, bool paused);
    /* From now on, closes the connection about 10 seconds after the peer's machine has died, even
     * if it is idle. NULL where connections cannot be probed. */
    void (*conn_probe)(struct env_conn *conn);
    void (*conn_allow_half_close)(struct env_conn *conn, void (*on_eof)(void *ctx), void *ctx); /* may be NULL */
    const char *(*conn_peer)(struct env_conn *conn);
    void (*conn_close)(struct env_conn *conn);
    void (*descriptors)(struct env *env, struct env_descriptors *out); /* NULL: without limits */
    bool (*conn_identity)(struct env_conn *conn, struct env_identity *out); /* NULL: nobody proves anything */
};

/* Implementations embed this as their first member. */
struct env {
    const struct env_ops *ops;
    struct mem_gates *gates; /* NULL, but where allocations are refused on purpose */
    uint32_t file_block;     /* 0: ENV_FILE_BLOCK */
    struct page_cache *page_cache; /* env/page_cache.h; NULL if it cannot be asked */
    uint64_t memory_bytes;         /* that a node may use (env/memory_fit.h); 0: ample */
};

/* What the disk writes in one piece, in bytes: a power of two, 512 at least. When the power fails it may lose the whole of a block that is
 * being written, and with it what stood there before: so what is durable must not share a block with what is written later. Disks tell it
 * by BLKPBSZGET, most 4096, a few 512, and those that tell less than they write are no rarity: files count on 4096 everywhere. */
static inline uint32_t env_file_block(const struct env *env)
{
    return env->file_block ? env->file_block : ENV_FILE_BLOCK;
}

/* For allocations that may fail, of the process that this env serves. NULL as a rule. */
static inline struct mem_gate *env_gate(struct env *env, enum mem_kind kind)
{
    return env->gates ? &env->gates->of[kind] : NULL;
}

/* Monotonic time in µs; never 0. Any thread. */
static inline uint64_t env_now_us(struct env *env) { return env->ops->now_us(env); }
/* Wall clock in µs since 1970; may jump. Only for the hybrid logical clock and for people. */
static inline uint64_t env_wall_us(struct env *env) { return env->ops->wall_us(env); }
static inline void env_random(struct env *env, void *out, size_t size) { env->ops->random(env, out, size); }
static inline uint64_t env_random_u64(struct env *env)
{
    uint64_t value;
    env->ops->random(env, &value, sizeof value);
    return value;
}
/* Runs task->run at the end of this turn; does nothing when the task is already waiting. */
static inline void env_defer(struct env *env, struct env_task *task) { env->ops->defer(env, task); }
/* (Re)starts a timer whose `fire` is set. Fires once, never inside this call. */
static inline void env_timer_start(struct env *env, struct env_timer *timer, uint64_t delay_us)
{
    env->ops->timer_start(env, timer, delay_us);
}
/* Stops it; it does not fire afterwards. Idle timers are fine. Must be called before its memory goes. */
static inline void env_timer_stop(struct env *env, struct env_timer *timer) { env->ops->timer_stop(env, timer); }
static inline void env_job_start(struct env *env, enum env_job_class class, struct env_job *job)
{
    env->ops->job_start(env, class, job);
}

/* Gives the system back what was freed and the allocator keeps. Blocks, some milliseconds for each 100 MiB: for quiet moments. */
static inline void env_memory_trim(struct env *env)
{
    if (env->ops->memory_trim) {
        env->ops->memory_trim(env);
    }
}

/* Whether the process can reserve so much more address space. */
static inline bool env_can_map(struct env *env, uint64_t bytes)
{
    return !env->ops->can_map || env->ops->can_map(bytes);
}

/* Files: block; 0 or ERR_IO, ERR_NOT_FOUND, ERR_EXISTS, ERR_DISK_FULL, with text. Paths as the operating system's. */
static inline int env_file_open(struct env *env, const char *path, int flags, struct env_file **out, struct err *err)
{
    return env->ops->file_open(env, path, flags, out, err);
}
/* Reads up to size bytes; *got is smaller only at the end of the file. */
static inline int env_file_read(struct env *env, struct env_file *file, uint64_t offset, void *out, size_t size,
                                size_t *got, struct err *err)
{
    return env->ops->file_read(file, offset, out, size, got, err);
}
/* The first place at or behind `memory`, within ENV_FILE_DIRECT_ALIGN bytes, where a direct write may begin. */
static inline uint8_t *env_direct_align(uint8_t *memory)
{
    uintptr_t rest = (uintptr_t)memory % ENV_FILE_DIRECT_ALIGN;
    return rest ? memory + (ENV_FILE_DIRECT_ALIGN - rest) : memory;
}
/* Writes all or fails. Not durable before env_file_sync. */
static inline int env_file_write(struct env *env, struct env_file *file, uint64_t offset, const void *data, size_t size,
                                 struct err *err)
{
    return env->ops->file_write(file, offset, data, size, err);
}
/* fdatasync. After a failure nothing is known of the file: the caller stops the node, it never tries again. */
static inline int env_file_sync(struct env *env, struct env_file *file, struct err *err)
{
    return env->ops->file_sync(file, err);
}
static inline int env_file_size(struct env *env, struct env_file *file, uint64_t *out, struct err *err)
{
    return env->ops->file_size(file, out, err);
}
/* Grows (with zeroes, blocks allocated) or cuts. */
static inline int env_file_resize(struct env *env, struct env_file *file, uint64_t size, struct err *err)
{
    return env->ops->file_resize(file, size, err);
}
static inline void env_file_close(struct env *env, struct env_file *file) { env->ops->file_close(file); }
static inline int env_file_rename(struct env *env, const char *from, const char *to, struct err *err)
{
    return env->ops->file_rename(env, from, to, err);
}
/* Makes `to` a hard link to `from`. It is durable after env_dir_sync of its directory. ERR_IO also
 * means that the two are on different file systems, or on one without hard links. */
static inline int env_file_link(struct env *env, const char *from, const char *to, struct err *err)
{
    return env->ops->file_link ? env->ops->file_link(env, from, to, err)
                               : err_set(err, ERR_IO, "cannot link %s: no hard links", from);
}
static inline int env_file_remove(struct env *env, const char *path, struct err *err)
{
    return env->ops->file_remove(env, path, err);
}
/* The id of the file that the path names now. ERR_NOT_FOUND: it names none. */
static inline int env_file_identify(struct env *env, const char *path, struct env_file_id *out,
                                    struct err *err)
{
    return env->ops->file_identify(env, path, out, err);
}
/* Makes a directory and its missing parents, 0700, and makes them durable in theirs; an existing one is fine. */
static inline int env_dir_make(struct env *env, const char *path, struct err *err)
{
    return env->ops->dir_make(env, path, err);
}
/* Makes creations, renames and removals in the directory durable. */
static inline int env_dir_sync(struct env *env, const char *path, struct err *err)
{
    return env->ops->dir_sync(env, path, err);
}
/* Names in byte order, without "." and "..". */
static inline int env_dir_list(struct env *env, const char *path, void (*each)(void *ctx, const char *name), void *ctx,
                               struct err *err)
{
    return env->ops->dir_list(env, path, each, ctx, err);
}
/* An exclusive lock on a directory, held until the process ends; ERR_BUSY when another process (or env) holds it. */
static inline int env_dir_lock(struct env *env, const char *path, struct err *err)
{
    return env->ops->dir_lock(env, path, err);
}
/* Bytes that may still be written on the file system of a directory. */
static inline int env_dir_room(struct env *env, const char *path, uint64_t *out, struct err *err)
{
    *out = UINT64_MAX;
    return env->ops->dir_room ? env->ops->dir_room(env, path, out, err) : 0;
}
/* How many more files may be created there; UINT64_MAX if the file system sets no limit. */
static inline int env_dir_inodes(struct env *env, const char *path, uint64_t *out, struct err *err)
{
    *out = UINT64_MAX;
    return env->ops->dir_inodes ? env->ops->dir_inodes(env, path, out, err) : 0;
}

/* Addresses are "HOST:PORT", "[V6]:PORT"; port 0 listens on a free one. A name is listened on at all its addresses, of both families.
 * Connections come from the loop's next turn on. Some descriptors are kept for files: when the others are used up, connections are
 * closed at once, and counted (env_descriptors). */
static inline int env_listen(struct env *env, const char *address, void (*on_accept)(void *ctx, struct env_conn *conn),
                             void *ctx, struct env_listener **out, struct err *err)
{
    return env->ops->listen(env, address, on_accept, ctx, out, err);
}
static inline void env_listener_close(struct env *env, struct env_listener *listener)
{
    env->ops->listener_close(listener);
}
/* Begins to connect: on_open, or on_close with the reason (ERR_CONNECT). Nagle's algorithm is off. */
static inline int env_connect(struct env *env, const char *address, const struct env_conn_events *events, void *ctx,
                              struct env_conn **out, struct err *err)
{
    return env->ops->connect(env, address, events, ctx, out, err);
}
/* Gives an accepted connection its owner; to be called inside on_accept. */
static inline void env_conn_attach(struct env *env, struct env_conn *conn, const struct env_conn_events *events, void *ctx)
{
    env->ops->conn_attach(conn, events, ctx);
}
/* Sends the parts in order. One write at a time: the next only after on_written. The parts' bytes (not the array) must
 * stay until then, or until on_close. 0, or ERR_CLOSED. */
static inline int env_conn_write(struct env *env, struct env_conn *conn, const struct span *parts, size_t count)
{
    return env->ops->conn_write(conn, parts, count);
}
/* Stops or resumes on_data. */
static inline void env_conn_probe(struct env *env, struct env_conn *conn)
{
    if (env->ops->conn_probe) {
        env->ops->conn_probe(conn);
    }
}
static inline void env_conn_pause(struct env *env, struct env_conn *conn, bool paused)
{
    env->ops->conn_pause(conn, paused);
}
/* By default the end of the peer's input closes the connection. After this call it runs on_eof
 * once instead, and the owner may keep writing until it closes the connection. An env without
 * half-close ignores the call. */
static inline void env_conn_allow_half_close(struct env *env, struct env_conn *conn,
                                             void (*on_eof)(void *ctx), void *ctx)
{
    if (env->ops->conn_allow_half_close) {
        env->ops->conn_allow_half_close(conn, on_eof, ctx);
    }
}
/* For people and metrics: counts by reading a folder, some 0.1 ms for a thousand. */
static inline void env_descriptors(struct env *env, struct env_descriptors *out)
{
    *out = (struct env_descriptors){ .max = UINT64_MAX };
    if (env->ops->descriptors) {
        env->ops->descriptors(env, out);
    }
}
/* "127.0.0.1:45678", for log lines; valid while the connection is. */
static inline const char *env_conn_peer(struct env *env, struct env_conn *conn) { return env->ops->conn_peer(conn); }
/* False: it has proven nothing. Of a connection that has brought data. */
static inline bool env_conn_identity(struct env *env, struct env_conn *conn, struct env_identity *out)
{
    return env->ops->conn_identity && env->ops->conn_identity(conn, out);
}
/* Closes at once; on_close follows in a later event, no other callback does. */
static inline void env_conn_close(struct env *env, struct env_conn *conn) { env->ops->conn_close(conn); }

#endif
