/* RENAME: one transaction, for files and directories alike.
 *
 *   pause   store what is open under the source, and hold its further requests back
 *   find    both names; the first attempt goes by what the kernel has just looked up
 *   read    the records that move (tree.c)
 *   links   store what is open behind their hard links; the pause goes by keys, and misses that
 *   check   that none has lost bytes, and no other mount owns any, or the target (lock/owners.h)
 *   send    put them under the new name and delete them under the old one
 *
 * A large file moves as a reference to its chunks. If a directory's records have too many bytes for
 * one transaction, some files are first converted to chunks (names/convert.h). Nothing is paused
 * meanwhile, and the operation then starts again.
 *
 * Every write is conditional on what was read, and a directory's keys are covered by a range
 * condition. So of several hosts that move a file one succeeds, and no entry stays behind in a
 * renamed directory. After a failed condition the operation starts again at "find". The transaction
 * also leaves forwarding notes, which other hosts follow and which refuse their late creates.
 *
 * A writer on another host could make a directory's rename fail every time. So after two failures
 * the mount sets a bit in the time of the directories' markers and of recently written files. For
 * three seconds, other mounts then wait before they enter these directories or store these files.
 * Other clients ignore that bit, so a node that sees a third attempt also parks other sessions'
 * writes under both prefixes, until the rename commits or two seconds have passed
 * (request/txn/reservations.h). A rename that fails clears the bits. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "dentry_change.h"
#include "fuse/file/backlog.h"
#include "fuse/file/damage.h"
#include "fuse/file/holder.h"
#include "fuse/file/unlinks.h"
#include "fuse/file/writeback.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/convert.h"
#include "fuse/names/dir_time.h"
#include "fuse/names/name_cache.h"
#include "fuse/op/errors.h"
#include "handlers.h"
#include "open_files.h"
#include "parent.h"
#include "refusal.h"
#include "tree.h"

/* After so many attempts, a target that keeps changing is replaced whatever it is. The rename fails
 * with EBUSY once it has also lasted for the mount's timeout. */
enum { ATTEMPTS_MIN = 8 };
enum { CONVERSIONS_MAX = 8 }; /* then the directory grows faster than it is converted: EBUSY */
enum { ASK_GAP_US = 500 * 1000 };

struct side {
    struct name name;
    struct tree tree;
    struct file_pause pause;
    size_t link_cursor;   /* in the tree */
    struct inode *moving; /* the directory that was marked is_moving; a reference, or NULL */
    struct inode *inode;  /* of what was found; a reference, or NULL */
};

struct rename {
    struct op op;
    struct side from, to;
    struct side *reading;
    unsigned flags, attempts, conversions;
    uint64_t asks_again_us;
    struct buf marked;     /* the keys whose records ask other mounts to yield */
    uint64_t same_version; /* of the source link when the target was last found to be its file */
    bool replaces_any;
    bool had_unstored; /* in the target, before it was read: such a file may be stored by now */
    struct parent parent;
    struct file_keep keep; /* the replaced file */
    struct file_pause link_pause;
    struct owner_check owners;
};

static void attempt(struct op *op, int error);
static void written_back(struct op *op, int error);

static bool is_exchange(const struct rename *self)
{
    return self->flags & RENAME_EXCHANGE;
}

static void release_found(struct rename *self)
{
    file_keep_end(&self->keep);
    inode_unref(&self->op.mount->inodes, self->from.inode);
    inode_unref(&self->op.mount->inodes, self->to.inode);
    self->from.inode = self->to.inode = NULL;
}

static void side_release(struct side *side, struct mount *mount)
{
    file_resume(mount, &side->pause);
    if (side->moving != NULL) {
        side->moving->is_moving = false;
        inode_unref(&mount->inodes, side->moving);
        side->moving = NULL;
        op_queue_wake(&mount->rename_waiters);
    }
    tree_fini(&side->tree);
    side->tree = (struct tree){ 0 };
}

static void release_all(struct op *op)
{
    struct rename *self = OP_STATE(struct rename, op);
    release_found(self);
    side_release(&self->from, op->mount);
    side_release(&self->to, op->mount);
}

/* Nobody should go on waiting for a rename that has failed. */
static void rename_finish(struct op *op)
{
    struct rename *self = OP_STATE(struct rename, op);
    tree_withdraw_marks(op, &self->marked);
    buf_fini(&self->marked);
    release_all(op);
}

static void again(struct rename *self)
{
    struct op *op = &self->op;
    uint64_t now_us = clock_now_us(), timeout_us = (uint64_t)op->mount->timeout_ms * 1000;
    bool is_hopeless =
        ++self->attempts > ATTEMPTS_MIN && now_us > op->started_us + mount_contention_us(op->mount);
    op->ends_us = now_us + timeout_us; /* the cluster does answer */
    release_found(self);
    attempt(op, is_hopeless ? EBUSY : 0);
}

static void others_asked(struct op *op, const struct cairn_outcome *outcome)
{
    again(OP_STATE(struct rename, op));
}

/* Reading a directory takes longer than writing a file, so a busy writer would win every time.
 * This asks other mounts to yield. The nodes delay all other writers (request/txn/reservations.h). */
static void conflicted(struct rename *self)
{
    uint64_t now_us = clock_now_us();
    if (self->from.tree.range != NULL && self->attempts > 0 && now_us >= self->asks_again_us) {
        self->asks_again_us = now_us + ASK_GAP_US;
        op_ask_to_yield(&self->op, &self->from.tree, &self->marked, others_asked);
    } else {
        again(self);
    }
}

/* --- Too large */

/* It avoids EXDEV, after which mv(1) copies and deletes. That loses what others write meanwhile,
 * and reports success. */
static void refuse_size(struct op *op)
{
    host_log(LOG_ERR,
             "a directory has too many entries to be renamed entries_max=%d advice=\"move its "
             "entries one by one, or stop its writers and copy it\"",
             TREE_KEYS_MAX);
    op_fail(op, EFBIG);
}

static void converted(struct op *op, int error)
{
    if (error == EFBIG) {
        refuse_size(op);
    } else if (!op_failed(op, error)) {
        /* The conversion counts toward no deadline, and its puts make no file look busy. */
        op->started_us = op->mount->slow_us = clock_now_us();
        op->ends_us = op->started_us + (uint64_t)op->mount->timeout_ms * 1000;
        op_check_writeback(op, written_back);
    }
}

static void shrink(struct rename *self, int error)
{
    struct op *op = &self->op;
    struct mapping_target base = self->reading->tree.base;
    if (self->reading == &self->to && !is_exchange(self)) {
        op_fail(op, ENOTEMPTY);
    } else if (error == EFBIG) {
        refuse_size(op);
    } else if (self->conversions++ == CONVERSIONS_MAX) {
        op_fail(op, EBUSY);
    } else {
        release_all(op);
        op_convert(op, span_of(base.key, base.key_size + 1), TREE_KEYS_MAX, TREE_BYTES_MAX,
                   converted);
    }
}

/* --- Done */

static void move_inode(struct mount *mount, const struct side *from, const struct side *to)
{
    struct inode *inode = from->inode;
    if (inode != NULL && !inode->is_detached && !name_is_link(&from->name) &&
        !inode_is_within(to->name.directory, inode)) {
        inode_move(&mount->inodes, inode, to->name.directory, to->name.text);
    }
    dentry_change_moved(mount, &from->name, &to->name, inode);
    writeback_note_name(mount, to->name.directory, to->name.text);
}

static void drop_replaced(struct rename *self)
{
    const struct name *name = &self->to.name;
    const struct cairn_meta *meta = name_record(name);
    struct inode *inode = self->to.inode;
    if (name_is_link(name) && name->locate.linked.count > 1) {
        if (inode != NULL) {
            inode->names = name->locate.linked.count - 1;
        }
        return;
    }
    /* If the record was not the condition, its extended attributes may be another file's by now. */
    bool is_known = meta != NULL && !self->replaces_any;
    file_removed(&self->op, &self->keep, inode, is_known ? meta : &(struct cairn_meta){ 0 });
}

static void yielded(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        again(OP_STATE(struct rename, op));
    }
}

static void sent(struct op *op, const struct cairn_outcome *outcome)
{
    struct rename *self = OP_STATE(struct rename, op);
    int status = outcome->status;
    /* If the source has just become a link to the target, the link count is written twice. */
    bool is_linked = status == CAIRN_LINKED ||
                     (status != 0 && data_errno(status) == EINVAL && name_is_link(&self->to.name));
    self->to.name.refusals += status == CAIRN_MOVED && self->attempts > ATTEMPTS_MIN / 2;
    op->must_finish = false;
    if (status == CAIRN_EXISTS || status == CAIRN_NOT_FOUND || status == CAIRN_CONDITION_FAILED ||
        status == CAIRN_MOVED || status == CAIRN_ABORTED || is_linked) {
        conflicted(self);
        return;
    }
    if (status == CAIRN_LIMIT) {
        refuse_size(op);
        return;
    }
    if (op_failed(op, data_errno(status))) {
        return;
    }
    buf_clear(&self->marked); /* the records have moved without their marks */
    if (is_exchange(self)) {
        move_inode(op->mount, &self->to, &self->from);
    } else {
        dentry_change_removed(op->mount, &self->to.name);
        drop_replaced(self);
    }
    move_inode(op->mount, &self->from, &self->to);
    parent_left(op, &self->from.name);
    if (self->to.name.directory != self->from.name.directory) {
        dir_time_touch(op->mount, self->to.name.directory, op->uid, op_label(op));
    }
    op_fail(op, 0);
}

/* --- Send */

/* Completes the plan of a rename for what it replaces and for the directory that it leaves. */
static void plan_replacement(struct rename *self, struct plan *plan,
                             struct cairn_link_writes *links)
{
    const struct name *target = &self->to.name;
    const struct linked *linked = &target->locate.linked;
    self->replaces_any = self->attempts > ATTEMPTS_MIN && target->found.kind == RESOLVE_FILE &&
                         !name_is_link(target);
    if (self->replaces_any) {
        plan->writes[0].condition = CAIRN_ALWAYS;
        plan->writes[0].version = 0;
    }
    if (self->from.name.found.kind == RESOLVE_FILE) {
        parent_adjust(&self->parent, self->op.mount, &plan->writes[1]);
    }
    if (name_is_link(target)) {
        cairn_link_writes(&target->found.value_meta, linked->count > 0 ? linked->count - 1 : 0,
                          linked->count_version, links);
        CHECK(links->write_count <= PLAN_SPARE_WRITES);
        for (size_t i = 0; i < links->write_count; i++) {
            plan->writes[plan->write_count++] = links->writes[i];
        }
    }
}

/* Another directory may have taken the name between "find" and "read". */
static bool is_outdated(const struct side *side)
{
    const struct resolve *found = &side->name.found;
    const struct mapping_target *base = &side->tree.base;
    uint64_t id =
        found->has_marker ? cairn_file_id(base->key, base->key_size + 1, &found->marker_meta) : 0;
    return name_has_moved(&side->name) ||
           (side->tree.range != NULL && tree_directory_id(&side->tree) != id);
}

/* Adds to the notes that lead to this side the ids of the directories above it. Other hosts need
 * them to follow further if those directories are renamed too. */
static void note_ancestors(struct plan *plan, struct mount *mount, const struct side *side,
                           uint64_t ids[INODE_DEPTH_MAX])
{
    size_t count = inode_ancestors(&mount->inodes, side->name.directory, ids);
    struct span base = span_of(side->tree.base.key, side->tree.base.key_size);
    for (size_t i = 0; i < plan->move_count; i++) {
        struct cairn_move *move = &plan->moves[i];
        struct span to = span_of(move->to, move->to_size);
        if (span_has_prefix(to, base) && (to.size == base.size || to.data[base.size] == '/')) {
            move->ancestors = ids;
            move->ancestor_count = count;
        }
    }
}

static void send_plan(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    struct side *from = &self->from, *to = &self->to;
    if (op_failed(op, error)) {
        return;
    }
    if (from->tree.count == 0 || (is_exchange(self) && to->tree.count == 0) || is_outdated(from) ||
        is_outdated(to)) {
        again(self);
        return;
    }
    struct plan plan;
    struct cairn_link_writes links;
    struct cairn_check check;
    struct mapping_target marker;
    uint64_t ancestors[INODE_DEPTH_MAX], above_to[INODE_DEPTH_MAX], above_from[INODE_DEPTH_MAX];
    const struct cairn_range *ranges[2];
    error = plan_init(&plan, op->mount, &from->tree, &to->tree, is_exchange(self));
    if (!op_failed(op, error)) {
        struct cairn_transaction transaction = { .checks = &check, .ranges = ranges };
        if (!is_exchange(self)) {
            plan_replacement(self, &plan, &links);
        }
        /* Otherwise a record of the same directory is a condition already. */
        if (!is_exchange(self) && from->name.directory != to->name.directory) {
            transaction.check_count = name_check_directory(&to->name, op->mount, &check, &marker);
            plan.writes[0].ancestors = ancestors;
            plan.writes[0].ancestor_count = name_ancestors(&to->name, op->mount, ancestors);
        }
        if (from->name.directory != to->name.directory) {
            note_ancestors(&plan, op->mount, to, above_to);
            note_ancestors(&plan, op->mount, from, above_from);
        }
        for (const struct side *side = from; side != NULL; side = side == from ? to : NULL) {
            if (side->tree.range != NULL) {
                ranges[transaction.range_count++] = side->tree.range;
            }
        }
        transaction.writes = plan.writes;
        transaction.write_count = plan.write_count;
        transaction.moves = plan.moves;
        transaction.move_count = plan.move_count;
        op->must_finish = transaction.range_count > 0; /* however long the reading took */
        op_transact(op, &transaction, sent);
    }
    plan_fini(&plan);
}

/* --- Read */

static void read_side(struct rename *self, struct side *side);

static void check_owners(struct rename *self, const struct side *side)
{
    const struct resolve *found = &side->name.found;
    if (found->kind == RESOLVE_DIRECTORY) {
        tree_check_owners(&side->tree, self->op.mount, &found->path, &self->owners);
    } else {
        owner_check_add_name(&self->owners, self->op.mount, &side->name);
    }
}

static int check_damage(struct mount *mount, const struct side *side)
{
    return tree_check_damage(&side->tree, mount, &side->name.found.path);
}

static void links_stored(struct rename *self)
{
    struct op *op = &self->op;
    int error = check_damage(op->mount, &self->from);
    if (!op_failed(op,
                   error == 0 && is_exchange(self) ? check_damage(op->mount, &self->to) : error)) {
        check_owners(self, &self->from);
        check_owners(self, &self->to);
        op_await_unowned(op, &self->owners, holder_locks(op->mount), send_plan);
    }
}

/* A linked inode keeps its key, so its later requests need not wait for the rename. As for other
 * files, only a rename of the file itself stores it while it is open. */
static void store_links(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    file_resume(op->mount, &self->link_pause);
    if (op_failed(op, error)) {
        return;
    }
    for (struct side *side = &self->from; side != NULL;
         side = side == &self->from && is_exchange(self) ? &self->to : NULL) {
        bool is_file = side->name.found.kind == RESOLVE_FILE;
        for (struct inode *inode;
             (inode = tree_next_open_link(&side->tree, op->mount, &side->link_cursor)) != NULL;) {
            if (is_file || backlog_has(op->mount, inode)) {
                (is_file ? file_pause : file_store_closed)(op, &self->link_pause, inode,
                                                           store_links);
                return;
            }
        }
    }
    links_stored(self);
}

static void side_read(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (error == EFBIG || error == TREE_TOO_MANY_BYTES) {
        shrink(self, error);
    } else if (error == 0 && self->reading == &self->to) {
        read_side(self, &self->from); /* last, since it is more likely to change */
    } else {
        self->from.link_cursor = self->to.link_cursor = 0;
        store_links(op, error);
    }
}

static void read_below(struct rename *self, int error)
{
    struct side *side = self->reading;
    const struct side *mover = is_exchange(self) ? side : &self->from;
    if (error == 0 && mover->name.found.kind == RESOLVE_DIRECTORY) {
        op_read_tree(&self->op, &side->tree, side->name.found.kind == RESOLVE_NONE, side_read);
    } else {
        side_read(&self->op, error);
    }
}

static void value_read(struct op *op, struct cairn_result *result)
{
    struct rename *self = OP_STATE(struct rename, op);
    const struct resolve *found = &self->reading->name.found;
    const struct cairn_meta *meta = &result->meta;
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        op_fail(op, data_errno(result->status));
    } else if (result->status == 0 && meta_is_name(meta) == meta_is_name(&found->value_meta) &&
               (meta->version == found->value_meta.version || meta->id == found->value_meta.id)) {
        read_below(self,
                   tree_add_value(&self->reading->tree, meta, result->value, result->value_size));
    } else {
        again(self);
    }
}

static void read_side(struct rename *self, struct side *side)
{
    const struct resolve *found = &side->name.found;
    const struct mapping_target *target = &found->target;
    struct cache *cache = self->op.mount->cache;
    self->reading = side;
    tree_reset(&side->tree, target);
    side->tree.is_contended = self->attempts > 0;
    if (found->kind == RESOLVE_NONE || !found->has_value) {
        read_below(self, 0);
        return;
    }
    if (side == &self->to && !is_exchange(self)) {
        read_below(self, tree_add_value(&side->tree, &found->value_meta, NULL, 0));
        return;
    }
    const struct cairn_meta *cached = cache_record(cache, target->key, target->key_size);
    if (cached != NULL && cached->version == found->value_meta.version &&
        cached->attributes.form == 0) {
        struct cairn_meta meta = *cached;
        const void *value = cache_value(cache, target->key, target->key_size, meta.version);
        if (value != NULL || meta.size == 0) {
            read_below(self, tree_add_value(&side->tree, &meta, value, meta.size));
            return;
        }
    }
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = target->key,
                                 .key_size = target->key_size,
                                 .attributes.form = CAIRN_NAME };
    op_request(&self->op, &get, value_read);
}

static void parent_kept(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (!op_failed(op, error)) {
        read_side(self, &self->to);
    }
}

static void replaced_kept(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (error != 0 || is_exchange(self) || self->from.name.directory == self->to.name.directory) {
        parent_kept(op, error);
    } else {
        op_keep_parent(op, &self->parent, &self->from.name, parent_kept);
    }
}

/* --- Find */

/* Whether the directory `from` can be stored at `to`. See refuse_size for why it avoids EXDEV. */
static int check_place(const struct resolve *from, const struct resolve *to)
{
    const struct mapping_target *source = &from->target, *target = &to->target;
    if (target->key_size > source->key_size && target->key[source->key_size] == '/' &&
        memcmp(target->key, source->key, source->key_size) == 0) {
        return EINVAL;
    }
    /* Its value cannot stand where another directory has its marker ("a/%E"). */
    if (target->kind != MAPPING_PLAIN ||
        (from->has_value && target->key[target->key_size - 1] == '/')) {
        return ENOTSUP;
    }
    return target->key_size >= CAIRN_KEY_BYTES_MAX ? ENAMETOOLONG : 0;
}

static int check_names(const struct rename *self)
{
    const struct resolve *from = &self->from.name.found, *to = &self->to.name.found;
    const struct inode *replaced = self->to.inode;
    enum resolve_kind kind = file_is_unstored(replaced) ? RESOLVE_FILE : to->kind;
    if (from->kind == RESOLVE_NONE || (is_exchange(self) && to->kind == RESOLVE_NONE)) {
        return ENOENT;
    }
    if (from->target.kind == MAPPING_PIECE) {
        return ENOTSUP;
    }
    if (kind != RESOLVE_NONE && (self->flags & RENAME_NOREPLACE)) {
        return EEXIST;
    }
    if (damage_check(self->op.mount, self->from.inode) != 0 ||
        (is_exchange(self) && damage_check(self->op.mount, self->to.inode) != 0)) {
        return EIO;
    }
    if (is_exchange(self)) {
        int error = to->kind == RESOLVE_DIRECTORY ? check_place(to, from) : 0;
        return error == 0 && from->kind == RESOLVE_DIRECTORY ? check_place(from, to) : error;
    }
    if (from->kind == RESOLVE_FILE) {
        bool is_no_name = to->target.kind == MAPPING_VALUE && to->kind == RESOLVE_NONE;
        return kind == RESOLVE_DIRECTORY ? EISDIR : is_no_name ? EINVAL : 0;
    }
    if (kind == RESOLVE_FILE) {
        return ENOTDIR;
    }
    bool is_full =
        (self->had_unstored && replaced != NULL && replaced->number == self->to.name.known) ||
        to->has_more || (kind == RESOLVE_DIRECTORY && to->has_value) ||
        (replaced != NULL && file_has_unstored_below(self->op.mount, replaced));
    return is_full ? ENOTEMPTY : check_place(from, to);
}

static bool is_same_file(const struct name *a, const struct name *b)
{
    struct mapping_path a_path = a->found.path, b_path = b->found.path;
    if (name_is_link(a) && name_is_link(b)) {
        name_path(&a->found.value_meta, &a_path);
        name_path(&b->found.value_meta, &b_path);
    }
    return a_path.size == b_path.size && memcmp(a_path.text, b_path.text, a_path.size) == 0;
}

static void take_inode(struct side *side, struct mount *mount)
{
    struct inode *inode = inode_child(&mount->inodes, side->name.directory, side->name.text);
    if (!file_is_unstored(inode)) {
        inode = name_match(&side->name, mount);
    }
    side->inode = inode != NULL ? inode_ref(inode) : NULL;
}

static bool yields(struct op *op, const struct name *name)
{
    return name->found.kind == RESOLVE_FILE && op_yield(op, &name->found.value_meta, yielded);
}

static void victim_checked(struct op *op, int error)
{
    if (error == ESTALE) {
        refusal_note_change(op->mount, OP_STATE(struct rename, op)->from.name.text);
    }
    yielded(op, error);
}

/* POSIX leaves two links of one file in place. The names are read one after the other, so this may
 * also be one link that another host has just renamed. Then the source is gone at the next attempt.
 * The first attempt proves nothing, because it may go by guesses. */
static void keep_both_links(struct rename *self)
{
    const struct name *source = &self->from.name;
    if (!name_is_link(source) || source->found.value_meta.version == self->same_version) {
        op_fail(&self->op, 0);
        return;
    }
    self->same_version = self->attempts > 0 ? source->found.value_meta.version : 0;
    again(self);
}

static void target_found(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    const struct name *target = &self->to.name;
    if (op_failed(op, error) || yields(op, &self->from.name) || yields(op, target)) {
        return;
    }
    take_inode(&self->to, op->mount);
    if (self->from.name.found.kind != RESOLVE_NONE && !(self->flags & RENAME_NOREPLACE) &&
        is_same_file(&self->from.name, target)) {
        keep_both_links(self);
        return;
    }
    if (op_failed(op, check_names(self))) {
        return;
    }
    if (is_exchange(self) || !op_check_victim(op, &self->to.name, self->to.inode, victim_checked)) {
        bool is_last = !name_is_link(target) || target->locate.linked.count <= 1;
        struct inode *replaced = !is_exchange(self) && is_last ? self->to.inode : NULL;
        /* Another host may have moved the paused file to the new name. Its load would never start. */
        if (replaced != NULL && replaced->data != NULL && pause_covers(replaced->data)) {
            file_resume(op->mount, &self->from.pause);
        }
        file_keep(op, &self->keep, replaced, replaced_kept);
    }
}

static void source_found(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (op_failed(op, error)) {
        return;
    }
    take_inode(&self->from, op->mount);
    struct name *target = &self->to.name;
    if (self->attempts == 0 && self->from.name.found.kind == RESOLVE_FILE &&
        name_guess(target, op->mount) &&
        (self->flags == 0 ||
         (self->flags == RENAME_NOREPLACE && target->found.kind == RESOLVE_NONE))) {
        target_found(op, 0);
    } else {
        op_find_name(op, target, target_found);
    }
}

static void attempt(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    struct name *source = &self->from.name;
    if (op_failed(op, error)) {
        return;
    }
    if (self->attempts == 0 && name_guess(source, op->mount) &&
        source->found.kind == RESOLVE_FILE) {
        source_found(op, 0);
    } else {
        op_find_name(op, source, source_found);
    }
}

/* --- Pause */

static void pause_side(struct op *op, struct side *side, op_step step)
{
    struct inode *inode = inode_child(&op->mount->inodes, side->name.directory, side->name.text);
    if (inode == NULL) {
        step(op, 0);
        return;
    }
    if (inode->is_directory && !inode->is_moving) {
        side->moving = inode_ref(inode);
        inode->is_moving = true;
    }
    file_pause(op, &side->pause, inode, step);
}

static void source_paused(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (error == 0 && is_exchange(self)) {
        pause_side(op, &self->to, attempt);
    } else {
        attempt(op, error);
    }
}

static void unlinks_ended(struct op *op, int error)
{
    if (!op_failed(op, error)) {
        op_check_writeback(op, written_back); /* one of them may have failed */
    }
}

static bool awaits_unlinks(struct op *op, const struct side *side)
{
    const struct mapping_path *path = &side->name.found.path;
    return op_await_unlinks_within(op, path->text, path->size, unlinks_ended);
}

static void enter(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    if (!op_failed(op, error) && !op_await_rename(op, self->from.name.directory, enter) &&
        !op_await_rename(op, self->to.name.directory, enter) && !awaits_unlinks(op, &self->from) &&
        !awaits_unlinks(op, &self->to)) {
        pause_side(op, &self->from, source_paused);
    }
}

static bool is_incomplete(struct mount *mount, const struct side *side)
{
    const struct name *name = &side->name;
    return writeback_is_incomplete(mount, inode_child(&mount->inodes, name->directory, name->text));
}

static void written_back(struct op *op, int error)
{
    struct rename *self = OP_STATE(struct rename, op);
    bool moves_loss = is_incomplete(op->mount, &self->from) ||
                      (is_exchange(self) && is_incomplete(op->mount, &self->to));
    const struct name *from = &self->from.name, *to = &self->to.name;
    error = error == 0 && moves_loss ? EIO : error;
    if (error == 0 && (holder_has_name(op->mount, from->parent, from->text) ||
                       holder_has_name(op->mount, to->parent, to->text))) {
        op_await_closed(op, enter);
    } else {
        enter(op, error);
    }
}

void ops_rename(fuse_req_t request, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                const char *new_name, unsigned flags)
{
    struct rename *self = OP_START(struct rename, request, rename_finish);
    const struct mapping_target *target = &self->to.name.found.target;
    self->flags = flags;
    int error = name_init_locked(&self->to.name, &self->op, new_parent, new_name);
    int source_error = name_init_locked(&self->from.name, &self->op, parent, name);
    if (error == 0 && source_error == 0 &&
        op_refuse_timed_names(&self->op, &self->to.name, &self->from.name, is_exchange(self))) {
        return;
    }
    const struct inode *known = inode_find(&self->op.mount->inodes, self->to.name.known);
    self->had_unstored =
        known != NULL && known->is_directory && file_has_unstored_below(self->op.mount, known);
    if (error == ENOENT || (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE)) ||
        (error == 0 && (target->kind == MAPPING_PIECE || target->key_size == 0))) {
        error = EINVAL;
    }
    if (!op_failed(&self->op, error != 0 ? error : source_error)) {
        op_check_writeback(&self->op, written_back);
    }
}
