/* See backup_set.h. */
#include "tools/backup/backup_set.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/transfer/local_file.h"

static int fail(struct err *err, const char *doing, const char *path)
{
    return errno == ENOENT ? err_set(err, ERR_NOT_FOUND, "%s %s: %s", doing, path, strerror(errno))
                           : local_file_fail(err, path, doing);
}

/* --- Files */

/* Returns the layer number in the name of a keys file, or 0 for any other name. */
static uint32_t parse_keys(const char *name)
{
    unsigned number;
    int size = 0;
    return sscanf(name, "%6u.keys%n", &number, &size) == 1 && size == 11 && name[size] == '\0'
               ? number
               : 0;
}

/* Does the same for a values file, and also returns its stream id. */
static uint32_t parse_values(const char *name, unsigned long long *stream)
{
    unsigned number;
    int size = 0;
    return sscanf(name, "%6u-%16llx.values%n", &number, stream, &size) == 2 && size == 30 &&
                   name[size] == '\0'
               ? number
               : 0;
}

static bool has_file(const char *directory, const char *name)
{
    char *path = mem_printf("%s/%s", directory, name);
    bool is_there = access(path, F_OK) == 0;
    mem_free(path);
    return is_there;
}

/* Returns whether the file is a leftover: an unfinished keys file, or values that no keys file
 * refers to. */
static bool is_leftover(const char *directory, const char *name)
{
    unsigned long long stream;
    uint32_t number = parse_values(name, &stream);
    if (number == 0) {
        return strcmp(name, "keys.part") == 0;
    }
    struct stream_reader keys;
    struct err err;
    char *path = layer_keys_path(directory, number);
    /* if the keys are damaged, keep the values for recovery */
    int code = stream_open(&keys, path, 0, &err);
    bool is_named = code == 0 ? keys.id == stream : code != ERR_NOT_FOUND;
    stream_reader_fini(&keys);
    mem_free(path);
    return !is_named;
}

static int clean(const char *directory, struct err *err)
{
    DIR *listing = opendir(directory);
    if (!listing) {
        return fail(err, "opening", directory);
    }
    for (struct dirent *entry; (entry = readdir(listing));) {
        if (is_leftover(directory, entry->d_name)) {
            unlinkat(dirfd(listing), entry->d_name, 0);
        }
    }
    closedir(listing);
    return 0;
}

int backup_set_lock(struct backup_set *set, const char *directory, struct err *err)
{
    *set = (struct backup_set){ .lock = -1 };
    if (mkdir(directory, 0700) != 0 && errno != EEXIST) {
        return fail(err, "creating the directory", directory);
    }
    char *path = mem_printf("%s/lock", directory);
    set->lock = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    int code = set->lock < 0 ? fail(err, "opening", path) : 0;
    mem_free(path);
    if (code == 0 && flock(set->lock, LOCK_EX | LOCK_NB) != 0) {
        code = errno == EWOULDBLOCK
                   ? err_set(err, ERR_BUSY, "another backup into %s is in progress", directory)
                   : fail(err, "locking", directory);
    }
    return code ? code : clean(directory, err);
}

/* --- Layers */

static void inspect_layer(struct backup_layer *layer, const char *directory)
{
    struct layer_reader reader;
    layer_open(&reader, directory, layer->number, &layer->end, &layer->err);
    if (layer->err.code == ERR_NOT_FOUND) {
        err_set(&layer->err, ERR_CORRUPT, "%s/%06u.keys is missing", directory, layer->number);
    }
    layer->head = reader.head;
    layer_reader_fini(&reader);
}

static int compare_layers(const void *left, const void *right)
{
    const struct backup_layer *a = left, *b = right;
    return (a->number > b->number) - (a->number < b->number);
}

static void add_layer(struct backup_set *set, uint32_t number)
{
    set->layers = mem_realloc(set->layers, (set->count + 1) * sizeof *set->layers);
    set->layers[set->count++] = (struct backup_layer){ .number = number };
}

/* Detects that the newest layer has lost its keys file. No later layer refers to it, so only its
 * values file reveals the loss. It is added as a layer that cannot be opened. A run that is active
 * or has crashed is different: it has keys.part beside its values. */
static void add_lost_layer(struct backup_set *set, DIR *listing)
{
    uint32_t newest = 0;
    for (size_t i = 0; i < set->count; i++) {
        newest = set->layers[i].number > newest ? set->layers[i].number : newest;
    }
    rewinddir(listing);
    for (struct dirent *entry; (entry = readdir(listing));) {
        unsigned long long stream;
        uint32_t number = parse_values(entry->d_name, &stream);
        if (number > newest && !has_file(set->directory, "keys.part") &&
            has_file(set->directory, entry->d_name)) {
            add_layer(set, number);
        }
    }
}

/* A backup of the present is newer than all that were taken before it, even if a clock was wrong.
 * Only a backup of the past is placed by its date. */
static void order_backups(struct backup_set *set)
{
    set->backups = mem_zalloc((set->count + 1) * sizeof *set->backups);
    for (size_t i = 0; i < set->count; i++) {
        const struct layer_end *end = &set->layers[i].end;
        if (set->layers[i].err.code != 0 || !end->is_complete) {
            continue;
        }
        size_t at = set->backup_count++;
        while (end->is_past && at > 0 &&
               set->layers[set->backups[at - 1]].end.snapshot_us > end->snapshot_us) {
            set->backups[at] = set->backups[at - 1];
            at--;
        }
        set->backups[at] = i;
    }
}

int backup_set_read(struct backup_set *set, const char *directory, bool is_new, struct err *err)
{
    DIR *listing = opendir(directory);
    if (!listing) {
        return fail(err, "opening", directory);
    }
    set->directory = mem_strdup(directory);
    for (struct dirent *entry; (entry = readdir(listing));) {
        uint32_t number = parse_keys(entry->d_name);
        if (number) {
            add_layer(set, number);
        }
    }
    add_lost_layer(set, listing);
    closedir(listing);
    if (set->count == 0 && !is_new) {
        return err_set(err, ERR_NOT_FOUND, "%s holds no backup", directory);
    }
    if (set->count > 0) {
        qsort(set->layers, set->count, sizeof *set->layers, compare_layers);
    }
    for (size_t i = 0; i < set->count; i++) {
        inspect_layer(&set->layers[i], directory);
    }
    order_backups(set);
    return 0;
}

void backup_set_fini(struct backup_set *set)
{
    if (set->lock >= 0) {
        close(set->lock);
    }
    mem_free(set->directory);
    mem_free(set->layers);
    mem_free(set->backups);
    *set = (struct backup_set){ .lock = -1 };
}

const struct backup_layer *backup_set_find_newer_damage(const struct backup_set *set,
                                                        int64_t until_us)
{
    const struct backup_layer *damaged = NULL;
    for (size_t i = set->count; i-- > 0;) {
        const struct backup_layer *layer = &set->layers[i];
        if (layer->err.code != 0) {
            damaged = damaged ? damaged : layer;
        } else if (layer->end.is_complete && !layer->end.is_past) {
            if ((int64_t)layer->end.snapshot_us <= until_us) {
                break;
            }
            damaged = NULL; /* it was taken after a backup that is already too late */
        }
    }
    return damaged;
}

int backup_set_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err)
{
    for (size_t i = last;; i--) {
        const struct backup_layer *layer = &set->layers[i];
        if (layer->err.code != 0) {
            return err_set(err, layer->err.code, "%s", layer->err.text);
        }
        if (layer->head.is_full) {
            *first = i;
            return 0;
        }
        if (i == 0 || (set->layers[i - 1].err.code == 0 &&
                       set->layers[i - 1].head.id != layer->head.before)) {
            return err_set(err, ERR_CORRUPT, "%s: the backup that %06u.keys depends on is missing",
                           set->directory, layer->number);
        }
    }
}

/* --- Walks */

/* Raises the open file limit if necessary. Each layer needs two descriptors. */
static void allow_files(size_t layers)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < 2 * layers + 64) {
        limit.rlim_cur = limit.rlim_max;
        setrlimit(RLIMIT_NOFILE, &limit);
    }
}

static int advance(struct backup_walk *walk, size_t at, struct err *err)
{
    int code = 0;
    do {
        code = layer_next(&walk->readers[at], &walk->heads[at], err);
    } while (code == 1 && walk->heads[at].kind == LAYER_FENCES);
    if (code == 0) {
        walk->heads[at] = (struct layer_record){ .kind = LAYER_END };
    }
    return code < 0 ? code : 0;
}

/* The record with the users precedes all keys. */
static int take_users(struct backup_walk *walk, size_t at, struct err *err)
{
    const struct layer_record *head = &walk->heads[at];
    buf_clear(&walk->users); /* each layer has the complete list */
    if (head->kind != LAYER_USERS) {
        return 0;
    }
    buf_append_span(&walk->users, head->body);
    return advance(walk, at, err);
}

int backup_walk_open(struct backup_walk *walk, const struct backup_set *set, size_t last,
                     struct err *err)
{
    size_t first = last;
    *walk = (struct backup_walk){ 0 };
    int code = backup_set_chain(set, last, &first, err);
    if (code != 0) {
        return code;
    }
    size_t count = last - first + 1;
    allow_files(count);
    walk->readers = mem_zalloc(count * sizeof *walk->readers);
    walk->heads = mem_zalloc(count * sizeof *walk->heads);
    for (size_t i = 0; i < count && code == 0; i++) {
        struct layer_end end;
        walk->count = walk->current = i + 1;
        code =
            layer_open(&walk->readers[i], set->directory, set->layers[first + i].number, &end, err);
        code = code ? code : advance(walk, i, err);
        code = code ? code : take_users(walk, i, err);
    }
    return code;
}

/* Returns the newest reader that is at the lowest key, or walk->count if all are at their end. */
static size_t find_lowest(const struct backup_walk *walk)
{
    size_t found = walk->count;
    for (size_t i = walk->count; i-- > 0;) {
        if (walk->heads[i].kind != LAYER_END &&
            (found == walk->count ||
             span_compare(walk->heads[i].key, walk->heads[found].key) < 0)) {
            found = i;
        }
    }
    return found;
}

/* Advances all readers past the key that was returned last. */
static int leave_current(struct backup_walk *walk, struct err *err)
{
    int code = 0;
    if (walk->current == walk->count) {
        return 0;
    }
    struct span key = walk->heads[walk->current].key;
    for (size_t i = 0; i < walk->current && code == 0; i++) { /* newer layers do not have the key */
        if (walk->heads[i].kind != LAYER_END && span_equal(walk->heads[i].key, key)) {
            code = advance(walk, i, err);
        }
    }
    return code ? code : advance(walk, walk->current, err);
}

int backup_walk_next(struct backup_walk *walk, struct layer_record *record, struct err *err)
{
    do {
        int code = leave_current(walk, err);
        if (code != 0) {
            return code;
        }
        walk->current = find_lowest(walk);
        if (walk->current == walk->count) {
            return 0;
        }
    } while (!layer_is_key(&walk->heads[walk->current]));
    *record = walk->heads[walk->current];
    return 1;
}

int backup_walk_value(struct backup_walk *walk, const struct layer_record *record,
                      struct buf *value, struct err *err)
{
    struct stream_reader *values = &walk->readers[walk->current].values;
    size_t size = record->meta.size;
    stream_seek(values, record->value_at);
    return size ? stream_read(values, buf_extend(value, size), size, err) : 0;
}

int backup_walk_return(struct backup_walk *walk, size_t current, uint64_t at,
                       struct layer_record *record, struct err *err)
{
    walk->current = current;
    layer_seek(&walk->readers[current], at);
    int code = layer_next(&walk->readers[current], record, err);
    return code < 0 ? code : 0;
}

void backup_walk_fini(struct backup_walk *walk)
{
    for (size_t i = 0; i < walk->count; i++) {
        layer_reader_fini(&walk->readers[i]);
    }
    mem_free(walk->readers);
    mem_free(walk->heads);
    buf_fini(&walk->users);
    *walk = (struct backup_walk){ 0 };
}
