/* A time in a reply is as old as the reply, so the largest difference seen is the most accurate. A
 * much smaller one means that a clock was set. Synchronized clocks count as equal. */
#include "clock.h"

#include <stdlib.h>

#include "fuse/sys/host.h"

enum {
    CLOCKS_AGREE_US = 1500 * 1000, /* the log's time may be a second ahead of the nodes' clocks */
    CLOCK_WAS_SET_US = 5 * 1000 * 1000,
};

uint64_t clock_wall_us(const struct mount *mount)
{
    return clock_host_us() + (uint64_t)mount->nodes_ahead_us;
}

void mount_note_time(struct mount *mount, uint64_t time_us)
{
    int64_t ahead_us = (int64_t)(time_us - clock_host_us());
    int64_t more_us = ahead_us - mount->nodes_ahead_us;
    if (time_us == 0 || (mount->knows_nodes_clock && more_us < 0 && more_us > -CLOCK_WAS_SET_US)) {
        return;
    }
    mount->nodes_ahead_us = llabs(ahead_us) < CLOCKS_AGREE_US ? 0 : ahead_us;
    mount->knows_nodes_clock = true;
}
