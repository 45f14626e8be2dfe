/* Finds the most similar name by Levenshtein distance, which is cheap because names are short. See
 * nearest.h. */
#include "base/nearest.h"

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

enum { NAME_BYTES_MAX = 64, PREFIX_BYTES_MIN = 3 };

static size_t distance(const char *a, const char *b)
{
    size_t row[NAME_BYTES_MAX + 1];
    size_t size = strlen(b);
    if (size > NAME_BYTES_MAX) {
        return SIZE_MAX;
    }
    for (size_t i = 0; i <= size; i++) {
        row[i] = i;
    }
    for (size_t k = 1; *a; a++, k++) {
        size_t diagonal = row[0];
        row[0] = k;
        for (size_t i = 1; i <= size; i++) {
            size_t change = diagonal + (*a != b[i - 1]);
            size_t shift = 1 + (row[i] < row[i - 1] ? row[i] : row[i - 1]);
            diagonal = row[i];
            row[i] = change < shift ? change : shift;
        }
    }
    return row[size];
}

struct nearest nearest_to(const char *typed)
{
    return (struct nearest){ .typed = typed, .distance = strlen(typed) / 3 + 2 };
}

void nearest_weigh(struct nearest *nearest, const char *name)
{
    size_t size = strlen(nearest->typed);
    /* A prefix of a name counts as a close match. */
    bool is_prefix = size >= PREFIX_BYTES_MIN && strncmp(name, nearest->typed, size) == 0;
    size_t found = is_prefix ? 1 : distance(nearest->typed, name);
    if (found < nearest->distance) {
        nearest->name = name;
        nearest->distance = found;
    }
}
