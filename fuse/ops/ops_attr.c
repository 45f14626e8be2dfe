/* The kernel's operations on attributes: getattr, setattr.
 *
 * A file with changes that the cluster doesn't have yet is described from here; everything else by
 * the cluster, each time. A directory's attributes stand in its marker.
 */
#include "fuse/op/op.h"

#include "fuse/sys/caller.h"
#include "fuse/file/drafts.h"
#include "hard_links.h"
#include "lock_place.h"
#include "ops_file.h"

#include <errno.h>
#include <string.h>

enum {
    SETATTR_ATTEMPTS_MAX = 8, /* of a file that keeps changing; then whatever is there */
    CLAIMED_LOOK_US = 2000,
};

/* --- Attributes */

/* The kernel looks the name up again, once. Who is opening the file gets a node that nobody else has, so it can't fail a second time. */
static void refuse_name(struct op *op)
{
    bool is_opening = cache_is_enabled(op->mount->cache) && op->is_question &&
                      caller_gave(fuse_req_ctx(op->request)->pid) == CALLER_OPENS_NAME;
    if (is_opening) {
        repeat_open(op->request);
        op_free(op);
    } else {
        op_fail(op, ESTALE);
    }
}

static void getattr_directory(struct op *op, int error)
{
    struct resolve *found = &op->source;
    bool is_there = found->kind == RESOLVE_DIRECTORY || op->inode->is_virtual;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    if (!is_there && cache_is_granted(op->inode)) {
        refuse_name(op); /* the kernel came by what it was told of the name */
        return;
    }
    if (!is_there) {
        op_fail(op, ENOENT);
        return;
    }
    const struct cairn_meta *marker = found->has_marker ? &found->marker_meta : NULL;
    mount_note_fresh(op->inode, marker, FRESH_LONG_US);
    op_reply_attr(op, op->inode, marker);
}

/* A file that somebody here has open has lost its name. The kernel may still find it by what it was told of the name, and is to look that up again (ESTALE); who has the
 * file open is told of it as it was. The kernel doesn't say which of the two it is. Who comes back has found it without a name, through /proc. */
static void unless_by_name(struct op *op, op_step step)
{
    enum { BUSY_LOOK_US = 300 };
    pid_t caller = fuse_req_ctx(op->request)->pid;
    bool may_be = cache_is_enabled(op->mount->cache) && op->file.fh == 0 && !op->inode->is_apart &&
                  op->inode->refused_for != caller;
    enum caller_gave gave = may_be ? caller_gave(caller) : CALLER_GAVE_DESCRIPTOR;
    if (gave == CALLER_IS_BUSY) {
        op_sleep(op, BUSY_LOOK_US, step);
    } else if (gave != CALLER_GAVE_DESCRIPTOR) {
        op->inode->refused_for = caller;
        refuse_name(op);
    } else {
        struct cairn_meta meta = mount_data_meta(op->data);
        op_reply_attr(op, op->inode, &meta);
    }
}

static void getattr_nameless(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
    } else {
        unless_by_name(op, getattr_nameless);
    }
}

/* Readers keep what they opened; grown by appending, it is the same file. */
static void getattr_followed(struct op *op, int error)
{
    bool is_nameless = error == ESTALE || (error == 0 && op->inode->is_detached);
    if (is_nameless) {
        getattr_nameless(op, 0);
    } else if (error != 0) {
        op_fail(op, error);
    } else {
        struct cairn_meta meta = mount_data_meta(op->data);
        op_reply_attr(op, op->inode, &meta);
    }
}

static void getattr_file(struct op *op, struct cairn_result *result)
{
    struct inode *inode = op->inode;
    struct data *data = drafts_or_data(op);
    bool is_gone = result->status == CAIRN_NOT_FOUND;
    if (result->status == 0 && data != NULL && lock_place_part(op->mount, inode, &result->meta)) {
        op->data = op->data != NULL ? op->data : data_ref(data);
        getattr_nameless(op, 0);
        return;
    }
    if ((result->status == 0 || is_gone) &&
        data_must_follow(data, is_gone ? 0 : result->meta.version)) {
        op->data = op->data != NULL ? op->data : data_ref(data);
        op_refresh(op, data, getattr_followed);
        return;
    }
    if (is_gone && data != NULL && data->is_loaded && data->readers > 0) {
        /* Others here may write to it. Readers go on with what they have. */
        op->data = op->data != NULL ? op->data : data_ref(data);
        getattr_nameless(op, 0);
        return;
    }
    if (is_gone && data == NULL && cache_is_granted(inode)) {
        refuse_name(op);
        return;
    }
    if (is_gone && !data_is_changed(data) && inode->has_meta) {
        /* Deleted between a lookup and this question; who creates files goes on and does. */
        op_reply_attr(op, inode, &inode->meta);
        return;
    }
    if (result->status != 0 && !(is_gone && data_is_changed(data))) {
        op_fail(op, data_errno(result->status));
        return;
    }
    if (data == NULL && meta_type(&result->meta) != inode->type) {
        refuse_name(op); /* replaced since the lookup */
        return;
    }
    struct cairn_meta meta = result->meta;
    if (data_is_changed(data)) {
        if (!data->has_meta && !is_gone) {
            data->meta = meta;
            data->has_meta = true;
        }
        meta = mount_data_meta(data);
    } else if (data != NULL) {
        data_note_version(data, meta.version);
    }
    op_reply_attr(op, inode, &meta);
}

/* A draft that was just begun. The kernel's size of the file stays that of the value which others are
 * reading: a moment of size 0 would be the end for them. */
static void reply_begun(struct op *op, const struct data *draft)
{
    const struct inode *inode = op->inode;
    struct cairn_meta meta = mount_data_meta(draft);
    if (inode->data != NULL && inode->data->is_loaded) {
        meta.size = inode->data->size;
    } else if (inode->has_meta) {
        meta.size = inode->meta.size;
    }
    op_reply_attr(op, op->inode, &meta);
}

/* Most programs ask for attributes right behind the open, and not for the size. One that opens its own output for reading,
 * as `cat a b >a`, does. */
static bool is_begun(const struct data *data)
{
    return data->is_draft && data->size == 0 && data->readers == 0 &&
           data->changed_us + FRESH_SHORT_US > clock_wall_us(mount_of_pool(data->pool));
}

/* Answers from open data where it knows better than the cluster. is_seek: who asks goes to the end of the file
 * and is to find it. */
static bool getattr_local(struct op *op, bool is_seek)
{
    struct data *data = drafts_or_data(op);
    bool is_nameless = data != NULL && op->inode->is_detached && data->is_loaded;
    if (is_nameless && op->is_question && cache_is_enabled(op->mount->cache)) {
        op->data = op->data != NULL ? op->data : data_ref(data);
        getattr_nameless(op, 0);
        return true;
    }
    if ((is_nameless || data_is_changed(data)) &&
        (data->has_meta || data->is_created || data->is_local)) {
        if (is_begun(data) && !is_seek) {
            reply_begun(op, data);
            return true;
        }
        struct cairn_meta meta = mount_data_meta(data);
        op_reply_attr(op, op->inode, &meta);
        return true;
    }
    if (data == NULL && op->inode->is_detached && !op->inode->is_apart) {
        /* Its name went between a lookup and this question. */
        if (op->inode->has_meta && !cache_is_granted(op->inode)) {
            op_reply_attr(op, op->inode, &op->inode->meta);
            return true;
        }
        refuse_name(op);
        return true;
    }
    return false;
}

/* Through names to what they stand for. */
static void getattr_by_key(struct op *op)
{
    struct cairn_request ask = {
        .verb = CAIRN_GET_META,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
    };
    op_request(op, &ask, getattr_file);
}

/* The kernel hasn't looked the name up again, so this has to find out as much. */
static void getattr_resolved(struct op *op, int error)
{
    const struct resolve *found = &op->source;
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    if (found->kind == RESOLVE_FILE && meta_is_name(&found->value_meta)) {
        getattr_by_key(op); /* another host has just given it a second name */
        return;
    }
    struct cairn_result result = { .meta = found->value_meta };
    result.status = found->kind == RESOLVE_FILE ? 0 : CAIRN_NOT_FOUND;
    getattr_file(op, &result);
}

static void getattr_ask(struct op *op)
{
    const struct mapping_target *target = &op->source.target;
    if (!op->inode->is_directory &&
        (cache_is_granted(op->inode) || cache_record(op->mount->cache, target->key, target->key_size))) {
        op_resolve(op, &op->source, getattr_resolved);
        return;
    }
    if (op->inode->is_directory) {
        op->source.expects_directory = true;
        op_resolve(op, &op->source, getattr_directory);
        return;
    }
    if (inode_is_content(op->inode)) {
        op_ask_content(op, op->inode->path, false, getattr_file);
        return;
    }
    getattr_by_key(op);
}

void ops_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = op_new(request);
    op->is_question = true;
    op->inode = inode_ref(inode);
    op->file.fh = file != NULL ? file->fh : 0;
    if (inode->is_detached && data_is_held(inode->data)) {
        /* Another client renamed it, and may go on writing to it: only its data knows the new name. */
        op->data = data_ref(inode->data);
        op_refresh(op, op->data, getattr_followed);
        return;
    }
    /* The kernel names an open file when it needs its size itself, not for fstat. */
    bool is_seek = file != NULL;
    if (getattr_local(op, is_seek)) {
        return;
    }
    const struct data *data = drafts_or_data(op);
    pid_t caller = fuse_req_ctx(request)->pid;
    /* Who has read a file and asks for its size wants to know whether it has grown since. */
    bool is_for_him = inode->is_directory ||
                      (inode->fresh_for == caller && (is_seek || !inode->is_fresh_by_read));
    bool may_answer = !cache_is_enabled(op->mount->cache);
    if (is_for_him && mount_is_fresh(inode) && may_answer &&
        !(data_is_changed(data) && (is_seek || data->readers > 0))) {
        if (cache_is_enabled(op->mount->cache)) {
            inode->fresh_for = -1; /* once: where names are kept nothing is to be a moment old */
        }
        op_reply_attr(op, inode, mount_fresh_meta(inode));
        return;
    }
    if (op_inode_target(op)) {
        getattr_ask(op);
    }
}

/* --- Setting attributes */

static void setattr_reply(struct op *op)
{
    op->inode->fresh_until_us = 0;
    if (!getattr_local(op, false)) {
        getattr_ask(op);
    }
}

static void setattr_look(struct op *op, int error);
static void setattr_directory(struct op *op, int error);

/* What the record is going to say, if it still is this one. */
static void setattr_foresee(struct op *op, const struct cairn_meta *meta,
                            const struct cairn_attributes *set)
{
    struct cairn_attributes *stored = &op->stored.attributes;
    op->stored = *meta;
    if (!(stored->mask & CAIRN_ATTR_MTIME)) {
        stored->mask |= CAIRN_ATTR_MTIME;
        stored->mtime_us = meta->time_us;
    }
    data_merge_attributes(stored, set);
}

/* So it needn't be asked for. */
static void setattr_reply_foreseen(struct op *op, const struct cairn_meta *written)
{
    struct cairn_meta *meta = &op->stored;
    meta->version = written->version;
    meta->time_us = written->time_us;
    if (op->inode->is_directory) {
        mount_note_fresh(op->inode, meta, FRESH_LONG_US);
    } else {
        mount_note_asked(op, op->inode, meta);
    }
    op_reply_attr(op, op->inode, meta);
}

static void setattr_done(struct op *op, struct cairn_result *result)
{
    if (result->status == CAIRN_CONDITION_FAILED && op->has_condition && op->inode->is_directory) {
        op->attempts++;
        op_resolve(op, &op->source, setattr_directory);
    } else if (result->status == CAIRN_CONDITION_FAILED && op->has_condition) {
        setattr_look(op, 0);
    } else if (result->status != 0) {
        op_fail(op, result->status == CAIRN_EXISTS ? EPERM : data_errno(result->status));
    } else if (op->has_condition && op->inode->data == NULL) {
        setattr_reply_foreseen(op, &result->meta);
    } else {
        setattr_reply(op);
    }
}

/* What was stored is known, unless another client's change was met. */
static void setattr_committed(struct op *op, int error)
{
    struct data *data = op->data;
    if (error != 0) {
        op_fail(op, error);
    } else if (data_is_ready(data) && data->has_meta && data->state == DATA_IDLE &&
               !op->inode->is_detached) {
        struct cairn_meta meta = mount_data_meta(data);
        mount_note_fresh(op->inode, &meta, FRESH_SHORT_US);
        op_reply_attr(op, op->inode, &meta);
    } else {
        setattr_reply(op);
    }
}

/* The top of the whole keyspace has no key: what is set holds for this mount, as on a tmpfs. */
static void setattr_top(struct op *op)
{
    struct cairn_meta *top = &op->mount->top;
    if (op->attributes.mask & CAIRN_ATTR_MTIME) {
        folder_time_forget(op->mount, "", 0);
    } else if (top->attributes.mask == 0) {
        top->attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MTIME,
                                                     .mtime_us = op->mount->started_us };
    }
    data_merge_attributes(&top->attributes, &op->attributes);
    top->time_us = clock_wall_us(op->mount);
    if (op->attributes.mask & CAIRN_ATTR_MTIME && op->attributes.mtime_us == 0) {
        top->attributes.mtime_us = top->time_us;
    }
    op_reply_attr(op, op->inode, NULL);
}

/* A directory's attributes stand in its marker, which is made if there is none. Without a key to
 * hold them (a piece, a foreign key in the marker's place) they can't be set: EPERM. */
static void setattr_directory(struct op *op, int error)
{
    struct resolve *found = &op->source;
    struct mapping_target target = found->target;
    size_t key_size = mapping_directory_prefix(&target);
    if (error != 0 || found->kind != RESOLVE_DIRECTORY) {
        op_fail(op, error != 0 ? error : ENOENT);
        return;
    }
    if (key_size == 0) {
        setattr_top(op);
        return;
    }
    if (key_size > CAIRN_KEY_BYTES_MAX || target.kind == MAPPING_PIECE) {
        op_fail(op, EPERM);
        return;
    }
    op->has_condition = found->has_marker && op->attempts < SETATTR_ATTEMPTS_MAX;
    struct cairn_request set = {
        .verb = found->has_marker ? CAIRN_SETATTR : CAIRN_PUT,
        .key = target.key,
        .key_size = key_size,
        .condition = op->has_condition   ? CAIRN_IF_VERSION
                     : found->has_marker ? CAIRN_IF_PRESENT
                                         : CAIRN_IF_ABSENT,
        .version = op->has_condition ? found->marker_meta.version : 0,
        .attributes = op->attributes,
    };
    if (found->has_marker) {
        setattr_keep_time(&set.attributes, &found->marker_meta);
    }
    if (op->attributes.mask & CAIRN_ATTR_MTIME) {
        folder_time_forget(op->mount, found->path.text, found->path.size);
    }
    set.attributes.mask |= CAIRN_ATTR_FLAGS;
    set.attributes.flags =
        CAIRN_FLAG_DIRECTORY | (found->has_marker ? xattr_id(&found->marker_meta) : 0);
    setattr_foresee(op, &found->marker_meta, &set.attributes);
    op_request(op, &set, setattr_done);
}

/* The kernel has just asked for the folder's attributes; if they have changed since, the cluster says so. */
static void setattr_begin_directory(struct op *op)
{
    struct resolve *found = &op->source;
    const struct inode *inode = op->inode;
    const struct cairn_meta *meta = mount_is_fresh(inode) ? mount_fresh_meta(inode) : NULL;
    if (meta != NULL && key_is_marker(meta) && !inode->is_detached &&
        found->target.kind == MAPPING_PLAIN) {
        found->kind = RESOLVE_DIRECTORY;
        found->has_marker = true;
        found->marker_meta = *meta;
        setattr_directory(op, 0);
    } else {
        op_resolve(op, found, setattr_directory);
    }
}

/* To what stands there, which is version `version`, or to any (0). */
static void setattr_send(struct op *op, const struct cairn_attributes *attributes, uint64_t version)
{
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .condition = version != 0 ? CAIRN_IF_VERSION : CAIRN_IF_PRESENT,
        .version = version,
        .attributes = *attributes,
    };
    op->has_condition = version != 0;
    op_request(op, &set, setattr_done);
}

/* Who sets a time must not take away the mark of a client that is moving the file. The cluster keeps other
 * times by itself. */
static void setattr_known(struct op *op, const struct cairn_meta *meta)
{
    struct cairn_attributes attributes = op->attributes;
    setattr_keep_time(&attributes, meta);
    setattr_foresee(op, meta, &attributes);
    setattr_send(op, &attributes, op->attempts < SETATTR_ATTEMPTS_MAX ? meta->version : 0);
}

static void setattr_seen(struct op *op, struct cairn_result *result)
{
    uint64_t now_us = clock_now_us();
    op->seen_us = op->seen_version == result->meta.version ? op->seen_us : now_us;
    op->seen_version = result->meta.version;
    if (result->status != 0) {
        op_fail(op, data_errno(result->status));
    } else if (meta_is_claimed(&result->meta) && now_us < op->seen_us + CLAIM_US) {
        op_sleep(op, CLAIMED_LOOK_US, setattr_look);
    } else {
        op->attempts++;
        setattr_known(op, &result->meta);
    }
}

static void setattr_look(struct op *op, int error)
{
    struct cairn_request ask = {
        .verb = CAIRN_GET_META,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
    };
    if (error != 0) {
        op_fail(op, error);
    } else {
        op_request(op, &ask, setattr_seen);
    }
}

/* He who has just made the file, for one winner, has it open and goes on to write to it: then both are one put. */
static bool is_being_made(const struct op *op, const struct data *data)
{
    const struct description *at = op->mount->opened;
    pid_t caller = fuse_req_ctx(op->request)->pid;
    while (at != NULL && !(at->data == data && at->can_write && at->opener == caller)) {
        at = at->next;
    }
    return data->is_unwritten && at != NULL;
}

static void setattr_file(struct op *op)
{
    struct data *data = drafts_or_data(op);
    const struct cairn_meta *meta = mount_fresh_meta(op->inode);
    bool sets_time = op->attributes.mask & CAIRN_ATTR_MTIME;
    struct cairn_attributes attributes = op->attributes;
    if (data != NULL && (data->is_loaded || data_is_changed(data))) {
        bool was_dirty = data_is_dirty(data);
        if (!was_dirty && data->has_meta) {
            setattr_keep_time(&attributes, &data->meta);
        }
        data_set_attributes(data, &attributes);
        if (was_dirty || data->is_local) {
            setattr_reply(op);
            return;
        }
        if (is_being_made(op, data)) {
            mount_note_written(op->mount, data); /* he may be long about it */
            setattr_reply(op);
            return;
        }
        op->data = op->data != NULL ? op->data : data_ref(data);
        op_commit(op, data, setattr_committed);
        return;
    }
    if (meta != NULL && !meta_is_claimed(meta) && (sets_time || mount_is_fresh(op->inode))) {
        setattr_known(op, meta);
    } else if (sets_time) {
        setattr_look(op, 0);
    } else {
        setattr_send(op, &attributes, 0);
    }
}

/* The bytes have their new size. Without an open handle nobody else would commit them. */
static void setattr_resized(struct op *op)
{
    if (op->attributes.mask != 0) {
        data_set_attributes(op->data, &op->attributes);
    }
    bool will_be_closed = op->file.fh != 0 && description_of(&op->file)->can_write;
    if (op->flags & FUSE_SET_ATTR_SIZE && !will_be_closed && !op->data->is_local) {
        op_commit(op, op->data, setattr_committed);
        return;
    }
    if (op->data->is_draft && op->size == 0) {
        reply_begun(op, op->data);
        return;
    }
    setattr_reply(op);
}

enum { LARGE_LOOK_US = 500 };

static void setattr_loaded(struct op *op, int error)
{
    if (error == 0) {
        error = data_truncate(op->data, op->size, clock_wall_us(op->mount));
    }
    if (error == EAGAIN) {
        op_sleep(op, LARGE_LOOK_US, setattr_loaded);
        return;
    }
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    setattr_resized(op);
}

static void setattr_size(struct op *op)
{
    bool is_opening = op->file.fh == 0;
    struct description *description =
        !is_opening ? description_of(&op->file)
                    : description_find_opened(op->mount, op->inode, fuse_req_ctx(op->request)->pid);
    op->file.fh = (uintptr_t)description;
    bool is_draft = is_opening && description != NULL && op->size == 0;
    if (is_draft && !op->inode->is_apart && description_has_pages(op->mount, op->inode)) {
        /* The kernel would cut what the others read to the size of what he is going to write: he gets a node of his own. */
        repeat_open(op->request);
        op_free(op);
        return;
    }
    if (description != NULL && op->size == 0) {
        description_replace(description, is_opening);
    }
    op->data = description != NULL ? data_ref(description->data)
                                   : data_open(&op->mount->pool, op->inode, op->source.target.key,
                                               op->source.target.key_size);
    if (op->size > 0) {
        op_load(op, op->data, setattr_loaded);
        return;
    }
    if (description == NULL) {
        data_replace(op->data, clock_wall_us(op->mount));
    }
    setattr_resized(op);
}

/* Times of access aren't stored: what somebody has set is shown as long as the kernel remembers the file. */
static void set_read_time(const struct op *op, struct inode *inode, const struct stat *stat, int to_set)
{
    int64_t us = (int64_t)stat->st_atim.tv_sec * 1000000 + stat->st_atim.tv_nsec / 1000;
    if (to_set & FUSE_SET_ATTR_ATIME_NOW) {
        inode->read_us = clock_wall_us(op->mount);
    } else if (to_set & FUSE_SET_ATTR_ATIME) {
        inode->read_us = us == 0 ? 1 : (uint64_t)us;
    }
}

static struct cairn_attributes attributes_of(const struct stat *stat, int to_set)
{
    struct cairn_attributes attributes = { 0 };
    if (to_set & FUSE_SET_ATTR_MODE) {
        attributes.mask |= CAIRN_ATTR_MODE;
        attributes.mode = stat->st_mode & 07777;
    }
    if (to_set & FUSE_SET_ATTR_UID) {
        attributes.mask |= CAIRN_ATTR_UID;
        attributes.uid = stat->st_uid;
    }
    if (to_set & FUSE_SET_ATTR_GID) {
        attributes.mask |= CAIRN_ATTR_GID;
        attributes.gid = stat->st_gid;
    }
    if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW)) {
        /* 0 stands for "when the record changed", which is now, by the cluster's clock. 1970 itself
         * is shown a microsecond late; what was before is a negative number. */
        int64_t us = (int64_t)stat->st_mtim.tv_sec * 1000000 + stat->st_mtim.tv_nsec / 1000;
        attributes.mask |= CAIRN_ATTR_MTIME;
        attributes.mtime_us = to_set & FUSE_SET_ATTR_MTIME_NOW ? 0 : us == 0 ? 1 : (uint64_t)us;
    }
    return attributes;
}

void ops_setattr(fuse_req_t request, fuse_ino_t number, struct stat *stat, int to_set,
                 struct fuse_file_info *file)
{
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    set_read_time(op, inode, stat, to_set);
    op->attributes = attributes_of(stat, to_set);
    op->attributes.mode |= to_set & FUSE_SET_ATTR_MODE ? inode->type : 0;
    op->flags = (unsigned)to_set;
    op->size = (size_t)stat->st_size;
    if (file != NULL) {
        op->file = *file;
    }
    if (!op_inode_target(op)) {
        return;
    }
    if (to_set & FUSE_SET_ATTR_SIZE) {
        if (stat->st_size < 0 || (uint64_t)stat->st_size > data_bytes_max(op->mount->cairn)) {
            op_fail(op, EFBIG);
            return;
        }
        setattr_size(op);
    } else if (op->attributes.mask == 0) {
        setattr_reply(op);
    } else if (inode->is_directory) {
        setattr_begin_directory(op);
    } else {
        setattr_file(op);
    }
}
