/* Shows what a node does with a put when the network splits. The request layer and one replica of
 * three are real, and time is virtual. The test plays the client and the two other nodes, whose
 * connections stay open when they fall silent. */
#include "../replica/replica_fixture.h"

#include "base/level.h"
#include "request/request_private.h"
#include "wire/message.h"

enum {
    OTHERS = 2,
    MAILS_MAX = 64,
    DEADLINE_MS = 10 * 1000,
    SILENCE_US = 2 * HEARTBEAT_MS * 1000,
    HOLD_US = 250 * 1000,
};

struct split {
    struct world world;
    struct topology topology;
    struct topology_partition partitions[2];
    struct replica *replicas[GROUP + 1];
    uint64_t leaders[GROUP + 1];
    struct groups groups;
    struct peer_links links;
    struct peer_link others[OTHERS];
    struct counters counters;
    struct latencies latencies;
    struct requests requests;
    struct request_origin client;
    bool is_heard; /* frames of the other nodes arrive */
    bool follows;  /* they vote for the tested replica and acknowledge its entries */
    struct raft_message mails[MAILS_MAX];
    size_t mail_count;
    bool is_answered;
    int status;
};

static void on_send(void *ctx, uint64_t node_id, const struct raft_message *message,
                    const uint64_t *terms, struct blob *const *payloads)
{
    struct split *split = container_of((struct world *)ctx, struct split, world);
    assert_true(split->mail_count < MAILS_MAX);
    split->mails[split->mail_count++] = *message;
}

static void on_beat(void *ctx, uint64_t node_id, uint32_t group, const struct raft_beat *beat)
{
}

static bool hear(struct world *world)
{
    struct split *split = container_of(world, struct split, world);
    bool was_any = split->mail_count > 0;
    for (size_t i = 0; split->follows && i < split->mail_count; i++) {
        const struct raft_message *mail = &split->mails[i];
        struct raft_message reply = { .type = mail->type == RAFT_PRE_VOTE ? RAFT_PRE_VOTE_REPLY
                                              : mail->type == RAFT_VOTE   ? RAFT_VOTE_REPLY
                                                                          : RAFT_APPEND_REPLY,
                                      .group = GROUP,
                                      .from = mail->to,
                                      .to = mail->from,
                                      .term = mail->term,
                                      .stamp = mail->stamp,
                                      .sequence = mail->sequence,
                                      .index = mail->index + mail->count,
                                      .granted = true };
        reply.log_term = raft_term_at(replica_raft(world->replica), reply.index);
        replica_message(world->replica, NODE + mail->to - REPLICA, &reply, NULL, NULL);
    }
    split->mail_count = 0;
    return was_any;
}

static void on_answer(struct request_origin *origin, const struct frame *frame,
                      const struct conn_piece *pieces, size_t count)
{
    struct split *split = container_of(origin, struct split, client);
    assert_false(split->is_answered);
    split->is_answered = true;
    split->status = frame->status;
}

static size_t on_room(struct request_origin *origin)
{
    return LIMIT_FRAME_BYTES;
}

static void open_requests(struct split *split)
{
    struct world *world = &split->world;
    split->links = (struct peer_links){ .count = OTHERS, .silence_us = SILENCE_US };
    struct request_host host = { .env = &world->fake->env,
                                 .logger = &world->logger,
                                 .groups = &split->groups,
                                 .links = &split->links,
                                 .counters = &split->counters,
                                 .latencies = &split->latencies,
                                 .hlc = &world->hlc,
                                 .cache_leases = &world->cache_leases,
                                 .node_id = NODE };
    requests_init(&split->requests, &host);
    requests_admit(&split->requests, 0, NULL);
    request_origin_init(&split->client, on_answer, on_room, NULL);
    for (size_t i = 0; i < OTHERS; i++) {
        struct peer_link *link = split->links.items[i] = &split->others[i];
        link->slot = i;
        link->node_id = NODE + 1 + i;
        link->peer.conn = (struct conn *)split; /* only compared with NULL: nothing is forwarded */
        requests_add_peer(&split->requests, link);
    }
}

static int setup(void **state)
{
    struct split *split = *state = MEM_NEW(struct split);
    struct topology_partition *partition = &split->partitions[1];
    *partition = (struct topology_partition){ .group = GROUP, .replica_count = 1 + OTHERS };
    for (uint64_t i = 0; i <= OTHERS; i++) {
        partition->replicas[i] =
            (struct topology_replica){ .id = REPLICA + i, .node_id = NODE + i };
    }
    split->topology = (struct topology){ .partitions = split->partitions,
                                         .partition_count = 2,
                                         .feature_level = LEVEL_KNOWN };
    world_init(&split->world, 1, partition);
    split->world.host.send = on_send;
    split->world.host.beat = on_beat;
    split->world.hear = hear;
    split->world.host.reserve = disk_reserve_open(&(struct disk_reserve_config){
        .env = &split->world.fake->env, .logger = &split->world.logger, .directory = "data" });
    split->replicas[GROUP] = split->world.replica;
    split->groups = (struct groups){ .topology = &split->topology,
                                     .count = GROUP + 1,
                                     .replicas = split->replicas,
                                     .leaders = split->leaders };
    open_requests(split);
    return 0;
}

static int teardown(void **state)
{
    struct split *split = *state;
    requests_fini(&split->requests);
    disk_reserve_close(split->world.host.reserve);
    world_fini(&split->world);
    mem_free(split);
    return 0;
}

static void pass(struct split *split, uint64_t us)
{
    for (uint64_t passed_us = 0; passed_us < us; passed_us += TICK_US) {
        world_pass(&split->world, TICK_US);
        for (size_t i = 0; split->is_heard && i < OTHERS; i++) {
            split->others[i].heard_us = split->world.fake->now_us;
        }
        requests_sweep(&split->requests, true);
    }
}

static void elect(struct split *split)
{
    split->is_heard = split->follows = true;
    for (int ms = 0; !replica_is_primary(split->world.replica); ms += TICK_US / 1000) {
        assert_true(ms < 3 * ELECTION_MS);
        pass(split, TICK_US);
    }
}

static void cut(struct split *split)
{
    split->is_heard = split->follows = false;
}

static void send_put(struct split *split, bool has_session)
{
    Cairn__V1__Session session = CAIRN__V1__SESSION__INIT;
    Cairn__V1__PutRequest put = CAIRN__V1__PUT_REQUEST__INIT;
    uint8_t key[] = "key", packed[128];
    session.id_high = session.number = session.lowest = 1;
    session.client_time = hlc_from_us(1700000000000000); /* the time of the fixture's log */
    put.key = (ProtobufCBinaryData){ sizeof key - 1, key };
    put.session = has_session ? &session : NULL;
    message_pack(&put.base, packed);
    struct frame frame = { .type = FRAME_REQUEST,
                           .verb = VERB_PUT,
                           .deadline_ms = DEADLINE_MS,
                           .message = span_of(packed, message_size(&put.base)) };
    request_start(&split->requests, &split->client, &frame);
    world_end_turn(&split->world);
}

/* Returns how long the answer took. */
static uint64_t await_answer(struct split *split, int status)
{
    uint64_t took_us = 0;
    for (; !split->is_answered; took_us += TICK_US) {
        assert_true(took_us <= (uint64_t)DEADLINE_MS * 1000);
        pass(split, TICK_US);
    }
    assert_int_equal(split->status, status);
    return took_us;
}

static void a_replica_that_hears_no_majority_refuses_at_once(void **state)
{
    struct split *split = *state;
    pass(split, SECOND_US);
    send_put(split, true);
    assert_true(await_answer(split, ERR_NOT_PRIMARY) <= TICK_US);
}

/* A partial network split: the nodes that this replica hears follow a primary that it cannot
 * hear. */
static void a_replica_that_hears_a_majority_but_no_primary_waits_briefly(void **state)
{
    struct split *split = *state;
    split->is_heard = true;
    pass(split, SECOND_US);
    send_put(split, true);
    assert_in_range(await_answer(split, ERR_NOT_PRIMARY), HOLD_US, HOLD_US + TICK_US);
}

static void a_put_that_meets_an_election_waits_for_it(void **state)
{
    struct split *split = *state;
    split->is_heard = true;
    pass(split, SECOND_US);
    send_put(split, true);
    pass(split, HOLD_US / 4);
    split->follows = true;
    await_answer(split, 0);
}

static void a_primary_that_hears_no_majority_proposes_nothing(void **state)
{
    struct split *split = *state;
    elect(split);
    cut(split);
    pass(split, SILENCE_US);
    assert_true(replica_is_primary(split->world.replica));
    send_put(split, true);
    assert_true(await_answer(split, ERR_NOT_PRIMARY) <= (uint64_t)ELECTION_MS * 1000);
    assert_int_equal(replica_stats(split->world.replica)->proposals, 0);
}

static void a_proposed_put_is_returned_when_the_primary_steps_down(void **state)
{
    struct split *split = *state;
    elect(split);
    cut(split);
    send_put(split, true);
    assert_true(await_answer(split, ERR_UNKNOWN_OUTCOME) <=
                (uint64_t)(ELECTION_MS + HEARTBEAT_MS) * 1000);
    assert_int_equal(replica_stats(split->world.replica)->proposals, 1);
}

static void a_proposed_put_without_a_session_waits_for_its_outcome(void **state)
{
    struct split *split = *state;
    elect(split);
    cut(split);
    send_put(split, false);
    pass(split, (uint64_t)2 * SECOND_US);
    assert_false(split->is_answered);
    elect(split);
    await_answer(split, 0);
}

#define SPLIT_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        SPLIT_TEST(a_replica_that_hears_no_majority_refuses_at_once),
        SPLIT_TEST(a_replica_that_hears_a_majority_but_no_primary_waits_briefly),
        SPLIT_TEST(a_put_that_meets_an_election_waits_for_it),
        SPLIT_TEST(a_primary_that_hears_no_majority_proposes_nothing),
        SPLIT_TEST(a_proposed_put_is_returned_when_the_primary_steps_down),
        SPLIT_TEST(a_proposed_put_without_a_session_waits_for_its_outcome),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
