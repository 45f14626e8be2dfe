/* Performs one step of history in all partitions; see struct broadcast. This file adds a timeout to
 * the fan-out (fanout.h), and collects the answers. The broadcast ends when all partitions are
 * covered, when all nodes have answered, or at its timeout.
 *
 * The forwards belong to a request of the node itself. When the broadcast ends or is stopped, it
 * only detaches that request. The next sweep frees it, because a sweep does not allow one request
 * to free another. */
#include "request/history/verb_history_private.h"

enum { DEADLINE_LEAST_MS = 1000 };

static void detach(struct broadcast *broadcast)
{
    fanout_stop(&broadcast->fanout);
    if (broadcast->request) {
        broadcast->request->broadcast = NULL;
        broadcast->request->deadline_us = env_now_us(broadcast->env);
        broadcast->request = NULL;
    }
}

static void timer_fired(struct env_timer *timer)
{
    struct broadcast *broadcast = container_of(timer, struct broadcast, timer);
    detach(broadcast);
    broadcast->missing = coverage_find_missing(&broadcast->coverage);
    broadcast->done(broadcast);
}

static void heard(struct fanout *fanout, const struct frame *frame)
{
    struct broadcast *broadcast = container_of(fanout, struct broadcast, fanout);
    const StepResponse *answer =
        fanout_unpack(fanout, frame, &cairn__v1__history_step_response__descriptor);
    if (answer && answer->n_groups > 0 && broadcast->answer_count < LIMIT_NODES) {
        broadcast->answers[broadcast->answer_count++] = answer;
        broadcast->time = answer->time > broadcast->time ? answer->time : broadcast->time;
        coverage_add(&broadcast->coverage, answer->groups, answer->n_groups);
    }
    broadcast->is_complete = broadcast->coverage.missing_count == 0;
    if (broadcast->is_complete || fanout->awaited_count == 0) {
        fanout_stop(fanout);
        env_timer_start(broadcast->env, &broadcast->timer, 0);
    }
}

static void broadcast_expire(struct request *request)
{
    if (!request->broadcast) {
        request_answer(request, 0, 0, NULL, NULL, 0);
    }
}

static void broadcast_drop(struct request *request)
{
    if (request->broadcast) { /* the node is closing */
        broadcast_stop(request->broadcast);
    }
}

static const struct request_verb verb_broadcast = {
    .answered = fanout_answered,
    .lost = fanout_lost,
    .expire = broadcast_expire,
    .drop = broadcast_drop,
};

void broadcast_stop(struct broadcast *broadcast)
{
    if (!broadcast->env) {
        return;
    }
    env_timer_stop(broadcast->env, &broadcast->timer);
    detach(broadcast);
    *broadcast = (struct broadcast){ .done = broadcast->done, .timer = broadcast->timer };
}

void broadcast_begin(struct broadcast *broadcast, struct requests *requests,
                     const struct broadcast_plan *plan)
{
    const struct request_host *host = &requests->host;
    uint32_t deadline_ms = (uint32_t)(plan->timeout_us / 1000);
    deadline_ms = deadline_ms > DEADLINE_LEAST_MS ? deadline_ms : DEADLINE_LEAST_MS;
    broadcast_stop(broadcast);
    broadcast->env = host->env;
    broadcast->timer.fire = timer_fired;
    env_timer_start(host->env, &broadcast->timer, plan->timeout_us);
    broadcast->request = request_begin_own(requests, &verb_broadcast, deadline_ms);
    if (!broadcast->request) {
        return;
    }
    broadcast->request->broadcast = broadcast;
    size_t size = plan->catalog ? protobuf_c_message_get_packed_size(&plan->catalog->base) : 0;
    uint8_t *packed = request_try_alloc(broadcast->request, size + 1);
    if (!packed || !coverage_init(&broadcast->coverage, broadcast->request, plan->only_group)) {
        return;
    }
    if (plan->catalog) {
        protobuf_c_message_pack(&plan->catalog->base, packed);
    }
    struct fanout_plan step = {
        .verb = VERB_HISTORY_STEP,
        .message = &plan->message->base,
        .payload = span_of(packed, size),
        .deadline_ms = deadline_ms,
        .is_timed = plan->message->step == HISTORY_STEP(PAUSE),
        .nodes = plan->nodes,
        .node_count = plan->node_count,
        .heard = heard,
    };
    fanout_send(&broadcast->fanout, broadcast->request, &step);
}
