/* Random jobs that write their output to one file again and again, as `job >out` does. A job is a
 * tree of processes on host A that fork, write, close and exit in any order, so some outlive their
 * parents. After each step, a stranger on A or a process on B may read the file. No fault strikes.
 *
 *   J1  A reads all that was written (rule 1).
 *   J2  A close stores the file, and so B reads it (rule 2). But while the opener has a descriptor,
 *       it need not if the job is a shell's redirection, or if the child has written nothing.
 *   J3  B reads nothing else until a change is four seconds old (rule 4). It may if a child closes
 *       the file after another has written, unless that is a redirection.
 *   J4  After a write has failed with EFBIG, the previous output stays, and nothing is saved. The
 *       file cannot be renamed or synced, but its directory can be renamed.
 *   J5  A full rescue directory refuses the writes of exactly those users whose files wait for it. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "sim/mount/run.h"

enum {
    FILES = 3,
    RUNS_MAX = 8, /* for each file */
    MEMBERS_MAX = 5,
    STEPS_MAX = 20, /* then the members only exit */
    USERS = 3,
    PAUSE_US = 700 * 1000,
    QUICK_US = 4 * SECOND_US, /* J3 */
    PREVIOUS = -1,            /* in place of a size of the output */
    POLL_US = 200,
};

struct member {
    struct vfs_process process;
    int (*call)(struct member *self);
    int result;
    struct vfs_file *file; /* NULL: it has no descriptor */
    bool is_alive, has_written;
};

/* Fibers have no argument. */
static struct {
    struct actor *director;
    struct member members[MEMBERS_MAX], stranger, reader, remote;
    int member_count;
    char directory[16], path[RUN_PATH_BYTES];
    char previous[STEPS_MAX + 1], output[STEPS_MAX + 1], seen[VFS_FILE_BYTES];
    char letter;
    int stored_min, stored_max; /* how much of the output B may read */
    uint64_t changed_us;        /* of the first change beyond stored_min; 0: none */
    bool is_first_run, is_redirection, has_child_written, is_refused;
} job;

static unsigned draw(unsigned bound)
{
    return (unsigned)random_below(&job.director->random, bound);
}

static void require(bool holds, const char *what)
{
    if (!holds) {
        run_fail(job.director->run,
                 "jobs: %s (%s: previous \"%s\", new \"%s\", last read \"%.20s\")", what, job.path,
                 job.previous, job.output, job.seen);
        fiber_wait(fiber_current());
    }
}

/* --- What a process can do. Each returns a negative errno on failure. */

static int open_output(struct member *self)
{
    return vfs_open(&self->process, job.path, O_WRONLY | O_CREAT | O_TRUNC, &self->file);
}

/* A shell makes the file its descriptor 1, and closes the descriptor that it got from open. */
static int redirect(struct member *self)
{
    vfs_redirect(self->file);
    return vfs_close(self->file);
}

static int open_to_read(struct member *self)
{
    return vfs_open(&self->process, job.path, O_RDONLY, &self->file);
}

static int open_to_edit(struct member *self)
{
    return vfs_open(&self->process, job.path, O_WRONLY | O_CREAT, &self->file);
}

static int write_letter(struct member *self)
{
    return vfs_write(self->file, &job.letter, 1);
}

/* It does not cover the file, so it is no rewrite. */
static int write_second_letter(struct member *self)
{
    return vfs_pwrite(self->file, &job.letter, 1, 1);
}

static int write_too_far(struct member *self)
{
    return vfs_pwrite(self->file, &job.letter, 1, (off_t)1 << 41);
}

static int close_file(struct member *self)
{
    int error = self->file ? vfs_close(self->file) : 0;
    self->file = NULL;
    return error;
}

/* Its children get a new parent only after its descriptors are closed. */
static int leave(struct member *self)
{
    self->process.is_exiting = true;
    int error = close_file(self);
    vfs_exit(&self->process);
    return error;
}

static int cat(struct member *self)
{
    int size = open_to_read(self);
    size = size < 0 ? size : actor_read_all(self->file, (uint8_t *)job.seen);
    job.seen[size < 0 ? 0 : size] = 0;
    close_file(self);
    return size;
}

static int sync_file(struct member *self)
{
    int error = open_to_read(self);
    error = error < 0 ? error : vfs_fsync(self->file);
    close_file(self);
    return error;
}

static int rename_and_back(struct member *self, const char *path)
{
    int error = vfs_rename(&self->process, path, "/published", 0);
    return error < 0 ? error : vfs_rename(&self->process, "/published", path, 0);
}

static int move_file(struct member *self)
{
    return rename_and_back(self, job.path);
}

static int move_directory(struct member *self)
{
    return rename_and_back(self, job.directory);
}

static int make_directory(struct member *self)
{
    return vfs_mkdir(&self->process, job.directory);
}

/* --- Running processes */

static void on_returned(struct vfs_process *process, int result)
{
    run_count_call(job.director->run, result);
}

static void member_main(struct fiber *fiber)
{
    struct member *self = container_of(fiber, struct member, process.fiber);
    self->result = self->call(self);
}

static void start(struct member *member, int (*call)(struct member *self))
{
    member->call = call;
    fiber_start(&member->process.fiber, &job.director->run->world->schedule, member_main);
}

static int await(const struct member *member)
{
    while (!member->process.fiber.is_done) {
        fiber_sleep(fiber_current(), POLL_US);
    }
    return member->result;
}

static int perform(struct member *member, int (*call)(struct member *self))
{
    start(member, call);
    return await(member);
}

static void succeed(struct member *member, int (*call)(struct member *self))
{
    require(perform(member, call) >= 0, "a call fails");
}

static void spawn(struct member *member, struct member *parent, int host)
{
    struct vfs *vfs = job.director->run->machines[host].vfs;
    *member = (struct member){ .process = { .fiber = member->process.fiber,
                                            .pid = vfs_last_pid(vfs) + 1,
                                            .returned = on_returned },
                               .is_alive = true };
    if (parent) {
        vfs_fork(&parent->process, &member->process);
        member->file = parent->file;
    } else {
        vfs_attach(&member->process, vfs);
    }
}

/* --- The rules */

static bool is_open(void)
{
    for (const struct member *at = job.members; at < job.members + job.member_count; at++) {
        if (at->file) {
            return true;
        }
    }
    return false;
}

static void note_change(void)
{
    job.changed_us = job.changed_us != 0 ? job.changed_us : run_now_us(job.director->run);
}

/* J3 */
static int stored_max(void)
{
    if (job.changed_us != 0 && run_now_us(job.director->run) >= job.changed_us + QUICK_US &&
        !job.is_refused) {
        job.stored_max = (int)strlen(job.output);
    }
    return job.stored_max;
}

static bool reads(struct member *member, const char *text)
{
    succeed(member, cat);
    return strcmp(job.seen, text) == 0;
}

static void check_readers(void)
{
    require(job.is_refused || reads(&job.stranger, job.output), "J1: the output is hidden");
    int size = perform(&job.remote, cat);
    if (job.is_first_run ? size == -ENOENT : size >= 0 && strcmp(job.seen, job.previous) == 0) {
        bool is_same = !job.is_first_run && size == 0 && job.stored_min == 0;
        require(job.stored_min == PREVIOUS || is_same, "J2: a close has not stored the file");
        return;
    }
    require(size >= 0 && strncmp(job.seen, job.output, (size_t)size) == 0, "B reads other bytes");
    require(size >= job.stored_min, "J2: a close has not stored the file");
    require(size <= stored_max(), "J3: a quick rewrite appears in parts");
}

static void check_unpublishable(void)
{
    require(perform(&job.stranger, draw(2) ? move_file : sync_file) < 0,
            "J4: a refused rewrite is published");
}

/* --- Jobs */

static void add_output(struct member *member)
{
    note_change();
    int result = perform(member, write_letter);
    require(result == 1 || (result == -ESTALE && job.is_refused), "a write fails");
    job.output[strlen(job.output)] = job.letter;
    member->has_written = true;
    job.has_child_written |= member != job.members;
}

/* J2 and J3 */
static void let_go(struct member *member, bool exits)
{
    bool is_close = member->file && !job.is_refused;
    member->is_alive = !exits;
    require(perform(member, exits ? leave : close_file) == 0 || job.is_refused, "a close fails");
    bool must_store = !job.members[0].file || (member->has_written && !job.is_redirection);
    if (is_close && (must_store || (job.has_child_written && !job.is_redirection))) {
        job.stored_max = (int)strlen(job.output);
    }
    if (is_close && must_store) {
        job.stored_min = job.stored_max;
        job.changed_us = 0;
    }
}

static void take_step(struct member *member)
{
    unsigned choice = draw(40);
    if (choice < 12 && job.member_count < MEMBERS_MAX) {
        spawn(&job.members[job.member_count++], member, 0);
    } else if (choice < 24 && member->file) {
        add_output(member);
    } else if (choice == 24 && member->file && !job.is_first_run && stored_max() == PREVIOUS) {
        require(perform(member, write_too_far) == -EFBIG, "a file has no limit");
        job.is_refused = true;
    } else if (choice > 24 && choice < 30) {
        fiber_sleep(fiber_current(), PAUSE_US);
    } else if (choice >= 30) {
        let_go(member, draw(2));
    }
}

static void run_job(void)
{
    struct run *run = job.director->run;
    uint64_t saved = run->machines[0].saved_count;
    memset(job.output, 0, sizeof job.output);
    job.letter++;
    job.member_count = 1;
    job.stored_min = job.stored_max = PREVIOUS;
    job.changed_us = run_now_us(run);
    job.is_redirection = draw(2);
    job.has_child_written = job.is_refused = false;
    spawn(&job.members[0], NULL, 0);
    succeed(&job.members[0], open_output);
    if (job.is_redirection) {
        succeed(&job.members[0], redirect);
    }
    for (int step = 0; step < STEPS_MAX && is_open(); step++) {
        struct member *member = &job.members[draw((unsigned)job.member_count)];
        if (member->is_alive) {
            take_step(member);
        }
        if (draw(3) == 0) {
            check_readers();
        }
    }
    for (int i = 0; i < job.member_count; i++) {
        if (job.members[i].is_alive) {
            let_go(&job.members[i], true);
        }
    }
    if (job.is_refused) {
        check_unpublishable();
        require(run->machines[0].saved_count == saved, "J4: a refused rewrite is saved");
        require(perform(&job.stranger, move_directory) == 0, "J4: its directory is stuck");
    } else {
        memcpy(job.previous, job.output, sizeof job.previous);
    }
    require(reads(&job.remote, job.previous), "J2: the job leaves other contents");
}

/* A reader keeps the mount's state of the file from one run to the next. */
static void rerun_job(int number)
{
    snprintf(job.directory, sizeof job.directory, "/job%d", number);
    snprintf(job.path, sizeof job.path, "%s/out", job.directory);
    succeed(&job.stranger, make_directory);
    job.letter = 'a';
    for (unsigned i = 0, runs = 2 + draw(RUNS_MAX - 1); i < runs; i++) {
        job.is_first_run = i == 0;
        run_job();
        if (!job.reader.file && draw(2)) {
            succeed(&job.reader, open_to_read);
        }
    }
    succeed(&job.reader, close_file);
}

/* --- J5 */

/* Returns the result of the write, and leaves the file open. */
static int edit(struct member *member)
{
    job.letter++;
    succeed(member, open_to_edit);
    return perform(member, write_second_letter);
}

static void fill_rescue_directory(void)
{
    struct machine *machine = &job.director->run->machines[0];
    bool is_waiting[USERS] = { false };
    machine->is_rescue_full = true;
    job.letter = 'A';
    for (int i = 0; i < 2 * USERS; i++) {
        uid_t user = job.stranger.process.uid = draw(USERS);
        snprintf(job.path, sizeof job.path, "%s/edited%d", job.directory, i);
        require(edit(&job.stranger) == (is_waiting[user] ? -ENOSPC : 1),
                "J5: the wrong users are refused");
        succeed(&job.stranger, close_file);
        if (!is_waiting[user] && draw(2)) {
            require(edit(&job.stranger) == 1 && edit(&job.remote) == 1, "an edit fails");
            succeed(&job.remote, close_file);
            require(perform(&job.stranger, close_file) == -ESTALE, "two edits do not conflict");
            is_waiting[user] = true;
        }
    }
    machine->is_rescue_full = false;
    machine->waiting_users = 0;
    job.stranger.process.uid = 0;
}

void reruns_direct(struct fiber *fiber)
{
    job.director = container_of(fiber, struct actor, process.fiber);
    spawn(&job.stranger, NULL, 0);
    spawn(&job.reader, NULL, 0);
    spawn(&job.remote, NULL, 1);
    for (int i = 0, full = (int)draw(FILES); i < FILES; i++) {
        if (i == full) {
            fill_rescue_directory();
        }
        rerun_job(i);
    }
}
