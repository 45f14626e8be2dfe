/* LOOKUP and FORGET. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/mem.h"
#include "fuse/file/description.h"
#include "fuse/inode/known.h"
#include "fuse/inode/revoke.h"
#include "fuse/names/name_cache.h"
#include "fuse/names/dir_name.h"
#include "fuse/sys/caller.h"
#include "handlers.h"
#include "open_files.h"
#include "reply.h"
#include "spare_value.h"
#include "stand_in.h"

enum {
    CALLER_BUSY_US = 300, /* until /proc is read again */
    DROP_WAIT_US = 100 * 1000,
};

struct lookup {
    struct op op;
    struct name name;
    uint64_t turn; /* of the inode table, at the start */
    /* For the second of two hard links. */
    struct name *first; /* NULL unless it is read again; it holds its directory */
    bool is_renamed;
    struct spare_fetch *spare; /* NULL unless the caller may be retrying an open */
};

static void lookup_finish(struct op *op)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    if (self->first != NULL) {
        inode_unref(&op->mount->inodes, self->first->directory);
        free(self->first);
    }
    if (self->spare != NULL) {
        spare_fetch_clear(self->spare);
        free(self->spare);
    }
}

static uint64_t hash_name(const struct name *name)
{
    return hash_bytes(name->text, strlen(name->text)) + name->directory->number;
}

/* The caller's slot, which is cleared if another thread had it. */
static struct last_lookup *own_lookups(const struct op *op)
{
    struct last_lookup *own = op_last_lookup(op);
    if (own->thread != op->thread) {
        *own = (struct last_lookup){ .thread = op->thread };
    }
    return own;
}

static void recall(const struct looked_up *looked_up, struct name *name)
{
    if (name != NULL && looked_up->number != 0 && looked_up->name_hash == hash_name(name)) {
        name->known = looked_up->number;
    }
}

void lookup_recall(struct op *op, struct name *name, struct name *source)
{
    struct last_lookup *own = own_lookups(op);
    recall(&own->last, name);
    recall(&own->before, source);
    recall(&own->last, source);
    own->last.number = own->before.number = 0;
    own->retried_hash = 0;
    own->awaits_target = false;
}

static bool is_at_or_above(const struct inode *directory, uint64_t number)
{
    while (directory != NULL && directory->number != number) {
        directory = directory->parent;
    }
    return directory != NULL;
}

/* A retried rename looks up its source and then its target, one of which was refused. That name is
 * the source if the lookup before it has only led to its directory. */
static void follow_retry(struct last_lookup *own, const struct name *name)
{
    bool is_refused_name = own->retried_hash == hash_name(name);
    own->awaits_target = is_refused_name && is_at_or_above(name->directory, own->last.number);
    own->retried_hash = is_refused_name ? 0 : own->retried_hash;
}

/* Records the caller's lookup. `number` is 0 if it does not get the inode's own dentry. */
static void note_lookup(struct op *op, uint64_t number)
{
    const struct name *name = &OP_STATE(struct lookup, op)->name;
    struct last_lookup *own = own_lookups(op);
    if (own->last.name_hash != hash_name(name) || own->retried_hash != 0) {
        follow_retry(own, name);
    }
    if (own->last.name_hash != hash_name(name)) {
        own->before = own->last;
    }
    own->last = (struct looked_up){ .number = number,
                                    .us = clock_now_us(),
                                    .name_hash = hash_name(name),
                                    .parent = name->directory->number };
    memcpy(own->last.name, name->text, sizeof name->text);
    own->refused_hash = 0;
}

static void lookup_reply(struct op *op, struct inode *inode)
{
    note_lookup(op, inode->number);
    inode->dentry_parent = 0; /* the reply moves the dentry here */
    struct cairn_meta meta = inode->meta;
    bool has_view = file_view(inode, op->thread, &meta);
    /* The reply may revalidate a dentry that another lookup has moved since the request. */
    bool may_have_moved =
        inode->is_directory && inode->lookups > 0 && inode->turn > OP_STATE(struct lookup, op)->turn;
    (may_have_moved ? reply_entry : reply_lookup)(op, inode,
                                                  has_view || inode->has_meta ? &meta : NULL);
}

/* Replies with a file that exists only on this host so far, if there is one. */
static bool lookup_local(struct lookup *self)
{
    struct inode *inode =
        file_find_local(self->op.mount, self->name.directory, self->name.text, self->op.thread);
    if (inode != NULL) {
        lookup_reply(&self->op, inode);
    }
    return inode != NULL;
}

/* --- Lookups by rename(2)
 *
 * The caller may hold the inode by its old name, although another host has just done that same
 * rename. The kernel would see one inode under both names, and report success without asking. So a
 * file is given a second inode. A directory cannot have two, so its lookup is refused, which makes
 * the kernel start the call again. One that has changed its parent gets a stand-in (stand_in.c). */

/* The caller's last lookup of another name. */
static const struct looked_up *other_lookup(const struct lookup *self)
{
    const struct last_lookup *own = own_lookups(&self->op);
    return own->last.name_hash != hash_name(&self->name) ? &own->last : &own->before;
}

/* When the caller got the inode from that lookup; or 0. */
static uint64_t held_since_us(const struct lookup *self, const struct inode *inode)
{
    return other_lookup(self)->number == inode->number ? other_lookup(self)->us : 0;
}

static bool needs_twin(const struct lookup *self, const struct inode *file)
{
    if (name_is_link(&self->name)) {
        return self->is_renamed;
    }
    return held_since_us(self, file) != 0 || file->has_former_name ||
           self->op.started_us < file->stale_until_us;
}

/* A repeated open gets a second inode, so that readers of the kernel's pages cannot make it fail
 * again (attr_open.c). After a first link all opens are repeated, and they must share their
 * unstored changes. So they keep the inode, and get no pages meanwhile (open.c). */
static bool repeat_needs_twin(const struct op *op, const struct inode *file)
{
    return file->type == 0 && repeat_is_due(op) &&
           (!inode_is_newly_linked(&op->mount->inodes, file) || description_has_page_readers(file));
}

/* The kernel retries a call only once, so a caller that cannot hold the directory must pass. */
static bool may_hold(struct lookup *self, const struct inode *directory)
{
    struct op *op = &self->op;
    uint64_t refused_us = op_refused_us(op, 0);
    if (directory->lookups == 0) {
        return false; /* the kernel has forgotten it */
    }
    if (held_since_us(self, directory) > refused_us) {
        return true;
    }
    const struct last_lookup *own = own_lookups(op);
    if ((own->retried_hash != 0 || own->awaits_target) && op->thread != 0 && op_is_retry(op, 0)) {
        return false; /* a retry takes no name from the kernel's cache */
    }
    if (directory->has_former_name) {
        return refused_us <= directory->stale_until_us && op_refused_us(op, directory->turn) == 0;
    }
    /* A reply that was on its way may have renewed the expired name. */
    return op->started_us < directory->stale_until_us && !op_is_retry(op, 0) &&
           !repeat_is_due(op);
}

/* If the kernel had a dentry for the name, the error only ends its revalidation, and the same LOOKUP
 * follows. A retry differs by asking for the parent's attributes first, once they are invalid. */
static void refuse(struct lookup *self, const struct inode *directory)
{
    struct op *op = &self->op;
    struct last_lookup *last = own_lookups(op);
    struct inode *parent = self->name.directory;
    last->refused_hash = hash_name(&self->name);
    last->refused_turn = directory->turn;
    if (op->thread == 0 && self->name.known == 0) {
        op_expect_retry(op, directory->turn); /* threads of another PID namespace share one slot */
    }
    parent->uncached_until_us = clock_now_us() + RETRY_US;
    revoke_attributes(op->mount, parent->number, parent->told_until_us);
    op_fail(op, ESTALE);
}

void lookup_expect_retry(struct op *op, uint64_t turn)
{
    op_expect_retry(op, turn);
    op_is_retry(op, turn); /* no GETATTR may pass by it, since that can belong to a new call */
}

void lookup_notice_retry(struct op *op)
{
    struct last_lookup *last = op_last_lookup(op);
    if (last->thread == op->thread && last->refused_hash != 0) {
        lookup_expect_retry(op, last->refused_turn);
        last->retried_hash = last->refused_hash;
        last->refused_hash = 0;
    }
}

/* The caller may hold the old parent's lock, which the drop needs. Then the wait times out, the call
 * fails, and the drop completes during the retry's path walk, which holds no lock. */
bool lookup_await_drop(struct op *op, op_step again)
{
    const struct last_lookup *own = op_last_lookup(op);
    const struct inode *inode = own->thread == op->thread && own->dropping != 0
                                    ? inode_find(&op->mount->inodes, own->dropping)
                                    : NULL;
    bool waits = inode != NULL && inode->is_dropping_dentry &&
                 clock_now_us() < op->started_us + DROP_WAIT_US;
    if (waits) {
        op_sleep(op, CALLER_BUSY_US, again);
    }
    return waits;
}

/* --- Requests */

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
    if (op_last_lookup(&self->op)->last.name_hash == hash_name(&self->name)) {
        op_last_lookup(&self->op)->last.number = 0;
    }
    own_lookups(&self->op)->retried_hash = 0; /* the call ends, or this was its last lookup */
    own_lookups(&self->op)->awaits_target = false;
    if (error == 0) {
        absent.entry_timeout = cache_grant_absence(self->op.mount->cache, self->name.directory,
                                                   &self->name.found.target, self->op.thread);
    }
    if (absent.entry_timeout > 0) {
        fuse_reply_entry(self->op.request, &absent);
        op_free(&self->op);
    } else {
        op_fail(&self->op, error != 0 ? error : ENOENT);
    }
}

static void lookup_again(struct op *op, int error);

/* A stand-in may cost the call its one retry, so a retry gets none. Returns true if it has replied
 * or waits. */
static bool offer_stand_in(struct op *op, const struct inode *directory)
{
    if (op_is_rename_retry(op)) {
        return false;
    }
    enum caller_gave gave = caller_gave(op->thread);
    if (gave == CALLER_IS_BUSY) {
        op_sleep(op, CALLER_BUSY_US, lookup_again);
    } else if (gave == CALLER_RENAMES) {
        note_lookup(op, 0);
        stand_in_reply_entry(op, directory);
    }
    return gave == CALLER_IS_BUSY || gave == CALLER_RENAMES;
}

/* Whether the name may be the one at which the caller's retry after ESTALE ends. That is the name of
 * the first file that it finds, apart from symbolic links. The kernel can look it up twice: to
 * revalidate its dentry, and again if that led to another inode. */
static bool is_retried_name(struct op *op, const struct name *name)
{
    const struct last_lookup *own = own_lookups(op);
    return op_is_retry(op, 0) &&
           (own->retried_us != op_refused_us(op, 0) || own->retried_file_hash == hash_name(name));
}

/* The file gets no timeout, so a request for it proves a lookup in that call (op_has_used_retry). */
static void note_retried_file(struct op *op, const struct name *name, struct inode *file)
{
    uint64_t until_us = clock_now_us() + RETRY_US;
    if (file->uncached_until_us < until_us) { /* another caller's spare value may last longer */
        file->uncached_until_us = until_us;
    }
    if (!S_ISLNK(file->type)) {
        own_lookups(op)->retried_us = op_refused_us(op, 0);
        own_lookups(op)->retried_file_hash = hash_name(name);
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
    if (revoke_has_far_dentry(inode) && offer_stand_in(op, inode)) {
        return;
    }
    if (revoke_has_far_dentry(inode) && op_may_rename(op)) {
        revoke_dentry(op->mount, inode);
        own_lookups(op)->dropping = inode->number;
    }
    if (inode->is_directory && may_hold(self, inode) && op_may_rename(op)) {
        refuse(self, inode);
        return;
    }
    if (lookup_await_drop(op, lookup_again)) {
        return;
    }
    if (inode->is_directory) {
        if (self->name.found.kind == RESOLVE_DIRECTORY && inode->lookups > 0) {
            mount_set_virtual(op->mount, inode, false);
        }
    } else if (needs_twin(self, inode) || repeat_needs_twin(op, inode)) {
        struct inode *original = inode_ref(inode);
        inode = inode_make_apart(&op->mount->inodes, original);
        inode_unref(&op->mount->inodes, original);
    } else if (inode->type == 0 && repeat_is_due(op)) {
        op_expect_retry(op, inode->turn); /* its GETATTR must pass, even if the file is closed */
    } else if (op_is_retry(op, 0)) {
        inode->is_renamed = false; /* the kernel would not retry after a second ESTALE */
    }
    if (!inode->is_directory && is_retried_name(op, &self->name)) {
        note_retried_file(op, &self->name, inode);
    }
    spare_value_keep(op, self->spare, inode);
    lookup_reply(op, inode);
}

static void lookup_found(struct op *op, int error);

static void lookup_again(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
    } else {
        op_find_name(op, &OP_STATE(struct lookup, op)->name, lookup_found);
    }
}

static void first_found(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    self->is_renamed = error != 0 || !name_is_link(self->first) ||
                       name_record(self->first)->id != name_record(&self->name)->id;
    lookup_found(op, 0);
}

/* Two hard links must share their inode. They are told from a renamed one by the system call or,
 * where /proc is blind, by the first name being still there. Returns true if it waits. */
static bool judge_second_link(struct lookup *self)
{
    struct op *op = &self->op;
    const struct looked_up *last = other_lookup(self);
    struct inode *directory = inode_find(&op->mount->inodes, last->parent);
    enum caller_gave gave = caller_gave(op->thread);
    self->is_renamed = gave == CALLER_RENAMES;
    if (gave == CALLER_IS_BUSY) {
        op_sleep(op, CALLER_BUSY_US, lookup_again);
    } else if (gave == CALLER_IS_HIDDEN && directory != NULL) {
        self->first = mem_zalloc(sizeof *self->first);
        self->first->directory = inode_ref(directory);
        memcpy(self->first->text, last->name, sizeof last->name);
        op_find_name(op, self->first, first_found);
    } else {
        return false;
    }
    return true;
}

/* Whether this may be the last lookup of an open that has used its one retry. */
static bool may_retry_open(struct op *op, const struct name *name)
{
    if (repeat_is_due(op)) {
        return true;
    }
    if (!is_retried_name(op, name)) {
        return false;
    }
    enum caller_gave gave = caller_gave(op->thread);
    return gave == CALLER_OPENS_NAME || gave == CALLER_IS_HIDDEN || gave == CALLER_IS_BUSY;
}

/* Returns true if it waits. */
static bool fetch_spare(struct lookup *self)
{
    const struct name *name = &self->name;
    if (self->spare == NULL && name->found.kind == RESOLVE_FILE && may_retry_open(&self->op, name)) {
        self->spare = mem_zalloc(sizeof *self->spare);
    }
    return self->spare != NULL && spare_value_fetch(&self->op, self->spare, name, lookup_again);
}

static void lookup_found(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    if (error == 0 && (lookup_local(self) || fetch_spare(self))) {
        return;
    }
    struct inode *inode = error == 0 ? name_match(&self->name, op->mount) : NULL;
    bool is_second = inode != NULL && name_is_link(&self->name) && held_since_us(self, inode) != 0;
    if (is_second && self->first == NULL && judge_second_link(self)) {
        return;
    }
    if (inode != NULL && file_is_open(inode)) {
        file_looked_up(op, inode, lookup_bind);
    } else {
        lookup_bind(op, error);
    }
}

static void lookup_begin(struct op *op, int error)
{
    struct lookup *self = OP_STATE(struct lookup, op);
    if (error == EINTR) {
        op_fail(op, error);
    } else if (!lookup_local(self)) {
        const struct inode *known =
            inode_child(&op->mount->inodes, self->name.directory, self->name.text);
        self->name.found.expects_directory = known != NULL && known->is_directory;
        self->name.found.is_kind_enough = true;
        op_find_name(op, &self->name, lookup_found);
    }
}

void ops_lookup(fuse_req_t request, fuse_ino_t parent, const char *text)
{
    struct lookup *self = OP_START(struct lookup, request, lookup_finish);
    struct mount *mount = self->op.mount;
    self->turn = mount->inodes.turn;
    int error = name_init(&self->name, mount, parent, text);
    if (error != 0) {
        const struct inode *directory = stand_in_directory(mount, parent);
        if (directory != NULL) {
            lookup_expect_retry(&self->op, directory->turn);
        }
        op_fail(&self->op, error);
        return;
    }
    if (op_last_lookup(&self->op)->refused_hash != hash_name(&self->name)) {
        lookup_notice_retry(&self->op);
    }
    /* A draft goes with its file, which another host may have renamed. If the file is not found,
     * the draft will be stored under this name. */
    struct inode *local = file_find_local(mount, self->name.directory, text, self->op.thread);
    const struct data *draft = local != NULL ? drafts_find(local, self->op.thread) : NULL;
    if (draft != NULL && !draft->is_created) {
        op_locate(&self->op, &self->name.locate, local, lookup_begin);
    } else {
        lookup_begin(&self->op, 0);
    }
}

void ops_forget_multi(fuse_req_t request, size_t count, struct fuse_forget_data *forgets)
{
    struct inode_table *table = &mount_of(request)->inodes;
    for (size_t i = 0; i < count; i++) {
        struct inode *inode = inode_find(table, forgets[i].ino);
        if (inode != NULL) {
            inode_forget(table, inode, forgets[i].nlookup);
        }
    }
    fuse_reply_none(request);
}

void ops_forget(fuse_req_t request, fuse_ino_t number, uint64_t lookups)
{
    ops_forget_multi(request, 1, &(struct fuse_forget_data){ number, lookups });
}
