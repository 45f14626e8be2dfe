/* usage: check_files FIRST COUNT DIRECTORY [DIRECTORY]
 *
 * Runs COUNT sequences of the checker for open files (t/sim/mount/files.h) with real processes,
 * beginning with the seed FIRST. The directories are one directory as one or two hosts see it.
 * Prints the first mismatches and the number of calls, and exits with 1 after a mismatch. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "sim/mount/files.h"

enum { REPLAYS_MAX = 150, MISMATCHES_MAX = 3, HANG_S = 60 };

/* Shared with the processes that make the calls. */
struct board {
    struct files_driver driver; /* first, for the casts */
    char **roots;
    char directory[40];
    uint64_t seed;
    unsigned runs;
    sem_t start[FILES_PROCESSES], done;
    int fds[FILES_DESCRIPTORS];
    struct files_step step;
    struct files_result result;
};

/* --- The calls. Each function returns a negative number and sets errno on failure. */

/* One sendfile or splice, through a pipe. */
static ssize_t read_by_pipe(int fd, enum files_way way, void *out, size_t size, off_t offset)
{
    int ends[2];
    CHECK(pipe(ends) == 0);
    ssize_t got = way == FILES_SPLICE ? splice(fd, &offset, ends[1], NULL, size, 0)
                                      : sendfile(ends[1], fd, &offset, size);
    CHECK(got <= 0 || read(ends[0], out, (size_t)got) == got);
    close(ends[0]);
    close(ends[1]);
    return got;
}

/* Lets the kernel copy, so that a page beyond the end gives EFAULT instead of SIGBUS. */
static int copy_mapped(void *to, const void *from, off_t size)
{
    int ends[2];
    CHECK(pipe(ends) == 0);
    bool is_copied =
        write(ends[1], from, (size_t)size) == size && read(ends[0], to, (size_t)size) == size;
    close(ends[0]);
    close(ends[1]);
    errno = EFAULT;
    return is_copied ? 0 : -1;
}

static int read_mapped(int fd, off_t start, struct files_result *result)
{
    uint8_t *map = mmap(NULL, FILES_BYTES_MAX, PROT_READ, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED && errno == ENODEV) { /* before Linux 6.6; see the manual */
        map = mmap(NULL, FILES_BYTES_MAX, PROT_READ, MAP_PRIVATE, fd, 0);
    }
    if (map == MAP_FAILED) {
        return -1;
    }
    int status = fstat(fd, &result->attr);
    off_t end = result->attr.st_size < FILES_BYTES_MAX ? result->attr.st_size : FILES_BYTES_MAX;
    if (status == 0 && end > start) {
        result->size = end - start;
        status = copy_mapped(result->bytes, map + start, result->size);
    }
    munmap(map, FILES_BYTES_MAX);
    return status;
}

static int read_to_end(int fd, const struct files_step *step, struct files_result *result)
{
    off_t start = (off_t)step->offset * step->unit_bytes;
    if (step->way == FILES_MMAP) {
        return read_mapped(fd, start, result);
    }
    ssize_t got;
    do {
        uint8_t *out = result->bytes + result->size;
        size_t room = (size_t)(FILES_BYTES_MAX - result->size);
        got = step->way == FILES_PLAIN
                  ? pread(fd, out, room, start + result->size)
                  : read_by_pipe(fd, step->way, out, room, start + result->size);
        result->size += got > 0 ? got : 0;
    } while (got > 0 && result->size < FILES_BYTES_MAX);
    return (int)got;
}

static int write_mapped(int fd, const void *bytes, off_t size, off_t start)
{
    uint8_t *map = mmap(NULL, FILES_BYTES_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED) {
        return errno == ENODEV && pwrite(fd, bytes, (size_t)size, start) == size ? fsync(fd) : -1;
    }
    int status =
        copy_mapped(map + start, bytes, size) == 0 ? msync(map, FILES_BYTES_MAX, MS_SYNC) : -1;
    munmap(map, FILES_BYTES_MAX);
    return status;
}

static int write_letters(int fd, const struct files_step *step, struct files_result *result)
{
    off_t size = (off_t)step->count * step->unit_bytes,
          start = (off_t)step->offset * step->unit_bytes;
    if (step->way == FILES_MMAP) {
        return write_mapped(fd, result->bytes, size, start);
    }
    errno = EMSGSIZE; /* stands for a short write */
    ssize_t done = fcntl(fd, F_GETFL) & O_APPEND ? write(fd, result->bytes, (size_t)size)
                                                 : pwrite(fd, result->bytes, (size_t)size, start);
    result->size = lseek(fd, 0, SEEK_CUR);
    return done == size ? 0 : -1;
}

static int lock(int fd, const struct files_step *step)
{
    if (!step->is_fcntl) {
        return flock(fd, step->flags);
    }
    int type = step->flags & LOCK_UN ? F_UNLCK : step->flags & LOCK_SH ? F_RDLCK : F_WRLCK;
    return fcntl(fd, step->flags & LOCK_NB ? F_SETLK : F_SETLKW,
                 &(struct flock){ .l_type = (short)type });
}

static int cat(const char *path, const struct files_step *step, struct files_result *result)
{
    int fd = open(path, O_RDONLY);
    if (fd < 0) {
        return -1;
    }
    int status = read_to_end(fd, step, result);
    return close(fd) == 0 ? status : -1;
}

static int make_call(struct board *board, const char *root)
{
    const struct files_step *step = &board->step;
    struct files_result *result = &board->result;
    int fd = board->fds[step->descriptor];
    char path[PATH_MAX], new_path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s/%c", root, board->directory, 'f' + step->name);
    snprintf(new_path, sizeof new_path, "%s/%s/%c", root, board->directory, 'f' + step->new_name);
    switch (step->call) {
    case FILES_OPEN:
        return board->fds[step->descriptor] = open(path, step->flags, 0644);
    case FILES_STAT:
        return stat(path, &result->attr);
    case FILES_CHMOD:
        return chmod(path, (mode_t)step->flags);
    case FILES_TRUNCATE:
        return truncate(path, (off_t)step->offset * step->unit_bytes);
    case FILES_RENAME:
        return rename(path, new_path);
    case FILES_UNLINK:
        return unlink(path);
    case FILES_CAT:
        return cat(path, step, result);
    case FILES_READ:
        return read_to_end(fd, step, result);
    case FILES_WRITE:
        return write_letters(fd, step, result);
    case FILES_FTRUNCATE:
        return ftruncate(fd, (off_t)step->offset * step->unit_bytes);
    case FILES_FSTAT:
        return fstat(fd, &result->attr);
    case FILES_FSYNC:
        return fsync(fd);
    case FILES_LOCK:
        return lock(fd, step);
    case FILES_CLOSE_DUP:
        return close(dup(fd));
    default:
        CHECK(step->call == FILES_CLOSE);
        return close(fd);
    }
}

/* --- The driver */

static void start_process(struct board *board, int number)
{
    CHECK(sem_init(&board->start[number], 1, 0) == 0);
    pid_t parent = getpid(), child = fork();
    CHECK(child >= 0);
    if (child > 0) {
        return;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    while (getppid() == parent && sem_wait(&board->start[number]) == 0) {
        int status = make_call(board, board->roots[number % board->driver.host_count]);
        board->result.error = status < 0 ? errno : 0;
        sem_post(&board->done);
    }
    _exit(1);
}

static void driver_begin(struct files_driver *driver)
{
    struct board *board = (struct board *)driver;
    char path[PATH_MAX];
    snprintf(board->directory, sizeof board->directory, "%d.%u", getpid(), board->runs++);
    snprintf(path, sizeof path, "%s/%s", board->roots[0], board->directory);
    if (mkdir(path, 0755) != 0) {
        printf("sequence %lu: cannot create %s: %s\n", board->seed, path, strerror(errno));
        exit(1);
    }
}

static void driver_call(struct files_driver *driver, const struct files_step *step,
                        struct files_result *result)
{
    struct board *board = (struct board *)driver;
    board->step = *step;
    board->result = *result;
    sem_post(&board->start[step->descriptor / 2]);
    if (sem_timedwait(&board->done, &(struct timespec){ .tv_sec = time(NULL) + HANG_S }) != 0) {
        printf("sequence %lu: %s hangs\n", board->seed, files_call_names[step->call]);
        exit(1);
    }
    *result = board->result;
}

static uint64_t driver_now_us(struct files_driver *driver)
{
    struct timespec now;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &now) == 0);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

int main(int argc, char **argv)
{
    struct statfs volume;
    if (argc < 4 || argc > 3 + FILES_HOSTS || statfs(argv[3], &volume) != 0) {
        fputs("usage: check_files FIRST COUNT DIRECTORY [DIRECTORY]\n", stderr);
        return 2;
    }
    struct board *board =
        mmap(NULL, sizeof *board, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    CHECK(board != MAP_FAILED && sem_init(&board->done, 1, 0) == 0);
    board->roots = argv + 3;
    /* On a disk, O_DIRECT needs aligned calls. */
    board->driver = (struct files_driver){ .host_count = argc - 3,
                                           .can_map = true,
                                           .has_o_direct = volume.f_type == FUSE_SUPER_MAGIC,
                                           .begin = driver_begin,
                                           .call = driver_call,
                                           .now_us = driver_now_us };
    umask(022);
    for (int i = 0; i < FILES_PROCESSES; i++) {
        start_process(board, i);
    }
    uint64_t first = strtoull(argv[1], NULL, 10), end = first + strtoull(argv[2], NULL, 10);
    int mismatches = 0;
    for (board->seed = first; board->seed < end && mismatches < MISMATCHES_MAX; board->seed++) {
        mismatches += !files_check(&board->driver, board->seed, REPLAYS_MAX, stdout);
    }
    fputs("checked:", stdout);
    for (int call = 0; call < FILES_CALLS; call++) {
        if (call != FILES_SLEEP) {
            printf(" %s=%lu", files_call_names[call], board->driver.checked[call]);
        }
    }
    putchar('\n');
    return mismatches > 0;
}
