/* Recognizes the keys of locks (cairn.h), for tools that copy keys elsewhere. */
#ifndef CLIENT_LOCK_H
#define CLIENT_LOCK_H

#include <stdbool.h>
#include <stddef.h>

/* Returns whether the value is a list of lock holders. */
bool lock_is_value(const void *value, size_t size);

#endif
