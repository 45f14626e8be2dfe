/* cairn_check_writer of cairn.h: asks any node when a mount last reported that it writes a file
 * (request/mounts/verb_mounts.c). */
#include "base/check.h"
#include "client/client_private.h"
#include "client/core_private.h"
#include "wire/mount_record.h"

_Static_assert((int)CAIRN_WRITER_SILENT_MS == (int)MOUNT_SILENT_MS, "one meaning of silence");

struct writer_check {
    cairn_done done;
    void *arg;
};

static void on_answer(void *arg, int status, const struct frame *frame)
{
    const struct writer_check *check = arg;
    Cairn__V1__MountsResponse *response =
        frame ? cairn__v1__mounts_response__unpack(NULL, frame->message.size, frame->message.data)
              : NULL;
    struct cairn_result result = { .status = frame && !response ? ERR_PROTOCOL : status,
                                   .staleness_ms = response ? response->silence_ms : 0 };
    cairn__v1__mounts_response__free_unpacked(response, NULL);
    check->done(check->arg, &result);
}

int cairn_submit_check_writer(struct cairn *cairn, uint64_t file_id, cairn_done done, void *arg,
                              uint64_t *id)
{
    if (file_id == 0) {
        core_set_error(cairn->core, ERR_USAGE, "a file id is never 0; get it with cairn_file_id");
        return ERR_USAGE;
    }
    struct writer_check check = { .done = done, .arg = arg };
    Cairn__V1__MountsRequest request = CAIRN__V1__MOUNTS_REQUEST__INIT;
    uint8_t packed[16];
    request.writer_of = file_id;
    CHECK(message_size(&request.base) <= sizeof packed);
    struct ask_control ask = { .verb = VERB_MOUNTS,
                               .message = span_of(packed, message_pack(&request.base, packed)),
                               .done = on_answer,
                               .state = span_of(&check, sizeof check) };
    sockets_touch(cairn->sockets);
    return ask_control(cairn->core, &ask, sockets_now_us(), id);
}

int cairn_check_writer(struct cairn *cairn, uint64_t file_id, uint64_t *silence_ms)
{
    struct cairn_result result = { 0 };
    struct client_waiting waiting = { .results = &result };
    uint64_t id;
    int status = cairn_submit_check_writer(cairn, file_id, client_done_one, &waiting, &id);
    status = status ? status : client_wait_for(cairn, &waiting.is_done, id);
    if (status != 0 || result.status != 0) {
        return status ? status : result.status;
    }
    *silence_ms = result.staleness_ms;
    return 0;
}
