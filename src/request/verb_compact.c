/* The verb compact: starts or cancels the compaction of this node's store, or reports on it. It is
 * for administrators, is never forwarded, and is answered at once. node/compaction.c does the
 * work, and the client is client/compact_call.h. */
#include "request/audit.h"
#include "request/request_private.h"

static void compact_start(struct request *request, const struct frame *frame)
{
    const struct request_host *host = request->host;
    const Cairn__V1__CompactRequest *asked = message_unpack(&cairn__v1__compact_request__descriptor,
                                                            &request->allocator, frame->message);
    if (!asked || (unsigned)asked->action > CAIRN__V1__COMPACT_REQUEST__ACTION__CANCEL) {
        request_fail_unpack(request);
        return;
    }
    if (!request_is_by_admin(request)) {
        request_fail(request, request_deny(request, "compact", span_of(NULL, 0)),
                     "only an administrator may compact a store");
        return;
    }
    if (asked->action != CAIRN__V1__COMPACT_REQUEST__ACTION__REPORT) {
        request_audit(request,
                      asked->action == CAIRN__V1__COMPACT_REQUEST__ACTION__START ? "compact"
                                                                                 : "compact_cancel",
                      "%s", "");
    }
    Cairn__V1__CompactResponse response = CAIRN__V1__COMPACT_RESPONSE__INIT;
    host->compact(host->ctx, asked->action, &response);
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

const struct request_verb verb_compact = { .start = compact_start };
