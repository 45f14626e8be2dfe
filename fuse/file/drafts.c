/* Files that are being written anew.
 *
 * Who opens an existing file for writing with O_TRUNC writes a draft: other bytes for the same node.
 * Everybody else goes on to read the stored value, on this host as on others, until the draft is
 * stored. Only the process that opened it and those that descend from it see the draft: they are
 * parts of one program, and expect to read what they have written, as in `exec >log; …; grep error
 * log`. A new file is seen by all of this host from its first byte on, so that `cmd >log & tail -f log`
 * works. Two programs that write a file anew have a draft each, and the last one that is stored stays.
 *
 * All of them have the same node, so that the kernel's locks hold between them. Its pages and its size
 * are those of the stored value: a draft's bytes bypass them. Opened for reading as well (O_RDWR), a
 * file may be mapped, which needs the pages; so that is no draft, but changed in place.
 *
 * An open names a node, which a lookup has found just before. If it was replaced in between, the kernel
 * is told to look up once more; that lookup gets a node that nobody else has, so it can't fail twice.
 * What is opened again through /proc has no name to look up, and comes back as it was.
 */
#include "drafts.h"

#include <errno.h>
#include <string.h>

#include "fuse/sys/holders.h"

enum { REPEATS_WITHIN_US = 1000 * 1000 };

static const struct data *first_draft(const struct mount *mount)
{
    return mount->pool.drafts > 0 ? mount->pool.all : NULL;
}

struct data *drafts_find(const struct mount *mount, const struct inode *inode, pid_t caller)
{
    for (const struct data *data = first_draft(mount); data != NULL; data = data->next) {
        if (data->is_draft && data->inode == inode && holders_are_family(data->author, caller)) {
            return (struct data *)data;
        }
    }
    return NULL;
}

static bool has_path(const struct inode *inode, const char *path, size_t path_size)
{
    return inode->path_size == path_size && memcmp(inode->path, path, path_size) == 0;
}

struct data *drafts_find_apart(const struct mount *mount, const struct mapping_path *path,
                               pid_t caller)
{
    for (const struct data *data = first_draft(mount); data != NULL; data = data->next) {
        if (data->is_draft && data->inode->is_apart &&
            has_path(data->inode, path->text, path->size) &&
            holders_are_family(data->author, caller)) {
            return (struct data *)data;
        }
    }
    return NULL;
}

bool drafts_are_of(const struct mount *mount, const struct inode *inode)
{
    const struct data *data = first_draft(mount);
    while (data != NULL &&
           !(data->is_draft && has_path(data->inode, inode->path, inode->path_size))) {
        data = data->next;
    }
    return data != NULL;
}

struct data *drafts_or_data(const struct op *op)
{
    struct data *draft = drafts_find(op->mount, op->inode, fuse_req_ctx(op->request)->pid);
    return draft != NULL ? draft : op->inode->data;
}

bool drafts_is_hidden(const struct data *data, pid_t caller)
{
    return data != NULL && data->is_created && !data->is_local && data->size == 0 &&
           !holders_are_family(data->author, caller);
}

void drafts_set_apart(const struct inode *inode, pid_t caller)
{
    if (drafts_is_hidden(inode->data, caller)) {
        data_become_draft(inode->data);
    }
}

void drafts_drop(struct mount *mount, const struct inode *inode)
{
    for (struct data *data = mount->pool.all; data != NULL; data = data->next) {
        if (data->inode == inode && data != inode->data && !data->is_local) {
            data_make_local(data);
        }
    }
}

void drafts_move(struct mount *mount, const struct inode *inode, const struct mapping_target *to)
{
    for (struct data *data = mount->pool.all; data != NULL; data = data->next) {
        if (data->inode == inode && data != inode->data) {
            data->key_size = to->key_size;
            memcpy(data->key, to->key, to->key_size);
        }
    }
}

/* --- Opens that the kernel repeats */

static struct repeat *find_repeat(const struct mount *mount, pid_t thread)
{
    uint64_t now_us = mount->repeat_next > 0 ? clock_now_us() : 0;
    for (size_t i = 0; i < REPEATS_MAX && now_us > 0; i++) {
        const struct repeat *repeat = &mount->repeats[i];
        if (repeat->thread == thread && thread > 0 &&
            now_us < repeat->refused_us + REPEATS_WITHIN_US) {
            return (struct repeat *)repeat;
        }
    }
    return NULL;
}

void repeat_open(fuse_req_t request)
{
    struct mount *mount = mount_of(request);
    mount->repeats[mount->repeat_next++ % REPEATS_MAX] = (struct repeat){
        .thread = fuse_req_ctx(request)->pid,
        .refused_us = clock_now_us(),
    };
    fuse_reply_err(request, ESTALE);
}

bool repeat_is_due(const struct mount *mount, pid_t thread)
{
    return find_repeat(mount, thread) != NULL;
}

void repeat_is_done(struct mount *mount, pid_t thread)
{
    struct repeat *repeat = find_repeat(mount, thread);
    if (repeat != NULL) {
        repeat->thread = 0;
    }
}
