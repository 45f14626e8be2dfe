/* The primaries' guard of unique indexes; see unique_test.c. */
#ifndef SIM_UNIQUE_TEST_H
#define SIM_UNIQUE_TEST_H

#include <stdbool.h>

void unique_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
