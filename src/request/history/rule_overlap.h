/* Finds the keys that a new history rule would keep although another rule excludes them.
 *
 * A version stays if any rule keeps it. So a rule for all keys would begin to keep the secrets that
 * the rule for app/ excludes. Whether the administrator wants that is unknown: copying the
 * exclusion could lose history, and ignoring it could leak a secret. The coordinator therefore
 * refuses the rule, and names the pattern to add.
 *
 * The check compares the texts of patterns, after it has rewritten them for the new rule's
 * directory. It does not notice that one pattern includes another, as "*" includes "*.key". */
#ifndef REQUEST_HISTORY_RULE_OVERLAP_H
#define REQUEST_HISTORY_RULE_OVERLAP_H

#include "base/bytes.h"
#include "base/limits.h"
#include "store/history/history_pattern.h"

struct overlap_rule {
    struct span prefix;
    struct span exclusions; /* a valid list of patterns */
};

struct rule_overlap {
    struct span excluded; /* a pattern of the old rule; borrowed */
    /* A pattern for the same keys in the new rule. It has room for an escaped prefix. */
    char missing[2 * LIMIT_KEY_BYTES + HISTORY_PATTERN_BYTES_MAX + sizeof "/**/"];
};

/* Returns whether `added` lacks an exclusion of `old`, and then sets *out. A rule that lies wholly
 * in an excluded directory lacks none, because it can have no other purpose than to keep that. */
bool rule_overlap_find(struct overlap_rule old, struct overlap_rule added,
                       struct rule_overlap *out);

#endif
