/* A preloaded library that disturbs the local files of a command (see Cairn/FileShim.pm). It acts
 * only on files whose absolute path matches the pattern SHIM_FILES, where * matches slashes too.
 *
 *   SHIM_FAIL_CLOSE=N   the Nth close of a file that is open for writing empties it, and fails with
 *                       EIO. An rclone mount behaves like that if the upload fails
 *   SHIM_SPOIL_CLOSE=N  the Nth such close changes the file's last byte, and succeeds
 *   SHIM_STOP_AT=BYTES  the process stops itself when write, fwrite or fread first passes BYTES
 *   SHIM_STOP_LASTS=S   after that stop, time(2) is S seconds ahead
 *   SHIM_STOP_SEND=TEXT the process stops itself before the first sendmsg that contains TEXT
 *   SHIM_SIGNAL_SEND=N  the process gets the signal SHIM_SIGNAL, a number, before its Nth sendmsg
 *   SHIM_LOG=PATH       gets a line for each such close, and for each fsync and rename
 *
 * The library replaces fclose too, because the C library calls its own close directly. */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NEXT(function) ((__typeof__(&(function)))dlsym(RTLD_NEXT, #function))

static long setting(const char *name)
{
    const char *text = getenv(name);
    return text ? strtol(text, NULL, 10) : 0;
}

static bool is_chosen(const char *path)
{
    const char *pattern = getenv("SHIM_FILES");
    return pattern && fnmatch(pattern, path, 0) == 0;
}

static bool find_path(int fd, char path[PATH_MAX])
{
    char link[40];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t size = readlink(link, path, PATH_MAX - 1);
    path[size > 0 ? size : 0] = '\0';
    return is_chosen(path);
}

static void note(const char *event, const char *path)
{
    const char *log = getenv("SHIM_LOG");
    int fd = log ? open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600) : -1;
    if (fd >= 0) {
        dprintf(fd, "%s %s\n", event, path);
        syscall(SYS_close, fd);
    }
}

static void spoil(const char *path)
{
    struct stat file;
    char byte;
    int fd = open(path, O_RDWR | O_CLOEXEC);
    if (fd < 0 || fstat(fd, &file) != 0 || pread(fd, &byte, 1, file.st_size - 1) != 1) {
        abort();
    }
    byte ^= 1;
    if (pwrite(fd, &byte, 1, file.st_size - 1) != 1) {
        abort();
    }
    syscall(SYS_close, fd);
}

/* Returns whether this close must fail. */
static bool disturb_close(int fd)
{
    static atomic_long count;
    char path[PATH_MAX];
    if (!find_path(fd, path) || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_WRONLY) {
        return false;
    }
    long number = ++count;
    note("close", path);
    if (number == setting("SHIM_SPOIL_CLOSE")) {
        spoil(path);
    }
    if (number != setting("SHIM_FAIL_CLOSE")) {
        return false;
    }
    if (ftruncate(fd, 0) != 0 && errno != EINVAL) { /* EINVAL: a device or a FIFO */
        abort();
    }
    return true;
}

static int close_result(bool must_fail, int result)
{
    if (must_fail) {
        errno = EIO;
    }
    return must_fail ? -1 : result;
}

int close(int fd)
{
    bool must_fail = disturb_close(fd);
    return close_result(must_fail, NEXT(close)(fd));
}

int fclose(FILE *stream)
{
    bool must_fail = disturb_close(fileno(stream));
    return close_result(must_fail, NEXT(fclose)(stream));
}

int fsync(int fd)
{
    char path[PATH_MAX];
    if (find_path(fd, path)) {
        note("fsync", path);
    }
    return NEXT(fsync)(fd);
}

int rename(const char *old, const char *new)
{
    if (is_chosen(old)) {
        note("rename", old);
    }
    return NEXT(rename)(old, new);
}

static atomic_bool has_stopped;

time_t time(time_t *timer)
{
    time_t now = NEXT(time)(NULL) + (has_stopped ? setting("SHIM_STOP_LASTS") : 0);
    if (timer) {
        *timer = now;
    }
    return now;
}

static void stop_if_due(int fd)
{
    char path[PATH_MAX];
    int saved = errno;
    long offset = setting("SHIM_STOP_AT");
    if (offset > 0 && find_path(fd, path) && lseek(fd, 0, SEEK_CUR) > offset &&
        !atomic_exchange(&has_stopped, true)) {
        raise(SIGSTOP);
    }
    errno = saved;
}

ssize_t write(int fd, const void *buf, size_t n)
{
    ssize_t result = NEXT(write)(fd, buf, n);
    stop_if_due(fd);
    return result;
}

size_t fwrite(const void *ptr, size_t size, size_t n, FILE *s)
{
    size_t result = NEXT(fwrite)(ptr, size, n, s);
    stop_if_due(fileno(s));
    return result;
}

size_t fread(void *ptr, size_t size, size_t n, FILE *stream)
{
    size_t result = NEXT(fread)(ptr, size, n, stream);
    stop_if_due(fileno(stream));
    return result;
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags)
{
    static atomic_long sends;
    const char *nth = getenv("SHIM_SIGNAL_SEND"), *number = getenv("SHIM_SIGNAL");
    if (nth && number && ++sends == strtol(nth, NULL, 10)) {
        kill(getpid(), (int)strtol(number, NULL, 10));
    }
    const char *text = getenv("SHIM_STOP_SEND");
    for (size_t i = 0; text && i < message->msg_iovlen; i++) {
        const struct iovec *part = &message->msg_iov[i];
        if (memmem(part->iov_base, part->iov_len, text, strlen(text)) &&
            !atomic_exchange(&has_stopped, true)) {
            raise(SIGSTOP);
        }
    }
    return NEXT(sendmsg)(fd, message, flags);
}
