/* The version numbers of all formats that nodes store: which ones this build writes and reads, and
 * which record kinds and bits are reserved. (The protocol version is in wire/, and the version of
 * commands in store/command.h.)
 *
 * Rules for changing a format:
 * 1. Every format that was ever written stays readable.
 * 2. Builds learn to read a new format before any build writes it. A node writes it only once the
 *    cluster's feature level shows that all nodes can read it.
 * 3. A node that finds a newer format changes nothing, stops, and reports which version is needed.
 *    Data counts as damaged only if its checksum is wrong, so the checksum is verified first.
 * 4. The format number that a node checks at startup (in a segment's header and in the store's
 *    identity) is raised before the first item of a new kind is written, however small the change.
 *
 * History (LEVEL_0_2) has added kinds of state and a longer meta record without a new number
 * (store/history/store_history.h).
 *
 * Chunk files (LEVEL_0_4) raise only the number in the store's identity. That covers the log's
 * records too, because a node opens its store before its log.
 *
 * Because of rule 3, a checksum must be found without knowing the format:
 *   log segment, vote                      it covers the whole sector or half sector
 *   log record header                      it covers the header's 40 bytes
 *   store identity, meta record, session   see format_sum
 *   store record                           record.c says how to find the end of its head
 *
 * The log, the store and node/files.c compare each number that they read with these constants, and
 * call format_refuse for one that they cannot read. The feature level is explained in
 * base/level.h. */
#ifndef BASE_FORMAT_H
#define BASE_FORMAT_H

#include "base/bytes.h"
#include "base/err.h"

/* Upgrade tests compile a simulated future build with FORMAT_STEP 1 (mk/next.mk), and run this
 * build beside it and on its data directories. That build knows one more feature level, at which
 * every format number is one higher. */
#ifndef FORMAT_STEP
#define FORMAT_STEP 0
#endif

/* FORMAT_X is the format that this build writes, and FORMAT_X_READ the highest that it reads. For
 * segments, the store's identity and meta records, and replica snapshots (IMAGE), the written
 * format depends on the feature level (level_format in base/level_stored.h); FORMAT_X_FIRST is the
 * one for level 1, where it differs. The format of records and sessions depends only on the log entry,
 * because replicas compare them. */
enum {
    FORMAT_LOG = 1, /* segments with their batches and records, and the votes file */
    FORMAT_LOG_READ = FORMAT_LOG + FORMAT_STEP,
    FORMAT_STORE_FIRST = 2, /* identity and meta records */
    FORMAT_STORE = 3,       /* adds the partition to meta records, and the database `state` */
    FORMAT_STORE_READ = FORMAT_STORE + FORMAT_STEP,
    /* The identity alone, from LEVEL_0_4 on: the store may have chunk files. */
    FORMAT_IDENTITY = 4,
    FORMAT_IDENTITY_SUMS = 5, /* from LEVEL_0_7 on: their references may have sums of grains */
    FORMAT_IDENTITY_STAMPS = 6, /* from LEVEL_0_8 on: records and commands may have stamps */
    FORMAT_IDENTITY_READ = FORMAT_IDENTITY_STAMPS + FORMAT_STEP,
    FORMAT_SESSION = 1,
    FORMAT_SESSION_READ = FORMAT_SESSION + FORMAT_STEP,
    FORMAT_RECORD = 1,
    FORMAT_RECORD_READ = FORMAT_RECORD + FORMAT_STEP,
    FORMAT_IMAGE_FIRST = 1, /* chunks of a replica snapshot in transit */
    FORMAT_IMAGE = 2,       /* adds what FORMAT_STORE adds */
    FORMAT_IMAGE_READ = FORMAT_IMAGE + FORMAT_STEP,
    FORMAT_FILE = 1, /* identity and topology: node/files.c */
    FORMAT_FILE_READ = FORMAT_FILE + FORMAT_STEP,
};

/* Kinds of record in the log (log/log_record.h has those in use). */
enum {
    /* A flag added to the kind, from LEVEL_MEMBERS on: the payload lists the group's members. */
    FORMAT_LOG_HAS_MEMBERS = 64,
    /* Another flag, from LEVEL_0_4 on: the entry's payload is in a file of its own. */
    FORMAT_LOG_HAS_FILE = 32,
};

/* Kinds of record in the store. */
enum {
    FORMAT_RECORD_INLINE = 1,    /* the value follows */
    FORMAT_RECORD_REFERENCE = 2, /* the value is a reference (base/reference.h) */
    /* Reserved for symbolic links, fifos and other files without data. The mode holds the type. */
    FORMAT_RECORD_LINK = 3,
};

/* Bits of a record's mask in addition to those of enum attribute_mask (store/record.h). */
enum {
    FORMAT_RECORD_HAS_FENCE = 64, /* reserved: 8 bytes, the greatest fencing number seen */
    /* a 4-byte size, then that many bytes: from LEVEL_0_2, the file id and the change time;
     * from LEVEL_0_8, also the stamp */
    FORMAT_RECORD_HAS_MORE = 128,
};

/* Computes the checksum of rule 3, which is stored at offset sum_at, directly after the 4-byte
 * format number. `first` is the first format that this kind of item had. In later formats the
 * checksum also covers the bytes before sum_at. */
uint32_t format_sum(struct span key, struct span value, size_t sum_at, uint32_t first);

/* Reports an unreadable format in *err. Returns ERR_FORMAT if `format` is above `read`, the highest
 * that this build reads, and otherwise ERR_CORRUPT, because no build ever wrote that number. `what`
 * names the item and may be a path. */
int format_refuse(struct err *err, const char *what, unsigned format, unsigned read);

#endif
