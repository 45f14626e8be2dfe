/* Scripted races, which the workloads meet less than once in 10,000 runs.
 *
 * Host B has a slow link. In the first three scripts it renames a file in each round. The other side
 * of the race starts a little later in each round, until the rename has already ended. So it meets
 * every step of the rename. The hosts do not cache, except from the script that remounts B on,
 * and no random fault strikes. A file is recognized by its size. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>

#include "base/check.h"
#include "client/core_private.h"
#include "cluster/topology.h"
#include "fuse/names/name_cache.h"
#include "sim/mount/run.h"
#include "sim/mount/vfs_private.h"

enum { SLOW_US = 50 * 1000, STEP_US = SLOW_US / 2, POLL_US = 1000, LEVEL_PUTS_MAX = 1000 };
enum { SOURCE_BYTES = 3, RIVAL_BYTES = 5 };

struct round {
    struct actor *director;         /* on host A; it runs the script */
    struct actor *renamer, *reader; /* on host B */
    uint32_t number;
    /* Of the rename on host B. */
    unsigned flags;
    int result;
    int step; /* of the appender in script_raise_size_late */
    char source[RUN_PATH_BYTES], target[RUN_PATH_BYTES], rival[RUN_PATH_BYTES];
};

/* A fiber has no argument. One round runs at a time. */
static struct round the_round;

/* --- Rounds */

static void make_file(struct actor *actor, const char *path, size_t size)
{
    int result = actor_write_file(actor, path, O_WRONLY | O_CREAT | O_TRUNC, "12345678", size);
    actor_expect(actor, result, "creating a file");
}

/* Returns the size, or an error. */
static off_t size_of(struct actor *actor, const char *path)
{
    struct stat attr;
    int result = vfs_stat(&actor->process, path, &attr);
    return result == 0 ? attr.st_size : result;
}

static void begin_round(struct round *round)
{
    uint32_t number = ++round->number;
    snprintf(round->source, sizeof round->source, "/source%u", number);
    snprintf(round->target, sizeof round->target, "/target%u", number);
    snprintf(round->rival, sizeof round->rival, "/rival%u", number);
    make_file(round->director, round->source, SOURCE_BYTES);
    make_file(round->director, round->rival, RIVAL_BYTES);
}

/* Slows down either the requests of host B or their replies. */
static struct round *begin_script(struct fiber *fiber, bool are_requests_slow)
{
    struct round *round = &the_round;
    struct run *run = container_of(fiber, struct actor, process.fiber)->run;
    round->flags = 0;
    round->director = &run->actors[0];
    round->renamer = round->director;
    while (round->renamer->machine != &run->machines[1]) {
        round->renamer++;
    }
    round->reader = round->renamer + 1;
    CHECK(round->reader->machine == round->renamer->machine);
    uint32_t host = run->machines[1].caller.env->machine;
    for (uint32_t node = 0; node < run->world->node_count; node++) {
        run->world->network.latency_us[host][node] = are_requests_slow ? SLOW_US : POLL_US;
        run->world->network.latency_us[node][host] = are_requests_slow ? POLL_US : SLOW_US;
    }
    return round;
}

static void start(struct actor *actor, void (*main)(struct fiber *fiber))
{
    fiber_start(&actor->process.fiber, &actor->run->world->schedule, main);
}

static bool is_done(const struct actor *actor)
{
    return actor->process.fiber.is_done;
}

static void join(struct round *round, const struct actor *actor)
{
    while (!is_done(actor)) {
        fiber_sleep(&round->director->process.fiber, POLL_US);
    }
}

static void rename_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    round->result =
        vfs_rename(&round->renamer->process, round->source, round->target, round->flags);
    actor_expect(round->renamer, round->result == -ENOENT ? 0 : round->result, "the slow rename");
}

/* Returns false if the rename has ended within `head_start_us`. */
static bool start_rename(struct round *round, uint64_t head_start_us)
{
    start(round->renamer, rename_source);
    fiber_sleep(&round->director->process.fiber, head_start_us);
    return !is_done(round->renamer);
}

/* --- An open waits for the rename, and host A replaces the target before B has the reply */

static void read_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    int result = vfs_open(&round->reader->process, round->source, O_RDONLY, &file);
    if (result == -ENOENT || !actor_expect(round->reader, result, "opening the source")) {
        return;
    }
    if (actor_read_all(file, bytes) != SOURCE_BYTES) {
        run_fail(round->reader->run, "an open got a file that never had the name %s",
                 round->source);
    }
    vfs_close(file);
}

void script_open_during_rename(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct actor *director = round->director;
    for (uint64_t head_start_us = STEP_US;; head_start_us += STEP_US) {
        begin_round(round);
        if (!start_rename(round, head_start_us)) {
            return;
        }
        start(round->reader, read_source);
        while (size_of(director, round->target) == -ENOENT) {
            fiber_sleep(fiber, POLL_US);
        }
        actor_expect(director, vfs_rename(&director->process, round->rival, round->target, 0),
                     "replacing the target");
        join(round, round->renamer);
        join(round, round->reader);
    }
}

/* --- Host A replaces the source by a hard link whose inode has the source's version */

struct answer {
    struct fiber *fiber;
    struct cairn_meta meta;
};

static void on_answer(void *arg, struct cairn_result *result)
{
    struct answer *answer = arg;
    CHECK(result->status == 0);
    answer->meta = result->meta;
    fiber_wake(answer->fiber, 0);
}

/* A GET_META returns the key's own record. A PUT writes `size` bytes. */
static struct cairn_meta ask(struct actor *actor, enum cairn_verb verb, const char *key,
                             size_t size)
{
    struct caller *caller = &actor->run->world->workload.callers[1];
    struct cairn_request request = { .verb = verb,
                                     .key = key,
                                     .key_size = strlen(key),
                                     .value = "12345678",
                                     .value_size = size,
                                     .attributes.form = verb == CAIRN_GET_META ? CAIRN_NAME : 0 };
    struct answer answer = { .fiber = &actor->process.fiber };
    CHECK(core_submit(caller->core, &request, on_answer, &answer, caller_now_us(caller), NULL) ==
          0);
    caller_rouse(caller);
    fiber_wait(answer.fiber);
    return answer.meta;
}

/* Makes the rival a hard link, and writes to its inode and the source until their versions are
 * equal. Returns false if both are in one partition, where that cannot happen. */
static bool level_versions(struct round *round)
{
    struct actor *actor = round->director;
    char spare[RUN_PATH_BYTES + 2], source[2 * RUN_PATH_BYTES], rival[2 * RUN_PATH_BYTES];
    char inode[CAIRN_CONTENT_KEY_BYTES];
    struct stat attr;
    snprintf(spare, sizeof spare, "%s.2", round->rival);
    snprintf(source, sizeof source, "%s%s", actor->run->prefix, round->source + 1);
    snprintf(rival, sizeof rival, "%s%s", actor->run->prefix, round->rival + 1);
    actor_expect(actor, vfs_link(&actor->process, round->rival, spare, &attr), "link");
    struct cairn_meta link = ask(actor, CAIRN_GET_META, rival, 0);
    cairn_content_key(&link, inode);
    const struct topology *topology = core_topology(actor->run->world->workload.callers[1].core);
    if (topology_locate(topology, span_of_string(source)) ==
        topology_locate(topology, span_of_string(inode))) {
        return false;
    }
    uint64_t of_source = ask(actor, CAIRN_GET_META, source, 0).version;
    uint64_t of_inode = ask(actor, CAIRN_GET_META, inode, 0).version;
    for (int puts = 0; of_source != of_inode; puts++) {
        CHECK(puts < LEVEL_PUTS_MAX);
        if (of_source < of_inode) {
            of_source = ask(actor, CAIRN_PUT, source, SOURCE_BYTES).version;
        } else {
            of_inode = ask(actor, CAIRN_PUT, inode, RIVAL_BYTES).version;
        }
    }
    return true;
}

void script_link_over_source(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, true);
    struct actor *director = round->director;
    if (director->run->world->partitions == 1) {
        return; /* level_versions needs two */
    }
    for (uint64_t head_start_us = STEP_US;; head_start_us += STEP_US) {
        do {
            begin_round(round);
        } while (!level_versions(round));
        if (!start_rename(round, head_start_us)) {
            return;
        }
        actor_expect(director, vfs_rename(&director->process, round->rival, round->source, 0),
                     "replacing the source");
        join(round, round->renamer);
        if (size_of(director, round->source) != RIVAL_BYTES &&
            size_of(director, round->target) != RIVAL_BYTES) {
            run_fail(director->run, "a rename has lost the hard link that replaced %s",
                     round->source);
        }
    }
}

/* --- Host B exchanges a hard link with a file, over which host A renames it */

void script_rename_link_twice(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, true);
    struct vfs_process *process = &round->director->process;
    struct stat attr;
    round->flags = RENAME_EXCHANGE;
    for (uint64_t head_start_us = STEP_US;; head_start_us += STEP_US) {
        begin_round(round);
        CHECK(vfs_rename(process, round->source, round->target, 0) == 0);
        CHECK(vfs_link(process, round->rival, round->source, &attr) == 0);
        if (!start_rename(round, head_start_us)) {
            return;
        }
        CHECK(vfs_rename(process, round->source, round->target, 0) == 0);
        join(round, round->renamer);
        off_t expected = round->result == 0 ? SOURCE_BYTES : RIVAL_BYTES;
        if (size_of(round->director, round->target) != expected) {
            run_fail(round->director->run, "two renames of one link fit no order");
        }
    }
}

/* --- Host B raises its kernel's size late, after host A has appended at the same position */

static const char raised_log[] = "123bbbaaacccddd";

static void append_on_a(struct round *round, const char *line)
{
    actor_expect(round->director,
                 actor_write_file(round->director, round->source, O_WRONLY | O_APPEND, line, 3),
                 "appending on host A");
}

/* Returns the size that sendfile got. */
static int send_log(struct round *round, struct vfs_file *file)
{
    char bytes[sizeof raised_log] = "";
    int size = vfs_splice(file, bytes, sizeof bytes - 1, 0);
    if (size < 0 || memcmp(bytes, raised_log, (size_t)size) != 0) {
        run_fail(round->reader->run, "a reader got \"%s\" from the log \"%s\"", bytes, raised_log);
    }
    return size;
}

static void append_twice(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_file *file;
    CHECK(vfs_open(&round->renamer->process, round->source, O_WRONLY | O_APPEND, &file) == 0);
    for (int step = 0; step < 2; step++) {
        round->step = step; /* host A's turn */
        fiber_wait(fiber);
        CHECK(vfs_write(file, step == 0 ? "aaa" : "ddd", 3) == 3);
        CHECK(step == 1 || vfs_fsync(file) == 0); /* the kernel's size lags from here on */
    }
    round->step = 2;
    fiber_wait(fiber);
    CHECK(vfs_close(file) == 0);
}

static void await_step(struct round *round, struct fiber *fiber, int step)
{
    while (round->step != step) {
        fiber_sleep(fiber, POLL_US);
    }
}

static void follow_log(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_file *file;
    CHECK(vfs_open(&round->reader->process, round->source, O_RDONLY, &file) == 0);
    start(round->renamer, append_twice);
    await_step(round, fiber, 1);
    while (round->step == 1) {
        send_log(round, file);
        fiber_sleep(fiber, POLL_US);
    }
    if (send_log(round, file) < (int)strlen("123bbbaaaddd")) {
        run_fail(round->reader->run, "sendfile misses an append that has returned");
    }
    vfs_close(file);
}

void script_raise_size_late(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct fiber *appender = &round->renamer->process.fiber;
    begin_round(round);
    round->step = -1;
    round->reader->machine->store_delay_us = 10 * SLOW_US;
    start(round->reader, follow_log);
    for (int step = 0; step < 2; step++) {
        await_step(round, fiber, step);
        append_on_a(round, step == 0 ? "bbb" : "ccc");
        fiber_wake(appender, 0);
    }
    join(round, round->reader);
    fiber_wake(appender, 0);
    join(round, round->renamer);
    round->reader->machine->store_delay_us = 0;
}

/* --- sendfile reads the last page again, after an append has dropped it and before its WRITE */

static void append_slowly(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_process *process = &round->renamer->process;
    struct vfs_file *file;
    CHECK(vfs_open(process, round->source, O_WRONLY | O_APPEND, &file) == 0);
    process->write_delay_us = SLOW_US;
    CHECK(vfs_write(file, "bbb", 3) == 3);
    process->write_delay_us = 0;
    CHECK(vfs_close(file) == 0);
}

static void send_during_append(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_file *file;
    CHECK(vfs_open(&round->reader->process, round->source, O_RDONLY, &file) == 0);
    start(round->renamer, append_slowly);
    while (!is_done(round->renamer)) {
        send_log(round, file);
        fiber_sleep(fiber, POLL_US);
    }
    if (send_log(round, file) != (int)strlen("123bbb")) {
        run_fail(round->reader->run, "sendfile misses an append that has returned");
    }
    vfs_close(file);
}

void script_read_before_append(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    begin_round(round);
    start(round->reader, send_during_append);
    join(round, round->reader);
}

/* --- A create on host B times out although it has landed, and host A renames the file */

static void set_deaf(struct run *run, bool is_deaf)
{
    for (uint32_t node = 0; node < run->world->node_count; node++) {
        network_block(&run->world->network, node, run->machines[1].caller.env->machine, is_deaf);
    }
}

static void create_unheard(struct fiber *fiber)
{
    struct actor *actor = the_round.renamer;
    struct vfs_file *file;
    int result = vfs_open(&actor->process, "/log", O_WRONLY | O_CREAT | O_APPEND, &file);
    CHECK(result == 0 && vfs_write(file, "12345678", SOURCE_BYTES) == SOURCE_BYTES);
    set_deaf(actor->run, true);
    CHECK(vfs_fsync(file) == -EIO);
    set_deaf(actor->run, false);
    actor_expect(actor, vfs_close(file), "closing the log");
}

void script_rename_unknown_create(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct actor *director = round->director;
    director->run->is_calm = false;
    start(round->renamer, create_unheard);
    while (size_of(director, "/log") == -ENOENT) {
        fiber_sleep(fiber, POLL_US);
    }
    actor_expect(director, vfs_rename(&director->process, "/log", "/log.1", 0), "rotating the log");
    join(round, round->renamer);
    if (size_of(director, "/log") > 0 || size_of(director, "/log.1") != SOURCE_BYTES) {
        run_fail(director->run, "a line that was written once is missing or stored twice");
    }
}

/* --- Host B renames a directory with a timed name to a name that host A has vacated */

enum { VACATED_ROUNDS = 4, LEASE_STATS = 5 };

/* Of host B, in both directions. */
static void set_latency(struct round *round, uint32_t latency_us)
{
    uint32_t host = round->renamer->machine->caller.env->machine;
    struct world *world = round->renamer->run->world;
    for (uint32_t node = 0; node < world->node_count; node++) {
        world->network.latency_us[node][host] = world->network.latency_us[host][node] = latency_us;
    }
}

static void remount(struct round *round, const char *options)
{
    struct machine *machine = round->renamer->machine;
    set_latency(round, POLL_US / 10);
    machine_kill(machine, ENV_SIM_CRASH);
    snprintf(machine->options, sizeof machine->options, "%s", options);
    machine->names_max = CACHE_NAMES_MAX;
    machine_mount(machine);
    vfs_attach(&round->renamer->process, machine->vfs);
    vfs_attach(&round->reader->process, machine->vfs);
}

/* The target has just been changed, so host B gets no lease on it and no recall when it moves. It
 * is a working directory, so the kernel does not forget it. */
static void enter_target(struct fiber *fiber)
{
    struct round *round = &the_round;
    CHECK(vfs_chdir(&round->reader->process, round->target) == 0);
}

static void cache_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    for (int i = 0; i < LEASE_STATS; i++) {
        fiber_sleep(fiber, SLOW_US);
        CHECK(size_of(round->renamer, round->source) >= 0);
    }
}

static void rename_timed_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    cache_source(fiber);
    int result = vfs_rename(&round->renamer->process, round->source, round->target, 0);
    if (result != 0) {
        run_fail(round->renamer->run, "a rename to a vacated name fails with %s",
                 strerrorname_np(-result));
    }
}

void script_rename_to_vacated_name(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    remount(round, "ac");
    CHECK(vfs_mkdir(process, "/from") == 0 && vfs_mkdir(process, "/to") == 0);
    for (int i = 0; i < VACATED_ROUNDS; i++) {
        snprintf(round->source, sizeof round->source, "/from/%d", i);
        CHECK(vfs_mkdir(process, round->source) == 0);
    }
    for (int i = 0; i < VACATED_ROUNDS; i++) {
        snprintf(round->source, sizeof round->source, "/from/%d", i);
        snprintf(round->target, sizeof round->target, "/to/%d", i);
        snprintf(round->rival, sizeof round->rival, "/to/moved%d", i);
        CHECK(vfs_mkdir(process, round->target) == 0);
        start(round->reader, enter_target);
        join(round, round->reader);
        CHECK(vfs_chmod(process, round->target, 0775) == 0); /* recalls host B's lease */
        start(round->reader, enter_target);
        join(round, round->reader);
        CHECK(vfs_rename(process, round->target, round->rival, 0) == 0);
        start(round->renamer, rename_timed_source);
        join(round, round->renamer);
    }
}

/* --- Host A renames a directory whose name host B cannot expire, because the parent is locked */

enum { LOCKED_US = 2 * SECOND_US }; /* longer than a lease */

/* As a process does that is preempted in the middle of a change. */
static void hold_parent(struct fiber *fiber)
{
    struct vfs_process *process = &the_round.reader->process;
    CHECK(vfs_chdir(process, "/locked") == 0);
    vfs_lock(fiber, process->cwd->inode);
    the_round.step = 1; /* host A's turn */
    fiber_sleep(fiber, LOCKED_US);
    vfs_unlock(process->cwd->inode);
}

static void expect_no_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    if (size_of(round->renamer, round->source) != -ENOENT) {
        run_fail(round->renamer->run, "the old name %s works after a rename", round->source);
    }
}

void script_recall_behind_lock(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    snprintf(round->source, sizeof round->source, "/locked/old");
    CHECK(vfs_mkdir(process, "/locked") == 0 && vfs_mkdir(process, round->source) == 0);
    remount(round, "ac");
    fiber_sleep(fiber, LOCKED_US); /* until the leases of the former mount have expired */
    start(round->renamer, cache_source);
    join(round, round->renamer);
    round->step = 0;
    start(round->reader, hold_parent);
    await_step(round, fiber, 1);
    CHECK(vfs_rename(process, round->source, "/locked/new", 0) == 0);
    start(round->renamer, expect_no_source);
    join(round, round->renamer);
    join(round, round->reader);
}

/* --- Host A shortens a file that two processes on host B have looked up and are about to open */

enum { OPEN_STEPS = 8, OPEN_DELAY_US = SECOND_US, SHORT_BYTES = 1 };

static void read_whole(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    char bytes[SOURCE_BYTES + 1];
    struct vfs_file *file;
    CHECK(vfs_open(&actor->process, the_round.source, O_RDONLY, &file) == 0);
    actor->process.open_delay_us = 0;
    fiber_sleep(fiber,
                STEP_US); /* so that the READ asks the cluster, and the other open meets it */
    unsigned peeks = actor->process.vfs->peeks;
    int size = vfs_splice(file, bytes, sizeof bytes, 0);
    if (size < 0 || memchr(bytes, 0, (size_t)size) != NULL) {
        run_fail(actor->run, "a reader got zeros after the end of %s", the_round.source);
    }
    if (actor->process.vfs->peeks != peeks) {
        run_fail(actor->run, "a read had to wait, to avoid zeros after the end of %s",
                 the_round.source);
    }
    vfs_close(file);
}

void script_shrink_during_opens(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, true);
    for (uint32_t step = 0; step < OPEN_STEPS; step++) {
        begin_round(round);
        round->reader->process.open_delay_us = OPEN_DELAY_US;
        round->renamer->process.open_delay_us = OPEN_DELAY_US + step * STEP_US;
        start(round->reader, read_whole);
        start(round->renamer, read_whole);
        fiber_sleep(fiber, OPEN_DELAY_US / 2);
        CHECK(vfs_truncate(&round->director->process, round->source, SHORT_BYTES) == 0);
        join(round, round->reader);
        join(round, round->renamer);
    }
}

/* --- Host A keeps emptying a log that processes on host B append to and follow */

enum { CUTS = 60, LOG_LINE_BYTES = 4, LOG_BYTES_MAX = VFS_FILE_BYTES / 2 };

static void append_numbers(struct fiber *fiber)
{
    struct actor *actor = the_round.renamer;
    struct vfs_file *file;
    CHECK(vfs_open(&actor->process, the_round.source, O_WRONLY | O_APPEND, &file) == 0);
    for (unsigned number = 0; the_round.step < CUTS && number < LOG_BYTES_MAX / LOG_LINE_BYTES;
         number++) {
        char line[LOG_LINE_BYTES + 8];
        snprintf(line, sizeof line, "%04u", number);
        CHECK(vfs_write(file, line, LOG_LINE_BYTES) == LOG_LINE_BYTES);
        fiber_sleep(fiber, random_below(&actor->random, 2 * POLL_US));
    }
    CHECK(vfs_close(file) == 0);
}

static void follow_numbers(struct fiber *fiber)
{
    struct actor *actor = the_round.reader;
    struct vfs_file *file;
    char bytes[VFS_FILE_BYTES];
    CHECK(vfs_open(&actor->process, the_round.source, O_RDONLY, &file) == 0);
    start(the_round.renamer, append_numbers);
    while (!is_done(the_round.renamer)) {
        int size = random_one_in(&actor->random, 2) ? vfs_splice(file, bytes, sizeof bytes, 0)
                                                    : vfs_pread(file, bytes, sizeof bytes, 0);
        if (size < 0 || memchr(bytes, 0, (size_t)size) != NULL) {
            run_fail(actor->run, "a reader got zeros or an error from a log that was emptied");
            break;
        }
        fiber_sleep(fiber, random_below(&actor->random, 2 * POLL_US));
    }
    vfs_close(file);
}

void script_empty_followed_log(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    set_latency(round, POLL_US / 10);
    begin_round(round);
    round->step = 0;
    start(round->reader, follow_numbers);
    for (; round->step < CUTS; round->step++) {
        fiber_sleep(fiber, random_below(&round->director->random, SLOW_US));
        CHECK(vfs_truncate(&round->director->process, round->source, 0) == 0);
    }
    join(round, round->reader);
    join(round, round->renamer);
}

/* --- Host A keeps creating and removing a lock file, which two processes on host B open */

enum { CREATE_ROUNDS = 300 };

static void open_lock_files(struct fiber *fiber)
{
    struct actor *actor = container_of(fiber, struct actor, process.fiber);
    while (the_round.step == 0) {
        struct vfs_file *file;
        int flags = random_one_in(&actor->random, 2) ? O_RDWR : O_WRONLY | O_TRUNC;
        actor->process.open_delay_us = (uint32_t)random_below(&actor->random, 10 * POLL_US);
        int result = vfs_open(&actor->process, "/lock", flags | O_CREAT, &file);
        if (result != 0) {
            run_fail(actor->run, "an open with O_CREAT fails with %s", strerrorname_np(-result));
            break;
        }
        if (random_one_in(&actor->random, 2)) {
            vfs_flock(file, LOCK_EX | LOCK_NB);
        }
        fiber_sleep(fiber, random_below(&actor->random, 5 * POLL_US));
        vfs_close(file);
    }
    actor->process.open_delay_us = 0;
}

void script_create_during_removals(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct actor *director = round->director;
    set_latency(round, POLL_US);
    round->step = 0;
    start(round->reader, open_lock_files);
    start(round->renamer, open_lock_files);
    for (int i = 0; i < CREATE_ROUNDS; i++) {
        struct vfs_file *file;
        if (vfs_open(&director->process, "/lock", O_RDWR | O_CREAT, &file) == 0) {
            if (i % 2 == 0) {
                vfs_write(file, "pid", 3);
            }
            vfs_close(file);
        }
        fiber_sleep(fiber, random_below(&director->random, 10 * POLL_US));
        vfs_unlink(&director->process, "/lock");
    }
    round->step = 1;
    join(round, round->reader);
    join(round, round->renamer);
}

/* --- The holder on host B removes its lock file and unlocks, but the network delays the removal */

/* A silent connection is replaced after 3 s. Its last bytes may then be lost, hence the rounds. */
enum { DELAYED_US = 5 * SECOND_US, DELAYED_ROUNDS = 4 };

static void delay_requests(struct round *round, uint32_t delay_us)
{
    struct world *world = round->renamer->run->world;
    for (uint32_t node = 0; node < world->node_count; node++) {
        world->network.distance_us[round->renamer->machine->caller.env->machine][node] = delay_us;
    }
}

static void unlink_in_vain(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_process *process = &round->renamer->process;
    struct vfs_file *file;
    CHECK(vfs_open(process, round->source, O_RDWR, &file) == 0);
    CHECK(vfs_flock(file, LOCK_EX) == 0 && size_of(round->renamer, round->source) >= 0);
    round->step = 1; /* host A's turn */
    delay_requests(round, DELAYED_US);
    CHECK(vfs_unlink(process, round->source) == -EIO);
    delay_requests(round, 0);
    vfs_close(file);
}

static void lock_after_unlink(struct round *round, struct fiber *fiber)
{
    struct actor *director = round->director;
    struct vfs_file *file;
    begin_round(round);
    fiber_sleep(fiber, LOCKED_US);
    start(round->renamer, cache_source);
    join(round, round->renamer);
    round->step = 0;
    start(round->renamer, unlink_in_vain);
    await_step(round, fiber, 1);
    CHECK(vfs_open(&director->process, round->source, O_RDWR, &file) == 0);
    CHECK(vfs_flock(file, LOCK_EX) == 0);
    off_t size = size_of(director, round->source);
    fiber_sleep(fiber, DELAYED_US);
    if (size_of(director, round->source) != size) {
        run_fail(director->run, "a former holder's unlink has removed its successor's lock file");
    }
    vfs_close(file);
    join(round, round->renamer);
}

void script_unlink_after_unlock(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    round->director->run->is_calm = false;
    remount(round, "ac,soft,timeout=1000ms");
    for (int i = 0; i < DELAYED_ROUNDS; i++) {
        lock_after_unlink(round, fiber);
    }
}

/* --- A process on host B exits during an outage, and then that host shuts down */

enum { EXIT_WAIT_US = 8 * SECOND_US, OUTAGE_DELAY_US = 30 * SECOND_US };

static void append_and_exit(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_process *process = &round->renamer->process;
    struct vfs_file *file;
    CHECK(vfs_open(process, round->source, O_WRONLY | O_APPEND, &file) == 0);
    CHECK(vfs_write(file, "x", 1) == 1);
    delay_requests(round, OUTAGE_DELAY_US);
    round->step = 1;
    process->is_exiting = true;
    vfs_close(file);
    process->is_exiting = false;
}

static void expect_exit(struct round *round, bool is_due, const char *when)
{
    fiber_sleep(&round->director->process.fiber, EXIT_WAIT_US);
    if (is_done(round->renamer) != is_due) {
        run_fail(round->director->run, "an exiting process %s %s", is_due ? "waits" : "ends", when);
    }
}

void script_exit_in_outage(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct machine *machine = round->renamer->machine;
    round->director->run->is_calm = false;
    remount(round, "hard");
    fiber_sleep(fiber, LOCKED_US);
    begin_round(round);
    uint64_t saved_count = machine->saved_count;
    round->step = 0;
    start(round->renamer, append_and_exit);
    await_step(round, fiber, 1);
    expect_exit(round, false, "while its machine runs");
    machine->is_shutting_down = machine->is_rescue_full = true;
    expect_exit(round, false, "before its copy is saved");
    machine->is_rescue_full = false;
    machine->waiting_users = 0;
    expect_exit(round, true, "during a shutdown");
    machine->is_shutting_down = false;
    delay_requests(round, 0);
    fiber_sleep(fiber, OUTAGE_DELAY_US);
    if (machine->saved_count != saved_count + 1 ||
        size_of(round->director, round->source) != SOURCE_BYTES + 1) {
        run_fail(round->director->run, "a released append was not copied once and stored once");
    }
}

/* --- Host B renames a file that it is opening, and host A removes that file and its successor */

enum { STALLED_OPEN_US = 200 * 1000, RENAMES_MAX = 3 };

static void open_stalled(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_process *process = &round->reader->process;
    uint8_t bytes[VFS_FILE_BYTES];
    struct vfs_file *file;
    process->open_delay_us = STALLED_OPEN_US;
    int result = vfs_open(process, round->source, O_RDONLY, &file);
    process->open_delay_us = 0;
    if (!actor_expect(round->reader, result, "the retry of an open")) {
        return;
    }
    if (actor_read_all(file, bytes) != RIVAL_BYTES) {
        run_fail(round->reader->run, "the retry of an open missed the file that its lookup found");
    }
    vfs_close(file);
}

/* Takes `step` renames from the source to the target. */
static void rename_in_steps(struct fiber *fiber)
{
    struct round *round = &the_round;
    char from[RUN_PATH_BYTES], to[RUN_PATH_BYTES];
    memcpy(from, round->source, sizeof from);
    for (int step = 1; step < round->step; step++) {
        snprintf(to, sizeof to, "/step%u.%d", round->number, step);
        CHECK(vfs_rename(&round->renamer->process, from, to, 0) == 0);
        memcpy(from, to, sizeof from);
    }
    CHECK(vfs_rename(&round->renamer->process, from, round->target, 0) == 0);
}

static void sleep_until(struct round *round, uint64_t until_us)
{
    uint64_t now_us = round->director->run->world->schedule.now_us;
    CHECK(now_us < until_us);
    fiber_sleep(&round->director->process.fiber, until_us - now_us);
}

void script_rename_during_open(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    remount(round, "noac");
    fiber_sleep(fiber, LOCKED_US);
    for (round->step = 1; round->step <= RENAMES_MAX; round->step++) {
        begin_round(round);
        uint64_t began_us = round->director->run->world->schedule.now_us;
        start(round->reader, open_stalled);
        sleep_until(round, began_us + STALLED_OPEN_US / 8);
        start(round->renamer, rename_in_steps);
        join(round, round->renamer);
        CHECK(vfs_unlink(process, round->target) == 0);
        CHECK(vfs_rename(process, round->rival, round->source, 0) == 0);
        sleep_until(round, began_us + STALLED_OPEN_US * 3 / 2); /* the retry is stalled now */
        CHECK(vfs_unlink(process, round->source) == 0);
        join(round, round->reader);
    }
}

/* --- Host B makes names in its working directory, which host A keeps renaming away and back */

enum { RETURNS = 4 };

/* Even rounds store a file, and odd ones make a directory. */
static void create_in_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct vfs_process *process = &round->renamer->process;
    struct vfs_file *file = NULL;
    CHECK(vfs_chdir(process, round->source) == 0);
    if (round->number % 2 == 0) {
        CHECK(vfs_open(process, "new", O_WRONLY | O_CREAT, &file) == 0);
        CHECK(vfs_write(file, "123", SOURCE_BYTES) == SOURCE_BYTES);
    }
    round->step = 1;
    await_step(round, fiber, 2);
    actor_expect(round->renamer, file != NULL ? vfs_close(file) : vfs_mkdir(process, "new"),
                 "making a name in a directory that is being renamed");
    CHECK(vfs_chdir(process, "/") == 0);
}

/* Moves the source out of its parent, and brings it back by a rename further up. That must remove
 * the forwarding note at its own path. A create could pass that only without its ancestors, and
 * would then not notice another rename. */
static void return_with_parent(struct round *round)
{
    struct vfs_process *process = &round->director->process;
    char parent[RUN_PATH_BYTES];
    snprintf(parent, sizeof parent, "/parent%u", round->number);
    snprintf(round->source, sizeof round->source, "/parent%u/d", round->number);
    CHECK(vfs_mkdir(process, parent) == 0 && vfs_mkdir(process, round->source) == 0);
    CHECK(vfs_mkdir(process, "/other") == 0);
    CHECK(vfs_rename(process, round->source, "/other/d", 0) == 0);
    CHECK(vfs_rename(process, "/other", parent, 0) == 0);
}

static uint64_t count_writes(const struct actor *actor)
{
    return actor->machine->caller.core->session.next;
}

/* The source is away when each of host B's first writes arrives, and back when B looks for it. */
static void create_during_returns(struct round *round, struct fiber *fiber, int returns)
{
    struct actor *director = round->director;
    char path[2 * RUN_PATH_BYTES];
    round->step = 0;
    start(round->renamer, create_in_source);
    await_step(round, fiber, 1);
    uint64_t writes = count_writes(round->renamer);
    round->step = 2;
    for (; !is_done(round->renamer); fiber_sleep(fiber, POLL_US)) {
        if (count_writes(round->renamer) > writes && returns-- > 0) {
            writes = count_writes(round->renamer);
            CHECK(vfs_rename(&director->process, round->source, round->target, 0) == 0);
            fiber_sleep(fiber, SLOW_US);
            if (vfs_rename(&director->process, round->target, round->source, 0) != 0) {
                run_fail(director->run, "a name was made at the old path %s", round->source);
            }
        }
    }
    snprintf(path, sizeof path, "%s/new", round->source);
    if (size_of(director, path) < 0) {
        run_fail(director->run, "%s was made outside its directory", path);
    }
}

void script_create_in_returning_directory(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, true);
    for (int i = 0; i < 2; i++) {
        round->number++;
        snprintf(round->source, sizeof round->source, "/source%u", round->number);
        snprintf(round->target, sizeof round->target, "/target%u", round->number);
        CHECK(vfs_mkdir(&round->director->process, round->source) == 0);
        create_during_returns(round, fiber, RETURNS);
        fiber_sleep(fiber, LOCKED_US); /* until B has written the directory's time */
    }
    for (int i = 0; i < 2; i++) {
        round->number++;
        return_with_parent(round);
        uint64_t writes = count_writes(round->renamer);
        create_during_returns(round, fiber, 0);
        if (count_writes(round->renamer) > writes + 2) { /* one is the directory's time */
            run_fail(round->director->run, "an outdated note has refused a create");
        }
        fiber_sleep(fiber, LOCKED_US);
    }
}

/* --- Host B uses its working directory, which is away whenever B reads its marker */

static void stat_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    struct stat attr;
    CHECK(vfs_chdir(&round->renamer->process, round->source) == 0);
    round->step = 1;
    await_step(round, fiber, 2);
    if (vfs_stat(&round->renamer->process, ".", &attr) != 0 || attr.st_nlink == 0) {
        run_fail(round->renamer->run, "%s keeps returning, but seems removed", round->source);
    }
    CHECK(vfs_chdir(&round->renamer->process, "/") == 0);
}

static bool asks_for_note(const struct actor *actor)
{
    LIST_FOR(node, &actor->machine->caller.core->links)
    {
        LIST_FOR(sent, &container_of(node, struct link, node)->sent)
        {
            const struct flight *flight = container_of(sent, struct flight, node);
            if (flight->count > 0 && flight->operations[0] != NULL &&
                flight->operations[0]->space == CAIRN__V1__SPACE__NOTES) {
                return true;
            }
        }
    }
    return false;
}

static void await_question(struct round *round, struct fiber *fiber, bool is_for_note)
{
    while (!is_done(round->renamer) && asks_for_note(round->renamer) != is_for_note) {
        fiber_sleep(fiber, POLL_US);
    }
}

/* The directory is back before each question for its note arrives, so there is none. */
void script_stat_returning_directory(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, true);
    struct vfs_process *process = &round->director->process;
    snprintf(round->source, sizeof round->source, "/source%u", ++round->number);
    snprintf(round->target, sizeof round->target, "/target%u", round->number);
    CHECK(vfs_mkdir(process, round->source) == 0);
    round->step = 0;
    start(round->renamer, stat_source);
    await_step(round, fiber, 1);
    for (int i = 0; i < 2 * RETURNS; i++) {
        CHECK(vfs_rename(process, round->source, round->target, 0) == 0);
        round->step = 2;
        await_question(round, fiber, true);
        CHECK(vfs_rename(process, round->target, round->source, 0) == 0);
        await_question(round, fiber, false);
    }
    join(round, round->renamer);
}

/* --- A rewrite fails on host A, while another descriptor of the file stays open there */

static void append_to_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    CHECK(actor_write_file(round->renamer, round->source, O_WRONLY | O_APPEND, "x", 1) == 0);
}

void script_lock_after_failed_rewrite(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    struct vfs_file *idle, *rewriter;
    uint8_t bytes[VFS_FILE_BYTES];
    begin_round(round);
    CHECK(vfs_open(process, round->source, O_RDWR, &idle) == 0);
    CHECK(vfs_open(process, round->source, O_WRONLY, &rewriter) == 0);
    CHECK(vfs_ftruncate(rewriter, 0) == 0 && vfs_write(rewriter, "a", 1) == 1);
    CHECK(vfs_pwrite(rewriter, "b", 1, (off_t)1 << 41) == -EFBIG);
    CHECK(vfs_close(rewriter) == -EFBIG);
    start(round->renamer, append_to_source);
    join(round, round->renamer);
    actor_expect(round->director, vfs_flock(idle, LOCK_EX), "locking after a failed rewrite");
    if (actor_read_all(idle, bytes) != SOURCE_BYTES + 1) {
        run_fail(round->director->run, "a lock's holder reads a rewrite that has failed");
    }
    actor_expect(round->director, vfs_close(idle), "closing a descriptor that has not written");
}

/* --- A file grows beside a reader on host A, whose next lookup brings host B's new mode */

enum { GROWN_BYTES = 10 };

static void chmod_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    CHECK(vfs_chmod(&round->renamer->process, round->source, 0600) == 0);
}

void script_new_mode_after_growth(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    struct vfs_file *reader, *writer;
    uint8_t bytes[VFS_FILE_BYTES];
    begin_round(round);
    CHECK(vfs_open(process, round->source, O_RDWR, &writer) == 0);
    CHECK(vfs_open(process, round->source, O_RDONLY, &reader) == 0); /* it bypasses the pages */
    CHECK(vfs_ftruncate(writer, SOURCE_BYTES + 1) == 0);
    CHECK(vfs_splice(reader, bytes, sizeof bytes, 0) == SOURCE_BYTES + 1);
    CHECK(vfs_pwrite(writer, "x", 1, GROWN_BYTES - 1) == 1);
    start(round->renamer, chmod_source);
    join(round, round->renamer);
    CHECK(vfs_close(writer) == 0);
    /* Unlike a stat or an open, a rename sends nothing after the lookup that corrects the size. */
    CHECK(vfs_rename(process, round->rival, round->source, 0) == 0);
    if (vfs_splice(reader, bytes, sizeof bytes, 0) != GROWN_BYTES) {
        run_fail(round->director->run, "a lookup has lowered the size of a reader's file");
    }
    vfs_close(reader);
}

/* --- Host B shortens a log, which host A then removes, locks and appends to */

static void shorten_source(struct fiber *fiber)
{
    struct round *round = &the_round;
    CHECK(vfs_truncate(&round->renamer->process, round->source, 1) == 0);
}

void script_lock_removed_log(struct fiber *fiber)
{
    struct round *round = begin_script(fiber, false);
    struct vfs_process *process = &round->director->process;
    struct vfs_file *appender, *reader;
    begin_round(round);
    CHECK(vfs_open(process, round->source, O_WRONLY | O_APPEND, &appender) == 0);
    CHECK(vfs_open(process, round->source, O_RDONLY, &reader) == 0);
    start(round->renamer, shorten_source);
    join(round, round->renamer);
    /* Its lookup causes an invalidation, which makes the kernel ignore the smaller size. */
    CHECK(vfs_unlink(process, round->source) == 0);
    CHECK(vfs_flock(appender, LOCK_EX) == 0);
    if (vfs_write(appender, "x", 1) != 1 || vfs_position(appender) != 2) {
        run_fail(round->director->run, "a locked appender's position is beyond the end");
    }
    vfs_close(appender);
    vfs_close(reader);
}
