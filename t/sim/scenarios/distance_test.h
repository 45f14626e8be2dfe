/* Snapshots over slow links; see distance_test.c. */
#ifndef SIM_DISTANCE_TEST_H
#define SIM_DISTANCE_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void distance_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
