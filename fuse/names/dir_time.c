/* A directory's time is in its marker. No operation waits for it, and it is written at most once a
 * second, so a thousand new files cost one more write. Until then inode->modified_us is shown.
 *
 * The write is conditional on the marker's version. So it neither brings a removed directory back
 * nor undoes a time that was set meanwhile: tar and rsync fill a directory and then set its time.
 *
 * A late write leaves the ctime alone. Otherwise a program on another host, such as tar, would see
 * the directory change although nothing has happened to it since the program started.
 *
 * Other mounts write the time late, and other clients never do. So when a recall adds or removes a
 * name, inode->recalled_us is shown as the mtime until the marker gets another time. It is not
 * written, and leaves the ctime alone too.
 *
 * An implicit directory gets no marker for this, since other programs would not expect the key. */
#include "dir_time.h"

#include <stdlib.h>

#include "base/mem.h"
#include "name_cache.h"
#include "fuse/inode/known.h"
#include "fuse/inode/meta.h"

enum { GAP_US = 1000 * 1000, LATE_US = 50 * 1000, ATTEMPTS_MAX = 4 };

/* Exists from a write until a second has passed without another change. */
struct dir_time {
    struct list link; /* in mount->dir_times, ordered by due_us */
    struct mount *mount;
    struct inode *inode; /* a reference */
    uint64_t due_us;
    uint64_t began_us, previous_us; /* when the last two delayed writes began; or 0 */
    uid_t writer; /* who changed the entries last */
    struct label label; /* of all who have changed them since the last write; "" if they differ */
    bool is_pending, is_busy;
    unsigned attempts;
    uint64_t name_serial;   /* of the inode when the request was sent */
    uint64_t modified_us;   /* what is being written */
    struct cairn_meta sent; /* the record that results */
};

static void write_time(struct dir_time *self);

static void submit(struct dir_time *self, struct cairn_request *request, cairn_done done)
{
    struct mapping_target marker;
    if (inode_key(&self->mount->inodes, self->inode, &marker) == 0) {
        struct claim claim;
        request->claim = claim_make(&claim, self->mount, self->writer, &self->label);
        request->key = marker.key;
        request->key_size = marker.key_size;
        self->name_serial = self->inode->name_serial;
        self->is_busy = cache_submit(self->mount->cache, request, done, self, NULL) == 0;
    }
}

static void marker_read(void *arg, struct cairn_result *result)
{
    struct dir_time *self = arg;
    self->is_busy = false;
    op_queue_wake(&self->mount->dir_time_waiters);
    if (self->name_serial != self->inode->name_serial) {
        self->is_pending = true;
    } else if (result->status == 0 &&
               inode_is_file(&self->mount->inodes, self->inode, &result->meta)) {
        inode_note(self->inode, &result->meta);
        write_time(self);
    }
}

static void written(void *arg, struct cairn_result *result)
{
    struct dir_time *self = arg;
    struct inode *inode = self->inode;
    self->is_busy = false;
    op_queue_wake(&self->mount->dir_time_waiters);
    if (result->status == 0) {
        uint64_t modified_us = inode->modified_us != self->modified_us ? inode->modified_us : 0;
        self->sent.version = result->meta.version;
        self->sent.time_us = result->meta.time_us;
        if (inode->meta.version != 0) { /* else it was renamed meanwhile */
            inode_note(inode, &self->sent);
        }
        inode->modified_us = modified_us;
        if (inode->changed_us < self->sent.attributes.mtime_us) {
            inode->changed_us = self->sent.attributes.mtime_us;
        }
    } else if (result->status == CAIRN_CONDITION_FAILED || result->status == CAIRN_NOT_FOUND) {
        submit(self, &(struct cairn_request){ .verb = CAIRN_GET_META }, marker_read);
    }
}

static void write_time(struct dir_time *self)
{
    const struct inode *inode = self->inode;
    self->is_pending = false;
    if (inode->modified_us == 0 || inode_path_error(inode) != 0 ||
        ++self->attempts > ATTEMPTS_MAX) {
        return;
    }
    if (inode->is_moving || meta_asks_to_yield(&inode->meta, clock_wall_us(self->mount))) {
        self->is_pending = true;
        return;
    }
    if (inode->meta.version == 0) {
        submit(self, &(struct cairn_request){ .verb = CAIRN_GET_META }, marker_read);
        return;
    }
    uint64_t mtime_us = mount_mtime_us(self->mount, inode, &inode->meta);
    uint64_t ctime_us = meta_ctime_us(&inode->meta);
    bool is_late = clock_host_us() > inode->modified_us + LATE_US;
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .condition = CAIRN_IF_VERSION,
        .version = inode->meta.version,
        .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = mtime_us },
        .ctime_us = is_late || ctime_us > mtime_us ? ctime_us : mtime_us,
    };
    self->modified_us = inode->modified_us;
    self->sent = inode->meta;
    self->sent.id = inode->id;
    self->sent.ctime_us = set.ctime_us;
    data_merge_attributes(&self->sent.attributes, &set.attributes);
    submit(self, &set, written);
}

static void schedule(struct dir_time *self, uint64_t now_us)
{
    self->due_us = now_us + GAP_US;
    list_remove(&self->link);
    list_append(&self->mount->dir_times, &self->link);
    mount_tick_at(self->mount, self->due_us);
}

void dir_time_created(struct mount *mount, struct inode *directory)
{
    if (directory->dir_time == NULL) {
        struct dir_time *self = mem_zalloc(sizeof *self);
        self->mount = mount;
        self->inode = inode_ref(directory);
        directory->dir_time = self;
        schedule(self, clock_now_us());
    }
}

void dir_time_touch(struct mount *mount, struct inode *directory, uid_t writer,
                    const struct label *label)
{
    struct dir_time *self = directory->dir_time;
    directory->modified_us = clock_host_us();
    directory->recalled_us = 0;
    if (self != NULL) {
        /* Undoing one run must not set back a time that others have moved too. */
        bool is_shared =
            (self->is_pending || self->is_busy) && strcmp(self->label.text, label->text) != 0;
        self->label = is_shared ? (struct label){ "" } : *label;
        self->is_pending = true;
        self->writer = writer;
    } else if (directory->has_meta && key_is_marker(&directory->meta)) {
        dir_time_created(mount, directory);
        directory->dir_time->writer = writer;
        directory->dir_time->label = *label;
        write_time(directory->dir_time);
    }
}

static void write_pending(struct dir_time *self)
{
    if (self->is_pending && !self->is_busy) {
        self->attempts = 0;
        self->previous_us = self->began_us;
        self->began_us = clock_now_us();
        write_time(self);
    }
}

uint64_t dir_time_tick(struct mount *mount, uint64_t now_us)
{
    while (!list_is_empty(&mount->dir_times)) {
        struct dir_time *self = container_of(mount->dir_times.next, struct dir_time, link);
        if (self->due_us > now_us) {
            return self->due_us;
        }
        if (self->is_pending || self->is_busy) {
            write_pending(self);
            schedule(self, now_us);
        } else {
            list_remove(&self->link);
            self->inode->dir_time = NULL;
            inode_unref(&mount->inodes, self->inode);
            free(self);
        }
    }
    return UINT64_MAX;
}

bool dir_time_flush(struct mount *mount, uint64_t before_us)
{
    bool is_busy = false;
    LIST_FOR(link, &mount->dir_times)
    {
        struct dir_time *self = container_of(link, struct dir_time, link);
        if (self->began_us < before_us) {
            write_pending(self);
        }
        is_busy |= self->is_busy && self->previous_us < before_us;
    }
    return is_busy;
}
