/* other_writes.h: refuses a read that would miss a write of its own transaction.
 *
 * Each set of credentials, and each foreign server, has its own connection and write buffer. A read
 * cannot merge another connection's writes, because only the nodes know which keys its Cairn user
 * may read, and because those writes commit separately. */
#ifndef PGEXT_OTHER_WRITES_H
#define PGEXT_OTHER_WRITES_H

#include "pgext/cluster/connection.h"
#include "pgext/table/key_set.h"

struct intended_read {
    const struct connection *connection;
    const struct table *table;
    const struct key_set *set; /* NULL for the whole table */
    CommandId curcid;          /* it must see earlier commands; InvalidCommandId for all */
    /* Returns false for a key of the set that the read would skip. May be NULL. */
    bool (*wants)(void *arg, const char *key, int size);
    void *arg;
};

/* Raises feature_not_supported (0A000) if another connection to the same cluster has buffered a
 * write that the read must see. It asks the cluster nothing. */
extern void other_writes_refuse(struct intended_read read);

#endif
