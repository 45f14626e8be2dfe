/* The workload `removals`, for hosts that mount with -o defer_unlink (fuse/file/unlinks.c). A
 * process fills a directory and unlinks its files. It uses a name again at once, and then makes one
 * of the calls that wait for the deletes. Sometimes a plain client overwrites a file that is not
 * deleted yet.
 *
 * Checks: a removed file is gone at once for its own host, and for all after that call. Its name is
 * free. If a delete has failed, the call fails. No delete removes a later file. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "sim/mount/run.h"

enum { BATCHES_MAX = 300, FILES_MAX = 6, STEP_EVERY = 6, SLOW_US = 20 * 1000, SYNCS_MAX = 3 };

enum way { BY_RMDIR, BY_SYNC, BY_RENAME, BY_UNLOCK, WAYS };

struct batch {
    enum way way;
    int number, file_count;
    /* The last file's name may be taken again, by the plain client or by the process. */
    const char *successor; /* its contents; or NULL */
    bool is_overwritten;   /* before the delete, which must therefore fail */
    bool is_settled;       /* the call has succeeded */
};

struct removals {
    struct batch all[BATCHES_MAX];
    int count;
};

struct path {
    char text[RUN_PATH_BYTES];
};

/* `kind` is r for the directory, m for it after its rename, and l for its lock file. */
static struct path path_of(char kind, const struct batch *batch)
{
    struct path path;
    snprintf(path.text, sizeof path.text, "/%c%d", kind, batch->number);
    return path;
}

static struct path file_of(char kind, const struct batch *batch, int file)
{
    struct path path;
    snprintf(path.text, sizeof path.text, "/%c%d/%d", kind, batch->number, file);
    return path;
}

static int sync_directory(struct actor *actor, const struct batch *batch)
{
    struct vfs_file *file;
    int error = vfs_open(&actor->process, path_of('r', batch).text, O_DIRECTORY, &file);
    if (error == 0) {
        error = vfs_fsync(file);
        vfs_close(file);
    }
    return error;
}

/* --- Before the unlinks */

static void count_name(void *count, const char *name)
{
    *(int *)count += name[0] != '.';
}

/* Returns the number of entries, or an error. */
static int list(struct actor *actor, const struct batch *batch)
{
    struct vfs_file *file;
    int count = 0;
    int error = vfs_open(&actor->process, path_of('r', batch).text, O_DIRECTORY, &file);
    if (error == 0) {
        error = vfs_readdir(file, count_name, &count);
        vfs_close(file);
    }
    return error != 0 ? error : count;
}

static int fill(struct actor *actor, const struct batch *batch)
{
    int error = vfs_mkdir(&actor->process, path_of('r', batch).text);
    for (int i = 0; i < batch->file_count && error == 0; i++) {
        error = actor_write_file(actor, file_of('r', batch, i).text, O_WRONLY | O_CREAT, "old", 3);
    }
    actor_pause(actor); /* a file is closed only after its RELEASE */
    return error != 0 ? error : list(actor, batch);
}

/* An exclusive lock would keep the unlinks from being deferred. */
static int take_lock(struct actor *actor, const struct batch *batch, struct vfs_file **lock)
{
    struct path path = path_of('l', batch);
    int error = actor_write_file(actor, path.text, O_WRONLY | O_CREAT, "l", 1);
    error = error != 0 ? error : vfs_open(&actor->process, path.text, O_RDONLY, lock);
    *lock = error == 0 ? *lock : NULL;
    return error != 0 ? error : vfs_flock(*lock, LOCK_SH);
}

static void delay_requests(const struct actor *actor, uint32_t delay_us)
{
    struct world *world = actor->run->world;
    for (uint32_t node = 0; node < world->node_count; node++) {
        world->network.distance_us[actor->machine->caller.env->machine][node] = delay_us;
    }
}

/* --- Right after them. These return false if the outcome is unknown. */

/* A crash of the worker can take a delete. The file then stays, and the mount must be stopped. */
static bool is_stopped(const struct actor *actor)
{
    return actor->machine->is_stopped;
}

static bool look_for_files(struct actor *actor, const struct batch *batch, const char *path)
{
    struct stat attr;
    bool lists = random_one_in(&actor->random, 2);
    int result = lists ? list(actor, batch) : vfs_stat(&actor->process, path, &attr);
    if (!run_is_outage(result) && result != (lists ? 0 : -ENOENT) && !is_stopped(actor)) {
        run_fail(actor->run, "a removed file is visible on its own host: %s, result %d", path,
                 result);
    }
    return true;
}

static bool create_again(struct actor *actor, struct batch *batch, const char *path)
{
    int flags = O_WRONLY | O_CREAT | (random_one_in(&actor->random, 2) ? O_EXCL : O_APPEND);
    int result = actor_write_file(actor, path, flags, "new", 3);
    batch->successor = result == 0 ? "new" : NULL;
    if (result == -EEXIST && is_stopped(actor)) {
        return false;
    }
    return actor_expect(actor, result, "creating a removed name");
}

static bool overwrite(struct actor *actor, struct batch *batch, const char *path)
{
    int result = actor_overwrite(actor, path, "rival", 5);
    batch->is_overwritten = result == 0;
    batch->successor = result == 0 ? "rival" : NULL;
    return result != -EIO;
}

/* A failed delete is an error, which a calm run must not have. */
static bool use_last_name(struct actor *actor, struct batch *batch)
{
    struct path path = file_of('r', batch, batch->file_count - 1);
    switch (random_below(&actor->random, 5)) {
    case 0:
        return look_for_files(actor, batch, path.text);
    case 1:
        return batch->way == BY_RMDIR || create_again(actor, batch, path.text);
    case 2:
        return actor->run->is_calm || overwrite(actor, batch, path.text);
    default:
        return true;
    }
}

/* --- The call that waits */

static int settle(struct actor *actor, const struct batch *batch, struct vfs_file *lock)
{
    struct path directory = path_of('r', batch);
    switch (batch->way) {
    case BY_RMDIR:
        return vfs_rmdir(&actor->process, directory.text);
    case BY_SYNC:
        return sync_directory(actor, batch);
    case BY_RENAME:
        return vfs_rename(&actor->process, directory.text, path_of('m', batch).text, 0);
    default:
        return vfs_flock(lock, LOCK_UN);
    }
}

/* Returns the size, or an error. */
static int get(struct actor *actor, char kind, const struct batch *batch, int file, uint8_t *out)
{
    return actor_request(actor, CAIRN_GET, file_of(kind, batch, file).text, NULL, 0, out);
}

static void check_files(struct actor *actor, const struct batch *batch)
{
    uint8_t bytes[VFS_FILE_BYTES];
    char kind = batch->way == BY_RENAME && batch->is_settled ? 'm' : 'r';
    int last = batch->file_count - 1;
    for (int i = last - (batch->successor != NULL); i >= 0 && batch->is_settled; i--) {
        if (get(actor, kind, batch, i, bytes) >= 0) {
            run_fail(actor->run, "a removed file still exists: %s, way %d",
                     file_of(kind, batch, i).text, batch->way);
        }
    }
    if (batch->successor == NULL) {
        return;
    }
    int size = get(actor, kind, batch, last, bytes);
    if (size == -ENOENT && batch->way == BY_RENAME) { /* a rename that timed out may land later */
        size = get(actor, 'm', batch, last, bytes);
    }
    if (!run_is_outage(size) && (size != (int)strlen(batch->successor) ||
                                 memcmp(bytes, batch->successor, (size_t)size) != 0)) {
        run_fail(actor->run, "a delete has removed a later file: %s",
                 file_of(kind, batch, last).text);
    }
}

static void remove_files(struct actor *actor, struct batch *batch, struct vfs_file *lock)
{
    bool is_known = true;
    run_note_change(actor->run, actor->machine);
    delay_requests(actor, random_one_in(&actor->random, 2) ? SLOW_US : 0);
    for (int i = 0; i < batch->file_count && is_known; i++) {
        int result = vfs_unlink(&actor->process, file_of('r', batch, i).text);
        is_known = actor_expect(actor, result, "unlink");
    }
    delay_requests(actor, 0);
    if (is_known && use_last_name(actor, batch)) {
        batch->is_settled = actor_expect(actor, settle(actor, batch, lock), "awaiting the deletes");
    }
    if (batch->is_settled && batch->is_overwritten && batch->way != BY_UNLOCK) {
        run_fail(actor->run, "a failed delete is not reported: %s, way %d",
                 path_of('r', batch).text, batch->way);
    }
    check_files(actor, batch);
    /* Until it is reported, a failed delete stops all removals on this host. */
    for (int i = 0; i < SYNCS_MAX && (!batch->is_settled || batch->is_overwritten); i++) {
        if (sync_directory(actor, batch) == 0) {
            break;
        }
    }
}

static void removals_step(void *state, struct actor *actor)
{
    struct removals *removals = state;
    if (removals->count == BATCHES_MAX || !random_one_in(&actor->random, STEP_EVERY)) {
        return;
    }
    struct batch *batch = &removals->all[removals->count];
    struct vfs_file *lock = NULL;
    *batch = (struct batch){ .way = (enum way)random_below(&actor->random, WAYS),
                             .number = removals->count++,
                             .file_count = (int)random_between(&actor->random, 1, FILES_MAX) };
    int result = batch->way == BY_UNLOCK ? take_lock(actor, batch, &lock) : 0;
    if (actor_expect(actor, result != 0 ? result : fill(actor, batch), "filling a directory")) {
        remove_files(actor, batch, lock);
    }
    if (lock != NULL) {
        vfs_close(lock);
    }
}

static void removals_verify(void *state, struct actor *actor)
{
    const struct removals *removals = state;
    for (int i = 0; i < removals->count && actor == actor->run->actors; i++) {
        check_files(actor, &removals->all[i]);
    }
}

static void *removals_prepare(struct actor *actor)
{
    return MEM_NEW(struct removals);
}

const struct mount_workload mount_removals = {
    .name = "removals",
    .prepare = removals_prepare,
    .step = removals_step,
    .verify = removals_verify,
};
