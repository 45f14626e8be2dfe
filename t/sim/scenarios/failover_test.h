/* Elections after a connection has closed; see failover_test.c. */
#ifndef SIM_FAILOVER_TEST_H
#define SIM_FAILOVER_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void failover_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
