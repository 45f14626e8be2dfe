/* Answers the child's requests, at once and from memory. So they store nothing, take no lease, and
 * never hold a directory's lock while waiting for the cluster.
 *
 * The child gets the knodes that the kernel has, because watches are on those, and because another
 * answer would detach the name's dentry. If there is none, or if the call would harm it, the child
 * gets a *stand-in*: an inode that the rest of the mount does not know. No reply has a timeout, so
 * any other process looks the name up again and never sees a stand-in.
 *
 * A stand-in also takes the IN_CLOSE_WRITE of a file that the child must not open: a symbolic link,
 * a special file, or an executable file, which could not be started at that moment. */
#include "notify_private.h"

#include <errno.h>
#include <string.h>

#include "fuse/file/pages.h"
#include "fuse/ops/replay.h"
#include "fuse/ops/reply.h"
#include "fuse/past/past.h"

enum {
    CHILD_HANDLE = 1, /* no pointer has this value */
    DECLINED = ENOMEM /* after other errors, the kernel drops the dentry that it was revalidating */
};

/* NULL unless the request is the child's. */
static struct notify *notify_of(fuse_req_t request)
{
    struct mount *mount = mount_of(request);
    return notifier_is_raising(mount->notifier, fuse_req_ctx(request)->pid) ? mount->notify : NULL;
}

static const struct step *current_step(const struct notify *notify)
{
    CHECK(notify->delivery.name != NULL &&
          notify->delivery.next_step < notify->delivery.step_count);
    return &notify->delivery.steps[notify->delivery.next_step];
}

/* --- Attributes */

static struct fuse_entry_param stand_in_entry(const struct notify *notify, fuse_req_t request)
{
    const struct delivery *delivery = &notify->delivery;
    return (struct fuse_entry_param){
        .ino = delivery->stand_in,
        .generation = 1,
        .attr = { .st_ino = delivery->stand_in,
                  .st_mode = delivery->is_directory ? S_IFDIR | 0700 : S_IFREG | 0600,
                  .st_nlink = 1,
                  .st_uid = fuse_req_ctx(request)->uid,
                  .st_gid = fuse_req_ctx(request)->gid },
    };
}

/* The kernel ignores a reply that this one overtakes, and then checks that caller's access against
 * these attributes. So they must not be older than the change that is being reported. */
static void update_rights(const struct notify *notify, const struct inode *inode, struct stat *out)
{
    const struct tree_name *name = notify->delivery.name;
    while (name != NULL && deliver_inode(notify, name) != inode) {
        name = name->parent;
    }
    if (name == NULL || inode->meta.version == 0 || name->rights.version <= inode->meta.version ||
        inode->is_directory != (tree_kind(name) == RESOLVE_DIRECTORY)) {
        return;
    }
    const struct tree_rights *rights = &name->rights;
    if (rights->mask & CAIRN_ATTR_MODE) {
        out->st_mode = (out->st_mode & S_IFMT) | (rights->mode & 07777);
    }
    out->st_uid = rights->mask & CAIRN_ATTR_UID ? rights->uid : out->st_uid;
    out->st_gid = rights->mask & CAIRN_ATTR_GID ? rights->gid : out->st_gid;
}

/* Counts a lookup. */
static struct fuse_entry_param knode_entry(const struct notify *notify, struct knode *knode)
{
    struct fuse_entry_param entry;
    reply_fill_entry(notify->mount, knode, NULL, &entry);
    /* The kernel never ignores a SETATTR's reply. */
    if (pages_would_show_padding(knode, pages_data(knode))) {
        entry.attr.st_size = (off_t)knode->padding_size - 1;
    }
    update_rights(notify, knode->inode, &entry.attr);
    replay_note_size(knode, (uint64_t)entry.attr.st_size);
    return entry;
}

static void reply_attributes(struct notify *notify, fuse_req_t request, fuse_ino_t number)
{
    struct knode *knode = knode_find(notify->mount, number);
    if (knode == NULL && number != notify->delivery.stand_in) {
        fuse_reply_err(request, DECLINED);
        return;
    }
    struct fuse_entry_param entry =
        knode != NULL ? knode_entry(notify, knode) : stand_in_entry(notify, request);
    fuse_reply_attr(request, &entry.attr, 0);
    if (knode != NULL) {
        knode_forget(notify->mount, knode, 1);
    }
}

static void set_attributes(struct notify *notify, fuse_req_t request, fuse_ino_t number)
{
    struct knode *knode = knode_find(notify->mount, number);
    if (knode != NULL) {
        notify->delivery.touched = number;
        replay_begin_setattr(knode);
    }
    reply_attributes(notify, request, number);
}

/* --- Names */

static bool is_placed(const struct knode *knode, fuse_ino_t parent, const char *text)
{
    return !knode->is_dead && knode->parent == parent && knode->name_hash == knode_hash_name(text);
}

/* The kernel moves a directory's dentry to the name under which it is returned. */
static void reply_knode(struct notify *notify, fuse_req_t request, struct knode *knode,
                        fuse_ino_t parent, const char *text)
{
    knode = knode->inode->is_directory ? move_choose_knode(notify, knode, parent, text) : knode;
    if (knode == NULL) {
        fuse_reply_err(request, DECLINED);
        return;
    }
    if (knode->inode->is_directory && !is_placed(knode, parent, text)) {
        dentry_add(notify->mount, knode, parent, text);
        knode_place(knode, parent, text);
    }
    struct fuse_entry_param entry = knode_entry(notify, knode);
    if (fuse_reply_entry(request, &entry) != 0) {
        knode_forget(notify->mount, knode, 1);
    }
}

/* The name on the delivery's path that a request means, or NULL. */
static const struct tree_name *find_on_path(const struct notify *notify, fuse_ino_t parent,
                                            const char *text)
{
    const struct knode *directory = knode_find(notify->mount, parent);
    const struct tree_name *name = notify->delivery.name;
    for (; directory != NULL && name->parent != NULL; name = name->parent) {
        if (strcmp(name->text, text) == 0 &&
            deliver_inode(notify, name->parent) == directory->inode) {
            return name;
        }
    }
    return NULL;
}

static void look_up_last(struct notify *notify, fuse_req_t request, fuse_ino_t parent)
{
    struct delivery *delivery = &notify->delivery;
    const struct tree_name *name = delivery->name;
    const struct step *step = current_step(notify);
    struct knode *latest = deliver_latest_knode(deliver_inode(notify, name));
    struct knode *chosen = knode_find(notify->mount, step->knode);
    bool is_in_kernel = latest != NULL && is_placed(latest, parent, name->text);
    bool is_fresh = is_in_kernel && latest->returned_us > delivery->taken_us;
    if (step->event == NOTIFIER_DELETE) {
        delivery->is_outdated |=
            !delivery->is_replaced && (tree_kind(name) != RESOLVE_NONE || is_fresh);
    } else if (latest != NULL && latest->inode->is_directory != delivery->is_directory) {
        /* A file has replaced a directory or the reverse, and no lookup here has noticed it yet. */
        delivery->is_outdated |= is_fresh;
        latest = NULL;
        is_in_kernel = false;
    } else if (step->needs_stand_in) {
        delivery->is_outdated |= latest != NULL && latest->inode->is_directory;
    }
    if (delivery->is_outdated) {
        fuse_reply_err(request, DECLINED);
    } else if (step->event == NOTIFIER_CREATE &&
               (!is_in_kernel || delivery->is_replaced || step->may_detach)) {
        fuse_reply_err(request, ENOENT);
    } else if (latest != NULL && !step->needs_stand_in) {
        bool is_same_file = chosen != NULL && chosen->inode == latest->inode;
        reply_knode(notify, request, is_same_file ? chosen : latest, parent, name->text);
    } else {
        struct fuse_entry_param entry = stand_in_entry(notify, request);
        fuse_reply_entry(request, &entry);
    }
}

static void look_up(struct notify *notify, fuse_req_t request, fuse_ino_t parent, const char *text)
{
    const struct tree_name *name = find_on_path(notify, parent, text);
    struct inode *inode = name != NULL ? deliver_inode(notify, name) : NULL;
    if (name == notify->delivery.name) {
        look_up_last(notify, request, parent);
    } else if (inode != NULL && inode->is_directory) {
        /* A watch keeps only its own inode in the kernel, not the directories above it. */
        struct knode *knode = deliver_latest_knode(inode);
        reply_knode(notify, request, knode != NULL ? knode : knode_new(notify->mount, inode),
                    parent, text);
    } else {
        fuse_reply_err(request, DECLINED);
    }
}

/* The child holds the directory's lock, so no local call can change the name before the event. */
static bool may_raise(const struct notify *notify, enum notifier_event event, fuse_ino_t parent,
                      const char *text)
{
    return current_step(notify)->event == event && !notify->delivery.is_outdated &&
           find_on_path(notify, parent, text) == notify->delivery.name;
}

/* If the lookup has detached a live dentry, a reply with its knode makes the kernel attach it again. */
static void create(struct notify *notify, fuse_req_t request, fuse_ino_t parent, const char *text)
{
    if (!may_raise(notify, NOTIFIER_CREATE, parent, text)) {
        fuse_reply_err(request, DECLINED);
        return;
    }
    struct knode *latest = deliver_latest_knode(deliver_inode(notify, notify->delivery.name));
    deliver_note_told(notify, NOTIFIER_CREATE);
    if (current_step(notify)->may_detach && latest != NULL && latest->inode->is_directory &&
        is_placed(latest, parent, text)) {
        reply_knode(notify, request, latest, parent, text);
    } else {
        struct fuse_entry_param entry = stand_in_entry(notify, request);
        fuse_reply_entry(request, &entry);
    }
}

static void remove_name(struct notify *notify, fuse_req_t request, fuse_ino_t parent,
                        const char *text)
{
    if (!may_raise(notify, NOTIFIER_DELETE, parent, text)) {
        fuse_reply_err(request, DECLINED);
        return;
    }
    struct knode *latest = deliver_latest_knode(deliver_inode(notify, notify->delivery.name));
    if (latest != NULL && is_placed(latest, parent, text)) {
        latest->name_hash = 0; /* the stand-in has taken its dentry */
    }
    deliver_note_told(notify, NOTIFIER_DELETE);
    fuse_reply_err(request, 0);
}

/* --- Routes */

static void open_file(fuse_req_t request, struct fuse_file_info *file)
{
    file->fh = CHILD_HANDLE;
    file->keep_cache = true;
    fuse_reply_open(request, file);
}

static void route_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct notify *notify = notify_of(request);
    if (notify != NULL) {
        reply_attributes(notify, request, number);
        return;
    }
    struct mount *mount = mount_of(request);
    const struct knode *knode = knode_find(mount, number);
    move_end(mount->notify, number, fuse_req_ctx(request)->pid);
    if (knode != NULL && arrival_is_pending(mount, knode)) {
        arrival_await(request, knode);
    } else {
        past_operations.getattr(request, number, file);
    }
}

/* Defines route_NAME, which evaluates `action` if `condition` holds. */
#define ROUTE(name, condition, action, parameters, ...)                                            \
    static void route_##name parameters                                                            \
    {                                                                                              \
        struct notify *notify = notify_of(request);                                                \
        if (condition) {                                                                           \
            action;                                                                                \
        } else {                                                                                   \
            past_operations.name(request, __VA_ARGS__);                                            \
        }                                                                                          \
    }
#define BY_CALLER (notify != NULL)
/* The last close may be reported after the child has ended. */
#define BY_HANDLE (notify != NULL || file->fh == CHILD_HANDLE)
#define REPLY(error) fuse_reply_err(request, error)

/* clang-format off */
ROUTE(lookup, BY_CALLER, look_up(notify, request, parent, name),
      (fuse_req_t request, fuse_ino_t parent, const char *name), parent, name)
ROUTE(setattr, BY_CALLER, set_attributes(notify, request, number), (fuse_req_t request,
      fuse_ino_t number, struct stat *stat, int to_set, struct fuse_file_info *file),
      number, stat, to_set, file)
ROUTE(getxattr, BY_CALLER, REPLY(ENODATA),
      (fuse_req_t request, fuse_ino_t number, const char *name, size_t size), number, name, size)
ROUTE(mknod, BY_CALLER, create(notify, request, parent, name), (fuse_req_t request,
      fuse_ino_t parent, const char *name, mode_t mode, dev_t device), parent, name, mode, device)
ROUTE(mkdir, BY_CALLER, create(notify, request, parent, name),
      (fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode), parent, name, mode)
ROUTE(unlink, BY_CALLER, remove_name(notify, request, parent, name),
      (fuse_req_t request, fuse_ino_t parent, const char *name), parent, name)
ROUTE(rmdir, BY_CALLER, remove_name(notify, request, parent, name),
      (fuse_req_t request, fuse_ino_t parent, const char *name), parent, name)
ROUTE(open, BY_CALLER, open_file(request, file),
      (fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file), number, file)
ROUTE(fallocate, BY_HANDLE, REPLY(0), (fuse_req_t request, fuse_ino_t number, int mode,
      off_t offset, off_t length, struct fuse_file_info *file), number, mode, offset, length, file)
ROUTE(flush, BY_HANDLE, REPLY(0),
      (fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file), number, file)
ROUTE(release, BY_HANDLE, REPLY(0),
      (fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file), number, file)
/* clang-format on */

void notify_route(const struct mount *mount, struct fuse_lowlevel_ops *operations)
{
    if (mount->notify != NULL) {
        operations->lookup = route_lookup;
        operations->getattr = route_getattr;
        operations->setattr = route_setattr;
        operations->getxattr = route_getxattr;
        operations->mknod = route_mknod;
        operations->mkdir = route_mkdir;
        operations->unlink = route_unlink;
        operations->rmdir = route_rmdir;
        operations->open = route_open;
        operations->fallocate = route_fallocate;
        operations->flush = route_flush;
        operations->release = route_release;
    }
}
