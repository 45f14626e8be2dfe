/* load.h: streams the buffered writes of a bulk load to the cluster before COMMIT. */
#ifndef PGEXT_LOAD_H
#define PGEXT_LOAD_H

#include "cairn_fdw.h"
#include "connection.h"
#include "write_buffer.h"

struct load;
extern struct load **write_buffer_load(struct write_buffer *buffer);
/* Call after adding a write, with its value, to the buffer. Once the buffer is large, this sends
 * the write to the cluster. */
extern void load_follow(struct connection *connection, struct write *write, const char *value);
/* Call when a write is rolled back, which makes the load unusable. `load` may be NULL. */
extern void load_spoil(struct load *load);
extern void load_abandon(struct connection *connection, struct load **load);

#endif
