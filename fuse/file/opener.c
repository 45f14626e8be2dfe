/* A new file continues in the one that another host has stored first (merge_step.c). The kernel has
 * not checked the permissions of that file, so the mount does.
 *
 * All descriptions must pass, also those that only read. They share the kernel's pages with the
 * writer, and so cannot be left behind. */
#include "opener.h"

#include <fcntl.h>
#include <stdlib.h>

#include "base/mem.h"
#include "description.h"
#include "former.h"
#include "fuse/inode/known.h"
#include "unstored.h"

struct opener opener_of(struct op *op, int flags, struct inode *inode,
                        const struct cairn_meta *checked)
{
    const struct fuse_ctx *caller = fuse_req_ctx(op->request);
    struct stat file;
    mount_stat(op->mount, inode, checked, &file);
    if (flags & (O_CREAT | O_TRUNC)) {
        former_note_writer(op->mount, inode, caller->pid);
        op->changing = inode;
        unstored_touch(op->mount, inode);
    }
    return (struct opener){
        .process = { .thread = caller->pid,
                     .uid = caller->uid,
                     .gid = caller->gid,
                     .flags = flags },
        .mode = file.st_mode,
        .uid = file.st_uid,
        .gid = file.st_gid,
        .label = (flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY ? *op_label(op) : (struct label){ "" },
    };
}

static bool is_equivalent(const struct opener *a, const struct opener *b)
{
    return a->process.uid == b->process.uid && a->process.gid == b->process.gid &&
           a->process.flags == b->process.flags && a->mode == b->mode && a->uid == b->uid &&
           a->gid == b->gid;
}

void openers_note_absent(struct data *data, const struct opener *opener)
{
    for (size_t i = 0; i < data->absent_count; i++) {
        if (is_equivalent(&data->absent[i], opener)) {
            return;
        }
    }
    data->absent = mem_realloc(data->absent, (data->absent_count + 1) * sizeof *data->absent);
    data->absent[data->absent_count++] = *opener;
}

void openers_clear_absent(struct data *data)
{
    free(data->absent);
    data->absent = NULL;
    data->absent_count = 0;
}

/* For equal rights the kernel's decision holds, which may rest on a capability, or on the groups of
 * a process that has exited since. */
static bool may_open(const struct opener *opener, const struct stat *file)
{
    bool has_same_rights =
        opener->mode == file->st_mode && opener->uid == file->st_uid && opener->gid == file->st_gid;
    return has_same_rights || creator_may_open(&opener->process, file);
}

bool opener_may_open(const struct opener *opener, const struct data *data)
{
    struct stat file;
    mount_stat(data->mount, data->inode, &data->meta, &file);
    return may_open(opener, &file);
}

bool openers_may_follow(const struct data *data, const struct cairn_meta *first)
{
    struct stat file;
    mount_stat(data->mount, data->inode, first, &file);
    LIST_FOR(link, &data->descriptions)
    {
        if (!may_open(&DESCRIPTION(link)->opener, &file)) {
            return false;
        }
    }
    for (size_t i = 0; i < data->absent_count; i++) {
        if (!may_open(&data->absent[i], &file)) {
            return false;
        }
    }
    return true;
}
