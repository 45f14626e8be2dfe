/* Moves row locks to the next primary, and ends those whose owners are gone.
 *
 * A primary that steps down does not know its successor yet, so it sends its locks to all nodes.
 * There they are *orphans*: no connection says whether the owner lives. So each connection that the
 * owner has used *vouches* for it: that node renews the orphans everywhere, until the owner's last
 * release. The old primary also keeps its copies, and passes on their releases.
 *
 * A primary without locks sends nothing. Its successor still learns that nothing more will come:
 * a node sends its locks when it sees a later term, and acknowledges entries only once that term is
 * on its disk. Both travel on the same connection.
 *
 *   connected ──handed over──▶ protected ──not renewed──▶ revocable ──wanted, or old──▶ removed
 *       └──────────────the connection closes─────────────────▲
 *
 * A revocable lock blocks nobody, but its owner can still commit if nobody has needed its key or
 * its room in the table. Any message here may be lost: a lock then ends early, which its owner
 * notices, or late.
 *
 * The node probes an owner's connection with TCP keepalives, and closes it after 10 seconds without
 * a reply. A live client makes its locks revocable too, when it replaces its connection to a node
 * that has stalled for three seconds. So a node keeps revocable locks for 15 minutes. It removes
 * them all earlier if a request would otherwise exceed a limit on the number of locks. Orphans are
 * renewed every second, and become revocable after a lapse of 12 seconds.
 *
 * A stopping node waits until the others have confirmed its locks. For R2 in row_locks.h, terms
 * that left no entry in the new primary's log do not count, because a primary grants nothing before
 * it has committed an entry. Waiters queue again at the new primary, in any order.
 *
 * The new primary waits for the locks, and does not resign meanwhile. The wait ends when they
 * arrive, or when the old primary answers in the new term, which shows that it had none. It also
 * ends when that node has been silent for the election timeout and 300 ms, or after 300 ms if it is
 * not connected. Even then the old primary may be alive, and about to hand its locks over. */
#include "request/lock/row_locks_private.h"

#include "wire/conn.h"

enum {
    ADOPT_US = 300 * 1000, /* how long a new primary waits for a predecessor that seems dead */
    RENEW_US = 1000 * 1000,
    PROTECTED_US = 12 * 1000 * 1000,
    REVOCABLE_US = 15 * 60 * 1000 * 1000,
    MESSAGE_LOCKS = 64,
};

static const uint64_t CONFIRMATION_ID = UINT64_MAX; /* no forwarded request has it */

static uint64_t now_us(const struct row_locks *locks)
{
    return env_now_us(locks->requests->host.env);
}

void lock_handover_broadcast(struct row_locks *locks, const Cairn__V1__RowLockRequest *message)
{
    const struct request_host *host = &locks->requests->host;
    size_t size = message_size(&message->base);
    uint8_t *packed = mem_try_alloc(env_gate(host->env, MEM_REQUEST), size);
    if (!packed) {
        return;
    }
    message_pack(&message->base, packed);
    bool is_handover = message->action == CAIRN__V1__ROW_LOCK_REQUEST__ACTION__HAND_OVER;
    bool is_confirmed = is_handover && message->is_complete;
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_ROW_LOCK,
                           .request_id = is_confirmed ? CONFIRMATION_ID : 0,
                           .hops = 1,
                           .epoch = host->groups->topology->epoch,
                           .time = host->hlc->time,
                           .message = span_of(packed, size) };
    for (size_t i = 0; i < host->links->count; i++) {
        struct peer_link *link = host->links->items[i];
        /* A handover is not repeated, so it also goes to a node that seems silent. */
        if (is_handover ? link->peer.conn != NULL : peer_link_works(link)) {
            locks->requests->peers[link->slot]->unconfirmed_handovers += is_confirmed;
            conn_send(link->conn, &frame, NULL);
        }
    }
    mem_free(packed);
}

static void make_orphan(struct row_locks *locks, struct row_lock *lock, bool is_protected)
{
    list_remove(&lock->origin_link);
    list_append(is_protected ? &locks->orphans : &locks->revocable, &lock->origin_link);
    lock->is_orphan = true;
    lock->is_revocable = !is_protected;
    lock->protected_until_us = now_us(locks) + (is_protected ? PROTECTED_US : 0);
}

/* --- Changes of the primary */

static void hand_over(struct row_locks *locks, struct lock_group *group, uint32_t number)
{
    Cairn__V1__RowLock items[MESSAGE_LOCKS], *pointers[MESSAGE_LOCKS];
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__HAND_OVER;
    message.group = number;
    message.term = group->term;
    message.locks = pointers;
    LIST_FOR_SAFE(link, &group->locks)
    {
        struct row_lock *lock = container_of(link, struct row_lock, group_link);
        if (lock->token == 0) {
            row_locks_remove(locks, lock); /* its owner asks the next primary */
            continue;
        }
        if (lock->term != group->term) {
            continue;
        }
        lock->owner->has_moved = true;
        Cairn__V1__RowLock *item = pointers[message.n_locks] = &items[message.n_locks];
        cairn__v1__row_lock__init(item);
        item->key = (ProtobufCBinaryData){ lock->row->key.size, (uint8_t *)lock->row->key.data };
        item->owner = lock->owner->node.hash;
        item->number = lock->number;
        item->strength = lock->strength;
        item->token = lock->token;
        item->is_revocable = lock->is_revocable;
        if (++message.n_locks == MESSAGE_LOCKS) {
            lock_handover_broadcast(locks, &message);
            message.n_locks = 0;
        }
    }
    message.is_complete = true;
    lock_handover_broadcast(locks, &message);
}

static void end_term(struct row_locks *locks, struct lock_group *group, uint32_t number)
{
    if (group->grants > 0 || !list_is_empty(&group->locks)) {
        hand_over(locks, group, number);
    }
    group->received_term = group->term;
    group->term = 0;
}

/* R2. A primary uses its table only after it has committed an entry, and a later primary has that
 * entry. So the terms after that of its last entry have granted nothing. */
static bool may_adopt(const struct lock_group *group, uint64_t term)
{
    return term >= group->previous_term && term < group->term;
}

static void begin_term(struct row_locks *locks, struct lock_group *group, const struct raft *raft)
{
    const struct peer_link *link =
        peer_links_find(locks->requests->host.links, group->previous_node);
    CHECK(raft->noop_index >= raft->log_start);
    group->term = raft->term;
    group->previous_term = raft_term_at(raft, raft->noop_index - 1);
    group->grants = group->used_index = 0;
    group->adopt_until_us = now_us(locks) + ADOPT_US;
    group->patience_us = raft->config.election_timeout_ms * 1000ULL + ADOPT_US;
    group->heard_us = link ? link->heard_us : 0;
    LIST_FOR(at, &group->locks)
    {
        struct row_lock *lock = container_of(at, struct row_lock, group_link);
        if (may_adopt(group, lock->term)) {
            lock->term = group->term;
            lock->index = 0;
        }
    }
}

void requests_follow_role(struct requests *requests, struct replica *replica)
{
    struct row_locks *locks = requests->row_locks;
    if (!locks || locks->is_closed || replica_group(replica) == 0) {
        return;
    }
    struct lock_group *group = row_locks_group(locks, replica_group(replica));
    uint64_t term = replica_is_primary(replica) ? replica_raft(replica)->term : 0;
    if (group->term != 0 && group->term != term) {
        end_term(locks, group, replica_group(replica));
    }
    if (group->term != term) {
        begin_term(locks, group, replica_raft(replica));
    }
    if (term == 0 && replica_leader_node(replica) != 0) {
        group->previous_node = replica_leader_node(replica);
    }
}

void row_locks_close(struct row_locks *locks)
{
    const struct peer_links *links = locks->requests->host.links;
    struct lock_group *group;
    size_t position = 0;
    uint64_t number;
    locks->is_closed = true;
    while ((group = hashtab_next(&locks->groups, &position, &number))) {
        if (group->term != 0) {
            end_term(locks, group, (uint32_t)number);
        }
    }
    for (size_t i = 0; i < links->count; i++) {
        const struct peer_link *link = links->items[i];
        if (link->peer.conn && locks->requests->peers[link->slot]->unconfirmed_handovers > 0) {
            conn_close(link->conn); /* writes the rest now; the loop may not turn again */
        }
    }
}

bool row_locks_are_leaving(const struct row_locks *locks)
{
    const struct peer_links *links = locks->requests->host.links;
    for (size_t i = 0; i < links->count; i++) {
        const struct peer_link *link = links->items[i];
        if (peer_link_works(link) &&
            locks->requests->peers[link->slot]->unconfirmed_handovers > 0) {
            return true;
        }
    }
    return false;
}

/* Whether the predecessor has sent all its locks, or has shown that it had none. */
static bool has_all_locks(const struct lock_group *group, const struct replica *replica)
{
    const struct raft *raft = replica_raft(replica);
    for (int i = 0; i < raft->peer_count; i++) {
        if (raft->progress[i].match > 0 && raft->progress[i].id != raft->config.self &&
            replica_node_of(replica, raft->progress[i].id) == group->previous_node) {
            return true;
        }
    }
    return group->received_term >= group->previous_term;
}

bool row_locks_are_arriving(struct row_locks *locks, const struct replica *replica)
{
    const struct lock_group *group = hashtab_find(&locks->groups, replica_group(replica));
    if (!group || group->term == 0 || group->adopt_until_us == 0 ||
        now_us(locks) >= group->heard_us + group->patience_us) {
        return false;
    }
    const struct peer_link *link =
        peer_links_find(locks->requests->host.links, group->previous_node);
    return link && link->peer.conn && !has_all_locks(group, replica);
}

bool lock_handover_is_awaited(struct row_locks *locks, const struct replica *replica)
{
    const struct lock_group *group = row_locks_group(locks, replica_group(replica));
    return group->adopt_until_us != 0 &&
           (now_us(locks) < group->adopt_until_us ? !has_all_locks(group, replica)
                                                  : row_locks_are_arriving(locks, replica));
}

void lock_handover_receive(struct row_locks *locks, const Cairn__V1__RowLockRequest *message)
{
    if (!groups_find(locks->requests->host.groups, message->group)) {
        return;
    }
    struct lock_group *group = row_locks_group(locks, message->group);
    if (group->term != 0 ? group->adopt_until_us == 0 || !may_adopt(group, message->term)
                         : message->term <= group->received_term) {
        return;
    }
    group->heard_us = now_us(locks);
    uint64_t term = group->term != 0 ? group->term : message->term;
    for (size_t i = 0; i < message->n_locks; i++) {
        struct row_lock *lock;
        row_locks_make_room(locks, NULL);
        if (row_locks_add(locks, message->group, term, message->locks[i], &lock) != 0) {
            continue;
        }
        lock->token = message->locks[i]->token;
        if (lock->is_orphan || !list_is_linked(&lock->origin_link)) {
            make_orphan(locks, lock, !message->locks[i]->is_revocable);
        }
    }
    if (message->is_complete && message->term > group->received_term) {
        group->received_term = message->term;
    }
}

/* --- Owners */

void lock_handover_vouch(struct row_locks *locks, struct request_origin *origin, uint64_t owner_id)
{
    origin->voucher.owner = owner_id;
    if (!list_is_linked(&origin->voucher.link)) {
        list_append(&locks->vouchers, &origin->voucher.link);
    }
}

void lock_handover_renew(struct row_locks *locks, uint64_t owner_id, bool is_gone)
{
    struct lock_owner *owner = lock_queue_find_owner(&locks->table, owner_id);
    if (!owner || list_is_empty(&locks->orphans)) {
        return;
    }
    LIST_FOR(link, &owner->locks)
    {
        struct row_lock *lock = container_of(link, struct row_lock, owner_link);
        if (lock->is_orphan && !lock->is_revocable) {
            make_orphan(locks, lock, !is_gone);
        }
    }
}

/* Tells all nodes whether the owner is still connected to this one. */
static void report_owner(struct row_locks *locks, uint64_t owner_id, bool is_gone)
{
    Cairn__V1__RowLockRequest message = CAIRN__V1__ROW_LOCK_REQUEST__INIT;
    message.action = CAIRN__V1__ROW_LOCK_REQUEST__ACTION__RENEW;
    message.owner = owner_id;
    message.is_gone = is_gone;
    lock_handover_broadcast(locks, &message);
    lock_handover_renew(locks, owner_id, is_gone);
}

void row_locks_disconnect(struct row_locks *locks, struct request_origin *origin)
{
    if (list_is_empty(&origin->row_locks) && !list_is_linked(&origin->voucher.link)) {
        return;
    }
    bool is_stopping = locks->requests->refusal != 0; /* the node has closed it */
    LIST_FOR_SAFE(link, &origin->row_locks)
    {
        struct row_lock *lock = container_of(link, struct row_lock, origin_link);
        if (lock->token == 0) {
            row_locks_remove(locks, lock);
        } else {
            make_orphan(locks, lock, is_stopping);
        }
    }
    if (list_is_linked(&origin->voucher.link) && !is_stopping) {
        report_owner(locks, origin->voucher.owner, true);
    }
    list_remove(&origin->voucher.link);
}

/* Whether the connection holds, awaits or vouches for a lock that its user could not take now. */
static bool has_forbidden_lock(struct row_locks *locks, struct request_origin *origin)
{
    const struct rights_user *user = origin->principal->user;
    LIST_FOR(link, &origin->row_locks)
    {
        const struct row_lock *lock = container_of(link, struct row_lock, origin_link);
        if (!row_lock_is_allowed(locks->requests, user, lock->row->key, lock->strength)) {
            return true;
        }
    }
    struct lock_owner *owner = lock_queue_find_owner(&locks->table, origin->voucher.owner);
    if (!owner || !list_is_linked(&origin->voucher.link)) {
        return false;
    }
    LIST_FOR(link, &owner->locks)
    {
        const struct row_lock *lock = container_of(link, struct row_lock, owner_link);
        if (lock->is_orphan && !lock->is_revocable &&
            !row_lock_is_allowed(locks->requests, user, lock->row->key, lock->strength)) {
            return true;
        }
    }
    return false;
}

void row_locks_follow_users(struct row_locks *locks)
{
    struct requests *requests = locks->requests;
    LIST_FOR(link, &requests->clients)
    {
        struct request_origin *origin = container_of(link, struct request_client, link)->origin;
        const struct account *before = origin->account;
        const struct account *now = accounts_identify(requests, origin);
        /* A removed user's certificate may now stand for the anonymous user. */
        if (requests->access.is_on &&
            (!now || (before && now != before) || has_forbidden_lock(locks, origin))) {
            row_locks_disconnect(locks, origin);
        }
    }
}

void row_locks_expire(struct row_locks *locks)
{
    uint64_t now = now_us(locks);
    deadlock_expire(&locks->detector, now);
    if (now < locks->next_renewal_us) {
        return;
    }
    LIST_FOR(link, &locks->vouchers)
    {
        report_owner(locks, container_of(link, struct row_lock_voucher, link)->owner, false);
    }
    locks->next_renewal_us = now + RENEW_US;
    LIST_FOR_SAFE(link, &locks->orphans)
    {
        struct row_lock *lock = container_of(link, struct row_lock, origin_link);
        if (now >= lock->protected_until_us) {
            make_orphan(locks, lock, false);
        }
    }
    LIST_FOR_SAFE(link, &locks->revocable)
    {
        struct row_lock *lock = container_of(link, struct row_lock, origin_link);
        if (now < lock->protected_until_us + REVOCABLE_US) {
            break;
        }
        row_locks_remove(locks, lock);
    }
}
