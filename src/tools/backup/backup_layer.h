/* What one run of `cairn backup` adds to a folder: two streams (backup_stream.h) of the same id, which is in the name of one of them. So a layer can be
 * written anew in place of itself: the file of keys is replaced in one step, and says which values are its own.
 *
 *   000007-0123456789abcdef.values   the values, one behind the other
 *   000007.keys                      head, records in the order of their keys, end. It appears last, whole, and makes the layer count
 *
 * Integers are little-endian. The head:
 *
 *   offset size field
 *        0   16 "cairn backup", zeroes
 *       16    4 format, 1
 *       20    4 1: full: nothing before it counts
 *       24    8 id of the layer, 32: 8 of the one before; 0: there was none
 *       40   16 id of the cluster
 *       56    8 when it was begun, µs since 1970
 *       64   64 name of the cluster, zeroes
 *
 * A record:
 *
 *        0    1 kind (enum layer_kind)
 *        1    1 1: who doesn't know the kind may pass over it; else he must stop
 *        2    2 size of the key
 *        4    4 size of what follows the key
 *        8      the key; then, of a value (more may follow):
 *             8 version, 8 when it was written (µs), 8 where it begins in the values, 8 its size, 40 attributes: mask 4, mode 4, uid 4, gid 4,
 *             flags 4, zero 4, mtime 8, expiry 8
 *
 * Files with several names stand there once: each name is a record without bytes whose attributes say which content it means (base/name.h), and the content is a
 * value under its own key, as in the cluster. How many names it has is counted.
 *
 * The end is a record, too: 8 moment (µs), 8 its keys, 8 their bytes, 8 greatest version, 8 values added, 8 keys gone, 8 size of the values' stream, 4 flags
 * (1: with this layer the folder holds a moment), and last 4: the size of the whole record, by which it is found. */
#ifndef TOOLS_BACKUP_LAYER_H
#define TOOLS_BACKUP_LAYER_H

#include "client/cairn.h"
#include "tools/backup/backup_stream.h"

enum layer_kind {
    LAYER_END = 0,
    LAYER_VALUE = 1,
    LAYER_GONE = 2,  /* the key is not there any more */
    LAYER_USERS = 3, /* no key; a packed control.proto Users. First of all, if there are any */
    LAYER_NAME =
        4, /* one of several names of a file. Laid out as a value. Who doesn't know it stops: he would make empty files */
    LAYER_FENCES = 5, /* no key; see backup_fences.h. Readers of 0.1.0 skip it */
};

struct layer_head {
    bool is_full;
    uint64_t id, before, begun_us;
    uint8_t cluster_id[16];
    char cluster_name[65];
};

struct layer_end {
    /* False: the run ended before it had seen all keys. What it wrote is good for the next one, which needn't fetch it again. */
    bool is_moment;
    uint64_t moment_us, keys, bytes, version_max, added, gone, values_size;
};

struct layer_record {
    enum layer_kind kind;
    struct span key, body; /* borrowed until the next record */
    uint64_t at, value_at;  /* where it stands among the keys; its value among the values */
    struct cairn_meta meta; /* LAYER_VALUE, whose size is the value's; LAYER_NAME, whose form is CAIRN_NAME */
};

/* Whether it says what a key holds. */
static inline bool layer_is_key(const struct layer_record *record)
{
    return record->kind == LAYER_VALUE || record->kind == LAYER_NAME;
}

/* --- Writing. 0, or an error with its text. */

/* Random, not 0. */
int layer_new_id(uint64_t *out, struct err *err);

struct layer_writer {
    char *folder;
    uint32_t number;
    struct stream_writer keys, values;
    bool is_there; /* it counts */
    struct buf record;
};

/* In a folder whose lock is held. */
int layer_create(struct layer_writer *writer, const char *folder, uint32_t number,
                 const struct layer_head *head, struct err *err);
/* In the order of the keys. A value, or a name (meta->attributes.form). */
int layer_add_value(struct layer_writer *writer, struct span key, const struct cairn_meta *meta,
                    struct span value, struct err *err);
/* A record without a value: LAYER_GONE, LAYER_USERS, LAYER_FENCES. */
int layer_add(struct layer_writer *writer, enum layer_kind kind, struct span key, struct span body,
              struct err *err);
/* Durable, then there. values_size is filled in. */
int layer_finish(struct layer_writer *writer, struct layer_end *end, struct err *err);
/* After layer_finish: the size of the layer's two files. */
uint64_t layer_file_bytes(const struct layer_writer *writer);
/* Frees; what isn't finished is removed. */
void layer_writer_fini(struct layer_writer *writer);

/* --- Reading */

struct layer_reader {
    struct stream_reader keys, values;
    struct layer_head head;
    uint64_t end_at; /* where the end begins */
    struct buf key, body, before;
};

/* Reads head and end. ERR_CORRUPT, ERR_FORMAT, ERR_NOT_FOUND, ERR_IO. Call layer_reader_fini also after an error. */
int layer_open(struct layer_reader *reader, const char *folder, uint32_t number,
               struct layer_end *end, struct err *err);
/* 1: a record, whatever its kind; 0: no more; or an error. */
int layer_next(struct layer_reader *reader, struct layer_record *record, struct err *err);
/* Goes back, or on, to a record: the next one is that which was given from there. */
void layer_seek(struct layer_reader *reader, uint64_t at);
void layer_reader_fini(struct layer_reader *reader);

/* "FOLDER/000007.keys", "FOLDER/000007-0123456789abcdef.values": to be freed. */
char *layer_keys_path(const char *folder, uint32_t number);
char *layer_values_path(const char *folder, uint32_t number, uint64_t stream);

#endif
