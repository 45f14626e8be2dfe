/* The decisions of an undo (client/undo_plan/undo_plan.h), without a cluster: tables for single
 * records, for renames out of the prefix, for hard links and for databases, and the invariants for
 * every combination of a key's facts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "client/files/names.h"
#include "client/undo_plan/undo_plan.h"

#define ROWS(table) (sizeof(table) / sizeof *(table))
#define EXPECT(row, condition) expect((row)->name, (condition), #condition)

enum { NO_CONFLICT = -1, OLD_NUMBER = 7, NEW_NUMBER = 8, THEN = 100 };

struct world {
    struct cairn_undo_options options;
    struct undo_plan plan;
};

static void expect(const char *name, bool holds, const char *condition)
{
    if (!holds) {
        fail_msg("%s: not %s", name, condition);
    }
}

static void begin(struct world *world, int on_conflict)
{
    world->options = (struct cairn_undo_options){
        .prefix = "d/", .prefix_size = 2, .to = THEN, .on_conflict = on_conflict
    };
    world->plan = (struct undo_plan){ .options = &world->options };
}

/* Adds a record with selected changes. */
static struct undo_record *add(struct world *world, const char *key,
                               const struct undo_record *facts)
{
    struct undo_record *record;
    assert_int_equal(undo_plan_add(&world->plan, span_of_string(key), &record), 0);
    record->log = facts->log;
    record->log.is_selected = record->role != UNDO_COUNT;
    record->others = facts->others;
    record->rename = facts->rename;
    record->is_hidden = facts->is_hidden;
    record->source = facts->source;
    record->source.key = record->key;
    record->source.time = THEN;
    record->old = facts->old;
    record->current = facts->current;
    record->value = facts->value;
    record->internal = facts->internal;
    record->tree = facts->tree;
    return record;
}

static uint64_t choose_inode(void *arg, struct span link)
{
    return NEW_NUMBER;
}

/* The calls that follow undo_judge. */
static int resolve(struct undo_plan *plan)
{
    do {
        undo_apply_conflicts(plan);
        undo_restore_markers(plan);
        undo_judge_obstacles(plan);
    } while (plan->has_new_conflicts);
    return undo_complete(plan, &(struct undo_numbers){ .choose_inode = choose_inode });
}

static void decide(struct world *world)
{
    undo_judge(&world->plan);
    assert_int_equal(resolve(&world->plan), 0);
}

static int cause_of(const struct undo_record *record)
{
    return record->plan->is_conflict ? (int)record->plan->conflict.cause : NO_CONFLICT;
}

/* clang-format off */
#define WITH_MODE(bits) { .exists = true, .meta = { .size = 1, .attributes = { .mask = CAIRN_ATTR_MODE, .mode = (bits) } } }
#define CREATED   .current = WITH_MODE(0644)
#define DELETED   .old = WITH_MODE(0644)
#define UPDATED   CREATED, DELETED
#define UNCHANGED UPDATED, .value.is_old = true
#define CHMODDED  DELETED, .current = WITH_MODE(0600), .value.is_old = true
#define LIST      ".cairn-xattrs/00000004/"

static const struct single {
    const char *name, *key;
    struct undo_record facts;
    enum undo_write chosen;
    int cause;
} singles[] = {
    { "a created key is deleted", "d/f", { CREATED }, UNDO_DELETE, NO_CONFLICT },
    { "a deleted key returns", "d/f", { DELETED }, UNDO_PUT, NO_CONFLICT },
    { "so does an old value", "d/f", { UPDATED }, UNDO_PUT, NO_CONFLICT },
    { "a key that has come and gone", "d/f", { .log.is_deleted = true }, UNDO_NOTHING, NO_CONFLICT },
    { "a key that is as it was", "d/f", { UNCHANGED }, UNDO_NOTHING, NO_CONFLICT },
    { "a mode returns without the value", "d/f", { CHMODDED }, UNDO_SETATTR, NO_CONFLICT },
    { "only a put removes a mode",
      "d/f", { CREATED, .old.exists = true, .value.is_old = true }, UNDO_PUT, NO_CONFLICT },
    { "a lock stays", "d/f", { CREATED, .value.is_lock = true }, UNDO_NOTHING, NO_CONFLICT },
    { "so does a sequence", "d/f", { UPDATED, .value.is_ahead = true }, UNDO_NOTHING, NO_CONFLICT },
    { "and an unreadable key", "d/f", { DELETED, .is_hidden = true }, UNDO_NOTHING, NO_CONFLICT },
    { "a new list is emptied", LIST,
      { CREATED, .internal.is_current_target = true }, UNDO_DELETE, NO_CONFLICT },
    { "a deleted list waits for its file, after any change", LIST,
      { DELETED, .others.has_changed = true }, UNDO_NOTHING, NO_CONFLICT },

    { "a later change is a conflict",
      "d/f", { UPDATED, .others.has_changed = true }, UNDO_PUT, CAIRN_CAUSE_CHANGED },
    { "unless it was undone", "d/f",
      { UPDATED, .others.has_changed = true, .value.is_left_again = true }, UNDO_PUT, NO_CONFLICT },
    { "or nothing must be written",
      "d/f", { UNCHANGED, .others.has_changed = true }, UNDO_NOTHING, NO_CONFLICT },
    { "a directory's mode may be another author's",
      "d/e/", { CHMODDED, .others.is_touched = true }, UNDO_SETATTR, CAIRN_CAUSE_CHANGED },
    { "a busy key", "d/f", { UPDATED, .others.is_busy = true }, UNDO_PUT, CAIRN_CAUSE_BUSY },
    { "is written whole", "d/f", { CHMODDED, .others.is_busy = true }, UNDO_PUT, CAIRN_CAUSE_BUSY },
    { "a change counts before that", "d/f",
      { UPDATED, .others.is_busy = true, .others.has_changed = true }, UNDO_PUT, CAIRN_CAUSE_CHANGED },
    { "a busy new directory stays", "d/e/",
      { CREATED, .others.is_busy = true, .others.is_touched = true }, UNDO_NOTHING, NO_CONFLICT },
    { "a file from an unreadable key cannot return",
      "d/f", { CREATED, .rename.arrival.time = THEN + 1 }, UNDO_DELETE, CAIRN_CAUSE_ONLY_COPY },
    { "a key of a renamed directory", "d/moved/e/f", { DELETED }, UNDO_PUT, CAIRN_CAUSE_DIRECTORY_MOVED },
    { "matters only if it returns", "d/moved/f", { UPDATED }, UNDO_PUT, NO_CONFLICT },
    { "a purged value is skipped", "d/f", { UPDATED, .log.is_purged = true }, UNDO_PUT, CAIRN_CAUSE_CHANGED },
    { "a directory is in the way",
      "d/f", { DELETED, .tree.is_obstructed = true }, UNDO_PUT, CAIRN_CAUSE_OBSTRUCTED },
    { "a file is in the way", "d/rival/f", { DELETED }, UNDO_PUT, CAIRN_CAUSE_OBSTRUCTED },
};

/* After `mv d/f safe`. */
static const struct move {
    const char *name;
    struct undo_record facts; /* of `safe` */
    int on_conflict;
    enum undo_write inside, outside;
    bool is_kept;
} moves[] = {
    { "an unchanged file moves back",
      { CREATED, .value.is_from_origin = true }, CAIRN_CONFLICT_SKIP, UNDO_PUT, UNDO_DELETE, false },
    { "an edited one stays outside too", { CREATED }, CAIRN_CONFLICT_SKIP, UNDO_PUT, UNDO_NOTHING, true },
    { "so does one with another mode", { .current = WITH_MODE(0600), .value.is_from_origin = true },
      CAIRN_CONFLICT_SKIP, UNDO_PUT, UNDO_NOTHING, true },
    { "the file that it has replaced returns",
      { UPDATED, .value.is_from_origin = true }, CAIRN_CONFLICT_SKIP, UNDO_PUT, UNDO_PUT, false },
    { "unless that could not be undone", { UPDATED, .value.is_from_origin = true, .source.lacks_history = true },
      CAIRN_CONFLICT_SKIP, UNDO_PUT, UNDO_NOTHING, true },
    { "a conflict skips both keys",
      { CREATED, .others.has_changed = true }, CAIRN_CONFLICT_SKIP, UNDO_NOTHING, UNDO_NOTHING, false },
    { "overwriting spares the outside one",
      { CREATED, .others.has_changed = true }, CAIRN_CONFLICT_OVERWRITE, UNDO_PUT, UNDO_NOTHING, true },
};

/* One hard link and its inode. */
static const struct linking {
    const char *name;
    struct undo_record facts; /* of the inode */
    uint64_t links, new_links;
    enum undo_write write; /* of the inode */
    bool was_linked, is_linked, is_copied;
} linkings[] = {
    { "a returning link is counted", { UNCHANGED }, 2, 3, UNDO_NOTHING, .was_linked = true },
    { "it brings its inode back", { DELETED }, 0, 1, UNDO_PUT, .was_linked = true },
    { "but not under a doubtful number", { DELETED, .internal.may_be_reused = true },
      0, 0, UNDO_NOTHING, .was_linked = true, .is_copied = true },
    { "or one that is out of reach", { DELETED, .internal.is_unreachable = true },
      0, 0, UNDO_NOTHING, .was_linked = true, .is_copied = true },
    { "an inode with only outside links stays", { UPDATED }, 1, 1, UNDO_NOTHING, .was_linked = true, .is_copied = true },
    { "a new link is subtracted", { UNCHANGED }, 3, 2, UNDO_NOTHING, .is_linked = true },
    { "the last one takes its inode along", { CREATED }, 1, 0, UNDO_DELETE, .is_linked = true },
    { "contents return in place", { UPDATED }, 2, 2, UNDO_PUT, .was_linked = true, .is_linked = true },
    { "unless a new link has saved them", { UPDATED, .internal.has_new_outside_link = true },
      2, 1, UNDO_NOTHING, .was_linked = true, .is_linked = true, .is_copied = true },
};

static const struct database {
    const char *name;
    struct undo_database_facts facts;
    int cause;
    bool is_changed; /* by others too */
} databases[] = {
    { "a closed database is undone", { .has_header = true }, NO_CONFLICT, false },
    { "an open one is not", { .is_open = true }, CAIRN_CAUSE_DATABASE_OPEN, false },
    { "nor a part of one", { .has_header = true, .is_partly_undone = true }, CAIRN_CAUSE_DATABASE_LOG, false },
    { "which closing would not help",
      { .has_header = true, .is_open = true, .is_partly_undone = true }, CAIRN_CAUSE_DATABASE_LOG, false },
    { "a later commit can be overwritten", { .has_header = true }, CAIRN_CAUSE_CHANGED, true },
    { "but it does not hide an open database", { .is_open = true }, CAIRN_CAUSE_DATABASE_OPEN, true },
    { "nor a part of one", { .has_header = true, .is_partly_undone = true }, CAIRN_CAUSE_DATABASE_LOG, true },
};
/* clang-format on */

static void test_single_records(void **state)
{
    for (const struct single *row = singles; row < singles + ROWS(singles); row++) {
        struct world world;
        begin(&world, CAIRN_CONFLICT_SKIP);
        add(&world, "d/moved/", &(struct undo_record){ .tree.moved.commit.time = THEN + 1 });
        add(&world, "d/rival/", &(struct undo_record){ .tree.has_rival_file = true });
        const struct undo_record *record = add(&world, row->key, &row->facts);
        decide(&world);
        EXPECT(row, record->plan->chosen == row->chosen);
        EXPECT(row, cause_of(record) == row->cause);
        undo_plan_fini(&world.plan);
    }
}

static void test_renames_to_outside(void **state)
{
    for (const struct move *row = moves; row < moves + ROWS(moves); row++) {
        struct world world;
        begin(&world, row->on_conflict);
        struct undo_record *inside = add(&world, "d/f", &(struct undo_record){ DELETED });
        struct undo_record *outside = add(&world, "safe", &row->facts);
        outside->log.is_outside = true;
        outside->rename.origin = inside;
        undo_join(inside, outside);
        decide(&world);
        EXPECT(row, inside->plan->write == row->inside);
        EXPECT(row, outside->plan->write == row->outside);
        EXPECT(row, outside->plan->is_kept == row->is_kept);
        undo_plan_fini(&world.plan);
    }
}

/* Returns the link. */
static const struct undo_record *add_linking(struct world *world, const struct linking *row)
{
    struct undo_record *inode = add(world, name_key_of(OLD_NUMBER, "").text, &row->facts);
    struct undo_state linked = { true, { .attributes.form = CAIRN_NAME }, inode }, absent = { 0 };
    undo_set_inode(&linked.meta, OLD_NUMBER);
    inode->source.is_needed = row->was_linked;
    inode->internal.is_current_target = row->is_linked;
    inode->internal.counter = add(world, name_key_of(OLD_NUMBER, NAME_COUNT).text,
                                  &(struct undo_record){ .internal.links = row->links });
    return add(world, "d/f",
               &(struct undo_record){ .old = row->was_linked ? linked : absent,
                                      .current = row->is_linked ? linked : absent,
                                      .value.is_old = row->was_linked && row->is_linked });
}

static void test_hard_links(void **state)
{
    for (const struct linking *row = linkings; row < linkings + ROWS(linkings); row++) {
        struct world world;
        begin(&world, CAIRN_CONFLICT_FAIL);
        const struct undo_record *link = add_linking(&world, row);
        const struct undo_record *inode = row->was_linked ? link->old.target : link->current.target;
        CHECK(inode != NULL);
        const struct undo_decision *count = inode->internal.counter->plan;
        decide(&world);
        EXPECT(row, inode->plan->write == row->write);
        EXPECT(row, (count->write == UNDO_NOTHING ? row->links : count->links) == row->new_links);
        EXPECT(row, world.plan.has_new_numbers == row->is_copied);
        if (row->is_copied) {
            const struct undo_record *copy = link->plan->restored->target;
            EXPECT(row, name_number(&link->plan->restored->meta) == NEW_NUMBER);
            EXPECT(row, copy->plan->write == UNDO_PUT && span_equal(copy->source.key, inode->key));
            EXPECT(row, copy->internal.counter->plan->links == 1);
        }
        undo_plan_fini(&world.plan);
    }
}

static void test_link_to_an_unknown_inode(void **state)
{
    struct world world;
    begin(&world, CAIRN_CONFLICT_FAIL);
    add_linking(&world, &(struct linking){ .was_linked = true });
    undo_judge(&world.plan);
    assert_int_equal(resolve(&world.plan), ERR_NO_HISTORY);
    assert_int_equal(name_read_number(world.plan.lost->key), OLD_NUMBER);
    undo_plan_fini(&world.plan);
}

static void test_stranded_records(void **state)
{
    static const struct undo_record lists[] = {
        { DELETED, .others.has_changed = true, .log.left_size = 1 },
        { UPDATED, .others.has_changed = true, .value.is_left_again = true,
          .internal.may_be_reused = true },
    };
    for (size_t i = 0; i < 2 * ROWS(lists); i++) {
        struct world world;
        bool overwrites = i % 2;
        begin(&world, overwrites ? CAIRN_CONFLICT_OVERWRITE : CAIRN_CONFLICT_SKIP);
        world.options.commit.time = THEN + 1;
        const struct undo_record *list = add(&world, LIST, &lists[i / 2]);
        undo_judge(&world.plan);
        assert_int_equal(resolve(&world.plan), overwrites ? ERR_NO_HISTORY : 0);
        assert_int_equal(cause_of(list), CAIRN_CAUSE_CHANGED);
        assert_true(overwrites || list->plan->write == UNDO_NOTHING);
        undo_plan_fini(&world.plan);
    }
}

static void test_databases(void **state)
{
    for (const struct database *row = databases; row < databases + ROWS(databases); row++) {
        struct world world;
        struct undo_database_facts facts = row->facts;
        begin(&world, CAIRN_CONFLICT_SKIP);
        facts.members[SQLITE_DATABASE] =
            add(&world, "d/db",
                &(struct undo_record){ UPDATED, .others.has_changed = row->is_changed });
        facts.members[SQLITE_WAL] = add(&world, "d/db-wal", &(struct undo_record){ CREATED });
        undo_judge(&world.plan);
        undo_judge_database(facts.members[SQLITE_DATABASE], &facts);
        assert_int_equal(resolve(&world.plan), 0);
        EXPECT(row, cause_of(facts.members[SQLITE_DATABASE]) == row->cause);
        EXPECT(row, cause_of(facts.members[SQLITE_WAL]) == row->cause);
        undo_plan_fini(&world.plan);
    }
}

static void test_markers(void **state)
{
    struct world world;
    begin(&world, CAIRN_CONFLICT_SKIP);
    world.options.by = "ann";
    struct undo_record *gone = add(&world, "d/gone/", &(struct undo_record){ DELETED });
    const struct undo_record *outer = add(&world, "d/new/", &(struct undo_record){ CREATED });
    const struct undo_record *inner = add(&world, "d/new/e/", &(struct undo_record){ CREATED });
    gone->log.is_selected = false;
    add(&world, "d/gone/f", &(struct undo_record){ DELETED });
    undo_judge(&world.plan);
    undo_apply_conflicts(&world.plan);
    undo_restore_markers(&world.plan);
    assert_int_equal(gone->plan->write, UNDO_PUT);
    assert_false(outer->plan->has_keys);
    undo_keep_marker(&world.plan, inner);
    assert_int_equal(inner->plan->write, UNDO_NOTHING);
    assert_true(outer->plan->has_keys);
    undo_plan_fini(&world.plan);
}

static void check_invariants(const struct undo_record *facts, int on_conflict)
{
    struct world world;
    begin(&world, on_conflict);
    const struct undo_record *record = add(&world, "d/f", facts);
    const struct undo_record *partner = add(&world, "d/g", &(struct undo_record){ UPDATED });
    undo_join(record, partner);
    decide(&world);
    bool is_written = record->plan->write != UNDO_NOTHING;
    bool is_others = facts->others.has_changed && !facts->value.is_left_again;
    assert_false(is_written && partner->plan->write == UNDO_NOTHING); /* U3 in undo.c */
    assert_false(is_written && facts->value.is_old);                  /* U4 */
    assert_false(is_written && (facts->value.is_lock || facts->is_hidden));
    assert_false(is_written && is_others && on_conflict != CAIRN_CONFLICT_OVERWRITE);
    assert_false(record->plan->write == UNDO_PUT && !facts->old.exists);
    assert_false(record->plan->write == UNDO_DELETE && !facts->current.exists);
    /* The report names each write, and each one that is left out. */
    assert_true(record->plan->chosen == UNDO_NOTHING || record->plan->action != 0);
    assert_true(record->plan->write == record->plan->chosen || record->plan->is_conflict);
    undo_plan_fini(&world.plan);
}

static void test_all_combinations(void **state)
{
    struct undo_record facts = { UPDATED };
    bool *const varied[] = { &facts.old.exists,          &facts.current.exists,
                             &facts.value.is_old,        &facts.value.is_lock,
                             &facts.value.is_left_again, &facts.others.has_changed,
                             &facts.others.is_busy,      &facts.log.is_purged,
                             &facts.tree.is_obstructed,  &facts.is_hidden };
    for (unsigned bits = 0; bits < 1U << ROWS(varied); bits++) {
        for (size_t i = 0; i < ROWS(varied); i++) {
            *varied[i] = bits >> i & 1;
        }
        facts.value.is_old &= facts.old.exists && facts.current.exists;
        for (int on_conflict = 0; on_conflict <= CAIRN_CONFLICT_OVERWRITE; on_conflict++) {
            check_invariants(&facts, on_conflict);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_single_records),   cmocka_unit_test(test_renames_to_outside),
        cmocka_unit_test(test_hard_links),       cmocka_unit_test(test_link_to_an_unknown_inode),
        cmocka_unit_test(test_databases),        cmocka_unit_test(test_markers),
        cmocka_unit_test(test_all_combinations), cmocka_unit_test(test_stranded_records),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
