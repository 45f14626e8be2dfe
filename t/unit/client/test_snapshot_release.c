/* Tests that the client releases a read snapshot that arrives when no request waits for it. */
#include "fake_cluster.h"

enum { SNAPSHOTS_MAX = 8, LATE_US = 900 * 1000, RUN_MS = 20 * 1000 };

static struct seen {
    uint64_t opened; /* also the last id */
    uint64_t given;  /* the id that the caller got */
    int releases[SNAPSHOTS_MAX];
} seen;

/* Answers so late that the client asks a second node, also for a release. */
static int answer_late(struct fake *fake, int node, const struct frame *frame)
{
    if (frame->verb != VERB_SNAPSHOT) {
        return FAKE_SERVE;
    }
    Cairn__V1__SnapshotRequest *asked =
        cairn__v1__snapshot_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__SnapshotResponse response = CAIRN__V1__SNAPSHOT_RESPONSE__INIT;
    response.id = asked->id != 0 ? asked->id : ++seen.opened;
    assert_true(response.id < SNAPSHOTS_MAX);
    seen.releases[response.id] += asked->id != 0;
    cairn__v1__snapshot_request__free_unpacked(asked, NULL);
    fake->answer_after_us = LATE_US;
    for (uint64_t link = 0; link < FAKE_LINKS; link++) {
        if (fake->links[link].is_open && fake->links[link].node == node) {
            fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
        }
    }
    fake->answer_after_us = 0;
    return FAKE_DROP;
}

static void on_open(void *arg, struct cairn_result *result)
{
    seen.given = result->status == 0 ? result->meta.version : 0;
}

static void open_and_check_releases(uint32_t timeout_ms)
{
    struct fake *fake = fake_new();
    bool never = false;
    seen = (struct seen){ 0 };
    fake->rule = answer_late;
    assert_int_equal(core_snapshot_open(fake->core, timeout_ms, on_open, NULL, fake->now_us, NULL),
                     0);
    fake_run(fake, &never, RUN_MS);
    for (uint64_t id = 1; id <= seen.opened; id++) {
        assert_int_equal(seen.releases[id] > 0, id != seen.given);
        assert_true(seen.releases[id] <= FAKE_NODES); /* a release causes no further release */
    }
    fake_free(fake);
}

static void the_snapshot_of_a_second_attempt_is_released(void **state)
{
    open_and_check_releases(RUN_MS);
    assert_int_equal(seen.given, 1);
    assert_true(seen.opened > 1);
}

static void a_snapshot_after_the_timeout_is_released(void **state)
{
    open_and_check_releases(100);
    assert_int_equal(seen.given, 0);
    assert_true(seen.opened > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_snapshot_of_a_second_attempt_is_released),
        cmocka_unit_test(a_snapshot_after_the_timeout_is_released),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
