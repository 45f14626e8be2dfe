/* Suggestions for "Did you mean …?": finds the known name most similar to what the user typed.
 *
 * The daemon uses this for unknown options, and the command line for its own suggestions. Call
 * nearest_to, then nearest_weigh for each known name, and read `name` from the struct. Nothing is
 * allocated, and the first of equally good names wins. */
#ifndef BASE_NEAREST_H
#define BASE_NEAREST_H

#include <stddef.h>

struct nearest {
    const char *typed;
    const char *name; /* the best match so far; NULL if no name is similar enough */
    size_t distance;
};

/* Starts a search. Each changed, missing or added letter counts as one edit. A match may need at
 * most strlen(typed) / 3 + 1 edits. */
struct nearest nearest_to(const char *typed);
/* Considers one more candidate. `name` is borrowed and must outlive the search. */
void nearest_weigh(struct nearest *nearest, const char *name);

#endif
