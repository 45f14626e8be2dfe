/* A cached copy of the current user's grants, for cairn_may_write. From the first call on, a timer
 * refreshes it every second. It only serves to report errors early; the nodes still authorize every
 * request. So while the grants are unknown (before the first response, after a failed refresh, or
 * without memory), core_may_write returns true.
 *
 * The first core_may_write allocates core->own_rights. own_rights_fini frees it with the core. */
#include "client/core_private.h"
#include "client/files/ticket_cache.h"
#include "cluster/rights.h"

enum {
    AGAIN_US = 1000 * 1000, /* refresh interval if the cluster has users */
    IDLE_US = 5 * AGAIN_US, /* refresh interval if it has none, or the refresh failed */
};

struct own_rights {
    struct timer timer;
    struct rights *rights; /* NULL if unknown; an empty list if the cluster has no users */
    bool is_asking;
    uint64_t id;
};

static void on_rights(void *arg, int status, const struct frame *frame)
{
    struct core *core = arg;
    struct own_rights *own = core->own_rights;
    struct rights *rights = NULL;
    struct err ignored;
    own->is_asking = false;
    if (frame && rights_unpack(frame->payload, 0, &rights, &ignored)) {
        rights = NULL;
    }
    rights_free(own->rights);
    own->rights = rights;
    timer_set(core, &own->timer, core->now_us + (rights && rights->count > 0 ? AGAIN_US : IDLE_US));
}

static void ask(struct core *core, struct timer *timer)
{
    struct own_rights *own = core->own_rights;
    Cairn__V1__UsersRequest request = CAIRN__V1__USERS_REQUEST__INIT;
    uint8_t packed[8];
    request.is_self = true;
    struct span message = span_of(packed, cairn__v1__users_request__pack(&request, packed));
    own->is_asking =
        core_ask_any(core, VERB_USERS, message, on_rights, core, core->now_us, &own->id) == 0;
    if (!own->is_asking) {
        timer_set(core, timer, core->now_us + AGAIN_US);
    }
}

bool core_may_write(struct core *core, struct span key, uint64_t now_us)
{
    struct own_rights *own = core->own_rights;
    if (!own && timers_reserve(core, 1)) {
        own = core->own_rights = MEM_TRY_NEW(core->gate, struct own_rights);
        if (!own) {
            timers_release(core, 1);
            return true;
        }
        own->timer.fire = ask;
        core->now_us = now_us > core->now_us ? now_us : core->now_us;
        ask(core, &own->timer);
    }
    const struct rights *rights = own ? own->rights : NULL;
    return !rights || rights->count == 0 || rights_allow(&rights->users[0], RIGHTS_WRITE, key) ||
           tickets_may_write(core, &rights->users[0], key);
}

void own_rights_fini(struct core *core)
{
    struct own_rights *own = core->own_rights;
    if (own) {
        timer_clear(core, &own->timer);
        timers_release(core, 1);
        rights_free(own->rights);
        mem_free(own);
        core->own_rights = NULL;
    }
}
