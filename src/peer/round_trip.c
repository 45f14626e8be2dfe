/* Estimates the round trip to another node; see round_trip.h. */
#include "peer/round_trip.h"

#include "base/check.h"

enum { PATIENCE_FACTOR = 2 };

void round_trip_begin(struct round_trip *trip, uint64_t request_id, uint64_t now_us)
{
    if (!trip->is_timing) {
        trip->is_timing = true;
        trip->request_id = request_id;
        trip->sent_us = now_us;
    }
}

void round_trip_end(struct round_trip *trip, uint64_t request_id, bool is_success, uint64_t now_us)
{
    if (!trip->is_timing || trip->request_id != request_id) {
        return;
    }
    CHECK(now_us >= trip->sent_us);
    trip->is_timing = false;
    if (is_success) {
        trip->samples_us[trip->count++ % ROUND_TRIP_SAMPLES] = now_us - trip->sent_us;
    }
}

void round_trip_cancel(struct round_trip *trip)
{
    trip->is_timing = false;
}

/* Of an even number of samples, returns the lower one in the middle. */
static uint64_t median_us(const struct round_trip *trip)
{
    uint64_t sorted[ROUND_TRIP_SAMPLES];
    size_t count = trip->count < ROUND_TRIP_SAMPLES ? trip->count : ROUND_TRIP_SAMPLES;
    for (size_t i = 0; i < count; i++) {
        size_t at = i;
        for (; at > 0 && sorted[at - 1] > trip->samples_us[i]; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = trip->samples_us[i];
    }
    return count > 0 ? sorted[(count - 1) / 2] : 0;
}

uint64_t round_trip_patience_us(const struct round_trip *trip, uint64_t now_us)
{
    uint64_t patience_us = PATIENCE_FACTOR * median_us(trip);
    bool is_overdue = trip->is_timing && now_us - trip->sent_us > patience_us;
    return is_overdue ? 0 : patience_us;
}
