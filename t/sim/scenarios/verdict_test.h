/* The primary's verdict on the session of a mount; see verdict_test.c. */
#ifndef SIM_VERDICT_TEST_H
#define SIM_VERDICT_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void verdict_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
