/* Tests that a content with a shelf keeps every written byte through refusals, outages and the
 * expiry of its upload: a later store succeeds, and a visit finds the bytes until then. The
 * bytes also survive a change of the chunk size, at once or by a background copy. */
#include "fake_cluster.h"

#include "base/reference.h"
#include "client/core_private.h"
#include "client/large/content_private.h"

enum { CELL = 100, FULL_CELL = 1024, SIZE_MAX_BYTES = 40 * CELL, SEEDS = 300, STEPS = 60 };

static const uint64_t minute_us = 60 * 1000 * 1000;

/* A test's state. The fake's rule and the shelf have no argument for it. */
static struct scene {
    struct fake *fake;
    struct core_content *content;
    uint8_t bytes[SIZE_MAX_BYTES]; /* what the content must hold */
    bool is_unstored[SIZE_MAX_BYTES];
    size_t size;

    bool is_shelf_full;
    int copy_count;

    int refusal, read_refusal;               /* of all writes, and of all reads; or 0 */
    uint8_t newest[REFERENCE_UPLOAD_BYTES];  /* the upload of the last chunk that arrived */
    uint8_t aborted[REFERENCE_UPLOAD_BYTES]; /* by expire() */
    bool has_staged, is_abort_untold;
    const bool *is_stored; /* an upload that is abandoned then must not replace the value */
    int key_writes, chunk_writes;
} scene;

static struct span the_key(void)
{
    return span_of_string("big");
}

static void *shelf_put(const void *bytes, size_t size)
{
    scene.copy_count += !scene.is_shelf_full;
    return scene.is_shelf_full ? NULL : mem_dup(bytes, size);
}

static bool shelf_get(void *copy, void *out, size_t size)
{
    memcpy(out, copy, size);
    return true;
}

static void shelf_drop(void *copy)
{
    scene.copy_count--;
    mem_free(copy);
}

static const struct content_shelf shelf = { shelf_put, shelf_get, shelf_drop };

/* --- The nodes. The fake stores reservations under the key, like the value. */

static bool is_writing;

static void note_operation(struct fake *fake, struct span key, bool is_write)
{
    is_writing = is_write;
}

static int judge(struct fake *fake, struct span key)
{
    bool is_chunk = key.size == CHUNK_KEY_BYTES;
    if (!is_writing || scene.refusal != 0) {
        return is_writing ? scene.refusal : scene.read_refusal;
    }
    if (scene.is_stored && *scene.is_stored) {
        return ERR_ABORTED;
    }
    if (is_chunk ? memcmp(key.data, scene.aborted, sizeof scene.aborted) == 0
                 : scene.is_abort_untold) {
        scene.is_abort_untold = false;
        return ERR_ABORTED;
    }
    if (is_chunk) {
        memcpy(scene.newest, key.data, sizeof scene.newest);
        scene.has_staged = true;
    }
    ++*(is_chunk ? &scene.chunk_writes : &scene.key_writes);
    return 0;
}

static void idle(uint64_t ms)
{
    bool never = false;
    uint64_t end_us = scene.fake->now_us + ms * 1000;
    fake_run(scene.fake, &never, ms);
    scene.fake->now_us = scene.fake->now_us > end_us ? scene.fake->now_us : end_us;
    core_step(scene.fake->core, scene.fake->now_us);
}

/* Aborts the upload, and frees its chunks. */
static void expire(void)
{
    struct fake *fake = scene.fake;
    if (!scene.has_staged) {
        return;
    }
    memcpy(scene.aborted, scene.newest, sizeof scene.aborted);
    scene.has_staged = false;
    scene.is_abort_untold = true;
    for (size_t i = fake->key_count; i-- > 0;) {
        if (fake->keys[i].key_size == CHUNK_KEY_BYTES &&
            memcmp(fake->keys[i].key, scene.aborted, sizeof scene.aborted) == 0) {
            fake_remove(fake, span_of(fake->keys[i].key, CHUNK_KEY_BYTES));
        }
    }
}

/* --- The caller */

static void begin_with(uint64_t seed, uint32_t chunk_bytes)
{
    scene = (struct scene){ .fake = fake_new() };
    struct fake *fake = scene.fake;
    fake->random = seed << 32;
    fake->cuts_slices = seed % 2 == 1;
    fake->core->whole_bytes = CELL;
    fake->core->chunk_bytes = chunk_bytes;
    fake->on_operation = note_operation;
    fake->operation_rule = judge;
    assert_int_equal(
        core_content_open(fake->core, the_key(), span_of(NULL, 0), false, &scene.content), 0);
    core_content_use_shelf(scene.content, &shelf);
}

static void begin(uint64_t seed)
{
    begin_with(seed, CELL);
}

static void end(void)
{
    core_content_close(scene.content);
    assert_int_equal(scene.copy_count, 0);
    fake_free(scene.fake);
}

static void on_moved(void *arg)
{
    *(bool *)arg = true;
}

/* Returns whether the call is to be repeated. */
static bool waits(struct core_content *content, int64_t status)
{
    bool has_moved = false;
    if (status == ERR_BUSY) {
        core_content_fetch(content, on_moved, &has_moved);
        fake_run(scene.fake, &has_moved, 600 * 1000);
        assert_true(has_moved);
    }
    return has_moved;
}

/* A call that fails may have added zeroes. */
static void follow_size(void)
{
    size_t size = core_content_size(scene.content);
    for (size_t i = size; i < scene.size; i++) {
        scene.bytes[i] = 0;
        scene.is_unstored[i] = false;
    }
    scene.size = size;
}

static int write_range(size_t offset, size_t size)
{
    uint8_t byte = (uint8_t)(fake_random(scene.fake) % 255 + 1);
    int64_t taken = 0;
    for (size_t at = offset; at < offset + size && taken >= 0; at++, byte = byte % 255 + 1) {
        while (waits(scene.content, taken = core_content_write(scene.content, at, &byte, 1))) {
        }
        scene.bytes[at] = taken == 1 ? byte : scene.bytes[at];
        scene.is_unstored[at] |= taken == 1;
    }
    follow_size();
    return taken < 0 ? (int)taken : 0;
}

static void expect_bytes(struct core_content *content)
{
    assert_int_equal(core_content_size(content), scene.size);
    for (size_t at = 0; at < scene.size;) {
        uint8_t bytes[CELL];
        int64_t got;
        while (waits(content, got = core_content_read(content, at, bytes, sizeof bytes))) {
        }
        assert_in_range(got, 1, CELL);
        assert_memory_equal(bytes, scene.bytes + at, got);
        at += (size_t)got;
    }
}

static void start_store(struct fake_call *call, uint32_t timeout_ms)
{
    struct cairn_request put = { .verb = CAIRN_PUT, .timeout_ms = timeout_ms };
    call->result.status = core_content_store(scene.content, &put, fake_done, call);
    call->is_done = call->result.status != 0;
}

/* After a success, another reader must find the bytes. */
static int finish_store(struct fake_call *call)
{
    scene.is_stored = &call->is_done;
    fake_run(scene.fake, &call->is_done, 600 * 1000);
    if (call->result.status == 0) {
        idle(100);
    }
    scene.is_stored = NULL;
    assert_true(call->is_done);
    if (call->result.status != 0) {
        return call->result.status;
    }
    size_t at;
    struct reference reference;
    struct core_content *reader;
    const struct fake_key *key = fake_find(scene.fake, the_key(), &at);
    struct span value = span_of(key->value, key->value_size);
    assert_int_equal(core_content_open(scene.fake->core, span_of(NULL, 0), value,
                                       reference_unpack(value, &reference), &reader),
                     0);
    expect_bytes(reader);
    core_content_close(reader);
    assert_int_equal(scene.copy_count, 0);
    memset(scene.is_unstored, 0, sizeof scene.is_unstored);
    scene.has_staged = false;
    return 0;
}

static int store(void)
{
    struct fake_call call = { 0 };
    start_store(&call, 0);
    return finish_store(&call);
}

static void check_part(void *arg, const struct content_part *part)
{
    static const uint8_t zeroes[FULL_CELL];
    bool *is_known = arg;
    assert_in_range(part->size, 1, core_content_chunks(scene.content).bytes);
    assert_in_range(part->offset + part->size, 1, scene.size);
    assert_memory_equal(part->bytes  ? part->bytes
                        : part->copy ? part->copy
                                     : zeroes,
                        scene.bytes + part->offset, part->size);
    memset(is_known + part->offset, true, part->size);
}

static void expect_unstored_bytes_here(void)
{
    bool is_known[SIZE_MAX_BYTES] = { false };
    core_content_visit_local(scene.content, check_part, is_known);
    for (size_t i = 0; i < scene.size; i++) {
        assert_true(is_known[i] || !scene.is_unstored[i]);
    }
}

/* --- Tests */

static void an_expired_upload_is_repeated(void **state)
{
    for (size_t more = 0; more <= (size_t)10 * CELL; more += (size_t)10 * CELL) {
        begin(1);
        assert_int_equal(write_range(0, (size_t)30 * CELL), 0);
        idle(100);
        expire();
        assert_int_equal(write_range(scene.size, more), 0);
        expect_unstored_bytes_here();
        expect_bytes(scene.content);
        assert_int_equal(store(), 0);
        end();
    }
}

static void an_expired_chunk_without_a_copy_is_reported(void **state)
{
    begin(1);
    scene.is_shelf_full = true;
    assert_int_equal(write_range(0, (size_t)30 * CELL), 0);
    assert_int_equal(store(), 0); /* a full shelf is no reason to fail */
    assert_int_equal(write_range(0, (size_t)30 * CELL), 0);
    idle(100);
    expire();
    assert_false(core_content_is_lost(scene.content));
    assert_int_not_equal(store(), 0);
    assert_true(core_content_is_lost(scene.content));
    assert_int_not_equal(store(), 0);
    end();
}

static void a_store_that_is_always_aborted_ends(void **state)
{
    begin(1);
    assert_int_equal(write_range(0, (size_t)30 * CELL), 0);
    scene.refusal = ERR_ABORTED;
    assert_int_equal(store(), ERR_ABORTED);
    scene.refusal = 0;
    assert_int_equal(store(), 0);
    end();
}

static void an_idle_upload_is_renewed(void **state)
{
    begin(1);
    assert_int_equal(write_range(0, (size_t)10 * CELL), 0);
    idle(100);
    int before = scene.key_writes;
    for (int minute = 0; minute < 30; minute++) {
        idle(minute_us / 1000);
        core_content_renew(scene.content);
    }
    assert_in_range(scene.key_writes - before, 5, 15);
    assert_int_equal(store(), 0);
    end();
}

static void the_error_of_a_past_outage_fails_no_write(void **state)
{
    begin(1);
    scene.refusal = ERR_UNAVAILABLE;
    assert_int_equal(write_range(0, (size_t)20 * CELL), ERR_UNAVAILABLE);
    /* This writer gives up before its requests fail. */
    assert_int_equal(core_content_write(scene.content, scene.size, "x", 1), ERR_BUSY);
    idle(minute_us / 1000);
    scene.refusal = 0;
    assert_int_equal(write_range(scene.size, (size_t)20 * CELL), 0);
    assert_int_equal(store(), 0);
    end();
}

static void a_store_without_a_deadline_outlasts_an_outage(void **state)
{
    struct fake_call call = { 0 };
    begin(1);
    assert_int_equal(write_range(0, (size_t)12 * CELL), 0);
    scene.refusal = ERR_UNAVAILABLE;
    start_store(&call, UINT32_MAX);
    idle(3 * minute_us / 1000);
    assert_false(call.is_done);
    scene.refusal = 0;
    assert_int_equal(finish_store(&call), 0);
    end();
}

static void a_failed_read_does_not_end_a_store_whose_put_is_sent(void **state)
{
    struct fake_call call = { 0 };
    uint8_t byte;
    begin(1);
    assert_int_equal(write_range(0, (size_t)30 * CELL + 1), 0);
    assert_int_equal(store(), 0);
    assert_int_equal(write_range(scene.size, 1), 0); /* the store sends only its put */
    scene.refusal = scene.read_refusal = ERR_UNAVAILABLE;
    assert_int_equal(core_content_read(scene.content, 0, &byte, 1), ERR_BUSY);
    start_store(&call, UINT32_MAX);
    bool has_moved = false;
    core_content_fetch(scene.content, on_moved, &has_moved);
    fake_run(scene.fake, &has_moved, 600 * 1000);
    assert_false(call.is_done);
    assert_int_equal(core_content_read(scene.content, 0, &byte, 1), ERR_UNAVAILABLE);
    scene.refusal = scene.read_refusal = 0;
    assert_int_equal(finish_store(&call), 0);
    end();
}

static void a_store_waits_for_the_answer_to_a_renewal(void **state)
{
    begin(1);
    assert_int_equal(write_range(0, (size_t)30 * CELL + 1), 0); /* the store sends only its put */
    idle(3 * minute_us / 1000);
    expire();
    core_content_renew(scene.content);
    assert_int_equal(store(), 0);
    end();
}

/* The client stands still until the nodes have freed its upload and no longer refuse the chunks. It
 * does so before a store, or while its chunks wait for the end of an outage. */
static void a_client_that_stalls_for_days_leaves_no_chunk(void **state)
{
    for (int is_storing = 0; is_storing <= 1; is_storing++) {
        struct fake_call call = { 0 };
        uint8_t old[REFERENCE_UPLOAD_BYTES];
        begin(1);
        assert_int_equal(write_range(0, (size_t)30 * CELL), 0);
        idle(100);
        assert_true(scene.has_staged);
        assert_int_equal(write_range(scene.size, (size_t)3 * CELL), 0);
        if (is_storing) {
            scene.refusal = ERR_UNAVAILABLE;
            start_store(&call, UINT32_MAX);
            idle(100);
        }
        expire();
        memcpy(old, scene.aborted, sizeof old);
        memset(scene.aborted, 0, sizeof scene.aborted);
        scene.fake->time += hlc_from_us(48 * 60 * minute_us);
        idle(3 * minute_us / 1000);
        scene.refusal = 0;
        if (!is_storing) {
            start_store(&call, 0);
        }
        assert_int_equal(finish_store(&call), 0);
        for (size_t i = 0; i < scene.fake->key_count; i++) {
            const struct fake_key *key = &scene.fake->keys[i];
            assert_false(key->key_size == CHUNK_KEY_BYTES &&
                         memcmp(key->key, old, sizeof old) == 0);
        }
        end();
    }
}

static void take_random_step(void)
{
    uint64_t random = fake_random(scene.fake);
    size_t offset = random % 3 == 0 ? scene.size : (random >> 8) % SIZE_MAX_BYTES;
    size_t size = (random >> 24) % (random % 5 == 0 ? 20 * CELL : CELL);
    int status = 0;
    switch ((random >> 48) % 12) {
    case 0:
        while (waits(scene.content, status = core_content_resize(scene.content, offset))) {
        }
        follow_size();
        break;
    case 1:
        status = store();
        break;
    case 2:
    case 3:
        idle(100);
        expire();
        break;
    case 4:
        scene.refusal = scene.refusal == 0 ? ERR_QUOTA : 0;
        idle(2000);
        break;
    case 5:
        idle(2000);
        expect_bytes(scene.content);
        break;
    default:
        status =
            write_range(offset, offset + size < SIZE_MAX_BYTES ? size : SIZE_MAX_BYTES - offset);
    }
    assert_true(status == 0 || status == scene.refusal);
}

static void random_changes_survive_refusals_and_expiries(void **state)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        begin(seed);
        for (int step = 0; step < STEPS; step++) {
            take_random_step();
            expect_unstored_bytes_here();
        }
        scene.refusal = 0;
        assert_int_equal(store(), 0);
        end();
    }
}

/* So far that not even a mount may keep small chunks. */
static void grow_and_cut(void)
{
    int status;
    while (waits(scene.content, status = core_content_resize(scene.content, 30000))) {
    }
    assert_true(status == 0 || status == scene.refusal);
    while (waits(scene.content, status = core_content_resize(scene.content, scene.size))) {
    }
    assert_int_equal(status, 0);
}

/* Full chunks of 1024 bytes are split into 32 to 128, and the value outgrows the smaller ones. */
static void random_changes_survive_rechunking(void **state)
{
    int splits = 0, joins = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        begin_with(seed, FULL_CELL);
        assert_int_equal(store(), 0);
        core_content_split(scene.content);
        assert_int_equal(write_range(0, 1), 0);
        assert_int_equal(core_content_chunks(scene.content).bytes, 32);
        for (int step = 0; step < STEPS; step++) {
            uint32_t before = core_content_chunks(scene.content).bytes;
            if (fake_random(scene.fake) % 4 == 0) {
                core_content_split(scene.content);
            } else if (fake_random(scene.fake) % 8 == 0) {
                grow_and_cut();
            }
            take_random_step();
            expect_unstored_bytes_here();
            idle(100); /* or the fake could store an abandoned reservation over the value */
            splits += core_content_chunks(scene.content).bytes < before;
            joins += core_content_chunks(scene.content).bytes > before;
        }
        scene.refusal = 0;
        assert_int_equal(store(), 0);
        end();
    }
    assert_in_range(splits, SEEDS / 10, SEEDS * STEPS);
    assert_in_range(joins, SEEDS / 10, SEEDS * STEPS);
}

static void a_split_that_is_impossible_fails_no_write(void **state)
{
    begin_with(1, FULL_CELL);
    assert_int_equal(write_range(0, (size_t)2 * FULL_CELL), 0);
    assert_int_equal(store(), 0);
    scene.refusal = ERR_QUOTA;
    core_content_split(scene.content);
    assert_int_equal(write_range(5, 1), 0);
    assert_int_equal(core_content_chunks(scene.content).bytes, FULL_CELL);
    scene.refusal = 0;
    assert_int_equal(store(), 0);
    end();
}

/* --- Background copies */

static void ignore_move(void *arg)
{
}

/* Stores the content, and checks its reference. That is not taken from the fake, where a copy's
 * reservation may have replaced it. */
static void store_beside_copy(struct buf *reference)
{
    struct fake_call call = { 0 };
    struct core_content *reader;
    start_store(&call, 0);
    fake_run(scene.fake, &call.is_done, 600 * 1000);
    assert_true(call.is_done);
    assert_int_equal(call.result.status, 0);
    buf_clear(reference);
    assert_true(content_pack_reference(scene.content, reference));
    assert_int_equal(
        core_content_open(scene.fake->core, span_of(NULL, 0), buf_span(reference), true, &reader),
        0);
    expect_bytes(reader);
    core_content_close(reader);
}

static void reopen(const struct buf *reference)
{
    core_content_close(scene.content);
    assert_int_equal(
        core_content_open(scene.fake->core, the_key(), buf_span(reference), true, &scene.content),
        0);
    core_content_use_shelf(scene.content, &shelf);
}

static void resize(size_t size)
{
    int status;
    while (waits(scene.content, status = core_content_resize(scene.content, size))) {
    }
    assert_int_equal(status, 0);
    follow_size();
}

static size_t draw(size_t count)
{
    return (fake_random(scene.fake) >> 8) % count;
}

static void change_a_little(void)
{
    size_t size = scene.size, kind = draw(12);
    if (kind == 0) {
        resize(size - draw(size - FULL_CELL));
        resize(draw(2) ? size : scene.size);
    } else if (kind <= 3 && size + 400 < SIZE_MAX_BYTES) {
        assert_int_equal(write_range(size + (kind == 1 ? draw(300) : 0), 1 + draw(100)), 0);
    } else {
        assert_int_equal(write_range(draw(size - 40), 1 + draw(40)), 0);
    }
}

/* The copy is not told of another client's stores. */
static void random_changes_survive_background_copies(void **state)
{
    int splits = 0, joins = 0;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct buf reference = { 0 };
        struct content_copy *copy = NULL;
        begin_with(seed, FULL_CELL);
        size_t hole = seed % 4 == 0 ? FULL_CELL : 0;
        assert_int_equal(write_range(hole, FULL_CELL + 50 - hole), 0);
        store_beside_copy(&reference);
        for (int step = 0; step < STEPS; step++) {
            uint32_t before = core_content_chunks(scene.content).bytes;
            bool is_foreign = draw(6) == 0;
            copy = copy ? copy : core_copy_open(scene.content, ignore_move, NULL);
            if (is_foreign || draw(3) == 0) {
                reopen(&reference);
            }
            if (copy && !is_foreign) {
                core_copy_offer(copy, scene.content);
            }
            change_a_little();
            store_beside_copy(&reference);
            if (is_foreign) {
                reopen(&reference);
            } else if (copy) {
                core_copy_step(copy, scene.content, draw(3) * 300);
            }
            idle(draw(3) * draw(3));
            if (copy && content_copy_state(copy).has_ended) {
                core_copy_close(copy);
                copy = NULL;
            }
            splits += core_content_chunks(scene.content).bytes < before;
            joins += core_content_chunks(scene.content).bytes > before;
        }
        if (copy) {
            core_copy_close(copy);
        }
        buf_fini(&reference);
        end();
    }
    assert_in_range(splits, SEEDS / 2, SEEDS * STEPS);
    assert_in_range(joins, SEEDS / 20, SEEDS * STEPS);
}

/* Of two full chunks into 16 small ones. */
static struct content_copy *begin_copy(uint64_t step_bytes)
{
    begin_with(1, FULL_CELL);
    assert_int_equal(write_range(0, (size_t)2 * FULL_CELL), 0);
    assert_int_equal(store(), 0);
    struct content_copy *copy = core_copy_open(scene.content, ignore_move, NULL);
    assert_non_null(copy);
    core_copy_step(copy, scene.content, step_bytes);
    idle(100);
    return copy;
}

static void a_copy_rests_after_its_step_and_is_renewed(void **state)
{
    struct content_copy *copy = begin_copy(512);
    int before = scene.key_writes;
    for (int minute = 0; minute < 30; minute++) {
        idle(minute_us / 1000);
        core_copy_renew(copy);
    }
    idle(100);
    assert_in_range(scene.key_writes - before, 5, 15);
    core_copy_offer(copy, scene.content);
    assert_int_equal(content_copy_state(copy).copied_bytes, 512);
    assert_false(content_copy_state(copy).is_working || content_copy_state(copy).has_ended);
    core_copy_close(copy);
    end();
}

static void an_expired_copy_is_not_adopted(void **state)
{
    struct content_copy *copy = begin_copy((size_t)2 * FULL_CELL);
    expire();
    core_copy_offer(copy, scene.content);
    assert_true(content_copy_state(copy).has_ended);
    core_copy_close(copy);
    assert_int_equal(write_range(5, 1), 0);
    assert_int_equal(core_content_chunks(scene.content).bytes, FULL_CELL);
    idle(100);
    assert_int_equal(store(), 0);
    end();
}

static void a_refused_copy_fails_no_store(void **state)
{
    for (int is_read = 0; is_read <= 1; is_read++) {
        struct content_copy *copy = begin_copy(512);
        *(is_read ? &scene.read_refusal : &scene.refusal) = is_read ? ERR_NOT_FOUND : ERR_QUOTA;
        core_copy_step(copy, scene.content, 512);
        idle(100);
        assert_true(content_copy_state(copy).has_ended);
        assert_int_equal(scene.copy_count, 0);
        core_copy_close(copy);
        scene.refusal = scene.read_refusal = 0;
        assert_int_equal(write_range(5, 1), 0);
        assert_int_equal(store(), 0);
        end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_expired_upload_is_repeated),
        cmocka_unit_test(an_expired_chunk_without_a_copy_is_reported),
        cmocka_unit_test(a_store_that_is_always_aborted_ends),
        cmocka_unit_test(an_idle_upload_is_renewed),
        cmocka_unit_test(the_error_of_a_past_outage_fails_no_write),
        cmocka_unit_test(a_store_without_a_deadline_outlasts_an_outage),
        cmocka_unit_test(a_failed_read_does_not_end_a_store_whose_put_is_sent),
        cmocka_unit_test(a_store_waits_for_the_answer_to_a_renewal),
        cmocka_unit_test(a_client_that_stalls_for_days_leaves_no_chunk),
        cmocka_unit_test(random_changes_survive_refusals_and_expiries),
        cmocka_unit_test(random_changes_survive_rechunking),
        cmocka_unit_test(a_split_that_is_impossible_fails_no_write),
        cmocka_unit_test(random_changes_survive_background_copies),
        cmocka_unit_test(a_copy_rests_after_its_step_and_is_renewed),
        cmocka_unit_test(an_expired_copy_is_not_adopted),
        cmocka_unit_test(a_refused_copy_fails_no_store),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
