/* See memory_limit.h, and proc(5) for the files `cgroup` and `mountinfo`.
 *
 * A container often sees only its own part of a hierarchy, while `cgroup` has the whole path. The
 * mount's root says how much of that path to leave out. */
#include "daemon/memory_limit.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/mem.h"
#include "env/memory_fit.h"

enum { OVERLAY_FLUSHES = 3 }; /* the ratio of the two defaults */

static uint64_t least(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t most(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static FILE *open_in(const char *directory, const char *name)
{
    char *path = mem_printf("%s/%s", directory, name);
    FILE *file = fopen(path, "re");

    mem_free(path);
    return file;
}

static uint64_t read_limit(const char *directory, const char *name)
{
    FILE *file = open_in(directory, name);
    char text[32];

    if (!file) {
        return UINT64_MAX;
    }
    uint64_t bytes = fgets(text, sizeof text, file) ? strtoull(text, NULL, 10) : 0;
    (void)fclose(file);
    return bytes ? bytes : UINT64_MAX; /* the text may be "max" */
}

/* Walks from the group up to the mount point. A process above memory.high is nearly stopped. */
static uint64_t limit_below(const char *mount_point, const char *group)
{
    char *path = mem_printf("%s%s/", mount_point, group);
    uint64_t bytes = UINT64_MAX;

    for (char *slash; (slash = strrchr(path + strlen(mount_point), '/'));) {
        *slash = '\0';
        bytes = least(bytes, read_limit(path, "memory.limit_in_bytes"));
        bytes = least(bytes, read_limit(path, "memory.max"));
        bytes = least(bytes, read_limit(path, "memory.high"));
    }
    mem_free(path);
    return bytes;
}

/* Only the mounts of the memory controller have the files, so all of the type can be tried. */
static uint64_t limit_of_group(const char *proc, const char *type, const char *group)
{
    FILE *mounts = open_in(proc, "mountinfo");
    char line[PATH_MAX], root[PATH_MAX], point[PATH_MAX];
    uint64_t bytes = UINT64_MAX;

    if (!mounts) {
        return bytes;
    }
    while (fgets(line, sizeof line, mounts)) {
        if (!strstr(line, type) || sscanf(line, "%*s %*s %*s %4095s %4095s", root, point) != 2) {
            continue;
        }
        size_t size = strcmp(root, "/") == 0 ? 0 : strlen(root);
        if (strncmp(group, root, size) == 0 && (group[size] == '/' || group[size] == '\0')) {
            bytes = least(bytes, limit_below(point, group + size));
        }
    }
    (void)fclose(mounts);
    return bytes;
}

uint64_t memory_limit_find(const char *proc)
{
    long pages = sysconf(_SC_PHYS_PAGES);
    uint64_t bytes = pages > 0 ? (uint64_t)pages * (uint64_t)getpagesize() : UINT64_MAX;
    FILE *groups = open_in(proc, "cgroup");
    char line[PATH_MAX], controllers[PATH_MAX], group[PATH_MAX];

    if (!groups) {
        return bytes;
    }
    while (fgets(line, sizeof line, groups)) {
        if (sscanf(line, "0::%4095[^\n]", group) == 1) {
            bytes = least(bytes, limit_of_group(proc, " - cgroup2 ", group));
        } else if (sscanf(line, "%*[^:]:%4095[^:]:%4095[^\n]", controllers, group) == 2 &&
                   strstr(controllers, "memory")) {
            bytes = least(bytes, limit_of_group(proc, " - cgroup ", group));
        }
    }
    (void)fclose(groups);
    return bytes;
}

void memory_limit_apply(const struct env *env, const struct config *config,
                        struct node_config *node)
{
    if (config->sources[CONFIG_flush_bytes] == CONFIG_DEFAULT) {
        node->flush_bytes = memory_fit(env, config->flush_bytes);
    }
    if (config->sources[CONFIG_overlay_bytes] == CONFIG_DEFAULT) {
        uint64_t needed = least(OVERLAY_FLUSHES * node->flush_bytes, config->overlay_bytes);
        node->overlay_bytes = most(memory_fit(env, config->overlay_bytes), needed);
    }
    if (config->sources[CONFIG_watch_bytes] == CONFIG_DEFAULT) {
        node->watch_bytes = memory_fit(env, config->watch_bytes);
    }
    /* The log is on disk, but its index is in memory. */
    if (config->sources[CONFIG_log_bytes] == CONFIG_DEFAULT) {
        uint64_t needed = (uint64_t)NODE_LOG_SEGMENTS_LEAST * LIMIT_LOG_SEGMENT_BYTES;
        node->log_bytes = most(memory_fit(env, config->log_bytes), needed);
    }
}
