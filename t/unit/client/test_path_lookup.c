/* Tests path lookups in the client core. A lookup sends one frame to each node, and succeeds only
 * if the responses cover all partitions. Otherwise it fails quickly. */
#include "fake_cluster.h"

struct looked {
    bool is_done;
    int status;
    struct cairn_look found;
};

static void on_looked(void *arg, int status, const struct cairn_look *found)
{
    struct looked *looked = arg;
    assert_false(looked->is_done);
    *looked = (struct looked){ true, status, *found };
}

static struct fake *begin(void)
{
    struct fake *fake = fake_new();
    assert_int_equal(fake_put(fake, "file", "1"), 0);
    assert_int_equal(fake_put(fake, "folder/", ""), 0);
    assert_int_equal(fake_put(fake, "both", "1"), 0);
    assert_int_equal(fake_put(fake, "both/a/b", "1"), 0);
    return fake;
}

static struct looked look(struct fake *fake, const char *key)
{
    struct looked looked = { 0 };
    struct core_lookup *under_way;
    int status =
        core_lookup(fake->core, span_of_string(key), on_looked, &looked, fake->now_us, &under_way);
    if (status != 0) {
        return (struct looked){ .status = status };
    }
    fake_run(fake, &looked.is_done, 1000);
    assert_true(looked.is_done);
    return looked;
}

static void every_node_is_asked_once(void **state)
{
    (void)state;
    struct fake *fake = begin();
    struct looked file = look(fake, "file"), folder = look(fake, "folder"),
                  both = look(fake, "both"), none = look(fake, "fil");
    assert_int_equal(fake->frames[VERB_LOOK], 4 * FAKE_NODES);
    assert_int_equal(fake->frames[VERB_SCAN], 0);
    assert_int_equal(file.status | folder.status | both.status | none.status, 0);
    assert_true(file.found.has_key && !file.found.has_marker && !file.found.has_more);
    assert_int_equal(file.found.key.size, 1);
    assert_true(!folder.found.has_key && folder.found.has_marker && !folder.found.has_more);
    assert_true(both.found.has_key && !both.found.has_marker && both.found.has_more);
    assert_true(!none.found.has_key && !none.found.has_marker && !none.found.has_more);
    fake_free(fake);
}

static void what_nobody_speaks_for_is_not_certain(void **state)
{
    (void)state;
    struct fake *fake = begin();
    fake->leaders[7] = -1;
    struct looked none = look(fake, "none"), again = look(fake, "none");
    assert_int_equal(none.status, CAIRN_UNAVAILABLE);
    assert_int_equal(again.status, CAIRN_UNAVAILABLE); /* fails without sending a frame */
    assert_int_equal(fake->frames[VERB_LOOK], FAKE_NODES);
    fake->leaders[7] = 0;
    bool never = false;
    fake_run(fake, &never, 100);
    assert_int_equal(look(fake, "none").status, 0);
    fake_free(fake);
}

static int refuse_on_second(struct fake *fake, int node, const struct frame *frame)
{
    (void)fake;
    return frame->verb == VERB_LOOK && node == 1 ? ERR_UNSUPPORTED : FAKE_SERVE;
}

static int drop_on_second(struct fake *fake, int node, const struct frame *frame)
{
    (void)fake;
    return frame->verb == VERB_LOOK && node == 1 ? FAKE_DROP : FAKE_SERVE;
}

static void a_refusal_or_silence_is_not_certain(void **state)
{
    (void)state;
    struct fake *fake = begin();
    fake->rule = refuse_on_second;
    assert_int_equal(look(fake, "none").status, CAIRN_UNAVAILABLE);
    bool never = false;
    fake_run(fake, &never, 200);
    fake->rule = drop_on_second;
    uint64_t begun_us = fake->now_us;
    assert_int_equal(look(fake, "none").status, CAIRN_UNAVAILABLE);
    assert_in_range(fake->now_us - begun_us, 100000, 400000);
    fake_free(fake);
}

static void it_goes_on_without_a_node_that_leads_nothing(void **state)
{
    (void)state;
    struct fake *fake = begin();
    for (int group = 1; group <= FAKE_PARTITIONS; group++) {
        fake->leaders[group] = fake->leaders[group] == 1 ? 2 : fake->leaders[group];
    }
    fake_kill(fake, 1);
    bool never = false;
    fake_run(fake, &never, 50);
    while (look(fake, "file").status != 0) {
        fake_run(fake, &never, 50);
        assert_true(fake->now_us < 5000000);
    }
    fake_free(fake);
}

static void what_is_forgotten_does_not_call_back(void **state)
{
    (void)state;
    struct fake *fake = begin();
    struct looked looked = { 0 };
    struct core_lookup *under_way;
    assert_int_equal(core_lookup(fake->core, span_of_string("file"), on_looked, &looked,
                                 fake->now_us, &under_way),
                     0);
    core_lookup_forget(under_way);
    bool never = false;
    fake_run(fake, &never, 100);
    assert_false(looked.is_done);
    assert_int_equal(
        core_lookup(fake->core, span_of_string(""), on_looked, &looked, fake->now_us, &under_way),
        CAIRN_KEY_EMPTY);
    fake_free(fake);
}

/* --- Confirmation by the client. Node 0 leads all groups, and finds a key below in group 1. */

enum story {
    ALL_FOLLOW,
    ONE_IS_SILENT,
    TWO_ARE_SILENT,
    FOLLOWERS_ARE_NO_VOTERS,
    FIRST_GROUP_HAS_MOVED, /* to node 1, which finds nothing there; node 0 does not know */
};

static int answer_with_terms(struct fake *fake, int node, const struct frame *frame)
{
    static uint64_t voters[] = { 1, 2, 3 };
    enum story story = (enum story)fake->rule_state;
    if (frame->verb != VERB_LOOK) {
        return FAKE_SERVE;
    }
    if ((node == 2 && story == ONE_IS_SILENT) || (node > 0 && story == TWO_ARE_SILENT)) {
        return FAKE_DROP;
    }
    Cairn__V1__ReplicaTerm replicas[FAKE_PARTITIONS], *pointers[FAKE_PARTITIONS];
    uint8_t groups[8] = { 0 };
    for (uint32_t group = 1; group <= FAKE_PARTITIONS; group++) {
        Cairn__V1__ReplicaTerm *replica = pointers[group - 1] = &replicas[group - 1];
        bool has_moved = story == FIRST_GROUP_HAS_MOVED && group == 1 && node > 0;
        cairn__v1__replica_term__init(replica);
        replica->group = group;
        replica->term = has_moved ? 2 : 1;
        replica->replica = voters[node] + (node > 0 && story == FOLLOWERS_ARE_NO_VOTERS ? 10 : 0);
        if (node == (has_moved ? 1 : 0)) {
            replica->voters = voters;
            replica->n_voters = FAKE_NODES;
            groups[group / 8] |= (uint8_t)(1 << group % 8);
        }
    }
    Cairn__V1__ReplicaTerms terms = CAIRN__V1__REPLICA_TERMS__INIT;
    terms.node_id = fake->topology->nodes[node].id;
    terms.version = 1 + (story > TWO_ARE_SILENT ? story : 0);
    terms.replicas = pointers;
    terms.n_replicas = FAKE_PARTITIONS;
    Cairn__V1__LookResponse response = CAIRN__V1__LOOK_RESPONSE__INIT;
    response.groups = (ProtobufCBinaryData){ sizeof groups, groups };
    response.has_more = node == 0;
    response.more_group = node == 0;
    response.terms = &terms;
    uint64_t link = 0;
    while (!fake->links[link].is_open || fake->links[link].node != node) {
        link++;
    }
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
    return FAKE_DROP;
}

/* Returns the status of a lookup that follows one which all nodes have confirmed. */
static int look_in(enum story story)
{
    struct fake *fake = fake_new();
    assert_int_equal(fake_put(fake, "file", "1"), 0);
    fake->rule = answer_with_terms;
    fake->rule_state = ALL_FOLLOW;
    assert_int_equal(look(fake, "name").status, 0);
    fake->rule_state = (int)story;
    struct looked looked = look(fake, "name");
    assert_true(looked.status != 0 || looked.found.has_more);
    fake_free(fake);
    return looked.status;
}

static void a_majority_of_voters_must_answer_in_the_round(void **state)
{
    (void)state;
    assert_int_equal(look_in(ALL_FOLLOW), 0);
    assert_int_equal(look_in(ONE_IS_SILENT), 0);
    assert_int_equal(look_in(TWO_ARE_SILENT), CAIRN_UNAVAILABLE);
    assert_int_equal(look_in(FOLLOWERS_ARE_NO_VOTERS), CAIRN_UNAVAILABLE);
}

/* Node 0 has stopped searching at group 1, so its other groups may have keys below. */
static void a_deposed_primary_proves_nothing(void **state)
{
    (void)state;
    assert_int_equal(look_in(FIRST_GROUP_HAS_MOVED), CAIRN_UNAVAILABLE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_node_is_asked_once),
        cmocka_unit_test(what_nobody_speaks_for_is_not_certain),
        cmocka_unit_test(a_refusal_or_silence_is_not_certain),
        cmocka_unit_test(it_goes_on_without_a_node_that_leads_nothing),
        cmocka_unit_test(what_is_forgotten_does_not_call_back),
        cmocka_unit_test(a_majority_of_voters_must_answer_in_the_round),
        cmocka_unit_test(a_deposed_primary_proves_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
