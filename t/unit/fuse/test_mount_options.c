/* The command line as people, fstab and mount(8) write it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "fuse/daemon/mount_options.h"
#include "fuse/daemon/mount_systemd.h"
#include "fuse/sys/proc.h"

static struct mount_options options;
static char error[MOUNT_OPTIONS_ERROR_MAX];

/* Words with blanks between. */
static bool parse(const char *line)
{
    static char text[1024];
    char *argv[32];
    int argc = 0;
    strcpy(text, line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) {
        argv[argc++] = word;
    }
    error[0] = 0;
    return mount_options_parse(argc, argv, &options, error);
}

static void test_rescue(void **state)
{
    assert_true(parse("cairn-fuse /mnt"));
    assert_string_equal(options.rescue, "");
    assert_int_equal(options.rescue_bytes_max, 4ULL << 30);
    assert_true(parse("cairn-fuse /mnt -o rescue=/srv/saved,rescue_max=20MiB"));
    assert_string_equal(options.rescue, "/srv/saved");
    assert_int_equal(options.rescue_bytes_max, 20 << 20);
    assert_false(parse("cairn-fuse /mnt -o rescue="));
    assert_false(parse("cairn-fuse /mnt -o rescue_max=0"));
    assert_false(parse("cairn-fuse /mnt -o rescue_max=much"));
    assert_true(parse("cairn-fuse /mnt -o disk_cache=0"));
    assert_false(parse("cairn-fuse /mnt -o disk_cache=much"));
    assert_false(parse("cairn-fuse /mnt -o disk_cache="));
}

static void test_by_hand(void **state)
{
    assert_true(parse("cairn-fuse /mnt"));
    assert_string_equal(options.mountpoint, "/mnt");
    assert_string_equal(options.endpoints, "");
    assert_int_equal(options.timeout_ms, 5000);
    assert_false(options.is_foreground);
    assert_true(parse("build/bin/cairn-fuse -f n1:7400,n2:7400/users /mnt -o "
                      "timeout=500ms,uid=5,gid=6,umask=077"));
    assert_true(options.is_foreground);
    assert_string_equal(options.endpoints, "n1:7400,n2:7400");
    assert_int_equal(options.mapping.prefix_size, 6);
    assert_memory_equal(options.mapping.prefix, "users/", 6);
    assert_int_equal(options.timeout_ms, 500);
    assert_int_equal(options.uid, 5);
    assert_int_equal(options.gid, 6);
    assert_int_equal(options.umask, 077);
}

static void test_prefixes(void **state)
{
    assert_true(parse("cairn-fuse h:1/ /mnt"));
    assert_int_equal(options.mapping.prefix_size, 0);
    assert_true(parse("cairn-fuse h:1/a/b/ /mnt"));
    assert_memory_equal(options.mapping.prefix, "a/b/", options.mapping.prefix_size);
    assert_true(parse("cairn-fuse [::1]:7400/a /mnt"));
    assert_string_equal(options.endpoints, "[::1]:7400");
}

static void test_as_mount_calls_it(void **state)
{
    assert_true(parse("/sbin/mount.cairn n1:7400 /mnt -o "
                      "rw,_netdev,nofail,x-systemd.automount,allow_other,nosuid,noatime"));
    assert_false(options.is_foreground);
    assert_string_equal(options.kernel, ",allow_other,nosuid");
    assert_true(parse("/sbin/mount.fuse.cairn n1:7400 /mnt -sfnv -t fuse.cairn -o ro"));
    assert_true(options.is_fake);
    assert_string_equal(options.kernel, ",ro");
}

static void test_usual_options_are_taken(void **state)
{
    assert_true(parse("cairn-fuse h:1 /mnt -o auto,noauto,user,user=ada,users,owner,group,nofail,"
                      "_netdev,x-systemd.requires=a.service,comment=x,relatime,lazytime,auto_cache,"
                      "attr_timeout=1.5,entry_timeout=1,max_read=131072,intr,big_writes,rw"));
    assert_string_equal(options.kernel, "");
    assert_true(
        parse("cairn-fuse h:1 /mnt -o fsname=team,subtype=keys,context=u:r:t,auto_unmount"));
    assert_string_equal(options.name, "team");
    assert_string_equal(options.subtype, "keys");
    assert_string_equal(options.kernel, ",context=u:r:t,auto_unmount");
    assert_true(mount_options_is_helper("/sbin/mount.fuse.cairn"));
    assert_false(mount_options_is_helper("/opt/mount.d/cairn-fuse"));
}

static void test_quoted_commas(void **state)
{
    assert_true(parse("cairn-fuse /mnt -o ro,context=\"u:r:t:s0:c1,c2\",fsname=\"a,b\",nodev"));
    assert_string_equal(options.kernel, ",ro,context=\"u:r:t:s0:c1\\,c2\",nodev");
    assert_string_equal(options.name, "a,b");
    assert_true(parse("cairn-fuse /mnt -o fsname=5\",ro,x-note=\"a,b\""));
    assert_string_equal(options.name, "5\"");
    assert_true(options.is_read_only);
    assert_false(parse("cairn-fuse /mnt -o context=\"u:r:t:s0:c1,c2"));
}

static void test_defaults(void **state)
{
    static const struct {
        const char *line;
        bool is_hard, waits_to_mount, recovers;
    } cases[] = {
        { "cairn-fuse /mnt", true, false, true },
        { "cairn-fuse /mnt -d -o inplace,noatime,strictatime,ro", true, false, true },
        { "cairn-fuse /mnt -o hard,inplace,nowait,recover", true, true, true },
        { "cairn-fuse /mnt -o soft", false, false, true },
        { "cairn-fuse /mnt -o norecover", true, false, false },
        { "cairn-fuse /mnt -o hard,recover -o soft,norecover", false, false, false },
        { "cairn-fuse /mnt -o soft,norecover,hard,recover", true, true, true },
        { "cairn-fuse /mnt -o stale", false, false, true },
        { "cairn-fuse /mnt -o hard,soft,stale", false, false, true },
        { "cairn-fuse /mnt -o at=10m", true, false, false },
        { "cairn-fuse /mnt -o recover,at=10m,norecover", true, false, false },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_true(parse(cases[i].line));
        assert_int_equal(options.is_hard, cases[i].is_hard);
        assert_int_equal(options.waits_to_mount, cases[i].waits_to_mount);
        assert_int_equal(options.recovers, cases[i].recovers);
    }
    assert_false(parse("cairn-fuse /mnt -o hard,stale"));
    assert_false(parse("cairn-fuse /mnt -o stale,soft,hard"));
    assert_false(parse("cairn-fuse /mnt -o recover,at=10m"));
    assert_false(parse("cairn-fuse /mnt -o inplace=0"));
}

static void test_wrong_ones_are_named(void **state)
{
    static const char *const bad[][2] = {
        { "cairn-fuse", "MOUNTPOINT is missing" },
        { "cairn-fuse a:1 /mnt more", "\"more\"" },
        { "cairn-fuse nohost /mnt", "\"nohost\" is not HOST:PORT" },
        { "cairn-fuse h:0 /mnt", "HOST:PORT" },
        { "cairn-fuse h:70000 /mnt", "HOST:PORT" },
        { "cairn-fuse h:1,,g:2 /mnt", "HOST:PORT" },
        { "cairn-fuse :1 /mnt", "HOST:PORT" },
        { "cairn-fuse h:1x /mnt", "HOST:PORT" },
        { "cairn-fuse /mnt -o", "-o needs a value" },
        { "cairn-fuse /mnt -o nonsense", "unknown option -o nonsense" },
        { "cairn-fuse /mnt -o remount,ro", "-o remount: stop" },
        { "cairn-fuse /mnt -o acl", "-o acl: access control lists are not supported" },
        { "cairn-fuse /mnt -o nosymfollow", "remount,bind,nosymfollow" },
        { "cairn-fuse /mnt -o fsname=", "fsname= needs a value" },
        { "cairn-fuse /mnt -o autox", "unknown option -o autox" },
        { "cairn-fuse /mnt -o timeout=0", "timeout=0" },
        { "cairn-fuse /mnt -o timeout=-5s", "timeout=-5s" },
        { "cairn-fuse /mnt -o timeout=5y", "timeout=5y" },
        { "cairn-fuse /mnt -o timeout=99999999999999999999", "timeout=" },
        { "cairn-fuse /mnt -o uid=me", "uid=me" },
        { "cairn-fuse /mnt -o umask=8", "umask=8" },
        { "cairn-fuse /mnt -x", "unknown option -x" },
        { "cairn-fuse /mnt -n", "unknown option -n" },
        { "cairn-fuse /mnt --nonsense", "unknown option --nonsense" },
    };
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        assert_false(parse(bad[i][0]));
        assert_non_null(strstr(error, bad[i][1]));
    }
    assert_true(parse("cairn-fuse --help"));
    assert_true(options.is_help);
}

static void test_what_is_mounted(void **state)
{
    assert_int_not_equal(proc_mount_device(0, "/proc", 0), 0);
    assert_int_equal(proc_mount_device(0, "/nothing/is/here", 0), 0);
}

static void test_control_groups(void **state)
{
    static const struct {
        enum mount_group group;
        const char *text;
    } cases[] = {
        { MOUNT_GROUP_LOGIN, "0::/user.slice/user-1000.slice/session-3.scope\n" },
        { MOUNT_GROUP_LOGIN, "0::/user.slice/user-0.slice/user@0.service/tmux-spawn-1.scope\n" },
        { MOUNT_GROUP_LOGIN, "2:cpu:/\n1:name=systemd:/user.slice/session-c1.scope\n0::/\n" },
        { MOUNT_GROUP_MOUNT_UNIT, "0::/system.slice/mnt-app.mount\n" },
        { MOUNT_GROUP_OTHER, "0::/system.slice/app.service\n" },
        { MOUNT_GROUP_OTHER, "0::/user.slice/user-0.slice/user@0.service/app.slice/a.service\n" },
        { MOUNT_GROUP_OTHER, "0::/system.slice/docker-1f.scope\n" },
        { MOUNT_GROUP_OTHER, "0::/machine.slice/m.scope/payload/user.slice/session-1.scope\n" },
        { MOUNT_GROUP_OTHER, "0::/\n" },
        { MOUNT_GROUP_OTHER, "" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        assert_int_equal(mount_systemd_group_of(cases[i].text), cases[i].group);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_by_hand),
        cmocka_unit_test(test_prefixes),
        cmocka_unit_test(test_as_mount_calls_it),
        cmocka_unit_test(test_usual_options_are_taken),
        cmocka_unit_test(test_quoted_commas),
        cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_wrong_ones_are_named),
        cmocka_unit_test(test_what_is_mounted),
        cmocka_unit_test(test_rescue),
        cmocka_unit_test(test_control_groups),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
