/* Tests what a client may cache, and for how long (client/cache/cache.c, lease_holder.c). Three
 * fake nodes grant leases, send recalls and fall silent as each test directs. t/sim/scenarios/lease_test.c
 * has scenarios with real nodes, and t/sim/workloads/workload_cache.c random schedules. */
#include "fake_cluster.h"

#include "base/cache_lease.h"
#include "client/cache/cache.h"

enum { EITHER_BELOW = CAIRN_KEEP_NONE_BELOW | CAIRN_KEEP_SOME_BELOW };

/* What the three nodes are to do, and what the client has sent them. */
static struct nodes {
    uint64_t reign[FAKE_NODES], asked[FAKE_NODES], settled[FAKE_NODES], dropped[FAKE_NODES];
    struct cache_lease_item recall[FAKE_NODES]; /* kind 0: none */
    int holds[FAKE_NODES];
    uint8_t last_kind, grant;
    uint64_t exempt_from;
    int drops, own_drops, outdates;
    int hurried; /* renewals that were to be answered at once */
    bool is_slow;
    uint64_t ticket;
} nodes;

static struct fake *fake;
static struct core_cache *cache;
static struct cairn_kept kept, other;

static void answer_promise(uint64_t link, int node, const struct frame *frame)
{
    Cairn__V1__PromiseRequest *asked =
        cairn__v1__promise_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__PromiseResponse response = CAIRN__V1__PROMISE_RESPONSE__INIT;
    struct buf recalls = { 0 };
    nodes.dropped[node] = asked->dropped;
    nodes.hurried += asked->at_once;
    response.reign = nodes.reign[node];
    response.spare = 1;
    if (nodes.recall[node].kind != 0) {
        cache_lease_append_item(&recalls, nodes.recall[node]);
        response.recalls = (ProtobufCBinaryData){ recalls.size, recalls.data };
        nodes.recall[node].kind = 0;
        nodes.asked[node]++;
    } else if (!asked->at_once && asked->reign == response.reign) {
        fake->answer_after_us = 20 * FAKE_LATENCY_US;
    }
    response.asked = nodes.asked[node];
    response.settled = nodes.settled[node];
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
    fake->answer_after_us = 0;
    buf_fini(&recalls);
    cairn__v1__promise_request__free_unpacked(asked, NULL);
}

static void answer(struct fake *unused, uint64_t link, int node, const struct frame *frame)
{
    if (frame->verb == VERB_PROMISE) {
        answer_promise(link, node, frame);
        return;
    }
    Cairn__V1__HoldRequest *asked =
        cairn__v1__hold_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__HoldResponse response = CAIRN__V1__HOLD_RESPONSE__INIT;
    uint8_t grants[CACHE_LEASE_DIRECTORIES_MAX];
    struct span rest = span_of(asked->items.data, asked->items.len);
    response.grants.data = grants;
    for (struct cache_lease_item item; cache_lease_next_item(&rest, &item);) {
        grants[response.grants.len++] = nodes.grant;
        nodes.last_kind = item.kind;
    }
    nodes.holds[node]++;
    nodes.exempt_from = asked->exempt->number;
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
    cairn__v1__hold_request__free_unpacked(asked, NULL);
}

static void on_drop(void *arg, struct cairn_kept *entry)
{
    assert_null(entry->name);
    nodes.drops++;
}

static void on_drop_own(void *arg, struct cairn_kept *entry)
{
    nodes.own_drops++;
}

static void on_outdated(void *arg, struct cairn_kept *entry, bool is_own)
{
    assert_non_null(entry->name);
    assert_false(is_own);
    nodes.outdates++;
}

static bool on_dropped(void *arg, uint64_t ticket)
{
    nodes.ticket = ticket;
    return !nodes.is_slow;
}

static void pass(uint64_t ms)
{
    bool never = false;
    uint64_t until_us = fake->now_us + ms * 1000;
    while (fake->now_us < until_us) {
        fake_run(fake, &never, (until_us - fake->now_us) / 1000 + 1);
    }
}

static int acquire(const char *directory, enum cairn_keep_scope scope)
{
    return core_cache_acquire(cache, span_of_string(directory), scope, NULL, NULL, fake->now_us);
}

static void open_cache(uint32_t round_trip_max_us)
{
    struct cairn_keep_options options = {
        { on_drop, on_dropped }, NULL, on_drop_own, round_trip_max_us
    };
    assert_int_equal(core_cache_open(fake->core, &options, &cache), 0);
}

/* Every test starts with a lease on "a/". */
static int set_up(void **state)
{
    fake = fake_new();
    nodes = (struct nodes){ .reign = { 1, 2, 3 }, .grant = CACHE_LEASE_GRANTED };
    kept = other = (struct cairn_kept){ 0 };
    fake->on_watch = answer;
    struct cairn_request request = fake_request(CAIRN_GET, "a/b", NULL);
    fake_call(fake, &request, NULL); /* fetches the topology */
    open_cache(UINT32_MAX);
    assert_int_equal(acquire("a/", CAIRN_KEEP_DIRECTORY), CAIRN_KEEP_WAIT);
    pass(50);
    assert_int_equal(acquire("a/", CAIRN_KEEP_DIRECTORY), CAIRN_KEEP_HELD);
    return 0;
}

static int tear_down(void **state)
{
    core_cache_close(cache);
    fake_free(fake);
    return 0;
}

static bool fill_at(struct cairn_kept *entry, const char *name, uint64_t turn, unsigned flags)
{
    return core_cache_fill(cache, entry, span_of_string(name), turn, flags, fake->now_us);
}

static bool fill(struct cairn_kept *entry, const char *name, unsigned flags)
{
    return fill_at(entry, name, core_cache_turn(cache), flags);
}

static uint64_t left_us(const struct cairn_kept *entry)
{
    return core_cache_left_us(cache, entry, fake->now_us);
}

static bool is_absent(const char *name)
{
    return core_cache_is_absent(cache, span_of_string(name), fake->now_us);
}

static bool complete(const char *directory, uint64_t turn)
{
    return core_cache_complete(cache, span_of_string(directory), turn, fake->now_us);
}

static void recall(int node, uint8_t kind, const char *path)
{
    nodes.recall[node] = (struct cache_lease_item){ kind, span_of_string(path) };
    pass(50);
}

static void settle(void)
{
    memcpy(nodes.settled, nodes.asked, sizeof nodes.settled);
    pass(50);
}

static void an_entry_lasts_while_a_majority_renews(void **state)
{
    assert_true(fill(&kept, "a/b", EITHER_BELOW));
    assert_ptr_equal(core_cache_find(cache, span_of_string("a/b")), &kept);
    assert_false(fill(&other, "a/b/c", 0));
    for (int i = 0; i < 20; i++) {
        assert_in_range(left_us(&kept), CACHE_LEASE_TRUSTED_US / 2, CACHE_LEASE_TRUSTED_US);
        pass(100);
    }
    fake_kill(fake, 0);
    pass(2000);
    assert_true(left_us(&kept) > 0);
    fake_kill(fake, 1);
    pass(1000);
    assert_int_equal(left_us(&kept), 0);
}

static void a_recalled_name_is_not_cached_until_it_is_settled(void **state)
{
    uint64_t turn = core_cache_begin(cache, &kept, span_of_string("a/b"), fake->now_us);
    assert_int_not_equal(turn, 0);
    assert_int_equal(left_us(&kept), 0); /* the read has not completed */
    recall(0, CACHE_LEASE_ADDS, "a/b");
    assert_int_equal(nodes.drops, 1);
    assert_int_equal(nodes.dropped[0], 1);
    assert_false(core_cache_came(cache, &kept, turn, 0, fake->now_us));
    turn = core_cache_turn(cache);
    assert_false(fill_at(&kept, "a/b", turn, 0));
    assert_true(fill_at(&other, "a/c", turn, 0));
    settle();
    assert_false(fill_at(&kept, "a/b", turn, 0));
    turn = core_cache_begin(cache, &kept, span_of_string("a/b"), fake->now_us);
    uint64_t second = core_cache_begin(cache, &kept, span_of_string("a/b"), fake->now_us);
    assert_false(core_cache_came(cache, &kept, turn, 0, fake->now_us));
    assert_true(core_cache_came(cache, &kept, second, 0, fake->now_us));
}

static void a_recall_and_its_mute_wait_for_the_caller(void **state)
{
    nodes.is_slow = true;
    recall(1, CACHE_LEASE_ADDS | CACHE_LEASE_BELOW, "a/b/");
    assert_int_equal(nodes.dropped[1], 0);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_DIRECTORY);
    core_cache_dropped(cache, nodes.ticket, fake->now_us);
    pass(10);
    assert_int_equal(nodes.dropped[1], 1);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_SUPPRESS_ADDS);
}

static void a_recall_of_attributes_drops_the_entry_by_default(void **state)
{
    assert_true(fill(&kept, "a/b", 0));
    recall(0, CACHE_LEASE_ADDS | CACHE_LEASE_ATTRIBUTES, "a/b");
    assert_int_equal(nodes.drops, 1);
}

static void an_outdated_entry_is_invalid_until_it_is_filled_again(void **state)
{
    core_cache_keep_names(cache, on_outdated);
    uint64_t turn = core_cache_turn(cache);
    assert_true(fill_at(&kept, "a/b", turn, 0));
    nodes.is_slow = true;
    recall(0, CACHE_LEASE_ADDS | CACHE_LEASE_ATTRIBUTES, "a/b");
    assert_int_equal(nodes.outdates, 1);
    assert_int_equal(nodes.drops, 0);
    assert_int_equal(left_us(&kept), 0);
    assert_int_equal(nodes.dropped[0], 0); /* the caller has not confirmed it */
    core_cache_dropped(cache, nodes.ticket, fake->now_us);
    assert_false(fill(&other, "a/b", 0));
    settle();
    assert_int_equal(nodes.dropped[0], 1);
    assert_int_equal(left_us(&kept), 0);
    assert_false(fill_at(&other, "a/b", turn, 0));
    assert_true(fill(&kept, "a/b", 0));
    assert_true(left_us(&kept) > 0);
}

static void a_delete_drops_an_outdated_entry(void **state)
{
    core_cache_keep_names(cache, on_outdated);
    assert_true(fill(&kept, "a/b", 0));
    recall(0, CACHE_LEASE_ADDS | CACHE_LEASE_ATTRIBUTES, "a/b");
    settle();
    assert_int_equal(nodes.drops, 0);
    recall(0, CACHE_LEASE_REMOVES, "a/b");
    assert_int_equal(nodes.drops, 1);
    assert_int_equal(nodes.outdates, 1);
}

static void entries_survive_one_break_at_a_time(void **state)
{
    assert_true(fill(&kept, "a/b", 0));
    for (int i = 0; i < FAKE_NODES; i++) {
        nodes.reign[i] += 10;
        pass(100);
        assert_int_equal(nodes.holds[i], 2);
    }
    assert_true(left_us(&kept) > 0);
    nodes.reign[0] = nodes.reign[1] = nodes.reign[2] = 100;
    pass(100);
    assert_int_equal(left_us(&kept), 0);
    assert_true(fill(&kept, "a/b", 0));
}

static void a_mute_bars_only_what_it_could_hide(void **state)
{
    assert_true(fill(&kept, "a/b", CAIRN_KEEP_SOME_BELOW));
    recall(0, CACHE_LEASE_ADDS | CACHE_LEASE_BELOW, "a/b/");
    assert_true(left_us(&kept) > 0); /* a new key cannot make the directory vanish */
    assert_true(fill(&kept, "a/b", 0));
    settle();
    assert_false(fill(&kept, "a/b", EITHER_BELOW));
    pass(6000);
    assert_false(fill(&kept, "a/b", EITHER_BELOW)); /* this gives the mute back */
    pass(2000);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_SUPPRESS_ADDS | CACHE_LEASE_RETURN);
    assert_true(fill(&kept, "a/b", EITHER_BELOW));
}

static void a_complete_directory_answers_absent_names(void **state)
{
    uint64_t turn = core_cache_turn(cache);
    assert_false(is_absent("a/c"));
    recall(2, CACHE_LEASE_ADDS, "a/late");
    assert_true(fill_at(&kept, "a/b", turn, 0));
    assert_true(complete("a/", turn));
    assert_true(is_absent("a/c") && is_absent("a/d"));
    assert_false(is_absent("a/b") || is_absent("a/late"));
    recall(0, CACHE_LEASE_ADDS | CACHE_LEASE_BELOW, "a/c/");
    assert_false(is_absent("a/c"));
    core_cache_forget(cache, &kept);
    assert_false(is_absent("a/b"));
    settle();
    assert_true(is_absent("a/d"));
    core_cache_tune(cache, 16, 0); /* it forgets the unknown names */
    pass(1100);
    assert_false(is_absent("a/b") || is_absent("a/d"));
    assert_false(complete("a/", turn));
}

static void a_forgotten_name_voids_a_listing_that_overlapped_its_change(void **state)
{
    recall(0, CACHE_LEASE_ADDS, "a/new");
    uint64_t turn = core_cache_turn(cache); /* the listing may come before the commit */
    settle();
    core_cache_tune(cache, 16, 0);
    pass(1100);
    assert_false(complete("a/", turn));
    assert_false(is_absent("a/new"));
    assert_true(complete("a/", core_cache_turn(cache)));
}

static void a_prefix_recalls_a_tree(void **state)
{
    acquire("t/", CAIRN_KEEP_TREE);
    pass(50);
    assert_int_equal(acquire("t/u/v/", CAIRN_KEEP_TREE), CAIRN_KEEP_HELD);
    assert_true(fill(&kept, "t/u/v/w", 0) && fill(&other, "t/x/y", 0));
    assert_true(complete("t/u/v/", core_cache_turn(cache)));
    recall(0, CACHE_LEASE_PREFIX | CACHE_LEASE_CHANGES, "t/u/");
    assert_int_equal(nodes.drops, 1);
    assert_true(left_us(&other) > 0);
    assert_false(fill(&kept, "t/u/new/name", 0));
    settle();
    assert_false(is_absent("t/u/v/z"));
    assert_true(fill(&kept, "t/u/new/name", 0));
}

static void a_marker_is_covered_by_its_own_directory(void **state)
{
    assert_false(fill(&kept, "a", 0));
    assert_true(fill(&kept, "a", CAIRN_KEEP_MARKER));
    recall(0, CACHE_LEASE_ADDS, "a/");
    assert_int_equal(left_us(&kept), 0);
}

static void a_contended_lease_is_returned_for_ever_longer(void **state)
{
    core_cache_tune(cache, 1, 100);
    for (uint64_t ms = 1000; ms <= 4000; ms *= 2) {
        assert_true(fill(&kept, "a/b", 0));
        for (int i = 0; i < 8 && left_us(&kept) > 0; i++) {
            recall(0, CACHE_LEASE_ADDS, "a/hot");
        }
        assert_null(kept.name);
        assert_int_equal(nodes.last_kind, CACHE_LEASE_DIRECTORY | CACHE_LEASE_RETURN);
        pass(ms - 100);
        assert_int_equal(acquire("a/", CAIRN_KEEP_DIRECTORY), ERR_UNAVAILABLE);
        pass(100);
        assert_int_equal(acquire("a/", CAIRN_KEEP_DIRECTORY), CAIRN_KEEP_WAIT);
        pass(50);
    }
}

static bool acquire_key(const char *key)
{
    return core_cache_acquire_key(cache, span_of_string(key), fake->now_us);
}

static void a_key_in_a_contended_directory_is_leased_by_name(void **state)
{
    core_cache_tune(cache, 1, 100);
    assert_true(acquire_key("a/b") && fill(&kept, "a/b", 0));
    for (int i = 0; i < 8 && left_us(&kept) > 0; i++) {
        recall(0, CACHE_LEASE_ADDS, "a/hot");
    }
    pass(2000); /* beyond the back-off */
    assert_false(acquire_key("a/b"));
    pass(50);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_NAME);
    assert_true(acquire_key("a/b") && fill(&kept, "a/b", 0));
    recall(0, CACHE_LEASE_ADDS, "a/b");
    assert_null(kept.name);

    pass(62 * 1000);
    assert_false(acquire_key("a/c"));
    pass(50);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_DIRECTORY);
}

static void hits_keep_a_contended_lease(void **state)
{
    core_cache_tune(cache, 1, 100);
    assert_true(fill(&kept, "a/b", 0));
    core_cache_note_hits(cache, span_of_string("a/b"), 100, fake->now_us);
    for (int i = 0; i < 8; i++) {
        recall(0, CACHE_LEASE_ADDS, "a/hot");
    }
    assert_true(left_us(&kept) > 0);
    pass(8000);
    for (int i = 0; i < 8 && left_us(&kept) > 0; i++) {
        recall(0, CACHE_LEASE_ADDS, "a/hot");
    }
    assert_null(kept.name);
}

static void a_read_of_a_recalled_name_asks_whether_it_is_settled(void **state)
{
    recall(0, CACHE_LEASE_ADDS, "a/b");
    int hurried = nodes.hurried;
    pass(50);
    assert_int_equal(nodes.hurried, hurried);
    for (int i = 0; i < 20 && nodes.hurried == hurried; i++) {
        assert_false(fill(&kept, "a/b", 0));
        pass(3);
    }
    assert_int_equal(nodes.hurried, hurried + 1);
}

static void a_contended_tree_leaves_older_entries_alone(void **state)
{
    core_cache_tune(cache, 1, 100);
    assert_true(fill(&kept, "a/b", 0));
    acquire("", CAIRN_KEEP_TREE);
    pass(50);
    assert_true(fill(&other, "t/u", 0));
    for (int i = 0; i < 8 && other.name; i++) {
        recall(0, CACHE_LEASE_ADDS, "hot/key");
    }
    assert_null(other.name);
    assert_true(left_us(&kept) > 0);
}

static void a_tree_is_returned_after_many_slow_recalls_of_uncached_names(void **state)
{
    acquire("t/", CAIRN_KEEP_TREE);
    pass(50);
    assert_true(fill(&kept, "t/mine/a", 0));
    for (int i = 0; i < 16 + 1 + 1; i++) { /* the entry buys one more */
        assert_true(left_us(&kept) > 0);
        recall(0, CACHE_LEASE_ADDS, "t/theirs/b");
        recall(1, CACHE_LEASE_ADDS, "t/theirs/b"); /* another replica of the same change */
        settle();
        pass(500);
    }
    assert_null(kept.name);
    assert_int_equal(nodes.last_kind, CACHE_LEASE_TREE | CACHE_LEASE_RETURN);
}

static void a_refused_tree_falls_back_to_its_directory(void **state)
{
    nodes.grant = CACHE_LEASE_REFUSED;
    acquire("t/", CAIRN_KEEP_TREE);
    pass(50);
    nodes.grant = CACHE_LEASE_PARTIAL;
    assert_int_equal(acquire("t/", CAIRN_KEEP_TREE), CAIRN_KEEP_WAIT);
    pass(50);
    assert_true(fill(&kept, "t/u", 0));
    assert_false(fill(&other, "t/u/v", 0));
    assert_false(fill(&other, "t/w", CAIRN_KEEP_WRITTEN)); /* it may be unreadable */
}

static void on_written(void *arg, struct cairn_result *result)
{
    *(int *)arg = result->status;
}

static uint64_t put(const char *key, int *status)
{
    struct cairn_request request = fake_request(CAIRN_PUT, key, "v");
    uint64_t id;
    *status = 1;
    assert_int_equal(core_submit(fake->core, &request, on_written, status, fake->now_us, &id), 0);
    return id;
}

static void an_own_write_waits_for_its_drops_and_refills(void **state)
{
    int status, second;
    assert_true(fill(&kept, "a/b", 0));
    uint64_t turn = core_cache_turn(cache);
    nodes.is_slow = true;
    put("a/b", &status);
    pass(50);
    assert_true(nodes.own_drops == 1 && status == 1);
    assert_false(fill(&kept, "a/b", 0));
    core_cache_dropped(cache, nodes.ticket, fake->now_us);
    pass(50);
    assert_int_equal(status, 0);
    assert_false(fill_at(&kept, "a/b", turn, 0)); /* a read that overlapped it */
    assert_true(fill_at(&kept, "a/b", turn, CAIRN_KEEP_WRITTEN));
    nodes.is_slow = false;
    turn = core_cache_turn(cache);
    put("a/b", &status);
    put("a/b", &second);
    pass(50);
    assert_true(status == 0 && second == 0);
    assert_false(fill_at(&kept, "a/b", turn, CAIRN_KEEP_WRITTEN)); /* their order is unknown */
}

static void an_unknown_outcome_ends_the_exemption_of_that_write(void **state)
{
    int status;
    assert_true(fill(&other, "a/c", 0));
    assert_int_equal(nodes.exempt_from, 1);
    uint64_t id = put("a/b", &status);
    core_step(fake->core, fake->now_us);
    core_cancel(fake->core, id);
    assert_false(fill(&kept, "a/b", 0));
    pass(50);
    assert_int_equal(nodes.exempt_from, 2);
    assert_true(fill(&kept, "a/b", 0));
}

static void stale_reads_are_not_cached(void **state)
{
    uint64_t turn = core_cache_turn(cache);
    core_read_stale(fake->core, true);
    assert_false(fill(&kept, "a/b", 0));
    core_read_stale(fake->core, false);
    assert_false(fill_at(&kept, "a/b", turn, 0) || complete("a/", turn));
    assert_true(fill(&kept, "a/b", 0));
}

static void distant_nodes_are_asked_for_no_lease(void **state)
{
    core_cache_close(cache);
    open_cache(FAKE_LATENCY_US / 2);
    nodes.holds[0] = 0;
    acquire("a/", CAIRN_KEEP_DIRECTORY);
    pass(500);
    assert_int_equal(acquire("a/", CAIRN_KEEP_DIRECTORY), ERR_UNAVAILABLE);
    assert_int_equal(nodes.holds[0], 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_entry_lasts_while_a_majority_renews),
        TEST(a_recalled_name_is_not_cached_until_it_is_settled),
        TEST(a_recall_and_its_mute_wait_for_the_caller),
        TEST(a_recall_of_attributes_drops_the_entry_by_default),
        TEST(an_outdated_entry_is_invalid_until_it_is_filled_again),
        TEST(a_delete_drops_an_outdated_entry),
        TEST(entries_survive_one_break_at_a_time),
        TEST(a_mute_bars_only_what_it_could_hide),
        TEST(a_complete_directory_answers_absent_names),
        TEST(a_forgotten_name_voids_a_listing_that_overlapped_its_change),
        TEST(a_prefix_recalls_a_tree),
        TEST(a_marker_is_covered_by_its_own_directory),
        TEST(a_contended_lease_is_returned_for_ever_longer),
        TEST(a_key_in_a_contended_directory_is_leased_by_name),
        TEST(hits_keep_a_contended_lease),
        TEST(a_read_of_a_recalled_name_asks_whether_it_is_settled),
        TEST(a_contended_tree_leaves_older_entries_alone),
        TEST(a_tree_is_returned_after_many_slow_recalls_of_uncached_names),
        TEST(a_refused_tree_falls_back_to_its_directory),
        TEST(an_own_write_waits_for_its_drops_and_refills),
        TEST(an_unknown_outcome_ends_the_exemption_of_that_write),
        TEST(stale_reads_are_not_cached),
        TEST(distant_nodes_are_asked_for_no_lease),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
