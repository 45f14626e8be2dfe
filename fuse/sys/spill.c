/* Memory that is backed by private temporary files. The kernel writes such pages out and reclaims
 * them when it needs the memory. A mapping keeps its file alive, so no descriptor stays open. */
#include "spill.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

static int directory = -1;

void spill_open(void)
{
    const char *path = getenv("TMPDIR");
    directory = open(path != NULL && path[0] != 0 ? path : "/var/tmp", O_PATH | O_CLOEXEC);
}

void *spill_map(size_t size)
{
    int fd = openat(directory, ".", O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
    if (fd < 0) {
        return NULL;
    }
    /* Without reserved blocks, a full disk would raise SIGBUS. */
    void *bytes = posix_fallocate(fd, 0, (off_t)size) == 0
                      ? mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0)
                      : MAP_FAILED;
    close(fd);
    return bytes != MAP_FAILED ? bytes : NULL;
}

void spill_unmap(void *bytes, size_t size)
{
    munmap(bytes, size);
}
