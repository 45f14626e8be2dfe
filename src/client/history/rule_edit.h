/* Creates a history rule, or changes some of its options and keeps the others. The command line,
 * SQL, HTTP and gRPC set rules this way. Not part of the public interface, whose cairn_history_keep
 * sets a whole rule.
 *
 * An edit reads the rule, and stores the result on the condition that the rule is unchanged.
 * Otherwise it starts again, so two administrators never undo each other's edits. A coordinator of
 * 0.7.0 ignores the condition. The options are merged here, because it would drop the omitted
 * ones. */
#ifndef CLIENT_HISTORY_RULE_EDIT_H
#define CLIENT_HISTORY_RULE_EDIT_H

#include "client/cairn.h"

struct cairn_rule_limits {
    uint64_t keep_us;   /* 0: there is no rule */
    uint64_t max_bytes; /* 0: no limit */
    struct cairn_rule_filter filter;
};

struct cairn_rule_edit {
    /* Set by the caller, which zeroes the rest. All of it is borrowed until the edit has ended. */
    const void *prefix;
    size_t prefix_size;
    struct cairn_rule_limits given;       /* the new limits, and the exclusions to add */
    bool has_max_bytes, has_max_versions; /* false: that limit stays */
    const char *const *lifted;            /* the exclusions to remove */
    size_t lifted_count;
    bool is_forced;
    uint32_t timeout_ms; /* of each request; 0: the handle's */

    /* The rule as it was read, and as it was to be stored. Valid until cairn_rule_edit_fini. */
    struct cairn_rule_limits before, after;

    /* Private. */
    struct cairn *cairn;
    cairn_history_done done;
    void *arg;
    char claim[CAIRN_CLAIM_BYTES_MAX + 1]; /* the handle's when the edit began */
    struct cairn_history_report *rules;    /* `before` points into it */
    const char **exclusions;               /* of `after` */
    uint64_t request;                      /* the one that is under way */
    unsigned attempts;
};

/* Blocking. The report and the errors are those of cairn_history_keep. It also returns CAIRN_USAGE
 * if an exclusion to remove does not exist, and, without `is_forced`, if a new rule would keep keys
 * that another rule excludes. */
int cairn_rule_edit_call(struct cairn *cairn, struct cairn_rule_edit *edit,
                         struct cairn_history_report **out);
/* The event-driven form, like cairn_history_submit. */
int cairn_rule_edit_submit(struct cairn *cairn, struct cairn_rule_edit *edit,
                           cairn_history_done done, void *arg);
/* Call it when the edit has ended, whatever its result. It accepts one that has not begun. */
void cairn_rule_edit_fini(struct cairn_rule_edit *edit);

#endif
