/* Preloaded into a cairnd (LD_PRELOAD): lets a test move its wall clock and slow its disk at run time, without privileges. The file named by
 * CAIRN_SHIM holds int64s that the test writes and that are read at every call; those that are missing are 0:
 *
 *   offset of CLOCK_REALTIME, µs      what clock_gettime and gettimeofday add; the monotonic clock is left alone, as in life
 *   delay before fdatasync, fsync and msync, µs
 *   delay before pwrite, pwrite64, pwritev and writev to regular files, µs
 *   not 0: fdatasync, fsync and msync of the store hang until it is 0; LMDB's file, that is, and its map
 *   a step of a compaction (enum below), at which the process kills itself or waits
 *   offset of CLOCK_MONOTONIC, µs     only for a test that must skip a long wait; it may only grow
 *   delay before pread of one of the store's chunk files, µs; lowering it also shortens a wait
 *   not 0: mincore finds no page in the page cache, and getrusage counts ever more major faults
 *
 * The delays model a device with long latencies (a full write cache, a neighbour's load): each call of each thread waits by itself.
 * They do not model a limited bandwidth, nor other reads from a slow device.
 *
 * If CAIRN_SHIM_HEAP names a file, reading the clock writes the number of allocated bytes there, at
 * most once a second. If the name ends with a slash, the pid is appended. */
#include <dlfcn.h>
#include <fcntl.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

struct shim {
    volatile int64_t clock_us, sync_us, write_us, store_hangs, compaction, uptime_us, chunk_read_us;
    volatile int64_t is_cold;
};

enum {
    KILL_IN_COPY = 1, /* at the second sync of the copy */
    KILL_BEFORE_RENAME,
    KILL_BETWEEN_RENAMES,
    KILL_AFTER_RENAMES,
    WAIT_IN_COPY, /* at a sync of the copy, until the value changes */
};

static struct shim *shim;
static const char *heap_path;

static __attribute__((constructor)) void shim_open(void)
{
    const char *path = getenv("CAIRN_SHIM");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *memory = fd < 0 ? MAP_FAILED : mmap(NULL, sizeof *shim, PROT_READ, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) {
        abort(); /* a test that thinks it has faults must not go on without */
    }
    shim = memory;
    heap_path = getenv("CAIRN_SHIM_HEAP");
    close(fd);
}

static void wait_us(int64_t us)
{
    struct timespec left = { .tv_sec = us / 1000000, .tv_nsec = us % 1000000 * 1000 };
    while (us > 0 && nanosleep(&left, &left) != 0) {
    }
}

static int is_file(int fd)
{
    struct stat info;
    return fstat(fd, &info) == 0 && S_ISREG(info.st_mode);
}

static void hang(void)
{
    while (shim->store_hangs != 0) {
        wait_us(10000);
    }
}

static const char *path_of(int fd, char path[static 4096])
{
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t size = readlink(link, path, 4095);
    path[size > 0 ? size : 0] = 0;
    return path;
}

static int is_named(int fd, const char *wanted)
{
    char path[4096];
    const char *name = strrchr(path_of(fd, path), '/');
    return name && strcmp(name, wanted) == 0;
}

static void report_heap(void)
{
    static _Atomic time_t reported;
    char path[4096];
    time_t now = time(NULL);
    if (atomic_exchange(&reported, now) == now) {
        return;
    }
    int size = snprintf(path, sizeof path - 16, "%s", heap_path);
    if (size > 0 && path[size - 1] == '/') {
        snprintf(path + size, 16, "%d", getpid());
    }
    struct mallinfo2 heap = mallinfo2();
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    if (fd >= 0) {
        dprintf(fd, "%20zu\n", heap.uordblks + heap.hblkhd);
        close(fd);
    }
}

static void before_sync(int fd)
{
    wait_us(shim->sync_us);
    if (shim->store_hangs != 0 && is_named(fd, "/data.mdb")) {
        hang();
    }
    if (shim->compaction != 0 && is_named(fd, "/compact.mdb")) {
        static int syncs;
        if (shim->compaction == KILL_IN_COPY && ++syncs == 2) {
            raise(SIGKILL);
        }
        while (shim->compaction == WAIT_IN_COPY) {
            wait_us(10000);
        }
    }
}

/* The next definition of the function that asks. */
#define NEXT(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

int clock_gettime(clockid_t id, struct timespec *out)
{
    static __typeof__(&clock_gettime) next;
    next = next ? next : NEXT(clock_gettime);
    if (heap_path) {
        report_heap();
    }
    int status = next(id, out);
    if (status == 0 && shim && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) {
        int64_t ns = (int64_t)out->tv_sec * 1000000000 + out->tv_nsec + shim->clock_us * 1000;
        out->tv_sec = ns / 1000000000;
        out->tv_nsec = ns % 1000000000;
    }
    if (status == 0 && shim && (id == CLOCK_MONOTONIC || id == CLOCK_MONOTONIC_COARSE)) {
        out->tv_sec += shim->uptime_us / 1000000;
    }
    return status;
}

/* The kernel's monotonic clock has no offset. Cairn has no timerfd on another clock. */
int timerfd_settime(int fd, int flags, const struct itimerspec *when, struct itimerspec *old)
{
    struct itimerspec real = *when;
    if (shim && (flags & TFD_TIMER_ABSTIME) && real.it_value.tv_sec > 0) {
        real.it_value.tv_sec -= shim->uptime_us / 1000000;
        real.it_value.tv_sec = real.it_value.tv_sec > 0 ? real.it_value.tv_sec : 1;
    }
    return NEXT(timerfd_settime)(fd, flags, &real, old);
}

int gettimeofday(struct timeval *restrict out, void *restrict zone)
{
    struct timespec now;
    int status = clock_gettime(CLOCK_REALTIME, &now);
    *out = (struct timeval){ now.tv_sec, now.tv_nsec / 1000 };
    return status;
}

int rename(const char *from, const char *to)
{
    int is_lock = strstr(from, "/compact.mdb-lock") != NULL;
    if (strstr(from, "/compact.mdb") &&
        shim->compaction == (is_lock ? KILL_BETWEEN_RENAMES : KILL_BEFORE_RENAME)) {
        raise(SIGKILL);
    }
    int status = NEXT(rename)(from, to);
    if (is_lock && shim->compaction == KILL_AFTER_RENAMES) {
        raise(SIGKILL);
    }
    return status;
}

int fdatasync(int fd)
{
    before_sync(fd);
    return NEXT(fdatasync)(fd);
}

int fsync(int fd)
{
    before_sync(fd);
    return NEXT(fsync)(fd);
}

int msync(void *memory, size_t size, int flags)
{
    wait_us(shim->sync_us);
    hang();
    return NEXT(msync)(memory, size, flags);
}

static void before_read(int fd)
{
    char path[4096];
    if (shim && shim->chunk_read_us > 0 && strstr(path_of(fd, path), "/store/chunks/")) {
        for (int64_t us = 0; us < shim->chunk_read_us; us += 10000) {
            wait_us(10000);
        }
    }
}

ssize_t pread(int fd, void *bytes, size_t size, off_t offset)
{
    before_read(fd);
    return NEXT(pread)(fd, bytes, size, offset);
}

ssize_t pread64(int fd, void *bytes, size_t size, off64_t offset)
{
    before_read(fd);
    return NEXT(pread64)(fd, bytes, size, offset);
}

int mincore(void *start, size_t size, unsigned char *flags)
{
    int status = NEXT(mincore)(start, size, flags);
    if (status == 0 && shim && shim->is_cold != 0) {
        size_t page = (size_t)getpagesize();
        memset(flags, 0, (size + page - 1) / page);
    }
    return status;
}

/* A busy node asks mincore only after a major fault (store/fetch/store_fetch.h). */
int getrusage(__rusage_who_t who, struct rusage *usage)
{
    static atomic_long faults;
    int status = NEXT(getrusage)(who, usage);
    if (status == 0 && shim) {
        usage->ru_majflt += atomic_fetch_add(&faults, shim->is_cold != 0);
    }
    return status;
}

ssize_t pwrite(int fd, const void *bytes, size_t size, off_t offset)
{
    wait_us(shim->write_us);
    return NEXT(pwrite)(fd, bytes, size, offset);
}

ssize_t pwrite64(int fd, const void *bytes, size_t size, off64_t offset)
{
    wait_us(shim->write_us);
    return NEXT(pwrite64)(fd, bytes, size, offset);
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    wait_us(shim->write_us);
    return NEXT(pwritev)(fd, parts, count, offset);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    wait_us(shim->write_us > 0 && is_file(fd) ? shim->write_us : 0);
    return NEXT(writev)(fd, parts, count);
}
