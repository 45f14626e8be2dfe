/* index_txn.h: the transaction's changes of indexes, and the list of indexes as it sees them.
 *
 * The list of indexes is one key of the control group, which no transaction of rows can include. A
 * new index is in the cluster from its CREATE INDEX on, under a provisional name. Drops and renames
 * are only here until index_commit.c sends them.
 *
 * The real name stays free, so an index and its replacement can exist together. A dropped index is
 * in the list until the rows have been committed. So the commit declares it, although the
 * transaction has not enforced it. */
#ifndef PGEXT_INDEX_TXN_H
#define PGEXT_INDEX_TXN_H

#include "pgext/cluster/connection.h"

struct index_change {
    struct connection *connection; /* stays open as long as the change exists */
    uint64 id;
    const char *name; /* what the index is called from now on; NULL if it is dropped */
    bool is_creation;
    uint64 declared; /* of a dropped index: what names it in the declaration of a commit */
    int level;       /* subtransaction nesting level */
};

/* A list of indexes with the transaction's changes. Zero it at first. */
struct index_txn_view {
    struct cairn_index_list list;
    uint64 generation; /* set it to 0 when the stored list is replaced */
};

/* Copies the change, and sets its level. */
extern void index_txn_add(struct index_change change);
/* Returns all changes as struct index_change, oldest first. */
extern const List *index_txn_changes(void);
/* Returns the newest change of the index, or NULL. */
extern const struct index_change *index_txn_find(uint64 id);
/* Moves the changes of the current subtransaction to its parent. */
extern void index_txn_pass_up(void);
/* Forgets the changes of this nesting level and above. */
extern void index_txn_forget(int level);

/* Returns a provisional name for a new index. */
extern char *index_txn_provisional_name(const char *name);
/* Returns true if the index, an item of a stored list, is provisional and another transaction's. */
extern bool index_txn_is_foreign(const struct cairn_index *index);

/* Returns `stored` without the indexes that the transaction has dropped, and with its own names. An
 * uncommitted index of another transaction has the name that it is to get, perhaps cut short, and is
 * not valid. The result borrows from both arguments, until the next change. */
extern const struct cairn_index_list *index_txn_view(struct index_txn_view *view,
                                                     const struct cairn_index_list *stored);
/* Returns true if a list with such an index has been read since the last call. */
extern bool index_txn_has_met_foreign(void);

#endif
