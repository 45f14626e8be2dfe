/* The client's heart, without I/O: routing, retries, sessions, batching, topology and scans as one
 * state machine. It owns no socket, clock or source of random numbers; a driver (sockets.c, the
 * simulator, a unit test) feeds it events and carries out what it asks for through struct
 * core_transport.
 *
 *   core_open → { core_submit…  |  core_connected, core_bytes, core_closed }* → core_step → … →
 * core_close
 *
 * Driver's loop: give it what arrived, call core_step, wait until something arrives or core_due_us.
 * Every call that takes now_us moves the core's clock: monotonic µs from any origin, never
 * backwards. Nothing calls back but core_step and core_close; the transport may be used inside
 * every call but core_open. One thread at a time. */
#ifndef CLIENT_CORE_H
#define CLIENT_CORE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"
#include "client/cairn.h"
#include "cluster/topology.h"

struct core;
struct core_txn;
struct write_guard;

/* What the core asks of its driver. `link` names one connection attempt; numbers are never used
 * again, so events that come late for a closed one are ignored. */
struct core_transport {
    /* Begins to connect to "HOST:PORT". core_connected or core_closed follow later, never inside
     * this call. */
    void (*connect)(void *ctx, uint64_t link, const char *address);
    /* Sends the parts in order, all of them: what can't go at once the driver copies and sends
     * later. The parts are borrowed for the call. A failure shows as core_closed later. */
    void (*send)(void *ctx, uint64_t link, const struct span *parts, size_t count);
    /* Closes at once; no core_closed follows. */
    void (*close)(void *ctx, uint64_t link);
};

struct core_options {
    const char *endpoints; /* "H:P[,H:P…]" */
    const char *program;   /* name told to the servers */
    uint32_t timeout_ms;   /* longest wait without progress of one request */
    uint64_t seed[4];      /* random: the session's id and the jitter */
    struct mem_gate *gate; /* NULL as a rule (base/mem.h) */
    /* Another core of the same thread, NULL: none. They hold one copy of a topology, so that many
     * find partitions in memory that is at hand. Either may be closed first. */
    struct core *beside;
};

/* Everything is copied. ERR_USAGE: malformed endpoints. ERR_NO_MEMORY.
 *
 * Without memory a submission is refused with ERR_NO_MEMORY. What is found to be missing later
 * breaks the connection, as if it had been lost: the request goes on from there, and has its
 * deadline. A value that finds no room ends its request with ERR_NO_MEMORY. */
int core_open(const struct core_options *options, const struct core_transport *transport, void *ctx,
              uint64_t now_us, struct core **out, struct err *err);
/* Ends every request with ERR_CANCELLED (called back here), closes the links, frees. Scans must be
 * closed before. */
void core_close(struct core *core);

/* For a driver that knows how many of the bytes given to `send` have not reached the other side yet.
 * Without that, a slow upload cannot be told from a silent node. `ctx` is the transport's. */
typedef uint64_t core_backlog_fn(void *ctx, uint64_t link);
void core_use_backlog(struct core *core, core_backlog_fn *backlog);

/* Who asks: shown to nodes from the next connection on. Copied; NULL: nothing. ERR_NO_MEMORY. */
int core_identify(struct core *core, const char *token, const char *user);

/* Names the process to the nodes, from the next connection on. Requests for chunks then also name
 * their files. Both serve `cairn top`, and the first also tells a node which connections belong
 * together. A simulated driver can leave this out. */
void core_describe_process(struct core *core, const char *host, uint32_t pid);

/* As cairn_claim. */
int core_claim(struct core *core, const char *claim);
/* As cairn_label. */
int core_label(struct core *core, const char *label, const char *host);

/* --- Events */

void core_connected(struct core *core, uint64_t link, uint64_t now_us);
/* With TLS, the driver calls this just before core_connected. */
void core_identified(struct core *core, uint64_t link, const struct fingerprints *certificate);
/* What a connection that was begun waits for, for people: static. May come inside connect. */
void core_waits_for(struct core *core, uint64_t link, const char *what);
/* Bytes that arrived; borrowed for the call. */
void core_bytes(struct core *core, uint64_t link, struct span bytes, uint64_t now_us);
/* The connection could not be made or is gone. The reason is for people. */
void core_closed(struct core *core, uint64_t link, const char *reason, uint64_t now_us);
/* The core is the copy in a forked child. It takes a new identity from the seed, and so loses its
 * locks and cache leases. The driver then reports all connections as closed. */
void core_forked(struct core *core, const uint64_t seed[4], uint64_t now_us);
/* Only moves the clock. Timeouts of requests are postponed if the driver comes long after core_due_us. */
void core_set_now(struct core *core, uint64_t now_us);
/* Timers, callbacks, routing, sending. Returns the number of callbacks made. */
int core_step(struct core *core, uint64_t now_us);
/* When core_step must be called at the latest, in the clock of now_us; 0: at once; UINT64_MAX:
 * nothing is planned. */
uint64_t core_due_us(const struct core *core);

/* --- Requests */

/* As cairn_submit and cairn_submit_many; `done` comes from a later core_step. The requests are
 * copied. */
int core_submit(struct core *core, const struct cairn_request *request, cairn_done done, void *arg,
                uint64_t now_us, uint64_t *id);
int core_submit_many(struct core *core, const struct cairn_request *requests, size_t count,
                     cairn_done_many done, void *arg, uint64_t now_us, uint64_t *id);
/* Ends it early: callback with ERR_CANCELLED from the next core_step. Unknown ids are ignored. */
void core_cancel(struct core *core, uint64_t id);
/* As core_cancel, without a callback. */
void core_abandon(struct core *core, uint64_t id);
/* Gives a guard (write_guard.h; NULL: none) to the writes of a call that was just submitted. */
void core_guard(struct core *core, uint64_t id, struct write_guard *guard);
/* The same for a transaction that was just started. */
void core_txn_guard(struct core_txn *txn, struct write_guard *guard);
/* As write_guard_review. */
void core_review_guards(struct core *core);

/* As cairn_submit_link. `guard` may be NULL. */
int core_link(struct core *core, const struct cairn_linking *linking, struct write_guard *guard,
              cairn_done done, void *arg, uint64_t now_us);

/* As cairn_submit_transaction and cairn_txn_outcome (`done` gets a result with that status). */
int core_transact(struct core *core, const struct cairn_transaction *transaction, cairn_done_transaction done, void *arg, uint64_t now_us,
                  struct core_txn **out);
/* The same, but the keys and values of large puts must stay valid until the transaction ends. */
int core_transact_borrowing(struct core *core, const struct cairn_transaction *transaction,
                            cairn_done_transaction done, void *arg, uint64_t now_us,
                            struct core_txn **out);
/* Forgets it without a callback; what was sent may take effect: `id` (CAIRN_TXN_ID_BYTES) names it. Only before the callback. */
void core_txn_abandon(struct core *core, struct core_txn *txn, char *id);
/* Returns the outcome if it is final and the transaction is only cleaning up; otherwise NULL. */
struct cairn_outcome *core_txn_peek_outcome(struct core_txn *txn);
/* A transaction that is sent while it is written, as cairn_load_open says. core_load_add takes one of write and check; CORE_LOAD_WAITS: it has not, `moved`
 * (from core_step) says when to try again; 1: core_step has something to send. After another error, and instead of the commit:
 * core_txn_abandon. */
enum { CORE_LOAD_WAITS = 2 }; /* no error: ERR_BUSY is what overloaded nodes answer */
int core_load_open(struct core *core, void (*moved)(void *arg), void *arg, uint64_t now_us, struct core_txn **out);
/* Makes an empty load keep its items and send them in one frame, which must hold them. It then takes
 * no ranges and no flush. */
void core_load_unstage(struct core_txn *txn);
/* The load leaves the attribute lists of deleted files alone, because its caller handles them. */
void core_load_keep_xattrs(struct core_txn *txn);
/* Gives the load a claim, which must be valid, in place of the handle's. */
void core_load_claim(struct core_txn *txn, const char *claim);
int core_load_add(struct core_txn *txn, const struct cairn_request *write, const struct cairn_check *check, uint64_t now_us);
/* Like core_load_add, for a put that removes the mode and owner unless it gives them. It must set
 * some attribute. */
int core_load_replace(struct core_txn *txn, const struct cairn_request *put, uint64_t now_us);
/* Like core_load_add, for the rename of a file whose writes were added. */
int core_load_move(struct core_txn *txn, const struct cairn_move *move);
/* Like core_load_add. After CORE_LOAD_WAITS, the next item added must be the same range. */
int core_load_range(struct core_txn *txn, const struct cairn_range *range, uint64_t now_us);
/* See cairn_load_flush. After CORE_LOAD_WAITS, call it again when `moved` has been called. */
int core_load_flush(struct core_txn *txn, uint64_t now_us);
int core_load_commit(struct core_txn *txn, uint32_t timeout_ms, cairn_done_transaction done, void *arg, uint64_t now_us);
int core_txn_outcome(struct core *core, const char *id, cairn_done done, void *arg, uint64_t now_us, uint64_t *request_id);

/* A snapshot; see cairn_snapshot_open. */
struct cairn_snapshot {
    struct cairn *cairn; /* the public face's */
    uint64_t id;         /* with is_past, the commit time */
    bool is_past;        /* see cairn_snapshot_at */
    bool is_tentative;   /* see cairn_snapshot_tentative */
};
/* done() gets a result whose meta.version is the id. */
int core_snapshot_open(struct core *core, uint32_t timeout_ms, cairn_done done, void *arg, uint64_t now_us, uint64_t *id);
/* Leaves with the next step; nobody hears what becomes of it. */
void core_snapshot_close(struct core *core, uint64_t snapshot, uint64_t now_us);

/* As cairn_snapshot_tentative, for a core that knows the topology. */
int core_tentative_open(struct core *core, struct cairn_snapshot *out);
/* As cairn_snapshot_validate. Returns 0 if `done` will be called with the verdict, ERR_ABORTED, or
 * CORE_VALIDATED if nothing was read. Only one validation of a snapshot may be pending. */
enum { CORE_VALIDATED = 1 };
int core_tentative_validate(struct core *core, uint64_t snapshot, void (*done)(void *arg, int status),
                            void *arg, uint64_t now_us);
/* As cairn_snapshot_seek_exact (snapshot/client_tentative.h). */
void core_tentative_seek_exact(struct core *core, uint64_t snapshot);
/* As cairn_snapshot_is_exact, but also says which instant the results show: the one at which the
 * snapshot was opened, or one during its only read. */
enum core_exactness { CORE_INEXACT, CORE_EXACT_AT_OPEN, CORE_EXACT_AT_READ };
enum core_exactness core_tentative_judge(struct core *core, uint64_t snapshot);
/* Ends a pending validation without its callback. */
void core_tentative_abandon(struct core *core, uint64_t snapshot);
/* The same, and frees the snapshot's state. */
void core_tentative_close(struct core *core, uint64_t snapshot);

/* As cairn_history_submit. `id`, which may be NULL, is for core_cancel and core_abandon. */
int core_history_submit(struct core *core, const struct cairn_history_request *request,
                        cairn_history_done done, void *arg, uint64_t now_us, uint64_t *id);

/* Asks one node for a verb without key (STATUS). `node`: its name in the topology or "H:P". The
 * answer is borrowed for the callback; frame is NULL when status is not 0. */
struct frame;
typedef void (*core_asked)(void *arg, int status, const struct frame *frame);
int core_ask(struct core *core, const char *node, uint16_t verb, core_asked done, void *arg,
             uint32_t timeout_ms, uint64_t now_us, uint64_t *id);
/* Like core_ask, for an answer that the node delays on purpose. Its link does not count as silent
 * meanwhile. */
int ask_patiently(struct core *core, const char *node, uint16_t verb, core_asked done, void *arg,
                  uint32_t timeout_ms);
/* A request for the primary of the control group. It must be safe to repeat. */
struct ask_control {
    uint16_t verb;
    struct span message;
    bool is_change; /* a timeout after it was sent is reported as ERR_UNKNOWN_OUTCOME */
    uint32_t timeout_ms;
    core_asked done;
    struct span state; /* `done` gets a copy of these bytes as its argument */
};
int ask_control(struct core *core, const struct ask_control *asked, uint64_t now_us, uint64_t *id);
/* Asks any node, with a packed message; other nodes may help it to answer. */
int core_ask_any(struct core *core, uint16_t verb, struct span message, core_asked done, void *arg,
                 uint64_t now_us, uint64_t *id);
/* The same for the node of this name; "" is any node. */
int core_ask_node(struct core *core, const char *node, uint16_t verb, struct span message,
                  core_asked done, void *arg, uint64_t now_us, uint64_t *id);
/* Tells one node what is to become of another, `subject` (VERB_NODE). */
int core_admin_request(struct core *core, const char *node, const char *subject, uint32_t change, core_asked done, void *arg,
               uint64_t now_us, uint64_t *id);
/* Calls back (status 0) once a topology is held, or with why not. */
int core_want_topology(struct core *core, core_asked done, void *arg, uint32_t timeout_ms,
                       uint64_t now_us, uint64_t *id);
/* The topology that is held now, NULL before the first. Borrowed until the next event. */
const struct topology *core_topology(const struct core *core);
/* As client_read_stale. */
void core_read_stale(struct core *core, bool is_on);
/* As file_access_show_stamps, file_access_has_stamps and file_access_new_stamp. */
void core_show_stamps(struct core *core);
bool core_has_stamps(const struct core *core);
uint32_t core_new_stamp(struct core *core);
/* As file_access_separate_links. */
void core_separate_links(struct core *core);
bool core_separates_links(const struct core *core);
/* As file_access_note_append. In a reference, the bytes must have been added to the tail. */
void core_note_append(struct core *core, uint64_t id, size_t appended);
/* As file_access_note_size and file_access_idle_us. */
void core_note_size(struct core *core, uint64_t id, uint64_t value_size);
uint64_t core_bulk_idle_us(const struct core *core, uint64_t now_us);
uint64_t core_value_bytes_max(const struct core *core);
/* Node believed to be the primary of the partition at this index of topology->partitions; 0:
 * unknown. */
uint64_t core_primary(const struct core *core, size_t partition);

/* As cairn_look. Until `done`, which a later core_step calls, core_lookup_forget ends it without that. */
struct core_lookup;
int core_lookup(struct core *core, struct span key, cairn_looked done, void *arg, uint64_t now_us, struct core_lookup **out);
void core_lookup_forget(struct core_lookup *look);

/* As cairn_may_write. */
bool core_may_write(struct core *core, struct span key, uint64_t now_us);
/* As in file_access.h. */
void core_note_lock_place(struct core *core, struct span place, uint64_t now_us);
void core_cache_access(struct core *core, struct span key, uint64_t now_us);

/* --- What scans, logs, diffs and watches share (cursor.h) */

struct cursor;
/* Calls back once, from a later core_step, with 0 when the cursor's try function can continue or
 * with the error that has ended it. Returns ERR_USAGE if a fetch is pending, or ERR_NO_MEMORY. */
int cursor_fetch(struct cursor *cursor, void (*done)(void *arg, int status), void *arg,
                 uint64_t now_us);
/* Ends the pending fetch, if there is one, without its callback. */
void cursor_cancel_fetch(struct cursor *cursor);
/* Like cursor_cancel_fetch, and ends the cursor with this error unless it has already failed. */
void cursor_fail(struct cursor *cursor, int status);

/* --- Scans; see cairn.h */

struct core_scan;
int core_scan_open(struct core *core, const struct cairn_scan_options *options, uint64_t now_us,
                   struct core_scan **out);
/* Makes a scan that was just opened list the directory of its prefix, as cairn_scan_directory does. */
void core_scan_fold(struct core_scan *scan, size_t prefix_size);
/* Makes a scan ask for pages of this size, in which entries lack the values that are larger. 0 means
 * no limit, and cannot follow another size. */
void core_scan_limit_pages(struct core_scan *scan, uint32_t bytes);
/* Returns the size of the scan's pages. One that is on its way counts like the one before it. */
size_t core_scan_held_bytes(const struct core_scan *scan);
/* Gives a scan that was just opened, reads values and has no limit, a packed program.
 * Returns 0, ERR_USAGE or ERR_NO_MEMORY. */
int core_scan_set_query(struct core_scan *scan, struct span packed, enum cairn_query_order order);
/* See client_scan_only. */
void core_scan_only(struct core_scan *scan, bool (*wants)(void *arg, size_t partition), void *arg);
/* Returns NULL for a scan without a query. See scan/scan_query.h. */
struct scan_query *core_scan_query(const struct core_scan *scan);
/* 1 and *entry, 0 at the end, ERR_BUSY when a page is missing, or why the scan failed. */
int core_scan_try(struct core_scan *scan, struct cairn_entry *entry);
/* After core_scan_try gave an entry: the next step has a page to ask for. */
bool core_scan_wants_page(const struct core_scan *scan);
struct cursor *core_scan_cursor(struct core_scan *scan);
uint64_t core_scan_staleness_ms(const struct core_scan *scan);
uint32_t core_scan_partitions(const struct core_scan *scan, uint32_t *all);
uint64_t core_scan_counted(const struct core_scan *scan);
uint64_t core_scan_counted_bytes(const struct core_scan *scan);
/* Like cursor_fail, and sets the last error. `detail` may be NULL. */
void core_scan_fail_with(struct core_scan *scan, int status, const char *detail);
void core_scan_close(struct core_scan *scan);

/* --- The log of changes, and differences; see cairn.h. Close them before the core.
 *
 * The try functions may submit requests, whose timeouts count from the core's clock. */

struct core_log;
int core_log_open(struct core *core, const struct cairn_log_options *options, uint64_t now_us,
                  struct core_log **out);
/* Like core_log_open, but reports internal records only under their own keys, and scans nothing. */
int core_log_open_raw(struct core *core, const struct cairn_log_options *options, uint64_t now_us,
                      struct core_log **out);
int core_log_try(struct core_log *log, struct cairn_log_entry *entry);
const char *core_log_label(const struct core_log *log);
const char *core_log_host(const struct core_log *log);
struct cursor *core_log_cursor(struct core_log *log);
/* The period that is in effect, once an entry or the end has been returned. */
uint64_t core_log_since(const struct core_log *log);
uint64_t core_log_until(const struct core_log *log);
void core_log_close(struct core_log *log);

struct core_diff;
int core_diff_open(struct core *core, const struct cairn_diff_options *options, uint64_t now_us,
                   struct core_diff **out);
int core_diff_try(struct core_diff *diff, struct cairn_diff_entry *entry);
struct cursor *core_diff_cursor(struct core_diff *diff);
void core_diff_close(struct core_diff *diff);

/* --- Watches; see cairn.h */

struct core_watch;
int core_watch_open(struct core *core, const struct cairn_watch_options *options, uint64_t now_us, struct core_watch **out);
/* Makes a watch of one key that was just opened begin with the change that has this version. */
void core_watch_begin_at(struct core_watch *watch, uint64_t version);
/* See client_watch_limit_pages. */
void core_watch_limit_pages(struct core_watch *watch, size_t bytes);
/* See client_watch_partitions. */
size_t core_watch_partitions(const struct core_watch *watch);
/* 1 and *change; ERR_BUSY: there is none now; or why the watch ended. */
int core_watch_try(struct core_watch *watch, struct cairn_change *change);
struct cursor *core_watch_cursor(struct core_watch *watch);
const char *core_watch_token(struct core_watch *watch);
/* The token that core_watch_token returned last, or the one that resumed the watch, or "". */
const char *core_watch_last_token(const struct core_watch *watch);
uint64_t core_watch_batch(const struct core_watch *watch);
int core_watch_has_reached(struct core_watch *watch, const char *token);
uint64_t core_watch_silence_ms(const struct core_watch *watch, uint64_t now_us);
void core_watch_close(struct core_watch *watch);

/* --- Locks; see cairn.h */

struct core_lock;
int core_lock_begin(struct core *core, const struct cairn_lock_options *options, cairn_lock_told told, void *arg, uint64_t now_us,
                    struct core_lock **out);
void core_lock_end(struct core_lock *lock, cairn_lock_told done, void *arg, uint64_t now_us);
/* Nobody is told of anything from now on. */
void core_lock_unhook(struct core_lock *lock);
uint64_t core_lock_fence(const struct core_lock *lock);
uint32_t core_lock_left_ms(const struct core_lock *lock, uint64_t now_us);

/* --- For people */

const char *core_last_error(const struct core *core);
/* What went wrong last on any link, or what the first one waits for; for people. */
const char *core_trouble(struct core *core);
void core_stats(const struct core *core, struct cairn_stats *out);

/* Splits "H:P[,H:P…]" and checks each piece (host not empty, port 1 to 65535); *list is one
 * allocation, freed with mem_free. */
int core_parse_endpoints(const char *text, char ***list, size_t *count, struct err *err);

#endif
