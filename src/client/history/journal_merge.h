/* Merges streams of journal entries into the order of commits. A *stream* reads one partition page
 * by page with the verb LOG, and holds one page at a time. Each request is an operation (call.c), so
 * it is retried across failovers. journal_read.c and journal_links.c are the users. */
#ifndef CLIENT_JOURNAL_MERGE_H
#define CLIENT_JOURNAL_MERGE_H

#include "client/core_private.h"
#include "proto/log.pb-c.h"

struct journal_merge;

struct journal_merge_options {
    /* Everything but group, scope, key, after and page_bytes. `by` must outlive the merge. */
    Cairn__V1__JournalRequest request;
    uint64_t limit;      /* how many entries will be taken, which bounds a page; 0: all */
    uint32_t timeout_ms; /* of each page */
    /* Called from a step when journal_merge_try, which has returned ERR_BUSY, can continue. It may
     * free the merge. */
    void (*moved)(void *arg);
    void *arg;
};

/* The core must have a topology. Returns NULL if out of memory. */
struct journal_merge *journal_merge_new(struct core *core,
                                        const struct journal_merge_options *options);
/* Abandons its requests. Accepts NULL. */
void journal_merge_free(struct journal_merge *merge);

/* Before the first journal_merge_try: adds the stream of a key, or one stream for each partition.
 * `key` is copied. A stream that `is_optional` ends if it is denied. Returns 0 or ERR_NO_MEMORY. */
int journal_merge_add(struct journal_merge *merge, Cairn__V1__JournalRequest__Scope scope,
                      struct span key, const void *tag, bool is_optional);

/* Returns 1 with the next entry and its stream's tag, 0 at the end, ERR_BUSY, or the error that has
 * ended the merge. The entry is valid until the next call. */
int journal_merge_try(struct journal_merge *merge, const Cairn__V1__JournalEntry **entry,
                      const void **tag);

/* The latest `since` that a partition has reported. No entry at or before it is returned. */
uint64_t journal_merge_since(const struct journal_merge *merge);

/* For a transaction: whether the history of some rule does not reach back to it. */
bool journal_merge_has_lapsed_rule(const struct journal_merge *merge);

/* Returns the status with which a log or a diff ends after a request has failed. For their callers,
 * ERR_BUSY means "try again", so the final ERR_BUSY of an overloaded node becomes ERR_TIMEOUT. */
static inline int journal_final_status(int status)
{
    return status == ERR_BUSY ? ERR_TIMEOUT : status;
}

/* Of a log that allows gaps (journal_read.c): whether a rule excludes the key of the last entry at
 * the log's end, although a named snapshot has it at the beginning. */
bool core_log_is_excluded_at_end(const struct core_log *log);
/* Returns the other key of the last entry's rename if a rule excludes it, and else an empty span.
 * The entry itself does not show such a key. */
struct span core_log_excluded_key(const struct core_log *log);
/* Of a transaction's log: whether no rule covers the last entry's key, so that only a named
 * snapshot has kept the entry. */
bool core_log_lacks_rule(const struct core_log *log);
/* Whether the last entry is a rename whose other key the user may not read. */
bool core_log_hides_other_key(const struct core_log *log);
/* As journal_merge_has_lapsed_rule, once the log has returned an entry. */
bool core_log_has_lapsed_rule(const struct core_log *log);

/* As cairn_diff_end (journal_diff.c). */
const struct cairn_snapshot *core_diff_end(const struct core_diff *diff);

#endif
