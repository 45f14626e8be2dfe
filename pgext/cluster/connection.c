/* connection.c: one handle of the client library per server and credentials, for the life of the
 * backend.
 *
 * The library waits through wait_hook: on its descriptor and on the backend's latch, so that
 * interrupts are seen at once. Errors that arise there (a cancel, a statement timeout, a terminated
 * backend) must not jump across the library: they are caught, the library gives up its request and
 * returns, and connection_rethrow throws them. While `depth` is not 0 the library is on the stack;
 * if the process exits from there, cleaning up must leave the handle alone.
 *
 * A handle reconnects by itself. It is closed when its server is altered or dropped, and if the server
 * says so after each transaction; not while scans or unsent writes depend on it, but then at the
 * transaction's end. */
#include "pgext/cairn_fdw.h"
#include "pgext/cluster/connection.h"
#include "pgext/table/extension.h"
#include "pgext/table/option.h"
#include "pgext/row/dump_loss.h"
#include "pgext/row/segment.h"
#include "pgext/table/owned.h"

#include "client/snapshot/client_tentative.h"

#include "access/xact.h"
#include "common/hashfn.h"
#include "common/string.h"
#include "foreign/foreign.h"
#include "mb/pg_wchar.h"
#include "miscadmin.h"
#include "pgstat.h"
#include "storage/fd.h"
#include "storage/latch.h"
#include "storage/lock.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/hsearch.h"
#include "utils/memutils.h"
#include "utils/syscache.h"
#include "utils/timestamp.h"

/* What PostgreSQL is told that a handle holds, for it counts its own files against the process's limit:
 * what waits, a timer, and a socket for each node of a usual cluster. */
enum { HANDLE_DESCRIPTORS = 5 };

/* Which connection a role uses for a server. */
struct route {
    struct route_key {
        Oid server_id, user_id;
    } id;                          /* hash key, must be first */
    struct connection *connection; /* NULL if it could not be determined */
    uint64 transaction;            /* transactions_ended when the role last used it */
    uint64 mapping_changes;        /* the value of that counter when it was determined */
};

/* A backend's own state: PostgreSQL backends are processes of one thread. */
static struct connection *connections;
static HTAB *routes;
static uint64 transactions_ended;
static uint64 mapping_changes; /* counts the invalidations of user mappings */

static void close_idle(struct connection *connection);
static void connection_start(struct connection *connection);
static int wait_hook(void *arg, int fd, int timeout_ms);

bool connection_is_idle(const struct connection *connection)
{
    return connection->scans == 0 && connection->buffer == NULL && connection->snapshot == NULL &&
           connection->depth == 0;
}

static void close_idle(struct connection *connection)
{
    if (connection_is_idle(connection) &&
        (connection->is_stale || !connection->options.keep_connections)) {
        connection_close(connection);
    }
}

void connection_invalidate(int cache_id, uint32 hash_value)
{
    /* A new mapping can take precedence over any other, so all of them count as changed. */
    mapping_changes += cache_id == USERMAPPINGOID;
    for (struct connection *each = connections; each != NULL; each = each->next) {
        if (hash_value == 0 || cache_id == USERMAPPINGOID || each->server_hash == hash_value) {
            each->is_stale = true;
            each->is_admitted = false;
            close_idle(each);
        }
    }
}

static struct credentials credentials_of(Oid server_id, Oid user_id)
{
    struct server_options options = { 0 };

    user_options_get(server_id, user_id, &options);
    return (struct credentials){ .token = options.identity.token,
                                 .token_file = options.identity.token_file,
                                 .tls_cert = options.tls.cert,
                                 .tls_key = options.tls.key };
}

static bool is_same_option(const char *a, const char *b)
{
    return a == NULL || b == NULL ? a == b : strcmp(a, b) == 0;
}

static const char *keep_option(const char *value)
{
    return value != NULL ? MemoryContextStrdup(TopMemoryContext, value) : NULL;
}

static struct connection *find_or_add(Oid server_id, struct credentials wanted)
{
    struct connection **place = &connections, *connection;

    for (; *place != NULL; place = &(*place)->next) {
        const struct credentials *own = &(*place)->credentials;

        if ((*place)->server_id == server_id && is_same_option(own->token, wanted.token) &&
            is_same_option(own->token_file, wanted.token_file) &&
            is_same_option(own->tls_cert, wanted.tls_cert) &&
            is_same_option(own->tls_key, wanted.tls_key)) {
            return *place;
        }
    }
    connection = MemoryContextAllocZero(TopMemoryContext, sizeof *connection);
    connection->server_id = server_id;
    connection->credentials = (struct credentials){ .token = keep_option(wanted.token),
                                                    .token_file = keep_option(wanted.token_file),
                                                    .tls_cert = keep_option(wanted.tls_cert),
                                                    .tls_key = keep_option(wanted.tls_key) };
    *place = connection;
    return connection;
}

static struct connection *connection_of_role(Oid server_id, Oid user_id)
{
    struct route_key key = { .server_id = server_id, .user_id = user_id };
    uint64 changes = mapping_changes; /* reading the catalog can advance it */
    struct route *route;
    bool is_found;

    if (routes == NULL) {
        HASHCTL control = { .keysize = sizeof key, .entrysize = sizeof(struct route) };

        routes = hash_create("cairn_fdw routes", 8, &control, HASH_ELEM | HASH_BLOBS);
    }
    route = hash_search(routes, &key, HASH_ENTER, &is_found);
    if (!is_found) {
        route->connection = NULL;
    }
    /* Only a role that has taken part in this transaction keeps outdated credentials. Another one
     * must not, merely because some other role is using them. */
    if (route->connection == NULL ||
        (route->mapping_changes != changes &&
         (route->transaction != transactions_ended || connection_is_idle(route->connection)))) {
        route->connection = find_or_add(server_id, credentials_of(server_id, user_id));
        route->mapping_changes = changes;
    }
    route->transaction = transactions_ended;
    return route->connection;
}

struct connection *connection_get_unjoined(Oid server_id, Oid user_id)
{
    struct connection *connection = connection_of_role(server_id, user_id);

    if (!connection->is_admitted && !dump_is_running()) {
        extension_check_version();
    }
    connection->user_id = user_id;
    if (connection->is_stale) {
        close_idle(connection);
    }
    if (connection->handle == NULL) {
        connection_start(connection);
    }
    return connection;
}

char *connection_cluster_id(struct connection *connection)
{
    char id[CAIRN_GENERATION_CLUSTER_BYTES];

    connection_await_topology(connection, connection->options.timeout_ms);
    cairn_generation_cluster(connection->handle, id);
    CHECK(id[0] != '\0');
    return pstrdup(id);
}

/* A copy of a database is refused without a request. */
static void admit(struct connection *connection)
{
    Oid server_id = connection->server_id;

    connection->scans++; /* reading the catalog can run connection_invalidate */
    PG_TRY();
    {
        if (owned_directory(server_id) != NULL &&
            !(owned_has_joined(server_id, "") &&
              owned_has_joined(server_id, connection_cluster_id(connection)))) {
            extension_check_version(); /* for pg_dump: the update may record the membership */
            owned_refuse_unjoined(server_id);
        }
        connection->is_admitted = true;
    }
    PG_FINALLY();
    {
        connection->scans--;
    }
    PG_END_TRY();
}

struct connection *connection_get(Oid server_id, Oid user_id)
{
    struct connection *connection = connection_get_unjoined(server_id, user_id);

    if (!connection->is_admitted) {
        admit(connection);
    }
    return connection;
}

static void release_descriptors(int count)
{
    while (count-- > 0) {
        ReleaseExternalFD();
    }
}

static void acquire_descriptors(const char *server_name)
{
    for (int i = 0; i < HANDLE_DESCRIPTORS; i++) {
        if (!AcquireExternalFD()) {
            release_descriptors(i);
            ereport(ERROR,
                    (errcode(ERRCODE_INSUFFICIENT_RESOURCES),
                     errmsg("server \"%s\": too many open files in this session", server_name),
                     errhint("Raise max_files_per_process and the system's limit of open files, or "
                             "use fewer servers in one session.")));
        }
    }
}

void connection_close(struct connection *connection)
{
    if (connection->waits != NULL) {
        FreeWaitEventSet(connection->waits);
        connection->waits = NULL;
    }
    if (connection->handle != NULL) {
        cairn_close(connection->handle);
        connection->handle = NULL;
        release_descriptors(HANDLE_DESCRIPTORS);
    }
}

static void use_credentials(const struct credentials *credentials, struct server_options *options)
{
    options->identity.token = credentials->token;
    options->identity.token_file = credentials->token_file;
    if (credentials->tls_cert != NULL) {
        options->tls.cert = credentials->tls_cert;
    }
    if (credentials->tls_key != NULL) {
        options->tls.key = credentials->tls_key;
    }
}

static void connection_start(struct connection *connection)
{
    ForeignServer *server = GetForeignServer(connection->server_id);
    struct cairn_options options = { .program = "cairn_fdw",
                                     .wait = wait_hook,
                                     .wait_ctx = connection };
    char problem[256] = "";
    int status;

    server_options_get(server->serverid, &connection->options);
    use_credentials(&connection->credentials, &connection->options);
    options.endpoints = connection->options.endpoints;
    options.timeout_ms = connection->options.timeout_ms;
    if (connection->pending_context == NULL) {
        connection->pending_context = AllocSetContextCreate(
            TopMemoryContext, "cairn_fdw pending error", ALLOCSET_SMALL_SIZES);
    }
    if (connection->server_name != NULL) {
        pfree(connection->server_name);
    }
    connection->server_name = MemoryContextStrdup(TopMemoryContext, server->servername);
    connection->server_hash =
        GetSysCacheHashValue1(FOREIGNSERVEROID, ObjectIdGetDatum(server->serverid));
    connection->endpoints_hash = hash_bytes_extended((const unsigned char *)options.endpoints,
                                                     (int)strlen(options.endpoints), 0);
    connection->is_stale = false;
    connection->is_admitted = false;
    connection->claimed_id = InvalidOid;
    acquire_descriptors(server->servername);
    status = cairn_open(&options, &connection->handle, problem);
    if (status == 0) {
        cairn_check_lease_reads(connection->handle); /* I1 and I2 of scan/row_lock.c */
    }
    if (status == 0 && connection->options.tls.ca != NULL) {
        status = cairn_use_tls(connection->handle, &connection->options.tls, problem);
        if (status < 0) {
            cairn_close(connection->handle);
        }
    }
    if (status == 0) {
        status = cairn_identify(connection->handle, &connection->options.identity, problem);
        if (status < 0) {
            cairn_close(connection->handle);
        }
    }
    if (status < 0) {
        connection->handle = NULL;
        release_descriptors(HANDLE_DESCRIPTORS);
        ereport(ERROR, (errcode(connection_sqlstate(status)),
                        errmsg("server \"%s\": %s", server->servername, cairn_error(status)->text),
                        problem[0] ? errdetail("%s", problem) : 0));
    }
    connection->options.owns = NULL;
    connection->options.tls = (struct cairn_tls){ 0 };
    connection->options.identity = (struct cairn_identity){ 0 };
    connection->options.endpoints = NULL; /* in a shorter-lived context; the library has its copy */
}

void connection_each(void (*visit)(struct connection *connection, void *arg), void *arg)
{
    for (struct connection *each = connections; each != NULL; each = each->next) {
        visit(each, arg);
    }
}

bool connection_shares_cluster(const struct connection *a, const struct connection *b)
{
    return a->endpoints_hash == b->endpoints_hash || cairn_same_cluster(a->handle, b->handle);
}

static void end_one(struct connection *connection, void *arg)
{
    CHECK(connection->buffer == NULL);
    connection->claimed_id = InvalidOid; /* the role may be renamed */
    connection->reads = NULL; /* they are freed with the transaction's memory */
    if (connection->snapshot != NULL) {
        connection_snapshot_close(connection, connection->snapshot);
        connection->snapshot = NULL;
    }
    close_idle(connection);
}

void connection_transaction_end(void)
{
    transactions_ended++;
    connection_each(end_one, NULL);
}

static void allow_close(void *arg)
{
    ((struct connection *)arg)->scans--;
}

/* Returns a callback that is registered with the current memory context. */
static MemoryContextCallback *on_reset(MemoryContextCallbackFunction function, void *arg)
{
    MemoryContextCallback *callback = palloc(sizeof *callback);

    *callback = (MemoryContextCallback){ .func = function, .arg = arg };
    MemoryContextRegisterResetCallback(CurrentMemoryContext, callback);
    return callback;
}

void connection_keep_open(struct connection *connection)
{
    on_reset(allow_close, connection);
    connection->scans++;
}

static char *label_setting;

/* The setting has no check hook, for the reason that cluster/as_of.c gives. */
void connection_init(void)
{
    DefineCustomStringVariable("cairn.label", "Labels this session's writes in Cairn's history.",
                               "The author label:NAME selects them for a log or an undo.",
                               &label_setting, "", PGC_USERSET, 0, NULL, NULL, NULL);
}

/* The role is that of SET ROLE, not the owner of a view or a SECURITY DEFINER function. A name that
 * is not UTF-8, or not allowed in a claim, is replaced by the role's number. */
void connection_claim(struct connection *connection)
{
    Oid role_id = GetOuterUserId();
    const char *name;
    char claim[2 * CAIRN_CLAIM_BYTES_MAX] = "";

    if (cairn_label(connection->handle, label_setting) != 0) {
        ereport(ERROR,
                (errcode(ERRCODE_INVALID_PARAMETER_VALUE),
                 errmsg("invalid value for parameter \"cairn.label\": \"%s\"", label_setting),
                 errhint("A label has 1 to %d letters, digits and characters of \"._-/\", and "
                         "begins with a letter or digit.",
                         CAIRN_LABEL_BYTES_MAX)));
    }
    if (connection->claimed_id == role_id) {
        return;
    }
    name = GetUserNameFromId(role_id, true);
    if (name != NULL && (GetDatabaseEncoding() == PG_UTF8 || pg_is_ascii(name))) {
        snprintf(claim, sizeof claim, "role:%s", name);
    }
    if (claim[0] == '\0' || cairn_claim(connection->handle, claim) != 0) {
        snprintf(claim, sizeof claim, "role:%u", role_id);
        cairn_claim(connection->handle, claim);
    }
    connection->claimed_id = role_id;
}

/* --- Waiting */

static void wait_once(struct connection *connection, int fd, int timeout_ms)
{
    uint32 kind = connection->is_row_awaited ? PG_WAIT_LOCK | LOCKTAG_TUPLE : PG_WAIT_EXTENSION;
    WaitEvent event;

    if (connection->waits == NULL) {
        connection->waits = compat_wait_set_new(3);
        AddWaitEventToSet(connection->waits, WL_LATCH_SET, PGINVALID_SOCKET, MyLatch, NULL);
        AddWaitEventToSet(connection->waits, WL_EXIT_ON_PM_DEATH, PGINVALID_SOCKET, NULL, NULL);
        AddWaitEventToSet(connection->waits, WL_SOCKET_READABLE, fd, NULL, NULL);
    }
    if (WaitEventSetWait(connection->waits, timeout_ms, &event, 1, kind) == 1 &&
        event.events == WL_LATCH_SET) {
        ResetLatch(MyLatch);
    }
    CHECK_FOR_INTERRUPTS();
}

static int wait_hook(void *arg, int fd, int timeout_ms)
{
    struct connection *connection = arg;
    MemoryContext context = CurrentMemoryContext;
    volatile int status = 0;

    if (connection->wait_until != 0) {
        long left_ms =
            TimestampDifferenceMilliseconds(GetCurrentTimestamp(), connection->wait_until);

        if (left_ms <= 0) {
            return CAIRN_TIMEOUT;
        }
        timeout_ms = timeout_ms < 0 ? (int)left_ms : Min(timeout_ms, (int)left_ms);
    }
    PG_TRY();
    {
        wait_once(connection, fd, timeout_ms);
    }
    PG_CATCH();
    {
        MemoryContextSwitchTo(connection->pending_context);
        connection->pending = CopyErrorData();
        FlushErrorState();
        status = CAIRN_CANCELLED;
    }
    PG_END_TRY();
    MemoryContextSwitchTo(context);
    return status;
}

void connection_rethrow(struct connection *connection, const char *detail)
{
    ErrorData *pending = connection->pending;

    if (pending == NULL) {
        return;
    }
    connection->pending = NULL;
    if (detail != NULL) {
        pending->detail = MemoryContextStrdup(connection->pending_context, detail);
    }
    /* Throwing copies it; the originals are freed at the next error, there is at most one. */
    ReThrowError(pending);
}

int connection_sqlstate(int status)
{
    bool is_retried = status == CAIRN_SNAPSHOT_LOST && IsolationUsesXactSnapshot();
    const char *state = is_retried ? "40001" : cairn_error(status)->sqlstate;

    return MAKE_SQLSTATE(state[0], state[1], state[2], state[3], state[4]);
}

/* The library's message often begins with the error's general text, which is our errmsg. */
static char *last_reason(struct connection *connection, const char *general)
{
    const char *last = cairn_last_error(connection->handle);
    size_t size = strlen(general);
    bool repeats = strncmp(last, general, size) == 0 && strncmp(last + size, ": ", 2) == 0;

    return pstrdup(repeats ? last + size + 2 : last);
}

void connection_raise(struct connection *connection, int status, const char *detail)
{
    const struct cairn_error_info *info = cairn_error(status);
    char *last = last_reason(connection, info->text);
    bool is_unreachable =
        status == CAIRN_CONNECT || status == CAIRN_UNAVAILABLE || status == CAIRN_TIMEOUT;

    connection_rethrow(connection, detail);
    ereport(ERROR, (errcode(connection_sqlstate(status)),
                    errmsg("server \"%s\": %s", connection->server_name, info->text),
                    detail != NULL ? errdetail("%s", detail)
                    : last[0]      ? errdetail("%s (%s)", last, info->name)
                                   : errdetail("%s", info->name),
                    is_unreachable ? errhint("Check that the cluster is running and that the "
                                             "server option \"endpoints\" lists its nodes.")
                                   : 0));
}

/* --- Calls */

/* Interrupts wait for the library's first wait, which tells them from errors of its own. */
static void library_enter_quiet(struct connection *connection)
{
    if (connection->pending == NULL) {
        MemoryContextReset(connection->pending_context);
    }
    connection->depth++;
    connection->round_trips++;
}

static void library_enter(struct connection *connection)
{
    CHECK_FOR_INTERRUPTS();
    library_enter_quiet(connection);
}

static void library_leave(struct connection *connection)
{
    connection->depth--;
}

static bool is_answer(int status)
{
    return status >= 0 || status == CAIRN_NOT_FOUND || status == CAIRN_EXISTS ||
           status == CAIRN_CONDITION_FAILED;
}

/* A node's refusal of a single key does not name the key. */
static void raise_if_denied(struct connection *connection, int status,
                            const struct cairn_request *request)
{
    if (status == CAIRN_DENIED) {
        connection_raise(connection, status,
                         psprintf("%s: %s (ERR_DENIED)", cairn_last_error(connection->handle),
                                  key_quote(request->key, (int)request->key_size)));
    }
}

int connection_call(struct connection *connection, struct cairn_request *request,
                    struct cairn_result *result)
{
    int status;

    library_enter(connection);
    status = cairn_call(connection->handle, request, result);
    library_leave(connection);
    raise_if_denied(connection, status, request);
    if (!is_answer(status)) {
        connection_raise(connection, status, NULL);
    }
    return status;
}

int connection_call_many(struct connection *connection, struct cairn_request *requests,
                         size_t count, struct cairn_result *results, bool quiet)
{
    int status;

    library_enter(connection);
    status = cairn_call_many(connection->handle, requests, count, results);
    library_leave(connection);
    for (size_t i = 0; !quiet && status == CAIRN_DENIED && i < count; i++) {
        raise_if_denied(connection, results[i].status, &requests[i]);
    }
    if (!quiet && !is_answer(status)) {
        connection_raise(connection, status, NULL);
    }
    return status;
}

int connection_transact(struct connection *connection, const struct cairn_transaction *transaction,
                        const struct range_conditions *ranges, struct cairn_outcome *outcome)
{
    int status;

    library_enter(connection);
    status = cairn_transact_ranges(connection->handle, transaction,
                                   (const struct cairn_range *const *)ranges->items, ranges->count,
                                   outcome);
    library_leave(connection);
    return status;
}

int connection_txn_outcome(struct connection *connection, const char *id, TimestampTz until)
{
    int status;

    library_enter_quiet(connection);
    connection->wait_until = until;
    status = cairn_txn_outcome(connection->handle, id);
    connection->wait_until = 0;
    library_leave(connection);
    return status;
}

/* Asks nothing by itself: what is sent is waited for at the commit. */
int connection_load_open(struct connection *connection, struct cairn_load **out)
{
    return cairn_load_open(connection->handle, out);
}

int connection_load_add(struct connection *connection, struct cairn_load *load,
                        const struct cairn_request *write, const struct cairn_check *check)
{
    int status;

    library_enter(connection);
    status = write != NULL ? cairn_load_write(load, write) : cairn_load_check(load, check);
    library_leave(connection);
    connection->round_trips--;
    return status;
}

int connection_load_range(struct connection *connection, struct cairn_load *load,
                          const struct cairn_range *range)
{
    int status;

    library_enter(connection);
    status = cairn_load_range(load, range);
    library_leave(connection);
    connection->round_trips--;
    return status;
}

int connection_load_flush(struct connection *connection, struct cairn_load *load)
{
    int status;

    library_enter(connection);
    status = cairn_load_flush(load);
    library_leave(connection);
    return status;
}

int connection_load_commit(struct connection *connection, struct cairn_load *load, int timeout_ms,
                           struct cairn_outcome *outcome)
{
    int status;

    library_enter(connection);
    status = cairn_load_commit(load, timeout_ms, outcome);
    library_leave(connection);
    return status;
}

void connection_load_abandon(struct connection *connection, struct cairn_load *load)
{
    if (connection->depth == 0) {
        cairn_load_abandon(load);
    }
}

void connection_await_topology(struct connection *connection, int timeout_ms)
{
    int status;

    library_enter(connection);
    status = cairn_row_locks_probe(connection->handle, timeout_ms);
    library_leave(connection);
    connection->round_trips--;
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
}

int connection_generation_read(struct connection *connection, const struct cairn_request *get,
                               struct cairn_result *result, struct cairn_generation *out)
{
    int status;

    library_enter(connection);
    status = cairn_generation_read(connection->handle, get, result, out);
    library_leave(connection);
    return status;
}

int connection_generation_end(struct connection *connection, struct cairn_generation_lookup *lookup,
                              const char *key, struct cairn_generation *out)
{
    int status;

    library_enter(connection);
    if (lookup->cairn == NULL) {
        cairn_generation_begin(connection->handle, key, lookup);
    } else {
        connection->round_trips--; /* it has travelled with another request */
    }
    status = cairn_generation_end(lookup, out);
    library_leave(connection);
    connection_rethrow(connection, NULL);
    return status;
}

void connection_generation_create(struct connection *connection, const char *key,
                                  const char *prefix, uint32 hash)
{
    library_enter(connection);
    (void)cairn_generation_create(connection->handle, key, prefix, hash);
    library_leave(connection);
    connection_rethrow(connection, NULL);
}

int connection_generation_raise(struct connection *connection, const char *key, const char *prefix,
                                uint32 hash)
{
    int status;

    library_enter(connection);
    status = cairn_generation_raise(connection->handle, key, prefix, hash);
    library_leave(connection);
    return status;
}

int connection_row_call_wait(struct connection *connection, struct cairn_row_call *call,
                             struct cairn_row_answer *answer)
{
    int status;

    library_enter(connection);
    status = cairn_row_call_wait(connection->handle, call, answer);
    library_leave(connection);
    connection->round_trips--;
    connection_rethrow(connection, NULL);
    return status;
}

void connection_row_vouch(struct connection *connection, uint64 owner)
{
    library_enter(connection);
    cairn_row_vouch(connection->handle, owner); /* it fails only with a pending error */
    library_leave(connection);
    connection->round_trips--;
    connection_rethrow(connection, NULL);
}

int connection_range_read(struct connection *connection, const struct cairn_scan_options *options,
                          struct cairn_range **out)
{
    int status;

    library_enter(connection);
    status = cairn_range_read(connection->handle, options, out);
    library_leave(connection);
    return status;
}

struct cairn_snapshot *connection_snapshot_open(struct connection *connection)
{
    struct cairn_snapshot *snapshot = NULL;
    int status;

    library_enter(connection);
    status = cairn_snapshot_open(connection->handle, (uint32_t)connection->options.timeout_ms,
                                 &snapshot);
    library_leave(connection);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return snapshot;
}

struct cairn_snapshot *connection_tentative_open(struct connection *connection)
{
    struct cairn_snapshot *tentative = NULL;
    int status;

    library_enter(connection);
    status = cairn_snapshot_tentative(connection->handle, &tentative);
    library_leave(connection);
    connection->round_trips--; /* it sends no request */
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return tentative;
}

bool connection_validate(struct connection *connection, struct cairn_snapshot *tentative)
{
    int status;

    library_enter(connection);
    status = cairn_snapshot_validate(tentative);
    library_leave(connection);
    connection_rethrow(connection, NULL);
    return status == 0;
}

void connection_snapshot_close(struct connection *connection, struct cairn_snapshot *snapshot)
{
    if (connection->depth == 0) {
        cairn_snapshot_close(snapshot);
        cairn_step(
            connection->handle); /* the nodes hear of it now: this session may rest for long */
    }
}

char *connection_status(struct connection *connection)
{
    char *json = NULL, *copy;
    int status;

    library_enter(connection);
    status = cairn_status_json(connection->handle, NULL, &json);
    library_leave(connection);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    copy = MemoryContextAllocExtended(CurrentMemoryContext, strlen(json) + 1,
                                      MCXT_ALLOC_NO_OOM | MCXT_ALLOC_HUGE);
    if (copy != NULL) {
        strcpy(copy, json);
    }
    free(json);
    if (copy == NULL) {
        ereport(ERROR, (errcode(ERRCODE_OUT_OF_MEMORY), errmsg("out of memory")));
    }
    return copy;
}

struct cairn_scan *connection_scan_open(struct connection *connection,
                                        const struct cairn_scan_options *options)
{
    return connection_scan_query(connection, options, NULL);
}

struct cairn_scan *connection_scan_query(struct connection *connection,
                                         const struct cairn_scan_options *options,
                                         const struct cairn_query *query)
{
    struct cairn_scan *scan = NULL;
    int status;

    library_enter(connection);
    status = query != NULL ? cairn_scan_query(connection->handle, options, query, &scan)
                           : cairn_scan_open(connection->handle, options, &scan);
    library_leave(connection);
    connection->round_trips--; /* opening asks nothing */
    if (status < 0) {
        connection_raise(connection, status, NULL);
    }
    return scan;
}

int connection_scan_next_quiet(struct connection *connection, struct cairn_scan *scan,
                               struct cairn_entry *entry)
{
    int status = cairn_scan_try(scan, entry);

    if (status == CAIRN_BUSY) {
        library_enter(connection);
        status = cairn_scan_next(scan, entry);
        library_leave(connection);
    }
    return status;
}

int connection_scan_next(struct connection *connection, struct cairn_scan *scan,
                         struct cairn_entry *entry)
{
    int status = connection_scan_next_quiet(connection, scan, entry);

    if (status < 0) {
        connection_raise(connection, status, NULL);
    }
    return status;
}

void connection_scan_close(struct connection *connection, struct cairn_scan *scan)
{
    if (connection->depth == 0) {
        cairn_scan_close(scan);
    }
}

struct cairn_content *connection_content_open(struct connection *connection,
                                              const struct cairn_result *from)
{
    struct cairn_content *content = NULL;
    int status = cairn_content_open(connection->handle, NULL, 0, from, &content);

    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
    return content;
}

/* The step sends the requests that read ahead, and receives their chunks while the caller works. So
 * only a read that has to wait counts as a round trip. */
int connection_content_read(struct connection *connection, struct cairn_content *content,
                            uint64 offset, char *out, int size)
{
    int64 got;

    library_enter(connection);
    got = cairn_content_try_read(content, offset, out, size);
    if (got >= 0) {
        connection->round_trips--;
    }
    if (got == CAIRN_BUSY || (got > 0 && got < size)) {
        int64 first = Max(got, 0);

        got = cairn_content_read(content, offset + first, out + first, size - first);
        got += got >= 0 ? first : 0;
    }
    if (got > 0) {
        cairn_step(connection->handle);
    }
    library_leave(connection);
    if (got < 0) {
        connection_raise(connection, (int)got, NULL);
    }
    return (int)got;
}

void connection_content_close(struct connection *connection, struct cairn_content *content)
{
    if (connection->depth == 0) {
        cairn_content_close(content);
    }
}

int connection_watch_next(struct connection *connection, struct cairn_watch *watch,
                          struct cairn_change *change, int timeout_ms)
{
    int status;

    library_enter(connection);
    status = cairn_watch_next(watch, change, timeout_ms);
    library_leave(connection);
    return status;
}

void connection_watch_close(struct connection *connection, struct cairn_watch *watch)
{
    if (connection->depth == 0) {
        cairn_watch_close(watch);
    }
}

int connection_history(struct connection *connection, const struct cairn_history_request *request,
                       const struct cairn_history_report **out)
{
    MemoryContextCallback *callback = on_reset(free, NULL);
    struct cairn_history_report *report = NULL;
    int status;

    library_enter(connection);
    status = cairn_history_call(connection->handle, request, &report);
    library_leave(connection);
    *out = callback->arg = report;
    return status;
}

int connection_edit_rule(struct connection *connection, struct cairn_rule_edit *edit)
{
    struct cairn_history_report *report = NULL;
    int status;

    library_enter(connection);
    status = cairn_rule_edit_call(connection->handle, edit, &report);
    cairn_rule_edit_fini(edit);
    free(report);
    library_leave(connection);
    return status;
}

static TimestampTz deadline_after(int timeout_ms)
{
    return timeout_ms > 0 ? TimestampTzPlusMilliseconds(GetCurrentTimestamp(), timeout_ms) : 0;
}

int connection_index_list(struct connection *connection, const struct cairn_index_listing *listing,
                          int timeout_ms, struct cairn_index_list **out)
{
    int status;

    library_enter(connection);
    connection->wait_until = timeout_ms > 0 ? deadline_after(timeout_ms) : 0;
    status = cairn_index_list_some(connection->handle, listing, out);
    connection->wait_until = 0;
    library_leave(connection);
    return status;
}

int connection_index_create(struct connection *connection, const struct cairn_index *index,
                            const struct cairn_index_extra *extra, uint64_t *id)
{
    int status;

    library_enter(connection);
    status = cairn_index_create_extra(connection->handle, index, extra, id);
    library_leave(connection);
    return status;
}

static void call_on_index(struct connection *connection, int (*call)(struct cairn *, uint64_t),
                          uint64 id)
{
    int status;

    library_enter(connection);
    status = call(connection->handle, id);
    library_leave(connection);
    if (status != 0) {
        connection_raise(connection, status, NULL);
    }
}

void connection_index_enforce(struct connection *connection, uint64 id)
{
    call_on_index(connection, cairn_index_enforce, id);
}

void connection_index_validate(struct connection *connection, uint64 id)
{
    call_on_index(connection, cairn_index_validate, id);
}

void connection_index_invalidate(struct connection *connection, uint64 id)
{
    int status;

    library_enter(connection);
    status = cairn_index_invalidate(connection->handle, id);
    library_leave(connection);
    if (status != 0) {
        ereport(WARNING, (errmsg("could not mark the index as not valid (%s)",
                                 cairn_error(status)->name)));
    }
}

int connection_index_edit(struct connection *connection, const struct cairn_index_edit *edits,
                          size_t count)
{
    int status;

    library_enter(connection);
    status = cairn_index_edit(connection->handle, edits, count);
    library_leave(connection);
    return status;
}

int connection_index_discard(struct connection *connection, uint64 id, int timeout_ms)
{
    int status;

    library_enter(connection);
    connection->wait_until = deadline_after(timeout_ms);
    status = cairn_index_discard(connection->handle, id);
    connection->wait_until = 0;
    library_leave(connection);
    return status;
}

int connection_index_sweep(struct connection *connection, const struct cairn_index *index,
                           int timeout_ms)
{
    int status;

    library_enter(connection);
    connection->wait_until = deadline_after(timeout_ms);
    status = cairn_index_sweep(connection->handle, index);
    connection->wait_until = 0;
    library_leave(connection);
    return status;
}

void connection_check_selection(struct connection *connection,
                                const struct cairn_selection *selection)
{
    char warning[CAIRN_WARNING_BYTES];
    bool has_warning;

    library_enter(connection);
    has_warning = cairn_selection_warning(connection->handle, selection, warning);
    library_leave(connection);
    connection_rethrow(connection, NULL);
    if (has_warning) {
        ereport(WARNING, (errmsg("%s", warning)));
    }
}

int connection_undo(struct connection *connection, const struct cairn_undo_options *options,
                    const struct cairn_undo_report **out)
{
    MemoryContextCallback *callback = on_reset(free, NULL);
    struct cairn_undo_report *report = NULL;
    int status;

    library_enter(connection);
    status = cairn_undo(connection->handle, options, &report);
    library_leave(connection);
    *out = callback->arg = report;
    return status;
}

bool connection_log_next(struct connection *connection, struct cairn_log *log,
                         struct cairn_log_entry *entry)
{
    int status = cairn_log_try(log, entry);

    if (status == CAIRN_BUSY) {
        library_enter(connection);
        status = cairn_log_next(log, entry);
        library_leave(connection);
    }
    if (status < 0) {
        connection_raise(connection, status, NULL);
    }
    return status == 1;
}

bool connection_diff_next(struct connection *connection, struct cairn_diff *diff,
                          struct cairn_diff_entry *entry)
{
    int status = cairn_diff_try(diff, entry);

    if (status == CAIRN_BUSY) {
        library_enter(connection);
        status = cairn_diff_next(diff, entry);
        library_leave(connection);
    }
    if (status < 0) {
        connection_raise(connection, status, NULL);
    }
    return status == 1;
}
