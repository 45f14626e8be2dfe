/* See mirror.h.
 *
 * The journal, ".cairn-sync%+", records which paths the mirror owns. It is a sequence of
 * NUL-terminated entries. '+', a kind (enum kind) and a path is written before the path is created.
 * '-' and a path is written after the path is removed. After a crash, the next process therefore
 * still owns all that was left behind. No key maps to the journal's name: a name that ends in "%+"
 * is a piece of a split long name, and such pieces are never this short.
 *
 * The other entries are absent in journals from before 0.7.0. '=' and a cluster's id says where the
 * files come from. '!' is written before a change for which a reload is owed, and '.' after that
 * reload. '^' and an octal mode says that the mirror has created its root, and has last given it
 * that mode. The mirror owns the root only while it has that mode.
 *
 * A key that has other keys below it is a directory, and its own value is the file "%V" in it. A
 * file thus turns into a directory, and back, as keys are created and deleted. */
#include "tools/transfer/mirror.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/file_access.h"
#include "fsformat/mapping.h"
#include "tools/cli/ctl.h"
#include "tools/transfer/local_file.h"
#include "tools/transfer/mirror_bases.h"
#include "tools/transfer/mirror_modes.h"
#include "tools/transfer/privacy.h"

#define JOURNAL ".cairn-sync%+"
#define DRAFT ".cairn-draft%+"
#define VALUE "%V"

enum { JOURNAL_FLAGS = O_RDWR | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC };

enum kind {
    KIND_FILE = 'f',
    KIND_DIRECTORY = 'd',
    KIND_MARKED = 'm' /* a directory that has a marker key */
};

struct mirror {
    int root, journal; /* descriptors */
    struct mirror_options options;
    bool owes_reload;
    char cluster[FILE_ACCESS_CLUSTER_BYTES]; /* "": not recorded */
    struct mapping mapping;
    json_t *owned; /* path → kind + 256 * number of the last listing that included it */
    json_int_t listing;
    bool has_put; /* mirror_put has been called since mirror_begin */
    bool needs_pass;
    bool is_in_pass;                  /* between mirror_begin and mirror_end */
    int room_error;                   /* the errno of the first put of this pass that had no room */
    char room_path[MAPPING_PATH_MAX]; /* of that put */
    struct mirror_modes modes;
    mode_t root_mode;    /* as in the journal; 0 if the mirror has not created the root */
    mode_t closed_above; /* see mirror_set_above */
};

/* A name in an open directory. */
struct spot {
    int dir_fd;
    const char *name; /* points into the path */
    mode_t closed;    /* the bits that an entry here must not have; see mirror_modes.h */
};

/* --- Ownership */

static int get_kind(const struct mirror *mirror, const char *path)
{
    return (int)(json_integer_value(json_object_get(mirror->owned, path)) & 255);
}

static void remember(struct mirror *mirror, const char *path, int kind)
{
    json_object_set_new_nocheck(mirror->owned, path, json_integer(kind + 256 * mirror->listing));
}

/* Whether the present listing has not included the path. A directory is included only by its marker,
 * or by being created. */
static bool is_unlisted(const struct mirror *mirror, const char *path)
{
    const json_t *entry = json_object_get(mirror->owned, path);
    return entry && json_integer_value(entry) / 256 != mirror->listing;
}

static bool write_journal(const struct mirror *mirror, char sign, int kind, const char *path)
{
    char line[MAPPING_PATH_MAX + 8];
    int size = sign == '+' ? snprintf(line, sizeof line, "+%c%s", kind, path)
                           : snprintf(line, sizeof line, "%c%s", sign, path);
    return write(mirror->journal, line, (size_t)size + 1) == size + 1;
}

/* Records ownership; call it before creating the path. Returns false if the journal cannot be
 * written. */
static bool own(struct mirror *mirror, const char *path, int kind)
{
    bool is_new = get_kind(mirror, path) != kind;
    bool is_noted = !is_new || write_journal(mirror, '+', kind, path);
    if (is_noted) {
        remember(mirror, path, kind);
    }
    return is_noted;
}

/* Owns the new path of a file that moves. The move is no sign that its key still exists. */
static bool own_moved(struct mirror *mirror, const char *from, const char *to)
{
    bool is_stale = is_unlisted(mirror, from);
    if (!own(mirror, to, KIND_FILE)) {
        return false;
    }
    if (is_stale) {
        json_object_set_new_nocheck(mirror->owned, to, json_integer(KIND_FILE));
    }
    return true;
}

static void disown(struct mirror *mirror, const char *path)
{
    if (json_object_del(mirror->owned, path) == 0) {
        write_journal(mirror, '-', 0, path);
    }
}

/* Call it before each change of the directory. Returns false if the journal cannot be written. */
static bool owe_reload(struct mirror *mirror)
{
    if (mirror->options.has_reload && !mirror->owes_reload) {
        mirror->owes_reload = write_journal(mirror, '!', 0, "");
        return mirror->owes_reload;
    }
    return true;
}

static int fail(const char *path, const char *what)
{
    char text[300];
    fprintf(stderr, "cairn: %s: %s: %s\n", ctl_escape(path, strlen(path), text, sizeof text), what,
            strerror(errno));
    return -1;
}

/* A pass goes on if the disk is full, because the removals at its end may make room. No file of an
 * existing key is removed then: what could not be created has no files below it, and an old file is
 * remembered before it is replaced. */
static int fail_put(struct mirror *mirror, const char *path, const char *what)
{
    if (!mirror->is_in_pass || !local_file_lacks_room(errno)) {
        return fail(path, what);
    }
    if (mirror->room_error == 0) {
        mirror->room_error = errno;
        (void)snprintf(mirror->room_path, sizeof mirror->room_path, "%s", path);
    }
    return 0;
}

static int leave(const char *path)
{
    char text[300];
    fprintf(stderr,
            "cairn: %s was not created by sync and is left unchanged; --take-over replaces it\n",
            ctl_escape(path, strlen(path), text, sizeof text));
    return 0;
}

/* --- Directories */

/* Returns 0 after a failure. */
static mode_t read_root_mode(const struct mirror *mirror)
{
    struct stat found;
    return fstat(mirror->root, &found) == 0 ? found.st_mode & 07777 : 0;
}

/* After a failure, later processes do not own the root. */
static bool write_root_mode(const struct mirror *mirror)
{
    char text[8];
    snprintf(text, sizeof text, "%o", mirror->root_mode & 07777);
    return write_journal(mirror, '^', 0, text);
}

/* Returns the closed bits of the root's entries. */
static mode_t apply_root_mode(struct mirror *mirror)
{
    bool is_owned = mirror->root_mode != 0 && mirror->root_mode == read_root_mode(mirror);
    mode_t closed =
        mirror_modes_apply(&mirror->modes, mirror->root, "", is_owned, mirror->closed_above);
    if (is_owned && mirror->root_mode != read_root_mode(mirror)) {
        mirror->root_mode = read_root_mode(mirror);
        write_root_mode(mirror);
    }
    return closed;
}

static bool make_directory(const struct mirror *mirror, const struct spot *spot, const char *path)
{
    mode_t mode = mirror_modes_for_new(&mirror->modes, path, spot->closed);
    return mkdirat(spot->dir_fd, spot->name, mode) == 0;
}

/* A directory whose marker is deleted keeps its mode until this call, because the deletions of its
 * files may arrive later. */
static bool remove_directory(struct mirror *mirror, const struct spot *spot, const char *path)
{
    if (unlinkat(spot->dir_fd, spot->name, AT_REMOVEDIR) != 0) {
        return false;
    }
    mirror_modes_forget(&mirror->modes, path);
    return true;
}

/* Turns the file at `spot` into a directory that holds the file as "%V". */
static bool make_room_below(struct mirror *mirror, const struct spot *spot, const char *path)
{
    char value[MAPPING_PATH_MAX + 4];
    snprintf(value, sizeof value, "%s/%s", path, VALUE);
    if (renameat(spot->dir_fd, spot->name, spot->dir_fd, DRAFT) != 0 ||
        !own_moved(mirror, path, value) || !own(mirror, path, KIND_DIRECTORY) ||
        !make_directory(mirror, spot, path)) {
        return false;
    }
    int dir_fd = openat(spot->dir_fd, spot->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    bool is_moved = dir_fd >= 0 && renameat(spot->dir_fd, DRAFT, dir_fd, VALUE) == 0;
    if (dir_fd >= 0) {
        close(dir_fd);
    }
    return is_moved;
}

/* Opens the parent directory of a path, and sets the modes of the directories on the way. With
 * `makes`, creates those that are missing. The path is modified temporarily. Returns 0, or -1 with
 * errno; ENOTDIR means that a file which the mirror does not own is in the way. */
static int enter(struct mirror *mirror, char *path, bool makes, struct spot *spot)
{
    mode_t closed = apply_root_mode(mirror);
    int dir_fd = dup(mirror->root);
    char *name = path, *slash;
    for (; dir_fd >= 0 && (slash = strchr(name, '/')); name = slash + 1) {
        *slash = '\0';
        struct spot at = { dir_fd, name, closed };
        int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
        int next = openat(dir_fd, name, flags);
        if (next < 0 && errno == ENOTDIR && makes && get_kind(mirror, path) == KIND_FILE &&
            make_room_below(mirror, &at, path)) {
            next = openat(dir_fd, name, flags);
        } else if (next < 0 && errno == ENOENT && makes && own(mirror, path, KIND_DIRECTORY) &&
                   make_directory(mirror, &at, path)) {
            next = openat(dir_fd, name, flags);
        }
        int error = errno;
        int kind = get_kind(mirror, path);
        if (next >= 0 && kind == KIND_FILE) {
            remember(mirror, path, kind); /* somebody has put a directory in its place */
        }
        if (next >= 0) {
            bool is_owned = kind == KIND_DIRECTORY || kind == KIND_MARKED;
            closed = mirror_modes_apply(&mirror->modes, next, path, is_owned, closed);
        }
        close(dir_fd);
        *slash = '/';
        dir_fd = next;
        errno = error;
    }
    *spot = (struct spot){ dir_fd, name, closed };
    return dir_fd >= 0 ? 0 : -1;
}

/* Counts the directory's entries, up to 2, and reports whether "%V" is among them. */
static int count_names(int dir_fd, bool *has_value)
{
    int count = 0, copy = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *listing = copy >= 0 ? fdopendir(copy) : NULL;
    *has_value = false;
    for (struct dirent *entry; listing && count < 2 && (entry = readdir(listing));) {
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            *has_value = *has_value || strcmp(entry->d_name, VALUE) == 0;
            count++;
        }
    }
    if (listing) {
        closedir(listing);
    }
    return listing ? count : 2;
}

/* After a path was removed, removes its parents that are empty and owned by the mirror. A directory
 * that holds only "%V" becomes a file again. */
static void tidy_up(struct mirror *mirror, char *path)
{
    for (char *slash; (slash = strrchr(path, '/'));) {
        *slash = '\0';
        struct spot spot;
        if (get_kind(mirror, path) != KIND_DIRECTORY || enter(mirror, path, false, &spot) != 0) {
            return;
        }
        int dir_fd =
            openat(spot.dir_fd, spot.name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
        bool has_value, is_gone = dir_fd < 0 && errno == ENOENT; /* removed just before a crash */
        int count = dir_fd >= 0 ? count_names(dir_fd, &has_value) : 2;
        char value[MAPPING_PATH_MAX + 4];
        snprintf(value, sizeof value, "%s/%s", path, VALUE);
        if (count == 0) {
            is_gone = remove_directory(mirror, &spot, path);
        } else if (count == 1 && has_value && get_kind(mirror, value) == KIND_FILE &&
                   renameat(dir_fd, VALUE, spot.dir_fd, DRAFT) == 0 &&
                   remove_directory(mirror, &spot, path) && own_moved(mirror, value, path)) {
            renameat(spot.dir_fd, DRAFT, spot.dir_fd, spot.name);
            disown(mirror, value);
        }
        close(dir_fd);
        close(spot.dir_fd);
        if (!is_gone) {
            return;
        }
        disown(mirror, path);
    }
}

/* --- Files */

/* Returns false if the key maps to no path. */
static bool map_key(const struct mirror *mirror, struct span key, struct mapping_path *path)
{
    if (!mapping_key_to_path(&mirror->mapping, key.data, key.size, false, path)) {
        return false;
    }
    path->text[path->size] = '\0';
    return true;
}

/* Finds the path of the key's value, with "/%V" appended if the key is a directory. Returns false
 * if the key maps to no path. */
static bool find_path(struct mirror *mirror, const void *key, size_t key_size,
                      struct mapping_path *path)
{
    struct stat found;
    if (!map_key(mirror, span_of(key, key_size), path)) {
        return false;
    }
    struct spot spot;
    if (enter(mirror, path->text, false, &spot) == 0) {
        bool is_directory = fstatat(spot.dir_fd, spot.name, &found, AT_SYMLINK_NOFOLLOW) == 0 &&
                            S_ISDIR(found.st_mode);
        close(spot.dir_fd);
        if (is_directory && path->size + sizeof "/" VALUE < sizeof path->text) {
            strcpy(path->text + path->size, "/" VALUE);
        }
    }
    return true;
}

static bool is_link(const struct cairn_change *change)
{
    return strcmp(cairn_type(&change->meta), "symlink") == 0;
}

/* Copies the link's target as a string. Returns false if it is too long, as a large value is. */
static bool read_target(const struct cairn_change *change, char target[PATH_MAX])
{
    size_t size = change->value_size;
    if (!change->value || size >= PATH_MAX) {
        return false;
    }
    memcpy(target, change->value, size);
    target[size] = '\0';
    return true;
}

/* A key's file while it is brought up to date. */
struct update {
    const struct spot *spot;
    const struct cairn_change *change;
    struct large_copy *large; /* NULL if the value is in the change */
    bool is_there;            /* something has the file's name, and `found` describes it */
    struct stat found;
    int old_fd;          /* of that, if it is a regular file that can be read; else -1 */
    mode_t mode;         /* that the file must have */
    bool inherits;       /* the key has no mode, so the old file gives the mode and the owner */
    struct stat written; /* of the draft, if it is a regular file */
};

static bool is_same_link(const struct spot *spot, const struct cairn_change *change)
{
    char target[PATH_MAX];
    ssize_t size = readlinkat(spot->dir_fd, spot->name, target, sizeof target);
    return size >= 0 && (size_t)size == change->value_size &&
           memcmp(target, change->value, change->value_size) == 0;
}

static bool has_bytes(int fd, struct span value)
{
    char bytes[1 << 14];
    size_t done = 0;
    ssize_t got;
    while (done < value.size && (got = read(fd, bytes, sizeof bytes)) > 0 &&
           done + (size_t)got <= value.size && memcmp(value.data + done, bytes, (size_t)got) == 0) {
        done += (size_t)got;
    }
    return done == value.size;
}

static bool is_same(const struct update *update)
{
    const struct cairn_change *change = update->change;
    if (is_link(change)) {
        return S_ISLNK(update->found.st_mode) && is_same_link(update->spot, change);
    }
    uint64_t size = update->large ? reference_size(update->large->reference) : change->value_size;
    if (update->old_fd < 0 || (uint64_t)update->found.st_size != size) {
        return false;
    }
    return update->large ? large_copy_is_equal(update->large)
                         : has_bytes(update->old_fd, span_of(change->value, change->value_size));
}

static bool has_cluster_failed(const struct update *update)
{
    return update->large && update->large->status != 0;
}

static bool write_draft(struct update *update)
{
    const struct spot *spot = update->spot;
    const struct cairn_change *change = update->change;
    uint64_t time_us = change->meta.attributes.mask & CAIRN_ATTR_MTIME
                           ? change->meta.attributes.mtime_us
                           : change->meta.time_us;
    struct timespec times[2] = {
        { .tv_nsec = UTIME_OMIT }, { (time_t)(time_us / 1000000), (long)(time_us % 1000000 * 1000) }
    };
    unlinkat(spot->dir_fd, DRAFT, 0); /* may be left from a crash */
    if (is_link(change)) {
        char target[PATH_MAX];
        return read_target(change, target) && symlinkat(target, spot->dir_fd, DRAFT) == 0 &&
               utimensat(spot->dir_fd, DRAFT, times, AT_SYMLINK_NOFOLLOW) == 0;
    }
    int fd = openat(spot->dir_fd, DRAFT, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
                    update->mode & 0600);
    if (fd < 0) {
        return false;
    }
    bool is_fine = update->large ? large_copy_write(update->large, fd)
                                 : local_file_write(fd, span_of(change->value, change->value_size));
    if (is_fine) {
        futimens(fd, times); /* ignore failure: the file matters more than its timestamp */
        mode_t mode =
            update->inherits ? local_file_inherit(fd, &update->found) & update->mode : update->mode;
        is_fine = fchmod(fd, mode) == 0 && fstat(fd, &update->written) == 0;
    }
    int error = errno;
    if (close(fd) != 0 && is_fine) {
        return false;
    }
    errno = error;
    return is_fine;
}

static int update_file(struct mirror *mirror, const char *path, struct update *update)
{
    const struct spot *spot = update->spot;
    bool is_ours = get_kind(mirror, path) == KIND_FILE;
    if (is_ours) {
        remember(mirror, path, KIND_FILE); /* it stays even if the new value cannot be read */
    }
    bool is_equal = update->is_there && is_same(update);
    if (has_cluster_failed(update)) {
        return -1;
    }
    if (update->is_there && !is_ours && !is_equal && !mirror->options.takes_over) {
        return leave(path);
    }
    if (!own(mirror, path, KIND_FILE)) {
        return fail_put(mirror, path, "recording it in the journal");
    }
    bool stays =
        is_equal && (is_link(update->change) || (update->found.st_mode & 0777) == update->mode);
    if (!stays && (!write_draft(update) || !owe_reload(mirror) ||
                   renameat(spot->dir_fd, DRAFT, spot->dir_fd, spot->name) != 0)) {
        int status = has_cluster_failed(update) ? -1 : fail_put(mirror, path, "writing it");
        unlinkat(spot->dir_fd, DRAFT, 0);
        return status;
    }
    if (update->large) {
        mirror_bases_store(mirror->root, path, stays ? &update->found : &update->written,
                           update->large->reference);
    } else if (!stays) {
        mirror_bases_forget(mirror->root, path);
    }
    return !stays;
}

static void choose_mode(const struct mirror *mirror, struct update *update)
{
    const struct cairn_attributes *attributes = &update->change->meta.attributes;
    mode_t mode = 0666 & ~mirror->modes.umask;
    if (attributes->mask & CAIRN_ATTR_MODE) {
        mode = attributes->mode;
    } else if (update->is_there && S_ISREG(update->found.st_mode)) {
        mode = update->found.st_mode;
        update->inherits = true;
    }
    update->mode = mode & 0777 & ~update->spot->closed;
}

static int put_file(struct mirror *mirror, const char *path, const struct spot *spot,
                    const struct cairn_change *change, struct large_copy *large)
{
    struct update update = { .spot = spot, .change = change, .large = large, .old_fd = -1 };
    struct buf base = { 0 };
    update.is_there = fstatat(spot->dir_fd, spot->name, &update.found, AT_SYMLINK_NOFOLLOW) == 0;
    if (update.is_there && S_ISREG(update.found.st_mode)) {
        update.old_fd = openat(spot->dir_fd, spot->name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    }
    if (large && update.old_fd >= 0) {
        large_copy_use_old(large, update.old_fd,
                           mirror_bases_find(mirror->root, path, &update.found, &base));
    }
    choose_mode(mirror, &update);
    int status = update_file(mirror, path, &update);
    if (update.old_fd >= 0) {
        close(update.old_fd);
    }
    buf_fini(&base);
    return status;
}

/* Creates the directory of a marker key, and sets its mode. Such a key ends in '/', and its path in
 * "%E", so entering that path opens the directory. */
static int put_directory(struct mirror *mirror, const struct cairn_change *change)
{
    struct span key = span_of(change->key, change->key_size);
    struct mapping_path path;
    struct spot before, spot;
    if (!map_key(mirror, key, &path)) {
        return 0;
    }
    char directory[MAPPING_PATH_MAX];
    snprintf(directory, sizeof directory, "%.*s", (int)mapping_parent_size(path.text, path.size),
             path.text);
    bool has_existed = enter(mirror, path.text, false, &before) == 0;
    if (has_existed) {
        close(before.dir_fd);
    }
    if (privacy_is_directory_mode(key, &change->meta.attributes)) {
        mirror_modes_set(&mirror->modes, directory, change->meta.attributes.mode);
    }
    if (enter(mirror, path.text, true, &spot) != 0) {
        return errno == ENOTDIR ? leave(path.text)
                                : fail_put(mirror, path.text, "creating its directory");
    }
    close(spot.dir_fd);
    if (has_existed && before.closed != spot.closed && change->kind != CAIRN_CHANGE_PRESENT) {
        mirror->needs_pass = true; /* a listing, in contrast, has yet to reach the files in it */
    }
    if (get_kind(mirror, directory)) { /* otherwise it is the root, or the mirror does not own it */
        own(mirror, directory, KIND_MARKED);
    }
    return 0;
}

bool mirror_has_directory(struct mirror *mirror, struct span key)
{
    struct mapping_path path;
    struct spot spot;
    if (!map_key(mirror, key, &path) || enter(mirror, path.text, false, &spot) != 0) {
        return false;
    }
    close(spot.dir_fd);
    return true;
}

void mirror_set_above(struct mirror *mirror, mode_t closed)
{
    mode_t before = apply_root_mode(mirror);
    mirror->closed_above = closed;
    mirror->needs_pass |= apply_root_mode(mirror) != before && mirror->has_put;
}

bool mirror_needs_pass(const struct mirror *mirror)
{
    return mirror->needs_pass;
}

static bool is_up(const char *target)
{
    return strncmp(target, "..", 2) == 0 && (target[2] == '/' || target[2] == '\0');
}

/* Returns whether a symbolic link stays inside the mirror, whatever other links it passes through.
 * The target may start with "..", but not go above the root, and must only descend after that. */
static bool stays_inside(const char *path, const char *target)
{
    const char *at = target;
    for (const char *slash = strchr(path, '/'); slash && is_up(at);
         slash = strchr(slash + 1, '/')) {
        at += at[2] == '/' ? 3 : 2;
    }
    bool is_inside = *target != '/' && !is_up(at);
    for (; is_inside && (at = strchr(at, '/')); at++) {
        is_inside = !is_up(at + 1);
    }
    return is_inside;
}

/* FIFOs, sockets and devices are skipped, because they have meaning only on the host that created
 * them. So are symbolic links that point outside the mirror. */
static bool can_be_here(const struct mapping_path *path, const struct cairn_change *change)
{
    char target[PATH_MAX], text[300];
    if (!is_link(change)) {
        return strcmp(cairn_type(&change->meta), "file") == 0;
    }
    bool is_inside = read_target(change, target) && stays_inside(path->text, target);
    if (!is_inside) {
        fprintf(stderr,
                "cairn: %s is skipped: it is a symbolic link that points outside the directory\n",
                ctl_escape(path->text, path->size, text, sizeof text));
    }
    return is_inside;
}

int mirror_put(struct mirror *mirror, const struct cairn_change *change, struct large_copy *large)
{
    struct mapping_path path;
    struct spot spot;
    bool is_marker = change->meta.attributes.mask & CAIRN_ATTR_FLAGS &&
                     change->meta.attributes.flags & CAIRN_FLAG_DIRECTORY;
    mirror->has_put = true;
    if (is_marker) {
        return put_directory(mirror, change);
    }
    if (!find_path(mirror, change->key, change->key_size, &path)) {
        return 0;
    }
    if (!can_be_here(&path, change)) {
        return mirror_delete(mirror, change->key, change->key_size);
    }
    if (enter(mirror, path.text, true, &spot) != 0) {
        return errno == ENOTDIR ? leave(path.text)
                                : fail_put(mirror, path.text, "creating its directory");
    }
    int status = put_file(mirror, path.text, &spot, change, large);
    close(spot.dir_fd);
    return status;
}

/* Removes a file that the mirror owns. Returns false on failure. */
static bool drop(struct mirror *mirror, char *path)
{
    struct spot spot;
    if (get_kind(mirror, path) != KIND_FILE) {
        return true; /* directories are removed when they become empty */
    }
    owe_reload(mirror); /* if the disk is full, only removing files makes room */
    if (enter(mirror, path, false, &spot) == 0) {
        unlinkat(spot.dir_fd, DRAFT, 0); /* a crash may have left a large one */
        bool is_gone = unlinkat(spot.dir_fd, spot.name, 0) == 0 || errno == ENOENT;
        close(spot.dir_fd);
        if (!is_gone) {
            return false;
        }
    }
    mirror_bases_forget(mirror->root, path);
    disown(mirror, path);
    tidy_up(mirror, path);
    return true;
}

/* Called for a directory that has no marker key, or no longer. Removes it if it is empty. */
static void unmark(struct mirror *mirror, char *path)
{
    int kind = get_kind(mirror, path);
    if ((kind == KIND_MARKED || kind == KIND_DIRECTORY) && own(mirror, path, KIND_DIRECTORY)) {
        char below[MAPPING_PATH_MAX + 4];
        snprintf(below, sizeof below, "%s/x", path); /* as if an entry had been removed */
        tidy_up(mirror, below);
    }
}

int mirror_delete(struct mirror *mirror, const void *key, size_t key_size)
{
    struct mapping_path path;
    if (!find_path(mirror, key, key_size, &path)) {
        return 0;
    }
    bool is_ours = get_kind(mirror, path.text) == KIND_FILE;
    char *slash = strrchr(path.text, '/');
    if (!is_ours && slash && strcmp(slash, "/%E") == 0) {
        *slash = '\0';
        owe_reload(mirror);
        unmark(mirror, path.text);
        return 1;
    }
    char copy[MAPPING_PATH_MAX + 4];
    snprintf(copy, sizeof copy, "%s", path.text);
    return !drop(mirror, path.text) ? fail(copy, "removing it") : is_ours;
}

/* --- Listings */

void mirror_begin(struct mirror *mirror)
{
    mirror->listing++;
    mirror->has_put = false;
    mirror->needs_pass = false;
    mirror->is_in_pass = true;
    mirror->room_error = 0;
    mirror_modes_clear(&mirror->modes); /* a listing has each marker before the keys below it */
}

static int compare_backwards(const void *a, const void *b)
{
    return strcmp(*(char *const *)b, *(char *const *)a);
}

int mirror_end(struct mirror *mirror)
{
    size_t count = 0, size = json_object_size(mirror->owned);
    char **paths = calloc(size + 1, sizeof *paths);
    const char *path;
    json_t *value;
    int status = 0;
    mirror->is_in_pass = false;
    if (!paths) {
        return fail(".", "looking for obsolete files");
    }
    json_object_foreach(mirror->owned, path, value)
    {
        if (is_unlisted(mirror, path)) {
            paths[count++] = strdup(path);
        }
    }
    qsort(paths, count, sizeof *paths, compare_backwards); /* children before their parents */
    for (size_t i = 0; i < count; i++) {
        char copy[MAPPING_PATH_MAX + 4];
        if (paths[i] && strlen(paths[i]) < sizeof copy) {
            strcpy(copy, paths[i]);
            unmark(mirror, copy);
            strcpy(copy, paths[i]);
            /* A directory may have turned into the file of a key that exists. */
            if (is_unlisted(mirror, copy) && !drop(mirror, copy)) {
                status = fail(paths[i], "removing it");
            }
        }
        free(paths[i]);
    }
    free(paths);
    bool has_removed = json_object_size(mirror->owned) < size;
    if (mirror->room_error == 0) {
        return status < 0 ? status : has_removed;
    }
    if (has_removed) {
        mirror->needs_pass = true;
        return -1;
    }
    errno = mirror->room_error;
    return fail(mirror->room_path, "writing it");
}

bool mirror_has_lacked_room(const struct mirror *mirror)
{
    return mirror->room_error != 0;
}

/* --- The journal */

static void read_journal(struct mirror *mirror, const char *text, size_t size)
{
    for (const char *at = text, *end; (end = memchr(at, '\0', size - (size_t)(at - text)));
         at = end + 1) {
        if (at[0] == '+' && at[1] && at[2]) {
            remember(mirror, at + 2, at[1]);
        } else if (at[0] == '-') {
            json_object_del(mirror->owned, at + 1);
        } else if (at[0] == '=') {
            snprintf(mirror->cluster, sizeof mirror->cluster, "%s", at + 1);
        } else if (at[0] == '^') {
            mirror->root_mode = (mode_t)strtoul(at + 1, NULL, 8);
        } else if (at[0] == '!' || at[0] == '.') {
            mirror->owes_reload = at[0] == '!';
        }
    }
}

/* Rewrites the journal if most entries are obsolete. After a failure, the old one stays in use. */
static void compact_journal(struct mirror *mirror)
{
    struct stat found;
    const char *path;
    json_t *value;
    int before = mirror->journal;
    if (fstat(before, &found) != 0 || found.st_size < 64 * 1024 ||
        (size_t)found.st_size / 200 < json_object_size(mirror->owned)) {
        return;
    }
    unlinkat(mirror->root, DRAFT, 0);
    mirror->journal = openat(mirror->root, DRAFT, JOURNAL_FLAGS | O_EXCL, 0600);
    bool is_fine = mirror->journal >= 0 && flock(mirror->journal, LOCK_EX | LOCK_NB) == 0 &&
                   write_journal(mirror, '=', 0, mirror->cluster) && write_root_mode(mirror) &&
                   write_journal(mirror, mirror->owes_reload ? '!' : '.', 0, "");
    json_object_foreach(mirror->owned, path, value)
    {
        is_fine = is_fine && write_journal(mirror, '+', get_kind(mirror, path), path);
    }
    if (is_fine && renameat(mirror->root, DRAFT, mirror->root, JOURNAL) == 0) {
        close(before);
        return;
    }
    if (mirror->journal >= 0) {
        close(mirror->journal);
        unlinkat(mirror->root, DRAFT, 0);
    }
    mirror->journal = before;
}

/* Opens, locks and reads the journal. Returns 0, or -1 with errno. */
static int open_journal(struct mirror *mirror)
{
    mirror->journal = openat(mirror->root, JOURNAL, JOURNAL_FLAGS, 0600);
    if (mirror->journal < 0 || flock(mirror->journal, LOCK_EX | LOCK_NB) != 0) {
        return -1;
    }
    struct buf text = { 0 };
    if (!local_file_read(mirror->journal, &text)) {
        buf_fini(&text);
        return -1;
    }
    read_journal(mirror, (const char *)text.data, text.size);
    buf_fini(&text);
    compact_journal(mirror);
    return 0;
}

bool mirror_owes_reload(const struct mirror *mirror)
{
    return mirror->options.has_reload && mirror->owes_reload;
}

void mirror_note_reload(struct mirror *mirror)
{
    write_journal(mirror, '.', 0, ""); /* after a failure, the next process reloads once more */
    mirror->owes_reload = false;
    compact_journal(mirror);
}

bool mirror_is_from_other(const struct mirror *mirror, const char *cluster)
{
    return mirror->cluster[0] && strcmp(mirror->cluster, cluster) != 0 &&
           json_object_size(mirror->owned) > 0;
}

int mirror_set_cluster(struct mirror *mirror, const char *cluster)
{
    if (strcmp(mirror->cluster, cluster) != 0 && !write_journal(mirror, '=', 0, cluster)) {
        return fail(JOURNAL, "recording the cluster");
    }
    snprintf(mirror->cluster, sizeof mirror->cluster, "%s", cluster);
    return 0;
}

struct mirror *mirror_open(const char *directory, const char *prefix, struct mirror_options options,
                           char *error_text)
{
    struct mirror *mirror = calloc(1, sizeof *mirror);
    if (!mirror || strlen(prefix) > sizeof mirror->mapping.prefix) {
        snprintf(error_text, 256, "%s", mirror ? "the prefix is too long" : "out of memory");
        free(mirror);
        return NULL;
    }
    mirror->options = options;
    mirror->owned = json_object();
    mirror->mapping.prefix_size = strlen(prefix);
    memcpy(mirror->mapping.prefix, prefix, mirror->mapping.prefix_size);
    mirror->journal = -1;
    mirror_modes_init(&mirror->modes);
    bool is_created = mkdir(directory, 0777) == 0;
    if (!is_created && errno != EEXIST) {
        mirror->root = -1;
    } else {
        mirror->root = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    }
    if (mirror->root < 0 || open_journal(mirror) != 0) {
        snprintf(error_text, 256, "%s: %s", directory,
                 errno == EWOULDBLOCK ? "another sync is using this directory" : strerror(errno));
        mirror_close(mirror);
        return NULL;
    }
    if (is_created) {
        mirror->root_mode = read_root_mode(mirror);
        write_root_mode(mirror);
    }
    return mirror;
}

void mirror_close(struct mirror *mirror)
{
    if (mirror->journal >= 0) {
        close(mirror->journal);
    }
    if (mirror->root >= 0) {
        close(mirror->root);
    }
    json_decref(mirror->owned);
    mirror_modes_fini(&mirror->modes);
    free(mirror);
}
