/* The cluster's simulator. The mount's simulator links mount/run.c in place of this file. */
#include "sim/scenarios/self_test.h"
#include "sim/world/world.h"

const struct world_program world_program = { .target = "sim", .self_test = self_test };
