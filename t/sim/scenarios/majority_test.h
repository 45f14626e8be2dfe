/* What a Raft core may count toward a majority; part of the self-test. */
#ifndef SIM_MAJORITY_TEST_H
#define SIM_MAJORITY_TEST_H

#include <stdbool.h>

void majority_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
