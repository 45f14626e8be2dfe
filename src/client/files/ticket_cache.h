/* The client's cache of tickets; ticket_cache.c explains it. For the client's core only.
 *
 * A ticket is a node's signed permission to access one of a file's internal records, such as its
 * linked inode. transport/exchange.c passes each response to a tickets_note_… function, and adds
 * the result of tickets_show to each request. It and call.c use tickets_fetch to get missing
 * tickets; an operation that is still denied after that fails with ERR_DENIED. The cache copies
 * what it stores. It is allocated on first use and belongs to the core, which frees it with
 * tickets_fini. */
#ifndef CLIENT_TICKET_CACHE_H
#define CLIENT_TICKET_CACHE_H

#include "base/internal_key.h"
#include "client/core_private.h"
#include "cluster/rights.h"

void tickets_fini(struct core *core);

/* In the next three functions, `time` is a commit time, or 0 for the present.
 * The record under `source` is expected to refer to `id`. */
void tickets_note_source(struct core *core, struct internal_id id, struct span source,
                         uint64_t time);
/* The record under `key` has these attributes. Remembers the key if they refer to a record. */
void tickets_note_record(struct core *core, struct span key,
                         const struct cairn_attributes *attributes, uint64_t time);
/* The same for a node's answer to a get or a lookup, which may carry a ticket. */
void tickets_note_meta(struct core *core, struct span key, const Cairn__V1__Meta *meta,
                       uint64_t time);
/* A write has succeeded. The keys under which it has stored references become their sources. */
void tickets_note_stored(struct core *core, const struct operation *operation);
/* Stores the ticket from the response to a write. `ticket` may be empty. */
void tickets_note_created(struct core *core, ProtobufCBinaryData ticket);

/* The tickets and lock place to send with these operations, valid until the next call. If memory
 * runs out, tickets_show marks the link as starved. */
struct tickets_shown {
    ProtobufCBinaryData tickets, lock_place;
};
struct tickets_shown tickets_show(struct core *core, struct link *link,
                                  const struct operation *const *operations, size_t count);

/* Like tickets_show, for gets of these keys. If memory is short, some tickets are missing. */
ProtobufCBinaryData tickets_show_reads(struct core *core, const ProtobufCBinaryData *keys,
                                       size_t count);

/* Reads the source keys to get the tickets that the operation lacks or, after a denial, to renew
 * all its tickets. Each is tried once per operation. Returns true if the operation now waits for
 * those reads; it is then routed again or finished. */
bool tickets_fetch(struct core *core, struct operation *operation, bool was_denied);
void tickets_abandon(struct core *core, struct operation *operation);

/* Whether a transaction creates a linked inode, which a node can check only if it gets all
 * items. */
bool tickets_need_one_frame(struct span batch);

/* Whether the user may write an internal key, judged by the key that last referred to it. */
bool tickets_may_write(const struct core *core, const struct rights_user *user, struct span key);
/* Whether the handle has a ticket to write it, which may have come through another hard link. */
bool tickets_have_write(const struct core *core, struct span key);

/* Passes the linked inodes and attribute lists that the handle knows to `take`, possibly more than
 * once. Stops at the first result that is not 0, and returns it. `take` must not use the cache. */
int tickets_list_records(const struct core *core, int (*take)(void *arg, struct internal_id id),
                         void *arg);

#endif
