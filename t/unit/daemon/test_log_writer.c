/* Tests that the log never blocks its callers, accounts for every line, and keeps the last lines
 * before a crash. Each case runs the writer in a child whose standard error is a pipe. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/panic.h"
#include "daemon/log_writer.h"

enum { FLOOD_LINES = 5000, LAST_LINES = 300, PATIENCE_MS = 60000 };

struct child {
    pid_t pid;
    FILE *log;   /* its standard error */
    FILE *facts; /* its standard output */
};

void panic_prepare(void)
{
    log_writer_prepare_panic();
}

/* A crashing process waits for its log for 1,000 short sleeps, and a panic also sets an alarm. A
 * child that sets this has neither limit in effect, so that the reader may stall. */
static _Atomic bool is_patient;

int poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    long ms = is_patient && count == 0 ? 100 : timeout_ms;
    struct timespec timeout = { ms / 1000, ms % 1000 * 1000000 };

    if (is_patient) {
        alarm(0);
    }
    return (int)syscall(SYS_ppoll, fds, count, ms < 0 ? NULL : &timeout, NULL, 0);
}

/* qemu-user reports a fatal signal on standard error, and would itself block on a full pipe. */
static void die_silently(int signal_number)
{
    close(STDERR_FILENO);
    signal(signal_number, SIG_DFL);
    raise(signal_number);
}

static struct child start(void (*run)(void))
{
    int log[2], facts[2];

    assert_int_equal(pipe(log), 0);
    assert_int_equal(pipe(facts), 0);
    fflush(NULL);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 });
        signal(SIGBUS, SIG_DFL); /* instead of cmocka's handler */
        signal(SIGABRT, die_silently);
        dup2(log[1], STDERR_FILENO);
        dup2(facts[1], STDOUT_FILENO);
        log_writer_start();
        run();
        _exit(0);
    }
    close(log[1]);
    close(facts[1]);
    return (struct child){ pid, fdopen(log[0], "r"), fdopen(facts[0], "r") };
}

/* Returns the child's wait status. */
static int finish(struct child *child)
{
    int status;

    assert_int_equal(waitpid(child->pid, &status, 0), child->pid);
    fclose(child->log);
    fclose(child->facts);
    return status;
}

static long number_after(const char *line, const char *label)
{
    const char *found = strstr(line, label);

    return found ? strtol(found + strlen(label), NULL, 10) : -1;
}

static long read_fact(struct child *child, const char *label)
{
    char line[64];

    assert_non_null(fgets(line, sizeof line, child->facts));
    return number_after(line, label);
}

static void log_lines(int count)
{
    char line[1000];

    for (int i = 0; i < count; i++) {
        snprintf(line, sizeof line, "info line=%d %900s", i, "");
        log_writer_line(NULL, LOGGER_INFO, line);
    }
}

/* --- A blocked log */

static void flood(void)
{
    log_lines(FLOOD_LINES);
    log_writer_line(NULL, LOGGER_ERROR, "error the last one");
    dprintf(STDOUT_FILENO, "dropped=%lu\nnonblocking=%d\n", log_writer_dropped(),
            (fcntl(STDERR_FILENO, F_GETFL) & O_NONBLOCK) != 0);
    log_writer_flush(PATIENCE_MS);
}

static void flood_nonblocking(void)
{
    fcntl(STDERR_FILENO, F_SETFL, O_NONBLOCK);
    flood();
}

static void check_flood(void (*run)(void), bool is_nonblocking)
{
    struct child child = start(run);
    long dropped = read_fact(&child, "dropped="); /* nothing has read the log yet */
    long lines = 0, reported = 0, errors = 0, previous = -1;
    char line[2000];

    assert_in_range(dropped, 1, FLOOD_LINES - 1000);
    assert_int_equal(read_fact(&child, "nonblocking="), is_nonblocking);
    while (fgets(line, sizeof line, child.log)) {
        long number = number_after(line, "Z info line=");
        long count = number_after(line, "Z warn event=log_lines_dropped count=");
        if (number >= 0) {
            assert_true(number > previous);
            previous = number;
            lines++;
        } else if (count >= 0) {
            reported += count;
        } else {
            assert_non_null(strstr(line, "Z error the last one\n"));
            errors++;
        }
    }
    assert_int_equal(reported, dropped);
    assert_int_equal(lines + dropped, FLOOD_LINES);
    assert_int_equal(errors, 1);
    assert_int_equal(finish(&child), 0);
}

static void a_full_pipe_drops_lines_and_reports_them(void **state)
{
    check_flood(flood, false);
}

static void an_inherited_nonblocking_pipe_loses_no_more(void **state)
{
    check_flood(flood_nonblocking, true);
}

static void flood_with_errors(void)
{
    char line[1000];

    snprintf(line, sizeof line, "error %900s", "");
    for (int i = 0; i < FLOOD_LINES; i++) {
        log_writer_line(NULL, LOGGER_ERROR, line);
    }
    for (int i = 0; i < 100; i++) {
        snprintf(line, sizeof line, "info event=audit %900s", "");
        log_writer_line(NULL, LOGGER_AUDIT, line);
    }
    dprintf(STDOUT_FILENO, "dropped=%lu\n", log_writer_dropped());
    log_writer_flush(PATIENCE_MS);
}

static void audit_events_outlast_errors(void **state)
{
    struct child child = start(flood_with_errors);
    char line[2000];
    int events = 0;

    assert_true(read_fact(&child, "dropped=") > 0);
    while (fgets(line, sizeof line, child.log)) {
        events += strstr(line, "event=audit") != NULL;
    }
    assert_int_equal(events, 100);
    assert_int_equal(finish(&child), 0);
}

static void fill_the_disk(void)
{
    int log = dup(STDERR_FILENO);

    dup2(open("/dev/full", O_WRONLY), STDERR_FILENO);
    log_lines(3);
    log_writer_flush(PATIENCE_MS);
    dup2(log, STDERR_FILENO);
    log_writer_line(NULL, LOGGER_INFO, "info again");
    log_writer_flush(PATIENCE_MS);
    dprintf(STDOUT_FILENO, "dropped=%lu\n", log_writer_dropped());
}

static void lines_that_a_full_disk_refuses_are_reported(void **state)
{
    struct child child = start(fill_the_disk);
    char line[2000];

    assert_int_equal(read_fact(&child, "dropped="), 3);
    assert_non_null(fgets(line, sizeof line, child.log));
    assert_int_equal(number_after(line, "event=log_lines_dropped count="), 3);
    assert_non_null(fgets(line, sizeof line, child.log));
    assert_non_null(strstr(line, "info again"));
    assert_int_equal(finish(&child), 0);
}

/* --- Crashes */

/* The lines exceed the pipe's capacity, so some are still queued at the crash. */
static void log_last_lines(void)
{
    log_lines(LAST_LINES);
    dprintf(STDOUT_FILENO, "queued=1\n");
}

static void panic(void)
{
    log_last_lines();
    CHECK(getpid() == 0);
}

static void patient_panic(void)
{
    is_patient = true;
    panic();
}

static void fault(void)
{
    is_patient = true;
    log_last_lines();
    raise(SIGBUS);
}

static void read_last_lines(struct child *child)
{
    char line[2000];

    assert_int_equal(read_fact(child, "queued="), 1);
    for (int i = 0; i < LAST_LINES; i++) {
        assert_non_null(fgets(line, sizeof line, child->log));
        assert_int_equal(number_after(line, "line="), i);
    }
}

static void assert_killed_by(struct child *child, int signal_number)
{
    int status = finish(child);

    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), signal_number);
}

static void a_panic_report_follows_the_last_lines(void **state)
{
    struct child child = start(patient_panic);
    char line[2000];

    read_last_lines(&child);
    assert_non_null(fgets(line, sizeof line, child.log));
    assert_non_null(strstr(line, "PANIC: check failed"));
    assert_killed_by(&child, SIGABRT);
}

static void a_fatal_signal_keeps_the_last_lines(void **state)
{
    struct child child = start(fault);

    read_last_lines(&child);
    assert_killed_by(&child, SIGBUS);
}

static void a_panic_ends_the_process_although_the_log_is_blocked(void **state)
{
    struct child child = start(panic);

    assert_killed_by(&child, SIGABRT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_pipe_drops_lines_and_reports_them),
        cmocka_unit_test(an_inherited_nonblocking_pipe_loses_no_more),
        cmocka_unit_test(audit_events_outlast_errors),
        cmocka_unit_test(lines_that_a_full_disk_refuses_are_reported),
        cmocka_unit_test(a_panic_report_follows_the_last_lines),
        cmocka_unit_test(a_fatal_signal_keeps_the_last_lines),
        cmocka_unit_test(a_panic_ends_the_process_although_the_log_is_blocked),
    };

    alarm(300); /* a blocked child fails the test instead of hanging it */
    return cmocka_run_group_tests(tests, NULL, NULL);
}
