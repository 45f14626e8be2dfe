/* See backup_retention.h. A crash at any point leaves all retained backups intact. A new full
 * layer replaces the incremental one atomically. The other layers are then removed from last to
 * first, so those that remain are usable too. */
#include "tools/backup/backup_retention.h"

#include <errno.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/backup/backup_fences.h"

static int copy_keys(struct layer_writer *writer, struct backup_walk *walk, uint64_t *count,
                     struct err *err)
{
    struct buf value = { 0 };
    struct layer_record record;
    int code = walk->users.size
                   ? layer_add(writer, LAYER_USERS, span_of(NULL, 0), buf_span(&walk->users), err)
                   : 0;
    int got = 0;
    while (code == 0 && (got = backup_walk_next(walk, &record, err)) == 1) {
        ++*count;
        buf_clear(&value);
        code = backup_walk_value(walk, &record, &value, err);
        code =
            code ? code : layer_add_value(writer, record.key, &record.meta, buf_span(&value), err);
    }
    buf_fini(&value);
    return code ? code : got;
}

/* Rewrites an incremental layer as a full one. */
static int make_full(const struct backup_set *set, size_t at, struct err *err)
{
    const struct backup_layer *layer = &set->layers[at];
    struct layer_head head = layer->head;
    struct layer_end end = layer->end;
    struct layer_writer writer = { 0 };
    struct fences fences = { 0 };
    struct backup_walk walk;
    head.is_full = true;
    end.added = 0; /* not end.keys, which leaves out the inodes of hard links */
    end.gone = 0;
    int code = backup_walk_open(&walk, set, at, err);
    code = code ? code : layer_create(&writer, set->directory, layer->number, &head, err);
    code = code ? code : copy_keys(&writer, &walk, &end.added, err);
    code = code ? code : fences_read_layer(&fences, set, at, span_of_string(""), err);
    code = code ? code : fences_write_layer(&fences, &writer, err);
    fences_fini(&fences);
    uint64_t old = code ? 0 : walk.readers[walk.count - 1].keys.id;
    code = code ? code : layer_finish(&writer, &end, err);
    if (code == 0) {
        char *path = layer_values_path(set->directory, layer->number, old);
        unlink(path); /* if this fails, the next run removes the file */
        mem_free(path);
    }
    layer_writer_fini(&writer);
    backup_walk_fini(&walk);
    return code;
}

/* Removes the keys file first. After a crash, the next run removes the orphaned values file. */
static int remove_layer(const struct backup_set *set, const struct backup_layer *layer,
                        struct err *err)
{
    struct stream_reader reader;
    char *keys = layer_keys_path(set->directory, layer->number);
    stream_open(&reader, keys, 0, NULL);
    char *values = layer_values_path(set->directory, layer->number, reader.id);
    stream_reader_fini(&reader);
    int code = unlink(keys) == 0 || errno == ENOENT
                   ? 0
                   : err_set(err, ERR_IO, "removing %s: %s", keys, strerror(errno));
    if (code == 0) {
        unlink(values);
    }
    mem_free(keys);
    mem_free(values);
    return code;
}

/* A layer that completes no backup shares the fate of the backup before it. */
static void choose_retained(const struct backup_set *set, size_t keep, bool *stays)
{
    for (size_t i = set->backup_count - keep; i < set->backup_count; i++) {
        stays[set->backups[i]] = true;
    }
    stays[set->count - 1] = true;
    for (size_t i = 1; i < set->count; i++) {
        const struct backup_layer *layer = &set->layers[i];
        stays[i] |= stays[i - 1] && (layer->err.code != 0 || !layer->end.is_complete);
    }
}

int backup_retain(const struct backup_set *set, size_t keep, struct err *err)
{
    if (set->backup_count / 2 < keep) {
        return 0;
    }
    bool *stays = mem_zalloc(set->count * sizeof *stays);
    int code = 0;
    choose_retained(set, keep, stays);
    /* Later layers come first, because each is read through the unchanged earlier ones. */
    for (size_t i = set->count; i-- > 1 && code == 0;) {
        bool loses_base = stays[i] && !stays[i - 1] && !set->layers[i].head.is_full;
        code = loses_base ? make_full(set, i, err) : 0;
    }
    for (size_t i = set->count; i-- > 0 && code == 0;) {
        code = stays[i] ? 0 : remove_layer(set, &set->layers[i], err);
    }
    mem_free(stays);
    return code;
}
