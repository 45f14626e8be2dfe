/* Writes during the last round of a compaction; see compaction_test.c. */
#ifndef SIM_COMPACTION_TEST_H
#define SIM_COMPACTION_TEST_H

#include <stdbool.h>

/* Calls `ok` once for each result. */
void compaction_test(void (*ok)(void *ctx, bool passed, const char *name), void *ctx);

#endif
