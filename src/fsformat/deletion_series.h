/* Finds where a *series of deletions* begins. `rm -r` makes one transaction for each file, so
 * restoring the directory needs a time before the first deletion. The callers are `cairn log`,
 * `cairn undo --last` and the mount's `.cairn-history`.
 *
 * The caller reads a log newest first. For each entry it first asks series_ends_at, and then passes
 * a deletion to series_add, and a write (series_is_write) to series_note_write. A series ends at:
 *
 * - a write by its author, because the state before the series must have that write
 * - a write by another author, unless the deletions went on meanwhile
 * - an earlier deletion of one of its keys, which somebody has restored in between
 * - a pause of a minute, or of an hour within a directory that the series has removed
 *
 * A program's last act is often *cleanup*: it deletes its journal or its lock file right after a
 * write. A series does not begin with cleanup, because SQLite would roll back its last commit if the
 * journal returned, and git would stay locked. The log does not name processes, so cleanup is
 * recognized by the file's name and by that write.
 *
 * If SQLite crashes in a commit and `rm` then begins with its journal, the log has the same entries,
 * but the database needs that journal. So cleanup is *clear* only if it follows the write within a
 * second, and the series then pauses for a second. Otherwise the caller must show the guess. */
#ifndef FSFORMAT_DELETION_SERIES_H
#define FSFORMAT_DELETION_SERIES_H

#include "base/bytes.h"
#include "base/hashtab.h"
#include "client/cairn.h"

/* A zeroed struct is empty. */
struct deletion_series {
    uint64_t count, transactions;
    struct hashtab deleted; /* by the hash of a key: the commit time of its deletion */
    struct cairn_commit oldest;
    uint64_t oldest_us;
    /* The same members without the oldest deletions, as far as those may be cleanup. */
    struct series_start {
        uint64_t count, transactions;
        struct cairn_commit oldest;
        uint64_t oldest_us;
        uint64_t database_hash; /* of the key whose nonempty -wal file is among them, or 0 */
    } after_cleanup;
    /* The SQLite log among those oldest deletions with which the removal of its database may have
     * begun. */
    struct series_log {
        struct cairn_commit commit;
        uint64_t time_us;
        bool precedes_pause;
        size_t key_size; /* 0: there is none */
        uint8_t key[CAIRN_KEY_BYTES_MAX];
    } log;
    bool has_cleanup_pause; /* a second passes among those deletions, or right after them */
    bool may_lack_log;      /* `log` was left out as cleanup, but that is not clear */
    /* The newest pause of over five seconds. Another command may have begun after it. */
    struct series_pause {
        uint64_t length_us;      /* 0: there is none */
        uint64_t later_count;    /* of the deletions after it */
        struct cairn_commit end; /* the first of those */
    } pause;
    /* The commit time of the newest deletion outside what was removed last, or 0. It precedes
     * `oldest` if that deletion was cleanup. */
    uint64_t outside_time;
    bool is_trimmed; /* set by the caller: history may have lost its beginning */
    bool follows_trim; /* the same, but perhaps only if it paused for over a minute */
    bool follows_own_write, follows_other_write; /* such a write precedes `oldest` */
    size_t directory_size;                       /* of the removed directory; 0: there is none */
    uint8_t directory[CAIRN_KEY_BYTES_MAX];
};

/* Frees its memory, and makes it empty. */
void series_clear(struct deletion_series *series);
/* Whether the series is not empty, and neither this entry nor an older one can belong to it. */
bool series_ends_at(const struct deletion_series *series, const struct cairn_log_entry *entry,
                    bool is_deletion);
/* Whether a deletion at this commit time, before all entries that were read, could belong to it. */
bool series_may_reach(const struct deletion_series *series, uint64_t time);
/* Whether its oldest deletion is at most a minute after this commit time. */
bool series_begins_near(const struct deletion_series *series, uint64_t time);
/* Whether the key has the name of a journal or lock file. */
bool series_may_be_cleanup(struct span key);
void series_add(struct deletion_series *series, const struct cairn_log_entry *entry);
/* Whether an entry that is no deletion changes what a user would want back. */
bool series_is_write(const struct cairn_log_entry *entry);
void series_note_write(struct deletion_series *series, const struct cairn_log_entry *entry,
                       bool is_own);

#endif
