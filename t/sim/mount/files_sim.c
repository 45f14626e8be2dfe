/* Runs the checker for open files (files.h) on the first two simulated hosts. The plain client's
 * fiber directs, and starts a process's fiber for each call. No fault strikes. */
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "base/check.h"
#include "sim/mount/files.h"
#include "sim/mount/run.h"

enum {
    SEQUENCES = 12, /* in a run */
    REPLAYS_MAX = 300,
    SLEEP_US = SECOND_US, /* 100 ms until the store begins, and time for a slow recall */
    LONG_SLEEP_US = 5 * SECOND_US + SLEEP_US,
    HANG_US = 20 * SECOND_US,
    FREED_US = WORKLOAD_KEEP_REPLACED_MS * 1000 + SECOND_US, /* then only held chunks are left */
};

struct director {
    struct files_driver driver;
    struct actor *actor;
    struct vfs_file *files[FILES_DESCRIPTORS];
    bool appends[FILES_DESCRIPTORS];
    uint32_t directory;
    /* The call in progress. */
    const struct files_step *step;
    struct files_result *result;
};

/* A fiber has no argument. */
static struct director the_director;

static int read_to_end(struct vfs_file *file, const struct files_step *step,
                       struct files_result *result)
{
    off_t start = (off_t)step->offset * step->unit_bytes;
    int got;
    do {
        got = (step->way == FILES_PLAIN ? vfs_pread : vfs_splice)(
            file, result->bytes + result->size, (size_t)(FILES_BYTES_MAX - result->size),
            start + result->size);
        result->size += got > 0 ? got : 0;
    } while (got > 0 && result->size < FILES_BYTES_MAX);
    return got;
}

static int write_letters(struct director *director, struct vfs_file *file)
{
    const struct files_step *step = director->step;
    const uint8_t *bytes = director->result->bytes;
    size_t size = (size_t)step->count * (size_t)step->unit_bytes;
    int done = director->appends[step->descriptor]
                   ? vfs_write(file, bytes, size)
                   : vfs_pwrite(file, bytes, size, (off_t)step->offset * step->unit_bytes);
    director->result->size = vfs_position(file);
    return done >= 0 && (size_t)done < size ? -EMSGSIZE : done;
}

static int lock(struct vfs_file *file, const struct files_step *step)
{
    if (!step->is_fcntl) {
        return vfs_flock(file, step->flags);
    }
    int type = step->flags & LOCK_UN ? F_UNLCK : step->flags & LOCK_SH ? F_RDLCK : F_WRLCK;
    return vfs_lock_range(file, step->flags & LOCK_NB ? F_SETLK : F_SETLKW, (short)type, 0, 0);
}

static int cat(struct director *director, struct vfs_process *process, const char *path)
{
    struct vfs_file *file;
    int error = vfs_open(process, path, O_RDONLY, &file);
    if (error != 0) {
        return error;
    }
    error = read_to_end(file, director->step, director->result);
    int closed = vfs_close(file);
    return error < 0 ? error : closed;
}

static int make_call(struct director *director, struct vfs_process *process)
{
    const struct files_step *step = director->step;
    struct vfs_file *file = director->files[step->descriptor];
    char path[RUN_PATH_BYTES], new_path[RUN_PATH_BYTES];
    snprintf(path, sizeof path, "/files%u/%c", director->directory, 'f' + step->name);
    snprintf(new_path, sizeof new_path, "/files%u/%c", director->directory, 'f' + step->new_name);
    switch (step->call) {
    case FILES_OPEN:
        director->appends[step->descriptor] = step->flags & O_APPEND;
        return vfs_open(process, path, step->flags, &director->files[step->descriptor]);
    case FILES_STAT:
        return vfs_stat(process, path, &director->result->attr);
    case FILES_CHMOD:
        return vfs_chmod(process, path, (mode_t)step->flags);
    case FILES_TRUNCATE:
        return vfs_truncate(process, path, (off_t)step->offset * step->unit_bytes);
    case FILES_RENAME:
        return vfs_rename(process, path, new_path, 0);
    case FILES_UNLINK:
        return vfs_unlink(process, path);
    case FILES_CAT:
        return cat(director, process, path);
    case FILES_SLEEP:
        fiber_sleep(&process->fiber, step->flags == FILES_SLEEP_LONG ? LONG_SLEEP_US : SLEEP_US);
        return 0;
    case FILES_READ:
        return read_to_end(file, step, director->result);
    case FILES_WRITE:
        return write_letters(director, file);
    case FILES_FTRUNCATE:
        return vfs_ftruncate(file, (off_t)step->offset * step->unit_bytes);
    case FILES_FSTAT:
        return vfs_fstat(file, &director->result->attr);
    case FILES_FSYNC:
        return vfs_fsync(file);
    case FILES_LOCK:
        return lock(file, step);
    case FILES_CLOSE_DUP:
        vfs_dup(file);
        return vfs_close(file);
    default:
        return vfs_close(file);
    }
}

static void process_call(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    actor_pause(actor);
    int result = make_call(&the_director, &actor->process);
    the_director.result->error = result < 0 ? -result : 0;
    fiber_wake(&the_director.actor->process.fiber, 0);
}

static void process_mkdir(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    char path[RUN_PATH_BYTES];
    snprintf(path, sizeof path, "/files%u", ++the_director.directory);
    actor_expect(actor, vfs_mkdir(&actor->process, path), "mkdir");
    fiber_wake(&the_director.actor->process.fiber, 0);
}

static void run_in_process(int number, void (*main)(struct fiber *fiber))
{
    struct run *run = the_director.actor->run;
    int host = number % FILES_HOSTS;
    struct actor *actor = &run->actors[host * RUN_PROCESSES_MAX + number / FILES_HOSTS];
    CHECK(actor->machine == &run->machines[host]);
    fiber_start(&actor->process.fiber, &run->world->schedule, main);
    fiber_sleep(&the_director.actor->process.fiber, HANG_US);
    if (!actor->process.fiber.is_done) {
        vfs_log_requests(actor->process.vfs);
        run_fail(run, "open files: %s of pid %d hangs", actor->process.call, actor->process.pid);
        fiber_wait(&the_director.actor->process.fiber);
    }
}

static void driver_begin(struct files_driver *driver)
{
    run_in_process(0, process_mkdir);
}

static void driver_call(struct files_driver *driver, const struct files_step *step,
                        struct files_result *result)
{
    the_director.step = step;
    the_director.result = result;
    run_in_process(step->descriptor / 2, process_call);
    if (the_director.actor->run->has_chunks && result->error == 0 &&
        (step->call == FILES_UNLINK || step->call == FILES_RENAME)) {
        fiber_sleep(&the_director.actor->process.fiber, FREED_US);
    }
}

static uint64_t driver_now_us(struct files_driver *driver)
{
    return run_now_us(the_director.actor->run);
}

void files_direct(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    const struct world_options *options = actor->run->world->options;
    the_director.actor = actor;
    the_director.driver = (struct files_driver){ .host_count = FILES_HOSTS,
                                                 .can_sleep = true,
                                                 .begin = driver_begin,
                                                 .call = driver_call,
                                                 .now_us = driver_now_us };
    /* A trace should end at the mismatch, without the replays. */
    int replays_max = options->trace ? 0 : REPLAYS_MAX;
    for (uint64_t i = 0; i < SEQUENCES; i++) {
        if (!files_check(&the_director.driver, options->seed * SEQUENCES + i, replays_max,
                         stderr)) {
            run_fail(actor->run, "open files: a result differs from the model");
            return;
        }
    }
}
