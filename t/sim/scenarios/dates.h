/* Reads by date, while clocks go wrong and are corrected; see dates.c. */
#ifndef SIM_DATES_H
#define SIM_DATES_H

#include "sim/world/world.h"

/* Like world_run. It uses only the options `seed`, `cold` and `trace`. */
void dates_run(const struct world_options *options, struct world_report *report);

#endif
