/* Imports a directory tree, so that a mount shows the same tree under the prefix.
 *
 * The walk goes depth first, with one open directory for each level, and never follows a symbolic
 * link below the root. Its memory therefore does not grow with the tree, apart from the hard links
 * that tree_file.c remembers. Every put replaces the whole key, so a cut import can be repeated.
 *
 * Invariants:
 *   I1  nothing is stored in a private directory before the marker that makes it private. A mount
 *       lets everybody into a directory without a marker. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "client/file_access.h"
#include "tools/cli/mount_path.h"
#include "tools/import/import_sources.h"
#include "tools/import/tree_file.h"
#include "tools/import/tree_survey.h"
#include "tools/transfer/xattrs.h"

enum {
    DEPTH_MAX = CAIRN_KEY_BYTES_MAX / 2 + 1, /* each level adds two bytes or more to the key */
    OPEN_TO_ALL = S_IRGRP | S_IXGRP | S_IROTH | S_IXOTH,
};

struct level {
    DIR *directory;
    size_t path_size; /* with the slash */
    struct cairn_attributes attributes;
};

struct tree {
    struct target target;
    struct tree_files files;
    struct mapping mapping;
    struct hashtab conflicts;
    struct mountinfo mounts;
    struct buf path;  /* of the current entry, as the user would write it; a NUL follows */
    size_t root_size; /* the part of `path` that names the root, with the slash */
    struct level levels[DEPTH_MAX];
    size_t depth;
    uint64_t entries;
};

static const char *set_path(struct tree *tree, size_t kept_size, const char *name)
{
    tree->path.size = kept_size;
    buf_append(&tree->path, name, strlen(name) + 1);
    tree->path.size--;
    return (const char *)tree->path.data;
}

static void report(struct tree *tree, enum misfit_kind kind, const char *text)
{
    misfits_add(&tree->target.misfits, kind, buf_span(&tree->path), "%s", text);
}

static void report_errno(struct tree *tree)
{
    report(tree, errno == ENOENT ? MISFIT_CHANGED : MISFIT_UNREADABLE,
           errno == ENOENT ? "it was removed during the import" : strerror(errno));
}

/* --- Choosing entries */

/* The patterns are those of .gitignore, without "!" and "**". */
static bool is_excluded(const struct ctl *ctl, const char *path, bool is_directory)
{
    const char *slash = strrchr(path, '/');
    bool is_match = false;
    size_t at = 0;
    for (const char *given; !is_match && (given = ctl_next_value(ctl, "exclude", &at));) {
        char *pattern = mem_strdup(given);
        size_t size = strlen(pattern);
        bool needs_directory = size > 0 && pattern[size - 1] == '/';
        pattern[size - needs_directory] = '\0';
        const char *subject = slash && !strchr(pattern, '/') ? slash + 1 : path;
        is_match = (is_directory || !needs_directory) &&
                   fnmatch(pattern + (pattern[0] == '/'), subject, FNM_PATHNAME) == 0;
        mem_free(pattern);
    }
    return is_match;
}

static bool shows_target_cluster(const struct tree *tree, const struct mountinfo_entry *mount)
{
    char ours[FILE_ACCESS_CLUSTER_BYTES], its[FILE_ACCESS_CLUSTER_BYTES];
    file_access_cluster(ctl_open(tree->target.ctl), ours);
    return mount_path_cluster(mount, its, sizeof its) && strcmp(ours, its) == 0;
}

/* Whether the walk of this directory would meet the keys that the import itself writes. */
static bool contains_target(const struct tree *tree, const char *path)
{
    struct mount_path found;
    char *inside = mem_printf("%s/.", path);
    bool is_found = mount_path_find(&tree->mounts, inside, &found) == MOUNT_PATH_OK;
    mem_free(inside);
    return is_found && span_has_prefix(tree->target.prefix, span_of(found.key, found.key_size)) &&
           shows_target_cluster(tree, found.mount);
}

/* Finds the key under which a mount shows `path`. If there is none, reports a misfit. */
static bool find_key(struct tree *tree, struct span path, bool is_directory,
                     struct mapping_target *out)
{
    int status = mapping_path_to_key(&tree->mapping, (const char *)path.data, path.size, out);
    if (status == -ENAMETOOLONG ||
        (status == 0 && is_directory && out->key_size == CAIRN_KEY_BYTES_MAX)) {
        misfits_add(&tree->target.misfits, MISFIT_LONG_PATH, buf_span(&tree->path),
                    "with the prefix, its path has %zu bytes; the limit is %d",
                    tree->mapping.prefix_size + path.size + is_directory, CAIRN_KEY_BYTES_MAX);
        return false;
    }
    /* "%E" is the empty name, whose key is the marker of its directory. */
    if (status != 0 || out->kind != MAPPING_PLAIN || out->key_size == 0 ||
        out->key[out->key_size - 1] == '/') {
        report(tree, MISFIT_RESERVED, "a mount reserves this name");
        return false;
    }
    out->key_size = is_directory ? mapping_directory_prefix(out) : out->key_size;
    return true;
}

/* --- Directories */

/* Whether the directory keeps out someone whom its parent lets in. */
static bool is_more_private(const struct cairn_attributes *own,
                            const struct cairn_attributes *parent)
{
    uint32_t closed = ~own->mode & OPEN_TO_ALL;
    return closed != 0 && (!parent || own->uid != parent->uid || own->gid != parent->gid ||
                           (closed & parent->mode));
}

static int store_marker(struct tree *tree, struct span key, struct cairn_attributes attributes)
{
    struct load *load = &tree->target.load;
    struct span xattrs = buf_span(&tree->files.xattrs);
    struct cairn_request put = {
        .verb = CAIRN_PUT, .key = key.data, .key_size = key.size, .attributes = attributes
    };
    int exit_code = xattrs.size > 0 ? xattrs_store_list(tree->target.ctl, xattrs, &put) : 0;
    exit_code = exit_code ? exit_code : load_put(load, &put);
    /* The puts of a batch arrive in any order (I1). */
    const struct level *parent = tree->depth > 0 ? &tree->levels[tree->depth - 1] : NULL;
    return exit_code == 0 && is_more_private(&attributes, parent ? &parent->attributes : NULL)
               ? load_flush(load)
               : exit_code;
}

/* Stores the directory at tree->path, and makes it the current one. Takes over file->fd. An empty
 * key stands for the top of the cluster, which has no marker. */
static int enter(struct tree *tree, struct source_file *file, struct span key)
{
    struct target *target = &tree->target;
    struct level level = { .directory = fdopendir(file->fd), .attributes.mode = OPEN_TO_ALL };
    if (!level.directory) {
        report_errno(tree);
        close(file->fd);
        return 0;
    }
    if (key.size > 0 &&
        (!target_fits(target, buf_span(&tree->path), key, 0) ||
         !source_attributes_read(file, &target->misfits, &level.attributes, &tree->files.xattrs))) {
        closedir(level.directory);
        return 0;
    }
    int exit_code = 0;
    if (key.size > 0) {
        target_admit(target, key, 0);
        exit_code = target->is_check ? 0 : store_marker(tree, key, level.attributes);
    }
    CHECK(tree->depth < DEPTH_MAX);
    level.path_size = tree->path.size;
    tree->levels[tree->depth++] = level;
    return exit_code;
}

static bool is_cairn_mount(const struct tree *tree, dev_t device)
{
    for (size_t i = 0; i < tree->mounts.count; i++) {
        if (tree->mounts.entries[i].is_cairn && tree->mounts.entries[i].device == device) {
            return true;
        }
    }
    return false;
}

static int import_directory(struct tree *tree, int parent_fd, const char *name,
                            struct source_file *file, struct span key)
{
    if (is_cairn_mount(tree, file->stat.st_dev) && contains_target(tree, file->path)) {
        report(tree, MISFIT_CONFLICT, "it is on a mount, and contains the target of the import");
        return 0;
    }
    file->fd = openat(parent_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (file->fd < 0) {
        report_errno(tree);
        return 0;
    }
    if (fstat(file->fd, &file->stat) != 0) { /* the open may have triggered an automount */
        report_errno(tree);
        close(file->fd);
        return 0;
    }
    return enter(tree, file, key);
}

/* --- The walk */

static int import_entry(struct tree *tree, const struct level *level, const char *name)
{
    struct source_file file = { .path = set_path(tree, level->path_size, name), .fd = -1 };
    struct mapping_target found;
    int parent_fd = dirfd(level->directory);
    int error = fstatat(parent_fd, name, &file.stat, AT_SYMLINK_NOFOLLOW) == 0 ? 0 : errno;
    bool is_directory = error == 0 && S_ISDIR(file.stat.st_mode);
    if (is_excluded(tree->target.ctl, file.path + tree->root_size, is_directory || error != 0)) {
        return 0;
    }
    if (error != 0) {
        errno = error;
        report_errno(tree);
        return 0;
    }
    size_t size = tree->path.size - tree->root_size;
    file.path = set_path(tree, tree->path.size, is_directory ? "/" : "");
    struct span path = span_of(file.path + tree->root_size, size);
    if (!find_key(tree, path, is_directory, &found)) {
        return 0;
    }
    if (tree_survey_has_conflict(&tree->conflicts, path)) {
        report(tree, MISFIT_CONFLICT,
               is_directory ? "the cluster has a file with this name"
                            : "the cluster has a directory with this name");
        return 0;
    }
    struct span key = span_of(found.key, found.key_size);
    return is_directory ? import_directory(tree, parent_fd, name, &file, key)
                        : tree_file_import(&tree->files, parent_fd, name, &file, key);
}

/* After an error, it only closes the directories. */
static int walk(struct tree *tree, struct source_file *root)
{
    struct target *target = &tree->target;
    int exit_code = enter(tree, root, target->prefix);
    while (tree->depth > 0) {
        const struct level *level = &tree->levels[tree->depth - 1];
        errno = 0;
        const struct dirent *entry = exit_code == 0 ? readdir(level->directory) : NULL;
        if (!entry && errno != 0) {
            int error = errno;
            set_path(tree, level->path_size, "");
            report(tree, MISFIT_UNREADABLE, strerror(error));
        }
        if (!entry) {
            closedir(level->directory);
            tree->depth--;
        } else if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            exit_code = import_entry(tree, level, entry->d_name);
            exit_code = exit_code ? exit_code : target_poll_signal(target);
            tree->entries++;
            progress_update(&target->progress,
                            target->is_check ? tree->entries : tree->files.read_bytes);
        }
    }
    return exit_code;
}

/* --- The command */

/* Appends the slash that the prefix may lack. */
static int take_prefix(struct tree *tree, const char *prefix)
{
    struct mapping *mapping = &tree->mapping;
    size_t size = strlen(prefix);
    if (size == 0) {
        return 0;
    }
    size -= prefix[size - 1] == '/';
    if (size >= CAIRN_KEY_BYTES_MAX) {
        return ctl_usage("--prefix is longer than a key can be: %d bytes", CAIRN_KEY_BYTES_MAX);
    }
    memcpy(mapping->prefix, prefix, size);
    mapping->prefix[size] = '/';
    mapping->prefix_size = size + 1;
    char *framed = mem_printf("/%.*s/", (int)size, prefix);
    bool is_path = strstr(framed, "//") || strstr(framed, "/./") || strstr(framed, "/../");
    mem_free(framed);
    return is_path ? ctl_usage("--prefix must name a directory of keys, such as volumes/app/, "
                               "without a leading slash and without . or ..")
                   : 0;
}

static int check_options(const struct ctl *ctl, int root_fd)
{
    struct stat stat;
    size_t at = 0;
    for (const char *pattern; (pattern = ctl_next_value(ctl, "exclude", &at));) {
        if (pattern[0] == '!' || strstr(pattern, "**")) {
            return ctl_usage("--exclude supports neither ! nor **; a pattern without a slash "
                             "matches at any depth");
        }
    }
    if (fstatat(root_fd, ".glusterfs/00/00", &stat, AT_SYMLINK_NOFOLLOW) == 0 &&
        !is_excluded(ctl, ".glusterfs", true)) {
        return ctl_usage("%s is a GlusterFS brick, which can lack files or parts of them; import "
                         "a mount of the volume instead (--exclude .glusterfs imports the brick "
                         "anyway)",
                         ctl->argv[0]);
    }
    return 0;
}

/* Takes over root->fd. */
static int import_root(struct tree *tree, struct source_file *root)
{
    struct target *target = &tree->target;
    struct span prefix = span_of(tree->mapping.prefix, tree->mapping.prefix_size);
    int exit_code = target_open(target, target->ctl, prefix);
    if (exit_code == 0 && !target->is_offline) {
        exit_code = contains_target(tree, root->path)
                        ? ctl_usage("cannot import %s into itself; choose a --prefix outside of it",
                                    root->path)
                        : tree_survey(target, &tree->mapping, root->fd, &tree->conflicts);
    }
    if (exit_code != 0) {
        close(root->fd);
        return target_close(target, exit_code);
    }
    progress_begin(&target->progress, target->is_check ? "checking" : "importing",
                   target->is_check ? "files" : NULL, 0);
    exit_code = walk(tree, root);
    if (exit_code == 0 && tree->entries == 0 && (prefix.size == 0 || target->keys > 0)) {
        ctl_warn("%s is empty; if it is a mount point, check that it is mounted",
                 target->ctl->argv[0]);
    }
    return target_close(target, exit_code);
}

static int open_root(struct tree *tree, const char *path)
{
    set_path(tree, 0, path);
    struct source_file root = {
        .path = set_path(tree, tree->path.size, path[strlen(path) - 1] == '/' ? "" : "/"),
        .fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC),
    };
    tree->root_size = tree->path.size;
    if (root.fd < 0) {
        return ctl_fail(ERR_IO, "opening %s: %s", path, strerror(errno));
    }
    int exit_code = fstat(root.fd, &root.stat) == 0
                        ? check_options(tree->target.ctl, root.fd)
                        : ctl_fail(ERR_IO, "reading %s: %s", path, strerror(errno));
    if (exit_code == 0 && tree->mapping.prefix_size == 0 &&
        (root.stat.st_mode & OPEN_TO_ALL) != OPEN_TO_ALL) {
        exit_code =
            ctl_usage("cannot import %s: " TARGET_PRIVATE_ROOT, path, root.stat.st_mode & 07777);
    }
    if (exit_code != 0) {
        close(root.fd);
        return exit_code;
    }
    return import_root(tree, &root);
}

int import_tree(struct ctl *ctl, const char *path)
{
    const char *prefix = ctl_option(ctl, "prefix");
    struct tree *tree = MEM_NEW(struct tree);
    tree->target.ctl = ctl;
    tree->files.target = &tree->target;
    mountinfo_init(&tree->mounts);
    int exit_code = take_prefix(tree, prefix ? prefix : "");
    exit_code = exit_code ? exit_code : open_root(tree, path);
    mountinfo_fini(&tree->mounts);
    tree_files_fini(&tree->files);
    hashtab_fini(&tree->conflicts);
    buf_fini(&tree->path);
    mem_free(tree);
    return exit_code;
}
