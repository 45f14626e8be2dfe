/* Refuses the writes that would add to an exceeded quota. Primaries do that before they propose, so
 * applying an entry never depends on a quota.
 *
 * To *weigh* a write is to compare it with the record that it replaces. A write of one key is
 * weighed and judged by its primary. A transaction's parts are weighed by their primaries, and its
 * coordinator judges the sum, so a rename within a prefix weighs nothing.
 *
 *   Q1  A write whose condition does not hold is never refused, so the client gets the error that
 *       it expects, and a repeated write gets its earlier result.
 *   Q2  A directory marker weighs nothing if a removal or a rename may need it: in a transaction, or
 *       without a mode.
 *   Q3  An overcharged quota counts as exceeded while space is short on any node. The list says that
 *       a round of the meter later. A node acts on its own shortage at once, so it never trims
 *       history before it refuses.
 *   Q4  Under such a quota, a write frees nothing if history may keep the old value. A delete then
 *       weighs no bytes, and works. A rename weighs as much as the copy that it leaves behind.
 *   Q5  The keys of linked inodes and attribute lists do not name their files. So a put of one is
 *       also judged by its user, and may add nothing if one of that user's write grants lies within
 *       such a quota.
 *
 * A node without quotas pays one comparison for each write. Weighing a transaction costs one more
 * round trip. The coordinator does not see the items of a staged transaction, so it has all of
 * those weighed. Nodes whose lists differ answer ERR_BUSY, and the client tries again. Q5 does not
 * apply to transactions: those that write such records, as an undo does, also write the file's
 * name.
 *
 * Three writes do not name the key that they add to:
 *
 *   - A chunk's upload is weighed each time that it reserves chunk numbers.
 *   - For a transaction's large value, the put of its temporary key announces the final key and the
 *     size.
 *   - For writes to linked inodes, an exceeded quota lists its 16 most recently changed inodes.
 *
 * A mount stores a file at its close, whose result shells ignore. So each renewal of a cache lease
 * carries the hashes of the exceeded prefixes, and the mount fails `open` and `write` itself. */
#ifndef REQUEST_QUOTA_GUARD_H
#define REQUEST_QUOTA_GUARD_H

#include "request/request_private.h"

/* Whether the primary has applied all writes of earlier terms. Until then, a write must wait instead
 * of being refused. */
static inline bool quota_guard_is_ready(const struct replica *primary)
{
    return replica_applied(primary) >= replica_raft(primary)->noop_index;
}

/* Whether this node has less than one of QUOTA_SPARE_PARTS left in its store or on its disk. */
bool quota_guard_is_space_short(const struct requests *requests);

/* Returns ERR_QUOTA if the prefix may get no new named snapshot or index (Q3), and otherwise 0. */
int quota_guard_prefix(const struct requests *requests, struct span prefix, struct err *err);
/* The same for store_indexes_limit. `ctx` is the struct requests. */
bool quota_guard_refuses_build(void *ctx, struct span prefix);

extern const char quota_guard_wait[];

/* Returns NULL if the packed command for one key may be proposed, quota_guard_wait if it must be
 * tried again later, and otherwise the text for ERR_QUOTA. Call it only if the node has quotas. */
const char *quota_guard_key(struct request *request, struct store_replica *store, struct span key,
                            const struct blob *packed);

/* Whether a quota above the key is exceeded, so that quota_guard_key will read its record. */
bool quota_guard_is_exceeded(const struct requests *requests, struct span key);

/* What a transaction adds to each quota of one version of the list. It lives in its request. */
struct quota_weights {
    uint64_t version;
    size_t count;
    bool is_doomed; /* Q1 */
    struct quota_weight {
        int64_t keys, bytes;
    } items[];
};

/* Whether a transaction with these items must be weighed. The items of a staged one are not known,
 * so `items` is empty. Call it only if the node has quotas. */
bool quota_guard_concerns(const struct request *request, struct span items);
/* Returns zero weights for the node's list, or NULL if out of memory. */
struct quota_weights *quota_weights_new(struct request *request);
/* Adds the weights of a part. Returns 0; ERR_LOCKED, with nothing added, if the caller must wait for
 * another transaction; or ERR_BUSY if the node has another list by now. */
int quota_weights_add_part(struct request *request, struct quota_weights *weights,
                           struct store_replica *store, const struct command *part);
/* Packs the weights into the request's memory. The result is NULL if that fails. */
ProtobufCBinaryData quota_weights_pack(struct request *request,
                                       const struct quota_weights *weights);
void quota_weights_add_packed(struct quota_weights *weights, struct span packed);
/* Returns 0, ERR_BUSY as above, or ERR_QUOTA and its text. */
int quota_weights_judge(struct request *request, const struct quota_weights *weights,
                        const char **text);

#endif
