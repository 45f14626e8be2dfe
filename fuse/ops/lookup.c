/* LOOKUP and FORGET.
 *
 *   find     the name's record and inode
 *   load     the value, if the reply or the next request depends on it
 *   choose   one of the inode's knodes
 *
 * A file should keep its knode under every name: mappings and FIFOs are shared through it, inotify
 * watches it, and a working directory follows it. But rename(2) must not get a knode that it may
 * already hold (inode/knode.c, N1). So a knode gets a further name only if /proc proves that the
 * caller is in another system call, or if its other names are still links of the file. Every other
 * caller gets a separate knode, which is always safe. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fuse/file/pages.h"
#include "fuse/file/unlinks.h"
#include "fuse/inode/known.h"
#include "fuse/inode/revoke.h"
#include "fuse/names/name_cache.h"
#include "fuse/sys/caller.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"
#include "refusal.h"
#include "reply.h"
#include "revisit.h"

enum {
    LOADS_MAX = 64,      /* of a name that keeps being replaced */
    CANDIDATES_MAX = 16, /* knodes to choose from; hard links can have thousands */
    LINKS_MAX = 8,       /* other names to verify */
    LOCK_WAIT_US = 100 * 1000,
};

struct lookup {
    struct op op;
    struct name name;
    uint64_t name_serial; /* of the inode table, at the start */
    struct data *data;  /* a reference to the working copy while it is needed, or NULL */
    uint64_t data_name_serial; /* its inode's, before the load */
    unsigned loads;
    bool is_protected; /* the lookup may be the retry of a refused call (refusal.h) */
    /* The other links of a knode. */
    struct name *link;            /* being verified, or NULL; it holds its directory */
    uint64_t verified[LINKS_MAX]; /* by hash_dentry */
    size_t verified_count;
    bool has_lost_link;
};

static void lookup_found(struct op *op, int error);

static void release_data(struct lookup *self)
{
    data_close(self->data);
    self->data = NULL;
}

static void lookup_finish(struct op *op)
{
    release_data(OP_STATE(struct lookup, op));
}

static void lookup_again(struct op *op, int error)
{
    struct name *name = &OP_STATE(struct lookup, op)->name;
    if (!op_failed(op, error) && !op_await_unlink_of(op, name, lookup_again)) {
        op_find_name(op, name, lookup_found);
    }
}

/* --- Choose */

/* How well the knode suits the caller; 0: not at all. */
static int suitability(const struct lookup *self, const struct knode *knode)
{
    const struct mount *mount = self->op.mount;
    const struct description *owner = pages_owner(knode);
    if (knode->is_dead || pages_are_retired(knode)) {
        return 0;
    }
    if (owner == NULL) {
        /* A lost name that is still cached must go on being refused. */
        bool has_lost_name =
            knode->name_serial != knode->inode->name_serial && knode_is_timed(knode);
        return knode_is_awaited(knode) ||
               !(has_lost_name || (self->is_protected && !cache_covers_name(mount->cache, knode)));
    }
    return pages_may_be_written(knode) ? 4 : description_can_read(owner) ? 3 : 2;
}

static struct knode *find_best(const struct lookup *self, const struct inode *inode)
{
    const struct data *data = inode->data;
    struct knode *best = NULL;
    int best_score = 0, count = 0;
    const struct list *link = inode->knodes.next;
    for (; link != &inode->knodes && count < CANDIDATES_MAX; link = link->next, count++) {
        int score = suitability(self, KNODE(link));
        best = score > best_score ? KNODE(link) : best;
        best_score = score > best_score ? score : best_score;
    }
    if (best_score < 2 && data != NULL && !list_is_empty(&data->descriptions)) {
        struct knode *open = DESCRIPTION(data->descriptions.next)->knode;
        best = suitability(self, open) > 0 ? open : best;
    }
    return best;
}

/* A knode that has no other name. */
static struct knode *find_separate(struct lookup *self, struct inode *inode)
{
    const struct name *name = &self->name;
    const struct dentry *at = dentry_first(self->op.mount, name->parent, name->text);
    for (; at != NULL; at = at->next) {
        if (at->knode->inode == inode && suitability(self, at->knode) > 0 &&
            knode_may_have_name(at->knode, name->parent, name->text)) {
            return at->knode;
        }
    }
    return knode_new(self->op.mount, inode);
}

static uint64_t hash_dentry(const struct dentry *dentry)
{
    return knode_hash_name(dentry->name) + dentry->parent;
}

static const struct dentry *find_unverified(const struct lookup *self, const struct knode *knode)
{
    LIST_FOR(link, &knode->dentries)
    {
        bool is_verified = dentry_has_name(DENTRY(link), self->name.parent, self->name.text);
        for (size_t i = 0; i < self->verified_count; i++) {
            is_verified |= self->verified[i] == hash_dentry(DENTRY(link));
        }
        if (!is_verified) {
            return DENTRY(link);
        }
    }
    return NULL;
}

static void link_found(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    self->has_lost_link = error != 0 || !name_is_link(self->link) ||
                          name_record(self->link)->id != name_record(&self->name)->id;
    inode_unref(&op->mount->inodes, self->link->directory);
    free(self->link);
    lookup_found(op, 0);
}

/* The other name is read after this one, so one link that was renamed is not taken for two. */
static void verify_link(struct lookup *self, const struct dentry *other)
{
    self->verified[self->verified_count++] = hash_dentry(other);
    self->link = mem_zalloc(sizeof *self->link);
    int error = name_init(self->link, self->op.mount, other->parent, other->name);
    if (self->link->directory != NULL) {
        inode_ref(self->link->directory);
    }
    if (error != 0) {
        link_found(&self->op, error);
    } else {
        op_find_name(&self->op, self->link, link_found);
    }
}

/* The kernel fails a lookup with ESTALE if it cannot move a directory's dentry at once. */
static bool is_move_blocked(const struct lookup *self, const struct knode *knode)
{
    struct mount *mount = self->op.mount;
    if (!knode->inode->is_directory || knode->parent == self->name.parent) {
        return false;
    }
    if (mount->begin_move != NULL && !mount->begin_move(mount, knode, self->op.thread)) {
        return true; /* the child of notify/ may hold the old parent's lock */
    }
    for (const struct op *op = mount->ops; op != NULL; op = op->next) {
        if (op->locked[1] != 0 && op->locked[1] != op->locked[0]) {
            return true; /* a rename between two directories */
        }
    }
    return op_holds_lock(mount, knode->parent);
}

enum verdict {
    VERDICT_WAITS,
    VERDICT_SHARES,    /* the caller gets the knode */
    VERDICT_TEMPORARY, /* only this caller gets a separate one */
    VERDICT_SEPARATE,
};

/* Decides on a further name for the knode. */
static enum verdict judge(struct lookup *self, const struct knode *knode, enum caller_gave gave)
{
    struct op *op = &self->op;
    if (gave == CALLER_RENAMES) {
        return VERDICT_TEMPORARY;
    }
    if (gave != CALLER_IS_HIDDEN) {
        bool is_blocked = is_move_blocked(self, knode);
        if (gave == CALLER_IS_BUSY ||
            (is_blocked && clock_now_us() < op->started_us + LOCK_WAIT_US)) {
            op_poll(op, lookup_again);
            return VERDICT_WAITS;
        }
        return is_blocked ? VERDICT_TEMPORARY : VERDICT_SHARES;
    }
    if (!name_is_link(&self->name) || !knode_is_awaited(knode) || self->has_lost_link) {
        return VERDICT_SEPARATE;
    }
    const struct dentry *other = find_unverified(self, knode);
    if (other == NULL || self->verified_count == LINKS_MAX) {
        return other == NULL ? VERDICT_SHARES : VERDICT_SEPARATE;
    }
    verify_link(self, other);
    return VERDICT_WAITS;
}

/* `is_plain`: the knode has had no other name, so that the kernel may cache the reply. */
static void lookup_reply(struct lookup *self, struct knode *knode, bool may_rename, bool is_plain)
{
    struct op *op = &self->op;
    const struct name *name = &self->name;
    struct inode *inode = knode->inode;
    enum refusal_retry retry = refusal_retry_of(op->mount, name->text);
    if (self->is_protected && self->data != NULL && self->data->inode == inode) {
        refusal_protect(knode, self->data);
    }
    release_data(self);
    /* The reply may revalidate a dentry that another lookup has moved since the request. */
    bool may_have_moved =
        inode->is_directory && knode->lookups > 0 && inode->name_serial > self->name_serial;
    /* A hard link is never timed, so only a rename can be holding it under this name. */
    struct dentry *dentry = may_rename || !name_is_link(name)
                                ? dentry_add(op->mount, knode, name->parent, name->text)
                                : NULL;
    knode_place(knode, name->parent, name->text);
    bool may_cache = is_plain && !may_have_moved && retry == REFUSAL_NO_RETRY;
    reply_entry(op, knode, may_cache ? dentry : NULL);
}

static void choose(struct lookup *self, struct inode *inode)
{
    struct op *op = &self->op;
    struct knode *visited = revisit_knode(op, inode);
    struct knode *best = visited != NULL ? visited : find_best(self, inode);
    bool is_plain = best == NULL || knode_may_have_name(best, self->name.parent, self->name.text);
    enum caller_gave gave = visited != NULL ? CALLER_GAVE_NAME
                            : is_plain      ? CALLER_IS_HIDDEN
                                            : caller_gave(op->thread);
    enum verdict verdict = best == NULL ? VERDICT_SEPARATE
                           : is_plain   ? VERDICT_SHARES
                                        : judge(self, best, gave);
    if (verdict == VERDICT_WAITS) {
        return;
    }
    struct knode *knode = verdict == VERDICT_SHARES ? best : find_separate(self, inode);
    if (inode->is_directory &&
        (verdict == VERDICT_SHARES || best == NULL ||
         (verdict == VERDICT_SEPARATE && !knode_is_in_place(op->mount, best)))) {
        knode_prefer(knode);
    }
    self->is_protected &= visited == NULL;
    if (!is_plain && !inode->is_directory &&
        (!name_is_link(&self->name) || (verdict == VERDICT_SEPARATE && knode_is_awaited(best)))) {
        revoke_other_names(op->mount, best, self->name.parent, self->name.text);
    }
    lookup_reply(self, knode, gave == CALLER_IS_HIDDEN || gave == CALLER_RENAMES, is_plain);
}

/* --- Load */

static void lookup_loaded(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    const struct data *data = self->data;
    struct inode *inode = data->inode;
    if (error == EINTR || error == EIO) { /* others concern only a call that needs the value */
        op_fail(op, error);
        return;
    }
    if (inode->name_serial != self->data_name_serial || inode_path_error(inode) != 0) {
        release_data(self);
        lookup_again(op, 0);
        return;
    }
    if (error == 0 && S_ISLNK(inode->type) && data->buffer.bytes != NULL) {
        free(inode->target);
        inode->target = strndup((const char *)data->buffer.bytes, data_size(data));
        inode->target_version = inode->meta.version;
        inode->target_time_us = inode->meta.time_us;
    }
    choose(self, inode);
}

/* A symbolic link cannot be refused in the middle of a path, where that would use up the retry.
 * Readers that keep an old version must leave the working copy before the knode is chosen. And if
 * the file is gone by the next request, the caller gets the working copy as it is. */
static bool needs_value(const struct lookup *self, const struct inode *inode)
{
    if (S_ISLNK(inode->type)) {
        return inode->meta.size < PATH_MAX && !inode_has_current_target(inode);
    }
    return self->is_protected || data_is_behind(inode->data) || truncation_is_behind(inode->data);
}

static void load(struct lookup *self, struct inode *inode)
{
    struct op *op = &self->op;
    self->is_protected = !inode->is_directory && inode->type == 0 &&
                         refusal_retry_of(op->mount, self->name.text) == REFUSAL_OF_USE;
    if (inode->data != NULL) {
        data_note_version(inode->data);
    }
    if (file_is_kept_behind(inode)) {
        op_poll(op, lookup_again);
        return;
    }
    if (!needs_value(self, inode)) {
        choose(self, inode);
        return;
    }
    struct data *data = data_open(op->mount, inode);
    release_data(self);
    self->data = data;
    self->data_name_serial = inode->name_serial;
    if (self->loads++ >= LOADS_MAX) {
        choose(self, inode);
    } else if (truncation_is_behind(data)) {
        op_data(op, data, DATA_REFRESH, lookup_loaded);
    } else if (data_is_ready(data)) {
        lookup_loaded(op, 0);
    } else {
        op_data(op, data, DATA_LOAD, lookup_loaded);
    }
}

/* --- Find */

/* `error` is 0 if the name is absent. The kernel may cache that, as an entry without an inode. */
static void lookup_fail(struct lookup *self, int error)
{
    struct mount *mount = self->op.mount;
    const struct name *name = &self->name;
    struct fuse_entry_param absent = { 0 };
    struct inode *known =
        error == 0 ? inode_child(&mount->inodes, name->directory, name->text) : NULL;
    if (known != NULL && known->is_directory && known->id != 0 &&
        known->name_serial <= name->name_serial) {
        inode_displace(&mount->inodes, known); /* the kernel drops its dentry too */
    }
    for (struct dentry *at = dentry_first(mount, name->parent, name->text); at != NULL;
         at = at->next) {
        at->is_reset = true;
    }
    if (error == 0) {
        absent.entry_timeout = cache_grant_absence(mount->cache, knode_find(mount, name->parent),
                                                   &name->found.target, self->op.thread);
    }
    if (absent.entry_timeout > 0) {
        fuse_reply_entry(self->op.request, &absent);
        op_free(&self->op);
    } else {
        op_fail(&self->op, error != 0 ? error : ENOENT);
    }
}

static void lookup_found(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    if (error == 0 && op_await_unlink_of(op, &self->name, lookup_again)) {
        return; /* it was deferred during this lookup */
    }
    struct inode *inode = inode_child(&op->mount->inodes, self->name.directory, self->name.text);
    if (error != 0 || !file_is_unstored(inode)) {
        inode = error == 0 ? name_get(&self->name, op->mount) : NULL;
    }
    if (inode == NULL) {
        lookup_fail(self, error);
        return;
    }
    if (self->name.found.kind == RESOLVE_DIRECTORY && !list_is_empty(&inode->knodes)) {
        mount_set_virtual(op->mount, inode, false);
    }
    load(self, inode);
}

void ops_lookup(fuse_req_t request, fuse_ino_t parent, const char *text)
{
    struct lookup *self = OP_START(struct lookup, request, lookup_finish);
    struct mount *mount = self->op.mount;
    self->name_serial = mount->inodes.name_serial;
    if (op_failed(&self->op, name_init(&self->name, mount, parent, text))) {
        return;
    }
    struct inode *known = inode_child(&mount->inodes, self->name.directory, text);
    self->name.found.expects_directory = known != NULL && known->is_directory;
    self->name.found.is_kind_enough = true;
    (file_is_unstored(known) ? lookup_found : lookup_again)(&self->op, 0);
}

void ops_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++) {
        struct knode *knode = knode_find(mount_of(request), forgets[i].ino);
        if (knode != NULL) {
            knode_forget(mount_of(request), knode, forgets[i].nlookup);
            revoke_after_forget(mount_of(request), forgets[i].ino);
        }
    }
    fuse_reply_none(request);
}

void ops_forget(fuse_req_t request, fuse_ino_t number, uint64_t lookups)
{
    ops_forget_multi(request, 1, &(struct fuse_forget_data){ number, lookups });
}
