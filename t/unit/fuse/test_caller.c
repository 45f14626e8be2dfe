/* Which signals mean that a caller will never take its answer. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <sys/types.h>
#include <unistd.h>
#include <cmocka.h>

#include "fuse/sys/caller.h"

static unsigned long long bit(int signal)
{
    return signal == 0 ? 0 : 1ULL << (signal - 1);
}

/* As /proc/TID/status has it; each a signal or 0. */
static bool dying(int thread, int process, int blocked, int ignored, int caught)
{
    char text[512];
    snprintf(text, sizeof text,
             "Name:\tSigPnd\nThreads:\t1\nSigQ:\t1/7\nSigPnd:\t%016llx\nShdPnd:\t%016llx\n"
             "SigBlk:\t%016llx\nSigIgn:\t%016llx\nSigCgt:\t%016llx\nCapInh:\tffff\n",
             bit(thread), bit(process), bit(blocked), bit(ignored), bit(caught));
    return caller_status_says_dying(text);
}

static void test_deadly_signals(void **state)
{
    assert_true(dying(SIGKILL, 0, 0, 0, 0));
    assert_true(dying(0, SIGKILL, 0, 0, 0));
    assert_true(dying(0, SIGQUIT, 0, 0, SIGCHLD));
    assert_true(dying(SIGTERM, 0, SIGHUP, 0, 0));
    assert_true(dying(0, SIGRTMAX, 0, 0, 0));
}

static void test_others_end_nothing(void **state)
{
    assert_false(dying(0, 0, 0, 0, 0));
    assert_false(dying(0, SIGCHLD, 0, 0, 0));
    assert_false(dying(0, SIGWINCH, 0, 0, 0));
    assert_false(dying(SIGALRM, 0, 0, 0, SIGALRM));
    assert_false(dying(0, SIGINT, 0, SIGINT, 0));
    assert_false(dying(0, SIGTERM, SIGTERM, 0, 0));
    assert_false(caller_status_says_dying(""));
}

static void test_living_callers(void **state)
{
    assert_false(caller_is_dying(getpid()));
    assert_false(caller_is_dying(0));
    assert_false(caller_is_dying(-1));
}

/* As /proc/TID/syscall has it. */
static bool has_name(long number, unsigned long third, unsigned long fourth)
{
    char text[256];
    snprintf(text, sizeof text, "%ld 0x3 0x7ffd5b0 0x%lx 0x%lx 0x0 0x7f 0x7ffd5b0c1000 0x7f90\n",
             number, third, fourth);
    return caller_call_gave(text) == CALLER_GAVE_NAME;
}

static void test_names_and_descriptors(void **state)
{
    assert_true(has_name(SYS_newfstatat, 0, 0));
    assert_true(has_name(SYS_newfstatat, 0, AT_SYMLINK_NOFOLLOW));
    assert_false(has_name(SYS_newfstatat, 0, AT_EMPTY_PATH));
    assert_true(has_name(SYS_statx, 0, AT_EMPTY_PATH));
    assert_false(has_name(SYS_statx, AT_EMPTY_PATH, 0));
    assert_false(has_name(SYS_fstat, 0, 0));
    assert_false(has_name(SYS_read, 0, 0));
    assert_int_equal(caller_call_gave("running\n"), CALLER_IS_BUSY);
    assert_int_equal(caller_call_gave(""), CALLER_IS_HIDDEN);
    assert_int_equal(caller_gave(0), CALLER_IS_HIDDEN);
}

static enum caller_gave gave_with_stack(long number, const char *stack)
{
    char text[256];
    snprintf(text, sizeof text, "%ld 0x3 0x7f 0x0 0x0 0x0 0x0 %s 0x7f\n", number, stack);
    return caller_call_gave(text);
}

static void test_only_known_calls_of_64_bit_programs_are_identified(void **state)
{
    const char *high = "0x7ffd5b0c1000";
    assert_int_equal(gave_with_stack(SYS_openat, high), CALLER_DOES_OTHER);
    assert_int_equal(gave_with_stack(SYS_renameat2, high), CALLER_RENAMES);
    assert_int_equal(gave_with_stack(SYS_unlinkat, high), CALLER_DOES_OTHER);
    assert_int_equal(gave_with_stack(SYS_io_uring_enter, high), CALLER_IS_HIDDEN);
    assert_int_equal(gave_with_stack(9999, high), CALLER_IS_HIDDEN);
    assert_int_equal(gave_with_stack(SYS_fstat, "0xffd5b0c0"), CALLER_IS_HIDDEN); /* 32 bits */
    assert_int_equal(gave_with_stack(SYS_openat, "0x0"), CALLER_IS_HIDDEN);       /* io_uring */
    assert_int_equal(caller_call_gave("-1 0x7ffd5b0c1000 0x7f\n"), CALLER_IS_HIDDEN);
}

static bool only_looks(long number, unsigned long third)
{
    char text[256];
    snprintf(text, sizeof text, "%ld 0x3 0x7ffd5b0 0x%lx 0x0 0x0 0x7f 0x7ffd5b0c1000 0x7f\n",
             number, third);
    return caller_call_only_looks(text);
}

static void test_calls_that_create(void **state)
{
    assert_true(only_looks(SYS_newfstatat, 0));
    assert_true(only_looks(SYS_readlinkat, 0));
    assert_true(only_looks(SYS_openat, O_RDONLY));
    assert_false(only_looks(SYS_openat, O_WRONLY | O_CREAT | O_EXCL));
    assert_false(only_looks(SYS_mkdirat, 0));
    assert_false(only_looks(SYS_renameat2, 0));
    assert_false(caller_call_only_looks("running\n"));
    assert_false(caller_only_looks(0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_names_and_descriptors),
        cmocka_unit_test(test_only_known_calls_of_64_bit_programs_are_identified),
        cmocka_unit_test(test_calls_that_create),
        cmocka_unit_test(test_deadly_signals),
        cmocka_unit_test(test_others_end_nothing),
        cmocka_unit_test(test_living_callers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
