/* Write guards; see guard_test.c. */
#ifndef SIM_GUARD_TEST_H
#define SIM_GUARD_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void guard_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
