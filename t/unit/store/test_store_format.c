/* Shows that a store in another LMDB's file format is refused and left as it is, while a damaged
 * meta page still counts as damage. The tests rewrite the meta pages of a real store. For the
 * reverse direction, this program replaces two functions of LMDB, so that it acts like another
 * version. It works with LMDB 0.9 and 1.0. */
#include <dlfcn.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <lmdb.h>

#include "store_fixture.h"

enum { HEAD_BYTES = 200, IS_OLD = MDB_VERSION_MAJOR == 0, HEADER_BYTES = IS_OLD ? 16 : 24 };

/* --- Replacements for LMDB's functions */

static bool is_other_version, rejects_files;

char *mdb_version(int *major, int *minor, int *patch)
{
    static char text[] = "LMDB";
    bool is_old = IS_OLD != is_other_version;
    if (major) {
        *major = is_old ? 0 : 1;
        *minor = is_old ? 9 : 0;
        *patch = 1;
    }
    return text;
}

int mdb_env_open(MDB_env *env, const char *path, unsigned int flags, mdb_mode_t mode)
{
    int (*real)(MDB_env *, const char *, unsigned, mdb_mode_t) = dlsym(RTLD_NEXT, "mdb_env_open");
    return rejects_files ? MDB_INVALID : real(env, path, flags, mode);
}

/* --- The store's files */

static const char *path_of(const struct fixture *fixture, const char *name)
{
    static char path[128];
    snprintf(path, sizeof path, "%s/%s", fixture->config.directory, name);
    return path;
}

static int setup(void **state)
{
    struct fixture *fixture = calloc(1, sizeof *fixture);
    is_other_version = rejects_files = false;
    fixture_init(fixture);
    fixture->logger.level = LOGGER_ERROR;
    fixture_open(fixture);
    fixture_put(fixture, "key", "value");
    fixture_flush(fixture);
    fixture_close(fixture);
    *state = fixture;
    return unlink(path_of(fixture, "lock.mdb"));
}

static int teardown(void **state)
{
    struct fixture *fixture = *state;
    fake_remove_directory((char *)fixture->config.directory);
    free(fixture);
    return 0;
}

/* Flips a bit in a meta page. `at` counts from the magic number. */
static void flip(const struct fixture *fixture, int page, int at, int bit)
{
    uint8_t byte;
    off_t offset = page * sysconf(_SC_PAGESIZE) + HEADER_BYTES + at;
    int fd = open(path_of(fixture, "data.mdb"), O_RDWR);
    assert_int_equal(pread(fd, &byte, 1, offset), 1);
    byte ^= 1U << bit;
    assert_int_equal(pwrite(fd, &byte, 1, offset), 1);
    close(fd);
}

/* Gives a meta page the other version's header and data version. */
static void convert(const struct fixture *fixture, int page)
{
    enum { OTHER_HEADER_BYTES = IS_OLD ? 24 : 16 };
    uint8_t from[HEAD_BYTES], to[HEAD_BYTES + 8] = { 0 };
    off_t offset = page * sysconf(_SC_PAGESIZE);
    int fd = open(path_of(fixture, "data.mdb"), O_RDWR);
    assert_int_equal(pread(fd, from, sizeof from, offset), sizeof from);
    memcpy(to, from, 8);
    memcpy(to + OTHER_HEADER_BYTES - 8, from + HEADER_BYTES - 8, sizeof from - HEADER_BYTES + 8);
    put_u32(to + OTHER_HEADER_BYTES + 4, IS_OLD ? 3 : 1);
    assert_int_equal(pwrite(fd, to, sizeof to, offset), sizeof to);
    close(fd);
}

static void expect(struct fixture *fixture, int status, const char *text)
{
    struct err err = { 0 };
    assert_int_equal(store_open(&fixture->config, &fixture->store, &err), status);
    assert_non_null(strstr(err.text, text));
    assert_int_equal(access(path_of(fixture, "lock.mdb"), F_OK), -1); /* nothing was written */
}

/* --- Tests */

static void the_other_versions_file_is_refused(void **state)
{
    convert(*state, 0);
    convert(*state, 1);
    expect(*state, ERR_FORMAT, IS_OLD ? "format of LMDB 1.0" : "format of LMDB 0.9");
}

static void the_other_version_refuses_this_file(void **state)
{
    is_other_version = rejects_files = true;
    expect(*state, ERR_FORMAT, IS_OLD ? "format of LMDB 0.9" : "format of LMDB 1.0");
}

static void an_unknown_data_version_is_refused(void **state)
{
    flip(*state, 0, 4, 4);
    flip(*state, 1, 4, 4);
    expect(*state, ERR_FORMAT, "format of another LMDB");
}

static void a_flipped_bit_in_the_magic_number_or_version_is_damage(void **state)
{
    for (int page = 0; page < 2; page++) {
        for (int bit = 0; bit < 64; bit++) {
            flip(*state, page, bit / 8, bit % 8);
            expect(*state, ERR_CORRUPT, bit < 32 ? "MDB_INVALID" : "MDB_VERSION_MISMATCH");
            flip(*state, page, bit / 8, bit % 8);
        }
    }
    fixture_open(*state);
    fixture_close(*state);
}

static void meta_pages_of_two_formats_are_damage(void **state)
{
    convert(*state, 0);
    expect(*state, ERR_CORRUPT, "MDB_INVALID");
}

static void a_truncated_file_is_damage(void **state)
{
    assert_int_equal(truncate(path_of(*state, "data.mdb"), 1000), 0);
    expect(*state, ERR_CORRUPT, "MDB_INVALID");
}

/* LMDB may check more of a meta page than the store does. */
static void a_rejected_file_of_the_own_format_is_damage(void **state)
{
    rejects_files = true;
    expect(*state, ERR_CORRUPT, "MDB_INVALID");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_other_versions_file_is_refused),
        TEST(the_other_version_refuses_this_file),
        TEST(an_unknown_data_version_is_refused),
        TEST(a_flipped_bit_in_the_magic_number_or_version_is_damage),
        TEST(meta_pages_of_two_formats_are_damage),
        TEST(a_truncated_file_is_damage),
        TEST(a_rejected_file_of_the_own_format_is_damage),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
