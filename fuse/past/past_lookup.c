/* LOOKUP and GETATTR in the past, and MKDIR and RMDIR in `.cairn-snap`.
 *
 * A lookup makes a new inode, the child, and fills it in step by step. If the kernel still knows an
 * equal inode, the lookup reads nothing more, because the past does not change.
 *
 * The name of a point is resolved at every lookup, unless the caller has pinned it (past_pin.h),
 * and the kernel may not cache it. A point exists only if a rule or a snapshot covers the whole
 * directory at that time; otherwise the error is ENODATA. A directory that did not exist then is
 * empty. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/point.h"
#include "fuse/file/unlinks.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"
#include "fuse/names/dir_time.h"
#include "fuse/op/claim.h"
#include "fuse/op/errors.h"
#include "fuse/sys/caller.h"
#include "past.h"
#include "past_flush.h"
#include "past_handlers.h"
#include "past_names.h"
#include "past_pin.h"

struct past_lookup {
    struct past_loading loading;
    struct past_inode *child; /* not in the table */
    bool is_named;            /* the point is the name of a snapshot */
    bool checks_date;         /* the name of the version must have the record's date */
    struct past_flush flush;  /* MKDIR */
    char name[MAPPING_NAME_MAX + 1];
};

static struct past_lookup *lookup_of(struct op *op)
{
    return container_of(PAST_STATE(struct past_loading, op), struct past_lookup, loading);
}

static void lookup_finish(struct op *op)
{
    past_loading_fini(&lookup_of(op)->loading);
    past_inode_free(lookup_of(op)->child);
    past_flush_fini(&lookup_of(op)->flush);
}

/* Returns NULL after a reply. */
static struct op *lookup_start(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    size_t size = strlen(name);
    if (size > MAPPING_NAME_MAX) {
        fuse_reply_err(request, ENAMETOOLONG);
        return NULL;
    }
    struct past_lookup *self = past_op_start(request, parent, sizeof *self, lookup_finish);
    if (self == NULL) {
        return NULL;
    }
    memcpy(self->name, name, size + 1);
    return &self->loading.base.op;
}

static struct mapping_path path_of(const char *text, size_t size)
{
    struct mapping_path path;
    CHECK(size < sizeof path.text);
    path.size = size;
    memcpy(path.text, text, size);
    return path;
}

/* --- The reply */

static void lookup_reply(struct op *op)
{
    struct past_lookup *self = lookup_of(op);
    struct past_op *base = &self->loading.base;
    struct past_inode *inode = past_inode_keep(op->mount, self->child);
    self->child = NULL;
    bool is_in_tree = base->inode != NULL && base->inode->kind == PAST_DIRECTORY;
    struct fuse_entry_param entry = {
        .ino = inode->number,
        .generation = 1,
        .attr = inode->stat,
        .attr_timeout = inode->time != 0 ? PAST_ATTR_TIMEOUT_S : 0,
        .entry_timeout = is_in_tree ? op->mount->past->entry_timeout_s : 0,
    };
    for (size_t i = 0; i < inode->above_count; i++) {
        if (!past_op_may(base, inode->above[i], S_IXOTH)) { /* P2 of past_op.c */
            past_inode_forget(op->mount, entry.ino, 1);
            op_fail(op, EACCES);
            return;
        }
    }
    if (fuse_reply_entry(op->request, &entry) != 0) {
        past_inode_forget(op->mount, entry.ino, 1);
    }
    op_free(op);
}

/* Makes the child. Returns false after a reply, if the inode is known. */
static bool make_child(struct op *op, enum past_kind kind, uint64_t time,
                       const struct mapping_path *path)
{
    struct past_lookup *self = lookup_of(op);
    self->child = past_inode_new(op->mount, self->loading.base.inode, self->name, kind, time, path);
    const struct past_inode *known = past_inode_find(op->mount, self->child->number);
    if (known != NULL) {
        self->child->stat = known->stat;
        lookup_reply(op);
    }
    return known == NULL;
}

/* --- The directories above a point or a version */

/* A directory that the history or the user's grants do not cover has no known mode. */
static void above_read(struct op *op, struct cairn_result *results, size_t count)
{
    struct past_inode *child = lookup_of(op)->child;
    child->above = calloc(count, sizeof *child->above);
    CHECK(child->above != NULL);
    for (size_t i = 0; i < count; i++) {
        int status = results[i].status;
        if (status == 0 && key_is_marker(&results[i].meta)) {
            child->above[child->above_count++] = past_rights_of(op->mount, &results[i].meta, true);
        } else if (status != 0 && status != CAIRN_NOT_FOUND && status != CAIRN_NO_HISTORY &&
                   status != CAIRN_DENIED) {
            op_fail(op, data_errno(status));
            return;
        }
    }
    lookup_reply(op);
}

static void read_above(struct op *op)
{
    struct past_lookup *self = lookup_of(op);
    struct mapping_target target;
    past_inode_key(op->mount, self->child, &target);
    struct cairn_request *reads = calloc(target.key_size + 1, sizeof *reads);
    CHECK(reads != NULL);
    size_t count = 0;
    for (size_t size = op->mount->mapping.prefix_size; size < target.key_size; size++) {
        if (size > 0 && target.key[size - 1] == '/') {
            reads[count++] = (struct cairn_request){ .verb = CAIRN_GET_META,
                                                     .key = target.key,
                                                     .key_size = size };
        }
    }
    if (count > 0) {
        past_op_read(&self->loading.base, self->child->snapshot, reads, count, above_read);
    } else {
        lookup_reply(op);
    }
    free(reads);
}

/* --- Files and directories at a commit time */

static bool is_version(const struct past_lookup *self)
{
    return self->loading.base.inode->kind == PAST_VERSIONS;
}

static void file_found(struct op *op, const struct cairn_meta *meta, uint64_t device,
                       uint64_t link_count)
{
    struct past_lookup *self = lookup_of(op);
    struct stat *stat = &self->child->stat;
    past_inode_describe(op->mount, self->child, meta);
    stat->st_rdev = S_ISCHR(stat->st_mode) || S_ISBLK(stat->st_mode) ? device : 0;
    if (!is_version(self)) {
        stat->st_nlink = link_count > 0 ? link_count : 1;
        lookup_reply(op);
    } else if (self->checks_date && !past_version_has_date(self->name, meta->time_us)) {
        op_fail(op, ENOENT);
    } else {
        read_above(op);
    }
}

static void linked_read(struct op *op, struct cairn_result *results, size_t count)
{
    const struct cairn_result *file = &results[0], *links = &results[1];
    int status =
        file->status != 0 || links->status == CAIRN_NOT_FOUND ? file->status : links->status;
    if (status != 0) {
        op_fail(op, data_errno(status));
    } else {
        file_found(op, &file->meta, meta_device(file->value, file->value_size),
                   cairn_link_count(links));
    }
}

static void read_linked(struct op *op, const struct cairn_meta *link)
{
    struct past_lookup *self = lookup_of(op);
    struct past_inode *child = self->child;
    char keys[2][CAIRN_CONTENT_KEY_BYTES];
    cairn_content_key(link, keys[0]);
    cairn_names_key(link, keys[1]);
    bool is_device = S_ISCHR(name_type(link)) || S_ISBLK(name_type(link));
    struct cairn_request reads[] = {
        { .verb = is_device ? CAIRN_GET : CAIRN_GET_META,
          .key = keys[0],
          .key_size = strlen(keys[0]) },
        { .verb = CAIRN_GET, .key = keys[1], .key_size = strlen(keys[1]) },
    };
    child->stat.st_ino = past_shown_number(child->salt, child->path, child->path_size, link);
    past_op_read(&self->loading.base, child->snapshot, reads, 2, linked_read);
}

static void child_resolved(struct op *op, int error)
{
    struct past_lookup *self = lookup_of(op);
    const struct resolve *found = &self->loading.base.found;
    bool is_file = is_version(self) ? found->has_value : found->kind == RESOLVE_FILE;
    if (error != 0) {
        op_fail(op, error);
    } else if (is_file && meta_is_name(&found->value_meta)) {
        read_linked(op, &found->value_meta);
    } else if (is_file) {
        file_found(op, &found->value_meta, found->device, 1);
    } else if (found->kind == RESOLVE_DIRECTORY && !is_version(self)) {
        self->child->kind = PAST_DIRECTORY;
        past_inode_describe(op->mount, self->child, found->has_marker ? &found->marker_meta : NULL);
        lookup_reply(op);
    } else {
        op_fail(op, ENOENT);
    }
}

static void resolve_child(struct op *op, int error)
{
    const struct past_inode *child = lookup_of(op)->child;
    if (!op_failed(op, error)) {
        past_op_resolve(OP_STATE(struct past_op, op), child->path, child->path_size,
                        child->snapshot, child_resolved);
    }
}

static void find_child(struct op *op, uint64_t time, const struct mapping_path *path)
{
    if (make_child(op, PAST_FILE, time, path)) {
        past_op_confirm_point(OP_STATE(struct past_op, op), resolve_child);
    }
}

static void parent_checked(struct op *op, int error)
{
    struct past_lookup *self = lookup_of(op);
    const struct past_inode *parent = self->loading.base.inode;
    struct mapping_path path;
    if (error == 0) {
        error = -mapping_join(parent->path, parent->path_size, self->name, &path);
    }
    if (error != 0) {
        op_fail(op, error);
    } else {
        find_child(op, parent->time, &path);
    }
}

/* --- .cairn-snap/WHEN */

/* Describes a directory by the first key in it, which is its marker if it has one. */
static void describe_top(const struct mount *mount, struct past_inode *inode, size_t key_size,
                         const struct cairn_meta *first)
{
    struct mapping_target prefix;
    past_inode_key(mount, inode, &prefix);
    bool is_marker = first != NULL && key_size == prefix.key_size && key_is_marker(first);
    past_inode_describe(mount, inode, is_marker ? first : NULL);
    inode->was_absent = first == NULL;
}

static void top_probed(struct op *op, int error)
{
    struct past_lookup *self = lookup_of(op);
    const struct probe *probe = &self->loading.base.found.probe;
    if (error != 0) {
        /* A snapshot of another directory is not listed here. */
        op_fail(op, error == ENODATA && self->is_named ? ENOENT : error);
        return;
    }
    describe_top(op->mount, self->child, probe->entries[0].key_size,
                 probe->count > 0 ? &probe->entries[0].meta : NULL);
    read_above(op);
}

static void cancel_probe(struct op *op)
{
    probe_cancel(op->awaited);
}

/* The child is the directory, or with PAST_VERSIONS the subdirectory, at a commit time. */
static void find_top(struct op *op, uint64_t time)
{
    struct past_lookup *self = lookup_of(op);
    struct past_op *base = &self->loading.base;
    struct mapping_path path = path_of(base->inode->path, base->inode->path_size);
    struct mapping_target prefix;
    if (make_child(op, PAST_DIRECTORY, time, &path)) {
        struct probe *probe = &base->found.probe;
        past_inode_key(op->mount, self->child, &prefix);
        probe->snapshot = self->child->snapshot;
        op_wait(op, top_probed, OP_UNTIL_KILLED, cancel_probe, probe);
        probe_start(probe, op->mount->cairn, prefix.key, prefix.key_size, 1, op_wake, op);
    }
}

static void point_resolved(struct op *op, int status)
{
    struct past_lookup *self = lookup_of(op);
    struct past_op *base = &self->loading.base;
    /* Without a snapshot of that name, "yesterday" must not exist here, or mkdir could not create
     * one. */
    if (point_fallback(self->name) != NULL &&
        (status == 0 ? base->report->snapshot_count == 0 : status == CAIRN_NO_HISTORY)) {
        status = CAIRN_NOT_FOUND;
    }
    past_pin_note_resolved(op, past_salt(base->inode, self->name),
                           status == 0 ? base->report->time : 0);
    if (status != 0) {
        op_fail(op, status == CAIRN_USAGE ? ENOENT : data_errno(status));
        return;
    }
    struct mapping_path path = path_of(base->inode->path, base->inode->path_size);
    self->is_named = base->report->snapshot_count > 0;
    if (self->checks_date) {
        find_child(op, base->report->time, &path);
    } else {
        find_top(op, base->report->time);
    }
}

static void resolve_point(struct op *op, const char *point, op_step step)
{
    past_op_history(OP_STATE(struct past_op, op),
                    (struct cairn_history_request){ .verb = CAIRN_HISTORY_RESOLVE, .name = point },
                    step);
}

static bool is_reserved_name(const char *name)
{
    struct point point;
    return point_parse(name, &point) && point.kind != POINT_NAME;
}

/* The kernel answers the mkdir of a name that exists, such as "now", with EEXIST. Its caller would
 * then take a moving point for a snapshot. So the name is absent for mkdir, which past_mkdir refuses. */
static void resolve_unless_created(struct op *op, int error)
{
    const char *name = lookup_of(op)->name;
    if (op_failed(op, error)) {
        return;
    }
    enum caller_gave gave = is_reserved_name(name) ? caller_gave(op->thread) : CALLER_DOES_OTHER;
    if (gave == CALLER_IS_BUSY) {
        op_poll(op, resolve_unless_created);
    } else if (gave == CALLER_MAKES_DIRECTORY) {
        op_fail(op, ENOENT);
    } else {
        resolve_point(op, name, point_resolved);
    }
}

static void find_point(struct op *op)
{
    struct past_lookup *self = lookup_of(op);
    const struct past_inode *parent = self->loading.base.inode;
    struct mapping_path path = path_of(parent->path, parent->path_size);
    uint64_t time = past_pin_use(op, past_salt(parent, self->name), self->name);
    if (point_warning(self->name, cairn_local_zone) != NULL) {
        host_log_once(LOG_WARNING, "a name in .cairn-snap may not mean what its user thinks: M "
                                   "means minutes, and a date without an offset is in UTC");
    }
    /* A pin does not say whether the point exists in another directory. */
    if (time == 0 || make_child(op, PAST_DIRECTORY, time, &path)) {
        past_inode_free(self->child);
        self->child = NULL;
        resolve_unless_created(op, 0);
    }
}

/* --- .cairn-history/NAME and its versions */

static void versions_loaded(struct op *op, int error)
{
    struct past_lookup *self = lookup_of(op);
    struct stat *stat = &self->child->stat;
    if (error != 0 || self->loading.names.count == 0) {
        op_fail(op, error != 0 ? error : ENOENT);
        return;
    }
    ino_t shown_number = stat->st_ino;
    *stat = self->loading.base.inode->stat;
    stat->st_ino = shown_number;
    stat->st_mode = S_IFDIR | 0555;
    lookup_reply(op);
}

static void find_versions(struct op *op)
{
    struct past_lookup *self = lookup_of(op);
    const struct past_inode *parent = self->loading.base.inode;
    struct mapping_path path;
    struct mapping_target target;
    int status = mapping_join(parent->path, parent->path_size, self->name, &path);
    if (status == 0) {
        status = mapping_path_to_key(&op->mount->mapping, path.text, path.size, &target);
    }
    if (status != 0 || target.kind == MAPPING_PIECE || target.key_size == 0 ||
        target.key[target.key_size - 1] == '/') {
        op_fail(op, status != 0 ? -status : ENOENT);
    } else if (make_child(op, PAST_VERSIONS, 0, &path)) {
        past_names_load(&self->loading, self->child, true, versions_loaded);
    }
}

/* Returns what follows the word in a version of a subdirectory, or NULL for another name. */
static const char *directory_point(const struct past_lookup *self, const char *word)
{
    const char *point = past_version_point(self->name);
    struct mapping_target target;
    past_inode_key(self->loading.base.op.mount, self->loading.base.inode, &target);
    bool can_have_keys = target.kind == MAPPING_PLAIN && target.key_size < CAIRN_KEY_BYTES_MAX;
    return point != NULL && can_have_keys && strncmp(point, word, strlen(word)) == 0
               ? point + strlen(word)
               : NULL;
}

static void find_version(struct op *op)
{
    struct past_lookup *self = lookup_of(op);
    const struct past_inode *parent = self->loading.base.inode;
    const char *point = past_version_point(self->name);
    const char *before = directory_point(self, PAST_BEFORE);
    const char *snapshot = directory_point(self, PAST_SNAPSHOT);
    struct cairn_commit commit;
    if (point == NULL) {
        op_fail(op, ENOENT);
    } else if (before != NULL && cairn_commit_parse(before, &commit) && commit.time > 1) {
        find_top(op, commit.time - 1);
    } else if (snapshot != NULL && point_is_name(snapshot)) {
        resolve_point(op, snapshot, point_resolved);
    } else if (cairn_commit_parse(point, &commit) && commit.time != 0) {
        struct mapping_path path = path_of(parent->path, parent->path_size);
        find_child(op, commit.time, &path);
    } else {
        self->checks_date = true;
        resolve_point(op, point, point_resolved);
    }
}

/* --- The two reserved names, which have the present attributes of their directory */

static int describe_reserved(struct past_op *base, struct past_inode *inode, int error)
{
    const struct resolve *found = &base->found;
    if (error != 0 || found->kind != RESOLVE_DIRECTORY || found->target.kind == MAPPING_PIECE) {
        return error != 0 ? error : ENOENT;
    }
    past_inode_describe(base->op.mount, inode, found->has_marker ? &found->marker_meta : NULL);
    return 0;
}

static void reserved_resolved(struct op *op, int error)
{
    struct past_lookup *self = lookup_of(op);
    error = describe_reserved(&self->loading.base, self->child, error);
    if (error != 0) {
        op_fail(op, error);
    } else {
        lookup_reply(op);
    }
}

static void find_reserved(struct op *op, fuse_ino_t parent)
{
    struct past_lookup *self = lookup_of(op);
    const struct knode *knode = knode_find(op->mount, parent);
    const struct inode *directory = knode != NULL ? knode->inode : NULL;
    int error = directory != NULL ? inode_path_error(directory) : ESTALE;
    if (error != 0 || op->mount->past->settings.is_hidden) {
        op_fail(op, error != 0 ? error : ENOENT);
        return;
    }
    /* Renames can move a directory that another host has removed beyond the longest key. */
    if (directory->path_size >= MAPPING_PATH_MAX) {
        op_fail(op, ENAMETOOLONG);
        return;
    }
    struct mapping_path path = path_of(directory->path, directory->path_size);
    enum past_kind kind = strcmp(self->name, MAPPING_SNAPSHOTS) == 0 ? PAST_SNAPSHOTS : PAST_FILES;
    self->child = past_inode_new(op->mount, NULL, self->name, kind, 0, &path);
    self->child->parent_ino = directory->shown_number;
    past_op_resolve(&self->loading.base, path.text, path.size, NULL, reserved_resolved);
}

/* --- Requests */

void past_lookup(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct op *op = lookup_start(request, parent, name);
    if (op == NULL) {
        return;
    }
    struct past_op *base = OP_STATE(struct past_op, op);
    if (base->inode == NULL) {
        find_reserved(op, parent);
        return;
    }
    switch (base->inode->kind) {
    case PAST_SNAPSHOTS:
        find_point(op);
        break;
    case PAST_FILES:
        find_versions(op);
        break;
    case PAST_VERSIONS:
        find_version(op);
        break;
    case PAST_DIRECTORY:
        past_op_check_present(base, S_IXOTH, parent_checked);
        break;
    case PAST_FILE:
        op_fail(op, ENOTDIR);
        break;
    }
}

static void getattr_reply(struct op *op)
{
    const struct past_inode *inode = OP_STATE(struct past_op, op)->inode;
    fuse_reply_attr(op->request, &inode->stat, inode->time != 0 ? PAST_ATTR_TIMEOUT_S : 0);
    op_free(op);
}

/* If the directory has been renamed or removed, its past is still under this path. A process that
 * is inside it may stay, so the last attributes remain. */
static void getattr_resolved(struct op *op, int error)
{
    struct past_op *self = OP_STATE(struct past_op, op);
    error = describe_reserved(self, self->inode, error);
    if (error != 0 && error != ENOENT) {
        op_fail(op, error);
    } else {
        getattr_reply(op);
    }
}

void past_getattr(fuse_req_t request, fuse_ino_t number, struct fuse_file_info *file)
{
    struct past_op *self = past_op_start(request, number, sizeof *self, NULL);
    if (self == NULL) {
        return;
    }
    if (self->inode->kind == PAST_SNAPSHOTS || self->inode->kind == PAST_FILES) {
        past_op_resolve(self, self->inode->path, self->inode->path_size, NULL, getattr_resolved);
    } else {
        getattr_reply(&self->op);
    }
}

/* The kernel has checked the caller's write permission, by the mode of `.cairn-snap`. The cluster
 * records the claim of a creator, and refuses a remover who has another. Root and the user who
 * mounted remove without a claim, because they can use the mount's credentials anyway. */
static void change_snapshot(struct op *op, enum cairn_history_verb verb, op_step step)
{
    struct past_op *base = OP_STATE(struct past_op, op);
    struct mapping_target prefix;
    past_inode_key(op->mount, base->inode, &prefix);
    struct cairn_history_request change = { .verb = verb,
                                            .prefix = prefix.key,
                                            .prefix_size = prefix.key_size,
                                            .name = lookup_of(op)->name };
    struct mount *mount = op->mount;
    bool has_claim = verb == CAIRN_HISTORY_SNAPSHOT_CREATE ||
                     (op->uid != 0 && op->uid != mount->past->settings.owner);
    struct claim claim;
    claim_make(&claim, mount, op->uid, &(struct label){ "" });
    cairn_claim(mount->cairn, has_claim ? claim.text : NULL); /* the request has no such field */
    past_op_history(base, change, step);
    cairn_claim(mount->cairn, NULL);
}

static void snapshot_created(struct op *op, int status)
{
    op->mount->past->changed_us = clock_now_us();
    if (status != 0) {
        op_fail(op, status == CAIRN_SHARE ? EAGAIN : data_errno(status));
    } else {
        point_resolved(op, 0);
    }
}

/* The snapshot must have the directory times that this mount has shown, and no file that it has
 * removed. */
static void create_snapshot(struct op *op, int error)
{
    const struct past_inode *directory = OP_STATE(struct past_op, op)->inode;
    if (op_failed(op, error) ||
        op_await_unlinks_within(op, directory->path, directory->path_size, create_snapshot)) {
        return;
    }
    if (dir_time_flush(op->mount, op->started_us)) {
        op_queue_wait(op, &op->mount->dir_time_waiters, OP_UNTIL_KILLED, create_snapshot);
    } else {
        change_snapshot(op, CAIRN_HISTORY_SNAPSHOT_CREATE, snapshot_created);
    }
}

/* ESTALE means that another host's change has won, so those writes are no longer in the file. */
static void store_files(struct op *op, int error)
{
    if (error != 0 && error != ESTALE) {
        op_fail(op, error);
    } else if (!past_flush_next(&lookup_of(op)->flush, op, store_files)) {
        create_snapshot(op, 0);
    }
}

void past_mkdir(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    if (is_reserved_name(name)) {
        host_log(LOG_WARNING,
                 "cannot create a snapshot name=\"%s\" reason=\"the name is reserved, because it "
                 "means a point in time\" advice=\"choose another name, such as copy\"",
                 name);
        fuse_reply_err(request, ENOENT); /* after any other error, `mkdir -p` would succeed */
        return;
    }
    struct op *op = lookup_start(request, parent, name);
    if (op != NULL) {
        past_flush_init(&lookup_of(op)->flush, op->mount, OP_STATE(struct past_op, op)->inode);
        store_files(op, 0);
    }
}

static void snapshot_removed(struct op *op, int status)
{
    op->mount->past->changed_us = clock_now_us();
    op_fail(op, status == CAIRN_CONDITION_FAILED ? EPERM : data_errno(status));
}

/* Write permission on a directory must not remove a snapshot of a directory above it. */
static void rmdir_resolved(struct op *op, int status)
{
    const struct past_op *base = OP_STATE(struct past_op, op);
    const struct cairn_history_report *report = base->report;
    struct mapping_target prefix;
    past_inode_key(op->mount, base->inode, &prefix);
    if (status != 0) {
        op_fail(op, data_errno(status));
    } else if (report->snapshot_count == 0 ||
               !span_equal(span_of(report->snapshots[0].prefix, report->snapshots[0].prefix_size),
                           span_of(prefix.key, prefix.key_size))) {
        op_fail(op, EPERM);
    } else {
        change_snapshot(op, CAIRN_HISTORY_SNAPSHOT_REMOVE, snapshot_removed);
    }
}

void past_rmdir(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    struct op *op = lookup_start(request, parent, name);
    if (op != NULL) {
        resolve_point(op, lookup_of(op)->name, rmdir_resolved);
    }
}

/* --- -o at */

int past_mount_at(struct mount *mount, const char *point)
{
    struct cairn_history_request request = { .verb = CAIRN_HISTORY_RESOLVE, .name = point };
    struct cairn_history_report *report = NULL;
    int status = cairn_history_call(mount->cairn, &request, &report);
    if (status != 0) {
        return status;
    }
    struct past_inode *root = past_inode_new(mount, NULL, point, PAST_DIRECTORY, report->time,
                                             &(struct mapping_path){ 0 });
    free(report);
    struct cairn_scan_options options = { .prefix = mount->mapping.prefix,
                                          .prefix_size = mount->mapping.prefix_size,
                                          .limit = 1,
                                          .meta_only = true,
                                          .references = true,
                                          .consistency = CAIRN_SNAPSHOT,
                                          .snapshot = root->snapshot };
    struct cairn_scan *scan = NULL;
    struct cairn_entry first = { 0 };
    status = cairn_scan_open(mount->cairn, &options, &scan);
    if (status == 0) {
        status = cairn_scan_next(scan, &first);
        describe_top(mount, root, first.key_size, status == 1 ? &first.meta : NULL);
        cairn_scan_close(scan);
    }
    if (status < 0) {
        past_inode_free(root);
        return status;
    }
    root->number = INODE_ROOT;
    past_inode_keep(mount, root);
    mount->past->is_whole = true;
    return 0;
}
