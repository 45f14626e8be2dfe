/* Linearizable reads just after a primary was replaced; part of the self-test. */
#ifndef SIM_DEPOSED_TEST_H
#define SIM_DEPOSED_TEST_H

#include <stdbool.h>

void deposed_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
