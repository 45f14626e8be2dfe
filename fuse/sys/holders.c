/* Searches /proc for descriptors of a file.
 *
 * Descriptors are inherited by fork, so only the opener and processes younger than the open can have
 * one. Pids rise, and /proc/loadavg shows the last. If that has not changed, nothing was inherited,
 * which is the usual case. A few younger processes are checked by pid, and many by listing /proc.
 *
 * The descriptor being closed has already left its process's table. Descriptors passed over a socket
 * and those of processes that we may not inspect are missed, and the file is then stored early.
 *
 * The mount must never wait for a process that waits for it. During execve a process closes
 * descriptors while it holds the lock that its links and its `stat` in /proc need. So this reads only
 * fdinfo and status, and follows no descriptor, which would ask this very mount.
 */
#include "holders.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "proc.h"

enum {
    YOUNGER_MAX = 256,    /* processes that are checked by pid */
    GENERATIONS_MAX = 16, /* from a process to the one that opened the file */
};

static uint32_t read_last_pid(void)
{
    static int fd = -1; /* stays open: this is read at every open and close */
    char text[128];
    fd = fd >= 0 ? fd : open("/proc/loadavg", O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? pread(fd, text, sizeof text - 1, 0) : -1;
    if (size <= 0) {
        return 0;
    }
    text[size] = 0;
    const char *last = strrchr(text, ' ');
    return last != NULL ? (uint32_t)strtoul(last, NULL, 10) : 0;
}

/* Since Linux 6.2 this is the size of the directory. */
static long count_descriptors(pid_t process)
{
    char path[40];
    struct stat folder;
    snprintf(path, sizeof path, "/proc/%ld/fd", (long)process);
    return process > 0 && stat(path, &folder) == 0 ? (long)folder.st_size : 0;
}

void holders_note(struct holders *holders, pid_t opener)
{
    holders->opener = opener;
    holders->last_pid = read_last_pid();
    holders->descriptors = count_descriptors(opener);
}

static bool has_no_rival(const struct held_file *file)
{
    return file->is_only_writer && file->device != 0;
}

/* Another mount of the same keys shows the same inode numbers, so the device counts too. O_APPEND
 * counts only if it must, because fcntl can change it: make sets it on its output. */
static bool is_writer(pid_t process, const char *fdinfo, const struct held_file *file)
{
    unsigned long long flags = proc_number(fdinfo, "flags:", 8);
    return shown_numbers_have(&file->shown, proc_number(fdinfo, "\nino:", 10)) &&
           (flags & O_ACCMODE) == (file->can_read ? O_RDWR : O_WRONLY) &&
           (has_no_rival(file) || !(flags & O_APPEND) == !file->is_append) &&
           (file->device == 0 ||
            proc_mount_device(process, NULL, proc_number(fdinfo, "mnt_id:", 10)) == file->device);
}

/* The child of `-o notify` opens files for writing, but inherits none and stores nothing. A process
 * with a copy cannot have ended meanwhile, because it would wait for its FLUSH. */
static bool may_have_inherited(pid_t process)
{
    char status[2048];
    const char *text = proc_read(process, "status", status, sizeof status);
    return text[0] != 0 && proc_number(text, "\nPPid:", 10) != (unsigned long long)getpid();
}

/* Searches a process, or all processes if it is 0. So many `lookalikes` are no copies. */
static bool holds(pid_t process, const struct held_file *file, unsigned lookalikes)
{
    unsigned writers = 0;
    bool has_position = has_no_rival(file);
    char path[300], fdinfo[512];
    bool is_found = false;
    snprintf(path, sizeof path, "/proc/%ld/fdinfo", (long)process);
    DIR *listing = opendir(process != 0 ? path : "/proc");
    const struct dirent *entry;
    while (!is_found && listing != NULL && (entry = readdir(listing)) != NULL) {
        pid_t number = (pid_t)strtol(entry->d_name, NULL, 10);
        if (process == 0) {
            is_found = number > 0 && holds(number, file, 0);
        } else if (entry->d_name[0] != '.') {
            snprintf(path, sizeof path, "fdinfo/%s", entry->d_name);
            if (is_writer(process, proc_read(process, path, fdinfo, sizeof fdinfo), file)) {
                has_position |= proc_number(fdinfo, "pos:", 10) == file->position;
                is_found = ++writers > lookalikes && has_position;
            }
        }
    }
    if (listing != NULL) {
        closedir(listing);
    }
    return is_found && (process == 0 || may_have_inherited(process));
}

static bool is_there(pid_t pid)
{
    char path[40];
    snprintf(path, sizeof path, "/proc/%ld", (long)pid);
    return access(path, F_OK) == 0;
}

bool holders_are_visible(pid_t thread)
{
    char path[40], own[16] = "";
    /* The kernel gives pids of our namespace, which need not be that of /proc. */
    if (thread <= 0 || readlink("/proc/self", own, sizeof own - 1) <= 0 ||
        strtol(own, NULL, 10) != getpid()) {
        return false;
    }
    snprintf(path, sizeof path, "/proc/%ld/fdinfo", (long)thread);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd >= 0 && close(fd) == 0;
}

bool holders_remain(const struct holders *holders, pid_t closing, const struct held_file *file)
{
    if (holders->opener <= 0 || closing <= 0) {
        return false;
    }
    bool is_opener = holders->opener == closing;
    /* If the opener has one descriptor fewer than after the open, it has no copy. That does not hold
     * before the first write: for `>`, a shell replaces its output by a copy and closes the original. */
    bool has_no_copy = is_opener && file->position > 0 && holders->descriptors > 0 &&
                       count_descriptors(closing) + 1 == holders->descriptors;
    if (!has_no_copy && (holds(holders->opener, file, file->lookalikes) ||
                         (!is_opener && holds(closing, file, 0)))) {
        return true;
    }
    uint32_t first = holders->last_pid, last = read_last_pid();
    /* If the opening thread has ended, the pid of its process is unknown. */
    if ((!is_opener && !is_there(holders->opener)) || first == 0 || last < first ||
        last - first > YOUNGER_MAX) {
        return holds(0, file, 0);
    }
    for (uint32_t pid = first + 1; pid <= last; pid++) {
        if (holds((pid_t)pid, file, 0)) {
            return true;
        }
    }
    return false;
}

void holders_list(pid_t thread, const struct held_file *file, void (*each)(void *arg, int fd),
                  void *arg)
{
    char path[300], fdinfo[512];
    snprintf(path, sizeof path, "/proc/%ld/fdinfo", (long)thread);
    DIR *listing = holders_are_visible(thread) ? opendir(path) : NULL;
    if (listing == NULL) {
        return;
    }
    const struct dirent *entry;
    while ((entry = readdir(listing)) != NULL) {
        snprintf(path, sizeof path, "fdinfo/%s", entry->d_name);
        if (entry->d_name[0] != '.' &&
            is_writer(thread, proc_read(thread, path, fdinfo, sizeof fdinfo), file)) {
            each(arg, (int)strtol(entry->d_name, NULL, 10));
        }
    }
    closedir(listing);
}

bool holders_are_family(pid_t opener, pid_t asking)
{
    char status[2048];
    if (opener == asking) {
        return true;
    }
    unsigned long long process =
        proc_number(proc_read(opener, "status", status, sizeof status), "\nTgid:", 10);
    for (int i = 0; i < GENERATIONS_MAX && process > 0 && asking > 1; i++) {
        if (proc_number(proc_read(asking, "status", status, sizeof status), "\nTgid:", 10) ==
            process) {
            return true;
        }
        asking = (pid_t)proc_number(status, "\nPPid:", 10);
    }
    return false;
}
