/* Early requests wait here as raw messages, so no handler runs against an unknown cluster. Each
 * request has a blocked caller, which bounds their number.
 * A wait ends as in op/op.c: by a fatal signal, or with `-o soft` by the timeout.
 *
 * systemd and mount(8) inspect every mount point, and must not wait. They get provisional answers,
 * but not in the mount's first seconds, in which a healthy cluster can give the true ones.
 *
 * Invariants:
 * E1. Only uid 0 gets provisional attributes, and the kernel does not cache them. It checks
 *     permissions against them, so an invented mode would admit or refuse the wrong users.
 * E2. After provisional attributes, no early request changes the mode. `chmod g+w` would store one
 *     that it has computed from them.
 * E3. If the cluster refuses the mount, calls fail, but the mount stays. Otherwise programs would
 *     find the bare directory, and take it for an empty one.
 * E4. No permission is checked against provisional attributes that another caller got. The kernel
 *     discards attributes if it has received others since it asked. So those who have waited for
 *     them get ESTALE, and the kernel asks again.
 * E5. systemd's own calls time out even without `-o soft`. It looks up the source of a bind mount, for
 *     example, and may not yet have started the network that the answer needs.
 * E6. Once the cluster has accepted the mount, no attributes are provisional. A later worker answers
 *     for the root as in any outage (ops/root_wait.h). */
#include "mount_early.h"

#include <errno.h>
#include <linux/fuse.h>
#include <string.h>
#include <sys/stat.h>

#include "base/list.h"
#include "base/mem.h"
#include "client/cairn.h"
#include "fsformat/accept_xattr.h"
#include "fsformat/lock_ioctl.h"
#include "fsformat/mount_source.h"
#include "fsformat/run_ioctl.h"
#include "fuse/dispatch/dispatcher.h"
#include "fuse/inode/known.h"
#include "fuse/keeper/ledger.h"
#include "fuse/notify/notify.h"
#include "fuse/op/errors.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/host.h"
#include "fuse/sys/system.h"
#include "mount_options.h"

enum { GRACE_US = 2 * 1000 * 1000, TICK_MS = 100, BLOCK_BYTES = 4096 };

struct waiter {
    struct list link;
    struct fuse_in_header *request;
    struct fuse_in_header *interrupt; /* NULL until the caller gets a signal */
    uint64_t arrived_us;
};

struct mount_early {
    struct dispatcher *dispatcher;
    const struct mount_options *options;
    struct mount *mount;
    bool was_accepted;
    struct list waiters; /* oldest first */
    uint64_t started_us;
    int refusal; /* the errno for all calls; 0 while they wait */
    bool has_logged;
    bool has_shown_mode;
};

struct mount_early *mount_early_new(struct dispatcher *dispatcher,
                                    const struct mount_options *options, bool was_accepted)
{
    struct mount *mount = dispatcher->mount;
    struct mount_early *early = mem_alloc(sizeof *early);
    *early = (struct mount_early){ dispatcher, options, mount, was_accepted,
                                   .started_us = clock_now_us() };
    early->has_shown_mode = /* by an earlier worker, perhaps */
        !was_accepted && mount->ledger != NULL && ledger_totals(mount->ledger)->recoveries > 0;
    list_init(&early->waiters);
    return early;
}

static const void *arguments_of(const struct fuse_in_header *request)
{
    return request + 1;
}

static void waiter_free(struct waiter *waiter)
{
    list_remove(&waiter->link);
    mem_free(waiter->request);
    mem_free(waiter->interrupt);
    mem_free(waiter);
}

/* Only a mount that has reached its cluster can answer these. */
static bool is_cluster_ioctl(const struct fuse_ioctl_in *call)
{
    return call->cmd == LOCK_IOCTL_REPORT || call->cmd == RUN_IOCTL_REGISTER;
}

static bool needs_cluster(const struct fuse_in_header *request)
{
    const struct fuse_getxattr_in *get = arguments_of(request);
    switch (request->opcode) {
    case FUSE_DESTROY:
    case FUSE_FORGET:
    case FUSE_BATCH_FORGET:
    case FUSE_OPENDIR:
    case FUSE_RELEASEDIR:
        return false;
    case FUSE_IOCTL:
        return is_cluster_ioctl(arguments_of(request));
    case FUSE_GETXATTR:
        return get->size != 0 || strcmp((const char *)(get + 1), ACCEPT_LOSSES_XATTR) != 0;
    default:
        return true;
    }
}

/* A watcher of the root must not start before it, because it raises no events. */
static bool awaits_first_listing(const struct mount *mount)
{
    return notify_start_status(mount) == CAIRN_BUSY &&
           (mount->ledger == NULL || ledger_totals(mount->ledger)->recoveries == 0);
}

/* E6. The attributes in system.cairn describe the mount itself. */
static bool is_known(const struct mount_early *early, const struct fuse_in_header *request)
{
    static const char own[] = "system.cairn.";
    const struct inode *root = early->mount->inodes.root;
    const struct fuse_ioctl_in *call = arguments_of(request);
    const char *name = (const char *)arguments_of(request) + sizeof(struct fuse_getxattr_in);
    switch (early->was_accepted ? request->opcode : 0) {
    case FUSE_GETATTR:
        return request->nodeid == FUSE_ROOT_ID && !awaits_first_listing(early->mount) &&
               (root->noted_us != 0 || mount_is_top(early->mount, root));
    case FUSE_GETXATTR:
        return strncmp(name, own, strlen(own)) == 0;
    case FUSE_IOCTL:
        return call->cmd == LOCK_IOCTL_REPORT;
    default:
        return false;
    }
}

static bool take_interrupt(struct mount_early *early, const struct fuse_in_header *message)
{
    const struct fuse_interrupt_in *interrupt = arguments_of(message);
    LIST_FOR(link, &early->waiters)
    {
        struct waiter *waiter = container_of(link, struct waiter, link);
        if (waiter->request->unique == interrupt->unique) {
            mem_free(waiter->interrupt);
            waiter->interrupt = mem_dup(message, message->len);
            return true;
        }
    }
    return false;
}

bool mount_early_take(struct mount_early *early, const struct fuse_in_header *request)
{
    if (request->opcode == FUSE_INTERRUPT) {
        return take_interrupt(early, request);
    }
    if (!needs_cluster(request) || is_known(early, request)) {
        return false;
    }
    struct waiter *waiter = mem_alloc(sizeof *waiter);
    *waiter =
        (struct waiter){ .request = mem_dup(request, request->len), .arrived_us = clock_now_us() };
    list_append(&early->waiters, &waiter->link);
    return true;
}

void mount_early_note_failure(struct mount_early *early, int status, const char *text)
{
    int refusal = cairn_error(status)->is_retryable ? 0 : data_errno(status);
    if (early->has_logged && refusal == early->refusal) {
        return;
    }
    early->has_logged = true;
    early->refusal = refusal;
    if (refusal != 0) {
        host_log(LOG_ERR,
                 "the cluster refuses this mount, operations fail error=%s last_error=\"%s\"",
                 cairn_error(status)->name, text);
    } else {
        host_log(LOG_WARNING,
                 "mounted without the cluster, operations %s advice=\"run cairn status\" "
                 "last_error=\"%s\"",
                 early->options->is_hard ? "wait" : "fail with EIO", text);
    }
}

/* This fails only if the kernel has given up the request. */
static void reply(const struct mount_early *early, const struct fuse_in_header *request, int error,
                  void *body, size_t size)
{
    dispatcher_reply(early->dispatcher, request->unique, error, body, size);
}

/* `ls -l` asks for labels and ACLs, Cairn's tools for the cluster, and umount for unstored files. */
static bool is_routine_xattr(const struct fuse_in_header *request)
{
    static const char *const prefixes[] = { "security.selinux", "system.posix_acl_",
                                            "system.nfs4_acl", MOUNT_CLUSTER_XATTR,
                                            "system.cairn.unmount." };
    const char *name = (const char *)arguments_of(request) + sizeof(struct fuse_getxattr_in);
    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++) {
        if (strncmp(name, prefixes[i], strlen(prefixes[i])) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns false if the request has no provisional answer. */
static bool reply_provisionally(struct mount_early *early, const struct fuse_in_header *request)
{
    if (early->was_accepted && request->opcode != FUSE_STATFS &&
        (request->opcode == FUSE_GETATTR || request->nodeid != FUSE_ROOT_ID)) { /* E6 */
        return false;
    }
    if (request->opcode == FUSE_GETATTR && request->uid == 0) { /* E1 */
        struct fuse_attr_out root = {
            .attr_valid = 0,
            .attr = { .ino = FUSE_ROOT_ID, .mode = S_IFDIR | 0700, .nlink = 1 },
        };
        early->has_shown_mode = true;
        reply(early, request, 0, &root, sizeof root);
    } else if (request->opcode == FUSE_STATFS) {
        struct fuse_statfs_out space = {
            .st = { .bsize = BLOCK_BYTES, .frsize = BLOCK_BYTES, .namelen = MAPPING_NAME_MAX },
        };
        reply(early, request, 0, &space, sizeof space);
    } else if (request->opcode == FUSE_GETXATTR && is_routine_xattr(request)) {
        reply(early, request, ENODATA, NULL, 0);
    } else if (request->opcode == FUSE_LISTXATTR) { /* newer versions of `ls -l` accept this */
        reply(early, request, EOPNOTSUPP, NULL, 0);
    } else {
        return false;
    }
    return true;
}

static bool changes_mode(const struct fuse_in_header *request)
{
    const struct fuse_setattr_in *change = arguments_of(request);
    return request->opcode == FUSE_SETATTR && (change->valid & FATTR_MODE);
}

/* Returns the errno that ends the wait, or 0. */
static int judge_wait(const struct mount_early *early, const struct waiter *waiter, uint64_t now_us)
{
    const struct fuse_in_header *request = waiter->request;
    if (early->refusal != 0) { /* E3 */
        return early->refusal;
    }
    if (early->has_shown_mode && changes_mode(request)) { /* E2 */
        return EAGAIN;
    }
    if (waiter->interrupt != NULL && caller_is_dying((pid_t)request->pid)) {
        return EINTR;
    }
    bool is_late = (now_us - waiter->arrived_us) / 1000 >= early->options->timeout_ms;
    bool is_systemd = request->pid == 1 && system_has_systemd(); /* E5 */
    return is_late && (!early->options->is_hard || is_systemd) ? EIO : 0;
}

void mount_early_tick(struct mount_early *early)
{
    uint64_t now_us = clock_now_us();
    LIST_FOR_SAFE(link, &early->waiters)
    {
        struct waiter *waiter = container_of(link, struct waiter, link);
        int error = judge_wait(early, waiter, now_us);
        bool is_due = error != 0 || now_us >= early->started_us + GRACE_US;
        if (is_due && reply_provisionally(early, waiter->request)) {
            waiter_free(waiter);
        } else if (error != 0) {
            reply(early, waiter->request, error, NULL, 0);
            waiter_free(waiter);
        }
    }
}

int mount_early_timeout_ms(const struct mount_early *early)
{
    return list_is_empty(&early->waiters) ? -1 : TICK_MS;
}

static void pass_on(const struct mount_early *early, const struct waiter *waiter)
{
    const struct fuse_in_header *request = waiter->request;
    if (request->opcode == FUSE_GETATTR && early->has_shown_mode) { /* E4 */
        reply(early, request, ESTALE, NULL, 0);
        return;
    }
    dispatcher_call(early->dispatcher, waiter->request);
    if (waiter->interrupt != NULL) {
        dispatcher_call(early->dispatcher, waiter->interrupt);
    }
}

void mount_early_finish(struct mount_early *early)
{
    if (early->has_logged) {
        host_log(LOG_NOTICE, "the cluster has accepted this mount waited_ms=%llu",
                 (unsigned long long)(clock_now_us() - early->started_us) / 1000);
    }
    LIST_FOR_SAFE(link, &early->waiters)
    {
        struct waiter *waiter = container_of(link, struct waiter, link);
        pass_on(early, waiter);
        waiter_free(waiter);
    }
    mem_free(early);
}
