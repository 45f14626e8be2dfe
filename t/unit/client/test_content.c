/* Tests large values in the client core while the cluster is slow or refuses requests. A read must
 * never return a byte that was not fetched, and a caller must never wait when no request is
 * pending. */
#include "fake_cluster.h"

#include "client/large/content.h"
#include "client/core_private.h"

enum { CELL = 100, TAIL = 30, SIZE = 3 * CELL + TAIL };

static uint8_t byte_at(size_t offset)
{
    return (uint8_t)(offset % 251 + 1);
}

static struct fake *begin(void)
{
    struct fake *fake = fake_new();
    fake->core->whole_bytes = fake->core->chunk_bytes = CELL;
    return fake;
}

static void on_moved(void *arg)
{
    *(bool *)arg = true;
}

static void wait_for(struct fake *fake, struct core_content *content)
{
    bool has_moved = false;
    core_content_fetch(content, on_moved, &has_moved);
    fake_run(fake, &has_moved, 600 * 1000);
    assert_true(has_moved);
}

/* Writes from *at up to `end`, and advances *at. Returns 0 or an error. */
static int write_up_to(struct fake *fake, struct core_content *content, size_t *at, size_t end)
{
    while (*at < end) {
        uint8_t byte = byte_at(*at);
        int64_t taken = core_content_write(content, *at, &byte, 1);
        if (taken == ERR_BUSY) {
            wait_for(fake, content);
        } else if (taken < 0) {
            return (int)taken;
        } else {
            ++*at;
        }
    }
    return 0;
}

static void store(struct fake *fake, struct core_content *content)
{
    struct cairn_request put = { .verb = CAIRN_PUT };
    struct fake_call call = { 0 };
    assert_int_equal(core_content_store(content, &put, fake_done, &call), 0);
    fake_run(fake, &call.is_done, 60 * 1000);
    assert_true(call.is_done);
    assert_int_equal(call.result.status, 0);
}

static struct core_content *open_new(struct fake *fake)
{
    struct core_content *content;
    assert_int_equal(
        core_content_open(fake->core, span_of_string("big"), span_of(NULL, 0), false, &content), 0);
    return content;
}

static struct core_content *open_stored(struct fake *fake)
{
    size_t at;
    struct core_content *content;
    const struct fake_key *key = fake_find(fake, span_of_string("big"), &at);
    assert_non_null(key);
    assert_int_equal(core_content_open(fake->core, span_of_string("big"),
                                       span_of(key->value, key->value_size), true, &content),
                     0);
    return content;
}

/* Opens a value of three chunks and a tail. The last chunk is half full. */
static struct core_content *open_sample(struct fake *fake)
{
    size_t at = 0;
    struct core_content *content = open_new(fake);
    assert_int_equal(write_up_to(fake, content, &at, SIZE), 0);
    store(fake, content);
    core_content_close(content);
    content = open_stored(fake);
    at = 2 * CELL + CELL / 2;
    assert_int_equal(core_content_resize(content, at), 0);
    assert_int_equal(write_up_to(fake, content, &at, at + TAIL), 0);
    store(fake, content);
    core_content_close(content);
    return open_stored(fake);
}

/* Returns the byte at `offset`, or an error. */
static int read_byte(struct fake *fake, struct core_content *content, size_t offset)
{
    uint8_t byte;
    int64_t got;
    while ((got = core_content_read(content, offset, &byte, 1)) == ERR_BUSY) {
        wait_for(fake, content);
    }
    return got == 1 ? byte : (int)got;
}

static int refuse(struct fake *fake, struct span key)
{
    return fake->rule_state;
}

static void a_read_that_failed_is_tried_anew(void **state)
{
    struct fake *fake = begin();
    struct core_content *content = open_sample(fake);
    fake->operation_rule = refuse;
    fake->rule_state = ERR_UNAVAILABLE;
    assert_int_equal(read_byte(fake, content, CELL + 1), ERR_UNAVAILABLE);
    fake->rule_state = 0;
    assert_int_equal(read_byte(fake, content, CELL + 1), byte_at(CELL + 1));
    core_content_close(content);
    fake_free(fake);
}

static void a_write_that_failed_keeps_the_bytes_around_it(void **state)
{
    struct fake *fake = begin();
    struct core_content *content = open_sample(fake);
    size_t at = CELL + 1;
    fake->operation_rule = refuse;
    fake->rule_state = ERR_UNAVAILABLE;
    assert_int_equal(write_up_to(fake, content, &at, CELL + 2), ERR_UNAVAILABLE);
    fake->rule_state = 0;
    assert_int_equal(write_up_to(fake, content, &at, CELL + 2), 0);
    store(fake, content);
    core_content_close(content);
    content = open_stored(fake);
    for (size_t i = 0; i < core_content_size(content); i++) {
        assert_int_equal(read_byte(fake, content, i), byte_at(i));
    }
    core_content_close(content);
    fake_free(fake);
}

static void the_tail_is_read_while_its_chunk_is_on_its_way(void **state)
{
    struct fake *fake = begin();
    struct core_content *content = open_sample(fake);
    size_t last = core_content_size(content) - 1;
    uint8_t byte;
    assert_int_equal(core_content_read(content, 2UL * CELL, &byte, 1), ERR_BUSY);
    assert_int_equal(read_byte(fake, content, last), byte_at(last));
    core_content_close(content);
    fake_free(fake);
}

static void an_overloaded_cluster_is_not_waited_for_without_end(void **state)
{
    struct fake *fake = begin();
    struct core_content *sample = open_sample(fake), *content = open_new(fake);
    size_t at = 0, end = (size_t)20 * CELL;
    fake->operation_rule = refuse;
    fake->rule_state = ERR_BUSY;
    assert_int_equal(write_up_to(fake, content, &at, end), ERR_TIMEOUT);
    assert_int_equal(read_byte(fake, sample, CELL + 1), ERR_TIMEOUT);
    fake->rule_state = 0;
    assert_int_equal(write_up_to(fake, content, &at, end), 0);
    store(fake, content);
    core_content_close(content);
    core_content_close(sample);
    fake_free(fake);
}

static void count_read(struct fake *fake, struct span key, bool is_write)
{
    fake->rule_later += !is_write;
}

static void a_slow_reader_fetches_each_chunk_once(void **state)
{
    enum { CELLS = 40 };
    struct fake *fake = begin();
    struct core_content *content = open_new(fake);
    size_t at = 0;
    bool never = false;
    assert_int_equal(write_up_to(fake, content, &at, (size_t)CELLS * CELL), 0);
    store(fake, content);
    core_content_close(content);
    content = open_stored(fake);
    fake->on_operation = count_read;
    for (size_t i = 0; i < at; i++) {
        assert_int_equal(read_byte(fake, content, i), byte_at(i));
        fake_run(fake, &never, 1);
    }
    assert_in_range(fake->rule_later, CELLS - 1, CELLS); /* the last may be a tail */
    core_content_close(content);
    fake_free(fake);
}

/* Otherwise every later get would be treated as one of many in flight, and would not be sent to its
 * primary. */
static void chunks_that_were_read_are_no_open_gets(void **state)
{
    struct fake *fake = begin();
    struct core_content *content = open_sample(fake);
    assert_int_equal(read_byte(fake, content, CELL + 1), byte_at(CELL + 1));
    assert_int_equal(fake->core->open_gets, 0);
    core_content_close(content);
    fake_free(fake);
}

/* The caller leaves in every cell: before its requests are sent, and while they are in flight. */
static void transfer_with_pauses(bool is_stepped, bool is_reset)
{
    enum { CELLS = 20 };
    struct fake *fake = begin();
    struct core_content *content = open_new(fake);
    size_t at = 0;
    for (size_t cell = 1; cell <= CELLS; cell++) {
        assert_int_equal(write_up_to(fake, content, &at, cell * CELL), 0);
        if (is_stepped) {
            core_step(fake->core, fake->now_us);
        }
        fake_stay_away(fake, is_reset);
    }
    store(fake, content);
    core_content_close(content);
    content = open_stored(fake);
    for (size_t i = 0; i < at; i++) {
        assert_int_equal(read_byte(fake, content, i), byte_at(i));
        if (i % CELL == 0 && is_stepped) {
            core_step(fake->core, fake->now_us);
        }
        if (i % CELL == 0) {
            fake_stay_away(fake, is_reset);
        }
    }
    core_content_close(content);
    fake_free(fake);
}

static void transfers_survive_pauses_of_the_caller(void **state)
{
    transfer_with_pauses(false, false);
    transfer_with_pauses(true, false);
    transfer_with_pauses(true, true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_read_that_failed_is_tried_anew),
        cmocka_unit_test(a_write_that_failed_keeps_the_bytes_around_it),
        cmocka_unit_test(the_tail_is_read_while_its_chunk_is_on_its_way),
        cmocka_unit_test(an_overloaded_cluster_is_not_waited_for_without_end),
        cmocka_unit_test(a_slow_reader_fetches_each_chunk_once),
        cmocka_unit_test(transfers_survive_pauses_of_the_caller),
        cmocka_unit_test(chunks_that_were_read_are_no_open_gets),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
