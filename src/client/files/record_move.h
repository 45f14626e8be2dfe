/* Builds the items of a transaction that moves a record to another key: the put, the delete and the
 * forwarding note. The mount's rename, SQL's key change, the first hard link of a file and undo use
 * it. Not part of the public interface.
 *
 *   a plain record   moves with its id, times, stamp and attributes; its flags hold the number of
 *                    its extended attributes
 *   a large value    the reference moves, and the chunks stay
 *   a hard link      the link's own record moves; the linked inode and its link count stay
 *
 * For a large value, the write of the old key must directly follow the put (cairn_transaction). The
 * results point to the keys and values of the arguments.
 *
 * The functions are inline because the PostgreSQL wrapper links the shared library, which exports
 * only the names that begin with cairn_. */
#ifndef CLIENT_RECORD_MOVE_H
#define CLIENT_RECORD_MOVE_H

#include "client/cairn.h"
#include "client/files/record_stamp.h"

/* Returns the put that creates `from` at the absent key `to`. Read `from` with the form CAIRN_NAME
 * or a scan with `references`, so that it is the key's own record, and with its stamp
 * (record_stamp.h). */
static inline struct cairn_request record_move_put(const struct cairn_entry *from, const void *to,
                                                   size_t to_size)
{
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = to,
                                 .key_size = to_size,
                                 .value = from->value,
                                 .value_size = from->value_size,
                                 .condition = CAIRN_IF_ABSENT,
                                 .attributes = from->meta.attributes,
                                 .id = cairn_file_id(from->key, from->key_size, &from->meta) };

    /* Without a modification time, the record would show the time of the move. */
    if (!(put.attributes.mask & CAIRN_ATTR_MTIME) || put.attributes.mtime_us == 0) {
        put.attributes.mask |= CAIRN_ATTR_MTIME;
        put.attributes.mtime_us = from->meta.time_us;
    }
    record_stamp_keep(&put.attributes);
    return put;
}

/* Returns the delete of the old key, which fails if the record has changed. It names a large value,
 * so that the chunks are not freed. For such a value the version may be 0, which matches any. */
static inline struct cairn_request record_move_delete(const struct cairn_entry *from)
{
    struct cairn_request request = { .verb = CAIRN_DELETE,
                                     .key = from->key,
                                     .key_size = from->key_size,
                                     .condition = CAIRN_IF_VERSION,
                                     .version = from->meta.version };

    if (from->meta.attributes.form == CAIRN_LARGE) {
        request.value = from->value;
        request.value_size = from->value_size;
        request.attributes.form = CAIRN_LARGE;
    }
    return request;
}

/* Use this instead of the delete if `put` stores another record at the old key. It gives `put` the
 * same condition. `from` must live as long as `put`. */
static inline void record_move_replace(struct cairn_request *put, const struct cairn_result *from)
{
    bool is_large = from->meta.attributes.form == CAIRN_LARGE;

    put->condition = is_large ? CAIRN_IF_VALUE : CAIRN_IF_VERSION;
    put->version = from->meta.version;
    put->replaced = is_large ? from : NULL;
}

/* Returns whether a move between these keys can have a note. Nodes recognize a directory's note by
 * the slashes that end its keys, so a file with such a key gets none. */
static inline bool record_move_has_note(const struct cairn_entry *from, const void *to,
                                        size_t to_size, bool is_directory)
{
    return is_directory == (((const char *)from->key)[from->key_size - 1] == '/') &&
           is_directory == (((const char *)to)[to_size - 1] == '/');
}

/* Returns the forwarding note. That of a hard link serves only history, and gets a derived id.
 * Under the file's id, it would replace the note that leads to the linked inode. */
static inline struct cairn_move record_move_note(const struct cairn_entry *from, const void *to,
                                                 size_t to_size)
{
    struct cairn_meta meta = { .version = from->meta.version,
                               .id = from->meta.attributes.form == CAIRN_NAME ? 0 : from->meta.id };

    return (struct cairn_move){ .id = cairn_file_id(from->key, from->key_size, &meta),
                                .from = from->key,
                                .from_size = from->key_size,
                                .to = to,
                                .to_size = to_size };
}

#endif
