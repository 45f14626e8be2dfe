/* Estimates how long another node takes to answer a request that needs no waiting.
 *
 * The estimate is the median of the last few samples. Only one request is timed at once, so a stall
 * of either node yields one long sample, however many requests it delays, and the median ignores
 * it. The module sends nothing itself: the code that depends on the estimate times its own
 * requests. A zeroed struct has no samples. */
#ifndef PEER_ROUND_TRIP_H
#define PEER_ROUND_TRIP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { ROUND_TRIP_SAMPLES = 5 };

struct round_trip {
    bool is_timing;               /* a timed request is unanswered: */
    uint64_t request_id, sent_us; /* this one */
    uint64_t samples_us[ROUND_TRIP_SAMPLES];
    size_t count; /* of all samples so far; the array is a ring */
};

/* Times this request, unless another one is being timed. */
void round_trip_begin(struct round_trip *trip, uint64_t request_id, uint64_t now_us);
/* Call this for every answer. A failure is no sample, because it may have come from a timeout. */
void round_trip_end(struct round_trip *trip, uint64_t request_id, bool is_success, uint64_t now_us);
/* Call this when the connection is lost. */
void round_trip_cancel(struct round_trip *trip);
/* Returns how long an answer is worth waiting for: twice the estimate. Returns 0 without samples,
 * and while the timed request is overdue, so that nobody keeps waiting for a stalled node. */
uint64_t round_trip_patience_us(const struct round_trip *trip, uint64_t now_us);

#endif
