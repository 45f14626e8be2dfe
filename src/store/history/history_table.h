/* A replica's history policy in memory: its rules and named snapshots, how far each has been
 * trimmed, and what it keeps. The table decides which changes are needed. It is replicated: only
 * log entries change it, and each flush stores it in the replica's state (store_history.c).
 *
 * A *scope* is a prefix that has a rule, snapshots, or both. A change is needed by
 *   a rule              if its position is after the rule's, and no exclusion was then in effect
 *                       for its key;
 *   a pending snapshot  if it is later than the snapshot's installation;
 *   any other snapshot  if the version that it replaces was current at the snapshot's time.
 *
 * So whether a rule needs a change never depends on later policies, and its bytes stay exact. Its
 * filter only decides whether the change keeps its old *value* (history_rules_versions).
 *
 * A rule's bytes count the entries that it needs and the chunks that those changes released. A
 * snapshot's bytes count whole versions. Rules and snapshots that overlap count the same bytes.
 *
 * The table stores when each exclusion was added and lifted. The rule lacks the matching changes of
 * that period, so it answers for such a key only from the lifting on. A scan treats the key as
 * absent without looking it up. The log leaves out its entries. As the other key of a rename, it is
 * sent in the field excluded_key, which only the undo reads. Entries from
 * before the exclusion stay until they are trimmed, which keeps the rule's bytes exact, but a sweep
 * purges their values. */
#ifndef STORE_HISTORY_TABLE_H
#define STORE_HISTORY_TABLE_H

#include "store/history/history_entry.h"

enum { HISTORY_LIFTED_MAX = 256 }; /* with more lifted exclusions, a rule's history starts anew */

/* The rule lacks the changes of the matching keys in (added, lifted], so it cannot answer for them
 * at any time before `lifted`. The exclusion is forgotten when the rule is trimmed beyond that. */
struct table_exclusion {
    struct span pattern;
    uint64_t added, lifted; /* lifted is UINT64_MAX while it is in effect */
};

struct table_rule {
    struct history_rule_state state;
    struct history_position trimmed; /* the last change that it has given up */
    struct table_exclusion *exclusions;
    size_t exclusion_count;
};

struct table_snapshot {
    struct history_snapshot_state state;
    uint64_t installed; /* the time of the entry that brought it */
};

struct history_scope {
    struct span prefix;
    const struct history_scope *parent; /* the longest other scope that contains it, or NULL */
    struct table_rule *rule;            /* may be NULL */
    /* Pending snapshots first, then the others by descending time. A snapshot that was installed
     * after its time needs nothing, and is not listed. */
    struct table_snapshot **snapshots;
    size_t pending_count, snapshot_count;
};

/* The work of HISTORY_SWEEP. A new request waits for the running pass instead of restarting it. */
struct history_sweep {
    struct history_position at; /* the last change examined; size 0: no pass is running */
    uint64_t until;             /* where the running pass ends */
    uint64_t next_after;        /* where the next pass begins; UINT64_MAX: there is none */
};

struct history_table {
    uint64_t first_bytes[4]; /* a bit for each byte with which a kept key may begin */
    struct history_scope *scopes;
    size_t scope_count;
    uint64_t generation;
    struct table_rule *rules;
    struct table_snapshot *snapshots;
    size_t rule_count, snapshot_count;
    uint64_t bytes;                 /* of all entries */
    uint64_t newest;                /* the latest time that was ever recorded */
    uint64_t gap_after, gap_before; /* the times between these are lost; 0 and 0: none */
    uint64_t held_until; /* no later change has ENTRY_AWAITS_PURGE, or can shrink */
    struct history_sweep sweep;
    struct history_position shed; /* the last change that HISTORY_SHED examined; size 0: none */
    bool has_filters;             /* some rule has a filter, or a lifted exclusion */
    uint64_t churn; /* local: see store_history_churn */
    bool is_dirty; /* local: it has changed since the last freeze */
};

/* Tables are single allocations; free them with mem_free. Returns NULL if out of memory. */
struct history_table *history_table_new(struct mem_gate *gate);
/* Builds the table that results from the value of a policy's entry with the timestamp `time`.
 * `old` may be NULL. *out is NULL if the entry is to be ignored. Returns 0, ERR_BAD_REQUEST or
 * ERR_NO_MEMORY. */
int history_table_change(const struct history_table *old, struct span value, uint64_t time,
                         struct mem_gate *gate, struct history_table **out);

/* Returns NULL if out of memory. */
struct blob *history_table_pack(const struct history_table *table, struct mem_gate *gate);
/* Returns 0, ERR_CORRUPT or ERR_NO_MEMORY. */
int history_table_unpack(struct span packed, struct history_table **out);
uint64_t history_table_digest(const struct history_table *table);

/* Adds the times between the two to the gap. */
void history_table_add_gap(struct history_table *table, uint64_t after, uint64_t before);
/* Makes a pass of the sweep examine the changes after `time`. */
void history_table_request_sweep(struct history_table *table, uint64_t time);
/* Ends the running pass of the sweep, and begins the next one if there is any. */
void history_table_next_sweep(struct history_table *table);

/* The scopes that cover a key: `first` and its parents. For linked inodes and extended attributes
 * they are all scopes, from `first` to `last`. */
struct history_cover {
    const struct history_scope *first; /* NULL: the key is not kept */
    const struct history_scope *last;  /* NULL: follow the parents */
    struct span key;                   /* borrowed; empty if exclusions do not apply */
    const bool *is_member; /* with `last`: by distance from it, the scopes that count; NULL: all */
};

struct history_cover history_table_cover(const struct history_table *table, struct span key);

enum { HISTORY_SCOPES_MAX = HISTORY_RULES_MAX + HISTORY_SNAPSHOTS_MAX };

/* The same for the key of a HISTORY_RELEASE: the scopes in its bitmap, and those that contain the
 * key itself. The result points to `room`. */
struct history_cover history_table_cover_some(const struct history_table *table, struct span key,
                                              struct span scopes, bool room[HISTORY_SCOPES_MAX]);

static inline const struct history_scope *history_cover_next(const struct history_cover *cover,
                                                             const struct history_scope *scope)
{
    if (!cover->last) {
        return scope->parent;
    }
    while (scope++ != cover->last) {
        if (!cover->is_member || cover->is_member[cover->last - scope]) {
            return scope;
        }
    }
    return NULL;
}

/* The earliest time from which a rule has all changes of [from, to), or UINT64_MAX. */
uint64_t history_table_since(const struct history_table *table, struct span from, struct span to);
bool history_table_covers(const struct history_table *table, struct span from, struct span to,
                          uint64_t time);

/* Those two ignore exclusions. This is history_table_since for one key, with them. */
uint64_t history_table_key_since(const struct history_table *table, struct span key);
/* Whether a rule excludes the key at `time`, and nothing else can answer for it. */
bool history_table_excludes(const struct history_table *table, struct span key, uint64_t time);

/* Whether the rule's exclusions leave out the key's change at `time`. */
bool history_rule_skips(const struct history_cover *cover, const struct table_rule *rule,
                        uint64_t time);
/* `rule` may be NULL. */
bool history_rule_needs(const struct history_cover *cover, const struct table_rule *rule,
                        struct span position);
bool history_rules_need(const struct history_cover *cover, struct span position);
/* The rules need the value that the change replaced while the key has fewer than this many newer
 * old values. 0: they do not need it. UINT32_MAX: they do in any case. */
uint32_t history_rules_versions(const struct history_cover *cover, struct span position);
/* The greatest max_versions of the rules. */
uint32_t history_cover_versions_max(const struct history_cover *cover);
/* `began` is when the replaced version became current, and `time` is that of the change. */
bool history_snapshots_need(const struct history_cover *cover, uint64_t began, uint64_t time);
bool history_cover_has_snapshots(const struct history_cover *cover);
/* Add to the bytes of the rules, and of the snapshots, that need the change. */
void history_rules_charge(const struct history_cover *cover, struct span position, int64_t bytes);
void history_snapshots_charge(const struct history_cover *cover, uint64_t began, uint64_t time,
                              uint64_t bytes);
/* Takes them from the snapshots that have a time, when a release has purged the value. */
void history_snapshots_refund(const struct history_cover *cover, uint64_t began, uint64_t time,
                              uint64_t bytes);

#endif
