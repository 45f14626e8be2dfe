/* A command that is looked after as a whole: it and what it starts share a process group of their own, as a job of an interactive shell does. Signals reach
 * all of them, and it is over when all have ended. On a terminal, Ctrl-C, Ctrl-Z, `fg`, `bg` and commands that read keys work as without it.
 *
 * A *guard*, one more process, kills the group when this process is gone, or stands still for longer than job_keep has allowed.
 *
 * What leaves the group (setsid, a daemon, the jobs of an interactive shell), or belongs to another user (sudo), is out of reach.
 *
 * There is one job a process, because signal handlers need to find it. */
#ifndef TOOLS_JOB_H
#define TOOLS_JOB_H

#include <stdbool.h>
#include <stdint.h>

/* From now on SIGINT, SIGTERM and SIGHUP, unless they were ignored, only make job_signal tell them; a job gets them, too. */
void job_take_signals(void);
/* The last one; 0: none came. */
int job_signal(void);

/* False: it can't be started, and errno says why. A program that can't be run ends with 126 or 127, as in shells. */
bool job_start(char *const argv[]);
/* Call it at least each 100 ms. False: all of it has ended. While the job is stopped from the terminal this process is, too; the job goes on with the next
 * call after that, so that the caller can look first whether it may. */
bool job_turn(void);
/* After so long it is killed, unless this is called again. */
void job_keep(uint64_t ms);
/* Asks it to end (SIGTERM), and kills what is left after so long. */
void job_end(uint64_t ms);
/* How the command itself has ended, as shells tell it. */
int job_status(void);
/* Call it last. If Ctrl-C has ended the job, or came before there was one, this process and the others of its group end by it now, as they would have without a group between them and the
 * terminal: loops of scripts end, too. */
void job_pass_interrupt(void);

#endif
