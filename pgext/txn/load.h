/* load.h: streams the buffered writes of a bulk load to the cluster before COMMIT.
 *
 * A bulk load is any transaction whose buffered writes reach 8 MiB. The streamed writes stay
 * invisible to other clients until load_commit. write_buffer.c reports each write and rollback,
 * and must call load_abandon when it discards the buffer, to free the library's handle. If
 * streaming fails, the statement continues and COMMIT sends the writes again from the buffer. The
 * exception is a load that exceeds the cluster's limits: its statement fails at once.
 *
 * A bulk load checks for duplicates as it runs in a transaction block, and otherwise at its end. It
 * keeps about 200 bytes per row and 40 MB of values in memory. The rest is in a temporary file,
 * which serves later statements of the transaction. */
#ifndef PGEXT_LOAD_H
#define PGEXT_LOAD_H

#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/txn/write_buffer.h"

struct load;
extern struct load **write_buffer_load(struct write_buffer *buffer);
/* Call after adding a write, with its value, to the buffer. Once the buffer is large, this sends
 * the write to the cluster, and calls load_refuse_size if the transaction has no room for it. */
extern void load_follow(struct connection *connection, struct write *write, const char *value);
/* Sends all buffered writes now, even if they are few, and waits until the nodes have them. The
 * commit will check the writes that are added afterwards first. */
extern void load_send_ahead(struct connection *connection);
/* Call when a write is rolled back, which makes the load unusable. `load` may be NULL. */
extern void load_spoil(struct load *load);
extern void load_abandon(struct connection *connection, struct load **load);

/* Returns true if the buffered writes are committed as a bulk load. */
extern bool load_is_used(struct write_buffer *buffer);
/* Like cairn_transact, with all writes of the buffer. If outcome->failed is below load_size, it is
 * a write's number for load_find. The checks are numbered from load_size on, and then the ranges. */
extern int load_commit(struct connection *connection, const struct cairn_check *checks,
                       size_t check_count, const struct range_conditions *ranges, int timeout_ms,
                       struct cairn_outcome *outcome);
/* Sends the buffered writes and the checks, and discards them. Returns CAIRN_LIMIT if they do not
 * fit in one transaction. The commit then has to send everything again. */
extern int load_rehearse(struct connection *connection, const struct cairn_check *checks,
                         size_t check_count);
/* Raises program_limit_exceeded (54000) for a transaction that exceeds the cluster's limits. */
extern void load_refuse_size(const struct connection *connection) pg_attribute_noreturn();
extern size_t load_size(struct write_buffer *buffer);
extern struct write_key *load_find(struct write_buffer *buffer, size_t number);

#endif
