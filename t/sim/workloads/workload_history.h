/* What the files of the history workload share. workload_history.c describes it. */
#ifndef SIM_WORKLOAD_HISTORY_H
#define SIM_WORKLOAD_HISTORY_H

#include "sim/checkers/ledger.h"
#include "sim/workloads/workload_module.h"

enum {
    PAST_DIRECTORIES = 4,
    PAST_FILES = 12, /* in each directory */
    PAST_KEYS = PAST_DIRECTORIES * PAST_FILES,
    PAST_PREFIXES = PAST_DIRECTORIES + 1, /* each directory, then all of them */
    PAST_AUTHORS = 3,
};

/* The files of a directory, by their number in it. */
enum { PAST_FILE_LINK = 0, PAST_FILE_TTL = 3, PAST_FILE_PLAIN = 4, PAST_FILE_LONG = 9 };

/* The start of every recorded call. Times are virtual. */
struct past_call {
    uint64_t begin_us, end_us; /* end_us is UINT64_MAX until the answer */
    int status;
    uint32_t writer;
    bool is_final;
};

/* The keys that a call is about: a prefix, or one key. */
struct past_range {
    struct span text;
    bool is_key;
};

struct past_snapshot {
    struct past_call create;
    struct span prefix;
    char name[16];
    uint64_t time;                    /* 0: no client has learned it */
    uint64_t known_us;                /* when a client first did */
    uint64_t removing_us, removed_us; /* first attempt, first success; UINT64_MAX: none */
};

/* The part's state. */
struct past {
    struct part *part;
    struct ledger *ledger;
    uint64_t *checked;                  /* by enum history_check */
    struct ledger_key *keys[PAST_KEYS]; /* in key order */
    struct span prefixes[PAST_PREFIXES];
    struct pointers writes, questions, reads, logs, diffs, undos, rules, snapshots,
        purges; /* calls */
    struct past_slot {
        enum { SLOT_NONE, SLOT_LONG, SLOT_SHORT, SLOT_WILD } style;
        struct span prefix;
        bool is_set, is_busy;
    } slots[PAST_PREFIXES]; /* one for each possible rule */
    bool has_links, has_ttls, has_purges, has_undos;
    bool has_filters;                   /* rules exclude keys and limit their versions */
    bool ends_by_age;                   /* at the end rules are shortened, not removed */
    uint64_t now_time;                  /* the latest answer to "now"; 0: none */
    uint64_t values;                    /* how many were made */
    size_t final_snapshot, final_purge; /* the next ones to read at the end */
    uint32_t undos_in_flight;
    uint32_t final_slot;
    bool is_listed; /* the final LIST has been answered */
};

struct past_session {
    void *call; /* the one in flight */
    void (*heard)(struct session *session, void *call, const struct cairn_history_report *report);
    struct core_log *log;
    struct core_diff *diff;
    uint32_t final_reads;
};

extern const char *const past_authors[PAST_AUTHORS];

/* --- workload_history.c */

static inline struct past *past_of(const struct session *session)
{
    return session->part->own;
}
static inline void *past_call_of(const struct session *session)
{
    return ((struct past_session *)session->own)->call;
}
static inline uint64_t past_now_us(const struct past *past)
{
    return past->part->workload->schedule->now_us;
}
/* Allocates a zeroed call of `size` bytes, which starts with a struct past_call, and adds it. */
void *past_begin(struct session *session, struct pointers *calls, size_t size);
/* Records the answer to the session's call, and returns the call. */
void *past_end(struct session *session, int status);
uint64_t past_draw(struct past *past, uint64_t bound);
/* Returns a key of the range. */
struct ledger_key *past_draw_key(struct past *past, struct span prefix);
/* Returns a directory, all directories or, in `key_percent` of the cases, one key. */
struct past_range past_draw_range(struct past *past, uint32_t key_percent);
/* Returns a commit time to read at. For a named snapshot's, it narrows *range to the snapshot. */
uint64_t past_draw_time(struct past *past, struct past_range *range);
/* Returns one of about the last `count` changes, or NULL if there is none. */
const struct ledger_change *past_draw_change(struct past *past, size_t count);
/* Returns the name of a status, for messages. */
const char *past_status_name(int status);
bool past_range_has(struct past_range range, const struct ledger_key *key);
/* Reports a violation by a call. */
void past_fail(struct past *past, const struct past_call *call, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* --- workload_history_write.c */

void past_ask_write(struct session *session);
/* Compares the ledger with what writers were told, and gives their changes their authors. */
void past_judge_writes(struct past *past);
/* Checks that `time` is after all writes that were acknowledged before the call. If is_strict, also
 * that it is before all that began after `known_us`, and respects the real-time order of writes. */
void past_judge_snapshot_time(struct past *past, const struct past_call *call, uint64_t known_us,
                              uint64_t time, bool is_strict);

/* --- workload_history_read.c */

void past_ask_get(struct session *session, struct ledger_key *key, uint64_t time);
void past_ask_scan(struct session *session, struct span prefix, uint64_t time);
void past_judge_reads(struct past *past);

/* --- workload_history_journal.c */

void past_ask_journal(struct session *session);
void past_ask_diff(struct session *session);
void past_close_streams(struct session *session);
void past_judge_logs(struct past *past);

/* --- workload_history_policy.c */

void past_draw_slots(struct past *past);
/* Asks for a rule that the run should have and lacks. Returns false if there is none. */
bool past_ask_missing_rule(struct session *session);
void past_ask_policy(struct session *session);
/* Removes a snapshot or ends a rule. Returns false when none is left. */
bool past_ask_cleanup(struct session *session);
/* Reads a version that a purge has erased. Returns false when no purge is left. */
bool past_ask_purged(struct session *session);
/* Whether a rule guarantees the range's history from `time` on, for the whole call. */
bool past_rule_covers(const struct past *past, const struct past_call *call,
                      struct past_range range, uint64_t time);
/* Whether a rule that is never stopped has recorded the range since `time`. It may be trimmed. */
bool past_rule_recorded(const struct past *past, struct past_range range, uint64_t time);
/* Whether a named snapshot guarantees the range at `time`, for the whole call. */
bool past_snapshot_covers(const struct past *past, const struct past_call *call,
                          struct past_range range, uint64_t time);
/* Whether a rule that was asked for before the call ended excludes the key. */
bool past_may_be_excluded(const struct past *past, const struct past_call *call, struct span key);
/* The least limit on versions among such rules for the range's keys; UINT32_MAX: there is none. */
uint32_t past_least_versions(const struct past *past, const struct past_call *call,
                             struct past_range range);
/* Whether a purge that began before the call ended can have erased a value in the range. */
bool past_has_purge(const struct past *past, const struct past_call *call, struct past_range range);
/* The same for a purge or a limit on versions. */
bool past_may_be_purged(const struct past *past, const struct past_call *call,
                        struct past_range range);
/* Whether a purge that ended before the call must have erased this version. */
bool past_must_be_purged(const struct past *past, const struct past_call *call,
                         const struct ledger_change *record);
void past_judge_policy(struct past *past);

/* --- workload_history_undo.c */

void past_ask_undo(struct session *session);
/* Gives the changes of undos their authors. Call it before logs are judged. */
void past_match_undos(struct past *past);
void past_judge_undos(struct past *past);

#endif
