/* Chooses the default of --map-bytes; see map_size.h. */
#include "daemon/map_size.h"

#include <string.h>
#include <sys/resource.h>
#include <sys/statvfs.h>

#include "base/mem.h"

static const uint64_t map_bytes_least = 64ULL << 30;
static const uint64_t map_bytes_most = 1ULL << 50; /* the largest value of --map-bytes */

/* The directory may not exist yet, so its nearest existing parent counts. Returns 0 if unknown. */
static uint64_t disk_bytes(const char *data)
{
    char *path = mem_printf("%s%s/store/", data[0] == '/' ? "" : "./", data);
    struct statvfs disk;
    uint64_t bytes = 0;

    for (char *slash; (slash = strrchr(path, '/')); *slash = '\0') {
        slash[1] = '\0';
        if (statvfs(path, &disk) == 0) {
            bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
            break;
        }
    }
    mem_free(path);
    return bytes;
}

uint64_t map_size_default(struct env *env, const char *data)
{
    struct rlimit limit;

    /* With `ulimit -v`, a larger map would take the address space that was meant for memory. */
    if (getrlimit(RLIMIT_AS, &limit) != 0 || limit.rlim_cur != RLIM_INFINITY) {
        return map_bytes_least;
    }
    uint64_t bytes = disk_bytes(data);
    bytes = bytes < map_bytes_most ? bytes : map_bytes_most;
    /* Twice the size leaves room for the heap, and for the map to grow. */
    while (bytes > map_bytes_least && !env_can_map(env, 2 * bytes)) {
        bytes /= 2;
    }
    return bytes > map_bytes_least ? bytes : map_bytes_least;
}
