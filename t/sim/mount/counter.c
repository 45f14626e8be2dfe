/* The workload `counter`: all hosts increment two counters in one file, under flock, under an fcntl
 * lock on the whole file, or under a lock on the counter's own bytes.
 *
 * Check: a holder reads at least the last acknowledged count, so no increment is lost, and so does a
 * reader without a lock. This mixes locks with the other workloads; locks/ checks the locks' rules.
 *
 * If the run rechunks, a *filling* with a hole follows the counters. The increments make the mounts
 * split the chunks (fuse/file/rechunk.c). A holder sometimes extends the file, which gradually brings
 * full chunks back, or cuts it again. Check: the filling never changes. */
#include <errno.h>
#include <fcntl.h>
#include <sys/file.h>

#include "sim/mount/run.h"

enum { COUNTERS = 2, COUNTER_BYTES = 4 };
enum { FILLING_AT = COUNTERS * COUNTER_BYTES, HOLE_END = 2 * VFS_PAGE_BYTES, FILLED_BYTES = 8500 };

enum lock_style { STYLE_FLOCK, STYLE_WHOLE, STYLE_RANGE, STYLES };

struct counter_file {
    enum lock_style style;
    uint32_t acknowledged[COUNTERS], attempts[COUNTERS];
};

static const char path[] = "/locks/counters";

static int set_lock(const struct counter_file *counters, struct vfs_file *file, int number,
                    bool locks)
{
    bool is_range = counters->style == STYLE_RANGE;
    if (counters->style == STYLE_FLOCK) {
        return vfs_flock(file, locks ? LOCK_EX : LOCK_UN);
    }
    return vfs_lock_range(file, F_SETLKW, locks ? F_WRLCK : F_UNLCK,
                          is_range ? number * COUNTER_BYTES : 0, is_range ? COUNTER_BYTES : 0);
}

/* A write may meet that of a holder who lost its lock in an outage. */
static bool has_succeeded(struct actor *actor, int result)
{
    return !(result == -ESTALE && !actor->run->is_calm) &&
           actor_expect(actor, result, "a counter under its lock");
}

static uint8_t filling_at(int at)
{
    return at >= VFS_PAGE_BYTES && at < HOLE_END ? 0 : (uint8_t)(at % 251 + 1);
}

static void write_filling(struct actor *actor)
{
    uint8_t bytes[FILLED_BYTES] = { 0 };
    struct vfs_file *file;
    for (int at = FILLING_AT; at < FILLED_BYTES; at++) {
        bytes[at] = filling_at(at);
    }
    if (has_succeeded(actor, vfs_open(&actor->process, path, O_WRONLY, &file))) {
        has_succeeded(actor, vfs_pwrite(file, bytes, VFS_PAGE_BYTES, 0));
        has_succeeded(actor, vfs_pwrite(file, bytes + HOLE_END, FILLED_BYTES - HOLE_END, HOLE_END));
        has_succeeded(actor, vfs_close(file));
    }
}

static void check_filling(struct actor *actor, struct vfs_file *file)
{
    uint8_t bytes[FILLED_BYTES];
    int size = vfs_pread(file, bytes, sizeof bytes, 0), at = FILLING_AT;
    while (at < size && bytes[at] == filling_at(at)) {
        at++;
    }
    if (has_succeeded(actor, size) && at < (actor->run->is_calm ? FILLED_BYTES : size)) {
        run_fail(actor->run, "counter: pid %d read a filling of %d bytes that differs at %d",
                 actor->process.pid, size, at);
    }
}

static bool read_count(struct counter_file *counters, struct actor *actor, struct vfs_file *file,
                       int number, uint32_t least, uint32_t *count)
{
    uint8_t bytes[COUNTER_BYTES] = { 0 };
    int size = vfs_pread(file, bytes, sizeof bytes, number * COUNTER_BYTES);
    if (!has_succeeded(actor, size)) {
        return false;
    }
    *count = get_u32(bytes);
    if (size != COUNTER_BYTES || *count < least || *count > counters->attempts[number]) {
        run_fail(actor->run, "counter: pid %d read %u in %d bytes; %u were acknowledged",
                 actor->process.pid, *count, size, least);
    }
    if (actor->run->rechunks && (actor->run->is_ending || random_one_in(&actor->random, 8))) {
        check_filling(actor, file);
    }
    return true;
}

static void acknowledge(struct counter_file *counters, struct actor *actor, int number,
                        uint32_t count)
{
    uint32_t *acknowledged = &counters->acknowledged[number];
    if (count == *acknowledged) {
        run_fail(actor->run, "counter: two increments to %u were acknowledged", count);
    }
    *acknowledged = count > *acknowledged ? count : *acknowledged;
}

/* With the lock held. Returns the count that was written, or 0. */
static uint32_t increment(struct counter_file *counters, struct actor *actor, struct vfs_file *file,
                          int number, uint32_t least)
{
    uint32_t count = 0;
    bool is_well = read_count(counters, actor, file, number, least, &count);
    if (is_well) {
        uint8_t bytes[COUNTER_BYTES];
        put_u32(bytes, ++count);
        counters->attempts[number]++;
        actor_pause(actor);
        is_well =
            has_succeeded(actor, vfs_pwrite(file, bytes, sizeof bytes, number * COUNTER_BYTES));
    }
    if (is_well && actor->run->rechunks && counters->style != STYLE_RANGE &&
        random_one_in(&actor->random, 8)) {
        int size = random_one_in(&actor->random, 2) ? VFS_FILE_BYTES : FILLED_BYTES;
        is_well = has_succeeded(actor, vfs_ftruncate(file, size));
    }
    return is_well ? count : 0;
}

static void counter_step(void *state, struct actor *actor)
{
    struct counter_file *counters = state;
    struct vfs_file *file;
    int number = (int)random_below(&actor->random, COUNTERS);
    bool writes = random_percent(&actor->random, actor->run->write_percent);
    uint32_t least = counters->acknowledged[number], count = 0;
    if (!has_succeeded(actor, vfs_open(&actor->process, path, writes ? O_RDWR : O_RDONLY, &file))) {
        return;
    }
    if (!writes) {
        read_count(counters, actor, file, number, least, &count);
        vfs_close(file);
        return;
    }
    actor_pause(actor);
    if (has_succeeded(actor, set_lock(counters, file, number, true))) {
        least = counters->acknowledged[number];
        count = increment(counters, actor, file, number, least);
        /* The write is stored by fsync, by the unlock, or by the close that ends the lock. */
        uint64_t way = random_below(&actor->random, 3);
        if (way == 0 && !has_succeeded(actor, vfs_fsync(file))) {
            count = 0;
        }
        if (way <= 1 && !has_succeeded(actor, set_lock(counters, file, number, false))) {
            count = 0;
        }
    }
    if (has_succeeded(actor, vfs_close(file)) && count > 0) {
        acknowledge(counters, actor, number, count);
    }
}

static void *counter_prepare(struct actor *actor)
{
    static const uint8_t zeros[COUNTERS * COUNTER_BYTES];
    struct counter_file *counters = MEM_NEW(struct counter_file);
    counters->style = (enum lock_style)random_below(&actor->run->shape, STYLES);
    actor_expect(actor, vfs_mkdir(&actor->process, "/locks"), "mkdir");
    actor_expect(actor, actor_write_file(actor, path, O_WRONLY | O_CREAT, zeros, sizeof zeros),
                 "creating the counters");
    if (actor->run->rechunks) {
        write_filling(actor);
    }
    return counters;
}

static void counter_verify(void *state, struct actor *actor)
{
    struct counter_file *counters = state;
    struct vfs_file *file;
    if (has_succeeded(actor, vfs_open(&actor->process, path, O_RDONLY, &file))) {
        for (int i = 0; i < COUNTERS; i++) {
            uint32_t count;
            read_count(counters, actor, file, i, counters->acknowledged[i], &count);
        }
        vfs_close(file);
    }
}

const struct mount_workload mount_counter = {
    .name = "counter", .prepare = counter_prepare, .step = counter_step, .verify = counter_verify
};
