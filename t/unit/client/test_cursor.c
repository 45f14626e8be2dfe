/* Tests the base of the cursors with a scripted kind, which sends no request. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "client/client_cursor.h"
#include "client/cursor.h"

struct script {
    struct client_cursor base;
    struct cursor inner;
    int result; /* of the next try */
};

static int advance(struct cursor *cursor)
{
    return container_of(cursor, struct script, inner)->result;
}

static int script_open(struct client_cursor *base, const void *options, uint64_t now_us)
{
    static const struct cursor_kind kind = { .advance = advance };
    struct script *script = container_of(base, struct script, base);
    script->result = *(const int *)options;
    base->inner = &script->inner;
    cursor_init(base->inner, base->cairn->core, &kind, now_us);
    return 0;
}

static int script_try(struct client_cursor *base, void *item)
{
    return cursor_advance(base->inner);
}

static void script_close(struct client_cursor *base)
{
    cursor_fini(base->inner);
}

static const struct client_cursor_kind script_kind = {
    .size = sizeof(struct script),
    .open = script_open,
    .try_next = script_try,
    .close = script_close,
};

static struct script *script_new(void **state, const struct client_cursor_kind *kind, int result)
{
    int status;
    struct script *script = client_cursor_open(*state, kind, &result, &status);
    CHECK(script && status == 0);
    return script;
}

static void count_call(void *arg, int status)
{
    assert_int_equal(status, 0);
    ++*(int *)arg;
}

static void a_fetch_calls_back_once_and_only_in_a_step(void **state)
{
    struct script *script = script_new(state, &script_kind, 1);
    int calls = 0, refused_calls = 0;
    assert_int_equal(client_cursor_fetch(&script->base, count_call, &calls), 0);
    assert_int_equal(client_cursor_fetch(&script->base, count_call, &refused_calls), ERR_USAGE);
    assert_int_equal(calls, 0);
    cairn_step(*state);
    cairn_step(*state);
    assert_int_equal(calls, 1);
    assert_int_equal(refused_calls, 0);
    client_cursor_close(&script->base);
}

static void closing_cancels_a_fetch(void **state)
{
    struct script *script = script_new(state, &script_kind, 1);
    int calls = 0;
    assert_int_equal(client_cursor_fetch(&script->base, count_call, &calls), 0);
    client_cursor_close(&script->base);
    cairn_step(*state);
    assert_int_equal(calls, 0);
}

static void an_interrupt_is_the_final_error(void **state)
{
    struct script *script = script_new(state, &script_kind, ERR_BUSY);
    assert_int_equal(client_cursor_next(&script->base, NULL, -1), ERR_CANCELLED);
    script->result = 1;
    cursor_note_status(&script->inner, 0); /* a request succeeds afterwards */
    assert_int_equal(client_cursor_try(&script->base, NULL), ERR_CANCELLED);
    client_cursor_close(&script->base);
}

static void a_watch_survives_timeouts_and_interrupts(void **state)
{
    struct client_cursor_kind kind = script_kind;
    kind.survives_interrupt = true;
    struct script *script = script_new(state, &kind, ERR_BUSY);
    assert_int_equal(client_cursor_next(&script->base, NULL, 0), 0);
    assert_int_equal(client_cursor_next(&script->base, NULL, -1), ERR_CANCELLED);
    script->result = 1;
    assert_int_equal(client_cursor_next(&script->base, NULL, -1), 1);
    client_cursor_close(&script->base);
}

/* A watch ends with ERR_BUSY if overloaded nodes refuse it until its timeout. */
static void next_returns_when_a_watch_has_ended_as_busy(void **state)
{
    struct cairn_watch *watch;
    struct cairn_change change;
    assert_int_equal(cairn_watch_open(*state, &(struct cairn_watch_options){ 0 }, &watch), 0);
    cursor_fail(((struct client_cursor *)watch)->inner, ERR_BUSY);
    assert_int_equal(cairn_watch_next(watch, &change, -1), ERR_BUSY);
    cairn_watch_close(watch);
}

static int interrupt(void *ctx, int fd, int timeout_ms)
{
    return ERR_CANCELLED;
}

static void refuse_connect(void *ctx, uint64_t link, const char *address)
{
    fail_msg("unexpected connection to %s", address);
}

static int open_handle(void **state)
{
    static const struct core_transport no_network = { .connect = refuse_connect };
    struct cairn *cairn;
    CHECK(cairn_open(&(struct cairn_options){ .wait = interrupt }, &cairn, NULL) == 0);
    cairn->core->transport = &no_network;
    *state = cairn;
    return 0;
}

static int close_handle(void **state)
{
    cairn_close(*state);
    return 0;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_fetch_calls_back_once_and_only_in_a_step),
        cmocka_unit_test(closing_cancels_a_fetch),
        cmocka_unit_test(an_interrupt_is_the_final_error),
        cmocka_unit_test(a_watch_survives_timeouts_and_interrupts),
        cmocka_unit_test(next_returns_when_a_watch_has_ended_as_busy),
    };
    return cmocka_run_group_tests_name("cursor", tests, open_handle, close_handle);
}
