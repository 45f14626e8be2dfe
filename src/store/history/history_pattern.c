/* Checks and matches the patterns of exclusions; see history_pattern.h.
 *
 * Both levels of matching, bytes in a name and names in a path, return only to the last wildcard
 * after a mismatch. That is enough, because an earlier one could not match more than it can. */
#include "store/history/history_pattern.h"

/* --- Lists */

/* Moves the bytes before the first `separator` to *out, and drops that separator. */
static bool cut(struct span *rest, uint8_t separator, struct span *out)
{
    if (rest->size == 0) {
        return false;
    }
    const uint8_t *end = memchr(rest->data, separator, rest->size);
    *out = span_of(rest->data, end ? (size_t)(end - rest->data) : rest->size);
    size_t size = out->size + (end != NULL);
    *rest = span_of(rest->data + size, rest->size - size);
    return true;
}

bool history_patterns_next(struct span *list, struct span *out)
{
    return cut(list, '\0', out);
}

bool history_patterns_have(struct span list, struct span pattern)
{
    struct span next;
    while (history_patterns_next(&list, &next)) {
        if (span_equal(next, pattern)) {
            return true;
        }
    }
    return false;
}

bool history_patterns_exceed(struct span list, struct span other)
{
    struct span next;
    while (history_patterns_next(&list, &next)) {
        if (!history_patterns_have(other, next)) {
            return true;
        }
    }
    return false;
}

/* --- One name */

/* Reads the literal byte at *at. Returns -1 if the pattern ends first. */
static int read_literal(struct span name, size_t *at)
{
    *at += *at < name.size && name.data[*at] == '\\';
    return *at < name.size ? name.data[(*at)++] : -1;
}

/* Reads the element at *at, which is not `*`. Returns whether it matches the byte, or -1 if it is
 * malformed. */
static int match_element(struct span name, size_t *at, uint8_t byte)
{
    if (name.data[*at] == '?') {
        ++*at;
        return 1;
    }
    if (name.data[*at] != '[') {
        int literal = read_literal(name, at);
        return literal < 0 ? -1 : literal == byte;
    }
    ++*at;
    bool is_negated = *at < name.size && (name.data[*at] == '!' || name.data[*at] == '^');
    bool is_in_set = false;
    *at += is_negated;
    do { /* a `]` that comes first is a member */
        int low = read_literal(name, at), high = low;
        if (*at + 1 < name.size && name.data[*at] == '-' && name.data[*at + 1] != ']') {
            ++*at;
            high = read_literal(name, at);
        }
        if (low < 0 || high < 0 || *at == name.size || (low == '[' && name.data[*at] == ':')) {
            return -1;
        }
        is_in_set = is_in_set || (low <= byte && byte <= high);
    } while (name.data[*at] != ']');
    ++*at;
    return is_in_set != is_negated;
}

static bool match_name(struct span pattern, struct span name)
{
    size_t at = 0, name_at = 0, star_at = 0, star_name_at = 0; /* star_at: after the last `*` */
    while (name_at < name.size) {
        if (at < pattern.size && pattern.data[at] == '*') {
            star_at = ++at;
            star_name_at = name_at;
        } else if (at < pattern.size && match_element(pattern, &at, name.data[name_at]) == 1) {
            name_at++;
        } else if (star_at > 0) {
            at = star_at;
            name_at = ++star_name_at;
        } else {
            return false;
        }
    }
    while (at < pattern.size && pattern.data[at] == '*') {
        at++;
    }
    return at == pattern.size;
}

/* --- Paths */

static struct span without_root(struct span pattern)
{
    return pattern.data[0] == '/' ? span_of(pattern.data + 1, pattern.size - 1) : pattern;
}

bool history_pattern_matches(struct span pattern, struct span prefix, struct span key)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] != '/') {
        prefix.size--;
    }
    bool wants_directory = pattern.data[pattern.size - 1] == '/';
    bool has_star = !memchr(pattern.data, '/', pattern.size - 1); /* as if it began with one */
    struct span path = span_of(key.data + prefix.size, key.size - prefix.size), part, name;
    pattern = without_root(pattern);
    struct span star_pattern = pattern, star_path = path;
    while (cut(&pattern, '/', &part)) {
        if (pattern.size > 0 && span_equal(part, span_of_string("**"))) {
            has_star = true;
            star_pattern = pattern;
            star_path = path;
            continue;
        }
        if (!cut(&path, '/', &name)) {
            return false;
        }
        bool is_directory = path.data != name.data + name.size;
        if (match_name(part, name) && (is_directory || !wants_directory)) {
            continue;
        }
        if (!has_star || !cut(&star_path, '/', &name)) {
            return false;
        }
        pattern = star_pattern;
        path = star_path;
    }
    return true;
}

static const char *check_pattern(struct span pattern)
{
    if (pattern.size == 0 || pattern.size > HISTORY_PATTERN_BYTES_MAX) {
        return "a pattern must have 1 to 255 bytes";
    }
    if (pattern.data[0] == '!') {
        return "a pattern cannot be negated; write \\! for a name that begins with !";
    }
    struct span rest = without_root(pattern), name = { 0 };
    do {
        if (!cut(&rest, '/', &name) || name.size == 0 || span_equal(name, span_of_string(".")) ||
            span_equal(name, span_of_string(".."))) {
            return "a name in a pattern cannot be empty, . or ..; write /NAME for a name directly "
                   "below the prefix";
        }
        for (size_t at = 0; at < name.size;) {
            if (match_element(name, &at, 0) < 0) {
                return "it has a [ without ], a class such as [:digit:], or a name that ends in \\";
            }
        }
    } while (rest.size > 0);
    return NULL;
}

const char *history_patterns_check(struct span list, struct span *bad)
{
    static const char too_many[] = "a rule can have 32 patterns, with 2048 bytes in all";
    const uint8_t *begin = list.data;
    bool is_terminated = list.size == 0 || list.data[list.size - 1] == '\0';
    for (size_t count = 1; history_patterns_next(&list, bad); count++) {
        bool is_beyond = count > HISTORY_PATTERNS_MAX ||
                         (size_t)(list.data - begin) > HISTORY_PATTERNS_BYTES_MAX;
        const char *problem = !is_terminated                      ? "malformed list of patterns"
                              : is_beyond                         ? too_many
                              : history_patterns_have(list, *bad) ? "it is given twice"
                                                                  : check_pattern(*bad);
        if (problem) {
            return problem;
        }
    }
    return NULL;
}
