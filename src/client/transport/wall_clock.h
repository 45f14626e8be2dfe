/* The host's date and time zone, by which the client reads points such as "14:30". The zone is
 * cairn_local_zone of cairn.h. */
#ifndef CLIENT_WALL_CLOCK_H
#define CLIENT_WALL_CLOCK_H

#include <stdint.h>

/* Microseconds since 1970. The clock may jump. */
int64_t wall_clock_now_us(void);

#endif
