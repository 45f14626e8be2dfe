/* Measures for how long a primary has served, and remembers which versions it had applied when.
 * That tells whether a record was not rewritten for SERVICE_CLOCK_SILENCE_US of service, without
 * any memory for each record (request/files/session_judge.h).
 *
 * The owner takes a sample every SERVICE_CLOCK_SAMPLE_US. The time between two samples counts only
 * if the primary served at both, if the second came in time, and if the log did not stand still
 * with entries waiting. A zeroed struct is a clock at zero.
 *
 * Time does not count while the process is stopped or blocked for more than 0.4 seconds, reaches no
 * majority, or takes no requests. The count starts from zero when a primary is elected, even the
 * same one, and when it cannot admit a heartbeat, as on a full disk. The verdict comes between 12
 * and 12.7 seconds of service after the heartbeat. The clock takes 450 bytes for each replica. */
#ifndef REPLICA_SERVICE_CLOCK_H
#define REPLICA_SERVICE_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

enum {
    SERVICE_CLOCK_SILENCE_US = 12 * 1000 * 1000,
    SERVICE_CLOCK_SAMPLE_US = 200 * 1000,
    SERVICE_CLOCK_STEP_US = 250 * 1000, /* the precision of the remembered versions */
    SERVICE_CLOCK_STEPS = SERVICE_CLOCK_SILENCE_US / SERVICE_CLOCK_STEP_US + 1,
};

struct service_sample {
    uint64_t now_us; /* monotonic */
    uint64_t term;   /* another term starts from zero */
    bool is_serving;
    uint64_t last_index, applied; /* of the log */
    uint64_t version;             /* the highest that an applied entry can have written */
};

struct service_clock {
    struct service_sample last;
    uint64_t served_us;
    /* At k % SERVICE_CLOCK_STEPS: a version that was applied when served_us was k steps or less. */
    uint64_t versions[SERVICE_CLOCK_STEPS];
};

void service_clock_sample(struct service_clock *clock, const struct service_sample *sample);
/* Starts from zero again. */
void service_clock_reset(struct service_clock *clock);
/* Returns whether the primary of `term` has served for SERVICE_CLOCK_SILENCE_US since it applied
 * `version`. It may return false for up to a step and a sample longer. */
bool service_clock_is_old(const struct service_clock *clock, uint64_t term, uint64_t version);

#endif
