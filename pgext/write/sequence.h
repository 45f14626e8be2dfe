/* sequence.h: the part of Cairn's sequences that statements of PostgreSQL affect. */
#ifndef PGEXT_SEQUENCE_H
#define PGEXT_SEQUENCE_H

#include "pgext/cluster/connection.h"

/* Call when an INSERT or COPY begins, in its memory context. Returns the table's serial columns,
 * which is NIL unless it is an owned table. */
extern List *sequence_begin_insert(struct connection *connection, const struct table *table,
                                   Relation relation);
/* Call for each inserted row. All columns of the slot must be valid. */
extern void sequence_note_row(const List *serials, const TupleTableSlot *slot);
/* Advances the sequences past the rows of all running statements. Call it when such a statement
 * ends, and before a commit. */
extern void sequence_advance(void);

/* A tree walker to call before planning. It turns setval(pg_get_serial_sequence('t', 'c'), ...),
 * which would do nothing for a serial column, into cairn_advance. Other calls stay as they are. */
extern bool sequence_redirect_setval(Node *node, void *arg);
/* Call after each utility statement. DISCARD SEQUENCES and DISCARD ALL drop the numbers that the
 * session has reserved. */
extern void sequence_after_utility(const Node *statement);

#endif
