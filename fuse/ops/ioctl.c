/* IOCTL: the requests of `cairn run` (fsformat/run_ioctl.h), and the reports of `cairn lock`
 * (fsformat/lock_ioctl.h). */
#include <errno.h>

#include "client/file_access.h"
#include "fsformat/accept_xattr.h"
#include "fsformat/lock_ioctl.h"
#include "fsformat/run_ioctl.h"
#include "fuse/file/data.h"
#include "fuse/file/former.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/sys/host.h"
#include "fuse/sys/process.h"
#include "handlers.h"

static int register_run(fuse_req_t request, const struct run_registration *given)
{
    struct mount *mount = mount_of(request);
    const struct fuse_ctx *caller = fuse_req_ctx(request);
    struct span text = span_of(given->label, strnlen(given->label, sizeof given->label));
    struct label label = { 0 };
    if (!author_label_is_valid(text)) {
        return EINVAL;
    }
    memcpy(label.text, text.data, text.size);
    return runs_register(&mount->runs, caller->pid, caller->uid, given->pid, &label);
}

static void settle_unlinks(struct op *op, int error)
{
    if (!op_failed(op, error) && !op_await_unlinks_within(op, "", 0, settle_unlinks)) {
        fuse_reply_ioctl(op->request, 0, NULL, 0);
        op_free(op);
    }
}

static void closed_files_settled(void *arg, int error)
{
    ((struct mount *)arg)->fence.is_awaiting_stores = false;
}

/* The next holder must find the files that the command has closed. As for an unlock, those that
 * the nodes refuse are saved instead. */
static int end_command(struct mount *mount, struct tenure *tenure)
{
    if (!former_has_unstored(mount, tenure)) {
        tenure_end(tenure);
        return 0;
    }
    if (!mount->fence.is_awaiting_stores) {
        mount->fence.is_awaiting_stores = true;
        data_await_closed(mount, closed_files_settled, mount);
    }
    return EAGAIN;
}

static int take_report(fuse_req_t request, const struct lock_report *report)
{
    struct mount *mount = mount_of(request);
    const struct fuse_ctx *caller = fuse_req_ctx(request);
    char cluster[FILE_ACCESS_CLUSTER_BYTES];
    struct process process;
    file_access_cluster(mount->cairn, cluster);
    if (strncmp(cluster, report->cluster, sizeof report->cluster) != 0) {
        return EXDEV;
    }
    if (!process_inspect(caller->pid, &process) || process.own_pid != report->pid) {
        return ESRCH;
    }
    struct tenure *tenure = tenure_find_command(mount, process.pid);
    tenure = tenure != NULL ? tenure : tenure_begin_command(mount, process.pid, caller->uid);
    if (tenure == NULL) {
        return EUSERS;
    }
    if (report->state == LOCK_IOCTL_LOST || tenure_is_lost(tenure)) {
        tenure_lose_command(tenure);
        return report->state == LOCK_IOCTL_LOST ? 0 : ESTALE;
    }
    tenure_renew(tenure, (struct tenure_limit){ report->until_boot_us, report->until_nodes_us });
    return report->state == LOCK_IOCTL_ENDS ? end_command(mount, tenure) : 0;
}

static void reply_standing(fuse_req_t request)
{
    struct mount *mount = mount_of(request);
    struct process process;
    const struct tenure *tenure = process_inspect(fuse_req_ctx(request)->pid, &process)
                                      ? tenure_find_command(mount, process.pid)
                                      : NULL;
    while (mount->fence.instance == 0) {
        mount->fence.instance = host_random();
    }
    struct lock_standing standing = { mount->fence.instance,
                                      tenure != NULL && tenure_has_written(tenure),
                                      tenure != NULL && tenure_may_have_sent(tenure) };
    fuse_reply_buf(request, (const char *)&standing, sizeof standing);
}

bool ioctl_take_xattr(fuse_req_t request, const char *name, size_t size)
{
    struct lock_report report;
    if (size == sizeof(struct lock_standing) && strcmp(name, LOCK_STANDING_XATTR) == 0) {
        reply_standing(request);
        return true;
    }
    if (size == 0 && strcmp(name, ACCEPT_LOSSES_XATTR) == 0) {
        fuse_reply_xattr(request, 0); /* after a crash, recovery/filter.c answers instead */
        return true;
    }
    if (size != 0 || !lock_xattr_unpack(name, &report)) {
        return false;
    }
    int error = take_report(request, &report);
    if (error != 0) {
        fuse_reply_err(request, error);
    } else {
        fuse_reply_xattr(request, 0);
    }
    return true;
}

void ops_ioctl(fuse_req_t request, fuse_ino_t number, unsigned command, void *argument,
               struct fuse_file_info *file, unsigned flags, const void *in, size_t in_size,
               size_t out_size)
{
    struct run_registration given;
    struct lock_report report;
    int error = ENOTTY;
    if (command == RUN_IOCTL_SETTLE) {
        op_await_writeback(OP_START(struct op, request, NULL), settle_unlinks);
        return;
    }
    if (command == RUN_IOCTL_REGISTER && in_size == sizeof given) {
        memcpy(&given, in, sizeof given);
        error = register_run(request, &given);
    } else if (command == LOCK_IOCTL_REPORT && in_size == sizeof report) {
        memcpy(&report, in, sizeof report);
        error = take_report(request, &report);
    }
    if (error != 0) {
        fuse_reply_err(request, error);
    } else {
        fuse_reply_ioctl(request, 0, NULL, 0);
    }
}
