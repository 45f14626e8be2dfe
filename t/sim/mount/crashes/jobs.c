/* The workload `jobs`: shell scripts on hosts whose workers crash. Each step is one script, in a
 * directory of its own, and each command is another process. Like a shell, a script ignores the
 * result of close. The operator starts no script on a stopped mount, and accepts its losses when
 * the others have ended.
 *
 * The checks know nothing of the ledger. They are stated with each script. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "sim/mount/run.h"

enum { TEXT_BYTES = 8, STEP_EVERY = 3, CRASH_EVERY = 20, IDLE_US = 150 * 1000 };

static const char old_text[] = "old text", new_text[] = "NEW TEXT";

struct script {
    struct actor *actor;
    struct vfs_process *process;
    char directory[VFS_NAME_BYTES];
    int mode; /* of its job's redirection */
};

/* Where crashes are the only fault, no call fails unless the mount is stopped. */
static bool succeeds(const struct script *script, int result)
{
    struct actor *actor = script->actor;
    if (result < 0 && actor->run->has_only_crashes && !actor->machine->is_stopped) {
        run_fail(actor->run, "crash: %s without a stop in %s", strerrorname_np(-result),
                 script->directory);
    }
    return actor_expect(actor, result, "a command of a script");
}

/* Scripts spend little of their time at these points, so some crashes are aimed here. */
static void idle(const struct script *script)
{
    struct random *random = &script->actor->random;
    if (!script->actor->run->is_ending && random_one_in(random, CRASH_EVERY)) {
        script->actor->machine->steps_left = 1;
    }
    fiber_sleep(&script->process->fiber,
                random_delay(random, random_one_in(random, 2) ? IDLE_US : 100));
}

static void next_command(const struct script *script)
{
    idle(script);
    actor_replace_process(script->actor);
}

static int ask_cluster(const struct script *script, enum cairn_verb verb, const char *name,
                       uint8_t *out)
{
    char path[RUN_PATH_BYTES];
    snprintf(path, sizeof path, "%s/%s", script->directory, name);
    return actor_request(script->actor, verb, path, out ? NULL : new_text, out ? 0 : TEXT_BYTES,
                         out);
}

static int cat(const struct script *script, const char *name, uint8_t *out)
{
    struct vfs_file *file;
    int result = vfs_open(script->process, name, O_RDONLY, &file);
    if (result == 0) {
        result = actor_read_all(file, out);
        vfs_close(file);
    }
    return result;
}

static void count_name(void *count, const char *name)
{
    *(int *)count += name[0] != '.';
}

/* Returns the number of names. */
static int ls(const struct script *script)
{
    struct vfs_file *file;
    int count = 0,
        result = vfs_open(script->process, script->directory, O_RDONLY | O_DIRECTORY, &file);
    if (result == 0) {
        idle(script);
        result = vfs_readdir(file, count_name, &count);
        vfs_close(file);
    }
    return result < 0 ? result : count;
}

static void expect_new(const struct script *script, const uint8_t *bytes, int size,
                       const char *what)
{
    if (!run_is_outage(size) &&
        (size < TEXT_BYTES || memcmp(bytes + size - TEXT_BYTES, new_text, TEXT_BYTES) != 0)) {
        run_fail(script->actor->run, "crash: %s in %s", what, script->directory);
    }
}

/* `job >NAME`, `job >>NAME` or `job 1<>NAME`. Returns whether the job exits with 0. Some jobs ignore
 * failed writes. */
static bool redirect(const struct script *script, const char *name)
{
    struct vfs_file *file;
    bool is_careless =
        script->actor->run->has_only_crashes && random_one_in(&script->actor->random, 3);
    bool is_well = true;
    if (!succeeds(script, vfs_open(script->process, name, script->mode | O_CREAT, &file))) {
        return false;
    }
    for (int at = 0; at < TEXT_BYTES; at += TEXT_BYTES / 2) {
        idle(script);
        is_well &= succeeds(script, vfs_write(file, new_text + at, TEXT_BYTES / 2)) || is_careless;
    }
    idle(script);
    vfs_close(file);
    return is_well;
}

/* `job >f && gzip f && rm src`: gzip gets the whole output, and rm works only if that is stored. */
static void use_output(const struct script *script)
{
    uint8_t bytes[VFS_FILE_BYTES];
    if (!redirect(script, "f")) {
        return;
    }
    next_command(script);
    expect_new(script, bytes, cat(script, "f", bytes), "a script reads what has lost its bytes");
    if (succeeds(script, vfs_mkdir(script->process, "done"))) {
        expect_new(script, bytes, ask_cluster(script, CAIRN_GET, "f", bytes),
                   "a script goes on after it has lost its bytes");
    }
}

/* `ssh host 'job >tmp' && ssh host mv tmp report`: the report is whole. */
static void publish_output(const struct script *script)
{
    uint8_t bytes[VFS_FILE_BYTES];
    const char *name = random_one_in(&script->actor->random, 2) ? "f" : "tmp";
    if (!redirect(script, name)) {
        return;
    }
    idle(script);
    actor_log_in(script->actor);
    if (vfs_rename(script->process, name, "report", 0) == 0) {
        expect_new(script, bytes, ask_cluster(script, CAIRN_GET, "report", bytes),
                   "an incomplete file is published");
    }
}

/* Makes some change, as the next step of a script. Returns whether that succeeds. */
static bool change(const struct script *script)
{
    switch (random_below(&script->actor->random, 3)) {
    case 0:
        return succeeds(script, vfs_unlink(script->process, "f"));
    case 1:
        return succeeds(script, vfs_mkdir(script->process, "done"));
    default:
        return succeeds(script, actor_write_file(script->actor, "f", O_RDWR, new_text, TEXT_BYTES));
    }
}

/* `ssh host 'job <f >>out' && ssh host 'cat out; ls'; ssh host rm f`: a later session reads the
 * output, lists its directory or changes anything only if all of it is stored, even after a reopen. */
static void follow_output(const struct script *script)
{
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    if (random_one_in(&script->actor->random, 2)) {
        actor_write_file(script->actor, "out", O_WRONLY | O_CREAT, old_text, TEXT_BYTES);
    }
    if (!redirect(script, "out")) {
        return;
    }
    idle(script);
    actor_log_in(script->actor);
    if (random_one_in(&script->actor->random, 2) &&
        vfs_open(script->process, "out", O_WRONLY | O_APPEND, &file) == 0) {
        vfs_close(file);
    }
    int size = cat(script, "out", bytes);
    if (size != -ENOENT) {
        expect_new(script, bytes, size, "a later session reads a lost output");
    }
    if (succeeds(script, ls(script))) {
        expect_new(script, bytes, ask_cluster(script, CAIRN_GET, "out", bytes),
                   "a listing hides a lost output");
    }
    if (change(script)) {
        expect_new(script, bytes, ask_cluster(script, CAIRN_GET, "out", bytes),
                   "a later session goes on after a lost output");
    }
}

/* `(flock 9; cat f; mkdir done) 9<f`: no command works once a crash has taken the lock, not even
 * after the close. A `cat` that fails has stopped the mount. */
static void hold_lock(const struct script *script)
{
    const struct machine *machine = script->actor->machine;
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *lock;
    if (!succeeds(script, vfs_open(script->process, "f", O_RDONLY, &lock))) {
        return;
    }
    idle(script);
    int error = vfs_flock(lock, random_one_in(&script->actor->random, 3) ? LOCK_SH : LOCK_EX);
    uint32_t crashes = machine->crashes;
    idle(script);
    bool is_former =
        error == 0 ? machine->crashes != crashes : script->actor->run->has_only_crashes;
    bool reads = random_one_in(&script->actor->random, 2);
    if (is_former && ((reads && succeeds(script, cat(script, "f", bytes))) ||
                      vfs_mkdir(script->process, "done") == 0)) {
        run_fail(script->actor->run, "crash: a former holder goes on in %s", script->directory);
    }
    vfs_close(lock);
    if (is_former && vfs_mkdir(script->process, "later") == 0) {
        run_fail(script->actor->run, "crash: a refused holder goes on in %s", script->directory);
    }
}

/* Takes the file from its reader, in one of the ways that leave it the old bytes. */
static void replace_input(const struct script *script)
{
    if (random_one_in(&script->actor->random, 2)) {
        ask_cluster(script, CAIRN_PUT, "f", NULL);
    } else {
        succeeds(script, vfs_unlink(script->process, "f"));
    }
    idle(script);
}

/* `while read line; do ...; done <f && mkdir done`, or the same with `cat | gzip`: the script goes
 * on only if it has read all of the version that it opened. The file may be replaced meanwhile. */
static void consume_input(const struct script *script)
{
    struct machine *machine = script->actor->machine;
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    if (!succeeds(script, vfs_open(script->process, "f", O_RDONLY, &file))) {
        return;
    }
    bool is_replaced = random_one_in(&script->actor->random, 2);
    machine->scripts_with_old_file += is_replaced;
    idle(script);
    if (is_replaced) {
        replace_input(script);
    }
    bool is_cat = random_one_in(&script->actor->random, 2);
    int size = is_cat ? vfs_fstat(file, &(struct stat){ 0 }) : 0;
    size = size < 0 ? size : actor_read_all(file, bytes);
    vfs_close(file);
    machine->scripts_with_old_file -= is_replaced;
    if (succeeds(script, size) &&
        (size != TEXT_BYTES || memcmp(bytes, old_text, TEXT_BYTES) != 0)) {
        run_fail(script->actor->run, "crash: a reader gets other bytes in %s", script->directory);
    }
    next_command(script);
    if (succeeds(script, vfs_mkdir(script->process, "done")) && size != TEXT_BYTES) {
        run_fail(script->actor->run, "crash: unread input is done with in %s", script->directory);
    }
}

/* `ls`: it shows each name once. */
static void list_names(const struct script *script)
{
    enum { NAMES = 4 };
    for (char name[] = "a"; name[0] < 'a' + NAMES; name[0]++) {
        if (!succeeds(script, vfs_mkdir(script->process, name))) {
            return;
        }
    }
    for (int i = 0; i < NAMES; i++) {
        int count = ls(script);
        if (succeeds(script, count) && count != NAMES + 1 && !script->actor->machine->is_stopped) {
            run_fail(script->actor->run, "crash: %d names in %s", count, script->directory);
        }
    }
}

/* `cat f`, before and after another client's write of the same size: the second is not stale. */
static void read_again(const struct script *script)
{
    uint8_t bytes[VFS_FILE_BYTES];
    idle(script);
    succeeds(script, cat(script, "f", bytes));
    next_command(script);
    if (ask_cluster(script, CAIRN_PUT, "f", NULL) >= 0) {
        next_command(script);
        expect_new(script, bytes, cat(script, "f", bytes), "a read is stale");
    }
}

static void jobs_step(void *state, struct actor *actor)
{
    static void (*const scripts[])(const struct script *) = {
        use_output, publish_output, follow_output, hold_lock, consume_input, read_again, list_names
    };
    static const int modes[] = { O_WRONLY | O_TRUNC, O_WRONLY | O_APPEND, O_RDWR };
    if (!random_one_in(&actor->random, STEP_EVERY)) {
        return;
    }
    struct script script = { actor, &actor->process,
                             .mode = modes[random_below(&actor->random, 3)] };
    actor_log_in(actor);
    snprintf(script.directory, sizeof script.directory, "/job%d", actor->process.pid);
    if (succeeds(&script, vfs_mkdir(script.process, script.directory)) &&
        succeeds(&script, vfs_chdir(script.process, script.directory)) &&
        succeeds(&script, actor_write_file(actor, "f", O_WRONLY | O_CREAT, old_text, TEXT_BYTES))) {
        scripts[random_below(&actor->random, sizeof scripts / sizeof *scripts)](&script);
    }
}

static void *jobs_prepare(struct actor *actor)
{
    return NULL;
}

const struct mount_workload mount_jobs = { .name = "jobs",
                                           .prepare = jobs_prepare,
                                           .step = jobs_step };
