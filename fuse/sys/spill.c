/* Memory that is backed by private temporary files. The kernel writes such pages out and reclaims
 * them when it needs the memory. A mapping keeps its file alive, so no descriptor stays open.
 *
 * All slots are in one file. It is never flushed, so most of them live and die in the page cache.
 * The file grows by *blocks* of SPILL_SLOT_BYTES, each of which is divided into slots of one size. */
#include "spill.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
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
