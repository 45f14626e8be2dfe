/* What the workloads' programs have in common: see run.h. */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "sim/mount/run.h"

/* Long enough for the mount to store an open file by itself. */
enum { LONG_PAUSE_US = 5300 * 1000, LONG_PAUSE_EVERY = 600 };

void run_fail(struct run *run, const char *format, ...)
{
    char text[400];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    world_note_violation(run->world, text);
}

bool run_is_outage(int result)
{
    return result == -EIO || result == -ENOTCONN || result == -ECONNABORTED;
}

/* A daemon that was stopped beyond the call's timeout cannot repeat an aborted transaction. */
static bool is_late_abort(const struct actor *actor, int result)
{
    return result == -EBUSY && actor->machine != NULL &&
           actor->machine->caller.env->paused_until_us >=
               actor->process.began_us + 1000ull * actor->run->timeout_ms;
}

bool actor_expect(struct actor *actor, int result, const char *what)
{
    if (result < 0 && !run_is_outage(result) && !is_late_abort(actor, result)) {
        run_fail(actor->run, "unexpected error: %s: %s for pid %d", what, strerrorname_np(-result),
                 actor->process.pid);
    }
    return result >= 0;
}

void actor_pause(struct actor *actor)
{
    static const uint32_t typical_us[] = { 10, 10, 10, 300, 300, 3000, 3000, 60000 };
    uint32_t typical = typical_us[random_below(&actor->random, 8)];
    bool is_long = random_one_in(&actor->random, LONG_PAUSE_EVERY);
    fiber_sleep(&actor->process.fiber,
                is_long ? LONG_PAUSE_US : random_delay(&actor->random, typical));
}

void actor_replace_process(struct actor *actor)
{
    actor->process.pid = ++actor->run->last_pid;
}

void actor_log_in(struct actor *actor)
{
    if (actor->run->has_keepers && actor->machine) {
        actor_replace_process(actor);
    }
}

void actor_rouse(struct actor *actor, void *suggestion)
{
    struct run *run = actor->run;
    struct actor *other = &run->actors[random_below(&actor->random, run->actor_count)];
    if (other->machine && other->is_dozing && random_percent(&actor->random, run->rouse_percent)) {
        uint64_t most_us = random_one_in(&actor->random, 2) ? 20 : 3000;
        other->is_dozing = false;
        other->suggestion = suggestion;
        fiber_wake(&other->process.fiber, random_below(&actor->random, most_us));
    }
}

int actor_read_all(struct vfs_file *file, uint8_t *out)
{
    int size = 0, got;
    while ((got = vfs_pread(file, out + size, (size_t)(VFS_FILE_BYTES - size), size)) > 0) {
        size += got;
        CHECK(size < VFS_FILE_BYTES);
    }
    return got < 0 ? got : size;
}

/* A write through the pages is short if one of its later requests fails. */
static int write_all(struct vfs_file *file, const char *bytes, size_t size)
{
    int done = 0;
    for (size_t at = 0; at < size && done >= 0; at += (size_t)done) {
        done = vfs_write(file, bytes + at, size - at);
    }
    return done;
}

int actor_write_file(struct actor *actor, const char *path, int flags, const void *bytes,
                     size_t size)
{
    struct vfs_file *file;
    int error = vfs_open(&actor->process, path, flags, &file);
    if (error != 0) {
        return error;
    }
    if (random_one_in(&actor->random, 4)) { /* as a shell does for a redirection */
        vfs_dup(file);
        error = vfs_close(file);
    }
    size_t half = random_one_in(&actor->random, 2) ? size / 2 : 0;
    if (error >= 0 && half > 0) {
        error = write_all(file, bytes, half);
        actor_pause(actor);
    }
    if (error >= 0 && size > 0) {
        error = write_all(file, (const char *)bytes + half, size - half);
    }
    int closed = vfs_close(file);
    return error < 0 ? error : closed;
}

struct answer {
    struct actor *actor;
    uint8_t *out;
    int result;
};

static void on_answer(void *arg, struct cairn_result *result)
{
    struct answer *answer = arg;
    answer->result = result->status == 0                 ? (int)result->value_size
                     : result->status == CAIRN_NOT_FOUND ? -ENOENT
                     : result->status == CAIRN_EXISTS    ? -EEXIST
                                                         : -EIO;
    answer->actor->got_mode = result->meta.attributes.mode;
    if (answer->out && answer->result > 0) {
        CHECK(result->value_size < VFS_FILE_BYTES);
        memcpy(answer->out, result->value, result->value_size);
    }
    fiber_wake(&answer->actor->process.fiber, 0);
}

static int request_if(struct actor *actor, enum cairn_verb verb, enum cairn_condition condition,
                      const char *path, const void *value, size_t size, uint8_t *out)
{
    struct run *run = actor->run;
    struct caller *caller = &run->world->workload.callers[1];
    char key[2 * RUN_PATH_BYTES];
    snprintf(key, sizeof key, "%s%s", run->prefix, path + 1);
    struct cairn_request request = {
        .verb = verb,
        .key = key,
        .key_size = strlen(key),
        .value = value,
        .value_size = size,
        .condition = condition,
        .timeout_ms = run->timeout_ms,
    };
    struct answer answer = { .actor = actor, .out = out };
    uint64_t began_us = run_now_us(run);
    CHECK(core_submit(caller->core, &request, on_answer, &answer, caller_now_us(caller), NULL) ==
          0);
    caller_rouse(caller);
    fiber_wait(&actor->process.fiber);
    LOG_DEBUG(&run->world->logger, "client pid=%d %s(%s) = %d began=%.6f", actor->process.pid,
              verb == CAIRN_GET   ? "get"
              : verb == CAIRN_PUT ? "put"
                                  : "delete",
              path, answer.result, (double)began_us / 1e6);
    if (answer.result == -EIO && run->is_calm) {
        run_fail(run, "failure without a fault: a plain client's request on %s", path);
    }
    return answer.result;
}

int actor_request(struct actor *actor, enum cairn_verb verb, const char *path, const void *value,
                  size_t size, uint8_t *out)
{
    enum cairn_condition condition = verb == CAIRN_DELETE ? CAIRN_IF_PRESENT : CAIRN_ALWAYS;
    return request_if(actor, verb, condition, path, value, size, out);
}

int actor_create(struct actor *actor, const char *path, const void *value, size_t size)
{
    return request_if(actor, CAIRN_PUT, CAIRN_IF_ABSENT, path, value, size, NULL);
}

int actor_overwrite(struct actor *actor, const char *path, const void *value, size_t size)
{
    return request_if(actor, CAIRN_PUT, CAIRN_IF_PRESENT, path, value, size, NULL);
}
