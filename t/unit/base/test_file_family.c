/* The names and headers of the file families, and those that only resemble them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "base/file_family.h"

static void sqlite_names(void **state)
{
    static const struct {
        const char *name;
        enum sqlite_file file;
        size_t suffix_size;
    } rows[] = {
        { "app.db", SQLITE_DATABASE, 0 }, { "a-wal", SQLITE_WAL, 4 },
        { "d/a-shm", SQLITE_SHM, 4 },     { "a-journal", SQLITE_JOURNAL, 8 },
        { "a-wal-shm", SQLITE_SHM, 4 },   { "a-wal2", SQLITE_DATABASE, 0 },
        { "a-WAL", SQLITE_DATABASE, 0 },  { "-wal", SQLITE_DATABASE, 0 },
        { "", SQLITE_DATABASE, 0 },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        assert_int_equal(sqlite_file_of(span_of_string(rows[i].name)), rows[i].file);
        assert_int_equal(sqlite_suffix_size(span_of_string(rows[i].name)), rows[i].suffix_size);
    }
    assert_true(sqlite_has_suffix(span_of_string("a-wal"), SQLITE_DATABASE));
    assert_int_equal(sqlite_dot_locked_size("app.db.lock"), strlen("app.db"));
    assert_int_equal(sqlite_dot_locked_size(".lock"), 0);
    assert_int_equal(sqlite_dot_locked_size("app.lock.d"), 0);
    assert_int_equal(sqlite_dot_locked_size("lock"), 0);
}

static void sqlite_headers(void **state)
{
    struct span database = span_of("SQLite format 3", SQLITE_HEAD_BYTES);
    struct span journal = span_of_string("\xd9\xd5\x05\xf9\x20\xa1\x63\xd7");
    const uint8_t zeroes[SQLITE_HEAD_BYTES] = { 0 };
    assert_true(sqlite_has_header(SQLITE_DATABASE, database));
    assert_false(sqlite_has_header(SQLITE_DATABASE, span_of_string("SQLite format 3 is a format")));
    assert_false(sqlite_has_header(SQLITE_DATABASE, journal));
    assert_true(sqlite_has_header(SQLITE_WAL, span_of_string("\x37\x7f\x06\x82")));
    assert_true(sqlite_has_header(SQLITE_WAL, span_of_string("\x37\x7f\x06\x83")));
    assert_false(sqlite_has_header(SQLITE_WAL, database));
    assert_true(sqlite_has_header(SQLITE_JOURNAL, journal));
    assert_false(sqlite_has_header(SQLITE_JOURNAL, span_of(zeroes, sizeof zeroes)));
    assert_true(sqlite_is_database_size(512));
    assert_false(sqlite_is_database_size(0));
    assert_false(sqlite_is_database_size(4097));
}

static void lmdb_names(void **state)
{
    assert_true(lmdb_is_lock_of("lock.mdb", "data.mdb"));
    assert_true(lmdb_is_lock_of("users-lock", "users"));
    assert_false(lmdb_is_lock_of("data.mdb", "lock.mdb"));
    assert_false(lmdb_is_lock_of("users-lock", "user"));
    assert_false(lmdb_is_lock_of("u", "users"));
}

static void berkeley_names(void **state)
{
    assert_true(berkeley_is_region("__db.001"));
    assert_false(berkeley_is_region("__db.0001"));
    assert_false(berkeley_is_region("__db.rep"));
    assert_false(berkeley_is_region("__db"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sqlite_names),
        cmocka_unit_test(sqlite_headers),
        cmocka_unit_test(lmdb_names),
        cmocka_unit_test(berkeley_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
