/* Writes without a deadline; see endless_test.c. */
#ifndef SIM_ENDLESS_TEST_H
#define SIM_ENDLESS_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void endless_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
