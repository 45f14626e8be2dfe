/* Runs a command as a job; see job.h.
 *
 *   this process ──┬── command ── its children   (one process group; this process adopts orphans)
 *                  └── guard                     (another process group)
 *
 * Only one process group at a time is in the terminal's foreground. The command's group gets the
 * terminal at once if both stdin and stdout are the terminal. Otherwise another process may need it
 * (`… | less`), so the command gets it only when it is stopped for trying to use it. While this
 * process's group is in the foreground, Ctrl-C and Ctrl-Z arrive here and are forwarded. */
#include "tools/lock/job.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { NOT_RUNNABLE = 126, NOT_FOUND = 127, REST_MS = 5000 };

/* The first RECORDED of them ask the job to end. */
static const int passed_on[] = { SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH };
enum { RECORDED = 3, PASSED_ON = sizeof passed_on / sizeof *passed_on };

/* `group` is the command's process ID and process group ID, or 0 if there is no command. */
static volatile sig_atomic_t last_signal, group;
static volatile sig_atomic_t was_continued;

static struct {
    pid_t guard;
    int terminal;                 /* -1 if there is no controlling terminal */
    _Atomic uint64_t *kill_at_ms; /* when to kill the group; shared with the guard */
    bool is_taken[PASSED_ON];
    bool has_ended, is_paused, is_ending;
    int status;
    /* If Ctrl-C ended the job, the kill() target that must also get SIGINT: this process, or 0 for
     * its group. Otherwise -1. */
    pid_t interrupted;
} job = { .terminal = -1, .interrupted = -1 };

uint64_t job_now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now); /* keeps counting while the machine is suspended */
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* --- Signals */

static void signal_group(int number)
{
    if (group > 0) {
        kill(-(pid_t)group, number);
    }
}

static void pass_on(int number)
{
    int error = errno;
    signal_group(number);
    last_signal = number;
    errno = error;
}

static void note_continued(int number)
{
    (void)number;
    was_continued = 1;
}

/* Also forwards Ctrl-Z. The command decides whether to stop; if it does, this process stops too. */
static void pass_on_unrecorded(int number)
{
    int error = errno;
    signal_group(number);
    errno = error;
}

static void note_child(int number)
{
    (void)number; /* the signal only needs to interrupt the caller's wait */
}

static void handle(int number, void (*handler)(int))
{
    struct sigaction action = { .sa_handler = handler };
    sigemptyset(&action.sa_mask);
    sigaction(number, &action, NULL);
}

static void take_signals(size_t from, size_t to, void (*handler)(int))
{
    for (size_t i = from; i < to; i++) {
        struct sigaction before;
        sigaction(passed_on[i], NULL, &before);
        job.is_taken[i] = before.sa_handler != SIG_IGN; /* keep ignoring it, as under nohup */
        if (job.is_taken[i]) {
            handle(passed_on[i], handler);
        }
    }
}

void job_take_signals(void)
{
    job.terminal = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
    take_signals(0, RECORDED, pass_on);
}

void job_pass_other_signals(void)
{
    take_signals(RECORDED, PASSED_ON, pass_on_unrecorded);
}

void job_release_signals(void)
{
    for (size_t i = 0; i < PASSED_ON; i++) {
        if (job.is_taken[i]) {
            signal(passed_on[i], SIG_DFL);
        }
    }
    signal(SIGTSTP, SIG_DFL);
}

int job_signal(void)
{
    return last_signal;
}

/* --- The terminal */

static pid_t foreground_group(void)
{
    return job.terminal >= 0 ? tcgetpgrp(job.terminal) : -1;
}

/* Puts the group `to` in the foreground. A background process may do that only while it blocks
 * SIGTTOU. */
static void give_terminal(pid_t to)
{
    sigset_t blocked, before;
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGTTOU);
    sigprocmask(SIG_BLOCK, &blocked, &before);
    tcsetpgrp(job.terminal, to);
    sigprocmask(SIG_SETMASK, &before, NULL);
}

static void take_terminal_back(void)
{
    if (foreground_group() == group) {
        give_terminal(getpgrp());
    }
}

/* Stops this process and its group, as the terminal would have done, until a shell continues
 * them. */
static void stop_as_well(int number)
{
    uint64_t kill_at_ms = atomic_load(job.kill_at_ms);
    take_terminal_back();
    atomic_store(job.kill_at_ms, UINT64_MAX); /* a stopped job is harmless, so do not kill it */
    was_continued = 0;
    handle(number, SIG_DFL);
    kill(0, number);
    handle(SIGTSTP, pass_on_unrecorded);
    if (!was_continued && foreground_group() != getpgrp()) {
        /* This process group is orphaned: no shell would ever continue it. Send SIGHUP, as the
         * kernel does for such groups. */
        signal_group(SIGHUP);
    }
    if (job.is_ending) {
        atomic_store(job.kill_at_ms, kill_at_ms);
    }
    job.is_paused = true;
}

static void note_stop(int number)
{
    pid_t front = foreground_group();
    bool wants_terminal = front >= 0 && (number == SIGTTIN || number == SIGTTOU);
    if (wants_terminal && front == getpgrp()) {
        give_terminal(group);
        signal_group(SIGCONT);
    } else if (wants_terminal && front == group) {
        signal_group(SIGCONT); /* the command has the terminal by now */
    } else if (wants_terminal || front == group || (number == SIGTSTP && front == getpgrp())) {
        stop_as_well(number == SIGSTOP ? SIGTSTP : number);
    } /* otherwise it was stopped with kill, and the sender is expected to continue it */
}

static void resume_job(void)
{
    job.is_paused = false;
    if (foreground_group() == getpgrp() && isatty(STDIN_FILENO) && isatty(STDOUT_FILENO)) {
        give_terminal(group);
    }
    signal_group(SIGCONT);
}

/* --- Starting */

static _Noreturn void guard(pid_t parent)
{
    sigset_t all;
    sigfillset(&all);                /* all signals are already blocked */
    prctl(PR_SET_NAME, "job-guard"); /* so that `killall cairn` spares the guard */
    prctl(PR_SET_PDEATHSIG, SIGUSR1);
    /* Close all descriptors, or a reader of this program's output would wait for the guard to
     * exit. */
    syscall(SYS_close_range, 0u, ~0u, 0u);
    for (uint64_t now; getppid() == parent && (now = job_now_ms()) < atomic_load(job.kill_at_ms);) {
        uint64_t left_ms = atomic_load(job.kill_at_ms) - now;
        struct timespec wait = { .tv_sec = 1 };
        if (left_ms < 1000) {
            wait = (struct timespec){ .tv_nsec = (long)left_ms * 1000000 };
        }
        sigtimedwait(&all, NULL, &wait);
    }
    signal_group(SIGKILL);
    _exit(0);
}

static _Noreturn void run(char *const argv[], int go, const sigset_t *mask)
{
    char byte;
    ssize_t size;
    /* Join the new process group before any signal can be sent to it. */
    setpgid(0, 0);
    prctl(PR_SET_PDEATHSIG, SIGKILL); /* in case the guard is killed too */
    group = 0;
    job_release_signals();
    sigprocmask(SIG_SETMASK, mask, NULL);
    while ((size = read(go, &byte, 1)) < 0 && errno == EINTR) {
    }
    if (size != 1) {
        _exit(NOT_RUNNABLE); /* the guard could not be started */
    }
    execvp(argv[0], argv);
    fprintf(stderr, "cairn: cannot run %s: %s\n", argv[0], strerror(errno));
    _exit(errno == ENOENT ? NOT_FOUND : NOT_RUNNABLE);
}

static bool start_both(char *const argv[], const int go[2], const sigset_t *mask)
{
    pid_t own = getpid(), command = fork();
    if (command == 0) {
        close(go[1]);
        run(argv, go[0], mask);
    }
    if (command < 0) {
        return false;
    }
    setpgid(command, command); /* parent and child both do this, to avoid a race */
    group = command;
    job.guard = fork();
    if (job.guard == 0) {
        setpgid(0, 0);
        guard(own);
    }
    if (job.guard < 0) {
        int error = errno;
        kill(command, SIGKILL);
        waitpid(command, NULL, 0);
        group = 0;
        errno = error;
        return false;
    }
    return true;
}

bool job_start(char *const argv[])
{
    int go[2];
    sigset_t all, before;
    void *shared = mmap(NULL, sizeof *job.kill_at_ms, PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED || pipe2(go, O_CLOEXEC) != 0) {
        return false;
    }
    job.kill_at_ms = shared;
    atomic_init(job.kill_at_ms, UINT64_MAX);
    /* Adopt the command's orphans. Where process 1 does not reap its children, as in some
     * containers, they would otherwise stay in the group as zombies forever. */
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    handle(SIGCHLD, note_child);
    handle(SIGCONT, note_continued);
    handle(SIGTSTP, pass_on_unrecorded);
    fflush(NULL);
    sigfillset(&all);
    sigprocmask(SIG_BLOCK, &all, &before);
    bool is_started = start_both(argv, go, &before);
    if (is_started) {
        resume_job();
        is_started = write(go[1], "", 1) == 1;
    }
    if (is_started && last_signal != 0) {
        signal_group(last_signal); /* the signal arrived before the command started */
    }
    close(go[0]);
    close(go[1]);
    sigprocmask(SIG_SETMASK, &before, NULL);
    return is_started;
}

/* --- Running */

static void note_end(int status)
{
    job.has_ended = true;
    job.status = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    pid_t front = foreground_group();
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGINT) {
        job.interrupted = front == group ? 0 : front == getpgrp() ? getpid() : -1;
    }
    take_terminal_back();
    if (job_was_interrupted()) {
        job_end(REST_MS); /* a shell's background processes ignore Ctrl-C */
    }
}

bool job_turn(void)
{
    int status;
    if (job.is_paused) {
        resume_job();
    }
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
        if (pid == group && WIFSTOPPED(status)) {
            note_stop(WSTOPSIG(status));
        } else if (pid == group) {
            note_end(status);
        }
    }
    if (job_now_ms() >= atomic_load(job.kill_at_ms)) {
        signal_group(SIGKILL);
    }
    if (!job.has_ended || kill(-(pid_t)group, 0) == 0 || errno != ESRCH) {
        return true;
    }
    group = 0;
    kill(job.guard, SIGKILL);
    waitpid(job.guard, NULL, 0);
    return false;
}

bool job_has_ended(void)
{
    return job.has_ended;
}

bool job_was_interrupted(void)
{
    return last_signal != 0 || job.interrupted >= 0;
}

void job_keep(uint64_t ms)
{
    if (!job.is_ending) {
        atomic_store(job.kill_at_ms, job_now_ms() + ms);
    }
}

void job_end(uint64_t ms)
{
    uint64_t kill_at_ms = job_now_ms() + ms;
    if (kill_at_ms < atomic_load(job.kill_at_ms)) {
        atomic_store(job.kill_at_ms, kill_at_ms);
    }
    job.is_ending = true;
    job.is_paused = false;
    signal_group(SIGTERM);
    signal_group(SIGCONT);
}

/* The main thread has adopted them. A child keeps its process ID until it is reaped here. */
bool job_kill_daemons(void)
{
    FILE *children = fopen("/proc/thread-self/children", "re");
    for (char word[16]; children != NULL && fscanf(children, "%15s", word) == 1;) {
        pid_t child = (pid_t)strtol(word, NULL, 10);
        if (child > 0 &&
            waitpid(child, NULL, WNOHANG) == 0) { /* /proc may be another namespace's */
            kill(child, SIGKILL);
        }
    }
    if (children != NULL) {
        fclose(children);
    }
    pid_t reaped;
    while ((reaped = waitpid(-1, NULL, WNOHANG)) > 0) {
    }
    return reaped == 0;
}

int job_status(void)
{
    return job.status;
}

void job_pass_interrupt(void)
{
    if (!job.has_ended && last_signal == SIGINT && foreground_group() == getpgrp()) {
        job.interrupted = getpid(); /* Ctrl-C arrived before the job started */
    }
    if (job.interrupted >= 0) {
        signal(SIGINT, SIG_DFL);
        kill(job.interrupted, SIGINT);
    }
}

bool job_start_thread(void *(*work)(void *), void *arg)
{
    sigset_t blocked, before;
    pthread_t thread;
    sigfillset(&blocked);
    pthread_sigmask(SIG_BLOCK, &blocked, &before);
    bool is_started = pthread_create(&thread, NULL, work, arg) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (is_started) {
        pthread_detach(thread);
    }
    return is_started;
}
