/* See generation_ask.h. */
#include "client/index/generation_ask.h"

#include "client/core_private.h"
#include "proto/client.pb-c.h"
#include "wire/frame.h"

static ProtobufCBinaryData bytes_of(struct span span)
{
    return (ProtobufCBinaryData){ span.size, (uint8_t *)(uintptr_t)span.data };
}

int generation_ask(struct core *core, const struct generation_question *question, core_asked done,
                   void *arg, uint64_t now_us, uint64_t *id)
{
    Cairn__V1__GenerationRequest request = CAIRN__V1__GENERATION_REQUEST__INIT;
    struct buf packed = { 0 };
    request.key = bytes_of(question->key);
    request.changes = core->heard_changes;
    request.raises = question->raises;
    request.prefix = bytes_of(question->prefix);
    request.hash = question->hash;
    request.is_unlocked = question->is_unlocked;
    size_t size = cairn__v1__generation_request__get_packed_size(&request);
    if (!buf_try_reserve(&packed, NULL, size + 1)) {
        return ERR_NO_MEMORY;
    }
    cairn__v1__generation_request__pack(&request, buf_extend(&packed, size));
    struct ask_control asked = { .verb = VERB_GENERATION,
                                 .message = buf_span(&packed),
                                 .timeout_ms = question->timeout_ms,
                                 .done = done,
                                 .state = span_of(&arg, sizeof(void *)) };
    int status = ask_control(core, &asked, now_us, id);
    buf_fini(&packed);
    return status;
}

int generation_read_answer(const struct frame *frame, struct cairn_generation *out)
{
    Cairn__V1__GenerationResponse *response =
        cairn__v1__generation_response__unpack(NULL, frame->message.size, frame->message.data);
    if (!response) {
        return ERR_PROTOCOL;
    }
    *out = (struct cairn_generation){ response->generation, response->hash, response->changes };
    cairn__v1__generation_response__free_unpacked(response, NULL);
    return 0;
}
