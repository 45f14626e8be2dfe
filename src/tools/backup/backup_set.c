/* See backup_set.h. */
#include "tools/backup/backup_set.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>

#include "base/mem.h"
#include "tools/backup/backup_damage.h"
#include "tools/backup/backup_io.h"
#include "tools/transfer/local_file.h"

static int fail(struct err *err, const char *doing, const char *path)
{
    return errno == ENOENT ? err_set(err, ERR_NOT_FOUND, "%s %s: %s", doing, path, strerror(errno))
                           : local_file_fail(err, path, doing);
}

/* --- Files */

/* Consumes a layer's number, spelled as in the names of its files. Returns 0 if there is none. */
static uint32_t take_number(const char **text)
{
    size_t digits = strspn(*text, "0123456789");
    if (digits < 6 || digits > 10 || (digits > 6 && **text == '0') ||
        ((*text)[digits] != '.' && (*text)[digits] != '-')) {
        return 0;
    }
    unsigned long long number = strtoull(*text, NULL, 10);
    if (number > UINT32_MAX) {
        return 0;
    }
    *text += digits;
    return (uint32_t)number;
}

/* Consumes "000007" or "000003-000007". The number is 0 for any other text. */
static struct layer_name take_name(const char **text)
{
    uint32_t first = take_number(text);
    const char *rest = *text + 1;
    /* A stream id has 16 digits, and so is no number. */
    uint32_t last = first && **text == '-' ? take_number(&rest) : 0;
    if (last == 0) {
        return (struct layer_name){ 0, first };
    }
    *text = rest;
    return (struct layer_name){ first, first <= last ? last : 0 };
}

/* Parses the name of a keys file. The number is 0 for any other name. */
static struct layer_name parse_keys(const char *text)
{
    struct layer_name name = take_name(&text);
    return strcmp(text, ".keys") == 0 ? name : (struct layer_name){ 0 };
}

/* Does the same for a values file with this suffix, and also returns its stream id. */
static struct layer_name parse_values(const char *text, const char *suffix, uint64_t *stream)
{
    struct layer_name name = take_name(&text);
    if (text[0] != '-' || strspn(text + 1, "0123456789abcdef") != 16 ||
        strcmp(text + 17, suffix) != 0) {
        return (struct layer_name){ 0 };
    }
    *stream = strtoull(text + 1, NULL, 16);
    return name;
}

static bool has_file(const char *directory, const char *name)
{
    char *path = mem_printf("%s/%s", directory, name);
    struct stat file;
    bool is_there = backup_io_stat(path, &file) == 0;
    mem_free(path);
    return is_there;
}

static void remove_file(const char *directory, const char *name)
{
    char *path = mem_printf("%s/%s", directory, name);
    backup_io_unlink(path);
    mem_free(path);
}

/* The names of a keys file while its layer is being written, merged or removed. */
static const char *const unfinished_keys[] = { "keys.part", "merge.part", "remove.part" };
enum { UNFINISHED_KINDS = sizeof unfinished_keys / sizeof *unfinished_keys };

/* Frees `path`. Returns 0 and sets *id, or returns the error of stream_open. */
static int read_stream_id(char *path, uint64_t *id)
{
    struct stream_reader reader;
    struct err err;
    int code = stream_open(&reader, path, 0, &err);
    *id = code == 0 ? reader.id : 0;
    stream_reader_fini(&reader);
    mem_free(path);
    return code;
}

static bool lacks_last_block(const char *directory, struct layer_name name, uint64_t stream)
{
    struct stream_reader reader;
    struct err err;
    uint8_t byte;
    char *path = layer_values_path(directory, name, stream);
    int code = stream_open(&reader, path, 0, &err);
    if (code == 0 && reader.size > 0) {
        stream_seek(&reader, reader.size - 1);
        code = stream_read(&reader, &byte, 1, &err);
    }
    stream_reader_fini(&reader);
    mem_free(path);
    return code == ERR_CORRUPT;
}

/* Returns whether the directory shows that a crashed run has left this values file. The lack of a
 * keys file does not show that: it may be lost, or not yet copied. `highest` is the highest number
 * of any values file. */
static bool is_left_values(const char *directory, struct layer_name name, uint64_t stream,
                           uint32_t highest)
{
    uint64_t id = 0;
    int code = read_stream_id(layer_keys_path(directory, name), &id);
    if (code != ERR_NOT_FOUND) { /* a rewritten layer has other values, under the same name */
        return code == 0 && id != stream &&
               read_stream_id(layer_values_path(directory, name, id), &id) == 0;
    }
    for (size_t i = 0; i < UNFINISHED_KINDS; i++) {
        if (read_stream_id(mem_printf("%s/%s", directory, unfinished_keys[i]), &id) == 0 &&
            id == stream) {
            return true;
        }
    }
    /* Until the layer is sealed, keys.part may have no id, and the values have no last block. */
    return name.number == highest && has_file(directory, "keys.part") &&
           lacks_last_block(directory, name, stream);
}

/* Removes what crashed runs have left. The keys files go last, because they are the evidence. */
static int clean(const char *directory, struct err *err)
{
    uint64_t stream = 0;
    uint32_t highest = 0;
    char **files = backup_io_list(directory);
    if (!files) {
        return fail(err, "opening", directory);
    }
    for (char **file = files; *file; file++) {
        uint32_t number = parse_values(*file, ".values", &stream).number;
        highest = number > highest && number != LAYER_NUMBER_GUARD ? number : highest;
    }
    for (char **file = files; *file; file++) {
        struct layer_name name = parse_values(*file, ".values", &stream);
        if (name.number != 0 ? is_left_values(directory, name, stream, highest)
                             : parse_values(*file, ".values.part", &stream).number != 0) {
            remove_file(directory, *file);
            (void)backup_io_sync_directory(directory, NULL);
        }
    }
    for (size_t i = 0; i < UNFINISHED_KINDS; i++) {
        remove_file(directory, unfinished_keys[i]);
    }
    backup_io_list_free(files);
    return 0;
}

static int create_directory(const char *directory, bool has_lock, struct err *err)
{
    if (backup_io_mkdir(directory) != 0 && errno != EEXIST) {
        return fail(err, "creating the directory", directory);
    }
    /* The name may come from a run that has failed here, or from a user. The lock file is created
     * afterwards, so only it shows that the name is durable. */
    return has_lock ? 0 : backup_io_sync_parent(directory, err);
}

int backup_set_lock(struct backup_set *set, const char *directory, struct err *err)
{
    *set = (struct backup_set){ .lock = -1, .is_lock_new = !has_file(directory, "lock") };
    int code = create_directory(directory, !set->is_lock_new, err);
    if (code != 0) {
        return code;
    }
    char *path = mem_printf("%s/lock", directory);
    set->lock = backup_io_open(path, O_RDWR | O_CREAT);
    code = set->lock < 0 ? fail(err, "opening", path) : 0;
    mem_free(path);
    if (code == 0 && backup_io_flock(set->lock, LOCK_EX | LOCK_NB) != 0) {
        code = errno == EWOULDBLOCK
                   ? err_set(err, ERR_BUSY, "another backup into %s is in progress", directory)
                   : fail(err, "locking", directory);
    }
    if (code == 0 && backup_set_check_lock(set, directory, NULL) != 0) { /* backup_set_withdraw */
        code = err_set(err, ERR_BUSY, "another backup into %s has just ended", directory);
    }
    return code ? code : clean(directory, err);
}

void backup_set_withdraw(const struct backup_set *set, const char *directory)
{
    if (set->is_lock_new && backup_set_check_lock(set, directory, NULL) == 0) {
        remove_file(directory, "lock");
    }
}

int backup_set_check_lock(const struct backup_set *set, const char *directory, struct err *err)
{
    struct stat held, named;
    char *path = mem_printf("%s/lock", directory);
    bool is_lost = backup_io_stat(path, &named) != 0
                       ? errno == ENOENT
                       : backup_io_fstat(set->lock, &held) == 0 &&
                             (held.st_dev != named.st_dev || held.st_ino != named.st_ino);
    int code = is_lost ? err_set(err, ERR_NOT_FOUND,
                                 "%s was removed or replaced during the backup; check the "
                                 "directory, and start the command again",
                                 path)
                       : 0;
    mem_free(path);
    return code;
}

/* --- Layers */

static struct backup_layer inspect_layer(const char *directory, struct layer_name name)
{
    struct backup_layer layer = { .number = name.number };
    struct layer_reader reader;
    layer_open(&reader, directory, name, &layer.end, &layer.err);
    if (layer.err.code == ERR_NOT_FOUND) {
        layer.has_lost_keys = true;
        layer.err.code = ERR_CORRUPT;
    }
    layer.head = reader.head;
    layer_reader_fini(&reader);
    return layer;
}

/* The highest number comes first, and among equal ones the layer that replaces the most. */
static int compare_names(const void *left, const void *right)
{
    const struct layer_name *a = left, *b = right;
    uint32_t a_first = a->first - 1, b_first = b->first - 1; /* 0 sorts last */
    return a->number != b->number ? (a->number < b->number) - (a->number > b->number)
                                  : (a_first > b_first) - (a_first < b_first);
}

/* Appends the names of all layers to `names`, in the order of compare_names.
 *
 * If the newest layer has lost its keys file, no later layer refers to it, so only its values file
 * reveals the loss. It is listed as a layer that cannot be opened. A run that is active or has
 * crashed is different: it has keys.part beside its values. */
static void list_layers(const struct backup_set *set, char **files, struct buf *names)
{
    uint32_t newest = 0;
    for (char **file = files; *file; file++) {
        struct layer_name name = parse_keys(*file);
        if (name.number != 0 && name.number != LAYER_NUMBER_GUARD) {
            buf_append(names, &name, sizeof name);
            newest = name.number > newest ? name.number : newest;
        }
    }
    for (char **file = files; *file; file++) {
        uint64_t stream;
        struct layer_name name = parse_values(*file, ".values", &stream);
        if (name.number > newest && name.number != LAYER_NUMBER_GUARD &&
            !has_file(set->directory, "keys.part") && has_file(set->directory, *file)) {
            buf_append(names, &name, sizeof name);
        }
    }
    if (names->size > 0) {
        qsort(names->data, names->size / sizeof(struct layer_name), sizeof(struct layer_name),
              compare_names);
    }
}

/* Chooses one layer for each number that no readable merged layer replaces. */
static void choose_layers(struct backup_set *set, const struct layer_name *names, size_t count)
{
    struct buf chosen = { 0 }, unused = { 0 };
    struct layer_name cover = { UINT32_MAX, 0 }; /* of the last readable layer */
    set->replaced = mem_zalloc((count + 1) * sizeof *set->replaced);
    for (size_t i = 0; i < count; i++) {
        if (names[i].number >= cover.first) {
            set->replaced[set->replaced_count++] =
                (struct backup_replaced){ names[i], cover.number };
            continue;
        }
        struct backup_layer layer = inspect_layer(set->directory, names[i]);
        bool has_other = i + 1 < count && names[i + 1].number == layer.number;
        buf_append(layer.err.code != 0 && has_other ? &unused : &chosen, &layer, sizeof layer);
        if (layer.err.code == 0) {
            cover =
                (struct layer_name){ names[i].first ? names[i].first : layer.number, layer.number };
        }
    }
    set->count = chosen.size / sizeof *set->layers;
    set->layers = mem_zalloc((set->count + 1) * sizeof *set->layers);
    for (size_t i = 0; i < set->count; i++) {
        memcpy(&set->layers[set->count - 1 - i], chosen.data + i * sizeof *set->layers,
               sizeof *set->layers);
    }
    set->unused_count = unused.size / sizeof *set->unused;
    set->unused = mem_zalloc(unused.size + 1);
    if (unused.size > 0) {
        memcpy(set->unused, unused.data, unused.size);
    }
    buf_fini(&chosen);
    buf_fini(&unused);
}

/* A backup of the present is newer than all that were taken before it, even if a clock was wrong.
 * Only a backup of the past is placed by its date. */
void backup_set_order(struct backup_set *set)
{
    mem_free(set->backups);
    set->backup_count = 0;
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
    struct buf names = { 0 };
    set->readers = backup_io_open(directory, O_RDONLY | O_DIRECTORY);
    if (set->readers < 0 && errno == EACCES) {
        return err_set(err, ERR_IO, "opening %s: %s; run the command as its owner, or with sudo",
                       directory, strerror(errno));
    }
    if (set->readers < 0) {
        return fail(err, "opening", directory);
    }
    set->directory = mem_strdup(directory);
    (void)backup_io_flock(set->readers, LOCK_SH); /* not every file system can do this */
    char **files = backup_io_list(directory);
    if (!files) {
        return fail(err, "listing", directory);
    }
    list_layers(set, files, &names);
    backup_io_list_free(files);
    choose_layers(set, (const void *)names.data, names.size / sizeof(struct layer_name));
    buf_fini(&names);
    if (set->count == 0 && !is_new) {
        return err_set(err, ERR_NOT_FOUND, "%s holds no backup", directory);
    }
    backup_set_order(set);
    return 0;
}

/* Whether a layer would be the last of its chain: the next one is full, and does not replace it. */
static bool ends_chain(const struct backup_set *set, uint32_t number)
{
    for (size_t i = 0; i < set->count; i++) {
        const struct backup_layer *next = &set->layers[i];
        if (next->number >= number) {
            return next->head.is_full &&
                   (next->head.first ? next->head.first : next->number) > number;
        }
    }
    return false;
}

struct layer_name backup_set_find_stray(const struct backup_set *set, uint32_t after)
{
    struct layer_name found = { 0 };
    char **files = backup_io_list(set->directory);
    if (!files) {
        return found;
    }
    for (char **file = files; *file; file++) {
        uint64_t stream = 0;
        struct layer_name name = parse_values(*file, ".values", &stream);
        if (name.number > after && (found.number == 0 || name.number < found.number) &&
            name.number != LAYER_NUMBER_GUARD && ends_chain(set, name.number) &&
            !is_left_values(set->directory, name, stream, 0)) {
            found = name;
        }
    }
    backup_io_list_free(files);
    return found;
}

void backup_set_release(const struct backup_set *set)
{
    (void)backup_io_flock(set->readers, LOCK_UN);
}

int backup_set_next_number(const struct backup_set *set, uint32_t *out, struct err *err)
{
    uint32_t last = set->count > 0 ? set->layers[set->count - 1].number : 0;
    if (last == UINT32_MAX) {
        return err_set(err, ERR_LIMIT, "%s has used all layer numbers; use a new directory",
                       set->directory);
    }
    *out = last + (last + 1 == LAYER_NUMBER_GUARD ? 2 : 1);
    return 0;
}

void backup_set_fini(struct backup_set *set)
{
    if (set->lock >= 0) {
        backup_io_close(set->lock);
    }
    if (set->directory) {
        backup_io_close(set->readers);
    }
    backup_damage_free(set->damage);
    mem_free(set->directory);
    mem_free(set->replaced);
    mem_free(set->unused);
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

/* Returns whether a merged layer replaces the layer with this number and id. */
static bool has_absorbed(const struct backup_set *set, const struct backup_layer *layer,
                         uint32_t number, uint64_t id)
{
    struct layer_reader reader;
    struct layer_record record;
    struct layer_end end;
    bool is_found = false;
    if (layer->head.first == 0 || number < layer->head.first || number >= layer->number) {
        return false;
    }
    int code = layer_open(&reader, set->directory, backup_layer_name(layer), &end, NULL);
    while (code == 0 && layer_next(&reader, &record, NULL) == 1 && record.key.size == 0) {
        for (size_t at = 0; record.kind == LAYER_ABSORBED && at + 8 <= record.body.size; at += 8) {
            is_found = is_found || get_u64(record.body.data + at) == id;
        }
    }
    layer_reader_fini(&reader);
    return is_found;
}

int backup_set_find_changes(const struct backup_set *set, size_t last, uint32_t number, uint64_t id,
                            size_t *first, struct err *err)
{
    for (size_t i = last;; i--) {
        const struct backup_layer *layer = &set->layers[i];
        if (layer->err.code != 0) {
            return err_set(err, layer->err.code, "%s", layer->err.text);
        }
        if (layer->head.is_full ||
            (id != 0 && (layer->head.before == id || has_absorbed(set, layer, number, id)))) {
            *first = i;
            return 0;
        }
        if (i == 0 || (set->layers[i - 1].err.code == 0 &&
                       set->layers[i - 1].head.id != layer->head.before)) {
            char *path = layer_keys_path("", backup_layer_name(layer));
            err_set(err, ERR_CORRUPT, "%s: the backup that %s depends on is missing",
                    set->directory, path + 1);
            mem_free(path);
            return ERR_CORRUPT;
        }
    }
}

int backup_set_chain(const struct backup_set *set, size_t last, size_t *first, struct err *err)
{
    return backup_set_find_changes(set, last, 0, 0, first, err);
}

int backup_set_remove(const struct backup_set *set, struct layer_name name, struct err *err)
{
    struct stream_reader reader;
    char *keys = layer_keys_path(set->directory, name);
    stream_open(&reader, keys, 0, NULL);
    char *values = layer_values_path(set->directory, name, reader.id);
    stream_reader_fini(&reader);
    /* After a crash, the renamed keys show the next run that it may remove the values. A full disk
     * can refuse the new name, and must not prevent the removal. */
    char *part = mem_printf("%s/remove.part", set->directory);
    bool is_gone =
        backup_io_rename(keys, part) == 0 || backup_io_unlink(keys) == 0 || errno == ENOENT;
    int code = is_gone ? 0 : local_file_fail(err, keys, "removing");
    if (code == 0 && backup_io_unlink(values) != 0 && errno != ENOENT) {
        code = local_file_fail(err, values, "removing");
    }
    if (code == 0) {
        backup_io_unlink(part);
    }
    mem_free(part);
    mem_free(keys);
    mem_free(values);
    return code;
}
