/* Slow replica snapshots; see repair_test.c. */
#ifndef SIM_REPAIR_TEST_H
#define SIM_REPAIR_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void repair_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
