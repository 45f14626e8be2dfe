/* GETATTR, and SETATTR without a size.
 *
 * Both go to the file's record even while it has unstored data (file/description.c, O4). A file that
 * has gone since the lookup is described as it was, and changed in memory, as on a disk.
 *
 * A directory's link count is 1, which means "unknown" as on btrfs: the nodes keep no count, and one
 * kept by mounts would miss what other clients create. With `-o nlink`, GETATTR lists it.
 *
 * GETATTR of the root waits only briefly (root_wait.h). */
#include <errno.h>

#include "fuse/file/pages.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/inode/revoke.h"
#include "fuse/names/dir.h"
#include "fuse/names/refresh.h"
#include "fuse/op/clock.h"
#include "fuse/op/own_change.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "replay.h"
#include "reply.h"
#include "revisit.h"
#include "root_wait.h"

enum {
    UNSURE_US = 1000 * 1000, /* from a permission check to the OPEN of the same call */
    RAISES_MAX = 4,          /* for one request; a raise can fail, and the file can keep growing */
};

struct attr {
    struct op op;
    struct knode *knode;
    const struct description *description; /* NULL: the request names none */
    struct refresh refresh;
    bool was_open; /* so the refresh follows renames */
    bool is_missing;
    struct cairn_attributes set;
    struct data *raised; /* a reference while its appends are stored, to raise the size */
    op_step after_raise;
    unsigned raises;
    bool has_visited, has_peeked;
    /* For `-o nlink`. */
    struct dir *dir;
    uint64_t offset;
    uint32_t directories;
};

static void attr_finish(struct op *op)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (self->dir != NULL) {
        dir_close(self->dir);
    }
    data_close(self->raised);
}

static struct attr *attr_start(fuse_req_t request, struct knode *knode,
                               const struct fuse_file_info *file)
{
    struct attr *self = OP_START(struct attr, request, attr_finish);
    self->op.knode = self->knode = knode;
    self->description = file != NULL && !knode->inode->is_directory ? description_of(file) : NULL;
    self->refresh.inode = knode->inode;
    self->was_open = file_is_open(knode->inode);
    return self;
}

/* Takes in the result of a refresh or a change. Returns the error that is left. */
static int note_result(struct attr *self, int error)
{
    struct inode *inode = self->knode->inode;
    self->is_missing = error_is_missing(error);
    if (self->is_missing && self->was_open && file_is_open(inode)) {
        data_lose_name(data_next(inode, NULL));
    }
    return self->is_missing ? 0 : error;
}

/* A failed commit is reported to its writers. */
static void raise_committed(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    pages_note_commit(self->raised);
    data_close(self->raised);
    self->raised = NULL;
    op_await_pages(op, self->knode->inode, self->after_raise);
}

static bool must_raise(const struct attr *self, const struct data *data)
{
    return self->raises < RAISES_MAX && pages_lag(self->knode, data);
}

/* Gives the kernel a size that a reply must not bring (file/pages.c, P6). The file can grow
 * meanwhile, so `step` checks again. */
static void raise_size(struct attr *self, struct data *data, op_step step)
{
    if (pages_await_chunk(self->knode, data)) {
        op_poll(&self->op, step);
        return;
    }
    self->raises++;
    pages_remove_padding(self->knode, data);
    if (pages_await_commit(data)) {
        self->raised = data_ref(data);
        self->after_raise = step;
        op_data(&self->op, data, DATA_COMMIT, raise_committed);
    } else {
        op_await_pages(&self->op, self->knode->inode, step);
    }
}

/* --- GETATTR */

/* The kernel ignores a reply that has waited for a raise, and then checks permissions with the mode
 * and owner that it has. So new ones wait only if there is padding. The visitor then brings them, and
 * in case it cannot, OPEN checks them too. */
static bool getattr_must_raise(const struct attr *self, struct data *data)
{
    return must_raise(self, data) && (pages_would_show_padding(self->knode, data) ||
                                      !reply_has_new_rights(self->op.mount, self->knode));
}

static bool withholds_rights(const struct attr *self)
{
    return self->raises > 0 && reply_has_new_rights(self->op.mount, self->knode);
}

static void getattr_end(struct attr *self, bool may_cache)
{
    struct knode *knode = self->knode;
    bool is_unsure = withholds_rights(self);
    if (may_cache && knode->inode->number == INODE_ROOT) {
        self->op.mount->outage.root_silent_until_us = 0;
    }
    reply_attr(&self->op, knode, may_cache);
    if (is_unsure) {
        knode->mode = 0; /* they are still new to the kernel */
        knode->unsure_until_us = clock_now_us() + UNSURE_US;
    }
}

static void getattr_send(struct op *op, int error)
{
    getattr_end(OP_STATE(struct attr, op), false);
}

static void getattr_reply(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (op_failed(op, error == ESTALE ? 0 : error)) {
        return;
    }
    self->is_missing |= self->knode->inode->is_detached;
    if (self->is_missing && refusal_follow_name(op, self->knode)) {
        return;
    }
    /* An O_PATH descriptor sends no OPEN, and the kernel does not repeat its fstat. */
    enum caller_gave gave = refusal_is_due(op->mount, self->knode, self->is_missing)
                                ? caller_gave(op->thread)
                                : CALLER_GAVE_DESCRIPTOR;
    if (gave == CALLER_IS_BUSY || revisit_is_pending(op, self->knode)) {
        op_poll(op, getattr_reply);
    } else if (gave != CALLER_GAVE_DESCRIPTOR) {
        op_refuse(op, self->knode);
    } else if (!replay_correct_size(op, self->knode) ||
               revisit_awaits_peek(op, self->knode, &self->has_peeked)) {
        op_poll(op, getattr_reply);
    } else if (getattr_must_raise(self, pages_data(self->knode))) {
        raise_size(self, pages_data(self->knode), getattr_reply);
    } else if (self->raises < RAISES_MAX && reply_must_await_drop(op->mount, self->knode)) {
        self->raises++; /* the kernel ignores this reply, as after a raise */
        op_await_pages(op, self->knode->inode, getattr_reply);
    } else if (self->description == NULL && !self->has_visited && withholds_rights(self)) {
        self->has_visited = true;
        revisit_start(op->mount, self->knode);
        op_poll(op, getattr_reply);
    } else if (self->description != NULL ||
               ((self->knode->replayed.is_used || pages_outlast_cut(self->knode)) &&
                self->knode->inode->page_drops > 0)) {
        /* An invalidation makes the kernel ignore this reply, so it must have raised the size, or
         * have removed the pages that a truncation cuts (file/pages.c, P12). */
        op_await_pages(op, self->knode->inode, getattr_send);
    } else {
        getattr_end(self, !self->is_missing);
    }
}

/* Returns true if the wait for the root was in vain, and it has replied. */
static bool repeat_root(struct attr *self, int error)
{
    if (!root_wait_has_failed(&self->op, error)) {
        return false;
    }
    self->knode->inode->names = 0; /* an old link count could make find skip directories */
    getattr_end(self, false);
    return true;
}

static void count_links(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct inode *inode = self->knode->inode;
    const struct dir_entry *entry;
    int status;
    if (repeat_root(self, error) || op_failed(op, error)) {
        return;
    }
    for (; (status = dir_peek(self->dir, &self->offset, &entry)) == 1; self->offset++) {
        self->directories += entry->is_directory && !mount_hides(op->mount, inode, entry->name);
    }
    if (status == -EAGAIN) {
        op_seek(op, self->dir, self->offset, count_links);
    } else {
        inode->names = self->directories + 2;
        getattr_reply(op, 0);
    }
}

/* Every use of a working directory asks for its attributes first, also on the way to `..`. */
static void directory_found(struct attr *self)
{
    struct mount *mount = self->op.mount;
    struct knode *knode = self->knode;
    const struct inode *inode = knode->inode;
    if (revisit_is_due(mount, knode)) {
        revisit_start(mount, knode);
    } else if (knode->name_serial == inode->name_serial) {
        revoke_other_names(mount, knode, knode->parent, inode->name);
    }
    self->dir = mount->counts_links
                    ? dir_open_path(mount->cache, inode->path, inode->path_size, false)
                    : NULL;
    if (self->dir != NULL) {
        op_seek(&self->op, self->dir, 0, count_links);
    } else {
        getattr_reply(&self->op, 0);
    }
}

/* A writer that bypasses the pages for read can still have filled some, by a mapping or sendfile. */
static bool has_readers(const struct attr *self, const struct data *data)
{
    const struct description *owner = pages_owner(self->knode);
    return data_is_held(data) || (owner != NULL && owner->data == data &&
                                  (owner->caching != CACHING_DIRECT ||
                                   (description_can_read(owner) && owner->has_pages)));
}

static void getattr_refreshed(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct inode *inode = self->knode->inode;
    struct data *data = inode->data;
    if (repeat_root(self, error)) {
        return;
    }
    if (error != 0) {
        /* With -o stale, df works even if the root was never read. */
        bool is_stale_root = inode->number == INODE_ROOT && op->mount->outage.is_allowed &&
                             (error == EIO || op->is_expired);
        error = note_result(self, error);
        bool is_known = is_stale_root || (error == EIO && data_is_changed(pages_data(self->knode)));
        getattr_reply(op, is_known ? 0 : error);
        return;
    }
    if (data != NULL) {
        data_note_version(data);
    }
    if (inode->is_directory) {
        directory_found(self);
    } else if (self->description == NULL && file_is_kept_behind(inode)) {
        op_poll(op, getattr_refreshed);
    } else if (truncation_is_behind(data) || (data != NULL && !data_is_ready(data) &&
                                              (has_readers(self, data) || data_is_changed(data)))) {
        op_data(op, data, DATA_REFRESH, getattr_reply);
    } else {
        getattr_reply(op, 0);
    }
}

/* Without an answer, a new file is described as it is here, like any other with unstored changes. */
static void new_file_refreshed(struct op *op, int error)
{
    getattr_reply(op, error == EINTR ? error : 0);
}

void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct knode *knode = mount_knode(request, number);
    if (knode == NULL) {
        return;
    }
    struct attr *self = attr_start(request, knode, file);
    if (revisit_note_getattr(&self->op, knode)) {
        reply_size(&self->op, knode);
        return;
    }
    root_wait_limit(&self->op, knode->inode);
    struct data *data = pages_data(self->knode);
    /* The link count is in another key, which only a refresh reads. */
    bool needs_count =
        self->description == NULL && knode->inode->parent == self->op.mount->inodes.linked;
    /* A request with a description is for the size alone. */
    bool is_known = data_has_own_bytes(data)
                        ? data_is_unstored(data) || self->description != NULL
                        : data != NULL && !needs_count && data_is_current(data);
    if (file_may_hide_other(data)) {
        op_data(&self->op, data, DATA_REFRESH, new_file_refreshed);
    } else if (is_known || file_is_unstored(knode->inode)) {
        getattr_reply(&self->op, 0);
    } else if (data_is_held(data) && !needs_count) {
        op_data(&self->op, data, DATA_REFRESH, getattr_reply);
    } else {
        op_refresh_inode(&self->op, &self->refresh, getattr_refreshed);
    }
}

/* --- SETATTR */

static bool is_replacement(const struct data *data)
{
    return data != NULL && data_is_dirty(data) && data->changes.kind == DATA_REPLACED &&
           !data_is_new(data);
}

/* The writer of a replacement means the new contents. The old ones must not become readable or
 * set-ID meanwhile. So such a mode waits until the replacement is stored. */
static bool would_expose_old_bytes(const struct attr *self, const struct data *data)
{
    const struct inode *inode = self->knode->inode;
    struct stat stored;
    mount_stat(self->op.mount, inode, &inode->meta, &stored);
    uint32_t added = self->set.mode & ~stored.st_mode & (S_ISUID | S_ISGID | S_IRGRP | S_IROTH);
    return is_replacement(data) && stored.st_size > 0 && added != 0;
}

/* The change is made, so an error only ends the wait. */
static void setattr_reply(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (error == 0 && must_raise(self, pages_data(self->knode))) {
        raise_size(self, pages_data(self->knode), setattr_reply);
    } else {
        reply_setattr(op, self->knode);
    }
}

static void setattr_done(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    struct inode *inode = self->knode->inode;
    if (op_failed(op, note_result(self, error))) {
        return;
    }
    if (self->is_missing && !knode_is_awaited(self->knode)) {
        op_refuse(op, self->knode);
        return;
    }
    if (self->is_missing && !inode->is_detached && !inode->is_lost &&
        (error == ENOENT || inode->is_directory)) {
        op_fail(op, error); /* it may exist under another name */
        return;
    }
    if (self->is_missing) {
        data_merge_attributes(&inode->meta.attributes, &self->set);
    }
    file_note_attributes(&self->refresh, &self->set, !self->is_missing);
    own_change_write(op->mount, inode, self->refresh.written_version);
    if ((self->set.mask & CAIRN_ATTR_MTIME) && data_is_changed(inode->data)) {
        self->set.mask = CAIRN_ATTR_MTIME;
        data_set_attributes(inode->data, &self->set); /* or its commit would move the time */
        data_note_label(inode->data, op_label(op));
    }
    setattr_reply(op, 0);
}

static void setattr_send(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (error == 0 && refusal_is_due(op->mount, self->knode, false)) {
        op_refuse(op, self->knode);
    } else if (error != 0 || self->set.mask == 0) {
        setattr_done(op, error);
    } else {
        op_change_inode(op, &self->refresh, &self->set, false, setattr_done);
    }
}

static void setattr_begin(struct op *op, int error)
{
    struct attr *self = OP_STATE(struct attr, op);
    if (op_failed(op, error)) {
        return;
    }
    if (self->set.mask == 0 || (self->was_open && !knode_is_awaited(self->knode))) {
        op_refresh_inode(op, &self->refresh, setattr_send);
    } else {
        setattr_send(op, 0);
    }
}

/* Whether the attributes go with the data's next commit. The time belongs to the unstored bytes.
 * A file that O_EXCL has stored empty is still being made by its creator, so that tar's fchmod,
 * fchown and futimens cost no request. */
static bool goes_with_commit(const struct attr *self, const struct data *data)
{
    if (data == NULL || data_is_unstored(data)) {
        return data != NULL;
    }
    bool is_being_made = data_is_new(data) && data->base.size == 0 && data->writers > 0 &&
                         (data->creator.flags & O_EXCL) && data->creator.thread == self->op.thread;
    return is_being_made || (data_is_dirty(data) && !(self->set.mask & META_RIGHTS));
}

/* 0 means "not set", so 1970 itself is stored a microsecond late. */
static uint64_t time_us(struct timespec time)
{
    uint64_t us = (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_nsec / 1000;
    return us != 0 ? us : 1;
}

void ops_setattr_of_visitor(fuse_req_t request, fuse_ino_t number)
{
    struct knode *knode = mount_knode(request, number);
    if (knode != NULL) {
        pages_note_inode_lock(knode);
        setattr_reply(&attr_start(request, knode, NULL)->op, 0);
    }
}

void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file)
{
    struct knode *knode = mount_knode(request, number);
    if (knode == NULL) {
        return;
    }
    struct inode *inode = knode->inode;
    struct cairn_attributes set = { 0 };
    pages_note_inode_lock(knode);
    if (to_set & FUSE_SET_ATTR_MODE) {
        set.mask |= CAIRN_ATTR_MODE;
        set.mode = (stat->st_mode & 07777) | inode->type;
    }
    if (to_set & FUSE_SET_ATTR_UID) {
        set.mask |= CAIRN_ATTR_UID;
        set.uid = stat->st_uid;
    }
    if (to_set & FUSE_SET_ATTR_GID) {
        set.mask |= CAIRN_ATTR_GID;
        set.gid = stat->st_gid;
    }
    if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW)) {
        set.mask |= CAIRN_ATTR_MTIME; /* 0 is the time of the write, by the cluster's clock */
        set.mtime_us = to_set & FUSE_SET_ATTR_MTIME_NOW ? 0 : time_us(stat->st_mtim);
    }
    if (to_set & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_ATIME_NOW)) {
        uint64_t now_us = clock_wall_us(mount_of(request));
        inode->read_us = to_set & FUSE_SET_ATTR_ATIME_NOW ? now_us : time_us(stat->st_atim);
        if (set.mask == 0) {
            inode->changed_us = now_us; /* nothing is stored that would move the ctime */
        }
    }

    if (to_set & FUSE_SET_ATTR_SIZE) {
        truncate_file(request, knode, (uint64_t)stat->st_size, &set, file);
        return;
    }
    struct attr *self = attr_start(request, knode, file);
    self->set = set;
    struct data *data = inode->data;
    if (goes_with_commit(self, data)) {
        data_set_attributes(data, &set);
        data_note_label(data, op_label(&self->op));
        setattr_reply(&self->op, 0);
    } else if (would_expose_old_bytes(self, data)) {
        op_data(&self->op, data, DATA_COMMIT, setattr_begin);
    } else {
        setattr_begin(&self->op, 0);
    }
}
