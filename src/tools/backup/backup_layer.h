/* The file format of a layer, which is what one run of `cairn backup` adds to a backup directory. A
 * layer is two streams (backup_stream.h) with the same id:
 *
 *   000007-0123456789abcdef.values   the values, concatenated
 *   000007.keys                      a header, records in key order, and an end record
 *
 * A layer is full if it has all keys, and incremental if it has only the changes since the previous
 * layer. The keys file is renamed into place last, and that commits the layer. The stream id is
 * part of the values file's name. Up to 0.3.0, --keep used that to rewrite a layer under its own
 * name.
 *
 * A merged layer replaces several consecutive ones (backup_merge.h). It has the number, id and date
 * of the last of them, and its files are named after the first and the last: 000003-000007.keys and
 * 000003-000007-0123456789abcdef.values.
 *
 * Integers are little-endian. The header:
 *
 *   offset size field
 *        0   16 "cairn backup", padded with zeroes
 *       16    4 format: 1, or 2 if the layer or one that it needs was merged, or written by
 *               `backup --follow`. Only format 2 has patches
 *       20    4 flags: 1 if the layer is full (it needs no earlier layer), 2 if --follow wrote it
 *       24    8 id of the layer
 *       32    8 id of the previous layer; 0 if there is none
 *       40   16 id of the cluster
 *       56    8 start time, µs since 1970
 *       64   64 name of the cluster, padded with zeroes
 *
 * A record:
 *
 *        0    1 kind (enum layer_kind)
 *        1    1 1 if a reader that does not know the kind may skip it; otherwise it must stop.
 *               2 in a patch that LAYER_STAMP follows
 *        2    2 size of the key
 *        4    4 size of the body
 *        8      the key, then the body
 *
 * The body of a value, with sizes in bytes: version 8, write time (µs) 8, offset in the values
 * stream 8, size 8, attributes 40 (mask 4, mode 4, uid 4, gid 4, flags 4, zero 4, mtime 8, expiry
 * 8). The file id 8 and the change time 8 follow unless both are 0 and there is no stamp. The
 * stamp 4 (base/stamp.h) follows unless it is 0. More fields may follow.
 *
 * A patch is a value of which only some byte ranges are stored. All other bytes are those of the
 * key's previous value, at the same offsets. Its body is that of a value with the file id and the
 * change time, then for each range its offset 8 and size 8, in ascending order. The ranges' bytes
 * are adjacent in the values stream. In a sparse record, a range whose size has the highest bit set
 * is a hole: it reads as zeroes, and stores nothing. Its ranges may cover the whole value, so that
 * it can be part of any layer. The ranges run to the end of the body, so the stamp of such a record
 * is the body of a LAYER_STAMP record that follows it.
 *
 * Zeroes between two values are padding, which limits the number of keys that one block can cost.
 *
 * A file with hard links is stored once, as in the cluster. Each link is a record without a value,
 * whose attributes identify the linked inode (base/name.h). The inode is a value under its own key.
 * So is the link count, but its records have kinds of their own.
 *
 * The body of the end record: snapshot time (µs) 8, keys in the backup 8, their bytes 8, greatest
 * version 8, values added 8, keys deleted 8, size of the values stream 8, flags 4, commit time of
 * the snapshot 8, bytes of link counts and padding in the values stream 8, and size of the whole
 * record 4. Readers find the record by that last field. The flags are 1 if the layer completes a
 * backup, 2 if it was taken with --at, 8 if the backup has link counts, 16 for lacks_keys and 32 for
 * has_broken. Layers from before 0.3.0 have only the first flag, and lack the two fields after the
 * flags.
 *
 * To write a layer, backup_cycle.c and backup_merge.c call layer_create, add the records, and
 * call layer_finish. To read one, backup_walk.c and backup_verify.c call layer_open and layer_next.
 * The caller owns the writer or reader and must call its fini function, even after an error. A
 * failure or crash before the rename leaves the existing layers unchanged. A reader reports damage
 * as ERR_CORRUPT, and a newer format as ERR_FORMAT. */
#ifndef TOOLS_BACKUP_LAYER_H
#define TOOLS_BACKUP_LAYER_H

#include "client/cairn.h"
#include "tools/backup/backup_stream.h"

enum layer_kind {
    LAYER_END = 0,
    LAYER_VALUE = 1,
    LAYER_GONE = 2,  /* the key was deleted */
    LAYER_USERS = 3, /* no key; a packed control.proto Users; precedes all other records */
    LAYER_NAME =
        /* a hard link, laid out as a value; a reader that does not know this kind must stop, or it
         * would restore empty files */
    4,
    LAYER_FENCES = 5,   /* no key; see backup_fences.h */
    LAYER_SETTINGS = 6, /* no key; see ctl_settings.h; precedes the keys. It may be skipped */
    LAYER_ABSORBED = 7, /* no key; the ids of the earlier layers that a merged, incremental layer
                         * replaces, 8 bytes each; precedes the keys */
    LAYER_BROKEN = 12, /* no key; keys that the cluster could not read; follows the keys. It may be
                        * skipped */
    /* The remaining kinds exist only in files. layer_next reports them as LAYER_VALUE or
     * LAYER_GONE, and the writer chooses them by itself. */
    LAYER_COUNT = 8,      /* the link count of an inode, laid out as a value. It may be skipped */
    LAYER_COUNT_GONE = 9, /* it may be skipped */
    LAYER_PATCH = 10,
    LAYER_SPARSE = 11, /* a patch with holes */
    LAYER_STAMP = 13,  /* no key; layer_next reads it with the preceding record. It may be skipped */
};

/* Releases 0.3.0 to 0.7.0 have left an empty layer with this number in some directories. It is part
 * of no backup, so readers skip it, and no new layer gets its number. */
enum { LAYER_NUMBER_GUARD = 999999 };

/* Identifies a layer's keys file. */
struct layer_name {
    uint32_t first; /* of a merged layer: the lowest number that it replaces; otherwise 0 */
    uint32_t number;
};

/* A byte range of a value. */
struct layer_range {
    uint64_t offset, size;
    bool is_hole; /* zeroes that are not stored */
};

struct layer_head {
    bool is_full;
    bool is_format_2;
    bool is_followed; /* `backup --follow` wrote it, and may merge it; implies is_format_2 */
    uint32_t first;   /* as in struct layer_name */
    uint64_t id, before, begun_us;
    uint8_t cluster_id[16];
    char cluster_name[65];
};

struct layer_end {
    /* Whether the layer completes a backup. If false, the run ended before it had seen all keys.
     * The next run builds on the layer and need not fetch its values again. */
    bool is_complete;
    bool is_past;        /* it was taken with --at, so its data may be older than earlier layers' */
    bool has_counts;     /* the backup has the link counts of all linked inodes */
    /* It was taken with --at under a rule that excludes keys. Those are as in the previous layer,
     * or absent. */
    bool lacks_keys;
    bool has_broken;      /* it has LAYER_BROKEN records */
    uint64_t commit_time; /* of the named snapshot or point that was read; 0 for a read snapshot */
    uint64_t snapshot_us, keys, bytes, version_max, values_size;
    uint64_t added, gone; /* records in this layer, without those of link counts */
    uint64_t count_bytes; /* the part of values_size that is link counts or padding */
};

/* Returns the size of the users' values that a layer stores. */
static inline uint64_t layer_bytes_added(const struct layer_end *end)
{
    return end->values_size - end->count_bytes;
}

struct layer_record {
    enum layer_kind kind;
    struct span key, body; /* borrowed until the next record */
    /* offsets of the record in the keys stream, and of its value in the values stream */
    uint64_t at, value_at;
    /* for LAYER_VALUE (size is the value's) and LAYER_NAME (form is CAIRN_NAME) */
    struct cairn_meta meta;
    bool is_patch;      /* a LAYER_VALUE of which only `ranges` are stored */
    struct span ranges; /* packed; see layer_range_at */
    uint64_t stored;    /* bytes in the values stream */
};

/* Returns the number of byte ranges that a key's record stores, and one of them. A value that is no
 * patch has one range. */
size_t layer_range_count(const struct layer_record *record);
struct layer_range layer_range_at(const struct layer_record *record, size_t index);
/* Returns whether this is the key of a link count. */
bool layer_is_count(struct span key);

/* Returns whether the record describes an existing key. */
static inline bool layer_is_key(const struct layer_record *record)
{
    return record->kind == LAYER_VALUE || record->kind == LAYER_NAME;
}

/* --- Writing. These functions return 0, or an error with its text in err. */

/* Generates a random id that is not 0. */
int layer_new_id(uint64_t *out, struct err *err);

struct layer_writer {
    char *directory;
    struct layer_name name;
    struct stream_writer keys, values;
    uint64_t added, gone, count_bytes; /* as in struct layer_end */
    uint64_t block, block_values;      /* the block in which the last value ended, and how many did */
    bool is_there; /* the keys file has been renamed into place */
    struct buf record;
};

/* Starts a layer. The caller must hold the directory's lock. */
int layer_create(struct layer_writer *writer, const char *directory, uint32_t number,
                 const struct layer_head *head, struct err *err);
/* Adds a value or a hard link, depending on meta->attributes.form. Keys must come in order. */
int layer_add_value(struct layer_writer *writer, struct span key, const struct cairn_meta *meta,
                    struct span value, struct err *err);
/* Adds a value whose bytes the caller has just appended to writer->values. If `ranges` is NULL,
 * these are all meta->size bytes. Otherwise they are those of the ranges that are no holes. Ranges
 * that do not cover the value make a patch, which needs format 2. */
int layer_add_written(struct layer_writer *writer, struct span key, const struct cairn_meta *meta,
                      const struct layer_range *ranges, size_t range_count, struct err *err);
/* Adds a record without a value: LAYER_GONE, or one of the kinds without a key. */
int layer_add(struct layer_writer *writer, enum layer_kind kind, struct span key, struct span body,
              struct err *err);
/* Ends, syncs and closes both files. Sets the fields of `end` that the writer counts. */
int layer_seal(struct layer_writer *writer, struct layer_end *end, struct err *err);
/* Renames a sealed layer into place. */
int layer_commit(struct layer_writer *writer, struct err *err);
/* Seals and commits a layer with a new name. */
int layer_finish(struct layer_writer *writer, struct layer_end *end, struct err *err);
/* Returns the total size of the layer's two files. Call it after layer_finish. */
uint64_t layer_file_bytes(const struct layer_writer *writer);
/* Frees the writer, and removes the files of an unfinished layer. */
void layer_writer_fini(struct layer_writer *writer);

/* --- Reading */

struct layer_reader {
    struct stream_reader keys, values;
    struct layer_head head;
    uint64_t end_at;      /* offset of the end record; UINT64_MAX if it is damaged */
    uint64_t values_size; /* as written; UINT64_MAX if the end record is damaged */
    struct buf key, body, before;
    /* for backup_damage.c */
    struct buf passed; /* the last key that was read */
    uint32_t kinds;    /* a bit for each kind that was read */
    bool has_gap;      /* records may be lost after `passed`, or just before it */
};

/* Reads the header and the end record. Fails with ERR_CORRUPT, ERR_FORMAT, ERR_NOT_FOUND or ERR_IO.
 * Call layer_reader_fini even after an error. */
int layer_open(struct layer_reader *reader, const char *directory, struct layer_name name,
               struct layer_end *end, struct err *err);
/* Does the same for a layer between layer_seal and layer_commit. */
int layer_open_sealed(struct layer_reader *reader, const struct layer_writer *writer,
                      struct layer_end *end, struct err *err);
/* Opens a layer of which any part may be damaged or missing (stream_open_damaged). If the header is
 * damaged, head.id is 0, and is_full and cluster_id come from unverified bytes. If the end record is
 * damaged, *end is zeroed. Fails with ERR_FORMAT or ERR_IO. */
int layer_open_damaged(struct layer_reader *reader, const char *directory, struct layer_name name,
                       struct layer_end *end, struct err *err);
/* Returns 1 with the next record of any known kind, 0 at the end, or an error. */
int layer_next(struct layer_reader *reader, struct layer_record *record, struct err *err);
/* After layer_next has failed with ERR_CORRUPT, moves to the next record whose start is certain and
 * whose key follows `after`. Returns false if there is none, and the reader is then at its end. */
bool layer_skip_damage(struct layer_reader *reader, struct span after);
/* Makes the record at offset `at` (from layer_record.at) the next one to be read. */
void layer_seek(struct layer_reader *reader, uint64_t at);
void layer_reader_fini(struct layer_reader *reader);

/* Return "DIR/000007.keys" and "DIR/000007-0123456789abcdef.values". The caller frees them. */
char *layer_keys_path(const char *directory, struct layer_name name);
char *layer_values_path(const char *directory, struct layer_name name, uint64_t stream);

#endif
