/* IOCTL. The only command is the registration of `cairn run` (fsformat/run_ioctl.h). */
#include <errno.h>

#include "fsformat/run_ioctl.h"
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
    if (!cairn_records_labels(mount->cairn)) {
        return EPROTONOSUPPORT;
    }
    memcpy(label.text, text.data, text.size);
    return runs_register(&mount->runs, caller->pid, caller->uid, given->pid, &label);
}

void ops_ioctl(fuse_req_t request, fuse_ino_t number, unsigned command, void *argument,
               struct fuse_file_info *file, unsigned flags, const void *in, size_t in_size,
               size_t out_size)
{
    struct run_registration given;
    int error = ENOTTY;
    if (command == RUN_IOCTL_REGISTER && in_size == sizeof given) {
        memcpy(&given, in, sizeof given);
        error = register_run(request, &given);
    }
    if (error != 0) {
        fuse_reply_err(request, error);
    } else {
        fuse_reply_ioctl(request, 0, NULL, 0);
    }
}
