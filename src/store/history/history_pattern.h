/* The patterns with which a rule excludes keys. They follow .gitignore, without negation:
 *
 *   - `*` matches any bytes of one name, `?` one byte, and `[a-z]` or `[!a-z]` one of a set. A
 *     backslash makes the next byte literal. The name `**` matches any number of names.
 *   - A pattern with a slash before its end is relative to the directory of the rule's prefix. Any
 *     other matches a name at any depth below that directory.
 *   - A pattern that ends in a slash matches only directories.
 *   - A match of a directory excludes its marker and all keys below it.
 *
 * A *list* is a span of patterns, each followed by a NUL. Replicas must agree on every match, so
 * the meaning of a pattern must never change. */
#ifndef STORE_HISTORY_PATTERN_H
#define STORE_HISTORY_PATTERN_H

#include "base/bytes.h"

enum {
    HISTORY_PATTERNS_MAX = 32, /* in a list */
    HISTORY_PATTERN_BYTES_MAX = 255,
    HISTORY_PATTERNS_BYTES_MAX = 2048,
};

/* Moves the list's first pattern to *out. Returns false at the end. */
bool history_patterns_next(struct span *list, struct span *out);
bool history_patterns_have(struct span list, struct span pattern);
/* Whether `list` has a pattern that `other` lacks. */
bool history_patterns_exceed(struct span list, struct span other);
/* Returns NULL if the list is valid. Otherwise it returns what is wrong, and sets *bad to the
 * pattern concerned. */
const char *history_patterns_check(struct span list, struct span *bad);

/* The key begins with the prefix, and the pattern is valid. It takes at most about
 * pattern.size * key.size steps. */
bool history_pattern_matches(struct span pattern, struct span prefix, struct span key);

#endif
