/* load.h: streams the buffered writes of a bulk load to the cluster before COMMIT.
 *
 * A bulk load is any transaction whose buffered writes reach 8 MiB. The streamed writes stay
 * invisible to other clients until load_commit (commit.h). write_buffer.c calls the functions
 * below, and must call load_abandon when it discards the buffer, to free the library's handle. If
 * streaming fails, the statement continues and COMMIT sends the writes again from the buffer. */
#ifndef PGEXT_LOAD_H
#define PGEXT_LOAD_H

#include "pgext/cairn_fdw.h"
#include "pgext/connection.h"
#include "pgext/write/write_buffer.h"

struct load;
extern struct load **write_buffer_load(struct write_buffer *buffer);
/* Call after adding a write, with its value, to the buffer. Once the buffer is large, this sends
 * the write to the cluster. */
extern void load_follow(struct connection *connection, struct write *write, const char *value);
/* Sends all buffered writes now, even if they are few, and waits until the nodes have them. The
 * commit will check the writes that are added afterwards first. */
extern void load_send_ahead(struct connection *connection);
/* Call when a write is rolled back, which makes the load unusable. `load` may be NULL. */
extern void load_spoil(struct load *load);
extern void load_abandon(struct connection *connection, struct load **load);

#endif
