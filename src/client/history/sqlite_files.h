/* The files of an SQLite database, which undo and restore must treat as one. SQLite applies whatever
 * log it finds to the database beside it, and an open connection keeps pages in its memory. So a
 * database is damaged if its files get states of different times, or change while it is open.
 *
 * A file counts as a database if it has SQLite's locks, or if it or its log begins with SQLite's
 * header. An encrypted database has no header, but its log has one. */
#ifndef CLIENT_SQLITE_FILES_H
#define CLIENT_SQLITE_FILES_H

#include "base/lock_line.h"
#include "client/cairn.h"

enum sqlite_file { SQLITE_DATABASE, SQLITE_WAL, SQLITE_JOURNAL, SQLITE_SHM, SQLITE_FILES };
enum { SQLITE_HEAD_BYTES = 16 };

static inline struct span sqlite_suffix(enum sqlite_file file)
{
    static const char *const suffixes[SQLITE_FILES] = { "", "-wal", "-journal", "-shm" };
    return span_of_string(suffixes[file]);
}

/* Returns which file the key would be, by its ending. */
static inline enum sqlite_file sqlite_file_of(struct span key)
{
    for (enum sqlite_file file = SQLITE_WAL; file < SQLITE_FILES; file++) {
        struct span suffix = sqlite_suffix(file);
        if (key.size > suffix.size &&
            span_equal(span_of(key.data + key.size - suffix.size, suffix.size), suffix)) {
            return file;
        }
    }
    return SQLITE_DATABASE;
}

static inline bool sqlite_is_database(struct span value)
{
    static const char magic[] = "SQLite format 3";
    return span_has_prefix(value, span_of(magic, sizeof magic));
}

/* Whether SQLite would apply a -wal or -journal file that begins so. */
static inline bool sqlite_is_live_log(struct span head)
{
    return span_has_prefix(head, span_of_string("\x37\x7f\x06")) ||
           span_has_prefix(head, span_of_string("\xd9\xd5\x05\xf9\x20\xa1\x63\xd7"));
}

static inline bool sqlite_has_header(enum sqlite_file file, struct span head)
{
    return file == SQLITE_DATABASE ? sqlite_is_database(head) : sqlite_is_live_log(head);
}

static inline bool sqlite_is_database_size(uint64_t size)
{
    return size > 0 && size % 512 == 0;
}

/* Returns the session of the next lock that SQLite has in a lock table, and advances *table. Returns
 * 0 at the end. A connection in WAL mode has such a lock as long as it is open. */
static inline uint64_t sqlite_take_session(struct span *table)
{
    enum { FIRST_BYTE = 0x40000000, LAST_BYTE = FIRST_BYTE + 511 };
    struct lock_line line;
    while (lock_line_take(table, &line)) {
        if (!line.is_flock && line.first >= FIRST_BYTE && line.last <= LAST_BYTE &&
            line.session != LOCK_WAITER_SESSION) {
            return line.session;
        }
    }
    return 0;
}

/* Whether other hosts would still respect the locks of this session record. It has an mtime only
 * while its age is unknown (base/hlc.h). */
static inline bool sqlite_is_session_alive(const struct cairn_meta *session, uint64_t now_us)
{
    enum { DEAD_US = 12 * 1000 * 1000 };
    return (session->attributes.mask & CAIRN_ATTR_MTIME) || session->time_us + DEAD_US > now_us;
}

#endif
