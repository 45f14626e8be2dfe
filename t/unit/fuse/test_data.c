/* Open files against the in-memory cluster: what a commit makes of the changes of two writers, and
 * what errors leave behind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "fake_cairn.h"
#include "fuse/file/data.h"
#include "fuse/file/description.h"
#include "fuse/bytes/ranges.h"
#include "fuse/file/background.h"
#include "fuse/file/custody.h"
#include "fuse/inode/meta.h"
#include "fuse/ops/tick.h"
#include "fuse/sys/notifier.h"
#include "fuse/sys/spill.h"

enum { UNANSWERED = -1, DESCRIPTIONS_MAX = 3 };

struct world {
    struct cairn *cairn, *other;
    struct mount mount;
    struct data *data;
    struct description *descriptions[DESCRIPTIONS_MAX];
    size_t description_count;
};

static struct notifier *notifier; /* it sends nothing */

static int set_up(void **state)
{
    struct world *world = calloc(1, sizeof *world);
    assert_int_equal(cairn_open(&(struct cairn_options){ .timeout_ms = 100 }, &world->cairn, NULL),
                     0);
    world->other = fake_cairn_share(world->cairn);
    mount_init(&world->mount, world->cairn, &(struct mapping){ 0 });
    world->mount.timeout_ms = 100;
    world->mount.notifier = notifier;
    *state = world;
    return 0;
}

static int tear_down(void **state)
{
    struct world *world = *state;
    while (!notifier_is_idle(notifier)) {
        notifier_step(notifier);
    }
    for (size_t i = 0; i < world->description_count; i++) {
        description_close(world->descriptions[i]);
    }
    data_close(world->data);
    cairn_close(world->cairn);
    cairn_close(world->other);
    assert_int_equal(world->mount.pool.budget.bytes, 0);
    knode_table_fini(&world->mount);
    inode_table_fini(&world->mount.inodes);
    free(world->mount.pool.damage.files);
    free(world->mount.cache); /* it was never enabled, so it holds nothing */
    free(world);
    return 0;
}

/* --- Doing things */

static void answered(void *arg, int error)
{
    assert_int_equal(*(int *)arg, UNANSWERED);
    *(int *)arg = error;
}

static void settle(struct world *world, const int *answer)
{
    for (int i = 0; i < 1000 && *answer == UNANSWERED; i++) {
        struct pollfd fd = { .fd = cairn_fd(world->cairn), .events = POLLIN };
        poll(&fd, 1, cairn_timeout_ms(world->cairn));
        cairn_step(world->cairn);
    }
    assert_int_not_equal(*answer, UNANSWERED);
}

/* Looks the key up, as the kernel would before an open. */
static struct data *open_key(struct world *world, const char *key)
{
    struct inode_table *table = &world->mount.inodes;
    struct cairn_request request = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    struct cairn_result found;
    if (cairn_call(world->other, &request, &found) != 0) {
        found.meta = (struct cairn_meta){ .id = inode_draw_id() };
    }
    world->data = data_open(&world->mount, inode_get(table, table->root, key, false, &found.meta));
    return world->data;
}

/* Opens world->data through a new knode. */
static struct description *describe(struct world *world, int flags)
{
    assert_true(world->description_count < DESCRIPTIONS_MAX);
    struct knode *knode = knode_new(&world->mount, world->data->inode);
    struct fuse_file_info file = { .flags = flags };
    struct description *description =
        description_open(knode, world->data, &file, &(struct opener){ 0 });
    world->descriptions[world->description_count++] = description;
    return description;
}

static int refresh(struct world *world)
{
    int answer = UNANSWERED;
    data_request(world->data, DATA_REFRESH, answered, &answer);
    settle(world, &answer);
    return answer;
}

static int commit(struct world *world)
{
    int answer = UNANSWERED;
    data_request(world->data, DATA_COMMIT, answered, &answer);
    settle(world, &answer);
    return answer;
}

/* Writes in place, as another mount does. */
static void put(struct cairn *cairn, const char *key, const char *value)
{
    struct cairn_request request = { .verb = CAIRN_PUT,
                                     .key = key,
                                     .key_size = strlen(key),
                                     .value = value,
                                     .value_size = strlen(value),
                                     .attributes = { .mask = CAIRN_ATTR_UID } };
    struct cairn_result result;
    assert_int_equal(cairn_call(cairn, &request, &result), 0);
}

/* Stores the whole value, and says how another mount has changed the file. */
static void change_theirs(struct world *world, const char *key, const char *value,
                          enum meta_change change)
{
    struct cairn_request request = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    struct cairn_result before, result;
    bool exists = cairn_call(world->other, &request, &before) == 0;
    request.verb = CAIRN_PUT;
    request.value = value;
    request.value_size = strlen(value);
    request.id = exists ? cairn_file_id(key, strlen(key), &before.meta) : inode_draw_id();
    request.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_UID };
    meta_describe_change(world->other, &request.attributes, exists ? &before.meta : NULL, change,
                         false);
    assert_int_equal(cairn_call(world->other, &request, &result), 0);
}

static struct cairn_meta read_record(struct world *world, const char *key)
{
    struct cairn_request request = { .verb = CAIRN_GET_META, .key = key, .key_size = strlen(key) };
    struct cairn_result result;
    assert_int_equal(cairn_call(world->other, &request, &result), 0);
    return result.meta;
}

static void delete (struct cairn *cairn, const char *key)
{
    struct cairn_request request = { .verb = CAIRN_DELETE, .key = key, .key_size = strlen(key) };
    struct cairn_result result;
    assert_int_equal(cairn_call(cairn, &request, &result), 0);
}

static void assert_stored(struct world *world, const char *key, const char *value)
{
    struct cairn_request request = { .verb = CAIRN_GET, .key = key, .key_size = strlen(key) };
    struct cairn_result result;
    int status = cairn_call(world->other, &request, &result);
    if (value == NULL) {
        assert_int_equal(status, CAIRN_NOT_FOUND);
        return;
    }
    assert_int_equal(status, 0);
    assert_int_equal(result.value_size, strlen(value));
    assert_memory_equal(result.value, value, strlen(value));
    cairn_result_free(&result);
}

static void assert_bytes(const struct data *data, const char *text)
{
    assert_true(data_is_loaded(data));
    assert_int_equal(data->buffer.size, strlen(text));
    assert_memory_equal(data->buffer.bytes, text, strlen(text));
}

static int write_as(struct world *world, enum data_change kind, uint64_t offset, const char *text)
{
    struct data_write write = {
        .kind = kind, .offset = offset, .bytes = text, .size = strlen(text)
    };
    /* As description_note_change does, if the writer is the one that has truncated. */
    world->data->truncation.is_filled |= kind != DATA_APPENDED;
    return data_write(world->data, &write);
}

static int write_text(struct world *world, uint64_t offset, const char *text)
{
    return write_as(world, DATA_EDITED, offset, text);
}

static int append_text(struct world *world, const char *text)
{
    return write_as(world, DATA_APPENDED, 0, text);
}

/* Writes through a new description, and returns it. */
static struct description *open_and_write(struct world *world, enum data_change kind,
                                          uint64_t offset, const char *text)
{
    struct description *writer = describe(world, O_WRONLY | (kind == DATA_APPENDED ? O_APPEND : 0));
    assert_int_equal(description_write_error(writer), 0);
    assert_int_equal(write_as(world, kind, offset, text), 0);
    description_note_change(writer, kind);
    return writer;
}

/* Does what a call of `write` through the description does. */
static void write_through(struct description *writer, uint64_t offset, const char *text)
{
    struct data_write write = { .kind = writer->is_append ? DATA_APPENDED : DATA_EDITED,
                                .offset = offset,
                                .bytes = text,
                                .size = strlen(text) };
    description_begin_change(writer);
    assert_int_equal(data_write(writer->data, &write), 0);
    description_note_change(writer, write.kind);
    if (!writer->is_append) {
        description_note_range(writer, offset, offset + write.size);
    }
}

/* Closes everything, and opens the key with this value. */
static void begin_case(struct world *world, const char *value)
{
    while (world->description_count > 0) {
        description_close(world->descriptions[--world->description_count]);
    }
    data_close(world->data);
    change_theirs(world, "k", value, META_REWRITTEN);
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
}

/* --- One writer */

static void test_a_value_is_read_once_and_checked_later(void **state)
{
    struct world *world = *state;
    struct fake_cairn_counts counts;
    put(world->other, "k", "one");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "one");
    assert_int_equal(refresh(world), 0);
    fake_cairn_counts(world->cairn, &counts);
    assert_int_equal(counts.gets, 1);
    assert_int_equal(counts.get_metas, 1);
    put(world->other, "k", "two!");
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "two!");
}

static void test_a_missing_key_is_stale(void **state)
{
    struct world *world = *state;
    open_key(world, "k");
    assert_int_equal(refresh(world), ESTALE);
}

static void test_a_replaced_file_is_one_put(void **state)
{
    struct world *world = *state;
    struct fake_cairn_counts counts;
    put(world->other, "k", "old");
    open_key(world, "k");
    data_replace(world->data);
    assert_int_equal(write_text(world, 0, "new "), 0);
    assert_int_equal(write_text(world, 4, "value"), 0);
    assert_stored(world, "k", "old");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "new value");
    assert_int_equal(commit(world), 0);
    fake_cairn_counts(world->cairn, &counts);
    assert_int_equal(counts.puts, 1);
    assert_int_equal(counts.gets, 0);
}

static void test_holes_are_zero(void **state)
{
    struct world *world = *state;
    open_key(world, "k");
    data_replace(world->data);
    assert_int_equal(write_text(world, 4, "x"), 0);
    assert_memory_equal(world->data->buffer.bytes, "\0\0\0\0x", 5);
    assert_int_equal(data_resize(world->data, 2, DATA_EDITED), 0);
    assert_int_equal(data_resize(world->data, 5, DATA_EDITED), 0);
    assert_memory_equal(world->data->buffer.bytes, "\0\0\0\0\0", 5);
}

static void test_a_file_has_a_greatest_size(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, CAIRN_VALUE_BYTES_MAX - 1, "x"), 0);
    assert_int_equal(write_text(world, data_bytes_max(&world->mount), "y"), EFBIG);
    assert_int_equal(write_text(world, SIZE_MAX - 1, "xyz"), EFBIG);
    assert_int_equal(data_resize(world->data, data_bytes_max(&world->mount) + 1, DATA_EDITED),
                     EFBIG);
    assert_int_equal(world->data->buffer.size, CAIRN_VALUE_BYTES_MAX);
    assert_int_equal(commit(world), 0);
}

static void test_a_replacement_that_does_not_fit_replaces_nothing(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "old");
    open_key(world, "k");
    data_replace(world->data);
    assert_int_equal(write_text(world, 0, "new"), 0);
    assert_int_equal(write_text(world, data_bytes_max(&world->mount), "x"), EFBIG);
    assert_int_equal(commit(world), EFBIG);
    data_abandon(world->data, "write-failed");
    assert_stored(world, "k", "old");
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "old");
}

/* A change that got EAGAIN is repeated later, when another open may have dropped the bytes. */
static void test_a_change_of_abandoned_data_is_refused(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "old");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    const struct description *writer = open_and_write(world, DATA_EDITED, 0, "new");
    put(world->other, "k", "other");
    assert_int_equal(commit(world), ESTALE);
    assert_int_equal(description_write_error(writer), ESTALE);
    assert_false(data_is_ready(world->data)); /* other writers must load it first */
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "other");
}

static void test_files_beyond_the_budget_are_spilled(void **state)
{
    struct world *world = *state;
    spill_open();
    world->mount.pool.budget.bytes_max = 8192;
    put(world->other, "k", "old");
    open_key(world, "k");
    data_replace(world->data);
    assert_int_equal(write_text(world, 0, "first"), 0);
    assert_int_equal(write_text(world, 100000, "second"), 0);
    assert_int_equal(write_text(world, 1000000, "third"), 0);
    assert_int_equal(world->mount.pool.budget.bytes, 0);
    assert_int_equal(commit(world), 0);
    data_close(world->data);
    const struct data *data = open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(world->mount.pool.budget.bytes, 0);
    assert_memory_equal(data->buffer.bytes, "first\0", 6);
    assert_memory_equal(data->buffer.bytes + 100000, "second\0", 7);
    assert_memory_equal(data->buffer.bytes + 1000000, "third", 5);
}

/* --- Two writers */

static void test_appends_of_two_writers_both_stay(void **state)
{
    struct world *world = *state;
    put(world->other, "log", "1\n");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(append_text(world, "mine\n"), 0);
    put(world->other, "log", "1\ntheirs, longer\n");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "1\ntheirs, longer\nmine\n");
    assert_int_equal(append_text(world, "again\n"), 0);
    put(world->other, "log", "");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "again\n");
}

static void test_a_conflict_drops_edits_but_not_appends(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    const struct description *editor = open_and_write(world, DATA_EDITED, 0, "X");
    const struct description *appender = open_and_write(world, DATA_APPENDED, 0, "+");
    put(world->other, "k", "theirs");
    int error = commit(world);
    assert_int_equal(description_store_error(editor, error), ESTALE);
    assert_int_equal(description_store_error(appender, error), 0);
    assert_stored(world, "k", "theirs+");
}

/* --- Late truncations */

static struct description *truncate_file(struct world *world)
{
    struct description *writer = describe(world, O_WRONLY);
    description_truncate(writer, false);
    return writer;
}

static void test_local_readers_see_a_truncation(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    const struct description *reader = describe(world, O_RDONLY);
    truncate_file(world);
    assert_int_equal(data_size(reader->data), 0);
    assert_stored(world, "k", "old");
}

static void test_a_truncation_removes_only_what_came_before_it(void **state)
{
    static const struct {
        const char *written, *appended; /* by the truncating description, and by another */
        const char *theirs, *stored;
        enum meta_change change;
        int error;
    } cases[] = {
        { "", "", "old+", "+", META_APPENDED, 0 },
        { "new", "", "old+", "new+", META_APPENDED, 0 },
        { "", "line", "old+", "+line", META_APPENDED, 0 },
        { "", "", "Old", "Old", META_EDITED, ESTALE },
        { "new", "", "Old", "Old", META_EDITED, ESTALE },
        { "new", "line", "Old", "Oldline", META_EDITED, ESTALE },
        { "", "", "old+", "old+", META_REWRITTEN, 0 },
        { "", "line", "two", "twoline", META_REWRITTEN, 0 },
        { "new", "", "old+", "new", META_REWRITTEN, 0 },
        { "", "", "old", "", META_SAME, 0 },
    };
    struct world *world = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin_case(world, "old");
        struct description *writer = truncate_file(world);
        struct description *appender = describe(world, O_WRONLY | O_APPEND);
        if (cases[i].written[0] != 0) {
            write_through(writer, 0, cases[i].written);
        }
        if (cases[i].appended[0] != 0) {
            write_through(appender, 0, cases[i].appended);
        }
        change_theirs(world, "k", cases[i].theirs, cases[i].change);
        int error = commit(world);
        assert_int_equal(description_store_error(writer, error), cases[i].error);
        assert_int_equal(description_store_error(appender, error), 0);
        assert_stored(world, "k", cases[i].stored);
    }
}

static void test_an_overtaken_truncation_is_repeated_at_the_first_write(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    struct description *writer = truncate_file(world);
    change_theirs(world, "k", "their version", META_REWRITTEN);
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "their version");
    write_through(writer, 0, "mine");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "mine");
}

static void test_a_local_edit_of_an_emptied_file_erases_no_rewrite(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    truncate_file(world);
    struct description *editor = describe(world, O_WRONLY);
    write_through(editor, 0, "edit");
    change_theirs(world, "k", "their version", META_REWRITTEN);
    assert_int_equal(description_store_error(editor, commit(world)), ESTALE);
    assert_stored(world, "k", "their version");
}

struct busy_log {
    struct world *world;
    char text[32];
};

static void append_before_put(void *ctx, const struct cairn_request *request)
{
    struct busy_log *log = ctx;
    size_t size = strlen(log->text);
    if (request->verb == CAIRN_PUT && size < 15) {
        log->text[size] = '+';
        change_theirs(log->world, "k", log->text, META_APPENDED);
    }
}

static void test_a_truncation_that_keeps_losing_erases_no_line(void **state)
{
    struct world *world = *state;
    struct busy_log log = { world, "old" };
    begin_case(world, log.text);
    truncate_file(world);
    fake_cairn_hook(world->cairn, append_before_put, &log);
    assert_int_equal(commit(world), 0);
    fake_cairn_hook(world->cairn, NULL, NULL);
    assert_stored(world, "k", "++++++++++++");
}

/* --- Writes that cover the file */

static void test_writes_that_cover_the_stored_file_are_a_rewrite(void **state)
{
    static const struct {
        const char *first, *second; /* written one after the other */
        bool has_two_writers;
        const char *theirs, *stored;
    } cases[] = {
        { "mi", "ne", false, "they", "mine" },
        { "mi", "ne", false, "t", "mine" },
        { "mi", "ne", false, "theirs", "theirs" },
        { "m", "i", false, "t", "t" }, /* a byte of the base is left */
        { "mi", "ne", true, "they", "they" },
    };
    struct world *world = *state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        begin_case(world, "old");
        struct description *writer = describe(world, O_WRONLY);
        write_through(cases[i].has_two_writers ? describe(world, O_WRONLY) : writer,
                      strlen(cases[i].first), cases[i].second);
        write_through(writer, 0, cases[i].first);
        change_theirs(world, "k", cases[i].theirs, META_REWRITTEN);
        assert_int_equal(commit(world), strcmp(cases[i].stored, "mine") == 0 ? 0 : ESTALE);
        assert_stored(world, "k", cases[i].stored);
    }
}

static void test_covering_writes_erase_no_append(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    write_through(describe(world, O_WRONLY), 0, "a longer text");
    change_theirs(world, "k", "old+", META_APPENDED);
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "k", "old+");
}

static void test_stored_writes_cover_nothing(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    struct cairn_meta before = read_record(world, "k");
    struct description *writer = describe(world, O_WRONLY);
    write_through(writer, 0, "new");
    assert_int_equal(commit(world), 0);
    struct cairn_meta after = read_record(world, "k");
    assert_int_equal(meta_change_since(&before, &after), META_EDITED); /* it keeps the size */
    write_through(writer, 0, "newer");
    assert_int_equal(commit(world), 0);
    after = read_record(world, "k");
    assert_int_equal(meta_change_since(&before, &after), META_REWRITTEN);
    write_through(writer, 0, "N");
    change_theirs(world, "k", "neWer", META_EDITED);
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "k", "neWer");
}

/* --- The mark of an unfinished file */

static void test_a_store_before_the_close_is_marked(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    struct description *writer = truncate_file(world);
    write_through(writer, 0, "half");
    assert_int_equal(commit(world), 0);
    struct cairn_meta early = read_record(world, "k");
    assert_true(meta_is_unfinished(&early));
    assert_true(custody_note_close(writer, 0));
    assert_int_equal(commit(world), 0);
    struct cairn_meta closed = read_record(world, "k");
    assert_false(meta_is_unfinished(&closed));
    assert_int_equal(meta_change_since(&early, &closed), META_SAME);
    assert_int_equal(meta_mtime_us(&closed), meta_mtime_us(&early));
}

static void test_a_synced_rewrite_needs_no_second_store(void **state)
{
    struct world *world = *state;
    begin_case(world, "old");
    struct description *writer = truncate_file(world);
    write_through(writer, 0, "whole");
    custody_finish(writer);
    assert_int_equal(commit(world), 0);
    struct cairn_meta synced = read_record(world, "k");
    assert_false(meta_is_unfinished(&synced));
    assert_true(custody_note_close(writer, 0));
    assert_false(data_needs_commit(world->data));
}

/* --- Files that two clients create */

static struct data *create(struct world *world, const char *key, bool truncates)
{
    open_key(world, key);
    world->data->meta.attributes =
        (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 };
    data_create(world->data, &(struct creator){ .flags = truncates ? O_TRUNC : 0, .mode = 0644 });
    return world->data;
}

static void test_a_created_file_is_stored_empty(void **state)
{
    struct world *world = *state;
    create(world, "k", false);
    assert_true(data_is_dirty(world->data));
    assert_int_equal(commit(world), 0);
    assert_false(data_is_dirty(world->data));
    assert_stored(world, "k", "");
    assert_int_equal(world->data->meta.attributes.mode, 0600);
}

static void test_an_untouched_created_file_erases_nothing(void **state)
{
    struct world *world = *state;
    for (int truncates = 0; truncates < 2; truncates++) {
        const char *key = truncates ? "truncated" : "touched";
        create(world, key, truncates);
        put(world->other, key, "theirs");
        assert_int_equal(commit(world), 0);
        assert_stored(world, key, "theirs");
        assert_int_equal(refresh(world), 0);
        assert_bytes(world->data, "theirs");
        assert_false(data_is_unstored(world->data));
        data_close(world->data);
        world->data = NULL;
    }
}

/* touch(1) sets a time as well: that is all that is left of it. */
static void test_a_time_is_set_on_what_another_created(void **state)
{
    struct world *world = *state;
    create(world, "k", false);
    data_set_attributes(world->data,
                        &(struct cairn_attributes){ .mask = CAIRN_ATTR_MTIME, .mtime_us = 7 });
    put(world->other, "k", "theirs");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "theirs");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(world->data->meta.attributes.mtime_us, 7);
    assert_false(world->data->meta.attributes.mask & CAIRN_ATTR_MODE);
}

/* Who comes second finds a file, and leaves its mode. */
static void test_a_file_keeps_the_mode_it_was_created_with(void **state)
{
    struct world *world = *state;
    struct cairn_request theirs = { .verb = CAIRN_PUT,
                                    .key = "k",
                                    .key_size = 1,
                                    .attributes = { .mask = CAIRN_ATTR_MODE, .mode = 0640 } };
    struct cairn_result result;
    create(world, "k", true);
    assert_int_equal(write_text(world, 0, "mine"), 0);
    assert_int_equal(cairn_call(world->other, &theirs, &result), 0);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "mine");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(world->data->meta.attributes.mode, 0640);
}

static void test_truncating_makes_no_file(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    truncate_file(world);
    delete (world->other, "k");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", NULL);
}

static void test_appending_to_what_another_created_loses_nothing(void **state)
{
    struct world *world = *state;
    create(world, "log", false);
    assert_int_equal(append_text(world, "mine\n"), 0);
    put(world->other, "log", "theirs\n");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "theirs\nmine\n");
}

static void test_a_new_file_keeps_another_hosts_lines(void **state)
{
    struct world *world = *state;
    create(world, "log", true);
    assert_int_equal(write_text(world, 0, "header\n"), 0);
    change_theirs(world, "log", "line\n", META_APPENDED);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "header\nline\n");
}

static void test_writing_to_what_another_created(void **state)
{
    struct world *world = *state;
    create(world, "replaced", true);
    assert_int_equal(write_text(world, 0, "mine"), 0);
    put(world->other, "replaced", "theirs");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "replaced", "mine");
    data_close(world->data);
    create(world, "changed", false);
    const struct description *writer = open_and_write(world, DATA_EDITED, 0, "mine");
    put(world->other, "changed", "theirs");
    assert_int_equal(commit(world), ESTALE);
    assert_int_equal(description_write_error(writer), ESTALE);
    assert_stored(world, "changed", "theirs");
}

static void delete_theirs(void *ctx, const struct cairn_request *request)
{
    struct world *world = ctx;
    if (request->verb == CAIRN_GET) {
        fake_cairn_hook(world->cairn, NULL, NULL);
        delete (world->other, "log");
    }
}

static void test_a_created_file_whose_rival_vanishes(void **state)
{
    struct world *world = *state;
    create(world, "log", false);
    assert_int_equal(append_text(world, "mine\n"), 0);
    put(world->other, "log", "theirs\n");
    fake_cairn_hook(world->cairn, delete_theirs, world);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "mine\n");
}

/* --- Readers */

static struct description *hold(struct world *world, const char *key, const char *value)
{
    put(world->other, key, value);
    open_key(world, key);
    assert_int_equal(refresh(world), 0);
    return describe(world, O_RDONLY);
}

static void test_readers_keep_what_was_replaced(void **state)
{
    struct world *world = *state;
    const struct description *reader = hold(world, "k", "one");
    uint64_t number = world->data->inode->shown_number;
    put(world->other, "k", "two!");
    assert_int_equal(refresh(world), 0);
    assert_bytes(reader->data, "one");
    assert_bytes(world->data, "two!");
    assert_int_equal(reader->data->shown_number, number);
    assert_int_not_equal(world->data->inode->shown_number, number);
}

static void test_readers_see_what_is_appended(void **state)
{
    struct world *world = *state;
    const struct description *reader = hold(world, "log", "1\n");
    put(world->other, "log", "1\n2\n");
    assert_int_equal(refresh(world), 0);
    assert_bytes(reader->data, "1\n2\n");
    assert_false(world->data->inode->is_detached);
}

static void test_readers_see_edits(void **state)
{
    struct world *world = *state;
    const struct description *reader = hold(world, "k", "one");
    change_theirs(world, "k", "One", META_EDITED);
    assert_int_equal(refresh(world), 0);
    assert_bytes(reader->data, "One");
}

static void test_readers_keep_what_was_deleted(void **state)
{
    struct world *world = *state;
    hold(world, "k", "one");
    delete (world->other, "k");
    assert_int_equal(refresh(world), ESTALE);
    assert_bytes(world->data, "one");
}

/* A writer shares the file with other clients, and its host's readers share it with the writer. */
static void test_writers_see_other_versions(void **state)
{
    struct world *world = *state;
    const struct description *reader = hold(world, "k", "one"), *writer = describe(world, O_RDWR);
    put(world->other, "k", "two!");
    assert_int_equal(refresh(world), 0);
    assert_bytes(writer->data, "two!");
    assert_bytes(reader->data, "two!");
}

/* --- Logs that are rotated */

static void transacted(void *arg, struct cairn_outcome *outcome)
{
    answered(arg, -outcome->status);
}

/* Without a note, this is a copy that keeps the time, followed by a deletion. */
static void rename_theirs(struct world *world, const char *from, const char *to, bool leaves_note)
{
    struct cairn_request get = { .verb = CAIRN_GET, .key = from, .key_size = strlen(from) };
    struct cairn_result read;
    int answer = UNANSWERED;
    assert_int_equal(cairn_call(world->other, &get, &read), 0);
    struct cairn_move move = {
        cairn_file_id(from, strlen(from), &read.meta), from, to, strlen(from), strlen(to), NULL, 0
    };
    struct cairn_request writes[] = {
        { .verb = CAIRN_PUT,
          .key = to,
          .key_size = strlen(to),
          .value = read.value,
          .value_size = read.value_size,
          .id = leaves_note ? move.id : inode_draw_id(),
          .attributes = { .mask = CAIRN_ATTR_MTIME, .mtime_us = read.meta.time_us } },
        { .verb = CAIRN_DELETE, .key = from, .key_size = strlen(from) },
    };
    struct cairn_transaction transaction = {
        .writes = writes, .write_count = 2, .moves = &move, .move_count = leaves_note
    };
    assert_int_equal(cairn_submit_transaction(world->other, &transaction, transacted, &answer), 0);
    while (answer == UNANSWERED) {
        cairn_step(world->other);
    }
    assert_int_equal(answer, 0);
    cairn_result_free(&read);
}

static void test_lines_follow_a_renamed_log(void **state)
{
    struct world *world = *state;
    put(world->other, "log", "1\n");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    rename_theirs(world, "log", "log.1", true);
    put(world->other, "log", "new\n");
    assert_int_equal(append_text(world, "2\n"), 0);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log.1", "1\n2\n");
    assert_stored(world, "log", "new\n");
}

static void test_a_copy_gets_no_lines(void **state)
{
    struct world *world = *state;
    put(world->other, "log", "1\n");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    rename_theirs(world, "log", "log.copy", false);
    const struct description *writer = open_and_write(world, DATA_APPENDED, 0, "2\n");
    assert_int_equal(commit(world), ESTALE);
    assert_int_equal(description_write_error(writer), ESTALE);
    assert_stored(world, "log.copy", "1\n");
}

static void test_a_failed_attempt_to_follow_loses_no_lines(void **state)
{
    struct world *world = *state;
    put(world->other, "log", "1\n");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    rename_theirs(world, "log", "log.1", true);
    assert_int_equal(append_text(world, "2\n"), 0);
    fake_cairn_fail(world->cairn, 2, 1, CAIRN_UNAVAILABLE, false); /* put, get, lookup */
    assert_int_equal(commit(world), EIO);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log.1", "1\n2\n");
}

static void test_readers_follow_a_renamed_log(void **state)
{
    struct world *world = *state;
    hold(world, "log", "1\n");
    put(world->other, "log", "1\n2\n");
    rename_theirs(world, "log", "log.1", true);
    put(world->other, "log", "new\n");
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "1\n2\n");
    assert_string_equal(world->data->inode->path, "log.1");
    put(world->other, "log.1", "1\n2\n3\n");
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "1\n2\n3\n");
}

static void test_idle_files_are_located_every_minute(void **state)
{
    struct world *world = *state;
    hold(world, "log", "1\n");
    rename_theirs(world, "log", "log.1", true);
    background_tick(&world->mount, clock_now_us() + 30000000);
    assert_int_equal(fake_cairn_pending(world->cairn), 0);
    background_tick(&world->mount, clock_now_us() + 60000000);
    while (fake_cairn_pending(world->cairn) > 0) {
        cairn_step(world->cairn);
    }
    assert_string_equal(world->data->inode->path, "log.1");
}

/* --- Races */

static void append_theirs(void *ctx, const struct cairn_request *request)
{
    struct world *world = ctx;
    static const char value[] = "1\ntheirs\n";
    if (request->verb == CAIRN_PUT) {
        fake_cairn_hook(world->cairn, NULL, NULL);
        put(world->other, "log", value);
    }
}

static void test_an_append_that_loses_the_race_is_repeated(void **state)
{
    struct world *world = *state;
    put(world->other, "log", "1\n");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(append_text(world, "mine\n"), 0);
    fake_cairn_hook(world->cairn, append_theirs, world);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "1\ntheirs\nmine\n");
}

static void test_a_changed_file_that_another_changed_is_stale(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abcdef");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    const struct description *writer = open_and_write(world, DATA_EDITED, 2, "XX");
    put(world->other, "k", "theirs");
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "k", "theirs");
    assert_int_equal(description_store_error(writer, commit(world)), ESTALE);
    data_replace(world->data); /* starting anew is allowed */
    assert_int_equal(write_text(world, 0, "mine"), 0);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "mine");
}

static void set_mode(struct cairn *cairn, const char *key)
{
    struct cairn_request request = { .verb = CAIRN_SETATTR, .key = key, .key_size = strlen(key) };
    request.attributes = (struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 };
    struct cairn_result result;
    assert_int_equal(cairn_call(cairn, &request, &result), 0);
    cairn_result_free(&result);
}

static void test_a_changed_file_whose_mode_another_set(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abcdef");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 2, "XX"), 0);
    set_mode(world->other, "k");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "abXXef");
    set_mode(world->other, "k");
    assert_int_equal(data_resize(world->data, 3, DATA_EDITED), 0);
    assert_int_equal(write_text(world, 5, "YY"), 0);
    assert_int_equal(commit(world), 0);
    assert_int_equal(world->data->meta.attributes.mode, 0600);
    assert_int_equal(write_text(world, 0, "Z"), 0);
    put(world->other, "k", "others!");
    assert_int_equal(commit(world), ESTALE);
}

/* A first write during a commit comes when the base of the next one isn't known yet. */
static void write_first_byte(void *ctx, const struct cairn_request *request)
{
    struct world *world = ctx;
    if (request->verb == CAIRN_PUT) {
        fake_cairn_hook(world->cairn, NULL, NULL);
        set_mode(world->other, "k");
        assert_int_equal(write_text(world, 0, "1"), 0);
    }
}

static void test_a_change_during_a_commit_keeps_its_base(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 3, "def"), 0);
    fake_cairn_hook(world->cairn, write_first_byte, world);
    assert_int_equal(commit(world), 0); /* its first put fails */
    assert_stored(world, "k", "1bcdef");
    assert_int_equal(write_text(world, 5, "F"), 0);
    set_mode(world->other, "k");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "1bcdeF");
}

static void test_a_changed_file_is_followed_to_its_new_name(void **state)
{
    struct world *world = *state;
    put(world->other, "out", "1\n");
    open_key(world, "out");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 2, "2\n"), 0); /* not by O_APPEND */
    rename_theirs(world, "out", "out.1", true);
    put(world->other, "out", "new\n");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "out.1", "1\n2\n");
    assert_stored(world, "out", "new\n");
}

static void test_a_change_in_the_middle_gets_into_no_copy(void **state)
{
    struct world *world = *state;
    put(world->other, "conf", "abc");
    open_key(world, "conf");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 1, "X"), 0);
    rename_theirs(world, "conf", "conf.bak", false);
    put(world->other, "conf", "new");
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "conf.bak", "abc");
    assert_stored(world, "conf", "new");
}

static void test_a_deleted_file_does_not_come_back(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(append_text(world, "d"), 0);
    delete (world->other, "k");
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "k", NULL);
}

static void test_writes_during_a_commit_stay_dirty(void **state)
{
    struct world *world = *state;
    int answer = UNANSWERED;
    put(world->other, "k", "old");
    open_key(world, "k");
    data_replace(world->data);
    assert_int_equal(write_text(world, 0, "one"), 0);
    data_request(world->data, DATA_COMMIT, answered, &answer);
    assert_int_equal(write_text(world, 3, " two"), 0);
    settle(world, &answer);
    assert_int_equal(answer, 0);
    assert_stored(world, "k", "one");
    assert_true(data_is_dirty(world->data));
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "one two");
}

/* --- Errors */

static void test_a_failed_commit_can_be_repeated(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 0, "X"), 0);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNAVAILABLE, false);
    assert_int_equal(commit(world), EIO);
    assert_true(data_is_dirty(world->data));
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "Xbc");
}

/* The nodes have forgotten the outcome. Equal bytes may be another host's, so they prove nothing. */
static void test_changes_in_doubt_are_stored_only_over_the_same_version(void **state)
{
    static const struct {
        enum data_change kind;
        const char *stored;
    } cases[] = { { DATA_APPENDED, "abcX" },
                  { DATA_PATCHED, "Xbc" },
                  { DATA_EDITED, "Xbc" },
                  { DATA_REPLACED, "Xbc" } };
    struct world *world = *state;
    for (size_t i = 0; i < 2 * sizeof cases / sizeof *cases; i++) {
        bool is_applied = i % 2;
        put(world->other, "k", "abc");
        data_close(world->data);
        open_key(world, "k");
        assert_int_equal(refresh(world), 0);
        assert_int_equal(write_as(world, cases[i / 2].kind, 0, "X"), 0);
        fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, is_applied);
        assert_int_equal(commit(world), EIO);
        assert_int_equal(commit(world), is_applied ? ESTALE : 0);
        assert_false(data_is_dirty(world->data));
        assert_stored(world, "k", cases[i / 2].stored);
    }
}

static void create_log_with_unknown_outcome(struct world *world, const char *text, bool is_applied)
{
    create(world, "log", false);
    assert_int_equal(append_text(world, text), 0);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, is_applied);
    assert_int_equal(commit(world), EIO);
}

static void test_a_new_file_in_doubt_enters_no_other(void **state)
{
    struct world *world = *state;
    create_log_with_unknown_outcome(world, "mine\n", true);
    rename_theirs(world, "log", "log.1", true);
    put(world->other, "log", "new\n");
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "log.1", "mine\n");
    assert_stored(world, "log", "new\n");
}

static void test_an_unknown_create_of_a_blank_file_erases_nothing(void **state)
{
    struct world *world = *state;
    create(world, "log", true);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
    assert_int_equal(commit(world), EIO);
    put(world->other, "log", "theirs\n");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "log", "theirs\n");
}

/* A free name does not tell whether the file was never stored, or was stored and has gone. */
static void assert_does_not_reappear(struct world *world)
{
    struct cairn_request get = { .verb = CAIRN_GET_META, .key = "log", .key_size = 3 };
    struct cairn_result result;
    rename_theirs(world, "log", "log.1", true);
    assert_int_equal(commit(world), ESTALE);
    assert_int_equal(cairn_call(world->other, &get, &result), CAIRN_NOT_FOUND);
    cairn_result_free(&result);
}

static void test_a_new_file_in_doubt_does_not_reappear(void **state)
{
    create_log_with_unknown_outcome(*state, "mine\n", true);
    assert_does_not_reappear(*state);
    assert_stored(*state, "log.1", "mine\n");
}

static void test_a_blank_file_in_doubt_does_not_reappear(void **state)
{
    struct world *world = *state;
    create(world, "log", true);
    describe(world, O_WRONLY); /* so the put has no deadline */
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
    assert_int_equal(commit(world), EIO);
    assert_does_not_reappear(world);
}

static void test_an_unknown_outcome_overtaken_is_stale(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_text(world, 0, "X"), 0);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNKNOWN_OUTCOME, true);
    assert_int_equal(commit(world), EIO);
    put(world->other, "k", "theirs");
    assert_int_equal(commit(world), ESTALE);
}

static void test_a_silent_cluster_ends_in_an_error(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    fake_cairn_delay_ms(world->cairn, 10000);
    assert_int_equal(refresh(world), EIO);
    fake_cairn_delay_ms(world->cairn, 0);
    assert_int_equal(refresh(world), 0);
}

/* --- Attributes, creation, deletion */

static void test_attributes_go_with_the_bytes(void **state)
{
    struct world *world = *state;
    struct fake_cairn_counts counts;
    create(world, "k", true);
    assert_int_equal(write_text(world, 0, "x"), 0);
    data_set_attributes(world->data,
                        &(struct cairn_attributes){ .mask = CAIRN_ATTR_MTIME, .mtime_us = 7 });
    assert_int_equal(commit(world), 0);
    fake_cairn_counts(world->cairn, &counts);
    assert_int_equal(counts.puts + counts.setattrs, 1);
    assert_int_equal(world->data->meta.attributes.mode, 0600);
    assert_int_equal(world->data->meta.attributes.mtime_us, 7);
    assert_false(data_is_unstored(world->data));
}

static void test_attributes_alone_keep_the_version_known(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    data_set_attributes(world->data,
                        &(struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 });
    assert_int_equal(commit(world), 0);
    assert_int_equal(write_text(world, 0, "X"), 0);
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "Xbc");
}

/* Setting attributes must not make another client's value look read. */
static void test_attributes_after_anothers_change(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    put(world->other, "k", "theirs");
    data_set_attributes(world->data,
                        &(struct cairn_attributes){ .mask = CAIRN_ATTR_MODE, .mode = 0600 });
    assert_int_equal(commit(world), 0);
    assert_false(data_is_ready(world->data));
    assert_int_equal(refresh(world), 0);
    assert_bytes(world->data, "theirs");
}

/* A set time is of the bytes that were there: the next change takes it back. */
static void test_a_change_takes_back_a_set_time(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    data_set_attributes(world->data,
                        &(struct cairn_attributes){ .mask = CAIRN_ATTR_MTIME, .mtime_us = 7 });
    assert_int_equal(commit(world), 0);
    assert_int_equal(world->data->meta.attributes.mtime_us, 7);
    assert_int_equal(write_text(world, 0, "X"), 0);
    assert_int_equal(commit(world), 0);
    assert_int_equal(refresh(world), 0);
    assert_false(world->data->meta.attributes.mask & CAIRN_ATTR_MTIME);
}

static void test_a_local_file_is_never_stored(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "abc");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    data_handle(world->data, ON_MADE_LOCAL);
    delete (world->other, "k");
    assert_int_equal(write_text(world, 0, "X"), 0);
    assert_int_equal(commit(world), 0);
    assert_bytes(world->data, "Xbc");
    assert_stored(world, "k", NULL);
    assert_int_equal(refresh(world), 0);
}

/* --- Locked ranges */

static void test_patches_are_applied_to_a_newer_version(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "........");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_as(world, DATA_PATCHED, 5, "b"), 0);
    assert_int_equal(write_as(world, DATA_PATCHED, 1, "a"), 0);
    put(world->other, "k", "X..Y.....Z");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "Xa.Y.b...Z");
    /* What was stored is not applied again, and a write without a lock is not applied at all. */
    assert_int_equal(write_as(world, DATA_PATCHED, 2, "c"), 0);
    put(world->other, "k", "012345");
    assert_int_equal(commit(world), 0);
    assert_stored(world, "k", "01c345");
    assert_int_equal(write_as(world, DATA_PATCHED, 0, "d"), 0);
    assert_int_equal(write_text(world, 1, "e"), 0);
    put(world->other, "k", "theirs");
    assert_int_equal(commit(world), ESTALE);
}

static void test_patches_are_not_merged_after_their_lock_has_ended(void **state)
{
    struct world *world = *state;
    put(world->other, "k", "0");
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
    assert_int_equal(write_as(world, DATA_PATCHED, 0, "1"), 0);
    data_forbid_merge(world->data);
    put(world->other, "k", "2");
    assert_int_equal(write_as(world, DATA_PATCHED, 0, "3"), 0);
    assert_int_equal(commit(world), ESTALE);
    assert_stored(world, "k", "2");
}

static void test_a_refresh_merges_unstored_appends_only_if_necessary(void **state)
{
    struct world *world = *state;
    int answer = UNANSWERED;
    put(world->other, "log", "1");
    open_key(world, "log");
    assert_int_equal(refresh(world), 0);
    put(world->other, "log", "12");
    data_request(world->data, DATA_REFRESH, answered, &answer);
    assert_int_equal(append_text(world, "3"), 0);
    settle(world, &answer);
    assert_bytes(world->data, "123");
    assert_int_equal(append_text(world, "4"), 0);
    assert_int_equal(refresh(world), 0);
    assert_stored(world, "log", "123");
}

static void test_ranges_are_merged(void **state)
{
    static const struct range added[] = { { 20, 30 }, { 0, 5 }, { 40, 50 },
                                          { 60, 70 }, { 5, 6 }, { 25, 41 } };
    static const struct range merged[] = { { 0, 6 }, { 20, 50 }, { 60, 70 } };
    struct ranges ranges = { 0 };
    for (size_t i = 0; i < sizeof added / sizeof *added; i++) {
        ranges_add(&ranges, added[i].start, added[i].end);
    }
    assert_int_equal(ranges.count, 3);
    assert_memory_equal(ranges.items, merged, sizeof merged);
    ranges_clear(&ranges);
}

static void test_ranges_are_limited(void **state)
{
    static const struct {
        struct range limit;
        size_t count;
        struct range left[2];
    } cases[] = {
        { { 0, UINT64_MAX }, 2, { { 10, 20 }, { 30, 40 } } },
        { { 19, 31 }, 2, { { 19, 20 }, { 30, 31 } } },
        { { 0, 30 }, 1, { { 10, 20 } } },
        { { 32, 35 }, 1, { { 32, 35 } } },
        { .limit = { 20, 30 } },
        { .limit = { 15, 15 } },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct ranges ranges = { 0 };
        ranges_add(&ranges, 10, 20);
        ranges_add(&ranges, 30, 40);
        ranges_limit(&ranges, cases[i].limit.start, cases[i].limit.end);
        assert_int_equal(ranges.count, cases[i].count);
        assert_memory_equal(ranges.items, cases[i].left, ranges.count * sizeof *ranges.items);
        ranges_clear(&ranges);
    }
}

/* --- Files that another file replaces */

static void test_no_change_continues_under_the_name(void **state)
{
    static const enum data_change kinds[] = { DATA_EDITED, DATA_PATCHED, DATA_APPENDED,
                                              DATA_REPLACED };
    struct world *world = *state;
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++) {
        put(world->other, "k", "same");
        data_close(world->data);
        open_key(world, "k");
        assert_int_equal(refresh(world), 0);
        put(world->other, "t", "same");
        rename_theirs(world, "t", "k", true);
        assert_int_equal(write_as(world, kinds[i], 0, "X"), 0);
        assert_int_equal(commit(world), ESTALE);
        assert_stored(world, "k", "same");
    }
}

/* --- What a commit sends */

enum { LONG_BYTES = 10000, SMALL_PUT_BYTES = 100 };

static void note_put_size(void *size, const struct cairn_request *request)
{
    *(size_t *)size = request->verb == CAIRN_PUT ? request->value_size : *(size_t *)size;
}

/* Commits, and checks that the cluster has the bytes of the buffer. Returns the size of the put. */
static size_t commit_and_compare(struct world *world)
{
    size_t size = 0;
    struct cairn_result result;
    fake_cairn_hook(world->cairn, note_put_size, &size);
    assert_int_equal(commit(world), 0);
    fake_cairn_hook(world->cairn, NULL, NULL);
    struct cairn_request get = { .verb = CAIRN_GET, .key = "k", .key_size = 1 };
    assert_int_equal(cairn_call(world->other, &get, &result), 0);
    assert_int_equal(result.value_size, data_size(world->data));
    assert_memory_equal(result.value, world->data->buffer.bytes, result.value_size);
    cairn_result_free(&result);
    return size;
}

static void open_long_file(struct world *world)
{
    char text[LONG_BYTES + 1] = "";
    memset(text, 'x', LONG_BYTES);
    put(world->other, "k", text);
    open_key(world, "k");
    assert_int_equal(refresh(world), 0);
}

static void test_a_commit_sends_only_the_changed_ranges(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    for (enum data_change kind = DATA_APPENDED; kind <= DATA_REPLACED; kind++) {
        assert_int_equal(write_as(world, kind, 10 + kind, "one"), 0);
        assert_int_equal(write_as(world, kind, 5000 + kind, "two"), 0);
        assert_true(commit_and_compare(world) < SMALL_PUT_BYTES);
    }
    assert_int_equal(data_resize(world->data, 6000, DATA_EDITED), 0);
    assert_true(commit_and_compare(world) < SMALL_PUT_BYTES);
    assert_int_equal(write_text(world, 6010, "after a hole"), 0);
    assert_true(commit_and_compare(world) < SMALL_PUT_BYTES);
}

static void test_bytes_that_were_cut_off_do_not_come_back(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    assert_int_equal(data_resize(world->data, LONG_BYTES - 20, DATA_EDITED), 0);
    assert_int_equal(data_resize(world->data, LONG_BYTES, DATA_EDITED), 0);
    assert_true(commit_and_compare(world) < SMALL_PUT_BYTES);
    data_replace(world->data);
    assert_int_equal(write_text(world, 5000, "new"), 0);
    commit_and_compare(world);
}

static void test_a_failed_patch_is_part_of_the_next(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    assert_int_equal(write_text(world, 10, "one"), 0);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_TIMEOUT, false);
    assert_int_equal(commit(world), EIO);
    assert_int_equal(write_text(world, 5000, "two"), 0);
    assert_true(commit_and_compare(world) < SMALL_PUT_BYTES);
}

static void test_a_refused_patch_is_sent_whole(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    assert_int_equal(write_text(world, 10, "one"), 0);
    fake_cairn_fail(world->cairn, 0, 1, CAIRN_UNSUPPORTED, false);
    assert_int_equal(commit_and_compare(world), LONG_BYTES);
}

static void test_only_the_base_is_patched(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    assert_int_equal(write_as(world, DATA_REPLACED, 10, "one"), 0);
    put(world->other, "k", "theirs");
    assert_int_equal(commit_and_compare(world), LONG_BYTES);
}

static void test_a_fingerprint_follows_the_changes(void **state)
{
    struct world *world = *state;
    open_long_file(world);
    struct buffer *buffer = &world->data->buffer;
    for (uint64_t i = 1; i <= 300; i++) {
        uint64_t offset = i * i * 509 % LONG_BYTES / 32 * 32;
        struct buffer_digest before = buffer_fingerprint(buffer);
        assert_int_equal(i % 3 == 0 ? data_resize(world->data, offset, DATA_EDITED)
                                    : write_text(world, offset - (offset > 0), "text"),
                         0);
        struct buffer_digest after = buffer_fingerprint(buffer);
        assert_true(fingerprint_matches(&after, buffer->bytes, buffer->size));
        assert_true(before.size == after.size || before.hash != after.hash);
    }
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_a_value_is_read_once_and_checked_later),
        TEST(test_a_missing_key_is_stale),
        TEST(test_a_replaced_file_is_one_put),
        TEST(test_holes_are_zero),
        TEST(test_a_file_has_a_greatest_size),
        TEST(test_a_replacement_that_does_not_fit_replaces_nothing),
        TEST(test_a_change_of_abandoned_data_is_refused),
        TEST(test_files_beyond_the_budget_are_spilled),
        TEST(test_a_created_file_is_stored_empty),
        TEST(test_an_untouched_created_file_erases_nothing),
        TEST(test_a_time_is_set_on_what_another_created),
        TEST(test_a_file_keeps_the_mode_it_was_created_with),
        TEST(test_truncating_makes_no_file),
        TEST(test_appending_to_what_another_created_loses_nothing),
        TEST(test_writing_to_what_another_created),
        TEST(test_a_created_file_whose_rival_vanishes),
        TEST(test_readers_keep_what_was_replaced),
        TEST(test_readers_see_what_is_appended),
        TEST(test_readers_keep_what_was_deleted),
        TEST(test_writers_see_other_versions),
        TEST(test_appends_of_two_writers_both_stay),
        TEST(test_a_conflict_drops_edits_but_not_appends),
        TEST(test_local_readers_see_a_truncation),
        TEST(test_a_truncation_removes_only_what_came_before_it),
        TEST(test_an_overtaken_truncation_is_repeated_at_the_first_write),
        TEST(test_a_local_edit_of_an_emptied_file_erases_no_rewrite),
        TEST(test_a_truncation_that_keeps_losing_erases_no_line),
        TEST(test_writes_that_cover_the_stored_file_are_a_rewrite),
        TEST(test_covering_writes_erase_no_append),
        TEST(test_stored_writes_cover_nothing),
        TEST(test_a_store_before_the_close_is_marked),
        TEST(test_a_synced_rewrite_needs_no_second_store),
        TEST(test_a_new_file_keeps_another_hosts_lines),
        TEST(test_readers_see_edits),
        TEST(test_lines_follow_a_renamed_log),
        TEST(test_a_copy_gets_no_lines),
        TEST(test_a_failed_attempt_to_follow_loses_no_lines),
        TEST(test_readers_follow_a_renamed_log),
        TEST(test_idle_files_are_located_every_minute),
        TEST(test_an_append_that_loses_the_race_is_repeated),
        TEST(test_a_changed_file_that_another_changed_is_stale),
        TEST(test_a_changed_file_whose_mode_another_set),
        TEST(test_a_change_during_a_commit_keeps_its_base),
        TEST(test_a_changed_file_is_followed_to_its_new_name),
        TEST(test_a_change_in_the_middle_gets_into_no_copy),
        TEST(test_a_deleted_file_does_not_come_back),
        TEST(test_writes_during_a_commit_stay_dirty),
        TEST(test_a_failed_commit_can_be_repeated),
        TEST(test_changes_in_doubt_are_stored_only_over_the_same_version),
        TEST(test_a_new_file_in_doubt_enters_no_other),
        TEST(test_an_unknown_create_of_a_blank_file_erases_nothing),
        TEST(test_a_new_file_in_doubt_does_not_reappear),
        TEST(test_a_blank_file_in_doubt_does_not_reappear),
        TEST(test_an_unknown_outcome_overtaken_is_stale),
        TEST(test_a_silent_cluster_ends_in_an_error),
        TEST(test_attributes_go_with_the_bytes),
        TEST(test_attributes_alone_keep_the_version_known),
        TEST(test_attributes_after_anothers_change),
        TEST(test_a_change_takes_back_a_set_time),
        TEST(test_a_local_file_is_never_stored),
        TEST(test_patches_are_applied_to_a_newer_version),
        TEST(test_patches_are_not_merged_after_their_lock_has_ended),
        TEST(test_a_refresh_merges_unstored_appends_only_if_necessary),
        TEST(test_a_commit_sends_only_the_changed_ranges),
        TEST(test_bytes_that_were_cut_off_do_not_come_back),
        TEST(test_a_failed_patch_is_part_of_the_next),
        TEST(test_a_refused_patch_is_sent_whole),
        TEST(test_only_the_base_is_patched),
        TEST(test_a_fingerprint_follows_the_changes),
        TEST(test_ranges_are_merged),
        TEST(test_ranges_are_limited),
        TEST(test_no_change_continues_under_the_name),
    };
    notifier = notifier_new(-1, NULL);
    notifier_note_unmount(notifier);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
