/* Identifies the principal (the sender) of a request. The credentials are `Authorization: Bearer
 * TOKEN`, or Basic authentication with the token as the password (browsers prompt for that), or the
 * connection's client certificate. A request with none of these runs as the user "anonymous".
 *
 * The gateway makes no access decisions. Each principal has handles that present the same token to
 * the cluster. For a certificate, they authenticate as the local node and act for the user that the
 * certificate names. The nodes check every frame (request/access.h). Only pages served from local
 * state need an explicit check: see principal_check.
 *
 * If the cluster has no users, only an empty token is refused. Other requests without usable
 * credentials share the anonymous principal.
 *
 * The exception to both is a token that replaces a client certificate (--http-tokens). Such a
 * request has no effect until the cluster has named the token's user, because the nodes of a
 * cluster without users would accept any token.
 *
 * serve.c calls principal_enter before a handler runs, and the exchange calls principal_leave when
 * it is reset or freed. Requests with the same credentials share a principal, which the gateway
 * owns and closes after 30 idle seconds without a connection. A principal that an exchange uses is
 * closed only at shutdown. Malformed credentials get status 401, and a new principal gets 503 while
 * 256 others are in use. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/author.h"
#include "base/base64.h"
#include "base/err.h"
#include "base/limits.h"
#include "client/on_behalf.h"
#include "door/door_private.h"
#include "door/http/http_text.h"
#include "door/node_report.h"

enum {
    S = 1000 * 1000,
    PRINCIPALS_MAX = 256,
    IDLE_US = 30 * S,
    CHECKED_US = 2 * S, /* how long a successful check of the credentials is cached */
    TOKEN_BYTES = 513,
    USER_BYTES = 65,
};

static const char anonymous[] = "anonymous";

struct credentials {
    char token[TOKEN_BYTES], user[USER_BYTES]; /* empty if not given */
    struct issuance issuance;                  /* as in struct door_principal */
};

/* --- Credentials */

static bool copy(struct span text, char *out, size_t room)
{
    bool fits = text.size < room && (!text.size || !memchr(text.data, 0, text.size));

    if (fits && text.size) {
        memcpy(out, text.data, text.size);
    }
    out[fits ? text.size : 0] = '\0';
    return fits;
}

/* Parses Basic credentials, which are "NAME:TOKEN" in base64. Returns false if malformed. */
static bool take_basic(struct span text, struct credentials *out)
{
    struct buf plain = { 0 };
    bool is_good = base64_decode(text, &plain);
    const uint8_t *colon = plain.size ? memchr(plain.data, ':', plain.size) : NULL;

    if (is_good && colon) {
        size_t size = (size_t)(colon - plain.data);
        is_good = copy(span_of(plain.data, size), out->user, sizeof out->user) &&
                  copy(span_of(colon + 1, plain.size - size - 1), out->token, sizeof out->token);
    }
    buf_fini(&plain);
    return is_good && colon && out->token[0];
}

static void take_certificate(const struct exchange *exchange, struct credentials *out)
{
    struct env_identity identity;
    bool is_known = env_conn_identity(exchange->door->env, exchange->raw, &identity);

    /* A node's certificate has administrator rights, as it does on the node's main port. */
    if (!is_known || !identity.is_node) {
        snprintf(out->user, sizeof out->user, "%s",
                 is_known && identity.name[0] ? identity.name : anonymous);
        out->issuance = is_known ? identity.issuance : out->issuance;
    }
}

/* Reads the request's credentials. Returns false if the Authorization header is malformed. */
static bool read_credentials(const struct exchange *exchange, struct credentials *out)
{
    struct span text = exchange_field(exchange, "authorization");
    const uint8_t *blank = text.size ? memchr(text.data, ' ', text.size) : NULL;

    *out = (struct credentials){ 0 };
    if (!text.data) {
        take_certificate(exchange, out);
        return true;
    }
    if (!blank) {
        return false;
    }
    struct span scheme = span_of(text.data, (size_t)(blank - text.data));
    struct span rest = http_text_trim(span_of(blank, text.size - (size_t)(blank - text.data)));
    if (http_text_equal(scheme, "basic")) {
        return take_basic(rest, out);
    }
    return http_text_equal(scheme, "bearer") && rest.size &&
           copy(rest, out->token, sizeof out->token);
}

/* Whether the header is there but has no token: it is empty, or "Bearer" or "Basic" alone. */
static bool names_empty_token(const struct exchange *exchange)
{
    struct span field = exchange_field(exchange, "authorization");
    struct span text = field.data ? http_text_trim(field) : field;

    return field.data &&
           (text.size == 0 || http_text_equal(text, "bearer") || http_text_equal(text, "basic"));
}

/* --- Principals */

int principal_open_handle(const struct door_principal *principal, struct cairn **out,
                          char *error_text)
{
    struct door *door = principal->door;
    struct cairn_options options = { .endpoints = door->config.endpoints,
                                     .program = "http",
                                     .timeout_ms = DOOR_REQUEST_MS,
                                     .beside = door->cairn };
    struct cairn_identity identity = { .token = principal->token, .user = principal->user };
    int status = cairn_open(&options, out, error_text);

    if (status) {
        return status;
    }
    if (door->config.on_handle) {
        door->config.on_handle(door->config.ctx, *out);
    }
    cairn_use_zone(*out, NULL); /* this host's zone is not the caller's */
    cairn_label(*out, NULL);    /* nor is this process's CAIRN_LABEL */
    if (principal->user && !principal->token) {
        on_behalf_of_certificate(*out, principal->issuance);
    }
    if (!door->cairn && door->config.tls) {
        status = cairn_use_tls(*out, door->config.tls, error_text);
    }
    status = status ? status : cairn_identify(*out, &identity, error_text);
    if (status) {
        cairn_close(*out);
    }
    return status;
}

static void principal_free(struct door_principal *principal)
{
    callers_forget_principal(principal);
    list_remove(&principal->link);
    free(principal->cluster.text);
    mem_free(principal->token);
    mem_free(principal->user);
    mem_free(principal);
}

static void principal_close(struct door_principal *principal)
{
    writers_close(principal);
    cairn_close(principal->cairn);
    principal_free(principal);
}

/* Creates a principal and opens its main handle. On failure, returns NULL and sets *status and
 * error_text. */
static struct door_principal *principal_new(struct door *door,
                                            const struct credentials *credentials, char *error_text,
                                            int *status)
{
    struct door_principal *principal = MEM_NEW(struct door_principal);

    principal->door = door;
    principal->token = credentials->token[0] ? mem_strdup(credentials->token) : NULL;
    principal->user = credentials->user[0] ? mem_strdup(credentials->user) : NULL;
    principal->issuance = credentials->issuance;
    list_init(&principal->waiting);
    list_init(&principal->callers);
    list_init(&principal->cluster.waiting);
    list_init(&principal->awaiting_mounts);
    *status = principal_open_handle(principal, &principal->cairn, error_text);
    if (*status) {
        principal_free(principal);
        return NULL;
    }
    return principal;
}

struct door_principal *principal_new_anonymous(struct door *door, struct err *err)
{
    struct credentials credentials = { 0 };

    strcpy(credentials.user, anonymous);
    return principal_new(door, &credentials, err->text, &err->code);
}

static bool is_same(const char *text, const char *credentials)
{
    return strcmp(text ? text : "", credentials) == 0;
}

static bool is_idle(const struct door_principal *principal)
{
    return !principal->exchanges && !principal->is_checking;
}

/* Closes the least recently used idle principal. Returns false if none is idle. */
static bool make_room(struct door *door)
{
    struct door_principal *oldest = NULL;
    LIST_FOR(at, &door->principals)
    {
        struct door_principal *principal = container_of(at, struct door_principal, link);
        if (is_idle(principal) && (!oldest || principal->used_us < oldest->used_us)) {
            oldest = principal;
        }
    }
    if (oldest) {
        principal_close(oldest);
        door->principal_count--;
    }
    return oldest != NULL;
}

static struct door_principal *find(struct door *door, const struct credentials *credentials)
{
    if (!credentials->token[0] && strcmp(credentials->user, anonymous) == 0) {
        return door->anonymous;
    }
    LIST_FOR(at, &door->principals)
    {
        struct door_principal *principal = container_of(at, struct door_principal, link);
        if (is_same(principal->token, credentials->token) &&
            is_same(principal->user, credentials->user) &&
            principal->issuance.time_us == credentials->issuance.time_us &&
            principal->issuance.is_exact == credentials->issuance.is_exact) {
            return principal;
        }
    }
    return NULL;
}

/* Reads the header Cairn-Label. Requests share handles, so the label goes with each write. It has no
 * host, because this node's is not the sender's. Returns false after responding with an error. */
static bool take_label(struct exchange *exchange)
{
    struct span given = exchange_field(exchange, "cairn-label");
    char label[AUTHOR_LABEL_BYTES_MAX + 1];

    if (given.size == 0) {
        return true;
    }
    if (!author_label_is_valid(given) || !copy(given, label, sizeof label)) {
        exchange_fail(exchange, ERR_USAGE, "Cairn-Label: " AUTHOR_LABEL_TEXT);
        return false;
    }
    char text[AUTHOR_TEXT_BYTES_MAX + 1] = "";
    author_add_labels(text, label, "");
    exchange->claim = mem_strdup(text);
    return true;
}

bool principal_enter(struct exchange *exchange)
{
    if (!take_label(exchange)) {
        return false;
    }
    if (names_empty_token(exchange)) {
        exchange_fail(exchange, ERR_UNAUTHENTICATED,
                      "the Authorization header has an empty token; send a token, or no header");
        return false;
    }
    struct door *door = exchange->door;
    struct door_principal *principal = door->anonymous;
    char text[256] = "";
    int status = 0;
    /* Pass on a token or a certificate even if no users are known: a node that has just started may
     * not know yet that the cluster has users. */
    bool has_users = node_report_has_users(door->config.report);
    struct credentials credentials;
    bool is_well_formed = read_credentials(exchange, &credentials);

    if (has_users ||
        (is_well_formed && (credentials.token[0] || strcmp(credentials.user, anonymous) != 0))) {
        if (!is_well_formed) {
            exchange_fail(exchange, ERR_UNAUTHENTICATED,
                          "malformed Authorization header: use Bearer TOKEN, or Basic with the "
                          "token as password");
            return false;
        }
        principal = find(door, &credentials);
        if (!principal && door->principal_count >= PRINCIPALS_MAX && !make_room(door)) {
            exchange_refuse(exchange, 503,
                            "this node is at its limit of %d users with requests in "
                            "progress; retry later",
                            PRINCIPALS_MAX);
            return false;
        }
        if (!principal && (principal = principal_new(door, &credentials, text, &status))) {
            list_append(&door->principals, &principal->link);
            door->principal_count++;
        }
    }
    principal = principal || has_users ? principal
                                       : door->anonymous; /* without users, ignore a bad token */
    if (!principal) {
        exchange_fail(exchange, status == ERR_USAGE ? ERR_UNAUTHENTICATED : status, text);
        return false;
    }
    principal->exchanges++;
    principal->buffered_bytes += exchange->buffered;
    principal->used_us = door->now_us;
    exchange->principal = principal;
    return true;
}

void principal_leave(struct exchange *exchange)
{
    if (exchange->principal) {
        exchange->principal->exchanges--;
        exchange->principal->buffered_bytes -= exchange->buffered;
        exchange->principal = NULL;
    }
}

void principals_tick(struct door *door)
{
    LIST_FOR_SAFE(at, &door->principals)
    {
        struct door_principal *principal = container_of(at, struct door_principal, link);
        if (is_idle(principal) && principal->caller_count == 0 &&
            door->now_us - principal->used_us > IDLE_US) {
            principal_close(principal);
            door->principal_count--;
        }
    }
}

void principals_close(struct door *door)
{
    LIST_FOR_SAFE(at, &door->principals)
    {
        principal_close(container_of(at, struct door_principal, link));
    }
    if (door->anonymous) {
        principal_close(door->anonymous);
    }
    door->anonymous = NULL;
    door->cairn = NULL;
    door->principal_count = 0;
}

/* --- Checking credentials in the gateway */

static bool is_refusal(int status)
{
    return status == ERR_UNAUTHENTICATED || status == ERR_DENIED;
}

/* Continues or ends a request whose check has ended with this status. */
static void conclude(struct exchange *exchange, int status)
{
    const struct exchange_handler *handler = exchange->handler;
    const struct door_principal *principal = exchange->principal;
    const char *detail = NULL;

    if (!status && exchange->is_token_only && !(principal->token && principal->name[0])) {
        status = ERR_UNAUTHENTICATED;
        detail = "the cluster has no users, so no token is valid; use a client certificate, or add "
                 "a user with: cairn user add";
    }
    if (status && handler->take) {
        struct exchange_refusal refusal = { err_info(status)->http_status, status, detail };
        handler->on_rejected(exchange, &refusal);
    } else if (status) {
        exchange_fail(exchange, status, detail);
    } else if (handler->take) {
        handler->take(exchange);
    } else if (exchange->carrier) {
        handler->run(exchange);
    } else {
        exchange_answer(exchange, 400); /* the client has left, and the handler was not told */
    }
}

static void checked(void *arg, int status)
{
    struct door_principal *principal = arg;
    struct list *link;

    principal->is_checking = false;
    if (!status || is_refusal(status)) {
        const char *name = cairn_user(principal->cairn, &principal->is_admin);
        snprintf(principal->name, sizeof principal->name, "%s", name);
    }
    if (status && !is_refusal(status) && principal->checked_us) {
        /* Reuse the last result: the cluster is unreachable, and the page may show why. */
        status = principal->status;
    }
    principal->status = status;
    principal->checked_us = status && !is_refusal(status) ? 0 : env_now_us(principal->door->env);
    while ((link = list_take_first(&principal->waiting))) {
        conclude(container_of(link, struct exchange, waiting), status);
    }
}

static bool is_recently_checked(const struct door_principal *principal)
{
    return principal->checked_us &&
           env_now_us(principal->door->env) - principal->checked_us < CHECKED_US;
}

static int begin_check(struct door_principal *principal)
{
    int status = principal->is_checking ? 0 : cairn_check(principal->cairn, checked, principal);

    principal->is_checking = status == 0;
    door_wake(principal->door);
    return status;
}

void principal_refresh(struct door_principal *principal)
{
    if (!is_recently_checked(principal)) {
        begin_check(principal); /* if it fails, the next request tries again */
    }
}

void principal_check(struct exchange *exchange)
{
    struct door *door = exchange->door;
    struct door_principal *principal = exchange->principal;
    bool is_fresh = !principal->status && is_recently_checked(principal);

    if (exchange->is_token_only ? is_fresh && principal->name[0]
                                : is_fresh || !node_report_has_users(door->config.report)) {
        conclude(exchange, 0);
        return;
    }
    int status = begin_check(principal);
    if (status) {
        conclude(exchange, status);
        return;
    }
    list_append(&principal->waiting, &exchange->waiting);
}
