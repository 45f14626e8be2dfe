/* Tests slices and earned read-ahead with chunks of the real size: what each pattern of reads
 * costs, that damage is noticed, and that cached slices never hide a change. */
#include "fake_cluster.h"

#include "client/large/content_private.h"

#define KIB ((size_t)1 << 10)
#define MIB ((size_t)1 << 20)
#define SIZE (24 * MIB)
#define GRAIN (16 * KIB)
#define HEADERS (8 * KIB) /* more than the frames of a test add to its bytes */

static struct fake *fake;
static struct core_content *content;
static struct buf reference;
static uint8_t model[SIZE], room[SIZE];
static uint64_t received_before, opened_us;
static size_t damaged_at;

static void on_moved(void *arg)
{
    *(bool *)arg = true;
}

/* Returns whether the call is to be repeated. */
static bool waits(int64_t status)
{
    bool has_moved = false;
    if (status == ERR_BUSY) {
        core_content_fetch(content, on_moved, &has_moved);
        fake_run(fake, &has_moved, 60 * 1000);
        assert_true(has_moved);
    }
    return has_moved;
}

/* Returns the bytes that were fetched since the content was opened, with those in flight. */
static uint64_t fetched(void)
{
    while (!list_is_empty(&content->progress.transfers)) {
        waits(ERR_BUSY);
    }
    return fake->core->stats.bytes_received - received_before;
}

static void reopen(const char *key)
{
    fetched();
    core_content_close(content);
    assert_int_equal(
        core_content_open(fake->core, span_of_string(key), buf_span(&reference), true, &content),
        0);
    fake->core->bulk.window = 0;
    fake->frames[VERB_GET] = 0;
    received_before = fake->core->stats.bytes_received;
    opened_us = fake->now_us;
}

static void write_range(size_t at, size_t size)
{
    for (size_t end = at + size; at < end;) {
        int64_t taken = core_content_write(content, at, model + at, end - at);
        assert_true(taken > 0 || waits(taken));
        at += taken > 0 ? (size_t)taken : 0;
    }
}

/* Compares the bytes with the model. Returns 0 or an error. */
static int try_read(size_t at, size_t size)
{
    for (size_t end = at + size; at < end;) {
        int64_t got = core_content_read(content, at, room, end - at);
        if (got > 0) {
            assert_true(memcmp(room, model + at, (size_t)got) == 0);
            at += (size_t)got;
        } else if (!waits(got)) {
            return (int)got;
        }
    }
    return 0;
}

static void read_range(size_t at, size_t size)
{
    assert_int_equal(try_read(at, size), 0);
}

static void store(void)
{
    struct cairn_request put = { .verb = CAIRN_PUT };
    struct fake_call call = { 0 };
    assert_int_equal(core_content_store(content, &put, fake_done, &call), 0);
    fake_run(fake, &call.is_done, 60 * 1000);
    assert_true(call.is_done && call.result.status == 0);
}

static int set_up(void **state)
{
    struct span key = span_of_string("big");
    size_t at;
    fake = fake_new();
    fake->cuts_slices = fake->forwards = true;
    for (at = 0; at < SIZE; at += 8) {
        put_u64(model + at, hash_u64(at));
    }
    assert_int_equal(core_content_open(fake->core, key, span_of(NULL, 0), false, &content), 0);
    write_range(0, SIZE);
    store();
    const struct fake_key *stored = fake_find(fake, key, &at);
    buf_append(&reference, stored->value, stored->value_size);
    reopen("");
    return 0;
}

static int tear_down(void **state)
{
    core_content_close(content);
    buf_fini(&reference);
    fake_free(fake);
    return 0;
}

static void a_peek_stays_within_its_slice(void **state)
{
    size_t at = 5 * MIB + GRAIN;
    assert_null(core_content_peek(content, at, 100));
    read_range(at, 100);
    assert_memory_equal(core_content_peek(content, at + 1, GRAIN - 1), model + at + 1, GRAIN - 1);
    assert_null(core_content_peek(content, at + 1, GRAIN));
    assert_null(core_content_peek(content, at - 1, 2));
}

static void small_reads_fetch_one_grain_once(void **state)
{
    for (int round = 0; round < 2; round++) {
        read_range(0, 100);
        read_range(5 * MIB + 20 * KIB, 4 * KIB);
        read_range(SIZE - 100, 100);
    }
    assert_in_range(fetched(), 3 * GRAIN, 3 * GRAIN + HEADERS);
    assert_int_equal(bulk_window(fake->core), 2);
}

static void a_read_across_chunks_earns_nothing(void **state)
{
    read_range(3 * MIB + GRAIN, MIB);
    assert_in_range(fetched(), MIB, MIB + HEADERS);
}

/* Returns the number of round trips. */
static uint64_t read_all(size_t step)
{
    for (size_t at = 0; at < SIZE; at += step) {
        read_range(at, step);
    }
    assert_in_range(fetched(), SIZE, SIZE + HEADERS);
    assert_in_range(fake->frames[VERB_GET], SIZE / MIB, SIZE / MIB + 3);
    return (fake->now_us - opened_us) / FAKE_LATENCY_US;
}

static void reading_in_order_fetches_each_byte_once(void **state)
{
    static const size_t steps[] = { 4 * KIB, 10000, 128 * KIB, MIB };
    uint64_t least = read_all(SIZE);
    assert_in_range(least, 4, 5); /* two chunks, and then six at a time */
    for (size_t i = 0; i < 8; i++) {
        size_t step = steps[i / 2];
        fake->cuts_slices = i % 2 == 0;
        reopen("");
        assert_in_range(read_all(step), least, least + (step < 128 * KIB ? 3 : 1));
    }
}

static void an_announced_range_is_fetched_at_once_and_exactly(void **state)
{
    core_content_expect(content, MIB / 2, 2 * MIB - GRAIN);
    for (size_t at = MIB / 2; at < 2 * MIB - GRAIN; at += 4 * KIB) {
        read_range(at, 4 * KIB);
    }
    assert_in_range(fetched(), 3 * MIB / 2 - GRAIN, 3 * MIB / 2 - GRAIN + HEADERS);
    assert_int_equal(fake->now_us - opened_us, FAKE_LATENCY_US);
}

static void reads_count_before_they_are_answered(void **state)
{
    fake->cuts_slices = false;
    for (size_t at = 0; at < 512 * KIB; at += 128 * KIB) {
        assert_int_equal(core_content_read(content, at, room, 128 * KIB), ERR_BUSY);
    }
    assert_in_range(fetched(), 2 * MIB, 2 * MIB + HEADERS); /* the window, and no chunk twice */
}

static void two_readers_both_earn_whole_chunks(void **state)
{
    for (size_t at = 0; at < 2 * MIB; at += 4 * KIB) {
        read_range(MIB + at, 4 * KIB);
        read_range(12 * MIB + at, 4 * KIB);
    }
    assert_in_range(fetched(), 4 * MIB, 8 * MIB + HEADERS);
    assert_in_range(fake->frames[VERB_GET], 4, 22);
}

static void a_backward_reader_gets_the_whole_chunk(void **state)
{
    for (size_t at = 2 * MIB - GRAIN; at >= MIB; at -= GRAIN) {
        read_range(at, GRAIN);
    }
    assert_int_equal(fake->frames[VERB_GET], 17);
}

static void read_at_random(size_t budget)
{
    for (int i = 0; i < 300; i++) {
        read_range(fake_random(fake) % SIZE, (size_t)1 << fake_random(fake) % 22);
        assert_true(content->cache.slices.bytes + content->cache.resident_count * MIB <= budget);
    }
}

static void slices_and_cells_share_a_budget(void **state)
{
    read_at_random(8 * MIB);
    reopen("");
    fake->core->readers_ahead += 8;
    read_at_random(MIB);
    fake->core->readers_ahead -= 8;
}

static void a_mounts_slices_outlast_a_close_within_their_budget(void **state)
{
    static const struct content_shelf unused;
    core_content_use_shelf(content, &unused);
    for (size_t at = MIB; at + MIB <= SIZE; at += MIB) {
        read_range(at + GRAIN, MIB - 2 * GRAIN);
        assert_in_range(fake->core->slices.bytes, 1, 16 * MIB);
    }
    reopen("big");
    core_content_use_shelf(content, &unused);
    read_range(18 * MIB + GRAIN, 100);
    assert_int_equal(fake->frames[VERB_GET], 0);
    read_range(MIB + GRAIN, 100);
    assert_int_equal(fake->frames[VERB_GET], 1);
}

static void damage_answer(struct fake *cluster, uint8_t *answer, size_t size)
{
    answer[damaged_at] ^= 1;
}

static void a_damaged_answer_is_refused(void **state)
{
    fake->on_slice = damage_answer;
    for (damaged_at = GRAIN - 2; damaged_at < GRAIN + SLICE_PROOF_BYTES; damaged_at++) {
        assert_int_equal(try_read(GRAIN, 1), ERR_CORRUPT);
    }
    fake->on_slice = NULL;
    read_range(GRAIN, GRAIN);
}

static void damage_that_the_node_misses_is_refused(void **state)
{
    static const size_t places[] = { 0, GRAIN - 1, GRAIN, 2 * GRAIN - 1, 2 * GRAIN, MIB - 1 };
    size_t at;
    struct fake_key *chunk = fake_find(fake, span_of(content->cells[0].key, CHUNK_KEY_BYTES), &at);
    for (size_t i = 0; i < sizeof places / sizeof places[0]; i++) {
        chunk->value[places[i]] ^= 1;
        assert_int_equal(try_read(GRAIN, 1), ERR_CORRUPT);
        chunk->value[places[i]] ^= 1;
    }
    chunk->value_size = GRAIN + 1;
    assert_int_equal(try_read(GRAIN, 1), ERR_CORRUPT);
}

static void no_slice_reaches_beyond_its_chunk(void **state)
{
    struct span chunk = span_of(model, 100);
    assert_true(slice_is_useful(chunk.size, 17, 83));
    assert_false(slice_is_useful(chunk.size, 16, 84));
    assert_false(slice_is_useful(chunk.size, 18, 83));
    assert_false(slice_is_useful(chunk.size, 1, 0));
    assert_false(slice_is_useful(chunk.size, UINT32_MAX, 2));
    assert_false(slice_is_useful(chunk.size, 2, UINT32_MAX));
}

static void slices_hide_no_change(void **state)
{
    size_t cut = 20 * MIB + 100;
    reopen("big");
    assert_int_equal(core_content_read(content, MIB, room, 1), ERR_BUSY);
    model[MIB] ^= 1;
    write_range(MIB, 1);
    store();
    read_range(2 * MIB, 10 * MIB); /* evicts the cell */
    read_range(MIB, 100);

    read_range(cut - 50, 100);
    assert_int_equal(core_content_resize(content, cut), 0);
    memset(model + cut, 'x', 50);
    write_range(cut, 50); /* into the tail */
    read_range(cut - 50, 100);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(small_reads_fetch_one_grain_once),
        TEST(a_read_across_chunks_earns_nothing),
        TEST(reading_in_order_fetches_each_byte_once),
        TEST(an_announced_range_is_fetched_at_once_and_exactly),
        TEST(reads_count_before_they_are_answered),
        TEST(two_readers_both_earn_whole_chunks),
        TEST(a_backward_reader_gets_the_whole_chunk),
        TEST(slices_and_cells_share_a_budget),
        TEST(a_mounts_slices_outlast_a_close_within_their_budget),
        TEST(a_damaged_answer_is_refused),
        TEST(damage_that_the_node_misses_is_refused),
        cmocka_unit_test(no_slice_reaches_beyond_its_chunk),
        TEST(a_peek_stays_within_its_slice),
        TEST(slices_hide_no_change),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
