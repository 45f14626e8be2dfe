/* The waits of clients while replicas move; see drain_test.c. */
#ifndef SIM_DRAIN_TEST_H
#define SIM_DRAIN_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void drain_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
