/* The mount does not know which lookup belongs to a retry, so it treats all lookups of the refused
 * name alike. Only the last component of the path counts, because the directories above it may be
 * other ones by then.
 *
 * A protected knode has no entry timeout, so each caller has found the file during its own call. If
 * the file is gone by the next request, that call counts as having happened just before.
 *
 * An open of such a knode needs the version that its lookup found. A lookup therefore refreshes any
 * outdated contents that the mount holds. If the kernel used a cached name, the open is refused
 * once. A refusal protects its name for a second. */
#include "refusal.h"

#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "fuse/file/data.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir_name.h"
#include "fuse/sys/host.h"
#include "handlers.h"
#include "open_files.h"

enum { RETRY_US = 1000 * 1000, SWEEP_US = 100 * 1000 };

struct protection {
    struct list link; /* in mount->protections */
    uint64_t number;  /* of the knode */
    uint64_t since_us;
    struct data *data; /* a reference */
};

/* A retry may have waited for a slow operation: for its own, or for one that held a directory's
 * lock. That time does not count, up to the mount's timeout. */
static bool may_be_retrying(const struct mount *mount, uint64_t since_us)
{
    uint64_t now_us = since_us != 0 ? clock_now_us() : UINT64_MAX;
    return now_us < since_us + RETRY_US ||
           (now_us < since_us + RETRY_US + mount_contention_us(mount) &&
            now_us < op_last_slow_us(mount) + RETRY_US);
}

static size_t slot_of(const char *name)
{
    return knode_hash_name(name) % REFUSED_NAME_SLOTS;
}

/* --- Refusing */

/* Its timeout having passed proves nothing, because the request may have waited for a stopped
 * mount. Only requests that keep coming after the refusals cannot be from a cached name. */
bool refusal_is_due(const struct mount *mount, const struct knode *knode, bool is_missing)
{
    return (is_missing || knode->name_serial != knode->inode->name_serial) &&
           knode->timed_until_us != 0 && !knode_is_awaited(knode) &&
           (knode->refused_us <= knode->returned_us || may_be_retrying(mount, knode->refused_us));
}

bool refusal_is_due_for_change(const struct mount *mount, const struct knode *knode,
                               bool is_missing)
{
    return is_missing ? !knode_is_awaited(knode) : refusal_is_due(mount, knode, false);
}

static uint64_t thread_bit(const struct op *op)
{
    return (uint64_t)1 << (unsigned)op->thread % 64;
}

void op_refuse(struct op *op, struct knode *knode)
{
    struct mount *mount = op->mount;
    uint64_t now_us = clock_now_us();
    if (knode->refused_us <= knode->returned_us || !may_be_retrying(mount, knode->refused_us)) {
        knode->refused_us = now_us;
        knode->refused_threads = 0;
    }
    knode->refused_threads |= thread_bit(op);
    mount->refused_names[knode->name_hash % REFUSED_NAME_SLOTS].use_us = now_us;
    LIST_FOR(link, &knode->dentries)
    {
        mount->refused_names[slot_of(DENTRY(link)->name)].use_us = now_us;
    }
    for (size_t i = 0; i < KNODE_FORMER_NAMES && knode->former_slots[i] != 0; i++) {
        mount->refused_names[knode->former_slots[i] - 1].use_us = now_us;
    }
    op_fail(op, ESTALE);
}

static bool is_back(const struct op *op, const struct knode *knode)
{
    return (knode->refused_threads & thread_bit(op)) && knode->refused_us >= knode->returned_us;
}

bool op_refuse_once(struct op *op, struct knode *knode)
{
    if (is_back(op, knode) || knode->protection != NULL) {
        return false;
    }
    op_refuse(op, knode);
    return true;
}

void refusal_note_change(struct mount *mount, const char *name)
{
    mount->refused_names[slot_of(name)].change_us = clock_now_us();
}

/* A caller that has found the knode already will retry under the old name. */
void refusal_note_rename(struct knode *knode)
{
    uint16_t *slots = knode->former_slots;
    memmove(slots + 1, slots, sizeof knode->former_slots - sizeof *slots);
    slots[0] = (uint16_t)(1 + knode->name_hash % REFUSED_NAME_SLOTS);
}

void refusal_note_symlink(struct mount *mount, const struct knode *link, const char *target)
{
    const char *slash = strrchr(target, '/');
    uint64_t link_us = mount->refused_names[link->name_hash % REFUSED_NAME_SLOTS].use_us;
    uint64_t *target_us = &mount->refused_names[slot_of(slash != NULL ? slash + 1 : target)].use_us;
    *target_us = link_us > *target_us ? link_us : *target_us;
}

/* --- The retry */

enum refusal_retry refusal_retry_of(const struct mount *mount, const char *name)
{
    const struct refused_name *refused = &mount->refused_names[slot_of(name)];
    return may_be_retrying(mount, refused->use_us)      ? REFUSAL_OF_USE
           : may_be_retrying(mount, refused->change_us) ? REFUSAL_OF_CHANGE
                                                        : REFUSAL_NO_RETRY;
}

void refusal_protect(struct knode *knode, struct data *data)
{
    if (knode->protection == NULL) {
        knode->protection = mem_alloc(sizeof *knode->protection);
        *knode->protection = (struct protection){ .number = knode->number, .data = data_ref(data) };
        list_append(&data->mount->protections, &knode->protection->link);
    }
    knode->protection->since_us = clock_now_us();
    mount_tick_at(data->mount, clock_now_us() + SWEEP_US);
}

void refusal_tick(struct mount *mount, uint64_t now_us)
{
    LIST_FOR_SAFE(link, &mount->protections)
    {
        struct protection *protection = container_of(link, struct protection, link);
        struct knode *knode = knode_find(mount, protection->number);
        if (knode != NULL && may_be_retrying(mount, protection->since_us)) {
            mount_tick_at(mount, now_us + SWEEP_US);
            continue;
        }
        if (knode != NULL) {
            knode->protection = NULL;
        }
        list_remove(link);
        data_close(protection->data);
        free(protection);
    }
}

/* --- Bound files (N7)
 *
 * A bind mount of a file holds one knode, and never looks its name up again. A disk would keep the
 * replaced file for it. The nodes do not, so the knode goes to the file that has taken the name.
 *
 * The mount is not told of a bind mount. It sees only that a caller is back at the knode after a
 * refusal. That retry begins with a GETATTR, whose reply gives the kernel the new file's
 * permissions. Like any retry, it gets a protected knode. */

enum { WAIT_US = 2000, RIGHTS_US = 1000 * 1000, ATTEMPTS_MAX = 64 };

struct follower {
    struct op op;
    struct knode *knode;
    struct inode *gone; /* a reference, which keeps the name's directory */
    struct name name;
    struct data *data; /* a reference to the successor's working copy, or NULL */
    unsigned attempts;
};

static void name_found(struct op *op, int error);

static void follower_finish(struct op *op)
{
    struct follower *self = OP_STATE(struct follower, op);
    data_close(self->data);
    inode_unref(&op->mount->inodes, self->gone);
}

static fuse_req_t take_request(struct op *op)
{
    fuse_req_t request = op->request;
    fuse_req_interrupt_func(request, NULL, NULL);
    op_free(op);
    return request;
}

static void start_again(struct follower *self)
{
    uint64_t number = self->knode->number;
    self->knode->refused_threads &= ~thread_bit(&self->op);
    ops_getattr(take_request(&self->op), number, NULL);
}

static void find_name(struct op *op, int error)
{
    struct follower *self = OP_STATE(struct follower, op);
    if (!op_failed(op, error)) {
        op_find_name(op, &self->name, name_found);
    }
}

/* The kernel may have permitted a chmod or a truncation of the old file, which has yet to arrive.
 * So whoever could change that file must be able to change the new one. OPEN checks for itself. */
static bool is_safe(const struct follower *self, const struct inode *inode)
{
    const struct knode *knode = self->knode;
    struct stat file;
    mount_stat(self->op.mount, inode, &inode->meta, &file);
    mode_t writers = knode->mode & (S_IWGRP | S_IWOTH);
    return (knode->uid == 0 || knode->uid == file.st_uid) && (file.st_mode & writers) == writers &&
           (writers == 0 || knode->gid == file.st_gid);
}

static bool is_in_use(const struct mount *mount, const struct knode *knode)
{
    for (const struct op *op = mount->ops; op != NULL; op = op->next) {
        if (op->knode == knode) {
            return true;
        }
    }
    /* Invalidations keep their order only within one file. A protected knode must not be timed. */
    return knode->drops > 0 || knode_is_timed(knode);
}

static void successor_loaded(struct op *op, int error)
{
    struct follower *self = OP_STATE(struct follower, op);
    struct knode *knode = self->knode;
    struct inode *inode = self->data->inode;
    if (op_failed(op, error_is_missing(error) ? 0 : error)) {
        return;
    }
    if (knode->inode != self->gone || knode_is_awaited(knode)) {
        start_again(self); /* another caller was first */
    } else if (is_in_use(op->mount, knode)) {
        op_sleep(op, WAIT_US, find_name);
    } else if (error != 0 && ++self->attempts < ATTEMPTS_MAX) {
        find_name(op, 0);
    } else {
        if (error == 0 && is_safe(self, inode)) {
            knode_transfer(op->mount, knode, inode);
            knode->unsure_until_us = clock_now_us() + RIGHTS_US;
            refusal_protect(knode, self->data);
        }
        start_again(self);
    }
}

static void name_found(struct op *op, int error)
{
    struct follower *self = OP_STATE(struct follower, op);
    if (op_failed(op, error_is_missing(error) ? 0 : error)) {
        return;
    }
    struct inode *inode = inode_child(&op->mount->inodes, self->name.directory, self->name.text);
    if (error != 0 || !file_is_unstored(inode)) {
        inode = error == 0 && self->name.found.kind == RESOLVE_FILE &&
                        meta_type(name_record(&self->name)) == 0
                    ? name_get(&self->name, op->mount)
                    : NULL;
    }
    if (inode == NULL) {
        start_again(self);
        return;
    }
    struct data *data = data_open(op->mount, inode);
    data_close(self->data);
    self->data = data;
    op_data(op, data, DATA_LOAD, successor_loaded);
}

bool refusal_follow_name(struct op *op, struct knode *knode)
{
    if (knode_is_awaited(knode) || !is_back(op, knode) ||
        knode->inode->parent == op->mount->inodes.linked) {
        return false;
    }
    struct follower *self = OP_START(struct follower, take_request(op), follower_finish);
    self->knode = knode;
    self->gone = inode_ref(knode->inode);
    name_init_of(&self->name, self->gone);
    /* Editors such as vim rename the file to NAME~, write a new one, and remove the old one. */
    size_t size = strlen(self->name.text);
    if (self->gone->is_renamed && size > 1 && self->name.text[size - 1] == '~') {
        self->name.text[size - 1] = 0;
    }
    find_name(&self->op, 0);
    return true;
}
