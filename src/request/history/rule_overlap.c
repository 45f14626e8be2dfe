/* See rule_overlap.h. store/history/history_pattern.h describes the patterns. */
#include "request/history/rule_overlap.h"

#include "base/check.h"

static struct span directory_of(struct span prefix)
{
    while (prefix.size > 0 && prefix.data[prefix.size - 1] != '/') {
        prefix.size--;
    }
    return prefix;
}

static struct span tail(struct span text, size_t at)
{
    return at == 0 ? text : span_of(text.data + at, text.size - at); /* data may be NULL */
}

/* Returns the size of the first name, with its slash. */
static size_t first_name_size(struct span path)
{
    const uint8_t *slash = memchr(path.data, '/', path.size);
    return slash ? (size_t)(slash + 1 - path.data) : path.size;
}

static bool matches_at_any_depth(struct span pattern)
{
    return first_name_size(pattern) == pattern.size;
}

static struct span without_root(struct span pattern)
{
    return tail(pattern, pattern.data[0] == '/');
}

/* Writes the pattern that matches `rest` directly below the literal `path`, or at any depth there. */
static void write_missing(struct span path, bool is_any_depth, struct span rest,
                          struct rule_overlap *out)
{
    char *at = out->missing;
    CHECK(path.size <= LIMIT_KEY_BYTES && rest.size <= HISTORY_PATTERN_BYTES_MAX);
    *at++ = '/';
    for (size_t i = 0; i < path.size; i++) {
        if (path.data[i] != '\0' && strchr("*?[\\", path.data[i])) {
            *at++ = '\\';
        }
        *at++ = (char)(path.data[i] != '\0' ? path.data[i] : '?');
    }
    if (is_any_depth) {
        at = stpcpy(at, "**/");
    }
    memcpy(at, rest.data, rest.size);
    at[rest.size] = '\0';
}

static bool lacks_missing(struct span exclusions, const struct rule_overlap *overlap)
{
    struct span missing = span_of_string(overlap->missing), relative = without_root(missing);
    /* With another slash in it, a pattern means the same without its first one. */
    return !history_patterns_have(exclusions, missing) &&
           (matches_at_any_depth(relative) || !history_patterns_have(exclusions, relative));
}

/* Whether these names of a pattern, each with its slash, match exactly the directory `path`. The
 * matcher also accepts the directory's parents, so both get a last name that ends the match. */
static bool matches_exactly(struct span names, struct span path)
{
    uint8_t pattern[HISTORY_PATTERN_BYTES_MAX + 2] = "/", key[LIMIT_KEY_BYTES + 1];
    CHECK(names.size <= HISTORY_PATTERN_BYTES_MAX && path.size <= LIMIT_KEY_BYTES);
    memcpy(pattern + 1, names.data, names.size);
    memcpy(key, path.data, path.size);
    pattern[1 + names.size] = key[path.size] = '\1';
    return history_pattern_matches(span_of(pattern, names.size + 2), span_of_string(""),
                                   span_of(key, path.size + 1));
}

/* For a new rule whose directory is `path` below the old one's. It needs each end of the pattern
 * whose beginning matches that path, and with "**" there can be several. */
static bool lacks_end(struct span pattern, struct span path, struct span exclusions,
                      struct rule_overlap *out)
{
    const struct span any_names = span_of_string("**/");
    size_t at = 0;
    for (size_t next; (next = at + first_name_size(tail(pattern, at))) < pattern.size; at = next) {
        if (!matches_exactly(span_of(pattern.data, next), path)) {
            continue;
        }
        struct span end = tail(pattern, next);
        bool is_any_depth = span_has_prefix(tail(pattern, at), any_names);
        if (!is_any_depth && span_has_prefix(end, any_names) && end.size > any_names.size) {
            continue; /* the next round has the same end */
        }
        if (is_any_depth && matches_at_any_depth(end) && history_patterns_have(exclusions, end)) {
            continue;
        }
        write_missing(span_of_string(""), is_any_depth, end, out);
        if (lacks_missing(exclusions, out)) {
            return true;
        }
    }
    return false;
}

static bool lacks_pattern(struct span old_directory, struct span pattern, struct overlap_rule added,
                          struct rule_overlap *out)
{
    struct span directory = directory_of(added.prefix);
    bool is_any_depth = matches_at_any_depth(pattern);
    if (is_any_depth && history_patterns_have(added.exclusions, pattern)) {
        return false;
    }
    if (is_any_depth && directory.size >= old_directory.size) {
        memcpy(out->missing, pattern.data, pattern.size);
        out->missing[pattern.size] = '\0';
        return true;
    }
    if (directory.size > old_directory.size) {
        return lacks_end(without_root(pattern), tail(directory, old_directory.size),
                         added.exclusions, out);
    }
    write_missing(tail(old_directory, directory.size), is_any_depth, without_root(pattern), out);
    return lacks_missing(added.exclusions, out);
}

static bool excludes_whole(struct overlap_rule old, struct span directory)
{
    struct span pattern;
    while (span_has_prefix(directory, old.prefix) &&
           history_patterns_next(&old.exclusions, &pattern)) {
        if (history_pattern_matches(pattern, old.prefix, directory)) {
            return true;
        }
    }
    return false;
}

bool rule_overlap_find(struct overlap_rule old, struct overlap_rule added, struct rule_overlap *out)
{
    bool overlaps =
        span_has_prefix(added.prefix, old.prefix) || span_has_prefix(old.prefix, added.prefix);
    if (!overlaps || excludes_whole(old, directory_of(added.prefix))) {
        return false;
    }
    while (history_patterns_next(&old.exclusions, &out->excluded)) {
        if (lacks_pattern(directory_of(old.prefix), out->excluded, added, out)) {
            return true;
        }
    }
    return false;
}
