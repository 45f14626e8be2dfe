/* Tests path lookups in the client core. A lookup sends one frame to each node, and succeeds only
 * if the responses cover all partitions. Otherwise it fails quickly. */
#include "fake_cluster.h"

#include "base/level.h"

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

/* Returns a fake cluster whose feature level supports path lookups. */
static struct fake *begin(void)
{
    struct fake *fake = fake_new();
    fake->topology->feature_level = LEVEL_LOOK;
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
    fake->topology->feature_level = LEVEL_LOOK - 1;
    fake->topology->epoch++;
    assert_int_equal(fake_put(fake, "a", "1"), 0);
    fake_run(fake, &never, 500);
    assert_int_equal(look(fake, "file").status, CAIRN_UNAVAILABLE);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_node_is_asked_once),
        cmocka_unit_test(what_nobody_speaks_for_is_not_certain),
        cmocka_unit_test(a_refusal_or_silence_is_not_certain),
        cmocka_unit_test(it_goes_on_without_a_node_that_leads_nothing),
        cmocka_unit_test(what_is_forgotten_does_not_call_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
