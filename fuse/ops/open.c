/* OPEN. The file is loaded, or found to be still the newest version.
 *
 * The kernel has checked the permissions of the file that the lookup found. If that file is gone,
 * the open gets a successor with the same rights (file/data_load.c), or else it is refused. It is
 * also refused if the knode is retired, so that its retry gets another (file/pages.c, P1). */
#include <errno.h>
#include <fcntl.h>

#include "client/file_access.h"
#include "fuse/file/pages.h"
#include "fuse/inode/known.h"
#include "fuse/names/name_cache.h"
#include "fuse/shm/region.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "revisit.h"

struct open {
    struct op op;
    struct knode *knode;
    struct fuse_file_info file;
    struct data *data;               /* a reference */
    struct description *description; /* until the kernel has it */
    struct opener opener;
    bool has_visited;
};

static void open_begin(struct op *op, int error);
static void open_checked(struct op *op, int error);

static void open_finish(struct op *op)
{
    struct open *self = OP_STATE(struct open, op);
    if (self->description != NULL) {
        description_close(self->description);
    }
    data_close(self->data);
}

static int access_of(const struct open *self)
{
    return self->file.flags & O_ACCMODE;
}

static bool is_change(const struct open *self)
{
    return access_of(self) != O_RDONLY || (self->file.flags & O_TRUNC);
}

/* If a writer that cannot read needs the bytes after all, its first write loads them. A retired
 * knode's readers may need them at once. */
static bool needs_bytes(const struct open *self)
{
    return pages_are_retired(self->knode) ||
           (!(self->file.flags & O_TRUNC) &&
            (access_of(self) != O_WRONLY || (self->file.flags & O_APPEND)));
}

static void open_reply(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    if (op_failed(op, error)) {
        return;
    }
    if (fuse_reply_open(op->request, &self->file) == 0) {
        self->description = NULL;
    }
    op_free(op);
}

static void await_visit(struct op *op, int error)
{
    if (error == 0 && revisit_is_pending(op, OP_STATE(struct open, op)->knode)) {
        op_poll(op, await_visit);
    } else {
        open_reply(op, error);
    }
}

static void pages_reloaded(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    if (error == 0 && pages_await_unpin(self->description)) {
        revisit_unpin(op->mount, self->description);
        await_visit(op, 0);
    } else {
        open_reply(op, error);
    }
}

/* A failed commit is reported to its writers. */
static void open_committed(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    pages_note_commit(self->description->data);
    op_await_pages(op, self->knode->inode, pages_reloaded);
}

static void await_appenders(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    if (error == 0 && revisit_awaits_appenders(op, self->knode, &self->has_visited)) {
        op_poll(op, await_appenders);
    } else {
        open_reply(op, error);
    }
}

static void truncation_stored(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_await_pages(op, OP_STATE(struct open, op)->knode->inode, await_appenders);
    }
}

static void open_described(struct open *self)
{
    struct op *op = &self->op;
    struct knode *knode = self->knode;
    self->description = description_open(knode, self->data, &self->file, &self->opener);
    region_note_open(self->description);
    if (!(self->file.flags & O_TRUNC)) {
        pages_note_open(self->description);
        if (description_can_read(self->description) && pages_await_commit(self->data)) {
            op_data(op, self->data, DATA_COMMIT, open_committed);
        } else {
            op_await_pages(op, knode->inode, pages_reloaded);
        }
        return;
    }
    /* No close would store a reader's truncation. An appender's file is a log, which need not stay
     * whole, and whose followers would repeat the lines that a late truncation keeps. */
    bool is_stored = access_of(self) == O_RDONLY ||
                     (self->description->is_append && !data_is_unstored(self->data));
    file_truncate_at_open(op, self->description, is_stored);
    if (is_stored) {
        op_data(op, self->data, DATA_COMMIT, truncation_stored);
    } else {
        truncation_stored(op, 0);
    }
}

/* Returns true if it has refused the open or waits. */
static bool gives_way(struct open *self)
{
    struct op *op = &self->op;
    struct knode *knode = self->knode;
    if (pages_are_retired(knode) && op_refuse_once(op, knode)) {
        return true;
    }
    if (pages_are_retired(knode) && knode->protection != NULL && !is_change(self)) {
        data_close(self->data);
        self->data = data_ref(pages_data(knode)); /* the version that its lookup has found */
        return false;
    }
    pages_rejoin(knode, self->data);
    if (!knode_is_awaited(knode) && !cache_covers_name(op->mount->cache, knode)) {
        op_poll(op, open_checked);
        return true;
    }
    if (access_of(self) != O_WRONLY && needs_bytes(self) && pages_await_chunk(knode, self->data)) {
        op_data_progress(op, self->data, open_checked);
        return true;
    }
    return false;
}

/* The kernel may have checked an outdated mode or owner (ops/attr.c). */
static bool is_forbidden(const struct open *self)
{
    const struct inode *inode = self->knode->inode;
    struct stat file;
    if (clock_now_us() >= self->knode->unsure_until_us) {
        return false;
    }
    mount_stat(self->op.mount, inode, &inode->meta, &file);
    return !creator_may_open(&self->opener.process, &file);
}

static void open_checked(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    struct data *data = self->data;
    struct knode *knode = self->knode;
    bool is_missing = (data_is_local(data) && !data_is_local_memory(data)) ||
                      data->inode->is_detached || data->inode->is_displaced;
    bool lacks_bytes = needs_bytes(self) && !data_is_loaded(data);
    /* A reader may get a file that has gone during its call, but only in the version that it found. */
    bool prefers_successor = is_missing && (is_change(self) || data_is_behind(data));
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
    } else if (error == ESTALE && !is_missing) {
        open_begin(op, 0); /* changes were dropped */
    } else if (lacks_bytes && knode->protection != NULL) {
        op_fail(op, ENOENT);
    } else if (lacks_bytes || refusal_is_due_for_change(op->mount, knode, is_missing)) {
        op_refuse(op, knode);
    } else if (data_has_joined(data) && !opener_may_open(&self->opener, data)) {
        op_fail(op, EACCES); /* the kernel has checked a new file, but another host's came first */
    } else if (is_forbidden(self)) {
        op_fail(op, EACCES);
    } else if (!(prefers_successor && op_refuse_once(op, knode)) && !gives_way(self)) {
        open_described(self);
    }
}

static void open_begin(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    struct data *data = data_open(op->mount, self->knode->inode);
    data_close(self->data);
    self->data = data;
    /* Without a cache, the lookup just before has refreshed a file that has readers. */
    bool is_fresh =
        !cache_is_enabled(op->mount->cache) && data_is_held(data) && data_is_ready(data);
    if (is_change(self) && file_access_is_standby(op->mount->cairn)) {
        op_fail(op, EROFS);
    } else if (is_change(self) && !cairn_may_write(op->mount->cairn, data->key, data->key_size)) {
        op_fail(op, EACCES); /* few programs would notice an error from close */
    } else if (is_fresh || !needs_bytes(self)) {
        open_checked(op, 0);
    } else {
        op_data(op, data, DATA_REFRESH, open_checked);
    }
}

void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct knode *knode = mount_knode(request, number);
    if (knode != NULL) {
        struct open *self = OP_START(struct open, request, open_finish);
        self->op.knode = self->knode = knode;
        self->file = *file;
        self->opener = opener_of(&self->op, file->flags, knode->inode, &knode->inode->meta);
        open_begin(&self->op, 0);
    }
}
