/* Memory that is backed by private temporary files. The kernel writes such pages out and reclaims
 * them when it needs the memory. A mapping keeps its file alive, so no descriptor stays open.
 *
 * All slots are in one file. It is never flushed, so most of them live and die in the page cache.
 * The file grows by *blocks* of SPILL_SLOT_BYTES, each of which is divided into slots of one size.
 *
 * Each cached copy is a file of its own, so that dropping it frees its blocks. The cache leaves more
 * of the disk free than the slots do, and shrinks before anything else is written. */
#include "spill.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "host.h"

enum {
    BLOCKS_MAX = 4096,
    BLOCKS_KEPT = 64,           /* a larger file is closed when its last slot is freed */
    BLOCKS_RESERVED = 16,       /* at a time */
    SHIFT_MAX = 5,              /* for the smallest chunks */
    FREE_BYTES_MIN = 256 << 20, /* are left on the disk for other programs */
    CACHE_FREE_BYTES_MIN = 2 * FREE_BYTES_MIN,
    CACHE_COPIES_MAX = 32768, /* half of the mappings that a process can have */
    CACHE_CHECK_US = 1000 * 1000,
    DISK_BLOCK_BYTES = 4096,
};

struct spill_slot {
    unsigned references;
    unsigned shift; /* it has SPILL_SLOT_BYTES >> shift bytes */
    off_t offset;
    struct spill_slot *next_free;
};

static int directory = -1;

static struct {
    pthread_mutex_t mutex;
    int fd;               /* does not change while a slot is in use */
    unsigned count, used; /* blocks in the file, and slots with references */
    struct spill_slot *first_free[SHIFT_MAX + 1];
    struct spill_slot *blocks[BLOCKS_MAX]; /* the slots of each */
} slots = { .mutex = PTHREAD_MUTEX_INITIALIZER, .fd = -1 };

static struct {
    uint64_t bytes, bytes_max;
    unsigned count;
    uint64_t check_us;
    spill_evict evict;
    void *arg;
} cache;

void spill_open(void)
{
    const char *path = getenv("TMPDIR");
    signal(SIGXFSZ, SIG_IGN); /* under `ulimit -f`, a write must fail and not end the mount */
    directory = open(path != NULL && path[0] != 0 ? path : "/var/tmp", O_PATH | O_CLOEXEC);
}

static int create_file(void)
{
    return openat(directory, ".", O_TMPFILE | O_EXCL | O_RDWR | O_CLOEXEC, 0600);
}

void *spill_map(size_t size)
{
    spill_cache_yield(size);
    int fd = create_file();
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

static bool may_grow(void)
{
    struct statvfs disk;
    slots.fd = slots.fd >= 0 ? slots.fd : create_file();
    return slots.fd >= 0 && slots.count < BLOCKS_MAX && fstatvfs(slots.fd, &disk) == 0 &&
           (uint64_t)disk.f_bavail * disk.f_frsize >= FREE_BYTES_MIN;
}

static void add_free(struct spill_slot *slot)
{
    slot->next_free = slots.first_free[slot->shift];
    slots.first_free[slot->shift] = slot;
}

/* A write to reserved space takes a third less CPU time on ext4. It also works without that. */
static void add_block(unsigned shift)
{
    off_t start = (off_t)slots.count * SPILL_SLOT_BYTES;
    struct spill_slot *block = slots.blocks[slots.count] = mem_zalloc(sizeof *block << shift);
    if (slots.count++ % BLOCKS_RESERVED == 0) {
        (void)fallocate(slots.fd, 0, start, (off_t)BLOCKS_RESERVED * SPILL_SLOT_BYTES);
    }
    for (off_t i = 1 << shift; i-- > 0;) {
        block[i].shift = shift;
        block[i].offset = start + i * (SPILL_SLOT_BYTES >> shift);
        add_free(&block[i]);
    }
}

static struct spill_slot *take_slot(size_t size)
{
    unsigned shift = SHIFT_MAX;
    while (size > (size_t)SPILL_SLOT_BYTES >> shift) {
        shift--;
    }
    pthread_mutex_lock(&slots.mutex);
    if (slots.first_free[shift] == NULL && may_grow()) {
        add_block(shift);
    }
    while (slots.first_free[shift] == NULL && shift > 0) {
        shift--;
    }
    struct spill_slot *slot = slots.first_free[shift];
    if (slot != NULL) {
        slots.first_free[shift] = slot->next_free;
        slot->references = 1;
        slots.used++;
    }
    pthread_mutex_unlock(&slots.mutex);
    return slot;
}

struct spill_slot *spill_put(const void *bytes, size_t size)
{
    spill_cache_yield(size);
    struct spill_slot *slot = size <= SPILL_SLOT_BYTES ? take_slot(size) : NULL;
    if (slot != NULL && pwrite(slots.fd, bytes, size, slot->offset) != (ssize_t)size) {
        spill_unref(slot);
        slot = NULL;
    }
    if (slot == NULL) {
        host_log_once(LOG_WARNING,
                      "no room for local copies of uploaded chunks advice=\"the mount keeps up to "
                      "4 GiB in TMPDIR or /var/tmp; without copies, a large file that is being "
                      "written survives an outage only for an hour\"");
    }
    return slot;
}

bool spill_get(const struct spill_slot *slot, void *out, size_t size)
{
    return pread(slots.fd, out, size, slot->offset) == (ssize_t)size;
}

struct spill_slot *spill_ref(struct spill_slot *slot)
{
    pthread_mutex_lock(&slots.mutex);
    CHECK(slot->references > 0);
    slot->references++;
    pthread_mutex_unlock(&slots.mutex);
    return slot;
}

static void *close_file(void *fd)
{
    close(*(int *)fd);
    free(fd);
    return NULL;
}

/* Freeing gigabytes of pages and blocks takes too long for the event loop. */
static void close_in_background(int fd)
{
    pthread_t thread;
    int *arg = malloc(sizeof *arg);
    if (arg != NULL) {
        *arg = fd;
    }
    if (arg != NULL && pthread_create(&thread, NULL, close_file, arg) == 0) {
        pthread_detach(thread);
    } else {
        free(arg);
        close(fd);
    }
}

void spill_unref(struct spill_slot *slot)
{
    pthread_mutex_lock(&slots.mutex);
    CHECK(slot->references > 0);
    if (--slot->references == 0) {
        add_free(slot);
        slots.used--;
    }
    if (slots.used == 0 && slots.count > BLOCKS_KEPT) {
        close_in_background(slots.fd);
        slots.fd = -1;
        while (slots.count > 0) {
            mem_free(slots.blocks[--slots.count]);
        }
        memset(slots.first_free, 0, sizeof slots.first_free);
    }
    pthread_mutex_unlock(&slots.mutex);
}

/* --- The cache */

void spill_cache_enable(uint64_t bytes_max, spill_evict evict, void *arg)
{
    struct statfs disk;
    bool is_disk =
        fstatfs(directory, &disk) == 0 && disk.f_type != TMPFS_MAGIC && disk.f_type != RAMFS_MAGIC;
    cache.bytes_max = is_disk ? bytes_max : 0;
    cache.evict = evict;
    cache.arg = arg;
}

static uint64_t size_on_disk(size_t size)
{
    return ((uint64_t)size + DISK_BLOCK_BYTES - 1) / DISK_BLOCK_BYTES * DISK_BLOCK_BYTES;
}

/* By how much a write of this size would reach into the room that the cache must leave free. */
static uint64_t disk_shortage(uint64_t size)
{
    struct statvfs disk;
    uint64_t room = fstatvfs(directory, &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : 0;
    return room < size + CACHE_FREE_BYTES_MIN ? size + CACHE_FREE_BYTES_MIN - room : 0;
}

/* How many bytes must be evicted before the cache can take another copy. */
static uint64_t cache_shortage(uint64_t size)
{
    uint64_t shortage = disk_shortage(size);
    if (cache.bytes + size > cache.bytes_max + shortage) {
        shortage = cache.bytes + size - cache.bytes_max;
    }
    return shortage == 0 && cache.count == CACHE_COPIES_MAX ? 1 : shortage;
}

void *spill_cache_put(const void *bytes, size_t size)
{
    uint64_t needed = size_on_disk(size);
    if (needed > cache.bytes_max) {
        return NULL;
    }
    cache.evict(cache.arg, cache_shortage(needed));
    int fd = cache_shortage(needed) == 0 ? create_file() : -1;
    if (fd < 0) {
        return NULL;
    }
    void *copy = write(fd, bytes, size) == (ssize_t)size
                     ? mmap(NULL, size, PROT_READ, MAP_SHARED, fd, 0)
                     : MAP_FAILED;
    close(fd);
    if (copy == MAP_FAILED) {
        return NULL;
    }
    cache.bytes += needed;
    cache.count++;
    return copy;
}

void spill_cache_drop(void *copy, size_t size)
{
    CHECK(cache.count > 0 && cache.bytes >= size_on_disk(size));
    cache.bytes -= size_on_disk(size);
    cache.count--;
    munmap(copy, size);
}

void spill_cache_yield(uint64_t size)
{
    if (cache.count > 0) {
        cache.evict(cache.arg, disk_shortage(size));
    }
}

uint64_t spill_cache_tick(uint64_t now_us)
{
    if (now_us >= cache.check_us) {
        cache.check_us = now_us + CACHE_CHECK_US;
        spill_cache_yield(0);
    }
    return cache.count > 0 ? cache.check_us : UINT64_MAX;
}
