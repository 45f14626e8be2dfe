/* How a client marks its connection for bulk data (client/transport/bulk.c): the program name in
 * its hello ends with BULK_SUFFIX. */
#ifndef WIRE_BULK_MARK_H
#define WIRE_BULK_MARK_H

#include <stdbool.h>
#include <string.h>

#define BULK_SUFFIX " (bulk)"

static inline bool bulk_is_marked(const char *program)
{
    size_t size = strlen(program), suffix_size = sizeof BULK_SUFFIX - 1;
    return size >= suffix_size && strcmp(program + size - suffix_size, BULK_SUFFIX) == 0;
}

#endif
