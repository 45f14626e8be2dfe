/* Days or months of snapshot schedules under faults; see calendar.c. */
#ifndef SIM_CALENDAR_H
#define SIM_CALENDAR_H

#include "sim/world/world.h"

/* Like world_run. It uses only the options `seed` and `trace`. */
void calendar_run(const struct world_options *options, uint32_t days, struct world_report *report);

#endif
