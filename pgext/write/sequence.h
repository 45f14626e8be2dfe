/* sequence.h: the part of Cairn's sequences that statements of PostgreSQL affect. */
#ifndef PGEXT_SEQUENCE_H
#define PGEXT_SEQUENCE_H

#include "pgext/cluster/connection.h"

/* Call when an INSERT or COPY begins, in its memory context. Returns the table's serial columns,
 * which is NIL unless it is an owned table. `source` is the plan that yields the rows, or NULL. */
extern List *sequence_begin_insert(struct connection *connection, const struct table *table,
                                   Relation relation, const Plan *source);
/* Call for each inserted row. All columns of the slot must be valid. */
extern void sequence_note_row(const List *serials, const TupleTableSlot *slot);
/* Advances the sequences past the rows of all running statements. Call it when such a statement
 * ends, and before a commit. */
extern void sequence_advance(void);

/* Returns true for a serial column of an owned table. It accepts any relation and name. */
extern bool sequence_is_serial(Oid relid, const char *column);
/* Returns the value of a text constant, and NULL for any other node. */
extern char *sequence_literal(const Const *node);
/* The SQL function cairn_advance. */
extern PGDLLEXPORT Datum cairn_fdw_advance(PG_FUNCTION_ARGS);

/* Call after each utility statement. DISCARD SEQUENCES and DISCARD ALL drop the numbers that the
 * session has reserved. */
extern void sequence_after_utility(const Node *statement);

#endif
