/* Runs the command of `cairn run` until its last descendant has exited.
 *
 * job.h handles the command's process group, its signals and the terminal, and makes this process a
 * subreaper. So a process that has left the group becomes a child of this one when its parent exits.
 * Its writes are labelled only while this process lives, and the report should include them, so the
 * run waits for it. A signal ends that wait, and the remaining processes with it. */
#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "tools/lock/job.h"
#include "tools/run/run.h"

enum {
    TURN_MS = 100,
    NOTICE_TURNS = 10, /* after the command's end, until the wait is explained */
    GRACE_TURNS = 50,  /* from SIGTERM to SIGKILL */
    KILL_TURNS = 20,   /* from SIGKILL until it gives up on another user's processes */
    GENERATIONS_MAX = 4096,
};

/* A signal, also SIGCHLD, ends it early. Returns whether it has slept for the whole turn. */
static bool sleep_turn(void)
{
    return nanosleep(&(struct timespec){ .tv_nsec = TURN_MS * 1000000L }, NULL) == 0;
}

/* Returns 0 if the process is gone. */
static pid_t parent_of(pid_t pid)
{
    char path[64], status[1024];
    snprintf(path, sizeof path, "/proc/%d/status", (int)pid);
    FILE *file = fopen(path, "re");
    size_t size = file ? fread(status, 1, sizeof status - 1, file) : 0;
    if (file) {
        fclose(file);
    }
    status[size] = '\0';
    const char *line = strstr(status, "\nPPid:");
    return line ? (pid_t)strtol(line + strlen("\nPPid:"), NULL, 10) : 0;
}

static bool is_descendant(pid_t pid)
{
    for (int i = 0; i < GENERATIONS_MAX && pid > 1; i++) {
        pid = parent_of(pid);
        if (pid == getpid()) {
            return true;
        }
    }
    return false;
}

static void signal_descendants(int number)
{
    char self[32] = "";
    /* The numbers in another PID namespace's /proc would name other processes. */
    bool is_own =
        readlink("/proc/self", self, sizeof self - 1) > 0 && strtol(self, NULL, 10) == getpid();
    DIR *processes = is_own ? opendir("/proc") : NULL;
    for (const struct dirent *entry; processes && (entry = readdir(processes));) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        if (is_descendant(pid)) {
            kill(pid, number);
        }
    }
    if (processes) {
        closedir(processes);
    }
}

/* Reaps those that have exited. */
static bool has_children(void)
{
    pid_t pid;
    while ((pid = waitpid(-1, NULL, WNOHANG)) > 0) {
    }
    return pid == 0 || errno != ECHILD;
}

/* Passes signals on to the child, and ends as it does. Those of the terminal reach it directly. */
static _Noreturn void stand_in_for(pid_t child, const sigset_t *blocked)
{
    int status;
    while (waitpid(child, &status, WNOHANG) != child) {
        siginfo_t info;
        int number = sigwaitinfo(blocked, &info);
        if (number > 0 && number != SIGCHLD && info.si_code != SI_KERNEL) {
            kill(child, number);
        }
    }
    if (WIFSIGNALED(status)) {
        raise(WTERMSIG(status));
        sigprocmask(SIG_UNBLOCK, blocked, NULL);
    }
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status));
}

/* After `cairn run -- CMD 2> >(tee log)`, tee is such a child. It must not get the label, and a run
 * that waited for it would never end. */
bool run_leave_inherited(void)
{
    static const int passed_on[] = { SIGINT,  SIGTERM, SIGHUP,   SIGQUIT,
                                     SIGUSR1, SIGUSR2, SIGWINCH, SIGCHLD };
    signal(SIGCHLD, SIG_DFL); /* while it is ignored, no child can be waited for */
    if (!has_children()) {
        return true;
    }
    sigset_t blocked, before;
    sigemptyset(&blocked);
    for (size_t i = 0; i < sizeof passed_on / sizeof *passed_on; i++) {
        sigaddset(&blocked, passed_on[i]);
    }
    sigprocmask(SIG_BLOCK, &blocked, &before);
    pid_t parent = getpid(), child = fork();
    if (child > 0) {
        stand_in_for(child, &blocked);
    }
    sigprocmask(SIG_SETMASK, &before, NULL);
    return child == 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent;
}

static void end_descendants(void)
{
    signal_descendants(SIGTERM);
    signal_descendants(SIGCONT);
    for (int turns = 0; has_children(); turns += sleep_turn()) {
        if (turns >= GRACE_TURNS + KILL_TURNS) {
            ctl_warn("some processes of the run cannot be ended; what they write from now on is "
                     "not labelled");
            return;
        }
        if (turns >= GRACE_TURNS) {
            signal_descendants(SIGKILL);
        }
    }
}

/* Sleeps for one turn after the command's end. */
static void wait_for_rest(int *turns)
{
    if (sleep_turn() && ++*turns == NOTICE_TURNS && !job_was_interrupted()) {
        fputs("cairn: the command has exited; waiting for its background processes (Ctrl-C or "
              "SIGTERM ends them)\n",
              stderr);
    }
}

int run_job(char *const argv[])
{
    job_take_signals();
    job_pass_other_signals();
    if (!job_start(argv)) {
        return -1;
    }
    int turns = 0;
    bool is_ending = false;
    while (job_turn()) {
        if (!job_has_ended()) {
            sleep_turn();
            continue;
        }
        if (job_was_interrupted() && !is_ending) {
            job_end((uint64_t)GRACE_TURNS * TURN_MS); /* background processes ignore Ctrl-C */
            is_ending = true;
        }
        wait_for_rest(&turns);
    }
    while (has_children() && !job_was_interrupted()) {
        wait_for_rest(&turns);
    }
    if (has_children()) {
        end_descendants();
    }
    job_release_signals(); /* the report can be interrupted */
    return job_status();
}
