/* Finds out which keys of a log's range referred to which internal records, and when. journal_read.c
 * then reads the journals of those records too, and reports their changes under the keys.
 *
 * The internal records are linked inodes and lists of extended attributes (base/internal_key.h). */
#ifndef CLIENT_LOG_LINKS_H
#define CLIENT_LOG_LINKS_H

#include "base/internal_key.h"
#include "client/history/journal_merge.h"

/* A key referred to a record at the commit times in (start, end). At both ends the key itself has
 * changed, and has an entry of its own. */
struct log_referrer {
    struct log_referrer *next;
    struct span key;
    uint64_t start, end;
};

struct log_record {
    struct log_record *next;
    struct internal_id id;
    struct log_referrer *referrers;
    uint64_t first_change, last_change; /* 0: none is known */
    bool has_count_change;              /* of a linked inode: its link count has changed */
};

struct log_links;

/* `options` are those of the log's own merge, and `key`, which must outlive the search, is its key
 * or prefix. Returns NULL if out of memory. */
struct log_links *log_links_new(struct core *core, const struct log_merge_options *options,
                                Cairn__V1__JournalRequest__Scope scope, struct span key);
/* Accepts NULL. */
void log_links_free(struct log_links *links);

/* Continues the search. Returns 0 when it is complete, an error, or ERR_BUSY, after which
 * options->moved is called. */
int log_links_try(struct log_links *links);

/* After the search: adds the streams of the records whose changes matter. Each has its struct
 * log_record as the tag, except in the log of a commit. Returns 0, ERR_LIMIT or ERR_NO_MEMORY. */
int log_links_add_streams(const struct log_links *links, struct log_merge *merge);

#endif
