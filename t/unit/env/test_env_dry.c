/* Shows that a dry env sees its own changes to files and directories, also after its env was
 * replaced, and that the real ones stay as they were. */
#include "env/env_dry.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "env/env_uv.h"

enum { TEXT_BYTES = 64 };

#define assert_bytes(from, path, bytes) check_bytes(from, path, bytes, sizeof(bytes) - 1)

static struct env *real, *env;
static struct env_dry *dry;
static char top[TEXT_BYTES];

static struct env_file *open_file(struct env *in, const char *path, int flags)
{
    struct env_file *file;
    assert_int_equal(env_file_open(in, path, flags, &file, NULL), 0);
    return file;
}

static void write_text(struct env *in, const char *path, uint64_t offset, const char *text)
{
    struct env_file *file = open_file(in, path, ENV_FILE_WRITE | ENV_FILE_CREATE);
    assert_int_equal(env_file_write(in, file, offset, text, strlen(text), NULL), 0);
    env_file_close(in, file);
}

static void check_bytes(struct env *in, const char *path, const char *bytes, size_t size)
{
    struct env_file *file = open_file(in, path, ENV_FILE_READ);
    char found[TEXT_BYTES];
    uint64_t file_size;
    size_t got;
    assert_int_equal(env_file_size(in, file, &file_size, NULL), 0);
    assert_int_equal(file_size, size);
    for (size_t at = 0; at <= size; at++) {
        assert_int_equal(env_file_read(in, file, at, found, sizeof found, &got, NULL), 0);
        assert_int_equal(got, size - at);
        assert_memory_equal(found, bytes + at, got);
    }
    env_file_close(in, file);
}

static void add_name(void *ctx, const char *name)
{
    size_t size = strlen(ctx);
    (void)snprintf((char *)ctx + size, TEXT_BYTES - size, "%s ", name);
}

static void assert_names(struct env *in, const char *path, const char *names)
{
    char found[TEXT_BYTES] = "";
    assert_int_equal(env_dir_list(in, path, add_name, found, NULL), 0);
    assert_string_equal(found, names);
}

static void attach_new_env(void)
{
    assert_int_equal(env_uv_new(&env, NULL), 0);
    env_dry_attach(dry, env);
}

static int set_up(void **state)
{
    (void)snprintf(top, sizeof top, "/tmp/cairn-dry-XXXXXX");
    assert_non_null(mkdtemp(top));
    assert_int_equal(chdir(top), 0);
    assert_int_equal(env_uv_new(&real, NULL), 0);
    assert_int_equal(env_dir_make(real, "d", NULL), 0);
    write_text(real, "d/a", 0, "first");
    write_text(real, "d/ab", 0, "second");
    dry = env_dry_new();
    attach_new_env();
    return 0;
}

static int tear_down(void **state)
{
    env_uv_free(env);
    env_dry_free(dry);
    assert_bytes(real, "d/a", "first");
    assert_bytes(real, "d/ab", "second");
    assert_int_equal(unlink("d/a") | unlink("d/ab") | rmdir("d") | rmdir(top), 0);
    env_uv_free(real);
    return 0;
}

static void writes_cover_the_real_bytes(void **state)
{
    write_text(env, "d/a", 1, "XYZ");
    write_text(env, "d/a", 2, "-");
    write_text(env, "d/a", 7, "end");
    assert_bytes(env, "d/a", "fX-Zt\0\0end");

    struct env_file *file = open_file(env, "d/a", ENV_FILE_WRITE);
    assert_int_equal(env_file_write(env, file, 0, "\0", 2, NULL), 0);
    assert_int_equal(env_file_resize(env, file, 3, NULL), 0);
    assert_bytes(env, "d/a", "\0\0-");
    assert_int_equal(env_file_resize(env, file, 9, NULL), 0);
    assert_bytes(env, "d/a", "\0\0-\0\0\0\0\0\0");
    env_file_close(env, file);
}

static void names_change_and_outlive_the_env(void **state)
{
    struct env_file *file;
    int exclusive = ENV_FILE_WRITE | ENV_FILE_CREATE | ENV_FILE_EXCLUSIVE;
    assert_int_equal(env_file_open(env, "d/a", exclusive, &file, NULL), ERR_EXISTS);
    assert_int_equal(env_file_rename(env, "d/a", "d/z", NULL), 0);
    assert_int_equal(env_file_rename(env, "d/a", "d/y", NULL), ERR_NOT_FOUND);
    assert_int_equal(env_file_open(env, "d/a", ENV_FILE_WRITE, &file, NULL), ERR_NOT_FOUND);
    assert_bytes(env, "d/ab", "second");
    assert_int_equal(env_file_remove(env, "d/ab", NULL), 0);
    assert_int_equal(env_file_remove(env, "d/ab", NULL), ERR_NOT_FOUND);
    write_text(env, "d/a", 0, "new");

    env_uv_free(env);
    attach_new_env();
    assert_names(env, "d", "a z ");
    assert_bytes(env, "d/a", "new");
    assert_bytes(env, "d/z", "first");
}

static void a_directory_moves_with_its_changes(void **state)
{
    struct env_file_id id;
    write_text(env, "d/a", 0, "F");
    assert_int_equal(env_file_rename(env, "d", "d.old", NULL), 0);
    assert_int_equal(env_dir_list(env, "d", add_name, NULL, NULL), ERR_NOT_FOUND);
    assert_int_equal(env_dir_make(env, "d", NULL), 0);
    assert_names(env, "d", "");
    assert_int_equal(env_file_identify(env, "d/ab", &id, NULL), ERR_NOT_FOUND);
    assert_names(env, "d.old", "a ab ");
    assert_bytes(env, "d.old/a", "First");
    assert_bytes(env, "d.old/ab", "second");
}

static void only_an_existing_lock_file_is_locked(void **state)
{
    assert_int_equal(env_dir_lock(env, "d", NULL), 0);
    assert_names(real, "d", "a ab ");
    write_text(real, "d/lock", 0, "");
    assert_int_equal(env_dir_lock(env, "d", NULL), 0);
    assert_int_equal(env_dir_lock(real, "d", NULL), ERR_BUSY);
    assert_int_equal(unlink("d/lock"), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(writes_cover_the_real_bytes, set_up, tear_down),
        cmocka_unit_test_setup_teardown(names_change_and_outlive_the_env, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_directory_moves_with_its_changes, set_up, tear_down),
        cmocka_unit_test_setup_teardown(only_an_existing_lock_file_is_locked, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
