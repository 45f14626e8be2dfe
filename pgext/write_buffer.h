/* write_buffer.h: the writes and row locks of a transaction, buffered until COMMIT. */
#ifndef PGEXT_WRITE_BUFFER_H
#define PGEXT_WRITE_BUFFER_H

#include "cairn_fdw.h"
#include "connection.h"

enum write_kind { WRITE_PUT, WRITE_DELETE };

/* One write. Newest first by key (older), and newest first over all (below), which is the stack
 * that subtransactions cut. */
struct write {
    enum write_kind kind;
    bool is_insert; /* made a row that was not there before */
    bool is_upsert; /* and would have changed one: that there is one by now is no duplicate */
    CommandId cid;
    int level; /* nesting of subtransactions */
    char *value; /* see write_value */
    int value_size;
    uint32 number; /* of the load that it was given to (load.c) */
    uint64 place;
    enum cairn_condition
        condition; /* what must hold in the store; only the oldest write of a key counts */
    uint64_t version;
    uint64_t expires_at_us; /* of a put; 0: it stays */
    bool is_end; /* of a put: the value is what the store has, only the row's end changes. So it is with all older ones */
    bool is_intact; /* the row's value is still that of its origin */
    Oid relid; /* of the table that wrote it, for messages */
    struct write_key *origin; /* where the store has the row; NULL: the transaction has made it */
    struct write *older, *below;
    struct write_key *key;
};

/* The put of a row that the store has under another key. */
static inline bool write_is_moved(const struct write *write)
{
    return write->kind == WRITE_PUT && write->origin != NULL && write->origin != write->key;
}

/* A large value that only gets another key: its bytes are not sent. */
static inline bool write_is_carried(const struct write *write)
{
    return write->value_size > CAIRN_VALUE_BYTES_MAX && write->is_intact && write_is_moved(write);
}

/* Too large for requests and transactions: it goes by itself. */
static inline bool write_is_large(const struct write *write)
{
    return write->value_size > CAIRN_VALUE_BYTES_MAX && !write->is_end && !write_is_carried(write);
}

struct write_key {
    struct write *newest; /* NULL: all were rolled back */
    struct write_key *previous;
    struct move *move; /* move.c's, during the commit; NULL: no row leaves it or arrives */
    int height, size;
    char *bytes;
    struct write_key *next[FLEXIBLE_ARRAY_MEMBER];
};

/* A row that SELECT … FOR UPDATE has read: it must still have this version at the commit. */
struct row_lock {
    struct row_lock *below; /* the one before; levels as of writes */
    bool is_read; /* it was only read, by a serializable transaction: of no interest if that writes nothing */
    int level, size;
    uint64_t version; /* 0: there was none */
    char key[FLEXIBLE_ARRAY_MEMBER];
};

extern struct write_buffer *write_buffer_get(struct connection *connection);
extern void write_buffer_lock(struct connection *connection, const char *key, int size,
                              uint64_t version, bool is_read);
/* The newest lock; NULL: none. */
extern struct row_lock *write_buffer_locks(const struct write_buffer *buffer);
extern struct write_key *write_buffer_find(struct write_buffer *buffer, const char *key, int size);
extern struct write_key *write_buffer_first_at_least(struct write_buffer *buffer, const char *key,
                                                     int size);
extern struct write_key *write_buffer_last_below(struct write_buffer *buffer, const char *key,
                                                 int size); /* size 0: the last of all */
extern struct write_key *write_buffer_first(struct write_buffer *buffer);
extern size_t write_buffer_count(const struct write_buffer *buffer); /* keys with writes */
extern uint64 write_buffer_bytes(const struct write_buffer *buffer);
/* Some row's key was changed, even if that was rolled back. */
extern bool write_buffer_has_moves(const struct write_buffer *buffer);

/* Appends one write; copies key and value. Raises 54000 beyond the server's write_bytes_max. */
struct write_request {
    enum write_kind kind;
    const char *key;
    int key_size;
    const char *value;
    int value_size;
    CommandId cid;
    bool is_insert, is_upsert;
    enum cairn_condition condition;
    uint64_t version;
    uint64_t expires_at_us;
    bool is_end; /* the row has this value already */
    bool keeps_value; /* the same, whatever else changes */
    const struct write *left; /* of an insert: the delete of the same row under its old key; NULL: it is new */
    Oid relid;
};
extern void write_buffer_add(struct connection *connection, const struct write_request *request);
/* The newest write to the key that a snapshot with this command id may see; NULL: none. */
extern struct write *write_visible(const struct write_key *key, CommandId curcid);
extern struct write *write_oldest(const struct write_key *key);
/* The value's bytes: in the buffer, or in the current memory context. */
extern char *write_value(const struct connection *connection, const struct write *write);
/* The newest of all. */
extern struct write *write_buffer_top(const struct write_buffer *buffer);
extern void write_buffer_subtransaction_abort(struct write_buffer *buffer, int level);
extern void write_buffer_subtransaction_commit(struct write_buffer *buffer, int level);

/* Drops the transaction's writes; for connection_each. */
extern void write_buffer_forget(struct connection *connection, void *arg);

#endif
