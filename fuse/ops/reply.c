#include "reply.h"

#include "fuse/file/pages.h"
#include "fuse/inode/knode_record.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/name_cache.h"
#include "fuse/op/clock.h"
#include "fuse/op/own_change.h"
#include "fuse/sys/host.h"
#include "fuse/sys/notifier.h"
#include "revisit.h"

static const struct cairn_meta *record_of(const struct inode *inode)
{
    return inode->has_meta ? &inode->meta : NULL;
}

bool reply_shows_data(const struct data *data)
{
    return data != NULL && (data_is_changed(data) || data_is_held(data) || data_is_ready(data));
}

static void describe(struct mount *mount, const struct knode *knode, struct stat *out)
{
    const struct inode *inode = knode->inode;
    struct data *data = pages_data(knode);
    if (!reply_shows_data(data)) {
        mount_stat(mount, inode, record_of(inode), out);
        return;
    }
    struct cairn_meta meta = data_show(data);
    mount_stat(mount, inode, &meta, out);
    out->st_ino = data->role == DATA_OLD_VERSION ? data->shown_number : out->st_ino;
}

static bool has_same_rights(const struct knode *knode, const struct stat *attributes)
{
    return attributes->st_mode == knode->mode && attributes->st_uid == knode->uid &&
           attributes->st_gid == knode->gid;
}

bool reply_has_new_rights(struct mount *mount, const struct knode *knode)
{
    struct stat attributes;
    describe(mount, knode, &attributes);
    return !has_same_rights(knode, &attributes);
}

static bool would_cut_with_rights(const struct knode *knode, const struct stat *attributes)
{
    return pages_would_be_cut(knode, (uint64_t)attributes->st_size) &&
           !has_same_rights(knode, attributes);
}

bool reply_must_await_drop(struct mount *mount, struct knode *knode)
{
    struct stat attributes;
    if (!pages_would_be_cut(knode, 0)) {
        return false;
    }
    describe(mount, knode, &attributes);
    return would_cut_with_rights(knode, &attributes) &&
           pages_prepare_size(mount, knode, (uint64_t)attributes.st_size);
}

/* An invalidation just before the reply makes the kernel pass the attributes on without keeping
 * them. That holds back a size that is not raised yet (file/pages.c, P6). */
static void show(struct mount *mount, struct knode *knode, struct stat *out)
{
    if (has_same_rights(knode, out) && (pages_lag(knode, pages_data(knode)) ||
                                        pages_prepare_size(mount, knode, (uint64_t)out->st_size))) {
        notifier_drop_attributes(mount->notifier, knode->number);
    }
    pages_note_attributes(knode, out);
}

static double grant(struct mount *mount, struct knode *knode, struct dentry *dentry)
{
    const struct inode *inode = knode->inode;
    bool must_ask =
        knode->name_serial != inode->name_serial || pages_are_retired(knode) ||
        (mount->awaits_event != NULL && mount->awaits_event(mount, knode)) ||
        (inode->is_directory && (!knode_is_in_place(mount, knode) ||
                                 meta_asks_to_yield(&inode->meta, clock_wall_us(mount))));
    /* A rename or removal has made sure that its names are untimed (dentry_change.c). A protected
     * knode is never refused, so each caller must look it up (refusal.c). */
    bool may_time = dentry != NULL && !op_holds_lock(mount, dentry->parent) &&
                    clock_now_us() >= knode->untimed_until_us && knode->protection == NULL;
    return must_ask ? 0
                    : cache_grant(mount->cache, knode, may_time ? dentry : NULL, record_of(inode));
}

static double attribute_timeout(const struct mount *mount, const struct knode *knode,
                                double seconds)
{
    return knode->inode->is_directory && mount->counts_links ? 0 : seconds;
}

void reply_fill_entry(struct mount *mount, struct knode *knode, struct dentry *dentry,
                      struct fuse_entry_param *out)
{
    struct data *data = pages_data(knode);
    double seconds = dentry != NULL ? grant(mount, knode, dentry) : 0;
    *out = (struct fuse_entry_param){
        .ino = knode->number,
        .generation = 1,
        .attr_timeout = attribute_timeout(mount, knode, seconds),
        .entry_timeout = dentry != NULL && !dentry->is_reset ? seconds : 0,
    };
    describe(mount, knode, &out->attr);
    /* The kernel must keep new rights, so they come with the size that it has. A smaller one would
     * cut an open reader's splice, which does not ask. */
    if (pages_would_show_padding(knode, data) && !has_same_rights(knode, &out->attr)) {
        bool has_passed = !knode->has_other_size && knode->size >= knode->padding_size;
        off_t kept = (off_t)(has_passed ? knode->size : knode->padding_size - 1);
        out->attr.st_size = kept < out->attr.st_size ? kept : out->attr.st_size;
        out->attr_timeout = 0;
    } else if (would_cut_with_rights(knode, &out->attr)) {
        out->attr.st_size = (off_t)knode->size;
        out->attr_timeout = 0;
    }
    show(mount, knode, &out->attr);
    knode->lookups++;
    knode_record(mount, knode);
}

void reply_entry(struct op *op, struct knode *knode, struct dentry *dentry)
{
    struct fuse_entry_param entry;
    bool is_ignored = revisit_spares_size(op, knode) && !reply_has_new_rights(op->mount, knode);
    reply_fill_entry(op->mount, knode, dentry, &entry);
    if (is_ignored) {
        notifier_drop_attributes(op->mount->notifier, knode->number);
    }
    if (fuse_reply_entry(op->request, &entry) != 0) {
        knode_forget(op->mount, knode, 1);
    }
    op_free(op);
}

void reply_attr(struct op *op, struct knode *knode, bool may_cache)
{
    struct stat attributes;
    double seconds = may_cache ? grant(op->mount, knode, NULL) : 0;
    describe(op->mount, knode, &attributes);
    show(op->mount, knode, &attributes);
    knode_record(op->mount, knode);
    fuse_reply_attr(op->request, &attributes, attribute_timeout(op->mount, knode, seconds));
    op_free(op);
}

void reply_setattr(struct op *op, struct knode *knode)
{
    reply_attr(op, knode, false);
    pages_note_setattr(knode);
}

void reply_size(struct op *op, struct knode *knode)
{
    struct stat attributes;
    describe(op->mount, knode, &attributes);
    pages_note_attributes(knode, &attributes);
    knode_record(op->mount, knode);
    fuse_reply_attr(op->request, &attributes, 0);
    op_free(op);
}

struct knode *reply_new_knode(struct mount *mount, struct inode *inode, const struct name *name)
{
    struct knode *knode = knode_new(mount, inode);
    knode_place(knode, name->parent, name->text);
    if (!inode->is_detached) { /* O_TMPFILE makes no name */
        own_change_name(mount, name->directory, name->text, inode);
    }
    return knode;
}
