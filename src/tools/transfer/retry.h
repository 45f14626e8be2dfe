/* Decides how long a bulk load repeats a step while nodes are unavailable. */
#ifndef TOOLS_RETRY_H
#define TOOLS_RETRY_H

#include <stdbool.h>
#include <time.h>

/* Zero it before the first attempt, and whenever the step has made progress. */
struct retry {
    time_t since; /* of the first failure */
    unsigned failures;
};

/* Whether an idempotent request may succeed if it is sent again. */
bool retry_may_help(int status);
/* Call this after a failed attempt. Returns true, after a short pause, if another should follow.
 * It gives up at a permanent error, after a signal, and 60 seconds after the first failure; without
 * memory, it may do so sooner. */
bool retry_after(struct retry *retry, int status);

#endif
