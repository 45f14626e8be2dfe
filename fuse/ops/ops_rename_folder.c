/* Renaming folders: all that is below moves along, in the same transaction.
 *
 *   read       the keys below, with their values, into memory (tree.c); beyond its bounds EXDEV makes mv(1) copy
 *   move       each is put under its new name and deleted under the old one, if it still is what was read
 *   sweep      what came into the folder between the two follows, until nothing is left
 *
 * No condition can speak of keys that aren't there yet. So it takes both sides to keep a folder from coming back when another host makes
 * names in it just now: who makes one looks behind it whether the folder's marker is still there, and takes the name back if
 * not (landed.c). A name that was made before the marker went is found by the sweep.
 *
 * A file that is written to all the time would let every attempt fail. It is claimed after some (ops_rename_claims.c): writers
 * wait until it has moved.
 */
#include "ops_rename.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SWEEPS_MAX = 8, /* then what still comes stays */
    CLAIMED_LOOK_US = 10 * 1000,
    CLAIMANT = 0,      /* who moves single files draws another number */
    UNCLAIMED_MAX = 2, /* attempts before the file that is in the way is claimed */
};

static void read_tree(struct op *op, int error);

/* What a failed condition was about: the key's number in the tree, or none. */
static const struct tree_item *find_failed(const struct op *op, const struct cairn_outcome *outcome)
{
    size_t at = outcome->failed - op->check_count;
    return outcome->failed >= op->check_count && at / 2 < op->tree.count ? op->tree.items[at / 2]
                                                                         : NULL;
}

static void look_at_changing(struct op *op);

static void claimed(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_CONDITION_FAILED && clock_now_us() < op->ends_us) {
        look_at_changing(op);
    } else {
        rename_again(op);
    }
}

/* What was read for the attempt has changed since, or that wouldn't have failed: the claim is for what stands there now. */
static void changing_seen(struct op *op, struct cairn_result *result)
{
    const struct tree_item *item = op->changing;
    if (result->status != 0 || meta_is_claimed(&result->meta)) {
        rename_again(op);
        return;
    }
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .key = item->bytes,
        .key_size = item->key_size,
        .condition = CAIRN_IF_VERSION,
        .version = result->meta.version,
        .attributes = { .mask = CAIRN_ATTR_MTIME,
                        .mtime_us = meta_claim(meta_mtime_us(&result->meta), CLAIMANT) },
    };
    op_request(op, &set, claimed);
}

static void look_at_changing(struct op *op)
{
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = op->changing->bytes,
                                 .key_size = op->changing->key_size };
    op_request(op, &ask, changing_seen);
}

static void folder_moved(struct op *op, const struct cairn_outcome *outcome)
{
    bool is_refused = outcome->status == CAIRN_EXISTS ||
                      outcome->status == CAIRN_CONDITION_FAILED || outcome->status == CAIRN_LINKED;
    const struct tree_item *item = is_refused ? find_failed(op, outcome) : NULL;
    if (outcome->status == 0) {
        op->is_moved = true;
        op->source.has_value = false;
        read_tree(op, 0);
    } else if (op->is_moved) {
        read_tree(op, 0);
    } else if (!is_refused && rename_knows_transactions(op, outcome)) {
        /* Not found: the folder that was to get the name. */
        rename_fail(op, outcome->status == CAIRN_LIMIT ? EXDEV : data_errno(outcome->status));
    } else if (item != NULL && op->attempts >= UNCLAIMED_MAX && !key_is_marker(&item->meta) &&
               outcome->status == CAIRN_CONDITION_FAILED) {
        op->changing = item;
        look_at_changing(op);
    } else {
        rename_again(op);
    }
}

/* --- The transaction */

struct cairn_attributes rename_folder_attributes(const struct op *op)
{
    struct cairn_attributes attributes =
        op->source.has_marker ? op->source.marker_meta.attributes : (struct cairn_attributes){ 0 };
    bool is_taken = op->source.has_marker || op->target.has_marker;
    uint32_t all = CAIRN_ATTR_MODE | CAIRN_ATTR_UID | CAIRN_ATTR_GID;
    struct cairn_attributes defaults = {
        .mask = is_taken ? all & ~attributes.mask : 0,
        .mode = op->mount->directory_mode,
        .uid = op->mount->uid,
        .gid = op->mount->gid,
    };
    data_merge_attributes(&attributes, &defaults);
    attributes.mask |= CAIRN_ATTR_FLAGS;
    attributes.flags = CAIRN_FLAG_DIRECTORY;
    if (op->source.has_marker) {
        attributes.flags |= xattr_id(&op->source.marker_meta);
        attributes.mask |= CAIRN_ATTR_MTIME;
        attributes.mtime_us = meta_mtime_us(&op->source.marker_meta);
    }
    return attributes;
}

/* The writes of a folder's move, and the keys that they name. */
struct plan {
    const struct op *op;
    struct cairn_request *writes;
    size_t count;
    uint8_t *keys, *next;
};

/* What stands under `key`, with `rest` behind the folder's own key, goes to the same place behind the new one. */
static void plan_move(struct plan *plan, const struct tree_item *item, const void *key,
                      size_t key_size, const void *value)
{
    const struct op *op = plan->op;
    const struct mapping_target *from = &op->source.target, *to = &op->target.target;
    size_t rest_size = key_size - from->key_size;
    bool is_large = item->meta.attributes.form == CAIRN_LARGE;
    struct cairn_request *put = &plan->writes[plan->count++], *go = &plan->writes[plan->count++];
    *put = (struct cairn_request){
        .verb = CAIRN_PUT,
        .key = plan->next,
        .key_size = to->key_size + rest_size,
        .value = value,
        .value_size = item->value_size,
        .condition = CAIRN_IF_ABSENT,
        .attributes = item->meta.attributes,
    };
    put->attributes.mask |= CAIRN_ATTR_FLAGS | CAIRN_ATTR_MTIME;
    put->attributes.flags = xattr_moved_flags(&item->meta, key, key_size);
    put->attributes.mtime_us = meta_mtime_us(&item->meta);
    memcpy(plan->next, to->key, to->key_size);
    memcpy(plan->next + to->key_size, (const uint8_t *)key + from->key_size, rest_size);
    plan->next += put->key_size;
    *go = (struct cairn_request){
        .verb = CAIRN_DELETE,
        .key = key,
        .key_size = key_size,
        .condition = CAIRN_IF_VERSION,
        .version = item->meta.version,
        .value = is_large ? value : NULL,
        .value_size = is_large ? item->value_size : 0,
        .attributes.form = is_large ? CAIRN_LARGE : 0,
    };
}

/* The folder's own record takes the place of the one that stands there: an empty folder's. */
static void plan_marker(struct plan *plan, struct cairn_request *put, struct mapping_target *room)
{
    const struct op *op = plan->op;
    if (put == NULL) {
        *room = op->target.target;
        put = &plan->writes[plan->count++];
        *put = (struct cairn_request){ .verb = CAIRN_PUT,
                                       .key = room->key,
                                       .key_size = mapping_directory_prefix(room) };
    }
    put->attributes = rename_folder_attributes(op);
    put->condition = op->target.has_marker ? CAIRN_IF_VERSION : CAIRN_IF_ABSENT;
    put->version = op->target.has_marker ? op->target.marker_meta.version : 0;
}

static bool has_own_marker(const struct op *op)
{
    const struct tree *tree = &op->tree;
    return tree->count > 0 && tree->items[0]->key_size == op->source.target.key_size + 1 &&
           key_is_marker(&tree->items[0]->meta);
}

static size_t longest_key(const struct tree *tree)
{
    size_t size = 0;
    for (size_t i = 0; i < tree->count; i++) {
        size = tree->items[i]->key_size > size ? tree->items[i]->key_size : size;
    }
    return size;
}

static void move_tree(struct op *op, int error)
{
    const struct tree *tree = &op->tree;
    const struct mapping_target *from = &op->source.target, *to = &op->target.target;
    struct mapping_target marker, folder;
    struct cairn_check check;
    size_t longest = longest_key(tree) - from->key_size + to->key_size;
    if (error == 0 && longest > CAIRN_KEY_BYTES_MAX) {
        error = ENAMETOOLONG;
    }
    struct plan plan = {
        .op = op,
        .writes = calloc(2 * tree->count + 3, sizeof *plan.writes),
        .keys = malloc((tree->count + 1) * (longest + 1)),
    };
    plan.next = plan.keys;
    if (error == 0 && (plan.writes == NULL || plan.keys == NULL)) {
        error = ENOMEM;
    }
    if (error == 0) {
        for (size_t i = 0; i < tree->count; i++) {
            const struct tree_item *item = tree->items[i];
            plan_move(&plan, item, item->bytes, item->key_size, item->bytes + item->key_size);
        }
        if (op->source.has_value) {
            struct tree_item item = { .meta = op->source.value_meta,
                                      .value_size = op->source.value_size };
            plan_move(&plan, &item, from->key, from->key_size, op->source.value);
        }
        if (!op->is_moved) {
            plan_marker(&plan, has_own_marker(op) ? &plan.writes[0] : NULL, &marker);
        }
        struct cairn_transaction transaction = {
            .checks = &check,
            .check_count = rename_check_folder(op, &check, &folder),
            .writes = plan.writes,
            .write_count = plan.count,
        };
        op->check_count = transaction.check_count;
        op->must_finish =
            true; /* it has the mount's whole time for its answer, however long reading took */
        op_transact(op, &transaction, folder_moved);
    } else {
        rename_fail(op, error);
    }
    free(plan.writes);
    free(plan.keys);
}

/* --- Reading */

/* An older client may be moving a file out of the folder. */
static bool wait_for_claims(struct op *op)
{
    uint64_t now_us = clock_now_us();
    bool is_claimed = false;
    for (size_t i = 0; i < op->tree.count && !is_claimed; i++) {
        const struct cairn_meta *meta = &op->tree.items[i]->meta;
        is_claimed = meta_is_claimed(meta) && !meta_is_claimed_by(meta, CLAIMANT);
    }
    op->seen_us = op->seen_us != 0 ? op->seen_us : now_us;
    if (!is_claimed || now_us >= op->seen_us + CLAIM_US) {
        return false;
    }
    op_sleep(op, CLAIMED_LOOK_US, rename_resolve);
    return true;
}

static void finish(struct op *op)
{
    if (op->tree.count > 0 && !has_own_marker(op)) {
        host_log(LOG_WARNING, "files are still being created in a renamed directory path=%.*s",
               (int)op->source.path.size, op->source.path.text);
    }
    rename_finish(op, true);
}

static void tree_is_read(struct op *op, int error)
{
    /* With a marker of its own it is another folder, made since. */
    if (op->is_moved &&
        (error != 0 || op->tree.count == 0 || has_own_marker(op) || ++op->sweeps > SWEEPS_MAX)) {
        finish(op);
    } else if (error != 0) {
        rename_fail(op, error);
    } else if (op->is_moved) {
        move_tree(op, 0);
    } else if (has_own_marker(op) != op->source.has_marker ||
               (op->tree.count == 0 && !op->source.has_value)) {
        rename_again(op); /* not what was looked up any more */
    } else if (wait_for_claims(op)) {
        return;
    } else if (op->enters == op->leaves) {
        move_tree(op, 0);
    } else {
        op_keep_parent(op, move_tree);
    }
}

static void read_tree(struct op *op, int error)
{
    struct mapping_target below = op->source.target;
    op_read_tree(op, below.key, mapping_directory_prefix(&below), tree_is_read);
}

/* --- Both ways */

/* 0, or why the folder can't be renamed to what was found there. */
int rename_check_folders(struct op *op)
{
    const struct resolve *source = &op->source, *target = &op->target;
    struct mapping_target below = target->target;
    bool is_ours = op->put_version != 0 && target->marker_meta.version == op->put_version;
    /* A file that is being created on this host has the name, although it is not stored yet. */
    const struct inode *file =
        inode_find_path(&op->mount->inodes, target->path.text, target->path.size, false);
    bool is_being_created = file && file->data && file->data->is_created && !file->data->is_local;
    if (target->kind == RESOLVE_FILE || is_being_created) {
        return op->flags & RENAME_NOREPLACE ? EEXIST : ENOTDIR;
    }
    if (target->kind == RESOLVE_DIRECTORY && !is_ours) {
        bool is_full = target->has_more || target->has_value ||
                       mount_has_created_below(op->mount, &target->path);
        if (is_full || (op->flags & RENAME_NOREPLACE)) {
            return op->flags & RENAME_NOREPLACE ? EEXIST : ENOTEMPTY;
        }
        op->put_version = 0;
    }
    if (source->target.kind != MAPPING_PLAIN || target->target.kind != MAPPING_PLAIN) {
        return EXDEV;
    }
    /* The folder's value can't stand where another folder has its marker ("a/%E"). */
    if (source->has_value && below.key[below.key_size - 1] == '/') {
        return EXDEV;
    }
    return mapping_directory_prefix(&below) > CAIRN_KEY_BYTES_MAX ? ENAMETOOLONG : 0;
}

void rename_folder(struct op *op)
{
    struct mapping_target below = op->source.target;
    struct cairn_entry marker = { .key = below.key,
                                  .key_size = mapping_directory_prefix(&below),
                                  .meta = op->source.marker_meta };
    if (op->source.has_marker && !op->source.has_more && marker.meta.size == 0) {
        tree_fini(&op->tree);
        tree_is_read(op, tree_add(&op->tree, &marker));
    } else {
        read_tree(op, 0);
    }
}
