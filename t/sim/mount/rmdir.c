/* The workload `rmdir`: hosts make and remove the directory /spare/d while others create files in
 * it. A create may fail, and the manual admits that a create and an rmdir both succeed.
 *
 * Checks: a file whose close succeeded can be read until its creator removes it, and no rmdir
 * succeeds while such a file exists. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "sim/mount/run.h"

struct spare {
    /* For each actor: since when its file certainly exists; 0: it has none. */
    uint64_t since_us[RUN_ACTORS_MAX];
    uint64_t removing_us[RUN_ACTORS_MAX]; /* when its rmdir in progress began; else 0 */
    uint64_t removed_us;                  /* when the last rmdir succeeded, or may have */
    unsigned unknown_count;               /* of the rmdirs whose outcome is unknown */
};

static const char directory[] = "/spare/d";

static bool is_lost_race(int result)
{
    return result == -ENOENT || result == -ESTALE;
}

static void remove_directory(struct spare *spare, struct actor *actor)
{
    uint64_t *removing_us = &spare->removing_us[actor - actor->run->actors];
    uint64_t began_us = *removing_us = run_now_us(actor->run);
    int result = vfs_rmdir(&actor->process, directory);
    *removing_us = 0;
    spare->unknown_count += run_is_outage(result);
    if (result == 0 || run_is_outage(result)) {
        spare->removed_us = run_now_us(actor->run);
    }
    if (result != -ENOTEMPTY && !is_lost_race(result)) {
        actor_expect(actor, result, "rmdir");
    }
    for (int i = 0; i < RUN_ACTORS_MAX && (result == 0 || result == -ENOENT); i++) {
        if (spare->since_us[i] != 0 && spare->since_us[i] < began_us) {
            run_fail(actor->run, "rmdir: pid %d got %d for a directory with a file",
                     actor->process.pid, result);
        }
    }
}

/* Whether an rmdir that overlapped the time from `began_us` until now succeeds. */
static bool meets_removal(struct spare *spare, struct actor *actor, uint64_t began_us)
{
    uint64_t ended_us = run_now_us(actor->run);
    for (int i = 0; i < RUN_ACTORS_MAX; i++) {
        while (spare->removing_us[i] != 0 && spare->removing_us[i] <= ended_us) {
            fiber_sleep(&actor->process.fiber, 1000);
        }
    }
    return spare->removed_us >= began_us;
}

static void use_file(struct spare *spare, struct actor *actor)
{
    uint64_t *since_us = &spare->since_us[actor - actor->run->actors];
    char path[RUN_PATH_BYTES];
    struct stat attr;
    snprintf(path, sizeof path, "%s/t%d-%u", directory, actor->process.pid, actor->serial++);
    int flags = O_WRONLY | O_CREAT | (random_one_in(&actor->random, 2) ? O_EXCL : O_TRUNC);
    int result = actor_write_file(actor, path, flags, "data", 4);
    if (is_lost_race(result) || !actor_expect(actor, result, "creating a file")) {
        return;
    }
    *since_us = run_now_us(actor->run);
    /* A call that is inside the directory when an rmdir succeeds finds it empty. An rmdir of unknown
     * outcome can take effect after it has returned, but only once. A lost file stays absent. */
    uint64_t began_us;
    unsigned excused = 0;
    do {
        actor_pause(actor);
        began_us = run_now_us(actor->run);
        result = vfs_stat(&actor->process, path, &attr);
    } while (result == -ENOENT &&
             (meets_removal(spare, actor, began_us) || excused++ < spare->unknown_count));
    *since_us = 0;
    if (result == 0 && attr.st_size == 4) {
        result = vfs_unlink(&actor->process, path);
        actor_expect(actor, is_lost_race(result) ? 0 : result, "removing a file");
    } else if (result == 0 || result == -ENOENT) {
        run_fail(actor->run, "an acknowledged file is lost: %s", path);
    } else if (result != -ESTALE) {
        actor_expect(actor, result, "stat of a file");
    }
}

static void rmdir_step(void *state, struct actor *actor)
{
    uint64_t draw = random_below(&actor->random, 8);
    if (draw < 2) {
        int result = vfs_mkdir(&actor->process, directory);
        actor_expect(actor, result == -EEXIST ? 0 : result, "mkdir");
    } else if (draw < 5) {
        remove_directory(state, actor);
    } else if (draw < 6) {
        use_file(state, actor);
    }
}

static void *rmdir_prepare(struct actor *actor)
{
    actor_expect(actor, vfs_mkdir(&actor->process, "/spare"), "mkdir");
    return MEM_NEW(struct spare);
}

const struct mount_workload mount_rmdir = { .name = "rmdir",
                                            .prepare = rmdir_prepare,
                                            .step = rmdir_step };
