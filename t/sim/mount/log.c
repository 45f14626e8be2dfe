/* The workload `log`: all hosts append lines to /logs/log, and sometimes rotate it.
 *
 * A line is acknowledged when a later fsync or close of its descriptor succeeds. Checks: no line is
 * torn or appears twice; a reader sees every line that was acknowledged before it opened the log,
 * unless the log was rotated; in the end each acknowledged line is in one of the files. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>

#include "base/hlc.h"
#include "client/core_private.h"
#include "sim/mount/machine_rescue.h"
#include "sim/mount/run.h"
#include "store/session.h"

enum { LINE_BYTES = 8, LINES_MAX = 3000, ROTATIONS_MAX = 5, LINES_PER_OPEN_MAX = 3, POLLS = 3 };

struct line {
    uint64_t acknowledged_us; /* 0: not acknowledged */
    uint32_t rotations;       /* that had ended when its writer opened the log */
};

struct log_state {
    struct line lines[LINES_MAX];
    uint32_t line_count;
    uint32_t rotations_begun, rotations_ended, rotations_max;
    struct run *run;
    uint64_t prepared_time; /* the cluster's, before any fault */
    /* When each host last saved the log because the nodes had forgotten a write; 0: never. */
    uint64_t forgotten_us[RUN_MACHINES_MAX];
};

static struct log_state *the_log; /* for on_rescue */

/* The last byte tells lines apart too, because the mount places it in the kernel's pages. */
static void format_line(uint32_t number, uint8_t *out)
{
    put_u32(out, number);
    put_u32(out + 4, __builtin_bswap32(~number));
}

/* Another host may have rotated the log out of the appender's reach. */
static bool has_succeeded(struct log_state *log, struct actor *actor, int result)
{
    return !(result == -ESTALE && log->rotations_begun > 0) &&
           actor_expect(actor, result, "appending to the log");
}

/* A run is so short that the nodes forget a write's outcome only if a clock jumps ahead. */
static void on_rescue(const struct machine *machine, const struct machine_saved *saved)
{
    struct log_state *log = the_log;
    if (strcmp(saved->reason, "unknown-outcome") == 0 && strcmp(saved->path, "logs/log") == 0 &&
        machine->caller.core->time >= log->prepared_time + hlc_from_us(SESSION_KEEP_US)) {
        log->forgotten_us[machine - log->run->machines] = run_now_us(log->run);
    }
}

/* Lines whose outcome is forgotten cannot be appended again, so their writers get ESTALE. */
static bool has_appended(struct log_state *log, struct actor *actor, uint64_t opened_us, int result)
{
    bool is_forgotten = log->forgotten_us[actor->machine - log->run->machines] >= opened_us;
    return !(result == -ESTALE && is_forgotten) && has_succeeded(log, actor, result);
}

static void append_lines(struct log_state *log, struct actor *actor)
{
    struct vfs_file *file;
    uint32_t written[LINES_PER_OPEN_MAX], count = 0, rotations = log->rotations_ended;
    uint64_t opened_us = run_now_us(actor->run);
    int result = vfs_open(&actor->process, "/logs/log", O_WRONLY | O_CREAT | O_APPEND, &file);
    if (!has_succeeded(log, actor, result)) {
        return;
    }
    uint64_t wanted = random_between(&actor->random, 1, LINES_PER_OPEN_MAX);
    bool is_well = true;
    while (is_well && count < wanted && log->line_count < LINES_MAX) {
        uint8_t bytes[LINE_BYTES];
        uint32_t number = written[count++] = log->line_count++;
        log->lines[number].rotations = rotations;
        format_line(number, bytes);
        LOG_DEBUG(&actor->run->world->logger, "pid=%d appends line %u", actor->process.pid, number);
        is_well = has_appended(log, actor, opened_us, vfs_write(file, bytes, sizeof bytes));
        if (is_well && random_one_in(&actor->random, 4)) {
            is_well = has_appended(log, actor, opened_us, vfs_fsync(file));
            log->lines[number].acknowledged_us = is_well ? run_now_us(actor->run) : 0;
        }
        actor_pause(actor);
    }
    is_well = has_appended(log, actor, opened_us, vfs_close(file)) && is_well;
    for (uint32_t i = 0; i < count && is_well; i++) {
        struct line *line = &log->lines[written[i]];
        line->acknowledged_us =
            line->acknowledged_us ? line->acknowledged_us : run_now_us(actor->run);
    }
}

/* Reads to the end. Some readers then wait for more, as tail -f does, and some use sendfile before
 * each read. It must get the bytes that the read gets. */
static int read_on(struct actor *actor, struct vfs_file *file, uint8_t *bytes)
{
    uint8_t sent[VFS_FILE_BYTES];
    int size = 0, got;
    bool sends = random_one_in(&actor->random, 2);
    for (int polls = random_one_in(&actor->random, 3) ? POLLS : 0;; polls--) {
        int sent_size = sends ? vfs_splice(file, sent, sizeof sent, 0) : 0;
        while ((got = vfs_pread(file, bytes + size, (size_t)(VFS_FILE_BYTES - size), size)) > 0) {
            size += got;
        }
        if (got == 0 && sent_size > 0 &&
            (sent_size > size || memcmp(sent, bytes, (size_t)sent_size) != 0)) {
            run_fail(actor->run, "log: pid %d got other bytes from sendfile than from read",
                     actor->process.pid);
        }
        if (got < 0 || polls == 0) {
            return got < 0 ? got : size;
        }
        actor_pause(actor);
    }
}

/* Adds a file's lines to `seen`. False if it could not be read; a missing file has no lines. */
static bool read_lines(struct log_state *log, struct actor *actor, const char *path, bool *seen)
{
    struct vfs_file *file;
    uint8_t bytes[VFS_FILE_BYTES], expected[LINE_BYTES];
    int size = vfs_open(&actor->process, path, O_RDONLY, &file);
    if (size == 0) {
        size = read_on(actor, file, bytes);
        vfs_close(file);
    }
    if (size < 0) {
        return size == -ENOENT || has_succeeded(log, actor, size);
    }
    for (int at = 0; at < size; at += LINE_BYTES) {
        uint32_t number = size - at >= LINE_BYTES ? get_u32(bytes + at) : LINES_MAX;
        format_line(number, expected);
        if (number >= log->line_count || memcmp(bytes + at, expected, LINE_BYTES) != 0) {
            run_fail(actor->run, "log: pid %d read a torn line at offset %d of %s",
                     actor->process.pid, at, path);
            return false;
        }
        if (seen[number]) {
            run_fail(actor->run, "log: pid %d read line %u twice, again in %s", actor->process.pid,
                     number, path);
        }
        seen[number] = true;
    }
    return true;
}

static void check_log(struct log_state *log, struct actor *actor)
{
    bool seen[LINES_MAX] = { false };
    uint64_t began_us = run_now_us(actor->run);
    if (!read_lines(log, actor, "/logs/log", seen)) {
        return;
    }
    for (uint32_t i = 0; i < log->line_count; i++) {
        const struct line *line = &log->lines[i];
        if (!seen[i] && line->acknowledged_us != 0 && line->acknowledged_us < began_us &&
            line->rotations == log->rotations_begun) {
            run_fail(actor->run, "log: pid %d misses line %u, which was acknowledged at %.6f",
                     actor->process.pid, i, (double)line->acknowledged_us / 1e6);
            return;
        }
    }
}

static void rotate(struct log_state *log, struct actor *actor)
{
    char path[RUN_PATH_BYTES];
    snprintf(path, sizeof path, "/logs/log.%u", log->rotations_begun++);
    int result = vfs_rename(&actor->process, "/logs/log", path, 0);
    log->rotations_ended += !run_is_outage(result);
    if (result != -ENOENT && result != -EBUSY) {
        actor_expect(actor, result, "rotating the log");
    }
}

static void log_step(void *state, struct actor *actor)
{
    struct log_state *log = state;
    if (!random_percent(&actor->random, actor->run->write_percent + 10)) {
        check_log(log, actor);
    } else if (log->rotations_begun < log->rotations_max && random_one_in(&actor->random, 10)) {
        rotate(log, actor);
    } else {
        append_lines(log, actor);
    }
}

static void *log_prepare(struct actor *actor)
{
    struct log_state *log = MEM_NEW(struct log_state);
    log->rotations_max = random_one_in(&actor->run->shape, 2) ? ROTATIONS_MAX : 0;
    actor_expect(actor, vfs_mkdir(&actor->process, "/logs"), "mkdir");
    log->run = actor->run;
    log->prepared_time = actor->machine->caller.core->time;
    the_log = log;
    machine_on_rescue = on_rescue;
    return log;
}

static void log_verify(void *state, struct actor *actor)
{
    struct log_state *log = state;
    bool seen[LINES_MAX] = { false };
    bool is_whole = read_lines(log, actor, "/logs/log", seen);
    for (uint32_t i = 0; i < log->rotations_begun; i++) {
        char path[RUN_PATH_BYTES];
        snprintf(path, sizeof path, "/logs/log.%u", i);
        is_whole = read_lines(log, actor, path, seen) && is_whole;
    }
    for (uint32_t i = 0; i < log->line_count && is_whole; i++) {
        if (!seen[i] && log->lines[i].acknowledged_us != 0) {
            run_fail(actor->run, "log: line %u is lost; it was acknowledged at %.6f", i,
                     (double)log->lines[i].acknowledged_us / 1e6);
            return;
        }
    }
}

const struct mount_workload mount_log = {
    .name = "log", .prepare = log_prepare, .step = log_step, .verify = log_verify
};
