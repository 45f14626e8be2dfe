/* load.h: streams the buffered writes of a bulk load to the cluster before COMMIT. */
#ifndef PGEXT_LOAD_H
#define PGEXT_LOAD_H

#include "cairn_fdw.h"
#include "connection.h"
#include "write_buffer.h"

struct load;
extern struct load **write_buffer_load(struct write_buffer *buffer);
/* A write with this value was added to the buffer: if there are many, it is sent. */
extern void load_follow(struct connection *connection, struct write *write, const char *value);
/* A write is rolled back. load: NULL allowed. */
extern void load_spoil(struct load *load);
extern void load_abandon(struct connection *connection, struct load **load);

#endif
