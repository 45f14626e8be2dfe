/* LOOKUP and FORGET. */
#include <errno.h>
#include <string.h>

#include "base/hash.h"
#include "fuse/inode/known.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/dir_name.h"
#include "handlers.h"
#include "open_files.h"
#include "reply.h"

enum { HELD_US = 500 * 1000 }; /* between the two lookups of one rename, at most */

struct lookup {
    struct op op;
    struct name name;
};

static void lookup_finish(struct op *op)
{
    name_fini(&OP_STATE(struct lookup, op)->name);
}

static struct last_lookup *last_lookup(const struct op *op)
{
    return &op->mount->last_lookups[(unsigned)fuse_req_ctx(op->request)->pid % LAST_LOOKUPS];
}

static uint64_t hash_name(const struct name *name)
{
    return hash_bytes(name->text, strlen(name->text)) + name->directory->number;
}

void lookup_recall(struct op *op, struct name *name)
{
    struct last_lookup *last = last_lookup(op);
    if (last->thread == fuse_req_ctx(op->request)->pid) {
        if (name->known == 0 && last->name_hash == hash_name(name) &&
            op->started_us < last->us + HELD_US) {
            name->known = last->number;
        }
        last->number = 0;
    }
}

static void lookup_reply(struct op *op, struct inode *inode)
{
    pid_t caller = fuse_req_ctx(op->request)->pid;
    *last_lookup(op) = (struct last_lookup){ .thread = caller,
                                             .number = inode->number,
                                             .us = clock_now_us(),
                                             .name_hash = hash_name(&OP_STATE(struct lookup, op)->name) };
    struct cairn_meta meta = inode->meta;
    bool has_view = file_view(op->mount, inode, caller, &meta);
    reply_lookup(op, inode, has_view || inode->has_meta ? &meta : NULL);
}

/* Replies with a file that exists only on this host so far, if there is one. */
static bool lookup_local(struct lookup *self)
{
    struct inode *inode = file_find_local(self->op.mount, self->name.directory, self->name.text,
                                          fuse_req_ctx(self->op.request)->pid);
    if (inode != NULL) {
        lookup_reply(&self->op, inode);
    }
    return inode != NULL;
}

/* The caller may be in rename(2) and hold the inode by its old name, although another host has just
 * done that same rename. The kernel would see one inode under both names and report success too. So
 * it has to start the call again. An error that only ends the revalidation of another inode under
 * this name does not make it do so, and does not count. */
static bool is_refused(struct lookup *self, const struct inode *inode)
{
    struct op *op = &self->op;
    struct last_lookup *last = last_lookup(op);
    pid_t caller = fuse_req_ctx(op->request)->pid;
    bool is_held = last->thread == caller && last->number == inode->number &&
                   last->name_hash != hash_name(&self->name) && op->started_us < last->us + HELD_US;
    bool may_be_cached = op->started_us < inode->stale_until_us && !op_is_retry(op, 0) &&
                         !repeat_is_due(op->mount, caller);
    if ((!is_held && !may_be_cached) || name_is_link(&self->name)) {
        return false;
    }
    uint64_t turn = inode->is_directory ? 0 : inode->turn; /* for its GETATTR */
    if (self->name.known == 0 || self->name.known == inode->number) {
        op_expect_retry(op, turn);
        last->number = 0;
    } else {
        last->number = last->thread == caller ? last->number : 0;
        last->thread = caller;
        last->refused_hash = hash_name(&self->name);
        last->refused_turn = turn;
    }
    return true;
}

/* After a failed revalidation the kernel looks the same name up next. Any other name shows that it
 * had no dentry, and that the refusal has made it start the call again. */
static void notice_retry(struct lookup *self)
{
    struct op *op = &self->op;
    struct last_lookup *last = last_lookup(op);
    if (last->thread == op->thread && last->refused_hash != 0) {
        if (last->refused_hash != hash_name(&self->name)) {
            op_expect_retry(op, last->refused_turn);
            last->number = 0;
        }
        last->refused_hash = 0;
    }
}

/* `error` is 0 if the name is absent. The kernel may cache that, as an entry without an inode. */
static void lookup_fail(struct lookup *self, int error)
{
    struct fuse_entry_param absent = { 0 };
    struct inode_table *table = &self->op.mount->inodes;
    struct inode *known =
        error == 0 ? inode_child(table, self->name.directory, self->name.text) : NULL;
    if (known != NULL && known->is_directory && known->id != 0 && known->turn <= self->name.turn) {
        inode_displace(table, known); /* the kernel drops its dentry too */
    }
    if (last_lookup(&self->op)->name_hash == hash_name(&self->name)) {
        last_lookup(&self->op)->number = 0;
    }
    if (error == 0) {
        absent.entry_timeout = cache_grant_absence(self->op.mount->cache, self->name.directory,
                                                   &self->name.found.target);
    }
    if (absent.entry_timeout > 0) {
        fuse_reply_entry(self->op.request, &absent);
        op_free(&self->op);
    } else {
        op_fail(&self->op, error != 0 ? error : ENOENT);
    }
}

static void lookup_bind(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    struct inode *inode = error == 0 ? name_get(&self->name, op->mount) : NULL;
    if (inode == NULL) {
        lookup_fail(self, error);
        return;
    }
    if (is_refused(self, inode)) {
        op_fail(op, ESTALE);
        return;
    }
    if (inode->is_directory) {
        /* A directory has one dentry, which moves to this name. Earlier requests used the old one. */
        uint64_t now_us = clock_now_us();
        inode->stale_until_us = inode->stale_until_us < now_us ? inode->stale_until_us : now_us;
        if (self->name.found.kind == RESOLVE_DIRECTORY && inode->lookups > 0) {
            mount_set_virtual(op->mount, inode, false);
        }
    } else if (inode->type == 0 && repeat_is_due(op->mount, fuse_req_ctx(op->request)->pid)) {
        struct inode *original = inode_ref(inode);
        inode = inode_make_apart(&op->mount->inodes, original);
        inode_unref(&op->mount->inodes, original);
    }
    lookup_reply(op, inode);
}

static void lookup_found(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    if (error == 0 && lookup_local(self)) {
        return;
    }
    struct inode *inode = error == 0 ? name_match(&self->name, op->mount) : NULL;
    if (inode != NULL && file_is_open(inode)) {
        file_looked_up(op, inode, lookup_bind);
    } else {
        lookup_bind(op, error);
    }
}

void ops_lookup(fuse_req_t request, fuse_ino_t parent, const char *text)
{
    struct lookup *self = OP_START(struct lookup, request, lookup_finish);
    struct mount *mount = self->op.mount;
    int error = name_init(&self->name, mount, parent, text);
    if (error != 0) {
        op_fail(&self->op, error);
        return;
    }
    notice_retry(self);
    if (!lookup_local(self)) {
        const struct inode *known = inode_child(&mount->inodes, self->name.directory, text);
        self->name.found.expects_directory = known != NULL && known->is_directory;
        self->name.found.is_kind_enough = true;
        op_find_name(&self->op, &self->name, lookup_found);
    }
}

static void forget(struct mount *mount, uint64_t number, uint64_t lookups)
{
    struct inode *inode = inode_find(&mount->inodes, number);
    if (inode != NULL) {
        inode_forget(&mount->inodes, inode, lookups);
    }
}

void ops_forget(fuse_req_t request, fuse_ino_t number, uint64_t lookups)
{
    forget(mount_of(request), number, lookups);
    fuse_reply_none(request);
}

void ops_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++) {
        forget(mount_of(request), forgets[i].ino, forgets[i].nlookup);
    }
    fuse_reply_none(request);
}
