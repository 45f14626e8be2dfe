/* published.h: what a session knows of the published definition of each table that it uses.
 * docs/internals/safety.md#published-definitions describes the protocol.
 *
 * The definition of the table `orders` with the prefix `shop/o/` is the ordinary key
 * `shop/.sql-tables/orders`. So it is outside the table's rows, and the grants, history and backups
 * of `shop/` cover it. Each copy of the table has a *stamp* in its option `published`: the
 * published name, a slash, and a hash of the definition. ALTER appends a plus sign, which stays
 * until the copy is published or refreshed.
 *
 * A copy with the plus sign is compared with the published definition although its hash is equal.
 * Only the statements of the altering transaction are exempt, and its COMMIT is not. So it does not
 * matter what other servers have published and reverted since.
 *
 * ALTER TABLE of an outdated copy sets the stamp's hash to ffffffff. So the copy stays outdated
 * even if its old definition is published again. An outdated copy that ALTER has made equal to the
 * definition gets that definition's hash instead. */
#ifndef PGEXT_PUBLISHED_H
#define PGEXT_PUBLISHED_H

#include "pgext/cluster/connection.h"

#include "datatype/timestamp.h"

#define PUBLISHED_DIRECTORY ".sql-tables/"
#define PUBLISHED_HINT_IF_ABSENT                                                                   \
    "If cairn_drop(), an undo or a restore has removed it, run DROP FOREIGN TABLE. Otherwise "     \
    "check the server's endpoints, or store this copy's definition with cairn_publish()."

/* It lives as long as the backend. */
struct published {
    struct published_id {
        struct connection *connection;
        uint64 relid;
    } id;              /* hash key, must be first */
    char *key;         /* UTF-8 */
    char *stamp;       /* the table's; "" if it has none */
    char *value;       /* UTF-8; NULL if the key does not exist, or has not been read */
    uint32 hash;       /* of `value`; at first that of the stamp; 0 for none */
    uint64 generation; /* `value` was read after its publisher had finished */
    uint32 changes;    /* cairn_generation_changes at the last read */
    bool is_owned;     /* the table is */
    bool is_settled;   /* false while a transaction may be about to replace the definition */
    bool is_linked;    /* the key is a hard link, so each statement and commit reads it again */
    bool has_listed;   /* it has tried published_list */
    TimestampTz read_at;
    uint32 reported_hash;                  /* for the warning */
    struct cairn_generation_lookup lookup; /* see published_begin_search */
    struct {
        uint32 hash;
        uint64 generation, version;
    } indexed; /* the definition and the list of indexes that unique_record_check has accepted */
};

enum published_need {
    PUBLISHED_FOR_READING, /* never waits, and fails only if the definition is known to be new */
    PUBLISHED_FOR_WRITING, /* the same, but it waits for a publisher */
    PUBLISHED_FOR_CERTAIN, /* waits, and raises an error if the key cannot be read */
};

/* Convert between the database's encoding and UTF-8. */
extern const char *published_to_cluster(const char *text);
extern char *published_from_cluster(const char *bytes, size_t size);

extern char *published_key(const char *prefix, const char *name);
/* Returns the name under which the table was last published or imported, or else its own. */
extern const char *published_name(const struct table *table);
/* Returns false if the table's prefix and name rule out a definition. */
extern bool published_is_possible(const struct table *table, const char *name);
extern uint32 published_hash(const void *value, size_t size);
extern char *published_stamp(const char *name, uint32 hash);
extern const char *published_altered_stamp(const char *stamp);

/* Asks the cluster nothing. */
extern struct published *published_get(struct connection *connection, const struct table *table);
/* Whether a node has reported a new generation of any definition since the last read. */
extern bool published_may_have_changed(const struct published *published);
/* Whether the last read is too old to rely on. */
extern bool published_is_due(const struct published *published);
/* Reads the definition as this transaction sees it. That usually takes one round trip. */
extern void published_read(struct published *published, enum published_need need);
/* These two find out whether a table without a stamp has been published. The first does not wait,
 * and its request travels with the caller's next one. The second reads the definition if so. */
extern void published_begin_search(struct published *published);
extern void published_end_search(struct published *published);
/* Whether the table was imported from the definition, or has published it. */
extern bool published_has_stamp(const struct published *published);
/* Whether the table has been altered since then. */
extern bool published_is_altered(const struct published *published);
/* Returns the definition, or NULL if there is none. Raises an error if it is malformed. */
extern struct definition *published_parse(struct published *published);
/* Raises an error unless the definition and its user are both owned, or neither is. */
extern void published_check_kind(const struct definition *definition, bool is_owned);
/* Raises the error for an owned table whose definition does not exist. */
extern void published_refuse_absent(const char *name, const char *key) pg_attribute_noreturn();

/* Gives the definition a generation if it has none, as when 0.3.0 has published it. That lets
 * tables without a stamp find it. It does nothing unless the table is a current copy. */
extern void published_list(struct published *published, const char *prefix);
extern bool published_is_locked(struct connection *connection, const char *key);
/* Holds back the writers of all copies until the transaction ends. Afterwards, those whose
 * definition does not have `hash` read it again. Returns the status. */
extern int published_fence(struct connection *connection, const char *key, const char *prefix,
                           uint32 hash);

#endif
