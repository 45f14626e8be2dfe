/* Tests the ring buffer of changes against a list of all recorded changes. If the ring accepts a
 * position, it must return every later change in order. It must always accept the newest
 * position. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "store/changes.h"
#include "store/overlay.h"

enum { RING_BYTES = 16 << 10, GROUPS = 4, NOTED_MAX = 20000 };

struct noted {
    uint32_t group, ordinal;
    uint64_t index;
    char key[40];
    size_t value_size;
};

struct model {
    struct changes *changes;
    struct noted *noted;
    size_t count;
    uint64_t index[GROUPS], begun[GROUPS]; /* the last entry; the last changes_begin */
    uint32_t ordinal;
};

static void note(struct model *model, uint32_t group, uint64_t index, uint32_t ordinal)
{
    static const uint8_t bytes[3000];
    struct noted *noted = &model->noted[model->count++];
    *noted = (struct noted){ .group = group, .ordinal = ordinal, .index = index };
    noted->value_size = (size_t)rand() % (rand() % 8 ? 60 : sizeof bytes);
    snprintf(noted->key, sizeof noted->key, "%zu%*s", model->count, rand() % 20, "");
    struct attributes attributes = { .mask = ATTRIBUTE_MODE };
    struct blob *blob = noted->value_size > 1000 ? blob_new(noted->value_size) : NULL;
    struct overlay_entry entry = { .index = index,
                                   .value = span_of(bytes, noted->value_size),
                                   .blob = blob };
    if (blob) {
        memset(blob->data, (int)(model->count % 100), blob->size);
        entry.value = blob_span(blob);
    }
    changes_note(model->changes, group, CHANGE_PUT, span_of_string(noted->key), &entry,
                 rand() % 3 ? NULL : &attributes);
    blob_unref(blob);
}

/* Reads a group's changes from this position on, and asserts that they are exactly the recorded
 * ones. */
static void read_on(const struct model *model, uint32_t group, uint64_t index, uint32_t ordinal)
{
    uint64_t at;
    struct change change;
    if (!changes_seek(model->changes, group, index, ordinal, &at)) {
        return;
    }
    assert_true(index > model->begun[group]);
    for (size_t i = 0; i < model->count; i++) {
        const struct noted *noted = &model->noted[i];
        if (noted->group != group || noted->index < index ||
            (noted->index == index && noted->ordinal < ordinal)) {
            continue;
        }
        assert_true(changes_are_behind(model->changes, group, at));
        do {
            assert_true(changes_next(model->changes, &at, &change));
        } while (change.group != group);
        assert_int_equal(change.index, noted->index);
        assert_int_equal(change.ordinal, noted->ordinal);
        assert_true(span_equal(change.key, span_of_string(noted->key)));
        assert_int_equal(change.value_size, noted->value_size);
        assert_true(change.value.size == 0 || change.value.size == noted->value_size);
        if (change.value.size > 1000) { /* shared with the log, and must not be freed yet */
            assert_int_equal(change.value.data[0], (i + 1) % 100);
            assert_int_equal(change.value.data[change.value.size - 1], (i + 1) % 100);
        }
    }
    assert_false(changes_are_behind(model->changes, group, at));
}

static void what_is_remembered_is_whole(void **state)
{
    struct model model = { .changes = changes_new(RING_BYTES),
                           .noted = calloc(NOTED_MAX, sizeof *model.noted) };
    uint32_t found = 0, tried = 0;
    srand(7);
    for (uint32_t group = 1; group < GROUPS; group++) {
        changes_begin(model.changes, group, 0);
    }
    while (model.count < NOTED_MAX - 10) {
        uint32_t group = 1 + (uint32_t)rand() % (GROUPS - 1);
        uint64_t index = model.index[group] +=
            1 + (uint64_t)(rand() % 3); /* some entries change nothing */
        int count = rand() % 5 ? 1 : 1 + rand() % 5;
        for (int i = 0; i < count; i++) {
            note(&model, group, index, (uint32_t)i);
        }
        if (rand() % 200 == 0) { /* a replica snapshot, possibly of an earlier state */
            index -= (uint64_t)(rand() % 3) < index ? (uint64_t)(rand() % 3) : 0;
            changes_begin(model.changes, group, index);
            model.index[group] = model.begun[group] = index;
            for (size_t i = 0; i < model.count; i++) {
                model.noted[i].group = model.noted[i].group == group ? 0 : model.noted[i].group;
            }
        }
        if (rand() % 20 == 0) {
            uint64_t at, back = (uint64_t)(rand() % 60);
            group = 1 + (uint32_t)rand() % (GROUPS - 1);
            index = model.index[group] + 1 > back ? model.index[group] + 1 - back : 1;
            tried++;
            found += changes_seek(model.changes, group, index, 0, &at);
            read_on(&model, group, index, (uint32_t)(rand() % 3));
            /* The newest position is always available. */
            assert_true(changes_seek(model.changes, group, model.index[group] + 1, 0, &at));
        }
    }
    assert_true(found > tried / 10 && found < tried);
    free(model.noted);
    changes_free(model.changes);
}

static void a_group_that_never_began_is_unknown(void **state)
{
    struct changes *changes = changes_new(RING_BYTES);
    uint64_t at;
    assert_false(changes_seek(changes, 7, 1, 0, &at));
    changes_begin(changes, 3, 10);
    assert_false(changes_seek(changes, 2, 11, 0, &at));
    assert_false(changes_seek(changes, 3, 10, 0, &at));
    assert_true(changes_seek(changes, 3, 11, 0, &at));
    assert_int_equal(at, changes_end(changes));
    changes_free(changes);
}

/* A reader of several groups starts at the earliest of their positions, so it passes the stale
 * changes. */
static void what_a_group_noted_before_it_began_anew_is_not_told(void **state)
{
    struct noted noted[3];
    struct model model = { .changes = changes_new(RING_BYTES), .noted = noted };
    struct change change;
    uint64_t at;
    changes_begin(model.changes, 1, 0);
    changes_begin(model.changes, 2, 0);
    note(&model, 1, 1, 0);
    note(&model, 2, 9, 0);
    changes_begin(model.changes, 2, 5); /* a replica snapshot resets the group */
    note(&model, 2, 6, 0);
    assert_true(changes_seek(model.changes, 1, 1, 0, &at));
    assert_true(changes_next(model.changes, &at, &change) && change.group == 1);
    assert_true(changes_next(model.changes, &at, &change));
    assert_int_equal(change.index, 6);
    changes_free(model.changes);
}

static bool count_key(void *ctx, struct span key)
{
    ++*(int *)ctx;
    return false;
}

static void changes_from_an_offset_are_compared_or_count_as_matching(void **state)
{
    static struct noted noted[NOTED_MAX];
    struct model model = { .changes = changes_new(RING_BYTES), .noted = noted };
    int compared = 0;
    changes_begin(model.changes, 1, 0);
    changes_begin(model.changes, 2, 0);
    note(&model, 1, 1, 0);
    uint64_t at = changes_end(model.changes);
    note(&model, 1, 2, 0);
    note(&model, 2, 1, 0);
    note(&model, 1, 3, 0);
    assert_false(changes_may_match_from(model.changes, 1, at, count_key, &compared));
    assert_int_equal(compared, 2);

    uint64_t end = changes_end(model.changes);
    for (uint64_t index = 2; changes_oldest(model.changes) < end; index++) {
        note(&model, 2, index, 0);
    }
    assert_true(changes_may_match_from(model.changes, 1, at, count_key, &compared));
    assert_false(changes_may_match_from(model.changes, 1, end, count_key, &compared));
    changes_free(model.changes);
}

/* The overlay also uses a blob for a small value, for example one that has outgrown its room. */
static void large_values_do_not_push_out_a_small_one(void **state)
{
    static const size_t sizes[] = { OVERLAY_VALUE_MAX, RING_BYTES };
    struct changes *changes = changes_new(RING_BYTES);
    changes_begin(changes, 1, 0);
    for (size_t i = 0; i < 2; i++) {
        struct blob *blob = blob_new(sizes[i]);
        memset(blob->data, 'a' + (int)i, blob->size);
        struct overlay_entry entry = { .index = i + 1, .value = blob_span(blob), .blob = blob };
        changes_note(changes, 1, CHANGE_PUT, span_of_string("key"), &entry, NULL);
        blob_unref(blob);
    }
    struct change change;
    uint64_t at = 0;
    assert_true(changes_next(changes, &at, &change));
    assert_int_equal(change.value.size, OVERLAY_VALUE_MAX);
    assert_int_equal(change.value.data[0], 'a');
    changes_free(changes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_remembered_is_whole),
        cmocka_unit_test(what_a_group_noted_before_it_began_anew_is_not_told),
        cmocka_unit_test(a_group_that_never_began_is_unknown),
        cmocka_unit_test(changes_from_an_offset_are_compared_or_count_as_matching),
        cmocka_unit_test(large_values_do_not_push_out_a_small_one),
    };
    return cmocka_run_group_tests_name("changes", tests, NULL, NULL);
}
