/* Tests the merging of layers. A simulated month under the default policy keeps a bounded number of
 * layers. Random histories with patches give the same backups after every merge, also for a reader
 * that goes on from a layer that has been merged since. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <dirent.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/reference.h"
#include "tools/backup/backup_changes.h"
#include "tools/backup/backup_merge.h"
#include "tools/backup/backup_prune.h"
#include "tools/backup/backup_verify.h"
#include "tools/backup/backup_walk.h"

enum { KEYS = 8, VALUE_BYTES = 200, LAYERS = 280 };
enum { LAYERS_KEPT_MAX = 270 }; /* by the default policy, as the manual says */

static const uint64_t second_us = 1000000, hour_us = 3600 * second_us, day_us = 24 * hour_us;
static const uint64_t start_us = 1800000123 * second_us;

/* --- The plan, on layers in memory */

struct plan {
    struct tiers tiers;
    struct backup_layer layers[TIERS_LAYERS_MAX];
    size_t backups[TIERS_LAYERS_MAX];
    size_t count, most;
    uint64_t added, full_copies, copies; /* `copies` counts each original layer once per merge */
};

static struct plan *plan_new(const char *policy, uint64_t every_us)
{
    struct plan *plan = MEM_NEW(struct plan);
    assert_int_equal(tiers_parse(policy, every_us, &plan->tiers, NULL), 0);
    for (size_t i = 0; i < TIERS_LAYERS_MAX; i++) {
        plan->backups[i] = i;
    }
    return plan;
}

static void plan_add(struct plan *plan, uint64_t date_us, bool is_followed)
{
    assert_true(plan->count < TIERS_LAYERS_MAX);
    plan->added++;
    plan->layers[plan->count++] =
        (struct backup_layer){ .head = { .is_full = plan->added == 1,
                                         .is_followed = is_followed,
                                         .id = plan->added,
                                         .before = plan->added - 1 },
                               .end = { .is_complete = true, .snapshot_us = date_us } };
}

static void plan_merge(struct plan *plan)
{
    static const uint8_t cluster_id[16];
    struct buf steps = { 0 };
    struct backup_set set = { .layers = plan->layers, .backups = plan->backups };
    set.count = set.backup_count = plan->count;
    tiers_plan(&plan->tiers, &set, cluster_id, false, &steps);
    for (size_t at = 0; at < steps.size; at += sizeof(struct step)) {
        const struct step merge = *(const struct step *)(steps.data + at);
        bool is_full = merge.kind == STEP_MERGE_FULL;
        assert_int_not_equal(merge.kind, STEP_DROP);
        assert_true(merge.first < merge.last && merge.last + 1 < plan->count);
        struct backup_layer *first = &plan->layers[merge.first], *last = &plan->layers[merge.last];
        for (const struct backup_layer *layer = first; layer <= last; layer++) {
            assert_true(layer->head.is_followed && (is_full || !layer->head.is_full));
        }
        last->head.before = first->head.before;
        last->head.is_full = is_full;
        plan->full_copies += is_full;
        plan->copies += is_full ? 0 : last->head.id - last->head.before;
        memmove(first, last, (plan->count - merge.last) * sizeof *last);
        plan->count -= merge.last - merge.first;
    }
    buf_fini(&steps);
    plan->most = plan->count > plan->most ? plan->count : plan->most;
}

/* Every instant of the last 30 days has a layer at most one step before it. */
static void expect_coverage(const struct plan *plan, uint64_t now_us)
{
    for (size_t i = 1; i < plan->count; i++) {
        uint64_t date_us = plan->layers[i].end.snapshot_us, age_us = now_us - date_us;
        uint64_t step_us = age_us < 300 * second_us ? 10 * second_us
                           : age_us < hour_us       ? 60 * second_us
                           : age_us < 2 * day_us    ? hour_us
                                                    : day_us;
        assert_true(date_us - plan->layers[i - 1].end.snapshot_us <= step_us);
    }
    uint64_t oldest_us = plan->layers[0].end.snapshot_us;
    assert_true(oldest_us == start_us || now_us - oldest_us >= 30 * day_us);
}

static void months_keep_a_bounded_number(void **state)
{
    struct plan *plan = plan_new(TIERS_DEFAULT, 10 * second_us);
    for (uint64_t now_us = start_us; now_us < start_us + 50 * day_us; now_us += 10 * second_us) {
        plan_add(plan, now_us, true);
        if (plan->added % 61 == 0) { /* a pass may take longer than a cycle */
            plan_merge(plan);
            expect_coverage(plan, now_us);
        }
    }
    print_message("# %zu layers at most, of %llu\n", plan->most, (unsigned long long)plan->added);
    assert_true(plan->most <= plan->tiers.layers_max && plan->tiers.layers_max <= LAYERS_KEPT_MAX);
    assert_int_equal(plan->full_copies, 2);
    assert_true(plan->copies <= 3 * plan->added); /* once for each tier */
    mem_free(plan);
}

static void dates_that_stand_still_are_bounded_too(void **state)
{
    struct plan *plan = plan_new(TIERS_DEFAULT, 10 * second_us);
    for (uint64_t i = 0; i < 2000; i++) {
        plan_add(plan, start_us + i, true);
        plan_merge(plan);
    }
    assert_true(plan->most <= plan->tiers.layers_max);
    mem_free(plan);
}

static void single_backups_stay(void **state)
{
    struct plan *plan = plan_new("all:1h,1d:2d", hour_us);
    size_t singles = 0;
    for (uint64_t i = 0; i < 500; i++) {
        plan_add(plan, start_us + i * hour_us, i % 100 != 0);
        plan_merge(plan);
    }
    for (size_t i = 0; i < plan->count; i++) {
        singles += !plan->layers[i].head.is_followed;
    }
    assert_int_equal(singles, 5);
    mem_free(plan);
}

static void a_single_backups_date_expires_nothing(void **state)
{
    struct plan *plan = plan_new(TIERS_DEFAULT, 10 * second_us);
    for (uint64_t i = 0; i < 10; i++) {
        plan_add(plan, start_us + i * 10 * second_us, true);
    }
    plan_add(plan, start_us + 100 * day_us, false);
    plan_merge(plan);
    assert_int_equal(plan->count, 11);
    mem_free(plan);
}

/* On a single node, the command's clock and the cluster's jump together. */
static void a_jump_of_all_clocks_expires_few_layers(void **state)
{
    struct plan *plan = plan_new(TIERS_DEFAULT, hour_us);
    const uint64_t jump_at_us = start_us + 30 * day_us, jump_us = 1000 * day_us;
    for (uint64_t now_us = start_us; now_us < jump_at_us + 40 * day_us; now_us += hour_us) {
        plan_add(plan, now_us < jump_at_us ? now_us : now_us + jump_us, true);
        plan_merge(plan);
        size_t earlier = 0;
        while (earlier < plan->count && plan->layers[earlier].end.snapshot_us < jump_at_us) {
            earlier++;
        }
        assert_true(now_us != jump_at_us || earlier >= 22); /* one for each day */
    }
    assert_true(plan->layers[0].end.snapshot_us > jump_at_us); /* they do expire in the end */
    assert_true(plan->most <= plan->tiers.layers_max);
    mem_free(plan);
}

static void scans_that_never_finish_add_a_bounded_number(void **state)
{
    struct plan *plan = plan_new(TIERS_DEFAULT, 10 * second_us);
    struct backup_set set = { .layers = plan->layers };
    for (size_t round = 1; round <= 3; round++) {
        for (; tiers_allow_incomplete(&set); set.count = plan->count) {
            plan_add(plan, start_us + plan->count, true);
            plan->layers[plan->count - 1].end.is_complete = false;
        }
        assert_int_equal(plan->count, round * TIERS_INCOMPLETE_MAX + (round > 1));
        /* A backup makes room again, and so does the start of a full one. */
        plan_add(plan, start_us + plan->count, true);
        plan->layers[plan->count - 1].end.is_complete = round == 1;
        plan->layers[plan->count - 1].head.is_full = round > 1;
        set.count = plan->count;
    }
    mem_free(plan);
}

static void bad_policies_are_refused(void **state)
{
    static const char *const policies[] = {
        "",
        "all",
        "all:",
        "all:5",
        "all:1h,",
        "1s:1h",
        "all:1h,all:2h",
        "all:1h,1min:1h",
        "all:1s,2h:1h",
        "all:1s,2s:1min,3s:1h",
        "all:10ms",
        "all:1d",
        "all:1h,1min:1w",
        "all:1h,1h:99999999999999999w",
        "all:1s,1s:2s,1s:3s,1s:4s,1s:5s,1s:6s,1s:7s,1s:8s,1s:9s",
    };
    for (size_t i = 0; i < sizeof policies / sizeof *policies; i++) {
        struct tiers tiers;
        struct err err = { 0 };
        assert_int_equal(tiers_parse(policies[i], 10 * second_us, &tiers, &err), ERR_USAGE);
    }
}

/* --- Real files */

struct value {
    bool is_there;
    size_t size;
    uint8_t bytes[VALUE_BYTES];
};

struct keys {
    struct value of[KEYS];
};

struct fixture {
    char directory[64];
    uint32_t offset; /* is added to the layers' numbers */
    uint64_t ids[LAYERS + 1];
    struct keys states[LAYERS + 1];
};

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    /* Hundreds of layers are synced, so prefer a file system on which that is free. */
    snprintf(fixture->directory, sizeof fixture->directory, "%s/cairn-tiers-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(fixture->directory));
    srandom(7);
    *state = fixture;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    DIR *listing = opendir(fixture->directory);
    CHECK(listing);
    for (struct dirent *entry; (entry = readdir(listing));) {
        unlinkat(dirfd(listing), entry->d_name, 0);
    }
    closedir(listing);
    assert_int_equal(rmdir(fixture->directory), 0);
    mem_free(fixture);
    return 0;
}

static void read_set(const struct fixture *fixture, struct backup_set *set)
{
    *set = (struct backup_set){ .lock = -1 };
    assert_int_equal(backup_set_read(set, fixture->directory, true, NULL), 0);
}

/* Deletes the value, replaces it, or resizes it and changes some ranges. */
static void change_value(struct layer_writer *writer, struct span key, struct value *value)
{
    struct layer_range ranges[VALUE_BYTES];
    size_t count = 0, old_size = value->size;
    long choice = random() % 8;
    if (choice == 0 && value->is_there) {
        *value = (struct value){ 0 };
        assert_int_equal(layer_add(writer, LAYER_GONE, key, span_of(NULL, 0), NULL), 0);
        return;
    }
    bool is_patch = value->is_there && choice > 1, is_changed = false;
    value->is_there = true;
    value->size = random() % 2 ? old_size : (size_t)random() % VALUE_BYTES;
    for (size_t at = 0; at < value->size; at++) {
        is_changed ^= random() % (is_changed ? 8 : 60) == 0;
        if (is_patch && !is_changed && at < old_size) {
            continue;
        }
        value->bytes[at] = (uint8_t)random();
        assert_int_equal(stream_write(&writer->values, &value->bytes[at], 1, NULL), 0);
        if (count == 0 || ranges[count - 1].offset + ranges[count - 1].size != at) {
            ranges[count++] = (struct layer_range){ .offset = at };
        }
        ranges[count - 1].size++;
    }
    const struct cairn_meta meta = { .size = value->size };
    assert_int_equal(
        layer_add_written(writer, key, &meta, is_patch ? ranges : NULL, is_patch ? count : 0, NULL),
        0);
}

static void add_layer(struct fixture *fixture, uint32_t at, uint64_t date_us)
{
    struct layer_writer writer;
    struct layer_head head = {
        .is_full = at == 1, .is_format_2 = true, .is_followed = true, .before = fixture->ids[at - 1]
    };
    struct layer_end end = { .is_complete = at % 7 != 0, .snapshot_us = date_us };
    head.id = fixture->ids[at] = 1000 + at;
    fixture->states[at] = fixture->states[at - 1];
    assert_int_equal(layer_create(&writer, fixture->directory, fixture->offset + at, &head, NULL),
                     0);
    for (size_t i = 0; i < KEYS; i++) {
        uint8_t key = (uint8_t)i;
        if (random() % 3 == 0) {
            change_value(&writer, span_of(&key, 1), &fixture->states[at].of[i]);
        }
    }
    assert_int_equal(layer_finish(&writer, &end, NULL), 0);
    layer_writer_fini(&writer);
}

/* Applies the layers that lead from the state `from` (0: none) to set->layers[last]. */
static void expect_backup(const struct fixture *fixture, const struct backup_set *set, size_t last,
                          uint32_t from)
{
    struct backup_walk walk;
    struct layer_record record;
    size_t first;
    int got;
    assert_int_equal(backup_set_find_changes(set, last, from, fixture->ids[from], &first, NULL), 0);
    assert_int_equal(backup_walk_open_range(&walk, set, first, last, NULL), 0);
    struct keys keys = fixture->states[walk.is_full ? 0 : from];
    while ((got = backup_walk_next(&walk, &record, NULL)) == 1) {
        struct value *value = &keys.of[record.key.data[0]];
        value->is_there = record.kind != LAYER_GONE;
        value->size = record.meta.size;
        for (size_t i = 0; i < walk.piece_count; i++) {
            const struct backup_piece *piece = &walk.pieces[i];
            uint8_t *out = value->bytes + piece->offset;
            assert_int_equal(record.is_patch
                                 ? backup_walk_read(&walk, piece, 0, out, piece->size, NULL)
                                 : backup_walk_read_range(&walk, piece->offset, out,
                                                          value->size - piece->offset, NULL),
                             0);
        }
    }
    assert_int_equal(got, 0);
    backup_walk_fini(&walk);
    for (size_t i = 0; i < KEYS; i++) {
        const struct value *wanted = &fixture->states[set->layers[last].number].of[i];
        assert_int_equal(keys.of[i].is_there, wanted->is_there);
        assert_int_equal(keys.of[i].size, wanted->size);
        assert_memory_equal(keys.of[i].bytes, wanted->bytes, wanted->size);
    }
}

static void run_pass(const struct fixture *fixture, const struct tiers *tiers, bool removes)
{
    struct prune_result result;
    const struct prune prune = { fixture->directory, .tiers = tiers,
                                 .before_us = removes ? INT64_MAX - 1 : 0 };
    assert_int_equal(backup_prune(&prune, &result), 0);
}

static void merges_keep_every_backup(void **state)
{
    struct fixture *fixture = *state;
    struct tiers tiers;
    struct backup_set set;
    assert_int_equal(tiers_parse("all:12h,12h:2d,2d:8d,8d:24d", 4 * hour_us, &tiers, NULL), 0);
    for (uint32_t at = 1; at <= LAYERS; at++) {
        add_layer(fixture, at, start_us + 4 * hour_us * at);
        run_pass(fixture, &tiers, at % 4 == 0);
        read_set(fixture, &set);
        assert_true(set.count <= tiers.layers_max && set.replaced_count <= tiers.layers_max);
        size_t last = set.backups[(size_t)random() % set.backup_count];
        expect_backup(fixture, &set, last, 0);
        expect_backup(fixture, &set, last, (uint32_t)random() % set.layers[last].number);
        backup_set_fini(&set);
    }
    read_set(fixture, &set);
    assert_true(set.layers[0].head.is_full && set.layers[0].head.first == 1);
    backup_set_fini(&set);
}

/* With one tier, a full merge is due more often than the replaced layers may be removed. */
static void full_layers_do_not_pile_up(void **state)
{
    struct fixture *fixture = *state;
    struct tiers tiers;
    struct backup_set set;
    assert_int_equal(tiers_parse("all:8h", hour_us, &tiers, NULL), 0);
    for (uint32_t at = 1; at <= 40; at++) {
        size_t old_full_count = 0;
        add_layer(fixture, at, start_us + hour_us * at);
        run_pass(fixture, &tiers, at % 8 == 0);
        read_set(fixture, &set);
        for (size_t i = 0; i < set.replaced_count; i++) {
            old_full_count += set.replaced[i].name.first == 1 || set.replaced[i].name.number == 1;
        }
        assert_true(old_full_count <= 1 && set.count <= tiers.layers_max);
        assert_true(at < 40 || set.layers[0].number == 32);
        backup_set_fini(&set);
    }
}

/* While a clock is behind, each cycle makes the newest merged layer due again. */
static void dates_that_stand_still_pile_up_no_files(void **state)
{
    struct fixture *fixture = *state;
    struct tiers tiers;
    struct backup_set set;
    assert_int_equal(tiers_parse("all:4h,1d:30d", 8 * hour_us, &tiers, NULL), 0);
    for (uint32_t at = 1; at <= 40; at++) {
        size_t copies = 0;
        add_layer(fixture, at, start_us + at);
        run_pass(fixture, &tiers, at % 8 == 0);
        read_set(fixture, &set);
        for (size_t i = 0; i < set.replaced_count; i++) {
            copies += set.replaced[i].name.first == 2; /* the first one after the full layer */
        }
        assert_in_range(copies, 0, 1);
        assert_in_range(set.count, 1, tiers.young_max + 8 + 3);
        assert_true(at < 40 || set.layers[1].head.first == 2);
        expect_backup(fixture, &set, set.backups[set.backup_count - 1], 0);
        backup_set_fini(&set);
    }
}

static void a_failed_merge_stops_no_newer_one(void **state)
{
    struct fixture *fixture = *state;
    struct tiers tiers;
    struct backup_set set;
    struct prune_result result = { 0 };
    struct prune prune = { fixture->directory, .tiers = &tiers, .before_us = INT64_MAX - 1 };
    char *obstacle = mem_printf("%s/merge.part", fixture->directory);
    assert_int_equal(tiers_parse("all:1h,4h:30d", hour_us, &tiers, NULL), 0);
    for (uint32_t at = 1; at <= 40; at++) {
        add_layer(fixture, at, start_us + hour_us * at);
        if (at == 10) {
            assert_int_equal(mkdir(obstacle, 0700), 0);
            assert_true(backup_prune(&prune, &result) != 0 && result.failed.merge > 2);
            assert_int_equal(rmdir(obstacle), 0);
        }
    }
    uint32_t failed = result.failed.merge;
    for (int i = 0; i < 2; i++) { /* the second pass removes what the first has replaced */
        prune.skipped = result.failed;
        assert_true(backup_prune(&prune, &result) == 0 && result.failed.merge == failed);
    }
    read_set(fixture, &set);
    assert_int_equal(set.layers[failed - 1].number, failed); /* none of them was tried again */
    assert_int_equal(set.count, 22);
    assert_int_equal(set.replaced_count, 0);
    backup_set_fini(&set);

    run_pass(fixture, &tiers, true);
    read_set(fixture, &set);
    assert_true(set.layers[failed - 1].number > failed);
    expect_backup(fixture, &set, set.count - 1, 0);
    backup_set_fini(&set);
    mem_free(obstacle);
}

static bool stop_after_a_block(void *ctx, uint64_t done)
{
    return done < STREAM_BLOCK_BYTES;
}

static void verifying_stops_within_a_value(void **state)
{
    static const uint8_t value[8 * STREAM_BLOCK_BYTES];
    struct fixture *fixture = *state;
    struct layer_writer writer;
    struct layer_head head = { .is_full = true, .id = 1 };
    struct layer_end end = { .is_complete = true };
    struct backup_set set;
    struct err err = { 0 };
    uint64_t done = 0;
    assert_int_equal(layer_create(&writer, fixture->directory, 1, &head, NULL), 0);
    assert_int_equal(layer_add_value(&writer, span_of_string("a"), &(struct cairn_meta){ 0 },
                                     span_of(value, sizeof value), NULL),
                     0);
    assert_int_equal(layer_finish(&writer, &end, NULL), 0);
    layer_writer_fini(&writer);
    read_set(fixture, &set);
    assert_int_equal(backup_verify(&set, 0, stop_after_a_block, NULL, &done, &err), ERR_CANCELLED);
    assert_in_range(done, STREAM_BLOCK_BYTES, 2 * STREAM_BLOCK_BYTES);
    backup_set_fini(&set);
}

static void a_walk_needs_bounded_memory(void **state)
{
    struct fixture *fixture = *state;
    struct backup_set set;
    struct backup_walk walk;
    struct layer_record record;
    for (uint32_t at = 1; at <= LAYERS_KEPT_MAX; at++) {
        add_layer(fixture, at, start_us + at);
    }
    read_set(fixture, &set);
    size_t before = mallinfo2().uordblks;
    assert_int_equal(backup_walk_open(&walk, &set, set.count - 1, NULL), 0);
    while (backup_walk_next(&walk, &record, NULL) == 1) {
        assert_true(mallinfo2().uordblks - before < 48 << 20);
    }
    backup_walk_fini(&walk);
    backup_set_fini(&set);
}

static void an_incomplete_copy_uses_the_old_layers(void **state)
{
    struct fixture *fixture = *state;
    struct backup_set set;
    struct layer_reader reader;
    struct layer_end end;
    struct err err = { 0 };
    for (uint32_t at = 1; at <= 5; at++) {
        add_layer(fixture, at, start_us + at);
    }
    read_set(fixture, &set);
    assert_int_equal(backup_merge(&set, 1, 3, false, NULL, NULL, NULL), 0);
    backup_set_fini(&set);
    assert_int_equal(
        layer_open(&reader, fixture->directory, (struct layer_name){ 2, 4 }, &end, NULL), 0);
    assert_int_equal(truncate(reader.values.path, 10), 0);

    read_set(fixture, &set);
    assert_true(set.count == 5 && set.unused_count == 1);
    expect_backup(fixture, &set, 4, 0);
    for (uint32_t number = 2; number <= 4; number++) {
        assert_int_equal(backup_set_remove(&set, (struct layer_name){ 0, number }, NULL), 0);
    }
    backup_set_fini(&set);

    size_t first;
    read_set(fixture, &set);
    assert_int_equal(backup_set_chain(&set, set.count - 1, &first, &err), ERR_CORRUPT);
    assert_non_null(strstr(err.text, reader.values.path));
    backup_set_fini(&set);
    layer_reader_fini(&reader);
}

static void the_guard_layer_is_skipped(void **state)
{
    struct fixture *fixture = *state;
    struct backup_set set;
    uint32_t number;
    fixture->offset = LAYER_NUMBER_GUARD - 2;
    add_layer(fixture, 1, start_us);
    read_set(fixture, &set);
    assert_int_equal(backup_set_next_number(&set, &number, NULL), 0);
    assert_int_equal(number, LAYER_NUMBER_GUARD + 1);
    backup_set_fini(&set);
    fixture->offset++;
    add_layer(fixture, 2, start_us + 1);

    size_t first;
    struct layer_writer writer = { 0 };
    struct layer_head head = { .id = 7, .is_format_2 = true };
    struct layer_end end = { 0 };
    assert_int_equal(layer_create(&writer, fixture->directory, LAYER_NUMBER_GUARD, &head, NULL), 0);
    assert_int_equal(layer_finish(&writer, &end, NULL), 0);
    layer_writer_fini(&writer);
    read_set(fixture, &set);
    assert_true(set.count == 2 && set.layers[1].number == number);
    assert_int_equal(backup_set_chain(&set, 1, &first, NULL), 0);
    backup_set_fini(&set);
}

/* --- Patches */

/* Each letter is a chunk of 100 bytes, of which the last has `last_size`. */
static struct span make_reference(struct buf *out, const char *chunks, uint32_t last_size,
                                  const char *tail)
{
    uint32_t count = (uint32_t)strlen(chunks);
    const struct reference reference = { .chunk_bytes = 100,
                                         .size = (count - 1) * 100 + last_size + strlen(tail),
                                         .count = count,
                                         .tail = span_of_string(tail) };
    buf_clear(out);
    reference_pack_head(buf_extend(out, REFERENCE_HEAD_BYTES), &reference);
    for (uint32_t i = 0; i < count; i++) {
        const struct reference_piece piece = { .key = { (uint8_t)chunks[i] },
                                               .size = i + 1 < count ? 100 : last_size,
                                               .checksum = 5 }; /* equal for all chunks */
        reference_pack_piece(buf_extend(out, REFERENCE_PIECE_BYTES), &piece);
    }
    buf_append_span(out, reference.tail);
    return buf_span(out);
}

static void patches_have_what_may_differ(void **state)
{
    static const struct {
        const char *chunks;
        uint32_t last_size;
        const char *tail, *ranges;
    } cases[] = {
        { "abc", 50, "tail", "" },       { "abc", 50, "tail+", "254+1 " },
        { "abc", 50, "taXl", "252+2 " }, { "aXc", 50, "tail", "100+100 " },
        { "abc", 20, "tail", "220+4 " }, { "abc", 70, "", "250+20 " },
        { "abXY", 10, "t", "200+111 " }, { "bac", 50, "", "0+200 " },
        { "XYZ", 60, "tail", NULL },
    };
    struct buf old = { 0 }, new = { 0 }, ranges = { 0 };
    make_reference(&old, "abc", 50, "tail");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char text[100] = "";
        buf_clear(&ranges);
        make_reference(&new, cases[i].chunks, cases[i].last_size, cases[i].tail);
        assert_int_equal(changes_find_ranges(buf_span(&old), buf_span(&new), &ranges),
                         cases[i].ranges != NULL);
        for (size_t at = 0; cases[i].ranges && at < ranges.size; at += sizeof(struct layer_range)) {
            const struct layer_range *range = (const void *)(ranges.data + at);
            snprintf(text + strlen(text), sizeof text - strlen(text), "%d+%d ", (int)range->offset,
                     (int)range->size);
        }
        assert_string_equal(text, cases[i].ranges ? cases[i].ranges : "");
    }
    buf_fini(&old);
    buf_fini(&new);
    buf_fini(&ranges);
}

#define WITH_FILES(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(months_keep_a_bounded_number),
        cmocka_unit_test(dates_that_stand_still_are_bounded_too),
        cmocka_unit_test(single_backups_stay),
        cmocka_unit_test(a_single_backups_date_expires_nothing),
        cmocka_unit_test(a_jump_of_all_clocks_expires_few_layers),
        cmocka_unit_test(scans_that_never_finish_add_a_bounded_number),
        cmocka_unit_test(bad_policies_are_refused),
        WITH_FILES(merges_keep_every_backup),
        WITH_FILES(full_layers_do_not_pile_up),
        WITH_FILES(dates_that_stand_still_pile_up_no_files),
        WITH_FILES(a_failed_merge_stops_no_newer_one),
        WITH_FILES(verifying_stops_within_a_value),
        WITH_FILES(a_walk_needs_bounded_memory),
        WITH_FILES(an_incomplete_copy_uses_the_old_layers),
        WITH_FILES(the_guard_layer_is_skipped),
        cmocka_unit_test(patches_have_what_may_differ),
    };
    return cmocka_run_group_tests_name("backup_tiers", tests, NULL, NULL);
}
