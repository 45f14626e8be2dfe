/* Tests fuse/sys/rescuer.c without a mount: an ordinary user's default directory, and versions that
 * are sparse or too large to wait in memory. t/mount/outages/596_mount_rescue.t has the rest. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <ftw.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fuse/sys/rescuer.h"
#include "fuse/sys/spill.h"

enum { NOBODY = 65534, MIB = 1 << 20, PATH_BYTES = 400 };

static char top[PATH_BYTES / 4];

static const char *below(const char *name)
{
    static char path[PATH_BYTES];
    snprintf(path, sizeof path, "%s/%s", top, name);
    return path;
}

/* Root's default directory is the host's, so root runs the tests as another user. */
static int set_up(void **state)
{
    snprintf(top, sizeof top, "/tmp/cairn-test-rescue-XXXXXX");
    return (geteuid() == 0 && seteuid(NOBODY) != 0) || mkdtemp(top) == NULL;
}

static int remove_entry(const char *path, const struct stat *found, int type, struct FTW *place)
{
    return remove(path);
}

static int tear_down(void **state)
{
    return nftw(top, remove_entry, 8, FTW_DEPTH | FTW_PHYS) != 0 || seteuid(getuid()) != 0;
}

static int open_saved(const char *pattern)
{
    glob_t found;
    assert_int_equal(glob(below(pattern), 0, NULL, &found), 0);
    assert_int_equal(found.gl_pathc, 1);
    int fd = open(found.gl_pathv[0], O_RDONLY);
    globfree(&found);
    assert_true(fd >= 0);
    return fd;
}

static void save_by_default(const char *pattern)
{
    assert_null(rescue_open("", MIB, "/nonexistent"));
    struct rescue *rescue = rescue_begin("a/b", 1, "conflict", 0);
    rescue_add(rescue, 0, "x", 1);
    rescue_end(rescue);
    assert_true(rescue_close());
    close(open_saved(pattern));
}

static void test_default_directory(void **state)
{
    unsetenv("XDG_STATE_HOME");
    setenv("HOME", top, 1);
    save_by_default(".local/state/cairn-rescue/*-a_b");
    setenv("XDG_STATE_HOME", below("states"), 1);
    save_by_default("states/cairn-rescue/*-a_b");
}

static void test_zeroes_take_no_room(void **state)
{
    const uint64_t size = 1000ULL * MIB;
    char info[100] = "";
    struct stat file;
    assert_null(rescue_open(top, MIB, "/nonexistent"));
    struct rescue *rescue = rescue_begin("sparse", size + 1, "conflict", 0);
    for (uint64_t at = 0; at < size; at += MIB) {
        rescue_add(rescue, at, NULL, MIB);
    }
    rescue_add(rescue, size, "x", 1);
    rescue_end(rescue);
    assert_true(rescue_close());
    int fd = open_saved("*-sparse"), info_fd = open_saved("*-sparse.info");
    assert_int_equal(fstat(fd, &file), 0);
    assert_int_equal(file.st_size, size + 1);
    assert_true(read(info_fd, info, sizeof info - 1) > 0);
    assert_non_null(strstr(info, "\nrange 0 1048576001\n"));
    close(fd);
    close(info_fd);
}

/* The caller may change its bytes as soon as they are added. */
static void test_more_than_waits_in_memory(void **state)
{
    enum { MIBS = 70 };
    static uint8_t bytes[MIB], got[MIB];
    setenv("TMPDIR", top, 1);
    spill_open();
    assert_null(rescue_open(top, 2ULL * MIBS * MIB, "/nonexistent"));
    struct rescue *rescue = rescue_begin("large", (uint64_t)MIBS * MIB, "conflict", 0);
    for (int i = 0; i < MIBS; i++) {
        rescue_add(rescue, (uint64_t)i * MIB, memset(bytes, i + 1, MIB), MIB);
    }
    rescue_end(rescue);
    assert_true(rescue_close());
    int fd = open_saved("*-large");
    for (int i = 0; i < MIBS; i++) {
        assert_int_equal(read(fd, got, MIB), MIB);
        assert_int_equal(memcmp(got, memset(bytes, i + 1, MIB), MIB), 0);
    }
    close(fd);
}

/* Any user who may read a directory can lock it. */
static void test_lock_on_a_readable_directory(void **state)
{
    int fd = open(top, O_RDONLY | O_DIRECTORY);
    assert_int_equal(fchmod(fd, 0755), 0);
    assert_int_equal(flock(fd, LOCK_EX), 0);
    assert_null(rescue_open(top, MIB, "/nonexistent"));
    struct rescue *rescue = rescue_begin("locked", 1, "conflict", 0);
    rescue_add(rescue, 0, "x", 1);
    rescue_end(rescue);
    alarm(60);
    assert_true(rescue_close());
    alarm(0);
    close(open_saved("*-locked"));
    close(fd);
}

static void test_file_size_limit(void **state)
{
    static uint8_t bytes[MIB];
    struct rlimit usual;
    setenv("TMPDIR", top, 1);
    spill_open();
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){ MIB, usual.rlim_max }), 0);
    struct spill_slot *first = spill_put(bytes, MIB), *second = spill_put(bytes, MIB);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_null(second);
    if (first != NULL) {
        spill_unref(first);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_default_directory, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_zeroes_take_no_room, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_more_than_waits_in_memory, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_lock_on_a_readable_directory, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_file_size_limit, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
