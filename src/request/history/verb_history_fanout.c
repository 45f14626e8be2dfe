/* Sends one step to all nodes and collects the answers; see struct survey.
 *
 * Each node performs the step in the partitions whose primary it has, and answers with their
 * groups. The survey ends when all partitions are covered, when all nodes have answered, or at its
 * timeout. So a dead node that has no primaries does not delay it.
 *
 * The forwards belong to a request of the node itself. survey_stop only detaches that request, and
 * the next sweep frees it, because a sweep does not allow one request to free another. */
#include "base/check.h"
#include "request/history/verb_history_private.h"

enum { DEADLINE_LEAST_MS = 1000 };

static void survey_end(struct survey *survey)
{
    survey->is_open = false;
    survey->is_complete = survey->is_wanted && survey->wanted_count == 0;
    for (uint32_t i = 0; survey->is_wanted && i < survey->group_count; i++) {
        survey->missing = survey->is_wanted[i] ? i : survey->missing;
    }
}

static void timer_fired(struct env_timer *timer)
{
    struct survey *survey = container_of(timer, struct survey, timer);
    if (survey->is_open) {
        survey_end(survey);
    }
    survey->done(survey);
}

static void take_answer(struct survey *survey, const StepResponse *answer)
{
    survey->answers[survey->answer_count++] = answer;
    survey->time = answer->time > survey->time ? answer->time : survey->time;
    for (size_t i = 0; i < answer->n_groups; i++) {
        uint32_t group = answer->groups[i];
        if (group < survey->group_count && survey->is_wanted[group]) {
            survey->is_wanted[group] = false;
            survey->wanted_count--;
        }
    }
}

/* `frame` is NULL if no answer will come. */
static void hear(struct survey *survey, const struct frame *frame)
{
    if (!survey || !survey->is_open) {
        return;
    }
    const StepResponse *answer = frame && frame->status == 0
                                     ? message_unpack(&cairn__v1__history_step_response__descriptor,
                                                      &survey->request->allocator, frame->message)
                                     : NULL;
    if (answer && answer->n_groups > 0 && survey->answer_count < LIMIT_NODES) {
        take_answer(survey, answer);
    }
    CHECK(survey->awaited_count > 0);
    if (--survey->awaited_count == 0 || survey->wanted_count == 0) {
        survey_end(survey);
        env_timer_start(survey->env, &survey->timer, 0);
    }
}

static void survey_answered(struct forward *forward, const struct frame *frame)
{
    hear(forward->request->survey, frame);
}

static void survey_lost(struct forward *forward)
{
    hear(forward->request->survey, NULL);
}

static void survey_expire(struct request *request)
{
    if (!request->survey) {
        request_answer(request, 0, 0, NULL, NULL, 0);
    }
}

static void survey_drop(struct request *request)
{
    if (request->survey) { /* the node is closing */
        survey_stop(request->survey);
    }
}

static const struct request_verb verb_survey = {
    .answered = survey_answered,
    .lost = survey_lost,
    .expire = survey_expire,
    .drop = survey_drop,
};

void survey_stop(struct survey *survey)
{
    if (!survey->env) {
        return;
    }
    env_timer_stop(survey->env, &survey->timer);
    request_origin_gone(&survey->self);
    if (survey->request) {
        survey->request->survey = NULL;
        survey->request->deadline_us = env_now_us(survey->env);
    }
    *survey = (struct survey){ .done = survey->done, .timer = survey->timer };
}

/* --- This node as a recipient */

static void self_respond(struct request_origin *origin, const struct frame *frame,
                         const struct conn_piece *pieces, size_t count)
{
    hear(container_of(origin, struct survey, self), frame);
}

static size_t self_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void self_abandon(struct request_origin *origin)
{
    hear(container_of(origin, struct survey, self), NULL);
}

static void ask_self(struct survey *survey, const struct survey_plan *plan, struct span payload,
                     uint32_t deadline_ms)
{
    size_t size = message_size(&plan->message->base);
    uint8_t *packed = request_try_alloc(survey->request, size + 1);
    if (!packed) {
        hear(survey, NULL);
        return;
    }
    message_pack(&plan->message->base, packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_HISTORY_STEP,
                           .hops = 1,
                           .deadline_ms = deadline_ms,
                           .message = span_of(packed, size),
                           .payload = payload };
    request_start(request_owner(survey->request), &survey->self, &frame);
}

/* --- Beginning */

static bool is_asked(const struct survey_plan *plan, uint64_t node_id)
{
    for (size_t i = 0; plan->nodes && i < plan->node_count; i++) {
        if (plan->nodes[i] == node_id) {
            return true;
        }
    }
    return !plan->nodes;
}

static bool want_groups(struct survey *survey, const struct groups *groups, uint32_t only_group)
{
    survey->group_count = groups->count;
    survey->is_wanted = request_try_alloc(survey->request, groups->count * sizeof(bool));
    for (size_t i = 1; survey->is_wanted && i < groups->topology->partition_count; i++) {
        uint32_t group = groups->topology->partitions[i].group;
        if (group >= groups->count) {
            survey->is_wanted = NULL; /* the node has not followed this topology yet */
        } else if (only_group == 0 || group == only_group) {
            survey->is_wanted[group] = true;
            survey->wanted_count++;
        }
    }
    return survey->is_wanted != NULL;
}

void survey_begin(struct survey *survey, struct requests *requests, const struct survey_plan *plan)
{
    const struct request_host *host = &requests->host;
    uint32_t deadline_ms = (uint32_t)(plan->timeout_us / 1000);
    deadline_ms = deadline_ms > DEADLINE_LEAST_MS ? deadline_ms : DEADLINE_LEAST_MS;
    survey_stop(survey);
    survey->env = host->env;
    survey->is_open = true;
    survey->timer.fire = timer_fired;
    request_origin_init(&survey->self, self_respond, self_room, self_abandon);
    survey->self.is_node = true;
    env_timer_start(host->env, &survey->timer, plan->timeout_us);
    survey->request = request_begin_own(requests, &verb_survey, deadline_ms);
    if (!survey->request) {
        return;
    }
    survey->request->survey = survey;
    size_t size = plan->catalog ? protobuf_c_message_get_packed_size(&plan->catalog->base) : 0;
    uint8_t *packed = request_try_alloc(survey->request, size + 1);
    if (!packed || !want_groups(survey, host->groups, plan->only_group)) {
        return;
    }
    if (plan->catalog) {
        protobuf_c_message_pack(&plan->catalog->base, packed);
    }
    survey->awaited_count = 1; /* this node, which comes last because it may answer at once */
    struct conn_piece piece = { span_of(packed, size), NULL };
    for (size_t i = 0; i < host->links->count; i++) {
        struct peer_link *link = host->links->items[i];
        const struct forward *forward =
            link->peer.conn && is_asked(plan, link->node_id)
                ? request_forward(survey->request, link, 0, VERB_HISTORY_STEP, &plan->message->base,
                                  &piece, size > 0)
                : NULL;
        survey->awaited_count += forward != NULL;
        if (forward && plan->message->step == HISTORY_STEP(PAUSE)) {
            round_trip_begin(&link->round_trip, forward->id, env_now_us(host->env));
        }
    }
    if (is_asked(plan, host->node_id)) {
        ask_self(survey, plan, span_of(packed, size), deadline_ms);
    } else {
        hear(survey, NULL);
    }
}
