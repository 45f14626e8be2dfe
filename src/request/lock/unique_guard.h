/* Keeps SQL writers from overlooking a unique index (docs/internals/safety.md#unique-indexes).
 *
 * A BATCH_IF_LOCKED item may have a *declaration* as its expected value: the least version of the
 * list of indexes that the primary must have, and then the ids of the unique indexes that the writer
 * has enforced. Each is 8 bytes. After a zero, it continues with the written tables
 * (query/generation_list.h).
 *
 * The declaration has ids instead of a version, because a user sees only a part of the list. Some
 * indexes are declared by the complement of their id: see index_definition_declared. */
#ifndef REQUEST_UNIQUE_GUARD_H
#define REQUEST_UNIQUE_GUARD_H

#include "store/command.h"
#include "store/store.h"

struct index_list;

/* Returns the first declaration of a transaction's part, or no bytes. Only that one counts. It is
 * valid in this turn. */
struct span unique_guard_declaration(struct store_replica *store, const struct command *command);
/* Whether the part has a declaration that does not hold: this node's list is older, or the part
 * puts a key under a unique index that it does not name. `list` may be NULL. */
bool unique_guard_refuses(const struct index_list *list, struct span declaration,
                          struct store_replica *store, const struct command *command);

#endif
