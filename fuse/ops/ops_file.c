/* The kernel's operations on open files: open, create, read, write. What is written gets stored by
 * ops_close.c.
 *
 * open    The value is read, or found to be still the newest. Where others have the file open for
 *         reading, the lookup just before has found that out, and all share a version. O_TRUNC comes as
 *         a truncation right behind the open (drafts.c).
 *         Where all who have the file open only read it, and the cluster says when it changes (kept.c), reads go through the kernel's pages, and those that
 *         are there from before stay: each open says whether they are of the version that is opened. So nobody has to drop them in time.
 * create  With O_EXCL the empty value is stored at once, if absent: that is what makes lock files
 *         work. Without, nothing is stored yet, so that nobody sees an empty file where a full one is
 *         meant; until then the file exists in this mount only.
 */
#include "ops_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "fuse/file/drafts.h"

enum {
    LARGE_LOOK_US = 500
}; /* how often it is asked whether a piece of a large file has come, or gone */

/* --- Open */

/* By a handle that can do nothing else. */
static bool is_being_written(const struct mount *mount, const struct inode *inode)
{
    const struct description *at = mount->opened;
    while (at != NULL && (at->data->inode != inode || at->can_read)) {
        at = at->next;
    }
    return at != NULL;
}

bool description_has_pages(const struct mount *mount, const struct inode *inode)
{
    const struct description *at = mount->opened;
    while (at != NULL && (at->data->inode != inode || !at->has_pages)) {
        at = at->next;
    }
    return at != NULL;
}

/* True: what is open, or was closed lately, is known to be the newest. */
static bool is_newest(struct mount *mount, struct data *data)
{
    const struct cairn_meta *now = cache_record(mount->cache, data->key, data->key_size);
    if (now != NULL && (now->attributes.form == CAIRN_NAME || meta_type(now) != 0)) {
        return false;
    }
    const void *bytes = now != NULL && !data->is_loaded
                            ? cache_value(mount->cache, data->key, data->key_size, now->version)
                            : NULL;
    uint8_t *copy = bytes != NULL ? malloc(now->size + 1) : NULL;
    if (copy != NULL && !data_restore(data, now, memcpy(copy, bytes, now->size), now->size)) {
        free(copy);
    }
    return now != NULL && data_is_ready(data) && data->base_version == now->version;
}

/* Everybody who has the node open only reads it, and the same bytes. */
static bool is_only_read(const struct mount *mount, const struct data *data)
{
    const struct description *at = mount->opened;
    while (at != NULL && (at->data->inode != data->inode || (at->data == data && !at->can_write))) {
        at = at->next;
    }
    return at == NULL;
}

/* The kernel's pages of the node can serve him: they, and its size of the file, are of one version, which is his. */
static bool may_have_pages(struct mount *mount, struct data *data, int flags)
{
    return cache_is_enabled(mount->cache) && (flags & O_ACCMODE) == O_RDONLY && !data->inode->is_detached &&
           data->inode->data == data && data->content == NULL && data->has_meta &&
           data->base_version > DATA_NO_VERSION && !data_is_changed(data) &&
           data->state == DATA_IDLE && is_newest(mount, data) && is_only_read(mount, data);
}

/* Makes the description; it takes over the operation's reference to the data. */
static void describe(struct op *op)
{
    bool has_pages = op->has_pages && op->data->base_version == op->version &&
                     may_have_pages(op->mount, op->data, op->file.flags);
    struct description *description =
        description_open(op->mount, op->data, &op->file, fuse_req_ctx(op->request)->pid);
    struct data *data = op->data;
    op->data = NULL;
    op->file.fh = (uintptr_t)description;
    op->file.keep_cache = has_pages;
    description->has_pages = has_pages;
    data->inode->pages_version = has_pages ? data->base_version : 0;
    /* The kernel's pages and its size of the file are one version's, and this may be another.
     * Kernels that can't map such files get pages wherever nobody is writing. */
    description->is_direct =
        !has_pages && (op->mount->maps_direct || description->is_append || !description->can_read ||
                       is_being_written(op->mount, op->inode));
    op->file.direct_io = description->is_direct;
    op->file.noflush = !description->can_write && !description->data->is_created;
}

static void open_answer(struct op *op, int error)
{
    describe(op);
    if (fuse_reply_open(op->request, &op->file) != 0) {
        description_close(description_of(&op->file));
    }
    op_free(op);
}

/* The first time that pages are to be of this version, those of another have to go. So has the kernel's size of the file, and it takes none from answers that are on
 * their way to others. The kernel drops pages by itself where an open doesn't keep them, but may come to that after the next one. */
static void open_reply(struct op *op)
{
    const struct inode *inode = op->data->inode;
    op->has_pages = may_have_pages(op->mount, op->data, op->file.flags);
    op->version = op->data->base_version;
    if (op->has_pages && inode->pages_version != op->version) {
        op_drop_pages(op, inode, open_answer);
    } else {
        open_answer(op, 0);
    }
}

static void open_refreshed(struct op *op, int error)
{
    bool has_moved = op->inode->is_detached && !op->inode->is_apart;
    if (error == 0 && (op->data->is_local || has_moved) && op->attempts == 0) {
        error = ESTALE; /* deleted meanwhile, perhaps before its bytes were read */
    }
    if (error != 0) {
        op->inode->fresh_until_us = 0;
        if (error == ESTALE && !op->inode->is_apart && op->attempts == 0) {
            repeat_open(op->request);
            op_free(op);
        } else {
            op_fail(op, error == ESTALE ? ENOENT : error);
        }
        return;
    }
    /* An older size would cut what is read now. */
    if (op->data->has_meta) {
        mount_note_asked(op, op->inode, &op->data->meta);
    } else {
        op->inode->fresh_until_us = 0;
    }
    open_reply(op);
}

void ops_open(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct mount *mount = mount_of(request);
    struct mapping_target target;
    struct inode *inode = mount_inode(request, number);
    if (inode == NULL) {
        return;
    }
    int status = mapping_path_to_key(&mount->mapping, inode->path, inode->path_size, &target);
    if (status != 0) {
        fuse_reply_err(request, -status);
        return;
    }
    /* Else bytes would be taken, and refused when the file is closed, where few programs look. */
    if ((file->flags & O_ACCMODE) != O_RDONLY &&
        !cairn_may_write(mount->cairn, target.key, target.key_size)) {
        fuse_reply_err(request, EACCES);
        return;
    }
    pid_t caller = fuse_req_ctx(request)->pid;
    /* Deleted or replaced, or about to be. */
    bool is_gone =
        !inode->is_apart && (inode->is_detached || (inode->data != NULL && inode->data->is_local));
    bool is_repeated =
        repeat_is_due(mount, caller) || (is_gone && inode->refused_for == (int32_t)caller);
    if (is_gone && !is_repeated) {
        repeat_open(request);
        return;
    }
    repeat_is_done(mount, caller);
    drafts_set_apart(inode, caller);
    struct op *op = op_new(request);
    op->inode = inode_ref(inode);
    op->attempts = is_repeated;
    op->file = *file;
    struct data *draft = drafts_find(mount, inode, caller);
    op->data = draft != NULL ? data_ref(draft)
                             : data_open(&mount->pool, inode, target.key, target.key_size);
    /* Who only writes mostly truncates next, which takes no value; else the first write reads it. */
    bool is_only_written = (file->flags & O_ACCMODE) == O_WRONLY && !(file->flags & O_APPEND);
    /* Where names aren't kept the lookup just before has found out whether readers have the newest. */
    bool is_looked_up = !cache_is_enabled(mount->cache) && data_is_held(op->data) && data_is_ready(op->data);
    if (draft != NULL || is_only_written || is_looked_up || is_newest(mount, op->data)) {
        open_reply(op);
    } else {
        op_refresh(op, op->data, open_refreshed);
    }
}

/* --- Create */

/* Opens the data of a new file. Who has an older one of that name open keeps it: it was deleted by
 * another client. */
static struct inode *create_inode(struct op *op)
{
    const struct mapping_path *path = &op->source.path;
    struct inode *older = inode_find_path(&op->mount->inodes, path->text, path->size, false);
    if (older != NULL && older->data != NULL && mount_created(op->mount, path) == NULL) {
        if (data_is_held(older->data)) {
            data_leave(older->data);
        } else {
            inode_detach(&op->mount->inodes, older);
        }
    }
    struct inode *inode = inode_of_type(&op->mount->inodes, path->text, path->size, 0);
    op->inode = inode_ref(inode);
    inode->fresh_until_us = 0;
    op->data =
        data_open(&op->mount->pool, inode, op->source.target.key, op->source.target.key_size);
    return inode;
}

static void create_reply(struct op *op, bool truncates)
{
    struct inode *inode = op->inode;
    struct cairn_meta meta = mount_data_meta(op->data);
    struct fuse_entry_param entry = { .ino = inode->number, .generation = 1 };
    mount_stat(op->mount, inode, &meta, &entry.attr);
    describe(op);
    if (truncates) {
        description_replace(description_of(&op->file), true);
    }
    inode->lookups++;
    if (fuse_reply_create(op->request, &entry, &op->file) != 0) {
        inode_forget(&op->mount->inodes, inode, 1);
        description_close(description_of(&op->file));
    }
    op_free(op);
}

static void exclusive_put(struct op *op, enum cairn_condition condition, uint64_t version);

/* In the place of a hidden marker ("a/", shown as "a/%E") a file can be created: the key loses its
 * flag. */
static void exclusive_marker(struct op *op, struct cairn_result *result)
{
    if (result->status == 0 && key_is_marker(&result->meta)) {
        op->attempts++;
        exclusive_put(op, CAIRN_IF_VERSION, result->meta.version);
        return;
    }
    op_fail(op, result->status == 0 ? EEXIST : data_errno(result->status));
}

/* Who can't write closes the file without a word to us. */
static bool hears_at_close(const struct op *op)
{
    return (op->flags & O_CREAT) && (op->file.flags & O_ACCMODE) != O_RDONLY;
}

static void exclusive_landed(struct op *op, int error)
{
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    struct inode *inode = create_inode(op);
    struct cairn_meta stored = op->stored;
    stored.size = 0;
    stored.attributes = op->attributes;
    data_take_created(op->data, &stored);
    struct cairn_meta meta = mount_data_meta(op->data);
    mount_note_asked(op, inode, &meta);
    if (hears_at_close(op)) {
        op_note_folder(op, op->data);
        data_look_behind(op->data, &stored);
    }
    if (op->flags & O_CREAT) {
        create_reply(op, false);
    } else {
        op_reply_entry(op, inode, &meta);
    }
}

static void exclusive_done(struct op *op, struct cairn_result *result)
{
    const struct mapping_target *target = &op->source.target;
    if (result->status == CAIRN_EXISTS && target->key[target->key_size - 1] == '/' &&
        op->attempts == 0) {
        struct cairn_request ask = {
            .verb = CAIRN_GET_META,
            .key = target->key,
            .key_size = target->key_size,
        };
        op_request(op, &ask, exclusive_marker);
        return;
    }
    if (result->status != 0) {
        op_fail(op, result->status == CAIRN_CONDITION_FAILED ? EEXIST : data_errno(result->status));
        return;
    }
    op->stored = result->meta;
    if (hears_at_close(op)) {
        exclusive_landed(op, 0);
    } else {
        op_landed(op, target->key_size, result->meta.version, exclusive_landed);
    }
}

static void exclusive_put(struct op *op, enum cairn_condition condition, uint64_t version)
{
    struct cairn_request put = {
        .verb = CAIRN_PUT,
        .key = op->source.target.key,
        .key_size = op->source.target.key_size,
        .condition = condition,
        .version = version,
        .attributes = op->attributes,
    };
    op_request(op, &put, exclusive_done);
}

bool create_prepare(struct op *op)
{
    const struct mapping_target *target = &op->source.target;
    if (target->kind != MAPPING_PLAIN || target->key_size == 0) {
        op_fail(op, EINVAL);
        return false;
    }
    if (!cairn_may_write(op->mount->cairn, target->key, target->key_size)) {
        op_fail(op, EACCES);
        return false;
    }
    op->attributes = mount_owner(op->request, op->mode);
    if (target->key[target->key_size - 1] == '/') {
        op->attributes.mask |= CAIRN_ATTR_FLAGS;
    }
    return true;
}

/* Another process on this host is creating the file, and the kernel has not seen it. */
static bool may_join(const struct op *op, const struct creator *creator, struct inode *created)
{
    struct cairn_meta meta = mount_data_meta(created->data);
    struct stat file;
    mount_stat(op->mount, created, &meta, &file);
    return creator_may_open(creator, &file);
}

static void create_entered(struct op *op, int error)
{
    if (!create_prepare(op)) {
        return;
    }
    struct inode *created = mount_created(op->mount, &op->source.path);
    if ((op->file.flags & O_EXCL) && created != NULL) {
        op_fail(op, EEXIST);
        return;
    }
    if (op->file.flags & O_EXCL) {
        exclusive_put(op, CAIRN_IF_ABSENT, 0);
        return;
    }
    const struct fuse_ctx *caller = fuse_req_ctx(op->request);
    struct creator creator = { caller->pid, caller->uid, caller->gid, op->file.flags, op->mode };
    if (created != NULL && !may_join(op, &creator, created)) {
        op_fail(op, EACCES);
        return;
    }
    create_inode(op);
    if (created == NULL) {
        op->data->creator = creator;
        data_create(op->data, &op->attributes, op->file.flags & O_TRUNC, clock_wall_us(op->mount));
        op->data->author = caller->pid;
        op_note_folder(op, op->data);
    }
    create_reply(op, created != NULL && (op->file.flags & O_TRUNC));
}

void ops_create(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode,
                struct fuse_file_info *file)
{
    struct op *op = op_new(request);
    op->file = *file;
    op->flags = O_CREAT;
    op->mode = mode;
    op_enter(op, &op->source, parent, name, create_entered);
}

static void mknod_entered(struct op *op, int error)
{
    if (create_prepare(op)) {
        exclusive_put(op, CAIRN_IF_ABSENT, 0);
    }
}

void ops_mknod(fuse_req_t request, fuse_ino_t parent, const char *name, mode_t mode, dev_t device)
{
    struct op *op = op_new(request);
    op->mode = mode;
    if (S_ISREG(mode)) {
        op_enter(op, &op->source, parent, name, mknod_entered);
    } else {
        special_make(op, parent, name, device);
    }
}

/* --- Read and write */

static void reply_bytes(fuse_req_t request, struct description *description, size_t size,
                        off_t offset)
{
    const struct data *data = description->data;
    size_t from = offset < 0 || (uint64_t)offset > data->size ? data->size : (size_t)offset;
    size_t count = data->size - from < size ? data->size - from : size;
    description->has_seen_end = count == 0;
    fuse_reply_buf(request, (const char *)data->bytes + from, count);
}

/* Of a large file: some of it may have to come first. */
static void read_large(struct op *op, int error)
{
    struct data *data = op->data;
    uint64_t offset = op->offset < 0 ? 0 : (uint64_t)op->offset;
    if (error == 0 && data->content == NULL) { /* it was replaced meanwhile */
        reply_bytes(op->request, description_of(&op->file), op->size, op->offset);
        op_free(op);
        return;
    }
    error = error != 0 ? error : data_read_large(data, offset, op->bytes, op->size, &op->done);
    if (error == EAGAIN) {
        op_sleep(op, LARGE_LOOK_US, read_large);
        return;
    }
    if (error != 0) {
        op_fail(op, error);
        return;
    }
    description_of(&op->file)->has_seen_end = op->done == 0;
    fuse_reply_buf(op->request, (const char *)op->bytes, op->done);
    op_free(op);
}

static void begin_read_large(struct op *op)
{
    op->done = 0;
    op->bytes = malloc(op->size + 1);
    if (op->bytes == NULL) {
        op_fail(op, ENOMEM);
    } else {
        read_large(op, 0);
    }
}

static void read_loaded(struct op *op, int error)
{
    /* It is gone, or another file's by now: who has it open goes on with what it had. */
    if (error != 0 && !(error == ESTALE && op->data->is_loaded)) {
        op_fail(op, error);
        return;
    }
    if (error == 0 && !data_is_changed(op->data)) {
        mount_note_asked(op, op->data->inode, &op->data->meta);
        op->data->inode->is_fresh_by_read = true;
    }
    if (op->data->content != NULL) {
        begin_read_large(op);
        return;
    }
    reply_bytes(op->request, description_of(&op->file), op->size, op->offset);
    op_free(op);
}

/* Who reads to the end wants to know whether it is still there. Who has been told so and reads again may
 * have heard from another host that there is more: what was known a moment ago is no answer then. */
static bool may_have_grown(struct mount *mount, const struct description *description, size_t size,
                           off_t offset)
{
    struct data *data = description->data;
    bool is_end = offset >= 0 && (uint64_t)offset + size > data->size;
    return is_end && !description->has_pages && !data_is_changed(data) &&
           (description->has_seen_end || !mount_is_fresh(data->inode)) && !is_newest(mount, data);
}

void ops_read(fuse_req_t request, fuse_ino_t number, size_t size, off_t offset,
              struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = description->data;
    if (lock_is_lost(mount_of(request), description)) {
        fuse_reply_err(request, EIO);
        return;
    }
    data->inode->is_fresh_by_read = true;
    bool is_ready = data_is_ready(data);
    bool is_at_end = is_ready && may_have_grown(mount_of(request), description, size, offset);
    if (is_ready && !is_at_end && data->content == NULL) {
        reply_bytes(request, description, size, offset);
        return;
    }
    struct op *op = op_new(request);
    op->data = data_ref(data);
    op->file = *file;
    op->size = size;
    op->offset = offset;
    if (is_at_end) {
        op_refresh(op, data, read_loaded);
    } else if (is_ready) {
        begin_read_large(op);
    } else {
        op_load(op, data, read_loaded);
    }
}

/* Writing takes the right to run as the file's owner from it, unless root writes. The kernel sees to
 * that for what goes through its pages. */
static void drop_privileges(struct data *data, uid_t writer)
{
    struct cairn_attributes now = mount_data_meta(data).attributes;
    uint32_t lost = S_ISUID | (now.mode & S_IXGRP ? S_ISGID : 0);
    if (writer != 0 && (now.mask & CAIRN_ATTR_MODE) && (now.mode & lost)) {
        now = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = now.mode & ~lost };
        data_set_attributes(data, &now);
    }
}

static int write_bytes(struct description *description, fuse_req_t request, const void *bytes,
                       size_t size, off_t offset)
{
    struct data *data = description->data;
    uint64_t now_us = clock_wall_us(mount_of(request));
    data->inode->fresh_until_us = 0;
    if (offset < 0 || lock_is_lost(mount_of(request), description)) {
        return offset < 0 ? EINVAL : EIO;
    }
    int error = description->is_append ? data_append(data, bytes, size, now_us)
                                       : data_write(data, (size_t)offset, bytes, size, now_us);
    if (error == 0) {
        description->is_used = true;
        description->position = (uint64_t)offset + size;
        if (description->is_direct) {
            drop_privileges(data, fuse_req_ctx(request)->uid);
        }
        mount_note_written(mount_of(request), data);
    }
    return error;
}

static void write_answer(struct op *op, int error)
{
    fuse_reply_write(op->request, op->size);
    op_free(op);
}

/* Who reads the file through pages may have read them again while this was written. */
static void write_stored(struct op *op, int error)
{
    const struct inode *inode = description_of(&op->file)->data->inode;
    if (error != 0) {
        op_fail(op, error);
    } else if (description_has_pages(op->mount, inode)) {
        op_drop_pages(op, inode, write_answer);
    } else {
        write_answer(op, 0);
    }
}

/* After O_SYNC the kernel asks for an fsync behind each write, but not where bytes bypass its pages.
 */
static bool must_store(const struct description *description, const struct fuse_file_info *file)
{
    return description->is_direct && (file->flags & (O_SYNC | O_DSYNC)) &&
           !description->data->is_local;
}

/* What write_bytes has made room for in a large file. */
static void write_large(struct op *op, int error)
{
    struct data *data = op->data;
    if (error == 0 && data->content != NULL) {
        error = data_write_large(data, (uint64_t)op->offset, op->bytes, op->size, &op->done);
    }
    if (error == EAGAIN) {
        op_sleep(op, LARGE_LOOK_US, write_large);
    } else if (error == 0 && must_store(description_of(&op->file), &op->file)) {
        op_commit(op, data, write_stored);
    } else {
        write_stored(op, error);
    }
}

static void write_loaded(struct op *op, int error)
{
    struct description *description = description_of(&op->file);
    uint64_t end = op->data->size;
    if (error == 0 && description->is_append) {
        data_expect_append(op->data);
    }
    if (error == 0) {
        error = write_bytes(description, op->request, op->bytes, op->size, op->offset);
    }
    if (error == 0 && op->data->content != NULL) {
        op->offset = description->is_append ? (off_t)end : op->offset;
        op->done = 0;
        write_large(op, 0);
        return;
    }
    if (error == 0 && must_store(description, &op->file)) {
        op_commit(op, op->data, write_stored);
        return;
    }
    write_stored(op, error);
}

void ops_write(fuse_req_t request, fuse_ino_t number, const char *bytes, size_t size, off_t offset,
               struct fuse_file_info *file)
{
    struct description *description = description_of(file);
    struct data *data = description->data;
    if (description->is_append) {
        data_expect_append(data);
    }
    /* What is appended finds its place when it is stored. */
    bool is_ready = data_is_ready(data) || (data->is_loaded && description->is_append);
    uint64_t end = (description->is_append || offset < 0 ? data->size : (uint64_t)offset) + size;
    if (is_ready && !must_store(description, file) && !data_is_large(data, end) &&
        !description_has_pages(mount_of(request), data->inode)) {
        int error = write_bytes(description, request, bytes, size, offset);
        if (error != 0) {
            fuse_reply_err(request, error);
        } else {
            fuse_reply_write(request, size);
        }
        return;
    }
    struct op *op = op_new(request);
    op->data = data_ref(data);
    op->file = *file;
    op->offset = offset;
    op->size = size;
    op->bytes = malloc(size + 1);
    if (op->bytes == NULL) {
        op_fail(op, ENOMEM);
        return;
    }
    memcpy(op->bytes, bytes, size);
    op_load(op, data, write_loaded);
}
