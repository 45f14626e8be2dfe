/* What the files of the client's heart share; nobody else includes it but the simulated clients (t/sim/env/caller.c).
 *
 *   core.c     open, close, step, timers, errors for people
 *   write_session.c  the numbers of writes
 *   write_outcome.c  whether a write may be sent again, and what became of it
 *   link.c     one link a node: connecting, hello, frames in and out, what waits for which answer
 *   bulk.c     a second link for bulk data, and what counts as progress
 *   mismatch.c decides when another cluster has replaced this one
 *   witnesses.c checks the first topology with the other endpoints
 *   route.c    topology, primaries, which link a key goes to
 *   call.c     the life of an operation: submitted, routed, repeated, finished
 *   exchange.c operations to frames, frames to results
 *   stream.c   scans
 *   snapshot.c snapshots
 *   watcher.c  watches: places in all partitions, kept by asking again and again
 *   txn.c      transactions: attempts, and what is read when a condition failed
 *   stage.c    what large ones send before
 *   ask.c      questions to one node
 *   path_lookup.c     what stands under a name, and below it
 *   tickets.c  access to the internal records of files
 *   own_rights.c  what the user may do, for who wants to know before he asks
 *
 * Who points to whom: a call owns its operations; an operation that was sent is named by up to
 * OPERATION_FLIGHTS flights, which the links own; both sides are unhooked together (call.c). A
 * question (topology, status, a page of a scan) is embedded in its owner and named by at most one
 * link queue or flight. */
#ifndef CLIENT_CORE_PRIVATE_H
#define CLIENT_CORE_PRIVATE_H

#include "base/attributes.h"
#include "base/author.h"
#include "base/check.h"
#include "base/file_id.h"
#include "base/hashtab.h"
#include "base/issuance.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/name.h"
#include "base/slots.h"
#include "client/core.h"
#include "client/files/record_stamp.h"
#include "client/large/slice_pool.h"
#include "proto/client.pb-c.h"
#include "wire/frame.h"
#include "wire/message.h"

enum {
    CORE_SEEDS_MAX = LIMIT_NODES,
    CORE_HELLO_TIMEOUT_US = 1000 * 1000, /* connecting and hello together */
    CORE_LINK_BACKOFF_MIN_US = 20 * 1000,
    CORE_LINK_BACKOFF_MAX_US = 1000 * 1000,
    /* A link that owes answers and says nothing for so long is given up. Before that it is asked for a sign of
     * life: a node may keep a request to its deadline, until it finds a primary. */
    CORE_SILENCE_US = 3000 * 1000,
    CORE_PULSE_US = 150 * 1000,
    /* So long what a node said explains a failure better than that another can't be reached. */
    CORE_TOLD_US = 3000 * 1000,
    /* So long before a request's own deadline, at most, the nodes are to answer with what they know. Longer than
     * a node's look at its deadlines and the way back take. */
    CORE_WORD_US = 200 * 1000,
    /* A timer that is overdue by this much shows that the program was away: see core_set_now. */
    CORE_AWAY_US = 200 * 1000,
    CORE_RETRY_MIN_US = 5 * 1000,
    CORE_RETRY_MAX_US = 200 * 1000,
    /* A link that doesn't come up, or says nothing, so long: another node is asked too. Longer than what
     * a loaded node takes for an answer, shorter than an election. Not for larger values. */
    CORE_HEDGE_US = 300 * 1000,
    CORE_HEDGE_BYTES_MAX = 64 << 10,
    /* A call with more bytes than this is bulk data. They take 100 ms at 5 Mbit/s. */
    CORE_BULK_BYTES = 64 << 10,
    /* So many failed attempts restart a request's timeout if their bytes were moving. More would let
     * a request that is always refused go on for ever. */
    CORE_RENEWALS_MAX = 3,
    CORE_REDIRECTS_AT_ONCE = 3, /* follow hints without waiting so often in a row */
    /* A write's client time must be recent: entries far past it are refused as unknown. After
     * so long without a word from the cluster, a new write first asks for the time. */
    CORE_TIME_AGE_US = 60 * 1000 * 1000,
    CORE_TOPOLOGY_TIMEOUT_US = 1000 * 1000,
    CORE_TOPOLOGY_PAUSE_US = 50 * 1000, /* between two fetches */
    /* Payload of one MULTI frame; one operation may exceed it. */
    CORE_MULTI_BYTES = 1 << 20,
    /* A transaction's items that go in one frame; larger ones go piece by piece, sorted by partition. */
    CORE_TXN_BYTES = 4 << 20,
    CORE_PIECE_BYTES = 1 << 20,
    /* Values up to that are copied beside their head; larger are sent from where they are. */
    CORE_COPY_BYTES = 2048,
    OPERATION_FLIGHTS = 3,
    /* Calls of one operation and flights of one are used again, up to so many of each. */
    CORE_KEPT_MAX = 64,
    /* Key and value of a call that is kept. */
    CALL_SMALL_BYTES = 512,
};

/* Questions are cancelled by ids like calls', which are those of their slots: far below. */
#define CORE_FIRST_ASK (1ull << 63)

/* The library's attributes and the caller's: cairn.h stands alone. */
static inline struct cairn_attributes attributes_for_caller(const struct attributes *from,
                                                            bool shows_stamp)
{
    struct cairn_attributes to = { .mask = from->mask & ATTRIBUTE_ALL,
                                   .mode = (uint16_t)from->mode,
                                   .uid = from->uid,
                                   .gid = from->gid,
                                   .flags = from->flags,
                                   .form = attributes_are_name(from)   ? CAIRN_NAME
                                           : from->form == FORM_INLINE ? 0
                                                                       : CAIRN_LARGE,
                                   .mtime_us = from->mtime_us,
                                   .expires_at_us = from->expires_at_us };
    to.mask |= from->stamp & STAMP_UNFINISHED ? CAIRN_ATTR_UNFINISHED : 0;
    if (shows_stamp && stamp_rewrites(from->stamp) != 0) {
        record_stamp_set(&to, from->stamp);
    }
    return to;
}

/* The caller's meta was filled. A name's own version is told apart from its content's. */
static inline void meta_note_name(struct cairn_meta *meta)
{
    meta->version |= meta->attributes.form == CAIRN_NAME ? NAME_VERSION : 0;
}

/* See cairn_file_id. */
static inline uint64_t meta_file_id(struct span key, const struct cairn_meta *meta)
{
    return meta->id != 0 || meta->attributes.form == CAIRN_NAME
               ? meta->id
               : file_id_derive(key, meta->version);
}

/* The form is what the caller's value is, which he doesn't say here: others copy attributes from one key to another. */
static inline struct attributes attributes_of_caller(const struct cairn_attributes *from)
{
    struct attributes to = { .mask = from->mask & ATTRIBUTE_ALL,
                             .mode = from->mode,
                             .uid = from->uid,
                             .gid = from->gid,
                             .flags = from->flags,
                             .mtime_us = from->mtime_us,
                             .expires_at_us = from->expires_at_us };
    if (from->mask & CAIRN_ATTR_TTL) {
        uint64_t ms = from->expires_at_us / 1000 + (from->expires_at_us % 1000 != 0);
        to.mask |= ATTRIBUTE_EXPIRES;
        to.ttl = attributes_ttl_ms(ms ? ms : 1);
        to.expires_at_us = 0;
    }
    return to;
}

/* Returns the request's ancestors in their packed form (base/file_id.h), which is that of the
 * array, because only little-endian hosts are supported. */
static inline struct span ancestors_of_caller(const struct cairn_request *request)
{
    size_t count = request->ancestor_count < ANCESTORS_MAX ? request->ancestor_count : ANCESTORS_MAX;
    return span_of(request->ancestors, count * ANCESTOR_BYTES);
}

/* Whether the request's fields for file identity fit its verb and condition. */
static inline bool identity_is_sound(const struct cairn_request *request)
{
    return (request->condition != CAIRN_IF_ID || request->id != 0) &&
           (request->ancestor_count == 0 ||
            (request->ancestors && (request->verb == CAIRN_PUT || request->verb == CAIRN_FOLLOW)));
}

/* Inside the core, a read from a snapshot of the past has a consistency of its own, as on the
 * wire. */
enum { CORE_PAST = CAIRN__V1__CONSISTENCY__PAST };
/* So has a read from a tentative snapshot (snapshot/tentative.h). */
enum { CORE_TENTATIVE = CAIRN__V1__CONSISTENCY__TENTATIVE };

static inline uint8_t consistency_of_caller(enum cairn_consistency consistency,
                                            const struct cairn_snapshot *snapshot)
{
    if (consistency != CAIRN_SNAPSHOT) {
        return (uint8_t)consistency;
    }
    return snapshot->is_past ? CORE_PAST : snapshot->is_tentative ? CORE_TENTATIVE : CAIRN_SNAPSHOT;
}

/* Returns whether a caller's claim, which may be NULL, is well formed. Else sets the last error. */
bool core_check_claim(struct core *core, const char *claim);

/* --- Timeouts. One of UINT32_MAX ms never ends: it becomes CORE_NEVER_US, which can be added to any
 * time without overflow. */

#define CORE_NEVER_US (UINT64_MAX / 4)

static inline uint64_t core_timeout_us(uint32_t timeout_ms)
{
    return timeout_ms == UINT32_MAX ? CORE_NEVER_US : (uint64_t)timeout_ms * 1000;
}

/* Returns the timeout_ms for what is left until deadline_us, and at least 1. */
static inline uint32_t core_left_ms(uint64_t now_us, uint64_t deadline_us)
{
    uint64_t left_ms = deadline_us > now_us ? (deadline_us - now_us) / 1000 : 0;
    return left_ms == 0 ? 1 : left_ms < UINT32_MAX ? (uint32_t)left_ms : UINT32_MAX;
}

/* --- Timers: a binary heap, soonest first */

struct timer {
    uint64_t due_us;
    size_t slot; /* position in the heap plus 1; 0: not armed */
    void (*fire)(struct core *core, struct timer *timer);
};
/* Who owns timers says so, so that setting one needs no memory. False: there is none. */
bool timers_reserve(struct core *core, size_t count);
void timers_release(struct core *core, size_t count);
void timer_set(struct core *core, struct timer *timer, uint64_t due_us);
void timer_clear(struct core *core, struct timer *timer);

/* --- Links */

enum link_state { LINK_IDLE, LINK_CONNECTING, LINK_HELLO, LINK_READY, LINK_BACKOFF };

/* A piece of what a link will send: bytes of link->out (bytes NULL), or of an operation's value. */
struct link_part {
    const uint8_t *bytes;
    size_t offset, size;
};

struct flight;

/* Which link a question's answer belongs on. bulk.c changes MAY_BE_BULK to BULK if the answer turns
 * out to be large, and the owner then asks again on a bulk link. */
enum question_size { QUESTION_SMALL, QUESTION_MAY_BE_BULK, QUESTION_BULK };

/* A request that goes to one chosen link as soon as that is ready. */
struct question {
    struct list node; /* in link->questions until sent */
    struct flight *flight;
    struct link *link; /* asked, NULL when idle */
    /* Its answer may take as long as it likes: the silence of the link says nothing. Who asks has a timer of his own. */
    bool is_patient;
    enum question_size size;
    /* Writes the frame with link_send_frame. */
    void (*send)(struct core *core, struct question *question, uint64_t request_id);
    /* The answer; NULL: the link was lost. The question is idle again when this is called. A
     * negative return: the frame is malformed; the question is then called again with NULL. */
    int (*answered)(struct core *core, struct question *question, const struct frame *frame);
};

/* How the bytes of a link's present connection are moving; see bulk.c. */
struct link_progress {
    uint64_t sent, delivered; /* bytes given to the transport, and those that the node has */
    uint64_t backlog_end;     /* `sent` at the last measurement, if there was a backlog; else 0 */
    uint64_t measured_us;
    uint64_t run_us;          /* since when every read has ended in the middle of a frame */
    uint64_t read_us;         /* when a slow download last moved */
    uint32_t slow_count;      /* measurements in a row that saw it move */
    enum {
        UPLOAD_NONE,     /* no slow upload has moved since the node last sent something */
        UPLOAD_SLOW,     /* one has, and has a backlog left */
        UPLOAD_DRAINING, /* it has left this host, but a proxy may still hold its end */
    } upload;
};

struct link {
    struct list node; /* in core->links, unless it is a bulk link */
    struct link *bulk;        /* of an ordinary link; NULL: none was needed yet */
    struct link *ordinary;    /* of a bulk link; NULL: this is an ordinary link */
    uint64_t shared_until_us; /* until then, an ordinary link carries the bulk data too */
    struct link_progress progress;
    uint64_t opened_us;     /* when connecting began */
    uint64_t round_trip_us; /* of the hello */
    uint64_t received_us;   /* when any byte last arrived */
    char *address;
    uint64_t node_id; /* 0 until the hello was answered or the topology told */
    bool is_seed;     /* named by the endpoints: stays when the topology doesn't know it */
    bool is_member;   /* of the topology */
    enum link_state state;
    uint64_t number; /* the transport's name of the present connection */
    uint64_t row_locks_number; /* that of the first one that may hold row locks; 0: none */
    uint64_t voucher_number;   /* that of the last one that was asked to vouch for their owner, */
    uint64_t voucher_us;       /* and when */
    const char *waits_for; /* CONNECTING; NULL: the other side */
    uint32_t failures;
    uint64_t refused_us; /* when the last attempt to connect failed; 0: it succeeded, or none was made */
    bool is_foreign;     /* that attempt reached a node of another cluster */
    uint8_t cluster_id[16];          /* from the last hello; all zero after a failure */
    struct fingerprints certificate; /* of the node that was reached last; zero without TLS */
    enum { WITNESS_NONE, WITNESS_ASKED, WITNESS_HEARD } witness; /* see witnesses.c */
    bool lacks_credentials;          /* its hello was a witness's, so it can carry no requests */
    uint64_t heard_us;  /* when an answer last came or the first unanswered frame was sent; */
    uint64_t alive_us;  /* the same, where any byte is enough */
    bool is_cut_off;    /* by its last sign of life, the node knows no primary of some partition */
    struct timer timer; /* CONNECTING, HELLO: give up; BACKOFF: may be tried again; READY: still alive? */
    struct buf in;      /* the beginning of a frame */
    struct buf out;     /* heads and small values that wait for the step's end */
    struct link_part *parts;
    size_t part_count, part_capacity;
    bool is_starved;        /* there was no memory for what was to be sent: its flush fails it */
    struct slots flights;   /* by request id */
    struct list sent;       /* the same, in order, */
    struct list patient;    /* but for those whose answers aren't owed: see struct question */
    struct list queue;      /* operations to send when READY */
    struct list questions;  /* questions likewise */
    struct question pulse;  /* of a silent link: is anybody there? */
    uint64_t pulse_us;      /* when that was asked */
};

/* One frame that waits for its answer. */
struct flight {
    struct list node; /* in link->sent */
    struct link *link;
    uint64_t id;
    uint16_t verb;
    bool opens_snapshot;
    uint64_t end;      /* link->progress.sent after its bytes; 0: they have not left yet */
    uint64_t moved_us; /* when a slow upload of its bytes, or of those before, last moved */
    struct question *question; /* or operations */
    uint32_t count;
    struct operation *operations[]; /* NULL where the operation no longer waits */
};

/* Finds the link with this address, or makes one. */
void link_on_connected(struct core *core, struct link *link);
void link_on_bytes(struct core *core, struct link *link, struct span bytes);
/* NULL: there is no memory. */
struct link *link_get(struct core *core, const char *address);
struct link *link_find_number(struct core *core, uint64_t number);
void link_free(struct core *core, struct link *link);
void link_connect(struct core *core, struct link *link);
/* Closes; everything that waits is told; then backoff. */
void link_fail(struct core *core, struct link *link, const char *reason);
#define LINK_REVOKED_TEXT "its certificate is revoked"
/* Whether its last hello came from another cluster than the topology's. */
bool link_is_in_other_cluster(const struct link *link, const struct topology *topology);
/* Closes the connections to revoked nodes and to other clusters. Call after a new topology. */
void link_close_untrusted(struct core *core);
/* May be used or connected now. */
bool link_is_usable(const struct link *link);
/* Another is the better choice: has been owing answers, or coming up, for long, or failed and was not heard since. A machine that stands still accepts
 * connections and says nothing. */
bool link_is_doubtful(const struct core *core, const struct link *link);
/* Has been coming up for so long that another should be tried, too. */
bool link_is_late(const struct core *core, const struct link *link);
/* For how long a READY link has owed answers without a sign of life; one whose answer merely takes long gives some. That of a node which is cut off from the
 * others doesn't count: its answer may never come. */
uint64_t link_silence_us(const struct core *core, const struct link *link);
/* Connects one that failed, while others are asked in its place: so it is known when it is back. */
void link_probe(struct core *core, struct link *link);
/* Queues a frame: head, message and small payload are copied; a large payload must stay where it is
 * until the step ends. */
void link_send_frame(struct core *core, struct link *link, const struct frame *frame,
                     const ProtobufCMessage *message, const struct span *payloads,
                     size_t payload_count);
/* The same for a message that packs into at most size_max bytes, which saves measuring it. */
void link_send_bounded(struct core *core, struct link *link, const struct frame *frame,
                       const ProtobufCMessage *message, size_t size_max, struct span payload);
/* The same with a message that is packed already; its payload, if any, is copied. */
void link_send_packed(struct core *core, struct link *link, const struct frame *frame);
/* NULL: there is no memory, and the link is starved. */
struct flight *link_add_flight(struct core *core, struct link *link, uint16_t verb, uint32_t count);
void link_fini(struct core *core);
/* The program was away for so long, which does not count as silence of the nodes. */
void link_excuse_all(struct core *core, uint64_t away_us);
void link_flush_all(struct core *core);
/* Whether a READY link has something to send. */
bool link_any_has_work(const struct core *core);
void question_ask(struct core *core, struct question *question, struct link *link);
void question_withdraw(struct question *question);

/* --- bulk.c */

static inline struct link *link_ordinary(struct link *link)
{
    return link->ordinary ? link->ordinary : link;
}

/* Returns the link for bulk data to the same node. That may be `ordinary` itself. */
struct link *bulk_link(struct core *core, struct link *ordinary);
/* Whether a slow transfer is filling the network, so that any answer may be late. */
bool bulk_is_congested(const struct core *core);
/* Returns how many chunks of a value may be in flight; at least 1. */
uint32_t bulk_window(const struct core *core);
/* Returns when a slow transfer that the flight depends on last moved, or 0. */
uint64_t flight_moved_us(const struct flight *flight);

/* mismatch.c: an attempt to connect has failed; is_foreign: it reached another cluster. Ends all
 * requests if that cluster has replaced this one. */
void mismatch_note_failure(struct core *core, struct link *link, bool is_foreign);
/* Whether another cluster has replaced the handle's own. */
bool mismatch_is_certain(const struct core *core);

/* --- witnesses.c */

/* The first topology, while it is being checked. */
struct offer {
    struct link *source;             /* set when the topology is asked for */
    struct topology *topology;       /* NULL: there is no offer */
    struct buf answer;               /* the source's message, for its hints; may be empty */
    struct fingerprints certificate; /* of the source */
    uint64_t patience_us;            /* with each witness */
    bool is_confirmed, is_revoked;   /* a witness has answered; one knows of a revocation */
};

/* Takes the topology. */
void witnesses_begin(struct core *core, struct topology *topology);
/* Greets witnesses, and returns 0 if the topology may be used, or ERR_BUSY to be called again.
 * After ERR_TLS the source is revoked, and another endpoint must be asked. ERR_CLUSTER_MISMATCH
 * means that the endpoints are in two clusters; core->trouble names them. */
int witnesses_poll(struct core *core);
void witnesses_hear(struct core *core, struct link *link, const Cairn__V1__Hello *hello);
/* Returns the topology, or NULL if there is no offer. */
struct topology *witnesses_end(struct core *core);

/* --- Operations */

/* Verbs beside those of cairn.h, for txn.c. Their values: a batch, or (is_staged) what names it: number 8, then for each part group 4, pieces 4; the
 * packed message of a question for an outcome, or of one about a snapshot; of a piece the message's size 4, the message, the items. */
enum { CORE_TXN = CAIRN_FOLLOW + 1, CORE_OUTCOME, CORE_STAGE, CORE_SNAPSHOT };
/* Its value is a packed JournalRequest, and its result's value the packed response. */
enum { CORE_LOG = CORE_SNAPSHOT + 1 };
/* Its value is a packed ValidateRequest. */
enum { CORE_VALIDATE = CORE_LOG + 1 };
/* Set in a staged part's number of pieces if the nodes should prepare that part first. */
#define STAGE_EARLY (1u << 31)

enum operation_state {
    OPERATION_READY,
    OPERATION_HOMELESS,
    OPERATION_WINDOW,
    OPERATION_GUARDED,
    OPERATION_QUEUED,
    OPERATION_SENT,
    OPERATION_PAUSED,
    OPERATION_DONE
};

struct operation {
    struct list node; /* core->ready, homeless, window or guarded, or link->queue, by state */
    struct call *call;
    enum operation_state state;
    uint8_t verb, condition, flight_count, redirects;
    bool is_write;
    /* QUEUED, SENT: the last attempt went to the node that is believed to lead its partition. */
    bool is_at_preferred;
    /* A write that was sent and whose answer can't come any more. */
    bool may_have_happened;
    /* Its answer didn't fit beside others: not to be put into a MULTI again. */
    bool is_alone;
    bool is_bulk; /* it goes over a bulk link */
    bool is_patient, is_staged; /* a transaction's: see TxnRequest */
    bool is_unguarded;          /* see operation_guards_xattrs */
    /* Large values: what the key names; the value is a reference, or may be; the bytes that one names are being gathered. */
    uint8_t space;
    bool is_reference;
    bool is_name; /* a name is wanted itself, not what it names */
    uint16_t file_size; /* of a chunk: the key of its file follows the bytes of `key` */
    uint32_t slice_offset, slice_size; /* of a chunk's get: as in GetRequest */
    struct gathering *gathering;
    struct following *following;
    struct {
        struct core *core;
        uint64_t id; /* of the reads; 0: none is under way */
        bool has_begun, has_renewed;
    } fetch; /* of tickets (tickets.c) */
    uint8_t consistency, ack;
    uint64_t max_staleness_ms; /* or the snapshot's id, or with CORE_PAST the commit time */
    char *claim;               /* of a write: its author text; NULL: none */
    struct cairn_commit commit; /* of a transaction that has committed */
    uint32_t group; /* if not 0, it goes to this partition, whatever its key is */
    uint16_t retries;
    int last_status; /* of the last attempt */
    int refusal;     /* a write was refused for good while other attempts were under way */
    struct span key, value;
    uint32_t appended; /* see core_note_append; 0: the whole value is sent */
    uint64_t version;
    struct cairn_attributes attributes;
    uint64_t id, ctime_us;  /* as in struct cairn_request */
    struct span ancestors;  /* packed, and aligned like the caller's array */
    uint64_t fence;
    uint64_t number, client_time; /* session; number 0: not yet routed; client_time 0: not yet sent */
    /* The low half of its session's id, and the `lowest` to send once that is retired. */
    uint64_t session_low, session_lowest;
    uint64_t not_after_us; /* its guard's deadline for the next attempt; 0: none */
    uint64_t held_at;      /* the node that may have kept its payload; 0: none */
    bool omits_payload;    /* its last attempt relied on that */
    struct {
        struct core *core;
        uint64_t id;    /* of the question to the session table; 0: none is under way */
        bool is_stored; /* the table has its result, so no attempt can apply it any more */
    } inquiry;          /* see write_outcome.c */
    uint64_t avoid;               /* node that failed last time; 0: none */
    uint64_t asked, routed_us;    /* QUEUED, SENT: the node of the last attempt, and its time */
    uint64_t timeout_us;
    uint64_t retry_us;  /* PAUSED: ready again then; QUEUED and SENT: another node is asked then */
    struct timer timer; /* min(retry_us, deadline) */
    struct {
        struct flight *flight;
        uint32_t slot;
    } flights[OPERATION_FLIGHTS];
};

/* What the caller submitted at once. One allocation, the bytes of keys and values behind. */
struct call {
    struct list node; /* core->finished once done */
    uint64_t id;
    bool is_small; /* of CALL_SMALL_BYTES, from core->free_calls or to go there */
    bool keeps_frame; /* as in core_question */
    uint8_t *memory;  /* with keeps_frame: the allocation that holds the result's value */
    cairn_done_many done_many;
    cairn_done done_one;
    void *arg;
    struct write_guard *guard; /* of its writes; NULL: none */
    size_t count, left;
    uint64_t progress_us; /* submitted, or the last answer */
    uint8_t renewals;     /* since the last answer; see CORE_RENEWALS_MAX */
    struct buf definitions; /* keys to announce before the callback (index/announce.c) */
    struct cairn_result *results;
    struct operation operations[];
};

/* A linearizable get that was submitted alone, as most are. */
static inline bool operation_is_get(const struct operation *operation)
{
    return operation->verb <= CAIRN_GET_META && operation->call->count == 1 &&
           operation->consistency == CAIRN_LINEARIZABLE;
}

static inline bool operation_reads_snapshot(const struct operation *operation)
{
    return operation->consistency >= CAIRN_SNAPSHOT;
}

/* Returns the commit time as of which the operation reads, or 0 for the present. */
static inline uint64_t operation_past_time(const struct operation *operation)
{
    return operation->consistency == CORE_PAST ? operation->max_staleness_ms : 0;
}

/* Returns the snapshot of such an operation, for further reads on its behalf. */
static inline struct cairn_snapshot operation_snapshot(const struct operation *operation)
{
    return (struct cairn_snapshot){ .id = operation->max_staleness_ms,
                                    .is_past = operation->consistency == CORE_PAST,
                                    .is_tentative = operation->consistency == CORE_TENTATIVE };
}

/* Returns the claim for further writes on behalf of the operation. It is never NULL, which would
 * mean the handle's present one. */
static inline const char *operation_claim(const struct operation *operation)
{
    return operation->claim ? operation->claim : "";
}

/* Submits a verb of core_private.h: CORE_TXN, CORE_OUTCOME. The key says where to. result->meta: version, time; size: a failed item's number, and
 * its group above 32 bits. */
struct core_question {
    uint8_t verb;
    bool is_patient, is_staged, is_unguarded;
    Cairn__V1__Space space; /* with CAIRN_GET and CAIRN_PUT */
    uint32_t slice_offset, slice_size; /* of a chunk's get: as in GetRequest */
    bool is_stale_read;
    bool keeps_frame; /* of a chunk's get: its value stays in the frame; see call_take_memory */
    struct span key, value;
    struct span file;  /* of a chunk: as in GetRequest */
    const char *claim; /* with CORE_TXN */
    uint32_t group;    /* if not 0, the partition to send it to */
    uint32_t timeout_ms;
};
int call_submit_question(struct core *core, const struct core_question *question, cairn_done done, void *arg, uint64_t *id);
/* In the callback of a question with keeps_frame: takes the allocation that holds the value. */
uint8_t *call_take_memory(struct core *core, uint64_t id);
/* As core_submit with a PUT, whose value may be a reference to a large one. */
int call_submit_put(struct core *core, const struct cairn_request *request, bool is_reference, cairn_done done, void *arg, uint64_t *id);
/* Turns off operation_guards_xattrs for a delete that was just submitted. */
void call_skip_guard(struct core *core, uint64_t id);
/* index/announce.c. A list of keys has a NUL after each. */
/* Adds the key of a put to `keys` if it is a table's definition that must be announced. */
void announce_note(const struct core *core, struct buf *keys, struct span key, struct span value);
/* Makes the call, which was just submitted, announce these keys if it succeeds. */
void announce_after(struct core *core, uint64_t id, const struct buf *keys);
/* Takes a finished call that has definitions, and later returns it to core->finished without. */
void announce_begin(struct core *core, struct call *call);
/* The session and number of a transaction under way, or just ended. */
struct session_mark {
    uint64_t id_low, number, client_time;
    struct cairn_commit commit;
};
struct session_mark call_mark(struct core *core, uint64_t id);

/* Returns the index in topology->partitions of the partition that the operation goes to. */
size_t operation_partition(const struct core *core, const struct operation *operation);
/* When a node must have answered, so that the answer is in time. */
uint64_t operation_answer_due_us(const struct operation *operation);
/* The time that a node is given for an attempt that leaves now. */
uint32_t operation_node_deadline_ms(const struct core *core, const struct operation *operation);
/* Whether to send it over this link now. Not when the node has it already and will answer, not to ever more
 * nodes, and no write whose answer would come too late: then it waits for the answers that are due. */
bool operation_may_fly(const struct core *core, const struct operation *operation,
                       const struct link *link);
void call_cancel_all(struct core *core);
/* Ends all operations with this status. No link may be READY. */
void call_fail_all(struct core *core, int status);
/* Postpones the deadlines and retries of all calls by the time that the program was away. */
void call_excuse_all(struct core *core, uint64_t away_us);
/* Restarts the timeouts of the calls that no step has seen yet. */
void call_excuse_new(struct core *core);
void call_fini(struct core *core);
int call_callbacks(struct core *core);
/* Ends the calls whose guards give up, and wakes those that wait for theirs. */
void call_review_guards(struct core *core);
/* Returns whether a write of this call may have been applied. An unknown id has none. */
bool call_may_have_written(const struct core *core, uint64_t id);
/* Sends every READY operation on its way: onto a link's queue, or to wait for what is missing. */
void call_route(struct core *core);
/* Makes the first operations of a list of waiting ones ready. */
void call_wake(struct core *core, struct list *list, uint64_t count_max);
/* An attempt ended without success and may be made again. */
void operation_retry(struct core *core, struct operation *operation, int status, bool at_once);
void operation_finish(struct core *core, struct operation *operation, int status);
void operation_unhook(struct operation *operation, struct flight *flight);
void operation_hook(struct operation *operation, struct flight *flight, uint32_t slot);

/* gather.c: a get's answer names a large value: its bytes are fetched, then the operation is finished. False: there is no memory. */
bool gather_begin(struct core *core, struct operation *operation, struct span reference);
void gather_abandon(struct operation *operation);

/* names.c: the key is a name: the operation is done to what it names, then it is finished. False: there is no memory. */
bool names_follow(struct core *core, struct operation *operation);
void names_abandon(struct operation *operation);

/* exchange.c */
struct gets_page_answer;
/* One of the answers that came together. The flight is a get's, or nobody's any more. ERR_PROTOCOL: it does not fit. */
int exchange_got(struct core *core, struct flight *flight, const struct gets_page_answer *answer);
void exchange_send_queue(struct core *core, struct link *link);
/* An answer for operations. ERR_PROTOCOL: malformed; ERR_NO_MEMORY. */
int exchange_answered(struct core *core, struct flight *flight, const struct frame *frame);
void exchange_lost(struct core *core, struct flight *flight);
void exchange_take_meta(const Cairn__V1__Meta *from, bool shows_stamp, struct cairn_meta *to);
/* Unpacks the ErrorInfo of a refused frame (in the core's arena; NULL: malformed): its hint is
 * learned, its text becomes core->trouble. Only operations pass `link`. Their ordinary answers, such
 * as ERR_NOT_FOUND, are no trouble. */
Cairn__V1__ErrorInfo *exchange_error_info(struct core *core, const struct link *link,
                                          const struct frame *frame);
/* May the same request succeed later or elsewhere? */
bool exchange_is_retryable(int status);

/* --- Routing */

void route_fini(struct core *core);
/* Asks for the topology when that is wanted and possible. */
void route_drive(struct core *core);
void route_want_topology(struct core *core, struct link *from);
/* A node that has moved may have been met at its earlier address, or by an endpoint's name: its next link goes the other way. */
void route_link_failed(struct core *core, struct link *link);
void route_learn(struct core *core, const Cairn__V1__Hint *hint);
void route_learn_primary(struct core *core, uint32_t group, uint64_t node_id);
/* The node could not reach the partition's primary. If it was believed to be the primary, the next
 * replica is believed to be from now on. */
void route_pass_over(struct core *core, size_t partition, uint64_t node_id);
/* The link for a key of this partition, not that of node `avoid` unless there is no other; NULL:
 * none usable now. */
struct link *route_choose(struct core *core, size_t partition, uint64_t avoid);
/* As route_choose, for reads that any replica answers: each handle begins with another replica, and
 * stays with it. */
struct link *route_choose_replica(struct core *core, size_t partition, uint64_t avoid);
/* As route_choose_replica or route_choose, but returns a link for bulk data. */
struct link *route_choose_bulk(struct core *core, size_t partition, uint64_t avoid, bool is_stale);
/* The link to this handle's home, the node that its gathered gets go to; NULL: no replica there, or the link isn't well. */
struct link *route_choose_home(struct core *core, size_t partition);
/* Index into topology->nodes of the replica that a handle's stale reads go to first. */
size_t route_preferred_replica(const struct core *core, size_t partition);
/* Index into topology->nodes of the node to ask for a partition first. */
size_t route_preferred(const struct core *core, size_t partition);
struct link *route_node_link(struct core *core, size_t node_index);
/* Index into topology->partitions, or 0. */
size_t route_find_group(const struct core *core, uint32_t group);

/* --- Questions to a node, see core_ask */

struct ask;
void ask_fini(struct core *core);
void ask_excuse_all(struct core *core, uint64_t away_us); /* like call_excuse_all */
void ask_cancel(struct core *core, uint64_t id, bool with_callback);
void ask_topology_came(struct core *core);
/* None will come: those that wait for one end. */
void ask_refused(struct core *core, int status);
int ask_callbacks(struct core *core);

/* --- path_lookup.c */

int look_callbacks(struct core *core);
void look_fini(struct core *core);

/* --- The user's own rights */
struct own_rights;
void own_rights_fini(struct core *core);

/* --- Scans */
int stream_callbacks(struct core *core);
void stream_topology_came(struct core *core);
void stream_refused(struct core *core, int status);
void stream_fail_all(struct core *core, int status);
void stream_excuse_all(struct core *core, uint64_t away_us); /* like call_excuse_all */
void watches_refused(struct core *core, int status);
void watches_fail_all(struct core *core, int status);
void stream_drive(struct core *core);

/* --- Locks: those that are being given back end here. */
void locks_drop(struct core *core);
/* After a fork: held locks are lost, and waiting ones go on as new holders. */
void locks_disown(struct core *core);

/* --- Watches */
int watch_callbacks(struct core *core);
void watch_drive(struct core *core);
void watches_mark_all(struct core *core);
void watches_excuse_all(struct core *core, uint64_t away_us); /* like call_excuse_all */

/* The place up to which a partition's changes were delivered: the version of the next one wanted, and how many of that version were. */
struct watch_place {
    uint32_t group;
    uint32_t seen;
    uint64_t from; /* 0: not known yet */
};
/* The contents of a watch token. */
struct watch_token {
    uint32_t cluster;           /* watch_token_cluster of the cluster's id */
    struct watch_place *places; /* sorted by group */
    size_t place_count;
    /* Versions that an initial scan has delivered and that lie beyond the places, by key hash. */
    struct hashtab known;
};
/* Entries in `known`, at most: tokens must fit into an HTTP header. */
enum { WATCH_TOKEN_KNOWN_MAX = 128 };
/* Appends the token as text, with a terminating NUL that out->size excludes. False: no memory. */
bool watch_token_make(struct mem_gate *gate, const struct watch_token *token, struct buf *out);
/* Fills *out, which the caller passes to watch_token_fini. ERR_USAGE: not a token; ERR_NO_MEMORY. */
int watch_token_read(struct mem_gate *gate, const char *text, struct watch_token *out);
void watch_token_fini(struct watch_token *token);
uint32_t watch_token_cluster(const uint8_t *cluster_id);

/* --- The whole */

/* A write's number is unanswered from the moment it is given until its operation is finished. */
struct session {
    uint64_t id_high, id_low;
    uint64_t next, lowest; /* lowest <= every unanswered number < next <= lowest + window */
    /* Of the last transaction whose outcome is unknown, 0: none. It stays unanswered, so that nodes remember what became of it, until another
     * one ends so, or the window is full. */
    uint64_t doubtful;
    uint32_t unanswered;
    struct timer timer; /* armed while the window is full */
    uint8_t
        answered[LIMIT_SESSION_RESULTS / 8]; /* bit number % window, for lowest <= number < next */
};

struct core {
    const struct core_transport *transport;
    void *transport_ctx;
    uint64_t driven_us; /* when the driver last stepped the core or reported an event */
    uint64_t now_us;
    uint64_t random;
    uint64_t replica_bias; /* see route_choose_replica */
    char *program;
    char process_host[AUTHOR_HOST_BYTES_MAX + 1]; /* see core_describe_process */
    uint32_t pid;
    struct reference_keys *reference_keys; /* reference_keys.h; NULL until there is one */
    char *token, *user; /* shown with the hello; NULL: nothing is */
    bool is_user_certified; /* the same, with user_issuance; see client/on_behalf.h */
    struct issuance user_issuance;
    bool is_restorer;   /* the same; see client/restorer.h */
    const char *only_address; /* a seed link's, if all other addresses count as unreachable */
    uint64_t heard_epoch; /* of the newest topology that a node has mentioned */
    uint32_t heard_changes; /* of the list of generations; the most that a node has reported */
    struct buf publications; /* packed entries of generations; see cairn_generation_raise */
    struct buf doubtful_definitions; /* keys of puts with an unknown outcome (index/announce.c) */
    struct buf quota_marks; /* from the last renewal of a cache lease; see base/quota.h */
    uint64_t quota_marks_until_us;
    uint32_t timeout_ms;
    char claim[AUTHOR_CLAIM_BYTES_MAX + 1]; /* of writes that have none of their own */
    char label[AUTHOR_LABEL_BYTES_MAX + 1], host[AUTHOR_HOST_BYTES_MAX + 1]; /* likewise */

    struct list links;
    uint64_t next_link, next_ask;
    struct {
        core_backlog_fn *backlog; /* NULL: the driver cannot tell */
        uint64_t moved_us; /* when bulk data last moved; 0: never */
        uint64_t congested_until_us;
        uint32_t window; /* 0: not measured */
    } bulk;
    bool was_reached; /* some node answered a hello once */
    uint64_t replaced_us; /* since when only another cluster has answered (mismatch.c); 0: not so */

    uint8_t cluster_id[16];
    bool has_cluster;
    uint64_t time;    /* newest cluster time seen */
    uint64_t time_us; /* when a node last told one */
    struct topology *topology;
    struct list beside;       /* ring of the cores that share copies of topologies */
    struct link **node_links; /* parallel to topology->nodes */
    int32_t *primaries;       /* parallel to topology->partitions: index of a node, -1 unknown */
    bool has_strays;          /* links that are neither seeds nor members any more */
    bool topology_wanted;
    uint64_t topology_from; /* number of the link that holds a newer one; 0: any */
    uint64_t topology_after_us;
    uint32_t topology_failures;
    struct offer offer;
    struct question topology_question;
    struct timer topology_timer;

    struct session session;
    uint64_t staged;    /* transactions that went in pieces */
    /* Values beyond whole_bytes are stored in chunks of chunk_bytes (large/content_publish.c). */
    uint32_t whole_bytes, chunk_bytes;
    uint64_t value_bytes; /* the highest limit that a node has told */
    uint64_t uploads, upload_seed[2];
    uint32_t readers_ahead; /* contents without a key that read ahead (large/content_read.c) */
    struct {                /* large/content_hold.c */
        struct list contents;       /* oldest first */
        struct timer timer;         /* of the next round */
        struct hold_rounds *rounds; /* NULL before the first */
        uint64_t turn_us;           /* see content_holds_take_turn */
    } holds;
    struct slice_pool slices; /* of a mount's contents (large/content_cache.c) */
    struct {
        uint64_t bytes;                 /* see large/whole_values.h */
        struct whole_values_pool *pool; /* NULL: none */
        uint64_t value_bytes_max;  /* of one value, from the latest greeting */
    } held;
    size_t frame_bytes, piece_bytes; /* of these: larger ones do; and what a piece holds, about */
    struct slots calls; /* by id */
    struct list ready, homeless, window, guarded, finished;
    struct list guarded_tasks; /* struct guarded_task (write_outcome.h) */
    struct list doubts;        /* of guarded writes, oldest first (write_outcome.c) */
    uint64_t doubt_count;      /* how many there have been */
    uint64_t doubt_until_us;   /* of the last one for which there was no memory */
    bool wants_review;         /* see write_guard_review */
    size_t open_gets; /* submitted and not finished: see operation_is_get */
    struct list free_calls, free_flights;
    size_t free_call_count, free_flight_count;
    struct list asks, asks_done;
    struct list looks, looks_done;
    bool reads_stale; /* see client_read_stale */
    bool checks_lease_reads; /* see cairn_check_lease_reads */
    bool separates_links; /* see file_access_separate_links */
    bool shows_stamps;    /* see file_access_show_stamps */
    uint64_t look_pause_us, look_again_us; /* none is tried before */
    struct read_quorum *quorum;            /* NULL: no node has reported its terms */
    uint64_t quorum_pause_us, quorum_again_us; /* until then the nodes confirm all reads */
    struct own_rights *own_rights; /* NULL: nobody wants to know */
    struct tickets *tickets;       /* NULL: no internal record has been seen */
    struct list tentatives;
    uint64_t last_tentative; /* id */
    struct ring_marks *ring_marks; /* snapshot/one_round.h; NULL: no node has sent one */
    struct list streams;
    bool streams_dirty; /* a scan may want a page or have something to say */
    struct list locks;
    struct list undos;
    struct core_cache *keep; /* what is kept of what was read; NULL: nothing */
    struct list watches;
    struct list dirty_watches; /* those that the next step drives; `watches` has the others */
    size_t watch_count;
    uint32_t watch_bytes; /* of a page of changes, about; 0: what nodes like */
    uint32_t log_page_bytes; /* the same for the log of changes; only tests set it */
    uint64_t steps;

    struct timer **timers;
    size_t timer_count, timer_owners, timer_capacity;
    struct mem_gate *gate;

    struct arena arena; /* one frame's messages */
    /* Holds the frame that is being handled; who wants to keep its payload may take the buffer, if the
     * payload reaches to its end (core_take_payload). NULL: the frame lies elsewhere. */
    struct buf *whole;
    struct buf scratch;
    ProtobufCAllocator allocator; /* of arena */
    char trouble[256];            /* what went wrong last on any link */
    uint64_t told_us;             /* when a node told that, 0: it is no node's word. See link_fail */
    uint64_t served_us;           /* see cairn_silence_ms; 0: never */
    char last_error[256];
    uint32_t last_refusal; /* of the last transaction that failed a condition (txn_refusal.h) */
    struct cairn_stats stats;
};

/* Whether the nodes are to refuse the write if it detaches a list of extended attributes
 * (files/side_records.h). A mount removes its lists itself. */
static inline bool operation_guards_xattrs(const struct core *core,
                                           const struct operation *operation)
{
    return (operation->verb == CAIRN_DELETE || operation->verb == CORE_TXN) &&
           !operation->is_unguarded && !core->separates_links;
}

/* Returns the start of a wait, moved forward by the time that the program was away. */
static inline uint64_t core_excuse(const struct core *core, uint64_t since_us, uint64_t away_us)
{
    return since_us + away_us < core->now_us ? since_us + away_us : core->now_us;
}

/* Copies the claim that applies to a write: `given`, which was checked, or else the handle's. Adds
 * the handle's label, unless `given` is an author text with labels (base/author.h). */
void core_copy_claim(const struct core *core, const char *given,
                     char out[AUTHOR_TEXT_BYTES_MAX + 1]);
uint64_t core_random(struct core *core);
/* The payload of the frame that is being handled, for longer than that: without a copy where the frame
 * came in pieces, as large ones do. Sets *out to where it is; returns the memory that holds it, the
 * caller's to mem_free; NULL: there is none. */
uint8_t *core_take_payload(struct core *core, struct span payload, struct span *out);
/* half to whole of `us`, at random */
uint64_t core_jitter(struct core *core, uint64_t us);
void core_set_error(struct core *core, int status, const char *detail);
/* min << failures, at most max, with jitter */
uint64_t core_backoff(struct core *core, uint32_t failures, uint64_t min_us, uint64_t max_us);

/* Whether the nodes are told what only `cairn top` needs: see core_describe_process. */
static inline bool core_describes_itself(const struct core *core)
{
    return core->pid != 0;
}

#endif
