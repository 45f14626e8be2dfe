/* Lookups of directories that are new to a node's directory index; part of the self-test. */
#ifndef SIM_DIRECTORY_TEST_H
#define SIM_DIRECTORY_TEST_H

#include <stdbool.h>

void directory_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
