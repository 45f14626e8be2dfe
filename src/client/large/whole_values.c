/* See whole_values.h. */
#include "client/large/whole_values.h"

#include <stdio.h>

#include "base/check.h"
#include "base/units.h"
#include "client/client_private.h"
#include "client/core_private.h"

void whole_values_limit(struct cairn *cairn, uint64_t bytes)
{
    cairn->core->held.bytes_max = bytes;
}

bool whole_values_allow(const struct core *core, uint64_t size)
{
    return core->held.value_bytes_max == 0 || size <= core->held.value_bytes_max;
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
             units_format_bytes(core->held.value_bytes_max, limit));
    core_set_error(core, ERR_VALUE_TOO_LARGE, core->trouble);
    return ERR_VALUE_TOO_LARGE;
}

uint8_t *whole_values_alloc(struct core *core, struct mem_gate *gate, size_t size)
{
    if (core->held.bytes_max > 0 && core->held.bytes > 0 &&
        core->held.bytes + size > core->held.bytes_max) {
        return NULL;
    }
    uint8_t *value = mem_try_alloc(gate, size + 1);
    core->held.bytes += value ? size : 0;
    return value;
}

void whole_values_release(struct core *core, size_t size)
{
    CHECK(core->held.bytes >= size);
    core->held.bytes -= size;
}
