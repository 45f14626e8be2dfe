/* Latency histograms of a fixed size. Recording a sample takes a few nanoseconds.
 *
 * The request layer, the log and the store each embed their histograms and call latency_note, which
 * cannot fail and takes no lock. A zeroed struct is an empty histogram. */
#ifndef BASE_LATENCY_H
#define BASE_LATENCY_H

#include <stdint.h>

/* counts[i] holds the samples above 2^(i-1) µs and up to 2^i µs. The last bucket holds all longer
 * ones (from about 8 s). */
enum { LATENCY_BUCKETS = 25 };
struct latency {
    uint64_t counts[LATENCY_BUCKETS];
    uint64_t total_us;
};

static inline void latency_note(struct latency *latency, uint64_t us)
{
    unsigned bucket = us > 1 ? 64 - (unsigned)__builtin_clzll(us - 1) : 0;
    latency->counts[bucket < LATENCY_BUCKETS ? bucket : LATENCY_BUCKETS - 1]++;
    latency->total_us += us;
}

/* What a node measures. */
enum { LATENCY_VERBS = 14 };
struct latencies {
    /* Indexed by the verb of a client request: the time from its arrival to its response. */
    struct latency verbs[LATENCY_VERBS];
    /* The time from a write's arrival at the primary until a majority has it and it is applied. */
    struct latency replication;
    /* The time to sync one log batch, and to flush the overlay into the store. */
    struct latency log_sync, flush;
};

#endif
