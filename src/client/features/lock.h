/* What the keys of locks (cairn.h) look like, for tools that carry keys elsewhere. */
#ifndef CLIENT_LOCK_H
#define CLIENT_LOCK_H

#include <stdbool.h>
#include <stddef.h>

/* Whether the value says who holds a lock. */
bool lock_is_value(const void *value, size_t size);

#endif
