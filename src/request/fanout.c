/* The fan-out to all primaries; see fanout.h. Other nodes get a forward. This node gets an ordinary
 * request from an origin inside the struct fanout, so a verb treats all senders alike. */
#include "request/fanout.h"

#include "base/check.h"

static void report(struct fanout *fanout, const struct frame *frame)
{
    CHECK(fanout->request && fanout->awaited_count > 0); /* O1 */
    fanout->awaited_count--;
    if (fanout->heard) {
        fanout->heard(fanout, frame);
    }
}

static void report_loss(struct fanout *fanout)
{
    fanout->lost_count++;
    report(fanout, NULL);
}

const void *fanout_unpack(const struct fanout *fanout, const struct frame *frame,
                          const ProtobufCMessageDescriptor *descriptor)
{
    return frame && frame->status == 0
               ? message_unpack(descriptor, &fanout->request->allocator, frame->message)
               : NULL;
}

/* --- Other nodes */

void fanout_answered(struct forward *forward, const struct frame *frame)
{
    report(forward->fanout, frame);
}

void fanout_lost(struct forward *forward)
{
    report_loss(forward->fanout);
}

static void ask_peer(struct fanout *fanout, const struct fanout_plan *plan, struct peer_link *link)
{
    struct conn_piece piece = { plan->payload, NULL };
    struct forward *forward = link->peer.conn
                                  ? request_forward(fanout->request, link, plan->group, plan->verb,
                                                    plan->message, &piece, plan->payload.size > 0)
                                  : NULL;
    if (!forward) {
        fanout->lost_count++;
        return;
    }
    forward->fanout = fanout;
    fanout->awaited_count++;
    if (plan->is_timed) {
        round_trip_begin(&link->round_trip, forward->id, env_now_us(fanout->request->host->env));
    }
}

/* --- This node */

static void self_respond(struct request_origin *origin, const struct frame *frame,
                         const struct conn_piece *pieces, size_t count)
{
    report(container_of(origin, struct fanout, self), frame);
}

static size_t self_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void self_abandon(struct request_origin *origin)
{
    report_loss(container_of(origin, struct fanout, self));
}

static void ask_self(struct fanout *fanout, const struct fanout_plan *plan)
{
    size_t size = message_size(plan->message);
    uint8_t *packed = request_try_alloc(fanout->request, size + 1);
    if (!packed) {
        report_loss(fanout);
        return;
    }
    message_pack(plan->message, packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = plan->verb,
                           .hops = 1,
                           .deadline_ms = plan->deadline_ms,
                           .message = span_of(packed, size),
                           .payload = plan->payload };
    request_start(request_owner(fanout->request), &fanout->self, &frame);
}

/* --- Sending and stopping */

static bool is_asked(const struct fanout_plan *plan, uint64_t node_id)
{
    for (size_t i = 0; plan->nodes && i < plan->node_count; i++) {
        if (plan->nodes[i] == node_id) {
            return true;
        }
    }
    return !plan->nodes;
}

void fanout_send(struct fanout *fanout, struct request *request, const struct fanout_plan *plan)
{
    const struct peer_links *links = request->host->links;
    fanout_stop(fanout);
    /* This node counts even if it is not asked, so that `heard` is always called. */
    *fanout = (struct fanout){ .awaited_count = 1, .heard = plan->heard, .request = request };
    request_origin_init(&fanout->self, self_respond, self_room, self_abandon);
    fanout->self.is_node = true;
    for (size_t i = 0; i < links->count; i++) {
        if (is_asked(plan, links->items[i]->node_id)) {
            ask_peer(fanout, plan, links->items[i]);
        }
    }
    if (is_asked(plan, request->host->node_id)) {
        ask_self(fanout, plan); /* O2 */
    } else {
        report(fanout, NULL);
    }
}

void fanout_stop(struct fanout *fanout)
{
    if (!fanout->request) {
        return;
    }
    LIST_FOR_SAFE(link, &fanout->request->forwards)
    {
        struct forward *forward = container_of(link, struct forward, link_in_request);
        if (forward->fanout == fanout) {
            list_remove(link);
            forward->request = NULL;
        }
    }
    request_origin_gone(&fanout->self);
    fanout->request = NULL;
}

void fanout_notify(struct request *request, const struct fanout_plan *plan)
{
    struct fanout fanout = { 0 };
    CHECK(!plan->heard);
    fanout_send(&fanout, request, plan);
    fanout_stop(&fanout);
}

/* --- Coverage */

bool coverage_init(struct coverage *coverage, struct request *request, uint32_t only_group)
{
    const struct groups *groups = request->host->groups;
    bool *is_missing = request_try_alloc(request, groups->count * sizeof *is_missing);
    size_t missing_count = 0;
    if (!is_missing) {
        return false;
    }
    for (size_t i = 1; i < groups->topology->partition_count; i++) {
        uint32_t group = groups->topology->partitions[i].group;
        if (group >= groups->count) {
            return false;
        }
        is_missing[group] = only_group == 0 || group == only_group;
        missing_count += is_missing[group];
    }
    *coverage = (struct coverage){ is_missing, groups->count, missing_count };
    return true;
}

bool coverage_add(struct coverage *coverage, const uint32_t *groups, size_t count)
{
    size_t added = 0;
    for (size_t i = 0; i < count; i++) {
        if (groups[i] < coverage->group_count && coverage->is_missing[groups[i]]) {
            coverage->is_missing[groups[i]] = false;
            added++;
        }
    }
    coverage->missing_count -= added;
    return added == count;
}

uint32_t coverage_find_missing(const struct coverage *coverage)
{
    for (size_t i = coverage->group_count; i-- > 0;) {
        if (coverage->is_missing[i]) {
            return (uint32_t)i;
        }
    }
    return 0;
}
