/* A container can see any directory of the file system under any path. So a mount's place follows
 * from two lines of mountinfo: its parent's ROOT, and its MOUNTPOINT relative to the parent's. */
#include "submounts.h"

#include <dirent.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

#include "base/mem.h"

enum { NAMESPACE_SLOTS = 1024 }; /* namespaces that share a slot may be searched repeatedly */

struct entry {
    struct entry *next;
    unsigned long long id, parent;
    dev_t device;
    char *root, *point; /* without a trailing slash, so "/" is "" */
};

/* Decodes "\ooo" in place. */
static void decode_path(char *path)
{
    const char *from = strcmp(path, "/") == 0 ? "" : path;
    for (; *from != 0; from++) {
        if (*from == '\\' && strspn(from + 1, "01234567") >= 3) {
            *path++ = (char)((from[1] - '0') * 64 + (from[2] - '0') * 8 + (from[3] - '0'));
            from += 3;
        } else {
            *path++ = *from;
        }
    }
    *path = 0;
}

static struct entry *read_entries(FILE *mountinfo)
{
    struct entry *first = NULL;
    for (;;) {
        struct entry entry = { .next = first };
        unsigned major, minor;
        if (fscanf(mountinfo, "%llu %llu %u:%u %m[^ ] %m[^ ]%*[^\n]", &entry.id, &entry.parent,
                   &major, &minor, &entry.root, &entry.point) != 6) {
            free(entry.root);
            return first;
        }
        entry.device = makedev(major, minor);
        decode_path(entry.root);
        decode_path(entry.point);
        first = mem_alloc(sizeof *first);
        *first = entry;
    }
}

static bool is_within(const struct entry *parent, const struct entry *child, const char *path)
{
    char place[PATH_MAX];
    size_t skipped = strlen(parent->point), size = strlen(path);
    if (child->parent != parent->id || strncmp(child->point, parent->point, skipped) != 0) {
        return false;
    }
    snprintf(place, sizeof place, "%s%s/", parent->root, child->point + skipped);
    return strncmp(place + 1, path, size) == 0 && place[1 + size] == '/';
}

static bool search(FILE *mountinfo, dev_t device, const char *path)
{
    struct entry *first = read_entries(mountinfo);
    bool is_found = false;
    for (const struct entry *parent = first; parent != NULL; parent = parent->next) {
        const struct entry *child = parent->device == device ? first : NULL;
        for (; child != NULL; child = child->next) {
            is_found |= is_within(parent, child, path);
        }
    }
    while (first != NULL) {
        struct entry *next = first->next;
        free(first->root);
        free(first->point);
        free(first);
        first = next;
    }
    return is_found;
}

bool submounts_exist(dev_t device, const char *path)
{
    ino_t searched[NAMESPACE_SLOTS] = { 0 };
    DIR *processes = opendir("/proc");
    if (processes == NULL) {
        return false;
    }
    bool is_found = false;
    for (const struct dirent *process; !is_found && (process = readdir(processes)) != NULL;) {
        char name[sizeof "/proc//mountinfo" + sizeof process->d_name];
        struct stat space;
        snprintf(name, sizeof name, "/proc/%s/ns/mnt", process->d_name);
        if (stat(name, &space) != 0 || searched[space.st_ino % NAMESPACE_SLOTS] == space.st_ino) {
            continue;
        }
        snprintf(name, sizeof name, "/proc/%s/mountinfo", process->d_name);
        FILE *mountinfo = fopen(name, "re");
        if (mountinfo != NULL) {
            searched[space.st_ino % NAMESPACE_SLOTS] = space.st_ino;
            is_found = search(mountinfo, device, path);
            fclose(mountinfo);
        }
    }
    closedir(processes);
    return is_found;
}
