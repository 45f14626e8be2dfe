/* See held_payloads.h. */
#include "request/held_payloads.h"

#include "base/hlc.h"

enum {
    HELD_BYTES_MAX = 64 << 20,
    HELD_COUNT_MAX = 1024,
    HELD_US = 30 * 1000 * 1000,
    MARGIN_US =
        1000 * 1000, /* a write with less time left might miss its deadline at the primary */
};

struct held_payload {
    struct list link; /* in requests->held.all, oldest first */
    uint64_t id_high, id_low, number;
    uint64_t until_us;
    size_t size;
    uint8_t bytes[];
};

static struct held_payload *oldest(const struct requests *requests)
{
    return container_of(requests->held.all.next, struct held_payload, link);
}

static void drop(struct requests *requests, struct held_payload *held)
{
    list_remove(&held->link);
    requests->held.count--;
    requests->held.bytes -= held->size;
    mem_free(held);
}

/* Returns false if out of memory. */
static bool hold(struct requests *requests, const Cairn__V1__Session *session, struct span payload)
{
    struct env *env = requests->host.env;
    _Static_assert((int)LIMIT_FRAME_BYTES <= (int)HELD_BYTES_MAX, "any payload fits");
    while (requests->held.count == HELD_COUNT_MAX ||
           requests->held.bytes + payload.size > HELD_BYTES_MAX) {
        drop(requests, oldest(requests));
    }
    struct held_payload *held =
        mem_try_alloc(env_gate(env, MEM_REQUEST), sizeof *held + payload.size);
    if (!held) {
        return false;
    }
    *held = (struct held_payload){ .id_high = session->id_high,
                                   .id_low = session->id_low,
                                   .number = session->number,
                                   .until_us = env_now_us(env) + HELD_US,
                                   .size = payload.size };
    memcpy(held->bytes, payload.data, payload.size);
    list_append(&requests->held.all, &held->link);
    requests->held.count++;
    requests->held.bytes += payload.size;
    return true;
}

static int take(struct request *request, const Cairn__V1__Session *session, struct span *payload)
{
    struct requests *requests = request_owner(request);
    LIST_FOR(link, &requests->held.all)
    {
        struct held_payload *held = container_of(link, struct held_payload, link);
        if (held->number != session->number || held->id_low != session->id_low ||
            held->id_high != session->id_high) {
            continue;
        }
        uint8_t *copy = arena_try_alloc(&request->arena, held->size);
        if (copy) {
            *payload = span_of(memcpy(copy, held->bytes, held->size), held->size);
        }
        drop(requests, held);
        return copy ? 0 : ERR_OVERDUE;
    }
    return ERR_OVERDUE;
}

int held_payloads_exchange(struct request *request, const Cairn__V1__Session *session,
                           struct span *payload)
{
    if (!session || session->payload == CAIRN__V1__SESSION__PAYLOAD__SENT) {
        return 0;
    }
    if (session->payload != CAIRN__V1__SESSION__PAYLOAD__MAY_BE_HELD) {
        return take(request, session, payload);
    }
    /* A wrong clock here only costs a round trip, because the primary judges the repetition. */
    bool is_late = hlc_to_us(request_time(request->host)) + MARGIN_US > session->not_after_us;
    return is_late && payload->size > 0 && hold(request_owner(request), session, *payload)
               ? ERR_OVERDUE
               : 0;
}

void held_payloads_expire(struct requests *requests, uint64_t now_us)
{
    while (requests->held.count > 0 && oldest(requests)->until_us <= now_us) {
        drop(requests, oldest(requests));
    }
}
