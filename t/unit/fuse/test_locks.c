/* Two mounts that lock the same file, on a cluster in memory: who waits, who gets it, what a lost answer leaves, and what becomes of a mount that
 * falls silent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <cmocka.h>

#include "fake_cairn.h"
#include "fuse/lock/locks.h"

enum { UNANSWERED = -1 };

static const struct lock_times quick = {
    .beat_us = 50 * 1000, .lost_us = 2000 * 1000, .dead_us = 3000 * 1000, .idle_us = 60 * 1000
};

struct host {
    struct cairn *cairn;
    struct locks *locks;
};

struct world {
    struct host a, b;
};

/* Time is virtual, also for the mount and the cluster: it passes only where a test adds to this. */
static uint64_t time_us = 1000ULL * 1000 * 1000;

int clock_gettime(clockid_t clock, struct timespec *out)
{
    uint64_t us = time_us + (clock == CLOCK_REALTIME ? 1700000000000000 : 0);
    *out = (struct timespec){ .tv_sec = (time_t)(us / 1000000),
                              .tv_nsec = (long)(us % 1000000) * 1000 };
    return 0;
}

static uint64_t now_us(void)
{
    return time_us;
}

static void wake_at(void *arg, uint64_t us)
{
}

static void go_on(struct host *host)
{
    cairn_step(host->cairn);
    locks_tick(host->locks, now_us());
    cairn_step(host->cairn);
}

static int set_up(void **state)
{
    struct world *world = calloc(1, sizeof *world);
    assert_int_equal(
        cairn_open(&(struct cairn_options){ .timeout_ms = 100 }, &world->a.cairn, NULL), 0);
    world->b.cairn = fake_cairn_share(world->a.cairn);
    world->a.locks = locks_new(world->a.cairn, &quick, wake_at, NULL);
    world->b.locks = locks_new(world->b.cairn, &quick, wake_at, NULL);
    *state = world;
    return 0;
}

static void close_host(struct host *host)
{
    while (locks_finish(host->locks)) {
        cairn_step(host->cairn);
    }
    locks_free(host->locks);
    cairn_close(host->cairn);
}

static int tear_down(void **state)
{
    struct world *world = *state;
    close_host(&world->b);
    close_host(&world->a);
    free(world);
    return 0;
}

static void answered(void *arg, int error, const struct lock *lock)
{
    assert_int_equal(*(int *)arg, UNANSWERED);
    *(int *)arg = error;
}

static void ask(struct host *host, uint64_t owner, int verb, bool waits, int *answer)
{
    struct lock_wish wish = { .file = lock_id_of("file", 4),
                              .lock = { .owner = owner, .last = UINT64_MAX, .is_write = true },
                              .verb = verb,
                              .waits = waits };
    *answer = UNANSWERED;
    locks_ask(host->locks, &wish, answered, answer);
}

/* At most ten seconds. */
static int settle(struct world *world, const int *answer)
{
    for (int i = 0; i < 10000 && *answer == UNANSWERED; i++) {
        go_on(&world->a);
        go_on(&world->b);
        time_us += 1000;
    }
    return *answer;
}

static int lock_now(struct world *world, struct host *host, uint64_t owner, int verb)
{
    int answer;
    ask(host, owner, verb, false, &answer);
    return settle(world, &answer);
}

static void test_one_has_it(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(lock_now(world, &world->a, 2, LOCK_TAKE), EAGAIN);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), EAGAIN);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TEST), EAGAIN);
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    assert_int_equal(settle(world, &waiting), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TEST), EAGAIN);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_RELEASE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TEST), 0);
}

static void test_a_lock_costs_one_write(void **state)
{
    struct world *world = *state;
    struct fake_cairn_counts before, after;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    fake_cairn_counts(world->a.cairn, &before);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_counts(world->a.cairn, &after);
    assert_int_equal(after.gets + after.get_metas, before.gets + before.get_metas);
    assert_in_range(after.puts - before.puts, 1, 2); /* and perhaps a sign of life */
}

static void test_a_signal_ends_the_wait(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    for (int i = 0; i < 20; i++) {
        go_on(&world->b);
        time_us += 1000;
    }
    assert_int_equal(waiting, UNANSWERED);
    locks_interrupt(world->b.locks, &waiting);
    assert_int_equal(settle(world, &waiting), EINTR);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TEST), 0);
}

/* Whoever asked was told that it failed, so it must not stay. */
static void test_a_lost_answer_leaves_no_lock(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 2, LOCK_TEST), 0);
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
    assert_int_not_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    assert_int_equal(settle(world, &waiting), 0);
}

/* Runs the host until the retry after a failed request is over. */
static void pass_retry(struct host *host)
{
    for (int i = 0; i < 10; i++) {
        cairn_step(host->cairn);
        locks_tick(host->locks, now_us() + (i == 0 ? 1100 * 1000 : 0));
    }
}

struct late_put {
    struct cairn_request request;
    char key[LOCKS_KEY_BYTES], value[256];
};

static void copy_put(void *ctx, const struct cairn_request *request)
{
    struct late_put *put = ctx;
    if (request->verb == CAIRN_PUT && put->request.key == NULL) {
        assert_true(request->key_size <= sizeof put->key && request->value_size <= sizeof put->value);
        put->request = *request;
        put->request.key = memcpy(put->key, request->key, request->key_size);
        put->request.value = memcpy(put->value, request->value, request->value_size);
    }
}

static void test_a_late_write_leaves_no_lock(void **state)
{
    struct world *world = *state;
    struct late_put put = { 0 };
    struct cairn_result result;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_hook(world->a.cairn, copy_put, &put);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    put.request.key = NULL;
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, false);
    assert_int_not_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_hook(world->a.cairn, NULL, NULL);
    pass_retry(&world->a);
    assert_int_equal(cairn_call(world->b.cairn, &put.request, &result), 0);
    cairn_result_free(&result);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), 0);
}

static void test_a_lock_that_is_taken_again_stays(void **state)
{
    struct world *world = *state;
    assert_int_equal(lock_now(world, &world->a, 2, LOCK_TEST), 0);
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, false);
    assert_int_not_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    pass_retry(&world->a);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), EAGAIN);
}

static void test_a_failed_release_comes_later(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNAVAILABLE, false);
    lock_now(world, &world->a, 1, LOCK_RELEASE);
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    assert_int_equal(settle(world, &waiting), 0);
}

static void test_a_failed_upgrade_keeps_the_shared_lock(void **state)
{
    struct world *world = *state;
    struct lock_wish shared = { .file = lock_id_of("file", 4), .lock = { .owner = 1, .last = 9 } };
    int answer = UNANSWERED;
    locks_ask(world->a.locks, &shared, answered, &answer);
    assert_int_equal(settle(world, &answer), 0);
    for (int is_applied = 0; is_applied < 2; is_applied++) {
        fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, is_applied);
        ask(&world->a, 1, LOCK_TAKE, false, &answer);
        assert_int_equal(settle(world, &answer), EIO);
        pass_retry(&world->a);
        assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), EAGAIN);
    }
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), 0);
}

static int share_now(struct world *world, struct host *host)
{
    struct lock_wish wish = { .file = lock_id_of("file", 4),
                              .lock = { .owner = 1, .last = UINT64_MAX } };
    int answer = UNANSWERED;
    locks_ask(host->locks, &wish, answered, &answer);
    return settle(world, &answer);
}

/* Host a downgrades or unlocks, and the reply is lost. */
static void test_a_lock_that_may_be_gone_is_asked_for_again(void **state)
{
    struct world *world = *state;
    for (int unlocks = 0; unlocks < 2; unlocks++) {
        assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
        fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
        assert_int_equal(unlocks ? lock_now(world, &world->a, 1, LOCK_RELEASE)
                                 : share_now(world, &world->a),
                         EIO);
        assert_int_equal(share_now(world, &world->b), 0);
        assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), EAGAIN);
        assert_int_equal(lock_now(world, &world->b, 1, LOCK_RELEASE), 0);
    }
}

static void test_a_late_downgrade_leaves_the_next_lock(void **state)
{
    struct world *world = *state;
    struct late_put put = { 0 };
    struct cairn_result result;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_hook(world->a.cairn, copy_put, &put);
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, false);
    assert_int_equal(share_now(world, &world->a), EIO);
    fake_cairn_hook(world->a.cairn, NULL, NULL);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(cairn_call(world->b.cairn, &put.request, &result), CAIRN_CONDITION_FAILED);
    cairn_result_free(&result);
    assert_int_equal(share_now(world, &world->b), EAGAIN);
}

/* A request of a lost session is still in flight when the next session cannot begin. */
static void test_a_failed_session_leaves_requests_in_flight(void **state)
{
    struct world *world = *state;
    struct lock_wish other = { .file = lock_id_of("other", 5), .lock = { .owner = 2 } };
    int slow, refused = UNANSWERED;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    fake_cairn_delay_ms(world->a.cairn, 90);
    ask(&world->a, 1, LOCK_RELEASE, false, &slow);
    fake_cairn_delay_ms(world->a.cairn, 0);
    locks_finish(world->a.locks);
    fake_cairn_fail(world->a.cairn, 1, 1, CAIRN_DISK_FULL, false); /* after the session's delete */
    locks_ask(world->a.locks, &other, answered, &refused);
    cairn_step(world->a.cairn);
    if (refused == ENOSPC) { /* else the machine stood still, and the slow request came first */
        assert_int_equal(slow, UNANSWERED);
    }
    assert_int_equal(settle(world, &slow), 0);
    assert_int_not_equal(settle(world, &refused), UNANSWERED);
}

/* A transaction conflict delays the release. Neither a signal nor the owner's next lock overtakes it. */
static void test_an_aborted_release_keeps_its_turn(void **state)
{
    struct world *world = *state;
    for (int locks_again = 0; locks_again < 2; locks_again++) {
        int released;
        assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
        fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_ABORTED, false);
        ask(&world->a, 1, LOCK_RELEASE, false, &released);
        if (locks_again) {
            assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
        } else {
            locks_interrupt(world->a.locks, &released);
        }
        assert_int_equal(settle(world, &released), 0);
        assert_int_equal(lock_now(world, &world->b, 1, LOCK_TEST), locks_again ? EAGAIN : 0);
    }
}

static int try_byte(struct world *world, uint64_t owner, uint64_t byte)
{
    struct lock_wish wish = {
        .file = lock_id_of("file", 4),
        .lock = { .owner = owner, .first = byte, .last = byte, .is_write = true },
    };
    int answer = UNANSWERED;
    locks_ask(world->a.locks, &wish, answered, &answer);
    return settle(world, &answer);
}

/* The release of a lock that may still land is pending for as long as the mount has other locks. */
static void test_a_pending_release_delays_only_its_own_range(void **state)
{
    struct world *world = *state;
    assert_int_equal(try_byte(world, 1, 0), 0);
    fake_cairn_fail(world->a.cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, false);
    assert_int_equal(try_byte(world, 1, 10), EIO);
    assert_int_equal(try_byte(world, 2, 0), EAGAIN);
}

/* The mount serves requests until its last commit has ended. */
static void test_the_end_of_the_mount_loses_the_locks(void **state)
{
    struct world *world = *state;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    uint32_t generation = locks_generation(world->a.locks);
    locks_finish(world->a.locks);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_TAKE), 0);
    assert_int_not_equal(locks_generation(world->a.locks), generation);
}

static void test_a_silent_mount_loses_its_locks(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    uint32_t generation = locks_generation(world->a.locks);
    uint64_t since_us = now_us();
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    while (waiting == UNANSWERED && now_us() < since_us + 20000000) {
        go_on(&world->b);
        time_us += 1000;
    }
    assert_int_equal(waiting, 0);
    assert_true(now_us() - since_us >= quick.dead_us);
    assert_int_not_equal(locks_generation(world->a.locks), generation);
    assert_int_equal(locks_count(world->a.locks, lock_id_of("file", 4), 0), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), EAGAIN);
    assert_int_equal(lock_now(world, &world->b, 1, LOCK_RELEASE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
}

static void test_a_living_mount_keeps_them(void **state)
{
    struct world *world = *state;
    int waiting;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    uint32_t generation = locks_generation(world->a.locks);
    ask(&world->b, 1, LOCK_TAKE, true, &waiting);
    for (uint64_t until_us = now_us() + quick.dead_us * 4 / 3; now_us() < until_us;) {
        go_on(&world->a);
        go_on(&world->b);
        time_us += 500;
    }
    assert_int_equal(locks_generation(world->a.locks), generation);
    assert_int_equal(waiting, UNANSWERED);
    lock_now(world, &world->a, 1, LOCK_RELEASE);
    assert_int_equal(settle(world, &waiting), 0);
}

static void test_nothing_is_left(void **state)
{
    struct world *world = *state;
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_TAKE), 0);
    assert_int_equal(lock_now(world, &world->a, 1, LOCK_RELEASE), 0);
    for (int i = 0; i < 1000 && fake_cairn_keys(world->a.cairn) > 0; i++) {
        go_on(&world->a);
        time_us += 1000;
    }
    assert_int_equal(fake_cairn_keys(world->a.cairn), 0);
}

static void wait_for_byte(struct host *host, uint64_t owner, uint64_t byte, int *answer)
{
    struct lock_wish wish = {
        .file = lock_id_of("file", 4),
        .lock = { .owner = owner, .first = byte, .last = byte, .is_write = true },
        .waits = true,
    };
    *answer = UNANSWERED;
    locks_ask(host->locks, &wish, answered, answer);
}

static void test_who_closes_a_circle_of_waiters_is_refused(void **state)
{
    struct world *world = *state;
    int answers[3];
    for (uint64_t i = 0; i < 3; i++) {
        wait_for_byte(&world->a, i + 1, i, &answers[i]);
        assert_int_equal(settle(world, &answers[i]), 0);
    }
    for (uint64_t i = 0; i < 3; i++) {
        wait_for_byte(&world->a, i + 1, (i + 1) % 3, &answers[i]);
    }
    assert_int_equal(settle(world, &answers[2]), EDEADLK);
    for (int i = 1; i >= 0; i--) {
        assert_int_equal(answers[i], UNANSWERED);
        assert_int_equal(lock_now(world, &world->a, (uint64_t)i + 2, LOCK_RELEASE), 0);
        assert_int_equal(settle(world, &answers[i]), 0);
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_one_has_it),
        TEST(test_a_lock_costs_one_write),
        TEST(test_a_signal_ends_the_wait),
        TEST(test_a_lost_answer_leaves_no_lock),
        TEST(test_a_late_write_leaves_no_lock),
        TEST(test_a_lock_that_is_taken_again_stays),
        TEST(test_a_failed_release_comes_later),
        TEST(test_a_failed_upgrade_keeps_the_shared_lock),
        TEST(test_a_lock_that_may_be_gone_is_asked_for_again),
        TEST(test_a_late_downgrade_leaves_the_next_lock),
        TEST(test_a_failed_session_leaves_requests_in_flight),
        TEST(test_an_aborted_release_keeps_its_turn),
        TEST(test_a_pending_release_delays_only_its_own_range),
        TEST(test_the_end_of_the_mount_loses_the_locks),
        TEST(test_a_silent_mount_loses_its_locks),
        TEST(test_a_living_mount_keeps_them),
        TEST(test_nothing_is_left),
        TEST(test_who_closes_a_circle_of_waiters_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
