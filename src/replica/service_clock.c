/* See service_clock.h. */
#include "replica/service_clock.h"

enum { STALL_US = 2 * SERVICE_CLOCK_SAMPLE_US };

static bool has_served(const struct service_sample *from, const struct service_sample *to)
{
    bool is_stuck = to->applied == from->applied && from->applied < from->last_index;
    return from->is_serving && to->is_serving && !is_stuck && to->now_us - from->now_us <= STALL_US;
}

void service_clock_sample(struct service_clock *clock, const struct service_sample *sample)
{
    const struct service_sample *last = &clock->last;
    if (sample->term != last->term) {
        service_clock_reset(clock);
    } else if (has_served(last, sample)) {
        uint64_t step = clock->served_us > 0 ? clock->served_us / SERVICE_CLOCK_STEP_US + 1 : 0;
        clock->served_us += sample->now_us - last->now_us;
        for (; step * SERVICE_CLOCK_STEP_US <= clock->served_us; step++) {
            clock->versions[step % SERVICE_CLOCK_STEPS] = last->version;
        }
    }
    clock->last = *sample;
}

void service_clock_reset(struct service_clock *clock)
{
    clock->served_us = 0;
    clock->last.is_serving = false;
}

bool service_clock_is_old(const struct service_clock *clock, uint64_t term, uint64_t version)
{
    if (term != clock->last.term || clock->served_us < SERVICE_CLOCK_SILENCE_US) {
        return false;
    }
    uint64_t step = (clock->served_us - SERVICE_CLOCK_SILENCE_US) / SERVICE_CLOCK_STEP_US;
    return version <= clock->versions[step % SERVICE_CLOCK_STEPS];
}
