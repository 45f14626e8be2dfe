/* What a simulated mount saves in its rescue directory. */
#ifndef SIM_MACHINE_RESCUE_H
#define SIM_MACHINE_RESCUE_H

#include "fuse/bytes/ranges.h"
#include "sim/mount/machine.h"

struct machine_saved {
    char *path, *reason;
    uint64_t size;
    uint8_t *bytes;       /* `size` of them; zeroes outside the ranges */
    struct range *ranges; /* that are real; ascending */
    size_t range_count;
    bool is_whole;
};

/* Called for each saved version, which is borrowed. May be NULL. */
extern void (*machine_on_rescue)(const struct machine *machine, const struct machine_saved *saved);

#endif
