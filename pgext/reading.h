/* reading.h: chooses the read snapshot for a statement. */
#ifndef PGEXT_READING_H
#define PGEXT_READING_H

#include "cairn_fdw.h"
#include "connection.h"

struct reading;
/* A scan of the statement is about to begin. is_single: it will read one key, and only once. Lasts as long as the statement. */
extern struct reading *reading_join(struct connection *connection, EState *estate, bool is_single);
/* What to read from; NULL: the newest. Raises 0A000 where the cluster can't give what the isolation level promises. */
extern const struct cairn_snapshot *reading_snapshot(struct reading *reading);
/* Raises 0A000 in transactions that may read single keys only. */
extern void reading_check_range(const struct connection *connection);
/* A key was read. */
extern void reading_note_key(struct connection *connection, const struct cairn_request *request,
                             const struct cairn_result *result);

#endif
