/* Searches /proc for descriptors of a file. One that is being closed has already left its process's
 * table. /proc is blind to processes that the mount may not inspect.
 *
 * The mount must never wait for a process that waits for it. During execve a process closes
 * descriptors while it holds the lock that its links and its `stat` in /proc need. So this reads only
 * fdinfo and status, and follows no descriptor, which would ask this very mount.
 */
#include "sharers.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "host.h"
#include "proc.h"

enum {
    KNOWN_THREADS = 256,
    WRAP_US = 250 * 1000, /* pids take longer than this to wrap around */
    FIRST_ENTRIES = 18,
    SHORT_ENTRY_BYTES = 24, /* what getdents64 needs for a name of up to four bytes */
    DEVICE_US = 20 * 1000,
    LISTED_US = 1000, /* per descriptor, so that had_number takes under 1% of the time */
};

/* Signal 0 is not sent, and the kernel checks the thread before the permission. */
bool sharers_is_thread_of(pid_t process, pid_t thread)
{
    return process > 0 && thread > 0 &&
           (syscall(SYS_tgkill, process, thread, 0) == 0 || errno == EPERM);
}

/* Reads /proc only at the first open by a thread that is not its process's first. */
pid_t sharers_process_of(pid_t thread)
{
    static pid_t guesses[KNOWN_THREADS];
    char status[512];
    if (thread <= 0 || sharers_is_thread_of(thread, thread)) {
        return thread;
    }
    pid_t *guess = &guesses[thread % KNOWN_THREADS];
    if (sharers_is_thread_of(*guess, thread)) {
        return *guess;
    }
    *guess = (pid_t)proc_number(proc_read(thread, "status", status, sizeof status), "\nTgid:", 10);
    return sharers_is_thread_of(*guess, thread) ? *guess : thread;
}

/* --- Reading a process's descriptors */

/* Gets a descriptor's fdinfo, and returns true to end the search. */
typedef bool (*descriptor_test)(void *arg, pid_t thread, int fd, const char *fdinfo);

/* The next entry that is a number, or -1. Accepts NULL. */
static int next_number(DIR *listing)
{
    for (const struct dirent *entry; listing != NULL && (entry = readdir(listing)) != NULL;) {
        if (entry->d_name[0] >= '0' && entry->d_name[0] <= '9') {
            return (int)strtol(entry->d_name, NULL, 10);
        }
    }
    return -1;
}

static DIR *open_listing(pid_t process, const char *name)
{
    char path[40];
    snprintf(path, sizeof path, "/proc/%ld/%s", (long)process, name);
    return opendir(path);
}

static void close_listing(DIR *listing)
{
    if (listing != NULL) {
        closedir(listing);
    }
}

/* Sets *is_empty if the thread exists and has no descriptor. */
static bool search_thread(pid_t thread, descriptor_test test, void *arg, bool *is_empty)
{
    char name[16], fdinfo[512];
    bool is_found = false;
    DIR *listing = open_listing(thread, "fdinfo");
    *is_empty = listing != NULL;
    if (listing == NULL) {
        return false;
    }
    for (int fd; !is_found && (fd = next_number(listing)) >= 0;) {
        snprintf(name, sizeof name, "%d", fd);
        *is_empty = false;
        is_found = test(arg, thread, fd, proc_read_at(dirfd(listing), name, fdinfo, sizeof fdinfo));
    }
    close_listing(listing);
    return is_found;
}

/* If a process's first thread has ended, only the others show its descriptors. */
static bool search(pid_t process, descriptor_test test, void *arg)
{
    bool is_empty;
    bool is_found = search_thread(process, test, arg, &is_empty);
    DIR *threads = is_empty ? open_listing(process, "task") : NULL;
    for (pid_t thread; is_empty && (thread = next_number(threads)) > 0;) {
        is_found = thread != process && search_thread(thread, test, arg, &is_empty);
    }
    close_listing(threads);
    return is_found;
}

/* Returns 0 if it is unknown. A process does not see the mounts outside its root or its namespace,
 * where its descriptor may come from. A mount table is slow to read, so the last result is kept, but
 * only for a moment, because Linux reuses the ids of mounts. */
static dev_t find_device(pid_t thread, unsigned long long mount)
{
    static struct {
        unsigned long long mount;
        dev_t device;
        uint64_t until_us;
    } last;
    uint64_t now_us = clock_now_us();
    if (last.device == 0 || last.mount != mount || now_us >= last.until_us) {
        dev_t device = proc_mount_device(0, NULL, mount);
        last.device = device != 0 ? device : proc_mount_device(thread, NULL, mount);
        last.mount = mount;
        last.until_us = now_us + DEVICE_US;
    }
    return last.device;
}

/* Another mount of the same keys shows the same inode numbers, so the device counts too. */
static bool is_of_file(pid_t thread, const char *fdinfo, dev_t device,
                       const struct shown_numbers *shown)
{
    if (!shown_numbers_have(shown, proc_number(fdinfo, "\nino:", 10))) {
        return false;
    }
    dev_t found = device != 0 ? find_device(thread, proc_number(fdinfo, "mnt_id:", 10)) : 0;
    return found == 0 || found == device;
}

/* The list is in ascending order. readdir would make the kernel list a thousand descriptors. */
int sharers_find_writable(pid_t thread, int last_fd, dev_t device,
                          const struct shown_numbers *shown)
{
    _Alignas(struct dirent64) char entries[FIRST_ENTRIES * SHORT_ENTRY_BYTES];
    char path[40], fdinfo[512];
    int found = -1;
    CHECK(last_fd + 3 <= FIRST_ENTRIES); /* with "." and ".." */
    snprintf(path, sizeof path, "/proc/%ld/fdinfo", (long)thread);
    int directory = open(path, O_RDONLY | O_CLOEXEC);
    if (directory < 0) {
        return -1;
    }
    ssize_t size = getdents64(directory, entries, sizeof entries);
    for (ssize_t at = 0; at < size && found < 0;) {
        const struct dirent64 *entry = (const void *)(entries + at);
        int fd = (int)strtol(entry->d_name, NULL, 10);
        at += entry->d_reclen;
        if (entry->d_name[0] != '.' && fd <= last_fd) {
            proc_read_at(directory, entry->d_name, fdinfo, sizeof fdinfo);
            bool can_write = (proc_number(fdinfo, "flags:", 8) & O_ACCMODE) != O_RDONLY;
            found = can_write && is_of_file(thread, fdinfo, device, shown) ? fd : -1;
        }
    }
    close(directory);
    return found;
}

static bool looks_like(pid_t thread, const char *fdinfo, const struct held_file *file)
{
    unsigned long long flags = proc_number(fdinfo, "flags:", 8);
    unsigned access = file->is_read_only ? O_RDONLY : file->can_read ? O_RDWR : O_WRONLY;
    return (flags & O_ACCMODE) == access && !(flags & O_APPEND) == !file->is_append &&
           is_of_file(thread, fdinfo, file->device, &file->shown);
}

/* The child of `-o notify` opens files for writing, but inherits none and stores nothing. Its name
 * tells it from the orphans that a mount adopts as a container's first process. A process with a
 * copy cannot have ended meanwhile, because it would wait for its FLUSH. */
static bool may_have_inherited(pid_t process)
{
    char status[512], own[64];
    proc_read(process, "status", status, sizeof status);
    if (proc_number(status, "\nPPid:", 10) != (unsigned long long)getpid()) {
        return status[0] != 0;
    }
    proc_read(getpid(), "status", own, sizeof own);
    return strncmp(status, own, strcspn(own, "\n") + 1) != 0;
}

bool sharers_are_visible(pid_t thread)
{
    static pid_t checked; /* this process, once /proc has shown it under that number */
    char path[40], own[16] = "";
    /* The kernel gives pids of our namespace, which need not be that of /proc. */
    pid_t self = getpid();
    if (thread <= 0 || (checked != self && (readlink("/proc/self", own, sizeof own - 1) <= 0 ||
                                            strtol(own, NULL, 10) != self))) {
        return false;
    }
    checked = self;
    snprintf(path, sizeof path, "/proc/%ld/fdinfo", (long)thread);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    return fd >= 0 ? close(fd) == 0 : kill(thread, 0) != 0 && errno == ESRCH;
}

struct listing {
    const struct held_file *file;
    void (*each)(void *arg, int fd);
    void *arg;
};

static bool list_match(void *arg, pid_t thread, int fd, const char *fdinfo)
{
    const struct listing *listing = arg;
    if (looks_like(thread, fdinfo, listing->file)) {
        listing->each(listing->arg, fd);
    }
    return false;
}

void sharers_list(pid_t thread, const struct held_file *file, void (*each)(void *arg, int fd),
                  void *arg)
{
    if (sharers_are_visible(thread)) {
        search(thread, list_match, &(struct listing){ file, each, arg });
    }
}

static bool is_descriptor_of(void *arg, pid_t thread, int fd, const char *fdinfo)
{
    const struct held_file *file = arg;
    return is_of_file(thread, fdinfo, file->device, &file->shown);
}

/* The inode numbers of a process's descriptors, sorted. */
struct open_numbers {
    pid_t process;
    uint64_t until_us;
    size_t count, capacity;
    uint64_t *numbers;
};

static bool add_number(void *arg, pid_t thread, int fd, const char *fdinfo)
{
    struct open_numbers *list = arg;
    if (list->count == list->capacity) {
        list->capacity = 2 * list->capacity + 8;
        list->numbers = mem_realloc(list->numbers, list->capacity * sizeof *list->numbers);
    }
    list->numbers[list->count++] = proc_number(fdinfo, "\nino:", 10);
    return false;
}

static int compare_numbers(const void *a, const void *b)
{
    const uint64_t *left = a, *right = b;
    return (*left > *right) - (*left < *right);
}

/* Reads a process's descriptors once for all files. The list stays good, because a process inherits
 * nothing after its fork. It expires only because the pid may be used again. */
static bool had_number(pid_t process, const struct shown_numbers *shown)
{
    static struct open_numbers known[KNOWN_THREADS];
    struct open_numbers *list = &known[(unsigned)process % KNOWN_THREADS];
    uint64_t now_us = clock_now_us();
    if (list->process != process || now_us >= list->until_us) {
        list->process = process;
        list->count = 0;
        search(process, add_number, list);
        list->until_us = now_us + WRAP_US + list->count * LISTED_US;
        if (list->count > 0) {
            qsort(list->numbers, list->count, sizeof *list->numbers, compare_numbers);
        }
    }
    for (int i = 0; i < SHOWN_NUMBERS && list->count > 0; i++) {
        if (shown->last[i] != 0 && bsearch(&shown->last[i], list->numbers, list->count,
                                           sizeof *list->numbers, compare_numbers) != NULL) {
            return true;
        }
    }
    return false;
}

bool sharers_has_open(pid_t process, dev_t device, const struct shown_numbers *shown)
{
    struct held_file file = { .device = device, .shown = *shown };
    return process > 0 && had_number(process, shown) && sharers_are_visible(process) &&
           search(process, is_descriptor_of, &file) && may_have_inherited(process);
}

size_t sharers_find_all(dev_t device, const struct shown_numbers *shown, pid_t *pids,
                        size_t capacity)
{
    struct held_file file = { .device = device, .shown = *shown };
    size_t count = 0;
    DIR *processes = sharers_are_visible(getpid()) ? opendir("/proc") : NULL;
    for (pid_t process; count < capacity && (process = next_number(processes)) > 0;) {
        if (search(process, is_descriptor_of, &file) && may_have_inherited(process)) {
            pids[count++] = process;
        }
    }
    close_listing(processes);
    return count;
}
