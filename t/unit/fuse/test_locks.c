/* Mounts that lock the same file, on a cluster in memory: who waits and who gets the lock, what a
 * failed request leaves, and what becomes of a mount that falls silent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <cmocka.h>

#include "base/file_family.h"
#include "fake_cairn.h"
#include "fuse/inode/inode.h"
#include "fuse/lock/locks.h"

enum { UNANSWERED = -1, HOSTS = 4, OWNERS = 24, CALLS_MAX = 512 };

#define MS ((uint64_t)1000)
#define SECOND (1000 * MS)

struct host {
    struct cairn *cairn;
    struct locks *locks;
    struct inode inode;
    struct locker lockers[OWNERS]; /* one for each owner */
    bool is_stopped;
    unsigned losses;
};

struct call {
    struct lock_request request;
    int answer;
    bool holds_back; /* `prepare` does not finish by itself */
    bool is_overdue;
    unsigned prepares;
};

static struct host hosts[HOSTS], *const a = &hosts[0], *const b = &hosts[1], *const c = &hosts[2];
static struct call calls[CALLS_MAX];
static size_t call_count;
static struct lock_place place;

/* Time is virtual, also for the mount and the cluster: it passes only where a test adds to this. */
static uint64_t time_us = 1000 * SECOND;

int clock_gettime(clockid_t clock, struct timespec *out)
{
    uint64_t us = time_us + (clock == CLOCK_REALTIME ? 1700000000000000 : 0);
    *out = (struct timespec){ .tv_sec = (time_t)(us / 1000000),
                              .tv_nsec = (long)(us % 1000000) * 1000 };
    return 0;
}

/* --- The mounts */

static void wake_at(void *host, uint64_t us)
{
}

static void confirmed(void *host, uint64_t until_boot_us, uint64_t until_nodes_us)
{
    assert_in_range(until_boot_us, time_us + 1, time_us + lock_times_usual.trusted_us);
}

static void lost(void *host)
{
    ((struct host *)host)->losses++;
}

static void changed(void *host, struct locker *locker)
{
    assert_int_equal(locker->state == LOCKER_HOLDING, locker->holds != 0);
}

static uint64_t stored_us(void *host)
{
    return 0;
}

static int set_up(void **state)
{
    static const struct locks_hooks hooks = { wake_at, confirmed, lost, changed, stored_us };
    memset(hosts, 0, sizeof hosts);
    call_count = 0;
    internal_key_of_place(span_of_string("file"), place.table);
    assert_int_equal(cairn_open(&(struct cairn_options){ 0 }, &a->cairn, NULL), 0);
    for (struct host *host = hosts; host < hosts + HOSTS; host++) {
        host->cairn = host == a ? a->cairn : fake_cairn_share(a->cairn);
        host->locks = locks_new(host->cairn, &lock_times_usual, &hooks, host);
        for (size_t i = 0; i < OWNERS; i++) {
            locker_init(&host->lockers[i], &host->inode);
        }
    }
    return 0;
}

static int tear_down(void **state)
{
    for (struct host *host = hosts + HOSTS; host-- > hosts;) {
        fake_cairn_hook(host->cairn, NULL, NULL);
        for (int i = 0; i < 100000 && locks_finish(host->locks); i++) {
            time_us += MS;
            cairn_step(host->cairn);
        }
        assert_int_equal(fake_cairn_pending(host->cairn), 0);
        locks_free(host->locks);
        cairn_close(host->cairn);
    }
    return 0;
}

static void pass(uint64_t us)
{
    for (uint64_t until_us = time_us + us; time_us < until_us; time_us += MS) {
        for (struct host *host = hosts; host < hosts + HOSTS; host++) {
            if (!host->is_stopped) {
                cairn_step(host->cairn);
                locks_tick(host->locks, time_us);
            }
        }
    }
}

static void refuse(void *cairn, const struct cairn_request *request)
{
    fake_cairn_fail(cairn, 0, 1, CAIRN_UNAVAILABLE, false);
}

static void cut_off(struct host *host, bool is_cut)
{
    fake_cairn_hook(host->cairn, is_cut ? refuse : NULL, host->cairn);
}

static uint64_t count_requests(const struct host *host)
{
    struct fake_cairn_counts counts;
    fake_cairn_counts(host->cairn, &counts);
    return counts.gets + counts.get_metas + counts.puts + counts.deletes + counts.transactions;
}

/* The number of stored lines that contain the text. */
static int count_lines(const char *text)
{
    struct cairn_request get = { .verb = CAIRN_GET,
                                 .key = place.table,
                                 .key_size = strlen(place.table) };
    struct cairn_result result;
    char table[4096] = "";
    int count = 0;
    if (cairn_call(hosts[HOSTS - 1].cairn, &get, &result) == 0) {
        snprintf(table, sizeof table, "%.*s", (int)result.value_size, (const char *)result.value);
    }
    cairn_result_free(&result);
    for (const char *at = table; (at = strstr(at, text)) != NULL; at++) {
        count++;
    }
    return count;
}

static int count_waiters(void)
{
    return count_lines(" ffffffffffffffff ");
}

/* --- Calls */

static void prepare(struct lock_request *request)
{
    struct call *call = container_of(request, struct call, request);
    call->prepares++;
    if (!call->holds_back) {
        lock_request_prepared(request, 0);
    }
}

static void overdue(struct lock_request *request)
{
    container_of(request, struct call, request)->is_overdue = true;
}

static void done(struct lock_request *request, int error)
{
    struct call *call = container_of(request, struct call, request);
    assert_int_equal(call->answer, UNANSWERED);
    call->answer = error;
}

/* `what` has one letter: r or w to lock, R or W to wait for that, t to test, u to unlock, c to close.
 * The request starts with the next tick. */
static struct call *ask_range(struct host *host, uint64_t owner, char what, uint64_t first,
                              uint64_t last)
{
    assert_true(call_count < CALLS_MAX);
    struct call *call = &calls[call_count++];
    *call = (struct call){
        .answer = UNANSWERED,
        .request = { .verb = what == 't'   ? LOCK_TEST
                             : what == 'u' ? LOCK_RELEASE
                             : what == 'c' ? LOCK_CLOSE
                                           : LOCK_TAKE,
                     .locker = &host->lockers[owner],
                     .lock = { .owner = owner,
                               .pid = (int32_t)owner,
                               .first = first,
                               .last = last,
                               .is_write = strchr("wWt", what) != NULL },
                     .waits = what == 'R' || what == 'W',
                     .patience_us = 5 * SECOND,
                     .prepare = prepare,
                     .overdue = overdue,
                     .done = done },
    };
    locks_submit(host->locks, &place, &call->request);
    return call;
}

static struct call *ask(struct host *host, uint64_t owner, char what)
{
    return ask_range(host, owner, what, 0, UINT64_MAX);
}

static int settle(const struct call *call)
{
    for (uint64_t until_us = time_us + 30 * SECOND;
         call->answer == UNANSWERED && time_us < until_us;) {
        pass(MS);
    }
    return call->answer;
}

static int now(struct host *host, uint64_t owner, char what)
{
    return settle(ask(host, owner, what));
}

static int now_byte(struct host *host, uint64_t owner, char what, uint64_t byte)
{
    return settle(ask_range(host, owner, what, byte, byte));
}

/* --- Without faults */

static void test_one_has_it(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 2, 'w'), EAGAIN);
    assert_int_equal(now(b, 1, 'w'), EAGAIN);
    assert_int_equal(now(b, 1, 't'), EAGAIN);
    struct call *waiting = ask(b, 1, 'W');
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(settle(waiting), 0);
    assert_int_equal(now(a, 1, 't'), EAGAIN);
    assert_int_equal(now(b, 1, 'u'), 0);
    assert_int_equal(now(a, 1, 't'), 0);
}

static void test_a_lock_and_its_release_cost_one_write_each(void **state)
{
    assert_int_equal(now(a, 1, 't'), 0);
    uint64_t before = count_requests(a);
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(count_requests(a), before + 1);
    assert_int_equal(now(a, 1, 'r'), 0);
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(count_requests(a), before + 3);
}

static void test_nothing_is_left(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'c'), 0);
    pass(lock_times_usual.idle_us + 2 * lock_times_usual.beat_us);
    assert_int_equal(fake_cairn_keys(a->cairn), 0);
}

static void test_a_signal_ends_the_wait_and_its_line(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    struct call *waiting = ask(b, 1, 'W');
    pass(SECOND);
    assert_int_equal(count_waiters(), 1);
    lock_request_interrupt(&waiting->request);
    assert_int_equal(waiting->answer, EINTR);
    pass(10 * MS);
    assert_int_equal(count_waiters(), 0);
}

static void test_a_signal_does_not_fail_a_lock_that_is_free(void **state)
{
    struct call *call = ask(a, 1, 'W');
    lock_request_interrupt(&call->request);
    assert_int_equal(settle(call), 0);
}

static void test_who_closes_a_circle_of_waiters_is_refused(void **state)
{
    struct call *waiting[3];
    for (uint64_t i = 0; i < 3; i++) {
        assert_int_equal(now_byte(a, i + 1, 'w', i), 0);
    }
    for (uint64_t i = 0; i < 3; i++) {
        waiting[i] = ask_range(a, i + 1, 'W', (i + 1) % 3, (i + 1) % 3);
    }
    assert_int_equal(settle(waiting[2]), EDEADLK);
    for (int i = 1; i >= 0; i--) {
        assert_int_equal(waiting[i]->answer, UNANSWERED);
        assert_int_equal(now(a, (uint64_t)i + 2, 'u'), 0);
        assert_int_equal(settle(waiting[i]), 0);
    }
}

static void test_a_release_is_stored_first_and_keeps_its_turn(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    struct call *release = ask(a, 1, 'u'), *next = ask(a, 2, 'w');
    release->holds_back = true;
    assert_int_equal(now(b, 1, 'w'), EAGAIN);
    assert_int_equal(next->answer, UNANSWERED);
    lock_request_prepared(&release->request, 0);
    assert_int_equal(settle(next), 0);
}

static void test_a_downgrade_is_stored_first(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    struct call *downgrade = ask(a, 1, 'r');
    downgrade->holds_back = true;
    assert_int_equal(now(b, 1, 'r'), EAGAIN);
    assert_true(lock_request_downgrades(&downgrade->request));
    lock_request_prepared(&downgrade->request, 0);
    assert_int_equal(settle(downgrade), 0);
    assert_int_equal(now(b, 1, 'r'), 0);
}

/* The process has closed the first descriptor, but its RELEASE comes after the next lock. */
static void test_a_close_ends_only_older_locks(void **state)
{
    assert_int_equal(settle(ask_range(a, 1, 'r', 0, 1)), 0);
    struct call *newer = ask_range(a, 1, 'w', 1, 2);
    newer->request.locker = &a->lockers[2];
    assert_int_equal(now(a, 1, 'c'), 0);
    assert_int_equal(newer->answer, 0);
    assert_int_equal(now_byte(b, 1, 't', 0), 0);
    assert_int_equal(now_byte(b, 1, 't', 1), EAGAIN);
    assert_int_equal(now(a, 2, 'c'), 0);
    assert_int_equal(now(b, 1, 't'), 0);
}

static void test_a_full_table_refuses_more(void **state)
{
    char *text = calloc(LOCK_TABLE_MAX, 64);
    struct cairn_request put = {
        .verb = CAIRN_PUT, .key = place.table, .key_size = strlen(place.table), .value = text
    };
    struct cairn_result result;
    for (int i = 1; i < LOCK_TABLE_MAX; i++) {
        put.value_size += (size_t)sprintf(text + put.value_size, "flock read 0 0 1 5 %x\n", i);
    }
    assert_int_equal(cairn_call(b->cairn, &put, &result), 0);
    free(text);
    assert_int_equal(settle(ask_range(a, 1, 'w', 0, 9)), 0);
    assert_int_equal(now_byte(a, 1, 'w', 20), ENOLCK);
    assert_int_equal(now_byte(a, 1, 'u', 5), ENOLCK);
    assert_int_equal(now_byte(a, 1, 'w', 10), 0);
    assert_int_equal(now(a, 1, 'u'), 0);
}

static void test_a_malformed_table_refuses_locks(void **state)
{
    struct cairn_request put = { .verb = CAIRN_PUT,
                                 .key = place.table,
                                 .key_size = strlen(place.table),
                                 .value = "x\n",
                                 .value_size = 2 };
    struct cairn_result result;
    assert_int_equal(cairn_call(b->cairn, &put, &result), 0);
    assert_int_equal(now(a, 1, 'W'), ENOLCK);
    assert_int_equal(now(a, 1, 't'), ENOLCK);
    assert_int_equal(count_lines("x\n"), 1);
}

/* --- Waiters */

static void test_waiters_share_one_poll_and_keep_their_order(void **state)
{
    struct call *waiting[20];
    assert_int_equal(now(a, 1, 'w'), 0);
    for (uint64_t i = 0; i < 20; i++) {
        waiting[i] = ask(b, i, 'W');
        pass(7 * MS);
    }
    pass(2 * SECOND);
    uint64_t before = count_requests(b);
    pass(SECOND);
    assert_in_range(count_requests(b) - before, 9, 14);
    assert_int_equal(now(a, 1, 'u'), 0);
    for (uint64_t i = 0; i < 20; i++) {
        assert_int_equal(settle(waiting[i]), 0);
        assert_int_equal(now(b, i, 'u'), 0);
    }
    assert_int_equal(count_lines("\n"), 0);
}

static void test_a_distant_waiter_goes_before_later_ones(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    fake_cairn_delay_ms(b->cairn, 40);
    struct call *distant = ask(b, 1, 'W');
    pass(SECOND);
    struct call *near = ask(c, 1, 'W'), *local = ask(a, 2, 'W');
    pass(SECOND);
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(settle(distant), 0);
    assert_int_equal(now(b, 1, 'u'), 0);
    assert_int_equal(settle(near), 0);
    assert_int_equal(now(c, 1, 'u'), 0);
    assert_int_equal(settle(local), 0);
}

static void test_nobody_yields_to_a_waiter_that_is_blocked(void **state)
{
    assert_int_equal(now(a, 1, 'r'), 0);
    ask(b, 1, 'W');
    pass(SECOND);
    uint64_t since_us = time_us;
    assert_int_equal(now(a, 2, 'R'), 0);
    assert_int_equal(now(c, 1, 'R'), 0);
    assert_in_range(time_us - since_us, 0, 50 * MS);
}

static void test_a_dead_waiter_delays_for_a_second_and_is_dropped(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    ask(b, 1, 'W');
    pass(SECOND);
    b->is_stopped = true;
    assert_int_equal(now(a, 1, 'u'), 0);
    uint64_t since_us = time_us;
    assert_int_equal(now(a, 1, 'W'), 0);
    assert_in_range(time_us - since_us, SECOND, SECOND + 50 * MS);
    assert_int_equal(now(a, 1, 'u'), 0);
    pass(5 * SECOND);
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(count_lines("\n"), 0);
}

/* --- Failed requests */

static void test_a_failed_write_is_read_and_written_again(void **state)
{
    static const int codes[] = { CAIRN_UNKNOWN_OUTCOME, CAIRN_ABORTED, CAIRN_UNAVAILABLE };
    assert_int_equal(now(a, 1, 't'), 0);
    for (int i = 0; i < 4; i++) {
        for (const char *what = "wrwu"; *what != '\0'; what++) {
            fake_cairn_fail(a->cairn, 0, 1, codes[i % 3], i == 3);
            assert_int_equal(now(a, 1, *what), 0);
            assert_int_equal(count_lines("write"), *what == 'w');
            assert_int_equal(count_lines("read"), *what == 'r');
        }
    }
}

static void test_a_lock_that_has_timed_out_is_removed(void **state)
{
    assert_int_equal(now_byte(a, 1, 'r', 0), 0);
    fake_cairn_delay_ms(a->cairn, 6000);
    assert_int_equal(now(a, 1, 'w'), EIO);
    fake_cairn_delay_ms(a->cairn, 0);
    pass(2 * SECOND);
    assert_int_equal(count_lines("\n"), 1);
    assert_int_equal(count_lines("read 0 0 "), 1);
}

static void test_a_refused_upgrade_keeps_the_shared_lock(void **state)
{
    assert_int_equal(now(a, 1, 'r'), 0);
    fake_cairn_fail(a->cairn, 0, 1, CAIRN_DISK_FULL, false);
    assert_int_equal(now(a, 1, 'w'), ENOSPC);
    assert_int_equal(now(b, 1, 'w'), EAGAIN);
    assert_int_equal(now(b, 1, 'r'), 0);
}

static void test_a_failed_preparation_changes_nothing(void **state)
{
    assert_int_equal(settle(ask_range(a, 1, 'r', 0, 4)), 0);
    struct call *failing = ask_range(a, 1, 'w', 0, 9), *thread = ask_range(a, 1, 'w', 8, 12);
    failing->holds_back = true;
    pass(10 * MS);
    lock_request_prepared(&failing->request, EIO);
    assert_int_equal(failing->answer, EIO);
    assert_int_equal(settle(thread), 0);
    assert_int_equal(count_lines("\n"), 2);
    assert_int_equal(count_lines("read 0 4 ") + count_lines("write 8 12 "), 2);
}

static void test_an_overdue_release_comes_later(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    cut_off(a, true);
    struct call *release = ask(a, 1, 'u');
    assert_int_equal(now(a, 1, 'w'), EIO);
    assert_true(release->is_overdue);
    cut_off(a, false);
    assert_int_equal(settle(release), 0);
    assert_int_equal(now(b, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'w'), EAGAIN);
}

static void test_a_downgrade_that_others_cannot_see_yet_counts(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    cut_off(a, true);
    assert_int_equal(now(a, 1, 'r'), 0);
    assert_false(locker_is_exclusive(&a->lockers[1]));
    cut_off(a, false);
    assert_int_equal(now(b, 1, 'R'), 0);
    assert_int_equal(now(a, 1, 'w'), EAGAIN);
}

/* The mount stands still while it tells the cluster. */
static void test_a_downgrade_of_a_lost_lock_is_not_reported(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    struct call *downgrade = ask(a, 1, 'r');
    locks_run(a->locks);
    a->is_stopped = true;
    assert_int_equal(now(b, 1, 'W'), 0);
    a->is_stopped = false;
    cairn_step(a->cairn);
    assert_int_equal(settle(downgrade), EIO);
}

static void test_a_downgrade_is_reported_before_the_suspension(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    cut_off(a, true);
    struct call *downgrade = ask(a, 1, 'r');
    downgrade->request.patience_us = 20 * SECOND;
    pass(lock_times_usual.trusted_us);
    assert_int_equal(downgrade->answer, 0);
}

static void test_a_refused_session_fails_the_lock(void **state)
{
    fake_cairn_fail(a->cairn, 0, 1, CAIRN_DENIED, false);
    assert_int_equal(now(a, 1, 'W'), ENOLCK);
    assert_int_equal(now(a, 1, 'W'), 0);
}

/* --- Sessions */

static void test_an_outage_ends_no_lock(void **state)
{
    assert_int_equal(now_byte(a, 1, 'w', 0), 0);
    struct call *rival = ask(b, 1, 'W');
    rival->request.patience_us = UINT64_MAX;
    pass(3 * SECOND);
    cut_off(a, true);
    cut_off(b, true);
    pass(10 * SECOND);
    assert_int_equal(now_byte(a, 1, 'w', 0), EIO); /* it needs no write, but no grant is reported */
    struct call *patient = ask_range(a, 2, 'w', 1, 1);
    patient->request.patience_us = UINT64_MAX;
    pass(120 * SECOND);
    fake_cairn_end_outage(b->cairn);
    cut_off(b, false);
    pass(5 * SECOND);
    cut_off(a, false);
    assert_int_equal(settle(patient), 0);
    pass(20 * SECOND);
    assert_int_equal(a->losses, 0);
    assert_int_equal(rival->answer, UNANSWERED);
    assert_int_equal(a->lockers[1].state, LOCKER_HOLDING);
}

static void test_a_session_that_cannot_start_gets_another_key(void **state)
{
    fake_cairn_delay_ms(a->cairn, 20 * 1000);
    struct call *call = ask(a, 1, 'w');
    pass(MS);
    fake_cairn_delay_ms(a->cairn, 0);
    assert_int_equal(settle(call), 0);
    pass(21 * SECOND);
    assert_int_equal(fake_cairn_keys(a->cairn), 2); /* the table, and one session */
    assert_int_equal(now(b, 1, 'w'), EAGAIN);
}

static void test_a_long_outage_starts_few_sessions_and_leaves_one(void **state)
{
    fake_cairn_delay_ms(a->cairn, 60 * 1000);
    struct call *call = ask(a, 1, 'w');
    call->request.patience_us = UINT64_MAX;
    pass(59 * SECOND);
    assert_in_range(fake_cairn_pending(a->cairn), 1, 8);
    fake_cairn_delay_ms(a->cairn, 0);
    assert_int_equal(settle(call), 0);
    pass(20 * SECOND);
    assert_int_equal(fake_cairn_keys(a->cairn), 2);
    assert_int_equal(a->losses, 0);
}

static char lost_key[INTERNAL_KEY_BYTES];

/* Loses the partition of the first key that is written. */
static void refuse_one_key(void *cairn, const struct cairn_request *request)
{
    if (lost_key[0] == '\0') {
        snprintf(lost_key, sizeof lost_key, "%.*s", (int)request->key_size,
                 (const char *)request->key);
    }
    if (request->key_size == strlen(lost_key) &&
        memcmp(request->key, lost_key, request->key_size) == 0) {
        refuse(cairn, request);
    }
}

static void test_an_unused_session_that_is_suspended_is_replaced(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(a, 1, 'u'), 0);
    fake_cairn_hook(a->cairn, refuse_one_key, a->cairn);
    pass(lock_times_usual.trusted_us);
    assert_int_equal(now(a, 1, 'w'), 0);
    assert_int_equal(now(b, 1, 'w'), EAGAIN);
}

static void test_a_living_holder_refuses_at_once(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    for (int i = 0; i < 20; i++) {
        uint64_t since_us = time_us;
        assert_int_equal(now(b, 1, 'w'), EAGAIN);
        assert_in_range(time_us - since_us, 0, 20 * MS);
        pass(900 * MS);
    }
    assert_int_equal(a->losses, 0);
}

static void test_dead_holders_are_ended_together_at_the_first_try(void **state)
{
    uint64_t since_us = time_us;
    assert_int_equal(now(a, 1, 'r'), 0);
    assert_int_equal(now(c, 1, 'r'), 0);
    a->is_stopped = c->is_stopped = true;
    pass(5 * SECOND); /* their heartbeats are overdue */
    assert_int_equal(now(b, 1, 'w'), 0);
    assert_in_range(time_us - since_us, lock_times_usual.dead_us,
                    lock_times_usual.dead_us + SECOND);
    a->is_stopped = false;
    assert_int_equal(now_byte(a, 1, 'r', 0), EIO);
    assert_int_equal(a->lockers[1].state, LOCKER_LOST);
    assert_int_equal(now(a, 2, 'w'), EAGAIN);
    assert_int_equal(now(b, 1, 'u'), 0);
    assert_int_equal(now(a, 2, 'w'), 0);
}

static void test_an_overdue_holder_that_returns_keeps_its_lock(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    a->is_stopped = true;
    pass(5 * SECOND);
    struct call *rival = ask(b, 1, 'w');
    pass(6 * SECOND);
    assert_int_equal(rival->answer, UNANSWERED);
    a->is_stopped = false;
    assert_int_equal(settle(rival), EAGAIN);
    assert_int_equal(now(a, 1, 'w'), 0);
}

/* The mount stands still between storing the lock and granting it. */
static void test_a_lock_of_an_ended_session_is_not_granted(void **state)
{
    struct call *slow = ask(a, 1, 'W');
    slow->holds_back = true;
    pass(10 * MS);
    a->is_stopped = true;
    assert_int_equal(now(b, 1, 'W'), 0);
    slow->holds_back = a->is_stopped = false;
    lock_request_prepared(&slow->request, 0);
    pass(3 * SECOND);
    assert_int_equal(slow->answer, UNANSWERED);
    assert_int_equal(now(b, 1, 'u'), 0);
    assert_int_equal(settle(slow), 0);
    assert_int_equal(slow->prepares, 2);
}

static void test_a_table_without_the_granted_locks_ends_the_session(void **state)
{
    struct cairn_request removal = { .verb = CAIRN_DELETE,
                                     .key = place.table,
                                     .key_size = strlen(place.table) };
    struct cairn_result result;
    assert_int_equal(now_byte(a, 1, 'w', 0), 0);
    assert_int_equal(cairn_call(b->cairn, &removal, &result), 0);
    assert_int_equal(now_byte(b, 1, 'w', 0), 0);
    assert_int_equal(now_byte(a, 1, 'w', 5), EIO);
    assert_int_equal(a->losses, 1);
}

/* The mount serves requests until its last commit has ended. */
static void test_the_end_of_the_mount_loses_the_locks(void **state)
{
    assert_int_equal(now(a, 1, 'w'), 0);
    locks_finish(a->locks);
    assert_int_equal(a->lockers[1].state, LOCKER_LOST);
    assert_int_equal(now(b, 1, 'w'), 0);
}

/* --- SQLite's reads with a rollback journal */

static int now_shared(struct host *host, uint64_t owner, char what)
{
    return settle(ask_range(host, owner, what, SQLITE_SHARED_FIRST, SQLITE_SHARED_LAST));
}

static void begin_read(struct host *host, uint64_t owner)
{
    assert_int_equal(now_byte(host, owner, 'r', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(now_shared(host, owner, 'r'), 0);
    assert_int_equal(now_byte(host, owner, 'u', SQLITE_PENDING_BYTE), 0);
}

static void test_a_read_costs_two_writes_and_leaves_nothing(void **state)
{
    assert_int_equal(now(a, 1, 't'), 0);
    uint64_t before = count_requests(a);
    begin_read(a, 1);
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(count_requests(a), before + 2);
    assert_int_equal(count_lines("fcntl"), 0);
}

static void test_a_long_read_frees_the_pending_byte(void **state)
{
    begin_read(a, 1);
    pass(15 * MS);
    assert_int_equal(count_lines("fcntl"), 1);
    assert_int_equal(now_byte(b, 1, 'w', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(now_shared(b, 1, 'w'), EAGAIN);
}

static void test_a_read_that_ends_early_leaves_nothing(void **state)
{
    assert_int_equal(now_byte(a, 1, 'r', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(now_byte(a, 1, 'u', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(count_lines("fcntl"), 0);
}

static void test_a_read_beside_a_writer_stores_only_its_locks(void **state)
{
    assert_int_equal(now_byte(b, 1, 'w', SQLITE_RESERVED_BYTE), 0);
    begin_read(a, 1);
    assert_int_equal(count_lines("read"), 1);
    assert_int_equal(now(a, 1, 'u'), 0);
    assert_int_equal(now_shared(b, 1, 'w'), 0);
    assert_int_equal(now_byte(a, 1, 'r', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(count_lines("read"), 1);
    assert_int_equal(now_shared(a, 1, 'r'), EAGAIN);
}

static void test_spare_lines_do_not_bind_their_own_mount(void **state)
{
    assert_int_equal(now_byte(a, 1, 'r', SQLITE_PENDING_BYTE), 0);
    assert_int_equal(now_shared(a, 2, 'w'), 0);
    assert_int_equal(count_lines("read"), 1);
    assert_int_equal(now_shared(a, 1, 'r'), EAGAIN);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_one_has_it),
        TEST(test_a_lock_and_its_release_cost_one_write_each),
        TEST(test_nothing_is_left),
        TEST(test_a_signal_ends_the_wait_and_its_line),
        TEST(test_a_signal_does_not_fail_a_lock_that_is_free),
        TEST(test_who_closes_a_circle_of_waiters_is_refused),
        TEST(test_a_release_is_stored_first_and_keeps_its_turn),
        TEST(test_a_downgrade_is_stored_first),
        TEST(test_a_close_ends_only_older_locks),
        TEST(test_a_full_table_refuses_more),
        TEST(test_a_malformed_table_refuses_locks),
        TEST(test_waiters_share_one_poll_and_keep_their_order),
        TEST(test_a_distant_waiter_goes_before_later_ones),
        TEST(test_nobody_yields_to_a_waiter_that_is_blocked),
        TEST(test_a_dead_waiter_delays_for_a_second_and_is_dropped),
        TEST(test_a_failed_write_is_read_and_written_again),
        TEST(test_a_lock_that_has_timed_out_is_removed),
        TEST(test_a_refused_upgrade_keeps_the_shared_lock),
        TEST(test_a_failed_preparation_changes_nothing),
        TEST(test_an_overdue_release_comes_later),
        TEST(test_a_downgrade_that_others_cannot_see_yet_counts),
        TEST(test_a_downgrade_of_a_lost_lock_is_not_reported),
        TEST(test_a_downgrade_is_reported_before_the_suspension),
        TEST(test_a_refused_session_fails_the_lock),
        TEST(test_an_outage_ends_no_lock),
        TEST(test_a_session_that_cannot_start_gets_another_key),
        TEST(test_a_long_outage_starts_few_sessions_and_leaves_one),
        TEST(test_an_unused_session_that_is_suspended_is_replaced),
        TEST(test_a_living_holder_refuses_at_once),
        TEST(test_dead_holders_are_ended_together_at_the_first_try),
        TEST(test_an_overdue_holder_that_returns_keeps_its_lock),
        TEST(test_a_lock_of_an_ended_session_is_not_granted),
        TEST(test_a_table_without_the_granted_locks_ends_the_session),
        TEST(test_the_end_of_the_mount_loses_the_locks),
        TEST(test_a_read_costs_two_writes_and_leaves_nothing),
        TEST(test_a_long_read_frees_the_pending_byte),
        TEST(test_a_read_that_ends_early_leaves_nothing),
        TEST(test_a_read_beside_a_writer_stores_only_its_locks),
        TEST(test_spare_lines_do_not_bind_their_own_mount),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
