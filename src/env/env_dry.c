/* See env_dry.h. It replaces the file operations in the env's table.
 *
 * A path gets an entry when it is created, opened for writing, renamed or removed. The entry of a
 * path, or else that of its nearest parent, says what is there now. A path without either is the
 * real one. A changed file consists of its real bytes and a list of the writes over them.
 *
 * Invariants
 *
 * I1  Real files are only opened for reading. The exception is an existing lock file, which the
 *     real env opens to lock it.
 *
 * I2  Reading makes no entry, because a store may have millions of chunk files. So a file that was
 *     opened only for reading before its first change keeps showing the real bytes.
 *
 * Thread: any. One mutex guards the entries and the inodes. */
#include "env/env_dry.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"

struct extent {
    struct list link;
    uint64_t offset, size;
    uint8_t *bytes; /* NULL: zeroes */
};

/* A file or directory that was changed or renamed. */
struct inode {
    struct list link;
    char *origin;  /* its real path; NULL if it exists only in memory */
    bool has_size; /* false until a real file is opened */
    uint64_t size;
    struct list extents; /* oldest first */
};

struct entry {
    struct list link;
    char *path;
    struct inode *inode; /* NULL: the path was removed */
};

struct scratch {
    struct list link;
    int fd;
};

struct env_dry {
    struct env_ops ops; /* the attached env points here */
    const struct env_ops *real;
    pthread_mutex_t mutex;
    struct list entries, inodes, scratches;
};

/* What the env hands out as a struct env_file. */
struct handle {
    struct env_dry *dry;
    struct inode *inode;   /* NULL: the file is unchanged (I2) */
    struct env_file *real; /* NULL: it exists only in memory */
};

/* What a path names. Both are NULL if it is known to name nothing. */
struct place {
    struct inode *inode;
    char *origin; /* the real path, which may not exist; the caller frees it */
};

static struct env_dry *dry_of(const struct env *env)
{
    return container_of(env->ops, struct env_dry, ops);
}

static struct env_dry *lock(struct env_dry *dry)
{
    CHECK(pthread_mutex_lock(&dry->mutex) == 0);
    return dry;
}

static void unlock(struct env_dry *dry)
{
    CHECK(pthread_mutex_unlock(&dry->mutex) == 0);
}

static uint64_t min_u64(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* --- Paths. The caller holds the mutex. */

/* Returns what follows `parent` in `path`, which is "" or "/…", or NULL for a path outside. */
static const char *path_below(const char *path, const char *parent)
{
    size_t size = strlen(parent);
    bool is_below = strncmp(path, parent, size) == 0 && (path[size] == '\0' || path[size] == '/');
    return is_below ? path + size : NULL;
}

static struct place resolve(struct env_dry *dry, const char *path)
{
    const struct entry *nearest = NULL;
    LIST_FOR(link, &dry->entries)
    {
        const struct entry *entry = container_of(link, struct entry, link);
        if (path_below(path, entry->path) && (!nearest || path_below(entry->path, nearest->path))) {
            nearest = entry;
        }
    }
    if (!nearest) {
        return (struct place){ .origin = mem_strdup(path) };
    }
    const char *rest = path + strlen(nearest->path);
    struct inode *inode = nearest->inode;
    return (struct place){
        .inode = *rest ? NULL : inode,
        .origin = inode && inode->origin ? mem_printf("%s%s", inode->origin, rest) : NULL,
    };
}

static int refuse_missing(struct err *err, const char *verb, const char *path)
{
    return err_set(err, ERR_NOT_FOUND, "cannot %s %s: No such file or directory", verb, path);
}

static int identify(struct env *env, const char *path, struct env_file_id *out, struct err *err)
{
    struct place place = resolve(dry_of(env), path);
    int status = 0;
    if (place.origin) {
        status = dry_of(env)->real->file_identify(env, place.origin, out, err);
    } else if (place.inode) {
        *out = (struct env_file_id){ .inode = (uintptr_t)place.inode };
    } else {
        status = refuse_missing(err, "stat", path);
    }
    mem_free(place.origin);
    return status;
}

static bool is_missing(struct env *env, const char *path)
{
    struct env_file_id id;
    return identify(env, path, &id, NULL) == ERR_NOT_FOUND;
}

static void entry_free(struct entry *entry)
{
    list_remove(&entry->link);
    mem_free(entry->path);
    mem_free(entry);
}

/* Replaces the entries of the path and of all below it. */
static void set_entry(struct env_dry *dry, const char *path, struct inode *inode)
{
    LIST_FOR_SAFE(link, &dry->entries)
    {
        struct entry *old = container_of(link, struct entry, link);
        if (path_below(old->path, path)) {
            entry_free(old);
        }
    }
    struct entry *entry = MEM_NEW(struct entry);
    entry->path = mem_strdup(path);
    entry->inode = inode;
    list_append(&dry->entries, &entry->link);
}

static struct inode *inode_new(struct env_dry *dry, const char *origin)
{
    struct inode *inode = MEM_NEW(struct inode);
    inode->origin = origin ? mem_strdup(origin) : NULL;
    inode->has_size = !origin;
    list_init(&inode->extents);
    list_append(&dry->inodes, &inode->link);
    return inode;
}

/* --- Open files */

static void dry_file_close(struct env_file *file)
{
    struct handle *handle = (struct handle *)file;
    if (handle->real) {
        handle->dry->real->file_close(handle->real);
    }
    mem_free(handle);
}

static int open_handle(struct env *env, const char *path, int flags, struct handle *handle,
                       struct err *err)
{
    struct env_dry *dry = handle->dry;
    if ((flags & ENV_FILE_CREATE) && is_missing(env, path)) {
        set_entry(dry, path, inode_new(dry, NULL));
    } else if (flags & ENV_FILE_EXCLUSIVE) {
        return err_set(err, ERR_EXISTS, "cannot open %s: File exists", path);
    }
    struct place place = resolve(dry, path);
    handle->inode = place.inode;
    if (!place.origin) {
        return place.inode ? 0 : refuse_missing(err, "open", path);
    }
    int status =
        dry->real->file_open(env, place.origin, ENV_FILE_READ, &handle->real, err); /* I1 */
    if (status == 0 && !handle->inode && (flags & ENV_FILE_WRITE)) {
        handle->inode = inode_new(dry, place.origin);
        set_entry(dry, path, handle->inode);
    }
    if (status == 0 && handle->inode && !handle->inode->has_size) {
        status = dry->real->file_size(handle->real, &handle->inode->size, err);
        handle->inode->has_size = status == 0;
    }
    mem_free(place.origin);
    return status;
}

static int dry_file_open(struct env *env, const char *path, int flags, struct env_file **out,
                         struct err *err)
{
    struct handle *handle = MEM_NEW(struct handle);
    handle->dry = lock(dry_of(env));
    int status = open_handle(env, path, flags, handle, err);
    unlock(handle->dry);
    if (status != 0) {
        dry_file_close((struct env_file *)handle);
        return status;
    }
    *out = (struct env_file *)handle;
    return 0;
}

static void apply_extent(const struct extent *extent, uint64_t offset, uint8_t *out, size_t size)
{
    uint64_t from = extent->offset > offset ? extent->offset : offset;
    uint64_t to = min_u64(extent->offset + extent->size, offset + size);
    if (from >= to) {
        return;
    }
    if (extent->bytes) {
        memcpy(out + (from - offset), extent->bytes + (from - extent->offset), to - from);
    } else {
        memset(out + (from - offset), 0, to - from);
    }
}

static int dry_file_read(struct env_file *file, uint64_t offset, void *out, size_t size,
                         size_t *got, struct err *err)
{
    const struct handle *handle = (struct handle *)file;
    const struct inode *inode = handle->inode;
    size_t real_size = 0;
    int status = 0;
    if (handle->real) {
        status = handle->dry->real->file_read(handle->real, offset, out, size, &real_size, err);
    }
    *got = real_size;
    if (status != 0 || !inode) {
        return status;
    }
    lock(handle->dry);
    *got = offset < inode->size ? min_u64(size, inode->size - offset) : 0;
    if (real_size < *got) {
        memset((uint8_t *)out + real_size, 0, *got - real_size);
    }
    LIST_FOR(link, &inode->extents)
    {
        apply_extent(container_of(link, struct extent, link), offset, out, *got);
    }
    unlock(handle->dry);
    return 0;
}

/* Takes over `bytes`. */
static void add_extent(struct inode *inode, uint64_t offset, uint64_t size, uint8_t *bytes)
{
    struct extent *extent = MEM_NEW(struct extent);
    *extent = (struct extent){ .offset = offset, .size = size, .bytes = bytes };
    list_append(&inode->extents, &extent->link);
}

static int dry_file_write(struct env_file *file, uint64_t offset, const void *data, size_t size,
                          struct err *err)
{
    const struct handle *handle = (struct handle *)file;
    const uint8_t *bytes = data;
    CHECK(handle->inode);
    if (size == 0) {
        return 0;
    }
    bool is_zero = bytes[0] == 0 && memcmp(bytes, bytes + 1, size - 1) == 0;
    lock(handle->dry);
    add_extent(handle->inode, offset, size, is_zero ? NULL : mem_dup(data, size));
    if (offset + size > handle->inode->size) {
        handle->inode->size = offset + size;
    }
    unlock(handle->dry);
    return 0;
}

static int dry_file_resize(struct env_file *file, uint64_t size, struct err *err)
{
    const struct handle *handle = (struct handle *)file;
    CHECK(handle->inode);
    lock(handle->dry);
    if (size < handle->inode->size) { /* the bytes must not return if the file grows again */
        add_extent(handle->inode, size, handle->inode->size - size, NULL);
    }
    handle->inode->size = size;
    unlock(handle->dry);
    return 0;
}

static int dry_file_size(struct env_file *file, uint64_t *out, struct err *err)
{
    const struct handle *handle = (struct handle *)file;
    if (!handle->inode) {
        return handle->dry->real->file_size(handle->real, out, err);
    }
    lock(handle->dry);
    *out = handle->inode->size;
    unlock(handle->dry);
    return 0;
}

static int dry_file_sync(struct env_file *file, struct err *err)
{
    return 0;
}

/* --- Names */

static void move_entries(struct env_dry *dry, const char *from, const char *to)
{
    struct place place = resolve(dry, from);
    set_entry(dry, to, place.inode ? place.inode : inode_new(dry, place.origin));
    mem_free(place.origin);
    LIST_FOR(link, &dry->entries)
    {
        struct entry *entry = container_of(link, struct entry, link);
        const char *rest = path_below(entry->path, from);
        if (rest && *rest) {
            char *moved = mem_printf("%s%s", to, rest);
            mem_free(entry->path);
            entry->path = moved;
        }
    }
    set_entry(dry, from, NULL);
}

static int dry_file_rename(struct env *env, const char *from, const char *to, struct err *err)
{
    struct env_dry *dry = lock(dry_of(env));
    int status = is_missing(env, from) ? refuse_missing(err, "rename", from) : 0;
    if (status == 0) {
        move_entries(dry, from, to);
    }
    unlock(dry);
    return status;
}

static int dry_file_remove(struct env *env, const char *path, struct err *err)
{
    struct env_dry *dry = lock(dry_of(env));
    int status = is_missing(env, path) ? refuse_missing(err, "remove", path) : 0;
    if (status == 0) {
        set_entry(dry, path, NULL);
    }
    unlock(dry);
    return status;
}

static int dry_file_identify(struct env *env, const char *path, struct env_file_id *out,
                             struct err *err)
{
    struct env_dry *dry = lock(dry_of(env));
    int status = identify(env, path, out, err);
    unlock(dry);
    return status;
}

/* --- Directories */

/* Missing parents get no entries, so no listing shows them. */
static int dry_dir_make(struct env *env, const char *path, struct err *err)
{
    struct env_dry *dry = lock(dry_of(env));
    if (is_missing(env, path)) {
        set_entry(dry, path, inode_new(dry, NULL));
    }
    unlock(dry);
    return 0;
}

static int dry_dir_sync(struct env *env, const char *path, struct err *err)
{
    return 0;
}

struct listing {
    struct env_dry *dry;
    const char *path;
    char **names;
    size_t count, capacity;
};

static void add_name(struct listing *listing, const char *name)
{
    if (listing->count == listing->capacity) {
        listing->capacity = 2 * listing->capacity + 32;
        listing->names = mem_realloc(listing->names, listing->capacity * sizeof *listing->names);
    }
    listing->names[listing->count++] = mem_strdup(name);
}

/* Returns the entry's name if it is directly in the directory, or NULL. */
static const char *name_in(const struct entry *entry, const char *directory)
{
    const char *rest = path_below(entry->path, directory);
    return rest && *rest && !strchr(rest + 1, '/') ? rest + 1 : NULL;
}

static void add_unless_changed(void *ctx, const char *name)
{
    struct listing *listing = ctx;
    LIST_FOR(link, &listing->dry->entries)
    {
        const char *changed = name_in(container_of(link, struct entry, link), listing->path);
        if (changed && strcmp(changed, name) == 0) {
            return;
        }
    }
    add_name(listing, name);
}

static int collect_names(struct env *env, struct listing *listing, struct err *err)
{
    struct env_dry *dry = listing->dry;
    struct place place = resolve(dry, listing->path);
    int status = 0;
    if (place.origin) {
        status = dry->real->dir_list(env, place.origin, add_unless_changed, listing, err);
    } else if (!place.inode) {
        status = refuse_missing(err, "open directory", listing->path);
    }
    mem_free(place.origin);
    LIST_FOR(link, &dry->entries)
    {
        const struct entry *entry = container_of(link, struct entry, link);
        const char *name = name_in(entry, listing->path);
        if (name && entry->inode) {
            add_name(listing, name);
        }
    }
    return status;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

/* `each` may use the env, so it runs without the mutex. */
static int dry_dir_list(struct env *env, const char *path,
                        void (*each)(void *ctx, const char *name), void *ctx, struct err *err)
{
    struct listing listing = { .dry = lock(dry_of(env)), .path = path };
    int status = collect_names(env, &listing, err);
    unlock(listing.dry);
    if (listing.count > 1) {
        qsort(listing.names, listing.count, sizeof *listing.names, compare_names);
    }
    for (size_t i = 0; i < listing.count; i++) {
        if (status == 0) {
            each(ctx, listing.names[i]);
        }
        mem_free(listing.names[i]);
    }
    mem_free(listing.names);
    return status;
}

/* The real env would create a missing lock file. Without that file, no process holds the lock. */
static int dry_dir_lock(struct env *env, const char *path, struct err *err)
{
    const struct env_ops *real = dry_of(env)->real;
    char *name = mem_printf("%s/lock", path);
    struct env_file_id id;
    int status = real->file_identify(env, name, &id, NULL);
    mem_free(name);
    return status == ERR_NOT_FOUND ? 0 : real->dir_lock(env, path, err);
}

/* --- The whole */

struct env_dry *env_dry_new(void)
{
    struct env_dry *dry = MEM_NEW(struct env_dry);
    CHECK(pthread_mutex_init(&dry->mutex, NULL) == 0);
    list_init(&dry->entries);
    list_init(&dry->inodes);
    list_init(&dry->scratches);
    return dry;
}

static void inode_free(struct inode *inode)
{
    LIST_FOR_SAFE(link, &inode->extents)
    {
        struct extent *extent = container_of(link, struct extent, link);
        mem_free(extent->bytes);
        mem_free(extent);
    }
    mem_free(inode->origin);
    mem_free(inode);
}

void env_dry_free(struct env_dry *dry)
{
    if (!dry) {
        return;
    }
    LIST_FOR_SAFE(link, &dry->entries)
    {
        entry_free(container_of(link, struct entry, link));
    }
    LIST_FOR_SAFE(link, &dry->inodes)
    {
        inode_free(container_of(link, struct inode, link));
    }
    LIST_FOR_SAFE(link, &dry->scratches)
    {
        struct scratch *scratch = container_of(link, struct scratch, link);
        close(scratch->fd);
        mem_free(scratch);
    }
    CHECK(pthread_mutex_destroy(&dry->mutex) == 0);
    mem_free(dry);
}

void env_dry_attach(struct env_dry *dry, struct env *env)
{
    CHECK(!env_is_dry(env));
    dry->real = env->ops;
    dry->ops = *env->ops;
    dry->ops.file_open = dry_file_open;
    dry->ops.file_read = dry_file_read;
    dry->ops.file_write = dry_file_write;
    dry->ops.file_sync = dry_file_sync;
    dry->ops.file_size = dry_file_size;
    dry->ops.file_resize = dry_file_resize;
    dry->ops.file_close = dry_file_close;
    dry->ops.file_rename = dry_file_rename;
    dry->ops.file_link = NULL;
    dry->ops.file_remove = dry_file_remove;
    dry->ops.file_identify = dry_file_identify;
    dry->ops.dir_make = dry_dir_make;
    dry->ops.dir_sync = dry_dir_sync;
    dry->ops.dir_list = dry_dir_list;
    dry->ops.dir_lock = dry_dir_lock;
    env->ops = &dry->ops;
}

bool env_is_dry(const struct env *env)
{
    return env->ops->file_open == dry_file_open;
}

int env_dry_make_scratch(struct env *env, char **path, struct err *err)
{
    CHECK(env_is_dry(env));
    int fd = memfd_create("cairn-scratch", MFD_CLOEXEC);
    if (fd < 0) {
        char text[128];
        return err_set(err, ERR_IO, "cannot create a file in memory: %s",
                       strerror_r(errno, text, sizeof text));
    }
    struct scratch *scratch = MEM_NEW(struct scratch);
    scratch->fd = fd;
    list_append(&lock(dry_of(env))->scratches, &scratch->link);
    unlock(dry_of(env));
    *path = mem_printf("/proc/self/fd/%d", fd);
    return 0;
}
