/* The verbs promise and hold, which serve cache leases. A "holder" is a client that caches the
 * contents of directories under a lease. replica/cache_leases.h has the rules, and
 * docs/internals/safety.md#cache-leases an overview.
 *
 * Each holder has one promise request waiting here, as a long poll. The request renews the lease
 * and acknowledges earlier recalls. Its answer carries the next recalls.
 *
 * A hold request adds directories to the lease. Its answer waits until every entry that was already
 * in this node's logs is committed or replaced, because no recall was sent for those entries.
 *
 * A *recall* asks a holder to drop a name from its cache, and an *incarnation* (`reign` in the
 * protocol) identifies one uninterrupted lease. The client is client/cache/lease_holder.c.
 * request.c calls the handlers in verb_lease_renew and verb_lease_acquire, and node/node.c calls
 * requests_notify_holders to send recalls. The holders belong to struct cache_leases, and a waiting
 * request only points to one. A hold for an unknown holder or an old incarnation fails with
 * ERR_NOT_FOUND, and the client repeats it after its next renewal.
 *
 * Each node tells the client how many nodes a lease can do without, and the client uses the least
 * of these numbers. A growing group has fewer members than the topology names. So a node counts
 * only the committed members of its groups, and reports 0 until it has opened a replica that is
 * planned for it. A group that is not of its planned size may drop an absent member, so it counts
 * as one smaller.
 *
 * A user gets a tree lease only with the right to list the whole tree. A directory of which the
 * user may list a part gets a *partial* lease. Its holder is recalled only for keys that it may
 * read, and does not cache its own writes there. Users who reach internal records through tickets
 * get no lease on them.
 *
 * When a user's read rights change, the node stops renewing and tells the holder to drop
 * everything, within 0.2 s. It keeps holding back writes until the holder confirms or the lease
 * expires. */
#include <sys/param.h>

#include "replica/cache_leases.h"
#include "request/request_private.h"
#include "request/usage/quota_list.h"

struct renewal {
    struct holder_question question;
    struct request *request;
    bool wants_groups;
};

struct acquisition {
    ProtobufCBinaryData grants;
    size_t count;
    struct unsettled {
        uint32_t group;
        uint64_t index;
    } of[]; /* per group, the last entry not yet known to be committed */
};

/* --- The verb promise */

static bool is_planned_on(const struct topology_partition *plan, uint64_t node_id)
{
    for (int i = 0; i < plan->replica_count; i++) {
        if (plan->replicas[i].node_id == node_id) {
            return true;
        }
    }
    return false;
}

/* Returns the number of nodes whose lease a holder can do without. Every majority of every group
 * still includes a node from which it has a lease.
 *
 * A growing group has fewer members than planned. The holder then has a lease from one of its
 * planned nodes, and uses the least number that any node reports. So such a node must count only
 * the members that it is sure of, and none before it has opened its replica. */
static uint32_t count_spare(const struct request *request)
{
    const struct groups *groups = request->host->groups;
    uint32_t spare = LIMIT_NODES;
    for (size_t i = 1; i < groups->topology->partition_count; i++) {
        const struct topology_partition *plan = &groups->topology->partitions[i];
        bool is_missing =
            !groups_find(groups, plan->group) && is_planned_on(plan, request->host->node_id);
        spare = MIN(spare, is_missing ? 0 : (uint32_t)plan->replica_count / 2);
    }
    for (size_t i = 1; i < groups->count; i++) {
        if (groups->replicas[i]) {
            const struct raft *raft = replica_raft(groups->replicas[i]);
            int members = MIN(raft->config.replica_count, raft_members_committed(raft)->count);
            /* A group that is not of its planned size may lose an absent member at any time. */
            members -= members > 0 && members != groups->topology->partitions[1].replica_count;
            spare = MIN(spare, (uint32_t)members / 2);
        }
    }
    return spare;
}

/* Whether the replica is a member of its group, whose members are on exactly the nodes that the
 * topology names, with no change under way. Replica ids are not compared: a member whose move was
 * called off keeps its id, although the topology has a new one. A node has only one replica of a
 * group, so the holder's count of nodes is a count of members. */
static bool votes_as_planned(const struct replica *replica, const struct topology_partition *plan)
{
    const struct raft *raft = replica_raft(replica);
    const struct raft_members *members = raft_members_newest(raft);
    int planned = 0;
    bool is_member = false;
    for (int i = 0; i < members->count; i++) {
        is_member |= members->items[i].id == raft->config.self;
        for (int j = 0; j < plan->replica_count; j++) {
            planned += members->items[i].node == plan->replicas[j].node_id;
        }
    }
    return is_member && !raft->is_suspect && members->index <= raft->commit &&
           planned == members->count && planned == plan->replica_count;
}

/* Sets the bits of the groups for which a holder may count this node alone (H7). */
static ProtobufCBinaryData list_groups(const struct request *request, uint8_t *bits)
{
    const struct groups *groups = request->host->groups;
    size_t size = (groups->count + 7) / 8;
    CHECK(size <= CACHE_LEASE_GROUPS_BYTES);
    memset(bits, 0, size);
    for (size_t i = 1; i < groups->topology->partition_count; i++) {
        const struct topology_partition *plan = &groups->topology->partitions[i];
        struct replica *replica = groups_find(groups, plan->group);
        if (replica && votes_as_planned(replica, plan)) {
            replica_fix_members(replica);
            bits[plan->group / 8] |= 1 << plan->group % 8;
        }
    }
    return (ProtobufCBinaryData){ size, bits };
}

static uint64_t rights_of(const struct request *request)
{
    return request_is_judged(request) ? rights_mark(request->origin->principal->user, RIGHTS_READ)
                                      : 0;
}

static void leave_holder(struct request *request)
{
    struct renewal *renewal = request->renewal;
    if (renewal && renewal->question.holder) {
        renewal->question.holder->seen_us = env_now_us(request->host->env);
        renewal->question.holder->question = NULL;
        renewal->question.holder = NULL;
    }
}

static void renew_answer(struct request *request)
{
    struct cache_leases *cache_leases = request->host->cache_leases;
    struct holder *holder = request->renewal->question.holder;
    Cairn__V1__PromiseResponse response = CAIRN__V1__PROMISE_RESPONSE__INIT;
    struct buf recalls = { 0 };
    const char *text;
    int status = 0;
    if (!holder) {
        request_fail(request, ERR_UNAVAILABLE, NULL);
        return;
    }
    /* The user's rights may have changed while the request waited. */
    if (request_judge_asker(request, &text) != 0 || rights_of(request) != holder->rights) {
        holder_hand_back(cache_leases, holder);
    }
    if (!holder->is_ending) {
        status = holder_take_recalls(cache_leases, holder, &recalls) ? 0 : ERR_NO_MEMORY;
    }
    response.recalls = (ProtobufCBinaryData){ recalls.size, recalls.data };
    response.ends = holder->is_ending;
    response.reign = holder->incarnation;
    response.asked = holder->sent;
    response.settled = holder_settled(cache_leases, holder, false);
    response.spare = count_spare(request);
    const struct quota_list *quotas = request_owner(request)->quotas;
    if (quotas) {
        response.quota_marks =
            (ProtobufCBinaryData){ quotas->marks.size, (uint8_t *)(uintptr_t)quotas->marks.data };
    }
    uint8_t groups[CACHE_LEASE_GROUPS_BYTES];
    if (request->renewal->wants_groups && !holder->is_ending) {
        response.groups = list_groups(request, groups);
        response.groups_epoch = request->host->groups->topology->epoch;
    }
    request->started_us = env_now_us(request->host->env); /* the wait does not count as latency */
    leave_holder(request);
    if (status != 0) {
        request_fail(request, status, NULL);
    } else {
        request_answer(request, 0, 0, &response.base, NULL, 0);
    }
    buf_fini(&recalls);
}

/* Returns the holder's waiting promise request. */
static struct request *request_of(const struct holder *holder)
{
    return container_of(holder->question, struct renewal, question)->request;
}

/* Takes the acknowledgements of a request. Returns false if they end the holder. */
static bool take_acknowledgements(struct cache_leases *cache_leases, struct holder *holder,
                                  const Cairn__V1__PromiseRequest *asked)
{
    if (asked->ends) { /* H6 */
        holder_end(cache_leases, holder);
        return false;
    }
    if (holder_owed_us(cache_leases, holder) > CACHE_LEASE_SLOW_US) {
        holder->refused_until_us = env_now_us(cache_leases->env) + CACHE_LEASE_PAUSE_US;
    }
    holder->sent = asked->heard < holder->sent ? asked->heard : holder->sent;
    holder_dropped(cache_leases, holder, asked->dropped);
    return true;
}

static int renew_lease(struct request *request, const Cairn__V1__PromiseRequest *asked,
                       struct holder **out, struct err *err)
{
    struct cache_leases *cache_leases = request->host->cache_leases;
    struct holder *holder = cache_leases_find(cache_leases, asked->holder);
    uint64_t incarnation = asked->reign;
    if (asked->sequence == 0) {
        err_set(err, ERR_BAD_REQUEST, "the renewal of a cache lease has no sequence number");
        return ERR_BAD_REQUEST;
    }
    if (holder && asked->sequence < holder->sequence) {
        return ERR_CANCELLED; /* it comes from an earlier connection */
    }
    if (!holder && !asked->ends) {
        int refusal = accounts_judge(request_owner(request), request->account, SHARE_LEASE_HOLDERS,
                                     cache_leases->holders.count, err);
        if (refusal != 0) {
            return refusal;
        }
    }
    if (holder && holder->question) { /* the client has given up the waiting request */
        request_fail(request_of(holder), ERR_CANCELLED, NULL);
    }
    if (holder && holder->incarnation == incarnation &&
        !take_acknowledgements(cache_leases, holder, asked)) {
        incarnation = 0;
    }
    int status = asked->ends ? ERR_CANCELLED : request->host->record_lease(request->host->ctx);
    if (status == 0) {
        status =
            cache_leases_renew(cache_leases, asked->holder, incarnation, rights_of(request), out);
    }
    if (status == 0) {
        (*out)->sequence = asked->sequence;
    }
    if (status == 0 && request->account && !(*out)->share) {
        account_take(request->account, SHARE_LEASE_HOLDERS);
        (*out)->share = &request->account->load.held[SHARE_LEASE_HOLDERS];
    }
    if (status == 0 && request->origin->client) {
        request->origin->client->holder = asked->holder;
    }
    return status;
}

static void renew_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__PromiseRequest *asked = message_unpack(&cairn__v1__promise_request__descriptor,
                                                            &request->allocator, frame->message);
    request->renewal = asked ? request_try_alloc(request, sizeof *request->renewal) : NULL;
    if (!asked || !request->renewal) {
        request_fail_unpack(request);
        return;
    }
    struct holder *holder = NULL;
    *request->renewal = (struct renewal){ .request = request, .wants_groups = asked->wants_groups };
    struct err err;
    err.code = 0;
    int status = renew_lease(request, asked, &holder, &err);
    if (status != 0) {
        request_fail(request, status, err.code != 0 ? err.text : NULL);
        return;
    }
    request->renewal->question.holder = holder;
    holder->question = &request->renewal->question;
    uint64_t latest_us = request->started_us + CACHE_LEASE_WAIT_US;
    request->deadline_us = request->deadline_us < latest_us ? request->deadline_us : latest_us;
    if (asked->at_once || asked->reign != holder->incarnation || holder_has_news(holder)) {
        renew_answer(request);
    }
}

void requests_notify_holders(struct requests *requests)
{
    struct cache_leases *cache_leases = requests->host.cache_leases;
    while (cache_leases && !list_is_empty(&cache_leases->news)) {
        const struct holder *holder =
            container_of(list_take_first(&cache_leases->news), struct holder, in_news);
        if (holder->question && holder_has_news(holder)) {
            renew_answer(request_of(holder));
        }
    }
}

const struct request_verb verb_lease_renew = {
    .start = renew_start,
    .expire = renew_answer,
    .drop = leave_holder,
};

/* --- The verb hold */

static bool is_settled(const struct request *request, const struct unsettled *unsettled)
{
    const struct replica *replica = groups_find(request->host->groups, unsettled->group);
    const struct raft *raft = replica ? replica_raft(replica) : NULL;
    return !raft || raft->commit >= unsettled->index || raft->last_index < unsettled->index;
}

static void acquire_check(struct request *request)
{
    struct acquisition *acquisition = request->acquisition;
    while (acquisition->count > 0 &&
           is_settled(request, &acquisition->of[acquisition->count - 1])) {
        acquisition->count--;
    }
    if (acquisition->count > 0) {
        request_park(request);
        return;
    }
    Cairn__V1__HoldResponse response = CAIRN__V1__HOLD_RESPONSE__INIT;
    response.grants = acquisition->grants;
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
            request->acquisition = request_try_alloc(
                request, sizeof *request->acquisition + count * sizeof *request->acquisition->of);
        }
        if (pass == 1 && !request->acquisition) {
            return false;
        }
        for (size_t i = 1; i < groups->count; i++) {
            const struct raft *raft =
                groups->replicas[i] ? replica_raft(groups->replicas[i]) : NULL;
            if (raft && raft->last_index > raft->commit && pass == 0) {
                count++;
            } else if (raft && raft->last_index > raft->commit) {
                request->acquisition->of[request->acquisition->count++] =
                    (struct unsettled){ (uint32_t)i, raft->last_index };
            }
        }
    }
    return true;
}

/* Copies the key ranges that the user may list into the holder. Returns false if out of memory. */
static bool note_readable(const struct request *request, struct holder *holder)
{
    const struct rights_ranges *ranges = &request->origin->principal->user->listed;
    size_t size = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        size += 6 + ranges->items[i].prefix.size + ranges->items[i].end.size;
    }
    buf_clear(&holder->readable);
    if (!buf_try_reserve(&holder->readable, env_gate(request->host->env, MEM_REQUEST), size)) {
        return false;
    }
    for (size_t i = 0; i < ranges->count; i++) {
        cache_lease_append_item(&holder->readable,
                                (struct cache_lease_item){ 0, ranges->items[i].prefix });
        cache_lease_append_item(&holder->readable,
                                (struct cache_lease_item){ 0, ranges->items[i].end });
    }
    return true;
}

/* Carries out one item. A tree lease needs the right to list the whole tree, because the user can
 * read internal keys with tickets that say nothing about their directories. */
static int change_lease(const struct request *request, struct holder *holder,
                        struct cache_lease_item item, bool *is_partial)
{
    uint8_t kind = cache_lease_kind_of(item.kind);
    if (kind >= CACHE_LEASE_KINDS || !cache_lease_is_directory(item.path) ||
        (kind == CACHE_LEASE_NAME && item.path.size == 0)) {
        return ERR_BAD_REQUEST;
    }
    const struct rights_user *user =
        request_is_judged(request) ? request->origin->principal->user : NULL;
    struct span directory = cache_lease_directory_of(item);
    bool is_wanted = !(item.kind & CACHE_LEASE_RETURN) && !cache_lease_is_suppression(kind);
    *is_partial = user && is_wanted && !rights_list(user, directory);
    if (*is_partial && (kind == CACHE_LEASE_TREE || !rights_list_some(user, directory))) {
        return ERR_DENIED;
    }
    if (*is_partial && holder->readable.size == 0 && !note_readable(request, holder)) {
        return ERR_NO_MEMORY;
    }
    return holder_change(request->host->cache_leases, holder, item, *is_partial);
}

static int change_leases(struct request *request, const Cairn__V1__HoldRequest *asked,
                         ProtobufCBinaryData *grants)
{
    struct holder *holder = cache_leases_find(request->host->cache_leases, asked->holder);
    if (!holder || holder->incarnation != asked->reign || asked->sequence < holder->sequence ||
        holder->rights != rights_of(request)) {
        return ERR_NOT_FOUND;
    }
    holder->sequence = asked->sequence;
    if (asked->exempt) {
        holder->session = (struct session_id){ asked->exempt->id_high, asked->exempt->id_low };
        holder->exempt_from = asked->exempt->number;
    }
    grants->data = request_try_alloc(request, CACHE_LEASE_DIRECTORIES_MAX);
    if (!grants->data) {
        return ERR_NO_MEMORY;
    }
    struct span rest = span_of(asked->items.data, asked->items.len);
    struct cache_lease_item item;
    while (grants->len < CACHE_LEASE_DIRECTORIES_MAX && cache_lease_next_item(&rest, &item)) {
        bool is_partial;
        int status = change_lease(request, holder, item, &is_partial);
        if (status == ERR_BAD_REQUEST) {
            return status;
        }
        grants->data[grants->len++] = status != 0  ? CACHE_LEASE_REFUSED
                                      : is_partial ? CACHE_LEASE_PARTIAL
                                                   : CACHE_LEASE_GRANTED;
    }
    return rest.size > 0 ? ERR_BAD_REQUEST : 0;
}

static void acquire_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__HoldRequest *asked =
        message_unpack(&cairn__v1__hold_request__descriptor, &request->allocator, frame->message);
    if (!asked) {
        request_fail_unpack(request);
        return;
    }
    ProtobufCBinaryData grants = { 0 };
    int status = change_leases(request, asked, &grants);
    if (status == 0 && !note_logs(request)) {
        status = ERR_NO_MEMORY;
    }
    if (status != 0) {
        request_fail(request, status, NULL);
        return;
    }
    request->acquisition->grants = grants;
    acquire_check(request);
}

static void acquire_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

const struct request_verb verb_lease_acquire = {
    .start = acquire_start,
    .look_again = acquire_check,
    .expire = acquire_expire,
};
