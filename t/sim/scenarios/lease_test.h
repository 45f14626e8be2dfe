/* Scenarios that show what cache leases cost their holders and other clients. */
#ifndef SIM_LEASE_TEST_H
#define SIM_LEASE_TEST_H

#include <stdbool.h>

/* Calls ok() for each thing shown. */
void lease_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
