/* Memory that is backed by private temporary files. The kernel writes such pages out and reclaims
 * them when it needs the memory. A mapping keeps its file alive, so no descriptor stays open.
 *
 * All slots are in one file. It is never flushed, so most of them live and die in the page cache. */
#include "spill.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/check.h"
#include "host.h"

enum {
    SLOTS_MAX = 4096,
    SLOTS_KEPT = 64,            /* a larger file is closed when its last slot is freed */
    SLOTS_RESERVED = 16,        /* at a time */
    FREE_BYTES_MIN = 256 << 20, /* are left on the disk for other programs */
};

struct spill_slot {
    unsigned references;
    struct spill_slot *next_free;
};

static int directory = -1;

static struct {
    pthread_mutex_t mutex;
    int fd;               /* does not change while a slot is in use */
    unsigned count, used; /* slots in the file, and those with references */
    struct spill_slot *first_free;
    struct spill_slot all[SLOTS_MAX];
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

static off_t offset_of(const struct spill_slot *slot)
{
    return (off_t)(slot - slots.all) * SPILL_SLOT_BYTES;
}

static bool may_grow(void)
{
    struct statvfs disk;
    slots.fd = slots.fd >= 0 ? slots.fd : create_file();
    return slots.fd >= 0 && slots.count < SLOTS_MAX && fstatvfs(slots.fd, &disk) == 0 &&
           (uint64_t)disk.f_bavail * disk.f_frsize >= FREE_BYTES_MIN;
}

/* A write to reserved blocks takes a third less CPU time on ext4. It also works without them. */
static struct spill_slot *add_slot(void)
{
    struct spill_slot *slot = &slots.all[slots.count];
    if (slots.count++ % SLOTS_RESERVED == 0) {
        (void)fallocate(slots.fd, 0, offset_of(slot), (off_t)SLOTS_RESERVED * SPILL_SLOT_BYTES);
    }
    return slot;
}

static struct spill_slot *take_slot(void)
{
    pthread_mutex_lock(&slots.mutex);
    struct spill_slot *slot = slots.first_free;
    if (slot != NULL) {
        slots.first_free = slot->next_free;
    } else if (may_grow()) {
        slot = add_slot();
    }
    if (slot != NULL) {
        slot->references = 1;
        slots.used++;
    }
    pthread_mutex_unlock(&slots.mutex);
    return slot;
}

struct spill_slot *spill_put(const void *bytes, size_t size)
{
    struct spill_slot *slot = size <= SPILL_SLOT_BYTES ? take_slot() : NULL;
    if (slot != NULL && pwrite(slots.fd, bytes, size, offset_of(slot)) != (ssize_t)size) {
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
    return pread(slots.fd, out, size, offset_of(slot)) == (ssize_t)size;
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
        slot->next_free = slots.first_free;
        slots.first_free = slot;
        slots.used--;
    }
    if (slots.used == 0 && slots.count > SLOTS_KEPT) {
        close_in_background(slots.fd);
        slots.fd = -1;
        slots.count = 0;
        slots.first_free = NULL;
    }
    pthread_mutex_unlock(&slots.mutex);
}
