/* Tests a watch against three fake nodes with scripted responses. The simulator covers random
 * schedules (t/sim/workloads/watchers.c). */
#include "fake_cluster.h"

#include "wire/change_page.h"

enum { BEGIN = 100, SHY_GROUP = 5 };

struct fetched {
    bool is_done;
    int status;
};

static void fetch_done(void *arg, int status)
{
    struct fetched *fetched = arg;
    fetched->is_done = true;
    fetched->status = status;
}

/* Like cairn_watch_next, but in virtual time. */
static int next(struct fake *fake, struct core_watch *watch, struct cairn_change *change)
{
    int status;
    while ((status = core_watch_try(watch, change)) == ERR_BUSY) {
        struct fetched fetched = { 0 };
        assert_int_equal(cursor_fetch(core_watch_cursor(watch), fetch_done, &fetched, fake->now_us),
                         0);
        fake_run(fake, &fetched.is_done, 60000);
        assert_true(fetched.is_done);
    }
    return status;
}

/* Every partition starts at position BEGIN, and has a change there as soon as the client waits for
 * one. The first two requests for SHY_GROUP get no position, so the client assigns it to a node
 * that has already reported the other partitions' changes. */
static void busy_cluster(struct fake *fake, uint64_t link, int node, const struct frame *frame)
{
    Cairn__V1__WatchRequest *asked =
        cairn__v1__watch_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__WatchResponse response = CAIRN__V1__WATCH_RESPONSE__INIT;
    struct buf page = { 0 };
    for (size_t i = 0; i < asked->n_places; i++) {
        Cairn__V1__WatchPlace *place = asked->places[i];
        if (place->group == SHY_GROUP && place->from == 0 && fake->rule_state++ < 2) {
            place->verdict = CAIRN__V1__WATCH_PLACE__VERDICT__ELSEWHERE;
            fake->answer_after_us = 5 * FAKE_LATENCY_US; /* the other changes arrive first */
        } else if (place->from == 0) {
            place->from = BEGIN;
        } else if (place->from == BEGIN && page.size == 0) {
            struct change_page_entry change = {
                .kind = CHANGE_PAGE_PUT,
                .group = place->group,
                .seen = 1,
                .entry = { .flags = SCAN_PAGE_META, .key = span_of_string("k"), .version = BEGIN },
            };
            change_page_add(&page, &change);
            place->from = BEGIN + 1;
        }
    }
    response.places = asked->places;
    response.n_places = asked->n_places;
    fake_answer(fake, link, frame, 0, 0, &response.base, buf_span(&page));
    buf_fini(&page);
    cairn__v1__watch_request__free_unpacked(asked, NULL);
}

static void it_begins_though_changes_come_before_all_partitions_are_heard_of(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_watch_options options = { 0 };
    struct cairn_change change;
    struct core_watch *watch;
    int told = 0;
    fake->on_watch = busy_cluster;
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &watch), 0);
    assert_int_equal(next(fake, watch, &change), 1);
    assert_int_equal(change.kind, CAIRN_CHANGE_READY);
    while (told < FAKE_PARTITIONS) { /* each change arrives once */
        assert_int_equal(next(fake, watch, &change), 1);
        assert_int_equal(change.kind, CAIRN_CHANGE_PUT);
        assert_int_equal(change.meta.version, BEGIN);
        told++;
    }
    assert_int_equal(core_watch_try(watch, &change), ERR_BUSY);
    core_watch_close(watch);
    fake_free(fake);
}

static void it_has_reached_a_token_when_all_before_it_was_told(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_watch_options options = { 0 };
    struct cairn_change change;
    struct core_watch *early, *late;
    fake->on_watch = busy_cluster;
    fake->rule_state = 2;
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &early), 0);
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &late), 0);
    assert_int_equal(next(fake, early, &change), 1);
    char *begin = mem_strdup(core_watch_token(early));
    assert_int_equal(core_watch_has_reached(late, begin), 0); /* it has not started yet */
    assert_int_equal(next(fake, late, &change), 1);
    assert_int_equal(core_watch_has_reached(late, begin), 1);
    for (int i = 0; i < FAKE_PARTITIONS; i++) {
        assert_int_equal(next(fake, early, &change), 1);
    }
    char *end = mem_strdup(core_watch_token(early));
    for (int i = 0; i < FAKE_PARTITIONS; i++) {
        assert_int_equal(core_watch_has_reached(late, end), 0);
        assert_int_equal(next(fake, late, &change), 1);
    }
    assert_int_equal(core_watch_has_reached(late, end), 1);
    assert_int_equal(core_watch_has_reached(late, "no token"), ERR_USAGE);
    mem_free(begin);
    mem_free(end);
    core_watch_close(early);
    core_watch_close(late);
    fake_free(fake);
}

/* The timers fire before the watch's answers are read, as when those have not arrived whole. */
static void it_works_for_a_program_that_comes_once_an_hour(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_watch_options options = { 0 };
    struct cairn_change change;
    struct core_watch *watch;
    int changes = 0, status;
    fake->on_watch = busy_cluster;
    fake->rule_state = 2;
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &watch), 0);
    for (int visit = 0; visit < 20 + FAKE_PARTITIONS; visit++) {
        core_step(fake->core, fake->now_us);
        fake_stay_away(fake, false);
        if (core_topology(fake->core)) {
            core_step(fake->core, fake->now_us);
        }
        while (fake->event_count > 0 && fake->events[fake_next_event(fake)].at_us < fake->now_us) {
            fake_deliver(fake, fake_next_event(fake));
        }
        while ((status = core_watch_try(watch, &change)) == 1) {
            changes += change.kind == CAIRN_CHANGE_PUT;
        }
        assert_int_equal(status, ERR_BUSY);
    }
    assert_int_equal(changes, FAKE_PARTITIONS);
    assert_int_equal(core_watch_silence_ms(watch, fake->now_us), 3600 * 1000);
    core_watch_close(watch);
    fake_free(fake);
}

/* Every place is too old. */
static void forgetful_cluster(struct fake *fake, uint64_t link, int node, const struct frame *frame)
{
    Cairn__V1__WatchRequest *asked =
        cairn__v1__watch_request__unpack(NULL, frame->message.size, frame->message.data);
    Cairn__V1__WatchResponse response = CAIRN__V1__WATCH_RESPONSE__INIT;
    for (size_t i = 0; i < asked->n_places; i++) {
        asked->places[i]->verdict = CAIRN__V1__WATCH_PLACE__VERDICT__TOO_OLD;
    }
    response.places = asked->places;
    response.n_places = asked->n_places;
    fake_answer(fake, link, frame, 0, 0, &response.base, span_of(NULL, 0));
    cairn__v1__watch_request__free_unpacked(asked, NULL);
}

static void an_old_token_is_too_old_although_a_node_is_down(void **state)
{
    struct fake *fake = fake_new();
    struct cairn_watch_options options = { 0 };
    struct cairn_change change;
    struct core_watch *watch;
    fake->on_watch = busy_cluster;
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &watch), 0);
    assert_int_equal(next(fake, watch, &change), 1);
    char *token = mem_strdup(core_watch_token(watch));
    core_watch_close(watch);
    fake->on_watch = forgetful_cluster;
    fake_kill(fake, 2);
    options.since = token;
    assert_int_equal(core_watch_open(fake->core, &options, fake->now_us, &watch), 0);
    assert_int_equal(next(fake, watch, &change), ERR_TOO_OLD);
    core_watch_close(watch);
    mem_free(token);
    fake_free(fake);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_begins_though_changes_come_before_all_partitions_are_heard_of),
        cmocka_unit_test(it_has_reached_a_token_when_all_before_it_was_told),
        cmocka_unit_test(it_works_for_a_program_that_comes_once_an_hour),
        cmocka_unit_test(an_old_token_is_too_old_although_a_node_is_down),
    };
    return cmocka_run_group_tests_name("watcher", tests, NULL, NULL);
}
