/* Preloaded into a cairnd (LD_PRELOAD): counts the heap's blocks below 1 KiB that are in use. The
 * count is an int64 in the file that CAIRN_SHIM_BLOCKS names, and is always current.
 *
 * The bytes in use vary by megabytes, because buffers and pools keep the size of their busiest
 * moment. Their blocks are larger, so this count hardly varies, and shows a small leak.
 *
 * It calls glibc's allocator directly, so it does not work with a sanitizer. The process must not
 * fork, because the child would share the count. */
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t size);
void *__libc_calloc(size_t count, size_t size);
void *__libc_realloc(void *old, size_t size);
void *__libc_memalign(size_t alignment, size_t size);
void __libc_free(void *block);

static _Atomic int64_t early_blocks; /* the constructors of other libraries may run first */
static _Atomic int64_t *blocks = &early_blocks;

static __attribute__((constructor)) void shim_open(void)
{
    const char *path = getenv("CAIRN_SHIM_BLOCKS");
    int fd = path ? open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0644) : -1;
    if (fd < 0 || ftruncate(fd, sizeof *blocks) != 0) {
        abort();
    }
    void *memory = mmap(NULL, sizeof *blocks, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) {
        abort();
    }
    close(fd);
    blocks = memory;
    *blocks = early_blocks;
}

static int is_small(void *block)
{
    return block && malloc_usable_size(block) < 1024;
}

static void *counted(void *block)
{
    *blocks += is_small(block);
    return block;
}

void *malloc(size_t size)
{
    return counted(__libc_malloc(size));
}

void *calloc(size_t count, size_t size)
{
    return counted(__libc_calloc(count, size));
}

void *realloc(void *old, size_t size)
{
    int was_small = is_small(old);
    void *block = __libc_realloc(old, size);
    if (block || size == 0) { /* else the old block stays */
        *blocks -= was_small;
    }
    return counted(block);
}

void *memalign(size_t alignment, size_t size)
{
    return counted(__libc_memalign(alignment, size));
}

void *aligned_alloc(size_t alignment, size_t size)
{
    return memalign(alignment, size);
}

int posix_memalign(void **out, size_t alignment, size_t size)
{
    *out = memalign(alignment, size);
    return *out ? 0 : ENOMEM;
}

void free(void *block)
{
    *blocks -= is_small(block);
    __libc_free(block);
}
