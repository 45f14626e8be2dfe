/* Looks in /proc for descriptors of a file.
 *
 * A descriptor gets from one process to another by fork. So who has a file open is the process that
 * opened it, or one that is younger than that moment. Pids are given in rising order, and
 * /proc/loadavg tells the last one: if that is still the same, nobody can have inherited anything,
 * which is the ordinary case of a file that one program opens, writes and closes. A few younger ones
 * are looked at by number, many by listing /proc.
 *
 * The descriptor that is being closed is in its process's table no more, and a process that ends has
 * none. What is passed through a socket is overlooked, and so is what a process holds that we may not
 * look into; then the file is stored sooner.
 *
 * Never may this process wait for one that waits for it. A process in the middle of execve closes
 * descriptors, and nobody may read its links in /proc meanwhile, nor its stat. So only fdinfo and
 * status are read here, which take no lock; and no descriptor is followed: stat(2) on one would ask
 * this very mount.
 */
#include "holders.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum {
    YOUNGER_MAX = 256,    /* looked at by number */
    GENERATIONS_MAX = 16, /* from a process to the one that opened the file */
};

/* Reads a small file of /proc; false when it isn't there. */
static bool read_text(int folder, const char *path, char *text, size_t capacity)
{
    int fd = openat(folder, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    ssize_t size = read(fd, text, capacity - 1);
    close(fd);
    text[size < 0 ? 0 : size] = 0;
    return size > 0;
}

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

/* Since Linux 6.2 the size of the folder. */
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

/* --- Mounts */

/* One line of mountinfo, "36 35 98:0 /root /mount\\040point …": is it that mount? */
static bool is_mount(char *line, long id, const char *mountpoint, dev_t *device)
{
    unsigned major, minor;
    char *fields[5] = { 0 }, *rest = line;
    for (int i = 0; i < 5 && (fields[i] = strsep(&rest, " ")) != NULL; i++) {
    }
    if (fields[4] == NULL || sscanf(fields[2], "%u:%u", &major, &minor) != 2) {
        return false;
    }
    *device = makedev(major, minor);
    if (mountpoint == NULL) {
        return strtol(fields[0], NULL, 10) == id;
    }
    const char *at = fields[4];
    for (; *at != 0 && *mountpoint != 0; mountpoint++) {
        char octal[4] = { 0 };
        bool is_escaped = at[0] == '\\' && strlen(at) >= 4;
        memcpy(octal, at + 1, is_escaped ? 3 : 0);
        char byte = is_escaped ? (char)strtol(octal, NULL, 8) : *at;
        if (byte != *mountpoint) {
            return false;
        }
        at += is_escaped ? 4 : 1;
    }
    return *at == *mountpoint;
}

/* By its number, or by its path: then the last one made there counts. */
static dev_t find_device(const char *process, long id, const char *mountpoint)
{
    char path[64], *line = NULL;
    size_t capacity = 0;
    dev_t found = 0, device = 0;
    snprintf(path, sizeof path, "/proc/%s/mountinfo", process);
    FILE *file = fopen(path, "re");
    while (file != NULL && getline(&line, &capacity, file) > 0) {
        found = is_mount(line, id, mountpoint, &device) ? device : found;
    }
    if (file != NULL) {
        fclose(file);
    }
    free(line);
    return found;
}

dev_t holders_find_device(const char *mountpoint)
{
    return find_device("self", 0, mountpoint);
}

/* --- Descriptors */

/* A descriptor's record says which node it refers to, and how it was opened. Another mount of the
 * same keys shows the same numbers. */
static bool can_write_to(const char *process, const char *record, const struct held_file *file)
{
    const char *flags = strstr(record, "flags:"), *mount = strstr(record, "mnt_id:"),
               *node = strstr(record, "\nino:");
    if (node == NULL || strtoull(node + strlen("\nino:"), NULL, 10) != file->shown_number ||
        flags == NULL || mount == NULL) {
        return false;
    }
    unsigned long opened = strtoul(flags + strlen("flags:"), NULL, 8);
    bool is_same = (opened & O_ACCMODE) != O_RDONLY && !(opened & O_APPEND) == !file->is_append &&
                   strncmp(record, "pos:", 4) == 0 &&
                   strtoull(record + strlen("pos:"), NULL, 10) == file->position;
    if (!is_same) {
        return false;
    }
    long id = strtol(mount + strlen("mnt_id:"), NULL, 10);
    return file->device == 0 || find_device(process, id, NULL) == file->device;
}

static bool process_holds(const char *process, const struct held_file *file)
{
    char path[300], record[512];
    bool is_found = false;
    snprintf(path, sizeof path, "/proc/%s/fdinfo", process);
    DIR *listing = opendir(path);
    if (listing == NULL) {
        return false;
    }
    const struct dirent *entry;
    while (!is_found && (entry = readdir(listing)) != NULL) {
        is_found = entry->d_name[0] != '.' &&
                   read_text(dirfd(listing), entry->d_name, record, sizeof record) &&
                   can_write_to(process, record, file);
    }
    closedir(listing);
    return is_found;
}

static bool pid_holds(uint32_t pid, const struct held_file *file)
{
    char process[16];
    snprintf(process, sizeof process, "%u", pid);
    return pid > 0 && process_holds(process, file);
}

static bool anyone_holds(const struct held_file *file)
{
    bool is_found = false;
    DIR *listing = opendir("/proc");
    const struct dirent *entry;
    while (!is_found && listing != NULL && (entry = readdir(listing)) != NULL) {
        is_found = entry->d_name[0] >= '1' && entry->d_name[0] <= '9' &&
                   process_holds(entry->d_name, file);
    }
    if (listing != NULL) {
        closedir(listing);
    }
    return is_found;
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
    if (!has_no_copy && (pid_holds((uint32_t)closing, file) ||
                         (!is_opener && pid_holds((uint32_t)holders->opener, file)))) {
        return true;
    }
    uint32_t first = holders->last_pid, last = read_last_pid();
    /* A thread that opened the file and ended leaves a process behind whose number isn't known. */
    if ((!is_opener && !is_there(holders->opener)) || first == 0 || last < first ||
        last - first > YOUNGER_MAX) {
        return anyone_holds(file);
    }
    for (uint32_t pid = first + 1; pid <= last; pid++) {
        if (pid_holds(pid, file)) {
            return true;
        }
    }
    return false;
}

/* --- Families */

/* A thread's process and that one's parent, 0 when they can't be known. */
static void read_family(pid_t thread, long *process, long *parent)
{
    char path[40], text[2048];
    snprintf(path, sizeof path, "/proc/%ld/status", (long)thread);
    *process = *parent = 0;
    if (thread > 0 && read_text(AT_FDCWD, path, text, sizeof text)) {
        const char *tgid = strstr(text, "\nTgid:"), *ppid = strstr(text, "\nPPid:");
        *process = tgid != NULL ? strtol(tgid + strlen("\nTgid:"), NULL, 10) : 0;
        *parent = ppid != NULL ? strtol(ppid + strlen("\nPPid:"), NULL, 10) : 0;
    }
}

bool holders_are_family(pid_t opener, pid_t asking)
{
    long opener_process, process = asking, parent;
    if (opener == asking) {
        return true;
    }
    read_family(opener, &opener_process, &parent);
    for (int i = 0; i < GENERATIONS_MAX && opener_process > 0 && process > 1; i++) {
        read_family((pid_t)process, &process, &parent);
        if (process == opener_process) {
            return true;
        }
        process = parent;
    }
    return false;
}
