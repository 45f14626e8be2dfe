/* Tests what a client may cache, and for how long (client/features/cache.c). Three fake nodes grant
 * leases, send recalls and fall silent as each test directs. The simulator covers random schedules
 * (t/sim/workload_kept.c). */
#include "fake_cluster.h"

#include "base/cache_lease.h"
#include "client/features/cache.h"

/* What the three nodes are to do, and what the client has sent them. */
static struct nodes {
    uint64_t reign[FAKE_NODES], asked[FAKE_NODES], settled[FAKE_NODES], dropped[FAKE_NODES];
    uint64_t name[FAKE_NODES]; /* the name to recall, or 0 */
    int holds[FAKE_NODES];
    uint64_t muted;
    int drops, tickets;
    bool is_slow;
    uint64_t ticket;
} nodes;

static void answer_promise(struct fake *fake, uint64_t link, int node, const struct frame *frame)
{
    Cairn__V1__PromiseRequest *asked =
        cairn__v1__promise_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__PromiseResponse response = CAIRN__V1__PROMISE_RESPONSE__INIT;
    uint8_t name[8];
    nodes.dropped[node] = asked->dropped;
    nodes.muted = asked->muted.len > 0 ? get_u64(asked->muted.data) : nodes.muted;
    response.reign = nodes.reign[node];
    response.spare = 1;
    if (nodes.name[node] != 0) {
        put_u64(name, nodes.name[node]);
        response.names = (ProtobufCBinaryData){ 8, name };
        nodes.name[node] = 0;
        nodes.asked[node]++;
    } else if (!asked->at_once && asked->reign == response.reign) {
        fake->answer_after_us = 20 * FAKE_LATENCY_US;
    }
    response.asked = nodes.asked[node];
    response.settled = nodes.settled[node];
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
    fake->answer_after_us = 0;
    cairn__v1__promise_request__free_unpacked(asked, NULL);
}

static void answer(struct fake *fake, uint64_t link, int node, const struct frame *frame)
{
    if (frame->verb == VERB_PROMISE) {
        answer_promise(fake, link, node, frame);
        return;
    }
    Cairn__V1__HoldResponse response = CAIRN__V1__HOLD_RESPONSE__INIT;
    nodes.holds[node]++;
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
}

static void on_drop(void *arg, struct cairn_kept *kept)
{
    assert_null(kept->folder);
    nodes.drops++;
}

static bool on_dropped(void *arg, uint64_t ticket)
{
    nodes.tickets++;
    nodes.ticket = ticket;
    return !nodes.is_slow;
}

static const struct span folder = { (const uint8_t *)"a/", 2 };
static const struct span name = { (const uint8_t *)"a/b", 3 };

static void pass(struct fake *fake, uint64_t ms)
{
    bool never = false;
    uint64_t until_us = fake->now_us + ms * 1000;
    while (fake->now_us < until_us) {
        fake_run(fake, &never, (until_us - fake->now_us) / 1000 + 1);
    }
}

static struct core_cache *open_keep(struct fake *fake, struct cairn_kept *kept)
{
    static const struct cairn_keep_events events = { on_drop, on_dropped };
    struct core_cache *keep;
    nodes = (struct nodes){ .reign = { 1, 2, 3 } };
    fake->on_watch = answer;
    struct cairn_request request = fake_request(CAIRN_GET, "a/b", NULL);
    fake_call(fake, &request, NULL); /* fetches the topology */
    assert_int_equal(core_cache_open(fake->core, &events, NULL, fake->now_us, &keep), 0);
    assert_int_equal(core_cache_begin(keep, kept, folder, name, fake->now_us), 0);
    pass(fake, 50);
    return keep;
}

static uint64_t left_us(struct fake *fake, const struct core_cache *keep,
                        const struct cairn_kept *kept)
{
    return core_cache_left_us(keep, kept, fake->now_us);
}

static void it_keeps_what_was_read_while_nodes_promise(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    uint64_t turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_int_not_equal(turn, 0);
    assert_int_equal(left_us(fake, keep, &kept), 0); /* the read has not completed */
    assert_true(core_cache_came(keep, &kept, turn, true));
    for (int i = 0; i < 20; i++) {
        uint64_t left = left_us(fake, keep, &kept);
        assert_true(left > CACHE_LEASE_TRUSTED_US / 2 && left <= CACHE_LEASE_TRUSTED_US);
        pass(fake, 100);
    }
    fake_kill(fake, 0); /* the lease survives the loss of one node */
    pass(fake, 2000);
    assert_true(left_us(fake, keep, &kept) > 0);
    fake_kill(fake, 1); /* but not of two */
    pass(fake, 1000);
    assert_int_equal(left_us(fake, keep, &kept), 0);
    core_cache_close(keep);
    fake_free(fake);
}

static void it_drops_what_a_node_names_and_keeps_nothing_new_before_that_is_settled(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    uint64_t turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    for (int i = 0; i < FAKE_NODES; i++) {
        nodes.name[i] = cache_lease_name_hash(name);
    }
    pass(fake, 100);
    assert_int_equal(nodes.drops, 1);
    assert_false(core_cache_came(keep, &kept, turn, true)); /* recalled during the read */
    assert_int_equal(nodes.tickets, FAKE_NODES);
    assert_int_equal(nodes.dropped[0], 1);
    assert_int_equal(core_cache_begin(keep, &kept, folder, name, fake->now_us), 0);
    nodes.settled[0] = nodes.settled[1] = 1; /* a majority is enough */
    pass(fake, 100);
    turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_int_not_equal(turn, 0);
    uint64_t second = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_false(core_cache_came(keep, &kept, turn, true)); /* a newer read has begun */
    assert_true(core_cache_came(keep, &kept, second, true));
    core_cache_close(keep);
    fake_free(fake);
}

static void it_says_that_something_is_dropped_when_the_caller_does(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    nodes.is_slow = true;
    nodes.name[1] = cache_lease_name_hash(name);
    pass(fake, 100);
    assert_int_equal(nodes.tickets, 1);
    assert_int_equal(nodes.dropped[1], 0);
    core_cache_dropped(keep, nodes.ticket, fake->now_us);
    pass(fake, 10);
    assert_int_equal(nodes.dropped[1], 1);
    core_cache_close(keep);
    fake_free(fake);
}

static void it_keeps_nothing_beyond_a_break(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    uint64_t turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_true(core_cache_came(keep, &kept, turn, false));
    nodes.reign[0] = 11;
    pass(fake, 100);
    assert_true(left_us(fake, keep, &kept) > 0);
    nodes.reign[1] = 12; /* two nodes have now lost the lease and granted a new one */
    pass(fake, 100);
    assert_int_equal(left_us(fake, keep, &kept), 0);
    assert_int_equal(nodes.holds[1], 2);
    core_cache_close(keep);
    fake_free(fake);
}

static void what_hangs_on_nothing_below_outlasts_writes_there(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    uint64_t turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_true(core_cache_came(keep, &kept, turn, false));
    nodes.name[0] = cache_lease_name_hash(name) | CACHE_LEASE_BELOW;
    pass(fake, 100);
    assert_true(left_us(fake, keep, &kept) > 0);
    assert_int_equal(nodes.muted, cache_lease_name_hash(name)); /* further recalls are unnecessary */
    turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    /* A result that depends on the keys below the name is then no longer cached. */
    assert_false(core_cache_came(keep, &kept, turn, true));
    core_cache_close(keep);
    fake_free(fake);
}

static void what_hangs_on_nothing_below_is_kept_before_writes_there_are_settled(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    nodes.name[0] = nodes.name[1] = nodes.name[2] = cache_lease_name_hash(name) | CACHE_LEASE_BELOW;
    pass(fake, 100);
    uint64_t turn = core_cache_begin(keep, &kept, folder, name, fake->now_us);
    assert_true(core_cache_came(keep, &kept, turn, false));
    assert_true(left_us(fake, keep, &kept) > 0);
    core_cache_close(keep);
    fake_free(fake);
}

static void a_folder_is_not_left_for_changes_elsewhere(void **state)
{
    static const struct span other = { (const uint8_t *)"a/c", 3 };
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    core_cache_stand(keep, 2);
    for (uint64_t i = 1; i <= 4; i++) {
        nodes.name[0] = nodes.name[1] = nodes.name[2] = i < 4 ? 2 * i : cache_lease_name_hash(name);
        pass(fake, 100);
    }
    for (int i = 0; i < 4; i++) {
        assert_int_equal(core_cache_begin(keep, &kept, folder, name, fake->now_us), 0);
    }
    assert_int_not_equal(core_cache_begin(keep, &kept, folder, other, fake->now_us), 0);
    core_cache_close(keep);
    fake_free(fake);
}

static void a_folder_that_is_left_is_held_again_later(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    core_cache_leave(keep, folder, fake->now_us);
    assert_int_equal(core_cache_begin(keep, &kept, folder, name, fake->now_us), 0);
    pass(fake, 12000);
    assert_int_equal(core_cache_begin(keep, &kept, folder, name, fake->now_us), 0);
    pass(fake, 500);
    assert_int_not_equal(core_cache_begin(keep, &kept, folder, name, fake->now_us), 0);
    core_cache_close(keep);
    fake_free(fake);
}

/* The names in a listing are not known when it begins. */
static void what_a_listing_shows_is_kept_but_for_what_changes_meanwhile(void **state)
{
    static const struct span other = { (const uint8_t *)"a/c", 3 };
    static const struct span third = { (const uint8_t *)"a/d", 3 };
    struct fake *fake = fake_new();
    struct cairn_kept kept = { 0 }, kept_other = { 0 }, kept_third = { 0 };
    struct core_cache *keep = open_keep(fake, &kept);
    /* recalled by two nodes, and never settled */
    nodes.name[0] = nodes.name[1] = cache_lease_name_hash(third);
    pass(fake, 100);
    struct cairn_listing *listing = core_cache_list(keep, folder, fake->now_us);
    assert_non_null(listing);
    nodes.name[2] = cache_lease_name_hash(name); /* only one node has seen this change yet */
    pass(fake, 100);
    assert_false(core_cache_listed(listing, &kept, name, true, fake->now_us));
    assert_false(core_cache_listed(listing, &kept_third, third, true, fake->now_us));
    assert_true(core_cache_listed(listing, &kept_other, other, true, fake->now_us));
    assert_int_equal(left_us(fake, keep, &kept), 0);
    assert_true(left_us(fake, keep, &kept_other) > 0);
    int drops = nodes.drops;
    nodes.name[0] = cache_lease_name_hash(other);
    pass(fake, 100);
    assert_int_equal(nodes.drops, drops + 1);
    core_cache_leave(keep, folder, fake->now_us);
    assert_false(core_cache_listed(listing, &kept_other, other, true, fake->now_us));
    core_cache_list_end(listing);
    assert_null(core_cache_list(keep, folder, fake->now_us));
    core_cache_close(keep);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_keeps_what_was_read_while_nodes_promise),
        cmocka_unit_test(it_drops_what_a_node_names_and_keeps_nothing_new_before_that_is_settled),
        cmocka_unit_test(it_says_that_something_is_dropped_when_the_caller_does),
        cmocka_unit_test(it_keeps_nothing_beyond_a_break),
        cmocka_unit_test(what_hangs_on_nothing_below_outlasts_writes_there),
        cmocka_unit_test(what_hangs_on_nothing_below_is_kept_before_writes_there_are_settled),
        cmocka_unit_test(a_folder_is_not_left_for_changes_elsewhere),
        cmocka_unit_test(a_folder_that_is_left_is_held_again_later),
        cmocka_unit_test(what_a_listing_shows_is_kept_but_for_what_changes_meanwhile),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
