/* Row locks in planned changes of the primary; see handover_test.c. */
#ifndef SIM_HANDOVER_TEST_H
#define SIM_HANDOVER_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void handover_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
