/* Paths on Cairn mounts.
 *
 * A path is first made canonical, one component at a time, because realpath(3) fails for a deleted
 * file. The mount table then gives its mount and its path within that file system, and
 * fsformat/mapping.h gives the key. */
#include "tools/cli/mount_path.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "fsformat/mapping.h"

enum { LINKS_MAX = 40 }; /* as in Linux */

/* --- A mount's source */

bool mount_path_is_source(const char *text)
{
    size_t size = strcspn(text, ",/");
    const char *colon = memrchr(text, ':', size);
    size_t digits = colon ? strspn(colon + 1, "0123456789") : 0;
    return digits > 0 && colon > text && colon + 1 + digits == text + size;
}

/* A mount with `-o subtype` is recognized only by its answer. */
static enum mount_path_status read_source(const struct mountinfo_entry *mount,
                                          char source[MOUNT_SOURCE_BYTES_MAX])
{
    if (!mount || strncmp(mount->type, "fuse.", strlen("fuse.")) != 0) {
        return MOUNT_PATH_ELSEWHERE;
    }
    ssize_t size =
        getxattr(mount->mountpoint, MOUNT_SOURCE_XATTR, source, MOUNT_SOURCE_BYTES_MAX - 1);
    source[size > 0 ? size : 0] = '\0';
    if (mount_path_is_source(source)) {
        return MOUNT_PATH_OK;
    }
    if (!mount->is_cairn) {
        return MOUNT_PATH_ELSEWHERE;
    }
    snprintf(source, MOUNT_SOURCE_BYTES_MAX, "%s", mount->source); /* it does not answer */
    return mount_path_is_source(source) ? MOUNT_PATH_OK : MOUNT_PATH_UNKNOWN_PREFIX;
}

/* Moves the prefix from the source into the mapping, which leaves the endpoints. */
static bool take_prefix(char *source, struct mapping *mapping)
{
    char *prefix = source + strcspn(source, "/");
    if (*prefix) {
        *prefix++ = '\0';
    }
    size_t size = strlen(prefix);
    if (size >= sizeof mapping->prefix) {
        return false;
    }
    memcpy(mapping->prefix, prefix, size);
    if (size > 0 && prefix[size - 1] != '/') {
        mapping->prefix[size++] = '/';
    }
    mapping->prefix_size = size;
    return true;
}

/* --- Canonical paths */

struct walk {
    char done[PATH_MAX]; /* canonical; empty for the root directory */
    char rest[PATH_MAX];
    enum mount_path_kind kind; /* of `done` */
    int links;
};

static void cut_suffix(char *text, const char *suffix)
{
    size_t size = strlen(text), suffix_size = strlen(suffix);
    if (size >= suffix_size && strcmp(text + size - suffix_size, suffix) == 0) {
        text[size - suffix_size] = '\0';
    }
}

static int walk_start(struct walk *walk, const char *path)
{
    *walk = (struct walk){ .kind = MOUNT_PATH_DIRECTORY };
    if (path[0] != '/' && !getcwd(walk->done, sizeof walk->done)) {
        /* The kernel still knows the path of a working directory that was deleted. */
        memset(walk->done, 0, sizeof walk->done);
        if (readlink("/proc/self/cwd", walk->done, sizeof walk->done - 1) < 0) {
            return errno;
        }
        cut_suffix(walk->done, " (deleted)");
    }
    cut_suffix(walk->done, "/");
    return snprintf(walk->rest, PATH_MAX, "%s", path) < PATH_MAX ? 0 : ENAMETOOLONG;
}

static void walk_up(struct walk *walk)
{
    char *slash = strrchr(walk->done, '/');
    *(slash ? slash : walk->done) = '\0';
}

/* Replaces the symbolic link at the end of `done` by its target at the start of `rest`. */
static int walk_link(struct walk *walk)
{
    char target[PATH_MAX] = "";
    if (++walk->links > LINKS_MAX) {
        return ELOOP;
    }
    if (readlink(walk->done, target, sizeof target - 1) < 0) {
        return errno;
    }
    size_t size = strlen(target), rest_size = strlen(walk->rest);
    if (size + rest_size >= sizeof target) {
        return ENAMETOOLONG;
    }
    memcpy(target + size, walk->rest, rest_size + 1);
    memcpy(walk->rest, target, sizeof target);
    walk_up(walk);
    if (target[0] == '/') {
        walk->done[0] = '\0';
    }
    return 0;
}

/* Moves one component from `rest` to `done`. Returns 0 or an errno. */
static int walk_step(const struct mountinfo *table, struct walk *walk)
{
    const char *name = walk->rest + strspn(walk->rest, "/");
    size_t size = strcspn(name, "/"), done_size = strlen(walk->done);
    bool is_dots = size <= 2 && strspn(name, ".") == size; /* or empty, after a last slash */
    if (done_size + 1 + size >= sizeof walk->done) {
        return ENAMETOOLONG;
    }
    if (!is_dots) {
        snprintf(walk->done + done_size, size + 2, "/%.*s", (int)size, name);
    } else if (size == 2) {
        walk_up(walk);
    }
    memmove(walk->rest, name + size, strlen(name + size) + 1);
    walk->kind = MOUNT_PATH_DIRECTORY;
    struct stat found;
    if (is_dots) {
        return 0;
    }
    if (lstat(walk->done, &found) != 0) {
        walk->kind = MOUNT_PATH_ABSENT;
        return errno == ENOENT || errno == ENOTDIR ? 0 : errno;
    }
    char source[MOUNT_SOURCE_BYTES_MAX];
    if (S_ISLNK(found.st_mode) && (walk->rest[0] || read_source(mountinfo_find(table, walk->done),
                                                                source) == MOUNT_PATH_ELSEWHERE)) {
        return walk_link(walk);
    }
    walk->kind = S_ISDIR(found.st_mode) ? MOUNT_PATH_DIRECTORY : MOUNT_PATH_FILE;
    return 0;
}

/* --- Keys */

static bool has_reserved_name(const char *path)
{
    while (*path) {
        size_t size = strcspn(path, "/");
        if (mapping_is_reserved(path, size)) {
            return true;
        }
        path += size + (path[size] == '/');
    }
    return false;
}

static enum mount_path_status find_key(const struct walk *walk, const struct mapping *mapping,
                                       struct mount_path *out)
{
    struct mapping_target target;
    char whole[2 * PATH_MAX];
    snprintf(whole, sizeof whole, "%s%s", out->mount->root,
             mountinfo_below(out->mount->mountpoint, walk->done));
    const char *path = whole + strspn(whole, "/");
    if (has_reserved_name(path)) {
        return MOUNT_PATH_IN_PAST;
    }
    if (mapping_path_to_key(mapping, path, strlen(path), &target) != 0) {
        return MOUNT_PATH_NO_KEY;
    }
    out->kind = target.kind == MAPPING_PLAIN   ? walk->kind
                : target.kind == MAPPING_VALUE ? MOUNT_PATH_FILE
                                               : MOUNT_PATH_DIRECTORY;
    if (target.key_size == 0) { /* "%E" in the mountpoint: the keys that begin with a slash */
        out->kind = MOUNT_PATH_DIRECTORY;
    }
    out->key_size =
        out->kind == MOUNT_PATH_DIRECTORY ? mapping_directory_prefix(&target) : target.key_size;
    memcpy(out->key, target.key, out->key_size);
    out->key[out->key_size] = '\0';
    return out->key_size <= CAIRN_KEY_BYTES_MAX ? MOUNT_PATH_OK : MOUNT_PATH_NO_KEY;
}

enum mount_path_status mount_path_find(const struct mountinfo *table, const char *path,
                                       struct mount_path *out)
{
    struct walk walk;
    int error = walk_start(&walk, path);
    while (error == 0 && walk.rest[0]) {
        error = walk_step(table, &walk);
    }
    out->mount = mountinfo_find(table, walk.done);
    enum mount_path_status status = read_source(out->mount, out->endpoints);
    struct mapping mapping;
    if (status != MOUNT_PATH_OK) {
        out->endpoints[0] = '\0';
        return status;
    }
    if (!take_prefix(out->endpoints, &mapping)) {
        return MOUNT_PATH_NO_KEY;
    }
    errno = error;
    return error ? MOUNT_PATH_UNREADABLE : find_key(&walk, &mapping, out);
}

bool mount_path_has_working_directory(const struct mountinfo *table)
{
    struct walk walk;
    const struct mountinfo_entry *mount =
        walk_start(&walk, ".") == 0 ? mountinfo_find(table, walk.done) : NULL;
    return mount && mount->is_cairn;
}

bool mount_path_begins_on_mount(const struct mountinfo *table, const char *path)
{
    if (path[0] != '/') {
        return mount_path_has_working_directory(table);
    }
    const struct mountinfo_entry *mount = mountinfo_find(table, path);
    return mount && mount->is_cairn;
}

bool mount_path_hides_endpoints(const struct mountinfo_entry *mount)
{
    return mount->is_cairn && strncmp(mount->source, ":/", 2) == 0;
}

bool mount_path_cluster(const struct mountinfo_entry *mount, char *out, size_t room)
{
    ssize_t size = getxattr(mount->mountpoint, MOUNT_CLUSTER_XATTR, out, room - 1);
    out[size > 0 ? size : 0] = '\0';
    return size > 0;
}

const char *mount_path_status_text(enum mount_path_status status)
{
    static const char *const texts[] = {
        [MOUNT_PATH_OK] = "it is on a Cairn mount",
        [MOUNT_PATH_ELSEWHERE] = "it is not on a Cairn mount",
        [MOUNT_PATH_UNKNOWN_PREFIX] = "the mount does not answer, so its prefix is unknown; check "
                                      "that it runs, and that this user may use it",
        [MOUNT_PATH_IN_PAST] = "it is inside " MAPPING_SNAPSHOTS " or " MAPPING_HISTORY
                               "; use the path that the file has, or had, outside them",
        [MOUNT_PATH_NO_KEY] = "no key has this path",
    };
    return status == MOUNT_PATH_UNREADABLE ? strerror(errno) : texts[status];
}
