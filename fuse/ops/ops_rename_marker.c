/* Renaming folders without transactions, for clusters in which not all nodes know them.
 *
 * An empty folder is its marker. Where nothing stands at the destination the marker is put there first
 * and taken back if the source turns out to be gone. Where an empty folder stands the source's marker is
 * deleted first, since it is that which decides, and the destination then gets its record: a crash
 * between leaves the destination with its old one. Folders that aren't empty don't move: EXDEV makes
 * mv(1) copy.
 */
#include "ops_rename.h"

#include <errno.h>

/* The key of a folder's marker, in its own target. */
static struct cairn_request marker_request(enum cairn_verb verb, struct resolve *folder)
{
    size_t key_size = mapping_directory_prefix(&folder->target);
    return (struct cairn_request){ .verb = verb, .key = folder->target.key, .key_size = key_size };
}

void rename_marker_fail(struct op *op, int error)
{
    struct cairn_request marker = marker_request(CAIRN_DELETE, &op->target);
    if (op->put_version != 0) {
        rename_take_back(op, marker.key, marker.key_size, error);
    } else {
        rename_fail(op, error);
    }
}

static void folder_replaced(struct op *op, struct cairn_result *result)
{
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    rename_finish(op, true);
}

static void folder_deleted(struct op *op, struct cairn_result *result)
{
    bool is_changed = result->status == CAIRN_CONDITION_FAILED && result->meta.version != 0;
    bool is_gone = result->status == CAIRN_CONDITION_FAILED && result->meta.version == 0;
    if (is_changed && ++op->attempts <= RENAME_ATTEMPTS_MAX) {
        rename_resolve(op, 0);
    } else if (is_gone || is_changed) {
        rename_marker_fail(op, is_gone ? ENOENT : EBUSY);
    } else if (result->status != 0) {
        op_fail(op, data_errno(result->status));
    } else if (op->put_version != 0 && op->attempts == 0) {
        rename_finish(op, true);
    } else {
        /* The place was taken, or the source's record has changed since it was copied. */
        struct cairn_request put = marker_request(CAIRN_PUT, &op->target);
        put.attributes = op->attributes;
        op->must_finish = true;
        op_request(op, &put, folder_replaced);
    }
}

static void folder_delete(struct op *op, int error)
{
    if (error != 0) {
        rename_marker_fail(op, error);
        return;
    }
    struct cairn_request go = marker_request(CAIRN_DELETE, &op->source);
    go.condition = CAIRN_IF_VERSION;
    go.version = op->source.marker_meta.version;
    op_request(op, &go, folder_deleted);
}

static void folder_made(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_EXISTS && ++op->attempts <= RENAME_ATTEMPTS_MAX) {
        rename_resolve(op, 0);
        return;
    }
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
        return;
    }
    op->put_version = result->meta.version;
    op_keep_parent(op, folder_delete);
}

void rename_folder_by_marker(struct op *op)
{
    const struct resolve *source = &op->source, *target = &op->target;
    bool is_simple = source->has_marker && !source->has_more && !source->has_value &&
                     !mount_has_created_below(op->mount, &source->path);
    if (!is_simple) {
        rename_marker_fail(op, EXDEV);
        return;
    }
    op->attributes = rename_folder_attributes(op);
    if (target->kind == RESOLVE_DIRECTORY) {
        op_keep_parent(op, folder_delete);
        return;
    }
    struct cairn_request put = marker_request(CAIRN_PUT, &op->target);
    put.condition = CAIRN_IF_ABSENT;
    put.attributes = op->attributes;
    op_request(op, &put, folder_made);
}
