/* See compact_call.h. */
#include <stdio.h>

#include "client/client_private.h"
#include "client/compact_call.h"
#include "client/core_private.h"
#include "proto/client.pb-c.h"

struct waiting_report {
    bool is_done;
    int status;
    struct compaction_report *out;
};

static void answered(void *arg, int status, const struct frame *frame)
{
    struct waiting_report *waiting = arg;
    Cairn__V1__CompactResponse *response =
        status == 0
            ? cairn__v1__compact_response__unpack(NULL, frame->message.size, frame->message.data)
            : NULL;
    waiting->is_done = true;
    waiting->status = status == 0 && !response ? ERR_PROTOCOL : status;
    if (response) {
        *waiting->out = (struct compaction_report){ .is_active = response->is_active,
                                                    .status = response->status,
                                                    .boot_id = response->boot_id,
                                                    .ended = response->ended,
                                                    .copied_bytes = response->copied_bytes,
                                                    .used_bytes = response->used_bytes,
                                                    .before_bytes = response->before_bytes,
                                                    .file_bytes = response->file_bytes,
                                                    .replaced_bytes = response->replaced_bytes };
        snprintf(waiting->out->text, sizeof waiting->out->text, "%s", response->text);
        cairn__v1__compact_response__free_unpacked(response, NULL);
    }
}

int compaction_ask(struct cairn *cairn, const char *node, enum compaction_action action,
                   struct compaction_report *out)
{
    Cairn__V1__CompactRequest request = CAIRN__V1__COMPACT_REQUEST__INIT;
    struct waiting_report waiting = { .out = out };
    uint8_t packed[16];
    uint64_t id = 0;
    request.action = (Cairn__V1__CompactRequest__Action)action;
    struct span message = span_of(packed, cairn__v1__compact_request__pack(&request, packed));
    int status = core_ask_node(cairn->core, node, VERB_COMPACT, message, answered, &waiting,
                               sockets_now_us(), &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    return status ? status : waiting.status;
}
