/* Inside of requests: shared by request.c (life), request_route.c (routing, forwarding), verb_kv*.c, verb_scan.c and verb_admin.c.
 *
 * A verb is a struct request_verb, named in tbl/verbs.def. It sees the node by request->host alone. */
#ifndef REQUEST_REQUEST_PRIVATE_H
#define REQUEST_REQUEST_PRIVATE_H

#include "base/batch.h"
#include "base/hashtab.h"
#include "base/internal_key.h"
#include "proto/client.pb-c.h"
#include "query/generation_list.h"
#include "request/request.h"
#include "request/request_fetch.h"
#include "request/snapshot/snapshot.h"
#include "store/command.h"
#include "wire/get_message.h"
#include "wire/message.h"

struct request;
struct forward;

/* What becomes of a verb's requests. Each call may answer, which frees the request unless more answers are to follow (request_tell). Only
 * start must be there; a verb that always answers at once needs no other. */
struct request_verb {
    void (*start)(struct request *request, const struct frame *frame);
    /* It was parked: time has passed since. */
    void (*look_again)(struct request *request);
    /* Another node has answered what was forwarded to it; or its link broke before that. */
    void (*answered)(struct forward *forward, const struct frame *frame);
    void (*lost)(struct forward *forward);
    /* Its deadline has passed: it is to be answered with what is known. */
    void (*expire)(struct request *request);
    /* Optional. Whether it waits only for groups that request_is_stranded names, and the client
     * may safely repeat it at another node. If so, it is expired before its deadline. */
    bool (*is_stranded)(const struct request *request);
    /* It is about to be freed. */
    void (*drop)(struct request *request);
};

enum operation_state {
    OPERATION_NEW,       /* to be dispatched; also while parked: no primary is known right now */
    OPERATION_WRITING,   /* in a partition here */
    OPERATION_READING,   /* waits for a partition's leave to read */
    OPERATION_READABLE,  /* leave was given; read when the whole request is answered */
    OPERATION_FORWARDED, /* another node was asked */
    OPERATION_DONE,
};

/* One key's part of a request. */
struct operation {
    struct request *request;
    Cairn__V1__Operation__Kind kind;
    enum operation_state state;
    uint32_t group;
    bool maybe_applied;       /* an earlier try may have been applied; the session keeps a retry from doing it twice */
    bool has_session;
    bool ack_all;
    bool is_led_only;         /* a read that a follower could not serve: goes to the primary */
    bool is_alone;            /* a read that asks nobody: judged again after it, see kv_settle */
    bool is_control;          /* of a key of the control group: asked by nodes, or by the verb users */
    Cairn__V1__Space space;   /* what the key names */
    bool was_read_here;
    bool is_tentative;        /* a read that reports its log index in staleness_ms */
    bool guards_xattrs;       /* of a delete: see files/xattr_guard.h */
    bool is_paced;            /* a new write that waits for its turn */
    uint32_t weight;          /* while WRITING: see pacing_begin_write */
    Cairn__V1__Consistency consistency; /* of a read; becomes linearizable when the weaker way is barred */
    uint64_t max_staleness_ms;          /* 0: any */
    struct span key;          /* the request's arena */
    struct blob *command;     /* writes */
    uint64_t not_after_us;    /* writes: as in Session */
    struct replica *replica;
    /* The result. */
    int status;
    struct store_result result;
    bool has_record;
    uint64_t staleness_ms;    /* stale gets */
    const char *text;         /* more for people than the status says; NULL: nothing */
    /* What follows is written before it is read, and need not be cleared. */
    uint64_t id;                /* in the space NOTES: the file's id, */
    struct span ancestors;      /* and those above it, in the request's arena */
    uint32_t slice_offset, slice_size; /* in the space CHUNKS: as in GetRequest */
    struct replica_write write; /* while WRITING */
    struct replica_read read;   /* while READING */
    struct record record;         /* if has_record: gets, what another node answered (arena), or is read at the end */
};

/* A question passed on to another node. */
struct forward {
    struct request *request; /* NULL: nobody waits any more */
    struct list link_in_request;
    uint64_t id;
    uint64_t node_id; /* to which it was sent */
    uint32_t group;  /* one of those that it is about, */
    uint64_t leader; /* and the node that led it then */
    bool was_silent; /* the node that was asked, already then: there was none better */
    struct operation **operations; /* of a multi; NULL: a scan's part */
    size_t count;
    struct scan_source *source;
    struct txn_step *step;
    struct fanout *fanout;
};

struct request {
    struct list link;        /* all requests, or the free ones */
    struct list origin_link;
    struct list parked_link;
    struct list turn_link;   /* in one of the queues of share/ */
    struct account *account; /* of its user; NULL: none */
    const struct request_host *host;
    const struct request_verb *handler; /* NULL: none was found yet */
    struct request_origin *origin; /* NULL: gone */
    uint64_t id, trace_id;
    size_t counted_bytes; /* its part of origin->bytes */
    size_t exempt_bytes;  /* of its arena, which origin->bytes leaves out; set by its verb */
    size_t fetched_bytes; /* see outflow_keep_fetched */
    bool *is_freed;       /* while its verb starts: where request_free reports; else NULL */
    uint16_t verb, flags;
    uint8_t hops;
    bool is_waiting;  /* see request_set_waiting */
    uint8_t named_size; /* see request_name_key */
    bool is_gathered; /* a get that came with others: its answer may leave with others */
    uint64_t started_us, deadline_us;
    uint64_t newest_time; /* of its results: the answer tells it, or a later one */
    struct span subject;  /* for sampler.h: the file of a chunk, or the prefix of a scan (arena) */
    struct arena arena;
    ProtobufCAllocator allocator;
    struct operation *operations;
    size_t operation_count, unfinished;
    struct list forwards;
    struct scan *scan;
    struct journal_reading *journal;
    struct txn *txn;
    struct snapshot_opening *opening;
    struct snapshot_round *round;
    struct snapshot_pin *pin;
    struct validation *validation;
    struct watching *watching;
    struct renewal *renewal;
    struct acquisition *acquisition;
    struct lookup *lookup;
    struct row_lock *row_lock;
    const Cairn__V1__GenerationResponse *raised; /* the answer, if the list can be stored */
    union { /* by handler */
        struct fence_listing *fence_listing;
        struct usage_reading *usage;
        const ProtobufCMessage *meter_request;
        const Cairn__V1__IndexesRequest *index_listing;
    };
    struct ordering *ordering;
    Cairn__V1__UsersRequest *users_change;
    union { /* by handler; verb_history_private.h */
        struct history_request *history;
        struct step_work *history_step;
        struct broadcast *broadcast;
    };
    struct audit_event *audit;  /* to be logged when it ends, newest first (audit.h) */
    struct shown *shown;        /* what its tickets prove (tickets.c); NULL: nothing */
    struct internal_id created; /* the internal record that it creates if it succeeds */
    const char *refused;   /* the key that the asker has no right to, for people; NULL: none */
    bool may_have_written; /* a write was proposed or passed on */
    bool is_given_up;      /* expired early: ERR_UNAVAILABLE is reported as ERR_NOT_PRIMARY */
    bool is_finished;
    bool is_delayed; /* see verb_kv_fetch.c */
    struct store_wait fetching;
    struct operation single; /* room for the common case, */
    uint8_t small_key[64];   /* and for its key */
};

/* Bytes of a request that are cleared when it is used again. */
#define REQUEST_CLEARED_BYTES \
    (offsetof(struct request, single) + offsetof(struct operation, write))

/* Another node. */
struct request_peer {
    struct peer_link *link;
    struct request_origin origin; /* what it asks here */
    struct hashtab forwards;      /* what it is asked: id → struct forward that waits for its answer */
    uint32_t unconfirmed_handovers; /* of row locks, on the present connection */
};

extern const struct request_verb verb_usage, verb_meter;
extern const struct request_verb verb_history, verb_history_step, verb_journal, verb_row_lock;
extern const struct request_verb verb_validate;
extern const struct request_verb verb_top;
extern const struct request_verb verb_compact;
extern const struct request_verb verb_mounts;
extern const struct request_verb verb_chunk_hold;
extern const struct request_verb verb_indexes;
extern const struct request_verb verb_generation;
extern const struct request_verb verb_clients, verb_active;
extern const struct request_verb verb_kv, verb_scan, verb_txn, verb_outcome, verb_stage,
    verb_snapshot, verb_step, verb_pin, verb_topology, verb_status, verb_watch, verb_users,
    verb_node, verb_raise, verb_fences, verb_lease_renew, verb_lease_acquire, verb_lookup;

static inline struct requests *request_owner(const struct request *request)
{
    return container_of(request->host, struct requests, host);
}

/* Another replica may do better: the answer of a node that is asked in place of the asker is no end. */
static inline bool request_is_elsewhere(int status)
{
    return status == ERR_NOT_PRIMARY || status == ERR_UNAVAILABLE || status == ERR_WRONG_PARTITION || status == ERR_SHUTDOWN;
}

/* --- request_standby.c: what a standby refuses. The request_judge_… wrappers return 0 or an error,
 * and cost an ordinary cluster one comparison or two. */

int request_refuse_loading(const struct request *request, const char **text);
int request_refuse_writer(struct request *request);
static inline bool request_is_on_standby(const struct request *request)
{
    const struct topology *topology = request->host->groups->topology;
    return topology && standby_is_active(topology->standby_role);
}
/* When it arrives, and again when a read snapshot has been taken for it. */
static inline int request_judge_loading(const struct request *request, const char **text)
{
    return request_is_on_standby(request) ? request_refuse_loading(request, text) : 0;
}
/* For each write of a key or chunk, and each row lock. */
static inline int request_judge_writer(struct request *request)
{
    return request_is_on_standby(request) || (request->origin && request->origin->is_restorer)
               ? request_refuse_writer(request)
               : 0;
}

/* --- request_authorize.c: what clients may do; see request/access.h. 0, or the refusal, which is in the log then. */

int request_refuse_asker(struct request *request, const char **text);
int request_refuse_read(struct request *request, struct span key);
int request_refuse_write(struct request *request, const struct batch_item *write);
/* Logs and counts a denial, and returns ERR_DENIED. */
int request_deny(struct request *request, const char *what, struct span key);
static inline bool request_is_judged(const struct request *request)
{
    return request_owner(request)->access.is_on && request->origin && !request->origin->is_node;
}
/* Whether who asks may change the cluster and its users. Where there are no users everybody may. */
static inline bool request_is_by_admin(const struct request *request)
{
    return !request_is_judged(request) || request->origin->principal->user->is_admin;
}
/* Whether the user is an administrator or has the backup right. */
static inline bool request_may_back_up(const struct request *request)
{
    return request_is_by_admin(request) || request->origin->principal->user->is_backup;
}
/* Once, when it arrives. */
static inline int request_judge_asker(struct request *request, const char **text)
{
    if (!request_is_judged(request)) {
        return 0;
    }
    const struct principal *principal = request->origin->principal;
    if (principal && principal->user && principal->seen == request_owner(request)->access.changes) {
        *text = NULL;
        return 0;
    }
    return request_refuse_asker(request, text);
}
static inline int request_judge_read(struct request *request, struct span key)
{
    return request_is_judged(request) ? request_refuse_read(request, key) : 0;
}
static inline int request_judge_write(struct request *request, const struct batch_item *write)
{
    int status = request_judge_writer(request);
    return status == 0 && request_is_judged(request) ? request_refuse_write(request, write)
                                                     : status;
}
/* Finds the author of a write that has just arrived; `session` may be NULL. The result is borrowed
 * for this turn. Returns false if the claim or a forwarded user is malformed. */
bool request_take_author(const struct request *request, const Cairn__V1__Session *session,
                         struct author *out);
/* Cuts a scan's range down to what may be read of it, in the request's memory; see rights_narrow. ERR_DENIED: nothing; ERR_NO_MEMORY. */
int request_narrow(struct request *request, bool is_reverse, struct span *from, struct span *to, struct span *next);

/* --- request.c */

void request_fail(struct request *request, int status, const char *text);
/* The group isn't led here, and the request may not be passed on: says who leads it, as far as is known. */
void request_fail_elsewhere(struct request *request, int status, uint32_t group);
/* Its message could not be unpacked: it is malformed, or there is no memory for it. */
void request_fail_unpack(struct request *request);
/* As request_origin's. */
size_t request_room(const struct request *request);
/* There is no memory for its answer: it fails with ERR_NO_MEMORY or, if it may have written something, its connection closes. */
void request_starve(struct request *request);
/* Sends the answer and frees the request. message may be NULL. */
void request_answer(struct request *request, int status, uint16_t flags, const ProtobufCMessage *message,
                    const struct conn_piece *pieces, size_t count);
/* The same for a message that is packed already. */
void request_answer_packed(struct request *request, int status, uint16_t flags, struct span message,
                           const struct conn_piece *pieces, size_t count);
/* Sends the answer, and the request goes on without an asker. False: there is no memory, nothing was sent. */
bool request_answer_and_stay(struct request *request, int status, const ProtobufCMessage *message);
/* Detaches the request from its sender, which gets no answer. */
void request_leave_origin(struct request *request);
/* A request that nobody asked for. NULL: none can be begun now. */
struct request *request_begin_own(struct requests *requests, const struct request_verb *handler, uint32_t timeout_ms);
/* An answer that others will follow: the request stays. False: there is no memory, nothing was sent. */
bool request_tell(struct request *request, const ProtobufCMessage *message, const struct conn_piece *pieces, size_t count);
/* Answers a get that found something, beside others if it came with others. */
void request_answer_get(struct request *request, const struct get_answer *answer, struct span value, bool has_value);
/* From now on the request does not count toward LIMIT_CONN_REQUESTS. Something else must bound the
 * number of such requests. */
void request_set_waiting(struct request *request);
/* Keeps the beginning of a key for the log line about slow requests. Not for the verbs on keys. */
void request_name_key(struct request *request, struct span key);
void request_park(struct request *request);
/* The same in front of all others: it had its turn, and met a lock that was faster. */
void request_park_first(struct request *request);
/* Whether the request's write of `key` must wait for the rename of a directory (txn/reservations.h).
 * It waits for at most half of its timeout, so that it can still succeed. */
bool request_yields(struct request *request, struct session_id session, struct span key);

/* --- verb_kv_answer.c */

/* A record's, as it travels; the room must last as long. */
struct request_meta {
    Cairn__V1__Meta meta;
    Cairn__V1__Attributes attributes;
    uint8_t ticket[TICKET_BYTES];
};
Cairn__V1__Meta *request_make_meta(struct request *request, struct span key,
                                   const struct record *record, uint64_t past_time,
                                   struct request_meta *room);

/* --- share/verb_clients.c */

/* Formats the id of the request's client, or "" if it came from a node. */
enum { REQUEST_CLIENT_ID_BYTES = LIMIT_NAME_BYTES + 24 };
void request_client_id(const struct request *request, char out[REQUEST_CLIENT_ID_BYTES]);
/* Returns "" if the cluster has no users, or if the credentials are not those of a user. */
const char *requests_user_of(const struct requests *requests, struct principal *principal);

/* --- verb_history_admin.c */

struct history_admin *history_admin_new(struct requests *requests);
void history_admin_free(struct history_admin *admin); /* NULL allowed */

/* --- index/verb_generation.c */

/* Returns a view of this node's list, which is valid in this turn. */
struct generation_list request_generations(const struct requests *requests);
/* Whether the key is the published definition of a table on whose rows the user has a grant. */
bool generation_is_used_by(const struct requests *requests, const struct rights_user *user,
                           struct span key);
/* Answers a request that has tried to store a raised generation. */
void generation_answer(struct request *request, int status);

/* --- index/verb_indexes.c */

/* Adapts the result of that verb's get or put, before it is answered. */
void indexes_finish(struct request *request, struct operation *operation);

/* --- verb_users.c */

/* A packed list of users without the secret that signs tickets. */
struct span users_without_secret(struct span packed);

/* --- audit_users.c */

/* Adds the audit events for replacing the node's list of users by `new`. */
void audit_users(struct request *request, const struct rights *new);

/* --- request_route.c */

void request_free_peers(struct requests *requests);
/* A link to a node that has a replica of the group; NULL: none now, or the request may not go further. */
struct peer_link *request_link_to_replica(struct request *request, uint32_t group);
/* The partition's primary is not here: link to it, or NULL with *status: 0 = none known now (park), else the failure. */
struct peer_link *request_link_to(struct request *request, uint32_t group, int *status);
/* To who holds the group in a snapshot, or knows who does; as request_link_to. */
struct peer_link *request_link_to_snapshot(struct request *request, uint64_t id, uint32_t group, int *status);
/* Whether this node has no route to a primary of the group and should stop waiting for one. */
bool request_is_stranded(const struct request *request, uint32_t group);
/* Why the group has no primary, for people. */
const char *request_tell_reach(struct request *request, uint32_t group);
/* The other node could not reach the primary of the forward's group. Call after noting its hints. */
void request_forward_refused(const struct forward *forward);
/* Nodes that say nothing any more: what another one can answer by now is asked there. */
void request_leave_silent(struct requests *requests, uint64_t now_us);
/* group: one of those that it is about. NULL: there is no memory, nothing was sent. */
struct forward *request_forward(struct request *request, struct peer_link *link, uint32_t group, uint16_t verb, const ProtobufCMessage *message,
                                const struct conn_piece *pieces, size_t count);
/* Like request_forward, for a request that may wait at the other node with nothing to report. That
 * node does not count as silent meanwhile. */
struct forward *request_forward_patient(struct request *request, struct peer_link *link,
                                        uint16_t verb, const ProtobufCMessage *message);
/* No node pauses its writes for longer, for a read snapshot or a named one. */
enum { REQUEST_PAUSE_US_MAX = 1000 * 1000 };
/* Returns how long nodes may pause their writes for a step that all of them must answer: the time
 * for the slowest link, plus `slack_us` for the work. Time that step with round_trip_begin. */
uint32_t request_pause_us(const struct request_host *host, uint32_t slack_us);

/* --- request.c: memory */

/* What its memory is for from now on. */
void request_set_kind(struct request *request, enum mem_kind kind);
/* Zeroed memory that lives as long as the request; NULL when there is none. */
void *request_try_alloc(struct request *request, size_t size);
/* Many pieces: request_reserve finds room for `count` pieces of `size` bytes together (false: there is none), request_take gives it
 * out, zeroed. */
bool request_reserve(struct request *request, size_t size, size_t count);
void *request_take(struct request *request, size_t size);
void request_make_hint(struct request *request, uint32_t group, Cairn__V1__Hint *hint);

/* A get that is unpacked already (verb_kv_take.c). */
void kv_start_get(struct request *request, const struct get_question *get);

#endif
