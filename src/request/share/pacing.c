/* See pacing.h. */
#include "request/share/pacing.h"

#include "base/check.h"
#include "request/request_private.h"

enum {
    ANNOUNCE_US = PACING_CONTENDED_US * 2 / 5,
    SERVE_US = 1000,
    WRITE_BYTES = 4096,   /* a write counts once more for each so many bytes */
    ROUND_US = 10 * 1000, /* P2: in each, one share of writes stops counting */
    PAGE_US = 50,         /* what a page costs outside of the measured work */
    CREDIT_MAX_US = 3 * 1000,
    DEBT_MAX_US = 50 * 1000, /* a longer piece of work was probably a stall of the node */
};

static void timer_fired(struct env_timer *timer)
{
    pacing_serve(container_of(timer, struct pacing, timer));
}

void pacing_init(struct pacing *pacing, struct requests *requests)
{
    *pacing = (struct pacing){ .requests = requests, .timer.fire = timer_fired };
    list_init(&pacing->waiting);
}

void pacing_fini(struct pacing *pacing)
{
    env_timer_stop(pacing->requests->host.env, &pacing->timer);
}

void pacing_account_init(struct pacing_account *account)
{
    list_init(&account->writes);
    list_init(&account->scans);
}

void pacing_forget(struct pacing *pacing, struct account *account)
{
    CHECK(list_is_empty(&account->pacing.writes) && list_is_empty(&account->pacing.scans));
    list_remove(&account->pacing.link);
    pacing->last = pacing->last == account ? NULL : pacing->last;
    pacing->told[0] = pacing->told[1] = NULL;
}

/* --- Active users */

void pacing_announce(struct pacing *pacing, const struct account *account, uint64_t now_us)
{
    const struct request_host *host = &pacing->requests->host;
    if (now_us >= pacing->told_until_us) {
        pacing->told[0] = pacing->told[1] = NULL;
        pacing->told_until_us = now_us + ANNOUNCE_US;
    }
    if (pacing->told[0] == account || pacing->told[1]) {
        return;
    }
    pacing->told[pacing->told[0] != NULL] = account;
    const struct topology *topology = host->groups->topology;
    if (!topology) {
        return;
    }
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_ACTIVE,
                           .hops = 1,
                           .trace_id = account->tag,
                           .epoch = topology->epoch,
                           .time = host->hlc->time };
    for (size_t i = 0; i < host->links->count; i++) {
        if (peer_link_works(host->links->items[i])) {
            conn_send(host->links->items[i]->conn, &frame, NULL);
        }
    }
}

/* request_start has noted the user. The sender expects no answer. */
static void active_start(struct request *request, const struct frame *frame)
{
    if (!request->origin->is_node) {
        request_fail(request, ERR_UNKNOWN_VERB, "only cluster nodes may send this request");
        return;
    }
    request_leave_origin(request);
    request_answer(request, 0, 0, NULL, NULL, 0);
}

const struct request_verb verb_active = { .start = active_start };

/* --- Queues */

static struct pacing *pacing_of(const struct request *request)
{
    return &request_owner(request)->pacing;
}

/* P1 */
static bool is_next(const struct request *request, const struct list *queue)
{
    return !list_is_linked(&request->turn_link) &&
           (list_is_empty(queue) || pacing_of(request)->serving == request);
}

static void enqueue(struct request *request, struct list *queue)
{
    struct pacing *pacing = pacing_of(request);
    struct account *account = request->account;
    if (list_is_linked(&request->turn_link)) {
        return;
    }
    if (pacing->serving == request) {
        list_prepend(queue, &request->turn_link);
    } else {
        list_append(queue, &request->turn_link);
        account->load.counts.waits++;
    }
    if (request->origin && !request->is_waiting) { /* P3; its memory counts instead */
        request_set_waiting(request);
        request->counted_bytes += sizeof *request;
        request->origin->bytes += sizeof *request;
    }
    if (!list_is_linked(&account->pacing.link)) {
        list_append(&pacing->waiting, &account->pacing.link);
    }
    if (pacing->timer.due_us == 0) {
        env_timer_start(request->host->env, &pacing->timer, SERVE_US);
    }
}

/* --- Writes */

static uint64_t writes_share(const struct pacing *pacing)
{
    return share_each(&pacing->requests->host.shares, SHARE_WRITES);
}

static uint64_t counted_writes(const struct account *account)
{
    return account->pacing.writing - account->pacing.overdue;
}

static bool has_write_room(struct pacing *pacing, struct account *account, uint64_t now_us)
{
    return !pacing_is_contended(pacing, account, now_us) ||
           counted_writes(account) < writes_share(pacing);
}

bool pacing_may_write(struct request *request)
{
    struct account *account = request->account;
    struct pacing *pacing = pacing_of(request);
    if (list_is_linked(&request->turn_link)) {
        return false; /* the rest of a batch */
    }
    /* The node's clock is not read for a request that has just arrived. */
    uint64_t now_us =
        pacing->serving == request ? env_now_us(request->host->env) : request->started_us;
    if (is_next(request, &account->pacing.writes) && has_write_room(pacing, account, now_us)) {
        return true;
    }
    enqueue(request, &account->pacing.writes);
    return false;
}

uint32_t pacing_begin_write(struct request *request, uint32_t count, size_t bytes)
{
    struct account *account = request->account;
    if (!pacing_is_contended(pacing_of(request), account, request->started_us)) {
        return 0;
    }
    uint32_t weight = (uint32_t)(count + bytes / WRITE_BYTES);
    account->pacing.writing += weight;
    account->pacing.round_us = env_now_us(request->host->env);
    return weight;
}

void pacing_end_write(struct account *account, uint32_t weight)
{
    struct pacing_account *own = &account->pacing;
    CHECK(own->writing >= weight && own->writing >= own->overdue);
    own->writing -= weight;
    own->overdue -= own->overdue < weight ? own->overdue : weight; /* the oldest end first */
}

/* P2 */
static void age_writes(struct pacing *pacing, struct account *account, uint64_t now_us)
{
    if (now_us >= account->pacing.round_us + ROUND_US) {
        uint64_t counted = counted_writes(account), share = writes_share(pacing);
        account->pacing.overdue += counted < share ? counted : share;
        account->pacing.round_us = now_us;
    }
}

/* --- Scans */

static bool has_credit(struct pacing *pacing, struct account *account, uint64_t now_us)
{
    struct pacing_account *own = &account->pacing;
    uint64_t share = share_each(&pacing->requests->host.shares, SHARE_SCAN_MS);
    uint64_t passed_us = now_us - own->credited_us;
    uint64_t earned_us = passed_us < UINT32_MAX ? passed_us * share / 1000 : UINT32_MAX;
    if (earned_us > 0) {
        own->credit_us += (int64_t)earned_us;
        own->credit_us = own->credit_us < CREDIT_MAX_US ? own->credit_us : CREDIT_MAX_US;
        own->credited_us = now_us;
    }
    return own->credit_us > 0 || !pacing_is_contended(pacing, account, now_us);
}

bool pacing_may_scan(struct request *request, struct pacing_work *work)
{
    struct account *account = request->account;
    *work = (struct pacing_work){ .pacing = pacing_of(request), .account = account };
    if (!account) {
        return true;
    }
    work->began_us = env_now_us(request->host->env);
    if (is_next(request, &account->pacing.scans) &&
        has_credit(work->pacing, account, work->began_us)) {
        return true;
    }
    enqueue(request, &account->pacing.scans);
    return false;
}

void pacing_end_scan(const struct pacing_work *work)
{
    struct account *account = work->account;
    if (!account) {
        return;
    }
    uint64_t now_us = env_now_us(work->pacing->requests->host.env);
    account->load.counts.scan_us += now_us - work->began_us;
    if (pacing_is_contended(work->pacing, account, now_us)) {
        int64_t credit_us =
            account->pacing.credit_us - (int64_t)(now_us - work->began_us) - PAGE_US;
        account->pacing.credit_us = credit_us > -DEBT_MAX_US ? credit_us : -DEBT_MAX_US;
    }
}

/* --- Serving */

/* A request that is queued again has found the share used up, so the loop ends. */
static void serve_queue(struct pacing *pacing, struct account *account, struct list *queue,
                        bool (*may_go_on)(struct pacing *, struct account *, uint64_t))
{
    struct env *env = pacing->requests->host.env;
    while (!list_is_empty(queue) && may_go_on(pacing, account, env_now_us(env))) {
        struct request *request = container_of(list_take_first(queue), struct request, turn_link);
        pacing->serving = request;
        request->handler->look_again(request);
        pacing->serving = NULL;
    }
}

void pacing_serve(struct pacing *pacing)
{
    struct env *env = pacing->requests->host.env;
    LIST_FOR_SAFE(link, &pacing->waiting)
    {
        struct account *account = container_of(link, struct account, pacing.link);
        age_writes(pacing, account, env_now_us(env));
        /* Each look at a batch passes over all its writes, so several should start together. */
        if (counted_writes(account) <= writes_share(pacing) / 2 ||
            !pacing_is_contended(pacing, account, env_now_us(env))) {
            serve_queue(pacing, account, &account->pacing.writes, has_write_room);
        }
        serve_queue(pacing, account, &account->pacing.scans, has_credit);
        if (list_is_empty(&account->pacing.writes) && list_is_empty(&account->pacing.scans)) {
            list_remove(link);
        }
    }
    if (!list_is_empty(&pacing->waiting) && pacing->timer.due_us == 0) {
        env_timer_start(env, &pacing->timer, SERVE_US);
    }
}
