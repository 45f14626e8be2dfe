/* Times of folders.
 *
 * A folder's time stands in its marker's record. It is written beside the operation that moved it:
 * nobody waits for it, and a folder is written at most once a second, so that a thousand new files
 * cost one write more and not a thousand. Until it is written, and a moment longer, this mount
 * shows what it knows itself.
 *
 * The write is conditional on the record just read, and that record has to be the one that this mount
 * knew when the name came or went, or one that another mount wrote for the same reason. So it never
 * undoes a time that was set meanwhile, here or on another host (tar, cp -a and rsync -a fill a folder
 * first and then set its time), and never brings a deleted folder back. Versions tell what was first:
 * clocks of hosts differ.
 *
 * Folders that exist only because keys lie below them have no record, and get none for this: a key
 * more among those of other programs would be a surprise. Their time is this mount's knowledge.
 */
#include "folder_time.h"

#include <stdlib.h>
#include <string.h>

#include "fuse/op/op.h"

enum {
    GAP_US = 1000 * 1000,
    WITHOUT_RECORD_US = 30 * 1000 * 1000, /* until it is looked for again */
    FOLDERS_MAX = 4096,                   /* remembered without need; more: forgotten */
    ATTEMPTS_MAX = 4,
    WRITTEN_LATE_US =
        5 * 1000 * 1000, /* a record's time this much before the record itself was set,
                                          not moved by a name */
    AHEAD_US =
        60 * 1000 * 1000, /* a record's time so far ahead was set, not made by another clock */
};

struct folder_time {
    struct mount *mount;
    struct folder_time *next;
    uint64_t moved_us;       /* wall clock; 0: nothing to show */
    struct cairn_meta known; /* the record before the last move; version 0: unknown */
    uint64_t changed_us;     /* the folder's ctime with the record that is being written */
    uint64_t due_us;         /* monotonic: not written before */
    bool is_pending;         /* moved since it was written */
    bool has_no_record;
    bool is_busy; /* a request is under way, which holds it */
    unsigned attempts;
    size_t key_size, path_size;
    uint8_t key[CAIRN_KEY_BYTES_MAX];
    char path[];
};

static struct folder_time **bucket_of(const struct mount *mount, const char *path, size_t size)
{
    uint32_t hash = 2166136261;
    for (size_t i = 0; i < size; i++) {
        hash = (hash ^ (uint8_t)path[i]) * 16777619;
    }
    return (struct folder_time **)&mount->folder_times
        .buckets[(hash ^ hash >> 16) % FOLDER_BUCKETS];
}

static struct folder_time *find(const struct mount *mount, const char *path, size_t size)
{
    struct folder_time *folder = *bucket_of(mount, path, size);
    while (folder != NULL && (folder->path_size != size || memcmp(folder->path, path, size) != 0)) {
        folder = folder->next;
    }
    return folder;
}

/* The key of the folder's marker; 0: there is none to write to. */
static size_t marker_key(const struct mount *mount, const char *path, size_t size, uint8_t *key)
{
    struct mapping_target target;
    if (mapping_path_to_key(&mount->mapping, path, size, &target) != 0 ||
        target.kind == MAPPING_PIECE || target.kind == MAPPING_VALUE) {
        return 0;
    }
    size_t key_size = mapping_directory_prefix(&target);
    if (key_size > CAIRN_KEY_BYTES_MAX) {
        return 0;
    }
    memcpy(key, target.key, key_size);
    return key_size;
}

static struct folder_time *make(struct mount *mount, const char *path, size_t size)
{
    struct folder_time **bucket = bucket_of(mount, path, size);
    struct folder_time *folder = calloc(1, sizeof *folder + size);
    if (folder == NULL) {
        abort();
    }
    folder->mount = mount;
    folder->path_size = size;
    memcpy(folder->path, path, size);
    folder->key_size = marker_key(mount, path, size, folder->key);
    folder->next = *bucket;
    *bucket = folder;
    mount->folder_times.count++;
    return folder;
}

/* The kernel has just asked for the folder's attributes. */
static void note_known(struct folder_time *folder)
{
    const struct inode *inode =
        inode_find_path(&folder->mount->inodes, folder->path, folder->path_size, true);
    const struct cairn_meta *meta = inode != NULL ? mount_fresh_meta(inode) : NULL;
    if (meta != NULL && meta->version > folder->known.version) {
        folder->known = *meta;
    }
}

void folder_time_move(struct mount *mount, const char *path, size_t path_size)
{
    struct folder_time *folder = find(mount, path, path_size);
    if (folder == NULL) {
        folder = make(mount, path, path_size);
    }
    folder->moved_us = clock_wall_us(mount);
    note_known(folder);
    if (folder->key_size > 0 && !folder->is_pending) {
        folder->is_pending = true;
        mount_tick_at(mount, folder->due_us);
    }
}

void folder_time_shift(struct mount *mount, int64_t by_us)
{
    for (size_t i = 0; i < FOLDER_BUCKETS && mount->folder_times.count > 0; i++) {
        for (struct folder_time *at = mount->folder_times.buckets[i]; at != NULL; at = at->next) {
            at->moved_us += at->moved_us != 0 && at->is_pending ? (uint64_t)by_us : 0;
        }
    }
}

/* The time after a change at moved_us: later than before even if another clock made that. */
static uint64_t later(uint64_t record_us, uint64_t moved_us)
{
    bool is_other_clock =
        (int64_t)record_us >= (int64_t)moved_us && record_us < moved_us + AHEAD_US;
    return is_other_clock ? record_us + 1 : moved_us;
}

static bool has_same_owner(const struct cairn_attributes *a, const struct cairn_attributes *b)
{
    return a->mode == b->mode && a->uid == b->uid && a->gid == b->gid;
}

/* Somebody gave the folder a time after the last name came or went. */
static bool was_set(const struct folder_time *folder, const struct cairn_meta *record)
{
    const struct cairn_meta *known = &folder->known;
    if (known->version == 0 || record->version <= known->version) {
        return false;
    }
    int64_t late_us = (int64_t)(record->time_us - meta_mtime_us(record));
    return meta_mtime_us(record) == meta_mtime_us(known)
               ? has_same_owner(&record->attributes, &known->attributes)
               : late_us > WRITTEN_LATE_US || late_us < -WRITTEN_LATE_US;
}

uint64_t folder_time_shown(const struct mount *mount, const char *path, size_t path_size,
                           const struct cairn_meta *record, uint64_t record_us)
{
    const struct folder_time *folder =
        mount->folder_times.count > 0 ? find(mount, path, path_size) : NULL;
    if (folder == NULL || folder->moved_us == 0 || (record != NULL && was_set(folder, record))) {
        return record_us;
    }
    return folder->is_pending || folder->is_busy || (int64_t)record_us < (int64_t)folder->moved_us
               ? later(record_us, folder->moved_us)
               : record_us;
}

void folder_time_forget(struct mount *mount, const char *path, size_t path_size)
{
    struct folder_time *folder = find(mount, path, path_size);
    if (folder != NULL) {
        folder->moved_us = 0;
        folder->is_pending = false;
    }
}

/* The record that was known is another key's. */
static void rename_one(struct folder_time *folder, size_t from_size, const char *to, size_t to_size)
{
    struct mount *mount = folder->mount;
    size_t rest_size = folder->path_size - from_size;
    char path[MAPPING_PATH_MAX];
    if (to_size + rest_size <= sizeof path) {
        memcpy(path, to, to_size);
        memcpy(path + to_size, folder->path + from_size, rest_size);
        folder_time_forget(mount, path, to_size + rest_size);
        if (folder->is_pending || folder->is_busy) {
            uint64_t moved_us = folder->moved_us;
            folder_time_move(mount, path, to_size + rest_size);
            find(mount, path, to_size + rest_size)->moved_us = moved_us;
        }
    }
    folder->moved_us = 0;
    folder->is_pending = false;
}

void folder_time_rename(struct mount *mount, const char *from, size_t from_size, const char *to,
                        size_t to_size)
{
    folder_time_forget(mount, to, to_size);
    for (size_t i = 0; i < FOLDER_BUCKETS && mount->folder_times.count > 0; i++) {
        for (struct folder_time *folder = mount->folder_times.buckets[i]; folder != NULL;
             folder = folder->next) {
            bool is_within = folder->path_size >= from_size &&
                             memcmp(folder->path, from, from_size) == 0 &&
                             (folder->path_size == from_size || folder->path[from_size] == '/');
            if (is_within && folder->moved_us != 0) {
                rename_one(folder, from_size, to, to_size);
            }
        }
    }
}

/* --- Writing */

static void read_record(struct folder_time *folder);

static void end(struct folder_time *folder)
{
    folder->is_busy = false;
    folder->mount->folder_times.request_count--;
    mount_tick_at(folder->mount, folder->due_us);
}

static void submit(struct folder_time *folder, struct cairn_request *request, cairn_done done)
{
    request->key = folder->key;
    request->key_size = folder->key_size;
    if (cairn_submit(folder->mount->cairn, request, done, folder, NULL) != 0) {
        end(folder);
    }
}

uint64_t folder_changed_us(const struct inode *inode, const struct cairn_meta *record)
{
    bool is_late = inode->moved_version != 0 && record->version == inode->moved_version;
    return is_late ? inode->changed_us : record->time_us;
}

/* The record's own time is that of writing it, up to a second after what it tells of. */
static void note_changed(const struct folder_time *folder, uint64_t version)
{
    struct inode *inode =
        inode_find_path(&folder->mount->inodes, folder->path, folder->path_size, true);
    if (inode != NULL) {
        inode->moved_version = version;
        inode->changed_us = folder->changed_us;
    }
}

static void written(void *arg, struct cairn_result *result)
{
    struct folder_time *folder = arg;
    bool is_changed = result->status == CAIRN_CONDITION_FAILED && result->meta.version != 0;
    if (result->status == 0) {
        folder->known.version = result->meta.version;
        note_changed(folder, result->meta.version);
    }
    if (is_changed && folder->moved_us != 0 && ++folder->attempts < ATTEMPTS_MAX) {
        read_record(folder);
    } else {
        end(folder);
    }
}

static void record_read(void *arg, struct cairn_result *result)
{
    struct folder_time *folder = arg;
    bool has_record = result->status == 0 && key_is_marker(&result->meta);
    folder->has_no_record =
        result->status == CAIRN_NOT_FOUND || (result->status == 0 && !has_record);
    if (folder->has_no_record) {
        folder->due_us += WITHOUT_RECORD_US;
    }
    folder->is_pending = false;
    if (!has_record || folder->moved_us == 0) {
        end(folder);
        return;
    }
    if (was_set(folder, &result->meta)) {
        folder->moved_us = 0;
        end(folder);
        return;
    }
    struct cairn_request set = {
        .verb = CAIRN_SETATTR,
        .condition = CAIRN_IF_VERSION,
        .version = result->meta.version,
        .attributes = { .mask = CAIRN_ATTR_MTIME,
                        .mtime_us = later(meta_mtime_us(&result->meta), folder->moved_us) },
    };
    const struct inode *inode =
        inode_find_path(&folder->mount->inodes, folder->path, folder->path_size, true);
    uint64_t before_us =
        inode != NULL ? folder_changed_us(inode, &result->meta) : result->meta.time_us;
    folder->changed_us =
        before_us > set.attributes.mtime_us ? before_us : set.attributes.mtime_us;
    folder->known = result->meta;
    data_merge_attributes(&folder->known.attributes, &set.attributes);
    submit(folder, &set, written);
}

static void read_record(struct folder_time *folder)
{
    struct cairn_request ask = { .verb = CAIRN_GET_META };
    submit(folder, &ask, record_read);
}

static void write_record(struct folder_time *folder, uint64_t now_us)
{
    folder->is_busy = true;
    folder->attempts = 0;
    folder->due_us = now_us + GAP_US;
    folder->mount->folder_times.request_count++;
    read_record(folder);
}

/* What was written shows in the record; what has no record is remembered as long as there is room.
 */
static bool is_needless(const struct folder_time *folder, uint64_t now_us)
{
    bool is_remembered = folder->moved_us != 0 && folder->due_us > now_us;
    bool has_none = (folder->key_size == 0 || folder->has_no_record) && folder->moved_us != 0;
    return !folder->is_busy && !folder->is_pending &&
           ((!is_remembered && !has_none) || folder->mount->folder_times.count > FOLDERS_MAX);
}

uint64_t folder_time_tick(struct mount *mount, uint64_t now_us)
{
    uint64_t next_us = UINT64_MAX;
    for (size_t i = 0; i < FOLDER_BUCKETS && mount->folder_times.count > 0; i++) {
        for (struct folder_time **at = &mount->folder_times.buckets[i]; *at != NULL;) {
            struct folder_time *folder = *at;
            if (is_needless(folder, now_us)) {
                *at = folder->next;
                mount->folder_times.count--;
                free(folder);
                continue;
            }
            if (folder->is_pending && !folder->is_busy && folder->due_us <= now_us) {
                write_record(folder, now_us);
            }
            if (!folder->is_busy && folder->due_us > now_us && folder->due_us < next_us) {
                next_us = folder->due_us;
            }
            at = &folder->next;
        }
    }
    return next_us;
}

bool folder_time_finish(struct mount *mount)
{
    uint64_t now_us = clock_now_us();
    for (size_t i = 0; i < FOLDER_BUCKETS; i++) {
        for (struct folder_time *folder = mount->folder_times.buckets[i]; folder != NULL;
             folder = folder->next) {
            if (folder->is_pending && !folder->is_busy) {
                write_record(folder, now_us);
            }
        }
    }
    return mount->folder_times.request_count > 0;
}
