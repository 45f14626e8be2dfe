/* rename(2): one transaction of the cluster.
 *
 * A file's value is put under its new name and deleted under the old one, if both names are what was looked up: so everybody
 * sees it under one of the two, and of several hosts that move it one wins; the others find it gone. Where another client
 * was faster, the operation begins anew. Folders: ops_rename_folder.c.
 *
 * Meanwhile this mount asks nothing for the file's open data and stores nothing of it (data_held.c).
 *
 * Clients that know no transactions mark a file that they are moving, and a cluster in which not all nodes know transactions has to be
 * served that way, too: ops_rename_claims.c, ops_rename_marker.c. So is a file of nearly 8 MiB, for which a transaction has no
 * room. So marks are waited for here.
 */
#include "ops_rename.h"

#include "fuse/file/drafts.h"
#include "hard_links.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FOLDER_ATTEMPTS_MAX = 8, /* each of which reads all that is in it */
    HELD_LOOK_US = 200,
    CLAIMED_LOOK_US = 2000,
    PLACES_MAX =
        8, /* of a destination that keeps changing; then whatever stands there is replaced */
    WITHOUT_TRANSACTIONS_US = 10 * 1000 * 1000, /* until they are tried again */
};

static struct inode *find_inode(struct op *op, const struct resolve *resolve, bool is_directory)
{
    return inode_find_path(&op->mount->inodes, resolve->path.text, resolve->path.size,
                           is_directory);
}

/* --- Ends */

void rename_fail(struct op *op, int error)
{
    if (op->made_local && op->replaced != NULL) {
        op->replaced->is_local = false;
    }
    op_fail(op, error);
}

void rename_again(struct op *op)
{
    unsigned most = op->tree.count > 0 ? FOLDER_ATTEMPTS_MAX : RENAME_ATTEMPTS_MAX;
    if (++op->attempts > most && clock_now_us() > op->ends_us) {
        rename_fail(op, EBUSY);
    } else {
        rename_resolve(op, 0);
    }
}

void rename_finish(struct op *op, bool is_directory)
{
    const struct mapping_path *from = &op->source.path, *to = &op->target.path;
    struct inode *inode = find_inode(op, &op->source, is_directory);
    struct inode *there = find_inode(op, &op->target, is_directory);
    if (there != NULL && there != inode) {
        inode_detach(&op->mount->inodes, there);
        drafts_drop(op->mount, there);
    }
    if (inode != NULL) {
        inode->fresh_until_us = 0;
        inode_move_path(&op->mount->inodes, inode, to->text, to->size);
    }
    if (is_directory) {
        folder_time_rename(op->mount, from->text, from->size, to->text, to->size);
        folder_note_lost(op->mount, from->text, from->size);
    }
    data_rename(&op->mount->pool, &op->holds[0], op->target.target.key, op->target.target.key_size);
    op_keep_piece(op);
    op_fail(op, 0);
}

/* Both files are there, each under the other's name. */
static void finish_exchange(struct op *op)
{
    struct inode_table *inodes = &op->mount->inodes;
    struct data_pool *pool = &op->mount->pool;
    struct inode *inode = find_inode(op, &op->source, false);
    struct inode *other = find_inode(op, &op->target, false);
    struct data_hold between = { .key_size = 1 };
    if (other != NULL) {
        inode_detach(inodes, other);
        other->fresh_until_us = 0;
    }
    if (inode != NULL) {
        inode_move_path(inodes, inode, op->target.path.text, op->target.path.size);
        inode->fresh_until_us = 0;
    }
    if (other != NULL) {
        inode_move_path(inodes, other, op->source.path.text, op->source.path.size);
    }
    data_rename(pool, &op->holds[0], between.key, between.key_size);
    data_rename(pool, &op->holds[1], op->holds[0].key, op->holds[0].key_size);
    data_rename(pool, &between, op->holds[1].key, op->holds[1].key_size);
    op_fail(op, 0);
}

/* --- Older clients, older nodes */

bool rename_wait_for_claim(struct op *op, int which, const struct cairn_meta *meta)
{
    struct seen_claim *seen = &op->seen_claims[which];
    uint64_t now_us = clock_now_us();
    if (!meta_is_claimed(meta)) {
        return false;
    }
    if (seen->version != meta->version) {
        *seen = (struct seen_claim){ meta->version, now_us };
    }
    if (now_us >= seen->since_us + CLAIM_US) {
        return false;
    }
    op_sleep(op, CLAIMED_LOOK_US, rename_resolve);
    return true;
}

static bool has_transactions(const struct op *op)
{
    return clock_now_us() >= op->mount->without_transactions_until_us;
}

bool rename_knows_transactions(struct op *op, const struct cairn_outcome *outcome)
{
    /* Or its parts can't be sent to an old node. */
    bool is_unknown = outcome->status != 0 && data_errno(outcome->status) == EOPNOTSUPP;
    if (is_unknown) {
        op->mount->without_transactions_until_us = clock_now_us() + WITHOUT_TRANSACTIONS_US;
    }
    return !is_unknown;
}

/* --- Files */

size_t rename_check_folder(const struct op *op, struct cairn_check *check,
                           struct mapping_target *room)
{
    const struct inode *folder = op->enters;
    bool is_other =
        folder != op->leaves && folder->path_size > 0 && mount_fresh_meta(folder) != NULL &&
        key_is_marker(mount_fresh_meta(folder)) &&
        mapping_path_to_key(&op->mount->mapping, folder->path, folder->path_size, room) == 0 &&
        room->kind == MAPPING_PLAIN;
    if (!is_other) {
        return 0;
    }
    *check = (struct cairn_check){ .key = room->key,
                                   .key_size = mapping_directory_prefix(room),
                                   .condition = CAIRN_IF_PRESENT };
    return 1;
}

/* The file has other names, too. */
static bool is_named(const struct resolve *found)
{
    return found->has_value && meta_is_name(&found->value_meta);
}

/* A file's record is to say at its new place what it says at the old one. What it can't take back (the
 * place has a mode, the file none) is set to what the file is shown with. */
static struct cairn_attributes attributes_from(const struct op *op, const struct resolve *from,
                                               bool is_taken)
{
    struct cairn_attributes attributes = from->value_meta.attributes;
    uint32_t all = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID;
    struct cairn_attributes defaults = {
        .mask = is_taken ? all & ~attributes.mask : 0,
        .mode = op->mount->file_mode,
        .uid = op->mount->uid,
        .gid = op->mount->gid,
    };
    data_merge_attributes(&attributes, &defaults);
    attributes.mask |= CAIRN_ATTR_FLAGS | CAIRN_ATTR_MTIME;
    attributes.flags =
        xattr_moved_flags(&from->value_meta, from->target.key, from->target.key_size);
    attributes.mtime_us = meta_mtime_us(&from->value_meta);
    return attributes;
}

/* Puts the file that was found at `from` under the name `to`. */
static struct cairn_request put_from(const struct op *op, const struct resolve *from,
                                     const struct resolve *to)
{
    bool is_any = op->attempts > PLACES_MAX && !meta_is_name(&to->value_meta);
    return (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = to->target.key,
        .key_size = to->target.key_size,
        .value = from->value,
        .value_size = from->value_size,
        .condition = !to->has_value ? CAIRN_IF_ABSENT
                     : is_any       ? CAIRN_ALWAYS
                                    : CAIRN_IF_VERSION,
        .version = to->has_value && !is_any ? to->value_meta.version : 0,
        .attributes = attributes_from(op, from, to->has_value),
    };
}

static void file_moved(struct op *op, const struct cairn_outcome *outcome)
{
    /* The source has become another name of the destination's file since it was read: the client library then counts that file's names, too, and
     * the transaction writes the number twice. */
    bool is_linked = data_errno(outcome->status) == EINVAL && is_named(&op->target);
    bool is_refused = outcome->status == CAIRN_EXISTS || is_linked ||
                      outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_LINKED;
    if (outcome->status == 0 && (op->flags & RENAME_EXCHANGE)) {
        finish_exchange(op);
    } else if (outcome->status == 0) {
        if (is_named(&op->target)) {
            name_released(op, &op->target.value_meta);
        } else if (op->target.has_value &&
                   op->attempts <= PLACES_MAX) { /* else it may be another file's by now */
            xattr_drop_at_close(op->mount, &op->target.value_meta, op->replaced);
        }
        rename_finish(op, false);
    } else if (is_refused || !rename_knows_transactions(op, outcome)) {
        rename_again(op);
    } else {
        /* Not found: the folder that was to get the name. */
        rename_fail(op, data_errno(outcome->status));
    }
}

/* What stood at `from` is to stand elsewhere, by the write before this one: a large value goes there without being fetched. */
static void take_large(const struct resolve *from, struct cairn_request *put,
                       struct cairn_result *room)
{
    if (from->value_meta.attributes.form == CAIRN_LARGE) {
        *room = (struct cairn_result){ .value = from->value,
                                       .value_size = from->value_size,
                                       .meta = from->value_meta };
        put->condition = CAIRN_IF_VALUE;
        put->version = 0;
        put->replaced = room;
    }
}

/* Each file gets the other's name. */
static void exchange_files(struct op *op)
{
    struct cairn_result replaced[2];
    /* The first write takes a large value along, if there is one. */
    bool is_turned = op->source.value_meta.attributes.form != CAIRN_LARGE;
    const struct resolve *one = is_turned ? &op->target : &op->source;
    const struct resolve *other = is_turned ? &op->source : &op->target;
    struct cairn_request writes[2] = { put_from(op, one, other), put_from(op, other, one) };
    take_large(other, &writes[0], &replaced[0]);
    take_large(one, &writes[1], &replaced[1]);
    struct cairn_transaction transaction = { .writes = writes, .write_count = 2 };
    op_transact(op, &transaction, file_moved);
}

static void move_file(struct op *op, int error)
{
    struct mapping_target folder;
    struct cairn_check check;
    struct name_release release;
    if (error != 0) {
        rename_fail(op, error);
        return;
    }
    struct cairn_request writes[2 + NAME_RELEASE_WRITES] = {
        put_from(op, &op->source, &op->target),
        op_deletion(op, CAIRN_IF_VERSION, op->source.value_meta.version),
    };
    size_t released =
        is_named(&op->target) ? name_release(op, &op->target.value_meta, &release, writes + 2) : 0;
    struct cairn_transaction transaction = {
        .checks = &check,
        .check_count = rename_check_folder(op, &check, &folder),
        .writes = writes,
        .write_count = 2 + released,
    };
    op_transact(op, &transaction, file_moved);
}

static void start_file(struct op *op)
{
    bool is_exchange = op->flags & RENAME_EXCHANGE;
    bool is_too_large = op->source.value_size > TREE_VALUE_MAX ||
                        (is_exchange && op->target.value_size > TREE_VALUE_MAX);
    if (!has_transactions(op) || is_too_large) {
        if (is_exchange) {
            rename_fail(op, EINVAL);
        } else if (is_named(&op->target)) {
            rename_fail(op, EXDEV); /* mv copies: without a transaction no name can be replaced */
        } else {
            rename_file_by_claims(op);
        }
    } else if (rename_wait_for_claim(op, 0, &op->source.value_meta) ||
               (op->target.has_value && rename_wait_for_claim(op, 1, &op->target.value_meta))) {
        return;
    } else if (is_exchange) {
        exchange_files(op);
    } else if (op->enters == op->leaves) {
        op->becomes_marker = false;
        move_file(op, 0); /* its folder keeps a name */
    } else {
        op_keep_parent(op, move_file);
    }
}

/* An open destination keeps its bytes for those who have it open. */
static void target_loaded(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
        return;
    }
    if (!op->replaced->is_local) {
        data_make_local(op->replaced);
        op->made_local = true;
    }
    start_file(op);
}

/* 0, or why the file can't be renamed to what was found there. */
static int check_target(struct op *op)
{
    const struct resolve *target = &op->target;
    bool is_there = target->kind == RESOLVE_FILE || mount_created(op->mount, &target->path) != NULL;
    if (op->flags & RENAME_EXCHANGE) {
        return target->kind == RESOLVE_FILE ? 0 : target->kind == RESOLVE_NONE ? ENOENT : EINVAL;
    }
    if (target->kind == RESOLVE_DIRECTORY) {
        return op->flags & RENAME_NOREPLACE ? EEXIST : EISDIR;
    }
    if (target->target.kind == MAPPING_VALUE && target->kind == RESOLVE_NONE) {
        return EINVAL;
    }
    return is_there && (op->flags & RENAME_NOREPLACE) ? EEXIST : 0;
}

/* The destination is one of several names of its file, or the last. */
static void target_counted(struct op *op, struct cairn_result *result)
{
    struct inode *there = name_inode(op->mount, &op->target.value_meta);
    if (result->status != 0 && result->status != CAIRN_NOT_FOUND) {
        rename_fail(op, data_errno(result->status));
        return;
    }
    op->stored = result->meta;
    if (op->names == 1 && there != NULL && there->data != NULL && op->replaced == NULL) {
        op->replaced = data_ref(there->data);
        op_load(op, op->replaced, target_loaded);
    } else {
        start_file(op);
    }
}

static void rename_file(struct op *op)
{
    int error = check_target(op);
    if (error != 0) {
        rename_fail(op, error);
        return;
    }
    if (is_named(&op->target) && !(op->flags & RENAME_EXCHANGE)) {
        struct mapping_path source, target;
        name_path(&op->source.value_meta, &source);
        name_path(&op->target.value_meta, &target);
        if (is_named(&op->source) && strcmp(source.text, target.text) == 0) {
            op->changes_source = op->changes_target = false;
            op_fail(op, 0); /* both are names of one file: POSIX wants them to stay */
        } else {
            op_ask_content(op, target.text, false, target_counted);
        }
        return;
    }
    const struct inode *there = find_inode(op, &op->target, false);
    if (there != NULL && there->data != NULL && op->replaced == NULL &&
        !(op->flags & RENAME_EXCHANGE)) {
        op->replaced = data_ref(there->data);
        op_load(op, op->replaced, target_loaded);
        return;
    }
    start_file(op);
}

/* --- Both */

static void both_resolved(struct op *op, int error)
{
    if (error != 0 || op->source.kind == RESOLVE_NONE) {
        rename_marker_fail(op, error != 0 ? error : ENOENT);
    } else if (op->source.kind == RESOLVE_FILE) {
        rename_file(op);
    } else if (op->flags & RENAME_EXCHANGE) {
        rename_fail(op, EINVAL);
    } else if ((error = rename_check_folders(op)) != 0) {
        rename_marker_fail(op, error);
    } else if (has_transactions(op)) {
        rename_folder(op);
    } else {
        rename_folder_by_marker(op);
    }
}

static void resolve_both(struct op *op)
{
    op->source.wants_value = has_transactions(op);
    op->target.wants_value = op->source.wants_value && (op->flags & RENAME_EXCHANGE);
    op_resolve_both(op, both_resolved);
}

/* The kernel looks both names up within the same call, so what it was told a moment ago need not be asked again: the transaction fails if it has changed
 * since. False: it isn't known, or not all that this rename needs. */
static bool take_looked_up(struct op *op)
{
    const struct inode *source = find_inode(op, &op->source, false);
    const struct inode *target = find_inode(op, &op->target, false);
    const struct mapping_target *key = &op->source.target;
    if (op->attempts > 0 || op->flags != 0 || !has_transactions(op) || source == NULL ||
        !mount_is_fresh(source) ||
        (target != NULL && (!mount_is_fresh(target) || target->data != NULL)) ||
        find_inode(op, &op->source, true) != NULL || find_inode(op, &op->target, true) != NULL ||
        key->kind != MAPPING_PLAIN || key->key[key->key_size - 1] == '/' ||
        op->target.target.kind != MAPPING_PLAIN) {
        return false;
    }
    op->target.has_value = target != NULL;
    op->target.kind = target != NULL ? RESOLVE_FILE : RESOLVE_NONE;
    op->target.value_meta = target != NULL ? target->meta : (struct cairn_meta){ 0 };
    return true;
}

static void source_read(struct op *op, struct cairn_result *result)
{
    struct resolve *source = &op->source;
    if (result->status != 0) {
        resolve_both(op);
        return;
    }
    source->kind = RESOLVE_FILE;
    source->has_value = true;
    source->value_meta = result->meta;
    source->value_size = result->value_size;
    free(source->value);
    source->value = cairn_result_take_value(result);
    both_resolved(op, 0);
}

void rename_resolve(struct op *op, int error)
{
    struct cairn_request ask = { .verb = CAIRN_GET,
                                 .key = op->source.target.key,
                                 .key_size = op->source.target.key_size,
                                 .attributes.form = CAIRN_NAME };
    if (error != 0) {
        rename_fail(op, error);
    } else if (take_looked_up(op)) {
        op_request(op, &ask, source_read);
    } else {
        resolve_both(op);
    }
}

/* What is under way for the open files ends first. */
static void wait_for_data(struct op *op, int error)
{
    const struct data_pool *pool = &op->mount->pool;
    bool is_busy = data_is_busy(pool, &op->holds[0]) || data_is_busy(pool, &op->holds[1]);
    if (error == 0 && is_busy) {
        op_sleep(op, HELD_LOOK_US, wait_for_data);
    } else {
        rename_resolve(op, error);
    }
}

static void hold(struct op *op, struct data_hold *hold, const struct resolve *name)
{
    hold->is_folder = find_inode(op, name, true) != NULL;
    hold->key_size = name->target.key_size;
    memcpy(hold->key, name->target.key, hold->key_size);
    data_hold(&op->mount->pool, hold);
}

static void hold_data(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    hold(op, &op->holds[0], &op->source);
    if (op->flags & RENAME_EXCHANGE) {
        hold(op, &op->holds[1], &op->target);
    }
    wait_for_data(op, 0);
}

/* What the same program is writing in the name's place moves along, as far as it has got. */
static void store(struct op *op, const struct resolve *name, op_step after)
{
    struct inode *inode = find_inode(op, name, false);
    struct data *draft =
        inode != NULL ? drafts_find(op->mount, inode, fuse_req_ctx(op->request)->pid) : NULL;
    data_close(op->data);
    op->data = NULL;
    if (draft != NULL || (inode != NULL && inode->data != NULL)) {
        op->data = data_ref(draft != NULL ? draft : inode->data);
        op_commit(op, op->data, after);
    } else {
        after(op, 0);
    }
}

static void store_target(struct op *op, int error)
{
    if (error == 0 && (op->flags & RENAME_EXCHANGE)) {
        store(op, &op->target, hold_data);
    } else {
        hold_data(op, error);
    }
}

static void store_source(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
    } else {
        store(op, &op->source, store_target);
    }
}

static void rename_entered(struct op *op, int error)
{
    const struct mapping_target *target = &op->target.target;
    if (!op_path(op, &op->source, op->leaves->number, op->source_name, false)) {
        return;
    }
    if (op->source.target.kind == MAPPING_PIECE) {
        op_fail(op, EXDEV);
        return;
    }
    if (target->kind == MAPPING_PIECE || target->key_size == 0) {
        op_fail(op, EINVAL);
        return;
    }
    if (op->source.path.size == op->target.path.size &&
        memcmp(op->source.path.text, op->target.path.text, op->source.path.size) == 0) {
        op->changes_source = op->changes_target = false;
        op_fail(op, 0);
        return;
    }
    const struct inode *folder = find_inode(op, &op->source, true);
    if (folder != NULL) {
        op_rename_folder(op, folder, store_source);
    } else {
        store_source(op, 0);
    }
}

void ops_rename(fuse_req_t request, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
                const char *new_name, unsigned flags)
{
    struct op *op = op_new(request);
    op->flags = flags;
    op->changes_source = true;
    op->leaves = inode_find(&op->mount->inodes, parent);
    op->source_name = strdup(name);
    if (op->source_name == NULL) {
        abort();
    }
    if (flags & ~(unsigned)(RENAME_NOREPLACE | RENAME_EXCHANGE)) {
        op_fail(op, EINVAL);
    } else if (op->leaves == NULL) {
        op_fail(op, ESTALE);
    } else {
        op_enter(op, &op->target, new_parent, new_name, rename_entered);
    }
}
