/* The values of COMMAND_HISTORY, from LEVEL_0_2 on. store_history_trim.c and history_table.h
 * explain what they do. The command has no key, session or attributes, and all its actions are
 * idempotent. A malformed value is applied with the status ERR_BAD_REQUEST and changes nothing.
 *
 * The value begins with the action in 1 byte. The other fields, with sizes in bytes:
 *   HISTORY_POLICY  generation 8, base 8, rule count 4, snapshot count 4, the rules sorted by
 *                   prefix, and the snapshots sorted by prefix and id
 *                   a rule: keep_us 8, max_bytes 8, size of the prefix 2, prefix
 *                   a snapshot: id 8, time 8, size of the prefix 2, prefix
 *   HISTORY_FILTERED_POLICY
 *                   the same, but each rule continues with max_versions 4, size of the
 *                   exclusions 2, exclusions
 *   all others      time 8, number 8, generation 8, bytes to the end */
#ifndef STORE_COMMAND_HISTORY_H
#define STORE_COMMAND_HISTORY_H

#include "base/bytes.h"
#include "base/limits.h"
#include "base/share/share.h"
#include "store/history/history_pattern.h"

enum {
    HISTORY_RULES_MAX = 256,
    HISTORY_SNAPSHOTS_MAX = SHARE_TOTAL_NAMED_SNAPSHOTS, /* 4,096 below LEVEL_0_3 */
    HISTORY_VERSIONS_MAX = 100, /* each change costs this many searches to enforce the limit */
    HISTORY_OFFER_CHUNKS = 64, /* one bit each in the result */
    HISTORY_STEP_HEAD_BYTES = 25,
    HISTORY_STEP_BYTES_MAX = HISTORY_STEP_HEAD_BYTES + 1280,
};

/* "Result" is struct store_result. One entry does a bounded amount of work, so trimming, sweeping
 * and purging may take many. */
enum history_action {
    /* Replaces the policy if the generation is greater. The result's version is the generation that
     * is in effect afterwards. */
    HISTORY_POLICY = 1,
    /* Gives up the oldest changes of the rule whose prefix is `bytes`: those up to the commit time
     * `time`, but no more once the rule has lost `number` bytes (0: no such limit). The result's
     * version is the number of bytes that the rule has lost. An unknown rule is ignored. Only
     * trimming by age has no `number`. */
    HISTORY_TRIM,
    /* Removes entries that a removed rule or snapshot has left, and purges the values that the
     * rules' filters leave out; see store_history_has_garbage. */
    HISTORY_SWEEP,
    /* Erases the values that the changes of the key `bytes` in (number, time] replaced, except those
     * that snapshots need. Begin with `number` 0, and continue with the result's time until that is
     * 0. The result's version counts the erased values. From LEVEL_0_4, the others are marked, and
     * HISTORY_SWEEP erases each when its last snapshot is gone. */
    HISTORY_PURGE,
    /* Says that the partition may have lost writes between `time` (0: its previous entry) and this
     * entry. It can never be read at those times. Several gaps merge into one that spans them.
     * It is ignored if `number` is not 0 and the partition's versions have reached it. */
    HISTORY_GAP,
    /* Offers the chunks whose keys are in `bytes` before they are freed (store_history_chunks.c).
     * `number` is 1 if they are offered to all partitions. Bit i of the result's version says that
     * this partition has adopted chunk i. With the status ERR_BUSY, offer them again later. */
    HISTORY_OFFER,
    /* From LEVEL_0_3. Purges the oldest values of linked inodes and extended attributes, except
     * those that snapshots need. `time`, `number` and the result are as for HISTORY_TRIM. */
    HISTORY_SHED,
    /* From LEVEL_0_3. HISTORY_POLICY for a policy in which some rule has a filter. */
    HISTORY_FILTERED_POLICY,
    /* From LEVEL_0_3. HISTORY_PURGE for a linked inode or an attribute list, as if the policy had
     * only the scopes whose names refer to it. `bytes` is a packed struct history_release. It needs
     * a generation. */
    HISTORY_RELEASE,
};

/* Keeps every change of the keys with a prefix. The store only remembers the two limits: it trims
 * when HISTORY_TRIM says so. Where rules overlap, a change stays as long as any of them keeps it. */
struct history_rule {
    struct span prefix;
    uint64_t keep_us, max_bytes;
    /* The *filter*, which the store enforces itself. */
    struct span exclusions; /* a list of patterns (history_pattern.h) */
    uint32_t max_versions;  /* of old values of one key; 0: no limit */
};

static inline bool history_rule_has_filter(const struct history_rule *rule)
{
    return rule->exclusions.size > 0 || rule->max_versions > 0;
}

/* Keeps the state of a prefix at one commit time. A snapshot is identified by its prefix and id,
 * and its time changes only once, from 0. Policies are applied fastest if later snapshots have
 * greater ids. */
struct history_snapshot {
    struct span prefix;
    uint64_t id;
    uint64_t time; /* 0: pending, which keeps every change since the snapshot was installed */
};

/* As a snapshot's time in a policy with a base: removes the snapshot. */
#define HISTORY_SNAPSHOT_REMOVED UINT64_MAX

struct history_policy {
    uint64_t generation; /* not 0 */
    /* If not 0, the entry is ignored unless this generation is in effect, and `snapshots` lists
     * only the snapshots that are added, changed or removed. `rules` always lists all. */
    uint64_t base;
    struct history_rule *rules;
    size_t rule_count;
    struct history_snapshot *snapshots;
    size_t snapshot_count;
};

/* Sorts the policy's arrays, and appends the value of HISTORY_POLICY or HISTORY_FILTERED_POLICY to
 * *out. Returns false if out of memory. `gate` may be NULL. */
bool history_policy_pack(struct history_policy *policy, struct mem_gate *gate, struct buf *out);

/* Any action but a policy. Fields that the action does not name are zero. */
struct history_step {
    enum history_action action;
    uint64_t time, number;
    struct span bytes;
    /* If not 0, the entry is ignored unless this generation is in effect. A trim must not follow a
     * policy that has raised the limit which it enforces. */
    uint64_t generation;
};

/* A *scope* is a prefix of the policy's rules and snapshots. Scopes are numbered in the order of
 * their prefixes, and scope i is bit i % 8 of byte i / 8 of a bitmap. */
enum { HISTORY_SCOPES_BYTES_MAX = (HISTORY_RULES_MAX + HISTORY_SNAPSHOTS_MAX) / 8 + 1 };

/* Packed: spares_rules 1, size of the key 1, key, scopes. */
struct history_release {
    struct span key, scopes;
    bool spares_rules; /* it leaves the values that the rules of those scopes need */
};

/* The result points into `room`. */
struct span history_release_pack(const struct history_release *release,
                                 uint8_t room[HISTORY_STEP_BYTES_MAX]);
/* Returns false if it is malformed. */
bool history_release_unpack(struct span packed, struct history_release *out);

/* Returns the command's value, which is written to `room`. */
struct span history_step_pack(const struct history_step *step,
                              uint8_t room[HISTORY_STEP_BYTES_MAX]);
/* Returns false if the value is malformed or a policy. out->bytes points into the value. */
bool history_step_unpack(struct span value, struct history_step *out);

#endif
