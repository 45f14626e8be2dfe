/* The verb pin: a node's part in taking a read snapshot, and its list of the existing snapshots.
 * snapshot.h describes the protocol and its terms.
 *
 * A node has one hold at a time. The hold begins with HOLD, and ends with KEEP, VOID or a timeout.
 * A KEEP is refused if the hold has already ended for any reason, so the pins of an interrupted
 * hold are never read.
 *
 * Only nodes send this verb (verb_snapshot.c); VOID cancels an attempt, and DROP releases one
 * reader's share of a snapshot. node/node.c calls requests_pin in each turn of the event loop to
 * complete a HOLD. A hold pauses commits, so every way of ending one must go through
 * snapshot_hold_end, which resumes them. The hold owns the store snapshot until KEEP moves it to
 * the list. A listed snapshot is freed with its last reader, when it expires, or when it is idle
 * and its place is needed. */
#include "base/check.h"
#include "base/hash.h"
#include "request/snapshot/snapshot_private.h"

enum {
    /* A snapshot that has not been read for this long is idle. It may be dropped when there are too
     * many, and does not delay the removal of a replica or a node. */
    IDLE_US = 10 * 1000 * 1000,
    PREPARED_MAX =
        /* limit on pending transactions in the held groups, so that their ids fit in a message */
    16 * 1024,
};

/* Only the coordinator knows who the readers are. A snapshot counts once toward the share of each
 * of their accounts. */
struct snapshot_reader {
    struct list link;
    uint64_t id;
    struct account *account;
    char client[];
};

struct snapshot {
    struct list link;
    struct list known_readers;
    uint64_t id, made_us, read_us;
    struct store_snapshot *store_snapshot; /* NULL if this node holds no part of it */
    uint32_t readers, left;
    uint8_t has_ended[SNAPSHOT_READERS / 8];
    size_t group_count;
    uint64_t holders[]; /* node id by group; 0 for none */
};

/* --- Ids */

static uint64_t node_bits(uint64_t id)
{
    return id & ((1U << SNAPSHOT_NODE_BITS) - 1);
}

/* Whether the node ranks before `rival`, which may be 0, as the coordinator of this snapshot. */
static bool outranks(uint64_t node_id, uint64_t rival, uint64_t id)
{
    uint64_t salt = hash_u64(snapshot_of_id(id));
    return rival == 0 || hash_u64(node_id ^ salt) > hash_u64(rival ^ salt);
}

/* Returns the first in rank of the other nodes that fit this id, or 0. */
static uint64_t find_coordinator(const struct request_host *host, uint64_t id)
{
    const struct topology *topology = host->groups->topology;
    uint64_t first = 0;
    for (size_t i = 0; i < topology->node_count; i++) {
        uint64_t node_id = topology->nodes[i].id;
        if (node_id != host->node_id && node_bits(node_id) == node_bits(id) &&
            outranks(node_id, first, id)) {
            first = node_id;
        }
    }
    return first;
}

uint64_t snapshot_make_id(const struct request_host *host)
{
    const uint64_t step = 1ULL << (SNAPSHOT_NODE_BITS + SNAPSHOT_READER_BITS);
    uint64_t id = (env_random_u64(host->env) & ~(step - 1)) | node_bits(host->node_id);
    while (id < step || !outranks(host->node_id, find_coordinator(host, id), id)) {
        id += step;
    }
    return id;
}

/* --- Existing snapshots */

static struct snapshot *find(const struct snapshots *snapshots, uint64_t id)
{
    LIST_FOR(link, &snapshots->known)
    {
        struct snapshot *snapshot = container_of(link, struct snapshot, link);
        if (snapshot->id == snapshot_of_id(id)) {
            return snapshot;
        }
    }
    return NULL;
}

static struct snapshot_reader *find_reader(const struct snapshot *snapshot,
                                           const struct account *account)
{
    LIST_FOR(link, &snapshot->known_readers)
    {
        struct snapshot_reader *reader = container_of(link, struct snapshot_reader, link);
        if (reader->account == account) {
            return reader;
        }
    }
    return NULL;
}

static void forget_reader(struct snapshot *snapshot, struct snapshot_reader *reader)
{
    list_remove(&reader->link);
    if (!find_reader(snapshot, reader->account)) {
        account_release(reader->account, SHARE_READ_SNAPSHOTS);
    }
    mem_free(reader);
}

void snapshots_note_reader(struct snapshots *snapshots, uint64_t id, struct account *account,
                           const char *client)
{
    struct snapshot *snapshot = find(snapshots, id);
    size_t size = strlen(client) + 1;
    struct mem_gate *gate = env_gate(snapshots->requests->host.env, MEM_REQUEST);
    struct snapshot_reader *reader = snapshot ? mem_try_zalloc(gate, sizeof *reader + size) : NULL;
    if (!reader) {
        return;
    }
    if (!find_reader(snapshot, account)) {
        account_take(account, SHARE_READ_SNAPSHOTS);
    }
    reader->id = id;
    reader->account = account;
    memcpy(reader->client, client, size);
    list_append(&snapshot->known_readers, &reader->link);
}

void snapshots_list_readers(const struct snapshots *snapshots,
                            void (*visit)(void *arg, const struct account *account,
                                          const char *client),
                            void *arg)
{
    LIST_FOR(link, &snapshots->known)
    {
        const struct snapshot *snapshot = container_of(link, struct snapshot, link);
        LIST_FOR(at, &snapshot->known_readers)
        {
            const struct snapshot_reader *reader = container_of(at, struct snapshot_reader, link);
            visit(arg, reader->account, reader->client);
        }
    }
}

static void forget(struct snapshots *snapshots, struct snapshot *snapshot)
{
    LIST_FOR_SAFE(link, &snapshot->known_readers)
    {
        forget_reader(snapshot, container_of(link, struct snapshot_reader, link));
    }
    list_remove(&snapshot->link);
    snapshots->count--;
    store_snapshot_close(snapshot->store_snapshot);
    mem_free(snapshot);
}

void snapshots_forget_all(struct snapshots *snapshots)
{
    while (!list_is_empty(&snapshots->known)) {
        forget(snapshots, container_of(snapshots->known.next, struct snapshot, link));
    }
}

void snapshots_expire(struct snapshots *snapshots, uint64_t now_us)
{
    while (!list_is_empty(&snapshots->known)) {
        struct snapshot *oldest = container_of(snapshots->known.next, struct snapshot, link);
        if (now_us - oldest->made_us < LIMIT_SNAPSHOT_MS * 1000ull) {
            break;
        }
        forget(snapshots, oldest);
    }
}

/* --- Tracking use */

static void note_read(struct snapshots *snapshots, struct snapshot *snapshot, uint64_t at_us)
{
    snapshot->read_us = at_us > snapshot->read_us ? at_us : snapshot->read_us;
    snapshots->read_us = at_us > snapshots->read_us ? at_us : snapshots->read_us;
}

static bool is_read(const struct snapshot *snapshot, uint64_t now_us)
{
    return now_us < snapshot->read_us + IDLE_US;
}

bool snapshots_need(const struct snapshots *snapshots, struct replica *replica, uint64_t now_us)
{
    LIST_FOR(link, &snapshots->known)
    {
        const struct snapshot *snapshot = container_of(link, struct snapshot, link);
        if (snapshot->store_snapshot && is_read(snapshot, now_us) &&
            store_snapshot_is_settled(snapshot->store_snapshot, replica_store(replica))) {
            return true;
        }
    }
    return false;
}

bool snapshots_are_held_elsewhere(const struct snapshots *snapshots, uint32_t group)
{
    LIST_FOR(link, &snapshots->known)
    {
        const struct snapshot *snapshot = container_of(link, struct snapshot, link);
        uint64_t holder = group < snapshot->group_count ? snapshot->holders[group] : 0;
        if (holder != 0 && holder != snapshots->requests->host.node_id) {
            return true;
        }
    }
    return false;
}

bool snapshots_are_read(const struct snapshots *snapshots, bool lately, uint64_t now_us)
{
    LIST_FOR(link, &snapshots->known)
    {
        if (is_read(container_of(link, struct snapshot, link), now_us)) {
            return true;
        }
    }
    return lately && snapshots->read_us != 0 && now_us < snapshots->read_us + IDLE_US;
}

/* --- Eviction, readers and lookup */

uint64_t snapshots_find_idle(const struct snapshots *snapshots, const struct account *account,
                             uint64_t now_us)
{
    const struct snapshot *idle = NULL;
    LIST_FOR(link, &snapshots->known)
    {
        const struct snapshot *snapshot = container_of(link, struct snapshot, link);
        if (!is_read(snapshot, now_us) && (!idle || snapshot->read_us < idle->read_us) &&
            (!account || find_reader(snapshot, account))) {
            idle = snapshot;
        }
    }
    return !idle ? 0 : account ? find_reader(idle, account)->id : idle->id;
}

/* Makes room for one more snapshot by dropping an idle one. Returns false if all are in use. */
static bool make_room(struct snapshots *snapshots, uint64_t now_us)
{
    if (snapshots->count <
        share_capacity(SHARE_READ_SNAPSHOTS, snapshots->requests->access.is_on)) {
        return true;
    }
    uint64_t idle = snapshots_find_idle(snapshots, NULL, now_us);
    if (idle != 0) {
        forget(snapshots, find(snapshots, idle));
    }
    return idle != 0;
}

static void end_reader(struct snapshots *snapshots, uint64_t id)
{
    struct snapshot *snapshot = find(snapshots, id);
    uint32_t reader = snapshot_reader(id);
    if (!snapshot || snapshot->has_ended[reader / 8] & 1u << reader % 8) {
        return;
    }
    snapshot->has_ended[reader / 8] |= (uint8_t)(1u << reader % 8);
    LIST_FOR_SAFE(link, &snapshot->known_readers)
    {
        struct snapshot_reader *known = container_of(link, struct snapshot_reader, link);
        if (known->id == id) {
            forget_reader(snapshot, known);
            break;
        }
    }
    if (--snapshot->left == 0) {
        forget(snapshots, snapshot);
    }
}

uint64_t snapshot_holder(const struct request *request, uint64_t id, uint32_t group)
{
    struct snapshot *snapshot = find(snapshots_of(request), id);
    if (snapshot) {
        note_read(snapshots_of(request), snapshot, request->started_us);
        return group < snapshot->group_count ? snapshot->holders[group] : 0;
    }
    return find_coordinator(request->host, id);
}

struct store_snapshot *snapshot_local(const struct request *request, uint64_t id)
{
    struct snapshot *snapshot = find(snapshots_of(request), id);
    if (!snapshot) {
        return NULL;
    }
    note_read(snapshots_of(request), snapshot, env_now_us(request->host->env));
    return snapshot->store_snapshot;
}

/* --- HOLD */

void snapshot_hold_end(struct snapshots *snapshots)
{
    struct snapshot_hold *hold = &snapshots->hold;
    const struct request_host *host = &snapshots->requests->host;
    env_timer_stop(host->env, &hold->timer);
    for (size_t i = 0; hold->id != 0 && i < hold->count; i++) {
        struct replica *replica = groups_find(host->groups, hold->held[i].group);
        if (replica) {
            replica_release(replica);
        }
    }
    store_snapshot_close(hold->store_snapshot);
    mem_free(hold->held);
    hold->id = hold->count = 0;
    hold->store_snapshot = NULL;
    hold->held = NULL;
}

/* Ends the hold without a snapshot, and fails its request if that is still unanswered. */
static void give_up(struct snapshots *snapshots, int status)
{
    struct request *request = snapshots->hold.request;
    snapshots->hold.request = NULL;
    snapshot_hold_end(snapshots);
    if (request) {
        request_fail(request, status, NULL);
    }
}

static void hold_timed_out(struct env_timer *timer)
{
    struct snapshot_hold *hold = container_of(timer, struct snapshot_hold, timer);
    give_up(container_of(hold, struct snapshots, hold), ERR_TIMEOUT);
}

void snapshot_hold_init(struct snapshots *snapshots)
{
    snapshots->hold.timer.fire = hold_timed_out;
}

static void answer_hold(struct request *request, Cairn__V1__PinResponse *response)
{
    response->node_id = request->host->node_id;
    request_answer(request, 0, 0, &response->base, NULL, 0);
}

static void hold(struct request *request, const Cairn__V1__PinRequest *asked)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_hold *hold = &snapshots->hold;
    const struct groups *groups = request->host->groups;
    if (hold->id != 0 || !make_room(snapshots, env_now_us(request->host->env))) {
        request_fail(request, ERR_BUSY, NULL);
        return;
    }
    hold->held = mem_try_zalloc(env_gate(request->host->env, MEM_REQUEST),
                                groups->count * sizeof *hold->held);
    if (!hold->held) {
        request_fail(request, ERR_NO_MEMORY, NULL);
        return;
    }
    for (uint32_t i = 1; i < groups->count; i++) {
        struct replica *replica = groups->replicas[i];
        if (replica && replica_hold(replica)) {
            hold->held[hold->count++] =
                (struct snapshot_held){ .group = i, .term = replica_raft(replica)->term };
        }
    }
    hold->id = asked->id;
    hold->request = request;
    if (hold->count == 0) {
        Cairn__V1__PinResponse response = CAIRN__V1__PIN_RESPONSE__INIT;
        hold->request = NULL;
        snapshot_hold_end(snapshots);
        answer_hold(request, &response);
        return;
    }
    env_timer_start(request->host->env, &hold->timer,
                    asked->hold_us < REQUEST_PAUSE_US_MAX ? asked->hold_us : REQUEST_PAUSE_US_MAX);
}

/* Adds the ids of the held groups' prepared and decided transactions to the response. Returns false
 * if out of memory or if there are too many. */
static bool list_txns(struct request *request, const struct snapshot_hold *hold,
                      Cairn__V1__PinResponse *response)
{
    size_t count = 0;
    for (size_t i = 0; i < hold->count; i++) {
        struct replica *replica = groups_find(request->host->groups, hold->held[i].group);
        const struct txn_table *txns = store_replica_txns(replica_store(replica));
        size_t key_locks = txns->lock_count - txns->range_count;
        count += txns->entries.count - key_locks;
    }
    uint8_t *prepared = count ? request_try_alloc(request, 2 * count * TXN_ID_BYTES) : NULL;
    if (count == 0 || !prepared) {
        return count == 0;
    }
    uint8_t *decided = prepared + count * TXN_ID_BYTES;
    response->prepared.data = prepared;
    response->decided.data = decided;
    for (size_t i = 0; i < hold->count; i++) {
        struct replica *replica = groups_find(request->host->groups, hold->held[i].group);
        const struct txn_table *txns = store_replica_txns(replica_store(replica));
        LIST_FOR(link, &txns->prepared)
        {
            txn_id_pack(&container_of(link, struct txn_prepared, link)->id,
                        prepared + response->prepared.len);
            response->prepared.len += TXN_ID_BYTES;
        }
        LIST_FOR(link, &txns->decisions)
        {
            const struct txn_decision *decision = container_of(link, struct txn_decision, link);
            if (!decision->is_confirmed) {
                txn_id_pack(&decision->id, decided + response->decided.len);
                response->decided.len += TXN_ID_BYTES;
            }
        }
    }
    return (response->prepared.len + response->decided.len) / TXN_ID_BYTES <= PREPARED_MAX;
}

/* Opens the store snapshot and answers the HOLD. All held replicas have applied their committed
 * entries. */
static void pin(struct snapshots *snapshots)
{
    struct snapshot_hold *hold = &snapshots->hold;
    struct request *request = hold->request;
    Cairn__V1__PinResponse response = CAIRN__V1__PIN_RESPONSE__INIT;
    struct store_replica **replicas = request_try_alloc(request, hold->count * sizeof *replicas);
    response.groups = request_try_alloc(request, hold->count * sizeof *response.groups);
    if (!replicas || !response.groups || !list_txns(request, hold, &response)) {
        give_up(snapshots, ERR_BUSY);
        return;
    }
    for (size_t i = 0; i < hold->count; i++) {
        struct replica *replica = groups_find(request->host->groups, hold->held[i].group);
        replicas[i] = replica_store(replica);
        response.groups[response.n_groups++] = hold->held[i].group;
    }
    hold->store_snapshot = store_snapshot_open(replicas, hold->count);
    if (!hold->store_snapshot) {
        give_up(snapshots, ERR_NO_MEMORY);
        return;
    }
    hold->request = NULL;
    answer_hold(request, &response);
}

void requests_pin(struct requests *requests)
{
    struct snapshots *snapshots = requests->snapshots;
    struct snapshot_hold *hold = &snapshots->hold;
    for (size_t i = 0; hold->request && i < hold->count; i++) {
        struct replica *replica = groups_find(requests->host.groups, hold->held[i].group);
        if (!replica || !replica_is_primary(replica) ||
            replica_raft(replica)->term != hold->held[i].term) {
            give_up(snapshots, ERR_NOT_PRIMARY);
        } else if (!replica_is_level(replica)) {
            return;
        }
    }
    if (hold->request) {
        pin(snapshots);
    }
}

/* --- KEEP */

struct snapshot_pin {
    uint64_t id;
    bool nobody_waited;         /* the hold delayed no write */
    struct snapshot_held *held; /* each confirms by a read that the primary is still here */
    size_t count, left;
};

static void on_led(struct replica_read *read, int status)
{
    struct snapshot_held *held = container_of(read, struct snapshot_held, read);
    struct request *request = held->request;
    bool has_led = status == 0 && replica_raft(held->replica)->term == held->term;
    held->replica = NULL;
    if (!has_led) {
        struct snapshot *snapshot = find(snapshots_of(request), request->pin->id);
        if (snapshot) {
            forget(snapshots_of(request), snapshot);
        }
        request_fail(request, ERR_NOT_PRIMARY, NULL);
    } else if (--request->pin->left == 0) {
        Cairn__V1__PinResponse response = CAIRN__V1__PIN_RESPONSE__INIT;
        response.nobody_waited = request->pin->nobody_waited;
        answer_hold(request, &response);
    }
}

static uint64_t holder_at(const Cairn__V1__PinRequest *asked, size_t i)
{
    return get_u64(asked->nodes.data + i * sizeof(uint64_t));
}

/* Adds the snapshot to this node's list. Returns NULL if out of memory. */
static struct snapshot *remember(struct request *request, const Cairn__V1__PinRequest *asked)
{
    struct snapshots *snapshots = snapshots_of(request);
    uint32_t count = 0;
    for (size_t i = 0; i < asked->n_groups; i++) {
        count = asked->groups[i] >= count ? asked->groups[i] + 1 : count;
    }
    struct snapshot *snapshot =
        mem_try_zalloc(env_gate(request->host->env, MEM_REQUEST),
                       sizeof *snapshot + count * sizeof snapshot->holders[0]);
    if (!snapshot) {
        return NULL;
    }
    snapshot->id = asked->id;
    list_init(&snapshot->known_readers);
    snapshot->made_us = env_now_us(request->host->env);
    note_read(snapshots, snapshot, snapshot->made_us);
    snapshot->readers = snapshot->left = asked->readers;
    snapshot->group_count = count;
    for (size_t i = 0; i < asked->n_groups; i++) {
        snapshot->holders[asked->groups[i]] = holder_at(asked, i);
    }
    list_append(&snapshots->known, &snapshot->link);
    snapshots->count++;
    return snapshot;
}

static bool is_sound(const Cairn__V1__PinRequest *asked)
{
    bool is_keep = asked->step == CAIRN__V1__PIN_REQUEST__STEP__KEEP;
    bool is_sound = asked->id != 0 && asked->nodes.len == asked->n_groups * sizeof(uint64_t) &&
                    (!is_keep || asked->readers > 0) && asked->readers <= SNAPSHOT_READERS &&
                    asked->decided.len % TXN_ID_BYTES == 0;
    for (size_t i = 0; i < asked->n_groups; i++) {
        is_sound = is_sound && asked->groups[i] <= LIMIT_PARTITIONS_MAX;
    }
    return is_sound;
}

/* Begins the store snapshot with the transactions that belong to it. Returns false if out of
 * memory, or if a held group has changed anyway, under another primary. */
static bool begin_store_snapshot(struct request *request, const Cairn__V1__PinRequest *asked,
                                 struct store_snapshot *store_snapshot)
{
    size_t count = asked->decided.len / TXN_ID_BYTES;
    struct txn_id *ids = count ? request_try_alloc(request, count * sizeof *ids) : NULL;
    for (size_t i = 0; ids && i < count; i++) {
        ids[i] = txn_id_unpack(asked->decided.data + i * TXN_ID_BYTES);
    }
    return (count == 0 || ids) && store_snapshot_begin(store_snapshot, ids, count);
}

static void keep(struct request *request, const Cairn__V1__PinRequest *asked)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_hold *hold = &snapshots->hold;
    struct snapshot_pin *pin = request_try_alloc(request, sizeof *pin);
    bool is_held = hold->id == asked->id && hold->store_snapshot;
    bool is_holder = false;
    for (size_t i = 0; i < asked->n_groups; i++) {
        is_holder = is_holder || holder_at(asked, i) == request->host->node_id;
    }
    if (is_holder && !is_held) {
        request_fail(request, ERR_TIMEOUT,
                     "the pause of commits for the read snapshot has already ended");
        return;
    }
    struct snapshot *snapshot =
        pin && (!is_held || begin_store_snapshot(request, asked, hold->store_snapshot))
            ? remember(request, asked)
            : NULL;
    if (!snapshot) {
        request_fail(request, ERR_BUSY, NULL);
        return;
    }
    if (!is_holder) {
        Cairn__V1__PinResponse response = CAIRN__V1__PIN_RESPONSE__INIT;
        response.nobody_waited = true;
        answer_hold(request, &response);
        return;
    }
    *pin = (struct snapshot_pin){ asked->id, true, hold->held, hold->count, hold->count };
    request->pin = pin;
    snapshot->store_snapshot = hold->store_snapshot;
    hold->store_snapshot = NULL;
    for (size_t i = 0; i < pin->count; i++) {
        struct snapshot_held *held = &pin->held[i];
        held->replica = groups_find(request->host->groups, held->group);
        if (held->replica && replica_release(held->replica)) {
            pin->nobody_waited = false;
        }
    }
    hold->held = NULL;
    hold->count = 0;
    snapshot_hold_end(snapshots);
    for (size_t i = 0; i < pin->count; i++) {
        struct snapshot_held *held = &pin->held[i];
        if (!held->replica) {
            request_fail(request, ERR_NOT_PRIMARY, NULL);
            return;
        }
        held->request = request;
        held->read = (struct replica_read){ .done = on_led };
        replica_read(held->replica, &held->read);
    }
}

/* --- The verb */

static void pin_start(struct request *request, const struct frame *frame)
{
    const Cairn__V1__PinRequest *asked =
        message_unpack(&cairn__v1__pin_request__descriptor, &request->allocator, frame->message);
    struct snapshots *snapshots = snapshots_of(request);
    if (!request->origin->is_node) {
        request_fail(request, ERR_UNKNOWN_VERB, "only cluster nodes may send this request");
        return;
    }
    if (!asked || !is_sound(asked)) {
        request_fail_unpack(request);
        return;
    }
    if (asked->step == CAIRN__V1__PIN_REQUEST__STEP__HOLD) {
        hold(request, asked);
        return;
    }
    if (asked->step == CAIRN__V1__PIN_REQUEST__STEP__KEEP) {
        keep(request, asked);
        return;
    }
    struct snapshot *snapshot = find(snapshots, asked->id);
    if (asked->step == CAIRN__V1__PIN_REQUEST__STEP__DROP) {
        end_reader(snapshots, asked->id);
    } else if (snapshot) {
        forget(snapshots, snapshot);
    } else if (snapshots->hold.id == asked->id) {
        give_up(snapshots, ERR_CANCELLED);
    }
    request_answer(request, 0, 0, NULL, NULL, 0);
}

static void pin_expire(struct request *request)
{
    request_fail(request, ERR_UNAVAILABLE, NULL);
}

static void pin_drop(struct request *request)
{
    struct snapshots *snapshots = snapshots_of(request);
    struct snapshot_pin *pin = request->pin;
    if (snapshots->hold.request == request) {
        snapshots->hold.request = NULL;
        snapshot_hold_end(snapshots);
    }
    for (size_t i = 0; pin && i < pin->count; i++) {
        if (pin->held[i].request && pin->held[i].replica) {
            replica_read_forget(pin->held[i].replica, &pin->held[i].read);
        }
    }
    if (pin) {
        mem_free(pin->held);
    }
    request->pin = NULL;
}

const struct request_verb verb_pin = {
    .start = pin_start,
    .expire = pin_expire,
    .drop = pin_drop,
};
