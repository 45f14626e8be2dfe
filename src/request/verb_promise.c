/* The verbs promise and hold, which serve cache leases. A "holder" is a client that caches the
 * contents of directories under a lease. replica/cache_leases.h has the rules, and
 * docs/concepts/caching.md an overview.
 *
 * Each holder has one promise request waiting here, as a long poll. The request renews the lease
 * and acknowledges earlier recalls. Its answer carries the next recalls.
 *
 * A hold request adds directories to the lease. Its answer waits until every entry that was already
 * in this node's logs is committed or replaced, because no recall was sent for those entries.
 *
 * A *recall* asks a holder to drop a name from its cache, and a *reign* identifies one
 * uninterrupted lease. The client is client/features/cache.c. request.c calls the handlers in
 * verb_promise and verb_hold, and node/node.c calls requests_notify_holders to send recalls. The
 * holders belong to struct cache_leases, and a waiting request only points to one. A hold for an
 * unknown holder or an old reign fails with ERR_NOT_FOUND, and the client repeats it after its next
 * renewal. */
#include "base/level.h"
#include "replica/cache_leases.h"
#include "request/request_private.h"

struct promising {
    struct holder_question question;
    struct request *request;
};

struct holding {
    size_t count;
    struct unsettled {
        uint32_t group;
        uint64_t index;
    } of[]; /* per group, the last entry not yet known to be committed */
};

static int check_level(const struct request *request, const char **text)
{
    *text = NULL;
    if (request->host->groups->topology->feature_level < LEVEL_PROMISE) {
        *text = "cache leases require a newer version of Cairn; upgrade all nodes";
        return ERR_UNSUPPORTED;
    }
    return 0;
}

/* --- The verb promise */

/* Returns the number of nodes whose lease a holder can do without. Every majority of every group
 * still includes a node from which it has a lease. */
static uint32_t count_spare(const struct request *request)
{
    const struct groups *groups = request->host->groups;
    uint32_t spare = LIMIT_NODES;
    for (size_t i = 1; i < groups->topology->partition_count; i++) {
        uint32_t of = (uint32_t)groups->topology->partitions[i].replica_count / 2;
        spare = of < spare ? of : spare;
    }
    for (size_t i = 1; i < groups->count; i++) { /* a group may have fewer members than planned */
        const struct replica *replica = groups->replicas[i];
        uint32_t of = replica ? (uint32_t)replica_raft(replica)->config.replica_count / 2 : spare;
        spare = of < spare ? of : spare;
    }
    return spare;
}

static void leave_holder(struct request *request)
{
    struct promising *promising = request->promising;
    if (promising && promising->question.holder) {
        promising->question.holder->question = NULL;
        promising->question.holder = NULL;
    }
}

static void promise_answer(struct request *request)
{
    struct cache_leases *cache_leases = request->host->cache_leases;
    struct holder *holder = request->promising->question.holder;
    Cairn__V1__PromiseResponse response = CAIRN__V1__PROMISE_RESPONSE__INIT;
    if (!holder) {
        request_fail(request, ERR_UNAVAILABLE, NULL);
        return;
    }
    bool has_news = holder_has_news(holder);
    uint8_t *names = has_news ? request_try_alloc(request, CACHE_LEASE_NAMES_MAX * 8ul) : NULL;
    if (has_news && !names) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    size_t count = has_news ? holder_take_recalls(holder, names, CACHE_LEASE_NAMES_MAX) : 0;
    response.names = (ProtobufCBinaryData){ 8 * count, names };
    response.reign = holder->reign;
    response.asked = holder->sent;
    response.settled = holder_settled(cache_leases, holder);
    response.spare = count_spare(request);
    request->started_us = env_now_us(request->host->env); /* the wait does not count as latency */
    leave_holder(request);
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

/* Returns the holder's waiting promise request. */
static struct request *request_of(const struct holder *holder)
{
    return container_of(holder->question, struct promising, question)->request;
}

static uint64_t rights_of(const struct request *request)
{
    return request_is_judged(request) ? rights_mark(request->origin->principal->user, RIGHTS_READ)
                                      : 0;
}

static struct holder *renew_lease(struct request *request, const Cairn__V1__PromiseRequest *asked,
                                  int *status)
{
    struct cache_leases *cache_leases = request->host->cache_leases;
    struct holder *holder = cache_leases_find(cache_leases, asked->holder);
    if (holder && holder->reign == asked->reign) { /* even if the renewal is refused below */
        for (size_t at = 0; at + 8 <= asked->muted.len; at += 8) {
            holder_mute(cache_leases, holder, get_u64(asked->muted.data + at));
        }
        holder->sent = asked->heard < holder->sent ? asked->heard : holder->sent;
        holder_dropped(cache_leases, holder, asked->ends ? UINT64_MAX : asked->dropped);
    }
    if (holder && holder->question) {
        promise_answer(request_of(holder)); /* the new request replaces the waiting one */
    }
    *status = request->host->record_lease(request->host->ctx);
    if (*status == 0) {
        *status = cache_leases_renew(cache_leases, asked->holder, asked->reign, rights_of(request),
                                     &holder);
    }
    return *status == 0 ? holder : NULL;
}

static void promise_start(struct request *request, const struct frame *frame)
{
    const char *text;
    int status = check_level(request, &text);
    const Cairn__V1__PromiseRequest *asked = message_unpack(&cairn__v1__promise_request__descriptor,
                                                            &request->allocator, frame->message);
    request->promising = asked ? request_try_alloc(request, sizeof *request->promising) : NULL;
    if (!asked || !request->promising) {
        request_fail_unpack(request);
        return;
    }
    struct holder *holder = status == 0 ? renew_lease(request, asked, &status) : NULL;
    if (!holder) {
        request_fail(request, status, text);
        return;
    }
    *request->promising = (struct promising){ { holder }, request };
    holder->question = &request->promising->question;
    if (asked->ends) {
        leave_holder(request);
        holder_end(request->host->cache_leases, holder);
        request_fail(request, ERR_CANCELLED, NULL);
        return;
    }
    uint64_t latest_us = request->started_us + CACHE_LEASE_WAIT_US;
    request->deadline_us = request->deadline_us < latest_us ? request->deadline_us : latest_us;
    if (asked->at_once || asked->reign != holder->reign || holder_has_news(holder)) {
        promise_answer(request);
    }
}

void requests_notify_holders(struct requests *requests)
{
    struct cache_leases *cache_leases = requests->host.cache_leases;
    if (!cache_leases || !cache_leases_has_holders(cache_leases)) {
        return;
    }
    LIST_FOR_SAFE(at, &cache_leases->holders)
    {
        const struct holder *holder = container_of(at, struct holder, link);
        if (holder->question && holder_has_news(holder)) {
            promise_answer(request_of(holder));
        }
    }
}

const struct request_verb verb_promise = {
    .start = promise_start,
    .expire = promise_answer,
    .drop = leave_holder,
};

/* --- The verb hold */

static bool is_settled(const struct request *request, const struct unsettled *unsettled)
{
    const struct replica *replica = groups_find(request->host->groups, unsettled->group);
    const struct raft *raft = replica ? replica_raft(replica) : NULL;
    return !raft || raft->commit >= unsettled->index || raft->last_index < unsettled->index;
}

static void hold_check(struct request *request)
{
    struct holding *holding = request->holding;
    while (holding->count > 0 && is_settled(request, &holding->of[holding->count - 1])) {
        holding->count--;
    }
    if (holding->count > 0) {
        request_park(request);
        return;
    }
    Cairn__V1__HoldResponse response = CAIRN__V1__HOLD_RESPONSE__INIT;
    request->started_us = env_now_us(request->host->env);
    request_answer(request, 0, 0, &response.base, NULL, 0);
}

/* Records the log entries that are uncommitted and may still become visible. Returns false if out
 * of memory. */
static bool note_logs(struct request *request)
{
    const struct groups *groups = request->host->groups;
    size_t count = 0;
    for (int pass = 0; pass < 2; pass++) {
        if (pass == 1) {
            request->holding = request_try_alloc(request, sizeof *request->holding +
                                                              count * sizeof *request->holding->of);
        }
        if (pass == 1 && !request->holding) {
            return false;
        }
        for (size_t i = 1; i < groups->count; i++) {
            const struct raft *raft =
                groups->replicas[i] ? replica_raft(groups->replicas[i]) : NULL;
            if (raft && raft->last_index > raft->commit && pass == 0) {
                count++;
            } else if (raft && raft->last_index > raft->commit) {
                request->holding->of[request->holding->count++] =
                    (struct unsettled){ (uint32_t)i, raft->last_index };
            }
        }
    }
    return true;
}

static int update_directories(struct request *request, const Cairn__V1__HoldRequest *asked)
{
    struct cache_leases *cache_leases = request->host->cache_leases;
    struct holder *holder = cache_leases_find(cache_leases, asked->holder);
    if (!holder || holder->reign != asked->reign) {
        return ERR_NOT_FOUND;
    }
    struct span directory, left = span_of(asked->left.data, asked->left.len);
    struct span folders = span_of(asked->folders.data, asked->folders.len);
    while (cache_lease_next_directory(&left, &directory)) {
        holder_leave(cache_leases, holder, directory);
    }
    while (cache_lease_next_directory(&folders, &directory)) {
        bool may = !request_is_judged(request) ||
                   rights_list_some(request->origin->principal->user, directory);
        int status = may ? holder_hold(cache_leases, holder, directory) : ERR_DENIED;
        if (status != 0) {
            return status;
        }
    }
    return left.size + folders.size > 0 ? ERR_BAD_REQUEST : 0;
}

static void hold_start(struct request *request, const struct frame *frame)
{
    const char *text;
    int status = check_level(request, &text);
    const Cairn__V1__HoldRequest *asked =
        message_unpack(&cairn__v1__hold_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    status = status == 0 ? update_directories(request, asked) : status;
    if (status == 0 && !note_logs(request)) {
        status = ERR_NO_MEMORY;
    }
    if (status != 0) {
        request_fail(request, status, text);
        return;
    }
    hold_check(request);
}

static void hold_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

const struct request_verb verb_hold = {
    .start = hold_start,
    .look_again = hold_check,
    .expire = hold_expire,
};
