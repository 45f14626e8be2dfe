/* Lets the driver receive a large frame in the place where link.c assembles it. */
#ifndef CLIENT_RECEIVE_H
#define CLIENT_RECEIVE_H

#include "client/core.h"

/* If more than *size bytes of a frame are still to arrive on this link, returns the room for them
 * and sets *size to their number. Otherwise returns NULL. The room is valid until the next call of
 * the core. If that is core_bytes for the beginning of the room, it copies nothing. */
uint8_t *core_receive_room(struct core *core, uint64_t number, size_t *size);

#endif
