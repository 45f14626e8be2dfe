/* Performs one step of history in all partitions; see struct survey. This file adds a timeout to
 * the fan-out (fanout.h), and collects the answers. The survey ends when all partitions are
 * covered, when all nodes have answered, or at its timeout.
 *
 * The forwards belong to a request of the node itself. survey_stop only detaches that request, and
 * the next sweep frees it, because a sweep does not allow one request to free another. */
#include "request/history/verb_history_private.h"

enum { DEADLINE_LEAST_MS = 1000 };

static void timer_fired(struct env_timer *timer)
{
    struct survey *survey = container_of(timer, struct survey, timer);
    fanout_stop(&survey->fanout);
    survey->missing = coverage_find_missing(&survey->coverage);
    survey->done(survey);
}

static void heard(struct fanout *fanout, const struct frame *frame)
{
    struct survey *survey = container_of(fanout, struct survey, fanout);
    const StepResponse *answer =
        fanout_unpack(fanout, frame, &cairn__v1__history_step_response__descriptor);
    if (answer && answer->n_groups > 0 && survey->answer_count < LIMIT_NODES) {
        survey->answers[survey->answer_count++] = answer;
        survey->time = answer->time > survey->time ? answer->time : survey->time;
        coverage_add(&survey->coverage, answer->groups, answer->n_groups);
    }
    survey->is_complete = survey->coverage.missing_count == 0;
    if (survey->is_complete || fanout->awaited_count == 0) {
        fanout_stop(fanout);
        env_timer_start(survey->env, &survey->timer, 0);
    }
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
    .answered = fanout_answered,
    .lost = fanout_lost,
    .expire = survey_expire,
    .drop = survey_drop,
};

void survey_stop(struct survey *survey)
{
    if (!survey->env) {
        return;
    }
    env_timer_stop(survey->env, &survey->timer);
    fanout_stop(&survey->fanout);
    if (survey->request) {
        survey->request->survey = NULL;
        survey->request->deadline_us = env_now_us(survey->env);
    }
    *survey = (struct survey){ .done = survey->done, .timer = survey->timer };
}

void survey_begin(struct survey *survey, struct requests *requests, const struct survey_plan *plan)
{
    const struct request_host *host = &requests->host;
    uint32_t deadline_ms = (uint32_t)(plan->timeout_us / 1000);
    deadline_ms = deadline_ms > DEADLINE_LEAST_MS ? deadline_ms : DEADLINE_LEAST_MS;
    survey_stop(survey);
    survey->env = host->env;
    survey->timer.fire = timer_fired;
    env_timer_start(host->env, &survey->timer, plan->timeout_us);
    survey->request = request_begin_own(requests, &verb_survey, deadline_ms);
    if (!survey->request) {
        return;
    }
    survey->request->survey = survey;
    size_t size = plan->catalog ? protobuf_c_message_get_packed_size(&plan->catalog->base) : 0;
    uint8_t *packed = request_try_alloc(survey->request, size + 1);
    if (!packed || !coverage_init(&survey->coverage, survey->request, plan->only_group)) {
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
    fanout_send(&survey->fanout, survey->request, &step);
}
