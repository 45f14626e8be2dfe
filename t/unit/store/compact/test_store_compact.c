/* Compaction: the new file holds what the old one did, whatever is flushed between the steps, and a
 * compaction that fails or is interrupted leaves the old file and nothing else. The test decides
 * when each job runs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/compact/store_compact.h"
#include "store/store_private.h"

#include "../store_fixture.h"

enum { KEYS = 6000, STEPS_MAX = 5000, VALUE_BYTES_MAX = 9000, NOT_ENDED = 1 };

struct story {
    struct fixture fixture;
    struct env_ops ops;
    uint16_t sizes[KEYS]; /* of each key's value; 0: absent */
    uint8_t letters[KEYS];
    uint64_t random;
    int result;
    struct err err;
};

static uint64_t disk_room;

static int tell_room(struct env *env, const char *path, uint64_t *out, struct err *err)
{
    *out = disk_room;
    return 0;
}

static int refuse_rename(struct env *env, const char *from, const char *to, struct err *err)
{
    return err_set(err, ERR_IO, "rename refused");
}

static uint32_t draw(struct story *story, uint32_t bound)
{
    story->random = story->random * 6364136223846793005ULL + 1442695040888963407ULL;
    return (uint32_t)(story->random >> 33) % bound;
}

/* Long keys make the tree four levels deep. */
static const char *key_of(unsigned number)
{
    static char key[200];
    snprintf(key, sizeof key, "%0190u", number);
    return key;
}

static void set_key(struct story *story, unsigned number, unsigned size)
{
    static char value[VALUE_BYTES_MAX + 1];
    story->sizes[number] = (uint16_t)size;
    story->letters[number] = (uint8_t)('a' + draw(story, 26));
    memset(value, story->letters[number], size);
    value[size] = '\0';
    if (size > 0) {
        fixture_put(&story->fixture, key_of(number), value);
    } else {
        fixture_delete(&story->fixture, key_of(number));
    }
}

static unsigned draw_size(struct story *story)
{
    return 1 + draw(story, draw(story, 50) == 0 ? VALUE_BYTES_MAX : 300);
}

static void check_keys(struct story *story)
{
    for (unsigned i = 0; i < KEYS; i++) {
        struct record record;
        struct err err;
        int status = store_get(story->fixture.replica, span_of_string(key_of(i)), &record, &err);
        assert_int_equal(status, story->sizes[i] ? 0 : ERR_NOT_FOUND);
        if (status == 0) {
            assert_int_equal(record.value.size, story->sizes[i]);
            assert_int_equal(record.value.data[0], story->letters[i]);
        }
    }
    store_turn_end(story->fixture.store);
    assert_int_equal(fixture_scrub(&story->fixture, 1 << 20), 0);
    assert_int_equal(story->fixture.failed + story->fixture.damaged, 0);
}

static void count_name(void *count, const char *name)
{
    ++*(int *)count;
}

static int count_files(struct story *story)
{
    int count = 0;
    assert_int_equal(fake_dir_list(NULL, story->fixture.config.directory, count_name, &count, NULL),
                     0);
    return count;
}

static int set_up(void **state)
{
    struct story *story = *state = MEM_NEW(struct story);
    fixture_init(&story->fixture);
    story->ops = *story->fixture.env.env.ops;
    story->ops.dir_room = tell_room;
    story->fixture.env.env.ops = &story->ops;
    story->fixture.config.flush_transaction_bytes = 256 << 10;
    disk_room = UINT64_MAX;
    fixture_open(&story->fixture);
    for (unsigned i = 0; i < KEYS; i++) {
        set_key(story, i, draw_size(story));
    }
    fixture_flush(&story->fixture);
    return 0;
}

static int tear_down(void **state)
{
    struct story *story = *state;
    check_keys(story);
    assert_int_equal(count_files(story), 2);
    fixture_reopen(&story->fixture);
    check_keys(story);
    fixture_fini(&story->fixture);
    mem_free(story);
    return 0;
}

static void on_done(void *ctx, const struct err *err)
{
    struct story *story = ctx;
    story->result = err->code;
    story->err = *err;
}

static void begin(struct story *story)
{
    story->result = NOT_ENDED;
    store_compact(story->fixture.store, 0, on_done, story);
}

/* Runs at most one job. */
static void step(struct story *story)
{
    fake_env_pass(&story->fixture.env, 100000);
    store_compaction_continue(story->fixture.store);
    fake_env_work(&story->fixture.env);
    fake_env_finish(&story->fixture.env);
}

static int finish(struct story *story)
{
    for (int i = 0; i < STEPS_MAX && story->result == NOT_ENDED; i++) {
        step(story);
    }
    return story->result;
}

static enum store_compaction_phase phase_of(const struct story *story)
{
    return store_compaction_phase(story->fixture.store);
}

/* Its jobs run between those of the compaction. */
static void start_flush(struct story *story)
{
    store_turn_end(story->fixture.store);
    if (!store_is_flushing(story->fixture.store) && phase_of(story) != STORE_COMPACTION_HOLDING) {
        assert_true(store_freeze(story->fixture.store) && store_flush_start(story->fixture.store));
    }
}

static void half_empty_pages_shrink_too(void **state)
{
    struct story *story = *state;
    struct store *store = story->fixture.store;
    uint64_t data_bytes = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        if (i % 3 != 0) {
            set_key(story, i, 0);
        }
        data_bytes += story->sizes[i] ? strlen(key_of(i)) + story->sizes[i] : 0;
    }
    fixture_flush(&story->fixture);
    uint64_t replica_bytes = store_replica_bytes(story->fixture.replica);
    assert_true(store_used_bytes(store) > data_bytes * 2);
    begin(story);
    assert_int_equal(finish(story), 0);
    assert_in_range(store_file_bytes(store), data_bytes, data_bytes * 3 / 2);
    assert_true(store_used_bytes(store) <= store_file_bytes(store));
    assert_true(store_replica_bytes(story->fixture.replica) < replica_bytes);
}

/* Scattered changes, and runs of them that split and merge pages, down to an empty tree. */
static void change_keys(struct story *story, unsigned round)
{
    unsigned count = round % 4 == 3 && draw(story, 20) == 0 ? KEYS : 1 + draw(story, 60);
    unsigned first = draw(story, KEYS), stride = count < KEYS && draw(story, 2) ? 997 : 1;
    bool is_deleting = draw(story, 2);
    for (unsigned i = 0; i < count; i++) {
        set_key(story, (first + i * stride) % KEYS, is_deleting ? 0 : draw_size(story));
    }
}

static void flushes_between_the_steps_reach_the_copy(void **state)
{
    struct story *story = *state;
    for (unsigned round = 0; round < 8; round++) {
        begin(story);
        for (int i = 0; i < STEPS_MAX && story->result == NOT_ENDED; i++) {
            if (phase_of(story) != STORE_COMPACTION_COPYING || i % 8 == 0) {
                change_keys(story, round);
                start_flush(story);
            }
            step(story);
        }
        assert_string_equal(story->err.text, "");
        assert_int_equal(story->result, 0);
        fake_env_settle(&story->fixture.env);
        fixture_flush(&story->fixture);
        check_keys(story);
    }
    assert_int_equal(store_counters(story->fixture.store)->compactions, 8);
}

/* Counts the steps after the first round, for one changed key. */
static int count_following_steps(struct story *story)
{
    int steps = 0;
    begin(story);
    step(story);
    set_key(story, KEYS / 2, 7);
    start_flush(story);
    while (story->result == NOT_ENDED) {
        steps += phase_of(story) != STORE_COMPACTION_COPYING;
        step(story);
    }
    assert_int_equal(story->result, 0);
    return steps;
}

static void following_skips_what_is_unchanged(void **state)
{
    struct story *story = *state;
    story->fixture.config.flush_transaction_bytes = 32 << 10; /* 512 comparisons to a step */
    fixture_reopen(&story->fixture);
    assert_in_range(count_following_steps(story), 1, 8);
    story->fixture.store->map.begin = 0; /* as with an unknown version of LMDB */
    assert_true(count_following_steps(story) > KEYS / 512);
}

static MDB_dbi put_in(struct story *story, const char *name, const char *key)
{
    MDB_txn *txn;
    MDB_dbi dbi;
    MDB_val key_val = val_of(span_of_string(key)), empty = { 0, "" };
    assert_int_equal(mdb_txn_begin(story->fixture.store->env, NULL, 0, &txn), 0);
    assert_int_equal(mdb_dbi_open(txn, name, MDB_CREATE, &dbi), 0);
    assert_int_equal(mdb_put(txn, dbi, &key_val, &empty, 0), 0);
    assert_int_equal(mdb_txn_commit(txn), 0);
    return dbi;
}

static void any_database_keeps_its_handle(void **state)
{
    struct story *story = *state;
    MDB_dbi gap = put_in(story, "gap", "k"), other = put_in(story, "other", "aa");
    MDB_txn *txn;
    MDB_stat stat;
    assert_int_equal(mdb_txn_begin(story->fixture.store->env, NULL, 0, &txn), 0);
    assert_int_equal(mdb_drop(txn, gap, 1), 0);
    assert_int_equal(mdb_txn_commit(txn), 0);
    begin(story);
    while (phase_of(story) != STORE_COMPACTION_HOLDING) {
        step(story);
    }
    store_compaction_continue(story->fixture.store);
    assert_true(fake_env_work(&story->fixture.env));
    put_in(story, "other", "bb"); /* after the round that was to be the last */
    assert_int_equal(finish(story), 0);
    assert_int_equal(mdb_txn_begin(story->fixture.store->env, NULL, MDB_RDONLY, &txn), 0);
    assert_int_equal(mdb_stat(txn, other, &stat), 0);
    assert_int_equal(stat.ms_entries, 2);
    assert_int_not_equal(mdb_stat(txn, gap, &stat), 0);
    mdb_txn_abort(txn);
}

static void the_swap_waits_for_readers(void **state)
{
    struct story *story = *state;
    struct store_image *image;
    struct store_scrub *scrub;
    struct record record;
    struct err err;
    assert_int_equal(store_image_open(story->fixture.replica, &image, &err), 0);
    begin(story);
    for (int i = 0; i < 300; i++) {
        step(story);
        assert_int_not_equal(phase_of(story), STORE_COMPACTION_HOLDING);
    }
    assert_int_equal(store_scrub_open(story->fixture.replica, &scrub, &err), 0);
    store_image_close(image);
    assert_int_equal(finish(story), NOT_ENDED);
    assert_int_equal(store_get(story->fixture.replica, span_of_string(key_of(1)), &record, &err),
                     0);
    store_scrub_close(scrub);
    assert_int_equal(finish(story), NOT_ENDED);
    assert_int_equal(record.value.data[0], story->letters[1]);
    store_turn_end(story->fixture.store);
    assert_int_equal(finish(story), 0);
}

static void it_gives_way_to_new_replicas_and_stages(void **state)
{
    struct story *story = *state;
    struct store_replica *other;
    struct store_stage *stage;
    struct err err;
    begin(story);
    step(story);
    assert_int_equal(store_replica_open(story->fixture.store, 2, 2, 0, 0, 0, &other, &err), 0);
    assert_int_equal(finish(story), ERR_BUSY);
    begin(story);
    step(story);
    assert_int_equal(store_stage_open(other, 1, 1, &stage, &err), 0);
    store_stage_abort(stage);
    assert_int_equal(finish(story), ERR_BUSY);
    fake_env_settle(&story->fixture.env);
    assert_true(store_can_compact(story->fixture.store));
}

static void it_gives_way_to_writes(void **state)
{
    struct story *story = *state;
    story->fixture.config.map_bytes = 16 << 20;
    story->fixture.config.flush_transaction_bytes = 32 << 10;
    fixture_reopen(&story->fixture);
    begin(story);
    for (unsigned i = 0; i < STEPS_MAX && story->result == NOT_ENDED; i++) {
        for (unsigned j = 0; j < 50; j++) {
            set_key(story, draw(story, KEYS), 100);
        }
        start_flush(story);
        step(story);
        assert_int_equal(store_admit(story->fixture.store, 1000), 0);
    }
    assert_int_equal(story->result, ERR_BUSY);
    assert_non_null(strstr(story->err.text, "writes needed the pages"));
    fake_env_settle(&story->fixture.env);
    fixture_flush(&story->fixture);
}

/* Returns in the first step of a last round that has every third key to copy. */
static void begin_long_last_round(struct story *story)
{
    begin(story);
    while (phase_of(story) != STORE_COMPACTION_FOLLOWING) {
        step(story);
    }
    assert_true(fake_env_work(&story->fixture.env)); /* a short round, which misses the flush */
    for (unsigned i = 0; i < KEYS; i += 3) {
        set_key(story, i, 100);
    }
    start_flush(story);
    while (store_is_flushing(story->fixture.store) || phase_of(story) != STORE_COMPACTION_HOLDING) {
        step(story);
    }
    step(story);
}

/* Asks at every tick as the node does, while the round's step does not end. */
static unsigned count_delay_ms(struct story *story, bool is_urgent)
{
    unsigned ms = 0;
    for (; ms < 5000 && store_compaction_delays_flush(story->fixture.store, is_urgent); ms += 10) {
        fake_env_pass(&story->fixture.env, 10000);
    }
    return ms;
}

static void an_urgent_flush_interrupts_the_last_round(void **state)
{
    struct story *story = *state;
    struct store *store = story->fixture.store;
    assert_int_equal(count_delay_ms(story, false), 0);
    begin_long_last_round(story);
    assert_int_equal(count_delay_ms(story, false), 5000);
    for (unsigned i = 0; i < 2; i++) {
        set_key(story, i, 50); /* the round has passed these keys */
        store_turn_end(store);
        assert_int_equal(count_delay_ms(story, true), 200);
        assert_true(store_freeze(store) && store_flush_start(store));
        while (store_is_flushing(store)) {
            step(story);
            store_turn_end(store);
        }
        assert_int_equal(phase_of(story), STORE_COMPACTION_HOLDING);
    }
    assert_int_equal(finish(story), 0);
}

static void it_gives_way_to_writes_that_it_cannot_follow(void **state)
{
    struct story *story = *state;
    struct store *store = story->fixture.store;
    begin(story);
    for (unsigned i = 0; i < STEPS_MAX && story->result == NOT_ENDED; i++) {
        for (unsigned j = 0; j < 50; j++) {
            set_key(story, draw(story, 100), 100);
        }
        store_turn_end(store);
        if (!store_is_flushing(store) && !store_compaction_delays_flush(store, true)) {
            assert_true(store_freeze(store) && store_flush_start(store));
        }
        step(story);
    }
    assert_int_equal(story->result, ERR_BUSY);
    assert_non_null(strstr(story->err.text, "wrote faster"));
    fake_env_settle(&story->fixture.env);
    fixture_flush(&story->fixture);
}

static void failures_leave_the_old_file(void **state)
{
    struct story *story = *state;
    disk_room = store_used_bytes(story->fixture.store);
    begin(story);
    assert_int_equal(finish(story), ERR_DISK_FULL);
    assert_non_null(strstr(story->err.text, "MiB more on the disk"));

    disk_room = UINT64_MAX;
    begin(story);
    step(story);
    assert_int_equal(count_files(story), 4);
    disk_room = 0;
    assert_int_equal(finish(story), ERR_DISK_FULL);
    assert_int_equal(count_files(story), 2);

    disk_room = UINT64_MAX;
    story->ops.file_rename = refuse_rename;
    begin(story);
    assert_int_equal(finish(story), ERR_IO);
    assert_int_equal(store_counters(story->fixture.store)->compactions, 0);
}

/* With the job of that step queued, worked or delivered. */
static void the_store_may_close_at_any_step(void **state)
{
    struct story *story = *state;
    story->fixture.config.flush_transaction_bytes = 4 << 20;
    story->result = NOT_ENDED;
    for (int stop = 0; story->result == NOT_ENDED; stop++) {
        fixture_reopen(&story->fixture);
        assert_int_equal(count_files(story), 2);
        begin(story);
        for (int i = 0; i < stop / 3; i++) {
            step(story);
        }
        fake_env_pass(&story->fixture.env, 100000);
        if (stop % 3 > 0) {
            store_compaction_continue(story->fixture.store);
        }
        if (stop % 3 > 1) {
            fake_env_work(&story->fixture.env);
        }
    }
    assert_int_equal(story->result, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(half_empty_pages_shrink_too),
        TEST(flushes_between_the_steps_reach_the_copy),
        TEST(following_skips_what_is_unchanged),
        TEST(any_database_keeps_its_handle),
        TEST(the_swap_waits_for_readers),
        TEST(it_gives_way_to_new_replicas_and_stages),
        TEST(it_gives_way_to_writes),
        TEST(an_urgent_flush_interrupts_the_last_round),
        TEST(it_gives_way_to_writes_that_it_cannot_follow),
        TEST(failures_leave_the_old_file),
        TEST(the_store_may_close_at_any_step),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
