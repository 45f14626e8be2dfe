/* Performs a long job of the coordinator one step at a time, each in one partition; see struct
 * pager. A step that fails is repeated after a rest. */
#include "request/history/verb_history_private.h"

enum { BROADCAST_US = 2 * 1000 * 1000, REST_US = 20 * 1000, FAILURES_MAX = 100 };

static void step_done(struct broadcast *broadcast)
{
    struct pager *pager = container_of(broadcast, struct pager, broadcast);
    if (broadcast->is_complete && broadcast->answer_count > 0) {
        pager->failures = 0;
        pager->heard(pager, broadcast->answers[0]);
    } else {
        pager->failures++;
        env_timer_start(pager->requests->host.env, &pager->timer, REST_US);
    }
}

static void send_step(struct env_timer *timer)
{
    struct pager *pager = container_of(timer, struct pager, timer);
    uint64_t now_us = env_now_us(pager->requests->host.env);
    if (pager->failures >= FAILURES_MAX || now_us >= pager->until_us ||
        pager->requests->refusal != 0) {
        pager->heard(pager, NULL);
        return;
    }
    uint64_t left_us = pager->until_us - now_us;
    pager->message.place = (ProtobufCBinaryData){ pager->place.size, pager->place.bytes };
    pager->broadcast.done = step_done;
    broadcast_begin(
        &pager->broadcast, pager->requests,
        &(struct broadcast_plan){ .message = &pager->message,
                                  .timeout_us = left_us < BROADCAST_US ? left_us : BROADCAST_US,
                                  .only_group = pager->message.group });
}

void pager_send(struct pager *pager)
{
    pager->failures = 0;
    pager->timer.fire = send_step;
    env_timer_start(pager->requests->host.env, &pager->timer, 0);
}

void pager_rewind(struct pager *pager)
{
    pager->partition = 1;
    pager->place.size = 0;
    pager->message.group = pager->requests->host.groups->topology->partitions[1].group;
}

bool pager_turn(struct pager *pager, const StepResponse *answer)
{
    const struct topology *topology = pager->requests->host.groups->topology;
    pager->place.size = answer->place.len <= sizeof pager->place.bytes ? answer->place.len : 0;
    if (pager->place.size > 0) {
        memcpy(pager->place.bytes, answer->place.data, pager->place.size);
        return true;
    }
    if (++pager->partition >= topology->partition_count) {
        return false;
    }
    pager->message.group = topology->partitions[pager->partition].group;
    return true;
}

void pager_stop(struct pager *pager)
{
    if (pager->requests) {
        env_timer_stop(pager->requests->host.env, &pager->timer);
        broadcast_stop(&pager->broadcast);
    }
}
