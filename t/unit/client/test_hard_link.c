/* Creating a hard link: the caller may reuse its buffers as soon as the call returns. */
#include "fake_cluster.h"

static const char expected[] = "the expected value";
static bool was_sent;

static int refuse_transactions(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb != VERB_TXN) {
        return FAKE_SERVE;
    }
    was_sent = memmem(frame->payload.data, frame->payload.size, expected, strlen(expected)) != NULL;
    return ERR_UNSUPPORTED;
}

static void on_linked(void *arg, struct cairn_result *result)
{
    *(bool *)arg = true;
}

static void the_value_of_a_condition_is_copied(void **state)
{
    struct fake *fake = fake_new();
    assert_int_equal(fake_put(fake, "file", "1"), 0);
    fake->rule = refuse_transactions;

    char value[sizeof expected];
    memcpy(value, expected, sizeof value);
    struct cairn_check check = { "guard", 5, CAIRN_IF_VALUE, 0, value, strlen(value), 0 };
    struct cairn_linking linking = { "file", 4, "link", 4, &check, 1, 0, NULL };
    bool is_done = false;
    assert_int_equal(core_link(fake->core, &linking, NULL, on_linked, &is_done, fake->now_us), 0);
    memset(value, 'x', sizeof value);

    fake_run(fake, &is_done, 1000);
    assert_true(is_done);
    assert_true(was_sent);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = { cmocka_unit_test(the_value_of_a_condition_is_copied) };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
