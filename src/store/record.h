/* The record: a key's value with everything that is known of it, as stored in LMDB. The layout stands at the head of record.c:
 * kind, flags, version, time, expiry, mode, owner, times, value id, checksum over key, version and value. */
#ifndef STORE_RECORD_H
#define STORE_RECORD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attributes.h"
#include "base/bytes.h"
#include "base/err.h"

/* A record as read. Borrowed as the call that gave it says.
 *
 * Time. An entry's own time rises along the log whatever clocks do, and may be years ahead when a clock was wrong once. So what people
 * are shown is another one: the wall clock of the primary when it proposed. Mostly the two are the same. Where they are not, the entry
 * is *dated* (hlc_is_dated): the primary gave the put a modification time, and that is shown as the record's time too. If the record has
 * a change time, that is shown instead. From LEVEL_0_2 every dated setattr stores one.
 *
 * A modification time rather than a field of its own: commands and records can carry it already, and replicas that know nothing of
 * dated entries make the same record of them, with the same digest. They only show its `time` as it is. */
struct record {
    uint64_t version; /* index of the entry that made it */
    uint64_t time;    /* HLC of that entry; as store_get and cursors give it, the one to show */
    struct attributes attributes;
    struct span value;
};

/* CRC32C of key and value: what a command carries, and what a record's checksum continues from. */
uint32_t record_content_checksum(struct span key, struct span value);

/* What record_pack writes before the value, at most. */
enum { RECORD_HEAD_BYTES_MAX = 80 };

/* Bytes that record_pack will write. */
size_t record_packed_size(const struct record *record);
/* Writes the record to `out`, which has record_packed_size bytes. content_checksum is record_content_checksum of key and value:
 * the caller has it already, so the value isn't read twice. */
void record_pack(const struct record *record, uint32_t content_checksum, void *out);

/* Reads a packed record; the value borrows from bytes. Checks the form, not the checksum: for walks that don't deliver values.
 * ERR_CORRUPT; ERR_FORMAT: intact (for this the checksum is checked), and of a kind that only a newer version knows. */
int record_unpack(struct span key, struct span bytes, struct record *out, struct err *err);
/* The same with the checksum over key, head and value in any case; *content_checksum (NULL allowed) is set for a later record_pack. */
int record_unpack_checked(struct span key, struct span bytes, struct record *out, uint32_t *content_checksum, struct err *err);

/* The size of what a reader gets: of a large value not the reference's, which stands in `value`. Where that has no bytes, it is their size. */
uint64_t record_size(const struct record *record);

/* Makes `time` the one to show. */
void record_show(struct record *record);

/* What a put makes of the attributes: `old` (NULL: the key was absent) keeps mode, owner and flags where `given` does not name
 * them; mtime and expiry are only what is given. An expiry of 0 means none. */
void attributes_for_put(const struct attributes *old, const struct attributes *given, struct attributes *out);
/* What a setattr makes of them: all that `given` does not name stays. A record without mtime keeps showing its old time (old_time,
 * HLC), since the version's time moves on though the value does not. */
void attributes_for_setattr(const struct attributes *old, uint64_t old_time, const struct attributes *given,
                            struct attributes *out);

#endif
