/* Tests the invariants of backup_prune.h on real files, for both policies. A directory is written
 * from a text with one letter for each layer, and is described by the names of its keys files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <ctype.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/mem.h"
#include "tools/backup/backup_io.h"
#include "tools/backup/backup_merger.h"
#include "tools/backup/backup_reserve.h"

static const uint64_t hour_us = 3600ULL * 1000 * 1000;

struct fixture {
    char directory[64];
    uint32_t count;
    struct tiers tiers;
    struct prune prune;
    struct prune_result result;
};

static int setup(void **state)
{
    struct fixture *fixture = MEM_NEW(struct fixture);
    snprintf(fixture->directory, sizeof fixture->directory, "%s/cairn-prune-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(fixture->directory));
    fixture->prune = (struct prune){ fixture->directory, .before_us = INT64_MAX };
    *state = fixture;
    return 0;
}

static glob_t find_files(const struct fixture *fixture, const char *pattern)
{
    glob_t found = { 0 };
    char *path = mem_printf("%s/%s", fixture->directory, pattern);
    glob(path, 0, NULL, &found);
    mem_free(path);
    return found;
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    glob_t found = find_files(fixture, "*");
    for (size_t i = 0; i < found.gl_pathc; i++) {
        unlink(found.gl_pathv[i]);
    }
    globfree(&found);
    reserve_release(fixture->directory);
    assert_int_equal(rmdir(fixture->directory), 0);
    mem_free(fixture);
    return 0;
}

static void use_tiers(struct fixture *fixture, const char *policy)
{
    assert_int_equal(tiers_parse(policy, hour_us, &fixture->tiers, NULL), 0);
    fixture->prune.tiers = &fixture->tiers;
}

/* Adds a layer for each letter, an hour apart: F is full, i incremental, x lacks excluded keys, and
 * O and o are of another cluster. Each has a key of its own, with a value of three blocks. */
static void add_layers(struct fixture *fixture, const char *letters)
{
    static const uint8_t value[3 * STREAM_BLOCK_BYTES];
    for (const char *letter = letters; *letter; letter++) {
        uint32_t number = ++fixture->count;
        bool is_followed = fixture->prune.tiers != NULL;
        struct layer_writer writer;
        const struct layer_head head = { .is_full = isupper(*letter),
                                         .is_format_2 = is_followed,
                                         .is_followed = is_followed,
                                         .id = number,
                                         .before = number - 1,
                                         .cluster_id = { tolower(*letter) == 'o' } };
        struct layer_end end = { .is_complete = true,
                                 .lacks_keys = *letter == 'x',
                                 .snapshot_us = (1000 + number) * hour_us };
        assert_int_equal(layer_create(&writer, fixture->directory, number, &head, NULL), 0);
        assert_int_equal(layer_add_value(&writer, span_of(&number, sizeof number),
                                         &(struct cairn_meta){ 0 }, span_of(value, sizeof value),
                                         NULL),
                         0);
        assert_int_equal(layer_finish(&writer, &end, NULL), 0);
        layer_writer_fini(&writer);
    }
}

/* Changes a byte that only a complete read finds, or with offset 0 one that prevents opening. */
static void damage(const struct fixture *fixture, const char *pattern, off_t offset)
{
    glob_t found = find_files(fixture, pattern);
    assert_int_equal(found.gl_pathc, 1);
    int fd = open(found.gl_pathv[0], O_WRONLY | O_CLOEXEC);
    assert_int_equal(pwrite(fd, "damage", 6, offset), 6);
    close(fd);
    globfree(&found);
}

/* `layers` has the names without leading zeroes, and without the guard. */
static void expect_pass(struct fixture *fixture, int code, const char *layers)
{
    char text[200] = "";
    assert_int_equal(backup_prune(&fixture->prune, &fixture->result), code);
    glob_t found = find_files(fixture, "0*.keys");
    for (size_t i = 0; i < found.gl_pathc; i++) {
        char *rest = strrchr(found.gl_pathv[i], '/');
        for (const char *gap = i ? " " : ""; *rest != '.'; gap = "-") {
            long number = strtol(rest + 1, &rest, 10);
            snprintf(text + strlen(text), sizeof text - strlen(text), "%s%ld", gap, number);
        }
    }
    globfree(&found);
    assert_string_equal(text, layers);
}

static int lock_as_reader(const struct fixture *fixture)
{
    int fd = open(fixture->directory, O_RDONLY | O_CLOEXEC);
    assert_int_equal(flock(fd, LOCK_SH), 0);
    return fd;
}

/* --- --keep */

static void keep_merges_under_a_new_name(void **state)
{
    struct fixture *fixture = *state;
    fixture->prune.keep = 3;
    add_layers(fixture, "FiFii");
    expect_pass(fixture, 0, "1 2 3 4 5");
    add_layers(fixture, "i");
    expect_pass(fixture, 0, "3-4 5 6");
}

static void keep_leaves_other_series(void **state)
{
    struct fixture *fixture = *state;
    fixture->prune.keep = 1;
    add_layers(fixture, "FiOoFiOo");
    expect_pass(fixture, 0, "3 4 5-6 7 8");
}

static void keep_counts_whole_backups(void **state)
{
    struct fixture *fixture = *state;
    fixture->prune.keep = 1;
    add_layers(fixture, "Fixxx");
    expect_pass(fixture, 0, "1-2 3-5");
}

static void keep_spares_the_newest_restorable_backup(void **state)
{
    struct fixture *fixture = *state;
    fixture->prune.keep = 1;
    add_layers(fixture, "FiFFiF");
    damage(fixture, "000004-*.values", 100000);
    damage(fixture, "000006-*.values", 100000);
    expect_pass(fixture, ERR_CORRUPT, "1 2 3 4 5 6");
    fixture->prune.is_disk_full = true;
    expect_pass(fixture, 0, "3 4 5 6");
    damage(fixture, "000003-*.values", 100000);
    expect_pass(fixture, 0, "3 4 5 6");
}

static void keep_waits_for_readers(void **state)
{
    struct fixture *fixture = *state;
    fixture->prune.keep = 1;
    add_layers(fixture, "FFi");
    int reader = lock_as_reader(fixture);
    expect_pass(fixture, ERR_BUSY, "1 2-3 2 3");
    add_layers(fixture, "i");
    expect_pass(fixture, ERR_BUSY, "1 2-3 2 3 4"); /* copies do not pile up */
    close(reader);
    expect_pass(fixture, 0, "2-4");
}

/* --- --follow */

static void expiry_spares_the_newest_restorable_backup(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:2h");
    add_layers(fixture, "FFiii");
    damage(fixture, "000002-*.values", 100000);
    expect_pass(fixture, ERR_CORRUPT, "1 2 3 4 5");
    add_layers(fixture, "iF");
    expect_pass(fixture, ERR_CORRUPT, "1 2 3 4 5 6 7");
    add_layers(fixture, "i");
    expect_pass(fixture, 0, "7 8");
}

static void unreadable_layers_expire(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:2h");
    add_layers(fixture, "FiiiiFi");
    damage(fixture, "000002-*.values", 0);
    damage(fixture, "000004.keys", 0); /* it may be of any series now */
    expect_pass(fixture, 0, "4 6 7");
}

static void expiry_leaves_other_series(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:2h");
    add_layers(fixture, "OoooFiiii");
    expect_pass(fixture, 0, "1 2 3 4 5-7 8 9");
    add_layers(fixture, "Oooo"); /* their dates expire nothing */
    expect_pass(fixture, 0, "1 2 3 4 5-7 8 9 10 11 12 13");
}

static void a_damaged_replacement_removes_nothing(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:2h");
    add_layers(fixture, "Fiiii");
    fixture->prune.before_us = 0;
    expect_pass(fixture, 0, "1-3 1 2 3 4 5");
    damage(fixture, "000001-000003-*.values", 100000);
    fixture->prune.before_us = INT64_MAX - 1;
    expect_pass(fixture, ERR_CORRUPT, "1-3 1 2 3 4 5");
    assert_int_equal(fixture->result.damaged, 3);
}

static void a_full_disk_ends_the_delays(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:4h");
    add_layers(fixture, "FFiiii");
    fixture->prune.before_us = 0;
    expect_pass(fixture, 0, "1 2 3 4 5 6");
    fixture->prune.is_disk_full = true;
    expect_pass(fixture, 0, "2 3 4 5 6");
    add_layers(fixture, "i");
    expect_pass(fixture, 0, "2-3 4 5 6 7");
}

static int run_merger(struct merger *merger, const struct fixture *fixture)
{
    struct merger_result result;
    merger_start(merger, fixture->prune.cluster_id, &(struct err){ 0 });
    while (!merger_take_result(merger, &result)) {
        backup_io_sleep_us(1000);
    }
    return result.err.code;
}

static void endless_readers_are_reported(void **state)
{
    struct fixture *fixture = *state;
    use_tiers(fixture, "all:1h");
    add_layers(fixture, "FFi");
    fixture->tiers.items[0].age_us = 1; /* no delay, and no patience */
    struct merger *merger = merger_new(fixture->directory, &fixture->tiers);
    int reader = lock_as_reader(fixture);
    assert_int_equal(run_merger(merger, fixture), ERR_BUSY);
    close(reader);
    assert_int_equal(run_merger(merger, fixture), 0);
    merger_free(merger);
    expect_pass(fixture, 0, "2 3");
}

#define WITH_FILES(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH_FILES(keep_merges_under_a_new_name),
        WITH_FILES(keep_leaves_other_series),
        WITH_FILES(keep_counts_whole_backups),
        WITH_FILES(keep_spares_the_newest_restorable_backup),
        WITH_FILES(keep_waits_for_readers),
        WITH_FILES(expiry_spares_the_newest_restorable_backup),
        WITH_FILES(unreadable_layers_expire),
        WITH_FILES(expiry_leaves_other_series),
        WITH_FILES(a_damaged_replacement_removes_nothing),
        WITH_FILES(a_full_disk_ends_the_delays),
        WITH_FILES(endless_readers_are_reported),
    };
    return cmocka_run_group_tests_name("backup_prune", tests, NULL, NULL);
}
