/* See write_session.h. */
#include "client/write_session.h"

enum {
    BLOCKED_US = 500 * 1000, /* a full window that does not move for so long is blocked */
    /* If more are unanswered, the cluster is slow or down, and a new session would only add
     * load. */
    STRAGGLERS_MAX = LIMIT_SESSION_RESULTS - LIMIT_SESSION_RESULTS / 8,
};

static bool is_full(const struct session *session)
{
    return session->next - session->lowest >= LIMIT_SESSION_RESULTS;
}

static void on_blocked(struct core *core, struct timer *timer)
{
    struct session *session = &core->session;
    if (list_is_empty(&core->window)) {
        return;
    }
    if (!is_full(session)) { /* the writes that were woken took no number, as when refused */
        call_wake(core, &core->window, UINT64_MAX);
        return;
    }
    if (session->unanswered > STRAGGLERS_MAX) {
        timer_set(core, timer, core->now_us + BLOCKED_US);
        return;
    }
    session_retire(core, session->id_low + 1);
}

void session_retire(struct core *core, uint64_t id_low)
{
    struct session *session = &core->session;
    session->id_low = id_low;
    session->lowest = session->next;
    session->doubtful = 0;
    session->unanswered = 0;
    call_wake(core, &core->window, UINT64_MAX);
}

void session_init(struct session *session, uint64_t id_high, uint64_t id_low)
{
    *session = (struct session){
        .id_high = id_high, .id_low = id_low, .next = 1, .lowest = 1, .timer.fire = on_blocked
    };
}

static void mark_answered(struct core *core, uint64_t number)
{
    struct session *session = &core->session;
    CHECK(number >= session->lowest && number < session->next && session->unanswered > 0);
    uint32_t bit = number % LIMIT_SESSION_RESULTS;
    session->answered[bit / 8] |= (uint8_t)(1u << bit % 8);
    session->unanswered--;
    uint64_t before = session->lowest;
    while (session->lowest < session->next) {
        bit = session->lowest % LIMIT_SESSION_RESULTS;
        if (!(session->answered[bit / 8] >> bit % 8 & 1)) {
            break;
        }
        session->lowest++;
    }
    if (session->lowest == before) {
        return;
    }
    call_wake(core, &core->window, session->lowest - before);
    if (list_is_empty(&core->window)) {
        timer_clear(core, &session->timer);
    } else {
        timer_set(core, &session->timer, core->now_us + BLOCKED_US);
    }
}

static void replace_doubtful(struct core *core, uint64_t number)
{
    uint64_t before = core->session.doubtful;
    core->session.doubtful = number;
    if (before != 0) {
        mark_answered(core, before);
    }
}

bool session_begin_write(struct core *core, struct operation *operation)
{
    struct session *session = &core->session;
    if (is_full(session)) {
        replace_doubtful(core, 0);
    }
    if (is_full(session)) {
        if (!session->timer.slot) {
            timer_set(core, &session->timer, core->now_us + BLOCKED_US);
        }
        return false;
    }
    operation->number = session->next++;
    operation->session_lowest = session->lowest;
    if (!operation->is_staged) {
        operation->session_low = session->id_low;
    }
    uint32_t bit = operation->number % LIMIT_SESSION_RESULTS;
    session->answered[bit / 8] &= (uint8_t) ~(1u << bit % 8);
    session->unanswered++;
    return true;
}

void session_end_write(struct core *core, const struct operation *operation, bool is_doubtful)
{
    CHECK(operation->number != 0);
    if (operation->number < core->session.lowest) {
        return; /* its session is retired */
    }
    if (is_doubtful) {
        replace_doubtful(core, operation->number);
    } else {
        mark_answered(core, operation->number);
    }
}

/* A staged transaction may join a retired session, whose window is full unless `lowest` moves. */
static uint64_t find_lowest(const struct core *core, const struct operation *staged)
{
    uint64_t lowest = staged->number;
    size_t at = 0;
    const struct call *call;
    while ((call = slots_next(&core->calls, &at))) {
        for (size_t i = 0; i < call->count; i++) {
            const struct operation *other = &call->operations[i];
            bool is_open = other->number != 0 && other->state != OPERATION_DONE;
            if (is_open && other->session_low == staged->session_low && other->number < lowest) {
                lowest = other->number;
            }
        }
    }
    return lowest;
}

uint64_t session_lowest(const struct core *core, const struct operation *operation)
{
    if (operation->session_low == core->session.id_low) {
        return core->session.lowest;
    }
    return operation->is_staged ? find_lowest(core, operation) : operation->session_lowest;
}

void session_join(struct core *core, uint64_t call_id, uint64_t id_low)
{
    struct call *call = slots_find(&core->calls, call_id);
    CHECK(call && call->operations[0].is_staged && call->operations[0].number == 0);
    call->operations[0].session_low = id_low;
}
