/* The host's date and time zone; see wall_clock.h. */
#include "client/transport/wall_clock.h"

#include <time.h>

#include "client/cairn.h"

int64_t wall_clock_now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

const char *cairn_local_zone(int64_t time_s, int32_t *east_s)
{
    time_t time = (time_t)time_s;
    struct tm fields;
    tzset(); /* localtime_r need not notice that the zone has changed */
    if (!localtime_r(&time, &fields)) {
        *east_s = 0;
        return "UTC";
    }
    *east_s = (int32_t)fields.tm_gmtoff;
    return fields.tm_zone;
}
