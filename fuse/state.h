/* The state of one mount, which all layers share. Each part belongs to the module that defines it. */
#ifndef FUSE_STATE_H
#define FUSE_STATE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/cairn.h"
#include "client/capacity.h"
#include "fsformat/mapping.h"
#include "fuse/file/data_pool.h"
#include "fuse/inode/inode.h"
#include "fuse/inode/knode.h"
#include "fuse/names/outage.h"
#include "fuse/op/fence.h"
#include "fuse/op/op_queue.h"
#include "fuse/op/runs.h"

struct op;
struct own_change;

#define TIMEOUT_NEVER UINT32_MAX

enum { IN_VAIN_MAX = 8, REFUSED_NAME_SLOTS = 1024 };

/* One mount. Everything happens on one thread. */
struct mount {
    uint64_t access_kept_us; /* when mount_keep_access last did its work; monotonic */
    struct cairn *cairn;
    struct cache *cache;
    struct past *past;
    struct notifier *notifier;
    struct ledger *ledger; /* this and the next are NULL without `-o recover` */
    struct recovery *recovery;
    struct notify *notify; /* this and the next three are NULL without `-o notify` */
    void (*note_own)(struct mount *mount, const struct own_change *change);
    bool (*begin_move)(struct mount *mount, const struct knode *directory, pid_t thread);
    bool (*awaits_event)(struct mount *mount, const struct knode *knode);
    struct list revocations;   /* inode/revoke.c: in progress, with their waiters, oldest first */
    struct locks *locks;       /* NULL: nobody has locked anything yet */
    struct list ownerships;    /* shm/ownership.c */
    uint16_t ownership_serial; /* lock/link_tag.c */
    struct mapping mapping;
    struct inode_table inodes;
    struct knode_table knodes;
    struct data_pool pool;
    struct runs runs;
    struct fence fence;
    /* Shown for records that don't say. */
    uid_t uid;
    gid_t gid;
    mode_t file_mode, directory_mode;
    dev_t device;     /* st_dev; 0: unknown */
    bool maps_direct; /* files that bypass the kernel's pages can be mapped */
    uint64_t started_us;
    int64_t nodes_ahead_us; /* how far the nodes' wall clocks are ahead of this host's */
    bool knows_nodes_clock;
    /* Operations not answered yet. */
    struct op *ops;
    struct op_queue rename_waiters; /* names/dir_name.c */
    uint64_t tick_us;    /* monotonic: when mount_tick has something to do; UINT64_MAX: never */
    uint32_t timeout_ms; /* TIMEOUT_NEVER with `-o hard` */
    bool is_read_only;
    bool has_refused_standby_lock; /* the log has said why */
    bool counts_links;             /* ops/attr.c */
    /* Callers that waited for nothing lately. */
    struct in_vain {
        pid_t thread;
        uint64_t ended_us;
    } in_vain[IN_VAIN_MAX];
    unsigned in_vain_next;
    uint64_t silent_us, failed_us; /* when the cluster fell silent (0: it answers), and the last
                                      operation that it failed */
    uint64_t resumed_us;           /* when the process ran again after it was stopped; or 0 */
    struct list dir_times;         /* names/dir_time.c */
    struct op_queue dir_time_waiters;
    struct outage outage;
    /* ops/shutdown.c */
    struct shutdown {
        uint64_t due_us;          /* when to look at the waiting closes; or 0 */
        uint64_t series_until_us; /* closes that begin earlier follow a released one */
    } shutdown;
    /* statfs.c */
    struct client_capacity capacity;
    struct buf quotas; /* a copy of capacity.quotas */
    uint64_t capacity_until_us;
    bool is_fetching_capacity;
    struct op_queue capacity_waiters;
    uint64_t slow_us; /* when a slow operation ended last */
    /* ops/refusal.c: when a request was refused last, by the hash of its name. */
    struct refused_name {
        uint64_t use_us, change_us;
    } refused_names[REFUSED_NAME_SLOTS];
    struct list protections;
    unsigned virtual_count;
};

#endif
