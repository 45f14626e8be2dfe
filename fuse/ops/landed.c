/* A name that was made in a folder which another host renames or removes at the same moment.
 *
 * On a disk the name is in the folder, whatever that is called, or isn't made at all. Here it is a key that begins with the folder's,
 * and would bring the old folder back. A transaction that also checks the folder's marker would cost every new file a second
 * entry in the cluster's log. So the name is made by a plain put, and whoever made it looks once whether the marker is still there: one read of one
 * key. If it isn't, the name is taken back, and the operation fails; where the file was open by then, its close does.
 *
 * Until that has happened the old folder seems to be there, without a marker. Whoever took it for one, as there are others without
 * a marker, would make more names in it, and it would be back for good. But keys that somebody has stored below the old name
 * since make a folder there, at once. So where a folder has just lost its marker, keys below it are in doubt, and whoever finds them waits until
 * they are gone or have outlasted the time in which late names go. Only mounts take names back, and they always store an owner: a key
 * without one, as SQL and the command line store them, ends the doubt without a wait.
 *
 * Whoever renames a folder looks behind it for names that came in the last moment (ops_rename_folder.c). One that
 * isn't there any more when it is to be taken back has been taken along.
 *
 * Folders that exist without a marker, because keys lie below them, aren't looked for. So one way back is left: a host that has not
 * known the folder comes by in the milliseconds between a late name and its end, and makes a name there, too.
 */
#include "fuse/op/op.h"

#include "fuse/file/data_core.h"

#include <errno.h>

enum {
    LOST_US = 1000 * 1000, /* late names are taken back, or along, before */
    DOUBT_LOOK_US = 5 * 1000,
};

/* --- Folders that have gone */

static uint64_t hash_path(const char *path, size_t size)
{
    uint64_t hash = 0xcbf29ce484222325;
    for (size_t i = 0; i < size; i++) {
        hash = (hash ^ (uint8_t)path[i]) * 0x100000001b3;
    }
    return hash;
}

void folder_note_lost(struct mount *mount, const char *path, size_t path_size)
{
    mount->lost[mount->lost_next++ % LOST_MAX] =
        (struct lost_folder){ hash_path(path, path_size), clock_now_us() + LOST_US };
}

/* NULL: the folder wasn't lost lately. */
static struct lost_folder *find_lost(struct mount *mount, const struct mapping_path *path)
{
    uint64_t hash = mount->lost_next > 0 ? hash_path(path->text, path->size) : 0;
    uint64_t now_us = mount->lost_next > 0 ? clock_now_us() : 0;
    for (size_t i = 0; i < LOST_MAX && i < mount->lost_next; i++) {
        if (mount->lost[i].path_hash == hash && now_us < mount->lost[i].until_us) {
            return &mount->lost[i];
        }
    }
    return NULL;
}

bool folder_is_in_doubt(struct mount *mount, const struct resolve *found)
{
    const struct mapping_path *path = &found->path;
    /* A file "%E" has taken the marker's place. */
    bool has_successor =
        found->probe.count > 0 && found->probe.entries[0].key_size == found->target.key_size + 1;
    if (found->kind != RESOLVE_DIRECTORY || found->has_marker || has_successor ||
        found->target.kind != MAPPING_PLAIN) {
        return false;
    }
    struct inode *known = inode_find_path(&mount->inodes, path->text, path->size, true);
    if (known != NULL && known->has_meta && key_is_marker(&known->meta)) {
        folder_note_lost(mount, path->text, path->size);
        known->has_meta = false;
        known->fresh_until_us = 0; /* else it would be there as one without a marker */
        return true;
    }
    return find_lost(mount, path) != NULL;
}

static void resolve_again(struct op *op, int error)
{
    if (error != 0) {
        op->after_doubt(op, error);
    } else if (op->resolving_also != NULL) {
        op_resolve_both(op, op->after_doubt);
    } else {
        op_resolve(op, op->resolving, op->after_doubt);
    }
}

static bool has_key_without_owner(const struct probe *probe)
{
    for (size_t i = 0; i < probe->count; i++) {
        const struct cairn_meta *meta = &probe->entries[i].meta;
        /* The marker that a mount leaves for a folder's last name has no owner either. */
        if (!(meta->attributes.mask & CAIRN_ATTR_UID) && !key_is_marker(meta)) {
            return true;
        }
    }
    return false;
}

static void doubt_probed(struct op *op, int error)
{
    /* With a short timeout the wait must leave time for the answer. */
    bool has_time = clock_now_us() < op->started_us + (op->ends_us - op->started_us) / 2;
    if (error != 0 || op->probe.count == 0) {
        resolve_again(op, error);
    } else if (has_time && !has_key_without_owner(&op->probe)) {
        op_sleep(op, DOUBT_LOOK_US, resolve_again);
    } else {
        struct lost_folder *lost;
        while ((lost = find_lost(op->mount, &op->doubted->path)) != NULL) {
            lost->until_us = 0;
        }
        resolve_again(op, 0);
    }
}

void op_settle_doubt(struct op *op, const struct resolve *found)
{
    struct mapping_target below = found->target;
    op->doubted = found;
    op->after_doubt = op->step;
    op_probe(op, below.key, mapping_directory_prefix(&below), PROBE_ENTRIES, doubt_probed);
}

/* How much of the key of a name in that folder is the key of its marker; 0: it has none, or needs none. */
static size_t marker_size(const struct mount *mount, const struct inode *folder)
{
    struct mapping_target target;
    const struct cairn_meta *meta = folder != NULL ? mount_fresh_meta(folder) : NULL;
    bool has_marker =
        meta != NULL && key_is_marker(meta) && folder->path_size > 0 &&
        mapping_path_to_key(&mount->mapping, folder->path, folder->path_size, &target) == 0 &&
        target.kind == MAPPING_PLAIN;
    return has_marker ? mapping_directory_prefix(&target) : 0;
}

/* --- Names that are stored at once */

static void taken_back(struct op *op, struct cairn_result *result)
{
    op->after_landed(op, result->status == 0 ? ENOENT : 0);
}

static void folder_seen(struct op *op, struct cairn_result *result)
{
    struct cairn_request go = {
        .verb = CAIRN_DELETE,
        .key = op->source.target.key,
        .key_size = op->landed_size,
        .condition = CAIRN_IF_VERSION,
        .version = op->version,
    };
    if (result->status == CAIRN_NOT_FOUND) {
        folder_note_lost(op->mount, op->enters->path, op->enters->path_size);
        op_request(op, &go, taken_back);
    } else {
        op->after_landed(op, 0);
    }
}

void op_landed(struct op *op, size_t key_size, uint64_t version, op_step after)
{
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = op->source.target.key,
                                 .key_size = marker_size(op->mount, op->enters) };
    op->landed_size = key_size;
    op->version = version;
    op->after_landed = after;
    if (ask.key_size == 0 || ask.key_size >= key_size) {
        after(op, 0);
    } else {
        op_request(op, &ask, folder_seen);
    }
}

/* --- Files that are stored when they are closed */

void op_note_folder(const struct op *op, struct data *data)
{
    data->folder_size = marker_size(op->mount, op->enters);
}

/* False: there is no marker to look for. */
static bool ask_for_folder(struct data *data, cairn_done done)
{
    struct cairn_request ask = { .verb = CAIRN_GET_META,
                                 .key = data->key,
                                 .key_size = data->folder_size,
                                 .timeout_ms = data->pool->timeout_ms };
    if (data->folder_size == 0 || data->folder_size >= data->key_size ||
        cairn_submit(data->pool->cairn, &ask, done, data, &data->request_id) != 0) {
        return false;
    }
    data->state = DATA_COMMITTING;
    data_ref(data);
    return true;
}

static void data_taken_back(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    bool is_lost = result->status == 0;
    data->state = DATA_IDLE;
    data_commit_landed(data, !is_lost);
    data_end_request(data);
}

static void data_folder_seen(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct cairn_request go = { .verb = CAIRN_DELETE,
                                .condition = CAIRN_IF_VERSION,
                                .version = data->landed.version };
    data->state = DATA_IDLE;
    if (result->status == CAIRN_NOT_FOUND) {
        data_submit(data, &go, DATA_COMMITTING, data_taken_back);
    }
    if (data->state == DATA_IDLE) {
        data_commit_landed(data, true);
    }
    data_end_request(data);
}

bool data_look_for_folder(struct data *data, const struct cairn_meta *stored)
{
    data->landed = *stored;
    return data->is_created && ask_for_folder(data, data_folder_seen);
}

/* --- Files that are stored empty, for one winner, and then written (O_EXCL)
 *
 * Their maker goes on meanwhile: what he does next with the file needs nobody but this mount, and whatever has to wait for the cluster waits for this, too. */

static void made_taken_back(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    data->state = DATA_IDLE;
    if (result->status == 0) {
        data_leave(data);
        data->is_lost = true;
    }
    data_end_request(data);
}

static void made_folder_seen(void *arg, struct cairn_result *result)
{
    struct data *data = arg;
    struct cairn_request go = { .verb = CAIRN_DELETE,
                                .condition = CAIRN_IF_VERSION,
                                .version = data->landed.version };
    data->state = DATA_IDLE;
    if (result->status == CAIRN_NOT_FOUND) {
        struct mount *mount = (struct mount *)((char *)data->pool - offsetof(struct mount, pool));
        const struct inode *inode = data->inode;
        folder_note_lost(mount, inode->path, mapping_parent_size(inode->path, inode->path_size));
        data_submit(data, &go, DATA_COMMITTING, made_taken_back);
    }
    data_end_request(data);
}

void data_look_behind(struct data *data, const struct cairn_meta *stored)
{
    data->landed = *stored;
    ask_for_folder(data, made_folder_seen);
}
