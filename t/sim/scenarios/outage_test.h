/* Writes without a majority; see outage_test.c. */
#ifndef SIM_OUTAGE_TEST_H
#define SIM_OUTAGE_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void outage_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
