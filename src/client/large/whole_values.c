/* See whole_values.h. */
#include "client/large/whole_values.h"

#include <stdio.h>

#include "base/check.h"
#include "base/units.h"
#include "client/client_private.h"
#include "client/core_private.h"

void whole_values_limit(struct cairn *cairn, struct whole_values_pool *pool)
{
    CHECK(cairn->core->held.bytes == 0);
    cairn->core->held.pool = pool;
}

static uint64_t value_bytes_max(const struct core *core)
{
    uint64_t announced = core->held.value_bytes_max ? core->held.value_bytes_max : UINT64_MAX;
    const struct whole_values_pool *pool = core->held.pool;
    return pool && pool->bytes_max < announced ? pool->bytes_max : announced;
}

bool whole_values_allow(const struct core *core, uint64_t size)
{
    return size <= value_bytes_max(core);
}

int whole_values_refuse(struct core *core, struct span key, uint64_t size)
{
    char name[80] = "", found[UNITS_TEXT_BYTES], limit[UNITS_TEXT_BYTES];
    for (size_t i = 0; i < key.size && i + 1 < sizeof name; i++) {
        name[i] = (char)(key.data[i] >= ' ' && key.data[i] <= '~' ? key.data[i] : '?');
    }
    snprintf(core->trouble, sizeof core->trouble,
             "%s%s has %s, but at most %s can be read whole; use a mount, plain `cairn get` or "
             "GET /v1/kv/KEY",
             name, key.size < sizeof name ? "" : "...", units_format_bytes(size, found),
             units_format_bytes(value_bytes_max(core), limit));
    core_set_error(core, ERR_VALUE_TOO_LARGE, core->trouble);
    return ERR_VALUE_TOO_LARGE;
}

/* `bytes` may be negative, by unsigned wraparound. */
static void count(struct core *core, uint64_t bytes)
{
    core->held.bytes += bytes;
    if (core->held.pool) {
        core->held.pool->bytes += bytes;
    }
}

uint8_t *whole_values_alloc(struct core *core, struct mem_gate *gate, size_t size)
{
    const struct whole_values_pool *pool = core->held.pool;
    if (pool && (pool->bytes + size > pool->bytes_max ||
                 (core->held.bytes > 0 && core->held.bytes + size > pool->bytes_max / 2))) {
        return NULL;
    }
    uint8_t *value = mem_try_alloc(gate, size + 1);
    count(core, value ? size : 0);
    return value;
}

void whole_values_release(struct core *core, size_t size)
{
    CHECK(core->held.bytes >= size);
    count(core, -(uint64_t)size);
}
