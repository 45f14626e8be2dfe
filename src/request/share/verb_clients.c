/* The verb clients: lists the clients of this node, or closes one. An administrator sees all of
 * them, and any other user only its own.
 *
 * A client's id is the node's name, a colon and a number, with an h before the number for a client
 * of the HTTP gateway. Read snapshots are known only to their coordinator, and outlive the
 * connection that opened them. They are therefore entries of their own, which name a client of any
 * node; `cairn clients` adds them to that client's line. */
#include <inttypes.h>
#include <stdio.h>

#include "request/audit.h"
#include "request/request_private.h"
#include "request/share/verb_top.h"
#include "wire/secret.h"

enum { LIST_BYTES_MAX = LIMIT_VALUE_BYTES };

typedef Cairn__V1__ClientEntry Entry;

struct listing {
    struct request *request;
    const char *only_user; /* NULL: all users */
    struct buf packed;     /* a ClientList */
    bool is_cut, lacks_memory;
};

void request_client_id(const struct request *request, char out[REQUEST_CLIENT_ID_BYTES])
{
    const struct request_client *client = request->origin ? request->origin->client : NULL;
    out[0] = '\0';
    if (client) {
        snprintf(out, REQUEST_CLIENT_ID_BYTES, "%s:%" PRIu64, request->host->name, client->number);
    }
}

int requests_add_client(struct requests *requests, struct request_origin *origin,
                        struct request_client *client, struct err *err)
{
    requests_remove_client(requests, origin); /* it may repeat its hello */
    struct account *account = accounts_identify(requests, origin);
    account_release(account, SHARE_CONNECTIONS);
    int status = accounts_judge(requests, account, SHARE_CONNECTIONS, requests->client_count, err);
    account_take(account, SHARE_CONNECTIONS);
    if (status != 0) {
        if (account) {
            account->load.counts.refusals++;
        }
        return status;
    }
    origin->client = client;
    origin->traffic = (struct request_traffic){ 0 };
    client->origin = origin;
    client->number = ++requests->last_client;
    client->since_us = env_now_us(requests->host.env);
    list_append(&requests->clients, &client->link);
    requests->client_count++;
    certificate_watch_add(requests, client);
    return 0;
}

void requests_remove_client(struct requests *requests, struct request_origin *origin)
{
    account_release(origin->account, SHARE_CONNECTIONS);
    origin->account = NULL;
    origin->account_seen = 0;
    if (origin->client) {
        top_note_leaving(requests, origin->client);
        list_remove(&origin->client->link);
        requests->client_count--;
        origin->client = NULL;
    }
}

/* --- Listing */

static char *text_of(const char *text)
{
    return (char *)(uintptr_t)text;
}

const char *requests_user_of(const struct requests *requests, struct principal *principal)
{
    const struct access *access = &requests->access;
    const char *text;
    return access->is_on && access_identify(access, principal, &text) == 0 ? principal->user->name
                                                                           : "";
}

static bool is_shown(const struct listing *listing, const char *user)
{
    return !listing->only_user || strcmp(user, listing->only_user) == 0;
}

/* Packed lists can be concatenated, so each entry is packed as a list of one. */
static void add_entry(struct listing *listing, Entry *entry)
{
    Cairn__V1__ClientList list = CAIRN__V1__CLIENT_LIST__INIT;
    list.entries = &entry;
    list.n_entries = 1;
    size_t size = message_size(&list.base);
    if (listing->packed.size + size > LIST_BYTES_MAX) {
        listing->is_cut = true;
    } else if (buf_try_reserve(&listing->packed, env_gate(listing->request->host->env, MEM_ANSWER),
                               size)) {
        message_pack(&list.base, buf_extend(&listing->packed, size));
    } else {
        listing->lacks_memory = true;
    }
}

static void add_client(struct listing *listing, const struct request_client *client)
{
    const struct request *request = listing->request;
    const struct request_origin *origin = client->origin;
    char id[REQUEST_CLIENT_ID_BYTES];
    Entry entry = CAIRN__V1__CLIENT_ENTRY__INIT;
    entry.user = text_of(requests_user_of(request_owner(request), origin->principal));
    if (!is_shown(listing, entry.user)) {
        return;
    }
    snprintf(id, sizeof id, "%s:%" PRIu64, request->host->name, client->number);
    entry.id = id;
    entry.address = text_of(origin->principal->from);
    entry.protocol = "cairn";
    entry.version = text_of(client->version);
    entry.certificate_expiry_s = client->expiry_s;
    entry.program = (ProtobufCBinaryData){ strlen(client->program), (uint8_t *)client->program };
    entry.age_ms = (request->started_us - client->since_us) / 1000;
    LIST_FOR(link, &origin->requests)
    {
        const struct request *open = container_of(link, struct request, origin_link);
        entry.watches += open->verb == VERB_WATCH;
        entry.requests += open->verb != VERB_WATCH && open->verb != VERB_PROMISE && open != request;
    }
    LIST_FOR(link, &origin->row_locks)
    {
        entry.row_locks++;
    }
    const struct holder *holder =
        client->holder ? cache_leases_find(request->host->cache_leases, client->holder) : NULL;
    entry.leases = holder ? holder->leases.count : 0;
    add_entry(listing, &entry);
}

static const char *gateway_user(const struct request *request, const struct gateway_client *client)
{
    /* The gateway authenticates as this node, and acts for the user of a client certificate. */
    struct principal principal = { .is_node = true, .has_token = client->token != NULL };
    if (client->token) {
        secret_hash(span_of_string(client->token), principal.token);
    }
    snprintf(principal.wanted, sizeof principal.wanted, "%s", client->user ? client->user : "");
    return requests_user_of(request_owner(request), &principal);
}

static void add_gateway_client(void *arg, const struct gateway_client *client)
{
    struct listing *listing = arg;
    const struct request_host *host = listing->request->host;
    char id[REQUEST_CLIENT_ID_BYTES];
    Entry entry = CAIRN__V1__CLIENT_ENTRY__INIT;
    entry.user = text_of(gateway_user(listing->request, client));
    snprintf(id, sizeof id, "%s:h%" PRIu64, host->name, client->id);
    entry.id = id;
    entry.address = text_of(client->address);
    entry.protocol = text_of(client->protocol);
    entry.program = (ProtobufCBinaryData){ strlen(client->program), (uint8_t *)client->program };
    entry.age_ms = (env_now_us(host->env) - client->since_us) / 1000;
    entry.certificate_expiry_s = client->expiry_s;
    entry.watches = client->watches;
    entry.requests = client->requests > client->watches ? client->requests - client->watches : 0;
    if (is_shown(listing, entry.user)) {
        add_entry(listing, &entry);
    }
}

static void add_reader(void *arg, const struct account *account, const char *client)
{
    Entry entry = CAIRN__V1__CLIENT_ENTRY__INIT;
    entry.id = text_of(client);
    entry.user = text_of(account ? account->load.user : "");
    entry.read_snapshots = 1;
    if (is_shown(arg, entry.user)) {
        add_entry(arg, &entry);
    }
}

static void list_clients(struct request *request)
{
    const struct requests *requests = request_owner(request);
    const struct gateway_clients *gateway = &request->host->gateway;
    struct listing listing = { .request = request };
    if (!request_is_by_admin(request)) {
        listing.only_user = request->origin->principal->user->name;
    }
    LIST_FOR(link, &requests->clients)
    {
        add_client(&listing, container_of(link, struct request_client, link));
    }
    if (gateway->list) {
        gateway->list(gateway->ctx, add_gateway_client, &listing);
    }
    snapshots_list_readers(requests->snapshots, add_reader, &listing);
    Cairn__V1__ClientsResponse response = CAIRN__V1__CLIENTS_RESPONSE__INIT;
    struct conn_piece piece = { buf_span(&listing.packed), NULL };
    response.is_cut = listing.is_cut;
    if (listing.lacks_memory) {
        request_fail(request, ERR_NO_MEMORY, NULL);
    } else if (request_room(request) < listing.packed.size) {
        request_fail(request, ERR_BUSY, NULL); /* the client is not reading its answers */
    } else {
        request_answer(request, 0, 0, &response.base, &piece, piece.bytes.size > 0);
    }
    buf_fini(&listing.packed);
}

/* --- Closing */

struct closing {
    struct request *request;
    const char *id;
    uint64_t number; /* of the gateway's connection, once it is found */
};

static void audit_close(const struct closing *closing, const char *user, const char *address)
{
    request_audit(closing->request, "client_close", "client=%s:%s owner=%s address=%s",
                  closing->request->host->name, closing->id, AUDIT_TEXT(span_of_string(user)),
                  address);
}

static void find_gateway_client(void *arg, const struct gateway_client *client)
{
    struct closing *closing = arg;
    char id[REQUEST_CLIENT_ID_BYTES];
    snprintf(id, sizeof id, "h%" PRIu64, client->id);
    if (strcmp(id, closing->id) == 0) {
        closing->number = client->id;
        audit_close(closing, gateway_user(closing->request, client), client->address);
    }
}

static void close_client(struct request *request, const char *id)
{
    const struct gateway_clients *gateway = &request->host->gateway;
    struct closing closing = { .request = request, .id = id };
    if (!request_is_by_admin(request)) {
        request_fail(request, request_deny(request, "client_close", span_of_string(id)),
                     "only an administrator may close a client");
        return;
    }
    LIST_FOR(link, &request_owner(request)->clients)
    {
        const struct request_client *client = container_of(link, struct request_client, link);
        struct request_origin *origin = client->origin;
        char own[REQUEST_CLIENT_ID_BYTES];
        snprintf(own, sizeof own, "%" PRIu64, client->number);
        if (strcmp(own, id) == 0) {
            audit_close(&closing, requests_user_of(request_owner(request), origin->principal),
                        origin->principal->from);
            request_answer(request, 0, 0, NULL, NULL, 0);
            origin->abandon(origin);
            return;
        }
    }
    if (gateway->list) {
        gateway->list(gateway->ctx, find_gateway_client, &closing);
    }
    if (closing.number == 0) {
        request_fail(request, ERR_NOT_FOUND, "no such client; `cairn clients` lists them");
        return;
    }
    gateway->close(gateway->ctx, closing.number);
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void clients_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__ClientsRequest *asked = message_unpack(&cairn__v1__clients_request__descriptor,
                                                            &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
    } else if (asked->close[0] != '\0') {
        close_client(request, asked->close);
    } else {
        list_clients(request);
    }
}

const struct request_verb verb_clients = { .start = clients_start };
