/* Finds out which keys of a log's range referred to which internal records, and when. journal_read.c
 * then reads the journals of those records too, and reports their changes under the keys.
 *
 * The internal records are linked inodes and lists of extended attributes (base/internal_key.h). */
#ifndef CLIENT_JOURNAL_LINKS_H
#define CLIENT_JOURNAL_LINKS_H

#include "base/internal_key.h"
#include "client/history/journal_merge.h"

/* A key referred to a record at the commit times in (start, end). At both ends the key itself has
 * changed, and has an entry of its own. */
struct journal_referrer {
    struct journal_referrer *next;
    struct span key;
    uint64_t start, end;
};

struct journal_record {
    struct journal_record *next;
    struct internal_id id;
    struct journal_referrer *referrers;
    uint64_t first_change, last_change; /* 0: none is known */
    bool has_count_change;              /* of a linked inode: its link count has changed */
};

struct journal_links;

/* `options` are those of the log's own merge, and `key`, which must outlive the search, is its key
 * or prefix. Returns NULL if out of memory. */
struct journal_links *journal_links_new(struct core *core,
                                        const struct journal_merge_options *options,
                                        Cairn__V1__JournalRequest__Scope scope, struct span key);
/* Accepts NULL. */
void journal_links_free(struct journal_links *links);

/* Continues the search. Returns 0 when it is complete, an error, or ERR_BUSY, after which
 * options->moved is called. */
int journal_links_try(struct journal_links *links);

/* After the search: adds the streams of the records whose changes matter. Each has its struct
 * journal_record as the tag, except in the log of a commit. Returns 0, ERR_LIMIT or
 * ERR_NO_MEMORY. */
int journal_links_add_streams(const struct journal_links *links, struct journal_merge *merge);

#endif
