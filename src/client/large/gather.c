/* Completes a get of a large value. The node returns only the reference, so this file reads all
 * chunks through a content (content.h) and then finishes the operation with the whole value.
 *
 * Meanwhile the operation is in no link's queue and has no timer. Each chunk read has its own
 * timeout.
 *
 * transport/exchange.c calls gather_begin when the reference arrives; false means that the read
 * could not start, and the get fails with ERR_NO_MEMORY. If a chunk cannot be read, the get fails
 * with that error and returns no partial value. On success the result takes over the value's
 * buffer. The operation owns everything else, and call.c frees it with gather_abandon. */
#include <stdlib.h>

#include "base/reference.h"
#include "client/large/content.h"
#include "client/large/whole_values.h"
#include "client/core_private.h"

struct gathering {
    struct core *core;
    struct operation *operation;
    struct core_content *content;
    uint8_t *value;
    uint64_t size, filled;
};

static void go_on(void *arg)
{
    struct gathering *gathering = arg;
    struct core *core = gathering->core;
    struct operation *operation = gathering->operation;
    int64_t got = 1;
    while (got > 0) {
        got = core_content_read(gathering->content, gathering->filled,
                                gathering->value + gathering->filled,
                                (size_t)(gathering->size - gathering->filled));
        gathering->filled += got > 0 ? (uint64_t)got : 0;
    }
    if (got == ERR_BUSY) {
        core_content_fetch(gathering->content, go_on, gathering);
        return;
    }
    if (got == 0) {
        struct cairn_result *result =
            &operation->call->results[operation - operation->call->operations];
        result->value = gathering->value;
        result->value_size = (size_t)gathering->size;
        gathering->value = NULL;
        whole_values_release(core, result->value_size);
    }
    operation_finish(core, operation, (int)got); /* also frees `gathering` */
}

bool gather_begin(struct core *core, struct operation *operation, struct span reference)
{
    uint64_t size = reference_size(reference);
    if (!whole_values_allow(core, size)) {
        operation_finish(core, operation, whole_values_refuse(core, operation->key, size));
        return true;
    }
    struct gathering *gathering = MEM_TRY_NEW(core->gate, struct gathering);
    if (!gathering ||
        core_content_open(core, span_of(NULL, 0), reference, true, &gathering->content) != 0) {
        mem_free(gathering);
        return false;
    }
    gathering->core = core;
    gathering->operation = operation;
    gathering->size = core_content_size(gathering->content);
    gathering->value = whole_values_alloc(core, core->gate, (size_t)gathering->size);
    operation->gathering = gathering;
    if (!gathering->value) {
        gather_abandon(operation);
        return false;
    }
    list_remove(&operation->node); /* another attempt may have been queued */
    operation->state = OPERATION_SENT;
    timer_clear(core, &operation->timer);
    while (operation->flight_count) {
        operation_unhook(operation, operation->flights[0].flight);
    }
    go_on(gathering);
    return true;
}

void gather_abandon(struct operation *operation)
{
    struct gathering *gathering = operation->gathering;
    if (gathering) {
        operation->gathering = NULL;
        core_content_close(gathering->content);
        whole_values_release(gathering->core, gathering->value ? (size_t)gathering->size : 0);
        mem_free(gathering->value);
        mem_free(gathering);
    }
}
