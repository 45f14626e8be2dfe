/* The state of one mount, which all layers share. Each part belongs to the module that defines it. */
#ifndef FUSE_STATE_H
#define FUSE_STATE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/cairn.h"
#include "fuse/file/data_pool.h"
#include "fuse/inode/inode.h"
#include "fsformat/mapping.h"
#include "fuse/names/outage.h"
#include "fuse/op/op_queue.h"
#include "client/capacity.h"

struct op;

enum { IN_VAIN_MAX = 8, REPEATS_MAX = 64, REFUSALS_MAX = 64, LAST_LOOKUPS = 251 };

/* One mount. Everything happens on one thread. */
struct mount {
    uint64_t access_kept_us; /* when mount_keep_access last did its work; monotonic */
    struct cairn *cairn;
    struct cache *cache;
    struct past *past;
    struct notifier *notifier;
    struct list revocations; /* inode/revoke.c: in progress, with their waiters, oldest first */
    struct locks *locks;     /* NULL: nobody has locked anything yet */
    uint32_t lock_generation;
    struct mapping mapping;
    struct inode_table inodes;
    struct data_pool pool;
    /* Shown for records that don't say. */
    uid_t uid;
    gid_t gid;
    mode_t file_mode, directory_mode;
    dev_t device;         /* st_dev; 0: unknown */
    bool maps_direct;     /* files that bypass the kernel's pages can be mapped (handshake.c) */
    bool offers_parallel; /* the kernel: to look up names of one folder at the same time */
    uint64_t init_unique; /* the handshake's message, until it is answered */
    uint64_t started_us;
    int64_t nodes_ahead_us; /* how far the nodes' wall clocks are ahead of this host's */
    bool knows_nodes_clock;
    /* Operations not answered yet. */
    struct op *ops;
    struct op_queue rename_waiters; /* names/dir_name.c */
    uint64_t tick_us; /* monotonic: when mount_tick has something to do; UINT64_MAX: never */
    uint32_t timeout_ms;
    bool is_read_only;
    bool counts_links; /* ops/reply.c */
    /* Callers that waited for nothing lately. */
    struct in_vain {
        pid_t thread;
        uint64_t ended_us;
    } in_vain[IN_VAIN_MAX];
    unsigned in_vain_next;
    uint64_t silent_us, failed_us; /* when the cluster fell silent (0: it answers), and the last
                                      operation that it failed */
    uint64_t resumed_us; /* when the process ran again after it was stopped; or 0 */
    struct list dir_times; /* names/dir_time.c */
    struct op_queue dir_time_waiters;
    struct outage outage;
    /* statfs.c */
    struct client_capacity capacity;
    uint64_t capacity_until_us;
    bool is_fetching_capacity;
    struct op_queue capacity_waiters;
    /* Threads whose open was refused, so that the kernel repeats it (open.c). */
    struct repeat {
        pid_t thread;
        uint64_t refused_us, until_us;
    } repeats[REPEATS_MAX];
    unsigned repeat_next;
    struct list spare_values; /* ops/spare_value.c */
    /* Threads that were told to look a name up again (op/op.c). */
    struct refusal {
        pid_t thread;
        uint64_t turn, us, until_us;
        bool has_returned; /* to the inode of that turn */
        bool may_rename;   /* the refused call may be rename(2) */
    } refusals[REFUSALS_MAX];
    unsigned refusal_next;
    /* The inodes that each thread has looked up last (lookup.c). */
    struct last_lookup {
        pid_t thread;
        /* The last refusal whose retry has looked up a file, and the name of that file. */
        uint64_t retried_us, retried_file_hash;
        struct looked_up {
            uint64_t number, us, name_hash, parent;
            char name[MAPPING_NAME_MAX + 1];
        } last, before; /* `before` has another name: the kernel may look one up twice */
        /* A refusal that may have ended only a revalidation, and the turn for op_expect_retry. */
        uint64_t refused_hash, refused_turn;
        /* The retry has yet to look up this name again, or else the rename's target. */
        uint64_t retried_hash;
        bool awaits_target;
        uint64_t dropping; /* the directory whose old dentry its rename waits for; or 0 */
    } last_lookups[LAST_LOOKUPS];
    /* The inode whose dentry the last rename moved, although it renamed another file. The kernel
     * has it under this name until that has expired (rename.c). */
    struct misplaced {
        uint64_t number, parent, name_hash;
    } misplaced;
    unsigned stand_in_count; /* ops/stand_in.c */
    unsigned virtual_count;
};

#endif
