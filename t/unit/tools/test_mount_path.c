/* Paths as keys, with an invented mount table over a temporary directory. t/history/345_paths.t
 * uses real mounts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "tools/cli/mount_path.h"

static char top[] = "/tmp/cairn-paths-XXXXXX";
static struct mountinfo table;
static struct mount_path found;

/* "@" stands for the temporary directory. */
static const char mountinfo[] =
    "1 0 8:1 / / rw - ext4 /dev/sda rw\n"
    "2 1 0:50 / @/all rw shared:1 - fuse.cairn a:1,b:2 rw,user_id=1000,group_id=7\n"
    "3 1 0:51 / @/a\\040b\\134 rw - fuse.cairn [::1]:1/my\\040team rw,user_id=0\n"
    "4 1 0:51 /x/%2E//deleted @/bound rw - fuse.cairn [::1]:1/my\\040team/ rw,user_id=0\n"
    "5 2 0:52 / @/all/tmp rw - tmpfs  rw\n"
    "6 1 0:53 / @/over/hidden rw - fuse.cairn a:1 rw,user_id=0\n"
    "7 1 0:54 / @/over rw - tmpfs none rw\n"
    "8 1 0:55 / @/named rw - fuse.cairn team rw,user_id=0\n"
    "10 1 0:57 / @/twice rw - fuse.cairn a:1/below rw,user_id=0\n"
    "11 10 0:58 / @/twice rw - fuse.cairn a:1/above rw,user_id=0\n"
    "12 1 0:59 / @/ssh rw - fuse.sshfs host:22/x rw,user_id=0\n"
    "13 1 cut short\n";

static int set_up(void **state)
{
    FILE *file = tmpfile();
    assert_non_null(mkdtemp(top));
    for (const char *at = mountinfo; *at; at++) {
        fputs(*at == '@' ? top : (char[]){ *at, '\0' }, file);
    }
    char path[64];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fileno(file));
    fflush(file);
    assert_true(mountinfo_init_from(&table, path));
    fclose(file);
    return chdir(top) || mkdir("all", 0700) || mkdir("all/d", 0700) ||
           mknod("all/d/f", S_IFREG | 0600, 0) || symlink("all/d", "outer") ||
           symlink("d", "all/inner") || symlink("loop", "all/loop");
}

static int tear_down(void **state)
{
    mountinfo_fini(&table);
    return chdir(top) || unlink("all/loop") || unlink("all/inner") || unlink("outer") ||
           unlink("all/d/f") || rmdir("all/d") || rmdir("all") || rmdir(top);
}

static void expect(const char *path, enum mount_path_kind kind, const char *key)
{
    assert_int_equal(mount_path_find(&table, path, &found), MOUNT_PATH_OK);
    assert_string_equal(found.key, key);
    assert_int_equal(found.key_size, strlen(key));
    assert_int_equal(found.kind, kind);
}

static void lists_visible_cairn_mounts(void **state)
{
    char ids[64] = "";
    for (size_t i = 0; i < table.count; i++) {
        if (table.entries[i].is_cairn) {
            sprintf(ids + strlen(ids), "%lu ", table.entries[i].id);
        }
    }
    assert_string_equal(ids, "2 3 4 8 11 ");
}

static void translates_present_and_deleted_paths(void **state)
{
    char absolute[64];
    sprintf(absolute, "%s//all/d/f", top);
    expect(absolute, MOUNT_PATH_FILE, "d/f");
    assert_string_equal(found.endpoints, "a:1,b:2");
    assert_int_equal(found.mount->owner, 1000);
    expect("all", MOUNT_PATH_DIRECTORY, "");
    expect("./all/d", MOUNT_PATH_DIRECTORY, "d/");
    expect("all/gone/deeper", MOUNT_PATH_ABSENT, "gone/deeper");
    expect("all/gone/", MOUNT_PATH_DIRECTORY, "gone/");
    expect("all/gone/../d/f", MOUNT_PATH_FILE, "d/f");
    expect("all/d/f/was", MOUNT_PATH_ABSENT, "d/f/was");
    expect("all/d/%V", MOUNT_PATH_FILE, "d");
    expect("all/%E", MOUNT_PATH_DIRECTORY, "/");
    expect("all/...", MOUNT_PATH_ABSENT, "...");
}

static void applies_prefixes_and_bind_mounts(void **state)
{
    expect("a b\\", MOUNT_PATH_DIRECTORY, "my team/");
    assert_string_equal(found.endpoints, "[::1]:1");
    expect("bound/f", MOUNT_PATH_ABSENT, "my team/x/./f");
    expect("twice/f", MOUNT_PATH_ABSENT, "above/f");
}

static void follows_links_except_a_last_one_on_the_mount(void **state)
{
    expect("outer", MOUNT_PATH_DIRECTORY, "d/");
    expect("outer/..", MOUNT_PATH_DIRECTORY, "");
    expect("all/inner", MOUNT_PATH_FILE, "inner");
    expect("all/inner/", MOUNT_PATH_DIRECTORY, "d/");
    expect("all/inner/f", MOUNT_PATH_FILE, "d/f");
}

static void works_in_a_deleted_directory(void **state)
{
    assert_int_equal(mkdir("all/e", 0700) || chdir("all/e") || rmdir("../e"), 0);
    expect(".", MOUNT_PATH_DIRECTORY, "e/");
    expect("../d/f", MOUNT_PATH_FILE, "d/f");
    assert_int_equal(chdir(top), 0);
}

static void refuses_other_paths(void **state)
{
    char too_long[700] = "all";
    for (int i = 0; i < 300; i++) {
        strcat(too_long, "/x");
    }
    const struct {
        const char *path;
        enum mount_path_status status;
    } cases[] = {
        { "/", MOUNT_PATH_ELSEWHERE },
        { "allx/f", MOUNT_PATH_ELSEWHERE },
        { "all/..", MOUNT_PATH_ELSEWHERE },
        { "all/tmp/f", MOUNT_PATH_ELSEWHERE },
        { "over/hidden/f", MOUNT_PATH_ELSEWHERE },
        { "ssh/f", MOUNT_PATH_ELSEWHERE },
        { "named/f", MOUNT_PATH_UNKNOWN_PREFIX },
        { "all/.cairn-snap/s/f", MOUNT_PATH_IN_PAST },
        { "all/loop/f", MOUNT_PATH_UNREADABLE },
        { "all/x%+/y", MOUNT_PATH_NO_KEY },
        { too_long, MOUNT_PATH_NO_KEY },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(mount_path_find(&table, cases[i].path, &found), cases[i].status);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lists_visible_cairn_mounts),
        cmocka_unit_test(translates_present_and_deleted_paths),
        cmocka_unit_test(applies_prefixes_and_bind_mounts),
        cmocka_unit_test(follows_links_except_a_last_one_on_the_mount),
        cmocka_unit_test(works_in_a_deleted_directory),
        cmocka_unit_test(refuses_other_paths),
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
