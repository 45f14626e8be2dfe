/* Undoes the latest allocations of an arena (mem.h), for work that may have to be repeated. */
#ifndef BASE_ARENA_MARK_H
#define BASE_ARENA_MARK_H

#include "base/mem.h"

struct arena_mark {
    struct arena_chunk *newest, *second; /* large allocations get chunks between these two */
    size_t newest_used, used_bytes;
};

struct arena_mark arena_mark(const struct arena *arena);
/* Frees all that was allocated since the mark. */
void arena_rewind(struct arena *arena, const struct arena_mark *mark);

#endif
