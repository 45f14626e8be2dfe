/* Reading /proc. */
#include "proc.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "host/mountinfo.h"

const char *proc_read_at(int directory, const char *name, char *text, size_t capacity)
{
    int fd = openat(directory, name, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd >= 0 ? read(fd, text, capacity - 1) : -1;
    if (fd >= 0) {
        close(fd);
    }
    text[size > 0 ? size : 0] = 0;
    return text;
}

const char *proc_read(pid_t thread, const char *name, char *text, size_t capacity)
{
    char path[320];
    snprintf(path, sizeof path, "/proc/%ld/%s", (long)thread, name);
    text[0] = 0;
    return thread > 0 ? proc_read_at(AT_FDCWD, path, text, capacity) : text;
}

unsigned long long proc_number(const char *text, const char *label, int base)
{
    const char *found = strstr(text, label);
    return found != NULL ? strtoull(found + strlen(label), NULL, base) : 0;
}

/* The mounts at one path. */
struct found_mounts {
    dev_t last;
    bool is_last_cairn;
    bool has_wanted;
};

static struct found_mounts find_mounts(const char *mountinfo, const char *path, dev_t wanted)
{
    struct found_mounts found = { 0 };
    struct mountinfo table;
    mountinfo_init_from(&table, mountinfo);
    for (size_t i = 0; i < table.count; i++) {
        const struct mountinfo_entry *mount = &table.entries[i];
        if (strcmp(mount->mountpoint, path) == 0) {
            found.last = mount->device;
            found.is_last_cairn = strcmp(mount->type, "fuse.cairn") == 0;
            found.has_wanted |= mount->device == wanted;
        }
    }
    mountinfo_fini(&table);
    return found;
}

dev_t proc_mount_device(pid_t process, const char *path, unsigned long long id)
{
    char mountinfo[64] = MOUNTINFO_OWN;
    if (process != 0) {
        snprintf(mountinfo, sizeof mountinfo, "/proc/%ld/mountinfo", (long)process);
    }
    return path != NULL ? find_mounts(mountinfo, path, 0).last
                        : mountinfo_read_device(mountinfo, id);
}

bool proc_is_cairn_mount(const char *path)
{
    return find_mounts(MOUNTINFO_OWN, path, 0).is_last_cairn;
}

bool proc_has_mount(const char *path, dev_t device)
{
    return find_mounts(MOUNTINFO_OWN, path, device).has_wanted;
}
