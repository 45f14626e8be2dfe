/* The workload `trees`, for hosts that mount with -o writeback. A process fills a new directory, and
 * then publishes it with one of the calls that wait for earlier stores (fuse/file/writeback.c).
 * Sometimes a plain client takes the name of a file that is not stored yet.
 *
 * Checks: a published tree is complete at once, and on every host at the end. So is a tree that has
 * its final name although its rename failed. The plain client's file is never overwritten. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "sim/mount/run.h"

enum { TREES_MAX = 300, FILES_MAX = 6, CONTENT_BYTES = 96, STEP_EVERY = 6, MODE = 0600 };

enum way {
    BY_RENAME,
    BY_SYNC,
    /* These do not name the tree, so they fail only while its loss is unreported. */
    BY_RENAMED_MARKER,
    BY_LINK,
    BY_SYMLINK,
    BY_UNLINK,
    BY_FSYNC,
    /* These wait, but report nothing. */
    BY_UNLOCK,
    BY_CLOSE,
    WAYS
};

struct tree {
    enum way way;
    int file_count;
    int rival;             /* the file whose name the plain client has taken; or -1 */
    bool modes[FILES_MAX]; /* the file got MODE after its close */
    bool is_filled, is_published;
};

struct trees {
    struct tree all[TREES_MAX];
    int count;
    /* For each host, the syncs of the root that have begun and ended. They report all losses. */
    uint32_t syncs_begun[RUN_MACHINES_MAX], syncs_ended[RUN_MACHINES_MAX];
};

struct path {
    char text[RUN_PATH_BYTES];
};

static const char rival_content[] = "rival";

/* `kind` is w for a tree under its first name, f under its final name, and m or n for its marker. */
static struct path path_of(char kind, int tree, const char *rest)
{
    struct path path;
    snprintf(path.text, sizeof path.text, "/%c%d%s", kind, tree, rest);
    return path;
}

static struct path file_of(char kind, int tree, int file)
{
    char rest[24];
    snprintf(rest, sizeof rest, "%s/%d", file % 2 ? "/sub" : "", file);
    return path_of(kind, tree, rest);
}

static size_t content_of(int tree, int file, char out[CONTENT_BYTES])
{
    return (size_t)snprintf(out, CONTENT_BYTES, "file %d of tree %d", file, tree);
}

/* A lost file disappears, so after a fault its calls can fail in several ways. */
static bool succeeds(struct actor *actor, int result, const char *what)
{
    bool is_loss = result == -ENOENT || result == -ESTALE || result == -EEXIST;
    return actor_expect(actor, is_loss && !actor->run->is_calm ? -EIO : result, what);
}

static int sync_path(struct actor *actor, const char *path, int flags)
{
    struct vfs_file *file;
    int error = vfs_open(&actor->process, path, flags, &file);
    if (error == 0) {
        error = vfs_fsync(file);
        vfs_close(file);
    }
    return error;
}

/* --- Filling */

/* The close must come before the plain client's put, unless the open was exclusive. */
static int write_contested(struct tree *tree, struct actor *actor, int file, const char *path,
                           const char *content)
{
    struct vfs_file *open;
    bool is_early = random_one_in(&actor->random, 2);
    int flags = O_WRONLY | O_CREAT | O_TRUNC | (is_early ? O_EXCL : 0);
    int error = vfs_open(&actor->process, path, flags, &open);
    if (error != 0) {
        return error;
    }
    int taken = is_early ? actor_create(actor, path, rival_content, strlen(rival_content)) : 0;
    error = vfs_write(open, content, strlen(content));
    int closed = vfs_close(open);
    error = error < 0 ? error : closed;
    if (!is_early) {
        taken = error == 0 ? actor_create(actor, path, rival_content, strlen(rival_content)) : -EIO;
    }
    tree->rival = taken == 0 ? file : -1;
    return taken == -EIO ? taken : error;
}

static bool fill(struct tree *tree, int number, struct actor *actor)
{
    struct vfs_process *process = &actor->process;
    bool is_contested = !actor->run->is_calm && random_one_in(&actor->random, 8);
    if (!succeeds(actor, vfs_mkdir(process, path_of('w', number, "").text), "mkdir") ||
        !succeeds(actor, vfs_mkdir(process, path_of('w', number, "/sub").text), "mkdir")) {
        return false;
    }
    run_note_change(actor->run, actor->machine);
    for (int i = 0; i < tree->file_count; i++) {
        char content[CONTENT_BYTES];
        size_t size = content_of(number, i, content);
        struct path path = file_of('w', number, i);
        int flags = O_WRONLY | O_CREAT | (random_one_in(&actor->random, 2) ? O_EXCL : O_TRUNC);
        int result = is_contested && i == tree->file_count - 1
                         ? write_contested(tree, actor, i, path.text, content)
                         : actor_write_file(actor, path.text, flags, content, size);
        tree->modes[i] = random_one_in(&actor->random, 4);
        if (!succeeds(actor, result, "writing a file") ||
            (tree->modes[i] && !succeeds(actor, vfs_chmod(process, path.text, MODE), "chmod"))) {
            return false;
        }
    }
    return true;
}

/* --- Publishing */

/* The lock is released by an unlock or by the close. The next lock proves that it has been. */
static int unlock(struct actor *actor, struct vfs_file **lock, const char *path)
{
    if (random_one_in(&actor->random, 2)) {
        return vfs_flock(*lock, LOCK_UN);
    }
    vfs_close(*lock);
    int error = vfs_open(&actor->process, path, O_RDONLY, lock);
    *lock = error == 0 ? *lock : NULL;
    return error != 0 ? error : vfs_flock(*lock, LOCK_EX);
}

static int publish(enum way way, int number, struct actor *actor, struct vfs_file **lock)
{
    struct vfs_process *process = &actor->process;
    struct path tree = path_of('w', number, ""), marker = path_of('m', number, "");
    struct path next = path_of('n', number, "");
    struct stat linked;
    switch (way) {
    case BY_RENAME:
        return vfs_rename(process, tree.text, path_of('f', number, "").text, 0);
    case BY_SYNC:
        return sync_path(actor, tree.text, O_DIRECTORY);
    case BY_RENAMED_MARKER:
        return vfs_rename(process, marker.text, next.text, 0);
    case BY_LINK:
        return vfs_link(process, marker.text, next.text, &linked);
    case BY_SYMLINK:
        return vfs_symlink(process, "tree", next.text);
    case BY_UNLINK:
        return vfs_unlink(process, marker.text);
    case BY_FSYNC:
        return sync_path(actor, marker.text, O_RDONLY);
    case BY_UNLOCK:
        return unlock(actor, lock, marker.text);
    default:
        return actor_write_file(actor, marker.text, O_WRONLY | O_TRUNC, "done", 4);
    }
}

/* --- Checking */

static int read_on_host(struct actor *actor, const char *path, uint8_t *out, mode_t *mode)
{
    struct vfs_file *file;
    struct stat attr = { 0 };
    int result = vfs_open(&actor->process, path, O_RDONLY, &file);
    if (result == 0) {
        result = vfs_fstat(file, &attr);
        result = result != 0 ? result : actor_read_all(file, out);
        vfs_close(file);
    }
    *mode = attr.st_mode & 0777;
    return result;
}

static bool has_content(struct actor *actor, const char *path, const char *content, bool has_mode,
                        bool is_on_host)
{
    uint8_t bytes[VFS_FILE_BYTES];
    mode_t mode = MODE;
    int size = is_on_host ? read_on_host(actor, path, bytes, &mode)
                          : actor_request(actor, CAIRN_GET, path, NULL, 0, bytes);
    mode = is_on_host ? mode : actor->got_mode & 0777;
    return run_is_outage(size) ||
           (size == (int)strlen(content) && memcmp(bytes, content, (size_t)size) == 0 &&
            (!has_mode || mode == MODE));
}

static void check_complete(const struct tree *tree, int number, struct actor *actor,
                           bool is_on_host)
{
    for (int i = tree->file_count; i-- > 0;) {
        char content[CONTENT_BYTES];
        struct path path = file_of(tree->way == BY_RENAME ? 'f' : 'w', number, i);
        content_of(number, i, content);
        if (!has_content(actor, path.text, content, tree->modes[i], is_on_host)) {
            run_fail(actor->run, "a published tree is incomplete: %s, way %d", path.text,
                     tree->way);
        }
    }
}

static void trees_verify(void *state, struct actor *actor)
{
    const struct trees *trees = state;
    struct stat attr;
    for (int i = 0; i < trees->count; i++) {
        const struct tree *tree = &trees->all[i];
        bool is_renamed = tree->way == BY_RENAME && tree->is_filled &&
                          vfs_stat(&actor->process, path_of('f', i, "").text, &attr) == 0;
        struct path rival = file_of(is_renamed ? 'f' : 'w', i, tree->rival);
        if (tree->rival >= 0 && !has_content(actor, rival.text, rival_content, false, true)) {
            run_fail(actor->run, "another client's file is overwritten: %s", rival.text);
        }
        if (tree->is_published || is_renamed) {
            check_complete(tree, i, actor, true);
        }
    }
}

/* --- A step */

static bool prepare_marker(enum way way, int number, struct actor *actor, struct vfs_file **lock)
{
    struct path marker = path_of('m', number, "");
    int error =
        way <= BY_SYNC ? 0 : actor_write_file(actor, marker.text, O_WRONLY | O_CREAT, "m", 1);
    if (error == 0 && way == BY_UNLOCK) {
        error = vfs_open(&actor->process, marker.text, O_RDONLY, lock);
        *lock = error == 0 ? *lock : NULL;
        error = error != 0 ? error : vfs_flock(*lock, LOCK_EX);
    }
    return succeeds(actor, error, "making a marker");
}

static void trees_step(void *state, struct actor *actor)
{
    struct trees *trees = state;
    if (trees->count == TREES_MAX || !random_one_in(&actor->random, STEP_EVERY)) {
        return;
    }
    size_t host = (size_t)(actor->machine - actor->run->machines);
    uint32_t syncs_before = trees->syncs_ended[host];
    int number = trees->count++;
    struct tree *tree = &trees->all[number];
    struct vfs_file *lock = NULL;
    uint64_t ways = random_one_in(&actor->random, 2) ? BY_SYNC + 1 : WAYS;
    *tree = (struct tree){ .way = (enum way)random_below(&actor->random, ways),
                           .file_count = (int)random_between(&actor->random, 1, FILES_MAX),
                           .rival = -1 };
    tree->is_filled = prepare_marker(tree->way, number, actor, &lock) && fill(tree, number, actor);
    if (random_one_in(&actor->random, 4)) {
        actor_pause(actor);
    }
    bool is_done = false;
    for (int attempt = 0; attempt < 2 && tree->is_filled && !is_done; attempt++) {
        is_done = succeeds(actor, publish(tree->way, number, actor, &lock), "publishing");
        if (!is_done && random_one_in(&actor->random, 2)) {
            trees->syncs_begun[host]++;
            succeeds(actor, sync_path(actor, "/", O_DIRECTORY), "syncing the root");
            trees->syncs_ended[host]++;
        }
        attempt += tree->way == BY_UNLOCK; /* the descriptor may be gone */
    }
    tree->is_published =
        is_done && (tree->way <= BY_SYNC || actor->run->is_calm ||
                    (tree->way <= BY_FSYNC && trees->syncs_begun[host] == syncs_before));
    if (tree->is_published) {
        check_complete(tree, number, actor, false);
    }
    if (lock != NULL) {
        vfs_close(lock);
    }
}

static void *trees_prepare(struct actor *actor)
{
    return MEM_NEW(struct trees);
}

const struct mount_workload mount_trees = {
    .name = "trees", .prepare = trees_prepare, .step = trees_step, .verify = trees_verify
};
