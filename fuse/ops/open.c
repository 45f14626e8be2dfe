/* OPEN. The file is loaded, or found to be still the newest version. With O_TRUNC it gets a draft.
 *
 * The kernel has checked the permissions of the file that the lookup found. If that file is gone,
 * the open gets a successor with the same rights (file/data_load.c), or else it is refused. It is
 * also refused if the knode's pages belong to another version, so that its retry gets its own. */
#include <errno.h>
#include <fcntl.h>

#include "client/file_access.h"
#include "fuse/file/orphans.h"
#include "fuse/file/pages.h"
#include "fuse/inode/known.h"
#include "fuse/names/name_cache.h"
#include "fuse/shm/region.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "revisit.h"

/* An open that cannot be refused waits for a rival that is younger than this. Most close sooner. */
enum { RIVAL_US = 100 * 1000, AVOID_US = 10 * 1000 };

struct open {
    struct op op;
    struct knode *knode;
    struct fuse_file_info file;
    struct data *data;               /* a reference */
    struct data *draft;              /* a reference to one that has loaded its origin; or NULL */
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
    data_close(self->draft);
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

/* If a writer that cannot read needs the bytes after all, its first write loads them. */
static bool needs_bytes(const struct open *self)
{
    return !(self->file.flags & O_TRUNC) &&
           (access_of(self) != O_WRONLY || (self->file.flags & O_APPEND));
}

/* A deleted file that is opened through /proc has nothing to replace. */
static bool needs_draft(const struct open *self)
{
    bool is_deleted =
        data_is_local(self->data) && self->knode->protection == NULL && self->op.thread > 0;
    return !is_deleted && description_needs_draft(self->data, self->file.flags, self->op.thread);
}

static void open_reply(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    if (op_failed(op, error)) {
        return;
    }
    if ((self->file.flags & O_TRUNC) && pages_rival(self->knode, self->data, false) != NULL) {
        self->knode->has_other_size = true; /* the kernel truncates now; readers need a raise */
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

/* In `job >f 2>f`, both streams share one draft. Otherwise a warning would replace the output. */
static struct data *open_draft(const struct open *self)
{
    struct data *draft = NULL;
    if (self->draft != NULL && self->draft->draft.has_origin) {
        draft = self->draft;
    } else if (access_of(self) == O_WRONLY && !(self->file.flags & O_APPEND)) {
        draft = drafts_find_empty_output(self->knode->inode, self->op.thread);
    }
    return draft != NULL ? data_ref(draft) : data_open_copy(self->data, DATA_DRAFT);
}

static void open_described(struct open *self)
{
    struct op *op = &self->op;
    struct knode *knode = self->knode;
    if (needs_draft(self)) {
        struct data *draft = open_draft(self);
        data_close(self->data);
        self->data = draft;
    }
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
    file_truncate_at_open(op, self->description);
    if (description_is_stored_by_open(self->description)) {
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
    uint64_t now_us = clock_now_us();
    /* An appender uses no pages, but its position begins at the knode's size. */
    bool uses_knode = access_of(self) != O_WRONLY || needs_bytes(self);
    const struct description *rival =
        pages_rival(knode, needs_draft(self) ? NULL : self->data, uses_knode);
    if (rival != NULL && op_refuse_once(op, knode)) {
        return true;
    }
    bool waits = rival != NULL && now_us < rival->opened_us + RIVAL_US &&
                 now_us < op->started_us + 2 * RIVAL_US;
    if (waits && knode->avoided_until_us < now_us + AVOID_US) {
        knode->avoided_until_us = now_us + AVOID_US;
    }
    if (waits || (!knode_is_awaited(knode) && !cache_covers_name(op->mount->cache, knode))) {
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
    } else if (data->role == DATA_DRAFT ? !data_is_changed(data) : error == ESTALE && !is_missing) {
        open_begin(op, 0); /* a draft was finished meanwhile, or changes were dropped */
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

/* A user who may not read the file replaces it without other hosts' appends. */
static void origin_loaded(struct op *op, int error)
{
    if (error == 0) {
        draft_keep_origin(OP_STATE(struct open, op)->draft);
    }
    open_checked(op, error == EACCES ? 0 : error);
}

static bool needs_origin(const struct open *self)
{
    return (self->file.flags & O_APPEND) && access_of(self) != O_RDONLY && self->draft == NULL &&
           needs_draft(self) && !data_is_unstored(self->data) && !data_is_local(self->data);
}

static void open_begin(struct op *op, int error)
{
    struct open *self = OP_STATE(struct open, op);
    struct inode *inode = self->knode->inode;
    const struct description *owner = pages_owner(self->knode);
    struct data *draft = self->file.flags & O_TRUNC ? NULL : drafts_find(inode, op->thread);
    if (owner != NULL && owner->data->role == DATA_DRAFT && data_is_local(owner->data) &&
        !(self->file.flags & O_TRUNC) && sharers_are_family(owner->sharers.process, op->thread)) {
        draft = owner->data; /* it was unlinked, and is opened again through /proc */
    }
    struct data *data = draft != NULL ? data_ref(draft) : data_open(op->mount, inode);
    data_close(self->data);
    self->data = data;
    /* Without a cache, the lookup just before has refreshed a file that has readers. */
    bool is_fresh =
        !cache_is_enabled(op->mount->cache) && data_is_held(data) && data_is_ready(data);
    if (is_change(self) && file_access_is_standby(op->mount->cairn)) {
        op_fail(op, EROFS);
    } else if (is_change(self) && !cairn_may_write(op->mount->cairn, data->key, data->key_size)) {
        op_fail(op, EACCES); /* few programs would notice an error from close */
    } else if (needs_origin(self)) {
        self->draft = data_open_copy(data, DATA_DRAFT);
        op_data(op, self->draft, DATA_LOAD, origin_loaded);
    } else if (draft != NULL || is_fresh || !needs_bytes(self)) {
        open_checked(op, 0);
    } else {
        op_data(op, data, DATA_REFRESH, open_checked);
    }
}

void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct knode *knode = mount_knode(request, number);
    if (knode != NULL) {
        orphans_finish_within(mount_of(request), knode->inode); /* before a later draft begins */
        struct open *self = OP_START(struct open, request, open_finish);
        self->op.knode = self->knode = knode;
        self->file = *file;
        self->opener = opener_of(&self->op, file->flags, knode->inode, &knode->inode->meta);
        open_begin(&self->op, 0);
    }
}
