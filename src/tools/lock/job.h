/* Runs a command as a *job*: the command and its descendants share their own process group, as
 * under an interactive shell. Signals reach all of them, and the job is finished when all have
 * exited. On a terminal, Ctrl-C, Ctrl-Z, `fg`, `bg` and keyboard input work as if the command had
 * been started directly.
 *
 * A second child process, the *guard*, kills the group if this process dies or fails to call
 * job_keep in time.
 *
 * Processes that leave the group (setsid, daemons, the jobs of an interactive shell) or belong to
 * another user (sudo) do not get the job's signals.
 *
 * A process can run only one job, because the signal handlers need global state.
 *
 * ctl_lock.c and run_job.c call job_take_signals and job_start, then job_turn in a loop until it
 * returns false. job_status then has the result, and job_pass_interrupt comes last. job_turn reaps
 * every child of this process, so the caller must have no others. */
#ifndef TOOLS_JOB_H
#define TOOLS_JOB_H

#include <stdbool.h>
#include <stdint.h>

/* Installs handlers for SIGINT, SIGTERM and SIGHUP, except for those that are being ignored. A
 * handler records the signal for job_signal and forwards it to the job. */
void job_take_signals(void);
/* Also forwards SIGQUIT, SIGUSR1, SIGUSR2 and SIGWINCH, without recording them. */
void job_pass_other_signals(void);
/* Gives all these signals their default actions again. */
void job_release_signals(void);
/* Returns the last signal that was recorded, or 0. */
int job_signal(void);

/* Starts the job. Returns false and sets errno if its processes cannot be created. If the program
 * cannot be executed, the job exits with 126 or 127, as in a shell. */
bool job_start(char *const argv[]);
/* Reaps the job's processes and handles stops. Call it at least every 100 ms. Returns false once
 * all processes have exited.
 *
 * When the job is stopped from the terminal, this process stops too. After this process is
 * continued, the job stays stopped until the next call, so the caller can first check whether it
 * may still run. */
bool job_turn(void);
/* Whether the command itself has exited. Other processes of the job may be left. */
bool job_has_ended(void);
/* Whether a signal was recorded, or Ctrl-C has ended the command. */
bool job_was_interrupted(void);
/* Sets a deadline: the job is killed after `ms` milliseconds unless this is called again. */
void job_keep(uint64_t ms);
/* Sends SIGTERM to the job, and SIGKILL to what remains after `ms` milliseconds. */
void job_end(uint64_t ms);
/* Once job_turn has returned false, sends SIGKILL to the descendants that have left the group.
 * Returns whether any is left. Call it again then, because each call reaches one generation. */
bool job_kill_daemons(void);
/* Returns the command's exit status as a shell would: 128 plus the signal if it was killed. */
int job_status(void);
/* Call this last. If Ctrl-C ended the job or arrived before it started, this process now dies of
 * SIGINT. If only the job's group got the Ctrl-C, the rest of this process's group gets SIGINT too.
 * That is what a directly started command would cause, and it makes a calling script leave its
 * loop. */
void job_pass_interrupt(void);

/* CLOCK_BOOTTIME, by which the deadlines count. */
uint64_t job_now_ms(void);

/* Starts a detached thread. Signals must interrupt the main thread, so the new one blocks them. */
bool job_start_thread(void *(*work)(void *), void *arg);

#endif
