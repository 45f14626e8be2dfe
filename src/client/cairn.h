/* cairn.h: the C client library of Cairn, a replicated key-value store. This header is its manual.
 *
 * HANDLES AND THREADS
 *
 * A handle (struct cairn) is one session with a cluster. It discovers the nodes, sends each request
 * to the primary of the key's partition, and retries after failures until the request's timeout.
 * Its retries do not apply a write twice, unless clocks jump by more than a day while a partition is
 * at its limit of sessions (docs/reference/limits.md).
 *
 * Handles are independent of each other. The library has no global state and uses no signals. A
 * handle, and every object opened from it, may be used by only one thread at a time.
 *
 * The library starts a thread for only one purpose: to resolve a host name. That thread blocks all
 * signals, shares no data with the handle, and exits after the lookup. So a slow name server delays
 * only connections to that name. A program that must have no threads should use numeric addresses.
 *
 * FORK
 *
 * Parent and child may both go on using a handle. At its first call, the child's copy becomes a
 * session of its own, with new connections. Locks and cache leases stay with the parent: in the
 * child, a held lock is lost, and ending it releases nothing. So a daemon must lock after it forks.
 *
 * Other objects that are open at the fork, such as snapshots and contents, may be used and closed
 * by only one of the processes. A request that is submitted but not yet sent would be sent by both,
 * like unflushed output of stdio. cairn_fd keeps its number, but a child that waits with epoll must
 * call cairn_fd and register the descriptor again. A child that closes all inherited descriptors
 * must neither use nor close the handle, whose descriptors' numbers may have been reused.
 *
 * BLOCKING AND EVENT-DRIVEN CALLS
 *
 * Blocking calls (cairn_call, cairn_call_many, cairn_scan_next, ...) return when the result is
 * known. They wait in poll(2), or in the wait hook of struct cairn_options. Callbacks of other
 * requests on the same handle may run during a blocking call.
 *
 * Event-driven calls (cairn_submit, cairn_submit_many, cairn_scan_fetch, ...) return at once, and
 * their callback runs in a later cairn_step. The program waits until cairn_fd is readable or
 * cairn_timeout_ms has passed, and then calls cairn_step.
 *
 * Every timeout_ms of a request or scan limits the time without progress. The timeout restarts while
 * the request's bytes, or those before it on its connection, are moving over a slow network. So a
 * large value needs no longer timeout than a small one. To limit the whole time, use cairn_cancel
 * or the wait hook. Waits for a lock or for a watch's next change are not extended.
 *
 * A handle has one connection to each node that it uses, and a second one while it moves bulk data.
 *
 * A request's timeout does not run while the program leaves the handle alone, for example between
 * two reads of a large value or while the process is stopped. The library cannot tell when such
 * a pause began, so it discounts the time since its last step. Locks and leases still expire.
 *
 * ERRORS AND RETRIES
 *
 * Unless stated otherwise, a function that returns int returns 0 (or a count) on success and a
 * negative CAIRN_... code on failure. cairn_error describes a code, and cairn_last_error gives the
 * details of a handle's last failure. A call that sends a request can fail in these ways:
 *
 * - CAIRN_NOT_FOUND, CAIRN_EXISTS, CAIRN_CONDITION_FAILED and CAIRN_FENCED are answers about the
 *   key. Nothing was written.
 * - After CAIRN_UNAVAILABLE, CAIRN_TIMEOUT, CAIRN_CONNECT, CAIRN_BUSY, CAIRN_ABORTED and any other
 *   code with cairn_error(code)->is_retryable, nothing was applied. A retry is safe.
 * - After CAIRN_UNKNOWN_OUTCOME and CAIRN_CANCELLED, a write may or may not take effect. A retry is
 *   a new write and could apply the change twice, so give it a condition such as CAIRN_IF_VERSION.
 *   For a transaction, call cairn_txn_outcome.
 * - Other codes, such as CAIRN_USAGE and CAIRN_DENIED, are not cured by a retry.
 *
 * Retrying a read is always safe.
 *
 * CONVENTIONS
 *
 * Keys and values are byte strings, passed as a pointer and a size. Zero a struct before you fill
 * it in: 0 or NULL selects a field's default. "Borrowed" memory belongs to the library; do not free
 * it, and copy it if you need it for longer than stated.
 *
 * EXAMPLE
 *
 *   struct cairn *cairn;
 *   char error[256];
 *   if (cairn_open_cluster(NULL, NULL, &cairn, error) != 0)
 *       errx(1, "%s", error);
 *
 *   struct cairn_request put = { .verb = CAIRN_PUT, .key = "a", .key_size = 1,
 *                                .value = "hello", .value_size = 5 };
 *   struct cairn_result result;
 *   if (cairn_call(cairn, &put, &result) != 0)
 *       warnx("%s", cairn_last_error(cairn));
 *   cairn_result_free(&result);
 *   cairn_close(cairn);
 *
 * NAMES
 *
 * Some identifiers use their own words for standard concepts:
 *
 *   cairn_keep_*, cairn_kept   a client-side cache that is kept coherent by leases
 *   cairn_look                 a path lookup: is this key a file, a directory, or absent?
 *   cairn_content_*            a value opened for reading and writing by byte ranges
 *   cairn_load_*               a streamed (bulk) transaction
 *   CAIRN_NAME                 a hard link
 *   cairn_content_key          the key of the inode that hard links share
 *   CAIRN_END_KEPT             "leave the expiry unchanged"
 *   folder                     a directory: "" or a key prefix that ends in '/' */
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
struct cairn_range;

/* The error codes that programs usually distinguish. Others can occur; cairn_error describes every
 * code, and docs/reference/errors.md lists them. */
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
    CAIRN_MOVED = -56,
    CAIRN_NO_HISTORY = -57,
    CAIRN_PURGED = -58,
    CAIRN_READ_ONLY = -59, /* the cluster is a standby */
    CAIRN_DISK_FULL = -60,
    CAIRN_STORE_FULL = -61,
    CAIRN_QUOTA = -63, /* the write would add to a prefix that is over its quota */
    CAIRN_SHARE = -64, /* the user has its whole share of watches, snapshots or row locks */
    CAIRN_CLUSTER_MISMATCH = -84, /* another cluster now uses the addresses: open a new handle */
    CAIRN_UNAUTHENTICATED = -90,
    CAIRN_DENIED = -91,
};

enum { CAIRN_KEY_BYTES_MAX = 511, CAIRN_VALUE_BYTES_MAX = 8 << 20 };

/* The description of an error code. */
struct cairn_error_info {
    const char *name;     /* such as "ERR_NOT_FOUND" */
    const char *text;
    const char *sqlstate; /* five characters */
    int errno_value;
    int exit_code;
    bool is_retryable;    /* nothing was applied, and the same request may succeed later */
};

/* Returns the description of a code. It is static and never NULL. */
const struct cairn_error_info *cairn_error(int code);

/* --- Handles */

struct cairn_options {
    const char *endpoints;       /* "HOST:PORT[,HOST:PORT...]"; NULL: 127.0.0.1:7400 */
    const char *program;         /* the name that the nodes see; NULL: "client" */
    uint32_t timeout_ms;         /* without progress; 0: 5000; UINT32_MAX: no limit */
    /* The wait hook of blocking calls; NULL uses poll(2). It must wait until `fd` is readable or
     * timeout_ms has passed (-1: no limit), and return 0. To interrupt the blocking call, it
     * returns a negative code, normally CAIRN_CANCELLED; the call then cancels its request and
     * returns that code. A write may then still take effect. `ctx` is wait_ctx. The hook must not
     * longjmp. */
    int (*wait)(void *ctx, int fd, int timeout_ms);
    void *wait_ctx;
    /* Another open handle of the same thread, or NULL. The two handles then share one descriptor:
     * cairn_fd is the same for both, and a step or wait on either serves both. This saves system
     * calls in programs with many handles. The new handle inherits the other's current TLS
     * settings. */
    struct cairn *beside;
};

/* Creates a handle and stores it in *out. Free it with cairn_close. The options are copied. The
 * call does not connect, so it succeeds even if the cluster is down.
 *
 * Returns 0, CAIRN_USAGE for malformed endpoints, or another error if memory or descriptors run
 * out. On failure it writes a message to error_text, which must be NULL or hold at least 256
 * bytes. */
int cairn_open(const struct cairn_options *options, struct cairn **out, char *error_text);

/* Lets each cairn_call wait once by itself, for at most delay_ms, before it uses the wait hook. A
 * prompt answer then saves the hook and a system call. The default is 0. */
void cairn_delay_hook(struct cairn *cairn, uint32_t delay_ms);

/* Paths of PEM files for cairn_use_tls. */
struct cairn_tls {
    /* The CA certificates; required. A node is trusted if one of them signed its certificate, and
     * the certificate is valid for the host name or address that was dialled. */
    const char *ca;
    /* the client's certificate and private key; nodes refuse a client with none */
    const char *cert;
    const char *key;
};

/* Makes the handle use TLS 1.3. Call it between cairn_open and the first request. The paths are
 * copied. Changed files are reloaded for new connections, so certificates can be renewed while the
 * program runs.
 *
 * Returns 0, or CAIRN_USAGE or CAIRN_FAILED if a path is "" or a file is unreadable or invalid.
 * error_text is as for cairn_open. */
int cairn_use_tls(struct cairn *cairn, const struct cairn_tls *tls, char *error_text);

/* Credentials for cairn_identify, for a cluster that has users. */
struct cairn_identity {
    /* An authentication token, or NULL. Without TLS it is sent only to loopback addresses. */
    const char *token;
    /* Instead of `token`: a file that begins with the token and that other users cannot read. */
    const char *token_file;
    /* The user to act as, or NULL for the owner of the token or certificate. Credentials of a
     * different user are refused, unless that user is an administrator, who then gets the grants of
     * `user`. */
    const char *user;
};

/* Sets the handle's credentials. Call it between cairn_open and the first request. Without it, the
 * user is the one that the client certificate names. The strings are copied. The cluster is not
 * contacted; cairn_check tests the credentials.
 *
 * Returns 0, or CAIRN_USAGE or CAIRN_FAILED for a field that is "", a malformed token or an
 * unusable token file. error_text is as for cairn_open. */
int cairn_identify(struct cairn *cairn, const struct cairn_identity *identity, char *error_text);

/* Where a cluster is, and the credentials to use there. */
struct cairn_cluster {
    const char *endpoints;
    struct cairn_tls tls; /* without `ca`, TLS is not used */
    struct cairn_identity identity;
};

/* Finds the cluster as the command line does. Each setting comes from the first of these:
 *
 * 1. `given`, which may be NULL. A field that is NULL is not given.
 * 2. CAIRN_ENDPOINTS, CAIRN_TLS_CA, CAIRN_TLS_CERT, CAIRN_TLS_KEY, CAIRN_TOKEN, CAIRN_TOKEN_FILE
 *    and CAIRN_USER in the environment.
 * 3. .cairn/env in the working directory or a parent, unless endpoints or a client file are named.
 * 4. The client file (docs/reference/cluster.md), if it lists all endpoints found so far.
 *
 * Returns 0, or CAIRN_USAGE for an unusable client file or a credential that is "". error_text is
 * as for cairn_open. *out owns its strings; free them with cairn_cluster_free. */
int cairn_cluster_find(const struct cairn_cluster *given, struct cairn_cluster *out, char *error_text);
void cairn_cluster_free(struct cairn_cluster *cluster);

/* Calls cairn_open, cairn_use_tls and cairn_identify with the settings of `cluster`. If that is
 * NULL, it uses cairn_cluster_find, with options->endpoints as given. `options` may be NULL too. */
int cairn_open_cluster(const struct cairn_cluster *cluster, const struct cairn_options *options,
                       struct cairn **out, char *error_text);

/* Event-driven. Tests whether the cluster accepts this handle's credentials. `done` gets 0,
 * CAIRN_UNAUTHENTICATED, or the error that prevented the test. If the call itself fails, there is
 * no callback. */
int cairn_check(struct cairn *cairn, void (*done)(void *arg, int status), void *arg);
/* Returns the name of the user that the last cairn_check found, and sets *is_admin. The name is ""
 * if that check failed or the cluster has no users. It is valid until the next check ends. */
const char *cairn_user(const struct cairn *cairn, bool *is_admin);
/* Returns whether two handles are known to lead to one cluster. That needs a node's answer to each
 * of them. It does not block. */
bool cairn_same_cluster(const struct cairn *a, const struct cairn *b);

/* Returns whether the user may write the key, according to cached grants. It does not block. It
 * lets a program that buffers writes refuse them early; the nodes still check every request. From
 * the first call on, the handle refreshes the grants once a second. Returns true while they are
 * unknown, and if the cluster has no users. */
bool cairn_may_write(struct cairn *cairn, const void *key, size_t key_size);

/* Closes the connections and frees the handle. The callbacks of requests in flight are called with
 * CAIRN_CANCELLED. Close all scans, watches, snapshots, contents, locks and the cache first. Do not
 * call it from a callback. */
void cairn_close(struct cairn *cairn);

/* Returns a detailed message for the handle's last failure, or "" if there was none. It is borrowed
 * until the next call on the handle. */
const char *cairn_last_error(const struct cairn *cairn);

/* Lets a program report an outage while its requests are still waiting. Returns the time since the
 * cluster last served a request, a scan or a lock of this handle, or UINT64_MAX if it never has. The
 * time also grows while the handle is idle. For a watch, use cairn_watch_silence_ms.
 *
 * Unless `cause` is NULL, it receives the last failure on any of the handle's connections, such as
 * "db1:7400: Connection refused", or "". That is borrowed until the next call on the handle. The
 * function does not block, and the wait hook may call it. */
uint64_t cairn_silence_ms(struct cairn *cairn, const char **cause);

/* --- Records */

/* Bits of cairn_attributes.mask, which says which fields are set. The protocol uses the same
 * bits. */
enum {
    CAIRN_ATTR_MODE = 1,
    CAIRN_ATTR_UID = 2,
    CAIRN_ATTR_GID = 4,
    CAIRN_ATTR_MTIME = 8,
    CAIRN_ATTR_FLAGS = 16,
    CAIRN_ATTR_EXPIRES = 32,
    /* In writes: expires_at_us is a TTL in microseconds from the write, not an absolute time. Nodes
     * measure a TTL with monotonic clocks. */
    CAIRN_ATTR_TTL = 64,
    /* In results, without a field: a mount stored the file before its writer closed it, so the
     * value may be incomplete (see "Unfinished files"). Writes ignore this bit. */
    CAIRN_ATTR_UNFINISHED = 128,
};

/* Bits of cairn_attributes.flags. CAIRN_FLAG_DIRECTORY marks the key that stands for a
 * directory. */
enum { CAIRN_FLAG_DIRECTORY = 1 };

/* Values of cairn_attributes.form. */
enum { CAIRN_LARGE = 0x4c524731, CAIRN_NAME = 0x4e414d45 };

/* The file metadata and expiry of a key. Only the fields named in `mask` are valid. */
struct cairn_attributes {
#ifdef CAIRN_INTERNAL /* Cairn's own code uses the upper halves of the first two fields */
    uint16_t mask, stamp_high, mode, stamp_low;
#else
    uint32_t mask;
    /* `mode` holds the permission bits and, unless the key is a regular file, its type as in
     * stat(2): S_IFLNK, S_IFIFO, S_IFSOCK, S_IFCHR or S_IFBLK. The value of a symbolic link is its
     * target, and that of a device is "MAJOR:MINOR". */
    uint32_t mode;
#endif
    uint32_t uid, gid;
    uint32_t flags; /* CAIRN_FLAG_ bits */
    /* How the value is stored: CAIRN_LARGE (see "Large values"), CAIRN_NAME (see "Hard links"), or
     * 0. It is not an attribute that a write can set. */
    uint32_t form;
    uint64_t mtime_us;      /* modification time, in microseconds since 1970 */
    /* When the key expires and is deleted, in microseconds since 1970. A PUT that does not set it
     * removes the expiry, and so does a SETATTR to 0. */
    uint64_t expires_at_us;
};

/* Everything that is stored about a key except its value. */
struct cairn_meta {
    /* Identifies the key's last change. A key's versions increase and never repeat. Versions of
     * different keys are not comparable. */
    uint64_t version;
    uint64_t time_us;       /* time of that change, by the primary's wall clock */
    uint64_t size;          /* size of the value in bytes */
    struct cairn_attributes attributes;
    /* See "File identity". Both are 0 if the record stores none. Watches, and scans with a `shape`,
     * may omit them. */
    uint64_t id;            /* the stored file id; cairn_file_id also covers records without one */
    uint64_t ctime_us;      /* the change time that the last write gave; if 0, use time_us */
};

/* As expires_at_us of a PUT, with CAIRN_ATTR_EXPIRES: leave the key's expiry unchanged. */
#define CAIRN_END_KEPT UINT64_MAX

/* Returns the key's file type as a static string: "file", "directory" (for a directory's marker
 * key), "symlink", "fifo", "socket", "character device" or "block device". */
const char *cairn_type(const struct cairn_meta *meta);

/* --- Single-key requests */

/* GET_META reads a key's metadata without its value. SETATTR changes only its attributes. FOLLOW
 * finds the key to which a file was renamed; see "File identity". */
enum cairn_verb {
    CAIRN_GET,
    CAIRN_GET_META,
    CAIRN_PUT,
    CAIRN_DELETE,
    CAIRN_SETATTR,
    CAIRN_FOLLOW,
};

/* The condition of a write. If it does not hold, nothing is written and the status is CAIRN_EXISTS,
 * CAIRN_NOT_FOUND or CAIRN_CONDITION_FAILED. CAIRN_IF_VALUE is allowed only in transactions.
 * CAIRN_IF_ID holds if the key exists and cairn_file_id of its record is `id`; otherwise the status
 * is CAIRN_CONDITION_FAILED. */
enum cairn_condition {
    CAIRN_ALWAYS,
    CAIRN_IF_ABSENT,
    CAIRN_IF_VERSION,
    CAIRN_IF_PRESENT,
    CAIRN_IF_VALUE,
    CAIRN_IF_ID,
    CAIRN_IF_LOCKED, /* only in a cairn_check; see "Row locks" */
};

/* The consistency of a read (docs/guides/concepts.md#consistency):
 *
 * - CAIRN_LINEARIZABLE, the default, sees every write that was acknowledged before the read began.
 *   It does not depend on clocks. It costs the primary one round trip to a majority.
 * - CAIRN_LEASE gives the same guarantee if the nodes' monotonic clocks run within 20 % of each
 *   other's rate and none of them stops. The primary answers alone while it has a read lease, and
 *   otherwise as for CAIRN_LINEARIZABLE.
 * - CAIRN_STALE lets any replica answer alone, with committed data. The result says how stale it
 *   may be. Of two reads, the later one may see older data.
 * - CAIRN_SNAPSHOT reads from a snapshot of all keys; see cairn_snapshot_open. */
enum cairn_consistency { CAIRN_LINEARIZABLE, CAIRN_LEASE, CAIRN_STALE, CAIRN_SNAPSHOT };

/* When a write is acknowledged: once a majority of the replicas has it on disk (the default), or
 * once every reachable replica has. */
enum cairn_ack { CAIRN_ACK_MAJORITY, CAIRN_ACK_ALL };
#define CAIRN_STALENESS_UNKNOWN UINT64_MAX

/* One operation. Only `verb` and the key are required. The call copies the key and the value. A key
 * has 1 to CAIRN_KEY_BYTES_MAX bytes and a value at most CAIRN_VALUE_BYTES_MAX; for more, see
 * "Large values". The comments name the verbs that use each field. */
struct cairn_request {
    enum cairn_verb verb;
    const void *key;
    size_t key_size;
    const void *value;                  /* PUT */
    size_t value_size;
    enum cairn_condition condition;     /* PUT, DELETE, SETATTR */
    uint64_t version;                   /* read only with CAIRN_IF_VERSION */
    /* PUT, SETATTR: the attributes in `mask` are set, and the others are unchanged (but see
     * expires_at_us). GET: only `form` is used; see cairn_content_open. */
    struct cairn_attributes attributes;
    enum cairn_consistency consistency; /* GET, GET_META. A write with CAIRN_STALE has no fence */
    uint32_t timeout_ms;                /* 0: the handle's timeout */
    union {
        /* With CAIRN_STALE: a replica that may be staler than this asks the primary instead. 0
         * means no limit. */
        uint64_t max_staleness_ms;
        const struct cairn_snapshot *snapshot; /* with CAIRN_SNAPSHOT */
        /* PUT with CAIRN_IF_VALUE, in transactions: the expected record, as CAIRN_GET returned
         * it. */
        const struct cairn_result *replaced;
        /* PUT, DELETE, SETATTR: the fencing token of the lock that protects this write
         * (cairn_lock_fence), or 0. The write fails with CAIRN_FENCED if the key has seen a greater
         * token, even if it was deleted since. A transaction then writes nothing. */
        uint64_t fence;
    };
    /* PUT, DELETE, SETATTR. With CAIRN_ACK_ALL, CAIRN_UNKNOWN_OUTCOME can also mean that a majority
     * applied the write but some reachable replica did not confirm it in time. */
    enum cairn_ack ack;
    /* The remaining fields are described under "File identity". */
    uint64_t id;       /* PUT, SETATTR: the file id to store, or 0. Also for CAIRN_IF_ID, FOLLOW */
    uint64_t ctime_us; /* PUT, SETATTR: the change time to store; 0: the time of the write */
    /* PUT, FOLLOW: the ids of the directories above the key. ancestors[i] belongs to the prefix
     * that ends with the key's slash number i, counted from 0. An id of 0 is not checked, and the
     * array may end early. */
    const uint64_t *ancestors;
    size_t ancestor_count;
    const char *claim; /* PUT, DELETE, SETATTR: see "History"; NULL: the handle's */
};

/* The result of one operation. */
struct cairn_result {
    int status;             /* 0 or an error code */
    const void *value;      /* GET: never NULL if status is 0; each call says who owns it */
    size_t value_size;
    /* GET and GET_META fill in all of it; PUT and SETATTR only the version and time. With
     * CAIRN_EXISTS and CAIRN_CONDITION_FAILED, `version` is the key's current version, or 0 if the
     * key is absent or the user may not read it. CAIRN_EXISTS does not follow a hard link. */
    struct cairn_meta meta;
    bool existed;           /* DELETE: whether the key existed; deleting an absent key succeeds */
    /* With CAIRN_STALE, also if the status is CAIRN_NOT_FOUND: the result reflects every write that
     * was acknowledged more than this long before the call. It is 0 if the result is current, and
     * CAIRN_STALENESS_UNKNOWN if there is no bound. */
    uint64_t staleness_ms;
};

/* Blocking. Performs one request, fills in *result, and returns result->status. The result owns its
 * value; free it with cairn_result_free.
 *
 * An invalid request fails with CAIRN_KEY_EMPTY, CAIRN_KEY_TOO_LONG, CAIRN_VALUE_TOO_LARGE or
 * CAIRN_USAGE. For other errors, and for when a retry is safe, see ERRORS AND RETRIES above. */
int cairn_call(struct cairn *cairn, const struct cairn_request *request, struct cairn_result *result);

/* Blocking. Performs `count` requests, pipelined and batched by primary. They are not atomic: each
 * succeeds or fails on its own. results[i] receives the result of requests[i]; free every one with
 * cairn_result_free. Retries can reorder the requests, so write a key only once in a call.
 *
 * Returns 0 if every request was answered, which includes CAIRN_NOT_FOUND and failed conditions.
 * Otherwise returns the first other status. Decide on retries by each result's own status. */
int cairn_call_many(struct cairn *cairn, const struct cairn_request *requests, size_t count, struct cairn_result *results);

/* Frees the result's value and zeroes the result. It is harmless on a zeroed result. */
void cairn_result_free(struct cairn_result *result);

/* Removes the value from the result and returns it. The caller frees it with free(3). */
void *cairn_result_take_value(struct cairn_result *result);

/* --- Read snapshots
 *
 * A snapshot is a consistent view of all keys at one point in time. Gets and scans with
 * CAIRN_SNAPSHOT see every write that was acknowledged before cairn_snapshot_open was called. They
 * never see part of a transaction, or a write without the writes before it. The view does not
 * change while it is read. The versions in it can be used in conditions.
 *
 * A snapshot lasts at most ten minutes, and survives a change of primary. It is lost earlier if a
 * node that holds part of it stops, or runs out of room for the changes made since. Reads then fail
 * with CAIRN_SNAPSHOT_LOST; open a new snapshot and start again. */

/* Blocking. Takes a snapshot and stores it in *out. Other handles to the same cluster may also read
 * from it. timeout_ms 0 uses the handle's timeout.
 *
 * Returns CAIRN_BUSY if no snapshot could be taken in time. A retry is safe. */
int cairn_snapshot_open(struct cairn *cairn, uint32_t timeout_ms, struct cairn_snapshot **out);

/* Releases and frees the snapshot without waiting for the cluster. Call it when no request or scan
 * uses the snapshot any more, and before cairn_close. Accepts NULL. */
void cairn_snapshot_close(struct cairn_snapshot *snapshot);

/* A read snapshot briefly pauses all commits in the cluster. A small read can avoid that with a
 * *tentative* snapshot: read from it with CAIRN_SNAPSHOT, keep the results, and validate them
 * before you use them. Only the handle that opened it may read from it, and not with
 * cairn_range_read. Close it with cairn_snapshot_close.
 *
 * cairn_snapshot_tentative blocks only if the handle has not reached the cluster yet.
 *
 * cairn_snapshot_validate blocks. It returns 0 if all results so far were the state of the cluster
 * at one instant during the call, and always for other kinds of snapshots. It returns CAIRN_ABORTED
 * if a key has changed, or if that cannot be ruled out within 2 s; read again from
 * cairn_snapshot_open then. That is always the result after more than CAIRN_TENTATIVE_KEYS_MAX gets
 * or 32 separate ranges, and for a range that the user may read only in part. A hard link counts as
 * one more get. For a scan with a query, a change that cannot affect its result may be ignored. */
enum { CAIRN_TENTATIVE_KEYS_MAX = 1024 };
int cairn_snapshot_tentative(struct cairn *cairn, struct cairn_snapshot **out);
int cairn_snapshot_validate(struct cairn_snapshot *snapshot);

/* The next four functions refer to a snapshot by its id, which is valid in every process. None of
 * them blocks or runs callbacks.
 *
 * cairn_snapshot_begin is the event-driven form of cairn_snapshot_open. If it returns 0, `done` is
 * called once, with the id in result->meta.version. cairn_snapshot_release releases the snapshot in
 * the next step; releasing it twice is harmless. */
int cairn_snapshot_begin(struct cairn *cairn, uint32_t timeout_ms,
                         void (*done)(void *arg, struct cairn_result *result), void *arg);
void cairn_snapshot_release(struct cairn *cairn, uint64_t id);

/* cairn_snapshot_attach creates the object with which requests and scans read from snapshot `id`.
 * It returns 0, CAIRN_USAGE for id 0, or CAIRN_NO_MEMORY. cairn_snapshot_detach frees the object
 * without releasing the snapshot, and accepts NULL. */
int cairn_snapshot_attach(struct cairn *cairn, uint64_t id, struct cairn_snapshot **out);
void cairn_snapshot_detach(struct cairn_snapshot *snapshot);

/* --- Transactions
 *
 * A transaction checks conditions and writes keys in any partitions, atomically. Transactions are
 * strictly serializable: each takes effect at one instant between its call and its return, for
 * every kind of reader. There are three interfaces:
 *
 *   cairn_transact    one call with all conditions and writes
 *   cairn_txn_begin   an optimistic transaction that tracks what it reads
 *   cairn_load_open   a streamed transaction, for more data than should be held in memory
 *
 * A transaction fails with CAIRN_LIMIT if it exceeds 320 MiB, which leaves room for 256 MiB of
 * values.
 *
 * Except in a load, a PUT may have more than CAIRN_VALUE_BYTES_MAX ("Large values"). The library
 * uploads such a value first, which counts toward neither that limit nor the timeout. If the
 * transaction fails, the library deletes the upload; if the program dies, it expires in six hours. */

enum { CAIRN_TXN_ID_BYTES = 96 };

/* A condition on a key. */
struct cairn_check {
    const void *key;
    size_t key_size;
    enum cairn_condition condition; /* any except CAIRN_ALWAYS */
    uint64_t version;               /* with CAIRN_IF_VERSION */
    const void *value; /* with CAIRN_IF_VALUE: the key must exist and hold these bytes */
    size_t value_size;
    uint64_t id;       /* with CAIRN_IF_ID */
};

/* A rename that a transaction performs, for which it leaves a forwarding note ("File identity").
 * The keys of a directory both end in '/'. */
struct cairn_move {
    uint64_t id; /* of the file or directory; not 0 */
    const void *from, *to;
    size_t from_size, to_size;
    const uint64_t *ancestors; /* optional: those of `to`, as in struct cairn_request */
    size_t ancestor_count;
};

/* If all conditions hold, the writes are applied. Otherwise the reads are performed. */
struct cairn_transaction {
    const struct cairn_check *checks; /* the conditions, which must all hold */
    size_t check_count;
    /* The writes: PUT, DELETE or SETATTR, at most one per key. Their own conditions must hold too.
     *
     * A large value can be moved to another key without copying its chunks. Add a PUT of the new
     * key whose value is the reference (see cairn_content_open), with attributes.form =
     * CAIRN_LARGE. Follow it directly with either a DELETE of the old key that has the same value
     * and form, or a PUT to the old key with CAIRN_IF_VALUE. That second PUT may store the value
     * that the first one replaced, which swaps the two keys. */
    const struct cairn_request *writes;
    size_t write_count;
    /* GET or GET_META requests that are performed only if a condition fails. They all see one point
     * in time at which a condition does not hold. */
    const struct cairn_request *reads;
    size_t read_count;
    uint32_t timeout_ms; /* 0: the handle's timeout */
    /* Further conditions; see "Range conditions". */
    const struct cairn_range *const *ranges;
    size_t range_count;
    /* The renames among the writes. They only leave notes: `writes` must move the records. */
    const struct cairn_move *moves;
    size_t move_count;
    const char *claim; /* see "History"; NULL: the handle's. Those of the writes are not used */
};

/* Identifies a committed transaction, or a single write; see "History". */
struct cairn_commit {
    uint64_t time;      /* its commit time; 0: none */
    uint32_t partition; /* the partition that decided it */
};

struct cairn_outcome {
    /* One of:
     * - 0: the transaction committed.
     * - CAIRN_EXISTS, CAIRN_NOT_FOUND, CAIRN_CONDITION_FAILED: a condition failed.
     * - CAIRN_FENCED: the fencing token of a write was outdated.
     * - CAIRN_MOVED: one of the `ancestors` of a write was renamed.
     * - CAIRN_ABORTED: it kept conflicting with other transactions. A retry is safe.
     * - CAIRN_UNKNOWN_OUTCOME, or the code with which the wait hook gave up: it may have committed.
     *   Call cairn_txn_outcome before you retry.
     * - Any other error: nothing was written. */
    int status;
    size_t failed;    /* index of the failed condition or fence, counting checks and then writes */
    uint64_t version; /* the new version of the written keys if all are in one partition; else 0 */
    struct cairn_result *reads; /* if a condition failed, one result for each read; else NULL */
    char id[CAIRN_TXN_ID_BYTES]; /* for cairn_txn_outcome, for ten minutes; "" if never sent */
    struct cairn_commit commit;  /* if it committed */
};

/* Blocking. Runs the transaction, fills in *outcome, and returns outcome->status. Conflicts are
 * retried until the timeout. Free the outcome with cairn_outcome_free. */
int cairn_transact(struct cairn *cairn, const struct cairn_transaction *transaction, struct cairn_outcome *outcome);

/* Frees the outcome's reads. */
void cairn_outcome_free(struct cairn_outcome *outcome);

/* Blocking. Finds out what happened to a transaction with an unknown outcome. `id` is from struct
 * cairn_outcome. Returns 0 if it committed, CAIRN_ABORTED or a failed condition if it did not and
 * never will, and CAIRN_UNKNOWN_OUTCOME if the cluster no longer knows. Any other error, such as
 * CAIRN_TIMEOUT, means that the question failed and the outcome is still unknown. The call is safe
 * to repeat.
 *
 * Any handle may ask. The answer is reliable only until the handle that ran the transaction ends
 * another one with an unknown outcome. */
int cairn_txn_outcome(struct cairn *cairn, const char *id);

/* An optimistic transaction. Reads go to the cluster at once, and their versions are recorded.
 * Writes are buffered until the commit, which fails with CAIRN_ABORTED if a key that was read has
 * changed. In that case, run the whole transaction again. */
struct cairn_txn;

/* Starts a transaction without contacting the cluster. End it with cairn_txn_commit or
 * cairn_txn_abandon. Returns 0 or CAIRN_NO_MEMORY. */
int cairn_txn_begin(struct cairn *cairn, struct cairn_txn **out);

/* Blocking. Reads a key like cairn_call with CAIRN_GET, but sees the transaction's own writes. A
 * repeated read returns the same result. Free the result with cairn_result_free. */
int cairn_txn_get(struct cairn_txn *txn, const void *key, size_t key_size, struct cairn_result *result);

/* Buffers a copy of a PUT or DELETE; other verbs, CAIRN_IF_ID and `ancestors` return CAIRN_USAGE.
 * Its condition is checked at the commit. A later write of the same key replaces the earlier one,
 * but keeps its condition and fence. It returns CAIRN_USAGE if its own conflict with those. */
int cairn_txn_write(struct cairn_txn *txn, const struct cairn_request *request);

/* Blocking. Commits like cairn_transact, and frees the transaction whatever the result. `outcome`
 * may be NULL. */
int cairn_txn_commit(struct cairn_txn *txn, struct cairn_outcome *outcome);

/* Frees the transaction without writing anything. */
void cairn_txn_abandon(struct cairn_txn *txn);

/* A load is a transaction that is sent to the nodes while it is being built. It holds about 25 MiB
 * in memory, and the keys that it deletes. Nothing is visible before the commit. Other calls on the
 * handle may be made between the calls on a load. */
struct cairn_load;

/* Starts a load and stores it in *out. End it with cairn_load_commit or cairn_load_abandon. */
int cairn_load_open(struct cairn *cairn, struct cairn_load **out);

/* Add a copy of a write or a condition. They block while too much data is in flight. The caller
 * must ensure that no key is written twice. They return CAIRN_LIMIT if the transaction becomes too
 * large. After any error, the load can only be abandoned. With CAIRN_IF_VALUE and a value of over
 * 1 MiB, they read the key. If it has a large value, the condition also fails if the key is written
 * again before the commit. For a shorter value that is stored in chunks, it never holds. */
int cairn_load_write(struct cairn_load *load, const struct cairn_request *write);
int cairn_load_check(struct cairn_load *load, const struct cairn_check *check);

/* Blocking. Waits until the nodes have all items so far. The commit starts with the partitions of
 * the items that are added afterwards. So if a key changes often, read and add it after this call.
 * Errors are as for cairn_load_write. */
int cairn_load_flush(struct cairn_load *load);

/* Blocking. Commits like cairn_transact, and frees the load whatever the result. outcome->failed
 * counts checks and writes in the order in which they were added. timeout_ms 0 uses the handle's
 * timeout. The status is also CAIRN_ABORTED if the items of some partition were idle for 45
 * seconds; the load must then be built again. */
int cairn_load_commit(struct cairn_load *load, uint32_t timeout_ms, struct cairn_outcome *outcome);

/* Frees the load without writing anything. */
void cairn_load_abandon(struct cairn_load *load);

/* --- Large values
 *
 * A value can be as large as the nodes' --value-bytes allows (256 GiB by default). A large value is
 * stored as chunks, and its record holds a *reference* that lists them.
 *
 * cairn_call reads a large value like any other, whole and in memory. A *content* (struct
 * cairn_content) instead reads and writes a value by byte ranges, like an open file, and holds at
 * most about 20 MiB. A change sends only the chunks that it touches. A content also works for small
 * values, which it stores in the ordinary way.
 *
 * Writes fail with CAIRN_VALUE_TOO_LARGE above the nodes' limit. So do gets, scans and watches at a
 * value over 1 GiB, unless --value-bytes is set. */

/* Returns the nodes' limit on the size of a value (the highest, if they differ), or 0 if no node
 * has reported it yet. It does not block. Use it to refuse an oversized value early. */
uint64_t cairn_value_bytes_max(const struct cairn *cairn);

struct cairn_content;

/* Opens a content and stores it in *out. Free it with cairn_content_close. It does not block.
 *
 * `key` is where cairn_content_store will write; with key_size 0 the content is read-only. `from`
 * is the initial value, or NULL for an empty one. Get it with a CAIRN_GET whose request has
 * attributes.form = CAIRN_LARGE, which returns the reference of a large value instead of its bytes.
 * `key` and `from` are copied. */
int cairn_content_open(struct cairn *cairn, const void *key, size_t key_size, const struct cairn_result *from, struct cairn_content **out);

/* Returns the current size in bytes, including changes that are not stored yet. */
uint64_t cairn_content_size(const struct cairn_content *content);

/* Blocking. Reads up to `size` bytes at `offset` into `out`. Returns the number of bytes read,
 * which is less than `size` only at the end of the value, or an error. CAIRN_SNAPSHOT_LOST means
 * that the value was replaced or deleted and its chunks have been freed.
 *
 * An open content holds its chunks, as long as the program reads from it or calls cairn_step. The
 * hold ends after a pause of the nodes' --keep-replaced (eleven minutes by default), or of 20
 * seconds while a node is full. A quota can end it too. */
int64_t cairn_content_read(struct cairn_content *content, uint64_t offset, void *out, size_t size);

/* Blocking. Writes `size` bytes at `offset`; a gap after the previous end reads as zeroes. Returns
 * 0 or an error. The change is not visible to others before cairn_content_store. */
int cairn_content_write(struct cairn_content *content, uint64_t offset, const void *data, size_t size);

/* Blocking. Truncates the content, or extends it with zeroes that use no space. */
int cairn_content_resize(struct cairn_content *content, uint64_t size);

/* Blocking. Atomically makes the content the key's value, like cairn_call with the CAIRN_PUT
 * request `put`. The request supplies the condition and attributes; its value is ignored. Returns
 * result->status. The content may then be changed and stored again.
 *
 * Returns CAIRN_ABORTED if another client has changed the value `from` meanwhile (with
 * CAIRN_IF_VERSION, that gives CAIRN_CONDITION_FAILED), or if nothing was written for an hour.
 * Start again with a new content in that case. After CAIRN_UNKNOWN_OUTCOME, cairn_content_compare
 * shows whether the value was stored. */
int cairn_content_store(struct cairn_content *content, const struct cairn_request *put, struct cairn_result *result);

/* The results of cairn_content_compare. The *base* is the value that the content was opened from or
 * last stored. */
enum {
    CAIRN_CONTENT_OTHER = 0, /* a different value */
    CAIRN_CONTENT_GROWN = 1, /* the base with bytes appended; its last MiB is not compared */
    CAIRN_CONTENT_SAME = 2,  /* the base, unchanged */
    CAIRN_CONTENT_SENT = 3,  /* what the last store sent, even if that reported an error */
};

/* Compares the content with `found`, the result of a later CAIRN_GET with attributes.form =
 * CAIRN_LARGE. Returns one of the constants above. It does not block. */
int cairn_content_compare(const struct cairn_content *content, const struct cairn_result *found);

/* Changes the key under which the content will be stored, as after a rename of the file. Returns
 * CAIRN_BUSY if data was already sent for the old key. */
int cairn_content_rename(struct cairn_content *content, const void *key, size_t key_size);

/* Frees the content and discards changes that were not stored. Call it at any time before
 * cairn_close. The cluster frees the unused chunks after the next cairn_step, or else an hour
 * later. Accepts NULL. */
void cairn_content_close(struct cairn_content *content);

/* Non-blocking forms of read, write and resize. try_read and try_write transfer what they can at
 * once and return the number of bytes, which may be less than `size`. All three return CAIRN_BUSY
 * if they can make no progress; call cairn_content_fetch then. */
int64_t cairn_content_try_read(struct cairn_content *content, uint64_t offset, void *out, size_t size);
int64_t cairn_content_try_write(struct cairn_content *content, uint64_t offset, const void *data, size_t size);
int cairn_content_try_resize(struct cairn_content *content, uint64_t size);

/* After CAIRN_BUSY: calls `moved` once, from a later step, when it is worth trying again. Only one
 * fetch may be pending on a content. */
void cairn_content_fetch(struct cairn_content *content, void (*moved)(void *arg), void *arg);

/* --- Hard links
 *
 * Several keys can be hard links ("names") to one *linked inode* ("content"), which holds the value
 * and the attributes. A request on a link applies to the inode: a value that is put through one
 * link is read through all, and versions and conditions are the inode's.
 *
 * A DELETE removes the link, and with the last link the inode. result.meta.size is the number of
 * links that remain. The delete is faster if the request has attributes.form = CAIRN_NAME. A hard
 * link cannot have an expiry or be deleted with a fence; both fail with CAIRN_LINKED.
 *
 * Deleting a file's only name, alone or in a transaction, also removes the extended attributes to
 * which its `flags` refer. To rename such a file, put the new key with these flags and delete the
 * old key in one transaction.
 *
 * A program that renames links needs the link's own record. To get it, use a CAIRN_GET or
 * CAIRN_GET_META with attributes.form = CAIRN_NAME, or a scan with `references`. For a link, the
 * result has meta.attributes.form = CAIRN_NAME, and its attributes identify the inode. A condition
 * on that version in a transaction applies to the link, not to the inode. */

/* The arguments of cairn_submit_link. */
struct cairn_linking {
    const void *key; /* the existing file: any of its links, or its inode's key */
    size_t key_size;
    const void *name; /* the new link, which must not exist */
    size_t name_size;
    /* Up to 4 further conditions. Their keys and values are copied. */
    const struct cairn_check *checks;
    size_t check_count;
    uint32_t timeout_ms; /* 0: the handle's timeout */
    const char *claim;   /* as in struct cairn_request */
};

/* Given the metadata of a hard link's own record, cairn_content_key writes the key of its inode to
 * `key`. cairn_names_key writes the key whose value is the link count, as decimal text. Both keys
 * lie below CAIRN_NAMES_FOLDER and are NUL-terminated. `key` must have room for
 * CAIRN_CONTENT_KEY_BYTES. */
enum { CAIRN_CONTENT_KEY_BYTES = 40 };
#define CAIRN_NAMES_FOLDER ".cairn-links/"
void cairn_content_key(const struct cairn_meta *name, char *key);
void cairn_names_key(const struct cairn_meta *name, char *key);

/* Returns the link count in the result of a GET of cairn_names_key, or 0 if there is none. */
uint64_t cairn_link_count(const struct cairn_result *result);

/* The writes that change a link count. They point into the struct, so do not move it. */
struct cairn_link_writes {
    struct cairn_request writes[2];
    size_t write_count;
    char keys[2][CAIRN_CONTENT_KEY_BYTES], text[24]; /* private */
};

/* For a transaction that creates, replaces or deletes the records of hard links itself: fills in
 * the writes that set the link count of the inode to `count`. With a count of 0 they delete the
 * inode. `name` is the own record of any of its links. The writes require that the count still has
 * the version `count_version`, or is absent if that is 0. */
void cairn_link_writes(const struct cairn_meta *name, uint64_t count, uint64_t count_version,
                       struct cairn_link_writes *out);

/* --- File identity
 *
 * A file system must tell a file from another one that takes its name later, and must find a file
 * after another client has renamed it.
 *
 * FILE IDS. A record may store a 64-bit id, which its creator draws at random and gives as
 * cairn_request.id. A record that stores none has an id that is derived from its key and version.
 * cairn_file_id returns whichever applies. A PUT or SETATTR sets the id by the first rule that
 * matches:
 *
 * 1. The request has an id: it is stored. So a write with CAIRN_IF_ID stores a derived id, and a
 *    rename passes the id of the old key to the new one.
 * 2. A PUT sets CAIRN_ATTR_FLAGS: the id is removed.
 * 3. The id is kept, and a derived id is stored. The exception is a PUT over a record that has no
 *    id, mode, owner or flags: it stores none, so a plain key has a new id after each overwrite.
 *
 * The result of a write has no id. Ids are not attributes, so a program that copies attributes
 * copies no ids. The id of a file with hard links is in the linked inode, and the first link keeps
 * it. CAIRN_IF_ID on a link applies to the inode. A link's own record has a copy of the id in
 * meta.id, or 0 if the record was stored without one, as in the data of 0.1.0.
 *
 * CHANGE TIMES. A PUT or SETATTR stores cairn_request.ctime_us, and removes the stored change time
 * if that is 0. A file can thus keep the change time that it had before it was stored or moved.
 *
 * FORWARDING NOTES. Each cairn_move of a transaction leaves a note that says where the file went,
 * and removes the note that the same file left at `to`. The first hard link of a file leaves a note
 * that leads to its linked inode. A note lasts at least ten minutes, unless its partition has
 * several thousand newer notes of the same kind (files or directories).
 *
 * The move of a directory needs a range condition that covers the prefix `from`, and `writes` must
 * move all keys below it. Those keys need no moves of their own. A PUT whose `ancestors` name a
 * directory that was moved away fails with CAIRN_MOVED, so it cannot create a key under the old
 * prefix. A PUT that races with the rename either makes its range condition fail or gets
 * CAIRN_MOVED.
 *
 * CAIRN_FOLLOW reads the notes, linearizably. The request gives the last known key, the file's `id`
 * (0 for a file that is yet to be created) and its `ancestors`. For a directory, give its prefix as
 * the key. The result's value is the key after one rename: that of the file itself, or else that of
 * the innermost ancestor that has moved. result.meta.id is the id of what was renamed, and
 * result.meta.size is the length of its old key or prefix. If the move gave `ancestors`,
 * result.meta.version is their number, and they follow the value_size bytes of the key, unaligned.
 * The file may have moved again or be gone, so look it up and repeat, a limited number of times. The
 * status is CAIRN_NOT_FOUND if there is no note or the user may not read the new key, and
 * CAIRN_KEY_TOO_LONG if the new key would be too long. With CAIRN_NOT_FOUND, result.existed is true
 * if the key had that id at the same moment. Nodes of 0.7.0 never set it. */

/* Returns the id of the record that was read from this key; never 0. For the own record of a hard
 * link it returns meta->id, which may be 0. A derived id has bit 63 clear and bit 62 set. */
uint64_t cairn_file_id(const void *key, size_t key_size, const struct cairn_meta *meta);

/* Event-driven. Every cluster supports file identity, so `done` gets 0 once the handle has reached
 * the cluster, or else the error that prevented that. If the call itself fails, there is no
 * callback. */
int cairn_check_ids(struct cairn *cairn, void (*done)(void *arg, int status), void *arg);

/* --- Event-driven requests
 *
 * If one of these functions returns 0, its callback is called exactly once, with `arg`, from a
 * later step or from cairn_close. If it returns an error, there is no callback. Requests are
 * copied. Errors and retries are as for the blocking forms. */

/* Receives a result, which is borrowed for the duration of the callback; cairn_result_take_value
 * keeps its value. The callback may submit requests, but must not close the handle. */
typedef void (*cairn_done)(void *arg, struct cairn_result *result);

/* Starts a request, like cairn_call. Returns 0, CAIRN_NO_MEMORY, or the reason why the request is
 * invalid: CAIRN_KEY_EMPTY, CAIRN_KEY_TOO_LONG, CAIRN_VALUE_TOO_LARGE or CAIRN_USAGE. Unless `id`
 * is NULL, *id receives an id for cairn_cancel. */
int cairn_submit(struct cairn *cairn, const struct cairn_request *request, cairn_done done, void *arg, uint64_t *id);

/* Starts several requests, like cairn_call_many. The callback gets all results at once, borrowed as
 * for cairn_done. */
typedef void (*cairn_done_many)(void *arg, struct cairn_result *results, size_t count);
int cairn_submit_many(struct cairn *cairn, const struct cairn_request *requests, size_t count, cairn_done_many done, void *arg,
                      uint64_t *id);

/* Starts a transaction, like cairn_transact. The outcome and its reads are borrowed for the
 * duration of the callback. */
typedef void (*cairn_done_transaction)(void *arg, struct cairn_outcome *outcome);
int cairn_submit_transaction(struct cairn *cairn, const struct cairn_transaction *transaction, cairn_done_transaction done, void *arg);

/* The same for a transaction that may have to be cancelled. *out is valid until the callback runs
 * or cairn_transact_cancel is called. A cancelled transaction has no callback, and may or may not
 * commit. */
struct cairn_transacting;
int cairn_transact_begin(struct cairn *cairn, const struct cairn_transaction *transaction,
                         cairn_done_transaction done, void *arg, struct cairn_transacting **out);
void cairn_transact_cancel(struct cairn *cairn, struct cairn_transacting *transacting);

/* Starts cairn_txn_outcome, whose answer is result->status. `id` is as for cairn_submit. */
int cairn_submit_txn_outcome(struct cairn *cairn, const char *txn_id, cairn_done done, void *arg,
                             uint64_t *id);

/* Creates a hard link, like link(2). result->meta describes the link's own record, except that its
 * size is the new link count. The status is CAIRN_EXISTS if the new key exists, CAIRN_LIMIT if the
 * file has 65,000 links, CAIRN_LINKED if it has an expiry, and CAIRN_USAGE if it is a directory. */
int cairn_submit_link(struct cairn *cairn, const struct cairn_linking *linking, cairn_done done, void *arg);

/* Starts a store, like cairn_content_store. Until `done` is called, changes to the content return
 * CAIRN_BUSY. */
int cairn_content_submit(struct cairn_content *content, const struct cairn_request *put, cairn_done done, void *arg);

/* Cancels a request. Its callback is called from the next cairn_step with CAIRN_CANCELLED. A
 * cancelled write may or may not be applied. */
void cairn_cancel(struct cairn *cairn, uint64_t id);

/* Returns a descriptor that becomes readable when cairn_step has work. It is the same for the life
 * of the handle, which owns it. */
int cairn_fd(const struct cairn *cairn);

/* Returns how many milliseconds the program may wait before it must call cairn_step, or -1 to wait
 * until cairn_fd is readable. Ask again after every call on the handle. */
int cairn_timeout_ms(struct cairn *cairn);

/* Sends, receives and runs callbacks, without blocking. Returns the number of callbacks run. */
int cairn_step(struct cairn *cairn);

/* Like cairn_step, but first waits up to wait_us microseconds for work. It suits a thread that
 * waits for nothing else. */
int cairn_run(struct cairn *cairn, uint64_t wait_us);

/* --- Unfinished files
 *
 * A mount stores a new or rewritten file after five seconds, even if its writer has not closed it.
 * The record then has CAIRN_ATTR_UNFINISHED until that close, or until another client puts a value.
 * If the mount dies first, the mark stays. Every ten seconds, a mount tells the nodes which such
 * files it still has open.
 *
 * The writer is gone if both of these have lasted for CAIRN_WRITER_SILENT_MS: the record has had
 * the same version, and no mount has reported the file. Nodes set the mark from feature level 19
 * on. */
enum { CAIRN_WRITER_SILENT_MS = 35 * 1000 };

/* Blocking. Sets *silence_ms to the time for which no mount has reported that it writes the file
 * with this cairn_file_id. The time before the end of the last outage does not count. Any user may
 * ask. It is safe to retry. */
int cairn_check_writer(struct cairn *cairn, uint64_t file_id, uint64_t *silence_ms);

/* Event-driven. Like cairn_check_writer; the time is the result's staleness_ms. `id`, which may be
 * NULL, is for cairn_cancel. */
int cairn_submit_check_writer(struct cairn *cairn, uint64_t file_id, cairn_done done, void *arg,
                              uint64_t *id);

/* --- Path lookups
 *
 * cairn_look answers what a file system must know about a path: whether the key exists, whether its
 * directory marker (the key followed by '/') exists, and whether any keys lie below it. It sends
 * one request to each node, whatever the number of partitions, so it costs much less than a prefix
 * scan. It is linearizable.
 *
 * It is only a fast path. If the answer is not available at once, for example during an election or
 * while keys are locked, it fails, and the caller should fall back to a get and a scan. */

struct cairn_look {
    bool has_key, has_marker;     /* the key exists; the key followed by '/' exists */
    bool has_more;                /* some other key begins with the key and '/' */
    struct cairn_meta key, marker;
};

/* Receives the result. With status 0, *found is valid and is borrowed for the duration of the
 * callback. With any other status, fall back to a get and a scan. */
typedef void (*cairn_looked)(void *arg, int status, const struct cairn_look *found);

/* A lookup in progress. The library frees it after the callback or after cairn_look_cancel. */
struct cairn_looking;

/* Event-driven. Starts a lookup and stores it in *out. The key must be shorter than
 * CAIRN_KEY_BYTES_MAX. Returns CAIRN_UNAVAILABLE if no lookup is possible now. After an error there
 * is no callback. */
int cairn_look(struct cairn *cairn, const void *key, size_t key_size, cairn_looked done, void *arg, struct cairn_looking **out);

/* Cancels a lookup whose callback has not run yet. The callback is then not called. */
void cairn_look_cancel(struct cairn *cairn, struct cairn_looking *looking);

/* --- Scans
 *
 * A scan returns a range of keys in byte order, merged from all partitions as the pages arrive. By
 * default each page is linearizable within its partition, but the scan as a whole is not atomic.
 * Use CAIRN_SNAPSHOT for a consistent view. */

struct cairn_scan_options {
    const void *from, *to;   /* the range [from, to); size 0: no bound on that side */
    size_t from_size, to_size;
    const void *prefix;      /* only keys with this prefix; may be combined with the range */
    size_t prefix_size;
    bool reverse;
    uint64_t limit;          /* the most entries to return; 0: no limit */
    uint32_t page_entries;   /* a hint for the page size; 0: pages grow as the scan goes on */
    bool keys_only;
    bool meta_only;
    /* Return records as they are stored. The entry of a large value then holds its reference
     * (attributes.form is CAIRN_LARGE), for cairn_content_open, and the entry of a hard link is the
     * link's own record (CAIRN_NAME). Otherwise the scan fetches the whole value, or the linked
     * inode, before it returns the entry. */
    bool references;
    enum cairn_consistency consistency; /* of each page */
    uint32_t timeout_ms;
    union {
        uint64_t max_staleness_ms; /* both as in struct cairn_request */
        const struct cairn_snapshot *snapshot;
    };
    /* Scan only this many partitions, chosen at random; 0 scans all. Keys are assigned to
     * partitions by a hash, so this gives an unbiased sample of any range. */
    uint32_t partitions;
    /* Lets the nodes count keys instead of returning them; NULL returns all keys. It requires
     * meta_only and a forward scan. Keys that match this pattern (wire/key_shape.h) from byte
     * shape_from on may be only counted; see cairn_scan_counted. `limit` applies to returned and
     * counted keys together, and may be exceeded. The string must stay valid until the scan is
     * closed. */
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

/* Creates a scan and stores it in *out. Free it with cairn_scan_close. It does not block; errors
 * from the cluster are returned when entries are read. */
int cairn_scan_open(struct cairn *cairn, const struct cairn_scan_options *options, struct cairn_scan **out);

/* Like cairn_scan_open, but lists one directory: a scan with the delimiter '/'. All keys that are
 * equal up to their first '/' after the prefix make one entry, whose key ends with that '/'. In a
 * forward scan, its meta is that of the record with exactly this key, as it is stored. If there is
 * none, and in a reverse scan, the meta is zeroed. `limit` counts entries. The scan needs keys_only
 * or meta_only, and no shape; otherwise the result is CAIRN_USAGE.
 *
 * The nodes skip the contents of subdirectories. */
int cairn_scan_directory(struct cairn *cairn, const struct cairn_scan_options *options, struct cairn_scan **out);

/* Blocking. Returns 1 and fills in *entry, 0 at the end, or an error. The entry's key and value are
 * borrowed until the next call on the scan. An error ends the scan; to continue, open a new one
 * after the last key returned. */
int cairn_scan_next(struct cairn_scan *scan, struct cairn_entry *entry);

/* Like cairn_scan_next, but returns CAIRN_BUSY instead of blocking. */
int cairn_scan_try(struct cairn_scan *scan, struct cairn_entry *entry);

/* After CAIRN_BUSY: requests more data, and calls `done` once, with 0 when cairn_scan_try can
 * continue or with the error that ended the scan. Only one fetch may be pending, and
 * cairn_scan_next must not be called meanwhile. */
int cairn_scan_fetch(struct cairn_scan *scan, void (*done)(void *arg, int status), void *arg);

/* Returns the greatest staleness of the pages read so far, as in struct cairn_result. */
uint64_t cairn_scan_staleness_ms(const struct cairn_scan *scan);

/* Returns how many partitions the scan covers and, unless `all` is NULL, stores the total number in
 * *all. Both are known once something has been read. */
uint32_t cairn_scan_partitions(const struct cairn_scan *scan, uint32_t *all);

/* Returns how many keys were counted instead of returned so far (see `shape`). */
uint64_t cairn_scan_counted(const struct cairn_scan *scan);

/* cairn_scan_counted_bytes returns the total size of the counted keys' values. It never returns
 * CAIRN_SIZE_UNKNOWN, which is defined only so that programs that test for it still compile. */
#define CAIRN_SIZE_UNKNOWN UINT64_MAX
uint64_t cairn_scan_counted_bytes(const struct cairn_scan *scan);

/* Frees the scan. Call it at any time before cairn_close. The callback of a pending fetch is not
 * called. */
void cairn_scan_close(struct cairn_scan *scan);

/* A scan omits the keys that the user may not read, so deleting what it returns can leave keys that
 * the user could have deleted. cairn_check_listing blocks, and returns CAIRN_DENIED if the user may
 * write a part of the prefix but not read it; cairn_last_error names that part. The second function
 * is its event-driven form, whose answer is result->status. `id` is as for cairn_submit. */
int cairn_check_listing(struct cairn *cairn, const void *prefix, size_t prefix_size);
int cairn_submit_check_listing(struct cairn *cairn, const void *prefix, size_t prefix_size,
                               cairn_done done, void *arg, uint64_t *id);

/* --- Queries
 *
 * A query lets the nodes filter, trim, aggregate or rank the JSON objects that a scan reads. It has
 * one of two forms.
 *
 * A *filter* is a text such as "age >= 18 and addr.city = 'Oslo'". The scan returns exactly the
 * keys whose value is a JSON object that matches. docs/guides/command-line.md has the syntax.
 * A value that is nested more than 256 deep fails the scan with CAIRN_LIMIT.
 *
 * A *typed query* is for callers with their own rules for converting JSON, such as a database. It
 * only saves work: the scan omits a record if all the query's fields are in the plainest form of
 * their types, and the record does not match, is included in a group, or is not among the first
 * `top`. Any other record may be returned, and the caller must evaluate the query on it. */

enum {
    CAIRN_QUERY_FIELDS_MAX = 64,
    CAIRN_QUERY_STEPS_MAX = 256,
    CAIRN_QUERY_CONSTANTS_MAX = 1024,      /* in all steps together */
    CAIRN_QUERY_TEXT_BYTES_MAX = 24 << 10, /* of all constants together */
    CAIRN_QUERY_COLUMNS_MAX = 16,          /* each of group_by, aggregates and sort_by */
    CAIRN_QUERY_TOP_MAX = 4096,
    CAIRN_QUERY_PATH_BYTES_MAX = 255,
    CAIRN_QUERY_PATH_NAMES_MAX = 8,
};

enum cairn_datum_kind { CAIRN_DATUM_NULL, CAIRN_DATUM_BOOLEAN, CAIRN_DATUM_NUMBER, CAIRN_DATUM_TEXT };

struct cairn_datum {
    enum cairn_datum_kind kind;
    uint32_t scale; /* a number is number / 10^scale; at most 18 */
    int64_t number; /* a boolean is 0 or 1 */
    const void *text;
    size_t text_size;
};

enum cairn_field_source {
    CAIRN_FROM_MEMBER, /* the last member called `path`, or else the nested one that its dots name */
    CAIRN_FROM_KEY,    /* the part number `segment` of the query's `shape`, counted from 0 */
    CAIRN_FROM_VALUE,  /* the whole object, as CAIRN_FIELD_JSON */
};

enum cairn_field_type {
    CAIRN_FIELD_BOOLEAN,
    CAIRN_FIELD_INTEGER,    /* of `size` bits, signed */
    CAIRN_FIELD_DECIMAL,    /* `size` digits, of which `scale` follow the point; size 0: any */
    CAIRN_FIELD_TEXT,       /* at most `size` bytes, unless that is 0; compared by bytes */
    CAIRN_FIELD_UUID,       /* as text in lower case */
    CAIRN_FIELD_DATE,       /* ISO 8601, as a number of days since 1970 */
    CAIRN_FIELD_LOCAL_TIME, /* ISO 8601 without a zone, as microseconds since 1970 */
    CAIRN_FIELD_TIME,       /* the same with a zone */
    CAIRN_FIELD_FLOAT,      /* this and the next are only for IS_NULL and COUNT */
    CAIRN_FIELD_JSON,       /* any value; null only if the member is absent */
    CAIRN_FIELD_ANY,        /* only in an index: a member as a filter (`where`) compares it */
};

struct cairn_field {
    enum cairn_field_source source;
    enum cairn_field_type type;
    const char *path;
    uint32_t segment, size, scale;
    bool required; /* a record that lacks the member is returned; otherwise the field is null */
};

enum cairn_step_op {
    CAIRN_STEP_EQ, /* these six compare the field with one constant */
    CAIRN_STEP_NE,
    CAIRN_STEP_LT,
    CAIRN_STEP_LE,
    CAIRN_STEP_GT,
    CAIRN_STEP_GE,
    CAIRN_STEP_IN,
    CAIRN_STEP_IS_NULL,
    CAIRN_STEP_AND, /* these three combine earlier results, and their `field` is 0 */
    CAIRN_STEP_OR,
    CAIRN_STEP_NOT,
};

/* One step of a condition in postfix order. Nulls behave as in SQL. */
struct cairn_step {
    enum cairn_step_op op;
    uint32_t field; /* here and below: an index into cairn_query.fields */
    const struct cairn_datum *constants;
    size_t constant_count;
};

enum cairn_aggregate_function {
    CAIRN_AGGREGATE_COUNT_ROWS, /* its `field` is 0 */
    CAIRN_AGGREGATE_COUNT,
    CAIRN_AGGREGATE_SUM, /* of integers or decimals; its count gives the average */
    CAIRN_AGGREGATE_MIN,
    CAIRN_AGGREGATE_MAX,
};

struct cairn_aggregate {
    enum cairn_aggregate_function function;
    uint32_t field;
};

struct cairn_sort {
    uint32_t field;
    bool descending, nulls_first;
};

enum cairn_query_order {
    CAIRN_IN_ORDER,  /* entries are returned in key order, as they arrive */
    CAIRN_UNORDERED, /* in any order, which is less work for the nodes */
    /* In key order, but as fast as CAIRN_UNORDERED if few entries are returned: the scan reads the
     * whole range first, and sorts. Beyond 8 MiB it starts over as CAIRN_IN_ORDER. */
    CAIRN_GATHERED,
};

struct cairn_query {
    enum cairn_query_order order; /* a reverse scan is always CAIRN_IN_ORDER */
    const char *where;            /* a filter; the members after where_size must then be zero */
    size_t where_size;

    const struct cairn_field *fields;
    size_t field_count;
    const struct cairn_step *steps;
    size_t step_count;
    /* Values may be cut down to the members that the fields need. meta.size then shrinks too. */
    bool project;
    const char *shape; /* as in cairn_scan_options: keys of another shape are returned; may be NULL */
    uint32_t shape_from;
    const uint32_t *group_by;
    size_t group_count;
    const struct cairn_aggregate *aggregates;
    size_t aggregate_count;
    /* Without aggregates: only the first `top` records of this order are needed. The key breaks
     * ties, unless with_ties is set. The entries are not returned in this order. */
    const struct cairn_sort *sort_by;
    size_t sort_count;
    uint32_t top;
    bool with_ties;
};

/* Like cairn_scan_open, with a query, which is copied. options->shape and `references` must not be
 * set, nor keys_only and meta_only for a typed query. Returns CAIRN_USAGE or CAIRN_LIMIT for an
 * invalid query. */
int cairn_scan_query(struct cairn *cairn, const struct cairn_scan_options *options,
                     const struct cairn_query *query, struct cairn_scan **out);

/* Checks a filter. With CAIRN_USAGE, *message (static) says what is wrong at byte *offset. */
int cairn_where_check(const char *where, size_t size, const char **message, size_t *offset);

/* The aggregates of some records of one group. A scan may return several for the same group. */
struct cairn_partial {
    const struct cairn_datum *keys;   /* one for each of group_by */
    const uint64_t *counts;           /* for each aggregate: its rows, or values that are not null */
    const struct cairn_datum *values; /* for each aggregate: the sum, minimum or maximum, or null */
};

/* A scan with groups or aggregates also returns entries whose key is NULL. This function returns
 * what such an entry stands for, borrowed as the entry is. */
const struct cairn_partial *cairn_scan_partial(const struct cairn_scan *scan);

struct cairn_query_counts {
    uint64_t examined; /* records that the nodes have read */
    uint64_t sent;     /* records that they have sent */
    uint64_t groups;   /* partial aggregates that the scan has returned */
};

/* Returns the counts so far. They are zero for a scan without a query. */
struct cairn_query_counts cairn_scan_query_counts(const struct cairn_scan *scan);
/* Returns the id of the index that a node has used last for the scan, or 0 if none has used one. */
uint64_t cairn_scan_index(const struct cairn_scan *scan);

/* --- Indexes
 *
 * An index orders the records with one prefix by some of their fields. The nodes keep it up to date,
 * and use it for the queries that it suits; results never depend on it. Only SQL enforces a unique
 * index. The calls block. */

enum { CAIRN_INDEX_FIELDS_MAX = 4 };

struct cairn_index {
    const char *name; /* 1 to 63 bytes of UTF-8; unique among the indexes of the prefix */
    const void *prefix;
    size_t prefix_size;
    /* Members or parts of the key, but not CAIRN_FIELD_FLOAT or CAIRN_FIELD_JSON. Either all are
     * CAIRN_FIELD_ANY, or none is. */
    struct cairn_field fields[CAIRN_INDEX_FIELDS_MAX];
    size_t field_count;
    const char *shape; /* as in cairn_query, of what follows the prefix; NULL or "": any */
    bool is_unique;
    bool are_nulls_equal; /* of a unique index: NULLS NOT DISTINCT */
    /* The rest is only reported. */
    bool is_valid;     /* false for a unique index until cairn_index_validate */
    const char *owner; /* "" if the cluster had no users */
    uint64_t id;       /* the version of the list that first had it; never used again */
};

struct cairn_index_list {
    uint64_t version; /* grows with each change; 0 before the first */
    const struct cairn_index *items;
    size_t count;
};

/* Returns the indexes that cover a key which the user may read or write, oldest first. */
int cairn_index_list(struct cairn *cairn, struct cairn_index_list **out);
/* The same from one node's copy, which may lack the newest changes. `known` is the version that the
 * caller already has, or 0. Only a node whose copy is older than that waits for the control group. */
int cairn_index_list_stale(struct cairn *cairn, uint64_t known, struct cairn_index_list **out);
void cairn_index_list_free(struct cairn_index_list *list); /* NULL allowed */
/* Defines an index, which the nodes then build in the background, and sets *id unless that is NULL.
 * The user must be allowed to read and write the whole prefix. Returns CAIRN_EXISTS if the prefix has
 * an index of that name, CAIRN_USAGE, CAIRN_LIMIT or CAIRN_DENIED. */
int cairn_index_create(struct cairn *cairn, const struct cairn_index *index, uint64_t *id);
/* Returns when SQL writers can no longer commit without enforcing this unique index. A linearizable
 * scan then sees all that they have committed without it. It needs every partition. */
int cairn_index_enforce(struct cairn *cairn, uint64_t id);
/* The next two are for the index's owner and for administrators. This one records that the rows
 * which are older than a unique index have been checked. Returns CAIRN_NOT_FOUND if it is gone. */
int cairn_index_validate(struct cairn *cairn, uint64_t id);
/* Also returns 0 if there is no such index. */
int cairn_index_remove(struct cairn *cairn, uint64_t id);

/* --- Range conditions
 *
 * A range condition makes a transaction depend on a whole key range. It holds if the range has the
 * same keys, with the same versions, as in a read snapshot. So a transaction that was computed from
 * a scan of that snapshot fails if a key in the range has since been inserted, changed or deleted,
 * or has expired. A key that was inserted and deleted again is no change.
 *
 *   cairn_snapshot_open, then scans with CAIRN_SNAPSHOT
 *   cairn_range_read for the range of each scan, while the snapshot is open
 *   cairn_transact_ranges, or cairn_load_range and cairn_load_commit
 *
 * The condition covers the record of a hard link, but not its linked inode. To depend on a link's
 * value, add a condition on that key.
 *
 * A transaction with a range involves every partition, and writes into the range wait until it has
 * ended. It may have 256 ranges, which together may contain 16,384 keys and 64 MiB of values per
 * partition. Fewer than 16 partitions count as 16. Large values do not count toward the 64 MiB. */

/* Blocking. Records the state of a range in a snapshot, and stores it in *out. The range is given
 * by options->from, to and prefix. options->consistency must be CAIRN_SNAPSHOT. Only `snapshot` and
 * `timeout_ms` are also used, so the options of the scan itself can be passed. If that scan stopped
 * early, narrow the bounds to what it covered: a key with a zero byte appended is the `to` that
 * still includes the key.
 *
 * The call reads the metadata of all keys in the range, so it does not matter what the scan itself
 * returned, filtered or counted. It returns CAIRN_LIMIT if the range is too large, or any error of
 * a scan. The result stays valid after the snapshot is closed, and any handle to the same cluster
 * may use it. Free it with cairn_range_free. */
int cairn_range_read(struct cairn *cairn, const struct cairn_scan_options *options,
                     struct cairn_range **out);

/* For event-driven programs: builds a range from the program's own scan, which needs no snapshot.
 * The condition then holds if the keys with this prefix are exactly those that were added, with the
 * same versions. Neither function blocks.
 *
 * cairn_range_open creates a range without keys. It returns CAIRN_UNAVAILABLE if no request of the
 * handle has been answered yet. cairn_range_add adds an entry of a scan with `references` and
 * without keys_only; add each key once. It returns CAIRN_LIMIT if the range becomes too large. */
int cairn_range_open(struct cairn *cairn, const void *prefix, size_t prefix_size,
                     struct cairn_range **out);
int cairn_range_add(struct cairn *cairn, struct cairn_range *range,
                    const struct cairn_entry *entry);

/* Frees the range. Accepts NULL. */
void cairn_range_free(struct cairn_range *range);

/* Blocking. Like cairn_transact with these ranges as transaction->ranges. A transaction with ranges
 * needs no checks or writes, may write into its own ranges, and must have no `reads`.
 *
 * A changed range gives CAIRN_CONDITION_FAILED, and outcome->failed counts checks, then writes,
 * then ranges. The other errors specific to ranges are CAIRN_LIMIT, and CAIRN_DENIED if the user
 * may not read every key that a range could contain. */
int cairn_transact_ranges(struct cairn *cairn, const struct cairn_transaction *transaction,
                          const struct cairn_range *const *ranges, size_t range_count,
                          struct cairn_outcome *outcome);

/* Like cairn_load_check, for a range. It counts as one item in outcome->failed. */
int cairn_load_range(struct cairn_load *load, const struct cairn_range *range);

/* --- Watches
 *
 * A watch reports the changes to a key or a prefix, from now on or from a saved token. Each key's
 * changes arrive in order, and none is lost or repeated, even if nodes fail. Changes to different
 * keys may arrive in any order, even if one transaction made them. Only committed changes are
 * reported, so a read after a change sees it.
 *
 * Writers never wait for a watcher. The nodes keep a limited history, and a watch that falls
 * further behind fails with CAIRN_TOO_OLD. The program must then start a new watch, usually with
 * `initial`.
 *
 * Once a watch has reported CAIRN_CHANGE_READY, it waits through an outage of any length, which
 * cairn_watch_silence_ms reports. It ends with CAIRN_CLUSTER_MISMATCH if another cluster replaces
 * its own. Before CAIRN_CHANGE_READY it fails as other calls do. */

enum cairn_change_kind {
    CAIRN_CHANGE_PUT = 1,
    CAIRN_CHANGE_DELETE = 2,
    CAIRN_CHANGE_ATTRIBUTES = 3, /* mode, owner or times changed; includes the unchanged value */
    CAIRN_CHANGE_PRESENT = 4, /* with `initial`: a key that existed at the start, in byte order */
    /* Reported once, without a key: all later writes will be reported. With `initial`, it follows
     * the last CAIRN_CHANGE_PRESENT. */
    CAIRN_CHANGE_READY = 5,
};

struct cairn_watch_options {
    const void *prefix;      /* watch the keys with this prefix; size 0: all keys */
    size_t prefix_size;
    const void *key;         /* or watch only this key */
    size_t key_size;
    const char *since;       /* resume from this cairn_watch_token; NULL: from now on */
    bool initial;            /* first report the existing keys; not with `since` */
    bool meta_only;          /* omit the values */
    uint32_t timeout_ms;     /* how long starting may take; 0: the handle's timeout */
};

enum { CAIRN_CHANGE_VALUE_BYTES_MAX = 8 << 20 };

struct cairn_change {
    enum cairn_change_kind kind;
    const void *key;
    size_t key_size;
    /* NULL for a delete and with meta_only. Also NULL for a value that has more than
     * CAIRN_CHANGE_VALUE_BYTES_MAX, or that could not be read, usually because it has been
     * replaced. meta.size is then above 0; see cairn_watch_reference. */
    const void *value;
    size_t value_size;
    struct cairn_meta meta;  /* version and time are those of the change, even for a delete */
    bool has_expired;        /* DELETE: the key expired */
};

/* Creates a watch and stores it in *out. Free it with cairn_watch_close. The options are copied,
 * and the call does not block. Returns CAIRN_USAGE for contradictory options or a malformed
 * token. */
int cairn_watch_open(struct cairn *cairn, const struct cairn_watch_options *options, struct cairn_watch **out);

/* Blocking, for at most timeout_ms (-1: no limit). Returns 1 and fills in *change, 0 on timeout, or
 * an error, which ends the watch. The change's key and value are borrowed until the next call on
 * the watch. */
int cairn_watch_next(struct cairn_watch *watch, struct cairn_change *change, int timeout_ms);

/* Like cairn_watch_next, but returns CAIRN_BUSY if no change is available. */
int cairn_watch_try(struct cairn_watch *watch, struct cairn_change *change);

/* After CAIRN_BUSY: calls `done` once, when cairn_watch_try should be called again. Only one fetch
 * may be pending, and cairn_watch_next must not be called meanwhile. */
int cairn_watch_fetch(struct cairn_watch *watch, void (*done)(void *arg, int status), void *arg);

/* If the value of the last change is a large value, returns its reference and sets *size. Otherwise
 * returns NULL. The reference is borrowed like the change. To read the value, pass
 * cairn_content_open a result with the reference as its value, and the change's meta. Those reads
 * fail with CAIRN_SNAPSHOT_LOST if the value has been replaced and its space freed. */
const void *cairn_watch_reference(const struct cairn_watch *watch, size_t *size);

/* Returns the position after the last change that was returned, for `since` of a later watch. It
 * also advances when only other keys change. It is borrowed until the next call on the watch. While
 * the watch fetches a large value or a linked file, this repeats its previous result.
 *
 * Before CAIRN_CHANGE_READY this is the token that was passed as `since`, or "" if there was none.
 * With `initial` it can stay "" a little longer if many keys changed during the initial scan
 * (docs/guides/coordination.md#watches). It is also "" if memory runs out. Never save "" over an earlier
 * token. */
const char *cairn_watch_token(struct cairn_watch *watch);

/* Returns 1 if the watch has reported every change before `token`, 0 if not yet, and CAIRN_USAGE
 * for a malformed token. The token must come from a watch on the same keys. To find out when a
 * resumed watch has caught up, first open a second watch without `since` and take its token. */
int cairn_watch_has_reached(struct cairn_watch *watch, const char *token);

/* Returns the watch's lag: it has received every change that was acknowledged more than this many
 * milliseconds ago. The lag is normally below 1500, or up to 5000 on a handle with more than 1,000
 * watches. If it keeps growing, a partition is unreachable. */
uint64_t cairn_watch_silence_ms(const struct cairn_watch *watch);

/* Frees the watch. Call it at any time before cairn_close. */
void cairn_watch_close(struct cairn_watch *watch);

/* --- Distributed locks
 *
 * A lock is exclusive or shared. It is a key with a TTL that its holders renew, so it is released
 * if they die (docs/guides/coordination.md). Only monotonic clocks are used.
 *
 * The handle renews its locks only while it runs. Call cairn_step, cairn_run or a blocking function
 * at least every tenth of ttl_ms.
 *
 * A holder that stalls for too long loses the lock, and learns that when it continues. To stop the
 * writes that it makes before then, set cairn_request.fence to cairn_lock_fence in every write that
 * the lock protects. */

struct cairn_lock_options {
    const void *key;
    size_t key_size;
    bool is_shared;      /* a shared lock; otherwise exclusive */
    bool is_try;         /* fail with CAIRN_EXISTS instead of waiting */
    uint32_t ttl_ms;     /* how long a dead holder blocks others; 0: 10000; at least 1000 */
    uint32_t timeout_ms; /* fail with CAIRN_TIMEOUT after waiting this long; 0: no limit */
    const char *owner;   /* a label stored in the key: one line of at most 200 bytes, or NULL */
};

/* The callback of a lock. It is called with 0 when the lock is acquired, and later with
 * CAIRN_LOCK_LOST if it is lost. Any other status means that it could not be acquired; CAIRN_USAGE
 * means that the key holds something other than a lock. It runs in cairn_step and may call
 * cairn_lock_end. */
typedef void (*cairn_lock_told)(void *arg, int status);

/* Event-driven. Starts acquiring a lock and stores it in *out. The options are copied. If the call
 * returns 0, free the lock with cairn_lock_end, whatever `told` reports. If the options are
 * invalid, it returns an error and there is no callback. */
int cairn_lock_begin(struct cairn *cairn, const struct cairn_lock_options *options, cairn_lock_told told, void *arg, struct cairn_lock **out);

/* Event-driven. Releases the lock or stops waiting for it, and frees it. Call it before
 * cairn_close. Unless `done` is NULL, it is called from a later cairn_step: with 0 once others can
 * acquire the lock, or with an error, in which case the lock expires after ttl_ms. */
void cairn_lock_end(struct cairn_lock *lock, cairn_lock_told done, void *arg);

/* Blocking. Acquires a lock. Returns 0 and stores the lock in *out, or returns an error as
 * described for cairn_lock_told and the options. A retry is safe. No callback reports the loss of
 * this lock; use cairn_lock_left_ms. */
int cairn_lock(struct cairn *cairn, const struct cairn_lock_options *options, struct cairn_lock **out);

/* Blocking. Releases the lock, and frees it whatever the result. After an error, the lock expires
 * after ttl_ms. */
int cairn_unlock(struct cairn_lock *lock);

/* Returns the lock's fencing token, which is greater than that of every earlier holder. It is valid
 * once the lock has been acquired. */
uint64_t cairn_lock_fence(const struct cairn_lock *lock);

/* Returns how many milliseconds the lock is certain to be held without a further renewal, or 0 if
 * it is lost or not yet acquired. */
uint32_t cairn_lock_left_ms(const struct cairn_lock *lock);

/* Frees an acquired lock without releasing it, and stores the holder's id in *out. The handle stops
 * renewing the lock. Any handle in any process can then renew or release it by that id. */
struct cairn_lock_holder {
    uint64_t id[2];
};
void cairn_lock_detach(struct cairn_lock *lock, struct cairn_lock_holder *out);

/* Event-driven. Renew a detached lock once, or release it. Only the key and timeout_ms (0: 5000) of
 * the options are used. If the call returns 0, `done` is called once. A retry is safe.
 *
 * After a renewal, the lock is held for nine tenths of its TTL, counted from the call. A renewal
 * fails with CAIRN_LOCK_LOST if the holder no longer has the lock; a release then succeeds. */
int cairn_lock_renew(struct cairn *cairn, const struct cairn_lock_options *options,
                     const struct cairn_lock_holder *holder, cairn_lock_told done, void *arg);
int cairn_lock_release(struct cairn *cairn, const struct cairn_lock_options *options,
                       const struct cairn_lock_holder *holder, cairn_lock_told done, void *arg);

/* --- Caching under leases (cairn_keep_*)
 *
 * These functions let a program cache what it reads without ever serving stale data. The program
 * stores the data; the library tracks whether each cache entry is still valid. The nodes grant the
 * handle a *cache lease* on a directory. Before a change in that directory becomes visible to any
 * reader, they *recall* the affected entries, or wait until the lease has expired
 * (docs/reference/mount.md#caching).
 *
 * A directory (`folder`) is "" or a prefix that ends in '/'. A `name` is the full path of a
 * directory entry without a trailing slash: the key "a/b" has the name "a/b" in the directory "a/".
 *
 * The caller embeds a struct cairn_kept (an *entry*) in whatever it caches about a name. An entry
 * covers the name's key and its marker key ("a/b" and "a/b/"), and optionally whether keys exist
 * below it. To cache what a lookup, get or scan returns:
 *
 * 1. Call cairn_keep_acquire for the directory, and wait for its callback if there is one.
 * 2. Take a *turn* with cairn_keep_turn.
 * 3. Read with CAIRN_LINEARIZABLE.
 * 4. Call cairn_keep_fill for each name. After a whole directory, call cairn_keep_complete.
 * 5. Before each use of the cached data, check cairn_keep_left_us.
 * 6. Discard the data when the `drop` callback is called, or evict it with cairn_keep_forget.
 *
 * The steps are the same with or without a lease; without one, cairn_keep_fill returns false.
 *
 * The linked inode of a hard link and a file's extended attributes are keys in other directories.
 * An entry for the link's name covers only the link's own record. Cache the others under their own
 * names, with a lease on their own directory, or not at all.
 *
 * None of these functions blocks. The handle renews the leases in its steps, so step it at least
 * every 100 ms. Otherwise all entries expire within a second. */
struct cairn_keep;

/* The library's state for one cache entry. Embed it in your own entry and zero it before its first
 * use. Its fields are private. Do not move or free it while it is tracked, that is, until `drop`,
 * cairn_keep_forget or cairn_keep_close. */
struct cairn_kept {
    struct cairn_kept *next, **link; /* entries of the same name */
    struct cache_name *name;         /* NULL while the entry is not tracked */
    uint64_t turn;
    unsigned flags;
};

/* The callbacks for recalls. They run in the handle's steps; `arg` is that of cairn_keep_open. They
 * may free the entry and call cairn_keep_forget, but no other cairn_keep_ function. */
struct cairn_keep_events {
    /* The entry was recalled: discard its data. If a read for it is in flight, its result may be
     * used once but not cached. */
    void (*drop)(void *arg, struct cairn_kept *kept);
    /* Ends a batch of `drop` calls. Return true if everything derived from those entries, such as a
     * copy in the kernel's cache, is gone too. Otherwise return false and call cairn_keep_dropped
     * with `ticket` once it is gone. Do that promptly, because writers are waiting, and in the
     * order in which the tickets were issued. Returning true does not confirm earlier tickets. */
    bool (*dropped)(void *arg, uint64_t ticket);
};

/* Creates the handle's cache and stores it in *out. `events` is copied. Returns 0, CAIRN_NO_MEMORY,
 * or CAIRN_USAGE if the handle already has a cache. */
int cairn_keep_open(struct cairn *cairn, const struct cairn_keep_events *events, void *arg, struct cairn_keep **out);

struct cairn_keep_options {
    struct cairn_keep_events events;
    void *arg;
    /* If set, the nodes do not recall this handle's own puts, deletes, attribute changes and
     * transactions. Instead, before it sends a write, the library calls drop_own for each entry
     * that the write can change, and then events.dropped. If that returns false, the write waits
     * for cairn_keep_dropped. The names cannot be filled while the write is in flight; afterwards
     * see CAIRN_KEEP_WRITTEN. After an unknown outcome all entries expire. Loads and transactions
     * above 4 MiB are recalled like the writes of others. */
    void (*drop_own)(void *arg, struct cairn_kept *kept);
    /* Take no lease from a node whose shortest round trip is longer than this, because its writers
     * would wait that long for each recall. UINT32_MAX: no limit. With 0, the limit is 80 ms, and a
     * lease is returned when its recalls have made writers wait for 80 ms within a second. */
    uint32_t round_trip_max_us;
};

/* Like cairn_keep_open, which sets no drop_own and no limit on the round trip. */
int cairn_keep_open_with(struct cairn *cairn, const struct cairn_keep_options *options,
                         struct cairn_keep **out);

/* Gives up all leases with the next cairn_step, so that writers need not wait up to a second for
 * them to expire. Discard all cached data, and everything derived from it, first. Only
 * cairn_keep_close may follow. */
void cairn_keep_end(struct cairn_keep *keep);

/* Frees the cache, without further callbacks. Call it before cairn_close. Accepts NULL. */
void cairn_keep_close(struct cairn_keep *keep);

/* What a lease covers: the names in one directory, or all names at any depth below it. */
enum cairn_keep_scope { CAIRN_KEEP_DIRECTORY, CAIRN_KEEP_TREE };
enum { CAIRN_KEEP_HELD = 0, CAIRN_KEEP_WAIT = 1 };

/* Acquires a lease, unless one that is held (such as a tree lease on an ancestor) covers the scope.
 * The directory need not exist. Use CAIRN_KEEP_TREE before creating a directory and for a tree
 * walk. If the tree is contended or partly unreadable, later calls lease only the directory.
 *
 * Returns CAIRN_KEEP_HELD, or CAIRN_KEEP_WAIT if the nodes are being asked. Only in that case is
 * `done` called, unless it is NULL: once, from a later step, when the lease is granted or refused
 * or half a second has passed. Returns CAIRN_UNAVAILABLE if no lease can be had now, CAIRN_USAGE
 * for a malformed directory, or CAIRN_NO_MEMORY. Go on with the read whatever the result.
 *
 * The library returns a lease that is unused for a minute. It also returns one with more than 16
 * recalls in a second, drops its entries, and does not ask again for 1 to 60 seconds. */
int cairn_keep_acquire(struct cairn_keep *keep, const void *folder, size_t folder_size,
                       enum cairn_keep_scope scope, void (*done)(void *arg), void *arg);

/* Returns a number that stands for the present moment; never 0. Take it before you submit the read
 * or write whose result you want to cache. It needs no release and may serve many names. */
uint64_t cairn_keep_turn(struct cairn_keep *keep);

/* Flags of cairn_keep_fill. A directory that has a marker key usually needs none. */
enum {
    CAIRN_KEEP_NONE_BELOW = 1, /* the entry says that no key but the marker lies below the name */
    CAIRN_KEEP_SOME_BELOW = 2, /* it says that some key does: a directory without a marker */
    CAIRN_KEEP_ABSENT = 4,     /* it says that the name does not exist; implies NONE_BELOW */
    /* The entry is the result of one successful write or transaction of this handle that was
     * submitted after the turn. It may combine the reply with what was validly cached when the turn
     * was taken, or was read since. Requires drop_own. */
    CAIRN_KEEP_WRITTEN = 8,
    /* The entry holds only the marker key "name/". A lease on that directory itself then covers it
     * too, which helps a user who may not read the parent. */
    CAIRN_KEEP_MARKER = 16,
};

/* Tracks `kept` as the entry for `name`, with data obtained after `turn`. Returns true if the data
 * may be cached. Returns false, and leaves `kept` as it was, if no lease has covered the name since
 * the turn or the name may have changed. The data may then be used once. */
bool cairn_keep_fill(struct cairn_keep *keep, struct cairn_kept *kept, const void *name,
                     size_t name_size, uint64_t turn, unsigned flags);

/* Declares a directory *complete*: since `turn`, cairn_keep_fill was called for every name in it,
 * whatever it returned. Call it after a scan of the whole directory, or after creating a directory
 * whose name was known to be absent at the turn. Returns false if that cannot be cached.
 *
 * A later change makes only the changed name unknown, and so does cairn_keep_forget. The library
 * remembers 8192 unknown names; beyond that, directories stop being complete. */
bool cairn_keep_complete(struct cairn_keep *keep, const void *folder, size_t folder_size,
                         uint64_t turn);

/* Returns true if the name's directory is complete and the name certainly does not exist now. To
 * pass that on to another cache, take a turn and fill an entry with CAIRN_KEEP_ABSENT. */
bool cairn_keep_is_absent(struct cairn_keep *keep, const void *name, size_t name_size);

/* Returns the name's tracked entry (the last filled, if there are several), or NULL. Check it with
 * cairn_keep_left_us. */
struct cairn_kept *cairn_keep_find(struct cairn_keep *keep, const void *name, size_t name_size);

/* Lists a complete directory from the cache, in no order; returns false if it is not complete.
 * Calls `visit` for each name that may exist, with the name's last component and its valid entry.
 * `kept` is NULL if the name is unknown: look it up, or scan the directory again. `visit` may call
 * only cairn_keep_left_us. */
typedef void (*cairn_keep_visit)(void *arg, const void *component, size_t component_size,
                                 struct cairn_kept *kept);
bool cairn_keep_names(struct cairn_keep *keep, const void *folder, size_t folder_size,
                      cairn_keep_visit visit, void *arg);

/* Returns for how many microseconds the entry is certain to stay valid unless it is recalled, or 0
 * if it must not be used. Renewals of the lease extend this time. */
uint64_t cairn_keep_left_us(const struct cairn_keep *keep, const struct cairn_kept *kept);

/* Stops tracking an entry. No recall will come for it, so nothing derived from it may remain
 * visible to others. */
void cairn_keep_forget(struct cairn_keep *keep, struct cairn_kept *kept);

/* Acknowledges a recall for which the `dropped` callback returned false. */
void cairn_keep_dropped(struct cairn_keep *keep, uint64_t ticket);

/* A cache's counters since it was opened. Messages are counted once for each node. */
struct cairn_keep_stats {
    uint64_t renewals;     /* requests that renew the leases or acknowledge recalls */
    uint64_t acquisitions; /* requests that acquire or return leases */
    uint64_t recalls;      /* keys and prefixes that the nodes recalled */
    uint64_t contended;    /* leases returned because of too many recalls */
    uint64_t leases;       /* leases that are valid now */
};
void cairn_keep_stats(const struct cairn_keep *keep, struct cairn_keep_stats *out);

/* The next five functions are a shorter form of steps 1 to 4. They acquire a directory lease
 * without waiting for it, take a turn, and fill entries. */

/* Call this just before you read `name`. The read replaces whatever `kept` tracked before. Returns
 * a number (`turn`) for cairn_keep_came, or 0 if the result must not be cached, for example because
 * there is no lease on the directory yet. A later read may succeed. */
uint64_t cairn_keep_begin(struct cairn_keep *keep, struct cairn_kept *kept, const void *folder, size_t folder_size, const void *name, size_t name_size);

/* Call this when the result of the read with number `turn` has arrived. Set depends_below if the
 * cached result also says whether keys exist below the name, that is, whether it is a directory.
 * Returns true if the result may be cached. */
bool cairn_keep_came(struct cairn_keep *keep, struct cairn_kept *kept, uint64_t turn, bool depends_below);

/* Call this just before you scan a directory. Returns a listing, or NULL if the scan's results must
 * not be cached. A later attempt may succeed. */
struct cairn_listing *cairn_keep_list(struct cairn_keep *keep, const void *folder, size_t folder_size);

/* Call this for each name that the scan returned and that you want to cache. depends_below and the
 * result are as for cairn_keep_came. */
bool cairn_keep_listed(struct cairn_listing *listing, struct cairn_kept *kept, const void *name, size_t name_size, bool depends_below);

/* Frees the listing; its entries stay cached. Call it before cairn_keep_close. Accepts NULL. */
void cairn_keep_list_end(struct cairn_listing *listing);

/* --- History
 *
 * The cluster can keep the old versions of keys (docs/guides/history.md). A *rule* keeps every
 * version of the keys with a prefix for some time. A *named snapshot* keeps the state of a prefix
 * at one instant until it is removed. The past is judged by the user's present grants.
 *
 * COMMIT TIMES. Every write has a 64-bit *commit time*, and all writes of a transaction have the
 * same. The state "at" a commit time includes the writes that have it, so the state before a change
 * is that at its commit time minus 1. A commit time is not a date; CAIRN_HISTORY_RESOLVE converts.
 *
 * POINTS. A point in the past is written as text in one of these forms:
 *
 *   nightly                  a named snapshot: a letter, then up to 63 of A-Z a-z 0-9 . _ -
 *   2026-03-01T12:00:00Z     a date in ISO 8601; UTC unless it has an offset
 *   2026-03-01 13:00 CET     the same with a zone's abbreviation
 *   Sun Mar 1 13:00:00 2026  the output of date(1) or git; local time unless it names a zone
 *   14:30, yesterday 14:30   a time of day; local time unless it names a zone
 *   @1772366400              seconds since 1970
 *   90s, 10m, 1h30m, 30d     that long ago
 *   yesterday                24 hours ago, unless a snapshot has this name
 *   6629c1a04e7d3000-17      just after this transaction; with a trailing '~', just before it
 *   now                      a time after every write that was acknowledged before the call
 *
 * A read of the past fails with CAIRN_NO_HISTORY unless a rule or a named snapshot covers all its
 * keys at that time. It never returns newer data. It fails with CAIRN_PURGED if it needs a value
 * that an administrator has purged.
 *
 * AUTHORS. A change is recorded with the user that the node authenticated, which is "" in a cluster
 * without users. It may also have a *claim*, which nobody verifies: text of the form "KIND:NAME"
 * with at most CAIRN_CLAIM_BYTES_MAX bytes, such as "uid:1000" from a mount, "role:ann" from SQL or
 * "login:ann" from the command line. A `by` that contains ':' selects a claim, and otherwise a
 * user. "USER/CLAIM" selects both together, and "USER/" that user's changes without a claim.
 *
 * LABELS. A change may also have a *label*, which names one run of a program, and then it has the
 * name of that program's host too. Nobody verifies either. A label has up to CAIRN_LABEL_BYTES_MAX
 * letters, digits and characters of "._-/", and begins with a letter or digit. The `by`
 * "label:NAME" selects the label NAME and those that begin with "NAME/". A mount can store the
 * changes of several writers in one write. Its label is then a list such as "a,b", in which "-"
 * stands for other writers. An undo by label treats such a key as a conflict. */

enum { CAIRN_CLAIM_BYTES_MAX = 96, CAIRN_COMMIT_ID_BYTES = 32 };
enum { CAIRN_LABEL_BYTES_MAX = 80 };

/* Convert between a commit and its id as people see it, such as "6629c1a04e7d3000-17".
 * cairn_commit_parse returns false for any other text. */
void cairn_commit_format(struct cairn_commit commit, char out[CAIRN_COMMIT_ID_BYTES]);
bool cairn_commit_parse(const char *text, struct cairn_commit *out);

/* Whether the text has one of the forms under POINTS. It does not contact the cluster. */
bool cairn_point_is_valid(const char *text);

/* A time zone. It stores its offset from UTC at a time, in seconds since 1970, in *east_s, and
 * returns its abbreviation at that time. The result must not be NULL, and must stay valid until the
 * next call. */
typedef const char *(*cairn_zone)(int64_t time_s, int32_t *east_s);

/* The zone of this process, which the variable TZ selects. */
const char *cairn_local_zone(int64_t time_s, int32_t *east_s);

/* Sets the zone in which the handle reads local times. The default is cairn_local_zone. With NULL,
 * a point in local time fails with CAIRN_USAGE; use that for text from users in unknown zones. */
void cairn_use_zone(struct cairn *cairn, cairn_zone zone);

/* Returns a static warning if a point probably does not mean what a user in this zone thinks, such
 * as "1M" (one minute) or a date that is taken as UTC. Otherwise it returns NULL. */
const char *cairn_point_warning(const char *text, cairn_zone zone);

/* Parses a duration such as "500ms" or "1h30m", as Cairn's own programs do. A number without a unit
 * is multiplied by plain_ms. Returns false if the text is malformed. Otherwise sets *warning to
 * NULL, or to a static text if the spelling is easily misunderstood. */
bool cairn_duration_parse(const char *text, uint64_t plain_ms, uint64_t *ms, const char **warning);

/* Parses a size such as "4096", "64MiB" or "1.5G". Returns false if the text is malformed. */
bool cairn_size_parse(const char *text, uint64_t *bytes);

/* The keys, and optionally the author, that a user has named. */
struct cairn_selection {
    const char *base; /* a prefix that the program puts before `text`; NULL: none */
    const char *text; /* the prefix or key as the user wrote it */
    const char *by;   /* an author, as in struct cairn_log_options; NULL: none */
    bool is_key;      /* `text` is one key, not a prefix */
    bool is_past;     /* keys that exist only in history count too */
};

enum { CAIRN_WARNING_BYTES = 512 };

/* Blocking. Returns true and writes a warning, with the likely remedy, if the selection matches
 * nothing because of a common mistake: a wildcard, a leading "/" or "./", a directory without its
 * "/", or a misspelled author. A selection that is merely empty gets no warning, and an ordinary
 * prefix costs no request. If `cairn` is NULL or a request fails, it warns only of wildcards. The
 * warning is printable ASCII. */
bool cairn_selection_warning(struct cairn *cairn, const struct cairn_selection *selection,
                             char out[CAIRN_WARNING_BYTES]);

/* Sets the claim of the writes that are submitted from now on without a `claim` of their own. NULL
 * sets none. The text is copied. Returns 0 or CAIRN_USAGE. */
int cairn_claim(struct cairn *cairn, const char *claim);

/* Sets the label of the handle's writes. NULL or "" sets none. cairn_open takes the label from the
 * environment variable CAIRN_LABEL, and fails if that is malformed. A write that is under way may
 * get the old label or the new one. Returns 0 or CAIRN_USAGE. */
int cairn_label(struct cairn *cairn, const char *label);

/* Returns true, because every cluster records labels. It does not block. */
bool cairn_records_labels(const struct cairn *cairn);

enum cairn_history_verb {
    CAIRN_HISTORY_LIST,    /* report the rules and snapshots that overlap the user's grants */
    CAIRN_HISTORY_KEEP,    /* create or change the rule for `prefix`; for administrators */
    CAIRN_HISTORY_STOP,    /* remove the rule for `prefix`, and its history; for administrators */
    CAIRN_HISTORY_PURGE,   /* erase the old values and xattrs of the key `prefix`; for admins */
    CAIRN_HISTORY_RESOLVE, /* report the commit time of the point `name` */
    CAIRN_HISTORY_SNAPSHOT_CREATE, /* of `prefix`, which the user must be allowed to write */
    CAIRN_HISTORY_SNAPSHOT_REMOVE, /* for its creator and for administrators */
};

struct cairn_history_request {
    enum cairn_history_verb verb;
    const void *prefix; /* size 0: all keys */
    size_t prefix_size;
    const char *name;   /* a snapshot's name, or for RESOLVE a point */
    uint64_t keep_us;   /* KEEP: how long a version is kept after it was replaced; not 0 */
    uint64_t max_bytes; /* KEEP: trim the oldest versions beyond this size; 0: no limit */
    uint32_t timeout_ms;
    bool is_forced; /* KEEP: it may lower a rule's limits, which discards history at once */
};

struct cairn_history_rule {
    const void *prefix;
    size_t prefix_size;
    uint64_t keep_us, max_bytes;
    uint64_t bytes;    /* what its history takes, in one replica of each partition */
    uint64_t since;    /* the earliest readable commit time; 0: a partition did not answer */
    uint64_t since_us; /* the same as a date, in microseconds since 1970 */
};

struct cairn_named_snapshot {
    const char *name, *user;
    const void *prefix;
    size_t prefix_size;
    uint64_t time;       /* its commit time */
    uint64_t created_us; /* microseconds since 1970 */
    uint64_t bytes;      /* of the old versions that it keeps; snapshots can share versions */
    bool is_incomplete;  /* a recovery lost part of it, and reads of that part fail */
};

/* LIST reports all rules and snapshots. KEEP reports its rule. SNAPSHOT_CREATE reports its
 * snapshot, and so does RESOLVE for a name, but without `bytes` and `is_incomplete`. PURGE reports
 * the snapshots that still hold a value. */
struct cairn_history_report {
    const struct cairn_history_rule *rules;
    size_t rule_count;
    const struct cairn_named_snapshot *snapshots;
    size_t snapshot_count;
    uint64_t time;   /* RESOLVE, SNAPSHOT_CREATE: the commit time */
    uint64_t purged; /* PURGE: the number of versions */
};

/* Blocking. Performs the request and stores the report in *out; free it with free(3). Returns
 * CAIRN_NOT_FOUND for an unknown rule or snapshot, CAIRN_EXISTS for a name that is taken, and
 * CAIRN_USAGE for a malformed point or one in the future. Without `is_forced`, a KEEP that would
 * shorten a rule's time, or add or lower its limit on size, returns CAIRN_CONDITION_FAILED. */
int cairn_history_call(struct cairn *cairn, const struct cairn_history_request *request,
                       struct cairn_history_report **out);

/* The event-driven form. The callback frees the report, which is NULL unless status is 0. */
typedef void (*cairn_history_done)(void *arg, int status, struct cairn_history_report *report);
int cairn_history_submit(struct cairn *cairn, const struct cairn_history_request *request,
                         cairn_history_done done, void *arg);

/* What a rule leaves out. A KEEP through cairn_history_call does not change it. */
struct cairn_rule_filter {
    /* Patterns as in .gitignore, relative to the directory of the prefix. The rule keeps no history
     * of a key that matches one: a get of its past fails with CAIRN_NO_HISTORY, and scans, logs,
     * differences and undo skip it. Named snapshots and other rules may still keep it. */
    const char *const *exclusions;
    size_t exclusion_count;
    /* The rule keeps this many old values of each key, at most 100, and purges older ones. Appends
     * and changes of attributes do not count. 0: no limit. */
    uint32_t max_versions;
};

struct cairn_key_usage {
    const void *key;
    size_t key_size;
    uint64_t bytes, changes;
};

struct cairn_rule_details {
    struct cairn_rule_filter filter;
    uint64_t linked_bytes; /* of hard-linked files and extended attributes; not part of `bytes` */
    uint64_t lifted_us;    /* the date at which an exclusion was last removed; 0: never */
    bool is_short; /* trimming by size or for space has removed changes younger than keep_us */
    const struct cairn_key_usage *largest; /* the keys with the most history, largest first */
    size_t largest_count;
    bool is_largest_partial; /* the search ran out of time, so other keys may be larger */
};

/* Blocking. Like cairn_history_call for a KEEP, but it also replaces the rule's filter. Adding an
 * exclusion to a rule, or adding or lowering max_versions, needs `is_forced`. */
int cairn_history_keep(struct cairn *cairn, const struct cairn_history_request *request,
                       const struct cairn_rule_filter *filter, struct cairn_history_report **out);

struct cairn_rules_options {
    bool is_unmeasured;     /* report only the settings, without asking the partitions */
    uint32_t largest_count; /* find this many of each rule's largest keys, at most 100 */
    uint32_t search_ms;     /* how long to search for them; 0: half of the timeout */
    uint32_t timeout_ms;
};

/* Blocking. Like cairn_history_call for a LIST. The search for keys reads the index of all
 * history. */
int cairn_history_rules(struct cairn *cairn, const struct cairn_rules_options *options,
                        struct cairn_history_report **out);

/* Returns more about report->rules[index]. It is valid as long as the report. */
const struct cairn_rule_details *cairn_rule_details(const struct cairn_history_report *report,
                                                    size_t index);

/* Creates a snapshot object that reads the state at a commit time, with gets, scans and queries
 * that have CAIRN_SNAPSHOT. It does not block, holds nothing in the cluster and does not expire.
 * Free it with cairn_snapshot_close. */
int cairn_snapshot_at(struct cairn *cairn, uint64_t time, struct cairn_snapshot **out);

/* Blocking. Resolves a point, and then acts like cairn_snapshot_at. */
int cairn_snapshot_open_at(struct cairn *cairn, const char *point, struct cairn_snapshot **out);

/* --- The log of changes, and differences
 *
 * Both take time in proportion to the number of changes. A change of a linked inode or of a file's
 * extended attributes is reported under each key in the range that refers to it; finding those keys
 * takes one scan of the range's metadata. */

struct cairn_log;

struct cairn_log_options {
    const void *prefix; /* the changes of the keys with this prefix */
    size_t prefix_size;
    const void *key;    /* or of only this key */
    size_t key_size;
    /* The commit times (since, until]. A `since` of 0 means as far back as the history is complete,
     * and an earlier one than that gives CAIRN_NO_HISTORY. An `until` of 0 means now. */
    uint64_t since, until;
    struct cairn_commit commit; /* instead of these: only this transaction, wherever it is kept */
    const char *by;             /* only the changes of this author; NULL: all */
    bool newest_first;
    /* Omit the creation of an empty file if the key's next change is an update by the same author
     * within five seconds. Creating a file with O_EXCL stores such a version. */
    bool folds;
    /* Accept a `since` that is a named snapshot's time, even if no rule reaches back to it. Only
     * each key's first change after `since` is then certain to be reported. */
    bool allows_gaps;
    uint64_t limit; /* the most entries to return; 0: no limit */
    uint32_t timeout_ms;
};

enum cairn_log_kind {
    CAIRN_LOG_CREATE = 1,
    CAIRN_LOG_UPDATE,
    CAIRN_LOG_ATTRIBUTES,
    CAIRN_LOG_DELETE,
    CAIRN_LOG_EXPIRE,
};

struct cairn_log_entry {
    enum cairn_log_kind kind;
    const void *key;
    size_t key_size;
    /* Of a rename: for a DELETE the key to which the file went, else the key from which it came. */
    const void *other_key;
    size_t other_key_size;
    /* If the key's linked inode or extended attributes changed: the key of that record. */
    const void *internal_key;
    size_t internal_key_size;
    struct cairn_commit commit;
    uint64_t time_us;         /* the date of the change, in microseconds since 1970 */
    const char *user, *claim; /* never NULL */
    uint64_t version, size;   /* of the record after the change; 0 if it is absent */
    uint64_t old_size;        /* of the value before */
    bool is_purged;           /* the value that this change replaced has been purged */
};

/* These work like the functions of a scan. Entries are ordered by commit time, then by
 * commit.partition, so the changes of a transaction are adjacent. */
int cairn_log_open(struct cairn *cairn, const struct cairn_log_options *options,
                   struct cairn_log **out);
int cairn_log_next(struct cairn_log *log, struct cairn_log_entry *entry);
int cairn_log_try(struct cairn_log *log, struct cairn_log_entry *entry);
int cairn_log_fetch(struct cairn_log *log, void (*done)(void *arg, int status), void *arg);
void cairn_log_close(struct cairn_log *log);

/* Returns the `since` that is in effect, once an entry or the end has been returned. If the log was
 * opened with 0, it rises when history is trimmed while the log is read. If trimming reaches an
 * entry that was just returned, the log fails with CAIRN_NO_HISTORY. */
uint64_t cairn_log_since(const struct cairn_log *log);

/* Return the label and the host of the entry that was returned last, or "" if it has none. The text
 * is valid as long as that entry is. */
const char *cairn_log_label(const struct cairn_log *log);
const char *cairn_log_host(const struct cairn_log *log);

/* Returns a static name: "create", "update", "attributes", "delete" or "expire". */
const char *cairn_log_kind_name(enum cairn_log_kind kind);

struct cairn_diff;

struct cairn_diff_options {
    const void *prefix; /* compare the keys with this prefix */
    size_t prefix_size;
    const void *key;    /* or only this key */
    size_t key_size;
    uint64_t from, to;  /* commit times, in either order; a `to` of 0 means now */
    uint32_t timeout_ms;
};

/* A key that differs. One that was changed and then changed back does not. */
struct cairn_diff_entry {
    /* CREATE, DELETE, UPDATE (the value differs), or ATTRIBUTES (only the mode, owner or extended
     * attributes do) */
    enum cairn_log_kind kind;
    const void *key;
    size_t key_size;
    struct cairn_meta from, to; /* version 0 if the key is absent */
};

/* These work like the functions of a scan. Entries are in key order. */
int cairn_diff_open(struct cairn *cairn, const struct cairn_diff_options *options,
                    struct cairn_diff **out);
int cairn_diff_next(struct cairn_diff *diff, struct cairn_diff_entry *entry);
int cairn_diff_try(struct cairn_diff *diff, struct cairn_diff_entry *entry);
int cairn_diff_fetch(struct cairn_diff *diff, void (*done)(void *arg, int status), void *arg);
void cairn_diff_close(struct cairn_diff *diff);

/* --- Undo
 *
 * An undo is an ordinary transaction that writes old records as new versions, so it can itself be
 * undone. Each write is conditional on the version that the undo has read. It never restores a lock.
 *
 * The other key of a rename is *outside* if it is not among the keys to undo, if a rule excludes it
 * or, with `commit`, if it has no history. The undo creates an absent outside key again. It deletes
 * or overwrites one only if it restores the same value and attributes inside, or if it undoes the
 * undo that created the key and the key is unchanged. Otherwise the key is *kept* as it is.
 *
 * With `commit` or `by`, a key is a *conflict* if another change follows the first change that is
 * to be undone, unless the key is again as the undone changes left it. A later change of a rename's
 * key outside the prefix is a conflict too, unless a rule excludes that key. enum
 * cairn_conflict_cause has the other causes. */

enum cairn_conflict_cause {
    CAIRN_CAUSE_CHANGED, /* another change follows */
    CAIRN_CAUSE_BUSY,    /* it kept changing while the undo ran */
    /* With `commit`, `by` or excluded keys: it would return as a file where a directory is now, or
     * below a name that is now a file. */
    CAIRN_CAUSE_OBSTRUCTED,
    /* It has the only copy of a file that came from an outside key, and cannot return there. */
    CAIRN_CAUSE_ONLY_COPY,
    /* With `commit` or `by`: it would return below a directory that others have renamed. */
    CAIRN_CAUSE_DIRECTORY_MOVED,
    /* It is a file of an SQLite database that a program has open. */
    CAIRN_CAUSE_DATABASE_OPEN,
    /* It is an SQLite database or its log, and the other of the two would not be undone. */
    CAIRN_CAUSE_DATABASE_LOG,
};

enum cairn_on_conflict {
    CAIRN_CONFLICT_FAIL,      /* change nothing */
    CAIRN_CONFLICT_SKIP,      /* leave those keys as they are, and undo the others */
    CAIRN_CONFLICT_OVERWRITE, /* restore those keys too */
};

struct cairn_undo_options {
    struct cairn_commit commit; /* undo this transaction */
    const void *prefix;         /* or the changes after `to` of the keys with this prefix */
    size_t prefix_size;
    const void *key;            /* or of only this key */
    size_t key_size;
    uint64_t to;                /* a commit time */
    const char *by;             /* with `to`: only the changes of this author; NULL: all */
    enum cairn_on_conflict on_conflict;
    bool is_dry_run;   /* only report what would happen */
    bool in_parts;     /* beyond a transaction's limits, use several instead of failing */
    const char *claim; /* as in struct cairn_request */
    uint32_t timeout_ms; /* for each step */
    /* Called now and then with the amount of work that is done and planned; may be NULL. */
    void (*progress)(void *arg, uint64_t done, uint64_t total);
    void *progress_arg;
};

struct cairn_undo_item {
    const void *key;
    size_t key_size;
    enum cairn_log_kind action; /* what the undo does to it: CREATE, UPDATE, ATTRIBUTES or DELETE */
    bool is_conflict;
    bool is_purged;  /* its old value was purged; CAIRN_CONFLICT_SKIP treats that as a conflict */
    bool is_outside; /* it is the outside key of a rename */
    uint8_t cause;   /* of a conflict: an enum cairn_conflict_cause */
    /* Of a conflict: the latest change by others. The strings are never NULL. */
    struct cairn_commit commit;
    const char *user, *claim;
};

struct cairn_undo_report {
    const struct cairn_undo_item *items; /* in key order */
    size_t item_count, conflict_count;
    const struct cairn_commit *commits;  /* the transactions that the undo has committed */
    size_t commit_count;
    uint32_t restarts;                   /* how often it started again, because keys had changed */
    const struct cairn_undo_item *kept;  /* outside keys, git objects and refs; `action` is 0 */
    size_t kept_count;
};

/* Blocking. Stores a report in *out, or NULL if it failed before it had one; free it with free(3).
 * Returns CAIRN_CONDITION_FAILED for conflicts with CAIRN_CONFLICT_FAIL, also in a dry run,
 * CAIRN_NOT_FOUND for an unknown transaction, CAIRN_LIMIT if it needs in_parts, or an error of a
 * log or a transaction. */
int cairn_undo(struct cairn *cairn, const struct cairn_undo_options *options,
               struct cairn_undo_report **out);

/* The event-driven form. The callback frees the report. */
typedef void (*cairn_undo_done)(void *arg, int status, struct cairn_undo_report *report);
int cairn_undo_submit(struct cairn *cairn, const struct cairn_undo_options *options,
                      cairn_undo_done done, void *arg);

/* --- Cluster status and administration */

/* Blocking. Stores the topology and status in *out as JSON text, which the caller frees with
 * free(3). `node` is the name or "HOST:PORT" of one node to ask. With NULL, all nodes are asked,
 * and those that do not answer are listed as absent. A retry is safe. */
int cairn_status_json(struct cairn *cairn, const char *node, char **out);

/* The admin requests of cairn_change_node. Each interprets the `node` argument in its own way:
 *
 *   NODE_DRAIN, NODE_FILL     a node's name: move its replicas away, or let it hold some again
 *   NODE_REMOVE               a node's name: remove it from the cluster
 *   BALANCE_PAUSE, _RESUME    "": stop or resume the automatic moves of replicas
 *   TOPOLOGY_PLAN             "NODE=WEIGHT,..." or "": show what would move with these weights
 *   TOPOLOGY_APPLY            the same, and carry it out
 *   PARTITION_MOVE            "PARTITION FROM TO": move one replica to another node
 *   REPLICAS_PLAN             "N": show what raising the number of replicas to N would copy
 *   REPLICAS_RAISE            the same, and carry it out; it does not check the nodes' free space
 *   PRIMARIES_GATHER, _SPREAD "": put the primaries on few nodes, or spread them over all again
 *   CERT_REVOKE, _UNREVOKE    "KEY CERTIFICATE NAME", see below
 *   CERT_LIST                 "": one line per certificate, with STATE, FINGERPRINT and NAME
 *                             separated by tabs
 *
 * KEY and CERTIFICATE are the hexadecimal SHA-256 fingerprints of a certificate's public key and of
 * the certificate itself. If only one is known, give it twice. NAME is a label. */
enum cairn_node_change {
    CAIRN_NODE_DRAIN,
    CAIRN_NODE_FILL,
    CAIRN_NODE_REMOVE,
    CAIRN_BALANCE_PAUSE,
    CAIRN_BALANCE_RESUME,
    CAIRN_TOPOLOGY_PLAN,
    CAIRN_TOPOLOGY_APPLY,
    CAIRN_PARTITION_MOVE,
    CAIRN_REPLICAS_PLAN,
    CAIRN_REPLICAS_RAISE,
    CAIRN_PRIMARIES_GATHER,
    CAIRN_PRIMARIES_SPREAD,
    CAIRN_CERT_REVOKE = 40,
    CAIRN_CERT_UNREVOKE,
    CAIRN_CERT_LIST,
    /* flag: proceed even if partitions are harmed; the text says how */
    CAIRN_CHANGE_FORCED = 1 << 8,
    CAIRN_CHANGE_JSON = 1 << 9    /* flag for PLAN, APPLY, MOVE and RAISE: the text is JSON */
};

/* Blocking. Sends an admin request; `change` may have flags added. It returns when the cluster has
 * accepted the request, and does not wait for replicas to move. *text describes what will happen;
 * free it with free(3). Returns CAIRN_USAGE for an unknown node, and CAIRN_FAILED if partitions
 * would lose replicas or their majority; cairn_last_error says why. */
int cairn_change_node(struct cairn *cairn, const char *node, enum cairn_node_change change, char **text);

/* The event-driven form of cairn_status_json for the whole cluster. The callback frees `text` with
 * free(3); it is NULL unless status is 0. timeout_ms limits the wait for each node; 0 uses the
 * handle's timeout. */
typedef void (*cairn_status_done)(void *arg, int status, char *text);
int cairn_status_fetch(struct cairn *cairn, uint32_t timeout_ms, cairn_status_done done, void *arg);

/* A handle's counters since cairn_open. */
struct cairn_stats {
    uint64_t requests, frames_sent, retries, redirects, bytes_sent, bytes_received, reconnects, topology_updates;
};

/* Copies the handle's counters to *out. */
void cairn_stats(const struct cairn *cairn, struct cairn_stats *out);

/* Returns the name of the node that is believed to be the primary of the key's partition, or "" if
 * that is unknown. It is borrowed until the next call on the handle. Blocks if the topology has not
 * been fetched yet. */
const char *cairn_locate(struct cairn *cairn, const void *key, size_t key_size);

/* --- Row locks
 *
 * The locks of SQL transactions (docs/internals/safety.md#row-locks). They exclude only clients that take
 * them. For a lock that survives a failover, use cairn_lock_begin.
 *
 * A lock belongs to an *owner*, which numbers its requests. The grant has a token, and a transaction
 * relies on the lock with a check whose condition is CAIRN_IF_LOCKED and whose version is the token.
 * Such a check also requires that no other owner's lock conflicts with a write of the transaction
 * to the same partition. A delete conflicts like UPDATE, and other writes like NO KEY UPDATE. A
 * check with token 0 requires only that, and counts its own key as written. If a check of a
 * partition fails, the transaction reports the first of them with CAIRN_CONDITION_FAILED.
 *
 * The `value` of a partition's first such check may be an array of uint64_t: 0, and then the ids of
 * the unique indexes that the writer has enforced. The check then also fails if the transaction puts
 * a key of that partition under any other unique index. */

enum { CAIRN_ROW_BLOCKERS_MAX = 256 };

/* Asks for a lock or, without a key, reports waits to the deadlock detector. */
struct cairn_row_request {
    uint64_t owner;
    const void *key;
    size_t key_size;
    uint32_t number;
    uint32_t strength; /* 0 to 3: KEY SHARE, SHARE, NO KEY UPDATE, UPDATE */
    /* How long to wait, or the time until the next report. Unless it is 0, a request that is not
     * granted keeps its place in the queue: repeat it, or release its number. */
    uint32_t wait_ms;
    const uint64_t *edges; /* pairs of a waiter and its blocker */
    size_t edge_count;
    int is_patient; /* the owner is not to become a victim yet */
};

struct cairn_row_answer {
    uint64_t token;   /* 0 if the lock was not granted */
    uint64_t version; /* of the key at the grant, or 0 */
    int is_deadlock;
    size_t blocker_count;
    uint64_t blockers[CAIRN_ROW_BLOCKERS_MAX];
};

struct cairn_row_call;

/* Waits until the handle has reached the cluster. Returns 0, or why it cannot be reached. */
int cairn_row_locks_probe(struct cairn *cairn, uint32_t timeout_ms);
/* Returns the index of the key's partition, which is below *limit. cairn_row_locks_probe must have
 * succeeded. */
size_t cairn_row_partition(const struct cairn *cairn, const void *key, size_t key_size,
                           size_t *limit);
/* Starts a request, which is copied and is sent with the handle's next call. cairn_row_locks_probe
 * must have succeeded. Returns 0 or CAIRN_NO_MEMORY. */
int cairn_row_call_start(struct cairn *cairn, const struct cairn_row_request *request,
                         struct cairn_row_call **out);
/* Waits for the answer. After an error the lock may have been granted, so release it. */
int cairn_row_call_wait(struct cairn *cairn, struct cairn_row_call *call,
                        struct cairn_row_answer *answer);
/* Call it before the handle is closed. NULL is allowed. */
void cairn_row_call_free(struct cairn_row_call *call);
/* Ties the owner's locks to two nodes' connections, so that they outlast the restart of one. Call it
 * after a request, and every second to replace closed ones. It waits only if it has to connect.
 * Returns 0, also if no second node can be reached, or the status of the wait hook. */
int cairn_row_vouch(struct cairn *cairn, uint64_t owner);
/* Releases the owner's locks with numbers from `first` to `last`. It sends at once and does not
 * wait. A handle serves one owner at a time, whose last release has `first` 0. */
void cairn_row_release(struct cairn *cairn, uint64_t owner, uint32_t first, uint32_t last);
/* Withdraws the owner's report in the same way. */
void cairn_row_withdraw(struct cairn *cairn, uint64_t owner);

#ifdef __cplusplus
}
#endif

#endif
