/* Quotas through failovers, restarts and lost partitions; see quota_test.c. */
#ifndef SIM_QUOTA_TEST_H
#define SIM_QUOTA_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void quota_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
