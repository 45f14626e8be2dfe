/* What path lookups and directory listings cost on a simulated cluster; part of the self-test. */
#ifndef SIM_LOOKUP_TEST_H
#define SIM_LOOKUP_TEST_H

#include <stdbool.h>

void lookup_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
