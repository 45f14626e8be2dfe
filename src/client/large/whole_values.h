/* Bounds the large values that a handle holds whole: while a get collects one, and while a scan or a
 * watch collects or shows one. A program that serves others needs that, because they choose how many
 * such calls run at once. The nodes also announce a limit on one such value (base/value_limits.h).
 * Not part of the public interface. */
#ifndef CLIENT_WHOLE_VALUES_H
#define CLIENT_WHOLE_VALUES_H

#include "base/bytes.h"
#include "base/mem.h"
#include "client/cairn.h"

struct core;

/* A call whose value would exceed `bytes` then fails with ERR_NO_MEMORY, unless the handle holds no
 * other. A new handle has no limit. */
void whole_values_limit(struct cairn *cairn, uint64_t bytes);

/* Whether a value of this size may be read whole. */
bool whole_values_allow(const struct core *core, uint64_t size);
/* Returns ERR_VALUE_TOO_LARGE for one that may not, and sets the handle's error text. */
int whole_values_refuse(struct core *core, struct span key, uint64_t size);

/* Returns memory for a value of this size and one more byte, or NULL. */
uint8_t *whole_values_alloc(struct core *core, struct mem_gate *gate, size_t size);
/* Ends the count of such a value. The caller frees its memory, or passes it on. */
void whole_values_release(struct core *core, size_t size);

#endif
