/* See chunk_holds.h. */
#include "request/large/chunk_holds.h"

#include <stdio.h>

#include "request/large/hold_table.h"
#include "store/large/store_freeing.h"
#include "store/txn/txn_table.h"

enum {
    PERIODS_PER_KEEP = 6, /* for a short --keep-replaced */
    PERIOD_MS_MIN = 200,
    PERIOD_MS_MAX = HOLD_SILENCE_MS / 3,
    AWAITED_PERIODS = 3,         /* K4 */
    STALL_MS = 1000,             /* more time between two sweeps does not count as running */
    RELAY_QUEUE_BYTES = 8 << 20, /* nothing is relayed over a link with a longer queue */
    /* A single refused write counts as full. The shortage outlasts the grace of the notes that
     * exist then. */
    SHORT_MS = HOLD_SILENCE_MS + PERIOD_MS_MAX,
    TELL_MS = 1000,
    MATTERS_PARTS = 64, /* history waits for replaced values of this part of the store */
    REPORTED_MAX = 3,
    LOG_MS = 60 * 1000,
};

struct chunk_holds {
    struct requests *requests;
    struct hold_table table;
    uint64_t tended_ms, running_ms; /* the monotonic and the running time of the last sweep */
    uint64_t awaited_until_ms;      /* K4 */
    bool is_cut_off;
    uint64_t short_since_ms, short_until_ms; /* because of any node */
    uint64_t full_since_ms, full_until_ms;   /* the same, because of this one */
    uint64_t room_due_ms;                    /* by then, a flush has shown what was freed */
    uint64_t tell_ms, log_ms;                /* the earliest time for the next of each */
};

static uint64_t untended_ms(const struct chunk_holds *holds)
{
    return env_now_us(holds->requests->host.env) / 1000 - holds->tended_ms;
}

/* All times here are running times, because a stalled node cannot hear renewals. */
static uint64_t now_ms_of(const struct chunk_holds *holds)
{
    uint64_t passed_ms = untended_ms(holds);
    return holds->running_ms + (passed_ms < STALL_MS ? passed_ms : STALL_MS);
}

static uint64_t ago(const struct chunk_holds *holds, uint64_t ms)
{
    return now_ms_of(holds) > ms ? now_ms_of(holds) - ms : 0;
}

struct chunk_holds *chunk_holds_new(struct requests *requests)
{
    struct chunk_holds *holds = MEM_NEW(struct chunk_holds);
    holds->requests = requests;
    hold_table_init(&holds->table, requests->host.boot_id);
    return holds;
}

void chunk_holds_free(struct chunk_holds *holds)
{
    if (holds) {
        hold_table_fini(&holds->table);
        mem_free(holds);
    }
}

static bool has_stalled(const struct chunk_holds *holds, uint64_t period_ms)
{
    return untended_ms(holds) > period_ms + STALL_MS;
}

struct hold_terms chunk_holds_terms(const struct chunk_holds *holds)
{
    uint64_t now_ms = now_ms_of(holds), keep_ms = holds->requests->host.replaced_ms;
    uint64_t period_ms = keep_ms / PERIODS_PER_KEEP;
    period_ms = period_ms < PERIOD_MS_MIN ? PERIOD_MS_MIN : period_ms;
    period_ms = period_ms > PERIOD_MS_MAX ? PERIOD_MS_MAX : period_ms;
    bool is_short = now_ms < holds->short_until_ms;
    return (struct hold_terms){
        .period_ms = period_ms,
        .stays_short = is_short && now_ms >= holds->short_since_ms + HOLD_SILENCE_MS,
        .grace_ms = is_short && keep_ms > HOLD_SILENCE_MS ? HOLD_SILENCE_MS : keep_ms,
        .awaits_renewals = has_stalled(holds, period_ms) || now_ms < holds->awaited_until_ms,
    };
}

static bool lacks_majority(const struct peer_links *links)
{
    size_t reached = 1;
    for (size_t i = 0; i < links->count; i++) {
        reached += peer_link_works(links->items[i]);
    }
    return 2 * reached <= links->count + 1;
}

void chunk_holds_tend(struct chunk_holds *holds)
{
    const struct request_host *host = &holds->requests->host;
    uint64_t now_ms = now_ms_of(holds), period_ms = chunk_holds_terms(holds).period_ms;
    bool is_cut_off = lacks_majority(host->links);
    /* A further stall does not restart the wait, or a struggling node would never free anything. */
    bool is_waiting = holds->running_ms < holds->awaited_until_ms;
    bool is_back =
        (holds->is_cut_off && !is_cut_off) || (has_stalled(holds, period_ms) && !is_waiting);
    if (is_back && host->groups->topology) {
        holds->awaited_until_ms = now_ms + AWAITED_PERIODS * period_ms; /* K4 */
    }
    holds->is_cut_off = is_cut_off;
    holds->running_ms = now_ms;
    holds->tended_ms = env_now_us(host->env) / 1000;
    hold_table_expire(&holds->table, ago(holds, host->replaced_ms));
}

uint64_t chunk_holds_search(const struct chunk_holds *holds, struct replica *replica,
                            const struct large_item *note)
{
    struct span ranges;
    struct err err;
    if (holds->table.uploads.count == 0 || note->done >= note->chunks) {
        return 0;
    }
    if (store_note_ranges(replica_store(replica), note, &ranges, &err) != 0) {
        return note->holder; /* nor can its chunks be listed to free them */
    }
    return hold_table_search(&holds->table, ranges, ago(holds, chunk_holds_terms(holds).grace_ms));
}

static void note_shortage(struct chunk_holds *holds)
{
    uint64_t now_ms = now_ms_of(holds);
    holds->short_since_ms = now_ms < holds->short_until_ms ? holds->short_since_ms : now_ms;
    holds->short_until_ms = now_ms + SHORT_MS;
}

/* --- The verb */

/* The message is not answered. It may be lost, because it is repeated anyway. */
static void tell_peer(const struct request_host *host, struct peer_link *link,
                      const Cairn__V1__ChunkHoldRequest *message, struct span ranges)
{
    uint8_t packed[sizeof(struct chunk_holder)];
    if (!peer_link_works(link) || conn_out_bytes(link->conn) > RELAY_QUEUE_BYTES) {
        return;
    }
    CHECK(message_size(&message->base) <= sizeof packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_CHUNK_HOLD,
                           .hops = 1,
                           .epoch = host->groups->topology->epoch,
                           .time = host->hlc->time,
                           .message = span_of(packed, message_pack(&message->base, packed)) };
    struct conn_piece piece = { ranges, NULL };
    (void)conn_try_send_pieces(link->conn, &frame, &piece, ranges.size > 0);
}

static void describe(struct chunk_holder *holder, Cairn__V1__ChunkHolder *out)
{
    cairn__v1__chunk_holder__init(out);
    out->user = holder->user_name;
    out->address = holder->address;
    out->program = holder->program;
}

/* K3. A small renewal can stand for many ranges, so the same ones are relayed only now and then. */
static void relay(struct chunk_holds *holds, struct chunk_holder *holder, ProtobufCBinaryData ids)
{
    const struct request_host *host = &holds->requests->host;
    if (ids.len == 0 || holder->renewed_ms < holder->relay_ms) {
        return;
    }
    holder->relay_ms = holder->renewed_ms + chunk_holds_terms(holds).period_ms / 2;
    Cairn__V1__ChunkHoldRequest message = CAIRN__V1__CHUNK_HOLD_REQUEST__INIT;
    Cairn__V1__ChunkHolder client;
    describe(holder, &client);
    message.holder = holder->id;
    message.version = holder->version;
    message.client = &client;
    for (size_t i = 0; i < host->links->count; i++) {
        bool is_listed = false;
        for (size_t at = 0; at + 8 <= ids.len; at += 8) {
            is_listed |= get_u64(ids.data + at) == host->links->items[i]->node_id;
        }
        if (is_listed) {
            tell_peer(host, host->links->items[i], &message, holder->ranges);
        }
    }
}

static int renew(struct chunk_holds *holds, const Cairn__V1__ChunkHoldRequest *asked,
                 const Cairn__V1__ChunkHolder *client, struct span ranges)
{
    const struct request_host *host = &holds->requests->host;
    struct hold_renewal renewal = { .user = client->user,
                                    .id = asked->holder,
                                    .version = asked->version,
                                    .now_ms = now_ms_of(holds),
                                    .omits_ranges = asked->omits_ranges,
                                    .ranges = ranges };
    struct chunk_holder *holder;
    int status =
        hold_table_renew(&holds->table, env_gate(host->env, MEM_REQUEST), &renewal, &holder);
    if (status == 0) {
        snprintf(holder->address, sizeof holder->address, "%s", client->address);
        snprintf(holder->program, sizeof holder->program, "%s", client->program);
        relay(holds, holder, asked->relay_to);
    } else if (status == ERR_LIMIT && renewal.now_ms >= holds->log_ms) {
        holds->log_ms = renewal.now_ms + LOG_MS;
        LOG_WARN(host->logger,
                 "event=holds_refused user=\"%s\" from=%s: too many large values are open, so "
                 "further ones stay readable only for --keep-replaced once they are replaced",
                 client->user, client->address);
    }
    return status;
}

static void hear_peer(struct request *request, const Cairn__V1__ChunkHoldRequest *asked,
                      struct span ranges)
{
    struct chunk_holds *holds = request_owner(request)->chunk_holds;
    if (asked && asked->is_full) {
        note_shortage(holds);
    } else if (asked && asked->client) {
        (void)renew(holds, asked, asked->client, ranges);
    }
    request_leave_origin(request);
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void serve_client(struct request *request, const Cairn__V1__ChunkHoldRequest *asked,
                         struct span ranges)
{
    struct chunk_holds *holds = request_owner(request)->chunk_holds;
    const struct request_origin *origin = request->origin;
    Cairn__V1__ChunkHolder client = CAIRN__V1__CHUNK_HOLDER__INIT;
    char program[ACCESS_TEXT_BYTES];
    if (request_is_judged(request)) {
        client.user = (char *)origin->principal->user->name;
    }
    if (origin->client) {
        access_escape(span_of_string(origin->client->program), program);
        client.program = program;
        client.address = (char *)origin->principal->from;
    }
    int status = renew(holds, asked, &client, ranges);
    if (status != 0 && status != ERR_NOT_FOUND) {
        request_fail(request, status, NULL);
        return;
    }
    Cairn__V1__ChunkHoldResponse response = CAIRN__V1__CHUNK_HOLD_RESPONSE__INIT;
    response.period_ms = (uint32_t)chunk_holds_terms(holds).period_ms;
    response.needs_ranges = status == ERR_NOT_FOUND;
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

static void start_chunk_hold(struct request *request, const struct frame *frame)
{
    const Cairn__V1__ChunkHoldRequest *asked = message_unpack(
        &cairn__v1__chunk_hold_request__descriptor, &request->allocator, frame->message);
    if (request->origin->is_node) {
        hear_peer(request, asked, frame->payload);
    } else if (!asked || asked->is_full || asked->client || asked->relay_to.len / 8 > LIMIT_NODES) {
        request_fail_unpack(request);
    } else {
        serve_client(request, asked, frame->payload);
    }
}

const struct request_verb verb_chunk_hold = { .start = start_chunk_hold };

/* --- Room */

/* Sets kept_bytes of all holders. Returns the bytes of the notes that nothing is known to keep. */
static uint64_t sum_notes(struct chunk_holds *holds)
{
    const struct groups *groups = holds->requests->host.groups;
    uint64_t free_bytes = 0;
    LIST_FOR(link, &holds->table.by_age)
    {
        container_of(link, struct chunk_holder, link)->kept_bytes = 0;
    }
    for (size_t i = 1; i < groups->count; i++) {
        if (!groups->replicas[i]) {
            continue;
        }
        LIST_FOR(link, &store_replica_txns(replica_store(groups->replicas[i]))->notes)
        {
            const struct large_item *note = container_of(link, struct large_item, link);
            struct chunk_holder *holder = hold_table_find(&holds->table, note->holder);
            if (holder) {
                holder->kept_bytes += note->bytes;
            } else if (!note->is_held) {
                free_bytes += note->bytes;
            }
        }
    }
    return free_bytes;
}

void chunk_holds_note_full(struct chunk_holds *holds)
{
    const struct request_host *host = &holds->requests->host;
    uint64_t now_ms = now_ms_of(holds);
    holds->full_since_ms = now_ms < holds->full_until_ms ? holds->full_since_ms : now_ms;
    holds->full_until_ms = now_ms + SHORT_MS;
    note_shortage(holds);
    if (now_ms >= holds->tell_ms) {
        Cairn__V1__ChunkHoldRequest message = CAIRN__V1__CHUNK_HOLD_REQUEST__INIT;
        message.is_full = true;
        holds->tell_ms = now_ms + TELL_MS;
        for (size_t i = 0; i < host->links->count; i++) {
            tell_peer(host, host->links->items[i], &message, span_of(NULL, 0));
        }
    }
}

bool chunk_holds_expect_room(struct chunk_holds *holds, uint64_t used_bytes)
{
    struct hold_terms terms = chunk_holds_terms(holds);
    uint64_t now_ms = now_ms_of(holds);
    if (now_ms >= holds->full_until_ms || now_ms >= holds->full_since_ms + 2 * terms.grace_ms) {
        return false; /* a busy writer always has young notes */
    }
    if (sum_notes(holds) > used_bytes / MATTERS_PARTS) {
        holds->room_due_ms = now_ms + terms.period_ms;
    }
    return now_ms < holds->room_due_ms;
}

/* --- The report */

static struct chunk_holder *find_largest(const struct request *request)
{
    struct chunk_holder *largest = NULL;
    LIST_FOR(link, &request_owner(request)->chunk_holds->table.by_age)
    {
        struct chunk_holder *holder = container_of(link, struct chunk_holder, link);
        if (holder->kept_bytes > (largest ? largest->kept_bytes : 0) &&
            (request_is_by_admin(request) ||
             strcmp(holder->user_name, request->origin->principal->user->name) == 0)) {
            largest = holder;
        }
    }
    return largest;
}

bool chunk_holds_report(struct request *request, Cairn__V1__StatusResponse *response)
{
    struct chunk_holds *holds = request_owner(request)->chunk_holds;
    if (holds->table.uploads.count == 0 ||
        (request_is_judged(request) && !request->origin->principal->user)) {
        return true;
    }
    struct {
        Cairn__V1__ChunkHolder *pointers[REPORTED_MAX], items[REPORTED_MAX];
    } *room = request_try_alloc(request, sizeof *room);
    if (!room) {
        return false;
    }
    sum_notes(holds);
    response->holders = room->pointers;
    struct chunk_holder *holder;
    while (response->n_holders < REPORTED_MAX && (holder = find_largest(request))) {
        Cairn__V1__ChunkHolder *item = &room->items[response->n_holders];
        describe(holder, item);
        item->bytes = holder->kept_bytes;
        holder->kept_bytes = 0;
        response->holders[response->n_holders++] = item;
    }
    return true;
}
