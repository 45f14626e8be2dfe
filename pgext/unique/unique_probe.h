/* unique_probe.h: finds the row that has a value under a unique index, as the transaction sees it.
 *
 * That *holder* is one of the transaction's own rows, or a stored row that it has not written.
 *
 * I1: The value is locked first, and looked up afterwards. If it has no holder, the lock stays, so no
 *     other transaction can commit the value.
 * I2: If it has a holder, the lock is released. So nobody waits for a row while holding its value,
 *     or the reverse, and statements that change nothing cannot deadlock.
 *
 * I2 releases the value's lock because the row's writer may need it. The wrapper then asks for the
 * row's lock. If the grant is immediate and has the version that the lookup saw, nobody was
 * changing the row. Otherwise it waits, and looks the value up again. DO NOTHING makes these
 * requests for a whole batch in one round trip.
 *
 * Connections of one transaction share its locks. So a check also searches the uncommitted writes
 * of the other connections whose nodes report the same cluster id. */
#ifndef PGEXT_UNIQUE_PROBE_H
#define PGEXT_UNIQUE_PROBE_H

#include "pgext/unique/unique_lock.h"
#include "pgext/unique/unique_scan.h"
#include "pgext/txn/write_buffer.h"

#include "utils/hsearch.h"

/* A unique index in one transaction. It lives as long as the write buffer. If the written tables
 * disagree on which keys are rows, the index has one of these for each variant. */
struct unique_constraint {
    struct unique_index *index;
    const char *variant; /* unique_index_variant */
    struct unique_locks locks;
    bool is_dropped;
    uint16 bit;            /* in write.unique_settled; 0 if the transaction has too many indexes */
    HTAB *claims;          /* by hash: the written keys that have had a value */
    uint32 claimed_serial; /* `claims` has the writes up to this one */
    uint32 checked_serial; /* all writes up to this one have been checked */
    uint32 end_serial;     /* if not 0, the writes from this one on belong to another variant */
};

/* One value. The caller sets the first two members, and zeroes the rest. */
struct unique_probe {
    const struct unique_value *value;
    const struct write_key *except; /* the row that is to have the value; may be NULL */
    bool is_looked_up, is_locked;
    struct unique_holders stored; /* what the lookup has found */
    bool is_stable;               /* no other transaction was changing a holder */
};

/* Returns the value of a buffered write, or NULL. */
extern struct unique_value *unique_write_value(const struct unique_constraint *constraint,
                                               const struct write *write);
/* Returns true for a put under the index whose value is not known to be unique. */
extern bool unique_write_is_open(const struct unique_constraint *constraint,
                                 const struct write *write);
/* Makes the values of the newest writes known to unique_probe_holder. */
extern void unique_claim_writes(struct unique_constraint *constraint);
/* Returns true if the transaction has given the value to a row, through this connection. */
extern bool unique_is_claimed(struct unique_constraint *constraint,
                              const struct unique_value *value);

/* Locks and looks up many values together, in the current memory context. Call unique_lock_expect
 * first. Without `waits`, it stops at the first busy lock. Returns how many it has looked up. */
extern int unique_probe_all(struct unique_constraint *constraint, struct unique_probe *probes,
                            int count, bool waits);
/* An index that another transaction is creating may yet be rolled back, so it must not refuse or
 * skip a row before that transaction has ended. This waits for that, and returns false if the index
 * is gone then. */
extern bool unique_await_creator(struct unique_constraint *constraint);
/* Returns the holder's key, or NULL if there is none. It locks and looks up the value if needed. */
extern text *unique_probe_holder(struct unique_constraint *constraint, struct unique_probe *probe);
/* Like unique_probe_holder. As for a local table, it first waits for a transaction that is changing
 * or deleting the holder. */
extern text *unique_probe_await(struct unique_constraint *constraint, struct unique_probe *probe);
/* Sets is_stable in those of the looked-up probes for which unique_probe_await need not wait. It
 * takes one round trip for all of them. */
extern void unique_probe_try_holders(struct unique_constraint *constraint,
                                     struct unique_probe *probes, int count);
/* Releases the probe's lock, if it has one, and forgets its lookup. */
extern void unique_probe_reset(struct unique_constraint *constraint, struct unique_probe *probe);

#endif
