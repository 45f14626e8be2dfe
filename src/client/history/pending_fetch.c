/* See pending_fetch.h. */
#include "client/history/pending_fetch.h"

static void on_step(void *arg, struct cairn_result *results, size_t count)
{
    struct core_fetch *fetch = arg;
    core_fetch_end(fetch, fetch->status);
}

int core_fetch_begin(struct core *core, struct core_fetch *fetch, int state,
                     void (*done)(void *arg, int status), void *arg)
{
    CHECK(!fetch->done);
    int status = state == ERR_BUSY ? 0
                                   : core_submit_many(core, NULL, 0, on_step, fetch, core->now_us,
                                                      &fetch->request);
    if (status == 0) {
        fetch->done = done;
        fetch->arg = arg;
        fetch->status = state;
    }
    return status;
}

bool core_fetch_is_waiting(const struct core_fetch *fetch)
{
    return fetch->done && fetch->request == 0;
}

void core_fetch_end(struct core_fetch *fetch, int state)
{
    if (state != ERR_BUSY) {
        struct core_fetch ended = *fetch;
        *fetch = (struct core_fetch){ 0 };
        ended.done(ended.arg, state < 0 ? state : 0);
    }
}

void core_fetch_forget(struct core *core, struct core_fetch *fetch)
{
    if (fetch->request != 0) {
        core_abandon(core, fetch->request);
    }
    *fetch = (struct core_fetch){ 0 };
}
