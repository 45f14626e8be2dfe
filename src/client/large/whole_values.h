/* Bounds the large values that a handle holds whole: while a get collects one, and while a scan
 * collects or shows one. A program that serves others needs that, because they choose how many
 * such calls run at once. The nodes also announce a limit on one such value (base/value_limits.h).
 * Not part of the public interface. */
#ifndef CLIENT_WHOLE_VALUES_H
#define CLIENT_WHOLE_VALUES_H

#include "base/bytes.h"
#include "base/mem.h"
#include "client/cairn.h"

struct core;

/* The memory that several handles of one thread share. */
struct whole_values_pool {
    uint64_t bytes, bytes_max;
};

/* Makes the handle use the pool, which must outlive it. A value that is larger than the pool is then
 * refused. A call fails with ERR_NO_MEMORY if the pool is full, or if the handle holds other values
 * and would exceed half of the pool. A new handle has no limit. */
void whole_values_limit(struct cairn *cairn, struct whole_values_pool *pool);

/* Whether a value of this size may be read whole. */
bool whole_values_allow(const struct core *core, uint64_t size);
/* Returns ERR_VALUE_TOO_LARGE for one that may not, and sets the handle's error text. */
int whole_values_refuse(struct core *core, struct span key, uint64_t size);

/* Returns memory for a value of this size and one more byte, or NULL. */
uint8_t *whole_values_alloc(struct core *core, struct mem_gate *gate, size_t size);
/* Ends the count of such a value. The caller frees its memory, or passes it on. */
void whole_values_release(struct core *core, size_t size);

#endif
