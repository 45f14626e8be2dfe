/* stored_keys.h: the newest keys below a prefix, with the transaction's own writes, and without the
 * markers of directories. Prefixes are in UTF-8. */
#ifndef PGEXT_STORED_KEYS_H
#define PGEXT_STORED_KEYS_H

#include "pgext/cluster/connection.h"

/* Returns false to stop. It may buffer a write to its key. */
typedef bool stored_keys_visitor(void *arg, const char *key, int size);

extern void stored_keys_each(struct connection *connection, const char *prefix,
                             stored_keys_visitor *visit, void *arg);
/* Returns one of the keys, quoted for a message, or NULL. It skips those that begin with `ignored`,
 * unless that is NULL. */
extern const char *stored_keys_find(struct connection *connection, const char *prefix,
                                    const char *ignored);

#endif
