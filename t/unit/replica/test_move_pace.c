/* Tests when partition moves are throttled, and to what rate. The sender always has data to send,
 * and the clients' load varies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replica/move_pace.h"

enum { TICKS = 100, RATE = 1 << 20, PIECE = 64 << 10, BUDGET = 100 << 20, PIECES_A_TICK = 10 };
enum { ALL = TICKS * PIECES_A_TICK * PIECE }; /* bytes per second without a limit */

struct scene {
    struct move_pace pace;
    struct move_pace_view view;
};

static struct scene begin(void)
{
    return (struct scene){
        .view = { .gentle_bytes_per_second = RATE, .bytes_per_second = ALL, .log_budget = BUDGET }
    };
}

/* Simulates one second. Returns the bytes sent. */
static int64_t pass_second(struct scene *scene, uint64_t operations, enum move_part part)
{
    int64_t sent = 0;
    for (uint64_t tick = 0; tick < TICKS; tick++) {
        scene->view.now_us += 1000 * 1000 / TICKS;
        scene->view.operations += operations * (tick + 1) / TICKS - operations * tick / TICKS;
        move_pace_update(&scene->pace, &scene->view);
        for (int i = 0; i < PIECES_A_TICK && move_pace_admits(&scene->pace, part); i++) {
            move_pace_spend(&scene->pace, PIECE);
            sent += PIECE;
        }
    }
    return sent;
}

static void only_a_busy_node_holds_back(void **state)
{
    struct scene scene = begin();
    for (int i = 0; i < 10; i++) {
        assert_int_equal(pass_second(&scene, 50, MOVE_IMAGE), ALL);
    }
    pass_second(&scene, 1000, MOVE_IMAGE);
    for (int i = 0; i < 10; i++) { /* the unthrottled bytes are not charged later */
        assert_in_range(pass_second(&scene, 1000, MOVE_IMAGE), RATE - PIECE, RATE + PIECE);
    }
    pass_second(&scene, 0, MOVE_IMAGE);
    pass_second(&scene, 0, MOVE_IMAGE);
    assert_int_equal(pass_second(&scene, 0, MOVE_IMAGE), ALL);
}

static void entries_go_before_images_at_the_same_rate(void **state)
{
    struct scene scene = begin();
    pass_second(&scene, 1000, MOVE_ENTRIES);
    assert_in_range(pass_second(&scene, 1000, MOVE_ENTRIES), RATE - PIECE, RATE + PIECE);
    assert_false(move_pace_admits(&scene.pace, MOVE_IMAGE));
}

static void the_rate_of_images_bounds_all(void **state)
{
    for (uint64_t operations = 0; operations <= 1000; operations += 1000) {
        struct scene scene = begin();
        scene.view.bytes_per_second = RATE / 4;
        pass_second(&scene, operations, MOVE_ENTRIES);
        assert_in_range(pass_second(&scene, operations, MOVE_ENTRIES), RATE / 4 - PIECE,
                        RATE / 4 + PIECE);
    }
}

static void a_long_log_makes_it_hurry(void **state)
{
    struct scene scene = begin();
    scene.view.log_bytes = BUDGET + BUDGET / 5; /* as at the end of a flush */
    pass_second(&scene, 1000, MOVE_IMAGE);
    assert_in_range(pass_second(&scene, 1000, MOVE_IMAGE), RATE - PIECE, RATE + PIECE);
    scene.view.log_bytes = BUDGET + BUDGET / 3;
    assert_int_equal(pass_second(&scene, 1000, MOVE_IMAGE), ALL);
}

static void test_entries_written_during_a_move_are_not_throttled(void **state)
{
    struct move_backlog backlog = { 0 };
    assert_true(move_backlog_has(&backlog, 7, 100, 500));
    assert_true(move_backlog_has(&backlog, 7, 500, 900));
    assert_false(move_backlog_has(&backlog, 7, 501, 900));
    /* Another move has its own backlog. */
    assert_true(move_backlog_has(&backlog, 8, 501, 900));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entries_written_during_a_move_are_not_throttled),
        cmocka_unit_test(only_a_busy_node_holds_back),
        cmocka_unit_test(entries_go_before_images_at_the_same_rate),
        cmocka_unit_test(the_rate_of_images_bounds_all),
        cmocka_unit_test(a_long_log_makes_it_hurry),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
