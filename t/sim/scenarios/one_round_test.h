/* Tentative scans that need no validation; see one_round_test.c. */
#ifndef SIM_ONE_ROUND_TEST_H
#define SIM_ONE_ROUND_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void one_round_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
