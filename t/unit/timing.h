/* Upper bounds on elapsed time. A busy machine can exceed any of them, so they are judged only when
 * CAIRN_TIMING is set, as `make check-timing` does for each test that includes this file. */
#ifndef UNIT_TIMING_H
#define UNIT_TIMING_H

#include <stdlib.h>

#define assert_timing(condition) assert_true((condition) || getenv("CAIRN_TIMING") == NULL)

#endif
