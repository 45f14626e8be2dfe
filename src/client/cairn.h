/* cairn.h: the client library of Cairn, a replicated key-value store.
 *
 * One handle is one session with a cluster: it finds the nodes, keeps the topology, routes every key to its primary, repeats what
 * may be repeated, and never applies a write twice. Handles are independent; there is no global state, no thread, no signal. A
 * handle is used by one thread at a time.
 *
 * One exception: an endpoint with a host name, not an address in numbers, is looked up by a thread of its own, which ends
 * with that. All signals are blocked in it and it shares no data with the handle. So a slow name server delays connections to that name
 * and nothing else. Hosts that bear no thread at all name addresses.
 *
 * Two faces over one heart:
 *
 *   blocking      cairn_call, cairn_call_many, cairn_scan_next: return when the answer is there. While they wait they call the
 *                 handle's wait hook (poll(2) by default), which a host may replace (PostgreSQL waits on its latch there).
 *   event-driven  cairn_submit, cairn_submit_many, cairn_scan_fetch: return at once; the callback comes from a later
 *                 cairn_step. The host waits for cairn_fd to become readable or for cairn_timeout_ms to pass, then calls
 *                 cairn_step.
 *
 * Every function returns 0 (or a count) or a negative error code; cairn_error_name and cairn_error_text explain codes. The codes
 * are those of tbl/errors.def, listed below as CAIRN_….
 */
#ifndef CAIRN_H
#define CAIRN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct cairn;
struct cairn_scan;
struct cairn_snapshot;
struct cairn_watch;
struct cairn_lock;

/* The codes that callers tell apart; others exist (cairn_error_name). */
enum {
    CAIRN_FAILED = -1,
    CAIRN_NO_MEMORY = -3,
    CAIRN_CORRUPT = -5,
    CAIRN_USAGE = -7,
    CAIRN_UNSUPPORTED = -8,
    CAIRN_KEY_EMPTY = -20,
    CAIRN_KEY_TOO_LONG = -21,
    CAIRN_VALUE_TOO_LARGE = -22,
    CAIRN_NOT_FOUND = -23,
    CAIRN_EXISTS = -24,
    CAIRN_CONDITION_FAILED = -25,
    CAIRN_LIMIT = -26,
    CAIRN_TOO_OLD = -29,
    CAIRN_UNAVAILABLE = -40,
    CAIRN_TIMEOUT = -41,
    CAIRN_BUSY = -42,
    CAIRN_CANCELLED = -46,
    CAIRN_UNKNOWN_OUTCOME = -47,
    CAIRN_CONNECT = -48,
    CAIRN_ABORTED = -51,
    CAIRN_SNAPSHOT_LOST = -52,
    CAIRN_FENCED = -53,
    CAIRN_LOCK_LOST = -54,
    CAIRN_LINKED = -55,
    CAIRN_DISK_FULL = -60,
    CAIRN_STORE_FULL = -61,
    CAIRN_CLUSTER_MISMATCH = -84, /* another cluster has taken over the addresses: open a new handle */
    CAIRN_UNAUTHENTICATED = -90,
    CAIRN_DENIED = -91,
};

enum { CAIRN_KEY_BYTES_MAX = 511, CAIRN_VALUE_BYTES_MAX = 8 << 20 };

/* What the error table says of a code; static. */
struct cairn_error_info {
    const char *name;     /* "ERR_NOT_FOUND" */
    const char *text;
    const char *sqlstate; /* five characters */
    int errno_value;
    int exit_code;
    bool is_retryable;    /* nothing was applied; the same request may succeed later */
};
const struct cairn_error_info *cairn_error(int code);

/* --- Handles */

struct cairn_options {
    const char *endpoints;       /* "H:P[,H:P…]"; NULL: 127.0.0.1:7400 */
    const char *program;         /* name told to the servers; NULL: "client" */
    uint32_t timeout_ms;         /* longest wait without progress of one request, 0: 5000 */
    /* Waits until fd is readable or timeout_ms passed (-1: no limit). 0: look again; negative: give up waiting: the blocking call
     * cancels its request and returns that code (use CAIRN_CANCELLED). NULL: poll(2). Must not longjmp. */
    int (*wait)(void *ctx, int fd, int timeout_ms);
    void *wait_ctx;
    /* Another open handle of the same thread, NULL: none. Both then share one descriptor: cairn_fd is the same, and each step or
     * wait on one serves all that share. For hosts with many handles: an event costs fewer system calls. The new one speaks TLS as the
     * other does now. */
    struct cairn *beside;
};

/* Makes a handle; does not connect yet and so does not fail for an absent cluster. CAIRN_USAGE: malformed endpoints, with a text in
 * error_text (at least 256 bytes, NULL allowed). The options are copied. */
int cairn_open(const struct cairn_options *options, struct cairn **out, char *error_text);
/* Connections of this handle speak TLS 1.3 from now on: for between cairn_open and the first request. Files in PEM, copied names; they are read
 * again when they have changed, so that certificates can be renewed under a running program. */
struct cairn_tls {
    const char *ca;   /* authorities: a node is believed when one of them signed its certificate, and it is for the name or number by which the
                         node is called */
    const char *cert; /* this side's certificate; NULL with key: it has none, which nodes refuse */
    const char *key;
};
/* CAIRN_USAGE, CAIRN_FAILED: a file can't be read or is something else, with a text in error_text (at least 256 bytes, NULL allowed). */
int cairn_use_tls(struct cairn *cairn, const struct cairn_tls *tls, char *error_text);
/* Who asks, where the cluster has users: for between cairn_open and the first request. Without it, whoever the certificate names. Copied. */
struct cairn_identity {
    const char *token;      /* NULL: none. Over TLS it goes anywhere, else to loopback addresses alone */
    const char *token_file; /* instead of it: a file that begins with the token and that others can't read; NULL: none */
    const char *user;       /* a name: a token or certificate of somebody else is refused, unless he is an administrator: then he has that user's
                               rights. NULL: whoever it is */
};
/* CAIRN_USAGE, CAIRN_FAILED: with a text in error_text (at least 256 bytes, NULL allowed). */
int cairn_identify(struct cairn *cairn, const struct cairn_identity *identity, char *error_text);
/* Whether the cluster takes requests of this handle at all: status 0, CAIRN_UNAUTHENTICATED or why it couldn't be asked. Event-driven. */
int cairn_check(struct cairn *cairn, void (*done)(void *arg, int status), void *arg);
/* For programs that take bytes first and send them later, and want to refuse them in time: whether the user may write this key. From the first call
 * on the handle keeps up with his rights, once a second; as long as they aren't known, or there are no users, the answer is yes. */
bool cairn_may_write(struct cairn *cairn, const void *key, size_t key_size);
/* Closes connections and frees. Requests in flight end with CAIRN_CANCELLED, their callbacks are called. */
void cairn_close(struct cairn *cairn);
/* Text of the last failure on this handle, with details; "" if none. Valid until the next call on the handle. */
const char *cairn_last_error(const struct cairn *cairn);

/* --- Records */

/* Attributes; only those named in mask. The same bits as in the protocol. */
enum {
    CAIRN_ATTR_MODE = 1,
    CAIRN_ATTR_UID = 2,
    CAIRN_ATTR_GID = 4,
    CAIRN_ATTR_MTIME = 8,
    CAIRN_ATTR_FLAGS = 16,
    CAIRN_ATTR_EXPIRES = 32,
    /* In writes: expires_at_us is no date but a time to live, in µs from the write on. Nodes measure it by clocks that nobody sets. */
    CAIRN_ATTR_TTL = 64,
};
enum { CAIRN_FLAG_DIRECTORY = 1 };
enum { CAIRN_LARGE = 0x4c524731, CAIRN_NAME = 0x4e414d45 };

struct cairn_attributes {
    uint32_t mask;
    uint32_t mode, uid, gid, flags; /* mode: permissions, and what is no regular file bears its type as stat(2) has it (S_IFLNK, S_IFIFO, S_IFSOCK,
                                       S_IFCHR, S_IFBLK). The value of a symbolic link is its target, a device's "MAJOR:MINOR" */
    uint32_t form;          /* CAIRN_LARGE: see "Large values"; CAIRN_NAME: see "Files with several names"; else 0. Not an attribute that can be set */
    uint64_t mtime_us;      /* since 1970 */
    uint64_t expires_at_us; /* the key is removed then; a put that doesn't name it makes a key that stays, a SETATTR to 0, too */
};

struct cairn_meta {
    uint64_t version;       /* number of the key's last change; grows, never repeats; comparable within one key */
    uint64_t time_us;       /* when that was, wall clock of the primary */
    uint64_t size;          /* bytes of the value */
    struct cairn_attributes attributes;
};

/* As expires_at_us, with CAIRN_ATTR_EXPIRES, of a PUT: the key's end stays as it is. */
#define CAIRN_END_KEPT UINT64_MAX

/* What the key is where keys are files: "file", "directory" (its marker), "symlink", "fifo", "socket", "character device" or "block device". Static. */
const char *cairn_type(const struct cairn_meta *meta);

/* --- Requests: one key each */

enum cairn_verb { CAIRN_GET, CAIRN_GET_META, CAIRN_PUT, CAIRN_DELETE, CAIRN_SETATTR };
/* CAIRN_IF_VALUE: in transactions only. */
enum cairn_condition { CAIRN_ALWAYS, CAIRN_IF_ABSENT, CAIRN_IF_VERSION, CAIRN_IF_PRESENT, CAIRN_IF_VALUE };
/* What a read may miss (docs/concepts/consistency.md):
 *   LINEARIZABLE  nothing that was answered before it began; rests on no clock. Costs the primary a round to a majority
 *   LEASE         the same, as long as the nodes' monotonic clocks run within 20 % of each other's rate and none of them stands
 *                 still; the primary answers alone while its lease lasts, else as LINEARIZABLE
 *   STALE         any replica answers alone, with what was committed; the result tells how much may be missing. Two reads may be
 *                 answered by different replicas, and the later one may see less
 *   SNAPSHOT      what all keys were at one moment: see cairn_snapshot_open */
enum cairn_consistency { CAIRN_LINEARIZABLE, CAIRN_LEASE, CAIRN_STALE, CAIRN_SNAPSHOT };
/* When a write is answered: a majority has it durably; or every replica that can be reached has. */
enum cairn_ack { CAIRN_ACK_MAJORITY, CAIRN_ACK_ALL };
#define CAIRN_STALENESS_UNKNOWN UINT64_MAX

/* One operation. A zeroed struct with verb and key is a plain one. Keys and values are bytes and are copied by the call. */
struct cairn_request {
    enum cairn_verb verb;
    const void *key;
    size_t key_size;
    const void *value;                  /* PUT */
    size_t value_size;
    enum cairn_condition condition;     /* PUT, DELETE, SETATTR */
    uint64_t version;                   /* with CAIRN_IF_VERSION */
    struct cairn_attributes attributes; /* PUT, SETATTR: those in mask are set, others stay as they are. GET: see cairn_content_open */
    enum cairn_consistency consistency; /* GET, GET_META */
    uint32_t timeout_ms;                /* 0: the handle's */
    union {
        uint64_t max_staleness_ms;      /* with CAIRN_STALE: a replica that may miss more than what was acknowledged so lately
                                           asks the primary instead; 0: any */
        const struct cairn_snapshot *snapshot; /* with CAIRN_SNAPSHOT */
        const struct cairn_result *replaced; /* PUT, in transactions, with CAIRN_IF_VALUE: what stands there, as a CAIRN_GET found it */
        uint64_t fence;                 /* PUT, DELETE, SETATTR: of the lock under which it is written (cairn_lock_fence): CAIRN_FENCED if the key
                                           has seen a greater one, also when it was deleted since; then nothing of a transaction is written.
                                           0: none */
    };
    /* PUT, DELETE, SETATTR. With CAIRN_ACK_ALL, CAIRN_UNKNOWN_OUTCOME may also mean: applied by a majority, and in the time
     * given not every replica within reach confirmed. */
    enum cairn_ack ack;
};

struct cairn_result {
    int status;             /* 0, CAIRN_NOT_FOUND, CAIRN_EXISTS, … */
    const void *value;      /* GET; never NULL when status is 0; ownership: see the call */
    size_t value_size;
    struct cairn_meta meta; /* GET, GET_META: all of it. PUT, SETATTR: version and time. On CAIRN_EXISTS and
                               CAIRN_CONDITION_FAILED: version is the present one, 0 = absent, or not for who asks to read */
    bool existed;           /* DELETE: there was something; a DELETE of nothing is status 0, existed false */
    uint64_t staleness_ms;  /* CAIRN_STALE, also with CAIRN_NOT_FOUND: nothing that was acknowledged longer than this before the
                               call is missing; 0: nothing at all; CAIRN_STALENESS_UNKNOWN */
};

/* Blocking. Returns result->status. result->value belongs to the result: call cairn_result_free. On failure see cairn_last_error. */
int cairn_call(struct cairn *cairn, const struct cairn_request *request, struct cairn_result *result);
/* Blocking; many operations, pipelined and batched by primary; not atomic; results[i] answers requests[i]. Returns 0 when every
 * operation was answered (statuses 0, CAIRN_NOT_FOUND and failed conditions included), else the first other status. Free every result. */
int cairn_call_many(struct cairn *cairn, const struct cairn_request *requests, size_t count, struct cairn_result *results);
/* Frees a result's value and zeroes it; harmless on a zeroed one. */
void cairn_result_free(struct cairn_result *result);
/* Takes the value out of a result: the caller frees it with free(3). */
void *cairn_result_take_value(struct cairn_result *result);

/* --- Snapshots: one moment of all keys, to read from
 *
 * Gets and scans with CAIRN_SNAPSHOT see all that was answered before the call of cairn_snapshot_open, no transaction in part, and no write without
 * those before it; always the same, however long the reading takes. Versions are those that the keys had, good for conditions.
 *
 * A snapshot lasts ten minutes at most, and is lost sooner if a node that holds a part of it ends, or has no more room for what changed since: then reads
 * fail with CAIRN_SNAPSHOT_LOST. It outlives changes of primary. All nodes must know snapshots, else CAIRN_UNSUPPORTED. */

/* Blocking. CAIRN_BUSY: none could be taken in time. timeout_ms 0: the handle's. Requests and scans on other handles to the same cluster may use it,
 * too. */
int cairn_snapshot_open(struct cairn *cairn, uint32_t timeout_ms, struct cairn_snapshot **out);
/* Gives it back, without waiting for an answer. Must come before cairn_close, and when no request or scan uses it any more. NULL allowed. */
void cairn_snapshot_close(struct cairn_snapshot *snapshot);

/* --- Transactions: conditions and writes on many keys in any partitions, all or nothing
 *
 * Strictly serializable: each takes effect at one moment between its call and its answer, for whoever reads in whatever way. Two forms: one call
 * that says everything (cairn_transact), and an object that remembers what was read (cairn_txn_begin). All nodes must know transactions, else
 * CAIRN_UNSUPPORTED. Beyond 256 MiB of values: CAIRN_LIMIT. */

enum { CAIRN_TXN_ID_BYTES = 96 };

/* A condition on a key. */
struct cairn_check {
    const void *key;
    size_t key_size;
    enum cairn_condition condition; /* all but CAIRN_ALWAYS */
    uint64_t version;               /* with CAIRN_IF_VERSION */
    const void *value;              /* with CAIRN_IF_VALUE: the key must exist and hold these bytes */
    size_t value_size;
};

struct cairn_transaction {
    const struct cairn_check *checks; /* if all of these hold, */
    size_t check_count;
    /* Then do these: PUT, DELETE, SETATTR, each key once. Their own conditions are checked, too. A large value moves to another key without being
     * fetched: a PUT with what names it (see cairn_content_open) and attributes.form, and right behind it a DELETE of the old key with the same two, or
     * another PUT there with CAIRN_IF_VALUE. The last PUT may take what the first one has replaced: so two keys change places. */
    const struct cairn_request *writes;
    size_t write_count;
    const struct cairn_request *reads; /* else read these: GET, GET_META; all from one moment at which a condition fails */
    size_t read_count;
    uint32_t timeout_ms; /* 0: the handle's */
};

struct cairn_outcome {
    /* 0: written. CAIRN_EXISTS, CAIRN_NOT_FOUND, CAIRN_CONDITION_FAILED: a condition failed. CAIRN_FENCED: a write came too late. CAIRN_ABORTED: others were faster, again and again.
     * CAIRN_UNKNOWN_OUTCOME, and what the wait hook gave up with: ask cairn_txn_outcome. All others: nothing was written. */
    int status;
    size_t failed;    /* with a failed condition or fence: which, counted over checks, then writes */
    uint64_t version; /* the new one of all keys written, where they lie in one partition; else 0 */
    struct cairn_result *reads; /* with a failed condition: as many as were asked for; else NULL */
    char id[CAIRN_TXN_ID_BYTES]; /* names the transaction, for ten minutes; "" if it was never sent */
};

/* Blocking. Returns outcome->status; call cairn_outcome_free. */
int cairn_transact(struct cairn *cairn, const struct cairn_transaction *transaction, struct cairn_outcome *outcome);
void cairn_outcome_free(struct cairn_outcome *outcome);
/* What became of a transaction whose answer was lost: 0: it was committed; CAIRN_ABORTED or a failed condition: it was not, and won't be;
 * CAIRN_UNKNOWN_OUTCOME: nobody knows any more. From any handle, but reliably only until the one that made it ends another one without an
 * answer. Blocking. */
int cairn_txn_outcome(struct cairn *cairn, const char *id);

/* The object. Reads go to the cluster at once and are remembered with their versions; writes wait for the commit, which fails with CAIRN_ABORTED if
 * anything that was read has changed since: then begin anew. One thread, as the handle; blocking. */
struct cairn_txn;
int cairn_txn_begin(struct cairn *cairn, struct cairn_txn **out);
/* As cairn_call with CAIRN_GET; sees what this transaction wrote. A key that is read again gives what it gave before. Call cairn_result_free. */
int cairn_txn_get(struct cairn_txn *txn, const void *key, size_t key_size, struct cairn_result *result);
/* PUT or DELETE; a condition is judged at the commit. A later write of the same key replaces the earlier one, but for its condition. */
int cairn_txn_write(struct cairn_txn *txn, const struct cairn_request *request);
/* Ends it, and frees it. outcome may be NULL. */
int cairn_txn_commit(struct cairn_txn *txn, struct cairn_outcome *outcome);
void cairn_txn_abandon(struct cairn_txn *txn);

/* A transaction that is sent while it is written, for more than the caller wants to hold: some 25 MiB of it are in memory, whatever comes. Nobody sees
 * any of it before the commit. Blocking; other calls on the handle may come between. */
struct cairn_load;
int cairn_load_open(struct cairn *cairn, struct cairn_load **out);
/* Copy what they are given. Every key is written once: the caller sees to it. Beyond 256 MiB of values: CAIRN_LIMIT. After an error the load can only be
 * abandoned. */
int cairn_load_write(struct cairn_load *load, const struct cairn_request *write);
int cairn_load_check(struct cairn_load *load, const struct cairn_check *check);
/* As cairn_transact; outcome->failed counts checks and writes as they came. CAIRN_ABORTED also if parts of it were not touched for 45 seconds: then it
 * has to be made anew. Ends the load, and frees it. timeout_ms: 0: the handle's. */
int cairn_load_commit(struct cairn_load *load, uint32_t timeout_ms, struct cairn_outcome *outcome);
void cairn_load_abandon(struct cairn_load *load);

/* --- Large values: of any size up to what the nodes are set to (--value-bytes, 1 GiB)
 *
 * cairn_call gets them as it gets others, whole, in memory. A *content* reads and writes them by ranges instead, and holds some 20 MiB at most: so files
 * of any size can be streamed, and a change costs what it changes. What is small is stored as ever; the caller needs no second way.
 *
 * All nodes must know large values: else, and beyond the nodes' limit, CAIRN_VALUE_TOO_LARGE. */

/* The nodes' limit, the highest where they differ: to refuse early what they would. 0: none has told it yet. Does not wait. */
uint64_t cairn_value_bytes_max(const struct cairn *cairn);

struct cairn_content;

/* To write `key`, or (key_size 0) only to read. from: what a CAIRN_GET found whose request said attributes.form = CAIRN_LARGE, so that it got what names
 * the bytes, not the bytes; it may be freed after the call. NULL: begins with nothing. Does not wait. */
int cairn_content_open(struct cairn *cairn, const void *key, size_t key_size, const struct cairn_result *from, struct cairn_content **out);
uint64_t cairn_content_size(const struct cairn_content *content);
/* Blocking. Returns the bytes read, fewer than `size` only at the end; or an error. CAIRN_SNAPSHOT_LOST: the value was replaced or deleted so long ago (the
 * nodes' --keep-replaced, eleven minutes) that its bytes are gone. */
int64_t cairn_content_read(struct cairn_content *content, uint64_t offset, void *out, size_t size);
/* Blocking: 0 or an error. Nobody sees any of it before cairn_content_store. */
int cairn_content_write(struct cairn_content *content, uint64_t offset, const void *data, size_t size);
/* Cuts it off, or adds zeroes, which take no room. */
int cairn_content_resize(struct cairn_content *content, uint64_t size);
/* Makes it the key's value in one step: as cairn_call with that CAIRN_PUT, whose value is this. CAIRN_ABORTED: somebody else has changed the value `from`
 * meanwhile (use CAIRN_IF_VERSION to be told by CAIRN_CONDITION_FAILED), or nothing was written for an hour. The content may be changed and stored again. */
int cairn_content_store(struct cairn_content *content, const struct cairn_request *put, struct cairn_result *result);
/* What a later CAIRN_GET with that form found, beside this content. */
enum {
    CAIRN_CONTENT_OTHER = 0, /* something else */
    CAIRN_CONTENT_GROWN = 1, /* what this was when it was opened or stored last, and more; of the last MiB that isn't certain */
    CAIRN_CONTENT_SAME = 2,  /* just that */
    CAIRN_CONTENT_SENT = 3,  /* what was to be stored last, whatever was heard of it */
};
int cairn_content_compare(const struct cairn_content *content, const struct cairn_result *found);
/* The key got another name, and the content is to be stored there. CAIRN_BUSY: something was sent for the old one already. */
int cairn_content_rename(struct cairn_content *content, const void *key, size_t key_size);
/* At any time before cairn_close. What was not stored is dropped; the cluster hears of that with the next cairn_step, else an hour later. NULL allowed. */
void cairn_content_close(struct cairn_content *content);

/* The same, event-driven. These take or give what they can at once, and return how much; CAIRN_BUSY: nothing now, then cairn_content_fetch calls back
 * once when it is worth to be tried again. One at a time. */
int64_t cairn_content_try_read(struct cairn_content *content, uint64_t offset, void *out, size_t size);
int64_t cairn_content_try_write(struct cairn_content *content, uint64_t offset, const void *data, size_t size);
int cairn_content_try_resize(struct cairn_content *content, uint64_t size);
void cairn_content_fetch(struct cairn_content *content, void (*moved)(void *arg), void *arg);

/* --- Files with several names: hard links
 *
 * Several keys may be names of one *content*. A request on one of them means the content: what is put through one name is what a get finds under the
 * others, and versions and conditions are the content's. A DELETE takes the name away, and the content with its last name; result.meta.size tells how many
 * are left, and it goes quicker if the request says attributes.form = CAIRN_NAME. Names can't end by themselves (CAIRN_LINKED), nor be written with a fence while they are taken away.
 *
 * Who moves names himself asks for what stands in a name's own record: a CAIRN_GET or CAIRN_GET_META with attributes.form = CAIRN_NAME, or a scan with
 * `references`, finds meta.attributes.form = CAIRN_NAME. Its attributes say which content it means; its version is good for conditions in transactions,
 * which then mean the name and not the content. */

struct cairn_linking {
    const void *key; /* a file, by any name or by its content's key */
    size_t key_size;
    const void *name; /* the new one: CAIRN_EXISTS if there is such a key */
    size_t name_size;
    const struct cairn_check *checks; /* hold, too; at most 4 */
    size_t check_count;
    uint32_t timeout_ms; /* 0: the handle's */
};
/* The key under which the content of a name stands, and that of which the value says how many names it has: a number as text. Both end in NUL, and have
 * room for CAIRN_CONTENT_KEY_BYTES. */
enum { CAIRN_CONTENT_KEY_BYTES = 40 };
#define CAIRN_NAMES_FOLDER ".cairn-links/"
void cairn_content_key(const struct cairn_meta *name, char *key);
void cairn_names_key(const struct cairn_meta *name, char *key);

/* --- Event-driven */

/* The answer; the result's value is borrowed for the call (cairn_result_take_value keeps it). Never called inside cairn_submit. The
 * callback may submit; it must not close the handle. */
typedef void (*cairn_done)(void *arg, struct cairn_result *result);
/* 0, or what is wrong with the request at once (CAIRN_KEY_EMPTY, CAIRN_KEY_TOO_LONG, CAIRN_VALUE_TOO_LARGE, CAIRN_USAGE): then no
 * callback comes. *id (NULL allowed) names the request for cairn_cancel. */
int cairn_submit(struct cairn *cairn, const struct cairn_request *request, cairn_done done, void *arg, uint64_t *id);
typedef void (*cairn_done_many)(void *arg, struct cairn_result *results, size_t count);
int cairn_submit_many(struct cairn *cairn, const struct cairn_request *requests, size_t count, cairn_done_many done, void *arg,
                      uint64_t *id);
/* As cairn_transact. The outcome's reads are borrowed for the callback. */
typedef void (*cairn_done_transaction)(void *arg, struct cairn_outcome *outcome);
int cairn_submit_transaction(struct cairn *cairn, const struct cairn_transaction *transaction, cairn_done_transaction done, void *arg);
/* Makes the name. result->meta is its own record, but for its size: how many names there are now. CAIRN_EXISTS: there is such a key. CAIRN_UNSUPPORTED: not all
 * nodes know names. CAIRN_LIMIT: 65,000 names. */
int cairn_submit_link(struct cairn *cairn, const struct cairn_linking *linking, cairn_done done, void *arg);
/* As cairn_content_store. Until `done` the content can't be changed (CAIRN_BUSY). */
int cairn_content_submit(struct cairn_content *content, const struct cairn_request *put, cairn_done done, void *arg);
/* Ends a request early: its callback comes from the next cairn_step with CAIRN_CANCELLED. A write may or may not be applied. */
void cairn_cancel(struct cairn *cairn, uint64_t id);

/* Becomes readable when cairn_step has work. Stays the same for the handle's life. */
int cairn_fd(const struct cairn *cairn);
/* How long the host may wait at most, ms; -1: until cairn_fd is readable. Ask again after every call on the handle. */
int cairn_timeout_ms(struct cairn *cairn);
/* Does what can be done without waiting: sends, receives, calls back. Returns the number of callbacks made. */
int cairn_step(struct cairn *cairn);
/* As cairn_step, but waits first, at most so many µs, until there is something to do: for threads that wait for nothing else. */
int cairn_run(struct cairn *cairn, uint64_t wait_us);

/* --- Looks: what stands under a name, and whether anything lies below it, as files need it
 *
 * One question for each node, whatever the number of partitions: much less than a scan of what begins with the key and '/'. Linearizable, as gets are.
 * Where it can't be said at once (a partition is just getting a new primary, keys there are locked), the caller is told so and may ask by a get and a scan. */

struct cairn_look {
    bool has_key, has_marker;     /* the key itself; the one that is just it and '/' */
    bool has_more;                /* any other that begins so */
    struct cairn_meta key, marker;
};
/* Event-driven. status 0: *found is certain, borrowed for the callback; else ask otherwise. */
typedef void (*cairn_looked)(void *arg, int status, const struct cairn_look *found);
/* Keys one byte shorter than others may be. CAIRN_UNAVAILABLE: not now; no callback comes then. */
struct cairn_looking;
int cairn_look(struct cairn *cairn, const void *key, size_t key_size, cairn_looked done, void *arg, struct cairn_looking **out);
/* Ends it without a callback. */
void cairn_look_cancel(struct cairn *cairn, struct cairn_looking *looking);

/* --- Scans: ordered walks over all partitions, merged as they stream in; each page is linearizable per partition */

struct cairn_scan_options {
    const void *from, *to;   /* [from, to); size 0: open end */
    size_t from_size, to_size;
    const void *prefix;      /* instead of from and to, or within them: only keys that begin so */
    size_t prefix_size;
    bool reverse;
    uint64_t limit;          /* entries in all; 0: no limit */
    uint32_t page_entries;   /* hint for one page; 0: the library's choice, growing */
    bool keys_only;
    bool meta_only;
    /* Large values are not fetched: entries have what names them (attributes.form is CAIRN_LARGE), for cairn_content_open. Without it they are
     * fetched, whole, before their entry is given. Names are given as such (CAIRN_NAME), and not what they name. */
    bool references;
    enum cairn_consistency consistency; /* of each page */
    uint32_t timeout_ms;
    union {
        uint64_t max_staleness_ms; /* both as in cairn_request */
        const struct cairn_snapshot *snapshot;
    };
    /* Only the keys of so many partitions, drawn at random; 0: all. Keys are spread over the partitions by a hash, so this is a fair
     * sample of any range. */
    uint32_t partitions;
    /* With meta_only, not in reverse: keys of this shape (wire/key_shape.h) need not be delivered, only counted: see
     * cairn_scan_counted. The shape is of what begins at byte shape_from of a key. NULL: all are delivered. `limit` counts both, and may be
     * exceeded. Must last as long as the scan. */
    const char *shape;
    uint32_t shape_from;
};

struct cairn_entry {
    const void *key;
    size_t key_size;
    const void *value;       /* NULL with keys_only and meta_only */
    size_t value_size;
    struct cairn_meta meta;  /* zeroed with keys_only */
};

int cairn_scan_open(struct cairn *cairn, const struct cairn_scan_options *options, struct cairn_scan **out);
/* Blocking: 1 and *entry (borrowed until the next call on the scan), 0 at the end, or an error; after an error the scan is over. */
int cairn_scan_next(struct cairn_scan *scan, struct cairn_entry *entry);
/* Event-driven: cairn_scan_try is cairn_scan_next without waiting; it returns CAIRN_BUSY when it needs a page. cairn_scan_fetch asks
 * for what is needed and calls back once when cairn_scan_try will not return CAIRN_BUSY (status 0) or the scan failed. */
int cairn_scan_try(struct cairn_scan *scan, struct cairn_entry *entry);
int cairn_scan_fetch(struct cairn_scan *scan, void (*done)(void *arg, int status), void *arg);
/* The greatest staleness of the pages read so far, as in cairn_result. */
uint64_t cairn_scan_staleness_ms(const struct cairn_scan *scan);
/* How many partitions it walks, and of how many (*all, NULL allowed). Known once something was read. */
uint32_t cairn_scan_partitions(const struct cairn_scan *scan, uint32_t *all);
/* How many keys were counted instead of delivered so far. Nodes of older builds deliver all. */
uint64_t cairn_scan_counted(const struct cairn_scan *scan);
/* The sizes of their values together. CAIRN_SIZE_UNKNOWN: some node is of an older build and doesn't say. */
#define CAIRN_SIZE_UNKNOWN UINT64_MAX
uint64_t cairn_scan_counted_bytes(const struct cairn_scan *scan);
/* Ends it at any time, also while a fetch is under way (its callback is not called). Must come before cairn_close. */
void cairn_scan_close(struct cairn_scan *scan);

/* --- Watches: what changes from now on, or since a token
 *
 * Each key's changes come in order, none is missing and none comes twice, whatever happens to nodes; those of different keys come in any order, also
 * where one transaction made them. Only what is committed is told: whoever reads after that sees it. Nobody waits for a watcher: nodes remember the
 * last changes, and who comes too late is told so (CAIRN_TOO_OLD) and begins anew.
 *
 * A watch that has begun (CAIRN_CHANGE_READY) waits through an outage of any length, which
 * cairn_watch_silence_ms reports. It ends with CAIRN_CLUSTER_MISMATCH if another cluster replaces
 * its own. Before it has begun it fails as other calls do. */

enum cairn_change_kind {
    CAIRN_CHANGE_PUT = 1,
    CAIRN_CHANGE_DELETE = 2,
    CAIRN_CHANGE_ATTRIBUTES = 3, /* mode, owner or times; the value is as it was, and comes along */
    CAIRN_CHANGE_PRESENT = 4,    /* with `initial`: was there as the watch began; in byte order */
    /* Once, without a key: what is written from now on will be told. With `initial`, all that was there has come. */
    CAIRN_CHANGE_READY = 5,
};

struct cairn_watch_options {
    const void *prefix;      /* keys that begin so; size 0: all */
    size_t prefix_size;
    const void *key;         /* or this one alone */
    size_t key_size;
    const char *since;       /* a token: what changed since then; NULL: from now on */
    bool initial;            /* first what is there now; not with `since` */
    bool meta_only;          /* no values */
    uint32_t timeout_ms;     /* to begin; 0: the handle's */
};

struct cairn_change {
    enum cairn_change_kind kind;
    const void *key;
    size_t key_size;
    /* NULL: a delete, meta_only, or a large value that was replaced before it could be told: that change follows. */
    const void *value;
    size_t value_size;
    struct cairn_meta meta;  /* version and time are the change's, also of a delete */
    bool has_expired;        /* DELETE: because the key's end had come */
};

int cairn_watch_open(struct cairn *cairn, const struct cairn_watch_options *options, struct cairn_watch **out);
/* Blocking, at most timeout_ms (-1: no limit): 1 and *change (borrowed until the next call on the watch), 0: nothing came, or an error: the watch is over. */
int cairn_watch_next(struct cairn_watch *watch, struct cairn_change *change, int timeout_ms);
/* Event-driven, as with scans: cairn_watch_try returns CAIRN_BUSY when there is nothing; cairn_watch_fetch calls back once when there is. */
int cairn_watch_try(struct cairn_watch *watch, struct cairn_change *change);
int cairn_watch_fetch(struct cairn_watch *watch, void (*done)(void *arg, int status), void *arg);
/* The position after the last change that was returned, for `since` of a later watch. It also
 * advances when only other keys change. Valid until the next call on the watch.
 *
 * Before CAIRN_CHANGE_READY this is the token that was passed as `since`, or "" if there was none.
 * With `initial` it can stay "" for a moment longer if many keys changed during the initial scan
 * (docs/concepts/watches.md). It is also "" if memory runs out. Never save "" over an earlier token. */
const char *cairn_watch_token(struct cairn_watch *watch);
/* 1: all was told that lies before a token of another watch on the same keys; 0: not yet; CAIRN_USAGE: it is no token. So who opens a watch without
 * `since` first, and takes its token, knows when another has told all that there was by then. */
int cairn_watch_has_reached(struct cairn_watch *watch, const char *token);
/* All that was acknowledged longer ago has been heard of. Mostly below 1500; more, and growing: some partition is out of reach. */
uint64_t cairn_watch_silence_ms(const struct cairn_watch *watch);
/* At any time; must come before cairn_close. */
void cairn_watch_close(struct cairn_watch *watch);

/* --- Locks between hosts: exclusive, or shared among many
 *
 * A lock is a key that its holders keep alive and that ends by itself when they don't (docs/concepts/expiry.md). Times are measured by monotonic clocks alone. A
 * holder that stood still for too long has lost the lock and hears so as soon as it goes on; what it writes before that is stopped by the fence: give
 * cairn_lock_fence to the writes that the lock protects (cairn_request.fence).
 *
 * The handle's steps keep a lock alive: cairn_step, cairn_run, or any blocking call, at least every tenth of ttl_ms. */

struct cairn_lock_options {
    const void *key;
    size_t key_size;
    bool is_shared;      /* with others that are, too */
    bool is_try;         /* CAIRN_EXISTS if others hold it, rather than waiting */
    uint32_t ttl_ms;     /* so long others wait for a holder that is gone; 0: 10000; at least 1000 */
    uint32_t timeout_ms; /* longest wait for it, then CAIRN_TIMEOUT; 0: no limit */
    const char *owner;   /* for people who look at the key: a line, at most 200 bytes; NULL */
};

/* status 0: the lock is held, once. CAIRN_LOCK_LOST, after that: it is held no more. Any other: it could not be had (CAIRN_USAGE: the key holds something
 * else). Comes from cairn_step; may call cairn_lock_end. */
typedef void (*cairn_lock_told)(void *arg, int status);
/* Event-driven. The options are copied. 0, or what is wrong with them: then no callback comes. */
int cairn_lock_begin(struct cairn *cairn, const struct cairn_lock_options *options, cairn_lock_told told, void *arg, struct cairn_lock **out);
/* Gives it back or stops waiting, and frees it; must come before cairn_close. done (NULL allowed) comes from a later cairn_step, when others can have
 * it: status 0; else it ends by itself, after ttl_ms. */
void cairn_lock_end(struct cairn_lock *lock, cairn_lock_told done, void *arg);

/* Blocking. As told's status. */
int cairn_lock(struct cairn *cairn, const struct cairn_lock_options *options, struct cairn_lock **out);
int cairn_unlock(struct cairn_lock *lock);

/* Greater than that of all who held the lock before. Only while it is, or was, held. */
uint64_t cairn_lock_fence(const struct cairn_lock *lock);
/* How long it is certainly still held without another word of the cluster; 0: it is lost, or not held yet. */
uint32_t cairn_lock_left_ms(const struct cairn_lock *lock);

/* --- Keeping what was read
 *
 * Whoever reads the same again and again may keep what he has read of a folder ("" or what ends in a slash), and it is never out of date: before anybody can
 * read what has changed, he was told to drop the old, or his time is over (docs/concepts/caching.md). A *name* is a key up to a slash or to its end, without the slash; of a
 * key "a/b" that is read it is "a/b" in the folder "a/".
 *
 *   cairn_keep_begin → the read (CAIRN_LINEARIZABLE) → its answer → cairn_keep_came → cairn_keep_left_us … → drop or cairn_keep_forget
 *   cairn_keep_list → the scan → cairn_keep_listed for each name → cairn_keep_list_end
 *
 * The handle's steps renew the promises, at least every 100 ms; without them all ends within a second. Event-driven; one for a handle. */
struct cairn_keep;

/* Embedded in what the caller keeps; zeroed at first. Private. */
struct cairn_kept {
    struct cairn_kept *next, **link;            /* of the same name */
    struct cairn_kept *folder_next, **folder_link;
    struct keep_folder *folder;                 /* NULL: nothing is kept */
    uint64_t name, nodes, turn;
    bool has_come, depends_below;
};

struct cairn_keep_events {
    /* This is kept no more; a read that is under way for it is for this time only. */
    void (*drop)(void *arg, struct cairn_kept *kept);
    /* The calls of `drop` before were all, for now. True: whatever was made of what they named is gone, too. False: not yet; cairn_keep_dropped follows, in the
     * order of the tickets, and soon, since writers wait. */
    bool (*dropped)(void *arg, uint64_t ticket);
};

int cairn_keep_open(struct cairn *cairn, const struct cairn_keep_events *events, void *arg, struct cairn_keep **out);
/* Nothing is kept any more, nor what was made of it: with the next cairn_step others hear so, who would wait up to a second else. Only cairn_keep_close may
 * follow. */
void cairn_keep_end(struct cairn_keep *keep);
/* Before cairn_close; nobody is told of anything any more. */
void cairn_keep_close(struct cairn_keep *keep);
/* A read of the name begins now, which takes the place of what was kept. Its number; 0: what it brings may not be kept, perhaps next time. */
uint64_t cairn_keep_begin(struct cairn_keep *keep, struct cairn_kept *kept, const void *folder, size_t folder_size, const void *name, size_t name_size);
/* The read of that number has come. depends_below: the answer says, too, that there are no keys below the name, or that there are some. False: it may not be
 * kept. */
bool cairn_keep_came(struct cairn_keep *keep, struct cairn_kept *kept, uint64_t turn, bool depends_below);
/* A listing of the folder begins now, and shows the records of many names. NULL: what it brings may not be kept, perhaps next time. */
struct cairn_listing *cairn_keep_list(struct cairn_keep *keep, const void *folder, size_t folder_size);
/* It has shown this name, as cairn_keep_came. */
bool cairn_keep_listed(struct cairn_listing *listing, struct cairn_kept *kept, const void *name, size_t name_size, bool depends_below);
/* Before cairn_keep_close; NULL allowed. What it has shown stays. */
void cairn_keep_list_end(struct cairn_listing *listing);
/* So long it is certainly still good; 0: it is not. */
uint64_t cairn_keep_left_us(const struct cairn_keep *keep, const struct cairn_kept *kept);
/* Nothing is kept of it any more, and nothing was made of it that others might see. */
void cairn_keep_forget(struct cairn_keep *keep, struct cairn_kept *kept);
void cairn_keep_dropped(struct cairn_keep *keep, uint64_t ticket);

/* --- Cluster */

/* The topology and status of the cluster as text for people and tools, JSON; free(3) it. `node`: "H:P" or name to ask that node,
 * NULL: the cluster as a whole (every node is asked, absent ones are named as such). Blocking. */
int cairn_status_json(struct cairn *cairn, const char *node, char **out);

/* What is to become of a node (its name), or of all: whether partitions move by themselves. *text says what will happen; free(3) it. Blocking, but
 * not for the moves. CAIRN_USAGE: no such node; CAIRN_FAILED: partitions would lose copies or their majority; cairn_last_error says why.
 *
 *   PLAN, APPLY  in place of a name "NODE=WEIGHT,…", or "": what moves if these nodes had these shares; the second makes it so
 *   MOVE         "PARTITION FROM TO": the copy on one node goes to another
 *   CERT_REVOKE, CERT_UNREVOKE  "KEY CERTIFICATE NAME": the SHA-256 fingerprints of a certificate's
 *                public key and of the certificate in hex (one twice if only that is known), and a label
 *   CERT_LIST    "": *text has a line of STATE, FINGERPRINT and NAME, with tabs, for each certificate */
enum cairn_node_change {
    CAIRN_NODE_DRAIN,
    CAIRN_NODE_FILL,
    CAIRN_NODE_REMOVE,
    CAIRN_BALANCE_PAUSE,
    CAIRN_BALANCE_RESUME,
    CAIRN_TOPOLOGY_PLAN,
    CAIRN_TOPOLOGY_APPLY,
    CAIRN_PARTITION_MOVE,
    CAIRN_CERT_REVOKE = 40,
    CAIRN_CERT_UNREVOKE,
    CAIRN_CERT_LIST,
    CAIRN_CHANGE_FORCED = 1 << 8, /* added to one of these: whatever partitions lose by it; the text says what */
    CAIRN_CHANGE_JSON = 1 << 9    /* added to PLAN, APPLY or MOVE: the text is a JSON object */
};
int cairn_change_node(struct cairn *cairn, const char *node, enum cairn_node_change change, char **text);

/* Event-driven, of the cluster as a whole: the text is to be freed with free(3), NULL when status is not 0. timeout_ms: how long a node
 * is waited for; 0: the handle's. */
typedef void (*cairn_status_done)(void *arg, int status, char *text);
int cairn_status_fetch(struct cairn *cairn, uint32_t timeout_ms, cairn_status_done done, void *arg);

struct cairn_stats {
    uint64_t requests, frames_sent, retries, redirects, bytes_sent, bytes_received, reconnects, topology_updates;
};
void cairn_stats(const struct cairn *cairn, struct cairn_stats *out);

/* The node (name) that is believed to be the key's primary, "" if unknown; valid until the next call. Blocking (fetches the topology). */
const char *cairn_locate(struct cairn *cairn, const void *key, size_t key_size);

#ifdef __cplusplus
}
#endif

#endif
