/* Holds on chunks through restarts, cut links and a full disk; see hold_test.c. */
#ifndef SIM_HOLD_TEST_H
#define SIM_HOLD_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void hold_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
